//! Upgrades this agent. The site's order goes to the executor together with the bundle, and its result goes
//! into the log when it is known. The process can end at any point, since the upgrade itself restarts it:
//! whichever version starts next continues.
//!
//! ```text
//! order due ── get the bundle, transfer the lead ── executor installs ── this agent restarts
//! on trial: ready, leader known, log up to date ── confirm, until the trial ends
//! ended, or never started ── AgentUpgraded or AgentReturned into the log
//! ```

use std::sync::Arc;
use std::time::Duration;

use qb_exec::versions::{Ended, Upgrade, VersionsView};
use qb_exec::{RemoteError, version};
use qb_model::agent_order::AgentOrder;
use qb_model::assignment::NodeResult;
use qb_model::ids::{NodeId, Version};
use qb_model::limits::{AGENT_WHY_BYTES, UPGRADE_LEVEL};
use qb_model::state::SiteState;

use super::bundles;
use crate::context::events;
use crate::context::node::Node;
use crate::site::node_commands::NodeCommands;
use crate::site::seats::SeatStatus;
use crate::software::bundles::Bundles;

/// Pause between two rounds while an upgrade of this node is under way.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause between two queries to the executor without an order. A trial may be under way whose order is not in
/// this copy of the state yet.
const IDLE: Duration = Duration::from_secs(30);
/// How long the transfer of the lead may take before this agent ends without it.
const HAND_OVER: Duration = Duration::from_secs(3);
/// How long the confirmation that this node leads may take.
const READ_DEADLINE: Duration = Duration::from_secs(2);

/// Upgrades this agent when the site orders it.
pub struct AgentUpgrade {
    /// The node.
    pub node: Arc<Node>,
    /// Submits the results.
    pub commands: Arc<NodeCommands>,
    /// Provides the new version.
    pub bundles: Arc<Bundles>,
    /// What voters have applied: an upgraded node is healthy once it has caught up.
    pub seats: Arc<SeatStatus>,
}

/// The next step of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Next {
    /// There is no order and no trial.
    Nothing,
    /// This version is on trial: confirm it as soon as the node is healthy.
    Confirm,
    /// Another version is on trial: this agent is about to end.
    Wait,
    /// The order has ended: submit its result.
    Answer(NodeResult),
    /// Carry out the order.
    CarryOut,
}

/// Decides the next step. `due` tells whether the order may still be started.
fn next(order: Option<&AgentOrder>, due: bool, view: &VersionsView, own: &Version) -> Next {
    if let Some(trial) = &view.trial {
        return if trial.version == *own { Next::Confirm } else { Next::Wait };
    }
    let Some(order) = order else { return Next::Nothing };
    match view.ended.as_ref().filter(|ended| ended.order == order.digest()) {
        Some(Ended { why: None, .. }) if order.version == *own => Next::Answer(upgraded(own)),
        Some(Ended { why: Some(why), .. }) => Next::Answer(returned(own, why)),
        // The upgrade succeeded, but this agent is another version again, for instance after a manual
        // installation.
        Some(Ended { why: None, .. }) => {
            Next::Answer(returned(own, "another version was installed on the machine meanwhile"))
        }
        // The package manager has installed the version already.
        None if order.version == *own && view.runs == own.as_str() => Next::Answer(upgraded(own)),
        None if due => Next::CarryOut,
        None => Next::Nothing,
    }
}

fn upgraded(own: &Version) -> NodeResult {
    NodeResult::AgentUpgraded { version: own.clone(), level: UPGRADE_LEVEL }
}

fn returned(own: &Version, why: &str) -> NodeResult {
    let plain = |c: char| if c.is_ascii_graphic() || c == ' ' { c } else { ' ' };
    let why = qb_model::words::abridged(&why.chars().map(plain).collect::<String>(), AGENT_WHY_BYTES);
    NodeResult::AgentReturned { version: own.clone(), why }
}

/// Carries out upgrades for as long as the agent runs. Must be started after the node is ready.
pub async fn run(upgrade: Arc<AgentUpgrade>) {
    let Ok(own) = version().parse::<Version>() else {
        tracing::error!("invalid build version {}: this agent takes no part in upgrades", version());
        return;
    };
    let mut state = upgrade.node.state.clone();
    let mut last_error = String::new();
    loop {
        let pause = match run_round(&upgrade, &own).await {
            Ok(Next::Nothing) => IDLE,
            Ok(_) => CHECK_INTERVAL,
            Err(why) => {
                if last_error != why {
                    tracing::warn!("cannot continue the upgrade of this agent: {why}");
                    last_error = why;
                }
                CHECK_INTERVAL
            }
        };
        let begun = order(&upgrade.node.site(), &upgrade.node.id());
        let ordered =
            async { state.wait_for(|state| order(state, &upgrade.node.id()) != begun).await.is_ok() };
        tokio::select! {
            alive = ordered => if !alive { return },
            () = tokio::time::sleep(pause) => {}
            () = upgrade.node.cancel.cancelled() => return,
        }
    }
}

fn order(state: &SiteState, me: &NodeId) -> (Option<AgentOrder>, bool) {
    (state.agent_order(me), state.agent_order_due(me).is_some())
}

async fn run_round(upgrade: &Arc<AgentUpgrade>, own: &Version) -> Result<Next, String> {
    let (order, due) = order(&upgrade.node.site(), &upgrade.node.id());
    let exec = upgrade.node.exec.get().ok_or("the executor is not up")?;
    let Some(remote) = exec.remote() else {
        let Some(order) = order else { return Ok(Next::Nothing) };
        let why =
            "its executor runs inside the agent, not as the service qb-exec: install the new version by hand";
        let result = if order.version == *own { upgraded(own) } else { returned(own, why) };
        return answer(upgrade, &order, result).await;
    };
    let view = match remote.versions().await {
        Ok(view) => view,
        // The executor does not install versions and gives the reason.
        Err(RemoteError::Refused(why)) => {
            let Some(order) = order else { return Ok(Next::Nothing) };
            let result = if order.version == *own { upgraded(own) } else { returned(own, &why) };
            return answer(upgrade, &order, result).await;
        }
        Err(error) => return Err(error.to_string()),
    };
    let next = next(order.as_ref(), due, &view, own);
    match (&next, order) {
        (Next::Confirm, _) => {
            check_health(upgrade).await?;
            remote.confirm(own.clone()).await.map_err(|e| e.to_string())?;
        }
        (Next::Answer(result), Some(order)) => return answer(upgrade, &order, result.clone()).await,
        (Next::CarryOut, Some(order)) => match carry_out(upgrade, &order).await? {
            Ok(_) => {}
            Err(why) => return answer(upgrade, &order, returned(own, &why)).await,
        },
        _ => {}
    }
    Ok(next)
}

/// Submits the result of an order, once this agent is healthy.
async fn answer(upgrade: &Arc<AgentUpgrade>, order: &AgentOrder, result: NodeResult) -> Result<Next, String> {
    check_health(upgrade).await?;
    upgrade.commands.answer_upgrade(order, &result).await?;
    let text = match &result {
        NodeResult::AgentReturned { why, .. } => {
            format!("was not upgraded and runs agent {}: {why}", version())
        }
        _ => format!("runs agent {}", version()),
    };
    tracing::info!("{text}");
    upgrade.node.events.publish(events::now(), "agent", upgrade.node.facts().host.as_str(), text);
    Ok(Next::Answer(result))
}

/// Checks that this node knows the leader and has applied what a voter had applied since this start.
async fn check_health(upgrade: &AgentUpgrade) -> Result<(), String> {
    let raft = upgrade.node.raft();
    let consensus = upgrade.node.consensus.get().ok_or("consensus is not up")?;
    if raft.is_leader() {
        return consensus.linearizable(READ_DEADLINE).await.map(drop).map_err(|e| e.to_string());
    }
    if raft.raft_id.is_some() && raft.leader.is_none() {
        return Err("no leader is known yet".to_owned());
    }
    match upgrade.seats.voter_applied() {
        Some(index) if index <= upgrade.node.site().applied() => Ok(()),
        Some(_) => Err("this node has not caught up with the site's log yet".to_owned()),
        None => Err("no voter has answered yet".to_owned()),
    }
}

/// Passes the order to the executor. The inner error is final, and nothing was changed then.
async fn carry_out(
    upgrade: &Arc<AgentUpgrade>,
    order: &AgentOrder,
) -> Result<Result<VersionsView, String>, String> {
    let exec = upgrade.node.exec.get().and_then(|exec| exec.remote()).ok_or("the executor is not up")?;
    let grounds = upgrade
        .node
        .site()
        .agent_grounds(order)
        .ok_or("this node's state lacks the intent that orders the upgrade")?;
    let own = upgrade.node.seal_record().ok_or("the executor has not published its sealing key yet")?;
    let file = bundles::get(&upgrade.bundles, &order.bundle)
        .await
        .map_err(|why| format!("cannot get the bundle: {why}"))?;
    hand_over_lead(&upgrade.node).await;
    tracing::info!(version = %order.version, "handing the upgrade to the executor");
    match exec.upgrade(Upgrade { order: order.clone(), grounds, own, bundle: 0 }, file).await {
        Ok(view) => Ok(Ok(view)),
        Err(RemoteError::Refused(why)) => Ok(Err(why)),
        Err(error) => Err(error.to_string()),
    }
}

/// Transfers the lead to another voter before this agent ends. The planner does so before it orders an
/// upgrade; this is for a node that became the leader since. Without another voter, the agent ends as the
/// leader.
async fn hand_over_lead(node: &Arc<Node>) {
    let raft = node.raft();
    let (Some(consensus), true) = (node.consensus.get(), raft.is_leader()) else { return };
    let near = node.connected();
    let Some((seat, _)) = raft.voters.iter().find(|(_, voter)| near.contains(voter)) else { return };
    let mut view = consensus.metrics();
    let handed = async {
        match consensus.transfer_leader(*seat).await {
            Ok(()) => drop(view.wait_for(|view| !view.is_leader()).await),
            Err(error) => tracing::warn!("cannot transfer leadership to another voter: {error}"),
        }
    };
    if tokio::time::timeout(HAND_OVER, handed).await.is_err() {
        tracing::warn!("no other voter became leader within {} s", HAND_OVER.as_secs());
    }
}

#[cfg(test)]
mod tests {
    use qb_exec::versions::OnTrial;
    use qb_model::assignment::Citation;
    use qb_model::{Digest, Generation, SiteId};

    use super::*;

    fn order(version: &str) -> AgentOrder {
        AgentOrder {
            site: SiteId(Digest([1; 32])),
            node: NodeId([2; 32]),
            generation: Generation(3),
            bundle: Digest([4; 32]),
            version: version.parse().unwrap(),
            cites: Citation { digest: Digest([5; 32]), index: 6 },
        }
    }

    fn view(runs: &str, trial: Option<&str>, ended: Option<(Digest, Option<&str>)>) -> VersionsView {
        VersionsView {
            runs: runs.to_owned(),
            trial: trial.map(|version| OnTrial {
                order: order(version).digest(),
                version: version.parse().unwrap(),
                confirmed: false,
            }),
            ended: ended.map(|(order, why)| Ended {
                order,
                bundle: Digest([4; 32]),
                version: "0.2.0".parse().unwrap(),
                why: why.map(str::to_owned),
            }),
        }
    }

    #[test]
    fn what_comes_next_follows_from_order_and_executor() {
        let own: Version = "0.1.0".parse().unwrap();
        let new: Version = "0.2.0".parse().unwrap();
        let (to_new, this) = (order("0.2.0"), order("0.2.0").digest());
        let other = order("0.3.0").digest();
        let why = |own: &Version| Next::Answer(returned(own, "was not ready"));
        let done = || Next::Answer(upgraded(&new));
        for (what, order, due, view, own, want) in [
            ("idle", None, false, view("0.1.0", None, None), &own, Next::Nothing),
            ("ordered", Some(&to_new), true, view("0.1.0", None, None), &own, Next::CarryOut),
            ("halted before it began", Some(&to_new), false, view("0.1.0", None, None), &own, Next::Nothing),
            ("about to end", Some(&to_new), true, view("0.1.0", Some("0.2.0"), None), &own, Next::Wait),
            ("on trial", Some(&to_new), true, view("0.1.0", Some("0.2.0"), None), &new, Next::Confirm),
            ("its log lags", None, false, view("0.1.0", Some("0.2.0"), None), &new, Next::Confirm),
            ("runs", Some(&to_new), true, view("0.2.0", None, Some((this, None))), &new, done()),
            ("runs, halted", Some(&to_new), false, view("0.2.0", None, Some((this, None))), &new, done()),
            (
                "back",
                Some(&to_new),
                true,
                view("0.1.0", None, Some((this, Some("was not ready")))),
                &own,
                why(&own),
            ),
            (
                "back, and halted",
                Some(&to_new),
                false,
                view("0.1.0", None, Some((this, Some("was not ready")))),
                &own,
                why(&own),
            ),
            (
                "of an older order",
                Some(&to_new),
                true,
                view("0.1.0", None, Some((other, Some("x")))),
                &own,
                Next::CarryOut,
            ),
            ("by the package", Some(&to_new), true, view("0.2.0", None, None), &new, done()),
            ("half of it", Some(&to_new), true, view("0.1.0", None, None), &new, Next::CarryOut),
        ] {
            assert_eq!(next(order, due, &view, own), want, "{what}");
        }
        let gone = next(Some(&to_new), true, &view("0.1.0", None, Some((this, None))), &own);
        assert!(matches!(gone, Next::Answer(NodeResult::AgentReturned { .. })), "{gone:?}");
    }

    #[test]
    fn a_reason_is_short_plain_text() {
        let own: Version = "0.1.0".parse().unwrap();
        let NodeResult::AgentReturned { why, .. } = returned(&own, &"é\n".repeat(2_000)) else { panic!() };
        assert!(why.len() == AGENT_WHY_BYTES && qb_model::strict::is_plain_text(&why));
        assert!(version().parse::<Version>().is_ok(), "{}", version());
    }
}
