//! The one way in which [`Work`] is carried out at one site. The `mod.rs` of each noun calls this file, so this file
//! must not call them.

use qb_model::action::Action;
use qb_orders::Request;

use super::alert::{channel, rules, silence};
use super::backup::target;
use super::bundle::trust;
use super::cluster::{addon, adopt, attach, create, grant, group, options, registry, rotate, upgrade, whole};
use super::node::{label, maintain, ntp};
use super::planning;
use super::work::{Source, Work};
use crate::change::Change;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::sentence;
use crate::text::typed_command;

/// Plans work for one site, has it confirmed, signs it, and follows it. With `--plan` it prints the plan.
///
/// # Errors
/// It does not fit the site, the user declines, or the site refuses or fails.
pub(super) async fn carry_out(
    work: Work,
    session: &mut Session<'_>,
    source: &Source,
) -> Result<(), CliError> {
    match work {
        Work::Request(request) => Box::pin(request_at(session, *request, source)).await,
        Work::WithSecret(it) if matches!(it.action, Action::BackupTargetSet(_)) => {
            Box::pin(target::add(session, &it)).await
        }
        Work::WithSecret(it) => Box::pin(channel::add(session, &it)).await,
        Work::Registries(parts) => Box::pin(registry::sign::all(session, &parts)).await,
        Work::Manifest(cluster, addon, own) => {
            let manifest = Box::pin(own.lines(session, (&cluster, &addon))).await?;
            Box::pin(action_at(session, Action::ClusterAddonSet { cluster, addon, manifest })).await
        }
        Work::Application(input) => Box::pin(input.set(session)).await,
        Work::Adopt(cluster, nodes) => {
            let args = adopt::AdoptArgs { cluster, nodes, bundle: None };
            Box::pin(adopt::adopt(session, args)).await
        }
        Work::SingleSignOn(settings) => Box::pin(super::sso::set::run(session, *settings)).await,
    }
}

/// Connects to the current site, and carries out work that names no software.
pub(super) async fn run(ctx: &Ctx, work: Work) -> Result<(), CliError> {
    carry_out(work, &mut ctx.session().await?, &Source::default()).await
}

async fn request_at(session: &mut Session<'_>, request: Request, source: &Source) -> Result<(), CliError> {
    match request {
        Request::Do(action) => Box::pin(action_at(session, action)).await,
        Request::CreateCluster(new) => create::create(session, new, source).await,
        Request::UpgradeCluster(wanted) => upgrade::run(session, wanted, source).await,
        Request::SetAddon(wanted) => {
            addon::set::set(session, &wanted, source.bundle.as_deref(), &source.mirror).await
        }
        Request::UpgradeAddons { cluster, addons } => {
            addon::upgrade::run(session, &cluster, &addons, &source.mirror).await
        }
        Request::SetOptions { ref cluster, .. } => options::set(session, cluster, &request).await,
        Request::Attach(wanted) => attach::run(session, wanted, false).await,
        Request::LabelNode { node, labels } => label::label(session, &node, labels).await,
        Request::SetNtp { node, servers } => ntp::run(session, &node, servers).await,
        Request::SetPolicy(changes) => super::policy::set::run(session, changes).await,
        Request::Maintain(wanted) => maintain::order(session, wanted).await,
        Request::StopUpgrade(Some(name)) => upgrade::halt(session, &name).await,
        Request::StopUpgrade(None) => super::agent::upgrade::stop(session).await,
        Request::SetThresholds(wanted) => rules::set(session, wanted).await,
        Request::UpgradeAgents { .. } => {
            let order = planning::order(&request, &planning::site(session).await?)?;
            Box::pin(action_at(session, order.action)).await
        }
    }
}

/// Signs an action. One that needs no check, no other confirmation and no waiting needs no arm here.
async fn action_at(session: &mut Session<'_>, action: Action) -> Result<(), CliError> {
    let (mut done, mut next) = (None, None);
    match action.inner().clone() {
        Action::ClusterBackup { cluster }
        | Action::ClusterDelete { cluster }
        | Action::ClusterRelease { cluster }
        | Action::ClusterManage { cluster, .. } => {
            return whole::run(session, &cluster, action).await;
        }
        Action::ClusterRotateCa { cluster, .. } | Action::ClusterRotationPause { cluster, .. } => {
            return rotate::run(session, &cluster, action).await;
        }
        Action::ClusterGroupSet(qb_model::action::NodeGroup { cluster, name, .. })
        | Action::ClusterGroupRemove { cluster, name } => {
            return group::change(session, (&cluster, &name), action).await;
        }
        Action::ClusterAddonRemove { cluster, addon } => {
            return addon::remove(session, (&cluster, &addon), action).await;
        }
        Action::BackupSchedule(_) => return target::set_schedule(session, action).await,
        Action::ClusterGrant(grant) => grant::warn(session, &grant).await,
        Action::AlertSilence(it) => silence::check(session, (&it.rule, &it.subject)).await?,
        Action::AlertUnsilence { rule, subject } => silence::check(session, (&rule, &subject)).await?,
        Action::ClusterAddonSet { cluster, addon, .. } => {
            done = Some(format!("add-on {addon} of {cluster} is set"));
            next = Some(format!("qb cluster addon list {cluster}"));
        }
        Action::NodeMaintainStop { name } => {
            let rest = "a running drain is undone, and a running update or reboot completes";
            done = Some(format!("{name} is stopped; {rest}"));
        }
        Action::BackupTargetRemove { name } => {
            done = Some(format!("target {name} is removed; its existing backups are kept"));
        }
        Action::RecoverySet { .. } => next = Some("qb recovery show".to_owned()),
        Action::PublisherRemove { key } => {
            Box::pin(trust::warn_of_use_at_site(session, &key)).await;
            next = Some("qb bundle list".to_owned());
        }
        Action::PublisherAdd { .. } | Action::BundleFloor { .. } => {
            next = Some("qb bundle list".to_owned());
        }
        _ => {}
    }
    let change = Change::new(action, typed_command());
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    session.finish(
        &view,
        &done.unwrap_or_else(|| sentence::of(&change.action, &change.hosts)),
        next.as_deref(),
    )
}
