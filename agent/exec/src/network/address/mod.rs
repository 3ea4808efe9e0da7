//! Notices that the machine has lost the address by which its cluster knows it, and changes to the new one.
//!
//! The change is one write of `network.json`. Everything else follows that file, so a power cut leaves nothing undecided.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the loop, and what it reports |
//! | `choice.rs` | which address replaces the lost one. Pure |
//! | `proof.rs` | signs this member's address, and verifies those of the others |
//! | `current.rs`, `state.rs` | the members' addresses, for Kubernetes, the pod network and orders |

mod choice;
pub(crate) mod current;
pub(crate) mod proof;
pub(crate) mod state;

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use qb_model::board::{ADDRESS_CHANGE, AddressFault, HOST_ADDRESS, LinkAddress};
use qb_model::ids::Name;
use tokio::time::Instant;

use super::plan::{PodMembers, Subnet};
use super::{TIME_LIMIT, on_host};
use crate::host::clock;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::host::supervisor::UnitHealth;
use crate::machine::facts::addresses::{addresses, link_address, usable_addresses};
use crate::machine::facts::interfaces;
use crate::service::exec::control_loop::Ticker;
use crate::service::exec::problems::GUARDING;
use crate::service::exec::{Exec, Inner};
use crate::service::progress::StepError;
use choice::{Record, Seen};

/// The [`Record`], in the cluster's directory.
const FILE: &str = "own-address.json";
const FILE_BYTES: u64 = 64 * 1024;
/// Pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// While the machine has its address and the kernel reports no change, only one of so many checks is made.
const CALM_CHECKS: u32 = 12;
/// The pause while the address is lost.
const LOST_CHECK_EVERY: Duration = Duration::from_secs(1);
const TASK: &str = "follow this machine's address";

/// A possible new address, and since when it has been the choice without a break.
type Candidate = Option<(Ipv4Addr, Instant)>;

/// Checks the address for as long as the executor runs.
pub(crate) async fn run(ticker: Ticker) {
    let (mut pause, mut candidate) = (Duration::ZERO, None);
    // The count of the kernel's changes when the address was last found, and the checks that were skipped since.
    let (mut found_at, mut skipped) = (None, 0);
    while let Some(exec) = ticker.next_tick(pause).await {
        let changes = interfaces::changes();
        if found_at.is_some() && found_at == changes && skipped + 1 < CALM_CHECKS {
            skipped += 1;
            continue;
        }
        (found_at, skipped) = (None, 0);
        let mut trouble = None;
        let clusters = exec.clusters().unwrap_or_default();
        if let Some(cluster) = clusters.iter().find(|cluster| exec.is_kubernetes(cluster)) {
            let result = exec.check_address(cluster, &mut candidate, &mut trouble).await;
            found_at = changes.filter(|_| matches!(result, Ok(true)));
            exec.0.record_result(cluster, TASK, &result.map(drop));
            if trouble.is_none() && exec.0.address.lock().trouble.is_some() {
                exec.0.addresses_changed.notify_one();
                // The last comparison of the host's settings failed only for lack of the address.
                exec.0.record_result(cluster, GUARDING, &Ok(()));
            }
        }
        pause = if trouble.is_some() { LOST_CHECK_EVERY } else { CHECK_EVERY };
        exec.0.address.lock().trouble = trouble;
    }
}

/// A damaged file counts as missing: the counter then continues with the time.
fn read_record(dir: &Dir) -> Result<Record, StepError> {
    let bytes = dir.read(&rel_path(FILE)?, FILE_BYTES).map_err(|e| StepError::disk(FILE, &e))?;
    Ok(serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default())
}

fn update_record(dir: &Dir, own: &LinkAddress) -> Result<(), StepError> {
    let stored = read_record(dir)?;
    let mut record = stored.clone();
    record.update(own, &usable_addresses(), clock::now());
    if record == stored {
        return Ok(());
    }
    let bytes = serde_json::to_vec(&record).map_err(|_| StepError::damaged(FILE))?;
    dir.write(&rel_path(FILE)?, &bytes, 0o600).map_err(|e| StepError::disk(FILE, &e))
}

/// The address to change to and how long it must last first, or why there is none.
type Decision = Result<(Ipv4Addr, Duration), (AddressFault, String)>;

/// Decides for a member that has lost its address. `is_owned` says whether qb owns the node's configuration, and `hold` is the file
/// that stops all changes, if it exists.
fn decide(
    members: &PodMembers,
    record: &Record,
    seen: &Seen,
    is_owned: bool,
    hold: Option<&Path>,
) -> Decision {
    let had = record.own.as_ref().filter(|own| own.address == members.own.address);
    let lost = |why: &str| (AddressFault::Lost(had.cloned()), why.to_owned());
    if !is_owned {
        return Err(lost("qb does not change the addresses of an adopted or released cluster"));
    }
    if let Some(hold) = hold {
        return Err(lost(&format!("takes no other while {} exists", hold.display())));
    }
    let (new, wait) = record.replacement(seen).ok_or_else(|| {
        lost("no other clearly replaces it; add it again, or set `address` in /etc/qb/agent.toml and restart qb-agent")
    })?;
    let networks = members.networks;
    let mut all = [networks.pods, networks.overlay].into_iter().chain(networks.services);
    match all.find(|network| network.holds(Subnet::host(new))) {
        Some(network) => Err((
            AddressFault::Overlap,
            format!(
                "its new address {new} is in the cluster's network {network}; give the router another range, then reboot"
            ),
        )),
        None => Ok((new, wait)),
    }
}

impl Inner {
    /// A cluster's directory and the members that are stored there; none before it has a pod network.
    fn pod_members(&self, cluster: &Name) -> Option<(Dir, PodMembers)> {
        let dir = self.dir_of(cluster)?;
        let members = on_host::stored_in(&dir).ok()??;
        Some((dir, members))
    }
}

impl Exec {
    /// One round. Returns whether the machine has the address by which its cluster knows it. `trouble` is set if the address is
    /// lost, also when this fails.
    async fn check_address(
        &self,
        cluster: &Name,
        candidate: &mut Candidate,
        trouble: &mut Option<UnitHealth>,
    ) -> Result<bool, StepError> {
        let before = candidate.take();
        let Some((dir, members)) = self.0.pod_members(cluster) else { return Ok(false) };
        let old = members.own.address;
        if let Some(own) = link_address(old.into()) {
            return update_record(&dir, &own).map(|()| true);
        }
        let (new, wait) = match self.new_address(cluster, &members, &read_record(&dir)?) {
            Ok(choice) => choice,
            Err((fault, why)) => {
                let detail = format!("wrong: this machine has lost its address {old}, and {why}");
                *trouble =
                    Some(UnitHealth { address: Some(fault), ..UnitHealth::unhealthy(HOST_ADDRESS, &detail) });
                return Ok(false);
            }
        };
        *trouble = Some(UnitHealth::unhealthy(ADDRESS_CHANGE, &format!("under way: from {old} to {new}")));
        let since =
            before.filter(|(address, _)| *address == new).map_or_else(Instant::now, |(_, since)| since);
        if since.elapsed() < wait {
            *candidate = Some((new, since));
            return Ok(false);
        }
        let job = HostJob::new(cluster.clone(), Work::OwnAddress(new));
        self.0.run_job(Task { lane: Lane::Peers, title: TASK, job, limit: TIME_LIMIT }).await?;
        tracing::info!(%cluster, "this member's address has changed from {old} to {new}");
        self.start_network_update(cluster.clone());
        Ok(false)
    }

    /// [`decide`] with what the machine shows now.
    fn new_address(&self, cluster: &Name, members: &PodMembers, record: &Record) -> Decision {
        let configured = self.0.address.lock().configured;
        let seen = Seen { usable: usable_addresses(), routed: addresses(&[]).sources, configured };
        let hold = self.is_held().then_some(self.0.config.hold.as_path());
        decide(members, record, &seen, self.0.may_change_address(cluster), hold)
    }

    /// The address by which a Kubernetes cluster knows this machine; none if there is no cluster, or the address is lost.
    /// `configured` is preferred as its replacement, if the machine has it.
    pub(crate) fn member_address(&self, configured: Option<IpAddr>) -> Option<IpAddr> {
        self.0.address.lock().configured = configured;
        let (_, members) = self.clusters().ok()?.iter().find_map(|cluster| self.0.pod_members(cluster))?;
        link_address(members.own.address.into()).map(|own| own.address)
    }

    /// The first of these addresses that is in a network which this member has left.
    pub(crate) fn left_behind(
        &self,
        cluster: &Name,
        mut all: impl Iterator<Item = Ipv4Addr>,
    ) -> Option<Ipv4Addr> {
        let (record, present) = (read_record(&self.0.dir_of(cluster)?).ok()?, usable_addresses());
        all.find(|address| record.has_left(*address, &present))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::ids::Millis;

    use super::*;

    #[test]
    fn an_adopted_node_asks_for_its_old_address() {
        let stored = r#"{"v":1,"own":{"slot":1,"address":"10.77.0.1"},"peers":[],"networks":{"pods":"10.244.0.0/16","overlay":"10.245.0.0/16"},"quiet_link_local":false}"#;
        let members: PodMembers = serde_json::from_str(stored).unwrap();
        let (old, mut record) = (LinkAddress::parse("10.77.0.1/24 dev eth0").unwrap(), Record::default());
        record.update(&old, &[], Millis(1));
        let usable = vec![LinkAddress::parse("10.78.0.1/24 dev eth0").unwrap()];
        let seen = Seen { usable, routed: Vec::new(), configured: None };
        assert_eq!(decide(&members, &record, &seen, true, None).unwrap().0, Ipv4Addr::new(10, 78, 0, 1));

        let (fault, why) = decide(&members, &record, &seen, false, None).unwrap_err();
        assert_eq!(fault, AddressFault::Lost(Some(old)));
        assert!(why.contains("adopted"), "{why}");
    }
}
