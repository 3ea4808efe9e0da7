//! Proposals: orders that an admin asks others to sign.
//!
//! A proposal carries no authority. Its approval is an ordinary intent with the same action, judged like any other, whose
//! [note](approval_note) cites the proposal. The citation can only make the site reject that intent. Replicas and
//! signers build the same table from the accepted intents.

use serde::{Deserialize, Serialize};

use crate::basics::ids::{Digest, IntentId, Millis, Name, PublicKey};
use crate::basics::limits::DAY_MS;
use crate::basics::shared::SharedMap;
use crate::judgement::judge::Verified;
use crate::judgement::trust::{TrustState, required, revocation};
use crate::orders::action::{Action, Role};
use crate::orders::intent::Intent;
use crate::orders::outcome::{Reason, refuse};
use crate::signing::envelope::Envelope;

/// The feature level that proposals came with.
pub const LEVEL: u32 = 3;
/// Milliseconds for which a proposal can be approved.
pub const OPEN_MS: u64 = 7 * DAY_MS;
/// Milliseconds for which a proposal is stored and counts against the quotas, whatever became of it. So opening and
/// withdrawing in a loop cannot push other records out of the audit log.
pub const KEPT_MS: u64 = 14 * DAY_MS;

/// Bytes of stored proposals: of a viewer, of another admin, and of the site. Viewers get half of the site's at most.
const VIEWER_BYTES: usize = 128 * 1024;
const ADMIN_BYTES: usize = 1024 * 1024;
const SITE_BYTES: usize = 4 * 1024 * 1024;
/// Longest envelope of a `proposal.close`. Each proposal is charged this in advance, which also bounds their number.
const CLOSE_BYTES: usize = 4 * 1024;
/// The beginning of an approval's note. These are signed bytes.
const APPROVES: &str = "approves proposal ";

/// The note of an intent that approves a proposal.
pub fn approval_note(proposal: &Digest) -> String {
    format!("{APPROVES}{proposal}")
}

/// The proposal that an intent approves, if any.
pub fn cited_by(intent: &Intent) -> Option<Digest> {
    intent.note.as_deref()?.strip_prefix(APPROVES)?.parse().ok()
}

/// What became of a proposal. The order of the variants is a format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
pub enum Status {
    /// It can be approved.
    #[display("waits for approval")]
    Open,
    /// The site accepted this intent of this admin.
    #[display("was approved by {_0} in intent {_1}")]
    Approved(Name, IntentId),
    /// This admin closed it.
    #[display("was declined by {_0}")]
    Declined(Name),
    /// Its author closed it.
    #[display("was withdrawn")]
    Withdrawn,
    /// Nobody approved it in time.
    #[display("has expired")]
    Expired,
    /// Its key was revoked or has expired, or its author was removed.
    #[display("was signed with a key that is no longer valid")]
    KeyGone,
}

/// An accepted `proposal.open`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The id of its intent.
    pub id: IntentId,
    /// Its author.
    pub by: Name,
    /// The author's key that signed it.
    pub key: PublicKey,
    /// When it was accepted, by log time.
    pub since: Millis,
    /// Its record in the audit chain.
    pub index: u64,
    /// The signed intent.
    #[serde(with = "serde_bytes")]
    pub envelope: Vec<u8>,
    /// What an intent has decided.
    decided: Option<Status>,
}

impl Proposal {
    /// When it expires, by log time.
    pub fn ends(&self) -> Millis {
        self.since.plus(OPEN_MS)
    }

    /// Its status at log time `now`.
    pub fn status(&self, trust: &TrustState, now: Millis) -> Status {
        match &self.decided {
            Some(decided) => decided.clone(),
            None if now >= self.ends() => Status::Expired,
            None if trust.sso_stands_by(&self.by, &self.key, self.since) => Status::Open,
            None if trust.signatory(&self.key, now).is_none_or(|who| who.admin != self.by) => Status::KeyGone,
            None => Status::Open,
        }
    }

    /// The intent as its author would have signed it directly; none if the envelope holds no proposal.
    pub fn proposed(&self) -> Option<Intent> {
        let intent = Intent::parse(Envelope::parse(&self.envelope).ok()?.payload()).ok()?;
        let Action::ProposalOpen { order } = intent.action else { return None };
        Some(Intent { action: *order, ..intent })
    }

    /// Bytes that it is charged, which is more than it takes in a snapshot.
    fn bytes(&self) -> usize {
        self.envelope.len() + CLOSE_BYTES
    }
}

/// The proposals of the last [`KEPT_MS`], by the digests of their intents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposals(SharedMap<Digest, Proposal>);

impl Proposals {
    /// All of them, open or not.
    pub fn iter(&self) -> impl Iterator<Item = (&Digest, &Proposal)> {
        self.0.iter()
    }

    /// The one with this digest.
    pub fn get(&self, digest: &Digest) -> Option<&Proposal> {
        self.0.get(digest)
    }

    /// Whether none is stored.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.values().map(Proposal::bytes).sum()
    }

    /// What an open proposal [proposes](Proposal::proposed).
    ///
    /// # Errors
    /// It is unknown or not open.
    pub fn open(&self, digest: &Digest, trust: &TrustState, now: Millis) -> Result<Intent, Reason> {
        match self.get(digest).and_then(|found| Some((found.status(trust, now), found.proposed()?))) {
            Some((Status::Open, proposed)) => Ok(proposed),
            Some((status, _)) => {
                refuse("proposal_closed", format!("the proposal {status}"), "qb intent list")
            }
            None => refuse("unknown_proposal", "the site has no such proposal", "qb intent list"),
        }
    }

    /// What the proposal that an intent cites proposes; none if it cites none.
    ///
    /// # Errors
    /// That proposal is not open, or is for another action.
    pub fn approved_by(
        &self,
        intent: &Intent,
        trust: &TrustState,
        now: Millis,
    ) -> Result<Option<Intent>, Reason> {
        let Some(digest) = cited_by(intent) else { return Ok(None) };
        let proposed = self.open(&digest, trust, now)?;
        if proposed.action != intent.action {
            let text = "the intent orders something else than the proposal that it cites";
            return refuse("proposal_differs", text, format!("qb intent approve {}", proposed.id));
        }
        Ok(Some(proposed))
    }

    /// Checks the quotas for an envelope of `size` bytes, and returns the bytes that it is charged.
    pub(crate) fn check_room(&self, by: &Name, role: Role, size: usize) -> Result<usize, Reason> {
        let (of_admin, of_site) =
            if role == Role::Viewer { (VIEWER_BYTES, SITE_BYTES / 2) } else { (ADMIN_BYTES, SITE_BYTES) };
        let own: usize = self.0.values().filter(|one| one.by == *by).map(Proposal::bytes).sum();
        let more = size + CLOSE_BYTES;
        let who = if own + more > of_admin {
            by.as_str()
        } else if self.bytes() + more > of_site {
            "the site"
        } else {
            return Ok(more);
        };
        let text = format!("{who} has used up the quota for proposals of the last 14 days");
        refuse("too_many_proposals", text, "ask an administrator to sign the order directly")
    }

    /// Records what an accepted intent does to proposals. `index` and `at` are those of its audit record.
    pub(crate) fn accept(&mut self, verified: &Verified, index: u64, at: Millis) {
        let (intent, record) = (verified.intent(), verified.record());
        let (id, by) = (intent.id.clone(), intent.by.clone());
        match &intent.action {
            Action::ProposalOpen { .. } => {
                let (key, envelope) = (record.key, record.envelope.clone());
                self.0.insert(
                    record.digest,
                    Proposal { id, by, key, since: at, index, envelope, decided: None },
                );
            }
            Action::ProposalClose { proposal } => {
                if let Some(open) = self.0.get_mut(proposal) {
                    open.decided = Some(if open.by == by { Status::Withdrawn } else { Status::Declined(by) });
                }
            }
            // An approval may be among the lost records, and an earlier time would open expired proposals again.
            Action::SiteRecover { .. } | Action::SiteRestore { .. } | Action::TimeReset { .. } => {
                *self = Self::default();
            }
            _ => {
                if let Some(open) = cited_by(intent).and_then(|digest| self.0.get_mut(&digest)) {
                    open.decided = Some(Status::Approved(by, id));
                }
            }
        }
    }

    /// Drops those that are older than [`KEPT_MS`], or newer than a time that was set back.
    pub(crate) fn prune(&mut self, now: Millis) {
        let gone = self.iter().filter(|(_, one)| !(one.since..one.since.plus(KEPT_MS)).contains(&now));
        for digest in Vec::from_iter(gone.map(|(digest, _)| *digest)) {
            self.0.remove(&digest);
        }
    }
}

/// Checks that an admin may close the proposal of `proposed`, with an envelope of `size` bytes.
pub(crate) fn check_close(proposed: &Intent, by: &Name, role: Role, size: usize) -> Result<(), Reason> {
    let need = required(&proposed.action).role;
    if size > CLOSE_BYTES {
        Err(Reason::Malformed { what: format!("a proposal.close has at most {CLOSE_BYTES} bytes") })
    } else if proposed.by == *by {
        Ok(())
    } else if role < need {
        Err(Reason::Role { admin: by.clone(), have: role, need })
    } else if revocation::subject(&proposed.action) == Some(by) {
        let text = "administrators cannot decline a proposal about their own rights";
        refuse("own_revocation", text, "ask another owner to decline it, or let it expire")
    } else {
        Ok(())
    }
}
