//! What a run of preflight found, as text.

use std::fmt::Write as _;

use qb_model::preflight::Severity;
use qb_portal::view::PreflightView;

use crate::args::Format;
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::out::findings::findings;
use crate::text::{Clock, clean, count, plural, span};

/// The summary below the findings.
pub fn summary(view: &PreflightView) -> String {
    if view.hosts == 0 && !view.running && view.findings.is_empty() && view.missing.is_empty() {
        return match &view.cluster {
            Some(cluster) => format!("Cluster {cluster} has no nodes to check."),
            None => "The pool has no machines to check. To check a cluster: qb preflight CLUSTER".to_owned(),
        };
    }
    let errors = view.findings.iter().filter(|f| f.severity == Severity::Error).count();
    let warnings = view.findings.len() - errors;
    let found = match (errors, warnings) {
        (0, 0) => "No finding".to_owned(),
        (e, 0) => plural(e, "error"),
        (0, w) => plural(w, "warning"),
        (e, w) => format!("{}, {}", plural(e, "error"), plural(w, "warning")),
    };
    let more = view
        .findings
        .first()
        .map(|f| format!("  More: qb preflight explain {}", clean(&f.code)))
        .unwrap_or_default();
    let hosts = plural(view.hosts as usize, "node");
    let pairs = plural(view.pairs as usize, "pair");
    format!("{found} in {hosts}, {pairs}, {} probes, {}.{more}", count(view.probes.into()), span(view.ms))
}

/// What changed since the last run without errors, and what could not be checked.
pub fn more(view: &PreflightView, clock: &Clock) -> String {
    let mut out = String::new();
    // Writing to a String cannot fail.
    if let Some(diff) = view.since_clean.as_ref().filter(|diff| !diff.changes.is_empty()) {
        let _ = writeln!(out, "Changed since the last run without errors, {}:", clock.ago(diff.at));
        for change in &diff.changes {
            let [subject, what, before, now] =
                [&change.subject, &change.what, &change.before, &change.now].map(|text| clean(text));
            let _ = writeln!(out, "  {subject}  {what}: {before} > {now}");
        }
    }
    for missing in &view.missing {
        let _ = writeln!(out, "Could not check {}: {}", clean(&missing.subject), clean(&missing.text));
    }
    out
}

pub(super) fn show(ctx: &Ctx, view: &PreflightView) -> Result<Exit, CliError> {
    match ctx.out.format {
        Format::Json | Format::Yaml => ctx.out.document(view)?,
        _ => {
            let text = findings(&view.findings, &ctx.out.paint) + &more(view, &ctx.out.clock());
            ctx.out.print(&text)?;
        }
    }
    ctx.out.hint(&summary(view));
    let blocks = view.findings.iter().any(|f| f.severity == Severity::Error);
    Ok(if blocks { Exit::Findings } else { Exit::Done })
}
