//! What runs in a cluster and on a node, at length.

use qb_model::Millis;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TroubleView;

/// CPU, memory and pod capacity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CapacityView {
    /// Thousandths of a core.
    pub cpu_milli: u64,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Pods.
    pub pods: u64,
}

/// A cluster's workloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkloadsView {
    /// Version of this document: 1.
    pub v: u8,
    /// When a control plane node read them.
    #[schema(value_type = u64)]
    pub read: Millis,
    /// Whether log lines are included: for operators and owners, at voters and the cluster's control plane nodes. Never
    /// for a pipeline's key or through a relay.
    pub logs: bool,
    /// The namespaces that have pods.
    pub namespaces: Vec<NamespaceView>,
    /// Failures, the most severe first; at most 200.
    pub failures: Vec<FailureView>,
    /// Kubernetes' warnings, the newest first; at most 100.
    pub warnings: Vec<WarningView>,
}

/// The pods of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamespaceView {
    /// Its name.
    pub name: String,
    /// All its pods.
    pub pods: u32,
    /// Those that are ready or have completed.
    pub pods_ready: u32,
    /// How often their containers were restarted.
    pub restarts: u32,
}

/// A failing object, with its last log lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailureView {
    /// What and why.
    pub trouble: TroubleView,
    /// The last lines of the failing container, for the first ten pods.
    pub lines: Vec<String>,
}

/// An event of Kubernetes of type `Warning`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WarningView {
    /// What it is about: `pod shop/cart-x2x`.
    pub about: String,
    /// Its reason: `FailedMount`.
    pub reason: String,
    /// Its message.
    pub message: String,
    /// How often it happened.
    pub count: u32,
    /// When it happened last, as Kubernetes writes it (RFC 3339).
    pub last: String,
}

/// The last lines of a service on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceLogView {
    /// The service: `kubelet`.
    pub service: String,
    /// The lines, oldest first.
    pub lines: Vec<String>,
}
