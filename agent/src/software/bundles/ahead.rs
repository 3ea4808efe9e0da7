//! Gets the bundle of Kubernetes that this node is likely to need ready before it is ordered, and keeps the disk small.
//!
//! ```text
//!   each round: offers, state ──> plan ──changed, or due again──> the executor removes what is stale
//!                                                                 a holder fetches what it lacks
//!                                                                 any other node lets go of what is unpacked
//!                                                                 the likely bundle is fetched and unpacked
//! ```
//! Orders do not depend on any of this: they fetch and unpack what they lack.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use qb_exec::{AheadRequest, RemoteExec, TrustGrounds, Unpacked};
use qb_mesh::Lane;
use qb_model::action::NodeRole;
use qb_model::basics::driver::capabilities;
use qb_model::state::{Cluster, NodePhase, SiteState};
use qb_model::{Digest, Name, NodeId};

use super::offers::Offers;
use super::{Bundles, await_file, fetch, start_fetch};
use crate::context::node::Node;
use crate::messages::BlobPart;
use crate::software::store::placement::{self, Holders};

/// Time between two looks at the site.
const ROUND: Duration = Duration::from_secs(15);
/// Most rounds that are skipped after an attempt that failed: ten minutes.
const MAX_SKIPPED: u32 = 40;
/// Bytes that must stay free after something was fetched without an order: well above what preflight requires of a node.
const SPARE_BYTES: u64 = 8 << 30;
/// How long a fetched file stays at least. Nodes that began later fetch from it, and so does an export that waited for it.
const MIN_STAY: Duration = Duration::from_secs(60);

/// What this node should have. Nothing is done while it stays the same.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Plan {
    /// The cluster that this node is in.
    cluster: Option<Name>,
    /// The bundle of that cluster, and that of its upgrade.
    ordered: Vec<Digest>,
    /// Whether this node is a worker that has joined, and no upgrade is ordered.
    is_settled_worker: bool,
    /// The bundle to unpack ahead.
    likely: Option<Digest>,
    /// Its bytes, once a node is known to have it.
    likely_size: Option<u64>,
    /// The files that this node should hold and lacks, with their bytes if a node is known to have them.
    lacking: Vec<(Digest, Option<u64>)>,
    /// The files that it need not keep, each with the nodes that should hold it.
    surplus: Vec<(Digest, Vec<NodeId>)>,
}

impl Plan {
    /// None while this node is not a member of the site.
    fn of(bundles: &Bundles, offers: &Offers) -> Option<Self> {
        let (node, site) = (&bundles.node, bundles.node.site());
        let phase = &site.node(&node.id()).filter(|_| !*node.revoked.borrow())?.phase;
        let own = phase.cluster().and_then(|name| site.cluster(name)).filter(|own| is_kubernetes(own));
        let ordered: Vec<Digest> = own.into_iter().flat_map(bundles_of).collect();
        let clusters = site.clusters().values().filter(|cluster| is_kubernetes(cluster));
        let used: BTreeSet<Digest> = clusters.flat_map(bundles_of).collect();
        let is_settled = phase.serves() && ordered.len() == 1;
        let likely = match own {
            _ if !node.config.bundles_ahead => None,
            Some(own) if is_settled => likely_pushed(bundles, offers, &used, Some(own)),
            _ if *phase == NodePhase::Pool => {
                of_newest_cluster(&site).or_else(|| likely_pushed(bundles, offers, &used, None))
            }
            _ => None,
        };
        let (mut lacking, mut surplus) = (Vec::new(), Vec::new());
        for digest in used {
            let holders = holders(node, &site, &digest);
            if !offers.own.contains(&digest) {
                let size = offers.get(&digest).map(|offer| offer.size);
                lacking.extend(holders.include(&node.id()).then_some((digest, size)));
            } else if bundles.store.since_fetched(&digest).is_some_and(|since| since >= MIN_STAY) {
                surplus.extend(holders.in_place_of(&node.id()).map(|holders| (digest, holders)));
            }
        }
        Some(Self {
            cluster: phase.cluster().cloned(),
            ordered,
            is_settled_worker: is_settled && phase.role() == Some(NodeRole::Worker),
            likely,
            likely_size: likely.and_then(|digest| offers.size_if_fit(&digest)),
            lacking,
            surplus,
        })
    }
}

fn is_kubernetes(cluster: &Cluster) -> bool {
    capabilities(cluster.driver.as_str()).kubernetes
}

/// The bundle of a cluster, and that of its upgrade.
fn bundles_of(cluster: &Cluster) -> Vec<Digest> {
    let next = cluster.upgrade.as_ref().map(|upgrade| upgrade.bundle).filter(|next| *next != cluster.bundle);
    [cluster.bundle].into_iter().chain(next).collect()
}

fn of_newest_cluster(site: &SiteState) -> Option<Digest> {
    let open =
        site.clusters().values().filter(|cluster| is_kubernetes(cluster) && cluster.deleting.is_none());
    open.max_by_key(|cluster| cluster.created.index).map(|cluster| cluster.bundle)
}

/// The likely one among the bundles that no cluster uses or has just used.
fn likely_pushed(
    bundles: &Bundles,
    offers: &Offers,
    used: &BTreeSet<Digest>,
    own: Option<&Cluster>,
) -> Option<Digest> {
    let unused = offers.fresh().filter(|(digest, _)| !used.contains(digest));
    let likely = placement::likely(unused, own.map(|own| &own.version));
    // A version from which a cluster went back stays on some disks.
    likely.filter(|digest| own.is_none() || !bundles.store.uses().previous().contains(digest))
}

fn holders(node: &Node, site: &SiteState, digest: &Digest) -> Holders {
    let role = |voter: &NodeId| site.node(voter).and_then(|record| record.phase.role());
    let raft = node.raft();
    let voters = raft.voters.values().map(|voter| (*voter, role(voter) == Some(NodeRole::ControlPlane)));
    let users = site.clusters().values().filter(|cluster| bundles_of(cluster).contains(digest));
    let users: Vec<&Name> = users.map(|cluster| &cluster.name).collect();
    let workers = site.nodes().values().filter_map(|record| match &record.phase {
        NodePhase::Attached { cluster, role: NodeRole::Worker, cites, .. } if users.contains(&cluster) => {
            Some((record.node, cites.index))
        }
        _ => None,
    });
    Holders::choose(voters, workers)
}

/// Follows the plan until it is dropped. An executor inside the agent runs no Kubernetes, so nothing is done for it.
pub async fn run(bundles: Arc<Bundles>) {
    let node = &bundles.node;
    if node.config.exec_socket.is_none() {
        return;
    }
    let (mut offers, mut last) = (Offers::default(), None::<Plan>);
    // The rounds until the next attempt at the last plan, none once it is done; and those after another failure.
    let (mut wait, mut pause): (Option<u32>, u32) = (None, 0);
    loop {
        node.next_round(ROUND).await;
        offers.refresh(&bundles).await;
        let Some(plan) = Plan::of(&bundles, &offers) else { continue };
        if last.as_ref() != Some(&plan) {
            (last, wait, pause) = (Some(plan.clone()), Some(0), 0);
        }
        wait = match wait {
            Some(0) => follow(&bundles, &offers, &plan).await.err().map(|why| {
                if pause == 0 {
                    tracing::info!("bundles are not in place yet, which is tried again: {why}");
                }
                let skipped = pause;
                pause = (pause * 2).clamp(1, MAX_SKIPPED);
                skipped
            }),
            wait => wait.map(|rounds| rounds - 1),
        };
    }
}

/// Does all parts of a plan, and returns the first failure.
async fn follow(bundles: &Arc<Bundles>, offers: &Offers, plan: &Plan) -> Result<(), String> {
    // A member that holds its cluster's bundle needs no permission: copies would otherwise only become fewer.
    for (digest, _) in plan.lacking.iter().filter(|(digest, _)| plan.ordered.contains(digest)) {
        start_fetch(bundles, digest);
    }
    let exec = executor(&bundles.node)?;
    let keep: Vec<Digest> = plan.ordered.iter().copied().chain(plan.likely).collect();
    let tidied = exec.tidy_bundles(keep.clone(), plan.is_settled_worker).await.map_err(|e| e.to_string());
    if plan.likely.is_none() && plan.lacking.is_empty() && plan.surplus.is_empty() {
        return tidied;
    }
    let unpacked = unpacked(&bundles.node, plan.cluster.clone()).await?;
    let mut results = vec![tidied];
    for (digest, size) in &plan.lacking {
        if let Some(size) =
            size.filter(|_| bundles.node.config.bundles_ahead && !plan.ordered.contains(digest))
        {
            results.push(check_room(bundles, &unpacked, size).map(|()| drop(start_fetch(bundles, digest))));
        }
    }
    for (digest, holders) in &plan.surplus {
        results.push(if keep.contains(digest) && !unpacked.bundles.contains(digest) {
            Err(format!("bundle {} stays until it is unpacked", digest.short()))
        } else {
            let_go(bundles, *digest, holders).await
        });
    }
    if let Some((digest, size)) = plan.likely.zip(plan.likely_size)
        && !unpacked.bundles.contains(&digest)
    {
        check_room(bundles, &unpacked, if offers.own.contains(&digest) { size } else { 2 * size })?;
        let file = await_file(bundles, &digest).await?;
        // An order may have come meanwhile, and unpacks only what its role needs.
        if Plan::of(bundles, offers).is_some_and(|now| now.likely == plan.likely) {
            let request =
                AheadRequest { grounds: trust(&bundles.node), bundle: digest, spare_bytes: SPARE_BYTES };
            exec.unpack_ahead(request, &file).await.map_err(|e| e.to_string())?;
            tracing::info!(%digest, "a bundle was unpacked ahead of an order");
        }
    }
    results.into_iter().collect()
}

/// Checks that this machine can take so many bytes that no order needs yet.
fn check_room(bundles: &Bundles, unpacked: &Unpacked, bytes: u64) -> Result<(), String> {
    if !unpacked.takes_more {
        return Err("this machine is held, or runs a Kubernetes that qb did not install".to_owned());
    }
    bundles
        .store
        .has_room(bytes, SPARE_BYTES.saturating_add(unpacked.evicts_below))
        .map_err(|e| e.to_string())
}

/// Deletes the file of a bundle if each of its holders says that it has all of it now.
async fn let_go(bundles: &Bundles, digest: Digest, holders: &[NodeId]) -> Result<(), String> {
    let Some(all) = bundles.store.get(&digest).map(|stored| stored.have()) else { return Ok(()) };
    for holder in holders {
        let (part, deadline) = (BlobPart::Have, fetch::STATUS_DEADLINE);
        let answer = fetch::ask(&bundles.node, Lane::Control, *holder, &digest, part, deadline).await;
        if !answer.is_ok_and(|answer| answer.have == all && !answer.wants) {
            let host = fetch::host(&bundles.node, holder);
            return Err(format!("bundle {} stays until {host} has it", digest.short()));
        }
    }
    let store = bundles.store.clone();
    let deleted = tokio::task::spawn_blocking(move || store.let_go(&digest)).await;
    deleted.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    tracing::info!(%digest, "deleted the file of a bundle that other nodes hold");
    Ok(())
}

/// The bundles that the executor has unpacked: ahead of an order, and for `cluster`.
///
/// # Errors
/// It does not answer, or does not know the request.
pub(super) async fn unpacked(node: &Node, cluster: Option<Name>) -> Result<Unpacked, String> {
    executor(node)?.unpacked_bundles(trust(node), cluster).await.map_err(|e| e.to_string())
}

/// The separate executor, if it knows the requests of this file.
fn executor(node: &Node) -> Result<&RemoteExec, String> {
    let exec = node.exec.get().filter(|exec| exec.is_since_0_3()).and_then(|exec| exec.remote());
    exec.ok_or_else(|| "the executor does not answer, or is older than 0.3.0".to_owned())
}

fn trust(node: &Node) -> TrustGrounds {
    let site = node.site();
    TrustGrounds { charter: site.charter().to_vec(), trust_log: site.trust().log().to_vec() }
}
