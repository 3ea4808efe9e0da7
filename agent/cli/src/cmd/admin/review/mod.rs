//! `qb admin review` and `qb admin revert`: what a stolen key left behind.

mod findings;
mod item;
mod journal;
pub(in crate::cmd) mod portal;
pub mod revert;
mod settings;
mod sso;
mod trust;

use std::collections::BTreeSet;
use std::sync::Arc;

use qb_model::action::{KeyUse, Standing};
use qb_model::chain::AuditRecord;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::sso::Person;
use qb_model::words::fingerprint;
use qb_model::{Millis, Name, PublicKey};
use serde::Serialize;

use crate::args::{Format, values};
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::Out;
use crate::out::table::{Column, Table};
use crate::proof::audit;
use crate::proof::verified::Snapshot;
use crate::sentence::short_key;
use crate::text::{clean, plural};

use findings::Review;
use item::{Decision, Finding, Scope};

/// Which changes are reviewed.
#[derive(Debug, Default, clap::Args)]
pub struct ReviewArgs {
    /// A revoked public key, or a prefix of the fingerprint of a compromised one; default: all that are not reviewed yet
    #[arg(id = "public", value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// The first audit record that may be the thief's; earlier changes are kept
    #[arg(long, value_name = "RECORD")]
    from: Option<u64>,
}

/// The document of a review.
#[derive(Debug, Serialize)]
struct Report {
    v: u8,
    /// The stolen keys, and those that they added.
    keys: BTreeSet<PublicKey>,
    /// False if audit records are missing, so that removals and finished orders may be missing too.
    complete: bool,
    changes: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    item: String,
    record: u64,
    at: Millis,
    by: Name,
    change: String,
    /// `revert`, `keep`, `manual` or `undecided`.
    decision: &'static str,
    detail: String,
}

impl Row {
    fn of(Finding { item, record, at, by, change, decision }: Finding, site: &VerifiedSite) -> Self {
        let (decision, detail) = match decision {
            Decision::Revert(action) => ("revert", qb_model::sentence::of(&action, site)),
            Decision::RevertField(_, _, Some(value)) => ("revert", format!("set it to {value}")),
            Decision::RevertField(..) => ("revert", "unset it".to_owned()),
            Decision::Keep(why) => ("keep", why.to_owned()),
            Decision::Manual(advice) => ("manual", advice),
            Decision::Undecided => {
                ("undecided", "the earlier value is unknown; set it yourself, or keep it".to_owned())
            }
        };
        Self { item, record, at, by, change, decision, detail }
    }
}

impl Report {
    async fn of(session: &Session<'_>, review: &Review) -> Result<Self, CliError> {
        let mut report = Self { v: 1, keys: review.scope.keys.clone(), complete: true, changes: Vec::new() };
        if report.keys.is_empty() {
            return Ok(report);
        }
        let site = session.verified().await?;
        let records = records(session).await.unwrap_or_else(|error| {
            session.ctx.out.hint(&format!("The audit log cannot be read: {}", error.text));
            Vec::new()
        });
        let (finished, is_complete) = journal::findings(&site, &review.scope, &records)?;
        report.complete = is_complete && site.incomplete.is_none();
        report.changes =
            review.findings.iter().cloned().chain(finished).map(|finding| Row::of(finding, &site)).collect();
        Ok(report)
    }

    fn text(&self, out: &Out) -> String {
        if self.keys.is_empty() {
            return "No compromised key needs a review.\n".to_owned();
        }
        let keys = Vec::from_iter(self.keys.iter().map(short_key)).join(", ");
        let [item, record, time, decision] = ["ITEM", "RECORD", "TIME", "DECISION"].map(Column::new);
        let mut table = Table::new([
            item,
            record,
            time,
            decision,
            Column::whole("CHANGE", 2),
            Column::whole("DETAIL", 1),
        ]);
        for row in &self.changes {
            let (record, time) = (row.record.to_string(), out.clock().moment(row.at));
            let cells: [&str; 6] = [&row.item, &record, &time, row.decision, &row.change, &row.detail];
            table.row(cells.map(|text| crate::out::table::Cell::from(clean(text))));
        }
        let list = if table.is_empty() { "none\n".to_owned() } else { out.render(&table) };
        let gap =
            if self.complete { "" } else { "Audit records are missing, so this list may be incomplete.\n" };
        format!("Changes signed with {keys} that are still in effect:\n{list}{gap}")
    }

    /// What the revocation alone has not undone; none if nothing is left to revert.
    fn warning(&self) -> Option<String> {
        let open =
            Vec::from_iter(self.changes.iter().filter(|row| matches!(row.decision, "revert" | "undecided")));
        let options = if open.iter().any(|row| row.item.starts_with("option/")) {
            " A cluster with nodes of release 0.2 may still run with the key's options, even without encryption."
        } else {
            ""
        };
        (!open.is_empty()).then(|| {
            let changes = plural(open.len(), "change");
            format!("Warning: the revocation does not undo {changes} of the key.{options} An owner must run: qb admin revert")
        })
    }

    fn print(&self, out: &Out) -> Result<(), CliError> {
        match out.format {
            Format::Json | Format::Yaml => out.document(self),
            Format::Name => {
                out.print(&self.changes.iter().map(|row| clean(&row.item) + "\n").collect::<String>())
            }
            Format::Table | Format::Wide | Format::Csv => out.print(&self.text(out)),
        }
    }
}

async fn records(session: &Session<'_>) -> Result<Vec<AuditRecord>, CliError> {
    audit::records(&session.api.audit().await?)
}

/// For each accepted order that a login by single sign-on signed, oldest first: the person and the log time. Also whether
/// all records could be verified.
///
/// # Errors
/// The audit log cannot be read.
pub(in crate::cmd) async fn logins(
    session: &Session<'_>,
    site: &VerifiedSite,
) -> Result<(Vec<(Person, Millis)>, bool), CliError> {
    let mut all = Vec::new();
    let is_complete = journal::replay(site, &records(session).await?, 0, |trust, record, _| {
        all.extend(journal::login(trust, record).map(|(_, person)| (person, record.log_time)));
    })?;
    Ok((all, is_complete))
}

fn is_reviewed(site: &VerifiedSite, key: &PublicKey) -> bool {
    site.standing().any(|(setting, origin)| setting == Standing::KeyReviewed(*key) && !site.is_held(origin))
}

/// The revoked key that the user named.
fn named_key(site: &VerifiedSite, text: &str) -> Result<PublicKey, CliError> {
    let is_revoked = |key: &PublicKey| {
        site.trust.key_use(key) == Some(KeyUse::Admin)
            && site.trust.admins().values().all(|admin| !admin.keys.contains_key(key))
    };
    let by_prefix =
        site.trust.compromised_keys().filter(|key| text.len() >= 4 && fingerprint(&key.0).starts_with(text));
    match by_prefix.copied().chain(values::public_key(text).ok().filter(is_revoked)).collect::<Vec<_>>()[..] {
        [key] => Ok(key),
        [] => Err(CliError::usage(format!("No revoked key matches {}.", clean(text)))
            .remedy("revoke it first: qb admin revoke-key ADMIN KEY --compromised")),
        _ => Err(CliError::usage(format!("{} matches several keys.", clean(text)))
            .remedy("type the whole fingerprint")),
    }
}

impl ReviewArgs {
    fn scope(&self, session: &Session<'_>, site: &VerifiedSite) -> Result<Scope, CliError> {
        let keys = match &self.key {
            Some(text) => BTreeSet::from([named_key(site, text)?]),
            None => site.trust.compromised_keys().copied().filter(|key| !is_reviewed(site, key)).collect(),
        };
        let (reviewer, at_relay) = (session.key.as_ref().map(|key| key.public), session.at_relay());
        Ok(Scope { keys, from: self.from.unwrap_or(0), keep: Vec::new(), reviewer, at_relay })
    }

    /// The scope, and the site with the earlier values that it needs.
    async fn load(&self, session: &Session<'_>) -> Result<(Arc<Snapshot>, Scope), CliError> {
        let site = session.verified().await?;
        let scope = self.scope(session, &site)?;
        Ok((if scope.keys.is_empty() { site } else { session.verified_with_history().await? }, scope))
    }

    async fn report(&self, session: &Session<'_>) -> Result<Report, CliError> {
        let (site, scope) = self.load(session).await?;
        Report::of(session, &Review::of(&site, &scope)?).await
    }
}

const NEXT: &str =
    "Narrow this with --from or --keep if needed. To apply it and end the alert: qb admin revert";

/// `qb admin review`.
pub(super) async fn list(session: &Session<'_>, args: &ReviewArgs) -> Result<(), CliError> {
    let report = args.report(session).await?;
    report.print(&session.ctx.out)?;
    if !report.keys.is_empty() {
        session.ctx.out.hint(NEXT);
    }
    // A thief who still has another owner's key could have closed a review.
    let site = session.verified().await?;
    for (setting, origin) in site.standing() {
        if let Standing::KeyReviewed(key) = setting {
            let signers = Vec::from_iter(origin.keys.iter().map(short_key)).join(", ");
            let (key, by) = (short_key(&key), &origin.by);
            session.ctx.out.hint(&format!(
                "{by} (key {signers}) closed the review of {key}. To repeat it: qb admin review {key}"
            ));
        }
    }
    Ok(())
}

/// Shows the review on stderr, and its warning even with `--quiet`. The revocation has succeeded, so
/// a failure here does not fail the command.
pub(in crate::cmd) async fn show_after_revocation(session: &Session<'_>) {
    let out = &session.ctx.out;
    match ReviewArgs::default().report(session).await {
        Ok(report) if report.keys.is_empty() => out.hint("To see what the key changed: qb admin review"),
        Ok(report) => {
            out.hint(&(report.text(out) + NEXT));
            if let Some(warning) = report.warning() {
                out.print_err(&warning);
            }
        }
        Err(error) => out.print_err(&format!(
            "The changes of the key cannot be listed: {} An owner types: qb admin review",
            error.text
        )),
    }
}
