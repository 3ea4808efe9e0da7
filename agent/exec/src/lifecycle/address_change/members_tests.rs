//! A seeded simulation of members that move, crash, and learn of each other late.

use std::collections::BTreeSet;

use super::*;

struct Node {
    address: Ipv4Addr,
    is_on: bool,
    /// The entry of [`Cluster::log`] that its member has applied.
    applied: usize,
    located: Located,
    redirects: Redirects,
    /// The addresses in its peer certificate.
    certificate: BTreeSet<Ipv4Addr>,
}

struct Cluster {
    nodes: Vec<Node>,
    /// Each committed list of members.
    log: Vec<Urls>,
    random: u64,
}

fn address(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, number as u8)
}

impl Cluster {
    fn new(size: usize, seed: u64) -> Self {
        let node = |i| Node {
            address: address(i),
            is_on: true,
            applied: 0,
            located: Located::new(),
            redirects: Redirects::new(),
            certificate: [address(i)].into(),
        };
        let urls = (0..size).map(|i| (i.to_string(), url_at(address(i)))).collect();
        Self { nodes: (0..size).map(node).collect(), log: vec![urls], random: seed }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) as usize % limit
    }

    /// Deals all addresses anew, from so few that swaps and longer cycles are common.
    fn shuffle(&mut self) {
        let mut free = Vec::from_iter((0..self.nodes.len() + self.below(3)).map(address));
        for i in 0..self.nodes.len() {
            let new = free.swap_remove(self.below(free.len()));
            self.nodes[i].address = new;
            self.nodes[i].certificate.insert(new);
        }
    }

    /// The running node that `from` reaches when it dials `to`, if that node's certificate names the URL.
    fn dial(&self, from: usize, to: usize) -> Option<usize> {
        let node = &self.nodes[from];
        let url = self.log[node.applied][&to.to_string()];
        let target = node.redirects.get(&url).map_or(Some(url), |to| to.map(url_at))?;
        let answers = |other: &Node| {
            other.is_on && url_at(other.address) == target && other.certificate.contains(url.ip())
        };
        self.nodes.iter().position(answers).filter(|_| node.is_on)
    }

    /// The nodes that a leader with all committed entries reaches; empty without quorum. One direction is enough for etcd.
    fn quorum_of(&self, member: usize) -> Vec<usize> {
        let size = self.nodes.len();
        let linked = |a, b| a == b || self.dial(a, b) == Some(b) || self.dial(b, a) == Some(a);
        (0..size)
            .filter(|leader| self.nodes[*leader].applied + 1 == self.log.len())
            .map(|leader| Vec::from_iter((0..size).filter(|other| linked(leader, *other))))
            .find(|group| group.len() > size / 2 && group.contains(&member))
            .unwrap_or_default()
    }

    fn learn(&mut self, i: usize) {
        let running = self.nodes.iter().enumerate().filter(|(_, node)| node.is_on);
        self.nodes[i].located = running.map(|(i, node)| (i.to_string(), node.address)).collect();
    }

    fn round(&mut self, i: usize) {
        let (name, node) = (i.to_string(), &mut self.nodes[i]);
        let (urls, own) = (self.log[node.applied].clone(), node.address);
        if !node.is_on {
            return;
        }
        node.located.retain(|_, address| *address != own);
        node.located.insert(name.clone(), own);
        node.redirects = redirects(&name, &urls, &node.located);
        let step = registration(urls[&name], own, &urls, &node.located);
        let (group, mut newest) = (self.quorum_of(i), self.log[self.log.len() - 1].clone());
        match step {
            _ if group.is_empty() => {}
            Registration::Update(url) if !newest.values().any(|taken| *taken == url) => {
                newest.insert(name, url);
                self.log.push(newest);
            }
            Registration::Current if self.nodes[i].redirects.is_empty() => {
                self.nodes[i].certificate = [own].into();
            }
            _ => {}
        }
        for member in group {
            self.nodes[member].applied = self.log.len() - 1;
        }
    }

    /// Runs rounds without faults, with all nodes from `first` on.
    fn settle(&mut self, first: usize) {
        let size = self.nodes.len();
        self.nodes.iter_mut().enumerate().for_each(|(i, node)| node.is_on = i >= first);
        for i in (0..size).cycle().take(size * 8) {
            self.learn(i);
            self.round(i);
        }
    }
}

#[test]
fn members_converge_after_any_moves_and_crashes() {
    let mut swaps = 0;
    for (size, seed) in [1, 2, 3, 5].into_iter().flat_map(|size| (0..200).map(move |seed| (size, seed))) {
        let mut cluster = Cluster::new(size, seed);
        cluster.shuffle();
        for _ in 0..cluster.below(80) {
            let i = cluster.below(size);
            match cluster.below(20) {
                0 => cluster.shuffle(),
                1 | 2 => {
                    cluster.nodes[i].is_on ^= true;
                    cluster.nodes[i].redirects.clear();
                }
                3..9 => cluster.learn(i),
                _ => cluster.round(i),
            }
        }
        // The largest minority stays off, and then returns.
        for first in [(size - 1) / 2, 0] {
            cluster.settle(first);
            for i in first..size {
                assert!(!cluster.quorum_of(i).is_empty(), "size {size}, seed {seed}: {i} has no quorum");
                for to in (0..size).filter(|to| *to != i) {
                    assert_eq!(cluster.dial(i, to), (to >= first).then_some(to), "size {size}, seed {seed}");
                }
            }
        }
        for (i, node) in cluster.nodes.iter().enumerate() {
            let found =
                (cluster.log[node.applied][&i.to_string()], node.redirects.len(), node.certificate.len());
            assert_eq!(found, (url_at(node.address), 0, 1), "size {size}, seed {seed}");
        }
        swaps += usize::from(cluster.log.iter().flat_map(Urls::values).any(|url| url.port() != PEER_PORT));
    }
    assert!(swaps > 100, "only {swaps} runs needed an intermediate URL");
}
