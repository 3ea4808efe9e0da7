//! Tests the balancer's decisions in virtual time. Servers are killed, stop answering or lose their etcd,
//! while clients send requests without waiting for one another. The result is the longest time in which a
//! client has no success.

use std::net::SocketAddr;

use super::health::{At, ConnectProbe, ReadyAnswer, Verdict};
use super::limits::{DRAIN_LIMIT, PROBE_LIMIT, QUIET, READY_LIMIT};
use super::pool::Pool;

/// Virtual milliseconds.
type Ms = u64;

const SERVERS: usize = 3;
const CLIENTS: usize = 3;
/// Interval between two requests of a client.
const REQUEST_EVERY: Ms = 20;
/// How long a request waits for its answer.
const CLIENT_LIMIT: Ms = 1_000;
/// How long the network and a healthy server take.
const ROUND_TRIP: Ms = 1;
const ANSWER: Ms = 5;
/// Interval between two faults, and how long one lasts.
const FAULT_EVERY: Ms = 8_000;
const FAULT_LASTS: Ms = 5_000;

fn ms(duration: At) -> Ms {
    duration.as_millis() as Ms
}

fn server(n: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, n as u8], 6443))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Healthy,
    /// The host answers with resets.
    Killed,
    /// The host answers nothing.
    Silent,
    /// It accepts connections and answers nothing, since it lost its etcd.
    NoEtcd,
}

/// Pseudorandom numbers from a seed (splitmix64).
struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % n
    }
}

/// A periodic probe: when the last one began, and start, end and result of the current one.
struct Repeated<T> {
    last: Ms,
    current: Option<(Ms, Ms, T)>,
}

struct Connection {
    server: usize,
    /// When its server last sent something.
    spoke: Ms,
    drained: Option<Ms>,
}

#[derive(Default)]
struct Client {
    connection: Option<Connection>,
    /// An attempt to connect: the servers that are left to try, and when the result of the first is known.
    dials: Option<(Vec<usize>, Ms)>,
    /// Requests that wait for a connection: when they began.
    waiting: Vec<Ms>,
    /// Requests on the connection: when they began, and when their answer arrives, if it does.
    sent: Vec<(Ms, Option<Ms>)>,
    success: Ms,
    gap: Ms,
}

struct World {
    now: Ms,
    dice: Dice,
    states: [State; SERVERS],
    /// Until then, etcd elects a leader: no server is ready, and requests are lost.
    election: Ms,
    pool: Pool,
    connect_probes: Vec<Repeated<bool>>,
    readiness_probes: Vec<Repeated<bool>>,
    clients: Vec<Client>,
    /// Since when clients wait for a byte of each server.
    asked: [Option<Ms>; SERVERS],
    /// How many probes began.
    probes: usize,
    /// Connections to healthy servers that were cut or drained.
    needless: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut dice = Dice(seed);
        let mut pool = Pool::new(dice.below(100) as usize);
        pool.set(&(0..SERVERS).map(server).collect::<Vec<_>>(), None);
        let phases = || (0..SERVERS).map(|_| Repeated { last: 0, current: None }).collect();
        let (connect_probes, readiness_probes) = (phases(), phases());
        Self {
            now: 0,
            states: [State::Healthy; SERVERS],
            election: 0,
            pool,
            connect_probes,
            readiness_probes,
            clients: (0..CLIENTS).map(|_| Client::default()).collect(),
            asked: [None; SERVERS],
            probes: 0,
            needless: 0,
            dice,
        }
    }

    fn at(&self) -> At {
        At::from_millis(self.now)
    }

    /// How long an attempt to connect to a server takes, and whether it succeeds.
    fn connects(&self, n: usize) -> (Ms, bool) {
        match self.states[n] {
            State::Silent => (ms(PROBE_LIMIT), false),
            State::Killed => (ROUND_TRIP, false),
            State::Healthy | State::NoEtcd => (ROUND_TRIP, true),
        }
    }

    fn probe(&mut self, n: usize) {
        let (now, at) = (self.now, server(n));
        self.pool.record_asked(&at, self.asked[n].map(At::from_millis));
        let pace = self.pool.pace(&at, self.at());
        if let Some((began, until, answered)) = self.connect_probes[n].current
            && until <= now
        {
            self.pool.record_probe(&at, ConnectProbe { began: At::from_millis(began), answered });
            self.connect_probes[n] = Repeated { last: began, current: None };
        }
        let (first, last) = (now == n as Ms, self.connect_probes[n].last);
        if self.connect_probes[n].current.is_none() && (first || last + ms(pace.connect) <= now) {
            self.probes += 1;
            let (takes, answered) = self.connects(n);
            self.connect_probes[n].current = Some((now, now + takes, answered));
        }
        if let Some((began, until, ready)) = self.readiness_probes[n].current
            && until <= now
        {
            let answer = if ready { ReadyAnswer::Ready } else { ReadyAnswer::NotReady(String::new()) };
            self.pool.record_readiness(&at, answer, self.at());
            self.readiness_probes[n] = Repeated { last: began, current: None };
        }
        let last = self.readiness_probes[n].last;
        if self.readiness_probes[n].current.is_none() && (first || last + ms(pace.ready) <= now) {
            self.probes += 1;
            let ready = self.states[n] == State::Healthy && self.election <= now;
            let takes = if ready { ANSWER } else { ms(READY_LIMIT) };
            self.readiness_probes[n].current = Some((now, now + takes, ready));
        }
    }

    fn judge(&mut self, c: usize) {
        let (now, at) = (self.now, self.at());
        let Some(connection) = &mut self.clients[c].connection else { return };
        let drained = match self.pool.verdict(&server(connection.server), at) {
            Verdict::Keep => {
                connection.drained = None;
                false
            }
            Verdict::Drain => {
                let since = *connection.drained.get_or_insert(now);
                now - connection.spoke.max(since) >= ms(QUIET) || now - since >= ms(DRAIN_LIMIT)
            }
            Verdict::Cut => true,
        };
        let n = connection.server;
        // If a server was killed, its host's kernel closes the connection.
        let killed = self.states[n] == State::Killed;
        if drained || killed {
            self.needless += usize::from(self.states[n] == State::Healthy);
            self.clients[c].connection = None;
            self.clients[c].sent.clear();
            self.pool.record_end(&server(n), at);
        }
    }

    fn dial(&mut self, c: usize) {
        let now = self.now;
        if self.clients[c].connection.is_some() || self.clients[c].waiting.is_empty() {
            return;
        }
        let Some((left, decided)) = self.clients[c].dials.take() else {
            let order = self.pool.order();
            let order: Vec<usize> =
                (0..order.len()).filter_map(|i| (0..SERVERS).find(|n| server(*n) == order[i])).collect();
            let takes = self.connects(order[0]).0;
            self.clients[c].dials = Some((order, now + takes));
            return;
        };
        if decided > now {
            self.clients[c].dials = Some((left, decided));
            return;
        }
        if self.connects(left[0]).1 {
            let look = ConnectProbe { began: self.at(), answered: true };
            self.pool.record_probe(&server(left[0]), look);
            self.clients[c].connection = Some(Connection { server: left[0], spoke: now, drained: None });
            return;
        }
        self.pool.record_client_failure(&server(left[0]), self.at());
        if let Some(next) = left.get(1) {
            let takes = self.connects(*next).0;
            self.clients[c].dials = Some((left[1..].to_vec(), now + takes));
        }
    }

    fn exchange(&mut self, c: usize) {
        let (now, well) = (self.now, self.election <= self.now);
        let states = self.states;
        let client = &mut self.clients[c];
        if (now + c as Ms).is_multiple_of(REQUEST_EVERY) {
            client.waiting.push(now);
        }
        client.waiting.retain(|began| now - began < CLIENT_LIMIT);
        client.sent.retain(|(began, _)| now - began < CLIENT_LIMIT);
        if let Some(connection) = &mut client.connection {
            let answers = states[connection.server] == State::Healthy;
            let answered = |began: Ms| (began, (answers && well).then_some(now + ANSWER));
            if !client.waiting.is_empty() {
                self.asked[connection.server].get_or_insert(now);
            }
            client.sent.extend(client.waiting.drain(..).map(answered));
            let before = client.sent.len();
            client.sent.retain(|(_, answer)| !(answers && answer.is_some_and(|at| at <= now)));
            if client.sent.len() < before {
                connection.spoke = now;
                self.asked[connection.server] = None;
                self.pool.record_traffic(&server(connection.server), At::from_millis(now));
                client.success = now;
            }
        }
        client.gap = client.gap.max(now - client.success);
    }

    fn step(&mut self) {
        (0..SERVERS).for_each(|n| self.probe(n));
        for c in 0..CLIENTS {
            self.judge(c);
            self.dial(c);
            self.exchange(c);
        }
        self.now += 1;
    }

    /// The longest gap of any client while `faults` hit random servers one after the other.
    fn run(&mut self, faults: &[State], election: Ms) -> Ms {
        for fault in faults {
            let begins = FAULT_EVERY / 2 + self.dice.below(FAULT_EVERY / 4);
            (0..begins).for_each(|_| self.step());
            let victim = self.dice.below(SERVERS as u64) as usize;
            self.states[victim] = *fault;
            self.election = self.now + election;
            (0..FAULT_LASTS).for_each(|_| self.step());
            self.states[victim] = State::Healthy;
        }
        (0..FAULT_EVERY).for_each(|_| self.step());
        self.clients.iter().map(|c| c.gap).max().unwrap_or(0)
    }
}

#[test]
fn a_lost_server_interrupts_new_requests_for_less_than_a_second() {
    // Clients of a server without etcd wait for `PATIENCE`, one interval of requests for readiness, and the
    // drain.
    for (what, fault, election, limit) in [
        ("nothing", State::Healthy, 0, 40),
        ("killed, not the leader of etcd", State::Killed, 0, 60),
        ("silent, not the leader of etcd", State::Silent, 0, 650),
        ("killed, the leader of etcd", State::Killed, 700, 800),
        ("silent, the leader of etcd", State::Silent, 700, 1_000),
        ("its etcd is gone", State::NoEtcd, 0, 3_500),
    ] {
        let mut worst = 0;
        for seed in 0..10 {
            let mut world = World::new(seed);
            let gap = world.run(&[fault; 3], election);
            assert!(gap < limit, "{what}, seed {seed}: {gap} ms");
            assert_eq!(world.needless, 0, "{what}, seed {seed}: connections to well servers were ended");
            worst = worst.max(gap);
        }
        println!("{what}: at most {worst} ms without a success");
    }
}

#[test]
fn servers_are_left_alone_while_all_is_well() {
    let mut world = World::new(1);
    (0..FAULT_EVERY).for_each(|_| world.step());
    let before = world.probes;
    (0..60_000).for_each(|_| world.step());
    let each = (world.probes - before) / SERVERS;
    // Under a steady load of requests: one for readiness every five seconds, and a connection every thirty.
    assert!((12..=15).contains(&each), "{each} probes of each server in a minute");
}

#[test]
fn faults_of_all_kinds_end_no_connection_to_a_well_server() {
    for seed in 100..110 {
        let mut world = World::new(seed);
        let faults: Vec<State> = (0..6)
            .map(|_| {
                [State::Killed, State::Silent, State::NoEtcd, State::Healthy][world.dice.below(4) as usize]
            })
            .collect();
        let election = world.dice.below(1_900);
        let gap = world.run(&faults, election);
        assert!(gap < 4_500, "seed {seed}: {gap} ms, {faults:?}");
        assert_eq!(world.needless, 0, "seed {seed}: {faults:?}");
    }
}
