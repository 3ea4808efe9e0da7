//! Finds the fault behind a member's unhealthy units, and the command that repairs it.
//!
//! A command that deletes data is named only when no other fault explains the symptom, and restarts have not helped.

use super::machine::check_agent;
use super::readings::UNHEALTHY;
use super::restarts::downtime_ms;
use crate::basics::ids::Millis;
use crate::orders::action::{self, Action, EtcdMember};
use crate::plan::waiting::WaitingOn;
use crate::plan::{etcd, removal, text};
use crate::reports::board::{
    AddressFault, BLOCKING_RULES, Board, Fault, PathFault, ReplacementState, STORE, STORE_DAMAGED, Unit,
    is_service,
};
use crate::site::state::{Cluster, NodeRecord, SiteState, UpgradePhase, is_control_plane};

/// Agents that support this feature level follow a change of address, whatever the level of their site.
const ADDRESS_CHANGE_LEVEL: u32 = 4;
/// Milliseconds after which a silent etcd member with damaged data gets its remedy. No restart helps it, but the remedy
/// depends on the other members and on the API servers, whose probes take this long to fail.
const DAMAGED_MS: u64 = 30_000;

impl Fault {
    /// Milliseconds within which qb, systemd or Kubernetes repair it, if they can.
    fn repair_ms(self) -> u64 {
        match self {
            Self::AddressLost | Self::ServiceDown | Self::HostSettings | Self::EtcdAlarm => 0,
            Self::ServiceFailing | Self::PodNetwork => 60_000,
            Self::AddressChange => 180_000,
            // The kubelet kills a static pod after eight probes of 15 s and a grace period of 30 s. Then it has to start.
            Self::EtcdDown | Self::ApiServerDown | Self::KubeletCertificate => 240_000,
        }
    }
}

/// A cluster at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Diagnosis<'a> {
    pub(crate) state: &'a SiteState,
    pub(crate) board: &'a Board,
    pub(crate) cluster: &'a Cluster,
    pub(crate) now: Millis,
}

impl Diagnosis<'_> {
    /// What a member with these unhealthy units waits for; none if there are none.
    pub(super) fn of(self, node: &NodeRecord, units: &[&Unit]) -> Option<WaitingOn> {
        let Self { state, board, cluster, now } = self;
        let unit = *units.iter().min_by_key(|unit| Fault::of(unit))?;
        let host = node.host.as_str();
        let since =
            unit.since.or_else(|| board.get(&node.node).map(|received| received.at)).unwrap_or_default();
        let waits = WaitingOn::itself(UNHEALTHY, host, text::unhealthy(&unit.name, &unit.state), since);
        if Fault::of(unit) >= Fault::EtcdDown
            && let Some(step) = self.replacement(node, ReplacementState::Working)
        {
            return Some(WaitingOn { text: text::member_replacing(step), ..waits });
        }
        if !self.has_lasted(node, unit) {
            return Some(waits);
        }
        let run =
            |command: String| WaitingOn::person(UNHEALTHY, host, &waits.text, since, ("operator", command));
        let logs = |of: &str| run(format!("qb node logs {host} {of}"));
        let quorum = || removal::quorum(state, board, cluster, now);
        // An older executor reports its lost address as a fault of the host's settings, and keeps its routes to old addresses.
        if matches!(Fault::of(unit), Fault::AddressChange | Fault::HostSettings | Fault::PodNetwork)
            && let Some(old) = self.too_old_to_follow(unit)
        {
            let upgrade = run(format!("qb agent upgrade BUNDLE --first {}", old.host));
            return Some(WaitingOn { text: text::too_old_for_address(&waits.text, &old.host), ..upgrade });
        }
        Some(match Fault::of(unit) {
            Fault::AddressLost => match &unit.address {
                Some(AddressFault::Lost(Some(lost))) if lost.is_safe() => {
                    run(format!("ip address add {lost}")).on_machine(host)
                }
                // The unit's state names the address, and what to change before a reboot.
                Some(AddressFault::Overlap) => run("systemctl reboot".to_owned()).on_machine(host),
                _ => run("ip address add ADDRESS/PREFIX dev DEVICE".to_owned()).on_machine(host),
            },
            Fault::ServiceDown => {
                let down = units.iter().filter(|unit| Fault::of(unit) == Fault::ServiceDown);
                let names = Vec::from_iter(down.map(|unit| unit.name.as_str()));
                run(format!("systemctl restart {}", names.join(" "))).on_machine(host)
            }
            Fault::ServiceFailing if is_service(&unit.name) => logs(&unit.name),
            Fault::AddressChange
            | Fault::ServiceFailing
            | Fault::KubeletCertificate
            | Fault::HostSettings => logs("qb-exec"),
            Fault::PodNetwork => match PathFault::of(&unit.state) {
                Some(fault) => run(fault.remedy(&cluster.name)),
                None => run(BLOCKING_RULES.to_owned()).on_machine(host),
            },
            // Every member reports the alarm. A detach would not disarm it.
            Fault::EtcdAlarm => {
                let mut damaged = state.members(&cluster.name).filter(|member| self.is_damaged(member));
                match damaged.find(|member| self.can_replace() && self.can_replace_in_place(member)) {
                    Some(member) => WaitingOn {
                        text: text::member_damaged(&waits.text, &member.host),
                        ..run(self.replacing_command(member))
                    },
                    None => logs(STORE),
                }
            }
            Fault::EtcdDown | Fault::ApiServerDown if !quorum().holds() => self.without_quorum(waits.clone()),
            Fault::ApiServerDown => logs("kube-apiserver"),
            Fault::EtcdDown if !self.can_replace() => logs(STORE),
            Fault::EtcdDown => WaitingOn {
                text: match self.replacement(node, ReplacementState::Failed) {
                    Some(why) => text::member_not_replaced(&waits.text, why),
                    None if self.is_damaged(node) => text::member_damaged(&waits.text, host),
                    None => text::member_lost(&waits.text, host),
                },
                ..run(self.replacing_command(node))
            },
        })
    }

    /// What a node says about the replacement of its etcd member, if that is in this state.
    fn replacement(&self, node: &NodeRecord, state: ReplacementState) -> Option<&str> {
        let progress = self.board.get(&node.node)?.report.upkeep.as_ref()?.replacement.as_ref()?;
        (progress.state == state).then_some(progress.text.as_str())
    }

    /// Whether a node has found the data of its etcd member damaged.
    fn is_damaged(self, node: &NodeRecord) -> bool {
        let received = self.board.present(&node.node, self.now);
        received.is_some_and(|received| received.report.units.iter().any(|unit| unit.name == STORE_DAMAGED))
    }

    /// Whether the site would accept `qb cluster replace-etcd` for a node.
    fn can_replace_in_place(self, node: &NodeRecord) -> bool {
        let Self { state, board, cluster, now } = self;
        let member = EtcdMember { cluster: cluster.name.clone(), node: node.node };
        let (level, _) = action::level(&Action::ClusterEtcdReplace(member.clone()));
        let is_known = state.feature_level() >= level || state.below_level(board, level).is_empty();
        is_known && etcd::check(state, board, &member, now).is_ok()
    }

    /// Replaces the member in place if the site would accept that, and otherwise the whole node.
    fn replacing_command(self, node: &NodeRecord) -> String {
        let (name, host) = (&self.cluster.name, &node.host);
        if self.can_replace_in_place(node) {
            format!("qb cluster replace-etcd {name} {host}")
        } else {
            format!("qb cluster detach {name} {host} && qb cluster attach {name} --control-plane {host}")
        }
    }

    /// A member whose agent cannot follow a change of address, if `unit` is one or a member has moved since its last order.
    fn too_old_to_follow(&self, unit: &Unit) -> Option<&NodeRecord> {
        let members = || self.state.members(&self.cluster.name);
        let has_moved = |node: &NodeRecord| {
            let mut ordered = node.assignment.iter().flat_map(|order| &order.members);
            ordered.any(|member| member.node == node.node && Some(&member.address) != node.address.as_ref())
        };
        let is_old = |node: &&NodeRecord| {
            self.board.get(&node.node).is_some_and(|received| received.report.level < ADDRESS_CHANGE_LEVEL)
        };
        members().find(is_old).filter(|_| Fault::of(unit) == Fault::AddressChange || members().any(has_moved))
    }

    /// Whether a unit has been unhealthy for longer than its repair or a planned restart takes.
    fn has_lasted(self, node: &NodeRecord, unit: &Unit) -> bool {
        let Self { state, board, cluster, now } = self;
        let planned = downtime_ms(state, board, cluster, node, now).unwrap_or(0);
        let repair_ms = match Fault::of(unit) {
            Fault::EtcdDown if self.is_damaged(node) => DAMAGED_MS,
            fault => fault.repair_ms(),
        };
        now.since(unit.since.unwrap_or(now)) >= repair_ms.max(planned)
    }

    /// Whether the site would attach a control plane node again after detaching it.
    fn can_replace(self) -> bool {
        let cluster = self.cluster;
        cluster.upgrade.as_ref().is_none_or(|upgrade| upgrade.phase == UpgradePhase::Done)
            && cluster.attach.is_none()
            && cluster.rotating().is_none()
            && !cluster.is_adopted()
            && matches!(self.state.control_plane(&cluster.name), 3 | 5)
    }

    /// Adds the remedy to a wait whose cause is that etcd has no quorum.
    pub(crate) fn without_quorum(self, waits: WaitingOn) -> WaitingOn {
        let Self { state, board, cluster, now } = self;
        let name = &cluster.name;
        let members = Vec::from_iter(state.members(name).filter(|node| is_control_plane(node)));
        if let Some(down) = members.iter().find(|node| !board.answers(&node.node, now)) {
            let text = text::quorum_away(&waits.text, &down.host, name);
            return check_agent(&waits.code, &waits.subject, text, waits.since, down.host.as_str());
        }
        let report = |node: &NodeRecord| board.get(&node.node).map(|received| &received.report);
        let may_return = |node: &NodeRecord| {
            report(node).into_iter().flat_map(|report| &report.units).filter(|unit| !unit.well).any(|unit| {
                let fault = Fault::of(unit);
                fault < Fault::EtcdDown || (fault == Fault::EtcdDown && !self.has_lasted(node, unit))
            })
        };
        if cluster.restores() || members.iter().copied().any(may_return) {
            return waits;
        }
        let newest = members.iter().filter_map(|node| {
            let taken = report(node)?.upkeep.as_ref()?.backups.iter().map(|backup| backup.taken).max()?;
            Some((taken, &node.host))
        });
        let failed = members.iter().copied().find(|node| {
            report(node)
                .is_some_and(|report| report.units.iter().any(|unit| Fault::of(unit) == Fault::EtcdDown))
        });
        let halt = if cluster.upgrades() { format!("qb cluster halt {name} && ") } else { String::new() };
        let (text, command) = match newest.max() {
            _ if cluster.is_adopted() || cluster.attach.is_some() => {
                (text::no_quorum(&waits.text), format!("qb cluster show {name}"))
            }
            _ if members.iter().any(|node| removal::etcd_answers(board, &node.node, now)) => {
                (text::majority_lost(&waits.text), format!("{halt}qb cluster recover {name}"))
            }
            Some((_, host)) => (
                text::quorum_lost(&waits.text, failed.map_or(host, |node| &node.host)),
                format!("{halt}qb cluster restore {name} latest --on {host}"),
            ),
            None => (text::no_backup(&waits.text), "qb backup list".to_owned()),
        };
        WaitingOn::person(&waits.code, &waits.subject, text, waits.since, ("owner", command))
    }
}
