//! Tunnels of admins to the API servers of clusters.
//!
//! ```text
//!  qb ── door of any agent, or a relay's link ──> mod.rs: does a tunnel end here?
//!                                                   yes: end.rs: Noise, grant, streams to one address
//!                                                   no:  forward.rs: over the mesh to a node where it does
//! ```
//! A tunnel ends at a control plane node that serves, since it has the cluster's authority. Its streams go to
//! one fixed address. Doors on the way forward bytes that they cannot decrypt. The use of every grant is
//! recorded (`records.rs`). A tunnel with the name of a node ends at that node, which answers one question
//! (`questions.rs`) or carries a shell session (`shell.rs`, `shell_audit.rs`).
//! People without a role at the site get a tunnel only while one of their groups has a role in
//! the cluster (`rights.rs`).

pub mod end;
pub mod forward;
mod questions;
pub mod records;
mod rights;
mod shell;
mod shell_audit;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use qb_link::noise::StaticKey;
use qb_model::action::NodeRole;
use qb_model::basics::driver::capabilities;
use qb_model::grant::{AccessRecord, UsedGrants};
use qb_model::question::tunnel_name;
use qb_model::state::SiteState;
use qb_model::{Name, NodeId};
use qb_portal::site::Answer;
use qb_portal::tunnel::Upgrading;
use qb_portal::view::Problem;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::context::node::Node;
use crate::site::node_commands::NodeCommands;

/// The address at which this agent's balancer serves the API of the node's cluster.
const API_SERVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6444);
/// Most tunnels at a node, including those that it forwards.
const TUNNELS: usize = 64;
/// Most tunnels of one admin that end at a node.
const TUNNELS_ADMIN: usize = 16;
/// How long a connection may take to switch to the tunnel's protocol after the response to its request.
const UPGRADE: Duration = Duration::from_secs(10);

/// The tunnels that end at this node or that it forwards.
pub struct Tunnels {
    /// The node.
    pub node: Arc<Node>,
    /// Submits the records of access.
    commands: Arc<NodeCommands>,
    noise: OnceLock<StaticKey>,
    room: Arc<Semaphore>,
    open: Mutex<BTreeMap<Name, usize>>,
    used: Mutex<UsedGrants>,
    carried: Mutex<forward::Table>,
    records: Mutex<Vec<AccessRecord>>,
    recorded: Notify,
    shell_audit: shell_audit::Queue,
    shell_approvals: shell::Approvals,
}

impl Tunnels {
    /// Starts without tunnels.
    pub fn new(node: Arc<Node>, commands: Arc<NodeCommands>) -> Self {
        Self {
            shell_audit: shell_audit::Queue::load(&node),
            shell_approvals: Mutex::default(),
            node,
            commands,
            noise: OnceLock::new(),
            room: Arc::new(Semaphore::new(TUNNELS)),
            open: Mutex::default(),
            used: Mutex::default(),
            carried: Mutex::default(),
            records: Mutex::default(),
            recorded: Notify::new(),
        }
    }
}

impl Tunnels {
    /// The Noise key of this process, created at the first use.
    fn noise(&self) -> std::io::Result<StaticKey> {
        if let Some(key) = self.noise.get() {
            return Ok(key.clone());
        }
        let key = StaticKey::generate()?;
        Ok(self.noise.get_or_init(|| key).clone())
    }

    fn reserve(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.room).try_acquire_owned().ok()
    }

    /// Counts one more tunnel of an admin, until the result is dropped. None if the admin has too many.
    fn count_tunnel(&self, admin: &Name) -> Option<AdminTunnel<'_>> {
        let mut open = self.open.lock();
        let count = open.entry(admin.clone()).or_default();
        if *count >= TUNNELS_ADMIN {
            return None;
        }
        *count += 1;
        Some(AdminTunnel { tunnels: self, admin: admin.clone() })
    }
}

/// One open tunnel of an admin.
struct AdminTunnel<'a> {
    tunnels: &'a Tunnels,
    admin: Name,
}

impl Drop for AdminTunnel<'_> {
    fn drop(&mut self) {
        let mut open = self.tunnels.open.lock();
        if let Some(count) = open.get_mut(&self.admin) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.admin);
            }
        }
    }
}

/// The node whose tunnel has this name.
fn named_node(state: &SiteState, name: &Name) -> Option<NodeId> {
    state.nodes().keys().copied().find(|node| tunnel_name(node).is_ok_and(|own| own == *name))
}

/// The nodes at which a tunnel to a cluster can end, `me` first: control plane nodes that serve. With the
/// rehearsal driver it is only the first node, which has the authority.
pub fn ends(state: &SiteState, cluster: &Name, me: NodeId) -> Vec<NodeId> {
    let Some(record) = state.cluster(cluster) else { return Vec::from_iter(named_node(state, cluster)) };
    let rehearsal = capabilities(record.driver.as_str()).simulated;
    let members = state.members(cluster).filter(|n| {
        let control = n.phase.role() == Some(NodeRole::ControlPlane) && n.phase.serves();
        control && (!rehearsal || record.first == Some(n.node))
    });
    let mut nodes: Vec<NodeId> = members.map(|n| n.node).collect();
    nodes.sort_by_key(|node| (*node != me, *node));
    nodes
}

/// The address to which this node connects a tunnel's streams. No client can influence it.
pub fn target(state: &SiteState, cluster: &Name, me: NodeId) -> Option<SocketAddr> {
    let record = state.cluster(cluster)?;
    if !capabilities(record.driver.as_str()).simulated {
        return Some(API_SERVER);
    }
    let own: IpAddr = state.node(&me)?.address.as_deref()?.parse().ok()?;
    Some(SocketAddr::new(own, qb_drivers::API_SERVER_PORT))
}

/// Accepts a connection as a tunnel: ends it at this node or forwards it to one that serves the cluster.
///
/// # Errors
/// There is no such cluster, no node serves it yet, or there are too many tunnels.
pub async fn accept(tunnels: &Arc<Tunnels>, cluster: &Name, io: Upgrading) -> Answer<()> {
    let state = tunnels.node.site();
    let host = named_node(&state, cluster).and_then(|node| state.node(&node)).map(|node| &node.host);
    if state.cluster(cluster).is_none() && host.is_none() {
        let known: Vec<&str> = state.clusters().keys().map(Name::as_str).collect();
        return Err(Problem::not_found("cluster", cluster.as_str(), &known, "qb cluster list"));
    }
    let ends = ends(&state, cluster, tunnels.node.id());
    let room = tunnels.reserve().ok_or_else(|| Problem::busy("tunnels", TUNNELS))?;
    let (what, remedy) = match host {
        Some(host) => (format!("A tunnel to {host}"), format!("qb node show {host}")),
        None => (format!("A tunnel to {cluster}"), format!("qb cluster show {cluster} --watch")),
    };
    if ends.is_empty() {
        return Err(Problem::unavailable(&what, "none of its control plane nodes is ready yet", &remedy));
    }
    let (here, name) = (Arc::clone(tunnels), cluster.clone());
    if ends.first() == Some(&tunnels.node.id()) {
        tunnels.node.tasks.spawn(async move {
            if let Ok(Ok(io)) = tokio::time::timeout(UPGRADE, io).await {
                end::serve(&here, &name, io, room).await;
            }
        });
        return Ok(());
    }
    let (member, id) = forward::open(tunnels, cluster, &ends)
        .await
        .map_err(|why| Problem::unavailable(&what, why, &remedy))?;
    tunnels.node.tasks.spawn(async move {
        let _room = room;
        match tokio::time::timeout(UPGRADE, io).await {
            Ok(Ok(io)) => forward::carry(&here.node, member, id, io).await,
            _ => forward::close(&here.node, member, id).await,
        }
    });
    Ok(())
}
