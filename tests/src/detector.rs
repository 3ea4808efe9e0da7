//! Simulates the failure detector in sites of any size, in virtual time: how long until all nodes know that one is gone.
//!
//! The decisions are those of real agents, [`qb_model::liveness`]. What is simulated is the rest: lines,
//! processors that send one message after the other, reports. The same seed gives the same run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use qb_model::NodeId;
use qb_model::liveness::{ECHO, Echo, Observation, REPORT, REPORT_RARE, REPORT_REST, Verdicts, Watch};

/// What a run is made of.
#[derive(Debug, Clone, Copy)]
pub struct Scene {
    /// Nodes, the voters among them.
    pub nodes: u16,
    /// Voters: the first nodes.
    pub voters: u16,
    /// How the node that is lost ends.
    pub fault: Fault,
    /// Begins the random numbers.
    pub seed: u64,
    /// What messages cost.
    pub costs: Costs,
}

/// How a node is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Its process ends: the system closes its connections and refuses new ones.
    Crash,
    /// Nothing comes from it and nothing closes.
    Silence,
    /// One voter alone loses it; everybody else still hears it.
    OneVoter,
    /// Everybody loses everybody for two seconds.
    Blackout,
}

/// What messages cost, in microseconds.
#[derive(Debug, Clone, Copy)]
pub struct Costs {
    /// Least time from one machine to another.
    pub line: u64,
    /// What chance adds to it, at most: queues, other work.
    pub jitter: u64,
    /// To send one message to one more node.
    pub send: u64,
    /// To take one: to verify its signature.
    pub take: u64,
}

impl Default for Costs {
    /// A LAN of ordinary machines.
    fn default() -> Self {
        Self { line: 100, jitter: 2_000, send: 30, take: 150 }
    }
}

/// When each of the others knew that the node was gone; those that never did are not among them.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Seen {
    /// Since the fault, in the order of nodes.
    pub after: Vec<Duration>,
    /// Verdicts on nodes that live.
    pub wrong: usize,
}

impl Seen {
    /// When the last one knew; none if somebody never did.
    pub fn by_all(&self, nodes: u16) -> Option<Duration> {
        (self.after.len() == usize::from(nodes) - 1).then(|| self.after.iter().max().copied()).flatten()
    }
}

/// The fault happens then: connections are old, and everybody has reported.
const FAULT: Duration = Duration::from_millis(5_300);
/// The run ends then.
const END: Duration = Duration::from_secs(12);
/// How long everybody is lost in a blackout.
const DARK: Duration = Duration::from_secs(2);
/// The voter that leads, and gets a report each second.
const LEADER: u16 = 0;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// A voter looks at what it sees, if it still means to look then.
    Tick(u16),
    /// A node's report is due, which it has made so often before.
    Report(u16, u32),
    /// A voter hears it, and in which time the next one follows.
    Heard(u16, u16, Duration),
    /// A voter hears from another one that a node's reports are missing.
    Suspect(u16, u16),
    /// An echo of a voter ends: 0 answered, 1 refused, 2 missed.
    Echoed(u16, u16, u8),
    /// The connections of a voter change.
    Links(u16),
    /// A word reaches a node, by its place among all words.
    Notified(u16, usize),
}

struct Run {
    scene: Scene,
    random: u64,
    now: Duration,
    queue: BinaryHeap<Reverse<(Duration, u64, Event)>>,
    order: u64,
    watches: Vec<(Watch, Observation)>,
    /// When each voter looks again.
    timers: Vec<Duration>,
    verdicts: Vec<Verdicts>,
    words: Vec<(u16, Observation)>,
    seen: BTreeMap<u16, Duration>,
    wrong: usize,
}

fn id(node: u16) -> NodeId {
    let mut bytes = [0; 32];
    bytes[..2].copy_from_slice(&node.to_be_bytes());
    NodeId(bytes)
}

fn place(node: &NodeId) -> u16 {
    u16::from_be_bytes([node.0[0], node.0[1]])
}

/// Plays a scene to its end.
pub fn play(scene: Scene) -> Seen {
    let all: BTreeSet<NodeId> = (0..scene.nodes).map(id).collect();
    let voters: BTreeSet<NodeId> = (0..scene.voters).map(id).collect();
    let without = |set: &BTreeSet<NodeId>, me: u16| {
        set.iter().filter(|n| **n != id(me)).copied().collect::<BTreeSet<_>>()
    };
    let watch = |me: u16| {
        let mut watch = Watch::default();
        watch.follow(&without(&all, me), &without(&voters, me), Duration::ZERO);
        (watch, Observation::default())
    };
    let mut run = Run {
        scene,
        random: scene.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
        now: Duration::ZERO,
        queue: BinaryHeap::new(),
        order: 0,
        watches: (0..scene.voters).map(watch).collect(),
        timers: vec![Duration::ZERO; usize::from(scene.voters)],
        verdicts: (0..scene.nodes).map(|_| Verdicts::default()).collect(),
        words: Vec::new(),
        seen: BTreeMap::new(),
        wrong: 0,
    };
    for voter in 0..scene.voters {
        run.at(Duration::ZERO, Event::Links(voter));
        run.at(FAULT, Event::Links(voter));
        run.at(FAULT + DARK, Event::Links(voter));
    }
    for node in 0..scene.nodes {
        let phase = run.chance(1_000_000);
        run.at(Duration::from_micros(phase), Event::Report(node, 0));
    }
    while let Some(Reverse((at, _, event))) = run.queue.pop() {
        if at >= END {
            break;
        }
        run.now = at;
        run.happens(event, &voters);
    }
    Seen { after: run.seen.values().copied().collect(), wrong: run.wrong }
}

impl Run {
    /// The node that is lost: the last one, which does not vote in a site that has others.
    fn lost(&self) -> u16 {
        self.scene.nodes - 1
    }

    /// Whether what `from` sends reaches `to` now.
    fn reaches(&self, from: u16, to: u16) -> bool {
        let lost = |n: u16| n == self.lost();
        self.now < FAULT
            || match self.scene.fault {
                Fault::Crash | Fault::Silence => !lost(from) && !lost(to),
                Fault::OneVoter => !(lost(from) && to == 0 || lost(to) && from == 0),
                Fault::Blackout => self.now >= FAULT + DARK,
            }
    }

    /// A number below `most`, by xorshift.
    fn chance(&mut self, most: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % most.max(1)
    }

    fn at(&mut self, at: Duration, event: Event) {
        self.order += 1;
        self.queue.push(Reverse((at, self.order, event)));
    }

    fn line(&mut self) -> Duration {
        let more = self.chance(self.scene.costs.jitter);
        Duration::from_micros(self.scene.costs.line + more)
    }

    fn happens(&mut self, event: Event, voters: &BTreeSet<NodeId>) {
        match event {
            Event::Report(node, before) => {
                self.at(self.now + REPORT, Event::Report(node, before + 1));
                let rest = if node < self.scene.voters { REPORT_REST } else { REPORT_RARE };
                let rests = before % (rest.as_secs() as u32) != 0;
                for voter in (0..self.scene.voters).filter(|v| *v != node) {
                    let often = voter == LEADER || node == LEADER;
                    if (often || !rests) && self.reaches(node, voter) && self.reaches(voter, node) {
                        let at = self.now + self.line();
                        let next = if often { REPORT } else { rest };
                        self.at(at, Event::Heard(voter, node, next));
                    }
                }
            }
            Event::Suspect(voter, node) => {
                self.watches[usize::from(voter)].0.suspect(&[id(node)], self.now);
                self.look(voter);
            }
            Event::Heard(voter, node, next) => {
                // The answer repeats the voter's word: the pull behind the gossip.
                let word = self.watches[usize::from(voter)].1.clone();
                if self.watches[usize::from(voter)].0.heard(&id(node), next, self.now) {
                    self.look(voter);
                }
                self.judge(node, voter, word, voters);
            }
            Event::Echoed(voter, node, how) => {
                let echo = [Echo::Answered, Echo::Refused, Echo::Missed][usize::from(how)];
                self.watches[usize::from(voter)].0.echoed(&id(node), echo, self.now);
                self.look(voter);
            }
            Event::Links(voter) => {
                // A silent node's connections stay; all others show it at once.
                let stays = |n: u16| self.reaches(n, voter) || self.scene.fault == Fault::Silence;
                let links = (0..self.scene.nodes).filter(|n| *n != voter && stays(*n));
                let back = self.scene.fault == Fault::Blackout && self.now > FAULT;
                let since = if back { self.now } else { Duration::ZERO };
                let links = links.map(|n| (id(n), since)).collect();
                self.watches[usize::from(voter)].0.see(&links, self.now);
                self.look(voter);
            }
            Event::Tick(voter) if self.timers[usize::from(voter)] == self.now => self.look(voter),
            Event::Tick(_) => {}
            Event::Notified(node, word) => {
                let (voter, word) = self.words[word].clone();
                self.judge(node, voter, word, voters);
            }
        }
    }

    /// What an agent does that votes: it asks, says, and looks again when there is something to see.
    fn look(&mut self, voter: u16) {
        let ask = self.watches[usize::from(voter)].0.due(self.now);
        for node in ask.iter().map(place) {
            let there = self.line() + self.line();
            let both = self.reaches(voter, node) && self.reaches(node, voter);
            let (after, how) = match self.scene.fault {
                _ if both => (there, 0),
                Fault::Crash => (there, 1),
                _ => (ECHO, 2),
            };
            self.at(self.now + after, Event::Echoed(voter, node, how));
        }
        for node in self.watches[usize::from(voter)].0.take_silent().iter().map(place) {
            for other in (0..self.scene.voters).filter(|other| *other != voter && *other != node) {
                if self.reaches(voter, other) {
                    let at = self.now + self.line();
                    self.at(at, Event::Suspect(other, node));
                }
            }
        }
        let (watch, word) = &mut self.watches[usize::from(voter)];
        if let Some(news) = word.next(1, &watch.gone()) {
            *word = news.clone();
            self.words.push((voter, news));
            let place = self.words.len() - 1;
            for (sent, node) in (1..).zip(0..self.scene.nodes) {
                if node == voter || self.reaches(voter, node) {
                    let costs = self.scene.costs;
                    let work = Duration::from_micros(costs.send * sent + costs.take);
                    let at = self.now + work + self.line();
                    self.at(at, Event::Notified(node, place));
                }
            }
        }
        if let Some(next) = self.watches[usize::from(voter)].0.next().filter(|next| *next > self.now) {
            self.timers[usize::from(voter)] = next;
            self.at(next, Event::Tick(voter));
        }
    }

    /// What every agent does with a word.
    fn judge(&mut self, node: u16, voter: u16, word: Observation, voters: &BTreeSet<NodeId>) {
        let lost = self.lost();
        let dies = matches!(self.scene.fault, Fault::Crash | Fault::Silence) && self.now >= FAULT;
        let verdicts = &mut self.verdicts[usize::from(node)];
        verdicts.hear(id(voter), word, self.now);
        for (gone, _) in verdicts.judge(voters, self.now).gone {
            if dies && place(&gone) == lost {
                self.seen.entry(node).or_insert(self.now.saturating_sub(FAULT));
            } else {
                self.wrong += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scene(nodes: u16, fault: Fault, seed: u64) -> Scene {
        Scene { nodes, voters: if nodes < 10 { 3 } else { 5 }, fault, seed, costs: Costs::default() }
    }

    #[test]
    fn everybody_learns_who_is_gone_and_nobody_else_is() {
        for seed in 0..10 {
            for (fault, most) in [(Fault::Crash, 250), (Fault::Silence, 2_000)] {
                for nodes in [4, 30, 300] {
                    let seen = play(scene(nodes, fault, seed));
                    let all = seen.by_all(nodes);
                    assert!(
                        all.is_some_and(|t| t < Duration::from_millis(most)),
                        "{nodes} {fault:?} {seed}: {all:?}"
                    );
                    assert_eq!(seen.wrong, 0, "{nodes} {fault:?} {seed}");
                }
            }
        }
    }

    #[test]
    fn no_fault_of_the_observers_makes_anybody_gone() {
        for seed in 0..20 {
            for fault in [Fault::OneVoter, Fault::Blackout] {
                for nodes in [4, 30] {
                    let seen = play(scene(nodes, fault, seed));
                    assert_eq!((seen.wrong, seen.after.len()), (0, 0), "{nodes} {fault:?} {seed}");
                }
            }
        }
    }

    #[test]
    fn a_seed_gives_the_same_run() {
        let one = scene(30, Fault::Crash, 7);
        assert_eq!(play(one), play(one));
        assert_ne!(play(one), play(Scene { seed: 8, ..one }));
    }
}
