//! Copies of the state at exactly the index that the voters sign. Each replica applies the log in batches of
//! different sizes, so without these copies the voters would seldom have the state at the same index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_model::state::SiteState;
use tokio::sync::Notify;

/// Largest number of indices that are captured at a time. A leader requests one, but older requests may still
/// wait.
const MAX_REQUESTED: usize = 8;

/// The requested indices, and the states that were captured at them.
#[derive(Default)]
pub struct Captures {
    inner: Mutex<Inner>,
    captured_one: Notify,
}

#[derive(Default)]
struct Inner {
    requested: BTreeSet<u64>,
    captured: BTreeMap<u64, Arc<SiteState>>,
}

impl Captures {
    /// Called after each applied entry. Stores a copy of the state if its index was requested.
    pub fn applied(&self, state: &SiteState) {
        let mut inner = self.inner.lock();
        if inner.requested.remove(&state.applied()) {
            inner.captured.insert(state.applied(), Arc::new(state.clone()));
            while inner.captured.len() > MAX_REQUESTED {
                inner.captured.pop_first();
            }
            self.captured_one.notify_waiters();
        }
    }

    /// Removes all requests and copies. Another epoch has different states at the same indices.
    pub fn clear(&self) {
        *self.inner.lock() = Inner::default();
        self.captured_one.notify_waiters();
    }

    fn request(&self, index: u64) {
        let mut inner = self.inner.lock();
        inner.requested.insert(index);
        while inner.requested.len() > MAX_REQUESTED {
            inner.requested.pop_first();
        }
    }

    fn get(&self, index: u64) -> Option<Arc<SiteState>> {
        self.inner.lock().captured.get(&index).cloned()
    }

    /// The state at an index. If the index is not applied yet, this waits for it, at most for `deadline`.
    /// `now` returns the current state.
    ///
    /// # Errors
    /// The index that is applied instead, if it is later already, or still earlier after `deadline`.
    pub async fn at(
        &self,
        index: u64,
        now: impl Fn() -> Arc<SiteState>,
        deadline: Duration,
    ) -> Result<Arc<SiteState>, u64> {
        self.request(index);
        let wait = async {
            loop {
                let capture = self.captured_one.notified();
                // The index was requested before the current state is read, so an entry that is applied in
                // between is captured.
                let state = now();
                if let Some(captured) = self.get(index) {
                    return Ok(captured);
                }
                if state.applied() >= index {
                    return if state.applied() == index { Ok(state) } else { Err(state.applied()) };
                }
                capture.await;
            }
        };
        let result = tokio::time::timeout(deadline, wait).await;
        self.inner.lock().requested.remove(&index);
        result.unwrap_or_else(|_| {
            let state = now();
            if state.applied() == index { Ok(state) } else { Err(state.applied()) }
        })
    }
}
