//! The publishers that a site no longer trusts.

use std::collections::BTreeMap;

use super::{KeyUse, TrustState};
use crate::basics::ids::{Name, PublicKey};
use crate::orders::action::Action;
use crate::orders::intent::Intent;
use crate::signing::envelope::Envelope;

impl TrustState {
    /// The publishers that were removed and could be added again, with their last names if the log shows them.
    pub fn former_publishers(&self) -> BTreeMap<PublicKey, Option<Name>> {
        let former = self.members.former.iter().filter(|(key, former)| {
            former.used_as == KeyUse::Publisher
                && !self.is_compromised(key)
                && !self.publishers().contains_key(*key)
        });
        former.map(|(key, _)| (*key, self.publisher_name(key))).collect()
    }

    fn publisher_name(&self, of: &PublicKey) -> Option<Name> {
        self.log.iter().rev().find_map(|entry| {
            match Intent::parse(Envelope::parse(&entry.envelope).ok()?.payload()).ok()?.action {
                Action::PublisherAdd { publisher, key } if key == *of => Some(publisher),
                _ => None,
            }
        })
    }
}
