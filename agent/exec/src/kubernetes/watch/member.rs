//! What is known of a member of a cluster's store (etcd). Pure.

use std::time::{Duration, Instant};

use qb_model::alerts::Metric;
use qb_model::board::{Measure, STORE_SILENT};
use serde::Deserialize;

use crate::machine::facts::vitals::Increase;

/// A member that was started lately, or is started anew by an upgrade, is silent in one probe.
const SILENT_PROBES: u32 = 2;
/// How long after a planned restart elections are attributed to it: until the metrics have been read again.
const PLANNED_FOR: Duration = Duration::from_secs(60);

/// What the page says. It has status 503 if the member is unhealthy.
#[derive(Deserialize)]
struct Health {
    health: String,
    #[serde(default)]
    reason: String,
}

/// What is known of a member.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct StoreHealth {
    /// Probes in a row at which it did not answer.
    silent: u32,
    /// An alarm of the store, such as `ALARM NOSPACE`; empty if there is none.
    alarm: String,
}

impl StoreHealth {
    /// Adds one more probe: the page, or none if the member did not send it.
    pub(crate) fn with_probe(&self, page: Option<&[u8]>) -> Self {
        match page.and_then(|page| serde_json::from_slice::<Health>(page).ok()) {
            Some(Health { health, .. }) if health == "true" => Self::default(),
            // Every member tells an alarm of the store, and goes on answering.
            Some(Health { reason, .. }) if reason.starts_with("ALARM") => Self { silent: 0, alarm: reason },
            _ => Self { silent: self.silent.saturating_add(1), alarm: String::new() },
        }
    }

    pub(crate) fn trouble(&self) -> Option<&str> {
        if self.silent >= SILENT_PROBES {
            return Some(STORE_SILENT);
        }
        Some(self.alarm.as_str()).filter(|alarm| !alarm.is_empty())
    }
}

/// What follows from a member's metrics.
#[derive(Debug, Default)]
pub(crate) struct StoreFigures {
    /// The latest values.
    pub(super) measures: Vec<Measure>,
    /// Seconds in syncs of its log, and their number, at the reading before.
    syncs: Option<(f64, f64)>,
    elections: Increase,
    /// The member's count of elections at the reading before, and how many of those were planned.
    counted: (u64, u64),
    planned_until: Option<Instant>,
}

impl StoreFigures {
    /// Notes that qb restarts another member, which causes an election if that one leads.
    pub(super) fn expect_elections(&mut self, now: Instant) {
        self.planned_until = Some(now + PLANNED_FOR);
    }

    /// The recent elections outside planned restarts, from the member's `total` since its start.
    fn unplanned_elections(&mut self, total: u64, now: Instant) -> u64 {
        if total < self.counted.0 {
            (self.counted, self.elections) = ((0, 0), Increase::default());
        }
        let (before, mut planned) = self.counted;
        if self.planned_until.is_some_and(|until| now < until) {
            planned += total - before;
        }
        self.counted = (total, planned);
        self.elections.add(total - planned, now)
    }

    /// Reads its page of metrics, in the text format of Prometheus.
    pub(super) fn read(&mut self, page: &str, now: Instant) {
        let value = |name: &str| -> Option<f64> {
            page.lines().find_map(|line| {
                line.strip_prefix("etcd_")?.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()
            })
        };
        let whole = |name| value(name).map(|value| value as u64);
        self.measures.clear();
        if let Some((size, quota)) =
            whole("mvcc_db_total_size_in_bytes").zip(whole("server_quota_backend_bytes"))
        {
            let used = whole("mvcc_db_total_size_in_use_in_bytes").unwrap_or(size);
            self.measures.extend(Metric::StoreUsed.percent(
                size,
                quota,
                format!("{} MiB, {} MiB in use", size >> 20, used >> 20),
            ));
        }
        if let Some(elections) = whole("server_leader_changes_seen_total") {
            let unplanned = self.unplanned_elections(elections, now);
            self.measures.push(Metric::StoreElections.at(unplanned, ""));
        }
        let syncs =
            value("disk_wal_fsync_duration_seconds_sum").zip(value("disk_wal_fsync_duration_seconds_count"));
        if let Some((before, now)) =
            std::mem::replace(&mut self.syncs, syncs).zip(syncs).filter(|(before, now)| now.1 > before.1)
        {
            self.measures
                .push(Metric::StoreSyncTime.at(((now.0 - before.0) / (now.1 - before.1) * 1e3) as u64, ""));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_those_since_the_reading_before() {
        let (mut figures, now) = (StoreFigures::default(), Instant::now());
        let mut read = |seconds: f64, syncs: u32, elections: u32| {
            let page = format!(
                "# TYPE etcd_server_quota_backend_bytes gauge\netcd_server_quota_backend_bytes 2.147483648e+09\n\
                 etcd_mvcc_db_total_size_in_bytes 1.8e+09\netcd_mvcc_db_total_size_in_use_in_bytes 1.048576e+08\n\
                 etcd_disk_wal_fsync_duration_seconds_sum {seconds}\netcd_disk_wal_fsync_duration_seconds_count {syncs}\n\
                 etcd_server_leader_changes_seen_total {elections}\n"
            );
            figures.read(&page, now);
            figures.measures.clone()
        };
        let used = Metric::StoreUsed.at(83, "1716 MiB, 100 MiB in use");
        assert_eq!(read(1.0, 1_000, 9), [used.clone(), Metric::StoreElections.at(0, "")]);
        assert_eq!(
            read(3.5, 1_010, 11),
            [used.clone(), Metric::StoreElections.at(2, ""), Metric::StoreSyncTime.at(250, "")]
        );
        assert_eq!(read(0.1, 5, 1), [used, Metric::StoreElections.at(0, "")], "it was started anew");
    }

    #[test]
    fn elections_during_planned_restarts_are_not_counted() {
        let (mut figures, now) = (StoreFigures::default(), Instant::now());
        assert_eq!([1, 2].map(|total| figures.unplanned_elections(total, now)), [0, 1]);
        figures.expect_elections(now);
        assert_eq!(figures.unplanned_elections(7, now), 1);
        // The member restarts after the first of these readings.
        assert_eq!([9, 1, 2].map(|total| figures.unplanned_elections(total, now + PLANNED_FOR)), [3, 0, 1]);
    }

    #[test]
    fn a_member_is_silent_from_the_second_look_on_and_an_alarm_is_told_at_once() {
        let probes: [(Option<&str>, Option<&str>); 6] = [
            (Some(r#"{"health":"true"}"#), None),
            (None, None),
            (Some(r#"{"health":"false","reason":"RANGE ERROR:timeout"}"#), Some(STORE_SILENT)),
            (Some(r#"{"health":"false","reason":"ALARM NOSPACE"}"#), Some("ALARM NOSPACE")),
            (Some("<html>"), None),
            (Some(r#"{"health":"true","reason":""}"#), None),
        ];
        let mut store = StoreHealth::default();
        for (page, trouble) in probes {
            store = store.with_probe(page.map(str::as_bytes));
            assert_eq!(store.trouble(), trouble, "{page:?}");
        }
    }
}
