//! `qb relay register`: registers the site for an organisation at a relay. The site signs this into its log first, and
//! the relay gets that log as proof.

use std::time::Duration;

use qb_model::action::Action;
use qb_model::charter::Charter;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::trust::{TrustEntry, TrustState};
use qb_model::words::fingerprint;
use qb_model::{Name, PublicKey};
use qb_portal::view::{Head, SiteView};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::change::Change;
use crate::client::Client;
use crate::context::session::Session;
use crate::context::{Ctx, CurrentSite};
use crate::door::RelayUrl;
use crate::error::{CliError, Exit, sentence};
use crate::local::memory::Memory;
use crate::proof::audit;
use crate::sentence;
use crate::text::now;

use super::connect::{connect_unverified, fetch_key};
use super::doors::{add_door, remember};

/// The path of the relay's API.
const REGISTER: &str = "/v1/register";
/// How long to wait until the log shows an accepted intent.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait until a node has connected to the relay.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);

/// The request that registers a site at a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// 1.
    pub v: u8,
    /// The charter's envelope (JSON text).
    pub charter: String,
    /// The trust log, oldest entry first.
    pub trust: Vec<TrustEntry>,
    /// The envelope of the intent `relay.register` (JSON text).
    pub intent: String,
}

pub(super) async fn register(ctx: &Ctx, url: &RelayUrl, org: &Name) -> Result<(), CliError> {
    let client = connect_unverified(ctx, url).await?;
    let key = fetch_key(&client, url).await?;
    let current = ctx.current_site()?;
    let charter = ctx.charter(&current)?;
    match ctx.session_without(url).await {
        Ok(mut session) => {
            let trust = audit::trust_state(&session).await?;
            check_trusted(&trust, url, &key, session.site.name.as_str())?;
            remember(&session, url, key)?;
            register_site(&mut session, &client, url, key, org).await?;
            await_link(&session, key).await;
            Ok(())
        }
        // Before the site is founded, all its machines may be reachable through the relay only.
        Err(error) if error.exit == Exit::Unreachable && is_unknown(ctx, &current.name)? => {
            let trust = TrustState::from_charter(&charter);
            check_trusted(&trust, url, &key, current.name.as_str()).map_err(|_| error)?;
            if ctx.globals.plan.is_some() {
                return print_plan(ctx, &current, url, org);
            }
            ctx.out.hint("The site cannot be reached yet. Its charter names this relay, so it can be registered already.");
            let mut session = Session::offline(ctx, current, client.door().clone());
            session.remember(|m| {
                m.relays.insert(url.clone(), key);
            })?;
            register_unfounded(&mut session, &client, &charter, (key, org)).await?;
            add_door(ctx, &session.site.name, &session.site.config.doors, url)?;
            print_result(&session, url, org)
        }
        Err(error) => Err(error),
    }
}

fn is_unknown(ctx: &Ctx, name: &Name) -> Result<bool, CliError> {
    Ok(Memory::load(&ctx.paths.memory(name))?.head.is_none())
}

fn check_trusted(trust: &TrustState, url: &RelayUrl, key: &PublicKey, site: &str) -> Result<(), CliError> {
    if trust.relays().contains_key(key) {
        return Ok(());
    }
    let print = fingerprint(&key.0);
    let at = |r: &&qb_model::trust::Relay| r.url.parse().is_ok_and(|u: RelayUrl| u == *url);
    let text = match trust.relays().values().find(at) {
        Some(_) => format!("The relay at {url} has another key than the one that {site} trusts: {print}."),
        None => format!("{site} does not trust the relay {url} (key {print})."),
    };
    Err(CliError::refused(text).remedy(format!("qb relay add {url} --org ORG")))
}

/// Signs the registration into the site's log, then sends that log to the relay.
pub(in crate::cmd) async fn register_site(
    session: &mut Session<'_>,
    client: &Client,
    url: &RelayUrl,
    key: PublicKey,
    org: &Name,
) -> Result<(), CliError> {
    let charter = session.ctx.charter(&session.site)?;
    let plans = session.ctx.globals.plan.is_some();
    if session.verified().await?.anchor().index == 0 {
        if plans {
            return print_plan(session.ctx, &session.site, url, org);
        }
        register_unfounded(session, client, &charter, (key, org)).await?;
        return print_result(session, url, org);
    }
    let mut trust = audit::trust_state(session).await?;
    if trust.relays().get(&key).and_then(|r| r.org.as_ref()) != Some(org) {
        let command = format!("qb relay register {url} --org {org}");
        let change = Change::new(Action::RelayRegister { org: org.clone(), key }, command);
        let Some(view) = session.change(&change).await? else { return Ok(()) };
        let started = tokio::time::Instant::now();
        trust = audit::trust_state(session).await?;
        while trust.log().iter().all(|entry| entry.digest != view.digest) && started.elapsed() < LOG_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(200)).await;
            trust = session.refresh_verified().await?.trust.clone();
        }
    }
    if plans {
        // The site's log has the registration already; only the relay would learn of it.
        return print_plan(session.ctx, &session.site, url, org);
    }
    let intent = registration_of(trust.log(), &key, org).ok_or_else(|| {
        CliError::failed("The site accepted the registration, but its log does not show it yet.")
            .remedy(format!("repeat the command: qb relay register {url} --org {org}"))
    })?;
    while let Err(error) = send_registration(client, &charter, trust.log().to_vec(), intent.clone()).await {
        // A site that is linked already may have sent a longer log meanwhile, and the relay refuses the shorter one.
        match session.refresh_verified().await {
            Ok(site) if site.trust.length() > trust.length() => trust = site.trust.clone(),
            _ => return Err(error),
        }
    }
    print_result(session, url, org)
}

/// Waits until a node of a registered site is connected to the relay, so that the next command can go through it.
pub(super) async fn await_link(session: &Session<'_>, key: PublicKey) {
    let (globals, started) = (&session.ctx.globals, tokio::time::Instant::now());
    if globals.plan.is_some() || globals.no_wait {
        return;
    }
    let lacks_link =
        |site: SiteView| site.relays.iter().any(|relay| relay.key == key && relay.links.is_empty());
    // The registration has succeeded, whether or not the door still answers.
    let unlinked = loop {
        match session.api.site().await.map(lacks_link) {
            Ok(false) => return,
            Ok(true) if started.elapsed() < LINK_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            Ok(true) => break "No node has connected to the relay yet.".to_owned(),
            Err(error) => break format!("Cannot tell whether a node has connected to the relay. {error}"),
        }
    };
    session.ctx.out.hint(&format!("{unlinked} `qb site status` shows when one has."));
}

/// Finds the signed registration for an organisation in the trust log.
pub fn registration_of(log: &[TrustEntry], key: &PublicKey, org: &Name) -> Option<Vec<u8>> {
    let is = |entry: &&TrustEntry| {
        let intent = Envelope::parse(&entry.envelope).ok().and_then(|e| Intent::parse(e.payload()).ok());
        intent.is_some_and(|intent| {
            matches!(&intent.action, Action::RelayRegister { org: o, key: k } if o == org && k == key)
        })
    };
    log.iter().rev().find(is).map(|entry| entry.envelope.clone())
}

/// Registers a site that is not founded yet, by its charter alone.
async fn register_unfounded(
    session: &mut Session<'_>,
    client: &Client,
    charter: &Charter,
    (key, org): (PublicKey, &Name),
) -> Result<(), CliError> {
    let change = Change::new(Action::RelayRegister { org: org.clone(), key }, "qb relay register");
    let author = session.founder()?;
    let site = charter.site_id().0;
    let head = Head { index: 0, hash: site, trust: site, log_time: now() };
    let intent = session.draft(&change, &author, &head)?;
    session.confirm(&author, &sentence::of(&change.action, &change.hosts), &change.confirm)?;
    let unsigned = intent.sign(&[]).map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    let envelope = session.key()?.sign(unsigned)?;
    send_registration(client, charter, Vec::new(), envelope.to_bytes()).await
}

pub(in crate::cmd) async fn send_registration(
    client: &Client,
    charter: &Charter,
    trust: Vec<TrustEntry>,
    intent: Vec<u8>,
) -> Result<(), CliError> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let form = Registration { v: 1, charter: text(charter.envelope()), trust, intent: text(&intent) };
    let _: serde_json::Value = client.post(REGISTER, &form).await?;
    Ok(())
}

/// Prints the plan of a registration that does not change the site itself.
fn print_plan(ctx: &Ctx, current: &CurrentSite, url: &RelayUrl, org: &Name) -> Result<(), CliError> {
    if ctx.out.documents() {
        let (site, sent) = (current.config.id, false);
        return ctx.out.document(&json!({"v": 1, "site": site, "org": org, "relay": url, "sent": sent}));
    }
    let name = &current.name;
    ctx.out.print(&format!(
        "+ {name} registered to {org} at {url}\nNothing was sent. To make exactly this change:\n  qb relay register {url} --org {org}"
    ))
}

fn print_result(session: &Session<'_>, url: &RelayUrl, org: &Name) -> Result<(), CliError> {
    let name = &session.site.name;
    if session.ctx.out.documents() {
        let document = json!({"v": 1, "site": session.site.config.id, "org": org, "relay": url});
        return session.ctx.out.document(&document);
    }
    session
        .ctx
        .out
        .hint(&format!("{name} is registered to {org} at {url}.  Next: qb --door relay:{url} site status"));
    Ok(())
}
