//! Handlers of `POST` routes: signed intents, bundles signed by their publishers, backups, and requests for a plan or a
//! preflight, which change nothing.

use axum::Json;
use axum::http::StatusCode;

use crate::door::guard::JsonAnswer;
use crate::handlers::extract::{
    BackupUpload, BundleUpload, IntentBody, JsonBody, QueryParams, RequestContext, wait,
};
use crate::handlers::reads::WaitQuery;
use crate::limits::{DOWNLOAD_BYTES, PLAN_BYTES, PREFLIGHT_BYTES, PREFLIGHT_NODES};
use crate::site::Answer;
use crate::view::schemas;
use crate::view::{
    BundleView, DownloadRequest, DownloadView, IntentState, IntentView, PlanRequest, PlanView,
    PreflightRequest, PreflightView, Problem, RestoreView,
};

/// Submit a signed intent.
///
/// Status 200: the outcome is known; it may be `rejected`. Status 202: the outcome is not known yet; read it later
/// by the intent's digest. An intent that is sent twice with the same bytes counts once.
#[utoipa::path(post, path = "/v1/sites/{site}/intents", tag = "intent",
    params(("wait" = Option<String>, Query, description = "How long to wait for the outcome: 500ms, 10s, 1m; at most 60 s.")),
    request_body(content = schemas::Envelope, content_type = "application/json", description = "The signed envelope, at most 96 KiB. Its bytes are verified and passed on unchanged."),
    responses(
        (status = 200, body = IntentView, description = "The outcome."),
        (status = 202, body = IntentView, description = "Received; the outcome is not known yet.")))]
pub(crate) async fn submit(
    context: RequestContext,
    query: QueryParams<WaitQuery>,
    envelope: IntentBody,
) -> Answer<(StatusCode, Json<IntentView>)> {
    let wait = wait(query.0.wait.as_deref())?;
    let view = context.site.submit(envelope.0, wait).await?;
    Ok((status_of(view.state), Json(view)))
}

fn status_of(state: IntentState) -> StatusCode {
    match state {
        IntentState::Doing | IntentState::Done | IntentState::Rejected => StatusCode::OK,
        IntentState::Held | IntentState::Pending | IntentState::Unknown => StatusCode::ACCEPTED,
    }
}

/// Show what an intent would do: which nodes it takes, and each step on each node. Changes nothing.
#[utoipa::path(post, path = "/v1/sites/{site}/plan", tag = "intent",
    request_body = PlanRequest,
    responses((status = 200, body = PlanView)))]
pub(crate) async fn plan(
    context: RequestContext,
    question: JsonBody<PlanRequest, PLAN_BYTES>,
) -> JsonAnswer<PlanView> {
    context.site.plan(question.0).await.map(Json)
}

/// Check nodes and the network between them. Changes nothing.
///
/// The answer comes when the run is finished.
#[utoipa::path(post, path = "/v1/sites/{site}/preflight", tag = "preflight",
    request_body = PreflightRequest,
    responses((status = 200, body = PreflightView)))]
pub(crate) async fn preflight(
    context: RequestContext,
    question: JsonBody<PreflightRequest, PREFLIGHT_BYTES>,
) -> JsonAnswer<PreflightView> {
    let count = question.0.nodes.len();
    if count > PREFLIGHT_NODES {
        let rule = "at most 1000 nodes";
        let value = format!("{count} nodes");
        return Err(Problem::bad_field("nodes", &value, rule, "check them in several runs"));
    }
    context.site.preflight(question.0).await.map(Json)
}

/// Upload a backup to the node that is to restore the site, and show what the restore would do.
///
/// Nothing changes until an owner signs `site.restore` and sends it to the same node. Needs the role owner.
#[utoipa::path(post, path = "/v1/sites/{site}/backup", tag = "site",
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "The backup, at most 265 MiB. It is verified first."),
    responses((status = 200, body = RestoreView)))]
pub(crate) async fn take_backup(context: RequestContext, backup: BackupUpload) -> JsonAnswer<RestoreView> {
    context.site.take_backup(backup.bytes).await.map(Json)
}

/// Upload a bundle that was signed by a publisher whom the site accepts. Needs the role operator.
#[utoipa::path(post, path = "/v1/sites/{site}/bundles", tag = "bundle",
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "The bundle's file, at most 2 GiB of artifacts. The manifest comes first: if the site refuses it, the upload ends."),
    responses((status = 200, body = BundleView)))]
pub(crate) async fn push_bundle(context: RequestContext, pushed: BundleUpload) -> JsonAnswer<BundleView> {
    context.site.push_bundle(pushed.upload).await.map(Json)
}

/// Have a node of the site download a release of Kubernetes that its catalogue names, and build the bundle of it.
///
/// Send the same again to learn how far it is. When the bundle is built, sign its manifest as a publisher and send that,
/// too: then the node verifies and stores the bundle. Needs the role operator.
#[utoipa::path(post, path = "/v1/sites/{site}/downloads", tag = "bundle",
    request_body = DownloadRequest,
    responses((status = 200, body = DownloadView)))]
pub(crate) async fn download(
    context: RequestContext,
    question: JsonBody<DownloadRequest, DOWNLOAD_BYTES>,
) -> JsonAnswer<DownloadView> {
    context.site.download(question.0).await.map(Json)
}
