//! What this node could not do by itself, such as renewing certificates or taking a backup. It is shown until it
//! succeeds.

use std::collections::BTreeMap;

use parking_lot::MutexGuard;
use qb_model::ids::Name;
use tokio::time::Instant;

use crate::service::exec::Inner;
use crate::service::progress::StepError;

/// Task: renewing the certificates of a control plane node.
pub(crate) const RENEWING: &str = "renew certificates";
/// Task: comparing what qb set on the host.
pub(crate) const GUARDING: &str = "compare the host's settings";
/// Task: backing up the cluster's store.
pub(crate) const BACKING_UP: &str = "back up etcd";

/// The last failure of each task, by cluster.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    failed: BTreeMap<(Name, &'static str), StepError>,
    /// When the schedule may take a backup again after one that failed.
    pub(crate) next_backup: BTreeMap<Name, Instant>,
    /// Milliseconds between two backups, where the agent has asked for more than one a day.
    pub(crate) backup_every: BTreeMap<Name, u64>,
    /// Since when a change of address is unfinished, and why.
    pub(crate) address_changes: BTreeMap<Name, (qb_model::ids::Millis, String)>,
    /// Where the replacement of this node's etcd member stands.
    pub(crate) replacements: BTreeMap<Name, qb_model::board::ReplacementProgress>,
    /// Why settings of this machine could not be applied, by the name of their action.
    pub(crate) settings: BTreeMap<&'static str, String>,
}

impl Problems {
    /// Records how a task ended. Returns whether that differs from the last time.
    fn record(&mut self, cluster: &Name, task: &'static str, result: &Result<(), StepError>) -> bool {
        let key = (cluster.clone(), task);
        match result {
            Ok(()) => self.failed.remove(&key).is_some(),
            Err(error) => self.failed.insert(key, error.clone()).as_ref() != Some(error),
        }
    }

    /// The most urgent problem of a cluster: what failed and why, then what to do.
    pub(crate) fn of(&self, cluster: &Name) -> Option<(String, String)> {
        let of = |task| self.failed.get(&(cluster.clone(), task)).map(|e: &StepError| (task, e));
        let (task, error) = of(RENEWING).or_else(|| of(BACKING_UP))?;
        Some((format!("cannot {task}: {}", error.text), error.remedy.clone()))
    }

    /// Why the last backup failed, if it did.
    pub(crate) fn backing_up(&self, cluster: &Name) -> Option<&StepError> {
        self.failed.get(&(cluster.clone(), BACKING_UP))
    }

    /// Why the host's settings cannot be compared or set again, if that failed.
    pub(crate) fn guarding(&self, cluster: &Name) -> Option<&StepError> {
        self.failed.get(&(cluster.clone(), GUARDING))
    }
}

impl Inner {
    pub(crate) fn problems(&self) -> MutexGuard<'_, Problems> {
        self.problems.lock()
    }

    /// Records how a task ended, and logs it if that differs from the last time.
    pub(crate) fn record_result(&self, cluster: &Name, task: &'static str, result: &Result<(), StepError>) {
        let changed = self.problems().record(cluster, task, result);
        match result {
            Err(error) if changed => {
                tracing::warn!(%cluster, "cannot {task}: {}; {}", error.text, error.remedy);
            }
            Ok(()) if changed => tracing::info!(%cluster, "{task}: succeeded after earlier failures"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_problem_is_reported_once_and_shown_until_it_is_solved() {
        let (mut all, c1): (_, Name) = (Problems::default(), "c1".parse().unwrap());
        let full = Err(StepError::new("the disk is full", "make room"));
        assert!(all.record(&c1, BACKING_UP, &full) && !all.record(&c1, BACKING_UP, &full));
        assert_eq!(all.of(&c1), Some(("cannot back up etcd: the disk is full".into(), "make room".into())));
        let worse = Err(StepError::new("h2 is away", "wait"));
        assert!(all.record(&c1, RENEWING, &worse));
        assert!(all.of(&c1).unwrap().0.contains("renew certificates"), "the more urgent one is shown");
        assert_eq!(all.of(&"c2".parse().unwrap()), None);
        assert!(all.record(&c1, RENEWING, &Ok(())) && all.record(&c1, BACKING_UP, &Ok(())));
        assert!(!all.record(&c1, BACKING_UP, &Ok(())) && all.of(&c1).is_none());
    }
}
