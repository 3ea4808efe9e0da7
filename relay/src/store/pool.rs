//! Values that many sites have in common, held once in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The values that are in use, by a hash of their whole content. The pool keeps none of them alive.
pub(super) struct Pool<T>(Mutex<Slots<T>>);

struct Slots<T> {
    by_hash: BTreeMap<[u8; 32], Weak<T>>,
    /// The number of slots at which those of dropped values are removed next.
    clean_at: usize,
}

impl<T> Pool<T> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(Slots { by_hash: BTreeMap::new(), clean_at: 0 }))
    }

    /// The value with this hash, if it is in use.
    pub(super) fn get(&self, hash: &[u8; 32]) -> Option<Arc<T>> {
        self.0.lock().by_hash.get(hash).and_then(Weak::upgrade)
    }

    /// The value with this hash: the one in use, or else a new one. `make` runs while the pool is locked.
    pub(super) fn share(&self, hash: [u8; 32], make: impl FnOnce() -> T) -> Arc<T> {
        let mut slots = self.0.lock();
        if let Some(value) = slots.by_hash.get(&hash).and_then(Weak::upgrade) {
            return value;
        }
        if slots.by_hash.len() >= slots.clean_at {
            slots.by_hash.retain(|_, value| value.strong_count() > 0);
            slots.clean_at = 2 * slots.by_hash.len();
        }
        let value = Arc::new(make());
        slots.by_hash.insert(hash, Arc::downgrade(&value));
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_shared_while_it_is_in_use_and_leaves_no_slot_behind() {
        let pool = Pool::<u8>::new();
        let first = pool.share([0; 32], || 0);
        for number in 1..100 {
            assert_eq!(*pool.share([number; 32], || number), number);
        }
        assert!(Arc::ptr_eq(&first, &pool.share([0; 32], || 0)));
        assert!(pool.get(&[99; 32]).is_none());
        assert_eq!(pool.0.lock().by_hash.len(), 2);
    }
}
