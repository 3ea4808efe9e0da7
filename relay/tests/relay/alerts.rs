//! The relay says that a site is dark, on a channel whose secret the site has sealed to it.

use std::time::Duration;

use axum::http::HeaderMap;
use qb_portal::view::ChannelView;
use qb_relay::Timing;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::agent::FakeAgent;
use crate::client::{Client, eventually, soon};
use crate::site::OLGA;
use crate::world::{World, timing};

/// The address of a webhook, and what it gets.
pub(crate) async fn webhook() -> (String, mpsc::Receiver<Value>) {
    let (listener, (tell, told)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), mpsc::channel(16));
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let receive = async move |headers: HeaderMap, body: String| {
        assert!(headers.contains_key("x-qb-signature"), "the relay has opened the secret");
        tell.try_send(serde_json::from_str(&body).unwrap()).unwrap();
    };
    let router = axum::Router::new().route("/hook", axum::routing::post(receive));
    tokio::spawn(qb_portal::serve(listener, router, std::future::pending()));
    (url, told)
}

#[tokio::test]
async fn a_dark_site_is_told_once_also_across_a_restart_and_so_is_its_return() {
    let mut world = World::with(Timing { dark: Duration::from_millis(300), ..timing() }).await;
    world.service.alert_networks = vec!["127.0.0.0/8".parse().unwrap()];
    world.restart().await;
    let ((url, mut told), site) = (webhook().await, world.site(1, "plant", "acme").await);
    site.must(site.channel(&url));
    let agent = FakeAgent::start(&site, 101, &world.url).up().await;
    let mut next = async || soon("a message", told.recv()).await.unwrap();
    let test = next().await;
    assert_eq!([&test["occasion"], &test["site"]], ["test", "plant, from its relay"]);

    drop(agent);
    let dark = next().await;
    assert_eq!([&dark["site"], &dark["alerts"][0]["rule"]], ["plant", "site-dark"]);
    assert_eq!(dark["alerts"][0]["resolved"], false);
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert!(olga.get("/v1/sites/plant/alerts").await.text().contains("site-dark"));
    world.restart().await;
    let _agent = FakeAgent::start(&site, 101, &world.url).up().await;
    assert_eq!(next().await["alerts"][0]["resolved"], true);
}

#[tokio::test]
async fn a_customer_cannot_have_the_relay_call_its_own_network() {
    let world = World::new().await;
    let ((url, told), site) = (webhook().await, world.site(1, "plant", "acme").await);
    site.must(site.channel(&url));
    let _agent = FakeAgent::start(&site, 101, &world.url).up().await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let failure = || async {
        let got = olga.get("/v1/sites/plant/alerts/channels").await;
        let channel = serde_json::from_slice::<Vec<ChannelView>>(&got.body).ok()?.pop()?;
        assert!(channel.testing || channel.error.is_some(), "the channel is shown as working");
        channel.error
    };
    let said = eventually("the relay says why it does not send", failure).await;
    assert!(said.starts_with("the relay: ") && said.contains("alert_networks") && told.is_empty(), "{said}");
}
