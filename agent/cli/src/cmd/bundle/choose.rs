//! Chooses what a new cluster runs, and the bundle that it is installed from. If the site has none, a rehearsal's is
//! built here, and one of Kubernetes is offered.

use qb_model::basics::driver::{KUBEADM, REHEARSAL, capabilities};
use qb_model::{Digest, Name, Version};
use qb_orders::request::CreateCluster;
use qb_portal::view::{BundleView, NodeView};

use crate::args::values::ReleaseVersion;
use crate::change::confirm::Confirm;
use crate::cmd::work::Source;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::local::keyfile::Kind;
use crate::text::{begins, bytes as size, clean};

use super::build::{REHEARSAL_VERSION, build};
use super::keys::{accept, publisher};
use super::offer::runs_kubernetes;
use super::signed::{self, Wanted};
use super::{offer, push};

/// The bundle of a new cluster, and how the cluster is confirmed.
#[derive(Debug)]
pub struct Chosen {
    /// The bundle, whose name is the driver.
    pub bundle: BundleView,
    /// `Done` if the cluster was confirmed together with its bundle.
    pub confirm: Confirm,
}

/// What a new cluster runs.
///
/// Without `--driver`, a script gets a rehearsal, as in every release. Whoever can be asked gets Kubernetes if a machine
/// can run it.
pub fn driver<'a>(
    (args, id): (&'a CreateCluster, Option<&str>),
    bundles: &'a [BundleView],
    nodes: &[NodeView],
    can_ask: bool,
) -> &'a str {
    let named = id.and_then(|id| bundles.iter().find(|bundle| begins(&bundle.digest, id)));
    match (&args.driver, named) {
        (Some(driver), _) => driver.as_str(),
        (None, Some(bundle)) => bundle.name.as_str(),
        (None, None) if can_ask && nodes.iter().any(runs_kubernetes) => KUBEADM,
        (None, None) => REHEARSAL,
    }
}

/// The bundle for a new cluster: the named one, else the newest accepted one for the driver. If there is none, one is
/// built: without a question for a rehearsal, and after one for Kubernetes.
///
/// # Errors
/// The site has no suitable bundle.
pub(in crate::cmd) async fn choose(
    session: &mut Session<'_>,
    args: &CreateCluster,
    source: &Source,
) -> Result<Chosen, CliError> {
    let (ctx, id) = (session.ctx, source.bundle.as_deref());
    let can_ask = ctx.can_prompt() && !ctx.globals.yes;
    let nodes = if can_ask { session.api.nodes().await? } else { Vec::new() };
    let name = Some(driver((args, id), &[], &nodes, can_ask));
    let wanted = Wanted { name, id, version: args.version.as_ref().and_then(ReleaseVersion::exact) };
    let bundles = signed::bundles(session, wanted).await?;
    let digest = id.map(|id| resolve(&bundles, id)).transpose()?;
    let driver: Name = driver((args, id), &bundles, &nodes, can_ask).parse()?;
    let can = capabilities(driver.as_str());
    if args.driver.is_none() && id.is_none() && can.simulated {
        ctx.out.hint(&format!(
            "Cluster {} is a rehearsal: its nodes run stand-ins instead of Kubernetes.{}",
            args.cluster,
            if can_ask {
                " No machine of the site can run Kubernetes."
            } else {
                " For Kubernetes: --driver kubeadm"
            }
        ));
    }
    if let Some(bundle) = newest_match(&bundles, &driver, digest, args.version.as_ref()) {
        return Ok(Chosen { bundle: bundle.clone(), confirm: Confirm::YesNo });
    }
    if id.is_some() || !(can.simulated || can.kubernetes && can_ask) {
        return Err(CliError::failed(format!("The site has no such bundle for driver {driver}."))
            .remedy("qb bundle list shows its bundles; to send one: qb bundle push FILE"));
    }
    if ctx.globals.plan.is_some() {
        let text = format!("Cannot plan this yet: the site has no bundle for driver {driver}.");
        return Err(CliError::failed(text).remedy("leave out --plan: then a bundle is built and sent"));
    }
    if can.kubernetes {
        return Ok(Chosen {
            bundle: offer::offer(session, (args, &source.mirror), &nodes).await?,
            confirm: Confirm::Done,
        });
    }
    let version = match &args.version {
        Some(ReleaseVersion::Exact(version)) => version.clone(),
        Some(minor) => format!("{minor}.0").parse()?,
        None => REHEARSAL_VERSION.parse()?,
    };
    Ok(Chosen { bundle: build_and_push(session, &driver, &version).await?, confirm: Confirm::YesNo })
}

/// The digest that the value of `--bundle` stands for.
fn resolve(bundles: &[BundleView], id: &str) -> Result<Digest, CliError> {
    let missing =
        || CliError::usage(format!("The site has no bundle {}.", clean(id))).remedy("qb bundle list");
    id.parse().or_else(|_| {
        Ok(super::find::by_id(bundles, id)?.filter(|_| !id.is_empty()).ok_or_else(missing)?.digest)
    })
}

/// The newest accepted bundle for a driver, of this digest and version if they are given.
pub fn newest_match<'a>(
    bundles: &'a [BundleView],
    driver: &Name,
    digest: Option<Digest>,
    version: Option<&ReleaseVersion>,
) -> Option<&'a BundleView> {
    bundles
        .iter()
        .filter(|b| b.name == *driver && b.publisher.is_some())
        .filter(|b| digest.is_none_or(|d| d == b.digest))
        .filter(|b| version.is_none_or(|v| v.matches(&b.version)))
        .max_by(|a, b| a.version.precedence(&b.version))
}

async fn build_and_push(
    session: &mut Session<'_>,
    driver: &Name,
    version: &Version,
) -> Result<BundleView, CliError> {
    let (ctx, current) = (session.ctx, session.site.clone());
    ctx.out.hint("The site has no bundle for driver rehearsal: building one.");
    let (digest, bytes) = build(ctx, Some(&publisher(&current)?), driver, version)?;
    ctx.out.hint(&format!(
        "Built {driver} {version}, id {}, signed with key {}.",
        digest.short(),
        publisher(&current)?
    ));
    match push::push_bytes(session, bytes.clone()).await {
        Ok(view) if view.publisher.is_some() => return Ok(view),
        Ok(_) => {}
        // Other refusals occur again below, after the publisher was accepted.
        Err(error) if error.exit == Exit::Unreachable => return Err(error),
        Err(error) => ctx.out.trace(&format!("not accepted yet: {error}")),
    }
    let name = publisher(&current)?;
    let key = ctx.open_key(&name, Kind::Publisher, &current.name)?.public;
    ctx.out.hint(&format!(
        "Publisher {name} is not accepted by {} yet. An owner has to sign for it first.",
        current.name
    ));
    accept(session, &name, key, Confirm::YesNo).await?;
    let view = push::push_bytes(session, bytes).await?;
    ctx.out.hint(&format!("Sent the bundle to {}: {}.", current.name, size(view.size)));
    Ok(view)
}
