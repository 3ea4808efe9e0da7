//! `qb intent withdraw` and `qb intent release`.

use qb_model::action::{Action, Role};

use crate::change::Change;
use crate::change::proposer::refusal;
use crate::context::session::Session;
use crate::error::CliError;
use crate::sentence;

use super::find::{digest_of, find_pending};
use super::proposals;

pub(super) async fn release(session: &mut Session<'_>, text: &str) -> Result<(), CliError> {
    let intent = digest_of(session, text).await?;
    let change = Change::new(Action::IntentRelease { intent }, format!("qb intent release {text}"));
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, "the intent continues", Some(&format!("qb intent show {text}")))?;
    }
    Ok(())
}

pub(super) async fn withdraw(session: &mut Session<'_>, text: &str) -> Result<(), CliError> {
    let pending = find_pending(session, text).await?;
    if let Some((_, intent)) = &pending {
        // The site accepts anybody's withdrawal, but obeys only these.
        let admin = session.author().await?.admin;
        if admin.admin != intent.by && admin.role != Role::Owner {
            let text =
                format!("Only its author {} or an owner can withdraw intent {}.", intent.by, intent.id);
            return Err(CliError::refused(text).remedy("ask one of them: qb admin list"));
        }
    }
    if pending.is_none()
        && let Some((proposal, found)) = proposals::find(session, text).await?
    {
        let site = session.verified().await?;
        let order =
            site.proposals.open(&proposal, &site.trust, site.time).map_err(|why| refusal(&why))?.action;
        session.ctx.out.hint(&format!("{} proposed to {}.", found.by, sentence::of(&order, &site.hosts())));
        let is_own = found.by == session.author().await?.admin.admin;
        let done = if is_own { "the proposal is withdrawn" } else { "the proposal is declined" };
        let change = Change::new(Action::ProposalClose { proposal }, format!("qb intent withdraw {text}"));
        return session.set(&change, done).await.map(drop);
    }
    let digest = digest_of(session, text).await?;
    let change = Change::new(Action::IntentCancel { intent: digest }, format!("qb intent withdraw {text}"));
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, "the intent is withdrawn", None)?;
    }
    Ok(())
}
