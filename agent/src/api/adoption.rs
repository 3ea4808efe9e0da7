//! Completes the plans of `cluster.adopt` and `cluster.manage` with what the machines run. Each of them checks the same
//! again before its first step, so a door that lies here can only cause an order that fails.

use std::sync::Arc;

use futures::future::join_all;
use qb_drivers::host_step::Expected;
use qb_drivers::kubeadm::adoption::found::Machine;
use qb_drivers::kubeadm::adoption::judge::{self, Obstacle, Surveyed};
use qb_drivers::kubeadm::adoption::plan::differences;
use qb_model::action::{Action, AdoptedNode, NodeRole};
use qb_model::state::{NodePhase, NodeRecord, SiteState};
use qb_model::{HostName, Name, NodeId, Version};
use qb_portal::view::{AdoptableNode, AdoptableView, PlanView, Problem};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::drain_plan::DEADLINE;
use super::{inspection, plan};
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::messages::kind;
use crate::monitor::board;

/// Most obstacles that a refusal names.
const MOST: usize = 5;
/// Plans take turns: each occupies one of the executor's few connections.
static TURN: Mutex<()> = Mutex::const_new(());

/// What runs on this machine, from its executor.
pub(super) async fn ask_executor(node: &Node) -> Result<Machine, String> {
    let _turn = timeout(DEADLINE, TURN.lock()).await.map_err(|_| "it is busy with other plans")?;
    inspection::executor(node)?.survey_kubernetes().await.map(|found| *found).map_err(|e| e.to_string())
}

async fn survey(node: &Arc<Node>, records: &[&NodeRecord]) -> Vec<Surveyed> {
    let (board, now) = (board::latest(node).await, node.site_now());
    let mut asked = Vec::new();
    for record in records {
        asked.push(survey_one(node, record, board.answers(&record.node, now)));
    }
    join_all(asked).await
}

async fn survey_one(node: &Node, record: &NodeRecord, answers: bool) -> Surveyed {
    let machine = if record.node == node.id() {
        ask_executor(node).await
    } else if answers {
        node.request(record.node, kind::SURVEY_KUBERNETES, &(), DEADLINE).await.map_err(|e| e.to_string())
    } else {
        Err("it is not reachable".to_owned())
    };
    Surveyed { host: record.host.clone(), address: record.address.clone().unwrap_or_default(), machine }
}

fn members(state: &SiteState, cluster: &Name) -> Vec<(HostName, NodeRole)> {
    state.members(cluster).filter_map(|one| Some((one.host.clone(), one.phase.role()?))).collect()
}

fn refusal(obstacles: &[Obstacle]) -> Problem {
    let (mut texts, mut remedies) = (Vec::new(), Vec::new());
    for one in obstacles.iter().take(MOST) {
        let remedy = clean_line(&one.remedy);
        texts.push(clean_line(&one.text));
        remedies.extend((!remedies.contains(&remedy)).then_some(remedy));
    }
    texts.extend((obstacles.len() > MOST).then(|| format!("and {} more", obstacles.len() - MOST)));
    Problem::refused("not_adoptable", texts.join("; "), remedies.join("; "))
}

/// Adds what the machines report to a plan, or refuses it. Plans of other orders stay as they are.
pub(super) async fn complete(node: &Arc<Node>, action: &Action, view: &mut PlanView) {
    let state = node.site();
    let result = match action.base() {
        Action::ClusterAdopt { cluster, version, nodes, .. } => {
            adopt(node, &state, (cluster, version, nodes), view).await
        }
        Action::ClusterManage { cluster, .. } if view.rejected.is_none() => {
            manage(node, &state, cluster, view).await
        }
        _ => return,
    };
    if let Err(obstacles) = result {
        view.rejected = Some(refusal(&obstacles));
    }
    view.digest = plan::digest(view);
}

/// Also runs for a plan that the site refuses: `qb` begins with one that guesses names, roles and version.
async fn adopt(
    node: &Arc<Node>,
    state: &SiteState,
    (cluster, version, nodes): (&Name, &Version, &[AdoptedNode]),
    view: &mut PlanView,
) -> Result<(), Vec<Obstacle>> {
    let in_pool = |id: &NodeId| state.node(id).filter(|record| record.phase == NodePhase::Pool);
    let records: Option<Vec<_>> = nodes.iter().map(|one| in_pool(&one.node)).collect();
    let Some(mut records) = records.filter(|_| state.cluster(cluster).is_none_or(|known| known.is_adopted()))
    else {
        return Ok(());
    };
    // The new nodes must be of the same cluster as those that are adopted already.
    records.extend(state.cluster(cluster).and_then(|known| state.node(&known.first?)));
    let (surveyed, mut known) = (survey(node, &records).await, members(state, cluster));
    let found = judge::judge(cluster, &surveyed, &known)?;
    let listed = nodes.iter().zip(&found.nodes);
    let listed =
        listed.map(|(one, (name, role))| AdoptableNode { node: one.node, name: name.clone(), role: *role });
    view.adoptable = Some(AdoptableView { version: found.version.clone(), nodes: listed.collect() });
    let differs = nodes
        .iter()
        .zip(&surveyed)
        .zip(&found.nodes)
        .find(|((one, _), (name, role))| (&one.name, one.role) != (name, *role));
    let text = match differs {
        Some(((_, machine), (name, NodeRole::Worker))) => {
            Some(format!("{} is the worker {name}", machine.host))
        }
        Some(((_, machine), (name, _))) => Some(format!("{} is the control plane node {name}", machine.host)),
        None => (found.version != *version).then(|| format!("the cluster runs {}", found.version)),
    };
    if let Some(text) = text {
        let remedy =
            "correct the order; `qb cluster adopt` finds names, roles and version by itself".to_owned();
        return Err(vec![Obstacle { text: format!("{text}, and the order says otherwise"), remedy }]);
    }
    known.extend(found.nodes);
    let machines = Vec::from_iter(surveyed.iter().filter_map(|one| one.machine.as_ref().ok()));
    let names = Vec::from_iter(known.into_iter().map(|(name, _)| name));
    view.changes.extend(differences(&machines, &names).iter().map(|line| clean_line(line)));
    Ok(())
}

async fn manage(
    node: &Arc<Node>,
    state: &SiteState,
    name: &Name,
    view: &mut PlanView,
) -> Result<(), Vec<Obstacle>> {
    let Some(cluster) = state.cluster(name) else { return Ok(()) };
    let records = Vec::from_iter(view.nodes.iter().filter_map(|one| state.node(&one.node)));
    let mut obstacles = Vec::new();
    for Surveyed { host, address, machine } in survey(node, &records).await {
        let expected = Expected {
            cluster: name.clone(),
            version: cluster.version.clone(),
            name: host.clone(),
            address,
            members: members(state, name),
            is_managed: true,
        };
        match machine {
            Ok(machine) => obstacles.extend(judge::check(host.as_str(), &machine, &expected).err()),
            Err(why) => {
                view.changes.push(clean_line(&format!("! node {host}  is checked when it answers: {why}")));
            }
        }
    }
    obstacles.dedup();
    if obstacles.is_empty() { Ok(()) } else { Err(obstacles) }
}
