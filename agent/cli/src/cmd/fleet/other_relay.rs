//! Points this computer at another relay of its fleet.

use qb_model::{Name, PublicKey};

use super::admin;
use crate::cmd::relay::connect::{compare, fetch_key};
use crate::cmd::relay::doors::write_doors;
use crate::context::Ctx;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::fleet::{FleetSession, relay_client};
use crate::local::fleets::FleetConfig;
use crate::local::memory::Memory;

/// The configuration of a fleet at another relay, once that has shown the expected key.
pub(super) async fn config_at(
    ctx: &Ctx,
    old: &FleetConfig,
    (relay, relay_key): (RelayUrl, PublicKey),
    org: Option<Name>,
) -> Result<FleetConfig, CliError> {
    if relay_key == old.relay_key && relay != old.relay {
        return Err(CliError::usage(format!(
            "That is the key of {}, and sites trust a key at only one address.",
            old.relay
        ))
        .remedy("give the relay at the new address a key of its own"));
    }
    let shown = fetch_key(&relay_client(ctx, &relay), &relay).await;
    compare(&relay, &shown.map_err(|error| error.remedy("check the relay's address"))?, Some(&relay_key))?;
    Ok(FleetConfig { relay, relay_key, org: org.unwrap_or_else(|| old.org.clone()), ..old.clone() })
}

/// Makes this computer use the relay of `fleet` instead of `old`.
pub(super) fn switch(fleet: &FleetSession<'_>, old: &RelayUrl) -> Result<(), CliError> {
    replace_doors(fleet, old)?;
    fleet.config.save_as_current(&fleet.ctx.paths)?;
    let (url, command) = (&fleet.config.relay, admin::first_command(&fleet.config));
    fleet.ctx.out.hint(&format!("This computer uses {url} now. Colleagues and pipelines run: {command}"));
    Ok(())
}

/// Puts the fleet's relay in the place of `old` among the doors of the fleet's sites on this computer.
pub(super) fn replace_doors(fleet: &FleetSession<'_>, old: &RelayUrl) -> Result<(), CliError> {
    let (ctx, FleetConfig { relay: url, relay_key, .. }) = (fleet.ctx, &fleet.config);
    let (old, new) = (Door::Relay(old.clone()), Door::Relay(url.clone()));
    for (name, site) in &ctx.config.site {
        if !fleet.log.sites().contains_key(&site.id) || !site.doors.contains(&old) {
            continue;
        }
        Memory::update(&ctx.paths.memory(name), |memory| memory.relays.extend([(url.clone(), *relay_key)]))?;
        let others = site.doors.iter().filter(|door| **door == old || **door != new);
        let doors = Vec::from_iter(others.map(|door| if *door == old { new.clone() } else { door.clone() }));
        write_doors(ctx, name, &doors, &format!("replace \"{old}\" with \"{new}\""))?;
    }
    Ok(())
}
