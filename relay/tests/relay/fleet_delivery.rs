//! What a relay carries between a fleet and its sites, and what it sends about them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_model::action::{Action, Role};
use qb_model::attest::Attestation;
use qb_model::fleet::checkpoint::Checkpoint;
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::{FleetLog, Retention};
use qb_model::fleet::rollout::SiteResult;
use qb_model::fleet::step::Order;
use qb_model::statement::Statement as _;
use qb_model::{Millis, NodeId, SiteId};
use qb_portal::view::{FleetCheckpointView, FleetLogView, RelayChannelView};
use qb_relay::Timing;

use crate::agent::FakeAgent;
use crate::alerts::webhook;
use crate::client::{Client, eventually, soon};
use crate::fleet::{MIRA, PEOPLE, add_person, healthy_canaries};
use crate::fleet_access::fleet_at;
use crate::site::{OLGA, key, now, public};
use crate::world::{World, timing};

#[tokio::test]
async fn a_dark_site_gets_its_part_and_the_canarys_result_after_a_restart() {
    let mut world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    let (lyon, nice) = (fleet.site(1, "lyon", "south").await, fleet.site(2, "nice", "south").await);
    let (entry, parts, result) = fleet.rollout(&lyon, &nice);
    for wrong in [None, Some(&fleet.rollout(&nice, &lyon).1)] {
        assert_eq!(fleet.send(&entry, wrong).await.code(), "fleet_entry");
    }
    let canary = FakeAgent::start(&lyon, 101, &world.url).up().await;
    let forged = SiteResult { healthy: false, ..result.clone() }.sign(&key(2, 101));
    *canary.door.results.lock().unwrap() = vec![forged, result.sign(&key(1, 101))];
    fleet.append_signed(&entry, Some(&parts)).await;
    fleet.confirmed_by(&lyon).await;
    drop(canary);

    world.restart().await;
    let agent = FakeAgent::start(&nice, 101, &world.url).up().await;
    eventually("nice has the result", || async {
        healthy_canaries(&nice, result.seq).filter(|count| *count == 1)
    })
    .await;
    fleet.confirmed_by(&lyon).await;
    fleet.confirmed_by(&nice).await;

    nice.must(Action::FleetLeave { fleet: fleet.log.id() });
    agent.link.changed();
    eventually("nice reports that it has left", || async {
        fleet.report(&nice).await.filter(|last| last.fleet.is_none())
    })
    .await;
}

#[tokio::test]
async fn a_sites_trust_log_is_served_whole_and_grows_after_a_restart() {
    let mut world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    let lyon = fleet.site(1, "lyon", "south").await;
    for numbers in [10_u8..30, 30..32] {
        let last = numbers.end - 1;
        fleet.mira = Client::log_in(&world, PEOPLE, MIRA).await;
        for number in numbers {
            fleet.append(add_person(&format!("person-{number}"), number, Role::Viewer, "")).await;
        }
        let agent = FakeAgent::with(&lyon, (101, u64::from(last)), &world.url, world.key, true).up().await;
        fleet.confirmed_by(&lyon).await;
        drop(agent);

        world.restart().await;
        let olga = Client::log_in(&world, 1, OLGA).await;
        let served: Attestation = olga.get("/v1/sites/lyon/attestation").await.read();
        assert_eq!(served.decode().unwrap().trust, lyon.lock().trust().log());
        let person = Client::log_in(&world, PEOPLE, last).await;
        assert_eq!(person.get("/v1/sites/lyon").await.status, 200);
    }
}

#[tokio::test]
async fn a_dark_site_gets_an_archived_rollout_with_its_results() {
    let mut world = World::new().await;
    let mut fleet = fleet_at(&world).await;
    let (lyon, nice) = (fleet.site(1, "lyon", "south").await, fleet.site(2, "nice", "south").await);
    let (entry, parts, result) = fleet.rollout(&lyon, &nice);
    let canary = FakeAgent::start(&lyon, 101, &world.url).up().await;
    *canary.door.results.lock().unwrap() = vec![result.sign(&key(1, 101))];
    fleet.append_signed(&entry, Some(&parts)).await;
    fleet.confirmed_by(&lyon).await;
    drop(canary);
    let order = fleet.log.get(result.seq).unwrap().order().unwrap().clone();
    for _ in 0..200 {
        fleet.append(Body::Order(Box::new(Order { parts: None, rollout: None, ..order.clone() }))).await;
    }

    // The relay takes only the checkpoint of what it holds itself.
    let mut live = FleetLog::replay(fleet.log.id(), [fleet.log.entries()[0].to_bytes()]).unwrap();
    for signed in &fleet.log.entries()[1..] {
        live.append_and_compact(&signed.to_bytes(), Retention::USUAL).unwrap();
    }
    assert!(live.is_archived(result.seq));
    let unlisted = live.entries().iter().filter(|signed| !matches!(signed.entry().body, Body::Sites { .. }));
    let hiding = FleetLog::resume(live.id(), unlisted.map(|signed| signed.to_bytes())).unwrap();
    for (log, is_taken) in [(&hiding, false), (&live, true)] {
        let mut envelope = Checkpoint::draft(log, &public(PEOPLE, MIRA), Millis(now())).unwrap();
        envelope.approve(&key(PEOPLE, MIRA));
        let request = serde_json::json!({"checkpoint": String::from_utf8(envelope.to_bytes()).unwrap()});
        let got = fleet.mira.post(fleet.path("checkpoint"), request.to_string()).await;
        assert_eq!(got.status == 200, is_taken, "{}", got.text());
    }

    world.restart().await;
    let view: FleetCheckpointView = fleet.mira.get(fleet.path("checkpoint")).await.read();
    assert_eq!(FleetLog::resume(live.id(), &view.entries).unwrap().entries(), live.entries());
    let whole: FleetLogView = fleet.mira.get(fleet.path("log")).await.read();
    assert_eq!(FleetLog::replay(live.id(), &whole.entries).unwrap(), fleet.log);
    let _agent = FakeAgent::start(&nice, 101, &world.url).up().await;
    eventually("nice has the result", || async {
        healthy_canaries(&nice, result.seq).filter(|count| *count == 1)
    })
    .await;
    fleet.confirmed_by(&nice).await;
}

#[tokio::test]
async fn dark_sites_are_one_message_and_a_refused_channel_says_so() {
    let mut world = World::with(Timing { dark: Duration::from_millis(300), ..timing() }).await;
    let ((url, mut received), mut fleet) = (webhook().await, fleet_at(&world).await);
    let mut sites = Vec::new();
    for base in 1..=12 {
        sites.push(fleet.site(base, &format!("shop-{base}"), "south").await);
    }
    let Action::AlertChannelSet(mut channel) = sites[0].channel(&url) else { panic!("it is a channel") };
    channel.senders =
        vec![qb_backup::seal_secret(SiteId(fleet.log.id()), &url, NodeId(world.key.0), "hunter2").unwrap()];
    fleet.append(Body::ChannelSet(Box::new(channel))).await;
    let failure = || async {
        fleet.mira.get(fleet.path("channels")).await.read::<Vec<RelayChannelView>>().pop()?.error
    };
    assert!(eventually("the relay says why it does not send", failure).await.contains("alert_networks"));

    world.service.alert_networks = vec!["127.0.0.0/8".parse().unwrap()];
    world.restart().await;
    fleet.append(Body::ChannelTest { name: "ops".parse().unwrap() }).await;
    let mut next_alerts = async || loop {
        let message = soon("a message", received.recv()).await.unwrap();
        if message["occasion"] == "alerts" {
            let line = |alert: &serde_json::Value| {
                format!("{} {} {}", alert["rule"], alert["subject"], alert["resolved"])
            };
            return Vec::from_iter(message["alerts"].as_array().unwrap().iter().map(line));
        }
    };
    assert_eq!(next_alerts().await, [r#""site-dark" "12 sites" false"#]);
    world.restart().await;
    let agents: Vec<_> = sites.iter().map(|site| FakeAgent::start(site, 101, &world.url)).collect();
    assert_eq!(next_alerts().await, [r#""site-dark" "12 sites" true"#]);

    // A machine that does not vote keeps the link of a site whose voters are dead.
    for no_voter in [true, false] {
        agents[0].door.no_voter.store(no_voter, Ordering::SeqCst);
        agents[0].link.changed();
        assert_eq!(next_alerts().await, [format!(r#""site-leader" "shop-1" {}"#, !no_voter)]);
    }
}
