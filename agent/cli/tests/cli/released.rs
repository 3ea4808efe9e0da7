//! What `qb` of earlier releases kept on a computer, and files that it wrote.

#[path = "../../../../tests/releases/samples.rs"]
mod samples;

use std::fs::read;

use qb_backup::{Description, Opener, SiteDescription};
use qb_cli::local::config::Paths;
use qb_cli::local::fleets::{self, FleetConfig};
use qb_cli::local::keyfile;
use qb_cli::local::keyfile::{KeyFile, Kind};
use qb_cli::local::memory::Memory;
use qb_cli::local::{sealed, sso};
use qb_cli::proof::audit;
use qb_model::action::Action;
use qb_model::charter::Charter;
use qb_model::dsse::Signer as _;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use zeroize::Zeroizing;

fn passphrase() -> Result<Zeroizing<String>, qb_cli::error::CliError> {
    Ok(Zeroizing::new("correct horse".to_owned()))
}

#[test]
fn a_folder_of_every_release_opens_whole() {
    for (version, dir) in samples::of("qb") {
        let at = |name: &str| dir.path().join(name);
        let config =
            qb_cli::local::config::load(&at("config.toml")).unwrap_or_else(|e| panic!("of {version}: {e}"));
        let (name, site) = config.site.first_key_value().unwrap();
        assert_eq!((config.current.as_ref(), name.as_str()), (Some(name), "lyon"), "{version}");
        assert_eq!((site.doors.len(), site.seeds.len()), (2, 1), "{version}");
        let charter = Charter::verify(&read(dir.path().join(&site.charter)).unwrap()).unwrap();
        assert_eq!(charter.site_id(), site.id, "{version}");

        let keys = keyfile::list(&at("keys")).unwrap();
        let mut kinds = Vec::new();
        for (name, file) in keys {
            let file = file.unwrap_or_else(|e| panic!("{name} of {version}: {e}"));
            assert_eq!(file.open(passphrase).unwrap().public_key(), file.public, "{name} of {version}");
            kinds.push((name.to_string(), file.kind, file.sealed()));
        }
        if samples::level(&version) >= 3 {
            assert_eq!(kinds.remove(0), ("acme-publisher".to_owned(), Kind::Publisher, false), "{version}");
        }
        let [one, publisher, secret] = kinds.as_slice() else { panic!("{version}: {kinds:?}") };
        assert_eq!(one, &("lyon".to_owned(), Kind::Admin, false), "{version}");
        assert_eq!(publisher, &("lyon-publisher".to_owned(), Kind::Publisher, false), "{version}");
        assert_eq!(secret, &("sealed".to_owned(), Kind::Admin, true), "{version}");

        let known = Memory::load(&at("known/lyon.json")).unwrap_or_else(|e| panic!("of {version}: {e}"));
        assert_eq!((known.nodes.len(), known.doors.len(), known.relays.len()), (3, 1, 1), "{version}");
        assert!(known.head.is_some() && known.attested.is_some(), "{version}: {known:?}");

        // What was signed while nobody answered can still be sent.
        let kept = samples::find(&at("intents"), "");
        let envelope = Envelope::parse(&read(&kept[0]).unwrap()).unwrap();
        let intent = Intent::parse(envelope.payload()).unwrap();
        assert!(
            kept.len() == 1 && matches!(intent.action.inner(), Action::NodeLabel { .. }),
            "{version}: {intent:?}"
        );
    }
}

#[test]
fn files_that_every_release_wrote_are_read() {
    for (version, dir) in samples::of("files") {
        let file = |name: &str| read(dir.path().join(name)).unwrap();
        let export = serde_json::from_slice(&file("audit.json")).unwrap();
        let proof = audit::verify(&export, None).unwrap_or_else(|e| panic!("of {version}: {e}"));
        assert!(proof.accepted >= 7, "{version}: {proof:?}");
        let backup =
            sealed::open(&file("lyon.sealed"), passphrase).unwrap_or_else(|e| panic!("{version}: {e}"));
        let backup = qb_model::backup::read(export.site, &backup).unwrap();
        assert_eq!(backup.state.nodes().len(), 3, "{version}");
    }
}

#[test]
fn sealed_backups_of_every_release_open_with_the_owners_key() {
    for (version, dir) in samples::since_0_2("backups") {
        let (_, own) = samples::of("qb").into_iter().find(|(of, _)| *of == version).unwrap();
        let seed = KeyFile::load(&own.path().join("keys/lyon.key")).unwrap().seed(passphrase).unwrap();
        let file = |name: &str| read(dir.path().join(name)).unwrap();

        let (sealed, mut content) = (file("site.backup"), Vec::new());
        let opener = Opener::<_, SiteDescription>::read(sealed.as_slice()).unwrap();
        let site = opener.header().backup.site;
        opener.open(&seed, &mut content).unwrap_or_else(|e| panic!("of {version}: {e}"));
        let state = qb_model::backup::read(site, &content).unwrap().state;
        assert_eq!((state.nodes().len(), state.feature_level()), (3, samples::level(&version)), "{version}");

        let (sealed, mut snapshot) = (file("cluster.backup"), Vec::new());
        let opener = Opener::<_, Description>::read(sealed.as_slice()).unwrap();
        let about = opener.header().backup.clone();
        assert_eq!((about.site, about.cluster.as_str(), about.revision), (site, "k8s", 4711), "{version}");
        let identity = opener.open(&seed, &mut snapshot).unwrap_or_else(|e| panic!("of {version}: {e}"));
        assert_eq!(identity.as_slice(), b"the identity of a cluster", "{version}");
        assert_eq!(snapshot, b"the snapshot of a store", "{version}");
    }
}

#[test]
fn a_fleet_of_every_release_opens_whole() {
    for (version, dir) in samples::since_0_3("qb") {
        let paths = Paths::find(Some(&dir.path().join("config.toml")), &|_| None).unwrap();
        let fleet = FleetConfig::load(&paths, &fleets::current(&paths).unwrap()).unwrap();
        let log = fleet.load_log(&paths).unwrap_or_else(|e| panic!("of {version}: {e}"));
        assert_eq!((log.name().as_str(), log.id(), log.head().seq), ("acme", fleet.id, 4), "{version}");
        let counts =
            [log.people().admins().len(), log.sites().len(), log.orders().len(), log.channels().len()];
        assert_eq!(counts, [2, 1, 1, 1], "{version}");
    }
}

#[test]
fn a_login_of_every_release_opens() {
    for (version, dir) in samples::since_0_3("login") {
        let paths = Paths::find(Some(&dir.path().join("config.toml")), &|_| None).unwrap();
        let login = sso::list(&paths).remove(0).1.unwrap_or_else(|e| panic!("of {version}: {e}"));
        assert_eq!(
            (login.identity.username.as_str(), login.sites.len()),
            ("ana@example.com", 1),
            "{version}"
        );
        let (key, credential) = login.secrets.open().unwrap();
        assert_eq!((key.public_key(), credential.client()), (login.key, Some("qb-cli")), "{version}");
    }
}
