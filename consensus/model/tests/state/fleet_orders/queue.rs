//! Which orders a site runs, and in which sequence.

use qb_model::action::{Action, FleetLimits, KeyClass, RevokeReason, Role};
use qb_model::command::{Command, FleetCommand};
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::queue::Progress::{Done, Failed, Running, Skipped, Waiting};
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::fleet::sync::Offer;
use qb_model::ids::{Digest, SiteId};

use super::{ANN, BOB, DAY, Fleet, addon, label};
use crate::support::site::{Site, attach_explicit, create, remove_addon, set_addon, upgrade_cluster};
use crate::support::{MINUTE, OLGA, add, key, name, new_key, remove};

fn remove_bob() -> Body {
    Body::People(Change::Remove { admin: name(BOB.0), reason: RevokeReason::Retired })
}

#[test]
fn a_dark_site_catches_up_in_order_and_skips_what_has_ended() {
    let mut f = Fleet::new();
    let replaced = f.order(addon("a", "old"));
    let first = f.order(addon("b", "one"));
    let withdrawn = f.order(addon("c", "one"));
    let expired = f.sign(Order { expires_ms: f.site.now.plus(DAY), ..f.draft(vec![addon("d", "one")]) });
    let elsewhere =
        f.sign(Order { selector: "region=north".parse().unwrap(), ..f.draft(vec![addon("e", "one")]) });
    let of_bob = f.append(BOB, Body::Order(Box::new(f.draft(vec![addon("b", "two")]))));
    let second = f.order(addon("a", "new"));
    f.append(ANN, Body::Withdraw { order: withdrawn });
    f.append(ANN, remove_bob());
    for _ in 0..30 {
        f.wait(DAY);
    }
    for entry in f.offer().unwrap().entries {
        f.deliver(Offer { entries: vec![entry], more: true, ..Offer::default() });
        f.refuses_to_start(first);
    }
    assert!(f.applied().is_empty());
    f.check_snapshot();
    f.sync();
    assert_eq!(f.applied(), [first, second]);
    for (seq, why) in
        [(replaced, "replaced"), (withdrawn, "withdrawn"), (expired, "expired"), (of_bob, "removed")]
    {
        f.expect(seq, Skipped, why);
    }
    assert_eq!(f.status(elsewhere), None);
    let again = f.order(addon("a", "new"));
    f.sync();
    f.expect(again, Done, "nothing to change");
    f.check_snapshot();
}

#[test]
fn replayed_reordered_and_forged_entries_change_nothing() {
    let mut f = Fleet::new();
    let done = f.order(addon("a", "one"));
    let replayed = f.offer().unwrap().entries;
    f.sync();
    // By now the replay table has dropped the intent.
    for _ in 0..9 {
        f.wait(DAY);
    }
    f.site.must("olga", remove_addon("blue", "a"), &[OLGA]);
    let body = Body::Order(Box::new(f.draft(vec![addon("x", "one")])));
    let forged = f.log.next(name(ANN.0), f.site.now, body).sign(&[&key(99)]).unwrap().to_bytes();
    f.order(addon("b", "one"));
    f.order(addon("c", "one"));
    let reordered = f.offer().unwrap().entries.into_iter().rev().collect();
    for entries in [replayed, vec![forged], reordered, vec![b"{}".to_vec()], Vec::new()] {
        let command = Command::Fleet(FleetCommand::Offer(Offer { entries, more: true, ..Offer::default() }));
        Site::staffed().ignored(command.clone());
        f.site.ignored(command);
    }
    f.refuses_to_start(done);
}

#[test]
fn a_waiting_order_blocks_only_those_that_depend_on_it() {
    let mut f = Fleet::new();
    let paused = f.sign(f.draft(vec![Step::Do(create("red")), addon("a", "one")]));
    f.append(ANN, Body::Pause { order: paused });
    let dependent = f.order(Step::Do(set_addon("red", "b", &["one"])));
    let unrelated = f.order(addon("c", "one"));
    let removal = f.order(Step::Do(remove_addon("blue", "a")));
    f.sync();
    f.expect(paused, Waiting, "paused");
    f.expect(dependent, Waiting, &format!("order {paused}"));
    f.refuses_to_start(dependent);
    f.expect(removal, Done, "");
    f.append(ANN, Body::Resume { order: paused, max_failures: None });
    f.sync();
    assert_eq!(f.applied(), [unrelated, paused, dependent]);
    assert!(!f.site.blue().addons.contains_key(&name("a")), "the older order undid the removal");
}

#[test]
fn a_rejected_order_replaces_nothing() {
    let mut f = Fleet::new();
    let limits = FleetLimits { refused: vec!["cluster.addon.remove".into()], ..FleetLimits::default() };
    f.site.must("olga", Action::FleetLimit { limits }, &[OLGA]);
    let (set, removal) = (f.order(addon("a", "one")), f.order(Step::Do(remove_addon("blue", "a"))));
    f.sync();
    f.expect(removal, Failed, "");
    assert_eq!(f.applied(), [set]);
}

#[test]
fn upgrades_skip_patch_releases_but_no_minor_version() {
    let mut f = Fleet::new();
    let [old, patched, next] = ["1.37.0", "1.37.1", "1.38.0"]
        .map(|to| f.order(Step::UpgradeCluster(upgrade_cluster("blue", to, 1))));
    f.sync();
    f.expect(old, Skipped, "replaced");
    f.expect(patched, Running, "");
    f.expect(next, Waiting, &format!("order {patched}"));
}

#[test]
fn the_upgrade_of_an_empty_cluster_fails_instead_of_waiting() {
    let mut f = Fleet::new();
    f.site.must("olga", create("red"), &[OLGA]);
    let order = f.order(Step::UpgradeCluster(upgrade_cluster("red", "1.36.3", 1)));
    f.sync();
    f.expect(order, Failed, "nothing to upgrade");
}

#[test]
fn an_upgrade_waits_for_an_attach_of_the_site_and_can_be_stopped() {
    let mut f = Fleet::new();
    f.site.must("olga", attach_explicit("blue", &[], &[104]), &[OLGA]);
    let order = f.order(Step::UpgradeCluster(upgrade_cluster("blue", "1.36.3", 1)));
    f.sync();
    f.expect(order, Waiting, "attaching nodes");
    f.refuses_to_start(order);
    let mut stopped = f.clone();
    stopped.order(Step::StopUpgrade { cluster: Some(name("blue")) });
    stopped.sync();
    for (mut f, progress) in [(f, Running), (stopped, Skipped)] {
        f.site.settle();
        f.run();
        f.expect(order, progress, "");
        assert_eq!(f.site.blue().upgrades(), progress == Running);
    }
}

#[test]
fn a_stop_ends_running_and_waiting_upgrades() {
    let agents = Step::UpgradeAgents { bundle: Digest([9; 32]), version: "0.4.0".parse().unwrap(), batch: 1 };
    let blue = Step::UpgradeCluster(upgrade_cluster("blue", "1.37.0", 1));
    for (upgrade, cluster) in [(agents, None), (blue, Some(name("blue")))] {
        let mut dark = Fleet::new();
        let order = dark.order(upgrade);
        let mut online = dark.clone();
        online.sync();
        online.expect(order, Running, "");
        for (mut f, intents) in [(dark, 0), (online, 2)] {
            let stop = f.order(Step::StopUpgrade { cluster: cluster.clone() });
            f.sync();
            f.expect(stop, Done, "");
            f.expect(order, Skipped, "replaced");
            assert_eq!(f.applied().len(), intents);
            assert!(!f.site.blue().upgrades() && f.site.state.agent_upgrade().is_none_or(|it| !it.rolling()));
            f.check_snapshot();
        }
    }
}

#[test]
fn labels_from_an_earlier_order_select() {
    let mut f = Fleet::new();
    let moved =
        f.order(Step::Do(Action::FleetLabel { set: vec![label("region", "north")], remove: Vec::new() }));
    let [north, _] = ["north", "south"].map(|region| {
        f.sign(Order {
            selector: format!("region={region}").parse().unwrap(),
            ..f.draft(vec![addon(region, "one")])
        })
    });
    f.sync();
    assert_eq!(f.applied(), [moved, north]);
}

#[test]
fn a_withheld_part_delays_orders_but_no_change_of_people() {
    let mut f = Fleet::new();
    let [own, foreign] = [f.site.id(), SiteId(Digest([3; 32]))].map(|site| {
        let part = Part { steps: vec![addon("a", &site.short())], wave: None };
        f.sign_with_parts(f.draft(Vec::new()), [(site, part)].into())
    });
    let later = f.order(addon("b", "one"));
    f.append(ANN, remove_bob());
    let mut swapped = f.offer().unwrap();
    (swapped.parts[0].0, swapped.parts[1].0) = (foreign, own);
    f.deliver(swapped);
    assert!(f.applied().is_empty() && !f.site.state.trust().admins().contains_key(&name("fleet-bob")));
    f.sync();
    assert_eq!((f.applied(), f.status(foreign)), (vec![own, later], None));
}

#[test]
fn an_order_replaces_the_unfinished_one_of_its_series() {
    let mut f = Fleet::new();
    let host = f.site.record(102).host.to_string();
    let [mistyped, corrected] = ["typo", host.as_str()].map(|host| {
        let step = Step::LabelNode {
            host: host.parse().unwrap(),
            set: vec![label("rack", "7")],
            remove: Vec::new(),
        };
        let seq = f.sign(Order { series: Some(name("template")), ..f.draft(vec![step]) });
        f.sync();
        seq
    });
    f.expect(mistyped, Skipped, "replaced");
    f.expect(corrected, Done, "");
    assert_eq!(f.site.record(102).labels, [label("rack", "7")]);
}

#[test]
fn a_recovered_site_runs_no_order_that_it_may_have_run_before() {
    let mut f = Fleet::new();
    let before = f.order(addon("a", "one"));
    f.wait(60_000);
    let intent = f.site.intent("olga", crate::state::epochs::recover(1, 101, &[]));
    f.site.state =
        f.site.state.begin_epoch(&crate::support::sign(&intent, &[OLGA]).to_bytes(), f.site.now).unwrap();
    let after = f.order(addon("b", "one"));
    f.sync();
    f.expect(before, Failed, "");
    assert_eq!(f.applied(), [after]);
}

#[test]
fn removing_an_admin_cancels_a_waiting_addition() {
    let mut f = Fleet::new();
    let added = f.order(Step::Do(add("eve", Role::Viewer, vec![new_key(60, KeyClass::Cli)])));
    f.append(ANN, Body::Pause { order: added });
    let removed = f.order(Step::Do(remove("eve")));
    f.sync();
    f.expect(added, Skipped, "replaced");
    f.expect(removed, Done, "nothing to change");
}

#[test]
fn joining_again_at_an_earlier_head_repeats_nothing() {
    let mut f = Fleet::new();
    let paused = f.order(addon("a", "one"));
    f.append(ANN, Body::Pause { order: paused });
    let join = f.log.join(Vec::new(), FleetLimits::default());
    let done = f.order(addon("b", "one"));
    f.sync();
    f.site.must("olga", join, &[OLGA]);
    assert_eq!(f.offer(), None);
    f.expect(paused, Skipped, "joined the fleet again");
    f.expect(done, Done, "");
}

#[test]
fn a_relay_that_shows_an_old_head_at_joining_gets_no_old_order_applied() {
    let mut f = Fleet::new();
    let join = f.log.join(Vec::new(), FleetLimits::default());
    let hidden = f.order(addon("a", "one"));
    f.wait(DAY);
    let with_slow_clock = f.order(addon("b", "one"));
    f.wait(5 * MINUTE);
    f.site.must("olga", join, &[OLGA]);
    let later = f.order(addon("c", "one"));
    f.sync();
    f.expect(hidden, Skipped, "before the site joined");
    assert_eq!(f.applied(), [with_slow_clock, later]);
    f.check_snapshot();
}

#[test]
fn leaving_drops_the_open_orders() {
    let mut f = Fleet::new();
    let order = f.order(addon("a", "one"));
    f.deliver(Offer { more: true, ..f.offer().unwrap() });
    f.site.must("olga", Action::FleetLeave { fleet: f.log.id() }, &[OLGA]);
    assert_eq!((f.site.state.fleet_want(), f.status(order)), (None, None));
}
