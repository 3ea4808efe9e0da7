//! The line that says that an intent was accepted.

use qb_portal::view::IntentView;

use crate::context::session::Session;
use crate::error::CliError;
use crate::out::paint::Tone;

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
