//! Finds out which bundles of Kubernetes this node could fetch. Voters know from the reports of all nodes. Other nodes ask the
//! voters for their own bundles, which costs the same in a site of any size.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use qb_mesh::Lane;
use qb_model::basics::driver::capabilities;
use qb_model::{Digest, NodeId, PublicKey, Version};

use super::{Bundles, remote, verify_head};
use crate::context::node::Node;
use crate::messages::{BlobPart, kind};

/// Deadline of the request for a voter's list.
const LIST_DEADLINE: Duration = Duration::from_secs(3);
/// Most bundles of one voter that count.
const MAX_LISTED: usize = 256;
/// Most heads that are read in one round. The next round continues with the rest.
const MAX_HEADS: usize = 16;

/// A bundle of Kubernetes that an accepted publisher signed.
#[derive(Debug)]
pub(super) struct Offer {
    version: Version,
    /// Bytes of its file.
    pub(super) size: u64,
    /// Whether it is for this machine's architecture.
    fits: bool,
}

/// The bundles that the site has, as far as this node knows.
#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The bundles on this node's disk.
    pub(super) own: Vec<Digest>,
    /// Those of other nodes, each with one that has it.
    others: BTreeMap<Digest, NodeId>,
    /// What the heads of all these say; none for bundles of anything else than Kubernetes.
    heads: BTreeMap<Digest, Option<Offer>>,
    /// The publishers with which those heads were verified.
    publishers: Vec<PublicKey>,
    /// Those that were on this node's disk, each with whether they have expired there. If two nodes fetched an expired bundle
    /// from each other, it would stay for ever.
    had: BTreeMap<Digest, bool>,
}

impl Offers {
    /// Lists the bundles again. If no voter answers, the last list of other nodes' bundles stays.
    pub(super) async fn refresh(&mut self, bundles: &Bundles) {
        if let Some(others) = of_others(&bundles.node).await {
            self.others = others;
        }
        self.own = bundles.store.list();
        let all: BTreeSet<Digest> = self.own.iter().chain(self.others.keys()).copied().collect();
        let publishers: Vec<PublicKey> = bundles.node.site().trust().publishers().keys().copied().collect();
        self.heads.retain(|digest, _| all.contains(digest) && publishers == self.publishers);
        self.publishers = publishers;
        self.had.retain(|digest, _| all.contains(digest));
        self.had.extend(self.own.iter().map(|digest| (*digest, false)));
        for (digest, has_expired) in &mut self.had {
            *has_expired = !self.own.contains(digest) && bundles.store.since_fetched(digest).is_none();
        }
        let unknown: Vec<Digest> =
            all.into_iter().filter(|digest| !self.heads.contains_key(digest)).take(MAX_HEADS).collect();
        for digest in unknown {
            if let Some(bytes) = self.head(bundles, &digest).await {
                self.heads.insert(digest, offer(&bundles.node, &digest, &bytes));
            }
        }
    }

    async fn head(&self, bundles: &Bundles, digest: &Digest) -> Option<Vec<u8>> {
        if let Ok(Some((bytes, _))) = bundles.store.head(digest) {
            return Some(bytes);
        }
        let (node, holder) = (&bundles.node, *self.others.get(digest)?);
        let answer = remote::ask(node, Lane::Blob, holder, digest, BlobPart::Head, LIST_DEADLINE).await;
        answer.ok().map(|answer| answer.bytes)
    }

    /// A bundle that this node or another has.
    pub(super) fn get(&self, digest: &Digest) -> Option<&Offer> {
        self.heads.get(digest)?.as_ref()
    }

    /// The bytes of a bundle that this machine can install.
    pub(super) fn size_if_fit(&self, digest: &Digest) -> Option<u64> {
        self.get(digest).filter(|offer| offer.fits).map(|offer| offer.size)
    }

    /// The bundles that this machine can install, without those that have expired on it.
    pub(super) fn fresh(&self) -> impl Iterator<Item = (Digest, &Version)> {
        self.heads.iter().filter_map(|(digest, offer)| {
            let is_fresh = self.had.get(digest) != Some(&true);
            offer.as_ref().filter(|offer| offer.fits && is_fresh).map(|offer| (*digest, &offer.version))
        })
    }
}

fn offer(node: &Node, digest: &Digest, bytes: &[u8]) -> Option<Offer> {
    let head = verify_head(bytes, node).ok().filter(|head| head.digest() == *digest)?;
    let manifest = head.manifest();
    capabilities(manifest.driver.as_str()).kubernetes.then(|| Offer {
        version: manifest.version.clone(),
        size: head.file_size(),
        fits: manifest.runs_on(&node.facts().arch),
    })
}

/// The bundles of other nodes; none if no voter answers. Voters before 0.3.0 never do.
async fn of_others(node: &Node) -> Option<BTreeMap<Digest, NodeId>> {
    if node.votes() {
        return Some(reported(node));
    }
    let voters: Vec<NodeId> = node.raft().voters.values().copied().collect();
    let ask = |voter: NodeId| node.request::<_, Vec<Digest>>(voter, kind::BUNDLES, &(), LIST_DEADLINE);
    let lists = join_all(voters.iter().copied().map(ask)).await;
    let mut all = None;
    for (voter, list) in voters.into_iter().zip(lists) {
        let Ok(list) = list else { continue };
        let listed = list.into_iter().take(MAX_LISTED).map(|digest| (digest, voter));
        all.get_or_insert_with(BTreeMap::new).extend(listed);
    }
    all
}

/// The bundles in the reports of other nodes that answer.
fn reported(node: &Node) -> BTreeMap<Digest, NodeId> {
    let (me, now) = (node.id(), node.site_now());
    let (board, mut all) = (node.board(), BTreeMap::new());
    for report in board.iter().map(|entry| &entry.report) {
        if report.node != me && board.answers(&report.node, now) {
            all.extend(report.bundles.iter().map(|digest| (*digest, report.node)));
        }
    }
    all
}
