//! Many companies at one relay: how they come, what the operator sees of them, and how they go.

use http_body_util::BodyExt as _;
use qb_portal::access::Route;
use qb_portal::router::ROUTES;
use serde_json::json;

use crate::client::{Got, soon};
use crate::program::Program;
use crate::site::{OLGA, VERA, public};

async fn invite(relay: &Program, org: &str) -> String {
    relay.json(&format!("invitation create {org}")).await["token"].as_str().unwrap().to_owned()
}

async fn accept(relay: &Program, token: &str, base: u8) -> Got {
    relay
        .stranger
        .post("/v1/invitations", json!({ "token": token, "key": public(base, OLGA) }).to_string())
        .await
}

#[tokio::test]
async fn an_invitation_lets_one_key_into_one_org() {
    let mut relay = Program::on(None).started("").await;
    let (plant, mill) = (relay.found(1, "plant"), relay.found(2, "mill"));
    assert_eq!(relay.register(&plant, "acme").await.status, 422);
    let token = invite(&relay, "acme").await;
    assert!(relay.ok("invitation list").await.contains("acme  in "));
    relay.kill().await;
    let files =
        ["relay.sqlite", "relay.sqlite-wal"].map(|name| std::fs::read(relay.state.join(name)).unwrap());
    assert!(!String::from_utf8_lossy(&files.concat()).contains(&token) && !relay.log().contains(&token));
    relay.start().await;

    assert_eq!(accept(&relay, "qbi_guessed", 1).await.code(), "invitation");
    for body in [json!(token), json!({ "token": token, "key": token }), json!({ &token: 1 })] {
        let got = relay.stranger.post("/v1/invitations", body.to_string()).await;
        assert!(got.status == 400 && !got.text().contains(&token), "{}", got.text());
    }
    assert_eq!(accept(&relay, &token, 1).await.json()["org"], "acme");
    assert_eq!(accept(&relay, &token, 2).await.code(), "invitation", "it is used up");
    assert_eq!(relay.register(&plant, "bolt").await.status, 422);
    assert_eq!(relay.register(&mill, "acme").await.status, 422);
    assert_eq!(relay.register(&plant, "acme").await.status, 201);
    assert!(!relay.log().contains(&token));

    let revoked = invite(&relay, "acme").await;
    relay.ok("invitation revoke acme").await;
    assert_eq!(accept(&relay, &revoked, 2).await.code(), "invitation");
    assert!(relay.ok("invitation create acme").await.contains("the existing org acme"));
}

#[tokio::test]
async fn open_sign_up_spares_invited_names_and_closed_sign_up_leaves_only_the_operator() {
    let relay = Program::with("signup = \"open\"").await;
    let (token, mill) = (invite(&relay, "acme").await, relay.found(2, "mill"));
    assert_eq!(relay.register(&mill, "acme").await.status, 422);

    relay.configure("signup = \"closed\"");
    relay.ok("reload").await;
    assert!(accept(&relay, &token, 2).await.text().contains("closed"));
    relay.fails("invitation create bolt", "closed").await;
    assert_eq!(relay.register(&mill, "bolt").await.status, 422);
    let key = public(2, OLGA);
    relay.ok(&format!("org add-key bolt {key}")).await;
    assert_eq!(relay.register(&mill, "bolt").await.status, 201);
    relay.ok(&format!("org remove-key bolt {key}")).await;
    assert_eq!(relay.register(&mill, "bolt").await.status, 422);
    relay.fails(&format!("org remove-key bolt {key}"), "There is no member").await;
}

#[tokio::test]
async fn the_operator_sees_load_and_trouble_and_nothing_from_inside_a_site() {
    let relay = Program::with("signup = \"open\"").await;
    let (plant, mill) = (relay.site(1, "plant", "acme").await, relay.site(2, "mill", "bolt").await);
    let _agent = relay.connect(&plant).await;
    let (olga, miller) = (relay.log_in(1, OLGA).await, relay.log_in(2, OLGA).await);
    assert!(olga.get("/v1/sites/plant/nodes").await.text().contains("host-101"));
    miller.submit("mill", mill.sign("olga", mill.label("top-secret"), OLGA), "0s").await;
    let _open = (olga.events("plant").await.unwrap(), olga.tunnel("plant").await.unwrap());

    let sites = relay.json("site list").await;
    let of =
        |row: &serde_json::Value, fields: &str| json!(fields.split(' ').map(|f| &row[f]).collect::<Vec<_>>());
    let fields = "org name state links waiting_intents requests";
    assert_eq!(of(&sites[0], fields), json!(["acme", "plant", "connected", 1, 0, 3]));
    assert_eq!(of(&sites[1], fields), json!(["bolt", "mill", "dark", 0, 1, 1]));
    let orgs = relay.json("org list").await;
    let fields = "name sites connected tunnels event_streams waiting_intents";
    assert_eq!(of(&orgs[0], fields), json!(["acme", 1, 1, 1, 1, 0]));
    assert_eq!(of(&orgs[1], fields), json!(["bolt", 1, 0, 0, 0, 1]));
    assert!(relay.ok("status").await.contains("warning: disconnected sites: 1"));
    for command in ["status", "org list", "site list", "session list"] {
        let shown = relay.ok(command).await + &relay.json(command).await.to_string();
        for content in ["host-101", "olga", "top-secret", olga.token()] {
            assert!(!shown.contains(content), "{command}: {shown}");
        }
    }
}

#[tokio::test]
async fn the_operator_removes_a_site_with_all_that_is_stored_of_it() {
    let mut relay = Program::on(None).started("signup = \"open\"").await;
    let (plant, mill) = (relay.site(1, "plant", "acme").await, relay.site(2, "mill", "bolt").await);
    let agent = relay.connect(&plant).await;
    let (olga, miller) = (relay.log_in(1, OLGA).await, relay.log_in(2, OLGA).await);
    olga.submit("plant", plant.sign("olga", plant.label("r1"), OLGA), "50s").await;
    miller.submit("mill", mill.sign("olga", mill.label("r1"), OLGA), "0s").await;
    let events = olga.events("plant").await.unwrap();

    let remove = format!("site remove {}", plant.id());
    relay.fails(&remove, "add --force").await;
    relay.fails("org remove acme", "still has sites").await;
    relay.ok(&format!("{remove} --force")).await;
    relay.logged("the site was removed from this relay").await;
    drop(agent);
    assert!(soon("the stream ends", events.collect()).await.is_ok());
    assert_eq!(olga.get("/v1/sites").await.status, 401);
    relay.fails(&remove, "There is no site").await;
    relay.ok("org remove acme").await;
    assert_eq!(miller.get("/v1/sites/mill").await.status, 200);

    relay.kill().await;
    let db = rusqlite::Connection::open(relay.state.join("relay.sqlite")).unwrap();
    for table in ["trust", "roster", "views", "outbox", "receipts"] {
        let sql = format!("SELECT count(*) FROM {table} WHERE site = ?1");
        assert_eq!(db.query_row(&sql, [plant.id().0.0], |row| row.get::<_, i64>(0)).unwrap(), 0, "{table}");
    }
    drop(db);
    relay.start().await;
    let status = relay.json("status").await;
    assert_eq!([&status["orgs"], &status["sites"], &status["waiting_intents"]], [1, 1, 1]);
}

#[tokio::test]
async fn an_owner_removes_a_site_that_is_gone_and_may_bring_it_back() {
    let relay = Program::with("signup = \"open\"").await;
    let (plant, _mill) = (relay.site(1, "plant", "acme").await, relay.site(2, "mill", "bolt").await);
    let path = format!("/v1/register/{}", plant.id());
    assert_eq!(relay.stranger.delete(&path).await.status, 401);
    assert_eq!(relay.log_in(1, VERA).await.delete(&path).await.status, 403);
    let other = relay.log_in(2, OLGA).await;
    let theirs = other.delete(&path).await;
    assert_eq!(theirs.status, 404);

    assert_eq!(relay.log_in(1, OLGA).await.delete(&path).await.status, 204);
    assert_eq!(other.delete(&path).await.text(), theirs.text(), "the same as for a site that does not exist");
    assert_eq!(relay.metric("qb_relay_sites{state=\"dark\"}").await, 1);

    assert_eq!(relay.register(&plant, "acme").await.status, 201);
    let _agent = relay.connect(&plant).await;
    assert_eq!(relay.log_in(1, OLGA).await.delete(&path).await.code(), "connected");
}

#[tokio::test]
async fn owners_manage_their_org_members_register_and_others_see_nothing() {
    let relay = Program::with("signup = \"open\"").await;
    let _sites = (relay.site(1, "plant", "acme").await, relay.site(3, "forge", "bolt").await);
    let (owner, other) = (relay.log_in(1, OLGA).await, relay.log_in(3, OLGA).await);
    let role = |word: &str| json!({ "role": word }).to_string();
    let invite = async || {
        owner.post("/v1/orgs/acme/invitations", role("member")).await.json()["link"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let link = invite().await;
    let (page, token) = link.strip_prefix(&relay.url).unwrap().split_once('#').unwrap();
    assert!(relay.stranger.get(page).await.text().contains("qb relay org join"));
    assert_eq!(accept(&relay, token, 2).await.status, 200);
    let mill = relay.site(2, "mill", "acme").await;
    let member = relay.log_in(2, OLGA).await;

    let seen = async |client: &crate::client::Client| {
        let orgs: Vec<qb_portal::view::OrgView> = client.get("/v1/orgs").await.read();
        let sites: Vec<&str> = orgs[0].sites.iter().map(|site| site.name.as_str()).collect();
        format!("{} {} {} {sites:?}", orgs.len(), orgs[0].role.word(), orgs[0].members.len())
    };
    assert_eq!(seen(&owner).await, r#"1 owner 2 ["mill", "plant"]"#);
    assert_eq!(seen(&member).await, r#"1 member 2 ["mill"]"#);
    assert_eq!(owner.get("/v1/sites/mill").await.status, 404, "an org gives no access to a site");

    for Route { method, path, .. } in ROUTES.iter().filter(|route| route.path.contains("{org}")) {
        let ask = async |client: &crate::client::Client, org: &str| {
            let path = path.replace("{org}", org).replace("{key}", &public(1, OLGA).to_string());
            client.ask(method.to_uppercase().parse().unwrap(), &path, role("member").into()).await
        };
        assert_eq!(ask(&member, "acme").await.status, 403, "{method} {path}");
        let (theirs, nobodys) = (ask(&other, "acme").await, ask(&other, "none").await);
        assert_eq!((theirs.status.as_u16(), theirs.text().replace("acme", "none")), (404, nobodys.text()));
    }

    let [first, second] = [1, 2].map(|base| format!("/v1/orgs/acme/keys/{}", public(base, OLGA)));
    assert_eq!(owner.delete(&first).await.code(), "last_owner");
    assert_eq!(owner.post(&second, role("owner")).await.status, 204);
    let spare = invite().await;
    assert_eq!(member.delete(&first).await.status, 204);
    assert_eq!(accept(&relay, spare.split('#').nth(1).unwrap(), 1).await.code(), "invitation", "no way back");
    assert_eq!(owner.delete(format!("/v1/register/{}", mill.id())).await.status, 404);
    assert_eq!(
        member.delete("/v1/register/plant").await.status,
        204,
        "an owner of the org removes its dead site"
    );
}
