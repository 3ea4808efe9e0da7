//! Follows a change of a cluster until it is finished, and prints its progress. Ctrl-C stops only the following.

use qb_client::follow::cluster::{Event, lacks_pod_network, replacement};
pub use qb_client::follow::cluster::{Goal, check_stopped, reached, timed_out};
use qb_model::board::ReplacementState;
use qb_model::{Millis, Name};
use qb_portal::view::{ClusterView, IntentView};
use tokio::time::Instant;

use crate::args::values::millis;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::interrupt::interrupted;
use crate::out::findings;
use crate::out::paint::Tone;
use crate::out::progress::{block, changes, current};
use crate::out::redraw::Redraw;
use crate::out::status_line::StatusLine;
use crate::text::{clean, plural, span};

/// The cluster as it was before a change that began at `since`, so that earlier events are not printed.
pub fn state_before(cluster: &ClusterView, since: Millis) -> ClusterView {
    let mut old = cluster.clone();
    for stage in &mut old.stages {
        stage.began = stage.began.filter(|began| *began < since);
        stage.ended = stage.ended.filter(|ended| *ended < since);
    }
    for member in &mut old.members {
        member.work = member.work.take().filter(|work| work.since < since);
    }
    old
}

struct ProgressView<'a> {
    ctx: &'a Ctx,
    label: String,
    since: Millis,
    redraw: Option<Redraw>,
    /// Without a terminal: says now and then what goes on.
    status: StatusLine,
    last: Option<ClusterView>,
}

impl ProgressView<'_> {
    fn show(&mut self, cluster: &ClusterView) {
        let out = &self.ctx.out;
        if out.quiet {
            // Nothing is printed, but this may be the last known state of the cluster.
            self.last = Some(cluster.clone());
            return;
        }
        let clock = out.clock();
        match &mut self.redraw {
            Some(redraw) => redraw.draw(&block(cluster, &self.label, &clock, &out.err)),
            None => {
                if self.last.is_none() && cluster.rehearsal {
                    out.print_err(&format!(
                        "rehearsal {}: simulates a cluster's life cycle without Kubernetes",
                        cluster.name
                    ));
                }
                let old = self.last.clone().unwrap_or_else(|| state_before(cluster, self.since));
                for line in changes(Some(&old), cluster, &clock) {
                    out.print_err(&line);
                }
                self.status.show(&current(cluster, &clock));
            }
        }
        self.last = Some(cluster.clone());
    }
}

/// Follows the change until the goal is reached.
///
/// # Errors
/// The change stopped, the time to wait is over, or Ctrl-C was pressed.
pub async fn follow(
    session: &mut Session<'_>,
    view: &IntentView,
    name: &Name,
    goal: Goal,
) -> Result<(), CliError> {
    let out = &session.ctx.out;
    let id = view.id.short();
    if session.ctx.globals.no_wait {
        out.hint(&format!("The change continues. To watch it: qb cluster show {name} --watch"));
        return if out.documents() { out.document(view) } else { Ok(()) };
    }
    tokio::select! {
        result = poll(session, view, name, &goal, &id) => result,
        () = interrupted() => {
            if out.live {
                // Begins a new line after the ^C of the terminal.
                out.print_err("");
            }
            Err(CliError::interrupted(format!("Stopped watching. The change continues: intent {id}."))
                .remedy(format!("qb cluster show {name} --watch")))
        }
    }
}

async fn poll(
    session: &mut Session<'_>,
    view: &IntentView,
    name: &Name,
    goal: &Goal,
    id: &str,
) -> Result<(), CliError> {
    let ctx = session.ctx;
    let out = &ctx.out;
    let redraw = (out.live && !out.documents()).then(|| Redraw::new(console::Term::stderr()));
    // Attaching resets the stages. For other changes, the stages of the last attach are not news.
    let since = if *goal == Goal::Serves { Millis(0) } else { view.at.unwrap_or_default() };
    let mut shown =
        ProgressView { ctx, label: id.to_owned(), since, redraw, status: StatusLine::new(out), last: None };
    let started = Instant::now();
    let show = |event: Event<'_>| match event {
        Event::Seen(cluster) => shown.show(cluster),
        Event::Stopped(found) => out.print_err(findings::findings(found, &out.err).trim_end()),
    };
    let (cluster, intent) = session.follow_cluster(view, name, goal, show).await?;
    if out.documents() {
        // Of a deleted cluster, print the last known state.
        let last = cluster.as_ref().or(shown.last.as_ref());
        return last.map_or_else(|| out.document(&intent), |last| out.document(last));
    }
    report_done(session, name, goal, cluster.as_ref(), started)
}

fn report_done(
    session: &Session<'_>,
    name: &Name,
    goal: &Goal,
    cluster: Option<&ClusterView>,
    started: Instant,
) -> Result<(), CliError> {
    let out = &session.ctx.out;
    let took = span(millis(started.elapsed()));
    let mark = out.err.marked(Tone::Good);
    let needs_network = *goal == Goal::Serves && cluster.is_some_and(lacks_pod_network);
    let what = match goal {
        _ if needs_network => format!("the nodes have joined {name}"),
        Goal::Serves => {
            let endpoint = cluster.and_then(|c| c.endpoint.as_ref()).map(|e| format!(" at {}", clean(e)));
            format!("{name} is ready{}", endpoint.unwrap_or_default())
        }
        Goal::Upgraded(version) => format!("{name} runs {version} on all nodes"),
        Goal::BackedUp(_) => format!("the data of {name} is backed up on all control plane nodes"),
        Goal::Restored => format!("the data of {name} is restored, and its control plane is ready"),
        Goal::EtcdReplaced(order) => match cluster.and_then(|c| replacement(c, order)).map(|it| it.state) {
            Some(ReplacementState::Unneeded) => {
                "nothing was replaced: the etcd member was found healthy".to_owned()
            }
            _ => "the old files are kept in /var/lib/etcd, and the new etcd member is healthy".to_owned(),
        },
        Goal::Rotated => format!("{name} accepts only its new certificates and tokens"),
        Goal::Left(nodes) => format!("{} back in the pool", plural(nodes.len(), "node")),
        Goal::Gone => format!("{name} is deleted, and its nodes are back in the pool"),
        Goal::HandedBack | Goal::Forgotten => format!("{name} runs as plain kubeadm"),
        Goal::Adopted => format!("{name} is adopted: its new nodes are only watched"),
        Goal::Managed => format!("these nodes of {name} are managed"),
    };
    let next = match goal {
        _ if needs_network => {
            format!(
                "install a pod network, which nodes need to become ready, unless your bundle or your own add-on \
                 has one: qb cluster addon set {name} calico"
            )
        }
        Goal::Gone | Goal::Forgotten => "qb node list".to_owned(),
        Goal::Adopted => format!("qb cluster health {name}"),
        Goal::HandedBack => "read /etc/kubernetes/RELEASED.md on one of its nodes".to_owned(),
        _ => format!("qb cluster show {name}"),
    };
    // Such as that the backup lacks keys.
    for member in cluster.iter().filter(|_| matches!(goal, Goal::BackedUp(_))).flat_map(|c| &c.members) {
        if let Some(upkeep) = member.upkeep.as_ref().filter(|it| !it.trouble.is_empty()) {
            let (trouble, remedy) = (clean(&upkeep.trouble), clean(&upkeep.remedy));
            out.print_err(&format!("Warning: on {}, {trouble}; {remedy}.", member.host));
        }
    }
    // The outcome of the intent is signed by the site, but its progress is not.
    let whose = if session.at_relay() { ", according to the relay" } else { "" };
    out.hint(&format!("{mark} {what} after {took}{whose}.  Next: {next}"));
    Ok(())
}
