//! Proposals in `qb intent`. Their content and status come from the verified audit log, at a relay too.

use qb_model::action::{Action, NewKey};
use qb_model::judgement::proposals::{Proposal, Status, cited_by};
use qb_model::{Digest, Name, words};
use qb_portal::view::{IntentState, IntentView};

use super::envelope::parse;
use crate::change::proposer::{of_proposal, refusal};
use crate::change::{Change, review};
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::marks;
use crate::out::paint::Tone;
use crate::proof::verified::Snapshot;
use crate::text::{begins, clean, clean_whole};
use crate::{prompt, sentence};

/// A door lists so many intents. An open proposal can be older than all of them.
const LISTED: usize = 100;
const OPEN: &str = "proposal.open";

/// Finds a proposal, open or not, by a prefix of its id or digest.
///
/// # Errors
/// Another intent matches too. Authors choose ids, so a proposal could pose as an intent that somebody wants to approve.
pub(super) async fn find(session: &Session<'_>, text: &str) -> Result<Option<(Digest, Proposal)>, CliError> {
    let (site, upper) = (session.verified().await?, text.to_ascii_uppercase());
    let mut found = Vec::from_iter(site.proposals.iter());
    found.retain(|(digest, one)| one.id.as_str().starts_with(&upper) || begins(digest, text));
    let Some(&(digest, proposal)) = found.first() else { return Ok(None) };
    let is_namesake = |other: &IntentView| other.digest != *digest && other.id.as_str().starts_with(&upper);
    if found.len() > 1 || session.api.intents().await?.iter().any(is_namesake) {
        let text = format!("{} matches several intents.", clean(text));
        return Err(CliError::usage(text).remedy("type the whole id or digest: qb intent list -o json"));
    }
    Ok(Some((*digest, proposal.clone())))
}

/// An approval of this open proposal that waits for more signatures.
pub(super) fn pending_approval<'a>(site: &'a Snapshot, proposal: &Digest) -> Option<&'a Vec<u8>> {
    site.pending.values().find(|bytes| {
        parse(bytes).is_ok_and(|(_, intent)| {
            cited_by(&intent) == Some(*proposal)
                && site.proposals.approved_by(&intent, &site.trust, site.time).is_ok()
        })
    })
}

/// Shows a proposal in full, and signs its order.
pub(super) async fn approve(
    session: &mut Session<'_>,
    digest: &Digest,
    proposal: &Proposal,
) -> Result<(), CliError> {
    let site = session.verified().await?;
    let action = site.proposals.open(digest, &site.trust, site.time).map_err(|why| refusal(&why))?.action;
    let (out, what) = (&session.ctx.out, sentence::of(&action, &site.hosts()));
    out.print_err(&format!("Proposal {}: {what}", proposal.id));
    // A sentence shortens lists and omits manifests.
    for line in serde_json::to_string_pretty(&action).unwrap_or_default().lines() {
        out.print_err(&format!("  {}", clean_whole(line)));
    }
    of_proposal(&site, proposal, &action).lines.iter().for_each(|line| out.print_err(line));
    // Before the notes, which print the words.
    if session.ctx.globals.plan.is_none() {
        new_keys(&action).iter().try_for_each(|(key, source)| compare_key(session, key, source))?;
    }
    review::notes(&action, &site).iter().for_each(|line| out.print_err(line));
    review::check_window(&action)
        .map_err(|text| CliError::refused(text).remedy(format!("qb intent withdraw {}", proposal.id)))?;
    let confirm = review::confirmation(&action, &site, &session.site.name);
    let change = Change { confirm, ..Change::new(action, format!("qb intent approve {}", proposal.id)) };
    let Some(view) = session.approve_proposal(digest, &change).await? else { return Ok(()) };
    session.finish(&view, &what, Some(&format!("qb intent show {}", view.id)))
}

/// The keys that an order lets in, each with the place where its holder reads its words.
fn new_keys(action: &Action) -> Vec<([u8; 32], String)> {
    let of_person = |admin: &Name, new: &NewKey| (new.key.0, format!("{admin} sees for the new key"));
    match action {
        Action::NodeAuthorize { nodes } => {
            nodes.iter().map(|one| (one.node.0, format!("`qb-agent id` prints on {}", one.host))).collect()
        }
        Action::AdminAdd { admin, keys, .. } => keys.iter().map(|new| of_person(admin, new)).collect(),
        Action::KeyAdd { admin, key } => vec![of_person(admin, key)],
        _ => Vec::new(),
    }
}

/// Has the approver enter what the key's holder sees. The proposer could search for a key that shares fewer words.
fn compare_key(session: &Session<'_>, key: &[u8; 32], source: &str) -> Result<(), CliError> {
    let typed = match &session.ctx.globals.confirm {
        Some(typed) => typed.clone(),
        None if session.ctx.can_prompt() => {
            prompt::read_line(&format!("Type the six words that {source}: "))?
        }
        None => String::new(),
    };
    let is_same =
        |one: &str| one.trim() == words::fingerprint(key) || one.split_whitespace().eq(words::words(key));
    if typed.to_lowercase().split(',').any(is_same) {
        return Ok(());
    }
    Err(CliError::refused(format!(
        "The proposed key was not confirmed by the words that {source}. Nothing was signed."
    ))
    .remedy("give the six words or the fingerprint of each new key: --confirm 'WORDS,WORDS'"))
}

/// Gives the proposals in a door's list their verified status, and adds the open ones that it lacks.
///
/// Their `state` stays `done`: a script that approves whatever is `pending` must not sign a viewer's proposal.
pub(super) async fn complete(session: &Session<'_>, views: &mut Vec<IntentView>) {
    if views.len() < LISTED && views.iter().all(|view| view.action != OPEN) {
        return;
    }
    let site = match session.refresh_verified().await {
        Ok(site) => site,
        Err(error) => return session.ctx.out.hint(&format!("Proposals cannot be verified. {}", error.text)),
    };
    let hosts = site.hosts();
    for (digest, proposal) in site.proposals.iter() {
        let Ok((_, intent)) = parse(&proposal.envelope) else { continue };
        let status = proposal.status(&site.trust, site.time);
        let verified = IntentView {
            sentence: sentence::of(&intent.action, &hosts),
            id: intent.id,
            by: intent.by,
            action: OPEN.to_owned(),
            index: Some(proposal.index),
            at: Some(proposal.since),
            detail: Some(format!("the proposal {status}")),
            remedy: (status == Status::Open).then(|| format!("qb intent approve {}", proposal.id)),
            ..IntentView::new(*digest, IntentState::Done)
        };
        match views.iter_mut().find(|view| view.digest == *digest) {
            Some(view) => *view = verified,
            None if status == Status::Open => views.push(verified),
            None => {}
        }
    }
}

/// The state of an intent for people. Of accepted proposals, only the open ones have a remedy.
pub(super) fn mark(view: &IntentView) -> (Tone, &'static str) {
    match (view.action.as_str(), view.state, &view.remedy) {
        (OPEN, IntentState::Done, Some(_)) => (Tone::You, "proposed"),
        (OPEN, IntentState::Done, None) => (Tone::Good, "closed"),
        (_, IntentState::Pending, _) if view.queued => (Tone::Busy, "queued"),
        _ => marks::intent(view.state),
    }
}
