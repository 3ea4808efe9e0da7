#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use super::*;
use crate::basics::ids::{Digest, NodeId};
use crate::orders::action::{ClusterOptions, Label, RoleGrant};

/// The intent at index `n`. One is signed each day, and is valid for a day.
fn local(n: u64) -> Position {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&n.to_be_bytes());
    let (issued, expires) = (Millis(n * DAY_MS), Millis((n + 1) * DAY_MS));
    Position { digest: Digest(digest), index: n, anchor: n - 1, issued, expires, step: None }
}

/// The same from a fleet's order, which is valid as long as one can be.
fn derived(n: u64) -> Position {
    Position { anchor: 0, expires: Millis(n * DAY_MS + FLEET_ORDER_MS), step: Some((n, 0)), ..local(n) }
}

fn cites(n: u64) -> Citation {
    Citation { digest: local(n).digest, index: n }
}

fn addon(n: u64) -> Action {
    let addon = format!("app-{n}").parse().unwrap();
    Action::ClusterAddonSet { cluster: "prod".parse().unwrap(), addon, manifest: Vec::new() }
}

fn grant(n: u64) -> Action {
    let (cluster, admin) = ("prod".parse().unwrap(), format!("person-{n}").parse().unwrap());
    Action::ClusterGrant(RoleGrant { cluster, admin, namespace: None, role: "edit".into(), until_ms: None })
}

fn options() -> Action {
    Action::ClusterConfigure(ClusterOptions { cluster: "prod".parse().unwrap(), options: Vec::new() })
}

/// Whether it is accepted from an agent that lies about its index.
fn accepts(history: &mut History, intent: Position, action: Action) -> bool {
    history.accept(&[(Position { index: u64::MAX, ..intent }, action)]).is_ok()
}

/// Has an add-on set on this day, and then says that only it is in use.
fn pass_to(history: &mut History, day: u64) {
    history.accept(&[(local(day), addon(0))]).unwrap();
    history.fold_gone(day, &[cites(day)]);
}

#[test]
fn ten_thousand_names_leave_a_small_history_that_refuses_them_all() {
    let action = |n: u64| if n.is_multiple_of(3) { grant(n) } else { addon(n) };
    let kinds: [fn(u64) -> Position; 2] = [local, derived];
    for (position, days) in kinds.into_iter().zip([30_usize, 396]) {
        let mut history = History::default();
        for n in 1..=10_000 {
            history.accept(&[(position(n), action(n))]).unwrap();
            if n.is_multiple_of(10) {
                history.end_grants(n, &[cites(1), cites(n)]);
                history.fold_gone(n, &[cites(1), cites(n)]);
                assert!(history.objects.len() <= days + 20, "{} on day {n}", history.objects.len());
            }
        }
        let bytes = serde_json::to_vec(&history).unwrap();
        assert!(bytes.len() < (days + 20) * 1_500, "{} bytes", bytes.len());
        let mut history: History = serde_json::from_slice(&bytes).unwrap();
        assert!((2..9_500).all(|n| !accepts(&mut history, position(n), action(n))));
        assert!(history.objects.len() <= days + 20, "a refusal leaves nothing behind");
        assert!(accepts(&mut history, position(1), action(1)), "it is still in use");
    }
}

#[test]
fn a_name_that_is_used_again_refuses_its_earlier_intents() {
    let mut history = History::default();
    history.accept(&[(local(3), addon(1))]).unwrap();
    history.accept(&[(derived(5), addon(1))]).unwrap();
    pass_to(&mut history, 6);
    pass_to(&mut history, 500);
    assert_eq!(history.objects.len(), 1);
    let again = Position { digest: Digest([9; 32]), ..derived(5) };
    for is_in_use_again in [false, true] {
        if is_in_use_again {
            history.accept(&[(derived(501), addon(1))]).unwrap();
        }
        for old in [local(2), local(3), derived(4), derived(5), again] {
            assert!(!accepts(&mut history, old, addon(1)), "{old:?}");
        }
    }
    assert!(accepts(&mut history, local(502), addon(1)));
}

#[test]
fn an_order_that_waited_is_accepted_for_a_new_name() {
    let mut history = History::default();
    history.accept(&[(local(3), addon(1))]).unwrap();
    history.accept(&[(derived(5), addon(2))]).unwrap();
    pass_to(&mut history, 6);
    pass_to(&mut history, 360);
    assert_eq!(history.objects.len(), 2, "only the first was folded");
    assert!(accepts(&mut history, derived(2), addon(3)), "its wave came late");
    assert!(accepts(&mut history, Position { anchor: 1, ..local(360) }, addon(4)), "its anchor is old");
    assert!(accepts(&mut history, local(2), options()), "options are never folded");
}

#[test]
fn an_object_stays_unless_it_has_long_been_gone() {
    let mut history = History::default();
    history.accept(&[(local(2), options())]).unwrap();
    history.accept(&[(local(3), addon(1))]).unwrap();
    pass_to(&mut history, 100);
    history.fold_gone(100, &[cites(3), cites(100)]);
    pass_to(&mut history, 200);
    pass_to(&mut history, 230);
    assert_eq!(history.objects.len(), 3, "its time began again");
    history.accept(&[(local(300), addon(0))]).unwrap();
    history.fold_gone(2, &[]);
    assert_eq!(history.objects.len(), 3, "the agent's state is behind");
    pass_to(&mut history, 301);
    pass_to(&mut history, 332);
    assert_eq!(history.objects.len(), 2, "the options stay");
}

#[test]
fn labels_are_folded_only_after_a_change_of_members() {
    let action = Action::ClusterLabel {
        cluster: "prod".parse().unwrap(),
        node: NodeId([9; 32]),
        host: "n1".parse().unwrap(),
        labels: vec![Label { key: "a".into(), value: "1".into() }],
        taints: Vec::new(),
    };
    let mut history = History::default();
    history.accept(&[(local(2), action.clone())]).unwrap();
    pass_to(&mut history, 3);
    pass_to(&mut history, 100);
    assert_eq!(history.objects.len(), 2);
    history.record_members(&BTreeMap::new(), Some(local(101)), None);
    pass_to(&mut history, 102);
    pass_to(&mut history, 200);
    assert_eq!(history.objects.len(), 1);
    assert!(!accepts(&mut history, local(2), action));
}
