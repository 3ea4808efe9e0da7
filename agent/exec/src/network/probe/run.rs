//! Probes all ports of all nodes at once, in one thread and without blocking on any.
//!
//! ```text
//!   start as many as descriptors allow ── events ──> results
//!        ^        nothing came for a while: those without an answer once more, at most [`TRIES`] times
//!        └────────────────────────────────┘
//! ```
//!
//! A probe counts as dropped only after a time in which no answer arrived from anybody: on a busy machine all answers
//! are late.

mod receive;

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use qb_model::preflight::{Cell, ProbeResult, Proto, Row, Served};
use rustix::io::Errno;
use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery};
use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType};
use rustix::process::{Resource, getrlimit};

use super::NONCE;
use super::sent::{Sample, Sent};
use super::target::{Asked, Prober, Target};

/// Time without any answer until unanswered probes are repeated or given up.
const QUIET: Duration = Duration::from_millis(300);
/// How often a port is probed before it counts as dropped: a healthy network may lose a packet or two.
const TRIES: u8 = 3;
/// Least and most sockets at once. They use at most half of the file descriptors of this process.
const SOCKETS: (usize, usize) = (64, 4_096);
/// Small datagrams of one run that measure losses, for all nodes together. More at once would fill the buffers of
/// responders, and look like losses.
const ECHOES: usize = 64;

/// A probe of one port.
struct Probe {
    target: usize,
    asked: Asked,
    result: Option<ProbeResult>,
    tries: u8,
    /// Its sockets: one for each try with TCP.
    slots: Vec<usize>,
    /// For UDP only.
    sent: Option<Sent>,
}

struct Slot {
    socket: OwnedFd,
    probe: usize,
    started: Instant,
}

/// A run that probes all ports of all targets once.
pub(super) struct Run<'a> {
    asker: Prober,
    targets: &'a [Option<Target>],
    probes: Vec<Probe>,
    /// The fastest answer of each target, and the fastest connection to those that do not answer.
    best: Vec<Option<Sample>>,
    connected: Vec<Option<u32>>,
    poll: Poll,
    slots: Vec<Option<Slot>>,
    free: Vec<usize>,
    /// The next probe to start.
    next: usize,
    /// Probes without a final result.
    open: usize,
    /// When the last answer arrived.
    last_answer: Instant,
}

impl<'a> Run<'a> {
    pub(super) fn new(asker: Prober, targets: &'a [Option<Target>]) -> io::Result<Self> {
        let mut secret = [0; NONCE - 4];
        getrandom::fill(&mut secret)
            .map_err(|_| io::Error::other("the system's random number generator failed"))?;
        let peers = targets.iter().flatten().count();
        let echoes = (ECHOES / peers.max(1)).clamp(1, 8) as u16;
        let mut probes = Vec::new();
        for (place, target) in targets.iter().enumerate() {
            let mut sized = false;
            for asked in target.iter().flat_map(|target| &target.ports) {
                let sent = (asked.proto == Proto::Udp).then(|| {
                    // Packet sizes and losses are measured on one port of each node.
                    let (packet, echoes) = if sized { (None, 1) } else { (Some(asker.packet), echoes) };
                    sized = true;
                    Sent::new(secret, packet, echoes)
                });
                let unasked =
                    asked.how == Served::Nothing || asked.proto == Proto::Udp && asked.how == Served::Accepts;
                let result = unasked.then_some(ProbeResult::Unasked);
                probes.push(Probe {
                    target: place,
                    asked: *asked,
                    result,
                    tries: 0,
                    slots: Vec::new(),
                    sent,
                });
            }
        }
        let open = probes.iter().filter(|probe| probe.result.is_none()).count();
        Ok(Self {
            asker,
            targets,
            probes,
            best: vec![None; targets.len()],
            connected: vec![None; targets.len()],
            poll: Poll::new()?,
            slots: Vec::new(),
            free: Vec::new(),
            next: 0,
            open,
            last_answer: Instant::now(),
        })
    }

    /// Probes until all results are known, or until `end`.
    pub(super) fn run(&mut self, end: Instant) -> io::Result<()> {
        let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 2;
        let room = usize::try_from(most).unwrap_or(usize::MAX).clamp(SOCKETS.0, SOCKETS.1);
        let mut events = Events::with_capacity(1_024);
        while self.open > 0 && Instant::now() < end {
            while self.next < self.probes.len() && self.slots.len() - self.free.len() < room {
                let probe = self.next;
                self.next += 1;
                if self.probes[probe].result.is_none() {
                    self.start(probe);
                }
            }
            let left = QUIET.saturating_sub(self.last_answer.elapsed());
            match self.poll.poll(&mut events, Some(left)) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => return Err(e),
                _ => {}
            }
            for event in &events {
                self.receive(event.token().0);
            }
            if events.is_empty() && self.last_answer.elapsed() >= QUIET {
                self.retry();
            }
        }
        Ok(())
    }

    /// Starts a probe, or repeats it.
    fn start(&mut self, probe: usize) {
        self.last_answer = Instant::now();
        self.probes[probe].tries += 1;
        let begun = match self.probes[probe].asked.proto {
            Proto::Tcp => self.start_tcp(probe),
            Proto::Udp => self.start_udp(probe),
        };
        if let Err(errno) = begun {
            self.finish(probe, failed(errno));
        }
    }

    fn socket(&self, probe: usize, kind: SocketType) -> Result<(OwnedFd, SocketAddr), Errno> {
        let Probe { target, asked, .. } = &self.probes[probe];
        // Probes are only made for existing targets.
        let target = self.targets[*target].as_ref().ok_or(Errno::INVAL)?;
        let to = SocketAddr::new(target.address, asked.port);
        let family = if to.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket =
            rustix::net::socket_with(family, kind, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC, None)?;
        // The system chooses the source address by the route. Nodes on the same machine have no route, and bind to
        // their own address.
        if self.asker.address.is_loopback() {
            rustix::net::bind(&socket, &SocketAddr::new(self.asker.address, 0))?;
        }
        Ok((socket, to))
    }

    fn start_tcp(&mut self, probe: usize) -> Result<(), Errno> {
        let (socket, to) = self.socket(probe, SocketType::STREAM)?;
        let answers = self.probes[probe].asked.how == Served::Answers;
        if answers {
            // The connection vanishes at once on both sides, so that a thousand of them leave nothing in TIME-WAIT.
            sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
        }
        match rustix::net::connect(&socket, &to) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(errno) => return Err(errno),
        }
        // Responders send first, so that only readable sockets matter.
        self.register(probe, socket, if answers { Interest::READABLE } else { Interest::WRITABLE })
    }

    fn start_udp(&mut self, probe: usize) -> Result<(), Errno> {
        if self.probes[probe].slots.is_empty() {
            let (socket, to) = self.socket(probe, SocketType::DGRAM)?;
            if to.is_ipv4() {
                // Packets must not be fragmented: the question is whether this size passes.
                sockopt::set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?;
            }
            rustix::net::connect(&socket, &to)?;
            self.register(probe, socket, Interest::READABLE)?;
        }
        let now = Instant::now();
        let Probe { slots, sent, .. } = &mut self.probes[probe];
        let slot = slots.first().and_then(|slot| self.slots[*slot].as_ref());
        let (Some(slot), Some(sent)) = (slot, sent) else { return Ok(()) };
        for request in sent.next(now) {
            match rustix::net::send(&slot.socket, &request, SendFlags::NOSIGNAL) {
                // MSGSIZE: the own link does not carry this size.
                Ok(_) | Err(Errno::MSGSIZE | Errno::AGAIN | Errno::NOBUFS) => {}
                // The answer to the previous datagram, from a closed port or from a firewall.
                Err(Errno::CONNREFUSED | Errno::HOSTUNREACH | Errno::ACCESS) => {}
                Err(errno) => return Err(errno),
            }
        }
        Ok(())
    }

    fn register(&mut self, probe: usize, socket: OwnedFd, interest: Interest) -> Result<(), Errno> {
        let place = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        let registered =
            self.poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), Token(place), interest);
        self.slots[place] = Some(Slot { socket, probe, started: Instant::now() });
        self.probes[probe].slots.push(place);
        registered.map_err(|e| Errno::from_io_error(&e).unwrap_or(Errno::IO))
    }

    fn finish(&mut self, probe: usize, result: ProbeResult) {
        self.last_answer = Instant::now();
        self.probes[probe].result.get_or_insert(result);
        self.close(probe);
    }

    /// Ends a probe.
    fn close(&mut self, probe: usize) {
        let slots = std::mem::take(&mut self.probes[probe].slots);
        for place in slots {
            self.slots[place] = None;
            self.free.push(place);
        }
        self.open = self.open.saturating_sub(1);
    }

    /// Repeats or gives up unanswered probes.
    fn retry(&mut self) {
        for probe in 0..self.next {
            if self.probes[probe].slots.is_empty() {
                continue;
            }
            if self.probes[probe].tries < TRIES {
                self.start(probe);
                continue;
            }
            let result = self.silence(probe);
            self.finish(probe, result);
        }
    }

    pub(super) fn row(self) -> Row {
        let mut row: Row = vec![Cell::default(); self.targets.len()];
        let peers = self.targets.iter().flatten().count();
        for probe in self.probes {
            let cell = &mut row[probe.target];
            // Probes that are still open at the end were not answered.
            cell.ports.push(probe.result.unwrap_or(ProbeResult::Dropped));
            let Some(sent) = probe.sent.filter(|sent| sent.size().is_some()) else { continue };
            cell.size = sent.size();
            if peers <= ECHOES / 2 {
                (cell.sent, cell.back) = sent.losses();
            }
        }
        for (cell, (best, connected)) in row.iter_mut().zip(self.best.into_iter().zip(self.connected)) {
            cell.rtt_us = best.map(|best| best.rtt_us).or(connected);
            cell.ahead_us = best.map(|best| best.ahead_us);
        }
        row
    }
}

/// The result of a probe that could not be started.
fn failed(errno: Errno) -> ProbeResult {
    match errno {
        Errno::CONNREFUSED => ProbeResult::Refused,
        _ => ProbeResult::Failed { reason: io::Error::from(errno).to_string() },
    }
}
