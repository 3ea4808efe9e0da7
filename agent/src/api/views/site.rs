//! The site as the API shows it (`qb site status`).

use qb_model::state::NodePhase;
use qb_model::waiting::WaitingOn;
use qb_model::{Millis, PublicKey};
use qb_portal::view::{Counts, DoorView, LinkView, RelayView, SiteView, VoterView};

use super::{SiteData, upgrades};
use crate::context::config::STATE;
use crate::context::search::PEERS_FILE;
use crate::context::text::words_of;

/// Maximum age of a report whose links to relays count, in milliseconds: three reports.
const LINK_MS: u64 = 3_000;

impl SiteData<'_> {
    /// The view of the site, with the node that answers.
    pub fn site(&self, door: DoorView) -> SiteView {
        let state = self.state;
        let voters: Vec<VoterView> = self
            .raft
            .voters
            .iter()
            .map(|(id, node)| VoterView {
                node: *node,
                host: self.host(node),
                raft_id: id.0,
                leader: self.raft.leader == Some(*node),
                connected: *node == door.node || self.connected.contains(node),
            })
            .collect();
        let alive = voters.iter().filter(|v| v.connected).count();
        let quorum = voters.len() / 2 + 1;
        // While voters change, majorities of the old and of the new ones are needed.
        let may_fail = if self.raft.joint { 0 } else { alive.saturating_sub(quorum) };
        let mut waiting_on: Vec<WaitingOn> = self.nodes().into_iter().filter_map(|n| n.waiting_on).collect();
        waiting_on.extend(self.clusters().into_iter().filter_map(|c| c.waiting_on));
        waiting_on.extend(self.leaderless(alive, &voters));
        let agent_upgrade = upgrades::of_site(self);
        waiting_on.extend(agent_upgrade.as_ref().and_then(|u| u.waiting_on.clone()));
        waiting_on.sort_by_key(|w| {
            (w.code != "site.leader", w.clears != qb_model::waiting::Clears::Person, w.since)
        });
        SiteView {
            v: 1,
            id: state.site(),
            words: words_of(&state.site().0.0),
            name: state.name().clone(),
            founded: state.founded(),
            trust: if state.trust().is_provisional() { "provisional" } else { "settled" }.to_owned(),
            trusts_portal: state.trust().trusts_portal(),
            door,
            head: self.head(),
            may_fail: may_fail as u32,
            relays: self.relays(),
            voters,
            leader: self.raft.leader,
            term: self.raft.term,
            counts: self.counts(),
            clusters: state.clusters().len() as u32,
            agent_upgrade,
            waiting_on,
        }
    }

    /// The relays, with the nodes that report a link.
    fn relays(&self) -> Vec<RelayView> {
        let fresh = |entry: &&qb_model::board::ReceivedReport| self.now.since(entry.at) <= LINK_MS;
        let holds = |key: &PublicKey| {
            let linked = self.board.iter().filter(fresh).filter(|entry| entry.report.uplinks.contains(key));
            let link = |entry: &qb_model::board::ReceivedReport| {
                let (node, agent) = (entry.report.node, entry.report.facts.agent.clone());
                LinkView { node, host: self.host(&node), agent: Some(agent) }
            };
            linked.map(link).collect::<Vec<_>>()
        };
        let relays = self.state.trust().relays().iter();
        relays
            .map(|(key, relay)| RelayView { url: relay.url.clone(), key: *key, links: holds(key) })
            .collect()
    }

    /// Reports that the site has no leader, or no majority of voters.
    fn leaderless(&self, alive: usize, all: &[VoterView]) -> Option<WaitingOn> {
        let voters = all.len();
        let quorum = voters / 2 + 1;
        if !self.state.founded() || (self.raft.leader.is_some() && alive >= quorum) || voters == 0 {
            return None;
        }
        let text =
            format!("waits for a leader: {alive} of {voters} voters answer, and a quorum needs {quorum}");
        let name = self.state.name().as_str();
        if alive < quorum
            && let (Some(new), Some(missing)) = (
                self.new_address(),
                all.iter().filter(|voter| !voter.connected).find_map(|voter| self.state.node(&voter.node)),
            )
        {
            let text = format!(
                "{text}. A member has the new address {new}, which the others find only by multicast, by a relay or \
                by this command. Only if they are permanently lost, use `qb site recover`"
            );
            let remedy = ("operator", format!("echo {new} >>{STATE}/{PEERS_FILE}"));
            let waits = WaitingOn::person("site.leader", name, text, self.majority_lost(all), remedy);
            return Some(waits.on_machine(missing.host.as_str()));
        }
        Some(if alive < quorum {
            WaitingOn::person(
                "site.leader",
                name,
                text,
                self.majority_lost(all),
                ("owner", "qb site recover".to_owned()),
            )
        } else {
            WaitingOn::itself("site.leader", name, text, self.now)
        })
    }

    /// An address that a member reports and that the site's state does not have yet.
    fn new_address(&self) -> Option<std::net::IpAddr> {
        self.board.iter().find_map(|entry| {
            let recorded = self.state.node(&entry.report.node)?.address.as_ref()?;
            entry.report.facts.addresses.first().filter(|address| *address != recorded)?.parse().ok()
        })
    }

    /// When a voter that is gone last reported. If none has since the others started, their latest start.
    fn majority_lost(&self, voters: &[VoterView]) -> Millis {
        let reports = |is_connected: bool| {
            let some = voters.iter().filter(move |voter| voter.connected == is_connected);
            some.filter_map(move |voter| self.board.get(&voter.node))
        };
        let last = reports(false).map(|entry| entry.at).max();
        last.or_else(|| reports(true).map(|entry| entry.report.started).max()).unwrap_or(self.now)
    }

    fn counts(&self) -> Counts {
        let mut counts = Counts { waiting: self.waiting.len() as u32, ..Counts::default() };
        for node in self.state.nodes().values() {
            match node.phase {
                NodePhase::Pool => counts.pool += 1,
                NodePhase::Attached { .. } => counts.attached += 1,
                NodePhase::Detaching { .. } => counts.detaching += 1,
            }
        }
        counts
    }
}
