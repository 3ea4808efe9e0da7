//! The findings between nodes: who reaches whom on what, with which packets, how fast, and by which clock.

mod words;

use std::collections::{BTreeMap, BTreeSet};

use words::{Place, finding};

use super::identity::shared_addresses;
use super::parties::Parties;
use super::{Aim, Cell, Findings, HostCheck, Matrix, Port, ProbeResult, Proto, seen, span};
use crate::orders::action::NodeRole;

/// From this many nodes on, one finding speaks for all that failed in one way: a closed port of one node
/// among a hundred is one cause, not ninety-nine.
const FOLD: usize = 4;
/// Microseconds by which a clock may differ, and from which on certificates are not valid yet.
const CLOCK_US: (u64, u64) = (50_000, 10_000_000);
/// Longest round trip between control plane nodes, in microseconds: etcd's heartbeat interval.
const LATENCY_US: u32 = 50_000;
/// Datagrams towards a node from which on losses say something, and the share of lost ones that does: one in
/// this many.
const LOSS: (u32, u32) = (20, 10);

/// What became of one port of a pair, causes considered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome<'a> {
    /// The right node answered.
    Ok {
        /// Round trip in microseconds.
        rtt_us: u32,
    },
    /// Not asked, on purpose.
    Unasked,
    /// Another program has the port.
    Busy,
    /// One of the two did not answer the checks, or shares its address: that has a finding of its own.
    Silent,
    /// Refused.
    Refused,
    /// No answer.
    Dropped,
    /// This direction refused or dropped, the way back is open.
    OneWay {
        /// Whether it was refused.
        refused: bool,
    },
    /// Small packets pass, large ones do not.
    Mtu,
    /// Another machine answered.
    WrongHost,
    /// There is no answer on record; the system's reason, if there is one.
    Untried(Option<&'a str>),
}

impl Outcome<'_> {
    fn code(self) -> Option<&'static str> {
        Some(match self {
            Self::Refused => "NET-REFUSED",
            Self::Dropped => "NET-DROPPED",
            Self::OneWay { .. } => "NET-ONE-WAY",
            Self::Mtu => "NET-MTU",
            Self::WrongHost => "NET-WRONG-HOST",
            Self::Untried(_) => "NET-UNTRIED",
            Self::Ok { .. } | Self::Unasked | Self::Busy | Self::Silent => return None,
        })
    }
}

/// All that nodes said of one another, side by side.
#[derive(Debug)]
pub struct Picture<'a> {
    hosts: &'a [HostCheck],
    matrix: &'a Matrix,
    /// Who cannot be distinguished from another machine: what is heard from there says nothing.
    shared: BTreeSet<usize>,
    /// Whose address another one says to have as well: that another one answers there is no news.
    claimed: BTreeSet<usize>,
}

/// Who failed towards whom, by how: ports by their place among the answerer's.
type Failures<'a> = BTreeMap<(usize, usize, Outcome<'a>), BTreeSet<&'a Port>>;

impl<'a> Picture<'a> {
    /// Puts them together.
    pub fn new(hosts: &'a [HostCheck], matrix: &'a Matrix) -> Self {
        let (mut shared, mut claimed) = (BTreeSet::new(), BTreeSet::new());
        for address in shared_addresses(hosts).into_values() {
            // Whoever claims an address hides his own ways by that, and not the faults of its owner.
            shared.extend(address.claimants);
            let among = if address.owners.len() > 1 { &mut shared } else { &mut claimed };
            among.extend(address.owners);
        }
        Self { hosts, matrix, shared, claimed }
    }

    /// What became of a port: nodes by their place, the port by its place among those of the answerer.
    pub fn outcome(&self, from: usize, to: usize, port: usize) -> Outcome<'a> {
        let (Some(sender), Some(answerer)) = (self.hosts.get(from), self.hosts.get(to)) else {
            return Outcome::Unasked;
        };
        let Some(asked) = answerer.ports.get(port) else { return Outcome::Unasked };
        let same = |other: &Port| (other.proto, other.port) == (asked.proto, asked.port);
        if sender.facts.is_none()
            || answerer.facts.is_none()
            || self.shared.contains(&from)
            || self.shared.contains(&to)
        {
            return Outcome::Silent;
        }
        if !answerer.serving && answerer.busy.iter().any(|(busy, _)| same(busy)) {
            return Outcome::Busy;
        }
        let Some(cell) = self.matrix.cell(from, to) else { return Outcome::Untried(None) };
        let back = || {
            let place = sender.ports.iter().position(same);
            let cell = self.matrix.cell(to, from);
            let result = place.and_then(|place| cell?.ports.get(place));
            matches!(result, Some(ProbeResult::Ok { .. }))
        };
        match cell.ports.get(port) {
            Some(ProbeResult::Ok { .. }) if asked.proto == Proto::Udp && is_small(cell) => Outcome::Mtu,
            Some(ProbeResult::Ok { rtt_us }) => Outcome::Ok { rtt_us: *rtt_us },
            Some(ProbeResult::Unasked) => Outcome::Unasked,
            Some(ProbeResult::Refused) if back() => Outcome::OneWay { refused: true },
            Some(ProbeResult::Dropped) if back() => Outcome::OneWay { refused: false },
            Some(ProbeResult::Refused) => Outcome::Refused,
            Some(ProbeResult::Dropped) => Outcome::Dropped,
            Some(ProbeResult::WrongAnswer) if self.claimed.contains(&to) => Outcome::Silent,
            Some(ProbeResult::WrongAnswer) => Outcome::WrongHost,
            Some(ProbeResult::Failed { reason }) => Outcome::Untried(Some(reason)),
            None => Outcome::Untried(None),
        }
    }

    fn name(&self, at: usize) -> &'a str {
        self.hosts[at].host.as_str()
    }

    /// Adds the findings of all pairs.
    pub(super) fn judge(&self, aim: &Aim<'_>, out: &mut Findings) {
        let real = |at: usize| (aim.needs)(self.hosts[at].role).real;
        let mut failures = Failures::new();
        for (to, answerer) in self.hosts.iter().enumerate() {
            for (place, port) in answerer.ports.iter().enumerate() {
                let senders = (0..self.hosts.len()).filter(|from| *from != to);
                let mut failed: Vec<(usize, Outcome<'_>)> = senders
                    .map(|from| (from, self.outcome(from, to, place)))
                    .filter(|(_, outcome)| outcome.code().is_some() && (*outcome != Outcome::Mtu || real(to)))
                    .collect();
                unite(&mut failed);
                for (from, outcome) in failed {
                    failures.entry((from, to, outcome)).or_default().insert(port);
                }
            }
        }
        self.report(fold(failures), aim, out);
        if (0..self.hosts.len()).any(real) {
            self.clocks(out);
            self.latency(out);
            self.losses(out);
        }
    }

    fn report(&self, groups: Vec<Group<'a>>, aim: &Aim<'_>, out: &mut Findings) {
        let all = self.hosts.len().saturating_sub(1);
        for group in groups {
            let (from, to) = (&group.from, &group.to);
            let (sender, receiver) = (self.name(from[0]), self.name(to[0]));
            let (who, target, many) = match (from.len(), to.len()) {
                (1, 1) => (Parties::Pair(sender, receiver).to_string(), receiver, String::new()),
                (1, n) => {
                    let who = Parties::Pair(sender, &format!("{n} nodes")).to_string();
                    (who, "each of them", format!(", to {n} of {all} nodes"))
                }
                (n, _) => (
                    Parties::Pair(&format!("{n} nodes"), receiver).to_string(),
                    receiver,
                    format!(", from {n} of {all} nodes"),
                ),
            };
            let (cell, firewall) = (self.matrix.cell(from[0], to[0]), self.firewall(to[0]));
            let place = Place { who, target, many, cell, firewall, settings: aim.settings };
            finding(group.outcome, &group.ports, &place, out);
        }
    }

    /// The firewall manager that a host is known to have.
    fn firewall(&self, at: usize) -> Option<&'a str> {
        self.hosts[at].survey.as_ref()?.open.firewalls.first().map(String::as_str)
    }

    /// Cells of pairs that can be distinguished.
    fn cells(&self, to: usize) -> impl Iterator<Item = (usize, &'a Cell)> {
        let is_heard =
            move |from: &usize| *from != to && !self.shared.contains(from) && !self.shared.contains(&to);
        (0..self.hosts.len())
            .filter(is_heard)
            .filter_map(move |from| Some((from, self.matrix.cell(from, to)?)))
    }

    /// Whose clock is wrong: the one that most others see away from theirs. Of two machines nobody can say.
    fn clocks(&self, out: &mut Findings) {
        let mut is_reported = false;
        for to in 0..self.hosts.len() {
            let mut seen_by: Vec<(u64, i64, usize)> = self
                .cells(to)
                .filter_map(|(from, cell)| {
                    // Right to half of the round trip: what may be the way is not the clock.
                    let (ahead, error) = (cell.ahead_us?, i64::from(cell.rtt_us?) / 2);
                    let sure = (ahead.abs() - error).max(0);
                    Some((sure.unsigned_abs(), ahead, from))
                })
                .collect();
            seen_by.sort_unstable();
            let Some((sure, ahead, from)) = seen_by.get(seen_by.len().saturating_sub(1) / 2).copied() else {
                continue;
            };
            if sure <= CLOCK_US.0 || is_reported && self.hosts.len() == 2 {
                continue;
            }
            is_reported = true;
            let (name, by) = (self.name(to), span(ahead.unsigned_abs()));
            let word = if ahead > 0 { "ahead" } else { "behind" };
            let (who, text) = if self.hosts.len() == 2 {
                (
                    Parties::Pair(self.name(from), name).to_string(),
                    format!("the clock of {name} is {by} {word}"),
                )
            } else {
                (name.to_owned(), format!("has a clock that is {by} {word}, compared with the other nodes"))
            };
            let remedy =
                format!("on {name}: timedatectl set-ntp true; with chrony, also run `chronyc makestep`");
            let seen = seen(format!("{by} {word}"), format!("within {}", span(CLOCK_US.0)));
            out.add("NET-CLOCK", &who, text, seen, remedy);
            out.only_warn_if(sure <= CLOCK_US.1);
        }
    }

    fn latency(&self, out: &mut Findings) {
        let is_control = |at: &usize| self.hosts[*at].role == NodeRole::ControlPlane;
        for to in (0..self.hosts.len()).filter(is_control) {
            for (from, cell) in self.cells(to).filter(|(from, _)| *from < to && is_control(from)) {
                let back = self.matrix.cell(to, from).and_then(|cell| cell.rtt_us);
                let Some(rtt) = cell.rtt_us.into_iter().chain(back).min().filter(|rtt| *rtt > LATENCY_US)
                else {
                    continue;
                };
                let (rtt, most) = (span(rtt.into()), span(LATENCY_US.into()));
                let who = Parties::Pair(self.name(from), self.name(to)).to_string();
                let text = format!("a round trip takes {rtt}, but etcd needs less than {most}");
                let remedy = "choose control plane nodes that are near one another: qb cluster attach NAME --control-plane NODES".to_owned();
                out.add("NET-LATENCY", &who, text, seen(rtt, format!("under {most}")), remedy);
            }
        }
    }

    fn losses(&self, out: &mut Findings) {
        for to in 0..self.hosts.len() {
            // Who answers nothing at all has a finding of its own.
            let cells = self.cells(to).filter(|(_, cell)| cell.back > 0);
            let (sent, back) = cells.fold((0, 0), |(sent, back), (_, cell)| {
                (sent + u32::from(cell.sent), back + u32::from(cell.back.min(cell.sent)))
            });
            let lost = sent - back;
            if sent < LOSS.0 || lost * LOSS.1 < sent {
                continue;
            }
            let text = format!("lost {lost} of {sent} packets that others sent to it");
            let name = self.name(to);
            let remedy =
                format!("check its cable, switch port and error counters: qb node run-check {name} links");
            out.add("NET-LOSS", name, text, seen(format!("{lost} of {sent} lost"), "none lost"), remedy);
        }
    }
}

fn is_small(cell: &Cell) -> bool {
    cell.size.is_some_and(|size| size.passed < size.wanted)
}

/// A port that is closed to many is closed, whether or not the way back is open to some of them: all get the word
/// that most of them have.
fn unite(failed: &mut [(usize, Outcome<'_>)]) {
    for (refused, plain) in [(true, Outcome::Refused), (false, Outcome::Dropped)] {
        let one_way = Outcome::OneWay { refused };
        let count = |wanted| failed.iter().filter(|(_, outcome)| *outcome == wanted).count();
        let (back, closed) = (count(one_way), count(plain));
        if back + closed < FOLD || back == 0 || closed == 0 {
            continue;
        }
        let most = if back > closed { one_way } else { plain };
        for (_, outcome) in failed.iter_mut().filter(|(_, outcome)| [one_way, plain].contains(outcome)) {
            *outcome = most;
        }
    }
}

/// Failures with one cause.
struct Group<'a> {
    outcome: Outcome<'a>,
    from: Vec<usize>,
    to: Vec<usize>,
    ports: Vec<&'a Port>,
}

/// Puts together what has one cause: ports of a pair that failed alike, then many senders towards one node,
/// then one sender towards many.
fn fold(failures: Failures<'_>) -> Vec<Group<'_>> {
    let mut by_answerer: BTreeMap<(usize, Outcome<'_>, Vec<&Port>), Vec<usize>> = BTreeMap::new();
    for ((from, to, outcome), ports) in failures {
        by_answerer.entry((to, outcome, ports.into_iter().collect())).or_default().push(from);
    }
    let mut groups = Vec::new();
    let mut by_sender: BTreeMap<(usize, Outcome<'_>, Vec<&Port>), Vec<usize>> = BTreeMap::new();
    for ((to, outcome, ports), from) in by_answerer {
        if from.len() >= FOLD {
            groups.push(Group { outcome, from, to: vec![to], ports });
            continue;
        }
        for from in from {
            by_sender.entry((from, outcome, ports.clone())).or_default().push(to);
        }
    }
    for ((from, outcome, ports), to) in by_sender {
        if to.len() >= FOLD {
            groups.push(Group { outcome, from: vec![from], to, ports });
            continue;
        }
        groups.extend(to.into_iter().map(|to| Group {
            outcome,
            from: vec![from],
            to: vec![to],
            ports: ports.clone(),
        }));
    }
    groups
}
