//! Which entries a reader of a fleet's log keeps. docs/design/fleet.md explains the rules.
//!
//! A [checkpoint](crate::fleet::checkpoint) signs the result, and a relay compares it with its own. A change of these rules
//! therefore needs a new version of the checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{FleetLog, OrderState};
use crate::basics::ids::{Digest, Millis};
use crate::fleet::entry::{Body, Entry, FleetError, SignedEntry};
use crate::fleet::step::{Step, replaceable_changes};
use crate::orders::action::Action;

/// How much of a log stays in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// So many of the newest entries stay, whatever they say.
    pub tail: u64,
    /// The log is compacted after each entry whose number is a multiple of this, so that all readers keep the same entries.
    pub interval: u64,
    /// An order stays until it expires, or so many later ones replace it.
    pub versions: usize,
}

impl Retention {
    /// What `qb` and relays use. The tail is longer than the list of closed orders in a site's report, and there is one
    /// more version than a site downloads.
    pub const USUAL: Self = Self { tail: 128, interval: 64, versions: 4 };
}

impl FleetLog {
    /// Appends the next entry, and compacts the log if that is due. Returns the entries that it no longer holds.
    ///
    /// # Errors
    /// See [`Self::append`].
    pub fn append_and_compact(
        &mut self,
        bytes: &[u8],
        retention: Retention,
    ) -> Result<Vec<Arc<SignedEntry>>, FleetError> {
        let seq = self.append(bytes)?.entry().seq;
        if self.has_history || !seq.is_multiple_of(retention.interval) {
            return Ok(Vec::new());
        }
        let kept = self.in_force(retention);
        let (entries, archived) =
            std::mem::take(&mut self.entries).into_iter().partition(|it| kept.contains(&it.entry().seq));
        self.entries = entries;
        self.orders.retain(|seq, _| kept.contains(seq));
        self.ignored.retain(|seq| kept.contains(seq));
        Ok(archived)
    }

    /// The numbers of the entries that stay. Replaying them alone gives the same people, sites and channels.
    fn in_force(&self, retention: Retention) -> BTreeSet<u64> {
        let first_of_tail = (self.head().seq + 1).saturating_sub(retention.tail.max(1));
        let (old, tail) =
            self.entries.split_at(self.entries.partition_point(|it| it.entry().seq < first_of_tail));
        // The earliest time, so that no single signer's clock expires the orders of others.
        let time = tail.iter().map(|it| it.entry().issued_ms).min().unwrap_or(Millis(0));
        let lasting = old.iter().filter(|it| it.entry().body.is_people() || self.chain.guards(it));
        let mut kept = BTreeSet::from_iter(lasting.chain(tail).map(|it| it.entry().seq));
        kept.extend(self.current_orders(time, retention.versions).into_iter().chain(self.publisher_orders()));
        let effective = old.iter().map(|it| it.entry()).filter(|entry| !self.ignored.contains(&entry.seq));
        let effective = Vec::from_iter(effective);
        kept.extend(last_settings(&effective));
        keep_amendments(&effective, &mut kept);
        kept
    }

    /// The orders that have neither expired at `time` nor been replaced `versions` times. A later order counts only if its
    /// author could withdraw the earlier one.
    fn current_orders(&self, time: Millis, versions: usize) -> Vec<u64> {
        let (mut current, mut later) = (Vec::new(), BTreeMap::<_, Vec<(&Entry, Millis)>>::new());
        for signed in self.entries.iter().rev() {
            let Some(order) = signed.order().filter(|order| order.expires_ms > time) else { continue };
            let (entry, changes): (_, Option<Digest>) = (signed.entry(), replaceable_changes(order));
            if changes.is_none() && order.series.is_none() {
                current.push(entry.seq);
                continue;
            }
            let alike = later.entry((order.selector.to_string(), &order.series, changes)).or_default();
            let replacing = alike.iter().filter(|(other, expires)| {
                *expires >= order.expires_ms && self.people.may_control(&other.by, entry)
            });
            if replacing.take(versions).count() < versions {
                current.push(entry.seq);
            }
            if self.orders.get(&entry.seq) == Some(&OrderState::Active) {
                alike.push((entry, order.expires_ms));
            }
        }
        current
    }

    /// Every order that distrusts a publisher, and the last that accepts each.
    fn publisher_orders(&self) -> Vec<u64> {
        let (mut removals, mut accepted) = (Vec::new(), BTreeMap::new());
        for (seq, state) in &self.orders {
            for step in self.get(*seq).and_then(SignedEntry::order).into_iter().flat_map(|order| &order.steps)
            {
                match step {
                    Step::Do(Action::PublisherRemove { .. }) => removals.push(*seq),
                    Step::Do(Action::PublisherAdd { key, .. }) if *state != OrderState::Withdrawn => {
                        accepted.insert(key, *seq);
                    }
                    _ => {}
                }
            }
        }
        removals.into_iter().chain(accepted.into_values()).collect()
    }
}

/// The last entry for each site and channel that exists after `entries`, each channel's last test, and the last change of
/// the list of sites.
fn last_settings(entries: &[&Entry]) -> Vec<u64> {
    let (mut sites, mut channels, mut last_list) = (BTreeMap::new(), BTreeMap::new(), None);
    for entry in entries {
        match &entry.body {
            Body::Sites { set, remove } => {
                for site in remove {
                    sites.remove(site);
                }
                sites.extend(set.iter().map(|listed| (listed.site, entry.seq)));
                last_list = Some(entry.seq);
            }
            Body::ChannelSet(channel) => channels.extend([(&channel.name, [entry.seq; 2])]),
            Body::ChannelTest { name } => {
                channels.entry(name).and_modify(|[_, test]| *test = entry.seq);
            }
            Body::ChannelRemove { name } => {
                channels.remove(name);
            }
            _ => {}
        }
    }
    sites.into_values().chain(channels.into_values().flatten()).chain(last_list).collect()
}

/// Adds the entries that remove, pause, resume or withdraw something that a kept entry has made.
fn keep_amendments(entries: &[&Entry], kept: &mut BTreeSet<u64>) {
    let (mut sites, mut channels) = (BTreeSet::new(), BTreeSet::new());
    for entry in entries {
        let amends = match &entry.body {
            Body::Pause { order } | Body::Resume { order, .. } | Body::Withdraw { order } => {
                kept.contains(order)
            }
            Body::Sites { remove, .. } => remove.iter().filter(|site| sites.remove(*site)).count() > 0,
            Body::ChannelRemove { name } => channels.remove(name),
            _ => false,
        };
        if amends {
            kept.insert(entry.seq);
        }
        match &entry.body {
            _ if !kept.contains(&entry.seq) => {}
            Body::Sites { set, .. } => sites.extend(set.iter().map(|listed| listed.site)),
            Body::ChannelSet(channel) => channels.extend([&channel.name]),
            _ => {}
        }
    }
}
