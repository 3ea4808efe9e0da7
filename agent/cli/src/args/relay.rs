//! `qb relay` and `qb session`.

use clap::Subcommand;
use qb_model::{Name, PublicKey};
use qb_portal::view::OrgRole;

use crate::door::RelayUrl;

/// The verbs of `qb relay`.
#[derive(Debug, Subcommand)]
pub enum RelayCommand {
    /// Let the site connect to a relay, so that you can reach the site over the internet
    Add {
        /// The relay's address: https://HOST or https://HOST:PORT
        url: RelayUrl,
        /// The relay's key, as its operator told you; without this, the key that answers is shown for you to compare
        #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = super::values::public_key)]
        relay_key: Option<PublicKey>,
        /// Also register the site there, for this organisation
        #[arg(long, value_name = "ORG")]
        org: Option<Name>,
    },
    /// Register the site for an organisation at a relay that it trusts
    Register {
        /// The relay's address
        url: RelayUrl,
        /// The organisation at the relay
        #[arg(long, value_name = "ORG")]
        org: Name,
    },
    /// List the relays that the site trusts
    List,
    /// Manage your company at a relay: who may register sites, and which sites it has
    #[command(subcommand)]
    Org(OrgCommand),
    /// Stop trusting a relay
    Remove {
        /// The relay's address, its key, or a unique beginning of its fingerprint
        #[arg(id = "relay", value_name = "KEY|URL", allow_hyphen_values = true)]
        relay: String,
    },
}

impl RelayCommand {
    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::List | Self::Org(_))
    }
}

/// The verbs of `qb relay org`.
#[derive(Debug, Subcommand)]
pub enum OrgCommand {
    /// List your orgs with their keys and sites
    List,
    /// Print a link that lets one key join an org within seven days
    Invite {
        /// The org
        org: Name,
        /// A member registers sites; an owner also manages the org
        #[arg(long, value_name = "member|owner", default_value = "member")]
        role: OrgRole,
    },
    /// Void the open invitations of an org
    Uninvite {
        /// The org
        org: Name,
    },
    /// Join an org with your key; the invitation's link is asked for, or read from stdin
    Join,
    /// Give a key of an org another role
    SetRole {
        /// The org
        org: Name,
        /// The public key, as qb relay org list shows it
        #[arg(id = "member", value_name = "KEY", allow_hyphen_values = true, value_parser = super::values::public_key)]
        key: PublicKey,
        /// The new role
        #[arg(value_name = "member|owner")]
        role: OrgRole,
    },
    /// Remove a key from an org; its sites stay
    RemoveKey {
        /// The org
        org: Name,
        /// The public key, as qb relay org list shows it
        #[arg(id = "member", value_name = "KEY", allow_hyphen_values = true, value_parser = super::values::public_key)]
        key: PublicKey,
    },
    /// Delete all that the relay has of a site that is gone for good
    RemoveSite {
        /// The site's name or id at the relay
        #[arg(value_name = "SITE", allow_hyphen_values = true)]
        name: String,
    },
}

/// The verbs of `qb session`.
#[derive(Debug, Subcommand)]
pub enum SessionCommand {
    /// List the sessions that your key has at a door
    List,
    /// End one of them, with its event streams, and at a relay its tunnels
    End {
        /// The session's id
        #[arg(value_parser = session)]
        id: String,
    },
}

fn session(text: &str) -> Result<String, &'static str> {
    let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| text.to_owned()).ok_or("give an id that `qb session list` shows")
}
