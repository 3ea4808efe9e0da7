//! What a whole order changes, to tell which later orders make it unnecessary.

use sha2::{Digest as _, Sha256};

use super::{Footprint, Order};
use crate::basics::ids::Digest;

/// What the common steps of an order change, apart from accepting a publisher.
pub(crate) fn footprints(order: &Order) -> Vec<Footprint> {
    order.steps.iter().map(Footprint::of).filter(|step| !step.is_preparation()).collect()
}

/// The parts of a rollout name its waves. They have steps only to prepare the common ones, or in the order of a template.
pub(crate) fn has_only_common_steps(order: &Order) -> bool {
    order.series.is_none() && (order.parts.is_none() || order.rollout.is_some())
}

/// The digest of the fields that an order sets, if another order with the same digest leaves nothing of it.
pub(crate) fn replaceable_changes(order: &Order) -> Option<Digest> {
    let footprints = footprints(order);
    is_replaceable(order, &footprints).then(|| changes(order, &footprints))?
}

fn is_replaceable(order: &Order, footprints: &[Footprint]) -> bool {
    !footprints.is_empty()
        && footprints.iter().all(|step| step.replaces(step))
        && has_only_common_steps(order)
}

/// Steps that set the same fields have the same digest, such as two versions of an add-on. Others must be equal.
pub(crate) fn changes(order: &Order, footprints: &[Footprint]) -> Option<Digest> {
    let bytes = match is_replaceable(order, footprints) {
        true => postcard::to_vec(footprints).ok(),
        false => serde_json::to_vec(&order.steps).ok().filter(|_| !order.steps.is_empty()),
    };
    bytes.map(|bytes| Digest(Sha256::digest(bytes).into()))
}
