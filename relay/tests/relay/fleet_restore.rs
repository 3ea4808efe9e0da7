//! A relay takes the log of a fleet that it does not know, and registers the sites that the log lists.

use std::sync::Arc;

use qb_model::action::{Action, FleetLimits, Recovery, RevokeReason, Role};
use qb_model::command::{Command, FleetCommand};
use qb_model::document::{Document as _, Login};
use qb_model::fleet::checkpoint::Checkpoint;
use qb_model::fleet::entry::{Body, Change, ListedSite};
use qb_model::fleet::log::{FleetLog, Retention};
use qb_model::fleet::sync::{Offer, Results};
use qb_model::{Millis, Name};
use qb_portal::fleet_move::restore_nonce;
use qb_portal::view::{
    FleetArchive, FleetLogView, FleetPartialLog, FleetRegistration, FleetReportsView, FleetRestore,
};

use crate::agent::FakeAgent;
use crate::client::{Client, Got, eventually};
use crate::fleet::{MIRA, PEOPLE, SAM, add_person, founding_at, request};
use crate::site::{FakeSite, key, now, public};
use crate::world::World;

const TOM: u8 = 3;

/// A log that was signed a year ago, at another relay.
#[derive(Clone)]
struct OldLog(FleetLog);

impl OldLog {
    fn time() -> Millis {
        Millis(now() - 365 * 86_400_000)
    }

    fn new() -> Self {
        Self(FleetLog::new(founding_at(Self::time()).as_bytes()).unwrap())
    }

    fn append(&mut self, by: (&str, u8), body: Body) {
        self.append_at(Self::time(), by, body);
    }

    fn append_at(&mut self, time: Millis, (by, number): (&str, u8), body: Body) {
        let entry = self.0.next(by.parse().unwrap(), time, body).sign(&[&key(PEOPLE, number)]).unwrap();
        self.0.append(&entry.to_bytes()).unwrap();
    }

    /// Sam becomes an owner, and removes the founder.
    fn hand_over(&mut self) {
        self.append(("mira", MIRA), add_person("sam", SAM, Role::Owner, ""));
        let removal = Change::Remove { admin: "mira".parse().unwrap(), reason: RevokeReason::Retired };
        self.append(("sam", SAM), Body::People(removal));
    }

    fn set_recovery(&mut self) {
        let recovery = Some(Recovery { threshold: 1, keys: vec![public(PEOPLE, 9)] });
        self.append(("mira", MIRA), Body::People(Change::Recovery { recovery }));
    }

    fn list(&mut self, site: &FakeSite) {
        let set = vec![ListedSite { site: site.id(), name: site.name.clone(), labels: Vec::new() }];
        self.append(("mira", MIRA), Body::Sites { set, remove: Vec::new() });
    }

    /// A listed member that has signed for no org, like a site from a template.
    fn site(&mut self, world: &World, base: u8, name: &str) -> Arc<FakeSite> {
        let site = FakeSite::founded(base, name, "https://relay.invalid", world.key);
        site.commit(Command::Level(2));
        site.commit(Command::Level(3));
        site.must(self.0.join(Vec::new(), FleetLimits::default()));
        self.list(&site);
        self.deliver(&site);
        site
    }

    fn deliver(&self, site: &FakeSite) {
        let want = site.lock().fleet_want().unwrap();
        let offer = Offer::for_site(&want, &self.0, &Results::default(), &mut |_| None).unwrap();
        site.commit(Command::Fleet(FleetCommand::Offer(offer)));
    }

    fn request(
        &self,
        world: &World,
        (org, signer): (&str, u8),
        entries: std::ops::Range<u64>,
    ) -> FleetRegistration {
        let (org, head): (Name, _) = (org.parse().unwrap(), self.0.head());
        let login = Login {
            origin: world.url.clone(),
            server_key: world.key,
            nonce: restore_nonce(&org, self.0.id(), head.digest),
            issued_ms: Millis(now()),
            expires_ms: Millis(now() + 60_000),
            session_key: public(PEOPLE, signer),
        };
        let proof = String::from_utf8(login.sign(&[&key(PEOPLE, signer)]).to_bytes()).unwrap();
        let text = |seq| Some(String::from_utf8(self.0.get(seq)?.to_bytes()).unwrap());
        let restore = FleetRestore {
            seq: head.seq,
            head: head.digest,
            proof,
            entries: entries.map_while(text).collect(),
            partial: None,
        };
        FleetRegistration { org, entry: text(0).unwrap(), restore: Some(restore) }
    }

    async fn restore(&self, world: &World, by: (&str, u8)) {
        let got = send(world, &self.request(world, by, 1..u64::MAX)).await;
        assert_eq!(got.json()["length"], self.0.head().seq + 1, "{}", got.text());
    }
}

async fn send(world: &World, request: &FleetRegistration) -> Got {
    Client::stranger(&world.authority).post("/v1/fleets", serde_json::to_vec(request).unwrap()).await
}

async fn may_log_in(world: &World, number: u8) -> bool {
    Client::stranger(&world.authority).try_log_in(&world.url, PEOPLE, number).await.status == 200
}

async fn refusal(world: &World, site: &Arc<FakeSite>) -> String {
    FakeAgent::start(site, 101, &world.url).down().await
}

#[tokio::test]
async fn a_fleet_is_served_only_when_its_whole_log_has_arrived() {
    let (mut world, mut log) = (World::new().await, OldLog::new());
    let (lyon, closed) = (log.site(&world, 1, "lyon"), log.site(&world, 2, "closed"));
    log.set_recovery();
    log.hand_over();
    log.append(("sam", SAM), Body::Sites { set: Vec::new(), remove: vec![closed.id()] });
    log.deliver(&lyon);

    let sam = ("acme", SAM);
    assert_eq!(send(&world, &log.request(&world, sam, 1..3)).await.json()["length"], 3);
    world.restart().await;
    assert!(!may_log_in(&world, MIRA).await);
    assert!(refusal(&world, &closed).await.contains("unknown_site"));
    assert_eq!(send(&world, &log.request(&world, sam, 4..9)).await.status, 409, "a gap");
    assert_eq!(send(&world, &log.request(&world, ("acme", TOM), 3..9)).await.code(), "registration");
    for _ in 0..2 {
        log.restore(&world, sam).await;
    }
    assert!(may_log_in(&world, SAM).await && !may_log_in(&world, MIRA).await);
    assert!(refusal(&world, &closed).await.contains("unknown_site"));
    drop(FakeAgent::start(&lyon, 101, &world.url).up().await);

    let (client, path) = (Client::log_in(&world, PEOPLE, SAM).await, format!("/v1/register/{}", lyon.id()));
    eventually("lyon is removed", || async { client.delete(&path).await.status.is_success().then_some(()) })
        .await;
    world.restart().await;
    assert!(refusal(&world, &lyon).await.contains("unknown_site"));
}

#[tokio::test]
async fn the_archive_follows_the_entries_in_force_in_pieces_that_lead_to_them() {
    let (mut world, mut log) = (World::new().await, OldLog::new());
    let lyon = log.site(&world, 1, "lyon");
    for round in 0..200 {
        log.list(&lyon);
        if round == 30 {
            log.append(("mira", MIRA), add_person("sam", SAM, Role::Viewer, ""));
        }
    }
    let mut live = OldLog(FleetLog::new(&log.0.entries()[0].to_bytes()).unwrap());
    for signed in &log.0.entries()[1..] {
        live.0.append_and_compact(&signed.to_bytes(), Retention::USUAL).unwrap();
    }
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let mut checkpoint = Checkpoint::draft(&live.0, &public(PEOPLE, MIRA), Millis(now())).unwrap();
    checkpoint.approve(&key(PEOPLE, MIRA));
    let mut request = live.request(&world, ("acme", MIRA), 0..0);
    let piece = request.restore.as_mut().unwrap();
    piece.entries = live.0.entries()[1..].iter().map(|signed| text(signed.to_bytes())).collect();
    piece.partial = Some(FleetPartialLog {
        after: 0,
        checkpoint: Some(text(checkpoint.to_bytes())),
        live: live.0.entries().iter().map(|signed| signed.entry().seq).collect(),
    });
    let got = send(&world, &request).await;
    assert_eq!(got.status, 201, "{}", got.text());

    let (path, end) = (format!("/v1/fleets/{}", log.0.id()), live.0.complete_from());
    let range = |numbers: std::ops::Range<u64>| {
        Vec::from_iter(numbers.map(|seq| text(log.0.get(seq).unwrap().to_bytes())))
    };
    let add = async |world: &World, entries: Vec<String>| {
        let body = serde_json::to_vec(&FleetArchive { entries }).unwrap();
        Client::log_in(world, PEOPLE, MIRA).await.post(format!("{path}/archive"), body).await
    };
    assert_eq!(add(&world, range(2..20)).await.json()["complete_from"], end, "they lead to no stored entry");
    let by_stranger = log.0.get(end - 1).unwrap().entry().sign(&[&key(PEOPLE, TOM)]).unwrap();
    assert_eq!(add(&world, vec![text(by_stranger.to_bytes())]).await.code(), "fleet_entry");
    for _ in 0..2 {
        assert_eq!(add(&world, range(20..end)).await.json()["complete_from"], 20);
    }
    world.restart().await;
    assert_eq!(add(&world, range(1..20)).await.json()["complete_from"], 0);
    let whole: FleetLogView =
        Client::log_in(&world, PEOPLE, MIRA).await.get(format!("{path}/log")).await.read();
    assert_eq!(FleetLog::replay(log.0.id(), &whole.entries).unwrap(), log.0);
}

#[tokio::test]
async fn only_an_owner_with_a_key_of_the_org_restores_a_fleet() {
    let (world, mut log) = (World::new().await, OldLog::new());
    log.append(("mira", MIRA), add_person("tom", TOM, Role::Operator, ""));
    world.site(5, "mill", "taken").await;
    let got = send(&world, &log.request(&world, ("taken", MIRA), 1..9)).await;
    assert!(got.text().contains("invitation"), "{}", got.text());
    let copied =
        FleetRegistration { org: "other".parse().unwrap(), ..log.request(&world, ("acme", MIRA), 1..9) };
    assert!(send(&world, &copied).await.text().contains("not signed for"));
    let got = send(&world, &log.request(&world, ("acme", TOM), 1..9)).await;
    assert!(got.text().contains("Only an owner"), "{}", got.text());
    assert!(!may_log_in(&world, TOM).await);
}

#[tokio::test]
async fn a_list_registers_only_members_that_agree_and_fit_the_quota() {
    let (mut world, mut log, mut other) = (World::new().await, OldLog::new(), OldLog::new());
    other.0 = FleetLog::new(founding_at(Millis(1_000)).as_bytes()).unwrap();
    let foreign = other.site(&world, 1, "foreign");
    log.list(&foreign);
    let (elsewhere, dark) = (log.site(&world, 2, "elsewhere"), log.site(&world, 3, "dark"));
    elsewhere.must(Action::RelayRegister { org: "bolt".parse().unwrap(), key: world.key });
    log.set_recovery();
    let (lyon, nice) = (log.site(&world, 4, "lyon"), log.site(&world, 5, "nice"));
    world.service.quota.sites = 1;
    world.restart().await;
    log.restore(&world, ("acme", MIRA)).await;

    assert!(refusal(&world, &foreign).await.contains("not registered"));
    assert!(refusal(&world, &elsewhere).await.contains("another org"));
    assert!(refusal(&world, &dark).await.contains("whose time this relay could not check"));
    let _lyon = FakeAgent::start(&lyon, 101, &world.url).up().await;
    assert!(refusal(&world, &nice).await.contains("quota of 1 sites"));
}

#[tokio::test]
async fn a_log_that_ends_before_a_removal_gives_the_removed_owner_nothing() {
    let (world, mut log) = (World::new().await, OldLog::new());
    let (lyon, nice) = (log.site(&world, 1, "lyon"), log.site(&world, 2, "nice"));
    nice.must(Action::RelayRegister { org: "acme".parse().unwrap(), key: world.key });
    let cut = log.clone();
    log.hand_over();
    [&lyon, &nice].iter().for_each(|site| log.deliver(site));
    cut.restore(&world, ("acme", MIRA)).await;

    assert!(refusal(&world, &lyon).await.contains("lacks the removal"));
    let _nice = FakeAgent::start(&nice, 101, &world.url).up().await;
    let mira = Client::log_in(&world, PEOPLE, MIRA).await;
    let reports: FleetReportsView = mira.get(format!("/v1/fleets/{}/reports", log.0.id())).await.read();
    assert_eq!(reports.sites, []);
    assert_eq!(mira.get(format!("/v1/sites/{}/nodes", nice.id())).await.status, 404);
}

#[tokio::test]
async fn a_restored_log_cannot_end_the_delay_of_recovery_keys_with_a_time_in_the_future() {
    let (world, mut log) = (World::new().await, OldLog::new());
    log.set_recovery();
    let next_week = Millis(now() + 7 * 86_400_000);
    log.append_at(next_week, ("mira", MIRA), add_person("sam", SAM, Role::Owner, ""));
    let got = send(&world, &log.request(&world, ("acme", MIRA), 1..9)).await;
    assert!(got.text().contains("dated in the future"), "{}", got.text());
    assert!(!may_log_in(&world, MIRA).await);
}

#[tokio::test]
async fn a_registered_site_gets_no_backdated_recovery_keys_from_a_restored_log() {
    let (world, mut log) = (World::new().await, OldLog::new());
    let (lyon, nice) = (log.site(&world, 1, "lyon"), log.site(&world, 2, "nice"));
    for site in [&lyon, &nice] {
        assert_eq!(world.register(site, site.name.as_str()).await.status, 201);
    }
    log.set_recovery();
    log.deliver(&nice);
    log.append(("mira", MIRA), add_person("sam", SAM, Role::Viewer, ""));
    let people_at = |site: &FakeSite| site.lock().trust().fleet()?.people.as_ref().map(|it| it.head().seq);
    let before = people_at(&lyon);
    let _agents = [
        FakeAgent::start(&lyon, 101, &world.url).up().await,
        FakeAgent::start(&nice, 101, &world.url).up().await,
    ];
    log.restore(&world, ("acme", MIRA)).await;

    // The site that had the keys before goes on. By its third entry the other one would have the first.
    for (name, number) in [("tom", TOM), ("uma", 4), ("vic", 5)] {
        log.append_at(Millis(now()), ("mira", MIRA), add_person(name, number, Role::Viewer, ""));
        let entry = log.0.get(log.0.head().seq).unwrap().envelope().clone();
        let mira = Client::log_in(&world, PEOPLE, MIRA).await;
        let got = mira.post(format!("/v1/fleets/{}/log", log.0.id()), request(&entry, None)).await;
        assert_eq!(got.status, 200, "{}", got.text());
        let has_all = || async { people_at(&nice).filter(|seq| *seq == log.0.head().seq) };
        eventually("nice has the entry", has_all).await;
    }
    assert_eq!(people_at(&lyon), before);
}
