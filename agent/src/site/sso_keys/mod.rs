//! Keeps the identity provider's keys in the trust log current.
//!
//! Each machine that `sso.set` names fetches the keys itself. One that finds other keys than the log has writes an
//! `sso.rotate`, and asks the others to sign it. They fetch the keys again, and sign only the same. With a majority it is
//! an intent like any other. A failure changes nothing: the log keeps its keys. Below feature level 4 they sign `sso.keys`,
//! which stays in the log.
//!
//! | file | content |
//! |---|---|
//! | `mod.rs` | the loop of a named machine, and the requests between machines |
//! | `decision.rs` | what a machine signs |
//! | `fetch.rs` | the requests to the provider |
//! | `schedule.rs` | the pauses, and when failures become an alert |

mod decision;
mod fetch;
mod schedule;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use qb_model::NodeId;
use qb_model::action::{COMPACT_LEVEL, SsoKey};
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::dsse::{self, Purpose};
use qb_model::envelope::Envelope;
use qb_model::intent::{Anchor, Intent};
use qb_model::key::{KeyId, KeyKind};
use qb_model::outcome::{Outcome, Reason};
use qb_model::sso::{Credential, LoginError};
use qb_model::state::{Applied, SiteState};
use qb_model::trust::Sso;
use qb_portal::sso::{KEY_WAIT, may_have_new_key};
use tokio::sync::{Notify, Semaphore};

use self::decision::Known;
use self::schedule::{Failures, Fault};
use super::proposals::Proposer;
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::messages::{Propose, ProposeAnswer, kind};

/// How long a machine leaves an update to each machine before it in the list, so that usually only one writes it.
const TURN: Duration = Duration::from_secs(3);
/// How long a machine waits until its copy of the state has what another machine has seen.
const CATCH_UP: Duration = Duration::from_secs(3);
/// Deadline for another machine's signature, for which it catches up and fetches.
const SIGN_DEADLINE: Duration = fetch::DEADLINE.saturating_add(Duration::from_secs(10));
/// Deadline for the outcome of an update.
const SUBMIT_DEADLINE: Duration = Duration::from_secs(20);
/// Shortest time between two reports of an unknown key.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// Requests that may wait for a new key at a time. Anybody can send such a login, and a door has 512 connections.
const WAITING: usize = 16;

/// This node's part in refreshing the provider's keys.
pub struct SsoKeys {
    node: Arc<Node>,
    proposer: Arc<Proposer>,
    /// Wakes the loop before its time.
    wanted: Notify,
    /// Wakes the task that reports an unknown key to the machines.
    unknown_key: Notify,
    /// Places for requests that wait for a new key.
    waiting: Semaphore,
    failures: Mutex<Option<Failures>>,
}

impl SsoKeys {
    /// Creates the part for this node.
    pub fn new(proposer: Arc<Proposer>) -> Self {
        let node = proposer.node.clone();
        Self {
            node,
            proposer,
            wanted: Notify::new(),
            unknown_key: Notify::new(),
            waiting: Semaphore::new(WAITING),
            failures: Mutex::default(),
        }
    }

    /// Refreshes the keys whenever this node is named, until the agent ends. Other nodes set no timer.
    pub async fn run(self: Arc<Self>) {
        let (me, mut states) = (self.node.id(), self.node.state.clone());
        let follow = async {
            loop {
                let sso = named(&states.latest(), me).cloned();
                *self.failures.lock() = None;
                // A change by the owners or another machine ends a round at once, and the next one checks it.
                let changed = states.wait_for(|state| named(state, me) != sso.as_ref());
                tokio::select! {
                    changed = changed => if changed.is_err() { return },
                    () = self.keep_current(sso.as_ref()) => {}
                }
            }
        };
        tokio::select! {
            () = follow => {}
            () = self.send_reports() => {}
            () = self.node.cancel.cancelled() => {}
        }
    }

    /// Repeats rounds for one provider and set of keys. It never returns.
    async fn keep_current(&self, sso: Option<&Sso>) {
        let Some(sso) = sso else { return std::future::pending().await };
        loop {
            let result = self.round(sso).await;
            let failures = self.record(result);
            let early = async {
                tokio::time::sleep(schedule::shortest_pause(failures.as_ref())).await;
                self.wanted.notified().await;
            };
            // Either end starts the next round.
            let _ = tokio::time::timeout(schedule::pause(failures.as_ref()), early).await;
        }
    }

    fn record(&self, result: Result<(), (Fault, String)>) -> Option<Failures> {
        let mut failures = self.failures.lock();
        *failures = result.err().map(|(fault, text)| {
            let text = clean_line(&text);
            if failures.as_ref().is_none_or(|before| before.text != text) {
                tracing::warn!("cannot refresh the keys for single sign-on: {text}");
            }
            Failures::after(failures.as_ref(), fault, text, Duration::from_millis(self.node.uptime().0))
        });
        failures.clone()
    }

    /// The value for the alert `sso-keys-stale`.
    pub fn measure(&self) -> Option<Measure> {
        let now = Duration::from_millis(self.node.uptime().0);
        let failures = self.failures.lock().clone().filter(|failures| failures.is_alarming(now))?;
        Some(Metric::SsoKeysStale.at(1, format!("on {}, {}", self.node.facts().host, failures.text)))
    }

    /// Fetches the keys, and has the site store them if they are new.
    async fn round(&self, sso: &Sso) -> Result<(), (Fault, String)> {
        let provider = &sso.provider;
        let fault = if sso.keys.is_empty() { Fault::Stale } else { Fault::Outage };
        let keys = fetch::keys_of(provider).await.map_err(|why| (fault, why))?;
        // Owners may have listed the same keys in another order.
        if keys.len() == sso.keys.len() && keys.iter().all(|key| sso.keys.contains(key)) {
            return Ok(());
        }
        let before = provider.machines.iter().take_while(|machine| **machine != self.node.id()).count();
        tokio::time::sleep(TURN * before as u32).await;
        let envelope = self.collect(sso, keys).await.map_err(|why| (Fault::Stale, why))?;
        stored(self.proposer.submit(&Propose::Intent(envelope.to_bytes()), SUBMIT_DEADLINE).await)
    }

    /// An update to these keys with the signatures of a majority.
    async fn collect(&self, sso: &Sso, keys: Vec<SsoKey>) -> Result<Envelope, String> {
        let (node, state) = (&*self.node, self.node.site());
        let mut random = [0; 10];
        getrandom::fill(&mut random).map_err(|e| format!("cannot read random bytes from the system: {e}"))?;
        let (known, (index, hash)) = (known(node, &state, sso), state.chain_head());
        let intent = known.update(decision::intent_id(known.now, random)?, Anchor { index, hash }, keys)?;
        let mut envelope = intent.sign(&[&node.identity.key]).map_err(|e| e.to_string())?;
        let payload = &intent.to_payload();
        let others = sso.provider.machines.iter().filter(|machine| **machine != node.id());
        let ask = |other: &qb_model::state::NodeRecord| {
            let (other, host) = (other.node, other.host.clone());
            async move { (other, host, signature_of(node, other, payload).await) }
        };
        let mut answers: FuturesUnordered<_> =
            others.filter_map(|other| state.node(other)).map(ask).collect();
        let mut objection = "the others have left the site: name new ones with `qb sso set`".to_owned();
        while envelope.signatures().len() < sso.quorum() {
            match answers.next().await {
                Some((other, _, Ok(signature))) => {
                    envelope
                        .add_signature(KeyId { kind: KeyKind::Ed25519, key: other.public_key() }, signature);
                }
                Some((_, host, Err(why))) => objection = format!("{host} did not, because {why}"),
                None => return Err(format!("too few machines signed the new keys; {objection}")),
            }
        }
        Ok(envelope)
    }

    /// Signs the payload of another machine's update, if this machine fetches the same keys now.
    ///
    /// # Errors
    /// Why it does not, as a clause about this machine.
    pub async fn sign(&self, from: NodeId, payload: Vec<u8>) -> Result<Vec<u8>, String> {
        let node = &*self.node;
        let intent = Intent::parse(&payload).map_err(|e| format!("it cannot read the update ({e})"))?;
        node.wait_state(CATCH_UP, |state| state.chain_head().0 >= intent.anchor.index).await;
        let check = |fetched: Option<&[SsoKey]>| {
            let state = node.site();
            let sso = state.trust().sso().ok_or(decision::Objection::NotNamed)?;
            known(node, &state, sso).check(from, &intent, fetched).map(|()| sso.provider.clone())
        };
        let provider = check(None).map_err(|why| why.to_string())?;
        let fetched = fetch::keys_of(&provider).await;
        check(Some(&fetched.map_err(|why| format!("it has no keys: {why}"))?))
            .map_err(|why| why.to_string())?;
        Ok(dsse::Signer::sign(&node.identity.key, Purpose::Intent, &payload).to_vec())
    }

    /// Fetches the keys before their time, if this node is named.
    pub fn fetch_soon(&self) {
        self.wanted.notify_one();
    }

    /// Asks the named machines to fetch the keys soon, because a door or a relay has met a token with an unknown key.
    pub fn report_unknown_key(&self) {
        self.unknown_key.notify_one();
    }

    /// Passes such reports on. One that comes during the pause waits for its end, since the key may be newer than the last
    /// fetch. The machines limit how often they fetch.
    async fn send_reports(&self) {
        loop {
            self.unknown_key.notified().await;
            self.fetch_soon();
            let state = self.node.site();
            let machines = state.trust().sso().into_iter().flat_map(|sso| &sso.provider.machines);
            for &machine in machines.filter(|machine| **machine != self.node.id()) {
                let node = self.node.clone();
                self.node.tasks.spawn(async move {
                    // A machine that misses this fetches within minutes anyway.
                    if let Err(e) = node.request::<_, ()>(machine, kind::SSO_REFRESH, &(), CATCH_UP).await {
                        tracing::debug!(%machine, "cannot ask for new keys of the identity provider: {e}");
                    }
                });
            }
            tokio::time::sleep(REPORT_PAUSE).await;
        }
    }

    /// Reports a token that no key in the state `before` verifies, and waits until the site has its key. Returns false after
    /// [`KEY_WAIT`], or at once if waiting cannot help or too many requests wait.
    pub async fn await_key(&self, credential: &Credential, before: &SiteState) -> bool {
        self.report_unknown_key();
        let now = self.node.site_now();
        let may_help =
            |sso: &&Sso| !sso.provider.machines.is_empty() && may_have_new_key(credential, &sso.keys, now);
        let Some(old) = before.trust().sso().filter(may_help) else { return false };
        let Ok(_place) = self.waiting.try_acquire() else { return false };
        let has_key = |state: &SiteState| {
            state.trust().sso().is_none_or(|sso| sso.keys != old.keys)
                && state.trust().sso_person(credential, now) != Err(LoginError::UnknownKey)
        };
        self.node.wait_state(KEY_WAIT, has_key).await
    }
}

/// The provider, if the owners named this machine to fetch its keys.
fn named(state: &SiteState, me: NodeId) -> Option<&Sso> {
    state.trust().sso().filter(|sso| sso.provider.machines.contains(&me))
}

fn known<'a>(node: &Node, state: &SiteState, sso: &'a Sso) -> Known<'a> {
    Known {
        me: node.id(),
        site: state.site(),
        trust: state.trust().head(),
        issuer: &sso.provider.issuer,
        machines: &sso.provider.machines,
        now: node.site_now(),
        is_rotation: state.feature_level() >= COMPACT_LEVEL,
    }
}

/// Another machine's verified signature. A false one must not take the place of an honest machine's.
async fn signature_of(node: &Node, other: NodeId, payload: &Vec<u8>) -> Result<Vec<u8>, String> {
    let answer: Result<Result<Vec<u8>, String>, _> =
        node.request(other, kind::SSO_SIGN, payload, SIGN_DEADLINE).await;
    let signature = answer.map_err(|e| format!("it does not answer ({e}): see `qb node list`"))??;
    let is_valid = |bytes| dsse::verify(Purpose::Intent, payload, &other.public_key(), bytes);
    if signature.as_slice().try_into().is_ok_and(is_valid) {
        Ok(signature)
    } else {
        Err("its signature is invalid: check that machine".to_owned())
    }
}

/// Whether the site has the keys after this answer.
fn stored(answer: ProposeAnswer) -> Result<(), (Fault, String)> {
    let why = match answer {
        ProposeAnswer::Applied(bytes) => match postcard::from_bytes(&bytes) {
            // Without a change, another machine was faster.
            Ok(Applied::Intent {
                outcome: Outcome::Accepted { .. } | Outcome::Rejected(Reason::NoChange { .. }),
                ..
            }) => {
                return Ok(());
            }
            Ok(Applied::Intent { outcome: Outcome::Rejected(reason), .. }) => {
                let remedy = reason.remedy().unwrap_or_else(|| "qb audit list".to_owned());
                return Err((Fault::Rejected, format!("the site rejected the new keys: {reason}; {remedy}")));
            }
            Ok(Applied::Unsigned(why) | Applied::Ignored(why)) => why,
            _ => "their outcome is unknown".to_owned(),
        },
        ProposeAnswer::Refused { text: why, .. }
        | ProposeAnswer::Held(why)
        | ProposeAnswer::Unavailable(why) => why,
        ProposeAnswer::NotLeader(_) | ProposeAnswer::Unknown => "its leader did not answer".to_owned(),
    };
    Err((Fault::Stale, format!("the site did not accept the new keys ({why}): see `qb site status`")))
}
