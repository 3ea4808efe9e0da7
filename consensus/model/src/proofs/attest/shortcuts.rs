//! Keeps a chain of voters short.
//!
//! If a majority of an earlier set has signed a link, the links between the two prove nothing more and can go, as in
//! Tendermint's light client. So a chain grows when machines leave for good, and not when they take turns at voting.

use super::{Link, Unverified, VoterSet, majority};
use crate::basics::ids::NodeId;

/// The feature level from which chains are shortened. Release 0.3 verifies only a chain with every link.
pub const SHORTCUT_LEVEL: u32 = 4;
/// The changes of voters for which a chain keeps every link even then, so that programs of 0.3 can verify a young site.
pub const KEPT_CHANGES: u64 = 16;

/// The links that remain if each one directly follows the earliest set whose majority signed it. They lead from `first` to
/// the same set as `links`, of which there may be any number. Shortening in steps gives the same result as doing it at once.
///
/// # Errors
/// The first link that follows none of the sets before it.
pub fn shorten(first: &VoterSet, links: &[Link]) -> Result<Vec<Link>, Unverified> {
    let (mut sets, mut kept) = (vec![first.clone()], Vec::new());
    for link in links {
        let mut candidates = sets.iter().enumerate().filter(|(_, set)| names_majority(link, set));
        let shortcut = candidates.find_map(|(at, set)| Some((at, set.skip_to(link).ok()?)));
        let (at, next) = match shortcut {
            Some(found) => found,
            None => (kept.len(), sets.last().unwrap_or(first).skip_to(link)?),
        };
        sets.truncate(at + 1);
        sets.push(next);
        kept.truncate(at);
        kept.push(link.clone());
    }
    Ok(kept)
}

/// Whether a link claims the signatures of most of a set. This is much cheaper than verifying them.
fn names_majority(link: &Link, set: &VoterSet) -> bool {
    set.nodes.iter().filter(|node| is_signed_by(link, node)).count() >= majority(set.nodes.len())
}

fn is_signed_by(link: &Link, node: &NodeId) -> bool {
    link.signatures.iter().any(|line| line.key.0 == node.0)
}

/// Whose signatures to add to a new link, so that it follows the earliest possible of a chain's `sets`. Empty if it does
/// already.
pub fn countersigners(sets: &[VoterSet], link: &Link, can_sign: impl Fn(&NodeId) -> bool) -> Vec<NodeId> {
    let has_majority = |set: &&VoterSet| {
        let signers = set.nodes.iter().filter(|node| is_signed_by(link, node) || can_sign(node));
        signers.count() >= majority(set.nodes.len())
    };
    let earliest = sets.iter().find(has_majority).filter(|set| !names_majority(link, set));
    let nodes = earliest.into_iter().flat_map(|set| &set.nodes);
    nodes.filter(|node| !is_signed_by(link, node) && can_sign(node)).copied().collect()
}

/// Whether `links` lead to `end` from what a member has verified before: the sets of its own chain, oldest first.
///
/// A shortened chain may have passed over the member's last set, so an earlier one counts too, but without the signatures of
/// nodes that the member knows as revoked. Otherwise the key of a discarded machine could start another chain.
pub fn continues(
    known: &[VoterSet],
    links: &[Link],
    end: &VoterSet,
    is_revoked: impl Fn(&NodeId) -> bool,
) -> bool {
    let Some((last, earlier)) = known.split_last() else { return false };
    let mut reached = vec![last.clone()];
    for link in links {
        let mut valid = link.clone();
        valid.signatures.retain(|line| !is_revoked(&NodeId(line.key.0)));
        let ways = reached.iter().rev().map(|set| (set, link)).chain(earlier.iter().map(|set| (set, &valid)));
        let next = ways
            .filter(|(set, link)| names_majority(link, set))
            .find_map(|(set, link)| set.skip_to(link).ok())
            .filter(|next| next.seq > last.seq);
        reached.extend(next);
    }
    reached.contains(end)
}
