//! Compares the files of a fleet's archive at a site with the relay's database, and copies in the direction that lacks them.
//!
//! A *pass* first reads the entries that the relay lacks, newest first. It then follows the log from entry 0, and stays at its
//! head. Its requests travel with the exchanges of `delivery`, one piece at a time, so that orders do not wait for a file.

use std::collections::VecDeque;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use qb_link::fleet_archive::{ArchiveRequest, ArchiveResponse, FileName, PIECE_BYTES, Piece};
use qb_model::fleet::log::FleetLog;
use qb_model::{Digest, NodeId, PublicKey};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::archive_files::Files;
use crate::clock::now;
use crate::limits::{ARCHIVE_ABSENCE, ARCHIVE_CHECK, ARCHIVE_READ, ARCHIVE_SITES, SYNC_REST};
use crate::relay::Relay;
use crate::site::LiveSite;

/// More voters than a site has.
const VOTERS: usize = 16;

/// The sites that a log lists and that have joined its fleet, in the order of their ids.
fn members(relay: &Relay, log: &FleetLog) -> impl Iterator<Item = Arc<LiveSite>> {
    let has_joined =
        |site: &Arc<LiveSite>| site.verified().trust.fleet().is_some_and(|it| it.fleet == log.id());
    log.sites().keys().filter_map(|id| relay.site(id)).filter(has_joined)
}

/// Whether a site gets the files: it is among the first members, not counting others that store none or are long offline.
fn is_chosen(Files { relay, fleet }: Files<'_>, site: &LiveSite) -> bool {
    let is_candidate = |member: &Arc<LiveSite>| {
        let absence = member.links.down_since().map_or(0, |since| now().saturating_sub(since));
        let stores = !fleet.without_archive.lock().contains(&member.id());
        member.id() == site.id() || (stores && u128::from(absence) < ARCHIVE_ABSENCE.as_millis())
    };
    members(relay, &fleet.log())
        .filter(is_candidate)
        .take(ARCHIVE_SITES)
        .any(|member| member.id() == site.id())
}

/// The relays for which a site's parts are sealed: this one, and those that most listed sites trust. The owner of a single site
/// can add any relay to it, and must not read the values of the others.
fn recipients(Files { relay, fleet }: Files<'_>, site: &LiveSite) -> Vec<PublicKey> {
    let (own, verified, log) = (relay.public, site.verified(), fleet.log());
    let is_common = |key: &PublicKey| {
        let trusting =
            members(relay, &log).filter(|member| member.verified().trust.relays().contains_key(key));
        2 * trusting.count() > log.sites().len()
    };
    let others = verified.trust.relays().keys().copied().filter(|key| *key != own && is_common(key));
    std::iter::once(own).chain(others).collect()
}

/// What is being asked of the site.
enum Step {
    /// Which of these files it has. Each comes with whether the relay has its content.
    Compare(Vec<(FileName, bool)>),
    /// The content of a file, and how many bytes of it the site has.
    Send(FileName, Vec<u8>, usize),
    /// What has arrived of a file.
    Receive(FileName, Vec<u8>, Place),
}

/// The right to read one file of the fleet.
struct Place {
    _permit: OwnedSemaphorePermit,
    until: Instant,
}

impl Step {
    fn request(&self) -> ArchiveRequest {
        match self {
            Self::Compare(files) => ArchiveRequest::Has(files.iter().map(|(name, _)| *name).collect()),
            Self::Send(name, bytes, sent) => {
                let piece = bytes[*sent..bytes.len().min(sent + PIECE_BYTES)].to_vec();
                ArchiveRequest::Put(
                    *name,
                    Piece { offset: *sent as u64, size: bytes.len() as u64, bytes: piece },
                )
            }
            Self::Receive(name, bytes, _) => ArchiveRequest::Get(*name, bytes.len() as u64),
        }
    }
}

/// One comparison of all files.
struct Pass {
    began: Instant,
    /// The fleet, and since when the relay serves it. That changes when it is removed and restored.
    fleet: (Digest, Option<u64>),
    /// The relays for which it sends parts; none if the site gets no files.
    recipients: Vec<PublicKey>,
    /// The number from which the relay has every entry; none while the site may have earlier ones.
    complete_from: Option<u64>,
    /// The number of the first entry whose files were not listed yet.
    next: u64,
    /// Files that differ, each with whether it is the relay that has it.
    queue: VecDeque<(FileName, bool)>,
    /// Whether it must be repeated soon, because the relay lacks something or a step has failed.
    is_incomplete: bool,
    /// Whether the site has refused a file. The pass then only reads.
    is_refused: bool,
}

/// Where a site's files are.
struct SiteFiles {
    /// The first few voters that answer.
    voters: Vec<NodeId>,
    has_files: bool,
}

/// What is known of the files at one site.
#[derive(Default)]
pub(super) struct Archiving {
    /// Whether the site has been asked for its state since the last [`Self::forget`].
    has_asked: bool,
    /// Its last answer to that. None if the site keeps no files, as with release 0.3.
    state: Option<SiteFiles>,
    /// How many passes in a row were incomplete. Each doubles the pause, since what is lacking may be lost for good.
    repeats: u32,
    pass: Option<Pass>,
    step: Option<Step>,
    /// The failure that was logged last.
    failure: Option<String>,
    /// Whether it waits for the reads of other sites, and has to be tried again soon.
    pub(super) is_waiting: bool,
}

impl Archiving {
    /// Has the site asked again, and repeats a pass that is due or was interrupted.
    pub(super) fn forget(&mut self) {
        let is_interrupted = self.step.take().is_some();
        let pause = SYNC_REST.saturating_mul(1 << self.repeats.min(16)).min(ARCHIVE_CHECK);
        let is_due = |pass: &mut Pass| {
            is_interrupted || pass.began.elapsed() >= if pass.is_incomplete { pause } else { ARCHIVE_CHECK }
        };
        if let Some(pass) = self.pass.take_if(is_due) {
            self.repeats = if pass.is_incomplete { self.repeats.saturating_add(1) } else { 0 };
        }
        (self.has_asked, self.is_waiting) = (false, false);
    }

    /// Has the site asked again, if it had no answer: a voter answers only once it has a copy of the log.
    pub(super) fn note_copy(&mut self) {
        self.has_asked &= self.state.is_some();
    }

    /// The next request, if there is anything to do. An error only delays the files: orders must still reach the site.
    pub(super) async fn next_request(&mut self, files: Files<'_>, site: &LiveSite) -> Option<ArchiveRequest> {
        if !self.has_asked {
            return Some(ArchiveRequest::Has(Vec::new()));
        }
        if self.step.is_none() {
            match self.next_step(files, site).await {
                Ok(step) => self.step = step,
                Err(error) => {
                    (self.state, self.pass) = (None, None);
                    self.fail(site, format!("cannot read the fleet's archive for the site: {error:#}; check the relay's database"));
                }
            }
        }
        self.step.as_ref().map(Step::request)
    }

    async fn next_step(&mut self, files: Files<'_>, site: &LiveSite) -> Result<Option<Step>> {
        let Some(SiteFiles { has_files, .. }) = self.state else { return Ok(None) };
        let recipients = if is_chosen(files, site) { recipients(files, site) } else { Vec::new() };
        if recipients.is_empty() && !has_files {
            return Ok(None);
        }
        let fleet = (files.fleet.id, files.fleet.served_since());
        self.pass.take_if(|pass| pass.fleet != fleet || pass.recipients != recipients);
        let pass = self.pass.get_or_insert_with(|| Pass {
            began: Instant::now(),
            fleet,
            recipients,
            complete_from: None,
            next: 0,
            queue: VecDeque::new(),
            is_incomplete: false,
            is_refused: false,
        });
        if pass.complete_from.is_none() && pass.queue.is_empty() {
            let from = files.relay.store.complete_from(files.fleet.id).await?;
            match files.before(from).await?.filter(|_| has_files) {
                Some(name) => pass.queue.push_back((name, false)),
                None => (pass.complete_from, pass.is_incomplete) = (Some(from), from > 0),
            }
        }
        match pass.queue.front().copied() {
            Some((name, true)) => {
                pass.queue.pop_front();
                return Ok(Some(Step::Send(name, files.read(name).await?, 0)));
            }
            Some((name, false)) => {
                let place = Arc::clone(&files.fleet.archive_reads).try_acquire_owned().ok();
                self.is_waiting = place.is_none();
                let Some(place) = place else { return Ok(None) };
                pass.queue.pop_front();
                let place = Place { _permit: place, until: Instant::now() + ARCHIVE_READ };
                return Ok(Some(Step::Receive(name, Vec::new(), place)));
            }
            None => {}
        }
        let own = [files.relay.public];
        let relays = if pass.recipients.is_empty() { &own } else { pass.recipients.as_slice() };
        let mut listed = Vec::new();
        while listed.is_empty() && pass.next <= files.fleet.log().head().seq {
            let listing = files.list(pass.next, pass.complete_from.unwrap_or(u64::MAX), relays).await?;
            (listed, pass.next) = (listing.files, listing.end);
            listed.retain(|(_, is_here)| !is_here || !(pass.recipients.is_empty() || pass.is_refused));
            pass.is_incomplete |= listed.iter().any(|(_, is_here)| !is_here);
        }
        Ok((!listed.is_empty()).then_some(Step::Compare(listed)))
    }

    /// Takes the site's answer to the last request.
    pub(super) async fn record(
        &mut self,
        files: Files<'_>,
        site: &LiveSite,
        response: Option<ArchiveResponse>,
    ) {
        self.has_asked = true;
        let Some(step) = self.step.take() else { return self.record_state(files, site, response) };
        let Some(pass) = &mut self.pass else { return };
        let Some(response) = response else {
            if !matches!(step, Step::Send(..)) {
                return self.record_state(files, site, None);
            }
            (pass.is_refused, pass.is_incomplete) = (true, true);
            pass.queue.retain(|(_, is_here)| !is_here);
            files.fleet.without_archive.lock().insert(site.id());
            let text = "the site does not store the fleet's archive; check the disks of its voters, and the size of fleet-log/archive in their state directories";
            return self.fail(site, text.to_owned());
        };
        if let Some(state) = &mut self.state {
            state.has_files |= response.has_files;
        }
        match step {
            Step::Compare(listed) => {
                let differing =
                    listed.into_iter().zip(response.has).filter(|((_, is_here), has)| is_here != has);
                pass.queue.extend(differing.map(|(file, _)| file));
            }
            Step::Send(name, bytes, sent) => {
                self.step =
                    (sent + PIECE_BYTES < bytes.len()).then(|| Step::Send(name, bytes, sent + PIECE_BYTES));
            }
            Step::Receive(name, bytes, place) => {
                let is_missing = response.piece.is_none();
                let error = match receive(files, (name, place.until), bytes, response.piece).await {
                    Ok(unfinished) => {
                        self.step = unfinished.map(|bytes| Step::Receive(name, bytes, place));
                        return;
                    }
                    Err(error) => error,
                };
                // The site has no earlier entries that could be verified.
                if pass.complete_from.is_none() {
                    pass.complete_from =
                        Some(files.relay.store.complete_from(files.fleet.id).await.unwrap_or(u64::MAX));
                }
                pass.is_incomplete = true;
                if !is_missing {
                    let text = format!(
                        "cannot take a file of the fleet's archive from the site: {error:#}; if no other site has it, run on a computer that does: qb fleet repair"
                    );
                    self.fail(site, text);
                }
            }
        }
    }

    /// Takes the answer about the site's state, and ends the pass if files may be gone. Only this answer does that, so a site
    /// whose answers keep changing causes one pass in five minutes at most.
    fn record_state(&mut self, files: Files<'_>, site: &LiveSite, response: Option<ArchiveResponse>) {
        let state = response.map(|it| SiteFiles {
            voters: it.voters.into_iter().take(VOTERS).collect(),
            has_files: it.has_files,
        });
        let is_same = self
            .state
            .as_ref()
            .zip(state.as_ref())
            .is_some_and(|(old, new)| old.voters == new.voters && old.has_files == new.has_files);
        self.pass.take_if(|_| !is_same);
        let mut without = files.fleet.without_archive.lock();
        if state.is_none() {
            without.insert(site.id());
        } else if self.pass.as_ref().is_none_or(|pass| !pass.is_refused) {
            without.remove(&site.id());
        }
        self.state = state;
    }

    /// Logs a failure, unless it was the last one, too.
    fn fail(&mut self, site: &LiveSite, text: String) {
        if self.failure.as_ref() != Some(&text) {
            tracing::warn!(site = %site.name, "{text}");
        }
        self.failure = Some(text);
    }
}

/// Adds a piece to what has arrived of a file. Returns that if more is to come; otherwise the relay has taken the file.
async fn receive(
    files: Files<'_>,
    (name, until): (FileName, Instant),
    mut bytes: Vec<u8>,
    piece: Option<Piece>,
) -> Result<Option<Vec<u8>>> {
    let piece = piece.context("the site does not have it")?;
    ensure!(piece.is_valid() && piece.offset == bytes.len() as u64, "the site sent another piece");
    bytes.extend_from_slice(&piece.bytes);
    if piece.end() < piece.size {
        ensure!(Instant::now() < until, "the site sends it too slowly");
        return Ok(Some(bytes));
    }
    files.take(name, bytes).await.map(|()| None)
}
