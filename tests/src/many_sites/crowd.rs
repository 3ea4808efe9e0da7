//! Played sites that join a fleet at a relay of the caller's.

use std::sync::Arc;

use anyhow::{Result, ensure};
use qb_link::{DialConfig, OuterTls};
use qb_model::action::{Action, FleetLimits, Label};
use qb_model::charter::CharterRelay;
use qb_model::fleet::entry::ListedSite;
use qb_model::fleet::log::FleetLog;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;

use super::machine::Machine;
use super::played::{Network, Played};
use super::{Member as _, region};
use crate::relay::Door;

/// The sites `site-0000` and so on. They stay connected until this is dropped.
pub struct Crowd {
    relay: CharterRelay,
    founded: Vec<(ListedSite, Machine)>,
    joined: Vec<Played>,
    runtime: Runtime,
}

impl Crowd {
    /// Founds sites that trust a relay.
    ///
    /// # Errors
    /// The state machine refuses, or this process may not open enough files.
    pub fn found(count: usize, relay: &CharterRelay) -> Result<Self> {
        let most = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?;
        let founded = (0..count).map(|number| found(number, relay.clone())).collect::<Result<_>>()?;
        Ok(Self { relay: relay.clone(), founded, joined: Vec::new(), runtime: Runtime::new()? })
    }

    /// What the fleet log must list before they join.
    pub fn listed(&self) -> Vec<ListedSite> {
        self.founded.iter().map(|(listed, _)| listed.clone()).collect()
    }

    /// Lets them join at the head of `log`, registers them to `org`, and connects them.
    ///
    /// # Errors
    /// The relay refuses.
    pub fn join(&mut self, log: &FleetLog, door: &Door, org: &str) -> Result<()> {
        let network = Arc::new(Network {
            runtime: self.runtime.handle().clone(),
            dial: DialConfig { url: self.relay.url.clone(), proxy: None, outer: OuterTls::Any },
            relay: self.relay.key,
            attacker: Arc::default(),
            cores: tokio::sync::Semaphore::new(std::thread::available_parallelism()?.get()),
        });
        for site in self.founded.drain(..) {
            self.joined.push(join(site, log, (door, org), &network)?);
        }
        Ok(())
    }
}

/// Founds the played site with this number.
pub(super) fn found(number: usize, relay: CharterRelay) -> Result<(ListedSite, Machine)> {
    let name = format!("site-{number:04}").parse()?;
    let machine = Machine::found(&name, relay)?;
    let labels = vec![Label { key: "region".into(), value: region(number).into() }];
    Ok((ListedSite { site: machine.state.site(), name, labels }, machine))
}

/// Lets a listed site join, registers it to an org, and connects it.
pub(super) fn join(
    (listed, mut machine): (ListedSite, Machine),
    log: &FleetLog,
    (door, org): (&Door, &str),
    network: &Arc<Network>,
) -> Result<Played> {
    let register = Action::RelayRegister { org: org.parse()?, key: network.relay };
    let registration = machine.join(log.join(listed.labels, FleetLimits::default()), register)?;
    let answer = door.post("/v1/register", &registration)?;
    ensure!(answer.status == 201, "{} is not registered: {}", listed.name, answer.text("detail"));
    let mut member = Played::new(machine, network.clone());
    member.connect()?;
    Ok(member)
}
