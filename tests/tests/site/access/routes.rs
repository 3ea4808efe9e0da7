//! Every route at a machine's door, at its socket, at a relay, and over a link.
//!
//! Requests have no body and name nothing that could be deleted. A caller counts as allowed when the handler answers, even
//! with an error about that.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::Role;
use qb_model::dsse::Purpose;
use qb_model::envelope::Envelope;
use qb_tests::http::{self, Answer};
use qb_tests::relay::{Door, Relay};
use serde_json::Value;

use super::{Caller, Kind, Portal, SOON, Taken, documented, expected_for};

/// Logs in if the door accepts the key. Otherwise the caller goes on without a session.
fn try_login(door: Door, origin: &str, caller: &Caller) -> Result<Door> {
    let challenge: Value = door.get("/v1/login")?;
    let field = |name: &str| challenge[name].as_str().context("the challenge is incomplete");
    let login = caller.admin.login(origin, field("server_key")?.parse()?, field("nonce")?.parse()?)?;
    let answer =
        door.post("/v1/login", &caller.sign(Purpose::Login, Envelope::parse(&login)?.payload().to_vec(), 0))?;
    Ok(if answer.status == 200 { door.with_token(answer.text("token")) } else { door })
}

/// Methods and paths of all routes. The logout comes last.
fn all_routes(door: &Door) -> Result<Vec<(String, String)>> {
    let document: Value = door.get("/v1/openapi.json")?;
    let mut all = Vec::new();
    for (path, methods) in document["paths"].as_object().context("the document has no paths")? {
        let methods = methods.as_object().context("a path has no methods")?.keys();
        all.extend(methods.map(|method| (method.to_uppercase(), path.clone())));
    }
    all.sort_by_key(|(method, path)| method == "DELETE" && path == "/v1/login");
    Ok(all)
}

fn filled(path: &str) -> String {
    let unknown = "A".repeat(43);
    let values = [
        ("{site}", "lyon"),
        ("{node}", "node-1"),
        ("{name}", "blue"),
        ("{run}", "latest"),
        ("{org}", "acme"),
        ("{fleet}", "shops"),
        ("{id}", unknown.as_str()),
        ("{digest}", unknown.as_str()),
        ("{key}", unknown.as_str()),
        // A valid request for events would never end.
        ("/events", "/events?after=x"),
    ];
    values.into_iter().fold(path.to_owned(), |path, (from, to)| path.replace(from, to))
}

fn verdict(answer: &Answer) -> String {
    let (code, detail) = (answer.text("type"), answer.text("detail"));
    let word = match code.as_str() {
        "not_found"
            if ["site named", "org named", "fleet named"].iter().any(|text| detail.contains(text)) =>
        {
            "hidden"
        }
        "not_found" if detail.contains("only at a relay") => "relay only",
        "unavailable" if detail.contains("never sent through a relay") => "on site only",
        "" if answer.status < 300 => "allowed",
        "not_found" | "unavailable" | "bad_field" | "envelope" | "content_type" | "not_a_tunnel"
        | "no_login" | "connected" | "audit_complete" => "allowed",
        other => other,
    };
    word.to_owned()
}

/// `row` has the cells: who, further keys, where.
fn expected(row: &[String], kind: Kind, portal: Portal, at_relay: bool) -> Result<&'static str> {
    let has_session =
        kind.admin().is_some() || kind == if at_relay { Kind::OtherOrg } else { Kind::Recovery };
    let answer = match (row[0].as_str(), kind) {
        (who, _) if !["anybody", "a metrics token"].contains(&who) && !has_session => "unauthorized",
        _ if !at_relay && !row[2].contains("machine") => "relay only",
        ("anybody" | "any session", _) => "allowed",
        ("owner of the org", Kind::OrgOwner(_)) => {
            expected_for(row, Role::Owner, kind.rights(portal).map(|(_, class)| class))?
        }
        ("a metrics token", _) => "unauthorized",
        // No caller is in a fleet. `fleet.rs` and the tests of the relay try the roles of one.
        ("viewer of the fleet" | "operator of the fleet" | "owner of the org", _) | (_, Kind::OtherOrg) => {
            "hidden"
        }
        _ => {
            let (role, class) = kind.rights(portal).unzip();
            expected_for(row, role.unwrap_or(Role::Viewer), class)?
        }
    };
    Ok(if answer == "allowed" && at_relay && !row[2].contains("relay") { "on site only" } else { answer })
}

/// A caller, whether the door is the relay's, and that door.
pub(super) type Session = (Kind, bool, Door);

/// Has every caller try to log in at the machine and at the relay.
pub(super) fn sessions(taken: &Taken, relay: &Relay, callers: &[Caller]) -> Result<Vec<Session>> {
    let agent = &taken.site.agents[0];
    let mut sessions = Vec::new();
    for caller in callers {
        sessions.push((caller.kind, false, try_login(Door::of(agent), &agent.url(), caller)?));
        sessions.push((caller.kind, true, try_login(relay.door(), &relay.url(), caller)?));
    }
    Ok(sessions)
}

pub(super) fn mismatches(
    taken: &Taken,
    relay: &Relay,
    sessions: &[Session],
    portal: Portal,
) -> Result<Vec<String>> {
    let agent = &taken.site.agents[0];
    let routes = all_routes(&relay.door())?;
    ensure!(routes == all_routes(&Door::of(agent))?, "agent and relay have different routes");
    let (mut table, mut wrong) = (documented("routes")?, Vec::new());
    for (method, path) in routes {
        let name = format!("{method} {}", path.replace("/v1/sites/{site}/", "")).replace("GET ", "");
        let Some(row) = table.remove(&name) else {
            wrong.push(format!("{name} has no row"));
            continue;
        };
        let mut compare = |who: &str, answer: Result<Answer>, expected: &str| {
            let got = answer.map_or_else(|error| format!("{error:#}"), |answer| verdict(&answer));
            if got != expected {
                wrong.push(format!("{name}, {who}: {got}, expected {expected}"));
            }
        };
        let path = filled(&path);
        for (kind, at_relay, door) in sessions {
            let who = format!("{kind:?} at the {}", if *at_relay { "relay" } else { "machine" });
            compare(&who, door.exchange(&method, &path, &[]), expected(&row, *kind, portal, *at_relay)?);
        }
        let over_link = if row[2].contains("link") { "allowed" } else { "relay_link" };
        compare("a link", taken.relay.request(&method, &path, &[]), over_link);
        let at_socket = if row[2].contains("machine") { "allowed" } else { "relay only" };
        compare("the socket", http::within(SOON, &agent.socket(), &method, &path, &[]), at_socket);
    }
    wrong.extend(table.into_keys().map(|name| format!("{name} is not a route")));
    if taken.relay.request("GET", &taken.site.path("/state"), &[])?.text("type") != "audit_complete" {
        wrong.push("a link gets the state although the audit is complete".to_owned());
    }
    Ok(wrong)
}
