//! A relay moves from SQLite to PostgreSQL and back, and returns from a backup.

#[path = "../../../tests/releases/samples.rs"]
mod samples;

use std::sync::Arc;

use qb_portal::view::{IntentState, IntentView};

use crate::postgres::Postgres;
use crate::program::Program;
use crate::site::OLGA;

#[tokio::test]
async fn sites_key_and_waiting_intents_go_to_postgresql_and_back() {
    let mut relay = Program::on(None).started("signup = \"open\"").await;
    let (plant, key) = (relay.site(1, "plant", "acme").await, relay.key);
    let queued =
        relay.log_in(1, OLGA).await.submit("plant", plant.sign("olga", plant.label("r1"), OLGA), "0s").await;
    relay.ok("invitation create bolt").await;
    relay.kill().await;

    let database = Arc::new(Postgres::start());
    relay.database = Some(Arc::clone(&database));
    relay.configure("");
    for command in ["check", ""] {
        relay.fails(command, "bring them over with `qb-relay import").await;
    }
    let import = format!("import {}", relay.state.display());
    assert_eq!(relay.json(&import).await["sites"], 1);
    relay.fails(&import, "holds a relay already").await;

    // PostgreSQL's own backup holds all of it.
    database.run("pg_dump", &["--format=custom", "--file=dump", "relay"]);
    database.run("dropdb", &["relay"]);
    database.run("pg_restore", &["--create", "--dbname=postgres", "dump"]);
    let shared = Program::on(Some(database)).started("").await;
    assert!(shared.ok("check").await.contains("database: 1 sites in PostgreSQL"));
    let copy = shared.path("copy");
    assert_eq!(shared.json(&format!("export {}", copy.display())).await["sites"], 1);

    let mut back = Program::on(None);
    back.configure("");
    back.ok(&format!("import {}", copy.display())).await;
    back.fails(&format!("import {}", copy.display()), "holds a relay already").await;
    back.start().await;
    assert_eq!([shared.key, back.key], [key; 2]);
    assert!(back.ok("invitation list").await.contains("bolt"));
    let _agent = back.connect(&plant).await;
    let path = format!("/v1/sites/plant/intents/{}?wait=50s", queued.digest);
    assert_eq!(back.log_in(1, OLGA).await.get(path).await.read::<IntentView>().state, IntentState::Done);
}

#[tokio::test]
async fn the_directory_of_every_release_is_imported_whole_and_left_as_it_was() {
    for (version, dir) in samples::of("relay") {
        let mut relay = Program::on(Some(Arc::new(Postgres::start())));
        relay.configure("");
        relay.ok(&format!("import {}", dir.path().display())).await;
        relay.start().await;
        assert_eq!(relay.json("site list").await[0]["org"], "acme", "{version}");
        let old = rusqlite::Connection::open(dir.path().join("relay.sqlite")).unwrap();
        for table in ["org_keys", "trust", "roster", "views", "receipts"] {
            let count = format!("SELECT count(*) FROM {table}");
            let had: i64 = old.query_row(&count, (), |row| row.get(0)).unwrap();
            assert_eq!(relay.database.as_ref().unwrap().sql(&count), had.to_string(), "{version}: {table}");
        }
        assert!(old.prepare("SELECT 1 FROM sessions").is_err(), "{version} was not migrated");
    }
}

#[tokio::test]
async fn the_directory_of_another_relay_and_a_newer_database_are_refused() {
    let database = Arc::new(Postgres::start());
    let (mut own, mut other) =
        (Program::on(Some(database.clone())).started("").await, Program::on(None).started("").await);
    other.kill().await;
    other.database = Some(database.clone());
    other.configure("");
    other.fails("", "holds the key of another relay").await;
    own.kill().await;
    database.sql("INSERT INTO migrations VALUES (99)");
    own.fails("", "install a newer relay").await;
}
