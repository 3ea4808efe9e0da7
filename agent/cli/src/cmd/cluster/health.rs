//! `qb cluster health`: one sentence, then what is wrong, the most harmful first.

use qb_client::follow::cluster::is_starting;
use qb_model::action::NodeRole;
use qb_model::waiting::WaitingOn;
use qb_model::{Millis, Name};
use qb_portal::view::{AlertView, ClusterState, ClusterView, KubernetesView, LossesView, MemberView};
use serde::Serialize;

use super::health_volumes::{LastAnswer, WithoutBackup};
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::{Paint, Tone};
use crate::out::waiting;
use crate::out::waiting::STALE;
use crate::text::{Clock, clean, plural};

/// Alerts that say what members and Kubernetes say themselves.
const COVERED: [&str; 3] = ["cluster-degraded", "node-silent", "step-failed"];

/// The health of a cluster. The serialized names are part of the JSON output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Nothing is wrong.
    #[serde(rename = "well")]
    Healthy,
    /// Something is wrong.
    #[serde(rename = "unwell")]
    Unhealthy,
    /// It is being built or deleted.
    Changing,
    /// Nobody can tell.
    Unknown,
}

impl State {
    fn exit(self) -> Exit {
        match self {
            Self::Healthy => Exit::Done,
            Self::Unhealthy => Exit::Failed,
            Self::Changing => Exit::StillGoing,
            Self::Unknown => Exit::Unreachable,
        }
    }

    fn tone(self) -> Tone {
        match self {
            Self::Healthy => Tone::Good,
            Self::Unhealthy => Tone::Broken,
            Self::Changing => Tone::Busy,
            Self::Unknown => Tone::Unknown,
        }
    }
}

/// How much a problem harms. The first is the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Harm {
    /// The control plane, or what is critical for another reason.
    ControlPlane,
    /// What all workloads need: a node, the DNS.
    Cluster,
    /// Nothing yet, but all of the cluster if nobody acts.
    Later,
    /// Some workloads.
    Workload,
}

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// How much it harms.
    pub harm: Harm,
    /// What it is about: `lyon-r1-01`, `pod shop/cart-5d8f-x2x`.
    pub about: String,
    /// What is wrong with it.
    pub text: String,
    /// What to do; empty if nothing is known to help.
    pub remedy: String,
}

/// The document that `-o json` prints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Health {
    /// Version of this document: 1.
    pub v: u8,
    /// The cluster.
    pub cluster: Name,
    /// How it is.
    pub state: State,
    /// Why, as a sentence without its subject.
    pub text: String,
    /// Whether this is how the cluster was when somebody last reached it.
    pub old: bool,
    /// What Kubernetes says in numbers; none if it was not read lately.
    pub kubernetes: Option<Counts>,
    /// What is wrong, the most harmful first.
    pub problems: Vec<Problem>,
    /// How many more problems there are.
    pub more: u32,
    /// Whether the loss of any one machine would take nothing down; none if that is not known.
    pub survives_one_loss: Option<bool>,
    /// What the loss of each machine would take down; none if that is not known.
    pub losses: Option<LossesView>,
    /// The claims among `losses` that have no known backup. [`assess`] leaves it empty, since that takes another request.
    pub without_backup: Vec<WithoutBackup>,
}

/// Nodes and pods.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// When they were counted.
    pub read: Millis,
    /// Nodes that are ready.
    pub nodes_ready: u32,
    /// All nodes.
    pub nodes: u32,
    /// Pods that run or have completed.
    pub pods_ready: u32,
    /// All pods.
    pub pods: u32,
}

fn is_silent(member: &MemberView) -> bool {
    member.waiting_on.as_ref().is_some_and(|waits| waits.code == "node.silent")
}

fn of_member(member: &MemberView) -> Vec<Problem> {
    let control = member.role == NodeRole::ControlPlane;
    let harm = if control { Harm::ControlPlane } else { Harm::Cluster };
    let about = member.host.to_string();
    let problem = |text: String, remedy: String| Problem { harm, about: about.clone(), text, remedy };
    if let Some(waits) = member.waiting_on.as_ref().filter(|_| is_silent(member)) {
        // What it said before is old.
        return vec![problem(waiting::short(waits), waiting::remedy(waits).unwrap_or_default())];
    }
    let failed = member.work.as_ref().and_then(|work| work.error.clone());
    let failed = failed.map(|error| problem(error, format!("qb node show {about}")));
    let fault = member.waiting_on.as_ref().filter(|waits| waits.code == qb_model::plan::why::UNHEALTHY);
    let remedy = fault.and_then(waiting::remedy).unwrap_or_else(|| format!("qb node show {about}"));
    let units = member.unwell.iter().map(|unit| problem(unit.clone(), remedy.clone()));
    failed.into_iter().chain(units).collect()
}

fn of_kubernetes(health: &KubernetesView) -> impl Iterator<Item = Problem> + '_ {
    health.troubles.iter().map(|trouble| {
        let restarts = match trouble.restarts {
            0 => String::new(),
            n => format!(", {}", plural(n as usize, "restart")),
        };
        Problem {
            harm: if trouble.core { Harm::Cluster } else { Harm::Workload },
            about: trouble.about.clone(),
            text: format!("{}{restarts}", trouble.reason),
            remedy: trouble.remedy.clone(),
        }
    })
}

fn of_alert(alert: &AlertView) -> Problem {
    Problem {
        harm: if alert.severity == "critical" { Harm::ControlPlane } else { Harm::Later },
        about: alert.subject.clone(),
        text: alert.text.clone(),
        remedy: alert.remedy.clone().unwrap_or_default(),
    }
}

/// Judges a cluster by what a door shows of it, of its site, and of the alerts there.
pub fn assess(cluster: &ClusterView, site: &[WaitingOn], alerts: &[AlertView]) -> Health {
    let of_cluster = |alert: &&AlertView| {
        let member = |member: &MemberView| member.host.as_str() == alert.subject && !is_silent(member);
        alert.resolved.is_none()
            && alert.silenced.is_none()
            && !COVERED.contains(&alert.rule.as_str())
            && !qb_model::alerts::Rule::all().any(|rule| rule.is_about_site() && rule.word() == alert.rule)
            && (alert.subject == cluster.name.as_str() || cluster.members.iter().any(member))
    };
    let kubernetes = cluster.kubernetes.as_ref();
    let mut problems: Vec<Problem> = cluster.members.iter().flat_map(of_member).collect();
    problems.extend(kubernetes.into_iter().flat_map(of_kubernetes));
    problems.extend(alerts.iter().filter(of_cluster).map(of_alert));
    let starts = problems.is_empty() && is_starting(cluster);
    if let Some(waits) = cluster.waiting_on.as_ref().filter(|_| problems.is_empty()) {
        let remedy = waiting::remedy(waits).unwrap_or_default();
        let (about, text) = (waits.subject.clone(), waiting::short(waits));
        problems.push(Problem { harm: Harm::Later, about, text, remedy });
    }
    problems.sort_by_key(|problem| problem.harm);
    let more = kubernetes.map_or(0, |health| health.more);
    let stale = site.iter().find(|waits| waits.code == STALE);
    let mut control = cluster.members.iter().filter(|m| m.role == NodeRole::ControlPlane).peekable();
    let (state, text) = match cluster.state {
        _ if crate::out::marks::is_restoring(cluster) => (State::Changing, "is being restored".to_owned()),
        ClusterState::Empty => (State::Unhealthy, "has no nodes".to_owned()),
        ClusterState::Preflight | ClusterState::Initializing => {
            (State::Changing, "is being built".to_owned())
        }
        ClusterState::Deleting => (State::Changing, "is being deleted".to_owned()),
        ClusterState::Releasing => (State::Changing, "is being released".to_owned()),
        _ if control.peek().is_some() && control.all(is_silent) => {
            (State::Unknown, "is unknown: none of its control plane nodes answers".to_owned())
        }
        _ if kubernetes.is_none() && !cluster.rehearsal => {
            (State::Unknown, "is unknown: there is no recent report from its API server".to_owned())
        }
        _ if starts => (State::Changing, "is starting".to_owned()),
        _ if problems.is_empty() => (State::Healthy, "is healthy".to_owned()),
        _ => (State::Unhealthy, format!("has {}", plural(problems.len() + more as usize, "problem"))),
    };
    let (state, text) = match stale {
        Some(stale) => (State::Unknown, format!("is unknown: {} {}", stale.subject, waiting::short(stale))),
        None => (state, text),
    };
    // An API server that does not answer has reported no counts.
    let counts = kubernetes.filter(|health| health.nodes > 0).map(|health| Counts {
        read: health.read,
        nodes_ready: health.nodes_ready,
        nodes: health.nodes,
        pods_ready: health.pods_ready,
        pods: health.pods,
    });
    let is_settled = matches!(state, State::Healthy | State::Unhealthy);
    let losses = kubernetes.filter(|_| is_settled).and_then(|health| health.losses.clone());
    // Kubernetes may not know yet of a machine that has just failed.
    let is_whole = problems.iter().all(|problem| problem.harm > Harm::Cluster);
    let survives_one_loss =
        losses.as_ref().map(|losses| losses.nodes.is_empty()).filter(|survives| !survives || is_whole);
    let (cluster, old) = (cluster.name.clone(), stale.is_some());
    Health {
        v: 1,
        cluster,
        state,
        text,
        old,
        kubernetes: counts,
        problems,
        more,
        survives_one_loss,
        losses,
        without_backup: Vec::new(),
    }
}

/// What depends on each machine, as lines.
fn loss_lines(losses: &LossesView) -> String {
    let mut out = String::new();
    for loss in &losses.nodes {
        out.push_str(&format!("If {} is lost:\n", clean(&loss.node)));
        for effect in &loss.effects {
            out.push_str(&format!("  {} {}\n", clean(&effect.about), clean(&effect.text)));
        }
        if loss.more > 0 {
            out.push_str(&format!("  and {} more\n", loss.more));
        }
    }
    if losses.more > 0 {
        out.push_str(&format!(
            "Something also depends on {}.\n",
            plural(losses.more as usize, "other machine")
        ));
    }
    if losses.partial {
        out.push_str("This list is incomplete: in a cluster of this size, only local claims are checked.\n");
    }
    out
}

/// The output of `qb cluster health`.
pub fn page(health: &Health, clock: &Clock, paint: &Paint) -> String {
    let mark = paint.marked(health.state.tone());
    let mut out = format!("{mark} {} {}.", health.cluster, clean(&health.text));
    if let Some(counts) = &health.kubernetes {
        let Counts { read, nodes_ready, nodes, pods_ready, pods } = counts;
        let read = clock.ago(*read);
        out.push_str(&format!(
            " {nodes_ready} of {nodes} nodes ready, {pods_ready} of {pods} pods healthy, {read} ago."
        ));
    }
    out.push('\n');
    if health.old && !health.problems.is_empty() {
        out.push_str("Problems when it was last reachable:\n");
    }
    for problem in &health.problems {
        let tone = match problem.harm {
            _ if health.old => Tone::Unknown,
            Harm::Later => Tone::You,
            _ => Tone::Broken,
        };
        out.push_str(&format!(
            "{} {}  {}\n",
            paint.marked(tone),
            clean(&problem.about),
            clean(&problem.text)
        ));
        if !problem.remedy.is_empty() {
            out.push_str(&format!("  {}\n", clean(&problem.remedy)));
        }
    }
    if health.more > 0 {
        out.push_str(&format!("  and {} more: qb kubectl {} -- get pods -A\n", health.more, health.cluster));
    }
    if health.survives_one_loss == Some(true) {
        out.push_str("It survives the loss of any one machine.\n");
    }
    out.extend(health.losses.as_ref().map(loss_lines));
    for WithoutBackup { claims, text, remedy } in &health.without_backup {
        let (mark, claims) =
            (paint.marked(Tone::You), Vec::from_iter(claims.iter().map(|claim| clean(claim))));
        out.push_str(&format!("{mark} pvc {}  {}\n  {remedy}\n", claims.join(", "), clean(text)));
    }
    out
}

pub(super) async fn health(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    let ctx = session.ctx;
    let (last, backups) = (std::cell::Cell::new(State::Unknown), LastAnswer::default());
    print_or_watch(session, false, async |session| {
        let cluster = session.api.cluster(name).await?;
        let (site, alerts) = (session.api.site().await?, session.api.alerts().await?);
        let mut health = assess(&cluster, &site.waiting_on, &alerts);
        if let Some(losses) = &health.losses {
            health.without_backup = backups.judge(session, &cluster, losses).await;
        }
        last.set(health.state);
        let text = page(&health, &ctx.out.clock(), &ctx.out.paint);
        let lines = vec![format!("{} {}", health.cluster, clean(&health.text))];
        Ok(Listing { items: vec![(health.cluster.to_string(), health)], text, footer: None, lines })
    })
    .await?;
    match last.get().exit() {
        Exit::Done => Ok(()),
        // Everything is printed already.
        exit => Err(CliError { exit, ..CliError::failed("") }),
    }
}
