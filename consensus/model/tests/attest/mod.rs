//! Views that voters sign: chains of voters, attested heads, what a reader remembers.

mod chains;
mod compaction;
mod golden;
mod heads;
mod known_log;
mod memory;
mod reports;
mod reuse;
mod shortcuts;
mod site;
mod state_hash;
mod summary;
