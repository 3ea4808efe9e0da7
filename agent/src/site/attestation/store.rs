//! What a member stores of the voters' signatures: the chain of voter sets on disk, the newest checkpoint in
//! memory.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use qb_model::Digest;
use qb_model::attest::{Ballot, Link, SignedBody, Unverified, VoterSet, reach, shorten};
use qb_model::dsse::Purpose;
use qb_model::state::SiteState;
use qb_model::statement::Checkpoint;
use qb_model::trust::TrustState;
use tokio::sync::Notify;

use super::captures::Captures;
use crate::context::files;
use crate::context::files::FileError;
use crate::messages::{ProofAnswer, ProofRequest, VoterChain};

/// The file's name in the state directory.
pub const FILE: &str = "voters";
/// Largest size of the file in bytes. The chain has to fit into one message between members.
const MAX_BYTES: u64 = 1 << 20;

/// Why a chain is not accepted.
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    /// A link or a signature in the chain is not valid.
    #[error(transparent)]
    Unverified(#[from] Unverified),
    /// The file cannot be written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The chain does not fit into one message.
    #[error("the chain of voter sets is larger than 1 MiB")]
    TooLarge,
}

/// A verified chain and its last voter set.
#[derive(Debug, Clone)]
pub struct VerifiedChain {
    /// The verified chain.
    pub chain: VoterChain,
    /// Its last voter set.
    pub set: VoterSet,
    /// All its sets, from the first to the last.
    pub sets: Vec<VoterSet>,
}

impl VerifiedChain {
    /// Verifies a chain under the trust state with which its epoch began.
    ///
    /// # Errors
    /// The first link that is not valid.
    pub fn new(trust: &TrustState, chain: VoterChain) -> Result<Self, Unverified> {
        let first = reach(trust, &chain.founding, &[])?;
        let sets = first.clone().path(&chain.links)?;
        Ok(Self { chain, set: sets.last().cloned().unwrap_or(first), sets })
    }

    /// The beginning of the chain that ends with the set of this number; `None` if it has no such set.
    fn up_to(&self, seq: u64) -> Option<Self> {
        let (at, set) = self.sets.iter().enumerate().find(|(_, set)| set.seq == seq)?;
        let mut part = Self { set: set.clone(), ..self.clone() };
        part.chain.links.truncate(at);
        part.sets.truncate(at + 1);
        Some(part)
    }

    /// The chain with this link appended, if there is one, and without the links that it does not need.
    fn shortened(mut self, link: Option<Link>) -> Result<VoterChain, Unverified> {
        self.chain.links.extend(link);
        self.chain.links = shorten(self.sets.first().unwrap_or(&self.set), &self.chain.links)?;
        Ok(self.chain)
    }
}

/// A state with the signatures of a majority of the voters. Other members accept no other state from this
/// node.
#[derive(Clone)]
pub struct ProvedState {
    /// The state.
    pub state: Arc<SiteState>,
    /// The checkpoint that the voters signed for it.
    pub checkpoint: SignedBody,
}

/// Number of states that this voter has signed and stores until enough others have signed them, too.
const SIGNED: usize = 3;

struct Inner {
    /// The trust state under which the first intent of the chain is judged: that of the charter or, in a
    /// later epoch, that of the trust log with which the epoch began.
    trust: TrustState,
    signed: VecDeque<(Digest, Arc<SiteState>)>,
    proved: Option<ProvedState>,
    reached: Option<VerifiedChain>,
    /// Whether `reached` is as short as its signatures allow.
    is_short: bool,
    /// Earlier chains whose last set signed a checkpoint that is still in use. `reached` may lack those sets.
    former: Vec<VerifiedChain>,
    checkpoint: Option<SignedBody>,
    /// Epoch, index and time of the newest checkpoint. They never decrease.
    place: (u64, u64, u64),
    why: Option<String>,
    /// Set if this node's state differs from a checkpoint: a description of the difference.
    differs: Option<String>,
    /// The highest index for which somebody waits until voters have signed it.
    awaited_index: u64,
}

impl Inner {
    fn new(trust: TrustState) -> Self {
        Self {
            trust,
            signed: VecDeque::new(),
            proved: None,
            reached: None,
            is_short: false,
            former: Vec::new(),
            checkpoint: None,
            place: (0, 0, 0),
            why: None,
            differs: None,
            awaited_index: 0,
        }
    }
}

/// What voters have signed, as far as this member has it.
pub struct AttestationStore {
    /// Copies of the state at the indices that are signed.
    pub captures: Captures,
    /// Wakes the leader's side, because somebody waits for signatures.
    pub hurried: Notify,
    path: PathBuf,
    inner: Mutex<Inner>,
}

impl AttestationStore {
    /// Reads the stored chain and verifies it, starting from the trust state with which this node's epoch
    /// began.
    ///
    /// # Errors
    /// The file cannot be read. A damaged file is no error, because other members have the chain, too.
    pub fn open(state: &Path, trust: TrustState) -> Result<Self, FileError> {
        let captures = Captures::default();
        let hurried = Notify::new();
        let attest = Self { captures, hurried, path: state.join(FILE), inner: Mutex::new(Inner::new(trust)) };
        if let Some(bytes) = files::read_bounded(&attest.path, MAX_BYTES)? {
            let chain: Option<VoterChain> = postcard::from_bytes(&bytes).ok();
            let reached = chain.filter(|c| c.v == 1).map(|c| attest.reach(c)).transpose();
            match reached {
                Ok(Some(reached)) => attest.inner.lock().reached = Some(reached),
                _ => {
                    let path = attest.path.display();
                    tracing::warn!(%path, "the stored chain of voter sets is damaged: fetching it from other members");
                }
            }
        }
        Ok(attest)
    }

    /// Removes chain and checkpoints, because another epoch has begun.
    pub fn enter(&self, trust: TrustState) {
        *self.inner.lock() = Inner::new(trust);
    }

    /// Records that somebody waits until voters have signed this index. If this node leads, it requests the
    /// signatures at once.
    pub fn request_signatures(&self, index: u64) {
        let mut inner = self.inner.lock();
        if index > inner.awaited_index {
            inner.awaited_index = index;
            self.hurried.notify_one();
        }
    }

    /// The highest index for which somebody waits.
    pub fn awaited_index(&self) -> u64 {
        self.inner.lock().awaited_index
    }

    /// Records that this node's state is not the one that voters signed. Returns true if that was not known
    /// yet.
    pub fn record_difference(&self, text: String) -> bool {
        self.inner.lock().differs.replace(text).is_none()
    }

    /// How this node's state differs from the one that voters signed; `None` if it does not. While it
    /// differs, the node carries out no orders.
    pub fn differs(&self) -> Option<String> {
        self.inner.lock().differs.clone()
    }

    /// Stores a state that this node has signed, until enough others have signed it.
    pub fn signed(&self, hash: Digest, state: Arc<SiteState>) {
        let mut inner = self.inner.lock();
        inner.signed.push_back((hash, state));
        while inner.signed.len() > SIGNED {
            inner.signed.pop_front();
        }
    }

    /// The newest state that this node has exactly as a majority of the voters signed it.
    pub fn proved(&self) -> Option<ProvedState> {
        self.inner.lock().proved.clone()
    }

    /// Verifies a chain.
    fn reach(&self, chain: VoterChain) -> Result<VerifiedChain, ChainError> {
        let trust = self.inner.lock().trust.clone();
        Ok(VerifiedChain::new(&trust, chain)?)
    }

    /// The stored chain and its last voter set.
    pub fn chain(&self) -> Option<VerifiedChain> {
        self.inner.lock().reached.clone()
    }

    /// The chain that ends with the voter set of this number, which has signed one of this node's checkpoints.
    pub fn chain_to(&self, seq: u64) -> Option<VerifiedChain> {
        let inner = self.inner.lock();
        inner.reached.iter().chain(&inner.former).find_map(|chain| chain.up_to(seq))
    }

    /// The links of the stored chain, and the changes of voters that they stand for.
    pub fn length(&self) -> Option<(usize, u64)> {
        self.inner.lock().reached.as_ref().map(|r| (r.chain.links.len(), r.set.seq))
    }

    /// The last voter set of the stored chain.
    pub fn set(&self) -> Option<VoterSet> {
        self.inner.lock().reached.as_ref().map(|r| r.set.clone())
    }

    /// Verifies a chain and stores it if it leads further than the stored one. With `preferred` it also replaces
    /// a different chain that leads as far: two leaders may each have completed a link, and the chain of the
    /// current leader counts. Returns whether the chain was stored.
    ///
    /// # Errors
    /// The chain is not valid or cannot be written. The stored one stays.
    pub fn adopt(&self, chain: VoterChain, preferred: bool) -> Result<bool, ChainError> {
        let new = self.reach(chain)?;
        let mut inner = self.inner.lock();
        let better = inner.reached.as_ref().is_none_or(|stored| {
            new.set.seq > stored.set.seq
                || (preferred && new.set.seq == stored.set.seq && new.set.digest != stored.set.digest)
        });
        if better {
            self.replace(&mut inner, new)?;
        }
        Ok(better)
    }

    fn replace(&self, inner: &mut Inner, new: VerifiedChain) -> Result<(), ChainError> {
        let bytes = postcard::to_vec(&new.chain).unwrap_or_default();
        if bytes.is_empty() || bytes.len() as u64 > MAX_BYTES {
            return Err(ChainError::TooLarge);
        }
        files::write_atomic(&self.path, &bytes, 0o600)?;
        let in_use = inner.checkpoint.iter().chain(inner.proved.iter().map(|proved| &proved.checkpoint));
        let in_use = Vec::from_iter(in_use.filter_map(read).map(|checkpoint| checkpoint.voters_seq));
        let seq = new.set.seq;
        inner.former.extend(inner.reached.replace(new).filter(|before| before.set.seq != seq));
        inner.former.retain(|chain| in_use.contains(&chain.set.seq));
        inner.is_short = false;
        Ok(())
    }

    /// Appends a link that a majority of the last set signed. With `shortens`, drops the links that are not needed then.
    ///
    /// # Errors
    /// As [`Self::adopt`].
    pub fn append(
        &self,
        link: Link,
        roster: Vec<qb_model::attest::CitedEnvelope>,
        shortens: bool,
    ) -> Result<bool, ChainError> {
        let Some(mut reached) = self.chain() else { return Ok(false) };
        // Only the last set decides on a change, whoever else has signed it.
        reached.set.advance(&link)?;
        reached.chain.roster = roster;
        if shortens {
            return self.adopt(reached.shortened(Some(link))?, true);
        }
        reached.chain.links.push(link);
        self.adopt(reached.chain, true)
    }

    /// Drops the links that the stored chain does not need.
    ///
    /// # Errors
    /// The file cannot be written. The stored chain stays.
    pub fn shorten(&self) -> Result<(), ChainError> {
        if self.inner.lock().is_short {
            return Ok(());
        }
        let Some(before) = self.chain() else { return Ok(()) };
        let links = before.chain.links.len();
        let new = self.reach(before.shortened(None)?)?;
        let mut inner = self.inner.lock();
        if inner.reached.as_ref().is_some_and(|stored| stored.set == new.set) {
            if new.chain.links.len() < links {
                self.replace(&mut inner, new)?;
            }
            inner.is_short = true;
        }
        Ok(())
    }

    /// Stores a checkpoint if a majority of the last voter set signed it and it is newer than the stored one.
    /// Returns whether it was stored.
    pub fn store_checkpoint(&self, signed: SignedBody) -> bool {
        let Some(set) = self.set() else { return false };
        let Some(body) = read(&signed) else { return false };
        if body.site != set.site || body.epoch != set.epoch || body.voters_seq != set.seq {
            return false;
        }
        // Members fetch the same one again and again, and its signatures were verified when it was stored.
        if self.inner.lock().checkpoint.as_ref() == Some(&signed) {
            return false;
        }
        if !Ballot::count(Purpose::Checkpoint, &signed, &set.nodes).is_majority() {
            return false;
        }
        let mut inner = self.inner.lock();
        let place = (body.epoch, body.index, body.log_time.0);
        let newer = inner.checkpoint.is_none() || place > inner.place;
        if newer {
            let same = |(hash, state): &&(Digest, Arc<SiteState>)| {
                *hash == body.state_hash && state.applied() == body.index
            };
            let own = inner.signed.iter().find(same).map(|(_, state)| state.clone());
            if let Some(state) = own {
                inner.proved = Some(ProvedState { state, checkpoint: signed.clone() });
            }
            (inner.checkpoint, inner.place) = (Some(signed), place);
        }
        newer
    }

    /// The newest checkpoint that a majority signed.
    pub fn checkpoint(&self) -> Option<SignedBody> {
        self.inner.lock().checkpoint.clone()
    }

    /// Why there is no newer checkpoint; `None` if all is well.
    pub fn why(&self) -> Option<String> {
        self.inner.lock().why.clone()
    }

    /// Records why there is no newer checkpoint, and logs the reason when it changes.
    pub fn record_reason(&self, why: Option<String>) {
        let mut inner = self.inner.lock();
        if inner.why != why {
            match &why {
                Some(why) => tracing::warn!("the voters have signed no new checkpoint: {why}"),
                None => tracing::info!("the voters sign checkpoints again"),
            }
            inner.why = why;
        }
    }

    /// Answers another member that requests what voters have signed.
    pub fn proof(&self, asked: &ProofRequest) -> ProofAnswer {
        self.request_signatures(asked.awaited_index);
        let inner = self.inner.lock();
        let reached = inner.reached.as_ref().filter(|r| asked.voters != Some(r.set.digest));
        ProofAnswer {
            chain: reached.map(|r| r.chain.clone()),
            checkpoint: inner.checkpoint.clone(),
            why: inner.why.clone(),
        }
    }
}

/// Decodes the checkpoint in a signed body. The signatures are not verified.
pub fn read(signed: &SignedBody) -> Option<Checkpoint> {
    let body: Checkpoint = postcard::from_bytes(&signed.body).ok()?;
    (body.v == 1 && postcard::to_vec(&body).ok()? == signed.body).then_some(body)
}
