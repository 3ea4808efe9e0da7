//! Fleets behind relays over PostgreSQL, through `just test-fleet-sites`.

mod scale;
mod shops;
