//! `qb relay remove`.

use crate::change::Change;
use crate::context::Ctx;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::proof::audit;

use super::RelayCommand;
use super::doors::write_doors;
use super::list::{find, views};

pub(super) async fn remove(ctx: &Ctx, verb: &RelayCommand, text: &str) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    let all = views(&audit::trust_state(&session).await?, &session.site.config.doors);
    let relay = find(&all, text)?;
    let change = Change::new(verb.action(Some(relay.key))?, format!("qb relay remove {}", relay.key));
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    // Another key may be trusted at the same address: then the address stays.
    if let Ok(url) = relay.url.parse::<RelayUrl>()
        && all.iter().filter(|other| other.url == relay.url).count() == 1
    {
        session.remember(|m| {
            m.relays.remove(&url);
        })?;
        let door = Door::Relay(url);
        if session.site.config.doors.contains(&door) {
            let rest: Vec<Door> = session.site.config.doors.iter().filter(|d| **d != door).cloned().collect();
            write_doors(ctx, &session.site.name, &rest, &format!("remove \"{door}\""))?;
        }
    }
    session.finish(&view, &format!("the site no longer trusts relay {}", relay.url), Some("qb relay list"))
}
