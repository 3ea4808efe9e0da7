//! Changing commands with `--sites` or `--all-sites`: each becomes one order in the fleet's log.

mod planned;
mod registries;
mod relays;
mod software;
mod sso;
mod typed;
mod upgrade_notes;

use std::collections::{BTreeMap, BTreeSet};

use qb_model::SiteId;
use qb_model::action::Action;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::standing::Target;

use super::destructive::destroyed;
use super::sign::{is_fresh, member_report, site_list};
use crate::change::confirm::Confirm;
use crate::cmd::Command;
use crate::cmd::admin::AdminCommand;
use crate::cmd::agent::AgentCommand;
use crate::cmd::backup::BackupCommand;
use crate::cmd::backup::target::{self, TargetArgs, TargetCommand};
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::relay::RelayCommand;
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};

/// Signs the order of a command, and follows it.
///
/// # Errors
/// The command is for one site only, or see [`FleetSession::order`] and [`FleetSession::follow`].
pub(in crate::cmd) async fn run(ctx: &Ctx, selector: Selector, command: &Command) -> Result<(), CliError> {
    let (mut fleet, mut parts, mut notes) = (ctx.fleet().await?, BTreeMap::new(), Vec::new());
    let planned = Box::pin(planned::draft(&fleet, &selector, command)).await?;
    let steps = match command {
        _ if planned.is_some() => planned.map_or_else(Vec::new, |draft| {
            (parts, notes) = (draft.parts, draft.notes);
            draft.steps
        }),
        Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args))) => {
            let steps;
            (steps, parts) = Box::pin(software::set_application(&fleet, &selector, args)).await?;
            steps
        }
        Command::Agent(AgentCommand::Upgrade(args)) => software::upgrade_agents(&fleet, args).await?,
        Command::Backup(BackupCommand::Target(TargetCommand::Add(args))) => {
            parts = sealed_targets(&fleet, &selector, args).await?;
            Vec::new()
        }
        Command::Relay(RelayCommand::Add { url, relay_key, org }) => {
            return Box::pin(relays::add(&mut fleet, selector, url, *relay_key, org.as_ref())).await;
        }
        Command::Relay(RelayCommand::Remove { relay }) => vec![relays::remove(&fleet, relay)?],
        Command::Cluster(ClusterCommand::Registry(verb)) => {
            let steps;
            (steps, parts) = Box::pin(registries::steps(&fleet, &selector, verb)).await?;
            steps
        }
        Command::Sso(verb) => {
            let steps;
            (steps, parts) = Box::pin(sso::steps(&fleet, &selector, verb)).await?;
            steps
        }
        _ => vec![typed::step(command, &ctx.globals.rollout)?],
    };
    if steps.is_empty() && parts.is_empty() {
        ctx.out.hint("The selected sites need no change.");
        return Ok(());
    }
    if let Command::Admin(AdminCommand::Remove { admin, .. }) = command
        && fleet.log.people().admins().contains_key(admin)
    {
        ctx.out.print_err(&format!(
            "This removes only the sites' own accounts. To remove the fleet's person, too: qb fleet admin remove {admin}"
        ));
    }
    if let Command::Bundle(crate::cmd::bundle::BundleCommand::Distrust { key }) = command {
        Box::pin(crate::cmd::bundle::trust::warn_of_use_in_fleet(&fleet, key)).await;
    }
    let confirm = destroyed(steps.iter().chain(parts.values().flatten()))
        .map_or(Confirm::YesNo, |name| Confirm::Type(format!("{}/{name}", fleet.config.name)));
    match fleet.order(OrderDraft { parts, confirm, notes, ..OrderDraft::new(selector, steps) }).await? {
        Some(order) => fleet.follow(&order).await,
        None => Ok(()),
    }
}

/// For each site, the step that sets a target whose secret is sealed to its machines. A stale report could name a
/// machine that was revoked since, so such sites are left out.
async fn sealed_targets(
    fleet: &FleetSession<'_>,
    selector: &Selector,
    args: &TargetArgs,
) -> Result<BTreeMap<SiteId, Vec<Step>>, CliError> {
    let ((target, secret), mut parts, mut left_out) = (target::describe(args)?, BTreeMap::new(), Vec::new());
    for site in fleet.targets(selector).await? {
        let nodes =
            member_report(&fleet.log, &site).filter(|it| is_fresh(it)).into_iter().flat_map(|it| &it.nodes);
        let writers = nodes.filter(|node| match args.from.is_empty() {
            true => node.voter,
            false => args.from.iter().any(|name| name == node.name.as_str()),
        });
        let writers: Vec<_> = BTreeSet::from_iter(writers.map(|node| node.id))
            .into_iter()
            .map(|node| qb_backup::seal_secret(site.id, &target.url, node, &secret))
            .collect::<Result<_, _>>()
            .map_err(|e| CliError::failed(e.to_string()))?;
        if writers.is_empty() {
            left_out.push(site.name.to_string());
        } else {
            parts.insert(
                site.id,
                vec![Step::Do(Action::BackupTargetSet(Target { writers, ..target.clone() }))],
            );
        }
    }
    report_left_out(fleet, &left_out, parts.is_empty()).map(|()| parts)
}

/// Names the sites that an order leaves out for lack of a report. It is an error if `are_all`.
fn report_left_out(fleet: &FleetSession<'_>, left_out: &[String], are_all: bool) -> Result<(), CliError> {
    let text = format!("No recent report names the machines of {}.", site_list(left_out, false));
    if are_all {
        return Err(CliError::refused(text).remedy("qb fleet status"));
    }
    if !left_out.is_empty() {
        fleet
            .ctx
            .out
            .print_err(&format!("{text} The order leaves them out: repeat it when they are online."));
    }
    Ok(())
}
