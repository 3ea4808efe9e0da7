//! Folders that relays of earlier releases left behind.

#[path = "../../tests/releases/samples.rs"]
mod samples;

use qb_model::fleet::entry::Body;

use crate::config::Flags;
use crate::scope::Scope;
use crate::store::Store;
use crate::{Relay, Settings};

#[tokio::test]
async fn a_database_of_every_release_opens_whole() {
    for (version, dir) in samples::of("relay") {
        let flags = Flags { state: Some(dir.path().to_owned()), ..Flags::default() };
        let config = Settings::read(&flags).expect("options");
        // Key, charters, trust logs and rosters: all of it is verified again.
        let relay = Relay::open(config).await.unwrap_or_else(|e| panic!("of {version}: {e:#}"));
        assert_eq!(relay.count(Some(&"acme".parse().expect("a name"))), 1, "{version}");
        let [(id, _)] = relay.store.revisions().await.expect("sites")[..] else {
            panic!("{version}: not one site")
        };
        let (live, views) =
            (relay.site(&id).expect("it is served"), relay.store.views(id, 0).await.expect("views"));
        let verified = live.verified();
        let admins: Vec<&str> = verified.trust.admins().keys().map(qb_model::Name::as_str).collect();
        assert_eq!(admins, samples::admins(&version), "{version}");
        assert!(verified.roster.last() > 0 && views.iter().any(|(part, ..)| part == "nodes"), "{version}");
        assert!(verified.trust.relays().contains_key(&relay.public_key()), "{version}: another key");
        // A later step of the schema: the org keeps its key.
        let members = relay.store.orgs(None).await.expect("orgs").remove(0).members;
        assert_eq!(
            members.iter().map(|member| member.role.word()).collect::<Vec<_>>(),
            ["owner"],
            "{version}"
        );
        let since_0_2 = usize::from(version != samples::FIRST);
        assert_eq!(relay.store.channels(id).await.expect("channels").len(), since_0_2, "{version}");
        relay.close().await;
    }
}

/// Without a relay: it deletes what has expired by today's clock, and the samples age.
#[tokio::test]
async fn intents_and_invitations_of_every_release_are_kept() {
    for (version, dir) in samples::of("relay") {
        let store = Store::open(dir.path()).unwrap_or_else(|e| panic!("of {version}: {e:#}"));
        let [(id, _)] = store.revisions().await.expect("sites")[..] else {
            panic!("{version}: not one site")
        };
        // The order that was signed while nobody was there still waits, and is counted until it expires.
        let scope = Scope::new("acme".parse().expect("a name"), id);
        assert_eq!(store.latest(&scope, 10).await.expect("intents").len(), 1, "{version}");
        assert_eq!(store.waiting(0).await.expect("counts").get(&id), Some(&1), "{version}");
        let invitations = store.invitations(0).await.expect("invitations");
        assert_eq!(invitations.len(), usize::from(version != samples::FIRST), "{version}");
    }
}

#[tokio::test]
async fn a_fleet_of_every_release_opens_whole() {
    for (version, dir) in samples::since_0_3("relay") {
        let flags = Flags { state: Some(dir.path().to_owned()), ..Flags::default() };
        let relay = Relay::open(Settings::read(&flags).expect("options")).await.expect("a relay");
        let [(id, _)] = relay.store.fleet_revisions().await.expect("fleets")[..] else {
            panic!("{version}: not one fleet")
        };
        relay.fleets.load(&relay.store, id).await.expect("its log verifies");
        let fleet = relay.fleets.get(id).expect("it is served");
        let log = fleet.log();
        assert_eq!((log.name().as_str(), log.head().seq, log.sites().len()), ("acme", 4, 1), "{version}");
        let Body::Order(rollout) = &log.get(3).expect("an entry").entry().body else {
            panic!("{version}: entry 3 is not an order")
        };
        let parts = fleet.parts(&relay.store, rollout.parts.expect("a root")).await.expect("parts");
        assert!(parts.is_some(), "{version}: the rollout has lost its parts");
        relay.close().await;
    }
}
