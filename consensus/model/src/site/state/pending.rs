//! Intents that wait for more admins to sign. The author's signature opens one. Others
//! add theirs in any order, each in an envelope of its own. Each intent is judged again with every signature, and
//! whenever the set of admins who may sign changes.

use serde::{Deserialize, Serialize};

use super::SiteState;
use super::apply::{Applied, StateEvent};
use crate::basics::ids::{Digest, IntentId, Millis, Name, PublicKey};
use crate::basics::limits::{
    ISSUED_AHEAD_MS, LIFETIME_MANY_MS, LIFETIME_MAX_MS, PENDING, PENDING_ADMIN, PENDING_BYTES,
};
use crate::judgement::chain::AuditKind;
use crate::judgement::judge::{Record, Refusal, Verdict, kept_signatures, signers_of};
use crate::judgement::trust::required;
use crate::orders::action::{Action, Role};
use crate::orders::intent::Intent;
use crate::orders::outcome::{Outcome, Reason};
use crate::signing::envelope::Envelope;

/// An intent that more admins must sign, or that [is queued](Self::is_queued).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// Its label.
    pub id: IntentId,
    /// Its author.
    pub by: Name,
    /// The author's key that signed it.
    pub key: PublicKey,
    /// When it was opened, by log time.
    pub since: Millis,
    /// Log time at which it expires.
    pub ends: Millis,
    /// Admins with the needed role who signed.
    pub have: u8,
    /// Admins who must sign.
    pub need: u8,
    /// Its newest record in the audit chain.
    pub index: u64,
    /// Its envelope with the signatures that count.
    #[serde(with = "serde_bytes")]
    pub envelope: Vec<u8>,
}

impl Pending {
    /// Shortens it after the site's time was set back: it may not stay longer than an intent's longest life.
    pub(super) fn turn_back(&mut self, time: Millis) {
        self.since = self.since.min(time);
        self.ends = self.ends.min(time.plus(LIFETIME_MANY_MS + ISSUED_AHEAD_MS));
    }

    fn record(&self, digest: Digest) -> Record {
        Record {
            digest,
            id: self.id.clone(),
            author: self.by.clone(),
            key: self.key,
            expires: self.ends,
            envelope: self.envelope.clone(),
        }
    }
}

fn closed(code: &str, text: String) -> Reason {
    let remedy = Some("sign it again: run the same command once more".into());
    Reason::Precondition { code: code.into(), text, remedy }
}

impl SiteState {
    /// Intents that wait for more admins to sign.
    pub fn pending(&self) -> &std::collections::BTreeMap<Digest, Pending> {
        &self.pending
    }

    /// Admins whose signatures stand under an open intent, sorted.
    pub fn approvals(&self, open: &Pending) -> Vec<Name> {
        let Ok(envelope) = Envelope::parse(&open.envelope) else { return Vec::new() };
        let (signers, _) = signers_of(&envelope, &self.trust, self.log_time);
        let admins: std::collections::BTreeSet<Name> = signers.into_iter().map(|s| s.admin).collect();
        admins.into_iter().collect()
    }

    /// Whether one more intent of this admin may wait for signatures.
    ///
    /// # Errors
    /// [`Reason::Busy`]: some must be signed or end first.
    pub fn room_to_wait(&self, author: &Name) -> Result<(), Reason> {
        let (mut own, mut own_bytes, mut bytes) = (0, 0, 0);
        for open in self.pending.values() {
            bytes += open.envelope.len();
            if open.by == *author {
                (own, own_bytes) = (own + 1, own_bytes + open.envelope.len());
            }
        }
        let busy = |what: String| Err(Reason::Busy { what });
        // In bytes an author has the same share as in places.
        if own >= PENDING_ADMIN || own_bytes >= PENDING_BYTES / (PENDING / PENDING_ADMIN) {
            return busy(format!("the table of intents by {author} that wait for signatures or their turn"));
        }
        if self.pending.len() >= PENDING || bytes >= PENDING_BYTES {
            return busy("the site's table of intents that wait for signatures or their turn".into());
        }
        Ok(())
    }

    /// The open intent, if the envelope that was judged adds no signature to it.
    pub fn waits_as_before(&self, judged: &Record) -> Option<&Pending> {
        self.pending.get(&judged.digest).filter(|open| open.envelope == judged.envelope)
    }

    /// Adds the signatures that are stored for the same intent to an envelope. Useless signatures of the envelope are
    /// dropped first, so that they take no room.
    pub(super) fn with_kept(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if self.pending.is_empty() {
            return None;
        }
        #[cfg(mutant)]
        if crate::mutant::planted("forget-signatures") {
            return None;
        }
        let came = Envelope::parse(bytes).ok()?;
        if self.trust.sso().is_none() {
            came.check_short_signatures().ok()?;
        }
        let mut whole = Envelope::parse(&self.pending.get(&came.digest())?.envelope).ok()?;
        let intent = Intent::parse(came.payload()).ok()?;
        let found = signers_of(&came, &self.trust, self.log_time);
        whole.merge(&kept_signatures(found, &intent, &self.trust).1).ok()?;
        Some(whole.to_bytes())
    }

    /// Opens an intent, or adds signatures to an open one.
    pub(super) fn keep_open(
        &mut self,
        record: Record,
        (have, need): (u8, u8),
        action: &Action,
        events: &mut Vec<StateEvent>,
    ) -> Applied {
        let (digest, outcome) = (record.digest, Outcome::Pending { have, need });
        if let Some(open) = self.waits_as_before(&record).filter(|_| !outcome.is_queued()) {
            return Applied::Intent { digest, outcome, index: open.index };
        }
        let since = self.pending.get(&digest).map(|open| open.since);
        if since.is_none()
            && let Err(busy) = self.room_to_wait(&record.author)
        {
            return Applied::Ignored(busy.to_string());
        }
        let kind = if since.is_some() { AuditKind::Approval } else { AuditKind::Intent };
        let index = self.chain_up(kind, digest, Some(outcome.clone()), record.envelope.clone());
        // An action that corrects the site's time gets a full life, whatever the wrong clock says.
        let ends =
            if action.sets_time().is_some() { self.log_time.plus(LIFETIME_MAX_MS) } else { record.expires };
        let state =
            if outcome.is_queued() { "queued".to_owned() } else { format!("{have} of {need} admins signed") };
        let text = format!("by {}: {}: {state}", record.author, crate::orders::sentence::of(action, self));
        events.push(self.event("intent", record.id.as_str(), text));
        let Record { id, author: by, key, envelope, .. } = record;
        let since = since.unwrap_or(self.log_time);
        self.pending.insert(digest, Pending { id, by, key, since, ends, have, need, index, envelope });
        Applied::Intent { digest, outcome, index }
    }

    /// Closes an intent if it is open. Returns the kind of audit record that its outcome needs.
    pub(super) fn settled_kind(&mut self, digest: &Digest) -> AuditKind {
        if self.pending.remove(digest).is_some() { AuditKind::Approval } else { AuditKind::Intent }
    }

    /// Judges open intents again, the oldest first: queued, expired and cancelled ones, and all of them if the trust log
    /// changed. Repeats this until the trust log stays the same.
    pub(super) fn review(&mut self, mut trust: Digest, events: &mut Vec<StateEvent>) {
        #[cfg(mutant)]
        if crate::mutant::planted("never-judge-again") {
            return;
        }
        while !self.pending.is_empty() {
            let changed = self.trust.head() != trust;
            trust = self.trust.head();
            let due = |(digest, open): &(&Digest, &Pending)| {
                changed
                    || open.is_queued()
                    || open.ends < self.log_time
                    || self.replay.cancelled(digest, &open.by).is_some()
            };
            let mut due: Vec<(u64, Digest)> =
                self.pending.iter().filter(due).map(|(digest, open)| (open.index, *digest)).collect();
            due.sort_unstable();
            for (_, digest) in due {
                self.judge_again(digest, events);
            }
            if self.trust.head() == trust {
                return;
            }
        }
    }

    fn judge_again(&mut self, digest: Digest, events: &mut Vec<StateEvent>) {
        let Some(open) = self.pending.get(&digest).cloned() else { return };
        if open.ends < self.log_time {
            let reason = Reason::Expired { expires: open.ends, log_time: self.log_time };
            self.reject(&open.record(digest), reason, events);
            return;
        }
        match self.judge(&open.envelope) {
            Verdict::Pending { have, need, record, .. } => {
                if let Some(open) = self.pending.get_mut(&digest) {
                    (open.have, open.need, open.key, open.envelope) =
                        (have, need, record.key, record.envelope);
                }
            }
            // A full table says nothing about the intent. It stays open and is judged again later.
            Verdict::Refused(Refusal::Busy(_)) => {}
            // Only the leader starts a queued order.
            Verdict::Pass(_) if open.is_queued() => {}
            Verdict::Refused(Refusal::Login(_)) if open.is_queued() => {
                let text = format!("the login of {} ended while the order was queued", open.by);
                self.reject(&open.record(digest), closed("author_gone", text), events);
            }
            Verdict::Refused(_) => {
                let text = format!("{} signed it with a key that is nobody's any more", open.by);
                self.reject(&open.record(digest), closed("author_gone", text), events);
            }
            verdict => drop(self.settle(verdict, events)),
        }
    }

    /// Rejects all open intents that need an owner, after recovery keys replaced the owners.
    pub(super) fn void_owners_intents(&mut self, events: &mut Vec<StateEvent>) {
        let of_owners = |open: &Pending| {
            let intent = Envelope::parse(&open.envelope).ok().map(|e| Intent::parse(e.payload()));
            !matches!(intent, Some(Ok(i)) if required(&i.action).role < Role::Owner)
        };
        let void: Vec<(Digest, Pending)> =
            self.pending.iter().filter(|(_, open)| of_owners(open)).map(|(d, o)| (*d, o.clone())).collect();
        for (digest, open) in void {
            let text = "recovery keys replaced the owners before enough of them had signed".into();
            self.reject(&open.record(digest), closed("owners_replaced", text), events);
        }
    }
}
