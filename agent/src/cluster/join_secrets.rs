//! Secrets with which nodes join a cluster. A control plane node creates one for a single recipient and seals
//! it to the recipient's key. The log holds only its hash. The secret goes from node to node over the mesh
//! and is kept in memory only.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_exec::{MintRequest, SealedSecret};
use qb_model::action::NodeRole;
use qb_model::assignment::{Assignment, NodeResult, Stage};
use qb_model::basics::driver::capabilities;
use qb_model::board::{KUBELET_CERTIFICATE, Subject};
use qb_model::dsse::Purpose;
use qb_model::state::{NodeRecord, SiteState};
use qb_model::statement::{SealKeyRecord, SignedBytes, Statement as _};
use qb_model::{Digest, NodeId};

use super::grounds::grounds;
use crate::context::node::Node;
use crate::messages::{SecretRequest, kind};
use crate::site::node_commands::NodeCommands;

/// How long this node waits for its own copy of the state to show an order or an offer.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Deadline of a request for a secret. It includes the time to create the secret and to write its hash to the
/// log.
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// A secret that expires within this time is replaced by a new one, in milliseconds.
const FRESH_MS: u64 = 60_000;
/// How often a worker whose kubelet's certificate has ended asks for a secret.
const RENEW_EVERY: Duration = Duration::from_secs(15);

/// The secrets that this node created, by recipient and by the digest of the order to join.
type Minted = BTreeMap<(NodeId, Digest), SealedSecret>;

/// Creates join secrets for other nodes.
pub struct JoinSecrets {
    node: Arc<Node>,
    commands: Arc<NodeCommands>,
    minted: Mutex<Minted>,
    /// Locked while a secret is created and offered.
    minting: tokio::sync::Mutex<()>,
}

impl JoinSecrets {
    /// Starts without any secret. Offers are submitted through `commands`.
    pub fn new(node: Arc<Node>, commands: Arc<NodeCommands>) -> Self {
        Self { node, commands, minted: Mutex::default(), minting: tokio::sync::Mutex::default() }
    }
}

/// Returns the join secret for another node, on a control plane node: creates it and writes its hash to the
/// log if there is no usable one.
///
/// # Errors
/// The state has no such order, the executor cannot create the secret, or the log does not accept the offer.
pub async fn provide(
    secrets: &Arc<JoinSecrets>,
    to: NodeId,
    request: SecretRequest,
) -> Result<SealedSecret, String> {
    let ordered = |s: &qb_model::state::SiteState| {
        s.node(&to)
            .and_then(|n| n.assignment.as_ref())
            .is_some_and(|a| a.stage == Stage::Join && a.digest() == request.assignment)
    };
    if !secrets.node.wait_state(CATCH_UP, ordered).await {
        return Err("this node's state has no order for the requesting node to join the cluster".into());
    }
    // One at a time: of two secrets for one recipient, the log would name only the second.
    let _one = secrets.minting.lock().await;
    let existing = secrets.minted.lock().get(&(to, request.assignment)).cloned();
    if let Some(existing) = existing
        && is_usable(&secrets.node, to, &existing)
    {
        return Ok(existing);
    }
    let sealed = mint(&secrets.node, to, &request).await?;
    let offer = NodeResult::SecretOffered {
        to,
        purpose: "join".to_owned(),
        ciphertext: sealed.digest(),
        expires_ms: sealed.context.expires_ms,
    };
    secrets.commands.submit(None, &offer).await?;
    let mut minted = secrets.minted.lock();
    minted.retain(|(who, _), _| *who != to);
    minted.insert((to, request.assignment), sealed.clone());
    Ok(sealed)
}

/// Whether a secret is valid for long enough and is still the one that the log names. Another node may have
/// offered a newer one.
fn is_usable(node: &Node, to: NodeId, secret: &SealedSecret) -> bool {
    let now = node.site_now();
    secret.context.expires_ms > now.plus(FRESH_MS) && is_offered(&node.site(), node.id(), to, secret)
}

/// Whether the log names this secret, which `from` created for `to`.
fn is_offered(state: &SiteState, from: NodeId, to: NodeId, sealed: &SealedSecret) -> bool {
    let offer = state.cluster(&sealed.context.cluster).and_then(|c| c.offers.get(&to));
    offer.is_some_and(|o| o.ciphertext == sealed.digest() && o.from == from)
}

async fn mint(node: &Arc<Node>, to: NodeId, request: &SecretRequest) -> Result<SealedSecret, String> {
    let state = node.site();
    let exec = node.exec.get().ok_or("the executor is not up yet")?;
    let record = state.node(&to).ok_or("the node is not a member of the site")?;
    let assignment = record.assignment.as_ref().ok_or("the node has no order to join")?;
    let known = record.seal.ok_or("the site has not recorded the node's sealing key yet")?;
    let seal = SignedBytes::from_bytes(Purpose::SealKey, &request.seal, SealKeyRecord::MAX)
        .map_err(|e| e.to_string())?;
    // The executor verifies the signature; the state tells whether the key is the newest one.
    let is = seal.open::<SealKeyRecord>().map_err(|e| e.to_string())?;
    if (is.value().key, is.value().seq) != known {
        return Err("the node's sealing key is not the one that the site has recorded".into());
    }
    let grounds = grounds(&state, assignment)?;
    exec.mint_join(MintRequest { order: assignment.clone(), grounds, seal }).await
}

/// Fetches the secret with which this node joins its cluster. Asks the nodes that may have one in turn, and
/// accepts only the secret that the log names.
///
/// # Errors
/// Why each of these nodes did not provide it.
pub async fn fetch(node: &Arc<Node>, order: &Assignment) -> Result<SealedSecret, String> {
    let seal = node.seal_record().ok_or("the executor has not published its sealing key yet")?.to_bytes();
    let request = SecretRequest { cluster: order.cluster.clone(), assignment: order.digest(), seal };
    let state = node.site();
    let connected = node.connected();
    let mut refused = Vec::new();
    for from in sources(&state, order, |n| connected.contains(n)) {
        match fetch_from(node, order, from, &request).await {
            Ok(sealed) => return Ok(sealed),
            Err(why) => {
                let host = state.node(&from).map(|n| n.host.to_string()).unwrap_or_default();
                refused.push(format!("from {host}: {why}"));
            }
        }
    }
    Err(refused.join("; "))
}

/// The nodes that can provide the secret for an order, connected ones first: the cluster's first node and,
/// with kubeadm, every other control plane node that serves.
fn sources(state: &SiteState, order: &Assignment, connected: impl Fn(&NodeId) -> bool) -> Vec<NodeId> {
    let mut all = vec![order.first];
    if capabilities(order.driver.as_str()).etcd {
        let serves = |n: &&NodeRecord| {
            n.phase.serves() && n.phase.role() == Some(NodeRole::ControlPlane) && n.node != order.first
        };
        all.extend(state.members(&order.cluster).filter(serves).map(|n| n.node));
    }
    all.sort_by_key(|n| !connected(n));
    all
}

async fn fetch_from(
    node: &Arc<Node>,
    order: &Assignment,
    from: NodeId,
    request: &SecretRequest,
) -> Result<SealedSecret, String> {
    let sealed: SealedSecret =
        node.request(from, kind::SECRET, request, REQUEST_DEADLINE).await.map_err(|e| e.to_string())?;
    let me = node.id();
    if sealed.context.cluster == order.cluster
        && node.wait_state(CATCH_UP, |s| is_offered(s, from, me, &sealed)).await
    {
        Ok(sealed)
    } else {
        Err("the secret is not the one that the site's log names".into())
    }
}

/// Returns a join secret for a worker that serves, on a control plane node. The log has no part in it: the worker
/// checks that the secret is of its own cluster.
///
/// # Errors
/// The node is no such worker, or the executor cannot create the secret.
pub async fn provide_again(
    node: &Arc<Node>,
    to: NodeId,
    request: &SecretRequest,
) -> Result<SealedSecret, String> {
    let state = node.site();
    let worker = state.node(&to).filter(|n| n.phase.serves() && n.phase.role() == Some(NodeRole::Worker));
    let host = &worker.ok_or("the requesting node is not a worker of a cluster")?.host;
    // The secret gets a certificate in any node's name, so it is for nobody whose kubelet works.
    let about = Subject::Node(host.as_str());
    let read = node
        .exec
        .get()
        .ok_or("the executor is not up yet")?
        .upkeep(&request.cluster)
        .await
        .and_then(|upkeep| upkeep.kubernetes);
    if !read.is_some_and(|read| read.troubles.iter().any(|trouble| trouble.subject() == about)) {
        return Err("Kubernetes does not report the node as NotReady yet".into());
    }
    let sealed = mint(node, to, request).await?;
    let text = "received a credential to renew its expired kubelet certificate";
    node.events.publish(node.site_now(), "node", host.as_str(), text);
    Ok(sealed)
}

/// Gets this worker's kubelet a new certificate whenever its own has ended, for as long as the agent runs.
pub async fn renew_kubelet(node: Arc<Node>) {
    while node.cancel.run_until_cancelled(tokio::time::sleep(RENEW_EVERY)).await.is_some() {
        let state = node.site();
        let order = state.node(&node.id()).and_then(|record| record.assignment.as_ref());
        let (Some(order), Some(exec)) = (order, node.exec.get().and_then(|exec| exec.remote())) else {
            continue;
        };
        let has_ended = node
            .board()
            .get(&node.id())
            .is_some_and(|own| own.report.units.iter().any(|unit| unit.name == KUBELET_CERTIFICATE));
        let Some(seal) = has_ended.then(|| node.seal_record()).flatten() else { continue };
        let request = SecretRequest {
            cluster: order.cluster.clone(),
            assignment: order.digest(),
            seal: seal.to_bytes(),
        };
        let connected = node.connected();
        for from in sources(&state, order, |n| connected.contains(n)) {
            let renewed = async {
                anyhow::Ok(
                    exec.renew_kubelet(node.request(from, kind::RENEW, &request, REQUEST_DEADLINE).await?)
                        .await?,
                )
            };
            match renewed.await {
                Ok(()) => break,
                Err(why) => tracing::info!(%from, "no credential for the kubelet yet: {why}"),
            }
        }
    }
}
