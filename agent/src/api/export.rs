//! Sends what this agent knows of the site to servers that its configuration names: metrics to one that takes the remote
//! write of Prometheus, alerts and audit records to a SIEM.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use qb_model::chain::AuditRecord;
use qb_model::state::SiteState;
use qb_notify::{Entry, Level, RemoteWrite, Stream};
use qb_portal::Site as _;
use qb_portal::view::AlertView;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::audit;
use super::metrics::Endpoint;
use super::site::AgentSite;
use crate::context::files;
use crate::context::node::Node;

/// How often metrics are sent.
const WRITE_EVERY: Duration = Duration::from_secs(30);
/// How often the SIEM's entries are looked for, and a server that failed is tried again.
const STREAM_EVERY: Duration = Duration::from_secs(2);
/// Most audit records in one request.
const BATCH: usize = 500;

/// Starts sending to the servers that are configured, until the node stops.
///
/// # Errors
/// An address is wrong, or a file cannot be read.
pub(super) fn open(site: &Arc<AgentSite>) -> Result<()> {
    let node = &site.with.node;
    let read = |key: &str, path: &Option<PathBuf>, is_secret: bool| {
        let Some(path) = path else { return Ok(String::new()) };
        let text = match is_secret {
            true => files::read_secret_text(path, 8_192)?.map(|secret| secret.to_string()),
            false => files::read_pem(path, 1 << 20)?,
        };
        text.with_context(|| format!("{key}: the file {} does not exist", path.display()))
    };
    let (config, cancel) = (&node.config, || node.cancel.clone());
    let trust = read("export_ca", &config.export_ca, false)?;
    if let Some(url) = &config.remote_write {
        let secret = read("remote_write_token", &config.remote_write_token, true)?;
        let to = RemoteWrite::open(url, &secret, &trust).context("remote_write")?;
        node.tasks.spawn(cancel().run_until_cancelled_owned(write_metrics(site.clone(), to)));
    }
    if let Some(url) = &config.siem {
        let to = Stream::open(url, &read("siem_token", &config.siem_token, true)?, &trust).context("siem")?;
        node.tasks.spawn(cancel().run_until_cancelled_owned(stream(site.clone(), to)));
    }
    Ok(())
}

/// Reports in the journal and as an event when a server begins to fail, and when it works again.
fn report_change(node: &Node, what: &str, before: &mut Option<String>, result: Result<()>) {
    let now = result.err().map(|error| format!("{error:#}"));
    if now != *before {
        let text = now
            .as_ref()
            .map_or_else(|| format!("sends {what} again"), |why| format!("cannot send {what}: {why}"));
        tracing::warn!("this agent {text}");
        node.events.publish(node.site_now(), "node", node.facts().host.as_str(), text);
    }
    *before = now;
}

async fn write_metrics(site: Arc<AgentSite>, mut to: RemoteWrite) {
    let (node, mut failure) = (&site.with.node, None);
    while node.state.clone().wait_for(|state| state.founded()).await.is_ok() {
        let mut all = site.collect_metrics(Endpoint::Prometheus).await.into_series();
        // As a scrape would: two agents that write must not write the same series.
        let instance = ("instance".to_owned(), node.facts().host.to_string());
        all.iter_mut().for_each(|series| series.labels.push(instance.clone()));
        report_change(
            node,
            "metrics to remote_write",
            &mut failure,
            to.send(all, node.site_now()).await.map_err(Into::into),
        );
        tokio::time::sleep(WRITE_EVERY).await;
    }
}

/// What the SIEM has accepted. It is stored, so that a restart neither repeats nor leaves out anything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Sent {
    /// The site's epoch: after a restore, records have numbers that others had before.
    epoch: u64,
    /// The number of the last audit record.
    audit: u64,
    /// The ids of the alerts' entries.
    alerts: BTreeSet<String>,
}

/// The entries that are due, and what has been sent once they are accepted. `alerts` is none while they are not known.
/// `archived` are the next records, if the state has dropped them.
fn due(
    state: &SiteState,
    archived: &[AuditRecord],
    alerts: Option<&[AlertView]>,
    sent: &Sent,
) -> (Vec<Entry>, Sent) {
    let (site, epoch) = (state.name(), state.epoch());
    let mut next =
        Sent { epoch, audit: if sent.epoch == epoch { sent.audit } else { 0 }, alerts: sent.alerts.clone() };
    let first = state.audit().first().map_or(0, |record| record.index);
    let skipped = usize::try_from((next.audit + 1).saturating_sub(first)).unwrap_or(usize::MAX);
    let mut entries = Vec::new();
    let recent = (skipped..).map_while(|at| state.audit().get(at)).map(AsRef::as_ref);
    for record in archived.iter().chain(recent.take(if archived.is_empty() { BATCH } else { 0 })) {
        let view = audit::view(state, record);
        let body = json!({
            "v": 1, "kind": "audit", "id": view.head, "site": site, "at": view.at, "number": view.number, "by": view.by,
            "text": view.sentence, "outcome": view.outcome, "digest": view.digest,
        });
        let level = if record.is_refused() { Level::Warning } else { Level::Notice };
        entries.push(Entry { at: view.at, kind: "audit", level, body });
        next.audit = record.index;
    }
    let Some(alerts) = alerts else { return (entries, next) };
    next.alerts.clear();
    for alert in alerts {
        let (word, level) = match (alert.resolved, alert.severity.as_str()) {
            (Some(_), _) => ("resolved", Level::Notice),
            (None, "critical") => ("critical", Level::Critical),
            (None, _) => ("warning", Level::Warning),
        };
        let (id, at) = (
            format!("{}/{}/{}/{word}", alert.rule, alert.subject, alert.since.0),
            alert.resolved.unwrap_or(alert.since),
        );
        if !sent.alerts.contains(&id) {
            let body = json!({
                "v": 1, "kind": "alert", "id": id, "site": site, "at": at, "rule": alert.rule, "subject": alert.subject,
                "severity": alert.severity, "text": alert.text, "since": alert.since, "resolved": alert.resolved,
                "silenced": alert.silenced.is_some(),
            });
            entries.push(Entry { at, kind: "alert", level, body });
        }
        next.alerts.insert(id);
    }
    (entries, next)
}

async fn stream(site: Arc<AgentSite>, to: Stream) {
    let (node, mut failure) = (&site.with.node, None);
    let path = node.config.state.join("siem");
    let mut sent: Sent = crate::monitor::saved::load(&path);
    while node.state.clone().wait_for(|state| state.founded()).await.is_ok() {
        // An agent that has just started, or has no leader, may know no alert at all: that ends none.
        let alerts = site.alerts().await.ok().filter(|alerts| !alerts.is_empty());
        let (state, from) = (node.site(), sent.audit + 1);
        let is_behind = sent.epoch == state.epoch()
            && state.audit().first().is_some_and(|first| (2..first.index).contains(&from));
        let archived =
            if is_behind { site.with.archive.proved_records(from, BATCH).await } else { Ok(Vec::new()) };
        let archived = archived.unwrap_or_else(|error| {
            tracing::warn!("cannot read the audit archive for the SIEM: {error}");
            Vec::new()
        });
        let resumes =
            archived.first().or(state.audit().first().map(AsRef::as_ref)).map_or(from, |it| it.index);
        let (entries, next) = due(&state, &archived, alerts.as_deref(), &sent);
        if !entries.is_empty() {
            let result = to.send(node.facts().host.as_str(), &entries).await;
            if result.is_ok() {
                if is_behind && resumes > from {
                    tracing::warn!(
                        "the SIEM lacks the audit records {from} to {}, which no reachable archive has",
                        resumes - 1
                    );
                }
                crate::monitor::saved::save(path.clone(), next.clone()).await;
                sent = next;
            }
            report_change(node, "alerts and audit to siem", &mut failure, result.map_err(Into::into));
        }
        node.next_round(STREAM_EVERY).await;
    }
}
