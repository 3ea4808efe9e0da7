//! Fleets behind relays over PostgreSQL, through `just test-fleet`.

mod scale;
mod shops;
