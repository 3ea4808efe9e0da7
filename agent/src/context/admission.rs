//! The admission of this node to its site, stored in the file `membership`, and whether the node is a member
//! yet.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::files::FileError;
use crate::membership::record::Membership;

/// The file's name in the agent's state directory.
pub const FILE: &str = "membership";

/// A node's record of its membership. Only [`Admission::update`] changes it.
pub type SharedRecord = Arc<Mutex<Arc<Membership>>>;

/// The admission of this node.
pub struct Admission {
    path: PathBuf,
    record: SharedRecord,
    /// True once the node is a member: an administrator or a join token admitted it, or it founded the site.
    pub admitted: watch::Sender<bool>,
    /// The knock port at which a member of the founded site answered while this node was not admitted.
    founded_at: Mutex<Option<SocketAddr>>,
    relay_knows_members: Mutex<Option<bool>>,
}

impl Admission {
    /// Builds the admission from `record`, which the caller has read from disk and verified. A new node has
    /// none.
    pub fn new(state: &Path, record: Option<Membership>) -> Self {
        let admitted = record.as_ref().is_some_and(|record| record.admit.is_some());
        Self {
            path: state.join(FILE),
            record: Arc::new(Mutex::new(Arc::new(record.unwrap_or_default()))),
            admitted: watch::channel(admitted).0,
            founded_at: Mutex::default(),
            relay_knows_members: Mutex::default(),
        }
    }

    /// Whether this node is a member of the site.
    pub fn is_admitted(&self) -> bool {
        *self.admitted.borrow()
    }

    /// The stored record as it is now.
    pub fn record(&self) -> Arc<Membership> {
        self.record.lock().clone()
    }

    /// The record as it changes, for a part of the agent that has no [`Admission`].
    pub fn shared_record(&self) -> SharedRecord {
        self.record.clone()
    }

    /// Changes the record, and writes the file if the record is different afterwards.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn update(&self, change: impl FnOnce(&mut Membership)) -> Result<(), FileError> {
        let mut held = self.record.lock();
        let record = Arc::make_mut(&mut held);
        let before = postcard::to_vec(&*record).unwrap_or_default();
        change(record);
        if postcard::to_vec(&*record).unwrap_or_default() != before {
            record.write(&self.path)?;
        }
        Ok(())
    }

    /// Records that a member answered at this knock port: the site is founded, but this node is not a member
    /// yet.
    pub fn record_founded(&self, at: SocketAddr) {
        self.founded_at.lock().get_or_insert(at);
    }

    /// Records up to which audit record a relay knows the site's members; 0 means that it knows none.
    pub fn record_relay_roster(&self, index: u64) {
        *self.relay_knows_members.lock().get_or_insert(false) |= index > 0;
    }

    /// Whether a relay knew members of the site while this node waited; `None` until a relay has answered.
    pub fn relay_knows_members(&self) -> Option<bool> {
        *self.relay_knows_members.lock()
    }

    /// The knock port of a member of the founded site, as long as this node itself is not a member. A node
    /// that knows one must not found the site a second time.
    pub fn founded_elsewhere(&self) -> Option<SocketAddr> {
        if self.is_admitted() {
            return None;
        }
        *self.founded_at.lock()
    }
}
