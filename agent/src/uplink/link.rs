//! One link of this node to a relay. It serves the site's API to the relay, and sends events, receipts and
//! changes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use qb_link::{LinkState, NextRecord, Uplink as Connection, UplinkConfig, UplinkHandle};
use qb_model::PublicKey;
use qb_model::dsse::SecretKey;
use qb_model::state::SiteState;
use qb_portal::door::{Access, DoorConfig};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Uplink;
use super::receipts::Receipts;
use super::source::OwnState;
use super::table::Uplinks;
use crate::api::services::Services;
use crate::api::site::AgentSite;
use crate::api::{audit, fleet_report};
use crate::context::events;
use crate::context::node::Node;
use crate::site::records::by_index;

/// Most requests of a relay that wait to be served.
const REQUESTS: usize = qb_link::limits::STREAM_QUEUE;
/// Shortest time between two messages about a changed state: the relay then reads the views.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// How long a link stays open that only asks for the addresses of members.
const SEARCH_LIMIT: Duration = Duration::from_secs(10);

fn connection(
    uplink: &Uplink,
    (relay, url): (PublicKey, &str),
    waits: bool,
) -> io::Result<(Connection, UplinkHandle)> {
    let node = &uplink.node;
    Connection::new(UplinkConfig {
        dial: uplink.way.dial(url),
        relay,
        site: node.enrolment.site,
        signer: Arc::new(SecretKey::from_bytes(&node.identity.seed)),
        incarnation: node.identity.incarnation,
        source: Arc::new(OwnState { node: node.clone(), waits }),
    })
}

/// Asks a relay for the addresses of members, in the background. A relay sends them only to a node that knocks, so this
/// needs a link of its own.
pub(super) fn search(uplink: &Uplink, relay: (PublicKey, &str)) -> io::Result<()> {
    let (connection, handle) = connection(uplink, relay, true)?;
    let cancelled = uplink.node.cancel.clone().cancelled_owned();
    uplink.node.tasks.spawn(connection.run(drop, async move {
        // The link would end without its handle.
        let _handle = handle;
        _ = tokio::time::timeout(SEARCH_LIMIT, cancelled).await;
    }));
    Ok(())
}

/// A link to a relay. It closes when it is dropped.
pub(super) struct Link {
    handle: UplinkHandle,
    _stop: DropGuard,
}

impl Link {
    /// Opens a link. `waits` is true for a node that is not admitted yet and knocks through the relay.
    pub(super) fn start(
        uplink: &Arc<Uplink>,
        (relay, url): (PublicKey, &str),
        waits: bool,
        receipts: &Arc<Receipts>,
    ) -> io::Result<Self> {
        let node = &uplink.node;
        let (connection, handle) = connection(uplink, (relay, url), waits)?;
        let stop = node.cancel.child_token();
        let (streams, requests) = mpsc::channel(REQUESTS);
        let site = Arc::new(AgentSite {
            with: uplink.services.clone(),
            receipts: Some(receipts.clone()),
            join_requests: Arc::default(),
        });
        let door = DoorConfig { access: Access::Link, server_key: node.id().public_key() };
        let ended = stop.clone();
        let keys = uplink.services.sso_keys.clone();
        let refresh = axum::routing::post(move || {
            keys.report_unknown_key();
            std::future::ready(axum::http::StatusCode::NO_CONTENT)
        });
        node.tasks.spawn(qb_portal::serve(
            requests,
            qb_portal::api(site, door).route(qb_portal::sso::REFRESH_PATH, refresh),
            ended.clone().cancelled_owned(),
        ));
        // When too many requests wait, a new one is dropped and the relay repeats it.
        node.tasks
            .spawn(connection.run(move |stream| drop(streams.try_send(stream)), ended.cancelled_owned()));
        let reporter = LinkReporter {
            node: node.clone(),
            services: uplink.services.clone(),
            table: uplink.table.clone(),
            relay,
            number: uplink.table.next_number(),
            url: url.to_owned(),
            waits,
            receipts: receipts.clone(),
            handle: handle.clone(),
        };
        node.tasks.spawn(reporter.run(stop.clone()));
        Ok(Self { handle, _stop: stop.drop_guard() })
    }

    /// Whether the link is up.
    pub(super) fn is_up(&self) -> bool {
        matches!(*self.handle.state().borrow(), LinkState::Up { .. })
    }
}

/// Sends news of the site to the relay, and publishes the state of the link at this node.
struct LinkReporter {
    node: Arc<Node>,
    services: Arc<Services>,
    table: Arc<Uplinks>,
    relay: PublicKey,
    number: u64,
    url: String,
    waits: bool,
    receipts: Arc<Receipts>,
    handle: UplinkHandle,
}

impl LinkReporter {
    async fn run(self, stop: CancellationToken) {
        tokio::select! {
            () = self.publish_state() => {}
            () = self.send_changes(), if !self.waits => {}
            () = self.send_events(), if !self.waits => {}
            () = fleet_report::watch(&self.services, || self.handle.changed()), if !self.waits => {}
            () = stop.cancelled() => {}
        }
        self.table.record_link(&self.relay, self.number, None, false);
        self.node.report_now.notify_one();
    }

    /// Publishes changes of the link's state.
    async fn publish_state(&self) {
        let mut state = self.handle.state();
        let mut last_text = None;
        loop {
            let now = state.borrow_and_update().clone();
            self.table.record_link(&self.relay, self.number, Some(now.clone()), !self.waits);
            self.node.report_now.notify_one();
            let text = match now {
                LinkState::Dialling => None,
                LinkState::Up { .. } => Some(format!("is connected to the relay {}", self.url)),
                LinkState::Down { why, .. } => {
                    Some(format!("cannot connect to the relay {}: {why}; the agent tries again", self.url))
                }
            };
            // The same reason is published only once.
            if text.is_some() && text != last_text {
                let host = self.node.facts().host;
                self.node.events.publish(
                    events::now(),
                    "mesh",
                    host.as_str(),
                    text.clone().unwrap_or_default(),
                );
                last_text = text;
            }
            if state.changed().await.is_err() {
                return;
            }
        }
    }

    /// Sends receipts at once, since the relay's clients wait for them, and at a limited rate that the state
    /// changed.
    async fn send_changes(&self) {
        let mut state = self.node.state.clone();
        let own = (self.node.id(), &self.node.identity.key);
        // When to report the next change of the state, if there is one, and the earliest time for the one
        // after.
        let (mut due, mut earliest) = (None, Instant::now());
        loop {
            let site = state.latest();
            self.receipts.sign_outcomes(&site, own, |receipt, index| match next_record(&site, index) {
                Some(record) => self.handle.receipt_with_record(receipt, record),
                None => self.handle.receipt(receipt),
            });
            tokio::select! {
                changed = state.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    due.get_or_insert(earliest);
                }
                () = sleep_until(due.unwrap_or(earliest)), if due.is_some() => {
                    self.handle.changed();
                    (due, earliest) = (None, Instant::now() + MIN_INTERVAL);
                }
                () = self.receipts.added.notified() => {}
            }
        }
    }

    /// Sends the events of this node.
    async fn send_events(&self) {
        let (_, mut live) = self.node.events.listen(None);
        loop {
            match live.recv().await {
                // An event is dropped if the queue is full: the relay also reads the views.
                Ok(event) => drop(self.handle.event(event.at, &event.kind, &event.subject, &event.text)),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    }
}

/// An audit record for the relay's copy, if the state has it and the one before.
fn next_record(state: &SiteState, index: u64) -> Option<NextRecord> {
    let previous = by_index(state, index.checked_sub(1)?)?.head;
    let json = serde_json::to_vec(&audit::view(state, by_index(state, index)?)).ok()?;
    Some(NextRecord { previous, json })
}
