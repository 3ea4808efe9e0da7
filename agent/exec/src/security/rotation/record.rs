//! How far this node is in a rotation, and what follows from that. Both files are in the cluster's directory.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::host_step::Part;
use qb_model::assignment::Citation;
use qb_model::ids::Digest;
use qb_model::state::RotationStep;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::keys::Keys;
use crate::config::options::stored::{read, write};
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::security::seal::SealedSecret;
use crate::service::progress::StepError;

/// The record. It stays after the rotation, so that the order is not carried out again.
pub(super) const FILE: &str = "rotation.json";
/// The new keys, until the old ones are no longer trusted.
const KEYS: &str = "rotation-keys.json";

/// The step that is due on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationTurn {
    /// The step.
    pub step: RotationStep,
    /// The certificate of the cluster's new authority (PEM); empty if this node is to make the keys.
    pub authority: Vec<u8>,
    /// The new keys from another node, once the executor has said that it lacks them.
    pub keys: Option<SealedSecret>,
}

/// This node's part in its last rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) cites: Citation,
    /// The intents of the rotations before it.
    pub(super) earlier: BTreeSet<Digest>,
    /// The certificate of the cluster's new authority, PEM.
    pub(super) authority: String,
    /// Whether the keys were made here.
    pub(super) is_own: bool,
    /// The last step that is complete.
    pub(super) taken: RotationStep,
    /// Set from the first change of the next step on.
    pub(super) begun: Option<Begun>,
}

/// A step that is not complete.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Begun {
    /// Whether all its files are written.
    pub(super) is_written: bool,
    /// For each part that restarts: its containers that ran with the old files.
    pub(super) old: BTreeMap<Part, BTreeSet<String>>,
}

/// What an executor does about a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// It is taken already.
    Nothing,
    /// It stores the keys of another node.
    Fetch,
    /// The helper takes it.
    Take,
}

impl Record {
    pub(super) fn read(dir: &Dir) -> Result<Option<Self>, StepError> {
        let parse =
            |text: Zeroizing<String>| serde_json::from_str(&text).map_err(|_| StepError::damaged(FILE));
        read(dir, FILE)?.map(parse).transpose()
    }

    pub(super) fn store(&self, dir: &Dir) -> Result<(), StepError> {
        write(dir, FILE, &serde_json::json!(self).to_string())
    }

    /// Whether this node's files hold two generations of authorities.
    fn is_half_way(&self) -> bool {
        self.taken < RotationStep::Distrust && (self.taken > RotationStep::Keys || self.begun.is_some())
    }
}

/// Whether this node trusts both old and new authorities, given its cluster's directory.
pub(crate) fn is_half_way(dir: &Dir) -> bool {
    Record::read(dir).is_ok_and(|record| record.is_some_and(|record| record.is_half_way()))
}

/// Decides about a step. An agent cannot make this node leave one out, go back, or mix two rotations.
///
/// # Errors
/// The step does not follow from the record.
pub(super) fn decide(
    record: Option<&Record>,
    cites: &Citation,
    turn: &RotationTurn,
    is_control_plane: bool,
) -> Result<Next, StepError> {
    let refuse =
        |text: &str| Err(StepError::new(text, "detach this node and attach it again after the rotation"));
    let own = record.filter(|record| record.cites.digest == cites.digest);
    if record
        .is_some_and(|other| own.is_none() && (other.earlier.contains(&cites.digest) || other.is_half_way()))
    {
        return refuse("this node has begun another rotation, or has finished this one");
    }
    let has_keys = own.filter(|own| match turn.authority.as_slice() {
        // Keys from a node that has left since must not be used again.
        [] => own.is_own,
        wanted => own.authority.as_bytes() == wanted,
    });
    let Some(own) = has_keys else {
        let is_unchanged = own.is_none_or(|own| own.taken == RotationStep::Keys && own.begun.is_none());
        return match (turn.step == RotationStep::Keys && is_unchanged, turn.authority.is_empty()) {
            (true, false) => Ok(Next::Fetch),
            (true, true) if is_control_plane => Ok(Next::Take),
            _ => refuse("this node lacks the new keys of the rotation"),
        };
    };
    if turn.step <= own.taken {
        return Ok(Next::Nothing);
    }
    // One control plane node rewrites the Secrets for all.
    let is_due = |step: RotationStep| step > own.taken && (is_control_plane || step.is_for_workers());
    let is_left_out = |step: RotationStep| is_due(step) && step < turn.step && step != RotationStep::Secrets;
    if !is_due(turn.step) || turn.step == RotationStep::Done || RotationStep::ALL.into_iter().any(is_left_out)
    {
        return refuse("the step does not follow the last one that this node took");
    }
    Ok(Next::Take)
}

/// Stores the new keys, and then that this node has them.
pub(super) fn begin(dir: &Dir, cites: Citation, keys: &Keys, is_own: bool) -> Result<(), StepError> {
    write(dir, KEYS, &Zeroizing::new(serde_json::to_string(keys).map_err(|_| StepError::damaged(KEYS))?))?;
    let authority = keys.authority().to_owned();
    let before =
        Record::read(dir)?.into_iter().flat_map(|last| last.earlier.into_iter().chain([last.cites.digest]));
    let earlier = before.filter(|intent| *intent != cites.digest).collect();
    Record { cites, earlier, authority, is_own, taken: RotationStep::Keys, begun: None }.store(dir)
}

/// The new keys.
pub(super) fn keys(dir: &Dir) -> Result<Keys, StepError> {
    read(dir, KEYS)?.and_then(|text| serde_json::from_str(&text).ok()).ok_or_else(|| StepError::damaged(KEYS))
}

pub(super) fn delete_keys(dir: &Dir) -> Result<(), StepError> {
    dir.remove(&rel_path(KEYS)?).map_err(|e| StepError::disk(KEYS, &e))
}
