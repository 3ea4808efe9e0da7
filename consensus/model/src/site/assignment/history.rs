//! What an executor remembers of the intents that it has verified, so that its agent cannot undo them with older ones.
//!
//! A signature proves that admins once ordered something, but not that it still applies. So the agent passes on every
//! change at once, and the executor never goes back: an agent that is compromised later can only withhold newer intents.

mod floor;
mod gone;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use floor::IntentFloor;
pub use floor::Position;
use gone::SharedFloor;

use super::{Citation, Stage};
use crate::basics::ids::{Digest, Millis, Name, NodeId, SiteId};
use crate::orders::action::{Action, Standing};
use crate::orders::fields::{self, ObjectId, WHOLE};

/// Why a validly signed intent is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// It would undo a newer intent for the named object.
    #[error("this machine has already accepted a newer order for the {0}")]
    Older(String),
    /// The intents are not all about one standing object.
    #[error("the intents do not set one object")]
    NotOneObject,
    /// The current policy for healing replaces no nodes.
    #[error(
        "the healing policy no longer allows replacing nodes; to finish this replacement, allow it again (see `qb heal status`)"
    )]
    NoReplacement,
    /// A policy for healing was cited against a control plane node.
    #[error("healing never replaces a control plane node")]
    ControlPlane,
}

/// Which of an executor's histories has an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner<'a> {
    /// That of the machine.
    Machine,
    /// That of a cluster. It is deleted when the machine leaves, so a new cluster of that name starts without one.
    Cluster(&'a Name),
}

impl<'a> Owner<'a> {
    /// None for an action that sets no object that executors act on.
    pub fn of(action: &'a Action) -> Option<Self> {
        match action.inner() {
            Action::ClusterConfigure(options) => Some(Self::Cluster(&options.cluster)),
            Action::ClusterGroupSet(group) => Some(Self::Cluster(&group.cluster)),
            Action::ClusterRegistry(registry) => Some(Self::Cluster(&registry.cluster)),
            Action::ClusterRegistryLogin(login) => Some(Self::Cluster(&login.cluster)),
            Action::ClusterGrant(grant) => Some(Self::Cluster(&grant.cluster)),
            Action::ClusterLabel { cluster, .. }
            | Action::ClusterAddonSet { cluster, .. }
            | Action::ClusterAddonRemove { cluster, .. } => Some(Self::Cluster(cluster)),
            Action::HealSet(_) | Action::DrainSet(_) | Action::ShellSet(_) => Some(Self::Machine),
            Action::HealEtcd { .. } => Some(Self::Machine),
            Action::ClusterEtcdReplace(member) => Some(Self::Cluster(&member.cluster)),
            Action::BackupVolumes(policy) => Some(Self::Cluster(&policy.cluster)),
            Action::BackupVolumesRestore(order) => Some(Self::Cluster(&order.cluster)),
            other => Standing::of(other)?.1?.scope(Millis(0)).node.map(|_| Self::Machine),
        }
    }
}

/// A standing object as the executor has verified it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Object {
    /// The newest of its intents.
    last: Option<Digest>,
    /// The fields that are on hold, because a compromised key changed them.
    pub held: Vec<String>,
    /// None for add-ons, whose manifests are large.
    value: Option<Action>,
    /// By field. That of [`WHOLE`] also counts for fields that have none of their own.
    floors: BTreeMap<String, IntentFloor>,
    /// Whether the site may have dropped it without an intent of its own: labels go when their node leaves.
    may_be_dropped: bool,
    /// When the newest verified intent was issued, at the time when the site was first seen without this object.
    #[serde(skip_serializing_if = "Option::is_none")]
    gone_since: Option<Millis>,
    /// The shared floor when it was first recorded. It stands for earlier objects of its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    inherited: Option<SharedFloor>,
}

impl Object {
    /// The value to act on.
    pub fn in_force(&self) -> Option<Action> {
        self.value.as_ref().map(|value| fields::while_held(value, &self.held))
    }

    /// Whether this intent is the newest one for some field.
    pub fn includes(&self, intent: &Position) -> bool {
        self.floors.values().any(|floor| floor.is_current(intent))
    }

    /// Whether a verified intent has ever named this field.
    pub fn was_named(&self, field: &str) -> bool {
        self.floors.contains_key(field)
    }

    /// The object after these intents; none if a field would change without a newer intent for it.
    fn after(&self, sources: &[(Position, Action)]) -> Option<Self> {
        let (position, last) = sources.last()?;
        if self.inherited.is_some_and(|floor| sources.iter().any(|(source, _)| floor.refuses(source))) {
            return None;
        }
        let value = fields::fold(sources.iter().map(|(_, action)| action));
        let changed: BTreeSet<String> = if fields::is_divisible(last) {
            fields::difference(self.value.as_ref(), value.as_ref()).into_iter().map(|one| one.field).collect()
        } else {
            [WHOLE.to_owned()].into()
        };
        let named = sources.iter().flat_map(|(_, action)| action.named_fields());
        let all: BTreeSet<&str> =
            named.chain(&changed).chain(self.floors.keys()).map(String::as_str).chain([WHOLE]).collect();
        let mut floors = BTreeMap::new();
        for field in all {
            let mut floor = self.floors.get(field).or(self.floors.get(WHOLE)).cloned().unwrap_or_default();
            let mut setters = sources.iter().filter(|(_, action)| {
                action.named_fields().is_empty() || action.named_fields().iter().any(|name| name == field)
            });
            let source = setters.next_back();
            // Those that it overrides are recorded too, so that they cannot be presented after it.
            for (earlier, _) in setters.filter(|_| fields::is_divisible(last)) {
                floor.advance(*earlier);
            }
            let is_justified = match source {
                // Erasing a node cannot be undone, so here a lower anchor is enough to refuse.
                Some((new, Action::HealSet(policy)))
                    if policy.replaces() && floor.was_signed_earlier(new) =>
                {
                    false
                }
                Some((new, _)) => floor.advance(*new),
                None => self.may_be_dropped || floor.current.is_none(),
            };
            #[cfg(mutant)]
            let is_justified =
                is_justified || (source.is_none() && crate::mutant::planted("omitted-field-resets"));
            if !is_justified && changed.contains(field) {
                return None;
            }
            floors.insert(field.to_owned(), floor);
        }
        let value = value.filter(|value| !matches!(value, Action::ClusterAddonSet { .. }));
        Some(Self {
            last: Some(position.digest),
            held: self.held.clone(),
            value,
            floors,
            may_be_dropped: false,
            gone_since: None,
            inherited: self.inherited,
        })
    }
}

/// The history of a machine, or of its cluster. Executors store it as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    site: Option<SiteId>,
    epoch: u64,
    objects: BTreeMap<String, Object>,
    /// What is left of the objects that have long been gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    folded: Option<SharedFloor>,
    /// The newest order that attached, detached or restored: this node, or any member of the cluster.
    membership: IntentFloor,
    /// Nodes whose revocation was verified.
    revoked: BTreeSet<NodeId>,
    /// The index of the newest change of trust for which `accepted` was recorded.
    closed_at: u64,
    /// The intents up to that index that were still in use then.
    accepted: Vec<Citation>,
    /// The addresses of the members that have joined, by slot.
    addresses: BTreeMap<u16, String>,
    /// The policy for healing under which they were recorded.
    addresses_under: Option<Digest>,
    /// The addresses to which pods' traffic may be routed. None allows all: below feature level 3, members may be too
    /// old to sign theirs.
    allowed: Option<BTreeSet<String>>,
    /// The policy for healing under which unsigned addresses were last offered.
    allowed_under: Option<(Digest, bool)>,
    /// The newest counter and address that each member's executor has signed, by slot.
    signed: BTreeMap<u16, (u64, String)>,
}

impl History {
    /// Starts again in a newer epoch: by a recovery or restore, owners may return the site to older intents.
    pub fn enter_epoch(&mut self, site: SiteId, epoch: u64) {
        if self.site != Some(site) || self.epoch < epoch {
            *self = Self { site: Some(site), epoch, ..Self::default() };
        }
    }

    /// A standing object; none if no intent for it was verified, or if it has long been gone.
    pub fn object(&self, id: &ObjectId) -> Option<&Object> {
        self.objects.get(&id.to_string())
    }

    /// All standing objects for which an intent was verified.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.objects.values()
    }

    /// Records all intents of one object, oldest first.
    ///
    /// # Errors
    /// They are about several objects, or would undo a newer intent. Nothing has changed then.
    pub fn accept(&mut self, sources: &[(Position, Action)]) -> Result<&mut Object, HistoryError> {
        let mut ids = sources.iter().map(|(_, action)| ObjectId::of(action));
        let id = ids.next().flatten().ok_or(HistoryError::NotOneObject)?;
        if ids.any(|other| other.as_ref() != Some(&id)) {
            return Err(HistoryError::NotOneObject);
        }
        let inherited = self.folded.filter(|_| sources.iter().any(|(_, action)| gone::can_go(action)));
        let (name, first) = (id.to_string(), Object { inherited, ..Object::default() });
        let next = self.objects.get(&name).unwrap_or(&first).after(sources);
        let next = next.ok_or_else(|| HistoryError::Older(name.clone()))?;
        let object = self.objects.entry(name).or_default();
        *object = next;
        Ok(object)
    }

    /// Ends the grants and groups that a state at index `head` no longer has among its intents. The site does not keep the
    /// intent that ends one, and taking a right away needs no proof.
    pub fn end_grants(&mut self, head: u64, in_use: &[Citation]) {
        let grants = (self.objects.values_mut())
            .filter(|one| matches!(one.value, Some(Action::ClusterGrant(_) | Action::ClusterGroupSet(_))));
        for floor in grants.flat_map(|grant| grant.floors.values_mut()) {
            if floor.current.is_some_and(|at| at.index < head && in_use.iter().all(|c| c.digest != at.digest))
            {
                floor.end();
            }
        }
    }

    /// Records which intents are in use up to the change of trust at `index`. None can be added there later.
    pub fn close(&mut self, index: u64, in_use: &[Citation]) {
        if index > self.closed_at {
            self.accepted =
                in_use.iter().filter(|c| c.index <= index && !self.is_backdated(c)).copied().collect();
            self.closed_at = index;
        }
    }

    /// Whether an intent is cited before a change of trust, although it was not in use when that change arrived. Its
    /// key may have signed it after being revoked.
    pub fn is_backdated(&self, cites: &Citation) -> bool {
        #[cfg(mutant)]
        if crate::mutant::planted("backdated-intent") {
            return false;
        }
        self.closed_at > 0 && cites.index <= self.closed_at && !self.accepted.contains(cites)
    }

    /// Records a verified revocation.
    pub fn revoke(&mut self, node: NodeId) {
        self.revoked.insert(node);
    }

    /// Whether a revocation of this node was recorded.
    pub fn is_revoked(&self, node: &NodeId) -> bool {
        self.revoked.contains(node)
    }

    /// The intent of the newest policy for healing, and whether that policy replaces nodes.
    pub fn healing(&self) -> Option<(Digest, bool)> {
        self.objects.values().find_map(|object| match &object.value {
            Some(Action::HealSet(policy)) => {
                Some((object.last?, policy.replaces() && object.held.is_empty()))
            }
            _ => None,
        })
    }

    /// Checks a step of a replacement that cites this policy. The cited one may be older than the newest, since a
    /// machine can be off while the policy changes.
    ///
    /// # Errors
    /// The newest policy replaces no nodes.
    pub fn check_replacement(&mut self, cited: (Position, Action)) -> Result<(), HistoryError> {
        #[cfg(mutant)]
        if crate::mutant::planted("any-healing-policy") {
            return Ok(());
        }
        match self.accept(&[cited]).map(drop) {
            Ok(()) | Err(HistoryError::Older(_)) if matches!(self.healing(), Some((_, true))) => Ok(()),
            _ => Err(HistoryError::NoReplacement),
        }
    }

    /// Records the intent of an order for this node. `is_control_plane` must come from the machine: the role in an order
    /// is not always signed.
    ///
    /// # Errors
    /// The order would erase data by an intent that no longer applies, or heal a control plane node.
    pub fn accept_order(
        &mut self,
        stage: Stage,
        cited: (Position, Action),
        is_control_plane: bool,
    ) -> Result<(), HistoryError> {
        #[cfg(mutant)]
        let is_control_plane = is_control_plane && !crate::mutant::planted("heal-control-plane");
        match (matches!(cited.1, Action::HealSet(_)), stage) {
            (true, _) if is_control_plane => return Err(HistoryError::ControlPlane),
            (true, Stage::Leave) => self.check_replacement(cited)?,
            (true, _) => self.membership.end(),
            (false, Stage::Upgrade) => {}
            (false, _) => {
                // An older intent must not bring a released machine back, either.
                let is_final =
                    stage.ends_membership() || matches!(stage, Stage::Restore | Stage::Adopt | Stage::Manage);
                if !self.membership.advance(cited.0) && is_final {
                    return Err(HistoryError::Older("membership of this node".to_owned()));
                }
            }
        }
        Ok(())
    }

    /// Records the addresses of the members that have joined. A recorded one changes here only with a new signed
    /// `order` about the cluster's members, or if `healing` may have replaced a member.
    pub fn record_members(
        &mut self,
        addresses: &BTreeMap<u16, String>,
        order: Option<Position>,
        healing: Option<(Digest, bool)>,
    ) {
        let is_ordered =
            order.is_some_and(|new| !self.membership.is_current(&new) && self.membership.advance(new));
        #[cfg(mutant)]
        let is_ordered = is_ordered || crate::mutant::planted("any-member-address");
        let (policy, replaces) = healing.unzip();
        if is_ordered || replaces == Some(true) || policy != self.addresses_under {
            self.addresses.clear();
            // Another machine may have the slot now, with a counter of its own.
            self.signed.retain(|slot, (_, address)| addresses.get(slot) == Some(&*address));
            self.addresses_under = policy;
            for object in self.objects.values_mut() {
                object.may_be_dropped = matches!(object.value, Some(Action::ClusterLabel { .. }));
            }
        }
        for (slot, address) in addresses {
            self.addresses.entry(*slot).or_insert_with(|| address.clone());
        }
    }

    /// Allows the addresses of the present members without signatures, and requires one for any other from now on. Later
    /// calls count only if `healing` may have attached a member, which no intent names.
    pub fn allow_present(&mut self, addresses: &[String], healing: Option<(Digest, bool)>) {
        let counts =
            self.allowed.is_none() || healing != self.allowed_under || matches!(healing, Some((_, true)));
        #[cfg(mutant)]
        let counts = counts || crate::mutant::planted("unsigned-member-address");
        if counts {
            let allowed = self.allowed.get_or_insert_with(|| self.addresses.values().cloned().collect());
            allowed.extend(addresses.iter().cloned());
            self.allowed_under = healing;
        }
    }

    /// Allows an address whose signature by a member was verified.
    pub fn allow_signed(&mut self, address: &str) {
        if let Some(allowed) = &mut self.allowed {
            allowed.insert(address.to_owned());
        }
    }

    /// Records the address of the member in a slot, after the signature of its executor was verified.
    ///
    /// # Errors
    /// That executor has signed another address since.
    pub fn change_address(&mut self, slot: u16, counter: u64, address: &str) -> Result<(), HistoryError> {
        let new = (counter, address.to_owned());
        if self.signed.get(&slot).is_some_and(|known| counter <= known.0 && *known != new) {
            return Err(HistoryError::Older(format!("address of the member in slot {slot}")));
        }
        self.signed.insert(slot, new);
        let old = self.addresses.insert(slot, address.to_owned());
        if let (Some(allowed), Some(old)) = (&mut self.allowed, old)
            && self.addresses.values().all(|used| *used != old)
        {
            allowed.remove(&old);
        }
        self.allow_signed(address);
        Ok(())
    }

    /// The counter of the address that the executor in a slot has signed; none if it has signed none.
    pub fn address_counter(&self, slot: u16) -> Option<u64> {
        self.signed.get(&slot).map(|(counter, _)| *counter)
    }

    /// Whether pods' traffic may be routed to this address.
    pub fn allows(&self, address: &str) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| allowed.contains(address))
    }

    /// The recorded address of the member in a slot.
    pub fn address(&self, slot: u16) -> Option<&String> {
        self.addresses.get(&slot)
    }
}
