//! The operations that disrupt a machine, and what each one takes away.

use serde::{Deserialize, Serialize};

/// A part of a machine that an operation makes unavailable for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Component {
    /// The agent, and with it the machine's vote.
    Agent,
    /// The container runtime. Containers outlive its restart.
    Runtime,
    /// The kubelet. Before Kubernetes 1.35, its restart makes pods unready.
    Kubelet,
    /// The API server, on a control plane node.
    ApiServer,
    /// The etcd member, on a control plane node.
    Etcd,
    /// The pods of workloads.
    Pods,
    /// The whole machine.
    Machine,
}

impl Component {
    /// The word in tables and in the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Runtime => "runtime",
            Self::Kubelet => "kubelet",
            Self::ApiServer => "api-server",
            Self::Etcd => "etcd",
            Self::Pods => "pods",
            Self::Machine => "machine",
        }
    }
}

macro_rules! operations {
    ($($(#[$doc:meta])+ $variant:ident $word:literal $noun:literal [$($component:ident),+];)+) => {
        /// Work that disrupts one machine. The order of the variants is a format: a new one is appended, and needs a new
        /// feature level.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Operation { $($(#[$doc])+ $variant,)+ }

        impl Operation {
            /// Every operation.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The word in tables and in the API.
            pub fn word(self) -> &'static str {
                match self { $(Self::$variant => $word,)+ }
            }

            /// Its name in a sentence, as in "the reboot of h1".
            pub fn noun(self) -> &'static str {
                match self { $(Self::$variant => $noun,)+ }
            }

            /// What it may take away, as far as the machine has it.
            pub fn takes(self) -> &'static [Component] {
                match self { $(Self::$variant => &[$(Component::$component),+],)+ }
            }
        }
    };
}

operations! {
    /// Pods are evicted, and the node stays cordoned.
    Drain "drain" "drain" [Pods];
    /// The machine is drained and restarted.
    Reboot "reboot" "reboot" [Agent, Runtime, Kubelet, ApiServer, Etcd, Pods, Machine];
    /// System packages are installed, which may restart any service, and then the machine.
    Update "update" "system update" [Agent, Runtime, Kubelet, ApiServer, Etcd, Pods, Machine];
    /// Kubernetes is upgraded.
    Upgrade "upgrade" "upgrade" [Runtime, Kubelet, ApiServer, Etcd, Pods];
    /// The agent and the executor are upgraded.
    AgentUpgrade "agent-upgrade" "agent upgrade" [Agent];
    /// A control plane node joins. Its etcd member counts for the majority before it answers.
    Join "join" "join" [Etcd];
    /// The node is drained and removed from its cluster.
    Detach "detach" "detach" [Runtime, Kubelet, ApiServer, Etcd, Pods];
    /// The cluster's options are applied.
    Options "options" "options change" [Runtime, Kubelet, ApiServer];
    /// The settings of node groups are applied.
    Groups "groups" "group settings change" [Runtime, Kubelet];
    /// Registry logins or the proxy are applied.
    Registries "registries" "registry change" [Runtime];
    /// A step of a rotation of certificate authorities.
    Rotation "rotation" "certificate rotation" [Kubelet, ApiServer, Etcd];
    /// A control plane node renews its certificates.
    Renewal "renewal" "certificate renewal" [ApiServer, Etcd];
    /// etcd is restored from a backup.
    Restore "restore" "restore" [Kubelet, ApiServer, Etcd];
    /// The machine is switched off.
    PowerOff "power-off" "power-off" [Agent, Runtime, Kubelet, ApiServer, Etcd, Pods, Machine];
    /// A damaged etcd member is replaced from the others.
    EtcdReplacement "etcd-replacement" "etcd member replacement" [Etcd];
}

impl Operation {
    /// Whether it waits for the scheduler. The others must work when little else does, and are only counted.
    pub fn needs_permit(self) -> bool {
        !matches!(self, Self::Renewal | Self::Restore | Self::PowerOff)
    }

    /// Whether windows and consent apply to it.
    pub fn is_maintenance(self) -> bool {
        matches!(self, Self::Drain | Self::Reboot | Self::Update)
    }
}
