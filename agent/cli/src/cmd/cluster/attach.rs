//! `qb cluster attach`. With `-n N` the site proposes nodes, and the user signs exactly those; only `--auto` leaves the
//! choice to the site after signing.

use qb_model::Name;
use qb_model::action::{Action, NodeRole, PlacedNode, Placement};
use qb_model::plan::place::new_control_plane_nodes;
use qb_model::proofs::verified::VerifiedSite;
use qb_orders::request::Attach;
use qb_orders::{Request, Site};
use qb_portal::view::{NodeState, NodeView, PlanView};

use crate::args::values;
use crate::change::Change;
use crate::cmd::node::find::find;
use crate::cmd::{checked, planning};
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::out::marks;
use crate::prompt::names_or_stdin;
use crate::sentence::{self, Hosts};
use crate::text::plural;

use super::follow::{Goal, follow};

/// `qb cluster attach`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster attach clus100 -n 3 --plan
  qb cluster attach clus100 lyon-r1-02 lyon-r2-02 --control-planes 1
  qb cluster attach clus100 --control-plane lyon-r1-02,lyon-r2-02,lyon-r3-02")]
pub struct AttachArgs {
    /// The cluster
    pub cluster: Name,
    /// The nodes; - reads their names from stdin
    #[arg(value_name = "NODE", required_unless_present_any = ["count", "control_plane"])]
    pub nodes: Vec<String>,
    /// Attach this many nodes of the pool; the names of the chosen nodes are shown before you sign
    #[arg(short = 'n', long = "count", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=400), conflicts_with_all = ["nodes", "control_plane"])]
    pub count: Option<u16>,
    /// Let the site choose the nodes after you signed
    #[arg(long, requires = "count", conflicts_with_all = ["nodes", "control_plane", "expect"])]
    pub auto: bool,
    /// Nodes that run the control plane; all others become workers
    #[arg(long, value_name = "NODE,NODE", value_delimiter = ',')]
    pub control_plane: Vec<String>,
    /// How many control plane nodes the cluster has afterwards
    #[arg(long, value_name = "1|3|5", value_parser = control_plane_count, conflicts_with = "control_plane")]
    pub control_planes: Option<u8>,
    /// Ignore these preflight findings; they become part of what you sign (`qb preflight explain`)
    #[arg(long, value_name = "CODE,CODE", value_delimiter = ',', value_parser = values::finding_code)]
    pub ignore: Vec<String>,
}

impl AttachArgs {
    /// Their request.
    ///
    /// # Errors
    /// The names cannot be read from stdin.
    pub(super) fn request(&self) -> Result<Attach, CliError> {
        Ok(Attach {
            cluster: self.cluster.clone(),
            control_plane: self.control_plane.clone(),
            nodes: names_or_stdin(self.nodes.clone())?,
            count: self.count,
            control_planes: self.control_planes,
            ignore: self.ignore.clone(),
        })
    }
}

fn control_plane_count(text: &str) -> Result<u8, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => {
            Err("give 1, 3 or 5: an even number tolerates no more failures than the odd number below it"
                .into())
        }
    }
}

/// The command line that makes the same change.
fn command_line(args: &Attach, auto: bool) -> String {
    let list = |flag, all: &[String]| (!all.is_empty()).then(|| format!("{flag} {}", all.join(",")));
    let mut words = [vec![format!("qb cluster attach {}", args.cluster)], args.nodes.clone()].concat();
    words.extend(args.count.map(|count| format!("-n {count}{}", if auto { " --auto" } else { "" })));
    words.extend(list("--control-plane", &args.control_plane));
    words.extend(args.control_planes.map(|count| format!("--control-planes {count}")));
    words.extend(list("--ignore", &args.ignore));
    words.join(" ")
}

/// The explicit placement that the site proposes in a plan.
///
/// # Errors
/// The proposal does not fit the request.
pub fn resolved(plan: &PlanView, nodes: &[NodeView], requested: &Placement) -> Result<Placement, CliError> {
    let mut placed = Vec::with_capacity(plan.nodes.len());
    for node in &plan.nodes {
        let role = node
            .role
            .ok_or_else(|| CliError::failed(format!("The site proposes {} without a role.", node.host)))?;
        let in_pool = nodes.iter().any(|n| n.id == node.node && n.state == NodeState::Pool);
        if !in_pool {
            return Err(CliError::failed(format!(
                "The site proposes {}, which is not in the pool.",
                node.host
            )));
        }
        placed.push(PlacedNode { node: node.node, role });
    }
    placed.sort_by_key(|p| p.node);
    placed.dedup_by_key(|p| p.node);
    let fits = match requested {
        Placement::Auto { count, .. } => placed.len() == usize::from(*count),
        Placement::Named { nodes, .. } => placed.iter().map(|p| &p.node).eq(nodes.iter()),
        Placement::Explicit { nodes } => placed == *nodes,
    };
    if !fits {
        let text =
            format!("The site proposes {}, which does not match your request.", plural(placed.len(), "node"));
        return Err(CliError::failed(text).remedy("choose the nodes yourself: qb node list"));
    }
    Ok(Placement::Explicit { nodes: placed })
}

/// Checks a proposal against the signed log: its nodes are in no cluster, and none on probation joins the control plane.
fn check_candidates(site: &VerifiedSite, proposed: &Placement) -> Result<(), CliError> {
    let Placement::Explicit { nodes: placed } = proposed else { return Ok(()) };
    for (role, node) in placed.iter().filter_map(|new| Some((new.role, site.nodes.get(&new.node)?))) {
        let why = match &node.cluster {
            Some(cluster) if site.is_exact() => format!("it belongs to {cluster}"),
            _ if node.probation && role == NodeRole::ControlPlane => {
                "it is on probation and can only be a worker".to_owned()
            }
            _ => continue,
        };
        let text = format!("The site proposes {}, but the signed log shows that {why}.", node.name);
        return Err(
            CliError::failed(text).remedy("repeat the command, or connect to another machine with --door")
        );
    }
    Ok(())
}

/// Checks that a proposal has as many control plane nodes as the request implies. The door may only choose which ones.
fn check_roles(
    site: &VerifiedSite,
    nodes: &[NodeView],
    args: &Attach,
    proposed: &Placement,
) -> Result<(), CliError> {
    let Placement::Explicit { nodes: placed } = proposed else { return Ok(()) };
    let (members, wanted) = (site.members(&args.cluster), args.control_planes.unwrap_or(0));
    let have = members.iter().filter(|node| node.role == Some(NodeRole::ControlPlane)).count();
    let fit =
        placed.iter().filter(|new| site.nodes.get(&new.node).is_some_and(|node| !node.probation)).count();
    let count = placed.iter().filter(|new| new.role == NodeRole::ControlPlane).count();
    // The site also counts members that are still leaving.
    let is_leaving =
        |node: &&NodeView| node.state == NodeState::Detaching && node.cluster.as_ref() == Some(&args.cluster);
    let mut totals =
        (0..=nodes.iter().filter(is_leaving).count()).map(|more| members.len() + placed.len() + more);
    let fits = if site.is_exact() {
        totals.any(|total| count == new_control_plane_nodes(have, total, fit, wanted))
    } else {
        wanted == 0 || count <= usize::from(wanted)
    };
    if fits {
        return Ok(());
    }
    let text = format!(
        "The site proposes {}, which does not match your request.",
        plural(count, "new control plane node")
    );
    Err(CliError::failed(text).remedy("name them with --control-plane NODE,NODE"))
}

/// The key of the node of the pool that `text` means.
///
/// # Errors
/// There is no such node, or it is not in the pool; the error names its state.
fn in_pool(wanted: &Name, text: &str, nodes: &[NodeView]) -> Result<String, CliError> {
    let node = find(nodes, text)?;
    if node.state == NodeState::Pool {
        return Ok(node.id.to_string());
    }
    let (name, word) = (crate::cmd::node::find::name_of(node, nodes), marks::node_word(node.state));
    Err(match (&node.cluster, node.state) {
        (_, NodeState::Waiting) => {
            CliError::failed(format!("{name} cannot be attached: it waits to be authorized."))
                .remedy(format!("qb node authorize {name}"))
        }
        (Some(cluster), NodeState::Detaching) => {
            CliError::failed(format!("{name} cannot be attached: it is still leaving {cluster}."))
                .remedy(format!("qb cluster show {cluster}"))
        }
        (Some(cluster), _) if cluster == wanted => {
            CliError::failed(format!("{name} is a node of {cluster} already. Nothing to do."))
        }
        (Some(cluster), _) => {
            CliError::failed(format!("{name} cannot be attached: it belongs to {cluster}."))
                .remedy(format!("qb cluster detach {cluster} {name}"))
        }
        _ => CliError::failed(format!("{name} cannot be attached: it is {word}.")).remedy("qb node list"),
    })
}

/// Checks before signing that the pool has enough nodes.
///
/// # Errors
/// It has fewer nodes than requested.
pub fn check_pool_size(requested: &Placement, nodes: &[NodeView]) -> Result<(), CliError> {
    let Placement::Auto { count, .. } = requested else { return Ok(()) };
    let number = |state: NodeState| nodes.iter().filter(|n| n.state == state).count();
    let (pool, waiting) = (number(NodeState::Pool), number(NodeState::Waiting));
    if pool >= usize::from(*count) {
        return Ok(());
    }
    let text = format!(
        "Not enough nodes: you asked for {count}, the pool has {pool}, and {waiting} wait to be authorized."
    );
    let error = CliError::failed(text);
    Err(if waiting > 0 {
        error.remedy("qb node authorize --waiting")
    } else {
        error.remedy("to add machines: qb site enroll -o FILE, then install the agent with that file")
    })
}

/// Carries out a request. With `auto`, the site chooses the nodes after the signature.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub(in crate::cmd) async fn run(
    session: &mut Session<'_>,
    mut args: Attach,
    auto: bool,
) -> Result<(), CliError> {
    let command = command_line(&args, auto);
    let (site, nodes) = (session.verified().await?, checked::nodes(session).await?);
    session.api.cluster(&args.cluster).await?;
    for text in args.control_plane.iter_mut().chain(&mut args.nodes) {
        *text = in_pool(&args.cluster, text, &nodes)?;
    }
    let order = planning::order(&Request::Attach(args.clone()), &Site::verified(&site)?)?;
    let Action::ClusterAttach { cluster, placement: requested, ignore } = order.action.clone() else {
        return Ok(());
    };
    let hosts: Hosts = nodes.iter().map(|n| (n.id, n.name.clone())).collect();
    let change_of = |placement: Placement| {
        let action = Action::ClusterAttach { cluster: cluster.clone(), placement, ignore: ignore.clone() };
        Change { action, hosts: hosts.clone(), ..Change::of(order.clone(), &command) }
    };
    let open = matches!(requested, Placement::Auto { .. } | Placement::Named { .. });
    let change = if open && !auto {
        check_pool_size(&requested, &nodes)?;
        let plan = session.plan_draft(&change_of(requested.clone()), &site).await?;
        let proposed = resolved(&plan, &nodes, &requested)?;
        check_candidates(&site, &proposed)?;
        check_roles(&site, &nodes, &args, &proposed)?;
        change_of(proposed)
    } else {
        change_of(requested)
    };
    if let Action::ClusterAttach { placement: Placement::Explicit { nodes: placed }, .. } = &change.action {
        // A plan lists the nodes itself.
        if open && session.ctx.globals.plan.is_none() {
            for (role, title) in [(NodeRole::ControlPlane, "Control plane"), (NodeRole::Worker, "Workers")] {
                let with_role = placed.iter().filter(|new| new.role == role);
                let names = with_role.filter_map(|new| Some(hosts.get(&new.node)?.as_str())).collect();
                checked::show_selection(session, title, names);
            }
        }
        let limited = nodes.iter().filter(|node| node.probation && placed.iter().any(|p| p.node == node.id));
        let limited = limited.map(|node| node.name.as_str()).collect::<Vec<_>>().join(" ");
        if !limited.is_empty() {
            session.ctx.out.hint(&format!(
                "Machines on probation can only be workers. To end their probation first: qb node authorize {limited}"
            ));
        }
    }
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    let what = sentence(&sentence::of(&change.action, &hosts));
    session.print_accepted(&view, what.trim_end_matches('.'));
    follow(session, &view, &args.cluster, Goal::Serves).await
}
