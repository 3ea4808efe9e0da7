//! Who may append which entry to a fleet's log. Relay, `qb` and sites must decide alike, so only the log is consulted.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::People;
use crate::basics::ids::{Digest, Name};
use crate::basics::limits::FLEET_PROPOSAL_ENTRIES;
use crate::fleet::entry::{Body, Change, Entry, EntrySignature, FleetError, SignedEntry};
use crate::fleet::step::Order;
use crate::judgement::trust::Signatory;
use crate::orders::action::{FleetHead, KeyClass, Role};
use crate::orders::outcome::Reason;
use crate::signing::envelope::EnvelopeSignature;
use crate::signing::key::KeyKind;

/// The end of a fleet's log: with the people, all that is needed to verify the next entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    head: FleetHead,
    /// Recent entries that several people signed, with the sequence numbers for which they were proposed. None of the
    /// signers can append one again.
    approved: BTreeMap<Digest, u64>,
}

impl Chain {
    /// A chain that continues after this entry.
    pub fn at(head: FleetHead) -> Self {
        Self { head, approved: BTreeMap::new() }
    }

    /// The last entry.
    pub fn head(&self) -> FleetHead {
        self.head
    }

    /// Verifies link, signatures, roles and quorum of the next entry under the people before it, and makes it the head.
    /// The caller applies a people entry afterwards, which can still fail.
    ///
    /// # Errors
    /// It cannot be the next entry. Nothing has changed then.
    pub fn advance(&mut self, people: &People, signed: &SignedEntry) -> Result<(), FleetError> {
        let entry = signed.entry();
        if entry.fleet != people.fleet {
            return Err(FleetError::OtherFleet);
        }
        let follows = entry.parent == self.head.digest && entry.seq == self.head.seq.saturating_add(1);
        #[cfg(mutant)]
        let follows = follows || crate::mutant::planted("unlinked-fleet-entry");
        if !follows {
            return Err(FleetError::Conflict { head: self.head.seq });
        }
        self.check_unused(signed)?;
        people.authorize(signed)?;
        self.retrace(people, signed);
        Ok(())
    }

    /// Makes an entry the head that [`Self::advance`] has accepted before, under the same people.
    pub(crate) fn retrace(&mut self, people: &People, signed: &SignedEntry) {
        if people.signers_needed(signed.entry()) > 1 {
            self.approved.insert(signed.proposal(), signed.proposed_at());
        }
        self.approved.retain(|_, at| signed.entry().seq.saturating_sub(*at) <= FLEET_PROPOSAL_ENTRIES);
        self.head = signed.head();
    }

    /// Continues after an archived entry.
    pub(crate) fn skip_to(&mut self, head: FleetHead) {
        self.head = head;
    }

    /// Whether this entry is needed to keep its signers from appending it again.
    pub(crate) fn guards(&self, signed: &SignedEntry) -> bool {
        self.approved.contains_key(&signed.proposal())
    }

    fn check_unused(&self, signed: &SignedEntry) -> Result<(), FleetError> {
        #[cfg(mutant)]
        if crate::mutant::planted("fleet-approval-repeats") {
            return Ok(());
        }
        if self.approved.contains_key(&signed.proposal()) { Err(already_appended()) } else { Ok(()) }
    }
}

/// What the signers of an entry need.
struct Rights {
    role: Role,
    /// Whether that role at some sites is enough. Each site then checks the role that they have there.
    is_scoped: bool,
    is_automated: bool,
    /// Whether only keys that no web page can use count.
    is_no_page: bool,
    signers: u8,
}

impl People {
    /// Verifies that an entry follows these people and that enough of them have signed it. Returns its valid signatures.
    pub(crate) fn authorize(&self, signed: &SignedEntry) -> Result<Vec<EnvelopeSignature>, FleetError> {
        let entry = signed.entry();
        if entry.fleet != self.fleet {
            return Err(FleetError::OtherFleet);
        }
        if entry.people != self.head.digest || entry.seq <= self.head.seq {
            return Err(FleetError::Conflict { head: self.head.seq });
        }
        let valid = self.valid_signatures(signed);
        let (have, need) = self.count(signed, &valid)?;
        #[cfg(mutant)]
        let have = if crate::mutant::planted("one-fleet-owner-is-enough") { need } else { have };
        if have < need {
            return Err(FleetError::Pending { have, need });
        }
        if signed.is_approval() && need == 1 {
            // Otherwise anybody could repeat another person's entry under that person's name.
            let remedy = "ask its author to run the command again";
            return Err(FleetError::refused("not_pending", "the entry needs no approval", remedy));
        }
        Ok(valid.into_iter().map(|one| one.line).collect())
    }

    /// How many people, or recovery keys, must sign an entry.
    fn signers_needed(&self, entry: &Entry) -> u8 {
        match entry.body {
            Body::Recover { .. } => {
                self.recovery(self.time.max(entry.issued_ms)).map_or(1, |keys| keys.threshold)
            }
            _ => self.rights(entry).signers,
        }
    }

    /// How many people have signed an entry and may do so, and how many must.
    pub(crate) fn count_signers(&self, signed: &SignedEntry) -> Result<(u8, u8), FleetError> {
        self.count(signed, &self.valid_signatures(signed))
    }

    fn count(&self, signed: &SignedEntry, valid: &[EntrySignature]) -> Result<(u8, u8), FleetError> {
        let entry = signed.entry();
        let (at, small) = (self.time.max(entry.issued_ms), |n: usize| u8::try_from(n).unwrap_or(u8::MAX));
        if self.applied.contains(&signed.proposal()) {
            return Err(already_appended());
        }
        if signed.proposed_at() <= self.recovered {
            let text = "the fleet's owners were replaced after this entry was signed";
            return Err(FleetError::refused("stale_trust", text, "run the command again"));
        }
        // Otherwise the last approver alone would choose the entries for which the others vouch.
        if signed.is_compaction() && signed.proposed_after() != self.head.digest {
            let text = "the fleet's people have changed since this compaction was signed";
            return Err(FleetError::refused("stale_trust", text, "sign it again: qb fleet admin compact"));
        }
        if matches!(entry.body, Body::Recover { .. }) {
            let keys = self.recovery(at).filter(|_| valid.iter().any(|one| one.covers_place));
            let text = "no current recovery key of the fleet has signed";
            let unsigned = || FleetError::refused("recovery_signatures", text, "check the recovery keys");
            return Ok((small(valid.len()), keys.ok_or_else(unsigned)?.threshold));
        }
        let rights = self.rights(entry);
        let role_of =
            |who: &Signatory| if rights.is_scoped { self.highest_role(&who.admin) } else { who.role };
        let mut signers: Vec<(Signatory, bool)> =
            valid.iter().filter_map(|one| Some((self.signatory(&one.key, at)?, one.covers_place))).collect();
        let author = signers.iter().find(|(who, _)| who.admin == entry.by);
        let (author, _) = author.cloned().ok_or_else(|| FleetError::Unsigned(entry.by.clone()))?;
        if role_of(&author) < rights.role {
            return Err(
                Reason::Role { have: role_of(&author), admin: author.admin, need: rights.role }.into()
            );
        }
        signers.retain(|(who, _)| {
            role_of(who) >= rights.role
                && (!rights.is_no_page || matches!(who.class, KeyClass::Cli | KeyClass::Hardware))
                && (who.class.is_full() || (rights.is_automated && who.class == KeyClass::Automation))
        });
        let people: BTreeSet<&Name> = signers.iter().map(|(who, _)| &who.admin).collect();
        if !people.contains(&entry.by) {
            let (action, class) = ("this change of a fleet".into(), author.class.listed());
            return Err(Reason::KeyClass { action, class }.into());
        }
        if !signers.iter().any(|(_, covers_place)| *covers_place) {
            let text = "the approver's role or key does not allow this change";
            return Err(FleetError::refused("role", text, "ask an owner: qb fleet admin list"));
        }
        Ok((small(people.len()), rights.signers))
    }

    /// The signatures of current people; for a recovery, those of current recovery keys.
    pub(super) fn valid_signatures(&self, signed: &SignedEntry) -> Vec<EntrySignature> {
        let at = self.time.max(signed.entry().issued_ms);
        if matches!(signed.entry().body, Body::Recover { .. }) {
            signed.signatures(&|key| self.recovery(at)?.keys.contains(key).then_some(KeyKind::Ed25519))
        } else {
            let mut valid = signed.signatures(&|key| self.kind_of(key, at));
            // Stored with an entry of any other fleet, a signature by RS256 would stop its sites of release 0.3.
            valid.retain(|one| self.began_trusting() || !one.line.is_long_passkey());
            valid
        }
    }

    fn rights(&self, entry: &Entry) -> Rights {
        let owners = Rights {
            role: Role::Owner,
            is_scoped: false,
            is_automated: false,
            is_no_page: false,
            signers: self.owners_needed(),
        };
        let operator =
            Rights { role: Role::Operator, is_scoped: true, is_automated: true, signers: 1, ..owners };
        match &entry.body {
            Body::People(_) if entry.is_own() => Rights { role: Role::Viewer, signers: 1, ..owners },
            Body::People(Change::Policy { owners_needed }) => {
                Rights { signers: owners.signers.max(*owners_needed), ..owners }
            }
            Body::People(Change::Portal { .. }) => Rights { is_no_page: true, ..owners },
            Body::Order(order) => {
                // The log does not show what parts hold. Those of an owner may hold steps that need a quorum.
                let is_opaque = order.steps.is_empty() && self.highest_role(&entry.by) == Role::Owner;
                if is_opaque || order.steps.iter().any(|step| step.class().many) {
                    Rights { is_scoped: true, is_automated: is_opaque, ..owners }
                } else {
                    let is_automated = order.steps.iter().all(|step| step.class().automated);
                    Rights { role: least_role(order), is_automated, ..operator }
                }
            }
            // The limit on failures may be part of what several owners have signed.
            Body::Resume { max_failures: Some(_), .. } if owners.signers > 1 => owners,
            Body::Pause { .. } | Body::Resume { .. } | Body::Withdraw { .. } | Body::ChannelTest { .. } => {
                operator
            }
            Body::Sites { remove, .. } if remove.is_empty() => Rights { is_scoped: false, ..operator },
            Body::Sites { .. } => Rights { signers: 1, ..owners },
            Body::Found(_) | Body::People(_) | Body::Recover { .. } | Body::Approved { .. } => owners,
            Body::ChannelSet(_) | Body::ChannelRemove { .. } => owners,
        }
    }

    fn highest_role(&self, person: &Name) -> Role {
        self.roles(person).iter().map(|binding| binding.role).max().unwrap_or(Role::Viewer)
    }

    /// Whether a person may pause, resume or withdraw an order: its author, or somebody who could have signed it for
    /// the same sites. Another person's removal takes an owner. An entry of anybody else has no effect.
    pub fn may_control(&self, by: &Name, order: &Entry) -> bool {
        let Body::Order(body) = &order.body else { return false };
        let is_removal = body.steps.iter().any(|step| step.class().removal);
        let need = if is_removal { Role::Owner } else { least_role(body) };
        let mut roles = self.roles(by).iter();
        *by == order.by
            || roles.any(|one| one.role >= need && (one.sites.is_all() || one.sites == body.selector))
    }
}

fn least_role(order: &Order) -> Role {
    order.steps.iter().map(|step| step.class().role).fold(Role::Operator, Role::max)
}

fn already_appended() -> FleetError {
    FleetError::refused("duplicate", "the entry is already in the fleet's log", "qb fleet audit")
}
