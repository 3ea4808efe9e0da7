//! The verified site as JSON, in the shapes of `web/src/signed/fold.ts` and `proposals.ts`.

use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::fields::{self, ObjectId};
use qb_model::intent::Intent;
use qb_model::judgement::proposals::{Proposal, Status, cited_by};
use qb_model::proofs::verified::{Origin, VerifiedObject, VerifiedSite};
use qb_model::{Digest, Millis};
use serde_json::{Value, json};

use super::{Decision, SeenPerson, Site};
use crate::call::{Answer, Call};
use crate::documents::{outcome_word, values_of};
use crate::trust;

/// Adds the intent that a value rests on.
fn with_origin(mut value: Value, origin: &Origin) -> Value {
    (value["digest"], value["keys"], value["at"]) =
        (json!(origin.cites.digest), json!(origin.keys), json!(origin.at));
    value
}

fn object(site: &VerifiedSite, id: &ObjectId, object: &VerifiedObject) -> Option<(String, Value)> {
    let value = object.value.as_ref();
    let view = json!({
        "action": value,
        "values": value.map_or(json!([]), values_of),
        "heldFields": value.map(|value| site.held_fields_besides(value)).unwrap_or_default(),
        "hasHeldOrder": object.history.iter().any(|order| site.is_held(&order.origin)),
    });
    Some((id.to_string(), with_origin(view, object.origin()?)))
}

fn nodes(site: &VerifiedSite) -> Value {
    let all = site.nodes.values().map(|node| {
        json!({
            "id": node.id, "name": node.name, "probation": node.probation, "cluster": node.cluster, "role": node.role,
        })
    });
    all.collect()
}

fn clusters(site: &VerifiedSite) -> Value {
    let all = site.clusters.iter().map(|(name, cluster)| {
        let upgrade = cluster.upgrade.as_ref();
        let view = json!({
            "name": name,
            "isExact": !site.restored && !site.placed_by_leader.contains(name),
            "driver": cluster.driver, "settings": cluster.settings, "version": cluster.version, "bundle": cluster.bundle,
            "upgrade": upgrade.map(|one| with_origin(json!({"version": one.version, "bundle": one.bundle}), &one.origin)),
        });
        with_origin(view, &cluster.created)
    });
    all.collect()
}

fn outcome(Decision { digest, index, at, code, generation }: &Decision) -> Value {
    json!({"digest": digest, "index": index, "at": at, "outcome": outcome_word(*code), "generation": generation})
}

fn person(SeenPerson { admin, username, keys, .. }: &SeenPerson) -> Value {
    let keys = Value::from_iter(keys.iter().map(|(key, at)| json!({"key": key, "at": at})));
    json!({"admin": admin, "username": username, "keys": keys})
}

/// `site`: everything that forms read.
pub(crate) fn whole(call: &mut Call<'_>) -> Answer {
    let Site { verified: site, history } = call.held(0)?;
    let upgrade =
        site.agent_upgrade.as_ref().filter(|one| Some(one.origin.cites.digest) != history.stopped_upgrade);
    let mut view = json!({
        "time": site.head.log_time,
        "acceptsFields": site.level >= fields::LEVEL,
        "formerNodes": Vec::from_iter(site.revoked.keys()),
        "released": site.released,
        "tokens": Value::from_iter(site.tokens.values().map(|token| json!(token.minted.action))),
        "agentUpgrade": upgrade.map(|one| json!({"digest": one.origin.cites.digest, "version": one.version})),
        "outcomes": Value::from_iter(history.decisions.iter().map(outcome)),
        "ssoPeople": Value::from_iter(history.people.iter().map(person)),
    });
    // `json!` would copy these.
    (view["nodes"], view["clusters"]) = (nodes(site), clusters(site));
    view["objects"] = site.objects.iter().filter_map(|(id, one)| object(site, id, one)).collect();
    let trust = site.trust.clone();
    view["trust"] = trust::view(call, trust)?;
    Ok(view)
}

/// `site`: its machines and relays, and the intents behind its channels and targets.
pub(crate) fn covered(call: &Call<'_>) -> Answer {
    let site = &call.held::<Site>(0)?.verified;
    let holds_secret = |one: &&VerifiedObject| {
        matches!(one.value, Some(Action::AlertChannelSet(_) | Action::BackupTargetSet(_)))
    };
    let destinations = site.objects.values().filter(holds_secret).filter_map(VerifiedObject::origin);
    Ok(json!({
        "nodes": Value::from_iter(site.nodes.values().map(|node| json!([node.id, node.name]))),
        "relays": Value::from_iter(site.trust.relays().iter().map(|(key, relay)| json!([key, relay.url]))),
        "destinations": Vec::from_iter(destinations.map(|origin| origin.cites.digest)),
    }))
}

fn proposal(
    Site { verified: site, history }: &Site,
    digest: &Digest,
    one: &Proposal,
    now: Millis,
) -> Option<Value> {
    let approves = |bytes: &[u8]| cited_by(&Intent::parse(Envelope::parse(bytes).ok()?.payload()).ok()?);
    let pending = site.pending.iter().filter(|(_, bytes)| approves(bytes) == Some(*digest));
    let (state, by) = match one.status(&site.trust, now) {
        Status::Open => ("open", None),
        Status::Expired => ("expired", None),
        Status::KeyGone => ("void", None),
        Status::Approved(by, _) => ("approved", Some(by)),
        Status::Declined(by) => ("declined", Some(by)),
        Status::Withdrawn => ("withdrawn", Some(one.by.clone())),
    };
    let ending = history.endings.get(digest);
    let login = history.people.iter().find(|person| person.admin == one.by);
    let class = site.trust.signatory(&one.key, now).map(|who| who.class).or(login.map(|person| person.class));
    Some(json!({
        "digest": digest, "id": one.id, "by": one.by, "key": one.key, "since": one.since, "index": one.index, "state": state,
        "order": one.proposed()?.action,
        "keyClass": class,
        "login": login.map(|person| json!({"username": person.username, "role": person.role})),
        "pending": Vec::from_iter(pending.map(|(digest, _)| digest)),
        "decided": by.map(|by| json!({"by": by, "digest": ending.map(|at| at.hash), "index": ending.map(|at| at.index)})),
    }))
}

/// `site`, `time`: its recent proposals with their states at that time.
pub(crate) fn proposals(call: &Call<'_>) -> Answer {
    let (site, now): (&Site, Millis) = (call.held(0)?, call.argument(1)?);
    let all = site.verified.proposals.iter();
    Ok(all.filter_map(|(digest, one)| proposal(site, digest, one, now)).collect())
}
