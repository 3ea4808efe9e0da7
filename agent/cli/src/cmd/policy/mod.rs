//! `qb policy`: the rules that owners set for a site.

pub(super) mod set;

use std::collections::BTreeSet;

use qb_model::action::{Eligible, Policy};
use qb_model::fleet::step::PolicyChanges;
use qb_orders::Request;
use qb_portal::view::NodeView;

use crate::args::values;
use crate::context::session::Session;
use crate::error::CliError;
use crate::proof::audit;
use crate::text::{clean, names, span};

use super::node::find::find_member;
use super::work::{Source, Work, one_site_only};
use super::{checked, one_site};

/// The verbs of `qb policy`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb policy show
  qb policy set --voters all
  qb policy set --browser-actions none")]
pub enum PolicyCommand {
    /// Show the policy
    #[command(after_help = "Examples:
  qb policy show
  qb policy show -o json
  qb policy show --site lyon")]
    Show,
    /// Change the policy; settings that you do not name stay as they are
    Set(PolicySetArgs),
}

/// `qb policy set`.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
#[command(after_help = "Examples:
  qb policy set --owners-needed 2
  qb policy set --cosigned node.revoke,cluster.detach
  qb policy set --browser-actions none")]
pub struct PolicySetArgs {
    /// How many owners must sign owner-only actions, such as adding an administrator
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u8).range(1..=8))]
    pub owners_needed: Option<u8>,
    /// Further actions that need as many signatures, separated by commas, or none
    #[arg(long, value_name = "none|ACTION,ACTION", value_delimiter = ',')]
    pub cosigned: Vec<String>,
    /// Refuse orders that were signed against a site state older than this, 1h to 168h
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    pub anchor_max_age: Option<std::time::Duration>,
    /// Which nodes may vote: all that an owner authorized, or names separated by commas
    #[arg(long, value_name = "all|NODE,NODE", value_delimiter = ',')]
    pub voters: Vec<String>,
    /// Actions that keys in browsers may sign, separated by commas, or none
    #[arg(long, value_name = "none|ACTION,ACTION", value_delimiter = ',')]
    pub browser_actions: Vec<String>,
}

impl PolicyCommand {
    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::Show)
    }

    /// What `set` asks for. Only one site has `nodes` to name.
    pub(super) fn request(&self, nodes: Option<&[NodeView]>) -> Result<Work, CliError> {
        let Self::Set(args) = self else { return Err(one_site_only()) };
        args.request(nodes).map(Work::from)
    }
}

/// Runs the command. The policy is derived from the signed log on this computer, not taken from the site's API.
///
/// # Errors
/// The site cannot be reached or refuses, or a node does not exist.
pub async fn run(session: &mut Session<'_>, verb: PolicyCommand) -> Result<(), CliError> {
    let ctx = session.ctx;
    let policy = audit::trust_state(session).await?.policy().clone();
    if verb.changes() {
        let work = verb.request(Some(&checked::nodes(session).await?))?;
        return one_site::carry_out(work, session, &Source::default()).await;
    }
    session.warn_if_stale().await?;
    if ctx.out.documents() { ctx.out.document(&policy) } else { ctx.out.print(&policy_page(&policy)) }
}

impl PolicySetArgs {
    /// Their request.
    ///
    /// # Errors
    /// A named voter is not among the `nodes`.
    pub(super) fn request(&self, nodes: Option<&[NodeView]>) -> Result<Request, CliError> {
        let voters = match (self.voters.as_slice(), nodes) {
            ([], _) => None,
            ([all], _) if all == "all" => Some(Eligible::All),
            (names, Some(nodes)) => {
                let keys = names.iter().map(|name| find_member(nodes, name).map(|node| node.id));
                Some(Eligible::Nodes { nodes: Vec::from_iter(keys.collect::<Result<BTreeSet<_>, _>>()?) })
            }
            (_, None) => {
                return Err(CliError::usage("For many sites, --voters takes only `all`.")
                    .remedy("to name nodes, give --site NAME"));
            }
        };
        Ok(Request::SetPolicy(PolicyChanges {
            owners_needed: self.owners_needed,
            cosigned: actions(&self.cosigned),
            anchor_max_age_ms: self.anchor_max_age.map(values::millis),
            voters,
            browser_actions: actions(&self.browser_actions),
        }))
    }
}

/// A typed list of actions, which `none` clears; nothing if the flag was not given.
fn actions(typed: &[String]) -> Option<Vec<String>> {
    match typed {
        [] => None,
        [none] if none == "none" => Some(Vec::new()),
        all => Some(Vec::from_iter(BTreeSet::from_iter(all.iter().cloned()))),
    }
}

/// The output of `qb policy show`.
pub fn policy_page(policy: &Policy) -> String {
    let voters = match &policy.voters {
        Eligible::All => "all".to_owned(),
        Eligible::Nodes { nodes } => {
            names(&nodes.iter().map(|n| qb_model::words::fingerprint(&n.0)).collect::<Vec<_>>())
        }
    };
    let all = |list: &[String]| if list.is_empty() { "none".to_owned() } else { clean(&list.join(", ")) };
    format!(
        "owners needed    {}\nalso cosigned    {}\nanchor max age   {}\nvoters           {voters}\nbrowser actions  {}\n",
        policy.owners_needed,
        all(&policy.cosigned),
        span(policy.anchor_max_age_ms),
        all(&policy.browser_actions),
    )
}
