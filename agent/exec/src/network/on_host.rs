//! Compares the pod network of this host with what it should be, and changes it. The members are stored in
//! `network.json` in the cluster's directory, so that the network can be restored after a reboot.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::host_step::{NetworkMember, PodNetwork};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::kernel::{Kernel, KernelError};
use super::plan::{
    self, Actual, LINK_LOCAL, MembersError, Networks, OverlayOptions, PodMember, PodMembers, Subnet,
};
use super::tables::{self, TABLES_BYTES, Table, TablesError};
use super::{cni, host_ports, offload, wanted};
use crate::host::Host;
use crate::host::cluster_dir::{NETWORK_FILE, SERVICES_FILE};
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::host::programs::{Call, SystemProgram};
use crate::kubernetes::api::minor;
use crate::kubernetes::kubelet;
use crate::service::progress::StepError;

/// Bytes of the file with 256 members.
const FILE_BYTES: u64 = 64 * 1024;
/// Address at which clouds answer questions about a machine.
const CLOUD: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(169, 254, 169, 254)), 80);
/// How long a cloud may take to answer.
const CLOUD_LIMIT: Duration = Duration::from_millis(500);
/// The first minor version of Kubernetes whose kubelets do not look for a cloud when they start.
const QUIET_BEFORE: u32 = 27;
/// Mode of the CNI configuration.
const CONFIG_MODE: u32 = 0o644;

/// What [`restore`] calls links, addresses and routes.
const LINKS: &str = "links and routes of pods";
/// What [`restore`] calls rules of iptables.
pub(crate) const RULES: &str = "firewall rules";

impl From<KernelError> for StepError {
    fn from(error: KernelError) -> Self {
        Self::new(error.to_string(), "the step runs again by itself; check `dmesg` on this host")
    }
}

impl From<MembersError> for StepError {
    fn from(error: MembersError) -> Self {
        Self::new(error.to_string(), "detach the named node, or correct its address")
    }
}

impl From<TablesError> for StepError {
    fn from(error: TablesError) -> Self {
        Self::new(error.to_string(), "reinstall the package iptables of this host's distribution")
    }
}

/// The members, checked.
fn members(
    network: &PodNetwork,
    quiet_link_local: bool,
    options: OverlayOptions,
) -> Result<PodMembers, StepError> {
    let member = |member: &NetworkMember| {
        let wrong = || {
            StepError::new(
                format!("{} has the address {}, and pods need IPv4", member.host, member.address),
                "give that host an IPv4 address, set `address` in its /etc/qb/agent.toml to it, and restart qb-agent there",
            )
        };
        Ok::<_, StepError>(PodMember {
            slot: member.slot,
            address: member.address.parse().map_err(|_| wrong())?,
        })
    };
    let peers = network.peers.iter().map(member).collect::<Result<_, _>>()?;
    let networks = Networks { pods: network.pods, overlay: network.overlay, services: network.services };
    let (own, external) = (member(&network.own)?, network.external);
    let members = PodMembers { v: 1, own, peers, networks, quiet_link_local, external, options };
    members.check()?;
    Ok(members)
}

/// Whether members, links, addresses, routes, rules and CNI configuration are all as they should be.
pub(crate) async fn check(host: &Host, network: &PodNetwork) -> Result<bool, StepError> {
    let Some(stored) = stored(host)? else { return Ok(false) };
    let members = members(network, stored.quiet_link_local, stored.options)?;
    if stored != members {
        return Ok(false);
    }
    let actual = Kernel::connect()?.read(members.own.address).await?;
    let Ok(mtu) = link_mtu(&members, &actual) else { return Ok(false) };
    let desired = plan::desired(&members, mtu, is_link_local_taken(&actual));
    if members.external {
        return Ok(plan::changes(&desired, &actual.overlay).is_empty());
    }
    let (path, config) = config(&members, mtu)?;
    Ok(plan::conflict(members.networks, &actual).is_none()
        && plan::changes(&desired, &actual.overlay).is_empty()
        && OwnedFiles::open(&host.dir, &host.root)?.has(&path, config.as_bytes(), CONFIG_MODE)?
        && tables::addition(members.networks, &read_tables(host, SystemProgram::IptablesSave).await?)
            .is_none())
}

/// Stores the members, and updates the pod network.
pub(crate) async fn apply(host: &Host, network: &PodNetwork) -> Result<(), StepError> {
    let already = stored(host)?.is_some_and(|stored| stored.quiet_link_local);
    let quiet = already || (probes_for_cloud(host).await? && !is_in_cloud().await);
    let members = members(network, quiet, wanted::stored(&host.dir)?)?;
    let bytes = serde_json::to_vec(&members).map_err(|_| StepError::damaged(NETWORK_FILE))?;
    host.dir.write(&file()?, &bytes, 0o600).map_err(|e| StepError::disk(NETWORK_FILE, &e))?;
    if let Some(services) = members.networks.services {
        let text = services.to_string();
        let written = host.dir.write(&rel_path(SERVICES_FILE)?, text.as_bytes(), 0o600);
        written.map_err(|e| StepError::disk(SERVICES_FILE, &e))?;
    }
    update(host, &members).await.map(drop)
}

/// Stores the address and slot of an adopted node. Its pod network is not touched.
pub(crate) fn store_own(host: &Host, address: &str, slot: u16) -> Result<(), StepError> {
    let settings = qb_model::settings::Settings::adopted();
    let address = address.parse().map_err(|_| {
        let remedy = "set `address` in /etc/qb/agent.toml to an IPv4 address, and restart qb-agent";
        StepError::new(format!("this machine has the address {address}, which is not one of IPv4"), remedy)
    })?;
    let members = PodMembers {
        v: 1,
        own: PodMember { slot, address },
        peers: Default::default(),
        networks: Networks { pods: settings.pods, overlay: settings.overlay(), services: None },
        quiet_link_local: false,
        external: true,
        options: OverlayOptions::default(),
    };
    let bytes = serde_json::to_vec(&members).map_err(|_| StepError::damaged(NETWORK_FILE))?;
    host.dir.write(&file()?, &bytes, 0o600).map_err(|e| StepError::disk(NETWORK_FILE, &e))
}

/// Updates the pod network to other peers, when members joined or left. Does nothing if this host has no pod network
/// yet: the order to join brings it.
pub(crate) async fn set_peers(host: &Host, peers: &[NetworkMember]) -> Result<(), StepError> {
    let Some(stored) = stored(host)? else { return Ok(()) };
    let mut all = PodMembers { peers: Default::default(), ..stored };
    for member in peers {
        let address = member.address.parse().map_err(|_| StepError::damaged(&member.address))?;
        all.peers.insert(PodMember { slot: member.slot, address });
    }
    all.check()?;
    let bytes = serde_json::to_vec(&all).map_err(|_| StepError::damaged(NETWORK_FILE))?;
    host.dir.write(&file()?, &bytes, 0o600).map_err(|e| StepError::disk(NETWORK_FILE, &e))?;
    update(host, &all).await.map(drop)
}

/// Stores this member's new address. A peer that had it is left out until its own new address is known.
pub(crate) fn set_own_address(host: &Host, address: Ipv4Addr) -> Result<(), StepError> {
    let Some(mut all) = stored(host)? else { return Ok(()) };
    all.own.address = address;
    all.peers.retain(|peer| peer.address != address);
    all.check()?;
    let bytes = serde_json::to_vec(&all).map_err(|_| StepError::damaged(NETWORK_FILE))?;
    host.dir.write(&file()?, &bytes, 0o600).map_err(|e| StepError::disk(NETWORK_FILE, &e))
}

/// Restores the pod network from the stored members, and returns what was not as it should be. Does nothing if no
/// members are stored.
pub(crate) async fn restore(host: &Host) -> Result<Vec<&'static str>, StepError> {
    match stored(host)? {
        Some(members) => update(host, &members).await,
        None => Ok(Vec::new()),
    }
}

/// This node's address in the cluster; none before it has a pod network.
pub(crate) fn own_address(host: &Host) -> Result<Option<String>, StepError> {
    Ok(stored(host)?.map(|members| members.own.address.to_string()))
}

/// This node's number in the cluster; none before it has a pod network.
pub(crate) fn own_slot(host: &Host) -> Result<Option<u16>, StepError> {
    Ok(stored(host)?.map(|members| members.own.slot))
}

/// Whether an add-on provides the pod network.
pub(crate) fn is_external(host: &Host) -> Result<bool, StepError> {
    Ok(stored(host)?.is_some_and(|members| members.external))
}

/// The networks of this host's own pods and of Services. None if they are not known, or an add-on provides the pod
/// network.
pub(crate) fn own_pods_and_services(dir: &Dir) -> Result<Option<(Subnet, Subnet)>, StepError> {
    let stored = stored_in(dir)?.filter(|members| !members.external);
    Ok(stored.and_then(|members| {
        let networks = members.networks;
        networks.pods_of(members.own.slot).zip(networks.services)
    }))
}

/// The network of this host's own pods, from a cluster's directory. None unless qb provides it.
pub(crate) fn own_pods(dir: &Dir) -> Result<Option<Subnet>, StepError> {
    Ok(stored_in(dir)?
        .filter(|members| !members.external)
        .and_then(|members| members.networks.pods_of(members.own.slot)))
}

/// The network that goes with this host's slot, whoever provides the pod network.
pub(crate) fn pods_of_slot(dir: &Dir) -> Result<Option<Subnet>, StepError> {
    Ok(stored_in(dir)?.and_then(|members| members.networks.pods_of(members.own.slot)))
}

/// Deletes the stored members, so that the network is not restored any more.
pub(crate) fn forget_members(host: &Host) -> Result<(), StepError> {
    host.dir.remove(&rel_path(SERVICES_FILE)?).map_err(|e| StepError::disk(SERVICES_FILE, &e))?;
    host.dir.remove(&file()?).map_err(|e| StepError::disk(NETWORK_FILE, &e))
}

/// Updates the pod network, and returns what had to be changed.
async fn update(host: &Host, members: &PodMembers) -> Result<Vec<&'static str>, StepError> {
    let mut changed = Vec::new();
    let kernel = Kernel::connect()?;
    let actual = kernel.read(members.own.address).await?;
    let networks = members.networks;
    // With an external network, an add-on makes the routes to pods.
    if let Some((subnet, link)) = plan::conflict(networks, &actual).filter(|_| !members.external) {
        return Err(StepError::new(
            format!("the network {subnet} on {link} overlaps with the networks of the cluster: {networks}"),
            format!("remove the route (`ip route show {subnet}` shows its owner), or use another host"),
        ));
    }
    let mtu = link_mtu(members, &actual)?;
    let desired = plan::desired(members, mtu, is_link_local_taken(&actual));
    for change in plan::changes(&desired, &actual.overlay) {
        tracing::debug!(?change, "pod network");
        kernel.apply(&change).await?;
        changed = vec![LINKS];
    }
    if members.external {
        return Ok(changed);
    }
    if let Some(is_on) = offload::wanted(host.root.path(), members.options.offload) {
        let refused = |error: std::io::Error| {
            let text = format!("cannot set the checksum offload of {}: {error}", plan::DEVICE);
            StepError::new(text, "the step runs again by itself; check `dmesg` on this host")
        };
        if offload::set(is_on).map_err(refused)? {
            changed = vec![LINKS];
        }
    }
    // The rest of the network must not wait for host ports, not even with a full disk.
    let mut marked = Ok(());
    if let Some(script) = tables::addition(networks, &read_tables(host, SystemProgram::IptablesSave).await?) {
        marked = host_ports::mark_lost(host);
        change_tables(host, SystemProgram::IptablesRestore, script).await?;
        changed.push(RULES);
    }
    if let Err(error) = marked.and(host_ports::restore(host).await) {
        tracing::warn!("cannot restore the host ports of pods: {}; {}", error.text, error.remedy);
    }
    // Last: the kubelet reports ready when this file exists.
    let (path, config) = config(members, mtu)?;
    let mut files = OwnedFiles::open(&host.dir, &host.root)?;
    if !files.has(&path, config.as_bytes(), CONFIG_MODE)? {
        files.write(&path, config.as_bytes(), CONFIG_MODE)?;
        changed.push("configuration of the pod network");
    }
    Ok(changed)
}

fn link_mtu(members: &PodMembers, actual: &Actual) -> Result<u32, StepError> {
    let own = members.own.address;
    actual.link_mtu.ok_or_else(|| {
        StepError::new(
            format!("this host has lost its address {own}, by which the cluster knows it"),
            "the node changes to its new address by itself; `qb alert list` shows if it cannot",
        )
    })
}

fn config(members: &PodMembers, link_mtu: u32) -> Result<(RelPath, String), StepError> {
    let own = members.own.slot;
    let pods = members.networks.pods_of(own).ok_or(MembersError::Slot(own, members.networks))?;
    let text = cni::render(pods, plan::mtu(link_mtu)).map_err(StepError::damaged)?;
    Ok((rel_path(cni::PLACE)?, text))
}

fn is_link_local_taken(actual: &Actual) -> bool {
    actual.foreign.iter().any(|(subnet, _)| *subnet == LINK_LOCAL)
}

fn file() -> Result<RelPath, StepError> {
    rel_path(NETWORK_FILE)
}

fn stored(host: &Host) -> Result<Option<PodMembers>, StepError> {
    stored_in(&host.dir)
}

/// The networks of a cluster, from its directory.
pub(crate) fn networks(dir: &Dir) -> Result<Networks, StepError> {
    stored_in(dir)?.map(|members| members.networks).ok_or_else(|| StepError::damaged(NETWORK_FILE))
}

/// The members that are stored in a cluster's directory.
pub(crate) fn stored_in(dir: &Dir) -> Result<Option<PodMembers>, StepError> {
    let bytes = dir.read(&file()?, FILE_BYTES).map_err(|e| StepError::disk(NETWORK_FILE, &e))?;
    // An unreadable file counts as missing: the next order writes it again.
    let members = bytes.and_then(|bytes| serde_json::from_slice::<PodMembers>(&bytes).ok());
    let Some(mut members) = members.filter(|members| members.check().is_ok()) else { return Ok(None) };
    let services = dir.read(&rel_path(SERVICES_FILE)?, FILE_BYTES);
    let services = services.map_err(|e| StepError::disk(SERVICES_FILE, &e))?;
    members.networks.services = services.and_then(|text| std::str::from_utf8(&text).ok()?.parse().ok());
    members.options = wanted::stored(dir)?;
    Ok(Some(members))
}

/// A packet filter of the host.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Filter {
    /// Its name in the host's record.
    pub(crate) name: &'static str,
    /// The name of its address family in nftables.
    pub(crate) family: &'static str,
    pub(crate) save: SystemProgram,
    pub(crate) restore: SystemProgram,
}

const FILTERS: [Filter; 2] = [
    Filter {
        name: "v4",
        family: "ip",
        save: SystemProgram::IptablesSave,
        restore: SystemProgram::IptablesRestore,
    },
    Filter {
        name: "v6",
        family: "ip6",
        save: SystemProgram::Ip6tablesSave,
        restore: SystemProgram::Ip6tablesRestore,
    },
];

/// The legacy filters, each with the file that shows whether it is in use. On a host with nftables a kube-proxy from
/// another distribution's image may still have used these.
const LEGACY: [(&str, Filter); 2] = [
    (
        "proc/net/ip_tables_names",
        Filter {
            name: "v4 legacy",
            family: "ip",
            save: SystemProgram::IptablesLegacySave,
            restore: SystemProgram::IptablesLegacyRestore,
        },
    ),
    (
        "proc/net/ip6_tables_names",
        Filter {
            name: "v6 legacy",
            family: "ip6",
            save: SystemProgram::Ip6tablesLegacySave,
            restore: SystemProgram::Ip6tablesLegacyRestore,
        },
    ),
];

/// The packet filters that this host has.
pub(crate) fn filters(host: &Host) -> Vec<Filter> {
    let root = host.root.path();
    let used = |names: &str| std::fs::read_to_string(root.join(names)).is_ok_and(|names| !names.is_empty());
    let there = |filter: &Filter| {
        ["usr/sbin", "sbin"].iter().any(|dir| root.join(dir).join(filter.save.of().0).is_file())
    };
    let legacy = LEGACY.into_iter().filter(|(names, filter)| used(names) && there(filter));
    FILTERS.into_iter().chain(legacy.map(|(_, filter)| filter)).collect()
}

/// Reads all tables of a filter.
pub(crate) async fn read_tables(host: &Host, program: SystemProgram) -> Result<Vec<Table>, StepError> {
    let output = host.programs.run(Call::system(program, [""; 0]).max_output(TABLES_BYTES)).await?;
    let remedy = "run the command on this host to see the problem; the step runs again by itself";
    let printed = output.success(program.of().0, remedy)?;
    Ok(tables::parse(&String::from_utf8_lossy(&printed))?)
}

/// Changes a filter. Rules that the script does not name stay.
pub(crate) async fn change_tables(
    host: &Host,
    program: SystemProgram,
    script: String,
) -> Result<(), StepError> {
    // Waits while others change it.
    let call = Call::system(program, ["--noflush", "--wait=10"]).input(script);
    let remedy = "run `iptables-save` on this host to see the problem; the step runs again by itself";
    host.programs.run(call).await?.success(program.of().0, remedy).map(drop)
}

/// Whether the selected tree's kubelet looks for a cloud when it starts.
async fn probes_for_cloud(host: &Host) -> Result<bool, StepError> {
    Ok(minor(&kubelet::version(host).await?) < QUIET_BEFORE)
}

/// Whether a cloud answers. Then its address must stay reachable.
async fn is_in_cloud() -> bool {
    timeout(CLOUD_LIMIT, TcpStream::connect(CLOUD)).await.is_ok_and(|connected| connected.is_ok())
}
