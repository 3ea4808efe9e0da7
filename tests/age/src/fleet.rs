//! The history of the fleet `acme`: ten orders a day by its pipeline, and twenty people.
//!
//! A real relay receives every entry. One site is a member from the first day, and applies every order. The others join on the
//! last day and send one report each: applying all orders at 500 sites would take hours.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use qb_agent::context::files;
use qb_client::local::keyfile::Kind;
use qb_model::action::{Action, FleetLimits, Holder};
use qb_model::charter::CharterRelay;
use qb_model::command::{Command, FleetCommand};
use qb_model::dsse::{Purpose, SecretKey};
use qb_model::envelope::Envelope;
use qb_model::fleet::checkpoint::Checkpoint;
use qb_model::fleet::entry::{Body, Entry, Founding, ListedSite, site_lists};
use qb_model::fleet::log::{FleetLog, Retention};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Step};
use qb_model::fleet::sync::{Offer, Results};
use qb_model::limits::DAY_MS;
use qb_model::plan::fleet::{self, Observed, Observer, Obstacle};
use qb_model::{Digest, Millis, Nonce16};
use qb_tests::age::{self, CLUSTER, EARLY_RELAY, FLEET_NAME, UNLISTING};
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use qb_tests::many_sites::Crowd;
use qb_tests::relay::{Door, Relay};
use qb_tests::signing::{Signatory, now};
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use crate::calendar::{Calendar, Day};
use crate::chance::Chance;
use crate::replica::Replica;
use crate::site::{MAINTENANCE_HOUR, WORKING_HOURS, cluster, deployment};
use crate::staff::{Person, Signed, Staff};

/// The site that is as old as the fleet.
const SHOP: &str = "first-shop";
/// The relay's port while the history is made.
const PORT: u16 = 18_471;
/// People of the fleet, besides the pipeline.
const PEOPLE: usize = 20;

/// The fleet log, here and at the relay.
struct Log {
    log: FleetLog,
    /// A session of the present owner.
    session: (Person, Door),
}

fn log_in(door: Door, person: &Person) -> Result<(Person, Door)> {
    let signatory = Signatory::of_key(person.admin.as_str(), SecretKey::from_bytes(&person.key.seed))?;
    Ok((person.clone(), door.log_in(&signatory)?))
}

fn post(door: &Door, path: &str, body: &Value) -> Result<()> {
    let answer = door.post(path, body.to_string().as_bytes())?;
    ensure!(answer.status < 300, "the relay answers {}: {}", answer.status, answer.text("detail"));
    Ok(())
}

impl Log {
    fn found(calendar: Calendar, staff: &Staff, relay: &Relay) -> Result<Self> {
        let (owner, nonce) = (staff.owner(), Chance::new(calendar.seed, "nonce").number().to_le_bytes());
        let founders = vec![staff.founder()];
        let founding =
            Founding { name: FLEET_NAME.parse()?, nonce: Nonce16(nonce), founders, recovery: None };
        let first = Entry::first(owner.admin.clone(), calendar.beginning(), founding);
        let first = first.sign(&[&*owner.key.secret])?.to_bytes();
        post(&relay.door(), "/v1/fleets", &json!({ "org": FLEET_NAME, "entry": str::from_utf8(&first)? }))?;
        Ok(Self { log: FleetLog::new(&first)?, session: log_in(relay.door(), owner)? })
    }

    fn sign(&self, by: &Person, at: Millis, body: Body) -> Result<String> {
        let entry = self.log.next(by.admin.clone(), at, body).sign(&[&*by.key.secret])?;
        Ok(String::from_utf8(entry.to_bytes())?)
    }

    fn append(&mut self, by: &Person, at: Millis, body: Body) -> Result<()> {
        let (sentence, entry) = (body.sentence(), self.sign(by, at, body)?);
        let path = format!("/v1/fleets/{}/log", self.log.id());
        post(&self.session.1, &path, &json!({ "entry": entry })).context(sentence)?;
        self.log.append_and_compact(entry.as_bytes(), Retention::USUAL)?;
        // Whoever ends an owner's key is that owner's successor, or has the next key.
        if self.log.people().signatory(&self.session.0.key.public(), at).is_none() {
            self.session = log_in(self.session.1.clone(), by)?;
        }
        Ok(())
    }

    /// Signs a checkpoint, as any command of the owner does about once a week.
    fn checkpoint(&self, at: Millis) -> Result<()> {
        let (owner, door) = &self.session;
        let draft =
            Checkpoint::draft(&self.log, &owner.key.public(), at).context("the owner signs no checkpoint")?;
        let signed =
            Envelope::sign(Purpose::FleetCheckpoint, draft.payload().to_vec(), &[&*owner.key.secret]);
        let body = json!({ "checkpoint": str::from_utf8(&signed.to_bytes())? });
        post(door, &format!("/v1/fleets/{}/checkpoint", self.log.id()), &body).context("a checkpoint")
    }

    fn change_people(&mut self, at: Millis, changes: Vec<Signed>) -> Result<()> {
        changes.into_iter().try_for_each(|(by, change)| self.append(&by, at, Body::People(change)))
    }

    fn order(&mut self, by: &Person, at: Millis, action: Action) -> Result<()> {
        let order = Order::new(Selector::all(), at.plus(180 * DAY_MS), vec![Step::Do(action)]);
        self.append(by, at, Body::Order(Box::new(order)))
    }
}

/// A leader at whose site nothing is in the way.
struct Healthy;

impl Observer for Healthy {
    fn check_window(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn prepare(&self, _: &Step, _: &Action) -> Result<Vec<Holder>, Obstacle> {
        Ok(Vec::new())
    }

    fn observe(&self, _: &[Digest], _: bool) -> Observed {
        Observed::Healthy
    }
}

/// Offers the site what it lacks, as a relay does, and carries it out, as its leader does.
fn deliver(log: &FleetLog, shop: &mut Replica) -> Result<()> {
    for _ in 0..1_000 {
        let want = shop.state.fleet_want().context("the site has left the fleet")?;
        if let Some(offer) = Offer::for_site(&want, log, &Results::default(), &mut |_| None) {
            for piece in offer.split() {
                shop.apply(&Command::Fleet(FleetCommand::Offer(piece))).context("the relay's offer")?;
            }
        } else if let Some(command) = fleet::next(&shop.state, shop.state.log_time(), &Healthy).command {
            shop.apply(&Command::Fleet(command)).context("a step of a fleet order")?;
        } else {
            return Ok(());
        }
    }
    bail!("the site's work does not end: {:?}", shop.state.fleet_orders().last())
}

struct Acme {
    log: Log,
    staff: Staff,
    shop: Replica,
    /// The site's own owner.
    local: Staff,
}

impl Acme {
    fn found(calendar: Calendar, relay: &Relay, shop_dir: &Path) -> Result<Self> {
        let (staff, at) = (Staff::new(calendar, FLEET_NAME, PEOPLE + 1)?, calendar.beginning());
        let mut log = Log::found(calendar, &staff, relay)?;
        log.change_people(at, staff.additions())?;
        let local = Staff::new(calendar, SHOP, 1)?;
        let mut shop = Replica::found(calendar, SHOP, &local, shop_dir)?;
        let listed = ListedSite { site: shop.state.site(), name: SHOP.parse()?, labels: Vec::new() };
        log.append(staff.owner(), at, Body::Sites { set: vec![listed], remove: Vec::new() })?;
        shop.order(local.owner(), Action::RelayAdd { url: relay.url(), key: relay.key })?;
        shop.order(local.owner(), log.log.join(Vec::new(), FleetLimits::default()))?;
        log.order(staff.owner(), at, cluster()?)?;
        deliver(&log.log, &mut shop)?;
        Ok(Self { log, staff, shop, local })
    }

    fn live(&mut self, day: Day) -> Result<()> {
        let Self { log, staff, shop, local } = self;
        for hour in 0..24 {
            let at = day.at(hour, 0);
            shop.advance(at)?;
            if hour == MAINTENANCE_HOUR {
                log.change_people(at, staff.changes(day)?)?;
                deliver(&log.log, shop)?;
                if day.is_due(shop.calendar.every(7, 0)) {
                    log.checkpoint(at)?;
                }
                shop.change_people(local.changes(day)?)?;
                shop.maintain(day, local.owner(), |_, _| Ok(()))?;
            }
            if WORKING_HOURS.contains(&hour) {
                log.order(staff.pipeline(), at, deployment(day, hour)?)?;
                deliver(&log.log, shop)?;
                let addons =
                    &shop.state.cluster(&CLUSTER.parse()?).context("the site has no cluster")?.addons;
                let is_deployed = addons.values().any(|addon| addon.at == at);
                ensure!(is_deployed, "the site did not deploy: {:?}", shop.state.fleet_orders().last());
            }
        }
        Ok(())
    }

    /// Registers the old site at the relay, and writes its last machine.
    fn register_shop(&mut self, relay: &Relay) -> Result<Value> {
        let (shop, owner) = (&mut self.shop, self.local.owner());
        shop.advance(now())?;
        shop.shrink(owner)?;
        let intent = shop.sign(owner, Action::RelayRegister { org: FLEET_NAME.parse()?, key: relay.key })?;
        let (charter, trust) = (str::from_utf8(shop.state.charter())?, shop.state.trust().log());
        let body = json!({ "v": 1, "charter": charter, "trust": trust, "intent": str::from_utf8(&intent)? });
        post(&self.log.session.1, "/v1/register", &body).context("the old site's registration")?;
        shop.save()
    }
}

/// Waits until a new computer has verified a report of each site.
fn await_reports(qb: &Qb, sites: usize) -> Result<()> {
    eventually(Duration::from_secs(120 + 2 * sites as u64), "all sites report", || {
        let ran = qb.run_within(
            Duration::from_secs(900),
            &["fleet", "status", "-o", "json"],
            std::process::Stdio::null(),
        )?;
        let status = ran.json().context(ran.stderr)?;
        let all = status["sites"].as_array().context("the status has no sites")?;
        let silent = all.iter().find(|site| site["report"].is_null() || site["health"] == "unverified");
        ensure!(all.len() == sites && silent.is_none(), "of {} sites: {silent:?}", all.len());
        Ok(())
    })
}

/// Plays the history, and writes the relay's folder and the owner's key below `dir`.
pub(crate) fn make(calendar: Calendar, sites: usize, binaries: &Binaries, dir: &Path) -> Result<Value> {
    files::make_dir(&dir.join("relay"))?;
    files::write_atomic(&dir.join("relay/relay.key"), &Chance::new(calendar.seed, "relay").bytes(), 0o600)?;
    let mut relay = Relay::open(dir, PORT, binaries)?;
    let temporary = tempfile::Builder::new().prefix("qb").tempdir()?;
    let (shop_dir, laptop) = (temporary.path().join("history"), temporary.path().join("laptop"));
    let mut acme = Acme::found(calendar, &relay, &shop_dir)?;
    calendar.each_day("the fleet", |day| acme.live(day))?;

    let owner = acme.staff.owner().clone();
    owner.key.save(dir, FLEET_NAME, Kind::Admin)?;
    Chance::new(calendar.seed, "publisher").key().save(
        dir,
        &format!("{FLEET_NAME}-publisher"),
        Kind::Publisher,
    )?;
    let unlisting = Body::Sites { set: Vec::new(), remove: vec![acme.shop.state.site()] };
    std::fs::write(
        dir.join(UNLISTING),
        json!({ "entry": acme.log.sign(&owner, now(), unlisting)? }).to_string(),
    )?;
    relay.stop()?;
    age::copy(&dir.join("relay"), &dir.join(EARLY_RELAY))?;
    relay.start()?;
    acme.log.session = log_in(relay.door(), &owner)?;

    let mut crowd = Crowd::found(sites - 1, &CharterRelay { url: relay.url(), key: relay.key })?;
    for body in site_lists(crowd.listed()) {
        acme.log.append(&owner, now(), body)?;
    }
    let shop = acme.register_shop(&relay)?;
    let layout = Layout { dir: temporary.path().join(SHOP), name: SHOP.into(), net: [127, 251, 0] };
    let mut agents = Site::open_of(&layout, binaries, 1)?;
    age::install_machine(&shop_dir, &agents)?;
    agents.start()?;
    let Log { log, session } = &acme.log;
    crowd.join(log, &session.1, FLEET_NAME)?;
    // A site reports before it has the fleet's people, and those are what makes it costly for the relay.
    let people = log.entries().iter().filter(|signed| signed.entry().body.is_people()).count();
    relay.await_trust_logs(people, Duration::from_secs(120 + 10 * sites as u64))?;
    let qb = Qb { config: laptop.join("config.toml"), ..agents.qb.clone() };
    age::use_fleet(dir, &log.id().to_string(), &qb, &relay)?;
    await_reports(&qb, sites).inspect_err(|_| eprintln!("{}{}", agents.tails(15), relay.tail(15)))?;
    relay.stop()?;

    Ok(
        json!({ "id": log.id(), "entries": log.head().seq + 1, "entries_in_force": log.entries().len(), "sites": sites, "old_site": shop }),
    )
}
