//! Loads, starts and removes sites.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use qb_model::SiteId;
use tracing::Instrument as _;

use crate::limits::{LOADING, LOADING_GROUP};
use crate::link::refresh;
use crate::outbox;
use crate::relay::Relay;
use crate::scope::Scope;
use crate::site::LiveSite;
use crate::site::trust::VerifiedSite;
use crate::site::views::StoredViews;
use crate::store::{Revision, SiteRow, StoreError, ViewRow};
use crate::this_instance::Note;

fn invalid(site: SiteId) -> String {
    format!("site {site} in the database does not verify")
}

impl Relay {
    /// Starts to serve a site: delivers its intents and fleet entries, and reads its views.
    pub(crate) fn start_site(
        self: &Arc<Self>,
        scope: Scope,
        verified: VerifiedSite,
        views: StoredViews,
    ) -> Arc<LiveSite> {
        let id = scope.site();
        let site = LiveSite::new(
            scope,
            verified,
            (self.public, self.instance.clone()),
            views,
            self.cancel.child_token(),
        );
        self.sites.write().by_id.insert(id, Arc::clone(&site));
        self.index(&site);
        self.tasks.spawn(outbox::run(Arc::clone(self), Arc::clone(&site)));
        self.tasks.spawn(refresh::refresh_views(Arc::clone(self), Arc::clone(&site)));
        self.tasks.spawn(crate::fleet::delivery::run(Arc::clone(self), Arc::clone(&site)));
        site
    }

    /// Makes a site here what it is in the database: starts it, brings it up to date, or ends it. All entries are verified.
    pub(crate) async fn load_site(self: &Arc<Self>, id: SiteId) -> Result<()> {
        let _registry = self.registry.lock().await;
        self.load(id).await
    }

    /// Verifies and starts the sites of the database that are not served yet, on all cores.
    pub(crate) async fn load_sites(self: &Arc<Self>) -> Result<()> {
        let _registry = self.registry.lock().await;
        let all = self.store.revisions().await?.into_iter().map(|(site, _)| site);
        let new = Vec::from_iter(all.filter(|site| self.site(site).is_none()));
        let groups =
            futures::stream::iter(Vec::from_iter(new.chunks(LOADING_GROUP).map(<[_]>::to_vec))).map(Ok);
        let load = |group| async move { self.start_stored(self.store.whole_sites(group).await?).await };
        groups.try_for_each_concurrent(LOADING, load).await
    }

    async fn load(self: &Arc<Self>, id: SiteId) -> Result<()> {
        let mut held = self.site(&id);
        let has =
            held.as_ref().map(|site| site.verified()).map(|has| (has.trust_length(), has.roster.last()));
        let mut row = self.store.site(id, has.unwrap_or_default()).await?;
        let made = row.as_ref().map(|row| row.revision.made);
        let is_removed = |site: &mut Arc<LiveSite>| {
            made.is_none() || site.revision().is_some_and(|own| Some(own.made) != made)
        };
        if let Some(removed) = held.take_if(is_removed) {
            self.end_site(&removed);
            row = self.store.site(id, (0, 0)).await?;
        }
        if let Some(site) = held.as_ref().filter(|_| row.as_ref().is_some_and(|row| row.is_behind)) {
            let failed = || format!("cannot repair what the database has lost of site {id}");
            site.repair(&self.store).await.with_context(failed)?;
            row = self.store.site(id, (0, 0)).await?;
        }
        let Some(row) = row else { return Ok(()) };
        let revision = row.revision;
        let site = match held {
            Some(site) => site.adopt(row).await.map(|()| site).with_context(|| invalid(id))?,
            None => return self.start_stored(vec![(id, row, self.store.views(id, 0).await?)]).await,
        };
        self.index(&site);
        self.finish_loading(&site, revision).await
    }

    /// Verifies and starts sites of the database that are not served yet.
    async fn start_stored(self: &Arc<Self>, rows: Vec<(SiteId, SiteRow, Vec<ViewRow>)>) -> Result<()> {
        let verify = |(id, row, stored): (SiteId, SiteRow, Vec<ViewRow>)| {
            let (mut verified, views) = (
                VerifiedSite::verify(&row.charter, &row.trust).with_context(|| invalid(id))?,
                StoredViews::default(),
            );
            verified.load_roster(row.roster).with_context(|| invalid(id))?;
            views.store_rows(stored);
            Ok((Scope::new(row.org, id), verified, views, row.revision))
        };
        let verified =
            tokio::task::spawn_blocking(move || rows.into_iter().map(verify).collect::<Result<Vec<_>>>());
        for (scope, verified, views, revision) in verified.await?? {
            self.finish_loading(&self.start_site(scope, verified, views), revision).await?;
        }
        Ok(())
    }

    async fn finish_loading(&self, site: &LiveSite, revision: Revision) -> Result<()> {
        if let Some(instance) = &self.instance {
            site.set_elsewhere(self.store.presence(site.id(), instance.id).await?);
        }
        site.set_revision(revision);
        Ok(())
    }

    /// Stops serving a site that is no longer in the database.
    fn end_site(&self, site: &LiveSite) {
        let id = site.id();
        let mut sites = self.sites.write();
        sites.by_id.remove(&id);
        sites.forget_keys(&id);
        drop(sites);
        site.mark_removed();
        self.packages.forget(id);
    }

    /// Deletes all that the relay has of a site, and ends its links. Its owners can register it again.
    pub(crate) async fn remove_site(self: &Arc<Self>, site: Arc<LiveSite>) -> Result<(), StoreError> {
        let relay = Arc::clone(self);
        let removal = async move {
            let _registry = relay.registry.lock().await;
            if site.is_removed() {
                return Ok(());
            }
            let id = site.id();
            let listing = relay.fleets.matching(|fleet| fleet.log().sites().contains_key(&id));
            relay.store.remove_site(id, listing.iter().map(|fleet| fleet.id).collect()).await?;
            relay.end_site(&site);
            site.tell(Note::Site);
            tracing::info!(site = %id, org = %site.scope().org(), "the site {} was removed", site.name);
            Ok(())
        };
        // In a task of its own, so that database and memory agree even if the client goes away meanwhile.
        self.tasks.spawn(removal.in_current_span()).await.unwrap_or(Err(StoreError::Lost))
    }
}
