//! A fleet that trusts its portal: what passkeys sign, who locks and unlocks it, and which sites can be in it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::NewKey;
use qb_model::command::{Command, FleetCommand};
use qb_model::fleet::derive::derive;
use qb_model::fleet::queue::Progress;
use qb_model::fleet::sync::{Offer, Results};
use qb_model::key::{KeyId, KeyKind};
use qb_model::state::{Applied, SiteState};
use serde_json::{Value, json};

use super::super::passkeys::{PASSKEY, assertion, passkey, submit};
use super::*;
use crate::support::site::{Site, create};
use crate::support::{OTTO, example, label, public, remove};

const LOCK: Body = Body::People(Change::Portal { trusted: false });
const UNLOCK: Body = Body::People(Change::Portal { trusted: true });
const SPARE: u8 = 76;
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/fleet-portal.json");

fn with_passkey(mut envelope: Envelope) -> Vec<u8> {
    envelope
        .add_signature(KeyId { kind: KeyKind::Passkey, key: passkey().key }, assertion(envelope.digest()));
    envelope.to_bytes()
}

fn first(keys: Vec<NewKey>, recovery_keys: &[u8]) -> Envelope {
    let founders = vec![Founder { keys, ..owner("ann", ANN) }];
    let recovery = (!recovery_keys.is_empty()).then(|| recovery(recovery_keys, 1));
    let founding = Founding { name: name("acme"), nonce: Nonce16([1; 16]), founders, recovery };
    Entry::first(name("ann"), Millis(NOW), founding).sign(&[]).unwrap()
}

fn add_key(key: NewKey) -> Body {
    Body::People(Change::KeyAdd { admin: name("ann"), key })
}

fn set_recovery(seeds: &[u8]) -> Body {
    Body::People(Change::Recovery { recovery: Some(recovery(seeds, 1)) })
}

impl Fleet {
    /// Its owner `ann` has made it with a passkey, and has then added the key `ANN`.
    fn made_in_a_browser() -> Self {
        let log = FleetLog::new(&with_passkey(first(vec![passkey()], &[RECOVERY]))).unwrap();
        let mut fleet = Self { log, now: Millis(NOW) };
        fleet.must_by_passkey(add_key(new_key(ANN, KeyClass::Cli)));
        fleet
    }

    fn check_by_passkey(&self, by: &str, body: Body) -> String {
        code(self.log.check_new(&with_passkey(self.sign(by, body, &[])), self.now))
    }

    fn must_by_passkey(&mut self, body: Body) -> SignedEntry {
        let bytes = with_passkey(self.sign("ann", body, &[]));
        self.log.append(&bytes).unwrap().clone()
    }

    fn offer(&self, site: &Site) -> Offer {
        let want = site.state.fleet_want().unwrap();
        Offer::for_site(&want, &self.log, &Results::default(), &mut |_| None).unwrap()
    }

    fn sync(&self, site: &mut Site) {
        assert_eq!(site.propose(Command::Fleet(FleetCommand::Offer(self.offer(site)))), Applied::Done);
        let copy = SiteState::from_snapshot(&site.state.to_snapshot(), &Site::unfounded().state).unwrap();
        assert_eq!(copy, site.state, "a new replica derives another state");
    }

    /// A site of `qb` that has joined, and has the whole log.
    fn member(&self, trusts_portal: bool, limits: FleetLimits) -> Site {
        let mut site = Site::staffed();
        site.propose(Command::Level(4));
        if trusts_portal {
            site.must("olga", Action::PortalSet { trusted: true }, &[OLGA]);
        }
        site.must("olga", self.log.join(region("south"), limits), &[OLGA]);
        self.sync(&mut site);
        site
    }
}

fn recovery_keys(fleet: &Fleet) -> Option<Vec<qb_model::PublicKey>> {
    fleet.log.people().recovery(fleet.now).map(|recovery| recovery.keys.clone())
}

#[test]
fn only_founders_with_nothing_but_passkeys_and_with_recovery_keys_trust_the_portal() {
    assert!(Fleet::made_in_a_browser().log.people().trusts_portal());
    assert_eq!(code(FleetLog::new(&with_passkey(first(vec![passkey()], &[])))), "malformed");
    // Release 0.3 accepts this one, so it must keep its meaning.
    let mut keys = vec![passkey(), new_key(ANN, KeyClass::Cli)];
    keys.sort_by_key(|new| new.key);
    let mixed = FleetLog::new(&with_passkey(with(first(keys, &[RECOVERY]), &[ANN]))).unwrap();
    assert!(!mixed.people().trusts_portal() && !mixed.people().began_trusting());
}

#[test]
fn a_fleet_of_qb_takes_no_entry_that_release_0_3_would_stop_at() {
    let mut fleet = Fleet::new("shops");
    fleet.must("ann", add_key(passkey()), &[ANN]);
    let order = fleet.must("ann", order("", label()), &[ANN]).head().seq;
    assert_eq!(fleet.check_by_passkey("ann", Body::Pause { order }), "key_class");
    for (body, refusal) in [(UNLOCK, "made_by_qb"), (LOCK, "no_change")] {
        assert_eq!(code(fleet.log.append(&fleet.sign("ann", body, &[ANN]).to_bytes())), refusal);
    }
}

#[test]
fn an_owners_passkey_signs_all_but_the_choice_itself_until_the_fleet_is_locked() {
    let mut fleet = Fleet::made_in_a_browser();
    let seq = fleet.must_by_passkey(order("", example("cluster.delete"))).head().seq;
    fleet.must("ann", add_key(new_key(SAM, KeyClass::AgentOrigin)), &[ANN]);
    let bodies = [
        Body::Pause { order: seq },
        Body::Resume { order: seq, max_failures: Some(1) },
        Body::Withdraw { order: seq },
        order("", label()),
        person("bob", BOB, Role::Owner, ""),
    ];
    for (choice, others) in [(LOCK, "ok"), (UNLOCK, "key_class"), (LOCK, "ok")] {
        for body in &bodies {
            assert_eq!(fleet.check_by_passkey("ann", body.clone()), others, "{body:?}");
        }
        assert_eq!(fleet.check_by_passkey("ann", choice.clone()), "key_class");
        assert_eq!(fleet.check("ann", choice.clone(), &[SAM]), "key_class");
        fleet.must("ann", choice, &[ANN]);
    }
}

#[test]
fn the_passkey_of_an_owner_of_only_some_sites_signs_nothing() {
    let mut fleet = Fleet::made_in_a_browser();
    fleet.must_by_passkey(person("bob", BOB, Role::Owner, ""));
    let roles = vec![Binding { role: Role::Owner, sites: "region=south".parse().unwrap() }];
    fleet.must("bob", Body::People(Change::Roles { admin: name("ann"), roles }), &[BOB]);
    assert_eq!(fleet.check_by_passkey("ann", order("region=south", label())), "key_class");
}

#[test]
fn a_lock_ends_at_once_the_recovery_keys_that_a_page_may_know_and_no_others() {
    let mut fleet = Fleet::made_in_a_browser();
    fleet.must_by_passkey(set_recovery(&[STRANGER]));
    fleet.must("ann", LOCK, &[ANN]);
    assert_eq!(fleet.log.people().recovery(Millis(u64::MAX)), None);
    let takeover = || Body::Recover { owners: vec![owner("zoe", BOB)], recovery: None };
    assert_eq!(fleet.check("zoe", takeover(), &[RECOVERY]), "recovery_signatures");
    assert_eq!(fleet.check("ann", set_recovery(&[RECOVERY]), &[ANN]), "key_revoked");
    fleet.must("ann", set_recovery(&[SPARE]), &[ANN]);
    // A thief of an owner's key cannot skip the delay of new recovery keys.
    for body in [UNLOCK, set_recovery(&[SPARE, SAM]), LOCK] {
        fleet.must("ann", body, &[ANN]);
        assert_eq!(recovery_keys(&fleet), Some(vec![public(SPARE)]));
    }
    assert_eq!(fleet.check("zoe", takeover(), &[SPARE]), "ok");
}

#[test]
fn the_words_of_the_page_work_once_and_lock_the_fleet() {
    let mut fleet = Fleet::made_in_a_browser();
    let recover = Body::Recover { owners: vec![owner("zoe", BOB)], recovery: Some(recovery(&[RECOVERY], 1)) };
    fleet.must("zoe", recover, &[RECOVERY]);
    assert_eq!((fleet.log.people().trusts_portal(), recovery_keys(&fleet)), (false, None));
}

#[test]
fn a_trusting_site_takes_orders_of_the_fleets_passkeys_until_the_fleet_is_locked() {
    let mut fleet = Fleet::made_in_a_browser();
    let mut site = fleet.member(true, FleetLimits::default());
    assert_eq!(submit(&mut site, "fleet-ann", example("publisher.add"), &[PASSKEY]), "accepted");
    let add = |seed| Action::PublisherAdd { publisher: name("other"), key: public(seed) };
    let orders = [SPARE, STRANGER].map(|seed| fleet.must_by_passkey(order("", add(seed))).head().seq);
    let run = |fleet: &Fleet, site: &mut Site, order| {
        fleet.sync(site);
        site.propose(Command::Fleet(FleetCommand::Step { order, step: 0, holders: Vec::new() }));
        site.state.fleet_orders().into_iter().find(|status| status.seq == order).unwrap().progress
    };
    assert_eq!(run(&fleet, &mut site, orders[0]), Progress::Done);
    fleet.must("ann", LOCK, &[ANN]);
    assert_eq!(run(&fleet, &mut site, orders[1]), Progress::Failed);
    assert_eq!(submit(&mut site, "fleet-ann", add(SAM), &[PASSKEY]), "key_class");
    site.must("olga", Action::PortalSet { trusted: false }, &[OLGA]);
    site.must("fleet-ann", create("blue"), &[ANN]);
}

#[test]
fn a_locked_site_is_never_in_a_fleet_that_trusts_its_portal() {
    let operator = || FleetLimits { role: Role::Operator, refused: Vec::new() };
    for limits in [FleetLimits::default(), operator()] {
        let mut fleet = Fleet::made_in_a_browser();
        let joined_locked = fleet.member(false, limits.clone());
        let mut locked_later = fleet.member(true, limits.clone());
        locked_later.must("olga", Action::PortalSet { trusted: false }, &[OLGA]);
        fleet.must("ann", LOCK, &[ANN]);
        let mut before_unlock = fleet.member(false, limits);
        assert!(before_unlock.state.trust().is_fleet_admin(&name("fleet-ann")));
        // A page could lock the fleet again, with a key that it has added.
        for body in [UNLOCK, LOCK] {
            fleet.must("ann", body, &[ANN]);
        }
        fleet.sync(&mut before_unlock);
        for mut site in [joined_locked, locked_later, before_unlock] {
            assert!(site.state.fleet_want().is_none() && !site.state.trust().trusts_portal());
            assert_eq!(submit(&mut site, "fleet-ann", create("blue"), &[ANN]), "unsigned");
        }
    }
}

#[test]
fn a_site_whose_only_owners_are_the_fleets_follows_their_choice() {
    let mut fleet = Fleet::made_in_a_browser();
    fleet.must("ann", LOCK, &[ANN]);
    let mut site = fleet.member(false, FleetLimits::default());
    site.must("olga", remove("otto"), &[OLGA]);
    assert!(site.state.trust().signatory(&public(OTTO), site.now).is_none());
    site.must("fleet-ann", remove("olga"), &[ANN]);
    fleet.must("ann", UNLOCK, &[ANN]);
    fleet.sync(&mut site);
    assert!(site.state.trust().trusts_portal() && site.state.fleet_want().is_some());
    site.must_not("fleet-ann", Action::PortalSet { trusted: false }, &[ANN], "last_owner");
}

#[test]
fn a_site_of_level_3_refuses_the_first_entry_as_release_0_3_does() {
    let mut fleet = Fleet::made_in_a_browser();
    fleet.must("ann", LOCK, &[ANN]);
    let mut site = Site::staffed();
    site.propose(Command::Level(3));
    site.must("olga", fleet.log.join(Vec::new(), FleetLimits::default()), &[OLGA]);
    let offer = fleet.offer(&site);
    assert_eq!(site.state.level_for_offer(&offer), Some(4));
    site.ignored(Command::Fleet(FleetCommand::Offer(offer)));

    let mut other = Site::staffed();
    other.propose(Command::Level(3));
    other.must("olga", Fleet::new("shops").log.join(Vec::new(), FleetLimits::default()), &[OLGA]);
    assert_eq!(other.state.level_for_offer(&fleet.offer(&site)), None, "a relay can raise the level");
}

/// `QB_BLESS=1 cargo test` writes the file, otherwise it is compared byte for byte.
#[test]
fn the_signed_forms_are_as_they_were() {
    let text = |bytes: Vec<u8>| Value::from(String::from_utf8(bytes).unwrap());
    let mut fleet = Fleet::made_in_a_browser();
    let signed = fleet.must_by_passkey(order("", label()));
    let derived = derive(World::founded().site(), &signed, None, 0, label(), Vec::new()).unwrap();
    for body in [LOCK, set_recovery(&[SPARE]), UNLOCK] {
        fleet.must("ann", body, &[ANN]);
    }
    let log = Vec::from_iter(fleet.log.entries().iter().map(|entry| text(entry.to_bytes())));
    let made = json!({"fleet": fleet.log.id(), "log": log, "derived": text(derived.to_bytes())});
    let fresh = serde_json::to_string_pretty(&made).unwrap() + "\n";
    if std::env::var_os("QB_BLESS").is_some() {
        std::fs::write(GOLDEN, &fresh).unwrap();
    }
    let stored = std::fs::read_to_string(GOLDEN);
    assert!(stored.is_ok_and(|stored| stored == fresh), "{GOLDEN} differs: QB_BLESS=1 writes it");
}

#[test]
fn a_fork_cannot_pass_for_the_joined_people_by_approving_their_entry() {
    let mut fleet = Fleet::made_in_a_browser();
    let mut fork = fleet.clone();
    fleet.must("ann", LOCK, &[ANN]);
    fleet.must("ann", person("zoe", SPARE, Role::Owner, ""), &[ANN]);
    let named = fleet.must("zoe", person("sam", SAM, Role::Owner, ""), &[SPARE]);
    fleet.must("ann", order("", label()), &[ANN]);
    let mut world = World::founded();
    world.must("olga", fleet.log.join(Vec::new(), FleetLimits::default()), &[OLGA]);

    // The page has kept the first recovery words, and so becomes two owners.
    let owners = vec![owner("bob", BOB), owner("zoe", STRANGER)];
    fork.must("zoe", Body::Recover { owners, recovery: None }, &[RECOVERY]);
    fork.must("zoe", order("", label()), &[STRANGER]);
    fork.must("zoe", two_owners(), &[STRANGER, BOB]);
    fork.deliver(&mut world).unwrap();
    let approved = Body::Approved { payload: STANDARD.encode(named.envelope().payload()) };
    let mut envelope = fork.sign("bob", approved, &[BOB]);
    let author = &with(named.envelope().clone(), &[STRANGER]).signatures().last().unwrap().clone();
    envelope.add_signature(author.keyid.parse().unwrap(), author.sig.clone());
    let approval = SignedEntry::parse(&envelope.to_bytes()).unwrap();
    assert_eq!(code(fork.log.people().after(&approval)), "ok");
    assert_eq!(code(world.trust.apply_fleet(&approval, world.head.index + 1, world.log_time)), "conflict");
}
