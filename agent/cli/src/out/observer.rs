//! Prints what the library reports.

use std::sync::Arc;

use futures::future::BoxFuture;
use qb_client::{Observer, Progress};

use super::Out;
use crate::interrupt::{exit_if_missed, interrupted};
use crate::text::Clock;

impl Observer for Out {
    fn notice(&self, text: &str) {
        self.print_err(text);
    }

    fn hint(&self, text: &str) {
        Out::hint(self, text);
    }

    fn trace(&self, text: &str) {
        Out::trace(self, text);
    }

    fn progress(&self, progress: Progress<'_>) {
        match progress {
            // With JSON, programs expect nothing but a document on stderr.
            Progress::Touch { .. } if self.documents() && !self.live => {}
            Progress::Touch { reason } => self.print_err(&format!("Touch your security key to {reason}.")),
            Progress::AtRelay { location } => {
                self.hint(&format!("The intent {location}.  Ctrl-C stops waiting; the intent stays there."));
            }
            Progress::Queued { cause, remedy } => {
                let remedy = remedy.map(|remedy| format!("\nTo unblock: {remedy}")).unwrap_or_default();
                self.hint(&format!("{cause}  Ctrl-C stops waiting; it stays queued.{remedy}"));
            }
            Progress::Sites { summary } => self.hint(&format!("  {summary}")),
        }
    }

    fn clock(&self) -> Clock {
        Out::clock(self)
    }

    fn cancelled(&self) -> BoxFuture<'static, ()> {
        Box::pin(async {
            let _guard = ExitIfMissed;
            interrupted().await;
        })
    }
}

/// The command goes on after the wait, so a Ctrl-C at its very end would be lost.
struct ExitIfMissed;

impl Drop for ExitIfMissed {
    fn drop(&mut self) {
        exit_if_missed();
    }
}

impl From<Out> for Arc<dyn Observer> {
    fn from(out: Out) -> Self {
        Arc::new(out)
    }
}
