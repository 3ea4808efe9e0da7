//! Seals the Secrets of an add-on for many sites. All get the same data, so it is encrypted once, and only the key is
//! sealed to each site's control plane.

use std::collections::BTreeMap;

use qb_drivers::addons::secrets;
use qb_model::action::{Action, AddonSecrets, Holder, SecretScope};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::REPORT_STALE_MS;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Name, NodeId, SiteId};
use qb_orders::{Catalogue, Site};
use serde_json::Value;

use super::sign::{is_fresh, member_report, site_list};
use crate::args::PlanMode;
use crate::cmd::cluster_secret::{self, Encrypted, INLINE_BYTES};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::text::{bytes, clean, names, plural};

/// Most bytes of an order with all its parts: what a relay accepts in one request.
const ORDER_BYTES: usize = 32 << 20;
/// Most bytes of Secrets that the parts of an application repeat, for all sites together. The relay keeps parts forever.
const REPEATED_BYTES: usize = 4 << 20;
/// Bytes of a part besides its manifest and Secrets, at most: the choice of a bundle, and the site's place in a wave.
const PART_BYTES: usize = 3 * 1024;
/// Bytes of the key that is sealed to one node, at most.
const HOLDER_BYTES: usize = 400;

/// A site as its report describes it, if that is recent. One voter signs a report, so it never decides who gets a secret.
pub(in crate::cmd) fn recent(log: &FleetLog, site: &SiteInput) -> Site {
    let report = member_report(log, site).filter(|it| is_fresh(it));
    report.map(|report| Site::reported(report, &Catalogue::new())).unwrap_or_default()
}

/// The sites that have reported recently, as their signed logs describe them. Secrets are sealed only to their machines.
/// Those that cannot be verified are missing, and named on stderr.
pub(in crate::cmd) async fn verified(
    fleet: &FleetSession<'_>,
    sites: &[&SiteInput],
) -> BTreeMap<SiteId, Site> {
    let online = sites.iter().copied().filter(|site| member_report(&fleet.log, site).is_some_and(is_fresh));
    let (mut results, mut all) = (fleet.verified_sites(&Vec::from_iter(online)).await, BTreeMap::new());
    for site in sites {
        match results.remove(&site.id) {
            Some(Ok(known)) => drop(all.insert(site.id, known)),
            Some(Err(error)) => fleet.ctx.out.print_err(&clean(&format!(
                "Nothing is sealed for {}, because its machines cannot be verified. {}",
                site.name, error.text
            ))),
            None => {}
        }
    }
    all
}

/// The control plane of each site that has one. The other sites are named on stderr.
async fn recipients(
    fleet: &FleetSession<'_>,
    sites: &[&SiteInput],
    (cluster, addon): (&Name, &Name),
) -> Result<BTreeMap<SiteId, Vec<NodeId>>, CliError> {
    let (known, mut found, mut left_out) = (verified(fleet, sites).await, BTreeMap::new(), Vec::new());
    for site in sites {
        let nodes = known.get(&site.id).map(|known| known.control_plane(cluster)).unwrap_or_default();
        if nodes.is_empty() {
            left_out.push(site.name.as_str());
        } else {
            found.insert(site.id, nodes);
        }
    }
    let text = format!(
        "The Secrets of {addon} cannot be sealed for {}, because that takes a report of the last {} minutes, and a control plane node of {cluster} in the site's signed log.",
        site_list(&left_out, fleet.ctx.globals.plan == Some(PlanMode::Full)),
        REPORT_STALE_MS / 60_000
    );
    if found.is_empty() {
        return Err(CliError::refused(text).remedy("qb fleet status"));
    }
    if !left_out.is_empty() {
        fleet.ctx.out.print_err(&format!(
            "{text} The order leaves them out: repeat the command when they are online and have one."
        ));
    }
    Ok(found)
}

/// Refuses an order that repeats `lines` for so many sites, with so many nodes in all, that no relay accepts it.
fn check_size(lines: &[String], sites: usize, nodes: usize) -> Result<(), CliError> {
    // A step is JSON inside the JSON of the parts, which is a text in the request.
    let mut text = serde_json::to_string(lines).map_err(CliError::json)?;
    for _ in 0..2 {
        text = serde_json::to_string(&text).map_err(CliError::json)?;
    }
    let size = sites * (text.len() + PART_BYTES) + nodes * HOLDER_BYTES;
    if size <= ORDER_BYTES {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "With Secrets for {}, the order would have about {}, and a relay accepts {}.",
        plural(sites, "site"),
        bytes(size as u64),
        bytes(ORDER_BYTES as u64)
    ))
    .remedy(format!(
        "select at most {} at a time with --sites; for a single manifest, --namespace default moves it into a bundle",
        plural(ORDER_BYTES / size.div_ceil(sites), "site")
    )))
}

/// The Secrets of an add-on, sealed for each site that can get them.
pub(in crate::cmd) struct SiteSecrets {
    cluster: Name,
    addon: Name,
    /// What all sites have in common. It has no holders.
    common: AddonSecrets,
    holders: BTreeMap<SiteId, Vec<Holder>>,
    /// The encrypted data, if it goes into the bundle instead of the order.
    pub(in crate::cmd) file: Option<Vec<u8>>,
}

impl SiteSecrets {
    /// Seals Secrets for these sites, and names those that are left out. `manifest` has the other lines of an add-on
    /// without a bundle, whose order must carry the data itself.
    ///
    /// # Errors
    /// A Secret is not valid, no site has reported a control plane, or the order would be too large.
    pub(in crate::cmd) async fn seal(
        fleet: &FleetSession<'_>,
        sites: &[&SiteInput],
        (cluster, addon): (&Name, &Name),
        objects: &[Value],
        manifest: Option<&[String]>,
    ) -> Result<Self, CliError> {
        let (scope, data) = (SecretScope::addon(cluster, addon), cluster_secret::secret_data(objects)?);
        let nodes = recipients(fleet, sites, (cluster, addon)).await?;
        let encrypted = Encrypted::new(fleet.ctx, scope, &data)?;
        let is_inline =
            manifest.is_some() || (data.len() <= INLINE_BYTES && data.len() * nodes.len() <= REPEATED_BYTES);
        let sealed = encrypted.secret(is_inline);
        let common = AddonSecrets { names: objects.iter().map(secrets::name).collect(), sealed };
        let lines = Vec::from_iter(manifest.into_iter().flatten().cloned().chain(common.lines()));
        check_size(&lines, nodes.len(), nodes.values().map(Vec::len).sum())?;
        let mut holders = BTreeMap::new();
        for (site, ids) in nodes {
            holders.insert(site, encrypted.sealed_to(site, &ids, false)?.holders);
        }
        let count = plural(holders.len(), "site");
        fleet
            .ctx
            .out
            .hint(&clean(&format!("Secrets of {addon}, sealed for {count}: {}", names(&common.names))));
        let file = (!is_inline).then_some(encrypted.data);
        Ok(Self { cluster: cluster.clone(), addon: addon.clone(), common, holders, file })
    }

    /// Whether they are sealed for this site.
    pub(in crate::cmd) fn includes(&self, site: &SiteId) -> bool {
        self.holders.contains_key(site)
    }

    /// For each site, the step that sets the add-on to these lines and its Secrets.
    pub(in crate::cmd) fn steps(&self, lines: &[String]) -> BTreeMap<SiteId, Vec<Step>> {
        let step = |holders: &[Holder]| {
            let mut own = self.common.clone();
            own.sealed.holders = holders.to_vec();
            Step::Do(Action::ClusterAddonSet {
                cluster: self.cluster.clone(),
                addon: self.addon.clone(),
                manifest: lines.iter().cloned().chain(own.lines()).collect(),
            })
        };
        self.holders.iter().map(|(site, holders)| (*site, vec![step(holders)])).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_that_no_relay_accepts_is_refused_with_a_number_of_sites_that_fits() {
        let manifest = |kib: usize| vec!["x".repeat(31); kib * 32];
        assert!(check_size(&manifest(8), 2_000, 6_000).is_ok());
        let error = check_size(&manifest(28), 2_000, 6_000).unwrap_err();
        assert!(error.text.contains("a relay accepts 32 MiB"), "{}", error.text);
        let most: usize = error.remedy.unwrap().split(' ').nth(3).unwrap().parse().unwrap();
        assert!(check_size(&manifest(28), most, 3 * most).is_ok());
        assert!(check_size(&manifest(28), most + 1, 3 * (most + 1)).is_err());
    }
}
