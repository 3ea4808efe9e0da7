//! Builds the parts of the agent and passes to each the other parts that it needs.

use std::sync::Arc;

use anyhow::Result;
use qb_model::charter::Charter;

use crate::api::services::Services;
use crate::cluster::backup_targets::BackupTargets;
use crate::cluster::drain::Drainer;
use crate::cluster::join_secrets::JoinSecrets;
use crate::cluster::tunnel::Tunnels;
use crate::cluster::volumes::Volumes;
use crate::context::admission::{self, Admission};
use crate::context::config::Config;
use crate::context::enrolment::Enrolment;
use crate::context::epochs::Epochs;
use crate::context::events::Events;
use crate::context::identity::Identity;
use crate::context::node::{Node, NodeParts};
use crate::host;
use crate::membership::directory::Directory;
use crate::membership::duplicates::Duplicates;
use crate::membership::knock::server::KnockListener;
use crate::membership::record::{Membership, verify_stored_admit};
use crate::monitor::alerts::{AlertState, Alerts};
use crate::monitor::channels::Channels;
use crate::monitor::failure_detector::FailureDetector;
use crate::monitor::history::Recorder;
use crate::monitor::preflight::Preflight;
use crate::monitor::reports::Reports;
use crate::process::service::Status;
use crate::site::archive::Archive;
use crate::site::attestation::{AttestationStore, Attestor};
use crate::site::clocks::Clocks;
use crate::site::epochs::EpochManager;
use crate::site::fleet_copy::FleetCopy;
use crate::site::node_commands::NodeCommands;
use crate::site::proposals::Proposer;
use crate::site::seats::{SeatStatus, Seats};
use crate::site::sso_keys::SsoKeys;
use crate::site::state_machine::StateMachineFactory;
use crate::software::bundles::{Bundles, components, remote};
use crate::software::store::Blobs;
use crate::uplink::table::Uplinks;
use crate::uplink::{RelayRoute, Uplink};

/// All parts of the agent.
pub(super) struct Agent {
    pub(super) services: Arc<Services>,
    pub(super) commands: Arc<NodeCommands>,
    pub(super) detector: Arc<FailureDetector>,
    pub(super) duplicates: Arc<Duplicates>,
    pub(super) secrets: Arc<JoinSecrets>,
    pub(super) drainer: Arc<Drainer>,
    pub(super) reports: Arc<Reports>,
    pub(super) seats: Arc<Seats>,
    pub(super) uplink: Arc<Uplink>,
    pub(super) status: Arc<Status>,
}

impl Agent {
    /// Builds all parts. No task, connection or listener is started yet.
    pub(super) fn build(
        config: Config,
        enrolment: Enrolment,
        identity: Identity,
        notices: Vec<String>,
    ) -> Result<Self> {
        let charter = Charter::verify(&enrolment.charter)?;
        crate::context::outbound::configure(&config)?;
        let route = RelayRoute::open(&config)?;
        let events = Arc::new(Events::default());
        let epochs = Epochs::open(&config.state, &enrolment.charter)?;
        let signatures = Arc::new(AttestationStore::open(&config.state, epochs.trust())?);
        let admission = Admission::new(&config.state, admission(&config, &enrolment, &identity)?);
        let (machines, state) = StateMachineFactory::new(
            epochs.beginning()?,
            events.clone(),
            signatures.clone(),
            admission.shared_record(),
        );
        let store = Blobs::open(config.state.join("blobs"))?;
        let node = Node::new(NodeParts {
            admission,
            facts: host::facts(&config)?,
            config,
            identity,
            enrolment,
            epochs,
            state,
            events,
            charter_issued: charter.body().issued_ms,
        });
        let clocks = Arc::new(Clocks::default());
        let proposer = Arc::new(Proposer::new(node.clone(), clocks.clone()));
        let commands = Arc::new(NodeCommands::new(proposer.clone()));
        let attestor = Arc::new(Attestor { node: node.clone(), store: signatures });
        let status = Arc::new(SeatStatus::default());
        let bundles = Arc::new(Bundles::new(node.clone(), store));
        let (of_site, for_components) = (bundles.clone(), bundles.clone());
        let preflight = Arc::new(Preflight::new(
            node.clone(),
            Box::new(move |digest| Box::pin(remote::manifest(of_site.clone(), digest))),
            Box::new(move |digest| Box::pin(components::read(for_components.clone(), digest))),
        ));
        let history = Arc::new(Recorder::open(&node.config.state));
        let alerts = Arc::new(Alerts {
            node: node.clone(),
            state: AlertState::open(&node.config.state),
            history: history.clone(),
            preflight: preflight.clone(),
        });
        let (detector, uplinks) = (Arc::new(FailureDetector::default()), Arc::new(Uplinks::default()));
        let epochs = Arc::new(EpochManager::new(node.clone(), attestor.clone(), machines, status.clone()));
        let archive = Arc::new(Archive::open(node.clone()));
        let services = Arc::new(Services {
            node: node.clone(),
            channels: Arc::new(Channels::open(alerts.clone())),
            targets: Arc::new(BackupTargets::new(bundles.clone(), epochs.clone(), archive.clone())),
            volumes: Arc::new(Volumes::open(node.clone())),
            archive,
            epochs,
            attestor: attestor.clone(),
            bundles,
            tunnels: Arc::new(Tunnels::new(node.clone(), commands.clone())),
            knocks: Arc::new(KnockListener::new(node.clone(), proposer.clone(), attestor)),
            member_knocks: Arc::default(),
            api_servers: Arc::default(),
            fleet_report: Arc::default(),
            fleet_copy: Arc::new(FleetCopy::open(node.clone())),
            sso_keys: Arc::new(SsoKeys::new(proposer.clone())),
            proposer: proposer.clone(),
            clocks: clocks.clone(),
            preflight,
            alerts: alerts.clone(),
            history: history.clone(),
            uplinks: uplinks.clone(),
        });
        Ok(Self {
            secrets: Arc::new(JoinSecrets::new(node.clone(), commands.clone())),
            drainer: Arc::new(Drainer {
                node: node.clone(),
                commands: commands.clone(),
                drains: Arc::default(),
            }),
            reports: Arc::new(Reports {
                node: node.clone(),
                detector: detector.clone(),
                alerts: alerts.clone(),
                clocks,
                history,
                uplinks: uplinks.clone(),
                seats: status.clone(),
                directory: Directory::default(),
            }),
            seats: Arc::new(Seats { node: node.clone(), proposer, status }),
            uplink: Arc::new(Uplink {
                node: node.clone(),
                table: uplinks,
                way: route,
                services: services.clone(),
            }),
            status: Arc::new(Status { node, alerts, notices }),
            duplicates: Arc::default(),
            services,
            commands,
            detector,
        })
    }
}

/// Reads the stored admission and verifies it. A node without a valid admission asks to be admitted again.
fn admission(config: &Config, enrolment: &Enrolment, identity: &Identity) -> Result<Option<Membership>> {
    let record = Membership::read(&config.state.join(admission::FILE))?;
    Ok(record.filter(|record| match &record.admit {
        None => true,
        Some(admit) => match verify_stored_admit(admit, &enrolment.charter, identity.node) {
            Ok(()) => true,
            Err(e) => {
                tracing::warn!("{e}; this node asks the site to admit it again");
                false
            }
        },
    }))
}
