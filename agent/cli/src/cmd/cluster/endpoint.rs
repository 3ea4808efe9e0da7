//! `qb cluster endpoint`. Endpoints that are added later are the option `extra-endpoints`.

use std::time::Duration;

use qb_drivers::options::endpoints::{self, EXTRA_ENDPOINTS, MAX_BYTES, host, with_port};
use qb_model::Name;
use qb_model::action::NodeRole;
use qb_portal::view::{ClusterView, MemberView};
use serde::Serialize;

use super::options::{self, SetArgs};
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::table::{Column, Table};
use crate::text::clean;

/// How long the command waits for the nodes' reports after they have applied a change.
const REPORT_LIMIT: Duration = Duration::from_secs(120);

/// The verbs of `qb cluster endpoint`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb cluster endpoint list prod
  qb cluster endpoint add prod k8s.example.com
  qb cluster endpoint remove prod k8s.example.com")]
pub enum EndpointCommand {
    /// List the endpoints, and the API servers whose certificates have them
    #[command(after_help = "Examples:
  qb cluster endpoint list prod
  qb cluster endpoint list prod --watch
  qb cluster endpoint list prod -o json")]
    List {
        /// The cluster
        cluster: Name,
    },
    /// Add names or addresses to the certificates of the API servers; nothing restarts
    #[command(after_help = "Examples:
  qb cluster endpoint add prod k8s.example.com
  qb cluster endpoint add prod k8s.example.com:443 203.0.113.9
  qb cluster endpoint add prod k8s.example.com --plan")]
    Add(EndpointArgs),
    /// Remove endpoints that were added; clients that use them can no longer connect
    #[command(after_help = "Examples:
  qb cluster endpoint remove prod k8s.example.com
  qb cluster endpoint remove prod k8s.example.com 203.0.113.9
  qb cluster endpoint remove prod k8s.example.com --plan")]
    Remove(EndpointArgs),
}

/// A cluster and some endpoints.
#[derive(Debug, clap::Args)]
pub struct EndpointArgs {
    /// The cluster
    pub cluster: Name,
    /// Host names or IPv4 addresses of your load balancer; the port, 6443 by default, is for kubeconfigs
    #[arg(required = true, value_name = "HOST[:PORT]", value_parser = endpoints::parse)]
    pub endpoints: Vec<String>,
}

/// The endpoints that a cluster was created with, as `HOST:PORT` for the first and `HOST` for the others.
fn created(cluster: &ClusterView) -> Vec<String> {
    let of = |settings: &qb_model::settings::Settings| {
        let others = settings.endpoints.iter().skip(1).map(ToString::to_string);
        Vec::from_iter(settings.first_endpoint().into_iter().chain(others))
    };
    cluster.settings.as_ref().map(of).unwrap_or_default()
}

/// The endpoints that were added to a cluster.
pub(super) fn added(cluster: &ClusterView) -> Vec<String> {
    endpoints::added(&options::current(cluster))
}

/// The control plane nodes that have not reported a certificate with this endpoint.
pub(super) fn lacking(cluster: &ClusterView, endpoint: &str) -> Vec<String> {
    let serves = |member: &MemberView| {
        member
            .upkeep
            .as_ref()
            .is_some_and(|upkeep| upkeep.api_names.iter().any(|name| name == host(endpoint)))
    };
    control_plane(cluster).filter(|member| !serves(member)).map(|member| member.host.to_string()).collect()
}

fn control_plane(cluster: &ClusterView) -> impl Iterator<Item = &MemberView> {
    cluster.members.iter().filter(|member| member.role == NodeRole::ControlPlane)
}

/// The added endpoints after a change.
fn changed(
    created: &[String],
    mut all: Vec<String>,
    typed: &[String],
    is_added: bool,
) -> Result<Vec<String>, String> {
    for endpoint in typed {
        let is_same = |other: &String| host(other) == host(endpoint);
        if created.iter().any(is_same) {
            return Err(format!(
                "The cluster was created with {}, which therefore cannot change.",
                host(endpoint)
            ));
        }
        match (all.iter().position(is_same), is_added) {
            (Some(at), true) => all[at].clone_from(endpoint),
            (None, true) => all.push(endpoint.clone()),
            (Some(at), false) => drop(all.remove(at)),
            (None, false) => return Err(format!("The cluster has no endpoint {}.", host(endpoint))),
        }
    }
    if all.join(",").len() > MAX_BYTES {
        return Err(format!(
            "The added endpoints may have {MAX_BYTES} characters in all: remove some first."
        ));
    }
    Ok(all)
}

async fn change(session: &mut Session<'_>, args: &EndpointArgs, is_added: bool) -> Result<(), CliError> {
    let (name, cluster) = (&args.cluster, checked::cluster(session, &args.cluster).await?);
    let list = format!("qb cluster endpoint list {name}");
    let Some(settings) = &cluster.settings else {
        return Err(CliError::usage(format!(
            "Cluster {name} does not run Kubernetes, so it has no endpoints."
        )));
    };
    for endpoint in args.endpoints.iter().filter(|_| is_added) {
        let alone =
            qb_model::settings::Settings { endpoints: vec![host(endpoint).parse()?], ..settings.clone() };
        alone.check().map_err(|why| CliError::usage(format!("Cannot add that: {why}.")))?;
    }
    for address in args.endpoints.iter().filter(|_| !is_added).map(|endpoint| host(endpoint)) {
        let value = format!("api-address={address}");
        if let Some(addon) = cluster.addons.iter().find(|addon| addon.values.contains(&value)) {
            return Err(CliError::usage(format!("Add-on {} serves the API at {address}.", addon.name))
                .remedy(format!("first: qb cluster addon set {name} {} api-address-", addon.name)));
        }
    }
    let all = changed(&created(&cluster), added(&cluster), &args.endpoints, is_added);
    let option = match all.map_err(|why| CliError::usage(why).remedy(&list))?.join(",") {
        value if value.is_empty() => format!("{EXTRA_ENDPOINTS}-"),
        value => format!("{EXTRA_ENDPOINTS}={value}"),
    };
    let request = SetArgs { cluster: name.clone(), options: vec![option], rotate_key: false }.request()?;
    options::set(session, name, &request).await?;
    let globals = &session.ctx.globals;
    if !is_added || cluster.members.is_empty() || globals.plan.is_some() || globals.no_wait {
        return Ok(());
    }
    let observe = async |session: &Session<'_>| {
        let now = session.api.cluster(name).await?;
        let is_done = args.endpoints.iter().all(|endpoint| lacking(&now, endpoint).is_empty());
        let done = format!(
            "All API servers present {}.",
            args.endpoints.iter().map(|one| host(one)).collect::<Vec<_>>().join(", ")
        );
        Ok((Vec::from_iter(is_done.then_some(done)), is_done))
    };
    until_done(session, REPORT_LIMIT, &list, observe).await
}

/// A row of the list.
#[derive(Serialize)]
struct Shown {
    endpoint: String,
    /// Whether it was added after the cluster was created.
    added: bool,
    /// The control plane nodes that have reported a certificate with it, and the others.
    served_by: Vec<String>,
    not_served_by: Vec<String>,
}

async fn list(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    print_or_watch(session, true, async |session| {
        let cluster = session.api.cluster(name).await?;
        let all = created(&cluster).into_iter().map(|one| (one, false));
        let rows = Vec::from_iter(all.chain(added(&cluster).into_iter().map(|one| (one, true))).map(
            |(one, added)| {
                let not_served_by = lacking(&cluster, &one);
                let hosts = control_plane(&cluster).map(|member| member.host.to_string());
                let served_by = hosts.filter(|node| !not_served_by.contains(node)).collect();
                Shown { endpoint: clean(&with_port(&one)), added, served_by, not_served_by }
            },
        ));
        let mut table = Table::new([
            Column::new("ENDPOINT"),
            Column::new("ORIGIN"),
            Column::cut("IN THE CERTIFICATES OF", 1),
        ]);
        let mut lines = Vec::new();
        for row in &rows {
            let mut state =
                format!("{} of {} API servers", row.served_by.len(), control_plane(&cluster).count());
            if !row.not_served_by.is_empty() {
                state += &format!("; not reported by {}", row.not_served_by.join(", "));
            }
            lines.push(format!("{}: {state}", row.endpoint));
            table.row(
                [row.endpoint.clone(), if row.added { "added" } else { "created" }.to_owned(), state]
                    .map(Into::into),
            );
        }
        let footer = rows
            .is_empty()
            .then(|| format!("{name} has no endpoint.  Next: qb cluster endpoint add {name} HOST"));
        let text = if rows.is_empty() { String::new() } else { session.ctx.out.render(&table) };
        Ok(Listing {
            items: rows.into_iter().map(|row| (row.endpoint.clone(), row)).collect(),
            text,
            footer,
            lines,
        })
    })
    .await
}

pub(super) async fn run(session: &mut Session<'_>, verb: &EndpointCommand) -> Result<(), CliError> {
    match verb {
        EndpointCommand::List { cluster } => list(session, cluster).await,
        EndpointCommand::Add(args) => change(session, args, true).await,
        EndpointCommand::Remove(args) => change(session, args, false).await,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_added_endpoints_change() {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        let long = "x".repeat(510);
        for (typed, is_added, expected) in [
            ("c", true, "a b:443 c"),
            ("a", true, "a b:443"),
            ("b c c", true, "a b c"),
            ("b", false, "a"),
            ("c", false, "The cluster has no endpoint c."),
            ("first", false, "The cluster was created with first, which therefore cannot change."),
            (&long, true, "The added endpoints may have 512 characters in all: remove some first."),
        ] {
            let made = super::changed(&words("first:6443"), words("a b:443"), &words(typed), is_added);
            assert_eq!(made.map_or_else(|why| why, |all| all.join(" ")), expected);
        }
    }
}
