//! What uses a publisher's bundles, for `qb bundle distrust`; and from which version on a site accepts bundles.

use std::collections::BTreeMap;

use qb_drivers::bundle::signed_by;
use qb_model::{Digest, PublicKey};

use super::signed;
use crate::cmd::checked;
use crate::cmd::fleet::sign::{member_report, site_list};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::out::table::{Column, Table};
use crate::proof::audit;

/// Warns of the clusters and add-ons of a site whose bundles this key has signed.
pub(in crate::cmd) async fn warn_of_use_at_site(session: &Session<'_>, key: &PublicKey) {
    warn_of_use(session.ctx, key, used_at_site(session, key).await);
}

async fn used_at_site(session: &Session<'_>, key: &PublicKey) -> Result<Vec<String>, CliError> {
    let (site, heads) = (session.verified().await?, signed::heads(session).await?);
    let is_signed = |bundle: &Digest| heads.get(bundle).is_some_and(|head| signed_by(head, &[*key]).is_ok());
    let mut users = Vec::new();
    for (name, cluster) in &site.clusters {
        users.extend(is_signed(&cluster.bundle).then(|| format!("cluster {name}")));
        let addons = checked::addons(&site, name, &[])
            .into_iter()
            .filter(|it| it.bundle.as_ref().is_some_and(is_signed));
        users.extend(addons.map(|addon| format!("add-on {} of {name}", addon.name)));
    }
    Ok(users)
}

/// Warns of the clusters and add-ons at a fleet's sites whose bundles at the relay this key has signed.
pub(in crate::cmd) async fn warn_of_use_in_fleet(fleet: &FleetSession<'_>, key: &PublicKey) {
    warn_of_use(fleet.ctx, key, used_in_fleet(fleet, key).await);
}

async fn used_in_fleet(fleet: &FleetSession<'_>, key: &PublicKey) -> Result<Vec<String>, CliError> {
    let mut bundles = super::fleet::stored(fleet).await?;
    bundles.retain(|bundle| bundle.publisher == *key);
    let is_signed = |used: Option<Digest>| bundles.iter().any(|it| Some(it.digest) == used);
    let mut sites_of = BTreeMap::<String, Vec<String>>::new();
    for site in fleet.selected_reports().await? {
        for cluster in member_report(&fleet.log, &site).iter().flat_map(|report| &report.clusters) {
            let addons = cluster.addons.iter().filter(|(_, addon)| is_signed(addon.bundle));
            let addons = addons.map(|(name, _)| format!("add-on {name} of {}", cluster.name));
            for user in addons.chain(
                bundles.iter().any(|it| it.is_run_by(cluster)).then(|| format!("cluster {}", cluster.name)),
            ) {
                sites_of.entry(user).or_default().push(site.name.to_string());
            }
        }
    }
    let users = sites_of.iter().map(|(user, sites)| format!("{user} at {}", site_list(sites, false)));
    Ok(users.collect())
}

fn warn_of_use(ctx: &Ctx, key: &PublicKey, users: Result<Vec<String>, CliError>) {
    let users = match users {
        Ok(users) if users.is_empty() => return,
        Ok(users) => users,
        // A stolen key must be distrusted even while a site is offline, and cannot list its bundles.
        Err(error) => {
            return ctx
                .out
                .print_err(&format!("Cannot find out what uses this publisher's bundles: {}", error.text));
        }
    };
    ctx.out.print_err(&format!(
        "Warning: this publisher signed the bundles of {}. They keep running, but no machine can install them any more, so none can join such a cluster.
Unless the key was stolen, first have another publisher sign these bundles, and switch to the copies:
  qb key new next --kind publisher
  qb key export-public next
  qb bundle trust next KEY
  qb bundle export ID -o old.qbb
  qb bundle sign old.qbb --signed-by {key} --publisher next -o new.qbb
  qb bundle push new.qbb
  qb cluster upgrade CLUSTER --version VERSION --same-version --bundle ID
  qb cluster addon set CLUSTER ADDON --bundle ID",
        users.join("; ")
    ));
}

/// Prints the oldest allowed versions, derived from the signed log on this computer.
pub(super) async fn floors(ctx: &Ctx) -> Result<(), CliError> {
    let session = ctx.session().await?;
    let trust = audit::trust_state(&session).await?;
    if ctx.out.documents() {
        return ctx.out.document(trust.floors());
    }
    if trust.floors().is_empty() {
        ctx.out
            .hint("There is no limit: nodes may install any version.  Next: qb bundle floor DRIVER VERSION");
        return Ok(());
    }
    let mut table = Table::new([Column::new("DRIVER"), Column::new("OLDEST")]);
    for (driver, version) in trust.floors() {
        table.row([driver.as_str().into(), version.as_str().into()]);
    }
    ctx.out.print(&ctx.out.render(&table))
}
