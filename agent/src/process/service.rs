//! The agent as a systemd service: readiness, watchdog and status line, and the text on the console of a
//! machine that waits to be authorized. Without systemd, nobody receives these messages.
//!
//! ```text
//!  the API's socket answers /healthz ──> READY=1
//!  observe() ── Observation ── line() ──> STATUS=, and issue() ──> the text above the console's login prompt
//!  runtime and mesh answer ──> WATCHDOG=1 (the Raft core has a watchdog of its own, which ends the process)
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use qb_model::Millis;
use qb_model::action::NodeRole;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};

use crate::context::node::Node;
use crate::context::text::words_of;
use crate::context::{events, files};
use crate::host;
use crate::host::clock;
use crate::host::clock::utc;
use crate::monitor::alerts::Alerts;

/// How long the API's socket may take to answer before the start counts as failed.
const ANSWERS: Duration = Duration::from_secs(10);
/// Pause between two updates of the status.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The status mentions a missing leader only after this time, in milliseconds, since an election takes a
/// moment.
const ELECTION_MS: u64 = 5_000;
/// How often a node that waits to be authorized repeats that in the journal.
const REMIND: Duration = Duration::from_secs(3_600);
/// The file in this service's runtime directory whose text the console shows above its login prompt.
const ISSUE: &str = "issue";

/// Reports readiness to systemd, once the API answers on its socket.
///
/// # Errors
/// The API does not answer in time.
pub async fn ready(status: &Arc<Status>) -> Result<()> {
    let path = &status.node.config.socket;
    let answer = timeout(ANSWERS, healthz(path)).await;
    answer
        .with_context(|| {
            format!("the API at {} has not answered within {} s", path.display(), ANSWERS.as_secs())
        })?
        .with_context(|| format!("the API at {} does not answer", path.display()))?;
    qb_service::ready(&line(&observe(status)));
    Ok(())
}

async fn healthz(socket: &Path) -> Result<()> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await?;
    let mut head = [0u8; 12];
    stream.read_exact(&mut head).await?;
    if head != *b"HTTP/1.1 200" {
        bail!("/healthz answers {}", String::from_utf8_lossy(&head));
    }
    Ok(())
}

/// The sources of the status that systemd and the console show.
pub struct Status {
    /// The node.
    pub node: Arc<Node>,
    /// The site's alerts, which know since when there is no leader.
    pub alerts: Arc<Alerts>,
    /// Messages for administrators that came up during the start.
    pub notices: Vec<String>,
}

/// The data from which the status line and the console's text are made.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observation {
    site: String,
    host: String,
    /// The words by which people compare the site and the node.
    words: (String, String),
    progress: Progress,
    /// A problem that an administrator should solve first.
    notice: Option<String>,
}

/// How far the node has come with its site.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Progress {
    /// Not authorized yet.
    #[default]
    Waiting,
    /// Admitted, but without a copy of the site's state yet.
    CatchingUp,
    /// Revoked.
    Revoked,
    /// A member: its part in the Raft group, its cluster and role there, and since when it knows no leader.
    Member { part: &'static str, cluster: Option<(String, &'static str)>, away: Option<Millis> },
}

/// The status line. A problem comes first.
fn line(observation: &Observation) -> String {
    let Observation { site, host, words, progress, notice } = observation;
    let text = match progress {
        Progress::Waiting => format!(
            "waiting to be authorized by site {site}: qb node authorize {host}, words of this node: {}",
            words.1
        ),
        Progress::CatchingUp => format!("admitted to site {site}, fetching the site's state"),
        Progress::Revoked => {
            format!(
                "revoked by site {site}: accepts no more orders; `qb-agent identity reset` makes this machine a new node"
            )
        }
        Progress::Member { part, cluster, away } => {
            let cluster = match cluster {
                Some((name, role)) => format!("cluster {name} ({role})"),
                None => "in the pool".to_owned(),
            };
            let away = away.map(|at| format!("; no leader known since {}", utc(at))).unwrap_or_default();
            format!("member of site {site}, {part}, {cluster}{away}")
        }
    };
    match notice {
        Some(notice) => format!("{notice}; {text}"),
        None => text,
    }
}

fn observe(status: &Status) -> Observation {
    let (state, raft, now) = (status.node.site(), status.node.raft(), status.node.site_now());
    let record = state.node(&status.node.id());
    let progress = if *status.node.revoked.borrow() {
        Progress::Revoked
    } else if let Some(record) = record.filter(|_| state.founded()) {
        let votes = raft.raft_id.is_some_and(|id| raft.voters.contains_key(&id));
        let role = |role| if role == NodeRole::ControlPlane { "control plane" } else { "worker" };
        Progress::Member {
            part: match (raft.is_leader(), votes) {
                (true, _) => "leads",
                (false, true) => "votes",
                (false, false) => "follows",
            },
            cluster: record
                .phase
                .cluster()
                .map(|c| (c.to_string(), record.phase.role().map_or("member", role))),
            away: status.alerts.state.leaderless().filter(|at| now.since(*at) > ELECTION_MS),
        }
    } else if *status.node.admission.admitted.borrow() || status.node.admission.record().founding.is_some() {
        Progress::CatchingUp
    } else {
        Progress::Waiting
    };
    Observation {
        site: status.node.site().name().to_string(),
        host: status.node.facts().host.to_string(),
        words: (words_of(&status.node.enrolment.site.0.0), words_of(&status.node.id().0)),
        progress,
        notice: clock::wrong(events::now(), status.node.known_time())
            .or_else(|| status.notices.first().cloned()),
    }
}

/// The text above the console's login prompt while the node waits to be authorized. Backslashes are replaced,
/// because the login program interprets them.
fn issue(observation: &Observation) -> Option<String> {
    (observation.progress == Progress::Waiting).then(|| {
        format!(
            "qb: {} waits to be authorized\nsite {}: {}\nnode: {}\n\n",
            observation.host, observation.site, observation.words.0, observation.words.1
        )
        .replace('\\', "/")
    })
}

/// The file with the console's text, and what was last written into it.
struct Console {
    path: Option<PathBuf>,
    shown: Option<String>,
}

impl Console {
    fn show(&mut self, text: Option<String>) {
        let Some(path) = self.path.as_ref().filter(|_| self.shown != text) else { return };
        let done = match &text {
            Some(text) => files::write_atomic(path, text.as_bytes(), 0o644),
            None => files::remove(path).map(drop),
        };
        if let Err(e) = done {
            tracing::debug!("cannot update the text on the console: {e}");
        }
        self.shown = text;
    }
}

/// Writes the console's text once before the agent reports readiness, so that services which start after it
/// find the text.
pub fn show_console(status: &Status) {
    console().show(issue(&observe(status)));
}

fn console() -> Console {
    Console { path: host::runtime_dir().map(|dir| dir.join(ISSUE)), shown: None }
}

/// Updates systemd's status line and the console's text for as long as the agent runs.
pub async fn run(status: Arc<Status>) {
    let (mut current, mut console) = (String::new(), console());
    // An agent that was killed may have left a text, which is deleted even if there is nothing to show now.
    console.shown = Some(String::new());
    let mut last_reminder = Instant::now();
    for notice in &status.notices {
        status.node.events.publish(events::now(), "agent", status.node.facts().host.as_str(), notice.clone());
    }
    loop {
        let observation = observe(&status);
        let line = line(&observation);
        if line != current {
            qb_service::status(&line);
            tracing::debug!("{line}");
            current = line;
        }
        if observation.progress == Progress::Waiting && last_reminder.elapsed() >= REMIND {
            last_reminder = Instant::now();
            tracing::info!("{current}");
        }
        console.show(issue(&observation));
        tokio::select! {
            () = status.node.next_round(CHECK_INTERVAL) => {}
            () = status.node.cancel.cancelled() => return,
        }
    }
}

/// Serves systemd's watchdog. Each signal is sent only after the runtime and the mesh have answered. If one
/// of them hangs, no signal is sent, and systemd restarts the agent.
pub async fn watchdog(node: Arc<Node>) {
    let Some(every) = qb_service::watchdog() else { return };
    loop {
        match timeout(every / 2, alive(&node)).await {
            Ok(Ok(())) => qb_service::alive(),
            Ok(Err(why)) => {
                tracing::error!("a part of this agent has stopped, systemd will restart it: {why}");
            }
            Err(_) => tracing::error!(
                "the mesh has not answered for {:?}, systemd will restart the agent",
                every / 2
            ),
        }
        tokio::select! {
            () = node.next_round(every) => {}
            () = node.cancel.cancelled() => return,
        }
    }
}

/// Checks that the runtime still runs tasks, and that the mesh answers.
async fn alive(node: &Node) -> Result<(), String> {
    // A task that never yields would block the runtime's queue, so this goes through that queue.
    tokio::spawn(async {}).await.map_err(|e| e.to_string())?;
    match node.mesh() {
        Some(mesh) => mesh.alive().await.map_err(|e| e.to_string()),
        None => Err("the mesh is not running".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(progress: Progress, notice: Option<&str>) -> Observation {
        Observation {
            site: "lyon".into(),
            host: "r1-01".into(),
            words: ("able baker".into(), "coal dune".into()),
            progress,
            notice: notice.map(str::to_owned),
        }
    }

    #[test]
    fn the_status_is_one_line() {
        let member = |part, cluster: Option<(&str, &'static str)>, away: Option<u64>| Progress::Member {
            part,
            cluster: cluster.map(|(name, role)| (name.to_owned(), role)),
            away: away.map(Millis),
        };
        for (progress, notice, want) in [
            (
                Progress::Waiting,
                None,
                "waiting to be authorized by site lyon: qb node authorize r1-01, words of this node: coal dune",
            ),
            (Progress::CatchingUp, None, "admitted to site lyon, fetching the site's state"),
            (member("votes", None, None), None, "member of site lyon, votes, in the pool"),
            (
                member("follows", Some(("blue", "worker")), Some(0)),
                None,
                "member of site lyon, follows, cluster blue (worker); no leader known since 1970-01-01 00:00 UTC",
            ),
            (
                member("leads", None, None),
                Some("the clock is wrong"),
                "the clock is wrong; member of site lyon, leads, in the pool",
            ),
            (
                Progress::Revoked,
                None,
                "revoked by site lyon: accepts no more orders; `qb-agent identity reset` makes this machine a new node",
            ),
        ] {
            assert_eq!(line(&observe(progress, notice)), want);
        }
    }

    #[test]
    fn the_console_shows_words_only_while_the_node_waits() {
        let text = issue(&observe(Progress::Waiting, None)).unwrap();
        assert!(text.contains("able baker") && text.contains("coal dune") && !text.contains('\\'), "{text}");
        assert_eq!(issue(&observe(Progress::CatchingUp, None)), None);
        let dir = std::env::temp_dir().join(format!("qb-issue-{}", std::process::id()));
        files::make_dir(&dir).unwrap();
        let path = dir.join(ISSUE);
        let mut console = Console { path: Some(path.clone()), shown: Some(String::new()) };
        console.show(Some(text.clone()));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
        console.show(None);
        assert!(!path.exists());
        std::fs::write(&path, "of an agent that was killed").unwrap();
        Console { path: Some(path.clone()), shown: Some(String::new()) }.show(None);
        assert!(!path.exists());
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[tokio::test]
    async fn healthz_succeeds_only_for_an_api_that_answers_200() {
        let dir = std::env::temp_dir().join(format!("qb-ready-{}", std::process::id()));
        files::make_dir(&dir).unwrap();
        let path = dir.join("agent.sock");
        assert!(healthz(&path).await.is_err(), "there is none");
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        for (answer, good) in
            [("HTTP/1.1 200 OK\r\n\r\nok", true), ("HTTP/1.1 503 no\r\n\r\n", false), ("", false)]
        {
            let request = healthz(&path);
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0u8; 64];
                assert!(stream.read(&mut request).await.unwrap() > 0);
                stream.write_all(answer.as_bytes()).await.unwrap();
            };
            let (answer_read, ()) = tokio::join!(request, serve);
            assert_eq!(answer_read.is_ok(), good, "{answer:?}");
        }
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
