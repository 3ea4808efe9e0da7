//! Revocations in the outbox, and intents that expire there.

use qb_model::Millis;
use qb_model::action::{Action, KeyClass, NewKey, RevokeReason, Role};
use qb_model::intent::Intent;
use qb_model::trust::revocation;
use qb_portal::view::{AlertView, IntentState, IntentView};

use crate::agent::FakeAgent;
use crate::client::{Client, eventually};
use crate::program::Program;
use crate::site::{FakeSite, OLGA, key, now, public};
use crate::world::World;

const OTTO: u8 = 7;

fn removal(site: &FakeSite, admin: &str) -> Intent {
    let mut intent = site
        .intent("olga", Action::AdminRemove { admin: admin.parse().unwrap(), reason: RevokeReason::Retired });
    revocation::prepare(&mut intent, site.lock().trust());
    intent
}

fn signed(intent: &Intent) -> Vec<u8> {
    intent.sign(&[&key(1, OLGA)]).unwrap().to_bytes()
}

async fn undelivered(client: &Client) -> Vec<AlertView> {
    let all: Vec<AlertView> = client.get("/v1/sites/plant/alerts").await.read();
    all.into_iter().filter(|alert| alert.rule == "intent-undelivered").collect()
}

async fn outcome(client: &Client, sent: &IntentView) -> IntentView {
    eventually("an outcome", || async {
        let view: IntentView = client.get(format!("/v1/sites/plant/intents/{}", sent.digest)).await.read();
        (view.state == IntentState::Done || view.reason.is_some()).then_some(view)
    })
    .await
}

#[tokio::test]
async fn a_removal_is_applied_before_everything_that_waited() {
    let mut world = World::new().await;
    let site = FakeSite::founded(1, "plant", &world.url, world.key);
    let keys = vec![NewKey { key: public(1, OTTO), class: KeyClass::Cli, expires_ms: None }];
    site.must(Action::AdminAdd {
        admin: "otto".parse().unwrap(),
        name: "Otto".into(),
        role: Role::Owner,
        keys,
    });
    assert_eq!(world.register(&site, "acme").await.status, 201);
    let olga = Client::log_in(&world, 1, OLGA).await;
    let remove_otto = removal(&site, "otto");
    for action in [
        site.label("otto"),
        removal(&site, "vera").action,
        Action::IntentCancel { intent: remove_otto.digest() },
    ] {
        olga.submit("plant", site.sign("otto", action, OTTO), "0s").await;
    }
    let label = olga.submit("plant", site.sign("olga", site.label("olga"), OLGA), "0s").await;
    let removed = olga.submit("plant", signed(&remove_otto), "0s").await;
    let otto = Client::log_in(&world, 1, OTTO).await;
    assert_eq!(otto.delete("/v1/register/plant").await.code(), "revocation_waits");
    world.restart().await;
    let (olga, before) = (Client::log_in(&world, 1, OLGA).await, site.lock().chain_head().0);
    let _gateway = FakeAgent::start(&site, 101, &world.url).up().await;
    assert_eq!(outcome(&olga, &removed).await.index, Some(before + 1));
    assert_eq!(outcome(&olga, &label).await.index, Some(before + 2));
    assert_eq!(site.lock().chain_head().0, before + 2);
}

#[tokio::test]
async fn the_author_can_withdraw_a_waiting_removal() {
    let world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let sent = olga.submit("plant", signed(&removal(&site, "vera")), "0s").await;
    olga.submit("plant", site.sign("olga", Action::IntentCancel { intent: sent.digest }, OLGA), "0s").await;
    let _gateway = FakeAgent::start(&site, 101, &world.url).up().await;
    assert_eq!(outcome(&olga, &sent).await.reason.as_deref(), Some("cancelled"));
}

#[tokio::test]
async fn expired_intents_are_alerts_until_their_change_is_made() {
    let mut world = World::new().await;
    let site = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    for intent in [site.intent("olga", site.label("r1")), removal(&site, "vera")] {
        olga.submit("plant", signed(&Intent { expires_ms: Millis(now() + 3_000), ..intent }), "0s").await;
    }
    world.restart().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let are = async |expected: &[&str]| {
        let found = undelivered(&olga).await;
        found.iter().map(|alert| alert.severity.as_str()).eq(expected.iter().copied()).then_some(())
    };
    eventually("two alerts", || are(&["critical", "warning"])).await;
    let _gateway = FakeAgent::start(&site, 101, &world.url).up().await;
    eventually("the removal is delivered", || are(&["warning"])).await;
    assert_eq!(site.lock().trust().admins().len(), 1);
    olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "10s").await;
    assert!(undelivered(&olga).await.is_empty());
}

#[tokio::test]
async fn a_full_outbox_has_limited_room_for_revocations() {
    let relay = Program::with("signup = \"open\"\n[quota]\nwaiting_intents = 1").await;
    let site = relay.site(1, "plant", "acme").await;
    let olga = relay.log_in(1, OLGA).await;
    olga.submit("plant", site.sign("olga", site.label("r1"), OLGA), "0s").await;
    for number in 1..=17 {
        let got = olga.post("/v1/sites/plant/intents?wait=0s", signed(&removal(&site, "vera"))).await;
        assert_eq!(got.status.is_success(), number <= 16, "{number}: {}", got.text());
    }
}
