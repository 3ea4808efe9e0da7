#![allow(clippy::unwrap_used)]

use qb_model::action::{KeyClass, NewKey};
use qb_model::charter::{CharterBody, Founder};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::trust::required;
use qb_model::{Digest, Nonce16};
use serde_json::{Value, json};

use super::*;

const NOW: Millis = Millis(1_800_000_000_000);
const OLGA: u8 = 1;
const JON: u8 = 2;
const BROWSER: u8 = 3;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn node(seed: u8) -> NodeId {
    NodeId(key(seed).public_key().0)
}

fn charter(nonce: u8) -> (SiteId, String) {
    let keys = vec![NewKey { key: key(OLGA).public_key(), class: KeyClass::Cli, expires_ms: None }];
    let body = CharterBody {
        v: 1,
        name: "lyon".parse().unwrap(),
        nonce: Nonce16([nonce; 16]),
        founders: vec![Founder { admin: "olga".parse().unwrap(), name: "Olga".into(), keys }],
        recovery: None,
        relays: vec![],
        issued_ms: Millis(1),
    };
    let bytes = body.sign(&[&key(OLGA)]).to_bytes();
    (Charter::verify(&bytes).unwrap().site_id(), String::from_utf8(bytes).unwrap())
}

fn line(index: u64, by: &str, signer: u8, action: Value) -> EntryLine {
    let (site, action): (_, Action) = (charter(7).0, serde_json::from_value(action).unwrap());
    let intent = Intent {
        v: 1,
        site,
        id: "01J00000000000000000000000".parse().unwrap(),
        by: by.parse().unwrap(),
        issued_ms: NOW,
        expires_ms: NOW.plus(60_000),
        anchor: Anchor { index: index - 1, hash: Digest([9; 32]) },
        after: None,
        expect: Vec::from_iter(required(&action).names_trust.then_some(Expect::Trust { hash: site.0 })),
        action,
        note: None,
    };
    let envelope = String::from_utf8(intent.sign(&[&key(signer)]).unwrap().to_bytes()).unwrap();
    EntryLine { index, log_time: NOW, envelope }
}

fn authorizing(seed: u8) -> Value {
    json!({"node.authorize": {"nodes": [{"node": node(seed), "host": "node-1", "knock": Digest([seed; 32])}]}})
}

/// A site whose trust log adds the operator jon as record 3.
fn view() -> AccessView {
    let mut keys = [
        NewKey { key: key(JON).public_key(), class: KeyClass::Cli, expires_ms: None },
        NewKey {
            key: key(BROWSER).public_key(),
            class: KeyClass::Browser,
            expires_ms: Some(NOW.plus(3_600_000)),
        },
    ];
    keys.sort_by_key(|new| new.key);
    let add = json!({"admin.add": {"admin": "jon", "name": "Jon", "role": "operator", "keys": keys}});
    let trust = vec![line(3, "olga", OLGA, add)];
    AccessView { v: 1, limited: true, charter: charter(7).1, trust, clusters: Vec::new() }
}

#[test]
fn nodes_follow_from_the_sites_id() {
    let admissions = [line(4, "jon", JON, authorizing(21)), line(2, "olga", OLGA, authorizing(20))];
    assert_eq!(nodes(charter(7).0, &view(), &admissions), Ok(BTreeSet::from([node(20), node(21)])));
}

#[test]
fn a_door_cannot_name_a_node_of_its_own() {
    let refused =
        |view: &AccessView, admission: EntryLine| nodes(charter(7).0, view, &[admission]).unwrap_err();
    let good = line(4, "jon", JON, authorizing(21));
    let elsewhere = AccessView { charter: charter(8).1, ..view() };
    assert_eq!(refused(&elsewhere, good.clone()), "the charter belongs to another site");
    assert!(refused(&AccessView { trust: Vec::new(), ..view() }, good.clone()).starts_with("intent 4: "));
    let mut invented = view();
    invented.trust[0] = line(3, "olga", JON, authorizing(20));
    assert!(refused(&invented, good).starts_with("trust log: entry 0 (audit index 3): "));
    assert!(refused(&view(), line(4, "olga", 9, authorizing(21))).starts_with("intent 4: "));
    assert!(refused(&view(), line(2, "jon", JON, authorizing(21))).starts_with("intent 2: "));
    assert_eq!(
        refused(&view(), line(4, "jon", BROWSER, authorizing(21))),
        "intent 4: a browser's key signed it"
    );
    let other = json!({"cluster.backup": {"cluster": "prod"}});
    assert_eq!(refused(&view(), line(4, "jon", JON, other)), "intent 4: cluster.backup authorizes no node");
}
