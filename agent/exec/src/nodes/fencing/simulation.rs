//! One node with a protected pod and five control plane nodes follow `rules.rs`, under faults drawn from a seed.
//!
//! Links fail in one direction, messages are late, clocks drift, witnesses restart and are replaced, and the node's service
//! stalls between its check of the lease and the feeding. The pod must never run once the Node is tainted.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::rules::{Lease, Promise, Silences, WATCHDOG_S, Witnesses, has_expired};

/// Steps of a second.
const SECOND: u64 = 4;
/// Machines 0 to 4 are witnesses.
const NODE: usize = 5;
const API: usize = 6;
const SEEDS: u64 = 150;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Case {
    AllFaults,
    /// The API and one witness are away.
    ApiOutage,
    /// No datagram arrives.
    ClosedPort,
    /// All faults, and the watchdog never fires.
    NoWatchdog,
    /// All faults, and one witness decides alone.
    NoMajority,
}

enum Message {
    Renew { sent: u64 },
    Renewed { sent: u64 },
    Write { version: u64, sent: u64, witnesses: Witnesses },
    Written { sent: u64, witnesses: Witnesses },
    Listed { version: u64, witnesses: Witnesses },
    Query { sent: u64, version: u64 },
    Silent { sent: u64, version: u64 },
    Taint { version: u64 },
}

#[derive(Default)]
struct World {
    random: u64,
    step: u64,
    /// Offset in steps, and rate in thousandths.
    clocks: [(u64, u64); 7],
    is_cut: [[bool; 7]; 7],
    is_slow: bool,
    /// By the step of their arrival, with sender and recipient.
    messages: BTreeMap<u64, Vec<(usize, usize, Message)>>,
    /// By the asking machine and the time of its question.
    answers: BTreeMap<(usize, u64), Witnesses>,
    /// Version and witnesses of the record in the API.
    record: (u64, Witnesses),
    is_tainted: bool,
    silences: [Silences; 5],
    listed: [(u64, Witnesses); 5],
    lease: Lease,
    /// The time of the write whose answer the node awaits.
    writing: Option<u64>,
    pod_runs: bool,
    fed: u64,
    stalled_until: u64,
}

fn address(machine: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, machine as u8)
}

fn promise(witnesses: &Witnesses) -> Promise {
    Promise { witnesses: [witnesses.clone()].into(), ..Promise::default() }
}

impl World {
    fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % limit
    }

    fn now(&self, machine: usize) -> u64 {
        let (offset, rate) = self.clocks[machine];
        (offset + self.step * rate / 1_000) / SECOND
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let delay = if self.is_slow && self.below(8) == 0 { self.below(60 * SECOND) } else { 0 };
        if !self.is_cut[from][to] {
            self.messages.entry(self.step + 1 + delay).or_default().push((from, to, message));
        }
    }

    fn answered(&mut self, from: usize, to: usize, sent: u64) -> Witnesses {
        let all = self.answers.entry((to, sent)).or_default();
        all.insert(address(from));
        all.clone()
    }

    fn receive(&mut self, from: usize, to: usize, message: Message, case: Case) {
        let now = self.now(to);
        match message {
            Message::Renew { sent } if self.silences[to].renew("n", now) => {
                self.send(to, from, Message::Renewed { sent });
            }
            Message::Renewed { sent } => {
                let answered = self.answered(from, to, sent);
                self.lease.witnessed(sent, &answered, now);
            }
            Message::Write { version, sent, witnesses } if version == self.record.0 && !self.is_tainted => {
                self.record = (version + 1, witnesses.clone());
                self.send(to, from, Message::Written { sent, witnesses });
            }
            Message::Written { sent, witnesses } if self.writing == Some(sent) => {
                self.lease.written(sent, promise(&witnesses));
            }
            Message::Listed { version, witnesses } => {
                self.silences[to].observe([("n", version.to_string().as_str())], now);
                self.listed[to] = (version, witnesses);
                if self.silences[to].is_silent("n", now) {
                    (0..NODE).for_each(|other| self.send(to, other, Message::Query { sent: now, version }));
                }
            }
            Message::Query { sent, version } if self.silences[to].is_silent("n", now) => {
                self.send(to, from, Message::Silent { sent, version });
            }
            Message::Silent { sent, version } if version == self.listed[to].0 => {
                let silent = self.answered(from, to, sent);
                if has_expired(&self.listed[to].1, &silent, sent, now) || case == Case::NoMajority {
                    self.send(to, API, Message::Taint { version });
                }
            }
            Message::Taint { version } => self.is_tainted |= version == self.record.0,
            _ => {}
        }
    }

    fn inject_faults(&mut self) {
        if self.below(30 * SECOND) == 0 {
            let share = self.below(5);
            for other in 0..7 {
                (self.is_cut[NODE][other], self.is_cut[other][NODE]) =
                    (self.below(4) < share, self.below(8) < share);
            }
            self.is_slow = self.below(2) == 0;
        }
        if self.below(60 * SECOND) == 0 {
            let witness = self.below(5) as usize;
            self.silences[witness] = Silences::default();
        }
    }

    fn run_node(&mut self, has_faults: bool) {
        let now = self.now(NODE);
        if self.step < self.stalled_until {
            return;
        }
        // This feeding belongs to the previous check.
        self.fed = self.step;
        if has_faults && self.step == self.stalled_until && self.below(2) == 0 {
            self.stalled_until = self.step + 90 * SECOND;
            return;
        }
        self.pod_runs = self.lease.is_valid(now);
        // Most harmful just before the lease expires.
        if has_faults && now + 1 == self.lease.until && self.below(4) == 0 {
            self.stalled_until = self.step + WATCHDOG_S * SECOND - 1;
        }
        if self.step.is_multiple_of(2 * SECOND) {
            (0..NODE).for_each(|witness| self.send(NODE, witness, Message::Renew { sent: now }));
            let is_replaced = has_faults && self.below(20) == 0;
            if is_replaced || !self.lease.is_valid(now + 10) {
                let chosen = 1 + self.below(31);
                let others = (0..NODE).filter(|witness| (chosen >> witness) & 1 == 1).map(address).collect();
                let witnesses = if is_replaced { others } else { self.record.1.clone() };
                (self.lease.promise, self.writing) =
                    (self.lease.promise.and(&promise(&witnesses)), Some(now));
                self.send(NODE, API, Message::Write { version: self.record.0, sent: now, witnesses });
            }
        }
    }
}

#[derive(Default)]
struct Outcome {
    was_stopped: bool,
    was_taken_over: bool,
    ran_twice: bool,
}

fn simulate(seed: u64, case: Case) -> Outcome {
    let mut world = World { random: seed, record: (0, (0..3).map(address).collect()), ..World::default() };
    world.clocks = [(); 7].map(|()| (world.below(1 << 20), 995 + world.below(11)));
    let (mut outcome, has_faults) = (Outcome::default(), !matches!(case, Case::ApiOutage | Case::ClosedPort));
    for step in 1..300 * SECOND {
        world.step = step;
        let has_begun = step > 10 * SECOND;
        match case {
            _ if !has_begun => {}
            Case::ApiOutage => (world.is_cut[API], world.is_cut[0]) = ([true; 7], [true; 7]),
            Case::ClosedPort => world.is_cut[NODE][..NODE].fill(true),
            _ => world.inject_faults(),
        }
        for (from, to, message) in world.messages.remove(&step).unwrap_or_default() {
            world.receive(from, to, message, case);
        }
        if step.is_multiple_of(2 * SECOND) && !world.is_tainted {
            for witness in 0..NODE {
                let (version, witnesses) = world.record.clone();
                world.send(API, witness, Message::Listed { version, witnesses });
            }
        }
        if step >= world.fed + WATCHDOG_S * SECOND && case != Case::NoWatchdog {
            (world.pod_runs, world.lease.until, world.writing, world.stalled_until) = (false, 0, None, 0);
        }
        world.run_node(has_faults);
        outcome.was_stopped |= has_begun && !world.pod_runs;
        outcome.ran_twice |= world.is_tainted && world.pod_runs;
    }
    Outcome { was_taken_over: world.is_tainted, ..outcome }
}

#[test]
fn a_pod_that_was_taken_over_never_runs() {
    let mut takeovers = 0;
    for seed in 0..SEEDS {
        let outcome = simulate(seed, Case::AllFaults);
        assert!(!outcome.ran_twice, "seed {seed}");
        takeovers += u64::from(outcome.was_taken_over);
    }
    assert!(takeovers > SEEDS / 10, "only {takeovers} seeds had a takeover");
}

#[test]
fn either_the_api_or_the_witnesses_keep_a_pod_running() {
    for (seed, case) in (0..10).zip([Case::ApiOutage, Case::ClosedPort].into_iter().cycle()) {
        let outcome = simulate(seed, case);
        assert!(!outcome.was_stopped && !outcome.was_taken_over, "seed {seed}, {case:?}");
    }
}

#[test]
fn the_simulation_notices_a_missing_defence() {
    for case in [Case::NoWatchdog, Case::NoMajority] {
        assert!((0..SEEDS).any(|seed| simulate(seed, case).ran_twice), "{case:?}");
    }
}
