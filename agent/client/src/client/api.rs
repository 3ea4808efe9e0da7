//! The requests of a site's API as functions.

use std::time::Duration;

use bytes::Bytes;
use qb_model::attest::Attestation;
use qb_model::limits::ATTESTATION_BYTES;
use qb_model::preflight::Finding;
use qb_model::{Digest, Name, SiteId};
use qb_portal::error::code;
use qb_portal::limits::UPLOAD_ANSWER;
use qb_portal::paths;
use qb_portal::view::{
    AdminView, AlertView, AuditExport, BundleView, ClusterView, DownloadRequest, DownloadView, Head,
    IntentView, NodeView, PlanRequest, PlanView, PreflightRequest, PreflightRun, PreflightView, RecoveryView,
    RestoreView, SiteView, StoredBackupView, TokenView,
};
use qb_portal::view::{AlertRulesView, BackupTargetsView, ChannelView, ServiceLogView, WorkloadsView};

use crate::error::{Error, Exit};

use super::Client;
use super::connect::Outgoing;
use super::sse::Events;

/// The number of records in one page of the audit log.
const PAGE: u32 = 500;
/// The largest number of records that are read into memory.
const RECORDS: usize = 5_000_000;

/// Adds a remedy if a bundle could not be sent through a relay. If the site itself refused, its own remedy stays.
pub fn suggest_direct_push(error: Error) -> Error {
    match error.exit {
        Exit::Unreachable | Exit::Failed => error.remedy(
            "send it to a machine of the site directly: qb --door https://ADDRESS:8443 bundle push FILE",
        ),
        _ => error,
    }
}

/// The API of one site.
#[derive(Debug)]
pub struct Api {
    /// The client.
    pub client: Client,
    /// The site's id, for paths.
    pub site: String,
}

impl Api {
    /// The API of a site.
    pub fn new(client: Client, site: SiteId) -> Self {
        Self { client, site: site.to_string() }
    }

    /// The site.
    ///
    /// # Errors
    /// The site cannot be reached, or answers with an error.
    pub async fn site(&self) -> Result<SiteView, Error> {
        self.client.get(&paths::site(&self.site)).await
    }
    /// The head of the site's log.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn head(&self) -> Result<Head, Error> {
        self.client.get(&paths::head(&self.site)).await
    }
    /// The state that voters signed, not verified yet.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn attestation(&self) -> Result<Attestation, Error> {
        self.client.get_bounded(&paths::attestation(&self.site), ATTESTATION_BYTES).await
    }
    /// A backup of the site, not verified yet.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn backup(&self) -> Result<Bytes, Error> {
        self.client.download(&paths::backup(&self.site), qb_model::backup::MAX_BYTES).await
    }
    /// Sends a backup to restore from.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn send_backup(&self, backup: Bytes) -> Result<RestoreView, Error> {
        self.client.send(&paths::backup(&self.site), "application/octet-stream", backup).await
    }
    /// The plan of a recovery.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn recovery(&self) -> Result<RecoveryView, Error> {
        self.client.get(&paths::recovery(&self.site)).await
    }
    /// All nodes.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn nodes(&self) -> Result<Vec<NodeView>, Error> {
        let mut nodes: Vec<NodeView> = self.client.get(&paths::nodes(&self.site)).await?;
        nodes.iter_mut().for_each(compute_words);
        Ok(nodes)
    }
    /// All clusters.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn clusters(&self) -> Result<Vec<ClusterView>, Error> {
        self.client.get(&paths::clusters(&self.site)).await
    }
    /// A cluster.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn cluster(&self, name: &Name) -> Result<ClusterView, Error> {
        self.client.get(&paths::cluster(&self.site, name.as_str())).await
    }
    /// All admins.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn admins(&self) -> Result<Vec<AdminView>, Error> {
        self.client.get(&paths::admins(&self.site)).await
    }
    /// Join tokens that have not ended.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn tokens(&self) -> Result<Vec<TokenView>, Error> {
        self.client.get(&paths::tokens(&self.site)).await
    }
    /// The copies of clusters' backups.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn backups(&self) -> Result<Vec<StoredBackupView>, Error> {
        self.client.get(&paths::backups(&self.site)).await
    }
    /// Schedule and targets of backups. Errors: see [`Api::site`].
    pub async fn backup_targets(&self) -> Result<BackupTargetsView, Error> {
        self.client.get(&paths::backup_targets(&self.site)).await
    }
    /// The backups of volumes, and their repositories. Errors: see [`Api::site`].
    pub async fn volume_backups(&self) -> Result<qb_portal::view::VolumeBackupsView, Error> {
        self.client.get(&paths::volume_backups(&self.site)).await
    }

    /// The channels for alerts.
    pub async fn alert_channels(&self) -> Result<Vec<ChannelView>, Error> {
        self.client.get(&paths::alert_channels(&self.site)).await
    }
    /// Rules and silences of alerts. Errors: see [`Api::site`].
    pub async fn alert_rules(&self) -> Result<AlertRulesView, Error> {
        self.client.get(&paths::alert_rules(&self.site)).await
    }
    /// Policies for maintenance and healing. Errors: see [`Api::site`].
    pub async fn operations(&self) -> Result<qb_portal::view::CareView, Error> {
        self.client.get(&paths::care(&self.site)).await
    }
    /// What runs in a cluster. Errors: see [`Api::site`].
    pub async fn workloads(&self, cluster: &Name) -> Result<WorkloadsView, Error> {
        self.client.get(&paths::workloads(&self.site, cluster.as_str())).await
    }
    /// The last lines of a node's services. Errors: see [`Api::site`].
    pub async fn node_logs(&self, node: &str) -> Result<Vec<ServiceLogView>, Error> {
        self.client.get(&paths::node_logs(&self.site, node)).await
    }
    /// All bundles.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn bundles(&self) -> Result<Vec<BundleView>, Error> {
        self.client.get(&paths::bundles(&self.site)).await
    }
    /// Sends a bundle.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn push_bundle(&self, file: (u64, Outgoing)) -> Result<BundleView, Error> {
        let sent = self.client.upload(&paths::bundles(&self.site), file, UPLOAD_ANSWER).await;
        if self.client.door().relay().is_some() { sent.map_err(suggest_direct_push) } else { sent }
    }
    /// Has the site download a release, and tells how far it is.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn download(&self, request: &DownloadRequest) -> Result<DownloadView, Error> {
        self.client.post(&paths::downloads(&self.site), request).await
    }
    /// Downloads a bundle to a file, which the caller has to verify. `on_progress` gets the number of new bytes.
    ///
    /// # Errors
    /// See [`Api::site`]; or the file cannot be written.
    pub async fn bundle_file(
        &self,
        digest: &Digest,
        to: &std::path::Path,
        on_progress: impl FnMut(u64),
    ) -> Result<(), Error> {
        let path = paths::bundle_file(&self.site, &digest.to_string());
        self.client.download_to(&path, to, on_progress).await
    }
    /// The first `bytes` of a bundle or a few more; all of a shorter one.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn bundle_beginning(&self, digest: &Digest, bytes: usize) -> Result<Vec<u8>, Error> {
        let mut all = Vec::new();
        let take = |piece: &[u8]| {
            all.extend_from_slice(piece);
            Ok(all.len() < bytes)
        };
        self.client.download_while(&paths::bundle_file(&self.site, &digest.to_string()), take).await?;
        Ok(all)
    }
    /// Sends a signed intent and waits for its outcome.
    ///
    /// # Errors
    /// See [`Api::site`]. A refused intent is no error.
    pub async fn submit(&self, envelope: Vec<u8>, wait: Duration) -> Result<IntentView, Error> {
        self.client.send(&paths::submit(&self.site, wait), "application/json", envelope.into()).await
    }
    /// The state of an intent.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn intent(&self, digest: &Digest, wait: Duration) -> Result<IntentView, Error> {
        self.client.get(&paths::intent(&self.site, &digest.to_string(), wait)).await
    }
    /// The latest intents.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn intents(&self) -> Result<Vec<IntentView>, Error> {
        self.client.get(&paths::intents(&self.site)).await
    }
    /// The plan of an intent.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn plan(&self, payload: String) -> Result<PlanView, Error> {
        self.client.post(&paths::plan(&self.site), &PlanRequest { payload }).await
    }
    /// Runs preflight.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn preflight(&self, request: &PreflightRequest) -> Result<PreflightView, Error> {
        let mut view: PreflightView = self.client.post(&paths::preflight(&self.site), request).await?;
        view.findings.sort_by_key(|f: &Finding| std::cmp::Reverse(f.severity));
        Ok(view)
    }
    /// Earlier runs of preflight.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn preflights(&self) -> Result<Vec<PreflightRun>, Error> {
        self.client.get(&paths::preflight(&self.site)).await
    }
    /// A run of preflight.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn preflight_run(&self, run: &str) -> Result<PreflightView, Error> {
        self.client.get(&paths::preflight_run(&self.site, run)).await
    }
    /// Alerts.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn alerts(&self) -> Result<Vec<AlertView>, Error> {
        self.client.get(&paths::alerts(&self.site)).await
    }
    /// The stream of events after a number, or of new events.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn events(&self, after: Option<u64>) -> Result<Events, Error> {
        Ok(Events::new(self.client.stream(&paths::events(&self.site, after)).await?))
    }
    /// A page of the audit log from a record on, with archived records if the door knows of an archive.
    ///
    /// # Errors
    /// See [`Api::site`].
    pub async fn audit_page(&self, from: u64) -> Result<AuditExport, Error> {
        match self.client.get(&paths::audit_archive(&self.site, from, PAGE)).await {
            Err(error) if error.problem.as_ref().is_some_and(|problem| problem.code == code::BAD_FIELD) => {
                self.client.get(&paths::audit(&self.site, from, PAGE)).await
            }
            page => page,
        }
    }
    /// The whole audit log.
    ///
    /// # Errors
    /// See [`Api::audit_from`].
    pub async fn audit(&self) -> Result<AuditExport, Error> {
        self.audit_from(1).await
    }
    /// The audit log from a record on, page by page.
    ///
    /// # Errors
    /// See [`Api::site`]; or it has more records than are read.
    pub async fn audit_from(&self, first: u64) -> Result<AuditExport, Error> {
        let mut export = self.audit_page(first).await?;
        let mut page = export.records.len();
        while page > 0 {
            let from = export.records.last().map_or(0, |r| r.number) + 1;
            let next = self.audit_page(from).await?;
            page = next.records.len();
            if export.records.len() + page > RECORDS {
                return Err(Error::failed(format!("The audit log has more than {RECORDS} records.")));
            }
            export.head = next.head;
            export.records.extend(next.records);
        }
        Ok(export)
    }
}

/// Computes words and fingerprint from the node's key, so that the site cannot show wrong ones.
fn compute_words(node: &mut NodeView) {
    node.words = qb_model::words::words(&node.id.0).join(" ");
    node.fingerprint = qb_model::words::fingerprint(&node.id.0);
}
