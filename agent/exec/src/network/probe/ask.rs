//! Probes ports of other nodes, and returns the results as a row of the preflight matrix. Slow nodes are probed again.

use std::io;
use std::time::{Duration, Instant};

use qb_model::preflight::{Cell, ProbeResult, Row};

use super::run::Run;
use super::target::{Prober, Target};

/// Round trips over this limit, in microseconds, are measured again, this often, and for at most so many nodes. If
/// more are slow, this machine itself is busy.
const SLOW_US: u32 = 20_000;
const REPEATS: usize = 4;
const MAX_SLOW: usize = 16;
/// Time limit for all probes together. The node that requested the row does not wait much longer.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Probes every port of every target; `None` stands for the own node. Blocks until all results are known: about a
/// second if ports drop packets, ten seconds at most.
///
/// # Errors
/// The system cannot wait for sockets, or has no randomness.
pub fn ask(asker: Prober, targets: &[Option<Target>]) -> io::Result<Row> {
    ask_until(asker, targets, Instant::now() + TIME_LIMIT)
}

/// Probes until `end`, and returns what is known by then.
pub(super) fn ask_until(asker: Prober, targets: &[Option<Target>], end: Instant) -> io::Result<Row> {
    let mut row = once(asker, targets, end)?;
    for _ in 0..REPEATS {
        let slow: Vec<Option<Target>> =
            targets.iter().zip(&row).map(|(target, cell)| slow_target(target, cell)).collect();
        let count = slow.iter().flatten().count();
        if count == 0 || count > MAX_SLOW || Instant::now() >= end {
            break;
        }
        for (cell, again) in row.iter_mut().zip(once(asker, &slow, end)?) {
            if again.rtt_us.is_some_and(|rtt| cell.rtt_us.is_none_or(|before| rtt < before)) {
                (cell.rtt_us, cell.ahead_us) = (again.rtt_us, again.ahead_us.or(cell.ahead_us));
            }
        }
    }
    Ok(row)
}

fn once(asker: Prober, targets: &[Option<Target>], end: Instant) -> io::Result<Row> {
    let mut run = Run::new(asker, targets)?;
    run.run(end)?;
    Ok(run.row())
}

/// A slow target with one port that answered. It is probed again alone, since a machine that was busy for a moment is
/// not far away.
fn slow_target(target: &Option<Target>, cell: &Cell) -> Option<Target> {
    let target = target.as_ref().filter(|_| cell.rtt_us.is_some_and(|rtt| rtt > SLOW_US))?;
    let mut heard = target.ports.iter().zip(&cell.ports);
    let (port, _) = heard.find(|(_, result)| matches!(result, ProbeResult::Ok { .. }))?;
    Some(Target { ports: vec![*port], ..target.clone() })
}
