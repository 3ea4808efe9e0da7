//! `qb site`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use qb_model::{Name, PublicKey};

use crate::door::{Door, RelayUrl};

/// The verbs of `qb site`.
#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    /// Create a site: your key, the founding document, and the enrolment file for its machines
    Create(CreateArgs),
    /// List the sites that this computer knows
    List,
    /// Choose the current site, or add one from its enrolment file; --key chooses its key
    Use(UseArgs),
    /// Give a site another name on this computer
    Rename {
        /// Its name in `qb site list`
        old: Name,
        /// The new one
        new: Name,
    },
    /// Remove a site from this computer; the site itself and your keys stay
    Forget {
        /// Its name in `qb site list`
        name: Name,
    },
    /// Describe labels, clusters and policy as a file for `qb apply`
    Export {
        /// Write the JSON Schema of such files instead, for editors
        #[arg(long)]
        schema: bool,
    },
    /// Show the site's state: voters, nodes, and what it waits for
    Status,
    /// Check that every endpoint shows the state that a majority of the voters signed
    Verify,
    /// Back up the site's state to a file
    #[command(after_help = super::help::SITE_BACKUP)]
    Backup(BackupArgs),
    /// Restore the site from a backup, if no machine has its state any more
    #[command(after_help = super::help::SITE_RESTORE)]
    Restore(RestoreArgs),
    /// Continue the site after a majority of its voters was lost for good
    #[command(after_help = super::help::SITE_RECOVER)]
    Recover(RecoverArgs),
    /// Let a restored site work again, after you checked what came back
    Resume,
    /// Switch all machines off in order: workers, control plane nodes, voters
    PowerOff,
    /// Correct the site's time after its machines' clocks were wrong
    #[command(subcommand, after_help = super::help::SITE_TIME)]
    Time(TimeCommand),
    /// Write the enrolment file, by which a machine finds the site, to stdout or to -o FILE
    Enroll(EnrollArgs),
}

/// The verbs of `qb site time`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Subcommand)]
pub enum TimeCommand {
    /// Set the time forward to now, after all clocks were behind
    Assert,
    /// Set the time back to now, after it went far ahead
    Reset,
}

impl SiteCommand {
    /// Whether the verb changes the site.
    pub fn changes(&self) -> bool {
        matches!(self, Self::Restore(_) | Self::Recover(_) | Self::Resume | Self::PowerOff | Self::Time(_))
    }
}

/// `qb site create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// The site's name, such as that of the building
    pub name: Name,
    /// Your id as an administrator; default: your login name
    #[arg(long, value_name = "ID")]
    pub admin: Option<Name>,
    /// Your full name; default: the id
    #[arg(long = "name", value_name = "NAME")]
    pub person: Option<String>,
    /// A file with the public keys of recovery keys, one per line
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
    /// The address of a machine that others contact first, such as 10.20.1.11:7444; can be repeated
    #[arg(long = "seed", value_name = "ADDRESS")]
    pub seeds: Vec<String>,
    /// An endpoint of the site that this computer connects to, such as https://10.20.1.11:8443; can be repeated
    #[arg(long = "add-door", value_name = "DOOR")]
    pub doors: Vec<Door>,
    /// A relay that the site trusts from the beginning
    #[arg(long, value_name = "URL", requires = "relay_key")]
    pub relay: Option<RelayUrl>,
    /// The relay's key, as its operator told you
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, requires = "relay", value_parser = super::values::public_key)]
    pub relay_key: Option<PublicKey>,
    /// Where to write the enrolment file; default: NAME.enroll.json
    #[arg(long, value_name = "FILE")]
    pub enroll: Option<PathBuf>,
    /// Store the keys unencrypted, for demos and tests
    #[arg(long)]
    pub no_passphrase: bool,
}

/// `qb site backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The file to write; default: SITE-DATE.backup
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Write the backup unencrypted; it names every machine, address and administrator
    #[arg(long)]
    pub no_passphrase: bool,
}

/// `qb site restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// A file of `qb site backup`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The key that opens a backup from a target, by its name in `qb key list`: a recovery key, or an owner's
    #[arg(long, value_name = "NAME")]
    pub with: Option<Name>,
    /// Restore even if some machines still have the site's state
    #[arg(long)]
    pub force: bool,
}

/// `qb site recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Exclude voters even if they answered less than a minute ago
    #[arg(long)]
    pub force: bool,
}

/// `qb site use`.
#[derive(Debug, Args)]
pub struct UseArgs {
    /// The name of a site in `qb site list`, or a file: a site's charter or enrolment file
    #[arg(id = "named_site", value_name = "SITE|FILE")]
    pub site: String,
    /// No longer connect to this endpoint
    #[arg(long = "remove-door", value_name = "DOOR")]
    pub removed: Vec<Door>,
    /// Trust the next machine that answers at this endpoint, since the old one was replaced
    #[arg(long = "replaced-door", value_name = "DOOR")]
    pub replaced: Vec<Door>,
    /// An endpoint of the site that this computer connects to, such as https://10.20.1.11:8443; can be repeated
    #[arg(long = "add-door", value_name = "DOOR")]
    pub doors: Vec<Door>,
}

/// `qb site enroll`.
#[derive(Debug, Args)]
pub struct EnrollArgs {
    /// The address of a machine that others contact first, such as 10.20.1.11:7444; can be repeated; default: as
    /// before
    #[arg(long = "seed", value_name = "ADDRESS")]
    pub seeds: Vec<String>,
}
