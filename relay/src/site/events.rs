//! The latest events of a site, as its gateway sends them, with numbers of the relay.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use qb_model::Millis;
use qb_portal::view::Event;
use tokio::sync::broadcast::{self, error::RecvError};

use crate::limits::{EVENT_BYTES, EVENTS};

/// Stores the latest events and sends them to readers.
pub(crate) struct EventLog {
    recent: Mutex<RecentEvents>,
}

struct RecentEvents {
    next: u64,
    /// The highest number that is no longer stored.
    lost: u64,
    events: VecDeque<Arc<Event>>,
    /// None until somebody reads: its buffer is larger than all else of an idle site.
    out: Option<broadcast::Sender<Arc<Event>>>,
}

impl EventLog {
    /// The first number is the start time, so that numbers also increase after a restart.
    pub(crate) fn new(start_ms: u64) -> Self {
        let lost = start_ms.saturating_sub(1);
        Self { recent: Mutex::new(RecentEvents { next: start_ms, lost, events: VecDeque::new(), out: None }) }
    }

    /// Adds an event with the next number, or with its own if that is higher, and returns it. Instances number by their clocks,
    /// so that a reader can go on at another one. Events that are too long are dropped.
    pub(crate) fn append(&self, event: Event) -> Option<Arc<Event>> {
        if event.kind.len() + event.subject.len() + event.text.len() > EVENT_BYTES {
            return None;
        }
        let mut recent = self.recent.lock();
        let event = Arc::new(Event { seq: recent.next.max(event.seq), ..event });
        recent.next = event.seq.saturating_add(1);
        if recent.events.len() == EVENTS {
            recent.lost = recent.events.pop_front().map_or(recent.lost, |oldest| oldest.seq);
        }
        recent.events.push_back(Arc::clone(&event));
        // Sending fails if there are no readers.
        recent.out = recent.out.take().filter(|out| out.send(Arc::clone(&event)).is_ok());
        Some(event)
    }

    /// Events after a number, or new events only.
    pub(crate) fn after(&self, after: Option<u64>) -> BoxStream<'static, Event> {
        let mut recent = self.recent.lock();
        let live = recent.out.get_or_insert_with(|| broadcast::Sender::new(EVENTS)).subscribe();
        let mut old: Vec<Event> = Vec::new();
        if let Some(after) = after {
            if after < recent.lost {
                old.push(lost(recent.lost));
            }
            old.extend(
                recent.events.iter().filter(|event| event.seq > after).map(|event| Event::clone(event)),
            );
        }
        drop(recent);
        let live = stream::unfold(live, |mut live| async move {
            match live.recv().await {
                Ok(event) => Some((Event::clone(&event), live)),
                Err(RecvError::Lagged(_)) => Some((lost(0), live)),
                Err(RecvError::Closed) => None,
            }
        });
        stream::iter(old).chain(live).boxed()
    }
}

fn lost(seq: u64) -> Event {
    let (kind, subject) = ("mesh".to_owned(), "relay".to_owned());
    Event {
        seq,
        at: Millis(crate::clock::now()),
        kind,
        subject,
        text: "older events are no longer stored: read the views again".into(),
    }
}
