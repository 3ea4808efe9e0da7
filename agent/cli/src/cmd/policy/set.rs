//! `qb policy set` at one site.

use qb_model::action::Policy;
use qb_model::fields::ObjectId;
use qb_model::fleet::step::PolicyChanges;
use qb_orders::{Request, Site};

use crate::change::Change;
use crate::cmd::{planning, setting};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::typed_command;

/// Signs the whole policy. If somebody changes only other settings meanwhile, it is signed again on top of those.
pub(in crate::cmd) async fn run(session: &mut Session<'_>, changes: PolicyChanges) -> Result<(), CliError> {
    loop {
        let before = session.verified().await?;
        let order = planning::order(&Request::SetPolicy(changes.clone()), &Site::verified(&before)?)?;
        let error = match session.change(&Change::of(order, typed_command())).await {
            Ok(Some(view)) => return session.finish(&view, "the policy is set", Some("qb policy show")),
            Ok(None) => return Ok(()),
            Err(error) => error,
        };
        let after = setting::after_conflict(session, &before, &ObjectId::Policy, &error).await?;
        if differs_in_named(before.trust.policy(), after.trust.policy(), &changes) {
            return Err(error);
        }
    }
}

/// Whether two policies differ in a setting that the changes name.
fn differs_in_named(old: &Policy, new: &Policy, changes: &PolicyChanges) -> bool {
    (changes.owners_needed.is_some() && old.owners_needed != new.owners_needed)
        || (changes.anchor_max_age_ms.is_some() && old.anchor_max_age_ms != new.anchor_max_age_ms)
        || (changes.voters.is_some() && old.voters != new.voters)
        || (changes.browser_actions.is_some() && old.browser_actions != new.browser_actions)
        || (changes.cosigned.is_some() && old.cosigned != new.cosigned)
}
