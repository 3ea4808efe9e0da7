//! Join secrets: what a node needs to be let into a cluster. A control plane node makes the secret and seals it to the
//! one node that may use it. It works once, for a quarter of an hour.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | verifies the request for a secret; makes and seals it |
//! | `kube.rs` | the contents for Kubernetes: a client certificate, and the cluster's identity for control planes |
//! | `rehearsal.rs` | the contents for a rehearsal cluster |
//! | `renewal.rs` | one more for a worker whose kubelet's certificate has ended |
//! | `on_host.rs` | in the helper of the joining node: puts the parts where kubeadm reads them |

pub(crate) mod kube;
pub(crate) mod on_host;
mod rehearsal;
pub(crate) mod renewal;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use qb_drivers::RelPath;
use qb_drivers::config::ApiServerConfig;
use qb_model::action::NodeRole;
use qb_model::assignment::{self, Assignment, Grounds, Member, Stage};
use qb_model::basics::driver::capabilities;
use qb_model::ids::{Generation, Millis, Name, NodeId, SealKey, SiteId};
use qb_model::statement::{SealKeyRecord, SignedBytes};
use serde::{Deserialize, Serialize};

use crate::host::clock;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::kubernetes::kubeadm::END_MARKERS;
use crate::security::seal::{self, SealContext, SealError, SealedSecret};
use crate::service::exec::{Exec, Inner, NodeError, OrderError};
use crate::service::progress::StepError;
pub(crate) use rehearsal::{JoinSecret, write_offer};

/// The purpose of a join secret, in the context that it is sealed with.
pub const PURPOSE: &str = "join";
/// The epoch in that context. It is always 0: verification of join secrets does not use the site's epoch yet.
pub(crate) const EPOCH: u64 = 0;
/// How long a join secret is valid, in milliseconds.
pub const JOIN_LIFE_MS: u64 = 15 * 60_000;
/// Bytes of an offer or a configuration.
const FILE_BYTES: u64 = 1 << 20;

/// Why no join secret was made.
#[derive(Debug, thiserror::Error)]
pub enum MintError {
    /// This node cannot make join secrets for the cluster: it has neither the registry of a rehearsal nor the identity
    /// of a Kubernetes cluster.
    #[error(
        "this node does not hold the registry of {0}: a control plane node must issue the join credentials"
    )]
    NotHere(Name),
    /// The recipient's order cannot be verified.
    #[error("the order of the joining node: {0}")]
    Order(#[from] OrderError),
    /// The order is not one to join here, or the key is not the recipient's.
    #[error("cannot issue join credentials: {0}")]
    Refused(&'static str),
    /// A secret was made for a newer order of the recipient before.
    #[error(
        "the order to join has generation {got}, but join credentials were issued for generation {floor} already: a newer order is on its way"
    )]
    Older {
        /// Generation of the order.
        got: Generation,
        /// The newest generation that has a secret.
        floor: Generation,
    },
    /// The member's address is not an IP address.
    #[error("{0} has no IP address: set `address` in its agent's configuration")]
    Address(String),
    /// A file in the cluster's directory is missing or damaged.
    #[error("{text}; {remedy}")]
    Step {
        /// What failed.
        text: String,
        /// What to do.
        remedy: String,
    },
    /// Sealing failed.
    #[error(transparent)]
    Seal(#[from] SealError),
}

impl From<StepError> for MintError {
    fn from(error: StepError) -> Self {
        Self::Step { text: error.text, remedy: error.remedy }
    }
}

/// A request for a join secret. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MintRequest {
    /// The recipient's own order to join.
    pub order: Assignment,
    /// The signed intents that the order cites.
    pub grounds: Grounds,
    /// The recipient's [`SealKeyRecord`], signed by itself.
    pub seal: SignedBytes,
}

/// The verified recipient of a join secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Recipient {
    pub(crate) site: SiteId,
    pub(crate) cluster: Name,
    /// Whether the cluster is Kubernetes: then every control plane node can make join secrets.
    pub(crate) real: bool,
    /// Generation of the member's order to join.
    pub(crate) generation: Generation,
    pub(crate) member: Member,
    pub(crate) seal_key: SealKey,
    /// Number of the seal key record.
    pub(crate) seal_seq: u64,
}

impl Recipient {
    /// Checks a verified order and the recipient's signed record. `me` is this node.
    pub(crate) fn of(order: &Assignment, me: NodeId, seal: &SignedBytes) -> Result<Self, MintError> {
        // A worker that was upgraded has no order to join any more, and may still need a new certificate.
        let renews = (order.stage, order.role) == (Stage::Upgrade, NodeRole::Worker);
        if !(order.stage == Stage::Join || renews) || order.node == me {
            return Err(MintError::Refused("the node has no order to join"));
        }
        let real = capabilities(order.driver.as_str()).etcd;
        let is_my_control_plane = |m: &Member| m.node == me && m.role == NodeRole::ControlPlane;
        let here = if real { order.members.iter().any(is_my_control_plane) } else { order.first == me };
        if !here {
            return Err(MintError::NotHere(order.cluster.clone()));
        }
        let member = order.member().ok_or(MintError::Refused("it is not among the members"))?.clone();
        if renews && member.role != NodeRole::Worker {
            return Err(MintError::Refused("the node has no order to join"));
        }
        let record = seal
            .open::<SealKeyRecord>()
            .map_err(|_| MintError::Refused("its seal key record is not valid"))?
            .into_value();
        if record.node != order.node || record.site != order.site {
            return Err(MintError::Refused("the seal key record belongs to another node"));
        }
        if record.not_after <= clock::now() {
            return Err(MintError::Refused("its seal key has expired: restart its agent"));
        }
        let (seal_key, seal_seq) = (record.key, record.seq);
        let (site, cluster, generation) = (order.site, order.cluster.clone(), order.generation);
        Ok(Self { site, cluster, real, generation, member, seal_key, seal_seq })
    }
}

impl Exec {
    /// Makes a join secret for a member and seals it to the key that the member signed. A new secret replaces an unused
    /// one for the same member.
    ///
    /// # Errors
    /// The request cannot be verified, this node cannot make join secrets for the cluster, or the cluster's directory
    /// is damaged.
    pub async fn mint_join(&self, request: MintRequest) -> Result<SealedSecret, MintError> {
        let recipient = self.verify_recipient(request)?;
        self.mint_for(recipient).await
    }

    fn verify_recipient(&self, request: MintRequest) -> Result<Recipient, MintError> {
        let site = self.site().map_err(OrderError::from)?;
        let me = self.node().ok_or(NodeError::Unknown).map_err(OrderError::from)?;
        let mut floor = self.0.floor();
        let lowest = floor.for_other(site, request.order.node);
        let trust =
            self.accept_trust_log(&mut floor, &request.grounds.charter, &request.grounds.trust_log)?;
        let order = assignment::verify_under(&trust, request.order, &request.grounds, &lowest)
            .map_err(|e| MintError::Order(e.into()))?;
        drop(floor);
        if self.check_order_of_other(order.assignment(), &request.grounds).map_err(OrderError::from)? {
            return Err(MintError::Refused("the node was revoked"));
        }
        if self.0.is_adopted(&order.assignment().cluster) {
            return Err(MintError::Refused("nodes join an adopted cluster with kubeadm"));
        }
        Recipient::of(order.assignment(), me, &request.seal)
    }

    pub(crate) async fn mint_for(&self, recipient: Recipient) -> Result<SealedSecret, MintError> {
        let inner = Arc::clone(&self.0);
        // Reads and writes files.
        tokio::task::spawn_blocking(move || mint(&inner, &recipient)).await.unwrap_or_else(|error| {
            Err(MintError::Step {
                text: format!("the executor stopped: {error}"),
                remedy: "it is tried again".to_owned(),
            })
        })
    }
}

/// Makes and seals a join secret.
fn mint(inner: &Inner, request: &Recipient) -> Result<SealedSecret, MintError> {
    let not_here = || MintError::NotHere(request.cluster.clone());
    let at = cluster_dir(&request.cluster).map_err(StepError::damaged)?;
    let dir = inner.root.sub(&at).map_err(|_| not_here())?;
    if request.real {
        return mint_kube(inner, &dir, Path::new(kube::PKI), request);
    }
    let config =
        dir.read(&path("config/api-server.json")?, FILE_BYTES).ok().flatten().ok_or_else(not_here)?;
    let config: ApiServerConfig = serde_json::from_slice(&config).map_err(|_| not_here())?;
    if !config.first.is_empty() {
        return Err(not_here());
    }
    let secret = rehearsal::make(&dir, request)?;
    Ok(seal::seal(context(inner, request)?, &request.seal_key, &secret)?)
}

/// Makes and seals a join secret for Kubernetes, from the identity that kubeadm left on this control plane node.
fn mint_kube(inner: &Inner, dir: &Dir, pki: &Path, request: &Recipient) -> Result<SealedSecret, MintError> {
    let not_here = || MintError::NotHere(request.cluster.clone());
    let mut ended = false;
    for name in END_MARKERS {
        ended |= dir.mode(&path(name)?).map_err(|e| StepError::disk(name, &e))?.is_some();
    }
    if !ended {
        return Err(not_here());
    }
    let secret = kube::make(pki, request)?.ok_or_else(not_here)?;
    dir.make_dirs(&path("data")?).map_err(|e| StepError::disk("data", &e))?;
    check_not_older(dir, request)?;
    Ok(seal::seal(context(inner, request)?, &request.seal_key, &secret.encode()?)?)
}

/// Fails if a secret was made for a newer order of the recipient: the member has left since. Stores the newest order of
/// each recipient.
fn check_not_older(dir: &Dir, request: &Recipient) -> Result<(), MintError> {
    let at = path("data/minted.json")?;
    let error = |e: io::Error| StepError::disk(&at, &e);
    let mut newest: BTreeMap<NodeId, Generation> = match dir.read(&at, FILE_BYTES).map_err(error)? {
        None => BTreeMap::new(),
        Some(bytes) => serde_json::from_slice(&bytes).map_err(|_| StepError::damaged(&at))?,
    };
    let got = request.generation;
    match newest.insert(request.member.node, got) {
        Some(floor) if floor > got => Err(MintError::Older { got, floor }),
        Some(floor) if floor == got => Ok(()),
        _ => {
            let bytes = serde_json::to_vec(&newest).map_err(|e| error(e.into()))?;
            Ok(dir.write(&at, &bytes, 0o600).map_err(error)?)
        }
    }
}

fn context(inner: &Inner, request: &Recipient) -> Result<SealContext, StepError> {
    Ok(SealContext {
        site: request.site,
        epoch: EPOCH,
        purpose: PURPOSE.parse().map_err(StepError::damaged)?,
        cluster: request.cluster.clone(),
        generation: request.generation,
        sender: inner.node().ok_or_else(|| StepError::damaged("the executor's floor.json"))?,
        recipient: request.member.node,
        seal_seq: request.seal_seq,
        expires_ms: Millis(clock::now().0).plus(JOIN_LIFE_MS),
    })
}

fn path(text: &str) -> Result<RelPath, StepError> {
    text.parse().map_err(|e: qb_drivers::PathError| {
        StepError::damaged(format!("{} ({e})", Path::new(text).display()))
    })
}
