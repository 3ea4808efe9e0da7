//! Proposes a change instead of making it, and makes the change that somebody else proposed.

use qb_model::Digest;
use qb_model::action::Action;
use qb_model::judgement::proposals::approval_note;
use qb_model::trust::{Shortfall, authority};
use qb_portal::view::IntentView;

use super::Change;
use super::confirm::Confirm;
use crate::context::session::Session;
use crate::error::{CliError, sentence as whole_sentence};
use crate::proof::attestation;
use crate::sentence;
use crate::text::{clean, now};

impl Session<'_> {
    /// Signs a proposal of a change. Returns the error that ends the command, since the change is not made yet.
    pub(super) async fn propose(&mut self, change: &Change) -> Result<CliError, CliError> {
        let (author, site) = (self.author().await?, self.verified().await?);
        site.check_complete_for(&change.action)?;
        let direct = self.anchored(&change.action, &change.expect, &author, &site)?;
        self.check_plan(&self.plan(&direct).await?, change)?;
        let action = Action::ProposalOpen { order: Box::new(direct.action) };
        let mut intent = self.anchored(&action, &[], &author, &site)?;
        intent.expect = direct.expect;
        attestation::check_before_signing(self).await?;
        site.level_warning(&action).into_iter().for_each(|warning| self.ctx.out.hint(&warning));
        self.print_difference(&change.action).await?;
        self.confirm(&author, &sentence::of(&action, &site.hosts()), &Confirm::YesNo)?;
        self.sign_and_send(&intent).await?;
        Ok(CliError::signatures(
            "You proposed the change. Nothing changes unless it is approved within 7 days.",
        )
        .remedy(format!("an administrator who may sign it types: qb intent approve {}", intent.id)))
    }

    /// Makes a proposed change as [`Self::change`] does, and always shows its plan.
    ///
    /// # Errors
    /// As [`Self::change`]; or this key may not sign the change.
    pub async fn approve_proposal(
        &mut self,
        proposal: &Digest,
        change: &Change,
    ) -> Result<Option<IntentView>, CliError> {
        let (author, site) = (self.author().await?, self.verified().await?);
        site.check_complete_for(&change.action)?;
        let mut intent = self.anchored(&change.action, &[], &author, &site)?;
        intent.note = Some(approval_note(proposal));
        let plan = self.plan(&intent).await?;
        self.print_difference(&change.action).await?;
        if let Some(mode) = self.ctx.globals.plan {
            return self.show_plan(&plan, mode, &change.command).map(|()| None);
        }
        let key = self.key()?;
        let signer = match key.credential() {
            Some(credential) => site.trust.sso_person(credential, now()).ok().and_then(|it| it.signatory()),
            None => site.trust.signatory(&key.public, site.time),
        };
        if let Err(Shortfall::Refused(why)) = authority(&site.trust, &intent, signer.as_slice()) {
            let text = format!("You cannot approve this: {}", whole_sentence(&why.to_string()));
            return Err(CliError::refused(text).remedy("ask an administrator who may sign it: qb admin list"));
        }
        if !change.shows_plan() {
            // `check_plan` prints the warnings about disruptions.
            let lines = plan.changes.iter().filter(|line| !(change.disrupts() && line.starts_with('!')));
            lines.for_each(|line| self.ctx.out.hint(&clean(line)));
        }
        self.check_plan(&plan, change)?;
        attestation::check_before_signing(self).await?;
        self.confirm(&author, &sentence::of(&change.action, &site.hosts()), &change.confirm)?;
        self.sign_and_send(&intent).await.map(Some)
    }
}
