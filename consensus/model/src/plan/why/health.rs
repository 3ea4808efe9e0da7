//! What a cluster that serves waits for.

use crate::basics::driver::capabilities;
use crate::basics::ids::Millis;
use crate::orders::action::NodeRole;
use crate::orders::settings::{OPEN_FIREWALL, OVERLAY_PORT};
use crate::plan::faults::planned::Planned;
use crate::plan::faults::readings::{UNHEALTHY, kubernetes};
use crate::plan::faults::unhealthy;
use crate::plan::text;
use crate::plan::waiting::{Clears, WaitingOn};
use crate::reports::board::{
    ADDRESS_CHANGE, BLOCKING_RULES, Board, HOST_ADDRESS, NodeCondition, PathFault, Subject,
};
use crate::site::state::{Cluster, SiteState};

/// The code of `waiting_on` after a change, until Kubernetes was seen to work.
pub const STARTING: &str = "kubernetes.starting";

/// What a cluster that serves waits for: a fault of a member, one in Kubernetes, or the end of a planned restart.
pub(super) fn of(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let (name, planned) = (cluster.name.as_str(), Planned::new(state, board, cluster, now));
    let faults = state.members(&cluster.name).filter_map(|node| Some((node, planned.fault(node)?)));
    // Causes come before their effects: a lost address, silent machines, then the control plane, then workers.
    let first = faults.min_by_key(|(node, fault)| {
        let mut units =
            board.present(&node.node, now).into_iter().flat_map(|received| &received.report.units);
        let has_address =
            units.all(|unit| unit.well || ![HOST_ADDRESS, ADDRESS_CHANGE].contains(&unit.name.as_str()));
        (
            has_address,
            (fault.code == UNHEALTHY).then_some((node.phase.role(), fault.clears != Clears::Person)),
        )
    });
    if let Some((_, fault)) = first {
        let text = text::degraded(format_args!("{} {}", fault.subject, fault.text));
        return Some(WaitingOn { subject: name.to_owned(), text, ..fault });
    }
    let of_api = of_kubernetes(state, board, cluster, now);
    if of_api.as_ref().is_some_and(|waits| waits.code != STARTING) {
        return of_api;
    }
    let expected = state.members(&cluster.name).find_map(|node| unhealthy(state, board, node, now));
    let restarts = expected.map(|waits| {
        let text = text::restarting(waits.subject, waits.text);
        WaitingOn::itself(STARTING, name, text, waits.since)
    });
    restarts.or(of_api)
}

/// What the cluster itself needs and does not have. Workloads that fail are not among it.
fn of_kubernetes(state: &SiteState, board: &Board, cluster: &Cluster, now: Millis) -> Option<WaitingOn> {
    let name = cluster.name.as_str();
    let Some(health) =
        kubernetes(state, board, cluster, now).filter(|health| health.after == cluster.changed())
    else {
        // Nodes of release 0.1.0 never read it, and rehearsals have none.
        let mut reports = state.members(&cluster.name).filter_map(|node| board.present(&node.node, now));
        let is_read = capabilities(cluster.driver.as_str()).kubernetes
            && reports.any(|received| {
                let controls = state.node(&received.report.node).and_then(|node| node.phase.role())
                    == Some(NodeRole::ControlPlane);
                controls && received.report.level >= 2
            });
        return is_read
            .then(|| WaitingOn::itself(STARTING, name, text::no_health_check(), cluster.changed()));
    };
    let planned = Planned::new(state, board, cluster, now);
    let mut core = health.troubles.iter().filter(|trouble| trouble.core);
    if let Some(fault) = core.clone().find(|trouble| !planned.explains(trouble, &health)) {
        let (since, remedy) =
            (fault.since.unwrap_or(health.read), ("operator", health.remedy(fault, &cluster.name)));
        let waits = WaitingOn::person("kubernetes.unwell", name, text::degraded(fault), since, remedy);
        return Some(match (fault.subject(), fault.node_condition()) {
            (Subject::Node(host), Some(NodeCondition::CutOff(_))) => {
                let text = format!(
                    "{}; if the network drops the overlay's port, as VMware NSX does, allow 8473/udp on all nodes and use that: \
                     qb cluster set {name} {OVERLAY_PORT}=8473",
                    waits.text
                );
                WaitingOn { text, command: Some(BLOCKING_RULES.to_owned()), ..waits }.on_machine(host)
            }
            _ if fault.path_fault() == Some(PathFault::Firewall) => {
                let text = format!(
                    "{}; if the option {OPEN_FIREWALL} is on already, a rule of your own denies them",
                    waits.text
                );
                WaitingOn { text, ..waits }
            }
            _ => waits,
        });
    }
    let trouble = core.next().or(health.starting.as_ref())?;
    Some(WaitingOn {
        command: Some(health.remedy(trouble, &cluster.name)),
        ..WaitingOn::itself(STARTING, name, text::starting(trouble), trouble.since.unwrap_or(health.read))
    })
}
