//! Reads index entries through the derived cache, and builds the segments that it lacks. A
//! *segment* is the in-memory form of all entries with one key prefix, such as a posting list or an
//! IVF list.

use super::deadline::{self, DeadlineCheck};
use crate::document::index::CompiledIndex;
use crate::document::query_error::QueryError;
use crate::query::derived_cache::{SegmentBuilder, SegmentLookup, SegmentRead};
use crate::query::view::StateView;
use crate::query::view::marked::MarkedRead;
use crate::storage::kv::prefix_end;
use crate::storage::state::keys;

/// An index, and a revision at which it is complete and can be read.
#[derive(Clone, Copy)]
pub(super) struct SegmentSource<'a> {
    pub(super) view: &'a StateView,
    pub(super) collection: u32,
    pub(super) index: &'a CompiledIndex,
    pub(super) revision: u64,
    pub(super) expired: DeadlineCheck<'a>,
}

impl SegmentSource<'_> {
    /// The entries whose values start with `prefix`. Returns `None` if they do not fit into the
    /// cache or another query is loading them; the caller then scans the index instead.
    pub(super) fn read<B: SegmentBuilder>(
        &self,
        prefix: &[u8],
        mut builder: B,
    ) -> Result<Option<SegmentRead<B::Segment>>, QueryError> {
        let Self { view, collection, index, revision, expired } = *self;
        // The cache records hidden writes under their revisions, and they may yet be reverted.
        let cached_revision = match view.find_marked_read(collection) {
            None => revision,
            Some(MarkedRead::Before(before)) => revision.min(before),
            Some(MarkedRead::OwnWrites(_)) => return Ok(None),
        };
        let key = keys::index_position(collection, index.definition.id, prefix);
        let mut build = match view.derived_cache.look_up::<B::Segment>(&key, cached_revision) {
            SegmentLookup::Hit(read) => return Ok(Some(read)),
            SegmentLookup::Unavailable => return Ok(None),
            SegmentLookup::Miss(build) => build,
        };
        deadline::check(expired)?;
        let end = prefix_end(prefix).unwrap_or_else(|| vec![u8::MAX; prefix.len() + 1]);
        let range = (prefix.to_vec(), end);
        let fits =
            view.visit_entries(collection, index, revision, &range, expired, |key, role| {
                builder.push(key, role)?;
                Ok(build.grow(builder.bytes()))
            })?;
        Ok(fits.then(|| build.finish(builder)))
    }
}
