//! Applies files without a template, site by site. The difference is the work of ordinary commands, so it is checked, signed
//! and audited as if somebody had typed them.

use qb_model::Name;
use qb_model::basics::driver::KUBEADM;
use qb_orders::{Bundle, Request, Site, Software};
use qb_portal::view::NodeView;
use serde_json::json;

use super::addon_secrets::Unsealed;
use super::applications::Applications;
use super::carry_out::carry_out_all;
use super::difference;
use super::file::SiteFile;
use super::review::{plan_digest, review};
use super::step::Step;
use super::{compare, export, grouping};
use crate::args::{Globals, PlanMode};
use crate::cmd::bundle::addon::catalogue;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::{node, planning};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::out::Out;
use crate::text::{clean, plural};

/// What is to be done at one site.
struct SitePlan<'a> {
    session: Session<'a>,
    is: SiteFile,
    steps: Vec<Step>,
    /// Why the site would refuse one of the steps.
    refusal: Option<String>,
}

/// The context for the site that a file names. `--site` wins, and the file is then refused at any other site.
async fn context(ctx: &Ctx, wanted: &SiteFile) -> Result<Ctx, CliError> {
    // One question covers all steps, and one document tells of them.
    let quiet = ctx.globals.quiet || ctx.out.documents();
    let globals = Globals { yes: true, expect: None, output: None, quiet, ..ctx.globals.clone() };
    let mut own = Ctx { out: Out::new(&globals, &|name| std::env::var(name).ok()), globals, ..ctx.clone() };
    let named = wanted.name().filter(|name| !is_current(ctx, name)).map(|name| name.parse::<Name>());
    let named = named.transpose().map_err(|error| wanted.origins.locate(&["site"], error.into()))?;
    if let Some(name) = ctx.globals.site.clone().or(named) {
        own.check_unambiguous(&name)?;
        own.globals.site = Some(own.resolve_site(&name).await?);
    }
    Ok(own)
}

/// Whether the charter of the chosen site has this name.
fn is_current(ctx: &Ctx, name: &str) -> bool {
    let charter = ctx.current_site().and_then(|site| ctx.charter(&site));
    charter.is_ok_and(|charter| charter.body().name.as_str() == name)
}

/// The verified site, with what its description has from the door, and with its nodes named as in files.
async fn known(session: &Session<'_>, is: &SiteFile, nodes: &[NodeView]) -> Result<Site, CliError> {
    let mut site = planning::site(session).await?;
    for own in &mut site.nodes {
        if let Some(view) = nodes.iter().find(|view| view.id == own.id) {
            own.name = node::find::name_of(view, nodes);
        }
    }
    site.nodes.sort_by(|a, b| a.name.cmp(&b.name));
    for (name, cluster) in &mut site.clusters {
        let Some(now) = is.clusters.get(name.as_str()) else { continue };
        let version = now.version.as_deref().and_then(|version| version.parse().ok());
        cluster.upgrading_to = version.filter(|version| *version != cluster.version);
        cluster.is_adopted = now.adopted.is_some();
    }
    Ok(site)
}

/// The accepted bundles for those clusters whose described version is not the present one.
async fn bundles(session: &Session<'_>, is: &SiteFile, wanted: &SiteFile) -> Result<Vec<Bundle>, CliError> {
    let mut all: Vec<Bundle> = Vec::new();
    for (name, spec) in wanted.clusters.iter().filter(|(_, spec)| spec.version.is_some()) {
        let now = is.clusters.get(name);
        let driver = spec.driver.as_deref().or(now.and_then(|now| now.driver.as_deref()));
        let driver = driver.unwrap_or(KUBEADM).trim().to_lowercase();
        if now.is_none_or(|now| now.version != spec.version)
            && all.iter().all(|it| it.name.as_str() != driver)
        {
            let stored =
                signed::bundles(session, Wanted { name: Some(&driver), ..Wanted::default() }).await?;
            all.extend(planning::accepted(&stored).into_iter().filter(|it| it.name.as_str() == driver));
        }
    }
    Ok(all)
}

async fn plan(ctx: &Ctx, mut wanted: SiteFile) -> Result<SitePlan<'_>, CliError> {
    let (mut session, applications) = (ctx.session().await?, Applications::take(&mut wanted));
    let unsealed = Unsealed::take(&session, &mut wanted).await?;
    let places_nodes = wanted.clusters.values().any(|cluster| {
        !(cluster.control_plane.is_empty() && cluster.nodes.is_empty() && cluster.selector.is_empty())
    });
    let verified = if places_nodes { session.verified_exact().await? } else { session.verified().await? };
    if let Some(why) = &verified.incomplete {
        return Err(CliError::unreachable(format!("Cannot compare the site with the files. {why}"))
            .remedy("try again when the site is online"));
    }
    let mut nodes = export::members(&session).await?;
    for node in &mut nodes {
        let signed = verified.nodes.get(&node.id);
        (node.cluster, node.role) =
            signed.map_or((None, None), |signed| (signed.cluster.clone(), signed.role));
    }
    resolve_names(&mut wanted, &nodes)?;
    let is = export::describe(&session, &nodes).await?;
    let site = known(&session, &is, &nodes).await?;
    let (catalogue, bundles) = (planning::sets(&catalogue(None)?), bundles(&session, &is, &wanted).await?);
    let software = Software { catalogue: &catalogue, bundles: &bundles };
    compare::resolve(&mut wanted, &site, software)?;
    let mut steps = difference::steps(&is, &site, software, &wanted)?;
    for step in &mut steps {
        if let Some(Request::Do(action)) = step.work.request().filter(|_| !step.manifest.is_empty()) {
            step.details = verified.difference_lines(action);
        }
    }
    unsealed.put_back(&mut steps);
    Box::pin(applications.plan(&mut session, (&is, &wanted), &mut steps)).await?;
    Box::pin(super::registries::add(&session, (&is, &wanted), &mut steps)).await?;
    super::setting_steps::add(&mut steps, (&is, &wanted), &nodes, |who| verified.trust.can_be_granted(who))?;
    for step in steps.iter_mut().filter(|step| step.manifest.is_empty()) {
        step.details = step.differences(&is);
        if let Some(request @ Request::SetOptions { .. }) = step.work.request() {
            let warning = verified.level_warning(&planning::order(request, &Site::default())?.action);
            step.details.extend(warning.map(|text| format!("  {text}")));
        }
    }
    let refusal = Box::pin(super::rights::refusal(&mut session, &steps, &site, software)).await?;
    Ok(SitePlan { session, is, steps, refusal })
}

/// Prints the plan, and returns its digest.
fn show(ctx: &Ctx, plans: &[SitePlan<'_>]) -> Result<String, CliError> {
    let steps = |plan: &SitePlan<'_>| json!(plan.steps);
    if let [plan] = plans {
        let digest = plan_digest(&json!([plan.session.site.config.id, steps(plan)]));
        if ctx.out.documents() {
            return ctx
                .out
                .document(&json!({"v": 1, "digest": digest, "steps": steps(plan)}))
                .map(|()| digest);
        }
        for step in &plan.steps {
            ctx.out.print(&plan.session.ctx.out.with_site(&step.text()))?;
            // With --yes, each step prints them when it is signed.
            if !ctx.globals.yes || ctx.globals.plan.is_some() {
                step.details.iter().for_each(|line| ctx.out.hint(line));
            }
        }
        return Ok(digest);
    }
    let site = |plan: &SitePlan<'_>| json!({"name": plan.is.site, "id": plan.session.site.config.id, "steps": steps(plan)});
    let sites: serde_json::Value = plans.iter().map(site).collect();
    let digest = plan_digest(&sites);
    if ctx.out.documents() {
        return ctx.out.document(&json!({"v": 1, "digest": digest, "sites": sites})).map(|()| digest);
    }
    let texts = plans.iter().map(|plan| {
        let texts = plan.steps.iter().map(|step| format!("{}\n{}", step.text(), step.details.join("\n")));
        (plan.session.site.name.to_string(), texts.collect())
    });
    ctx.out.print(&grouping::render(&Vec::from_iter(texts), ctx.globals.plan == Some(PlanMode::Full)))?;
    Ok(digest)
}

/// Plans all sites, asks once, and changes one site after the other.
pub(super) async fn apply(ctx: &Ctx, mut sites: Vec<SiteFile>) -> Result<Exit, CliError> {
    if let Some(chosen) = ctx.globals.site.as_ref().filter(|_| sites.len() > 1) {
        sites
            .retain(|site| site.name().is_some_and(|name| name == chosen.as_str() || is_current(ctx, &name)));
        if sites.is_empty() {
            return Err(CliError::failed(format!("No file describes site {chosen}."))
                .remedy("leave out --site and QB_SITE"));
        }
    }
    let (count, mut contexts, mut plans) = (sites.len(), Vec::new(), Vec::new());
    let at = |site: Option<String>| {
        move |error: CliError| match site.filter(|_| count > 1) {
            Some(site) => CliError { text: format!("Site {site}: {}", error.text), ..error },
            None => error,
        }
    };
    for site in &sites {
        contexts.push(context(ctx, site).await?);
    }
    for (own, site) in contexts.iter().zip(sites) {
        let name = site.name();
        plans.push(plan(own, site).await.map_err(|error| at(name)(own.out.error_with_site(error)))?);
    }
    let digest = show(ctx, &plans)?;
    let subject =
        if let [one] = &plans[..] { one.session.site.name.to_string() } else { "Every site".to_owned() };
    plans.retain(|plan| !plan.steps.is_empty());
    let place = match &plans[..] {
        [] => {
            ctx.out.hint(&format!("{subject} is as described. Nothing to do."));
            return Ok(Exit::Done);
        }
        [one] => format!("site {}", one.session.site.name),
        all => plural(all.len(), "site"),
    };
    let changes = plural(plans.iter().map(|plan| plan.steps.len()).sum(), "change");
    if let Some((plan, why)) = plans.iter().find_map(|plan| Some((plan, plan.refusal.as_ref()?))) {
        let error = at(plan.is.name())(CliError::refused(clean(&format!("{why} Nothing was signed."))));
        // A viewer may review what another person will sign.
        if ctx.globals.plan.is_none() && !ctx.globals.propose {
            return Err(
                error.remedy("take that change out of the file, or apply it with an owner's key: --key NAME")
            );
        }
        ctx.out.print_err(&error.text);
    }
    if let Some(exit) = review(ctx, &format!("{changes} for {place}"), &digest)? {
        return Ok(exit);
    }
    if !(ctx.globals.yes
        || ctx.can_prompt() && crate::prompt::ask_yes_no(&format!("Sign {changes} for {place}"))?)
    {
        return Err(CliError::failed("Nothing was signed or sent.").remedy("--yes signs without asking"));
    }
    for SitePlan { mut session, is, steps, .. } in plans {
        let name = is.name();
        let done = carry_out_all(ctx, &mut session, steps, is).await;
        done.map_err(|error| at(name)(session.ctx.out.error_with_site(error)))?;
    }
    Ok(Exit::Done)
}

/// Names every machine as [`node::find::name_in_file`] does.
fn resolve_names(site: &mut SiteFile, nodes: &[NodeView]) -> Result<(), CliError> {
    let resolve = |name: &str| node::find::name_in_file(nodes, name);
    for (name, node) in std::mem::take(&mut site.nodes) {
        let resolved = resolve(&name).map_err(|error| site.origins.locate(&["nodes", &name], error))?;
        if site.nodes.insert(resolved, node).is_some() {
            let error = CliError::failed(format!("Node {} is described twice.", clean(&name)));
            return Err(site.origins.locate(&["nodes", &name], error));
        }
    }
    for (name, cluster) in &mut site.clusters {
        for own in cluster.addons.keys().chain([name]) {
            let keys = ["clusters", name, "addons", own];
            let keys = if own == name { &keys[..2] } else { &keys[..] };
            own.parse::<qb_model::Name>().map_err(|error| site.origins.locate(keys, error.into()))?;
        }
        for (field, nodes) in [("control_plane", &mut cluster.control_plane), ("nodes", &mut cluster.nodes)] {
            for node in nodes {
                *node =
                    resolve(node).map_err(|error| site.origins.locate(&["clusters", name, field], error))?;
            }
        }
    }
    Ok(())
}
