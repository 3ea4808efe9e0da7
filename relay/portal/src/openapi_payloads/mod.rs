//! Schemas of what clients sign. `tests/tests/site/payloads.rs` compares them with the golden vectors and the types of `qb-model`.

mod documents;
mod fleet;

use serde_json::{Value, json};

const ACTION: &str = "#/components/schemas/Action";

/// The routes that carry an envelope, as method and path, with the schemas that its payload may have.
const ROUTES: [(&str, &str, &[&str]); 7] = [
    ("post", "/v1/login", &["LoginPayload"]),
    ("post", "/v1/sites/{site}/intents", &["IntentPayload", "TrustRecoverPayload"]),
    ("post", "/v1/sites/{site}/bundles", &["BundlePayload"]),
    ("post", "/v1/sites/{site}/bundles/{digest}", &["BundlePayload"]),
    ("post", "/v1/fleets/{fleet}/bundles/{digest}", &["BundlePayload"]),
    ("get", "/v1/sites/{site}/charter", &["CharterPayload"]),
    ("get", "/v1/sites/{site}/clusters/{name}/tunnel", &["GrantPayload"]),
];
/// The fields that hold an envelope, a payload or the parts of an order as text, with the schema of that content.
const FIELDS: [(&str, &str, &str); 17] = [
    ("Registration", "charter", "CharterPayload"),
    ("Registration", "intent", "IntentPayload"),
    ("PlanRequest", "payload", "IntentPayload"),
    ("DownloadRequest", "request", "DownloadPayload"),
    ("DownloadRequest", "manifest", "BundlePayload"),
    ("FleetRegistration", "entry", "FleetEntryPayload"),
    ("FleetAppend", "entry", "FleetEntryPayload"),
    ("FleetAppend", "parts", "FleetParts"),
    ("FleetPartsView", "parts", "FleetParts"),
    ("FleetPendingView", "entry", "FleetEntryPayload"),
    ("FleetLogView", "entries", "FleetEntryPayload"),
    ("FleetArchive", "entries", "FleetEntryPayload"),
    ("FleetCheckpoint", "checkpoint", "FleetCheckpointPayload"),
    ("FleetCheckpointView", "checkpoint", "FleetCheckpointPayload"),
    ("FleetCheckpointView", "entries", "FleetEntryPayload"),
    ("FleetPartialLog", "checkpoint", "FleetCheckpointPayload"),
    ("FleetCharters", "charters", "CharterPayload"),
];

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn list(description: &str, items: &Value) -> Value {
    json!({"type": "array", "description": description, "items": items})
}

/// The choices of an enumeration that have no value.
fn words(all: &[&str]) -> Vec<Value> {
    all.iter().map(|word| json!({"const": word})).collect()
}

/// A choice of an enumeration that has a value.
fn tagged(name: &str, value: &Value) -> Value {
    json!({"type": "object", "properties": {name: value}, "required": [name], "additionalProperties": false})
}

/// A part of the generated schema of an order, by a JSON pointer from its fields on.
fn of_order(name: &str, pointer: &str) -> Value {
    let order = qb_model::action::descriptions().into_iter().find(|order| order.class.name == name);
    let part = order.and_then(|order| order.schema(ACTION)["properties"][name].pointer(pointer).cloned());
    part.unwrap_or_default()
}

fn text(description: &str) -> Value {
    json!({"type": "string", "description": description})
}

fn integer(description: &str) -> Value {
    json!({"type": "integer", "minimum": 0, "description": description})
}

/// An object without other fields. All are required, apart from `optional`.
fn object(description: &str, properties: &Value, optional: &[&str]) -> Value {
    let names = properties.as_object().into_iter().flat_map(|all| all.keys());
    let required = Vec::from_iter(names.filter(|name| !optional.contains(&name.as_str())));
    json!({
        "type": "object", "description": description, "properties": properties, "required": required,
        "additionalProperties": false,
    })
}

fn login() -> Value {
    let properties = json!({
        "origin": text("The origin that you connected to, such as `https://relay.example`."),
        "server_key": text("`server_key` of the challenge."),
        "nonce": text("`nonce` of the challenge."),
        "issued_ms": integer("When it was signed."),
        "expires_ms": integer("When it ends: at most two minutes later."),
        "session_key": text("Any Ed25519 public key, as base64url without padding. The session is used with its token."),
    });
    object("The payload of type `application/vnd.qb.login.v1+json`.", &properties, &[])
}

fn intent() -> Value {
    let anchor = json!({"index": integer("`index` of the head."), "hash": text("`hash` of the head.")});
    let expectation = json!({
        "object": text("`admin/NAME`, `cluster/NAME`, `node/ID` or `trust`."),
        "generation": integer("The object's generation; 0 if it must not exist. Not for `trust`."),
        "hash": text("`trust` of the head. Only for `trust`."),
    });
    let expect = "What must not have changed, sorted by `object`: each has `object`, and `generation` or `hash`. Orders that \
        need a quorum of owners must name `trust`, with `trust` of the head as `hash`. A removal names no generation.";
    let properties = json!({
        "v": integer("1."),
        "site": text("The site's id."),
        "id": text("A new ULID, in capitals."),
        "by": text("The id of the administrator who signs."),
        "issued_ms": integer("When it was signed."),
        "expires_ms": integer("When it ends; `qb` gives it 15 minutes."),
        "anchor": object("`index` and `hash` from `GET /v1/sites/{site}/head`.", &anchor, &[]),
        "after": {
            "type": "array", "items": {"type": "string"}, "maxItems": qb_model::limits::AFTER,
            "description": "Digests of intents that must have an outcome first, sorted by their bytes.",
        },
        "expect": {
            "type": "array", "maxItems": qb_model::limits::EXPECT, "description": expect,
            "items": object("What the signer has seen.", &expectation, &["generation", "hash"]),
        },
        "action": {"$ref": ACTION},
        "note": text("A remark for the audit log, at most 256 bytes."),
    });
    object("The payload of type `application/vnd.qb.intent.v1+json`.", &properties, &["after", "note"])
}

/// Adds the schemas to a document, and names each as `x-payload` wherever its envelope is sent.
pub(crate) fn add(document: &mut Value) {
    let orders = Vec::from_iter(qb_model::action::descriptions().iter().map(|order| order.schema(ACTION)));
    let action =
        json!({"description": "An object with one field, which is named after the order.", "oneOf": orders});
    let own = [("LoginPayload", login()), ("IntentPayload", intent()), ("Action", action)];
    for (name, schema) in own.into_iter().chain(documents::schemas()).chain(fleet::schemas()) {
        document["components"]["schemas"][name] = schema;
    }
    for (schema, field, payload) in FIELDS {
        document["components"]["schemas"][schema]["properties"][field]["x-payload"] = reference(payload);
    }
    document["components"]["schemas"]["EnvelopeSignature"]["x-sso-payload"] =
        reference("SsoSignaturePayload");
    for (method, path, payloads) in ROUTES {
        let operation = &mut document["paths"][path][method];
        let place = if method == "post" { &mut operation["requestBody"] } else { operation };
        place["x-payload"] = match payloads {
            [one] => reference(one),
            all => json!({"oneOf": Vec::from_iter(all.iter().copied().map(reference))}),
        };
    }
}
