//! `qb admin`: the administrators of a site and their keys.

pub mod change;
pub(super) mod compact;
pub mod join;
pub mod list;
pub mod public_key;
pub mod review;

use qb_model::Name;

use crate::args::values;
use crate::change::confirm::Confirm;
use crate::cmd::work::{Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;
use crate::sentence;

pub use crate::sentence::class_word;

use change::{change, key_to_compare};
use list::list;
use public_key::PersonKey;

/// The verbs of `qb admin`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb admin list
  qb admin add ana --name \"Ana Ruiz\" --role owner --public-key KEY
  qb admin add-key ana KEY --class browser")]
pub enum AdminCommand {
    /// List the administrators with their roles and keys
    #[command(after_help = "Examples:\n  qb admin list\n  qb admin list -o json\n  qb admin list -o name")]
    List,
    /// Add an administrator, with a key that they created on their own computer
    #[command(after_help = "Examples:
  qb admin add ana --name \"Ana Ruiz\" --role owner --public-key KEY
  qb admin add jon --role operator --public-key KEY
  qb admin add eve --role viewer --public-key KEY --class browser")]
    Add {
        /// An id for the administrator
        admin: Name,
        /// Their full name; default: the id
        #[arg(long = "name", value_name = "NAME")]
        person: Option<String>,
        /// What they may do
        #[arg(long, value_enum)]
        role: RoleArg,
        /// Their public key, as `qb key export-public` prints it on their computer, or an OpenSSH .pub file
        #[arg(long = "public-key", value_name = "KEY", allow_hyphen_values = true)]
        public_key: PersonKey,
        /// Where the key is stored; an OpenSSH security key is recognized as hardware
        #[arg(long, value_enum, default_value_t)]
        class: ClassArg,
        /// How long the key is valid, such as 90d; default: without limit
        #[arg(long, value_name = "TIME", value_parser = values::life)]
        expires: Option<std::time::Duration>,
    },
    /// The verbs for invitation links.
    #[command(flatten)]
    Join(join::JoinCommand),
    /// Remove an administrator and all their keys
    #[command(after_help = "Examples:
  qb admin remove ana
  qb admin remove ana --compromised
  qb admin remove ana --confirm ana")]
    Remove {
        /// The administrator's id
        admin: Name,
        /// Their keys were stolen: also put their orders on hold and list their changes
        #[arg(long)]
        compromised: bool,
    },
    /// Change an administrator's role
    #[command(after_help = "Examples:
  qb admin role ana owner
  qb admin role ana operator
  qb admin role ana viewer --yes")]
    Role {
        /// The administrator's id
        admin: Name,
        /// The new role
        #[arg(value_enum)]
        role: RoleArg,
    },
    /// Add a key to an administrator
    #[command(after_help = "Examples:
  qb admin add-key ana KEY
  qb admin add-key ana KEY --class passkey
  qb admin add-key ana KEY --class browser")]
    AddKey {
        /// The administrator's id
        admin: Name,
        /// The public key to add, or an OpenSSH .pub file
        #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true)]
        key: PersonKey,
        /// Where the key is stored; an OpenSSH security key is recognized as hardware
        #[arg(long, value_enum, default_value_t)]
        class: ClassArg,
        /// How long the key is valid, such as 90d; default: without limit
        #[arg(long, value_name = "TIME", value_parser = values::life)]
        expires: Option<std::time::Duration>,
    },
    /// Revoke a key of an administrator
    #[command(after_help = "Examples:
  qb admin revoke-key ana 9rtx-e5m1
  qb admin revoke-key ana 9rtx-e5m1 --compromised
  qb admin revoke-key ana KEY")]
    RevokeKey {
        /// The administrator's id
        admin: Name,
        /// The public key, or a unique prefix of its fingerprint
        #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true)]
        key: String,
        /// The key was stolen: also put its orders on hold and list its changes
        #[arg(long)]
        compromised: bool,
    },
    /// List the changes of compromised keys that are still in effect
    #[command(after_help = "Examples:
  qb admin review
  qb admin review 9rtx-e5m1 --from 412
  qb admin review -o json")]
    Review(review::ReviewArgs),
    /// Revert the changes of compromised keys, or keep chosen ones
    #[command(after_help = "Examples:
  qb admin revert --from 412
  qb admin revert --keep node --keep option/prod/kubelet.maxPods
  qb admin revert 9rtx-e5m1 --keep all")]
    Revert(review::revert::RevertArgs),
    /// Make room in the trust log: drop the changes about removed administrators and keys
    #[command(
        after_help = "Examples:\n  qb admin compact\n  qb admin compact --plan\n  qb admin compact --yes"
    )]
    Compact,
}

/// A role on the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum RoleArg {
    /// May read everything
    Viewer,
    /// May also change nodes and clusters, which amounts to root on all machines
    Operator,
    /// May also change administrators, policy and relays
    Owner,
}

/// A key's class on the command line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ClassArg {
    /// In a key file of qb, or in ssh-agent
    #[default]
    Cli,
    /// In a browser
    Browser,
    /// In a browser, created on an agent's portal page
    AgentOrigin,
    /// On a FIDO2 security key, by its holder's word
    Hardware,
    /// In a CI pipeline; may label, create, attach and upgrade, but not remove anything
    Automation,
    /// A passkey, created on a portal page
    Passkey,
}

impl AdminCommand {
    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        match self {
            Self::Join(verb) => matches!(verb, join::JoinCommand::Confirm(_)),
            other => !matches!(other, Self::List | Self::Review(_)),
        }
    }

    /// What the verb asks for that also works for many sites.
    pub(super) fn request(&self) -> Result<Work, CliError> {
        match self {
            Self::Remove { admin, compromised } => Ok(change::removal(admin, *compromised).into()),
            _ => Err(one_site_only().remedy("for the people of all sites: qb fleet admin --help")),
        }
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: AdminCommand) -> Result<(), CliError> {
    if let AdminCommand::Join(verb) = &verb {
        return join::run(ctx, verb).await;
    }
    let mut session = ctx.session().await?;
    let is_theft = match &verb {
        AdminCommand::List => return list(&session).await,
        AdminCommand::Compact => return compact::run(&mut session).await,
        AdminCommand::Review(args) => return review::list(&session, args).await,
        AdminCommand::Revert(args) => return review::revert::run(&mut session, args).await,
        AdminCommand::Remove { compromised, .. } | AdminCommand::RevokeKey { compromised, .. } => {
            *compromised
        }
        _ => false,
    };
    let is_removal = matches!(verb, AdminCommand::Remove { .. } | AdminCommand::RevokeKey { .. });
    let site = session.verified().await?;
    if let Some(text) = key_to_compare(&verb) {
        ctx.out.print_err(&text);
    }
    let mut change = change(verb, site.trust.admins())?;
    if let qb_model::action::Action::KeyRevoke { admin, key, .. } = &change.action
        && *key == session.key()?.public
    {
        ctx.out.hint("This is the key that you sign with. Unless you have another one, only an owner can restore your access.");
        if !ctx.globals.yes {
            change.confirm = Confirm::Type(admin.to_string());
        }
    }
    let what = sentence::of(&change.action, &change.hosts);
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, &what, (!is_theft).then_some("qb admin list"))?;
        if is_theft {
            review::show_after_revocation(&session).await;
        } else if is_removal {
            compact::advise(&mut session).await;
        }
    }
    Ok(())
}
