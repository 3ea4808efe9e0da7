//! Runs a request with the code of the command that it stands for.

use qb_model::{Digest, SiteId};
use serde_json::{Value, json};

use super::line::Line;
use crate::args::{Format, Globals};
use crate::cmd::{self, Cli};
use crate::context::Ctx;
use crate::error::{CliError, sentence};
use crate::portal::Portal;
use crate::text::{clean, quoted};

/// The longest argument in bytes. The terminal must be able to show it whole.
const ARGUMENT_BYTES: usize = 2_048;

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
