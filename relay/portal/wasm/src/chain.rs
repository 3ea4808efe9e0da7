//! The audit chain, verified as `qb audit verify` does, with what each record says.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::audit::Walk;
use qb_model::basics::json::from_slice;
use qb_model::chain::{AuditKind, AuditRecord, Head};
use qb_model::charter::Charter;
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::fleet::bootstrap;
use qb_model::fleet::entry::{SignedEntry, site_name};
use qb_model::judge::signers_of;
use qb_model::key::{KeyId, KeyKind};
use qb_model::outcome::Outcome;
use qb_model::sso::{Credential, Person};
use qb_model::statement::{NodeCommand, SignedBytes, Statement as _};
use qb_model::trust::TrustState;
use qb_model::{Digest, Millis, Name, PublicKey, SiteId, token, wire};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Answer, Call, ensure};

/// Decodes a record as doors send it.
pub(crate) fn decode(base64: &str) -> Answer<AuditRecord> {
    Ok(wire::from_plain(u32::MAX, &STANDARD.decode(base64)?).map_err(|_| "a record cannot be decoded")?)
}

fn describe(record: &AuditRecord) -> Value {
    let outcome = record.outcome.as_ref();
    let kind = match record.kind {
        AuditKind::Intent => "intent",
        AuditKind::Approval => "approval",
        AuditKind::NodeCommand => "command",
        AuditKind::Tick => "tick",
        AuditKind::TokenEntry => "entry",
        AuditKind::Recovery => "recovery",
        AuditKind::Fleet => "fleet",
    };
    json!({
        "index": record.index, "logTime": record.log_time, "digest": record.digest, "kind": kind, "head": record.head,
        "outcome": outcome.map_or(0, Outcome::chain_code),
        "generation": outcome.map(Outcome::generation).unwrap_or(qb_model::Generation(0)),
        "hasBody": !record.body.is_empty(),
    })
}

/// `record`, and the head `before` it or null: its fields and its body, unverified, and whether it follows that head.
pub(crate) fn record(call: &Call<'_>) -> Answer {
    let record = decode(&call.argument::<String>(0)?)?;
    let follows =
        call.argument::<Option<Digest>>(1)?.zip(record.index.checked_sub(1)).is_some_and(|(hash, index)| {
            let before = Head { index, hash, log_time: Millis(0) };
            before.next(record.log_time, &record.digest, record.outcome.as_ref()).hash == record.head
        });
    Ok(json!({"record": describe(&record), "body": STANDARD.encode(&record.body), "follows": follows}))
}

/// `site`, `charter`: a handle for its chain before the first record.
pub(crate) fn begin(call: &mut Call<'_>) -> Answer {
    let charter = Charter::verify(call.argument::<String>(1)?.as_bytes())?;
    let text = format!("the charter is that of site {}", charter.site_id());
    ensure(charter.site_id() == call.argument::<SiteId>(0)?, &text)?;
    Ok(call.keep(Walk::new(&charter)))
}

/// The person who validly signed an envelope by single sign-on.
pub(crate) fn login_in(envelope: &Envelope, trust: &TrustState, at: Millis) -> Option<Person> {
    let mut ids = envelope.key_ids();
    ids.find(|id| id.kind == KeyKind::Sso)?;
    trust.sso_person(&Credential::of(envelope)?, at).ok()
}

/// The author's key, provided that the walk accepts the record. The walk verifies a single signature, unless the order was refused.
fn author_key(envelope: &Envelope, trust: &TrustState, record: &AuditRecord) -> Option<PublicKey> {
    #[derive(Deserialize)]
    struct Author {
        by: Name,
    }
    if let ([only], false) = (envelope.signatures(), record.is_refused()) {
        return only.keyid.parse::<KeyId>().ok().map(|id| id.key);
    }
    let Author { by } = from_slice(envelope.payload()).ok()?;
    signers_of(envelope, trust, record.log_time)
        .0
        .into_iter()
        .find(|signer| signer.admin == by)
        .map(|signer| signer.key)
}

/// What a record says. `trust` is that before it. Adds the names of people that no trust log has.
fn content(record: &AuditRecord, trust: &TrustState, names: &mut BTreeMap<Name, String>) -> Option<Value> {
    let (body, at) = (&record.body, record.log_time);
    Some(match record.kind {
        AuditKind::Intent | AuditKind::Approval => {
            let envelope = Envelope::parse(body).ok()?;
            let login = login_in(&envelope, trust, at);
            names.extend(login.map(|person| (person.admin, format!("{} (single sign-on)", person.username))));
            json!({"payload": str::from_utf8(envelope.payload()).ok()?, "key": author_key(&envelope, trust, record)})
        }
        AuditKind::Fleet => {
            let signed = SignedEntry::parse(body).ok()?;
            let fleet =
                json!({"by": site_name(&signed.entry().by), "sentence": signed.entry().body.sentence()});
            json!({"payload": str::from_utf8(signed.envelope().payload()).ok()?, "fleet": fleet})
        }
        AuditKind::NodeCommand => {
            json!({"node": SignedBytes::from_bytes(Purpose::Command, body, NodeCommand::MAX).ok()?.key})
        }
        AuditKind::TokenEntry => json!({"node": token::Entry::open(body).ok()?.node()}),
        AuditKind::Tick | AuditKind::Recovery => return None,
    })
}

fn add_names(trust: &TrustState, names: &mut BTreeMap<Name, String>) {
    let own = trust.admins().iter().filter(|(_, admin)| !bootstrap::is_founder(&admin.name));
    names.extend(own.map(|(id, admin)| (id.clone(), admin.name.clone())));
    let people =
        trust.fleet().and_then(|fleet| fleet.people.as_ref()).into_iter().flat_map(|all| all.admins());
    names.extend(people.map(|(id, person)| (site_name(id), format!("{} (fleet)", person.name))));
}

/// `chain`, `records`: the entries that follow, the names of people in them, and why the next record does not follow.
pub(crate) fn append(call: &mut Call<'_>) -> Answer {
    let records: Vec<String> = call.argument(1)?;
    let walk: &mut Walk = call.held_mut(0)?;
    let (mut entries, mut names) = (Vec::new(), BTreeMap::new());
    add_names(walk.trust(), &mut names);
    let mut step = |text: &String| -> Answer<()> {
        let (record, previous, trust_head) = (decode(text)?, walk.head().hash, walk.trust().head());
        let mut entry = content(&record, walk.trust(), &mut names).unwrap_or_default();
        walk.step(&record)?;
        if walk.trust().head() != trust_head {
            add_names(walk.trust(), &mut names);
        }
        (entry["record"], entry["previous"]) = (describe(&record), json!(previous));
        entries.push(entry);
        Ok(())
    };
    let broken = records.iter().try_for_each(&mut step).err().map(|failure| failure.text);
    let names = Value::from_iter(names.into_iter().map(|(id, name)| json!([id, name])));
    Ok(Value::from_iter([("entries", entries.into()), ("names", names), ("broken", json!(broken))]))
}
