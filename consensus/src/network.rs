//! The consensus library's requests to other voters, over the agent's transport.

mod commits;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};

use crate::blocking::blocking;
use crate::context::Context;
use crate::limits::{APPEND_DEADLINE, INSTALL_DEADLINE, SHARE_DEADLINE, SNAPSHOT_CHUNK};
use crate::peer::{RpcKind, TransportError};
use crate::state::{SnapshotBody, SnapshotInfo};
use crate::types::{Snapshot, Types, Vote, entry_to_wire, log_id, pos, vote_from_wire, vote_to_wire};
use crate::wire::{LogPos, RaftAnswer, RaftFrame, RaftRequest, SnapshotChunk, WireMember};

/// Pause between two checks for a state that other nodes accept.
const SHARE_POLL: Duration = Duration::from_millis(200);

/// Makes a client per member.
pub(crate) struct Network {
    pub(crate) context: Arc<Context>,
    pub(crate) seat: u64,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &WireMember) -> Client {
        Client { context: self.context.clone(), seat: self.seat, target, member: *node }
    }
}

/// Sends requests to one member. They name its storage too, so that a member with a new disk refuses them.
pub(crate) struct Client {
    context: Arc<Context>,
    seat: u64,
    target: u64,
    member: WireMember,
}

type Rpc<T> = Result<T, RPCError<Types>>;

impl Client {
    async fn call(&self, request: RaftRequest, action: RPCTypes, deadline: Duration) -> Rpc<RaftAnswer> {
        let kind = match &request {
            RaftRequest::Snapshot { .. } => RpcKind::Snapshot,
            _ => RpcKind::Raft,
        };
        let frame =
            RaftFrame { tag: self.context.tag, to_seat: self.target, to_store: self.member.store, request };
        let answer = self.context.request(self.member.node(), kind, &frame, deadline).await;
        answer.map_err(|error| match error {
            TransportError::Timeout => {
                RPCError::Timeout(Timeout { action, id: self.seat, target: self.target, timeout: deadline })
            }
            // Both make the library pause before it tries again.
            error => RPCError::Unreachable(Unreachable::new(&error)),
        })
    }

    async fn vote_call(&self, request: RaftRequest, option: &RPCOption) -> Rpc<VoteResponse<Types>> {
        match self.call(request, RPCTypes::Vote, option.hard_ttl()).await? {
            RaftAnswer::Vote { vote, granted, last } => {
                Ok(VoteResponse::new(vote_from_wire(&vote), last.as_ref().map(log_id), granted))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// The snapshot to send instead of the library's own: one that the member can verify. It covers at least as many
    /// entries, since the library expects the member to have them afterwards.
    async fn share(&self, least: Option<LogPos>) -> Rpc<SnapshotInfo> {
        fn away(error: impl std::error::Error + 'static) -> RPCError<Types> {
            RPCError::Unreachable(Unreachable::new(&error))
        }
        let until = tokio::time::Instant::now() + SHARE_DEADLINE;
        loop {
            if let Some(info) = self.context.state.share(least).await.map_err(away)? {
                return Ok(info);
            }
            if tokio::time::Instant::now() >= until {
                return Err(away(TransportError::Unreachable(
                    "no snapshot that other nodes would accept exists yet".into(),
                )));
            }
            tokio::time::sleep(SHARE_POLL).await;
        }
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Rpc<SnapshotResponse<Types>> {
        let stored = self.share(snapshot.meta.last_log_id.as_ref().map(pos)).await?;
        let (meta, sha256, total) = (stored.meta.clone(), stored.sha256, stored.length);
        let mut offset = 0;
        loop {
            let piece = stored.clone();
            let read = blocking(move || piece.read_piece(offset, SNAPSHOT_CHUNK)).await;
            let data = read.map_err(std::io::Error::other).flatten().map_err(|e| {
                RPCError::Network(NetworkError::from_string(format!("cannot read the snapshot: {e}")))
            })?;
            let end = offset + data.len() as u64;
            let chunk = SnapshotChunk { offset, total, sha256, data };
            let request = RaftRequest::Snapshot { vote: vote_to_wire(&vote), meta: meta.clone(), chunk };
            match self.call(request, RPCTypes::InstallSnapshot, INSTALL_DEADLINE).await? {
                RaftAnswer::SnapshotChunk { next } if next == end && end < total => {
                    offset = end;
                }
                RaftAnswer::SnapshotInstalled(vote) | RaftAnswer::HigherVote(vote) => {
                    return Ok(SnapshotResponse::new(vote_from_wire(&vote)));
                }
                other => return Err(unexpected(&other)),
            }
        }
    }
}

fn unexpected(answer: &RaftAnswer) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(format!("unexpected response: {answer:?}")))
}

/// What `answer` means for the library. `None` if it does not fit the request: the library trusts the positions that it gets.
fn append_result(rpc: &AppendEntriesRequest<Types>, answer: &RaftAnswer) -> Option<AppendResult<Types>> {
    match answer {
        RaftAnswer::Appended => Some(Ok(rpc.last_log_id())),
        RaftAnswer::AppendedTo(at) => {
            let at = at.as_ref().map(log_id);
            rpc.entries.iter().any(|entry| Some(entry.log_id) == at).then_some(Ok(at))
        }
        RaftAnswer::Conflict => Some(Err(AppendError::Conflict { log_id: rpc.prev_log_id?, hint: None })),
        RaftAnswer::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote_from_wire(vote)))),
        _ => None,
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotBody;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendResult<Types>> {
        // The library allows one heartbeat interval, which a slow fsync exceeds: the same entries
        // would be sent for ever. A heartbeat gets no longer, since the next one waits for it.
        let heartbeat = rpc.entries.is_empty();
        let deadline = if heartbeat { option.hard_ttl() } else { option.hard_ttl().max(APPEND_DEADLINE) };
        let request = RaftRequest::Append {
            vote: vote_to_wire(&rpc.vote),
            prev: rpc.prev_log_id.as_ref().map(pos),
            entries: rpc.entries.iter().map(entry_to_wire).collect(),
            commit: rpc.leader_commit.as_ref().map(pos),
        };
        let answer = self.call(request, RPCTypes::AppendEntries, deadline).await?;
        append_result(&rpc, &answer).ok_or_else(|| unexpected(&answer))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let requests = commits::merge(input, |request| !request.entries.is_empty());
        stream_append_sequential(self, Box::pin(requests), option)
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Rpc<VoteResponse<Types>> {
        let request = RaftRequest::Vote {
            vote: vote_to_wire(&rpc.vote),
            last: rpc.last_log_id.as_ref().map(pos),
            transfer: rpc.leadership_transfer_from.is_some(),
        };
        self.vote_call(request, &option).await
    }

    // The library's default grants.
    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Rpc<VoteResponse<Types>> {
        let request =
            RaftRequest::PreVote { vote: vote_to_wire(&rpc.vote), last: rpc.last_log_id.as_ref().map(pos) };
        self.vote_call(request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => Ok(sent?),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        let request = RaftRequest::Transfer {
            vote: vote_to_wire(req.from_leader()),
            to: *req.to_node_id(),
            last: req.last_log_id().map(pos),
        };
        match self.call(request, RPCTypes::TransferLeader, option.hard_ttl()).await? {
            RaftAnswer::Transferred => Ok(Ok(())),
            other => Err(unexpected(&other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry as _;

    use super::*;
    use crate::types::{Entry, Payload};

    #[test]
    fn a_voter_acknowledges_only_what_it_was_sent() {
        let at = |term, index| LogPos { term, leader: 1, index };
        let id = |index| log_id(&at(1, index));
        let mut rpc = AppendEntriesRequest::<Types> {
            vote: Vote::new(1, 1),
            prev_log_id: Some(id(4)),
            entries: (5..=6).map(|index| Entry::new(id(index), Payload::Blank)).collect(),
            leader_commit: None,
        };
        for (answer, expected) in [
            (RaftAnswer::Appended, Some(Ok(Some(id(6))))),
            (RaftAnswer::AppendedTo(Some(at(1, 5))), Some(Ok(Some(id(5))))),
            (RaftAnswer::AppendedTo(Some(at(1, 7))), None),
            (RaftAnswer::AppendedTo(Some(at(2, 5))), None),
            (RaftAnswer::AppendedTo(None), None),
            (RaftAnswer::Conflict, Some(Err(AppendError::Conflict { log_id: id(4), hint: None }))),
        ] {
            assert_eq!(append_result(&rpc, &answer), expected, "{answer:?}");
        }
        rpc.prev_log_id = None;
        assert_eq!(append_result(&rpc, &RaftAnswer::Conflict), None);
    }
}
