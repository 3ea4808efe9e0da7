//! A fleet as its owner's `qb` would drive it.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_model::action::{FleetLimits, KeyClass, Label, NewKey, RevokeReason, Role};
use qb_model::charter::Founder;
use qb_model::command::Command;
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Binding, Body, Change, Entry, Founding, ListedSite};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::{SignedReport, SiteReport};
use qb_model::fleet::rollout::{self, Rollout, SiteResult};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::{Digest, Millis, Nonce16, PublicKey};
use qb_portal::view::{FleetAppend, FleetReportsView};
use serde_json::json;

use crate::client::{Client, Got, eventually};
use crate::site::{FakeSite, key, now, public};

/// The base of the keys of the fleet's people, and their numbers.
pub(crate) const PEOPLE: u8 = 200;
pub(crate) const MIRA: u8 = 1;
pub(crate) const SAM: u8 = 2;

/// The fleet `shops` of the org `acme`. Its owner is mira.
pub(crate) struct FakeFleet {
    pub(crate) log: FleetLog,
    pub(crate) mira: Client,
    relay: PublicKey,
}

fn keys(number: u8) -> Vec<NewKey> {
    vec![NewKey { key: public(PEOPLE, number), class: KeyClass::Cli, expires_ms: None }]
}

fn labels(region: &str) -> Vec<Label> {
    vec![Label { key: "region".into(), value: region.into() }]
}

/// The first entry of a fleet.
pub(crate) fn founding() -> String {
    founding_at(Millis(now()))
}

pub(crate) fn founding_at(time: Millis) -> String {
    let founders = vec![Founder { admin: "mira".parse().unwrap(), name: "Mira".into(), keys: keys(MIRA) }];
    let founding =
        Founding { name: "shops".parse().unwrap(), nonce: Nonce16([1; 16]), founders, recovery: None };
    let entry = Entry::first("mira".parse().unwrap(), time, founding);
    String::from_utf8(entry.sign(&[&key(PEOPLE, MIRA)]).unwrap().to_bytes()).unwrap()
}

pub(crate) fn add_person(name: &str, number: u8, role: Role, sites: &str) -> Body {
    let roles = vec![Binding { role, sites: sites.parse().unwrap() }];
    Body::People(Change::Add { admin: name.parse().unwrap(), name: name.into(), roles, keys: keys(number) })
}

pub(crate) fn remove_sam() -> Body {
    Body::People(Change::Remove { admin: "sam".parse().unwrap(), reason: RevokeReason::Retired })
}

/// The body of a request that appends or proposes an entry.
pub(crate) fn request(entry: &Envelope, parts: Option<&Parts>) -> Vec<u8> {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let append =
        FleetAppend { entry: text(entry.to_bytes()), parts: parts.map(|parts| text(parts.to_bytes())) };
    serde_json::to_vec(&append).unwrap()
}

/// The healthy results of wave 0 that a site has verified.
pub(crate) fn healthy_canaries(site: &FakeSite, order: u64) -> Option<u32> {
    Some(site.lock().fleet_want()?.rollouts.get(&order)?.tally.counts(0).0)
}

impl FakeFleet {
    pub(crate) async fn create(stranger: Client, url: &str, relay: PublicKey) -> Self {
        Self::create_at(Millis(now()), stranger, url, relay).await
    }

    /// A fleet whose first entry names this time.
    pub(crate) async fn create_at(time: Millis, stranger: Client, url: &str, relay: PublicKey) -> Self {
        let entry = founding_at(time);
        let got = stranger.post("/v1/fleets", json!({ "org": "acme", "entry": entry }).to_string()).await;
        assert_eq!(got.status, 201, "{}", got.text());
        let mira = stranger.logged_in(url, PEOPLE, MIRA).await;
        Self { log: FleetLog::new(entry.as_bytes()).unwrap(), mira, relay }
    }

    pub(crate) fn path(&self, rest: &str) -> String {
        format!("/v1/fleets/{}/{rest}", self.log.id())
    }

    /// The next entry, signed by mira.
    pub(crate) fn sign(&self, body: Body) -> Envelope {
        self.log.next("mira".parse().unwrap(), Millis(now()), body).sign(&[&key(PEOPLE, MIRA)]).unwrap()
    }

    pub(crate) async fn send(&self, entry: &Envelope, parts: Option<&Parts>) -> Got {
        self.mira.post(self.path("log"), request(entry, parts)).await
    }

    pub(crate) async fn append_signed(&mut self, entry: &Envelope, parts: Option<&Parts>) {
        let got = self.send(entry, parts).await;
        assert_eq!(got.status, 200, "{}", got.text());
        self.log.append(&entry.to_bytes()).unwrap();
    }

    pub(crate) async fn append(&mut self, body: Body) {
        let entry = self.sign(body);
        self.append_signed(&entry, None).await;
    }

    /// A site that has joined, but is neither listed nor registered.
    pub(crate) fn joined(&self, base: u8, name: &str, region: &str) -> Arc<FakeSite> {
        let site = FakeSite::founded(base, name, "https://relay.invalid", self.relay);
        site.commit(Command::Level(2));
        site.commit(Command::Level(3));
        site.must(self.log.join(labels(region), FleetLimits::default()));
        site
    }

    /// A site that is listed, too, and registered without an invitation.
    pub(crate) async fn site(&mut self, base: u8, name: &str, region: &str) -> Arc<FakeSite> {
        let site = self.joined(base, name, region);
        let listed = ListedSite { site: site.id(), name: site.name.clone(), labels: labels(region) };
        self.append(Body::Sites { set: vec![listed], remove: Vec::new() }).await;
        let got =
            self.mira.post("/v1/register", serde_json::to_vec(&site.registration("acme")).unwrap()).await;
        assert_eq!(got.status, 201, "{}", got.text());
        site
    }

    /// An order of two waves with its parts, and the canary's healthy result.
    pub(crate) fn rollout(&self, canary: &FakeSite, rest: &FakeSite) -> (Envelope, Parts, SiteResult) {
        let (waves, members) =
            rollout::waves(&[canary, rest].map(|site| vec![(site.id(), vec![site.node(101)])])).unwrap();
        let part = |(site, member)| (site, Part { steps: Vec::new(), wave: Some(member) });
        let parts = Parts::new(&BTreeMap::from_iter(members.clone().into_iter().map(part))).unwrap();
        let step =
            Step::UpgradeAgents { bundle: Digest([5; 32]), version: "9.0.0".parse().unwrap(), batch: 1 };
        let order = Order {
            parts: Some(parts.root()),
            rollout: Some(Rollout {
                waves,
                soak_ms: 0,
                deadline_ms: 60_000,
                max_failures: 0,
                window: String::new(),
            }),
            ..Order::new(Selector::all(), Millis(now() + 86_400_000), vec![step])
        };
        let (entry, site) = (self.sign(Body::Order(Box::new(order))), canary.id());
        let (seq, member) = (self.log.head().seq + 1, members[&site].clone());
        let result = SiteResult { v: 1, seq, order: entry.digest(), site, member, healthy: true };
        (entry, parts, result)
    }

    /// The report that the relay serves of a site.
    pub(crate) async fn report(&self, site: &FakeSite) -> Option<SiteReport> {
        let all: FleetReportsView = self.mira.get(self.path("reports")).await.read();
        let text = all.sites.into_iter().find(|one| one.site == site.id())?.report?;
        serde_json::from_str::<SignedReport>(&text).unwrap().parse_unverified().ok()
    }

    /// Waits until a site reports that it has the whole log.
    pub(crate) async fn confirmed_by(&self, site: &FakeSite) {
        let has_head =
            || async { (self.report(site).await?.fleet?.head == self.log.head().digest).then_some(()) };
        eventually(&format!("{} reports entry {}", site.name, self.log.head().seq), has_head).await;
    }
}
