//! Index cardinality: the number of distinct values in the first field, which shows users how
//! selective an index is.

use aerodb_proto::Collection;

use crate::document::index::{CompiledIndex, EntryRange};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::scan::entries::IndexWalk;
use crate::query::view::scan::parts::DividedRange;
use crate::storage::kv::prefix_end;
use crate::storage::state::{INDEX, keys};

/// Distinct values that are counted exactly; a larger number is estimated.
const COUNTED_MAX: u64 = if cfg!(test) { 8 } else { 256 };
/// The number of sampled positions in the index, and of entries read at each.
const SAMPLE_POSITIONS: usize = 8;
const SAMPLE_ENTRIES: u64 = 512;

impl StateView {
    /// The number of distinct values in the first field of each index, in the order of
    /// [`StateView::indexes`]: exact up to a few hundred, an estimate beyond.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn distinct_values(&self, collection: &Collection) -> Result<Vec<u64>, QueryError> {
        self.catalog
            .indexes(collection.id)
            .iter()
            .filter(|index| index.definition.replaces == 0)
            .map(|index| self.estimate_cardinality(collection, index))
            .collect()
    }

    /// Counts distinct values by seeking from each to the next. Beyond [`COUNTED_MAX`], it
    /// extrapolates from how often the value changes in evenly spaced samples.
    fn estimate_cardinality(
        &self,
        collection: &Collection,
        index: &CompiledIndex,
    ) -> Result<u64, QueryError> {
        let entries = self.index_counts(collection, index)?.entries;
        let walk = |from: &[u8]| {
            let ranges = vec![(from.to_vec(), vec![u8::MAX])];
            IndexWalk::new(self, collection.id, index, self.revision(), ranges, false)
        };
        let (mut counted, mut all) = (0, walk(&[]));
        while all.advance()? {
            if counted == COUNTED_MAX {
                let prefix = keys::index_prefix(collection.id, index.definition.id);
                let range: EntryRange = (Vec::new(), vec![u8::MAX]);
                let mut positions = self.find_boundaries(
                    &DividedRange { cf: INDEX, prefix, range: &range, byte_min: 0 },
                    SAMPLE_POSITIONS,
                )?;
                positions.push(Vec::new());
                let (mut sampled, mut value_changes) = (0, 0);
                for position in positions {
                    let (entries, changes) = sample_entries(walk(&position))?;
                    (sampled, value_changes) = (sampled + entries, value_changes + changes);
                }
                return Ok((entries.saturating_mul(value_changes) / sampled.max(1))
                    .clamp(counted + 1, entries.max(counted + 1)));
            }
            counted += 1;
            let value = &all.key()?[..all.leading_length(1)?];
            let next = prefix_end(value).unwrap_or_else(|| vec![u8::MAX]);
            all.skip_to(next);
        }
        Ok(counted)
    }
}

/// Reads up to [`SAMPLE_ENTRIES`] entries. Returns their number and how often the value changed.
fn sample_entries(mut walk: IndexWalk<'_>) -> Result<(u64, u64), QueryError> {
    let (mut sampled, mut changes, mut value) = (0, 0, Vec::new());
    while sampled < SAMPLE_ENTRIES && walk.advance()? {
        let length = walk.leading_length(1)?;
        let found = &walk.key()?[..length];
        if sampled > 0 && value != found {
            changes += 1;
        }
        found.clone_into(&mut value);
        sampled += 1;
    }
    Ok((sampled, changes))
}
