//! The audit records and manifests of a site that is offline.

use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_link::NextRecord;
use qb_model::statement::{Receipt, Statement as _};
use qb_model::{Digest, Millis};
use qb_portal::view::{AuditExport, AuditView, ManifestView};
use qb_relay::Timing;

use crate::agent::FakeAgent;
use crate::client::{Client, eventually};
use crate::site::{FakeSite, OLGA, key};
use crate::world::{World, timing};

fn heads(site: &FakeSite) -> Vec<Digest> {
    site.lock().audit().iter().map(|record| record.head).collect()
}

/// Waits for two whole rounds of copying. A round makes at most two requests here.
async fn copied(agent: &FakeAgent) {
    let reads = || agent.door.audit_reads.load(Ordering::SeqCst);
    let before = reads();
    eventually("the relay reads the audit", || async { (reads() > before + 4).then_some(()) }).await;
}

async fn page(world: &World, query: &str) -> (Vec<Digest>, Digest) {
    let client = Client::log_in(world, 1, OLGA).await;
    let export: AuditExport = client.get(format!("/v1/sites/plant/audit?{query}")).await.read();
    (export.records.iter().map(|record| record.head).collect(), export.head)
}

#[tokio::test]
async fn the_copy_follows_the_site_and_outlasts_link_and_restart() {
    let mut world = World::new().await;
    let plant = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(olga.get("/v1/sites/plant/audit").await.status, 503, "nothing was copied yet");
    let backup = plant.lock().clone();
    let agent = FakeAgent::start(&plant, 101, &world.url).up().await;
    for rack in ["r1", "r2"] {
        plant.must(plant.label(rack));
        copied(&agent).await;
    }
    drop(agent);
    world.restart().await;
    let all = heads(&plant);
    let last = *all.last().unwrap();
    assert_eq!(page(&world, "from=1").await, (all.clone(), last));
    assert_eq!(page(&world, "from=2&limit=2").await, (all[1..3].to_vec(), last));
    assert_eq!(page(&world, "from=99").await, (vec![], last));
    assert_eq!(olga.get("/v1/sites/plant/manifests").await.read::<Vec<ManifestView>>().len(), 1);

    // As after a restore: a shorter history with another end.
    *plant.lock() = backup;
    plant.must(plant.label("r3"));
    let agent = FakeAgent::with(&plant, (101, 2), &world.url, plant.relay, true).up().await;
    copied(&agent).await;
    drop(agent);
    world.restart().await;
    assert_eq!(page(&world, "from=1").await.0, heads(&plant));
}

#[tokio::test]
async fn a_change_is_copied_before_its_outcome_is_returned() {
    let mut world = World::with(Timing { refresh: Duration::from_secs(30), ..timing() }).await;
    let plant = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    let agent = FakeAgent::start(&plant, 101, &world.url).up().await;
    let sent = olga.submit("plant", plant.sign("olga", plant.label("r1"), OLGA), "10s").await;
    assert!(sent.receipt.is_some(), "{sent:?}");
    drop(agent);
    world.restart().await;
    assert_eq!(page(&world, "from=1").await.0, heads(&plant));
}

#[tokio::test]
async fn the_record_in_a_receipt_is_copied_from_the_gateway_and_not_from_the_standby() {
    for (sender, is_copied) in [(101, true), (102, false)] {
        let mut world = World::with(Timing { refresh: Duration::from_secs(30), ..timing() }).await;
        let plant = world.site(1, "plant", "acme").await;
        let olga = Client::log_in(&world, 1, OLGA).await;
        let gateway = FakeAgent::start(&plant, 101, &world.url).up().await;
        olga.submit("plant", plant.sign("olga", plant.label("r1"), OLGA), "10s").await;
        let standby = FakeAgent::start(&plant, 102, &world.url).up().await;
        for agent in [&gateway, &standby] {
            agent.door.honest.store(false, Ordering::SeqCst);
            agent.door.hides_audit.store(true, Ordering::SeqCst);
        }

        let (before, envelope) = (heads(&plant), plant.sign("olga", plant.label("r2"), OLGA));
        let (intent, outcome, _) = plant.judge(envelope.clone()).unwrap();
        let after = heads(&plant);
        let (index, head) = plant.lock().chain_head();
        let view = AuditView {
            number: index,
            index,
            at: Millis(0),
            by: String::new(),
            sentence: String::new(),
            outcome: String::new(),
            digest: intent,
            head,
            record: String::new(),
        };
        let record =
            NextRecord { previous: *before.last().unwrap(), json: serde_json::to_vec(&view).unwrap() };
        let receipt =
            Receipt { v: 1, site: plant.id(), node: plant.node(sender), intent, outcome, index, head };
        let link = if sender == 101 { &gateway.link } else { &standby.link };
        assert!(link.receipt_with_record(receipt.sign(&key(plant.base, sender)), record));
        assert!(olga.submit("plant", envelope, "10s").await.receipt.is_some());

        drop((gateway, standby));
        world.restart().await;
        assert_eq!(page(&world, "from=1").await.0, if is_copied { after } else { before }, "from {sender}");
    }
}

#[tokio::test]
async fn a_large_signed_state_passes() {
    let world = World::new().await;
    let plant = world.site(1, "plant", "acme").await;
    let olga = Client::log_in(&world, 1, OLGA).await;
    assert_eq!(olga.get("/v1/sites/plant/state").await.status, 503, "it has no link and no copy");
    let _agent = FakeAgent::start(&plant, 101, &world.url).up().await;
    eventually("the state arrives whole", || async {
        (olga.get("/v1/sites/plant/state").await.body.len() == 9 << 20).then_some(())
    })
    .await;
}
