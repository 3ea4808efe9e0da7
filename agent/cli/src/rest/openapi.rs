//! The OpenAPI document of the routes. Schemas of answers are those of the doors.

use qb_portal::error::PROBLEM_TYPE;
use serde_json::{Map, Value, json};

use super::endpoint::{Endpoint, Field, Form};
use super::routes::Kind;

const SCHEMAS: &str = "#/components/schemas/";

fn reference(name: &str) -> Value {
    json!({"$ref": format!("{SCHEMAS}{name}")})
}

fn description(field: &Field) -> String {
    let help = field.arg.get_help().map(ToString::to_string).unwrap_or_default();
    let own = match (field.form, field.name.as_str()) {
        (Form::Content, "manifest") => "Manifests of your own, in YAML or JSON",
        (Form::Content, "secret") => {
            "The secret itself: a webhook's URL, a key, or a user and a password on two lines"
        }
        (Form::Content, "trust") => "The server's certificate authority in PEM form, or its SSH host keys",
        (Form::Content, "password") => "The user's password or access token",
        (Form::Content, "token") => "An identity token, for registries that take one without a user",
        (Form::Content, "client_key") => "The key of the client certificate, in PEM form",
        (Form::Content, _) => "The certificate in PEM form",
        (Form::Values, _) => "Values for the chart: an object, or the text of a YAML file",
        (_, "chart") => "A Helm chart: oci://HOST/PATH, a URL, or a name beside `repo`",
        (_, "direct") => "Use the cluster's own address, even if the server reaches the site through a relay",
        (Form::Map, _) => "Names and their values; null removes one, and the others stay as they are",
        (_, "bundle") => "The id or digest of a bundle that the site or the fleet has",
        (_, "site") => "The site's name",
        (_, "fleet") => "The fleet's name",
        (_, "expect") => "Sign only if the plan still has this digest, which the dry run returned",
        (_, "driver") => "kubeadm for Kubernetes, or rehearsal for a trial without it",
        _ => help.split("; - reads").next().unwrap_or_default(),
    };
    own.to_owned()
}

fn schema(endpoint: &Endpoint, field: &Field) -> Value {
    let mut schema = match field.form {
        Form::Switch | Form::OnOff => json!({"type": "boolean"}),
        Form::Integer => json!({"type": "integer", "minimum": 0}),
        Form::Text | Form::Id | Form::Content | Form::Body => json!({"type": "string"}),
        Form::Values => json!({"oneOf": [{"type": "object"}, {"type": "string"}]}),
        Form::List => json!({"type": "array", "items": {"type": "string"}}),
        Form::Map => json!({"type": "object", "additionalProperties": {"type": ["string", "null"]}}),
    };
    let choices = field.arg.get_possible_values();
    if field.form == Form::Text && !choices.is_empty() {
        schema["enum"] = choices.iter().filter(|one| !one.is_hide_set()).map(|one| one.get_name()).collect();
    }
    if let Some((_, value)) = endpoint.route.default.filter(|(name, _)| *name == field.name) {
        schema["default"] = value.into();
    }
    schema["description"] = description(field).into();
    schema
}

fn parameter(name: &str, place: &str, kind: &str, description: &str) -> Value {
    json!({"name": name, "in": place, "required": place == "path", "description": description, "schema": {"type": kind}})
}

fn wait(default: &str) -> Value {
    let text = format!(
        "How long to wait for the operation's end, such as 30s; at most 60s. The default is {default}."
    );
    parameter("wait", "query", "string", &text)
}

fn answer(description: &str, schema: &Value) -> Value {
    json!({"description": description, "content": {"application/json": {"schema": schema}}})
}

fn responses(mut own: Value) -> Value {
    let content = json!({PROBLEM_TYPE: {"schema": reference("Problem")}});
    own["default"] = json!({"description": "An error, with what to do about it.", "content": content});
    own
}

fn operation(endpoint: &Endpoint) -> Value {
    let route = &endpoint.route;
    let (mut parameters, mut properties, mut required) = (Vec::new(), Map::new(), Vec::new());
    for field in endpoint.fields.iter().filter(|field| field.form != Form::Body) {
        if field.is_in_path || !route.has_body() {
            parameters.push(json!({
                "name": field.name, "in": if field.is_in_path { "path" } else { "query" },
                "required": field.is_required, "schema": schema(endpoint, field),
            }));
        } else {
            properties.insert(field.name.clone(), schema(endpoint, field));
            required.extend(field.is_required.then_some(&field.name));
        }
    }
    let answers = if route.kind == Kind::Kubeconfig {
        let about = "A kubeconfig with a private key and a certificate that lasts at most an hour.";
        json!({"200": answer(about, &json!({"type": "object"}))})
    } else if route.kind == Kind::Read {
        let named = |name: &str| if name.is_empty() { json!({"type": "object"}) } else { reference(name) };
        let schema = match route.answer.strip_prefix('[') {
            Some(name) => json!({"type": "array", "items": named(name.trim_end_matches(']'))}),
            None => named(route.answer),
        };
        json!({"200": answer("What the command prints with `-o json`.", &schema)})
    } else {
        let key = "Any text of up to 255 bytes. A repetition of the request returns the first operation.";
        parameters.extend([wait("10s"), parameter("Idempotency-Key", "header", "string", key)]);
        let dry_run =
            || parameter("dry_run", "query", "boolean", "Return the plan as the result, and sign nothing.");
        parameters.extend((route.kind == Kind::Change).then(dry_run));
        json!({
            "200": answer("The operation has succeeded.", &reference("Operation")),
            "202": answer("The operation is running or pending.", &reference("Operation")),
        })
    };
    let mut operation = json!({
        "operationId": route.id, "tags": [route.command.split(' ').next()],
        "summary": endpoint.grammar.get_about().map(ToString::to_string),
        "description": format!("Runs `qb {}`.", format!("{} {}", route.command, route.fixed).trim_end()),
        "parameters": parameters, "responses": responses(answers),
    });
    if route.has_body() {
        let schema = json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false});
        operation["requestBody"] =
            json!({"required": !required.is_empty(), "content": {"application/json": {"schema": schema}}});
    } else if route.takes_file {
        let about = "The file in YAML or JSON. It must not name other files or variables.";
        let content = json!({"application/json": {"schema": {"type": "object"}}});
        operation["requestBody"] = json!({"required": true, "description": about, "content": content});
    }
    operation
}

fn operation_schema() -> Value {
    let states = "`pending`: it is signed, but needs more signatures or more time, or preflight blocks it, and the server stops tracking it. \
        `unknown`: it was interrupted or lost its connection, and may have been signed.";
    let mut properties = json!({
        "v": {"type": "integer", "description": "Version of this document: 1."},
        "id": {"type": "string"},
        "kind": {"type": "string", "description": "The operationId of the request."},
        "state": {"type": "string", "enum": ["running", "succeeded", "failed", "pending", "unknown"], "description": states},
        "dry_run": {"type": "boolean"},
        "started_ms": {"type": "integer", "description": "Milliseconds since 1970."},
        "ended_ms": {"type": ["integer", "null"]},
        "result": {"description": "The last document that the command printed with `-o json`, or null."},
        "error": {"oneOf": [reference("Problem"), {"type": "null"}]},
        "warnings": {"type": "array", "items": {"type": "string"}},
    });
    let required = Vec::from_iter(properties.as_object().into_iter().flat_map(Map::keys).cloned());
    let secret =
        "The content of a new join token's file. It is lost after ten minutes, or when the server stops.";
    properties["secret"] = json!({"type": "string", "description": secret});
    json!({"type": "object", "description": "A change, or its dry run.", "properties": properties, "required": required})
}

/// Copies from `all` the schemas that `value` refers to, and those that they refer to.
fn copy_referenced(value: &Value, all: &Value, found: &mut Map<String, Value>) {
    match value {
        Value::Array(list) => list.iter().for_each(|inner| copy_referenced(inner, all, found)),
        Value::Object(map) => map.values().for_each(|inner| copy_referenced(inner, all, found)),
        Value::String(text) => {
            if let Some(name) = text.strip_prefix(SCHEMAS).filter(|name| !found.contains_key(*name)) {
                found.insert(name.to_owned(), all[name].clone());
                copy_referenced(&all[name], all, found);
            }
        }
        _ => {}
    }
}

/// The document.
pub(super) fn document(endpoints: &[Endpoint]) -> Value {
    let mut paths = json!({"/v1/operations/{id}": {"get": {
        "operationId": "getOperation", "tags": ["operation"], "summary": "Show an operation",
        "parameters": [parameter("id", "path", "string", "The operation's id"), wait("0s")],
        "responses": responses(json!({"200": answer("The operation, in any state.", &reference("Operation"))})),
    }}});
    for endpoint in endpoints {
        paths[endpoint.route.path][endpoint.route.method] = operation(endpoint);
    }
    let (mut all, mut schemas) = (qb_portal::openapi::document()["components"]["schemas"].take(), Map::new());
    all["Operation"] = operation_schema();
    copy_referenced(&paths, &all, &mut schemas);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "qb serve", "version": env!("CARGO_PKG_VERSION"),
            "description": "Each route runs a command of `qb` on the computer that serves it, and signs with its key.",
        },
        "security": [{"bearer": []}],
        "paths": paths,
        "components": {"schemas": schemas, "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}}},
    })
}
