//! The tasks beside a Raft core: publish its view, take snapshots by size, detect when it ends or hangs, complete
//! changes that another leader started.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::blocking::blocking;
use crate::context::FatalReason;
use crate::limits::{SNAPSHOT_LOG_BYTES, VIEW_PERIOD, WATCHDOG_LIMIT, WATCHDOG_PERIOD};
use crate::other_voters;
use crate::seat::Seat;
use crate::types::{Metrics, pos};
use crate::view::RaftView;

/// Publishes the view on each change, and asks for a snapshot when the log has grown.
pub(crate) async fn publish(seat: Arc<Seat>, view: watch::Sender<Arc<RaftView>>) {
    let mut metrics = seat.raft.metrics();
    let mut purged = None;
    let mut voters = BTreeMap::new();
    loop {
        let now = metrics.borrow_watched().clone();
        if let Err(error) = &now.running_state {
            if !seat.cancel.is_cancelled() {
                seat.context.fail(FatalReason::Core(error.to_string()));
            }
            return;
        }
        let new = Arc::new(RaftView::of_seat(&now));
        view.send_if_modified(|old| {
            let changed = *old != new;
            *old = new.clone();
            changed
        });
        if !new.joint && voters != new.voters {
            voters.clone_from(&new.voters);
            store_voters(&seat, &new).await;
        }
        // Counted from the snapshot that exists: the library ignores a request while it builds one.
        let [snapshot, applied] = [&now.snapshot, &now.last_applied].map(|at| at.as_ref().map(|at| at.index));
        if seat.log.bytes_between(snapshot, applied) >= SNAPSHOT_LOG_BYTES {
            // Requests fail only when the core has ended, which the wait below detects.
            drop(seat.raft.trigger().snapshot().await);
        }
        // The library counts entries, and what it keeps of them may be large.
        if let Some(upto) = seat.log.beyond_bound().min(snapshot)
            && Some(upto) > purged
        {
            purged = Some(upto);
            drop(seat.raft.trigger().purge_log(upto).await);
        }
        // Log positions change with every write, so they are published at intervals. A new leader or voter is published at
        // once.
        let shown = who(&now);
        let rest = sleep(VIEW_PERIOD);
        tokio::pin!(rest);
        let mut news = false;
        while !news || !rest.is_elapsed() {
            tokio::select! {
                () = seat.cancel.cancelled() => return,
                () = &mut rest, if news => {}
                changed = metrics.changed() => {
                    if changed.is_err() {
                        if !seat.cancel.is_cancelled() {
                            seat.context.fail(FatalReason::Core("it is gone".into()));
                        }
                        return;
                    }
                    news = true;
                    let now = metrics.borrow_watched();
                    if now.running_state.is_err() || who(&now) != shown {
                        break;
                    }
                }
            }
        }
    }
}

/// Who leads, who votes, in which term.
fn who(metrics: &Metrics) -> impl PartialEq + use<> {
    let members = metrics.membership_config.log_id().as_ref().map(pos);
    let committed = metrics.committed_membership_config.log_id().as_ref().map(pos);
    (metrics.state, metrics.current_term, metrics.current_leader, members, committed)
}

/// Stores the list of voters. A failure matters only if this disk is damaged later: the node cannot recover by itself
/// then.
async fn store_voters(seat: &Seat, view: &RaftView) {
    let (dir, voters) = (seat.context.dir.clone(), view.voters.clone());
    let stored = blocking(move || other_voters::store(&dir, voters.into_values())).await;
    if let Ok(Err(error)) = stored {
        tracing::warn!(%error, "cannot store the list of voters");
    }
}

/// Checks whether the disk is full, and reserves space for that case.
async fn check_disk_space(seat: &Seat) {
    let reserve = seat.context.reserve.clone();
    let checked = match reserve.check_space() {
        Ok(0) => Ok(()),
        Ok(pieces) => blocking(move || reserve.set_aside(pieces)).await.unwrap_or(Ok(())),
        Err(error) => Err(error),
    };
    if let Err(error) = checked {
        tracing::warn!(%error, "cannot reserve space for a full disk");
    }
}

/// Completes a change of voters whose leader stopped between its two steps. No other change can start before that.
pub(crate) async fn finish_changes(seat: Arc<Seat>) {
    let work = async {
        let mut passing = None;
        let mut server = seat.raft.server_metrics();
        loop {
            // Without a timer of its own: changes are rare.
            while server.borrow_watched().membership_config.membership().get_joint_config().len() < 2 {
                if server.changed().await.is_err() {
                    return;
                }
            }
            sleep(WATCHDOG_PERIOD).await;
            let now = seat.metrics();
            let at = now.membership_config.log_id().as_ref().map(pos);
            let view = RaftView::of_seat(&now);
            // A change that is in progress takes its second step within this time.
            if view.is_leader() && view.joint && passing == at {
                let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
                if let Err(error) = seat.raft.change_membership(nobody, false).await {
                    tracing::warn!(%error, "cannot complete a change of voters yet");
                }
            }
            passing = at.filter(|_| view.joint);
        }
    };
    tokio::select! {
        () = seat.cancel.cancelled() => {}
        () = work => {}
    }
}

/// Reports a core that hangs and a log that failed, so that the process ends and the group does not wait for it.
pub(crate) async fn guard(seat: Arc<Seat>) {
    let mut tick = tokio::time::interval(WATCHDOG_PERIOD);
    loop {
        tokio::select! {
            () = seat.cancel.cancelled() => return,
            failure = seat.log.failed() => {
                seat.context.fail(FatalReason::Disk(failure.to_string()));
                return;
            }
            _ = tick.tick() => {}
        }
        check_disk_space(&seat).await;
        let alive = timeout(WATCHDOG_LIMIT, seat.raft.with_raft_state(|_| ()));
        tokio::select! {
            () = seat.cancel.cancelled() => return,
            alive = alive => if alive.is_err() {
                seat.context.fail(FatalReason::Hung(WATCHDOG_LIMIT));
                return;
            }
        }
    }
}
