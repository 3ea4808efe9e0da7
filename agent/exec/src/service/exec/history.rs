//! Stores the [`History`] of this machine and of its cluster.

use std::io;

use qb_drivers::RelPath;
use qb_drivers::host_step::NetworkMember;
use qb_model::assignment::history::{History, HistoryError, Owner};
use qb_model::ids::Name;
use qb_model::trust::TrustState;

use super::Inner;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;

const FILE: &str = "history.json";
/// The file is read at any size. Only the executor writes it, and the way out of a limit would be to forget its guards
/// against replay.
const FILE_BYTES: u64 = u64::MAX;

fn path(owner: Owner<'_>) -> Result<RelPath, String> {
    let path = match owner {
        Owner::Machine => FILE.parse(),
        Owner::Cluster(cluster) => cluster_dir(cluster).and_then(|dir| dir.join(FILE)),
    };
    path.map_err(|e| e.to_string())
}

/// Creates the machine's history unless it exists, so that a cluster that comes and goes leaves no new file.
pub(super) fn create(root: &Dir) -> io::Result<()> {
    let at = path(Owner::Machine).map_err(io::Error::other)?;
    if root.mode(&at)?.is_none() { root.write(&at, b"{}", 0o600) } else { Ok(()) }
}

impl Inner {
    /// Reads a history. A damaged file is an error, since an empty history would accept old intents again.
    pub(crate) fn history(&self, owner: Owner<'_>) -> Result<History, String> {
        let at = path(owner)?;
        let shown = self.root.path().join(at.as_str());
        let bytes =
            self.root.read(&at, FILE_BYTES).map_err(|e| format!("cannot read {}: {e}", shown.display()))?;
        let Some(bytes) = bytes else { return Ok(History::default()) };
        serde_json::from_slice(&bytes)
            .map_err(|e| format!("{} is damaged ({e}); remove it and restart qb-agent", shown.display()))
    }

    /// Runs `change` on a history, which is on disk when this returns. Nothing is stored after an error, or for a
    /// cluster that is not on this machine.
    pub(crate) fn with_history<T>(
        &self,
        owner: Owner<'_>,
        trust: &TrustState,
        change: impl FnOnce(&mut History) -> Result<T, HistoryError>,
    ) -> Result<T, String> {
        let _one_at_a_time = self.history_lock.lock();
        let stored = self.history(owner)?;
        let mut history = stored.clone();
        history.enter_epoch(trust.site(), trust.epoch());
        let result = change(&mut history).map_err(|e| e.to_string())?;
        let is_elsewhere =
            matches!(owner, Owner::Cluster(cluster) if self.check_has_cluster(cluster).is_err());
        if history != stored && !is_elsewhere {
            let (at, bytes) = (path(owner)?, serde_json::to_vec(&history).map_err(|e| e.to_string())?);
            self.root
                .write(&at, &bytes, 0o600)
                .map_err(|e| format!("cannot write {at} in the executor's directory: {e}"))?;
        }
        Ok(result)
    }

    /// Replaces the addresses that the agent reports with the recorded ones, and leaves out members whose address lacks
    /// a required signature. Returns whether it changed anything.
    pub(crate) fn correct_addresses(
        &self,
        cluster: &Name,
        members: &mut Vec<NetworkMember>,
    ) -> Result<bool, String> {
        let (history, mut differed) = (self.history(Owner::Cluster(cluster))?, false);
        for member in members.iter_mut() {
            if let Some(recorded) =
                history.address(member.slot).filter(|recorded| **recorded != member.address)
            {
                member.address.clone_from(recorded);
                differed = true;
            }
        }
        let reported = members.len();
        members.retain(|member| history.allows(&member.address));
        Ok(differed || members.len() < reported)
    }
}
