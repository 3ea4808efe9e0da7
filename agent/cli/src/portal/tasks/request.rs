//! What the page may ask `qb` to do, and the command line of each request.
//!
//! Values are typed. Each is joined to its flag with `=` or cannot begin with a hyphen, so none can become a flag.
//! No request names a file: the page uploads one, and names it by its number.

use std::net::IpAddr;

use qb_drivers::options::OPTIONS;
use qb_model::settings::Subnet;
use qb_model::{Digest, Name, NodeId, PublicKey, SiteId, Version};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::line::Line;
use super::operation::Operation;
use crate::door::RelayUrl;

/// A change, which the user confirms at the terminal.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Task {
    CreateSite(NewSite),
    NewFleet(Box<NewFleet>),
    /// The terminal asks for the invitation, so that this secret never passes through the page.
    JoinOrg {
        site: SiteId,
    },
    /// Registers a site at the relay in its charter.
    Register {
        site: SiteId,
        org: Name,
    },
    /// The first authorization founds the site.
    Authorize {
        site: SiteId,
        nodes: Vec<NodeId>,
    },
    CreateCluster {
        site: SiteId,
        cluster: NewCluster,
    },
    /// `expect` is the digest of the plan that the page has shown.
    StartRollout {
        fleet: Digest,
        rollout: Box<Rollout>,
        expect: Digest,
    },
    Control {
        fleet: Digest,
        order: u64,
        verb: Control,
    },
    /// Changes nothing. It is a task because the terminal may have to ask for a passphrase.
    Plan(Box<Operation>),
    Run(Box<Operation>),
    /// The terminal asks for the passphrase.
    BackUp {
        site: SiteId,
    },
    /// `vendor` is the number of an upload.
    BuildPackage {
        site: SiteId,
        vendor: u64,
    },
}

/// A read, which needs no confirmation.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Query {
    /// The default id and the possible keys of a new site's owner.
    Founder {},
    /// What this computer has stored about a site.
    Setup {
        site: SiteId,
    },
    /// Whether the relay in a site's charter knows the site.
    Registration {
        site: SiteId,
    },
    InstallLine {
        site: SiteId,
    },
    /// The doors and keys that a recovery or a restore can use.
    Choices {
        site: SiteId,
    },
    /// What this computer remembers of a chart. `inputs` is the fingerprint in the add-on's order.
    Chart {
        inputs: String,
    },
    /// The releases of Kubernetes in this program's catalogue.
    Releases {},
    /// The changes of a fleet that need more signatures.
    Waiting {
        fleet: Digest,
    },
    Bundles {
        fleet: Digest,
    },
    Channels {
        fleet: Digest,
    },
    PlanRollout {
        fleet: Digest,
        rollout: Box<Rollout>,
    },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewSite {
    pub(super) name: Name,
    pub(super) admin: Name,
    pub(super) person: Option<String>,
    /// A key of this computer; by default a new one.
    pub(super) key: Option<Name>,
    /// Machines that listen on the default ports.
    pub(super) seeds: Vec<IpAddr>,
    pub(super) relay: Option<NewRelay>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewFleet {
    pub(super) relay: NewRelay,
    /// A key of this computer; by default the one that the command chooses.
    pub(super) key: Option<Name>,
    pub(super) fleet: Source,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Source {
    Create { name: Name, org: Name, admin: Name },
    Add { id: Digest },
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRelay {
    pub(super) url: RelayUrl,
    pub(super) key: PublicKey,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewCluster {
    name: Name,
    driver: Name,
    pods: Option<Subnet>,
    services: Option<Subnet>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rollout {
    change: Change,
    /// A label selector, or null for all sites. It is required, so that an omission cannot select them all.
    #[serde(deserialize_with = "Option::deserialize")]
    sites: Option<String>,
    waves: String,
    canaries: Vec<Name>,
    soak: String,
    health_timeout: String,
    max_failures: u32,
    ignore_windows: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum Change {
    Kubernetes {
        cluster: Name,
        version: Version,
        bundle: Digest,
    },
    Agents {
        bundle: Digest,
    },
    System {
        security: bool,
    },
    /// Without a value, the option is reset.
    Option {
        cluster: Name,
        #[serde(deserialize_with = "option_name")]
        name: String,
        value: Option<String>,
    },
}

fn option_name<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let name = String::deserialize(from)?;
    let is_known = OPTIONS.iter().any(|option| option.name == name);
    is_known.then_some(name).ok_or_else(|| D::Error::custom("clusters have no option of this name"))
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Control {
    Pause {},
    Resume { max_failures: Option<u32> },
    Withdraw {},
}

impl NewCluster {
    pub(super) fn line(&self) -> Line {
        let line = Line::of("cluster create").with(&self.name).flag("driver", [&self.driver]);
        line.flag("pods", self.pods).flag("services", self.services)
    }
}

impl Rollout {
    pub(super) fn line(&self) -> Line {
        // The page has its bundles from the relay. Unlike a whole digest, an id is refused for an unknown publisher.
        let change = match &self.change {
            Change::Kubernetes { cluster, version, bundle } => Line::of("cluster upgrade")
                .with(cluster)
                .flag("version", [version])
                .flag("bundle", [bundle.short()]),
            Change::Agents { bundle } => Line::of("agent upgrade").with(bundle.short()),
            Change::System { security } => Line::of("node update --all").switch("security", *security),
            Change::Option { cluster, name, value } => {
                let setting =
                    value.as_ref().map_or_else(|| format!("{name}-"), |value| format!("{name}={value}"));
                Line::of("cluster set").with(cluster).with(setting)
            }
        };
        change
            .flag("sites", &self.sites)
            .switch("all-sites", self.sites.is_none())
            .flag("waves", [&self.waves])
            .flag("canary", &self.canaries)
            .flag("soak", [&self.soak])
            .flag("health-timeout", [&self.health_timeout])
            .flag("max-failures", [self.max_failures])
            .switch("ignore-windows", self.ignore_windows)
    }
}

impl Control {
    pub(super) fn line(self, order: u64) -> Line {
        match self {
            Self::Pause {} => Line::of("fleet order pause").with(order),
            Self::Resume { max_failures } => {
                Line::of("fleet order resume").with(order).flag("max-failures", max_failures)
            }
            Self::Withdraw {} => Line::of("fleet order withdraw").with(order),
        }
    }
}
