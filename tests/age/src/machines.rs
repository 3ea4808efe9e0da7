//! A site's five machines. They reboot every week, which costs one voter its seat, and each is replaced after two years.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use qb_agent::messages::Admit;
use qb_agent::site::attestation::roster;
use qb_model::action::{Action, AuthorizedNode, RevokeMode};
use qb_model::assignment::NodeResult;
use qb_model::attest::{KEPT_CHANGES, KeySignature, Link, countersigners};
use qb_model::command::Command;
use qb_model::dsse::{Purpose, Signer as _};
use qb_model::key::Signature;
use qb_model::statement::{NodeCommand, SealKeyRecord, Statement as _};
use qb_model::{Digest, HostName, Millis, NodeId, SealKey};
use qb_tests::age::MACHINE;

use crate::calendar::{Day, Every};
use crate::chance::Key;
use crate::replica::Replica;
use crate::staff::Person;

/// Machines of a site.
const MACHINES: usize = 5;

/// A member.
pub(crate) struct Machine {
    /// Its node key.
    pub(crate) key: Key,
    host: HostName,
    /// How often its agent has started.
    pub(crate) starts: u64,
    /// Its commands since then.
    sent: u64,
    /// What it was told when it was let in.
    pub(crate) admit: Option<Admit>,
}

impl Machine {
    /// How an order names it.
    pub(crate) fn authorized(&self) -> AuthorizedNode {
        AuthorizedNode { node: self.key.node(), host: self.host.clone(), knock: Digest(self.key.public().0) }
    }
}

impl Replica {
    fn service_life(&self, place: usize) -> Every {
        self.calendar.every(730, 100 + 146 * place as u64)
    }

    /// The last machine at place 0 is the one that tests start.
    fn machine(&mut self, place: usize, is_last: bool) -> Result<Machine> {
        let key = self.chance.key();
        let host =
            if place == 0 && is_last { MACHINE.to_owned() } else { format!("m{}", self.state.applied()) };
        Ok(Machine { key, host: host.parse()?, starts: 1, sent: 0, admit: None })
    }

    /// The machine that a place has on the first day.
    pub(crate) fn first_machine(&mut self, place: usize) -> Result<Machine> {
        self.machine(place, !self.calendar.has(self.service_life(place)))
    }

    /// Whether a machine has a seat.
    pub(crate) fn votes(&self, machine: &Machine) -> bool {
        self.state.node(&machine.key.node()).is_some_and(|node| node.seat.is_some())
    }

    fn seated(&self) -> BTreeSet<NodeId> {
        self.state.seats().values().map(|seat| seat.node).collect()
    }

    /// Adds the other machines to the one on which the site was founded. Three vote.
    pub(crate) fn grow(&mut self, first: Machine, owner: &Person) -> Result<()> {
        self.welcome(first)?;
        for place in 1..MACHINES {
            let machine = self.first_machine(place)?;
            self.authorize(machine, owner)?;
        }
        self.change_voters(&self.machines.iter().take(3).map(|machine| machine.key.node()).collect())
    }

    fn authorize(&mut self, machine: Machine, owner: &Person) -> Result<()> {
        self.order(owner, Action::NodeAuthorize { nodes: vec![machine.authorized()] })?;
        self.welcome(machine)
    }

    /// An authorized machine gets its admission, and announces its address.
    fn welcome(&mut self, mut machine: Machine) -> Result<()> {
        let (state, node) = (&self.state, machine.key.node());
        let authorized = state.node(&node).and_then(|record| state.intents().get(&record.authorized.digest));
        let live = authorized.context("the state lacks a machine's authorization")?;
        machine.admit = Some(Admit {
            envelope: live.envelope.clone(),
            index: live.cites.index,
            trust_log: state.trust().log().to_vec(),
            members: Vec::new(),
            voters: Vec::new(),
        });
        let (key, not_after) = (SealKey(self.chance.bytes()), Millis(u64::from(u32::MAX) * 1_000));
        let seal = SealKeyRecord { v: 1, site: state.site(), node, key, seq: 1, not_after };
        let seal_key = seal.sign(&*machine.key.secret).to_bytes();
        // No agent ever listens in this network.
        let address = format!("127.251.255.{}", 1 + self.chance.below(250));
        self.machines.push(machine);
        self.report(self.machines.len() - 1, &NodeResult::Hello { seal_key, address })
    }

    /// Applies a command of the machine at this place.
    pub(crate) fn report(&mut self, place: usize, result: &NodeResult) -> Result<()> {
        let machine = &mut self.machines[place];
        machine.sent += 1;
        let command = NodeCommand {
            v: 1,
            site: self.state.site(),
            epoch: self.state.epoch(),
            node: machine.key.node(),
            incarnation: machine.starts,
            sequence: machine.sent,
            assignment: Digest([0; 32]),
            stage: 0,
            result: postcard::to_vec(result)?,
        };
        let signed = command.sign(&*machine.key.secret).to_bytes();
        self.apply(&Command::Node(signed)).context("a machine's command")
    }

    /// Gives the seats to these machines, and has the previous voters sign that.
    fn change_voters(&mut self, voters: &BTreeSet<NodeId>) -> Result<()> {
        for node in voters.difference(&self.seated()) {
            self.apply(&Command::Seat(*node)).context("a new seat")?;
        }
        let seats = self.state.seats().iter().filter(|(_, seat)| !voters.contains(&seat.node));
        for seat in Vec::from_iter(seats.map(|(id, _)| *id)) {
            self.apply(&Command::Unseat(seat)).context("the end of a seat")?;
        }
        let before = self.voters.chain().context("there is no chain of voters")?;
        let body = before.set.link_to(voters).to_body();
        let sign = |machine: &Machine| KeySignature {
            key: machine.key.public(),
            sig: Signature(machine.key.secret.sign(Purpose::Voters, &body)),
        };
        let signers = self.machines.iter().filter(|machine| before.set.nodes.contains(&machine.key.node()));
        let mut link = Link { signatures: signers.map(sign).collect(), body: body.clone() };
        let shortens = before.set.seq >= KEPT_CHANGES;
        if shortens {
            let member = |node: &NodeId| self.machines.iter().find(|machine| machine.key.node() == *node);
            let former = countersigners(&before.sets, &link, |node| member(node).is_some());
            link.signatures.extend(former.iter().filter_map(member).map(sign));
        }
        let roster = roster(&self.state, &Vec::from_iter(voters.iter().copied()), &before.chain.roster);
        self.voters.append(link, roster, shortens).map(drop).context("a change of voters")
    }

    /// Today's reboots and replacements. `on_new` runs when a new machine has its place, before the old one is revoked.
    pub(crate) fn maintain(
        &mut self,
        day: Day,
        owner: &Person,
        mut on_new: impl FnMut(&mut Self, usize) -> Result<()>,
    ) -> Result<()> {
        if day.is_due(self.calendar.every(7, 3)) {
            self.reboot()?;
        }
        for place in 0..MACHINES {
            if !day.is_due(self.service_life(place)) {
                continue;
            }
            let machine = self.machine(place, day.is_last(self.service_life(place)))?;
            let (old, new, mut voters) = (self.machines[place].key.node(), machine.key.node(), self.seated());
            self.authorize(machine, owner)?;
            if voters.remove(&old) {
                voters.insert(new);
                self.change_voters(&voters)?;
            }
            self.machines.swap_remove(place);
            on_new(self, place)?;
            self.order(owner, Action::NodeRevoke { node: old, then: RevokeMode::Wipe })?;
        }
        Ok(())
    }

    fn reboot(&mut self) -> Result<()> {
        for machine in &mut self.machines {
            (machine.starts, machine.sent) = (machine.starts + 1, 0);
        }
        let seated = self.seated();
        let (mut voters, others): (Vec<_>, Vec<_>) =
            self.machines.iter().map(|machine| machine.key.node()).partition(|node| seated.contains(node));
        let slow = self.chance.below(voters.len());
        voters[slow] = others[self.chance.below(others.len())];
        self.change_voters(&BTreeSet::from_iter(voters))
    }

    /// Revokes all machines but one. Tests add their own, which join as new hardware would.
    pub(crate) fn shrink(&mut self, owner: &Person) -> Result<()> {
        self.change_voters(&BTreeSet::from([self.machines[0].key.node()]))?;
        for machine in self.machines.split_off(1) {
            self.order(owner, Action::NodeRevoke { node: machine.key.node(), then: RevokeMode::Wipe })?;
        }
        Ok(())
    }
}
