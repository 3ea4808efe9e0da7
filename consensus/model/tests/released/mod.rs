//! Files that releases wrote: enrolment file, join token, and a backup of the site with its proof, trust log and
//! audit.

#[path = "../../../../tests/releases/samples.rs"]
mod samples;

use std::fs::read;

use qb_model::audit::verify_chain;
use qb_model::charter::Charter;
use qb_model::enrolment::Enrolment;
use qb_model::envelope::Envelope;
use qb_model::{backup, token};

#[test]
fn a_backup_of_every_release_opens_whole() {
    for (version, dir) in samples::of("files") {
        let file = |name: &str| read(dir.path().join(name)).unwrap();
        let enrolment = Enrolment::parse(&file("site.enroll.json")).unwrap();
        assert_eq!((enrolment.seeds.len(), enrolment.relays.len()), (1, 1), "{version}");
        let opened = backup::read(enrolment.site, &file("lyon.backup"));
        let backup = opened.unwrap_or_else(|e| panic!("of {version}: {e}"));
        assert_eq!(samples::told(&backup.state), samples::lived(&version), "{version}");
        let charter = Charter::verify(&enrolment.charter).unwrap();
        let records: Vec<_> = backup.state.audit().iter().map(|record| (**record).clone()).collect();
        let proof = verify_chain(enrolment.site, &charter, &records).unwrap();
        assert_eq!(proof.head.hash, backup.attested.chain_head, "{version}");
        assert!(proof.accepted >= 8 && proof.commands >= 4, "{version}: {proof:?}");
        let token = token::read_secret(&String::from_utf8(file("rack.token")).unwrap()).unwrap();
        assert_eq!(token.site, enrolment.site, "{version}");
    }
}

/// The test above verifies their signatures with the audit chain.
#[test]
fn proposals_by_passkey_and_sign_on_of_every_release_are_kept() {
    for (version, dir) in samples::since_0_3("files") {
        let file = |name: &str| read(dir.path().join(name)).unwrap();
        let site = Enrolment::parse(&file("site.enroll.json")).unwrap().site;
        let state = backup::read(site, &file("lyon.backup")).unwrap().state;
        let mut open = Vec::new();
        for (digest, proposal) in state.proposals().iter() {
            assert!(state.proposals().open(digest, state.trust(), state.log_time()).is_ok(), "{version}");
            let envelope = Envelope::parse(&proposal.envelope).unwrap();
            let (kind, _) = envelope.signatures()[0].keyid.split_once(':').unwrap();
            open.push(format!("{} by {kind}", proposal.proposed().unwrap().action.name()));
        }
        open.sort();
        assert_eq!(open, ["cluster.delete by sso", "heal.pause by passkey"], "{version}");
    }
}
