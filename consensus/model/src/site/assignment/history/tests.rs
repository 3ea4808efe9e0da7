#![allow(clippy::unwrap_used)]

use super::*;
use crate::orders::action::{ClusterOptions, HealingPolicy, Label, RoleGrant};

const HOUR: u64 = 3_600_000;

fn prod() -> Name {
    "prod".parse().unwrap()
}

/// The intent at index `n`. All of these are valid during the same hour.
fn at(n: u8) -> Position {
    let index = u64::from(n);
    Position {
        digest: Digest([n; 32]),
        index,
        anchor: index - 1,
        issued: Millis(0),
        expires: Millis(HOUR),
        step: None,
    }
}

/// The same intent, from an agent that lies about its index.
fn replayed(n: u8) -> Position {
    Position { index: 999, ..at(n) }
}

fn cites(n: u8) -> Citation {
    Citation { digest: at(n).digest, index: at(n).index }
}

fn whole(options: &[(&str, &str)]) -> Action {
    let options =
        options.iter().map(|&(key, value)| Label { key: key.into(), value: value.into() }).collect();
    Action::ClusterConfigure(ClusterOptions { cluster: prod(), options })
}

fn change(like: &Action, name: &str, value: Option<&str>) -> Action {
    fields::set(like, &[(name.to_owned(), value.map(str::to_owned))].into()).unwrap()
}

fn healing(replaces: bool) -> Action {
    Action::HealSet(HealingPolicy { budget: 1, cordon_after_s: 5, replace_after_s: replaces.then_some(5) })
}

#[test]
fn a_fleet_step_is_not_accepted_again_under_another_digest() {
    let derived =
        |n, order, issued| Position { anchor: 0, issued: Millis(issued), step: Some((order, 0)), ..at(n) };
    let mut history = History::default();
    let mut accepts = |position, value: &str| history.accept(&[(position, whole(&[("a", value)]))]).is_ok();
    assert!(accepts(at(2), "local") && accepts(derived(3, 7, 70), "7") && accepts(derived(4, 9, 90), "9"));
    assert!(!accepts(derived(5, 7, 70), "7") && !accepts(derived(6, 8, 80), "skipped"));
    assert!(!accepts(derived(7, 9, 90), "other values"));
    assert!(accepts(derived(8, 10, 89), "10"), "its signer's clock is behind");
    assert!(accepts(at(9), "local") && !accepts(derived(10, 10, 89), "10"));
    assert!(accepts(derived(11, 1, 100), "1"), "it comes from another fleet");
}

#[test]
fn an_older_intent_is_refused_until_a_new_epoch() {
    let (mut history, site) = (History::default(), SiteId(Digest([1; 32])));
    history.enter_epoch(site, 0);
    let mut accepts = |position, value: &str| history.accept(&[(position, whole(&[("a", value)]))]).is_ok();
    assert!(accepts(at(3), "3") && accepts(at(5), "5") && accepts(at(5), "5"));
    assert!(!accepts(replayed(3), "3"), "it was replaced");
    assert!(!accepts(at(4), "4"), "the agent's state is behind");
    assert!(accepts(Position { anchor: 1, ..at(6) }, "6"), "it waited at a relay");
    assert!(accepts(Position { issued: Millis(2 * HOUR), expires: Millis(3 * HOUR), ..at(7) }, "7"));
    assert!(!accepts(replayed(2), "2") && !accepts(replayed(5), "5"), "they had expired by then");
    let mut history: History = serde_json::from_slice(&serde_json::to_vec(&history).unwrap()).unwrap();
    for (epoch, expected) in [(0, false), (1, true)] {
        history.enter_epoch(site, epoch);
        assert_eq!(history.accept(&[(at(3), whole(&[]))]).is_ok(), expected);
    }
}

#[test]
fn a_field_changes_only_by_a_newer_intent_that_names_it() {
    let base = (at(2), whole(&[("a", "1")]));
    let [b, c, reset] = [(3, "b", Some("1")), (4, "c", Some("1")), (5, "a", None)]
        .map(|(n, name, value)| (at(n), change(&base.1, name, value)));
    let mut history = History::default();
    let mut value = |sources: &[&(Position, Action)]| {
        history.accept(&Vec::from_iter(sources.iter().copied().cloned())).ok()?.in_force()
    };
    assert_eq!(value(&[&base, &b]), Some(whole(&[("a", "1"), ("b", "1")])));
    assert_eq!(value(&[&b, &c]), None, "the whole set is omitted");
    assert_eq!(value(&[&base, &c]), None, "a field is omitted");
    assert_eq!(value(&[&b, &(replayed(2), base.1.clone())]), None, "the order is reversed");
    assert_eq!(value(&[&b, &c, &reset]), Some(whole(&[("b", "1"), ("c", "1")])));
    assert_eq!(value(&[&base, &b, &c]), None, "the reset is omitted");
    assert_eq!(value(&[&(at(6), healing(true)), &(at(7), whole(&[]))]), None, "two objects");
    assert_eq!(value(&[&(at(7), whole(&[]))]), Some(whole(&[])));
}

#[test]
fn labels_start_again_after_their_node_was_attached_again() {
    let (node, host) = (NodeId([9; 32]), "n1".parse().unwrap());
    let like = Action::ClusterLabel { cluster: prod(), node, host, labels: Vec::new(), taints: Vec::new() };
    let mut history = History::default();
    history.accept(&[(at(2), change(&like, "a", Some("1")))]).unwrap();
    let fresh = [(at(5), change(&like, "b", Some("1")))];
    assert!(history.accept(&fresh).is_err());
    history.record_members(&BTreeMap::new(), Some(at(4)), None);
    assert!(history.accept(&fresh).is_ok());
}

#[test]
fn a_grant_that_has_ended_does_not_come_back() {
    let grant =
        RoleGrant { cluster: prod(), admin: prod(), namespace: None, role: "edit".into(), until_ms: None };
    let (mut history, grant) = (History::default(), Action::ClusterGrant(grant));
    history.accept(&[(at(5), grant.clone())]).unwrap();
    for (head, in_use, stays) in [(9, vec![cites(5)], true), (4, vec![], true), (9, vec![], false)] {
        history.end_grants(head, &in_use);
        assert_eq!(history.accept(&[(replayed(5), grant.clone())]).is_ok(), stays, "{head} {in_use:?}");
    }
    assert!(history.accept(&[(at(10), grant)]).is_ok());
}

#[test]
fn nothing_is_added_before_a_change_of_trust() {
    let mut history = History::default();
    history.close(5, &[cites(3), cites(6)]);
    for index in [5, 8] {
        history.close(index, &[cites(3), cites(4), cites(6)]);
        assert_eq!([3, 4, 6, 9].map(|n| history.is_backdated(&cites(n))), [false, true, false, false]);
    }
    assert!(history.is_backdated(&Citation { index: 4, ..cites(6) }));
}

#[test]
fn only_the_newest_healing_policy_erases_a_worker() {
    let mut history = History::default();
    let leave = |history: &mut History, cited, is_control_plane| {
        history.accept_order(Stage::Leave, (cited, healing(true)), is_control_plane)
    };
    assert_eq!(leave(&mut history, at(3), true), Err(HistoryError::ControlPlane));
    assert_eq!(leave(&mut history, at(3), false), Ok(()));
    history.accept(&[(at(5), healing(false))]).unwrap();
    for old in [3, 4] {
        assert_eq!(leave(&mut history, replayed(old), false), Err(HistoryError::NoReplacement));
    }
    history.accept(&[(at(6), healing(true))]).unwrap();
    assert_eq!(leave(&mut history, at(3), false), Ok(()), "a replacement outlasts a change of the budget");
    history.accept(&[(at(6), healing(true))]).unwrap().held = vec![WHOLE.to_owned()];
    assert_eq!(leave(&mut history, at(6), false), Err(HistoryError::NoReplacement));
}

#[test]
fn an_old_order_to_leave_does_not_erase_a_node_that_was_attached_again() {
    let signed = Action::ClusterDelete { cluster: prod() };
    for attach in [signed.clone(), healing(true)] {
        let mut history = History::default();
        history.accept_order(Stage::Leave, (at(3), signed.clone()), false).unwrap();
        history.accept_order(Stage::Prepare, (at(4), attach), false).unwrap();
        assert!(history.accept_order(Stage::Leave, (replayed(3), signed.clone()), false).is_err());
        assert!(history.accept_order(Stage::Leave, (at(5), signed.clone()), false).is_ok());
    }
}

#[test]
fn an_address_changes_only_with_a_new_order_about_the_members() {
    let mut history = History::default();
    let (on, off) = (Some((at(7).digest, true)), Some((at(8).digest, false)));
    for (reported, order, policy, expected) in [
        ("a", Some(at(3)), None, "a"),
        ("b", Some(at(3)), None, "a"),
        ("c", Some(at(4)), None, "c"),
        ("d", Some(replayed(3)), None, "c"),
        ("e", None, on, "e"),
        ("f", None, on, "f"),
        ("g", None, off, "g"),
        ("h", None, off, "g"),
    ] {
        history.record_members(&[(1, reported.to_owned())].into(), order, policy);
        assert_eq!(history.address(1).unwrap(), expected);
    }
}

#[test]
fn a_signed_address_never_goes_back() {
    let mut history = History::default();
    let first = [(1, "a".to_owned()), (2, "b".to_owned())].into();
    history.record_members(&first, Some(at(3)), None);
    history.allow_present(&[], None);
    // The two swap addresses, and then one moves on.
    for (slot, counter, address, is_accepted) in [
        (1, 5, "b", true),
        (2, 1, "a", true),
        (1, 5, "b", true),
        (1, 5, "c", false),
        (1, 6, "c", true),
        (1, 5, "b", false),
    ] {
        assert_eq!(history.change_address(slot, counter, address).is_ok(), is_accepted);
    }
    history.record_members(&first, Some(at(3)), None);
    assert_eq!([1, 2].map(|slot| history.address(slot).unwrap().as_str()), ["c", "a"]);
    assert_eq!(["a", "b", "c"].map(|address| history.allows(address)), [true, false, true]);
    history.record_members(&[(2, "a".to_owned())].into(), Some(at(4)), None);
    assert_eq!([1, 2].map(|slot| history.address_counter(slot)), [None, Some(1)]);
}

#[test]
fn an_unsigned_address_is_allowed_only_at_first_and_for_healing() {
    let mut history = History::default();
    assert!(history.allows("b"));
    let (on, off) = (Some((at(7).digest, true)), Some((at(8).digest, false)));
    let offers = [("a", None), ("b", None), ("c", on), ("d", on), ("e", off), ("f", off)];
    for (address, policy) in offers {
        history.allow_present(&[address.to_owned()], policy);
    }
    assert_eq!(offers.map(|(address, _)| history.allows(address)), [true, false, true, true, true, false]);
}
