//! `qb apply`: makes a site as files describe it. The difference is a list of ordinary commands, so it is checked, signed
//! and audited as if somebody had typed them.

mod difference;
pub(super) mod export;
mod file;

use std::path::PathBuf;

use qb_drivers::options::Options;
use qb_model::action::Action;
use qb_portal::view::NodeView;
use sha2::{Digest as _, Sha256};

use crate::args::Globals;
use crate::cmd::cluster::ClusterCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::node::NodeCommand;
use crate::cmd::{Command, cluster, help, node, policy};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::text::{clean, plural};

use self::difference::Step;
use self::file::SiteFile;

/// The exit code of `--plan` if there is a difference.
const DIFFERENT: Exit = Exit::Program(2);

/// Runs the command. A wrong file ends with 1, since pipelines read 2 as a difference.
pub(super) async fn run(ctx: &Ctx, paths: &[PathBuf]) -> Result<Exit, CliError> {
    apply(ctx, paths)
        .await
        .map_err(|e| if e.exit == Exit::Usage { CliError { exit: Exit::Failed, ..e } } else { e })
}

async fn apply(ctx: &Ctx, paths: &[PathBuf]) -> Result<Exit, CliError> {
    let mut wanted = file::read(paths)?;
    // One question covers all steps, and one document tells of them.
    let quiet = ctx.globals.quiet || ctx.out.documents();
    let globals = Globals { yes: true, expect: None, output: None, quiet, ..ctx.globals.clone() };
    let confirmed = Ctx::new(globals, &|name| std::env::var(name).ok())?;
    let mut session = confirmed.session().await?;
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
    let steps = difference::steps(is.clone(), &wanted)?;
    let commands = steps.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    let hash = Sha256::digest(serde_json::json!([session.site.config.id, steps]).to_string());
    let digest = qb_model::Digest(hash.into()).short();
    if ctx.out.documents() {
        ctx.out.document(&serde_json::json!({"v": 1, "digest": digest, "steps": steps}))?;
    } else {
        for (step, command) in steps.iter().zip(&commands) {
            ctx.out.print(&step.text())?;
            let lines = match command {
                Some(Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args))))
                    if args.file.is_some() =>
                {
                    let (cluster, addon) = (args.cluster.clone(), args.addon.clone());
                    verified.difference_lines(&Action::ClusterAddonSet {
                        cluster,
                        addon,
                        manifest: step.manifest.clone(),
                    })
                }
                Some(Command::Cluster(ClusterCommand::Set(args))) => {
                    let action =
                        cluster::options::action(args, &cluster::options::changes(&Options::new(), args)?)?;
                    let warning = verified.level_warning(&action).map(|text| format!("  {text}"));
                    step.differences(&is).into_iter().chain(warning).collect()
                }
                _ => step.differences(&is),
            };
            // With --yes, each step prints them when it is signed.
            if !ctx.globals.yes || ctx.globals.plan.is_some() {
                lines.iter().for_each(|line| ctx.out.hint(line));
            }
        }
    }
    let (site, changes) = (session.site.name.clone(), plural(steps.len(), "change"));
    if steps.is_empty() {
        ctx.out.hint(&format!("{site} is as described. Nothing to do."));
        return Ok(Exit::Done);
    }
    if ctx.globals.plan.is_some() {
        ctx.out.hint(&format!("{changes}. To make exactly these, replace --plan by --expect {digest}"));
        return Ok(DIFFERENT);
    }
    if ctx.globals.expect.as_ref().is_some_and(|typed| typed.replace(' ', "") != digest) {
        return Err(CliError::refused(format!(
            "The plan has changed: its digest is {digest} now. Nothing was sent."
        )));
    }
    if !(ctx.globals.yes
        || ctx.can_prompt() && crate::prompt::ask_yes_no(&format!("Sign {changes} for site {site}"))?)
    {
        return Err(CliError::failed("Nothing was signed or sent.").remedy("--yes signs without asking"));
    }
    carry_out_all(ctx, &mut session, steps.into_iter().zip(commands).collect(), is).await?;
    Ok(Exit::Done)
}

/// Runs the confirmed steps, which were planned for the site as it `is`.
async fn carry_out_all(
    ctx: &Ctx,
    session: &mut Session<'_>,
    steps: Vec<(Step, Option<Command>)>,
    mut is: SiteFile,
) -> Result<(), CliError> {
    let changes = plural(steps.len(), "change");
    // The cluster whose add-ons the previous step may have set, such as its pod network.
    let mut with_addons = None;
    for (done, (step, command)) in steps.into_iter().enumerate() {
        let stopped = |_: &CliError| {
            ctx.out
                .hint(&format!("Stopped after {done} of {changes}. Run the same command again to continue."));
        };
        if done > 0 {
            check_unchanged(session, &step, &mut is, with_addons).await.inspect_err(stopped)?;
        }
        with_addons = match &command {
            Some(Command::Cluster(ClusterCommand::Create(args))) => Some(args.cluster.clone()),
            Some(Command::Cluster(ClusterCommand::Upgrade(args))) => Some(args.cluster.clone()),
            _ => None,
        };
        carry_out(session, command, step.manifest).await.inspect_err(stopped)?;
    }
    Ok(())
}

/// Refuses a step if the values that it replaces differ from those of the plan. The step is then anchored at what was
/// compared here, so the site itself refuses it after any later change.
/// Add-ons that this key has set in the cluster `with_addons` become part of the plan first.
async fn check_unchanged(
    session: &mut Session<'_>,
    step: &Step,
    planned: &mut SiteFile,
    with_addons: Option<qb_model::Name>,
) -> Result<(), CliError> {
    let key = session.key()?.public;
    let now = export::describe(session, &export::members(session).await?).await?;
    if let Some(cluster) = with_addons {
        let site = session.verified().await?;
        for (name, (_, origin)) in site.addons(&cluster) {
            let spec = now.clusters.get(cluster.as_str()).and_then(|now| now.addons.get(name.as_str()));
            if let Some(spec) = spec.filter(|_| origin.keys.contains(&key)) {
                planned
                    .clusters
                    .entry(cluster.to_string())
                    .or_default()
                    .addons
                    .insert(name.to_string(), spec.clone());
            }
        }
    }
    if step.replaces_the_same(planned, &now) {
        return Ok(());
    }
    let text = format!(
        "`{}` was not signed, because it would overwrite a change that was made after the plan.",
        step.text()
    );
    let error = CliError::refused(text).remedy("to see the new difference, repeat the command with --plan");
    Err(CliError { reason: Some("conflict".to_owned()), ..error })
}

/// Names every machine as [`super::node::find::name_of`] does. The beginning of a name is not enough: files outlive machines.
fn resolve_names(site: &mut SiteFile, nodes: &[NodeView]) -> Result<(), CliError> {
    let resolve = |name: &str| {
        let name = name.trim().to_lowercase();
        let node = node::find::find(nodes, &name)?;
        if node.name.as_str() == name || node.fingerprint == name {
            return Ok(super::node::find::name_of(node, nodes));
        }
        Err(CliError::failed(format!("There is no node {}.", clean(&name)))
            .remedy(format!("did you mean {}?", node.name)))
    };
    for (name, node) in std::mem::take(&mut site.nodes) {
        if site.nodes.insert(resolve(&name)?, node).is_some() {
            return Err(CliError::failed(format!("Node {} is described twice.", clean(&name))));
        }
    }
    for (name, cluster) in &mut site.clusters {
        cluster.addons.keys().chain([name]).try_for_each(|name| name.parse::<qb_model::Name>().map(drop))?;
        for name in cluster.control_plane.iter_mut().chain(&mut cluster.nodes) {
            *name = resolve(name)?;
        }
    }
    // It would be read as a flag.
    match site
        .nodes
        .values()
        .flat_map(|node| node.labels.keys())
        .find(|key| key.starts_with('-') || key.contains('='))
    {
        Some(key) => {
            Err(CliError::failed(format!("The key of label {key:?} must not begin with - or contain =.")))
        }
        None => Ok(()),
    }
}

/// Checks a step's values, before anything is signed.
fn parse(step: &Step) -> Result<Option<Command>, CliError> {
    let words = std::iter::once("qb").chain(step.arguments.iter().map(String::as_str));
    help::parse(words).map(|cli| cli.command).map_err(|error| {
        let why = clean(error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: "));
        CliError::failed(format!("{}: {why}.", step.text())).remedy("correct the file")
    })
}

async fn carry_out(
    session: &mut Session<'_>,
    command: Option<Command>,
    manifest: Vec<String>,
) -> Result<(), CliError> {
    match command {
        Some(Command::Node(NodeCommand::Label { node, labels })) => {
            node::label::label(session, &node, &labels).await
        }
        Some(Command::Cluster(ClusterCommand::Create(args))) => cluster::create::create(session, args).await,
        Some(Command::Cluster(ClusterCommand::Upgrade(args))) => cluster::upgrade::run(session, &args).await,
        Some(Command::Cluster(ClusterCommand::Attach(args))) => cluster::attach::run(session, args).await,
        Some(Command::Cluster(ClusterCommand::Addon(AddonCommand::Set(args)))) => match args.file {
            Some(_) => cluster::addon::set_manifest(session, &args, manifest).await,
            None => cluster::addon::set::run(session, &args).await,
        },
        Some(Command::Cluster(ClusterCommand::Set(args))) => cluster::options::set(session, &args).await,
        Some(Command::Policy(verb)) => policy::run(session, verb).await,
        _ => Err(CliError::failed("This change cannot be applied from a file.")),
    }
}
