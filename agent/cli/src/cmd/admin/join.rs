//! `qb admin invite`, `requests` and `confirm`: a person joins by a link.
//!
//! The door only supplies candidates for the key. The typed words choose among them, and id, role and class are typed, too.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::action::{Action, KeyClass, NewKey};
use qb_model::intent::ObjectRef;
use qb_model::trust::Admin;
use qb_model::words::words;
use qb_model::{Millis, Name, PublicKey};
use qb_portal::limits::JOIN_LINK_MS;
use qb_portal::paths;
use qb_portal::view::{InviteRequest, JoinKeyClass, JoinLinkView, JoinRequestView};

use crate::args::values::{self, millis};
use crate::change::Change;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_once};
use crate::out::table::{Column, Table};
use crate::prompt::read_line;
use crate::sentence;
use crate::text::{clean, now, quoted};

use super::change::role;
use super::{RoleArg, class_word};

/// The verbs of `qb admin` for invitation links.
#[derive(Debug, clap::Subcommand)]
pub enum JoinCommand {
    /// Print a link with which a person makes a passkey and asks to join
    #[command(after_help = "Examples:
  qb admin invite ana
  qb admin invite ana --valid-for 7d
  qb admin invite ana -o json")]
    Invite {
        /// An id for the person, or that of an administrator who needs another key
        admin: Name,
        /// How long the link works, at most 7d
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = link_life)]
        valid_for: u64,
    },
    /// List the invited people who wait for confirmation
    #[command(
        after_help = "Examples:\n  qb admin requests\n  qb admin requests -o json\n  qb admin requests -o name"
    )]
    Requests,
    /// Add an invited person's key, by the six words that they tell you
    #[command(after_help = "Examples:
  qb admin confirm ana --name \"Ana Ruiz\" --role operator
  qb admin confirm ana --role viewer --browser-key
  qb admin confirm mira --words \"tide lamp oak river coin frost\"")]
    Confirm(ConfirmArgs),
}

/// The arguments of `qb admin confirm`.
#[derive(Debug, clap::Args)]
pub struct ConfirmArgs {
    /// The id for which the link was made
    admin: Name,
    /// The six words that their page shows; default: ask for them
    #[arg(long, value_name = "WORDS")]
    words: Option<String>,
    /// What a new administrator may do
    #[arg(long, value_enum)]
    role: Option<RoleArg>,
    /// The full name of a new administrator; default: the id
    #[arg(long = "name", value_name = "NAME")]
    person: Option<String>,
    /// Their page made a browser key instead of a passkey
    #[arg(long)]
    browser_key: bool,
    /// How long the key is valid, such as 90d; default: without limit
    #[arg(long, value_name = "TIME", value_parser = values::life)]
    expires: Option<Duration>,
}

/// Reads the life of a link, in milliseconds.
fn link_life(text: &str) -> Result<u64, String> {
    let life = values::life(text).ok().map(millis).filter(|life| JOIN_LINK_MS.contains(life));
    life.ok_or_else(|| "give a time from 1m to 7d".to_owned())
}

/// Runs a verb. A link and its requests belong to one door. A relay comes first, since people reach it from anywhere.
///
/// # Errors
/// The door cannot be reached or refuses, or no waiting key has the words.
pub async fn run(ctx: &Ctx, verb: &JoinCommand) -> Result<(), CliError> {
    let current = ctx.current_site()?;
    let mut doors = ctx.doors(&current);
    doors.sort_by_key(|door| door.relay().is_none());
    let mut session = ctx.session_at(current, doors).await?;
    match verb {
        JoinCommand::Invite { admin, valid_for } => invite(&session, admin, *valid_for).await,
        JoinCommand::Requests => list(&session).await,
        JoinCommand::Confirm(args) => confirm(&mut session, args).await,
    }
}

/// Explains the answer of a door that is older than invitation links.
fn explain_old_door(error: CliError) -> CliError {
    if error.problem.as_ref().is_some_and(|problem| problem.code == qb_portal::error::code::NO_ROUTE) {
        return CliError::failed("This door runs a release without invitation links.")
            .remedy("upgrade it, or add the person's public key: qb admin add --help");
    }
    error
}

async fn invite(session: &Session<'_>, admin: &Name, life_ms: u64) -> Result<(), CliError> {
    let (api, out) = (&session.api, &session.ctx.out);
    let request = InviteRequest { admin: admin.clone(), life_ms };
    let link: JoinLinkView =
        api.client.post(&paths::person_invitations(&api.site), &request).await.map_err(explain_old_door)?;
    if out.documents() {
        return out.document(&link);
    }
    let exists = api.admins().await?.iter().any(|view| view.admin == *admin);
    let (purpose, flag) = if exists { ("another key", "") } else { ("a first key", " --role ROLE") };
    out.print(&clean(&link.url))?;
    let (until, door) = (out.clock().moment(link.expires), quoted(&api.client.door().to_string()));
    out.hint(&format!("With this link, {admin} can make {purpose} until {until}. It grants no rights."));
    out.hint("Ask for the six words that their page shows, in person or by a call. Then run:");
    out.hint(&format!("  qb admin confirm {admin}{flag} --site {} --door {door}", session.site.name));
    Ok(())
}

async fn requests(session: &Session<'_>) -> Result<Vec<JoinRequestView>, CliError> {
    session.api.client.get(&paths::join_requests(&session.api.site)).await.map_err(explain_old_door)
}

fn key_class(class: JoinKeyClass) -> KeyClass {
    match class {
        JoinKeyClass::Passkey => KeyClass::Passkey,
        JoinKeyClass::Browser => KeyClass::Browser,
    }
}

/// The table has no words, so that nobody copies them from the door instead of asking the person.
async fn list(session: &Session<'_>) -> Result<(), CliError> {
    let (all, out) = (requests(session).await?, &session.ctx.out);
    let mut table = Table::new(["ADMIN", "CLASS", "EXPIRES"].map(Column::new));
    for request in &all {
        table.row([
            request.admin.as_str().into(),
            class_word(key_class(request.class)).into(),
            out.clock().moment(request.expires).into(),
        ]);
    }
    let footer =
        Some(format!("These are the requests at {}; other doors have their own.", session.api.client.door()));
    let items = all.into_iter().map(|request| (request.admin.to_string(), request)).collect();
    print_once(session.ctx, &Listing { items, text: out.render(&table), footer, lines: Vec::new() }, true)
}

async fn confirm(session: &mut Session<'_>, args: &ConfirmArgs) -> Result<(), CliError> {
    let (ctx, admin) = (session.ctx, &args.admin);
    let mut waiting = requests(session).await?;
    waiting.retain(|request| request.admin == *admin);
    let Some(first) = waiting.first() else {
        return Err(CliError::failed(format!(
            "No key of {admin} is waiting at {}.",
            session.api.client.door()
        ))
        .remedy("ask them to open their link, and use --door if it was made at another door"));
    };
    if waiting.iter().any(|other| other.key != first.key) {
        ctx.out.hint(&format!("Several keys are waiting for {admin}. Only the one with the words is added."));
    }
    let site = session.verified().await?;
    check_person(args, site.trust.admins())?;
    let typed = match &args.words {
        Some(typed) => typed.clone(),
        None if ctx.can_prompt() => read_line(&format!("Type the six words that {admin} tells you: "))?,
        None => {
            return Err(CliError::usage("Cannot ask for the words without a terminal.")
                .remedy("pass them with --words"));
        }
    };
    let change = addition(args, key_with_words(&waiting, &typed, args.class())?, now());
    let what = sentence::of(&change.action, &change.hosts);
    match session.change(&change).await? {
        Some(view) => session.finish(&view, &what, Some("qb admin list")),
        None => Ok(()),
    }
}

impl ConfirmArgs {
    fn class(&self) -> JoinKeyClass {
        if self.browser_key { JoinKeyClass::Browser } else { JoinKeyClass::Passkey }
    }
}

/// A role is given exactly for new people, so that a mistaken id cannot give a newcomer an existing person's rights.
fn check_person(args: &ConfirmArgs, admins: &BTreeMap<Name, Admin>) -> Result<(), CliError> {
    let admin = &args.admin;
    match admins.get(admin) {
        Some(known) if args.role.is_some() || args.person.is_some() => Err(CliError::usage(format!(
            "{admin} exists already, with the role {}.",
            sentence::role(known.role)
        ))
        .remedy("leave out --role and --name to give them another key, or invite with another id")),
        None if args.role.is_none() => Err(CliError::usage(format!("{admin} is new and needs a role."))
            .remedy("add --role viewer, operator or owner")),
        _ => Ok(()),
    }
}

/// The waiting key that has all six words. Errors never show a key's own words.
fn key_with_words(
    waiting: &[JoinRequestView],
    typed: &str,
    class: JoinKeyClass,
) -> Result<PublicKey, CliError> {
    let typed = typed.to_lowercase();
    let typed: Vec<&str> =
        typed.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).collect();
    if typed.len() != 6 {
        return Err(CliError::usage(format!("A key has six words, and you gave {}.", typed.len()))
            .remedy("give all six, in their order"));
    }
    let matching: Vec<_> = waiting.iter().filter(|request| typed == words(&request.key.0)).collect();
    if let Some(request) = matching.iter().find(|request| request.class == class) {
        return Ok(request.key);
    }
    Err(match class {
        _ if matching.is_empty() => CliError::failed("No waiting key has these words. Nothing was signed.")
            .remedy("check the spelling; if it is right, their key was replaced or withheld on its way, so use another door"),
        JoinKeyClass::Passkey => CliError::usage("This is a browser key, not a passkey.").remedy("add --browser-key to accept it"),
        JoinKeyClass::Browser => CliError::usage("This is a passkey, not a browser key.").remedy("leave out --browser-key"),
    })
}

/// `admin.add` if a role was given, otherwise `key.add`.
fn addition(args: &ConfirmArgs, key: PublicKey, now: Millis) -> Change {
    let admin = args.admin.clone();
    let mut command = format!("qb admin confirm {admin} --words {}", words(&key.0).join("-"));
    command.extend(args.browser_key.then_some(" --browser-key"));
    command.extend(args.expires.map(|life| format!(" --expires {}", values::time_text(life))));
    let expires_ms = args.expires.map(|life| now.plus(millis(life)));
    let key = NewKey { key, class: key_class(args.class()), expires_ms };
    let Some(role) = args.role.map(role) else {
        let expect = vec![ObjectRef::Admin(admin.clone())];
        return Change { expect, ..Change::new(Action::KeyAdd { admin, key }, command) };
    };
    let name = args.person.clone().unwrap_or_else(|| admin.to_string());
    let command = format!("{command} --name {} --role {}", quoted(&name), sentence::role(role));
    Change::new(Action::AdminAdd { admin, name, role, keys: vec![key] }, command)
}
