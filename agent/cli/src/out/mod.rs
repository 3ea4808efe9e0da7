//! Output: data on stdout, everything else on stderr.

pub mod byte_bar;
pub mod filter;
pub mod findings;
pub mod intent;
pub mod marks;
mod observer;
pub mod paint;
pub mod plan;
pub mod progress;
pub mod proof;
pub mod redraw;
pub mod scope;
pub mod status_line;
pub mod table;
pub mod transcript;

pub use qb_client::waiting;

pub use crate::text;

use std::io::{IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use serde::Serialize;
use text::Clock;

use crate::args::{Format, Globals, Output};
use crate::error::{CliError, Exit};

use paint::Paint;
use table::Table;

/// Whether the reader of stdout has closed it.
static IS_UNREAD: AtomicBool = AtomicBool::new(false);

/// How output is printed.
#[derive(Debug, Clone)]
pub struct Out {
    /// The output format.
    pub format: Format,
    /// Colours and symbols for stdout.
    pub paint: Paint,
    /// Colours and symbols for stderr.
    pub err: Paint,
    /// The width of the terminal; `None` if stdout is a pipe.
    pub width: Option<usize>,
    /// Whether stderr is a terminal.
    pub live: bool,
    /// Whether progress and hints are left out.
    pub quiet: bool,
    /// Whether endpoints and requests are logged.
    pub verbose: bool,
    /// Whether tables have a header line.
    pub heads: bool,
    /// Whether times are printed in UTC.
    pub utc: bool,
    scope: Arc<Mutex<scope::Scope>>,
}

/// A document as YAML, with the same fields in the same order as in JSON.
///
/// # Errors
/// The document cannot be represented, which does not happen with documents of the API.
pub fn yaml<T: Serialize + ?Sized>(document: &T) -> Result<String, CliError> {
    serde_saphyr::to_string(&document).map_err(|e| CliError::failed(format!("Cannot write YAML: {e}.")))
}

impl Out {
    /// Determines how to print from flags, environment and terminal.
    pub fn new(globals: &Globals, env: &dyn Fn(&str) -> Option<String>) -> Self {
        let (tty, live) = (std::io::stdout().is_terminal(), std::io::stderr().is_terminal());
        let format = match &globals.output {
            Some(Output::Format(format)) => *format,
            _ => Format::Table,
        };
        let columns = || usize::from(console::Term::stdout().size().1).max(20);
        Self {
            format,
            paint: Paint::detect(tty, env),
            err: Paint::detect(live, env),
            width: tty.then(columns),
            live,
            quiet: globals.quiet,
            verbose: globals.verbose,
            heads: !globals.no_headers,
            utc: globals.utc,
            scope: Arc::default(),
        }
    }

    /// Whether the format is JSON or YAML.
    pub fn documents(&self) -> bool {
        matches!(self.format, Format::Json | Format::Yaml)
    }

    /// The clock for printing times.
    pub fn clock(&self) -> Clock {
        Clock { is_exact: self.format == Format::Csv, ..Clock::system(self.utc) }
    }

    /// Prints to stdout. If its reader has left, as `head` does, the text is dropped: the command still does all its work,
    /// and ends with its own exit code.
    ///
    /// # Errors
    /// The text is lost for another reason, such as a full disk.
    pub fn print(&self, text: &str) -> Result<(), CliError> {
        if let Some(captured) = &mut self.scope().captured {
            captured.text.extend([text, "\n"]);
            return Ok(());
        }
        self.transcript().inspect(|copy| copy.add(text));
        let mut out = std::io::stdout().lock();
        let end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let wrote = write!(out, "{text}{end}").and_then(|()| out.flush());
        match wrote {
            Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => {
                IS_UNREAD.store(true, Ordering::Relaxed);
                Ok(())
            }
            wrote => wrote.map_err(|e| CliError::failed(format!("Cannot write to stdout: {e}."))),
        }
    }

    /// Ends a command that would print forever, once nobody reads what it prints.
    ///
    /// # Errors
    /// The reader has closed stdout. The error has no text, and the exit code is 0.
    pub fn end_if_unread(&self) -> Result<(), CliError> {
        if IS_UNREAD.load(Ordering::Relaxed) {
            return Err(CliError { exit: Exit::Done, ..CliError::failed("") });
        }
        Ok(())
    }

    /// Prints a document as YAML with `-o yaml`, else as JSON.
    ///
    /// # Errors
    /// See [`Self::print`].
    pub fn document<T: Serialize + ?Sized>(&self, document: &T) -> Result<(), CliError> {
        if let Some(captured) = &mut self.scope().captured {
            captured.documents.push(serde_json::to_value(document).map_err(CliError::json)?);
            return Ok(());
        }
        if self.format == Format::Yaml {
            return self.print(&yaml(document)?);
        }
        let text = serde_json::to_string_pretty(document);
        self.print(&text.map_err(CliError::json)?)
    }

    /// Prints one of many documents: one line of JSON, or one document of a YAML stream.
    ///
    /// # Errors
    /// See [`Self::print`].
    pub fn line<T: Serialize + ?Sized>(&self, document: &T) -> Result<(), CliError> {
        if self.format == Format::Yaml {
            return self.print(&format!("---\n{}", yaml(document)?));
        }
        let text = serde_json::to_string(document);
        self.print(&text.map_err(CliError::json)?)
    }

    /// Formats a table for stdout. While output is [captured](Self::capturing), it is collected instead.
    pub fn render(&self, table: &Table) -> String {
        let mut table = table.map_text(|text| self.with_site(text));
        if self.stale().is_some() {
            table.mark_stale(&self.paint);
        }
        if let Some(captured) = &mut self.scope().captured {
            captured.table = Some(table);
            return String::new();
        }
        match self.format {
            Format::Csv => table.to_csv(self.heads),
            _ => table.render(&self.paint, self.heads, self.width),
        }
    }

    /// Prints a hint to stderr, except with `--quiet`, JSON or YAML.
    pub fn hint(&self, text: &str) {
        if !self.quiet && !self.documents() {
            self.print_err(text);
        }
    }

    /// Prints a line to stderr.
    pub fn print_err(&self, text: &str) {
        if let Some(warnings) = &mut self.scope().warnings {
            warnings.push(text.to_owned());
            return;
        }
        self.transcript().inspect(|copy| copy.add(text));
        // If stderr is closed, there is nowhere left to report that.
        let _ = writeln!(std::io::stderr(), "{}", self.with_site(text));
    }

    /// Prints a line to stderr with `--verbose`. It must not contain secrets.
    pub fn trace(&self, text: &str) {
        if self.verbose {
            self.print_err(&text::clean(text));
        }
    }
}
