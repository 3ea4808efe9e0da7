//! `qb up`: a Kubernetes cluster on this machine, by the ordinary commands one after the other. `qb down` undoes it.
//!
//! | file | content |
//! |---|---|
//! | `machine` | the agent's package, its services, the site of this machine |
//! | `steps` | what is left to do, as text for the user; decided from what was found |
//! | `check` | arguments, bundle file and machine, before anything is changed |
//! | `again` | the command as it was typed, for remedies |
//! | `site` | creates the site and lets this machine in |
//! | `cluster` | bundle, cluster, and the wait until pods run |
//! | `storage` | the add-on that gives claims their volumes |
//! | `workloads` | whether the pods of a new cluster run |
//! | `invitation` | the line that lets further machines in |
//! | `down` | `qb down` |
//! | `local_files` | which keys and files of this computer `qb down` deletes |

mod again;
mod check;
mod cluster;
pub mod down;
mod invitation;
mod local_files;
mod machine;
mod site;
pub mod steps;
mod storage;
pub mod workloads;

use std::path::PathBuf;

use qb_model::Name;
use qb_model::basics::driver::KUBEADM;
use serde_json::json;

use crate::args::mirror::MirrorArgs;
use crate::args::values::{self, ReleaseVersion};
use crate::cmd::bundle::choose::newest_match;
use crate::context::Ctx;
use crate::door::Door;
use crate::error::CliError;
use crate::local::config;
use crate::prompt::ask_yes_no;

use site::OwnSite;
use steps::{Found, Source};

/// `qb up`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  sudo qb up
  sudo qb up --bundle kubeadm-1.36.2.qbb    without the internet
  sudo qb up --plan                         check and show the steps, change nothing

This machine needs the packages qb-agent and qb. It is checked before anything is changed. If interrupted,
run the same command again. At the end it prints the join command for further machines. The keys are
stored without a passphrase, readable by root only. `sudo qb down` removes all of it but the files of volumes.")]
pub struct UpArgs {
    /// The cluster's name
    #[arg(default_value = "main")]
    pub cluster: Name,
    /// Install Kubernetes from this bundle instead of downloading it
    #[arg(long, value_name = "FILE", conflicts_with = "version")]
    pub bundle: Option<PathBuf>,
    /// The version of Kubernetes, such as 1.35 for its newest patch or 1.35.8. Without it, only minor versions that
    /// were tested as whole clusters count; default: the newest
    #[arg(long, value_name = "VERSION", value_parser = values::release_version)]
    pub version: Option<ReleaseVersion>,
    /// The pod network, /8 to /20, of which each node gets a /24; default: 10.244.0.0/16
    #[arg(long, value_name = "NETWORK")]
    pub pods: Option<qb_model::settings::Subnet>,
    /// The service network, /12 to /24; default: 10.96.0.0/16
    #[arg(long, value_name = "NETWORK")]
    pub services: Option<qb_model::settings::Subnet>,
    /// Ignore these preflight findings (`qb preflight explain`)
    #[arg(long, value_name = "CODE,CODE", value_delimiter = ',', value_parser = values::finding_code)]
    pub ignore: Vec<String>,
    /// Let qb open firewalld and ufw for the cluster; sets its option open-firewall
    #[arg(long)]
    pub open_firewall: bool,
    /// Leave out the add-on local-path, which gives a new cluster its default StorageClass
    #[arg(long)]
    pub no_storage: bool,
    /// Where to download from.
    #[command(flatten)]
    pub mirror: MirrorArgs,
}

/// Runs `qb up`. Interrupted, it continues where it was.
///
/// # Errors
/// This machine cannot run an agent or belongs to somebody else's site, preflight finds an error, the user declines, or
/// a step fails.
pub async fn up(ctx: &Ctx, args: UpArgs) -> Result<(), CliError> {
    if ctx.globals.expect.is_some() {
        return Err(CliError::usage("--expect cannot be used with qb up, which makes several changes."));
    }
    machine::check().await?;
    let own = site::choose(ctx)?;
    let found = observe(ctx, &own, &args.cluster).await?;
    args.bundle.as_deref().map(check::is_bundle).transpose()?;
    let source = cluster::source(&args)?;
    let mut steps = steps::describe(&found, &own.name, &args.cluster, &source, args.open_firewall);
    if let Some(last) = steps.last_mut().filter(|_| !args.no_storage && !found.cluster) {
        last.push_str("; add-on local-path gives it volumes");
    }
    check::run(ctx, &args, &found, &source).await?;
    if ctx.globals.plan.is_some() {
        let text = if steps.is_empty() { "Nothing is left to do.".to_owned() } else { steps.join("\n") };
        return ctx.out.print(&text);
    }
    if !steps.is_empty() {
        confirm(ctx, &steps)?;
    }
    // What was not among the steps is not signed.
    let args = UpArgs { open_firewall: args.open_firewall && !found.opens_firewall, ..args };
    if !own.exists {
        site::create(ctx, &own.name)?;
    }
    let inner = for_site(ctx, &own.name)?;
    let node = site::enter(ctx, &inner).await?;
    if !found.member {
        done(ctx, &format!("site {} runs on this machine, {}", own.name, node.name));
    }
    let (endpoint, has_storage) = cluster::make(ctx, &inner, &args, &source, &node).await?;
    let merged = cluster::merge_kubeconfig(&inner, &args.cluster).await;
    let invitation = invitation::line(&inner, &node).await?;
    if ctx.out.documents() {
        return ctx.out.document(&json!({
            "v": 1, "site": own.name, "node": node.name, "cluster": args.cluster, "endpoint": endpoint,
            "invitation": invitation.as_str(), "storage": has_storage,
        }));
    }
    if let Err(error) = merged {
        ctx.out.hint(&format!("{error} The cluster itself is not affected."));
    }
    ctx.out.print(&format!(
        "\nTry it:\n  sudo qb kubectl {0} -- get pods -A\n\nOn the next machine, with qb-agent installed. The line is a \
         secret, and lets 10 machines in within a day:\n  {1}\nThen here: sudo qb cluster attach {0} -n 1\n\nOnly the \
         key on this machine controls the site. Make a second one, on paper:\n  {2}\n",
        args.cluster,
        invitation.as_str(),
        RECOVERY
    ))
}

/// The option that `--open-firewall` sets, as `NAME=VALUE`.
fn firewall_option() -> String {
    format!("{}=on", qb_model::settings::OPEN_FIREWALL)
}

/// Signs the consent of `--open-firewall`, if that was given.
async fn consent_to_firewall(inner: &Ctx, args: &UpArgs) -> Result<(), CliError> {
    use crate::cmd::cluster::options::{SetArgs, set};
    if !args.open_firewall {
        return Ok(());
    }
    let options = vec![firewall_option()];
    let request = SetArgs { cluster: args.cluster.clone(), options, rotate_key: false }.request()?;
    set(&mut inner.session().await?, &args.cluster, &request).await
}

/// Creates a recovery key, and prints it as words for paper.
const RECOVERY: &str = "sudo sh -c 'qb key new spare --kind recovery --no-passphrase && \
    qb key export-public spare | xargs qb recovery set -y && qb key paper spare'";

/// The context of the ordinary commands: for this site through the agent of this machine, confirmed already.
fn for_site(ctx: &Ctx, name: &Name) -> Result<Ctx, CliError> {
    let mut inner = ctx.clone();
    inner.config = config::load(&ctx.paths.config)?;
    inner.globals.site = Some(name.clone());
    inner.globals.door = Some(Door::local());
    inner.globals.yes = true;
    inner.globals.output = None;
    inner.out.format = crate::args::Format::Table;
    inner.out.quiet = true;
    Ok(inner)
}

/// Prints that a step is done.
fn done(ctx: &Ctx, what: &str) {
    let clock = ctx.out.clock();
    ctx.out.hint(&format!(
        "{} {} {what}",
        ctx.out.err.marked(crate::out::paint::Tone::Good),
        clock.time(clock.now)
    ));
}

/// What exists of the site and the cluster. If the agent does not answer yet, nothing of them counts.
async fn observe(ctx: &Ctx, own: &OwnSite, cluster: &Name) -> Result<Found, CliError> {
    let mut found = Found { site: own.exists, ..Found::default() };
    if !own.exists || !own.enrolled {
        return Ok(found);
    }
    let inner = for_site(ctx, &own.name)?;
    let Ok(session) = inner.session().await else { return Ok(found) };
    let (site, nodes) = (session.api.site().await?, session.api.nodes().await?);
    let node = nodes.iter().find(|node| node.id == site.door.node);
    found.member = site.founded && node.is_some_and(site::is_member);
    if !found.member {
        return Ok(found);
    }
    let bundles = session.api.bundles().await?;
    found.bundle = newest_match(&bundles, &KUBEADM.parse()?, None, None).map(|b| b.version.clone());
    let clusters = session.api.clusters().await?;
    let known = clusters.iter().find(|known| known.name == *cluster);
    found.cluster = known.is_some();
    found.settings = known.and_then(|known| known.settings.clone());
    found.attached = known.is_some_and(|known| known.members.iter().any(|m| m.node == site.door.node));
    found.opens_firewall = known.is_some_and(|known| known.options.contains(&firewall_option()));
    Ok(found)
}

fn confirm(ctx: &Ctx, steps: &[String]) -> Result<(), CliError> {
    ctx.out.hint(&format!("On this machine:\n{}", steps.join("\n")));
    if ctx.globals.yes {
        return Ok(());
    }
    if !ctx.can_prompt() {
        return Err(CliError::usage("Cannot ask for confirmation without a terminal. Nothing was changed.")
            .remedy(again::with(&["--yes"])));
    }
    if ask_yes_no("Continue")? { Ok(()) } else { Err(CliError::failed("You declined. Nothing was changed.")) }
}

/// Where Kubernetes comes from, as text.
impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Download { version } => write!(f, "download Kubernetes {version}"),
            Self::File { path, version, publisher } => {
                write!(f, "take Kubernetes {version} from {}, signed by {publisher}", path.display())
            }
        }
    }
}
