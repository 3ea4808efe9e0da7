//! Begins a computer's copy of a fleet's log at a checkpoint, and signs checkpoints for the next computer.

use std::sync::Arc;

use qb_model::Digest;
use qb_model::fleet::checkpoint::{Checkpoint, SignedCheckpoint};
use qb_model::fleet::entry::{FleetError, SignedEntry};
use qb_model::fleet::log::{FleetLog, Retention};
use qb_portal::error::code;
use qb_portal::paths;
use qb_portal::view::{FleetCheckpoint, FleetCheckpointView, FleetLogView, FleetView};

use super::FleetSession;
use crate::client::Client;
use crate::error::Error;
use crate::local::fleet_log::{Checkpoints, extend};
use crate::text::now;

/// How often the entries of a checkpoint are read again because a newer one has taken its place.
const ATTEMPTS: usize = 4;

/// The beginning of a copy of a fleet's log. Nothing may rely on it before [`FleetSession::start`].
#[derive(Debug)]
pub struct Start {
    log: FleetLog,
    checkpoint: Option<SignedCheckpoint>,
    archived: Vec<Arc<SignedEntry>>,
}

fn unverified(error: FleetError) -> Error {
    Error::refused(format!("The relay's log of the fleet does not verify: {error}."))
}

/// Whether a relay is older than checkpoints.
fn lacks_route(error: &Error) -> bool {
    error.problem.as_ref().is_some_and(|problem| problem.status == 404)
}

impl Start {
    /// Reads the newest checkpoint that suits the client's key, with its entries; without one, the first page of the log.
    /// `length` is the number of entries that the relay claims to have.
    ///
    /// # Errors
    /// The relay cannot be reached, or what it sends does not verify.
    pub async fn read(client: &Client, id: Digest, length: u64) -> Result<Self, Error> {
        if length > Retention::USUAL.tail
            && let Some(start) = Self::at_checkpoint(client, id).await?
        {
            return Ok(start);
        }
        let page: FleetLogView = client.get(&paths::fleet_log(&id.to_string(), 0)).await?;
        let (mut entries, mut archived) = (page.entries.iter(), Vec::new());
        let mut log = FleetLog::replay(id, entries.next()).map_err(unverified)?;
        extend(&mut log, entries, &mut archived).map_err(unverified)?;
        Ok(Self { log, checkpoint: None, archived })
    }

    async fn at_checkpoint(client: &Client, id: Digest) -> Result<Option<Self>, Error> {
        let read = async |from: u64| {
            client
                .get::<FleetCheckpointView>(&format!(
                    "{}?from={from}",
                    paths::fleet_checkpoint(&id.to_string())
                ))
                .await
        };
        'attempts: for _ in 0..ATTEMPTS {
            let mut page = match read(0).await {
                Err(error) if lacks_route(&error) => return Ok(None),
                page => page?,
            };
            let Some(envelope) = page.checkpoint.clone() else { return Ok(None) };
            let checkpoint = SignedCheckpoint::parse(envelope.as_bytes()).map_err(unverified)?;
            let mut log = FleetLog::resume(id, &page.entries).map_err(unverified)?;
            while page.more && !page.entries.is_empty() {
                page = read(log.head().seq + 1).await?;
                if page.checkpoint.as_ref() != Some(&envelope) {
                    continue 'attempts;
                }
                for entry in &page.entries {
                    log.append_kept(entry.as_bytes()).map_err(unverified)?;
                }
            }
            // Entries after its head would not have been checked for gaps.
            if log.head() != checkpoint.head() {
                return Err(unverified(FleetError::Conflict { head: checkpoint.head().seq }));
            }
            checkpoint.check_entries(&log).map_err(unverified)?;
            return Ok(Some(Self { log, checkpoint: Some(checkpoint), archived: Vec::new() }));
        }
        Err(Error::failed("The fleet's checkpoint kept changing while it was read.")
            .remedy("repeat the command"))
    }

    /// The entries so far. Only the fleet's id and name are certain.
    pub fn log(&self) -> &FleetLog {
        &self.log
    }
}

impl FleetSession {
    /// Reads the entries after `start`, checks who has signed its checkpoint, and makes the result this computer's copy. It
    /// must continue this session's log.
    ///
    /// # Errors
    /// The relay cannot be reached, or its log or checkpoint does not verify. The stored copy is unchanged then.
    pub async fn start(&mut self, start: Start) -> Result<(), Error> {
        let known = std::mem::replace(&mut self.log, start.log);
        self.config.archive(&self.ctx.paths, &start.archived)?;
        self.catch_up().await?;
        if !self.log.may_contain(&known.head()) || !self.log.contains(&known.people().head()) {
            return Err(self.forked(&FleetError::Conflict { head: known.head().seq }));
        }
        let mut checkpoints = Checkpoints::default();
        if let Some(checkpoint) = &start.checkpoint {
            let key = self.key.public;
            checkpoints.basis =
                Some(checkpoint.check_signer(self.log.people(), Some(&key), now()).map_err(unverified)?);
            checkpoints.signed = (checkpoint.signer() == key).then_some((key, checkpoint.head().seq));
        }
        // After a crash in between, an earlier basis with too few rights makes the copy begin again.
        self.config.save_log(&self.ctx.paths, &self.log)?;
        self.config.save_checkpoints(&self.ctx.paths, &checkpoints)
    }

    /// Begins the copy again if it rests on the word of somebody with fewer rights than this key has. Then signs a
    /// checkpoint, unless this key has signed one recently.
    pub(super) async fn maintain_checkpoint(&mut self) -> Result<(), Error> {
        let key = self.key.public;
        if !self.config.is_vouched_for(&self.ctx.paths, &self.log, &key)? {
            let start = Start::read(&self.client, self.config.id, self.log.head().seq + 1).await?;
            self.start(start).await?;
        }
        let (checkpoints, head) = (self.config.load_checkpoints(&self.ctx.paths)?, self.log.head().seq);
        let is_recent =
            |(by, seq): (_, u64)| by == key && head.saturating_sub(seq) < Retention::USUAL.interval;
        if self.log.complete_from() == 0 || checkpoints.signed.is_some_and(is_recent) {
            return Ok(());
        }
        let Some(draft) = Checkpoint::draft(&self.log, &key, now()) else { return Ok(()) };
        let send = async {
            let signed = self.key.sign_to("confirm which entries of the fleet's log are in force", draft)?;
            let checkpoint = String::from_utf8_lossy(&signed.to_bytes()).into_owned();
            self.client.post::<_, FleetView>(&self.path("/checkpoint"), &FleetCheckpoint { checkpoint }).await
        };
        match send.await {
            // Another entry came first. The next command tries again.
            Err(error) if error.problem.as_ref().is_some_and(|it| it.code == code::FLEET_HEAD) => {
                return Ok(());
            }
            Err(error) if !lacks_route(&error) => self.ctx.observer.notice(&format!(
                "No checkpoint of the fleet's log was stored, so new computers read more of it. {}",
                error.text
            )),
            _ => {}
        }
        self.config
            .save_checkpoints(&self.ctx.paths, &Checkpoints { signed: Some((key, head)), ..checkpoints })
    }
}
