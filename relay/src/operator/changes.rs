//! What the operator changes. Each change is logged. None of them reaches into a site.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use qb_model::{Digest, Name, PublicKey, SiteId};
use qb_portal::Answer;
use qb_portal::view::{OrgRole, Problem};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::clock::now;
use crate::config::Flags;
use crate::door::invitations;
use crate::relay::Relay;

type Done = Answer<Json<Value>>;

fn not_found(kind: &str, name: &impl ToString, remedy: &str) -> Problem {
    Problem::not_found::<&str>(kind, &name.to_string(), &[], remedy)
}

/// The error for what the next reload would bring back.
fn in_file(what: String) -> Problem {
    let detail = format!("{what} is in the configuration file.");
    Problem::refused("configured", detail, "remove it there, then: qb-relay reload")
}

pub(super) async fn reload(State(relay): State<Arc<Relay>>, Extension(flags): Extension<Flags>) -> Done {
    match relay.reload(&flags).await {
        Ok(restart) => Ok(Json(json!({ "v": 1, "needs_restart": restart }))),
        Err(error) => {
            let detail = format!("The old configuration stays in use: {error:#}");
            Err(Problem::refused("configuration", detail, "correct the file, and reload again"))
        }
    }
}

#[derive(Deserialize)]
pub(super) struct WithRole {
    role: OrgRole,
}

pub(super) async fn add_key(
    State(relay): State<Arc<Relay>>,
    Path((org, key)): Path<(Name, PublicKey)>,
    Query(WithRole { role }): Query<WithRole>,
) -> Done {
    let _registry = relay.registry.lock().await;
    relay.store.add_org_key(&org, key, role, now()).await?;
    tracing::info!(%org, %key, "the operator added a key to the org {org}");
    Ok(Json(json!({ "v": 1, "org": org, "key": key })))
}

pub(super) async fn remove_key(
    State(relay): State<Arc<Relay>>,
    Path((org, key)): Path<(Name, PublicKey)>,
) -> Done {
    let _registry = relay.registry.lock().await;
    if relay.settings().config.orgs.iter().any(|entry| entry.name == org && entry.keys.contains(&key)) {
        return Err(in_file(format!("This key of {org}")));
    }
    if !relay.store.remove_org_key(&org, key).await? {
        return Err(not_found(
            &format!("member of the org {org} with the key"),
            &key,
            "qb-relay org list --output json",
        ));
    }
    tracing::info!(%org, %key, "the operator removed a key from the org {org}");
    Ok(Json(json!({ "v": 1, "org": org, "key": key })))
}

pub(super) async fn remove_org(State(relay): State<Arc<Relay>>, Path(org): Path<Name>) -> Done {
    let _registry = relay.registry.lock().await;
    if relay.settings().config.orgs.iter().any(|entry| entry.name == org) {
        return Err(in_file(format!("The org {org}")));
    }
    let sites = relay.count(Some(&org));
    if sites > 0 {
        let detail = format!("The org {org} still has sites: {sites}.");
        return Err(Problem::refused("not_empty", detail, "remove them first: qb-relay site remove ID"));
    }
    if let Some(fleet) = relay.fleets.all_stored().iter().find(|fleet| fleet.org == org) {
        let detail = format!("The org {org} still has the fleet {}.", fleet.name);
        return Err(Problem::refused(
            "not_empty",
            detail,
            format!("remove it first: qb-relay fleet remove {}", fleet.id),
        ));
    }
    if !relay.store.remove_org(&org).await? {
        return Err(not_found("org", &org, "qb-relay org list"));
    }
    tracing::info!(%org, "the operator removed the org {org}");
    Ok(Json(json!({ "v": 1, "org": org })))
}

#[derive(Deserialize)]
pub(super) struct Lifetime {
    days: u16,
    role: OrgRole,
}

pub(super) async fn invite(
    State(relay): State<Arc<Relay>>,
    Path(org): Path<Name>,
    Query(Lifetime { days, role }): Query<Lifetime>,
) -> Done {
    let _registry = relay.registry.lock().await;
    // The operator is told whether the org exists: with open sign-up, a stranger may have taken the name.
    let exists = relay.store.org(&org).await?.is_some();
    let expires = now().saturating_add(u64::from(days) * 86_400_000);
    let token = invitations::create(&relay, &org, role, expires).await?;
    tracing::info!(%org, days, "the operator made an invitation to the org {org}");
    let url = relay.settings().config.url.trim_end_matches('/').to_owned();
    let accept = format!("{url}{}", invitations::PATH);
    Ok(Json(json!({
        "v": 1, "org": org, "new_org": !exists, "token": token, "expires_ms": expires, "relay": url, "accept_url": accept,
        "link": invitations::link(&relay, &token),
    })))
}

pub(super) async fn uninvite(State(relay): State<Arc<Relay>>, Path(org): Path<Name>) -> Done {
    let revoked = relay.store.uninvite(&org, now()).await?;
    if revoked == 0 {
        return Err(not_found("invitation to", &org, "qb-relay invitation list"));
    }
    tracing::info!(%org, revoked, "the operator revoked the invitations to the org {org}");
    Ok(Json(json!({ "v": 1, "org": org, "revoked": revoked })))
}

#[derive(Deserialize)]
pub(super) struct Removal {
    force: bool,
}

pub(super) async fn remove_site(
    State(relay): State<Arc<Relay>>,
    Path(id): Path<SiteId>,
    Query(Removal { force }): Query<Removal>,
) -> Done {
    let site = relay.site(&id).ok_or_else(|| not_found("site", &id, "qb-relay site list"))?;
    let (name, org) = (site.name.clone(), site.scope().org().clone());
    if !force && site.links.gateway().is_some() {
        let detail = format!("The site {name} of {org} is connected.");
        return Err(Problem::refused("connected", detail, "to remove it anyway, add --force"));
    }
    relay.remove_site(site).await?;
    Ok(Json(json!({ "v": 1, "site": id, "name": name, "org": org })))
}

pub(super) async fn remove_fleet(
    State(relay): State<Arc<Relay>>,
    Path(id): Path<Digest>,
    Query(Removal { force }): Query<Removal>,
) -> Done {
    let fleet = relay.fleets.stored(id).ok_or_else(|| not_found("fleet", &id, "qb-relay fleet list"))?;
    if !force
        && relay.all_sites().iter().any(|site| relay.fleets.of_site(site).is_some_and(|own| own.id == id))
    {
        let detail = format!("The fleet {} of {} still has sites at this relay.", fleet.name, fleet.org);
        return Err(Problem::refused("not_empty", detail, "to remove it anyway, add --force"));
    }
    relay.store.remove_fleet(id).await?;
    relay.fleet_changed(id).await?;
    tracing::info!(fleet = %id, org = %fleet.org, "the operator removed the fleet {}", fleet.name);
    Ok(Json(json!({ "v": 1, "fleet": id, "name": fleet.name, "org": fleet.org })))
}

/// Ends the session with this id, or all sessions of this key.
pub(super) async fn end_sessions(State(relay): State<Arc<Relay>>, Path(id): Path<String>) -> Done {
    let key = id.parse::<PublicKey>().ok();
    let ended = relay
        .sessions
        .end_where(key, |session| key.is_some() || session.id.eq_ignore_ascii_case(&id))
        .await?;
    if ended == 0 {
        return Err(not_found("session with the id or key", &id, "qb-relay session list"));
    }
    tracing::info!(session = %id, ended, "the operator ended sessions");
    Ok(Json(json!({ "v": 1, "ended": ended })))
}
