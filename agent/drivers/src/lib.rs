//! Drivers: pure functions that turn an order into the steps for one host.
//!
//! ```text
//!   Assignment (signed intent > planner > log)      Observed (this host, its bundle)
//!              |                                              |
//!              +--------------- Driver::compile --------------+
//!                                     |
//!                             Vec<Step>, typed
//!                     +---------------+----------------+
//!                 `--plan` prints them           qb-exec runs them
//! ```
//!
//! | file | what |
//! |---|---|
//! | `lib.rs` | [`Driver`], the table of drivers, the errors |
//! | `step.rs` | [`Step`], [`StepAction`]: the closed set of actions on a host |
//! | `host_step.rs`, `host_step/` | [`host_step::HostAction`]: what is done to the host itself |
//! | `path.rs` | [`RelPath`]: a path that cannot leave the cluster's directory |
//! | `plan.rs` | the full text of a plan, which `--plan=full` prints and golden tests compare |
//! | `config.rs` | files that a driver renders, as types |
//! | `kube/` | the objects of the Kubernetes API, as far as qb reads them |
//! | `kubeadm/` | the driver `kubeadm`: real Kubernetes |
//! | `rehearsal.rs`, `rehearsal/` | the driver `rehearsal`: the life cycle with stand-in processes |
//! | `access.rs` | role bindings inside a cluster, from the site's admins; the names in certificates |
//! | `marks.rs`, `addons.rs`, `records.rs` | labels and taints of nodes, add-ons, and the records of what qb set |
//! | `groups/` | groups of nodes: their labels, taints and settings, and the order in which nodes take them |
//! | `successors.rs` | targets and channels whose machines leave, and what a plan says about them |
//! | `addon_sets/` | add-ons of the catalogue: their releases, options and objects |
//! | `registries/` | mirrors, certificates and logins of registries: their readers, and containerd's files |
//! | `updates/` | updates of the system: reads what apt, dnf and zypper print, and judges what is left |
//! | `catalogue.rs` | releases of Kubernetes, what belongs to each, and where its files are |
//! | `bundle.rs` | the bundle format: manifest, assembly, verification |
//! | `yaml.rs` | the reader of the YAML that people, charts and kubeadm write |
//! | `hash.rs` | SHA-256 for large files |
//! | `agent.rs` | bundles of the agent itself: its two programs, the oldest versions that may be installed |
//! | `content.rs` | what the rehearsal's bundle holds |
//!
//! # Invariants
//! - No IO, no clock, no randomness: the same input gives the same steps on every machine, so that
//!   the leader's plan, `--plan` and the host agree.
//! - A step is a typed action. There is no shell, no argument vector that comes from outside and no
//!   string template: files are serialized from structs, names have passed their model type.
//! - Every path is relative to the cluster's directory on the node.
//! - A driver does not place nodes (planner), check hosts (preflight) or change them (exec).

pub mod access;
pub mod addon_sets;
pub mod addons;
pub mod agent;
pub mod bundle;
pub mod catalogue;
pub mod config;
mod content;
pub mod grants;
pub mod groups;
pub mod hash;
pub mod host_step;
pub mod kube;
pub mod kubeadm;
pub mod marks;
pub mod options;
mod path;
mod plan;
pub mod records;
pub mod registries;
mod rehearsal;
mod step;
pub mod successors;
pub mod updates;
pub mod yaml;

pub use content::build_rehearsal_bundle;
pub use path::{PathError, RelPath};
pub use plan::render;
pub use rehearsal::{API_SERVER_PORT, NODE_TCP_PORT, NODE_UDP_PORT, Rehearsal};
pub use step::{ConfigCheck, FileSpec, SecretFiles, StandIn, Step, StepAction, TlsFiles};

use qb_model::action::NodeRole;
use qb_model::assignment::Assignment;
use qb_model::basics::driver::{KUBEADM, REHEARSAL};
use qb_model::ids::{Digest, Name, Version};
pub use qb_model::preflight::Served;
use qb_model::preflight::{Port, Requirements};
use qb_model::settings::{Settings, Subnet};

/// Why a driver refuses an order. The text ends with what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    /// The driver cannot install this version.
    #[error(
        "driver {driver} cannot install version {version}: it installs {takes}; name one of them in `qb cluster create`"
    )]
    Version {
        /// The driver.
        driver: &'static str,
        /// The requested version.
        version: Version,
        /// The versions that it can install.
        takes: &'static str,
    },
    /// The order is for another driver.
    #[error(
        "driver {driver} cannot carry out an order for driver {wanted}: create the cluster again with a driver of `qb bundle list`"
    )]
    OtherDriver {
        /// The driver that was asked.
        driver: &'static str,
        /// The driver that the order names.
        wanted: Name,
    },
    /// The ordered node or the first node is not among the members.
    #[error(
        "the order for cluster {cluster} does not list {who} among its members: plan the attach again with `qb cluster attach {cluster} -n N --plan`"
    )]
    NotAMember {
        /// The cluster.
        cluster: Name,
        /// The missing node.
        who: String,
    },
    /// A member's address is not an IP address.
    #[error(
        "{host} has the address {address:?}, which is not an IP address: set `address` in its agent's configuration"
    )]
    Address {
        /// The host.
        host: String,
        /// The text that is not an IP address.
        address: String,
    },
    /// The role does not have that stage.
    #[error(
        "{host} cannot {stage}: {why}; plan the attach again with `qb cluster attach {cluster} -n N --plan`"
    )]
    Stage {
        /// The node.
        host: String,
        /// The stage.
        stage: &'static str,
        /// Why the node cannot run this stage.
        why: &'static str,
        /// The cluster.
        cluster: Name,
    },
    /// The available bundle is for another driver, version or architecture.
    #[error("the bundle is {have}, but the order needs {want}: upload that one with `qb bundle push`")]
    Bundle {
        /// What its manifest says.
        have: String,
        /// What the order needs.
        want: String,
    },
    /// The bundle lacks a program that this version needs.
    #[error(
        "the bundle lacks {program}, which control plane nodes of {driver} {version} need: put the program into the bundle's folder, then `qb bundle build` and `qb bundle push` again"
    )]
    Lacks {
        /// The driver.
        driver: &'static str,
        /// Its version.
        version: Version,
        /// Path of the program in the tree.
        program: &'static str,
    },
    /// The cluster would begin with a backup that does not fit it.
    #[error(
        "{host} was given a backup of {cluster} {have}, and the cluster is created as {want}: delete it, then create it as in the backup: `{command}`"
    )]
    Adopted {
        /// The node.
        host: String,
        /// The cluster.
        cluster: Name,
        /// The version and networks of the backup.
        have: String,
        /// Those of the order.
        want: String,
        /// The command that creates the cluster as it was.
        command: String,
    },
    /// A path of a step is not allowed.
    #[error("the driver made a path that is not allowed: {0}")]
    Path(#[from] PathError),
    /// A file could not be rendered.
    #[error("{file} cannot be rendered: {reason}; please report this as a bug")]
    Render {
        /// The file.
        file: String,
        /// Why.
        reason: String,
    },
}

/// What a driver knows besides the order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observed {
    /// The host's architecture, `x86_64` or `aarch64`; empty if it is not known yet, as in `--plan`.
    pub arch: String,
    /// The verified manifest of the bundle; none if the bundle is not on this host yet.
    pub bundle: Option<bundle::Manifest>,
    /// Whether the host is itself a container. It then shares parts of the kernel with other containers.
    pub nested: bool,
    /// SHA-256 of the snapshot to restore, from the signed intent.
    pub backup: Option<Digest>,
    /// The backup with which root of this host wants the cluster to begin; none for an empty one.
    pub adopted: Option<Adopted>,
    /// Who made the cluster, as the host's own disk says.
    pub origin: kubeadm::adoption::Origin,
    /// Whether the cluster came from a backup with keys of its own for Secrets: see [`options::inherited`].
    pub inherits_keys: bool,
}

/// An opened backup on this host, with which its cluster begins again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adopted {
    /// SHA-256 of the snapshot.
    pub snapshot: Digest,
    /// The version of Kubernetes that ran.
    pub version: Version,
    /// The network of the pods.
    pub pods: Subnet,
    /// The network of the Services, if it is known.
    pub services: Option<Subnet>,
}

impl Adopted {
    /// The command that creates the cluster as it was.
    pub fn create_command(&self, cluster: &Name) -> String {
        let usual = Settings::default();
        let mut command = format!("qb cluster create {cluster} --driver kubeadm --version {}", self.version);
        if self.pods != usual.pods {
            command.push_str(&format!(" --pods {}", self.pods));
        }
        if let Some(services) = self.services.filter(|services| *services != usual.services) {
            command.push_str(&format!(" --services {services}"));
        }
        command
    }
}

/// Compiles orders into steps for one Kubernetes distribution.
pub trait Driver: Send + Sync {
    /// Its name in intents.
    fn name(&self) -> &'static str;

    /// A warning that is shown with every cluster of this driver; none for real Kubernetes.
    fn label(&self) -> Option<&'static str>;

    /// What answers a probe on a port of a role, if the node already serves its cluster.
    fn served(&self, port: &Port) -> Served;

    /// What a role needs of a host.
    fn requirements(&self, role: NodeRole) -> Requirements;

    /// Whether it can install a version.
    ///
    /// # Errors
    /// [`DriverError::Version`] with what it takes.
    fn supports(&self, version: &Version) -> Result<(), DriverError>;

    /// The steps that carry out an order, in sequence.
    ///
    /// # Errors
    /// A [`DriverError`] if this driver or host cannot carry out the order.
    fn compile(&self, order: &Assignment, observed: &Observed) -> Result<Vec<Step>, DriverError>;

    /// The first steps of an order to upgrade: those that change nothing that runs, so that a node can take them before its
    /// turn. Repeating them then takes no time.
    ///
    /// # Errors
    /// Like [`Driver::compile`].
    fn ahead(&self, _order: &Assignment, _observed: &Observed) -> Result<Vec<Step>, DriverError> {
        Ok(Vec::new())
    }

    /// The action that undoes a failed order; none for stages that are retried until they succeed.
    ///
    /// # Errors
    /// Like [`Driver::compile`].
    fn rollback(&self, order: &Assignment) -> Result<Option<host_step::HostAction>, DriverError>;
}

/// Checks that the available bundle, if there is one, fits the order and the host.
fn check_bundle(order: &Assignment, observed: &Observed) -> Result<(), DriverError> {
    let Some(have) = &observed.bundle else {
        return Ok(());
    };
    let fits = have.driver == order.driver
        && have.version == order.version
        && (observed.arch.is_empty() || have.runs_on(&observed.arch));
    if fits {
        return Ok(());
    }
    Err(DriverError::Bundle {
        have: format!("{} {} for {}", have.driver, have.version, have.arch),
        want: format!("{} {} for {}", order.driver, order.version, observed.arch),
    })
}

/// The driver of that name.
pub fn driver(name: &Name) -> Option<&'static dyn Driver> {
    match name.as_str() {
        KUBEADM => Some(&kubeadm::Kubeadm),
        REHEARSAL => Some(&Rehearsal),
        _ => None,
    }
}

/// The names of all drivers, sorted.
pub fn names() -> &'static [&'static str] {
    &[KUBEADM, REHEARSAL]
}
