//! Checks requests of other voters and passes them to the consensus library.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse};
use qb_model::NodeId;
use tokio::time::Instant;

use crate::assembly::{Piece, take_piece};
use crate::gate::Gate;
use crate::limits::ASK_DEADLINE;
use crate::objecting::Objecting;
use crate::seat::Seat;
use crate::state::SnapshotBody;
use crate::types::{
    Entry, Payload, Snapshot, Types, entry_from_wire, log_id, membership_to_wire, meta_from_wire,
    payload_to_wire, pos, vote_from_wire, vote_to_wire,
};
use crate::wire::{
    LogPos, RaftAnswer, RaftFrame, RaftRequest, SnapshotChunk, WirePayload, WireSnapshotMeta, WireVote,
    answer, decode,
};

impl Seat {
    /// Answers a Raft request of the connected peer `from`.
    pub(crate) async fn handle_raft(&self, from: NodeId, body: &[u8]) -> Result<Bytes, String> {
        let (frame, current) = self.admit(from, body)?;
        let answered = match frame.request {
            RaftRequest::Append { vote, prev, entries, commit } => {
                self.record_heartbeat();
                let entries = entries.iter().map(entry_from_wire).collect::<Result<Vec<_>, _>>();
                let mut entries = entries.map_err(|e| e.to_string())?;
                let cut = self.screen(&mut entries, commit.as_ref()).await?;
                let cut = self.hold_back(&mut entries, commit.as_ref())?.or(cut);
                let request = AppendEntriesRequest {
                    vote: vote_from_wire(&vote),
                    prev_log_id: prev.as_ref().map(log_id),
                    entries,
                    leader_commit: commit.as_ref().map(log_id),
                };
                match self.append(request).await {
                    Ok(RaftAnswer::Appended) if cut.is_some() => Ok(RaftAnswer::AppendedTo(cut)),
                    other => other,
                }
            }
            RaftRequest::Vote { vote, last, transfer } => {
                let mut request = vote_request(&vote, last.as_ref());
                // The flag takes the voter's lease away. One node's word is not enough for that.
                request.leadership_transfer_from =
                    (transfer && self.allows_transfer(&current)).then(|| vote_from_wire(&current));
                self.raft.vote(request).await.map(vote_answer).map_err(|e| e.to_string())
            }
            // The same answer as while the lease lasts.
            RaftRequest::PreVote { .. } if self.spares(&current) => {
                Ok(RaftAnswer::Vote { vote: current, granted: false, last: self.log.last() })
            }
            RaftRequest::PreVote { vote, last } => {
                let request = vote_request(&vote, last.as_ref());
                self.raft.pre_vote(request).await.map(vote_answer).map_err(|e| e.to_string())
            }
            RaftRequest::Transfer { vote, to, last } => {
                self.record_transfer(vote);
                self.transfer(vote, to, last.as_ref()).await
            }
            RaftRequest::Snapshot { vote, meta, chunk } => self.snapshot(from, vote, meta, chunk).await,
        };
        answered.map(|value| answer(body, &value))
    }

    /// Decodes a request and judges its sender; also returns the vote that this node holds.
    fn admit(&self, from: NodeId, body: &[u8]) -> Result<(RaftFrame, WireVote), String> {
        let frame: RaftFrame = decode(body).map_err(|e| e.to_string())?;
        let metrics = self.metrics();
        let gate = Gate {
            tag: &self.context.tag,
            seat: self.marker.seat,
            store: &self.marker.store,
            term: metrics.current_term,
            membership: &membership_to_wire(metrics.membership_config.membership()),
            hints: &self.context.hints.borrow().clone(),
        };
        gate.check(from, &frame).map_err(|e| e.to_string())?;
        Ok((frame, vote_to_wire(&metrics.vote)))
    }

    /// Accepts only memberships with seats that the state granted. The library uses a membership as soon as it receives it,
    /// so a lying leader could create a majority of its own. Entries before such a membership stay, and the position of the
    /// last one is returned: this node may not have applied the grant yet, and the leader sends the rest again.
    ///
    /// # Errors
    /// It is the first entry, and this node's state has all that the leader committed before it.
    async fn screen(
        &self,
        entries: &mut Vec<Entry>,
        commit: Option<&LogPos>,
    ) -> Result<Option<LogPos>, String> {
        let state = &self.context.state;
        // Memberships that are applied already may name seats that were revoked since.
        let is_new = |entry: &Entry| state.applied().is_none_or(|at| entry.log_id.index > at.index);
        let stranger = |entry: &Entry| match payload_to_wire(&entry.payload) {
            WirePayload::Membership(membership) if is_new(entry) => state.stranger(&membership),
            _ => None,
        };
        let of_members = |entry: &Entry| matches!(entry.payload, Payload::Membership(_));
        let found = |entries: &[Entry]| entries.iter().position(|e| of_members(e) && stranger(e).is_some());
        let Some(at) = found(entries) else { return Ok(None) };
        if at > 0 {
            entries.truncate(at);
            return Ok(entries.last().map(|entry| pos(&entry.log_id)));
        }
        let before = entries[0].log_id.index.saturating_sub(1).min(commit.map_or(0, |at| at.index));
        let mut applied = state.watch_applied();
        let reached = applied.wait_for(|at| at.is_some_and(|at| at.index >= before));
        // If the grant is not applied by then, the leader sends the entry again.
        let _ = tokio::time::timeout(ASK_DEADLINE, reached).await;
        match stranger(&entries[0]) {
            None => Ok(None),
            Some(seat) => {
                tracing::error!(
                    seat,
                    "the leader sends a membership with a seat that the site never granted"
                );
                Err(format!("seat {seat} was never granted to the node that the membership names"))
            }
        }
    }

    /// Delays a command to which this node's machine objects, until others have committed it or
    /// [`HOLD_BACK`](crate::limits::HOLD_BACK) is over. As in [`Seat::screen`], earlier entries stay, and the position of the
    /// last one is returned.
    fn hold_back(&self, entries: &mut Vec<Entry>, commit: Option<&LogPos>) -> Result<Option<LogPos>, String> {
        let committed = commit.map_or(0, |at| at.index);
        let objection = |entry: &Entry| match &entry.payload {
            Payload::Normal(command) if entry.log_id.index > committed => {
                self.context.state.objects(&command.0)
            }
            _ => None,
        };
        let found = entries.iter().enumerate().find_map(|(at, entry)| Some((at, objection(entry)?)));
        match found {
            None => Ok(None),
            Some((_, why)) if self.has_objected_enough(&why) => Ok(None),
            Some((0, why)) => Err(why),
            Some((at, _)) => {
                entries.truncate(at);
                Ok(entries.last().map(|entry| pos(&entry.log_id)))
            }
        }
    }

    /// Records an objection. Returns whether this node has objected for as long as allowed.
    fn has_objected_enough(&self, why: &str) -> bool {
        let limit = self.context.timing.hold_back;
        let mut held = self.objecting.lock();
        let before = *held;
        let objecting = Objecting::again(before, Instant::now());
        *held = Some(objecting);
        let is_over = objecting.is_over(limit);
        // The leader sends it again and again, and there may be more of them.
        if is_over && !before.is_some_and(|before| before.is_over(limit)) {
            tracing::warn!(
                why,
                "accepting a command that this node has delayed, so that the site can continue"
            );
        }
        is_over
    }

    async fn append(&self, request: AppendEntriesRequest<Types>) -> Result<RaftAnswer, String> {
        let heard = (vote_to_wire(&request.vote), Instant::now());
        let answer = self.raft.append_entries(request).await.map_err(|e| e.to_string())?;
        if !matches!(answer, Err(AppendError::HigherVote(_))) {
            self.accepted.send_replace(Some(heard));
        }
        Ok(match answer {
            Ok(_) => RaftAnswer::Appended,
            Err(AppendError::Conflict { .. }) => RaftAnswer::Conflict,
            Err(AppendError::HigherVote(vote)) => RaftAnswer::HigherVote(vote_to_wire(&vote)),
        })
    }

    async fn transfer(&self, vote: WireVote, to: u64, last: Option<&LogPos>) -> Result<RaftAnswer, String> {
        let request = TransferLeaderRequest::new(vote_from_wire(&vote), to, last.map(log_id));
        match self.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => Ok(RaftAnswer::Transferred),
            Ok(Err(refused)) => Ok(RaftAnswer::TransferRefused(refused.to_string())),
            Err(fatal) => Err(fatal.to_string()),
        }
    }

    async fn snapshot(
        &self,
        from: NodeId,
        vote: WireVote,
        meta: WireSnapshotMeta,
        chunk: SnapshotChunk,
    ) -> Result<RaftAnswer, String> {
        let piece = {
            let mut assembly = self.assembly.lock();
            take_piece(&mut assembly, from, &meta, chunk)?
        };
        let data = match piece {
            Piece::Next(next) => return Ok(RaftAnswer::SnapshotChunk { next }),
            Piece::Whole(data) => data,
        };
        // Inside the library a refusal would end the process.
        self.context.state.verify(&data).await.map_err(|e| e.to_string())?;
        let meta = meta_from_wire(&meta).map_err(|e| e.to_string())?;
        let snapshot = Snapshot { meta, snapshot: SnapshotBody::Arrived(data) };
        let installed = self.raft.install_full_snapshot(vote_from_wire(&vote), snapshot).await;
        let answer = installed.map_err(|e| e.to_string())?;
        Ok(RaftAnswer::SnapshotInstalled(vote_to_wire(&answer.vote)))
    }
}

fn vote_request(vote: &WireVote, last: Option<&LogPos>) -> VoteRequest<Types> {
    VoteRequest::new(vote_from_wire(vote), last.map(log_id))
}

fn vote_answer(answer: VoteResponse<Types>) -> RaftAnswer {
    RaftAnswer::Vote {
        vote: vote_to_wire(&answer.vote),
        granted: answer.vote_granted,
        last: answer.last_log_id.as_ref().map(pos),
    }
}
