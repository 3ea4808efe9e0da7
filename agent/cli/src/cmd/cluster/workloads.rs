//! `qb cluster workloads`.

use qb_model::Name;
use qb_portal::view::{FailureView, WorkloadsView};

use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::Out;
use crate::out::paint::Tone;
use crate::out::table::{Column, Table};
use crate::text::{clean, plural};

/// Warnings and lines of a log that are printed; `-o json` has all.
const SHOWN: usize = 8;

fn headline(FailureView { trouble, .. }: &FailureView) -> String {
    let restarts = if trouble.restarts == 0 {
        String::new()
    } else {
        format!(", {}", plural(trouble.restarts as usize, "restart"))
    };
    format!("{}  {}{restarts}", clean(&trouble.about), clean(&trouble.reason))
}

fn page(view: &WorkloadsView, out: &Out) -> String {
    let mut parts = Vec::new();
    for failure in &view.failures {
        let last = failure.lines.iter().skip(failure.lines.len().saturating_sub(SHOWN));
        let last: String = last.map(|line| format!("  | {}\n", clean(line))).collect();
        parts.push(format!("{} {}\n{last}", out.paint.marked(Tone::Broken), headline(failure)));
    }
    let mut table =
        Table::new([Column::new("NAMESPACE"), Column::new("HEALTHY PODS"), Column::number("RESTARTS", 1)]);
    for space in &view.namespaces {
        table.row([
            space.name.as_str().into(),
            format!("{} of {}", space.pods_ready, space.pods).into(),
            space.restarts.to_string().into(),
        ]);
    }
    parts.push(out.render(&table));
    let warnings = view.warnings.iter().take(SHOWN);
    parts.push(
        warnings
            .map(|w| clean(&format!("{} {}  {}: {}", w.last, w.about, w.reason, w.message)) + "\n")
            .collect(),
    );
    parts.join("\n")
}

pub(super) async fn run(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    print_or_watch(session, false, async |session| {
        let view = session.api.workloads(name).await?;
        let (text, lines) = (page(&view, &session.ctx.out), view.failures.iter().map(headline).collect());
        let footer = (!view.logs && !view.failures.is_empty()).then(|| {
            format!(
                "Logs are shown only to operators and owners at a voter's door: qb kubectl {name} -- logs POD"
            )
        });
        Ok(Listing { items: vec![(name.to_string(), view)], text, footer, lines })
    })
    .await
}
