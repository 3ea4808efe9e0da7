//! The site, its nodes, clusters, admins, join tokens, alerts and history as the API shows them. Pure.
//!
//! | file | what it fills |
//! |---|---|
//! | `site` | `qb site status` |
//! | `node` | `qb node list`, `qb node show` |
//! | `cluster` | `qb cluster list`, `qb cluster show` |
//! | `maintenance` | maintenance, healing, options and grants |
//! | `upgrades` | upgrades of agents and clusters |
//! | `queue` | `qb site queue` |
//! | `registries` | `qb cluster registry list` |
//! | `groups` | `qb cluster group list` |
//! | `access` | what `qb kubectl` needs |
//! | `fleet` | `qb fleet status` |
//! | `admins` | `qb admin list`, `qb token list` |

pub(super) use cluster::trouble;

mod access;
mod admins;
mod cluster;
mod fleet;
mod groups;
mod maintenance;
mod node;
mod queue;
mod registries;
mod site;
mod upgrades;

use qb_consensus::RaftView;
use qb_model::alerts::Alert;
use qb_model::board::Board;
use qb_model::history::{Period, Sample};
use qb_model::standing::Silence;
use qb_model::state::{Cluster, SiteState};
use qb_model::words::fingerprint;
use qb_model::{HostName, Millis, NodeId};
use qb_portal::view::SilenceView;
use qb_portal::view::{AlertView, Head, HistoryView, SampleView};

use crate::messages::Waiting;

/// The data from which views are made, as this node has it.
pub struct SiteData<'a> {
    /// The replicated state.
    pub state: &'a SiteState,
    /// The latest reports of the nodes.
    pub board: &'a Board,
    /// The Raft group.
    pub raft: &'a RaftView,
    /// The nodes that wait for admission.
    pub waiting: &'a [Waiting],
    /// The nodes that are connected to this one.
    pub connected: &'a std::collections::BTreeSet<NodeId>,
    /// The site's time.
    pub now: Millis,
}

impl SiteData<'_> {
    /// The current position of the log.
    pub fn head(&self) -> Head {
        let (index, hash) = self.state.chain_head();
        Head { index, hash, trust: self.state.trust().head(), log_time: self.state.log_time() }
    }

    /// The name of a node; the fingerprint of its key if it is not a member.
    pub(super) fn host(&self, node: &NodeId) -> qb_model::HostName {
        match self.state.node(node) {
            Some(record) => record.host.clone(),
            // A fingerprint has the form of a host name: letters, digits and dashes.
            None => fingerprint(&node.0)
                .parse()
                .unwrap_or_else(|_| self.state.name().as_str().parse().expect("a name is a host name")),
        }
    }
}

/// The view of an alert.
pub fn alert(alert: Alert, state: &SiteState, now: Millis) -> AlertView {
    let (rule, subject) = (alert.rule.word(), alert.subject.as_str());
    let covering = state
        .silences(now)
        .filter(|(silence, _)| alert.resolved.is_none() && silence.covers(rule, subject, now));
    AlertView {
        silenced: covering.max_by_key(|(silence, _)| silence.until_ms).map(silence),
        acknowledged_by: state.acknowledged(rule, subject, alert.since).map(ToString::to_string),
        rule: alert.rule.word().to_owned(),
        severity: alert.severity.word().to_owned(),
        layer: alert.rule.layer().word().to_owned(),
        remedy: Some(alert.rule.remedy(&alert.subject)),
        subject: alert.subject,
        text: alert.text,
        since: alert.since,
        resolved: alert.resolved,
    }
}

/// The history of a node, or of the site without a name.
pub fn history(node: Option<HostName>, period: Period, samples: Vec<Sample>) -> HistoryView {
    let sample = |s: Sample| SampleView {
        at: s.at,
        nodes: s.nodes,
        load_milli: s.load_milli,
        memory_used_bytes: s.memory_used_bytes,
        disk_used_bytes: s.disk_used_bytes,
    };
    HistoryView { v: 1, node, step_ms: period.step_ms(), samples: samples.into_iter().map(sample).collect() }
}

/// Whether a cluster is only simulated.
pub fn rehearsal(cluster: &Cluster) -> bool {
    qb_model::basics::driver::capabilities(cluster.driver.as_str()).simulated
}

/// A silence with its author.
pub fn silence((silence, by): (&Silence, &qb_model::Name)) -> SilenceView {
    SilenceView {
        rule: silence.rule.as_ref().map(ToString::to_string),
        subject: silence.subject.as_ref().map(ToString::to_string),
        until: silence.until_ms,
        reason: silence.reason.clone(),
        by: by.to_string(),
    }
}
