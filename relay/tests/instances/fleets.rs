//! A fleet whose people and sites use different instances.

use qb_model::Millis;
use qb_model::action::{FleetLimits, Role};
use qb_model::command::{Command, FleetCommand};
use qb_model::document::{Document as _, Login};
use qb_model::fleet::entry::{Body, ListedSite};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::sync::Offer;
use qb_model::statement::Statement as _;
use qb_portal::fleet_move::claim_nonce;
use qb_portal::view::{OrgSiteView, SiteClaim};

use crate::client::eventually;
use crate::fleet::{FakeFleet, MIRA, PEOPLE, SAM, add_person, founding_at, healthy_canaries, request};
use crate::program::Program;
use crate::service::Service;
use crate::site::{FakeSite, key, now, public};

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

#[tokio::test]
async fn a_claim_reaches_all_instances_and_keeps_only_the_sites_that_the_fleet_lists() {
    let service = Service::start(2, "").await;
    let [first, second] = &service.instances[..] else { panic!("two") };
    let (door, founded) = (|| first.stranger.at(&first.listen), Millis(now() - 60_000));
    // Another fleet makes mira a key of the org.
    let other = FakeFleet::create(door(), &service.url, first.key).await;
    let lost = FleetLog::new(founding_at(founded).as_bytes()).unwrap();
    let [lyon, stolen] = [(1, "lyon"), (2, "stolen")].map(|(base, name)| {
        let site = FakeSite::founded(base, name, "https://relay.invalid", first.key);
        site.commit(Command::Level(2));
        site.commit(Command::Level(3));
        site.must(lost.join(Vec::new(), FleetLimits::default()));
        let entries = vec![founding_at(founded).into_bytes()];
        site.commit(Command::Fleet(FleetCommand::Offer(Offer { entries, ..Offer::default() })));
        site
    });
    let claim = async |signer: u8, signed_for, age_ms: u64| {
        let (org, issued_ms) = ("acme".parse().unwrap(), Millis(now() - age_ms));
        let login = Login {
            origin: service.url.clone(),
            server_key: first.key,
            nonce: claim_nonce(&org, Some(signed_for)),
            issued_ms,
            expires_ms: issued_ms.plus(60_000),
            session_key: public(PEOPLE, signer),
        };
        let proof = String::from_utf8(login.sign(&[&key(PEOPLE, signer)]).to_bytes()).unwrap();
        let request = SiteClaim { org, fleet: Some(lost.id()), proof };
        door().post("/v1/claims", serde_json::to_vec(&request).unwrap()).await
    };
    for (signer, signed_for, age_ms) in
        [(SAM, lost.id(), 0), (MIRA, other.log.id(), 0), (MIRA, lost.id(), 3_600_000)]
    {
        assert_eq!(claim(signer, signed_for, age_ms).await.code(), "registration");
    }
    let has_sites = async |expected: &[&str]| {
        let sites: Vec<OrgSiteView> = claim(MIRA, lost.id(), 0).await.read();
        let mut names = Vec::from_iter(sites.iter().map(|site| site.name.as_str()));
        names.sort_unstable();
        (names == expected).then_some(())
    };
    assert!(has_sites(&[]).await.is_some());

    service.route_to(1);
    let _agents = (second.connect(&lyon).await, second.connect(&stolen).await);
    eventually("both are registered", || has_sites(&["lyon", "stolen"])).await;
    let mut fleet = FakeFleet::create_at(founded, door(), &service.url, first.key).await;
    let set = vec![ListedSite { site: lyon.id(), name: lyon.name.clone(), labels: Vec::new() }];
    fleet.append(Body::Sites { set, remove: Vec::new() }).await;
    fleet.confirmed_by(&lyon).await;
    eventually("only lyon is left", || has_sites(&["lyon"])).await;
    assert_eq!(stolen.lock().fleet_head().unwrap().seq, 0);
}
