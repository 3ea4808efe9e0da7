//! How the library reports to its caller while it works.

use std::fmt::Debug;

use futures::future::BoxFuture;

use crate::text::Clock;

/// What the library is waiting for. All texts are safe to print.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress<'a> {
    /// A security key must be touched.
    Touch {
        /// What for, such as `sign the change`.
        reason: &'a str,
    },
    /// A relay has the intent, and no node has confirmed it yet.
    AtRelay {
        /// Where it is, such as `waits at the relay: lyon is offline`.
        location: &'a str,
    },
    /// The order waits at the site for its turn.
    Queued {
        /// Why, as a sentence.
        cause: &'a str,
        /// What a person has to do, if the wait does not end by itself.
        remedy: Option<&'a str>,
    },
    /// Sites of a fleet are still working on an entry.
    Sites {
        /// Such as `2 running, 29 done`.
        summary: &'a str,
    },
}

/// Receives notices and progress. By default everything is dropped.
pub trait Observer: Debug + Send + Sync {
    /// Something that a person should always see, such as the first connection to a machine.
    fn notice(&self, _text: &str) {}

    /// Something that helps a person, and that a script can do without.
    fn hint(&self, _text: &str) {}

    /// An endpoint or a request, for debugging. It contains no secret, but may contain control characters.
    fn trace(&self, _text: &str) {}

    /// The library has begun to wait for something else.
    fn progress(&self, _progress: Progress<'_>) {}

    /// The clock with which times in messages are written.
    fn clock(&self) -> Clock {
        Clock::system(false)
    }

    /// Resolves when the caller no longer wants to wait for the outcome of an intent that was sent. Unlike dropping the
    /// call, this gives an error that says where the intent is.
    fn cancelled(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

/// The observer that drops everything.
#[derive(Debug, Clone, Copy)]
pub struct Silent;

impl Observer for Silent {}
