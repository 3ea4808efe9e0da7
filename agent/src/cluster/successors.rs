//! Hands the secrets of targets and channels to the successors of machines that were revoked or replaced.
//!
//! A machine that has a secret seals it only to the successors that its own copy of the state yields, or will yield after a
//! revocation whose signature it has verified. No request names a recipient.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use qb_drivers::successors::{Destination, destinations, is_share, secret_id};
use qb_model::action::{Action, Holder};
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::judge::Verdict;
use qb_model::state::SiteState;
use qb_model::{Digest, Millis, NodeId};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::context::{events, files};
use crate::messages::kind;
use crate::monitor::board;

/// The folder, below the agent's state, of the secrets that this machine was handed. Each is sealed to its key.
const FOLDER: &str = "inherited";
/// The file, beside it, with the time since which this machine has an agent that knows successors, in milliseconds.
const SINCE: &str = "successors-since";
/// Most bytes of such a file.
const FILE_BYTES: u64 = 256 * 1024;
/// How often a machine looks for successors that lack a secret.
const INTERVAL: Duration = Duration::from_secs(2);
/// The same on a machine that has no secret.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a machine that is asked waits for its own state to show the order.
const CATCH_UP: Duration = Duration::from_secs(2);
/// Deadline for a successor to store a secret.
const DEADLINE: Duration = Duration::from_secs(4);
/// The longest that a revocation waits for a handover, so that a stolen machine cannot put it off.
const REVOCATION_WAITS: Duration = Duration::from_secs(6);
/// How long a machine keeps a secret although it is not a successor: the revocation that makes it one may be on its way.
const GRACE: Duration = Duration::from_secs(3_600);

fn path(node: &Node, id: &Digest) -> PathBuf {
    node.config.state.join(FOLDER).join(id.to_string())
}

/// The secret for an address, from the signed order or as it was handed over. None if this machine has neither.
pub fn open(node: &Node, url: &str, holders: &[Holder]) -> Option<Zeroizing<String>> {
    if is_share(url) {
        return Some(Zeroizing::default());
    }
    let signed = holders.iter().find(|holder| holder.node == node.id() && !holder.sealed.is_empty());
    let holder = signed.cloned().or_else(|| {
        let bytes = files::read_bounded(&path(node, &secret_id(url, holders)), FILE_BYTES).ok()??;
        serde_json::from_slice(&bytes).ok()
    })?;
    qb_backup::open_secret(node.enrolment.site, url, &holder, &node.identity.seed)
}

/// The targets and channels that this machine should have taken over, and has no secret of.
pub fn measure(node: &Node) -> Vec<Measure> {
    let state = node.site();
    let lacks = |it: &Destination<'_>| {
        state.successors(it.signed, None).contains(&node.id()) && open(node, it.url, it.signed).is_none()
    };
    let measure = |it: Destination<'_>| {
        let (host, noun) = (node.facts().host, it.noun());
        let text = format!("{}: no machine has handed its secret to {host}: add the {noun} again", it.name);
        if it.is_target { Metric::TargetFailed } else { Metric::ChannelFailed }.at(1, text)
    };
    destinations(&state).into_iter().filter(lacks).map(measure).collect()
}

/// The successors whose agents are too old to take over. They answer, and do nothing.
pub async fn outdated(node: &Node, signed: &[Holder]) -> Vec<NodeId> {
    let mut successors = node.site().successors(signed, None);
    successors.retain(|other| *other != node.id());
    if !successors.is_empty() {
        let board = board::latest(node).await;
        successors.retain(|other| board.is_too_old_to_succeed(other));
    }
    successors
}

fn since(node: &Node) -> Option<Millis> {
    files::read_text(&node.config.state.join(SINCE), FILE_BYTES).ok()??.trim().parse().ok().map(Millis)
}

/// Fails if one of the machines left before this one was upgraded: the plan of that time named no successor. A machine that
/// has inherited the secret relies on the one that gave it.
fn check_in_time(node: &Node, state: &SiteState, it: &Destination<'_>) -> Result<(), String> {
    let left = it.signed.iter().filter_map(|holder| state.succeeded_since(&holder.node)).min();
    let is_original = it.is_sealed_to(&node.id()) && !is_share(it.url);
    if is_original && left.is_some_and(|left| since(node).is_none_or(|since| left < since)) {
        let (noun, name) = (it.noun(), it.name);
        return Err(format!(
            "the secret of {noun} {name} is not handed over, since one of its machines left before this one was upgraded: add the {noun} again"
        ));
    }
    Ok(())
}

/// Seals a secret to a successor, and has it stored there. Does nothing on a machine that lacks it.
async fn give(node: &Node, it: &Destination<'_>, to: NodeId) -> Result<(), String> {
    let Some(secret) = open(node, it.url, it.signed).filter(|_| to != node.id()) else { return Ok(()) };
    let sealed =
        qb_backup::seal_secret(node.enrolment.site, it.url, to, &secret).map_err(|e| e.to_string())?;
    let stored: Result<(), _> = node.request(to, kind::INHERIT, &(it.id(), sealed), DEADLINE).await;
    stored.map_err(|error| format!("cannot hand over the secret of {} {}: {error}", it.noun(), it.name))
}

/// Stores a secret that another machine hands over.
///
/// # Errors
/// That machine does not hold the secret, or the disk cannot be written.
pub async fn receive(node: &Node, from: NodeId, (id, sealed): (Digest, Holder)) -> Result<(), String> {
    let source = |state: &SiteState| {
        let it = destinations(state).into_iter().find(|it| it.id() == id)?;
        // A former successor may have the only copy. Who that was is not recorded, so any machine that could be one counts.
        let may_have_been = state.node(&from).is_some_and(|record| record.may_vote && !record.probation)
            && state.successors(it.signed, None).contains(&node.id());
        (may_have_been || state.holders(it.signed).contains(&from))
            .then(|| (it.url.to_owned(), it.is_sealed_to(&from)))
    };
    node.wait_state(CATCH_UP, |state| source(state).is_some()).await;
    let (url, is_original) = source(&node.site()).ok_or("the sender does not hold this secret")?;
    qb_backup::open_secret(node.enrolment.site, &url, &sealed, &node.identity.seed)
        .ok_or("the secret is not sealed to this machine")?;
    let (folder, file) = (node.config.state.join(FOLDER), path(node, &id));
    // Only a machine that the order names replaces a secret, such as a false one from a stolen machine.
    if !is_original && files::mark(&file).is_some() {
        return Ok(());
    }
    let write = move || {
        files::make_dir(&folder)?;
        anyhow::Ok(files::write_atomic(&file, &serde_json::to_vec(&sealed)?, 0o600)?)
    };
    tokio::task::spawn_blocking(write).await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

/// The member that an envelope revokes, and whether it gets a successor, if the site would accept it now.
fn revoked_by(node: &Node, state: &SiteState, envelope: &[u8]) -> Option<(NodeId, bool)> {
    let Verdict::Pass(verified) = state.judge_at(envelope, node.site_now()) else { return None };
    let Action::NodeRevoke { node: leaving, .. } = verified.intent().action else { return None };
    state.preview(verified.intent()).is_ok().then_some((leaving, verified.intent().allows_successor()))
}

/// Hands this machine's secrets to those that are successors once a signed revocation is applied.
///
/// # Errors
/// The envelope is no valid revocation, or a successor does not answer.
pub async fn hand_over(node: &Node, envelope: Vec<u8>) -> Result<(), String> {
    node.wait_state(CATCH_UP, |state| revoked_by(node, state, &envelope).is_some()).await;
    let state = node.site();
    let (leaving, is_allowed) =
        revoked_by(node, &state, &envelope).ok_or("the request has no valid revocation")?;
    let (all, mut gifts, mut result) = (destinations(&state), Vec::new(), Ok(()));
    for it in &all {
        let holders = state.holders(it.signed);
        let is_succeeded = holders.contains(&leaving) && (is_allowed || !it.is_sealed_to(&leaving));
        if !is_succeeded || !holders.contains(&node.id()) {
            continue;
        }
        match check_in_time(node, &state, it) {
            Ok(()) => gifts
                .extend(state.successors(it.signed, Some(&leaving)).into_iter().map(|to| give(node, it, to))),
            refused => result = refused,
        }
    }
    join_all(gifts).await.into_iter().fold(result, Result::and)
}

/// Before a door submits a revocation: has secrets handed over that no machine could hand over afterwards. A failure does not
/// stop the revocation. Returns false if the envelope is no revocation that the site would accept yet.
pub async fn before_revocation(node: &Node, envelope: &[u8]) -> bool {
    let state = node.site();
    let Some((leaving, _)) = revoked_by(node, &state, envelope) else { return false };
    let all = destinations(&state);
    if all.iter().all(|it| !state.holders(it.signed).contains(&leaving)) {
        return true;
    }
    let (board, now, connected) = (board::latest(node).await, node.site_now(), node.connected());
    let answers =
        |other: &NodeId| *other == node.id() || board.answers(other, now) || connected.contains(other);
    let asked: BTreeSet<NodeId> =
        all.iter().flat_map(|it| it.must_hand_over(&state, &leaving, &answers)).collect();
    let ask = |holder: NodeId| async move {
        match holder == node.id() {
            true => hand_over(node, envelope.to_vec()).await,
            false => node
                .request(holder, kind::HAND_OVER, &envelope.to_vec(), REVOCATION_WAITS)
                .await
                .map_err(|e| e.to_string()),
        }
    };
    for why in join_all(Vec::from_iter(asked.into_iter().map(ask))).await.into_iter().filter_map(Result::err)
    {
        let host = state.node(&leaving).map(|record| record.host.as_str()).unwrap_or_default();
        let text = clean_line(&format!("is revoked before its successor has all its secrets: {why}"));
        tracing::warn!("{host} {text}");
        node.events.publish(events::now(), "node", host, text);
    }
    true
}

/// Gives successors the secrets that this machine has, and deletes those that it no longer needs.
pub async fn run(node: Arc<Node>) {
    let folder = node.config.state.join(FOLDER);
    let (mut given, mut unneeded) = (BTreeSet::new(), BTreeMap::<String, Instant>::new());
    let (started, mut is_dated) = (node.site_now().0.to_string(), since(&node).is_some());
    let mut pause = INTERVAL;
    while node.cancel.run_until_cancelled(node.next_round(pause)).await.is_some() {
        if !is_dated && node.site().node(&node.id()).is_some() {
            let (file, started) = (node.config.state.join(SINCE), started.clone());
            let write = move || files::write_atomic(&file, started.as_bytes(), 0o600).is_ok();
            is_dated = tokio::task::spawn_blocking(write).await.unwrap_or(false);
        }
        let (state, mut stored) = (node.site(), files::names(&folder).ok().flatten().unwrap_or_default());
        let mut own = destinations(&state);
        own.retain(|it| {
            it.is_sealed_to(&node.id()) && state.node(&node.id()).is_some()
                || !stored.is_empty() && stored.contains(&it.id().to_string())
        });
        pause = if is_dated && own.is_empty() && stored.is_empty() { IDLE_INTERVAL } else { INTERVAL };
        let mut due = Vec::new();
        for it in own.iter().filter(|it| !is_share(it.url)) {
            due.extend(state.successors(it.signed, None).into_iter().map(|to| (it, (it.id(), to))));
        }
        given.retain(|done| due.iter().any(|(_, gift)| gift == done));
        for (it, gift) in due {
            if given.contains(&gift) {
                continue;
            }
            if let Err(why) = check_in_time(&node, &state, it) {
                tracing::warn!("{why}");
                given.insert(gift);
                continue;
            }
            match node.cancel.run_until_cancelled(give(&node, it, gift.1)).await {
                Some(Ok(())) => drop(given.insert(gift)),
                Some(Err(why)) => tracing::debug!("{why}"),
                None => return,
            }
        }
        // A former successor keeps a secret until the present ones have it.
        own.retain(|it| {
            let lacks = |to: NodeId| !is_share(it.url) && !given.contains(&(it.id(), to));
            let holders = state.holders(it.signed);
            holders.is_empty()
                || holders.contains(&node.id())
                || holders.into_iter().any(|to| !it.is_sealed_to(&to) && lacks(to))
        });
        // A machine that has just started, or has no majority, may not know the site's state yet.
        stored
            .retain(|name| node.raft().leader.is_some() && own.iter().all(|it| it.id().to_string() != *name));
        unneeded.retain(|name, _| stored.contains(name));
        for name in stored {
            if unneeded.entry(name.clone()).or_insert_with(Instant::now).elapsed() >= GRACE
                && let Err(error) = files::remove(&folder.join(name))
            {
                tracing::warn!("cannot delete a secret that this machine no longer needs: {error}");
            }
        }
    }
}
