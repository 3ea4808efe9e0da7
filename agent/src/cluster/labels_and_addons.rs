//! Applies the ordered labels and taints of nodes and the ordered add-ons and options to this node's cluster. One control
//! plane member does this, the same that applies role bindings. It does so after every change, and
//! periodically because people can change them in the cluster too. Every item has its own schedule: a failing
//! add-on does not delay others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_exec::limits::REQUEST_INTENTS;
use qb_exec::{DesiredStateRequest, RemoteError, StageError, StepErrorKind};
use qb_model::action::NodeRole;
use qb_model::assignment::{Citation, NodeResult};
use qb_model::board::{ApplyResult, MAX_KEEPING, Unfinished};
use qb_model::fields::ObjectId;
use qb_model::state::{Cluster, NodePhase, SiteState};
use qb_model::{Digest, Name, NodeId};
use tokio::time::Instant;

use super::role_bindings::{Schedule, TURN, responsible_for};
use super::{grounds, standing};
use crate::context::events;
use crate::context::executor::Executor;
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::site::addons::choice;
use crate::site::node_commands::NodeCommands;

/// How long an add-on may wait for its images and pods before it counts as failed.
const PATIENCE: Duration = Duration::from_secs(600);

/// The time for which an add-on has been waited for.
struct Wait {
    since: Instant,
    /// When one of its Jobs was last seen running; at first the same as `since`.
    advanced: Instant,
    /// After how long it counts as failed.
    patience: Duration,
}

impl Wait {
    /// The time to add to the usual pause after an attempt that waits; none if the add-on counts as failed. A
    /// Job may run for any time.
    fn pause(&mut self, kind: StepErrorKind, now: Instant) -> Option<Duration> {
        if kind == StepErrorKind::JobRunning {
            self.advanced = now;
        }
        // Each attempt applies a manifest, so the pause grows with the time that has passed.
        (now - self.advanced < self.patience).then(|| (now - self.since).min(PATIENCE) / 20)
    }
}

/// Something that is applied on a schedule of its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    /// Labels and taints of a group of nodes, named by the first of them.
    Marks(NodeId),
    /// An add-on.
    Addon(Name),
    /// The cluster's options.
    Options,
}

/// What a schedule applies: the intents that order it, and the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Desired {
    cluster: Name,
    cites: Vec<Digest>,
}

/// The items that this node applies, with the last result of each.
#[derive(Default)]
pub struct Maintained(Mutex<BTreeMap<Item, ApplyResult>>);

impl Maintained {
    /// The results for the node's report. If there are too many, failures are listed before successes.
    pub fn shown(&self) -> Vec<ApplyResult> {
        let mut all: Vec<ApplyResult> = self.0.lock().values().cloned().collect();
        all.sort_by_key(ApplyResult::is_applied);
        all.truncate(MAX_KEEPING);
        all
    }

    /// Records a result. True if it differs from the previous one.
    fn record(&self, item: &Item, cites: Digest, done: &Result<(), StageError>) -> bool {
        let (text, remedy) = match done {
            Ok(()) => (String::new(), String::new()),
            Err(error) => (clean_line(&error.text), clean_line(&error.remedy)),
        };
        let addon = match item {
            Item::Addon(name) => Some(name.clone()),
            Item::Marks(_) | Item::Options => None,
        };
        let mut all = self.0.lock();
        let before = all.get(item);
        let same = before.is_some_and(|b| b.cites == cites && b.text == text && b.remedy == remedy);
        if !same {
            all.insert(item.clone(), ApplyResult { addon, cites, since: events::now(), text, remedy });
        }
        !same
    }

    /// Removes the items that `keep` rejects.
    fn retain(&self, keep: impl Fn(&Item) -> bool) {
        self.0.lock().retain(|item, _| keep(item));
    }
}

/// What the intents order for a cluster, with the intents: nodes in groups, each add-on by itself.
fn desired_items(state: &SiteState, cluster: &Cluster) -> BTreeMap<Item, Vec<Citation>> {
    // Nodes that have not joined yet do not exist in Kubernetes.
    let joined = |node: &NodeId| state.node(node).is_some_and(|n| n.phase.serves());
    let marks: Vec<_> = cluster.marks.iter().filter(|(node, _)| joined(node)).collect();
    let groups = marks.chunks(REQUEST_INTENTS).filter_map(|group| {
        let (first, _) = group.first()?;
        Some((Item::Marks(**first), group.iter().map(|(_, marks)| marks.cites).collect()))
    });
    let addons = cluster.addons.iter().map(|(name, addon)| (Item::Addon(name.clone()), vec![addon.cites]));
    let options = state.options(&cluster.name).map(|(_, cites)| (Item::Options, vec![cites]));
    groups.chain(addons).chain(options).collect()
}

/// The request to the executor. None if this node's state lacks one of the intents, which should not happen.
fn desired_state_request(
    state: &SiteState,
    cluster: &Name,
    cites: &[Citation],
) -> Option<DesiredStateRequest> {
    let intents = cites.iter().map(|cites| grounds::cited(state, cites)).collect::<Option<Vec<_>>>()?;
    Some(DesiredStateRequest { cluster: cluster.clone(), grounds: grounds::of_trust(state), intents })
}

/// Has the executor apply one item.
async fn apply(
    (node, commands): (&Node, &NodeCommands),
    exec: &Executor,
    item: &Item,
    (cluster, cites): (&Name, &[Citation]),
) -> Result<(), StageError> {
    let state = node.site();
    let objects = objects_with_fields(&state, item, cluster, cites);
    // Other errors show in the next request, unless the executor is of 0.2.0 and does not know this one.
    if let Some(remote) = exec.remote().filter(|_| !objects.is_empty())
        && let Err(RemoteError::Refused(text)) = standing::send_objects(remote, &state, objects).await
    {
        let (title, remedy) = ("verify the intents".to_owned(), "it is tried again".to_owned());
        return Err(StageError { step: 0, title, text, remedy, returned: false });
    }
    let of_catalogue = state.cluster(cluster).and_then(|cluster| {
        let Item::Addon(name) = item else { return None };
        choice(&state, cluster.addons.get(name)?)?;
        // The result is reported for `cites`, so it must not be that of an intent that has come meanwhile.
        Some(grounds::of_addon(&state, cluster, name).filter(|request| cites == [request.intent.cites]))
    });
    match (of_catalogue, desired_state_request(&state, cluster, cites)) {
        (Some(Some(request)), _) => {
            let intent = request.intent.cites;
            exec.apply_addon(request).await?;
            record_ready(commands, &state, (cluster, item), intent).await
        }
        (Some(None), Some(_)) => Err(waits("it was just changed")),
        (None, Some(request)) => exec.apply_desired_state(request).await,
        _ => missing_intent(),
    }
}

/// The seconds in which an application must become ready; none for any other item.
fn timeout_s(state: &SiteState, cluster: &Name, item: &Item) -> Option<u32> {
    let Item::Addon(name) = item else { return None };
    Some(choice(state, state.cluster(cluster)?.addons.get(name)?)?.application?.timeout_s)
}

/// Tells the site that an application is ready, so that all nodes keep this version to go back to.
async fn record_ready(
    commands: &NodeCommands,
    state: &SiteState,
    (cluster, item): (&Name, &Item),
    cites: Citation,
) -> Result<(), StageError> {
    let Item::Addon(addon) = item else { return Ok(()) };
    if timeout_s(state, cluster, item).is_none() || state.last_ready_addon(cluster, addon) == Some(cites) {
        return Ok(());
    }
    let ready = NodeResult::AddonReady { addon: addon.clone(), intent: cites.digest };
    let recorded = commands.submit(None, &ready).await;
    recorded.map_err(|why| waits(&format!("it is ready, but the site has not recorded that yet: {why}")))
}

fn waits(text: &str) -> StageError {
    let (text, remedy) = Unfinished::Waiting(text).encode();
    StageError { step: 0, title: "apply an add-on".to_owned(), text, remedy, returned: false }
}

/// Applies labels, taints and add-ons for as long as the agent runs.
pub async fn run(node: Arc<Node>, maintained: Arc<Maintained>, commands: Arc<NodeCommands>) {
    let Some(exec) = node.exec.get() else { return };
    let (mut state, mut link) = (node.state.clone(), exec.link());
    let mut schedules: BTreeMap<Item, Schedule<Desired>> = BTreeMap::new();
    // By the intents that are waited for.
    let mut waiting: BTreeMap<Vec<Digest>, Wait> = BTreeMap::new();
    let mut trigger: (Vec<String>, Option<u64>) = Default::default();
    loop {
        let connected = node.connected();
        let able = link.borrow_and_update().waits.is_empty() && !*node.revoked.borrow();
        let now = Instant::now();
        let (due, first) = {
            let state = state.latest();
            let cluster = responsible_for(&state, node.id(), |n| connected.contains(n)).filter(|_| able);
            let all = cluster.map(|c| (c.name.clone(), desired_items(&state, c)));
            let (name, all) = all.unzip();
            let all = all.unwrap_or_default();
            if let Some(new) = name.as_ref().map(|name| options_trigger(&state, name)) {
                if new.0 != trigger.0 || new.1 > trigger.1 {
                    schedules.remove(&Item::Options);
                }
                trigger = new;
            }
            // A member that becomes responsible again starts over: another one applied them in the meantime.
            schedules.retain(|item, _| all.contains_key(item));
            maintained.retain(|item| all.contains_key(item));
            waiting
                .retain(|digests, _| all.values().any(|cites| cites.iter().map(|c| &c.digest).eq(digests)));
            earliest(&mut schedules, name, all, now)
        };
        if let Some((item, due, cites)) = due {
            let mut done = apply((&node, &commands), exec, &item, (&due.cluster, &cites)).await;
            let (schedule, now) = (schedules.entry(item.clone()).or_default(), Instant::now());
            match &mut done {
                Err(error) if error.kind().is_waiting() => {
                    // The executor times an application itself: on its way to a version, and on its way back.
                    let own = timeout_s(&node.site(), &due.cluster, &item).unwrap_or_default();
                    let patience = PATIENCE + 2 * Duration::from_secs(own.into());
                    let wait = waiting.entry(due.cites.clone()).or_insert(Wait {
                        since: now,
                        advanced: now,
                        patience,
                    });
                    if let Some(pause) = wait.pause(error.kind(), now) {
                        schedule.waits(due.clone(), now + pause);
                    } else {
                        error.remedy =
                            format!("`qb cluster workloads {}` and `qb events` say why", due.cluster);
                        schedule.ended(due.clone(), false, now);
                    }
                }
                _ => {
                    waiting.remove(&due.cites);
                    schedule.ended(due.clone(), done.is_ok(), now);
                }
            }
            publish((&node, &maintained), &item, &due, &done);
            continue;
        }
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            changed = link.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(first.min(now + TURN)) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

/// Options are published again when this changes: their held fields, and the newest attach of a control plane node. After a
/// restore, that node must not find the keys of the backup in the ConfigMap.
fn options_trigger(state: &SiteState, cluster: &Name) -> (Vec<String>, Option<u64>) {
    let attaches = state.members(cluster).filter_map(|member| match member.phase {
        NodePhase::Attached { role: NodeRole::ControlPlane, cites, .. } => Some(cites.index),
        _ => None,
    });
    (state.held_fields(&ObjectId::options(cluster)), attaches.max())
}

/// The objects of an item whose values can come from several intents.
fn objects_with_fields(state: &SiteState, item: &Item, name: &Name, cites: &[Citation]) -> Vec<ObjectId> {
    match item {
        Item::Options => vec![ObjectId::options(name)],
        Item::Addon(_) => Vec::new(),
        Item::Marks(_) => (state.cluster(name).into_iter().flat_map(|cluster| cluster.marks.iter()))
            .filter(|(_, marks)| cites.contains(&marks.cites))
            .map(|(node, _)| ObjectId::ClusterLabels(name.clone(), *node))
            .collect(),
    }
}

fn missing_intent() -> Result<(), StageError> {
    let (title, text) =
        ("read the intents".to_owned(), "the signed intent is missing from this node's state".to_owned());
    Err(StageError { step: 0, title, text, remedy: "it is tried again".to_owned(), returned: false })
}

/// An item that is due, with what its schedule applies and the intents that order it.
type DueItem = (Item, Desired, Vec<Citation>);

/// The item that is due for the longest time, if any is due, and when the next one is due.
fn earliest(
    schedules: &mut BTreeMap<Item, Schedule<Desired>>,
    cluster: Option<Name>,
    all: BTreeMap<Item, Vec<Citation>>,
    now: Instant,
) -> (Option<DueItem>, Instant) {
    let Some(cluster) = cluster else { return (None, now + TURN) };
    let next = all.into_iter().map(|(item, cites)| {
        let due = Desired { cluster: cluster.clone(), cites: cites.iter().map(|c| c.digest).collect() };
        let at = schedules.entry(item.clone()).or_default().next(&due, now);
        (at, (item, due, cites))
    });
    match next.min_by_key(|(at, _)| *at) {
        Some((at, item)) if at <= now => (Some(item), at),
        Some((at, _)) => (None, at),
        None => (None, now + TURN),
    }
}

/// Publishes a result that differs from the previous one as an event.
fn publish(
    (node, maintained): (&Node, &Maintained),
    item: &Item,
    due: &Desired,
    done: &Result<(), StageError>,
) {
    if node.cancel.is_cancelled() {
        return;
    }
    let cites = due.cites.first().copied().unwrap_or(Digest([0; 32]));
    if !maintained.record(item, cites, done) {
        return;
    }
    node.report_now.notify_one();
    let what = match item {
        Item::Marks(_) => "labels and taints of nodes".to_owned(),
        Item::Addon(name) => format!("add-on {name}"),
        Item::Options => "options".to_owned(),
    };
    let cluster = &due.cluster;
    let text = match done {
        Ok(()) => format!("{what} of {cluster}: applied"),
        Err(error) if error.kind().is_waiting() => {
            format!("{what} of {cluster} waits: {}", clean_line(&error.text))
        }
        Err(error) => format!("{what} of {cluster}: {}; {}", clean_line(&error.text), error.remedy),
    };
    if done.as_ref().is_err_and(|error| !error.kind().is_waiting()) {
        tracing::warn!(%cluster, "{text}");
    }
    node.events.publish(events::now(), "cluster", cluster.as_str(), text);
}

#[cfg(test)]
mod tests {
    use qb_drivers::addons::JobProblem;

    use super::*;

    fn addon(name: &str) -> Item {
        Item::Addon(name.parse().expect("a name"))
    }

    fn cites(n: u8) -> Vec<Citation> {
        vec![Citation { digest: Digest([n; 32]), index: u64::from(n) }]
    }

    fn failed(text: &str) -> Result<(), StageError> {
        let remedy = "again".to_owned();
        Err(StageError { step: 1, title: "t".into(), text: text.into(), remedy, returned: false })
    }

    #[test]
    fn an_add_on_does_not_fail_while_its_job_runs() {
        let (start, minutes) = (Instant::now(), |n: u64| Duration::from_secs(60 * n));
        let job =
            qb_drivers::addons::manifest::objects("{apiVersion: batch/v1, kind: Job, metadata: {name: a}}");
        let job = job.expect("a manifest").remove(0);
        let [running, stuck] = [JobProblem::Running, JobProblem::Unfinished]
            .map(|of| waits(&of(job.clone()).to_string()).kind());
        let mut wait = Wait { since: start, advanced: start, patience: PATIENCE };
        assert_eq!(wait.pause(stuck, start), Some(Duration::ZERO));
        assert_eq!(wait.pause(stuck, start + minutes(10)), None);
        assert_eq!(wait.pause(running, start + minutes(90)), Some(Duration::from_secs(30)));
        assert!(wait.pause(stuck, start + minutes(99)).is_some());
        assert_eq!(wait.pause(stuck, start + minutes(100)), None);
    }

    #[test]
    fn one_that_fails_waits_and_holds_no_other() {
        let (now, mut schedules) = (Instant::now(), BTreeMap::new());
        let cluster: Option<Name> = Some("c1".parse().expect("a name"));
        let all = |n: u8| BTreeMap::from([(addon("bad"), cites(1)), (addon("good"), cites(n))]);
        let mut next = |n: u8, ok: Option<bool>| {
            let (due, at) = earliest(&mut schedules, cluster.clone(), all(n), now);
            let (item, due, _) = match due {
                Some(due) => due,
                None => return (None, (at - now).as_secs()),
            };
            if let Some(ok) = ok {
                schedules.entry(item.clone()).or_default().ended(due, ok, now);
            }
            (Some(item), 0)
        };
        assert_eq!(next(2, Some(false)).0, Some(addon("bad")));
        assert_eq!(next(2, Some(true)).0, Some(addon("good")));
        assert_eq!(next(2, None), (None, 2), "the failed one is next, after a pause");
        assert_eq!(next(3, Some(true)).0, Some(addon("good")), "a change is done at once");
        assert_eq!(next(3, None), (None, 2));
        assert!(earliest(&mut BTreeMap::new(), None, all(1), now).0.is_none(), "not its turn");
    }

    #[test]
    fn each_failure_is_news_once_and_failures_are_shown_first() {
        let maintained = Maintained::default();
        assert!(maintained.record(&addon("a"), Digest([1; 32]), &Ok(())));
        assert!(!maintained.record(&addon("a"), Digest([1; 32]), &Ok(())));
        assert!(maintained.record(&addon("b"), Digest([2; 32]), &failed("no kind\u{1b}[31m Foo\n")));
        assert!(!maintained.record(&addon("b"), Digest([2; 32]), &failed("no kind\u{1b}[31m Foo\n")));
        let shown = maintained.shown();
        assert_eq!((shown[0].text.as_str(), shown[0].remedy.as_str()), ("no kind[31m Foo", "again"));
        assert!(shown[1].text.is_empty() && shown[1].addon.is_some());
        assert!(maintained.record(&addon("b"), Digest([2; 32]), &failed("another")));
        assert!(maintained.record(&addon("b"), Digest([3; 32]), &failed("another")), "another intent");
        maintained.retain(|item| *item == addon("a"));
        assert_eq!(maintained.shown().len(), 1);
    }
}
