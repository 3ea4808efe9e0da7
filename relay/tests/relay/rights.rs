//! A key's rights come from the newest trust log of the site concerned, never from an older log or from another site.

use qb_model::PublicKey;
use qb_model::action::{Action, KeyClass, NewKey, RevokeReason, Role};
use qb_relay::Registration;

use crate::agent::FakeAgent;
use crate::client::{Client, Got, eventually};
use crate::site::{FakeSite, OLGA, VERA, public};
use crate::world::World;

const OTTO: u8 = 3;

fn add_owner(site: &FakeSite, admin: &str, key: PublicKey, class: KeyClass) {
    let keys = vec![NewKey { key, class, expires_ms: None }];
    site.must(Action::AdminAdd {
        admin: admin.parse().unwrap(),
        name: admin.into(),
        role: Role::Owner,
        keys,
    });
}

async fn present(world: &World, registration: &Registration) -> Got {
    Client::stranger(&world.authority).post("/v1/register", serde_json::to_vec(registration).unwrap()).await
}

#[tokio::test]
async fn a_removed_founder_can_neither_move_the_site_nor_act_for_its_org() {
    let world = World::new().await;
    let plant = world.site(1, "plant", "acme").await;
    // Another site keeps the founder's key able to log in.
    let mill = FakeSite::founded(2, "mill", &world.url, world.key);
    add_owner(&mill, "founder", public(1, OLGA), KeyClass::Cli);
    assert_eq!(world.register(&mill, "bolt").await.status, 201);
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(olga.delete("/v1/orgs/acme/invitations").await.status, 204);

    add_owner(&plant, "otto", public(1, OTTO), KeyClass::Cli);
    let removal = Action::AdminRemove { admin: "olga".parse().unwrap(), reason: RevokeReason::Retired };
    plant.judge(plant.sign("otto", removal, OTTO)).unwrap();
    let _agent = FakeAgent::start(&plant, 101, &world.url).up().await;
    eventually("the relay learns of the removal", || async {
        (olga.get("/v1/sites/plant").await.status == 404).then_some(())
    })
    .await;

    let mut from_charter = plant.forked().registration("loot");
    from_charter.trust.clear();
    let got = present(&world, &from_charter).await;
    assert!(got.status == 422 && got.text().contains("current admin"), "{}", got.text());
    assert_eq!(olga.delete("/v1/orgs/acme/invitations").await.status, 403);
    assert_eq!(olga.delete("/v1/register/plant").await.status, 404);
}

#[tokio::test]
async fn an_earlier_registration_does_not_move_a_site_back() {
    let world = World::new().await;
    let plant = FakeSite::founded(1, "plant", &world.url, world.key);
    let mut sent = Vec::new();
    for org in ["acme", "bolt"] {
        let mut registration = plant.registration(org);
        plant.judge(registration.intent.clone().into_bytes()).unwrap();
        registration.trust = plant.lock().trust().log().to_vec();
        assert_eq!(present(&world, &registration).await.status, 201);
        sent.push(registration);
    }
    sent[0].trust = plant.lock().trust().log().to_vec();
    let got = present(&world, &sent[0]).await;
    assert!(got.status == 422 && got.text().contains("later registration"), "{}", got.text());
    assert_eq!(present(&world, &sent[1]).await.status, 201, "the current one can be repeated");
}

#[tokio::test]
async fn what_another_org_says_about_a_key_neither_locks_it_out_nor_promotes_it() {
    let world = World::new().await;
    let mut sites =
        [(1, "plant"), (2, "mill")].map(|(base, name)| FakeSite::founded(base, name, &world.url, world.key));
    // The relay finds sites in the order of their ids.
    sites.sort_by_key(|site| site.id());
    let [other, own] = sites;
    add_owner(&other, "wrong-class", public(own.base, OLGA), KeyClass::Hardware);
    add_owner(&other, "wrong-role", public(own.base, VERA), KeyClass::Cli);
    assert_eq!(world.register(&other, "bolt").await.status, 201);
    assert_eq!(world.register(&own, "acme").await.status, 201);
    let _agent = FakeAgent::start(&own, 101, &world.url).up().await;

    let downloads = format!("/v1/sites/{}/downloads", own.name);
    let (olga, vera) =
        (Client::log_in(&world, own.base, OLGA).await, Client::log_in(&world, own.base, VERA).await);
    assert_eq!(olga.post(&downloads, "").await.code(), "bad_field");
    assert_eq!(vera.post(&downloads, "").await.code(), "role");
    // A link is up before the relay has verified its roster.
    eventually("the tunnel opens", || async { vera.tunnel(own.name.as_str()).await.ok() }).await;
}

#[tokio::test]
async fn an_owners_browser_key_removes_no_site_even_as_a_key_of_the_org() {
    let world = World::new().await;
    let plant = FakeSite::founded(1, "plant", &world.url, world.key);
    add_owner(&plant, "otto", public(1, OTTO), KeyClass::Browser);
    assert_eq!(world.register(&plant, "acme").await.status, 201);
    let (olga, browser) = (Client::log_in(&world, 1, OLGA).await, Client::log_in(&world, 1, OTTO).await);
    assert_eq!(browser.delete("/v1/register/plant").await.code(), "key_class");

    let invitation = olga.post("/v1/orgs/acme/invitations", r#"{"role":"owner"}"#).await.json();
    let token = invitation["link"].as_str().unwrap().split('#').nth(1).unwrap();
    let join = serde_json::json!({ "token": token, "key": public(1, OTTO) });
    assert_eq!(browser.post("/v1/invitations", join.to_string()).await.status, 200);
    assert_eq!(browser.delete("/v1/register/plant").await.code(), "key_class");
    assert_eq!(olga.delete("/v1/register/plant").await.status, 204);
}

#[tokio::test]
async fn a_member_cannot_suspend_an_owner_by_listing_the_key_in_a_site() {
    let world = World::new().await;
    world.site(1, "plant", "acme").await;
    let owner = Client::log_in(&world, 1, OLGA).await;
    let invitation = owner.post("/v1/orgs/acme/invitations", r#"{"role":"member"}"#).await.json();
    let token = invitation["link"].as_str().unwrap().split('#').nth(1).unwrap();
    let join = serde_json::json!({ "token": token, "key": public(2, OLGA) });
    assert_eq!(
        Client::stranger(&world.authority).post("/v1/invitations", join.to_string()).await.status,
        200
    );

    let mill = FakeSite::founded(2, "mill", &world.url, world.key);
    add_owner(&mill, "victim", public(1, OLGA), KeyClass::Browser);
    assert_eq!(world.register(&mill, "acme").await.status, 201);
    // Afterwards only the member's site lists the owner's key.
    assert_eq!(owner.delete("/v1/register/plant").await.status, 204);
    let owner = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(owner.delete("/v1/orgs/acme/invitations").await.status, 204);
    assert_eq!(owner.delete("/v1/register/mill").await.status, 204);
}

#[tokio::test]
async fn an_owner_whose_removal_waits_moves_no_site_not_even_through_a_new_admin() {
    let world = World::new().await;
    let plant = FakeSite::founded(1, "plant", &world.url, world.key);
    add_owner(&plant, "otto", public(1, OTTO), KeyClass::Cli);
    assert_eq!(world.register(&plant, "acme").await.status, 201);
    let removal = Action::AdminRemove { admin: "olga".parse().unwrap(), reason: RevokeReason::Compromised };
    Client::log_in(&world, 1, OTTO).await.submit("plant", plant.sign("otto", removal, OTTO), "0s").await;
    let direct = world.register(&plant, "loot").await;
    assert!(direct.status.is_client_error(), "{}", direct.text());

    add_owner(&plant, "friend", public(1, 4), KeyClass::Cli);
    let action = Action::RelayRegister { org: "loot".parse().unwrap(), key: world.key };
    let intent = String::from_utf8(plant.sign("friend", action, 4)).unwrap();
    let indirect = present(&world, &Registration { intent, ..plant.registration("loot") }).await;
    assert_eq!(indirect.text(), direct.text());
}
