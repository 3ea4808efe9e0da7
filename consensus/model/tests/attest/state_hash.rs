//! The hash of the state: the same on every replica, another for every change.

use qb_model::command::Command;
use qb_model::state::SiteState;

use crate::support::site::Site;

#[test]
fn replicas_agree_and_every_entry_shows() {
    let mut site = Site::with_pool(3);
    let before = site.state.digest();
    let copy = SiteState::from_own_snapshot(&site.state.to_snapshot()).unwrap();
    assert_eq!(copy.digest(), before);
    // Ignored by the state, but for its place in the log.
    site.propose(Command::Tick(Vec::new()));
    assert_ne!(site.state.digest(), before);
}

#[test]
fn members_get_the_permits_and_backups_do_not() {
    use qb_model::backup::{state_of, write, write_for_member};

    let mut site = Site::with_pool(3);
    site.propose(Command::Permit(qb_model::site::permit::PermitCommand::Enable));
    let proof = qb_model::attest::Attestation::from(&super::site::Votes::three().proof(&[]));
    let read = |bytes: Vec<u8>| SiteState::from_own_snapshot(state_of(&bytes).unwrap()).unwrap();
    let (member, backup) = (read(write_for_member(&proof, &site.state)), read(write(&proof, &site.state)));
    assert!(member == site.state && member.uses_permits());
    assert!(backup.digest() == site.state.digest() && !backup.uses_permits());
}
