//! The API of a door or of `qb serve`: its own OpenAPI document, flattened to one line a route, parameter, field and word.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::record::{Promise, Record};
use crate::relay::Relay;

/// What a relay serves besides the API: packages, registration, links. The document of 0.1.0 does not list it.
const RELAY: [(&str, &str); 8] = [
    ("GET", "/packages/{site}/SHA256SUMS"),
    ("GET", "/packages/{site}/qb-agent.deb"),
    ("GET", "/packages/{site}/qb-agent.rpm"),
    ("GET", "/packages/qb-agent.deb"),
    ("GET", "/packages/qb-agent.rpm"),
    ("GET", "/enroll/{site}"),
    ("GET", "/v1/link"),
    ("POST", "/v1/register"),
];
/// Where a reference leads.
const SCHEMAS: &str = "#/components/schemas/";

/// The schemas of a document, and the names of those that describe signed payloads.
#[derive(Debug, Clone, Default)]
pub struct Schemas(BTreeMap<String, Value>, BTreeSet<String>);

impl Schemas {
    /// Those of an OpenAPI document.
    ///
    /// # Errors
    /// It has none.
    pub fn of(document: &Value) -> Result<Self> {
        let all = document.pointer("/components/schemas").and_then(Value::as_object);
        let all = all.context("this is no document of an API")?;
        let schemas =
            Self(all.iter().map(|(name, schema)| (name.clone(), schema.clone())).collect(), BTreeSet::new());
        let mut payloads = BTreeSet::new();
        all.keys()
            .filter(|name| name.ends_with("Payload"))
            .for_each(|name| schemas.reach(name, &mut payloads));
        Ok(Self(schemas.0, payloads))
    }

    /// The schema that an object looks like: it has every field that must be there, and no other than the
    /// schema's. Of several, the one with the fewest fields that are missing. Payloads do not count: releases
    /// before 0.4 had no schemas for them, so their records name each field.
    pub fn name_of(&self, object: &serde_json::Map<String, Value>) -> Option<&str> {
        let looks_like = |schema: &Value| {
            let fields = schema["properties"].as_object()?;
            let must = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let fits = object.keys().all(|key| fields.contains_key(key))
                && must.into_iter().all(|key| object.contains_key(key));
            fits.then(|| fields.len() - object.len())
        };
        let answers = self.0.iter().filter(|(name, _)| !self.1.contains(*name));
        let fitting = answers.filter_map(|(name, schema)| Some((looks_like(schema)?, name)));
        fitting.min().map(|(_, name)| name.as_str())
    }

    /// Adds a schema's name and all that it leads to.
    fn reach(&self, name: &str, found: &mut BTreeSet<String>) {
        if let Some(schema) = self.0.get(name).filter(|_| found.insert(name.to_owned())) {
            references(schema).iter().for_each(|next| self.reach(next, found));
        }
    }
}

fn references(schema: &Value) -> Vec<String> {
    match schema {
        Value::Object(all) => {
            let own = all.get("$ref").and_then(Value::as_str).and_then(|r| r.strip_prefix(SCHEMAS));
            own.map(str::to_owned).into_iter().chain(all.values().flat_map(references)).collect()
        }
        Value::Array(all) => all.iter().flat_map(references).collect(),
        _ => Vec::new(),
    }
}

/// What kinds a schema allows: `string`, `null`, `[NodeView]`.
fn kinds(schema: &Value) -> BTreeSet<String> {
    let named = schema["$ref"].as_str().and_then(|r| r.strip_prefix(SCHEMAS));
    let either = ["oneOf", "anyOf", "allOf"].iter().filter_map(|of| schema[of].as_array()).flatten();
    let mut found: BTreeSet<String> =
        named.map(str::to_owned).into_iter().chain(either.flat_map(kinds)).collect();
    let own = match &schema["type"] {
        Value::Array(all) => all.iter().filter_map(Value::as_str).collect(),
        Value::String(one) => vec![one.as_str()],
        _ => Vec::new(),
    };
    for kind in own {
        found.insert(if kind == "array" {
            let items: Vec<String> = kinds(&schema["items"]).into_iter().collect();
            format!("[{}]", items.join("|"))
        } else {
            kind.to_owned()
        });
    }
    if found.is_empty() {
        found.insert("anything".to_owned());
    }
    found
}

/// The routes of an API's document.
///
/// # Errors
/// It is none.
pub fn record(document: &Value) -> Result<Record> {
    let schemas = Schemas::of(document)?;
    let mut record = Record::default();
    let (mut asked, mut answered) = (BTreeSet::new(), BTreeSet::new());
    for (path, item) in document["paths"].as_object().into_iter().flatten() {
        for (method, operation) in item.as_object().into_iter().flatten() {
            let route = format!("{} {path}", method.to_uppercase());
            let (body, answers) = (&operation["requestBody"], &operation["responses"]);
            references(body).iter().for_each(|name| schemas.reach(name, &mut asked));
            references(answers).iter().for_each(|name| schemas.reach(name, &mut answered));
            route_of(&mut record, &route, operation);
        }
    }
    for (name, schema) in &schemas.0 {
        let ways = (asked.contains(name), answered.contains(name));
        schema_of(&mut record, name, schema, ways);
    }
    Ok(record)
}

/// The routes of `qb serve`, with the fields of their bodies and the names that generated clients give them.
///
/// # Errors
/// The program prints no document.
pub fn of_serve(qb: &Path) -> Result<Record> {
    let home = tempfile::tempdir()?;
    let mut command = std::process::Command::new(qb);
    command.env_clear().env("QB_CONFIG", home.path().join("config.toml"));
    let printed = command.args(["serve", "--openapi", "--output=json"]).output()?;
    ensure!(
        printed.status.success(),
        "qb serve --openapi fails: {}",
        String::from_utf8_lossy(&printed.stderr)
    );
    let document: Value = serde_json::from_slice(&printed.stdout)?;
    let mut record = record(&document)?;
    for (path, item) in document["paths"].as_object().into_iter().flatten() {
        for (method, operation) in item.as_object().into_iter().flatten() {
            let route = format!("{} {path}", method.to_uppercase());
            let name = operation["operationId"].as_str().unwrap_or_default();
            record.add(&route, Promise::default().stays("operationId", name));
            let body = &operation["requestBody"]["content"]["application/json"]["schema"];
            for (field, schema) in body["properties"].as_object().into_iter().flatten() {
                let required =
                    body["required"].as_array().is_some_and(|all| all.iter().any(|one| one == field));
                let words = schema["enum"].as_array().into_iter().flatten().filter_map(Value::as_str);
                let mut promise =
                    Promise { required, ..Promise::default().takes(kinds(schema)).takes(words) };
                if let Some(default) = schema["default"].as_str() {
                    promise = promise.stays("default", default);
                }
                record.add(format!("{route} body {field}"), promise);
            }
        }
    }
    Ok(record)
}

/// The routes of a relay alone, which has a site of this id and packages.
///
/// # Errors
/// It does not answer.
pub fn of_relay(relay: &Relay, site: &str) -> Result<Record> {
    let mut record = Record::default();
    for (method, path) in RELAY {
        let asked = path.replace("{site}", site);
        let status = match method {
            "GET" => relay.door().status(&asked)?,
            _ => relay.door().post(&asked, b"{}")?.status,
        };
        // Whoever asks wrongly hears why; only what is not there is not found.
        if status != 404 && status != 405 {
            record.add(format!("relay {method} {path}"), Promise::default());
        }
    }
    Ok(record)
}

fn route_of(record: &mut Record, route: &str, operation: &Value) {
    record.add(route, Promise::default());
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        let (name, place) = (parameter["name"].as_str(), parameter["in"].as_str());
        let (name, place) = (name.unwrap_or_default(), place.unwrap_or_default());
        let required = parameter["required"] == true;
        // Whoever uses a route fills the holes of its path: their names are nobody's business.
        if place != "path" {
            let promise = Promise { required, ..Promise::default().takes(kinds(&parameter["schema"])) };
            record.add(format!("{route} {place}:{name}"), promise);
        }
    }
    let contents = |body: &Value| -> Vec<String> {
        let each = body["content"].as_object().into_iter().flatten();
        each.flat_map(|(kind, content)| {
            kinds(&content["schema"]).into_iter().map(move |of| format!("{kind}: {of}"))
        })
        .collect()
    };
    let body = &operation["requestBody"];
    if !body.is_null() {
        let required = body["required"] == true;
        record.add(format!("{route} body"), Promise { required, ..Promise::default().takes(contents(body)) });
    }
    for (status, answer) in operation["responses"].as_object().into_iter().flatten() {
        record.add(format!("{route} {status}"), Promise::default().gives(contents(answer)));
    }
}

/// A schema, its fields and its words. Fields that are sent may take more later, those that come may not.
fn schema_of(record: &mut Record, name: &str, schema: &Value, (asked, answered): (bool, bool)) {
    let both = |kinds: BTreeSet<String>| {
        let promise = if asked { Promise::default().takes(kinds.clone()) } else { Promise::default() };
        if answered { promise.gives(kinds) } else { promise }
    };
    let words = schema["enum"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let words: Vec<&str> = words.collect();
    if !words.is_empty() {
        record.add(name, Promise::default().takes(words));
        return;
    }
    let Some(fields) = schema["properties"].as_object() else {
        record.add(name, both(kinds(schema)));
        return;
    };
    record.add(name, Promise::default());
    let must: Vec<&str> =
        schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    for (field, schema) in fields {
        let mut kinds = kinds(schema);
        if !must.contains(&field.as_str()) {
            kinds.insert("null".to_owned());
        }
        let required = asked && must.contains(&field.as_str());
        record.add(format!("{name} {field}"), Promise { required, ..both(kinds) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_document_is_one_line_a_promise() {
        let schema = |name: &str| json!({ "$ref": format!("{SCHEMAS}{name}") });
        let document = json!({
            "paths": { "/cups/{cup}": { "post": {
                "parameters": [
                    { "name": "cup", "in": "path", "required": true, "schema": { "type": "string" } },
                    { "name": "wait", "in": "query", "schema": { "type": "string" } },
                ],
                "requestBody": { "required": true, "content": { "application/json": { "schema": schema("Order") } } },
                "responses": { "200": { "content": { "application/json": {
                    "schema": { "type": "array", "items": schema("Cup") } } } } },
            } } },
            "components": { "schemas": {
                "Order": { "properties": { "drink": { "type": "string" } }, "required": ["drink"] },
                "Cup": { "properties": { "size": schema("Size"), "of": { "type": ["string", "null"] } },
                    "required": ["size"] },
                "Size": { "enum": ["big", "small"] },
            } },
        });
        let told = record(&document).and_then(|record| record.text()).expect("a record");
        let lines: Vec<&str> = told.lines().map(|line| line.trim_end_matches(',')).collect();
        let wanted = [
            "{",
            r#""Cup": {}"#,
            r#""Cup of": {"gives":["null","string"]}"#,
            r#""Cup size": {"gives":["Size"]}"#,
            r#""Order": {}"#,
            r#""Order drink": {"required":true,"takes":["string"]}"#,
            r#""POST /cups/{cup}": {}"#,
            r#""POST /cups/{cup} 200": {"gives":["application/json: [Cup]"]}"#,
            r#""POST /cups/{cup} body": {"required":true,"takes":["application/json: Order"]}"#,
            r#""POST /cups/{cup} query:wait": {"takes":["string"]}"#,
            r#""Size": {"takes":["big","small"]}"#,
            "}",
        ];
        assert_eq!(lines, wanted);
        let schemas = Schemas::of(&document).expect("schemas");
        let name = |object: Value| schemas.name_of(object.as_object()?).map(str::to_owned);
        assert_eq!(name(json!({ "size": "big" })).as_deref(), Some("Cup"));
        assert_eq!(name(json!({ "size": "big", "colour": 1 })), None);
        assert_eq!(name(json!({ "of": null })), None);
    }
}
