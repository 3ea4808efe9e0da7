//! `qb token revoke`.

use qb_model::PublicKey;
use qb_model::action::Action;
use qb_model::words::fingerprint;

use crate::change::Change;
use crate::context::Ctx;
use crate::error::CliError;
use crate::sentence;
use crate::text::clean;

/// Finds a token by its key or a unique prefix of its fingerprint.
///
/// # Errors
/// No token or several tokens match.
pub fn find(tokens: impl Iterator<Item = PublicKey>, text: &str) -> Result<PublicKey, CliError> {
    let is = |key: &PublicKey| {
        key.to_string() == text || (text.len() >= 4 && fingerprint(&key.0).starts_with(text))
    };
    match tokens.filter(is).collect::<Vec<_>>().as_slice() {
        [one] => Ok(*one),
        [] => {
            Err(CliError::usage(format!("There is no valid join token {}.", clean(text)))
                .remedy("qb token list"))
        }
        _ => Err(CliError::usage(format!("{} matches several tokens.", clean(text)))
            .remedy("type the whole fingerprint")),
    }
}

pub(super) async fn revoke(ctx: &Ctx, text: &str) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    let site = session.verified().await?;
    let token = match text.parse::<PublicKey>() {
        // The record of its creation may be among the missing ones.
        Ok(key) if site.incomplete.is_some() => key,
        _ => find(site.tokens.keys().copied(), text)?,
    };
    let change = Change::new(Action::TokenRevoke { token }, format!("qb token revoke {token}"));
    let what = sentence::of(&change.action, &change.hosts);
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, &what, Some("qb token list"))?;
    }
    Ok(())
}
