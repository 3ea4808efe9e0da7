//! A site while the relay runs.
//!
//! | file | holds |
//! |---|---|
//! | `trust` | the verified trust log and roster |
//! | `packed` | the same as it is held in memory and in snapshots |
//! | `links` | gateway, standby, waiting nodes |
//! | `views` | the last views that were read |
//! | `events` | the latest events |
//! | `knocks` | nodes that wait to be authorized |
//! | `alerts` `incidents` `checkpoints` | alerts of the relay, and what raises them |
//! | `enrolment` | the enrolment file |
//! | `presence` | what other instances hold of it |

pub(crate) mod alerts;
mod checkpoints;
pub(crate) mod enrolment;
mod events;
mod incidents;
mod knocks;
mod links;
pub(crate) mod packed;
mod presence;
pub(crate) mod trust;
pub(crate) mod views;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use qb_link::{Hints, RosterEntry};
use qb_model::fleet::bootstrap;
use qb_model::trust::{Signatory, TrustEntry};
use qb_model::{Name, NodeId, PublicKey, SiteId};
use qb_portal::join::{KeyRequest, Mailbox};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::clock::now;
use crate::limits::INSTANCE_CHECK;
use crate::scope::Scope;
use crate::store::{Revision, SiteRow, Store, StoreError};
use crate::this_instance::{Instance, Note};

pub(crate) use checkpoints::Checkpoints;
pub(crate) use events::EventLog;
pub(crate) use incidents::{Incident, Incidents};
pub(crate) use knocks::Knocks;
pub(crate) use links::{Link, Links, Place};
use packed::PackedSite;
use trust::{Roster, VerifiedSite, VerifyError};
use views::StoredViews;

/// Why entries of a gateway are not accepted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExtendError {
    #[error(transparent)]
    VerifiedSite(#[from] VerifyError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the relay's database has lost entries of the roster: they are sent again over the next link")]
    Behind,
    #[error("the verification was interrupted")]
    Lost,
}

/// A registered site.
pub(crate) struct LiveSite {
    scope: RwLock<Scope>,
    pub(crate) name: Name,
    verified: RwLock<Arc<PackedSite>>,
    /// Locked while entries are verified and stored, so that their order stays the same.
    extending: Mutex<()>,
    pub(crate) links: Links,
    pub(crate) views: StoredViews,
    pub(crate) events: EventLog,
    pub(crate) knocks: Knocks,
    /// The keys of invited people that wait for an owner.
    pub(crate) join_requests: Arc<Mailbox>,
    pub(crate) incidents: Incidents,
    /// Addresses of members, as a gateway reported them.
    hints: RwLock<Hints>,
    pub(crate) checkpoints: Checkpoints,
    /// A node has announced a change, so the site may have a new position, result or report for its fleet.
    pub(crate) fleet_news: Notify,
    /// Counts changes, for the outbox and for requests that wait.
    changes: watch::Sender<u64>,
    relay: PublicKey,
    /// None with SQLite.
    instance: Option<Arc<Instance>>,
    /// The state of the database that was last read.
    revision: RwLock<Option<Revision>>,
    /// When this instance began to serve it, in milliseconds.
    started: u64,
    /// Ends the site's links and tasks, when it is removed or the relay shuts down.
    pub(crate) stop: CancellationToken,
    removed: AtomicBool,
    /// API requests since the relay started.
    pub(crate) requests: AtomicU64,
    /// Those of them that the org's rate refused.
    pub(crate) refused: AtomicU64,
}

impl LiveSite {
    pub(crate) fn new(
        scope: Scope,
        verified: PackedSite,
        (relay, instance): (PublicKey, Option<Arc<Instance>>),
        views: StoredViews,
        stop: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: verified.charter.body().name.clone(),
            scope: RwLock::new(scope),
            verified: RwLock::new(Arc::new(verified)),
            extending: Mutex::new(()),
            links: Links::new(views.newest()),
            views,
            events: EventLog::new(now()),
            knocks: Knocks::default(),
            join_requests: Arc::default(),
            incidents: Incidents::default(),
            hints: RwLock::default(),
            checkpoints: Checkpoints::default(),
            fleet_news: Notify::new(),
            changes: watch::Sender::new(0),
            relay,
            instance,
            revision: RwLock::default(),
            started: now(),
            stop,
            removed: AtomicBool::new(false),
            requests: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        })
    }

    /// Ends links, tasks, event streams and tunnels of a site that was removed from the relay.
    pub(crate) fn mark_removed(&self) {
        self.removed.store(true, Ordering::SeqCst);
        self.stop.cancel();
        self.notify_changed();
    }

    /// Whether it was removed from the relay.
    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::SeqCst)
    }

    /// This relay's key.
    pub(crate) fn relay(&self) -> PublicKey {
        self.relay
    }

    pub(crate) fn scope(&self) -> Scope {
        self.scope.read().clone()
    }

    pub(crate) fn id(&self) -> SiteId {
        self.verified().trust.site()
    }

    pub(crate) fn verified(&self) -> Arc<PackedSite> {
        Arc::clone(&self.verified.read())
    }

    /// Whether its owners still trust this relay, and it was not removed.
    pub(crate) fn is_served(&self) -> bool {
        !self.is_removed() && self.verified().trust.relays().contains_key(&self.relay)
    }

    /// The administrator whose key this is now; none if the relay may not serve the site.
    pub(crate) fn signatory(&self, key: &PublicKey) -> Option<Signatory> {
        let verified = self.verified();
        let at = qb_model::Millis(now()).max(verified.log_time());
        let who = verified.trust.signatory(key, at).filter(|_| self.is_served())?;
        // The one-time founder's key travels with the machines.
        (!bootstrap::is_founder(&verified.trust.admins().get(&who.admin)?.name)).then_some(who)
    }

    /// Addresses of members, as a gateway reported them last. A node verifies them with a handshake.
    pub(crate) fn hints(&self) -> Hints {
        self.hints.read().clone()
    }

    /// Stores the addresses of members that a gateway reports.
    pub(crate) fn set_hints(&self, hints: Hints) {
        *self.hints.write() = hints;
        // An authorized node may wait for an address.
        self.notify_changed();
    }

    /// Whether no node was ever authorized.
    pub(crate) fn is_unfounded(&self) -> bool {
        self.verified().roster.last() == 0
    }

    /// Whether it was made from a template and has not started: its only administrator is the one-time founder.
    pub(crate) fn awaits_machines(&self) -> bool {
        let verified = self.verified();
        verified.trust.fleet().is_none()
            && verified.trust.admins().values().all(|admin| bootstrap::is_founder(&admin.name))
    }

    /// Notifies the outbox and waiting requests of a change, and has other instances told if it concerns them.
    pub(crate) fn notify_changed(&self) {
        self.wake();
        self.instance.iter().for_each(|instance| instance.publish(self.id()));
    }

    /// Wakes the outbox and waiting requests of this instance.
    pub(crate) fn wake(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Wakes those of all instances, after an intent or a receipt was stored.
    pub(crate) fn outbox_changed(&self) {
        self.wake();
        self.tell(Note::Outbox);
    }

    /// Notifies the other instances. `note` gets the site's id.
    pub(crate) fn tell(&self, note: impl FnOnce(SiteId) -> Note) {
        if let Some(instance) = &self.instance {
            instance.tell(note(self.id()));
        }
    }

    /// Adds an event of the gateway, at all instances.
    pub(crate) fn add_event(&self, event: qb_portal::view::Event) {
        let seq = if self.instance.is_some() { now() } else { 0 };
        if let Some(event) = self.events.append(qb_portal::view::Event { seq, ..event }) {
            self.tell(|site| Note::Event(site, Arc::unwrap_or_clone(event)));
        }
    }

    /// Adds a request to join that another instance took. If this one is behind and refuses, the request is repeated.
    pub(crate) fn add_join_request(&self, request: &KeyRequest) {
        let posted =
            self.join_requests.post(request, self.verified().trust.admins(), qb_model::Millis(now()));
        if let Err(problem) = posted {
            tracing::debug!(site = %self.name, "skipped a request to join: {}", problem.detail);
        }
    }

    pub(crate) fn revision(&self) -> Option<Revision> {
        *self.revision.read()
    }

    /// When it was registered, in milliseconds. One that this instance has registered itself has no revision until it is read again.
    pub(crate) fn registered(&self) -> u64 {
        self.revision().map_or(self.started, |revision| revision.made)
    }

    pub(crate) fn set_revision(&self, revision: Revision) {
        *self.revision.write() = Some(revision);
    }

    /// Verifies and takes over what another instance has stored.
    pub(crate) async fn adopt(&self, row: SiteRow) -> Result<(), ExtendError> {
        let _extending = self.extending.lock().await;
        if !row.trust.is_empty() || !row.roster.is_empty() {
            let held = self.verified();
            let verify = move || {
                let mut next = held.unpack();
                if !next.trust.log().starts_with(&row.trust) {
                    next.extend_trust(&row.trust)?;
                }
                next.load_roster(row.roster).map(|()| PackedSite::from(next))
            };
            self.set_verified(blocking(verify).await?);
        }
        self.set_scope(Scope::new(row.org, self.id()));
        Ok(())
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// The host name of a node; the fingerprint of its key if the roster does not have it.
    pub(crate) fn node_name(&self, node: &NodeId) -> String {
        let verified = self.verified();
        verified.roster.host(node).map_or_else(|| qb_model::words::fingerprint(&node.0), ToString::to_string)
    }

    /// Calls `find` after each change of the site until it finds something. None if that takes longer than `wait`.
    pub(crate) async fn wait_for<T, F>(&self, wait: Duration, mut find: impl FnMut() -> F) -> Option<T>
    where
        F: Future<Output = Option<T>>,
    {
        let mut changes = self.subscribe();
        let found = async {
            loop {
                changes.borrow_and_update();
                if let Some(found) = find().await {
                    return Some(found);
                }
                // The notification of another instance may get lost.
                tokio::select! {
                    changed = changes.changed() => changed.ok()?,
                    () = tokio::time::sleep(INSTANCE_CHECK), if self.instance.is_some() => {}
                }
            }
        };
        timeout(wait, found).await.ok().flatten()
    }

    /// Moves the site to another org.
    pub(crate) fn set_scope(&self, scope: Scope) {
        *self.scope.write() = scope;
    }

    /// Verifies and stores entries of the trust log.
    pub(crate) async fn extend_trust(
        &self,
        store: &Store,
        entries: Vec<TrustEntry>,
    ) -> Result<(), ExtendError> {
        if entries.is_empty() {
            return Ok(());
        }
        let _extending = self.extending.lock().await;
        let held = self.verified();
        let from = held.trust_length();
        let verify = move || {
            let mut next = held.unpack();
            let new = next.extend_trust(&entries);
            new.map(|new| (new > 0).then(|| (next.trust.log().to_vec(), PackedSite::with_snapshot(next))))
        };
        if let Some((log, (next, snapshot))) = blocking(verify).await? {
            store.add_trust(self.id(), from, log, snapshot).await?;
            self.tell(Note::Site);
            self.set_verified(next);
        }
        Ok(())
    }

    /// Verifies and stores entries of the roster, whose sender takes the relay to have it up to record `confirmed`.
    pub(crate) async fn extend_roster(
        &self,
        store: &Store,
        confirmed: u64,
        entries: Vec<RosterEntry>,
    ) -> Result<(), ExtendError> {
        if entries.is_empty() {
            return Ok(());
        }
        let _extending = self.extending.lock().await;
        let held = self.verified();
        let last = held.roster.last();
        if last < confirmed {
            return Err(ExtendError::Behind);
        }
        let verify = move || {
            let mut next = held.unpack();
            let new = next.extend_roster(entries);
            new.map(|new| (!new.is_empty()).then(|| (new, PackedSite::with_snapshot(next))))
        };
        if let Some((new, (next, snapshot))) = blocking(verify).await? {
            store.add_roster(self.id(), last, new, snapshot).await?;
            self.tell(Note::Site);
            self.set_verified(next);
        }
        Ok(())
    }

    /// Repairs what the database has lost in a failover. The trust log is stored again from memory. The roster's envelopes
    /// are not in memory, so it goes back to what is stored, and the links end: agents send the rest when they return.
    pub(crate) async fn repair(&self, store: &Store) -> Result<(), ExtendError> {
        let _extending = self.extending.lock().await;
        let held = self.verified();
        let Some(row) = store.site(self.id(), (held.trust_length(), 0)).await? else { return Ok(()) };
        if row.is_behind {
            tracing::warn!(site = %self.name, "the database has lost entries of the trust log: storing them again");
            let whole = held.unpack();
            let (log, (_, snapshot)) = (whole.trust.log().to_vec(), PackedSite::with_snapshot(whole));
            store.add_trust(self.id(), held.trust_length(), log, snapshot).await?;
            self.tell(Note::Site);
        }
        if row.roster.last().map_or(0, |entry| entry.index) < held.roster.last() {
            tracing::warn!(site = %self.name, "the database has lost entries of the roster: the site will send them again");
            let mut next = VerifiedSite { roster: Roster::default(), ..held.unpack() };
            let verify = move || next.load_roster(row.roster).map(|()| PackedSite::from(next));
            self.set_verified(blocking(verify).await?);
            self.links.close_all();
        }
        Ok(())
    }

    fn set_verified(&self, next: PackedSite) {
        self.links.close_revoked(&next.roster);
        self.knocks.retain(|node| next.roster.host(node).is_none() && !next.roster.is_revoked(node));
        *self.verified.write() = Arc::new(next);
        if !self.is_served() {
            self.links.close_all();
        }
        self.notify_changed();
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, VerifyError> + Send + 'static,
) -> Result<T, ExtendError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| ExtendError::Lost)?.map_err(ExtendError::from)
}
