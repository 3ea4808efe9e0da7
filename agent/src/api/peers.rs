//! Answers the requests that other members send over the mesh. Every answer has a limited size; an error is a
//! text for the requesting node.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use qb_consensus::RpcKind;
use qb_mesh::{DuplicateAgent, Handler, KnockStream, Lane, PeerEvent};
use qb_model::history::Period;
use qb_model::liveness::Observation;
use qb_model::{NodeId, wire};
use tokio_util::task::TaskTracker;

use crate::api::services::Services;
use crate::api::{addon_removal, drain_plan, fleet_report, inspection, manual_edits};
use crate::cluster::drain::{self, Drainer};
use crate::cluster::join_secrets::{self, JoinSecrets};
use crate::cluster::{secret_keys, successors, tunnel};
use crate::membership::duplicates::{self, Duplicates};
use crate::membership::knock;
use crate::messages::{
    AlertsAnswer, BlobPart, BlobRequest, BoardAnswer, HistoryAnswer, OpenPorts, Propose, Removal,
    SecretRequest, kind,
};
use crate::monitor::reports::{self, Reports};
use crate::monitor::{alerts, preflight};
use crate::site::{attestation, epochs, read_index};
use crate::software::bundles;

/// How long the leader works on a proposal that another node forwards.
const PROPOSE_DEADLINE: Duration = Duration::from_secs(4);

/// Answers other members.
pub struct PeerRequests {
    /// The parts of the agent that also answer the API.
    pub with: Arc<Services>,
    /// Receives reports.
    pub reports: Arc<Reports>,
    /// Creates join secrets.
    pub secrets: Arc<JoinSecrets>,
    /// Takes nodes out of this node's cluster.
    pub drainer: Arc<Drainer>,
    /// Learns of nodes whose key is used on two machines.
    pub duplicates: Arc<Duplicates>,
}

#[async_trait]
impl Handler for PeerRequests {
    async fn request(&self, from: NodeId, lane: Lane, kind: u8, body: Bytes) -> Result<Bytes, String> {
        if let Ok(raft) = RpcKind::try_from(kind)
            && crate::context::transport::lane_of(raft) == lane
        {
            let consensus = self.with.node.consensus.get().ok_or("consensus is not up yet")?;
            return consensus.handle_rpc(from, raft, body).await;
        }
        match lane {
            Lane::Control if kind == kind::BLOB => self.blob(&body, false).await,
            Lane::Control => self.control(from, kind, &body).await,
            Lane::Bulk => self.bulk(from, kind, &body).await,
            Lane::Blob if kind == kind::BLOB => self.blob(&body, true).await,
            _ => Err(format!("this agent does not know requests of kind {kind} on this lane: upgrade it")),
        }
    }

    async fn gossip(&self, from: NodeId, body: Bytes) {
        match wire::decode::<Observation>(&body) {
            Ok(word) => self.reports.detector.record_statement(from, word),
            Err(e) => tracing::debug!(%from, "cannot read a gossip message: {e}"),
        }
    }

    async fn duplicate_agent(&self, double: DuplicateAgent) {
        duplicates::record(&self.with.node, &self.duplicates, &double);
    }

    async fn peer(&self, event: PeerEvent) {
        match event {
            PeerEvent::Connected(peer) => {
                tracing::debug!(%peer, "connected");
                reports::peer_connected(&self.with.node, &peer);
                self.with.epochs.changed.notify_one();
            }
            PeerEvent::Closed(peer) => {
                tracing::debug!(%peer, "connection closed");
                if let Some(consensus) = self.with.node.consensus.get() {
                    consensus.peer_closed(peer).await;
                }
            }
        }
    }

    async fn knock(&self, from: NodeId, address: std::net::SocketAddr, stream: KnockStream) {
        if let Err(why) = knock::server::handle(&self.with.knocks, from, address.ip(), stream).await {
            tracing::debug!(%from, %address, "cannot handle a knock: {why}");
        }
    }
}

impl PeerRequests {
    async fn control(&self, from: NodeId, kind: u8, body: &[u8]) -> Result<Bytes, String> {
        let node = &self.with.node;
        match kind {
            kind::PROPOSE => {
                let what: Propose = read(body)?;
                if matches!(&what, Propose::Permit(change) if change.node != from) {
                    return Err("a node can only ask for its own permits".into());
                }
                answer(body, &self.with.proposer.submit_as_leader(what, PROPOSE_DEADLINE).await)
            }
            kind::REPORT => reports::receive(&self.reports, from, body),
            kind::ECHO => answer(body, &()),
            kind::SUSPECT => {
                if node.raft().voters.values().any(|voter| *voter == from) {
                    self.reports.detector.record_suspects(&read::<Vec<NodeId>>(body)?);
                }
                answer(body, &())
            }
            kind::BOARD => {
                let board = node.board().clone();
                answer(body, &BoardAnswer { now: node.site_now(), board })
            }
            kind::KNOCKS => {
                let state = node.site();
                let mut knocks = self.with.knocks.knocks();
                knocks.prune(node.site_now(), |n| !state.nodes().contains_key(n));
                answer(body, &knocks.list())
            }
            kind::SECRET => {
                let request: SecretRequest = read(body)?;
                answer(body, &join_secrets::provide(&self.secrets, from, request).await?)
            }
            kind::KEEP_COPY => answer(body, &bundles::backups::keep(&self.with.bundles, from, &read(body)?)?),
            kind::BUNDLES => answer(body, &self.with.bundles.store.list()),
            kind::REMOVAL => {
                let request: Removal = read(body)?;
                answer(body, &drain::start(&self.drainer, request).await?)
            }
            kind::OPEN => {
                let request: OpenPorts = read(body)?;
                if request.ports.len() > 64 {
                    return Err("a request may open at most 64 ports".into());
                }
                answer(body, &preflight::member::open_ports(&self.with.preflight, request).await)
            }
            kind::PROBE => answer(body, &preflight::member::probe(node, read(body)?).await?),
            kind::SURVEY => answer(body, &preflight::member::survey(node, read(body)?).await?),
            kind::RUNS => answer(body, &self.with.preflight.runs.briefs()),
            kind::ALERTS => {
                let mut list = alerts::list_for_member(&self.with.alerts);
                if let (AlertsAnswer::List(_, list), Ok(wire::Form::First)) = (&mut list, wire::form(body)) {
                    list.for_first_release();
                }
                match (&mut list, node.board().get(&from).map_or(0, |heard| heard.report.level)) {
                    (AlertsAnswer::List(_, list), ..3) => list.for_second_release(),
                    (AlertsAnswer::List(_, list), 3) => list.for_third_release(),
                    _ => {}
                }
                answer(body, &list)
            }
            kind::ADDRESS => answer(body, &crate::cluster::members::sign_address(node)),
            kind::ADDRESS_PROOF => {
                answer(body, &crate::cluster::members::prove_address(node, read(body)?).await)
            }
            kind::TIME => answer(body, &crate::context::events::now()),
            kind::WORKLOADS => answer(body, &inspection::own_workloads(node, from, read(body)?).await?),
            kind::LOGS => answer(body, &inspection::own_logs(node, from).await?),
            kind::ADDON_REMOVAL => answer(body, &addon_removal::ask_executor(node, read(body)?).await?),
            kind::DRAIN_PLAN => answer(body, &drain_plan::ask_executor(node, read(body)?).await?),
            kind::SURVEY_KUBERNETES => answer(body, &super::adoption::ask_executor(node).await?),
            kind::MANUAL_EDITS => answer(body, &manual_edits::ask_executor(node, read(body)?).await?),
            kind::REMOVED_APIS => answer(body, &super::upgrade_plan::ask_executor(node, read(body)?).await?),
            kind::TARGET => answer(body, &self.with.targets.status(&read(body)?)),
            kind::VOLUMES => answer(body, &self.with.volumes.status()),
            kind::BIND_CLAIM => answer(body, &self.with.volumes.bind(from, read(body)?).await?),
            kind::LEDGER => answer(body, &self.with.channels.ledger(&read(body)?)),
            kind::SENT => answer(body, &self.with.channels.adopt(from, read(body)?).await),
            kind::SECRET_KEY => answer(body, &secret_keys::provide(node, from, read(body)?).await?),
            kind::HAND_OVER => answer(body, &successors::hand_over(node, read(body)?).await?),
            kind::INHERIT => answer(body, &successors::receive(node, from, read(body)?).await?),
            kind::ROTATION_KEYS => {
                answer(body, &crate::cluster::rotation::provide(node, from, read(body)?).await?)
            }
            kind::RENEW => answer(body, &join_secrets::provide_again(node, from, &read(body)?).await?),
            kind::HISTORY | kind::LONG_HISTORY => {
                let (of, period): (Option<NodeId>, _) =
                    if kind == kind::HISTORY { (read(body)?, Period::Hour) } else { read(body)? };
                answer::<HistoryAnswer>(
                    body,
                    &self.with.history.samples(of.as_ref(), period, node.site_now()),
                )
            }
            kind::ATTEST => {
                answer(body, &attestation::sign_state(&self.with.attestor, from, read(body)?).await)
            }
            kind::LINK => answer(body, &attestation::sign_link(&self.with.attestor, from, read(body)?).await),
            kind::COUNTERSIGN => {
                answer(body, &attestation::sign_shortcut(&self.with.attestor, from, read(body)?).await)
            }
            kind::PROOF => answer(body, &self.with.attestor.store.proof(&read(body)?)),
            kind::EPOCH => {
                let theirs = epochs::answer(&self.with.epochs, from, read(body)?);
                answer(body, &epochs::EpochAnswer { log: Vec::new(), ..theirs })
            }
            kind::STANDING => answer(body, &epochs::member_status(&self.with.epochs).await),
            kind::AGREE => {
                let (at, request): (_, epochs::RecoveryRequest) = (self.with.epochs.clone(), read(body)?);
                let accepting = async move { epochs::accept(&at, from, request).await };
                answer(body, &run_to_completion(&node.tasks, accepting).await?)
            }
            kind::RECOVER => {
                let (at, envelope): (_, Vec<u8>) = (self.with.epochs.clone(), read(body)?);
                let leading = async move { epochs::lead(&at, &envelope).await };
                answer(body, &run_to_completion(&node.tasks, leading).await?)
            }
            kind::SSO_SIGN => answer(body, &self.with.sso_keys.sign(from, read(body)?).await),
            kind::SSO_REFRESH => answer(body, &self.with.sso_keys.fetch_soon()),
            kind::READ_INDEX => answer(body, &read_index::index(node).await?),
            _ => Err(format!(
                "this agent does not know requests of kind {kind} on the control lane: upgrade it"
            )),
        }
    }

    async fn bulk(&self, from: NodeId, kind: u8, body: &[u8]) -> Result<Bytes, String> {
        let _node = &self.with.node;
        match kind {
            kind::EPOCH => answer(body, &epochs::answer(&self.with.epochs, from, read(body)?)),
            kind::STATE => answer(body, &epochs::serve(&self.with.epochs, from, read(body)?).await),
            kind::FLEET_REPORT => answer(body, &fleet_report::sign(&self.with, read(body)?).await?),
            kind::FLEET_COPY_ADD => answer(body, &self.with.fleet_copy.add_here(read(body)?).await?),
            kind::FLEET_COPY_READ => answer(body, &self.with.fleet_copy.read_here(read(body)?).await?),
            kind::FLEET_ARCHIVE => answer(body, &self.with.fleet_copy.archive_here(read(body)?).await?),
            kind::AUDIT_SEGMENT => {
                answer(body, &self.with.archive.serve(read(body)?).await.map_err(|e| e.to_string())?)
            }
            kind::RUN => {
                let run: String = read(body)?;
                answer(body, &self.with.preflight.runs.find(&run))
            }
            kind::REPOSITORY => answer(body, &self.with.volumes.serve(from, read(body)?).await?),
            kind::TUNNEL_OPEN => {
                answer(body, &tunnel::forward::accept(&self.with.tunnels, from, read(body)?)?)
            }
            kind::TUNNEL_SEND => {
                answer(body, &tunnel::forward::write(&self.with.tunnels, from, read(body)?).await?)
            }
            kind::TUNNEL_TAKE => {
                answer(body, &tunnel::forward::poll(&self.with.tunnels, from, read(body)?).await?)
            }
            _ => {
                Err(format!("this agent does not know requests of kind {kind} on the bulk lane: upgrade it"))
            }
        }
    }

    /// Bytes of bundles use a lane of their own, so that no other request waits behind them.
    async fn blob(&self, body: &[u8], bytes: bool) -> Result<Bytes, String> {
        let request: BlobRequest = read(body)?;
        if !bytes && request.part != BlobPart::Have {
            return Err("bundles must be requested on the blob lane".into());
        }
        answer(body, &bundles::serve(&self.with.bundles, request).await?)
    }
}

/// Runs work that must not stop halfway in a task of its own. The task of a request ends when the peer closes
/// its stream, and a member that had stopped its part of the group for a recovery would then wait for ever.
async fn run_to_completion<T: Send + 'static>(
    tasks: &TaskTracker,
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, String> {
    tasks.spawn(work).await.map_err(|e| format!("the request was interrupted: {e}; see this agent's journal"))
}

fn read<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    wire::decode(body).map_err(|e| e.to_string())
}

/// Encodes an answer in the format of its request.
fn answer<T: serde::Serialize>(question: &[u8], value: &T) -> Result<Bytes, String> {
    wire::answer(question, value).map(Bytes::from).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_goes_on_when_its_request_is_aborted() {
        const PATIENCE: Duration = Duration::from_secs(20);
        let tasks = TaskTracker::new();
        let (begun, begins) = oneshot::channel();
        let (go_on, goes_on) = oneshot::channel::<()>();
        let (done, is_done) = oneshot::channel();
        let on = tasks.clone();
        let request = tokio::spawn(async move {
            let work = async move {
                let _ = begun.send(());
                let _ = goes_on.await;
                let _ = done.send(());
            };
            run_to_completion(&on, work).await
        });
        begins.await.expect("it begins");
        request.abort();
        assert!(request.await.is_err_and(|e| e.is_cancelled()));
        go_on.send(()).expect("the work is still there");
        tokio::time::timeout(PATIENCE, is_done).await.expect("in time").expect("it came to its end");
    }
}
