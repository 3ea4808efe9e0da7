//! Commands that talk to a running relay through its operator's socket.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use axum::http::header::HOST;
use axum::http::{Method, Request};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use qb_portal::view::Problem;
use serde_json::Value;

use super::args::{FleetVerb, InvitationVerb, OrgVerb, SessionVerb, SiteVerb, Target};
use super::print::{self, cell};

/// How long a relay may take to answer. One that is starting answers when it has verified its sites.
const DEADLINE: Duration = Duration::from_secs(60);
/// Longest answer in bytes: a list of 100,000 sites.
const ANSWER_BYTES: usize = 64 << 20;

/// Sends a request and returns the JSON of its response. A refusal is an error with the relay's reason and remedy.
#[tokio::main(flavor = "current_thread")]
async fn ask(target: &Target, method: Method, path: &str) -> Result<Value> {
    let io = qb_relay::operator::connect(&target.state()?).await?;
    let exchange = async {
        let (mut sender, connection) = http1::handshake(TokioIo::new(io)).await?;
        tokio::spawn(connection);
        let request = Request::builder().method(method).uri(path).header(HOST, "relay");
        let response = sender.send_request(request.body(Empty::<Bytes>::new())?).await?;
        let status = response.status();
        let body = http_body_util::Limited::new(response.into_body(), ANSWER_BYTES).collect().await;
        anyhow::Ok((status, body.map_err(anyhow::Error::from_boxed)?.to_bytes()))
    };
    let (status, body) = tokio::time::timeout(DEADLINE, exchange)
        .await
        .context("the relay did not answer within a minute: see journalctl -u qb-relay")?
        .context("the relay ended the connection: see journalctl -u qb-relay")?;
    if status.is_success() {
        return serde_json::from_slice(&body).context("cannot read the relay's answer");
    }
    match serde_json::from_slice::<Problem>(&body) {
        Ok(problem) => bail!("{}\n  {}", problem.detail.trim_end(), problem.remedy.unwrap_or_default()),
        Err(_) => bail!("the relay answered with {status}: restart it if it is older than this program"),
    }
}

/// Prints a list as a table with these fields as its columns.
fn list(target: &Target, path: &str, fields: &str) -> Result<()> {
    let rows = ask(target, Method::GET, path)?;
    print::either(target.output, &rows, &print::table(&rows, fields))
}

/// Makes a change, and prints the sentence that `say` makes of the answer.
fn change(target: &Target, method: Method, path: &str, say: impl FnOnce(&Value) -> String) -> Result<()> {
    let answer = ask(target, method, path)?;
    print::either(target.output, &answer, &say(&answer))
}

pub(super) fn status(target: &Target) -> Result<()> {
    let status = ask(target, Method::GET, "/status")?;
    let fields = "url key version started_ms instances signup certificate_expires_ms orgs sites connected links \
        waiting_intents sessions tunnels event_streams";
    let mut text = print::fields(&status, fields);
    for warning in status["warnings"].as_array().into_iter().flatten() {
        text += &format!("\nwarning: {}", cell(warning));
    }
    print::either(target.output, &status, &text)
}

pub(super) fn reload(target: &Target) -> Result<()> {
    change(target, Method::POST, "/reload", |answer| match &answer["needs_restart"] {
        Value::Array(keys) if keys.is_empty() => "The configuration was reloaded.".to_owned(),
        keys => format!("The configuration was reloaded. A restart is needed for: {}", cell(keys)),
    })
}

pub(super) fn org(target: &Target, verb: OrgVerb) -> Result<()> {
    match verb {
        OrgVerb::List => list(
            target,
            "/orgs",
            "name sites connected waiting_intents tunnels event_streams requests refused",
        ),
        OrgVerb::AddKey { org, key, role } => {
            change(target, Method::PUT, &format!("/orgs/{org}/keys/{key}?role={}", role.word()), |_| {
                format!("The key may register sites to {org}.")
            })
        }
        OrgVerb::RemoveKey { org, key } => {
            change(target, Method::DELETE, &format!("/orgs/{org}/keys/{key}"), |_| {
                format!("The key may no longer register sites to {org}.")
            })
        }
        OrgVerb::Remove { org } => {
            change(target, Method::DELETE, &format!("/orgs/{org}"), |_| format!("The org {org} was removed."))
        }
    }
}

pub(super) fn invitation(target: &Target, verb: InvitationVerb) -> Result<()> {
    match verb {
        InvitationVerb::List => list(target, "/invitations", "org expires_ms"),
        InvitationVerb::Create { org, days, role } => change(
            target,
            Method::POST,
            &format!("/invitations/{org}?days={days}&role={}", role.word()),
            |made| {
                let kind = if made["new_org"] == true { "new" } else { "existing" };
                let [link, url] = ["link", "relay"].map(|field| cell(&made[field]));
                format!(
                    "This link lets one key join the {kind} org {org} within {days} days:\n\n  {link}\n\n\
                     Whoever gets it opens it in a browser to create a site, or pastes it into the first of these commands:\n\n  \
                     qb relay org join\n  qb relay add {url} --org {org}"
                )
            },
        ),
        InvitationVerb::Revoke { org } => {
            change(target, Method::DELETE, &format!("/invitations/{org}"), |answer| {
                format!("Invitations to {org} that were revoked: {}.", answer["revoked"])
            })
        }
    }
}

pub(super) fn site(target: &Target, verb: SiteVerb) -> Result<()> {
    match verb {
        SiteVerb::List => list(
            target,
            "/sites",
            "org name state last_seen_ms links agent waiting_intents requests incidents id",
        ),
        SiteVerb::Remove { id, force } => {
            change(target, Method::DELETE, &format!("/sites/{id}?force={force}"), |site| {
                format!("The site {} of {} was removed.", cell(&site["name"]), cell(&site["org"]))
            })
        }
    }
}

pub(super) fn fleet(target: &Target, verb: FleetVerb) -> Result<()> {
    match verb {
        FleetVerb::List => list(target, "/fleets", "org name sites entries bytes id"),
        FleetVerb::Remove { id, force } => {
            change(target, Method::DELETE, &format!("/fleets/{id}?force={force}"), |fleet| {
                format!("The fleet {} of {} was removed.", cell(&fleet["name"]), cell(&fleet["org"]))
            })
        }
    }
}

pub(super) fn session(target: &Target, verb: SessionVerb) -> Result<()> {
    match verb {
        SessionVerb::List => list(target, "/sessions", "id orgs address opened_ms used_ms key"),
        SessionVerb::End { id } => change(target, Method::DELETE, &format!("/sessions/{id}"), |answer| {
            format!("Sessions that were ended: {}.", answer["ended"])
        }),
    }
}
