//! Copies the bundles of a fleet that moves.

use std::collections::BTreeSet;

use super::transfer::{self, Source};
use crate::cmd::bundle::fleet::{stored, views};
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::fleet::sign::member_report;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::text::plural;

/// Copies the complete bundles of the `old` relay that the `new` one lacks. Returns how many it has left out: a relay serves
/// bundles only in the name of a site, so it needs one that has reported there.
///
/// # Errors
/// A relay cannot be reached, a bundle is damaged, or the new org's quota is used up.
pub(in crate::cmd) async fn from_relay(
    old: &FleetSession<'_>,
    new: &FleetSession<'_>,
) -> Result<usize, CliError> {
    let (present, mut missing) = (stored(new).await?, views(old).await?);
    missing.retain(|view| view.received == view.size && present.iter().all(|it| it.digest != view.digest));
    let missing =
        Vec::from_iter(missing.iter().filter_map(|view| Some((FleetBundle::of_view(view)?, view.size))));
    let sites = if missing.is_empty() { Vec::new() } else { old.reports().await? };
    let Some(site) = sites.iter().find(|site| member_report(&old.log, site).is_some()) else {
        return Ok(missing.len());
    };
    let relay = &old.config.relay;
    let copy_all = async {
        for (bundle, size) in &missing {
            let id = bundle.digest.short();
            let downloaded =
                transfer::download(new, Source::Relay(&old.client, site.id, *size), bundle).await;
            let file = downloaded.map_err(|error| {
                CliError::failed(format!("Bundle {id} was not copied from {relay}. {}", error.text)).remedy(
                    format!(
                        "repeat the command; to move without it, run this first: qb fleet bundle remove {id}"
                    ),
                )
            })?;
            transfer::upload(new, &file).await?;
        }
        transfer::keep_only(new, &BTreeSet::new())
    };
    transfer::keeping_alive(&old.client, copy_all).await?;
    old.ctx.out.hint(&format!("Copied {} from {relay}.", plural(missing.len(), "bundle")));
    Ok(0)
}
