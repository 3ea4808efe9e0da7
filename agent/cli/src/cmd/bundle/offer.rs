//! Offers to download Kubernetes for a new cluster where the site has no bundle of it. One confirmation covers the
//! publisher, the bundle and the cluster. `qb portal` gets further versions in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use qb_model::basics::driver::KUBEADM;
use qb_model::{Digest, Version};
use qb_orders::request::CreateCluster;
use qb_portal::view::{BundleView, NodeState, NodeView};

use crate::args::mirror::MirrorArgs;
use crate::args::values::ReleaseVersion;
use crate::change::confirm::Confirm;
use crate::context::Key;
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::keyfile::Kind;
use crate::proof::audit;

use super::build_args::BuildArgs;
use super::keys::{accept, publisher};
use super::merge::{self, Half};
use super::{on_site, push, release, tree};

/// Whether Kubernetes can be installed on a node: the agent alone, as in a demonstration, has no rights to do that.
pub(in crate::cmd) fn runs_kubernetes(node: &NodeView) -> bool {
    node.executor.is_some() && !matches!(node.state, NodeState::Waiting | NodeState::Revoked)
}

/// The architectures of the machines that can run Kubernetes, as publishers name them, the most frequent first.
pub(super) fn architectures(nodes: &[NodeView]) -> Vec<&'static str> {
    let mut counts: BTreeMap<&'static str, usize> = BTreeMap::new();
    let able = nodes.iter().filter(|node| runs_kubernetes(node)).filter_map(|node| node.facts.as_ref());
    for arch in able.filter_map(|facts| release::architecture(Some(&facts.arch)).ok()) {
        *counts.entry(arch).or_default() += 1;
    }
    let mut all: Vec<_> = counts.keys().copied().collect();
    all.sort_by_key(|arch| std::cmp::Reverse(counts[arch]));
    all
}

/// Asks once, then has the site accept the publisher, downloads the release and sends its bundle.
///
/// # Errors
/// The user declines, the release is unknown, or a download or the site fails.
pub(super) async fn offer(
    session: &mut Session<'_>,
    (args, mirror): (&CreateCluster, &MirrorArgs),
    nodes: &[NodeView],
) -> Result<BundleView, CliError> {
    let (ctx, site) = (session.ctx, session.site.clone());
    let catalogue = release::catalogue(mirror.catalogue.as_deref())?;
    let version = release::find(&catalogue, args.version.as_ref())?.version.clone();
    release::check_tested(mirror, &version)?;
    let arches = architectures(nodes);
    let Some(arch) = arches.first() else {
        return Err(CliError::failed(
            "No machine of the site reports an architecture that Kubernetes runs on.",
        )
        .remedy("qb node list -o wide"));
    };
    let name = publisher(&site)?;
    let key = ctx.open_key(&name, Kind::Publisher, &site.name)?;
    let accepted = audit::trust_state(session).await?.publishers().contains_key(&key.public);
    let first = if accepted { String::new() } else { format!("accept bundles of publisher {name}, ") };
    let author = session.author().await?;
    ctx.out.hint(&format!("{} has no bundle of Kubernetes yet.", site.name));
    // A relay forwards no bundle of that size, but the site can download it itself.
    let by_site = session.at_relay();
    let way = if by_site {
        format!("have a node of the site download Kubernetes {version} for {arch}")
    } else {
        format!("download Kubernetes {version}, send it to the site")
    };
    let what = format!("{first}{way}, and create cluster {} from it", args.cluster);
    session.confirm(&author, &what, &Confirm::YesNo)?;
    // First, because it fails at once if more owners have to sign.
    if !accepted {
        accept(session, &name, key.public, Confirm::Done).await?;
    }
    if by_site {
        return on_site::build(session, &key, &version, arch, mirror.allow_unverified_images).await;
    }
    download_and_push(session, &key, mirror, version, &arches).await
}

/// A release that a site is to get.
pub(crate) struct Download<'a> {
    pub(crate) version: &'a Version,
    /// One or two, such as `amd64`.
    pub(crate) architectures: &'a [String],
    /// Whether a node downloads it, instead of this computer.
    pub(crate) on_site: bool,
}

/// Asks once, has the site accept the publisher if needed, and gets the release's bundle onto the site. With `is_plan`,
/// it only prints a document with the `sentence` that it would ask.
///
/// # Errors
/// The user declines, the release is unknown, or a download or the site fails.
pub(crate) async fn provide(
    session: &mut Session<'_>,
    &Download { version, architectures, on_site }: &Download<'_>,
    is_plan: bool,
) -> Result<(), CliError> {
    let arches = architectures.iter().map(|arch| release::architecture(Some(arch)));
    let arches = Vec::from_iter(arches.collect::<Result<BTreeSet<_>, _>>()?);
    let Some(first) = arches.first().filter(|_| !on_site || arches.len() == 1) else {
        return Err(CliError::usage("Choose one architecture, or two if this computer downloads."));
    };
    // A site can know newer releases than this program.
    if !on_site {
        release::find(&release::catalogue(None)?, Some(&ReleaseVersion::Exact(version.clone())))?;
    }
    release::check_tested(&MirrorArgs::default(), version)?;
    let place = if on_site { "a node of the site" } else { "this computer" };
    let what = format!("Kubernetes {version} for {} on {place}", arches.join(" and "));
    let Some(key) = confirm_download(session, &what, is_plan).await? else { return Ok(()) };
    if on_site {
        return on_site::build(session, &key, version, first, false).await.map(drop);
    }
    let view = download_and_push(session, &key, &MirrorArgs::default(), version.clone(), &arches).await?;
    push::pushed(session.ctx, &view)
}

/// Asks whether to download `what` and sign its bundle, has the site accept the publisher if needed, and returns the
/// publisher's key. With `is_plan`, it only prints a document with the `sentence` that it would ask, and returns no key.
///
/// # Errors
/// There is no publisher key, the user declines, or the site fails.
pub(super) async fn confirm_download(
    session: &mut Session<'_>,
    what: &str,
    is_plan: bool,
) -> Result<Option<Key>, CliError> {
    let (ctx, name) = (session.ctx, publisher(&session.site)?);
    let key = ctx.open_key(&name, Kind::Publisher, &session.site.name)?;
    let accepted = audit::trust_state(session).await?.publishers().contains_key(&key.public);
    let accepts = if accepted { String::new() } else { format!("accept bundles of publisher {name}, ") };
    let what = format!("{accepts}download {what}, sign its bundle with key {name}, and store it at the site");
    if is_plan {
        return ctx.out.document(&serde_json::json!({"v": 1, "sentence": what})).map(|()| None);
    }
    let author = session.author().await?;
    session.confirm(&author, &what, &Confirm::YesNo)?;
    if !accepted {
        accept(session, &name, key.public, Confirm::Done).await?;
    }
    Ok(Some(key))
}

/// Downloads a release, builds its bundle, signs it with a publisher's key and sends it to the site.
///
/// # Errors
/// A download or the site fails.
pub(in crate::cmd) async fn download_and_push(
    session: &Session<'_>,
    key: &Key,
    from: &MirrorArgs,
    version: Version,
    arches: &[&str],
) -> Result<BundleView, CliError> {
    let ctx = session.ctx;
    let cache = ctx.paths.cache().join("bundles");
    let mut built = Vec::new();
    for arch in arches {
        let build = BuildArgs::release(KUBEADM.parse()?, version.clone(), (*arch).to_owned(), from.clone());
        let (_, folder) =
            release::download(ctx, &build, &cache, |_| cache.join(format!("tree-{version}"))).await?;
        let file = cache.join(format!("{KUBEADM}-{version}-{arch}.qbb"));
        built.push((tree::build(&folder, &version, key.secret()?, &file, false, &ctx.out)?, file));
    }
    merge_and_push(session, key, built).await
}

/// Sends the site the bundle of one architecture, or that of two merged, and deletes their files.
///
/// # Errors
/// A file cannot be read or written, or the site fails.
pub(super) async fn merge_and_push(
    session: &Session<'_>,
    key: &Key,
    mut built: Vec<(Digest, PathBuf)>,
) -> Result<BundleView, CliError> {
    let ctx = session.ctx;
    if let [(_, one), (_, other)] = &built[..] {
        let file = one.with_extension("both.qbb");
        let halves = [Half::open(ctx, one, key)?, Half::open(ctx, other, key)?];
        built.push((merge::write(halves, key, &file)?, file));
    }
    let (_, file) = built.last().cloned().ok_or_else(|| CliError::failed("No architecture was chosen."))?;
    let view = push::push(session, &file).await?;
    // Its parts stay in the cache, from which it can be built again.
    for (_, file) in built {
        let _ = std::fs::remove_file(file);
    }
    Ok(view)
}
