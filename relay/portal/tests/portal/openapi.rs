//! The API document: complete, true, and its schemas as the views really are.

use std::collections::BTreeSet;

use axum::http::Method;
use qb_model::action::{KeyClass, NodeRole, Role, SsoFlow};
use qb_model::preflight::Severity;
use qb_model::waiting::Clears;
use qb_portal::access::{Route, Who};
use qb_portal::openapi::document;
use qb_portal::router::ROUTES;
use serde::Serialize;
use serde_json::{Value, json};

use crate::ask::{ask, get, local};
use crate::doors::filled;
use crate::stub::{
    Stub, alert_view, event, facts, finding, head, history_view, node_view, sample_view, site_view, waiting,
};

/// `(method, path, operation)` of the document.
fn operations(document: &Value) -> Vec<(String, String, &Value)> {
    let paths = document["paths"].as_object().unwrap();
    let each = |(path, item): (&String, &'_ Value)| (path.clone(), item.as_object().unwrap().clone());
    let names: Vec<_> = paths.iter().map(each).collect();
    let mut out = Vec::new();
    for (path, item) in names {
        for method in item.keys() {
            out.push((method.clone(), path.clone(), &document["paths"][&path][method]));
        }
    }
    out
}

#[test]
fn every_route_is_in_the_document_and_the_other_way_round() {
    let document = document();
    let told: BTreeSet<_> = operations(&document).into_iter().map(|(m, p, _)| (m, p)).collect();
    let own = |route: &Route| (route.method.to_owned(), route.path.to_owned());
    let served: BTreeSet<_> = ROUTES.iter().map(own).collect();
    assert_eq!(told, served);
    assert_eq!(served.len(), ROUTES.len());
}

#[tokio::test]
async fn every_told_operation_is_served() {
    let site = Stub::new();
    let door = local(&site);
    let document = get("/v1/openapi.json").send(&door).await.json();
    for (method, path, _) in operations(&document) {
        let method: Method = method.to_uppercase().parse().unwrap();
        let response = ask(method.clone(), filled(&path)).open(&door).await;
        let status = response.status();
        assert!(status != 405, "{method} {path}");
        if status == 404 {
            let (_, code, _) = ask(method.clone(), filled(&path)).send(&door).await.problem();
            assert_ne!(code, "no_route", "{method} {path}");
        }
    }
}

#[test]
fn every_operation_says_site_session_and_errors() {
    let document = document();
    for (method, path, operation) in operations(&document) {
        let names: Vec<_> = operation["parameters"].as_array().into_iter().flatten().collect();
        let holes = path.matches('{').count();
        assert_eq!(names.iter().filter(|p| p["in"] == "path").count(), holes, "{path}");
        let open = ROUTES
            .iter()
            .any(|r| (r.method, r.path, r.who) == (method.as_str(), path.as_str(), Who::Anybody));
        assert_eq!(operation["security"] == json!([{ "bearer": [] }]), !open, "{method} {path}");
        let problem = &operation["responses"]["default"]["content"]["application/problem+json"];
        assert_eq!(problem["schema"]["$ref"], "#/components/schemas/Problem");
        let text = operation["summary"].as_str().or(operation["description"].as_str());
        assert!(text.is_some_and(|t| !t.is_empty()), "{method} {path}");
    }
}

#[test]
fn every_reference_leads_somewhere() {
    fn walk(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                found.extend(map.get("$ref").and_then(Value::as_str).map(str::to_owned));
                map.values().for_each(|v| walk(v, found));
            }
            Value::Array(list) => list.iter().for_each(|v| walk(v, found)),
            _ => {}
        }
    }
    let document = document();
    let mut found = BTreeSet::new();
    walk(&document, &mut found);
    for reference in &found {
        assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
    }
    let schemas = document["components"]["schemas"].as_object().unwrap();
    for name in schemas.keys() {
        assert!(found.contains(&format!("#/components/schemas/{name}")), "{name} is not used");
    }
    for view in [
        "SiteView",
        "NodeView",
        "ClusterView",
        "IntentView",
        "PlanView",
        "PreflightView",
        "PreflightRun",
        "Event",
        "AuditExport",
        "AlertView",
        "TokenView",
        "HistoryView",
        "AdminView",
        "BundleView",
        "Head",
        "Attestation",
        "LoginView",
    ] {
        assert!(schemas.contains_key(view), "{view}");
    }
}

/// The members that a value has are those that its schema has, and of the same type.
fn check(name: &str, value: impl Serialize) {
    let (document, value) = (document(), serde_json::to_value(value).unwrap());
    let schema = &document["components"]["schemas"][name]["properties"];
    let told: BTreeSet<_> = schema.as_object().unwrap().keys().collect();
    let value = value.as_object().unwrap();
    assert_eq!(told, value.keys().collect(), "{name}");
    for (key, value) in value {
        let kind = match value {
            Value::String(_) => "string",
            Value::Number(_) => "integer",
            Value::Bool(_) => "boolean",
            Value::Array(_) => "array",
            _ => continue,
        };
        let told = schema[key]["type"].to_string();
        let named = schema[key].get("$ref").is_some() || schema[key].get("oneOf").is_some();
        assert!(named || told.contains(kind), "{name}.{key}: {told} is not {kind}");
    }
}

#[test]
fn schemas_are_what_is_sent() {
    check("Facts", facts());
    check("Finding", finding());
    check("WaitingOn", waiting());
    check("NodeView", node_view());
    check("SiteView", site_view());
    check("Head", head());
    check("Event", event(1));
    check("AlertView", alert_view());
    check("TokenView", crate::stub::token_view());
    check("HistoryView", history_view(None));
    check("SampleView", sample_view());
    check("Attestation", crate::stub::attestation());
    let view = crate::stub::preflight_view();
    check("PreflightNode", view.nodes[1].clone());
    check("PreflightPair", view.matrix[0].clone());
    check("PreflightDiff", view.since_clean.clone().unwrap());
    check("PreflightView", view);
    check("PreflightRun", crate::stub::preflight_run());
    check("Problem", qb_portal::view::Problem::no_route("/"));
}

#[test]
fn payloads_have_the_fields_that_are_signed() {
    let (key, digest) = (qb_model::PublicKey([1; 32]), qb_model::Digest([2; 32]));
    let login = json!({
        "origin": "https://a", "server_key": key, "nonce": qb_model::Nonce([3; 32]), "issued_ms": 1, "expires_ms": 2,
        "session_key": key,
    });
    check("LoginPayload", serde_json::from_value::<qb_model::document::Login>(login).unwrap());
    let intent = json!({
        "v": 1, "site": qb_model::SiteId(digest), "id": "0".repeat(26), "by": "mira", "issued_ms": 1, "expires_ms": 2,
        "anchor": {"index": 0, "hash": digest}, "after": [digest], "expect": [], "action": {"heal.pause": {"paused": true}},
        "note": "",
    });
    check("IntentPayload", serde_json::from_value::<qb_model::intent::Intent>(intent).unwrap());
}

/// Fields that an answer may lack: those that are left out where they say nothing, and those that an older release did not
/// send. Whoever adds a field that every door sends marks it `#[schema(required)]`, also where it may be null.
const MAY_BE_MISSING: &[&str] = &[
    "AddonView.bundle",
    "AddonView.kubernetes",
    "AddonView.values",
    "AddonView.version",
    "ApprovalsView.envelope",
    "CareView.drains",
    "CareView.queue",
    "ClusterView.adopted",
    "ClusterView.groups",
    "ClusterView.options_held",
    "ClusterView.registries",
    "ClusterView.rotation",
    "DownloadView.manifest_signature",
    "FleetView.quota_used",
    "FleetView.sites_left",
    "GrantView.group",
    "HealingView.replaces_etcd",
    "IntentView.approvals",
    "IntentView.queued",
    "IntentView.receipt",
    "IntentView.says",
    "KubernetesView.losses",
    "LinkView.agent",
    "LoginView.sso",
    "LossesView.partial",
    "NodeView.agent_upgrade",
    "NodeView.executor",
    "NodeView.let_in_as",
    "NodeView.updates",
    "PlanView.adoptable",
    "PlanView.level_line",
    "SiteView.agent_upgrade",
    "SiteView.trusts_portal",
    "TargetView.note",
    "UpkeepView.api_names",
    "UpkeepView.authorities",
    "UpkeepView.backups_signature",
    "UpkeepView.etcd",
];

#[test]
fn fields_that_are_always_sent_are_required() {
    let document = document();
    let mut found = Vec::new();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        let fields = schema["properties"].as_object().into_iter().flat_map(|fields| fields.keys());
        let missing = fields.filter(|field| !required.contains(&json!(field)));
        found.extend(missing.map(|field| format!("{name}.{field}")));
    }
    // What clients send.
    found.retain(|field| {
        ![
            "PreflightRequest.",
            "DownloadRequest.",
            "FleetAppend.",
            "FleetRegistration.",
            "IntentPayload.",
            "DownloadPayload.",
            "FleetOrder.",
            "FleetPart.",
            "FleetPartialLog.",
            "FleetRestore.",
            "SiteClaim.",
        ]
        .iter()
        .any(|sent| field.starts_with(sent))
    });
    assert_eq!(found, MAY_BE_MISSING);
}

fn check_words<T: Serialize>(name: &str, all: &[T]) {
    let told = &document()["components"]["schemas"][name]["enum"];
    assert_eq!(told, &json!(all), "{name}");
}

#[test]
fn words_are_what_is_sent() {
    check_words("Role", &[Role::Viewer, Role::Operator, Role::Owner]);
    let classes = [
        KeyClass::Browser,
        KeyClass::AgentOrigin,
        KeyClass::Cli,
        KeyClass::Hardware,
        KeyClass::Automation,
        KeyClass::Passkey,
    ];
    check_words("KeyClass", &classes);
    check_words("SsoFlow", &[SsoFlow::Code, SsoFlow::Implicit]);
    check_words("NodeRole", &[NodeRole::ControlPlane, NodeRole::Worker]);
    check_words("Severity", &[Severity::Warning, Severity::Error]);
    check_words("Clears", &[Clears::Itself, Clears::Person, Clears::Never]);
}
