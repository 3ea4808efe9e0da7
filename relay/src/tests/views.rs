//! How the relay asks a site for its attestation.

use std::sync::{Arc, mpsc};

use bytes::Bytes;
use futures::FutureExt as _;
use qb_model::action::{Action, KeyClass, NewKey, Role};
use qb_model::attest::{Attestation, Proof};
use qb_model::dsse::Signer as _;

use super::{charter, entry, key};
use crate::site::packed::PackedSite;
use crate::site::trust::VerifiedSite;
use crate::site::views::{ViewKind, ViewRequest};

fn new_site() -> VerifiedSite {
    VerifiedSite::verify(&charter("plant", key(2).public_key()), &[]).expect("a charter")
}

#[test]
fn only_the_request_for_the_attestation_takes_a_thread_for_blocking_work() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
    runtime.expect("a runtime").block_on(async {
        let site = Arc::new(PackedSite::from(new_site()));
        // The only such thread is busy until the sender is dropped.
        let (_sender, receiver) = mpsc::sync_channel::<()>(0);
        let _busy = tokio::task::spawn_blocking(move || receiver.recv());
        for part in ViewKind::ALL {
            let waits = ViewRequest::new(part, Arc::clone(&site)).now_or_never().is_none();
            assert_eq!(waits, part == ViewKind::Attestation, "{part:?}");
        }
    });
}

fn add_viewer(site: &mut VerifiedSite, number: u8) {
    let keys = vec![NewKey { key: key(number).public_key(), class: KeyClass::Cli, expires_ms: None }];
    let admin = format!("viewer-{number}").parse().expect("a name");
    let added = entry(&site.trust, Action::AdminAdd { admin, name: "Vera".into(), role: Role::Viewer, keys });
    site.extend_trust(&[added]).expect("a valid entry");
}

/// Asks for the attestation of `site` as a relay that has verified `known`. Returns whether the site left its log out.
async fn is_left_out(known: &VerifiedSite, site: &VerifiedSite) -> bool {
    let whole = Attestation::from(&Proof {
        charter: site.charter.envelope().to_vec(),
        trust: site.trust.log().to_vec(),
        founding: None,
        roster: Vec::new(),
        voters: Vec::new(),
        checkpoint: None,
        why: None,
    });
    let known = Arc::new(PackedSite::from(known.clone()));
    let asked = ViewRequest::new(ViewKind::Attestation, known).await.expect("a request");
    let named = asked.path.split_once("?trust_log=").map(|(_, digest)| digest.parse().expect("a digest"));
    let mut sent = whole.clone();
    sent.leave_out(named);
    let completed = asked.complete(Bytes::from(serde_json::to_vec(&sent).expect("JSON")));
    assert_eq!(serde_json::from_slice::<Attestation>(&completed).expect("an attestation"), whole);
    sent.trust.is_empty()
}

#[tokio::test]
async fn a_site_leaves_out_the_long_trust_log_that_the_relay_has() {
    let mut site = new_site();
    add_viewer(&mut site, 10);
    assert!(!is_left_out(&site, &site).await, "a short log is always sent");
    (11..30).for_each(|number| add_viewer(&mut site, number));
    assert!(is_left_out(&site, &site).await);
    let earlier = site.clone();
    add_viewer(&mut site, 30);
    assert!(!is_left_out(&earlier, &site).await, "the relay is behind");
    assert!(!is_left_out(&site, &earlier).await, "the gateway is behind");
}
