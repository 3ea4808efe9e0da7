//! Brings Kubernetes to the site of this machine: its bundle, a cluster, and the wait until pods run.

use std::path::Path;
use std::time::Duration;

use qb_drivers::bundle::claimed_keys;
use qb_model::basics::driver::{KUBEADM, capabilities};
use qb_model::words::fingerprint;
use qb_model::{Millis, Name, PublicKey};
use qb_portal::view::{BundleView, ClusterState, ClusterView, NodeView};
use tokio::time::Instant;

use crate::access::credential;
use crate::access::kubeconfig::{server, session_kubeconfig};
use crate::access::kubectl::{TemporaryKubeconfig, program};
use crate::args::mirror::MirrorArgs;
use crate::args::values::{ReleaseVersion, millis};
use crate::change::confirm::Confirm;
use crate::cmd::bundle::choose::newest_match;
use crate::cmd::bundle::keys::accept;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::bundle::{keys, offer, push, release};
use crate::cmd::cluster;
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::attach::AttachArgs;
use crate::cmd::cluster::create::CreateArgs;
use crate::cmd::cluster::kubeconfig::KubeconfigArgs;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::{CliError, Exit, sentence};
use crate::follow::deadline::Deadline;
use crate::follow::reconnect::{MAX_OUTAGE, reconnect};
use crate::local::keyfile::Kind;
use crate::out::progress::{changes, current, errors};
use crate::out::status_line::StatusLine;
use crate::out::{findings, waiting};
use crate::proof::audit;
use crate::text::{clean, span};

use super::steps::Source;
use super::{UpArgs, again, machine, storage};

/// For how long nothing may advance, without `--wait`.
const TIMEOUT: Duration = Duration::from_secs(900);
/// How often the cluster's state is read.
const POLL: Duration = Duration::from_millis(300);
/// How often pods are listed: each time is a run of kubectl.
const PODS_POLL: Duration = Duration::from_millis(300);

/// Where Kubernetes comes from, by the arguments.
///
/// # Errors
/// The catalogue has no such release, or the file is no bundle of Kubernetes.
pub(super) fn source(args: &UpArgs) -> Result<Source, CliError> {
    let Some(path) = &args.bundle else {
        let catalogue = release::catalogue(args.mirror.catalogue.as_deref())?;
        let version = release::find(&catalogue, args.version.as_ref())?.version.clone();
        release::check_tested(&args.mirror, &version)?;
        return Ok(Source::Download { version });
    };
    let (_, manifest) = push::peek_file(path)?;
    if !capabilities(manifest.name.as_str()).kubernetes {
        let text = format!("{} holds {}, not Kubernetes.", path.display(), manifest.name);
        return Err(CliError::usage(text).remedy("qb bundle build --version 1.36"));
    }
    let publisher = fingerprint(&signer(path)?.0);
    Ok(Source::File { path: path.clone(), version: manifest.version, publisher })
}

/// The key that a bundle says it was signed with. The site verifies that.
fn signer(path: &Path) -> Result<PublicKey, CliError> {
    let keys =
        claimed_keys(&push::beginning(path)?).map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    keys.first().copied().ok_or_else(|| {
        CliError::usage(format!("{} has no signature.", path.display()))
            .remedy("qb bundle build --version 1.36")
    })
}

/// Makes the cluster on this machine, as far as that is left to do, and waits until its pods run. Returns the address
/// of its API server, and whether the add-on for volumes runs.
///
/// # Errors
/// The download, the site or Kubernetes fails, or the time to wait is over.
pub(super) async fn make(
    ctx: &Ctx,
    inner: &Ctx,
    args: &UpArgs,
    source: &Source,
    node: &NodeView,
) -> Result<(String, bool), CliError> {
    let begun = Instant::now();
    let mut session = inner.session().await?;
    let known = session.api.clusters().await?.into_iter().find(|known| known.name == args.cluster);
    if let Some(other) = node.cluster.as_ref().filter(|other| **other != args.cluster) {
        return Err(CliError::refused(format!("This machine is a node of cluster {other} already."))
            .remedy(again::with_cluster(other.as_str())));
    }
    match &known {
        Some(known) if known.rehearsal => {
            return Err(CliError::refused(format!("Cluster {} is a rehearsal.", known.name))
                .remedy(format!("choose another name: {}", again::with_cluster("NAME"))));
        }
        Some(_) => {}
        None => {
            let bundle = bundle(ctx, &mut session, source, &args.mirror).await?;
            create(inner, args, &bundle).await?;
        }
    }
    super::consent_to_firewall(inner, args).await?;
    let ordered = match storage::order(ctx, inner, args).await {
        Err(error) if error.exit == Exit::Interrupted => return Err(error),
        other => other,
    };
    if node.cluster.is_none() {
        attach(inner, args, node).await?;
    }
    let cluster = ready(ctx, &mut session, &args.cluster, begun).await?;
    pods(ctx, &mut session, &cluster, begun).await?;
    confirmed(ctx, &mut session, &args.cluster, begun).await?;
    let took = span(millis(begun.elapsed()));
    super::done(
        ctx,
        &format!(
            "cluster {} runs Kubernetes {} and its first pods, after {took}",
            cluster.name, cluster.version
        ),
    );
    let has_storage = storage::finish(ctx, inner, args, ordered).await?;
    Ok((server(&clean(cluster.endpoint.as_deref().unwrap_or_default())), has_storage))
}

/// The site's bundle of the version; downloaded or taken from the file if the site has none.
async fn bundle(
    ctx: &Ctx,
    session: &mut Session<'_>,
    source: &Source,
    from: &MirrorArgs,
) -> Result<BundleView, CliError> {
    let wanted = Wanted { name: Some(KUBEADM), id: None, version: Some(source.version()) };
    let bundles = signed::bundles(session, wanted).await?;
    let version = ReleaseVersion::Exact(source.version().clone());
    if let Some(held) = newest_match(&bundles, &KUBEADM.parse()?, None, Some(&version)) {
        return Ok(held.clone());
    }
    let own = keys::publisher(&session.site)?;
    let key = session.ctx.open_key(&own, Kind::Publisher, &session.site.name)?;
    let publishers = audit::trust_state(session).await?.publishers().clone();
    // The download shows its progress.
    let shown = Ctx { out: ctx.out.clone(), ..session.ctx.clone() };
    let visible = shown.session().await?;
    match source {
        Source::Download { version } => {
            if !publishers.contains_key(&key.public) {
                accept(session, &own, key.public, Confirm::YesNo).await?;
            }
            let arch = release::architecture(None)?;
            let pushed = offer::download_and_push(&visible, &key, from, version.clone(), &[arch]).await?;
            // The site has it now, on the same disk.
            machine::remove_folder(&ctx.paths.cache().join("bundles"))?;
            Ok(pushed)
        }
        Source::File { path, .. } => {
            let signer = signer(path)?;
            if !publishers.contains_key(&signer) {
                let print = fingerprint(&signer.0);
                let name = if signer == key.public { own } else { format!("by-{print}").parse()? };
                accept(session, &name, signer, Confirm::YesNo).await?;
            }
            push::push(&visible, path).await
        }
    }
}

async fn create(inner: &Ctx, up: &UpArgs, bundle: &BundleView) -> Result<(), CliError> {
    let args = CreateArgs {
        cluster: up.cluster.clone(),
        driver: Some(KUBEADM.parse()?),
        pods: up.pods,
        services: up.services,
        endpoints: Vec::new(),
        cni: None,
        version: None,
        bundle: Some(bundle.digest.to_string()),
        mirror: MirrorArgs::default(),
    };
    cluster::run(inner, ClusterCommand::Create(args)).await
}

async fn attach(inner: &Ctx, up: &UpArgs, node: &NodeView) -> Result<(), CliError> {
    let args = AttachArgs {
        cluster: up.cluster.clone(),
        nodes: vec![node.id.to_string()],
        count: None,
        auto: false,
        control_plane: Vec::new(),
        control_planes: None,
        ignore: up.ignore.clone(),
    };
    // The wait below also serves a cluster that was ordered by an earlier run.
    let mut inner = inner.clone();
    inner.globals.no_wait = true;
    cluster::run(&inner, ClusterCommand::Attach(args)).await
}

/// Waits until the cluster is ready, and prints what happens meanwhile.
async fn ready(
    ctx: &Ctx,
    session: &mut Session<'_>,
    name: &Name,
    begun: Instant,
) -> Result<ClusterView, CliError> {
    let mut last: Option<ClusterView> = None;
    let mut last_answer = Instant::now();
    let (mut status, mut deadline) =
        (StatusLine::new(&ctx.out), Deadline::new(ctx.globals.wait, TIMEOUT, begun));
    loop {
        match session.api.cluster(name).await {
            Ok(cluster) => {
                last_answer = Instant::now();
                let before =
                    last.clone().unwrap_or_else(|| cluster::follow::state_before(&cluster, Millis(0)));
                for line in changes(Some(&before), &cluster, &ctx.out.clock()) {
                    status.clear();
                    ctx.out.hint(&line);
                }
                if cluster.state == ClusterState::Ready && cluster.endpoint.is_some() {
                    return Ok(cluster);
                }
                if errors(&cluster) > 0 {
                    status.clear();
                    ctx.out.print_err(findings::findings(&cluster.findings, &ctx.out.err).trim_end());
                    return Err(CliError::findings("This machine cannot run Kubernetes yet.")
                        .remedy(format!("fix this, then: {}", again::command())));
                }
                let why = cluster.waiting_on.as_ref().map(waiting::short).unwrap_or_default();
                status.show(&current(&cluster, &ctx.out.clock()));
                deadline.observe_cluster(&cluster);
                deadline.check(|waited| unfinished(waited, &why))?;
                last = Some(cluster);
            }
            Err(error) => reconnect(session, error, last_answer, MAX_OUTAGE).await?,
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the cluster's own pods run.
async fn pods(
    ctx: &Ctx,
    session: &mut Session<'_>,
    cluster: &ClusterView,
    begun: Instant,
) -> Result<(), CliError> {
    let credential = credential::get(session, &cluster.name).await?;
    let endpoint = server(&clean(cluster.endpoint.as_deref().unwrap_or_default()));
    let file = session_kubeconfig(session, &cluster.name, &endpoint, &credential, true)?;
    let file = TemporaryKubeconfig::write(session.ctx, &file)?;
    let config = format!("--kubeconfig={}", file.0.display());
    // Its usual cache is in the user's home, where it would stay.
    let cache = format!("--cache-dir={}", session.ctx.paths.runtime().join("kubectl").display());
    // The cluster runs without these.
    let others = format!("--field-selector=metadata.namespace!={}", storage::NAMESPACE);
    let args =
        [&config, &cache, "--request-timeout=10s", "get", "deployments,pods", "-A", &others, "-o", "json"];
    let (mut status, mut deadline) =
        (StatusLine::new(&ctx.out), Deadline::new(ctx.globals.wait, TIMEOUT, begun));
    loop {
        let why = match machine::run(program(), &args).await {
            Ok(list) => {
                let list = serde_json::from_slice(&list)
                    .map_err(|e| CliError::failed(format!("kubectl printed no JSON: {e}.")))?;
                let Some(why) = super::workloads::waits_for(&list) else { return Ok(()) };
                let (ready, all) = super::workloads::ready_pods(&list);
                let why = format!("{ready} of {all} pods are ready, waiting for {why}");
                deadline.observe(why.clone());
                why
            }
            Err(error) => error.text,
        };
        let shown = clean(super::workloads::status(&why));
        status.show(&[format!("start pods ({}): {shown}", status.elapsed())]);
        deadline.check(|waited| unfinished(waited, &why))?;
        tokio::time::sleep(PODS_POLL).await;
    }
}

/// Waits until the site itself has read the cluster and found it working: kubectl may get answers that the site does not.
async fn confirmed(
    ctx: &Ctx,
    session: &mut Session<'_>,
    name: &Name,
    begun: Instant,
) -> Result<(), CliError> {
    let mut last_answer = Instant::now();
    let (mut status, deadline) = (StatusLine::new(&ctx.out), Deadline::new(ctx.globals.wait, TIMEOUT, begun));
    loop {
        match session.api.cluster(name).await {
            Ok(cluster) => {
                last_answer = Instant::now();
                let Some(waits) = cluster.waiting_on.filter(|waits| waits.code.starts_with("kubernetes."))
                else {
                    return Ok(());
                };
                let why = format!("{name} {}", waiting::short(&waits));
                status.show(&[format!("check the cluster ({}): {why}", status.elapsed())]);
                deadline.check(|waited| unfinished(waited, &why))?;
            }
            Err(error) => reconnect(session, error, last_answer, MAX_OUTAGE).await?,
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The error when the time to wait is over.
fn unfinished(waited: Duration, why: &str) -> CliError {
    let after = span(millis(waited));
    let text =
        format!("Not finished after {after}, but it continues. Last state: {}.", why.trim_end_matches('.'));
    CliError::still_going(text).remedy(again::command())
}

/// Adds the cluster to root's kubeconfig.
pub(super) async fn merge_kubeconfig(inner: &Ctx, cluster: &Name) -> Result<(), CliError> {
    let args = KubeconfigArgs {
        cluster: Some(cluster.clone()),
        merge: true,
        direct: false,
        endpoint: None,
        // This node's balancer stays where it is when the machine gets another address.
        port: qb_drivers::kubeadm::BALANCER.rsplit_once(':').and_then(|(_, port)| port.parse().ok()),
    };
    // The file is for every later command, which finds the agent by the site's configuration.
    let mut inner = inner.clone();
    inner.globals.door = None;
    match cluster::run(&inner, ClusterCommand::Kubeconfig(args)).await {
        Err(error) if error.exit == Exit::Interrupted => Err(error),
        result => result,
    }
}
