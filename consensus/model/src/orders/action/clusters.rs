//! Orders that create, delete and release clusters, and attach and detach their nodes.

use crate::orders::registry::prelude::*;
use crate::orders::settings;

orders! {
    /// Creates an empty cluster.
    "cluster.create" => ClusterCreate {
        /// Its name.
        cluster: Name,
        /// The driver: `rehearsal` or `kubeadm`.
        driver: Name,
        /// The version of the driver's software.
        version: Version,
        /// Digest of the signed manifest of the bundle to install from.
        bundle: Digest,
        /// Networks and endpoints that differ from the defaults; driver `kubeadm` only. Absent for none.
        #[serde(skip_serializing_if = "Option::is_none")]
        settings: Option<ChosenSettings>,
    }
    rights: OPERATOR.browser().automation().cited(),
    example: {"bundle": example_digest(9), "cluster": "blue", "driver": "rehearsal", "version": "1.2.3"},
    sentence: |_| creation(cluster, driver, version, settings.as_ref()),
    validate: settings::check(driver, settings.as_ref()),
    apply: |site, intent| site.create_cluster(cluster, driver, (version, *bundle), settings.as_ref(), intent.cites),

    /// Attaches pool nodes to a cluster.
    "cluster.attach" => ClusterAttach {
        /// The cluster.
        cluster: Name,
        /// Which nodes.
        placement: Placement,
        /// Codes of preflight errors to ignore.
        #[serde(skip_serializing_if = "Option::is_none")]
        ignore: Option<Vec<String>> = set(1, IGNORED),
    }
    rights: OPERATOR.browser().automation().long_running(),
    disrupts: [Operation::Join],
    example: {"cluster": "blue", "placement": {"auto": {"control_plane": 0, "count": 3}}},
    sentence: |names| format!("attach {} to {cluster}{}", placement.text(names), ignoring(ignore.as_deref())),
    validate: check_codes(ignore.as_deref()),
    apply: |site, intent| site.attach(cluster, placement, intent.cites),

    /// Takes nodes out of a cluster, back to the pool.
    "cluster.detach" => ClusterDetach {
        /// The cluster.
        cluster: Name,
        /// The nodes.
        nodes: Vec<NodeId> = set(1, ACTION_NODES),
    }
    rights: OPERATOR.browser().urgent().long_running(),
    disrupts: [Operation::Detach],
    example: {"cluster": "blue", "nodes": [example_key(101)]},
    sentence: |names| format!("detach {} from {cluster}", names.hosts(nodes)),
    apply: |site, intent| site.detach_nodes(cluster, nodes, intent),

    /// Deletes a cluster; its nodes return to the pool.
    "cluster.delete" => ClusterDelete {
        /// The cluster.
        cluster: Name,
    }
    rights: OWNERS.urgent().long_running(),
    example: {"cluster": "blue"},
    sentence: "delete cluster {cluster} and everything that runs on it",
    apply: |site, intent| site.delete(cluster, intent.cites),

    /// Hands a cluster back as plain kubeadm. It keeps running without qb; its machines return to the pool.
    "cluster.release" => ClusterRelease {
        /// The cluster.
        cluster: Name,
    }
    rights: OWNERS.long_running().since(3),
    example: {"cluster": "blue"},
    sentence: "release cluster {cluster}: it keeps running as plain kubeadm, and is no longer managed by qb",
    apply: |site, intent| site.hand_back(cluster, intent.cites),
}

payload! {
    /// What a node does in a cluster.
    #[serde(rename_all = "kebab-case")]
    pub enum NodeRole {
        /// Runs the API server and etcd.
        ControlPlane,
        /// Runs workloads.
        Worker,
    }

    /// A node placed by name.
    pub struct PlacedNode {
        /// The node.
        node: NodeId,
        /// Its role.
        role: NodeRole,
    }
}

/// Which nodes an attach takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Placement {
    /// The leader chooses `count` pool nodes and their roles; `control_plane` is how many control
    /// plane nodes the cluster has afterwards: 0 means that qb chooses 1, 3 or 5.
    Auto {
        /// Nodes to take, 1 to 400.
        count: u16,
        /// Control plane nodes wanted in all: 0 (automatic), 1, 3 or 5.
        control_plane: u8,
    },
    /// Exactly these nodes in exactly these roles, sorted by node.
    Explicit {
        /// The nodes, 1 to 400.
        nodes: Vec<PlacedNode>,
    },
    /// Exactly these nodes (sorted); qb chooses the roles.
    Named {
        /// The nodes, 1 to 400.
        nodes: Vec<NodeId>,
        /// Control plane nodes wanted in all: 0 (automatic), 1, 3 or 5.
        control_plane: u8,
    },
}

impl Field for Placement {
    fn shape(_: Bounds) -> Shape {
        let planes = || ("control_plane", u8::shape(range(0, 5)));
        let auto = variant("auto", [("count", u16::shape(range(1, ACTION_NODES))), planes()]);
        let explicit = variant("explicit", [("nodes", Vec::<PlacedNode>::shape(set(1, ACTION_NODES)))]);
        let named = variant("named", [("nodes", Vec::<NodeId>::shape(set(1, ACTION_NODES))), planes()]);
        Shape::Enum("Placement", vec![auto, explicit, named])
    }

    fn check_bounds(&self, _: &'static str, _: Bounds) -> Result<(), ValueError> {
        let (name, nodes, planes): (_, &dyn Field, _) = match self {
            Self::Auto { count, control_plane } => ("count", count, *control_plane),
            Self::Explicit { nodes } => ("nodes", nodes, 0),
            Self::Named { nodes, control_plane } => ("nodes", nodes, *control_plane),
        };
        nodes.check_bounds(name, set(1, ACTION_NODES))?;
        let rule = format!("is {planes}, allowed are 0, 1, 3 and 5");
        ensure(matches!(planes, 0 | 1 | 3 | 5), "control_plane", rule)
    }

    fn text(&self, names: Names<'_>) -> String {
        match self {
            Self::Auto { count, .. } => format!("{} that the site chooses", counted((*count).into(), "node")),
            Self::Named { nodes, .. } => names.hosts(nodes),
            Self::Explicit { nodes } => with_roles(&names.hosts(nodes.iter().map(|n| &n.node)), nodes),
        }
    }
}

fn creation(cluster: &Name, driver: &Name, version: &Version, settings: Option<&ChosenSettings>) -> String {
    let settings = settings.map(|chosen| format!(", {chosen}")).unwrap_or_default();
    format!("create cluster {cluster} ({driver} {version}){settings}")
}

/// Names of placed nodes with their roles.
fn with_roles(names: &str, nodes: &[PlacedNode]) -> String {
    match nodes.iter().filter(|n| n.role == NodeRole::ControlPlane).count() {
        0 => format!("{names} as worker{}", plural(nodes.len())),
        all if all == nodes.len() => format!("{names} as control plane"),
        some => format!("{names} ({some} as control plane)"),
    }
}

/// Errors of preflight that do not stop an order.
pub(super) fn ignoring(codes: Option<&[String]>) -> String {
    codes.map(|codes| format!(", ignoring preflight's {}", codes.join(", "))).unwrap_or_default()
}

/// Checks only the form of the codes, since agents of different versions know different ones.
pub(super) fn check_codes(codes: Option<&[String]>) -> Result<(), ValueError> {
    let is_code = |code: &String| {
        (1..=CODE_BYTES).contains(&code.len())
            && code.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'-')
    };
    let rule = "may only hold codes of preflight findings, such as HOST-CORES";
    ensure(codes.unwrap_or_default().iter().all(is_code), "ignore", rule)
}
