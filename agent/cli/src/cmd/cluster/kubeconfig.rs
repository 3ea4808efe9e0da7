//! `qb cluster kubeconfig` and `qb cluster credential`.

use std::net::SocketAddr;
use std::time::Duration;

use qb_model::Name;
use qb_model::settings::Settings;
use qb_portal::view::{ClusterAccessView, ClusterView};
use tokio::net::TcpStream;

use crate::access::credential;
use crate::access::kubeconfig::{
    EVERY_SERVER, exec_credential, named_server, server, session_kubeconfig, set_namespace, version,
};
use crate::access::kubectl::merge;
use crate::access::target::Target;
use crate::args::{Format, values};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::files;
use crate::out;

/// How long the API server of a kubeconfig may take to accept a connection.
const SERVER_TIMEOUT: Duration = Duration::from_secs(2);

/// `qb cluster kubeconfig`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster kubeconfig clus100 -o clus100.yaml
  qb cluster kubeconfig clus100 --merge
  qb cluster kubeconfig clus100 --endpoint api.example.com:6443 -o clus100.yaml

The file holds no secret: kubectl runs qb, which gets a certificate for one hour with your key or login.
Owners and operators are cluster-admin, viewers may read. Administrators who are removed from the
site lose access. With --endpoint, kubectl connects through your load balancer, which forwards TCP
to port 6443 of the control plane nodes. If you reach the site through a relay, use `qb kubectl
CLUSTER -- get nodes` instead, or `qb cluster proxy CLUSTER` with its port as --port.")]
pub struct KubeconfigArgs {
    /// The cluster [default: the only one that you may use]
    pub cluster: Option<Name>,
    /// Merge it into your own kubeconfig: that of KUBECONFIG, or ~/.kube/config
    #[arg(long)]
    pub merge: bool,
    /// Connect to the cluster's own address, even if you reach the site through a relay
    #[arg(long, conflicts_with = "port")]
    pub direct: bool,
    /// Connect through your load balancer in front of the control plane nodes; default port: 6443. Without a
    /// value: the cluster's first endpoint
    #[arg(long, num_args = 0..=1, value_name = "HOST[:PORT]", value_parser = values::load_balancer, requires = "cluster", conflicts_with_all = ["direct", "port"])]
    pub endpoint: Option<Option<String>>,
    /// Connect through `qb cluster proxy`, which listens on this port
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
}

/// Where a cluster's API is, according to the door.
pub struct Addresses {
    name: Name,
    rehearsal: bool,
    /// The URL of an API server; none until one serves.
    endpoint: Option<String>,
    /// `HOST:PORT` of the cluster's first load balancer.
    load_balancer: Option<String>,
    /// Names of load balancers that are known to be in the API servers' certificates.
    certified: Vec<String>,
}

impl From<ClusterView> for Addresses {
    fn from(view: ClusterView) -> Self {
        let added = super::endpoint::added(&view);
        let served = added.iter().filter(|one| super::endpoint::lacking(&view, one).is_empty());
        let created = view.settings.iter().flat_map(|s| &s.endpoints).map(ToString::to_string);
        let certified = created.chain(served.map(|one| host(one).to_owned())).collect();
        let first_added = added.first().map(|one| qb_drivers::options::endpoints::with_port(one));
        Self {
            name: view.name,
            rehearsal: view.rehearsal,
            endpoint: view.endpoint,
            load_balancer: view.settings.as_ref().and_then(Settings::first_endpoint).or(first_added),
            certified,
        }
    }
}

impl From<ClusterAccessView> for Addresses {
    fn from(view: ClusterAccessView) -> Self {
        let ClusterAccessView { name, rehearsal, endpoint, load_balancer, .. } = view;
        let certified = load_balancer.iter().map(|own| host(own).to_owned()).collect();
        Self { name, rehearsal, endpoint, load_balancer, certified }
    }
}

/// `qb cluster credential`, which kubectl runs. A cached certificate is used while it is valid.
///
/// # Errors
/// The site cannot be reached, or issues no certificate.
pub async fn print_credential(ctx: &Ctx, cluster: &Name) -> Result<(), CliError> {
    let info = std::env::var("KUBERNETES_EXEC_INFO").ok();
    let version = version(info.as_deref())?;
    let current = ctx.current_site()?;
    let credential = match credential::cached(ctx, &current, cluster)? {
        Some(credential) => credential,
        None => {
            let mut session = ctx.session().await?;
            let credential = credential::request(&mut session, cluster).await?;
            if let Some(old) = named_server(info.as_deref())
                && let Err(error) = Box::pin(warn_if_moved(&session, cluster, old)).await
            {
                ctx.out.trace(&format!("cannot check the kubeconfig's address: {}", error.text));
            }
            credential
        }
    };
    ctx.out.print(&format!("{}\n", exec_credential(&credential, version)))
}

/// Names the remedy if the kubeconfig's server does not answer and the cluster has another. kubectl would only report a timeout.
async fn warn_if_moved(session: &Session<'_>, name: &Name, old: SocketAddr) -> Result<(), CliError> {
    let (ctx, site) = (session.ctx, &session.site);
    let target = Target::choose(session, Some(name)).await?;
    let Some(endpoint) = addresses(session, &target).await?.endpoint else { return Ok(()) };
    let new = server(&out::text::clean(&endpoint));
    if new == format!("https://{old}")
        || matches!(tokio::time::timeout(SERVER_TIMEOUT, TcpStream::connect(old)).await, Ok(Ok(_)))
    {
        return Ok(());
    }
    ctx.out.print_err(&format!(
        "The API server at {old} does not answer, and {name} has one at {new}. To update your kubeconfig: qb --site {} cluster kubeconfig {name} --merge",
        site.name
    ));
    // With a cached certificate, the next run of kubectl would not get here.
    files::remove(&credential::cache_path(ctx, site, name, &ctx.key_name(site)?))
}

async fn addresses(session: &Session<'_>, target: &Target) -> Result<Addresses, CliError> {
    Ok(match target.limited.clone() {
        Some(limited) => limited.into(),
        None => session.api.cluster(&target.cluster).await?.into(),
    })
}

/// `qb cluster kubeconfig`.
///
/// # Errors
/// The cluster is not ready, the site issues no certificate, or a file cannot be written.
pub async fn run(ctx: &Ctx, args: &KubeconfigArgs) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    let target = Target::choose(&session, args.cluster.as_ref()).await?;
    let name = &target.cluster;
    let cluster = addresses(&session, &target).await?;
    if args.endpoint.is_some() && cluster.rehearsal {
        return Err(CliError::usage(
            "A cluster of driver rehearsal cannot be reached through a load balancer.",
        )
        .remedy(format!("qb cluster kubeconfig {name} --direct")));
    }
    let asked = balancer(args, &cluster)?;
    let balancer = asked.as_ref().filter(|_| cluster.endpoint.is_some());
    let server = match (args.port, balancer.or(cluster.endpoint.as_ref())) {
        (Some(port), _) => format!("https://127.0.0.1:{port}"),
        (None, _) if session.at_relay() && !args.direct && args.endpoint.is_none() => {
            return Err(CliError::usage("You reach the site through a relay, and kubectl may not reach the cluster's own address.")
                .remedy(format!("use qb kubectl {name} -- get nodes, or --direct if this computer reaches the cluster, or run qb cluster proxy {name} --port 16443 and add --port 16443 here")));
        }
        (None, Some(endpoint)) => server(&out::text::clean(endpoint)),
        (None, None) => {
            return Err(CliError::failed(format!("{name} is not ready yet."))
                .remedy(format!("qb cluster show {name} --watch")));
        }
    };
    let credential = credential::get(&mut session, name).await?;
    let mut file = session_kubeconfig(&session, name, &server, &credential, !args.merge)?;
    set_namespace(&mut file, target.namespace());
    if asked.is_none() && args.port.is_none() {
        // The server is a node's address, which can change: kubectl then passes it to `qb cluster credential`.
        file["users"][0]["user"]["exec"]["provideClusterInfo"] = true.into();
    }
    if asked.is_some_and(|asked| !is_certified(&cluster, &asked))
        || (args.port.is_some() && !cluster.rehearsal)
    {
        // The certificates may lack this address, so kubectl checks for a name that all certificates have.
        file["clusters"][0]["cluster"]["tls-server-name"] = EVERY_SERVER.into();
    }
    let first = if target.limited.is_some() { "get pods" } else { "get nodes" };
    if args.merge {
        let path = merge(ctx, &file).await?;
        ctx.out.print_err(&format!("Merged into {}.", path.display()));
        ctx.out.hint(&format!("kubectl --context {name}@{} {first}", session.site.name));
        return Ok(());
    }
    let text = match ctx.out.format {
        Format::Json => format!("{file:#}\n"),
        _ => out::yaml(&file)?,
    };
    match ctx.file() {
        Some(path) => {
            files::write(&files::resolve_symlinks(path), text.as_bytes(), 0o600, false)?;
            ctx.out.hint(&format!("kubectl --kubeconfig {} {first}", path.display()));
            Ok(())
        }
        None => ctx.out.print(&text),
    }
}

/// The load balancer that `--endpoint` names, with its port. Without a value, the cluster's first endpoint.
///
/// # Errors
/// `--endpoint` has no value, and the cluster has no endpoints.
pub fn balancer(args: &KubeconfigArgs, cluster: &Addresses) -> Result<Option<String>, CliError> {
    match &args.endpoint {
        None => Ok(None),
        Some(Some(named)) => Ok(Some(named.clone())),
        Some(None) => match cluster.load_balancer.clone() {
            Some(own) => Ok(Some(own)),
            None => Err(CliError::usage(format!("{} has no endpoint.", cluster.name))
                .remedy(format!("qb cluster endpoint add {} HOST", cluster.name))),
        },
    }
}

/// Whether the cluster's certificates are valid for the name of a load balancer.
pub fn is_certified(cluster: &Addresses, balancer: &str) -> bool {
    cluster.certified.iter().any(|name| name == host(balancer))
}

fn host(balancer: &str) -> &str {
    balancer.rsplit_once(':').map_or(balancer, |(host, _)| host)
}
