//! The OpenAPI document, made from the annotations of the handlers and completed with what all routes share.

use serde_json::{Map, Value, json};
use utoipa::OpenApi;

use crate::error::PROBLEM_TYPE;
use crate::handlers::{certificate, events, fleets, join, login, meta, orgs, reads, tunnel, writes};
use crate::{bundle_pieces, fleet_bundles, openapi_payloads, routes, view};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "qb",
        description = "Every agent and every relay serves this API. On a network, reading needs a session; at an \
            agent's local socket it does not. Everything that changes a site is an intent that an administrator signed."
    ),
    paths(
        meta::healthz,
        meta::document,
        login::challenge,
        login::login,
        login::sso_logins,
        login::logout,
        login::sessions,
        login::end_session,
        join::invite_person,
        join::join_requests,
        join::request_to_join,
        orgs::register,
        orgs::claim_sites,
        orgs::unregister,
        orgs::list_orgs,
        orgs::invite,
        orgs::uninvite,
        orgs::join,
        orgs::set_role,
        orgs::remove_key,
        orgs::create_metrics_token,
        orgs::revoke_metrics_token,
        orgs::org_metrics,
        fleets::create_fleet,
        fleets::list_fleets,
        fleets::fleet_log,
        fleets::append_entry,
        fleets::fleet_checkpoint,
        fleets::add_checkpoint,
        fleets::add_archived,
        fleets::fleet_parts,
        fleets::pending_entries,
        fleets::propose_entry,
        fleets::discard_entry,
        fleets::fleet_reports,
        fleets::fleet_proofs,
        fleets::fleet_channels,
        fleets::register_charters,
        fleet_bundles::list,
        fleet_bundles::put,
        fleet_bundles::remove,
        fleets::fleet_copy,
        fleets::fleet_bundle,
        fleets::sync_fleet,
        reads::sites,
        reads::site,
        reads::nodes,
        reads::node,
        reads::node_history,
        reads::history,
        reads::preflights,
        reads::preflight_run,
        reads::clusters,
        reads::cluster,
        tunnel::access,
        tunnel::tunnel,
        certificate::certificate,
        reads::admins,
        reads::tokens,
        reads::bundles,
        reads::bundle_file,
        reads::intents,
        reads::intent,
        reads::audit,
        reads::alerts,
        reads::metrics,
        reads::head,
        reads::attestation,
        reads::charter,
        reads::backup,
        reads::backups,
        reads::backup_targets,
        reads::volume_backups,
        reads::alert_channels,
        reads::alert_rules,
        reads::workloads,
        reads::node_logs,
        reads::care,
        reads::manifests,
        reads::state,
        reads::recovery,
        reads::packages,
        reads::enrolment,
        events::events,
        writes::submit,
        writes::plan,
        writes::preflight,
        writes::push_bundle,
        bundle_pieces::push,
        reads::downloadable,
        writes::download,
        writes::take_backup,
    ),
    components(schemas(view::Problem))
)]
struct Api;

/// The document as JSON.
pub fn document() -> Value {
    // A document of strings and numbers always becomes JSON.
    let mut document = serde_json::to_value(Api::openapi()).unwrap_or_default();
    if let Some(paths) = document.get_mut("paths").and_then(Value::as_object_mut) {
        for (path, item) in paths {
            for (method, operation) in item.as_object_mut().into_iter().flatten() {
                let Some(operation) = operation.as_object_mut() else { continue };
                complete(path, method, operation);
            }
        }
    }
    openapi_payloads::add(&mut document);
    if let Some(schemas) = document["components"]["schemas"].as_object_mut() {
        schemas.sort_keys();
    }
    let scheme = json!({ "bearer": { "type": "http", "scheme": "bearer" } });
    if let Some(components) = document.get_mut("components").and_then(Value::as_object_mut) {
        components.insert("securitySchemes".to_owned(), scheme);
    }
    document
}

/// Adds what is the same for many operations: errors, the site, the session, and the consistency of reads.
fn complete(path: &str, method: &str, operation: &mut Map<String, Value>) {
    if let Some(responses) = operation.get_mut("responses").and_then(Value::as_object_mut) {
        let schema = json!({ "schema": { "$ref": "#/components/schemas/Problem" } });
        let problem = json!({
            "description": "An error, with what to do about it.",
            "content": { PROBLEM_TYPE: schema },
        });
        responses.insert("default".to_owned(), problem);
    }
    let reads = method == "get" && operation.get("responses").is_some_and(|all| all.get("200").is_some());
    if path.contains("{site}") && reads {
        let consistency = json!({
            "name": "consistency", "in": "query", "required": false,
            "description": "`linearizable`: answer only when this door has everything that was confirmed to anybody before. \
                `local` is the default: answer from this door's copy at once.",
            "schema": { "type": "string", "enum": ["local", "linearizable"] },
        });
        let parameters = operation.entry("parameters").or_insert_with(|| json!([]));
        if let Some(list) = parameters.as_array_mut() {
            list.push(consistency);
        }
    }
    if let Some(name) = ["site", "fleet"].into_iter().find(|name| path.contains(&format!("{{{name}}}"))) {
        let parameter = json!({
            "name": name, "in": "path", "required": true,
            "description": format!("Name or id of the {name}."), "schema": { "type": "string" },
        });
        let parameters = operation.entry("parameters").or_insert_with(|| json!([]));
        if let Some(list) = parameters.as_array_mut() {
            list.insert(0, parameter);
        }
    }
    let route = routes::ROUTES.iter().find(|route| (route.method, route.path) == (method, path));
    if route.is_none_or(|route| route.who != crate::access::Who::Anybody) {
        operation.insert("security".to_owned(), json!([{ "bearer": [] }]));
    }
}
