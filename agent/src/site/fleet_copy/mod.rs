//! A copy of the fleet's log on a voter's disk, from which an owner rebuilds a relay that has lost it.
//!
//! The relay sends it to the gateway, which passes it on to the first voter that answers. It is not in the replicated state,
//! since every node would hold it in memory. A voter whose copy is missing or old gets the rest from the relay. At some
//! sites, the relay stores the files of its archive in the same way.

mod archive;
mod store;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use qb_link::fleet::{CopyPiece, CopyPosition};
use qb_link::fleet_archive::{ArchiveRequest, ArchiveResponse};
use qb_mesh::Lane;
use qb_model::NodeId;
use qb_model::state::SiteState;
use tokio::time::Instant;

pub use store::CopyPage;
use store::{SitePosition, Store};

use super::screening;
use crate::context::events;
use crate::context::files::FileError;
use crate::context::node::Node;
use crate::messages::kind;

/// Deadline of a request to a voter.
const DEADLINE: Duration = Duration::from_secs(4);

/// From how many percent of its limit on a copy's growth is an event.
const NEARLY_FULL: u64 = 80;
/// For how long a voter whose disk has failed leaves the copy to the next.
const AFTER_FAILURE: Duration = Duration::from_secs(1800);

/// The site's copies, as this node reaches them.
pub struct FleetCopy {
    node: Arc<Node>,
    store: Arc<Mutex<Store>>,
    /// Whether this node may have files, so that the others never look at their disks.
    has_files: AtomicBool,
    /// When a piece could last not be stored.
    failed: Mutex<Option<Instant>>,
}

impl FleetCopy {
    /// Finds this node's files, if it has any.
    pub fn open(node: Arc<Node>) -> Self {
        let store = Store::open(node.config.state.join("fleet-log"));
        Self {
            node,
            failed: Mutex::default(),
            has_files: AtomicBool::new(store.written().is_some()),
            store: Arc::new(Mutex::new(store)),
        }
    }

    /// The voters that this node can ask, by their keys, so that every gateway chooses the same one.
    fn voters(&self) -> BTreeSet<NodeId> {
        let (connected, own) = (self.node.connected(), self.node.id());
        self.node
            .raft()
            .voters
            .values()
            .copied()
            .filter(|voter| *voter == own || connected.contains(voter))
            .collect()
    }

    /// Has a voter store a piece, and returns the position of its copy. None if no voter can, such as those of release 0.3.
    pub async fn add(&self, piece: CopyPiece) -> Option<CopyPosition> {
        for voter in self.voters() {
            let answer = match voter == self.node.id() {
                true => self.add_here(piece.clone()).await,
                false => self.ask(voter, kind::FLEET_COPY_ADD, &piece).await,
            };
            match answer {
                Ok(position) => return Some(position),
                Err(why) => tracing::debug!(%voter, "cannot add to the copy of the fleet's log: {why}"),
            }
        }
        None
    }

    /// Has the voters carry out a request about the fleet's archive. The first that can stores a file, and a file counts
    /// wherever it is. None if no voter can answer.
    pub async fn archive(&self, request: ArchiveRequest) -> Option<ArchiveResponse> {
        let mut all = None::<ArchiveResponse>;
        for voter in self.voters() {
            let answer = match voter == self.node.id() {
                true => self.archive_here(request.clone()).await,
                false => self.ask(voter, kind::FLEET_ARCHIVE, &request).await,
            };
            let answer =
                answer.inspect_err(|why| tracing::debug!(%voter, "cannot use the fleet's archive: {why}"));
            let Ok(mut response) = answer else { continue };
            if response.piece.is_some() || matches!(request, ArchiveRequest::Put(..)) {
                return Some(response);
            }
            if let Some(others) = all {
                response.voters.extend(others.voters);
                response.has_files |= others.has_files;
                response.has.iter_mut().zip(others.has).for_each(|(has, other)| *has |= other);
            }
            all = Some(response);
        }
        all
    }

    /// A page of the copy that ends where the site is, or else of the newest. None if no voter has one.
    ///
    /// # Errors
    /// No voter answers.
    pub async fn read(&self, offset: u64) -> Result<Option<CopyPage>, String> {
        let (mut pages, mut failure) = (Vec::new(), "this node reaches no voter".to_owned());
        for voter in self.voters() {
            let answer = match voter == self.node.id() {
                true => self.read_here(offset).await,
                false => self.ask(voter, kind::FLEET_COPY_READ, &offset).await,
            };
            match answer {
                Ok(page) => pages.push(page),
                Err(why) => failure = why,
            }
        }
        if pages.is_empty() {
            return Err(failure);
        }
        let head = self.node.site().fleet_head();
        Ok(pages.into_iter().flatten().max_by_key(|page| (Some(page.last) == head, page.last.seq)))
    }

    async fn ask<Q: serde::Serialize + Sync, A: serde::de::DeserializeOwned>(
        &self,
        voter: NodeId,
        kind: u8,
        question: &Q,
    ) -> Result<A, String> {
        self.node.request_on(Lane::Bulk, voter, kind, question, DEADLINE).await.map_err(|why| why.to_string())
    }

    /// Stores a piece on this node if it continues its copy, and returns the copy's position.
    ///
    /// # Errors
    /// The site is in no fleet, or the disk is full or fails.
    pub async fn add_here(&self, piece: CopyPiece) -> Result<CopyPosition, String> {
        let site = position(&self.node.site()).ok_or("the site is not in a fleet")?;
        self.check_disk()?;
        self.has_files.store(true, Ordering::Relaxed);
        let add = move |store: &mut Store| {
            Ok((store.percent_used(), store.add(&site, piece)?, store.percent_used()))
        };
        let added = self.on_disk(add).await.inspect_err(|_| *self.failed.lock() = Some(Instant::now()));
        let (before, position, after) = added?;
        if after > before && after >= NEARLY_FULL {
            let text = format!(
                "has used {after} % of the room for its copy of the fleet's log; to make room, an owner of the fleet runs: qb fleet status"
            );
            self.node.events.publish(events::now(), "node", self.node.facts().host.as_str(), text);
        }
        Ok(position)
    }

    /// Carries out a request about the fleet's archive on this node.
    ///
    /// # Errors
    /// This node has no copy of the log of the site's fleet, or does not store the piece.
    pub async fn archive_here(&self, request: ArchiveRequest) -> Result<ArchiveResponse, String> {
        let state = self.node.site();
        let site = position(&state).ok_or("the site is not in a fleet")?;
        let (voters, now) = (vec![self.node.id()], state.log_time());
        drop(state);
        if matches!(request, ArchiveRequest::Put(..)) {
            self.check_disk()?;
        }
        let carry_out = move |store: &mut Store| {
            let Some(archive) = store.archive(site.fleet) else {
                return Ok(Err("this node has no copy of the fleet's log"));
            };
            let (mut has, mut piece, before) = (Vec::new(), None, archive.dropped());
            match request {
                // A relay asks this every few minutes, also when it no longer sends any files.
                ArchiveRequest::Has(names) if names.is_empty() => drop(archive.delete_expired(now)?),
                ArchiveRequest::Has(names) => has = archive.has(&names, site.seq),
                ArchiveRequest::Get(name, offset) => piece = archive.get(&name, offset)?,
                ArchiveRequest::Put(name, piece) if archive.put(name, &piece, now)? => {}
                ArchiveRequest::Put(..) => {
                    return Ok(Err("the archive is full, or the piece does not fit its file"));
                }
            }
            let dropped = archive.dropped().filter(|seq| Some(*seq) != before);
            Ok(Ok((ArchiveResponse { voters, has_files: archive.has_files(), has, piece }, dropped)))
        };
        let (response, dropped) = self.on_disk(carry_out).await??;
        if let Some(seq) = dropped {
            let text = format!(
                "has deleted the parts of the fleet's orders up to {seq} for lack of room; if the relay loses them, sign again those that a site still needs"
            );
            self.node.events.publish(events::now(), "node", self.node.facts().host.as_str(), text);
        }
        Ok(response)
    }

    fn check_disk(&self) -> Result<(), String> {
        let has_failed = self.failed.lock().is_some_and(|at| at.elapsed() < AFTER_FAILURE);
        if has_failed || screening::disk_full(&self.node) {
            return Err("the disk is full, or has failed".to_owned());
        }
        Ok(())
    }

    /// A page of this node's copy, if it has one of the site's fleet.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn read_here(&self, offset: u64) -> Result<Option<CopyPage>, String> {
        let Some(site) = position(&self.node.site()) else { return Ok(None) };
        self.on_disk(move |store| store.read(site.fleet, offset)).await
    }

    /// Deletes this node's copy once the site has left its fleet.
    pub async fn delete_if_left(&self, state: &SiteState) {
        if !self.has_files.load(Ordering::Relaxed) {
            return;
        }
        // After a start, the state may still be that from before the site joined.
        let written = self.store.try_lock().and_then(|store| store.written());
        let fleet = state.trust().fleet().map(|membership| membership.fleet);
        if written.is_some_and(|written| Some(written.fleet) != fleet && state.applied() > written.applied) {
            self.has_files.store(false, Ordering::Relaxed);
            // A failure is logged, and the next start tries again.
            let _ = self.on_disk(Store::delete).await;
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T, String> {
        let store = self.store.clone();
        let done = tokio::task::spawn_blocking(move || work(&mut store.lock())).await;
        done.map_err(|why| why.to_string())?.map_err(|why| {
            tracing::warn!("cannot keep a copy of the fleet's log: {why}");
            why.to_string()
        })
    }
}

fn position(state: &SiteState) -> Option<SitePosition> {
    Some(SitePosition {
        fleet: state.trust().fleet()?.fleet,
        seq: state.fleet_head()?.seq,
        applied: state.applied(),
    })
}
