//! The steps that a site completes with its own values, and how it observes their outcome.

use qb_model::action::drain::DrainChoices;
use qb_model::action::{Action, Task};
use qb_model::board::{ApplyResult, MaintenanceProgress, MaintenanceStep as NodeStep};
use qb_model::command::Command;
use qb_model::fields::ObjectId;
use qb_model::fleet::queue::Progress::{Done, Failed, Running, Waiting};
use qb_model::fleet::step::{MaintenanceStep, Step};
use qb_model::ids::{Digest, Nonce};
use qb_model::plan::fleet::{Observed, next, observe};
use qb_model::statement::{SignedBytes, Statement as _, TokenEntry, TokenUse};
use qb_model::token::sign_entry;

use super::{DAY, Fleet, addon};
use crate::state::cluster_upgrades::{report_nodes, returned, same_version, wave};
use crate::support::site::{
    FIRST, Site, attach_explicit, chosen, create, create_chosen, set_addon, upgrade_cluster,
};
use crate::support::{OLGA, example, key, name, node, public};

const TOKEN: u8 = 70;

#[test]
fn an_upgrade_takes_the_clusters_settings_and_ends_as_observed() {
    let mut site = Site::with_pool(1);
    site.must("olga", create_chosen("blue", chosen()), &[OLGA]);
    site.must("olga", attach_explicit("blue", &[102], &[]), &[OLGA]);
    site.settle();
    let mut f = Fleet::of(site);
    let order = f.order(Step::UpgradeCluster(upgrade_cluster("blue", "1.36.3", 1)));
    f.sync();
    f.expect(order, Running, "");
    assert_eq!(Vec::from_iter(f.site.state.fleet_bundles().into_keys()), [Digest([10; 32])]);
    report_nodes(&mut f.site, &[102]);
    assert_eq!(wave(&mut f.site), [102]);
    let mut failing = f.clone();
    returned(&mut failing.site, 102, "the kubelet does not start");
    failing.run();
    failing.expect(order, Failed, "the kubelet does not start");
    f.site.done(102);
    f.run();
    f.expect(order, Done, "");
    f.check_snapshot();
}

#[test]
fn only_an_order_for_the_same_version_raises_the_level_and_changes_the_bundle() {
    let mut f = Fleet::of(Site::with_blue(3, &[102], &[]));
    let wanted_level = |f: &Fleet| next(&f.site.state, f.site.now, f).level;
    for needless in [upgrade_cluster("blue", "1.36.2", 1), same_version("1.36.2", 9)] {
        let order = f.order(Step::UpgradeCluster(needless));
        f.sync();
        f.expect(order, Done, "");
        assert_eq!((wanted_level(&f), f.applied()), (None, Vec::new()));
    }
    let order = f.order(Step::UpgradeCluster(same_version("1.36.2", 10)));
    f.sync();
    f.expect(order, Waiting, "feature level 4");
    assert_eq!(wanted_level(&f), Some(4));
    f.site.propose(Command::Level(4));
    f.run();
    report_nodes(&mut f.site, &[102]);
    assert_eq!(wave(&mut f.site), [102]);
    f.site.done(102);
    f.run();
    f.expect(order, Done, "");
    assert_eq!(f.site.blue().bundle, Digest([10; 32]));
    f.check_snapshot();
    let plain = f.order(Step::UpgradeCluster(upgrade_cluster("blue", "1.36.2", 1)));
    f.sync();
    f.expect(plain, Done, "");
    assert_eq!(f.applied(), [order]);
}

#[test]
fn maintenance_is_done_when_all_its_nodes_report_that() {
    let mut before = Fleet::new();
    let step = Step::Maintain(MaintenanceStep {
        name: name("fleet-update"),
        task: Task::Update,
        cluster: Some(name("blue")),
        labels: Vec::new(),
        batch: 1,
        window: String::new(),
        days: 1,
        every_days: 0,
        drain: DrainChoices::default(),
    });
    assert_eq!(step.sentence(), "update the packages of all nodes of blue and reboot if needed");
    let order = before.order(step);
    before.sync();
    let (cites, since) = (before.intents()[0].digest(), before.site.now);
    for (last, progress) in
        [(NodeStep::Done, Done), (NodeStep::Rebooting, Running), (NodeStep::Failed, Failed)]
    {
        let mut f = before.clone();
        for (seed, step) in [(102, NodeStep::Done), (103, last)] {
            f.site.report(seed, |r| {
                r.maintenance = vec![MaintenanceProgress { cites, step, since, text: String::new() }];
            });
        }
        f.run();
        f.expect(order, progress, "");
    }
    before.wait(DAY);
    before.expect(order, Failed, "ran out of time");
}

#[test]
fn an_addon_keeps_the_sites_own_values() {
    let lines = |version: &'static str, values: &[&'static str]| {
        [&["apiVersion: addons.qb.io/v1", version, "values:"][..], values].concat()
    };
    let update = |addon: &str| Step::UpdateAddon {
        cluster: name("blue"),
        addon: name(addon),
        manifest: lines("version: 2.0.0", &["  mode: bgp"]).into_iter().map(str::to_owned).collect(),
        reset: vec!["replicas".into()],
        if_installed: true,
    };
    let (mut f, own) = (Fleet::new(), "  addresses: 10.1.0.0/28");
    f.site.must(
        "olga",
        set_addon("blue", "lb", &lines("version: 1.0.0", &[own, "  mode: l2", "  replicas: '2'"])),
        &[OLGA],
    );
    let order = f.sign(f.draft(vec![update("lb"), update("absent")]));
    f.sync();
    let merged = set_addon("blue", "lb", &lines("version: 2.0.0", &[own, "  mode: bgp"]));
    assert_eq!(f.site.state.value_of(&ObjectId::Addon(name("blue"), name("lb"))), Some(merged));
    assert_eq!(f.applied(), [order]);
    let mut forged = f.intents().remove(0);
    for other in [
        lines("version: 3.0.0", &["  mode: bgp"]),
        lines("version: 2.0.0", &["  mode: l2"]),
        lines("version: 2.0.0", &["  mode: bgp", "  replicas: '2'"]),
        lines("version: 2.0.0", &["  a: '", "  mode: bgp", "  z: x'"]),
        vec!["kind: ClusterRoleBinding"],
    ] {
        forged.action = set_addon("blue", "lb", &other);
        assert!(!update("lb").implies(&forged, &[]), "{other:?}");
    }
}

fn token_use(site: &Site, seed: u8, token: u8) -> SignedBytes {
    TokenUse { v: 1, site: site.id(), node: node(seed), voter: node(FIRST), nonce: Nonce([3; 32]) }
        .sign(&key(token))
}

/// The node 110 joins as `box-1`.
fn join_by_token(site: &mut Site) {
    let (token, expires_ms) = (public(TOKEN), site.now.plus(DAY));
    let mint =
        Action::TokenMint { token, uses: 2, expires_ms, host: None, addresses: vec![], labels: vec![] };
    let digest = site.must("olga", mint, &[OLGA]).digest();
    let live = site.state.intents()[&digest].clone();
    let entry = TokenEntry {
        v: 1,
        site: site.id(),
        voter: node(FIRST),
        token_use: token_use(site, 110, TOKEN),
        host: "box-1".parse().unwrap(),
        address: "10.0.0.110".into(),
        knock: Digest([5; 32]),
        mint_index: live.cites.index,
        minted_at: live.at,
        mint: live.envelope,
    };
    site.propose(Command::TokenUse(sign_entry(&entry, &key(FIRST))));
    site.hello(110);
}

#[test]
fn machines_are_authorized_by_name_only_with_the_tokens_signature() {
    let mut f = Fleet::new();
    let hosts = || vec!["box-1".parse().unwrap()];
    let authorize = Step::Authorize { token: public(TOKEN), hosts: hosts() };
    let attach =
        Step::Attach { cluster: name("red"), control_plane: hosts(), workers: vec![], ignore: vec![] };
    let steps =
        vec![authorize.clone(), Step::Do(create("red")), attach, Step::Reseal(example("backup.target.set"))];
    let order = f.sign(f.draft(steps.clone()));
    f.sync();
    f.expect(order, Waiting, "waits for box-1");
    join_by_token(&mut f.site);
    f.run();
    f.expect(order, Running, "");
    f.site.settle();
    f.run();
    f.expect(order, Done, "");
    assert!(f.site.record(110).phase.serves() && f.site.state.backup_targets().count() == 1);
    f.check_snapshot();
    let again = f.sign(f.draft(steps));
    f.sync();
    f.expect(again, Done, "nothing to change");
    let intent = f.intents().remove(0);
    for uses in [vec![], vec![token_use(&f.site, 111, TOKEN)], vec![token_use(&f.site, 110, 99)]] {
        assert!(!authorize.implies(&intent, &uses));
    }
}

#[test]
fn a_site_is_healthy_when_its_nodes_answer_and_its_addons_are_applied() {
    let mut f = Fleet::new();
    f.order(addon("a", "one"));
    f.sync();
    let (cites, since) = (f.intents()[0].digest(), f.site.now);
    let rows: [(&[u8], Option<&str>, bool); 5] = [
        (&[101, 102, 103], Some(""), true),
        (&[101, 102, 103], Some("waits for its pods"), false),
        (&[101, 102, 103], None, false),
        (&[101, 102], Some(""), false),
        (&[102, 103], Some(""), false),
    ];
    for (answering, text, is_healthy) in rows {
        let mut site = f.site.clone();
        site.wait(DAY);
        let result = |text: &str| ApplyResult {
            addon: Some(name("a")),
            cites,
            since,
            text: text.into(),
            remedy: String::new(),
        };
        for seed in answering {
            site.report(*seed, |report| report.keeping.extend(text.map(result)));
        }
        let observed = observe(&site.state, &site.board, &[], true, site.now);
        assert_eq!(observed == Observed::Healthy, is_healthy, "{answering:?} {text:?}: {observed:?}");
    }
}

#[test]
fn an_upgrade_waits_for_the_add_ons_before_it_and_what_follows_waits_for_the_upgrade() {
    let mut f = Fleet::of(Site::with_blue(3, &[102], &[]));
    let upgrade = Step::UpgradeCluster(upgrade_cluster("blue", "1.36.3", 1));
    let order = f.sign(f.draft(vec![addon("a", "one"), addon("a", "two"), upgrade, addon("b", "one")]));
    let report = |f: &mut Fleet, text: &str, remedy: &str| {
        let (cites, since) = (f.intents().last().unwrap().digest(), f.site.now);
        let (addon, text, remedy) = (Some(name("a")), text.into(), remedy.into());
        let result = ApplyResult { addon, cites, since, text, remedy };
        f.site.report(102, |it| (it.sequence, it.keeping) = (u64::from(u32::MAX) + since.0, vec![result]));
        f.site.wait(1);
        f.run();
    };
    f.sync();
    f.expect(order, Running, "waits for add-on a of blue");
    for accepted in [1, 2] {
        report(&mut f, "its pods start", "");
        assert_eq!(f.intents().len(), accepted);
        let mut failing = f.clone();
        report(&mut failing, "no such kind", "correct it");
        failing.expect(order, Failed, "no such kind");
        report(&mut f, "", "");
    }
    assert_eq!(f.intents().len(), 3);
    assert_eq!(wave(&mut f.site), [102]);
    f.site.done(102);
    f.run();
    assert_eq!(f.intents().len(), 4);
    f.expect(order, Done, "");
}
