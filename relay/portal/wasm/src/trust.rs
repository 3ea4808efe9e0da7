//! A site's trust log: who may sign what.

use std::collections::BTreeMap;

use qb_model::action::{Action, KeyClass, KeyRule, required};
use qb_model::attest::{Attestation, EntryLine};
use qb_model::charter::Charter;
use qb_model::intent::{Anchor, Intent};
use qb_model::judge::verify_author;
use qb_model::outcome::Reason;
use qb_model::sentence::role_word;
use qb_model::sso::{Credential, LoginError, PublishedError, group_subject, parse_jwks};
use qb_model::trust::{Admin, Shortfall, Signatory, TrustState, authority, replay_log};
use qb_model::{Millis, Name};
use serde_json::{Value, json};

use crate::call::{Answer, Call, Failure};

/// People by their ids, as pairs.
pub(crate) fn admins_view(admins: &BTreeMap<Name, Admin>) -> Value {
    let one = |(id, admin): (&Name, &Admin)| {
        let keys = admin.keys.iter();
        let keys =
            keys.map(|(key, held)| json!({"key": key, "class": held.class, "expires_ms": held.expires}));
        json!([id, {"name": admin.name, "generation": admin.generation, "role": admin.role, "keys": Value::from_iter(keys)}])
    };
    admins.iter().map(one).collect()
}

/// Keeps a trust log, and describes it for `web/src/signed/trust.ts`.
pub(crate) fn view(call: &mut Call<'_>, trust: TrustState) -> Answer {
    let end = Millis(u64::MAX);
    let heads = trust.log().iter().map(|entry| entry.parent).chain([trust.head()]);
    let sso = trust.sso().map(|sso| {
        let subjects = Vec::from_iter(sso.provider.groups.iter().map(|group| group_subject(&group.name)));
        json!({"provider": sso.provider, "keys": sso.keys, "subjects": subjects})
    });
    let membership = trust.fleet().map(|fleet| {
        json!({"joined": {"fleet": fleet.fleet, "name": fleet.name}, "labels": fleet.labels, "limits": fleet.limits, "trustsPortal": fleet.trusts_portal()})
    });
    let mut view = json!({
        "site": trust.site(),
        "name": Charter::verify(trust.charter())?.body().name,
        "heads": Vec::from_iter(heads),
        "summary": trust.summary_digest(),
        "admins": admins_view(trust.admins()),
        "publishers": Value::from_iter(trust.publishers().iter().map(|(key, one)| json!([key, one.name]))),
        "relays": Value::from_iter(trust.relays().iter().map(|(key, one)| json!([key, one.url]))),
        "floors": Value::from_iter(trust.floors().iter().map(|(driver, version)| json!([driver, version]))),
        "gone": Vec::from_iter(trust.compromised_keys()),
        "policy": trust.policy(),
        "trustsPortal": trust.trusts_portal(),
        "chosenRecovery": trust.recovery(end),
        "recoverable": trust.recovery(end).or(trust.fleet_recovery(end)).is_some(),
        "root": trust.root().map(|root| json!({"epoch": root.number})),
        "membership": membership,
        "sso": sso,
    });
    view["handle"] = call.keep(trust);
    Ok(view)
}

/// `charter`, `lines` of its trust log: the view of the trust after them.
pub(crate) fn replay(call: &mut Call<'_>) -> Answer {
    let (charter, trust): (String, Vec<EntryLine>) = (call.argument(0)?, call.argument(1)?);
    let (roster, voters) = (Vec::new(), Vec::new());
    let proof =
        Attestation { v: 1, charter, trust, founding: None, roster, voters, checkpoint: None, why: None };
    let proof = proof.decode()?;
    view(call, replay_log(&Charter::verify(&proof.charter)?, &proof.trust)?)
}

/// `trust`, `time` and the bytes of an intent's envelope: why its author has not validly signed it, or null.
pub(crate) fn why_unsigned(call: &Call<'_>) -> Answer {
    Ok(json!(verify_author(call.held(0)?, call.bytes, call.argument(1)?).err().map(|why| why.to_string())))
}

/// `trust`, `action`, `time`, `key`, `credential` or null: why that key may not sign the action, as a sentence; null if
/// it may, even if others must sign as well.
pub(crate) fn obstacle(call: &Call<'_>) -> Answer {
    let (trust, action, now): (&TrustState, Action, _) =
        (call.held(0)?, call.argument(1)?, call.argument(2)?);
    let who = match call.argument::<Option<u64>>(4)? {
        Some(_) => trust.sso_person(call.held(4)?, now).ok().and_then(|person| person.signatory()),
        None => call.argument(3).ok().and_then(|key| trust.signatory(&key, now)),
    };
    let Some(who) = who else { return Ok("The site does not know this key, or it has expired.".into()) };
    // Of an intent, only its author and its action decide about rights.
    let intent = Intent {
        v: 1,
        site: trust.site(),
        id: "0".repeat(26).parse()?,
        by: who.admin.clone(),
        issued_ms: now,
        expires_ms: now,
        anchor: Anchor::founding(trust.site()),
        after: None,
        expect: Vec::new(),
        action,
        note: None,
    };
    Ok(match authority(trust, &intent, std::slice::from_ref(&who)) {
        Err(Shortfall::Refused(reason)) => explain(&reason, trust, &who, &intent.action).into(),
        Ok(_) | Err(Shortfall::Pending { .. }) => Value::Null,
    })
}

fn explain(reason: &Reason, trust: &TrustState, who: &Signatory, action: &Action) -> String {
    let signer = match (reason, who.class) {
        (Reason::Role { have, need, .. }, _) => {
            return format!(
                "This needs the role {}, and your role is {}.",
                role_word(*need),
                role_word(*have)
            );
        }
        (Reason::KeyClass { .. }, KeyClass::Automation) => "An automation key",
        (Reason::KeyClass { .. }, _) if required(action).keys == KeyRule::NoPage => {
            return "Only a key for the command line may sign this.".to_owned();
        }
        (Reason::KeyClass { .. }, _) if trust.is_sso_name(&who.admin) => "A login in a browser",
        (Reason::KeyClass { .. }, KeyClass::Browser) => "A browser key",
        (Reason::KeyClass { .. }, _) => "A passkey",
        _ if reason.code() == "sso_signatures" => {
            return "This needs several signatures, and none of them can be by single sign-on.".to_owned();
        }
        _ => return format!("You may not sign this: {reason}."),
    };
    format!("{signer} may not sign this.")
}

/// `text` with a capital and a full stop.
fn as_sentence(text: &str) -> String {
    let (first, rest) = text.split_at_checked(1).unwrap_or(("", text));
    format!("{}{rest}.", first.to_ascii_uppercase())
}

fn refused_login(error: &LoginError) -> Failure {
    let (cause, remedy) = error.cause_and_remedy();
    // The pages' button says "Sign in".
    let remedy = remedy.replace("log in again", "sign in again").replace('`', "");
    Failure { code: Some(error.code()), text: format!("{} {}", as_sentence(&cause), as_sentence(&remedy)) }
}

/// `key`, `token`: a handle and the issuer, if the token's nonce names the key. Its signature is not checked yet.
pub(crate) fn credential(call: &mut Call<'_>) -> Answer {
    let read = Credential::new(call.argument(0)?, None, &call.argument::<String>(1)?);
    let credential = read.map_err(|error| refused_login(&error))?;
    let issuer = credential.issuer().to_owned();
    Ok(json!({"issuer": issuer, "handle": call.keep(credential)}))
}

/// `trust`, `credential`, `time`: whom the login stands for at this site.
pub(crate) fn person(call: &Call<'_>) -> Answer {
    let person = call.held::<TrustState>(0)?.sso_person(call.held(1)?, call.argument(2)?);
    let person = person.map_err(|error| refused_login(&error))?;
    Ok(json!({
        "admin": person.admin, "username": person.username, "groups": person.groups, "role": person.role,
        "class": person.class, "key": person.key, "expires": person.expires,
    }))
}

/// Bytes of a JSON Web Key Set: its signing keys.
pub(crate) fn provider_keys(call: &Call<'_>) -> Answer {
    match parse_jwks(call.bytes) {
        Ok(keys) => Ok(json!(keys)),
        Err(PublishedError::Form(_)) => {
            Err(r#"Paste the whole key set: a JSON object with the member "keys"."#.into())
        }
        Err(other) => Err(as_sentence(&other.to_string()).into()),
    }
}
