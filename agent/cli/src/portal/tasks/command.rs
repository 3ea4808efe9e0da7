//! Runs a request with the code of the command that it stands for.

use qb_model::{Digest, SiteId};
use serde_json::{Value, json};

use super::request::{Line, Query, Task};
use super::{chart, fleet, operate, site};
use crate::args::{Format, Globals};
use crate::cmd::{self, Cli};
use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::local::config;
use crate::out::Out;
use crate::out::transcript::Transcript;
use crate::portal::Portal;
use crate::text::{clean, quoted};

/// The longest argument in bytes. The terminal must be able to show it whole.
const ARGUMENT_BYTES: usize = 2_048;

/// The portal's context with the configuration as it is now, and with output for people.
fn context(portal: &Portal) -> Result<Ctx, CliError> {
    let base = &portal.tasks.ctx;
    let globals = Globals {
        output: None,
        quiet: false,
        confirm: None,
        fleet: None,
        wait: None,
        ..base.globals.clone()
    };
    let out = Out::new(&globals, &|name| std::env::var(name).ok());
    Ok(Ctx { config: config::load(&base.paths.config)?, globals, out, ..base.clone() })
}

/// The context for a site that both the portal and the configuration have.
pub(super) fn at_site(portal: &Portal, ctx: &Ctx, id: SiteId) -> Result<Ctx, CliError> {
    let name = portal.directory().sites.get(&id).map(|site| site.name.clone());
    let name = name.filter(|name| ctx.config.site.get(name).is_some_and(|site| site.id == id));
    name.map(|name| ctx.for_site(&name)).ok_or_else(|| {
        CliError::usage("This site is not among those that this computer has configured.")
            .remedy("qb site list")
    })
}

/// The context for one of the portal's fleets. The page follows the sites itself, so commands do not wait for them.
pub(super) fn at_fleet(portal: &Portal, mut ctx: Ctx, id: Digest) -> Result<Ctx, CliError> {
    let name = portal
        .directory()
        .fleets
        .iter()
        .filter_map(|it| it.fleet())
        .find(|it| it.id == id)
        .map(|it| it.name.clone());
    (ctx.globals.fleet, ctx.globals.no_wait) = (name, true);
    if ctx.globals.fleet.is_none() || ctx.current_fleet()?.id != id {
        return Err(CliError::usage("This portal has no key for the fleet.")
            .remedy("start it with --all-sites; to see the fleets: qb fleet list"));
    }
    Ok(ctx)
}

fn parse(line: &Line) -> Result<Cli, CliError> {
    if line.0.iter().any(|word| word.len() > ARGUMENT_BYTES) {
        return Err(CliError::usage(format!("A value is longer than {ARGUMENT_BYTES} bytes: shorten it.")));
    }
    cmd::help::parse(["qb"].into_iter().chain(line.0.iter().map(String::as_str))).map_err(|error| {
        let text = error.to_string();
        let cause = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
        CliError::usage(sentence(&clean(cause)))
    })
}

/// Shows the command on the terminal, unless its output is collected, and runs it.
pub(super) async fn execute(mut ctx: Ctx, line: &Line) -> Result<(), CliError> {
    let Cli { globals: Globals { sites, all_sites, rollout, plan, expect, .. }, command } = parse(line)?;
    // All other flags, such as --yes, stay those with which the user started the portal.
    ctx.globals = Globals { sites, all_sites, rollout, plan, expect, ..ctx.globals };
    let shown = line.clone().flag("site", &ctx.globals.site).flag("fleet", &ctx.globals.fleet);
    let words = Vec::from_iter(shown.0.iter().map(|word| quoted(&clean(word))));
    ctx.out.hint(&format!("The web portal requests: qb {}", words.join(" ")));
    let command = command.ok_or_else(|| CliError::usage("The request names no command."))?;
    Box::pin(cmd::execute(&ctx, command)).await.map(drop)
}

/// Carries out a task, and returns its result; null for most. It blocks while the terminal asks.
pub(super) async fn perform(portal: &Portal, task: Task, transcript: &Transcript) -> Result<Value, CliError> {
    let ctx = context(portal)?;
    let (ctx, line) = match task {
        Task::CreateSite(new) => return site::create(portal, ctx, &new).map(|()| Value::Null),
        Task::Plan(operation) => return operate::plan(portal, ctx, &operation).await,
        Task::BuildPackage { site, vendor } => {
            return operate::build_package(portal, ctx, site, vendor).await;
        }
        _ if !ctx.can_prompt() && !ctx.globals.yes => {
            return Err(CliError::refused(
                "This portal has no terminal to ask for confirmation. Nothing was signed.",
            )
            .remedy("start it on a terminal, or with --yes"));
        }
        Task::JoinOrg { .. } if !ctx.can_prompt() => {
            return Err(CliError::refused("This portal has no terminal to ask for the invitation.")
                .remedy("qb relay org join"));
        }
        Task::NewFleet(new) => return fleet::set_up(portal, ctx, &new).await.map(|()| Value::Null),
        Task::BackUp { site } => return operate::back_up(portal, ctx, site).await,
        Task::Run(operation) => {
            ctx.out.copy_to(transcript);
            return operate::run(portal, ctx, &operation).await.map(|()| Value::Null);
        }
        Task::JoinOrg { site } => (at_site(portal, &ctx, site)?, Line::of("relay org join")),
        Task::Register { site, org } => {
            let ctx = at_site(portal, &ctx, site)?;
            let line = Line::of("relay register").with(site::relay(&ctx)?).flag("org", [org]);
            (ctx, line)
        }
        Task::Authorize { site, nodes } => (at_site(portal, &ctx, site)?, Line::authorize(&nodes)),
        Task::CreateCluster { site, cluster } => (at_site(portal, &ctx, site)?, cluster.line()),
        Task::StartRollout { fleet, rollout, expect } => {
            (at_fleet(portal, ctx, fleet)?, rollout.line().flag("expect", [expect]))
        }
        Task::Control { fleet, order, verb } => (at_fleet(portal, ctx, fleet)?, verb.line(order)),
    };
    execute(ctx, &line).await.map(|()| Value::Null)
}

/// Runs a command that signs nothing, and returns its `document` and its `warnings` instead of printing them.
pub(super) async fn collect(
    mut ctx: Ctx,
    command: impl AsyncFnOnce(Ctx) -> Result<(), CliError>,
) -> Result<Value, CliError> {
    (ctx.out.format, ctx.out.live, ctx.out.verbose, ctx.globals.yes) = (Format::Json, false, false, false);
    let out = ctx.out.clone();
    out.capture_all();
    let (result, warnings) = (command(ctx).await, out.take_warnings());
    let mut warnings = Vec::from_iter(warnings.iter().flat_map(|text| text.lines()).map(str::to_owned));
    if let Err(error) = result {
        // An error can refer to the lines before it.
        warnings.push(error.text.clone());
        return Err(CliError { text: warnings.join(" "), ..error });
    }
    Ok(json!({"document": out.take_captured().documents.pop(), "warnings": warnings}))
}

/// Answers a query without using the terminal. For a command, the answer has its `document` and its `warnings`.
pub(super) async fn answer(portal: &Portal, query: Query) -> Result<Value, CliError> {
    let mut ctx = context(portal)?;
    (ctx.globals.no_input, ctx.passphrases.no_input) = (true, true);
    ctx.out.capture_all();
    let (ctx, line) = match query {
        Query::Founder {} => return site::founder(&ctx),
        Query::Setup { site } => return site::setup(&operate::for_reading(portal, ctx, site).await?),
        Query::Choices { site } => return operate::choices(&operate::for_reading(portal, ctx, site).await?),
        Query::Chart { inputs } => return Ok(chart::remembered(&ctx, &inputs)),
        Query::Releases {} => {
            return Ok(json!(cmd::release::releases(true, &ctx.out.clock().day())?.0));
        }
        Query::Registration { site } => {
            return site::is_registered(&at_site(portal, &ctx, site)?).await.map(Value::Bool);
        }
        Query::InstallLine { site } => {
            (operate::for_reading(portal, ctx, site).await?, Line::of("package line"))
        }
        Query::Waiting { fleet } => (at_fleet(portal, ctx, fleet)?, Line::of("fleet approve")),
        Query::Bundles { fleet } => (at_fleet(portal, ctx, fleet)?, Line::of("fleet bundle list")),
        Query::Channels { fleet } => (at_fleet(portal, ctx, fleet)?, Line::of("fleet channel list")),
        Query::PlanRollout { fleet, rollout } => {
            (at_fleet(portal, ctx, fleet)?, rollout.line().with("--plan"))
        }
    };
    collect(ctx, async |ctx| execute(ctx, &line).await).await
}
