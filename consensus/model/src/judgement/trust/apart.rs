//! Takes the log and the fleet's people out of a trust state, and puts them back. A relay holds the trust of many sites, and
//! keeps only one copy of what they have in common.

use super::{People, TrustEntry, TrustState};

impl TrustState {
    /// This state with other entries as its log. Nothing is verified, and nothing else changes.
    ///
    /// Until it has its own log again, the state must not be extended, and all that reads the log sees only these entries: its
    /// length, its earlier heads and states, and when an intent was applied.
    #[must_use]
    pub fn with_log(self, log: Vec<TrustEntry>) -> Self {
        Self { log, ..self }
    }

    /// This state with other people in its membership, if it has one. The admins are not derived again, so use it only to
    /// take the people out, or to put in equal ones.
    #[must_use]
    pub fn with_people(mut self, people: Option<People>) -> Self {
        if let Some(fleet) = &mut self.fleet {
            fleet.people = people;
        }
        self
    }
}
