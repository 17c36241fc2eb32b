//! A sorted, persistent map. Versions of a catalog share most of their entries, so cloning a
//! version, changing it and comparing the two should cost only as much as the change.
//!
//! It is a B+ tree whose nodes are copied on write. Nodes split when they are full, and disappear
//! when they are empty.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::iter::Map;
use std::ops::Index;
use std::sync::Arc;
use std::{fmt, vec};

/// A change copies one node of each level, which has at most this many entries or children.
const NODE_ITEMS_MAX: usize = 16;

/// An iterator that maps the items of `I` to `T`. It uses a function pointer so that methods can
/// name their return types.
type Projection<I, T> = Map<I, fn(<I as Iterator>::Item) -> T>;
type EntriesMut<'m, K, V> = vec::IntoIter<(&'m K, &'m mut V)>;

/// A range of consecutive entries, which clones of the map share. It is never empty, and all
/// leaves have the same depth.
#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Arc<Self>>),
}

impl<K, V> Node<K, V> {
    fn first_key(&self) -> &K {
        match self {
            Self::Leaf(entries) => &entries[0].0,
            Self::Branch(children) => children[0].first_key(),
        }
    }

    fn height(&self) -> usize {
        match self {
            Self::Leaf(_) => 0,
            Self::Branch(children) => 1 + children[0].height(),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(entries) => entries.is_empty(),
            Self::Branch(children) => children.is_empty(),
        }
    }
}

/// Returns a function that compares a stored key with `key`.
fn compare_with<K: Borrow<Q>, Q: Ord + ?Sized>(key: &Q) -> impl Fn(&K) -> Ordering + Copy {
    move |stored| stored.borrow().cmp(key)
}

/// The position of the child to which the key belongs that `compare` looks for.
fn choose_child<K, V>(children: &[Arc<Node<K, V>>], compare: impl Fn(&K) -> Ordering) -> usize {
    // The first child is left out of the search, because it also takes all smaller keys.
    children[1..].partition_point(|child| compare(child.first_key()).is_le())
}

/// The position of that key, or else the position at which it belongs.
fn search_leaf<K, V>(entries: &[(K, V)], compare: impl Fn(&K) -> Ordering) -> Result<usize, usize> {
    let mut start = 0;
    let mut end = entries.len();
    // Unlike `binary_search_by`, this stops at the first match, which saves comparisons of names.
    while start < end {
        let middle = (start + end) / 2;
        match compare(&entries[middle].0) {
            Ordering::Less => start = middle + 1,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => end = middle,
        }
    }
    Err(start)
}

/// Removes the upper half of `items` if there are too many.
fn split_full<T>(items: &mut Vec<T>) -> Option<Vec<T>> {
    if items.len() <= NODE_ITEMS_MAX {
        return None;
    }
    let upper = items.split_off(NODE_ITEMS_MAX / 2);
    items.shrink_to_fit();
    Some(upper)
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Returns the former value, and the node that must follow this one if it has split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Self>) {
        match self {
            Self::Leaf(entries) => match search_leaf(entries, compare_with(&key)) {
                Ok(position) => (Some(std::mem::replace(&mut entries[position].1, value)), None),
                Err(position) => {
                    entries.insert(position, (key, value));
                    (None, split_full(entries).map(Self::Leaf))
                }
            },
            Self::Branch(children) => {
                let position = choose_child(children, compare_with(&key));
                let (former, upper) = Arc::make_mut(&mut children[position]).insert(key, value);
                if let Some(upper) = upper {
                    children.insert(position + 1, Arc::new(upper));
                }
                (former, split_full(children).map(Self::Branch))
            }
        }
    }

    fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => {
                search_leaf(entries, compare_with(key)).ok().map(|at| &mut entries[at].1)
            }
            Self::Branch(children) => {
                let position = choose_child(children, compare_with(key));
                Arc::make_mut(&mut children[position]).get_mut(key)
            }
        }
    }

    /// The caller must discard this node if it becomes empty.
    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => {
                search_leaf(entries, compare_with(key)).ok().map(|at| entries.remove(at).1)
            }
            Self::Branch(children) => {
                let position = choose_child(children, compare_with(key));
                let value = Arc::make_mut(&mut children[position]).remove(key);
                if children[position].is_empty() {
                    children.remove(position);
                }
                value
            }
        }
    }

    fn collect_mut<'m>(&'m mut self, all: &mut Vec<(&'m K, &'m mut V)>) {
        match self {
            Self::Leaf(entries) => {
                all.extend(entries.iter_mut().map(|(key, value)| (&*key, value)))
            }
            Self::Branch(children) => {
                children.iter_mut().for_each(|child| Arc::make_mut(child).collect_mut(all));
            }
        }
    }
}

/// A sorted map whose clones share the entries that neither has changed.
pub struct SharedMap<K, V> {
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

/// Iterates over a [`SharedMap`] in the order of its keys.
pub struct SharedEntries<'m, K, V> {
    /// The rest of the current leaf.
    entries: &'m [(K, V)],
    /// The nodes that follow it in its parent.
    siblings: &'m [Arc<Node<K, V>>],
    /// Likewise for its ancestors, from the root downwards.
    later: Vec<&'m [Arc<Node<K, V>>]>,
}

impl<'m, K, V> SharedEntries<'m, K, V> {
    /// The largest node that starts at the next entry, unless a leaf is open.
    fn peek_node(&mut self) -> Option<&'m Arc<Node<K, V>>> {
        if !self.entries.is_empty() {
            return None;
        }
        if self.siblings.is_empty() {
            self.siblings = self.later.pop()?;
        }
        self.siblings.first()
    }

    /// Moves past the result of [`Self::peek_node`].
    fn skip_node(&mut self) {
        self.siblings = &self.siblings[1..];
    }

    /// Replaces the result of [`Self::peek_node`] with its children or entries.
    fn open_node(&mut self) {
        let node = &self.siblings[0];
        self.skip_node();
        match &**node {
            Node::Leaf(entries) => self.entries = entries,
            Node::Branch(children) => {
                if !self.siblings.is_empty() {
                    self.later.push(self.siblings);
                }
                self.siblings = children;
            }
        }
    }

    /// The next entries, up to the end of their leaf. It is empty at the end of the map.
    fn peek_leaf(&mut self) -> &'m [(K, V)] {
        while self.peek_node().is_some() {
            self.open_node();
        }
        self.entries
    }

    /// Advances both iterators past the nodes that they share, if both are between two leaves.
    fn skip_shared_nodes(&mut self, other: &mut Self) {
        while let (Some(left), Some(right)) = (self.peek_node(), other.peek_node()) {
            if Arc::ptr_eq(left, right) {
                self.skip_node();
                other.skip_node();
            } else if left.height() >= right.height() {
                self.open_node();
            } else {
                other.open_node();
            }
        }
    }
}

impl<K, V> Clone for SharedEntries<'_, K, V> {
    fn clone(&self) -> Self {
        Self { later: self.later.clone(), ..*self }
    }
}

impl<'m, K, V> Iterator for SharedEntries<'m, K, V> {
    type Item = (&'m K, &'m V);

    fn next(&mut self) -> Option<Self::Item> {
        let [(key, value), rest @ ..] = self.peek_leaf() else { return None };
        self.entries = rest;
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

    /// Whether neither map has been changed since one was cloned from the other.
    pub fn is_shared_with(&self, other: &Self) -> bool {
        self.root.as_ref().map(Arc::as_ptr) == other.root.as_ref().map(Arc::as_ptr)
    }

    /// All entries.
    pub fn iter(&self) -> SharedEntries<'_, K, V> {
        let siblings = self.root.as_slice();
        SharedEntries { entries: &[], siblings, later: Vec::new() }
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

    /// The entry with this key.
    #[inline]
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.find_by(compare_with(key))
    }

    /// The entry for whose key `compare` returns `Equal`. It must agree with the order of the keys.
    #[inline]
    pub fn find_by(&self, compare: impl Fn(&K) -> Ordering + Copy) -> Option<(&K, &V)> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(children) => node = &children[choose_child(children, compare)],
                Node::Leaf(entries) => {
                    let (key, value) = &entries[search_leaf(entries, compare).ok()?];
                    return Some((key, value));
                }
            }
        }
    }

    /// The value of `key`.
    #[inline]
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
        let mut rest = self.iter();
        while rest.peek_node().is_some() {
            rest.siblings = &rest.siblings[choose_child(rest.siblings, compare_with(start))..];
            rest.open_node();
        }
        let (Ok(position) | Err(position)) = search_leaf(rest.entries, compare_with(start));
        rest.entries = &rest.entries[position..];
        rest
    }

    /// The keys that only one of the maps has, or whose two values fail `is_same`. Nodes that the
    /// maps share are skipped without comparing them.
    pub fn list_differences<'m>(
        &'m self,
        other: &'m Self,
        is_same: impl Fn(&V, &V) -> bool,
    ) -> BTreeSet<&'m K> {
        let mut different = BTreeSet::new();
        let mut left = self.iter();
        let mut right = other.iter();
        loop {
            left.skip_shared_nodes(&mut right);
            let ([(key, value), ..], [(other_key, other_value), ..]) =
                (left.peek_leaf(), right.peek_leaf())
            else {
                break;
            };
            // One side had opened this shared leaf before the other reached it.
            if std::ptr::eq(left.entries, right.entries) {
                left.entries = &[];
                right.entries = &[];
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
    /// The root for changing `key`, unless that is missing. Nothing is copied in vain.
    fn edit_root<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut Node<K, V>>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        self.root.as_mut().map(Arc::make_mut)
    }

    /// The value of `key`, for changing it.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.edit_root(key)?.get_mut(key)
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
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new())));
        let (former, upper) = Arc::make_mut(root).insert(key, value);
        if let Some(upper) = upper {
            *root = Arc::new(Node::Branch(vec![root.clone(), Arc::new(upper)]));
        }
        self.len += usize::from(former.is_none());
        former
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let value = self.edit_root(key)?.remove(key)?;
        self.len -= 1;
        if self.len == 0 {
            self.root = None;
        }
        Some(value)
    }

    /// Inserts `value`, or removes `key` if there is none.
    pub fn set(&mut self, key: K, value: Option<V>) {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        };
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

    /// All entries, for changing them. The map then shares nothing with its clones.
    pub fn iter_mut(&mut self) -> EntriesMut<'_, K, V> {
        let mut all = Vec::with_capacity(self.len);
        if let Some(root) = &mut self.root {
            Arc::make_mut(root).collect_mut(&mut all);
        }
        all.into_iter()
    }

    /// The values of [`Self::iter_mut`].
    pub fn values_mut<'m>(&'m mut self) -> Projection<EntriesMut<'m, K, V>, &'m mut V> {
        let project: fn((&'m K, &'m mut V)) -> &'m mut V = |(_, value)| value;
        self.iter_mut().map(project)
    }
}

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone(), len: self.len }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { root: None, len: 0 }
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
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        let entries = self.iter().map(|(key, value)| (key.clone(), value.clone()));
        entries.collect::<Vec<_>>().into_iter()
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
    fn it_matches_a_btree_map_and_compares_only_the_changed_leaf() {
        let mut map = SharedMap::<u32, u32>::default();
        let mut expected = BTreeMap::new();
        for step in 0..4_000_u32 {
            // 701 is prime, so this visits all keys below it in a scattered order.
            let key = step * 73 % 701;
            let before = map.clone();
            // Alternate between filling the map and emptying it.
            if (step / 800).is_multiple_of(2) {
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
            assert!(compared.get() <= NODE_ITEMS_MAX);
        }
    }

    #[test]
    fn distant_versions_of_different_heights_are_compared_exactly() {
        let mut versions = vec![SharedMap::<u32, u32>::default()];
        for round in 1..12_u32 {
            let mut map = versions[versions.len() - 1].clone();
            for step in 0..round * round * 7 {
                let key = (step * 389 + round * 97) % 1_999;
                map.set(key, (!(key + round).is_multiple_of(5)).then_some(round));
            }
            versions.push(map);
        }
        for left in &versions {
            for right in &versions {
                let keys = left.keys().chain(right.keys());
                let expected: BTreeSet<_> =
                    keys.filter(|key| left.get(key) != right.get(key)).collect();
                assert_eq!(left.list_differences(right, u32::eq), expected);
            }
        }
    }
}
