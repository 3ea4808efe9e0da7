//! The composition root of the agent: builds all parts, connects them, starts them, and ends them in order.
//!
//! | file | content |
//! |---|---|
//! | `daemon.rs` | the life of the agent from start to end; starts every background task |
//! | `daemon/parts.rs` | builds the parts, each with the others that it needs |
//! | `daemon/connect.rs` | starts mesh, executor and consensus |
//! | `daemon/runtimes.rs` | gives mesh and consensus threads of their own |

mod connect;
mod parts;
mod runtimes;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use qb_mesh::MeshTask;
use qb_model::alerts::Metric;
use tokio::sync::watch;

use crate::cluster::balancer;
use crate::cluster::join_secrets;
use crate::cluster::labels_and_addons::{self, Maintained};
use crate::cluster::reconcile::{self, Reconciler};
use crate::cluster::tunnel;
use crate::cluster::{
    addon_images, audit_log, backup_copies, healing, images_ahead, maintenance, members, role_bindings,
    upkeep,
};
use crate::context::config::Config;
use crate::context::files;
use crate::context::node::Node;
use crate::membership::duplicates;
use crate::membership::knock;
use crate::membership::knock::token::JoinToken;
use crate::membership::{entry, roster};
use crate::monitor::alerts;
use crate::monitor::failure_detector;
use crate::monitor::measures;
use crate::monitor::reports::{self, Sources};
use crate::process::address;
use crate::process::service;
use crate::process::start::{self, Prepared};
use crate::process::starts::Starts;
use crate::site::attestation;
use crate::site::epochs;
use crate::site::leader::{self, Leader};
use crate::site::node_commands;
use crate::site::seats;
use crate::software::agent_upgrade::{self, AgentUpgrade};
use crate::software::bundles;
use crate::uplink;
use crate::{api, host};

use connect::{restore_peers, start_consensus, start_exec, start_mesh};
use parts::Agent;

/// How long the background tasks may take to end.
const GRACE: Duration = Duration::from_secs(8);

/// How long the whole shutdown may take. Systemd kills the agent if it takes longer than the unit allows.
const END: Duration = Duration::from_secs(20);

/// Runs an agent until `stop` completes.
///
/// # Errors
/// The agent cannot start, or has to end for another reason than `stop`.
pub async fn run(prepared: Prepared, stop: impl Future<Output = ()>) -> Result<()> {
    tokio::pin!(stop);
    let (config, parts) = tokio::select! {
        found = prepared.with_address() => found?,
        () = &mut stop => return Ok(()),
    };
    check_ports(&config)?;
    let start::Parts { enrolment, identity, record, notices, lock: _lock } = parts;
    let agent = Agent::build(config, enrolment, identity, notices)?;
    let node = agent.services.node.clone();
    start_exec(&node).await?;
    let raft = runtimes::RaftRuntime::start()?;
    start_consensus(&agent.services.epochs, &raft).await?;
    // The mesh listens only once the state names the members. One that is refused has shaken hands in vain, knocks to ask
    // whether it was revoked, and waits before it dials again.
    let mesh = start_mesh(&agent, &raft).await?;
    restore_peers(&agent);
    let token = entry::join_token(&node);
    agent.start(record.starts().clone(), token);
    api::open(&agent.services).await?;
    service::show_console(&agent.status);
    service::ready(&agent.status).await?;
    agent.start_when_ready();
    tracing::info!(
        node = %node.id(),
        site = %node.enrolment.site,
        socket = %node.config.socket.display(),
        "agent is ready"
    );
    let ended = wait_for_end(&node, &mesh, stop).await;
    let why = match &ended {
        End::Requested => "a stop was requested",
        End::Restart(why) | End::Failure(why) => why,
    };
    tracing::info!("the agent is stopping: {why}");
    qb_service::stopping(&format!("ending: {why}"));
    if tokio::time::timeout(END, end(&node, mesh)).await.is_err() {
        tracing::warn!("some parts of the agent did not end within {} s", END.as_secs());
    }
    if !matches!(ended, End::Failure(_))
        && let Err(e) = record.end()
    {
        tracing::warn!(
            "cannot record that this stop was planned, so the next start counts it as a crash: {e}"
        );
    }
    match ended {
        End::Requested => Ok(()),
        // systemd restarts only a service that has failed.
        End::Restart(why) | End::Failure(why) => bail!("{why}"),
    }
}

/// Why the agent ends.
enum End {
    Requested,
    /// It needs another address. That is planned, and so raises no alert.
    Restart(String),
    Failure(String),
}

impl Agent {
    /// Starts all background tasks except those of [`Self::start_when_ready`].
    fn start(&self, starts: Starts, token: Option<JoinToken>) {
        let services = &self.services;
        let (node, tasks) = (&services.node, &services.node.tasks);
        let maintained = Arc::<Maintained>::default();
        let (work, current_work) = watch::channel(None);
        let (ahead, current_ahead) = watch::channel(None);
        let (registries, current_registries) = watch::channel(None);
        let (rotation, current_rotation) = watch::channel(None);
        let (groups, current_groups) = watch::channel(qb_model::board::GroupReport::default());
        let (upkeep, current_upkeep) = watch::channel(None);
        let (measured, current_measures) = watch::channel(None);
        let (progress, current_progress) = watch::channel(Vec::new());
        let (updates, current_updates) = watch::channel(None);
        let updates = crate::monitor::updates::run(node.clone(), current_progress.clone(), updates);
        let (copy_failure, current_copy_failure) = watch::channel(String::new());

        // Membership.
        tasks.spawn(roster::run(node.clone(), self.duplicates.clone()));
        tasks.spawn(duplicates::run(node.clone(), self.duplicates.clone(), services.proposer.clone()));
        tasks.spawn(entry::run(node.clone(), services.proposer.clone(), token));
        tasks.spawn(knock::member::check_membership(services.attestor.clone()));

        // The site's state.
        tasks.spawn(node_commands::announce(node.clone(), self.commands.clone()));
        tasks.spawn(seats::follow(self.seats.clone()));
        tasks.spawn(leader::run(Arc::new(Leader {
            node: node.clone(),
            proposer: services.proposer.clone(),
            preflight: services.preflight.clone(),
            drainer: self.drainer.clone(),
            seats: self.seats.clone(),
        })));
        tasks.spawn(attestation::run(services.attestor.clone(), services.proposer.clone()));
        tasks.spawn(attestation::compare(services.attestor.clone()));
        tasks.spawn(epochs::run(services.epochs.clone()));
        tasks.spawn(epochs::resume(services.epochs.clone()));
        tasks.spawn(services.sso_keys.clone().run());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(services.archive.clone().write()));
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(services.archive.clone().fetch()));

        // This node's cluster.
        tasks.spawn(reconcile::run(Arc::new(Reconciler {
            node: node.clone(),
            commands: self.commands.clone(),
            attestor: services.attestor.clone(),
            api_servers: services.api_servers.clone(),
            bundles: services.bundles.clone(),
            work,
        })));
        tasks.spawn(backup_copies::run(services.bundles.clone(), current_upkeep.clone(), copy_failure));
        tasks.spawn(services.targets.clone().run());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(services.volumes.clone().run()));
        tasks.spawn(services.channels.clone().run());
        tasks.spawn(crate::cluster::successors::run(node.clone()));
        tasks.spawn(join_secrets::renew_kubelet(node.clone()));
        tasks.spawn(images_ahead::run(node.clone(), services.bundles.clone(), ahead));
        tasks.spawn(
            node.cancel
                .clone()
                .run_until_cancelled_owned(addon_images::run(node.clone(), services.bundles.clone())),
        );
        tasks.spawn(
            node.cancel
                .clone()
                .run_until_cancelled_owned(audit_log::run(node.clone(), self.commands.clone())),
        );
        tasks.spawn(members::run(node.clone(), services.api_servers.clone()));
        tasks.spawn(balancer::run(node.clone(), services.api_servers.clone()));
        tasks.spawn(role_bindings::run(node.clone()));
        let registries = crate::cluster::registries::run(node.clone(), registries);
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(registries));
        let settings = crate::cluster::node_settings::run(node.clone());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(settings));
        let declared_off = crate::cluster::declared_off::run(node.clone());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(declared_off));
        let keys = crate::cluster::secret_keys::run(node.clone());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(keys));
        let rotation = crate::cluster::rotation::run(
            node.clone(),
            (self.commands.clone(), services.attestor.clone()),
            rotation,
        );
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(rotation));
        let groups = crate::cluster::groups::run(node.clone(), groups);
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(groups));
        tasks.spawn(labels_and_addons::run(node.clone(), maintained.clone(), self.commands.clone()));
        tasks.spawn(
            node.cancel.clone().run_until_cancelled_owned(crate::cluster::standing::run(node.clone())),
        );
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(maintenance::run(node.clone(), progress)));
        let permits = crate::cluster::permits::run(node.clone(), services.proposer.clone());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(permits));
        tasks.spawn(
            node.cancel
                .clone()
                .run_until_cancelled_owned(healing::decide(node.clone(), self.commands.clone())),
        );
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(healing::cordon(node.clone())));
        tasks.spawn(
            node.cancel.clone().run_until_cancelled_owned(crate::cluster::etcd_member::run(node.clone())),
        );
        tasks.spawn(
            node.cancel.clone().run_until_cancelled_owned(crate::cluster::registration::run(node.clone())),
        );
        let failover = crate::cluster::failover::run(node.clone());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(failover));
        tasks.spawn(upkeep::run(node.clone(), upkeep));
        tasks.spawn(tunnel::records::run(services.tunnels.clone()));
        tasks.spawn(node.clone().watch_executor());

        // Monitoring.
        let sources = Sources {
            work: current_work,
            ahead: current_ahead,
            registries: current_registries,
            rotation: current_rotation,
            drains: self.drainer.drains.clone(),
            keeps: maintained,
            upkeep: current_upkeep,
            measures: current_measures,
            maintenance: current_progress,
            updates: current_updates,
            groups: current_groups,
            starts,
            store: services.bundles.store.clone(),
        };
        tasks.spawn(reports::run(self.reports.clone(), sources));
        tasks.spawn(failure_detector::run(node.clone(), self.detector.clone(), self.duplicates.clone()));
        tasks.spawn(alerts::run(services.alerts.clone()));
        tasks.spawn(alerts::save(services.alerts.clone()));
        tasks.spawn(services.history.clone().save(node.clone()));
        let parts = services.clone();
        let of_parts = move || {
            let failure = current_copy_failure.borrow().clone();
            let copies = Metric::BackupFailed.at((!failure.is_empty()).into(), failure);
            parts
                .knocks
                .measure()
                .into_iter()
                .chain([copies, parts.targets.measure(), parts.channels.measure()])
                .chain(parts.sso_keys.measure())
                .chain(crate::site::attestation::measures(&parts.attestor))
                .chain(parts.archive.measure())
                .chain(api::tls::measure_certificate(&parts.node))
                .chain(parts.volumes.measure())
                .chain(crate::cluster::successors::measure(&parts.node))
                .collect()
        };
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(updates));
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(measures::run(
            node.clone(),
            of_parts,
            measured,
        )));

        // Software and relays.
        tasks.spawn(bundles::maintain(services.bundles.clone()));
        let ahead = bundles::ahead::run(services.bundles.clone());
        tasks.spawn(node.cancel.clone().run_until_cancelled_owned(ahead));
        tasks.spawn(uplink::run(self.uplink.clone()));
        self.start_fleet();
    }

    /// Starts the tasks that run the orders of a fleet and download their bundles.
    fn start_fleet(&self) {
        let (services, node) = (&self.services, &self.services.node);
        node.tasks.spawn(node.cancel.clone().run_until_cancelled_owned(crate::fleet::run(services.clone())));
        node.tasks.spawn(bundles::fleet::run(
            services.bundles.clone(),
            services.uplinks.clone(),
            self.uplink.way.clone(),
        ));
    }

    /// Starts the background tasks that may only run once the agent is ready to serve.
    fn start_when_ready(&self) {
        let tasks = &self.services.node.tasks;
        tasks.spawn(service::run(self.status.clone()));
        tasks.spawn(service::watchdog(self.services.node.clone()));
        tasks.spawn(agent_upgrade::run(Arc::new(AgentUpgrade {
            node: self.services.node.clone(),
            commands: self.commands.clone(),
            bundles: self.services.bundles.clone(),
            seats: self.seats.status.clone(),
        })));
    }
}

/// Ends the parts in order: background tasks, executor, consensus, mesh.
async fn end(node: &Node, mesh: MeshTask) {
    let tasks = &node.tasks;
    node.cancel.cancel();
    tasks.close();
    if tokio::time::timeout(GRACE, tasks.wait()).await.is_err() {
        tracing::warn!("some background tasks did not end within {} s", GRACE.as_secs());
    }
    if let Some(exec) = node.exec.get() {
        exec.close().await;
    }
    if let Some(consensus) = node.consensus.get() {
        consensus.shutdown().await;
    }
    mesh.shutdown().await;
}

/// Checks that no other program uses the agent's ports, before anything is opened. The error names the
/// program.
fn check_ports(config: &Config) -> Result<()> {
    let ports = [(config.mesh(), "mesh_port"), (config.knock(), "knock_port"), (config.api(), "api_port")];
    for (at, key) in ports {
        if let Some(holder) = host::port_holder(at) {
            let option = key.replace('_', "-");
            bail!(
                "port {at} is already in use by {holder}: stop that program, or set another {key} in {} (or --{option})",
                crate::context::config::FILE
            );
        }
    }
    Ok(())
}

/// Waits until the agent has to end, or `stop` completes.
async fn wait_for_end(node: &Arc<Node>, mesh: &MeshTask, stop: impl Future<Output = ()>) -> End {
    let mut ending = node.ending.subscribe();
    let consensus = node.consensus.get();
    let fatal = async {
        match consensus {
            Some(consensus) => consensus.fatal().await.to_string(),
            None => std::future::pending().await,
        }
    };
    let requested = async {
        match ending.wait_for(Option::is_some).await {
            Ok(why) => why.clone(),
            Err(_) => None,
        }
    };
    tokio::select! {
        () = stop => End::Requested,
        why = address::watch(node) => End::Restart(why),
        why = fatal => End::Failure(format!("consensus had to stop: {why}{}", disk_remedy(&node.config.state))),
        why = requested => why.map_or(End::Requested, End::Failure),
        () = mesh.stopped() => End::Failure("the mesh stopped unexpectedly".into()),
    }
}

/// Tries to write into the state directory, and returns the remedy if that fails; otherwise an empty text.
fn disk_remedy(state: &Path) -> String {
    let probe = state.join("probe");
    let written = files::write_atomic(&probe, &[0; 4096], 0o600).and_then(|()| files::remove(&probe));
    match written {
        Err(files::FileError::Io { error, path, .. }) => files::remedy(&error, &path),
        _ => String::new(),
    }
}
