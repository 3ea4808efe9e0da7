//! `qb cluster`.

pub mod addon;
pub mod adopt;
pub mod attach;
pub mod backup;
pub mod create;
pub mod detach;
pub mod endpoint;
pub mod follow;
pub(super) mod grant;
pub mod group;
pub mod health;
pub mod health_volumes;
pub mod kubeconfig;
pub mod label;
pub mod list;
pub(super) mod options;
pub mod proxy;
pub mod recover;
pub mod registry;
pub mod replace_etcd;
pub mod rotate;
pub mod show;
pub mod upgrade;
pub(super) mod whole;
pub mod workloads;

use qb_model::Name;
use qb_model::action::Action;
use qb_orders::Request;

use crate::args::drain::DrainArgs;
use crate::args::filter::FilterArgs;
use crate::cmd::backup::volumes::{MoveArgs, detach_and_move};
use crate::cmd::work::{Source, Work, one_site_only};
use crate::cmd::{checked, one_site};
use crate::context::Ctx;
use crate::error::CliError;

use addon::AddonCommand;
use attach::AttachArgs;
use backup::RestoreArgs;
use create::CreateArgs;
use detach::detach;
use group::GroupCommand;
use kubeconfig::KubeconfigArgs;
use label::LabelArgs;
use list::list;
use proxy::ProxyArgs;
use registry::RegistryCommand;
use show::show_one;
use upgrade::UpgradeArgs;

/// The verbs of `qb cluster`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb cluster create clus100
  qb cluster attach clus100 -n 3
  qb cluster show clus100 --watch")]
pub enum ClusterCommand {
    /// Create an empty cluster; nodes are attached to it afterwards
    Create(CreateArgs),
    /// Take over a running kubeadm cluster, at first only to watch it and back it up
    Adopt(adopt::AdoptArgs),
    /// Let qb upgrade and maintain the nodes of an adopted cluster
    Manage(adopt::ManageArgs),
    /// List the clusters
    #[command(after_help = "Examples:
  qb cluster list
  qb cluster list --where state:ready --sort -workers
  qb cluster list -o name")]
    List(FilterArgs),
    /// Show a cluster: its nodes, its progress, and what it waits for
    #[command(after_help = "Examples:
  qb cluster show clus100
  qb cluster show clus100 --watch
  qb cluster show clus100 -o json")]
    Show {
        /// The cluster
        cluster: Name,
    },
    /// Check a cluster's health and list its problems, the most severe first
    #[command(after_help = "Examples:
  qb cluster health prod
  qb cluster health prod -o json
  qb cluster health prod --watch

Exit codes: 0 healthy, 1 unhealthy, 4 unknown, 5 being built, restored or deleted.")]
    Health {
        /// The cluster
        cluster: Name,
    },
    /// Show failing workloads with their last log lines, pods by namespace, and warning events
    #[command(after_help = "Examples:
  qb cluster workloads prod
  qb cluster workloads prod --watch
  qb cluster workloads prod -o json")]
    Workloads {
        /// The cluster
        cluster: Name,
    },
    /// Attach nodes of the pool to a cluster, and wait until it is ready
    Attach(AttachArgs),
    /// Take nodes out of a cluster; they return to the pool
    #[command(after_help = "Examples:
  qb cluster detach clus100 lyon-r1-02 lyon-r2-02 --plan
  qb cluster detach clus100 lyon-r1-02 --delete-emptydir-data
  qb cluster detach clus100 lyon-r1-02 --move-volumes-to lyon-r2-02 --with spare

Local volumes stay behind unless you move them. A move needs `qb backup volumes enable`. After an
interruption, run the same command again.")]
    Detach {
        /// The cluster
        cluster: Name,
        /// The nodes; - reads their names from stdin
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
        /// Choices for the drains.
        #[command(flatten)]
        drain: DrainArgs,
        /// Where its local volumes go.
        #[command(flatten)]
        volumes: MoveArgs,
    },
    /// Upgrade a cluster to a newer version of Kubernetes
    Upgrade(UpgradeArgs),
    /// Stop the upgrade of a cluster: no further node is upgraded
    #[command(after_help = "Examples:
  qb cluster halt clus100 --plan
  qb cluster halt clus100
  qb cluster halt clus100 --yes")]
    Halt {
        /// The cluster
        cluster: Name,
    },
    /// Back up a cluster's data (etcd) now; backups are also taken automatically
    #[command(after_help = "Examples:
  qb cluster backup clus100
  qb cluster backup clus100 -o json
  qb cluster backup clus100 --no-wait

Every control plane node stores its own backup, readable by root only, since it holds all secrets of
the cluster. `qb cluster show CLUSTER` lists the backups.")]
    Backup {
        /// The cluster
        cluster: Name,
    },
    /// Restore a cluster's data from a backup; later changes are lost
    Restore(RestoreArgs),
    /// Replace a node's damaged etcd member from the healthy ones; its pods keep running
    ReplaceEtcd(replace_etcd::ReplaceEtcdArgs),
    /// Continue a cluster, and its site, after most of its control plane is lost
    Recover(recover::RecoverArgs),
    /// Replace a cluster's certificate authorities and its key for service accounts, while it keeps running
    RotateCa(rotate::RotateArgs),
    /// Set or remove labels of a node in Kubernetes
    #[command(after_help = "Examples:
  qb cluster label clus100 lyon-r1-02 disk=ssd gpu-
  qb cluster label clus100 lyon-r1-02 topology.kubernetes.io/zone=r1
  qb cluster label clus100 lyon-r1-02 disk- --plan

KEY=VALUE sets a label, KEY- removes it. Pods select nodes by these labels. They are set again if
somebody changes them in Kubernetes, and all other labels are left alone. Keys of kubernetes.io and
k8s.io are refused, except topology.kubernetes.io/zone and region, and those that no node can give
itself: node-restriction.kubernetes.io/NAME. Only for clusters of driver kubeadm. Labels that the
site itself uses, such as zone, are set with `qb node label`.")]
    Label(LabelArgs),
    /// Set or remove taints of a node in Kubernetes
    #[command(after_help = "Examples:
  qb cluster taint clus100 lyon-r1-02 gpu=a100:NoSchedule
  qb cluster taint clus100 lyon-r1-02 gpu- maintenance:NoExecute
  qb cluster taint clus100 lyon-r1-02 gpu:NoSchedule-

Effects are NoSchedule, PreferNoSchedule and NoExecute, which also evicts running pods. KEY- removes
all taints with that key, KEY:EFFECT- one of them. Taints that were not set with this command stay
as they are.")]
    Taint(LabelArgs),
    /// Manage add-ons: ingress, load balancer, storage and more from the catalogue, or manifests of your own
    #[command(subcommand)]
    Addon(AddonCommand),
    /// List a cluster's options: audit log, encryption of Secrets, pod security and more
    #[command(after_help = "Examples:
  qb cluster options prod
  qb cluster options prod --watch
  qb cluster options prod -o json")]
    Options {
        /// The cluster
        cluster: Name,
    },
    /// Change options of a running cluster; its control plane nodes restart one at a time
    Set(options::SetArgs),
    /// Manage the registries that nodes pull images from: mirrors, certificate authorities and logins
    #[command(subcommand)]
    Registry(RegistryCommand),
    /// Manage the names and addresses at which your load balancer serves the API
    #[command(subcommand)]
    Endpoint(endpoint::EndpointCommand),
    /// Manage groups of nodes: labels, taints, kubelet settings and the runtime, by a selector over machines
    #[command(subcommand)]
    Group(GroupCommand),
    /// Give a person or a group a role in a cluster or in one of its namespaces
    Grant(grant::GrantArgs),
    /// Revoke a role that `qb cluster grant` gave
    #[command(after_help = "Examples:
  qb cluster ungrant prod eve --namespace shop
  qb cluster ungrant prod --group shop --namespace shop
  qb cluster ungrant prod eve --plan")]
    Ungrant(grant::GranteeArgs),
    /// Hand a cluster back as plain kubeadm: it keeps running, and qb stops managing it
    #[command(after_help = "Examples:
  qb cluster release prod --plan
  qb cluster release prod
  qb cluster release prod --confirm prod")]
    Release {
        /// The cluster
        cluster: Name,
    },
    /// Delete a cluster; its nodes return to the pool
    #[command(after_help = "Examples:
  qb cluster delete clus100 --plan
  qb cluster delete clus100
  qb cluster delete clus100 --confirm clus100")]
    Delete {
        /// The cluster
        cluster: Name,
    },
    /// Write a kubeconfig for a cluster, to stdout or to -o FILE
    Kubeconfig(KubeconfigArgs),
    /// Print a client certificate that is valid for an hour; kubectl calls this
    #[command(after_help = "Examples:
  qb cluster credential clus100
  qb cluster credential clus100 --key ana
  qb cluster credential clus100 --site lyon

The output contains the certificate's private key. The key is created on this computer and cached in
a file that only you can read, until five minutes before the certificate expires.")]
    Credential {
        /// The cluster
        cluster: Name,
    },
    /// Forward a port of this computer to a cluster's API server, until Ctrl-C
    Proxy(ProxyArgs),
}

impl ClusterCommand {
    /// Whether the verb takes `--watch`.
    pub fn watches(&self) -> bool {
        matches!(
            self,
            Self::List(_)
                | Self::Show { .. }
                | Self::Health { .. }
                | Self::Workloads { .. }
                | Self::Options { .. }
                | Self::Group(GroupCommand::List { .. })
                | Self::Endpoint(endpoint::EndpointCommand::List { .. })
                | Self::Registry(RegistryCommand::List { .. })
                | Self::Addon(AddonCommand::List { .. })
        )
    }

    /// Whether it changes the site.
    pub fn changes(&self) -> bool {
        !self.watches()
            && !matches!(
                self,
                Self::Addon(AddonCommand::Catalogue { .. })
                    | Self::Group(GroupCommand::Settings)
                    | Self::Kubeconfig(_)
                    | Self::Credential { .. }
                    | Self::Proxy(_)
            )
    }

    /// What a verb asks for that works for one site and for many. Its bundle is in [`Self::source`].
    pub(super) fn request(&self, ctx: &Ctx) -> Result<Work, CliError> {
        Ok(match self {
            Self::Create(args) => Request::CreateCluster(args.request()?).into(),
            Self::Attach(args) => Request::Attach(args.request()?).into(),
            Self::Upgrade(args) => Request::UpgradeCluster(args.request()).into(),
            Self::Halt { cluster } => Request::StopUpgrade(Some(cluster.clone())).into(),
            Self::Set(args) => args.request()?.into(),
            Self::Backup { cluster } => Action::ClusterBackup { cluster: cluster.clone() }.into(),
            Self::RotateCa(args) => args.action().into(),
            Self::Manage(args) if args.nodes.is_empty() => args.action(&[])?.into(),
            Self::Release { cluster } => Action::ClusterRelease { cluster: cluster.clone() }.into(),
            Self::Delete { cluster } => Action::ClusterDelete { cluster: cluster.clone() }.into(),
            Self::Grant(args) => args.action()?.into(),
            Self::Ungrant(args) => args.removal()?.into(),
            Self::Group(GroupCommand::Set(args)) => Action::ClusterGroupSet(group::group(args)?).into(),
            Self::Group(GroupCommand::Remove { cluster, name }) => {
                Action::ClusterGroupRemove { cluster: cluster.clone(), name: name.clone() }.into()
            }
            Self::Registry(verb) => Work::Registries(registry::wanted::of_command(ctx, verb)?),
            Self::Addon(AddonCommand::Set(args)) if args.is_of_catalogue() => {
                Request::SetAddon(args.request()?).into()
            }
            Self::Addon(AddonCommand::Upgrade { cluster, addons, .. }) => {
                Request::UpgradeAddons { cluster: cluster.clone(), addons: addons.clone() }.into()
            }
            Self::Addon(AddonCommand::Remove { cluster, addon, delete }) => {
                let removal = Action::ClusterAddonRemove { cluster: cluster.clone(), addon: addon.clone() };
                removal.with_deletion(delete.clone()).into()
            }
            _ => return Err(one_site_only()),
        })
    }

    /// Where its software comes from; none if it installs nothing.
    pub(super) fn source(&self) -> Option<Source> {
        let (bundle, mirror) = match self {
            Self::Create(CreateArgs { bundle, mirror, .. })
            | Self::Upgrade(UpgradeArgs { bundle, mirror, .. }) => (bundle, mirror),
            Self::Addon(AddonCommand::Set(args)) => (&args.bundle, &args.mirror),
            Self::Addon(AddonCommand::Upgrade { mirror, .. }) => (&None, mirror),
            _ => return None,
        };
        Some(Source { bundle: bundle.clone(), mirror: mirror.clone() })
    }
}

/// Runs the command.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: ClusterCommand) -> Result<(), CliError> {
    // These verbs connect by themselves, if at all.
    match &verb {
        ClusterCommand::Kubeconfig(args) => return kubeconfig::run(ctx, args).await,
        ClusterCommand::Credential { cluster } => return kubeconfig::print_credential(ctx, cluster).await,
        ClusterCommand::Addon(AddonCommand::Catalogue { addon, catalogue }) => {
            return addon::catalogue::run(ctx, addon.as_ref(), catalogue.as_deref());
        }
        ClusterCommand::Group(GroupCommand::Settings) => return group::settings(ctx),
        ClusterCommand::Proxy(args) => return proxy::run(ctx, args).await,
        _ => {}
    }
    let mut session = ctx.session().await?;
    let result = match verb {
        ClusterCommand::Adopt(args) => Box::pin(adopt::adopt(&mut session, args)).await,
        ClusterCommand::Manage(args) => {
            let action = args.action(&checked::nodes(&session).await?)?;
            Box::pin(whole::run(&mut session, &args.cluster, action)).await
        }
        ClusterCommand::List(rows) => list(&mut session, &rows).await,
        ClusterCommand::Show { cluster } => show_one(&mut session, &cluster).await,
        ClusterCommand::Workloads { cluster } => workloads::run(&mut session, &cluster).await,
        ClusterCommand::Health { cluster } => health::health(&mut session, &cluster).await,
        ClusterCommand::Attach(args) => attach::run(&mut session, args.request()?, args.auto).await,
        ClusterCommand::Detach { cluster, nodes, drain, volumes } => match &volumes.move_volumes_to {
            Some(to) => {
                let (nodes, flags) = (crate::prompt::names_or_stdin(nodes)?, (&volumes, drain.choices()));
                Box::pin(detach_and_move(&mut session, &cluster, (&nodes, to), flags)).await
            }
            None => detach(&mut session, &cluster, nodes, drain.choices()).await,
        },
        ClusterCommand::Restore(args) => backup::restore(&mut session, &args).await,
        ClusterCommand::ReplaceEtcd(args) => Box::pin(replace_etcd::run(&mut session, &args)).await,
        ClusterCommand::Recover(args) => Box::pin(recover::run(&mut session, &args)).await,
        ClusterCommand::Label(args) => label::run(&mut session, &args, false).await,
        ClusterCommand::Taint(args) => label::run(&mut session, &args, true).await,
        ClusterCommand::Addon(AddonCommand::List { cluster }) => addon::list(&mut session, &cluster).await,
        ClusterCommand::Addon(AddonCommand::Set(args)) if !args.is_of_catalogue() => {
            Box::pin(addon::application::command::run(&mut session, &args)).await
        }
        ClusterCommand::Options { cluster } => options::list(&mut session, &cluster).await,
        ClusterCommand::Registry(RegistryCommand::List { cluster }) => {
            registry::list::run(&mut session, &cluster).await
        }
        ClusterCommand::Endpoint(verb) => Box::pin(endpoint::run(&mut session, &verb)).await,
        ClusterCommand::Group(GroupCommand::List { cluster }) => group::list(&mut session, &cluster).await,
        other => {
            let work = other.request(ctx)?;
            if let (ClusterCommand::Registry(RegistryCommand::Remove(args)), Work::Registries(parts)) =
                (&other, &work)
            {
                registry::sign::check_exists(&session, args, parts).await?;
            }
            one_site::carry_out(work, &mut session, &other.source().unwrap_or_default()).await
        }
    };
    match result {
        Err(error) => Err(session.qualify(error).await),
        done => done,
    }
}
