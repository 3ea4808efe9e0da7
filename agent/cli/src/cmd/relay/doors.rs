//! The relay among the doors that this computer tries.

use qb_model::{Name, PublicKey};

use crate::context::Ctx;
use crate::context::session::Session;
use crate::door::{self, Door, RelayUrl};
use crate::error::CliError;
use crate::local::config;

/// Remembers a relay's key, and adds the relay to the doors of this computer. Does nothing with `--plan`.
pub(in crate::cmd) fn remember(
    session: &Session<'_>,
    url: &RelayUrl,
    key: PublicKey,
) -> Result<(), CliError> {
    if session.ctx.globals.plan.is_some() {
        return Ok(());
    }
    session.remember(|m| {
        m.relays.insert(url.clone(), key);
    })?;
    add_door(session.ctx, &session.site.name, &session.site.config.doors, url)
}

pub(super) fn add_door(ctx: &Ctx, name: &Name, doors: &[Door], url: &RelayUrl) -> Result<(), CliError> {
    let door = Door::Relay(url.clone());
    if doors.contains(&door) {
        return Ok(());
    }
    write_doors(ctx, name, &door::with(doors, std::slice::from_ref(&door)), &format!("add \"{door}\""))
}

pub(in crate::cmd) fn write_doors(
    ctx: &Ctx,
    name: &Name,
    doors: &[Door],
    by_hand: &str,
) -> Result<(), CliError> {
    let mut written = true;
    config::edit(&ctx.paths.config, |text| {
        let changed = config::with_doors(text, name, doors);
        written = changed.is_some();
        Ok(changed.unwrap_or_else(|| text.to_owned()))
    })?;
    if !written {
        // The site has changed already, so this is a hint, not an error.
        ctx.out.print_err(&format!(
            "Cannot change the doors of {name}, since their list in config.toml spans several lines: {by_hand} there yourself."
        ));
    }
    Ok(())
}
