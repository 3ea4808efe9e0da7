//! Gets the bundle of Kubernetes that this node is likely to need ready before it is ordered, and keeps the disk small.
//!
//! ```text
//!   each round: offers, state ──> plan ──changed, or due again──> the executor removes what is stale, and compresses images
//!                                                                 a holder fetches what it lacks
//!                                                                 any other node lets go of what is unpacked
//!                                                                 files that stay are compressed
//!                                                                 the likely bundle is fetched and unpacked
//! ```
//! Orders do not depend on any of this: they fetch and unpack what they lack. `ahead/plan.rs` decides.

mod plan;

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
use super::{Bundles, await_file, fetch, remote, start_fetch, verify_head};
use crate::context::node::Node;
use crate::messages::BlobPart;
use crate::software::store::placement::{self, Holders};
use plan::{Arrival, Calm, Known, Pace, Plan, Position, Task};

/// Time between two looks at the site.
const ROUND: Duration = Duration::from_secs(15);
/// The feature level from which no agent can return to a release that reads no compressed file.
const COMPRESSED_LEVEL: u32 = 3;
/// Bytes that must stay free after something was fetched without an order: well above what preflight requires of a node.
const SPARE_BYTES: u64 = 8 << 30;
/// How long a fetched file stays at least. Nodes that began later fetch from it, and so does an export that waited for it.
const MIN_STAY: Duration = Duration::from_secs(60);

/// The plan for the site as it is now; none while this node is not a member of it.
fn current_plan(bundles: &Bundles, offers: &Offers, is_calm: bool) -> Option<Plan> {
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
    let unused = offers.own.iter().filter(|digest| !used.contains(*digest) && offers.get(digest).is_some());
    let mut known = Vec::new();
    for digest in used.iter().chain(unused) {
        let is_here = offers.own.contains(digest);
        known.push(Known {
            digest: *digest,
            size: offers.get(digest).map(|offer| offer.size),
            holders: used.contains(digest).then(|| holders(node, &site, digest)),
            arrival: if is_here { arrival(bundles, digest) } else { Arrival::Missing },
            is_compressed: is_here && !bundles.store.path(digest).exists(),
        });
    }
    let position = Position {
        cluster: phase.cluster().cloned(),
        ordered,
        is_settled,
        likely,
        likely_size: likely.and_then(|digest| offers.size_if_fit(&digest)),
        fetches_ahead: node.config.bundles_ahead,
        can_return: site.feature_level() < COMPRESSED_LEVEL,
        is_calm,
    };
    Some(Plan::of(&node.id(), &position, &known))
}

/// How the file of a bundle came here.
fn arrival(bundles: &Bundles, digest: &Digest) -> Arrival {
    match bundles.store.since_fetched(digest) {
        None => Arrival::Pushed,
        Some(since) if since < MIN_STAY => Arrival::JustFetched,
        Some(_) => Arrival::Fetched,
    }
}

/// How many machines serve a cluster, and whether one joins, leaves or is upgraded.
fn activity(site: &SiteState) -> (usize, bool) {
    let phases = || site.nodes().values().map(|record| &record.phase);
    let is_changing = phases().any(|phase| *phase != NodePhase::Pool && !phase.serves());
    let is_upgraded = site.clusters().values().any(|cluster| bundles_of(cluster).len() > 1);
    (phases().filter(|phase| phase.serves()).count(), is_changing || is_upgraded)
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
    let (mut offers, mut calm, mut pace) = (Offers::default(), Calm::default(), Pace::default());
    loop {
        node.next_round(ROUND).await;
        offers.refresh(&bundles).await;
        let (serving, is_busy) = activity(&node.site());
        let Some(plan) = current_plan(&bundles, &offers, calm.observe(serving, is_busy)) else { continue };
        if pace.is_due(&plan)
            && let Err(why) = follow(&bundles, &offers, &plan).await
            && pace.fail()
        {
            tracing::info!("bundles are not in place yet, which is tried again: {why}");
        }
    }
}

/// Does all parts of a plan, and returns the first failure.
async fn follow(bundles: &Arc<Bundles>, offers: &Offers, plan: &Plan) -> Result<(), String> {
    // These do not wait for the executor.
    for task in &plan.tasks {
        if let Task::Hold(digest) = task {
            start_fetch(bundles, digest);
        }
    }
    let exec = executor(&bundles.node)?;
    let tidied = exec.tidy_bundles(plan.keep.clone(), plan.compresses_images).await;
    let mut result = tidied.map_err(|e| e.to_string());
    if plan.tasks.is_empty() {
        return result;
    }
    let unpacked = unpacked(&bundles.node, plan.cluster.clone()).await?;
    for task in &plan.tasks {
        let done = match task {
            Task::Hold(_) => Ok(()),
            Task::HoldForOthers(digest, size) => {
                check_room(bundles, &unpacked, *size).map(|()| drop(start_fetch(bundles, digest)))
            }
            Task::LetGo(digest, _) | Task::Compress(digest) if plan.needs_file(digest, &unpacked.bundles) => {
                Err(format!("bundle {} stays until it is unpacked", digest.short()))
            }
            Task::LetGo(digest, holders) => let_go(bundles, *digest, holders).await,
            Task::Compress(digest) => compress(bundles, *digest, unpacked.evicts_below).await,
            Task::Unpack(digest, _) if unpacked.bundles.contains(digest) => Ok(()),
            Task::Unpack(digest, size) => unpack(bundles, offers, &unpacked, (*digest, *size)).await,
        };
        result = result.and(done);
    }
    result
}

/// Fetches a bundle of so many bytes, and has the executor unpack it.
async fn unpack(
    bundles: &Arc<Bundles>,
    offers: &Offers,
    unpacked: &Unpacked,
    (digest, size): (Digest, u64),
) -> Result<(), String> {
    check_room(bundles, unpacked, if bundles.store.path(&digest).exists() { size } else { 2 * size })?;
    let file = await_file(bundles, &digest).await?;
    // An order may have come meanwhile, and unpacks only what its role needs.
    if current_plan(bundles, offers, false).is_some_and(|now| now.tasks.contains(&Task::Unpack(digest, size)))
    {
        let request =
            AheadRequest { grounds: trust(&bundles.node), bundle: digest, spare_bytes: SPARE_BYTES };
        executor(&bundles.node)?.unpack_ahead(request, &file).await.map_err(|e| e.to_string())?;
        tracing::info!(%digest, "a bundle was unpacked ahead of an order");
    }
    Ok(())
}

/// Compresses the file of a bundle, if `spare` bytes of the disk stay free meanwhile.
async fn compress(bundles: &Arc<Bundles>, digest: Digest, spare: u64) -> Result<(), String> {
    let bundles = Arc::clone(bundles);
    let work = move || -> Result<(), String> {
        let Some((bytes, _)) = bundles.store.head(&digest).map_err(|e| e.to_string())? else { return Ok(()) };
        let head = verify_head(&bytes, &bundles.node)?;
        head.is(&digest).map_err(|e| e.to_string())?;
        bundles.store.compress(&head, spare).map_err(|e| e.to_string())?;
        tracing::info!(%digest, "compressed the file of a bundle");
        Ok(())
    };
    tokio::task::spawn_blocking(work).await.map_err(|e| e.to_string())?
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
        let answer = remote::ask(&bundles.node, Lane::Control, *holder, &digest, part, deadline).await;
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
