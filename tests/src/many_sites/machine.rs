//! The real state machine and planner of one site, without Raft, disks and machines.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use qb_link::RosterEntry;
use qb_link::fleet::{SyncRequest, SyncResponse};
use qb_model::action::{Action, AuthorizedNode, Holder, KeyClass, NewKey};
use qb_model::chain::AuditRecord;
use qb_model::charter::{CharterBody, CharterRelay, Founder};
use qb_model::command::{Command, FleetCommand, Found};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::fleet::report::{REPORT_INTERVAL_MS, ReportProof, SiteReport};
use qb_model::fleet::step::Step;
use qb_model::fleet::sync::Offer;
use qb_model::intent::{Anchor, Intent};
use qb_model::outcome::Outcome;
use qb_model::plan::fleet::{self, Observed, Observer, Obstacle};
use qb_model::state::{Applied, SiteState};
use qb_model::statement::Statement as _;
use qb_model::{Digest, Millis, Name, NodeId, Nonce16, ticks};
use sha2::{Digest as _, Sha256};

use crate::signing::{Signatory, now};
use crate::views::Head;

/// A site of three nodes, one of which votes.
pub(super) struct Machine {
    pub(super) state: SiteState,
    pub(super) voter: Arc<SecretKey>,
    pub(super) founding: RosterEntry,
    /// What its leader observes after a change.
    pub(super) health: Observed,
    owner: Signatory,
    proof: String,
    /// The last report, and its signed JSON.
    report: Option<(SiteReport, String)>,
    /// Whether the state has changed since the last [`Self::take_change`].
    has_changed: bool,
}

/// The fleet order from which an accepted intent was derived.
pub(super) fn order_of(record: &AuditRecord) -> Option<u64> {
    let Some(Outcome::Accepted { .. }) = record.outcome else { return None };
    Intent::parse(Envelope::parse(&record.body).ok()?.payload()).ok()?.fleet_order()
}

fn sign(owner: &Signatory, state: &SiteState, action: Action) -> Result<Vec<u8>> {
    let (index, hash) = state.chain_head();
    let head = Head { index, hash: hash.to_string(), trust: state.trust().head().to_string() };
    let mut intent = owner.intent(state.site(), &head, action)?;
    if !state.founded() {
        intent.anchor = Anchor::founding(state.site());
    }
    owner.sign(&intent)
}

impl Machine {
    /// Founds a site with an owner of its own.
    pub(super) fn found(name: &Name, relay: CharterRelay) -> Result<Self> {
        let owner = Signatory::fresh("local")?;
        let keys = vec![NewKey { key: owner.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let charter = CharterBody {
            v: 1,
            name: name.clone(),
            nonce: Nonce16([7; 16]),
            founders: vec![Founder { admin: owner.admin.clone(), name: "Local Owner".into(), keys }],
            recovery: None,
            relays: vec![relay],
            issued_ms: now(),
        };
        let charter = charter.sign(&[owner.key()]).to_bytes();
        let mut state = SiteState::new(&charter)?;
        let keys = [1, 2, 3].map(|n| SecretKey::from_bytes(&Sha256::digest(format!("{name} {n}")).into()));
        let mut nodes = Vec::new();
        for (number, key) in (1..).zip(&keys) {
            let host = format!("node-{number}").parse()?;
            nodes.push(AuthorizedNode { node: NodeId(key.public_key().0), host, knock: Digest([9; 32]) });
        }
        let envelope = sign(&owner, &state, Action::SiteFound { nodes: vec![nodes.remove(0)] })?;
        state
            .apply(1, &Command::Found(Found { charter, envelope: envelope.clone(), at: now() }).encode()?)?;
        state.apply(2, &Command::Level(qb_model::limits::FEATURE_LEVEL).encode()?)?;
        nodes.sort_by_key(|node| node.node);
        let authorize = Command::Intent(sign(&owner, &state, Action::NodeAuthorize { nodes })?);
        let (applied, _) = state.apply(3, &authorize.encode()?)?;
        ensure!(state.nodes().len() == keys.len(), "the played site lacks nodes: {applied:?}");
        let [voter, ..] = keys.map(Arc::new);
        let proof = serde_json::to_string(&ReportProof::new(state.trust(), &envelope, &[]))?;
        let founding = RosterEntry { index: 1, log_time: state.log_time(), envelope };
        Ok(Self {
            state,
            voter,
            founding,
            health: Observed::Healthy,
            owner,
            proof,
            report: None,
            has_changed: false,
        })
    }

    /// Applies its owner's `fleet.join`, and returns the body of its registration at the relay.
    pub(super) fn join(&mut self, join: Action, register: Action) -> Result<Vec<u8>> {
        let applied = self.apply(&Command::Intent(sign(&self.owner, &self.state, join)?), now())?;
        ensure!(self.state.fleet_want().is_some(), "the played site did not join: {applied:?}");
        self.run()?;
        let intent = String::from_utf8(sign(&self.owner, &self.state, register)?)?;
        let (charter, trust) = (str::from_utf8(self.state.charter())?, self.state.trust().log());
        Ok(serde_json::to_vec(
            &serde_json::json!({ "v": 1, "charter": charter, "trust": trust, "intent": intent }),
        )?)
    }

    fn node(&self) -> NodeId {
        NodeId(self.voter.public_key().0)
    }

    /// The log time of the next command. Like a leader, it advances the time only if that is old.
    fn next_time(&self) -> Millis {
        Some(now()).filter(|now| now.since(self.state.log_time()) >= 1_000).unwrap_or(self.state.log_time())
    }

    fn apply(&mut self, command: &Command, at: Millis) -> Result<Applied> {
        if at > self.state.log_time() {
            let tick = Command::Tick(ticks::encode(&[self.state.clock(self.node(), at).sign(&*self.voter)]));
            self.state.apply(self.state.applied() + 1, &tick.encode()?)?;
        }
        let (applied, _) = self.state.apply(self.state.applied() + 1, &command.encode()?)?;
        self.has_changed |= !matches!(applied, Applied::Ignored(_));
        Ok(applied)
    }

    /// Applies an offer, and plans after each of its pieces.
    pub(super) fn receive(&mut self, offer: Offer) -> Result<()> {
        for piece in offer.split() {
            self.apply(&Command::Fleet(FleetCommand::Offer(piece)), self.next_time())?;
            self.run()?;
        }
        Ok(())
    }

    /// Whether [`Self::run`] may have something to do although nothing was received.
    pub(super) fn is_busy(&self) -> bool {
        self.is_report_old() || !self.state.fleet_open_orders().is_empty()
    }

    fn is_report_old(&self) -> bool {
        self.report.as_ref().is_none_or(|(last, _)| now().since(last.at) >= REPORT_INTERVAL_MS)
    }

    /// Does what the leader does, until nothing is left.
    pub(super) fn run(&mut self) -> Result<()> {
        for _ in 0..1_000 {
            let at = self.next_time();
            let result = || Some(self.state.fleet_unsigned_results(&self.node()).pop()?.sign(&*self.voter));
            let next =
                fleet::next(&self.state, at, &*self).command.or_else(|| result().map(FleetCommand::Result));
            let Some(command) = next.map(Command::Fleet) else { return self.update_report() };
            let applied = self.apply(&command, at)?;
            ensure!(applied == Applied::Done, "the planner's {command:?} was {applied:?}");
        }
        bail!("the planner does not stop: {:?}", self.state.fleet_orders())
    }

    fn update_report(&mut self) -> Result<()> {
        if !self.has_changed && !self.is_report_old() {
            return Ok(());
        }
        let mut report = SiteReport::of_state(&self.state, now());
        report.agents.insert(env!("CARGO_PKG_VERSION").to_owned(), report.node_count);
        report.systems.insert("Debian GNU/Linux 12 (bookworm)".to_owned(), report.node_count);
        if self.report.as_ref().is_none_or(|(last, _)| report.is_due_after(last)) {
            let signed = serde_json::to_string(&report.sign(&*self.voter))?;
            (self.report, self.has_changed) = (Some((report, signed)), true);
        }
        Ok(())
    }

    /// Whether the relay must be notified of a change.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// The answer to the relay, after its offer was received.
    pub(super) fn respond(&self, request: &SyncRequest) -> SyncResponse {
        let unless_held =
            |text: &String, held| (held != Some(Digest(Sha256::digest(text).into()))).then(|| text.clone());
        SyncResponse {
            want: self.state.fleet_want(),
            results: self.state.fleet_results(),
            report: self.report.as_ref().and_then(|(_, signed)| unless_held(signed, request.report)),
            proof: unless_held(&self.proof, request.proof),
            no_voter: false,
            copy: None,
            archive: None,
        }
    }
}

impl Observer for Machine {
    fn check_window(&self, window: &str) -> Result<(), String> {
        Err(format!("for the window {window}, which never opens at a played site"))
    }

    fn prepare(&self, _: &Step, _: &Action) -> Result<Vec<Holder>, Obstacle> {
        Ok(Vec::new())
    }

    fn observe(&self, _: &[Digest], _: bool) -> Observed {
        self.health.clone()
    }
}
