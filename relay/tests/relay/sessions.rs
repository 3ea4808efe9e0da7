//! Sessions are listed and ended: by the operator, and by the key that they belong to.

use http_body_util::BodyExt as _;
use tokio::io::AsyncReadExt as _;

use crate::client::soon;
use crate::program::Program;
use crate::site::{OLGA, VERA, public};

#[tokio::test]
async fn the_operator_ends_a_session_with_its_streams_and_tunnels() {
    let relay = Program::with("signup = \"open\"").await;
    let plant = relay.site(1, "plant", "acme").await;
    let _agent = relay.connect(&plant).await;
    let (first, second) = (relay.log_in(1, OLGA).await, relay.log_in(1, OLGA).await);
    let vera = relay.log_in(1, VERA).await;
    let (events, mut tunnel) = (first.events("plant").await.unwrap(), first.tunnel("plant").await.unwrap());
    let list = relay.json("session list").await;
    assert_eq!((list.as_array().unwrap().len(), &list[0]["orgs"][0]), (3, &"acme".into()));

    let end = format!("session end {}", list[0]["id"].as_str().unwrap());
    relay.ok(&end).await;
    for path in ["/v1/sites", "/v1/sites/plant/nodes", "/v1/sessions"] {
        assert_eq!(first.get(path).await.status, 401, "{path}");
        assert_eq!(second.get(path).await.status, 200, "{path}");
    }
    assert!(soon("the stream ends", events.collect()).await.is_ok());
    assert!(soon("the tunnel ends", tunnel.read_u8()).await.is_err());
    relay.fails(&end, "There is no session").await;

    let again = first.logged_in(&relay.url, 1, OLGA).await;
    assert_eq!(relay.json(&format!("session end {}", public(1, OLGA))).await["ended"], 2);
    assert_eq!(again.get("/v1/sites").await.status, 401);
    assert_eq!(vera.delete("/v1/login").await.status, 204);
    assert_eq!(relay.metric("qb_relay_sessions").await, 0);
}

#[tokio::test]
async fn a_key_lists_and_ends_its_own_sessions_only() {
    let relay = Program::with("signup = \"open\"").await;
    let _sites = (relay.site(1, "plant", "acme").await, relay.site(2, "mill", "bolt").await);
    let (lost, olga) = (relay.log_in(1, OLGA).await, relay.log_in(1, OLGA).await);
    let others = [relay.log_in(1, VERA).await, relay.log_in(2, OLGA).await];
    let list = olga.get("/v1/sessions").await.json();
    let current: Vec<_> = list.as_array().unwrap().iter().map(|session| session["current"] == true).collect();
    assert_eq!(current, [false, true]);
    let path = format!("/v1/sessions/{}", list[0]["id"].as_str().unwrap());
    for other in others {
        assert_eq!(other.get("/v1/sessions").await.json().as_array().unwrap().len(), 1);
        assert_eq!(other.delete(&path).await.status, 404);
    }
    assert_eq!(relay.stranger.delete(&path).await.status, 401);
    assert_eq!(lost.get("/v1/sites").await.status, 200);
    assert_eq!(olga.delete(&path).await.status, 204);
    assert_eq!(lost.get("/v1/sites").await.status, 401);
}

#[tokio::test]
async fn a_session_outlasts_a_restart_unless_it_was_ended() {
    let mut relay = Program::with("signup = \"open\"").await;
    let _plant = relay.site(1, "plant", "acme").await;
    let (olga, vera) = (relay.log_in(1, OLGA).await, relay.log_in(1, VERA).await);
    relay.ok(&format!("session end {}", public(1, VERA))).await;
    relay.kill().await;
    relay.start().await;
    assert_eq!([olga.get("/v1/sites").await.status, vera.get("/v1/sites").await.status], [200, 401]);
}

#[tokio::test]
async fn a_session_in_use_outlasts_any_number_of_short_ones() {
    let relay = Program::with("signup = \"open\"").await;
    let _plant = relay.site(1, "plant", "acme").await;
    let watching = relay.log_in(1, OLGA).await;
    for _ in 0..qb_portal::limits::SESSIONS_KEY + 2 {
        relay.log_in(1, OLGA).await;
        assert_eq!(watching.get("/v1/sites").await.status, 200);
    }
}
