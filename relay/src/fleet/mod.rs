//! Fleets while the relay runs. The database decides what a log holds; memory has a verified copy of what is in
//! force, which only [`Fleets::load`] changes.
//!
//! | file | holds |
//! |---|---|
//! | `archive` | opens a stored fleet, and reads archived entries |
//! | `delivery` | brings each site what it lacks, and collects its results |
//! | `copies` | has each site keep a copy of the log, from which an owner can rebuild the relay |
//! | `archiving` `archive_files` | has some sites keep the archived entries and the parts, and reads back those that the relay lacks |
//! | `reports` | verifies and stores the reports of a site |
//! | `alerts` `groups` | sends the alerts of all sites on the fleet's channels |
//! | `metrics` | the metrics of an org |

pub(crate) mod alerts;
mod archive;
mod archive_files;
mod archiving;
mod copies;
pub(crate) mod delivery;
mod groups;
pub(crate) mod metrics;
mod reports;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use qb_model::action::Role;
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::sync::Results;
use qb_model::key::KeyId;
use qb_model::limits::ISSUED_AHEAD_MS;
use qb_model::trust::{Membership, Signatory};
use qb_model::{Digest, Millis, Name, PublicKey, SiteId};
use qb_portal::Answer;
use qb_portal::view::{FleetView, Problem};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::spawn_blocking;

use crate::clock::now;
use crate::limits::CACHED_PARTS;
use crate::site::LiveSite;
use crate::store::{FleetRevision, RESTORING, Store, StoreError};

/// A fleet with its verified log and results.
pub(crate) struct LiveFleet {
    pub(crate) id: Digest,
    pub(crate) name: Name,
    pub(crate) org: Name,
    log: watch::Sender<Arc<FleetLog>>,
    results: watch::Sender<Results>,
    revision: Mutex<FleetRevision>,
    /// The parts that were read last, by root. Locked while some are read, so that all sites share one read.
    parts: tokio::sync::Mutex<VecDeque<(Digest, Arc<Parts>)>>,
    copies: copies::Copies,
    /// The places for files that are being read from sites.
    archive_reads: Arc<Semaphore>,
    /// The sites at this instance that store no files of the archive: their agents are too old, or their disks are full.
    without_archive: Mutex<BTreeSet<SiteId>>,
}

fn damaged(fleet: Digest, why: impl Display) -> StoreError {
    StoreError::Damaged(format!("fleet {fleet} does not verify: {why}"))
}

impl LiveFleet {
    pub(crate) fn log(&self) -> Arc<FleetLog> {
        Arc::clone(&self.log.borrow())
    }

    /// When the relay began to serve it, in milliseconds since 1970. None while its log is being restored.
    pub(crate) fn served_since(&self) -> Option<u64> {
        Some(self.revision.lock().made).filter(|made| *made != RESTORING)
    }

    /// Whether a site has changes of people that the log lacks, as after a restore from an old copy.
    pub(crate) fn lacks_people_of(&self, membership: &Membership) -> bool {
        membership.people.as_ref().is_some_and(|people| !self.log().contains(&people.head()))
    }

    /// Whether a site lacks an entry from before the log was restored that counts only because of the time in it: one about
    /// recovery keys, or one signed by a key that has expired since. Only a relay compares that time with a clock, so whoever
    /// restored the log may have backdated it.
    pub(crate) fn has_unchecked_times_for(&self, membership: &Membership) -> bool {
        let (log, restored) = (self.log(), Millis(self.served_since().unwrap_or(u64::MAX)));
        let people = membership.people.as_ref();
        let has = people.map_or(0, |people| people.head().seq).max(membership.joined.seq);
        let is_valid = |id: &KeyId, at| people.is_some_and(|people| people.signatory(&id.key, at).is_some());
        let mut later = log.entries().iter().rev().take_while(|signed| signed.entry().seq > has);
        later.any(|signed| {
            let entry = signed.entry();
            let mut signers = signed.envelope().key_ids();
            restored.since(entry.issued_ms) > ISSUED_AHEAD_MS
                && entry.body.is_people()
                && (matches!(entry.body, Body::Recover { .. } | Body::People(Change::Recovery { .. }))
                    || signers.any(|id| is_valid(&id, entry.issued_ms) && !is_valid(&id, restored)))
        })
    }

    /// Has the tasks of its sites at this instance check whether there is something to deliver.
    pub(crate) fn wake_sites(&self) {
        self.log.send_modify(|_| {});
    }

    pub(crate) fn view(&self) -> FleetView {
        let length = self.log().head().seq + 1;
        FleetView {
            v: 1,
            id: self.id,
            name: self.name.clone(),
            org: self.org.clone(),
            length,
            sites_left: None,
            quota_used: None,
        }
    }

    /// The person who has this key now, with their highest role for any sites.
    pub(crate) fn person(&self, key: &PublicKey) -> Option<Signatory> {
        let log = self.log();
        let who = log.people().signatory(key, Millis(now()))?;
        let role = log.people().roles(&who.admin).iter().map(|binding| binding.role).max();
        Some(Signatory { role: role.unwrap_or(Role::Viewer), ..who })
    }

    /// Whether a key may log in for this fleet: it belongs to a person, or is a recovery key.
    pub(crate) fn knows(&self, key: &PublicKey) -> bool {
        self.person(key).is_some()
            || self.log().people().recovery(Millis(now())).is_some_and(|recovery| recovery.keys.contains(key))
    }

    /// Whether a key may read a site's report. The site's own labels decide; those of the list count before it has
    /// joined and after it has left.
    pub(crate) fn may_see(&self, key: &PublicKey, site: &LiveSite) -> bool {
        let (log, verified) = (self.log(), site.verified());
        let Some((who, listed)) = self.person(key).zip(log.sites().get(&site.id())) else { return false };
        let labels = match verified.trust.fleet() {
            Some(membership) if membership.fleet == self.id => {
                // What the log lacks may be this key's removal.
                if self.lacks_people_of(membership) && site.signatory(key).is_none() {
                    return false;
                }
                &membership.labels
            }
            // Any fleet can list any site.
            _ if *site.scope().org() != self.org => return false,
            _ => &listed.labels,
        };
        #[cfg(mutant)]
        if qb_model::mutant::planted("fleet-reports-for-all") {
            return true;
        }
        log.people().role_at(&who.admin, labels).is_some()
    }

    /// The parts with a root, from memory or from the database.
    pub(crate) async fn parts(&self, store: &Store, root: Digest) -> Result<Option<Arc<Parts>>, StoreError> {
        let mut cache = self.parts.lock().await;
        if let Some((_, parts)) = cache.iter().find(|(cached, _)| *cached == root) {
            return Ok(Some(Arc::clone(parts)));
        }
        let Some(bytes) = store.parts(self.id, root).await? else { return Ok(None) };
        let parsed = spawn_blocking(move || Parts::parse(&bytes)).await.map_err(|_| StoreError::Lost)?;
        let parts = Arc::new(parsed.map_err(|why| damaged(self.id, why))?);
        cache.push_front((root, Arc::clone(&parts)));
        cache.truncate(CACHED_PARTS);
        Ok(Some(parts))
    }

    /// Verifies and takes over stored entries and results. Returns whether that has archived entries. Blocks.
    fn extend(&self, entries: &[Vec<u8>], results: &[Vec<u8>]) -> Result<bool, StoreError> {
        let mut has_archived = false;
        if !entries.is_empty() {
            let mut log = FleetLog::clone(&self.log());
            has_archived = archive::append_stored(&mut log, entries, self.served_since().is_none())?;
            self.log.send_replace(Arc::new(log));
        }
        if has_archived {
            let log = self.log();
            self.results.send_modify(|results| results.forget_archived(&log));
        }
        self.add_results(results);
        Ok(has_archived)
    }

    /// Verifies stored results, and takes over those of orders that are in force or were recalled.
    fn add_results(&self, stored: &[Vec<u8>]) {
        let log = self.log();
        for signed in stored.iter().filter_map(|bytes| postcard::from_bytes(bytes).ok()) {
            self.results.send_if_modified(|results| results.add(&log, &signed).is_some());
        }
    }
}

/// All fleets of the relay.
#[derive(Default)]
pub(crate) struct Fleets {
    by_id: RwLock<BTreeMap<Digest, Arc<LiveFleet>>>,
    loading: Arc<tokio::sync::Mutex<()>>,
    /// Notifies sites that have joined a fleet which is not here yet.
    added: watch::Sender<()>,
    /// The database has something of a fleet that is not loaded yet.
    pub(crate) changed: Notify,
}

impl Fleets {
    /// A fleet that is served. One whose log is being restored is not: its people and sites are those of the past.
    pub(crate) fn get(&self, id: Digest) -> Option<Arc<LiveFleet>> {
        self.stored(id).filter(|fleet| fleet.served_since().is_some())
    }

    /// A fleet, served or not.
    pub(crate) fn stored(&self, id: Digest) -> Option<Arc<LiveFleet>> {
        self.by_id.read().get(&id).cloned()
    }

    /// All fleets, served or not, by id.
    pub(crate) fn all_stored(&self) -> Vec<Arc<LiveFleet>> {
        self.by_id.read().values().cloned().collect()
    }

    /// A fleet that a request names. It may have been removed since the route's rule was checked.
    pub(crate) fn require(&self, id: Digest) -> Answer<Arc<LiveFleet>> {
        self.get(id)
            .ok_or_else(|| Problem::not_found::<&str>("fleet named", &id.to_string(), &[], "qb fleet list"))
    }

    /// The served fleets that pass a filter, by id.
    pub(crate) fn matching(&self, filter: impl Fn(&LiveFleet) -> bool) -> Vec<Arc<LiveFleet>> {
        self.by_id
            .read()
            .values()
            .filter(|fleet| fleet.served_since().is_some() && filter(fleet))
            .cloned()
            .collect()
    }

    /// The fleet that a site's trust log names.
    fn joined_by(&self, site: &LiveSite) -> Option<Arc<LiveFleet>> {
        self.get(site.verified().trust.fleet()?.fleet)
    }

    /// The fleet whose log a site gets. Anybody who knows a fleet's id can join it, so the fleet must list the site or
    /// share its org. The latter lets removals reach a site that was only taken off the list.
    pub(crate) fn of_site(&self, site: &LiveSite) -> Option<Arc<LiveFleet>> {
        let fleet = self.joined_by(site)?;
        #[cfg(mutant)]
        if qb_model::mutant::planted("fleet-log-for-strangers") {
            return Some(fleet);
        }
        (fleet.org == *site.scope().org() || fleet.log().sites().contains_key(&site.id())).then_some(fleet)
    }

    /// The person with this key as a viewer of a listed site that has not started, and so knows no people yet.
    pub(crate) fn viewer_before_start(&self, site: &LiveSite, key: &PublicKey) -> Option<Signatory> {
        let fleets = site.awaits_machines().then(|| self.matching(|fleet| fleet.may_see(key, site)))?;
        Some(Signatory { role: Role::Viewer, ..fleets.first()?.person(key)? })
    }

    /// Whether the fleet has taken `role` from a key of a site, by an entry that the site does not have yet.
    pub(crate) fn has_revoked(&self, site: &LiveSite, who: &Signatory, role: Role) -> bool {
        #[cfg(mutant)]
        if qb_model::mutant::planted("fleet-removal-waits-for-site") {
            return false;
        }
        let verified = site.verified();
        let Some((fleet, membership)) = self.joined_by(site).zip(verified.trust.fleet()) else {
            return false;
        };
        let log = fleet.log();
        let is_behind = membership
            .active()
            .is_some_and(|own| own.head() != log.people().head() && log.contains(&own.head()));
        let current = || log.people().role_at(&fleet.person(&who.key)?.admin, &membership.labels);
        is_behind && verified.trust.is_fleet_admin(&who.admin) && current() < Some(role)
    }

    /// Makes a fleet in memory what it is in the database. All that is new is verified.
    pub(crate) async fn load(&self, store: &Store, id: Digest) -> Result<(), StoreError> {
        let turn = Arc::clone(&self.loading).lock_owned().await;
        if let Some(fleet) = self.stored(id) {
            let revision = *fleet.revision.lock();
            match store.fleet(id, revision).await?.filter(|row| row.revision.made == revision.made) {
                Some(row) if row.revision == revision => return Ok(()),
                Some(row) if row.revision.entries >= revision.entries => {
                    // The thread keeps the lock, because it goes on if the request that waits here is dropped.
                    let verify = move || {
                        let has_archived = fleet.extend(&row.entries, &row.results)?;
                        *fleet.revision.lock() = row.revision;
                        Ok::<_, StoreError>((fleet, has_archived, turn))
                    };
                    let (fleet, has_archived, _turn) =
                        spawn_blocking(verify).await.map_err(|_| StoreError::Lost)??;
                    if has_archived {
                        fleet.record_live_entries(store).await;
                    }
                    return Ok(());
                }
                Some(_) if revision.made != RESTORING => tracing::warn!(
                    fleet = %fleet.name,
                    "the database has lost entries of the fleet's log; an owner must run: qb fleet repair"
                ),
                _ => {}
            }
            self.by_id.write().remove(&id);
            fleet.wake_sites();
        }
        if let Some(fleet) = LiveFleet::open(store, id).await? {
            self.by_id.write().insert(id, fleet);
            self.added.send_replace(());
        }
        Ok(())
    }

    /// Compares all fleets with a database that may have lost commits, and got others with the same numbers since.
    pub(crate) async fn compare(&self, store: &Store) -> Result<(), StoreError> {
        for fleet in self.all_stored() {
            let _turn = self.loading.lock().await;
            let log = fleet.log();
            let last = log.head().seq;
            let row =
                store.fleet(fleet.id, FleetRevision { made: 0, entries: last, results: u64::MAX }).await?;
            let stored = row.and_then(|row| Envelope::parse(row.entries.first()?).ok());
            let is_same = stored
                .zip(log.get(last))
                .is_some_and(|(stored, own)| stored.digest() == own.envelope().digest());
            // The next load then reads all results again, or the whole fleet.
            let mut revision = fleet.revision.lock();
            revision.results = 0;
            if !is_same {
                revision.entries = u64::MAX;
            }
        }
        self.load_changed(store).await
    }

    /// Loads the fleets that differ from the database. One that fails does not keep the others from loading.
    pub(crate) async fn load_changed(&self, store: &Store) -> Result<(), StoreError> {
        let mut stored = BTreeMap::from_iter(store.fleet_revisions().await?);
        let mut differing = self.all_stored();
        differing.retain(|fleet| stored.remove(&fleet.id) != Some(*fleet.revision.lock()));
        let ids: Vec<Digest> = differing.iter().map(|fleet| fleet.id).chain(stored.into_keys()).collect();
        let mut result = Ok(());
        for id in ids {
            result = result.and(self.load(store, id).await);
        }
        result
    }
}
