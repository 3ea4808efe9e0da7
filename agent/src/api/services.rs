//! The parts of the agent that answer requests.

use std::sync::Arc;

use super::last_report::LastReport;
use super::member_knocks::MemberKnocks;
use crate::cluster::backup_targets::BackupTargets;
use crate::cluster::balancer::ApiServers;
use crate::cluster::tunnel::Tunnels;
use crate::cluster::volumes::Volumes;
use crate::context::node::Node;
use crate::membership::knock::server::KnockListener;
use crate::monitor::alerts::Alerts;
use crate::monitor::channels::Channels;
use crate::monitor::history::Recorder;
use crate::monitor::preflight::Preflight;
use crate::site::archive::Archive;
use crate::site::attestation::Attestor;
use crate::site::clocks::Clocks;
use crate::site::epochs::EpochManager;
use crate::site::fleet_copy::FleetCopy;
use crate::site::proposals::Proposer;
use crate::site::sso_keys::SsoKeys;
use crate::software::bundles::Bundles;
use crate::uplink::table::Uplinks;

/// The parts of the agent that answer requests.
pub struct Services {
    /// The targets for backups that this node writes to.
    pub targets: Arc<BackupTargets>,
    /// The backups of volumes.
    pub volumes: Arc<Volumes>,
    /// The channels on which this node sends alerts.
    pub channels: Arc<Channels>,
    /// The node.
    pub node: Arc<Node>,
    /// Submits intents.
    pub proposer: Arc<Proposer>,
    /// Backup, restore and recovery of the site.
    pub epochs: Arc<EpochManager>,
    /// Old audit records.
    pub archive: Arc<Archive>,
    /// The checkpoints that voters signed.
    pub attestor: Arc<Attestor>,
    /// Refreshes the identity provider's keys.
    pub sso_keys: Arc<SsoKeys>,
    /// The clocks of voters.
    pub clocks: Arc<Clocks>,
    /// Bundles, here and on other nodes.
    pub bundles: Arc<Bundles>,
    /// Runs preflight.
    pub preflight: Arc<Preflight>,
    /// The site's alerts.
    pub alerts: Arc<Alerts>,
    /// The reports of the last hour.
    pub history: Arc<Recorder>,
    /// The last report for the fleet.
    pub fleet_report: Arc<LastReport>,
    /// The copy of the fleet's log.
    pub fleet_copy: Arc<FleetCopy>,
    /// Links to relays.
    pub uplinks: Arc<Uplinks>,
    /// Tunnels to API servers.
    pub tunnels: Arc<Tunnels>,
    /// Machines that ask this node for admission.
    pub knocks: Arc<KnockListener>,
    /// Machines that ask other members.
    pub member_knocks: Arc<MemberKnocks>,
    /// The API servers of this node's cluster.
    pub api_servers: Arc<ApiServers>,
}
