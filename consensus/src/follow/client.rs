//! The client side: a node without a seat fetches the committed log from a voter.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use qb_model::NodeId;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::voter_choice::VoterChoice;
use super::{FollowAnswer, FollowQuestion, Want};
use crate::context::{Context, FatalReason};
use crate::limits::{
    FOLLOW_GRACE, FOLLOW_PAUSE_MAX, FOLLOW_PAUSE_MIN, FOLLOW_WAIT, MAX_ENTRIES_BYTES, MAX_SNAPSHOT,
    PERSIST_AFTER, SNAPSHOT_ENTRIES,
};
use crate::peer::{RpcKind, TransportError};
use crate::state::ApplyError;
use crate::view::{RaftView, Role};
use crate::wire::{LogPos, WireEntry, WirePayload, WireSnapshotMeta, decode};

/// The task that follows the log.
pub(crate) struct Follower {
    cancel: CancellationToken,
    task: JoinHandle<()>,
}

impl Follower {
    /// Starts to follow.
    pub(crate) fn start(context: Arc<Context>, view: watch::Sender<Arc<RaftView>>) -> Self {
        let cancel = CancellationToken::new();
        let stop = cancel.clone();
        let work = Work { context, view, stop, dirty: None, unsaved: 0, leader: None, term: 0 };
        let task = tokio::spawn(work.run());
        Self { cancel, task }
    }

    /// Ends it; the state is on disk when this returns.
    pub(crate) async fn stop(self) {
        self.cancel.cancel();
        if self.task.await.is_err() {
            tracing::error!("the follower ended with a panic");
        }
    }
}

/// Why a follower switches to another voter.
#[derive(Debug, thiserror::Error)]
enum Leave {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error("it has applied less than this node, or less than other voters")]
    Behind,
    #[error("its log has diverged from this node's")]
    Diverged,
    #[error("its answer is not valid: {0}")]
    Invalid(String),
    #[error("this node is stopping")]
    Stopped,
}

struct Work {
    context: Arc<Context>,
    view: watch::Sender<Arc<RaftView>>,
    /// Checked only while waiting, so that an answer that has arrived is applied and written completely.
    stop: CancellationToken,
    /// Since when changes wait to be persisted, and how many.
    dirty: Option<Instant>,
    unsaved: u64,
    leader: Option<NodeId>,
    term: u64,
}

impl Work {
    async fn run(mut self) {
        self.publish();
        let mut hints = self.context.hints.subscribe();
        let (mut choice, mut pause) = (VoterChoice::default(), FOLLOW_PAUSE_MIN);
        while !self.stop.is_cancelled() {
            let Some(voter) = choice.next(&self.voters()) else {
                tokio::select! {
                    () = self.stop.cancelled() => {}
                    _ = hints.changed() => {}
                }
                continue;
            };
            match self.round(voter).await {
                Ok(()) => {
                    choice.stay();
                    pause = FOLLOW_PAUSE_MIN;
                }
                Err(Leave::Stopped) => break,
                Err(why) => {
                    tracing::debug!(%voter, %why, "following another voter");
                    choice.leave();
                    tokio::select! {
                        () = self.stop.cancelled() => {}
                        () = tokio::time::sleep(pause) => {}
                    }
                    pause = (pause * 2).min(FOLLOW_PAUSE_MAX);
                }
            }
            self.persist(false).await;
        }
        self.persist(true).await;
    }

    /// The voters that can be followed: first the agent's hints, then the committed membership.
    fn voters(&self) -> Vec<NodeId> {
        let mut out = self.context.hints.borrow().clone();
        let membership = self.context.state.membership().membership;
        let is_voter = |id: &u64| membership.configs.iter().any(|c| c.contains(id));
        out.extend(membership.members.iter().filter(|(id, _)| is_voter(id)).map(|(_, m)| m.node()));
        let mut seen = std::collections::BTreeSet::from([self.context.me]);
        out.retain(|node| seen.insert(*node));
        out
    }

    async fn round(&mut self, voter: NodeId) -> Result<(), Leave> {
        let after = self.context.state.applied();
        // Before it is asked: what others apply meanwhile, this voter may well get a moment later.
        let known = self.context.known.load(Ordering::Relaxed);
        let wait = match self.dirty {
            Some(since) => PERSIST_AFTER.saturating_sub(since.elapsed()).min(FOLLOW_WAIT),
            None => FOLLOW_WAIT,
        };
        let want = Want::Entries { after, wait_ms: wait.as_millis() as u32 };
        let mut gather = false;
        match self.request(voter, want, wait + FOLLOW_GRACE).await? {
            // It is cut off from the others, and would be followed for as long as that lasts.
            FollowAnswer::Entries { entries, .. }
                if entries.is_empty() && after.map_or(0, |at| at.index) < known =>
            {
                return Err(Leave::Behind);
            }
            FollowAnswer::Entries { entries, term, leader } => {
                (self.term, self.leader) = (term, leader.map(NodeId));
                let bytes: usize = entries.iter().map(|entry| entry.payload.len()).sum();
                self.apply(after, entries)?;
                // One that catches up goes on at once.
                gather = (1..MAX_ENTRIES_BYTES / 2).contains(&bytes);
            }
            FollowAnswer::Snapshot { meta, total, sha256 } => {
                self.install(voter, after, meta, total, sha256).await?;
            }
            FollowAnswer::Behind => return Err(Leave::Behind),
            FollowAnswer::Diverged => {
                tracing::error!(%voter, at = ?after, "the voter's log has diverged from this node's");
                return Err(Leave::Diverged);
            }
            FollowAnswer::Chunk(_) | FollowAnswer::Gone => {
                return Err(Leave::Invalid("unexpected type of response".into()));
            }
        }
        self.publish();
        let pause = Duration::from_millis(self.context.gather_ms.load(Ordering::Relaxed));
        if gather && !pause.is_zero() {
            self.stop.run_until_cancelled(tokio::time::sleep(pause)).await;
        }
        Ok(())
    }

    async fn request(&self, voter: NodeId, want: Want, deadline: Duration) -> Result<FollowAnswer, Leave> {
        let question = FollowQuestion { tag: self.context.tag, want };
        tokio::select! {
            () = self.stop.cancelled() => Err(Leave::Stopped),
            answer = self.context.request(voter, RpcKind::Log, &question, deadline) => Ok(answer?),
        }
    }

    fn apply(&mut self, after: Option<LogPos>, entries: Vec<WireEntry>) -> Result<(), Leave> {
        let mut last = after;
        let mut decoded: Vec<(LogPos, WirePayload)> = Vec::with_capacity(entries.len());
        for entry in entries {
            let follows =
                last.map_or(entry.at.index == 0, |last| entry.at.index == last.index + 1 && entry.at > last);
            if !follows {
                return Err(Leave::Invalid(format!("entry {} is out of order", entry.at.index)));
            }
            last = Some(entry.at);
            let payload = decode(&entry.payload).map_err(|e| Leave::Invalid(e.to_string()))?;
            decoded.push((entry.at, payload));
        }
        if decoded.is_empty() {
            return Ok(());
        }
        self.dirty.get_or_insert_with(Instant::now);
        self.unsaved += decoded.len() as u64;
        self.context.state.apply(decoded).map(drop).map_err(|error| {
            self.context.fail(FatalReason::State(error.to_string()));
            Leave::Stopped
        })
    }

    async fn install(
        &self,
        voter: NodeId,
        after: Option<LogPos>,
        meta: WireSnapshotMeta,
        total: u64,
        sha256: [u8; 32],
    ) -> Result<(), Leave> {
        let last = meta.last.filter(|last| Some(*last) > after && total <= MAX_SNAPSHOT);
        let last = last.ok_or_else(|| {
            Leave::Invalid("the snapshot is older than this node's state, or too large".into())
        })?;
        let mut data = BytesMut::new();
        loop {
            let want = Want::Chunk { last, offset: data.len() as u64 };
            match self.request(voter, want, FOLLOW_WAIT).await? {
                FollowAnswer::Chunk(chunk) => {
                    data.extend_from_slice(&chunk.data);
                    if data.len() as u64 >= total || chunk.data.is_empty() {
                        break;
                    }
                }
                // It built a newer one: the next round asks for that.
                FollowAnswer::Gone => return Ok(()),
                _ => return Err(Leave::Invalid("unexpected type of response".into())),
            }
        }
        if <[u8; 32]>::from(Sha256::digest(&data)) != sha256 {
            return Err(Leave::Invalid("snapshot is damaged".into()));
        }
        match self.context.state.install(meta, data.freeze()).await {
            Ok(()) => Ok(()),
            Err(ApplyError::Refused(why)) => Err(Leave::Invalid(why)),
            Err(error) => {
                self.context.fail(FatalReason::State(error.to_string()));
                Err(Leave::Stopped)
            }
        }
    }

    async fn persist(&mut self, now: bool) {
        let due = self
            .dirty
            .is_some_and(|since| now || since.elapsed() >= PERSIST_AFTER || self.unsaved >= SNAPSHOT_ENTRIES);
        if !due {
            return;
        }
        match self.context.state.persist().await {
            Ok(_) => (self.dirty, self.unsaved) = (None, 0),
            Err(error) => self.context.fail(FatalReason::State(error.to_string())),
        }
    }

    fn publish(&self) {
        let state = &self.context.state;
        let applied = state.applied().map(|at| at.index);
        let mut view = RaftView::of_follower(&state.membership().membership, applied);
        (view.term, view.leader) = (self.term, self.leader);
        assert_eq!(view.role, Role::Following);
        let view = Arc::new(view);
        self.view.send_if_modified(|old| {
            let new = *old != view;
            *old = view;
            new
        });
    }
}
