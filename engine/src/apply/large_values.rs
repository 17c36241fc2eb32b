//! Stores and deletes the chunks of [large values](crate::storage::state::large_value).

use aerodb_proto::LoggedValue;
use bytes::Bytes;

use super::effects::EffectWriter;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::large_value::{CHUNK_BYTES, ValueLocation, ValueReference};
use crate::storage::state::packed_row::RowView;
use crate::storage::state::{INDEX_HISTORY, keys};

/// The large values of a replaced version that its successor does not share.
#[derive(Default)]
pub(super) struct FormerValues {
    /// The keys of their chunks.
    pub(super) keys: Vec<Vec<u8>>,
    pub(super) bytes: usize,
}

impl FormerValues {
    /// Collects the values of `replaced` that the logged row `successor` lacks.
    pub(super) fn collect(
        collection: u32,
        replaced: &[ValueReference],
        successor: Option<RowView<'_>>,
    ) -> Self {
        let mut former = Self::default();
        for (at, reference) in replaced.iter().enumerate() {
            let is_equal = |other: &ValueReference| other.digest == reference.digest;
            let mut kept = successor.into_iter().flat_map(RowView::list_references);
            // Equal values of one row have the same chunks.
            if !replaced[..at].iter().any(is_equal) && !kept.any(|(_, other)| is_equal(&other)) {
                former.keys.extend(reference.list_keys(collection));
                former.bytes += reference.length as usize;
            }
        }
        former
    }
}

impl EffectWriter<'_> {
    /// Returns the logged `row` with the locations of its large values. A value keeps its location
    /// if the `replaced` version has it. Otherwise it is taken from `logged` and stored.
    pub(super) fn store_large_values(
        &mut self,
        collection: u32,
        position: u32,
        row: RowView<'_>,
        replaced: &[ValueReference],
        logged: &[LoggedValue],
    ) -> Result<Bytes, Error> {
        let mut stored = replaced.to_vec();
        let located = row.relocate_values(|slot, reference| {
            if let Some(equal) = stored.iter().find(|it| it.digest == reference.digest) {
                return Ok(equal.location);
            }
            let content = logged.iter().find(|it| it.digest == reference.digest[..]);
            let content = content.map(|it| &it.content);
            let Some(content) = content.filter(|it| it.len() == reference.length as usize) else {
                let problem = "a log entry refers to a large value that does not exist";
                return Err(Error::Inconsistent(problem.into()));
            };
            let location =
                ValueLocation { revision: self.meta.revision, position, slot: slot as u16 };
            let reference = ValueReference { location, ..*reference };
            for (key, chunk) in reference.list_keys(collection).zip(content.chunks(CHUNK_BYTES)) {
                self.batch.set(INDEX_HISTORY, key.into(), Some(content.slice_ref(chunk)));
            }
            stored.push(reference);
            Ok(location)
        });
        located.map(Bytes::from)
    }

    /// Deletes the large values that the hidden batch at `revision` has stored.
    pub(super) fn revert_large_values(
        &mut self,
        raw: &dyn KvSnapshot,
        collection: u32,
        revision: u64,
    ) -> Result<(), Error> {
        if crate::planted!("chunks-kept-after-rollback") {
            return Ok(());
        }
        let (from, to) = keys::value_range(collection, revision..revision + 1);
        // Range tombstones slow down reads, and most batches have no large value.
        if raw.share_files(collection)?.scan(INDEX_HISTORY, &from, &to, false).next()?.is_some() {
            self.batch.delete_range(INDEX_HISTORY, from, to);
        }
        Ok(())
    }
}
