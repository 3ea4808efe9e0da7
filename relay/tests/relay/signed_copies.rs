//! The audit records and manifests of a site that is offline.

use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_model::Digest;
use qb_portal::view::{AuditExport, ManifestView};
use qb_relay::Timing;

use crate::agent::FakeAgent;
use crate::client::{Client, eventually};
use crate::site::{FakeSite, OLGA};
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
