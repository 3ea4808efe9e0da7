//! Implements [`qb_portal::Site`] for the relay. Each method answers from what the relay holds, or asks the site over its link.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use qb_model::Name;
use qb_model::attest::Attestation;
use qb_model::history::Period;
use qb_model::sso::Person;
use qb_portal::paths;
use qb_portal::tunnel::Upgrading;
use qb_portal::view::{
    AdminView, AlertView, AuditExport, BundleProgress, BundleView, ClusterView, DownloadRequest,
    DownloadView, Event, Head, HistoryView, IntentView, NodeView, PackagesView, PlanRequest, PlanView,
    PreflightRequest, PreflightRun, PreflightView, Problem, SiteView, TokenView,
};
use qb_portal::view::{
    AlertRulesView, BackupTargetsView, ChannelView, SsoLogin, StoredBackupView, WorkloadsView,
};
use qb_portal::{Answer, IntentKey, KeyRights, LoginExpected, LoginOk, Site, SiteNames, Upload};

use super::rights::identity;
use super::{DoorSession, RelayDoor, intents, login, quota, reads, sso_login, tunnel};
use crate::limits::{ANSWER_BYTES, ASK, ASK_LONG, EVENT_STREAMS, PUSH, PUSH_BYTES};
use crate::link::request::{self, LinkRequest, SiteAnswer};
use crate::signed_copies;
use crate::site::views::ViewKind;
use crate::site::{LiveSite, enrolment};

#[async_trait]
impl Site for RelayDoor {
    fn names(&self) -> Option<SiteNames> {
        let site = self.site().ok()?;
        Some(SiteNames { id: site.id(), name: site.name.clone() })
    }

    fn scoped(&self, login: &LoginOk, site: Option<&str>) -> Answer<Option<Arc<dyn Site>>> {
        let site = site.map(|text| self.site_of(login, text)).transpose()?;
        if let Some(site) = &site {
            quota::request(&self.relay, site)?;
        }
        let session = Some(DoorSession { login: login.clone(), site });
        Ok(Some(Arc::new(Self { relay: Arc::clone(&self.relay), session })))
    }

    fn key_rights(&self, login: &LoginOk) -> Option<KeyRights> {
        self.rights(login)
    }

    fn sso_person(&self, login: &LoginOk) -> Option<Person> {
        let session = login.sso.as_ref()?;
        if let Ok(site) = self.site() {
            return site.sso_person(&session.credential).ok();
        }
        let people = self.relay.sso_sites(session, |site| site.is_in_org_of(session));
        people.map(|(_, person)| person).max_by_key(|person| person.role)
    }

    fn sso_logins(&self, site: Option<&str>) -> Vec<SsoLogin> {
        sso_login::providers(&self.relay, site)
    }

    fn sessions(&self) -> Option<Arc<dyn qb_portal::session::SessionStore>> {
        Some(self.relay.sessions.clone())
    }

    fn orgs(&self) -> Option<&dyn qb_portal::Orgs> {
        Some(self)
    }

    fn join_host(&self) -> Option<&dyn qb_portal::join::JoinHost> {
        Some(self)
    }

    fn event_streams(&self) -> usize {
        EVENT_STREAMS
    }

    async fn sites(&self) -> Answer<Vec<SiteView>> {
        let Some(login) = self.login() else { return Ok(Vec::new()) };
        Ok(self.site_views(login).await)
    }

    async fn site(&self) -> Answer<SiteView> {
        reads::site(self.site()?).await
    }

    async fn nodes(&self) -> Answer<Vec<NodeView>> {
        reads::nodes(self.site()?).await
    }

    async fn node(&self, name: &str) -> Answer<NodeView> {
        NodeView::find(&reads::nodes(self.site()?).await?, name)
    }

    async fn clusters(&self) -> Answer<Vec<ClusterView>> {
        Ok(reads::view(self.site()?, ViewKind::Clusters).await?.value)
    }

    async fn cluster(&self, name: &Name) -> Answer<ClusterView> {
        let all = self.clusters().await?;
        let known: Vec<String> = all.iter().map(|cluster| cluster.name.to_string()).collect();
        let none = || Problem::not_found("cluster", name.as_str(), &known, "qb cluster list");
        all.into_iter().find(|cluster| cluster.name == *name).ok_or_else(none)
    }

    async fn admins(&self) -> Answer<Vec<AdminView>> {
        Ok(reads::admins(self.site()?))
    }

    async fn bundles(&self) -> Answer<Vec<BundleView>> {
        Ok(reads::view(self.site()?, ViewKind::Bundles).await?.value)
    }

    async fn head(&self) -> Answer<Head> {
        let site = self.site()?;
        if site.is_unfounded() && site.links.gateway().is_none() && !site.knocks.is_empty() {
            // Nodes wait to found the site, whose history begins with its charter.
            return Ok(reads::beginning(site));
        }
        Ok(reads::view(site, ViewKind::Head).await?.value)
    }

    async fn attestation(&self) -> Answer<Attestation> {
        reads::attestation(&self.relay.store, self.site()?).await
    }

    async fn charter(&self) -> Answer<String> {
        reads::charter(self.site()?)
    }

    async fn enrolment(&self) -> Answer<String> {
        self.site()?.load_views().await;
        enrolment::enrolment(self.site()?)
    }

    async fn packages(&self) -> Answer<PackagesView> {
        self.relay.packages.view(self.site()?, &self.relay.settings().config.url).await
    }

    async fn submit(&self, envelope: Bytes, wait: Duration) -> Answer<IntentView> {
        intents::submit(&self.relay, self.site()?, envelope, wait).await
    }

    async fn intent(&self, key: IntentKey, wait: Duration) -> Answer<IntentView> {
        intents::intent(&self.relay, self.site()?, key, wait).await
    }

    async fn intents(&self) -> Answer<Vec<IntentView>> {
        intents::intents(&self.relay, self.site()?).await
    }

    async fn plan(&self, request: PlanRequest) -> Answer<PlanView> {
        let site = self.site()?;
        let question = LinkRequest::json(paths::plan(&site.id().to_string()), &request);
        request::fetch(site, question, ASK_LONG).await
    }

    async fn preflight(&self, request: PreflightRequest) -> Answer<PreflightView> {
        let site = self.site()?;
        let question = LinkRequest::json(paths::preflight(&site.id().to_string()), &request);
        request::fetch(site, question, ASK_LONG).await
    }

    async fn preflights(&self) -> Answer<Vec<PreflightRun>> {
        let site = self.site()?;
        request::fetch(site, LinkRequest::get(paths::preflight(&site.id().to_string())), ASK).await
    }

    async fn preflight_run(&self, run: &str) -> Answer<PreflightView> {
        let site = self.site()?;
        request::fetch(site, LinkRequest::get(paths::preflight_run(&site.id().to_string(), run)), ASK).await
    }

    async fn push_bundle(&self, mut upload: Upload) -> Answer<BundleView> {
        let site = self.site()?;
        let large = || {
            let remedy = "upload it at a door of the site: qb --door https://ADDRESS:8443 bundle push FILE";
            let mut problem = Problem::too_large("A bundle that goes through a relay", PUSH_BYTES as u64);
            problem.remedy = Some(remedy.to_owned());
            problem
        };
        if upload.length.is_some_and(|length| length > PUSH_BYTES as u64) {
            return Err(large());
        }
        let mut file = Vec::new();
        while let Some(piece) = upload.body.next().await {
            let piece = piece?;
            if file.len() + piece.len() > PUSH_BYTES {
                return Err(large());
            }
            file.extend_from_slice(&piece);
        }
        let (path, file) = (paths::bundles(&site.id().to_string()), Bytes::from(file));
        request::fetch(site, LinkRequest::post(path, "application/octet-stream", file), PUSH).await
    }

    async fn push_bundle_piece(
        &self,
        digest: qb_model::Digest,
        piece: Bytes,
        _is_local: bool,
    ) -> Answer<BundleProgress> {
        let site = self.site()?;
        let path = paths::bundle_file(&site.id().to_string(), &digest.to_string());
        request::fetch(site, LinkRequest::post(path, "application/octet-stream", piece), PUSH).await
    }

    async fn downloadable(&self) -> Answer<Vec<qb_portal::view::DownloadableView>> {
        ask(self.site()?, paths::downloads).await
    }

    async fn download(&self, request: DownloadRequest) -> Answer<DownloadView> {
        let site = self.site()?;
        let question = LinkRequest::json(paths::downloads(&site.id().to_string()), &request);
        request::fetch(site, question, ASK_LONG).await
    }

    async fn events(&self, after: Option<u64>) -> Answer<BoxStream<'static, Event>> {
        let (site, login) = (Arc::clone(self.site()?), self.login().cloned());
        let slot = quota::event_stream(&self.relay, &site)?;
        let events = site.events.after(after);
        let (session_end, closing) = (self.relay.sessions.current_end(), self.relay.closing.clone());
        let revoked = async move {
            let mut changes = site.subscribe();
            // The stream ends as soon as the key is revoked, even if the session remains valid for other sites.
            let has_role =
                |login: &LoginOk| identity(&site, login).is_some_and(|who| who.rights.role.is_some());
            while login.as_ref().is_some_and(has_role) && changes.changed().await.is_ok() {}
        };
        let ended = async move {
            let _slot = slot;
            tokio::select! {
                () = revoked => {}
                () = session_end.cancelled() => {}
                () = closing.cancelled() => {}
            }
        };
        Ok(events.take_until(Box::pin(ended)).boxed())
    }

    async fn audit(&self, from: u64, limit: u32) -> Answer<AuditExport> {
        signed_copies::audit(&self.relay.store, self.site()?, from, limit).await
    }

    async fn audit_archive(&self, from: u64, limit: u32) -> Answer<AuditExport> {
        signed_copies::audit_archive(&self.relay.store, self.site()?, from, limit).await
    }

    async fn manifests(&self) -> Answer<Vec<qb_portal::view::ManifestView>> {
        signed_copies::manifests(&self.relay.store, self.site()?).await
    }

    async fn state(&self, known_log: Option<qb_model::Digest>) -> Answer<Upload> {
        let site = self.site()?;
        let file = crate::state_copy::read(&self.relay.store, site, known_log).await?;
        if file.length.is_some_and(|length| length <= ANSWER_BYTES as u64) {
            // A slow client then holds no stream of the link.
            return Ok(Upload::of(request::collect(file, ANSWER_BYTES).await?));
        }
        quota::count_download(&self.relay, site, file)
    }

    async fn tokens(&self) -> Answer<Vec<TokenView>> {
        let site = self.site()?;
        request::fetch(site, LinkRequest::get(paths::tokens(&site.id().to_string())), ASK).await
    }

    async fn alerts(&self) -> Answer<Vec<AlertView>> {
        reads::alerts(&self.relay, self.site()?).await
    }

    async fn node_history(&self, name: &str, period: Period) -> Answer<HistoryView> {
        ask(self.site()?, |site| format!("{}?period={}", paths::node_history(site, name), period.word()))
            .await
    }

    async fn history(&self, period: Period) -> Answer<HistoryView> {
        ask(self.site()?, |site| format!("{}?period={}", paths::history(site), period.word())).await
    }

    async fn care(&self) -> Answer<qb_portal::view::CareView> {
        ask(self.site()?, paths::care).await
    }

    async fn access(&self) -> Answer<qb_portal::view::AccessView> {
        ask(self.site()?, paths::access).await
    }

    async fn alert_rules(&self) -> Answer<AlertRulesView> {
        ask(self.site()?, paths::alert_rules).await
    }

    async fn backups(&self) -> Answer<Vec<StoredBackupView>> {
        ask(self.site()?, paths::backups).await
    }

    async fn alert_channels(&self) -> Answer<Vec<ChannelView>> {
        let mut channels: Vec<ChannelView> = ask(self.site()?, paths::alert_channels).await?;
        crate::notify::add_failures(&self.relay, self.site()?, &mut channels).await?;
        Ok(channels)
    }

    async fn backup_targets(&self) -> Answer<BackupTargetsView> {
        ask(self.site()?, paths::backup_targets).await
    }

    async fn fleet_copy(&self, offset: u64) -> Answer<qb_portal::view::FleetCopyView> {
        let site = self.site()?;
        request::fetch(site, LinkRequest::get(paths::fleet_copy(&site.id().to_string(), offset)), ASK_LONG)
            .await
    }

    async fn fleet_bundle(&self, digest: qb_model::Digest, offset: u64) -> Answer<Upload> {
        let site = self.site()?;
        let path = paths::fleet_bundle_at_site(&site.id().to_string(), &digest.to_string(), offset);
        // It is passed on as it arrives, and `qb` stops at the size that the signed manifest names.
        quota::count_download(&self.relay, site, request::download(site, path, usize::MAX).await?)
    }

    async fn volume_backups(&self) -> Answer<qb_portal::view::VolumeBackupsView> {
        ask(self.site()?, paths::volume_backups).await
    }

    async fn workloads(&self, cluster: &Name) -> Answer<WorkloadsView> {
        ask(self.site()?, |site| paths::workloads(site, cluster.as_str())).await
    }

    async fn metrics(&self) -> Answer<String> {
        let site = self.site()?;
        let mut own = qb_notify::Metrics::default();
        own.gauge("qb_relay_link", "1 if the site is connected to the relay.")
            .set(&[("site", site.name.as_str())], f64::from(site.links.gateway().is_some()));
        let own = own.into_text();
        let question = LinkRequest::get(paths::metrics(&site.id().to_string()));
        match request::send_to_site(site, &question, ASK).await {
            SiteAnswer::Response(response) if response.status.is_success() => {
                Ok(own + &String::from_utf8_lossy(&response.body))
            }
            _ => Ok(own),
        }
    }

    async fn tunnel(&self, cluster: &Name, login: Option<LoginOk>, io: Upgrading) -> Answer<()> {
        let login = login.ok_or_else(|| Problem::unauthorized("A tunnel needs a session."))?;
        tunnel::open_tunnel(&self.relay, self.site()?, cluster, login, io).await
    }

    async fn verify_login(&self, envelope: Bytes, expected: LoginExpected) -> Answer<LoginOk> {
        // Another instance may have created the key's fleet a moment ago.
        if self.relay.instance.is_some()
            && let Err(error) = self.relay.fleets.load_changed(&self.relay.store).await
        {
            tracing::warn!(%error, "cannot check for changes of fleets");
        }
        login::verify(&self.relay, &envelope, &expected).await
    }

    /// Valid as long as the key belongs to an administrator of any site or fleet, or the session's org accepts its single
    /// sign-on. Each request checks the site or fleet that it names.
    fn session_alive(&self, login: &LoginOk) -> bool {
        if let Some(session) = &login.sso {
            return self.relay.accepts(session);
        }
        !self.relay.some_sites_of(&login.key, 1, |_| true).is_empty()
            || !self.relay.fleets.matching(|fleet| fleet.knows(&login.key)).is_empty()
    }
}

/// Reads from the site itself what the relay does not remember. `path` gets the site's id.
async fn ask<T: serde::de::DeserializeOwned>(
    site: &Arc<LiveSite>,
    path: impl FnOnce(&str) -> String,
) -> Answer<T> {
    request::fetch(site, LinkRequest::get(path(&site.id().to_string())), ASK).await
}
