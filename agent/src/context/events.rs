//! The event stream of this node's API, for `qb events` and the portal. The latest events stay in memory, so
//! that a client can resume after the last event that it received. If that one was dropped already, it
//! continues with the oldest that is left.

use std::collections::VecDeque;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use qb_model::Millis;
use qb_portal::view::Event;
use tokio::sync::broadcast;

/// Number of events that stay in memory for clients that resume.
const MAX_EVENTS: usize = 2_000;
/// Number of events that a slow subscriber may lag behind before it loses some.
const LAG: usize = 512;

/// The time of this machine's clock. It is for display and timestamps, never for a decision about trust.
pub fn now() -> Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

struct Ring {
    next: u64,
    events: VecDeque<Event>,
}

/// The latest events, and a channel that carries new ones to subscribers.
pub struct Events {
    ring: Mutex<Ring>,
    live: broadcast::Sender<Event>,
}

impl Default for Events {
    fn default() -> Self {
        // Numbers start at the current time in milliseconds, so that they also rise across restarts.
        let ring = Ring { next: now().0, events: VecDeque::new() };
        Self { ring: Mutex::new(ring), live: broadcast::channel(LAG).0 }
    }
}

impl Events {
    /// Stores an event and sends it to all subscribers.
    pub fn publish(&self, at: Millis, kind: &str, subject: &str, text: impl Into<String>) {
        let mut ring = self.ring.lock();
        ring.next += 1;
        let event = Event {
            seq: ring.next,
            at,
            kind: kind.to_owned(),
            subject: subject.to_owned(),
            text: text.into(),
        };
        if ring.events.len() == MAX_EVENTS {
            ring.events.pop_front();
        }
        ring.events.push_back(event.clone());
        // Sending fails only if there are no subscribers, which is fine.
        let _ = self.live.send(event);
    }

    /// Subscribes to new events. Also returns the stored events with a number above `after`; without `after`,
    /// none.
    pub fn listen(&self, after: Option<u64>) -> (Vec<Event>, broadcast::Receiver<Event>) {
        let ring = self.ring.lock();
        let stored = match after {
            Some(after) => ring.events.iter().filter(|e| e.seq > after).cloned().collect(),
            None => Vec::new(),
        };
        (stored, self.live.subscribe())
    }
}
