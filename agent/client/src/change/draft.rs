//! The intent of a change, as it will be signed.

use qb_model::action::{Action, Role};
use qb_model::intent::{Anchor, Intent, ObjectRef};
use qb_portal::view::Head;

use crate::context::session::Session;
use crate::error::Error;
use crate::proof::verified::Snapshot;
use crate::random::random;
use crate::text::now;

use super::author::Author;

impl Author {
    fn signing_now(&self) -> Result<qb_orders::Author, Error> {
        Ok(qb_orders::Author {
            admin: self.admin.admin.clone(),
            is_one_of_several_owners: self.admin.role == Role::Owner && self.has_other_owners,
            now: now(),
            random: random()?,
        })
    }
}

impl Session {
    /// The intent of an action that expects no generations, for a plan or for a site without a log.
    ///
    /// # Errors
    /// The change exceeds a limit of the format.
    pub fn plain_intent(&self, action: &Action, author: &Author, head: &Head) -> Result<Intent, Error> {
        let place = (self.site.config.id, Anchor { index: head.index, hash: head.hash }, head.trust);
        Ok(qb_orders::plain_intent(place, action, Vec::new(), &author.signing_now()?)?)
    }

    /// The intent with the anchor, the generations and the lifetime that follow from the verified site.
    pub(super) fn anchored(
        &self,
        action: &Action,
        expect: &[ObjectRef],
        author: &Author,
        site: &Snapshot,
    ) -> Result<Intent, Error> {
        Ok(site.signing().intent(action, expect, &author.signing_now()?)?)
    }
}
