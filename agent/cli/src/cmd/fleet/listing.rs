//! `qb fleet rename` and `close`. They change the fleet's list, so the site need not be online.

use hyper::Method;
use qb_model::fleet::entry::{Body, ListedSite};
use qb_model::{Name, SiteId};

use crate::change::confirm::Confirm;
use crate::cmd::site::forget;
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::fleet::sites::listed;
use crate::local::files;
use crate::out::paint::Tone;

/// The name under which this computer's configuration has a site.
fn local_name(ctx: &Ctx, id: SiteId) -> Option<&Name> {
    ctx.config.site.iter().find(|(_, site)| site.id == id).map(|(name, _)| name)
}

fn finish(fleet: &FleetSession<'_>, site: SiteId, done: &str) -> Result<(), CliError> {
    let out = &fleet.ctx.out;
    if out.documents() {
        return out.document(&serde_json::json!({"v": 1, "fleet": fleet.config.id, "site": site}));
    }
    out.hint(&format!("{} {done}", out.err.marked(Tone::Good)));
    Ok(())
}

/// The site that the fleet calls `new` already, while this computer still has it as `old`.
fn half_renamed(fleet: &FleetSession<'_>, old: &Name, new: &Name) -> Option<SiteId> {
    let site = listed(&fleet.log, new).ok().filter(|_| listed(&fleet.log, old).is_err())?;
    let has_box = fleet.config.box_folder(&fleet.ctx.paths, old, site).exists();
    (has_box || local_name(fleet.ctx, site) == Some(old)).then_some(site)
}

pub(super) async fn rename(fleet: &mut FleetSession<'_>, old: &Name, new: &Name) -> Result<(), CliError> {
    let ctx = fleet.ctx;
    if let Some(site) = half_renamed(fleet, old, new) {
        ctx.out.hint(&format!("The fleet has the new name already, so only this computer renames {old}."));
        return match (ctx.globals.plan, ctx.out.documents()) {
            (None, _) => rename_here(fleet, site, old, new),
            (Some(_), true) => ctx.out.document(&serde_json::json!({"v": 1, "site": site, "sent": false})),
            (Some(_), false) => Ok(()),
        };
    }
    let site = listed(&fleet.log, old)?;
    if listed(&fleet.log, new).is_ok() {
        return Err(CliError::refused(format!("Fleet {} has a site {new} already.", fleet.config.name))
            .remedy("choose another name"));
    }
    if ctx.config.site.get(new).is_some_and(|other| other.id != site) {
        return Err(CliError::usage(format!("This computer knows another site {new}."))
            .remedy(format!("choose another name, or: qb site rename {new} NAME")));
    }
    let labels = fleet.log.sites().get(&site).map(|row| row.labels.clone()).unwrap_or_default();
    let body = Body::Sites { set: vec![ListedSite { site, name: new.clone(), labels }], remove: vec![site] };
    let note = format!("its present name is {old}");
    if fleet.submit(&body, None, &[], &[note], &Confirm::YesNo).await?.is_none() {
        return Ok(());
    }
    rename_here(fleet, site, old, new)
}

/// Gives this computer's files the name that the fleet has for a site.
fn rename_here(fleet: &FleetSession<'_>, site: SiteId, old: &Name, new: &Name) -> Result<(), CliError> {
    let ctx = fleet.ctx;
    let [from, to] = [old, new].map(|name| fleet.config.box_folder(&ctx.paths, name, site));
    if from.exists() {
        std::fs::rename(&from, to).map_err(|e| CliError::file("rename", &from, &e))?;
    }
    if local_name(ctx, site) == Some(old) {
        forget::rename(ctx, old, new)?;
    }
    finish(fleet, site, &format!("{old} is called {new} in the fleet."))
}

pub(super) async fn close(fleet: &mut FleetSession<'_>, name: &Name) -> Result<(), CliError> {
    let (ctx, site) = (fleet.ctx, listed(&fleet.log, name)?);
    if fleet.reports().await?.iter().any(|one| one.id == site && one.connected) {
        return Err(CliError::refused(format!("Cannot close {name}, because it is online.")).remedy(format!(
            "switch its machines off: qb --site {name} site power-off\nor let it run without the fleet: qb fleet leave {name}"
        )));
    }
    let notes = [format!(
        "the relay and this computer delete their data about {name}; its machines and backups keep theirs"
    )];
    let (body, confirm) = (
        Body::Sites { set: Vec::new(), remove: vec![site] },
        Confirm::Type(format!("{}/{name}", fleet.config.name)),
    );
    if !fleet.review(&body, None, &[], &notes, &confirm)? {
        return Ok(());
    }
    // The review spares a security key this touch, but the relay must not delete before an entry that would be refused.
    if fleet.key.needs_touch() {
        fleet.check(&body)?;
    }
    // The list comes second, so that the same command still finds the site after an interruption.
    match fleet.client.change(Method::DELETE, &format!("/v1/register/{site}"), &()).await {
        Err(error) if error.problem.as_ref().is_some_and(|problem| problem.status == 404) => {
            ctx.out.print_err(&format!("The relay deleted nothing: it does not know {name}, or you may not remove it. To check: qb relay org list"));
        }
        deleted => deleted?,
    }
    fleet.append(body).await?;
    local_name(ctx, site).into_iter().try_for_each(|local| forget::remove(ctx, local))?;
    let folder = fleet.config.box_folder(&ctx.paths, name, site);
    ["join.token", "site.enroll.json"].iter().try_for_each(|file| files::remove(&folder.join(file)))?;
    // It stays if it has other files, or was never there.
    let _ = std::fs::remove_dir(folder);
    finish(fleet, site, &format!("{name} is closed."))
}
