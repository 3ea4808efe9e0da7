//! Implements [`qb_portal::Site`], the API of a site, for an agent. It reads this node's copy of the state
//! and asks other members for the rest.

mod bundle_list;
mod gather;
mod join;
mod login;
mod signed_state;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use qb_model::Name;
use qb_model::attest::Attestation;
use qb_model::history::Period;
use qb_model::intent::Intent;
use qb_model::plan::why;
use qb_model::sso::Person;
use qb_portal::KeyRights;
use qb_portal::site::{Answer, IntentKey, LoginExpected, LoginOk, Site, SiteNames, Upload};
use qb_portal::tunnel::Upgrading;
use qb_portal::view::{
    AdminView, AlertView, AuditExport, BundleProgress, BundleView, ClusterView, DownloadRequest,
    DownloadView, Event, Head, HistoryView, IntentView, NodeView, PlanRequest, PlanView, PreflightRequest,
    PreflightRun, PreflightView, Problem, RecoveryView, RestoreView, SiteView, StoredBackupView, TokenView,
};
use qb_portal::view::{
    AlertRulesView, BackupTargetsView, ChannelView, ServiceLogView, SsoLogin, WorkloadsView,
};

use super::plan::Planner;
use super::{intents, metrics};
use crate::api::services::Services;
use crate::monitor::board;
use crate::site::clocks::await_recent_head;
use crate::site::{epochs, read_index};
use crate::software::bundles;
use crate::uplink::receipts::Receipts;

/// Most intents in one list.
const MAX_LIST: usize = 100;

/// The API of the site as one agent serves it.
pub struct AgentSite {
    /// The parts of the agent that answer.
    pub with: Arc<Services>,
    /// For a relay's link: the intents that arrive here get a receipt.
    pub receipts: Option<Arc<Receipts>>,
    /// The keys of invited people that wait for an owner.
    pub join_requests: Arc<qb_portal::join::Mailbox>,
}

#[async_trait]
impl Site for AgentSite {
    fn names(&self) -> Option<SiteNames> {
        let state = self.with.node.site();
        Some(SiteNames { id: state.site(), name: state.name().clone() })
    }

    fn key_rights(&self, login: &LoginOk) -> Option<KeyRights> {
        match login.sso {
            Some(_) => self.sso_person(login).as_ref().map(KeyRights::from),
            None => self.reader(&login.key).map(|(_, rights)| rights),
        }
    }

    fn sso_person(&self, login: &LoginOk) -> Option<Person> {
        self.person(&login.sso.as_ref()?.credential).ok()
    }

    fn sso_logins(&self, site: Option<&str>) -> Vec<SsoLogin> {
        let state = self.with.node.site();
        let is_meant =
            site.is_none_or(|text| text == state.site().to_string() || text == state.name().as_str());
        Vec::from_iter(state.trust().sso().filter(|_| is_meant).map(|sso| SsoLogin::from(&sso.provider)))
    }

    fn join_host(&self) -> Option<&dyn qb_portal::join::JoinHost> {
        Some(self)
    }

    async fn catch_up(&self) -> Answer<()> {
        let remedy = "`qb site status` shows the voters; without `consistency` you read this node's own copy";
        read_index::catch_up(&self.with.node)
            .await
            .map_err(|why| Problem::unavailable("A linearizable read", why, remedy))
    }

    async fn fleet_sync(&self, body: Bytes) -> Answer<Bytes> {
        super::fleet_sync::answer(&self.with, &body).await
    }

    async fn fleet_copy(&self, offset: u64) -> Answer<qb_portal::view::FleetCopyView> {
        super::fleet_sync::copy(&self.with, offset).await
    }

    async fn fleet_bundle(&self, digest: qb_model::Digest, offset: u64) -> Answer<Upload> {
        bundles::push::send_of_fleet(&self.with.bundles, &digest, offset).await
    }

    async fn sites(&self) -> Answer<Vec<SiteView>> {
        Ok(vec![self.site().await?])
    }

    async fn site(&self) -> Answer<SiteView> {
        let state = self.with.node.site();
        let door = self.door();
        let elsewhere = self.with.node.admission.founded_elsewhere().is_some();
        let mut view = self.with_data(true, |data| data.site(door)).await;
        view.founded |= elsewhere;
        if let Some(waits) = view.waiting_on.iter_mut().find(|waits| waits.code == "site.leader")
            && let Some(found) = self.with.node.finding()
        {
            found.explain(waits, view.door.host.as_str());
        }
        view.waiting_on.extend(self.with.uplinks.waiting_on());
        view.waiting_on.extend(self.state_differs());
        view.waiting_on.extend(state.observing().map(|since| why::restored(state.name().as_str(), since)));
        view.waiting_on.extend(self.with.clocks.waiting_on(&state, self.with.node.site_now()));
        view.waiting_on.extend(why::signing::all(&state));
        Ok(view)
    }

    async fn nodes(&self) -> Answer<Vec<NodeView>> {
        Ok(self.with_data(true, |data| data.nodes()).await)
    }

    async fn node(&self, name: &str) -> Answer<NodeView> {
        NodeView::find(&self.nodes().await?, name)
    }

    async fn clusters(&self) -> Answer<Vec<ClusterView>> {
        Ok(self.with_data(false, |data| data.clusters()).await)
    }

    async fn cluster(&self, name: &Name) -> Answer<ClusterView> {
        let found = self.with_data(false, |data| data.state.cluster(name).map(|c| data.cluster(c))).await;
        found.ok_or_else(|| {
            let state = self.with.node.site();
            let known: Vec<&str> = state.clusters().keys().map(Name::as_str).collect();
            Problem::not_found("cluster", name.as_str(), &known, "qb cluster list")
        })
    }

    async fn admins(&self) -> Answer<Vec<AdminView>> {
        Ok(self.with_data(false, |data| data.admins()).await)
    }

    async fn tokens(&self) -> Answer<Vec<TokenView>> {
        Ok(self.with_data(false, |data| data.tokens()).await)
    }

    async fn bundles(&self) -> Answer<Vec<BundleView>> {
        Ok(bundle_list::views(&self.with).await)
    }

    async fn manifests(&self) -> Answer<Vec<qb_portal::view::ManifestView>> {
        Ok(bundle_list::manifests(&self.with).await)
    }

    async fn backups(&self) -> Answer<Vec<StoredBackupView>> {
        Ok(super::standing::backups(&self.with).await)
    }

    async fn alert_channels(&self) -> Answer<Vec<ChannelView>> {
        Ok(super::standing::channels(&self.with).await)
    }

    async fn backup_targets(&self) -> Answer<BackupTargetsView> {
        Ok(super::standing::targets(&self.with).await)
    }

    async fn volume_backups(&self) -> Answer<qb_portal::view::VolumeBackupsView> {
        Ok(self.with.volumes.site_view().await)
    }

    async fn care(&self) -> Answer<qb_portal::view::CareView> {
        Ok(self.with_data(false, |data| data.policies()).await)
    }

    async fn access(&self) -> Answer<qb_portal::view::AccessView> {
        Ok(self.with_data(false, |data| data.access()).await)
    }

    async fn alert_rules(&self) -> Answer<AlertRulesView> {
        Ok(super::standing::rules(&self.with.node.site(), self.with.node.site_now()))
    }

    async fn workloads(&self, cluster: &Name) -> Answer<WorkloadsView> {
        self.cluster(cluster).await?;
        super::inspection::workloads(&self.with.node, cluster, self.receipts.is_some()).await
    }

    async fn node_logs(&self, name: &str) -> Answer<Vec<ServiceLogView>> {
        super::inspection::logs(&self.with.node, self.node(name).await?.id).await
    }

    async fn bundle_file(&self, digest: qb_model::Digest) -> Answer<Upload> {
        bundles::push::send(&self.with.bundles, &digest, 0).await
    }

    async fn head(&self) -> Answer<Head> {
        await_recent_head(&self.with.node).await;
        Ok(self.with_data(false, |data| data.head()).await)
    }

    async fn attestation(&self) -> Answer<Attestation> {
        crate::site::attestation::document(&self.with.attestor).await
    }

    async fn charter(&self) -> Answer<String> {
        String::from_utf8(self.with.node.enrolment.charter.clone())
            .map_err(|_| Problem::internal("the charter is not text"))
    }

    async fn backup(&self) -> Answer<Upload> {
        Ok(Upload::of(epochs::backup(&self.with.epochs).await?))
    }

    async fn state(&self, known_log: Option<qb_model::Digest>) -> Answer<Upload> {
        signed_state::for_reader(&self.with, known_log).await.map(Upload::of)
    }

    async fn recovery(&self) -> Answer<RecoveryView> {
        Ok(epochs::view(&self.with.epochs).await)
    }

    async fn take_backup(&self, backup: Bytes) -> Answer<RestoreView> {
        epochs::stage_backup(&self.with.epochs, backup.to_vec()).await
    }

    async fn submit(&self, envelope: Bytes, wait: Duration) -> Answer<IntentView> {
        if let Some(receipts) = &self.receipts {
            receipts.expect(&envelope);
        }
        // This runs in a task of its own: a client that disconnects does not interrupt it.
        let with = self.with.clone();
        let task = tokio::spawn(async move { intents::submit(&with, envelope.to_vec(), wait).await });
        task.await.unwrap_or_else(|_| Err(Problem::internal("submitting the intent was interrupted")))
    }

    async fn intent(&self, key: IntentKey, wait: Duration) -> Answer<IntentView> {
        let find = |state: &qb_model::state::SiteState| match &key {
            IntentKey::Digest(digest) => state
                .replay()
                .get(digest)
                .map(|e| e.digest)
                .or_else(|| state.audit().iter().find(|r| r.digest == *digest).map(|r| r.digest))
                .or_else(|| state.intents().contains_key(digest).then_some(*digest)),
            IntentKey::Id(id) => {
                let judged = state.replay().entries().filter(|e| e.id == *id).map(|e| (e.index, e.digest));
                let open = state.pending().iter().filter(|(_, o)| o.id == *id).map(|(d, o)| (o.index, *d));
                judged.chain(open).max().map(|(_, digest)| digest)
            }
        };
        self.with.node.wait_state(wait, |s| find(s).is_some()).await;
        let state = self.with.node.site();
        let board = board::latest(&self.with.node).await;
        let shown = match &key {
            IntentKey::Digest(digest) => digest.to_string(),
            IntentKey::Id(id) => id.to_string(),
        };
        find(&state)
            .and_then(|digest| intents::of_digest(&self.with.node, &state, &board, &digest))
            .ok_or_else(|| Problem::not_found::<&str>("intent", &shown, &[], "qb intent list"))
    }

    async fn intents(&self) -> Answer<Vec<IntentView>> {
        let state = self.with.node.site();
        let board = board::latest(&self.with.node).await;
        let now = self.with.node.site_now();
        Ok(intents::latest(&state, &board, now, MAX_LIST))
    }

    async fn plan(&self, request: PlanRequest) -> Answer<PlanView> {
        let intent = Intent::parse(request.payload.as_bytes())
            .map_err(|e| Problem::malformed("payload", e, "send the payload that `qb` would sign"))?;
        super::first_reports::for_plan(&self.with.node, &intent.action).await;
        let mut view = self
            .with_data(false, |data| {
                let (state, board, raft, now) = (data.state, data.board, data.raft, data.now);
                Planner { state, board, raft, head: data.head(), now }.plan(&intent)
            })
            .await;
        super::addon_removal::complete(&self.with.node, &intent.action, &mut view).await;
        super::adoption::complete(&self.with.node, &intent.action, &mut view).await;
        if view.rejected.is_none() {
            // All wait for other nodes, so they run side by side.
            let (software, edits, ()) = tokio::join!(
                super::upgrade_plan::lines(&self.with, &intent.action),
                super::manual_edits::lines(&self.with.node, &intent.action),
                super::drain_plan::complete(&self.with.node, &intent.action, &mut view)
            );
            view.changes.extend(software.into_iter().chain(edits));
        }
        Ok(view)
    }

    async fn preflight(&self, request: PreflightRequest) -> Answer<PreflightView> {
        super::preflight::on_demand(&self.with.preflight, request).await
    }

    async fn preflights(&self) -> Answer<Vec<PreflightRun>> {
        Ok(super::preflight::list(&self.with.preflight).await)
    }

    async fn preflight_run(&self, run: &str) -> Answer<PreflightView> {
        super::preflight::show(&self.with.preflight, run).await
    }

    async fn push_bundle(&self, upload: Upload) -> Answer<BundleView> {
        let digest = bundles::push::receive(&self.with.bundles, upload).await?;
        let state = self.with.node.site();
        let keys = bundles::publishers(&self.with.node);
        let head = self.with.bundles.store.head(&digest).ok().flatten();
        head.and_then(|(head, size)| bundle_list::bundle_view(&head, size, &keys, &state))
            .ok_or_else(|| Problem::internal("the bundle cannot be read back"))
    }

    async fn push_bundle_piece(
        &self,
        digest: qb_model::Digest,
        piece: Bytes,
        is_local: bool,
    ) -> Answer<BundleProgress> {
        if let Some(progress) = bundles::pieces::receive(&self.with.bundles, digest, piece, is_local).await? {
            return Ok(progress);
        }
        let unreadable = || Problem::internal("the bundle cannot be read back");
        let (head, size) = self.with.bundles.store.head(&digest).ok().flatten().ok_or_else(unreadable)?;
        let (keys, state) = (bundles::publishers(&self.with.node), self.with.node.site());
        let bundle = bundle_list::bundle_view(&head, size, &keys, &state).ok_or_else(unreadable)?;
        Ok(BundleProgress { begun: true, stored: 0, missing: Vec::new(), bundle: Some(bundle) })
    }

    async fn downloadable(&self) -> Answer<Vec<qb_portal::view::DownloadableView>> {
        bundles::catalogue::downloadable(&self.with.node.config)
    }

    async fn download(&self, request: DownloadRequest) -> Answer<DownloadView> {
        bundles::releases::request(&self.with.bundles, &request)
    }

    async fn events(&self, after: Option<u64>) -> Answer<BoxStream<'static, Event>> {
        let (stored, live) = self.with.node.events.listen(after);
        let live = futures::stream::unfold(live, |mut live| async move {
            live.recv().await.ok().map(|event| (event, live))
        });
        Ok(futures::stream::iter(stored).chain(live).boxed())
    }

    async fn audit(&self, from: u64, limit: u32) -> Answer<AuditExport> {
        await_recent_head(&self.with.node).await;
        self.audit_export(from, limit, false).await
    }

    async fn audit_archive(&self, from: u64, limit: u32) -> Answer<AuditExport> {
        await_recent_head(&self.with.node).await;
        self.audit_export(from, limit, true).await
    }

    async fn alerts(&self) -> Answer<Vec<AlertView>> {
        Ok(self.alert_views().await)
    }

    async fn node_history(&self, name: &str, period: Period) -> Answer<HistoryView> {
        // Only members have a history, so nodes that wait for admission are not needed.
        let node = NodeView::find(&self.with_data(false, |data| data.nodes()).await, name)?;
        self.history_of(Some((node.id, node.name)), period).await
    }

    async fn history(&self, period: Period) -> Answer<HistoryView> {
        self.history_of(None, period).await
    }

    async fn metrics(&self) -> Answer<String> {
        Ok(self.collect_metrics(metrics::Endpoint::Api).await.into_text())
    }

    async fn tunnel(&self, cluster: &Name, _: Option<LoginOk>, io: Upgrading) -> Answer<()> {
        // Any session may open a tunnel: the grant inside names the admin, and is verified where the tunnel
        // ends.
        crate::cluster::tunnel::accept(&self.with.tunnels, cluster, io).await
    }

    async fn verify_login(&self, envelope: Bytes, expected: LoginExpected) -> Answer<LoginOk> {
        self.log_in(&envelope, &expected).await
    }

    fn session_alive(&self, login: &LoginOk) -> bool {
        if login.sso.is_some() {
            return self.sso_person(login).is_some();
        }
        self.reader(&login.key)
            .is_some_and(|(admin, rights)| admin == login.admin && rights.role == Some(login.role))
    }
}
