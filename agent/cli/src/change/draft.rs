//! The intent of a change, as it will be signed.

use qb_model::action::Action;
use qb_model::intent::{Anchor, Expect, Intent, ObjectRef};
use qb_model::trust::required;
use qb_model::{Generation, IntentId, Millis};
use qb_portal::view::Head;

use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::random::random;
use crate::text::now;

use super::Change;
use super::author::Author;

/// How long an intent is valid, in milliseconds: enough for a slow network and a clock that is some minutes off.
const LIFE_MS: u64 = 15 * 60_000;

fn new_id(now: Millis) -> Result<IntentId, CliError> {
    let random = random::<16>()?;
    Ok(ulid::Ulid::from_parts(now.0, u128::from_le_bytes(random)).to_string().parse()?)
}

/// The expectations of an intent, sorted by the object's text. Removals expect no generation.
fn expectations(action: &Action, generations: &[(ObjectRef, Generation)], head: &Head) -> Vec<Expect> {
    let class = required(action);
    let mut all: Vec<Expect> = Vec::new();
    if !class.removal {
        let generation = |(object, generation): &(ObjectRef, Generation)| Expect::Generation {
            object: object.clone(),
            generation: *generation,
        };
        all.extend(generations.iter().map(generation));
    }
    if class.names_trust {
        all.push(Expect::Trust { hash: head.trust });
    }
    all.sort_by_key(|e| e.object().to_string());
    all
}

impl Session<'_> {
    /// The intent of a change that expects no generations, ready to be signed.
    ///
    /// # Errors
    /// The change exceeds a limit of the format.
    pub fn draft(&self, change: &Change, author: &Author, head: &Head) -> Result<Intent, CliError> {
        self.draft_expecting(&change.action, &[], author, head)
    }

    /// The intent of an action that holds only while objects have these generations.
    pub(super) fn draft_expecting(
        &self,
        action: &Action,
        generations: &[(ObjectRef, Generation)],
        author: &Author,
        head: &Head,
    ) -> Result<Intent, CliError> {
        let issued_ms = now();
        let intent = Intent {
            v: 1,
            site: self.site.config.id,
            id: new_id(issued_ms)?,
            by: author.admin.admin.clone(),
            issued_ms,
            expires_ms: issued_ms.plus(LIFE_MS),
            anchor: Anchor { index: head.index, hash: head.hash },
            after: None,
            expect: expectations(action, generations, head),
            action: action.clone(),
            note: None,
        };
        intent.check().map_err(|e| CliError::usage(sentence(&e.to_string())))?;
        Ok(intent)
    }
}
