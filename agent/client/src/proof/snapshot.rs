//! The verified site that a command reads, and that its intent is anchored at.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::intent::Anchor;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::{Millis, NodeId};
use qb_orders::Signing;
use qb_portal::view::Head;

use crate::error::Error;
use crate::sentence::Hosts;
use crate::text::clean;

/// The verified site at one moment.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) site: VerifiedSite,
    /// The voters of the door's checkpoint; empty if it has none.
    pub voters: BTreeSet<NodeId>,
    /// The time of the checkpoint, or of the last record if that is later.
    pub time: Millis,
    /// The time of the door's checkpoint alone; none if it has no valid one.
    pub signed_at: Option<Millis>,
    /// Why records are missing that the site is known to have, as a sentence.
    pub incomplete: Option<String>,
    /// What the signer should know about the door's checkpoint, as a sentence.
    pub warning: Option<String>,
    /// Members that got their present name after the checkpoint.
    pub newly_named: BTreeSet<NodeId>,
    /// Members that got their present cluster or role after the checkpoint.
    pub newly_placed: BTreeSet<NodeId>,
    pub(super) anchor: Head,
    /// Whether it was read at a relay, whose copy of an offline site can lack the last records.
    pub(super) is_from_relay: bool,
    /// The members and relays that a checkpoint covers.
    pub(super) confirmed: BTreeSet<NodeId>,
}

impl std::ops::Deref for Snapshot {
    type Target = VerifiedSite;
    fn deref(&self) -> &VerifiedSite {
        &self.site
    }
}

impl Snapshot {
    /// The names of members and of revoked nodes.
    pub fn hosts(&self) -> Hosts {
        self.nodes.values().map(|node| (node.id, node.name.clone())).chain(self.revoked.clone()).collect()
    }

    /// Whether a checkpoint covers a member or a relay.
    pub fn is_confirmed(&self, id: &NodeId) -> bool {
        self.confirmed.contains(id)
    }

    /// The head that an intent names if it was built from this snapshot.
    pub fn anchor(&self) -> Head {
        self.anchor.clone()
    }

    /// What an action changes, old and new, as indented lines that are safe to print.
    pub fn difference_lines(&self, action: &Action) -> Vec<String> {
        let mut lines = self.difference(action);
        if matches!(action.inner(), Action::BackupSchedule(_)) && self.current(action).is_none() {
            lines.push("Targets have kept every backup so far. Those that this schedule does not keep will be deleted.".into());
        }
        lines.iter().map(|line| format!("  {}", clean(line))).collect()
    }

    /// A warning if this is the site's first order that an earlier release cannot read.
    pub fn level_warning(&self, action: &Action) -> Option<String> {
        qb_model::plan::level::Rise::of(action, self.level).map(|rise| rise.warning())
    }

    /// What an intent is built from.
    pub(crate) fn signing(&self) -> Signing<'_> {
        Signing {
            site: &self.site,
            anchor: Anchor { index: self.anchor.index, hash: self.anchor.hash },
            trust: self.anchor.trust,
            incomplete: self.incomplete.as_deref(),
            is_from_relay: self.is_from_relay,
            newly_named: &self.newly_named,
        }
    }

    /// Checks that an action does not replace a value that this computer may not know.
    ///
    /// # Errors
    /// Records are missing, and the action could undo one of them unnoticed.
    pub fn check_complete_for(&self, action: &Action) -> Result<(), Error> {
        Ok(self.signing().check_complete_for(action)?)
    }
}
