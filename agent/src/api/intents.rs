//! Intents at the API: accepts them, waits for their outcome, and shows their state.

use std::collections::BTreeSet;
use std::time::Duration;

use qb_model::action::Action;
use qb_model::board::Board;
use qb_model::chain::{AuditKind, AuditRecord};
use qb_model::document::TrustRecover;
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::judgement::proposals::Status;
use qb_model::outcome::Outcome;
use qb_model::plan::why;
use qb_model::sso::{Credential, LoginError};
use qb_model::state::{Applied, LiveIntent, Pending, SiteState};
use qb_model::{Digest, Millis, sentence};
use qb_portal::view::{ApprovalsView, IntentState, IntentView, Problem};
use tokio::time::Instant;

use crate::api::services::Services;
use crate::context::node::Node;
use crate::membership::founding::{self, FoundingError};
use crate::messages::{Propose, ProposeAnswer};
use crate::site::epochs;
use crate::site::records::{by_index, intent_in, intent_of};

/// How long a request waits until this node's own copy has what the leader applied.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Pause before an intent is submitted again that must wait for its time or for another intent.
const HELD_PAUSE: Duration = Duration::from_millis(300);
/// Shortest time to wait for an outcome.
const MIN_WAIT: Duration = Duration::from_secs(5);

/// The problem for an intent that the site rejects.
fn refused(code: String, detail: String, remedy: Option<String>) -> Problem {
    Problem { code, status: 403, title: "Refused by the site".into(), detail, remedy }
}

/// Submits an intent's envelope and waits for its outcome.
pub async fn submit(with: &Services, bytes: Vec<u8>, wait: Duration) -> Result<IntentView, Problem> {
    let node = &with.node;
    let parsed = Envelope::parse(&bytes).map_err(|e| {
        let remedy = Some("send what `qb` signs, unchanged".to_owned());
        Problem { status: 400, ..refused("envelope".into(), e.to_string(), remedy) }
    })?;
    if parsed.is_derived() {
        let text = "this intent is derived from a fleet order, which the site runs by itself".to_owned();
        return Err(refused("derived".into(), text, Some("qb fleet order list".into())));
    }
    let digest = parsed.digest();
    let action = Intent::parse(parsed.payload()).map(|intent| intent.action);
    let restores = matches!(action, Ok(Action::SiteRestore { .. }));
    if !node.site().founded() && !*node.admission.admitted.borrow() && !restores {
        founding::found_site(node, &with.proposer, &bytes).await.map_err(founding_problem)?;
        return of_digest(node, &node.site(), &node.board().clone(), &digest)
            .ok_or_else(|| Problem::internal("the founding intent has no record"));
    }
    match action {
        Ok(Action::SiteRecover { .. }) => {
            epochs::recover(&with.epochs, &bytes).await?;
            return Ok(new_epoch_view(node, &parsed, digest));
        }
        Ok(Action::SiteRestore { .. }) => {
            epochs::restore(&with.epochs, &bytes).await?;
            return Ok(new_epoch_view(node, &parsed, digest));
        }
        _ => {}
    }
    let mut until = Instant::now() + wait.max(MIN_WAIT);
    let mut revocation = matches!(action, Ok(Action::NodeRevoke { .. })).then(|| bytes.clone());
    let recovers = parsed.purpose() == Purpose::TrustRecover;
    let what = if recovers { Propose::Recover(bytes) } else { Propose::Intent(bytes) };
    // An order waits for the provider's new key only once.
    let mut before = Some(node.site());
    loop {
        if let Some(envelope) = &revocation
            && crate::cluster::successors::before_revocation(node, envelope).await
        {
            (revocation, until) = (None, until.max(Instant::now() + MIN_WAIT));
        }
        let left = until.saturating_duration_since(Instant::now());
        match with.proposer.submit(&what, left.max(Duration::from_millis(200))).await {
            ProposeAnswer::Applied(answer) => return applied(node, &parsed, &digest, &answer).await,
            ProposeAnswer::Held(why) if Instant::now() + HELD_PAUSE >= until => {
                return Ok(open(&parsed, digest, IntentState::Held, Some(why)));
            }
            ProposeAnswer::Held(_) => tokio::time::sleep(HELD_PAUSE).await,
            ProposeAnswer::Refused { code, text, remedy } => {
                if code == LoginError::UnknownKey.code()
                    && let (Some(credential), Some(before)) = (Credential::of(&parsed), before.take())
                    && with.sso_keys.await_key(&credential, &before).await
                {
                    until = until.max(Instant::now() + MIN_WAIT);
                    continue;
                }
                return Err(refused(code, text, remedy));
            }
            ProposeAnswer::Unknown => return Ok(open(&parsed, digest, IntentState::Unknown, None)),
            ProposeAnswer::Unavailable(why) => return Err(no_leader(&why)),
            ProposeAnswer::NotLeader(_) => return Err(no_leader("the site has no leader")),
        }
    }
}

/// The state of an intent that began an epoch. This node may still be in the previous one.
fn new_epoch_view(node: &Node, envelope: &Envelope, digest: Digest) -> IntentView {
    let state = node.site();
    let board = node.board().clone();
    of_digest(node, &state, &board, &digest).unwrap_or_else(|| {
        open(
            envelope,
            digest,
            IntentState::Unknown,
            Some("this node has not reached the new epoch of the site yet".into()),
        )
    })
}

fn no_leader(why: &str) -> Problem {
    Problem::unavailable(
        "the site",
        why,
        "send the same intent again when a majority of voters answers: qb site status",
    )
}

fn founding_problem(error: FoundingError) -> Problem {
    match error {
        FoundingError::Refused { code, text, remedy } => refused(code, text, remedy),
        FoundingError::Failed(why) => Problem::unavailable("founding", why, "run the same command again"),
    }
}

async fn applied(
    node: &Node,
    envelope: &Envelope,
    digest: &Digest,
    answer: &[u8],
) -> Result<IntentView, Problem> {
    let applied: Applied = postcard::from_bytes(answer).map_err(|e| {
        Problem::internal(&format!("cannot read the outcome: {}", qb_model::wire::describe(&e)))
    })?;
    match applied {
        Applied::Intent { outcome, index, .. } => {
            node.wait_state(CATCH_UP, |s| s.chain_head().0 >= index).await;
            let state = node.site();
            let board = node.board();
            // The record of a repeated intent may have left the state.
            let repeated = || {
                let Outcome::Duplicate { first, .. } = &outcome else { return None };
                let record = AuditRecord {
                    index,
                    log_time: Millis(0),
                    digest: *digest,
                    outcome: Some(Outcome::clone(first)),
                    kind: AuditKind::Intent,
                    body: envelope.to_bytes(),
                    head: Digest([0; 32]),
                };
                Some(IntentView { at: None, ..of_record(&state, &board, &record, node.site_now())? })
            };
            let mut view = of_digest(node, &state, &board, digest)
                .or_else(repeated)
                .ok_or_else(|| no_leader("this node has not caught up with the leader"))?;
            view.duplicate = matches!(outcome, Outcome::Duplicate { .. });
            Ok(view)
        }
        Applied::Unsigned(why) => Err(refused("unsigned".into(), why, Some("qb admin list".into()))),
        Applied::Ignored(why) => Err(Problem::unavailable("the site", why, "send the same intent again")),
        Applied::Done | Applied::Token { .. } => {
            Err(Problem::internal("the leader returned an unexpected result for the intent"))
        }
    }
}

/// The view of an intent without an outcome.
fn open(envelope: &Envelope, digest: Digest, state: IntentState, detail: Option<String>) -> IntentView {
    let remedy = Some(format!("qb intent show {digest}"));
    let mut view = IntentView { detail, remedy, ..IntentView::new(digest, state) };
    if let Ok(intent) = Intent::parse(envelope.payload()) {
        (view.id, view.by, view.action) = (intent.id, intent.by, intent.action.name().to_owned());
    }
    view
}

/// The state of an intent according to this node's copy.
pub fn of_digest(node: &Node, state: &SiteState, board: &Board, digest: &Digest) -> Option<IntentView> {
    let open = state.pending().get(digest);
    let index = open.map(|open| open.index).or_else(|| state.replay().get(digest).map(|e| e.index));
    let record = match index {
        Some(index) => by_index(state, index),
        None => state.audit().iter().rev().find(|r| r.digest == *digest).map(AsRef::as_ref),
    };
    let Some(record) = record else {
        return of_live(state, board, state.intents().get(digest)?, node.site_now());
    };
    let mut view = of_record(state, board, record, node.site_now())?;
    if let (Some(shown), Some(open)) = (&mut view.approvals, open) {
        shown.envelope = String::from_utf8(open.envelope.clone()).ok();
    }
    Some(view)
}

/// The latest intents, newest first. One that waited for signatures has several records and is listed once. Older ones
/// follow if they are unfinished or held.
pub fn latest(state: &SiteState, board: &Board, now: Millis, most: usize) -> Vec<IntentView> {
    let mut seen = BTreeSet::new();
    let records = state.audit().iter().rev().filter(|r| is_order(r.kind) && seen.insert(r.digest));
    let mut all = Vec::from_iter(records.filter_map(|r| of_record(state, board, r, now)).take(most));
    let open = state.intents().values().filter(|live| live.held || live.finished.is_none());
    let mut older = Vec::from_iter(open.filter(|live| !seen.contains(&live.cites.digest)));
    older.sort_by_key(|live| std::cmp::Reverse(live.cites.index));
    all.extend(older.into_iter().take(most).filter_map(|live| of_live(state, board, live, now)));
    all
}

/// The state of an intent that something still rests on, without its audit record.
fn of_live(state: &SiteState, board: &Board, live: &LiveIntent, now: Millis) -> Option<IntentView> {
    let record = AuditRecord {
        index: live.cites.index,
        log_time: live.at,
        digest: live.cites.digest,
        outcome: Some(Outcome::Accepted { generation: qb_model::Generation(0) }),
        kind: AuditKind::Intent,
        body: live.envelope.clone(),
        head: Digest([0; 32]),
    };
    // Only the record has the generation.
    Some(IntentView { generation: None, ..of_record(state, board, &record, now)? })
}

/// Whether people ordered what a record describes.
fn is_order(kind: AuditKind) -> bool {
    matches!(kind, AuditKind::Intent | AuditKind::Approval | AuditKind::Recovery)
}

/// The view of an intent whose signed bytes the site does not store any more.
fn without_body(state: &SiteState, view: IntentView) -> IntentView {
    let sentence = "an order whose text is no longer stored".to_owned();
    let view = IntentView { action: "unknown".to_owned(), sentence, ..view };
    match state.replay().get(&view.digest) {
        Some(known) => IntentView { id: known.id.clone(), by: known.admin.clone(), ..view },
        None => IntentView { by: "unknown".parse().expect("it is a name"), ..view },
    }
}

/// A sentence with the new owners, for a record by which recovery keys replaced them.
pub fn recovery_of(record: &AuditRecord) -> Option<String> {
    let envelope = Envelope::parse(&record.body).ok()?;
    let owners = TrustRecover::read(&envelope).ok()?.owners;
    let names: Vec<&str> = owners.iter().map(|owner| owner.admin.as_str()).collect();
    Some(format!("replace the owners by {}", names.join(", ")))
}

/// Who signed a pending intent, and who still can.
fn approvals(state: &SiteState, open: &Pending) -> ApprovalsView {
    ApprovalsView {
        have: open.have,
        need: open.need,
        by: state.approvals(open),
        missing: if open.is_queued() { Vec::new() } else { why::signing::missing(state, open) },
        ends: open.ends,
        envelope: None,
    }
}

/// The state of an intent by its audit record.
pub fn of_record(state: &SiteState, board: &Board, record: &AuditRecord, now: Millis) -> Option<IntentView> {
    if !is_order(record.kind) {
        return None;
    }
    let outcome = record.outcome.as_ref()?;
    let open = state.pending().get(&record.digest);
    let live = state.intents().get(&record.digest);
    let (place, reason) = match outcome {
        Outcome::Rejected(reason) => (IntentState::Rejected, Some(reason)),
        Outcome::Pending { .. } => (IntentState::Pending, None),
        _ if live.is_some_and(|l| l.finished.is_none()) => (IntentState::Doing, None),
        _ => (IntentState::Done, None),
    };
    let unsigned = open.filter(|open| !open.is_queued());
    let signed = unsigned.map(|open| format!("{} of {} admins signed", open.have, open.need));
    let queued = open.and_then(|_| state.queued().into_iter().find(|it| it.digest == record.digest));
    let mut view = IntentView {
        index: Some(record.index),
        generation: match outcome {
            Outcome::Accepted { generation } => Some(*generation),
            _ => None,
        },
        reason: reason.map(|r| r.code().to_owned()),
        detail: reason.map(ToString::to_string).or(signed),
        remedy: reason.and_then(qb_model::outcome::Reason::remedy),
        at: Some(record.log_time),
        waiting_on: match &queued {
            Some(queued) => Some(crate::site::queue::waiting_on(state, board, queued, now)),
            None => why::of_intent(state, board, &record.digest, now),
        },
        queued: place == IntentState::Pending && queued.is_some(),
        approvals: open.map(|open| approvals(state, open)),
        ..IntentView::new(record.digest, place)
    };
    if let Some(sentence) = recovery_of(record) {
        (view.action, view.sentence) = ("trust.recover".to_owned(), sentence);
        return Some(view);
    }
    let Some(intent) = intent_of(record).or_else(|| intent_in(&live?.envelope)) else {
        return record.body.is_empty().then(|| without_body(state, view));
    };
    if let Some(proposal) = state.proposals().get(&record.digest) {
        let status = proposal.status(state.trust(), now);
        view.detail = Some(format!("the proposal {status}"));
        view.remedy = (status == Status::Open).then(|| format!("qb intent approve {}", proposal.id));
    }
    view.sentence = sentence::of(&intent.action, state);
    (view.id, view.by, view.action) = (intent.id, intent.by, intent.action.name().to_owned());
    Some(view)
}
