//! Chooses the code for each request of the page.

use serde_json::{Value, json};

use super::command::{at_fleet, at_site, collect, execute};
use super::line::Line;
use super::request::{Query, Task};
use super::{chart, fleet, operate, site};
use crate::args::Globals;
use crate::cmd;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::config;
use crate::out::Out;
use crate::out::transcript::Transcript;
use crate::portal::Portal;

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
