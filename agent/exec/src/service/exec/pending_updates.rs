//! What the executor knows of the system's pending updates, and when it asks the package manager again.

use qb_model::board::SystemUpdates;
use qb_model::ids::Millis;

use crate::host::clock;

/// Milliseconds after which it is asked in any case: pins, excludes and running services leave no mark.
const EVERY_MS: u64 = 6 * 3_600_000;
/// The same after a failure.
const RETRY_MS: u64 = 600_000;

type Marks = Vec<Option<Millis>>;

/// What is known of the pending updates.
#[derive(Debug, Default)]
pub(crate) struct PendingUpdates {
    pub(crate) status: Option<SystemUpdates>,
    /// The marks of the files that `status` describes.
    checked: Marks,
    /// The marks at the last request. While they still change, a package manager is at work.
    seen: Marks,
    pub(crate) is_checking: bool,
}

impl PendingUpdates {
    /// Whether a check begins now.
    pub(crate) fn begins_check(&mut self, marks: Marks, now: Millis) -> bool {
        let is_old = self.status.as_ref().is_none_or(|status| {
            // Without lists, which are the last mark, another attempt has the same result.
            let has_failed = !status.error.is_empty() && marks.last() != Some(&None);
            now.since(status.checked) > if has_failed { RETRY_MS } else { EVERY_MS }
        });
        let is_settled = self.seen.is_empty() || self.seen == marks;
        let begins = !self.is_checking && is_settled && (is_old || self.checked != marks);
        if begins {
            (self.is_checking, self.checked) = (true, marks.clone());
        }
        self.seen = marks;
        begins
    }

    /// Takes a status, unless a newer one is known.
    pub(crate) fn record(&mut self, status: SystemUpdates) {
        if self
            .status
            .as_ref()
            .is_none_or(|known| known.checked <= status.checked || known.checked > clock::now())
        {
            self.status = Some(status);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_package_manager_is_asked_once_its_files_have_stopped_changing() {
        let mut pending = PendingUpdates::default();
        let mut begins = |mark, now| {
            let begins = pending.begins_check(vec![Some(Millis(mark))], Millis(now));
            if begins {
                assert!(!pending.begins_check(vec![Some(Millis(mark))], Millis(now)), "one at a time");
                pending.is_checking = false;
                pending.record(SystemUpdates { checked: Millis(now), ..SystemUpdates::default() });
            }
            begins
        };
        let asked = [(1, 0), (1, 1), (2, 2), (3, 3), (3, 4), (3, 5), (3, EVERY_MS + 5)]
            .map(|(mark, now)| begins(mark, now));
        assert_eq!(asked, [true, false, false, false, true, false, true]);
    }
}
