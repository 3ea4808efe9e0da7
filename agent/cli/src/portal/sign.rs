//! The endpoint that signs for the page: it receives the exact bytes of an intent, shows on the terminal what they
//! order, and returns the signed envelope.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::Action;
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::fields::{difference, is_divisible};
use qb_model::intent::Intent;
use qb_model::{Name, SiteId};
use qb_portal::Answer;
use qb_portal::limits::{BODY_DEADLINE, PLAN_BYTES};
use qb_portal::view::Problem;
use serde::Deserialize;

use crate::change::author::Author;
use crate::change::confirm::{Confirm, expected};
use crate::change::review;
use crate::out::intent::fields;
use crate::proof::verified::Snapshot;
use crate::sentence;
use crate::signer::backups;
use crate::text::{Clock, clean};

use super::Portal;
use super::forward::{body, problem};

/// The request of the page.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    v: u8,
    site: SiteId,
    payload: String,
    /// Whether this adds a signature to the intent of another administrator.
    #[serde(default)]
    approves: bool,
}

fn refusal(detail: impl Into<String>) -> Problem {
    Problem::refused("payload", detail, "nothing was signed")
}

/// Checks that the intent is by this signer, or with `approves` by another administrator. So a page cannot get an
/// approval signed as an order, or the other way round.
fn check_author(intent: &Intent, by: &Name, approves: bool) -> Answer<()> {
    let why = match (intent.by == *by, approves) {
        (true, true) => "you cannot approve your own intent",
        (false, false) => "an intent of somebody else can only be approved",
        _ => return Ok(()),
    };
    Err(refusal(format!("The intent is by {}, and this portal signs as {by}: {why}.", intent.by)))
}

/// Reads the bytes that are to be signed.
///
/// # Errors
/// They are not an intent for this site, or name a window for maintenance that cannot be read.
fn parse(payload: &[u8], site: SiteId) -> Answer<Intent> {
    let intent =
        Intent::parse(payload).map_err(|e| refusal(format!("The payload is not a valid intent: {e}.")))?;
    if intent.site != site {
        return Err(refusal(format!("The intent is for another site: {}.", intent.site)));
    }
    review::check_window(&intent.action).map_err(refusal)?;
    Ok(intent)
}

/// The question on the terminal, made from the signed bytes and the verified site. The intent of another administrator
/// is printed in full, as `qb intent approve` does. `notes` are further lines that are safe to print.
fn question(
    intent: &Intent,
    author: &Author,
    site: &str,
    verified: &Snapshot,
    notes: Vec<String>,
    clock: &Clock,
) -> String {
    let what = sentence::of(&intent.action, &verified.hosts());
    let warnings = verified.warning.iter().chain(&verified.incomplete).cloned();
    let warnings = warnings.chain(verified.level_warning(&intent.action));
    let lines = verified.difference_lines(&intent.action).into_iter().chain(notes).chain(warnings);
    let changes: String = lines.map(|line| line + "\n").collect();
    let (asks, sign, whose) = if intent.by == author.admin.admin {
        let fields = review::fields(&intent.action).join("\n");
        (
            format!("The web portal requests a signature for an order with these fields:\n{fields}"),
            "Sign",
            String::new(),
        )
    } else {
        let asks =
            format!("The web portal requests one more signature under this intent:\n{}", fields(intent));
        (asks, "Also sign", format!(" (ordered by {})", intent.by))
    };
    let note = intent.note.as_ref().map(|n| format!("\n  note     {}", clean(n))).unwrap_or_default();
    format!(
        "{asks}\n  site     {site}\n  order    {}\n  action   {}\n  id       {}\n  expires  {}{note}\n{changes}{sign} as {} ({}, {}) for site {site}: {}{whose}",
        clean(&what),
        intent.action.name(),
        intent.id,
        clock.time(intent.expires_ms),
        clean(&author.admin.name),
        sentence::role(author.admin.role),
        author.key,
        clean(&what),
    )
}

/// Refuses a whole set that repeats values which are on hold, since it would put them in force without showing them.
fn check_held(site: &Snapshot, action: &Action) -> Answer<()> {
    if !is_divisible(action) || !action.named_fields().is_empty() {
        return Ok(());
    }
    let changed = difference(site.current(action), Some(action));
    let mut held = site.held_fields_besides(action);
    held.retain(|field| changed.iter().all(|one| one.field != *field));
    if held.is_empty() {
        return Ok(());
    }
    let detail = format!("This would also sign {}, which a compromised key set.", clean(&held.join(", ")));
    Err(Problem::refused("payload", detail, "qb admin review"))
}

/// Asks the user, and signs.
pub(super) async fn sign(State(portal): State<Arc<Portal>>, request: Request) -> Answer<Response> {
    let bytes = body(request, "application/json", PLAN_BYTES, BODY_DEADLINE).await?;
    let remedy = "send an object with v, site, payload and approves only";
    let malformed = |e: &dyn std::fmt::Display| Problem::malformed("The request", e, remedy);
    let form: Form = serde_json::from_slice(&bytes).map_err(|e| malformed(&e))?;
    if form.v != 1 {
        return Err(malformed(&"v is not 1"));
    }
    let site = portal.directory().sites.get(&form.site).cloned();
    let site = site.ok_or_else(|| refusal(format!("This portal does not sign for site {}.", form.site)))?;
    let payload = STANDARD.decode(&form.payload).map_err(|e| malformed(&e))?;
    let intent = parse(&payload, site.id)?;
    let (ctx, action) = (&site.upstream.ctx, &intent.action);
    // This comes before the turn at the terminal, which a slow site would keep from all others.
    let verified = site.verified(Some(action)).await.map_err(problem)?;
    let author = site.author(&verified).map_err(problem)?;
    check_author(&intent, &author.admin.admin, form.approves)?;
    // An intent that is approved is printed in full.
    if !form.approves {
        check_held(&verified, action)?;
    }
    let proposal = crate::change::proposer::of_intent(&verified, &intent).map_err(problem)?;
    let mut notes = proposal.map(|proposal| proposal.lines).unwrap_or_default();
    notes.extend(review::notes(action, &verified));
    notes.extend(backups::warning_after(&ctx.paths, &verified.trust, action).map(String::from));
    let label = portal.directory().label(&site);
    let asked = question(&intent, &author, &label, &verified, notes, &ctx.out.clock());
    let how = match review::confirmation(action, &verified, &site.name) {
        Confirm::Type(name) => Confirm::Type(expected(&site.name, &name, !portal.is_single(), None)),
        other => other,
    };
    let key = site.upstream.key.clone().map_err(problem)?;
    let turn = Arc::clone(&portal.turn).try_lock_owned().map_err(|_| Problem {
        detail: "Another question is open at the terminal.".to_owned(),
        remedy: Some("answer it there, and try again".to_owned()),
        ..Problem::busy("questions", 1)
    })?;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let out = ctx.out.clone();
    // The question stays open until it is answered, even if the page disconnects.
    tokio::task::spawn_blocking(move || {
        if sender.send(((portal.ask)(&asked, &how), turn)).is_err() {
            out.print_err("The page no longer waits for this answer. Nothing was signed.");
        }
    });
    let (agreed, _turn) = receiver.await.map_err(|_| Problem::internal("asking on the terminal failed"))?;
    if !agreed.map_err(problem)? {
        let (detail, remedy) = ("The user at the terminal declined.", "nothing was signed");
        return Err(Problem::new("declined", StatusCode::FORBIDDEN, "Declined", detail, remedy));
    }
    let unsigned = Envelope::sign(Purpose::Intent, payload, &[]);
    let envelope =
        key.sign_async(format!("sign for site {label}"), unsigned).await.map_err(problem)?.to_bytes();
    Ok(([(header::CONTENT_TYPE, "application/json")], envelope).into_response())
}
