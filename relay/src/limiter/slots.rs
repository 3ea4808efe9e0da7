//! Limits on what is open at the same time: one in all, and one for each key.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;

/// Counts what each key has open.
pub(crate) struct Slots<K>(Arc<Mutex<Counts<K>>>);

struct Counts<K> {
    total: usize,
    by_key: HashMap<K, usize>,
}

/// One open thing. Dropping it frees its place.
pub(crate) struct Slot<K: Hash + Eq> {
    slots: Slots<K>,
    key: K,
}

/// The limit that is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Full {
    /// That of all keys together.
    Total,
    /// That of this key.
    Key,
}

impl<K> Default for Slots<K> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Counts { total: 0, by_key: HashMap::new() })))
    }
}

impl<K: Hash + Eq> Slots<K> {
    /// Reserves a place if fewer than `per_key` are taken by this key, and fewer than `total` by all.
    pub(crate) fn reserve(&self, key: K, per_key: usize, total: usize) -> Result<Slot<K>, Full>
    where
        K: Clone,
    {
        let mut counts = self.0.lock();
        if counts.total >= total {
            return Err(Full::Total);
        }
        if counts.by_key.get(&key).copied().unwrap_or_default() >= per_key {
            return Err(Full::Key);
        }
        counts.total += 1;
        *counts.by_key.entry(key.clone()).or_default() += 1;
        Ok(Slot { slots: Self(Arc::clone(&self.0)), key })
    }

    /// The places that all keys have taken.
    pub(crate) fn total(&self) -> usize {
        self.0.lock().total
    }

    /// The places that one key has taken.
    pub(crate) fn of(&self, key: &K) -> usize {
        self.0.lock().by_key.get(key).copied().unwrap_or_default()
    }
}

impl<K: Hash + Eq> Slot<K> {
    /// Whose place it is.
    pub(crate) fn key(&self) -> &K {
        &self.key
    }
}

impl<K: Hash + Eq> Drop for Slot<K> {
    fn drop(&mut self) {
        let mut counts = self.slots.0.lock();
        counts.total -= 1;
        if let Some(own) = counts.by_key.get_mut(&self.key) {
            *own -= 1;
            if *own == 0 {
                counts.by_key.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_limits_hold_and_places_come_back() {
        let slots = Slots::default();
        let reserve = |key| slots.reserve(key, 2, 3);
        let held = [reserve('a').ok(), reserve('a').ok()];
        assert_eq!(reserve('a').err(), Some(Full::Key));
        let other = reserve('b').ok();
        assert_eq!(reserve('c').err(), Some(Full::Total));
        assert_eq!((slots.total(), slots.of(&'a')), (3, 2));
        drop((held, other));
        assert_eq!((slots.total(), slots.0.lock().by_key.len()), (0, 0));
    }
}
