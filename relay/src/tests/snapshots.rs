//! What a relay holds of a fleet's sites after a restart.

use std::path::Path;
use std::sync::Arc;

use qb_link::RosterEntry;
use qb_model::NodeId;
use qb_model::action::{Action, FleetLimits, KeyClass, NewKey, RevokeMode, RevokeReason, Role};
use qb_model::charter::Founder;
use qb_model::dsse::Signer as _;
use qb_model::fleet::entry::{Binding, Body, Change, Entry, Founding};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::selector::Selector;
use qb_model::trust::step;

use super::{NOW, charter, entry, key, next};
use crate::config::Flags;
use crate::site::packed::{PackedSite, State};
use crate::site::trust::VerifiedSite;
use crate::store::{FILE, NewSite};
use crate::{Relay, Settings};

/// The number of the key of the fleet's owner.
const MIRA: u8 = 100;

fn keys(number: u8) -> Vec<NewKey> {
    vec![NewKey { key: key(number).public_key(), class: KeyClass::Cli, expires_ms: None }]
}

/// A new fleet. Each test names its own, since all relays of a process share what is equal.
fn found(name: &str) -> FleetLog {
    let founders = vec![Founder { admin: "mira".parse().unwrap(), name: "Mira".into(), keys: keys(MIRA) }];
    let nonce = qb_model::Nonce16([1; 16]);
    let founding = Founding { name: name.parse().unwrap(), nonce, founders, recovery: None };
    let first = Entry::first("mira".parse().unwrap(), NOW, founding).sign(&[&key(MIRA)]).unwrap();
    FleetLog::new(&first.to_bytes()).unwrap()
}

fn change(fleet: &mut FleetLog, change: Change) {
    let next = fleet.next("mira".parse().unwrap(), NOW, Body::People(change));
    fleet.append(&next.sign(&[&key(MIRA)]).unwrap().to_bytes()).unwrap();
}

/// Adds the viewers `person-0` and so on.
fn add_people(fleet: &mut FleetLog, count: u8) {
    for number in 0..count {
        let (admin, keys) = (format!("person-{number}").parse().unwrap(), keys(MIRA + 1 + number));
        let roles = vec![Binding { role: Role::Viewer, sites: Selector::all() }];
        change(fleet, Change::Add { admin, name: "A person".into(), roles, keys });
    }
}

/// A site that has joined the fleet and has its people, with an entry of its own among them.
fn member(name: &str, fleet: &FleetLog) -> VerifiedSite {
    let mut site = VerifiedSite::verify(&charter(name, key(2).public_key()), &[]).unwrap();
    let join = entry(&site.trust, fleet.join(Vec::new(), FleetLimits::default()));
    step(&mut site.trust, &join).unwrap();
    for (index, signed) in (10..).step_by(10).zip(fleet.entries()) {
        site.trust.apply_fleet(signed, index, NOW).unwrap();
        if index == 20 {
            let own = next(&site.trust, 3);
            step(&mut site.trust, &own).unwrap();
        }
    }
    site
}

async fn open(dir: &Path) -> anyhow::Result<Arc<Relay>> {
    let flags = Flags { state: Some(dir.to_owned()), ..Flags::default() };
    Relay::open(Settings::read(&flags).unwrap()).await
}

/// Changes the database, as an accident or an operator would.
fn run(dir: &Path, sql: &str) {
    rusqlite::Connection::open(dir.join(FILE)).unwrap().execute_batch(sql).unwrap();
}

fn stored_people(dir: &Path) -> u32 {
    let database = rusqlite::Connection::open(dir.join(FILE)).unwrap();
    database.query_row("SELECT count(*) FROM snapshot_people", [], |row| row.get(0)).unwrap()
}

async fn register(relay: &Arc<Relay>, site: &VerifiedSite) {
    let id = site.trust.site();
    let new = NewSite {
        id,
        org: "acme".parse().unwrap(),
        charter: site.charter.envelope().to_vec(),
        registration: Vec::new(),
        trust: site.trust.log().to_vec(),
        snapshot: Some(PackedSite::with_snapshot(site.clone()).1),
        signers: vec![key(1).public_key()],
        now: 1,
    };
    assert!(relay.store.register(new).await.unwrap());
    relay.load_site(id).await.unwrap();
}

/// Removes `person-0` from the fleet.
fn remove_person(fleet: &mut FleetLog) {
    change(fleet, Change::Remove { admin: "person-0".parse().unwrap(), reason: RevokeReason::Compromised });
}

/// Applies the fleet's newest entry at the site, which sends it to the relay.
async fn follow(relay: &Relay, site: &mut VerifiedSite, fleet: &FleetLog) {
    site.trust.apply_fleet(fleet.entries().last().unwrap(), 1_000, NOW).unwrap();
    let entries = vec![site.trust.log().last().unwrap().clone()];
    relay.site(&site.trust.site()).unwrap().extend_trust(&relay.store, entries).await.unwrap();
}

/// Revokes a node at the site, which sends that to the relay.
async fn revoke_node(relay: &Relay, site: &mut VerifiedSite) {
    let action = Action::NodeRevoke { node: NodeId(key(5).public_key().0), then: RevokeMode::Wipe };
    let envelope = entry(&site.trust, action).envelope;
    let entries = site.extend_roster(vec![RosterEntry { index: 2_000, log_time: NOW, envelope }]).unwrap();
    relay.site(&site.trust.site()).unwrap().extend_roster(&relay.store, 0, entries).await.unwrap();
}

/// Asserts that the relay holds exactly this site, and that its next start needs no replay.
async fn assert_holds(relay: &Relay, site: &VerifiedSite, what: &str) {
    let id = site.trust.site();
    let held = relay.site(&id).unwrap().verified();
    assert_eq!(held.unpack(), *site, "{what}");
    assert_eq!((held.trust_length(), held.log_time()), (site.trust.log().len(), site.log_time()), "{what}");
    assert_eq!(relay.store.snapshots::<State>(vec![id]).await.unwrap().len(), 1, "{what}");
}

#[tokio::test]
async fn sites_are_the_same_after_a_restart_and_share_their_fleets_people() {
    // The database shares the entries of the second fleet only.
    for count in [3, 20] {
        let (dir, mut fleet) = (tempfile::tempdir().unwrap(), found("same"));
        add_people(&mut fleet, count);
        let mut sites = [member("plant", &fleet), member("mill", &fleet)];
        let relay = open(dir.path()).await.unwrap();
        remove_person(&mut fleet);
        for site in &mut sites {
            register(&relay, site).await;
            follow(&relay, site, &fleet).await;
            assert_holds(&relay, site, "after a trust entry").await;
            revoke_node(&relay, site).await;
            assert_holds(&relay, site, "after a roster entry").await;
        }
        assert_eq!(stored_people(dir.path()), 1);
        relay.close().await;
        drop(relay);

        // A replay would stop at this.
        run(dir.path(), "UPDATE roster SET envelope = x'00'");
        let relay = open(dir.path()).await.unwrap();
        for site in &sites {
            assert_holds(&relay, site, "after a restart").await;
        }
        let [plant, mill] = sites.map(|site| relay.site(&site.trust.site()).unwrap().verified());
        let [first, second] = [&plant, &mill].map(|site| site.trust.fleet().unwrap().active().unwrap());
        assert!(std::ptr::eq(first.admins(), second.admins()));
        assert_eq!(plant.trust.log().len(), 2, "only its own entries");
        for site in relay.all_sites() {
            relay.remove_site(site).await.unwrap();
        }
        assert_eq!(stored_people(dir.path()), 0);
        relay.close().await;
    }
}

#[tokio::test]
async fn sites_share_their_fleets_people_after_a_compaction() {
    let (dir, mut fleet) = (tempfile::tempdir().unwrap(), found("compacted"));
    add_people(&mut fleet, 20);
    let (mut sites, relay) =
        ([member("plant", &fleet), member("mill", &fleet)], open(dir.path()).await.unwrap());
    let last = sites[0].trust.log().last().unwrap().clone();
    change(&mut fleet, Change::Compact {});
    for site in &mut sites {
        register(&relay, site).await;
        follow(&relay, site, &fleet).await;
        assert_holds(&relay, site, "after the compaction").await;
    }
    // A standby may still send an entry that is short by now.
    relay.site(&sites[0].trust.site()).unwrap().extend_trust(&relay.store, vec![last]).await.unwrap();
    relay.close().await;
    drop(relay);

    let database = rusqlite::Connection::open(dir.path().join(FILE)).unwrap();
    let shared: u32 = database.query_row("SELECT count(*) FROM trust_shared", [], |row| row.get(0)).unwrap();
    assert_eq!(shared, 22, "each entry once, and none in its former form");
    run(dir.path(), "DELETE FROM snapshots");
    let relay = open(dir.path()).await.unwrap();
    for site in &sites {
        assert_holds(&relay, site, "after a replay").await;
        assert_eq!(
            relay.site(&site.trust.site()).unwrap().verified().trust.log().len(),
            2,
            "only its own entries"
        );
    }
    relay.close().await;
}

#[tokio::test]
async fn a_damaged_or_outdated_snapshot_is_replaced_by_a_replay() {
    let (dir, mut fleet) = (tempfile::tempdir().unwrap(), found("damaged"));
    add_people(&mut fleet, 20);
    let (mut site, relay) = (member("plant", &fleet), open(dir.path()).await.unwrap());
    register(&relay, &site).await;
    run(dir.path(), "CREATE TABLE before_removal AS SELECT * FROM snapshots");
    run(dir.path(), "CREATE TABLE earlier_people AS SELECT * FROM snapshot_people");
    remove_person(&mut fleet);
    follow(&relay, &mut site, &fleet).await;
    run(dir.path(), "CREATE TABLE before_revocation AS SELECT * FROM snapshots");
    revoke_node(&relay, &mut site).await;
    relay.close().await;
    drop(relay);

    for damage in [
        "DELETE FROM snapshots",
        "DELETE FROM snapshot_people",
        "UPDATE snapshots SET level = 99",
        "UPDATE snapshots SET state = x'00'",
        "UPDATE snapshots SET state = (SELECT state FROM before_revocation)",
        "UPDATE snapshots SET people = NULL",
        "UPDATE snapshots SET people = x'00'",
        "UPDATE snapshot_people SET encoded = (SELECT encoded FROM earlier_people)",
        "REPLACE INTO snapshots SELECT * FROM before_revocation",
        "REPLACE INTO snapshots SELECT * FROM before_removal; INSERT INTO snapshot_people SELECT * FROM earlier_people",
    ] {
        run(dir.path(), damage);
        let relay = open(dir.path()).await.unwrap();
        assert_holds(&relay, &site, damage).await;
        relay.close().await;
    }
}

#[tokio::test]
async fn a_snapshot_does_not_hide_a_damaged_trust_log() {
    let (dir, mut fleet) = (tempfile::tempdir().unwrap(), found("hidden"));
    add_people(&mut fleet, 20);
    let relay = open(dir.path()).await.unwrap();
    register(&relay, &member("plant", &fleet)).await;
    relay.close().await;
    run(dir.path(), "UPDATE trust SET entry = (SELECT entry FROM trust WHERE seq = 0)");
    let error = open(dir.path()).await.err().unwrap();
    assert!(error.to_string().contains("does not verify"), "{error:#}");
}
