//! Appends entries to a fleet log, and keeps those that wait for approvals.

use std::sync::Arc;

use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::StatusCode;
use qb_model::action::Role;
use qb_model::fleet::entry::{Body, Change, FleetError, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::limits::ISSUED_AHEAD_MS;
use qb_model::{Digest, Millis, Name, PublicKey};
use qb_portal::Answer;
use qb_portal::error::code;
use qb_portal::fleet_move::{destination, moved_to};
use qb_portal::view::{FleetAppend, FleetPendingView, Problem};
use serde::de::DeserializeOwned;

use super::register::read_body;
use crate::clock::now;
use crate::fleet::LiveFleet;
use crate::limiter::{Slot, over_quota};
use crate::limits::{
    FLEET_ARCHIVE_FACTOR, FLEET_RESERVE_MIB, FLEET_SMALL_BYTES, FLEET_UPLOAD_BYTES, FLEET_UPLOADS,
    FLEET_UPLOADS_ORG, PENDING_AUTHOR,
};
use crate::relay::Relay;
use crate::store::NewEntry;

/// How often signatures are merged again while other approvers store theirs.
const MERGE_ATTEMPTS: usize = 16;

/// JSON that this program wrote, as text.
pub(super) fn text(json: &[u8]) -> String {
    String::from_utf8_lossy(json).into_owned()
}

/// The response to an entry that cannot be appended.
pub(super) fn refusal(why: &FleetError) -> Problem {
    let detail = format!("The relay refuses the entry: {why}.");
    let remedy = match why {
        FleetError::Conflict { .. } => {
            let remedy = "read the log again, and sign for its new head";
            return Problem::new(code::FLEET_HEAD, StatusCode::CONFLICT, "Conflict", detail, remedy);
        }
        FleetError::Refused(reason) => reason.remedy(),
        _ => None,
    };
    Problem::refused(code::FLEET_ENTRY, detail, remedy.unwrap_or_else(|| "qb fleet audit".to_owned()))
}

/// Reads a JSON body of at most `limit` bytes.
pub(super) async fn read_json<T: DeserializeOwned>(request: Request, limit: usize) -> Answer<T> {
    let body = read_body(request, "The body", limit).await?;
    serde_json::from_slice(&body)
        .map_err(|e| Problem::malformed("The body", e, "GET /v1/openapi.json has the schema"))
}

/// Reads a body that may be large. A small one needs no place among the uploads, so slow uploads keep no removal out.
pub(super) async fn read_upload<T: DeserializeOwned>(
    relay: &Relay,
    fleet: &LiveFleet,
    request: Request,
) -> Answer<(T, Option<Slot<Name>>)> {
    let is_large = request.body().size_hint().upper().is_none_or(|bytes| bytes > FLEET_SMALL_BYTES as u64);
    let slot = is_large
        .then(|| relay.limiters.fleet_uploads.reserve(fleet.org.clone(), FLEET_UPLOADS_ORG, FLEET_UPLOADS));
    let slot =
        slot.transpose().map_err(|_| Problem::busy("uploads of large fleet orders", FLEET_UPLOADS_ORG))?;
    Ok((read_json(request, FLEET_UPLOAD_BYTES).await?, slot))
}

/// Appends the entry of a request. If the log has it already, only parts that the relay lacks are stored.
pub(super) async fn append(
    relay: &Arc<Relay>,
    fleet: &LiveFleet,
    by: PublicKey,
    request: Request,
) -> Answer<()> {
    let (FleetAppend { entry, parts }, _slot) = read_upload(relay, fleet, request).await?;
    let signed = SignedEntry::parse(entry.as_bytes()).map_err(|why| refusal(&why))?;
    let (log, head) = (fleet.log(), signed.head());
    if fleet.has_entry(&relay.store, &log, &head).await? {
        if let Some(parts) = parts {
            add_parts(relay, fleet, &signed, parts).await?;
        }
        return Ok(());
    }
    let is_repair = is_repair(relay, fleet, &signed);
    let at = if is_repair { signed.entry().issued_ms } else { Millis(now()) };
    log.check_new(entry.as_bytes(), at).map_err(|why| refusal(&why))?;
    check_not_moved(relay, &log, &signed)?;
    let is_owner = log.people().signatory(&by, Millis(now())).is_some_and(|who| who.role == Role::Owner);
    if is_repair && !is_owner && log.people().has_expired_signer(&signed, Millis(now())) {
        let detail = "The entry is old, and a key that signed it has expired since.";
        return Err(Problem::refused(
            code::FLEET_ENTRY,
            detail,
            "ask an owner to send it: qb fleet repair --file LOG",
        ));
    }
    // Sites wait for missing parts, so only an owner may leave them out, of an entry that is old or that others have signed.
    let is_own = signed.envelope().key_ids().any(|id| id.key == by);
    if parts.is_none() && !(is_owner && (is_repair || !is_own)) {
        require_parts(relay, fleet, &signed).await?;
    }
    let new = prepare(relay, fleet, &log, &signed, (parts, Room::InForce)).await?;
    relay.store.append_entry(head.seq, new).await?;
    relay.fleet_changed(fleet.id).await?;
    if !fleet.log().contains(&head) {
        return Err(refusal(&FleetError::Conflict { head: fleet.log().head().seq }));
    }
    tracing::info!(fleet = %fleet.id, seq = head.seq, "an entry was appended to the fleet log");
    unregister_unlisted(relay, fleet, &log, &signed.entry().body).await
}

/// Verifies and stores the parts of an entry that is in the log.
pub(crate) async fn add_parts(
    relay: &Relay,
    fleet: &LiveFleet,
    signed: &SignedEntry,
    parts: String,
) -> Answer<()> {
    let log = fleet.log();
    let room = if log.is_archived(signed.entry().seq) { Room::Archive } else { Room::InForce };
    let new = prepare(relay, fleet, &log, signed, (Some(parts), room)).await?;
    relay.store.add_parts(new, room == Room::Archive).await?;
    fleet.wake_sites();
    Ok(())
}

/// Refuses an entry after the order that moved the fleet away, since it would fork the log. That order can be withdrawn or
/// replaced, in case the other relay never served.
fn check_not_moved(relay: &Relay, log: &FleetLog, next: &SignedEntry) -> Answer<()> {
    let Some((url, key)) = moved_to(log).filter(|(_, key)| *key != relay.public) else { return Ok(()) };
    let withdraws = matches!(next.entry().body, Body::Withdraw { order } if order == log.head().seq);
    if withdraws || destination(log, next).is_some() {
        return Ok(());
    }
    Err(Problem::refused(
        code::FLEET_ENTRY,
        format!("The fleet has moved to the relay {url}."),
        format!("qb fleet use {} --relay {url} --relay-key {key}", log.id()),
    ))
}

/// Removes the sites that an entry took off the list `before` and that never started, such as one whose machines were
/// lost. Only that list had registered them, and a thief could otherwise start one and receive the log.
async fn unregister_unlisted(
    relay: &Arc<Relay>,
    fleet: &LiveFleet,
    before: &FleetLog,
    body: &Body,
) -> Answer<()> {
    let Body::Sites { remove, .. } = body else { return Ok(()) };
    for id in remove {
        let listing = relay.fleets.matching(|one| one.org == fleet.org && one.log().sites().contains_key(id));
        let site = relay.site(id).filter(|site| site.awaits_machines() && *site.scope().org() == fleet.org);
        if let Some(site) = site.filter(|_| listing.is_empty() && before.sites().contains_key(id)) {
            relay.remove_site(site).await?;
        }
        if relay.site(id).is_none() && !fleet.log().sites().contains_key(id) {
            relay.store.forget_removal(fleet.id, *id).await?;
        }
    }
    Ok(())
}

/// Whether an entry may be appended although it is old, as after the relay was restored from a backup.
///
/// Recovery keys are judged by the times in entries, so a thief could gain by backdating. Such an entry must already be
/// in the trust logs of half of the sites that were registered at its time: a thief can add sites, but not old ones.
fn is_repair(relay: &Relay, fleet: &LiveFleet, signed: &SignedEntry) -> bool {
    let entry = signed.entry();
    if Millis(now()).since(entry.issued_ms) <= ISSUED_AHEAD_MS {
        return false;
    }
    if !matches!(entry.body, Body::Recover { .. } | Body::People(Change::Recovery { .. })) {
        return true;
    }
    let (mut with, mut without) = (0_usize, 0_usize);
    for site in relay
        .all_sites()
        .iter()
        .filter(|site| relay.fleets.of_site(site).is_some_and(|own| own.id == fleet.id))
    {
        if site.revision().is_none_or(|revision| revision.made > entry.issued_ms.0) {
            continue;
        }
        let verified = site.verified();
        let people = verified.trust.fleet().and_then(|membership| membership.people.as_ref());
        *if people.is_some_and(|people| people.contains(&signed.digest())) {
            &mut with
        } else {
            &mut without
        } += 1;
    }
    with > 0 && with >= without
}

fn wrong_parts() -> Problem {
    let detail = "The order's parts are missing, or do not match the root that it names.";
    Problem::refused(code::FLEET_ENTRY, detail, "ask its author to run the command again")
}

/// Refuses an order whose parts the relay lacks: its sites would wait for them.
async fn require_parts(relay: &Relay, fleet: &LiveFleet, signed: &SignedEntry) -> Answer<()> {
    let Some(root) = signed.order().and_then(|order| order.parts) else { return Ok(()) };
    fleet.parts(&relay.store, root).await?.map(drop).ok_or_else(wrong_parts)
}

/// What new bytes of a fleet count as.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    InForce,
    Archive,
}

/// Refuses `added` bytes if a fleet's entries in force and their parts would then take more than `allowed_mib`, or with the
/// archive [`FLEET_ARCHIVE_FACTOR`] times as much.
pub(super) async fn check_quota(
    relay: &Relay,
    fleet: &LiveFleet,
    (added, room): (usize, Room),
    allowed_mib: u64,
) -> Answer<()> {
    let total = relay.store.fleet_bytes(fleet.id).await? + added as u64;
    let live = match room {
        Room::InForce => total.saturating_sub(relay.store.archived_bytes(fleet.id).await?),
        Room::Archive => 0,
    };
    let needed_mib = live.max(total / FLEET_ARCHIVE_FACTOR).div_ceil(1 << 20);
    if needed_mib <= allowed_mib {
        if needed_mib > allowed_mib - allowed_mib / 5 {
            tracing::warn!(fleet = %fleet.name, needed_mib, allowed_mib, "the fleet's log is nearly full; raise fleet_mib");
        }
        return Ok(());
    }
    let quota = usize::try_from(relay.settings().quota(&fleet.org).fleet_mib).unwrap_or(usize::MAX);
    let mut problem = over_quota(&fleet.org, "MiB for a fleet log", quota);
    problem.remedy = Some("ask the relay's operator to raise fleet_mib".to_owned());
    Err(problem)
}

/// How many percent of `fleet_mib` a fleet uses, by its entries in force or by its archive, whichever is fuller. None while the
/// database fails, so that fleets can still be listed.
pub(super) async fn quota_used(relay: &Relay, fleet: &LiveFleet) -> Option<usize> {
    let total = relay.store.fleet_bytes(fleet.id).await.ok()?;
    let live = total.saturating_sub(relay.store.archived_bytes(fleet.id).await.ok()?);
    let allowed = relay.settings().quota(&fleet.org).fleet_mib.saturating_mul(1 << 20);
    let used = live.max(total / FLEET_ARCHIVE_FACTOR).saturating_mul(100).checked_div(allowed);
    usize::try_from(used.unwrap_or(100)).ok()
}

/// Checks the quota and the parts of a verified entry, and returns what is stored.
async fn prepare(
    relay: &Relay,
    fleet: &LiveFleet,
    log: &FleetLog,
    signed: &SignedEntry,
    (parts, room): (Option<String>, Room),
) -> Answer<NewEntry> {
    let envelope = log.people().without_padding(signed).to_bytes();
    let quota = relay.settings().quota(&fleet.org).fleet_mib;
    let allowed_mib = match &signed.entry().body {
        // The fleet's own rules bound these, and a full log must not keep a removal or a lock out.
        Body::Recover { .. }
        | Body::People(
            Change::Remove { .. } | Change::KeyRevoke { .. } | Change::Portal { trusted: false },
        ) => u64::MAX,
        Body::People(_) | Body::Pause { .. } | Body::Withdraw { .. } => {
            quota.saturating_add(FLEET_RESERVE_MIB)
        }
        _ => quota,
    };
    let bytes = envelope.len() + parts.as_ref().map_or(0, String::len);
    check_quota(relay, fleet, (bytes, room), allowed_mib).await?;
    let mut new = NewEntry { fleet: fleet.id, proposal: signed.proposal(), envelope, parts: None };
    if let Some(parts) = parts {
        let hash = move || Parts::parse(parts.as_bytes()).map(|parsed| (parsed.root(), parsed.to_bytes()));
        let hashed =
            tokio::task::spawn_blocking(hash).await.map_err(|_| Problem::internal("Verifying the parts"))?;
        let (root, bytes) = hashed.map_err(|why| refusal(&why))?;
        if signed.order().and_then(|order| order.parts) != Some(root) {
            return Err(wrong_parts());
        }
        new.parts = Some((root, bytes));
    }
    Ok(new)
}

pub(super) fn pending_view(signed: &SignedEntry) -> FleetPendingView {
    FleetPendingView { id: signed.proposal(), entry: text(&signed.to_bytes()) }
}

/// The entries that wait for approvals. Those that can no longer be approved are deleted.
pub(super) async fn pending(relay: &Relay, fleet: &LiveFleet) -> Answer<Vec<SignedEntry>> {
    let mut open = Vec::new();
    for (id, envelope) in relay.store.pending_entries(fleet.id).await? {
        match fleet.log().check_proposal(&envelope, Millis(now())).and_then(|_| SignedEntry::parse(&envelope))
        {
            Ok(signed) => open.push(signed),
            // An instance with a newer log or of a later release has stored it.
            Err(FleetError::Conflict { .. } | FleetError::Malformed(_)) => {}
            Err(_) => relay.store.discard_pending(fleet.id, id).await?,
        }
    }
    Ok(open)
}

/// Stores the entry of a request for other signers, together with the signatures that it has collected so far.
pub(super) async fn propose(relay: &Relay, fleet: &LiveFleet, request: Request) -> Answer<FleetPendingView> {
    let (FleetAppend { entry, mut parts }, _slot) = read_upload(relay, fleet, request).await?;
    let log = fleet.log();
    log.check_proposal(entry.as_bytes(), Millis(now())).map_err(|why| refusal(&why))?;
    let signed = SignedEntry::parse(entry.as_bytes()).map_err(|why| refusal(&why))?;
    if parts.is_none() {
        require_parts(relay, fleet, &signed).await?;
    }
    // Recovery keys sign under any name, so recoveries have their own room.
    let author = |one: &SignedEntry| {
        (!matches!(one.entry().body, Body::Recover { .. })).then(|| one.entry().by.clone())
    };
    for _ in 0..MERGE_ATTEMPTS {
        let open = pending(relay, fleet).await?;
        let stored = open.iter().find(|other| other.digest() == signed.digest());
        let mut merged = log.people().without_padding(&signed);
        if let Some(stored) = stored {
            merged.merge(stored.envelope()).map_err(|_| Problem::internal("Merging the signatures"))?;
        } else if open.iter().filter(|other| author(other) == author(&signed)).count() >= PENDING_AUTHOR {
            let detail =
                format!("{PENDING_AUTHOR} entries of {} already wait for approvals.", signed.entry().by);
            return Err(Problem::refused(code::FLEET_ENTRY, detail, "qb fleet approve"));
        }
        let merged = SignedEntry::from_envelope(merged).map_err(|why| refusal(&why))?;
        let new = prepare(relay, fleet, &log, &merged, (parts.take(), Room::InForce)).await?;
        if relay.store.put_pending(new, stored.map(SignedEntry::to_bytes).unwrap_or_default()).await? {
            return Ok(pending_view(&merged));
        }
    }
    Err(Problem::busy("simultaneous approvals", MERGE_ATTEMPTS))
}

/// Deletes a waiting entry of this key's person. Others may not, or a thief could discard their own removal.
pub(super) async fn discard(relay: &Relay, fleet: &LiveFleet, by: PublicKey, id: Digest) -> Answer<()> {
    let open = pending(relay, fleet).await?;
    let unknown = || Problem::not_found::<&str>("waiting entry", &id.to_string(), &[], "qb fleet approve");
    let entry = open.iter().find(|signed| signed.proposal() == id).ok_or_else(unknown)?.entry();
    let may = match fleet.person(&by) {
        person if matches!(entry.body, Body::Recover { .. }) => person.is_none(),
        person => person.is_some_and(|who| who.admin == entry.by),
    };
    if !may {
        let detail = "Only its author can discard an entry that waits for approvals.";
        return Err(Problem::new(
            code::ROLE,
            StatusCode::FORBIDDEN,
            "Refused",
            detail,
            "leave it unapproved until it expires",
        ));
    }
    Ok(relay.store.discard_pending(fleet.id, id).await?)
}
