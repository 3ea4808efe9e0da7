//! Carries out this node's own order until the log shows that it is done. If the agent is stopped in between,
//! it starts over: every step is idempotent.
//!
//! | file | what |
//! |---|---|
//! | `reconcile/upgrade.rs` | the drain around an upgrade, and the reason for its rollback |
//! | `reconcile/upgrade_start.rs` | the order of drain and permits before an upgrade, and when a halt ends them |
//! | `reconcile/work.rs` | progress and failures, for this node's reports |

mod upgrade;
mod upgrade_start;
mod work;

use std::sync::Arc;
use std::time::Duration;

use qb_drivers::kubeadm::adoption::found::authority;
use qb_drivers::kubeadm::upkeep::upgrade_request;
use qb_exec::{BackupRequest, Supplies};
use qb_model::Digest;
use qb_model::assignment::{Assignment, NodeResult, Stage};
use qb_model::board::{StepState as Shown, Unfinished, Work};
use qb_model::site::permit::Operation;
use qb_model::state::{NodePhase, SiteState};
use tokio::sync::watch;

use self::upgrade::{begin_upgrade, call_off_if_halted, end_drain, plain_reason};
use self::upgrade_start::Start;
use self::work::{clear_work, publish_progress, record_failure, set_work};
use super::grounds::grounds;
use super::{balancer, join_secrets};
use crate::cluster::balancer::ApiServers;
use crate::context::node::Node;
use crate::context::snapshots::Snapshots;
use crate::site::attestation::{self, Attestor};
use crate::site::node_commands::NodeCommands;
use crate::software::bundles::{self, Bundles};

/// Pauses between attempts at a stage: the first and the longest one.
const RETRY_PAUSE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// So many attempts of an upgrade keep its permit, as through a restart of the executor. After that, a repair gets its turn.
const TRIES_WITH_PERMIT: u32 = 12;
/// How long this node waits until its own copy of the state shows the result of an order.
const CATCH_UP: Duration = Duration::from_secs(5);

/// Carries out this node's orders for its cluster.
pub struct Reconciler {
    /// The node.
    pub node: Arc<Node>,
    /// Submits results.
    pub commands: Arc<NodeCommands>,
    /// The checkpoints that voters signed. Steps that cannot be undone wait for them.
    pub attestor: Arc<Attestor>,
    /// The balancer through which kubeadm reaches the cluster's API servers.
    pub api_servers: Arc<ApiServers>,
    /// Provides the cluster's software.
    pub bundles: Arc<Bundles>,
    /// The work that is under way, for this node's reports.
    pub work: watch::Sender<Option<Work>>,
}

/// Why a stage failed, and the remedy.
struct StageFailure {
    step: u16,
    title: String,
    text: String,
    remedy: String,
}

impl StageFailure {
    fn new(title: &str, text: impl Into<String>, remedy: &str) -> Self {
        Self { step: 0, title: title.to_owned(), text: text.into(), remedy: remedy.to_owned() }
    }
}

/// Carries out this node's orders for as long as the agent runs.
pub async fn run(reconciler: Arc<Reconciler>) {
    let Some(exec) = reconciler.node.exec.get() else { return };
    let (mut state, mut link) = (reconciler.node.state.clone(), exec.link());
    let mut tries: (Digest, u32) = (Digest([0; 32]), 0);
    let (mut pause, mut permit) = (RETRY_PAUSE.0, None);
    loop {
        let order = open_order(&reconciler.node.site(), &reconciler);
        permit.take_if(|_| order.as_ref().is_none_or(|order| order.digest() != tries.0));
        let wait = match &order {
            None => {
                clear_work(&reconciler);
                None
            }
            Some(order) => {
                let digest = order.digest();
                if tries.0 != digest {
                    tries = (digest, 0);
                    pause = RETRY_PAUSE.0;
                }
                tries.1 += 1;
                permit.get_or_insert_with(|| reconciler.node.permits.guard(Operation::Upgrade));
                let open = |state: &Arc<SiteState>| {
                    open_order(state, &reconciler).map(|new| (new.stage, new.digest()))
                };
                let work = Box::pin(carry_out(&reconciler, order, tries.1));
                let Some(done) = unless_superseded(work, digest, &mut state, open).await else { continue };
                match done {
                    // If the state does not show the result by then, the order is carried out again.
                    Ok(()) => Some(RETRY_PAUSE.1),
                    Err(failed) => {
                        record_failure(&reconciler, order, tries.1, failed);
                        permit.take_if(|_| tries.1 >= TRIES_WITH_PERMIT);
                        pause = (pause * 2).min(RETRY_PAUSE.1);
                        Some(pause)
                    }
                }
            }
        };
        let pause_over = async {
            match wait {
                Some(pause) => tokio::time::sleep(pause).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            there = changes(&mut state, &order, |state| open_order(state, &reconciler)) => if !there { return },
            // When the executor is back, the order is retried at once.
            changed = link.changed() => if changed.is_err() { return },
            () = pause_over => {}
            () = reconciler.node.cancel.cancelled() => return,
        }
    }
}

/// Runs the `work` for an order, and drops it when the `open` order is another one that takes this machine out of its
/// cluster: a stage that hangs must not hold that up.
async fn unless_superseded<S: Clone, T>(
    work: impl Future<Output = T>,
    order: Digest,
    watched: &mut Snapshots<S>,
    open: impl Fn(&S) -> Option<(Stage, Digest)>,
) -> Option<T> {
    let is_superseded =
        |state: &S| open(state).is_some_and(|(stage, new)| stage == Stage::Leave && new != order);
    tokio::select! {
        done = work => Some(done),
        Ok(()) = watched.wait_for(is_superseded) => None,
    }
}

/// Waits until `part` of the watched value differs from `before`. Other changes do not end the wait. False if
/// the sender is gone.
async fn changes<S: Clone, T: PartialEq>(
    watched: &mut Snapshots<S>,
    before: &T,
    part: impl Fn(&S) -> T,
) -> bool {
    watched.wait_for(|now| part(now) != *before).await.is_ok()
}

/// This node's order, unless the state shows that it is done or paused.
fn open_order(state: &SiteState, reconciler: &Reconciler) -> Option<Assignment> {
    if *reconciler.node.revoked.borrow() || reconciler.attestor.store.differs().is_some() {
        return None;
    }
    let record = state.node(&reconciler.node.id())?;
    let order = record.assignment.clone()?;
    let open = match &record.phase {
        NodePhase::Attached { .. } if order.stage == Stage::Upgrade => state.upgrade_open(&order),
        NodePhase::Attached { .. } if order.stage == Stage::Restore => state.restore_open(&order),
        NodePhase::Attached { done, .. } => {
            order.stage != Stage::Leave && done.is_none_or(|d| d < order.stage)
        }
        NodePhase::Detaching { .. } => order.stage.ends_membership(),
        NodePhase::Pool => false,
    };
    (open && !state.held(&order.cites)).then_some(order)
}

async fn carry_out(reconciler: &Arc<Reconciler>, order: &Assignment, tries: u32) -> Result<(), StageFailure> {
    let state = reconciler.node.site();
    let exec = reconciler
        .node
        .exec
        .get()
        .ok_or_else(|| StageFailure::new("start", "the executor is not up", "wait a moment"))?;
    let waits = exec.link().borrow().waits.clone();
    if !waits.is_empty() {
        return Err(StageFailure::new(
            "wait for the executor",
            waits,
            "`systemctl status qb-exec` on this machine",
        ));
    }
    if matches!(order.stage, Stage::Initialize | Stage::Join) {
        let remedy =
            "find the program that uses the port with `ss -ltnp 'sport = :6444'` as root, and stop it";
        let open = balancer::is_open(&reconciler.api_servers).await;
        open.map_err(|why| StageFailure::new("open the port to the API servers", why, remedy))?;
        let remedy = "it is tried again; if that node is lost, detach it and set the secret again";
        let keys = super::secret_keys::before_start(&reconciler.node).await;
        keys.map_err(|why| StageFailure::new("get the keys of the cluster's secrets", why, remedy))?;
        let sent = super::standing::before_join(&reconciler.node, &state, &order.cluster).await;
        let title = "pass the cluster's options to the executor";
        sent.map_err(|why| StageFailure::new(title, why.to_string(), "the agent tries again"))?;
        let grouped = super::groups::before_join(&reconciler.node, &state).await;
        grouped.map_err(|why| StageFailure::new("prepare for its groups", why, "the agent tries again"))?;
        // Before the kubelet starts, so that no pod pulls without them.
        let registries = super::registries::apply(&reconciler.node, &state, &order.cluster).await;
        registries.map_err(|(why, remedy)| {
            let title = "apply the cluster's registries";
            match Unfinished::decode(&why, &remedy) {
                Unfinished::Waiting(what) => StageFailure::new(title, what, "the agent tries again"),
                Unfinished::Failed { cause, remedy } => StageFailure::new(title, cause, remedy),
            }
        })?;
    }
    // The first control plane node has published its authority. Only the door has compared the others with it so far.
    let published = state.cluster(&order.cluster).filter(|_| order.stage == Stage::Adopt);
    let published = published.and_then(|cluster| authority(&String::from_utf8_lossy(&cluster.public)));
    if let (Some(published), Some(exec)) = (published, exec.remote()) {
        let (title, remedy) =
            ("check which cluster this node is of", "revoke this machine, or release the cluster");
        let found = exec.survey_kubernetes().await;
        let found = found.map_err(|e| StageFailure::new(title, e.to_string(), "the agent tries again"))?;
        if found.authority != Some(published) {
            let why = format!("it does not trust the certificate authority of {}", order.cluster);
            return Err(StageFailure::new(title, why, remedy));
        }
    }
    if matches!(order.stage, Stage::Leave | Stage::Restore | Stage::HandBack) {
        // These stages cannot be undone: a majority of the voters must have signed the state that orders
        // them.
        let signed = attestation::wait_until_signed(&reconciler.attestor, state.applied()).await;
        signed.map_err(|why| StageFailure::new("wait for the voters' signatures", why, "qb site verify"))?;
    }
    let grounds = grounds(&state, order)
        .map_err(|why| StageFailure::new("verify the order", why, "qb audit verify"))?;
    let called_off = || NodeResult::UpgradeReturned {
        why: "the upgrade was halted before it changed this node".to_owned(),
    };
    // A bundle or a backup that keeps failing may be the reason for the halt.
    if order.stage == Stage::Upgrade && call_off_if_halted(reconciler, order, tries).await {
        return finish(reconciler, order, tries, called_off()).await;
    }
    set_work(reconciler, order, tries, (1, 1), ("get supplies", Shown::Applying));
    let supplies = supplies(reconciler, order, tries).await?;
    if order.stage == Stage::Upgrade {
        // Before the drain, or a restore would bring this node back cordoned. Each intent gets one backup.
        if order.first == order.node {
            let title = "back up etcd";
            set_work(reconciler, order, tries, (1, 1), (title, Shown::Applying));
            let request =
                BackupRequest { cluster: order.cluster.clone(), asked: upgrade_request(order.cites.digest) };
            let taken = exec.back_up(request).await;
            taken.map_err(|e| {
                StageFailure::new(
                    title,
                    format!("cannot back up etcd before the upgrade: {}", e.text),
                    &e.remedy,
                )
            })?;
        }
        if begin_upgrade(reconciler, order, tries).await? == Start::CalledOff {
            return finish(reconciler, order, tries, called_off()).await;
        }
    }
    let (progress, shown) = watch::channel(Vec::new());
    let publisher = tokio::spawn(publish_progress(reconciler.clone(), order.clone(), tries, shown));
    let done =
        exec.carry_out(reconciler.node.seal_record(), (order.clone(), grounds), supplies, progress).await;
    // The task ends by itself once the sender is dropped.
    let _ = publisher.await;
    let result = match done {
        Ok(done) => NodeResult::Done { public: done.public },
        Err(e) if e.returned => {
            let why = plain_reason(&e);
            tracing::warn!(cluster = %order.cluster, "the upgrade failed and was rolled back: {why}");
            NodeResult::UpgradeReturned { why }
        }
        Err(e) => return Err(StageFailure { step: e.step, title: e.title, text: e.text, remedy: e.remedy }),
    };
    finish(reconciler, order, tries, result).await
}

/// Submits the result of an order, and waits until this node's state shows it.
async fn finish(
    reconciler: &Reconciler,
    order: &Assignment,
    tries: u32,
    result: NodeResult,
) -> Result<(), StageFailure> {
    if order.stage == Stage::Upgrade {
        end_drain(reconciler, order, tries).await;
    }
    let submitted = reconciler.commands.submit(Some(order), &result).await;
    // This node's own copy of the state may lag behind the leader's. Until it shows the result, the order
    // would look open and be carried out again.
    let caught_up = |s: &SiteState| open_order(s, reconciler).is_none_or(|now| now != *order);
    if submitted.is_ok() {
        reconciler.node.wait_state(CATCH_UP, caught_up).await;
    }
    submitted.or_else(|why| {
        // The result of an earlier attempt may have been accepted: then the state shows it.
        if open_order(&reconciler.node.site(), reconciler).is_none_or(|now| now != *order) {
            Ok(())
        } else {
            Err(StageFailure::new("report the result to the site", why, "qb site status"))
        }
    })
}

async fn supplies(
    reconciler: &Arc<Reconciler>,
    order: &Assignment,
    tries: u32,
) -> Result<Supplies, StageFailure> {
    let mut supplies = Supplies::default();
    match order.stage {
        // A worker that is only watched needs no programs.
        Stage::Adopt if order.role == qb_model::action::NodeRole::Worker => {}
        Stage::Prepare | Stage::Upgrade | Stage::Adopt | Stage::Manage => {
            let trusted = bundles::publisher::check(&reconciler.bundles, &order.bundle).await;
            trusted.map_err(|(why, remedy)| StageFailure::new("check the bundle", why, &remedy))?;
            let go_on = |progress: &str| {
                let title = format!("download the bundle: {progress}");
                set_work(reconciler, order, tries, (1, 1), (&title, Shown::Applying));
                open_order(&reconciler.node.site(), reconciler).as_ref() == Some(order)
            };
            let ordered = (&order.cluster, &order.bundle);
            let bundle = bundles::get_unless_unpacked(&reconciler.bundles, ordered, go_on).await;
            supplies.bundle =
                bundle.map_err(|why| StageFailure::new("download the bundle", why, "qb bundle push FILE"))?;
        }
        Stage::Join => {
            // First, because it can take longer than the join secret is valid.
            let go_on = |title: &str| {
                set_work(reconciler, order, tries, (1, 1), (title, Shown::Applying));
                open_order(&reconciler.node.site(), reconciler).as_ref() == Some(order)
            };
            let remedy = "push the add-on's bundle (`qb bundle push FILE`), or name another with `qb cluster addon set CLUSTER NAME --bundle DIGEST`";
            super::addon_images::before_join(&reconciler.node, &reconciler.bundles, &order.cluster, go_on)
                .await
                .map_err(|why| StageFailure::new("import the images of add-ons", why, remedy))?;
            let sealed = join_secrets::fetch(&reconciler.node, order)
                .await
                .map_err(|why| StageFailure::new("get the join credentials", why, "the agent tries again"))?;
            supplies.join = Some(sealed);
        }
        // The bundle was unpacked on this machine when it was prepared.
        Stage::Initialize | Stage::Leave | Stage::Restore | Stage::HandBack => {}
    }
    Ok(supplies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_another_order_to_leave_interrupts_a_hung_stage() {
        let (own, other) = (Digest([1; 32]), Digest([2; 32]));
        let (state, watched) = watch::channel(Some((Stage::Restore, own)));
        let mut watched = Snapshots::from(watched);
        let hung = std::future::pending::<()>();
        let mut work = Box::pin(unless_superseded(hung, own, &mut watched, |open| *open));
        for open in [None, Some((Stage::Join, other)), Some((Stage::Leave, own))] {
            state.send_replace(open);
            assert!(tokio::time::timeout(CATCH_UP, &mut work).await.is_err(), "{open:?}");
        }
        state.send_replace(Some((Stage::Leave, other)));
        assert_eq!(tokio::time::timeout(CATCH_UP, work).await, Ok(None));
    }

    #[tokio::test(start_paused = true)]
    async fn only_its_own_order_cuts_a_pause_short() {
        // The number of the last entry, and this node's order.
        let (state, watched) = watch::channel((0u64, Some('a')));
        let mut watched = Snapshots::from(watched);
        let others = async {
            for index in 1..=50 {
                state.send_replace((index, Some('a')));
                tokio::task::yield_now().await;
            }
        };
        let paused = tokio::time::timeout(RETRY_PAUSE.1, changes(&mut watched, &Some('a'), |state| state.1));
        assert!(tokio::join!(paused, others).0.is_err(), "entries about others");
        state.send_replace((51, None));
        assert!(changes(&mut watched, &Some('a'), |state| state.1).await);
        drop(state);
        assert!(!changes(&mut watched, &None, |state| state.1).await);
    }
}
