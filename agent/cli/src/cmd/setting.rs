//! Changes of single fields of a setting, and what happens if somebody else changes it at the same time.

use std::sync::Arc;
use std::time::Duration;

use qb_model::action::Action;
use qb_model::fields::{self, Changes, ObjectId, Values};
use qb_model::proofs::verified::{Origin, VerifiedSite};
use tokio::time::Instant;

use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::proof::verified::Snapshot;

/// The code with which the site refuses to overwrite a newer change.
const CONFLICT: &str = "conflict";
/// How long a door may lag behind the leader that reported a conflict.
const LAG: Duration = Duration::from_secs(10);
/// Pause between two requests during that time.
const PAUSE: Duration = Duration::from_millis(100);

/// The action that makes these changes to the object of `like`, and carries nothing else.
///
/// # Errors
/// A field or a value is invalid.
pub(super) fn action(like: &Action, changes: &Changes) -> Result<Action, CliError> {
    fields::set(like, changes).map_err(|e| CliError::usage(sentence(&e.to_string())))
}

/// The changes of those flags that were given.
pub(super) fn given<const N: usize>(flags: [(&str, Option<String>); N]) -> Changes {
    let given = flags.into_iter().filter(|(_, value)| value.is_some());
    given.map(|(field, value)| (field.to_owned(), value)).collect()
}

/// Whether the values include all these changes.
pub(super) fn includes(values: &Values, changes: &Changes) -> bool {
    changes.iter().all(|(field, value)| values.get(field) == value.as_ref())
}

/// The intent that changed an object last.
pub(super) fn origin<'a>(site: &'a VerifiedSite, object: &ObjectId) -> Option<&'a Origin> {
    site.objects.get(object)?.origin()
}

/// Whether a change that repeats an object's verified values can be skipped. It cannot if records are missing, or if a
/// compromised key changed the object: signing a value again ends its hold.
pub(super) fn is_settled(site: &Snapshot, object: &ObjectId) -> bool {
    let mut history = site.objects.get(object).into_iter().flat_map(|known| &known.history);
    site.incomplete.is_none() && !history.any(|order| site.is_held(&order.origin))
}

/// The error for a change that was not signed, because its object changed after the command had read it.
pub(super) fn conflict(object: &ObjectId) -> CliError {
    let error = CliError::refused(format!("The {object} was changed while this command ran."));
    CliError { reason: Some(CONFLICT.to_owned()), ..error.remedy("check it, then repeat the command") }
}

/// The error for a change that a later one replaced while the command waited for its result.
pub(super) fn replaced(site: &VerifiedSite, object: &ObjectId) -> CliError {
    let by = origin(site, object).map(|last| format!(" by {}", last.by)).unwrap_or_default();
    CliError::failed(format!("A later change{by} has replaced your change of the {object}."))
}

/// The verified site after the change that `error` reports a conflict with. A door cannot have a command sign twice
/// by claiming a conflict.
///
/// # Errors
/// `error` itself, unless it is a conflict and the signed log shows a change of the object since `before`.
pub(super) async fn after_conflict(
    session: &Session<'_>,
    before: &VerifiedSite,
    object: &ObjectId,
    error: &CliError,
) -> Result<Arc<Snapshot>, CliError> {
    let code = error.reason.as_deref().or(error.problem.as_ref().map(|problem| problem.code.as_str()));
    let started = Instant::now();
    while code == Some(CONFLICT) && started.elapsed() < LAG {
        let site = session.refresh_verified().await?;
        if origin(&site, object).is_some_and(|last| last.cites.index > before.head.index) {
            return Ok(site);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(error.clone())
}
