//! Fills a report from the replicated state and from the reports of the nodes.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use super::{
    FleetPosition, MAX_ALERTS, MAX_NODES, OrderProgress, ReportedAlert, ReportedCluster, ReportedNode,
    ReportedOrder, SiteReport, support,
};
use crate::alerts::{Alert, Rule, Severity};
use crate::basics::ids::{Digest, Millis, Name};
use crate::basics::words::abridged;
use crate::fleet::queue::Progress;
use crate::orders::action::{Action, Label, NEVER_SILENT};
use crate::orders::fields::{self, ObjectId, Values};
use crate::reports::board::{Board, SILENT_MS};
use crate::site::state::{Cluster, SiteState};

/// The longest text about an order, in bytes.
const DETAIL_BYTES: usize = 400;
/// The longest name of a system or version of an agent, in characters. Nodes choose these texts.
const NAME_CHARS: usize = 80;

/// A short digest of the lines of an add-on. It shows drift, and is too short to compare for security.
pub fn manifest_digest(lines: &[String]) -> String {
    Digest(Sha256::digest(lines.join("\n")).into()).short()
}

/// The fields of a setting that can be equal at many sites. Certificates are replaced by their digest.
pub fn setting_values(action: &Action) -> Values {
    let mut values = fields::values(action);
    values.retain(|field, _| !matches!(field.as_str(), "writers" | "senders" | "name"));
    if let Some(certificates) = values.get_mut("trust").filter(|text| !text.is_empty()) {
        *certificates = manifest_digest(&[std::mem::take(certificates)]);
    }
    values
}

fn to_map(labels: &[Label]) -> BTreeMap<String, String> {
    labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect()
}

fn position(state: &SiteState) -> Option<FleetPosition> {
    let membership = state.trust().fleet()?;
    let head = state.fleet_head().unwrap_or(membership.joined);
    let orders = state.fleet_orders().into_iter().map(|order| ReportedOrder {
        seq: order.seq,
        state: match order.progress {
            Progress::Waiting => OrderProgress::Waiting,
            Progress::Running => OrderProgress::Running,
            Progress::Done => OrderProgress::Done,
            Progress::Failed => OrderProgress::Failed,
            Progress::Skipped => OrderProgress::Skipped,
        },
        detail: abridged(&order.detail, DETAIL_BYTES),
    });
    let mut orders: Vec<ReportedOrder> = orders.collect();
    orders.sort_by_key(|order| order.seq);
    Some(FleetPosition {
        id: membership.fleet,
        seq: head.seq,
        head: head.digest,
        people: membership.people.as_ref().map_or(Digest([0; 32]), |people| people.head().digest),
        labels: to_map(&membership.labels),
        orders,
    })
}

fn nodes(state: &SiteState) -> Vec<ReportedNode> {
    let all = state.nodes().values().map(|node| ReportedNode {
        id: node.node,
        name: node.host.clone(),
        voter: state.seats().values().any(|seat| seat.node == node.node),
        probation: node.probation || !node.may_vote,
        cluster: node.phase.cluster().cloned(),
        role: node.phase.role(),
        labels: to_map(&node.labels),
    });
    let mut all: Vec<ReportedNode> = all.collect();
    all.sort_by_key(|node| !node.voter);
    all.truncate(MAX_NODES);
    all
}

fn cluster(state: &SiteState, cluster: &Cluster) -> ReportedCluster {
    ReportedCluster {
        name: cluster.name.clone(),
        driver: cluster.driver.clone(),
        version: cluster.version.clone(),
        upgrading_to: cluster.upgrade.as_ref().filter(|to| to.rolling()).map(|to| to.version.clone()),
        state: cluster.phase.word().to_owned(),
        settings: cluster.settings.clone(),
        end_of_support: None,
        backup: None,
        certificate_expires: None,
        options: state.options(&cluster.name).map(|(set, _)| to_map(&set.options)).unwrap_or_default(),
        addons: BTreeMap::new(),
        bundle: None,
        components: BTreeMap::new(),
    }
}

fn settings(state: &SiteState) -> BTreeMap<String, Values> {
    let mut all = vec![Action::MaintenanceSet(state.maintenance_policy())];
    all.extend(state.backup_schedule().map(Action::BackupSchedule));
    all.extend(state.backup_targets().cloned().map(Action::BackupTargetSet));
    all.extend(state.alert_channels().cloned().map(Action::AlertChannelSet));
    for stored in state.clusters().keys().flat_map(|cluster| state.registries(cluster)) {
        match stored.value {
            crate::action::Standing::Registry(set) if !set.is_empty() && !stored.is_held => {
                all.push(Action::ClusterRegistry(set.clone()));
            }
            _ => {}
        }
    }
    all.extend(state.healing_policy().map(|(policy, _)| Action::HealSet(policy)));
    all.extend(state.drain_policy().map(|(choices, _)| Action::DrainSet(choices)));
    let grants = state.clusters().keys().flat_map(|cluster| state.grants(cluster, state.log_time()));
    all.extend(grants.map(|(grant, _)| Action::ClusterGrant(grant.clone())));
    let groups = state.clusters().keys().flat_map(|cluster| state.groups(cluster));
    all.extend(groups.map(|(group, _)| Action::ClusterGroupSet(group.clone())));
    all.extend(Rule::all().filter_map(|rule| {
        let thresholds = Some(state.thresholds(rule.word())?);
        Some(Action::AlertThreshold { rule: rule.word().parse().ok()?, thresholds })
    }));
    all.iter()
        .filter_map(|action| Some((ObjectId::of(action)?.to_string(), setting_values(action))))
        .collect()
}

fn own_admins(state: &SiteState) -> BTreeMap<Name, Vec<Name>> {
    let (trust, mut own) = (state.trust(), BTreeMap::new());
    let Some(people) = trust.fleet().and_then(|membership| membership.active()) else { return own };
    for (name, admin) in trust.admins().iter().filter(|(name, _)| !trust.is_fleet_admin(name)) {
        let all = people.admins().iter();
        let sharing = all.filter(|(_, person)| admin.keys.keys().any(|key| person.keys.contains_key(key)));
        own.insert(name.clone(), Vec::from_iter(sharing.map(|(id, _)| id.clone())));
    }
    own
}

impl SiteReport {
    /// What the state alone says. Add-ons are left to the agent, since only drivers can read their versions.
    pub fn of_state(state: &SiteState, now: Millis) -> Self {
        Self {
            v: 1,
            site: state.site(),
            at: now,
            epoch: state.epoch(),
            index: state.chain_head().0,
            level: state.feature_level(),
            fleet: position(state),
            node_count: u32::try_from(state.nodes().len()).unwrap_or(u32::MAX),
            nodes_down: 0,
            has_waiting: false,
            nodes: nodes(state),
            agents: BTreeMap::new(),
            systems: BTreeMap::new(),
            systems_end_of_support: BTreeMap::new(),
            clusters: state.clusters().values().map(|one| cluster(state, one)).collect(),
            alerts: Vec::new(),
            publishers: state.trust().publishers().keys().copied().collect(),
            settings: settings(state),
            admins: own_admins(state),
            trusts_portal: state.trust().trusts_portal(),
        }
    }

    /// Adds what the nodes report: versions, backups and certificates. A silent node counts with its last report.
    pub fn add_nodes(&mut self, state: &SiteState, board: &Board) {
        let short = |text: &str| text.chars().take(NAME_CHARS).collect::<String>();
        for node in state.nodes().values() {
            let received = board.get(&node.node);
            self.nodes_down += u32::from(received.is_none_or(|last| self.at.since(last.at) >= SILENT_MS));
            let Some(report) = received.map(|last| &last.report) else { continue };
            let system = short(&report.facts.os);
            if let Some(end) = support::end_of_support(&system) {
                self.systems_end_of_support.insert(system.clone(), end.to_owned());
            }
            *self.systems.entry(system).or_default() += 1;
            *self.agents.entry(short(&report.facts.agent)).or_default() += 1;
            if let Some(upkeep) =
                report.upkeep.as_ref().filter(|own| Some(&own.cluster) == node.phase.cluster())
                && let Some(cluster) = self.clusters.iter_mut().find(|one| one.name == upkeep.cluster)
            {
                cluster.backup = cluster.backup.max(upkeep.backups.iter().map(|backup| backup.taken).max());
                let expires = (!upkeep.certificate.is_empty()).then_some(upkeep.ends);
                let ends = upkeep.authorities.iter().map(|authority| authority.ends).chain(expires);
                cluster.certificate_expires = ends.chain(cluster.certificate_expires).min();
            }
        }
    }

    /// Adds the alerts that fire and are not silenced.
    pub fn add_alerts(&mut self, state: &SiteState, alerts: Vec<Alert>) {
        for Alert { rule, subject, severity, text, since, resolved, .. } in alerts {
            let rule = rule.word();
            let is_silenced =
                state.silences(self.at).any(|(silence, _)| silence.covers(rule, &subject, self.at));
            if resolved.is_some() || is_silenced {
                continue;
            }
            // Whoever stole a key would acknowledge the alert about it.
            let acknowledged =
                !NEVER_SILENT.contains(&rule) && state.acknowledged(rule, &subject, since).is_some();
            let critical = severity == Severity::Critical;
            self.alerts.push(ReportedAlert {
                rule: rule.to_owned(),
                critical,
                subject,
                text,
                since,
                acknowledged,
            });
        }
        self.alerts.sort_by_key(|alert| (!alert.critical, alert.since));
        self.alerts.truncate(MAX_ALERTS);
    }
}
