//! A sorted, persistent map. Versions of a catalog share most of their entries, so cloning a
//! version, changing it and comparing the two should cost only as much as the change.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::iter::{FlatMap, Map};
use std::ops::Index;
use std::sync::Arc;
use std::{fmt, slice};

/// A change copies one chunk, which has at most this many entries.
const CHUNK_ENTRIES_MAX: usize = 24;

/// A range of consecutive entries, which clones of the map share. It is never empty.
type Chunk<K, V> = Arc<Vec<(K, V)>>;
/// An iterator that maps the items of `I` to `T`. It uses a function pointer so that methods can
/// name their return types.
type Projection<I, T> = Map<I, fn(<I as Iterator>::Item) -> T>;
type ChunkEntriesMut<'m, K, V> = Projection<slice::IterMut<'m, (K, V)>, (&'m K, &'m mut V)>;
type ChunkOpener<'m, K, V> = fn(&'m mut Chunk<K, V>) -> ChunkEntriesMut<'m, K, V>;
type EntriesMut<'m, K, V> =
    FlatMap<slice::IterMut<'m, Chunk<K, V>>, ChunkEntriesMut<'m, K, V>, ChunkOpener<'m, K, V>>;

/// A sorted map whose clones share the entries that neither has changed.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

/// Iterates over a [`SharedMap`] in the order of its keys.
#[derive(Clone)]
pub struct SharedEntries<'m, K, V> {
    current: &'m [(K, V)],
    later: &'m [Chunk<K, V>],
}

impl<'m, K, V> SharedEntries<'m, K, V> {
    /// The next entries, up to the end of their chunk. It is empty at the end of the map.
    fn peek_chunk(&mut self) -> &'m [(K, V)] {
        if let ([], [next, later @ ..]) = (self.current, self.later) {
            self.current = next.as_slice();
            self.later = later;
        }
        self.current
    }
}

impl<'m, K, V> Iterator for SharedEntries<'m, K, V> {
    type Item = (&'m K, &'m V);

    fn next(&mut self) -> Option<Self::Item> {
        let [(key, value), rest @ ..] = self.peek_chunk() else { return None };
        self.current = rest;
        Some((key, value))
    }
}

impl<K, V> SharedMap<K, V> {
    /// The number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All entries.
    pub fn iter(&self) -> SharedEntries<'_, K, V> {
        SharedEntries { current: &[], later: self.chunks.as_slice() }
    }

    /// All keys.
    pub fn keys<'m>(&'m self) -> Projection<SharedEntries<'m, K, V>, &'m K> {
        let project: fn((&'m K, &'m V)) -> &'m K = |(key, _)| key;
        self.iter().map(project)
    }

    /// All values.
    pub fn values<'m>(&'m self) -> Projection<SharedEntries<'m, K, V>, &'m V> {
        let project: fn((&'m K, &'m V)) -> &'m V = |(_, value)| value;
        self.iter().map(project)
    }

    /// The chunk to which `key` belongs, and the result of a binary search in that chunk.
    fn locate<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let Some((_, later)) = self.chunks.split_first() else { return (0, Err(0)) };
        let compare = |(known, _): &(K, V)| Q::cmp(<K as Borrow<Q>>::borrow(known), key);
        // The first chunk is left out of the search, because it also takes all smaller keys.
        let chunk = later.partition_point(|chunk| compare(&chunk[0]).is_le());
        (chunk, self.chunks[chunk].binary_search_by(compare))
    }

    /// The entry with this key.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(position)) = self.locate(key) else { return None };
        let (key, value) = &self.chunks[chunk][position];
        Some((key, value))
    }

    /// The value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// Whether it has `key`.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).is_some()
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// The entries whose keys are at least `start`.
    pub fn iter_from(&self, start: &K) -> SharedEntries<'_, K, V> {
        let (chunk, Ok(position) | Err(position)) = self.locate(start);
        match &self.chunks[chunk..] {
            [first, later @ ..] => SharedEntries { current: &first[position..], later },
            [] => self.iter(),
        }
    }

    /// The keys that only one of the maps has, or whose two values fail `is_same`. Chunks that the
    /// maps share are skipped without comparing them.
    pub fn list_differences<'m>(
        &'m self,
        other: &'m Self,
        is_same: impl Fn(&V, &V) -> bool,
    ) -> BTreeSet<&'m K> {
        let mut different = BTreeSet::new();
        if Arc::ptr_eq(&self.chunks, &other.chunks) {
            return different;
        }
        let mut left = self.iter();
        let mut right = other.iter();
        while let ([(key, value), ..], [(other_key, other_value), ..]) =
            (left.peek_chunk(), right.peek_chunk())
        {
            // Both maps share the rest of this chunk, so skip it on both sides.
            if std::ptr::eq(left.current, right.current) {
                left.current = &[];
                right.current = &[];
                continue;
            }
            let order = K::cmp(key, other_key);
            if order != Ordering::Equal || !is_same(value, other_value) {
                different.insert(if order.is_le() { key } else { other_key });
            }
            if order.is_le() {
                left.next();
            }
            if order.is_ge() {
                right.next();
            }
        }
        different.extend(left.chain(right).map(|(key, _)| key));
        different
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Returns a chunk for changing it, after copying it if another map shares it.
    fn edit_chunk(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk])
    }

    /// The value of `key`, for changing it.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(position)) = self.locate(key) else { return None };
        Some(&mut self.edit_chunk(chunk)[position].1)
    }

    /// Like [`Self::get_mut`], but inserts the default value for a missing key.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        if !self.contains_key(&key) {
            self.insert(key.clone(), V::default());
        }
        self.get_mut(&key).expect("the key exists")
    }

    /// Sets the value of `key`, and returns the former one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (chunk, found) = self.locate(&key);
        if self.is_empty() {
            self.chunks = Arc::new(vec![Arc::default()]);
        }
        let entries = self.edit_chunk(chunk);
        match found {
            Ok(position) => return Some(std::mem::replace(&mut entries[position].1, value)),
            Err(position) => entries.insert(position, (key, value)),
        }
        if entries.len() > CHUNK_ENTRIES_MAX {
            let upper = entries.split_off(CHUNK_ENTRIES_MAX / 2);
            Arc::make_mut(&mut self.chunks).insert(chunk + 1, Arc::new(upper));
        }
        self.len += 1;
        None
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, Ok(position)) = self.locate(key) else { return None };
        let (_, value) = self.edit_chunk(chunk).remove(position);
        if self.chunks[chunk].is_empty() {
            Arc::make_mut(&mut self.chunks).remove(chunk);
        }
        self.len -= 1;
        Some(value)
    }

    /// Removes the entries that fail `is_kept`.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&K, &V) -> bool) {
        let before = self.clone();
        for (key, value) in &before {
            if !is_kept(key, value) {
                self.remove(key);
            }
        }
    }

    /// All entries, for changing them. It copies each shared entry that it visits.
    pub fn iter_mut<'m>(&'m mut self) -> EntriesMut<'m, K, V> {
        let open: ChunkOpener<'m, K, V> = |chunk| {
            let split: fn(&'m mut (K, V)) -> _ = |(key, value)| (&*key, value);
            Arc::make_mut(chunk).iter_mut().map(split)
        };
        Arc::make_mut(&mut self.chunks).iter_mut().flat_map(open)
    }

    /// The values of [`Self::iter_mut`].
    pub fn values_mut<'m>(&'m mut self) -> Projection<EntriesMut<'m, K, V>, &'m mut V> {
        let project: fn((&'m K, &'m mut V)) -> &'m mut V = |(_, value)| value;
        self.iter_mut().map(project)
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.list_differences(other, V::eq).is_empty()
    }
}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key exists")
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        map.extend(entries);
        map
    }
}

impl<K: Clone, V: Clone> IntoIterator for SharedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.chunks.iter().flat_map(|chunk| chunk.iter().cloned()).collect::<Vec<_>>().into_iter()
    }
}

impl<'m, K, V> IntoIterator for &'m SharedMap<K, V> {
    type Item = (&'m K, &'m V);
    type IntoIter = SharedEntries<'m, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'m, K: Ord + Clone, V: Clone> IntoIterator for &'m mut SharedMap<K, V> {
    type Item = (&'m K, &'m mut V);
    type IntoIter = EntriesMut<'m, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_matches_a_btree_map_and_compares_only_the_changed_chunk() {
        let mut map = SharedMap::<u32, u32>::default();
        let mut expected = BTreeMap::new();
        for step in 0..1_500_u32 {
            // 211 is prime, so this visits all keys below it in a scattered order.
            let key = step * 73 % 211;
            let before = map.clone();
            // Alternate between filling the map and emptying it.
            if (step / 300).is_multiple_of(2) {
                assert_eq!(map.insert(key, step), expected.insert(key, step));
            } else {
                assert_eq!(map.remove(&key), expected.remove(&key));
            }
            assert_eq!(map.len(), expected.len());
            assert!(map.iter().eq(&expected));
            assert!(map.iter_from(&key).eq(expected.range(key..)));

            let compared = Cell::new(0);
            let different = before.list_differences(&map, |old, new| {
                compared.set(compared.get() + 1);
                old == new
            });
            assert!(different.into_iter().eq((before.get(&key) != map.get(&key)).then_some(&key)));
            assert!(compared.get() <= CHUNK_ENTRIES_MAX);
        }
    }
}
