//! `qb fleet`, and `--sites` on the commands of other nouns.
//!
//! | file | content |
//! |---|---|
//! | `many` | turns a changing command with `--sites` into the steps of an order |
//! | `addon_secrets` | seals the Secrets of an add-on for each site |
//! | `sign` | the path of every change of a fleet: sites, plan, confirmation |
//! | `destructive` | the steps that need a typed confirmation |
//! | `lacking` | the sites that lack an order's cluster |
//! | `waves` | which site is in which wave |
//! | `follow` | prints what sites have signed about an entry |
//! | `accounts` | the sites' own admins that a removal leaves |
//! | `other_relay` | points this computer at another relay |
//! | `from_sites` | takes the log from the copies that sites keep |
//! | `upload` | brings a relay the log and parts that it lacks |
//!
//! The other files are verbs.

mod accounts;
pub(super) mod addon_secrets;
pub(super) mod admin;
mod approve;
mod audit;
pub(super) mod channel;
mod compact;
mod destructive;
mod follow;
mod from_sites;
mod join;
mod lacking;
mod listing;
mod lock;
pub(super) mod many;
mod membership;
pub(super) mod order;
mod other_relay;
mod recovery;
mod relocate;
mod repair;
mod retry;
pub(super) mod setup;
pub(super) mod sign;
pub mod status;
pub(super) mod upload;
pub(super) mod waves;

use qb_client::fleet::progress;
use qb_model::Name;

use super::bundle;
use crate::context::Ctx;
use crate::error::{CliError, Exit};

/// The verbs of `qb fleet`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb fleet create acme --relay https://relay.example --org acme
  qb fleet join lyon nice --label region=south
  qb fleet status")]
pub enum FleetCommand {
    /// Create a fleet at a relay, with you as its owner
    Create(setup::CreateArgs),
    /// Choose the current fleet, or add a fleet to this computer
    Use(setup::UseArgs),
    /// List the fleets that this computer knows
    #[command(after_help = "Examples:
  qb fleet list
  qb fleet list -o json
  qb fleet list -o name")]
    List,
    /// Show the fleet's id, relay, policy and recovery keys
    #[command(after_help = "Examples:
  qb fleet show
  qb fleet show -o json
  qb fleet show --fleet acme")]
    Show,
    /// Remove a fleet from this computer; its sites, your keys and a copy of its log stay
    #[command(after_help = "Examples:
  qb fleet list
  qb fleet forget acme
  qb fleet forget acme --yes")]
    Forget {
        /// The fleet
        name: Name,
    },
    /// Show which sites need attention and why, worst first
    Status(status::StatusArgs),
    /// Let sites that you own join the fleet, and connect them to its relay
    Join(join::JoinArgs),
    /// Take sites out of their fleet; what it has set there stays
    Leave(membership::LeaveArgs),
    /// Give a site another name in the fleet
    #[command(after_help = "Examples:
  qb fleet rename lyon lyon-centre
  qb fleet rename lyon lyon-centre --plan
  qb fleet rename lyon lyon-centre --yes

Its machines and clusters keep their names. If a table has a row for the site, change that, too.")]
    Rename {
        /// Its name in `qb fleet status`
        old: Name,
        /// The new one
        new: Name,
    },
    /// Remove a site that was shut down from the fleet, from the relay and from this computer
    #[command(after_help = "Examples:
  qb fleet close lyon
  qb fleet close lyon --plan
  qb fleet close lyon --confirm acme/lyon

Nothing is deleted on its machines or at backup targets. If a table has a row for the site, delete it.")]
    Close {
        /// Its name in `qb fleet status`
        name: Name,
    },
    /// Limit what the fleet may do at sites that you own
    Limit(membership::LimitArgs),
    /// Set or remove the labels by which roles and orders select sites
    #[command(after_help = "Examples:
  qb fleet label lyon region=south
  qb fleet label lyon nice size=small canary-
  qb fleet label lyon region=north --plan")]
    Label {
        /// The sites, then KEY=VALUE to set a label or KEY- to remove it
        #[arg(required = true, value_name = "SITE|KEY=VALUE|KEY-")]
        words: Vec<String>,
    },
    /// Manage the fleet's people, for all its sites at once
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Set how many owners must sign changes of people and owner-only orders
    #[command(after_help = "Examples:
  qb fleet policy --owners-needed 2
  qb fleet policy --owners-needed 1 --plan
  qb fleet show")]
    Policy {
        /// The number of owners
        #[arg(long, value_name = "M", value_parser = clap::value_parser!(u8).range(1..=8))]
        owners_needed: u8,
    },
    /// Manage recovery keys, which can replace all owners of the fleet
    #[command(subcommand)]
    Recovery(recovery::RecoveryCommand),
    /// Stop trusting the portal: list what passkeys changed, end their rights, and replace the recovery keys
    Lock(lock::LockArgs),
    /// Trust the portal again: owners' passkeys may then sign entries, and the relay's pages could become root
    #[command(after_help = "Examples:
  qb fleet unlock --plan
  qb fleet unlock
  qb fleet unlock --confirm acme

Only a fleet that was made in a browser can be unlocked. Its locked sites leave it.")]
    Unlock,
    /// List the changes that wait for more signatures, or sign one
    Approve(approve::ApproveArgs),
    /// List, follow, pause, resume and withdraw orders and their rollouts
    #[command(subcommand, alias = "rollout")]
    Order(order::OrderCommand),
    /// Have the relay send the alerts of all sites by mail, to a chat or to a pager
    #[command(subcommand)]
    Channel(channel::ChannelCommand),
    /// Manage the bundles that sites download from the relay
    #[command(subcommand)]
    Bundle(bundle::fleet::FleetBundleCommand),
    /// Verify and list the fleet's log
    Audit(audit::AuditArgs),
    /// Rebuild the fleet at a relay that has lost its database, or was restored from a backup
    Repair(repair::RepairArgs),
    /// Move the fleet and its sites to another relay
    Move(relocate::MoveArgs),
}

impl FleetCommand {
    /// Whether it signs a change of the fleet or of sites.
    pub fn changes(&self) -> bool {
        match self {
            Self::Join(_) | Self::Leave(_) | Self::Limit(_) | Self::Label { .. } => true,
            Self::Policy { .. } | Self::Recovery(_) | Self::Rename { .. } | Self::Close { .. } => true,
            Self::Lock(_) | Self::Unlock | Self::Move(_) => true,
            Self::Admin(verb) => !matches!(verb, admin::AdminCommand::List),
            Self::Order(verb) => {
                !matches!(verb, order::OrderCommand::List { .. } | order::OrderCommand::Show { .. })
            }
            Self::Channel(verb) => !matches!(verb, channel::ChannelCommand::List),
            _ => false,
        }
    }
}

/// Runs the command.
///
/// # Errors
/// The relay or a site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: FleetCommand) -> Result<Exit, CliError> {
    match verb {
        FleetCommand::Create(args) => setup::create(ctx, args).await?,
        FleetCommand::Use(args) => setup::choose(ctx, args).await?,
        FleetCommand::List => setup::list(ctx)?,
        FleetCommand::Show => setup::show(&ctx.fleet().await?)?,
        FleetCommand::Forget { name } => setup::forget(ctx, &name)?,
        FleetCommand::Status(args) => return status::run(ctx, args).await,
        FleetCommand::Join(args) => join::run(ctx, &args).await?,
        FleetCommand::Leave(args) => membership::leave(ctx, &args).await?,
        FleetCommand::Rename { old, new } => listing::rename(&mut ctx.fleet().await?, &old, &new).await?,
        FleetCommand::Close { name } => listing::close(&mut ctx.fleet().await?, &name).await?,
        FleetCommand::Limit(args) => membership::limit(ctx, &args).await?,
        FleetCommand::Label { words } => membership::label(ctx, words).await?,
        FleetCommand::Admin(verb) => admin::run(&mut ctx.fleet().await?, verb).await?,
        FleetCommand::Policy { owners_needed } => {
            admin::policy(&mut ctx.fleet().await?, owners_needed).await?;
        }
        FleetCommand::Recovery(verb) => recovery::run(ctx, verb).await?,
        FleetCommand::Lock(args) => lock::lock(&mut ctx.fleet().await?, &args).await?,
        FleetCommand::Unlock => lock::unlock(&mut ctx.fleet().await?).await?,
        FleetCommand::Approve(args) => approve::run(&mut ctx.fleet().await?, &args).await?,
        FleetCommand::Order(verb) => order::run(&mut ctx.fleet().await?, verb).await?,
        FleetCommand::Channel(verb) => channel::run(&mut ctx.fleet().await?, verb).await?,
        FleetCommand::Bundle(verb) => bundle::fleet::run(ctx, verb).await?,
        FleetCommand::Audit(args) => audit::run(ctx, &args).await?,
        FleetCommand::Repair(args) => Box::pin(repair::run(ctx, args)).await?,
        FleetCommand::Move(args) => Box::pin(relocate::run(ctx, args)).await?,
    }
    Ok(Exit::Done)
}
