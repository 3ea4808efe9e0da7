//! Verifies the next audit record and applies it.

use super::{Origin, SignedOrder, VerifiedNode, VerifiedSite, VerifiedToken, VerifiedUpgrade};
use crate::basics::ids::{Digest, Generation};
use crate::judgement::audit::{ChainBreak, ChainFault, apply_fleet_record};
use crate::judgement::chain::{AuditKind, AuditRecord, tick_digest};
use crate::judgement::judge::{Verified, verify_author, verify_logged};
use crate::judgement::token::{Entry, Terms};
use crate::judgement::trust::{self, Recovered, required};
use crate::orders::action::{Action, AuthorizedNode, level};
use crate::orders::intent::{Expect, Intent, ObjectRef};
use crate::orders::outcome::{Outcome, Reason};
use crate::orders::statement::{NodeCommand, SignedBytes, Statement as _};
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;

impl VerifiedSite {
    /// Verifies the record that follows [`Self::head`], and applies it.
    ///
    /// # Errors
    /// It does not follow, or its signers were not allowed to sign it. Nothing is changed then. [`ChainFault::Gap`]
    /// and [`ChainFault::Absent`] also occur at an honest site that has dropped old records.
    pub fn apply(&mut self, record: &AuditRecord) -> Result<(), ChainBreak> {
        let at = self.head.index.saturating_add(1);
        self.check_link(record)
            .and_then(|()| self.apply_body(record))
            .map_err(|why| ChainBreak { at, why })?;
        self.head = record.head();
        self.expire(record.log_time);
        Ok(())
    }

    fn check_link(&self, record: &AuditRecord) -> Result<(), ChainFault> {
        #[cfg(mutant)]
        if crate::mutant::planted("unlinked-records") {
            return Ok(());
        }
        let next = self.head.next(record.log_time, &record.digest, record.outcome.as_ref());
        let is_accepted = matches!(record.outcome, Some(Outcome::Accepted { .. }));
        if record.index != next.index {
            Err(ChainFault::Gap(record.index))
        } else if record.head != next.hash {
            Err(ChainFault::Head)
        } else if record.body.is_empty() && !record.is_refused() {
            Err(ChainFault::Absent)
        } else if record.log_time < self.head.log_time && !(is_accepted && trust::may_turn_time(&record.body))
        {
            Err(ChainFault::Time(record.log_time))
        } else {
            Ok(())
        }
    }

    fn apply_body(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        let (body, at) = (&record.body, record.log_time);
        match (record.kind, &record.outcome) {
            (AuditKind::Intent | AuditKind::Approval, Some(Outcome::Accepted { generation })) => {
                let verified = verify_logged(&self.trust, body, at)?;
                check_digest(record, verified.digest())?;
                if required(&verified.intent().action).trust {
                    self.check_not_replayed(record)?;
                    self.trust.apply_logged(&verified, record.index, at)?;
                    self.drop_orphans();
                }
                self.pending.remove(&record.digest);
                self.proposals.accept(&verified, record.index, at);
                self.accept(&verified, Origin::of(&verified, record.index, at), *generation);
            }
            (AuditKind::Intent | AuditKind::Approval, Some(Outcome::Pending { .. })) => {
                check_digest(record, verify_author(&self.trust, body, at)?.digest)?;
                self.pending.insert(record.digest, body.clone());
            }
            (AuditKind::Intent | AuditKind::Approval, Some(Outcome::Rejected(reason))) => {
                self.pending.remove(&record.digest);
                if let Reason::StaleGeneration { object, .. } = reason {
                    self.forget_refuted_generation(object, record);
                }
            }
            (AuditKind::Recovery, Some(Outcome::Accepted { .. })) => {
                let recovered = Recovered::verify(&self.trust, body, at)?;
                check_digest(record, recovered.digest())?;
                self.check_not_replayed(record)?;
                self.trust.recover(&recovered, record.index, at, &|_| None)?;
                self.drop_orphans();
            }
            (AuditKind::Fleet, _) => {
                apply_fleet_record(&mut self.trust, record)?;
                self.drop_orphans();
            }
            (AuditKind::NodeCommand, None) => {
                let bytes = SignedBytes::from_bytes(Purpose::Command, body, NodeCommand::MAX)?;
                let signed = bytes.open::<NodeCommand>()?;
                check_digest(record, signed.digest())?;
                let command = signed.value();
                if command.site != self.trust.site() || !self.nodes.contains_key(&command.node) {
                    return Err(ChainFault::NotAMember(command.node));
                }
                self.apply_node_command(command);
            }
            (AuditKind::TokenEntry, None) => self.admit_by_token(record)?,
            // The head does not commit to the kind: without this check, any record could be passed off as a tick.
            (AuditKind::Tick, None) => check_digest(record, tick_digest(body))?,
            _ => return Err(ChainFault::Outcome),
        }
        Ok(())
    }

    /// A replayed `relay.add` would have secrets sealed to a removed relay, even if the site then refuses the intent.
    fn check_not_replayed(&self, record: &AuditRecord) -> Result<(), ChainFault> {
        let first = self.trust.log().iter().find(|entry| entry.digest == record.digest);
        first.map_or(Ok(()), |entry| Err(ChainFault::Replayed(entry.index)))
    }

    /// Forgets a generation that a rejected intent expected. A quarantine raises it without an audit record.
    fn forget_refuted_generation(&mut self, object: &ObjectRef, record: &AuditRecord) {
        let Some(&generation) = self.generations.get(object) else { return };
        let envelope =
            Envelope::parse(&record.body).ok().filter(|envelope| envelope.digest() == record.digest);
        let intent = envelope.and_then(|envelope| Intent::parse(envelope.payload()).ok());
        let ours = Expect::Generation { object: object.clone(), generation };
        if intent.is_some_and(|intent| intent.expect.contains(&ours)) {
            self.generations.remove(object);
        }
    }

    fn accept(&mut self, verified: &Verified, origin: Origin, generation: Generation) {
        let order = SignedOrder { origin, action: verified.intent().action.clone() };
        let origin = &order.origin;
        self.level = self.level.max(level(&order.action).0);
        self.store(&order);
        match order.action.inner() {
            Action::SiteFound { nodes } => self.authorize(nodes, false, origin),
            Action::NodeAuthorize { nodes } => {
                let lasting = verified
                    .signers()
                    .iter()
                    .any(|signer| signer.admin == origin.by && signer.class.is_full());
                self.authorize(nodes, !lasting, origin);
                if let [only] = nodes.as_slice() {
                    self.generations.insert(ObjectRef::Node(only.node), generation);
                }
            }
            Action::SiteRestore { node, host, .. } => {
                self.nodes.entry(*node).or_insert_with(|| VerifiedNode::new(*node, host, origin));
                self.generations.clear();
                self.restored = true;
            }
            Action::NodeRevoke { node, .. } => {
                self.detach(&[*node]);
                self.revoked.extend(self.nodes.remove(node).map(|gone| (gone.id, gone.name)));
                self.generations.remove(&ObjectRef::Node(*node));
                self.drop_orphans();
            }
            Action::NodeRename { node, name } => {
                self.nodes.entry(*node).and_modify(|known| known.name = name.clone());
                self.generations.insert(ObjectRef::Node(*node), generation);
            }
            Action::NodeLabel { node, .. } => {
                if let Some(Action::NodeLabel { labels, .. }) = self.current(&order.action).cloned() {
                    self.nodes.entry(*node).and_modify(|known| known.labels = labels);
                }
                self.generations.insert(ObjectRef::Node(*node), generation);
            }
            Action::TokenMint { token, uses, expires_ms, .. } => {
                self.tokens.insert(
                    *token,
                    VerifiedToken { minted: order.clone(), left: *uses, expires: *expires_ms },
                );
            }
            Action::TokenRevoke { token } => {
                self.tokens.remove(token);
            }
            Action::IntentRelease { intent } => {
                self.released.insert(*intent);
            }
            Action::AgentUpgrade { bundle, version, .. } => {
                self.agent_upgrade = Some(VerifiedUpgrade {
                    origin: origin.clone(),
                    version: version.clone(),
                    bundle: *bundle,
                });
            }
            other => self.apply_cluster_order(other, origin, generation),
        }
    }

    fn authorize(&mut self, nodes: &[AuthorizedNode], probation: bool, origin: &Origin) {
        for named in nodes.iter().filter(|named| !self.revoked.contains_key(&named.node)) {
            let object = ObjectRef::Node(named.node);
            if let Some(known) = self.nodes.get_mut(&named.node) {
                if known.probation && !probation {
                    (known.probation, known.authorized) = (false, origin.clone());
                    self.generations.entry(object).and_modify(|generation| *generation = generation.next());
                } else {
                    // It rises if this ends a quarantine, which the audit chain does not show.
                    self.generations.remove(&object);
                }
            } else {
                let new = VerifiedNode { probation, ..VerifiedNode::new(named.node, &named.host, origin) };
                self.nodes.insert(named.node, new);
                self.generations.insert(object, Generation(1));
            }
        }
    }

    fn admit_by_token(&mut self, record: &AuditRecord) -> Result<(), ChainFault> {
        let entry = Entry::open(&record.body)?;
        check_digest(record, entry.digest())?;
        let (id, said) = (entry.node(), entry.said());
        if said.site != self.trust.site() || !self.nodes.contains_key(&said.voter) {
            return Err(ChainFault::NotAMember(said.voter));
        }
        if self.nodes.contains_key(&id) || self.revoked.contains_key(&id) {
            return Err(ChainFault::EntersTwice(id));
        }
        let token = self.tokens.get_mut(&entry.token()).ok_or(ChainFault::NoToken)?;
        let terms = Terms::of(&token.minted.action).ok_or(ChainFault::NoToken)?;
        terms.fits(&said.host, &said.address, record.log_time)?;
        token.left = token.left.checked_sub(1).ok_or(ChainFault::NoToken)?;
        let new = VerifiedNode::new(id, &said.host, &token.minted.origin);
        self.insert_node(VerifiedNode { probation: true, labels: terms.labels, ..new });
        self.generations.insert(ObjectRef::Node(id), Generation(1));
        Ok(())
    }
}

fn check_digest(record: &AuditRecord, of_body: Digest) -> Result<(), ChainFault> {
    #[cfg(mutant)]
    if crate::mutant::planted("any-record-body") {
        return Ok(());
    }
    if record.digest == of_body { Ok(()) } else { Err(ChainFault::Digest) }
}
