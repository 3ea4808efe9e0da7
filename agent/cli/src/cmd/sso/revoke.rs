//! `qb sso revoke`. The site stores no logins, so people and their keys are known only from the orders that they signed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use qb_model::action::Action;
use qb_model::sso::{PERSON_PREFIX, Person};
use qb_model::{Millis, Name, PublicKey};

use crate::args::values;
use crate::change::Change;
use crate::cmd::admin::review;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::{clean, nearest, now, plural, typed_command};

/// Most keys in one `sso.revoke`.
const KEYS: usize = 64;

/// `qb sso revoke`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb sso revoke ana@acme.example
  qb sso revoke ana@acme.example --compromised --since 2d
  qb sso revoke sso-ana-q3v7k2m5xa --all-sites

Disable the account at the provider first. Without this command, its logins end when they expire.")]
pub struct RevokeArgs {
    /// The user name of somebody who has signed an order, or a name such as sso-ana-q3v7k2m5xa
    #[arg(value_name = "PERSON")]
    pub person: String,
    /// The logins were stolen: hold their unfinished orders for `qb admin review`
    #[arg(long)]
    pub compromised: bool,
    /// With --compromised: only the logins that signed within this time, such as 12h or 3d; default: all
    #[arg(long, value_name = "TIME", requires = "compromised", value_parser = values::life)]
    pub since: Option<Duration>,
}

impl RevokeArgs {
    /// The person, if they are given by their name in intents.
    pub fn name(&self) -> Option<Name> {
        self.person.parse().ok().filter(|_| self.person.starts_with(PERSON_PREFIX))
    }
}

/// The hash with which a person's name ends. It stays when their user name changes.
fn id(name: &Name) -> Option<&str> {
    name.as_str().rsplit('-').next()
}

/// The people that the arguments mean, each with the keys to mark as compromised. `signed` has a person and the log time
/// for each order. One user name can mean two people: Entra ID gives a user another subject for each client.
///
/// # Errors
/// Nobody with this user name has signed an order.
pub fn people(
    args: &RevokeArgs,
    signed: &[(Person, Millis)],
    now: Millis,
) -> Result<BTreeMap<Name, BTreeSet<PublicKey>>, CliError> {
    let mut names = Vec::from_iter(args.name());
    for (person, _) in signed.iter().rev().filter(|(it, _)| it.username.eq_ignore_ascii_case(&args.person)) {
        if names.iter().all(|name| id(name) != id(&person.admin)) {
            names.push(person.admin.clone());
        }
    }
    if names.is_empty() {
        let known = Vec::from_iter(signed.iter().map(|(person, _)| person.username.as_str()));
        let other =
            "give the name that their qb login shows, or disable the account and let its logins expire";
        let remedy =
            nearest(&args.person, &known).map_or(other.to_owned(), |near| format!("did you mean {near}?"));
        let text = format!("The verified audit log has no order by {}.", clean(&args.person));
        return Err(CliError::usage(text).remedy(remedy));
    }
    let is_stolen = |at: Millis| {
        args.compromised && args.since.is_none_or(|time| u128::from(now.since(at)) <= time.as_millis())
    };
    let keys = |name: &Name| {
        let own = signed.iter().filter(|(person, at)| id(&person.admin) == id(name) && is_stolen(*at));
        own.map(|(person, _)| person.key).collect()
    };
    Ok(names.iter().map(|name| (name.clone(), keys(name))).collect())
}

pub(super) async fn run(session: &mut Session<'_>, args: &RevokeArgs) -> Result<(), CliError> {
    let (site, out) = (session.verified().await?, &session.ctx.out);
    let mut signed = Vec::new();
    if args.compromised || args.name().is_none() {
        let is_complete;
        (signed, is_complete) = review::logins(session, &site).await?;
        if !is_complete {
            out.print_err(
                "Warning: audit records are missing, so logins that signed only those are not found.",
            );
        }
    }
    let mut has_compromised = false;
    for (person, mut keys) in people(args, &signed, now())? {
        keys.retain(|key| !site.trust.is_compromised(key));
        if keys.len() > KEYS {
            let text = format!(
                "{person} has signed with {}, and one order takes {KEYS}.",
                plural(keys.len(), "login")
            );
            return Err(CliError::usage(text)
                .remedy("add --since TIME; repeat it with a longer time for older logins"));
        }
        if args.compromised && keys.is_empty() {
            out.hint(&format!("No further login of {person} has signed an order, so nothing is held."));
        }
        let (done, has_keys) = (format!("the logins of {person} have ended"), !keys.is_empty());
        let action = Action::SsoRevoke { person, compromised: Vec::from_iter(keys) };
        has_compromised |= session.set(&Change::new(action, typed_command()), &done).await? && has_keys;
    }
    if has_compromised {
        review::show_after_revocation(session).await;
    }
    if session.ctx.globals.plan.is_none() {
        out.hint("After five minutes they can log in again, unless the provider disables their account.");
        if !args.compromised {
            crate::cmd::admin::compact::advise(session).await;
        }
    }
    Ok(())
}
