//! The id of a cluster's backup, and the other ways to name one on the command line.
//!
//! A backup has two digests: that of its snapshot on a control plane node, and that of its sealed copy. Neither is known
//! everywhere, and the first is lost with the cluster. So the id is made of what all places know: cluster and time.

use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};
pub use qb_model::ids::backup_id as of;
use qb_model::{Digest, HostName, Millis, Name};
use qb_portal::view::{ClusterView, StoredBackupView};
use qb_targets::StoredCopy;

use crate::error::CliError;
use crate::text::{Clock, begins, clean, plural};

/// Fewest digits of an id that name a backup.
const SHORTEST: usize = 4;
/// Most backups that an error names.
const MAX_NAMED: usize = 8;
/// How far a node's clock may be ahead of this computer's for its backup to be the latest, in milliseconds.
const CLOCK_SKEW_MS: u64 = 600_000;

/// A backup on a control plane node, its sealed copy, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The cluster.
    pub cluster: Name,
    /// When it was taken.
    pub taken: Millis,
    /// The control plane node that has it, with the digest of the snapshot.
    pub snapshot: Option<(HostName, Digest)>,
    /// The digest of its sealed copy.
    pub copy: Option<Digest>,
}

impl Backup {
    /// Its id.
    pub fn id(&self) -> String {
        of(&self.cluster, self.taken)
    }

    /// Whether a text is the beginning of its id or of one of its digests, or the name of its file at a target.
    fn is_named(&self, text: &str) -> bool {
        let mut digests = self.snapshot.iter().map(|(_, digest)| digest).chain(&self.copy);
        let is_file = |file: StoredCopy| {
            file.cluster.as_ref() == Some(&self.cluster) && file.taken.0 / 1000 == self.taken.0 / 1000
        };
        (text.len() >= SHORTEST && self.id().starts_with(&text.to_ascii_lowercase()))
            || digests.any(|digest| begins(digest, text))
            || StoredCopy::parse(text, 0).is_some_and(is_file)
    }
}

/// The backups that control plane nodes have, and those of which only copies are left; newest first.
pub fn all(clusters: &[ClusterView], copies: &[StoredBackupView]) -> Vec<Backup> {
    let mut all = Vec::new();
    for cluster in clusters {
        for member in &cluster.members {
            all.extend(member.upkeep.iter().flat_map(|upkeep| &upkeep.backups).map(|backup| Backup {
                cluster: cluster.name.clone(),
                taken: backup.taken,
                snapshot: Some((member.host.clone(), backup.digest)),
                copy: None,
            }));
        }
    }
    for copy in copies {
        let same = |backup: &&Backup| backup.cluster == copy.cluster && backup.taken == copy.taken;
        let snapshot = all.iter().find(same).and_then(|backup| backup.snapshot.clone());
        let (cluster, taken) = (copy.cluster.clone(), copy.taken);
        let without_copy = Backup { cluster, taken, snapshot, copy: None };
        all.retain(|backup| *backup != without_copy);
        all.push(Backup { copy: Some(copy.digest), ..without_copy });
    }
    all.sort_by_key(|backup| std::cmp::Reverse(backup.taken));
    all
}

/// The backups that a text names, newest first. `latest` and a time name the newest backup until then of each cluster,
/// among those that are `usable`. Any other text is an id or a digest, and may name backups that are not usable.
///
/// `all` must be sorted as [`all`] sorts it.
pub fn matching<'a>(
    all: &'a [Backup],
    text: &str,
    clock: &Clock,
    usable: impl Fn(&Backup) -> bool,
) -> Vec<&'a Backup> {
    let Some(until) = until(text, clock) else {
        return all.iter().filter(|backup| backup.is_named(text)).collect();
    };
    let mut newest: Vec<&Backup> = Vec::new();
    for backup in all.iter().filter(|backup| backup.taken <= until && usable(backup)) {
        if newest.iter().all(|other| other.cluster != backup.cluster) {
            newest.push(backup);
        }
    }
    newest
}

/// The error for a text that names several backups.
pub fn ambiguous(text: &str, found: &[&Backup], clock: &Clock) -> CliError {
    let (count, found) = (plural(found.len(), "backup"), describe(found, clock));
    CliError::usage(format!("\"{}\" matches {count}: {found}.", clean(text))).remedy("give one of these ids")
}

/// Ids, clusters, times and nodes of some backups, for an error.
pub fn describe(backups: &[&Backup], clock: &Clock) -> String {
    let one = |backup: &&Backup| {
        let on = backup.snapshot.as_ref().map(|(host, _)| format!(", on {host}")).unwrap_or_default();
        format!("{} ({}, {}{on})", backup.id(), backup.cluster, clock.moment(backup.taken))
    };
    let named = backups.iter().take(MAX_NAMED).map(one).collect::<Vec<_>>().join(", ");
    match backups.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Whether a text is the id of a backup that was taken in the second which begins at `second`. Names of files at targets
/// have no milliseconds, so all are tried.
pub fn is_in_second(text: &str, cluster: &Name, second: Millis) -> bool {
    let text = text.to_ascii_lowercase();
    text.len() == 8
        && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        && (0..1000).any(|ms| of(cluster, second.plus(ms)) == text)
}

/// The last millisecond that `latest` or a time stands for; none for any other text. A time without an offset is one of
/// the clock's zone. It includes its whole second, minute or day, so that a time as `qb` prints it finds its backup.
pub fn until(text: &str, clock: &Clock) -> Option<Millis> {
    if text == "latest" {
        return Some(clock.now.plus(CLOCK_SKEW_MS));
    }
    let end = match text.parse::<Timestamp>() {
        Ok(exact) => exact.checked_add(SignedDuration::from_secs(1)).ok()?,
        Err(_) => clock.zone.to_timestamp(local_end(text, clock)?).ok()?,
    };
    u64::try_from(end.as_millisecond() - 1).ok().map(Millis)
}

/// The end of the second, minute or day that a text without an offset names. The formats are listed, since general
/// parsers read an id of eight decimal digits as a date.
fn local_end(text: &str, clock: &Clock) -> Option<DateTime> {
    let now = Timestamp::from_millisecond(i64::try_from(clock.now.0).ok()?).ok()?;
    let today = clock.zone.to_datetime(now).date();
    let date = |text: &str| match text {
        "yesterday" => today.yesterday().ok(),
        _ => ["%Y-%m-%d", "%d %b %Y"]
            .iter()
            .find_map(|format| Date::strptime(format, text).ok())
            .filter(|_| text.contains(['-', ' '])),
    };
    if !text.contains(':') {
        return Some(date(text)?.tomorrow().ok()?.to_datetime(Time::midnight()));
    }
    let (day, time) = match text.rsplit_once([' ', 'T']) {
        Some((day, time)) => (date(day)?, time),
        None => (today, text),
    };
    let (time, seconds) = [("%H:%M:%S", 1), ("%H:%M", 60)]
        .into_iter()
        .find_map(|(format, seconds)| Some((Time::strptime(format, time).ok()?, seconds)))?;
    day.to_datetime(time).checked_add(SignedDuration::from_secs(seconds)).ok()
}

#[cfg(test)]
mod tests {
    use jiff::tz::{TimeZone, offset};

    use super::*;

    fn at(text: &str) -> Millis {
        Millis(text.parse::<Timestamp>().unwrap().as_millisecond().try_into().unwrap())
    }

    fn clock() -> Clock {
        Clock { now: at("2026-03-05T11:00:00Z"), zone: TimeZone::fixed(offset(1)), is_exact: false }
    }

    fn backup(cluster: &str, taken: &str, snapshot: u8, copy: Option<u8>) -> Backup {
        Backup {
            cluster: cluster.parse().unwrap(),
            taken: at(taken),
            snapshot: Some(("h1".parse().unwrap(), Digest([snapshot; 32]))),
            copy: copy.map(|copy| Digest([copy; 32])),
        }
    }

    #[test]
    fn ids_never_change() {
        assert_eq!(of(&"prod".parse().unwrap(), Millis(1_780_000_000_000)), "4eabb4e4");
    }

    #[test]
    fn every_name_that_was_printed_finds_its_backup() {
        let all = [
            backup("prod", "2026-03-05T09:15:41.250Z", 0x7c, Some(0x1f)),
            backup("prod", "2026-03-04T09:15:41.250Z", 2, Some(3)),
            backup("prod", "2026-03-03T09:15:41.250Z", 4, None),
        ];
        let find = |text: &str| matching(&all, text, &clock(), |_| true);
        for backup in &all {
            for text in [backup.id(), backup.id()[..4].to_uppercase(), clock().moment(backup.taken)] {
                assert_eq!(find(&text), [backup], "{text}");
            }
        }
        let (snapshot, copy) = (Digest([0x7c; 32]).to_string(), Digest([0x1f; 32]).to_string());
        let file = "lyon-3f9a51c2.cluster-prod.20260305T091541Z.backup";
        for text in ["1f1f1f1f", "7c7c 7c7c", "7c7c7c7c", &snapshot, &snapshot[..8], &copy, file, "latest"] {
            assert_eq!(find(text), [&all[0]], "{text}");
        }
        for text in
            ["2026-03-04", "2026-03-05 10:14", "2026-03-05T10:15:40", "2026-03-04T09:15:41Z", "yesterday"]
        {
            assert_eq!(find(text), [&all[1]], "{text}");
        }
        for text in ["20260305", "2026-03-02", "2026-13-01", "25:00", "newest", "é:é", "9999-12-31"] {
            assert!(find(text).is_empty(), "{text}");
        }
        assert!(is_in_second(&all[0].id(), &all[0].cluster, at("2026-03-05T09:15:41Z")));
        assert!(!is_in_second(&all[0].id(), &all[0].cluster, at("2026-03-05T09:15:42Z")));
    }

    #[test]
    fn latest_is_the_newest_usable_backup_of_each_cluster() {
        let all = [
            backup("prod", "2031-01-01T00:00:00Z", 9, Some(9)),
            backup("prod", "2026-03-05T09:00:00Z", 1, None),
            backup("test", "2026-03-05T08:00:00Z", 2, Some(2)),
            backup("prod", "2026-03-04T09:00:00Z", 3, Some(3)),
        ];
        let found = matching(&all, "latest", &clock(), |backup| backup.copy.is_some());
        assert_eq!(found, [&all[2], &all[3]]);
        let text = ambiguous("latest", &found, &clock()).text;
        assert!(text.contains(&format!("{} (prod, yesterday 10:00, on h1)", all[3].id())), "{text}");
    }
}
