//! Brings the verified site up to date: the door's checkpoint first, then the audit records after the cached ones.

use std::time::Duration;

use qb_model::NodeId;
use qb_model::attest::{Attestation, Attested, Verifier, known_log};
use qb_model::audit::{ChainBreak, ChainFault};
use qb_model::backup;
use qb_model::chain::AuditRecord;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::trust::TrustState;
use qb_portal::limits::AUDIT_RECORDS;
use qb_portal::paths;
use qb_portal::view::{AuditExport, Head};
use tokio::time::Instant;

use super::cache::Cache;
use crate::error::{Error, Exit};
use crate::local::memory::{Memory, SeenHead};
use crate::proof::snapshot::Snapshot;
use crate::proof::source::Source;
use crate::proof::{attestation, audit};
use crate::text::{count, now};

/// How long a door may take to reach a record that the site is known to have.
const LAG: Duration = Duration::from_secs(3);
/// Pause between two requests while `qb` waits for a door.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// Most pages of one read. An honest site keeps a fifth of what they can hold.
const PAGES: usize = 1_000;

/// What a caller needs of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// Everything that this computer has seen before.
    Latest,
    /// Also the record with this number.
    Record(u64),
    /// Also the members that the leader chose.
    Members,
    /// The door's own history, even if it has lost records: a recovery continues from there.
    Survivor,
}

/// Why the records of a door were not read to their end.
enum Stop {
    /// Its log ends before the cached record.
    Shorter,
    /// It has another record in the place of the cached one.
    Forked,
    /// It has dropped records that are needed.
    Trimmed,
    /// It does not return what is needed.
    Unavailable(Error),
    /// It returned something false.
    Invalid(Error),
}

/// The records that were read so far.
struct Progress {
    /// Up to the newest checkpoint.
    confirmed: Cache,
    /// All of them.
    latest: VerifiedSite,
    /// The door's checkpoint, until the records reach it.
    awaited: Option<Attested>,
}

impl Progress {
    fn new(confirmed: Cache, checkpoint: Option<&Attested>) -> Self {
        let awaited =
            checkpoint.filter(|signed| (signed.epoch, signed.index) > confirmed.checkpoint).cloned();
        let mut progress = Self { latest: confirmed.site.clone(), confirmed, awaited };
        progress.confirm();
        progress
    }

    fn confirm(&mut self) {
        if let Some(signed) = self.awaited.take_if(|signed| signed.chain_head == self.latest.head.hash) {
            self.confirmed = Cache { site: self.latest.clone(), checkpoint: (signed.epoch, signed.index) };
        }
    }

    fn apply(&mut self, record: &AuditRecord) -> Result<(), Stop> {
        if record.index == self.latest.head.index {
            return if record.head == self.latest.head.hash { Ok(()) } else { Err(Stop::Forked) };
        }
        self.latest.apply(record).map_err(|fault| match fault {
            // No door that has dropped old records returns an earlier one.
            ChainBreak { why: ChainFault::Gap(index), at } if index < at => {
                Stop::Invalid(invalid("its records are out of order"))
            }
            ChainBreak { why: ChainFault::Absent | ChainFault::Gap(_), .. } => Stop::Trimmed,
            other => Stop::Invalid(invalid(other)),
        })?;
        self.confirm();
        Ok(())
    }

    fn has_reached(&self, floor: u64) -> bool {
        self.awaited.is_none() && self.latest.head.index >= floor
    }
}

pub(super) fn invalid(why: impl std::fmt::Display) -> Error {
    Error::refused(format!("The site's log cannot be verified: {why}. Nothing was signed."))
        .remedy("connect to another machine with --door; to compare all doors: qb site verify")
}

/// The trust log that comes with a checkpoint. It is complete even where the audit log is not.
fn trust_in(document: Option<&Attestation>, verifier: &Verifier) -> Option<TrustState> {
    verifier.trust_of(&document?.decode().ok()?).ok()
}

impl Source<'_> {
    /// Verifies the site, and caches what a checkpoint covers.
    ///
    /// # Errors
    /// The site cannot be reached, its log is not valid, or it contradicts what this computer has seen.
    pub async fn load(&self, need: Need) -> Result<Snapshot, Error> {
        let charter = self.ctx.charter(self.site)?;
        let (file, known) =
            (self.ctx.paths.verified(&self.site.name), self.ctx.paths.memory(&self.site.name));
        let cached = Cache::load(&file, &charter).filter(|_| need != Need::Survivor);
        let cached = cached.unwrap_or_else(|| Cache::empty(&charter));
        let (epoch, before) = (cached.site.trust.epoch(), (cached.site.head, cached.site.is_exact()));
        let trusted = cached.site.trust.clone();
        let seen = Memory::load(&known)?.head;
        let mut verifier = Verifier::knowing(trusted.clone());
        let document = attestation::fetch(self, &verifier).await;
        let (checkpoint, warning) = attestation::check_for_signing(self, &mut verifier, &document)?;

        let mut progress = Progress::new(cached, checkpoint.as_ref());
        let mut read = self.read(&mut progress).await;
        // Only a recovery or a restore, which owners sign, may take records away.
        if matches!(read, Err(Stop::Shorter | Stop::Forked))
            && trust_in(document.as_ref().ok(), &verifier).is_some_and(|t| t.epoch() > epoch)
        {
            progress = Progress::new(Cache::empty(&charter), checkpoint.as_ref());
            read = self.read(&mut progress).await;
            if read.is_ok() && progress.latest.trust.epoch() <= epoch {
                read = Err(Stop::Forked);
            }
        }
        read = self.add_state(&mut progress, read, need, checkpoint.as_ref(), &mut verifier).await;
        let door_trust = || trust_in(document.as_ref().ok(), &verifier);
        if progress.latest.revives_key_of(&trusted) {
            let remedy = format!(
                "ask an owner; only if they restored the site with that key, delete {}",
                file.display()
            );
            return Err(
                invalid("it was continued with a key that this computer knows as revoked").remedy(remedy)
            );
        }

        let is_new_epoch = progress.latest.trust.epoch() > epoch;
        let floor = match need {
            Need::Record(index) => index,
            _ if is_new_epoch || need == Need::Survivor => 0,
            _ => seen.as_ref().map_or(0, |head| head.index),
        };
        if need == Need::Survivor {
            progress.awaited = None;
        }
        let started = Instant::now();
        while matches!(read, Ok(()) | Err(Stop::Shorter))
            && !progress.has_reached(floor)
            && started.elapsed() < LAG
        {
            tokio::time::sleep(PAUSE).await;
            read = self.read(&mut progress).await;
        }
        // A relay learns of changes of trust before it copies their records.
        let is_from_relay = self.client.door().relay().is_some();
        let last_of_trust =
            document.as_ref().ok().filter(|_| is_from_relay).and_then(|document| document.trust.last());
        let floor = floor.max(last_of_trust.map_or(0, |entry| entry.index));
        // Only voters hand out a signed state. A survivor may still have their last checkpoint when all of them are lost.
        let owes_state = checkpoint.is_some() && need != Need::Survivor;
        let incomplete = self.missing(&progress, read, floor, owes_state).await?;

        let Progress { mut confirmed, latest, .. } = progress;
        if need != Need::Survivor && (confirmed.site.head, confirmed.site.is_exact()) != before {
            // Only the site knows which entries of the trust log can be dropped. Without this the cache would keep all.
            let own = &confirmed.site.trust;
            let bytes = own.log().iter().map(|entry| entry.envelope.len()).sum::<usize>();
            let is_shorter =
                |door: &Attestation| door.trust.iter().map(|line| line.envelope.len()).sum::<usize>() < bytes;
            let shorter = document.as_ref().is_ok_and(is_shorter).then(door_trust).flatten();
            // A head does not fix the provider's keys.
            let is_same = |door: &TrustState| door.head() == own.head() && door.sso() == own.sso();
            if let Some(shorter) = shorter.filter(|door| is_same(door) && door.extends(own)) {
                confirmed.site.trust = shorter;
            }
            if is_new_epoch {
                let head = SeenHead { index: latest.head.index, hash: latest.head.hash };
                Memory::update(&known, |memory| memory.head = memory.head.and(Some(head)))?;
            }
            confirmed.site.forget_old_values();
            if let Err(error) = confirmed.save(&file) {
                self.ctx
                    .observer
                    .hint(&format!("{} The next command verifies the site's log again.", error.text));
            }
        }
        let mut snapshot = Snapshot::new(latest, &confirmed.site, checkpoint.as_ref());
        if incomplete.is_some() {
            self.keep_manageable(&mut snapshot, confirmed.site, door_trust(), seen).await?;
        }
        Ok(Snapshot { incomplete, warning, is_from_relay, ..snapshot })
    }

    fn id(&self) -> String {
        self.site.config.id.to_string()
    }

    async fn door_head(&self) -> Result<Head, Error> {
        self.client.get(&paths::head(&self.id())).await
    }

    /// Whether the door says that the site has no record after this one. A relay that never read the head cannot say so.
    async fn ends_by(&self, record: u64) -> Result<bool, Error> {
        match self.door_head().await {
            Err(error) if error.exit == Exit::Unreachable && self.client.door().relay().is_some() => {
                Ok(false)
            }
            head => Ok(head?.index <= record),
        }
    }

    /// Applies the door's records. The first one is known already, which shows whether the door has the same history.
    async fn read(&self, progress: &mut Progress) -> Result<(), Stop> {
        let mut from = progress.latest.head.index.max(1);
        for _ in 0..PAGES {
            let page = self.client.get::<AuditExport>(&paths::audit(&self.id(), from, AUDIT_RECORDS)).await;
            let page = page.map_err(Stop::Unavailable)?;
            let records = audit::records(&page).map_err(Stop::Invalid)?;
            records.iter().try_for_each(|record| progress.apply(record))?;
            let head = progress.latest.head;
            if head.hash == page.head {
                return Ok(());
            }
            if head.index < from {
                return Err(Stop::Invalid(invalid("it ends before the head that the door names")));
            }
            if records.is_empty() {
                return Err(Stop::Shorter);
            }
            from = head.index + 1;
        }
        Err(Stop::Invalid(invalid("it has more records than a site keeps")))
    }

    /// Continues from the state that voters signed, if the records alone do not prove enough.
    async fn add_state(
        &self,
        progress: &mut Progress,
        read: Result<(), Stop>,
        need: Need,
        shown: Option<&Attested>,
        verifier: &mut Verifier,
    ) -> Result<(), Stop> {
        let is_trimmed = matches!(read, Err(Stop::Trimmed));
        let is_useful =
            need == Need::Members || (need == Need::Latest && !progress.confirmed.site.is_exact());
        if !(is_trimmed || (read.is_ok() && is_useful)) {
            return read;
        }
        let known = verifier.trust().and_then(|trust| known_log(trust.log()));
        let path = paths::without_log(&paths::state(&self.id()), known);
        let mut bytes = self.client.download(&path, backup::MAX_BYTES).await;
        // A backup holds the same state, but is much larger and not given to every key.
        if bytes.is_err() && (is_trimmed || need == Need::Members || progress.latest.restored) {
            bytes = self.client.download(&paths::backup(&self.id()), backup::MAX_BYTES).await;
        }
        let bytes = match bytes {
            Ok(bytes) => bytes,
            Err(error) if need == Need::Members => {
                let text =
                    format!("Cannot verify the members that the site chose for its clusters. {}", error.text);
                let remedy = "name the nodes, or connect to a machine of the site with --door";
                return Err(Stop::Invalid(Error::refused(text).remedy(remedy)));
            }
            Err(error) => {
                self.ctx.observer.trace(&format!("no signed state: {}", error.text));
                return read;
            }
        };
        let (state, signed) =
            backup::read_state_with(verifier, &bytes).map_err(|e| Stop::Invalid(invalid(e)))?;
        if shown.is_some_and(|shown| !shown.vouches_for(&signed)) {
            // A relay's copy can be from before a change of voters. That must not stand in the way of a revocation.
            if self.client.door().relay().is_some() && need != Need::Members {
                self.ctx.observer.trace("no signed state: the relay's is not from the present voters");
                return read;
            }
            let text = "The site's state was not signed by the voters of its checkpoint. Nothing was signed.";
            let remedy = "if the voters have just changed, repeat the command; otherwise run: qb site verify";
            return Err(Stop::Invalid(Error::refused(text).remedy(remedy)));
        }
        let mut site =
            VerifiedSite::from_state_with(verifier, &state).map_err(|e| Stop::Invalid(invalid(e)))?;
        let (checkpoint, old) = ((signed.epoch, signed.index), &progress.confirmed);
        if checkpoint < old.checkpoint {
            return read;
        }
        site.keep_history_of(&old.site);
        *progress = Progress::new(Cache { site, checkpoint }, progress.awaited.as_ref());
        self.read(progress).await
    }

    /// Why records are missing, if an honest door can be in that position. Anything else is an error.
    async fn missing(
        &self,
        progress: &Progress,
        read: Result<(), Stop>,
        floor: u64,
        owes_state: bool,
    ) -> Result<Option<String>, Error> {
        let (door, have) = (self.client.door(), progress.latest.head.index);
        let is_relay = door.relay().is_some();
        let is_complete = match read {
            Err(Stop::Forked) => {
                return Err(invalid(format!("record {} differs from the one seen before", count(have))));
            }
            // A relay of 0.2.0 has no records while the site is offline.
            Err(Stop::Unavailable(error)) if is_relay && error.exit == Exit::Unreachable => {
                self.ends_by(have).await?
            }
            Err(Stop::Invalid(error) | Stop::Unavailable(error)) => return Err(error),
            Err(Stop::Trimmed) if owes_state && !is_relay => {
                return Err(invalid(
                    "old records are gone, and the door returns no signed state in their place",
                ));
            }
            Err(Stop::Trimmed) => false,
            _ if progress.awaited.is_some() && !is_relay => {
                return Err(invalid("it does not lead to the head that the voters signed"));
            }
            // The door lags behind the cache.
            Err(Stop::Shorter) if self.ends_by(have).await? => true,
            Err(Stop::Shorter) if is_relay => false,
            Err(Stop::Shorter) => return Err(invalid("the door withholds records that it has")),
            Ok(()) => true,
        };
        let why = format!("The site's log can be verified only up to record {} at {door}.", count(have));
        Ok((!is_complete || !progress.has_reached(floor)).then_some(why))
    }

    /// Prepares an incomplete snapshot for orders that take over no values, such as the removal of an administrator.
    async fn keep_manageable(
        &self,
        snapshot: &mut Snapshot,
        confirmed: VerifiedSite,
        door_trust: Option<TrustState>,
        seen: Option<SeenHead>,
    ) -> Result<(), Error> {
        // The site would refuse so old an anchor. A wrong one from the door can only make it refuse, too, but then
        // nothing vouches for the records after the checkpoint.
        if now().since(snapshot.head.log_time) > snapshot.trust.policy().anchor_max_age_ms / 2 {
            let newer = match (self.door_head().await, seen) {
                (Ok(head), _) => Some(head),
                (Err(_), Some(SeenHead { index, hash })) if index > snapshot.head.index => {
                    Some(Head { index, hash, ..snapshot.anchor() })
                }
                (Err(error), _) if snapshot.head.index == 0 => return Err(error),
                (Err(_), _) => None,
            };
            if let Some(head) = newer {
                (snapshot.anchor, snapshot.site) = (head, confirmed);
            }
        }
        if let Some(newer) = door_trust.filter(|trust| trust.extends(&snapshot.trust)) {
            snapshot.site.trust = newer;
        }
        snapshot.anchor.trust = snapshot.site.trust.head();
        Ok(())
    }
}

impl Snapshot {
    fn new(mut site: VerifiedSite, confirmed: &VerifiedSite, checkpoint: Option<&Attested>) -> Self {
        let head = site.head;
        let time = checkpoint.map_or(head.log_time, |signed| signed.log_time.max(head.log_time));
        // A checkpoint from before a reset of the site's time lies in the future.
        site.expire(time.min(now()));
        let named = site
            .nodes
            .values()
            .filter(|new| confirmed.nodes.get(&new.id).is_none_or(|old| old.name != new.name));
        let newly_named = named.map(|node| node.id).collect();
        let placed = site.nodes.values().filter(|new| {
            confirmed
                .nodes
                .get(&new.id)
                .is_none_or(|old| (&old.cluster, old.role) != (&new.cluster, new.role))
        });
        let newly_placed = placed.map(|node| node.id).collect();
        let relays = confirmed.trust.relays().keys().map(|key| NodeId(key.0));
        Self {
            anchor: Head {
                index: head.index,
                hash: head.hash,
                trust: site.trust.head(),
                log_time: head.log_time,
            },
            site,
            voters: checkpoint.iter().flat_map(|signed| signed.voters.nodes.iter().copied()).collect(),
            time,
            signed_at: checkpoint.map(|signed| signed.log_time),
            newly_named,
            newly_placed,
            incomplete: None,
            warning: None,
            is_from_relay: false,
            confirmed: confirmed.nodes.keys().copied().chain(relays).collect(),
        }
    }
}
