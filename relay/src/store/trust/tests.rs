//! Logs with a fleet's entries. The store verifies no signature, so the entries only have the right form.

use qb_model::dsse::{Purpose, SecretKey};
use qb_model::envelope::Envelope;
use qb_model::trust::TrustEntry;
use qb_model::{Digest, Millis, SiteId};

use super::{LENGTH, SharedEntries, put, read, read_split};
use crate::store::sites::delete_site;
use crate::store::sql::{Db, values};
use crate::store::sqlite::Sqlite;

/// Runs a test in one transaction of a database that has the sites 1 to 9.
fn with_sites(test: impl FnOnce(&mut Db<'_>)) {
    let dir = tempfile::tempdir().expect("a folder");
    let db: &mut Db<'_> = &mut Sqlite::open(&dir.path().join("db")).expect("a database");
    db.script("BEGIN; INSERT INTO orgs (name, made_ms) VALUES ('acme', 0)").expect("an org");
    for number in 1..10 {
        let sql =
            "INSERT INTO sites (id, org, charter, registration, made_ms) VALUES (?1, 'acme', ?1, ?1, 0)";
        db.execute(sql, values![site(number)]).expect("a site");
    }
    test(db);
    db.script("COMMIT").expect("no row names a missing one");
}

fn site(number: u8) -> SiteId {
    SiteId(Digest([number; 32]))
}

/// The log of a site with the fleet's entries of these numbers. Its own entries and its times differ from those of other sites.
fn log(number: u8, of_fleet: impl Iterator<Item = u64>) -> Vec<TrustEntry> {
    let (key, mut log) = (SecretKey::from_bytes(&[1; 32]), Vec::<TrustEntry>::new());
    for seq in of_fleet {
        let signed = Envelope::sign(Purpose::FleetEntry, format!("{seq:300}").into_bytes(), &[&key]);
        let own = (seq % 50 == u64::from(number)).then(|| (Digest([number; 32]), b"its own".to_vec()));
        for (digest, envelope) in own.into_iter().chain([(signed.digest(), signed.to_bytes())]) {
            let (parent, index) =
                log.last().map_or((site(number).0, 2), |last| (last.head(), last.index + 1 + seq));
            // The time goes back at every hundredth.
            let log_time =
                Millis(1_750_000_000_000 + seq % 100 * 500_000_000 + seq * seq * u64::from(number));
            log.push(TrustEntry { parent, digest, index, log_time, envelope });
        }
    }
    log
}

fn rows(db: &mut Db<'_>) -> [u64; 3] {
    ["trust", "trust_shared", "trust_places"]
        .map(|table| db.count(&format!("SELECT count(*) FROM {table}"), &[]).expect("a number"))
}

fn assert_stored(db: &mut Db<'_>, number: u8, log: &[TrustEntry]) {
    assert_eq!(db.count(LENGTH, values![site(number)]).expect("a length"), log.len() as u64);
    for from in [0, 1, log.len() / 2, log.len() - 1, log.len()] {
        assert_eq!(read(db, site(number), from).expect("a log"), &log[from..], "site {number} from {from}");
    }
    let ((own, shared), (held_own, held)) =
        (read_split(db, site(number)).expect("a log"), SharedEntries::split(log));
    assert_eq!(shared.merge(site(number), &own), log, "site {number}");
    assert_eq!(shared.log_digest(&own), held.log_digest(&held_own), "site {number}");
    assert!(std::sync::Arc::ptr_eq(&shared.sequence, &held.sequence), "site {number}");
}

#[test]
fn a_fleets_entries_are_stored_once_and_take_a_few_bytes_at_each_site() {
    with_sites(|db| {
        for number in 1..4 {
            let log = log(number, 0..150);
            put(db, site(number), 0, &log).expect("a write");
            assert_stored(db, number, &log);
        }
        assert_eq!(rows(db), [9, 150, 3]);
        assert!(db.count("SELECT max(length(places)) FROM trust_places", &[]).expect("a number") < 150 * 10);
    });
}

#[test]
fn a_log_grows_entry_by_entry_and_takes_neither_an_older_one_nor_a_fork() {
    with_sites(|db| {
        let whole = log(1, 0..55);
        for length in 1..=whole.len() {
            put(db, site(1), length - 1, &whole[..length]).expect("a write");
            assert_stored(db, 1, &whole[..length]);
        }
        for length in [3, 30] {
            put(db, site(1), 0, &whole[..length]).expect("what another instance brings late");
        }
        assert!(put(db, site(1), 0, &log(1, (0..30).chain(60..99))).is_err());
        assert_stored(db, 1, &whole);
        assert_eq!(rows(db), [2, 55, 1]);
    });
}

#[test]
fn rows_of_earlier_releases_are_read_and_are_shared_when_the_log_grows() {
    with_sites(|db| {
        let whole = log(1, 0..40);
        for (seq, entry) in whole[..40].iter().enumerate() {
            let bytes = postcard::to_vec(entry).expect("its bytes");
            let sql = "INSERT INTO trust (site, seq, entry) VALUES (?1, ?2, ?3)";
            db.execute(sql, values![site(1), seq, &bytes]).expect("a row");
        }
        assert_stored(db, 1, &whole[..40]);
        put(db, site(1), 40, &whole).expect("a write");
        assert_stored(db, 1, &whole);
        assert_eq!(rows(db), [1, 40, 1]);
    });
}

#[test]
fn shared_entries_go_with_their_last_site() {
    with_sites(|db| {
        // The second is behind, and the third is on a fork.
        let logs = [log(1, 0..40), log(2, 0..30), log(3, (0..20).chain(60..65)), log(4, 0..40)];
        for (number, log) in (1..).zip(&logs) {
            put(db, site(number), 0, log).expect("a write");
        }
        for (number, left) in [(4, 45), (1, 35), (2, 25)] {
            delete_site(db, site(number)).expect("a removal");
            assert_eq!(rows(db)[1], left, "without site {number}");
            assert_stored(db, 3, &logs[2]);
        }
        delete_site(db, site(3)).expect("a removal");
        assert_eq!(rows(db), [0; 3]);
    });
}
