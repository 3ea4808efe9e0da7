//! Findings about the bundle and the whole site, sorted by code.

use super::{BASE, CONTROL, Code, WARN};

pub(super) const BUNDLE: &[Code] = &[Code {
    code: "BUNDLE-OLDER",
    title: "The bundle has older components",
    means: "The bundle of an upgrade has an older containerd, runc or CNI plugins than the cluster. If Kubernetes stays the same, it may also mean that the two bundles cannot be compared.",
    matters: "The nodes would lose the fixes in between. Below feature level 4 this is only a warning.",
    remedy: "Halt the upgrade, and build the bundle again with a current catalogue: `qb bundle build`.",
    ..BASE
}];

pub(super) const SITE: &[Code] = &[
    Code {
        code: "SITE-AGENTS",
        title: "Agent versions differ",
        means: "The nodes run agents of different versions, and no upgrade is under way.",
        matters: "Features of the newer version cannot be used.",
        remedy: "Upgrade the agents: `qb agent list` shows who has which version.",
        ..WARN
    },
    Code {
        code: "SITE-RELAY",
        title: "A relay is unreachable",
        means: "No node is connected to one of the site's relays.",
        matters: "The cluster works. It cannot be managed from outside.",
        remedy: "Allow at least one node to reach the relay over HTTPS; `journalctl -u qb-agent` on a node shows what blocks it.",
        ..WARN
    },
    Code {
        code: "SITE-ZONES",
        title: "The control plane is in one zone",
        means: "All control plane nodes are in one zone, although the site has nodes in other zones.",
        matters: "When that zone fails, the whole cluster does.",
        remedy: "Let qb choose the roles, or choose control plane nodes in several zones.",
        applies: CONTROL,
        ..WARN
    },
];
