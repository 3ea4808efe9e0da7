//! The changes that `qb admin` makes.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::action::{Action, KeyClass, NewKey, RevokeReason, Role};
use qb_model::intent::ObjectRef;
use qb_model::trust::Admin;
use qb_model::words::fingerprint;
use qb_model::{Name, PublicKey};

use crate::args::values;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::error::CliError;
use crate::sentence::{self, class_label, class_word};
use crate::text::{clean, names, now, quoted};

use super::public_key::{self, PersonKey};
use super::{AdminCommand, ClassArg, RoleArg};

pub(in crate::cmd) fn role(role: RoleArg) -> Role {
    match role {
        RoleArg::Viewer => Role::Viewer,
        RoleArg::Operator => Role::Operator,
        RoleArg::Owner => Role::Owner,
    }
}

pub(in crate::cmd) fn class(class: ClassArg) -> KeyClass {
    match class {
        ClassArg::Cli => KeyClass::Cli,
        ClassArg::Browser => KeyClass::Browser,
        ClassArg::AgentOrigin => KeyClass::AgentOrigin,
        ClassArg::Hardware => KeyClass::Hardware,
        ClassArg::Automation => KeyClass::Automation,
        ClassArg::Passkey => KeyClass::Passkey,
    }
}

pub(in crate::cmd) fn reason(compromised: bool) -> RevokeReason {
    if compromised { RevokeReason::Compromised } else { RevokeReason::Retired }
}

pub(super) fn removal(admin: &Name, compromised: bool) -> Action {
    Action::AdminRemove { admin: admin.clone(), reason: reason(compromised) }
}

/// The fingerprint and words to compare before a key is added, since the key may have been exchanged on its way.
pub fn key_to_compare(verb: &AdminCommand) -> Option<String> {
    let (key, chosen) = match verb {
        AdminCommand::Add { public_key, class, .. } => (public_key, class),
        AdminCommand::AddKey { key, class, .. } => (key, class),
        _ => return None,
    };
    Some(comparison(key, key.class(class(*chosen)).ok()?))
}

pub(in crate::cmd) fn comparison(key: &PersonKey, class: KeyClass) -> String {
    let with = match class {
        KeyClass::Browser | KeyClass::AgentOrigin | KeyClass::Passkey | KeyClass::TrustedPasskey => {
            "what the page showed where the key was created"
        }
        KeyClass::Cli | KeyClass::Hardware | KeyClass::Automation => {
            "what `qb key show` prints on the computer with the key"
        }
    };
    let (print, six) = (fingerprint(&key.public.0), qb_model::words::words(&key.public.0).join(" "));
    let class = class_label(class);
    let note = if key.ssh_class.is_some() {
        "\nA key in ssh-agent cannot decrypt backups: that needs a recovery key."
    } else {
        ""
    };
    format!(
        "Compare with {with}:\n  fingerprint  {print}\n  words        {six}\n  class        {class}{note}"
    )
}

fn known<'a>(admins: &'a BTreeMap<Name, Admin>, name: &Name) -> Result<&'a Admin, CliError> {
    admins.get(name).ok_or_else(|| {
        let all: Vec<&str> = admins.keys().map(Name::as_str).collect();
        CliError::usage(format!("There is no administrator {name}, only {}.", names(&all)))
            .not_found()
            .remedy("qb admin list")
    })
}

pub(in crate::cmd) fn key_of(name: &Name, admin: &Admin, text: &str) -> Result<PublicKey, CliError> {
    let whole = public_key::of_person(text).ok();
    let found: Vec<_> = admin
        .keys
        .keys()
        .filter(|k| Some(**k) == whole || (text.len() >= 4 && fingerprint(&k.0).starts_with(text)))
        .collect();
    match found.as_slice() {
        [one] => Ok(**one),
        [] => Err(CliError::usage(format!("{name} has no key {}.", clean(text))).remedy("qb admin list")),
        _ => Err(CliError::usage(format!("{} matches several keys of {name}.", clean(text)))
            .remedy("type the whole fingerprint")),
    }
}

/// The change that a verb makes.
///
/// # Errors
/// The administrator or the key does not exist, or the key cannot have the chosen class.
pub fn change(verb: AdminCommand, admins: &BTreeMap<Name, Admin>) -> Result<Change, CliError> {
    let at = |name: &Name| known(admins, name).map(|_| ObjectRef::Admin(name.clone()));
    let new_key = |key: PublicKey, class: KeyClass, life: Option<Duration>| {
        let life = life.map(values::millis);
        NewKey { key, class, expires_ms: life.map(|ms| now().plus(ms)) }
    };
    let ends = |life: Option<Duration>| {
        life.map(|l| format!(" --expires {}", values::time_text(l))).unwrap_or_default()
    };
    Ok(match verb {
        AdminCommand::Add { admin, person, role: r, public_key, class: c, expires } => {
            let name = person.unwrap_or_else(|| admin.to_string());
            let (c, public_key) = (public_key.class(class(c))?, public_key.public);
            let keys = vec![new_key(public_key, c, expires)];
            let (word, of) = (sentence::role(role(r)), class_word(c));
            let command = format!(
                "qb admin add {admin} --name {} --role {word} --public-key {public_key} --class {of}{}",
                quoted(&name),
                ends(expires)
            );
            let mut change =
                Change::new(Action::AdminAdd { admin: admin.clone(), name, role: role(r), keys }, command);
            // An id can be used again after its removal. Only the site knows the generation of a removed
            // administrator.
            if admins.contains_key(&admin) {
                change.expect.push(ObjectRef::Admin(admin));
            }
            change
        }
        AdminCommand::Remove { admin, compromised } => {
            known(admins, &admin)?;
            let action = removal(&admin, compromised);
            let mut change = Change::new(action, format!("qb admin remove {admin}{}", flag(compromised)));
            change.confirm = Confirm::Type(admin.to_string());
            change
        }
        AdminCommand::Role { admin, role: r } => {
            let object = at(&admin)?;
            let command = format!("qb admin role {admin} {}", sentence::role(role(r)));
            let mut change = Change::new(Action::AdminRole { admin, role: role(r) }, command);
            change.expect.push(object);
            change
        }
        AdminCommand::AddKey { admin, key, class: c, expires } => {
            let (c, key) = (key.class(class(c))?, key.public);
            let object = at(&admin)?;
            let command =
                format!("qb admin add-key {admin} {key} --class {}{}", class_word(c), ends(expires));
            let mut change = Change::new(Action::KeyAdd { admin, key: new_key(key, c, expires) }, command);
            change.expect.push(object);
            change
        }
        AdminCommand::RevokeKey { admin, key, compromised } => {
            let key = key_of(&admin, known(admins, &admin)?, &key)?;
            let command = format!("qb admin revoke-key {admin} {key}{}", flag(compromised));
            Change::new(Action::KeyRevoke { admin, key, reason: reason(compromised) }, command)
        }
        AdminCommand::List
        | AdminCommand::Compact
        | AdminCommand::Join(_)
        | AdminCommand::Review(_)
        | AdminCommand::Revert(_) => {
            return Err(CliError::usage("This command does not make a single change."));
        }
    })
}

fn flag(compromised: bool) -> &'static str {
    if compromised { " --compromised" } else { "" }
}
