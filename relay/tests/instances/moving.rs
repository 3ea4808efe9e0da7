//! A relay moves from SQLite to PostgreSQL and back, and returns from a backup.

#[path = "../../../tests/releases/samples.rs"]
mod samples;

use std::sync::Arc;

use qb_portal::view::{IntentState, IntentView};

use crate::postgres::Postgres;
use crate::program::{Program, write_certificate};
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
    relay.fails(&import, "already contains relay data").await;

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
    back.fails(&format!("import {}", copy.display()), "already contains relay data").await;
    back.start().await;
    assert_eq!([shared.key, back.key], [key; 2]);
    assert!(back.ok("invitation list").await.contains("bolt"));
    let _agent = back.connect(&plant).await;
    let path = format!("/v1/sites/plant/intents/{}?wait=50s", queued.digest);
    assert_eq!(back.log_in(1, OLGA).await.get(path).await.read::<IntentView>().state, IntentState::Done);
}

/// The tables that have rows in the samples since 0.3.0. An import leaves out bundles.
fn newer_tables(version: &str) -> &'static [&'static str] {
    if samples::level(version) < 3 {
        return &[];
    }
    &["fleets", "fleet_entries", "fleet_parts", "fleet_reports", "metrics_tokens", "sso_clients"]
}

#[tokio::test]
async fn the_directory_of_every_release_is_imported_whole_and_left_as_it_was() {
    for (version, dir) in samples::of("relay") {
        let before = std::fs::read(dir.path().join("relay.sqlite")).unwrap();
        let mut relay = Program::on(Some(Arc::new(Postgres::start())));
        relay.configure("");
        relay.ok(&format!("import {}", dir.path().display())).await;
        relay.start().await;
        assert_eq!(relay.json("site list").await[0]["org"], "acme", "{version}");
        let old = rusqlite::Connection::open(dir.path().join("relay.sqlite")).unwrap();
        for table in ["org_keys", "trust", "roster", "views", "receipts"].iter().chain(newer_tables(&version))
        {
            let count = format!("SELECT count(*) FROM {table}");
            let had: i64 = old.query_row(&count, (), |row| row.get(0)).unwrap();
            assert_eq!(relay.database.as_ref().unwrap().sql(&count), had.to_string(), "{version}: {table}");
        }
        assert!(std::fs::read(dir.path().join("relay.sqlite")).unwrap() == before, "{version} was changed");
    }
}

#[tokio::test]
async fn the_database_of_every_release_opens_whole() {
    for (version, dir) in samples::since_0_2("postgres") {
        let database = Arc::new(Postgres::start());
        let dump = std::fs::read(dir.path().join("relay.sql")).unwrap();
        std::fs::write(database.path("dump"), dump).unwrap();
        database.run("psql", &["-Xq", "--set=ON_ERROR_STOP=1", "--file=dump", "relay"]);
        // Invitations and intents are left out: the relay deletes them once they have expired.
        let tables = ["org_keys", "trust", "roster", "views", "channels"];
        let count = |table: &&str| database.sql(&format!("SELECT count(*) FROM {table}"));
        let rows = || Vec::from_iter(tables.iter().chain(newer_tables(&version)).map(count));
        let before = rows();
        assert!(before.iter().all(|count| count != "0"), "{version}: {before:?}");
        let relay = Program::on(Some(database.clone())).started("").await;
        let sites = relay.json("site list").await;
        assert_eq!([&sites[0]["org"], &sites[0]["name"]], ["acme", "lyon"], "{version}");
        assert_eq!(rows(), before, "{version}");
        let (_, files) = samples::of("files").into_iter().find(|(of, _)| *of == version).unwrap();
        let enrolment = std::fs::read(files.path().join("site.enroll.json")).unwrap();
        let trusted = qb_model::enrolment::Enrolment::parse(&enrolment).unwrap().relays[0].key;
        assert_eq!(relay.key, trusted, "{version}");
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
    other.fails("", "does not match the database").await;
    own.kill().await;
    database.sql("INSERT INTO migrations VALUES (99)");
    own.fails("", "install a newer relay").await;
}

#[tokio::test]
async fn the_database_is_reached_with_a_password_over_verified_tls() {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    let (database, mut relay) = (Postgres::start(), Program::on(None));
    let owner = database.path("data").metadata().unwrap().uid();
    write_certificate(&database.path("data"), 100);
    write_certificate(&relay.path(""), 100);
    std::os::unix::fs::chown(database.path("data/tls.key"), Some(owner), None).unwrap();
    std::fs::set_permissions(database.path("data/tls.key"), std::fs::Permissions::from_mode(0o600)).unwrap();
    let options =
        "listen_addresses = 'localhost'\nssl = on\nssl_cert_file = 'tls.crt'\nssl_key_file = 'tls.key'\n";
    std::fs::write(database.path("data/postgresql.auto.conf"), options).unwrap();
    std::fs::write(
        database.path("data/pg_hba.conf"),
        "local all all trust\nhostssl all all all scram-sha-256\n",
    )
    .unwrap();
    database.sql("CREATE ROLE app LOGIN PASSWORD 'p@ss:/#1'; ALTER DATABASE relay OWNER TO app");
    database.control("restart");

    let (file, own, other) = (relay.path("password"), database.path("data/tls.crt"), relay.path("tls.crt"));
    let configure = |ca: &std::path::Path, password: &str| {
        std::fs::write(&file, password).unwrap();
        let url = "postgres://app@localhost/relay?sslmode=verify-full";
        relay.configure(&format!(
            "database = {url:?}\ndatabase_password_file = {file:?}\ndatabase_ca = {ca:?}"
        ));
    };
    configure(&other, "p@ss:/#1");
    relay.fails("check", "certificate").await;
    configure(&own, "hunter2");
    let refused = relay.run("check").await.err;
    assert!(refused.contains("password authentication failed") && !refused.contains("hunter2"), "{refused}");
    configure(&own, "\u{feff}p@ss:/#1\r\n");
    assert!(relay.ok("check").await.contains("database: PostgreSQL, empty"));
    relay.start().await;
    relay.logged("other instances reach this one at").await;
    assert!(!database.sql("SELECT address FROM instances").starts_with("0.0.0.0"));
}
