//! `qb site queue`.

use qb_model::waiting::Clears;
use qb_portal::view::{QueueEntryView, QueueView};

use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::Tone;
use crate::out::table::{Cell, Column, Table};
use crate::out::waiting;
use crate::text::clean;

const EMPTY: &str =
    "No operation is running or queued. For maintenance that is not due yet: qb node maintenance";
const INCOMPLETE: &str = "The site does not use permits yet, so waiting maintenance and changes of settings and certificates are not listed. See `qb node maintenance` and `qb cluster show`.";

fn why(entry: &QueueEntryView) -> String {
    entry.waiting_on.as_ref().map(waiting::short).unwrap_or_default()
}

/// What needs a person, and how to cancel each order.
fn notes(queue: &QueueView) -> Vec<String> {
    let waits = queue.entries.iter().filter_map(|entry| entry.waiting_on.as_ref());
    let remedies = waits.filter(|wait| wait.clears != Clears::Itself).filter_map(waiting::remedy);
    let cancellations = queue.entries.iter().map(|entry| match &entry.cancel_command {
        Some(command) => format!("To cancel the {}: {command}", entry.operation),
        None => format!("{}: {}", entry.operation, entry.cancel_note),
    });
    let mut lines = Vec::new();
    for line in remedies.map(|remedy| format!("To unblock: {remedy}")).chain(cancellations) {
        let line = clean(&line);
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    match (queue.entries.is_empty(), queue.complete) {
        (true, true) => lines.push(EMPTY.to_owned()),
        (true, false) => lines.push(format!("The list is empty. {INCOMPLETE}")),
        (false, false) => lines.push(INCOMPLETE.to_owned()),
        (false, true) => {}
    }
    lines
}

pub(super) async fn show(session: &mut Session<'_>) -> Result<(), CliError> {
    print_or_watch(session, false, async |session| {
        let queue = session.api.operations().await?.queue.ok_or_else(|| {
            CliError::failed(
                "Cannot show the queue, because the agent or relay that answers is older than 0.4.",
            )
            .remedy("upgrade it, or use `qb node maintenance` and `qb cluster show`")
        })?;
        let out = &session.ctx.out;
        let mut table = Table::new([
            Column::new("NODE"),
            Column::new("CLUSTER"),
            Column::new("OPERATION"),
            Column::new("STATE"),
            Column::cut("WHY", 1),
        ]);
        let mut summary = Vec::new();
        for entry in &queue.entries {
            let node = entry.node.as_deref().unwrap_or("-");
            let tone = if entry.state == "stalled" { Tone::Broken } else { Tone::Busy };
            table.row([
                clean(node).into(),
                clean(entry.cluster.as_deref().unwrap_or("-")).into(),
                clean(&entry.operation).into(),
                Cell::state(tone, &clean(&entry.state), &out.paint),
                why(entry).into(),
            ]);
            let line = format!("{node}: {} {} {}", entry.operation, entry.state, why(entry));
            summary.push(clean(line.trim_end()));
        }
        // `--watch` redraws the footer as one line.
        let footer = notes(&queue).join(if session.ctx.globals.watch { " | " } else { "\n" });
        let (text, line) = match summary.is_empty() {
            true => (String::new(), footer.clone()),
            false => (out.render(&table), summary.join("; ")),
        };
        let items = vec![(session.site.name.to_string(), queue)];
        Ok(Listing { items, text, footer: Some(footer), lines: vec![line] })
    })
    .await
}
