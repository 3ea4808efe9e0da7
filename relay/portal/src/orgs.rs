//! [`Orgs`]: the part of the API that only a relay has.

use async_trait::async_trait;
use axum::extract::Request;
use qb_model::{Name, PublicKey, SiteId};

use crate::site::Answer;
use crate::view::{
    InvitationView, JoinedView, MetricsTokenView, OrgRole, OrgSiteView, OrgView, RegisteredView,
};

/// Companies and their sites. `by` is the key of the request's session. An org that it does not belong to is answered like
/// one that does not exist. The router calls the `require_` method that a route's rule names before it calls any other.
#[async_trait]
pub trait Orgs: crate::Fleets {
    /// Refuses a key that has no role in an org, or a lower one than `need`.
    async fn require_role(&self, by: PublicKey, org: &Name, need: OrgRole) -> Answer<()>;

    /// Finds a site by name or id, and refuses a key that owns neither it nor its org.
    async fn require_site_owner(&self, by: PublicKey, site: &str) -> Answer<SiteId>;

    /// Registers a site. The request is passed whole, because its limits depend on the client's address.
    async fn register(&self, request: Request) -> Answer<RegisteredView>;

    /// Takes a [`crate::view::SiteClaim`], and returns the sites that its key has in the org so far.
    async fn claim_sites(&self, request: Request) -> Answer<Vec<OrgSiteView>>;

    /// Deletes all that the relay has of a site that is not connected.
    async fn remove_site(&self, site: SiteId) -> Answer<()>;

    /// The orgs of a key.
    async fn list(&self, by: PublicKey) -> Answer<Vec<OrgView>>;

    /// Makes an invitation.
    async fn invite(&self, by: PublicKey, org: &Name, role: OrgRole) -> Answer<InvitationView>;

    /// Voids the open invitations of an org.
    async fn uninvite(&self, org: &Name) -> Answer<()>;

    /// Accepts an invitation. The request is passed whole, because no error may repeat a value of its body.
    async fn join(&self, request: Request) -> Answer<JoinedView>;

    /// Creates the token for an org's metrics, in place of the previous one. It shows what `by` may see.
    async fn create_metrics_token(&self, by: PublicKey, org: &Name) -> Answer<MetricsTokenView>;

    /// Revokes the token for an org's metrics.
    async fn revoke_metrics_token(&self, org: &Name) -> Answer<()>;

    /// The metrics of the org that a token belongs to, in the text format of Prometheus.
    async fn org_metrics(&self, token: &str) -> Answer<String>;

    /// Gives a key of an org another role, or with none removes it.
    async fn change_key(
        &self,
        by: PublicKey,
        org: &Name,
        key: PublicKey,
        role: Option<OrgRole>,
    ) -> Answer<()>;
}
