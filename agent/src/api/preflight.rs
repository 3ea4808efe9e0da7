//! Preflight at the API: starts runs on demand and shows earlier ones.

use std::sync::Arc;

use qb_model::action::{NodeRole, PlacedNode};
use qb_model::preflight::{HostCheck, Outcome, Picture, Port};
use qb_model::state::NodePhase;
use qb_portal::view::{
    BusyPort, PortHeard, PortWord, PreflightCause, PreflightChange, PreflightDiff, PreflightMissing,
    PreflightNode, PreflightPair, PreflightPort, PreflightRequest, PreflightRun, PreflightView, Problem,
};

use crate::context::node::Node;
use crate::monitor::preflight::{self, Cause, Preflight, Run, RunSpec, RunSummary};

/// Most nodes of one run.
const MAX_NODES: usize = 100;
/// Most runs in a list.
const MAX_LISTED: usize = 100;
/// Most pairs of nodes that are all shown. With more, only pairs with a problem are, since a relay limits the
/// answer.
const ALL_PAIRS: usize = 10_000;

/// Checks nodes as future control plane nodes: the named ones, or the members of the cluster, or the pool.
///
/// # Errors
/// A driver, node or cluster does not exist, or a named node is not in the pool or has never connected.
pub async fn on_demand(
    preflight: &Arc<Preflight>,
    request: PreflightRequest,
) -> Result<PreflightView, Problem> {
    super::first_reports::of_pool(&preflight.node).await;
    let spec = run_spec(&preflight.node, request)?;
    let runs = preflight.clone();
    // If the client disconnects, the run continues, and its ports are closed.
    let run = preflight.node.tasks.spawn(async move { preflight::run(&runs, spec).await });
    let run = run.await.map_err(|_| Problem::internal("the preflight run was interrupted"))?;
    Ok(view(&run))
}

fn run_spec(node: &Node, request: PreflightRequest) -> Result<RunSpec, Problem> {
    let state = node.site();
    let cluster = match &request.cluster {
        None => None,
        Some(name) => Some(state.cluster(name).ok_or_else(|| {
            let known: Vec<&str> = state.clusters().keys().map(|name| name.as_str()).collect();
            Problem::not_found("cluster", name.as_str(), &known, "qb cluster list")
        })?),
    };
    let name = cluster.map_or(&request.driver, |cluster| &cluster.driver);
    let driver = qb_drivers::driver(name)
        .ok_or_else(|| Problem::not_found("driver", name.as_str(), qb_drivers::names(), "qb bundle list"))?;
    let named = if request.nodes.is_empty() && cluster.is_none() {
        state.nodes().values().filter(|n| n.phase == NodePhase::Pool && n.present()).map(|n| n.node).collect()
    } else {
        request.nodes
    };
    if named.len() > MAX_NODES {
        return Err(Problem::bad_field("nodes", &named.len().to_string(), "at most 100", "name fewer nodes"));
    }
    let mut placed: Vec<PlacedNode> = Vec::new();
    for id in named {
        let Some(record) = state.node(&id) else {
            return Err(Problem::not_found::<&str>("node", &id.to_string(), &[], "qb node list"));
        };
        if record.phase != NodePhase::Pool {
            let detail = format!(
                "{} is {}, so the ports that preflight needs are in use.",
                record.host,
                record.phase.word()
            );
            let remedy = match record.phase.cluster() {
                Some(cluster) => format!("qb preflight {cluster}"),
                None => "name nodes of the pool: qb node list".to_owned(),
            };
            return Err(Problem::refused("not_in_pool", detail, &remedy));
        }
        if !record.present() {
            let detail = format!(
                "{} cannot be checked, because it has not connected since it was authorized.",
                record.host
            );
            return Err(Problem::refused("node_silent", detail, "start its agent: systemctl start qb-agent"));
        }
        if !placed.iter().any(|placed| placed.node == id) {
            placed.push(PlacedNode { node: id, role: NodeRole::ControlPlane });
        }
    }
    Ok(RunSpec {
        driver,
        version: cluster.map(|cluster| cluster.version.clone()),
        placed,
        cluster: cluster.map(|cluster| cluster.name.clone()),
        cause: Cause::Asked,
        ignored: Vec::new(),
    })
}

/// The stored runs, newest first.
pub async fn list(preflight: &Preflight) -> Vec<PreflightRun> {
    preflight::all(preflight).await.into_iter().take(MAX_LISTED).map(summary).collect()
}

/// One run by its id, or the `latest`.
///
/// # Errors
/// There is no such run.
pub async fn show(preflight: &Preflight, name: &str) -> Result<PreflightView, Problem> {
    let id = match name {
        "latest" => preflight::all(preflight).await.first().map(|run| run.id.clone()),
        name => Some(name.to_owned()),
    };
    let none = || Problem::not_found::<&str>("preflight run", name, &[], "qb preflight list");
    let id = id.ok_or_else(none)?;
    preflight::find(preflight, &id).await.map(|run| view(&run)).ok_or_else(none)
}

fn cause(cause: Cause) -> PreflightCause {
    match cause {
        Cause::Asked => PreflightCause::Asked,
        Cause::Attach => PreflightCause::Attach,
        Cause::Upgrade => PreflightCause::Upgrade,
        Cause::Schedule => PreflightCause::Schedule,
    }
}

fn summary(run: RunSummary) -> PreflightRun {
    PreflightRun {
        run: run.id,
        running: run.running,
        began: run.began,
        ms: run.ms,
        cause: cause(run.cause),
        driver: run.driver,
        cluster: run.cluster,
        hosts: run.hosts,
        errors: run.errors,
        warnings: run.warnings,
    }
}

/// The view of a run.
pub fn view(run: &Run) -> PreflightView {
    let hosts = &run.hosts;
    let mut ports: Vec<Port> = hosts.iter().flat_map(|host| host.ports.clone()).collect();
    ports.sort_unstable();
    ports.dedup();
    let count = hosts.len() as u32;
    let mut matrix = pairs(run, &ports);
    let probes = matrix.iter().flat_map(|pair| &pair.ports).flatten().count() as u32;
    if matrix.len() > ALL_PAIRS {
        matrix.retain(|pair| pair.word.is_some());
    }
    let diff = run.since_clean.as_ref().map(|diff| PreflightDiff {
        run: diff.run.clone(),
        at: diff.at,
        changes: diff.changes.iter().map(change).collect(),
    });
    PreflightView {
        findings: run.findings.clone(),
        run: run.brief.id.clone(),
        running: run.brief.running,
        answered: run.matrix.answered() as u32,
        began: run.brief.began,
        cause: cause(run.brief.cause),
        driver: run.brief.driver.clone(),
        cluster: run.brief.cluster.clone(),
        nodes: hosts.iter().map(|host| node(host, &ports)).collect(),
        ports: ports.iter().map(port).collect(),
        matrix,
        missing: missing(run),
        since_clean: diff,
        ..PreflightView::of_counts(count, count.saturating_mul(count.saturating_sub(1)), probes, run.brief.ms)
    }
}

fn change(change: &qb_model::preflight::Change) -> PreflightChange {
    let qb_model::preflight::Change { subject, what, before, now } = change.clone();
    PreflightChange { subject, what, before, now }
}

fn port(port: &Port) -> PreflightPort {
    PreflightPort { proto: port.proto, port: port.port, service: port.service.clone() }
}

fn node(host: &HostCheck, ports: &[Port]) -> PreflightNode {
    let place = |busy: &Port| ports.iter().position(|port| port == busy);
    let by = |(port, reason): &(Port, String)| {
        let holder = host.survey.as_ref().and_then(|survey| survey.holder(port));
        Some(BusyPort { port: place(port)? as u16, by: holder.unwrap_or(reason).to_owned() })
    };
    PreflightNode {
        node: host.node,
        host: host.host.clone(),
        zone: host.facts.as_ref().map(|facts| facts.zone.clone()).unwrap_or_default(),
        role: host.role,
        serving: host.serving,
        answered: host.facts.is_some(),
        busy: if host.serving { Vec::new() } else { host.busy.iter().filter_map(by).collect() },
    }
}

fn port_result(outcome: Outcome<'_>) -> Option<PortHeard> {
    Some(match outcome {
        Outcome::Unasked => return None,
        Outcome::Ok { rtt_us } => PortHeard::Ok(rtt_us),
        Outcome::Busy => PortHeard::Not(PortWord::Busy),
        Outcome::Refused => PortHeard::Not(PortWord::Refused),
        Outcome::Dropped => PortHeard::Not(PortWord::Dropped),
        Outcome::OneWay { .. } => PortHeard::Not(PortWord::OneWay),
        Outcome::Mtu => PortHeard::Not(PortWord::Mtu),
        Outcome::WrongHost => PortHeard::Not(PortWord::WrongHost),
        Outcome::Silent | Outcome::Untried(_) => PortHeard::Not(PortWord::Silent),
    })
}

fn pairs(run: &Run, ports: &[Port]) -> Vec<PreflightPair> {
    let picture = Picture::new(&run.hosts, &run.matrix);
    let count = run.hosts.len();
    // For each node, the position of every port of the whole list in the node's own list.
    let places: Vec<Vec<Option<usize>>> = run
        .hosts
        .iter()
        .map(|host| ports.iter().map(|port| host.ports.iter().position(|own| own == port)).collect())
        .collect();
    let pair = |from: usize, to: usize| {
        let ports: Vec<Option<PortHeard>> = places[to]
            .iter()
            .map(|place| place.and_then(|place| port_result(picture.outcome(from, to, place))))
            .collect();
        let words = ports.iter().flatten().filter_map(|heard| match heard {
            PortHeard::Ok(_) => None,
            PortHeard::Not(word) => Some(*word),
        });
        let cell = run.matrix.cell(from, to);
        let lost = cell.filter(|cell| cell.back > 0 && cell.sent > 0);
        let lost =
            lost.map_or(0, |cell| 100 - u32::from(cell.back.min(cell.sent)) * 100 / u32::from(cell.sent));
        PreflightPair {
            from: from as u16,
            to: to as u16,
            word: words.min(),
            rtt_us: cell.and_then(|cell| cell.rtt_us),
            lost: lost as u8,
            mtu: cell.and_then(|cell| cell.size).map(|size| size.passed),
            ahead_ms: cell.and_then(|cell| cell.ahead_us).map(|us| us / 1_000),
            ports,
        }
    };
    let all = (0..count).flat_map(|from| (0..count).filter(move |to| *to != from).map(move |to| (from, to)));
    all.map(|(from, to)| pair(from, to)).collect()
}

fn missing(run: &Run) -> Vec<PreflightMissing> {
    let mut out = Vec::new();
    if run.brief.running {
        return out;
    }
    for (place, host) in run.hosts.iter().enumerate() {
        let mut add = |text: String| out.push(PreflightMissing { subject: host.host.to_string(), text });
        if host.facts.is_none() {
            add("the node did not answer".to_owned());
            continue;
        }
        if run.hosts.len() > 1 && !run.matrix.has(place) {
            add("the node sent no results of its network probes".to_owned());
        }
        match &host.survey {
            Some(survey) => {
                if let Err(why) = &survey.privileged {
                    add(format!("disks, kernel modules, other software and used ports: {why}"));
                }
            }
            // The rehearsal driver has no requirements to the system.
            None if qb_model::basics::driver::capabilities(&run.brief.driver).kubernetes => {
                add("the node did not report on its operating system in time".to_owned());
            }
            None => {}
        }
    }
    out
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use qb_model::facts::Facts;
    use qb_model::preflight::{Cell, Matrix, ProbeResult, Proto, Size};
    use qb_model::{Millis, NodeId};

    fn host(n: u8, ports: Vec<Port>) -> HostCheck {
        let facts = Facts {
            host: format!("n{n}").parse().unwrap(),
            addresses: vec![format!("10.0.0.{n}")],
            cores: 1,
            memory_bytes: 1,
            disk_bytes: 1,
            disk_free_bytes: 1,
            os: String::new(),
            kernel: String::new(),
            arch: String::new(),
            agent: String::new(),
            zone: String::new(),
        };
        let (node, host) = (NodeId([n; 32]), facts.host.clone());
        let role = NodeRole::Worker;
        HostCheck { node, host, role, facts: Some(facts), survey: None, ports, busy: vec![], serving: false }
    }

    #[test]
    fn every_pair_has_a_word_for_each_port() {
        let port = |proto, port| Port { proto, port, service: "x".into() };
        let (udp, tcp) = (port(Proto::Udp, 8472), port(Proto::Tcp, 6443));
        let mut hosts = vec![host(1, vec![udp.clone(), tcp.clone()]), host(2, vec![udp]), host(3, vec![])];
        hosts[2].facts = None;
        let mut matrix = Matrix::new(3);
        let cell = |ports| Cell {
            ports,
            size: Some(Size { passed: 1_400, wanted: 1_500 }),
            sent: 8,
            back: 6,
            rtt_us: Some(90),
            ahead_us: Some(-2_500),
        };
        let ok = ProbeResult::Ok { rtt_us: 90 };
        let clean = str::to_owned;
        matrix
            .take(0, vec![Cell::default(), cell(vec![ok.clone()]), Cell::default()], &hosts, &clean)
            .unwrap();
        let back = vec![cell(vec![ok, ProbeResult::Refused]), Cell::default(), Cell::default()];
        matrix.take(1, back, &hosts, &clean).unwrap();
        let brief = RunSummary {
            id: "0".repeat(16),
            running: false,
            began: Millis(7),
            ms: 9,
            cause: Cause::Attach,
            driver: "rehearsal".into(),
            cluster: None,
            hosts: 3,
            errors: 0,
            warnings: 0,
            first: String::new(),
        };
        let view = view(&Run { brief, hosts, matrix, findings: vec![], since_clean: None });
        assert_eq!((view.hosts, view.pairs, view.probes, view.answered), (3, 6, 6, 3));
        let tcp_first: Vec<u16> = view.ports.iter().map(|port| port.port).collect();
        assert_eq!(tcp_first, [6443, 8472]);
        let pair = &view.matrix[2];
        assert_eq!(
            (pair.from, pair.to, pair.lost, pair.mtu, pair.ahead_ms),
            (1, 0, 25, Some(1_400), Some(-2))
        );
        assert_eq!(
            pair.ports,
            [Some(PortHeard::Not(PortWord::Refused)), Some(PortHeard::Not(PortWord::Mtu))]
        );
        assert_eq!(pair.word, Some(PortWord::Refused));
        assert_eq!(view.matrix[0].ports, [None, Some(PortHeard::Not(PortWord::Mtu))]);
        assert_eq!(view.missing.len(), 1);
        assert!(!view.nodes[2].answered);
    }
}
