//! A fleet whose people and sites use different instances.

use qb_model::action::Role;
use qb_model::statement::Statement as _;

use crate::client::eventually;
use crate::fleet::{FakeFleet, MIRA, PEOPLE, SAM, add_person, healthy_canaries, request};
use crate::program::Program;
use crate::service::Service;
use crate::site::key;

#[tokio::test]
async fn instances_share_one_fleet_log_with_results_and_reports_and_export_it() {
    let service = Service::start(2, "").await;
    let [first, second] = &service.instances[..] else { panic!("two") };
    let mut fleet = FakeFleet::create(first.stranger.at(&first.listen), &service.url, first.key).await;
    let elsewhere = second.log_in(PEOPLE, MIRA).await;
    let [a, b] = ["sam", "tom"].map(|name| fleet.sign(add_person(name, SAM, Role::Viewer, "")));
    let (here, there) =
        tokio::join!(fleet.send(&a, None), elsewhere.post(fleet.path("log"), request(&b, None)));
    let (winner, lost) = if here.status == 200 { (a, there) } else { (b, here) };
    assert_eq!(lost.code(), "fleet_head");
    fleet.append_signed(&winner, None).await;

    let (lyon, nice) = (fleet.site(1, "lyon", "south").await, fleet.site(2, "nice", "south").await);
    service.route_to(0);
    let canary = first.connect(&lyon).await;
    service.route_to(1);
    let _rest = second.connect(&nice).await;
    let (entry, parts, result) = fleet.rollout(&lyon, &nice);
    fleet.append_signed(&entry, Some(&parts)).await;
    assert_eq!(elsewhere.get(fleet.path("log")).await.json()["length"], 5);
    fleet.confirmed_by(&nice).await;
    canary.door.results.lock().unwrap().push(result.sign(&key(1, 101)));
    canary.link.changed();
    eventually("nice has the result", || async {
        healthy_canaries(&nice, result.seq).filter(|count| *count == 1)
    })
    .await;

    let (copy, moved) = (first.path("copy"), Program::on(None));
    first.ok(&format!("export {}", copy.display())).await;
    moved.configure("");
    moved.ok(&format!("import {}", copy.display())).await;
    let moved = moved.started("").await;
    fleet.mira = moved.log_in(PEOPLE, MIRA).await;
    fleet.confirmed_by(&nice).await;
}
