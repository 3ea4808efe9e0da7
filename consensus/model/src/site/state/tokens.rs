//! Join tokens that have not expired, and the nodes that join with them.

use serde::{Deserialize, Serialize};

use super::apply::{Applied, StateEvent};
use super::nodes::NodeRecord;
use super::{LiveIntent, SiteState};
use crate::basics::ids::{Generation, Millis, PublicKey};
use crate::basics::limits::{TOKEN_LIFE_MS, TOKENS};
use crate::fleet::bootstrap::{FOUNDER, Keys};
use crate::judgement::chain::AuditKind;
use crate::judgement::token::{Entry, Terms, TokenError};
use crate::judgement::trust::KeyUse;
use crate::orders::action::Action;
use crate::orders::charter::Charter;
use crate::orders::intent::ObjectRef;
use crate::orders::outcome::{Outcome, Reason};
use crate::site::assignment::Citation;

/// A join token that has not ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The intent that minted it.
    pub cites: Citation,
    /// When, by log time.
    pub at: Millis,
    /// Machines that it lets in.
    pub uses: u16,
    /// Machines that it still lets in.
    pub left: u16,
    /// When it ends, by log time.
    pub expires: Millis,
    /// Whether an owner minted it: its machines may vote once their probation is lifted.
    pub owner: bool,
}

fn refused(code: &str, text: String, remedy: &str) -> Reason {
    Reason::Precondition { code: code.into(), text, remedy: Some(remedy.into()) }
}

const ANOTHER: &str = "mint another one: qb token mint";

impl SiteState {
    /// Join tokens that have not ended, used up ones among them.
    pub fn tokens(&self) -> &std::collections::BTreeMap<PublicKey, JoinToken> {
        &self.tokens
    }

    /// The terms of a token, from the intent that minted it.
    pub fn terms(&self, token: &JoinToken) -> Option<Terms> {
        let live = self.intents.get(&token.cites.digest)?;
        let envelope = crate::signing::envelope::Envelope::parse(&live.envelope).ok()?;
        Terms::of(&crate::orders::intent::Intent::parse(envelope.payload()).ok()?.action)
    }

    /// How many machines a token still admits. The token of a box has one use for each machine after the first, and a
    /// machine that is authorized in another way takes its use, too. Revoking a node gives no use back.
    pub fn uses_left(&self, key: &PublicKey, token: &JoinToken) -> u16 {
        let is_of_box = self.intents.get(&token.cites.digest).is_some_and(|live| live.by.as_str() == FOUNDER)
            && Charter::verify(&self.charter)
                .ok()
                .and_then(|charter| Keys::of(&charter))
                .is_some_and(|keys| keys.token == *key);
        if !is_of_box {
            return token.left;
        }
        let after_first = (self.nodes.len() + self.tombstones.len()).saturating_sub(1);
        token.left.min(token.uses.saturating_sub(u16::try_from(after_first).unwrap_or(u16::MAX)))
    }

    pub(super) fn mint(
        &mut self,
        action: &Action,
        owner: bool,
        cites: Citation,
    ) -> Result<Generation, Reason> {
        let Some(terms) = Terms::of(action) else {
            return Err(Reason::Malformed { what: "it mints no token".into() });
        };
        let (key, now) = (terms.token, self.log_time);
        let node = crate::basics::ids::NodeId(key.0);
        let is_node = self.nodes.contains_key(&node) || self.tombstones.contains_key(&node);
        let token = self.tokens.contains_key(&key).then_some(KeyUse::Token);
        let used = is_node.then_some(KeyUse::Node).or(token);
        if let Some(used_as) = self.trust.key_use(&key).or(used) {
            return Err(Reason::KeyInUse { key, used_as });
        }
        if terms.expires <= now || terms.expires.since(now) > TOKEN_LIFE_MS {
            let text =
                format!("the token ends at {} ms, site time is {now} ms: allowed are 7 d", terms.expires);
            return Err(refused("token_expiry", text, "qb token mint --expires 24h"));
        }
        if self.tokens.len() >= TOKENS {
            return Err(Reason::Cap { what: "join tokens".into(), max: TOKENS as u64 });
        }
        let (uses, expires) = (terms.uses, terms.expires);
        self.tokens.insert(key, JoinToken { cites, at: now, uses, left: uses, expires, owner });
        Ok(Generation(0))
    }

    pub(super) fn end_token(&mut self, token: &PublicKey) -> Result<Generation, Reason> {
        let ended = self.tokens.remove(token).ok_or(Reason::UnknownKey { key: *token })?;
        self.finish_mint(&ended);
        Ok(Generation(0))
    }

    /// Removes expired tokens.
    pub(super) fn prune_tokens(&mut self) {
        let now = self.log_time;
        let ended: Vec<_> = self.tokens.iter().filter(|(_, t)| now > t.expires).map(|(k, _)| *k).collect();
        for token in ended.iter().filter_map(|key| self.tokens.remove(key)).collect::<Vec<_>>() {
            self.finish_mint(&token);
        }
    }

    fn finish_mint(&mut self, token: &JoinToken) {
        let now = self.log_time;
        if let Some(live) = self.intents.get_mut(&token.cites.digest) {
            live.finished = Some(now);
        }
    }

    /// Whether the site would let a node in by this entry, at log time `at` or now, whichever is later:
    /// `Ok(None)` for a node that is in already. Signatures of voter and token were verified.
    ///
    /// # Errors
    /// Why not, with the remedy.
    pub fn judge_token(&self, entry: &Entry, at: Millis) -> Result<Option<Terms>, Reason> {
        let (node, key) = (entry.node(), entry.token());
        if entry.said().site != self.site {
            return Err(Reason::WrongSite { site: entry.said().site });
        }
        if self.tombstones.contains_key(&node) {
            return Err(Reason::NodeRevoked { node });
        }
        if self.nodes.contains_key(&node) {
            return Ok(None);
        }
        // The member that received the knock attests the machine's name and address. It must be a voter.
        if self.nodes.get(&entry.said().voter).is_none_or(|voter| voter.seat.is_none()) {
            return Err(refused(
                "token_voter",
                "the node that received the join request is not a voter".into(),
                "name a voter's knock port as a seed in the enrolment file",
            ));
        }
        let Some(token) = self.tokens.get(&key) else {
            let text =
                "the join token is unknown: it expired, was revoked, or belongs to another site".into();
            return Err(refused("token_unknown", text, ANOTHER));
        };
        let live = self.intents.get(&token.cites.digest);
        let is_unreadable = self.feature_level < crate::orders::action::PORTAL_LEVEL
            && crate::signing::envelope::needs_level_4(&entry.said().mint);
        if is_unreadable || entry.mint().ok() != Some(token.cites) || entry.said().minted_at != token.at {
            return Err(Reason::Malformed {
                what: "the entry does not cite the intent that minted its token".into(),
            });
        }
        if live.is_none_or(|live| live.held) {
            let text = "the join token is held: the key that minted it was revoked as compromised".into();
            return Err(refused("token_held", text, ANOTHER));
        }
        let node_key = node.public_key();
        let token_key = self.tokens.contains_key(&node_key).then_some(KeyUse::Token);
        if let Some(used_as) = self.trust.key_use(&node_key).or(token_key) {
            return Err(Reason::KeyInUse { key: node_key, used_as });
        }
        let terms = entry.verify(&self.trust, self.log_time.max(at)).map_err(misfit)?;
        if self.uses_left(&key, token) == 0 {
            let text = format!("the join token is used up: its limit is {}", token.uses);
            return Err(refused("token_used_up", text, ANOTHER));
        }
        self.room_for(1)?;
        self.room_to_enter(&terms.labels, entry.envelope().len())?;
        Ok(Some(terms))
    }

    /// Verifies an entry, counts the use of the token and lets the node in, on probation.
    pub(super) fn apply_token(&mut self, envelope: &[u8], events: &mut Vec<StateEvent>) -> Applied {
        let entry = match Entry::open(envelope) {
            Ok(entry) => entry,
            Err(why) => return Applied::Ignored(why.to_string()),
        };
        match self.judge_token(&entry, self.log_time) {
            Err(reason) => Applied::Token { outcome: Outcome::Rejected(reason), index: 0 },
            Ok(None) => {
                let index = self.nodes.get(&entry.node()).map_or(0, |n| n.authorized.index);
                let generation = self.generation(&ObjectRef::Node(entry.node()));
                let first = Box::new(Outcome::Accepted { generation });
                Applied::Token { outcome: Outcome::Duplicate { first, index }, index }
            }
            Ok(Some(terms)) => self.let_in(&entry, terms, events),
        }
    }

    fn let_in(&mut self, entry: &Entry, terms: Terms, events: &mut Vec<StateEvent>) -> Applied {
        let (node, said, now) = (entry.node(), entry.said(), self.log_time);
        let (mut by, mut owner) = (self.name.clone(), false);
        if let Some(token) = self.tokens.get_mut(&terms.token) {
            token.left = token.left.saturating_sub(1);
            owner = token.owner;
            if let Some(live) = self.intents.get(&token.cites.digest) {
                by = live.by.clone();
            }
        }
        let index = self.chain_up(AuditKind::TokenEntry, entry.digest(), None, entry.envelope().to_vec());
        let cites = Citation { digest: entry.digest(), index };
        let mut record = NodeRecord::new(node, said.host.clone(), cites, now);
        (record.probation, record.may_vote) = (true, owner);
        record.labels = terms.labels;
        self.nodes.insert(node, record);
        let generation = self.bump(ObjectRef::Node(node));
        let envelope = entry.envelope().to_vec();
        events.push(self.event(
            "node",
            said.host.as_str(),
            format!("joined with a join token of {by}, on probation"),
        ));
        let live = LiveIntent { cites, at: now, by, envelope, finished: Some(now), held: false };
        self.intents.insert(entry.digest(), live);
        Applied::Token { outcome: Outcome::Accepted { generation }, index }
    }

    /// Whether a token in a snapshot is one that this signed action minted.
    pub(super) fn token_stands(key: &PublicKey, token: &JoinToken, minted: &Action) -> bool {
        Terms::of(minted).is_some_and(|terms| {
            terms.token == *key
                && terms.uses == token.uses
                && token.left <= token.uses
                && terms.expires == token.expires
        })
    }
}

fn misfit(why: TokenError) -> Reason {
    let (code, remedy) = match &why {
        TokenError::Expired { .. } => ("token_expired", ANOTHER),
        TokenError::Host { .. } => (
            "token_host",
            "give the machine a name that the token allows, or mint another one: qb token mint",
        ),
        TokenError::Address(_) => (
            "token_address",
            "join from an address that the token allows, or mint another one: qb token mint",
        ),
        _ => ("token_invalid", ANOTHER),
    };
    refused(code, why.to_string(), remedy)
}
