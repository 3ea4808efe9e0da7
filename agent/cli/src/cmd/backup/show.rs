//! `qb backup show`: what a file says of itself. That needs no key and no site.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use qb_backup::{Header, OpenError, Opener};
use qb_backup::{Kind as _, SiteDescription};
use qb_model::Name;
use qb_model::words::fingerprint;
use zeroize::Zeroizing;

use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::local::sealed::is_sealed;
use crate::text::{bytes, count, names};

/// The first bytes of a site's backup that is not encrypted.
const SITE: &[u8] = b"qb-site";

/// Opens the file and reads its header.
pub(super) fn read(path: &Path) -> Result<Opener<BufReader<File>>, CliError> {
    let fail = |e: io::Error| CliError::file("read", path, &e);
    let mut file = BufReader::new(File::open(path).map_err(fail)?);
    let beginning = file.fill_buf().map_err(fail)?;
    if is_sealed(beginning) || beginning.starts_with(SITE) || beginning.starts_with(SiteDescription::MAGIC) {
        let text = format!("{} is a backup of a site, not of a cluster.", path.display());
        return Err(CliError::usage(text).remedy(format!("qb site restore {}", path.display())));
    }
    Opener::read(file).map_err(|e| wrong(path, &e))
}

/// Why a file cannot be opened, for people.
pub(super) fn wrong(path: &Path, error: &OpenError) -> CliError {
    let text = format!("{}: {}", path.display(), sentence(&error.to_string()));
    match error {
        OpenError::Io(_) => CliError::failed(text),
        OpenError::Other => CliError::usage(text).remedy("qb backup save BACKUP"),
        OpenError::Key => CliError::refused(text)
            .remedy(format!("to see which keys decrypt it: qb backup show {}", path.display())),
        OpenError::Damaged => CliError::refused(text).remedy("use another copy of the file"),
    }
}

pub(super) fn show(ctx: &Ctx, path: &Path) -> Result<(), CliError> {
    if is_of_site(path) {
        return show_site(ctx, read_site(path)?.header());
    }
    let opener = read(path)?;
    let Header { backup, recipients } = opener.header();
    if ctx.out.documents() {
        let keys: Vec<_> = recipients.iter().map(|to| to.key).collect();
        return ctx.out.document(&serde_json::json!({"v": 1, "backup": backup, "keys": keys}));
    }
    let keys: Vec<String> = recipients.iter().map(|to| fingerprint(&to.key.0)).collect();
    ctx.out.print(&format!(
        "Cluster {}, Kubernetes {}, taken {}\n  id           {}\n  etcd         {} with {} keys\n  encrypted to {}\n",
        backup.cluster,
        backup.version,
        ctx.out.clock().moment(backup.taken),
        super::id::of(&backup.cluster, backup.taken),
        bytes(backup.bytes),
        count(backup.keys),
        names(&keys),
    ))
}

fn show_site(ctx: &Ctx, Header { backup, recipients }: &Header<SiteDescription>) -> Result<(), CliError> {
    let keys: Vec<_> = recipients.iter().map(|to| to.key).collect();
    if ctx.out.documents() {
        return ctx.out.document(&serde_json::json!({"v": 1, "backup": backup, "keys": keys}));
    }
    let keys: Vec<String> = keys.iter().map(|key| fingerprint(&key.0)).collect();
    ctx.out.print(&format!(
        "Site {}, taken {}\n  encrypted to {}\n",
        backup.name,
        ctx.out.clock().moment(backup.taken),
        names(&keys)
    ))
}

fn read_site(path: &Path) -> Result<Opener<BufReader<File>, SiteDescription>, CliError> {
    let file = File::open(path).map_err(|e| CliError::file("read", path, &e))?;
    Opener::read(BufReader::new(file)).map_err(|e| wrong(path, &e))
}

/// Whether a file begins as the sealed backup of a site does.
pub(in crate::cmd) fn is_of_site(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| {
        BufReader::new(file).fill_buf().is_ok_and(|first| first.starts_with(SiteDescription::MAGIC))
    })
}

/// Opens the sealed backup of a site with the key of this name.
pub(in crate::cmd) fn open_site(
    ctx: &Ctx,
    path: &Path,
    key: &Name,
) -> Result<(SiteDescription, Vec<u8>), CliError> {
    let (opener, mut content) = (read_site(path)?, Vec::new());
    let about = opener.header().backup.clone();
    opener.open(&*seed(ctx, key)?, &mut content).map_err(|e| wrong(path, &e))?;
    Ok((about, content))
}

/// The secret of a key on this computer.
pub(in crate::cmd) fn seed(ctx: &Ctx, key: &Name) -> Result<Zeroizing<[u8; 32]>, CliError> {
    if !ctx.has_key(key) {
        return Err(CliError::usage(format!("There is no key {key} here.")).remedy("qb key list"));
    }
    ctx.key_file(key)?.seed(|| ctx.passphrases.for_existing(&format!("key {key}")))
}
