//! State folders that agents of earlier releases left behind.

#[path = "../../tests/releases/samples.rs"]
mod samples;

use std::collections::BTreeMap;

use qb_backup::{DataKey, encrypted_data};
use qb_model::alerts::{Alert, AlertList};
use qb_model::charter::Charter;
use qb_model::enrolment::Enrolment;
use qb_model::envelope::Envelope;
use qb_model::history::{History, Period};
use qb_model::intent::Intent;
use qb_model::{Digest, Millis};
use qb_notify::Ledger;

use crate::context::enrolment;
use crate::context::epochs::Epochs;
use crate::context::identity::Identity;
use crate::membership::record::{Membership, verify_admit};
use crate::monitor::saved;
use crate::process::starts::Record;
use crate::site::attestation::AttestationStore;
use crate::software::store::Blobs;

#[test]
fn a_state_folder_of_every_release_opens_whole() {
    for (kind, epoch, founder) in [("voter", 0, true), ("follower", 0, false), ("survivor", 1, false)] {
        for (version, dir) in samples::of(kind) {
            let (state, of) = (dir.path(), format!("{kind} of {version}"));
            let identity =
                Identity::read(&state.join("identity")).expect("an identity").expect("it is there");
            assert!(identity.incarnation >= 1, "{of}");
            // Nobody gives the file again: the copy says whose machine it is.
            let chosen = enrolment::choose(Some(&state.join("none")), state).expect("the copy").enrolment;
            let charter = Charter::verify(&chosen.charter).expect("a charter");
            assert_eq!((charter.body().name.as_str(), chosen.seeds.len()), ("lyon", 1), "{of}");
            let epochs = Epochs::open(state, &chosen.charter).unwrap_or_else(|e| panic!("{of}: {e}"));
            assert_eq!(epochs.current().number, epoch, "{of}");
            assert!(epochs.dir().is_dir(), "{of}: nothing lies in {}", epochs.dir().display());
            let held = Membership::read(&state.join("membership")).expect("a file").expect("it is read");
            assert_eq!((held.founding.is_some(), held.admit.is_some()), (founder, !founder), "{of}");
            if let Some(admit) = &held.admit {
                assert!(
                    !held.known_addresses().is_empty() && !held.voters.is_empty(),
                    "{of}: whom does it ask?"
                );
                verify_admit(admit, &chosen.charter, identity.node).unwrap_or_else(|e| panic!("{of}: {e}"));
            }
            let (starts, failed) = Record::begin(state, Millis(u64::MAX / 2));
            assert!(failed.is_none() && starts.starts().crashes(Millis(0)) == 0, "{of}");
            let attest = AttestationStore::open(state, epochs.trust()).expect("a file");
            // Who votes alone since the founding has a chain of one set, which needs no file.
            let voters = attest.set().map(|set| (set.epoch, set.nodes.len()));
            assert!(!state.join("voters").exists() || voters == Some((epoch, 1)), "{of}: {voters:?}");
            let blobs = Blobs::open(state.join("blobs")).expect("a folder");
            for digest in blobs.list() {
                assert!(blobs.get(&digest).is_some(), "{of}: bundle {digest}");
            }
            // That of the rehearsal, then also one of Kubernetes, then also an application.
            let bundles = match samples::level(&version) {
                1 => 1,
                2 => 2,
                _ => 3,
            };
            assert_eq!(blobs.list().len(), if founder { bundles } else { 0 }, "{of}");
        }
    }
}

/// A file that cannot be read counts as empty, so each is asked for what it held.
#[test]
fn alerts_and_history_of_every_release_are_read() {
    for (version, dir) in samples::since_0_2("voter") {
        let alerts = saved::load::<AlertList>(&dir.path().join("alerts")).list();
        let is_silent = |alert: &Alert| alert.rule.word() == "node-silent" && alert.subject == "node-3";
        assert!(alerts.iter().any(is_silent), "{version}: {alerts:?}");
        let ledgers: BTreeMap<Digest, Ledger> = saved::load(&dir.path().join("alerts-sent"));
        assert_eq!(ledgers.len(), 1, "{version}");
        let history: History = saved::load(&dir.path().join("history"));
        let began = alerts.iter().find(|alert| is_silent(alert)).expect("the alert").since;
        assert!(!history.of_site(Period::Hour, began.plus(60_000)).is_empty(), "{version}");
    }
}

#[test]
fn sealed_secrets_of_every_release_open_with_the_machines_key() {
    for ((version, files), (_, holder)) in
        samples::since_0_3("files").into_iter().zip(samples::since_0_3("holder"))
    {
        let file = |name: &str| std::fs::read(files.path().join(name)).expect("a file");
        let site = Enrolment::parse(&file("site.enroll.json")).expect("an enrolment file").site;
        let state = qb_model::backup::read(site, &file("lyon.backup")).expect("a backup").state;
        let identity =
            Identity::read(&holder.path().join("identity")).expect("an identity").expect("it is there");
        let envelopes = state.audit().iter().filter_map(|record| Envelope::parse(&record.body).ok());
        let intents = envelopes.filter_map(|envelope| Intent::parse(envelope.payload()).ok());
        let secrets = Vec::from_iter(intents.flat_map(|intent| intent.action.cluster_secrets()));
        assert_eq!(secrets.len(), 2, "{version}: an application's Secret and a registry's login");
        for ((scope, secret), password) in secrets.iter().zip(["aHVudGVyMg==", "pulls-images"]) {
            let key = DataKey::open(site, (scope, secret.key), &secret.holders[0], &identity.seed)
                .expect("its key");
            let plain = key.decrypt(scope, &encrypted_data(secret).expect("base64")).expect("its data");
            let plain = String::from_utf8_lossy(&plain);
            assert!(plain.contains(password), "{version}: {plain}");
        }
    }
}
