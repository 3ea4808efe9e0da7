//! Reads what the summary needs from a verified fleet log.

use sha2::{Digest as _, Sha256};

use super::{Changes, LogFacts, OrderFacts};
use crate::basics::ids::{Digest, Millis};
use crate::basics::limits::DAY_MS;
use crate::fleet::entry::{Body, Change};
use crate::fleet::log::{FleetLog, OrderState};
use crate::fleet::step::{Footprint, Order, Step};

impl LogFacts {
    /// The facts of a log at the time `now`. Every change of roles counts as a removal, since it may lower one.
    pub fn new(log: &FleetLog, now: Millis) -> Self {
        let mut facts = Self::default();
        for signed in log.entries() {
            facts.digests.push(signed.digest());
            let (seq, body) = (signed.entry().seq, &signed.entry().body);
            let state = log.orders().get(&seq);
            match body {
                Body::Recover { .. }
                | Body::People(Change::Portal { trusted: false })
                | Body::People(Change::Remove { .. } | Change::KeyRevoke { .. } | Change::Roles { .. }) => {
                    facts.removals.push((seq, body.sentence()));
                }
                Body::Order(order) if state != Some(&OrderState::Withdrawn) => {
                    let steps = serde_json::to_vec(&order.steps).ok().filter(|_| !order.steps.is_empty());
                    let (changes, signed) = (Changes::of(order), signed.entry().issued_ms);
                    facts.orders.push(OrderFacts {
                        seq,
                        text: body.sentence(),
                        paused: state == Some(&OrderState::Paused),
                        series: order.series.clone(),
                        steps: steps.map(|bytes| Digest(Sha256::digest(bytes).into())),
                        due: signed.plus(usual_ms(order, &changes)),
                        changes,
                        signed,
                        expired: now >= order.expires_ms,
                    });
                }
                _ => {}
            }
        }
        facts
    }
}

impl Changes {
    fn of(order: &Order) -> Self {
        let footprints =
            order.steps.iter().map(Footprint::of).filter(|step| !step.is_preparation()).collect();
        // Parts of a rollout name its waves. They have steps only to prepare the common ones, or in the order of a template.
        Self {
            footprints,
            is_complete: order.series.is_none() && (order.parts.is_none() || order.rollout.is_some()),
        }
    }
}

/// How long a site may take for an order before that is a problem, in milliseconds.
fn usual_ms(order: &Order, changes: &Changes) -> u64 {
    let days = |step: &Step| if let Step::Maintain(it) = step { u64::from(it.days) } else { 0 };
    let usual = match order.rollout {
        // Maintenance windows open at least once a week.
        Some(_) => 8 * DAY_MS,
        None if order.parts.is_some() || changes.footprints.iter().any(Footprint::is_long_running) => DAY_MS,
        None => DAY_MS / 24,
    };
    usual + order.steps.iter().map(days).max().unwrap_or(0) * DAY_MS
}
