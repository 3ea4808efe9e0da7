//! The handle that the agent holds.

mod seating;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use qb_model::{NodeId, RaftId};
use tokio::runtime::Handle;
use tokio::sync::{RwLock, watch};
use tokio_util::task::TaskTracker;

pub use seating::PromoteError;

use crate::blocking::blocking;
use crate::change::{ChangeError, ProposeError, ReadError, SeatAnswer, SeatQuestion, VoterChange};
use crate::context::{Context, FatalReason, Timing};
use crate::follow::Follower;
use crate::limits::{MAX_COMMAND, MAX_FRAME};
use crate::log::failures;
use crate::log::real_disk::open_disk;
use crate::log::reserve::Reserve;
use crate::machine::Machine;
use crate::other_voters;
use crate::peer::{PeerTransport, RpcKind};
use crate::seat::{Marker, Seat, SeatError, give_up_seat};
use crate::state::{SnapshotError, State};
use crate::view::{LogEnd, RaftView};
use crate::wire::{answer, decode};
use crate::{slow_leader, watch_seat};

/// What a node is started with.
#[derive(Debug, Clone)]
pub struct ConsensusConfig {
    /// The directory of seat, log and snapshots, used by this crate alone. A file beside it with the same name and the
    /// ending `seat-taken` stays when the directory is deleted: it prevents that a seat is taken twice.
    pub dir: PathBuf,
    /// This node.
    pub node: NodeId,
    /// Names the site and its epoch. Peers with another tag are refused.
    pub site_epoch_tag: [u8; 32],
    /// Timers.
    pub timing: Timing,
}

/// Why consensus does not start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The snapshot cannot be used.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The seat cannot be used. One that is lost is given up by itself, unless no other voter is known.
    #[error(transparent)]
    Seat(#[from] SeatError),
    /// The disk failed again and again.
    #[error(
        "the disk failed {times} times within a day, most recently with: {last}; replace it, or remove {}/disk-failed to try it again",
        dir.display()
    )]
    Disk {
        /// How often.
        times: usize,
        /// The last error.
        last: String,
        /// The directory on that disk.
        dir: PathBuf,
    },
}

/// A node has a seat or follows, never both.
enum Mode {
    Seated(Arc<Seat>),
    Following(Follower),
    Stopped,
}

struct Inner {
    /// Another one with each epoch.
    context: parking_lot::RwLock<Arc<Context>>,
    mode: RwLock<Mode>,
    view: watch::Sender<Arc<RaftView>>,
    tasks: TaskTracker,
    /// Runs every task of consensus, whichever runtime has caused it.
    runtime: Handle,
}

/// Consensus on this node. Clones share it.
#[derive(Clone)]
pub struct Consensus {
    inner: Arc<Inner>,
}

impl Consensus {
    /// Opens `config.dir` and continues in the mode that it records: with a seat, or following. All tasks of consensus
    /// run on the runtime that calls this, also those that later calls from other runtimes start.
    pub async fn open(
        config: ConsensusConfig,
        machine: Box<dyn Machine>,
        transport: Arc<dyn PeerTransport>,
    ) -> Result<Self, OpenError> {
        let (state, reserve, others) =
            open_state(&config.dir, config.node, config.site_epoch_tag, machine).await?;
        let context = Arc::new(Context {
            me: config.node,
            tag: config.site_epoch_tag,
            dir: config.dir,
            timing: config.timing,
            transport,
            state,
            reserve,
            hints: watch::Sender::default(),
            known: AtomicU64::default(),
            gather_ms: AtomicU64::default(),
            fatal: watch::Sender::default(),
        });
        let inner = Inner {
            mode: RwLock::new(Mode::Stopped),
            view: watch::Sender::default(),
            tasks: TaskTracker::new(),
            runtime: Handle::current(),
            context: parking_lot::RwLock::new(context),
        };
        let consensus = Self { inner: Arc::new(inner) };
        let mode = consensus.start_stored_mode(others).await?;
        *consensus.inner.mode.write().await = mode;
        Ok(consensus)
    }

    fn context(&self) -> Arc<Context> {
        self.inner.context.read().clone()
    }

    /// Starts in the mode that the directory records: with a seat, or following. A lost seat is given up if `others` have
    /// its data.
    async fn start_stored_mode(&self, others: bool) -> Result<Mode, SeatError> {
        let context = self.context();
        let begun = match Marker::load(&context.dir, &context.tag) {
            Ok(Some(marker)) => {
                marker.record_seat(&context.dir)?;
                self.sit(marker).await
            }
            Ok(None) => Ok(self.follow()),
            Err(error) => Err(error),
        };
        match begun {
            Err(error) if error.is_lost() && others => {
                tracing::error!(%error, "this seat is given up; the site will grant a new one");
                give_up_seat(&context.dir)?;
                Ok(self.follow())
            }
            begun => begun,
        }
    }

    /// Stops this node's part in its epoch: it votes and writes no more. Entries of its log that are not applied yet are
    /// applied, since they may have been acknowledged. The state is on disk when this returns. [`Consensus::enter`]
    /// continues in another epoch.
    pub async fn halt(&self) -> Result<(), PromoteError> {
        let mut mode = self.inner.mode.write().await;
        match std::mem::replace(&mut *mode, Mode::Stopped) {
            Mode::Seated(seat) => seat.finish().await.map_err(PromoteError::Raft)?,
            Mode::Following(follower) => follower.stop().await,
            Mode::Stopped => return Ok(()),
        }
        let state = &self.context().state;
        if state.applied().is_some() {
            state.persist().await?;
        }
        let applied = state.applied().map(|at| at.index);
        self.inner
            .view
            .send_replace(Arc::new(RaftView::of_follower(&state.membership().membership, applied)));
        Ok(())
    }

    /// Enters another epoch with the data in `dir`, as [`Consensus::open`] does. The data of the old epoch stays where it
    /// is. `machine` has the state with which the epoch started.
    pub async fn enter(
        &self,
        dir: PathBuf,
        site_epoch_tag: [u8; 32],
        machine: Box<dyn Machine>,
    ) -> Result<(), OpenError> {
        let mut mode = self.inner.mode.write().await;
        match std::mem::replace(&mut *mode, Mode::Stopped) {
            Mode::Seated(seat) => seat.stop().await,
            Mode::Following(follower) => follower.stop().await,
            Mode::Stopped => {}
        }
        let old = self.context();
        old.state.settle().await;
        old.reserve.release();
        let (state, reserve, others) = open_state(&dir, old.me, site_epoch_tag, machine).await?;
        let context = Arc::new(Context {
            me: old.me,
            tag: site_epoch_tag,
            dir,
            timing: old.timing,
            transport: old.transport.clone(),
            state,
            reserve,
            hints: old.hints.clone(),
            // A new epoch may start with fewer entries.
            known: AtomicU64::default(),
            gather_ms: AtomicU64::default(),
            fatal: old.fatal.clone(),
        });
        *self.inner.context.write() = context;
        *mode = self.start_stored_mode(others).await?;
        Ok(())
    }

    /// Where this node's log ends, or its state if it follows.
    pub async fn last(&self) -> Option<LogEnd> {
        let last = match self.seat().await {
            Some(seat) => seat.log.last(),
            None => self.context().state.applied(),
        };
        last.map(LogEnd::from)
    }

    async fn sit(&self, marker: Marker) -> Result<Mode, SeatError> {
        let inner = &self.inner;
        // The consensus library spawns its tasks on the current runtime.
        let mut opening = Box::pin(Seat::open(self.context(), marker));
        let opened = std::future::poll_fn(|waker| {
            let _own = inner.runtime.enter();
            opening.as_mut().poll(waker)
        });
        let seat = Arc::new(opened.await?);
        let _own = inner.runtime.enter();
        inner.tasks.spawn(watch_seat::publish(seat.clone(), inner.view.clone()));
        inner.tasks.spawn(watch_seat::guard(seat.clone()));
        inner.tasks.spawn(watch_seat::finish_changes(seat.clone()));
        inner.tasks.spawn(crate::timers::run(seat.clone()));
        inner.tasks.spawn(slow_leader::watch(seat.clone()));
        inner.tasks.spawn(seat.clone().listen());
        inner.tasks.spawn(crate::failover::watch_leader(seat.clone()));
        Ok(Mode::Seated(seat))
    }

    fn follow(&self) -> Mode {
        let _own = self.inner.runtime.enter();
        Mode::Following(Follower::start(self.context(), self.inner.view.clone()))
    }

    async fn seat(&self) -> Option<Arc<Seat>> {
        match &*self.inner.mode.read().await {
            Mode::Seated(seat) => Some(seat.clone()),
            Mode::Following(_) | Mode::Stopped => None,
        }
    }

    /// Proposes a command and returns its outcome. Only on the leader: the agent forwards.
    pub async fn propose(&self, command: Vec<u8>, deadline: Duration) -> Result<Vec<u8>, ProposeError> {
        if command.len() > MAX_COMMAND {
            return Err(ProposeError::TooLarge(command.len()));
        }
        match self.seat().await {
            Some(seat) => seat.propose(command, deadline).await,
            None => Err(ProposeError::NotLeader { leader: self.inner.view.borrow().leader }),
        }
    }

    /// Confirms with a quorum that this node leads, and returns the index that a read must see. It
    /// is applied here when this returns. Only on the leader.
    pub async fn linearizable(&self, deadline: Duration) -> Result<u64, ReadError> {
        match self.seat().await {
            Some(seat) => seat.linearizable(deadline).await,
            None => Err(ReadError::NotLeader { leader: self.inner.view.borrow().leader }),
        }
    }

    /// Returns once this node has applied `index`: a follower's half of a linearizable read, or of
    /// reading what one wrote. `false` if the deadline passed first.
    pub async fn wait_applied(&self, index: u64, deadline: Duration) -> bool {
        let mut applied = self.context().state.watch_applied();
        let reached = applied.wait_for(|at| at.is_some_and(|at| at.index >= index));
        matches!(tokio::time::timeout(deadline, reached).await, Ok(Ok(_)))
    }

    /// Answers a request of the connected peer `from`, whose identity the mesh has proved.
    pub async fn handle_rpc(&self, from: NodeId, kind: RpcKind, body: Bytes) -> Result<Bytes, String> {
        if body.len() > MAX_FRAME {
            return Err(format!("frame of {} bytes is greater than {MAX_FRAME}", body.len()));
        }
        let seat = self.seat().await.ok_or("this node holds no seat")?;
        match kind {
            RpcKind::Raft | RpcKind::Snapshot => seat.handle_raft(from, &body).await,
            RpcKind::Log => seat.handle_follow(&body).await,
            RpcKind::Echo => seat.handle_echo(&body),
            RpcKind::Suspect => seat.handle_suspect(&body),
            RpcKind::Seat => {
                let question: SeatQuestion = decode(&body).map_err(|e| e.to_string())?;
                if question.tag != self.context().tag {
                    return Err("request of another site or epoch".into());
                }
                let Marker { seat, store, .. } = seat.marker;
                Ok(answer(&body, &SeatAnswer { seat, store }))
            }
        }
    }

    /// Whether the disk is full. The node still votes, stores and applies then, in reserved space. Callers should propose
    /// nothing that can wait.
    pub fn disk_full(&self) -> bool {
        self.context().reserve.is_full()
    }

    /// What this node knows of the group.
    pub fn metrics(&self) -> watch::Receiver<Arc<RaftView>> {
        self.inner.view.subscribe()
    }

    /// Adds `node`, which has been promoted to `raft_id`, as a learner. Only on the leader.
    pub async fn add_learner(&self, raft_id: RaftId, node: NodeId) -> Result<(), ChangeError> {
        self.leading().await?.add_learner(raft_id, node).await
    }

    /// Promotes, removes or replaces voters in one change. Only on the leader.
    pub async fn change_voters(&self, change: VoterChange) -> Result<(), ChangeError> {
        self.leading().await?.change_voters(change).await
    }

    /// Transfers leadership to `to`. Only on the leader.
    pub async fn transfer_leader(&self, to: RaftId) -> Result<(), ChangeError> {
        self.leading().await?.transfer_leader(to).await
    }

    async fn leading(&self) -> Result<Arc<Seat>, ChangeError> {
        let leader = self.inner.view.borrow().leader;
        self.seat().await.ok_or(ChangeError::NotLeader { leader })
    }

    /// Sets nodes that may be voters, besides those in the committed membership. Raft requests of a peer that the
    /// membership does not have yet are accepted only if it is among these.
    pub fn set_voter_hints(&self, voters: Vec<NodeId>) {
        self.context().hints.send_if_modified(|old| {
            let new = *old != voters;
            *old = voters;
            new
        });
    }

    /// Records how far a voter has applied. A follower switches from a voter that is behind this and has nothing new.
    pub fn note_applied(&self, index: u64) {
        self.context().known.fetch_max(index, Ordering::Relaxed);
    }

    /// Sets how many nodes the site has. The more there are, the more entries a follower takes at a time.
    pub fn set_site_size(&self, nodes: usize) {
        self.context().gather_ms.store(crate::limits::gather_ms(nodes), Ordering::Relaxed);
    }

    /// The last connection to `peer` closed. If it leads, this node finds out at once whether it is
    /// gone, instead of waiting for the timers.
    pub async fn peer_closed(&self, peer: NodeId) {
        if let Some(seat) = self.seat().await {
            let _own = self.inner.runtime.enter();
            self.inner.tasks.spawn(async move {
                tokio::select! {
                    () = seat.cancel.cancelled() => {}
                    () = seat.clone().suspect_leader(peer) => {}
                }
            });
        }
    }

    /// Resolves when the process must end, with the reason.
    pub async fn fatal(&self) -> FatalReason {
        let mut fatal = self.context().fatal.subscribe();
        match fatal.wait_for(Option::is_some).await.map(|reason| reason.clone()) {
            Ok(Some(reason)) => reason,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Stops everything. The log is closed and a follower's state is on disk when this returns.
    pub async fn shutdown(&self) {
        match std::mem::replace(&mut *self.inner.mode.write().await, Mode::Stopped) {
            Mode::Seated(seat) => seat.stop().await,
            Mode::Following(follower) => follower.stop().await,
            Mode::Stopped => {}
        }
        self.context().state.settle().await;
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
    }
}

/// Opens the state in `dir`, unless its disk failed too often. Also returns whether other nodes have this node's data:
/// they do if other voters are known, or if this node has no seat.
async fn open_state(
    dir: &Path,
    me: NodeId,
    tag: [u8; 32],
    machine: Box<dyn Machine>,
) -> Result<(State, Arc<Reserve>, bool), OpenError> {
    let dir = dir.to_owned();
    let open = move || {
        let others = other_voters::exist(&dir, me) || matches!(Marker::load(&dir, &tag), Ok(None));
        check_failures(&dir)?;
        let reserve = Arc::new(Reserve::open(dir.clone()));
        let disk = open_disk(dir, Some(reserve.clone()));
        let disk = disk.map_err(|source| SnapshotError::Io { what: "read", source })?;
        Ok((State::open(disk, machine, others)?, reserve, others))
    };
    blocking(open).await.map_err(|e| SnapshotError::Task(e.to_string()))?
}

fn check_failures(dir: &Path) -> Result<(), OpenError> {
    let failed = failures::recent(dir);
    match failed.as_slice() {
        [] => Ok(()),
        [once] => {
            tracing::warn!(
                "the disk failed within the last 24 hours: {once}; reading all data from it again"
            );
            Ok(())
        }
        [.., last] => Err(OpenError::Disk { times: failed.len(), last: last.clone(), dir: dir.to_owned() }),
    }
}
