//! The list of alerts as agents of released versions can read it.

use super::AlertList;
use crate::alerts::{Metric, Rule};

impl AlertList {
    /// Leaves out the alerts that agents of release 0.1.0 cannot read.
    pub fn for_first_release(&mut self) {
        self.firing.retain(|(rule, _), _| *rule < Rule::BackupLate);
        self.resolved.retain(|alert| alert.rule < Rule::BackupLate);
    }

    /// Leaves out the alerts that agents of release 0.2.0 cannot read.
    pub fn for_second_release(&mut self) {
        let last = Rule::Measured(Metric::OptionsStale);
        self.firing.retain(|(rule, _), _| *rule <= last);
        self.resolved.retain(|alert| alert.rule <= last);
    }

    /// Leaves out the alerts that agents of release 0.3.0 cannot read.
    pub fn for_third_release(&mut self) {
        let is_known =
            |rule: &Rule| !matches!(rule, Rule::Measured(metric) if *metric > Metric::RegistriesStale);
        self.firing.retain(|(rule, _), _| is_known(rule));
        self.resolved.retain(|alert| is_known(&alert.rule));
    }
}
