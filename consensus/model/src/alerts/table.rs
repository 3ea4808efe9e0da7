//! The table of all alerts: code, meaning, thresholds, remedy. Views, the web pages and `docs/alerts.md` are
//! made from it.
//!
//! An alert that compares a measured value with thresholds is a row in `metrics.rs`.
//! Any other one is a variant of [`Rule`] with its entry here, and a reading in `rules.rs`. What it reads of a machine is a
//! field of `NodeReport` (`reports/board/node_report.rs`), which `agent/src/monitor/reports/contents.rs` fills. Then
//! `just generate` writes the page and the pages' table.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::Layer;
use super::backups::{LATE_MS, MISSING_MS};
use super::metrics::Metric;
use crate::basics::limits::DAY_MS;
use crate::basics::words::span;
use crate::orders::standing::Thresholds;
use crate::plan::why::SILENT_MS;
use crate::reports::board::RESTARTS_MS;

/// The alerts that a site raises. Their order is a wire format: append new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rule {
    /// A node that came in sends no reports.
    NodeSilent,
    /// The file system of an agent's state is nearly full.
    DiskNearlyFull,
    /// A member of a cluster that serves is silent, or a unit of it is not well.
    ClusterDegraded,
    /// A step of a node's order fails and is tried again.
    StepFailed,
    /// The site has no leader. Each door raises this itself, since there is no leader to evaluate it.
    SiteLeader,
    /// An agent ends and is started again, and again.
    AgentRestarting,
    /// An upgrade of agents ended at a node that failed.
    AgentUpgradeHalted,
    /// Certificates of a control plane node end within weeks: no renewal has succeeded for long.
    CertificatesExpire,
    /// Two machines have a node's key: a copied disk, or a stolen key.
    NodeQuarantined,
    /// Owners replace the recovery keys, and the old ones stand until then.
    RecoveryKeysChange,
    /// Recovery keys replaced the owners within the last day.
    OwnersReplaced,
    /// The last preflight of a cluster that serves found errors.
    PreflightFails,
    /// A cluster's store was not backed up in time. Release 0.1.0 knows neither this nor what follows.
    BackupLate,
    /// A measured value is at a threshold.
    Measured(Metric),
    /// Owners have not decided about the changes of a compromised key. Release 0.2.0 does not know this.
    KeyCompromised,
    /// An add-on cannot be applied or removed, or went back to its previous version.
    AddonFailed,
}

impl Rule {
    /// All rules.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::FIXED
            .into_iter()
            .chain(Metric::ALL.iter().copied().map(Self::Measured))
            .chain([Self::KeyCompromised, Self::AddonFailed])
    }

    /// Whether its subject is the site, which may have the same name as a node or a cluster.
    pub fn is_about_site(self) -> bool {
        match self {
            Self::Measured(metric) => metric.row().scope == super::metrics::Scope::Site,
            Self::SiteLeader
            | Self::AgentUpgradeHalted
            | Self::RecoveryKeysChange
            | Self::OwnersReplaced
            | Self::KeyCompromised => true,
            _ => false,
        }
    }

    const FIXED: [Self; 13] = [
        Self::NodeSilent,
        Self::DiskNearlyFull,
        Self::ClusterDegraded,
        Self::StepFailed,
        Self::SiteLeader,
        Self::AgentRestarting,
        Self::AgentUpgradeHalted,
        Self::CertificatesExpire,
        Self::NodeQuarantined,
        Self::RecoveryKeysChange,
        Self::OwnersReplaced,
        Self::PreflightFails,
        Self::BackupLate,
    ];

    /// The stable code.
    pub fn word(self) -> &'static str {
        self.entry().code
    }

    /// The layer that it is about.
    pub fn layer(self) -> Layer {
        self.entry().layer
    }

    /// The command that helps with `subject`, as in `on web-1: systemctl status qb-agent`.
    pub fn remedy(self, subject: &str) -> String {
        self.entry().remedy.replace("NAME", subject)
    }
}

/// Percent of a disk in use from which it is nearly full. At 85 % a kubelet deletes images.
pub(super) const DISK: Thresholds = Thresholds { warning: 90, critical: Some(95) };
/// So many thousandths below its threshold, a critical disk is only a warning again.
pub(super) const DISK_CRITICAL_CLEARS: u64 = 20;
/// So many thousandths below its threshold, a disk is well again.
pub(super) const DISK_WARNING_CLEARS: u64 = 50;
/// Restarts of an agent within [`RESTARTS_MS`], not asked for by anybody, that are a crash loop. One may be a
/// kernel that ran out of memory, two an administrator with `kill`.
pub(super) const RESTARTS_BAD: u32 = 3;
/// Milliseconds left of certificates below which they are a warning. Nodes renew them when 90 days are left,
/// so at this point no renewal has succeeded for two months.
pub(super) const CERTIFICATES_WARNING: u64 = 30 * DAY_MS;
/// Milliseconds left of certificates below which they are critical.
pub(super) const CERTIFICATES_CRITICAL: u64 = 7 * DAY_MS;

/// What is known of an alert.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// The stable code.
    pub code: &'static str,
    /// The layer that it is about.
    pub layer: Layer,
    /// When it fires and when it is critical, unless it has thresholds.
    fires: fn() -> String,
    /// Its thresholds unless administrators set others, and what they count.
    pub thresholds: Option<(Thresholds, &'static str)>,
    /// What it means, and what happens if it stays.
    pub means: &'static str,
    /// What to type. `NAME` stands for what the alert is about.
    pub remedy: &'static str,
    /// Milliseconds of bad readings before it fires: a unit that is started again at once is no alert.
    pub hold_ms: u64,
    /// Milliseconds of good readings before it resolves. Where a report can be late this is longer than one
    /// report counts as fresh, so that a single report resolves nothing.
    pub(super) clear_ms: u64,
}

impl Entry {
    /// When it fires and when it is critical, with the thresholds that administrators set, if any.
    pub fn condition(&self, set: Option<Thresholds>) -> String {
        let Some((usual, unit)) = self.thresholds else { return (self.fires)() };
        let Thresholds { warning, critical } = set.unwrap_or(usual);
        let hold = if self.hold_ms == 0 { String::new() } else { format!(", for {}", span(self.hold_ms)) };
        let critical = critical.map(|critical| format!(" Critical from {critical}.")).unwrap_or_default();
        format!("{warning} or more {unit}{hold}.{critical}")
    }
}

const BASE: Entry = Entry {
    code: "",
    thresholds: None,
    layer: Layer::Qb,
    fires: String::new,
    means: "",
    remedy: "",
    hold_ms: 0,
    clear_ms: 0,
};

impl Rule {
    /// The entry of the table.
    pub fn entry(self) -> Entry {
        match self {
            Self::NodeSilent => Entry {
                code: "node-silent",
                layer: Layer::Host,
                fires: || {
                    let after = span(SILENT_MS);
                    format!("No report for {after}. Critical if the node votes or runs a control plane.")
                },
                means: "The machine is off, its agent has stopped, or the network to it is down.",
                remedy: "on NAME: systemctl status qb-agent",
                clear_ms: 3_000,
                ..BASE
            },
            Self::DiskNearlyFull => Entry {
                code: "disk-nearly-full",
                layer: Layer::Host,
                thresholds: Some((DISK, "percent of the disk in use")),
                means: "The file system of the agent's state is nearly full. Kubernetes deletes images from 85 % on and then evicts pods; a full disk costs a voter its vote.",
                remedy: "qb node run-check NAME disks",
                ..BASE
            },
            Self::ClusterDegraded => Entry {
                code: "cluster-degraded",
                layer: Layer::Kubernetes,
                fires: || {
                    "A Kubernetes service on a member is not running; a node's pods cannot reach the cluster's DNS, its API or other nodes; or Kubernetes reports unhealthy nodes, pods, workloads or volumes. Critical if half of the control plane or more is affected or silent; other silent members have only their own alert.".to_owned()
                },
                means: "A part of the cluster is not working.",
                remedy: "qb cluster health NAME",
                hold_ms: 2_000,
                clear_ms: 5_000,
                ..BASE
            },
            Self::StepFailed => Entry {
                code: "step-failed",
                fires: || "A step of the node's order failed.".to_owned(),
                means: "The step is tried again until it succeeds. Nothing was undone.",
                remedy: "qb node show NAME",
                clear_ms: 3_000,
                ..BASE
            },
            Self::SiteLeader => Entry {
                code: "site-leader",
                fires: || {
                    "The node that you are connected to cannot reach a leader. Always critical.".to_owned()
                },
                means: "Too few voters answer to elect a leader. Clusters keep running; nothing can be changed.",
                remedy: "qb site status",
                clear_ms: 3_000,
                ..BASE
            },
            Self::AgentRestarting => Entry {
                code: "agent-restarting",
                fires: || {
                    let within = span(RESTARTS_MS);
                    format!(
                        "The agent restarted unexpectedly {RESTARTS_BAD} times in {within}. Critical if the node votes or runs a control plane."
                    )
                },
                means: "The agent is in a crash loop. Its log shows the cause.",
                remedy: "qb node logs NAME qb-agent",
                clear_ms: 3_000,
                ..BASE
            },
            Self::AgentUpgradeHalted => Entry {
                code: "agent-upgrade-halted",
                fires: || "A node failed with the new agent.".to_owned(),
                means: "The upgrade of all agents stopped at this node. The others keep the version that they run; an owner starts the upgrade again.",
                remedy: "qb agent list",
                ..BASE
            },
            Self::CertificatesExpire => Entry {
                code: "certificates-expire",
                layer: Layer::Kubernetes,
                fires: || {
                    let [warning, critical] =
                        [CERTIFICATES_WARNING, CERTIFICATES_CRITICAL].map(|ms| ms / DAY_MS);
                    format!(
                        "Certificates of a control plane node expire in less than {warning} days. Critical below {critical} days."
                    )
                },
                means: "The node renews its certificates when 90 days are left, but renewal has failed for two months. When they expire, Kubernetes on it stops working.",
                remedy: "qb node logs NAME qb-exec",
                clear_ms: 3_000,
                ..BASE
            },
            Self::NodeQuarantined => Entry {
                code: "node-quarantined",
                fires: || "Two machines use the key of one node. Always critical.".to_owned(),
                means: "A disk was copied, or the key is stolen. No node talks to either machine until one of them has a new key.",
                remedy: "on NAME: qb-agent identity reset, or on the other one; then qb node authorize NAME",
                ..BASE
            },
            Self::RecoveryKeysChange => Entry {
                code: "recovery-keys-change",
                fires: || {
                    "Owners ordered new recovery keys, which become valid 72 h later. Always critical."
                        .to_owned()
                },
                means: "Until then, whoever holds the old recovery keys can replace the owners. If none of your owners ordered this, an owner's key was stolen: replace the owners now.",
                remedy: "qb recovery show",
                ..BASE
            },
            Self::OwnersReplaced => Entry {
                code: "owners-replaced",
                fires: || {
                    "Recovery keys replaced the owners within the last 24 h. Always critical.".to_owned()
                },
                means: "If nobody in your organization did this, the recovery keys were stolen.",
                remedy: "qb admin list",
                ..BASE
            },
            Self::KeyCompromised => KEY_COMPROMISED,
            Self::AddonFailed => ADDON_FAILED,
            Self::PreflightFails => Entry {
                code: "preflight-fails",
                layer: Layer::Kubernetes,
                fires: || "The hourly preflight of a running cluster found an error.".to_owned(),
                means: "A firewall, a switch or a machine changed since the cluster was built. The next restart or upgrade may fail.",
                remedy: "qb preflight NAME",
                ..BASE
            },
            Self::Measured(metric) => {
                let row = metric.row();
                Entry {
                    code: row.code,
                    layer: row.layer,
                    thresholds: Some((row.thresholds, row.unit)),
                    means: row.means,
                    remedy: row.remedy,
                    hold_ms: row.hold_s * 1_000,
                    clear_ms: 5_000,
                    ..BASE
                }
            }
            Self::BackupLate => Entry {
                code: "backup-late",
                layer: Layer::Kubernetes,
                fires: || {
                    let [late, missing] = [LATE_MS, MISSING_MS].map(span);
                    format!("A backup is {late} overdue. Critical after {missing} without one.")
                },
                means: "If the control plane is lost, all changes since the last backup are lost too.",
                remedy: "qb cluster backup NAME",
                ..BASE
            },
        }
    }
}

const ADDON_FAILED: Entry = Entry {
    code: "addon-failed",
    layer: Layer::AddOn,
    fires: || "An add-on has failed for 30 s, or went back to its previous version.".to_owned(),
    means: "The cluster does not run what was ordered. An application that went back stays there until it is set again.",
    remedy: "qb cluster addon list NAME",
    hold_ms: 30_000,
    ..BASE
};

const KEY_COMPROMISED: Entry = Entry {
    code: "key-compromised",
    fires: || {
        "A key was revoked as compromised, and no owner has reviewed its changes. Always critical.".to_owned()
    },
    means: "Administrators, nodes, add-ons and settings that a thief added are still there, and what they removed is still missing.",
    remedy: "qb admin review",
    ..BASE
};

/// Alerts that a relay raises about a site, or about what it hears of it.
pub const OF_RELAYS: [Entry; 6] = [
    Entry {
        code: "site-dark",
        fires: || "The relay has had no connection to the site for 90 s. Always critical.".to_owned(),
        means: "The site's connection is down, or the whole site is off. The relay shows the last known state.",
        remedy: "qb site status",
        ..BASE
    },
    Entry {
        code: "intent-undelivered",
        fires: || {
            "An intent expired at the relay, and the site has not applied it. Critical if it takes rights away.".to_owned()
        },
        means: "The change was not made. The alert ends when the same change is sent through the relay again, or the intent is withdrawn there, or after 7 days. A revocation keeps waiting, and its alert ends when it is applied.",
        remedy: "qb intent list",
        ..BASE
    },
    Entry {
        code: "node-cloned",
        fires: || "Two connections to the relay use the key of one node. Always critical.".to_owned(),
        means: "A disk was copied, or the key is stolen.",
        remedy: "on one of the machines: qb-agent identity reset",
        ..BASE
    },
    Entry {
        code: "split-view",
        fires: || "Nodes signed statements that contradict each other. Always critical.".to_owned(),
        means: "A node is compromised or was restored from an old copy. Compare the answers of several nodes before you sign anything.",
        remedy: "qb site verify",
        ..BASE
    },
    Entry {
        code: "trust-fork",
        fires: || {
            "A gateway sent a trust log that does not extend the verified one. Always critical.".to_owned()
        },
        means: "The gateway is compromised or was restored from an old copy.",
        remedy: "qb site verify",
        ..BASE
    },
    Entry {
        code: "relay-certificate",
        fires: || "The relay's certificate expires soon. Critical once it has expired.".to_owned(),
        means: "Once the certificate has expired, agents and browsers cannot connect to this relay. The site keeps working.",
        remedy: "tell the relay's operator",
        ..BASE
    },
];

/// The alerts that a site raises itself, sorted by code.
fn of_sites() -> Vec<Entry> {
    let mut all: Vec<Entry> = Rule::all().map(Rule::entry).collect();
    all.sort_by_key(|entry| entry.code);
    all
}

/// What the web pages say of each alert, as JSON: its meaning and its remedy by its code.
pub fn texts() -> String {
    let lines: Vec<String> = of_sites()
        .iter()
        .chain(&OF_RELAYS)
        .map(|e| format!("  {:?}: [{:?}, {:?}]", e.code, e.means, e.remedy))
        .collect();
    format!("{{\n{}\n}}\n", lines.join(",\n"))
}

/// The page `docs/alerts.md`.
pub fn page() -> String {
    let mut out = String::from(
        "# Alerts\n\n\
         Made from the table in `consensus/model/src/alerts/table.rs`: `QB_BLESS=1 cargo test -p qb-model alerts`.\n\n\
         `qb alert list` and the web portal show the alerts that are firing and those resolved in the last 24 hours. The \
         agent exports them as the metric `qb_alert_firing`. NAME stands for the node or cluster that an alert is about. \
         [Monitoring](guides/monitoring.md) says how to silence one, or to change its thresholds.\n",
    );
    for (heading, entries) in
        [("Alerts of a site", of_sites()), ("Alerts that a relay raises", OF_RELAYS.to_vec())]
    {
        // Writing to a String cannot fail.
        let _ = write!(out, "\n## {heading}\n");
        for entry in entries {
            let _ = write!(
                out,
                "\n### {}\n{}\n\n{}\n\n```text\n{}\n```\n",
                entry.code,
                entry.condition(None),
                entry.means,
                entry.remedy
            );
        }
    }
    out
}
