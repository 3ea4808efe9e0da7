//! A backup of a site: its whole state, and what proves from the charter that a majority of voters signed it.
//!
//! ```text
//! magic 8 | version u8 | length of the proof u32 | proof: an Attestation as JSON | state
//! ```
//! The same bytes travel between members, wherever one takes another's state.

use crate::basics::ids::{Digest, SiteId};
use crate::basics::limits::ATTESTATION_BYTES;
use crate::judgement::trust::TrustState;
use crate::orders::charter::Charter;
use crate::proofs::attest::{Attestation, Attested, Unverified, Verifier};
use crate::site::state::{SiteState, SnapshotError};
use sha2::{Digest as _, Sha256};

const MAGIC: [u8; 8] = *b"qb-site\0";
const VERSION: u8 = 1;
/// Bytes before the proof.
const HEAD: usize = 13;

/// Most bytes of a backup: the largest snapshot, and its proof.
pub const MAX_BYTES: usize = 256 * 1024 * 1024 + ATTESTATION_BYTES + HEAD;

/// Why bytes are no backup of a site.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// Not of the form.
    #[error("this is not a site backup: {0}")]
    Form(String),
    /// Voters did not sign it.
    #[error("the backup cannot be verified: {0}")]
    Unverified(#[from] Unverified),
    /// The state does not stand.
    #[error("the state in the backup is not valid: {0}")]
    State(#[from] SnapshotError),
    /// Voters signed another state.
    #[error("the state in the backup is not the one that voters signed: its {0} differs")]
    Other(&'static str),
}

/// A backup that was verified. Only [`read`] makes one.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The state.
    pub state: SiteState,
    /// What voters signed of it.
    pub attested: Attested,
    /// SHA-256 of the state's bytes: what a restore names.
    pub digest: Digest,
}

/// The bytes of a backup. That the proof is of this state, [`read`] finds out.
pub fn write(proof: &Attestation, state: &SiteState) -> Vec<u8> {
    state.append_without_permits(head(proof))
}

/// The same for a member that goes on with the log, and so needs the permits. The proof does not cover those.
pub fn write_for_member(proof: &Attestation, state: &SiteState) -> Vec<u8> {
    [head(proof), state.to_snapshot()].concat()
}

fn head(proof: &Attestation) -> Vec<u8> {
    // An attestation is strings and numbers, which always become JSON.
    let proof = serde_json::to_vec(proof).unwrap_or_default();
    let mut out = MAGIC.to_vec();
    out.push(VERSION);
    out.extend_from_slice(&(proof.len() as u32).to_le_bytes());
    out.extend_from_slice(&proof);
    out
}

/// Verifies a backup from the pinned site alone.
///
/// # Errors
/// The first thing that does not stand.
pub fn read(site: SiteId, bytes: &[u8]) -> Result<Backup, BackupError> {
    take(&mut Verifier::new(site), None, bytes)
}

/// As [`read`], for a reader who verifies several proofs of the site.
///
/// # Errors
/// The first thing that does not stand.
pub fn read_with(verifier: &mut Verifier, bytes: &[u8]) -> Result<Backup, BackupError> {
    take(verifier, None, bytes)
}

/// As [`read`], for a member that holds a state already: nothing in it may be forgotten.
///
/// # Errors
/// The first thing that does not stand.
pub fn read_over(held: &SiteState, bytes: &[u8]) -> Result<Backup, BackupError> {
    read_over_with(&mut Verifier::knowing(held.trust().clone()), held, bytes)
}

/// As [`read_over`], for a member that has verified more of the trust log than its state has.
///
/// # Errors
/// The first thing that does not stand.
pub fn read_over_with(
    verifier: &mut Verifier,
    held: &SiteState,
    bytes: &[u8],
) -> Result<Backup, BackupError> {
    take(verifier, Some(held), bytes)
}

/// Whether bytes begin as a backup.
pub fn is_one(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// The bytes of the state in a backup that was verified when it was taken.
pub fn state_of(bytes: &[u8]) -> Option<&[u8]> {
    let (head, rest) = bytes.split_at_checked(HEAD)?;
    let length = u32::from_le_bytes([head[9], head[10], head[11], head[12]]) as usize;
    rest.get(length..)
}

/// A backup without audit records and anchors. It proves the state to a reader, but nothing can be restored from it.
///
/// # Errors
/// The bytes are not a backup.
pub fn without_history(bytes: &[u8]) -> Result<Vec<u8>, BackupError> {
    for_reader(bytes, None)
}

/// As [`without_history`]. A trust log that is [`known`](crate::proofs::attest::known_log) is left out too, and only
/// [`read_state_with`] can put it back.
///
/// # Errors
/// The bytes are not a backup.
pub fn for_reader(bytes: &[u8], known: Option<Digest>) -> Result<Vec<u8>, BackupError> {
    let (mut proof, state) = split(bytes)?;
    let mut state = SiteState::from_own_snapshot(state)?.without_history();
    if proof.leave_out(known) {
        state = state.with_trust_log(Vec::new());
    }
    Ok(write(&proof, &state))
}

/// Verifies that a majority of the voters signed the state in a backup. Its history may be missing, and is dropped.
///
/// # Errors
/// The bytes are not a backup, or the voters signed another state.
pub fn read_state(site: SiteId, bytes: &[u8]) -> Result<(SiteState, Attested), BackupError> {
    read_state_with(&mut Verifier::new(site), bytes)
}

/// As [`read_state`], for a reader who verifies several proofs of the site.
///
/// # Errors
/// The bytes are not a backup, or the voters signed another state.
pub fn read_state_with(verifier: &mut Verifier, bytes: &[u8]) -> Result<(SiteState, Attested), BackupError> {
    let (proof, state) = split(bytes)?;
    let (mut proof, mut state) = (proof.decode()?, SiteState::from_own_snapshot(state)?.without_history());
    // The state's hash covers its log, so no other one fits in.
    let is_left_out = proof.trust.is_empty() && state.trust().head() != state.site().0;
    if let Some(known) = verifier.trust().filter(|_| is_left_out) {
        (proof.trust, state) = (known.log().to_vec(), state.with_trust_log(known.log().to_vec()));
    }
    let attested = verifier.verify(&proof)?;
    is_attested(&state, &attested).map_err(BackupError::Other)?;
    Ok((state, attested))
}

fn split(bytes: &[u8]) -> Result<(Attestation, &[u8]), BackupError> {
    let form = |why: &str| BackupError::Form(why.to_owned());
    if bytes.len() > MAX_BYTES {
        return Err(form("it is too long"));
    }
    let (head, rest) = bytes.split_at_checked(HEAD).ok_or_else(|| form("it is cut off"))?;
    if head[..8] != MAGIC {
        return Err(form("its header is missing"));
    }
    if head[8] != VERSION {
        return Err(BackupError::Form(format!("its version is {}, this program reads {VERSION}", head[8])));
    }
    let length = u32::from_le_bytes([head[9], head[10], head[11], head[12]]) as usize;
    if length > ATTESTATION_BYTES {
        return Err(form("its proof is too long"));
    }
    let (proof, state) = rest.split_at_checked(length).ok_or_else(|| form("it is cut off"))?;
    let proof: Attestation =
        crate::basics::json::from_slice(proof).map_err(|e| BackupError::Form(e.to_string()))?;
    Ok((proof, state))
}

fn take(verifier: &mut Verifier, held: Option<&SiteState>, bytes: &[u8]) -> Result<Backup, BackupError> {
    let (proof, state) = split(bytes)?;
    let proof = proof.decode()?;
    let attested = verifier.verify(&proof)?;
    let charter = Charter::verify(&proof.charter).map_err(|e| Unverified::Charter(e.to_string()))?;
    let beginning = SiteState::new(charter.envelope()).map_err(|e| Unverified::Charter(e.to_string()))?;
    let digest = Digest(Sha256::digest(state).into());
    let state = SiteState::from_own_snapshot(state)?;
    let verified = verifier.trust().map(TrustState::log).unwrap_or_default();
    state.check_snapshot(held.unwrap_or(&beginning), verified)?;
    is_attested(&state, &attested).map_err(BackupError::Other)?;
    Ok(Backup { state, attested, digest })
}

/// Whether a state is the one that voters signed; else in what it differs.
///
/// # Errors
/// The first difference.
pub fn is_attested(state: &SiteState, attested: &Attested) -> Result<(), &'static str> {
    let same = |same: bool, what| if same { Ok(()) } else { Err(what) };
    same(state.site() == attested.site, "site")?;
    same(state.epoch() == attested.epoch, "epoch")?;
    same(state.applied() == attested.index, "index")?;
    same(state.chain_head().1 == attested.chain_head, "audit chain")?;
    same(state.trust().head() == attested.trust_head, "trust log")?;
    same(state.digest() == attested.state_hash, "hash")
}
