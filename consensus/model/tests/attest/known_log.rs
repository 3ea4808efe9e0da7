//! A signed state that comes without its trust log fits only the log that the voters signed.

use qb_model::action::{KeyClass, Role};
use qb_model::attest::{Attestation, Proof, Verifier, known_log};
use qb_model::backup::{self, BackupError};
use qb_model::dsse::Purpose;
use qb_model::state::SiteState;
use qb_model::statement::{Checkpoint, Statement as _};

use super::site::signed_by;
use crate::support::site::{FIRST, Site};
use crate::support::{OLGA, add, new_key};

/// The site with one more entry in its trust log.
fn with_viewer(mut site: Site, seed: u8) -> Site {
    let keys = vec![new_key(seed, KeyClass::Cli)];
    site.must("olga", add(&format!("viewer-{seed}"), Role::Viewer, keys), &[OLGA]);
    site
}

/// A backup of a state, which the founding node signs as the only voter.
fn backup_of(state: &SiteState) -> Vec<u8> {
    let checkpoint = Checkpoint {
        v: 1,
        site: state.site(),
        epoch: state.epoch(),
        index: state.applied(),
        term: 1,
        log_time: state.log_time(),
        chain_head: state.chain_head().1,
        trust_head: state.trust().head(),
        state_hash: state.digest(),
        voters_seq: 0,
    };
    let proof = Proof {
        charter: state.charter().to_vec(),
        trust: state.trust().log().to_vec(),
        founding: state.audit().first().map(|record| record.body.clone()),
        roster: Vec::new(),
        voters: Vec::new(),
        checkpoint: Some(signed_by(Purpose::Checkpoint, &checkpoint.to_body(), &[FIRST])),
        why: None,
    };
    backup::write(&Attestation::from(&proof), state)
}

#[test]
fn a_state_without_its_trust_log_is_refused_by_a_reader_who_has_another_log() {
    let shorter = (20..40).fold(Site::staffed(), with_viewer);
    let (site, forked) = (with_viewer(shorter.clone(), 40), with_viewer(shorter.clone(), 41));
    let longer = with_viewer(site.clone(), 41);
    let whole = backup_of(&site.state);
    let sent_to = |reader: &Site| backup::for_reader(&whole, known_log(reader.state.trust().log())).unwrap();
    let read = |reader: &Site, bytes: &[u8]| {
        let mut verifier = Verifier::knowing(reader.state.trust().clone());
        backup::read_state_with(&mut verifier, bytes).map(|(state, _)| state.digest())
    };

    let without_log = sent_to(&site);
    assert_eq!(read(&site, &without_log), Ok(site.state.digest()));
    assert!(backup::read_state(site.id(), &without_log).is_err(), "a reader without a log");
    for reader in [&shorter, &forked] {
        assert!(matches!(read(reader, &without_log), Err(BackupError::Unverified(_))));
    }
    // This log contains the signed head, so the checkpoint is valid and only the state differs.
    assert!(matches!(read(&longer, &without_log), Err(BackupError::Other(_))));
    for reader in [&shorter, &forked, &longer] {
        assert_eq!(read(reader, &sent_to(reader)), Ok(site.state.digest()), "an honest door sends the log");
    }
}
