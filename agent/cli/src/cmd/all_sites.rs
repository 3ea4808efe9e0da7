//! Lists with `--all-sites` or `--sites`: the ordinary command runs for each site, and the results are joined.

use futures::StreamExt as _;
use qb_model::Name;
use serde_json::{Value, json};

use super::Command;
use super::admin::AdminCommand;
use super::agent::AgentCommand;
use super::alert::AlertCommand;
use super::alert::channel::ChannelCommand;
use super::audit::AuditCommand;
use super::backup::BackupCommand;
use super::backup::target::TargetCommand;
use super::bundle::BundleCommand;
use super::cluster::ClusterCommand;
use super::cluster::addon::AddonCommand;
use super::cluster::endpoint::EndpointCommand;
use super::cluster::registry::RegistryCommand;
use super::heal::HealCommand;
use super::intent::IntentCommand;
use super::node::NodeCommand;
use super::policy::PolicyCommand;
use super::preflight::{PreflightArgs, PreflightVerb};
use super::recovery::RecoveryCommand;
use super::relay::RelayCommand;
use super::site::SiteCommand;
use super::token::TokenCommand;
use crate::args::Format;
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::fleet::FleetSession;
use crate::out::Out;
use crate::out::filter::{CLUSTERS, NODES, RowFilter};
use crate::out::table::Table;
use crate::text::{clean, names, plural};

/// How many sites are asked at once.
const CONCURRENCY: usize = 8;

/// A copy of a command that lists something of one site; none for all other commands.
fn copy(command: &Command) -> Option<Command> {
    use Command as C;
    Some(match command {
        C::Admin(AdminCommand::List) => C::Admin(AdminCommand::List),
        C::Agent(AgentCommand::List) => C::Agent(AgentCommand::List),
        C::Alert(AlertCommand::List) => C::Alert(AlertCommand::List),
        C::Alert(AlertCommand::Rules) => C::Alert(AlertCommand::Rules),
        C::Alert(AlertCommand::Channel(ChannelCommand::List)) => {
            C::Alert(AlertCommand::Channel(ChannelCommand::List))
        }
        C::Audit(AuditCommand::List { from }) => C::Audit(AuditCommand::List { from: *from }),
        C::Backup(BackupCommand::List { cluster }) => {
            C::Backup(BackupCommand::List { cluster: cluster.clone() })
        }
        C::Backup(BackupCommand::Target(TargetCommand::List)) => {
            C::Backup(BackupCommand::Target(TargetCommand::List))
        }
        C::Bundle(BundleCommand::List) => C::Bundle(BundleCommand::List),
        C::Cluster(ClusterCommand::List(rows)) => C::Cluster(ClusterCommand::List(rows.clone())),
        C::Cluster(ClusterCommand::Addon(AddonCommand::List { cluster })) => {
            C::Cluster(ClusterCommand::Addon(AddonCommand::List { cluster: cluster.clone() }))
        }
        C::Cluster(ClusterCommand::Registry(RegistryCommand::List { cluster })) => {
            C::Cluster(ClusterCommand::Registry(RegistryCommand::List { cluster: cluster.clone() }))
        }
        C::Cluster(ClusterCommand::Endpoint(EndpointCommand::List { cluster })) => {
            C::Cluster(ClusterCommand::Endpoint(EndpointCommand::List { cluster: cluster.clone() }))
        }
        C::Cluster(ClusterCommand::Options { cluster }) => {
            C::Cluster(ClusterCommand::Options { cluster: cluster.clone() })
        }
        C::Heal(HealCommand::Status) => C::Heal(HealCommand::Status),
        C::Intent(IntentCommand::List) => C::Intent(IntentCommand::List),
        C::Node(NodeCommand::List(rows)) => C::Node(NodeCommand::List(rows.clone())),
        C::Node(NodeCommand::Updates) => C::Node(NodeCommand::Updates),
        C::Node(NodeCommand::Maintenance) => C::Node(NodeCommand::Maintenance),
        C::Preflight(PreflightArgs { verb: Some(PreflightVerb::List), driver, .. }) => {
            C::Preflight(PreflightArgs {
                verb: Some(PreflightVerb::List),
                nodes: Vec::new(),
                driver: driver.clone(),
            })
        }
        C::Policy(PolicyCommand::Show) => C::Policy(PolicyCommand::Show),
        C::Recovery(RecoveryCommand::Show) => C::Recovery(RecoveryCommand::Show),
        C::Relay(RelayCommand::List) => C::Relay(RelayCommand::List),
        C::Token(TokenCommand::List) => C::Token(TokenCommand::List),
        _ => return None,
    })
}

/// Whether a command is a list that takes `--all-sites`.
pub(super) fn lists(command: &Command) -> bool {
    matches!(command, Command::Site(SiteCommand::List)) || copy(command).is_some()
}

/// Whether a command prints one table, and so can print CSV.
pub(super) fn has_table(command: &Command) -> bool {
    let prints_text = matches!(
        command,
        Command::Alert(AlertCommand::Rules | AlertCommand::Channel(_))
            | Command::Backup(BackupCommand::Target(_))
            | Command::Heal(_)
            | Command::Policy(_)
            | Command::Recovery(_)
    );
    lists(command) && !prints_text
}

/// Runs a list for the selected sites of the fleet. Without a fleet, `--all-sites` means the sites of this computer.
/// Sites that fail are named after the rows of the others, and the first of them decides the exit code.
pub(super) async fn run(ctx: &Ctx, command: Command) -> Result<Exit, CliError> {
    if ctx.globals.watch {
        return Err(CliError::usage("--watch works with one site only.").remedy("choose one: --site NAME"));
    }
    check_filter(&command)?;
    let uses_fleet = ctx.has_fleet() || ctx.globals.sites.is_some();
    if matches!(command, Command::Site(SiteCommand::List)) {
        return match uses_fleet {
            true => super::fleet::status::run(ctx, Default::default()).await,
            false => super::site::run(ctx, SiteCommand::List).await.map(|()| Exit::Done),
        };
    }
    let fleet = if uses_fleet { Some(ctx.fleet().await?) } else { None };
    let mut sites: Vec<Name> = ctx.config.site.keys().cloned().collect();
    if let Some(fleet) = &fleet {
        let (pending, started): (Vec<_>, Vec<_>) = fleet
            .selected_reports()
            .await?
            .into_iter()
            .partition(|site| site.report == Ok(None) && !site.connected);
        sites = started.into_iter().map(|site| site.name).collect();
        let outside = ctx.config.site.iter().filter(|(_, site)| !fleet.log.sites().contains_key(&site.id));
        let outside = Vec::from_iter(outside.map(|(name, _)| name.as_str()));
        if !outside.is_empty() {
            ctx.out.hint(&format!("Sites that are not in the fleet are left out: {}.", names(&outside)));
        }
        if !pending.is_empty() {
            let pending = Vec::from_iter(pending.iter().map(|site| site.name.as_str()));
            ctx.out.hint(&format!("Sites that have never reported are left out: {}.", names(&pending)));
        }
    }
    let requests = sites.iter().map(|site| list_site(ctx, fleet.as_ref(), site, &command));
    let results: Vec<_> = futures::stream::iter(requests).buffered(CONCURRENCY).collect().await;
    let (mut joined, mut failures) = (Joined::default(), Vec::new());
    for (site, result) in sites.iter().zip(results) {
        match result {
            Ok(out) => joined.add(site, &out),
            Err(error) => failures.push((site, error)),
        }
    }
    joined.print(&ctx.out)?;
    for (site, error) in &failures {
        ctx.out.print_err(&format!("{site} is missing from the list: {}", clean(&error.text)));
    }
    ctx.out.hint(&format!("Listed {} of {}.", sites.len() - failures.len(), plural(sites.len(), "site")));
    Ok(failures.first().map_or(Exit::Done, |(_, error)| error.exit))
}

/// Checks `--where` and `--sort`, so that a mistake is reported once and not for each site.
fn check_filter(command: &Command) -> Result<(), CliError> {
    match command {
        Command::Cluster(ClusterCommand::List(rows)) => RowFilter::read(rows, CLUSTERS).map(drop),
        Command::Node(NodeCommand::List(rows)) => RowFilter::read(rows, NODES).map(drop),
        _ => Ok(()),
    }
}

/// Runs the list for one site, and returns what it printed.
async fn list_site(
    ctx: &Ctx,
    fleet: Option<&FleetSession<'_>>,
    site: &Name,
    command: &Command,
) -> Result<Out, CliError> {
    let mut own = match fleet {
        Some(fleet) => fleet.site_ctx(site).await?,
        None => ctx.for_site(site),
    };
    // `QB_DOOR` is the address of one site.
    own.globals.door = None;
    own.out = ctx.out.capturing(site);
    let list = copy(command).ok_or_else(|| CliError::usage("This command works with one site only."))?;
    Box::pin(super::dispatch(&own, list)).await?;
    Ok(own.out.clone())
}

/// The output of all sites.
#[derive(Default)]
struct Joined {
    table: Table,
    documents: Vec<Value>,
    text: String,
    stale: Vec<String>,
}

impl Joined {
    fn add(&mut self, site: &Name, out: &Out) {
        let (captured, is_stale) = (out.take_captured(), out.stale().is_some());
        if is_stale {
            self.stale.push(site.to_string());
        }
        if let Some(table) = captured.table {
            self.table.append_site(site.as_str(), table);
        }
        for document in captured.documents {
            let items = if let Value::Array(items) = document { items } else { vec![document] };
            self.documents.extend(items.into_iter().map(|mut item| {
                if let Value::Object(fields) = &mut item {
                    fields.extend([("site".to_owned(), json!(site)), ("stale".to_owned(), json!(is_stale))]);
                }
                item
            }));
        }
        let separator = if out.format == Format::Name { "/" } else { "  " };
        let lines = captured.text.lines().filter(|line| !line.is_empty());
        self.text.extend(lines.map(|line| format!("{site}{separator}{line}\n")));
    }

    fn print(&self, out: &Out) -> Result<(), CliError> {
        match out.format {
            Format::Json | Format::Yaml => out.document(&self.documents)?,
            _ if self.table.is_empty() || out.format == Format::Name => out.print(&self.text)?,
            Format::Csv => out.print(&out.render(&self.table))?,
            _ => out.print(&(out.render(&self.table) + &self.text))?,
        }
        if !self.stale.is_empty() {
            out.hint(&format!(
                "Not connected to the relay, and shown as last known: {}.",
                names(&self.stale)
            ));
        }
        Ok(())
    }
}
