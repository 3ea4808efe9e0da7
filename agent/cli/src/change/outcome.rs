//! The outcome of an intent: an error, or the line that says it was accepted.

use qb_model::words::span;
use qb_portal::view::{IntentState, IntentView};

use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::out::paint::Tone;
use crate::text::now;

/// Turns the state of an intent into a result.
///
/// # Errors
/// The site refused the intent, needs more signatures, or has not decided yet.
pub fn verdict(view: &IntentView) -> Result<(), CliError> {
    let id = &view.id;
    match view.state {
        IntentState::Doing | IntentState::Done => Ok(()),
        IntentState::Rejected => {
            let why = view.detail.as_deref().or(view.reason.as_deref()).unwrap_or("the site gave no reason");
            let refused = CliError::refused(format!("Refused: {}", sentence(why)));
            let error = CliError { reason: view.reason.clone(), ..refused };
            Err(match &view.remedy {
                Some(remedy) => error.remedy(remedy.clone()),
                None => error,
            })
        }
        IntentState::Pending if view.queued => Err(super::queue::still_queued(view)),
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
            Err(CliError::signatures(format!("You signed. The intent {}{left}", sentence(&text)))
                .remedy(format!("another administrator types: qb intent approve {id}{lost}")))
        }
        IntentState::Held | IntentState::Unknown => {
            let why = view.detail.as_deref().map(|why| format!(": {}", why.trim_end_matches('.')));
            let text =
                format!("Intent {id} was sent, and the site has not decided yet{}.", why.unwrap_or_default());
            Err(CliError::still_going(text).remedy(format!("qb intent send {id}")))
        }
    }
}

impl Session<'_> {
    /// Prints that an intent was accepted, for commands that go on to follow it.
    pub fn print_accepted(&self, view: &IntentView, what: &str) {
        let out = &self.ctx.out;
        let clock = out.clock();
        let mark = out.err.marked(Tone::Good);
        out.hint(&format!(
            "{mark} accepted by {} {}: {what}",
            self.site.name,
            clock.time(view.at.unwrap_or(clock.now))
        ));
    }

    /// Prints that an intent was accepted and which command is likely next, as the last output of a command.
    ///
    /// # Errors
    /// stdout is closed.
    pub fn finish(&self, view: &IntentView, what: &str, next: Option<&str>) -> Result<(), CliError> {
        let out = &self.ctx.out;
        if out.documents() {
            return out.document(view);
        }
        if out.quiet {
            return Ok(());
        }
        let clock = out.clock();
        let mark = out.err.marked(Tone::Good);
        let at = clock.time(view.at.unwrap_or(clock.now));
        let repeated = if view.duplicate { ", already applied" } else { "" };
        let next = next.map(|n| format!("  Next: {n}")).unwrap_or_default();
        out.print_err(&format!("{mark} accepted by {} {at}{repeated}: {what}{next}", self.site.name));
        Ok(())
    }
}
