//! The side that knocks: a machine asks at every seed address until it is admitted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use qb_mesh::KnockStream;
use qb_model::dsse::Purpose;
use qb_model::statement::{Knock, SignedBytes, Statement as _};
use qb_model::{Digest, NodeId, Nonce, wire};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::token::JoinToken;
use crate::context::files;
use crate::context::node::Node;
use crate::context::search::PEERS_FILE;
use crate::membership::record::{RevocationClaim, parse_addresses, verify_admit, verify_revoked};
use crate::messages::{Admit, Challenge, KnockAnswer, TokenRefused};

/// Pause between two knocks at the same address. A listener accepts some knocks a second from an address, behind which
/// a whole rack may be.
pub(super) const PAUSE: Duration = Duration::from_millis(1_100);
/// Pause after a knock that failed.
const PAUSE_FAILED: Duration = Duration::from_millis(1_500);

/// How long knocks at an address go without the join token after it was refused there.
const TOKEN_RETRY_PAUSE: Duration = Duration::from_secs(20);

/// How often a machine that waits reads [`PEERS_FILE`].
const PEERS_INTERVAL: Duration = Duration::from_secs(2);
/// How long it knocks before it logs that no member answers.
const UNANSWERED_AFTER: Duration = Duration::from_secs(10);

/// Why a knock failed or was refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum KnockError {
    #[error("{0}")]
    Exchange(String),
    #[error(
        "the listener at {address} belongs to another site, {}: check the seeds in the enrolment file", .theirs.short()
    )]
    OtherSite { address: SocketAddr, theirs: qb_model::SiteId },
    #[error("the request to join was refused: {0}")]
    Refused(String),
    #[error(
        "this node is under quarantine, because {0} and {1} have the same key: run `qb-agent identity reset` on one of \
        them; then an administrator authorizes the other one again with `qb node authorize NAME`"
    )]
    Quarantined(String, String),
    #[error("the join token was refused: {}", .0.text)]
    Token(TokenRefused),
    #[error("the answer cannot be verified: {0}")]
    Unverified(String),
}

/// Knocks at all seeds, at listed peers, and at the addresses that mDNS finds, until the node is a member. Also returns when
/// the node founds the site itself.
pub async fn run(node: Arc<Node>, token: Option<JoinToken>) {
    let token = Arc::new(token);
    let Some(mesh) = node.mesh() else { return };
    let mut found = mesh.watch_found();
    node.wait_seal_key().await;
    let mut admitted = node.admission.admitted.subscribe();
    let (mut tasks, mut by_place) = (JoinSet::new(), BTreeMap::new());
    let (began, mut logged) = (Instant::now(), String::new());
    loop {
        let mut places = targets(&node, &found.borrow_and_update());
        let listed = listed_peers(&node);
        places.extend(
            listed.iter().flatten().take(MAX_LISTED).map(|ip| SocketAddr::new(*ip, node.config.knock_port)),
        );
        places.remove(&node.config.knock());
        let trouble =
            listed.err().or_else(|| unanswered(&node).filter(|_| began.elapsed() >= UNANSWERED_AFTER));
        if let Some(text) = trouble.filter(|text| *text != logged) {
            tracing::warn!("{text}");
            logged = text;
        }
        by_place.retain(|place, task: &mut AbortHandle| {
            let current = places.contains(place);
            if !current {
                task.abort();
            }
            current
        });
        for place in places {
            let (knocker, token) = (node.clone(), token.clone());
            by_place.entry(place).or_insert_with(|| {
                tasks.spawn(async move { knock_at(&knocker, place, token.as_ref().as_ref()).await })
            });
        }
        tokio::select! {
            _ = admitted.wait_for(|a| *a) => return,
            () = node.cancel.cancelled() => return,
            changed = found.changed() => if changed.is_err() { return },
            () = node.next_round(PEERS_INTERVAL) => {}
        }
    }
}

/// The message for a machine that has reached neither a member nor a relay that knows one. Its seeds may be years old.
fn unanswered(node: &Node) -> Option<String> {
    let is_heard =
        node.admission.founded_elsewhere().is_some() || node.admission.relay_knows_members() == Some(true);
    (!is_heard).then(|| {
        format!(
            "no member of the site answers at the seeds of the enrolment file, by multicast or through a relay; if the site \
            is founded already, name one of its machines: echo ADDRESS >>{}",
            node.config.state.join(PEERS_FILE).display()
        )
    })
}

/// Number of listed peers that a machine tries while it waits.
const MAX_LISTED: usize = 8;

/// Number of addresses from mDNS that are tried at a time. Anybody on the network can announce addresses.
const MAX_MDNS: usize = 8;

/// The addresses to knock at: all seeds, and some that mDNS found.
pub(super) fn targets(node: &Node, found: &[SocketAddr]) -> BTreeSet<SocketAddr> {
    let seeds = &node.enrolment.seeds;
    let found = found.iter().filter(|place| !seeds.contains(place)).take(MAX_MDNS);
    seeds.iter().chain(found).filter(|place| **place != node.config.knock()).copied().collect()
}

const PEERS_BYTES: u64 = 64 * 1024;

/// The addresses in [`PEERS_FILE`], the newest first.
pub(super) fn listed_peers(node: &Node) -> Result<Vec<IpAddr>, String> {
    let path = node.config.state.join(PEERS_FILE);
    let text = files::read_text(&path, PEERS_BYTES).map_err(|e| e.to_string())?.unwrap_or_default();
    let wrong = |word| format!("{word:?} is not an IP address: remove it from {}", path.display());
    text.split_whitespace().rev().map(|word| word.parse().map_err(|_| wrong(word))).collect()
}

/// Knocks at one address until this node is admitted or revoked.
async fn knock_at(node: &Arc<Node>, seed: SocketAddr, token: Option<&JoinToken>) {
    let mut last = String::new();
    // A refused token is left out until this time: a knock without one learns of an authorization at once.
    let mut no_token_until = Instant::now();
    loop {
        let pause = match knock(node, seed, token.filter(|_| Instant::now() >= no_token_until)).await {
            Ok(Some(())) => return,
            Ok(None) => PAUSE,
            Err(KnockError::Token(why)) => {
                no_token_until = Instant::now() + TOKEN_RETRY_PAUSE;
                log_refusal(&why, &mut last);
                PAUSE
            }
            Err(failed) => {
                let text = failed.to_string();
                if text != last {
                    tracing::debug!(%seed, "knock: {text}");
                    last = text;
                }
                PAUSE_FAILED
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Logs once why the join token was refused. The text comes from another machine, so it is cleaned.
fn log_refusal(why: &TokenRefused, last: &mut String) {
    let text = crate::context::text::clean_line(&why.text);
    if text == *last {
        return;
    }
    let remedy = why.remedy.as_deref().map(crate::context::text::clean_line).unwrap_or_default();
    tracing::warn!(
        "the join token was refused: {text}; {remedy}; an administrator can still authorize this machine: qb node authorize --waiting"
    );
    *last = text;
}

/// Knocks once. Returns `Some` if the site has decided: the node was admitted or revoked.
async fn knock(
    node: &Arc<Node>,
    seed: SocketAddr,
    token: Option<&JoinToken>,
) -> Result<Option<()>, KnockError> {
    let (_, answer, _) = exchange(node, seed, token).await?;
    act_on(node, seed, answer)
}

fn failed(why: &dyn std::fmt::Display) -> KnockError {
    KnockError::Exchange(why.to_string())
}

/// Sends a knock. Returns who listens, its answer, which is not verified, and the open stream.
pub(super) async fn exchange(
    node: &Node,
    seed: SocketAddr,
    token: Option<&JoinToken>,
) -> Result<(NodeId, KnockAnswer, KnockStream), KnockError> {
    let mesh = node.mesh().ok_or_else(|| KnockError::Exchange("the mesh is not running yet".into()))?;
    let (listener, mut stream) = mesh.knock(seed, None).await.map_err(|e| failed(&e))?;
    let challenge: Challenge = receive(&mut stream).await?;
    if challenge.site != node.enrolment.site {
        return Err(KnockError::OtherSite { address: seed, theirs: challenge.site });
    }
    let nonce = Nonce(challenge.nonce);
    let used = token.map(|t| t.sign(node.enrolment.site, node.id(), listener, nonce));
    let knock = knock_with(node, listener, nonce, used)
        .ok_or_else(|| KnockError::Exchange("the executor has not sent its key yet".into()))?;
    stream.send(knock.to_bytes().into()).await.map_err(|e| failed(&e))?;
    Ok((listener, receive(&mut stream).await?, stream))
}

/// Verifies the answer of the listener at `seed`, and obeys it. Returns `Some` if the node was admitted or revoked.
pub(super) fn act_on(
    node: &Arc<Node>,
    seed: SocketAddr,
    answer: KnockAnswer,
) -> Result<Option<()>, KnockError> {
    match answer {
        KnockAnswer::Waiting { founded, token } => {
            if founded {
                node.admission.record_founded(seed);
            }
            match token {
                Some(why) => Err(KnockError::Token(why)),
                None => Ok(None),
            }
        }
        KnockAnswer::Refused(why) => Err(KnockError::Refused(why)),
        KnockAnswer::Quarantined(machines) => {
            let [one, other] = machines.map(|m| crate::context::text::clean(&m));
            Err(KnockError::Quarantined(one, other))
        }
        KnockAnswer::Admit(admit) => {
            verify_admit(&admit, &node.enrolment.charter, node.id()).map_err(|e| failed(&e))?;
            accept_admission(node, *admit).map_err(|e| failed(&e))?;
            Ok(Some(()))
        }
        KnockAnswer::Revoked { envelope, trust_log } => {
            let claim = RevocationClaim { envelope: &envelope, trust_log: &trust_log };
            let mode = verify_revoked(
                claim,
                &node.enrolment.charter,
                node.site().trust(),
                node.id(),
                node.site_now(),
            )
            .map_err(|e| failed(&e))?;
            node.handle_revocation(mode);
            Ok(Some(()))
        }
    }
}

async fn receive<T: serde::de::DeserializeOwned>(stream: &mut KnockStream) -> Result<T, KnockError> {
    let bytes = stream.recv().await.map_err(|e| KnockError::Exchange(e.to_string()))?;
    wire::decode(&bytes).map_err(|e| KnockError::Exchange(e.to_string()))
}

/// Signs a knock for one listener and its challenge. `None` until the executor has sent its key.
pub fn signed_knock(node: &Node, listener: NodeId, nonce: Nonce) -> Option<SignedBytes> {
    knock_with(node, listener, nonce, None)
}

fn knock_with(
    node: &Node,
    listener: NodeId,
    nonce: Nonce,
    token_use: Option<SignedBytes>,
) -> Option<SignedBytes> {
    let facts = node.facts();
    let knock = Knock {
        v: 1,
        site: node.enrolment.site,
        node: node.id(),
        listener,
        nonce,
        seal_key: node.seal_record()?,
        machine: crate::host::machine::this_machine().digest(),
        host: facts.host.clone(),
        facts: postcard::to_vec(&facts).unwrap_or_default(),
        agent_version: qb_exec::version().to_owned(),
        addresses: vec![node.mesh_address().to_string()],
        token_use,
    };
    Some(knock.sign(&node.identity.key))
}

/// The digest under which this node lists itself among the waiting machines of its own API.
pub fn own_knock(node: &Node) -> Digest {
    let knock = signed_knock(node, node.id(), Nonce([0; 32]));
    // A knock needs the executor's key. Until that is there, the digest of the node's own key takes its
    // place.
    let of_key = || qb_model::dsse::digest_of(Purpose::Knock.media_type(), &node.id().0);
    knock.map_or_else(of_key, |knock| knock.digest(Purpose::Knock))
}

/// Stores a verified admission: from now on this node is a member.
pub fn accept_admission(node: &Node, mut admit: Admit) -> Result<(), crate::context::files::FileError> {
    // Nobody has signed these lists, so a member takes only the machines that it knows or has verified.
    if node.site().node(&node.id()).is_some() {
        let known = node.members();
        admit.members.retain(|(peer, _)| known.contains(peer));
        admit.voters.retain(|voter| known.contains(voter));
    }
    admit.voters.truncate(4 * qb_model::limits::VOTERS);
    let by_token = qb_model::token::Entry::is_one(&admit.envelope);
    if let Some(mesh) = node.mesh() {
        // These addresses are newer than the ones that the mesh knows.
        for (peer, addresses) in parse_addresses(&admit.members).into_iter().filter(|(n, _)| *n != node.id())
        {
            mesh.learn_addresses(peer, addresses);
        }
    }
    node.admission.update(|record| {
        record.addresses.clone_from(&admit.members);
        record.voters.clone_from(&admit.voters);
        record.admit = Some(admit);
    })?;
    if !node.admission.admitted.send_replace(true) {
        node.events.publish(
            crate::context::events::now(),
            "node",
            node.facts().host.as_str(),
            "joined the site",
        );
        let by = if by_token {
            "its join token was accepted, and it is on probation"
        } else {
            "an administrator authorized this node"
        };
        tracing::info!("this node is now a member of the site: {by}");
    }
    super::token::erase(node.config.join_token.as_deref(), &node.config.state);
    Ok(())
}
