//! Orders every pair and some triples of operations at once, amid failures, and runs them to their end.
//!
//! `QB_SIM_SEEDS=n` runs n seeds, but at least every pair; `QB_SIM_SEED=n` runs that one.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use qb_model::action::{Action, Maintenance, NodeRole, POWER_OFF_LIFE_MS, Task};
use qb_model::ids::Digest;
use qb_model::site::permit::{LEVEL, Operation};
use qb_model::state::{NodePhase, NodeRecord};

use super::world::World;
use super::{WORKERS, maintenance, site};
use crate::state::sim::{Random, number};
use crate::support::site::{Site, attach_explicit, detach, sorted, upgrade_cluster};
use crate::support::{name, node};

/// The control plane and the voters of each site, by the size of the control plane.
const LAYOUTS: [(&[u8], &[u8]); 4] = [
    (&[101], &[101]),
    (&[101, 102, 103], &[101, 102, 103]),
    (&[101, 102, 103], &[101, 105, 106]),
    (&[101, 102, 103, 104, 105], &[101, 102, 103, 104, 105]),
];
/// The seeds go through all pairs, then this many random triples, and begin again.
const TRIPLES: usize = 35;
/// Steps after which everything must have ended.
const STEPS: usize = 1_500;

fn pairs() -> Vec<Vec<Operation>> {
    let all = Operation::ALL;
    (0..all.len()).flat_map(|at| all[at..].iter().map(move |other| vec![all[at], *other])).collect()
}

impl World {
    fn seeds(&self, keep: impl Fn(&NodeRecord) -> bool) -> Vec<u8> {
        self.machines
            .iter()
            .filter(|it| keep(self.site.state.node(&it.id).unwrap()))
            .map(|it| it.seed)
            .collect()
    }

    fn draw_maintenance(&mut self, task: Task, mut seeds: Vec<u8>) -> Action {
        let kept = self.random.pick(&seeds);
        seeds.retain(|seed| Some(*seed) == kept || self.random.one_in(2));
        let batch = self.random.pick(&[1, 2, 3]).unwrap();
        Action::NodeMaintain(maintenance(&self.site, task, &seeds, batch))
    }

    /// Work that executors begin by themselves. The scheduler sees their requests, and no intent.
    fn make_due(&mut self, operation: Operation, seeds: &[u8]) -> bool {
        for machine in self.machines.iter_mut().filter(|it| seeds.contains(&it.seed)) {
            machine.due.push(operation);
        }
        true
    }

    /// Starts an operation. False if the site refuses it in its present state.
    fn start(&mut self, operation: Operation) -> bool {
        let members = self.seeds(|it| it.phase.serves());
        let control = self.seeds(|it| it.phase.serves() && it.phase.role() == Some(NodeRole::ControlPlane));
        let (one, batch) = (self.random.pick(&control).unwrap(), self.random.pick(&[1, 2, 3]).unwrap());
        let (all, newer) = (self.seeds(|_| true), self.step + 3);
        let is_restoring = self.site.blue().restore.as_ref().is_some_and(|it| it.is_open());
        let action = match operation {
            Operation::Drain => self.draw_maintenance(Task::Drain, members),
            Operation::Reboot => self.draw_maintenance(Task::Reboot, all),
            Operation::Update => self.draw_maintenance(Task::Update, all),
            Operation::PowerOff => Action::NodeMaintain(Maintenance {
                until_ms: self.site.now.plus(POWER_OFF_LIFE_MS),
                ..maintenance(&self.site, Task::PowerOff, &[one, WORKERS[0]], 1)
            }),
            Operation::Upgrade => upgrade_cluster("blue", &format!("1.36.{newer}"), batch),
            Operation::AgentUpgrade => Action::AgentUpgrade {
                bundle: Digest([9; 32]),
                version: format!("0.{newer}.0").parse().unwrap(),
                first: sorted(&[one]),
                batch: batch + 1,
            },
            Operation::Join | Operation::Restore if is_restoring => return false,
            // The control plane is as large as it can be.
            Operation::Join if control.len() == 5 => return true,
            Operation::Join => {
                let pool = self.seeds(|it| it.phase == NodePhase::Pool);
                let Some(new) = pool.get(..=control.len() % 2) else { return false };
                attach_explicit("blue", new, &[])
            }
            Operation::Detach if control.len() >= 3 && self.random.one_in(2) => detach("blue", &[one]),
            Operation::Detach => {
                let workers = Vec::from_iter(members.into_iter().filter(|it| !control.contains(it)));
                detach("blue", &[self.random.pick(&workers).unwrap()])
            }
            Operation::Rotation => Action::ClusterRotateCa { cluster: name("blue"), pause_minutes: 0 },
            Operation::Restore => Action::ClusterRestore {
                cluster: name("blue"),
                node: node(one),
                backup: Digest([11; 32]),
                others: sorted(&Vec::from_iter(control.into_iter().filter(|it| *it != one))),
            },
            Operation::Options | Operation::Groups | Operation::Registries => {
                return self.make_due(operation, &members);
            }
            Operation::Renewal | Operation::EtcdReplacement => return self.make_due(operation, &[one]),
        };
        self.order(action)
    }

    fn run(&mut self, mut left: Vec<Operation>) {
        while !left.is_empty() || !self.is_at_rest() {
            assert!(self.step < STEPS, "it does not end; not accepted yet: {left:?}");
            // An order that is refused, such as a second upgrade, is given again until it is accepted.
            if self.leader.is_some() && self.step % 4 == 1 {
                left.retain(|operation| !self.start(*operation));
            }
            self.advance();
        }
    }
}

/// Returns whether one operation waited behind another.
fn run(sites: &[Site], seed: usize) -> bool {
    let (mut random, pairs) = (Random::new(seed as u64), pairs());
    let mut operations = match pairs.get(seed % (pairs.len() + TRIPLES)) {
        Some(pair) => pair.clone(),
        None => (0..3).map(|_| random.pick(Operation::ALL).unwrap()).collect(),
    };
    if random.one_in(2) {
        operations.reverse();
    }
    let joins = operations.iter().filter(|it| **it == Operation::Join).count();
    let layout = random.below(LAYOUTS.iter().filter(|(control, _)| control.len() + 2 * joins <= 5).count());
    let mut world = World::new(sites[layout].clone(), random);
    let has_passed = catch_unwind(AssertUnwindSafe(|| world.run(operations.clone()))).is_ok();
    assert!(
        has_passed,
        "QB_SIM_SEED={seed} cargo test -p qb-model permits::simulation\n{operations:?}, control plane and voters {:?}\n{}",
        LAYOUTS[layout],
        world.describe()
    );
    world.has_overlapped
}

#[test]
fn overlapping_operations_are_safe_and_end() {
    let sites = LAYOUTS.map(|(control, voters)| site(control, voters, LEVEL));
    if let Some(seed) = number("QB_SIM_SEED") {
        run(&sites, seed as usize);
        return;
    }
    let cycle = pairs().len() + TRIPLES;
    let seeds = number("QB_SIM_SEEDS").map_or(cycle, |seeds| cycle.max(seeds as usize));
    let (next, overlaps) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        for seed in std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|seed| *seed < seeds) {
            overlaps.fetch_add(usize::from(run(&sites, seed)), Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let overlaps = overlaps.into_inner();
    assert!(overlaps > seeds / 4, "operations waited for each other in only {overlaps} of {seeds} runs");
}
