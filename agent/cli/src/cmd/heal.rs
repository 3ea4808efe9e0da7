//! `qb heal`.

use qb_model::action::Action;
use qb_model::care::HealingPolicy;
use qb_portal::view::HealingView;

use crate::args::values;
use crate::cmd::one_site;
use crate::cmd::work::{Source, Work, one_site_only};
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::table::{Column, Table};
use crate::text::{clean, plural, span};

/// The verbs of `qb heal`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb heal status
  qb heal set --cordon-after 5m --replace-after 30m
  qb heal pause")]
pub enum HealCommand {
    /// Show unhealthy nodes and the next healing step for each
    #[command(after_help = "Examples:\n  qb heal status\n  qb heal status --watch\n  qb heal status -o json")]
    Status,
    /// Let the site cordon unhealthy nodes, and replace unhealthy workers from the pool
    #[command(after_help = "Examples:
  qb heal set
  qb heal set --budget 2 --cordon-after 2m --replace-after 30m
  qb heal set --budget 0")]
    Set(HealArgs),
    /// Let healing replace an etcd member whose database is damaged, once on each machine
    #[command(after_help = "Examples:\n  qb heal etcd on\n  qb heal etcd on --plan\n  qb heal etcd off")]
    Etcd {
        /// Giving `on` again allows one more replacement on each machine
        #[arg(value_parser = ["on", "off"])]
        choice: String,
    },
    /// Pause healing until `qb heal resume`; cordoned nodes stay cordoned
    #[command(after_help = "Examples:\n  qb heal pause\n  qb heal pause --plan\n  qb heal pause --yes")]
    Pause,
    /// Resume healing
    #[command(after_help = "Examples:\n  qb heal resume\n  qb heal resume --plan\n  qb heal resume --yes")]
    Resume,
}

/// `qb heal set`.
#[derive(Debug, clap::Args)]
pub struct HealArgs {
    /// How many nodes may be cordoned or in replacement at a time; 0 turns healing off
    #[arg(long, default_value_t = 1, value_name = "N")]
    budget: u16,
    /// Cordon a node that has been unhealthy for this long
    #[arg(long, default_value = "5m", value_parser = values::seconds, value_name = "TIME")]
    cordon_after: u32,
    /// Replace a worker from the pool if it is still unhealthy this long after it was cordoned; this erases its
    /// pods' data [default: never]
    #[arg(long, value_parser = values::seconds, value_name = "TIME")]
    replace_after: Option<u32>,
}

impl HealArgs {
    /// The policy that is signed.
    pub(super) fn policy(&self) -> HealingPolicy {
        HealingPolicy {
            budget: self.budget,
            cordon_after_s: self.cordon_after,
            replace_after_s: self.replace_after,
        }
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses.
pub(super) async fn run(session: &mut Session<'_>, verb: HealCommand) -> Result<(), CliError> {
    match verb {
        HealCommand::Status => status(session).await,
        other => one_site::carry_out(other.request()?, session, &Source::default()).await,
    }
}

impl HealCommand {
    /// What a verb that changes something asks for.
    pub(super) fn request(&self) -> Result<Work, CliError> {
        Ok(Work::from(match self {
            Self::Status => return Err(one_site_only()),
            Self::Set(args) => Action::HealSet(args.policy()),
            Self::Etcd { choice } => Action::HealEtcd { allowed: choice == "on" },
            Self::Pause => Action::HealPause { paused: true },
            Self::Resume => Action::HealPause { paused: false },
        }))
    }
}

fn summary(view: &HealingView) -> String {
    let etcd = "\nRegardless of that, a damaged etcd member is replaced, once on each machine.";
    policy_summary(view) + if view.replaces_etcd { etcd } else { "" }
}

fn policy_summary(view: &HealingView) -> String {
    if let Some(why) = &view.idle {
        return format!("Healing is inactive: {}", clean(why));
    }
    let time = |seconds: u32| span(u64::from(seconds) * 1_000);
    let replaces = view
        .replace_after_s
        .map(|after| format!(", and replaces workers {} later", time(after)))
        .unwrap_or_default();
    let after = time(view.cordon_after_s.unwrap_or_default());
    format!(
        "Healing cordons {} at a time once unhealthy for {after}{replaces}.",
        plural(view.budget.into(), "node")
    )
}

async fn status(session: &mut Session<'_>) -> Result<(), CliError> {
    print_or_watch(session, false, async |session| {
        let view = session.api.operations().await?.healing;
        let mut table = Table::new([
            Column::new("NODE"),
            Column::new("STATE"),
            Column::cut("CAUSE", 1),
            Column::whole("NEXT", 2),
        ]);
        let mut lines = vec![summary(&view)];
        for node in &view.nodes {
            let next = if view.idle.as_ref() == Some(&node.next) { "nothing" } else { &node.next };
            table.row([&node.node, &node.state, &node.cause, next].map(|text: &str| clean(text).into()));
            lines.push(clean(&format!("{} is {}: it {}; {next}", node.node, node.state, node.cause)));
        }
        let rest = if view.nodes.is_empty() {
            "No node is unhealthy.".to_owned()
        } else {
            session.ctx.out.render(&table)
        };
        Ok(Listing {
            text: format!("{}\n{rest}", summary(&view)),
            items: vec![("healing".to_owned(), view)],
            footer: None,
            lines,
        })
    })
    .await
}
