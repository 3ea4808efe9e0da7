//! Reads what the summary needs from a verified fleet log.

use std::collections::BTreeSet;

use super::{LogFacts, OrderFacts};
use crate::basics::ids::Millis;
use crate::basics::limits::DAY_MS;
use crate::fleet::entry::{Body, Change};
use crate::fleet::log::{FleetLog, OrderState};
use crate::fleet::step::{Footprint, Order, Step, changes, footprints, has_only_common_steps};

impl LogFacts {
    /// The facts of a log at the time `now`. Every change of roles counts as a removal, since it may lower one.
    pub fn new(log: &FleetLog, now: Millis) -> Self {
        let (mut facts, mut steps) = (Self::default(), Vec::new());
        for signed in log.entries() {
            facts.digests.insert(signed.entry().seq, signed.digest());
            let (seq, body) = (signed.entry().seq, &signed.entry().body);
            let state = log.orders().get(&seq);
            match body {
                Body::Recover { .. }
                | Body::People(Change::Portal { trusted: false })
                | Body::People(Change::Remove { .. } | Change::KeyRevoke { .. } | Change::Roles { .. }) => {
                    facts.removals.push((seq, body.sentence()));
                }
                Body::Order(order) if state != Some(&OrderState::Withdrawn) => {
                    let (signed, footprints) = (signed.entry().issued_ms, footprints(order));
                    facts.orders.push(OrderFacts {
                        seq,
                        text: body.sentence(),
                        paused: state == Some(&OrderState::Paused),
                        series: order.series.clone(),
                        changes: changes(order, &footprints),
                        is_wanted: has_only_common_steps(order),
                        signed,
                        due: signed.plus(usual_ms(order, &footprints)),
                        expired: now >= order.expires_ms,
                    });
                    steps.push(footprints);
                }
                Body::Resume { order, .. } => {
                    if let Some(order) = facts.orders.iter_mut().rfind(|it| it.seq == *order) {
                        let resumed = signed.entry().issued_ms;
                        (order.signed, order.due) = (resumed, resumed.plus(order.due.since(order.signed)));
                    }
                }
                _ => {}
            }
        }
        let (mut later, mut repeated) = (Vec::<Footprint>::new(), BTreeSet::new());
        for (order, own) in facts.orders.iter_mut().zip(steps).rev() {
            let is_last = order.changes.is_some_and(|changes| repeated.insert(changes));
            order.is_wanted &=
                is_last && !own.iter().all(|step| later.iter().any(|other| other.replaces(step)));
            later.extend(Vec::from_iter(own.into_iter().filter(|step| !later.contains(step))));
        }
        facts
    }
}

/// How long a site may take for an order before that is a problem, in milliseconds.
fn usual_ms(order: &Order, footprints: &[Footprint]) -> u64 {
    let days = |step: &Step| if let Step::Maintain(it) = step { u64::from(it.days) } else { 0 };
    let usual = match order.rollout {
        // Maintenance windows open at least once a week.
        Some(_) => 8 * DAY_MS,
        None if order.parts.is_some() || footprints.iter().any(Footprint::is_long_running) => DAY_MS,
        None => DAY_MS / 24,
    };
    usual + order.steps.iter().map(days).max().unwrap_or(0) * DAY_MS
}
