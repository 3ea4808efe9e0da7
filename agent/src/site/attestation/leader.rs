//! The leader's side of attestation: collects the voters' signatures over the state, after changes and every
//! 30 s, and over each new set of voters.

use crate::site::attestation::Attestor;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use qb_model::NodeId;
use qb_model::alerts::Metric;
use qb_model::attest::{Ballot, CitedEnvelope, KeySignature, SignedBody, VoterSet};
use qb_model::board::Measure;
use qb_model::dsse::Purpose;
use qb_model::limits::VOTER_LINKS;
use qb_model::state::SiteState;
use qb_model::statement::Statement as _;
use tokio::time::Instant;

use super::shortcuts;
use super::voter::{REQUEST_DEADLINE, checkpoint, fetch_proof, members, signature};
use crate::context::events;
use crate::context::node::Node;
use crate::messages::{AttestAnswer, AttestRequest, LinkAnswer, LinkRequest, VoterChain, kind};
use crate::site::proposals::Proposer;

/// Shortest time between two checkpoints.
const SHORTEST: Duration = Duration::from_secs(1);
/// Longest time between two checkpoints of a site where nothing happens.
const IDLE: Duration = Duration::from_secs(30);
/// Pause after a failed round, and between two checks whether a checkpoint is due.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Shortest pause between two rounds, whatever happens.
const LEAST: Duration = Duration::from_millis(20);
/// Deadline of a voter's answer. The voter may first have to apply entries.
const DEADLINE: Duration = Duration::from_secs(3);
/// How long a new set with an odd number of voters must stay the same before it is signed.
const SETTLED_ODD: Duration = Duration::from_millis(300);
/// The same for an even number of voters. That is usually an intermediate step, which should not lengthen the
/// chain.
const SETTLED_EVEN: Duration = Duration::from_secs(60);
/// How many entries ahead of its own state the leader asks the voters to sign, in the order of its attempts.
/// While many entries are written, voters have already passed the leader's current state when the request
/// arrives.
const AHEAD: [u64; 3] = [0, 64, 512];
/// How long the leader waits until it has applied that index itself. If it takes longer, no more entries are
/// written.
const CATCH_UP: Duration = Duration::from_millis(300);

/// What the leader remembers between two rounds.
#[derive(Default)]
struct Memory {
    /// The term in which this node fetched the chains of the other voters.
    learned: Option<u64>,
    /// The last checkpoint: its index, the number of the voter set, and when it was completed.
    last: Option<(u64, u64, Instant)>,
    /// The current voters, if they are not those of the last signed set, and since when.
    new_voters: Option<(BTreeSet<NodeId>, Instant)>,
}

/// Collects signatures for as long as the agent runs. Does nothing while another node leads.
pub async fn run(attestor: Arc<Attestor>, proposer: Arc<Proposer>) {
    let Some(consensus) = attestor.node.consensus.get() else { return };
    let mut raft = consensus.metrics();
    let mut state = attestor.node.state.clone();
    let mut memory = Memory::default();
    loop {
        let round = async {
            if attestor.node.raft().is_leader() && attestor.node.site().founded() {
                run_round(&attestor, &mut memory).await;
                shortcuts::raise_level(&attestor, &proposer).await;
            } else {
                memory = Memory::default();
            }
        };
        tokio::select! {
            () = round => {}
            () = attestor.node.cancel.cancelled() => return,
        }
        let pause = async {
            if !raft.borrow_and_update().is_leader() {
                return raft.changed().await.is_ok();
            }
            // Changes in quick succession are signed together, at most twice a second, unless somebody waits
            // for signatures.
            tokio::time::sleep(LEAST).await;
            tokio::select! {
                () = tokio::time::sleep(RETRY_PAUSE) => {}
                () = attestor.store.hurried.notified() => return true,
            }
            tokio::select! {
                changed = state.changed() => changed.is_ok(),
                changed = raft.changed() => changed.is_ok(),
                () = attestor.node.next_round(RETRY_PAUSE) => true,
            }
        };
        tokio::select! {
            open = pause => if !open { return },
            () = attestor.node.cancel.cancelled() => return,
        }
    }
}

/// The leader's values for the alerts about proofs; none on other nodes.
pub fn measures(attestor: &Attestor) -> Vec<Measure> {
    if !attestor.node.raft().is_leader() {
        return Vec::new();
    }
    let used = attestor
        .store
        .length()
        .and_then(|(links, _)| Metric::VoterHistoryUsed.percent(links as u64, VOTER_LINKS as u64, ""));
    used.into_iter().chain(attestor.store.why().map(|why| Metric::ProofsFail.at(1, why))).collect()
}

/// Signs a new voter set and a checkpoint, if they are due.
async fn run_round(attestor: &Arc<Attestor>, memory: &mut Memory) {
    let raft = attestor.node.raft();
    if memory.learned != Some(raft.term) {
        let others = raft.voters.values().copied().filter(|v| *v != attestor.node.id());
        futures::future::join_all(others.map(|v| fetch_proof(attestor, v, false))).await;
        memory.learned = Some(raft.term);
    }
    if attestor.store.set().is_none()
        && let Err(why) = start_chain(attestor)
    {
        return attestor.store.record_reason(Some(why));
    }
    shortcuts::shorten(attestor);
    let linked = follow_members(attestor, memory).await;
    let Some(set) = attestor.store.set() else { return };
    let applied = attestor.node.site().applied();
    let due = match memory.last {
        None => true,
        Some((index, seq, at)) => {
            let shortest = at.elapsed() >= SHORTEST;
            let waited_for = index < attestor.store.awaited_index().min(applied);
            seq != set.seq || waited_for || (index != applied && shortest) || at.elapsed() >= IDLE
        }
    };
    if !due {
        return;
    }
    let mut why = String::new();
    for ahead in AHEAD {
        match collect_signatures(attestor, &set, ahead).await {
            Ok(index) => {
                memory.last = Some((index, set.seq, Instant::now()));
                return attestor.store.record_reason(linked.err());
            }
            Err(CheckpointError::Past) => {
                "entries are written faster than the voters can be asked to sign".clone_into(&mut why);
            }
            Err(CheckpointError::Longer(who)) => {
                // The next round continues with the longer chain.
                let fetched = fetch_proof(attestor, who, true).await;
                return attestor.store.record_reason(fetched.err());
            }
            Err(CheckpointError::Few(text)) => {
                why = text;
                break;
            }
        }
    }
    attestor.store.record_reason(Some(linked.err().map_or(why.clone(), |link| format!("{link}; {why}"))));
}

/// Starts the chain of voter sets with the founding intent in the state.
fn start_chain(attestor: &Attestor) -> Result<(), String> {
    let state = attestor.node.site();
    let first = state.audit().first().filter(|r| r.index == 1 && !r.body.is_empty()).map(|r| r.body.clone());
    let live = || state.intents().values().find(|i| i.cites.index == 1).map(|i| i.envelope.clone());
    // A later epoch begins with the node that an owner named, and can do without it.
    let later_epoch = || state.trust().root().map(|_| Vec::new());
    let founding =
        first.or_else(live).or_else(later_epoch).ok_or("the founding intent is not in the state any more")?;
    let chain = VoterChain { v: 1, founding, links: Vec::new(), roster: Vec::new() };
    attestor.store.adopt(chain, false).map(drop).map_err(|e| e.to_string())
}

/// The intents that authorized these nodes. They are taken from the state, or from `stored` if the state no
/// longer has them.
pub fn roster(state: &SiteState, nodes: &[NodeId], stored: &[CitedEnvelope]) -> Vec<CitedEnvelope> {
    let mut all: Vec<CitedEnvelope> = Vec::new();
    let mut add = |cited: CitedEnvelope| {
        if cited.index != 1 && all.iter().all(|c| c.index != cited.index) {
            all.push(cited);
        }
    };
    let mut missing = false;
    // The trust log proves the node with which the epoch began. Programs up to 0.1.0 refuse the intent by which a
    // restore let it in.
    let root = state.trust().root().map(|root| root.node);
    for node in nodes.iter().filter(|node| Some(**node) != root) {
        let cites = state.node(node).map(|n| n.authorized.digest);
        match cites.and_then(|digest| state.intents().get(&digest)) {
            Some(live) => add(CitedEnvelope {
                index: live.cites.index,
                log_time: live.at,
                envelope: live.envelope.clone(),
            }),
            None => missing = true,
        }
    }
    if missing {
        stored.iter().cloned().for_each(&mut add);
    }
    all.truncate(qb_model::limits::ATTESTED_INTENTS);
    all
}

/// If the voters have changed, lets the previous set sign the new one.
async fn follow_members(attestor: &Arc<Attestor>, memory: &mut Memory) -> Result<(), String> {
    let (Some(reached), Some(voters)) = (attestor.store.chain(), members(&attestor.node.raft())) else {
        return Ok(());
    };
    let set = &reached.set;
    if voters.iter().eq(&set.nodes) {
        memory.new_voters = None;
        return Ok(());
    }
    let since = match &memory.new_voters {
        Some((before, since)) if *before == voters => *since,
        _ => memory.new_voters.insert((voters.clone(), Instant::now())).1,
    };
    let settled = if voters.len() % 2 == 1 { SETTLED_ODD } else { SETTLED_EVEN };
    if since.elapsed() < settled {
        return Ok(());
    }
    let body = set.link_to(&voters).to_body();
    let mut signatures = Vec::new();
    let mut refusals = Vec::new();
    if set.nodes.contains(&attestor.node.id()) {
        signatures.push(signature(&attestor.node, Purpose::Voters, &body));
    }
    let others = set.nodes.iter().copied().filter(|v| *v != attestor.node.id());
    let asks = others.map(|to| {
        let request = LinkRequest { body: body.clone() };
        async move { (to, attestor.node.request::<_, LinkAnswer>(to, kind::LINK, &request, DEADLINE).await) }
    });
    for (who, answer) in futures::future::join_all(asks).await {
        match answer {
            Ok(LinkAnswer::Signed(sig)) => signatures.push(sig),
            Ok(LinkAnswer::Longer) => fetch_proof(attestor, who, true).await?,
            Ok(LinkAnswer::Refused(why)) => refusals.push(format!("{}: {why}", host(&attestor.node, &who))),
            Err(_) => refusals.push(format!("{} does not answer", host(&attestor.node, &who))),
        }
    }
    let mut link = SignedBody { body, signatures };
    let shortens = shortcuts::is_due(attestor, &reached);
    if shortens {
        shortcuts::countersign(attestor, &reached, &mut link).await;
    }
    let state = attestor.node.site();
    let nodes: Vec<NodeId> = voters.iter().copied().collect();
    let roster = roster(&state, &nodes, &reached.chain.roster);
    attestor.store.append(link, roster, shortens).map(drop).map_err(|e| {
        format!(
            "the voters changed, but the previous ones have not signed that: {e} ({})",
            refusals.join(", ")
        )
    })
}

/// The host name of a node, or the fingerprint of its key if the state does not know it.
fn host(node: &Node, id: &NodeId) -> String {
    let known = node.site().node(id).map(|n| n.host.to_string());
    known.unwrap_or_else(|| qb_model::words::fingerprint(&id.0))
}

/// Why a checkpoint was not completed.
enum CheckpointError {
    /// Voters had already applied later entries.
    Past,
    /// This voter has a longer chain of voter sets.
    Longer(NodeId),
    /// Too few voters signed. The reasons.
    Few(String),
}

/// Asks the voters to sign the state `ahead` entries after the current one. Returns the index that they
/// signed.
async fn collect_signatures(
    attestor: &Arc<Attestor>,
    set: &VoterSet,
    ahead: u64,
) -> Result<u64, CheckpointError> {
    let few = |why: &str| CheckpointError::Few(why.to_owned());
    let target = attestor.node.site().applied() + ahead;
    let mut request = AttestRequest {
        index: target,
        term: attestor.node.raft().term,
        at: events::now(),
        seq: set.seq,
        voters: set.digest,
        last: attestor.store.checkpoint(),
    };
    let others: Vec<NodeId> = set.nodes.iter().copied().filter(|v| *v != attestor.node.id()).collect();
    let asks: FuturesUnordered<_> =
        if ahead == 0 { FuturesUnordered::new() } else { request_signatures(attestor, &others, &request) };
    let state = match attestor.store.captures.at(target, || attestor.node.site(), CATCH_UP).await {
        Ok(state) => state,
        Err(_) => attestor.node.site(),
    };
    let on_target = state.applied() == target;
    request.index = state.applied();
    let own = checkpoint(state.clone(), &request).await;
    let own = own.ok_or_else(|| few("computing the hash of the state was interrupted"))?;
    attestor.store.signed(own.state_hash, state);
    // If the log ended before the target, the voters are asked to sign the current state instead.
    let mut asks =
        if ahead > 0 && on_target { asks } else { request_signatures(attestor, &others, &request) };
    let body = own.to_body();
    let mut signatures: Vec<KeySignature> = Vec::new();
    if set.nodes.contains(&attestor.node.id()) {
        signatures.push(signature(&attestor.node, Purpose::Checkpoint, &body));
    }
    let mut signed = SignedBody { body, signatures };
    let mut refusals = Vec::new();
    let mut past = false;
    loop {
        let ballot = Ballot::count(Purpose::Checkpoint, &signed, &set.nodes);
        if ballot.is_majority() {
            attestor.store.store_checkpoint(signed);
            return Ok(own.index);
        }
        let Some((who, answer)) = asks.next().await else {
            return Err(if past {
                CheckpointError::Past
            } else {
                CheckpointError::Few(format!("{ballot} ({})", refusals.join(", ")))
            });
        };
        match answer {
            Ok(AttestAnswer::Signed { state_hash, .. }) if state_hash != own.state_hash => {
                let host = host(&attestor.node, &who);
                tracing::error!(index = own.index, %host, "a voter has a different state at the same index");
                refusals.push(format!("{host} has a different state"));
            }
            Ok(AttestAnswer::Signed { sig, .. }) => signed.signatures.push(sig),
            Ok(AttestAnswer::Past(_)) => past = true,
            Ok(AttestAnswer::Longer) => return Err(CheckpointError::Longer(who)),
            Ok(AttestAnswer::Refused(why)) => refusals.push(format!("{}: {why}", host(&attestor.node, &who))),
            Err(_) => refusals.push(format!("{} does not answer", host(&attestor.node, &who))),
        }
    }
}

/// A request for a signature that waits for its answer.
type PendingAnswer<'a> =
    futures::future::BoxFuture<'a, (NodeId, Result<AttestAnswer, crate::context::node::RequestError>)>;

/// Sends the request to all these voters at the same time.
fn request_signatures<'a>(
    attestor: &'a Arc<Attestor>,
    others: &[NodeId],
    request: &AttestRequest,
) -> FuturesUnordered<PendingAnswer<'a>> {
    let one = |to: &NodeId| -> PendingAnswer<'a> {
        let (to, request) = (*to, request.clone());
        Box::pin(async move {
            (to, attestor.node.request(to, kind::ATTEST, &request, DEADLINE.max(REQUEST_DEADLINE)).await)
        })
    };
    others.iter().map(one).collect()
}
