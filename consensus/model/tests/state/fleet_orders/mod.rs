//! A site that follows a fleet: its queue, the steps that it completes, and rollouts.

mod backlog;
mod compaction;
mod completion;
mod people;
mod queue;
mod settings;
mod short_entries;
mod steps;
mod waves;

use std::collections::BTreeMap;

use qb_model::action::{Action, FleetLimits, Holder, KeyClass, Label, Role};
use qb_model::charter::Founder;
use qb_model::command::{Command, FleetCommand};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Binding, Body, Change, Entry, Founding};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::queue::{OrderStatus, Progress};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::fleet::sync::{Offer, Results};
use qb_model::ids::{Digest, Nonce16, SiteId};
use qb_model::intent::Intent;
use qb_model::outcome::Outcome;
use qb_model::plan::fleet::{self, Observed, Observer, Obstacle};
use qb_model::state::{Applied, SiteState};

use crate::support::site::{FIRST, Site, set_addon};
use crate::support::{HOUR, OLGA, key, name, new_key, node};

/// The fleet's owner and an operator, with the seeds of their keys.
const ANN: (&str, u8) = ("ann", 51);
const BOB: (&str, u8) = ("bob", 52);
const DAY: u64 = 24 * HOUR;

/// A site with the label `region=south`, and its relay.
#[derive(Clone)]
struct Fleet {
    site: Site,
    log: FleetLog,
    parts: BTreeMap<Digest, BTreeMap<SiteId, Part>>,
    results: Results,
    /// What the leader observes once the nodes have finished.
    health: Observed,
    open_window: &'static str,
}

impl Observer for Fleet {
    fn check_window(&self, window: &str) -> Result<(), String> {
        if window == self.open_window { Ok(()) } else { Err(format!("for the window {window}")) }
    }

    fn prepare(&self, step: &Step, _: &Action) -> Result<Vec<Holder>, Obstacle> {
        Ok(Vec::from_iter(step.sealed().map(|(_, holder)| Holder { node: node(FIRST), ..holder.clone() })))
    }

    fn observe(&self, intents: &[Digest], _: bool) -> Observed {
        match fleet::observe(&self.site.state, &self.site.board, intents, false, self.site.now) {
            Observed::Healthy => self.health.clone(),
            unfinished => unfinished,
        }
    }
}

impl Fleet {
    fn new() -> Self {
        Self::of(Site::with_blue(3, &[102], &[103]))
    }

    fn of(mut site: Site) -> Self {
        let keys = |seed| vec![new_key(seed, KeyClass::Cli)];
        let founders = vec![Founder { admin: name(ANN.0), name: "Ann".into(), keys: keys(ANN.1) }];
        let founding = Founding { name: name("acme"), nonce: Nonce16([1; 16]), founders, recovery: None };
        let first = Entry::first(name(ANN.0), site.now, founding).sign(&[&key(ANN.1)]).unwrap();
        let log = FleetLog::new(&first.to_bytes()).unwrap();
        site.propose(Command::Level(3));
        site.must("olga", log.join(vec![label("region", "south")], FleetLimits::default()), &[OLGA]);
        let (parts, results) = (BTreeMap::new(), Results::default());
        let mut fleet = Self { site, log, parts, results, health: Observed::Healthy, open_window: "" };
        let roles = vec![Binding { role: Role::Operator, sites: Selector::all() }];
        fleet.append(
            ANN,
            Body::People(Change::Add { admin: name(BOB.0), name: "Bob".into(), roles, keys: keys(BOB.1) }),
        );
        fleet.sync();
        fleet
    }

    fn append(&mut self, (by, seed): (&str, u8), body: Body) -> u64 {
        let entry = self.log.next(name(by), self.site.now, body).sign(&[&key(seed)]).unwrap();
        self.log.append(&entry.to_bytes()).unwrap().head().seq
    }

    /// An order to all sites that is valid for 60 days.
    fn draft(&self, steps: Vec<Step>) -> Order {
        Order::new(Selector::all(), self.site.now.plus(60 * DAY), steps)
    }

    fn sign(&mut self, order: Order) -> u64 {
        self.append(ANN, Body::Order(Box::new(order)))
    }

    fn order(&mut self, step: Step) -> u64 {
        self.sign(self.draft(vec![step]))
    }

    fn sign_with_parts(&mut self, order: Order, parts: BTreeMap<SiteId, Part>) -> u64 {
        let root = Parts::new(&parts).unwrap().root();
        self.parts.insert(root, parts);
        self.sign(Order { parts: Some(root), ..order })
    }

    fn offer(&self) -> Option<Offer> {
        let mut part =
            |root: &Digest| Some(Parts::new(self.parts.get(root)?).unwrap().proof(&self.site.id()));
        Offer::for_site(&self.site.state.fleet_want().unwrap(), &self.log, &self.results, &mut part)
    }

    fn deliver(&mut self, offer: Offer) {
        for piece in offer.split() {
            assert_eq!(self.site.propose(Command::Fleet(FleetCommand::Offer(piece))), Applied::Done);
            self.run();
        }
    }

    /// The relay delivers all that the site lacks.
    fn sync(&mut self) {
        while let Some(offer) = self.offer() {
            self.deliver(offer);
        }
    }

    /// The leader proposes until the planner has nothing left.
    fn run(&mut self) {
        for _ in 0..1_000 {
            let Some(command) = fleet::next(&self.site.state, self.site.now, self).command else { return };
            assert_eq!(self.site.apply(&Command::Fleet(command.clone())), Applied::Done, "{command:?}");
        }
        panic!("the planner does not come to rest: {:?}", self.site.state.fleet_orders());
    }

    fn wait(&mut self, ms: u64) {
        self.site.wait(ms);
        self.run();
    }

    fn status(&self, seq: u64) -> Option<OrderStatus> {
        self.site.state.fleet_orders().into_iter().find(|status| status.seq == seq)
    }

    #[track_caller]
    fn expect(&self, seq: u64, progress: Progress, words: &str) {
        let fits = self.status(seq).is_some_and(|is| is.progress == progress && is.detail.contains(words));
        assert!(fits, "order {seq} is not {progress:?} ({words}): {:#?}", self.site.state.fleet_orders());
    }

    /// Asserts that replicas ignore a leader that starts this order.
    fn refuses_to_start(&self, order: u64) {
        self.site.ignored(Command::Fleet(FleetCommand::Step { order, step: 0, holders: Vec::new() }));
    }

    /// The derived intents that the site has accepted.
    fn intents(&self) -> Vec<Intent> {
        let accepted =
            self.site.state.audit().iter().filter(|r| matches!(r.outcome, Some(Outcome::Accepted { .. })));
        let intents =
            accepted.filter_map(|record| Intent::parse(Envelope::parse(&record.body).ok()?.payload()).ok());
        intents.filter(|intent| intent.fleet_order().is_some()).collect()
    }

    fn applied(&self) -> Vec<u64> {
        self.intents().iter().filter_map(Intent::fleet_order).collect()
    }

    /// Asserts that a new replica accepts the state, and gets the same one.
    fn check_snapshot(&self) {
        let copy =
            SiteState::from_snapshot(&self.site.state.to_snapshot(), &Site::unfounded().state).unwrap();
        assert!(copy == self.site.state && copy.digest() == self.site.state.digest());
    }
}

fn label(key: &str, value: &str) -> Label {
    Label { key: key.into(), value: value.into() }
}

fn addon(name: &str, line: &str) -> Step {
    Step::Do(set_addon("blue", name, &[line]))
}
