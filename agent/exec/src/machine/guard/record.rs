//! What was repaired on a host, in a file of the cluster's directory.

use qb_model::ids::Millis;
use serde::{Deserialize, Serialize};

use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

/// The file.
const FILE: &str = "repairs.json";
const FILE_BYTES: u64 = 64 * 1024;
/// Repairs that are remembered.
const MOST: usize = 32;
/// Repairs within [`WITHIN_MS`] that are a problem. One is a firewall that was loaded again, two an administrator.
const OFTEN: usize = 3;
/// An hour.
const WITHIN_MS: u64 = 3_600_000;
/// Characters of each text.
const TEXT: usize = 160;

/// One repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Repair {
    /// When, by this machine's clock.
    pub(super) at: Millis,
    /// What was set again: `firewall rules`.
    pub(super) what: String,
    /// Who probably undid it; empty if that is unknown.
    pub(super) by: String,
}

/// All that are remembered, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Repairs(Vec<Repair>);

impl Repairs {
    /// Adds repairs, and forgets the oldest.
    pub(super) fn add(&mut self, new: Vec<Repair>) {
        let cut = |text: String| text.chars().take(TEXT).collect();
        self.0.extend(new.into_iter().map(|r| Repair { what: cut(r.what), by: cut(r.by), ..r }));
        let surplus = self.0.len().saturating_sub(MOST);
        self.0.drain(..surplus);
    }

    /// What is undone often, as `undone 4 times in an hour: firewall rules, by nftables.service`, and since when.
    pub(super) fn problem(&self, now: Millis) -> Option<(String, Millis)> {
        // A time in the future comes from a clock that was corrected.
        let recent = |r: &&Repair| r.at <= now && now.since(r.at) < WITHIN_MS;
        let mut counts: Vec<(&str, usize)> = Vec::new();
        for repair in self.0.iter().filter(recent) {
            match counts.iter_mut().find(|(what, _)| *what == repair.what) {
                Some((_, count)) => *count += 1,
                None => counts.push((&repair.what, 1)),
            }
        }
        let (what, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        if count < OFTEN {
            return None;
        }
        let mut same = self.0.iter().filter(recent).filter(|r| r.what == what);
        let since = same.clone().map(|r| r.at).next()?;
        let by = same.rfind(|r| !r.by.is_empty()).map(|r| format!(", by {}", r.by)).unwrap_or_default();
        Some((format!("undone {count} times in an hour: {what}{by}"), since))
    }
}

/// Reads the file; empty if there is none or it is damaged, since nothing depends on it.
pub(super) fn read(dir: &Dir) -> Result<Repairs, StepError> {
    let bytes = dir.read(&rel_path(FILE)?, FILE_BYTES).map_err(|e| StepError::disk(FILE, &e))?;
    Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default())
}

/// Writes the file.
pub(super) fn write(dir: &Dir, repairs: &Repairs) -> Result<(), StepError> {
    let bytes = serde_json::to_vec(repairs).map_err(|_| StepError::damaged(FILE))?;
    dir.write(&rel_path(FILE)?, &bytes, 0o600).map_err(|e| StepError::disk(FILE, &e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_undone_often_is_a_problem() {
        let minute = |n: u64| Millis(1_000_000_000 + n * 60_000);
        let repair =
            |at: u64, what: &str, by: &str| Repair { at: minute(at), what: what.into(), by: by.into() };
        let of = |repairs: &[Repair], now: u64| {
            let mut all = Repairs::default();
            all.add(repairs.to_vec());
            all.problem(minute(now))
        };
        let rules = |at| repair(at, "firewall rules", "");
        assert_eq!(of(&[], 5), None);
        assert_eq!(of(&[rules(0), rules(1)], 5), None, "somebody worked on the firewall");
        assert_eq!(of(&[rules(0), rules(1), repair(2, "routes", "")], 5), None);
        let often = [rules(0), repair(1, "firewall rules", "firewalld.service"), rules(2)];
        let text = "undone 3 times in an hour: firewall rules, by firewalld.service".to_owned();
        assert_eq!(of(&often, 5), Some((text, minute(0))));
        assert_eq!(of(&often, 60), None, "the first is an hour old");
        let many: Vec<_> = (0..100).map(rules).collect();
        assert!(of(&many, 100).is_some_and(|(text, _)| text.starts_with("undone 32 times")));
    }
}
