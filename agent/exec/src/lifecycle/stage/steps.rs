//! Which function carries out which kind of step. Each kind has a check, which changes nothing and also verifies the
//! result, and an apply function.

use qb_drivers::StepAction;
use qb_drivers::host_step::HostAction;

use crate::lifecycle::stage::{Context, certificates, files, host, network, secret, units};
use crate::service::progress::StepError;

/// Whether the result of the action is there already.
pub(crate) async fn check(context: &Context, action: &StepAction) -> Result<bool, StepError> {
    match action {
        StepAction::Directories { paths } => Ok(files::do_exist(context, paths)),
        StepAction::Unpack { bundle, into } => files::is_unpacked(context, bundle, into),
        StepAction::Files { files } => files::are_written(context, files),
        StepAction::CheckConfig { bundle, files } => files::match_schemas(context, bundle, files),
        StepAction::MakeAuthority { authority, .. } => certificates::has_authority(context, authority),
        StepAction::IssueServing { authority, serving, address } => {
            certificates::has_serving(context, authority, serving, address)
        }
        StepAction::OwnCredential { into, identity, .. } => secret::has_credential(context, into, identity),
        StepAction::OpenSecret(parts) => secret::is_open(context, parts),
        StepAction::Unit { stand_in, config, defaults } => {
            units::is_running(context, *stand_in, config, defaults).await
        }
        StepAction::AwaitReady { server, path, authority, .. } => {
            Ok(network::is_ready(context, server, path, authority).await.is_ok())
        }
        StepAction::AwaitJoined { status, .. } => Ok(network::has_joined(context, status).await?.is_ok()),
        StepAction::Remove { path } => files::is_gone(context, path),
        StepAction::Publish { path } => files::is_published(context, path),
        StepAction::StopUnit { stand_in } => units::is_stopped(context, *stand_in).await,
        StepAction::Deregister { config, .. } => network::has_left(context, config),
        StepAction::RemoveTree => Ok(files::is_tree_gone(context)),
        StepAction::OpenKubeSecret { into } => secret::is_kube_open(context, into),
        StepAction::Host { host: HostAction::PublishAuthority } => host::is_published(context),
        // The helper checks itself, before and after.
        StepAction::Host { .. } => Ok(false),
    }
}

/// What [`check`] has found when it returns false.
pub(crate) fn finding(action: &StepAction) -> &'static str {
    use StepAction as A;
    match action {
        A::Unit { .. } => "the service is not running",
        A::StopUnit { .. } => "the service is still running",
        A::AwaitReady { .. } => "the API server is not ready",
        A::AwaitJoined { .. } => "the node has not joined",
        A::Deregister { .. } => "the node is still registered",
        A::Remove { .. } | A::RemoveTree => "the files still exist",
        _ => "the files that it writes are missing or differ",
    }
}

/// Whether applying the action includes its verification: a helper checks its own work.
pub(crate) fn is_verified_by_apply(action: &StepAction) -> bool {
    matches!(action, StepAction::Host { host } if *host != HostAction::PublishAuthority)
}

/// Carries out the action. `id` is the step's number, under which a long wait reports what it waits for.
pub(crate) async fn apply(context: &mut Context, id: u16, action: &StepAction) -> Result<(), StepError> {
    match action {
        StepAction::Directories { paths } => files::make(context, paths),
        StepAction::Unpack { into, .. } => files::unpack(context, id, into).await,
        StepAction::Files { files } => files::write(context, files),
        // Only a check: a failed one has returned its error already.
        StepAction::CheckConfig { .. } => Ok(()),
        StepAction::MakeAuthority { name, authority } => {
            certificates::make_authority(context, name, authority)
        }
        StepAction::IssueServing { authority, serving, address } => {
            certificates::issue_serving(context, authority, serving, address)
        }
        StepAction::OwnCredential { offers, into, .. } => secret::own_credential(context, offers, into),
        StepAction::OpenSecret(parts) => secret::open(context, parts),
        StepAction::Unit { stand_in, config, defaults } => {
            units::run(context, *stand_in, config, defaults).await
        }
        StepAction::AwaitReady { server, path, authority, limit_s } => {
            let probe = network::Ready { server, path, authority };
            network::await_ready(context, id, probe, *limit_s).await
        }
        StepAction::AwaitJoined { status, limit_s } => {
            network::await_joined(context, id, status, *limit_s).await
        }
        StepAction::Remove { path } => files::remove(context, path),
        StepAction::Publish { path } => files::publish(context, path),
        StepAction::StopUnit { stand_in } => units::stop(context, *stand_in).await,
        StepAction::Deregister { config, limit_s } => network::leave(context, id, config, *limit_s).await,
        StepAction::RemoveTree => files::remove_tree(context),
        StepAction::OpenKubeSecret { into } => secret::open_kube(context, into),
        StepAction::Host { host: HostAction::PublishAuthority } => host::publish(context),
        StepAction::Host { host: action } => host::apply(context, id, action).await,
    }
}
