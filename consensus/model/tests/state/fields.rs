//! Changes of single fields, and changes that were signed at the same time.

use qb_model::action::{Action, ClusterOptions, Label, descriptions, required};
use qb_model::command::Command;
use qb_model::fields::{self, ObjectId};
use qb_model::state::{Applied, SiteState};
use serde_json::json;

use super::cluster_upgrades::blue;
use crate::support::actions::{delete, label};
use crate::support::site::Site;
use crate::support::{HOUR, NOW, OLGA, OPAL_BROWSER, example, name, node, policy, rejection};

pub(super) fn at_level(level: u32) -> Site {
    let mut site = blue();
    assert_eq!(site.propose(Command::Level(level)), Applied::Done);
    site
}

/// A whole set of options of `blue`, from sorted `name=value` words.
pub(super) fn options(all: &str) -> Action {
    let pairs = all.split_whitespace().filter_map(|pair| pair.split_once('='));
    let options = pairs.map(|(key, value)| Label { key: key.into(), value: value.into() }).collect();
    Action::ClusterConfigure(ClusterOptions { cluster: name("blue"), options })
}

/// A change from `name=value` for each field to set and `name` for each to reset, separated by commas.
pub(super) fn set(like: &Action, changes: &str) -> Action {
    let change = |one: &str| match one.split_once('=') {
        Some((field, value)) => (field.to_owned(), Some(value.to_owned())),
        None => (one.to_owned(), None),
    };
    fields::set(like, &changes.split(',').map(change).collect()).unwrap()
}

pub(super) fn text(value: &Action) -> String {
    Vec::from_iter(fields::values(value).iter().map(|(field, value)| format!("{field}={value}"))).join(" ")
}

/// The object's fields. A snapshot is accepted only if the stored value equals them.
pub(super) fn stored(site: &Site, like: &Action) -> String {
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &site.state).unwrap() == site.state);
    text(&site.state.value_of(&ObjectId::of(like).unwrap()).unwrap())
}

/// Signs all actions at one anchor, then submits them. Returns `ok` or the code of each rejection.
fn at_once<const N: usize>(site: &mut Site, actions: [Action; N]) -> [String; N] {
    let intents = actions.map(|action| site.intent("olga", action));
    intents.map(|intent| rejection(&site.send(&intent, &[OLGA])).unwrap_or("ok").to_owned())
}

/// The example of an order, with some members replaced.
pub(super) fn edited(order: &str, members: &[&serde_json::Value]) -> Action {
    let mut action = serde_json::to_value(example(order)).unwrap();
    for (member, value) in members.iter().flat_map(|some| some.as_object().unwrap()) {
        action[order][member] = value.clone();
    }
    serde_json::from_value(action).unwrap()
}

#[test]
fn concurrent_changes_of_different_fields_hold_and_of_the_same_field_the_later_is_rejected() {
    let cases = [
        (options(""), ["a=1", "b=2", "a=3"], "a=1 b=2"),
        (example("node.label"), ["a=1", "b=", "a"], "a=1 b="),
        (label("blue", 102, &[], &[]), ["a=1", "a:NoSchedule=2", "a=3"], "a=1 a:NoSchedule=2"),
        (example("drain.set"), ["force=true", "on_timeout=undo", "force"], "force=true on_timeout=undo"),
        (
            example("backup.schedule"),
            ["daily=30", "hourly=1", "daily=2"],
            "daily=30 every_minutes=1440 hourly=1 monthly=12",
        ),
        (
            example("maintenance.set"),
            ["consent=true", "window=2-5 UTC", "consent=false"],
            "consent=true drain_upgrades=true window=2-5 UTC",
        ),
    ];
    let orders = descriptions().into_iter().filter(|order| !order.class.wrapper);
    assert_eq!(orders.filter(|order| fields::is_divisible(&example(order.class.name))).count(), cases.len());
    let (mut site, mut wrong) = (at_level(3), Vec::new());
    for (like, changes, expected) in cases {
        let outcomes = at_once(&mut site, changes.map(|change| set(&like, change)));
        let found = stored(&site, &like);
        if outcomes != ["ok", "ok", "conflict"] || found != expected {
            wrong.push((like.name(), outcomes, found));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_order_replaces_an_object_that_changed_after_its_anchor() {
    let (end, blue) = (json!({"until_ms": NOW + 24 * HOUR}), json!({"cluster": "blue"}));
    let pair =
        |order, both: &serde_json::Value, second| [edited(order, &[both]), edited(order, &[both, &second])];
    let holders = json!(example("alert.channel.set"))["alert.channel.set"]["senders"].clone();
    let digest = qb_model::ids::Digest([1; 32]);
    let sealed = json!({"key": digest, "check": digest, "data": ["AA=="], "holders": holders});
    let cases = [
        pair("node.ntp", &json!({}), json!({"servers": []})),
        pair("cluster.group.set", &json!({}), json!({"priority": 1})),
        pair("cluster.registry", &blue, json!({"insecure": true})),
        pair("cluster.registry.login", &blue, json!({"secret": sealed})),
        pair("shell.set", &json!({}), json!({"allow": "operators"})),
        pair("heal.set", &json!({}), json!({"budget": 0})),
        pair("heal.etcd", &json!({}), json!({"allowed": false})),
        pair("alert.threshold", &json!({}), json!({"thresholds": {"warning": 5, "critical": null}})),
        pair("alert.acknowledge", &json!({}), json!({"since_ms": 6})),
        pair("alert.channel.set", &json!({}), json!({"after_minutes": 6})),
        pair("backup.target.set", &json!({}), json!({"lock_days": 0})),
        pair("backup.volumes", &blue, json!({"enabled": false})),
        pair("alert.silence", &end, json!({"reason": "another"})),
        pair("node.maintain", &end, json!({"task": "reboot"})),
        pair("cluster.addon.set", &blue, json!({"manifest": ["kind: List"]})),
        pair(
            "cluster.grant",
            &json!({"cluster": "blue", "admin": "vera", "until_ms": null}),
            json!({"role": "view"}),
        ),
        [policy(|new| new.anchor_max_age_ms = 30 * HOUR), policy(|new| new.browser_actions.clear())],
    ];
    // These have no value that could be lost.
    let exempt = [
        "alert.channel.test",
        "backup.delete",
        "backup.volumes.restore",
        "cluster.etcd.replace",
        "key.review",
        "node.declare.off",
    ];
    let (mut site, mut wrong) = (at_level(4), Vec::new());
    for action in
        descriptions().iter().filter(|order| !order.class.wrapper).map(|order| example(order.class.name))
    {
        let replaces = ObjectId::of(&action).is_some() && !fields::is_divisible(&action);
        let is_exempt =
            fields::removes(&action) || required(&action).removal || exempt.contains(&action.name());
        if replaces && !is_exempt && cases.iter().all(|[first, _]| first.name() != action.name()) {
            wrong.push(format!("{} has no case", action.name()));
        }
    }
    for [first, second] in cases {
        let outcomes = (at_once(&mut site, [first.clone(), second.clone()]), at_once(&mut site, [second]));
        if outcomes.0 != ["ok", "conflict"] || outcomes.1 != ["ok"] {
            wrong.push(format!("{}: {outcomes:?}", first.name()));
        }
        // A delayed order does not bring back what was removed.
        if let Some(removal) = fields::removal(&first).filter(fields::removes) {
            let outcomes = at_once(&mut site, [removal, first.clone()]);
            wrong.extend(
                (outcomes != ["ok", "conflict"]).then(|| format!("removed {}: {outcomes:?}", first.name())),
            );
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_whole_set_stays_valid_but_drops_no_change_that_it_has_not_seen() {
    let (mut site, like) = (at_level(2), options(""));
    site.must("olga", options("a=1 b=1"), &[OLGA]);
    site.propose(Command::Level(3));
    assert_eq!(at_once(&mut site, [set(&like, "c=1"), options("a=2 b=1")]), ["ok", "conflict"]);
    let three = [options("a=2 b=1 c=1"), set(&like, "b"), set(&like, "a=3")];
    assert_eq!(at_once(&mut site, three), ["ok", "ok", "conflict"]);
    assert_eq!(stored(&site, &like), "a=2 c=1");
    let labels = |value: &str| Action::NodeLabel {
        node: node(101),
        labels: vec![Label { key: "a".into(), value: value.into() }],
    };
    assert_eq!(at_once(&mut site, [labels("1"), labels("2")]), ["ok", "ok"]);
    assert_eq!(at_once(&mut site, [set(&labels(""), "b=1"), labels("3")]), ["ok", "conflict"]);
    site.must("opal", set(&labels(""), "b"), &[OPAL_BROWSER]);
    assert_eq!(stored(&site, &labels("")), "a=2");
}

#[test]
fn at_level_2_replicas_accept_what_the_leader_must_refuse() {
    let mut site = at_level(2);
    let late = site.intent("olga", options("b=1"));
    site.must("olga", options("a=1"), &[OLGA]);
    assert_eq!(site.state.check_conflict(&late).unwrap_err().code(), "conflict");
    assert_eq!(rejection(&site.send(&late, &[OLGA])), None);
    assert_eq!(stored(&site, &late.action), "b=1");
}

#[test]
fn an_intent_may_replace_the_change_that_it_follows() {
    let mut site = at_level(3);
    let mut second = site.intent("olga", set(&options(""), "a=2"));
    let first = site.must("olga", set(&options(""), "a=1"), &[OLGA]).digest();
    second.after = Some(vec![first]);
    assert_eq!(rejection(&site.send(&second, &[OLGA])), None);
    assert!(!site.state.intents().contains_key(&first), "no field cites it any more");
    site.must("olga", delete("blue"), &[OLGA]);
    site.settle();
    assert!(site.state.sources(&ObjectId::options(&name("blue"))).is_empty());
}

#[test]
fn merged_values_and_the_records_of_fields_are_bounded() {
    let (mut site, like) = (at_level(3), options(""));
    let many = |prefix: &str, count: u16, value: &str| {
        set(&like, &Vec::from_iter((0..count).map(|n| format!("{prefix}{n}{value}"))).join(","))
    };
    assert_eq!(at_once(&mut site, [many("a", 40, "=1"), many("b", 40, "=1")]), ["ok", "invalid_result"]);
    assert_eq!(at_once(&mut site, [many("c", 250, ""), many("d", 250, "")]), ["ok", "too_many_fields"]);
    assert_eq!(at_once(&mut site, [options("a0=1"), many("d", 250, "")]), ["ok", "ok"]);
    assert_eq!(stored(&site, &like), "a0=1");
}

#[test]
fn a_wrapper_carries_only_the_fields_that_it_names() {
    let mut site = Site::staffed();
    for (order, field) in [
        (options("a=1 b=2"), "a"),
        (example("maintenance.set"), "window"),
        (example("backup.schedule"), "weekly"),
        (example("heal.set"), "budget"),
        (set(&options(""), "a=1"), "a"),
    ] {
        let action = Action::WithFields { order: Box::new(order), fields: vec![field.to_owned()] };
        assert!(site.intent("olga", action.clone()).check().is_err(), "{action:?}");
    }
}
