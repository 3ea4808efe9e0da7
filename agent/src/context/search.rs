//! What a member without a leader has found out about the rest of its site, and what follows for people.
//!
//! A member that was off for long may know none of the site's machines any more. To itself, it looks like the survivor of a
//! lost majority, but a recovery there would split the site. So it first looks for the others (`membership::knock::member`).

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use qb_model::NodeId;
use qb_model::state::SiteState;
use qb_model::waiting::WaitingOn;
use tokio::sync::watch;

use super::config::STATE;

/// A file in the state directory in which an administrator lists IP addresses of members, one on each line.
pub const PEERS_FILE: &str = "peers";
/// Most addresses that are kept from relays, and as many from machines that knock here.
const MAX_HINTS: usize = 8;
/// How long relays get to answer before a search counts as complete.
const RELAY_ANSWER: Duration = Duration::from_secs(5);
/// The command that makes a machine a new node.
const RESET: &str = "systemctl stop qb-agent qb-exec && qb-agent identity reset && systemctl start qb-agent";

/// Voters that have signed a newer state than this node has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Successors {
    /// Epoch and log index of that state.
    pub position: (u64, u64),
    /// The voters.
    pub voters: Vec<NodeId>,
}

/// Epoch and log index of a state.
pub fn position(state: &SiteState) -> (u64, u64) {
    (state.epoch(), state.applied())
}

/// A machine that this node does not know, and that says it belongs to this site. The stronger evidence sorts last.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sighting {
    /// Nothing proves it, so anybody may have caused it.
    Unverified {
        /// The machine's address.
        at: IpAddr,
        /// What is missing, as a clause.
        why: String,
    },
    /// It has shown that voters signed a newer state than this node has.
    Newer {
        /// Whether it is one of those voters. Anybody can replay their proof.
        is_voter: bool,
        /// The machine's address.
        at: IpAddr,
    },
}

/// What explains that a member has no leader, other than a majority that it saw fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// It was revoked.
    Revoked,
    /// A relay says so, by an order that this node cannot verify.
    SaidRevoked,
    /// It has seen other machines of the site.
    Seen(Sighting),
    /// It has had no leader since its start, and has not asked everywhere yet.
    Looking,
    /// It has had no leader since its start, and has found no machine that it does not know.
    Nothing,
}

impl Finding {
    /// The cause, as a clause.
    pub fn cause(&self) -> String {
        match self {
            Self::Revoked => "this node was revoked, so it is no longer a member".to_owned(),
            Self::SaidRevoked => {
                "a relay says that this node was revoked, by an order that the node cannot verify".to_owned()
            }
            Self::Seen(Sighting::Newer { at, .. }) => {
                format!("this node's copy of the site is outdated, and the machine at {at} has a newer one")
            }
            Self::Seen(Sighting::Unverified { at, why }) => {
                format!(
                    "this node cannot verify the machine at {at}, which seems to belong to the site ({why})"
                )
            }
            Self::Looking => {
                "this node has just started, and is still looking for the other members".to_owned()
            }
            Self::Nothing => "this node has found no leader since it started".to_owned(),
        }
    }

    /// Cause and remedy, for the log and for the site's status.
    fn text(&self) -> String {
        let remedy = match self {
            Self::Revoked => "To join as a new node, it needs a new identity".to_owned(),
            Self::SaidRevoked => {
                "If the site does not list it any more, run `qb-agent identity reset` here, and authorize it as a new node".to_owned()
            }
            Self::Seen(Sighting::Newer { .. }) => {
                "It catches up by itself if it reaches the present voters on the mesh port".to_owned()
            }
            Self::Seen(Sighting::Unverified { .. }) => {
                "If the site works there and this lasts, revoke this node there unless it is gone, run \
                `qb-agent identity reset` here, and authorize it as a new node"
                    .to_owned()
            }
            Self::Looking => "That usually takes less than a minute".to_owned(),
            Self::Nothing => format!(
                "If the site runs on machines that were added while this one was off, a recovery would split it: \
                name one of them here instead, with `echo ADDRESS >>{STATE}/{PEERS_FILE}`"
            ),
        };
        format!("{}. {remedy}", self.cause())
    }

    /// What to do instead of a recovery or a restore at this node; `None` if nothing speaks against one. With `force`, only
    /// signed evidence does, so that no stranger can prevent a recovery.
    pub fn instead_of_recovery(&self, force: bool) -> Option<String> {
        let anyway = "if the site's other machines are really lost, add --force";
        match self {
            Self::Revoked => Some("connect to a member of the site with --door".to_owned()),
            Self::Seen(Sighting::Newer { at, is_voter }) if *is_voter || !force => Some(status_at(*at)),
            Self::Seen(Sighting::Unverified { at, .. }) if !force => {
                Some(format!("check that machine with `{}`; {anyway}", status_at(*at)))
            }
            Self::SaidRevoked if !force => Some(format!("check the site through its relay; {anyway}")),
            Self::Looking if !force => Some(format!("wait a minute and try again; {anyway}")),
            _ => None,
        }
    }

    /// Corrects the site's wait for a leader, as the machine `host` shows it.
    pub fn explain(&self, waits: &mut WaitingOn, host: &str) {
        let WaitingOn { code, subject, since, .. } = &*waits;
        let text = format!("waits for a leader: {}", self.text());
        *waits = match self {
            Self::Nothing => WaitingOn { text: format!("{}; {}", waits.text, self.text()), ..waits.clone() },
            Self::Looking | Self::Seen(Sighting::Newer { .. }) => {
                WaitingOn::itself(code, subject, text, *since)
            }
            Self::Seen(Sighting::Unverified { at, .. }) => {
                WaitingOn::person(code, subject, text, *since, ("operator", status_at(*at)))
            }
            Self::SaidRevoked => {
                WaitingOn::person(code, subject, text, *since, ("operator", "qb node list".to_owned()))
            }
            Self::Revoked => WaitingOn::person(code, subject, text, *since, ("operator", RESET.to_owned()))
                .on_machine(host),
        };
    }
}

fn status_at(address: IpAddr) -> String {
    format!("qb --door https://{} site status", std::net::SocketAddr::new(address, 8443))
}

#[derive(Default)]
struct Inner {
    had_leader: bool,
    has_knocked: bool,
    relays_asked: Option<Instant>,
    /// What the last round of knocks has seen, and the one that runs.
    rounds: [Option<Sighting>; 2],
    /// Addresses of unknown voters, by the last answer of a relay.
    from_relay: Vec<IpAddr>,
    relay_says_revoked: bool,
    /// Addresses of unknown machines that knocked here, the latest first.
    knockers: VecDeque<IpAddr>,
    successors: Option<Successors>,
    logged: Option<Finding>,
}

/// The state of this node's search. It is kept in memory only: after a start, the node looks again.
#[derive(Default)]
pub struct Search {
    inner: Mutex<Inner>,
    changed: watch::Sender<()>,
}

impl Search {
    /// Wakes the receiver when newer voters were verified.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// The verified voters of a newer state than `state`. They count as members until this node has caught up.
    pub fn successors(&self, state: &SiteState) -> Vec<NodeId> {
        let inner = self.inner.lock();
        let newer = inner.successors.iter().filter(|found| found.position > position(state));
        newer
            .flat_map(|found| &found.voters)
            .filter(|v| !state.tombstones().contains_key(v))
            .copied()
            .collect()
    }

    /// Records verified voters that the machine `listener` has shown `at` an address. An older proof does not replace a newer one.
    pub fn record_successors(&self, at: IpAddr, listener: NodeId, found: Successors) {
        self.record(Sighting::Newer { is_voter: found.voters.contains(&listener), at });
        let mut inner = self.inner.lock();
        if inner.successors.as_ref().is_none_or(|known| known.position < found.position) {
            inner.successors = Some(found);
            self.changed.send_replace(());
        }
    }

    /// Records what a knock has found. It counts until a whole round of knocks has not found it again.
    pub fn record(&self, sighting: Sighting) {
        let mut inner = self.inner.lock();
        inner.rounds[1] = inner.rounds[1].take().max(Some(sighting));
    }

    /// Records that this node has knocked at all addresses that it knows.
    pub fn end_round(&self) {
        let mut inner = self.inner.lock();
        (inner.rounds, inner.has_knocked) = ([inner.rounds[1].take(), None], true);
    }

    /// Records that this node has a leader. If it is connected to others too, it has nothing to look for.
    pub fn record_leader(&self, is_connected: bool) {
        let mut inner = self.inner.lock();
        inner.had_leader = true;
        if is_connected {
            *inner = Inner { had_leader: true, successors: inner.successors.take(), ..Inner::default() };
        }
    }

    /// Records that the relays are being asked for the addresses of members.
    pub fn record_relays_asked(&self) {
        self.inner.lock().relays_asked.get_or_insert_with(Instant::now);
    }

    /// Records where a relay says that voters are which this node does not know.
    pub fn record_relay_answer(&self, addresses: impl Iterator<Item = IpAddr>) {
        self.inner.lock().from_relay = addresses.take(MAX_HINTS).collect();
    }

    /// Records that a relay says this node was revoked, by an order that the node cannot verify.
    pub fn record_relay_revocation(&self) {
        self.inner.lock().relay_says_revoked = true;
    }

    /// Records where an unknown machine that knocked here says it is. Members knock at a node that refuses them.
    pub fn record_knocker(&self, address: IpAddr) {
        let knockers = &mut self.inner.lock().knockers;
        knockers.retain(|known| *known != address);
        knockers.push_front(address);
        knockers.truncate(MAX_HINTS);
    }

    /// Addresses at which members may be that this node does not know. Nothing about them is verified.
    pub fn hints(&self) -> Vec<IpAddr> {
        let inner = self.inner.lock();
        inner.from_relay.iter().chain(&inner.knockers).copied().collect()
    }

    /// What a member has found; `None` if it has had a leader and seen no stranger since.
    pub(super) fn finding(&self, state: &SiteState, is_led: bool) -> Option<Finding> {
        let inner = self.inner.lock();
        let is_behind = inner.successors.as_ref().is_some_and(|found| found.position > position(state));
        let at_ports =
            inner.rounds.iter().flatten().filter(|seen| is_behind || !matches!(seen, Sighting::Newer { .. }));
        let at_relay =
            inner.from_relay.first().filter(|_| inner.successors.is_none()).map(|at| Sighting::Unverified {
                at: *at,
                why: "a relay names it as a voter, but it has not answered on the knock port".to_owned(),
            });
        if let Some(seen) = at_ports.max().cloned().or(at_relay) {
            return Some(Finding::Seen(seen));
        }
        if inner.relay_says_revoked {
            return Some(Finding::SaidRevoked);
        }
        if inner.had_leader || is_led || state.nodes().len() < 2 {
            return None;
        }
        let relays_answered = state.trust().relays().is_empty()
            || inner.relays_asked.is_some_and(|at| at.elapsed() >= RELAY_ANSWER);
        Some(if inner.has_knocked && relays_answered { Finding::Nothing } else { Finding::Looking })
    }

    /// Logs a finding, unless the last message said the same about any address.
    pub(super) fn log(&self, found: Finding) {
        let is_new = match (self.inner.lock().logged.replace(found.clone()), &found) {
            (Some(Finding::Seen(Sighting::Newer { .. })), Finding::Seen(Sighting::Newer { .. })) => false,
            (
                Some(Finding::Seen(Sighting::Unverified { why: before, .. })),
                Finding::Seen(Sighting::Unverified { why, .. }),
            ) => before != *why,
            (before, _) => before.as_ref() != Some(&found),
        };
        if is_new {
            tracing::warn!("{}", found.text());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_signed_evidence_prevents_a_forced_recovery() {
        let at = IpAddr::from([10, 0, 0, 7]);
        for (finding, refused) in [
            (Finding::Revoked, [true, true]),
            (Finding::Seen(Sighting::Newer { is_voter: true, at }), [true, true]),
            (Finding::Seen(Sighting::Newer { is_voter: false, at }), [true, false]),
            (Finding::Seen(Sighting::Unverified { at, why: String::new() }), [true, false]),
            (Finding::SaidRevoked, [true, false]),
            (Finding::Looking, [true, false]),
            (Finding::Nothing, [false, false]),
        ] {
            assert_eq!(
                [false, true].map(|force| finding.instead_of_recovery(force).is_some()),
                refused,
                "{finding:?}"
            );
        }
    }
}
