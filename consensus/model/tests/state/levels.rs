//! Feature levels: what a release brings is the site's only once every agent knows it, and until then all is written as
//! the release before writes it.

use qb_model::Millis;
use qb_model::action::Action;
use qb_model::command::Command;
use qb_model::limits::FEATURE_LEVEL;
use qb_model::plan::level::FIRST_REPORT_MS;
use qb_model::state::{Applied, SiteState, SnapshotError};

use crate::support::site::{Site, label};
use crate::support::{OPAL, name, node, sign};

fn rename(seed: u8, to: &str) -> Action {
    Action::NodeRename { node: node(seed), name: to.parse().unwrap() }
}

#[test]
fn whatever_carries_or_names_an_order_needs_its_level() {
    use qb_model::action::{Action, FleetLimits, Role};
    use qb_model::plan::level::Rise;
    for (name, level) in [("node.ntp", 3), ("heal.etcd", 4)] {
        let order = crate::support::example(name);
        let limits = FleetLimits { role: Role::Owner, refused: vec![name.to_owned()] };
        assert_eq!(qb_model::fleet::step::Step::Do(order.clone()).check().is_ok(), level == 3);
        for action in
            [order.clone(), Action::ProposalOpen { order: Box::new(order) }, Action::FleetLimit { limits }]
        {
            assert_eq!(Rise::of(&action, level - 1).map(Rise::level), Some(level), "{action:?}");
            assert_eq!(Rise::of(&action, level), None);
        }
    }
    assert_eq!(
        Rise::of(&crate::support::example("node.ntp"), 1).unwrap().plan_line(),
        "! site  rises to feature level 3: no node can return to 0.2 afterwards, and every admin needs qb 0.3",
        "released plans have this line in their digest"
    );
    assert_eq!(Rise::of(&crate::support::example("heal.set"), 1), None);
}

#[test]
fn the_level_rises_once_and_never_falls() {
    let mut site = Site::with_pool(2);
    let (before, bytes) = (site.state.digest(), site.state.to_snapshot());
    assert_eq!((site.state.feature_level(), bytes[0]), (1, 3), "as release 0.1.0 reads it");
    let intent = site.intent("opal", rename(102, "web-7"));
    let applied = site.propose(Command::Intent(sign(&intent, &[OPAL]).to_bytes()));
    assert!(matches!(&applied, Applied::Unsigned(why) if why.contains("feature level 2")), "{applied:?}");

    assert_eq!(site.state.below_level(&site.board, 2).len(), 3, "nobody has reported");
    for seed in [101, 102, 103] {
        site.report(seed, |report| report.level = if seed == 103 { 1 } else { 2 });
    }
    assert_eq!(site.state.below_level(&site.board, 2), [site.record(103).host.clone()]);

    assert_eq!(site.propose(Command::Level(2)), Applied::Done);
    assert_eq!(site.state.feature_level(), 2);
    assert_ne!(site.state.digest(), before);
    for late in [1, 2] {
        assert!(site.ignored(Command::Level(late)).contains("at feature level 2 already"));
    }
    site.must("opal", rename(102, "web-7"), &[OPAL]);
}

#[test]
fn a_first_report_is_awaited_only_while_it_can_decide() {
    let (early, late) = (FIRST_REPORT_MS - 1, FIRST_REPORT_MS);
    // The wanted level, that of the other agents, uptime, time since the authorization, whether the report is awaited.
    let table = [
        (2, 2, late, early, true),
        (2, 2, early, late, true),
        (2, 2, late, late, false),
        (3, 2, early, early, false),
        (1, 2, early, early, false),
    ];
    for row @ (level, others, uptime, age, is_awaited) in table {
        let mut site = Site::with_pool(2);
        for seed in [101, 102] {
            site.report(seed, |report| report.level = others);
        }
        let (host, now) = (site.record(103).host.clone(), Millis(site.record(103).since.0 + age));
        let awaited = |site: &Site| site.state.awaited_for_level(&site.board, level, Millis(uptime), now);
        assert_eq!(awaited(&site), Vec::from_iter(is_awaited.then_some(host)), "{row:?}");
        site.report(103, |report| report.level = level);
        assert_eq!(awaited(&site), [], "{row:?}");
    }
}

/// Agents of level 1 take such a label for a malformed intent.
#[test]
fn a_label_that_nodes_cannot_forge_needs_the_second_level() {
    let mut site = Site::with_blue(5, &[102], &[103]);
    let restricted = || label("blue", 103, &[("node-restriction.kubernetes.io/tenant", "a")], &[]);
    let intent = site.intent("opal", restricted());
    let applied = site.propose(Command::Intent(sign(&intent, &[OPAL]).to_bytes()));
    let told = "a label of node-restriction.kubernetes.io needs feature level 2, the site is at 1: upgrade all agents";
    assert!(matches!(&applied, Applied::Unsigned(why) if why.contains(told)), "{applied:?}");
    site.must("opal", label("blue", 103, &[("tenant", "a")], &[]), &[OPAL]);
    assert_eq!(site.propose(Command::Level(2)), Applied::Done);
    site.must("opal", restricted(), &[OPAL]);
    assert_eq!(site.blue().marks[&node(103)].labels[0].value, "a");
}

#[test]
fn a_state_of_each_level_is_read_again_and_a_later_one_is_refused() {
    let mut site = Site::with_pool(1);
    assert_eq!(SiteState::from_own_snapshot(&site.state.to_snapshot()).unwrap(), site.state);
    assert_eq!(site.propose(Command::Level(2)), Applied::Done);
    site.must("opal", rename(102, "web-7"), &[OPAL]);
    let bytes = site.state.to_snapshot();
    assert_eq!(bytes[..2], [4, 2]);
    let read = SiteState::from_snapshot(&bytes, &site.state).unwrap();
    assert_eq!((read.digest(), &read), (site.state.digest(), &site.state));
    assert_eq!(read.node(&node(102)).unwrap().let_in_as, Some(crate::support::authorized(102).host));

    let mut later = bytes.clone();
    later[1] = FEATURE_LEVEL as u8 + 1;
    assert_eq!(SiteState::from_own_snapshot(&later), Err(SnapshotError::Level(FEATURE_LEVEL + 1)));
    later[0] = 6;
    assert_eq!(SiteState::from_own_snapshot(&later), Err(SnapshotError::Format(6)));
    assert!(matches!(SiteState::from_own_snapshot(&bytes[..40]), Err(SnapshotError::Malformed(_))));
}

#[test]
fn a_name_means_one_node_and_stays_while_a_cluster_knows_it() {
    let mut site = Site::with_blue(3, &[101, 102, 103], &[]);
    assert_eq!(site.propose(Command::Level(2)), Applied::Done);
    let first = site.record(104).host.clone();
    site.must_not("opal", rename(102, "web-7"), &[OPAL], "renames_member");
    site.must_not("opal", rename(104, site.record(101).host.clone().as_str()), &[OPAL], "name_taken");
    site.must_not("opal", rename(104, first.as_str()), &[OPAL], "no_change");
    site.must_not("opal", rename(110, "web-7"), &[OPAL], "unknown_node");
    site.must("opal", rename(104, "web-7"), &[OPAL]);
    site.must("opal", rename(104, "web-8"), &[OPAL]);
    let record = site.record(104);
    assert_eq!((record.host.as_str(), record.let_in_as.as_ref()), ("web-8", Some(&first)));
    site.must("opal", rename(104, first.as_str()), &[OPAL]);
    assert_eq!(site.record(104).let_in_as, None);
    assert_eq!(site.blue().name, name("blue"));
}
