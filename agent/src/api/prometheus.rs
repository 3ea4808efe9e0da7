//! The site's figures in the text format of Prometheus. They have a port of their own, so that its token opens nothing else.
//! The number of series grows with nodes, clusters and rules, never with pods or time.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use qb_notify::Series;
use qb_portal::Site as _;
use qb_portal::view::{AlertView, ClusterView, NodeState, NodeView, SiteView};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;

use super::site::AgentSite;
use crate::context::files;

/// Fewest characters of a token: nothing limits how fast it is guessed.
const TOKEN_LENGTH: usize = 16;

/// Serves `/metrics` until the node stops, if an address is configured.
///
/// # Errors
/// The port is in use, or the token cannot be read or is too short.
pub(super) async fn open(site: Arc<AgentSite>) -> Result<()> {
    let node = site.with.node.clone();
    let Some(address) = node.config.metrics else { return Ok(()) };
    let read = |path: &std::path::PathBuf| {
        let bytes = files::read_secret(path, 4_096)?
            .with_context(|| format!("metrics_token: there is no file {}", path.display()))?;
        let text = String::from_utf8_lossy(&bytes);
        let token = text.trim_start_matches('\u{feff}').trim();
        ensure!(
            token.len() >= TOKEN_LENGTH && token.bytes().all(|byte| byte.is_ascii_graphic()),
            "metrics_token: {} must hold one word of at least {TOKEN_LENGTH} characters: openssl rand -hex 24",
            path.display()
        );
        Ok(Sha256::digest(token))
    };
    let token = node.config.metrics_token.as_ref().map(read).transpose()?;
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot open the port for metrics, {address}"))?;
    let scrape = async move |headers: HeaderMap| {
        let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        // Digests are compared, so the time that it takes says nothing about the token.
        if token.is_some()
            && token
                != sent
                    .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
                    .map(|(_, sent)| Sha256::digest(sent))
        {
            return (
                StatusCode::UNAUTHORIZED,
                [(header::WWW_AUTHENTICATE, "Bearer")],
                "send the token of metrics_token\n",
            )
                .into_response();
        }
        answer(&site).await
    };
    let router = axum::Router::new().route("/metrics", axum::routing::get(scrape));
    node.tasks.spawn(qb_portal::serve(listener, router, node.cancel.clone().cancelled_owned()));
    Ok(())
}

async fn answer(site: &AgentSite) -> Response {
    match gather(site).await {
        Ok(all) => {
            ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], all.text()).into_response()
        }
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

/// The site's figures now.
pub(super) async fn gather(site: &AgentSite) -> Result<Gauges, &'static str> {
    let views = tokio::try_join!(site.site(), site.nodes(), site.clusters(), site.alerts());
    let (site, nodes, clusters, alerts) = views.map_err(|_| "this agent cannot read the site now")?;
    Ok(render(&site, &nodes, &clusters, &alerts))
}

/// Gauges by name, with their help and their series: the format wants those of one name together.
#[derive(Default)]
pub(super) struct Gauges(BTreeMap<&'static str, (&'static str, Vec<Series>)>);

impl Gauges {
    /// A value that is not known has no series.
    fn add(
        &mut self,
        (name, help): (&'static str, &'static str),
        labels: &[(&str, &str)],
        value: impl Into<Option<f64>>,
    ) {
        let Some(value) = value.into() else { return };
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        self.0.entry(name).or_insert((help, Vec::new())).1.push(Series {
            name: format!("qb_{name}"),
            labels,
            value,
        });
    }

    pub(super) fn into_series(self) -> impl Iterator<Item = Series> {
        self.0.into_values().flat_map(|(_, series)| series)
    }

    fn text(&self) -> String {
        let escaped = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let mut text = String::new();
        // Writing to a string cannot fail.
        for (name, (help, all)) in &self.0 {
            let _ = writeln!(text, "# HELP qb_{name} {help}\n# TYPE qb_{name} gauge");
            for Series { name, labels, value } in all {
                let labels: Vec<String> =
                    labels.iter().map(|(key, value)| format!("{key}=\"{}\"", escaped(value))).collect();
                let _ = writeln!(text, "{name}{{{}}} {value}", labels.join(","));
            }
        }
        text
    }
}

fn render(site: &SiteView, nodes: &[NodeView], clusters: &[ClusterView], alerts: &[AlertView]) -> Gauges {
    let (mut all, of_site) = (Gauges::default(), ("site", site.name.as_str()));
    let (whole, thousandths) = (|value: u64| value as f64, |value: u64| value as f64 / 1_000.0);
    all.add(
        ("agent_info", "The agent that answers."),
        &[of_site, ("node", site.door.host.as_str()), ("version", &site.door.agent)],
        1.0,
    );
    all.add(
        ("site_has_leader", "Whether this agent knows a leader."),
        &[of_site],
        f64::from(site.leader.is_some()),
    );
    all.add(("site_voters", "Machines that vote."), &[of_site], site.voters.len() as f64);
    all.add(
        ("site_spare_voters", "Voters that may fail before the site accepts no changes."),
        &[of_site],
        f64::from(site.may_fail),
    );
    let mut states = BTreeMap::<String, f64>::new();
    for node in nodes {
        *states.entry(word(&node.state)).or_default() += 1.0;
        // Strangers that knock and machines that were revoked are only counted.
        if matches!(node.state, NodeState::Waiting | NodeState::Revoked) {
            continue;
        }
        let cluster = node.cluster.as_ref().map_or("", |name| name.as_str());
        let of =
            [of_site, ("node", node.name.as_str()), ("fingerprint", &node.fingerprint), ("cluster", cluster)];
        all.add(
            ("node_report_age_seconds", "Age of the node's last report."),
            &of,
            node.report_age_ms.map(thousandths),
        );
        all.add(
            ("node_load1", "Load average of one minute."),
            &of,
            node.load_milli.map(|load| thousandths(load.into())),
        );
        all.add(("node_memory_used_bytes", "Memory in use."), &of, node.memory_used_bytes.map(whole));
        all.add(
            ("node_memory_bytes", "All memory."),
            &of,
            node.facts.as_ref().map(|facts| whole(facts.memory_bytes)),
        );
        all.add(("node_disk_bytes", "Size of the disk with qb's state."), &of, node.disk_bytes.map(whole));
        all.add(("node_disk_free_bytes", "Free space there."), &of, node.disk_free_bytes.map(whole));
        all.add(("node_uptime_seconds", "Time since the machine started."), &of, node.uptime_s.map(whole));
    }
    for (state, count) in &states {
        all.add(("site_nodes", "Machines by state."), &[of_site, ("state", state)], *count);
    }
    for cluster in clusters {
        let (of, version, state) = (
            [of_site, ("cluster", cluster.name.as_str())],
            cluster.version.to_string(),
            word(&cluster.state),
        );
        all.add(
            ("cluster_info", "Version and state of a cluster."),
            &[of[0], of[1], ("version", &version), ("state", &state)],
            1.0,
        );
        if let Some(read) = &cluster.kubernetes {
            all.add(("cluster_nodes", "Nodes that Kubernetes knows."), &of, f64::from(read.nodes));
            all.add(("cluster_ready_nodes", "Those that are ready."), &of, f64::from(read.nodes_ready));
            all.add(("cluster_pods", "Pods that have not ended."), &of, f64::from(read.pods));
            all.add(("cluster_ready_pods", "Those that are well."), &of, f64::from(read.pods_ready));
        }
        let upkeep = || cluster.members.iter().filter_map(|member| member.upkeep.as_ref());
        let (backup, ends) = (
            upkeep().flat_map(|one| &one.backups).map(|one| one.taken.0).max(),
            upkeep().map(|one| one.ends.0).min(),
        );
        all.add(
            ("cluster_last_backup_timestamp_seconds", "When the newest backup was taken."),
            &of,
            backup.map(thousandths),
        );
        all.add(
            ("cluster_certificate_expiry_timestamp_seconds", "When the first certificate ends."),
            &of,
            ends.map(thousandths),
        );
    }
    let mut firing = BTreeMap::<_, f64>::new();
    for alert in alerts.iter().filter(|alert| alert.resolved.is_none()) {
        *firing
            .entry((&alert.rule, &alert.severity, if alert.silenced.is_some() { "true" } else { "false" }))
            .or_default() += 1.0;
    }
    for ((rule, severity, silenced), count) in firing {
        all.add(
            ("alerts_firing", "Alerts that fire."),
            &[of_site, ("rule", rule), ("severity", severity), ("silenced", silenced)],
            count,
        );
    }
    all
}

/// A state as the API writes it.
fn word(state: &impl serde::Serialize) -> String {
    serde_json::to_value(state).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_label_and_series_of_one_gauge_stand_together() {
        let mut all = Gauges::default();
        all.add(("b", "B."), &[("node", "x\"} 1\n\\")], 0.5);
        all.add(("a", "A."), &[], None);
        all.add(("b", "B."), &[("node", "y")], 3e9);
        assert_eq!(
            all.text(),
            "# HELP qb_b B.\n# TYPE qb_b gauge\nqb_b{node=\"x\\\"} 1\\n\\\\\"} 0.5\nqb_b{node=\"y\"} 3000000000\n"
        );
    }
}
