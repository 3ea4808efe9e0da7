//! Copies one bundle to a relay. It passes through a file on this computer, because only `qb` verifies it. An interrupted
//! download continues in that file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use qb_drivers::bundle::{HEAD_BYTES, packed};
use qb_model::{Digest, SiteId};
use qb_portal::fleet_bundles::{PIECE_BYTES, download_path};
use qb_portal::paths;
use qb_portal::view::FleetView;

use crate::client::Client;
use crate::cmd::bundle::fleet::{WhenFull, send};
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::bundle::{push, tree};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::local::files;
use crate::out::byte_bar::ByteBar;

/// How often a session is used during a transfer. A relay ends one that is idle for an hour.
const KEEP_ALIVE: Duration = Duration::from_secs(600);

/// Where a bundle is downloaded.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// A site, through the relay that lacks the bundle.
    Site(SiteId),
    /// Another relay, which serves the file of so many bytes to this site.
    Relay(&'a Client, SiteId, u64),
}

/// Runs `work`, and keeps a session from ending meanwhile.
pub(super) async fn keeping_alive<T>(client: &Client, work: impl Future<Output = T>) -> T {
    let (client, mut work) = (client.with_same_login(), Box::pin(work));
    loop {
        if let Ok(done) = tokio::time::timeout(KEEP_ALIVE, &mut work).await {
            return done;
        }
        // If the session has ended all the same, its next use says so.
        let _ = client.get::<Vec<FleetView>>(paths::FLEETS).await;
    }
}

fn folder(fleet: &FleetSession<'_>) -> PathBuf {
    fleet.config.downloads(&fleet.ctx.paths)
}

fn file_of(fleet: &FleetSession<'_>, digest: &Digest) -> PathBuf {
    folder(fleet).join(format!("{digest}.qbb"))
}

/// Deletes the unfinished downloads of all bundles but these.
///
/// # Errors
/// A file cannot be deleted.
pub(super) fn keep_only(fleet: &FleetSession<'_>, wanted: &BTreeSet<Digest>) -> Result<(), CliError> {
    let kept = BTreeSet::from_iter(wanted.iter().map(|digest| file_of(fleet, digest)));
    let all = std::fs::read_dir(folder(fleet)).into_iter().flatten().flatten().map(|entry| entry.path());
    all.filter(|path| !kept.contains(path)).try_for_each(|path| files::remove(&path))
}

/// Downloads a bundle, and returns its verified file.
///
/// # Errors
/// The source fails or sends a damaged file, or the disk cannot be written.
pub(super) async fn download(
    fleet: &FleetSession<'_>,
    source: Source<'_>,
    bundle: &FleetBundle,
) -> Result<PathBuf, CliError> {
    let path = file_of(fleet, &bundle.digest);
    loop {
        let is_continued = path.exists();
        if !is_continued {
            files::write(&path, &[], 0o600, false)?;
        }
        keeping_alive(&fleet.client, append(fleet, source, bundle, &path)).await?;
        if push::peek_file(&path).is_ok_and(|(digest, _)| digest == bundle.digest)
            && tree::verify_file(&path, &[bundle.publisher], &fleet.ctx.out).is_ok()
        {
            return Ok(path);
        }
        files::remove(&path)?;
        // Otherwise the damage may be in the beginning, which came from elsewhere.
        if !is_continued {
            return Err(CliError::failed("The file does not match its signed manifest."));
        }
    }
}

/// Appends what the file lacks, but not much more than the manifest names.
async fn append(
    fleet: &FleetSession<'_>,
    source: Source<'_>,
    bundle: &FleetBundle,
    path: &Path,
) -> Result<(), CliError> {
    let unwritable = |e: std::io::Error| CliError::file("write", path, &e);
    let mut file = File::options().write(true).open(path).map_err(unwritable)?;
    let mut offset = file.seek(SeekFrom::End(0)).map_err(unwritable)?;
    let (start, most) = (offset, bundle.size + HEAD_BYTES as u64);
    let mut bar = ByteBar::new(&fleet.ctx.out, format!("{} {}", bundle.name, bundle.version), bundle.size);
    let mut write = |piece: &[u8]| {
        file.write_all(piece).map_err(unwritable)?;
        offset += piece.len() as u64;
        bar.set(offset.min(bundle.size), bundle.size);
        Ok::<_, CliError>(offset <= most)
    };
    match source {
        Source::Site(site) => {
            let route = paths::fleet_bundle_at_site(&site.to_string(), &bundle.digest.to_string(), start);
            fleet.client.download_while(&route, write).await
        }
        Source::Relay(client, site, size) => {
            let (route, size) = (download_path(&site, &bundle.digest), size.min(most));
            for from in (start..size).step_by(PIECE_BYTES as usize) {
                let length = PIECE_BYTES.min(size - from);
                let range = format!("{route}?bytes={from}-{}", from + length - 1);
                let body = client.download(&range, length as usize).await?;
                // The relay compresses a range only if that makes it shorter.
                let plain = if (body.len() as u64) < length { packed::unpack(&body) } else { None };
                write(plain.as_deref().unwrap_or(&body))?;
            }
            Ok(())
        }
    }
}

/// Uploads a downloaded file, and deletes it.
///
/// # Errors
/// The org's quota is used up, or the connection fails.
pub(super) async fn upload(fleet: &FleetSession<'_>, file: &Path) -> Result<(), CliError> {
    Box::pin(send(fleet, file, WhenFull::Fail)).await?;
    files::remove(file)
}
