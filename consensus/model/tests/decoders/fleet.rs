//! The decoders of fleets, seeded from their golden vectors.

#[path = "../../../../fuzz/fleet.rs"]
mod decoders;

use qb_model::envelope::Envelope;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::{ReportProof, SiteReport};
use qb_model::fleet::rollout::{SiteResult, waves};
use qb_model::fleet::step::{Part, Step};
use qb_model::fleet::sync::Offer;
use qb_model::statement::Statement as _;
use serde_json::Value;

use super::drive::{Target, drive};
use super::state;
use crate::support::{key, label, node};

fn golden(list: &str) -> Vec<Vec<u8>> {
    let all: Value = serde_json::from_str(include_str!("../golden/fleet.json")).unwrap();
    all[list].as_array().unwrap().iter().map(|text| text.as_str().unwrap().as_bytes().to_vec()).collect()
}

fn seeds() -> Vec<Vec<u8>> {
    let site = state().site();
    let member = waves(&[vec![(site, vec![node(101)])]]).unwrap().1[&site].clone();
    let part = Part { steps: vec![Step::Do(label())], wave: Some(member.clone()) };
    let parts = Parts::new(&[(site, part)].into()).unwrap();
    let result = SiteResult { v: 1, seq: 1, order: parts.root(), site, member, healthy: true };
    let offer = Offer {
        parts: vec![(1, parts.proof(&site))],
        results: vec![result.sign(&key(101))],
        ..Offer::default()
    };
    let mut all = golden("log");
    all.extend(golden("log").iter().map(|entry| Envelope::parse(entry).unwrap().payload().to_vec()));
    all.extend(golden("derived").pop());
    all.extend([
        parts.to_bytes(),
        postcard::to_vec(&offer).unwrap(),
        b"region in (east,south),size!=small,!canary".to_vec(),
        serde_json::to_vec(&SiteReport::of_state(state(), state().log_time())).unwrap(),
        serde_json::to_vec(&ReportProof::new(state().trust(), &[], &[])).unwrap(),
    ]);
    all
}

#[test]
fn no_input_makes_a_decoder_panic() {
    drive(&Target { name: "fleet", seeds, take: decoders::fleet });
}
