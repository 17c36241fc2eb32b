//! Reads the IVF lists of a vector index through the derived cache, where each list is contiguous.

use crate::document::index::{EntryRole, find_ivf_list_range};
use crate::document::query_error::QueryError;
use crate::query::derived_cache::SegmentBuilder;
use crate::query::view::scan::entries::IndexWalk;
use crate::query::view::scan::segments::SegmentSource;
use crate::storage::error::Error;

/// The keys of one IVF list in ascending order. Each has a quantized vector and a document ID.
#[derive(Default)]
struct VectorList {
    keys: Vec<u8>,
    /// The offset in `keys` at which each key ends.
    ends: Vec<usize>,
}

impl SegmentBuilder for VectorList {
    type Segment = Self;

    fn push(&mut self, key: &[u8], _role: EntryRole) -> Result<(), Error> {
        self.keys.extend_from_slice(key);
        self.ends.push(self.keys.len());
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.keys.len() + size_of_val(self.ends.as_slice())
    }

    fn finish(mut self) -> Self {
        self.keys.shrink_to_fit();
        self.ends.shrink_to_fit();
        self
    }
}

/// Calls `visit` with each key of `list` at the source's revision. The order depends on the state
/// of the cache, so results must not depend on it.
pub(super) fn visit_list(
    source: &SegmentSource<'_>,
    list: u16,
    mut visit: impl FnMut(&[u8]) -> Result<(), QueryError>,
) -> Result<(), QueryError> {
    let Some(cached) = source.read(&list.to_be_bytes(), VectorList::default())? else {
        let SegmentSource { view, collection, index, revision, expired } = *source;
        let ranges = vec![find_ivf_list_range(list)];
        let mut walk =
            IndexWalk::new(view, collection, index, revision, ranges, false).with_deadline(expired);
        while walk.advance()? {
            visit(walk.key()?)?;
        }
        return Ok(());
    };
    let base: &VectorList = &cached.base;
    // Visit the cached keys that have not changed since, and then the changed keys that still
    // exist. A change without a role is a removal.
    let mut changed = cached.changes.iter().map(|change| &change.key[..]).peekable();
    let mut start = 0;
    for &end in &base.ends {
        let key = &base.keys[start..end];
        start = end;
        while changed.next_if(|changed| *changed < key).is_some() {}
        if changed.peek() != Some(&key) {
            visit(key)?;
        }
    }
    let mut added = cached.changes.iter().filter(|change| change.role.is_some());
    added.try_for_each(|change| visit(&change.key[..]))
}
