//! `/metrics` in the text format of Prometheus. No label names an org, a site, a key or an address.

use std::fmt::Display;
use std::sync::Arc;

use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, HeaderName};

use super::views::{Totals, valid_sessions};
use crate::clock::now;
use crate::counters::{BUCKETS, Counts, Limit};
use crate::limits::DATABASE_CHECK;
use crate::relay::Relay;
use crate::store::StoreError;

/// The text of a scrape. Values of labels are constants of this program, so none needs escaping.
#[derive(Default)]
struct Exposition {
    text: String,
    /// The name of the family that was begun last.
    name: &'static str,
}

impl Exposition {
    fn family(&mut self, name: &'static str, kind: &str, help: &str) {
        self.text += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        self.name = name;
    }

    /// Adds a sample to the last family. `rest` is what follows the family's name: a suffix and labels.
    fn sample(&mut self, rest: impl Display, value: impl Display) {
        self.text += &format!("{}{rest} {value}\n", self.name);
    }

    fn gauge(&mut self, name: &'static str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.sample("", value);
    }

    fn counter(&mut self, name: &'static str, help: &str, value: u64) {
        self.family(name, "counter", help);
        self.sample("", value);
    }
}

pub(super) async fn scrape(State(relay): State<Arc<Relay>>) -> ([(HeaderName, &'static str); 1], String) {
    let mut out = Exposition::default();
    database(&mut out, &relay).await;
    process(&mut out, &relay);
    load(&mut out, &relay);
    let counts = relay.counters.lock().clone();
    events(&mut out, &counts);
    requests(&mut out, &counts);
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], out.text)
}

/// What only the database knows. If it fails, the rest is still worth a scrape.
async fn database(out: &mut Exposition, relay: &Relay) {
    let read = async {
        Ok::<_, StoreError>((
            relay.store.count_orgs().await?,
            relay.store.waiting(now()).await?,
            valid_sessions(relay).await?,
        ))
    };
    let read = tokio::time::timeout(DATABASE_CHECK, read).await.ok().and_then(Result::ok);
    out.gauge("qb_relay_database_up", "Whether the database answered in time.", u8::from(read.is_some()));
    out.counter("qb_relay_database_errors_total", "Reads and writes that failed.", relay.store.errors());
    if let Some((orgs, waiting, sessions)) = read {
        out.gauge("qb_relay_sessions", "Valid sessions.", sessions.len());
        out.gauge("qb_relay_orgs", "Orgs.", orgs);
        out.gauge(
            "qb_relay_waiting_intents",
            "Intents that wait for a receipt.",
            waiting.values().sum::<u64>(),
        );
    }
}

fn process(out: &mut Exposition, relay: &Relay) {
    out.family("qb_relay_build_info", "gauge", "The version of the relay.");
    out.sample(format_args!("{{version=\"{}\"}}", env!("CARGO_PKG_VERSION")), 1);
    out.gauge("process_start_time_seconds", "When the process started, since 1970.", relay.started / 1_000);
    if let Some(bytes) = resident_bytes() {
        out.gauge("process_resident_memory_bytes", "Resident memory.", bytes);
    }
    out.gauge(
        "qb_relay_draining",
        "Whether the relay is shutting down.",
        u8::from(relay.draining.is_cancelled()),
    );
    if let Some(validity) = relay.validity() {
        let name = "qb_relay_certificate_expiry_timestamp_seconds";
        out.gauge(name, "When the certificate in use expires, since 1970.", validity.until / 1_000);
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1_024)
}

fn load(out: &mut Exposition, relay: &Relay) {
    let (totals, limiters) = (Totals::of(relay), &relay.limiters);
    out.family("qb_relay_sites", "gauge", "Registered sites by state.");
    for (state, count) in &totals.states {
        out.sample(format_args!("{{state=\"{}\"}}", state.word()), count);
    }
    out.gauge("qb_relay_links", "Links of gateways and standbys that this instance holds.", totals.links);
    out.gauge("qb_relay_handshakes", "Links whose handshake is not finished.", limiters.handshakes.total());
    out.gauge("qb_relay_incidents", "Cloned nodes and contradictions that were noticed.", totals.incidents);
    out.gauge("qb_relay_instances", "Running instances.", relay.instances());
    out.gauge("qb_relay_tunnels", "Open tunnels to clusters.", limiters.org_tunnels.total());
    out.gauge("qb_relay_event_streams", "Open event streams.", limiters.org_event_streams.total());
}

fn events(out: &mut Exposition, counts: &Counts) {
    let help = "Whether the last reload of the configuration succeeded.";
    out.gauge("qb_relay_config_last_reload_successful", help, u8::from(!counts.reload_failed));
    out.counter("qb_relay_intents_total", "Intents that entered the outbox.", counts.intents);
    out.counter("qb_relay_deliveries_total", "Attempts to hand an intent to a node.", counts.deliveries);
    out.counter("qb_relay_receipts_total", "Receipts that were verified and stored.", counts.receipts);
    out.family(
        "qb_relay_alert_messages_total",
        "counter",
        "Messages about the relay's own alerts, by result.",
    );
    out.sample("{result=\"accepted\"}", counts.messages);
    out.sample("{result=\"failed\"}", counts.failed_messages);
    out.family("qb_relay_refused_total", "counter", "Requests that a limit or a quota refused.");
    for (limit, label) in Limit::ALL {
        out.sample(format_args!("{{limit=\"{label}\"}}"), counts.refused.get(&limit).unwrap_or(&0));
    }
    out.family("qb_relay_links_ended_total", "counter", "Links that ended, by reason.");
    for (reason, count) in &counts.links_ended {
        out.sample(format_args!("{{reason=\"{reason}\"}}"), count);
    }
}

fn requests(out: &mut Exposition, counts: &Counts) {
    out.family("qb_relay_http_requests_total", "counter", "Responses at the public address.");
    for (route, counts) in &counts.routes {
        for ((method, code), count) in &counts.responses {
            out.sample(format_args!("{{route=\"{route}\",method=\"{method}\",code=\"{code}\"}}"), count);
        }
    }
    out.family("qb_relay_http_request_duration_seconds", "histogram", "Time until a response began.");
    for (route, counts) in &counts.routes {
        let all: u64 = counts.responses.values().sum();
        for (bound, count) in BUCKETS.iter().zip(counts.buckets) {
            out.sample(format_args!("_bucket{{route=\"{route}\",le=\"{bound}\"}}"), count);
        }
        out.sample(format_args!("_bucket{{route=\"{route}\",le=\"+Inf\"}}"), all);
        out.sample(format_args!("_sum{{route=\"{route}\"}}"), counts.time.as_secs_f64());
        out.sample(format_args!("_count{{route=\"{route}\"}}"), all);
    }
}
