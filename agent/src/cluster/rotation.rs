//! Has the executor take this node's steps of a rotation of certificate authorities, each in its turn. The turns are
//! decided in [`qb_model::plan::rotation`].

use std::sync::Arc;
use std::time::Duration;

use qb_exec::{RemoteError, RemoteExec, RotationOrder, RotationRecipient, RotationTurn, SealedSecret};
use qb_model::NodeId;
use qb_model::action::NodeRole;
use qb_model::assignment::NodeResult;
use qb_model::board::ApplyResult;
use qb_model::board::remedy::without_retry;
use qb_model::dsse::Purpose;
use qb_model::plan::permits::released::in_maintenance;
use qb_model::plan::rotation::{Turn, restarts, turn};
use qb_model::site::permit::{Operation, Phase, Request};
use qb_model::state::{Cluster, Rotation, RotationProgress, RotationStep, SiteState};
use qb_model::statement::{SealKeyRecord, SignedBytes, Statement as _};
use tokio::sync::watch;

use super::grounds;
use crate::context::node::Node;
use crate::messages::kind;
use crate::monitor::board;
use crate::site::attestation::{Attestor, wait_until_signed};
use crate::site::node_commands::NodeCommands;

/// Pause between two looks at a rotation that waits, and after a failure.
const PAUSE: Duration = Duration::from_secs(3);
/// Deadline of a request for the new keys.
const DEADLINE: Duration = Duration::from_secs(20);
const MISSING: &str = "the signed intent is missing from this node's state";

/// What keeps a step from being taken, and the remedy; that is empty if the wait ends by itself.
type Obstacle = (String, String);

fn wait(why: impl std::fmt::Display) -> Obstacle {
    (why.to_string(), String::new())
}

fn rotation_of<'a>(state: &'a SiteState, node: &NodeId) -> Option<(&'a Cluster, &'a Rotation)> {
    let cluster = state.cluster(state.node(node).filter(|own| own.phase.serves())?.phase.cluster()?)?;
    Some((cluster, cluster.rotating()?))
}

fn order(state: &SiteState, rotation: &Rotation) -> Result<RotationOrder, &'static str> {
    let intent = grounds::cited(state, &rotation.cites).ok_or(MISSING)?;
    Ok(RotationOrder { grounds: grounds::of_trust(state), intent })
}

/// Answers a member's request for the new keys. `seal` is its signed seal key record.
///
/// # Errors
/// It is not a member of this node's cluster, or this node has no keys to hand over.
pub async fn provide(node: &Node, to: NodeId, seal: Vec<u8>) -> Result<SealedSecret, String> {
    let state = node.site();
    let (cluster, rotation) = rotation_of(&state, &node.id())
        .filter(|(_, own)| own.step == RotationStep::Keys && own.done.contains(&node.id()))
        .ok_or("it has no new keys")?;
    let member = state.node(&to).filter(|it| it.phase.serves() && it.phase.cluster() == Some(&cluster.name));
    let member = member
        .filter(|it| it.quarantine.is_none())
        .ok_or("the requesting node is not a member of the cluster")?;
    let seal =
        SignedBytes::from_bytes(Purpose::SealKey, &seal, SealKeyRecord::MAX).map_err(|e| e.to_string())?;
    let record = seal.open::<SealKeyRecord>().map_err(|e| e.to_string())?.into_value();
    if record.node != to || member.seal != Some((record.key, record.seq)) {
        return Err("the node's sealing key is not the one that the site has recorded".into());
    }
    let attached = member.phase.cites().and_then(|cites| grounds::cited(&state, &cites)).ok_or(MISSING)?;
    let to = RotationRecipient { seal, attached, role: member.phase.role().unwrap_or(NodeRole::Worker) };
    let exec = node.exec.get().and_then(|exec| exec.remote()).ok_or("the executor is not up yet")?;
    exec.hand_over_rotation(order(&state, rotation)?, to).await.map_err(|e| e.to_string())
}

/// Asks the control plane nodes that have the new keys.
async fn fetch(node: &Node, state: &SiteState, rotation: &Rotation) -> Result<SealedSecret, Obstacle> {
    let seal = node
        .seal_record()
        .ok_or_else(|| wait("the executor has not published its sealing key yet"))?
        .to_bytes();
    let sources = rotation.done.iter().filter_map(|id| state.node(id));
    let mut why = String::new();
    for source in Vec::from_iter(sources.filter(|it| it.phase.role() == Some(NodeRole::ControlPlane))) {
        match node.request(source.node, kind::ROTATION_KEYS, &seal, DEADLINE).await {
            Ok(sealed) => return Ok(sealed),
            Err(error) => why = format!(" from {}: {error}", source.host),
        }
    }
    Err(wait(format!("cannot get the new keys{why}")))
}

async fn take(
    (node, exec, commands, attestor): (&Node, &RemoteExec, &NodeCommands, &Arc<Attestor>),
    state: &SiteState,
    (cluster, rotation): (&Cluster, &Rotation),
) -> Result<(), Obstacle> {
    if rotation.step != RotationStep::Keys {
        // These steps cannot be undone, so a leader's word is not enough.
        wait_until_signed(attestor, state.applied()).await.map_err(wait)?;
    }
    let board = board::latest(node).await;
    if let Some(other) =
        in_maintenance(state, &board, &cluster.name).filter(|_| rotation.step != RotationStep::Keys)
    {
        return Err(wait(format!("{} is in maintenance", other.host)));
    }
    let (step, mut keys) = (rotation.step, None);
    let _permit = node.permits.guard(Operation::Rotation);
    let request = Request::new(Operation::Rotation, Phase::Restart, Some(rotation.cites.digest));
    let is_due = || {
        let state = node.site();
        rotation_of(&state, &node.id()).is_some_and(|(cluster, _)| {
            turn(&state, cluster, &node.id(), node.site_now()) == Turn::Take(step)
        })
    };
    let mut may_go = !state.node(&node.id()).is_some_and(|own| restarts(step, own));
    while !may_go {
        may_go = node.ask_permit(request).await;
        if !is_due() {
            return Err(wait("it is no longer this node's turn"));
        }
    }
    let authority = loop {
        let turn = RotationTurn { step, authority: rotation.authority.clone(), keys };
        match exec.rotate(order(state, rotation).map_err(wait)?, turn).await {
            Ok(Some(authority)) => break authority,
            Ok(None) => keys = Some(fetch(node, state, rotation).await?),
            Err(RemoteError::Stopped(error)) => {
                let remedy = Vec::from_iter(without_retry(&error.remedy)).join("; ");
                return Err((error.text, remedy.replace("CLUSTER", cluster.name.as_str())));
            }
            Err(error) => return Err(wait(error)),
        }
    };
    let authority = if step == RotationStep::Keys { authority } else { Vec::new() };
    let progress = RotationProgress { intent: rotation.cites.digest, step, at: node.site_now(), authority };
    commands.submit(None, &NodeResult::Rotated(progress)).await.map_err(wait)
}

/// Runs until it is dropped. `report` gets what keeps this node from taking its step.
pub async fn run(
    node: Arc<Node>,
    (commands, attestor): (Arc<NodeCommands>, Arc<Attestor>),
    report: watch::Sender<Option<ApplyResult>>,
) {
    let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) else { return };
    let (me, mut changes) = (node.id(), node.state.clone());
    let position = |state: &SiteState| rotation_of(state, &me).map(|(_, rotation)| rotation.clone());
    loop {
        let state = changes.latest();
        let (seen, mut result) = (position(&state), None);
        if let Some((cluster, rotation)) = rotation_of(&state, &me).filter(|_| !*node.revoked.borrow()) {
            if rotation.step == RotationStep::Kubelets {
                // Control plane nodes approve the serving certificates of kubelets when they read the options.
                _ = exec.options_changed().await;
            }
            if matches!(turn(&state, cluster, &me, node.site_now()), Turn::Take(_)) {
                let taken =
                    Box::pin(take((&node, exec, &commands, &attestor), &state, (cluster, rotation))).await;
                let (cites, since) = (rotation.cites.digest, node.site_now());
                result =
                    taken.err().map(|(text, remedy)| ApplyResult { addon: None, cites, since, text, remedy });
            }
        }
        drop(state);
        if report.borrow().as_ref().map(|said| &said.text) != result.as_ref().map(|new| &new.text) {
            result.iter().for_each(|new| tracing::info!("the rotation waits: {}", new.text));
            report.send_replace(result);
            node.report_now.notify_one();
        }
        tokio::select! {
            changed = changes.wait_for(|state| position(state) != seen) => if changed.is_err() { return },
            () = tokio::time::sleep(PAUSE), if seen.is_some() => {}
        }
    }
}
