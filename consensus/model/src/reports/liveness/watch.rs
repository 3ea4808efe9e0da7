//! What one voter observes of all other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{AGAIN, ASKED, LATE, MISSES, REPORT, REPORT_RARE, REPORT_REST, STEADY};
use crate::basics::ids::NodeId;

/// How many other members the only voter of a site asks about its own connection. One answer is enough.
const VOUCHERS: usize = 3;

/// The result of an echo request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Echo {
    /// Its process answered.
    Answered,
    /// Its machine refuses the connection: nobody listens there any more.
    Refused,
    /// No answer in time, or the connection broke.
    Missed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sight {
    Here,
    /// Suspected since then, with this number of missed echoes.
    Doubted {
        since: Duration,
        missed: u32,
    },
    /// Gone since `at`, suspected since `since`. `vouched`: the voter's own connection works.
    Gone {
        since: Duration,
        at: Duration,
        vouched: bool,
    },
}

#[derive(Debug)]
struct Peer {
    /// When it last sent something.
    heard: Duration,
    /// When it will have sent the next report after that, if it is well.
    next: Duration,
    /// Whether its last report promised the next one after more than [`REPORT_REST`].
    is_rare: bool,
    /// Since when it has been connected without a break.
    linked: Option<Duration>,
    sight: Sight,
    /// Whether an echo is under way.
    asked: bool,
    /// It is gone and connected again, so an echo request is due. It stays gone until it answers.
    returns: bool,
}

impl Peer {
    /// When it is suspected if it sends nothing more.
    fn silent_at(&self) -> Duration {
        self.heard + self.next + LATE
    }

    fn doubt(&mut self, now: Duration) {
        self.sight = Sight::Doubted { since: now, missed: 0 };
    }

    /// Since when it is suspected, unless that is settled.
    fn open(&self) -> Option<Duration> {
        match self.sight {
            Sight::Doubted { since, .. } | Sight::Gone { since, vouched: false, .. } => Some(since),
            Sight::Here | Sight::Gone { vouched: true, .. } => None,
        }
    }

    /// Whether its answers show that the voter's own connection worked when a suspicion started.
    fn vouches(&self, doubt: Duration) -> bool {
        self.heard >= doubt && self.linked.is_some_and(|since| since + STEADY <= doubt)
    }
}

/// A voter's view of every other member.
#[derive(Debug, Default)]
pub struct Watch {
    voters: BTreeSet<NodeId>,
    peers: BTreeMap<NodeId, Peer>,
    /// Nodes whose reports are missing, and that the other voters have not been told of.
    silent: Vec<NodeId>,
}

impl Watch {
    /// Sets the members and voters to watch, without this voter itself. New ones count as heard just now.
    pub fn follow(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>, now: Duration) {
        self.voters.clone_from(voters);
        self.peers.retain(|node, _| members.contains(node));
        for node in members {
            let fresh = || Peer {
                heard: now,
                next: REPORT,
                is_rare: false,
                linked: None,
                sight: Sight::Here,
                asked: false,
                returns: false,
            };
            self.peers.entry(*node).or_insert_with(fresh);
        }
    }

    /// Sets which nodes are connected, and since when. A node that lost its connection is suspected at once.
    pub fn see(&mut self, links: &BTreeMap<NodeId, Duration>, now: Duration) {
        for (node, peer) in &mut self.peers {
            let link = links.get(node).copied();
            match (peer.linked, link) {
                (Some(_), None) if peer.sight == Sight::Here => peer.doubt(now),
                (None, Some(_)) => peer.returns = matches!(peer.sight, Sight::Gone { .. }),
                _ => {}
            }
            peer.linked = link;
        }
    }

    /// Records a member's report and after which time it sends the `next` one. A report from a closed connection is older
    /// than the closing and does not count. Returns whether that ends a suspicion.
    pub fn heard(&mut self, node: &NodeId, next: Duration, now: Duration) -> bool {
        let Some(peer) = self.peers.get_mut(node).filter(|peer| peer.linked.is_some()) else { return false };
        (peer.heard, peer.next) = (now, next.clamp(REPORT, REPORT_RARE));
        peer.is_rare = next > REPORT_REST;
        std::mem::replace(&mut peer.sight, Sight::Here) != Sight::Here
    }

    /// Expects a report of every node within [`REPORT_REST`], whatever it promised: the leader that would have missed
    /// one is replaced, and others may be lost with it.
    pub fn expect_soon(&mut self, now: Duration) {
        for peer in self.peers.values_mut() {
            peer.next = peer.next.min(now.saturating_sub(peer.heard) + REPORT_REST);
        }
    }

    /// The nodes that report rarely and are present all the same, since the leader has missed none of their reports. None
    /// while this voter suspects the leader.
    pub fn presumed(&self, leader: &NodeId, now: Duration) -> impl Iterator<Item = &NodeId> {
        let is_here = move |peer: &Peer| peer.sight == Sight::Here && now < peer.silent_at();
        // A voter does not watch itself.
        let is_led = self.peers.get(leader).is_none_or(is_here);
        self.peers
            .iter()
            .filter(move |(_, peer)| is_led && peer.is_rare && is_here(peer))
            .map(|(node, _)| node)
    }

    /// Another voter misses the reports of these nodes. Each is asked, unless that is under way.
    pub fn suspect(&mut self, nodes: &[NodeId], now: Duration) {
        for node in nodes {
            if let Some(peer) = self.peers.get_mut(node).filter(|peer| peer.sight == Sight::Here) {
                peer.doubt(now);
            }
        }
    }

    /// The nodes whose reports this voter has missed since the last call, to tell the other voters.
    pub fn take_silent(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.silent)
    }

    /// Records the result of an echo request.
    pub fn echoed(&mut self, node: &NodeId, echo: Echo, now: Duration) {
        let Some(peer) = self.peers.get_mut(node) else { return };
        peer.asked = false;
        if echo == Echo::Answered {
            (peer.heard, peer.sight) = (now, Sight::Here);
            return;
        }
        if let Sight::Doubted { since, missed } = peer.sight {
            let missed = missed + 1;
            let gone = echo == Echo::Refused || missed >= MISSES;
            peer.sight = if gone {
                Sight::Gone { since, at: now, vouched: false }
            } else {
                Sight::Doubted { since, missed }
            };
        }
    }

    /// The nodes to send echo requests to now. Report each result with [`Self::echoed`].
    pub fn due(&mut self, now: Duration) -> Vec<NodeId> {
        self.vouch();
        for (node, peer) in &mut self.peers {
            match peer.sight {
                Sight::Here if now >= peer.silent_at() => {
                    peer.doubt(now);
                    self.silent.push(*node);
                }
                Sight::Gone { at, vouched: false, .. } if now.saturating_sub(at) >= AGAIN => peer.doubt(now),
                _ => {}
            }
        }
        for node in self.silent_vouchers() {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.doubt(now);
            }
        }
        let free = ASKED.saturating_sub(self.peers.values().filter(|peer| peer.asked).count());
        let open = |peer: &Peer| (peer.returns || matches!(peer.sight, Sight::Doubted { .. })) && !peer.asked;
        // Voters first: their answers show whether this voter's own connection works.
        let (voters, others): (Vec<NodeId>, Vec<NodeId>) = self
            .peers
            .iter()
            .filter(|(_, peer)| open(peer))
            .map(|(node, _)| *node)
            .partition(|n| self.voters.contains(n));
        let ask: Vec<NodeId> = voters.into_iter().chain(others).take(free).collect();
        for node in &ask {
            if let Some(peer) = self.peers.get_mut(node) {
                (peer.asked, peer.returns) = (true, false);
            }
        }
        ask
    }

    /// When to call [`Self::due`] again if nothing else happens.
    pub fn next(&self) -> Option<Duration> {
        let next = |peer: &Peer| match peer.sight {
            Sight::Here => Some(peer.silent_at()),
            Sight::Gone { at, vouched: false, .. } => Some(at + AGAIN),
            Sight::Doubted { .. } | Sight::Gone { vouched: true, .. } => None,
        };
        self.peers.values().filter_map(next).min()
    }

    /// The nodes that this voter reports as gone.
    pub fn gone(&mut self) -> BTreeSet<NodeId> {
        self.vouch();
        let gone = |peer: &Peer| matches!(peer.sight, Sight::Gone { vouched: true, .. });
        self.peers.iter().filter(|(_, peer)| gone(peer)).map(|(node, _)| *node).collect()
    }

    /// Confirms nodes that are gone if this voter's own connection worked at the time.
    fn vouch(&mut self) {
        let open: Vec<(NodeId, Duration)> = self
            .peers
            .iter()
            .filter(|(_, peer)| matches!(peer.sight, Sight::Gone { vouched: false, .. }))
            .filter_map(|(node, peer)| Some((*node, peer.open()?)))
            .collect();
        for (node, doubt) in open {
            if self.is_whole(&node, doubt)
                && let Some(Peer { sight: Sight::Gone { vouched, .. }, .. }) = self.peers.get_mut(&node)
            {
                *vouched = true;
            }
        }
    }

    /// Whether this voter's own connection worked when it started to suspect `node`: it was connected to a majority of
    /// the voters, counting itself and not the node. The only voter of a site needs an answer of one other member, if
    /// there is any.
    fn is_whole(&self, node: &NodeId, doubt: Duration) -> bool {
        let vouches = |n: &NodeId| self.peers.get(n).is_some_and(|peer| peer.vouches(doubt));
        let voters = self.voters.iter().filter(|v| *v != node);
        let count = voters.clone().count();
        if count > 0 {
            return (1 + voters.filter(|v| vouches(v)).count()) * 2 > count + 1;
        }
        let mut others = self.peers.keys().filter(|n| *n != node).peekable();
        others.peek().is_none() || others.any(vouches)
    }

    /// The nodes whose answers would confirm this voter's own connection, and that have sent nothing since the newest
    /// suspicion.
    fn silent_vouchers(&self) -> Vec<NodeId> {
        let mut ask = BTreeSet::new();
        for (node, doubt) in self.peers.iter().filter_map(|(node, peer)| Some((node, peer.open()?))) {
            let quiet = |n: &&NodeId| {
                self.peers.get(n).is_some_and(|p| {
                    p.sight == Sight::Here && p.linked.is_some() && p.heard < doubt && !p.asked
                })
            };
            if self.voters.iter().any(|v| v != node) {
                ask.extend(self.voters.iter().filter(|v| *v != node).filter(quiet));
            } else if !self.peers.iter().any(|(n, peer)| n != node && peer.asked) {
                ask.extend(self.peers.keys().filter(|n| *n != node).filter(quiet).take(VOUCHERS));
            }
        }
        ask.into_iter().collect()
    }
}
