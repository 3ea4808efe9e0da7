//! The leader's check before anything enters the log. It judges every document first, so that nothing is
//! written that has no valid signature, would do harm at the moment, or belongs to a flood of rejected
//! intents.

use std::time::Duration;

use qb_model::action::{Action, KeyClass};
use qb_model::board::Board;
use qb_model::command::{Command, FleetCommand};
use qb_model::envelope::Envelope;
use qb_model::intent::{Intent, ObjectRef};
use qb_model::judge::{Record, Refusal, Verdict};
use qb_model::judgement::proposals;
use qb_model::outcome::{Outcome, Reason};
use qb_model::plan::first_reports::LeaderView;
use qb_model::plan::{self, removal};
use qb_model::site::permit::PermitCommand;
use qb_model::state::{Applied, SiteState};
use qb_model::trust::revocation;
use qb_model::{Digest, Millis};
use tokio::time::Instant;

use super::level::{self, check_level_may_rise, too_old};
use super::proposals::{Proposer, refused};
use super::rejections::Author;
use super::seats;
use crate::context::node::Node;
use crate::messages::{Propose, ProposeAnswer};

impl Proposer {
    /// Checks a document on this node, which has to be the leader, and writes it into the log if it passes.
    pub async fn submit_as_leader(&self, proposal: Propose, deadline: Duration) -> ProposeAnswer {
        let node = &*self.node;
        let raft = node.raft();
        if !raft.is_leader() {
            return ProposeAnswer::NotLeader(raft.leader.filter(|l| *l != node.id()));
        }
        match proposal {
            Propose::Node(bytes) => self.screen_node_command(bytes, deadline).await,
            Propose::Permit(change) => match node.site().check_permit_change(&change) {
                Ok(_) => self.submit_local(Command::Permit(PermitCommand::Change(change)), deadline).await,
                Err(why) => refused("permit", why.to_owned(), None),
            },
            Propose::Token(envelope) => self.screen_token(envelope, deadline).await,
            Propose::Recover(envelope) => self.screen_recovery(envelope, deadline).await,
            Propose::Intent(envelope) => self.screen_intent(envelope, deadline).await,
            Propose::FleetOffer(offer) => self.screen_fleet(FleetCommand::Offer(offer), deadline).await,
            Propose::FleetResult(signed) => self.screen_fleet(FleetCommand::Result(signed), deadline).await,
        }
    }

    /// Logs a fleet command only if it has an effect. Outside a fleet none has, so older agents never meet one.
    async fn screen_fleet(&self, command: FleetCommand, deadline: Duration) -> ProposeAnswer {
        if let FleetCommand::Offer(offer) = &command
            && let Err(answer) = self.raise_for_offer(offer, deadline).await
        {
            return answer;
        }
        let checked = self.node.site().check_fleet(&command);
        match checked {
            Ok(()) => self.submit_local(Command::Fleet(command), deadline).await,
            Err(why) => refused("fleet", why, None),
        }
    }

    /// A question is no intent, yet its record in the audit needs feature level 2.
    async fn screen_node_command(&self, bytes: Vec<u8>, deadline: Duration) -> ProposeAnswer {
        if self.node.site().feature_level() < 2 && records_question(&bytes) {
            if let Some(why) = level::undecided(&self.node, 2) {
                // After this answer the sender tries again until its deadline.
                return ProposeAnswer::Unavailable(why);
            }
            let below = self.node.site().below_level(&self.node.board(), 2);
            if !below.is_empty() {
                return too_old("questions", &below, "");
            }
            if let Err(answer) = self.raise_level(2, deadline).await {
                return answer;
            }
        }
        self.submit_local(Command::Node(bytes), deadline).await
    }

    /// Checks an intent. Intents without a valid signature, and those whose time has not come, do not enter
    /// the log.
    async fn screen_intent(&self, envelope: Vec<u8>, deadline: Duration) -> ProposeAnswer {
        let node = &*self.node;
        let mut state = node.site();
        let mut verdict = state.judge_at(&envelope, self.clocks.time(&state));
        // Intents expire by the site's time, which stands still while all of them are refused.
        if (matches!(verdict, Verdict::Refused(Refusal::Busy(_)))
            || share_is_used(&state, &verdict).is_some())
            && self.submit_tick().await
        {
            state = node.site();
            verdict = state.judge_at(&envelope, self.clocks.time(&state));
        }
        if let Verdict::Refused(Refusal::Level { action, needs, .. }) = &verdict {
            // Only an intent that is otherwise valid may raise the site's feature level.
            let as_if = state.judge_at_level(&envelope, self.clocks.time(&state), *needs);
            if let Verdict::Rejected { reason, .. } = as_if {
                return refused(reason.code(), reason.to_string(), reason.remedy());
            }
            if let Some(why) = level::undecided(node, *needs) {
                return ProposeAnswer::Held(why);
            }
            if let Some(intent) = parse(&envelope)
                && let Err(reason) = check_level_may_rise(&state, &node.board(), &intent)
            {
                return refused(reason.code(), reason.to_string(), reason.remedy());
            }
            let below = state.below_level(&node.board(), *needs);
            if !below.is_empty() {
                let is_for_drains = matches!(&as_if, Verdict::Pass(verified)
                    if matches!(verified.intent().action, Action::WithDrain { .. } | Action::DrainSet(_)));
                return too_old(action, &below, if is_for_drains { DRAIN_BY_HAND } else { "" });
            }
            // All agents understand this kind of intent, so the site's feature level rises first.
            if let Err(answer) = self.raise_level(*needs, deadline).await {
                return answer;
            }
            state = node.site();
            verdict = state.judge_at(&envelope, self.clocks.time(&state));
        }
        if needs_revocation_rules(&state, &verdict, &envelope, self.clocks.time(&state)) {
            // A logged rejection would be final. After a refusal, a relay sends the revocation again. It is not held
            // for first reports, since newer revocations would wait behind it.
            let below = state.below_level(&node.board(), revocation::LEVEL);
            if !below.is_empty() {
                return too_old("revocations that arrive late", &below, "; or sign the revocation again");
            }
            if self.raise_level(revocation::LEVEL, deadline).await.is_err() {
                return ProposeAnswer::Held("the site's feature level cannot rise yet".to_owned());
            }
            state = node.site();
            verdict = state.judge_at(&envelope, self.clocks.time(&state));
        }
        if let Verdict::Pass(verified) = &verdict
            && state.lacks_level_for(&verified.intent().action)
        {
            if let Err(answer) = self.raise_for_same_version(verified.intent(), deadline).await {
                return answer;
            }
            state = node.site();
            verdict = state.judge_at(&envelope, self.clocks.time(&state));
        }
        // Nodes are drained for an upgrade from feature level 2 on. A site with older agents upgrades without drains.
        if state.feature_level() < 2
            && let Verdict::Pass(verified) = &verdict
            && level::wanted_by(&verified.intent().action) == 2
        {
            if let Some(why) = level::undecided(node, 2) {
                return ProposeAnswer::Held(why);
            }
            let all_know_it = state.below_level(&node.board(), 2).is_empty();
            if all_know_it
                && let Err(answer) = self.raise_level(2, deadline).await
                && level::plans_drains(&state, &node.board(), &verified.intent().action)
            {
                return answer;
            }
        }
        if let Some(refusal) = share_is_used(&state, &verdict) {
            return refusal;
        }
        if let Verdict::Pass(verified) = &verdict
            && let Some(answer) = self.screen_queued(verified, deadline).await
        {
            return answer;
        }
        if let Verdict::Pass(verified) = &verdict
            && let Some(why) = missing_reports(node, &verified.intent().action)
        {
            return ProposeAnswer::Held(why);
        }
        match verdict {
            Verdict::Refused(refusal @ Refusal::Busy(_)) => {
                let first =
                    state.replay().entries().map(|entry| entry.expires).min().unwrap_or(state.log_time());
                let remedy = format!(
                    "the next of the site's intents expires in {}",
                    qb_model::words::span(first.since(state.log_time()))
                );
                refused(refusal.code(), refusal.to_string(), Some(remedy))
            }
            Verdict::Refused(refusal) => {
                refused(refusal.code(), refusal.to_string(), remedy_of_refusal(refusal.code()))
            }
            Verdict::Hold { reason, .. } => ProposeAnswer::Held(reason.to_string()),
            Verdict::Duplicate { digest, outcome, index } => {
                let outcome = Outcome::Duplicate { first: Box::new(outcome), index };
                answered(digest, outcome, index)
            }
            Verdict::Pending { have, need, record, .. } => match state.waits_as_before(&record) {
                // The intent was sent again with the same signatures.
                Some(open) => answered(record.digest, Outcome::Pending { have, need }, open.index),
                None => {
                    let known = state.pending().contains_key(&record.digest);
                    match state.room_to_wait(&record.author).err().filter(|_| !known) {
                        Some(busy) => refused(busy.code(), busy.to_string(), busy.remedy()),
                        None => self.log_intent(envelope, deadline).await,
                    }
                }
            },
            Verdict::Pass(verified) => match harm(node, &verified.intent().action)
                .or_else(|| evades_revocation(&state, verified.intent()))
            {
                Some(reason) => refused(reason.code(), reason.to_string(), reason.remedy()),
                None if !takes_away(&verified.intent().action) && !self.has_room(verified.record()) => {
                    too_many()
                }
                None if disk_full(node) && !takes_away(&verified.intent().action) => {
                    let (host, dir) = (node.facts().host, node.config.state.display().to_string());
                    let text = format!(
                        "the disk of {host}, which leads the site, is full: free some space there, `df -h {dir}` shows the usage; \
                        until then only intents that remove something are accepted"
                    );
                    refused("disk_full", text, None)
                }
                None => {
                    if let Action::NodeRevoke { node: leaving, .. } = &verified.intent().action {
                        seats::drain(node, *leaving).await;
                    }
                    let _guard = match self.check_setting(&verified).await {
                        Ok(guard) => guard,
                        Err(reason) => return refused(reason.code(), reason.to_string(), reason.remedy()),
                    };
                    self.use_permits_for(verified.intent()).await;
                    let answer = self.log_intent(envelope, deadline).await;
                    if was_rejected(&answer) {
                        self.rejections
                            .lock()
                            .count(Author::of(verified.record(), state.trust()), Instant::now());
                    }
                    answer
                }
            },
            Verdict::Rejected { record, .. } if !self.has_room(&record) => too_many(),
            Verdict::Rejected { record, .. } => {
                // Counted before it is logged, since otherwise many intents at the same time would all pass
                // the limit.
                self.rejections.lock().count(Author::of(&record, state.trust()), Instant::now());
                self.log_intent(envelope, deadline).await
            }
        }
    }

    /// Checks the use of a join token. It does not enter the log if the token is refused, or if the node is
    /// already a member.
    async fn screen_token(&self, envelope: Vec<u8>, deadline: Duration) -> ProposeAnswer {
        let node = &*self.node;
        let state = node.site();
        let entry = match qb_model::token::Entry::open(&envelope) {
            Ok(entry) => entry,
            Err(why) => return refused("token_invalid", why.to_string(), Some("qb token mint".into())),
        };
        let applied = match state.judge_token(&entry, node.site_now()) {
            Ok(Some(_)) => return self.submit_local(Command::TokenUse(envelope), deadline).await,
            Ok(None) => {
                let index = state.node(&entry.node()).map_or(0, |n| n.authorized.index);
                let first = Box::new(Outcome::Accepted {
                    generation: state.generation(&ObjectRef::Node(entry.node())),
                });
                Applied::Token { outcome: Outcome::Duplicate { first, index }, index }
            }
            Err(reason) => Applied::Token { outcome: Outcome::Rejected(reason), index: 0 },
        };
        ProposeAnswer::Applied(postcard::to_vec(&applied).unwrap_or_default())
    }

    /// Checks a replacement of all owners by recovery keys. It does not enter the log if those keys have not
    /// signed it.
    async fn screen_recovery(&self, envelope: Vec<u8>, deadline: Duration) -> ProposeAnswer {
        let node = &*self.node;
        match node.site().judge_recovery(&envelope) {
            Err(why) => refused(why.code(), why.to_string(), Some("qb recovery show".into())),
            Ok(_) => self.submit_local(Command::Recover(envelope), deadline).await,
        }
    }

    /// Writes an intent into the log. If it entered the log before the tick that makes it valid, the state
    /// ignored it; the answer is then that the intent has to wait.
    pub(super) async fn log_intent(&self, envelope: Vec<u8>, deadline: Duration) -> ProposeAnswer {
        let answer = self.submit_local(Command::Intent(envelope), deadline).await;
        let ProposeAnswer::Applied(bytes) = &answer else { return answer };
        match postcard::from_bytes(bytes) {
            Ok(Applied::Ignored(why)) => ProposeAnswer::Held(why),
            _ => answer,
        }
    }

    /// Whether another rejected intent of this key or person may enter the log.
    fn has_room(&self, record: &Record) -> bool {
        let author = Author::of(record, self.node.site().trust());
        self.rejections.lock().room(&author, Instant::now())
    }
}

/// Whether a revocation is rejected only because the site's feature level is too low to accept it until it is delivered.
fn needs_revocation_rules(state: &SiteState, verdict: &Verdict, envelope: &[u8], now: Millis) -> bool {
    state.feature_level() < revocation::LEVEL
        && matches!(verdict, Verdict::Rejected { .. })
        && parse(envelope).is_some_and(|intent| revocation::is_lasting(&intent, state.trust()))
        && match state.judge_at_level(envelope, now, revocation::LEVEL) {
            Verdict::Pass(verified) if qb_model::action::required(&verified.intent().action).trust => {
                state.trust().clone().apply(&verified, 0, now, &|_| None).is_ok()
            }
            Verdict::Pass(verified) => state.preview(verified.intent()).is_ok(),
            other => matches!(other, Verdict::Pending { .. }),
        }
}

/// Refuses the withdrawal of a revocation that waits for signatures by the admin that it is about. Below feature level 3,
/// replicas would obey it.
fn evades_revocation(state: &SiteState, withdrawal: &Intent) -> Option<Reason> {
    let Action::IntentCancel { intent } = &withdrawal.action else { return None };
    let open = parse(&state.pending().get(intent)?.envelope)?;
    let is_subject = revocation::subject(&open.action) == Some(&withdrawal.by);
    let is_protected = revocation::is_lasting(&open, state.trust()) || proposals::cited_by(&open).is_some();
    (is_subject && is_protected).then(|| Reason::Precondition {
        code: "own_revocation".into(),
        text: "administrators cannot withdraw an intent that takes their own rights away".into(),
        remedy: Some("ask another owner to withdraw it".into()),
    })
}

fn parse(envelope: &[u8]) -> Option<Intent> {
    Intent::parse(Envelope::parse(envelope).ok()?.payload()).ok()
}

/// Intents that have not expired: the most of a pipeline's key, and of any other. An admin has room for 4,096, so a script
/// that loops leaves room for orders by hand.
const KEY_SHARES: (usize, usize) = (500, 4_032);

/// The refusal of an intent whose key has used its share. What takes something away is urgent, and passes.
fn share_is_used(state: &SiteState, verdict: &Verdict) -> Option<ProposeAnswer> {
    let Verdict::Pass(verified) = verdict else { return None };
    let key = verified.record().key;
    let is_pipeline = verified.signers().iter().all(|signer| signer.class == KeyClass::Automation);
    let share = if is_pipeline { KEY_SHARES.0 } else { KEY_SHARES.1 };
    if state.replay().signed_by(&key) < share || takes_away(&verified.intent().action) {
        return None;
    }
    let first = state.replay().entries().filter(|entry| entry.key == key).map(|entry| entry.expires).min()?;
    let remedy = format!(
        "the next one expires in {}; other keys have their own quota",
        qb_model::words::span(first.since(state.log_time()))
    );
    Some(refused("busy", format!("this key has signed {share} intents that have not expired"), Some(remedy)))
}

/// What unblocks a drain in a site that cannot take choices for it yet.
const DRAIN_BY_HAND: &str =
    "; or give the flags to kubectl: qb kubectl CLUSTER -- drain NODE --ignore-daemonsets";

/// Whether a node's signed command records a question of an operator.
fn records_question(bytes: &[u8]) -> bool {
    use qb_model::assignment::NodeResult;
    use qb_model::grant::Access;
    use qb_model::statement::{NodeCommand, SignedBytes, Statement as _};
    let command = SignedBytes::from_bytes(qb_model::dsse::Purpose::Command, bytes, NodeCommand::MAX)
        .and_then(|signed| signed.open::<NodeCommand>());
    let result = command.ok().and_then(|command| postcard::from_bytes(&command.into_value().result).ok());
    matches!(result, Some(NodeResult::Access(records)) if records.iter().any(|one| matches!(one.what, Access::Asked { .. })))
}

fn too_many() -> ProposeAnswer {
    let text = "too many intents signed with this key were rejected within a minute".to_owned();
    refused("busy", text, Some("wait a minute, then try again".into()))
}

fn was_rejected(answer: &ProposeAnswer) -> bool {
    let ProposeAnswer::Applied(bytes) = answer else { return false };
    matches!(postcard::from_bytes(bytes), Ok(Applied::Intent { outcome: Outcome::Rejected(_), .. }))
}

pub(super) fn answered(digest: Digest, outcome: Outcome, index: u64) -> ProposeAnswer {
    let applied = Applied::Intent { digest, outcome, index };
    ProposeAnswer::Applied(postcard::to_vec(&applied).unwrap_or_default())
}

pub(crate) fn disk_full(node: &Node) -> bool {
    node.consensus.get().is_some_and(qb_consensus::Consensus::disk_full)
}

/// Whether an intent removes or stops something. Such intents are accepted even if the disk is full, because
/// they are urgent and may free space.
fn takes_away(action: &Action) -> bool {
    qb_model::action::required(action).urgent
}

/// Why it is too early for [`harm`] to judge an action; `None` if it can.
pub(crate) fn missing_reports(node: &Node, action: &Action) -> Option<String> {
    let (state, led, now) = (node.site(), node.time_as_leader(), node.site_now());
    let awaited = LeaderView { state: &state, board: &node.board(), led, now }.awaited_for(action);
    (!awaited.is_empty())
        .then(|| format!("these nodes have not reported to the new leader yet: {}", level::list(&awaited)))
}

/// Refuses an intent that would do harm at the moment, because of which nodes answer or which add-ons a
/// cluster has. Only the leader judges that, not the state. The refused intent is not logged, so the same bytes can be sent again later.
pub(crate) fn harm(node: &Node, action: &Action) -> Option<Reason> {
    let (state, now) = (node.site(), node.site_now());
    harm_in(&state, &node.board(), action, now)
}

/// The same for this state and these reports.
pub(super) fn harm_in(state: &SiteState, board: &Board, action: &Action, now: Millis) -> Option<Reason> {
    match action.inner() {
        Action::ClusterRotateCa { cluster, .. } => plan::rotation::check(state, board, cluster, now).err(),
        Action::ClusterEtcdReplace(member) => plan::etcd::check(state, board, member, now).err(),
        Action::ClusterConfigure(_) => super::settings::check_agents(state, board, action).err(),
        Action::ClusterRelease { cluster } => plan::hand_back::check(state, board, cluster, now).err(),
        Action::ClusterDetach { cluster, nodes } => {
            removal::detaches(state, board, cluster, nodes, now).err()
        }
        _ => super::addons::check(state, action)
            .and_then(|()| super::settings::check_kubernetes(state, board, action))
            .err(),
    }
}

fn remedy_of_refusal(code: &str) -> Option<String> {
    let text = match code {
        "unsigned" | "not_by_author" => "sign with a key of a current admin: qb admin list",
        "envelope" | "malformed" | "payload_type" => "send the envelope unchanged, as `qb` signed it",
        _ => return None,
    };
    Some(text.to_owned())
}
