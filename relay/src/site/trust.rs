//! The verified part of a site: its administrators, from the trust log, and the nodes that they authorized. A gateway sends
//! the entries, and the relay verifies each signature from the charter on.

use std::collections::{BTreeMap, BTreeSet};

use qb_link::RosterEntry;
use qb_model::action::{Action, Label};
use qb_model::charter::{Charter, CharterError};
use qb_model::envelope::Envelope;
use qb_model::ids::{Cidr, HostGlob};
use qb_model::intent::Intent;
use qb_model::judge::{LoggedError, verify_logged};
use qb_model::trust::{TrustEntry, TrustError, TrustState, may_turn_time, replay_log, retrace, step};
use qb_model::{Digest, HostName, Millis, NodeId, PublicKey, token};
use serde::{Deserialize, Serialize};

use crate::limits::ROSTER;

/// Why entries are rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VerifyError {
    #[error(transparent)]
    Charter(#[from] CharterError),
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// A log with valid signatures that does not extend the verified one.
    #[error(
        "the trust log does not contain the head that the relay verified before: it was rolled back or forked"
    )]
    Fork,
    #[error("roster entry {index}: {why}")]
    Signed { index: u64, why: LoggedError },
    #[error("roster entry {index}: {why}")]
    Token { index: u64, why: token::TokenError },
    #[error("roster entry {index}: {why}")]
    Entry { index: u64, why: &'static str },
}

/// How [`token::Terms`] are stored.
#[derive(Serialize, Deserialize)]
#[serde(remote = "token::Terms")]
struct StoredTerms {
    token: PublicKey,
    uses: u16,
    expires: Millis,
    host: Option<HostGlob>,
    addresses: Vec<Cidr>,
    labels: Vec<Label>,
}

/// A join token, and the nodes that it authorized.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct UsedToken {
    #[serde(with = "StoredTerms")]
    terms: token::Terms,
    nodes: BTreeSet<NodeId>,
}

/// The nodes that administrators authorized.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    /// Host names, and the number of the record that authorized each node.
    members: BTreeMap<NodeId, (HostName, u64)>,
    /// Revoked nodes, and the number of the record that revoked each.
    revoked: BTreeMap<NodeId, u64>,
    /// Join tokens by the digest of the intent that created them.
    tokens: BTreeMap<Digest, UsedToken>,
    last: u64,
    entries: usize,
}

impl Roster {
    pub(crate) fn host(&self, node: &NodeId) -> Option<&HostName> {
        self.members.get(node).map(|(host, _)| host)
    }

    /// The number of the record that authorized a node.
    pub(crate) fn entry(&self, node: &NodeId) -> Option<u64> {
        self.members.get(node).map(|(_, index)| *index)
    }

    pub(crate) fn is_revoked(&self, node: &NodeId) -> bool {
        self.revoked.contains_key(node)
    }

    /// The number of the record that revoked a node.
    pub(crate) fn revocation(&self, node: &NodeId) -> Option<u64> {
        self.revoked.get(node).copied()
    }

    /// The number of its last entry.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    fn apply(&mut self, index: u64, action: &Action) -> Result<(), VerifyError> {
        match action {
            Action::SiteFound { nodes } | Action::NodeAuthorize { nodes } => {
                for node in nodes.iter().filter(|n| !self.revoked.contains_key(&n.node)) {
                    self.members.insert(node.node, (node.host.clone(), index));
                }
            }
            Action::SiteRestore { node, host, .. } if !self.revoked.contains_key(node) => {
                self.members.insert(*node, (host.clone(), index));
            }
            Action::NodeRevoke { node, .. } => {
                self.members.remove(node);
                self.revoked.insert(*node, index);
            }
            _ => {
                return Err(VerifyError::Entry { index, why: "it does not change the membership of a node" });
            }
        }
        (self.last, self.entries) = (index, self.entries + 1);
        Ok(())
    }

    fn verify_and_apply(&mut self, entry: &RosterEntry, trust: &TrustState) -> Result<(), VerifyError> {
        if token::Entry::is_one(&entry.envelope) {
            return self.apply_token(entry, trust);
        }
        let index = entry.index;
        // The founding intent is verified at time zero, before the site has a time.
        let at = if index == 1 { Millis(0) } else { entry.log_time };
        let verified =
            verify_logged(trust, &entry.envelope, at).map_err(|why| VerifyError::Signed { index, why })?;
        self.apply(index, &verified.intent().action)
    }

    /// Applies a stored entry whose signer is no longer known, if it is a revocation.
    fn apply_unverified(&mut self, entry: &RosterEntry) -> Result<(), VerifyError> {
        let intent =
            Envelope::parse(&entry.envelope).ok().and_then(|envelope| Intent::parse(envelope.payload()).ok());
        self.last = entry.index;
        match intent.map(|intent| intent.action) {
            Some(action @ Action::NodeRevoke { .. }) => self.apply(entry.index, &action),
            _ => Ok(()),
        }
    }

    /// Applies an authorization by a join token, which must have been valid and not used up. Relays do not learn when an
    /// administrator revokes a token early.
    fn apply_token(&mut self, entry: &RosterEntry, trust: &TrustState) -> Result<(), VerifyError> {
        let index = entry.index;
        let token = |why| VerifyError::Token { index, why };
        let opened = token::Entry::open(&entry.envelope).map_err(token)?;
        let node = opened.node();
        let minted = opened.mint().map_err(token)?;
        if minted.index >= index || self.revoked.contains_key(&node) {
            return Err(VerifyError::Entry {
                index,
                why: "its token did not exist yet, or its node was revoked",
            });
        }
        let terms = match self.tokens.get(&minted.digest) {
            Some(used) => used.terms.clone(),
            None => opened.terms(trust).map_err(token)?,
        };
        if terms.token != opened.token() {
            return Err(VerifyError::Entry { index, why: "it was signed by another token" });
        }
        let said = opened.said();
        terms.fits(&said.host, &said.address, entry.log_time).map_err(token)?;
        let uses = usize::from(terms.uses);
        let unused = || UsedToken { terms, nodes: BTreeSet::new() };
        let nodes = &mut self.tokens.entry(minted.digest).or_insert_with(unused).nodes;
        if !nodes.contains(&node) && nodes.len() >= uses {
            return Err(VerifyError::Entry { index, why: "its token is used up" });
        }
        nodes.insert(node);
        self.members.insert(node, (said.host.clone(), index));
        (self.last, self.entries) = (index, self.entries + 1);
        Ok(())
    }
}

/// Charter, whole trust log and roster of a site, all verified. It is packed while nothing is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VerifiedSite {
    pub(crate) charter: Charter,
    pub(crate) trust: TrustState,
    pub(crate) roster: Roster,
}

impl VerifiedSite {
    /// Verifies a charter and a whole trust log. Blocks while it verifies the signatures.
    pub(crate) fn verify(charter: &[u8], log: &[TrustEntry]) -> Result<Self, VerifyError> {
        let charter = Charter::verify(charter)?;
        let trust = replay_log(&charter, log)?;
        Ok(Self { charter, trust, roster: Roster::default() })
    }

    /// Adds entries that extend the log, or takes a newer whole log, which may have dropped old entries. Returns the number of
    /// new entries.
    pub(crate) fn extend_trust(&mut self, entries: &[TrustEntry]) -> Result<usize, VerifyError> {
        let held = self.trust.log();
        // The standby, or another instance, may have brought the first of them already.
        let start = entries.first().and_then(|first| match first.parent == self.trust.head() {
            true => Some(held.len()),
            false => held.iter().position(|entry| entry.parent == first.parent),
        });
        let known = &held[start.unwrap_or(0)..];
        // A compaction may have replaced their envelopes since.
        let is_known =
            entries.iter().map(|it| it.digest).eq(known.iter().take(entries.len()).map(|it| it.digest));
        if start.is_some_and(|start| start > 0) && is_known {
            return Ok(0);
        }
        let further =
            entries.strip_prefix(known).filter(|further| !further.iter().any(TrustEntry::is_placeholder));
        let next = match further {
            // Only new entries are verified. Otherwise, one invalid entry would cost as much as the whole log.
            Some(further) => extend(&self.trust, further)?,
            None => replay_log(&self.charter, entries)?,
        };
        // Gateway and standby both send the whole log after each rotation, and one of them may be late.
        if !next.is_append_only() && self.trust.extends(&next) {
            return Ok(0);
        }
        if !next.extends(&self.trust) {
            return Err(VerifyError::Fork);
        }
        let new = next.length().saturating_sub(self.trust.length());
        self.trust = next;
        Ok(usize::try_from(new).unwrap_or(usize::MAX))
    }

    /// Adds roster entries and returns the new ones. Entries that are known are skipped.
    pub(crate) fn extend_roster(
        &mut self,
        entries: Vec<RosterEntry>,
    ) -> Result<Vec<RosterEntry>, VerifyError> {
        self.add_to_roster(entries, false)
    }

    fn add_to_roster(
        &mut self,
        entries: Vec<RosterEntry>,
        may_lack_signers: bool,
    ) -> Result<Vec<RosterEntry>, VerifyError> {
        let mut roster = self.roster.clone();
        let mut history = TrustHistory::new(self);
        let mut new = Vec::new();
        for entry in entries {
            if entry.index <= roster.last {
                continue;
            }
            let index = entry.index;
            if roster.entries >= ROSTER {
                return Err(VerifyError::Entry { index, why: "the roster is full" });
            }
            let trust = history.before(&entry)?;
            match roster.verify_and_apply(&entry, trust) {
                Ok(()) => new.push(entry),
                Err(_) if may_lack_signers => roster.apply_unverified(&entry)?,
                Err(error) => return Err(error),
            }
        }
        self.roster = roster;
        Ok(new)
    }

    /// Adds the roster entries that the relay has verified and stored earlier. The site drops the signers of entries that are
    /// no longer in force from its trust log. Such an authorization is skipped, and such a revocation still counts.
    pub(crate) fn load_roster(&mut self, entries: Vec<RosterEntry>) -> Result<(), VerifyError> {
        self.add_to_roster(entries, self.trust.log().iter().any(TrustEntry::is_placeholder)).map(drop)
    }

    /// What an intent orders, if administrators of its time signed it.
    pub(crate) fn action_of(&self, entry: &RosterEntry) -> Result<Action, VerifyError> {
        let verified = verify_logged(TrustHistory::new(self).before(entry)?, &entry.envelope, entry.log_time);
        Ok(verified.map_err(|why| VerifyError::Signed { index: entry.index, why })?.intent().action.clone())
    }

    /// The site's time at the newest entry of the trust log.
    pub(crate) fn log_time(&self) -> Millis {
        self.trust.log().last().map_or(Millis(0), |last| last.log_time)
    }
}

/// Verifies and applies further entries.
fn extend(trust: &TrustState, further: &[TrustEntry]) -> Result<TrustState, TrustError> {
    let mut next = trust.clone();
    for entry in further {
        let (at, index) = (next.log().len(), entry.index);
        step(&mut next, entry).map_err(|why| TrustError { at, index, why })?;
    }
    Ok(next)
}

/// The trust state at earlier records of the audit chain, in ascending order.
struct TrustHistory<'a> {
    known_site: &'a VerifiedSite,
    state: TrustState,
    next: usize,
}

impl<'a> TrustHistory<'a> {
    fn new(known_site: &'a VerifiedSite) -> Self {
        Self { known_site, state: TrustState::from_charter(&known_site.charter), next: 0 }
    }

    /// The trust state that was valid for an entry. Call it for entries in ascending order.
    fn before(&mut self, entry: &RosterEntry) -> Result<&TrustState, VerifyError> {
        let log = self.known_site.trust.log();
        let (index, at) = (entry.index, entry.log_time);
        let split = log.partition_point(|e| e.index < index);
        let early = split > 0 && log[split - 1].log_time > at;
        // A placeholder that a restore has made has the time of the entry before it.
        let later = log.get(split).filter(|later| !later.is_placeholder());
        if early || later.is_some_and(|later| later.log_time < at && !may_turn_time(&later.envelope)) {
            return Err(VerifyError::Entry {
                index,
                why: "its time is inconsistent with its position in the audit chain",
            });
        }
        if split == log.len() {
            return Ok(&self.known_site.trust);
        }
        while let Some(earlier) = log.get(self.next).filter(|_| self.next < split) {
            // The log was verified before. It is applied again to get the states in between.
            retrace(&mut self.state, earlier).map_err(|why| TrustError {
                at: self.next,
                index: earlier.index,
                why,
            })?;
            self.next += 1;
        }
        Ok(&self.state)
    }
}
