//! The updates that a machine's package manager has pending.

use serde::{Deserialize, Serialize};

use crate::basics::ids::Millis;
use crate::basics::words::abridged;

/// Most updates that a report names. The others are only counted.
pub const MAX_NAMED_UPDATES: usize = 20;
/// Most bytes of a name or of a reason.
const NAME_BYTES: usize = 80;

/// A package, or a patch of SUSE, that is not installed yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingUpdate {
    /// Its name.
    pub name: String,
    /// Whether it fixes a vulnerability.
    pub security: bool,
    /// Why an update leaves it out, such as `held` or `phased`; empty if an update installs it.
    pub kept_back: String,
}

/// What a machine's package manager said last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemUpdates {
    /// When it was asked, by the node's clock.
    pub checked: Millis,
    /// When its package lists were last fetched, by the node's clock; none if it has no lists.
    pub refreshed: Option<Millis>,
    /// Pending updates, including those that are kept back.
    pub pending: u32,
    /// How many of them fix vulnerabilities.
    pub security: u32,
    /// How many of them an update leaves out.
    pub kept_back: u32,
    /// The first [`MAX_NAMED_UPDATES`] of them: those that are kept back, then those for security.
    pub named: Vec<PendingUpdate>,
    /// Whether installed updates take effect only after a reboot.
    pub needs_reboot: bool,
    /// Why the pending updates are unknown; empty if they are known.
    pub error: String,
}

impl SystemUpdates {
    /// Shortens the list and the texts to what a report may hold.
    pub fn bound(&mut self) {
        self.named.truncate(MAX_NAMED_UPDATES);
        let names = self.named.iter_mut().flat_map(|one| [&mut one.name, &mut one.kept_back]);
        let texts = names.map(|text| (text, NAME_BYTES)).chain([(&mut self.error, super::REPORT_TEXT_BYTES)]);
        for (text, bytes) in texts.filter(|(text, bytes)| text.len() > *bytes) {
            *text = abridged(text, bytes);
        }
    }
}
