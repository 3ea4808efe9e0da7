//! Prints a list or a page, with `--watch` again on every change.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use tokio::time::Instant;

use crate::args::Format;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::redraw::Redraw;
use crate::out::table::Table;
use crate::out::waiting;

use super::reconnect::{MAX_OUTAGE, reconnect};

/// How often the data is fetched.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A list or a page, in all formats of `-o`.
pub struct Listing<T> {
    /// The names and documents.
    pub items: Vec<(String, T)>,
    /// All as a table or page.
    pub text: String,
    /// The line below, on stderr.
    pub footer: Option<String>,
    /// One short line per item, for `--watch` into a pipe.
    pub lines: Vec<String>,
}

/// Prints a listing once.
///
/// # Errors
/// stdout is closed.
pub fn print_once<T: Serialize>(ctx: &Ctx, shown: &Listing<T>, list: bool) -> Result<(), CliError> {
    use Format;
    match ctx.out.format {
        Format::Json | Format::Yaml if list => {
            ctx.out.document(&shown.items.iter().map(|(_, item)| item).collect::<Vec<_>>())?;
        }
        Format::Json | Format::Yaml => {
            for (_, item) in &shown.items {
                ctx.out.document(item)?;
            }
        }
        Format::Name => {
            ctx.out.print(&shown.items.iter().map(|(name, _)| format!("{name}\n")).collect::<String>())?;
        }
        // `Out::render` has named the site in the commands of a table.
        _ if list => ctx.out.print(&shown.text)?,
        Format::Table | Format::Wide | Format::Csv => ctx.out.print(&ctx.out.with_site(&shown.text))?,
    }
    if let Some(footer) = &shown.footer {
        ctx.out.hint(footer);
    }
    Ok(())
}

/// Prints a list: as the table, or as its named documents. `if_empty` is the hint for an empty one.
///
/// # Errors
/// stdout is closed.
pub fn print_list(
    ctx: &Ctx,
    table: &Table,
    items: Vec<(String, Value)>,
    if_empty: &str,
) -> Result<(), CliError> {
    let text = if items.is_empty() { String::new() } else { ctx.out.render(table) };
    let footer = items.is_empty().then(|| if_empty.to_owned());
    print_once(ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}

/// Fetches and prints a listing once, or with `--watch` until Ctrl-C.
///
/// # Errors
/// The site cannot be reached, or stdout is closed.
pub async fn print_or_watch<T, F>(session: &mut Session<'_>, list: bool, fetch: F) -> Result<(), CliError>
where
    T: Serialize,
    F: AsyncFn(&Session<'_>) -> Result<Listing<T>, CliError>,
{
    let ctx = session.ctx;
    let mut shown = fetch_with_age(session, &fetch).await?;
    if !ctx.globals.watch {
        return print_once(ctx, &shown, list);
    }
    let mut redraw = ctx.out.width.map(|_| Redraw::new(console::Term::stdout()));
    let mut before: BTreeMap<String, String> = BTreeMap::new();
    loop {
        match &mut redraw {
            Some(redraw) if !ctx.out.documents() => {
                let mut lines: Vec<String> = shown.text.lines().map(str::to_owned).collect();
                lines.extend(shown.footer.clone());
                lines.push("Updated live. Ctrl-C stops.".to_owned());
                redraw.draw(&Vec::from_iter(lines.iter().map(|line| ctx.out.with_site(line))));
            }
            _ => print_changes(ctx, &shown, &mut before)?,
        }
        ctx.out.end_if_unread()?;
        shown = fetch_next(session, &fetch).await?;
    }
}

/// Fetches a listing. If a relay only has old data, the footer says so instead of drawing conclusions from it.
async fn fetch_with_age<T, F>(session: &Session<'_>, fetch: &F) -> Result<Listing<T>, CliError>
where
    F: AsyncFn(&Session<'_>) -> Result<Listing<T>, CliError>,
{
    let (note, ctx) = (session.check_stale().await?, session.ctx);
    let mut listing = fetch(session).await?;
    if let Some(note) = note {
        // Documents have no footer.
        if ctx.out.documents() && !ctx.out.quiet && !ctx.globals.watch {
            ctx.out.print_err(&note);
        }
        // Rows give the age of their own view, which may differ from that of the site's.
        let is_in_rows = ctx.out.format != Format::Name
            && ctx.out.stale().is_some_and(|stale| waiting::is_shown(&stale, &listing.text));
        listing.footer = (!is_in_rows).then_some(note);
    }
    Ok(listing)
}

/// Waits a moment and fetches the listing again.
async fn fetch_next<T, F>(session: &mut Session<'_>, fetch: &F) -> Result<Listing<T>, CliError>
where
    F: AsyncFn(&Session<'_>) -> Result<Listing<T>, CliError>,
{
    let last_answer = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match fetch_with_age(session, fetch).await {
            Ok(shown) => return Ok(shown),
            Err(error) => reconnect(session, error, last_answer, MAX_OUTAGE).await?,
        }
    }
}

fn print_changes<T: Serialize>(
    ctx: &Ctx,
    shown: &Listing<T>,
    before: &mut BTreeMap<String, String>,
) -> Result<(), CliError> {
    let clock = ctx.out.clock();
    for ((name, item), line) in shown.items.iter().zip(&shown.lines) {
        let key =
            if ctx.out.documents() { serde_json::to_string(item).unwrap_or_default() } else { line.clone() };
        if before.get(name) == Some(&key) {
            continue;
        }
        if ctx.out.documents() {
            ctx.out.line(item)?;
        } else {
            ctx.out.print(&format!("{} {line}", clock.time(clock.now)))?;
        }
        before.insert(name.clone(), key);
    }
    Ok(())
}
