//! The verified site, and what only the pages remember of its audit records.

pub(crate) mod view;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, KeyClass, Role};
use qb_model::attest::{self, Attested};
use qb_model::audit::ChainFault;
use qb_model::basics::json::from_slice;
use qb_model::chain::{AuditKind, AuditRecord};
use qb_model::charter::Charter;
use qb_model::envelope::Envelope;
use qb_model::intent::{Anchor, Intent};
use qb_model::judgement::proposals::cited_by;
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::sso::{Person, person_id};
use qb_model::trust::TrustState;
use qb_model::wire::{self, Form};
use qb_model::{Digest, Generation, Millis, Name, PublicKey, backup};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{Answer, Call, Failure, ensure};
use crate::chain;

/// A relay lists 100 orders. Its list can be older than the chain, so some more outcomes are kept.
const KEPT_OUTCOMES: usize = 128;
/// A browser stores all this, so only the latest people by single sign-on are kept, with their latest keys.
const KEPT_PEOPLE: usize = 100;
const KEPT_KEYS: usize = 16;

/// What the site decided about an order.
#[derive(Serialize, Deserialize)]
struct Decision {
    digest: Digest,
    index: u64,
    at: Millis,
    /// [`Outcome::chain_code`].
    code: u8,
    generation: Generation,
}

/// Somebody who has signed by single sign-on. A site stores no login.
#[derive(Serialize, Deserialize)]
struct SeenPerson {
    admin: Name,
    username: String,
    role: Option<Role>,
    class: KeyClass,
    /// The keys of their logins with the time of each one's last signature, newest first.
    keys: Vec<(PublicKey, Millis)>,
}

#[derive(Default, Serialize, Deserialize)]
struct History {
    /// Oldest first, one for each order.
    decisions: Vec<Decision>,
    /// Newest first.
    people: Vec<SeenPerson>,
    /// For each proposal that has ended, the intent that ended it.
    endings: BTreeMap<Digest, Anchor>,
    /// The last upgrade of the agents that somebody stopped.
    stopped_upgrade: Option<Digest>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Site {
    verified: VerifiedSite,
    history: History,
}

impl History {
    /// A later record replaces an earlier one, but an order that was accepted stays so.
    fn decide(&mut self, record: &AuditRecord, outcome: &Outcome) {
        let AuditRecord { digest, index, log_time: at, .. } = *record;
        let accepted = Outcome::Accepted { generation: Generation(0) }.chain_code();
        if self.decisions.iter().any(|known| (known.digest, known.code) == (digest, accepted)) {
            return;
        }
        self.decisions.retain(|known| known.digest != digest);
        self.decisions.push(Decision {
            digest,
            index,
            at,
            code: outcome.chain_code(),
            generation: outcome.generation(),
        });
        self.decisions.drain(..self.decisions.len().saturating_sub(KEPT_OUTCOMES));
    }

    fn see(&mut self, Person { admin, username, role, class, key, .. }: Person, at: Millis) {
        let known = self.people.iter().position(|one| person_id(&one.admin) == person_id(&admin));
        let earlier = known.into_iter().flat_map(|known| self.people.remove(known).keys);
        let keys = [(key, at)]
            .into_iter()
            .chain(earlier.filter(|(other, _)| *other != key))
            .take(KEPT_KEYS)
            .collect();
        self.people.insert(0, SeenPerson { admin, username, role, class, keys });
        self.people.truncate(KEPT_PEOPLE);
    }

    fn accept(&mut self, record: &AuditRecord, intent: &Intent) {
        let ended = match intent.action {
            Action::ProposalClose { proposal } => Some(proposal),
            Action::AgentUpgradeStop { upgrade } => return self.stopped_upgrade = Some(upgrade),
            _ => cited_by(intent),
        };
        self.endings
            .extend(ended.map(|proposal| (proposal, Anchor { index: record.index, hash: record.digest })));
    }
}

impl Site {
    fn new(verified: VerifiedSite) -> Self {
        Self { verified, history: History::default() }
    }

    fn apply(&mut self, record: &AuditRecord) -> Answer<()> {
        let Self { verified, history } = self;
        let is_order = matches!(record.kind, AuditKind::Intent | AuditKind::Approval);
        // The model checks the body of a rejected intent against nothing, so nothing is read from it.
        let envelope =
            (is_order && !record.is_refused()).then(|| Envelope::parse(&record.body).ok()).flatten();
        let login =
            envelope.as_ref().and_then(|signed| chain::login_in(signed, &verified.trust, record.log_time));
        verified.apply(record).map_err(|fault| {
            let is_trimmed = matches!(fault.why, ChainFault::Absent)
                || matches!(fault.why, ChainFault::Gap(index) if index > fault.at);
            Failure { code: is_trimmed.then_some("trimmed"), text: fault.to_string() }
        })?;
        if let Some(person) = login {
            history.see(person, record.log_time);
        }
        if let Some(outcome) = record.outcome.as_ref().filter(|_| record.kind != AuditKind::Fleet) {
            history.decide(record, outcome);
        }
        if let (Some(envelope), Some(Outcome::Accepted { .. })) = (envelope, &record.outcome) {
            history.accept(record, &from_slice(envelope.payload())?);
            history.endings.retain(|proposal, _| verified.proposals.get(proposal).is_some());
        }
        Ok(())
    }
}

/// The site behind the handle at this position.
pub(crate) fn verified<'a>(call: &'a Call<'_>, at: usize) -> Answer<&'a VerifiedSite> {
    Ok(&call.held::<Site>(at)?.verified)
}

fn keep(call: &mut Call<'_>, site: Site) -> Value {
    json!({"anchor": site.verified.head.anchor(), "handle": call.keep(site)})
}

/// `trust`, `whole`: the site before its first record. With `whole` it has that trust, else that of the charter.
pub(crate) fn begin(call: &mut Call<'_>) -> Answer {
    let trust: &TrustState = call.held(0)?;
    let mut verified = VerifiedSite::new(&Charter::verify(trust.charter())?);
    if call.argument(1)? {
        verified.trust = trust.clone();
    }
    Ok(keep(call, Site::new(verified)))
}

/// `site`: all of it as text. Only this very module can read that again.
pub(crate) fn save(call: &Call<'_>) -> Answer {
    Ok(STANDARD.encode(wire::encode(Form::Sized, call.held::<Site>(0)?)?).into())
}

/// The text of [`save`] as bytes: that site again. Nothing is verified.
pub(crate) fn resume(call: &mut Call<'_>) -> Answer {
    let site = wire::decode_exact(&STANDARD.decode(call.bytes)?)?;
    Ok(keep(call, site))
}

/// The door's `checkpoint` and the bytes of a signed state: the site in that state, and the index of the log at which the
/// voters signed it.
pub(crate) fn from_state(call: &mut Call<'_>) -> Answer {
    let shown: &Attested = call.held(0)?;
    let mut verifier = attest::Verifier::new(shown.site);
    let (state, signed) = backup::read_state_with(&mut verifier, call.bytes)?;
    let agrees = shown.vouches_for(&signed) && attest::compare(&signed, shown).is_none();
    ensure(agrees, "its signed state contradicts its checkpoint")?;
    crate::attest::check_index(&signed)?;
    let mut view = keep(call, Site::new(VerifiedSite::from_state_with(&verifier, &state)?));
    view["signedAt"] = signed.index.into();
    Ok(view)
}

/// `site`, `records`, a `head` to stop at, and a record that was `known` before or null: applies the records, and returns
/// the new anchor. Fails with the code `trimmed` if the site has dropped a record that is needed.
pub(crate) fn apply(call: &mut Call<'_>) -> Answer {
    let (records, stop, known): (Vec<String>, Digest, Option<Anchor>) =
        (call.argument(1)?, call.argument(2)?, call.argument(3)?);
    let site: &mut Site = call.held_mut(0)?;
    for text in &records {
        site.apply(&chain::decode(text)?)?;
        let head = site.verified.head;
        let is_fork =
            known.as_ref().is_some_and(|known| known.index == head.index && known.hash != head.hash);
        ensure(!is_fork, "its audit log differs from the one that this browser verified before")?;
        if head.hash == stop {
            break;
        }
    }
    Ok(json!(site.verified.head.anchor()))
}

/// `site`, `action`, the site's `name`: what an approver types to confirm the action, or null.
pub(crate) fn name_to_type(call: &Call<'_>) -> Answer {
    Ok(json!(call.held::<Site>(0)?.verified.name_to_type(&call.argument(1)?, &call.argument(2)?)))
}
