//! The scheduler of disruptions.
//!
//! | file | what |
//! |---|---|
//! | `scenarios.rs` | one short test for each rule |
//! | `registry.rs` | orders declare their operations |
//! | `simulation.rs` | draws pairs and triples of operations, and orders them |
//! | `world.rs` | the simulated log, leader and failures |
//! | `machine.rs` | what a simulated agent and executor do |
//! | `oracle.rs` | what is really down, and what must never be |

mod machine;
mod oracle;
mod registry;
mod scenarios;
mod simulation;
mod world;

use std::ops::RangeInclusive;

use qb_model::action::{Maintenance, Task};
use qb_model::board::{STORE_SILENT, Unit};
use qb_model::command::Command;
use qb_model::ids::Millis;
use qb_model::state::Applied;

use crate::support::site::{FIRST, Site, sorted};
use crate::support::{HOUR, name, node};

/// The first five are in the control plane or in the pool.
const MACHINES: RangeInclusive<u8> = 101..=109;
const WORKERS: [u8; 4] = [106, 107, 108, 109];

/// A site with the cluster `blue`. `voters` includes the founding node.
fn site(control: &[u8], voters: &[u8], level: u32) -> Site {
    let mut site = Site::with_blue(8, control, &WORKERS);
    for seed in voters.iter().filter(|seed| **seed != FIRST) {
        assert_eq!(site.propose(Command::Seat(node(*seed))), Applied::Done);
    }
    assert_eq!(site.propose(Command::Level(3)), Applied::Done);
    if level == qb_model::site::permit::LEVEL {
        assert_eq!(
            site.propose(Command::Permit(qb_model::site::permit::PermitCommand::Enable)),
            Applied::Done
        );
    }
    site
}

fn zone(seed: u8) -> &'static str {
    if seed == 109 { "west" } else { "east" }
}

fn maintenance(site: &Site, task: Task, seeds: &[u8], batch: u16) -> Maintenance {
    Maintenance {
        name: name(&format!("m{}", site.state.applied())),
        task,
        nodes: sorted(seeds),
        batch,
        window: String::new(),
        until_ms: site.now.plus(3 * HOUR),
        every_days: 0,
    }
}

/// A unit that does not answer. Without `since`, it has not for long.
fn silent_unit(unit: &str, since: Option<Millis>) -> Unit {
    Unit {
        cluster: name("blue"),
        address: None,
        name: unit.into(),
        state: STORE_SILENT.into(),
        well: false,
        since,
    }
}
