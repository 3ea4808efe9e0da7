//! Handlers of routes that read: views, files and metrics.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use qb_model::Digest;
use qb_model::history::Period;
use serde::Deserialize;

use crate::door::guard::JsonAnswer;
use crate::handlers::extract::{QueryParams, RequestContext, number, wait};
use crate::limits::{AUDIT_DEFAULT, AUDIT_RECORDS};
use crate::site::{Answer, Upload};
use crate::view::{
    AdminView, AlertView, AuditExport, BundleView, ClusterView, Head, HistoryView, IntentView, NodeView,
    PackagesView, PreflightRun, PreflightView, Problem, RecoveryView, SiteView, StoredBackupView, TokenView,
};
use crate::view::{
    AlertRulesView, BackupTargetsView, CareView, ChannelView, DownloadableView, ManifestView, ServiceLogView,
    WorkloadsView,
};

/// List the sites that this door serves.
///
/// An agent has one site; a relay has all sites that the session's key may see. Of a site where a person has no
/// role, only id and name are filled in.
#[utoipa::path(get, path = "/v1/sites", tag = "site",
    responses((status = 200, body = Vec<SiteView>)))]
pub(crate) async fn sites(context: RequestContext) -> JsonAnswer<Vec<SiteView>> {
    if let Some((login, names)) = context.caller.login().zip(context.site.names())
        && context.site.key_rights(login).is_none_or(|rights| rights.role.is_none())
    {
        return Ok(Json(vec![SiteView::name_only(names.id, names.name)]));
    }
    context.site.sites().await.map(Json)
}

/// Show a site: voters, number of nodes, head of its history, and what it waits for.
#[utoipa::path(get, path = "/v1/sites/{site}", tag = "site",
    responses((status = 200, body = SiteView)))]
pub(crate) async fn site(context: RequestContext) -> JsonAnswer<SiteView> {
    context.site.site().await.map(Json)
}

/// List all nodes, including machines that wait to be authorized.
#[utoipa::path(get, path = "/v1/sites/{site}/nodes", tag = "node",
    responses((status = 200, body = Vec<NodeView>)))]
pub(crate) async fn nodes(context: RequestContext) -> JsonAnswer<Vec<NodeView>> {
    context.site.nodes().await.map(Json)
}

/// Show a node.
#[utoipa::path(get, path = "/v1/sites/{site}/nodes/{node}", tag = "node",
    params(("node" = String, Path, description = "The node's name or key, or a unique prefix of either.")),
    responses((status = 200, body = NodeView)))]
pub(crate) async fn node(context: RequestContext) -> JsonAnswer<NodeView> {
    context.site.node(context.node()?).await.map(Json)
}

/// The query of a history.
#[derive(Debug, Deserialize)]
pub(crate) struct HistoryQuery {
    period: Option<String>,
}

impl HistoryQuery {
    fn period(&self) -> Answer<Period> {
        let Some(word) = &self.period else { return Ok(Period::Hour) };
        let found = Period::ALL.into_iter().find(|period| period.word().eq_ignore_ascii_case(word));
        found.ok_or_else(|| {
            Problem::bad_field("period", word, "hour, day, week or month", "leave it out for the last hour")
        })
    }
}

/// Show the last lines of the services of qb and Kubernetes on a member of a cluster.
///
/// Only that node's door and those of voters show them, a relay never. Needs the role operator and a key that is not a
/// pipeline's.
#[utoipa::path(get, path = "/v1/sites/{site}/nodes/{node}/logs", tag = "node",
    params(("node" = String, Path, description = "The node's name or key, or a unique prefix of either.")),
    responses((status = 200, body = Vec<ServiceLogView>)))]
pub(crate) async fn node_logs(context: RequestContext) -> JsonAnswer<Vec<ServiceLogView>> {
    context.site.node_logs(context.node()?).await.map(Json)
}

/// Show a cluster's workloads: pods by namespace, what fails and why, and Kubernetes' warnings.
#[utoipa::path(get, path = "/v1/sites/{site}/clusters/{name}/workloads", tag = "cluster",
    params(("name" = String, Path, description = "The cluster's name.")),
    responses((status = 200, body = WorkloadsView)))]
pub(crate) async fn workloads(context: RequestContext) -> JsonAnswer<WorkloadsView> {
    let mut view = context.site.workloads(&context.name("name")?).await?;
    let may_read_logs = context.may_read_logs;
    #[cfg(mutant)]
    let may_read_logs = may_read_logs || qb_model::mutant::planted("lines-for-all");
    if !may_read_logs {
        view.logs = false;
        view.failures.iter_mut().for_each(|failure| failure.lines.clear());
    }
    Ok(Json(view))
}

/// Show the maintenance, drain and healing policies, the nodes being healed, and the queue of disruptions.
#[utoipa::path(get, path = "/v1/sites/{site}/care", tag = "node",
    responses((status = 200, body = CareView)))]
pub(crate) async fn care(context: RequestContext) -> JsonAnswer<CareView> {
    context.site.care().await.map(Json)
}

/// List the releases of Kubernetes that a node can download, newest first.
#[utoipa::path(get, path = "/v1/sites/{site}/downloads", tag = "bundle",
    responses((status = 200, body = Vec<DownloadableView>)))]
pub(crate) async fn downloadable(context: RequestContext) -> JsonAnswer<Vec<DownloadableView>> {
    context.site.downloadable().await.map(Json)
}

/// List the rules of alerts with this site's thresholds, and its silences.
#[utoipa::path(get, path = "/v1/sites/{site}/alerts/rules", tag = "alert",
    responses((status = 200, body = AlertRulesView)))]
pub(crate) async fn alert_rules(context: RequestContext) -> JsonAnswer<AlertRulesView> {
    context.site.alert_rules().await.map(Json)
}

/// List the notification channels for alerts, and whether they work.
#[utoipa::path(get, path = "/v1/sites/{site}/alerts/channels", tag = "alert",
    responses((status = 200, body = Vec<ChannelView>)))]
pub(crate) async fn alert_channels(context: RequestContext) -> JsonAnswer<Vec<ChannelView>> {
    context.site.alert_channels().await.map(Json)
}

/// Show the backup schedule, and the off-site targets with their backups.
#[utoipa::path(get, path = "/v1/sites/{site}/backups/targets", tag = "cluster",
    responses((status = 200, body = BackupTargetsView)))]
pub(crate) async fn backup_targets(context: RequestContext) -> JsonAnswer<BackupTargetsView> {
    context.site.backup_targets().await.map(Json)
}

/// Show the backups of volumes, and the repositories that hold them.
#[utoipa::path(get, path = "/v1/sites/{site}/backups/volumes", tag = "cluster",
    responses((status = 200, body = crate::view::VolumeBackupsView)))]
pub(crate) async fn volume_backups(context: RequestContext) -> JsonAnswer<crate::view::VolumeBackupsView> {
    context.site.volume_backups().await.map(Json)
}

/// Show a node's load, memory and disk use in the last hour, one sample for each 15 seconds.
#[utoipa::path(get, path = "/v1/sites/{site}/nodes/{node}/history", tag = "node",
    params(("node" = String, Path, description = "The node's name or key, or a unique prefix of either."),
        ("period" = Option<String>, Query, description = "`day`, `week` or `month` instead: 240 samples, each the peak of its step.")),
    responses((status = 200, body = HistoryView)))]
pub(crate) async fn node_history(
    context: RequestContext,
    query: QueryParams<HistoryQuery>,
) -> JsonAnswer<HistoryView> {
    context.site.node_history(context.node()?, query.0.period()?).await.map(Json)
}

/// List the stored preflight runs, newest first.
#[utoipa::path(get, path = "/v1/sites/{site}/preflight", tag = "preflight",
    responses((status = 200, body = Vec<PreflightRun>)))]
pub(crate) async fn preflights(context: RequestContext) -> JsonAnswer<Vec<PreflightRun>> {
    context.site.preflights().await.map(Json)
}

/// Show a preflight run: nodes, connections between them, findings, and changes since the last run without an error.
#[utoipa::path(get, path = "/v1/sites/{site}/preflight/{run}", tag = "preflight",
    params(("run" = String, Path, description = "The run's id, or `latest`.")),
    responses((status = 200, body = PreflightView)))]
pub(crate) async fn preflight_run(context: RequestContext) -> JsonAnswer<PreflightView> {
    context.site.preflight_run(context.run()?).await.map(Json)
}

/// Show load, memory and disk use in the last hour, summed over all nodes that reported.
#[utoipa::path(get, path = "/v1/sites/{site}/history", tag = "site",
    params(("period" = Option<String>, Query, description = "`day`, `week` or `month` instead: 240 samples, each the peak of its step.")),
    responses((status = 200, body = HistoryView)))]
pub(crate) async fn history(
    context: RequestContext,
    query: QueryParams<HistoryQuery>,
) -> JsonAnswer<HistoryView> {
    context.site.history(query.0.period()?).await.map(Json)
}

/// List all clusters.
#[utoipa::path(get, path = "/v1/sites/{site}/clusters", tag = "cluster",
    responses((status = 200, body = Vec<ClusterView>)))]
pub(crate) async fn clusters(context: RequestContext) -> JsonAnswer<Vec<ClusterView>> {
    context.site.clusters().await.map(Json)
}

/// Show a cluster.
#[utoipa::path(get, path = "/v1/sites/{site}/clusters/{name}", tag = "cluster",
    params(("name" = String, Path, description = "The cluster's name.")),
    responses((status = 200, body = ClusterView)))]
pub(crate) async fn cluster(context: RequestContext) -> JsonAnswer<ClusterView> {
    context.site.cluster(&context.name("name")?).await.map(Json)
}

/// List all administrators and their keys.
#[utoipa::path(get, path = "/v1/sites/{site}/admins", tag = "admin",
    responses((status = 200, body = Vec<AdminView>)))]
pub(crate) async fn admins(context: RequestContext) -> JsonAnswer<Vec<AdminView>> {
    context.site.admins().await.map(Json)
}

/// List the copies of clusters' backups that machines of the site keep.
///
/// They are downloaded as bundles are. Only the people to whom they are sealed can open them.
#[utoipa::path(get, path = "/v1/sites/{site}/backups", tag = "cluster",
    responses((status = 200, body = Vec<StoredBackupView>)))]
pub(crate) async fn backups(context: RequestContext) -> JsonAnswer<Vec<StoredBackupView>> {
    context.site.backups().await.map(Json)
}

/// List the bundles that the site stores or refers to.
#[utoipa::path(get, path = "/v1/sites/{site}/bundles", tag = "bundle",
    responses((status = 200, body = Vec<BundleView>)))]
pub(crate) async fn bundles(context: RequestContext) -> JsonAnswer<Vec<BundleView>> {
    context.site.bundles().await.map(Json)
}

/// List the signed manifests of the bundles and backup copies that the site stores.
#[utoipa::path(get, path = "/v1/sites/{site}/manifests", tag = "bundle",
    responses((status = 200, body = Vec<ManifestView>)))]
pub(crate) async fn manifests(context: RequestContext) -> JsonAnswer<Vec<ManifestView>> {
    context.site.manifests().await.map(Json)
}

/// Query parameters of an answer that has the trust log.
#[derive(Deserialize)]
pub(crate) struct ProofQuery {
    trust_log: Option<Digest>,
}

/// Download the state that the voters signed, without its history.
///
/// Clients start from it when audit records were deleted, after a restore, or when the leader chose a cluster's members.
/// Otherwise the answer is the error `audit_complete`.
#[utoipa::path(get, path = "/v1/sites/{site}/state", tag = "audit",
    params(("trust_log" = Option<String>, Query, description = "Digest of a trust log that the client has. If it is the site's, the answer may leave it out.")),
    responses((status = 200, description = "The file.", content_type = "application/octet-stream")))]
pub(crate) async fn state(context: RequestContext, query: QueryParams<ProofQuery>) -> Answer<Response> {
    Ok(file(context.site.state(query.0.trust_log).await?))
}

/// Download a bundle.
///
/// With the file, the bundle can be carried to a site that has no connection. Verify it before you use it:
/// `qb bundle show FILE`.
#[utoipa::path(get, path = "/v1/sites/{site}/bundles/{digest}", tag = "bundle",
    params(("digest" = String, Path, description = "Digest of the bundle's manifest.")),
    responses((status = 200, description = "The file.", content_type = "application/octet-stream")))]
pub(crate) async fn bundle_file(context: RequestContext) -> Answer<Response> {
    Ok(file(context.site.bundle_file(context.bundle()?).await?))
}

/// Download a backup: the site's whole state and the signatures that prove it.
///
/// Needs the role operator and a key that is not a browser's, because the file holds all that the site knows of its machines.
#[utoipa::path(get, path = "/v1/sites/{site}/backup", tag = "site",
    responses((status = 200, description = "The file.", content_type = "application/octet-stream")))]
pub(crate) async fn backup(context: RequestContext) -> Answer<Response> {
    Ok(file(context.site.backup().await?))
}

/// Show what `site.recover` would do now. Changes nothing.
///
/// A recovery continues the site after a majority of its voters was lost.
#[utoipa::path(get, path = "/v1/sites/{site}/recovery", tag = "site",
    responses((status = 200, body = RecoveryView)))]
pub(crate) async fn recovery(context: RequestContext) -> JsonAnswer<RecoveryView> {
    context.site.recovery().await.map(Json)
}

/// A response that streams a file.
pub(super) fn file(file: Upload) -> Response {
    let mut response = Body::from_stream(file.body).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    if let Some(length) = file.length {
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    }
    response
}

/// List the latest intents, newest first.
#[utoipa::path(get, path = "/v1/sites/{site}/intents", tag = "intent",
    responses((status = 200, body = Vec<IntentView>)))]
pub(crate) async fn intents(context: RequestContext) -> JsonAnswer<Vec<IntentView>> {
    context.site.intents().await.map(Json)
}

/// Query parameters of routes that can wait for an intent's outcome.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WaitQuery {
    pub(crate) wait: Option<String>,
}

/// Show the outcome and progress of an intent.
///
/// A rejected intent is answered with status 200 as well; `state` is `rejected` then.
#[utoipa::path(get, path = "/v1/sites/{site}/intents/{id}", tag = "intent",
    params(
        ("id" = String, Path, description = "Digest of the intent's signed bytes, or the intent's id."),
        ("wait" = Option<String>, Query, description = "How long to wait for the outcome: 500ms, 10s, 1m; at most 60 s.")),
    responses((status = 200, body = IntentView)))]
pub(crate) async fn intent(context: RequestContext, query: QueryParams<WaitQuery>) -> JsonAnswer<IntentView> {
    let wait = wait(query.0.wait.as_deref())?;
    context.site.intent(context.intent()?, wait).await.map(Json)
}

/// Query parameters of the audit log.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuditQuery {
    from: Option<String>,
    limit: Option<String>,
    #[serde(default)]
    archive: bool,
}

/// Read the audit log from a record on.
///
/// For the next part, set `from` to the last record's number plus one. A part ends early at 7 MiB, and at the end of an
/// archived segment. A relay answers from its copy while the site is offline.
#[utoipa::path(get, path = "/v1/sites/{site}/audit", tag = "audit",
    params(
        ("from" = Option<u64>, Query, description = "Number of the first record; the log begins with 1."),
        ("limit" = Option<u32>, Query, description = "Number of records, 1 to 500; the default is 200."),
        ("archive" = Option<bool>, Query, description = "Also read the old records that only the site's archive has.")),
    responses((status = 200, body = AuditExport)))]
pub(crate) async fn audit(
    context: RequestContext,
    query: QueryParams<AuditQuery>,
) -> JsonAnswer<AuditExport> {
    let from = number("from", query.0.from.as_deref(), 1u64)?;
    let limit = number("limit", query.0.limit.as_deref(), AUDIT_DEFAULT)?;
    if from == 0 || !(1..=AUDIT_RECORDS).contains(&limit) {
        let value = format!("from={from}&limit={limit}");
        let rule = "from=1 or more and limit=1 to 500";
        return Err(Problem::bad_field("the query", &value, rule, "read the log in several parts"));
    }
    if query.0.archive {
        return context.site.audit_archive(from, limit).await.map(Json);
    }
    context.site.audit(from, limit).await.map(Json)
}

/// List the join tokens that are still valid, the one that expires first at the top.
///
/// The answer holds public keys only. A site does not know the secret part of a token.
#[utoipa::path(get, path = "/v1/sites/{site}/tokens", tag = "token",
    responses((status = 200, body = Vec<TokenView>)))]
pub(crate) async fn tokens(context: RequestContext) -> JsonAnswer<Vec<TokenView>> {
    context.site.tokens().await.map(Json)
}

/// List firing alerts, and those that were resolved in the last 24 hours.
#[utoipa::path(get, path = "/v1/sites/{site}/alerts", tag = "alert",
    responses((status = 200, body = Vec<AlertView>)))]
pub(crate) async fn alerts(context: RequestContext) -> JsonAnswer<Vec<AlertView>> {
    context.site.alerts().await.map(Json)
}

/// A text and its content type.
type Text = ([(header::HeaderName, &'static str); 1], String);

/// Read metrics in the text format of Prometheus.
#[utoipa::path(get, path = "/v1/sites/{site}/metrics", tag = "alert",
    responses((status = 200, body = String, content_type = "text/plain; version=0.0.4")))]
pub(crate) async fn metrics(context: RequestContext) -> Answer<Text> {
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    context.site.metrics().await.map(|text| (kind, text))
}

/// Show the head of the site's history. A new intent names it as its anchor.
#[utoipa::path(get, path = "/v1/sites/{site}/head", tag = "intent",
    responses((status = 200, body = Head)))]
pub(crate) async fn head(context: RequestContext) -> JsonAnswer<Head> {
    context.site.head().await.map(Json)
}

/// Read the newest checkpoint that a majority of the voters signed, with all documents that verify it from the charter.
#[utoipa::path(get, path = "/v1/sites/{site}/attestation", tag = "site",
    params(("trust_log" = Option<String>, Query, description = "Digest of a trust log that the client has. If it is the site's, the answer may leave it out.")),
    responses((status = 200, body = crate::view::schemas::Attestation)))]
pub(crate) async fn attestation(context: RequestContext, query: QueryParams<ProofQuery>) -> Answer<Text> {
    let (mut attestation, known) = (context.site.attestation().await?, query.0.trust_log);
    // Both steps read the whole trust log, which may have megabytes.
    let encode = move || {
        attestation.leave_out(known);
        serde_json::to_string(&attestation)
    };
    let what = "Encoding the attestation";
    let json = crate::compute::compute(what, encode).await?.map_err(|_| Problem::internal(what))?;
    Ok(([(header::CONTENT_TYPE, "application/json")], json))
}

/// Read the signed charter. The digest of its payload is the site's id.
#[utoipa::path(get, path = "/v1/sites/{site}/charter", tag = "site",
    responses((status = 200, body = crate::view::schemas::Envelope)))]
pub(crate) async fn charter(context: RequestContext) -> Answer<Text> {
    let kind = [(header::CONTENT_TYPE, "application/json")];
    context.site.charter().await.map(|text| (kind, text))
}

/// List the agent packages that this door offers for the site. Only relays offer packages.
///
/// They can be downloaded without a session at `/packages/{site}/qb-agent.deb` and `/packages/{site}/qb-agent.rpm`,
/// their digests at `/packages/{site}/SHA256SUMS`.
#[utoipa::path(get, path = "/v1/sites/{site}/packages", tag = "site",
    responses((status = 200, body = PackagesView)))]
pub(crate) async fn packages(context: RequestContext) -> JsonAnswer<PackagesView> {
    context.site.packages().await.map(Json)
}

/// Read the site's enrolment file: charter, addresses of relays and of first nodes. It holds no secret.
#[utoipa::path(get, path = "/enroll/{site}", tag = "site",
    responses((status = 200, description = "The file.", body = Object, content_type = "application/json")))]
pub(crate) async fn enrolment(context: RequestContext) -> Answer<Text> {
    let kind = [(header::CONTENT_TYPE, "application/json")];
    context.site.enrolment().await.map(|text| (kind, text))
}
