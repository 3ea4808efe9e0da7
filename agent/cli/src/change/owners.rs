//! Changes that several owners must sign.

use qb_model::action::{Action, Role};
use qb_model::intent::Intent;
use qb_model::limits::{LIFETIME_MANY_MS, LIFETIME_MAX_MS};
use qb_model::trust::{TrustState, required, takes_many};

use crate::error::CliError;

/// Gives the other owners time to sign an intent, if it needs them.
///
/// # Errors
/// It would be refused once they have.
pub fn prepare(intent: &mut Intent, trust: &TrustState) -> Result<(), CliError> {
    let needed = trust.owners_needed_by(&intent.by);
    let owners: Vec<_> = trust
        .admins()
        .iter()
        .filter(|(id, admin)| admin.role == Role::Owner && !trust.is_fleet_admin(id))
        .map(|(id, _)| id)
        .collect();
    let life = match &intent.action {
        Action::AdminRemove { admin, .. }
        | Action::AdminRole { admin, role: Role::Operator | Role::Viewer }
            if needed > 1
                && !trust.is_fleet_admin(&intent.by)
                && owners.contains(&admin)
                && owners.len() <= usize::from(needed) =>
        {
            let text = format!(
                "{needed} owners must sign, and without {admin} there would be fewer. Nothing was signed."
            );
            let remedy = format!("add another owner first, or: qb policy set --owners-needed {}", needed - 1);
            return Err(CliError::refused(text).remedy(remedy));
        }
        // The time that it sets is that of its signature.
        action if action.sets_time().is_some() => return Ok(()),
        action if needed > 1 && takes_many(trust, required(action)) => LIFETIME_MANY_MS,
        // The policy that first asks for a second owner is signed by that one, too.
        Action::PolicySet { policy } if policy.owners_needed > 1 => LIFETIME_MAX_MS,
        _ => return Ok(()),
    };
    intent.expires_ms = intent.issued_ms.plus(life);
    Ok(())
}
