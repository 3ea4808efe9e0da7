//! Which sites accept a login by single sign-on. Each site decides by its own verified trust log, also while it is offline.
//!
//! Any site can trust the provider and client of another company, and then accepts that company's logins. So a session belongs
//! to one org, which `door/sso_login` chooses. Only the sites of that org name the person and keep the session valid.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use qb_model::Millis;
use qb_model::sso::{Credential, LoginError, Person};
use qb_portal::sso::SsoSession;

use crate::clock::now;
use crate::relay::Relay;
use crate::site::LiveSite;
use crate::sso_clients::{client_of, clients_of};
use crate::store::StoreError;

impl LiveSite {
    /// Whom a credential stands for at this site now.
    pub(crate) fn sso_person(&self, credential: &Credential) -> Result<Person, LoginError> {
        let verified = self.verified();
        let sso = verified.trust.sso().filter(|_| self.is_served()).ok_or(LoginError::NoProvider)?;
        // Once the signer is known, sites with other keys cost no verification.
        if credential.verified_by().is_some_and(|signer| sso.keys.iter().all(|key| key.key != signer.key)) {
            return Err(LoginError::UnknownKey);
        }
        verified.trust.sso_person(credential, Millis(now()).max(verified.log_time()))
    }

    /// Whether it belongs to the org of a session.
    pub(crate) fn is_in_org_of(&self, session: &SsoSession) -> bool {
        session.org.as_ref() == Some(self.scope().org())
    }
}

impl Relay {
    /// Records since when a site's org trusts the clients in its trust log.
    pub(crate) async fn note_sso_clients(&self, site: &LiveSite) -> Result<(), StoreError> {
        let clients =
            Vec::from_iter(site.verified().trust.sso().into_iter().flat_map(|sso| clients_of(&sso.provider)));
        for client in clients {
            self.store.note_sso_client(site.scope().org().clone(), client, now()).await?;
        }
        Ok(())
    }

    /// The sites that trust the issuer and client that a token claims, and for which it may count. Nothing is verified.
    /// They are looked up one by one, since most requests need only the first of thousands.
    pub(crate) fn sso_candidates(&self, credential: &Credential) -> impl Iterator<Item = Arc<LiveSite>> {
        let (client, only) = (client_of(credential), credential.site());
        let mut from = only.map_or(Unbounded, Included);
        std::iter::from_fn(move || {
            let sites = self.sites.read();
            let next = sites.by_client.sites.get(&client)?.range((from, Unbounded)).next();
            let id = next.filter(|id| only.is_none_or(|only| only == **id))?;
            from = Excluded(*id);
            sites.by_id.get(id).cloned()
        })
    }

    /// The sites that pass a filter and accept a session now, each with who the person is there.
    pub(crate) fn sso_sites(
        &self,
        session: &SsoSession,
        filter: impl Fn(&LiveSite) -> bool,
    ) -> impl Iterator<Item = (Arc<LiveSite>, Person)> {
        let candidates = self.sso_candidates(&session.credential).filter(move |site| filter(site));
        candidates.filter_map(|site| site.sso_person(&session.credential).ok().map(|person| (site, person)))
    }

    /// Whether a site of the session's org accepts it now.
    pub(crate) fn accepts(&self, session: &SsoSession) -> bool {
        self.sso_sites(session, |site| site.is_in_org_of(session)).next().is_some()
    }
}
