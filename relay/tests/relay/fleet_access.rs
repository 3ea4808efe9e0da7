//! Who may append to a fleet's log, and who may read what.

use qb_model::action::{FleetLimits, KeyClass, NewKey, Recovery, Role};
use qb_model::charter::CharterRelay;
use qb_model::envelope::Envelope;
use qb_model::fleet::bootstrap::Bootstrap;
use qb_model::fleet::entry::{Body, Change, ListedSite};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Step};
use qb_model::{Digest, Millis};
use qb_portal::access::Who;
use qb_portal::router::ROUTES;
use qb_portal::view::{FleetPendingView, FleetProofView, FleetReportsView, IntentState, MetricsTokenView};
use serde_json::json;

use crate::agent::FakeAgent;
use crate::client::{Client, eventually};
use crate::fleet::{FakeFleet, MIRA, PEOPLE, SAM, add_person, founding, remove_sam, request};
use crate::program::Program;
use crate::site::{OLGA, key, now, public};
use crate::world::World;

pub(crate) async fn fleet_at(world: &World) -> FakeFleet {
    FakeFleet::create(Client::stranger(&world.authority), &world.url, world.key).await
}

#[tokio::test]
async fn one_of_two_simultaneous_entries_wins_and_repeating_it_is_harmless() {
    let mut world = World::new().await;
    let fleet = fleet_at(&world).await;
    let [a, b] = ["sam", "tom"].map(|name| fleet.sign(add_person(name, SAM, Role::Viewer, "")));
    let (first, second) = tokio::join!(fleet.send(&a, None), fleet.send(&b, None));
    let (winner, lost) = if first.status == 200 { (a, second) } else { (b, first) };
    assert_eq!(lost.code(), "fleet_head");
    world.restart().await;
    assert_eq!(fleet.send(&winner, None).await.json()["length"], 2);
}

#[tokio::test]
async fn an_old_entry_repairs_a_log_unless_it_backdates_recovery_keys() {
    let world = World::new().await;
    let fleet = fleet_at(&world).await;
    let recovery = Some(Recovery { threshold: 1, keys: vec![public(PEOPLE, 9)] });
    let (add, day) = (add_person("sam", SAM, Role::Viewer, ""), 86_400_000);
    for (what, body, at, signer, status) in [
        ("backdated", Body::People(Change::Recovery { recovery }), now() - 4 * day, MIRA, 422),
        ("postdated", add.clone(), now() + 4 * day, MIRA, 422),
        ("forged", add.clone(), now(), SAM, 422),
        ("old", add, now() - 4 * day, MIRA, 200),
    ] {
        let entry =
            fleet.log.next("mira".parse().unwrap(), Millis(at), body).sign(&[&key(PEOPLE, signer)]).unwrap();
        assert_eq!(fleet.send(&entry, None).await.status, status, "{what}");
    }
}

#[tokio::test]
async fn a_new_order_lacks_its_parts_only_if_an_owner_sends_it_for_somebody_else() {
    let world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    fleet.append(add_person("sam", SAM, Role::Operator, "")).await;
    let sam = Client::stranger(&world.authority).logged_in(&world.url, PEOPLE, SAM).await;
    let steps = vec![Step::StopUpgrade { cluster: Some("main".parse().unwrap()) }];
    let order = Order::new(Selector::all(), Millis(now() + 86_400_000), steps);
    let order = Body::Order(Box::new(Order { parts: Some(Digest([5; 32])), ..order }));
    let by_mira = fleet.sign(order.clone());
    let by_sam = fleet.log.next("sam".parse().unwrap(), Millis(now()), order);
    let by_sam = by_sam.sign(&[&key(PEOPLE, SAM)]).unwrap();
    for (what, sender, entry) in [
        ("an owner's own", &fleet.mira, &by_mira),
        ("an operator's own", &sam, &by_sam),
        ("an owner's, sent by an operator", &sam, &by_mira),
    ] {
        let got = sender.post(fleet.path("log"), request(entry, None)).await;
        assert!(got.text().contains("parts are missing"), "{what}: {}", got.text());
    }
    fleet.append_signed(&by_sam, None).await;
}

#[tokio::test]
async fn only_an_owner_sends_an_old_entry_of_a_key_that_has_expired() {
    let world = World::new().await;
    let (start, day) = (Millis(now() - 4 * 86_400_000), 86_400_000);
    let mut fleet =
        FakeFleet::create_at(start, Client::stranger(&world.authority), &world.url, world.key).await;
    let old = |fleet: &FakeFleet, body: Body, signer: u8| {
        fleet.log.next("mira".parse().unwrap(), start, body).sign(&[&key(PEOPLE, signer)]).unwrap()
    };
    let expired = NewKey { key: public(PEOPLE, 9), class: KeyClass::Cli, expires_ms: Some(start.plus(day)) };
    let add_key = Body::People(Change::KeyAdd { admin: "mira".parse().unwrap(), key: expired });
    for body in [add_key, add_person("sam", SAM, Role::Viewer, "")] {
        let entry = old(&fleet, body, MIRA);
        fleet.append_signed(&entry, None).await;
    }
    let entry = old(&fleet, add_person("eve", 8, Role::Owner, ""), 9);
    let sam = Client::stranger(&world.authority).logged_in(&world.url, PEOPLE, SAM).await;
    let got = sam.post(fleet.path("log"), request(&entry, None)).await;
    assert!(got.text().contains("has expired since"), "{}", got.text());
    fleet.append_signed(&entry, None).await;
}

#[tokio::test]
async fn a_waiting_entry_collects_signatures_and_survives_other_entries() {
    let world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    fleet.append(add_person("sam", SAM, Role::Owner, "")).await;
    fleet.append(add_person("tom", 3, Role::Owner, "")).await;
    let (mut waiting, path) =
        (fleet.sign(Body::People(Change::Policy { owners_needed: 3 })), fleet.path("pending"));
    let original = request(&waiting, None);
    assert_eq!(fleet.send(&waiting, None).await.code(), "fleet_entry");
    assert_eq!(fleet.mira.post(&path, original.clone()).await.status, 200);
    fleet.site(1, "lyon", "south").await;

    let sam = Client::log_in(&world, PEOPLE, SAM).await;
    assert_eq!(sam.delete(format!("{path}/{}", waiting.digest())).await.code(), "role");
    waiting.approve(&key(PEOPLE, SAM));
    assert_eq!(sam.post(&path, request(&waiting, None)).await.status, 200);
    let stored: FleetPendingView = fleet.mira.post(&path, original).await.read();
    let stored = Envelope::parse(stored.entry.as_bytes()).unwrap();
    let mut approval = fleet.log.approval(&stored, "tom".parse().unwrap(), Millis(now())).unwrap();
    approval.approve(&key(PEOPLE, 3));
    fleet.append_signed(&approval, None).await;
    assert_eq!(sam.get(&path).await.json(), json!([]));
}

#[tokio::test]
async fn a_stranger_gets_neither_the_org_nor_the_log_of_a_fleet() {
    let world = World::new().await;
    world.site(3, "mill", "bolt").await;
    let other = Client::log_in(&world, 3, OLGA).await;
    let got = other.post("/v1/fleets", json!({ "org": "bolt", "entry": founding() }).to_string()).await;
    assert_eq!(got.code(), "registration");

    let mut fleet = fleet_at(&world).await;
    let intruder = fleet.joined(2, "intruder", "south");
    assert_eq!(world.register(&intruder, "acme").await.code(), "registration");
    assert_eq!(world.register(&intruder, "loot").await.status, 201);
    let _intruder = FakeAgent::start(&intruder, 101, &world.url).up().await;
    let outcome = Client::log_in(&world, 2, OLGA)
        .await
        .submit("intruder", intruder.sign("olga", intruder.label("r1"), OLGA), "50s")
        .await;
    assert_eq!(outcome.state, IntentState::Done);
    let lyon = fleet.site(1, "lyon", "south").await;
    let _lyon = FakeAgent::start(&lyon, 101, &world.url).up().await;
    fleet.append(add_person("sam", SAM, Role::Viewer, "")).await;
    fleet.confirmed_by(&lyon).await;
    assert_eq!(intruder.lock().fleet_want().unwrap().people, None);
    assert_eq!(
        Client::log_in(&world, 1, OLGA).await.get("/v1/orgs").await.json(),
        json!([]),
        "a site's owner joins no org"
    );
    let charter = String::from_utf8(lyon.lock().charter().to_vec()).unwrap();
    let got = fleet.mira.post(fleet.path("sites"), json!({ "charters": [charter] }).to_string()).await;
    assert_eq!(got.code(), "registration", "a charter alone registers no site that people founded");

    let viewer = Client::log_in(&world, PEOPLE, SAM).await;
    for route in ROUTES.iter().filter(|route| route.path.contains("{fleet}")) {
        let ask = async |client: &Client, name: &str| {
            let path = route.path.replace("{fleet}", name).replace("{digest}", &"A".repeat(43));
            client.ask(route.method.to_uppercase().parse().unwrap(), &path, "".into()).await
        };
        let (theirs, nobodys) = (ask(&other, "shops").await, ask(&other, "ships").await);
        assert_eq!((theirs.status.as_u16(), theirs.text().replace("shops", "ships")), (404, nobodys.text()));
        assert_eq!(
            ask(&viewer, "shops").await.status == 403,
            route.who != Who::Fleet(Role::Viewer),
            "{route:?}"
        );
    }
}

#[tokio::test]
async fn reports_proofs_parts_and_metrics_show_only_ones_own_sites() {
    let world = World::new().await;
    world.site(3, "mill", "bolt").await;
    let mut fleet = fleet_at(&world).await;
    let sites = [fleet.site(1, "lyon", "south").await, fleet.site(2, "lille", "north").await];
    fleet.append(add_person("sam", SAM, Role::Owner, "region=south")).await;
    let (entry, parts, _) = fleet.rollout(&sites[0], &sites[1]);
    fleet.append_signed(&entry, Some(&parts)).await;
    let _agents = sites.each_ref().map(|site| FakeAgent::start(site, 101, &world.url));
    for site in &sites {
        fleet.confirmed_by(site).await;
    }
    let sam = Client::log_in(&world, PEOPLE, SAM).await;
    for (client, expected) in [(&fleet.mira, (2, 2, 200)), (&sam, (1, 1, 404))] {
        let reports: FleetReportsView = client.get(fleet.path("reports")).await.read();
        let both = json!({ "sites": [sites[0].id(), sites[1].id()] }).to_string();
        let proofs: Vec<FleetProofView> = client.post(fleet.path("proofs"), both).await.read();
        let status = client.get(fleet.path(&format!("parts/{}", parts.root()))).await.status.as_u16();
        assert_eq!((reports.sites.len(), proofs.len(), status), expected);
    }

    let compressed = fleet.mira.with("accept-encoding", "gzip").get(fleet.path("reports")).await.body;
    let reports: FleetReportsView =
        serde_json::from_reader(flate2::read::GzDecoder::new(&compressed[..])).unwrap();
    assert_eq!(reports.sites.len(), 2);

    let new_token =
        async || fleet.mira.post("/v1/orgs/acme/metrics-token", "").await.read::<MetricsTokenView>().token;
    let prometheus =
        Client::stranger(&world.authority).with("authorization", &format!("Bearer {}", new_token().await));
    let text = prometheus.get("/v1/metrics").await.text();
    let count = |name: &str, end: &str| {
        text.lines().filter(|line| line.starts_with(name) && line.ends_with(end)).count()
    };
    assert_eq!(
        [count("qb_fleet_site_connected{", " 1"), count("qb_fleet_entries_behind{", " 0")],
        [2, 2],
        "{text}"
    );
    assert!(!text.contains("mill"), "{text}");
    assert_eq!(prometheus.get("/v1/sites").await.status, 401);
    new_token().await;
    assert_eq!(prometheus.get("/v1/metrics").await.status, 401);
}

#[tokio::test]
async fn a_removed_person_is_out_at_a_dark_site_and_their_queued_intent_comes_too_late() {
    let world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    fleet.append(add_person("sam", SAM, Role::Operator, "")).await;
    let lyon = fleet.site(1, "lyon", "south").await;
    let (agent, sam) = (FakeAgent::start(&lyon, 101, &world.url), Client::log_in(&world, PEOPLE, SAM).await);
    eventually("sam sees lyon", || async { (sam.get("/v1/sites/lyon").await.status == 200).then_some(()) })
        .await;
    drop(agent);
    eventually("lyon is dark", || async {
        sam.get(fleet.path("reports")).await.json()["sites"][0]["disconnected_ms"].as_u64()
    })
    .await;
    let intent = lyon.intent("fleet-sam", lyon.label("stolen")).sign(&[&key(PEOPLE, SAM)]).unwrap();
    sam.submit("lyon", intent.to_bytes(), "0s").await;

    fleet.append(remove_sam()).await;
    assert_eq!(sam.get("/v1/sites/lyon").await.status, 401);
    let agent = FakeAgent::start(&lyon, 101, &world.url).up().await;
    eventually("the intent is delivered", || async { (agent.took() > 0).then_some(()) }).await;
    fleet.confirmed_by(&lyon).await;
    assert!(lyon.lock().node(&lyon.node(101)).unwrap().labels.is_empty());
}

#[tokio::test]
async fn a_full_log_takes_a_removal_and_the_operator_removes_a_fleet() {
    let relay = Program::with("signup = \"open\"").await;
    let mut fleet = FakeFleet::create(relay.stranger.at(&relay.listen), &relay.url, relay.key).await;
    relay.fails("org remove acme", "still has the fleet").await;
    relay.ok(&format!("org remove-key acme {}", public(PEOPLE, MIRA))).await;
    fleet.append(add_person("sam", SAM, Role::Operator, "")).await;
    let (lyon, nice) = (fleet.site(1, "lyon", "south").await, fleet.site(2, "nice", "south").await);
    relay.configure("[quota]\nfleet_mib = 0");
    relay.ok("reload").await;
    let (entry, parts, _) = fleet.rollout(&lyon, &nice);
    assert_eq!(fleet.send(&entry, Some(&parts)).await.code(), "busy");
    fleet.append(remove_sam()).await;
    assert_eq!(fleet.mira.get("/v1/fleets").await.json()[0]["quota_used"], 100);
    relay.configure("[quota]\nfleet_mib = 1");
    relay.ok("reload").await;
    assert_eq!(fleet.mira.get("/v1/fleets").await.json()[0]["quota_used"], 0);
    let (entry, parts, _) = fleet.rollout(&lyon, &nice);
    fleet.append_signed(&entry, Some(&parts)).await;

    assert_eq!(relay.json("fleet list").await[0]["entries"], 6);
    relay.fails(&format!("fleet remove {}", fleet.log.id()), "still has sites").await;
    relay.ok(&format!("fleet remove --force {}", fleet.log.id())).await;
    assert_eq!(relay.json("fleet list").await, json!([]));
    assert_eq!(relay.json("site list").await.as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_site_that_has_not_started_is_registered_and_readable_only_while_it_is_listed() {
    let world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    fleet.append(add_person("sam", SAM, Role::Owner, "region=south")).await;
    let bootstrap = Bootstrap { hosts: Vec::new(), join: fleet.log.join(Vec::new(), FleetLimits::default()) };
    let relay = CharterRelay { url: world.url.clone(), key: world.key };
    let charter = bootstrap.charter("metz".parse().unwrap(), relay, &key(1, 90), Millis(now())).unwrap();
    let (site, body) =
        (charter.site_id(), json!({ "charters": [String::from_utf8_lossy(charter.envelope())] }));
    assert_eq!(fleet.mira.post(fleet.path("sites"), body.to_string()).await.code(), "registration");

    let listed = ListedSite { site, name: "metz".parse().unwrap(), labels: Vec::new() };
    fleet.append(Body::Sites { set: vec![listed], remove: Vec::new() }).await;
    for _ in 0..2 {
        assert_eq!(fleet.mira.post(fleet.path("sites"), body.to_string()).await.status, 200);
    }
    assert_eq!(fleet.mira.get(format!("/enroll/{site}")).await.status, 200);
    assert_eq!(Client::log_in(&world, PEOPLE, SAM).await.get(format!("/enroll/{site}")).await.status, 404);

    fleet.append(Body::Sites { set: Vec::new(), remove: vec![site] }).await;
    assert_eq!(fleet.mira.get("/v1/orgs").await.json()[0]["sites"], json!([]));
}

#[tokio::test]
async fn a_person_who_is_removed_from_the_fleet_no_longer_acts_for_its_org() {
    let world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    fleet.append(add_person("sam", SAM, Role::Operator, "")).await;
    let sam = Client::log_in(&world, PEOPLE, SAM).await;
    let invitation = fleet.mira.post("/v1/orgs/acme/invitations", r#"{"role":"owner"}"#).await.json();
    let token = invitation["link"].as_str().unwrap().split('#').nth(1);
    sam.post("/v1/invitations", json!({ "token": token, "key": public(PEOPLE, SAM) }).to_string()).await;
    let made: MetricsTokenView = sam.post("/v1/orgs/acme/metrics-token", "").await.read();
    let prometheus =
        Client::stranger(&world.authority).with("authorization", &format!("Bearer {}", made.token));
    assert_eq!(prometheus.get("/v1/metrics").await.status, 200);
    fleet.append(remove_sam()).await;
    assert_eq!(prometheus.get("/v1/metrics").await.status, 401);
}
