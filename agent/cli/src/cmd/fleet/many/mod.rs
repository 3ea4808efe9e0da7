//! Changing commands with `--sites` or `--all-sites`: the [`Work`] of each becomes one order in the fleet's log.

mod planned;
mod relays;
pub(super) mod software;
#[cfg(test)]
mod tests;
mod upgrade_notes;

use std::collections::BTreeMap;

use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::{Digest, Name, SiteId};
use qb_orders::Site;

use super::addon_secrets::verified;
use super::destructive::destroyed;
use super::sign::site_list;
use crate::change::confirm::Confirm;
use crate::cmd::Command;
use crate::cmd::admin::AdminCommand;
use crate::cmd::agent::AgentCommand;
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::relay::RelayCommand;
use crate::cmd::work::{Source, Work};
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};
use crate::text::clean;

/// Signs the order of a command, and follows it.
///
/// # Errors
/// The command is for one site only, or see [`FleetSession::order`] and [`FleetSession::follow`].
pub(in crate::cmd) async fn run(ctx: &Ctx, selector: Selector, command: &Command) -> Result<(), CliError> {
    let mut fleet = ctx.fleet().await?;
    if let Command::Relay(verb) = command {
        let action = relays::action(&fleet, verb)?;
        if let RelayCommand::Add { url, relay_key: Some(key), org } = verb {
            return Box::pin(relays::add(&mut fleet, selector, action, (url, *key), org.as_ref())).await;
        }
    }
    let draft = match command {
        Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args))) if !args.is_of_catalogue() => {
            Box::pin(software::set_application(&fleet, selector, args)).await?
        }
        _ => match Box::pin(command.request(ctx)).await? {
            Work::Request(request) => {
                Box::pin(planned::draft(&fleet, selector, *request, source(command))).await?
            }
            work => sealed(&fleet, selector, &work).await?,
        },
    };
    if draft.steps.is_empty() && draft.parts.is_empty() {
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
    let confirm = destroyed(draft.steps.iter().chain(draft.parts.values().flatten()))
        .map_or(Confirm::YesNo, |name| Confirm::Type(format!("{}/{name}", fleet.config.name)));
    match fleet.order(OrderDraft { confirm, ..draft }).await? {
        Some(order) => fleet.follow(&order).await,
        None => Ok(()),
    }
}

/// Where the software of a command comes from; none if it installs nothing.
fn source(command: &Command) -> Option<Source> {
    match command {
        Command::Cluster(verb) => verb.source(),
        Command::Agent(AgentCommand::Upgrade(args)) => {
            Some(Source { bundle: Some(args.bundle.clone()), ..Source::default() })
        }
        _ => None,
    }
}

/// The order for work that may have a secret: the same steps for all sites if it needs no machines, else each site's own.
async fn sealed(fleet: &FleetSession<'_>, selector: Selector, work: &Work) -> Result<OrderDraft, CliError> {
    if let Some(actions) = work.actions(fleet.ctx, SiteId(Digest([0; 32])), &Site::default())? {
        return Ok(OrderDraft::new(selector, actions.into_iter().map(Step::Do).collect()));
    }
    let sites = fleet.targets(&selector).await?;
    let mut known = verified(fleet, &Vec::from_iter(&sites)).await;
    let sites =
        sites.into_iter().map(|site| (site.id, site.name, known.remove(&site.id).unwrap_or_default()));
    // A fleet names machines that only some of its sites have.
    let sites =
        Vec::from_iter(sites.map(|(id, name, site)| (id, name, Site { source: Default::default(), ..site })));
    Ok(OrderDraft { parts: parts(fleet.ctx, work, &sites)?, ..OrderDraft::new(selector, Vec::new()) })
}

/// Each site's own steps. The sites that are not known to have the machines for them are named, and left out.
///
/// # Errors
/// No site has them; or all have reported, and none has a machine that the work names.
fn parts(
    ctx: &Ctx,
    work: &Work,
    sites: &[(SiteId, Name, Site)],
) -> Result<BTreeMap<SiteId, Vec<Step>>, CliError> {
    let (mut parts, mut left_out) = (BTreeMap::new(), Vec::new());
    for (id, name, site) in sites {
        let located = |error: CliError| CliError { text: format!("Site {name}: {}", error.text), ..error };
        match work.actions(ctx, *id, site).map_err(located)? {
            Some(actions) => drop(parts.insert(*id, actions.into_iter().map(Step::Do).collect())),
            None => left_out.push(name.as_str()),
        }
    }
    let text =
        format!("No recent report and signed log name the machines of {}.", site_list(&left_out, false));
    if parts.is_empty() {
        return Err(CliError::refused(text).remedy("qb fleet status"));
    }
    let is_unknown = |name: &&String| {
        sites
            .iter()
            .all(|(.., site)| !site.nodes.is_empty() && site.nodes.iter().all(|node| node.name != **name))
    };
    if let Work::WithSecret(wanted) = work
        && let Some(name) = wanted.from.iter().find(is_unknown)
    {
        return Err(CliError::usage(format!("None of the selected sites has a node {}.", clean(name)))
            .remedy("qb node list --all-sites"));
    }
    if !left_out.is_empty() {
        ctx.out.print_err(&format!("{text} The order leaves them out: repeat it when they are online."));
    }
    Ok(parts)
}
