//! Reads what the summary needs from a verified fleet log.

use sha2::{Digest as _, Sha256};

use super::{LogFacts, OrderFacts};
use crate::basics::ids::{Digest, Millis};
use crate::fleet::entry::{Body, Change};
use crate::fleet::log::{FleetLog, OrderState};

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
                Body::Order(order) if now < order.expires_ms && state != Some(&OrderState::Withdrawn) => {
                    let paused = state == Some(&OrderState::Paused);
                    let steps = serde_json::to_vec(&order.steps).ok().filter(|_| !order.steps.is_empty());
                    let (series, steps) =
                        (order.series.clone(), steps.map(|bytes| Digest(Sha256::digest(bytes).into())));
                    facts.orders.push(OrderFacts { seq, text: body.sentence(), paused, series, steps });
                }
                _ => {}
            }
        }
        facts
    }
}
