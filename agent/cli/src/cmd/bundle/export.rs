//! `qb bundle export`.

use std::io::Read as _;
use std::path::PathBuf;

use qb_drivers::bundle::{HEAD_BYTES, claimed_keys};

use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::out::byte_bar::ByteBar;

use super::tree::verify_file;
use super::written::report_written;

/// Downloads a bundle of the site to a file, and verifies it.
pub(super) async fn export(session: &Session<'_>, which: &str) -> Result<(), CliError> {
    let bundles = session.api.bundles().await?;
    let missing = || CliError::failed(format!("The site has no bundle {which}.")).remedy("qb bundle list");
    let bundle = super::find::by_id(&bundles, which)?.ok_or_else(missing)?;
    let ctx = session.ctx;
    let to = ctx
        .file()
        .map_or_else(|| format!("{}-{}.qbb", bundle.name, bundle.version).into(), ToOwned::to_owned);
    let mut part = to.as_os_str().to_owned();
    part.push(".part");
    let part = PathBuf::from(part);
    let what = format!("{} {}", bundle.name, bundle.version);
    let mut bar = ByteBar::new(&ctx.out, what, bundle.size);
    session.api.bundle_file(&bundle.digest, &part, |count| bar.add(count)).await?;
    drop(bar);
    let head = std::fs::File::open(&part).and_then(|f| {
        let mut head = Vec::new();
        f.take(HEAD_BYTES as u64).read_to_end(&mut head).map(|_| head)
    });
    let head = head.map_err(|e| CliError::file("read", &part, &e))?;
    let keys = claimed_keys(&head).map_err(|e| CliError::failed(sentence(&e.to_string())))?;
    let verified = verify_file(&part, &keys, &ctx.out)
        .and_then(|v| v.is(&bundle.digest).map_err(|e| CliError::refused(sentence(&e.to_string()))));
    if let Err(error) = verified {
        // A file that is not the requested bundle is deleted.
        let _ = std::fs::remove_file(&part);
        return Err(error);
    }
    std::fs::rename(&part, &to).map_err(|e| CliError::file("write", &to, &e))?;
    report_written(ctx, &bundle.digest, &to, &format!("qb bundle push {}", to.display()))
}
