//! Why a claim waits.

use crate::basics::ids::NodeId;
use crate::basics::words::{count, fingerprint};
use crate::plan::text;
use crate::site::permit::{Component, Operation};
use crate::site::state::SiteState;

/// Why an operation may not disrupt a machine now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// Another operation is under way, or was due earlier.
    Behind {
        /// Its machine.
        node: NodeId,
        /// The operation.
        operation: Operation,
    },
    /// The voters or etcd would lose their majority, or the cluster its last API server.
    Redundancy {
        /// Which of them: [`Component::Agent`] stands for the voters.
        component: Component,
        /// A member that is down.
        failed: NodeId,
    },
    /// Failed workers have used up the cluster's budget.
    Workers {
        /// One of them.
        failed: NodeId,
        /// How many there are.
        count: usize,
        /// How many may be unavailable.
        budget: usize,
    },
    /// Cordoned workers have used it up.
    Cordoned {
        /// One of them.
        node: NodeId,
        /// How many may be unavailable.
        budget: usize,
    },
    /// The machine is the last working one of its zone, and too many other zones have none.
    Zone {
        /// A worker of such a zone.
        failed: NodeId,
    },
    /// The machine itself does not report.
    Silent(NodeId),
    /// The order's window is closed.
    Window,
    /// Nobody on site has consented.
    Consent,
    /// The order has failed on this other machine.
    Halted(NodeId),
    /// The order has expired or was halted.
    OrderEnded,
}

pub(super) fn host(state: &SiteState, node: &NodeId) -> String {
    let name =
        state.node(node).map(|it| &it.host).or_else(|| state.tombstones().get(node).map(|it| &it.host));
    name.map_or_else(|| fingerprint(&node.0), ToString::to_string)
}

impl Blocker {
    /// The code for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Behind { .. } => "permit.queued",
            Self::Redundancy { .. } => "permit.quorum",
            Self::Workers { .. } | Self::Cordoned { .. } | Self::Zone { .. } => "permit.budget",
            Self::Silent(_) => "node.silent",
            Self::Window => "permit.window",
            Self::Consent => "permit.consent",
            Self::Halted(_) => "permit.halted",
            Self::OrderEnded => "permit.ended",
        }
    }

    /// The cause, as words that follow "waits".
    pub fn words(&self, state: &SiteState) -> String {
        let host = |node| host(state, node);
        match self {
            Self::Behind { node, operation } => text::behind(operation.noun(), host(node)),
            Self::Redundancy { component: Component::Agent, failed } => text::for_voter(host(failed)),
            Self::Redundancy { component: Component::Etcd, failed } => text::for_etcd_member(host(failed)),
            Self::Redundancy { failed, .. } => text::for_api_server(host(failed)),
            Self::Workers { failed, count: down, budget } => {
                text::for_workers(host(failed), count(*down, "worker"), budget)
            }
            Self::Cordoned { node, budget } => text::for_cordoned(host(node), count(*budget, "worker")),
            Self::Zone { failed } => text::for_zone(host(failed)),
            Self::Silent(node) => text::for_agent(host(node)),
            Self::Window => text::for_window(),
            Self::Consent => text::no_consent(),
            Self::Halted(node) => text::after_failure(host(node)),
            Self::OrderEnded => text::order_ended(),
        }
    }
}
