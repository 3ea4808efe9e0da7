//! `qb bundle sign`: the same files under another publisher's signature.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use qb_drivers::bundle::{Manifest, Unsigned};
use qb_model::{Name, PublicKey};

use super::written::report_written;
use super::{keys, tree};
use crate::context::Ctx;
use crate::error::CliError;
use crate::text::now;

/// Writes a copy of a bundle that `signed_by` has signed, with the signature of this computer's publisher key instead.
///
/// The copy gets a new time, and so a new digest. Nodes and relays keep one signature for each digest, and would go on using
/// the old one.
pub(super) fn run(
    ctx: &Ctx,
    path: &Path,
    signed_by: PublicKey,
    publisher: Option<&Name>,
) -> Result<(), CliError> {
    let key = keys::signing_key(ctx, publisher)?;
    if key.public == signed_by {
        return Err(CliError::usage("The bundle would be signed with the same key again.")
            .remedy("name another key of qb key list: --publisher NAME"));
    }
    let head = tree::verify_file(path, &[signed_by], &ctx.out)?;
    let old = head.manifest();
    let manifest = Manifest { created_ms: now().max(old.created_ms.plus(1)), ..old.clone() };
    let manifest = serde_json::to_vec(&manifest)
        .map_err(|e| CliError::failed(format!("Cannot write the bundle's manifest: {e}.")))?;

    let fail = |e: io::Error| CliError::file("read", path, &e);
    let (mut file, mut table) = (File::open(path).map_err(fail)?, Vec::new());
    file.seek(SeekFrom::Start(head.start().saturating_sub(old.chunks.size))).map_err(fail)?;
    (&mut file).take(old.chunks.size).read_to_end(&mut table).map_err(fail)?;

    let usual = || format!("{}-{}-signed.qbb", old.name, old.version).into();
    let to = ctx.file().map_or_else(usual, ToOwned::to_owned);
    let copy = |into: &mut dyn io::Write| io::copy(&mut file, into).map(drop);
    let digest = tree::sign_and_write(&Unsigned { manifest, table }, key.secret()?, &to, copy)?;
    report_written(ctx, &digest, &to, &format!("qb bundle push {}", to.display()))
}
