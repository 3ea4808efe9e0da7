//! Writes the page `docs/api.md` from the OpenAPI document.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use qb_portal::error::code;
use qb_portal::openapi::document;
use serde_json::Value;

/// The topics of the page in their order, as `(tag of the routes, heading)`.
const TOPICS: [(&str, &str); 15] = [
    ("door", "Door"),
    ("login", "Login"),
    ("site", "Site"),
    ("node", "Nodes"),
    ("token", "Join tokens"),
    ("preflight", "Preflight"),
    ("cluster", "Clusters"),
    ("bundle", "Bundles"),
    ("admin", "Administrators"),
    ("intent", "Intents"),
    ("event", "Events"),
    ("audit", "Audit log"),
    ("alert", "Alerts and metrics"),
    ("org", "Orgs at a relay"),
    ("fleet", "Fleets at a relay"),
];
/// What the examples put in place of the parameters of a path.
const EXAMPLES: [(&str, &str); 9] = [
    ("/sessions/{id}", "/sessions/$ID"),
    ("{org}", "acme"),
    ("{key}", "$KEY"),
    ("{site}", "lyon"),
    ("{node}", "web-1"),
    ("{name}", "shop"),
    ("{run}", "latest"),
    ("{digest}", "$DIGEST"),
    ("{id}", "$DIGEST"),
];
const SOCKET: &str = "--unix-socket /run/qb/agent/agent.sock";
const INTRODUCTION: &str = "\
# HTTP API

Generated from the API's own OpenAPI document by `QB_BLESS=1 cargo test -p qb-portal`.

Every agent serves this API at its local socket and, with TLS, at port 8443. A relay serves it for all its sites. The
same version of the document is at `/v1/openapi.json` of each door.

- **Reading** needs no session at the local socket: whoever may open the socket may read. On a network, log in first, and
  send the token as `Authorization: Bearer TOKEN`.
- **Changing** a site is possible in one way only: an administrator signs an intent, and `POST /v1/sites/{site}/intents`
  submits it. `qb` signs and submits; there is no route that changes a site without a signature.
  [REST](guides/rest.md) has plain routes for which `qb` signs, and a client that signs by itself.
- A site is named by its name or its id. Times are milliseconds since 1970 (UTC), sizes are bytes.
- Reads of a site accept `consistency=linearizable`. The door then
  answers only when its copy of the state holds everything that was confirmed to anybody before.
- New fields are added at any time. Ignore fields that you do not know.
";

/// The whole page.
pub(crate) fn page() -> String {
    let document = document();
    let mut page = INTRODUCTION.to_owned();
    let mut topics: BTreeMap<&str, Vec<(&str, &str, &Value)>> = BTreeMap::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            topics.entry(text(&operation["tags"][0])).or_default().push((path, method, operation));
        }
    }
    page.push_str("\n| route | |\n|---|---|\n");
    for (tag, _) in TOPICS {
        for (path, method, operation) in &topics[tag] {
            let route = format!("{} {path}", method.to_uppercase());
            writeln!(page, "| [`{route}`](#{}) | {} |", anchor(&route), text(&operation["summary"])).unwrap();
        }
    }
    page.push_str(&errors());
    for (tag, heading) in TOPICS {
        write!(page, "\n## {heading}\n").unwrap();
        for (path, method, operation) in topics.remove(tag).unwrap() {
            page.push_str(&route(path, method, operation));
        }
    }
    assert!(topics.is_empty(), "TOPICS lacks {:?}", topics.keys());
    page.push_str(&objects(&document["components"]["schemas"]));
    page
}

fn errors() -> String {
    let mut out = String::from(
        "\n## Errors\n\nErrors have the content type `application/problem+json` and the form of a [Problem](#problem). \
         `type` is one of these codes, or the code of a site's reason to refuse the request.\n\nEvery route may answer \
         `host`, `origin`, `unauthorized`, `session_ended`, `busy`, `unavailable`, `timed_out` and `internal`. Each \
         route lists the other errors that it may answer.\n\n| status | `type` | meaning |\n|---|---|---|\n",
    );
    let mut codes = code::ALL.to_vec();
    codes.sort_unstable_by_key(|(code, status, _)| (*status, *code));
    for (code, status, meaning) in codes {
        writeln!(out, "| {status} | `{code}` | {} |", meaning.trim()).unwrap();
    }
    out
}

fn route(path: &str, method: &str, operation: &Value) -> String {
    let mut out = format!("\n### {} {path}\n\n{}\n", method.to_uppercase(), text(&operation["summary"]));
    if let Some(description) = operation["description"].as_str() {
        write!(out, "\n{description}\n").unwrap();
    }
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let parameters: Vec<&Value> =
        parameters.filter(|p| p["name"] != "site" && p["name"] != "consistency").collect();
    if !parameters.is_empty() {
        out.push_str("\n| parameter | in | type | |\n|---|---|---|---|\n");
        for p in parameters {
            let (name, place) = (text(&p["name"]), text(&p["in"]));
            writeln!(out, "| `{name}` | {place} | {} | {} |", kind(&p["schema"]), cell(&p["description"]))
                .unwrap();
        }
    }
    out.push('\n');
    if let Some(content) = operation["requestBody"]["content"].as_object() {
        for (media, body) in content {
            let about = operation["requestBody"]["description"].as_str().unwrap_or_default();
            writeln!(out, "- **Body**: {} {about}", of_media(media, &body["schema"])).unwrap();
        }
    }
    if let Some(payload) = operation["requestBody"].get("x-payload").or(operation.get("x-payload")) {
        writeln!(out, "- **Payload**: {}.", kind(payload)).unwrap();
    }
    for (status, response) in operation["responses"].as_object().unwrap() {
        if status == "default" {
            continue;
        }
        let content = response["content"].as_object().into_iter().flatten();
        let forms: Vec<String> = content.map(|(media, body)| of_media(media, &body["schema"])).collect();
        let about = response["description"].as_str().unwrap_or_default();
        writeln!(out, "- **{status}**: {}", format!("{} {about}", forms.join(" or ")).trim()).unwrap();
    }
    let errors = errors_of(path, operation);
    if !errors.is_empty() {
        writeln!(out, "- **Errors**: {}", errors.join(", ")).unwrap();
    }
    if let Some(command) = curl(path, method, operation) {
        write!(out, "\n```sh\n{command}\n```\n").unwrap();
    }
    out
}

/// The errors that a route may answer besides those of all routes. They follow from its parameters and body.
fn errors_of(path: &str, operation: &Value) -> Vec<String> {
    let mut codes = Vec::new();
    if path.contains('{') {
        codes.push(code::NOT_FOUND);
    }
    if path.contains("{node}") {
        codes.push(code::AMBIGUOUS);
    }
    let body = &operation["requestBody"]["content"];
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    if parameters.count() > usize::from(path.contains("{site}")) || !body.is_null() {
        codes.push(code::BAD_FIELD);
    }
    if !body.is_null() {
        codes.extend([code::CONTENT_TYPE, code::TOO_LARGE, code::SLOW_BODY]);
    }
    let about = format!("{} {}", text(&operation["summary"]), text(&operation["description"]));
    if about.contains("Needs the role") {
        codes.push(code::ROLE);
    }
    match text(&operation["operationId"]) {
        "challenge" => codes.push(code::NO_LOGIN),
        "login" => codes.extend([code::NO_LOGIN, code::LOGIN_NONCE, code::LOGIN_ORIGIN]),
        "tunnel" => codes.push(code::NOT_A_TUNNEL),
        _ => {}
    }
    codes.into_iter().map(|code| format!("`{code}`")).collect()
}

/// An example with curl; none for tunnels, which are no plain requests.
fn curl(path: &str, method: &str, operation: &Value) -> Option<String> {
    operation["responses"].as_object()?.keys().find(|status| status.starts_with('2'))?;
    let filled = EXAMPLES.iter().fold(path.to_owned(), |path, (hole, value)| path.replace(hole, value));
    // Only doors on a network have a login.
    let (socket, host) =
        if path == "/v1/login" { ("", "https://relay.example") } else { (SOCKET, "http://localhost") };
    let mut parts = vec!["curl".to_owned(), socket.to_owned()];
    let media = operation["requestBody"]["content"].as_object().and_then(|content| content.keys().next());
    match media.map(String::as_str) {
        Some("application/json") => {
            parts.push("-H 'Content-Type: application/json' --data-binary @body.json".to_owned());
        }
        Some(other) => parts.push(format!("-H 'Content-Type: {other}' --data-binary @FILE")),
        None if method == "delete" => parts.push("-X DELETE -H \"Authorization: Bearer $TOKEN\"".to_owned()),
        None => {}
    }
    let answers = operation["responses"]["200"]["content"].as_object().into_iter().flatten();
    for (media, _) in answers {
        match media.as_str() {
            "application/octet-stream" => parts.push("-o FILE".to_owned()),
            "text/event-stream" => parts.push("--no-buffer".to_owned()),
            _ => {}
        }
    }
    parts.push(format!("{host}{filled}"));
    parts.retain(|part| !part.is_empty());
    Some(parts.join(" "))
}

/// All schemas with their fields.
fn objects(schemas: &Value) -> String {
    let mut out = String::from("\n## Objects\n\nFields that may be missing are marked with `?`.\n");
    for (name, schema) in schemas.as_object().unwrap() {
        write!(out, "\n### {name}\n\n{}\n", cell(&schema["description"])).unwrap();
        if let Some(fields) = schema["properties"].as_object() {
            out.push_str("\n| field | type | |\n|---|---|---|\n");
            let required: Vec<&str> = schema["required"].as_array().into_iter().flatten().map(text).collect();
            for (field, schema) in fields {
                let missing = if required.contains(&field.as_str()) { "" } else { "?" };
                let payload =
                    schema.get("x-payload").map(|it| format!(" Payload: {}.", kind(it))).unwrap_or_default();
                writeln!(out, "| `{field}`{missing} | {} | {}{payload} |", kind(schema), about(schema))
                    .unwrap();
            }
        } else if name == "Action" {
            out.push_str("\n[Orders](orders.md) has all of them, with their fields.\n");
        } else if let Some(options) =
            schema["oneOf"].as_array().filter(|all| all[0]["properties"].is_object())
        {
            out.push_str("\n| field | type | |\n|---|---|---|\n");
            for option in options {
                for (field, schema) in option["properties"].as_object().unwrap() {
                    writeln!(out, "| `{field}` | {} | {} |", kind(schema), about(option)).unwrap();
                }
            }
        } else {
            write!(out, "\n{}\n", kind(schema)).unwrap();
        }
    }
    out
}

fn of_media(media: &str, schema: &Value) -> String {
    match media {
        "application/json" if !schema.is_null() && schema["type"] != "string" => format!("{}.", kind(schema)),
        "text/event-stream" => format!("`{media}` of {}.", kind(schema)),
        _ => format!("`{media}`."),
    }
}

/// The type that a schema describes, with links to objects.
fn kind(schema: &Value) -> String {
    if let Some(name) = schema["$ref"].as_str().and_then(|r| r.rsplit('/').next()) {
        return format!("[{name}](#{})", name.to_lowercase());
    }
    if let Some(words) = schema["enum"].as_array() {
        let words: Vec<String> = words.iter().map(|word| format!("`{}`", text(word))).collect();
        return words.join(", ");
    }
    if let Some(word) = schema["const"].as_str() {
        return format!("`{word}`");
    }
    if let Some(fields) = schema["properties"].as_object() {
        let field = |(name, inner): (&String, &Value)| {
            let is_required =
                schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name));
            format!("`{name}`{}: {}", if is_required { "" } else { "?" }, kind(inner))
        };
        return format!("{{{}}}", Vec::from_iter(fields.iter().map(field)).join(", "));
    }
    if let Some(options) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        let options: Vec<String> = options.iter().map(kind).collect();
        return options.join(" or ");
    }
    let types = match &schema["type"] {
        Value::Array(all) => all.iter().map(text).collect(),
        one => vec![text(one)],
    };
    let names = types.into_iter().map(|name| match name {
        "array" => format!("list of {}", kind(&schema["items"])),
        other => other.to_owned(),
    });
    names.collect::<Vec<_>>().join(" or ")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The description of a field. If the field may be null, it is a part of the other option.
fn about(schema: &Value) -> String {
    let options = schema["oneOf"].as_array().into_iter().flatten();
    let all = std::iter::once(schema).chain(options);
    all.map(|schema| cell(&schema["description"])).find(|text| !text.is_empty()).unwrap_or_default()
}

/// A text for a cell of a table: one line.
fn cell(value: &Value) -> String {
    text(value).replace('\n', " ").replace('|', "\\|")
}

/// The anchor of a heading, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}
