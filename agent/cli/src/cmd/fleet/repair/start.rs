//! Finds the log with which a repair begins: on this computer, in a file, or at the sites.

use qb_client::local::fleet_log;
use qb_model::fleet::log::FleetLog;
use qb_model::words::fingerprint;
use qb_model::{Digest, PublicKey};
use qb_portal::paths;
use qb_portal::view::FleetView;

use super::RepairArgs;
use crate::client::Client;
use crate::cmd::fleet::from_sites::Search;
use crate::cmd::fleet::{audit, other_relay, setup, upload};
use crate::cmd::relay::connect::fetch_key;
use crate::context::{Ctx, Key};
use crate::error::CliError;
use crate::fleet::{refused, relay_client};
use crate::local::fleets::{self, FleetConfig};
use crate::text::now;

/// What a repair begins with.
pub(super) struct Start {
    /// The fleet as this computer has stored it.
    pub(super) old: FleetConfig,
    /// The fleet at the relay that is repaired.
    pub(super) config: FleetConfig,
    pub(super) log: FleetLog,
    pub(super) key: Key,
}

/// The fleet that is meant, unless this computer does not know it.
pub(super) fn known_fleet(ctx: &Ctx, id: Option<Digest>) -> Result<Option<FleetConfig>, CliError> {
    let Some(id) = id else { return ctx.has_fleet().then(|| ctx.current_fleet()).transpose() };
    let all = fleets::names(&ctx.paths).into_iter().map(|name| FleetConfig::load(&ctx.paths, &name));
    Ok(all.collect::<Result<Vec<_>, _>>()?.into_iter().find(|config| config.id == id))
}

/// Begins with this computer's log. Before a relay gets it, the sites are asked for newer entries, which may remove people.
pub(super) async fn with_log(ctx: &Ctx, args: &RepairArgs, old: FleetConfig) -> Result<Start, CliError> {
    let mut log = old.load_log(&ctx.paths)?;
    if let Some(path) = &args.file {
        add_saved(ctx, &old, &mut log, &audit::read(path)?)?;
    }
    let config = match args.relay.clone().zip(args.relay_key) {
        Some(relay) => other_relay::config_at(ctx, &old, relay, args.org.clone()).await?,
        None => check_key(ctx, &old).await.map(|()| old.clone())?,
    };
    let key = ctx.open_fleet_key(ctx.globals.key.as_ref().unwrap_or(&old.key))?;
    let mut client = relay_client(ctx, &config.relay);
    if !ctx.globals.no_wait && !has_log(&mut client, (&key, config.relay_key), old.id).await? {
        let mut search = Search::new(ctx, (client, &key), (old.id, Some(&log)), args.from.as_deref());
        match search.claim_and_ask(config.relay_key, &config.org).await {
            // The org lacks the key, as after an open sign-up, or the relay is of release 0.3.
            Err(error)
                if error.problem.as_ref().is_some_and(|it| it.code == "registration" || it.status == 404) =>
            {
                ctx.out.hint(&format!(
                    "The sites are asked once the relay has this computer's log. {}",
                    error.text
                ));
            }
            asked => asked?,
        }
        if let Some(found) = search.newest().await? {
            found.confirm(ctx)?;
            log = found.copy.store(&old, &ctx.paths)?;
        }
    }
    Ok(Start { old, config, log, key })
}

/// Logs in if the relay knows the key, and returns whether it has more of a fleet than entry 0, which `qb` of release 0.3 may
/// have sent alone.
async fn has_log(client: &mut Client, (key, relay): (&Key, PublicKey), id: Digest) -> Result<bool, CliError> {
    match client.login(key, relay, now()).await {
        Err(error) if error.problem.as_ref().is_some_and(|problem| problem.code == "login") => {
            return Ok(false);
        }
        result => result?,
    }
    let served: Vec<FleetView> = client.get(paths::FLEETS).await?;
    Ok(served.iter().any(|view| view.id == id && view.length > 1))
}

/// Begins with nothing but a key, and adds the fleet to this computer.
pub(super) async fn with_key(ctx: &Ctx, args: &RepairArgs, id: Option<Digest>) -> Result<Start, CliError> {
    let (Some(id), Some(url), Some(org), None) = (id, &args.relay, &args.org, &args.file) else {
        return Err(CliError::usage(
            "This computer does not know the fleet, so its log must come from the sites.",
        )
        .remedy("qb fleet repair ID --relay URL --relay-key KEY --org ORG"));
    };
    let key = setup::open_key(ctx)?;
    let (mut client, relay_key) = setup::contact(ctx, url, args.relay_key).await?;
    let config = if has_log(&mut client, (&key, relay_key), id).await? {
        Box::pin(setup::download(ctx, id, (url, relay_key), client, key.clone())).await?
    } else {
        let mut search = Search::new(ctx, (client, &key), (id, None), args.from.as_deref());
        search.claim_and_ask(relay_key, org).await?;
        let found = search.newest().await?.ok_or_else(|| {
            CliError::failed("No site has connected and shown a valid copy of the fleet's log.").remedy(
                "check the id, that your key owns all sites, and that their agents have release 0.4\nto wait longer, add --wait=10m\nor run the command on a computer that has used the fleet",
            )
        })?;
        let name = found.copy.log.name().clone();
        if fleets::names(&ctx.paths).contains(&name) {
            return Err(setup::name_in_use(&name));
        }
        found.confirm(ctx)?;
        let (relay, org, key) = (url.clone(), org.clone(), key.name.clone());
        let config = FleetConfig { name, id, relay, relay_key, org, key, publisher_key: None };
        found.copy.store(&config, &ctx.paths)?;
        config
    };
    let config = FleetConfig { publisher_key: ctx.typed_publisher(), ..config };
    config.save_as_current(&ctx.paths)?;
    Ok(Start { old: config.clone(), log: config.load_log(&ctx.paths)?, config, key })
}

/// Continues `live` with the newer entries of a saved log, and puts those that are not in force into this computer's archive.
fn add_saved(ctx: &Ctx, config: &FleetConfig, live: &mut FleetLog, saved: &FleetLog) -> Result<(), CliError> {
    let head = live.head();
    let is_older = saved.id() == live.id() && live.may_contain(&saved.head());
    if !is_older && (!saved.contains(&head) || saved.complete_from() > head.seq + 1) {
        let text = format!("The file does not continue the log of {} on this computer.", config.name);
        return Err(
            CliError::refused(text).remedy("list its changes, and repeat them: qb fleet audit --file FILE")
        );
    }
    let mut archived =
        Vec::from_iter(saved.entries().iter().filter(|it| live.is_archived(it.entry().seq)).cloned());
    let newer = upload::entries_from(saved, head.seq + 1).iter().map(|signed| signed.to_bytes());
    fleet_log::extend(live, newer, &mut archived).map_err(refused)?;
    config.archive(&ctx.paths, &archived)
}

/// Refuses a relay that has lost its key, too.
async fn check_key(
    ctx: &Ctx,
    FleetConfig { relay: url, relay_key, .. }: &FleetConfig,
) -> Result<(), CliError> {
    let shown = fetch_key(&relay_client(ctx, url), url).await.map_err(|error| {
        error.remedy("if the relay is gone, and the sites trust a second one: qb fleet repair --relay URL --relay-key KEY")
    })?;
    if shown == *relay_key {
        return Ok(());
    }
    let (shown, trusted) = (fingerprint(&shown.0), fingerprint(&relay_key.0));
    Err(CliError::refused(format!("The relay at {url} has the key {shown}, but the sites trust {trusted}. Nothing was sent."))
        .remedy("ask its operator to put relay.key back\nif the sites trust a second relay: qb fleet repair --relay URL --relay-key KEY"))
}
