//! The intents that propose a change, and that make the change which somebody else proposed.

use qb_model::Digest;
use qb_model::action::Action;
use qb_model::intent::Intent;
use qb_model::judgement::proposals::approval_note;
use qb_model::trust::{Shortfall, authority};

use super::{Change, Draft, Kind};
use crate::context::session::Session;
use crate::error::{Error, sentence};
use crate::text::now;

impl Session {
    /// Like [`Self::prepare`], for a proposal of the change. It also returns the intent that would make the change, for its plan.
    ///
    /// # Errors
    /// As there.
    pub async fn prepare_proposal(&mut self, change: &Change) -> Result<(Draft, Intent), Error> {
        let (author, site) = self.author_and_site(&change.action).await?;
        let direct = self.anchored(&change.action, &change.expect, &author, &site)?;
        let action = Action::ProposalOpen { order: Box::new(direct.action.clone()) };
        let mut intent = self.anchored(&action, &[], &author, &site)?;
        intent.expect.clone_from(&direct.expect);
        Ok((Draft::new(intent, author, site, Kind::Proposal), direct))
    }

    /// Like [`Self::prepare`], for the action of the proposal with this digest.
    ///
    /// # Errors
    /// As there.
    pub async fn prepare_approval(&mut self, proposal: &Digest, action: &Action) -> Result<Draft, Error> {
        let (author, site) = self.author_and_site(action).await?;
        let mut intent = self.anchored(action, &[], &author, &site)?;
        intent.note = Some(approval_note(proposal));
        Ok(Draft::new(intent, author, site, Kind::Approval))
    }

    /// Checks that the site would not refuse this key's signature under an approval.
    ///
    /// # Errors
    /// It would, or the key cannot be opened.
    pub fn check_may_approve(&mut self, draft: &Draft) -> Result<(), Error> {
        let (key, site) = (self.key()?, draft.site());
        let signer = match key.credential() {
            Some(credential) => site.trust.sso_person(credential, now()).ok().and_then(|it| it.signatory()),
            None => site.trust.signatory(&key.public, site.time),
        };
        if let Err(Shortfall::Refused(why)) = authority(&site.trust, draft.intent(), signer.as_slice()) {
            let text = format!("You cannot approve this: {}", sentence(&why.to_string()));
            return Err(Error::refused(text).remedy("ask an administrator who may sign it: qb admin list"));
        }
        Ok(())
    }
}
