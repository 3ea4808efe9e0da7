//! Brings a relay what it lacks of a fleet's log and parts. No entry is signed, so the log does not fork, and everything
//! can be repeated. The entries in force go first, so that the fleet works again before its archive has arrived.

use std::sync::Arc;

use qb_client::local::fleet_archive::Archive;
use qb_model::action::Role;
use qb_model::document::{Document as _, Login};
use qb_model::fleet::checkpoint::Checkpoint;
use qb_model::fleet::entry::SignedEntry;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::{Name, Nonce, PublicKey};
use qb_portal::error::code;
use qb_portal::fleet_move::restore_nonce;
use qb_portal::paths;
use qb_portal::view::{
    FleetArchive, FleetArchiveView, FleetLogView, FleetPartialLog, FleetRegistration, FleetRestore, FleetView,
};

use crate::client::Client;
use crate::context::{Ctx, Key};
use crate::error::CliError;
use crate::fleet::{FleetSession, refused, relay_client};
use crate::local::files;
use crate::local::fleets::{FleetConfig, LOG_BYTES};
use crate::text::now;

/// Bytes of entries in one request: half of what a relay takes, which leaves room for entry 0.
const PIECE_BYTES: usize = 128 * 1024;
/// Bytes of archived entries after which a request is full.
const ARCHIVE_PIECE_BYTES: usize = 1024 * 1024;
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
    log.people().is_full_owner(&key.public, now())
}

/// The number of entries that the relay has.
async fn length(client: &Client, log: &FleetLog) -> Result<u64, CliError> {
    let page: FleetLogView = client.get(&paths::fleet_log(&log.id().to_string(), log.head().seq)).await?;
    Ok(page.length)
}

/// Logs in at the relay of `config`, which first gets the entries in force of `log` if it does not know the fleet.
/// Returns whether it did.
///
/// # Errors
/// The relay cannot be reached or has another key; or it lacks the fleet, and the key may not restore it.
pub(super) async fn connect<'a>(
    ctx: &'a Ctx,
    config: FleetConfig,
    log: FleetLog,
    key: Key,
) -> Result<(FleetSession<'a>, bool), CliError> {
    let mut client = relay_client(ctx, &config.relay);
    let mut log_in = async || {
        client.login(&key, config.relay_key, now()).await?;
        length(&client, &log).await
    };
    let is_restored = match log_in().await {
        // The key may not be one of the org. Appending the entries one by one then does as well, or says why not.
        Ok(1) if log.head().seq > 0 => restore(ctx, &config, &log, &key).await.is_ok(),
        Ok(_) => false,
        Err(error) if is_unknown(&error) => {
            restore(ctx, &config, &log, &key).await?;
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

/// Signs a login for the relay with this key, which proves a request of somebody who cannot log in yet.
///
/// # Errors
/// The key cannot sign.
pub(in crate::cmd) fn proof(
    (client, relay): (&Client, PublicKey),
    key: &Key,
    nonce: Nonce,
    purpose: &str,
) -> Result<String, CliError> {
    let login = Login {
        origin: client.door().origin(),
        server_key: relay,
        nonce,
        issued_ms: now(),
        expires_ms: now().plus(PROOF_LIFE_MS),
        session_key: key.public,
    };
    Ok(text(&key.sign_to(purpose, login.sign(&[]))?.to_bytes()))
}

/// Sends the entries in force in pieces.
async fn restore(ctx: &Ctx, config: &FleetConfig, live: &FleetLog, key: &Key) -> Result<(), CliError> {
    let FleetConfig { name, relay: url, org, .. } = config;
    if !is_owner(live, key) {
        return Err(CliError::refused(format!(
            "The relay {url} does not have fleet {name}, or not your key."
        ))
        .remedy("ask an owner of all sites to run the command"));
    }
    // An owner cannot confirm what rests on the word of somebody else, but a whole log needs no confirmation.
    let is_vouched = config.is_vouched_for(&ctx.paths, live, &key.public)?;
    let log = &if is_vouched { live.clone() } else { config.with_archive(&ctx.paths, live)? };
    let (client, head) = (relay_client(ctx, url), log.head());
    let nonce = restore_nonce(org, log.id(), head.digest);
    let proof = proof((&client, config.relay_key), key, nonce, &format!("send the fleet's log to {url}"))?;
    let entry = log.get(0).map(|first| text(&first.to_bytes())).unwrap_or_default();
    let request = |restore| FleetRegistration { org: org.clone(), entry: entry.clone(), restore };
    let (checkpoint, mut from) = (checkpoint(log, key, is_vouched)?, 1);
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
fn checkpoint(log: &FleetLog, key: &Key, is_vouched: bool) -> Result<Option<String>, CliError> {
    if log.complete_from() == 0 {
        return Ok(None);
    }
    let draft = Checkpoint::draft(log, &key.public, now()).filter(|_| is_vouched).ok_or_else(|| {
        CliError::refused(
            "This computer's copy of the log rests on the word of somebody who is not an owner.",
        )
        .remedy("run the command on a computer on which an owner has used the fleet")
    })?;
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
#[derive(Default)]
pub(super) struct Sent {
    /// The number of entries and parts that it has sent.
    pub(super) count: usize,
    /// The numbers and authors of the orders whose parts neither the relay nor this computer has.
    pub(super) incomplete: Vec<(u64, Name)>,
    /// The number from which the relay has every entry. None if this key may not add to its archive.
    complete_from: Option<u64>,
}

impl Sent {
    /// Whether the relay lacks archived entries or parts.
    pub(super) fn is_short(&self) -> bool {
        self.complete_from.is_some_and(|from| from > 0) || !self.incomplete.is_empty()
    }

    /// Asks the relay again for what it lacked, since it reads that from the sites. Returns whether it has got some.
    ///
    /// # Errors
    /// The relay cannot be reached, or the archive cannot be read.
    pub(super) async fn refresh(
        &mut self,
        fleet: &FleetSession<'_>,
        archive: &Archive,
    ) -> Result<bool, CliError> {
        let before = (self.complete_from, self.incomplete.len());
        if self.complete_from.is_some_and(|from| from > 0) {
            let view: FleetArchiveView =
                fleet.client.post(&fleet.path("/archive"), &FleetArchive { entries: Vec::new() }).await?;
            self.complete_from = Some(view.complete_from);
        }
        // The relay reads them in this order.
        while let Some((seq, _)) = self.incomplete.first() {
            if fleet.visible_parts(&archive.get(*seq)?).await?.is_none() {
                break;
            }
            self.incomplete.remove(0);
        }
        Ok(before != (self.complete_from, self.incomplete.len()))
    }

    /// Warns if the relay still lacks archived entries.
    pub(super) fn warn_of_gap(&self, ctx: &Ctx) {
        if let Some(from @ 1..) = self.complete_from {
            ctx.out.print_err(&format!(
                "The relay and this computer lack archived entries before entry {from}. The relay reads them from a site that keeps them, once that connects. If none does, run on a computer that has them: qb fleet repair
Otherwise a site that has been offline since before that entry must join again: qb fleet join SITE --again"
            ));
        }
    }
}

/// Sends the entries that the relay lacks, and the parts that this computer has. Parts of the relay's entries before number
/// `from` are skipped. `archive` belongs to the log of `fleet`.
///
/// # Errors
/// The relay cannot be reached or refuses an entry, or the archive or a file of parts cannot be read.
pub(super) async fn send_missing(
    fleet: &FleetSession<'_>,
    archive: &Archive,
    from: u64,
) -> Result<Sent, CliError> {
    let (length, mut sent) = (length(&fleet.client, &fleet.log).await?, Sent::default());
    if length < archive.complete_from() {
        let text = format!(
            "The relay's log ends before entry {length}, and this computer lacks archived entries after that."
        );
        return Err(CliError::refused(text).remedy(format!(
            "on a computer that has used the fleet since then: qb fleet repair\nor the relay's operator removes the fleet, and you repeat the command: qb-relay fleet remove {} --force",
            fleet.config.id
        )));
    }
    let stored = archive.orders_with_parts(now()).into_iter().filter(|seq| (from..length).contains(seq));
    let (archived, in_force): (Vec<u64>, Vec<u64>) = stored.partition(|seq| fleet.log.is_archived(*seq));
    for seq in in_force.into_iter().chain(length..=fleet.log.head().seq) {
        send_entry(fleet, archive, (seq, seq >= length), &mut sent).await?;
    }
    send_archive(fleet, archive, &mut sent).await?;
    // The relay takes parts only for an entry that it has.
    let complete_from = sent.complete_from.unwrap_or(u64::MAX);
    for seq in archived.into_iter().filter(|seq| *seq >= complete_from) {
        send_entry(fleet, archive, (seq, false), &mut sent).await?;
    }
    Ok(sent)
}

/// Sends an entry that is new to the relay, or one whose parts it lacks.
async fn send_entry(
    fleet: &FleetSession<'_>,
    archive: &Archive,
    (seq, is_new): (u64, bool),
    sent: &mut Sent,
) -> Result<(), CliError> {
    let signed = archive.get(seq)?;
    let needed = archive.needed_parts(&signed, now());
    if !is_new && (needed.is_none() || fleet.parts_of(&signed).await.is_ok()) {
        return Ok(());
    }
    // The relay takes a recent order only with its parts, even one that was withdrawn.
    let root = signed.order().filter(|order| order.expires_ms > now()).and_then(|order| order.parts);
    let file = root.map(|root| fleet.config.parts_file(&fleet.ctx.paths, &root)).filter(|file| file.exists());
    let parts = file
        .map(|file| Parts::parse(files::read_text(&file, LOG_BYTES)?.as_bytes()).map_err(refused))
        .transpose()?;
    if needed.is_some() && parts.is_none() {
        sent.incomplete.push((seq, signed.entry().by.clone()));
    }
    if is_new || parts.is_some() {
        fleet.send(signed.envelope(), parts.as_ref()).await?;
        sent.count += 1;
    }
    Ok(())
}

/// Sends the archived entries that the relay lacks, from the newest backwards, until it takes no more.
async fn send_archive(fleet: &FleetSession<'_>, archive: &Archive, sent: &mut Sent) -> Result<(), CliError> {
    let is_operator = |name: Name| fleet.log.people().roles(&name).iter().any(|it| it.role >= Role::Operator);
    if !fleet.author().is_ok_and(is_operator) {
        if fleet.log.complete_from() > 0 {
            fleet
                .ctx
                .out
                .hint("The relay's archive is not checked, because only an operator or owner may add to it.");
        }
        return Ok(());
    }
    let (path, mut piece) = (fleet.path("/archive"), FleetArchive { entries: Vec::new() });
    loop {
        let view: FleetArchiveView = match fleet.client.post(&path, &piece).await {
            // A relay of release 0.3 has no archive: it took every entry in turn.
            Err(error)
                if error.problem.as_ref().is_some_and(|it| it.status == 404) && piece.entries.is_empty() =>
            {
                sent.complete_from = Some(0);
                return Ok(());
            }
            answer => answer?,
        };
        let end = view.complete_from;
        if sent.complete_from.replace(end).is_some_and(|before| end >= before) {
            return Ok(());
        }
        sent.count += piece.entries.len();
        if end <= archive.complete_from() || end > fleet.log.head().seq + 1 {
            return Ok(());
        }
        if piece.entries.is_empty() {
            fleet.ctx.out.hint(&format!(
                "The relay serves the fleet, and now gets the archived entries before entry {end}."
            ));
        }
        piece.entries = archive_piece(archive, end)?;
    }
}

/// The envelopes before number `end` that fill one request.
fn archive_piece(archive: &Archive, end: u64) -> Result<Vec<String>, CliError> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for seq in (archive.complete_from()..end).rev() {
        let envelope = text(&archive.get(seq)?.to_bytes());
        bytes += envelope.len();
        entries.push(envelope);
        if bytes >= ARCHIVE_PIECE_BYTES {
            break;
        }
    }
    entries.reverse();
    Ok(entries)
}
