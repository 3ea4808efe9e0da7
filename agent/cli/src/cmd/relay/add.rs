//! `qb relay add`.

use qb_model::{Name, PublicKey};

use crate::change::Change;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::proof::audit;

use super::RelayCommand;
use super::connect::{compare, connect_unverified, fetch_key};
use super::doors::remember;
use super::register::{await_link, register_site};

pub(super) async fn add(
    ctx: &Ctx,
    verb: &RelayCommand,
    url: &RelayUrl,
    expected: Option<PublicKey>,
    org: Option<&Name>,
) -> Result<(), CliError> {
    let client = connect_unverified(ctx, url).await?;
    let key = fetch_key(&client, url).await?;
    ctx.out.print_err(&compare(url, &key, expected.as_ref())?);
    let mut session = ctx.session_without(url).await?;
    let trust = audit::trust_state(&session).await?;
    match trust.relays().get(&key) {
        Some(known) if known.url.parse().is_ok_and(|known: RelayUrl| known == *url) => {
            ctx.out.hint(&format!("{} trusts this relay already.", session.site.name));
        }
        Some(known) => {
            let text = format!("{} trusts this key already, but at {}.", session.site.name, known.url);
            return Err(CliError::refused(text).remedy(format!("first remove it: qb relay remove {key}")));
        }
        None => {
            let command = format!("qb relay add {url} --relay-key {key}");
            let change = Change::new(verb.action(Some(key))?, command);
            let Some(view) = session.change(&change).await? else { return Ok(()) };
            let next = org.is_none().then(|| format!("qb relay register {url} --org ORG"));
            session.finish(&view, &format!("the site trusts relay {url}"), next.as_deref())?;
        }
    }
    remember(&session, url, key)?;
    if let Some(org) = org {
        register_site(&mut session, &client, url, key, org).await?;
        await_link(&session, key).await;
    }
    Ok(())
}
