//! Proposes a change instead of making it, and makes the change that somebody else proposed.

use qb_model::Digest;
use qb_portal::view::IntentView;

use super::Change;
use super::confirm::Confirm;
use crate::context::session::Session;
use crate::error::CliError;
use crate::sentence;
use crate::text::clean;

impl Session<'_> {
    /// Signs a proposal of a change. Returns the error that ends the command, since the change is not made yet.
    pub(super) async fn propose(&mut self, change: &Change) -> Result<CliError, CliError> {
        let wanted = self.for_library(change);
        let (mut draft, direct) = self.prepare_proposal(&wanted).await?;
        self.check_plan(&self.plan(&direct).await?, change)?;
        self.check(&mut draft).await?;
        self.print_difference(&change.action).await?;
        let (id, what) =
            (draft.intent().id.clone(), sentence::of(&draft.intent().action, &draft.site().hosts()));
        self.confirm(draft.author(), &what, &Confirm::YesNo)?;
        self.sign_and_send(draft).await?;
        Ok(CliError::signatures(
            "You proposed the change. Nothing changes unless it is approved within 7 days.",
        )
        .remedy(format!("an administrator who may sign it types: qb intent approve {id}")))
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
        let mut draft = self.prepare_approval(proposal, &change.action).await?;
        let plan = self.plan(draft.intent()).await?;
        self.print_difference(&change.action).await?;
        if let Some(mode) = self.ctx.globals.plan {
            return self.show_plan(&plan, mode, &change.command).map(|()| None);
        }
        self.check_may_approve(&draft)?;
        if !change.shows_plan() {
            // `check_plan` prints the warnings about disruptions.
            let lines = plan.changes.iter().filter(|line| !(change.disrupts() && line.starts_with('!')));
            lines.for_each(|line| self.ctx.out.hint(&clean(line)));
        }
        self.check_plan(&plan, change)?;
        self.check(&mut draft).await?;
        self.confirm(draft.author(), &sentence::of(&change.action, &draft.site().hosts()), &change.confirm)?;
        self.sign_and_send(draft).await.map(Some)
    }
}
