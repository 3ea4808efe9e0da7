//! Which intent an id, a digest or a file on the command line means.

use std::time::Duration;

use qb_model::Digest;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::judgement::proposals::Status;
use qb_portal::paths;
use qb_portal::view::IntentView;

use crate::context::session::Session;
use crate::error::CliError;
use crate::local::files;
use crate::proof::audit;
use crate::text::{begins, clean, plural};

use super::envelope::parse;
use super::proposals;

/// Longest signed intent in bytes.
const ENVELOPE: u64 = 96 * 1024;

/// Finds an intent by its id or digest, or by a unique prefix of one.
///
/// # Errors
/// No intent or several intents match.
pub fn find<'a>(intents: &'a [IntentView], text: &str) -> Result<&'a IntentView, CliError> {
    let upper = text.to_ascii_uppercase();
    let is = |i: &&IntentView| i.id.as_str().starts_with(&upper) || begins(&i.digest, text);
    let found: Vec<&IntentView> = intents.iter().filter(is).collect();
    match found.as_slice() {
        [one] => Ok(one),
        [] => Err(CliError::failed(format!("The site knows no intent {}.", clean(text)))
            .not_found()
            .remedy("qb intent list")),
        all => {
            let some: Vec<String> =
                all.iter().take(3).map(|one| format!("{} ({})", one.id, clean(&one.sentence))).collect();
            let text =
                format!("{} matches {}: {}.", clean(text), plural(all.len(), "intent"), some.join(", "));
            Err(CliError::usage(text).remedy("type the whole id or digest"))
        }
    }
}

/// Fetches an intent by its id or digest, or by a unique prefix of one.
///
/// # Errors
/// No intent or several intents match, or the site cannot be reached.
pub async fn resolve(session: &Session<'_>, text: &str) -> Result<IntentView, CliError> {
    if let Ok(digest) = text.parse::<Digest>() {
        return verified(session, session.api.intent(&digest, Duration::ZERO).await?).await;
    }
    let mut intents = session.api.intents().await?;
    if find(&intents, text).is_err() {
        proposals::complete(session, &mut intents).await;
    }
    verified(session, find(&intents, text)?.clone()).await
}

/// A door's view with what this computer can verify of it.
async fn verified(session: &Session<'_>, view: IntentView) -> Result<IntentView, CliError> {
    let mut views = vec![session.verified_view(view).await?];
    proposals::complete(session, &mut views).await;
    Ok(views.swap_remove(0))
}

/// The one intent among these whose own id or digest begins with the text.
fn only_match<'a>(
    envelopes: impl Iterator<Item = &'a Vec<u8>>,
    text: &str,
) -> Result<Option<(Envelope, Intent)>, CliError> {
    let upper = text.to_ascii_uppercase();
    let mut found: Vec<_> = envelopes.filter_map(|bytes| parse(bytes).ok()).collect();
    found.retain(|(envelope, intent)| {
        intent.id.as_str().starts_with(&upper) || begins(&envelope.digest(), text)
    });
    if found.len() > 1 {
        let text = format!("{} matches {}.", clean(text), plural(found.len(), "intent"));
        return Err(CliError::usage(text).remedy("type the whole id or digest"));
    }
    Ok(found.pop())
}

/// Finds an intent among those that wait for signatures according to the verified log.
pub(super) async fn find_pending(
    session: &Session<'_>,
    text: &str,
) -> Result<Option<(Envelope, Intent)>, CliError> {
    let site = session.verified().await?;
    let Some(found) = only_match(site.pending.values(), text)? else { return Ok(None) };
    // Authors choose ids, so this intent could pose as a proposal.
    let upper = text.to_ascii_uppercase();
    let mut open =
        site.proposals.iter().filter(|(_, one)| one.status(&site.trust, site.time) == Status::Open);
    if let Some((digest, proposal)) = open.find(|(_, one)| one.id.as_str().starts_with(&upper)) {
        let text =
            format!("{} matches an intent of {} and a proposal of {}.", clean(text), found.1.by, proposal.by);
        let remedy =
            format!("type the digest: {} for the intent, {digest} for the proposal", found.0.digest());
        return Err(CliError::usage(text).remedy(remedy));
    }
    Ok(Some(found))
}

/// The digest of an intent, computed here from bytes that have the typed id. A whole digest is not looked up, since the
/// intent may not have reached the site yet.
pub(super) async fn digest_of(session: &Session<'_>, text: &str) -> Result<Digest, CliError> {
    if let Ok(digest) = text.parse::<Digest>() {
        return Ok(digest);
    }
    if let Some((envelope, _)) = find_pending(session, text).await? {
        return Ok(envelope.digest());
    }
    if let Some(stored) = read_envelope(session, text)? {
        return Ok(parse(&stored)?.0.digest());
    }
    // The door only says where to read. The site releases no intent that it does not hold.
    let listed = session.api.intents().await?;
    let view = find(&listed, text)?;
    let records = match view.index {
        Some(index) => {
            let recent =
                audit::records(&session.api.client.get(&paths::audit(&session.api.site, index, 1)).await?)?;
            if recent.iter().any(|record| record.index > index || record.lacks_body()) {
                audit::records(&session.api.audit_page(index).await?)?.into_iter().take(1).collect()
            } else {
                recent
            }
        }
        None => Vec::new(),
    };
    let found = only_match(records.iter().map(|record| &record.body), text)?;
    found.map(|(envelope, _)| envelope.digest()).filter(|digest| *digest == view.digest).ok_or_else(|| {
        CliError::refused(format!(
            "Cannot verify which intent has the id {}. Nothing was signed.",
            clean(text)
        ))
        .remedy("type its whole digest, which its author was shown")
    })
}

/// Reads a signed intent from a file, or by the beginning of its id from those that are stored on this computer.
///
/// # Errors
/// The file cannot be read.
pub fn read_envelope(session: &Session<'_>, text: &str) -> Result<Option<Vec<u8>>, CliError> {
    let path = std::path::Path::new(text);
    if path.is_file() {
        return files::read_text(path, ENVELOPE).map(|text| Some(text.into_bytes()));
    }
    let folder = session.ctx.paths.intents();
    let upper = text.to_ascii_uppercase();
    let entries =
        std::fs::read_dir(&folder).map(|e| e.flatten().take(1000).map(|e| e.path()).collect::<Vec<_>>());
    let mut found: Vec<_> = entries.unwrap_or_default();
    found.retain(|p| {
        p.file_name().and_then(|n| n.to_str()).is_some_and(|n| n.starts_with(&upper) && n.ends_with(".json"))
    });
    match found.as_slice() {
        [one] if !upper.is_empty() => files::read(one, ENVELOPE).map(Some),
        _ => Ok(None),
    }
}
