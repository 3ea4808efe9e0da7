//! `qb cluster create`.

use std::str::FromStr;

use clap::builder::ArgPredicate;
use qb_drivers::addon_sets::{CATALOGUE, Set};
use qb_model::Name;
use qb_model::settings::{self, ChosenSettings, Cni, Settings, Subnet};
use qb_orders::request::{CreateCluster, SetAddon};
use qb_orders::{Bundle, Catalogue, Request, Site, Software};
use qb_portal::view::BundleView;

use crate::args::mirror::MirrorArgs;
use crate::args::values::{self, ReleaseVersion};
use crate::change::Change;
use crate::cmd::bundle::choose;
use crate::cmd::planning;
use crate::cmd::work::Source;
use crate::context::session::Session;
use crate::error::CliError;

use super::addon::set::{Prepared, Target, prepare};

/// The value of `--cni`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodNetwork {
    /// What the cluster is created with.
    pub setting: Cni,
    /// The add-on of the catalogue that it then gets.
    pub addon: Option<Name>,
}

impl FromStr for PodNetwork {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_lowercase();
        if let Ok(setting) = text.parse() {
            return Ok(Self { setting, addon: None });
        }
        let networks = CATALOGUE.iter().filter(|(_, file)| Set::parse(file).is_ok_and(|set| set.pod_network));
        let names: Vec<&str> = networks.map(|(name, _)| *name).collect();
        match names.contains(&text.as_str()) {
            true => Ok(Self { setting: Cni::None, addon: text.parse().ok() }),
            false => Err(format!("expected qb, {} or none", names.join(", "))),
        }
    }
}

/// `qb cluster create`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster create clus100
  qb cluster create clus100 --driver kubeadm --bundle 3f9a51c2
  qb cluster create clus100 --pods 10.8.0.0/16 --services 10.9.0.0/16 --endpoint k8s.example.com

Networks cannot be changed later, and no node may have an address in them. The certificates of all
API servers are valid for the endpoints; `qb cluster endpoint add` adds more. `qb cluster kubeconfig
CLUSTER --endpoint` connects through the first one; nodes do not use them.")]
pub struct CreateArgs {
    /// The cluster's name
    pub cluster: Name,
    /// kubeadm for Kubernetes, or rehearsal to try qb without it. Network or endpoint flags imply kubeadm. So does an
    /// interactive terminal, if the site's machines can run Kubernetes [default: rehearsal]
    #[arg(long, value_name = "DRIVER", default_value_ifs = [
        ("pods", ArgPredicate::IsPresent, "kubeadm"),
        ("services", ArgPredicate::IsPresent, "kubeadm"),
        ("endpoints", ArgPredicate::IsPresent, "kubeadm"),
        ("cni", ArgPredicate::IsPresent, "kubeadm"),
    ])]
    pub driver: Option<Name>,
    /// The pod network, /8 to /20, of which each node gets a /24; default: 10.244.0.0/16
    #[arg(long, value_name = "NETWORK")]
    pub pods: Option<Subnet>,
    /// The service network, /12 to /24; default: 10.96.0.0/16
    #[arg(long, value_name = "NETWORK")]
    pub services: Option<Subnet>,
    /// A load balancer or virtual address in front of the API servers, up to 4 times; the first one may have a port;
    /// default port: 6443
    #[arg(long = "endpoint", value_name = "HOST[:PORT]")]
    pub endpoints: Vec<String>,
    /// The pod network: qb, calico, cilium, flannel, or none if you bring one; nodes are not ready before it runs
    #[arg(long, value_name = "NAME")]
    pub cni: Option<PodNetwork>,
    /// The version of Kubernetes, such as 1.35 for its newest patch or 1.35.8; default: the bundle's
    #[arg(long = "version", alias = "k8s-version", alias = "release", value_name = "VERSION", value_parser = values::release_version)]
    pub version: Option<ReleaseVersion>,
    /// The id or digest of the bundle to install from; default: the newest of the driver that the site holds
    #[arg(long, value_name = "DIGEST")]
    pub bundle: Option<String>,
    /// Where to download from.
    #[command(flatten)]
    pub mirror: MirrorArgs,
}

/// The networks and endpoints of a new cluster; `None` if all are the defaults.
///
/// # Errors
/// A setting is invalid.
pub fn chosen_settings(args: &CreateArgs) -> Result<Option<ChosenSettings>, CliError> {
    let refused = |e: &dyn std::fmt::Display| {
        let remedy = "qb cluster create NAME --driver kubeadm --pods 10.244.0.0/16 --services 10.96.0.0/16";
        Err(CliError::usage(format!("Invalid settings: {e}.")).remedy(remedy))
    };
    let mut settings = Settings::default();
    settings.pods = args.pods.unwrap_or(settings.pods);
    settings.services = args.services.unwrap_or(settings.services);
    settings.cni = args.cni.as_ref().map_or(settings.cni, |network| network.setting);
    for (at, text) in args.endpoints.iter().enumerate() {
        let digits = |port: &str| !port.is_empty() && port.bytes().all(|c| c.is_ascii_digit());
        let (endpoint, port) = match text.rsplit_once(':') {
            Some((endpoint, port)) if digits(port) => (endpoint, Some(port)),
            _ => (&**text, None),
        };
        match (at, port.map(str::parse::<u16>)) {
            (_, None) => {}
            (0, Some(Ok(port))) => settings.port = port,
            (0, Some(Err(_))) => return refused(&format_args!("{text:?} has no port from 1 to 65535")),
            _ => return refused(&format_args!("{text:?} has a port: only the first endpoint may have one")),
        }
        match endpoint.parse() {
            Ok(endpoint) => settings.endpoints.push(endpoint),
            Err(e) => return refused(&e),
        }
    }
    if let Err(e) = settings.check() {
        return refused(&e);
    }
    let chosen = settings.chosen();
    // Whoever gives a setting has a driver: without one there is nothing to check.
    let Some(driver) = &args.driver else { return Ok(None) };
    match settings::check(driver, chosen.as_ref()) {
        Ok(()) => Ok(chosen),
        Err(e) => refused(&e),
    }
}

impl CreateArgs {
    /// Their request, without its bundle.
    ///
    /// # Errors
    /// A setting is invalid.
    pub fn request(&self) -> Result<CreateCluster, CliError> {
        Ok(CreateCluster {
            cluster: self.cluster.clone(),
            driver: self.driver.clone(),
            version: self.version.clone(),
            bundle: None,
            settings: chosen_settings(self)?,
            pod_network: self.cni.as_ref().and_then(|network| network.addon.clone()),
        })
    }
}

/// The flags that choose the settings of a request, each with its value.
pub(in crate::cmd) fn flags(new: &CreateCluster) -> Vec<(&'static str, String)> {
    let Some(chosen) = &new.settings else { return Vec::new() };
    let networks = [("pods", chosen.pods), ("services", chosen.services)].into_iter();
    let mut all = Vec::from_iter(networks.filter_map(|(flag, network)| Some((flag, network?.to_string()))));
    for (at, endpoint) in chosen.endpoints.iter().flatten().enumerate() {
        let port = chosen.port.filter(|_| at == 0).map(|port| format!(":{port}")).unwrap_or_default();
        all.push(("endpoint", format!("{endpoint}{port}")));
    }
    all.extend(
        chosen.cni.map(|cni| ("cni", new.pod_network.as_ref().map_or(cni.to_string(), Name::to_string))),
    );
    all
}

pub(in crate::cmd) async fn create(
    session: &mut Session<'_>,
    typed: CreateCluster,
    source: &Source,
) -> Result<(), CliError> {
    let (ctx, name) = (session.ctx, &typed.cluster.clone());
    let chosen = choose::choose(session, &typed, source).await?;
    let BundleView { name: driver, digest, version, .. } = chosen.bundle;
    let words = String::from_iter(flags(&typed).iter().map(|(flag, value)| format!(" --{flag} {value}")));
    let command = format!("qb cluster create {name} --driver {driver} --bundle {digest}{words}");
    let (mut site, bundles) = (planning::site(session).await?, [Bundle { digest, name: driver, version }]);
    let software = Software { catalogue: &Catalogue::new(), bundles: &bundles };
    let request = Request::CreateCluster(CreateCluster { bundle: Some(digest), ..typed });
    let (mut change, mut network) = (None, None);
    for part in qb_orders::expand(&request, &site, software)? {
        if let Request::SetAddon(wanted) = &part {
            network = Some(pod_network(session, &site, wanted, &source.mirror).await?);
        } else {
            let order = planning::only(qb_orders::plan(&part, &site, software)?)?;
            site.assume(&order.action);
            change = Some(Change { confirm: chosen.confirm.clone(), ..Change::of(order, &command) });
        }
    }
    if let Some(change) = &change
        && let Some(view) = session.change(change).await?
    {
        let next = format!("qb cluster attach {name} -n 3");
        session.finish(&view, &format!("cluster {name} is created and empty"), Some(&next))?;
    }
    let Some((addon, target, prepared)) = network else { return Ok(()) };
    if ctx.globals.plan.is_some() {
        ctx.out.hint(&format!("The cluster then gets the add-on {addon}."));
        return Ok(());
    }
    let again = format!("the cluster has no pod network yet: qb cluster addon set {name} {addon}");
    prepared.sign(session, &target, &source.mirror).await.map_err(|error| error.remedy(again))
}

/// The add-on that `--cni` names, for the `site` as it will be. Its bundle is sent first, so that no cluster is made whose
/// network cannot be had.
async fn pod_network(
    session: &mut Session<'_>,
    site: &Site,
    wanted: &SetAddon,
    mirror: &MirrorArgs,
) -> Result<(Name, Target, Prepared), CliError> {
    let mut prepared = prepare(session, site, (wanted, None), mirror).await?;
    if session.ctx.globals.plan.is_none() {
        prepared.send(session, mirror).await?;
    }
    let (cluster, new) = (wanted.cluster.clone(), &site.clusters[&wanted.cluster]);
    let target = Target {
        cluster,
        kubernetes: new.version.clone(),
        settings: new.settings.clone(),
        addons: Vec::new(),
    };
    Ok((wanted.addon.clone(), target, prepared))
}
