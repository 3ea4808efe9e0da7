//! `qb policy`: the rules that owners set for a site.

use std::collections::BTreeSet;

use qb_model::NodeId;
use qb_model::action::{Eligible, Policy};
use qb_model::fields::ObjectId;
use qb_model::fleet::step::PolicyChanges;
use qb_orders::{Request, Site};

use crate::args::values;
use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::proof::audit;
use crate::text::{clean, names, span};

use super::node::find::find_member;
use super::{planning, setting};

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
}

/// Runs the command. The policy is derived from the signed log on this computer, not taken from the site's API.
///
/// # Errors
/// The site cannot be reached or refuses, or a node does not exist.
pub async fn run(session: &mut Session<'_>, verb: PolicyCommand) -> Result<(), CliError> {
    let ctx = session.ctx;
    let policy = audit::trust_state(session).await?.policy().clone();
    if !verb.changes() {
        session.warn_if_stale().await?;
    }
    match verb {
        PolicyCommand::Show if ctx.out.documents() => ctx.out.document(&policy),
        PolicyCommand::Show => ctx.out.print(&policy_page(&policy)),
        PolicyCommand::Set(args) => set(session, &args).await,
    }
}

/// Signs the whole policy. If somebody changes only other settings meanwhile, it is signed again on top of those.
async fn set(session: &mut Session<'_>, args: &PolicySetArgs) -> Result<(), CliError> {
    loop {
        let (before, nodes) = (session.verified().await?, super::checked::nodes(session).await?);
        let old = before.trust.policy();
        let request = args.request(|name| find_member(&nodes, name).map(|node| node.id))?;
        let order = planning::only(planning::plan(&request, &Site::verified(&before)?)?)?;
        let error = match session.change(&Change::of(order, command_line(args))).await {
            Ok(Some(view)) => return session.finish(&view, "the policy is set", Some("qb policy show")),
            Ok(None) => return Ok(()),
            Err(error) => error,
        };
        let after = setting::after_conflict(session, &before, &ObjectId::Policy, &error).await?;
        if differs_in_typed(old, after.trust.policy(), args) {
            return Err(error);
        }
    }
}

/// Whether two policies differ in a setting of the command line.
fn differs_in_typed(old: &Policy, new: &Policy, args: &PolicySetArgs) -> bool {
    (args.owners_needed.is_some() && old.owners_needed != new.owners_needed)
        || (args.anchor_max_age.is_some() && old.anchor_max_age_ms != new.anchor_max_age_ms)
        || (!args.voters.is_empty() && old.voters != new.voters)
        || (!args.browser_actions.is_empty() && old.browser_actions != new.browser_actions)
        || (!args.cosigned.is_empty() && old.cosigned != new.cosigned)
}

/// The command line that makes the same change.
pub fn command_line(args: &PolicySetArgs) -> String {
    let mut out = "qb policy set".to_owned();
    if let Some(owners) = args.owners_needed {
        out.push_str(&format!(" --owners-needed {owners}"));
    }
    if !args.cosigned.is_empty() {
        out.push_str(&format!(" --cosigned {}", args.cosigned.join(",")));
    }
    if let Some(age) = args.anchor_max_age {
        out.push_str(&format!(" --anchor-max-age {}", values::time_text(age)));
    }
    if !args.voters.is_empty() {
        out.push_str(&format!(" --voters {}", args.voters.join(",")));
    }
    if !args.browser_actions.is_empty() {
        out.push_str(&format!(" --browser-actions {}", args.browser_actions.join(",")));
    }
    out
}

impl PolicySetArgs {
    /// Their request. `node` finds the key of a named voter.
    ///
    /// # Errors
    /// Those of `node`.
    pub(super) fn request(
        &self,
        node: impl Fn(&str) -> Result<NodeId, CliError>,
    ) -> Result<Request, CliError> {
        let voters = match self.voters.as_slice() {
            [] => None,
            [all] if all == "all" => Some(Eligible::All),
            names => {
                let nodes: BTreeSet<_> = names.iter().map(|name| node(name)).collect::<Result<_, _>>()?;
                Some(Eligible::Nodes { nodes: Vec::from_iter(nodes) })
            }
        };
        Ok(Request::SetPolicy(PolicyChanges {
            owners_needed: self.owners_needed,
            cosigned: actions(&self.cosigned),
            anchor_max_age_ms: self
                .anchor_max_age
                .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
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
