//! What goes wrong while people work: one thing after another, several at once, some of them mended again.

use std::sync::Arc;
use std::time::Duration;

use qb_model::NodeId;
use tokio::time::sleep;

use super::world::{World, lock};
use super::{chance, mesh};

const HOUR_MS: i64 = 3_600_000;

/// Lets things go wrong for `span`.
pub(super) async fn rage(world: &Arc<World>, span: Duration) {
    let until = world.elapsed() + span;
    while world.elapsed() < until {
        sleep(chance::between(Duration::from_millis(50), Duration::from_millis(900))).await;
        let nodes = world.nodes();
        let (Some(one), Some(other)) = (chance::pick(&nodes), chance::pick(&nodes)) else { return };
        match chance::below(22) {
            0 | 1 => world.kill(one, false),
            2 => world.kill(one, true),
            3 | 4 => kill_leader(world),
            // The building loses power.
            5 => nodes.iter().for_each(|node| world.kill(*node, true)),
            6..=9 => {
                for node in nodes.into_iter().filter(|_| !chance::one_in(3)) {
                    world.start(node).await;
                }
            }
            10 => split(world, &nodes),
            11 => cut(world, &[(one, other)], "is not heard by"),
            12 => cut(world, &[(one, other), (other, one)], "is cut off from"),
            13 => isolate_leader(world, &nodes),
            14 | 15 => calm(world),
            16 => {
                let mut weather = lock(&world.network.weather);
                (weather.lost, weather.late, weather.twice) =
                    (chance::below(30), chance::below(12), chance::below(12));
                weather.no_probes = chance::one_in(4);
            }
            17 | 18 => world.slow_disk(&one, [0, 40, 300, 1500][chance::below(4) as usize]),
            19 => {
                let skew = [HOUR_MS, -HOUR_MS, 700, -700, 0][chance::below(5) as usize];
                world.set_clock(&one, skew);
                world.observe(|seen| seen.say(&one, &format!("has a clock that is {skew} ms ahead")));
            }
            _ => mesh::reset(world, one, other),
        }
    }
}

fn leader(world: &World) -> Option<NodeId> {
    let leads = |p: &&super::world::Process| p.consensus.metrics().borrow().is_leader();
    world.processes().iter().find(leads).map(|p| p.node)
}

fn kill_leader(world: &Arc<World>) {
    if let Some(leader) = leader(world) {
        world.kill(leader, chance::one_in(3));
    }
}

fn cut(world: &World, pairs: &[(NodeId, NodeId)], how: &str) {
    for (from, to) in pairs.iter().filter(|(from, to)| from != to) {
        lock(&world.network.weather).cut.insert((*from, *to));
        world.observe(|seen| seen.say(from, &format!("{how} {to:.8}")));
    }
}

/// Two halves that do not hear each other.
fn split(world: &World, nodes: &[NodeId]) {
    let (left, right): (Vec<NodeId>, Vec<NodeId>) = nodes.iter().partition(|_| chance::one_in(2));
    let pairs = left.iter().flat_map(|a| right.iter().flat_map(|b| [(*a, *b), (*b, *a)]));
    cut(world, &pairs.collect::<Vec<_>>(), "is cut off from");
}

/// The leader is alone. Where something between them resets connections, the others know at once, and elect while
/// it still leads for itself.
fn isolate_leader(world: &Arc<World>, nodes: &[NodeId]) {
    if let Some(leader) = leader(world) {
        let pairs = nodes.iter().flat_map(|node| [(leader, *node), (*node, leader)]);
        cut(world, &pairs.collect::<Vec<_>>(), "is cut off from");
        if chance::one_in(2) {
            nodes.iter().filter(|node| **node != leader).for_each(|node| mesh::reset(world, leader, *node));
        }
    }
}

fn calm(world: &World) {
    *lock(&world.network.weather) = Default::default();
    world.observe(|seen| seen.say(&NodeId([0; 32]), "the network is well"));
}

/// Mends everything.
pub(super) async fn heal(world: &Arc<World>) {
    calm(world);
    for node in world.nodes() {
        world.slow_disk(&node, 0);
        world.set_clock(&node, 0);
        world.start(node).await;
    }
}
