//! The outcome of an intent as a result.

use qb_model::words::span;
use qb_portal::view::{IntentState, IntentView};

use crate::error::{Error, sentence};
use crate::text::{clean, now};

/// The `reason` of the error for an order that is queued.
const QUEUED: &str = "queued";

/// Turns the state of an intent into a result.
///
/// # Errors
/// The site refused the intent, needs more signatures, or has not decided yet.
pub fn verdict(view: &IntentView) -> Result<(), Error> {
    let id = &view.id;
    match view.state {
        IntentState::Doing | IntentState::Done => Ok(()),
        IntentState::Rejected => {
            let why = view.detail.as_deref().or(view.reason.as_deref()).unwrap_or("the site gave no reason");
            let refused = Error::refused(format!("Refused: {}", sentence(why)));
            let error = Error { reason: view.reason.clone(), ..refused };
            Err(match &view.remedy {
                Some(remedy) => error.remedy(remedy.clone()),
                None => error,
            })
        }
        IntentState::Pending if view.queued => Err(still_queued(view)),
        IntentState::Pending => {
            let waits = view.waiting_on.as_ref().map(|w| w.text.clone());
            let text = waits.unwrap_or_else(|| "needs more signatures".to_owned());
            let left = view.approvals.as_ref().map(|open| span(open.ends.since(now())));
            let left = left.map(|left| format!(" It expires in {left}.")).unwrap_or_default();
            let lost = match view.action.as_str() {
                "key.revoke" | "admin.remove" | "key.add" => {
                    "; if too few owners have their keys: qb recovery use --help"
                }
                _ => "",
            };
            Err(Error::signatures(format!("You signed. The intent {}{left}", sentence(&text)))
                .remedy(format!("another administrator types: qb intent approve {id}{lost}")))
        }
        IntentState::Held | IntentState::Unknown => {
            let why = view.detail.as_deref().map(|why| format!(": {}", why.trim_end_matches('.')));
            let text =
                format!("Intent {id} was sent, and the site has not decided yet{}.", why.unwrap_or_default());
            Err(Error::still_going(text).remedy(format!("qb intent send {id}")))
        }
    }
}

/// The error that ends a command while its order is queued.
fn still_queued(view: &IntentView) -> Error {
    let left = view.approvals.as_ref().map(|it| format!(" It expires in {}.", span(it.ends.since(now()))));
    let text = cause(view) + &left.unwrap_or_default();
    let remedy = format!("qb site queue; to withdraw it: qb intent withdraw {}", view.id);
    Error { reason: Some(QUEUED.to_owned()), ..Error::still_going(text).remedy(remedy) }
}

/// Whether this is that error.
pub(super) fn is_queued(error: &Error) -> bool {
    error.code() == QUEUED
}

/// Why the order waits, as a sentence.
pub(super) fn cause(view: &IntentView) -> String {
    let why = view.waiting_on.as_ref().map_or("is queued behind another order", |wait| wait.text.as_str());
    sentence(&format!("The order {}", clean(why)))
}
