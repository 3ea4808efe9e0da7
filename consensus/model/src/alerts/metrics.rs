//! The table of alerts that compare a measured value with thresholds.
//!
//! A new one is a row here, and a call of [`Metric::at`] where it is measured: `agent/exec/src/machine/facts/vitals.rs` for the
//! machine, `agent/exec/src/kubernetes/watch` for Kubernetes. Then `just generate` writes the page and the pages' table.

use serde::{Deserialize, Serialize};

use super::Layer::{self, Host, Kubernetes, Qb};
use crate::orders::standing::Thresholds;
use crate::reports::board::Measure;
use Scope::{Cluster, Node, Site};

/// What one alert is about. Where several nodes measure it, the worst value counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Node,
    Cluster,
    Site,
}

/// A row of the table.
pub(super) struct Row {
    pub(super) code: &'static str,
    pub(super) layer: Layer,
    pub(super) scope: Scope,
    pub(super) thresholds: Thresholds,
    /// Seconds for which the value must stay at a threshold before the alert fires.
    pub(super) hold_s: u64,
    /// What the value counts.
    pub(super) unit: &'static str,
    /// The sentence after the subject, with `VALUE` and `DETAIL`.
    pub(super) text: &'static str,
    pub(super) means: &'static str,
    pub(super) remedy: &'static str,
}

macro_rules! table {
    ($($name:ident $code:literal, $layer:ident, $scope:ident, from $warning:literal, critical $critical:expr, hold $hold:literal,
        $unit:literal, $text:literal, $means:literal, $remedy:literal;)*) => {
        /// What is measured. The order is a wire format: append new ones.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Metric {
            $(#[doc = $unit] $name,)*
        }

        impl Metric {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            pub(super) fn row(self) -> &'static Row {
                match self {
                    $(Self::$name => &Row {
                        code: $code, layer: $layer, scope: $scope, hold_s: $hold,
                        thresholds: Thresholds { warning: $warning, critical: $critical },
                        unit: $unit, text: $text, means: $means, remedy: $remedy,
                    },)*
                }
            }
        }
    };
}

table! {
    VolumeUsed "volume-nearly-full", Host, Node, from 90, critical Some(95), hold 0,
        "percent of a file system in use",
        "has a disk that is VALUE % full: DETAIL",
        "A file system that Kubernetes uses, other than the agent's, is nearly full. Kubernetes deletes images and then evicts pods. Free space on it, or enlarge it.",
        "qb node run-check NAME disks";
    DiskSoon "disk-fills-up", Host, Node, from 100, critical None, hold 600,
        "percent of the disk that will be in use in four hours",
        "has a disk that is filling up: DETAIL",
        "The agent's disk is at least 80 % full, and will soon be full at the last hour's rate of growth.",
        "qb node run-check NAME disks";
    InodesUsed "inodes-nearly-used", Host, Node, from 90, critical Some(95), hold 0,
        "percent of a file system's inodes in use",
        "uses VALUE % of the inodes of DETAIL",
        "Without free inodes no file can be created, even if space is free. Kubernetes evicts pods from 95 % on.",
        "qb node run-check NAME disks";
    ReadOnly "disk-read-only", Host, Node, from 1, critical Some(1), hold 0,
        "file systems that are read-only",
        "cannot write to DETAIL: its file system is read-only",
        "The kernel makes a file system read-only after errors of its disk.",
        "qb node run-check NAME kernel-log";
    SyncTime "disk-slow", Host, Node, from 100, critical Some(1_000), hold 60,
        "milliseconds that a sync of qb's log takes, as a median",
        "has a slow disk: fsync of the site's log takes VALUE ms",
        "The disk is busy or failing. Orders take longer, and a leader transfers leadership to another voter.",
        "qb node run-check NAME kernel-log";
    KernelErrors "kernel-errors", Host, Node, from 1, critical None, hold 0,
        "errors in the kernel log within an hour",
        "has errors in its kernel log (VALUE in an hour): DETAIL",
        "The kernel of a cluster's node reports failing hardware, a damaged file system, a task that hangs or a bug of its own.",
        "qb node run-check NAME kernel-log";
    MemoryUsed "memory-low", Host, Node, from 95, critical None, hold 120,
        "percent of the memory in use",
        "uses VALUE % of its memory",
        "Soon Kubernetes evicts pods, or the kernel kills processes.",
        "qb node run-check NAME processes";
    OomKills "out-of-memory", Host, Node, from 1, critical None, hold 0,
        "out-of-memory kills within 15 min",
        "had out-of-memory kills: VALUE in 15 min",
        "The machine ran out of memory, or a container reached its limit.",
        "qb node run-check NAME kernel-log";
    Conntrack "conntrack-nearly-full", Host, Node, from 75, critical Some(95), hold 0,
        "percent of the conntrack table in use",
        "uses VALUE % of its conntrack table",
        "When the table is full, the kernel drops new connections.",
        "on NAME: sysctl net.netfilter.nf_conntrack_count net.netfilter.nf_conntrack_max";
    ClockOffset "clock-off", Host, Node, from 2, critical Some(300), hold 30,
        "seconds between the machine's clock and those of the voters",
        "has a clock that is DETAIL",
        "Certificates and tokens may be rejected as expired or not yet valid. If the command fails, install chrony. If it changes nothing, name a time server that the machine reaches with `qb node set-ntp`.",
        "on NAME: timedatectl set-ntp true";
    FailedUnits "unit-failed", Host, Node, from 1, critical None, hold 60,
        "failed systemd services and mounts",
        "has failed units: DETAIL",
        "A systemd unit that is not part of Kubernetes or qb has failed. `qb node logs NODE UNIT` shows why. Correct that and restart the unit, or dismiss it with `systemctl reset-failed UNIT`.",
        "qb node run-check NAME services";
    NetworkErrors "network-errors", Host, Node, from 1, critical None, hold 120,
        "percent of a network card's packets with errors",
        "has errors in VALUE % of the packets of DETAIL",
        "A cable, a card or the port of a switch is damaged or set up wrongly.",
        "qb node run-check NAME links";
    StoreUsed "store-nearly-full", Kubernetes, Cluster, from 80, critical Some(95), hold 0,
        "percent of etcd's quota in use",
        "uses VALUE % of etcd's quota: DETAIL",
        "At its quota etcd refuses writes. The command lists the most numerous kinds of objects: delete those that pile up. qb then reclaims the space within six days if most of the file is unused, and at once when etcd is full.",
        "qb kubectl NAME -- get --raw /metrics | grep -E '_object(s|_counts)[{]' | sort -gk2 | tail";
    StoreSyncTime "store-slow", Kubernetes, Node, from 100, critical Some(500), hold 120,
        "milliseconds that a sync of etcd's log takes on average",
        "has a slow disk: fsync of etcd's log takes VALUE ms",
        "The disk is too slow for etcd: requests to the API wait, and etcd loses its leader.",
        "qb node run-check NAME kernel-log";
    StoreElections "store-elections", Kubernetes, Cluster, from 5, critical None, hold 60,
        "changes of etcd's leader within 15 min",
        "has frequent etcd leader changes: VALUE in 15 min",
        "Disks, processors or the network of the control plane nodes are too slow. Each election interrupts the API.",
        "qb preflight NAME";
    KubeletCertificate "kubelet-certificate-ends", Kubernetes, Node, from 95, critical Some(99), hold 0,
        "percent of the certificate's lifetime elapsed",
        "has a kubelet certificate that expires in DETAIL",
        "A kubelet renews its certificate before 90 % of its lifetime has elapsed, and this one could not. Its log shows why. Correct that, and the kubelet tries again by itself.",
        "qb node logs NAME kubelet --since 1h";
    VotersMissing "voters-too-few", Qb, Site, from 1, critical None, hold 900,
        "missing voters, where three are needed",
        "DETAIL",
        "The site accepts no orders if one voter is lost. Nodes that were admitted by a token or from a browser cannot vote until an owner authorizes them.",
        "qb site status";
    RelaysUnlinked "relay-unreachable", Qb, Site, from 1, critical None, hold 300,
        "relays that no node can reach",
        "cannot reach the relay at DETAIL",
        "The site keeps working, but cannot be seen or managed through that relay.",
        "qb relay list";
    BundleMissing "bundle-missing", Qb, Cluster, from 1, critical None, hold 600,
        "bundles that no node has",
        "needs the bundle of DETAIL, which no node has",
        "No machine can join the cluster.",
        "qb bundle push FILE";
    KnockAge "knock-unanswered", Qb, Site, from 24, critical None, hold 0,
        "hours for which a machine has waited for authorization",
        "has not authorized DETAIL, which has been waiting for VALUE h",
        "Somebody installed the site's package on a machine, and nobody authorized it.",
        "qb node list --where state:waiting";
    BackupFailed "backup-failed", Kubernetes, Cluster, from 1, critical None, hold 120,
        "backups that cannot be taken, read back or copied",
        "has a backup that failed: DETAIL",
        "The cluster's latest changes are not backed up. qb keeps retrying.",
        "qb backup list NAME";
    TargetFailed "backup-target-fails", Qb, Site, from 1, critical None, hold 120,
        "targets that backups cannot be copied to",
        "cannot copy backups to DETAIL",
        "If the whole site is lost, so is everything since the last copy. qb keeps retrying.",
        "qb backup target list";
    ChannelFailed "alert-channel-fails", Qb, Site, from 1, critical None, hold 120,
        "channels that alerts cannot be sent to",
        "cannot send alerts to DETAIL",
        "Nobody is notified through that channel. qb keeps retrying, and other channels get this alert.",
        "qb alert channel list";
    PoliciesStale "network-policies-stale", Kubernetes, Node, from 1, critical None, hold 300, "clusters whose network policies the node cannot update",
        "cannot update the cluster's network policies: DETAIL",
        "The rules that the node set last stay in force. Changed policies are not enforced there, and new pods may have no network.",
        "qb node logs NAME";
    MaintenanceStuck "maintenance-stuck", Qb, Node, from 1, critical None, hold 0, "orders for maintenance that failed on the node, or are stuck at one step for half an hour",
        "is stuck in maintenance: DETAIL",
        "Maintenance of the remaining nodes does not start, and this node may stay cordoned.",
        "qb node maintenance";
    OptionsStale "options-not-applied", Kubernetes, Node, from 1, critical None, hold 600, "clusters whose options the node cannot apply",
        "cannot apply the cluster's options: DETAIL",
        "The node runs with the options that it had before. qb keeps retrying.",
        "qb node logs NAME";
    UpgradeHalted "cluster-upgrade-halted", Kubernetes, Cluster, from 1, critical None, hold 0, "upgrades of Kubernetes that failed on a node",
        "has a halted upgrade to DETAIL",
        "That node was rolled back, and no further node is upgraded. Correct the cause on the node, or detach it, and then order the same upgrade again.",
        "qb cluster show NAME";
    StrayManifests "stray-manifest", Kubernetes, Node, from 1, critical None, hold 0, "extra files that define a pod of the control plane",
        "has a stray static pod manifest: DETAIL",
        "The kubelet reads every file in its manifests folder whose name does not begin with a dot. Until the file is moved elsewhere, options for that pod are not applied, and upgrades and restores stop at this node.",
        "on NAME: ls -l /etc/kubernetes/manifests";
    SettingNotApplied "setting-not-applied", Host, Node, from 1, critical None, hold 0, "settings that the node cannot apply",
        "cannot apply a setting: DETAIL",
        "The node retries every minute.",
        "qb node logs NAME qb-host-settings";
    OptionsUnsigned "options-not-signed", Kubernetes, Node, from 1, critical None, hold 300, "clusters with options that nobody signed in this site",
        "has a cluster with unsigned options: DETAIL",
        "etcd has options that were not signed in this site, as after a backup was adopted. They are not applied, but encrypted Secrets stay encrypted. Set the ones that you want, and encrypt-secrets to on or off.",
        "qb cluster list";
    SsoKeysStale "sso-keys-stale", Qb, Site, from 1, critical None, hold 60, "failures to refresh the keys of the identity provider",
        "has trouble refreshing the keys for single sign-on: DETAIL",
        "Unless a majority of the named machines succeeds, logins fail once the provider signs with a new key, and a key that it withdrew stays valid. Administrators with keys of their own are not affected. While the site has keys, an unreachable provider counts only after 30 min.",
        "qb sso show";
    AuthorityEnds "certificate-authority-expires", Kubernetes, Cluster, from 1, critical Some(275), hold 0, "days elapsed of the last year of a certificate authority",
        "has a certificate authority that DETAIL",
        "When the authority of the cluster or of etcd expires, the API stops working; with that of the front proxy, aggregated APIs such as metrics do. Renewals, upgrades and backups all keep an authority. Replace it before it expires, since that needs a working API.",
        "qb cluster rotate-ca NAME --plan";
    GroupNotApplied "group-not-applied", Kubernetes, Node, from 1, critical None, hold 300, "clusters in which the node cannot apply its groups' settings",
        "cannot apply the settings of its groups: DETAIL",
        "The node runs with the settings that it had before, and other nodes do not apply the same ones. A node that has just joined takes no pods. Correct the group or the machine; `qb cluster group list` shows all nodes.",
        "qb node logs NAME";
    RegistriesStale "registries-not-applied", Kubernetes, Node, from 1, critical None, hold 300, "clusters whose registries the node cannot apply",
        "cannot apply the cluster's registries: DETAIL",
        "The node pulls images with the mirrors or logins that it had before, and a new node does not join. qb keeps retrying.",
        "qb cluster registry list CLUSTER";
    FencingUnavailable "fencing-unavailable", Kubernetes, Node, from 1, critical None, hold 60, "clusters in which the node cannot be fenced",
        "has trouble with fencing: DETAIL",
        "The option fencing is on. If this machine is lost, its pods with the label qb.io/fence=on may stay there until you run `qb node declare-off`.",
        "qb node logs NAME qb-fence";
    KeyExpires "key-expires", Qb, Site, from 1, critical Some(28), hold 0, "days elapsed of the last 30 of a pipeline's key",
        "needs a new key for a pipeline: the key of DETAIL",
        "The last key of an administrator is of class `automation` and expires, so its pipeline will fail. Add a new one with `qb admin add-key`, or remove the administrator. The alert ends a week after the key has expired.",
        "qb admin list";
    TrustLogUsed "trust-log-nearly-full", Qb, Site, from 80, critical Some(95), hold 0, "percent of the trust log in use",
        "has used VALUE % of the room in its trust log for DETAIL",
        "A full log takes no new administrators, keys or policies. An owner makes room by compacting it, which changes nobody's rights. That needs 0.4 on all agents and relays; from then on, the keys of an identity provider take no more room either.",
        "qb admin compact";
    VoterHistoryUsed "voter-history-nearly-full", Qb, Site, from 80, critical Some(95), hold 0, "percent of the 512 changes of voters that a proof can hold",
        "has used VALUE % of the changes of voters that its proofs can hold",
        "Beyond the limit the site cannot be verified or backed up. The site shortens this history by itself once all its machines are online with qb 0.4 or later. If the alert stays then, start the count again: stop the agents of all voters but the leader, run `qb site recover --force`, and start them again. Clusters keep running. In a fleet, sign unfinished orders again afterwards.",
        "qb site status";
    ProofsFail "proofs-failing", Qb, Site, from 1, critical None, hold 600, "failures to have the voters sign the site's state",
        "cannot prove its state: DETAIL",
        "Backups of the site and verification through a relay need the voters' signatures. Start the voters that are named. If former voters cannot sign any more, start a new chain of voters as for `voter-history-nearly-full`.",
        "qb site verify";
    AuditArchiveUsed "audit-archive-nearly-full", Qb, Node, from 80, critical None, hold 0, "percent of the audit archive's size limit in use",
        "has used VALUE % of the DETAIL for its audit archive",
        "At the limit the machine deletes its oldest audit records. Raise `audit_archive_mib` in its agent's configuration. If a backup target keeps the old records instead, silence this alert.",
        "qb backup target list";
    AuditArchiveFails "audit-archive-fails", Qb, Node, from 1, critical None, hold 120, "failures to write the audit archive",
        "cannot archive the audit log: DETAIL",
        "Records that the site drops from its state meanwhile are lost, unless another voter archives them. qb keeps retrying.",
        "qb node run-check NAME disks";
    SiteUsed "site-nearly-full", Qb, Site, from 80, critical Some(95), hold 0, "percent of the site's room in use",
        "has used VALUE % of its room for DETAIL",
        "A full site still takes removals, upgrades and backups, but nothing that adds to it. Remove add-ons, clusters and nodes that are not needed. A site admits 20,000 nodes in its life: let further machines into another site.",
        "qb cluster list";
    DoorCertificate "door-certificate-expires", Qb, Node, from 90, critical Some(98), hold 0, "percent of the lifetime of `api_certificate` elapsed",
        "has a certificate for browsers that DETAIL",
        "Once it has expired, browsers refuse the portal under the name `api_name`. `qb` and the site keep working. Replace the files `api_certificate` and `api_key`: the agent uses the new ones at once.",
        "on NAME: grep api_ /etc/qb/agent.toml";
    LevelRises "feature-level-rises", Qb, Site, from 50, critical None, hold 0, "percent of the history at which the site rises to feature level 4",
        "has VALUE % of the history at which it rises to feature level 4 by itself",
        "The site then drops archived audit records and old keys of its identity provider from its state. Afterwards no node can return to 0.3, and `qb` 0.3 signs nothing for the site. Upgrade the relay and every `qb`, also in pipelines.",
        "qb site status";
    VolumesNotBackedUp "volumes-not-backed-up", Kubernetes, Node, from 1, critical None, hold 300, "problems with the backups of volumes",
        "cannot back up all volumes: DETAIL",
        "If the machine is lost, so is what changed in these volumes since their last backup. qb keeps retrying. To leave a claim out, annotate it with `backup.qb.io/exclude=true`.",
        "qb backup volumes list";
}

impl Metric {
    /// A measured value.
    pub fn at(self, value: u64, detail: impl Into<String>) -> Measure {
        let value = u32::try_from(value).unwrap_or(u32::MAX);
        Measure { rule: self.row().code.to_owned(), value, detail: detail.into() }
    }

    /// A measured part of a whole, in percent; none if the whole is 0.
    pub fn percent(self, part: u64, whole: u64, detail: impl Into<String>) -> Option<Measure> {
        Some(self.at(part.saturating_mul(100).checked_div(whole)?, detail))
    }

    /// What a measure is of; none if a later release made it.
    pub fn of(measure: &Measure) -> Option<Self> {
        Self::ALL.iter().copied().find(|metric| metric.row().code == measure.rule)
    }

    /// The sentence about a measure, without its subject.
    pub fn text(self, measure: &Measure) -> String {
        self.row().text.replace("VALUE", &measure.value.to_string()).replace("DETAIL", &measure.detail)
    }
}
