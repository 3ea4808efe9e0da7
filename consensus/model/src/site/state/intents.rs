//! Judges signed intents and applies their actions to the state.

use std::collections::BTreeSet;

use super::LiveIntent;
use super::SiteState;
use super::apply::{Applied, StateEvent};
use super::effects::Accepted;
use super::pool::Author;
use crate::basics::ids::{Digest, Generation, Millis, Name, PublicKey};
use crate::basics::limits::{ISSUED_AHEAD_MS, LEAVE_BYTES};
use crate::judgement::judge::{Context, Record, Verdict, Verified, judge_with};
use crate::judgement::trust::{KeyUse, required};
use crate::orders::action::{Action, AuthorizedNode, KeyClass, PORTAL_LEVEL, RevokeReason, Role};
use crate::orders::fields;
use crate::orders::intent::{Intent, ObjectRef};
use crate::orders::outcome::{Outcome, Reason, refuse};
use crate::signing::envelope::Envelope;
use crate::signing::envelope::needs_level_4;
use crate::site::assignment::Citation;
use crate::site::command::Found;

impl SiteState {
    pub(super) fn apply_found(&mut self, found: &Found, events: &mut Vec<StateEvent>) -> Applied {
        if self.founded {
            return Applied::Ignored("the site is founded already".into());
        }
        if found.charter != self.charter {
            return Applied::Ignored("the charter is another one".into());
        }
        match self.judge(&found.envelope) {
            Verdict::Pass(verified) => {
                let Action::SiteFound { nodes } = &verified.intent().action else {
                    return Applied::Unsigned("the first intent must be site.found".into());
                };
                let nodes = nodes.clone();
                if let Err(why) = self.check_founding(verified.intent(), &nodes, found.at) {
                    return Applied::Ignored(why);
                }
                self.begin_time(found.at);
                let cites = self.cite(verified.record());
                self.found_with(&nodes, cites);
                let outcome = Outcome::Accepted { generation: Generation(1) };
                self.record(&verified, outcome, events)
            }
            Verdict::Refused(refusal) => Applied::Unsigned(refusal.to_string()),
            other => Applied::Ignored(format!("the founding intent does not pass: {other:?}")),
        }
    }

    /// Checks of the founding intent that the judgement skips, since there is no time and no roster yet: the site's
    /// first time must be within the intent's life, or its audit could never be verified; and no key of a node may
    /// have another use.
    fn check_founding(&self, intent: &Intent, nodes: &[AuthorizedNode], at: Millis) -> Result<(), String> {
        if at > intent.expires_ms || intent.issued_ms > at.plus(ISSUED_AHEAD_MS) {
            return Err(format!(
                "the founding intent is not valid at {at} ms: set the clocks, sign it again"
            ));
        }
        match nodes.iter().find_map(|n| self.trust.key_use(&n.node.public_key())) {
            Some(used_as) => Err(format!("the key of a founding node is in use as {used_as} key")),
            None => Ok(()),
        }
    }

    /// Judges an envelope against the state as it is.
    pub fn judge(&self, envelope: &[u8]) -> Verdict {
        self.judge_at(envelope, self.log_time)
    }

    /// Judges an envelope, with the signatures that are kept under the same intent, as if log time were
    /// `at`: what a leader does before it proposes, since it puts a tick before the intent where the site was
    /// idle.
    pub fn judge_at(&self, envelope: &[u8], at: Millis) -> Verdict {
        self.judge_at_level(envelope, at, self.feature_level)
    }

    /// The same as if the site were at this feature level: what a leader does before the site rises to it.
    pub fn judge_at_level(&self, envelope: &[u8], at: Millis, feature_level: u32) -> Verdict {
        // Joining would drop the signatures that older replicas cannot read, and hide them from the judge.
        let whole =
            self.with_kept(envelope).filter(|_| feature_level >= PORTAL_LEVEL || !needs_level_4(envelope));
        let envelope = whole.as_deref().unwrap_or(envelope);
        self.with_context(at, feature_level, |context| judge_with(context, Some(self.audit()), envelope))
    }

    /// Calls `judge` with the context of this state at log time `at` and this feature level.
    pub(super) fn with_context(
        &self,
        at: Millis,
        feature_level: u32,
        judge: impl FnOnce(&Context<'_>) -> Verdict,
    ) -> Verdict {
        let generation = |object: &ObjectRef| self.generations.get(object).copied();
        judge(&Context {
            site: self.site,
            trust: &self.trust,
            replay: &self.replay,
            anchors: &self.anchors,
            feature_level,
            log_time: self.log_time.max(at),
            issued_floor: self.issued_floor,
            generation: &generation,
        })
    }

    pub(super) fn apply_intent(&mut self, envelope: &[u8], events: &mut Vec<StateEvent>) -> Applied {
        let verdict = self.judge(envelope);
        self.settle(verdict, events)
    }

    /// Applies a verdict: records the outcome and carries out the action.
    pub(super) fn settle(&mut self, verdict: Verdict, events: &mut Vec<StateEvent>) -> Applied {
        match verdict {
            Verdict::Refused(refusal) => {
                events.push(self.event("alert", "leader", format!("proposed an unsigned intent: {refusal}")));
                Applied::Unsigned(refusal.to_string())
            }
            Verdict::Duplicate { digest, outcome, index } => Applied::Intent {
                digest,
                outcome: Outcome::Duplicate { first: Box::new(outcome), index },
                index,
            },
            // The leader holds these. One that reaches the log anyway is not recorded.
            Verdict::Hold { reason, .. } => Applied::Ignored(format!("held: {reason}")),
            Verdict::Rejected { reason, record } => self.reject(&record, reason, events),
            Verdict::Pending { have, need, record, action } => {
                self.keep_open(record, (have, need), &action, events)
            }
            Verdict::Pass(verified) if self.uses_permits() && self.obstacle(verified.intent()).is_some() => {
                self.enqueue(&verified, events)
            }
            Verdict::Pass(verified) => match self.carry_out(&verified) {
                Ok(generation) => self.record(&verified, Outcome::Accepted { generation }, events),
                Err(reason) => self.reject(verified.record(), reason, events),
            },
        }
    }

    /// Applies an intent to a copy of this state, for plans. Signatures are not checked.
    ///
    /// # Errors
    /// The precondition that it breaks.
    pub fn preview(&self, intent: &Intent) -> Result<Self, Reason> {
        let mut copy = self.clone();
        for expect in &intent.expect {
            if let crate::orders::intent::Expect::Generation { object, generation } = expect {
                let actual = match object {
                    ObjectRef::Admin(_) => copy.trust.generation(object).unwrap_or_default(),
                    _ => copy.generation(object),
                };
                if actual != *generation {
                    let (object, expected) = (object.clone(), *generation);
                    return Err(Reason::StaleGeneration { object, expected, actual });
                }
            }
        }
        // Only a signature proves the role of somebody who logs in by single sign-on, so assume the highest.
        let assumed = if self.trust.is_sso_name(&intent.by) { Role::Operator } else { Role::Viewer };
        let role = self.trust.admins().get(&intent.by).map_or(assumed, |admin| admin.role);
        self.check_proposals(intent, role, None)?;
        self.check_sso_machines(intent)?;
        self.check_conflict(intent)?;
        self.check_same_cluster(intent)?;
        let cites = Citation { digest: intent.digest(), index: copy.chained + 1 };
        let live = LiveIntent {
            cites,
            at: copy.log_time,
            by: intent.by.clone(),
            envelope: Vec::new(),
            finished: None,
            held: false,
        };
        copy.intents.insert(cites.digest, live);
        match &intent.action {
            // Their effect depends on signatures, which a plan does not have.
            Action::IntentCancel { .. } | Action::IntentRelease { .. } => {}
            action if required(action).trust => {}
            action => {
                // Assume a signed envelope of the usual size.
                self.room_to_order(action, LEAVE_BYTES)?;
                let author = Author { class: KeyClass::Cli, owner: role == Role::Owner };
                let _ = copy.apply_order(&Accepted { action, by: &intent.by, author, cites })?;
            }
        }
        Ok(copy)
    }

    /// Where the intent will be in the audit chain: it is recorded right after it is carried out.
    pub(super) fn cite(&self, record: &Record) -> Citation {
        Citation { digest: record.digest, index: self.chained + 1 }
    }

    pub(super) fn carry_out(&mut self, verified: &Verified) -> Result<Generation, Reason> {
        let action = &verified.intent().action;
        if matches!(action, Action::SiteRecover { .. } | Action::SiteRestore { .. }) {
            // A majority committed this entry, so the site needs no recovery.
            return refuse(
                "site_answers",
                "a majority of the voters answers: there is nothing to recover",
                "qb site status",
            );
        }
        self.check_proposals(verified.intent(), verified.role(), Some(verified.envelope()))?;
        self.check_sso_machines(verified.intent())?;
        self.check_sso_mint(verified)?;
        if self.uses_permits() {
            self.check_same_cluster(verified.intent())?;
        }
        // A fleet order has no anchor at this site, so it overwrites what it names.
        if self.feature_level >= fields::LEVEL && verified.intent().fleet_order().is_none() {
            self.check_conflict(verified.intent())?;
        }
        if required(action).trust {
            return self.change_trust(verified);
        }
        self.room_to_order(action, verified.envelope().len())?;
        let cites = self.cite(verified.record());
        // The strongest class among the author's signing keys decides about probation.
        let class = verified
            .signers()
            .iter()
            .filter(|s| s.admin == *verified.author() && s.class.is_full())
            .map(|s| s.class)
            .max()
            .unwrap_or(KeyClass::Browser);
        let author = Author { class, owner: verified.role() == Role::Owner };
        self.apply_order(&Accepted { action, by: verified.author(), author, cites })
    }

    fn change_trust(&mut self, verified: &Verified) -> Result<Generation, Reason> {
        let action = &verified.intent().action;
        let at = self.effective_time(verified.intent())?;
        if self.trust.is_sso_machines(verified.author()) {
            self.check_sso_quorum(verified)?;
        } else {
            self.signers_last(verified, at)?;
        }
        let compromised = self.compromised_by(action);
        let signer = match action {
            Action::KeyRevoke { admin, .. } | Action::AdminRemove { admin, .. } => Some(admin),
            _ => None,
        };
        let mut trust = self.trust.clone();
        let elsewhere = |key: &PublicKey| self.used_elsewhere(key);
        let generation = trust.apply(verified, self.chained + 1, at, &elsewhere)?;
        self.trust = self.shortened(trust, action)?;
        if action.sets_time().is_some() {
            self.set_time(at);
        }
        if let Some(admin) = signer {
            self.hold(admin, &compromised);
        }
        if let Action::SsoRevoke { compromised, .. } = action {
            self.hold_logins(compromised);
        }
        Ok(generation)
    }

    /// Refuses to set the site's time past the expiry of a signing key: the trust log could not be verified any more.
    fn signers_last(&self, verified: &Verified, at: Millis) -> Result<(), Reason> {
        if verified.signers().iter().all(|s| self.trust.signatory(&s.key, at).is_some()) {
            return Ok(());
        }
        refuse(
            "key_ends",
            "a key that signed this has ended by the time that it sets",
            "sign it with a key that does not expire: qb key list",
        )
    }

    /// Uses of a key that the trust state does not know: nodes, also those that were revoked, and tokens.
    pub(super) fn used_elsewhere(&self, key: &PublicKey) -> Option<KeyUse> {
        let node = crate::basics::ids::NodeId(key.0);
        let is_node = self.nodes.contains_key(&node) || self.tombstones.contains_key(&node);
        let token = self.tokens.contains_key(key).then_some(KeyUse::Token);
        is_node.then_some(KeyUse::Node).or(token)
    }

    /// Keys that an action revokes as compromised.
    fn compromised_by(&self, action: &Action) -> Vec<PublicKey> {
        match action {
            Action::KeyRevoke { key, reason: RevokeReason::Compromised, .. } => vec![*key],
            Action::AdminRemove { admin, reason: RevokeReason::Compromised } => {
                self.trust.admins().get(admin).map(|a| a.keys.keys().copied().collect()).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// Holds all unfinished and standing intents that this admin signed with one of these keys. The keys are read from the
    /// envelopes, since the replay table stores only one key of each intent.
    pub(super) fn hold(&mut self, admin: &Name, keys: &[PublicKey]) {
        if keys.is_empty() {
            return;
        }
        #[cfg(mutant)]
        if crate::mutant::planted("hold-nothing") {
            return;
        }
        // An intent that minted a token is unfinished as long as the token exists.
        let standing = self.standing.values().map(|ordered| ordered.cites.digest);
        let mut lasting: BTreeSet<Digest> =
            self.tokens.values().map(|t| t.cites.digest).chain(standing).collect();
        if self.feature_level >= fields::LEVEL {
            let recorded = self.cited_origins().flat_map(|(_, all)| all.citations().chain(all.ready));
            lasting.extend(recorded.chain(self.standing_citations()).map(|cites| cites.digest));
        }
        let open = |live: &LiveIntent| live.finished.is_none() || lasting.contains(&live.cites.digest);
        for live in self.intents.values_mut().filter(|l| l.by == *admin && open(l)) {
            let Ok(envelope) = Envelope::parse(&live.envelope) else { continue };
            live.held |= envelope.key_ids().any(|id| keys.contains(&id.key));
        }
    }
}
