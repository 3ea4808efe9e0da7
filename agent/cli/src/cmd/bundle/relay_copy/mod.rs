//! Gives a relay the bundles of a fleet that it lacks: from the sites in a repair, and from the former relay in a move.

mod from_relay;
mod from_sites;
mod transfer;

pub(in crate::cmd) use from_relay::from_relay;
pub(in crate::cmd) use from_sites::from_sites;
