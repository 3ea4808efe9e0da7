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
use qb_model::{Name, PublicKey, SiteId};
use qb_notify::Window;
use qb_portal::Answer;
use qb_portal::limits::{BODY_DEADLINE, PLAN_BYTES};
use qb_portal::view::Problem;
use serde::Deserialize;

use crate::change::author::Author;
use crate::client::Client;
use crate::error::{CliError, Exit};
use crate::local::keyfile::Kind;
use crate::out::intent::fields;
use crate::proof::verified::{Need, Snapshot, Source};
use crate::sentence;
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

/// Checks the bytes that are to be signed: they must be an intent for this site, by this signer, or with `approves`
/// by another administrator. So a page cannot get an approval signed as an order, or the other way round.
///
/// # Errors
/// The bytes are anything else, or name a window for maintenance that cannot be read.
pub fn check(payload: &[u8], site: SiteId, by: &Name, approves: bool) -> Answer<Intent> {
    let no = |detail: String| Problem::refused("payload", detail, "nothing was signed");
    let intent =
        Intent::parse(payload).map_err(|e| no(format!("The payload is not a valid intent: {e}.")))?;
    if intent.site != site {
        return Err(no(format!("The intent is for another site: {}.", intent.site)));
    }
    if (intent.by != *by) != approves {
        let why = if approves {
            "you cannot approve your own intent"
        } else {
            "an intent of somebody else can only be approved"
        };
        return Err(no(format!("The intent is by {}, and this portal signs as {by}: {why}.", intent.by)));
    }
    // A site accepts any text as its window, and machines would then wait for ever.
    if let Action::MaintenanceSet(policy) = intent.action.inner()
        && !policy.window.is_empty()
    {
        Window::parse(&policy.window).map_err(|e| no(format!("Invalid maintenance window: {e}.")))?;
    }
    Ok(intent)
}

/// The question on the terminal, made from the signed bytes and the verified site. The intent of another administrator
/// is printed in full, as `qb intent approve` does.
pub fn question(intent: &Intent, author: &Author, site: &Name, verified: &Snapshot, clock: &Clock) -> String {
    let what = sentence::of(&intent.action, &verified.hosts());
    let warnings = verified.warning.iter().chain(&verified.incomplete).cloned();
    let warnings = warnings.chain(verified.level_warning(&intent.action).map(String::from));
    let lines = verified.difference_lines(&intent.action).into_iter().chain(warnings);
    let changes: String = lines.map(|line| line + "\n").collect();
    let (asks, sign, whose) = if intent.by == author.admin.admin {
        ("The web portal requests a signature".to_owned(), "Sign", String::new())
    } else {
        let asks =
            format!("The web portal requests one more signature under this intent:\n{}", fields(intent));
        (asks, "Also sign", format!(" (ordered by {})", intent.by))
    };
    let note = intent.note.as_ref().map(|n| format!("\n  note     {}", clean(n))).unwrap_or_default();
    format!(
        "{asks}\n  order    {}\n  action   {}\n  id       {}\n  expires  {}{note}\n{changes}{sign} as {} ({}, {}) for site {site}: {}{whose}",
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

impl Portal {
    /// The signer's public key. Decrypts the key if that has not happened yet.
    pub(super) async fn public(&self) -> Answer<PublicKey> {
        let mut key = self.key.lock().await;
        if let Some(key) = key.as_ref() {
            return Ok(key.public);
        }
        let opened = self.ctx.key_name(&self.site);
        let opened = opened.and_then(|name| self.ctx.open_key(&name, Kind::Admin, &self.site.name));
        Ok(key.insert(opened.map_err(problem)?).public)
    }

    /// Verifies the site as a command does before it signs, independently of what the page has verified.
    async fn verified(&self, action: &Action) -> Result<Snapshot, CliError> {
        let is_logged_out =
            |error: &CliError| error.problem.as_ref().is_some_and(|problem| problem.status == 401);
        let client = self.client().await;
        match self.verified_at(&client, action).await {
            Err(error) if error.exit == Exit::Unreachable || is_logged_out(&error) => {
                let client = self.reconnect(&client).await?;
                self.verified_at(&client, action).await
            }
            result => result,
        }
    }

    async fn verified_at(&self, client: &Client, action: &Action) -> Result<Snapshot, CliError> {
        let source = Source { ctx: &self.ctx, site: &self.site, client };
        let site = source.load(Need::Latest).await?;
        site.check_complete_for(action)?;
        source.confirm_holders(&site, action).await?;
        Ok(site)
    }

    async fn signed(&self, payload: Vec<u8>) -> Answer<Vec<u8>> {
        self.public().await?;
        let key = self.key.lock().await;
        let key = key.as_ref().ok_or_else(|| Problem::internal("the key is not decrypted"))?;
        Ok(Envelope::sign(Purpose::Intent, payload, &[&key.secret]).to_bytes())
    }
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
    let current = &portal.site;
    if form.site != current.config.id {
        let detail = format!("This portal signs for {} only.", current.name);
        return Err(Problem::refused("payload", detail, "nothing was signed"));
    }
    let payload = STANDARD.decode(&form.payload).map_err(|e| malformed(&e))?;
    let intent = check(&payload, current.config.id, &portal.author.admin.admin, form.approves)?;
    let turn = Arc::clone(&portal.turn).try_lock_owned().map_err(|_| Problem::busy("questions", 1))?;
    let verified = portal.verified(&intent.action).await.map_err(problem)?;
    // An intent that is approved is printed in full.
    if !form.approves {
        check_held(&verified, &intent.action)?;
    }
    let asked = question(&intent, &portal.author, &current.name, &verified, &portal.ctx.out.clock());
    let asking = Arc::clone(&portal);
    // The question stays open until it is answered, even if the page disconnects.
    let answer = tokio::task::spawn_blocking(move || {
        let answer = (asking.ask)(&asked);
        drop(turn);
        answer
    });
    let agreed = answer.await.map_err(|_| Problem::internal("asking on the terminal failed"))?;
    if !agreed.map_err(problem)? {
        let (detail, remedy) = ("The user at the terminal declined.", "nothing was signed");
        return Err(Problem::new("declined", StatusCode::FORBIDDEN, "Declined", detail, remedy));
    }
    let envelope = portal.signed(payload).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], envelope).into_response())
}
