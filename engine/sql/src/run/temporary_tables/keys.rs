//! Checks the unique keys of large temporary tables, which are stored in *segments* (see
//! `segments.rs`).
//!
//! A plain insert does not receive the existing segments, so that its cost does not grow with the
//! table, and it therefore cannot find duplicates in them. The client's node has all segments, and
//! checks the new rows afterwards against cached hashes of their keys.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::packing::unpack_definition;
use super::saved::{SavedTable, SavedTables};
use super::{read_key, report_duplicate_key};
use crate::base::SqlResult;
use crate::catalog::IndexDefinition;
use crate::syntax::keywords::IndexKind;
use crate::value::SqlValue;
use crate::value::wire::unpack_rows;

/// The memory of one hash in a set.
const HASH_BYTES: usize = 16;

/// A cache of the keys in a connection's segments, by table name and index position.
#[derive(Clone, Debug, Default)]
pub struct SegmentKeys(BTreeMap<(String, usize), HashedSegments>);

/// The key hashes of one index, for those segments of a table that have been checked so far.
#[derive(Clone, Debug, Default)]
struct HashedSegments {
    definition: Arc<[u8]>,
    segments: Vec<Arc<[u8]>>,
    hashes: BTreeSet<u64>,
}

/// The keys of `packed` rows, except for those with a null.
fn list_keys(index: &IndexDefinition, packed: &[u8]) -> SqlResult<Vec<Vec<SqlValue>>> {
    let mut rows = unpack_rows(packed)?;
    // The last row is not data: it holds the next row version number.
    rows.pop();
    let keys = rows.iter().map(|row| read_key(index, row));
    Ok(keys.filter(|key| !key.iter().any(SqlValue::is_null)).collect())
}

impl HashedSegments {
    /// Returns the hashes of the keys in `packed`. Fails if an earlier segment has one of the keys.
    fn check_rows(&self, index: &IndexDefinition, packed: &[u8]) -> SqlResult<Vec<u64>> {
        let mut hashes = Vec::new();
        let mut suspects = BTreeSet::new();
        for key in list_keys(index, packed)? {
            let mut hasher = DefaultHasher::new();
            key.hash(&mut hasher);
            let hash = hasher.finish();
            hashes.push(hash);
            if self.hashes.contains(&hash) {
                suspects.insert(key);
            }
        }
        // Equal hashes can be a collision, so compare the actual keys.
        if !suspects.is_empty() {
            for segment in &self.segments {
                if list_keys(index, segment)?.iter().any(|key| suspects.contains(key)) {
                    return Err(report_duplicate_key(index));
                }
            }
        }
        Ok(hashes)
    }

    /// Checks the new segments of `table` and the rows that follow them. The cache is rebuilt if
    /// the definition or an earlier segment has changed.
    fn check_table(&mut self, index: &IndexDefinition, table: &SavedTable) -> SqlResult<()> {
        let segments: Vec<_> = table.segments.iter().filter_map(|it| it.rows.clone()).collect();
        let is_prefix = self.segments.len() <= segments.len()
            && self.segments.iter().zip(&segments).all(|(old, new)| Arc::ptr_eq(old, new));
        if !is_prefix || self.definition != table.definition {
            *self = Self { definition: table.definition.clone(), ..Self::default() };
        }
        for segment in segments.into_iter().skip(self.segments.len()) {
            let hashes = self.check_rows(index, &segment)?;
            self.hashes.extend(hashes);
            self.segments.push(segment);
        }
        // The rows after the last segment can still change, so their hashes are not cached.
        self.check_rows(index, &table.rows).map(drop)
    }
}

impl SegmentKeys {
    /// The size of the hashes.
    pub fn count_bytes(&self) -> usize {
        self.0.values().map(|it| it.hashes.len() * HASH_BYTES).sum()
    }

    /// Checks the rows that have been added to `tables`, and returns the updated cache.
    ///
    /// # Errors
    /// If they violate a unique key. The statement that has added them must then roll back.
    pub fn check(mut self, tables: &SavedTables) -> SqlResult<Self> {
        let mut checked = BTreeMap::new();
        for table in tables.0.iter().filter(|table| !table.segments.is_empty()) {
            let (definition, _) = unpack_definition(table)?;
            for (position, index) in definition.indexes.iter().enumerate() {
                if index.kind != IndexKind::Plain {
                    let id = (table.name.clone(), position);
                    let mut hashed = self.0.remove(&id).unwrap_or_default();
                    hashed.check_table(index, table)?;
                    checked.insert(id, hashed);
                }
            }
        }
        Ok(Self(checked))
    }
}
