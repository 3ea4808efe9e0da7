//! `qb key`: the keys on this computer. Secrets are never printed, except those of recovery keys by `qb key paper`.

mod agent;
pub mod create;
pub mod list;
pub mod paper;
mod show;

use qb_model::Name;

use crate::context::Ctx;
use crate::error::CliError;
use crate::local::keyfile::{KeyFile, Kind};
use crate::local::logins::Logins;
use crate::local::unlocked::{self, Unlocked};

use create::new;
use list::list;
use paper::{from_paper, paper};
use show::{show, view};

/// The verbs of `qb key`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:\n  qb key list\n  qb key new ana\n  qb key export-public ana")]
pub enum KeyCommand {
    /// List the keys on this computer
    #[command(after_help = "Examples:\n  qb key list\n  qb key list -o name\n  qb key list -o json")]
    List,
    /// Type a key's passphrase once for this shell: eval "$(qb key unlock)"
    #[command(after_help = "Examples:\n  qb key unlock\n  qb key unlock ana\n  qb key unlock --site lyon")]
    Unlock {
        /// The key [default: that of the current site]
        name: Option<Name>,
    },
    /// Make all shells ask for passphrases again, and security keys log in again
    #[command(after_help = "Examples:
  qb key lock
  qb key lock --quiet
  qb key lock --config lab.toml")]
    Lock,
    /// Create a key
    #[command(after_help = "Examples:
  qb key new ana
  qb key new acme --kind publisher
  qb key new spare --kind recovery")]
    New {
        /// A name for the key on this computer
        name: Name,
        /// What the key is for
        #[arg(long, value_parser = crate::args::values::key_kind(), default_value = "admin")]
        kind: Kind,
        /// Store the key unencrypted, for demos and tests
        #[arg(long)]
        no_passphrase: bool,
    },
    /// Use a key in ssh-agent, such as a security key
    #[command(after_help = "Examples:
  qb key from-agent ana
  qb key from-agent ana id_ed25519_sk.pub
  qb key from-agent ana ana@laptop")]
    FromAgent {
        /// A name for the key on this computer
        name: Name,
        /// Its .pub file, or its fingerprint or comment in `ssh-add -l`; default: the only suitable key
        identity: Option<String>,
    },
    /// Print the public key, to give to an owner of a site
    #[command(after_help = "Examples:
  qb key export-public
  qb key export-public ana
  qb key export-public --site lyon")]
    ExportPublic {
        /// The key's name on this computer; default: the site's key
        name: Option<Name>,
    },
    /// Show a key: fingerprint, words, and the sites that it signs for
    #[command(after_help = "Examples:\n  qb key show\n  qb key show ana\n  qb key show ana -o json")]
    Show {
        /// The key's name on this computer; default: the site's key
        name: Option<Name>,
    },
    /// Print a recovery key as 24 words, to write them on paper
    #[command(after_help = "Examples:
  qb key paper spare
  qb key paper spare > /dev/lp0
  qb key from-paper spare-again")]
    Paper {
        /// A name for the key on this computer
        name: Name,
    },
    /// Restore a recovery key from its 24 words
    #[command(after_help = "Examples:
  qb key from-paper spare
  qb key from-paper spare --no-passphrase
  qb key show spare")]
    FromPaper {
        /// A name for the key on this computer
        name: Name,
        /// Store the key unencrypted, for demos and tests
        #[arg(long)]
        no_passphrase: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// The key does not exist, its file is damaged, or the passphrase is wrong.
pub fn run(ctx: &Ctx, verb: KeyCommand) -> Result<(), CliError> {
    match verb {
        KeyCommand::List => list(ctx),
        KeyCommand::Unlock { name } => unlock(ctx, name),
        KeyCommand::Lock => {
            Unlocked::of(&ctx.paths, String::new()).lock_older_than(0)?;
            Logins::of(&ctx.paths).forget()
        }
        KeyCommand::FromAgent { name, identity } => agent::register(ctx, &name, identity.as_deref()),
        KeyCommand::New { name, kind, no_passphrase } => new(ctx, &name, kind, no_passphrase),
        KeyCommand::Paper { name } => paper(ctx, &name),
        KeyCommand::FromPaper { name, no_passphrase } => from_paper(ctx, &name, no_passphrase),
        KeyCommand::ExportPublic { name } => {
            let (_, file) = load(ctx, name)?;
            // OpenSSH's form tells `qb admin add` the class.
            ctx.out.print(&file.in_agent().map_or_else(|| file.public.to_string(), |key| key.line()))
        }
        KeyCommand::Show { name } => {
            let (name, file) = load(ctx, name)?;
            show(ctx, &view(ctx, name, &file))
        }
    }
}

fn load(ctx: &Ctx, name: Option<Name>) -> Result<(Name, KeyFile), CliError> {
    let name = match name {
        Some(name) => name,
        None => match ctx.current_site() {
            Ok(site) => ctx.key_name(&site)?,
            Err(_) => ctx
                .globals
                .key
                .clone()
                .ok_or_else(|| CliError::usage("Name the key.").remedy("qb key list"))?,
        },
    };
    if ctx.means_login(&name) {
        return Err(CliError::usage("A login by single sign-on has no key file.").remedy("qb key list"));
    }
    let file = ctx.key_file(&name)?;
    Ok((name, file))
}

fn unlock(ctx: &Ctx, name: Option<Name>) -> Result<(), CliError> {
    if std::io::IsTerminal::is_terminal(&std::io::stdout()) {
        return Err(CliError::usage(
            "This command prints a secret, so its output must go to eval instead of the terminal.",
        )
        .remedy("eval \"$(qb key unlock)\""));
    }
    let (name, file) = load(ctx, name)?;
    if file.in_agent().is_some() {
        ctx.out.hint(&format!("Key {name} is in ssh-agent, so qb has nothing to unlock."));
        return Ok(());
    }
    let shell = Unlocked::new(
        &ctx.paths,
        &file,
        &file.seed(|| ctx.passphrases.for_existing(&format!("key {name}")))?,
    )?;
    ctx.out.hint(&format!(
        "Key {name} is unlocked in this shell for {} hours. To end that: qb key lock",
        unlocked::HOURS
    ));
    let (name, value) = (unlocked::VARIABLE, &*shell.secret);
    ctx.out.print(&if cfg!(windows) {
        format!("$env:{name}='{value}'")
    } else {
        format!("export {name}={value}")
    })
}
