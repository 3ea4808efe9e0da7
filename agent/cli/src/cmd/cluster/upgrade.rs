//! `qb cluster upgrade` and `halt`.

use std::path::Path;

use qb_model::basics::driver::capabilities;
use qb_model::{Digest, Name, Version};
use qb_orders::request::UpgradeCluster;
use qb_orders::{Bundle, Request, Software};
use qb_portal::view::{BundleView, ClusterView};

use crate::args::drain::DrainArgs;
use crate::args::mirror::MirrorArgs;
use crate::args::values::{self, ReleaseVersion};
use crate::change::Change;
use crate::cmd::bundle::addon::catalogue;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::bundle::{find, push, release};
use crate::cmd::planning;
use crate::cmd::work::Source;
use crate::context::session::Session;
use crate::error::CliError;

use super::addon::upgrade::take;
use super::follow::{Goal, follow};

/// `qb cluster upgrade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster upgrade clus100 --version 1.36.3 --bundle kubeadm-1.36.3.qbb --plan
  qb cluster upgrade clus100 --version 1.36.3 --bundle 3f9a51c2 --batch 4
  qb cluster upgrade clus100 --version 1.36.3 --same-version")]
pub struct UpgradeArgs {
    /// The cluster
    pub cluster: Name,
    /// The new version, such as 1.36.3, or 1.36 for the newest patch that the site has; minor versions cannot be skipped
    #[arg(long, value_name = "VERSION", value_parser = values::release_version)]
    pub version: ReleaseVersion,
    /// The bundle: a file, which is sent to the site, or an id in `qb bundle list`; default: the
    /// site's one of that version
    #[arg(long, value_name = "FILE|DIGEST")]
    pub bundle: Option<String>,
    /// Also upgrade a cluster that has this version already, to the containerd, runc and CNI plugins of another bundle;
    /// without --bundle, one site takes its latest build
    #[arg(long)]
    pub same_version: bool,
    /// How many workers to upgrade at the same time; control plane nodes are always upgraded one by one
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub batch: u16,
    /// Ignore these preflight findings; they become part of what you sign (`qb preflight explain`)
    #[arg(long, value_name = "CODE,CODE", value_delimiter = ',', value_parser = values::finding_code)]
    pub ignore: Vec<String>,
    /// Choices for the drains.
    #[command(flatten)]
    pub drain: DrainArgs,
    /// Where to download newer add-ons from.
    #[command(flatten)]
    pub mirror: MirrorArgs,
}

impl UpgradeArgs {
    /// Their request, without its bundle.
    pub fn request(&self) -> UpgradeCluster {
        UpgradeCluster {
            cluster: self.cluster.clone(),
            version: self.version.clone(),
            bundle: None,
            same_version: self.same_version,
            batch: self.batch,
            ignore: self.ignore.clone(),
            drain: self.drain.choices(),
        }
    }
}

/// Finds a bundle of the site for a cluster by the beginning of its digest.
///
/// # Errors
/// No bundle or several match, or the bundle is for another driver, or its publisher is not accepted.
pub fn find_for(bundles: &[BundleView], text: &str, cluster: &ClusterView) -> Result<BundleView, CliError> {
    let other = |name: &Name| {
        let text =
            format!("The bundle is for driver {name}, but {} has driver {}.", cluster.name, cluster.driver);
        CliError::usage(text).remedy("qb bundle list")
    };
    find::find_bundle(bundles, text, cluster.driver.as_str(), other)
}

/// The bundles to choose from, and the digest that `--bundle` stands for.
async fn bundles(
    session: &Session<'_>,
    (typed, version): (Option<&str>, &ReleaseVersion),
    cluster: &ClusterView,
) -> Result<(Vec<Bundle>, Option<Digest>), CliError> {
    if let Some(path) = typed.map(Path::new).filter(|path| path.is_file()) {
        let (digest, manifest) = push::peek_file(path)?;
        return Ok((vec![Bundle { digest, name: manifest.driver, version: manifest.version }], Some(digest)));
    }
    let wanted = Wanted { name: Some(cluster.driver.as_str()), id: typed, version: version.exact() };
    let stored = signed::bundles(session, wanted).await?;
    let named = typed.map(|id| find_for(&stored, id, cluster)).transpose()?;
    Ok((planning::accepted(&stored), named.map(|bundle| bundle.digest)))
}

/// The command that makes exactly this upgrade.
fn command_line(upgrade: &UpgradeCluster) -> String {
    let UpgradeCluster { cluster, version, batch, .. } = upgrade;
    let mut line = format!("qb cluster upgrade {cluster} --version {version}");
    line.extend(upgrade.bundle.map(|bundle| format!(" --bundle {bundle}")));
    line += &format!(" --batch {batch}");
    line.extend((!upgrade.ignore.is_empty()).then(|| format!(" --ignore {}", upgrade.ignore.join(","))));
    line.extend(upgrade.same_version.then_some(" --same-version"));
    line + &upgrade.drain.flags()
}

/// `qb cluster upgrade`. A file is sent to the site first, except with `--plan`.
///
/// # Errors
/// The site refuses, or the upgrade stopped since a node failed.
pub(in crate::cmd) async fn run(
    session: &mut Session<'_>,
    wanted: UpgradeCluster,
    source: &Source,
) -> Result<(), CliError> {
    let (ctx, name) = (session.ctx, &wanted.cluster.clone());
    let typed = source.bundle.clone().or(wanted.bundle.map(|digest| digest.to_string()));
    let (mut site, cluster) = planning::site_with(session, name).await?;
    let (bundles, named) = bundles(session, (typed.as_deref(), &wanted.version), &cluster).await?;
    let catalogue = planning::sets(&catalogue(source.mirror.catalogue.as_deref())?);
    let software = Software { catalogue: &catalogue, bundles: &bundles };
    let mut addons = qb_orders::expand(&Request::UpgradeCluster(wanted).with_bundle(named), &site, software)?;
    let Some(Request::UpgradeCluster(upgrade)) = addons.pop() else { return Ok(()) };
    let version: Version = upgrade.version.to_string().parse()?;
    if let Some(path) =
        typed.as_deref().map(Path::new).filter(|it| it.is_file() && ctx.globals.plan.is_none())
    {
        let view = push::push(session, path).await?;
        ctx.out.hint(&format!(
            "Sent bundle {} {} ({}) to the site.",
            view.name,
            view.version,
            view.digest.short()
        ));
    }
    if capabilities(cluster.driver.as_str()).kubernetes {
        release::untested(&source.mirror, &version)?.into_iter().for_each(|text| ctx.out.hint(&text));
    }
    if !addons.is_empty() {
        take(session, &addons, &source.mirror).await?;
        if ctx.globals.plan.is_some() {
            ctx.out.hint("The upgrade of the nodes can be planned once these add-ons run.");
            return Ok(());
        }
        site = planning::site_with(session, name).await?.0;
    }
    let command = command_line(&upgrade);
    let plan = qb_orders::plan(&Request::UpgradeCluster(upgrade), &site, software)?;
    plan.notes.iter().for_each(|note| ctx.out.hint(note));
    let Some(view) = session.change(&Change::of(planning::only(plan)?, command)).await? else {
        return Ok(());
    };
    session.print_accepted(&view, &format!("{name} is being upgraded to {version}"));
    follow(session, &view, name, Goal::Upgraded(version)).await
}

/// `qb cluster halt`.
///
/// # Errors
/// The site refuses, or no upgrade is running.
pub(in crate::cmd) async fn halt(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    let (site, cluster) = planning::site_with(session, name).await?;
    let order = planning::order(&Request::StopUpgrade(Some(name.clone())), &site)?;
    let signed = session.change(&Change::of(order, format!("qb cluster halt {name}"))).await?;
    let Some((view, upgrade)) = signed.zip(cluster.upgrade) else { return Ok(()) };
    let what = format!("the upgrade of {name} to {} is stopped", upgrade.version);
    session.finish(&view, &what, Some(&format!("qb cluster show {name}")))
}
