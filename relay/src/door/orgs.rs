//! What a key does at the relay itself: its orgs, their keys and invitations, and the removal of a site that is gone for good.

use async_trait::async_trait;
use axum::extract::Request;
use qb_model::action::Role;
use qb_model::{Name, PublicKey, SiteId};
use qb_portal::access::Keys;
use qb_portal::view::{
    InvitationView, JoinedView, MetricsTokenView, OrgRole, OrgSiteView, OrgView, Problem, RegisteredView,
};
use qb_portal::{Answer, KeyRights, Orgs};

use super::claim::{claim, site_view};
use super::org_keys::check_org_key;
use super::{RelayDoor, find_site, invitations, quota, register};
use crate::clock::{millis, now};
use crate::limits::{INVITATION_LIFE, INVITATIONS_ORG};
use crate::site::LiveSite;
use crate::store::{KeyChange, OrgRow};

impl RelayDoor {
    fn org_view(&self, by: &PublicKey, org: OrgRow) -> Option<OrgView> {
        let role = org.role_of(by)?;
        let sees_all = role == OrgRole::Owner && check_org_key(&self.relay, &org, by).is_ok();
        let mut sites = if sees_all { self.relay.all_sites() } else { self.relay.sites_of(by) };
        sites.retain(|site| *site.scope().org() == org.name);
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        let sites = sites.iter().map(|site| site_view(site));
        let sites_quota = self.relay.settings().quota(&org.name).sites as u64;
        Some(OrgView {
            v: 1,
            name: org.name,
            role,
            members: org.members,
            sites: sites.collect(),
            sites_quota,
        })
    }
}

#[async_trait]
impl Orgs for RelayDoor {
    async fn register(&self, request: Request) -> Answer<RegisteredView> {
        register::register(&self.relay, request).await
    }

    async fn claim_sites(&self, request: Request) -> Answer<Vec<OrgSiteView>> {
        claim(&self.relay, request).await
    }

    async fn require_role(&self, by: PublicKey, org: &Name, need: OrgRole) -> Answer<()> {
        let unknown =
            || Problem::not_found::<&str>("accessible org named", org.as_str(), &[], "qb relay org list");
        let row = self.relay.store.org(org).await?.ok_or_else(unknown)?;
        let role = row.role_of(&by).ok_or_else(unknown)?;
        match (need, role) {
            (OrgRole::Member, _) => Ok(()),
            (OrgRole::Owner, OrgRole::Member) => Err(Problem::role("Changing an org", "member", "owner")),
            (OrgRole::Owner, OrgRole::Owner) => check_org_key(&self.relay, &row, &by),
        }
    }

    async fn require_site_owner(&self, by: PublicKey, site: &str) -> Answer<SiteId> {
        let mut owned = self.relay.store.orgs(Some(by)).await?;
        owned.retain(|org| {
            org.role_of(&by) == Some(OrgRole::Owner) && check_org_key(&self.relay, org, &by).is_ok()
        });
        let is_of_own_org = |site: &LiveSite| owned.iter().any(|org| org.name == *site.scope().org());
        let mut known = self.relay.all_sites();
        known.retain(|site| is_of_own_org(site) || self.relay.has_access(site, &by));
        let site = find_site(&known, site)?;
        if !is_of_own_org(site) {
            let who = site.signatory(&by).ok_or_else(|| Problem::session_ended("The key was revoked."))?;
            let keys = Keys::Full;
            #[cfg(mutant)]
            let keys = if qb_model::mutant::planted("any-key-removes-sites") { Keys::Any } else { keys };
            KeyRights { role: Some(who.role), class: Some(who.class) }.require(Role::Owner, keys)?;
        }
        // Removing the site would delete the revocation, too.
        crate::outbox::refuse_if_revoked(&self.relay, site, by).await?;
        Ok(site.id())
    }

    async fn remove_site(&self, site: SiteId) -> Answer<()> {
        // Another request may just have removed it.
        let Some(site) = self.relay.site(&site) else { return Ok(()) };
        // A session is not enough to cut off a site that works: that takes a signed intent.
        if site.links.gateway().is_some() {
            let detail = format!("The site {} is connected to this relay.", site.name);
            return Err(Problem::refused("connected", detail, "disconnect it first: qb relay remove"));
        }
        Ok(self.relay.remove_site(site).await?)
    }

    async fn list(&self, by: PublicKey) -> Answer<Vec<OrgView>> {
        Ok(self
            .relay
            .store
            .orgs(Some(by))
            .await?
            .into_iter()
            .filter_map(|org| self.org_view(&by, org))
            .collect())
    }

    async fn invite(&self, by: PublicKey, org: &Name, role: OrgRole) -> Answer<InvitationView> {
        if self.relay.store.invitations(now()).await?.iter().filter(|(to, _)| to == org).count()
            >= INVITATIONS_ORG
        {
            let detail = format!("The org {org} has {INVITATIONS_ORG} open invitations.");
            return Err(Problem::refused("invitation", detail, format!("qb relay org uninvite {org}")));
        }
        let expires_ms = now() + millis(INVITATION_LIFE);
        let token = invitations::create(&self.relay, org, role, expires_ms).await?;
        tracing::info!(%org, %by, role = role.word(), "an owner made an invitation to the org {org}");
        Ok(InvitationView { v: 1, link: invitations::link(&self.relay, &token), expires_ms })
    }

    async fn uninvite(&self, org: &Name) -> Answer<()> {
        Ok(self.relay.store.uninvite(org, now()).await.map(drop)?)
    }

    async fn join(&self, request: Request) -> Answer<JoinedView> {
        invitations::accept(&self.relay, request).await
    }

    async fn create_metrics_token(&self, by: PublicKey, org: &Name) -> Answer<MetricsTokenView> {
        let token = invitations::new_token("qbm")?;
        self.relay.store.put_metrics_token(org, Some((invitations::hash(&token), by))).await?;
        let url = format!("{}/v1/metrics", self.relay.settings().config.url.trim_end_matches('/'));
        Ok(MetricsTokenView { v: 1, url, token })
    }

    async fn revoke_metrics_token(&self, org: &Name) -> Answer<()> {
        Ok(self.relay.store.put_metrics_token(org, None).await?)
    }

    async fn org_metrics(&self, token: &str) -> Answer<String> {
        let found = self.relay.store.metrics_token(invitations::hash(token)).await?;
        let found = found.filter(|(org, key)| {
            org.role_of(key) == Some(OrgRole::Owner) && check_org_key(&self.relay, org, key).is_ok()
        });
        let Some((org, key)) = found else {
            let mut problem =
                Problem::unauthorized("The metrics token is unknown, or its creator no longer owns the org.");
            problem.remedy = Some("create a new one: qb relay org metrics-token ORG".to_owned());
            return Err(problem);
        };
        quota::org_request(&self.relay, &org.name)?;
        Ok(crate::fleet::metrics::of_org(&self.relay, &org.name, key).await?)
    }

    async fn change_key(
        &self,
        by: PublicKey,
        org: &Name,
        key: PublicKey,
        role: Option<OrgRole>,
    ) -> Answer<()> {
        if self
            .relay
            .settings()
            .config
            .orgs
            .iter()
            .any(|entry| entry.name == *org && entry.keys.contains(&key))
        {
            return Err(Problem::refused(
                "configured",
                "This key is set in the relay's configuration file.",
                "ask the relay's operator",
            ));
        }
        match self.relay.store.change_org_key(org, key, role).await? {
            KeyChange::Done => {
                tracing::info!(%org, %by, %key, role = role.map(OrgRole::word), "a key of the org {org} was changed");
                Ok(())
            }
            KeyChange::Unknown => Err(Problem::not_found::<&str>(
                "org member with the key",
                &key.to_string(),
                &[],
                "qb relay org list",
            )),
            KeyChange::LastOwner => {
                let remedy =
                    format!("make another key an owner first: qb relay org set-role {org} KEY owner");
                Err(Problem::refused("last_owner", format!("The org {org} would have no owner."), remedy))
            }
        }
    }
}
