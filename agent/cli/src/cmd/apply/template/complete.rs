//! Completes the steps for applications with their bundles and sealed Secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_model::fleet::step::Step;

use super::site::Unsealed;
use super::survey::Planned;
use crate::cmd::bundle::fleet::stored;
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::cluster::addon::application::Prepared;
use crate::error::CliError;
use crate::fleet::FleetSession;

/// The steps of each site that gets a part, with their Secrets sealed. Bundles that the relay lacks are built and uploaded.
///
/// # Errors
/// An image cannot be had, or this computer has no publisher key that a site accepts.
pub(super) async fn complete(
    fleet: &FleetSession<'_>,
    sites: &[Planned],
) -> Result<BTreeMap<qb_model::SiteId, Vec<Step>>, CliError> {
    let has_any = sites.iter().any(|site| !site.plan.unsealed.is_empty());
    let mut bundles = if has_any { stored(fleet).await? } else { Vec::new() };
    let (mut parts, mut built) = (BTreeMap::new(), Vec::<(&Arc<Prepared>, FleetBundle)>::new());
    for site in sites.iter().filter(|site| site.has_part) {
        let mut steps = site.plan.steps.clone();
        for Unsealed { step, application, keys, publishers } in &site.plan.unsealed {
            let own = built.iter().find(|(of, _)| Arc::ptr_eq(of, application)).map(|(_, bundle)| bundle);
            let known = bundles.iter().find(|it| publishers.contains(&it.publisher) && application.is_in(it));
            let bundle = match known.or(own).cloned() {
                Some(bundle) => bundle,
                None => {
                    let bundle = Box::pin(application.upload(fleet)).await?;
                    built.push((application, bundle.clone()));
                    bundles.push(bundle.clone());
                    bundle
                }
            };
            if !publishers.contains(&bundle.publisher) {
                let text = format!(
                    "Site {} does not accept this computer's publisher key. Nothing was signed.",
                    site.name
                );
                return Err(CliError::refused(text).remedy("name the key under `publishers` in the template"));
            }
            steps[*step] = Step::Do(application.action(bundle.digest, site.id, keys)?);
        }
        parts.insert(site.id, steps);
    }
    Ok(parts)
}
