//! A leader's heartbeats stop, for different reasons: how soon another one leads, in the world's own time.

use std::sync::Arc;
use std::time::Duration;

use qb_model::NodeId;
use tokio::time::sleep;

use super::world::{World, lock};
use super::{HEALED, admins, mesh, number, run, run_apart};

const TEST: &str = "simulation::silences::a_leader_is_replaced_soon_if_silent_and_late_if_packets_are_lost";

/// What happens to the leader.
#[derive(Debug, Clone, Copy)]
enum Fault {
    PowerCut,
    /// The same where a firewall drops probes.
    PowerCutUnprobed,
    /// Its connections carry nothing, and no packet is lost.
    Stall,
    /// They carry nothing, as between two retransmissions, and a quarter of all packets is lost.
    Loss,
    /// After three seconds of that it loses power.
    PowerCutDuringLoss,
}

/// Each fault, and the milliseconds after which there is an election: not before the first, and by the second.
const CASES: [(Fault, u128, u128); 5] = [
    (Fault::PowerCut, 150, 599),
    (Fault::PowerCutUnprobed, 700, 1_500),
    (Fault::Stall, 700, 1_500),
    (Fault::Loss, 29_000, 45_000),
    (Fault::PowerCutDuringLoss, 3_000, 15_000),
];

/// The node that leads three voters.
fn leader(world: &World) -> Option<NodeId> {
    let processes = world.processes();
    let leading = processes.iter().find(|process| {
        let view = process.consensus.metrics().borrow().clone();
        view.is_leader() && view.voters.len() == 3 && !view.joint
    });
    leading.map(|process| process.node)
}

/// Founds a site of three voters, and returns its leader.
pub(super) async fn three_voters(world: &Arc<World>) -> Result<NodeId, &'static str> {
    tokio::spawn(mesh::run(world.clone()));
    admins::found(world, 3).await;
    while leader(world).is_none() && world.elapsed() < HEALED {
        sleep(Duration::from_millis(20)).await;
    }
    sleep(Duration::from_secs(2)).await;
    leader(world).ok_or("nobody leads three voters")
}

fn term(world: &World) -> Option<u64> {
    world.processes().iter().map(|process| process.consensus.metrics().borrow().term).max()
}

async fn strike(world: &Arc<World>, fault: Fault, leader: NodeId) {
    let stall = |lost| {
        let mut weather = lock(&world.network.weather);
        (weather.stalled, weather.lost) = (Some(leader), lost);
    };
    match fault {
        Fault::PowerCut | Fault::PowerCutUnprobed => stall(0),
        Fault::Stall => return stall(0),
        Fault::Loss => return stall(4),
        Fault::PowerCutDuringLoss => {
            stall(4);
            sleep(Duration::from_secs(3)).await;
        }
    }
    world.kill(leader, true);
}

async fn live() -> Result<String, String> {
    let (fault, least, most) = CASES[number("QB_SIM_SEED").unwrap() as usize % CASES.len()];
    let world = World::new(3);
    lock(&world.network.weather).no_probes = matches!(fault, Fault::PowerCutUnprobed);
    let old = three_voters(&world).await?;
    let (before, began) = (term(&world), world.elapsed());
    let took = || (world.elapsed() - began).as_millis();
    let elected = async {
        while term(&world) == before && took() <= most {
            sleep(Duration::from_millis(10)).await;
        }
        took()
    };
    let ((), elected) = tokio::join!(strike(&world, fault, old), elected);
    if !(least..=most).contains(&elected) {
        return Err(format!(
            "{fault:?}: waited {elected} ms for an election, which is due after {least} to {most}"
        ));
    }
    world.observe(|seen| seen.verdict())
}

#[test]
fn a_leader_is_replaced_soon_if_silent_and_late_if_packets_are_lost() {
    if let Some(seed) = number("QB_SIM_SEED") {
        return drop(run(seed, live).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    }
    for seed in 0..2 * CASES.len() as u64 {
        let (held, said) = run_apart(TEST, seed);
        assert!(held, "{said}");
    }
}
