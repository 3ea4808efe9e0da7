//! How the relay asks a site for its attestation.

use std::sync::{Arc, mpsc};

use futures::FutureExt as _;
use qb_model::dsse::Signer as _;

use super::{charter, key};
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
