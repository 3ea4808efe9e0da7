//! Containers whose copies share what did not change. The site's state is copied for its readers after each batch of
//! entries, so a copy must not cost what the state holds. All are serialized as their plain contents.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut, Index};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeSeq as _};

/// A value that is copied when it is first changed while another copy exists.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct CopyOnWrite<T>(Arc<T>);

impl<T> Deref for CopyOnWrite<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for CopyOnWrite<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

/// An ordered map of large values. A change copies the one value, and a reference for each of the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SharedMap<K: Ord, V>(CopyOnWrite<BTreeMap<K, CopyOnWrite<V>>>);

impl<K: Ord, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(CopyOnWrite::default())
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether there is an entry for the key.
    pub fn contains_key(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// The value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key).map(Deref::deref)
    }

    /// All entries, by key.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + ExactSizeIterator + Clone {
        self.0.iter().map(|(key, value)| (key, &**value))
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator + Clone {
        self.0.keys()
    }

    /// All values, by key.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator + Clone {
        self.0.values().map(Deref::deref)
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key).map(DerefMut::deref_mut)
    }

    pub(crate) fn get_or_insert_with(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        self.0.entry(key).or_insert_with(|| CopyOnWrite(Arc::new(new())))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.values_mut().map(DerefMut::deref_mut)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.0.insert(key, CopyOnWrite(Arc::new(value)));
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.0.remove(key).map(|value| Arc::unwrap_or_clone(value.0))
    }
}

/// Items of one chunk: a change copies so many, and a copy of 100,000 items counts 782 references.
const CHUNK: usize = 128;

/// A sequence that grows at its end and shrinks at its beginning.
#[derive(Debug, Clone)]
pub struct Sequence<T> {
    /// All but the last one are full.
    chunks: VecDeque<Arc<Vec<T>>>,
    /// How many items of the first chunk were dropped.
    dropped: usize,
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), dropped: 0 }
    }
}

impl<T> Sequence<T> {
    /// The number of items.
    pub fn len(&self) -> usize {
        self.chunks.back().map_or(0, |last| (self.chunks.len() - 1) * CHUNK + last.len() - self.dropped)
    }

    /// Whether there is no item.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The item at a place, counted from the oldest.
    pub fn get(&self, place: usize) -> Option<&T> {
        let at = place.checked_add(self.dropped)?;
        self.chunks.get(at / CHUNK)?.get(at % CHUNK)
    }

    /// The oldest item.
    pub fn first(&self) -> Option<&T> {
        self.get(0)
    }

    /// The newest item.
    pub fn last(&self) -> Option<&T> {
        self.get(self.len().checked_sub(1)?)
    }

    /// All items, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        (0..self.len()).map(|place| &self[place])
    }

    /// Drops the oldest item, if there is one.
    pub(crate) fn drop_first(&mut self) {
        self.dropped += usize::from(!self.is_empty());
        if self.dropped == CHUNK {
            self.chunks.pop_front();
            self.dropped = 0;
        }
    }
}

impl<T: Clone> Sequence<T> {
    pub(crate) fn push(&mut self, item: T) {
        match self.chunks.back_mut().filter(|last| last.len() < CHUNK) {
            Some(last) => Arc::make_mut(last).push(item),
            None => self.chunks.push_back(Arc::new(vec![item])),
        }
    }

    pub(crate) fn get_mut(&mut self, place: usize) -> Option<&mut T> {
        let at = place.checked_add(self.dropped)?;
        Arc::make_mut(self.chunks.get_mut(at / CHUNK)?).get_mut(at % CHUNK)
    }
}

impl<T> Index<usize> for Sequence<T> {
    type Output = T;

    fn index(&self, place: usize) -> &T {
        let at = place + self.dropped;
        &self.chunks[at / CHUNK][at % CHUNK]
    }
}

impl<T: Clone> FromIterator<T> for Sequence<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut all = Self::default();
        items.into_iter().for_each(|item| all.push(item));
        all
    }
}

impl<T: PartialEq> PartialEq for Sequence<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for Sequence<T> {}

impl<T: Serialize> Serialize for Sequence<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut items = serializer.serialize_seq(Some(self.len()))?;
        self.iter().try_for_each(|item| items.serialize_element(item))?;
        items.end()
    }
}

impl<'de, T: Clone + Deserialize<'de>> Deserialize<'de> for Sequence<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_a_map_leaves_its_copies_and_shares_the_other_values() {
        let mut map = SharedMap::default();
        (1..=3_u8).for_each(|key| map.insert(key, format!("node-{key}")));
        let copy = map.clone();
        map.get_mut(&1).unwrap().push('x');
        assert_eq!(map.remove(&3).as_deref(), Some("node-3"));
        assert!(map.values().eq(["node-1x", "node-2"]) && copy.values().eq(["node-1", "node-2", "node-3"]));
        assert!(std::ptr::eq(map.get(&2).unwrap(), copy.get(&2).unwrap()));
        let plain: BTreeMap<_, _> = copy.iter().collect();
        assert_eq!(postcard::to_vec(&copy).unwrap(), postcard::to_vec(&plain).unwrap());
    }

    #[test]
    fn a_sequence_behaves_as_a_queue_and_its_copies_stay() {
        let (mut sequence, mut queue, mut copies) = (Sequence::default(), VecDeque::new(), Vec::new());
        // It grows over several chunks, runs empty, and grows again.
        for step in 0..2_000_usize {
            if step % 1_000 < 400 {
                sequence.push(step);
                queue.push_back(step);
            } else {
                sequence.drop_first();
                queue.pop_front();
            }
            if let Some(item) = sequence.get_mut(step % 300) {
                (*item, queue[step % 300]) = (step, step);
            }
            assert_eq!((sequence.first(), sequence.last()), (queue.front(), queue.back()), "{step}");
            assert_eq!(sequence.get(queue.len()), None);
            copies.push((sequence.clone(), queue.clone()));
        }
        for (sequence, queue) in copies {
            let bytes = postcard::to_vec(&queue).unwrap();
            assert_eq!(postcard::to_vec(&sequence).unwrap(), bytes);
            assert_eq!(postcard::from_bytes::<Sequence<usize>>(&bytes).unwrap(), sequence);
        }
    }
}
