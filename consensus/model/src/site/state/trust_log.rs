//! Tells the trust log which of its entries the orders in force rest on, so that it can drop the others.

use std::collections::BTreeSet;

use super::SiteState;
use crate::basics::ids::Name;
use crate::judgement::token::Entry;
use crate::judgement::trust::{InUse, TrustState, signing_keys};
use crate::orders::action::Action;
use crate::orders::outcome::Reason;
use crate::orders::sso::PERSON_PREFIX;

impl SiteState {
    /// `next`, which is the trust after this action, without the entries that the action lets the site drop.
    pub(super) fn shortened(&self, mut next: TrustState, action: &Action) -> Result<TrustState, Reason> {
        match action {
            Action::SsoRotate { .. } => next.drop_rotations(&self.logins_in_use()),
            Action::TrustCompact { .. } => return self.trust.compact(&next, &self.trust_in_use()),
            _ => {}
        }
        Ok(next)
    }

    pub(super) fn trust_in_use(&self) -> InUse {
        let intents = self.intents.values().map(|live| &live.envelope);
        let proposals = self.proposals.iter().map(|(_, proposal)| &proposal.envelope);
        let mints = self.token_entries().flat_map(|entry| signing_keys(&entry.said().mint));
        let keys =
            intents.chain(proposals).flat_map(|envelope| signing_keys(envelope)).chain(mints).collect();
        InUse { keys, logins: self.logins_in_use() }
    }

    /// The audit indexes of the orders that logins may have signed. It goes by names, since reading all envelopes takes long.
    fn logins_in_use(&self) -> BTreeSet<u64> {
        let intents = self.intents.values().map(|live| (&live.by, live.cites.index));
        let proposals = self.proposals.iter().map(|(_, proposal)| (&proposal.by, proposal.index));
        let by_login = |(by, index): (&Name, u64)| by.as_str().starts_with(PERSON_PREFIX).then_some(index);
        let mints = self.token_entries().map(|entry| entry.said().mint_index);
        intents.chain(proposals).filter_map(by_login).chain(mints).collect()
    }

    /// The admissions of the nodes that rest on a join token. Each carries the order that minted the token.
    fn token_entries(&self) -> impl Iterator<Item = Entry> {
        let on_probation = self.nodes.values().filter(|node| node.probation);
        on_probation.filter_map(|node| Entry::open(&self.intents.get(&node.authorized.digest)?.envelope).ok())
    }
}
