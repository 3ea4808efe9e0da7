//! Which part of the crate carries out which [`HostAction`].
//!
//! Each action has two functions. The *check* changes nothing and returns whether the result is there already. The
//! *apply* step brings it about; it can be killed at any point and run again.

use qb_drivers::host_step::{HostAction, HostUnit, KubeadmVerb};

use crate::addons::plugins;
use crate::config::groups::on_host::with_runtime;
use crate::config::registries::on_host::with_registries;
use crate::etcd::restore;
use crate::host::{Host, files};
use crate::kubernetes::{
    api, image_check, images, kernel_settings, kubeadm, kubeadm_run, own_services, services, stray_manifests,
    upgrade_kubelet,
};
use crate::lifecycle::cleanup;
use crate::lifecycle::join;
use crate::lifecycle::rollback;
use crate::machine::preflight;
use crate::network;
use crate::security::certificates;
use crate::service::progress::StepError;

/// Whether the result of the action is there already. Changes nothing.
pub(crate) async fn check(host: &Host, action: &HostAction) -> Result<bool, StepError> {
    match action {
        HostAction::Fit => preflight::on_host::check(host).await,
        HostAction::Validate { tree, configuration } => {
            image_check::validate(host, tree, configuration).await.map(|()| true)
        }
        HostAction::Select { tree } => files::is_selected(host, tree),
        HostAction::Files { files } => {
            files::are_written(host, &with_runtime(&host.dir, &with_registries(&host.dir, files)?)?)
        }
        HostAction::Plugins => plugins::are_installed(host),
        HostAction::Remove { places } => files::are_removed(host, places),
        HostAction::Enable { unit } => services::is_enabled(host, *unit).await,
        HostAction::Start { unit } => services::is_running(host, *unit).await,
        HostAction::Install { service } => own_services::is_current(host, *service).await,
        HostAction::Stop { unit } => services::is_stopped(host, *unit).await,
        HostAction::Images { tree, without, pause } => {
            // A worker's tree lacks the images of the control plane, whose nodes check the whole bundle.
            if without.is_empty() {
                image_check::verify(host, tree.as_ref()).await?;
            }
            images::are_imported(host, &images::RequiredImages { tree: tree.as_ref(), without, pause }).await
        }
        HostAction::Network(network) => network::on_host::check(host, network).await,
        HostAction::PlaceSecret { secret, discovery } => join::on_host::is_placed(host, secret, discovery),
        HostAction::DropSecret { paths } => join::on_host::are_deleted(host, paths),
        HostAction::Kubeadm(run) if run.verb == KubeadmVerb::RenewCertificates => {
            certificates::on_host::is_renewed(host)
        }
        HostAction::Kubeadm(run) => kubeadm::is_done(host, run),
        HostAction::AwaitApi { server, version, .. } => {
            Ok(!restore::alarms::are_pending(host) && api::is_ready(host, server, version.as_ref()).await?)
        }
        HostAction::AwaitNode { name, version, external_network, .. } => {
            Ok(api::is_node_ready(host, name, version, *external_network).await)
        }
        HostAction::Manifests => api::are_manifests_applied(host),
        HostAction::Sync => Ok(false),
        HostAction::PublishAuthority => Err(not_for_helpers()),
        HostAction::Keep { tree } => rollback::is_stored(host, tree),
        HostAction::GoBack { tree, .. } => rollback::is_rolled_back(host, tree),
        HostAction::Record => cleanup::record::check(host),
        HostAction::Settings { modules, sysctls } => kernel_settings::check(host, modules, sysctls),
        HostAction::Clean { external_network } => {
            Ok(cleanup::check(host).await? && (!external_network || cleanup::check_plugins(host)?))
        }
        HostAction::Compare => cleanup::check_compared(host).await,
        HostAction::OthersHealthy => certificates::on_host::check_others(host).await.map(|()| true),
        HostAction::CheckBackup { .. } | HostAction::HandBack { .. } => Ok(false),
        HostAction::Adoption { .. } => Ok(false),
        HostAction::Park { order, .. } => restore::is_control_plane_stopped(host, *order).await,
        HostAction::RestoreStore { order, .. } => restore::is_restored(host, *order),
        HostAction::Unpark => restore::is_control_plane_started(host),
        HostAction::CatchUp { version, .. } => Ok(restore::catch_up::is_done(host, version).await?
            && crate::security::rotation::objects::are_current(host).await?),
        HostAction::OnlyControlPlane { name, .. } => restore::is_only_control_plane(host, name).await,
        HostAction::OnlyMembers { name, members } => {
            crate::nodes::on_host::has_only_members(host, name, members).await
        }
        HostAction::Adopt { order, .. } => restore::is_restored(host, *order),
        HostAction::OnlyNode { name, .. } => restore::adopt::is_only_node(host, name).await,
        HostAction::DropAdopted => restore::adopt::is_dropped(host),
        HostAction::RestartPart { part, .. } => certificates::on_host::is_restarted(host, *part),
    }
}

/// What [`check`] has found when it returns false.
pub(super) fn finding(action: &HostAction) -> &'static str {
    use HostAction as A;
    match action {
        A::Enable { .. } => "the service is not enabled",
        A::Start { .. } | A::Install { .. } => "the service is not running with its current configuration",
        A::Stop { .. } => "the service is still running",
        A::Images { .. } => "containerd lacks some of the images",
        A::Network(_) => "links, routes or firewall rules of the pod network differ",
        A::Settings { .. } => "a kernel module is not loaded or a sysctl has another value",
        A::AwaitApi { .. } => "the API server is not ready",
        A::AwaitNode { .. } => "the node is not Ready",
        A::Remove { .. } | A::DropSecret { .. } | A::DropAdopted => "the files still exist",
        A::Clean { .. } => "parts of the cluster are still on this machine",
        A::Park { .. } => "the control plane is still running",
        A::CatchUp { .. } => "the restored cluster is not configured for this Kubernetes version",
        A::OnlyControlPlane { .. } | A::OnlyMembers { .. } | A::OnlyNode { .. } => {
            "the cluster's Nodes do not match its members"
        }
        _ => "the files that it writes are missing or differ",
    }
}

/// Carries out the action.
pub(crate) async fn apply(host: &Host, action: &HostAction) -> Result<(), StepError> {
    match action {
        // Only a check: a failed one has returned its error already.
        HostAction::Fit | HostAction::Validate { .. } => Ok(()),
        HostAction::Select { tree } => files::select(host, tree),
        HostAction::Files { files } => {
            files::write(host, &with_runtime(&host.dir, &with_registries(&host.dir, files)?)?)
        }
        HostAction::Plugins => plugins::install(host),
        HostAction::Remove { places } => files::remove(host, places),
        HostAction::Enable { unit } => services::enable(host, *unit).await,
        HostAction::Start { unit: HostUnit::Kubelet } => upgrade_kubelet::start(host).await,
        HostAction::Start { unit } => services::start(host, *unit).await,
        HostAction::Install { service } => {
            // Both run a copy of the executor.
            if service.unit() == HostUnit::Network {
                crate::nodes::fencing::on_host::renew(host).await?;
            }
            own_services::install(host, *service).await
        }
        HostAction::Stop { unit } => {
            // Fencing ends first, since it withdraws through the balancer.
            if *unit == HostUnit::Balancer {
                crate::nodes::fencing::on_host::remove(host).await?;
            }
            services::stop(host, *unit).await
        }
        HostAction::Images { tree, without, pause } => {
            images::import(host, &images::RequiredImages { tree: tree.as_ref(), without, pause }).await
        }
        HostAction::Network(network) => network::on_host::apply(host, network).await,
        HostAction::PlaceSecret { secret, discovery } => join::on_host::place(host, secret, discovery),
        HostAction::DropSecret { paths } => join::on_host::delete_all(host, paths),
        HostAction::Kubeadm(run) => {
            if run.verb == KubeadmVerb::RenewCertificates {
                certificates::on_host::prepare_renewal(host)?;
            }
            restore::alarms::disarm_during(host, kubeadm_run::run(host, run)).await
        }
        HostAction::AwaitApi { server, version, limit_s } => {
            upgrade_kubelet::resume(host).await?;
            let ready = api::await_ready(host, server, version.as_ref(), *limit_s);
            restore::alarms::disarm_during(host, ready).await
        }
        HostAction::AwaitNode { name, version, limit_s, external_network } => {
            api::await_node(host, name, version, *external_network, *limit_s).await
        }
        HostAction::Manifests => api::apply_manifests(host).await,
        HostAction::Sync => kubeadm::sync(host),
        HostAction::PublishAuthority => Err(not_for_helpers()),
        HostAction::Keep { tree } => {
            stray_manifests::check(&host.root, &kubeadm::PARTS)?;
            if let Some(record) = crate::lifecycle::adoption::Record::read(&host.dir)? {
                crate::lifecycle::adoption::programs::keep(host, &record).await?;
            }
            rollback::store(host, tree)
        }
        HostAction::GoBack { tree, name, server, limit_s } => {
            rollback::roll_back(host, tree, name, server.as_deref(), *limit_s).await
        }
        HostAction::Record => cleanup::record::apply(host).await,
        HostAction::Settings { modules, sysctls } => kernel_settings::apply(host, modules, sysctls).await,
        HostAction::Clean { external_network } => {
            cleanup::apply(host).await?;
            // After the add-on's pods have ended: they would write the files again.
            if *external_network { cleanup::apply_plugins(host) } else { Ok(()) }
        }
        HostAction::Compare => cleanup::apply_compared(host).await,
        // Only a check, as above.
        HostAction::OthersHealthy => Ok(()),
        HostAction::CheckBackup { backup } => restore::check_backup(host, backup).await,
        HostAction::Park { limit_s, .. } => {
            // The pod of a stray manifest would keep running.
            stray_manifests::check(&host.root, &kubeadm::PARTS)?;
            restore::stop_control_plane(host, *limit_s).await
        }
        HostAction::RestoreStore { backup, order, name, address } => {
            let member = restore::OnlyMember { name, address };
            restore::restore(host, backup, *order, &member).await
        }
        HostAction::Unpark => {
            restore::start_control_plane(host)?;
            // Kubelets 1.22.0 to 1.22.2 never start a static pod again whose manifest came back unchanged.
            host.units.restart(HostUnit::Kubelet.name()).await
        }
        HostAction::CatchUp { version, config } => {
            if !restore::catch_up::is_done(host, version).await? {
                restore::catch_up::run(host, version, config).await?;
            }
            crate::security::rotation::objects::catch_up(host).await
        }
        HostAction::OnlyControlPlane { name, version } => {
            restore::remove_other_control_planes(host, name, version).await
        }
        HostAction::OnlyMembers { name, members } => {
            crate::nodes::on_host::keep_only_members(host, name, members).await
        }
        HostAction::Adopt { snapshot, order, name, address } => {
            restore::adopt::adopt(host, snapshot, *order, &restore::OnlyMember { name, address }).await
        }
        HostAction::OnlyNode { name, version } => {
            restore::adopt::remove_other_nodes(host, name, version).await
        }
        HostAction::DropAdopted => restore::adopt::finish(host).await,
        HostAction::HandBack { step } => crate::lifecycle::hand_back::apply(host, step).await,
        HostAction::Adoption { step } => crate::lifecycle::adoption::on_host::apply(host, step).await,
        HostAction::RestartPart { part, limit_s } => {
            certificates::on_host::restart(host, *part, *limit_s).await
        }
    }
}

/// The error for an action that the executor does itself, without a helper.
fn not_for_helpers() -> StepError {
    StepError::damaged("the helper's order")
}

#[cfg(test)]
#[path = "actions_tests.rs"]
mod actions_tests;
