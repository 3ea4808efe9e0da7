//! Reads the standing orders of each kind. `held.rs` says what becomes of those that a compromised key signed.

use super::SiteState;
use crate::basics::ids::{Digest, Millis, Name, NodeId};
use crate::orders::action::{
    Action, Channel, ClusterOptions, DrainChoices, DrainKind, DrainOptions, HealingPolicy, Maintenance,
    MaintenancePolicy, RoleGrant, Schedule, Silence, Standing, Target, Thresholds, VolumeBackups,
    VolumeRestore,
};
use crate::orders::fields::{self, ObjectId};
use crate::site::assignment::{Assignment, Citation};

/// Iterates over the standing orders that match a pattern: `$value`, with the intent that set it.
macro_rules! select {
    ($orders:expr, $pattern:pat $(if $guard:expr)? => $value:expr) => {
        $orders.filter_map(move |stored| match &stored.what {
            $pattern $(if $guard)? => Some(($value, stored.cites)),
            _ => None,
        })
    };
}

impl SiteState {
    /// The grants in a cluster that have not ended.
    pub fn grants(&self, cluster: &Name, now: Millis) -> Vec<(&RoleGrant, Citation)> {
        select!(self.in_force(), Standing::Grant(grant) if grant.cluster == *cluster && grant.lasts(now) => grant).collect()
    }

    /// The options of a cluster as they were signed, with the last intent; none if nobody ever set any.
    pub fn options(&self, cluster: &Name) -> Option<(&ClusterOptions, Citation)> {
        select!(self.in_force(), Standing::Options(options) if options.cluster == *cluster => options).next()
    }

    /// The options that a cluster runs with: those that were signed, restricted where they are `held`
    /// ([`Self::held_options`]). A restored site has them before it is resumed, too.
    pub fn options_in_force(&self, cluster: &Name, held: &[String]) -> Option<ClusterOptions> {
        let (signed, _) =
            select!(self.trusted(), Standing::Options(set) if set.cluster == *cluster => set).next()?;
        match fields::while_held(&Action::ClusterConfigure(signed.clone()), held) {
            Action::ClusterConfigure(restricted) => Some(restricted),
            _ => Some(signed.clone()),
        }
    }

    /// The policy for maintenance; the default while no owner has signed one.
    pub fn maintenance_policy(&self) -> MaintenancePolicy {
        let signed = select!(self.trusted(), Standing::MaintenancePolicy(policy) => policy).next();
        let signed = signed.map(|(policy, _)| policy.clone()).unwrap_or_default();
        match self.restricted(&Action::MaintenanceSet(signed.clone())) {
            Some(Action::MaintenanceSet(restricted)) => restricted,
            _ => signed,
        }
    }

    /// The policy for drains; none while no owner has signed one.
    pub fn drain_policy(&self) -> Option<(DrainChoices, Citation)> {
        let (signed, cites) = select!(self.in_force(), Standing::DrainPolicy(choices) => *choices).next()?;
        match self.restricted(&Action::DrainSet(signed)) {
            Some(Action::DrainSet(restricted)) => Some((restricted, cites)),
            _ => Some((signed, cites)),
        }
    }

    /// The options with which an action would drain nodes now; none for an action that takes no choices.
    pub fn drain_options(&self, action: &Action) -> Option<DrainOptions> {
        let policy = self.drain_policy().map(|(choices, _)| choices).unwrap_or_default();
        DrainKind::of(action).map(|kind| DrainOptions::new(kind, action.drain_choices(), policy))
    }

    /// The intent whose choices count for the drain before this order to upgrade. A member keeps its order when the
    /// upgrade is halted and ordered again, yet the new choices have to reach it.
    pub fn upgrade_drain_intent(&self, order: &Assignment) -> Citation {
        let latest = self.clusters.get(&order.cluster).and_then(|cluster| cluster.upgrade.as_ref());
        latest
            .filter(|new| self.feature_level >= 3 && new.bundle == order.bundle && !self.held(&new.cites))
            .map_or(order.cites, |new| new.cites)
    }

    /// The policy for healing; none while no owner has signed one.
    pub fn healing_policy(&self) -> Option<(HealingPolicy, Citation)> {
        select!(self.in_force(), Standing::Healing(policy) => *policy).next()
    }

    /// The intent that lets healing replace damaged etcd members; none while healing is paused or turned off.
    pub fn etcd_healing(&self) -> Option<Citation> {
        let ((), cites) = select!(self.in_force(), Standing::EtcdHealing(true) => ()).next()?;
        let is_off = self.healing_policy().is_some_and(|(policy, _)| policy.budget == 0);
        (!is_off && !self.is_healing_paused()).then_some(cites)
    }

    /// The intent that orders the replacement of this etcd member.
    pub fn etcd_replacement(&self, member: &crate::orders::action::EtcdMember) -> Option<Citation> {
        let mut orders = select!(self.in_force(), Standing::EtcdReplacement(named) if named == member => ());
        orders.next().map(|((), cites)| cites)
    }

    /// The policy for shells, unless it is on hold.
    pub fn shell_policy(&self) -> Option<(crate::orders::action::ShellPolicy, Citation)> {
        select!(self.in_force(), Standing::Shell(policy) => *policy).next()
    }

    /// Whether somebody has paused healing.
    pub fn is_healing_paused(&self) -> bool {
        self.in_force().any(|stored| stored.what == Standing::HealingPaused)
    }

    /// The orders for maintenance that have not ended, oldest first.
    pub fn maintenance(&self, now: Millis) -> Vec<(&Maintenance, Citation)> {
        let mut all =
            Vec::from_iter(select!(self.in_force(), Standing::Maintenance(m) if now < m.until_ms => m));
        all.sort_by_key(|(_, cites)| cites.generation());
        all
    }

    /// The silences that have not ended, with their authors.
    pub fn silences(&self, now: Millis) -> impl Iterator<Item = (&Silence, &Name)> {
        select!(self.trusted(), Standing::Silence(silence) if now < silence.until_ms => silence)
            .filter_map(|(silence, cites)| Some((silence, &self.intents.get(&cites.digest)?.by)))
    }

    /// Who acknowledged the alert that began at `since`.
    pub fn acknowledged(&self, rule: &str, subject: &str, since: Millis) -> Option<&Name> {
        let (_, cites) = select!(self.trusted(), Standing::Acknowledgement(a) => a)
            .find(|(a, _)| (a.rule.as_str(), a.subject.as_str(), a.since_ms) == (rule, subject, since))?;
        Some(&self.intents.get(&cites.digest)?.by)
    }

    /// The thresholds that administrators set for an alert.
    pub fn thresholds(&self, rule: &str) -> Option<Thresholds> {
        Some(
            select!(self.trusted(), Standing::Thresholds(code, set) if code.as_str() == rule => *set)
                .next()?
                .0,
        )
    }

    /// The channels for alerts, by name.
    pub fn alert_channels(&self) -> impl Iterator<Item = &Channel> {
        select!(self.trusted(), Standing::Channel(channel) => channel).map(|(channel, _)| channel)
    }

    /// The intent that set a channel, and the latest one that asked for a test message, as setting it does, too.
    pub fn channel_intents(&self, name: &Name) -> Option<(Digest, Digest)> {
        let set = &self.standing.get(&format!("channel {name}"))?.cites;
        let test = self.standing.get(&format!("test of channel {name}")).map_or(set, |test| &test.cites);
        Some((set.digest, test.digest))
    }

    /// The schedule of backups; none while no owner has signed one.
    pub fn backup_schedule(&self) -> Option<Schedule> {
        Some(select!(self.trusted(), Standing::Schedule(schedule) => *schedule).next()?.0)
    }

    /// The schedule by which backups may be deleted; none while no owner has signed one, or a part of it is on hold.
    pub fn backup_retention(&self) -> Option<Schedule> {
        self.backup_schedule().filter(|_| self.held_fields(&ObjectId::backup_schedule()).is_empty())
    }

    /// Cluster and time of the backups whose copies owners have ordered to be deleted in the last 90 days.
    pub fn deleted_backups(&self) -> Vec<(Name, Millis)> {
        let all =
            select!(self.trusted(), Standing::DeletedBackup(cluster, taken) => (cluster.clone(), *taken));
        all.map(|(backup, _)| backup).collect()
    }

    /// How a cluster's volumes are backed up; none if they are not.
    pub fn volume_backups(&self, cluster: &Name) -> Option<(&VolumeBackups, Citation)> {
        select!(self.in_force(), Standing::VolumeBackups(it) if it.enabled && it.cluster == *cluster => it)
            .next()
    }

    /// The latest restore of volumes that was ordered for a node in the last week.
    pub fn volume_restore(&self, node: &NodeId) -> Option<(&VolumeRestore, Citation)> {
        select!(self.in_force(), Standing::VolumeRestore(it) if it.node == *node => it).next()
    }

    /// The targets for backups, by name.
    pub fn backup_targets(&self) -> impl Iterator<Item = &Target> {
        select!(self.trusted(), Standing::Target(target) => target).map(|(target, _)| target)
    }
}
