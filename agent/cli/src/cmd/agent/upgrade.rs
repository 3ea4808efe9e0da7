//! `qb agent upgrade` and `qb agent stop`. A zone is resolved to its nodes before anybody signs.

use qb_drivers::agent::check_form;
use qb_drivers::bundle::{Manifest, peek};
use qb_model::{Name, NodeId};
use qb_orders::{Bundle, Catalogue, Request, Site, Software};
use qb_portal::view::{AgentUpgradeState, BundleView, NodeView};

use crate::change::Change;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::bundle::{find, push};
use crate::cmd::node::find::find;
use crate::cmd::{checked, planning};
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::local::files;
use crate::sentence::{self, Hosts};
use crate::text::clean;

use super::follow::follow;
use super::list::members;

/// Largest bundle of an agent in bytes. It is loaded into memory.
const AGENT_BYTES: u64 = 48 << 20;

/// `qb agent upgrade`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb agent upgrade agent-0.2.0.qbb --first lyon-r1-01 --plan
  qb agent upgrade agent-0.2.0.qbb --first lyon-r1-01,lyon-r2-01 --batch 3
  qb agent upgrade 3f9a51c2 --first-zone r3

Machines report their zones, and qb cannot verify that. If every node has a label zone=ZONE
(qb node label), --first-zone selects by these signed labels instead.")]
pub struct UpgradeArgs {
    /// The bundle: a file, which is sent to the site, or an id in `qb bundle list`
    #[arg(value_name = "FILE|DIGEST", allow_hyphen_values = true)]
    pub bundle: String,
    /// The nodes to upgrade first; the others follow once these work. One site needs this or --first-zone
    #[arg(long, value_name = "NODE,NODE", value_delimiter = ',')]
    pub first: Vec<String>,
    /// Upgrade all nodes of this zone first
    #[arg(long, value_name = "ZONE", conflicts_with = "first")]
    pub first_zone: Option<String>,
    /// How many nodes to upgrade at the same time; voters are always upgraded one by one
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub batch: u16,
}

impl UpgradeArgs {
    pub(super) fn names_first(&self) -> bool {
        !self.first.is_empty() || self.first_zone.is_some()
    }

    /// Their request without its bundle, with the keys of the first nodes.
    pub(in crate::cmd) fn request(&self, first: &[NodeId]) -> Request {
        let first = first.iter().map(NodeId::to_string).collect();
        Request::UpgradeAgents { bundle: None, first, batch: self.batch }
    }
}

/// The bundle to upgrade to, and its file if the site may not have it yet.
async fn choose(
    session: &Session<'_>,
    text: &str,
) -> Result<(Bundle, Option<(Vec<u8>, Manifest)>), CliError> {
    let path = std::path::Path::new(text);
    if path.is_file() {
        let bytes = files::read(path, AGENT_BYTES)?;
        let (digest, manifest) = peek(&bytes).map_err(|e| CliError::usage(sentence(&e.to_string())))?;
        check_form(&manifest).map_err(|e| CliError::usage(sentence(&e.to_string())))?;
        let bundle = Bundle { digest, name: manifest.name.clone(), version: manifest.version.clone() };
        return Ok((bundle, Some((bytes, manifest))));
    }
    let wanted = Wanted { id: Some(text), ..Wanted::default() };
    let bundle = find_bundle(&signed::bundles(session, wanted).await?, text)?;
    Ok((Bundle { digest: bundle.digest, name: bundle.name, version: bundle.version }, None))
}

/// Finds a bundle of the agent by the beginning of its digest.
///
/// # Errors
/// No bundle or several match, its publisher is not accepted, or it is not a bundle of the agent.
pub fn find_bundle(bundles: &[BundleView], text: &str) -> Result<BundleView, CliError> {
    let other = |name: &Name| {
        CliError::usage(format!("Bundle {} is for driver {name}, not for the agent.", clean(text)))
            .remedy("qb bundle list")
    };
    find::find_bundle(bundles, text, qb_drivers::agent::AGENT, other)
}

/// The value of a node's label `zone`.
fn zone_label(node: &NodeView) -> Option<&str> {
    node.labels.iter().find_map(|label| label.strip_prefix("zone="))
}

/// Whether signed labels say who is in this zone. Otherwise the machines' reports do, which a door can alter.
fn is_labelled(zone: &str, nodes: &[NodeView]) -> bool {
    nodes.iter().all(|n| zone_label(n).is_some()) && nodes.iter().any(|n| zone_label(n) == Some(zone))
}

/// The nodes to upgrade first: the named ones, or all of a zone.
///
/// # Errors
/// A name matches no member, or no node is in the zone.
pub fn first_wave(args: &UpgradeArgs, nodes: &[NodeView]) -> Result<Vec<NodeId>, CliError> {
    let mut first: Vec<NodeId> = match &args.first_zone {
        Some(zone) => {
            let by_label = is_labelled(zone, nodes);
            let there = |n: &&NodeView| {
                let own = if by_label { zone_label(n) } else { n.facts.as_ref().map(|f| f.zone.as_str()) };
                own == Some(zone.as_str())
            };
            let all: Vec<NodeId> = nodes.iter().filter(there).map(|n| n.id).collect();
            if all.is_empty() {
                return Err(CliError::usage(format!("No node is in zone {}.", clean(zone)))
                    .remedy("qb node list shows the zones; or choose nodes with --first NODE,NODE"));
            }
            all
        }
        None => args.first.iter().map(|text| find(nodes, text).map(|n| n.id)).collect::<Result<_, _>>()?,
    };
    first.sort_unstable();
    first.dedup();
    Ok(first)
}

/// Checks before signing that the bundle's programs run on all nodes.
///
/// # Errors
/// A node has another architecture.
pub fn check_architecture(manifest: &Manifest, nodes: &[NodeView]) -> Result<(), CliError> {
    let other =
        |n: &&NodeView| n.facts.as_ref().is_some_and(|f| !f.arch.is_empty() && !manifest.runs_on(&f.arch));
    match nodes.iter().find(other) {
        None => Ok(()),
        Some(node) => {
            let arch = node.facts.as_ref().map(|f| clean(&f.arch)).unwrap_or_default();
            Err(CliError::usage(format!("The bundle is for {}, but {} is {arch}.", manifest.arch, node.name))
                .remedy("build a bundle for each architecture, and merge them: qb bundle merge FILE FILE"))
        }
    }
}

pub(super) async fn upgrade(session: &mut Session<'_>, args: &UpgradeArgs) -> Result<(), CliError> {
    let nodes = members(checked::nodes(session).await?);
    let first = first_wave(args, &nodes)?;
    let (chosen, file) = choose(session, &args.bundle).await?;
    if let Some((_, manifest)) = &file {
        check_architecture(manifest, &nodes)?;
    }
    if let (Some((bytes, _)), None) = (file, session.ctx.globals.plan) {
        let view = push::push_bytes(session, bytes).await?;
        session.ctx.out.hint(&format!("Sent agent {} ({}) to the site.", view.version, view.digest.short()));
    }
    let hosts: Hosts = nodes.iter().map(|n| (n.id, n.name.clone())).collect();
    let names: Vec<&str> = first.iter().filter_map(|n| hosts.get(n)).map(|h| h.as_str()).collect();
    let command =
        format!("qb agent upgrade {} --first {} --batch {}", chosen.digest, names.join(","), args.batch);
    if let Some(zone) = &args.first_zone {
        let source = if is_labelled(zone, &nodes) { "by their labels" } else { "as reported, not verified" };
        checked::show_selection(session, &format!("Nodes in zone {} ({source})", clean(zone)), names);
    }
    let (request, site) =
        (args.request(&first).with_bundle(Some(chosen.digest)), planning::site(session).await?);
    let plan =
        qb_orders::plan(&request, &site, Software { catalogue: &Catalogue::new(), bundles: &[chosen] })?;
    let change = Change { hosts, ..Change::of(planning::only(plan)?, command) };
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    let what = sentence(&sentence::of(&change.action, &change.hosts));
    session.print_accepted(&view, what.trim_end_matches('.'));
    follow(session, &view).await
}

pub(in crate::cmd) async fn stop(session: &mut Session<'_>) -> Result<(), CliError> {
    let is_rolling =
        session.api.site().await?.agent_upgrade.is_some_and(|u| u.state == AgentUpgradeState::Rolling);
    let verified = session.verified().await?;
    let running = verified.agent_upgrade.as_ref().filter(|_| is_rolling);
    let site = Site { agent_upgrade: running.map(|it| it.origin.cites.digest), ..Site::verified(&verified)? };
    let change = Change::of(planning::order(&Request::StopUpgrade(None), &site)?, "qb agent stop");
    let Some((view, running)) = session.change(&change).await?.zip(running) else { return Ok(()) };
    session.finish(&view, &format!("the upgrade to {} is stopped", running.version), Some("qb agent list"))
}
