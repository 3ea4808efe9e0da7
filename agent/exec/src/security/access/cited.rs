//! Verifies the intents that a request cites. Every request that rests on one comes through here.

use qb_model::action::Action;
use qb_model::assignment::history::{Owner, Position};
use qb_model::assignment::{Citation, signed_intent};
use qb_model::fields::{self, ObjectId};
use qb_model::ids::Millis;
use qb_model::judge::verify_authority;
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};

use crate::service::exec::Exec;

/// An intent, and its place in the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CitedIntent {
    /// Its envelope.
    #[serde(with = "serde_bytes")]
    pub envelope: Vec<u8>,
    /// The citation of its log entry.
    pub cites: Citation,
    /// When it was accepted.
    pub at: Millis,
}

impl CitedIntent {
    /// Verifies the signatures and the digest. Admins who may no longer order it count only if this machine knew of the
    /// intent when they lost that right.
    pub(crate) fn open(&self, exec: &Exec, trust: &TrustState) -> Result<(Position, Action), String> {
        let intent = signed_intent(&self.envelope, trust, &self.cites, self.at)?;
        if exec.0.with_history(Owner::Machine, trust, |history| Ok(history.is_backdated(&self.cites)))?
            && verify_authority(trust, &self.envelope, self.at).is_err()
        {
            return Err(
                "its signers have lost the right to order it, and it was not in use at that time".to_owned()
            );
        }
        Ok((Position::of(&intent, &self.cites), intent.action))
    }

    /// Verifies the intent, and returns what `accept` takes from the action. `accept` must check the kind of action and
    /// its target, since the agent can cite any intent that was ever signed. For an object that has fields, it gets the
    /// whole value that is in force.
    ///
    /// # Errors
    /// The intent is invalid or outdated, or `accept` returns none: then the error says that the action does not `purpose`.
    pub(crate) fn verify<T>(
        &self,
        exec: &Exec,
        trust: &TrustState,
        purpose: &str,
        accept: impl FnOnce(Action) -> Option<T>,
    ) -> Result<T, String> {
        let (position, mut action) = self.open(exec, trust)?;
        if let Some((owner, id)) = Owner::of(&action).zip(ObjectId::of(&action)) {
            let value = exec.0.with_history(owner, trust, |history| {
                if action.named_fields().is_empty() {
                    return Ok(history.accept(&[(position, action.clone())])?.in_force());
                }
                Ok(history
                    .object(&id)
                    .filter(|object| object.includes(&position))
                    .and_then(|object| object.in_force()))
            })?;
            if fields::is_divisible(&action) {
                action = value.ok_or_else(|| {
                    format!("it is not among the current orders for the {id} on this machine")
                })?;
            }
        }
        let name = action.name();
        accept(action).ok_or_else(|| format!("{name} does not {purpose}"))
    }
}
