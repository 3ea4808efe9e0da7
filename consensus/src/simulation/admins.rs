//! People at the doors: they sign, wait for the outcome, read, and some of them try what they may not.

use std::sync::Arc;
use std::time::Duration;

use qb_model::action::{Action, Role};
use qb_model::command::{Command, Found};
use qb_model::intent::Intent;
use qb_model::judge::Verdict;
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, FOUNDER_SEAT};
use qb_model::{Millis, RaftId};
use tokio::time::{Instant, sleep};

use super::invariants::Submitted;
use super::signing::{self, Draft, MALLORY, OLGA, OPAL, VERA, sign};
use super::world::{Process, World};
use super::{chance, duties};

/// How long somebody waits for an outcome.
const PATIENCE: Duration = Duration::from_secs(6);
const AGAIN: Duration = Duration::from_millis(40);
const HOUR: u64 = 3_600_000;

/// Two ways in which an intent is wrong besides who signed it.
const LATE: &str = "of another time";
const ELSEWHERE: &str = "for another site";

/// Founds the site on the first machine, and lets the others in.
pub(super) async fn found(world: &Arc<World>, machines: u8) {
    let first = signing::node_id(1);
    world.start(first).await;
    let Some(process) = world.process(&first) else { return };
    let founded = process.consensus.found(RaftId(FOUNDER_SEAT)).await;
    assert!(founded.is_ok(), "{founded:?}");
    let state = process.state.borrow().clone();
    let intent =
        Draft { by: OLGA, number: 0, state: &state, now: world.now(), action: signing::found(1) }.intent();
    let envelope = announce(world, OLGA, &intent, Submitted::default());
    let charter = world.charter.envelope().to_vec();
    while !process.state.borrow().founded() {
        let (charter, envelope) = (charter.clone(), envelope.clone());
        let command = Command::Found(Found { charter, envelope, at: world.now() });
        duties::propose(world, &process, command).await;
        sleep(AGAIN).await;
    }
    for n in 2..=machines {
        world.start(signing::node_id(n)).await;
    }
    let beginning = [
        signing::add(OPAL, Role::Operator),
        signing::add(VERA, Role::Viewer),
        signing::authorize(2..=machines),
    ];
    for (n, action) in beginning.into_iter().enumerate() {
        let applied = order(world, 1 + n as u64, action).await;
        let accepted = matches!(applied, Some(Applied::Intent { outcome: Outcome::Accepted { .. }, .. }));
        assert!(accepted, "{applied:?}");
    }
}

/// Signs an intent, and tells the invariants what it is.
fn announce(world: &World, by: (&str, u8), intent: &Intent, case: Submitted) -> Vec<u8> {
    let (envelope, digest) = sign(intent, by.1);
    let expires = intent.expires_ms;
    world.observe(|seen| seen.submitted(digest, Submitted { expires, ..case }));
    envelope
}

/// A door of the site: a node that is not in yet has nothing to show.
fn door(world: &World) -> Option<Process> {
    let doors: Vec<Process> = world.processes().into_iter().filter(|p| p.state.borrow().founded()).collect();
    chance::pick(&doors)
}

/// An owner's order, awaited.
async fn order(world: &World, number: u64, action: Action) -> Option<Applied> {
    let door = door(world)?;
    let state = door.state.borrow().clone();
    let revokes = matches!(action, Action::KeyRevoke { .. });
    let label = match &action {
        Action::NodeLabel { node, labels } => labels.first().map(|label| (*node, label.value.clone())),
        _ => None,
    };
    let intent = Draft { by: OLGA, number, state: &state, now: world.now(), action }.intent();
    let envelope = announce(world, OLGA, &intent, Submitted { revokes, label, ..Submitted::default() });
    submit(world, &envelope).await
}

/// As the agent does it: the leader judges, then proposes; again and again until there is an outcome.
pub(super) async fn submit(world: &World, envelope: &[u8]) -> Option<Applied> {
    let until = Instant::now() + PATIENCE;
    while Instant::now() < until {
        let all = world.processes();
        let leads = all.iter().filter(|p| p.consensus.metrics().borrow().is_leader()).cloned();
        if let Some(leader) = chance::pick(&leads.collect::<Vec<_>>()) {
            let asked = tokio::select! {
                biased;
                () = leader.over.cancelled() => None,
                answer = at_leader(world, &leader, envelope) => answer,
            };
            match asked {
                Some(Ok(applied)) => {
                    world.observe(|seen| seen.acknowledged(&leader.node, &applied));
                    return Some(applied);
                }
                Some(Err(Refused)) => return None,
                None => {}
            }
        }
        sleep(AGAIN).await;
    }
    None
}

/// Refused without a trace.
struct Refused;

async fn at_leader(world: &World, leader: &Process, envelope: &[u8]) -> Option<Result<Applied, Refused>> {
    let state = leader.state.borrow().clone();
    match state.judge_at(envelope, duties::site_time(world, leader, &state)) {
        Verdict::Refused(_) | Verdict::Hold { .. } | Verdict::Pending { .. } => Some(Err(Refused)),
        Verdict::Duplicate { digest, outcome, index } => {
            let outcome = Outcome::Duplicate { first: Box::new(outcome), index };
            Some(Ok(Applied::Intent { digest, outcome, index }))
        }
        Verdict::Pass(_) | Verdict::Rejected { .. } => {
            let answer = duties::propose(world, leader, Command::Intent(envelope.to_vec())).await?;
            postcard::from_bytes(&answer).ok().map(Ok)
        }
    }
}

/// Orders one thing after another. `first` sets the numbers of its intents apart.
pub(super) async fn write(world: Arc<World>, first: u64) {
    let mut sent: Vec<Vec<u8>> = Vec::new();
    for number in first..u64::MAX {
        sleep(chance::between(Duration::from_millis(20), Duration::from_millis(600))).await;
        let Some(door) = door(&world) else { continue };
        let state = door.state.borrow().clone();
        let Some(node) = chance::pick(&state.nodes().keys().copied().collect::<Vec<_>>()) else { continue };
        let (by, wrong) = match chance::below(20) {
            0 => (MALLORY, Some("signed by nobody whom the site knows")),
            1 => (VERA, Some("a viewer's")),
            2 => (OPAL, Some(LATE)),
            3 => (OPAL, Some(ELSEWHERE)),
            4 | 5 => {
                if let Some(old) = chance::pick(&sent) {
                    submit(&world, &old).await;
                }
                continue;
            }
            6 => (OLGA, None),
            _ => (OPAL, None),
        };
        let action = signing::label(node, number);
        let mut intent = Draft { by, number, state: &state, now: world.now(), action }.intent();
        if wrong == Some(LATE) {
            intent.issued_ms = Millis(intent.issued_ms.0 - 2 * HOUR);
            intent.expires_ms = Millis(intent.issued_ms.0 + HOUR);
        } else if wrong == Some(ELSEWHERE) {
            intent.site.0.0[0] ^= 1;
        }
        let (by_operator, label) = (by == OPAL, Some((node, number.to_string())));
        let case = Submitted { wrong, by_operator, label, ..Submitted::default() };
        let envelope = announce(&world, by, &intent, case);
        if wrong.is_some() && chance::one_in(2) {
            lie(&world, &envelope).await;
        } else {
            submit(&world, &envelope).await;
        }
        sent.push(envelope);
    }
}

/// Puts an envelope into the log as it is: a leader that lies judges nothing.
async fn lie(world: &World, envelope: &[u8]) {
    for process in world.processes() {
        duties::propose(world, &process, Command::Intent(envelope.to_vec())).await;
    }
}

/// Orders until something is accepted. Returns its place in the log.
pub(super) async fn last_order(world: &World, until: Duration) -> Option<u64> {
    for number in 990_000.. {
        if world.elapsed() >= until {
            break;
        }
        if label(world, number).await {
            return Some(world.observe(|seen| seen.newest_acknowledged()));
        }
        sleep(AGAIN).await;
    }
    None
}

/// An order that nothing speaks against. Returns whether it was accepted.
pub(super) async fn label(world: &World, number: u64) -> bool {
    let applied = order(world, number, signing::label(signing::node_id(1), number)).await;
    matches!(applied, Some(Applied::Intent { outcome: Outcome::Accepted { .. }, .. }))
}

/// Reads where somebody leads or thinks so.
pub(super) async fn read(world: Arc<World>) {
    loop {
        sleep(chance::between(Duration::from_millis(20), Duration::from_millis(400))).await;
        for process in world.processes() {
            if !process.consensus.metrics().borrow().is_leader() {
                continue;
            }
            let must_see = world.observe(|seen| seen.newest_acknowledged());
            let read = process.consensus.linearizable(Duration::from_secs(1));
            let Ok(Ok(index)) = tokio::time::timeout(Duration::from_secs(1), read).await else { continue };
            if !process.over.is_cancelled() {
                world.observe(|seen| seen.read(&process.node, must_see, index));
            }
        }
    }
}

/// An owner revokes the operator's key, sooner or later.
pub(super) async fn revoke(world: Arc<World>) {
    sleep(chance::between(Duration::from_secs(2), Duration::from_secs(30))).await;
    order(&world, 900_000, signing::revoke_key(OPAL)).await;
}
