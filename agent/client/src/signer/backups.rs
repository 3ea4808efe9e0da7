//! Guards against backups that nobody can decrypt. Without a recovery key, a site encrypts them to its owners' keys
//! of class `cli`. It cannot tell that one is in ssh-agent, which only signs; this computer can.

use std::collections::BTreeMap;

use qb_model::PublicKey;
use qb_model::action::{Action, Role};
use qb_model::trust::TrustState;

use crate::error::Error;
use crate::local::config::Paths;
use crate::local::keyfile;
use crate::text::now;

/// For a fleet without a recovery key.
pub const FLEET_WARNING: &str = "Warning: a key in ssh-agent cannot decrypt backups, and the fleet has no recovery key. Set one: qb fleet recovery set KEY";
const SITE_WARNING: &str = "Warning: no key on this computer can decrypt this site's backups, because ssh-agent only signs. Set a recovery key: qb recovery set KEY";

/// The readable keys of this computer, and whether each can decrypt.
fn local_keys(paths: &Paths) -> BTreeMap<PublicKey, bool> {
    let files = keyfile::list(&paths.keys()).into_iter().flatten().filter_map(|(_, file)| file.ok());
    files.map(|file| (file.public, file.in_agent().is_none())).collect()
}

/// A warning if backups for these recipients rely on a key in ssh-agent, as far as this computer knows.
pub fn warning(paths: &Paths, recipients: &[PublicKey]) -> Option<&'static str> {
    let local = local_keys(paths);
    let mut known = recipients.iter().filter_map(|key| local.get(key)).peekable();
    (known.peek().is_some() && !known.any(|can_decrypt| *can_decrypt)).then_some(SITE_WARNING)
}

/// Like [`warning`], for the backups that a site takes after an action.
pub fn warning_after(paths: &Paths, trust: &TrustState, action: &Action) -> Option<&'static str> {
    let own = match action {
        Action::RecoverySet { recovery } => recovery.as_ref(),
        _ => trust.recovery(now()),
    };
    if let Some(recovery) = own.or(trust.fleet_recovery(now())) {
        return warning(paths, &recovery.keys);
    }
    let owners = trust.admins().iter().filter(|(id, person)| match action {
        Action::AdminRemove { admin, .. } if admin == *id => false,
        Action::AdminRole { admin, role } if admin == *id => *role == Role::Owner,
        _ => person.role == Role::Owner,
    });
    let live = owners.flat_map(|(_, owner)| &owner.keys).filter(|(_, entry)| entry.is_live(now()));
    let mut keys = Vec::from_iter(live.map(|(key, _)| *key));
    keys.retain(|one| !matches!(action, Action::KeyRevoke { key, .. } if key == one));
    warning(paths, &keys)
}

/// Whether this computer has one of these keys in ssh-agent.
pub fn any_in_agent<'a>(paths: &Paths, keys: impl IntoIterator<Item = &'a PublicKey>) -> bool {
    let local = local_keys(paths);
    keys.into_iter().any(|key| local.get(key) == Some(&false))
}

/// Checks keys that are to become recovery keys.
///
/// # Errors
/// One of them is in ssh-agent.
pub fn check_recovery_keys(paths: &Paths, keys: &[PublicKey]) -> Result<(), Error> {
    if any_in_agent(paths, keys) {
        return Err(Error::usage(
            "A key in ssh-agent cannot be a recovery key, because it cannot decrypt backups.",
        )
        .remedy("qb key new NAME --kind recovery"));
    }
    Ok(())
}
