//! `qb intent approve`: adds a signature to an intent that needs several. Its bytes come from a file or from the
//! verified audit log. They are printed and signed unchanged. For a proposal, see `proposals.rs`.

use qb_model::action::Action;
use qb_portal::view::{IntentState, IntentView};

use crate::change::confirm::Confirm;
use crate::change::proposer;
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::intent::payload;
use crate::out::marks;
use crate::proof::attestation;
use crate::proof::verified::Need;
use crate::sentence::{self, Hosts};

use super::envelope::parse;
use super::find::{find_pending, read_envelope, resolve};
use super::proposals;

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(session: &mut Session<'_>, text: &str) -> Result<(), CliError> {
    let stored = read_envelope(session, text)?.map(|bytes| parse(&bytes)).transpose()?;
    let (envelope, intent) = match stored.filter(|(_, intent)| !intent.action.is_about_proposal()) {
        Some(stored) => stored,
        None => match find_pending(session, text).await? {
            Some(found) => found,
            None => {
                let Some((digest, proposal)) = proposals::find(session, text).await? else {
                    check_pending(&resolve(session, text).await?)?;
                    let text = "The site's signed log does not show that this intent waits for signatures.";
                    return Err(CliError::refused(text)
                        .remedy("try again, or connect to another machine with --door"));
                };
                let site = session.verified().await?;
                match proposals::pending_approval(&site, &digest) {
                    Some(bytes) => parse(bytes)?,
                    None => return proposals::approve(session, &digest, &proposal).await,
                }
            }
        },
    };
    if session.key()?.credential().is_some() {
        return Err(CliError::refused("A login by single sign-on does not count as a further signature.")
            .remedy("ask an administrator with their own key: qb admin list"));
    }
    if intent.site != session.site.config.id {
        return Err(CliError::refused("The intent belongs to another site."));
    }
    if matches!(intent.action, Action::SiteRecover { .. }) {
        session.pin(Need::Survivor).await?;
    }
    // The door of a restore knows neither the site's administrators nor its voters yet. It checks the signatures.
    let is_restore = matches!(intent.action, Action::SiteRestore { .. });
    let author = if is_restore { session.unlisted_owner()? } else { session.author().await? };
    let mine = session.key()?.id().to_string();
    if envelope.signatures().iter().any(|line| line.keyid == mine) {
        return Err(CliError::refused("You have signed this intent already.")
            .remedy(format!("another administrator types: qb intent approve {text}")));
    }
    let hosts = if is_restore { Hosts::new() } else { session.verified().await?.hosts() };
    let what = sentence::of(&intent.action, &hosts);
    if let Some(mode) = session.ctx.globals.plan {
        let plan = session.plan(&intent).await?;
        return session.show_plan(&plan, mode, &format!("qb intent approve {text}"));
    }
    session.ctx.out.print_err(&payload(&envelope, &intent));
    if !is_restore {
        if let Some(review) = proposer::of_intent(&*session.verified().await?, &intent)? {
            review.lines.iter().for_each(|line| session.ctx.out.print_err(line));
        }
        attestation::check_before_signing(session).await?;
        session.print_difference(&intent.action).await?;
    }
    session.confirm(&author, &format!("{what} (ordered by {})", intent.by), &Confirm::YesNo)?;
    let envelope = session.key()?.sign(envelope)?;
    let view = session.store_and_send(&intent, &envelope, false).await?;
    session.finish(&view, &what, Some(&format!("qb intent show {text}")))
}

/// Checks that an intent waits for signatures.
///
/// # Errors
/// It does not.
pub fn check_pending(view: &IntentView) -> Result<(), CliError> {
    if view.state == IntentState::Pending && !view.queued {
        return Ok(());
    }
    let word = if view.queued { "queued" } else { marks::intent(view.state).1 };
    let id = view.id.short();
    Err(CliError::refused(format!("Intent {id} needs no signature: it is {word}."))
        .remedy(format!("qb intent show {id}")))
}
