//! A fleet's log, its people at a site, and derived intents. The queue that runs orders has its own tests.

mod derived;
mod golden;
mod log;
mod portal;
mod site;

use qb_model::action::{Action, FleetLimits, KeyClass, Label, RevokeReason, Role};
use qb_model::chain::{AuditKind, verify_chain};
use qb_model::charter::Founder;
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Binding, Body, Change, Entry, FleetError, Founding, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::step::{Order, Step};
use qb_model::outcome::Outcome;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::trust::{replay_log, retrace_log};
use qb_model::{Generation, Millis, Nonce16};

use crate::support::{HOUR, NOW, OLGA, World, key, name, new_key, recovery};

/// Owners of all sites.
const ANN: u8 = 70;
const BOB: u8 = 71;
/// An operator of the sites in the south.
const SAM: u8 = 72;
const RECOVERY: u8 = 73;
const STRANGER: u8 = 74;

fn owner(admin: &str, seed: u8) -> Founder {
    Founder { admin: name(admin), name: admin.into(), keys: vec![new_key(seed, KeyClass::Cli)] }
}

fn person(admin: &str, seed: u8, role: Role, sites: &str) -> Body {
    let (Founder { admin, name, keys }, sites) = (owner(admin, seed), sites.parse().unwrap());
    Body::People(Change::Add { admin, name, roles: vec![Binding { role, sites }], keys })
}

fn removal(admin: &str, reason: RevokeReason) -> Body {
    Body::People(Change::Remove { admin: name(admin), reason })
}

fn two_owners() -> Body {
    Body::People(Change::Policy { owners_needed: 2 })
}

fn order_for(sites: &str, action: Action) -> Order {
    Order::new(sites.parse().unwrap(), Millis(NOW + 2_000 * HOUR), vec![Step::Do(action)])
}

fn order(sites: &str, action: Action) -> Body {
    Body::Order(Box::new(order_for(sites, action)))
}

fn region(value: &str) -> Vec<Label> {
    vec![Label { key: "region".into(), value: value.into() }]
}

fn with(mut envelope: Envelope, seeds: &[u8]) -> Envelope {
    seeds.iter().for_each(|seed| envelope.approve(&key(*seed)));
    envelope
}

fn code<T>(result: Result<T, FleetError>) -> String {
    result.map_or_else(|error| error.code().to_owned(), |_| "ok".to_owned())
}

#[derive(Clone)]
struct Fleet {
    log: FleetLog,
    now: Millis,
}

impl Fleet {
    fn new(id: &str) -> Self {
        let (founders, recovery) =
            (vec![owner("ann", ANN), owner("bob", BOB)], Some(recovery(&[RECOVERY], 1)));
        let founding = Founding { name: name(id), nonce: Nonce16([1; 16]), founders, recovery };
        let first = Entry::first(name("ann"), Millis(NOW), founding).sign(&[&key(ANN)]).unwrap();
        assert_eq!(code(FleetLog::new(&first.to_bytes())), "unsigned");
        let mut fleet =
            Self { log: FleetLog::new(&with(first, &[BOB]).to_bytes()).unwrap(), now: Millis(NOW) };
        fleet.must("ann", person("sam", SAM, Role::Operator, "region=south"), &[ANN]);
        fleet
    }

    fn sign(&self, by: &str, body: Body, seeds: &[u8]) -> Envelope {
        with(self.log.next(name(by), self.now, body).sign(&[]).unwrap(), seeds)
    }

    fn check(&self, by: &str, body: Body, seeds: &[u8]) -> String {
        code(self.log.check_new(&self.sign(by, body, seeds).to_bytes(), self.now))
    }

    fn must(&mut self, by: &str, body: Body, seeds: &[u8]) -> SignedEntry {
        let bytes = self.sign(by, body, seeds).to_bytes();
        self.log.append(&bytes).unwrap().clone()
    }

    /// A site in the south that has joined and has all people entries.
    fn site(&self) -> World {
        let mut world = World::founded();
        world.must("olga", self.log.join(region("south"), FleetLimits::default()), &[OLGA]);
        self.deliver(&mut world).unwrap();
        world
    }

    /// Applies the people entries that a site lacks.
    fn deliver(&self, world: &mut World) -> Result<(), FleetError> {
        let has = world.trust.fleet().unwrap().people.as_ref().map(|people| people.head().seq);
        for entry in self.log.missing(has, u64::MAX) {
            world.trust.apply_fleet(entry, world.head.index + 1, world.log_time)?;
            let outcome = Outcome::Accepted { generation: Generation(world.trust.log().len() as u64) };
            world.chain(AuditKind::Fleet, entry.digest(), Some(outcome), entry.to_bytes());
        }
        Ok(())
    }
}

/// Asserts that executors, `qb audit verify` and signers derive the same trust as the site.
fn assert_provable(world: &World) {
    assert_eq!(replay_log(&world.charter, world.trust.log()).unwrap(), world.trust);
    assert_eq!(retrace_log(&world.charter, world.trust.log()).unwrap(), world.trust);
    assert_eq!(
        verify_chain(world.site(), &world.charter, &world.records).unwrap().trust_head,
        world.trust.head()
    );
    let mut verified = VerifiedSite::new(&world.charter);
    world.records.iter().for_each(|record| verified.apply(record).unwrap());
    assert_eq!(verified.trust, world.trust);
}
