//! Orgs and the registration of sites. Only a relay has them; an agent answers 404.

use std::sync::Arc;

use axum::Json;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use qb_model::{Name, PublicKey};

use crate::door::Door;
use crate::door::guard::JsonAnswer;
use crate::error::code;
use crate::handlers::extract::{JsonBody, RequestContext, parse};
use crate::limits::ROLE_BYTES;
use crate::orgs::Orgs;
use crate::site::Answer;
use crate::view::{
    InvitationView, JoinRequest, JoinedView, MetricsTokenView, OrgSiteView, OrgView, Problem, RegisteredView,
    Registration, RoleRequest, SiteClaim,
};

fn no_relay() -> Problem {
    let remedy = "use a relay: qb --door relay:https://HOST";
    Problem::new(
        code::NOT_FOUND,
        StatusCode::NOT_FOUND,
        "Not found",
        "Orgs and fleets exist only at a relay, and this door is a node.",
        remedy,
    )
}

/// The orgs of a relay; an error at any other door.
pub(crate) fn orgs(door: &Door) -> Answer<&dyn Orgs> {
    door.site.orgs().ok_or_else(no_relay)
}

/// The key of the session, and the parameters of the path.
pub(crate) struct Member {
    pub(crate) key: PublicKey,
    path: Vec<String>,
}

impl FromRequestParts<Arc<Door>> for Member {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &Arc<Door>) -> Answer<Self> {
        let context = parts.extensions.remove::<RequestContext>().ok_or_else(no_relay)?;
        let key = context.caller.key().ok_or_else(no_relay)?;
        Ok(Self { key, path: context.params.into_iter().map(|(_, value)| value).collect() })
    }
}

impl Member {
    /// A parameter of the path, by its position.
    pub(crate) fn part(&self, at: usize) -> &str {
        self.path.get(at).map_or("", String::as_str)
    }

    /// The id of the fleet that the path names, at a route with the rule [`crate::access::Who::Fleet`].
    pub(crate) fn fleet(&self) -> Answer<qb_model::Digest> {
        parse("fleet", self.part(0), "qb fleet list")
    }

    fn org(&self) -> Answer<Name> {
        parse("org", self.part(0), "qb relay org list")
    }

    fn other(&self) -> Answer<PublicKey> {
        parse("key", self.part(1), "qb relay org list")
    }
}

/// Register a site to an org, as `qb relay register` does. At a relay only.
#[utoipa::path(post, path = "/v1/register", tag = "org", request_body = Registration,
    responses((status = 201, body = RegisteredView)))]
pub(crate) async fn register(
    State(door): State<Arc<Door>>,
    request: Request,
) -> Answer<(StatusCode, Json<RegisteredView>)> {
    Ok((StatusCode::CREATED, Json(orgs(&door)?.register(request).await?)))
}

/// Register the sites that a key of an org owns when they connect within two minutes. At a relay only.
///
/// This brings sites back to a relay that has lost its database, where nobody can log in yet. A site must have signed for this
/// org, unless it is in a fleet and has signed for none. The answer has the key's sites so far; repeat the request to wait longer.
#[utoipa::path(post, path = "/v1/claims", tag = "org", request_body = SiteClaim,
    responses((status = 200, body = Vec<OrgSiteView>)))]
pub(crate) async fn claim_sites(
    State(door): State<Arc<Door>>,
    request: Request,
) -> JsonAnswer<Vec<OrgSiteView>> {
    orgs(&door)?.claim_sites(request).await.map(Json)
}

/// Remove a decommissioned site, as an owner of the site or of its org. At a relay only.
#[utoipa::path(delete, path = "/v1/register/{site}", tag = "org",
    responses((status = 204, description = "The relay has deleted all its data about the site.")))]
pub(crate) async fn unregister(State(door): State<Arc<Door>>, by: Member) -> Answer<StatusCode> {
    orgs(&door)?
        .remove_site(parse("site", by.part(0), "qb relay org list")?)
        .await
        .map(|()| StatusCode::NO_CONTENT)
}

/// List the orgs of this session's key. At a relay only.
#[utoipa::path(get, path = "/v1/orgs", tag = "org", responses((status = 200, body = Vec<OrgView>)))]
pub(crate) async fn list_orgs(
    State(door): State<Arc<Door>>,
    context: RequestContext,
) -> JsonAnswer<Vec<OrgView>> {
    match (orgs(&door)?, context.caller.key()) {
        (relay, Some(key)) => relay.list(key).await.map(Json),
        (_, None) => Ok(Json(Vec::new())),
    }
}

/// Make a link that lets one key join an org within seven days, as an owner of the org. At a relay only.
#[utoipa::path(post, path = "/v1/orgs/{org}/invitations", tag = "org", request_body = RoleRequest,
    params(("org" = String, Path, description = "The org's name.")),
    responses((status = 200, body = InvitationView)))]
pub(crate) async fn invite(
    State(door): State<Arc<Door>>,
    by: Member,
    body: JsonBody<RoleRequest, ROLE_BYTES>,
) -> JsonAnswer<InvitationView> {
    orgs(&door)?.invite(by.key, &by.org()?, body.0.role).await.map(Json)
}

/// Revoke the open invitations of an org, as an owner of the org. At a relay only.
#[utoipa::path(delete, path = "/v1/orgs/{org}/invitations", tag = "org",
    params(("org" = String, Path, description = "The org's name.")),
    responses((status = 204, description = "No invitation is open.")))]
pub(crate) async fn uninvite(State(door): State<Arc<Door>>, by: Member) -> Answer<StatusCode> {
    orgs(&door)?.uninvite(&by.org()?).await.map(|()| StatusCode::NO_CONTENT)
}

/// Accept an invitation. At a relay only.
#[utoipa::path(post, path = "/v1/invitations", tag = "org", request_body = JoinRequest,
    responses((status = 200, body = JoinedView)))]
pub(crate) async fn join(State(door): State<Arc<Door>>, request: Request) -> JsonAnswer<JoinedView> {
    orgs(&door)?.join(request).await.map(Json)
}

/// Give a key of an org another role, as an owner of the org. At a relay only.
#[utoipa::path(post, path = "/v1/orgs/{org}/keys/{key}", tag = "org", request_body = RoleRequest,
    params(("org" = String, Path, description = "The org's name."), ("key" = String, Path, description = "The public key.")),
    responses((status = 204, description = "The key has the role.")))]
pub(crate) async fn set_role(
    State(door): State<Arc<Door>>,
    by: Member,
    body: JsonBody<RoleRequest, ROLE_BYTES>,
) -> Answer<StatusCode> {
    orgs(&door)?
        .change_key(by.key, &by.org()?, by.other()?, Some(body.0.role))
        .await
        .map(|()| StatusCode::NO_CONTENT)
}

/// Remove a key from an org, as an owner of the org or with that key. Its sites stay. At a relay only.
#[utoipa::path(delete, path = "/v1/orgs/{org}/keys/{key}", tag = "org",
    params(("org" = String, Path, description = "The org's name."), ("key" = String, Path, description = "The public key.")),
    responses((status = 204, description = "The key no longer belongs to the org.")))]
pub(crate) async fn remove_key(State(door): State<Arc<Door>>, by: Member) -> Answer<StatusCode> {
    orgs(&door)?.change_key(by.key, &by.org()?, by.other()?, None).await.map(|()| StatusCode::NO_CONTENT)
}

/// Create the token for an org's metrics in place of the previous one, as an owner of the org. At a relay only.
#[utoipa::path(post, path = "/v1/orgs/{org}/metrics-token", tag = "org",
    params(("org" = String, Path, description = "The org's name.")),
    responses((status = 200, body = MetricsTokenView)))]
pub(crate) async fn create_metrics_token(
    State(door): State<Arc<Door>>,
    by: Member,
) -> JsonAnswer<MetricsTokenView> {
    orgs(&door)?.create_metrics_token(by.key, &by.org()?).await.map(Json)
}

/// Revoke the token for an org's metrics, as an owner of the org. At a relay only.
#[utoipa::path(delete, path = "/v1/orgs/{org}/metrics-token", tag = "org",
    params(("org" = String, Path, description = "The org's name.")),
    responses((status = 204, description = "The org has no token.")))]
pub(crate) async fn revoke_metrics_token(State(door): State<Arc<Door>>, by: Member) -> Answer<StatusCode> {
    orgs(&door)?.revoke_metrics_token(&by.org()?).await.map(|()| StatusCode::NO_CONTENT)
}

/// Read the metrics of an org's sites, with the org's metrics token as bearer token. At a relay only.
#[utoipa::path(get, path = "/v1/metrics", tag = "org",
    responses((status = 200, body = String, content_type = "text/plain; version=0.0.4")))]
pub(crate) async fn org_metrics(
    State(door): State<Arc<Door>>,
    headers: HeaderMap,
) -> Answer<impl IntoResponse> {
    let token =
        headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let text = orgs(&door)?.org_metrics(token.unwrap_or_default()).await?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}
