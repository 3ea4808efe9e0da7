//! Rollouts: when a site starts, and what it signs.

use std::collections::BTreeMap;

use qb_model::action::{Action, MaintenancePolicy};
use qb_model::command::{Command, FleetCommand};
use qb_model::fleet::entry::Body;
use qb_model::fleet::queue::Progress::{Done, Failed, Running, Skipped, Waiting};
use qb_model::fleet::rollout::{Rollout, SiteResult, WaveMember, waves};
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::fleet::sync::Offer;
use qb_model::ids::{Digest, SiteId};
use qb_model::plan::fleet::Observed;
use qb_model::statement::{SignedBytes, Statement as _};

use super::{ANN, Fleet, addon};
use crate::support::site::{FIRST, Site, create, remove_addon};
use crate::support::{HOUR, MINUTE, OLGA, example, key, node};

/// A rollout of an add-on. Sites are named by the seed of their node, and [`FIRST`] is the real one.
struct Waves {
    seq: u64,
    healthy: BTreeMap<u8, SiteResult>,
}

impl Waves {
    fn sign(f: &mut Fleet, seeds: &[&[u8]], max_failures: u32) -> Self {
        Self::with_steps(f, seeds, max_failures, vec![addon("a", "one")])
    }

    fn with_steps(f: &mut Fleet, seeds: &[&[u8]], max_failures: u32, steps: Vec<Step>) -> Self {
        let own = f.site.id();
        let id = |seed: u8| if seed == FIRST { own } else { SiteId(Digest([seed; 32])) };
        let sites = seeds.iter().map(|wave| wave.iter().map(|seed| (id(*seed), vec![node(*seed)])).collect());
        let (waves, members) = waves(&Vec::from_iter(sites)).unwrap();
        let rollout =
            Rollout { waves, soak_ms: HOUR, deadline_ms: 30 * MINUTE, max_failures, window: "site".into() };
        let parts = members
            .iter()
            .map(|(site, member)| (*site, Part { steps: Vec::new(), wave: Some(member.clone()) }));
        let order = Order { rollout: Some(rollout), ..f.draft(steps) };
        let (seq, order) = (f.sign_with_parts(order, parts.collect()), f.log.head().digest);
        let result =
            |site| SiteResult { v: 1, seq, order, site, member: members[&site].clone(), healthy: true };
        Self { seq, healthy: seeds.concat().into_iter().map(|seed| (seed, result(id(seed)))).collect() }
    }

    fn result(&self, seed: u8, healthy: bool) -> SignedBytes {
        SiteResult { healthy, ..self.healthy[&seed].clone() }.sign(&key(seed))
    }

    fn report(&self, f: &mut Fleet, seed: u8, healthy: bool) {
        f.results.add(&f.log, &self.result(seed, healthy)).unwrap();
    }
}

fn own_results(f: &Fleet) -> Vec<bool> {
    f.site.state.fleet_unsigned_results(&node(FIRST)).iter().map(|result| result.healthy).collect()
}

#[test]
fn a_wave_starts_only_on_enough_healthy_results() {
    let before = Fleet::new();
    // Tolerated failures, healthy sites, failed sites, and whether the third wave starts.
    let rows: [(u32, &[u8], &[u8], bool); 9] = [
        (0, &[1, 2, 3, 4], &[], true),
        (0, &[1, 2, 3], &[], false),
        (1, &[1, 2, 3], &[], true),
        (1, &[1, 2, 3], &[4], true),
        (1, &[1, 2], &[4], false),
        (1, &[1, 2, 3], &[5], false),
        (0, &[1, 2, 3, 4], &[4], false),
        (9, &[2, 3, 4], &[], false),
        (9, &[2, 3, 4], &[1], false),
    ];
    let wrong = rows.iter().filter(|(max_failures, healthy, failed, starts)| {
        let mut f = before.clone();
        let waves = Waves::sign(&mut f, &[&[1], &[2, 3, 4], &[5, FIRST]], *max_failures);
        f.sync();
        f.refuses_to_start(waves.seq);
        let all = healthy.iter().map(|seed| (*seed, true)).chain(failed.iter().map(|seed| (*seed, false)));
        f.deliver(Offer {
            results: all.map(|(seed, is)| waves.result(seed, is)).collect(),
            ..Offer::default()
        });
        f.applied().is_empty() == *starts
    });
    let wrong = Vec::from_iter(wrong);
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn a_relay_cannot_forge_a_result() {
    let mut f = Fleet::new();
    let [other, waves] = [(); 2].map(|()| Waves::sign(&mut f, &[&[1, 2], &[3, FIRST]], 0));
    f.sync();
    let real = &waves.healthy[&1];
    let with = |member| SiteResult { member, ..real.clone() };
    let later = &waves.healthy[&3];
    for forged in [
        real.sign(&key(99)),
        real.sign(&key(2)),
        with(WaveMember { nodes: vec![node(99)], ..real.member.clone() }).sign(&key(99)),
        with(WaveMember { index: 1, ..real.member.clone() }).sign(&key(1)),
        with(WaveMember { index: 2, ..real.member.clone() }).sign(&key(1)),
        SiteResult { member: WaveMember { wave: 0, ..later.member.clone() }, ..later.clone() }.sign(&key(3)),
        SiteResult { seq: waves.seq, ..other.healthy[&1].clone() }.sign(&key(1)),
        SignedBytes { body: real.to_body(), ..waves.result(1, false) },
    ] {
        f.site.ignored(Command::Fleet(FleetCommand::Offer(Offer {
            results: vec![forged],
            ..Offer::default()
        })));
    }
}

#[test]
fn a_failure_halts_a_site_that_was_dark_until_more_are_tolerated() {
    let mut f = Fleet::new();
    let waves = Waves::sign(&mut f, &[&[1, FIRST]], 0);
    waves.report(&mut f, 1, false);
    f.sync();
    f.expect(waves.seq, Waiting, "halted");
    f.check_snapshot();
    f.append(ANN, Body::Resume { order: waves.seq, max_failures: Some(1) });
    f.sync();
    f.expect(waves.seq, Running, "");
}

#[test]
fn a_site_stays_halted_if_more_have_failed_than_a_new_limit_allows() {
    let mut f = Fleet::new();
    let waves = Waves::sign(&mut f, &[&[1, 2, FIRST]], 0);
    waves.report(&mut f, 1, false);
    f.sync();
    waves.report(&mut f, 2, false);
    f.append(ANN, Body::Resume { order: waves.seq, max_failures: Some(1) });
    f.sync();
    f.expect(waves.seq, Waiting, "halted");
    assert!(f.applied().is_empty());
}

#[test]
fn a_failure_halts_a_site_between_two_steps() {
    let mut f = Fleet::new();
    let waits =
        Step::LabelNode { host: "late".parse().unwrap(), set: Vec::new(), remove: vec!["rack".into()] };
    let waves = Waves::with_steps(&mut f, &[&[1, FIRST]], 0, vec![addon("a", "one"), waits]);
    f.sync();
    f.expect(waves.seq, Running, "waits for late");
    waves.report(&mut f, 1, false);
    f.sync();
    f.expect(waves.seq, Running, "halted");
}

#[test]
fn orders_that_accept_the_same_publisher_stay_unrelated() {
    let mut f = Fleet::new();
    let steps = |name, line| vec![Step::Do(example("publisher.add")), addon(name, line)];
    let waves = Waves::with_steps(&mut f, &[&[1], &[FIRST]], 0, steps("a", "one"));
    for (name, rollout) in [("b", Waiting), ("a", Skipped)] {
        let order = f.sign(f.draft(steps(name, "two")));
        f.sync();
        f.expect(order, Done, "");
        f.expect(waves.seq, rollout, "");
    }
}

#[test]
fn a_site_starts_in_its_own_window() {
    let mut f = Fleet::new();
    let window = "sun 2-5 Europe/Paris";
    let policy = MaintenancePolicy { window: window.into(), ..MaintenancePolicy::default() };
    f.site.must("olga", Action::MaintenanceSet(policy), &[OLGA]);
    let waves = Waves::sign(&mut f, &[&[1, 2], &[FIRST]], 0);
    f.sync();
    waves.report(&mut f, 1, true);
    assert_eq!(f.offer(), None, "a result that opens no wave is not sent");
    waves.report(&mut f, 2, true);
    let unrelated = f.order(addon("b", "one"));
    f.sync();
    f.expect(waves.seq, Waiting, window);
    f.open_window = window;
    f.run();
    assert_eq!(f.applied(), [unrelated, waves.seq]);
}

fn soaking_canary() -> (Fleet, Waves) {
    let mut f = Fleet::new();
    let waves = Waves::sign(&mut f, &[&[FIRST], &[1]], 0);
    f.sync();
    f.wait(50 * MINUTE);
    f.expect(waves.seq, Running, "is healthy");
    (f, waves)
}

fn relapse(f: &mut Fleet, ms: u64) {
    f.health = Observed::Unhealthy("etcd is silent".into());
    f.run();
    f.wait(ms);
    f.health = Observed::Healthy;
    f.run();
}

#[test]
fn a_site_signs_after_an_unbroken_soak_time() {
    let (mut f, waves) = soaking_canary();
    let store = |signed| Command::Fleet(FleetCommand::Result(signed));
    relapse(&mut f, MINUTE);
    f.wait(59 * MINUTE);
    f.site.ignored(Command::Fleet(FleetCommand::Observe { order: waves.seq, observed: Observed::Healthy }));
    f.site.ignored(store(waves.result(FIRST, true)));
    f.wait(MINUTE);
    f.expect(waves.seq, Done, "");
    f.site.ignored(store(waves.healthy[&FIRST].sign(&key(103))));
    f.site.ignored(store(waves.result(FIRST, false)));
    f.site.propose(store(waves.result(FIRST, true)));
    assert!(f.results.add(&f.log, &f.site.state.fleet_results()[0]).unwrap().healthy);
}

#[test]
fn a_site_that_is_unhealthy_or_lacks_the_change_signs_no_healthy_result() {
    let (soaking, waves) = soaking_canary();
    let [mut down, mut flapping, mut undone, mut replaced] = [(); 4].map(|()| soaking.clone());
    relapse(&mut down, 30 * MINUTE);
    for _ in 0..6 {
        relapse(&mut flapping, MINUTE);
    }
    undone.site.must("olga", remove_addon("blue", "a"), &[OLGA]);
    undone.wait(HOUR);
    for (f, why) in [(down, "etcd is silent"), (flapping, "etcd is silent"), (undone, "undone")] {
        f.expect(waves.seq, Failed, why);
        assert_eq!(own_results(&f), [false]);
    }
    replaced.order(addon("a", "two"));
    replaced.sync();
    replaced.expect(waves.seq, Skipped, "replaced");
    assert!(own_results(&replaced).is_empty());
}

#[test]
fn a_rotated_key_does_not_count_as_undone() {
    let (mut f, cluster) = (Fleet::new(), crate::support::name("blue"));
    let options = vec![super::label("encrypt-secrets", "on")];
    let options = qb_model::action::ClusterOptions { cluster: cluster.clone(), options };
    f.site.must("olga", Action::ClusterConfigure(options), &[OLGA]);
    let rollout = Waves::with_steps(&mut f, &[&[FIRST]], 0, vec![Step::RotateKey { cluster }]);
    f.sync();
    f.wait(2 * HOUR);
    f.expect(rollout.seq, Done, "");
}

#[test]
fn an_earlier_version_of_an_add_on_in_the_same_order_is_no_reversal() {
    let mut f = Fleet::of(Site::with_pool(1));
    f.site.must("olga", create("blue"), &[OLGA]);
    let waves = Waves::with_steps(&mut f, &[&[FIRST]], 0, vec![addon("a", "one"), addon("a", "two")]);
    f.sync();
    f.site.wait(HOUR);
    f.run();
    assert_eq!((f.applied(), own_results(&f)), (vec![waves.seq; 2], vec![true]));
}
