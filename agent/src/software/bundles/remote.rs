//! Asks other members for bundles, and lists theirs: a new bundle is on one node only, and the API of every node lists it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_ok};
use parking_lot::Mutex;
use qb_mesh::Lane;
use qb_model::board::MAX_BUNDLES;
use qb_model::{Digest, NodeId};

use super::verify_head;
use crate::context::node::Node;
use crate::messages::{BlobAnswer, BlobPart, BlobRequest, kind};
use crate::monitor::board;
use crate::software::bundles::Bundles;

/// Deadline of a request for a chunk or a head: 1 MiB at 1 Mbit/s, and the wait behind other requests.
pub(super) const CHUNK_DEADLINE: Duration = Duration::from_secs(30);
/// How long a list of bundles waits for the head of one that this node has not read before.
pub(super) const HEAD_DEADLINE: Duration = Duration::from_secs(2);
/// Most heads that are requested for one list. The next list continues with the rest.
const MAX_REQUESTED: usize = 128;
/// Most bundles of one member in a list.
const MAX_OF_MEMBER: usize = 256;
/// Most members that are asked for the head of one bundle.
pub(super) const MAX_ASKED: usize = 3;

/// The first bytes of a bundle's file, with manifest and signature.
#[derive(Debug, Clone)]
pub(crate) struct Head {
    /// The verified bytes.
    pub(crate) bytes: Arc<Vec<u8>>,
    /// The size of the whole file in bytes.
    pub(crate) size: u64,
}

/// The heads of other members' bundles, cached.
#[derive(Debug, Default)]
pub(crate) struct RemoteHeads(Mutex<BTreeMap<Digest, Head>>);

/// The members that have each bundle.
pub(super) type Holders = BTreeMap<Digest, BTreeSet<NodeId>>;

/// The members that have each bundle, according to recent reports, without this node.
pub(super) async fn holders(node: &Arc<Node>) -> Holders {
    let (board, now) = (board::latest(node).await, node.site_now());
    let reports = board.iter().map(|entry| &entry.report);
    let lists: Vec<_> = reports
        .filter(|report| report.node != node.id() && board.answers(&report.node, now))
        .map(|report| all_of(node, report.node, report.bundles.clone()))
        .collect();
    let mut all = Holders::new();
    for (member, digests) in join_all(lists).await {
        for digest in digests {
            all.entry(digest).or_default().insert(member);
        }
    }
    all
}

/// The bundles of a member. A report has room for [`MAX_BUNDLES`] only, so a member whose report is full is asked for
/// all of them. Agents before 0.3.0 do not know that request: of them, only the reported ones are known.
async fn all_of(node: &Node, member: NodeId, mut digests: Vec<Digest>) -> (NodeId, Vec<Digest>) {
    if digests.len() >= MAX_BUNDLES {
        match node.request::<_, Vec<Digest>>(member, kind::BUNDLES, &(), HEAD_DEADLINE).await {
            Ok(all) => digests = all.into_iter().take(MAX_OF_MEMBER).collect(),
            Err(error) => tracing::debug!(%member, "cannot list all bundles of a member: {error}"),
        }
    }
    (member, digests)
}

/// The heads of the bundles that other members have and that are not in `own`. A bundle is left out if no
/// member answers in time.
pub(crate) async fn heads(bundles: &Arc<Bundles>, own: &[Digest]) -> Vec<Head> {
    heads_at(bundles, &holders(&bundles.node).await, own).await
}

/// As [`heads`], for holders that are known already.
pub(super) async fn heads_at(bundles: &Arc<Bundles>, holders: &Holders, own: &[Digest]) -> Vec<Head> {
    let (mut all, mut missing) = (Vec::new(), Vec::new());
    {
        let mut known = bundles.remote_heads.0.lock();
        known.retain(|digest, _| holders.contains_key(digest));
        for (digest, of) in holders.iter().filter(|(digest, _)| !own.contains(digest)) {
            match known.get(digest) {
                Some(head) => all.push(head.clone()),
                None => missing.push((digest, of)),
            }
        }
    }
    // What one member alone claims to have does not crowd out what several have.
    missing.sort_by_key(|(_, of)| std::cmp::Reverse(of.len()));
    let requests: Vec<_> =
        missing.into_iter().take(MAX_REQUESTED).map(|(digest, of)| head(bundles, digest, of)).collect();
    all.extend(join_all(requests).await.into_iter().flatten());
    all
}

async fn head(bundles: &Arc<Bundles>, digest: &Digest, holders: &BTreeSet<NodeId>) -> Option<Head> {
    if let Some(head) = bundles.remote_heads.0.lock().get(digest) {
        return Some(head.clone());
    }
    // All members are asked at the same time, so that a silent one does not delay the answer. `select_ok`
    // panics without a future, but every bundle in the list has a holder.
    let requests = holders
        .iter()
        .take(MAX_ASKED)
        .map(|holder| Box::pin(head_from(&bundles.node, digest, *holder, HEAD_DEADLINE)));
    let (head, _) = select_ok(requests).await.ok()?;
    bundles.remote_heads.0.lock().insert(*digest, head.clone());
    Some(head)
}

/// Requests and verifies the head of a member's bundle.
pub(super) async fn head_from(
    node: &Node,
    digest: &Digest,
    holder: NodeId,
    deadline: Duration,
) -> Result<Head, String> {
    let bytes = ask(node, Lane::Blob, holder, digest, BlobPart::Head, deadline).await?.bytes;
    let head = verify_head(&bytes, node)?;
    head.is(digest).map_err(|e| e.to_string())?;
    Ok(Head { size: head.file_size(), bytes: Arc::new(bytes) })
}

/// The manifest of a bundle that this node or another one has.
pub(crate) async fn manifest(bundles: Arc<Bundles>, digest: Digest) -> Option<qb_drivers::bundle::Manifest> {
    let bytes = match bundles.store.head(&digest) {
        Ok(Some((bytes, _))) => Arc::new(bytes),
        _ => head(&bundles, &digest, holders(&bundles.node).await.get(&digest)?).await?.bytes,
    };
    qb_drivers::bundle::peek(&bytes).ok().map(|(_, manifest)| manifest)
}

/// Requests a part of a bundle from a member.
pub(super) async fn ask(
    node: &Node,
    lane: Lane,
    peer: NodeId,
    bundle: &Digest,
    part: BlobPart,
    deadline: Duration,
) -> Result<BlobAnswer, String> {
    let request = BlobRequest { bundle: *bundle, part, takes_packed: true };
    node.request_on(lane, peer, kind::BLOB, &request, deadline).await.map_err(|e| e.to_string())
}
