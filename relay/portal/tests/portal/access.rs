//! The router enforces each kind of rule. The whole table is tested on real processes, in `tests/tests/site/access`.

use std::sync::Arc;

use axum::http::Method;
use axum::{Router, routing};
use qb_model::action::{KeyClass, Role};
use qb_portal::router::PUBLIC_PATHS;
use qb_portal::{Access, DoorConfig, api, api_with_pages};

use crate::ask::{SITE, ask, get, local, log_in, network, network_config};
use crate::stub::{LOG_LINE, Stub, server_key};

const LOGS: &str = "/v1/sites/lyon/nodes/lyon-r1-01/logs";
const WORKLOADS: &str = "/v1/sites/lyon/clusters/clus100/workloads";

#[tokio::test]
async fn log_lines_reach_only_people_who_operate_the_site() {
    for (role, class, is_allowed) in [
        (Role::Viewer, None, false),
        (Role::Viewer, Some(KeyClass::Cli), false),
        (Role::Owner, Some(KeyClass::Automation), false),
        (Role::Operator, Some(KeyClass::Browser), true),
        (Role::Operator, Some(KeyClass::Cli), true),
    ] {
        let mut site = Stub::with(true, role);
        Arc::get_mut(&mut site).unwrap().class = class;
        let door = network(&site);
        let token = log_in(&door, 1).await;
        for method in [Method::GET, Method::HEAD] {
            let got = ask(method, LOGS).bearer(&token).send(&door).await;
            assert_eq!(got.status.as_u16(), if is_allowed { 200 } else { 403 }, "{role:?} {class:?}");
        }
        let got = get(WORKLOADS).bearer(&token).send(&door).await;
        assert_eq!(got.json()["logs"], is_allowed, "{role:?} {class:?}");
        assert_eq!(got.text().contains(LOG_LINE), is_allowed, "{role:?} {class:?}");
    }
}

#[tokio::test]
async fn a_link_gets_less_than_the_local_socket() {
    let site = Stub::new();
    assert!(get(WORKLOADS).send(&local(&site)).await.text().contains(LOG_LINE));
    let link = api(site as Arc<_>, DoorConfig { access: Access::Link, server_key: server_key() });
    for path in [LOGS.to_owned(), format!("{SITE}/backup")] {
        assert_eq!(get(&path).send(&link).await.problem().1, "relay_link", "{path}");
    }
    let got = get(WORKLOADS).send(&link).await;
    assert!(got.status == 200 && !got.text().contains(LOG_LINE), "{}", got.text());
}

#[tokio::test]
async fn an_added_route_without_a_rule_is_not_served() {
    let added = Router::new().route("/debug", routing::get(|| async { "secret" }));
    let door = api_with_pages(Stub::new() as Arc<_>, network_config(), added);
    assert_eq!(get("/debug").host().send(&door).await.problem().1, "no_route");
}

#[test]
fn the_manual_names_every_public_path() {
    let manual =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/security.md")).unwrap();
    for path in PUBLIC_PATHS {
        let folder = path.split('/').nth(1).unwrap();
        assert!(
            manual.contains(&format!("`{path}`")) || manual.contains(&format!("`/{folder}/*`")),
            "{path}"
        );
    }
}
