//! Parts and derived intents, also as somebody without a key can assemble them.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::fleet::derive::{derive, intent_for};
use qb_model::fleet::parts::Parts;
use qb_model::fleet::step::Part;
use qb_model::intent::Intent;
use qb_model::judge::{Verdict, verify_logged};
use qb_model::{Digest, SiteId};

use super::*;
use crate::support::{example, label, sign};

fn plain(world: &World, order: &SignedEntry) -> Envelope {
    derive(world.site(), order, None, 0, order.order().unwrap().steps[0].sample(), Vec::new()).unwrap()
}

fn is_valid(world: &World, envelope: &Envelope) -> bool {
    let verified = verify_logged(&world.trust, &envelope.to_bytes(), world.log_time);
    // What the site stores must verify, too.
    verified.is_ok_and(|kept| verify_logged(&world.trust, kept.envelope(), world.log_time).unwrap() == kept)
}

fn with_payload(envelope: &Envelope, payload: &[u8]) -> Envelope {
    let text = String::from_utf8(envelope.to_bytes()).unwrap();
    Envelope::parse(text.replace(&STANDARD.encode(envelope.payload()), &STANDARD.encode(payload)).as_bytes())
        .unwrap()
}

fn part(action: Action) -> Part {
    Part { steps: vec![Step::Do(action)], wave: None }
}

#[test]
fn a_derived_intent_is_exactly_its_step_and_no_door_takes_it() {
    let mut fleet = Fleet::new("shops");
    let mut world = fleet.site();
    let envelope = plain(&world, &fleet.must("sam", order("region=south", label()), &[SAM]));
    world.tick(NOW + 1_000 * HOUR);
    assert!(is_valid(&world, &envelope));
    assert!(matches!(world.judge(&envelope.to_bytes()), Verdict::Refused(_)));
    let intent = Intent::parse(envelope.payload()).unwrap();
    assert!(!is_valid(&world, &sign(&intent, &[SAM])), "it only claims to be derived");
    let changed = [
        Intent { action: example("node.revoke"), ..intent.clone() }.to_payload(),
        Intent { issued_ms: world.log_time, ..intent.clone() }.to_payload(),
        Intent { note: Some("fleet order 99, step 1".into()), ..intent.clone() }.to_payload(),
        serde_json::to_vec_pretty(&intent).unwrap(),
    ];
    assert_eq!(changed.map(|payload| is_valid(&world, &with_payload(&envelope, &payload))), [false; 4]);
    world.tick(NOW + 2_001 * HOUR);
    assert!(!is_valid(&world, &envelope), "it has expired");
}

#[test]
fn an_order_counts_only_where_it_is_meant() {
    let mut fleet = Fleet::new("shops");
    fleet.must("ann", person("ned", 80, Role::Operator, "region=north"), &[ANN]);
    let before_joining = fleet.must("ann", order("", label()), &[ANN]);
    let mut world = fleet.site();
    let orders = [
        before_joining,
        fleet.must("ann", order("region=north", label()), &[ANN]),
        fleet.must("ned", order("", label()), &[80]),
        fleet.must("sam", order("", label()), &[SAM]),
        Fleet::new("other").must("ann", order("", label()), &[ANN]),
    ];
    fleet.must("ann", removal("sam", RevokeReason::Retired), &[ANN]);
    let after_removal = plain(&world, &fleet.must("ann", order("", label()), &[ANN]));
    assert!(!is_valid(&world, &after_removal), "the removal was withheld");
    fleet.deliver(&mut world).unwrap();
    assert!(is_valid(&world, &after_removal));
    assert_eq!(orders.map(|order| is_valid(&world, &plain(&world, &order))), [false; 5]);
}

#[test]
fn an_approved_order_needs_an_approver_with_its_role() {
    let mut fleet = Fleet::new("shops");
    fleet.must("ann", two_owners(), &[ANN, BOB]);
    let world = fleet.site();
    let counts = |first: &[u8], approver| {
        let waiting = fleet.sign("ann", order("", example("publisher.add")), first);
        let approval = with(fleet.log.approval(&waiting, name("bob"), fleet.now).unwrap(), &[approver]);
        is_valid(&world, &plain(&world, &SignedEntry::from_envelope(approval).unwrap()))
    };
    assert_eq!([counts(&[ANN], BOB), counts(&[ANN], ANN), counts(&[ANN, BOB], SAM)], [true, false, false]);
}

#[test]
fn a_site_runs_its_own_part_and_then_the_common_steps() {
    let mut fleet = Fleet::new("shops");
    let world = fleet.site();
    let (site, other) = (world.site(), SiteId(Digest([1; 32])));
    let (own, foreign) = (example("cluster.create"), example("node.revoke"));
    let parts = Parts::new(&[(site, part(own.clone())), (other, part(foreign.clone()))].into()).unwrap();
    let body = Body::Order(Box::new(Order { parts: Some(parts.root()), ..order_for("", label()) }));
    let order = fleet.must("ann", body, &[ANN]);
    let step =
        |site, number, action| derive(site, &order, Some(&parts.proof(&site)), number, action, Vec::new());
    assert!(
        is_valid(&world, &step(site, 0, own).unwrap()) && is_valid(&world, &step(site, 1, label()).unwrap())
    );
    assert!(step(site, 0, label()).is_err() && step(SiteId(Digest([2; 32])), 1, label()).is_err());
    let moved = intent_for(site, &order, 0, foreign.clone()).unwrap().to_payload();
    assert!(!is_valid(&world, &with_payload(&step(other, 0, foreign).unwrap(), &moved)));
}

#[test]
fn every_site_gets_a_proof_and_no_proof_hides_a_part() {
    let id = |n: u8| SiteId(Digest([n; 32]));
    for count in 0..=6 {
        let all = BTreeMap::from_iter((1..=count).map(|n| (id(2 * n), part(label()))));
        let parts = Parts::parse(&Parts::new(&all).unwrap().to_bytes()).unwrap();
        for site in (0..14).map(id) {
            let expected = all.get(&site).cloned();
            assert_eq!(parts.proof(&site).open(&parts.root(), &site), Ok(expected.clone()));
            assert!(parts.proof(&site).open(&Digest([9; 32]), &site).is_err());
            let mut opened = (0..14).filter_map(|n| parts.proof(&id(n)).open(&parts.root(), &site).ok());
            assert!(opened.all(|found| found == expected), "{count} parts");
        }
    }
}
