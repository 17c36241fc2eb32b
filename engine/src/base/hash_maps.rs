//! Hash maps for short, untrusted keys such as IDs. They use hashbrown with foldhash, which is
//! faster than the standard hasher for such keys. Seeds differ between processes, so collisions
//! cannot be precomputed, but foldhash resists timing attacks less than SipHash does. That is
//! acceptable because callers need an API key and the contents are bounded: pending writes, a run
//! of log entries, or the groups of a query. Iteration order is unspecified, so replicated state
//! must never depend on it (A1).

use std::hash::Hash;

pub(crate) use hashbrown::HashMap;
use indexmap::Equivalent;

/// A map that keeps insertion order.
pub(crate) type IndexMap<K, V> = indexmap::IndexMap<K, V, hashbrown::DefaultHashBuilder>;

/// A document, by its collection and its id.
pub(crate) type DocKey = (u32, String);

/// A borrowed [`DocKey`], for look-ups without a copy of the id.
#[derive(Hash)]
pub(crate) struct DocRef<'a>(pub(crate) u32, pub(crate) &'a str);

impl Equivalent<DocKey> for DocRef<'_> {
    fn equivalent(&self, (collection, id): &DocKey) -> bool {
        self.0 == *collection && self.1 == id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borrowed_document_key_finds_its_entry() {
        let key: DocKey = (7, "a".into());
        let map: HashMap<DocKey, u8> = [(key.clone(), 1)].into_iter().collect();
        let ordered: IndexMap<DocKey, u8> = [(key, 1)].into_iter().collect();
        for (reference, found) in
            [(DocRef(7, "a"), Some(&1)), (DocRef(7, "b"), None), (DocRef(8, "a"), None)]
        {
            assert_eq!((map.get(&reference), ordered.get(&reference)), (found, found));
        }
    }
}
