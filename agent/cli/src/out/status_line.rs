//! Shows what a long step is doing: at a terminal as one line that is updated in place, else as a line now and then.

use std::io::Write as _;
use std::time::Duration;

use console::Term;
use tokio::time::Instant;

use crate::args::values::millis;
use crate::text::elapsed;

use super::Out;
use super::redraw::wrap;

/// Shortest pause between two updates at a terminal.
const REDRAW_EVERY: Duration = Duration::from_millis(100);
/// Pause before and between lines without a terminal.
const PRINT_EVERY: Duration = Duration::from_secs(30);

/// The status of one long step, on stderr. Nothing is shown with `--quiet`, JSON or YAML.
pub(crate) struct StatusLine {
    out: Out,
    begun: Instant,
    shown: Option<Instant>,
    /// How many of the terminal's last rows are ours.
    drawn: usize,
}

impl StatusLine {
    /// For a step that begins now.
    pub(crate) fn new(out: &Out) -> Self {
        Self { out: out.clone(), begun: Instant::now(), shown: None, drawn: 0 }
    }

    /// For how long the step has run, such as `2 min 5 s`.
    pub(crate) fn elapsed(&self) -> String {
        elapsed(millis(self.begun.elapsed()))
    }

    /// Whether [`Self::show`] would show something now.
    pub(crate) fn is_due(&self) -> bool {
        let is_time = match self.out.live {
            true => self.shown.is_none_or(|at| at.elapsed() >= REDRAW_EVERY),
            false => self.shown.unwrap_or(self.begun).elapsed() >= PRINT_EVERY,
        };
        is_time && !self.out.quiet && !self.out.documents()
    }

    /// Shows the status if that is due: at a terminal the first line, wrapped at its width, else all lines with the time.
    pub(crate) fn show(&mut self, lines: &[String]) {
        let Some(first) = lines.first().filter(|_| self.is_due()) else { return };
        self.shown = Some(Instant::now());
        if self.out.live {
            // A line that fills the last column wraps on some terminals.
            let width = usize::from(Term::stderr().size().1).saturating_sub(1);
            let rows = wrap(first, width);
            draw(&rows.join("\x1b[K\n"), std::mem::replace(&mut self.drawn, rows.len()));
            return;
        }
        let clock = self.out.clock();
        for line in lines {
            self.out.print_err(&format!("{} {line}", clock.time(clock.now)));
        }
    }

    /// Removes the line from the terminal, so that something else can be printed.
    pub(crate) fn clear(&mut self) {
        if self.drawn > 0 {
            draw("", std::mem::take(&mut self.drawn));
        }
    }

    /// Says what is waited for, and for how long, until the future is dropped. Short waits show nothing.
    pub(crate) async fn keep_showing(mut self, what: &str) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.show(&[format!("{what} ({})", self.elapsed())]);
        }
    }
}

/// Replaces the terminal's last `rows` rows, or its empty last row.
fn draw(text: &str, rows: usize) {
    let erase = "\x1b[2K\x1b[A".repeat(rows.saturating_sub(1));
    // If the terminal is closed, there is nowhere left to report that.
    let _ = std::io::stderr().write_all(format!("{erase}\r{text}\x1b[K").as_bytes());
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.clear();
    }
}
