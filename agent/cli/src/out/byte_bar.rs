//! A progress bar for bytes that are read, sent or downloaded.

use crate::text::bytes;

use super::Out;
use super::status_line::StatusLine;

/// The bar's width in characters.
const BAR: usize = 24;

/// A progress bar on a terminal; without one, a line now and then.
pub(crate) struct ByteBar {
    out: Out,
    what: String,
    pub(crate) of: u64,
    pub(crate) had: u64,
    status: StatusLine,
}

impl ByteBar {
    /// For `of` bytes. Nothing is shown with `--quiet`.
    pub(crate) fn new(out: &Out, what: impl Into<String>, of: u64) -> Self {
        Self { out: out.clone(), what: what.into(), of, had: 0, status: StatusLine::new(out) }
    }

    /// Adds processed bytes, and shows them from time to time.
    pub(crate) fn add(&mut self, count: u64) {
        self.had += count;
        self.out.transcript().inspect(|copy| copy.set_transfer(&self.what, self.had, self.of));
        if !self.status.is_due() {
            return;
        }
        let head = match self.out.live {
            true => format!("{} {}", self.what, self.out.err.bar(self.had, self.of, BAR)),
            false => format!("{}:", self.what),
        };
        let line = format!("{head} {} of {} ({})", bytes(self.had), bytes(self.of), self.status.elapsed());
        self.status.show(&[line]);
    }

    /// Shows that all bytes are there, and removes the bar from the terminal, so that a line can follow.
    pub(crate) fn finish(&mut self) {
        self.set(self.of, self.of);
        self.status.clear();
    }

    /// Shows bytes that were counted elsewhere.
    pub(crate) fn set(&mut self, had: u64, of: u64) {
        self.of = of;
        let more = had.saturating_sub(self.had);
        self.had = self.had.min(had);
        self.add(more);
    }
}
