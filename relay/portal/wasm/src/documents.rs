//! What can be read and verified without a site.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, required};
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::fields::{self, ObjectId, Values};
use qb_model::intent::Intent;
use qb_model::key::{KeyId, check_public_key, verify_kind};
use qb_model::outcome::Outcome;
use qb_model::signing::passkey;
use qb_model::statement::{Observation, Receipt, SignedBytes, Statement as _};
use qb_model::trust::revocation;
use qb_model::{Digest, HostName, Millis, NodeId, SiteId};
use serde_json::{Value, json};

use crate::call::{Answer, Call, ensure};

/// Bytes of an envelope: its parts, unverified.
pub(crate) fn envelope(call: &Call<'_>) -> Answer {
    let envelope = Envelope::parse(call.bytes)?;
    let lines = envelope.signatures().iter();
    Ok(json!({
        "type": envelope.purpose().media_type(),
        "payload": STANDARD.encode(envelope.payload()),
        "signatures": Value::from_iter(lines.map(|line| json!({"keyid": line.keyid, "sig": STANDARD.encode(&line.sig)}))),
        "isDerived": envelope.is_derived(),
    }))
}

/// Bytes of a payload: fails unless it is a valid intent.
pub(crate) fn check_intent(call: &Call<'_>) -> Answer {
    Intent::parse(call.bytes)?;
    Ok(Value::Null)
}

/// `intent`: the text to sign. Fails for what no site would read.
pub(crate) fn intent_payload(call: &Call<'_>) -> Answer {
    let payload = call.argument::<Intent>(0)?.to_payload();
    Intent::parse(&payload)?;
    Ok(String::from_utf8(payload)?.into())
}

/// `action`, `names` by node: what the action does.
pub(crate) fn sentence(call: &Call<'_>) -> Answer {
    let names: BTreeMap<NodeId, HostName> = call.argument(1)?;
    Ok(qb_model::sentence::of(&call.argument(0)?, &names).into())
}

/// The fields of the object that an action sets, as pairs of name and text.
pub(crate) fn values_of(action: &Action) -> Value {
    let all = if fields::removes(action) { Values::new() } else { fields::values(action) };
    let own = all.into_iter().filter(|(field, _)| !fields::is_identity(action, field));
    own.map(|(field, text)| Value::from_iter([field, text])).collect()
}

/// `action`: the standing object that it changes, or null.
pub(crate) fn object(call: &Call<'_>) -> Answer {
    let action: Action = call.argument(0)?;
    let fields = Some(action.named_fields()).filter(|named| !named.is_empty());
    let describe =
        |id: ObjectId| json!({"key": id.to_string(), "values": values_of(&action), "fields": fields});
    Ok(ObjectId::of(&action).map_or(Value::Null, describe))
}

/// `action`: who may sign it, and whom it concerns.
pub(crate) fn about(call: &Call<'_>) -> Answer {
    let action: Action = call.argument(0)?;
    Ok(json!({
        "role": required(&action).role,
        "isProposable": action.is_proposable(),
        "subject": revocation::subject(&action),
    }))
}

/// `key`: whether sites accept it as an Ed25519 key.
pub(crate) fn check_key(call: &Call<'_>) -> Answer {
    Ok(call.argument(0).is_ok_and(|key| check_public_key(&key).is_ok()).into())
}

/// `keyid`, `type`, `signature` and the bytes of a payload: whether the signature is valid.
pub(crate) fn verify(call: &Call<'_>) -> Answer {
    let purpose = Purpose::from_media_type(&call.argument::<String>(1)?).ok_or("its type is unknown")?;
    let (id, signature) = (call.argument::<String>(0)?.parse::<KeyId>(), call.binary(2)?);
    Ok(id
        .is_ok_and(|id| {
            check_public_key(&id.key).is_ok()
                && verify_kind(id.kind, purpose, call.bytes, &id.key, &signature)
        })
        .into())
}

/// `origin` and the 33 bytes of a credential: the key under which sites list that passkey.
pub(crate) fn passkey_key(call: &Call<'_>) -> Answer {
    let key = passkey::key_of(call.bytes.try_into()?, &call.argument::<String>(0)?);
    Ok(json!(key.ok_or("the passkey has no key")?))
}

/// `receipt`, `site`, `digest` of an intent: the node that signed the receipt, and what it says.
pub(crate) fn receipt(call: &Call<'_>) -> Answer {
    let signed = SignedBytes::from_bytes(Receipt::PURPOSE, &call.binary(0)?, Receipt::MAX)?;
    let receipt = signed.open::<Receipt>()?.into_value();
    ensure(receipt.site == call.argument::<SiteId>(1)?, "it is of another site")?;
    ensure(receipt.intent == call.argument::<Digest>(2)?, "it is for another intent")?;
    let index = matches!(receipt.outcome, Outcome::Accepted { .. }).then_some(receipt.index);
    Ok(json!({"node": receipt.node, "outcome": outcome_word(receipt.outcome.chain_code()), "index": index}))
}

/// The pages' word for [`Outcome::chain_code`].
pub(crate) fn outcome_word(code: u8) -> &'static str {
    match code {
        1 => "accepted",
        2 => "pending",
        3 => "rejected",
        _ => "duplicate",
    }
}

/// `site`, `cluster`, `[taken, digest][]`, `signature`: the node that signed this list of backups, or null.
pub(crate) fn backups_signer(call: &Call<'_>) -> Answer {
    let list = Observation::backups(&call.argument(1)?, call.argument::<Vec<(Millis, Digest)>>(2)?);
    Ok(json!(list.signer(call.argument(0)?, &call.argument::<String>(3)?)))
}
