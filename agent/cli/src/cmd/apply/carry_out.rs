//! Runs the confirmed commands of `qb apply` at one site.

use super::addon_secrets::Unsealed;
use super::applications::Applications;
use super::difference::Step;
use super::export;
use super::file::SiteFile;
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::node::NodeCommand;
use crate::cmd::{Command, cluster, node, policy};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::plural;

/// Runs the confirmed steps, which were planned for the site as it `is`.
pub(super) async fn carry_out_all(
    ctx: &Ctx,
    session: &mut Session<'_>,
    steps: Vec<(Step, Option<Command>)>,
    mut is: SiteFile,
    (unsealed, applications): (&Unsealed, &Applications),
) -> Result<(), CliError> {
    let changes = plural(steps.len(), "change");
    // The cluster whose add-ons the previous step may have set, such as its pod network.
    let mut with_addons = None;
    for (done, (step, command)) in steps.into_iter().enumerate() {
        let stopped = |_: &CliError| {
            ctx.out
                .hint(&format!("Stopped after {done} of {changes}. Run the same command again to continue."));
        };
        if done > 0 {
            check_unchanged(session, &step, &mut is, with_addons).await.inspect_err(stopped)?;
        }
        with_addons = match &command {
            Some(Command::Cluster(ClusterCommand::Create(args))) => Some(args.cluster.clone()),
            Some(Command::Cluster(ClusterCommand::Upgrade(args))) => Some(args.cluster.clone()),
            _ => None,
        };
        if let Some(input) = applications.input(&step) {
            Box::pin(input.set(session)).await.inspect_err(stopped)?;
            continue;
        }
        let manifest = unsealed.manifest(session, &step).await.inspect_err(stopped)?;
        carry_out(session, command, manifest).await.inspect_err(stopped)?;
    }
    Ok(())
}

/// Refuses a step if the values that it replaces differ from those of the plan. The step is then anchored at what was
/// compared here, so the site itself refuses it after any later change.
/// Add-ons that this key has set in the cluster `with_addons` become part of the plan first.
async fn check_unchanged(
    session: &mut Session<'_>,
    step: &Step,
    planned: &mut SiteFile,
    with_addons: Option<qb_model::Name>,
) -> Result<(), CliError> {
    let key = session.key()?.public;
    let now = export::describe(session, &export::members(session).await?).await?;
    if let Some(cluster) = with_addons {
        let site = session.verified().await?;
        for (name, (_, origin)) in site.addons(&cluster) {
            let spec = now.clusters.get(cluster.as_str()).and_then(|now| now.addons.get(name.as_str()));
            if let Some(spec) = spec.filter(|_| origin.keys.contains(&key)) {
                planned
                    .clusters
                    .entry(cluster.to_string())
                    .or_default()
                    .addons
                    .insert(name.to_string(), spec.clone());
            }
        }
    }
    if step.replaces_the_same(planned, &now) {
        return Ok(());
    }
    let text = format!(
        "`{}` was not signed, because it would overwrite a change that was made after the plan.",
        step.text()
    );
    let error = CliError::refused(text).remedy("to see the new difference, repeat the command with --plan");
    Err(CliError { reason: Some("conflict".to_owned()), ..error })
}

async fn carry_out(
    session: &mut Session<'_>,
    command: Option<Command>,
    manifest: Vec<String>,
) -> Result<(), CliError> {
    match command {
        Some(Command::Node(NodeCommand::Label { node, labels })) => {
            node::label::label(session, &node, &labels).await
        }
        Some(Command::Cluster(ClusterCommand::Create(args))) => cluster::create::create(session, args).await,
        Some(Command::Cluster(ClusterCommand::Upgrade(args))) => cluster::upgrade::run(session, &args).await,
        Some(Command::Cluster(ClusterCommand::Attach(args))) => cluster::attach::run(session, args).await,
        Some(Command::Cluster(ClusterCommand::Adopt(args))) => {
            Box::pin(cluster::adopt::adopt(session, args)).await
        }
        Some(Command::Cluster(ClusterCommand::Manage(args))) => {
            Box::pin(cluster::adopt::manage(session, &args)).await
        }
        Some(Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args)))) => {
            match args.is_of_catalogue() {
                false => cluster::addon::set_manifest(session, &args, manifest).await,
                true => cluster::addon::set::run(session, &args).await,
            }
        }
        Some(Command::Cluster(ClusterCommand::Set(args))) => cluster::options::set(session, &args).await,
        Some(Command::Cluster(ClusterCommand::Group(verb))) => {
            Box::pin(cluster::group::run(session, &verb)).await
        }
        Some(Command::Cluster(ClusterCommand::Registry(verb))) => {
            Box::pin(cluster::registry::run(session, &verb)).await
        }
        Some(Command::Policy(verb)) => policy::run(session, verb).await,
        other => Box::pin(super::setting_steps::carry_out(session, other)).await,
    }
}
