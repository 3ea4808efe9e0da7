//! `qb cluster addon upgrade`, and the add-ons that go before an upgrade of Kubernetes.

use qb_model::Name;
use qb_orders::{Request, Software};

use super::set;
use crate::args::mirror::MirrorArgs;
use crate::cmd::bundle::addon::catalogue;
use crate::cmd::planning;
use crate::context::session::Session;
use crate::error::CliError;

/// Sets the add-ons of these requests, each after the pods of the one before are ready. With `--plan` it names them.
///
/// # Errors
/// One of them fails; or `--no-wait` is given, though something must wait for them.
pub(in crate::cmd) async fn take(
    session: &mut Session<'_>,
    requests: &[Request],
    from: &MirrorArgs,
) -> Result<(), CliError> {
    for request in requests {
        let Request::SetAddon(wanted) = request else { continue };
        let (addon, version) = (&wanted.addon, wanted.version.as_ref().map_or("", |it| it.as_str()));
        let line = format!("qb cluster addon set {} {addon} --version {version}", wanted.cluster);
        if session.ctx.globals.plan.is_some() {
            session
                .ctx
                .out
                .print_err(&format!("~ add-on {addon}  goes to {version}; its objects: {line} --plan"));
        } else if session.ctx.globals.no_wait {
            return Err(CliError::usage(format!(
                "{addon} must be upgraded to {version} first, which is not possible with --no-wait."
            ))
            .remedy(line));
        } else {
            set::set(session, wanted, None, from).await?;
        }
    }
    Ok(())
}

pub(in crate::cmd) async fn run(
    session: &mut Session<'_>,
    name: &Name,
    addons: &[Name],
    from: &MirrorArgs,
) -> Result<(), CliError> {
    let (site, cluster) = planning::site_with(session, name).await?;
    let catalogue = planning::sets(&catalogue(from.catalogue.as_deref())?);
    let request = Request::UpgradeAddons { cluster: name.clone(), addons: addons.to_vec() };
    let requests = qb_orders::expand(&request, &site, Software { catalogue: &catalogue, bundles: &[] })?;
    if requests.is_empty() {
        session
            .ctx
            .out
            .hint(&format!("The catalogue has nothing newer for {name} on Kubernetes {}.", cluster.version));
    }
    take(session, &requests, from).await
}
