//! The member that answers a knock.

use crate::membership::knock::table::KnockTable;
use crate::site::attestation::{self, Attestor};
use crate::site::proposals::Proposer;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use qb_mesh::KnockStream;
use qb_model::dsse::Purpose;
use qb_model::facts::Facts;
use qb_model::state::SiteState;
use qb_model::statement::{Knock, SealKeyRecord, Signed, SignedBytes, Statement as _};
use qb_model::{NodeId, Nonce, wire};

use crate::context::node::Node;
use crate::messages::{Admit, Challenge, KnockAnswer, KnockQuestion, Waiting};

/// Answers machines that ask to be admitted.
pub struct KnockListener {
    /// The node.
    pub node: Arc<Node>,
    /// Submits uses of join tokens to the log.
    pub proposer: Arc<Proposer>,
    attestor: Arc<Attestor>,
    knocks: Mutex<KnockTable>,
}

impl KnockListener {
    /// A listener at which nobody has knocked yet.
    pub fn new(node: Arc<Node>, proposer: Arc<Proposer>, attestor: Arc<Attestor>) -> Self {
        Self { node, proposer, attestor, knocks: Mutex::default() }
    }

    /// Locks and returns the table of machines that knock here.
    pub fn knocks(&self) -> MutexGuard<'_, KnockTable> {
        self.knocks.lock()
    }
}

/// How long an answer waits for a decision. This is below the time that the mesh allows for a knock.
const HOLD: Duration = Duration::from_secs(8);
/// How long an answer waits after a token was accepted, which has already taken up to four seconds.
const HOLD_AFTER_TOKEN: Duration = Duration::from_secs(4);

/// Handles one knock. An error only means that this exchange failed.
pub async fn handle(
    listener: &Arc<KnockListener>,
    from: NodeId,
    address: IpAddr,
    mut stream: KnockStream,
) -> Result<(), String> {
    let mut nonce = [0u8; 32];
    getrandom::fill(&mut nonce).map_err(|e| e.to_string())?;
    let challenge = Challenge { v: 1, site: listener.node.enrolment.site, nonce };
    send(&mut stream, &challenge).await?;
    let bytes = stream.recv().await.map_err(|e| e.to_string())?;
    let answer = match verify_knock(&listener.node, from, &nonce, &bytes) {
        Ok((knock, waiting)) => decide(listener, &knock, waiting, address).await,
        Err(why) => KnockAnswer::Refused(why),
    };
    send(&mut stream, &answer).await?;
    if matches!(answer, KnockAnswer::Admit(_)) {
        // Most members ask nothing more, and end the stream.
        let Ok(question) = stream.recv().await else { return Ok(()) };
        let KnockQuestion::Voters = wire::decode::<KnockQuestion>(&question).map_err(|e| e.to_string())?;
        let document = attestation::document(&listener.attestor).await.map_err(|e| e.detail)?;
        let proof = qb_portal::compute("Encoding the attestation", move || serde_json::to_vec(&document));
        let proof = proof.await.map_err(|e| e.detail)?;
        stream.send(proof.map_err(|e| e.to_string())?.into()).await.map_err(|e| e.to_string())?;
    }
    stream.close().await.map_err(|e| e.to_string())
}

async fn send<T: serde::Serialize>(stream: &mut KnockStream, message: &T) -> Result<(), String> {
    let bytes = wire::encode(stream.form(), message).map_err(|e| e.to_string())?;
    stream.send(bytes.into()).await.map_err(|e| e.to_string())
}

/// Verifies that the connected machine itself signed the knock, for this listener, this site and this
/// challenge.
fn verify_knock(
    node: &Node,
    from: NodeId,
    nonce: &[u8; 32],
    bytes: &[u8],
) -> Result<(Signed<Knock>, Waiting), String> {
    let signed = SignedBytes::from_bytes(Purpose::Knock, bytes, Knock::MAX)
        .and_then(|s| s.open::<Knock>())
        .map_err(|e| e.to_string())?;
    let knock = signed.value();
    if knock.node != from || knock.listener != node.id() || knock.nonce != Nonce(*nonce) {
        return Err("the request to join does not match this connection or its challenge".into());
    }
    if knock.site != node.enrolment.site {
        return Err(format!(
            "this member belongs to site {}, but the enrolment file of the machine names site {}: get this site's enrolment file",
            node.enrolment.site.short(),
            knock.site.short()
        ));
    }
    let seal = knock.seal_key.open::<SealKeyRecord>().map_err(|e| e.to_string())?;
    if seal.value().node != from || seal.value().site != node.enrolment.site {
        return Err("the seal key belongs to another node".into());
    }
    let facts: Facts =
        postcard::from_bytes(&knock.facts).map_err(|e| format!("facts: {}", qb_model::wire::describe(&e)))?;
    let now = node.site_now();
    let waiting = Waiting {
        node: from,
        host: knock.host.clone(),
        knock: signed.digest(),
        facts: crate::context::text::clean_facts(facts),
        since: now,
        last: now,
        mesh: knock.addresses.clone(),
    };
    Ok((signed, waiting))
}

/// Answers a verified knock. If the site has not decided about the machine, this waits some seconds for a
/// decision.
async fn decide(
    listener: &Arc<KnockListener>,
    knock: &Signed<Knock>,
    waiting: Waiting,
    address: IpAddr,
) -> KnockAnswer {
    let who = waiting.node;
    if let Some(answer) = verdict(listener, &listener.node.site(), &who, &waiting) {
        return answer;
    }
    listener.knocks().record(waiting.clone(), address);
    listener.announce(&waiting);
    if let Some(claimed) = waiting.mesh.first().and_then(|text| text.parse::<SocketAddr>().ok()) {
        listener.node.search.record_knocker(claimed.ip());
    }
    let mut hold = HOLD;
    if knock.value().token_use.is_some() && *listener.node.admission.admitted.borrow() {
        match super::token::submit_use(&listener.node, &listener.proposer, knock, address).await {
            // This node's copy of the state may need a moment to show the new member.
            Ok(()) => hold = HOLD_AFTER_TOKEN,
            Err(why) => {
                tracing::info!(host = %waiting.host, code = why.code, "a join token was refused: {}", why.text);
                return KnockAnswer::Waiting { founded: true, token: Some(why) };
            }
        }
    }
    let mut state = listener.node.state.clone();
    let before = *listener.node.admission.admitted.borrow();
    let decided = state.wait_for(|s| s.nodes().contains_key(&who) || s.tombstones().contains_key(&who));
    // If the site is founded in the meantime, the answer leaves at once, so that the machine does not found a
    // second one.
    let mut admitted = listener.node.admission.admitted.subscribe();
    tokio::select! {
        _ = decided => {}
        _ = admitted.wait_for(|now| *now && !before) => {}
        () = tokio::time::sleep(hold) => {}
    }
    verdict(listener, &listener.node.site(), &who, &waiting).unwrap_or_else(|| KnockAnswer::Waiting {
        founded: *listener.node.admission.admitted.borrow(),
        token: None,
    })
}

/// The answer for a node about which the site has decided; `None` if it has not.
fn verdict(
    listener: &KnockListener,
    state: &SiteState,
    who: &NodeId,
    waiting: &Waiting,
) -> Option<KnockAnswer> {
    if let Some(tomb) = state.tombstones().get(who) {
        let live = state.intents().get(&tomb.cites.digest)?;
        return Some(KnockAnswer::Revoked {
            envelope: live.envelope.clone(),
            trust_log: state.trust().log().to_vec(),
        });
    }
    let record = state.node(who)?;
    if let Some(quarantine) = &record.quarantine {
        return Some(KnockAnswer::Quarantined(quarantine.machines.clone()));
    }
    let live = state.intents().get(&record.authorized.digest)?;
    let mesh = listener.node.mesh()?;
    mesh.learn_addresses(*who, waiting.mesh.iter().filter_map(|a| a.parse().ok()).collect());
    let mut addresses = mesh.addresses();
    addresses.entry(listener.node.id()).or_default().insert(0, listener.node.mesh_address());
    let members = state
        .nodes()
        .keys()
        .filter_map(|n| Some((*n, addresses.get(n)?.iter().map(ToString::to_string).collect())))
        .collect();
    listener.knocks().prune(listener.node.site_now(), |n| n != who);
    Some(KnockAnswer::Admit(Box::new(Admit {
        envelope: live.envelope.clone(),
        index: live.cites.index,
        trust_log: state.trust().log().to_vec(),
        members,
        voters: listener.node.voters(),
    })))
}

impl KnockListener {
    /// Publishes an event for a machine that knocks for the first time.
    fn announce(&self, waiting: &Waiting) {
        if waiting.since == waiting.last {
            let known = self.knocks().list().iter().any(|w| w.node == waiting.node && w.since < w.last);
            if !known {
                self.node.events.publish(waiting.last, "node", waiting.host.as_str(), "asks to be admitted");
            }
        }
    }
}

impl KnockListener {
    /// For how long the machine that has waited longest has knocked here, for the alert.
    pub fn measure(&self) -> Option<qb_model::board::Measure> {
        let (state, now, mut knocks) = (self.node.site(), self.node.site_now(), self.knocks());
        knocks.prune(now, |node| !state.nodes().contains_key(node));
        let first = knocks.list().into_iter().min_by_key(|waiting| waiting.since)?;
        Some(qb_model::alerts::Metric::KnockAge.at(now.since(first.since) / 3_600_000, first.host.as_str()))
    }
}
