//! The intents of a bootstrap, in their order.

use super::{Bootstrap, commitment};
use crate::basics::ids::{Digest, Millis, NodeId};
use crate::basics::limits::{ISSUED_AHEAD_MS, LIFETIME_MAX_MS, TOKEN_LIFE_MS};
use crate::orders::action::{Action, AuthorizedNode, required};
use crate::orders::intent::{Anchor, Expect, Intent};
use crate::site::state::SiteState;

impl Bootstrap {
    /// The intent that the first machine, `node`, signs next with the founder's key; `None` once the site has joined its
    /// fleet. It depends on the state only, so a bootstrap continues after any interruption.
    pub fn next(&self, state: &SiteState, node: NodeId, now: Millis) -> Option<Intent> {
        let (by, (_, token)) =
            state.trust().admins().iter().find_map(|(id, admin)| Some((id, commitment(&admin.name)?)))?;
        let (first, others) = self.hosts.split_first()?;
        let action = if !state.founded() {
            Action::SiteFound {
                nodes: vec![AuthorizedNode { node, host: first.clone(), knock: Digest([0; 32]) }],
            }
        } else if !others.is_empty() && !state.tokens().contains_key(&token) {
            Action::TokenMint {
                token,
                uses: u16::try_from(others.len()).unwrap_or(u16::MAX),
                expires_ms: now.plus(TOKEN_LIFE_MS - ISSUED_AHEAD_MS),
                host: None,
                addresses: Vec::new(),
                labels: Vec::new(),
            }
        } else {
            self.join.clone()
        };
        let (index, hash) = state.chain_head();
        let trust = required(&action).names_trust.then(|| Expect::Trust { hash: state.trust().head() });
        Some(Intent {
            v: 1,
            site: state.site(),
            // Every outcome moves the head, so no id is recorded twice.
            id: format!("{index:026}").parse().ok()?,
            by: by.clone(),
            issued_ms: now,
            expires_ms: now.plus(LIFETIME_MAX_MS),
            anchor: if state.founded() { Anchor { index, hash } } else { Anchor::founding(state.site()) },
            after: None,
            expect: trust.into_iter().collect(),
            action,
            note: None,
        })
    }
}
