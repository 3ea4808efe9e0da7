//! Brings a relay what it lacks of a fleet's log and parts. No entry is signed, so the log does not fork, and everything
//! can be repeated.

use std::sync::Arc;

use qb_model::Digest;
use qb_model::action::Role;
use qb_model::document::{Document as _, Login};
use qb_model::fleet::checkpoint::Checkpoint;
use qb_model::fleet::entry::SignedEntry;
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::parts::Parts;
use qb_portal::error::code;
use qb_portal::fleet_move::restore_nonce;
use qb_portal::paths;
use qb_portal::view::{FleetLogView, FleetPartialLog, FleetRegistration, FleetRestore, FleetView};

use crate::client::Client;
use crate::context::{Ctx, Key};
use crate::error::CliError;
use crate::fleet::{FleetSession, refused, relay_client};
use crate::local::files;
use crate::local::fleets::{FleetConfig, LOG_BYTES};
use crate::text::now;

/// Bytes of entries in one request: half of what a relay takes, which leaves room for entry 0.
const PIECE_BYTES: usize = 128 * 1024;
/// The life that the login in a proof names, in milliseconds.
const PROOF_LIFE_MS: u64 = 60_000;

fn text(envelope: &[u8]) -> String {
    String::from_utf8_lossy(envelope).into_owned()
}

fn has_code(error: &CliError, code: &str) -> bool {
    error.problem.as_ref().is_some_and(|problem| problem.code == code)
}

/// Whether the relay has no such fleet with this key. It does not say which of both it lacks.
fn is_unknown(error: &CliError) -> bool {
    has_code(error, "login") || has_code(error, code::NOT_FOUND)
}

/// Whether a key may restore or move a fleet.
pub(super) fn is_owner(log: &FleetLog, key: &Key) -> bool {
    log.people()
        .signatory(&key.public, now())
        .is_some_and(|who| who.role == Role::Owner && who.class.is_full())
}

/// The root of an entry's parts, if sites may still ask for them.
pub(super) fn needed_parts(log: &FleetLog, signed: &SignedEntry) -> Option<Digest> {
    let is_withdrawn = log.orders().get(&signed.entry().seq) == Some(&OrderState::Withdrawn);
    signed.order().filter(|order| order.expires_ms > now() && !is_withdrawn)?.parts
}

/// The number of entries that the relay has.
async fn length(client: &Client, log: &FleetLog) -> Result<u64, CliError> {
    let page: FleetLogView = client.get(&paths::fleet_log(&log.id().to_string(), log.head().seq)).await?;
    Ok(page.length)
}

/// Logs in at the relay of `config`, which first gets the log if it does not know the fleet. Returns whether it did.
/// `live` has the entries in force, and `log` the archived ones too, as far as they are known.
///
/// # Errors
/// The relay cannot be reached or has another key; or it lacks the fleet, and the key may not restore it.
pub(super) async fn connect<'a>(
    ctx: &'a Ctx,
    config: FleetConfig,
    (live, log): (&FleetLog, FleetLog),
    key: Key,
) -> Result<(FleetSession<'a>, bool), CliError> {
    let mut client = relay_client(ctx, &config.relay);
    let mut log_in = async || {
        client.login(&key, config.relay_key, now()).await?;
        length(&client, &log).await
    };
    let is_restored = match log_in().await {
        // The key may not be one of the org. Appending the entries one by one then does as well, or says why not.
        Ok(1) if log.head().seq > 0 => restore(ctx, &config, (live, &log), &key).await.is_ok(),
        Ok(_) => false,
        Err(error) if is_unknown(&error) => {
            restore(ctx, &config, (live, &log), &key).await?;
            log_in().await.map_err(|error| match is_unknown(&error) {
                true => CliError::refused(format!("The relay's log of {} does not have your key.", config.name))
                    .remedy(format!(
                        "if that log is older than your key, the relay's operator removes it, and you repeat the command: qb-relay fleet remove {} --force",
                        config.id
                    )),
                false => error,
            })?;
            true
        }
        Err(error) => return Err(error),
    };
    // A removed owner could have restored an old copy of the log into their own org, where the sites would then register.
    let views: Vec<FleetView> = client.get(paths::FLEETS).await?;
    if let Some(view) = views.iter().find(|view| view.id == config.id && view.org != config.org) {
        let text =
            format!("{} has fleet {} in org {}, not in {}.", config.relay, config.name, view.org, config.org);
        let remedy = format!(
            "if that org is not yours, the relay's operator runs: qb-relay fleet remove {} --force",
            config.id
        );
        return Err(CliError::refused(text).remedy(remedy));
    }
    Ok((FleetSession::new(ctx, config, client, log, key), is_restored))
}

/// Sends the log in pieces. A whole log continues where an earlier attempt has stopped.
async fn restore(
    ctx: &Ctx,
    config: &FleetConfig,
    (live, log): (&FleetLog, &FleetLog),
    key: &Key,
) -> Result<(), CliError> {
    let FleetConfig { name, relay: url, org, .. } = config;
    if !is_owner(log, key) {
        return Err(CliError::refused(format!(
            "The relay {url} does not have fleet {name}, or not your key."
        ))
        .remedy("ask an owner of all sites to run the command"));
    }
    let (client, head) = (relay_client(ctx, url), log.head());
    let login = Login {
        origin: client.door().origin(),
        server_key: config.relay_key,
        nonce: restore_nonce(org, log.id(), head.digest),
        issued_ms: now(),
        expires_ms: now().plus(PROOF_LIFE_MS),
        session_key: key.public,
    };
    let proof = text(&key.sign_to(&format!("send the fleet's log to {url}"), login.sign(&[]))?.to_bytes());
    let entry = log.get(0).map(|first| text(&first.to_bytes())).unwrap_or_default();
    let request = |restore| FleetRegistration { org: org.clone(), entry: entry.clone(), restore };
    let (checkpoint, mut from) = (checkpoint(ctx, config, (live, log), key)?, 1);
    loop {
        let entries = piece(log, from);
        let is_last = entries.is_empty();
        let partial = checkpoint.as_ref().map(|checkpoint| FleetPartialLog {
            after: from - 1,
            checkpoint: is_last.then(|| checkpoint.clone()),
            live: live.entries().iter().filter(|_| is_last).map(|signed| signed.entry().seq).collect(),
        });
        let piece = FleetRestore { seq: head.seq, head: head.digest, proof: proof.clone(), entries, partial };
        let view: FleetView = match client.post(paths::FLEETS, &request(Some(piece))).await {
            // A relay of release 0.3 takes only entry 0 here.
            Err(error) if has_code(&error, code::BAD_FIELD) => {
                client.post(paths::FLEETS, &request(None)).await
            }
            answer => answer,
        }
        .map_err(|error| match (has_code(&error, "registration"), error.remedy.clone()) {
            (true, Some(remedy)) => error
                .remedy(format!("{remedy}\nto accept an invitation: qb relay org join --key {}", key.name)),
            _ => error,
        })?;
        // A relay that serves the fleet already takes no pieces.
        if (view.length > head.seq && checkpoint.is_none()) || view.length <= from || is_last {
            return Ok(());
        }
        from = view.length;
    }
}

/// The checkpoint without which a relay takes no log that lacks archived entries. None if `log` lacks none.
fn checkpoint(
    ctx: &Ctx,
    config: &FleetConfig,
    (live, log): (&FleetLog, &FleetLog),
    key: &Key,
) -> Result<Option<String>, CliError> {
    let from = log.complete_from();
    if from == 0 {
        return Ok(None);
    }
    let is_vouched = config.is_vouched_for(&ctx.paths, live, &key.public)?;
    let draft = Checkpoint::draft(live, &key.public, now()).filter(|_| is_vouched).ok_or_else(|| {
        CliError::refused(
            "This computer's copy of the log rests on the word of somebody who is not an owner.",
        )
        .remedy("run the command on a computer on which an owner has used the fleet")
    })?;
    ctx.out.print_err(&format!(
        "This computer lacks archived entries before entry {from}. A site that has been offline since before that entry must join again: qb fleet join SITE --again"
    ));
    Ok(Some(text(&key.sign_to("confirm which entries of the fleet's log are in force", draft)?.to_bytes())))
}

/// The entries that a log holds from number `from` on.
pub(super) fn entries_from(log: &FleetLog, from: u64) -> &[Arc<SignedEntry>] {
    &log.entries()[log.entries().partition_point(|signed| signed.entry().seq < from)..]
}

/// The envelopes from number `from` on that fit into one request.
fn piece(log: &FleetLog, from: u64) -> Vec<String> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for signed in entries_from(log, from) {
        let envelope = text(&signed.to_bytes());
        bytes += envelope.len();
        if bytes > PIECE_BYTES && !entries.is_empty() {
            break;
        }
        entries.push(envelope);
    }
    entries
}

/// What [`send_missing`] has done.
pub(super) struct Sent {
    /// The number of entries and parts that it has sent.
    pub(super) count: usize,
    /// The orders whose parts neither the relay nor this computer has.
    pub(super) incomplete: Vec<u64>,
}

/// Sends the entries that the relay lacks, and the parts that this computer has. Entries before number `from` are skipped.
///
/// # Errors
/// The relay cannot be reached or refuses an entry, or a file of parts is damaged.
pub(super) async fn send_missing(fleet: &FleetSession<'_>, from: u64) -> Result<Sent, CliError> {
    let length = length(&fleet.client, &fleet.log).await?;
    let mut sent = Sent { count: 0, incomplete: Vec::new() };
    if length < fleet.log.complete_from() {
        let text = format!(
            "The relay's log ends before entry {length}, and this computer lacks archived entries after that."
        );
        return Err(CliError::refused(text).remedy(format!(
            "on a computer that has used the fleet since then: qb fleet repair\nor the relay's operator removes the fleet, and you repeat the command: qb-relay fleet remove {} --force",
            fleet.config.id
        )));
    }
    for signed in entries_from(&fleet.log, from) {
        let (seq, needed) = (signed.entry().seq, needed_parts(&fleet.log, signed));
        if seq < length && (needed.is_none() || fleet.parts_of(signed).await.is_ok()) {
            continue;
        }
        // The relay takes a recent order only with its parts, even one that was withdrawn.
        let root = signed.order().filter(|order| order.expires_ms > now()).and_then(|order| order.parts);
        let file =
            root.map(|root| fleet.config.parts_file(&fleet.ctx.paths, &root)).filter(|file| file.exists());
        let parts = file
            .map(|file| Parts::parse(files::read_text(&file, LOG_BYTES)?.as_bytes()).map_err(refused))
            .transpose()?;
        if needed.is_some() && parts.is_none() {
            sent.incomplete.push(seq);
        }
        if seq >= length || parts.is_some() {
            fleet.send(signed.envelope(), parts.as_ref()).await?;
            sent.count += 1;
        }
    }
    Ok(sent)
}
