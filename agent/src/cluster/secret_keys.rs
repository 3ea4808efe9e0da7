//! Gets this node's executor the keys of its cluster's secrets. A key is sealed to this node in the signed order, or to the
//! bootstrap key of a site from a template, or a control plane node seals it to this node on request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use qb_backup::DataKey;
use qb_exec::{KeyRequest, RemoteExec};
use qb_model::action::{Audience, ClusterSecret, Holder, NodeRole, SecretScope};
use qb_model::assignment::Citation;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::state::{NodePhase, SiteState};
use qb_model::{Digest, Name, NodeId};

use super::grounds;
use crate::context::events;
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::membership::bootstrap;
use crate::messages::kind;

/// How long a node that is asked waits for its own state to show the order.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Deadline of a request for a key.
const DEADLINE: Duration = Duration::from_secs(10);
/// Pauses between attempts: the first and the longest one.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
const MISSING: &str = "the signed intent is missing from this node's state";
const NOT_OPENED: &str = "it has not opened the key yet";

/// A node's cluster, its role there, and the intent that attached it.
type Membership = (Name, NodeRole, Citation);

/// None unless the node is attached, not leaving, and has the cluster's directory.
fn membership(state: &SiteState, node: &NodeId) -> Option<Membership> {
    match &state.node(node)?.phase {
        NodePhase::Attached { cluster, role, cites, done: Some(_) } => Some((cluster.clone(), *role, *cites)),
        _ => None,
    }
}

/// The intents whose secrets a cluster may need: those in force, and the versions that add-ons can go back to.
fn in_use(state: &SiteState, cluster: &Name) -> Vec<Citation> {
    let addons = state.cluster(cluster).into_iter().flat_map(|known| known.addons.keys());
    let ready = addons.filter_map(|addon| state.ready_addon(cluster, addon));
    state.standing_citations().into_iter().chain(ready).collect()
}

/// The secrets in an intent that a member may read.
fn secrets(state: &SiteState, cites: &Citation, member: &Membership) -> Vec<(SecretScope, ClusterSecret)> {
    let envelope = state.intents().get(&cites.digest).and_then(|live| Envelope::parse(&live.envelope).ok());
    let intent = envelope.and_then(|envelope| Intent::parse(envelope.payload()).ok());
    let mut all = intent.map(|intent| intent.action.cluster_secrets()).unwrap_or_default();
    all.retain(|(scope, _)| scope.cluster == member.0 && scope.audience.includes(member.1));
    all
}

fn request(state: &SiteState, cites: &Citation, key: Digest) -> Result<KeyRequest, &'static str> {
    Ok(KeyRequest {
        grounds: grounds::of_trust(state),
        intent: grounds::cited(state, cites).ok_or(MISSING)?,
        key,
    })
}

/// Answers a member's request for the key with an id, of the secret in an intent. None if this node lacks the key.
///
/// # Errors
/// The node may not read the secret, this node has yet to open the key, or its executor cannot be asked.
pub async fn provide(
    node: &Node,
    to: NodeId,
    (cites, id): (Citation, Digest),
) -> Result<Option<Holder>, String> {
    let allowed = |state: &SiteState| {
        let member = membership(state, &to).filter(|member| in_use(state, &member.0).contains(&cites))?;
        let wanted = secrets(state, &cites, &member).into_iter().find(|(_, secret)| secret.key == id)?;
        Some((member.2, wanted))
    };
    node.wait_state(CATCH_UP, |state| allowed(state).is_some()).await;
    let state = node.site();
    let (attached, (scope, secret)) =
        allowed(&state).ok_or("the requesting node is not among the members that may read the secret")?;
    let attached = grounds::cited(&state, &attached).ok_or(MISSING)?;
    let exec = node.exec.get().and_then(|exec| exec.remote()).ok_or("the executor is not up yet")?;
    let handed = exec.hand_over_secret_key(request(&state, &cites, id)?, to, attached).await;
    let handed = handed.map_err(|e| e.to_string())?;
    answer_with(handed, || bootstrap::open_key(node, &scope, &secret).is_ok_and(|key| key.is_some()))
}

/// The answer to a request, from what the executor has `handed` over.
///
/// # Errors
/// The executor lacks a key that this node's bootstrap key opens. The order does not say who has the bootstrap key, so the
/// requester would take "not opened yet" for "lost".
fn answer_with(handed: Option<Holder>, can_open: impl FnOnce() -> bool) -> Result<Option<Holder>, String> {
    if handed.is_none() && can_open() { Err(NOT_OPENED.to_owned()) } else { Ok(handed) }
}

/// The key in another node's answer; none if that node will never have it. `is_recipient` says whether the order seals
/// the key to that node.
///
/// # Errors
/// The node must be asked again.
fn read_answer(
    answer: Result<Option<Holder>, String>,
    is_recipient: bool,
    open: impl FnOnce(&Holder) -> Option<DataKey>,
) -> Result<Option<DataKey>, String> {
    match answer?.as_ref().map(open) {
        Some(None) => Err("its key is not the one that the signed order names".to_owned()),
        None if is_recipient => Err(NOT_OPENED.to_owned()),
        key => Ok(key.flatten()),
    }
}

/// Asks the other control plane nodes, also those that are leaving. None if all have answered that they lack the key.
async fn fetch(
    node: &Node,
    state: &SiteState,
    cites: &Citation,
    (scope, secret): &(SecretScope, ClusterSecret),
) -> Result<Option<DataKey>, String> {
    let open =
        |holder: &Holder| DataKey::open(state.site(), (scope, secret.key), holder, &node.identity.seed);
    let own = secret.holders.iter().find(|holder| holder.node == node.id());
    if let Some(key) = own.and_then(open) {
        return Ok(Some(key));
    }
    let (connected, mut failure) = (node.connected(), None);
    match bootstrap::open_key(node, scope, secret) {
        Ok(Some(key)) => return Ok(Some(key)),
        Ok(None) => {}
        Err(error) => failure = Some(error.to_string()),
    }
    let others = state.members(&scope.cluster).filter(|member| member.node != node.id());
    let mut others =
        Vec::from_iter(others.filter(|member| member.phase.role() == Some(NodeRole::ControlPlane)));
    others.sort_by_key(|member| !connected.contains(&member.node));
    for member in others {
        let is_recipient = secret.holders.iter().any(|holder| holder.node == member.node);
        let answer = node.request(member.node, kind::SECRET_KEY, &(cites, secret.key), DEADLINE).await;
        let why = match read_answer(answer.map_err(|e| e.to_string()), is_recipient, open) {
            Ok(Some(key)) => return Ok(Some(key)),
            Ok(None) => continue,
            Err(why) => why,
        };
        failure.get_or_insert(format!("from {}: {why}", member.host));
    }
    failure.map_or(Ok(None), Err)
}

/// Has the executor store a key, or that nobody has it. Returns whether it has the key.
async fn obtain(
    (node, exec): (&Node, &RemoteExec),
    state: &SiteState,
    cites: &Citation,
    wanted: &(SecretScope, ClusterSecret),
) -> Result<bool, String> {
    let failed = |why: String| format!("cannot get the key for the secret of {}: {why}", wanted.0.purpose);
    let request = request(state, cites, wanted.1.key)?;
    if exec.has_secret_key(request.clone()).await.map_err(|e| failed(e.to_string()))? {
        return Ok(true);
    }
    let key = fetch(node, state, cites, wanted).await.map_err(failed)?;
    let is_found = key.is_some();
    exec.store_secret_key(request, key).await.map_err(|e| failed(e.to_string()))?;
    Ok(is_found)
}

/// Gets the keys before this node's kubelet starts. Those of the control plane are tried, too, so that a node that
/// replaces another has them when that one leaves.
///
/// # Errors
/// A key that all members need may still arrive.
pub(super) async fn before_start(node: &Node) -> Result<(), String> {
    let state = node.site();
    let exec = node.exec.get().and_then(|exec| exec.remote());
    let Some((exec, member)) = exec.zip(membership(&state, &node.id())) else { return Ok(()) };
    for cites in in_use(&state, &member.0) {
        for wanted in secrets(&state, &cites, &member) {
            let done = obtain((node, exec), &state, &cites, &wanted).await;
            if wanted.0.audience == Audience::Members {
                done?;
            }
        }
    }
    Ok(())
}

/// Gets the keys of new orders until it is dropped.
pub async fn run(node: Arc<Node>) {
    let Some(exec) = node.exec.get().and_then(|exec| exec.remote()) else { return };
    let position = |state: &SiteState| (membership(state, &node.id()), state.chain_head().0);
    let (mut changes, mut pause) = (node.state.clone(), PAUSE.0);
    // The intents whose keys have all arrived, and the membership in which they did.
    let (mut settled, mut settled_in, mut reported) = (BTreeSet::new(), None, None);
    loop {
        let state = changes.latest();
        let (seen, mut failure) = (position(&state), None);
        if let Some(member) = &seen.0 {
            let all = in_use(&state, &member.0);
            let still: BTreeSet<Digest> = all.iter().map(|cites| cites.digest).collect();
            settled.retain(|digest| settled_in == seen.0 && still.contains(digest));
            for cites in all {
                if !settled.insert(cites.digest) {
                    continue;
                }
                for wanted in secrets(&state, &cites, member) {
                    let why = match obtain((&node, exec), &state, &cites, &wanted).await {
                        Ok(true) => continue,
                        Ok(false) => format!(
                            "no control plane node can open the secret of {}: set it again",
                            wanted.0.purpose
                        ),
                        Err(why) => why,
                    };
                    settled.remove(&cites.digest);
                    failure.get_or_insert(why);
                }
            }
        }
        drop(state);
        settled_in.clone_from(&seen.0);
        pause = if failure.is_some() { (pause * 2).min(PAUSE.1) } else { PAUSE.0 };
        // The first attempts may fail only because another node has not stored the key yet.
        if (failure.is_none() || pause == PAUSE.1) && failure != reported {
            if let Some(why) = &failure {
                tracing::warn!("{}", clean_line(why));
                node.events.publish(events::now(), "node", node.facts().host.as_str(), clean_line(why));
            }
            reported.clone_from(&failure);
        }
        tokio::select! {
            changed = changes.wait_for(|state| position(state) != seen) => if changed.is_err() { return },
            () = tokio::time::sleep(pause), if failure.is_some() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use qb_model::dsse::{SecretKey, Signer as _};
    use qb_model::ids::SiteId;

    use super::*;

    #[test]
    fn a_key_counts_as_lost_only_at_a_node_that_can_never_open_it() {
        let (site, seed) = (SiteId(Digest([1; 32])), [7; 32]);
        let me = NodeId(SecretKey::from_bytes(&seed).public_key().0);
        let scope = SecretScope::addon(&"blue".parse().unwrap(), &"shop".parse().unwrap());
        let (key, other) = (DataKey::generate().unwrap(), DataKey::generate().unwrap());
        let open = |holder: &Holder| DataKey::open(site, (&scope, key.id(&scope)), holder, &seed);
        // None means that the requester asks again.
        for (case, stored, has_bootstrap_key, is_recipient, is_found) in [
            ("a template's secret, not opened yet", None, true, false, None),
            ("a template's secret, opened", Some(&key), true, false, Some(true)),
            ("a recipient that has not opened it", None, false, true, None),
            ("another key", Some(&other), false, true, None),
            ("no way to the key", None, false, false, Some(false)),
        ] {
            let handed = stored.map(|it| it.seal_to(site, &scope, me).unwrap());
            let read = read_answer(answer_with(handed, || has_bootstrap_key), is_recipient, open);
            assert_eq!(read.ok().map(|found| found.is_some()), is_found, "{case}");
        }
    }
}
