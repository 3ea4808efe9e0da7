//! The server between a client and a door: it records answers, replays them with lies, and captures what is signed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::fleet::{self, Withheld};
use super::lies::{Lie, SUBMIT};
use super::wire::{Address, Connection, Message, Stream, splice};
use super::{CAPTURED, Ending, signed};

/// The path of logins. A check replays its first one, because a door limits their rate.
pub(super) const LOGIN: &str = "/v1/login";

/// Identifies a request: its route, and the part of its body that does not differ from run to run.
type RequestKey = (String, String);

#[derive(Default)]
pub(super) struct State {
    /// Whether a check runs. Otherwise everything is forwarded.
    pub(super) is_checking: bool,
    pub(super) recorded: BTreeMap<RequestKey, Message>,
    /// Changes that count as part of the honest answers.
    pub(super) given: Vec<Lie>,
    pub(super) lies: Vec<Lie>,
    pub(super) signed: Vec<Value>,
    pub(super) ending: Ending,
    /// What this run has appended, if entries are accepted instead of refused.
    pub(super) withheld: Option<Withheld>,
    /// The shapes of the lies that made an answer unparsable in any check.
    pub(super) unparsable: BTreeSet<String>,
    /// The digest of the bundle that was sent last, and the digest that it had when its answer was recorded.
    rebuilt: Option<(String, String)>,
    /// Connections that carry another protocol.
    links: Vec<Box<dyn Stream>>,
    refuses_links: bool,
    is_stopped: bool,
}

struct Shared {
    door: Address,
    state: Mutex<State>,
}

/// A proxy in front of a door. It stops listening when it is dropped.
pub struct Proxy {
    address: Address,
    shared: Arc<Shared>,
    listener: Option<JoinHandle<()>>,
}

impl Proxy {
    /// Starts a proxy, which forwards everything unchanged outside [`Self::check`].
    ///
    /// # Errors
    /// The address is in use.
    pub fn start(listen: &Address, door: Address) -> Result<Self> {
        let accept = listen.listen().with_context(|| format!("cannot listen at {listen:?}"))?;
        let shared = Arc::new(Shared { door, state: Mutex::default() });
        let server = Arc::clone(&shared);
        let listener = thread::spawn(move || {
            while let Some(mut client) = accept().ok().filter(|_| !server.state().is_stopped) {
                let server = Arc::clone(&server);
                // An error closes the connection, which the client reports.
                thread::spawn(move || server.serve(&mut client));
            }
        });
        Ok(Self { address: listen.clone(), shared, listener: Some(listener) })
    }

    /// The payloads that were captured in the current run.
    pub fn signed(&self) -> Vec<Value> {
        self.state().signed.clone()
    }

    /// Counts a file that the current run wrote as signed, if it is an envelope that was not sent as well.
    pub fn capture(&self, file: &[u8]) {
        let mut state = self.state();
        let payload = signed::payload(file).filter(|payload| !state.signed.contains(payload));
        state.signed.extend(payload);
    }

    /// Records how the current run ended.
    pub fn set_ending(&self, ending: Ending) {
        self.state().ending = ending;
    }

    /// Closes the links of sites and refuses new ones, so that a relay behind the proxy sees its sites as offline.
    pub fn cut_links(&self) {
        let mut state = self.state();
        state.refuses_links = true;
        for link in &state.links {
            // It may be closed already.
            let _ = link.close();
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        // The listener sees the flag after its next connection.
        if let (Ok(_), Some(listener)) = (self.address.connect(), self.listener.take()) {
            let _ = listener.join();
        }
        if let Address::Unix(path) = &self.address {
            let _ = std::fs::remove_file(path);
        }
    }
}

/// The route of a request about sites, without the site's name, such as `GET /nodes`; or about a fleet, such as
/// `GET /fleet/reports`.
fn route(request: &Message) -> Option<String> {
    let (method, path) = request.start.split_once(' ')?;
    if let Some(below) = path.strip_prefix("/v1/fleets") {
        let leaf = below.strip_prefix('/').and_then(|below| below.split_once('/'));
        return Some(
            leaf.map_or_else(|| request.start.clone(), |(_, leaf)| format!("{method} /fleet/{leaf}")),
        );
    }
    // A site that a command removes from the relay is gone for the next run.
    if path.starts_with("/v1/register/") {
        return Some(format!("{method} /v1/register"));
    }
    let Some(below) = path.strip_prefix("/v1/sites")?.strip_prefix('/') else {
        return Some(request.start.clone());
    };
    Some(format!("{method} /{}", below.split_once('/').map_or("", |(_, leaf)| leaf)))
}

fn body_key(body: &[u8]) -> String {
    // A bundle that the command builds has a new time in each run.
    if let Ok((_, mut manifest)) = qb_drivers::bundle::peek(body) {
        manifest.created_ms = qb_model::ids::Millis(0);
        return format!("{manifest:?}");
    }
    // A request for a plan contains a draft with a new id and time.
    let draft = serde_json::from_slice::<Value>(body)
        .ok()
        .and_then(|request| serde_json::from_str::<Value>(request["payload"].as_str()?).ok());
    match draft {
        Some(intent) => intent["action"].to_string(),
        None => qb_model::Digest(Sha256::digest(body).into()).to_string(),
    }
}

impl State {
    /// The site that a request reads, if the command works on a fleet's sites, and so may read the same route of several.
    fn site_key(&self, request: &Message) -> String {
        let is_of_fleet = self.recorded.keys().any(|(route, _)| route == "GET /fleet/reports");
        let below = request.start.strip_prefix("GET /v1/sites/").filter(|_| is_of_fleet);
        below.and_then(|below| below.split('/').next()).unwrap_or_default().to_owned()
    }

    /// The answer to a request that the door must not get, or has answered before.
    fn answer(&mut self, key: &RequestKey, request: &Message) -> Option<Message> {
        // A bundle that a command builds for a fleet has another digest in each run.
        if let Some((sent, _)) =
            key.0.strip_prefix("POST /fleet/bundles/").and_then(|rest| rest.split_once('?'))
        {
            self.rebuilt = Some((sent.to_owned(), "the uploaded bundle".to_owned()));
        }
        if let Some(recorded) = self.recorded.get(key) {
            let mut answer = recorded.clone();
            self.acknowledge_bundle(request, &mut answer);
            self.lies.iter().for_each(|lie| lie.apply(&key.0, &mut answer));
            return Some(answer);
        }
        if let Some(answer) = self.withheld.as_ref().and_then(|withheld| withheld.answer(&key.0)) {
            return Some(answer);
        }
        if key.0.ends_with(LOGIN) {
            return None;
        }
        // A publisher's key has signed this bundle, and the honest run did not send it.
        let is_new_bundle = key.0 == "POST /bundles" && !self.lies.is_empty();
        let payload = if is_new_bundle { json!({"bundle": key.1}) } else { signed::payload(&request.body)? };
        let mut payload = match &self.rebuilt {
            Some((sent, first)) => serde_json::from_str(&payload.to_string().replace(sent, first)).ok()?,
            None => payload,
        };
        fleet::expand_parts(&mut payload, &request.body);
        let withheld = self.withheld.as_mut().filter(|_| key.0 == fleet::APPEND);
        let stored = withheld.and_then(|withheld| withheld.append(&request.body, &payload));
        self.signed.push(payload);
        if stored.is_some() {
            return stored;
        }
        let mut answer = Message::problem(422, "captured", CAPTURED);
        self.lies.iter().for_each(|lie| lie.apply(SUBMIT, &mut answer));
        Some(answer)
    }

    /// Puts the digest of the bundle in `request`, if it has one, into the recorded answer. The same files get another digest
    /// in each run, and `qb` refuses an answer about another bundle.
    fn acknowledge_bundle(&mut self, request: &Message, answer: &mut Message) {
        if let Ok((sent, _)) = qb_drivers::bundle::peek(&request.body)
            && let Ok(view) = serde_json::from_slice::<Value>(&answer.body)
            && let Some(first) = view["digest"].as_str()
        {
            let sent = sent.to_string();
            answer.body = String::from_utf8_lossy(&answer.body).replace(first, &sent).into_bytes();
            self.rebuilt = Some((sent, first.to_owned()));
        }
    }

    /// Records the door's answer, and alters it for the client.
    fn record(&mut self, key: &RequestKey, answer: &mut Message) {
        self.given.iter().for_each(|given| given.apply(&key.0, answer));
        self.recorded.insert(key.clone(), answer.clone());
        self.lies.iter().for_each(|lie| lie.apply(&key.0, answer));
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, client: &mut Connection) -> Result<()> {
        let mut is_last = false;
        while !is_last {
            let mut request = Message::read_head(client)?;
            request.read_body(client)?;
            // The door then sends the whole trust log, so that there is one to lie about.
            if let Some((start, _)) = request.start.split_once("?trust_log=") {
                request.start = start.to_owned();
            }
            is_last = request.header("connection") == Some("close");
            if request.header("upgrade").is_some() {
                let mut state = self.state();
                if state.refuses_links {
                    return Ok(());
                }
                let door = self.door.connect()?;
                state.links.push(client.get_ref().duplicate()?);
                drop(state);
                return splice(client, &request, door);
            }
            let key = if !self.state().is_checking {
                None
            } else if request.start.ends_with(LOGIN) {
                Some((request.start.clone(), String::new()))
            } else {
                route(&request)
                    .map(|route| (route, self.state().site_key(&request) + &body_key(&request.body)))
            };
            if let Some(key) = &key {
                let known = self.state().answer(key, &request);
                if let Some(answer) = known {
                    client.get_mut().write_all(&answer.as_answer())?;
                    continue;
                }
                // Only a whole and uncompressed answer can be altered.
                request.remove_header("accept-encoding");
                request.remove_header("if-none-match");
            }
            let mut door = self.door.connect()?;
            door.get_mut().write_all(&request.as_request())?;
            let mut answer = Message::read_head(&mut door)?;
            if answer.header("content-type").is_some_and(|kind| kind.starts_with("text/event-stream")) {
                client.get_mut().write_all(&answer.as_stream())?;
                io::copy(&mut door, client.get_mut())?;
                return Ok(());
            }
            answer.read_body(&mut door)?;
            if let Some(key) = &key {
                self.state().record(key, &mut answer);
            }
            client.get_mut().write_all(&answer.as_answer())?;
        }
        Ok(())
    }
}
