//! Renews the certificates of a control plane node, and restarts its parts (etcd, API server and others) one by one,
//! so that they use the new files.
//!
//! ```text
//!   renewal.json: how the files were, parts left ──> kubeadm certs renew all ──> on the disk
//!                                  each part: others healthy? end it, it runs again, left out of the list
//!                                                         none left: renewal.json is deleted
//! ```
//!
//! A renewal that was interrupted anywhere continues: expiring files are renewed again, and parts that still run with
//! old files are restarted. Files that a power cut emptied are restored from the stored copies before kubeadm runs.
//! The container of each part is ended only once, even if its successor is late: the kubelet waits up to five minutes
//! before it starts a container that ended often.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use qb_drivers::host_step::Part;
use qb_drivers::kubeadm::upkeep::{Certificates, judge};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::host::Host;
use crate::host::clock;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::containers::{REMEDY, ctr, running};
use crate::kubernetes::{api, etcd};
use crate::security::certificates::expiry;
use crate::service::progress::StepError;

/// The state of an unfinished renewal, in the cluster's directory. It holds copies of private keys and is deleted at
/// the end.
pub(crate) const FILE: &str = "renewal.json";
/// Bytes of that file: it holds two dozen files.
const FILE_BYTES: u64 = 4 << 20;
/// Pause between two checks.
const POLL_PAUSE: Duration = Duration::from_millis(500);
/// Port of an API server.
const API_PORT: u16 = qb_drivers::kubeadm::API_SERVER_PORT;

/// A file as it was before the renewal.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
struct OldFile {
    content: String,
    mode: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct UnfinishedRenewal {
    v: u16,
    parts: BTreeSet<Part>,
    files: BTreeMap<String, OldFile>,
    /// The containers of each part that ran with the old certificates.
    old: BTreeMap<Part, BTreeSet<String>>,
    /// Whether certificates had expired when the renewal started. Then it does not wait for the other nodes, which may
    /// have the same problem.
    ended: bool,
}

fn unfinished(host: &Host) -> Result<Option<UnfinishedRenewal>, StepError> {
    let at = rel_path(FILE)?;
    let bytes = host.dir.read(&at, FILE_BYTES).map_err(|e| StepError::disk(&at, &e))?.map(Zeroizing::new);
    let read = |bytes: Zeroizing<Vec<u8>>| serde_json::from_slice(&bytes);
    bytes.map(read).transpose().map_err(|_| StepError::damaged(&at))
}

fn store(host: &Host, left: &UnfinishedRenewal) -> Result<(), StepError> {
    let at = rel_path(FILE)?;
    let bytes = serde_json::to_vec(left).map(Zeroizing::new).map_err(|_| StepError::damaged(&at))?;
    host.dir.write(&at, &bytes, 0o600).map_err(|e| StepError::disk(&at, &e))
}

/// Whether a renewal is unfinished and, if so, whether certificates had expired when it started.
pub(crate) fn started(dir: &Dir) -> Option<bool> {
    let at = rel_path(FILE).ok()?;
    // An unreadable file counts as such a renewal. The renewal itself reports what is wrong with it.
    let bytes = dir.read(&at, FILE_BYTES).ok()?.map(Zeroizing::new)?;
    Some(serde_json::from_slice::<UnfinishedRenewal>(&bytes).is_ok_and(|left| left.ended))
}

/// Whether all certificates are valid for long enough.
pub(crate) fn is_renewed(host: &Host) -> Result<bool, StepError> {
    match expiry::read_renewable(&host.root) {
        Ok(all) => Ok(judge(&all, clock::now()) == Certificates::Valid),
        // A power cut interrupted a renewal while it wrote this file.
        Err(_) if unfinished(host)?.is_some() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Called before kubeadm runs: stores copies of the files, or restores damaged ones from earlier copies.
pub(crate) fn prepare_renewal(host: &Host) -> Result<(), StepError> {
    let read = expiry::read_renewable(&host.root);
    let earlier = unfinished(host)?;
    let ended = read.as_deref().is_ok_and(|all| judge(all, clock::now()) == Certificates::Expired)
        || earlier.as_ref().is_some_and(|left| left.ended);
    let files = match (earlier, read.err()) {
        (None, Some(error)) => return Err(error),
        (Some(stored), Some(_)) => {
            restore_files(host, &stored)?;
            stored.files
        }
        (_, None) => files(host)?,
    };
    // No part uses the certificates that are made now.
    store(
        host,
        &UnfinishedRenewal { v: 1, parts: BTreeSet::from(Part::ALL), files, old: BTreeMap::new(), ended },
    )
}

/// Runs a `change` of certificates or credentials that an unfinished renewal must not undo. It finds no file that the renewal
/// has damaged, and the renewal's copies are replaced afterwards. The caller repeats this call if it was interrupted.
///
/// # Errors
/// `change` or the disk fails.
pub(crate) fn change_files(
    host: &Host,
    change: impl FnOnce() -> Result<(), StepError>,
) -> Result<(), StepError> {
    // Nothing is ever restored from an unreadable file, and the renewal itself reports it.
    let Ok(Some(mut left)) = unfinished(host) else { return change() };
    if expiry::read(&host.root).is_err() {
        restore_files(host, &left)?;
    }
    change()?;
    left.files = files(host)?;
    store(host, &left)
}

fn files(host: &Host) -> Result<BTreeMap<String, OldFile>, StepError> {
    let mut all = BTreeMap::new();
    for path in expiry::files() {
        let at = rel_path(&path)?;
        let error = |e: std::io::Error| StepError::disk(format!("/{path}"), &e);
        let content = host.root.read(&at, expiry::FILE_BYTES).map_err(error)?;
        if let Some((content, mode)) = content.zip(host.root.mode(&at).map_err(error)?) {
            let content = String::from_utf8(content).map_err(|_| StepError::damaged(format!("/{path}")))?;
            all.insert(path, OldFile { content, mode });
        }
    }
    Ok(all)
}

fn restore_files(host: &Host, stored: &UnfinishedRenewal) -> Result<(), StepError> {
    tracing::warn!("certificates are damaged, as after a power cut: the earlier ones are restored");
    for path in expiry::files() {
        let Some(was) = stored.files.get(&path) else { continue };
        let at = rel_path(&path)?;
        host.root
            .write(&at, was.content.as_bytes(), was.mode)
            .map_err(|e| StepError::disk(format!("/{path}"), &e))?;
    }
    Ok(())
}

/// Fails if another control plane node is not healthy.
pub(crate) async fn check_others(host: &Host) -> Result<(), StepError> {
    let wait = "it is tried again when all control plane nodes are healthy: `qb cluster list` shows them";
    for address in etcd::other_members(host).await? {
        let server = std::net::SocketAddr::new(address, API_PORT).to_string();
        if !api::is_ready(host, &server, None).await? {
            return Err(StepError::new(format!("the API server at {server} is not ready"), wait));
        }
    }
    Ok(())
}

pub(crate) fn is_restarted(host: &Host, part: Part) -> Result<bool, StepError> {
    Ok(unfinished(host)?.is_none_or(|left| !left.parts.contains(&part)))
}

/// Ends the part's container. The kubelet starts it again with the new files.
pub(crate) async fn restart(host: &Host, part: Part, limit_s: u16) -> Result<(), StepError> {
    let Some(mut left) = unfinished(host)? else { return Ok(()) };
    if !left.ended {
        check_others(host).await?;
    }
    let name = part.name();
    let old = match left.old.get(&part) {
        Some(old) => old.clone(),
        None => {
            let old = running(host, name).await?;
            left.old.insert(part, old.clone());
            store(host, &left)?;
            old
        }
    };
    for container in running(host, name).await?.intersection(&old) {
        let call = ctr(&["tasks", "kill", "--signal", "SIGTERM", container]);
        let output = host.programs.run(call).await?;
        // It may have ended meanwhile, which is the goal.
        if !output.is_ok() && running(host, name).await?.contains(container) {
            output.success(&format!("ctr tasks kill ({name})"), REMEDY)?;
        }
    }
    await_new(host, part, &old, limit_s).await?;
    left.parts.remove(&part);
    if left.parts.is_empty() {
        let at = rel_path(FILE)?;
        return host.dir.remove(&at).map_err(|e| StepError::disk(&at, &e));
    }
    store(host, &left)
}

/// Waits until the part runs in a new container.
async fn await_new(host: &Host, part: Part, old: &BTreeSet<String>, limit_s: u16) -> Result<(), StepError> {
    let name = part.name();
    let until = Instant::now() + Duration::from_secs(limit_s.into());
    loop {
        let runs = running(host, name).await?.iter().any(|id| !old.contains(id));
        if runs && (part != Part::Etcd || etcd::is_healthy(host).await) {
            return Ok(());
        }
        if Instant::now() > until {
            return Err(StepError::new(format!("{name} did not restart within {limit_s} s"), REMEDY));
        }
        host.status.set(&format!("waiting for {name}"));
        sleep(POLL_PAUSE).await;
    }
}

#[cfg(test)]
#[path = "on_host_tests.rs"]
mod tests;
