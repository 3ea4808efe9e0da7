//! Standing objects after a key was revoked as compromised.

use qb_model::action::{Action, KeyClass, RevokeReason, Role};
use qb_model::fields::{self, Reversal};
use qb_model::plan::maintenance::Turns;
use serde_json::json;

use super::fields::{at_level, edited, options, set, stored, text};
use crate::support::actions::{label, set_addon};
use crate::support::site::Site;
use crate::support::{HOUR, NOW, OLGA, add, example, name, new_key};

const THIEF: u8 = 60;

/// An owner signs the first actions. Another owner signs the second ones, and is removed as compromised.
fn after_theft(level: u32, honest: &[Action], stolen: &[Action]) -> Site {
    let mut site = at_level(level);
    site.must("olga", add("tom", Role::Owner, vec![new_key(THIEF, KeyClass::Cli)]), &[OLGA]);
    for (by, key, actions) in [("olga", OLGA, honest), ("tom", THIEF, stolen)] {
        for action in actions {
            site.must(by, action.clone(), &[key]);
        }
    }
    site.must("olga", Action::AdminRemove { admin: name("tom"), reason: RevokeReason::Compromised }, &[OLGA]);
    site
}

fn in_force(site: &Site) -> String {
    let held = site.state.held_options(&name("blue"));
    text(&Action::ClusterConfigure(site.state.options_in_force(&name("blue"), &held).unwrap()))
}

fn held(site: &Site) -> Vec<String> {
    let all = site.state.held_settings().into_iter();
    all.map(|one| format!("{}: {}", one.object.describe(&site.state), one.fields.join(" "))).collect()
}

#[test]
fn what_others_set_stays_and_a_reset_ends_the_hold() {
    let honest = options("encrypt-secrets=on registry.mirror=ours");
    let all = "encrypt-secrets=on kubelet.maxPods=50 registry.mirror=ours";
    for (level, stolen, field, reset) in [
        (3, set(&honest, "kubelet.maxPods=50"), "kubelet.maxPods", set(&honest, "kubelet.maxPods")),
        (3, options(all), "kubelet.maxPods", set(&honest, "kubelet.maxPods")),
        (2, options(all), "*", honest.clone()),
    ] {
        let mut site = after_theft(level, std::slice::from_ref(&honest), &[stolen]);
        assert_eq!(
            (in_force(&site), held(&site)),
            (all.to_owned(), vec![format!("options of blue: {field}")])
        );
        site.must("olga", reset, &[OLGA]);
        assert_eq!((stored(&site, &honest), held(&site)), (text(&honest), vec![]));
    }
}

#[test]
fn held_options_fail_closed_until_somebody_names_or_releases_them() {
    let stolen =
        options("api-server.oidc-client-id=x api-server.oidc-issuer-url=x audit-log=off registry.mirror=x");
    let mut site =
        after_theft(3, &[options("audit-log=on encrypt-secrets=on")], std::slice::from_ref(&stolen));
    assert_eq!(in_force(&site), "audit-log=on encrypt-secrets=on");
    site.must("olga", set(&stolen, "registry.mirror=x"), &[OLGA]);
    assert_eq!(in_force(&site), "audit-log=on encrypt-secrets=on registry.mirror=x");
    let intent = site.state.held_settings()[0].cites.digest;
    site.must("olga", Action::IntentRelease { intent }, &[OLGA]);
    assert_eq!(in_force(&site), text(&stolen));
}

#[test]
fn options_fail_closed_alike_at_every_level() {
    let protected = "kubelet-certificates=on pod-security=baseline profiling=off";
    let cases: [(&[&str], &[&str], &str); 5] = [
        (&["encrypt-secrets=on"], &["encrypt-secrets=off"], "encrypt-secrets=on"),
        // A harmless last set does not hide the one before it.
        (
            &["audit-log=on registry.proxy=ours"],
            &["registry.mirror=x registry.proxy=ours", "a=1 registry.mirror=x registry.proxy=ours"],
            "a=1 audit-log=on registry.proxy=ours",
        ),
        (&[], &["encrypt-secrets=on", "registry.mirror=x"], "encrypt-secrets=on"),
        (&[protected], &["pod-security=privileged"], protected),
        (&[], &["pod-security=restricted"], "pod-security=restricted"),
    ];
    let sets = |texts: &[&str]| Vec::from_iter(texts.iter().map(|one| options(one)));
    let found = [2, 3].map(|level| {
        cases.map(|(honest, stolen, _)| in_force(&after_theft(level, &sets(honest), &sets(stolen))))
    });
    assert_eq!(found, [cases.map(|case| case.2); 2]);
}

#[test]
fn without_audit_records_an_older_set_is_held_whole() {
    let site = after_theft(2, &[options("registry.mirror=ours")], &[options("a=1 registry.mirror=ours")]);
    assert_eq!(site.state.held_options(&name("blue")), ["a"]);
    assert_eq!(
        site.state.without_history().held_options(&name("blue")),
        ["a", "audit-log", "encrypt-secrets", "registry.mirror"]
    );
}

#[test]
fn consent_window_retention_and_a_pause_fail_closed_at_every_level() {
    let order = edited("node.maintain", &[&json!({"window": "site", "until_ms": NOW + 24 * HOUR})]);
    let Action::NodeMaintain(maintenance) = &order else { panic!("{order:?}") };
    let stolen = [
        edited("maintenance.set", &[&json!({"consent": false, "window": "0-24 UTC"})]),
        edited("backup.schedule", &[&json!({"daily": 0})]),
        Action::HealPause { paused: true },
    ];
    for level in [2, 3] {
        let mut site = after_theft(level, &[example("maintenance.set"), example("backup.schedule")], &stolen);
        let state = &site.state;
        let turns = Turns { state, board: &site.board, now: site.now, check_window: &|_| Ok(()) };
        let closed = [
            state.maintenance_policy().consent,
            turns.check_window_of(maintenance).is_err(),
            state.backup_retention().is_none() && state.backup_schedule().is_some(),
            state.is_healing_paused(),
        ];
        assert_eq!(closed, [true; 4], "level {level}");
        if level == 2 {
            // Replicas of 0.2.0 decide so.
            site.must_not("olga", order.clone(), &[OLGA], "no_window");
        }
    }
}

#[test]
fn drains_add_ons_labels_and_removals_are_held_too() {
    let (target, labels) = (example("backup.target.set"), set(&label("blue", 102, &[], &[]), "a=1"));
    let stolen = [
        fields::removal(&target).unwrap(),
        set(&example("drain.set"), "force=true"),
        set_addon("blue", "shell", &["kind: Pod"]),
        labels.clone(),
    ];
    let mut site = after_theft(3, &[target], &stolen);
    let expected = [
        "backup target far: *",
        "policy for drains: force",
        "add-on shell of cluster blue: *",
        "labels of host-102.plant in cluster blue: a",
    ];
    assert_eq!(held(&site), expected);
    assert_eq!(site.state.drain_policy().unwrap().0.force, Some(false));
    site.must("olga", labels, &[OLGA]);
    assert_eq!(held(&site), expected[..3]);
}

#[test]
fn a_reversal_restores_only_what_the_stolen_key_changed_last() {
    let all = ["a=1 b=1", "a=2 b=2", "a=3 audit-log=on b=2", "a=3 audit-log=on b=4"].map(options);
    let history: Vec<_> = all.iter().zip([false, true, true, false]).collect();
    let Some(Reversal::Fields(back)) = fields::reversal(&history) else { panic!("no fields") };
    let found =
        back.iter().map(|one| (one.field.as_str(), one.new.as_deref(), fields::weakens(&all[0], one)));
    assert_eq!(Vec::from_iter(found), [("a", Some("1"), false), ("audit-log", None, true)]);

    let target = example("backup.target.set");
    let removal = fields::removal(&target).unwrap();
    let whole = |action: &Action| Some(Reversal::Whole(Box::new(action.clone())));
    assert_eq!(fields::reversal(&[(&target, true)]), whole(&removal));
    assert_eq!(fields::reversal(&[(&target, false), (&removal, true)]), whole(&target));
    assert_eq!(fields::reversal(&[(&target, true), (&target, false)]), None);
}
