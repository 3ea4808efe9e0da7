//! Opens firewalld and ufw for the cluster while the option `open-firewall` is on, and closes exactly what it opened.
//!
//! Rules go through each manager's own command into its stored configuration, so that they outlast a reload, a reboot and
//! qb itself. A rule is recorded before it is added. One that was there already is not recorded, and so never removed.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the helper: compares, records, and runs the commands |
//! | `rules.rs` | which rules a node needs, and the managers' arguments and listings. Pure |

mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::kernel::Kernel;
use super::plan::PodMembers;
use crate::config::options::stored::{read, write};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::programs::{Call, Output, SYSTEM_DIRS, SystemProgram};
use crate::machine::facts::unprivileged::firewalls;
use crate::service::progress::StepError;
use rules::{Rule, Zone};

/// The UDP port on which control plane nodes answer as witnesses for fencing.
pub(crate) const WITNESS_PORT: u16 = 7445;
/// The [`Record`], in the cluster's directory.
const FILE: &str = "firewall.json";
/// The exit status of firewalld's commands for a zone that does not exist.
const INVALID_ZONE: i32 = 112;
/// And for a network that is a source of another zone.
const ZONE_CONFLICT: i32 = 18;
const REMEDY: &str = "run that command on this host and correct what it reports; it is tried again";

/// The consent to open firewalls, with what decides about this node's ports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Consent {
    pub(crate) is_control_plane: bool,
    pub(crate) has_fencing: bool,
    /// The add-ons of the catalogue that this node has.
    pub(crate) addons: Vec<String>,
}

/// What qb has opened.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// Whether the ports were opened for a control plane node. While a node joins or is restored, its files do not show that.
    is_control_plane: bool,
    rules: BTreeSet<Rule>,
}

impl Record {
    fn read(dir: &Dir) -> Result<Self, StepError> {
        let parse = |text: &str| serde_json::from_str(text).map_err(|_| StepError::damaged(FILE));
        read(dir, FILE)?.map_or(Ok(Self::default()), |text| parse(&text))
    }

    fn write(&self, dir: &Dir) -> Result<(), StepError> {
        write(dir, FILE, &serde_json::json!(self).to_string())
    }
}

/// Whether qb has rules in a firewall for the cluster with this directory.
pub(crate) fn has_opened(dir: &Dir) -> Result<bool, StepError> {
    Ok(!Record::read(dir)?.rules.is_empty())
}

/// Removes all rules that qb has added.
///
/// # Errors
/// A manager refuses. The rules that are left stay recorded.
pub(crate) async fn close(host: &Host) -> Result<(), StepError> {
    Managers::of(host).change(Record::read(&host.dir)?, &[]).await
}

/// Adds what this node needs to the managers that are switched on, and removes what qb has added and is no longer needed.
///
/// # Errors
/// A manager refuses a rule. All others are added all the same.
pub(super) async fn update(
    host: &Host,
    members: &PodMembers,
    consent: Option<&Consent>,
) -> Result<(), StepError> {
    let Some(consent) = consent else { return close(host).await };
    let (mut managers, mut record) = (Managers::of(host), Record::read(&host.dir)?);
    if consent.is_control_plane && !std::mem::replace(&mut record.is_control_plane, true) {
        record.write(&host.dir)?;
    }
    let consent = Consent { is_control_plane: record.is_control_plane, ..consent.clone() };
    let ports = rules::ports(&consent, members.options.port());
    let mut wanted = Vec::new();
    if managers.has_firewalld {
        let active = managers.run(SystemProgram::FirewallCmd, vec!["--get-active-zones".to_owned()]).await?;
        let default = managers.run(SystemProgram::FirewallCmd, vec!["--get-default-zone".to_owned()]).await?;
        let zones = rules::zones(&active, default.trim(), &own_link(members).await?, members);
        wanted.extend(rules::of_firewalld(&zones, &ports, members));
    }
    if managers.has_ufw {
        wanted.extend(rules::of_ufw(&ports, members));
    }
    // The rules of a manager that is off stay, so that nothing is blocked when it starts again.
    let is_off =
        |rule: &&Rule| !if rule.zone().is_some() { managers.has_firewalld } else { managers.has_ufw };
    let resting = Vec::from_iter(record.rules.iter().filter(is_off).cloned());
    managers.resting.extend(resting);
    managers.change(record, &wanted).await
}

/// The name of the link with this node's address; empty if it has lost that.
async fn own_link(members: &PodMembers) -> Result<String, StepError> {
    let kernel = Kernel::connect()?;
    let own = kernel.addresses().await?.into_iter().find(|(_, at, _)| *at == IpAddr::V4(members.own.address));
    let link =
        kernel.links().await?.into_iter().find(|link| own.is_some_and(|(index, ..)| index == link.index));
    Ok(link.map(|link| link.name).unwrap_or_default())
}

/// The firewall managers of this host.
struct Managers<'a> {
    host: &'a Host,
    /// Whether each is switched on.
    has_firewalld: bool,
    has_ufw: bool,
    /// Recorded rules that are neither added nor removed.
    resting: BTreeSet<Rule>,
    /// What each zone, and ufw, had before this run changed it.
    listings: BTreeMap<Option<Zone>, String>,
}

impl<'a> Managers<'a> {
    fn of(host: &'a Host) -> Self {
        let on = firewalls(host.root.path());
        let [has_firewalld, has_ufw] = ["firewalld", "ufw"].map(|name| on.iter().any(|one| one == name));
        Self { host, has_firewalld, has_ufw, resting: BTreeSet::new(), listings: BTreeMap::new() }
    }

    async fn change(mut self, mut record: Record, wanted: &[Rule]) -> Result<(), StepError> {
        let mut added = Ok(());
        for rule in wanted {
            if !self.has(rule).await? {
                if record.rules.insert(rule.clone()) {
                    record.write(&self.host.dir)?;
                }
                added = added.and(self.set(rule, true).await);
            }
        }
        for rule in &record.rules - &self.resting {
            if !wanted.contains(&rule) {
                if self.has(&rule).await? {
                    self.set(&rule, false).await?;
                }
                record.rules.remove(&rule);
                record.write(&self.host.dir)?;
            }
        }
        added
    }

    /// The program for a rule, and the arguments that name its zone. None if the rule cannot exist any more: the manager was
    /// removed, or has stopped and dropped its running configuration.
    fn program(&self, rule: &Rule) -> Option<(SystemProgram, Vec<String>)> {
        let (program, arguments) = match rule.zone() {
            None => (SystemProgram::Ufw, Vec::new()),
            Some(Zone { name, is_permanent }) => {
                let zone = format!("--zone={name}");
                match (self.has_firewalld, is_permanent) {
                    (true, true) => (SystemProgram::FirewallCmd, vec!["--permanent".to_owned(), zone]),
                    (true, false) => (SystemProgram::FirewallCmd, vec![zone]),
                    (false, true) => (SystemProgram::FirewallOfflineCmd, vec![zone]),
                    (false, false) => return None,
                }
            }
        };
        let is_installed = |dir: &&str| self.host.root.path().join(dir).join(program.of().0).is_file();
        SYSTEM_DIRS.iter().any(is_installed).then_some((program, arguments))
    }

    async fn has(&mut self, rule: &Rule) -> Result<bool, StepError> {
        let (Some((program, mut arguments)), zone) = (self.program(rule), rule.zone().cloned()) else {
            return Ok(false);
        };
        if !self.listings.contains_key(&zone) {
            let list: &[&str] = if zone.is_some() { &["--list-all"] } else { &["show", "added"] };
            arguments.extend(list.iter().map(|word| (*word).to_owned()));
            let output = self.host.programs.run(Call::system(program, arguments.clone())).await?;
            let is_deleted = output.status == Some(INVALID_ZONE);
            let listing = if is_deleted { String::new() } else { printed(output, program, &arguments)? };
            self.listings.insert(zone.clone(), listing);
        }
        Ok(self.listings.get(&zone).is_some_and(|listing| rule.is_listed(listing)))
    }

    async fn set(&self, rule: &Rule, is_added: bool) -> Result<(), StepError> {
        // `ufw.conf` outlives the package.
        let Some((program, mut arguments)) = self.program(rule) else { return Ok(()) };
        arguments.extend(rule.arguments(is_added));
        let output = self.host.programs.run(Call::system(program, arguments.clone())).await?;
        if let (Rule::Source(_, network), Some(ZONE_CONFLICT)) = (rule, output.status) {
            eprintln!("{network} is a source of another zone of firewalld, and stays there");
            return Ok(());
        }
        printed(output, program, &arguments).map(drop)
    }

    async fn run(&self, program: SystemProgram, arguments: Vec<String>) -> Result<String, StepError> {
        printed(self.host.programs.run(Call::system(program, arguments.clone())).await?, program, &arguments)
    }
}

fn printed(output: Output, program: SystemProgram, arguments: &[String]) -> Result<String, StepError> {
    let bytes = output.success(&format!("`{} {}`", program.of().0, arguments.join(" ")), REMEDY)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests;
