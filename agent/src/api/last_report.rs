//! What a node remembers of the reports for its fleet.

use qb_model::fleet::report::SiteReport;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

/// A signed report and its proof, as the JSON that a relay stores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTexts {
    /// A [`qb_model::fleet::report::SignedReport`].
    pub report: String,
    /// A [`qb_model::fleet::report::ReportProof`].
    pub proof: String,
}

/// The last report that this node signed, and the last one that it provided.
#[derive(Default)]
pub struct LastReport {
    pub(super) signed: Mutex<Option<(SiteReport, ReportTexts)>>,
    pub(super) provided: parking_lot::Mutex<Revisions>,
}

/// Numbers the results of `fleet_report::current`, whoever asked. A relay asks between the checks of
/// `fleet_report::watch`, so two equal checks do not show that the relay is up to date.
#[derive(Default)]
pub(super) struct Revisions {
    report: Option<String>,
    pub(super) number: u64,
}

impl Revisions {
    pub(super) fn record(&mut self, report: Option<&str>) {
        if self.number == 0 || self.report.as_deref() != report {
            *self = Self { report: report.map(str::to_owned), number: self.number + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Revisions;

    #[test]
    fn a_result_between_two_equal_checks_is_a_change() {
        let table: [(&[Option<&str>], u64); 5] = [
            (&[None], 1),
            (&[None, None], 1),
            (&[Some("a"), Some("a")], 1),
            (&[None, Some("a"), None], 3),
            (&[Some("a"), None, Some("a")], 3),
        ];
        for (results, expected) in table {
            let mut revisions = Revisions::default();
            results.iter().for_each(|report| revisions.record(*report));
            assert_eq!(revisions.number, expected, "{results:?}");
        }
    }
}
