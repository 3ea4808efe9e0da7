//! `qb cluster adopt` and `qb cluster manage`: take over a cluster that plain kubeadm made, in two steps.

use qb_model::action::{Action, AdoptedNode, NodeRole};
use qb_model::basics::driver::KUBEADM;
use qb_model::{Digest, Name, NodeId, Version};
use qb_portal::view::{AdoptableView, NodeView};

use super::follow::{Goal, follow};
use crate::change::Change;
use crate::cmd::bundle::choose::newest_match;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::checked;
use crate::cmd::node::find::find_member;
use crate::context::session::Session;
use crate::error::CliError;
use crate::prompt::names_or_stdin;
use crate::text::begins;

/// `qb cluster adopt`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster adopt prod cp1 cp2 cp3 worker1 --plan
  qb node list --where state:pool -o name | qb cluster adopt prod - --yes
  qb cluster adopt prod worker2

Name all control plane nodes. No pod restarts. At first the cluster is only watched and backed up:
`qb cluster manage` allows upgrades and maintenance. `qb cluster release` hands it back.")]
pub struct AdoptArgs {
    /// The cluster's name in this site
    pub cluster: Name,
    /// The machines of the pool that are its nodes; - reads their names from stdin
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
    /// The id or digest of the bundle whose tools qb uses; default: the site's one of the running version
    #[arg(long, value_name = "DIGEST")]
    pub bundle: Option<String>,
}

/// `qb cluster manage`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster manage prod --plan
  qb cluster manage prod cp1
  qb cluster manage prod

Nothing restarts. From then on these nodes are drained, updated and upgraded when you order it, and
their certificates are renewed automatically. An upgrade needs all nodes to be managed.")]
pub struct ManageArgs {
    /// The adopted cluster
    pub cluster: Name,
    /// The nodes; default: all that are only watched
    #[arg(value_name = "NODE")]
    pub nodes: Vec<String>,
}

/// The named machines, sorted by key.
fn named<'a>(all: &'a [NodeView], names: &[String]) -> Result<Vec<&'a NodeView>, CliError> {
    let mut nodes = names.iter().map(|name| find_member(all, name)).collect::<Result<Vec<_>, _>>()?;
    nodes.sort_by_key(|node| node.id);
    nodes.dedup_by_key(|node| node.id);
    Ok(nodes)
}

fn adoption(args: &AdoptArgs, (version, bundle): (Version, Digest), nodes: Vec<AdoptedNode>) -> Change {
    let action = Action::ClusterAdopt { cluster: args.cluster.clone(), version, bundle, nodes };
    Change::new(
        action,
        format!("qb cluster adopt {} {} --bundle {bundle}", args.cluster, args.nodes.join(" ")),
    )
}

/// Asks what the machines run, by the plan of an order that guesses it and is never signed.
async fn examine(
    session: &mut Session<'_>,
    args: &AdoptArgs,
    nodes: &[&NodeView],
) -> Result<AdoptableView, CliError> {
    let guess =
        |node: &&NodeView| AdoptedNode { node: node.id, name: node.name.clone(), role: NodeRole::Worker };
    let draft = adoption(args, ("1.0.0".parse()?, Digest([0; 32])), nodes.iter().map(guess).collect());
    let (author, site) = (session.author().await?, session.verified().await?);
    let plan = session.plan(&session.draft(&draft, &author, &site.anchor())?).await?;
    let is_as_typed =
        |found: &AdoptableView| found.nodes.iter().map(|one| one.node).eq(nodes.iter().map(|node| node.id));
    match (plan.adoptable.filter(is_as_typed), plan.rejected) {
        (Some(found), _) => Ok(found),
        (None, Some(problem)) => Err(CliError::from_problem(problem)),
        (None, None) => {
            Err(CliError::failed("The site did not say what these machines run.").remedy("qb agent list"))
        }
    }
}

async fn bundle(session: &Session<'_>, args: &AdoptArgs, version: &Version) -> Result<Digest, CliError> {
    let site = session.verified().await?;
    if let (Some(known), None) = (site.clusters.get(&args.cluster), &args.bundle) {
        return Ok(known.bundle);
    }
    let wanted = Wanted { name: Some(KUBEADM), id: args.bundle.as_deref(), version: Some(version) };
    let mut bundles = signed::bundles(session, wanted).await?;
    bundles.retain(|bundle| args.bundle.as_ref().is_none_or(|id| begins(&bundle.digest, id)));
    let exact = crate::args::values::ReleaseVersion::Exact(version.clone());
    let found = newest_match(&bundles, &KUBEADM.parse()?, None, Some(&exact));
    found.map(|bundle| bundle.digest).ok_or_else(|| {
        CliError::failed(format!(
            "The machines can be adopted, but the site has no such bundle of Kubernetes {version}."
        ))
        .remedy(format!("qb bundle build --version {version} -o k8s.qbb, then qb bundle push k8s.qbb"))
    })
}

pub(in crate::cmd) async fn adopt(session: &mut Session<'_>, mut args: AdoptArgs) -> Result<(), CliError> {
    args.nodes = names_or_stdin(args.nodes)?;
    let (all, name) = (checked::nodes(session).await?, &args.cluster);
    let mut nodes = named(&all, &args.nodes)?;
    nodes.retain(|node| node.cluster.as_ref() != Some(name));
    if nodes.is_empty() {
        session
            .ctx
            .out
            .hint(&format!("These machines belong to {name} already.  Next: qb cluster show {name}"));
        return Ok(());
    }
    let found = examine(session, &args, &nodes).await?;
    let bundle = bundle(session, &args, &found.version).await?;
    let nodes =
        found.nodes.into_iter().map(|one| AdoptedNode { node: one.node, name: one.name, role: one.role });
    let Some(view) = session.change(&adoption(&args, (found.version, bundle), nodes.collect())).await? else {
        return Ok(());
    };
    session.print_accepted(&view, &format!("{name} is being adopted"));
    follow(session, &view, name, Goal::Adopted).await
}

impl ManageArgs {
    /// Their action. The named nodes are among `all`.
    pub(super) fn action(&self, all: &[NodeView]) -> Result<Action, CliError> {
        let nodes: Vec<NodeId> = named(all, &self.nodes)?.iter().map(|node| node.id).collect();
        Ok(Action::ClusterManage {
            cluster: self.cluster.clone(),
            nodes: (!nodes.is_empty()).then_some(nodes),
        })
    }
}
