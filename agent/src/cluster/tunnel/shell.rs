//! Carries a [shell session](qb_model::orders::shell) between a tunnel and the executor, which authorizes it. The agent
//! supplies the site's admins and policy, enters requests in the audit, and passes on the approvals of owners.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_exec::shell::{Proof, ToAgent, ToExecutor, frames};
use qb_link::noise::NoiseStream;
use qb_link::tunnel::{TunnelAnswer, answer};
use qb_model::Digest;
use qb_model::action::{Role, ShellPolicy};
use qb_model::document::GrantTarget;
use qb_model::grant::{AccessRecord, Granted};
use qb_model::judgement::shell::Rules;
use qb_model::orders::shell::{Down, FRAME_BYTES, Refusal, Up, approval_code, approval_target};
use qb_model::state::SiteState;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::{Receiver, Sender, WeakSender};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Tunnels;
use crate::cluster::grounds;
use crate::context::node::Node;
use crate::site::read_index;

/// After this time without a leader's confirmation, the owners' quorum can admit a request.
const LEADER_WAIT: Duration = Duration::from_secs(5);
/// How long a client may take to read the end of a session.
const LINGER: Duration = Duration::from_secs(120);

/// For each request that waits: what an approval of it signs, and the way to its executor.
pub(super) type Approvals = Mutex<Vec<(GrantTarget, WeakSender<ToExecutor>)>>;

/// Passes an approval to the session that waits for it.
///
/// # Errors
/// It is not an owner's, or no request has its code.
pub(super) fn approve(tunnels: &Tunnels, granted: &Granted, envelope: Vec<u8>) -> Result<(), String> {
    if granted.role() != Role::Owner {
        return Err(format!("only owners can approve a shell, and {} is not one", granted.admin()));
    }
    let waiting = tunnels.shell_approvals.lock();
    let session = waiting.iter().find(|(target, _)| *target == granted.target());
    session
        .and_then(|(_, executor)| executor.upgrade()?.try_send(ToExecutor::Approval(envelope)).ok())
        .ok_or_else(|| "no request with this code waits at this machine; ask for the current code".to_owned())
}

/// Serves the tunnel that `grant` has opened, until its session ends.
pub(super) async fn serve<S>(
    tunnels: &Arc<Tunnels>,
    grant: &[u8],
    mut stream: NoiseStream<S>,
) -> Result<(), qb_link::LinkError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    answer(&mut stream, &TunnelAnswer::Open).await?;
    let (to_client, mut from_client) = frames(stream, FRAME_BYTES);
    if let Err(refusal) = run(tunnels, grant, &to_client, &mut from_client).await {
        let (node, event) = (&tunnels.node, format!("a shell was refused or ended: {}", refusal.text));
        node.events.publish(node.site_now(), "node", node.facts().host.as_str(), event);
        // If this fails, the client is gone.
        let _ = to_client.try_send(Down::Refused(refusal));
    }
    // The client closes the tunnel. Closing it here could discard output that a slow client is still acknowledging.
    let _ = to_client.try_send(Down::End);
    let _ = timeout(LINGER, async { while from_client.recv().await.is_some() {} }).await;
    Ok(())
}

fn failed(why: impl std::fmt::Display) -> Refusal {
    Refusal::new("failed", why)
}

async fn run(
    tunnels: &Arc<Tunnels>,
    grant: &[u8],
    to_client: &Sender<Down>,
    from_client: &mut Receiver<Up>,
) -> Result<(), Refusal> {
    let node = &tunnels.node;
    // The executor decides. This check only keeps others from occupying its sessions.
    if check(node, grant).is_err() {
        // The policy may have been set a moment ago. Without a leader, this node's own copy counts.
        let _ = read_index::catch_up(node).await;
        check(node, grant)?;
    }
    if tunnels.shell_audit.is_full() {
        return Err(failed("too many sessions are not in the audit yet; see `qb site status`"));
    }
    if node.exec.get().is_some_and(|exec| exec.is_before_0_4()) {
        return Err(failed("this machine's executor is too old for shells; see `qb agent list`"));
    }
    let exec = node.exec.get().and_then(|exec| exec.remote());
    let exec = exec.ok_or_else(|| failed("shells need the packaged executor: install qb-agent"))?;
    let (to_executor, mut from_executor) = frames(exec.open_shell().await.map_err(failed)?, FRAME_BYTES);
    let mut session = Session { tunnels, to_client, to_executor, proven: None, audits: JoinSet::new() };
    let mut ended = session.carry(from_client, &mut from_executor).await;
    session.forget_request();
    drop(session);
    // The executor now ends the job, and sends its last record.
    while let Some(frame) = from_executor.recv().await {
        match frame {
            ToAgent::Request(record) | ToAgent::Record(record) => {
                tunnels.shell_audit.push(node, record).await;
            }
            ToAgent::Client(Down::Refused(refusal)) => ended = Err(refusal),
            ToAgent::Client(frame) => drop(to_client.try_send(frame)),
        }
    }
    ended
}

fn check(node: &Node, grant: &[u8]) -> Result<(), Refusal> {
    let state = node.site();
    let policy = state.shell_policy().map_or(ShellPolicy::OFF, |(policy, _)| policy);
    Rules { node: node.id(), trust: state.trust().clone(), policy }.judge(grant, node.site_now()).map(drop)
}

/// Returns once a request is in the audit, and this node knows every revocation before it.
async fn confirmed(tunnels: Arc<Tunnels>, record: AccessRecord) -> (Digest, bool) {
    tunnels.shell_audit.entered(&record).await;
    while read_index::catch_up(&tunnels.node).await.is_err() {
        sleep(Duration::from_secs(1)).await;
    }
    (record.grant, true)
}

struct Session<'a> {
    tunnels: &'a Arc<Tunnels>,
    to_client: &'a Sender<Down>,
    to_executor: Sender<ToExecutor>,
    /// The trust log and the policy that the executor has been sent.
    proven: Option<(Digest, Option<Digest>)>,
    /// Yields whether the waiting request is in the audit.
    audits: JoinSet<(Digest, bool)>,
}

impl Session<'_> {
    /// Returns when either end closes.
    async fn carry(
        &mut self,
        from_client: &mut Receiver<Up>,
        from_executor: &mut Receiver<ToAgent>,
    ) -> Result<(), Refusal> {
        let node = Arc::clone(&self.tunnels.node);
        let (mut changes, mut revoked, mut next) = (node.state.clone(), node.revoked.subscribe(), None);
        loop {
            // News of the site goes ahead of every frame, so that a revocation precedes an admission.
            let proof = self.new_proof(&node.site())?;
            for frame in proof.into_iter().chain(next.take()) {
                if self.to_executor.send(frame).await.is_err() {
                    return Ok(());
                }
            }
            tokio::select! {
                changed = changes.changed() => changed.map_err(|_| failed("the agent is stopping"))?,
                _ = revoked.changed() => {}
                Some(Ok((grant, is_logged))) = self.audits.join_next() => next = Some(ToExecutor::Logged(grant, is_logged)),
                frame = from_client.recv() => match frame {
                    Some(frame) => next = Some(ToExecutor::Client(frame)),
                    None => return Ok(()),
                },
                frame = from_executor.recv() => match frame {
                    Some(frame) => self.on_frame(frame).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    fn new_proof(&mut self, state: &SiteState) -> Result<Option<ToExecutor>, Refusal> {
        let node = &self.tunnels.node;
        if *node.revoked.borrow() || state.node(&node.id()).is_none() {
            return Err(Refusal::new("revoked", "this machine was revoked; see `qb node list`"));
        }
        let policy = state.shell_policy().map(|(_, cites)| cites);
        let current = (state.trust().head(), policy.map(|cites| cites.digest));
        if self.proven.replace(current) == Some(current) {
            return Ok(None);
        }
        let own =
            node.seal_record().ok_or_else(|| failed("the executor is not up yet; try again in a moment"))?;
        let policy = policy.and_then(|cites| grounds::cited(state, &cites));
        Ok(Some(ToExecutor::Proof(Box::new(Proof { grounds: grounds::of_trust(state), policy, own }))))
    }

    async fn on_frame(&mut self, frame: ToAgent) -> Result<(), Refusal> {
        let tunnels = self.tunnels;
        match frame {
            ToAgent::Client(Down::Refused(refusal)) => return Err(refusal),
            ToAgent::Client(frame) => {
                if frame == Down::Admitted {
                    self.forget_request();
                }
                self.to_client.try_send(frame).map_err(|_| failed("the client has stopped reading"))?;
            }
            ToAgent::Record(record) => tunnels.shell_audit.push(&tunnels.node, record).await,
            ToAgent::Request(record) => {
                tunnels.shell_audit.push(&tunnels.node, record.clone()).await;
                let (grant, code) = (record.grant, approval_code(&record.admin, &record.grant));
                tunnels.shell_approvals.lock().push((approval_target(&code), self.to_executor.downgrade()));
                self.audits.spawn(confirmed(Arc::clone(tunnels), record));
                self.audits.spawn(async move {
                    sleep(LEADER_WAIT).await;
                    (grant, false)
                });
            }
        }
        Ok(())
    }

    fn forget_request(&mut self) {
        self.audits = JoinSet::new();
        let is_other = |executor: Sender<ToExecutor>| !executor.same_channel(&self.to_executor);
        self.tunnels.shell_approvals.lock().retain(|(_, executor)| executor.upgrade().is_some_and(is_other));
    }
}
