//! Plans and runs an [`Operation`] with the code of its command.

use std::path::Path;
use std::sync::atomic::Ordering;

use qb_model::{Name, SiteId};
use serde_json::{Value, json};

use super::command::{at_fleet, at_site, collect, execute};
use super::files;
use super::line::Line;
use super::operation::Operation;
use crate::args::Output;
use crate::change::confirm::Confirm;
use crate::cmd::bundle::{addon, offer};
use crate::context::Ctx;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::local::keyfile::{self, KeyFile, Kind};
use crate::portal::Portal;
use crate::portal::sites::Site;
use crate::portal::upstream::{Destination, Upstream};
use crate::text::{clean, long_id};

/// The names of a site and of its fleet, if the portal reaches it through that fleet.
fn listing(portal: &Portal, id: SiteId) -> Option<(Name, Name)> {
    let site = portal.directory().sites.get(&id).cloned()?;
    Some((site.name, site.upstream.fleet()?.name.clone()))
}

/// The context in which any site of the portal is read. It leaves the configuration alone.
pub(super) async fn for_reading(portal: &Portal, mut ctx: Ctx, id: SiteId) -> Result<Ctx, CliError> {
    let Some((name, fleet)) = listing(portal, id) else { return at_site(portal, &ctx, id) };
    ctx.globals.fleet = Some(fleet);
    let ctx = ctx.fleet().await?.site_ctx(&name).await?;
    if ctx.site(&name)?.config.id != id {
        return Err(CliError::refused(format!("The fleet has given the name {name} to another site."))
            .remedy("restart qb portal"));
    }
    Ok(ctx)
}

/// The context in which any site of the portal is changed. One that only a fleet lists is added to the configuration,
/// as by `--site`, if the user agrees.
async fn for_changing(portal: &Portal, mut ctx: Ctx, id: SiteId) -> Result<Ctx, CliError> {
    let Some((name, fleet)) = listing(portal, id) else { return at_site(portal, &ctx, id) };
    if !ctx.config.site.iter().any(|(local, site)| site.id == id || *local == name) {
        let question = format!(
            "The web portal requests a task at a site that only fleet {fleet} lists.\nAdd site {name} to the configuration of this computer"
        );
        if !(portal.ask)(&question, &Confirm::YesNo)? {
            return Err(CliError::failed("You declined. Nothing was changed."));
        }
    }
    ctx.globals.fleet = Some(fleet);
    let local = ctx.resolve_site(&name).await?;
    if ctx.site(&local)?.config.id != id {
        return Err(CliError::usage(format!("This computer has another site named {name}."))
            .remedy("qb site rename OLD NEW"));
    }
    Ok(ctx.for_site(&local))
}

/// Has the command connect to `door`. An unknown machine would get a login and perhaps a backup, so the terminal asks.
fn through(portal: &Portal, mut ctx: Ctx, door: Option<&Door>) -> Result<Ctx, CliError> {
    let (site, Some(door)) = (ctx.current_site()?, door) else { return Ok(ctx) };
    if !ctx.doors(&site).contains(door) {
        let Door::Https(address) = door else {
            return Err(CliError::usage("This computer does not know that door of the site.")
                .remedy("choose a listed one, or give the address of a machine"));
        };
        let question = format!(
            "The web portal names a machine that this computer does not know.\nConnect to {address} as a machine of site {}, and send it the backup if one was chosen",
            site.name
        );
        if !(portal.ask)(&question, &Confirm::YesNo)? {
            return Err(CliError::failed("You declined. Nothing was sent."));
        }
    }
    ctx.globals.door = Some(door.clone());
    Ok(ctx)
}

/// Makes the site's pages ask the machine that continues the site first. Its address may be in no configuration.
fn follow(portal: &Portal, ctx: &Ctx) -> Result<(), CliError> {
    let (mut site, mut base) = (ctx.current_site()?, portal.tasks.ctx.clone());
    let Some(door) = &ctx.globals.door else { return Ok(()) };
    site.config.doors.retain(|other| other != door);
    site.config.doors.insert(0, door.clone());
    base.globals.door = None;
    let mut directory = portal.directory();
    if let Some(Site { upstream, .. }) = directory.sites.get_mut(&site.config.id)
        && upstream.fleet().is_none()
    {
        *upstream = Upstream::new(&base, Destination::Site(site), upstream.key.clone(), None);
        portal.tasks.has_new_doors.store(true, Ordering::SeqCst);
    }
    Ok(())
}

/// Refuses an address that is none of the site's relays, before the command would contact it.
async fn check_relay(ctx: &Ctx, url: &RelayUrl) -> Result<(), CliError> {
    let site = ctx.session_without(url).await?.verified().await?;
    if site.trust.relays().values().any(|relay| relay.url.parse().is_ok_and(|it: RelayUrl| it == *url)) {
        return Ok(());
    }
    Err(CliError::usage(format!("The site trusts no relay at {}.", clean(&url.to_string())))
        .remedy("qb relay add URL"))
}

/// With `--yes`, the portal signs whatever the page requests, also what needs a typed name.
fn confirmed(mut ctx: Ctx, name: Option<&Name>) -> Ctx {
    let name = name.or(ctx.globals.site.as_ref()).map(Name::to_string);
    ctx.globals.confirm = name.filter(|_| ctx.globals.yes);
    ctx
}

/// Plans or runs an operation. `file` is its upload.
async fn carry_out(
    portal: &Portal,
    ctx: Ctx,
    operation: &Operation,
    file: &Path,
    is_plan: bool,
) -> Result<(), CliError> {
    let of_site = async |id: &SiteId| for_changing(portal, ctx.clone(), *id).await;
    let (ctx, line) = match operation {
        Operation::Review { site, key, from, keep } => (
            confirmed(of_site(site).await?, None),
            key.iter().fold(Line::of("admin revert"), Line::with).flag("from", from).flag("keep", keep),
        ),
        Operation::RegisterRelay { site, url, org } => {
            let ctx = of_site(site).await?;
            check_relay(&ctx, url).await?;
            (ctx, Line::of("relay register").with(url).flag("org", [org]))
        }
        Operation::JoinFleet { site, fleet, terms } => {
            let mut ctx = at_fleet(portal, of_site(site).await?, *fleet)?;
            // Nothing else tells the page that the site has reached the relay.
            ctx.globals.no_wait = false;
            let line = terms.line(&ctx.current_site()?.name);
            (ctx, line)
        }
        Operation::Recover { site, door, force } => (
            confirmed(through(portal, of_site(site).await?, door.as_ref())?, None),
            Line::of("site recover").switch("force", *force),
        ),
        Operation::Restore { site, door, with, force, .. } => (
            confirmed(through(portal, of_site(site).await?, door.as_ref())?, None),
            Line::of("site restore").with_file(file).flag("with", with).switch("force", *force),
        ),
        Operation::GetKubernetes { site, version, architectures, on_site } => {
            let ctx = of_site(site).await?;
            let wanted = offer::Download { version, architectures, on_site: *on_site };
            return offer::provide(&mut ctx.session().await?, &wanted, is_plan).await;
        }
        Operation::GetAddon { site, name, version, allow_unverified_images } => {
            let all = addon::catalogue(None)?;
            let known = all.get(name).ok_or_else(|| addon::unknown(&all, name))?;
            let ctx = of_site(site).await?;
            return known
                .provide(&mut ctx.session().await?, version, *allow_unverified_images, is_plan)
                .await;
        }
        Operation::PushBundle { .. } | Operation::PushFleetBundle { .. } if is_plan => {
            return execute(ctx, &Line::of("bundle verify").with_file(file)).await;
        }
        Operation::PushBundle { site, .. } => (of_site(site).await?, Line::of("bundle push").with_file(file)),
        Operation::PushFleetBundle { fleet, .. } => {
            (at_fleet(portal, ctx, *fleet)?, Line::of("fleet bundle push").with_file(file))
        }
        Operation::SetChart { site, chart } => (of_site(site).await?, chart.line(portal, file)?),
        Operation::Person { fleet, admin, change } => {
            (confirmed(at_fleet(portal, ctx, *fleet)?, Some(admin)), change.line(admin))
        }
        Operation::FleetSetting { fleet, change } => {
            let mut ctx = at_fleet(portal, ctx, *fleet)?;
            // Only the command learns whether a test message was sent.
            ctx.globals.no_wait = !change.sends_test();
            (ctx, change.line(file))
        }
        Operation::Unlist { fleet, name } => {
            (at_fleet(portal, ctx, *fleet)?, Line::of("fleet leave --unlist-only").with(name))
        }
        Operation::Approve { .. } | Operation::Repair { .. } if is_plan => {
            return Err(CliError::usage("This has no plan: it concerns entries that exist already."));
        }
        Operation::Approve { fleet, id } => {
            (at_fleet(portal, ctx, *fleet)?, Line::of("fleet approve").with(long_id(id)))
        }
        Operation::Repair { fleet } => (at_fleet(portal, ctx, *fleet)?, Line::of("fleet repair")),
    };
    execute(ctx.clone(), &line.switch("plan", is_plan)).await?;
    let continues_site = matches!(operation, Operation::Recover { .. } | Operation::Restore { .. });
    if continues_site && !is_plan { follow(portal, &ctx) } else { Ok(()) }
}

async fn with_upload(
    portal: &Portal,
    ctx: Ctx,
    operation: &Operation,
    is_plan: bool,
) -> Result<(), CliError> {
    let upload = operation.file().map(|id| portal.tasks.files.upload(id)).transpose()?;
    let file = upload.as_ref().map_or(Path::new(""), |path| path.as_ref().as_ref());
    Box::pin(carry_out(portal, ctx, operation, file, is_plan)).await
}

/// The `document` and the `warnings` of an operation's plan. The terminal may ask for a backup's passphrase.
pub(super) async fn plan(portal: &Portal, ctx: Ctx, operation: &Operation) -> Result<Value, CliError> {
    collect(ctx, async |ctx| with_upload(portal, ctx, operation, true).await).await
}

/// Runs an operation. Its upload stays after a failure, for the next attempt.
pub(super) async fn run(portal: &Portal, ctx: Ctx, operation: &Operation) -> Result<(), CliError> {
    with_upload(portal, ctx, operation, false).await?;
    operation.file().into_iter().for_each(|id| portal.tasks.files.discard(id));
    Ok(())
}

/// Builds the site's package from an upload of the vendor's. The result has the `file` that the page can download.
pub(super) async fn build_package(
    portal: &Portal,
    ctx: Ctx,
    id: SiteId,
    vendor: u64,
) -> Result<Value, CliError> {
    let (mut ctx, upload) = (for_reading(portal, ctx, id).await?, portal.tasks.files.upload(vendor)?);
    let built = files::create(&ctx.paths)?.into_temp_path();
    ctx.globals.output = Some(Output::File(built.to_path_buf()));
    let line = Line::of("package build").flag("vendor", [upload.display()]);
    let mut result = collect(ctx, async |ctx| execute(ctx, &line).await).await?;
    result["file"] = portal.tasks.files.keep(built, true).into();
    Ok(result)
}

/// Backs the site up. The result has the `file` that the page can download.
pub(super) async fn back_up(portal: &Portal, ctx: Ctx, id: SiteId) -> Result<Value, CliError> {
    let ctx = for_changing(portal, ctx, id).await?;
    let path = files::create(&ctx.paths)?.into_temp_path();
    // The command overwrites no file.
    crate::local::files::remove(&path)?;
    execute(ctx, &Line::of("site backup").with_file(&path)).await?;
    Ok(json!({"file": portal.tasks.files.keep(path, true)}))
}

/// What the forms for a recovery and a restore offer: the site's doors, and the keys that can decrypt a backup.
pub(super) fn choices(ctx: &Ctx) -> Result<Value, CliError> {
    let decrypts =
        |file: &KeyFile| matches!(file.kind, Kind::Admin | Kind::Recovery) && file.in_agent().is_none();
    let keys = keyfile::list(&ctx.paths.keys())?.into_iter();
    let keys =
        Vec::from_iter(keys.filter(|(_, file)| file.as_ref().is_ok_and(decrypts)).map(|(name, _)| name));
    Ok(json!({"doors": ctx.doors(&ctx.current_site()?), "keys": keys}))
}
