//! [`Relay`]: what all parts of the relay share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Result;
use parking_lot::RwLock;
use qb_link::noise::StaticKey;
use qb_model::action::Role;
use qb_model::dsse::SecretKey;
use qb_model::{Digest, Name, PublicKey, SiteId};
use tokio::sync::{Mutex, Notify, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::claims::Claims;
use crate::config::Settings;
use crate::counters::Counters;
use crate::fleet::Fleets;
use crate::limiter::Limiters;
use crate::packages::Packages;
use crate::sessions::Sessions;
use crate::site::LiveSite;
use crate::sso_clients::ClientIndex;
use crate::store::{Store, StoreError};
use crate::this_instance::{Instance, Note};
use crate::tls::{Certificate, Validity};

/// The registered sites, by their ids, by the keys of their administrators, and by the clients of their OpenID providers.
#[derive(Default)]
pub(crate) struct Sites {
    pub(crate) by_id: BTreeMap<SiteId, Arc<LiveSite>>,
    by_key: BTreeMap<PublicKey, BTreeSet<SiteId>>,
    /// The keys under which each site is in `by_key`, so that a change need not visit the keys of all sites.
    keys: BTreeMap<SiteId, Vec<PublicKey>>,
    pub(crate) by_client: ClientIndex,
}

impl Sites {
    /// Takes a site out of the indexes of keys and of clients.
    pub(crate) fn forget_keys(&mut self, id: &SiteId) {
        self.by_client.remove(id);
        for key in self.keys.remove(id).unwrap_or_default() {
            if let Some(sites) = self.by_key.get_mut(&key) {
                sites.remove(id);
                if sites.is_empty() {
                    self.by_key.remove(&key);
                }
            }
        }
    }
}

/// A relay: its configuration, keys, database, sites and limits.
pub struct Relay {
    pub(crate) settings: RwLock<Arc<Settings>>,
    pub(crate) key: Arc<SecretKey>,
    pub(crate) public: PublicKey,
    pub(crate) seed: crate::key::Seed,
    pub(crate) noise: StaticKey,
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) hosts: Vec<String>,
    pub(crate) origins: Vec<String>,
    pub(crate) store: Store,
    /// None with SQLite, where there is only one.
    pub(crate) instance: Option<Arc<Instance>>,
    /// When it was opened, in milliseconds since 1970.
    pub(crate) started: u64,
    pub(crate) tasks: TaskTracker,
    /// The first step of a shutdown: the relay is no longer ready, and serves as before.
    pub(crate) draining: CancellationToken,
    /// The second step: it accepts no more connections, and requests come to their end.
    pub(crate) closing: CancellationToken,
    /// The last step: links and tasks end.
    pub(crate) cancel: CancellationToken,
    /// Limits the registrations that are verified at the same time.
    pub(crate) registering: Semaphore,
    pub(crate) packages: Packages,
    pub(crate) limiters: Limiters,
    pub(crate) counters: Counters,
    pub(crate) sessions: Arc<Sessions>,
    /// Another instance has ended a session.
    pub(crate) sessions_changed: Notify,
    /// Locked while orgs or the set of sites change.
    pub(crate) registry: Mutex<()>,
    pub(crate) sites: RwLock<Sites>,
    pub(crate) fleets: Fleets,
    pub(crate) claims: Claims,
}

impl Relay {
    /// The relay's public key, which sites trust.
    pub fn public_key(&self) -> PublicKey {
        self.public
    }

    /// The configuration that is in effect now.
    pub fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.read())
    }

    /// Checks that the database answers, and returns the number of sites.
    ///
    /// # Errors
    /// The database cannot be read.
    pub async fn alive(&self) -> Result<usize> {
        self.store.ping().await?;
        Ok(self.count(None))
    }

    /// What to tell the operator if the certificate expires soon or has expired.
    pub fn certificate_warning(&self) -> Option<String> {
        let now = crate::clock::now();
        self.validity().filter(|validity| validity.ends_soon(now)).map(|validity| validity.describe(now))
    }

    /// When the certificate in use is valid; none without TLS.
    pub(crate) fn validity(&self) -> Option<Validity> {
        self.certificate.as_ref()?.validity()
    }

    /// Makes `/readyz` fail from now on, so that a load balancer stops sending clients. They are served as before.
    pub fn drain(&self) {
        self.draining.cancel();
    }

    /// Ends all links and tasks. Agents are told why.
    pub async fn close(&self) {
        self.drain();
        self.closing.cancel();
        self.cancel.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        if let Some(instance) = &self.instance
            && let Err(error) = self.store.remove_instance(instance.id).await
        {
            tracing::warn!(%error, "cannot deregister this instance; the others will time it out");
        }
    }

    /// Ends the links of this instance one by one within a time, so that their agents move to other instances without a rush.
    /// Does nothing if there are none.
    pub async fn move_links(&self, within: std::time::Duration) {
        if self.instance.as_ref().is_none_or(|instance| instance.running() < 2) {
            return;
        }
        let mut links: Vec<_> = self
            .all_sites()
            .iter()
            .flat_map(|site| site.links.live())
            .filter(|link| link.is_here())
            .collect();
        // Numbers are random, so the two links of a site seldom move together.
        links.sort_by_key(|link| link.serial);
        let start = tokio::time::Instant::now();
        for (at, link) in links.iter().enumerate() {
            tokio::time::sleep_until(start + within.mul_f64(at as f64 / links.len() as f64)).await;
            link.close.cancel();
        }
    }

    /// Runs a task until the relay closes.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.cancel.clone().run_until_cancelled_owned(task));
    }

    /// Whether this instance does what only one should do.
    pub(crate) fn leads(&self) -> bool {
        self.instance.as_ref().is_none_or(|instance| instance.is_oldest())
    }

    /// The number of instances.
    pub(crate) fn instances(&self) -> usize {
        self.instance.as_ref().map_or(1, |instance| instance.running())
    }

    /// Updates the indexes with the keys that a site's administrators have now, and with its OpenID provider.
    pub(crate) fn index(&self, site: &LiveSite) {
        let id = site.id();
        let mut sites = self.sites.write();
        // A link may still be at work for a site that was removed, and perhaps registered again.
        let Some(verified) = sites.by_id.get(&id).map(|site| site.verified()) else { return };
        sites.forget_keys(&id);
        let keys: Vec<PublicKey> =
            verified.trust.admins().values().flat_map(|admin| admin.keys.keys()).copied().collect();
        for key in &keys {
            sites.by_key.entry(*key).or_default().insert(id);
        }
        sites.keys.insert(id, keys);
        if let Some(sso) = verified.trust.sso() {
            sites.by_client.insert(id, &sso.provider);
        }
    }

    pub(crate) fn site(&self, id: &SiteId) -> Option<Arc<LiveSite>> {
        self.sites.read().by_id.get(id).cloned()
    }

    /// All sites in the order of their ids.
    pub(crate) fn all_sites(&self) -> Vec<Arc<LiveSite>> {
        self.sites.read().by_id.values().cloned().collect()
    }

    /// Whether a key belongs to an administrator of a site now. A removal from its fleet counts before the site has it.
    pub(crate) fn has_access(&self, site: &LiveSite, key: &PublicKey) -> bool {
        site.signatory(key).is_some_and(|who| !self.fleets.has_revoked(site, &who, Role::Viewer))
    }

    /// The sites where this key belongs to an administrator now.
    pub(crate) fn sites_of(&self, key: &PublicKey) -> Vec<Arc<LiveSite>> {
        self.some_sites_of(key, usize::MAX, |_| true)
    }

    /// At most `limit` of them that pass a filter. This spares a check of every site for each request of a fleet's people.
    pub(crate) fn some_sites_of(
        &self,
        key: &PublicKey,
        limit: usize,
        filter: impl Fn(&LiveSite) -> bool,
    ) -> Vec<Arc<LiveSite>> {
        let sites = self.sites.read();
        let ids = sites.by_key.get(key).into_iter().flatten();
        ids.filter_map(|id| sites.by_id.get(id))
            .filter(|site| filter(site) && self.has_access(site, key))
            .take(limit)
            .cloned()
            .collect()
    }

    /// Takes over what was just stored of a fleet, here and at the other instances.
    pub(crate) async fn fleet_changed(&self, fleet: Digest) -> Result<(), StoreError> {
        self.instance.iter().for_each(|instance| instance.tell(Note::Fleets));
        self.fleets.load(&self.store, fleet).await
    }

    /// The number of sites, of one org or in all.
    pub(crate) fn count(&self, org: Option<&Name>) -> usize {
        let sites = self.sites.read();
        match org {
            Some(org) => sites.by_id.values().filter(|site| site.scope().org() == org).count(),
            None => sites.by_id.len(),
        }
    }
}
