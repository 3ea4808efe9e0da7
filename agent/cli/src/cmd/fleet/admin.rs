//! `qb fleet admin` and `qb fleet policy`.

use std::time::Duration;

use qb_model::Name;
use qb_model::action::NewKey;
use qb_model::fleet::entry::{Binding, Body, Change, site_name};
use qb_model::words::fingerprint;
use serde_json::json;

use crate::args::values::{self, millis};
use crate::change::confirm::Confirm;
use crate::cmd::admin::public_key::PersonKey;
use crate::cmd::admin::{ClassArg, RoleArg, change};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::follow::watch::print_list;
use crate::local::fleets::FleetConfig;
use crate::out::table::{Column, Table};
use crate::sentence::{class_label, short_key};
use crate::text::now;

const LIST: &str = "qb fleet admin list";

/// The verbs of `qb fleet admin`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb fleet admin list
  qb fleet admin add ana --role operator --public-key KEY
  qb fleet admin remove ana")]
pub enum AdminCommand {
    /// List the fleet's people with their roles and keys
    #[command(after_help = "Examples:
  qb fleet admin list
  qb fleet admin list -o json
  qb fleet admin list -o name")]
    List,
    /// Add a person to all sites, or with --sites to those with certain labels
    #[command(after_help = "Examples:
  qb fleet admin add ana --name \"Ana Ruiz\" --role owner --public-key KEY
  qb fleet admin add jon --role operator --public-key KEY --sites region=south
  qb fleet admin add eve --role viewer --public-key KEY --class browser")]
    Add {
        /// An id for the person; at sites they are fleet-ID
        admin: Name,
        /// Their full name; default: the id
        #[arg(long = "name", value_name = "NAME")]
        person: Option<String>,
        /// What they may do
        #[arg(long, value_enum)]
        role: RoleArg,
        /// Their public key, as `qb key export-public` prints it on their computer, or an OpenSSH .pub file
        #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
        public_key: PersonKey,
        /// The key's class and lifetime.
        #[command(flatten)]
        terms: KeyTerms,
    },
    /// Remove a person from the fleet and from all its sites
    #[command(after_help = "Examples:
  qb fleet admin remove ana
  qb fleet admin remove ana --compromised
  qb fleet admin remove ana --confirm ana --wait=5m")]
    Remove {
        /// The person's id
        admin: Name,
        /// Their keys were stolen: sites also put their changes on hold
        #[arg(long)]
        compromised: bool,
    },
    /// Replace a person's roles with one for all sites, or for those of --sites
    #[command(after_help = "Examples:
  qb fleet admin role ana owner
  qb fleet admin role jon viewer
  qb fleet admin role jon operator --sites region=south --add")]
    Role {
        /// The person's id
        admin: Name,
        /// The new role
        #[arg(value_enum)]
        role: RoleArg,
        /// Keep their roles for other selectors; where several match, the highest counts
        #[arg(long)]
        add: bool,
    },
    /// Add a key to a person
    #[command(after_help = "Examples:
  qb fleet admin add-key ana KEY
  qb fleet admin add-key ana KEY --class browser
  qb fleet admin add-key ana KEY --expires 90d")]
    AddKey {
        /// The person's id
        admin: Name,
        /// The public key to add, or an OpenSSH .pub file
        #[arg(value_name = "KEY", allow_hyphen_values = true)]
        public: PersonKey,
        /// The key's class and lifetime.
        #[command(flatten)]
        terms: KeyTerms,
    },
    /// Revoke a key of a person
    #[command(after_help = "Examples:
  qb fleet admin revoke-key ana 9rtx-e5m1
  qb fleet admin revoke-key ana 9rtx-e5m1 --compromised
  qb fleet admin revoke-key ana KEY")]
    RevokeKey {
        /// The person's id
        admin: Name,
        /// The public key, or a unique prefix of its fingerprint
        #[arg(value_name = "KEY", allow_hyphen_values = true)]
        public: String,
        /// The key was stolen: sites also put its changes on hold
        #[arg(long)]
        compromised: bool,
    },
    /// Make room for more changes of people: sites shorten the old ones, and nobody's rights change
    #[command(after_help = "Examples:
  qb fleet admin compact
  qb fleet admin compact --plan
  qb fleet admin compact --yes --wait=5m")]
    Compact {
        /// Also if sites have agents older than 0.4; they get nothing from the fleet until they are upgraded
        #[arg(long)]
        force: bool,
    },
}

/// The class and lifetime of a new key.
#[derive(Debug, clap::Args)]
pub struct KeyTerms {
    /// Where the key is stored; an OpenSSH security key is recognized as hardware
    #[arg(long, value_enum, default_value_t)]
    class: ClassArg,
    /// How long the key is valid, such as 90d; default: without limit
    #[arg(long, value_name = "TIME", value_parser = values::life)]
    expires: Option<Duration>,
}

pub(super) async fn run(fleet: &mut FleetSession<'_>, verb: AdminCommand) -> Result<(), CliError> {
    let (ctx, people) = (fleet.ctx, fleet.log.people());
    let known = |admin: &Name| {
        people
            .admins()
            .get(admin)
            .ok_or_else(|| CliError::usage(format!("The fleet has no person {admin}.")).remedy(LIST))
    };
    let binding =
        |role| Binding { role: change::role(role), sites: ctx.globals.selector().unwrap_or_default() };
    let new_key = |key: PersonKey, KeyTerms { class, expires }: KeyTerms| -> Result<NewKey, CliError> {
        let class = key.class(change::class(class))?;
        ctx.out.print_err(&change::comparison(&key, class));
        Ok(NewKey { key: key.public, class, expires_ms: expires.map(|life| now().plus(millis(life))) })
    };
    let mut confirm = Confirm::YesNo;
    let change = match verb {
        AdminCommand::List => return list(fleet),
        AdminCommand::Compact { force } => return super::compact::run(fleet, force).await,
        AdminCommand::Add { admin, person, role, public_key, terms } => {
            let name = person.unwrap_or_else(|| admin.to_string());
            Change::Add { admin, name, roles: vec![binding(role)], keys: vec![new_key(public_key, terms)?] }
        }
        AdminCommand::Remove { admin, compromised } => {
            known(&admin)?;
            confirm = Confirm::Type(admin.to_string());
            Change::Remove { admin, reason: change::reason(compromised) }
        }
        AdminCommand::Role { admin, role, add } => {
            known(&admin)?;
            let (new, mut roles) = (binding(role), people.roles(&admin).to_vec());
            roles.retain(|old| add && old.sites != new.sites);
            roles.push(new);
            Change::Roles { admin, roles }
        }
        AdminCommand::AddKey { admin, public, terms } => {
            known(&admin)?;
            Change::KeyAdd { admin, key: new_key(public, terms)? }
        }
        AdminCommand::RevokeKey { admin, public, compromised } => {
            let key = change::key_of(&admin, known(&admin)?, &public).map_err(|error| error.remedy(LIST))?;
            if key == fleet.key.public && !ctx.globals.yes {
                ctx.out.hint("This is the key that you sign with.");
                confirm = Confirm::Type(admin.to_string());
            }
            Change::KeyRevoke { admin, key, reason: change::reason(compromised) }
        }
    };
    super::accounts::warn(fleet, &change).await;
    fleet.change(&Body::People(change), &confirm).await
}

/// The command by which a person who was just added starts.
pub(super) fn first_command(FleetConfig { id, relay: url, relay_key, .. }: &FleetConfig) -> String {
    format!("qb fleet use {id} --relay {url} --relay-key {relay_key}")
}

pub(super) async fn policy(fleet: &mut FleetSession<'_>, owners_needed: u8) -> Result<(), CliError> {
    fleet.change(&Body::People(Change::Policy { owners_needed }), &Confirm::YesNo).await
}

fn list(fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let (people, mut items) = (fleet.log.people(), Vec::new());
    let mut table = Table::new(["ADMIN", "NAME", "ROLES", "KEYS"].map(Column::new));
    for (admin, person) in people.admins() {
        let roles = people.roles(admin);
        let (mut texts, mut keys) = (Vec::new(), Vec::new());
        for (key, entry) in &person.keys {
            let until = entry.expires.map(|at| format!(", until {}", fleet.ctx.out.clock().moment(at)));
            texts.push(format!(
                "{} ({}{})",
                short_key(key),
                class_label(entry.class),
                until.unwrap_or_default()
            ));
            keys.push(json!({"key": key, "fingerprint": fingerprint(&key.0), "class": entry.class, "expires": entry.expires}));
        }
        let shown = Vec::from_iter(roles.iter().map(Binding::to_string)).join("; ");
        table.row([admin.to_string(), person.name.clone(), shown, texts.join(", ")].map(Into::into));
        let document = json!({"admin": admin, "at_sites": site_name(admin), "name": person.name, "roles": roles, "keys": keys});
        items.push((admin.to_string(), document));
    }
    print_list(fleet.ctx, &table, items, "The fleet has no people.")
}
