//! [`Site`]: the interface between the API and the program that has a site's state.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use qb_model::attest::Attestation;
use qb_model::history::Period;
use qb_model::sso::Person;
use qb_model::{Digest, IntentId, Name, SiteId};

use crate::access::KeyRights;
pub use crate::error::Answer;
use crate::limits::EVENT_STREAMS;
pub use crate::login::{LoginExpected, LoginOk};
use crate::tunnel::Upgrading;
use crate::view::{
    AdminView, AlertView, AuditExport, BundleProgress, BundleView, ClusterView, DownloadRequest,
    DownloadView, Event, Head, HistoryView, IntentView, NodeView, PackagesView, PlanRequest, PlanView,
    PreflightRequest, PreflightRun, PreflightView, Problem, RecoveryView, RestoreView, SiteView,
    StoredBackupView, TokenView,
};
use crate::view::{
    AlertRulesView, BackupTargetsView, CareView, ChannelView, ManifestView, ServiceLogView, SsoLogin,
    WorkloadsView,
};

/// A file that is being transferred.
pub struct Upload {
    /// Its size in bytes, if the sender announced it.
    pub length: Option<u64>,
    /// Its pieces, limited in size and time. The stream ends after an error.
    pub body: BoxStream<'static, Answer<Bytes>>,
}

impl Upload {
    /// A file that is in memory.
    pub fn of(bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        Self { length: Some(bytes.len() as u64), body: Box::pin(futures::stream::iter([Ok(bytes)])) }
    }
}

impl std::fmt::Debug for Upload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Upload({:?})", self.length)
    }
}

/// The two names of a site in paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteNames {
    /// Its id.
    pub id: SiteId,
    /// Its name.
    pub name: Name,
}

/// How a path refers to an intent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IntentKey {
    /// By the digest of its signed bytes, which is unique.
    Digest(Digest),
    /// By its id. If several intents have the same id, the latest is meant.
    Id(IntentId),
}

/// Everything that the API needs of a site. Methods read a local copy of the state, or query the mesh with their own
/// deadline. None changes a site on the word of its caller: changes are signed, and verified where they are applied.
///
/// If a client disconnects, the future is dropped before it is ready. What was accepted until then must not get lost.
#[async_trait]
pub trait Site: Send + Sync + 'static {
    /// The site's id and name; none until the node belongs to a site.
    fn names(&self) -> Option<SiteNames>;

    /// At a door with several sites: the site that serves a request of this login for the path's `site`. None means `self`, as
    /// at each door with one site.
    ///
    /// # Errors
    /// This caller may see no site of that name.
    fn scoped(&self, _login: &LoginOk, _site: Option<&str>) -> Answer<Option<Arc<dyn Site>>> {
        Ok(None)
    }

    /// The rights that a session's key has in this site now; none if it has lost them. The default names no class, so routes
    /// that are limited to certain classes refuse the key.
    fn key_rights(&self, login: &LoginOk) -> Option<KeyRights> {
        match login.sso {
            Some(_) => self.sso_person(login).as_ref().map(KeyRights::from),
            None => Some(KeyRights { role: Some(login.role), class: None }),
        }
    }

    /// Who a session by single sign-on is in this site now; none for other sessions, and if the site refuses it. Where no site
    /// is selected, a relay answers for the site of the session's org in which the person has the highest role.
    fn sso_person(&self, _login: &LoginOk) -> Option<Person> {
        None
    }

    /// The providers with which people log in at `site`, which is the unchecked text of a stranger.
    fn sso_logins(&self, _site: Option<&str>) -> Vec<SsoLogin> {
        Vec::new()
    }

    /// Where this door keeps its sessions; none for its own memory.
    fn sessions(&self) -> Option<Arc<dyn crate::session::SessionStore>> {
        None
    }

    /// The orgs of a relay; none at an agent.
    fn orgs(&self) -> Option<&dyn crate::Orgs> {
        None
    }

    /// What invitation links need; none at a door without them.
    fn join_host(&self) -> Option<&dyn crate::join::JoinHost> {
        None
    }

    /// How many event streams may be open at this door.
    fn event_streams(&self) -> usize {
        EVENT_STREAMS
    }

    /// Returns when this door's copy of the state holds everything that was confirmed to anybody before the call. Reads after
    /// that are linearizable.
    ///
    /// # Errors
    /// No majority confirms a leader in time, or this door does not belong to the site.
    async fn catch_up(&self) -> Answer<()> {
        Err(Problem::unavailable(
            "Cannot serve a linearizable read",
            "this door has no replica of the site's state",
            "use a door of the site: qb --door https://ADDRESS:8443; or leave out `consistency`",
        ))
    }

    /// The sites that this door serves: one at an agent, none before the agent belongs to a site.
    async fn sites(&self) -> Answer<Vec<SiteView>>;
    /// The site.
    async fn site(&self) -> Answer<SiteView>;
    /// All nodes in the order of their names, including machines that wait to be authorized.
    async fn nodes(&self) -> Answer<Vec<NodeView>>;
    /// A node by name, key, or the beginning of either if it fits one node only.
    async fn node(&self, name: &str) -> Answer<NodeView>;
    /// All clusters in the order of their names.
    async fn clusters(&self) -> Answer<Vec<ClusterView>>;
    /// A cluster.
    async fn cluster(&self, name: &Name) -> Answer<ClusterView>;
    /// All admins with their keys.
    async fn admins(&self) -> Answer<Vec<AdminView>>;
    /// The join tokens that have not expired.
    async fn tokens(&self) -> Answer<Vec<TokenView>> {
        Err(unsupported("Cannot list join tokens"))
    }
    /// The bundles that the site stores or refers to.
    async fn bundles(&self) -> Answer<Vec<BundleView>>;
    /// The copies of clusters' backups that machines of the site keep.
    async fn backups(&self) -> Answer<Vec<StoredBackupView>> {
        Err(unsupported("Cannot list backups"))
    }
    /// The signed manifests of bundles and of copies of backups.
    async fn manifests(&self) -> Answer<Vec<ManifestView>> {
        Err(unsupported("Cannot list manifests"))
    }
    /// The signed state without its history, for clients that cannot derive it from the audit records. It may lack a
    /// trust log with the [digest](qb_model::attest::known_log) that the client names.
    async fn state(&self, _known_log: Option<Digest>) -> Answer<Upload> {
        Err(unsupported("Cannot read the signed state"))
    }
    /// Applies what a relay delivers of the site's fleet, and answers with the site's position and report. The crate
    /// `qb-link` has the encoding of both.
    async fn fleet_sync(&self, body: Bytes) -> Answer<Bytes> {
        let _ = body;
        Err(unsupported("Cannot deliver fleet entries"))
    }
    /// A page of the site's copy of its fleet's log. `offset` is 0, or comes from the page before.
    async fn fleet_copy(&self, _offset: u64) -> Answer<crate::view::FleetCopyView> {
        Err(unsupported("Cannot read the copy of the fleet's log"))
    }
    /// The file of a bundle that the site uses by an order of its fleet, from `offset` bytes on.
    async fn fleet_bundle(&self, _digest: Digest, _offset: u64) -> Answer<Upload> {
        Err(unsupported("Cannot read a bundle of the fleet"))
    }
    /// The file of a bundle that is stored at this door.
    async fn bundle_file(&self, digest: Digest) -> Answer<Upload> {
        Err(Problem::not_found::<&str>(
            "local copy of the bundle",
            &digest.to_string(),
            &[],
            "use a door of the site: qb --door https://ADDRESS:8443",
        ))
    }
    /// The head of the site's history, which is the anchor of a new intent.
    async fn head(&self) -> Answer<Head>;
    /// The newest checkpoint that the voters signed, with everything that verifies it.
    async fn attestation(&self) -> Answer<Attestation> {
        Err(unsupported("Cannot read the signed checkpoint"))
    }
    /// The signed charter, as JSON text.
    async fn charter(&self) -> Answer<String>;
    /// The enrolment file as JSON text: charter, relays and addresses of first nodes, never a token. A door that knows no
    /// relays and addresses leaves them out.
    async fn enrolment(&self) -> Answer<String> {
        let charter = self.charter().await?;
        Ok(format!(r#"{{"v":1,"charter":{charter},"relays":[],"seeds":[]}}"#))
    }

    /// The agent packages that this door offers. Agents offer none.
    async fn packages(&self) -> Answer<PackagesView> {
        Ok(PackagesView { v: 1, url: None, packages: Vec::new(), line: None })
    }

    /// A backup of the site, as `qb_model::backup` writes it.
    async fn backup(&self) -> Answer<Upload> {
        Err(unsupported("Cannot back up the site"))
    }
    /// What a recovery would do now. Changes nothing.
    async fn recovery(&self) -> Answer<RecoveryView> {
        Err(unsupported("Cannot recover the site"))
    }
    /// Stores a backup that the site may be restored from, and shows what the restore would do. The restore itself is an
    /// intent, sent to the same door.
    async fn take_backup(&self, backup: Bytes) -> Answer<RestoreView> {
        let _ = backup;
        let remedy = "use the door of the machine that restores the site: qb --door https://ADDRESS:8443 site restore FILE";
        Err(Problem::unavailable("Cannot restore the site", "this door is not a node", remedy))
    }

    /// Submits a signed intent of at most [`crate::limits::ENVELOPE_BYTES`], and waits up to `wait` for its outcome. A
    /// rejection is an outcome and not an error.
    async fn submit(&self, envelope: Bytes, wait: Duration) -> Answer<IntentView>;
    /// Outcome and progress of an intent. Waits up to `wait` for the outcome.
    async fn intent(&self, key: IntentKey, wait: Duration) -> Answer<IntentView>;
    /// The latest intents, newest first, limited in number.
    async fn intents(&self) -> Answer<Vec<IntentView>>;
    /// What an intent would do. Changes nothing.
    async fn plan(&self, request: PlanRequest) -> Answer<PlanView>;
    /// Checks nodes and the network between them. Changes nothing.
    async fn preflight(&self, request: PreflightRequest) -> Answer<PreflightView>;
    /// The stored preflight runs, newest first, limited in number.
    async fn preflights(&self) -> Answer<Vec<PreflightRun>> {
        Err(unsupported("Cannot list preflight runs"))
    }
    /// A preflight run by its id, or the newest for `latest`.
    async fn preflight_run(&self, run: &str) -> Answer<PreflightView> {
        Err(Problem::not_found::<&str>("preflight run", run, &[], "qb preflight list"))
    }
    /// Stores an uploaded bundle of at most [`crate::limits::BUNDLE_BYTES`] if the site accepts its publisher. May return an
    /// error before the whole file was read.
    async fn push_bundle(&self, upload: Upload) -> Answer<BundleView>;
    /// Stores a [piece](crate::bundle_pieces) of a bundle. `is_local` says that the sender is on the door's machine.
    async fn push_bundle_piece(
        &self,
        digest: Digest,
        piece: Bytes,
        is_local: bool,
    ) -> Answer<BundleProgress> {
        let _ = (digest, piece, is_local);
        Err(unsupported("Cannot store a piece of a bundle"))
    }
    /// The releases of Kubernetes that a node can download: the newest of each minor version that qb was tested with.
    async fn downloadable(&self) -> Answer<Vec<crate::view::DownloadableView>> {
        Err(unsupported("Cannot list releases of Kubernetes"))
    }

    /// Has a node download a release of Kubernetes, tells how far it is, or takes the publisher's signature of the bundle. The
    /// request is signed by a publisher whom the site accepts.
    async fn download(&self, request: DownloadRequest) -> Answer<DownloadView> {
        let _ = request;
        let remedy = "build the bundle on your computer: qb bundle build --version VERSION";
        Err(Problem::unavailable("Cannot download the release", "this door is not a node", remedy))
    }

    /// Events after number `after`, or new events only, until the caller drops the stream. If some of them are no longer
    /// stored, the first event says so. The stream's buffer must be limited: a client that reads too slowly gets an event that
    /// says how much it missed, or the stream ends.
    async fn events(&self, after: Option<u64>) -> Answer<BoxStream<'static, Event>>;
    /// Audit records from number `from` (the first is 1), at most `limit`.
    async fn audit(&self, from: u64, limit: u32) -> Answer<AuditExport>;
    /// The same, with the records that the site has moved from its state to its archive.
    async fn audit_archive(&self, from: u64, limit: u32) -> Answer<AuditExport> {
        self.audit(from, limit).await
    }
    /// Firing alerts, and those that were resolved lately.
    async fn alerts(&self) -> Answer<Vec<AlertView>>;
    /// Measurements of a node in the last hour. `name` is the same as for [`Site::node`].
    async fn node_history(&self, name: &str, period: Period) -> Answer<HistoryView>;
    /// Measurements of the last hour, summed over all nodes.
    async fn history(&self, period: Period) -> Answer<HistoryView>;
    /// The policies for maintenance and healing, and what healing does.
    async fn care(&self) -> Answer<CareView> {
        Err(unsupported("Cannot read the maintenance policies"))
    }
    /// The rules of alerts with the site's thresholds, and its silences.
    async fn alert_rules(&self) -> Answer<AlertRulesView> {
        Err(unsupported("Cannot list alert rules"))
    }
    /// The channels for alerts.
    async fn alert_channels(&self) -> Answer<Vec<ChannelView>> {
        Err(unsupported("Cannot list alert channels"))
    }
    /// The schedule and the targets of backups.
    async fn backup_targets(&self) -> Answer<BackupTargetsView> {
        Err(unsupported("Cannot list backup targets"))
    }
    /// The backups of volumes.
    async fn volume_backups(&self) -> Answer<crate::view::VolumeBackupsView> {
        Err(unsupported("Cannot list the backups of volumes"))
    }
    /// How all clusters are reached, with everybody's grants. The handler removes what the caller may not see.
    async fn access(&self) -> Answer<crate::view::AccessView> {
        Err(unsupported("Cannot list the access to clusters"))
    }
    /// What runs in a cluster.
    async fn workloads(&self, _cluster: &Name) -> Answer<WorkloadsView> {
        Err(unsupported("Cannot list workloads"))
    }
    /// The last lines of a node's services.
    async fn node_logs(&self, _name: &str) -> Answer<Vec<ServiceLogView>> {
        Err(unsupported("Cannot read the logs of a node"))
    }
    /// Metrics in the text format of Prometheus.
    async fn metrics(&self) -> Answer<String>;

    /// Connects `io` to a cluster as a tunnel. `login` is the session of the request, none at a local door. The node at the
    /// other end of the tunnel verifies the administrator's grant. Returns when a node for the other end was found.
    async fn tunnel(&self, cluster: &Name, login: Option<LoginOk>, io: Upgrading) -> Answer<()> {
        let _ = (login, io);
        Err(unsupported(&format!("Cannot open a tunnel to {cluster}")))
    }

    /// Verifies a signed `login.v1`: the signature must be by an administrator's key or by single sign-on, and the payload
    /// must hold exactly the expected values.
    async fn verify_login(&self, envelope: Bytes, expected: LoginExpected) -> Answer<LoginOk>;
    /// Whether the key, the administrator and the role of a session are the same as at the login. For single
    /// sign-on: whether the credential is still accepted.
    fn session_alive(&self, login: &LoginOk) -> bool;
}

/// The error of a door that does not implement a route. `failure` is a sentence such as "Cannot list backups".
pub(crate) fn unsupported(failure: &str) -> Problem {
    let remedy = "use a door of the site: qb --door https://ADDRESS:8443";
    Problem::unavailable(failure, "this door does not support it", remedy)
}
