//! Verifies the site's policy for drains.

use qb_model::action::Action;
use qb_model::drain::DrainChoices;
use qb_model::trust::TrustState;

use crate::security::access::CitedIntent;
use crate::service::exec::Exec;

/// The choices of the policy that the agent presents; none without one.
///
/// # Errors
/// Owners did not sign it, it is outdated, or it is another kind of intent.
pub(crate) fn verify_policy(
    exec: &Exec,
    policy: Option<&CitedIntent>,
    trust: &TrustState,
) -> Result<DrainChoices, String> {
    let Some(policy) = policy else { return Ok(DrainChoices::default()) };
    policy.verify(exec, trust, "set the policy for drains", |action| match action {
        Action::DrainSet(choices) => Some(choices),
        _ => None,
    })
}
