//! Certificates that kubeadm made on a control plane node: each node renews its own before they expire, without an
//! order. The nodes of a cluster take turns, so that the API stays available.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: decides when to renew, and runs the steps |
//! | `expiry.rs` | reads when each certificate expires |
//! | `on_host.rs` | in the helper: renews the files and restarts etcd, API server and the others, one by one |
//! | `serving.rs` | the names in the API server's certificate |

pub(crate) mod expiry;
pub(crate) mod on_host;
pub(crate) mod serving;

use std::time::Duration;

use qb_drivers::StepAction;
use qb_drivers::host_step::HostAction;
use qb_drivers::kubeadm::upkeep::{self, Certificates, Expiry};
use qb_model::ids::Millis;
use qb_model::site::permit::{Operation, Phase, Request};
use tokio::time::Instant;

use crate::host::clock;
use crate::host::dir::Dir;
use crate::host::jobs::order::{HostJob, Lane, Work, time_limit};
use crate::host::jobs::runner::Task;
use crate::kubernetes::control_plane::{ControlPlane, running_version};
use crate::service::exec::Exec;
use crate::service::exec::control_loop::Reconciler;
use crate::service::exec::problems::RENEWING;
use crate::service::progress::StepError;

/// How long after a renewal started its steps may still start: then the node's turn is nearly over.
const TURN: Duration = Duration::from_secs(15 * 60);

/// What to do about certificates now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Renewal {
    NotDue,
    /// Renew if the other control plane nodes are healthy: it is this node's turn.
    InTurn,
    /// Renew whatever the state of the others: parts of this node do not work any more.
    AtOnce,
}

/// Decides about certificates. `started` is whether an unfinished renewal exists and, if so, whether certificates had
/// expired when it started: parts of this node may still use those.
fn renewal_due(
    expiries: Result<&[Expiry], &StepError>,
    started: Option<bool>,
    slot: u16,
    now: Millis,
) -> Renewal {
    let judged = match expiries {
        Ok(all) => upkeep::judge(all, now),
        // An unfinished renewal has copies of the damaged files. Without it there is nothing to put back.
        Err(_) if started.is_some() => Certificates::Expired,
        Err(_) => return Renewal::NotDue,
    };
    match judged {
        _ if started == Some(true) => Renewal::AtOnce,
        Certificates::Expired => Renewal::AtOnce,
        Certificates::Valid if started.is_none() => Renewal::NotDue,
        Certificates::Due | Certificates::Valid if upkeep::is_turn(slot, now) => Renewal::InTurn,
        Certificates::Due | Certificates::Valid => Renewal::NotDue,
    }
}

/// Why this node does not renew its certificates, if an expired authority makes that useless.
pub(crate) fn expired_authority(root: &Dir) -> Option<StepError> {
    let authorities = expiry::authorities(root);
    let file = &upkeep::blocks_renewal(&authorities, clock::now())?.file;
    Some(StepError::new(
        format!("does not renew certificates, because their authority {file} has expired"),
        "check this machine's clock; if it is right, create a new cluster and move the workloads there",
    ))
}

fn is_valid(node: &ControlPlane, now: Millis) -> bool {
    expiry::read_renewable(&node.root).is_ok_and(|all| upkeep::judge(&all, now) != Certificates::Expired)
}

/// Renews the certificates of a control plane node if that is due.
pub(crate) struct Renew<'a>(pub(crate) &'a ControlPlane);

impl Reconciler for Renew<'_> {
    type Observed = (Result<Vec<Expiry>, StepError>, Option<bool>, u16, Millis);
    type Plan = Renewal;
    /// Whether they were renewed.
    type Outcome = bool;
    type Error = StepError;

    async fn observe(&mut self, _: &Exec) -> Result<Self::Observed, StepError> {
        let node = self.0;
        let (slot, now) = (node.own_member()?.slot, clock::now());
        let is_rotating = crate::security::rotation::record::is_half_way(&node.dir) && is_valid(node, now);
        if expired_authority(&node.root).is_some() || is_rotating {
            // Nothing is worth renewing: the node's report says why, or the rotation makes new certificates.
            return Ok((Ok(Vec::new()), None, slot, now));
        }
        Ok((expiry::read_renewable(&node.root), on_host::started(&node.dir), slot, now))
    }

    fn decide((expiries, started, slot, now): Self::Observed) -> Renewal {
        renewal_due(expiries.as_deref(), started, slot, now)
    }

    async fn act(&mut self, exec: &Exec, due: Renewal) -> Result<bool, StepError> {
        // An order of this node changes the same parts and goes first.
        let lock = (due != Renewal::NotDue).then(|| exec.0.running.try_lock());
        let Some(Ok(_running)) = lock else { return Ok(false) };
        exec.0.check_not_held()?;
        // A renewal must work without a leader, so it asks for no permit. It only gives way, and makes others wait.
        if due == Renewal::InTurn && exec.0.permits.is_restart_elsewhere() {
            return Ok(false);
        }
        let _permit = exec.0.permits.guard(Operation::Renewal);
        exec.0.permits.announce(Request::new(Operation::Renewal, Phase::Restart, None));
        let node = self.0;
        let server = format!("{}:{}", node.own_member()?.address, qb_drivers::kubeadm::API_SERVER_PORT);
        let steps = upkeep::renewal(&running_version(&node.root)?, &server);
        let steps = steps.map_err(|e| StepError::new(e.to_string(), "it is tried again"))?;
        let start = Instant::now();
        for step in &steps {
            let StepAction::Host { host: action } = &step.action else { continue };
            if due == Renewal::AtOnce && matches!(action, HostAction::OthersHealthy) {
                continue;
            }
            if start.elapsed() > TURN {
                return Err(StepError::new(
                    "this node's time slot for renewing certificates has ended",
                    "the renewal continues in its next time slot",
                ));
            }
            let job = HostJob::new(node.cluster.clone(), Work::Step(action.clone()));
            let task = Task { lane: Lane::Order, title: RENEWING, job, limit: time_limit(action) };
            let step = exec.0.run_job(task);
            if matches!(action, HostAction::RestartPart { .. }) {
                exec.planned_restart(&node.cluster, step).await?;
            } else {
                step.await?;
            }
        }
        tracing::info!(cluster = %node.cluster, "the certificates of the control plane were renewed");
        Ok(true)
    }

    fn report(&mut self, exec: &Exec, result: &Result<bool, StepError>) {
        if *result != Ok(false) {
            exec.0.record_result(&self.0.cluster, RENEWING, &result.clone().map(drop));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::limits::DAY_MS;

    use super::*;

    fn at_turn(slot: u16, turn: bool) -> Millis {
        let day = 20_000 * DAY_MS;
        let found = (0..).map(|n| Millis(day + n * 60_000)).find(|at| upkeep::is_turn(slot, *at) == turn);
        found.unwrap()
    }

    #[test]
    fn a_renewal_waits_for_its_turn_unless_it_is_too_late() {
        let error = StepError::damaged("x");
        for turn in [true, false] {
            let now = at_turn(3, turn);
            let ends = |days: u64| [Expiry { ends: now.plus(days * DAY_MS), name: String::new() }];
            let in_turn = if turn { Renewal::InTurn } else { Renewal::NotDue };
            for (days, started, expected) in [
                (365, None, Renewal::NotDue),
                (89, None, in_turn),
                (89, Some(false), in_turn),
                // The files are new, but not every part was restarted.
                (365, Some(false), in_turn),
                (365, Some(true), Renewal::AtOnce),
                (0, None, Renewal::AtOnce),
            ] {
                assert_eq!(
                    renewal_due(Ok(&ends(days)), started, 3, now),
                    expected,
                    "{days} {started:?} {turn}"
                );
            }
            assert_eq!(renewal_due(Err(&error), None, 3, now), Renewal::NotDue, "nothing to put back");
            assert_eq!(renewal_due(Err(&error), Some(false), 3, now), Renewal::AtOnce);
        }
    }
}
