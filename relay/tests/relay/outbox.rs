//! Intents on their way: offline, expiry, restart, standby.

use std::sync::atomic::Ordering;

use qb_model::Millis;
use qb_model::action::Action;
use qb_model::statement::{Receipt, Statement as _};
use qb_portal::view::{IntentState, IntentView};

use crate::agent::FakeAgent;
use crate::client::{Client, eventually};
use crate::site::{FakeSite, OLGA, key, now, public};
use crate::world::{World, timing};

async fn shown(client: &Client, digest: qb_model::Digest) -> IntentView {
    client.get(format!("/v1/sites/plant/intents/{digest}")).await.read()
}

async fn settled(client: &Client, digest: qb_model::Digest) -> IntentView {
    eventually("a receipt", || async {
        let view = shown(client, digest).await;
        (!matches!(view.state, IntentState::Unknown | IntentState::Held)).then_some(view)
    })
    .await
}

#[tokio::test]
async fn an_intent_for_a_dark_site_waits_and_is_applied_once() {
    let mut world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let view = olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "0s").await;
    assert_eq!(view.state, IntentState::Held);
    assert!(view.detail.as_ref().unwrap().starts_with("queued 0 s ago, expires in"), "{view:?}");
    assert_eq!(view.waiting_on.as_ref().unwrap().code, "relay.link");
    // The outbox outlives the relay.
    world.restart().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(shown(&olga, view.digest).await.state, IntentState::Held);
    let before = site.lock().chain_head().0;
    let gateway = FakeAgent::start(&site, 101, &world.url).up().await;
    let standby = FakeAgent::start(&site, 102, &world.url).up().await;
    assert_eq!(settled(&olga, view.digest).await.state, IntentState::Done);
    assert_eq!(site.lock().chain_head().0, before + 1);
    // However often it is handed over, it has one effect; with a receipt it is handed over no more.
    let took = gateway.took() + standby.took();
    world.restart().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(shown(&olga, view.digest).await.state, IntentState::Done);
    assert_eq!(gateway.took() + standby.took(), took);
}

#[tokio::test]
async fn an_intent_that_expires_in_the_outbox_says_so() {
    let world = World::without_redelivery().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let mut intent = site.intent("olga", site.label("r1"));
    (intent.issued_ms, intent.expires_ms) = (Millis(now() - 1_000), Millis(now() + 3_000));
    let envelope = intent.sign(&[&key(1, OLGA)]).unwrap().to_bytes();
    let view = olga.submit("plant", envelope, "0s").await;
    assert_eq!(view.state, IntentState::Held);
    let view = eventually("expiry", || async {
        let view = shown(&olga, view.digest).await;
        view.reason.is_some().then_some(view)
    })
    .await;
    assert_eq!((view.state, view.reason.as_deref()), (IntentState::Unknown, Some("relay_expired")));
    assert!(view.detail.unwrap().contains("before it was delivered"));
    let agent = FakeAgent::start(&site, 101, &world.url).up().await;
    // A later intent overtakes what is dead.
    let alive = olga.submit("plant", site.sign("olga", site.label("r2"), OLGA), "10s").await;
    assert_eq!(alive.state, IntentState::Done);
    assert_eq!(agent.took(), 1);
}

#[tokio::test]
async fn a_gateway_that_withholds_is_passed_by() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let silent = FakeAgent::with(&site, (101, 1), &world.url, world.key, false).up().await;
    let standby = FakeAgent::start(&site, 102, &world.url).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let before = site.lock().chain_head().0;
    let view = olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "10s").await;
    assert_eq!(view.state, IntentState::Done, "{view:?}");
    assert!(view.detail.unwrap().contains("receipt signed by host-102"));
    assert!(silent.took() >= 1 && standby.took() >= 1);
    assert_eq!(site.lock().chain_head().0, before + 1);
}

#[tokio::test]
async fn two_receipts_that_differ_raise_the_alarm() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let agent = FakeAgent::start(&site, 101, &world.url).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let view = olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "10s").await;
    let other = agent.door.receipt(view.digest, qb_model::outcome::Outcome::Pending { have: 1, need: 2 }, 77);
    assert!(agent.link.receipt(other));
    eventually("split view", || async {
        olga.get("/v1/sites/plant/alerts").await.text().contains("split-view").then_some(())
    })
    .await;
    assert_eq!(shown(&olga, view.digest).await.state, IntentState::Done);
}

#[tokio::test]
async fn an_intent_that_waits_for_signatures_is_asked_for_when_its_gateway_is_gone() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let gateway = FakeAgent::with(&site, (101, 1), &world.url, world.key, false).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let view = olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "0s").await;
    let waits = qb_model::outcome::Outcome::Pending { have: 1, need: 2 };
    assert!(gateway.link.receipt(gateway.door.receipt(view.digest, waits, 7)));
    assert_eq!(settled(&olga, view.digest).await.state, IntentState::Pending);
    // What it would have signed when the intent came into force is lost with it.
    drop(gateway);
    let _other = FakeAgent::start(&site, 102, &world.url).up().await;
    eventually("the last word", || async {
        (shown(&olga, view.digest).await.state == IntentState::Done).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_cancellation_that_arrives_first_wins() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let order = olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "0s").await;
    let cancel = site.sign("olga", Action::IntentCancel { intent: order.digest }, OLGA);
    // Over another door of the site.
    site.judge(cancel).unwrap();
    let _agent = FakeAgent::start(&site, 101, &world.url).up().await;
    let view = settled(&olga, order.digest).await;
    assert_eq!((view.state, view.reason.as_deref()), (IntentState::Rejected, Some("cancelled")));
}

#[tokio::test]
async fn an_intent_for_another_site_is_refused_at_the_door() {
    let world = World::new().await;
    let plant = world.site(1, "plant", "acme").await;
    let other: std::sync::Arc<FakeSite> = world.site(2, "mill", "bolt").await;
    let agent = FakeAgent::start(&plant, 101, &world.url).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let mut intent = plant.intent("olga", plant.label("r1"));
    intent.site = other.id();
    let envelope = intent.sign(&[&key(1, OLGA)]).unwrap().to_bytes();
    let got = olga.post("/v1/sites/plant/intents", envelope).await;
    assert_eq!((got.status.as_u16(), got.code().as_str()), (422, "wrong_site"));
    assert_eq!(agent.door.took.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn what_is_in_force_and_goes_on_is_not_done() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let _agent = FakeAgent::start(&site, 101, &world.url).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let mint = Action::TokenMint {
        token: public(1, 90),
        uses: 1,
        expires_ms: Millis(now() + 3_600_000),
        host: None,
        addresses: vec![],
        labels: vec![],
    };
    let view = olga.submit("plant", site.sign("olga", mint, OLGA), "10s").await;
    assert_eq!(view.state, IntentState::Doing, "{view:?}");
    // Whoever follows the restore of a store would end at once if its order were its end.
    let restore = Action::ClusterRestore {
        cluster: "blue".parse().unwrap(),
        node: site.node(101),
        backup: qb_model::Digest([1; 32]),
        others: vec![],
    };
    assert!(restore.goes_on() && !site.label("r1").goes_on());
}

#[tokio::test]
async fn a_receipt_in_the_name_of_the_links_own_node_needs_its_signature() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let view = olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "0s").await;
    let outcome = qb_model::outcome::Outcome::Pending { have: 1, need: 2 };
    for (number, is_unsigned) in [(101, true), (102, false)] {
        let agent = FakeAgent::with(&site, (number, 1), &world.url, world.key, false).up().await;
        let mut forged = agent.door.receipt(view.digest, outcome.clone(), 7);
        if is_unsigned {
            forged.sig.0[0] ^= 1;
        } else {
            forged =
                Receipt { node: site.node(101), ..forged.open().unwrap().into_value() }.sign(&key(1, number));
        }
        assert!(agent.link.receipt(forged));
        let why = agent.down().await;
        assert!(why.contains(if is_unsigned { "signature is not valid" } else { "another key" }), "{why}");
        assert_eq!(shown(&olga, view.digest).await.receipt, None);
    }
}

#[tokio::test]
async fn more_intents_than_are_delivered_at_a_time_follow_without_receipts_or_timers() {
    let standby_after = std::time::Duration::from_secs(3_600);
    let world = World::with(qb_relay::Timing { standby_after, refresh: standby_after, ..timing() }).await;
    let site = world.site(1, "plant", "acme").await;
    let (olga, count) = (Client::log_in(&world, 1, OLGA).await, 6 * qb_relay::limits::HANDING);
    for number in 0..count {
        olga.submit("plant", site.sign("olga", site.label(&format!("r{number}")), OLGA), "0s").await;
    }
    let silent = FakeAgent::with(&site, (101, 1), &world.url, world.key, false).up().await;
    eventually("all are delivered", || async { (silent.took() == count).then_some(()) }).await;
}
