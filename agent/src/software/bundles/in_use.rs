//! The bundles that a site's state names. Pure.

use qb_model::Digest;
use qb_model::basics::driver::capabilities;
use qb_model::envelope::Envelope;
use qb_model::fleet::step::Step;
use qb_model::intent::Intent;
use qb_model::state::SiteState;

use crate::software::store::retention::{Named, User};

/// The bundles that are in use: of each cluster, its add-ons and its ordered or halted upgrade, and of a running upgrade
/// of the agents.
pub(super) fn references(site: &SiteState) -> Vec<Named> {
    let mut all = Vec::new();
    for cluster in site.clusters().values() {
        let large = capabilities(cluster.driver.as_str()).kubernetes;
        let upgrade = cluster.upgrade.as_ref().filter(|upgrade| upgrade.bundle != cluster.bundle);
        all.push(Named { user: User::Cluster(cluster.name.clone()), bundle: cluster.bundle, large });
        all.extend(upgrade.map(|upgrade| Named {
            user: User::Upgrade(cluster.name.clone()),
            bundle: upgrade.bundle,
            large,
        }));
        all.extend(crate::site::addons::choices(site, cluster).map(|(addon, choice)| Named {
            user: User::Addon(cluster.name.clone(), addon.clone()),
            bundle: choice.bundle,
            large,
        }));
        all.extend(cluster.addons.keys().filter_map(|addon| {
            let bundle = crate::site::addons::previous_bundle(site, &cluster.name, addon)?;
            Some(Named { user: User::PreviousAddon(cluster.name.clone(), addon.clone()), bundle, large })
        }));
    }
    let agents = site.agent_upgrade().filter(|upgrade| upgrade.rolling());
    all.extend(agents.map(|upgrade| Named { user: User::Agents, bundle: upgrade.bundle, large: false }));
    all
}

/// Whether an order of the fleet names a bundle, and is unfinished or still in effect.
pub(super) fn is_of_fleet(site: &SiteState, bundle: Digest) -> bool {
    let mut in_effect = Vec::from_iter(site.agent_upgrade().map(|upgrade| upgrade.cites));
    for cluster in site.clusters().values() {
        in_effect.push(cluster.installed);
        in_effect.extend(cluster.upgrade.as_ref().map(|upgrade| upgrade.cites));
        for (name, addon) in &cluster.addons {
            in_effect.push(addon.cites);
            in_effect.extend(site.ready_addon(&cluster.name, name));
        }
    }
    let named_by_fleet = |intent: &Digest| {
        let envelope =
            Envelope::parse(&site.intents().get(intent)?.envelope).ok().filter(Envelope::is_derived)?;
        Step::Do(Intent::parse(envelope.payload()).ok()?.action).bundle()
    };
    site.fleet_bundles().contains_key(&bundle)
        || in_effect.iter().any(|cites| named_by_fleet(&cites.digest) == Some(bundle))
}
