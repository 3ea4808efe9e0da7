//! Starts the mesh, the executor and consensus, which the other parts work through.

use super::parts::Agent;
use super::runtimes::{Dispatcher, RaftRuntime};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use qb_consensus::{Consensus, ConsensusConfig, OpenError, Timing};
use qb_mesh::{Instance, Mesh, MeshConfig, MeshTask, SecretKey};

use crate::api::peers::PeerRequests;
use crate::context::executor::Executor;
use crate::context::node::Node;
use crate::context::transport::MeshTransport;
use crate::host;
use crate::membership::roster;
use crate::site::epochs::EpochManager;

pub(super) async fn start_mesh(agent: &Agent, raft: &RaftRuntime) -> Result<MeshTask> {
    let node = &agent.services.node;
    let config = MeshConfig {
        secret_key: SecretKey::new(*node.identity.seed),
        listen: node.config.mesh(),
        knock_listen: Some(node.config.knock()),
        site_tag: node.enrolment.site.0.0,
        // No other machine can be found on a loopback network, and its addresses must not be announced
        // elsewhere.
        mdns: node.config.mdns && !node.config.address.is_loopback(),
        instance: instance(node)?,
    };
    let requests = PeerRequests {
        with: agent.services.clone(),
        reports: agent.reports.clone(),
        secrets: agent.secrets.clone(),
        drainer: agent.drainer.clone(),
        duplicates: agent.duplicates.clone(),
    };
    let handler = Arc::new(Dispatcher::new(Arc::new(requests)));
    let (mesh, task) = raft.run(Mesh::start(config, handler)).await??;
    // The slot is empty, because this function is called only once.
    let _ = node.mesh.set(mesh);
    Ok(task)
}

/// Describes this process, so that others can distinguish it from an agent with the same key on a copied
/// disk.
fn instance(node: &Node) -> Result<Instance> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).context("cannot read random bytes from the system")?;
    let short = |digest: qb_model::Digest| {
        let mut out = [0; 16];
        out.copy_from_slice(&digest.0[..16]);
        out
    };
    Ok(Instance {
        incarnation: node.identity.incarnation,
        nonce,
        boot: short(host::machine::boot_id()),
        machine: short(host::machine::this_machine().digest()),
        host: node.facts().host.to_string(),
    })
}

pub(super) async fn start_exec(node: &Arc<Node>) -> Result<()> {
    let exec = Executor::start(&node.config, node.enrolment.site, node.id(), node.cancel.clone()).await?;
    let _ = node.exec.set(exec);
    Ok(())
}

pub(super) async fn start_consensus(epochs: &EpochManager, raft: &RaftRuntime) -> Result<()> {
    let node = &epochs.node;
    let consensus = match open_consensus(epochs, raft).await? {
        Ok(consensus) => consensus,
        Err(OpenError::Seat(e)) if e.is_lost() => {
            // If the site had other voters, this node would give up its seat and fetch the state from them.
            bail!(
                "{e}; this node knows of no other voter that has the lost data: repair the disk, or restore a backup; the remaining data is in {}",
                node.epochs.dir().display()
            )
        }
        Err(error) => return Err(error.into()),
    };
    if node.epochs.accepted().is_some() {
        node.epochs.set_halted(true);
        consensus.halt().await?;
    }
    if node.epochs.founder() == Some(node.id()) {
        // The node that began an epoch is a member of it, even if it was not admitted to the site before.
        node.admission.admitted.send_replace(true);
    }
    let _ = node.consensus.set(consensus);
    Ok(())
}

/// Opens consensus with the stored data of the current epoch. The inner error concerns that data.
async fn open_consensus(epochs: &EpochManager, raft: &RaftRuntime) -> Result<Result<Consensus, OpenError>> {
    let node = &epochs.node;
    let config = ConsensusConfig {
        dir: node.epochs.dir(),
        node: node.id(),
        site_epoch_tag: node.epochs.tag(),
        timing: Timing::default(),
    };
    let machine = epochs.machines.make(node.epochs.beginning()?);
    let transport = Arc::new(MeshTransport { mesh: node.mesh.clone() });
    raft.run(Consensus::open(config, Box::new(machine), transport)).await
}

/// Passes the stored addresses of members to the mesh, and the known members to mesh and consensus.
pub(super) fn restore_peers(agent: &Agent) {
    let node = &agent.services.node;
    let record = node.admission.record();
    if let Some(mesh) = node.mesh() {
        for (peer, addresses) in record.known_addresses() {
            if peer != node.id() {
                mesh.learn_addresses(peer, addresses);
            }
        }
    }
    roster::apply(node, &agent.duplicates);
}
