//! Applies the [runs of new rows](crate::storage::state::row_run) of a load. A run needs no lookups,
//! and has one change event for all its rows.

use aerodb_proto::RowRun;
use bytes::Bytes;

use super::effects::EffectWriter;
use crate::base::shared_bytes::SharedBytes;
use crate::storage::error::Error;
use crate::storage::state::record::RecordView;
use crate::storage::state::row_run::{RunIds, visit_run_rows};
use crate::storage::state::stored_event::{EVENT_BYTES_MIN, RowSpan};
use crate::storage::state::{CHANGE, DOC, keys};

impl EffectWriter<'_> {
    /// Stores the rows of `run`. No other effect of this log entry may write to `collection`.
    pub(super) fn insert_run(&mut self, collection: u32, run: &RowRun) -> Result<(), Error> {
        let revision = self.meta.revision;
        let mut shared = SharedBytes::default();
        let mut rows: Vec<(Bytes, Bytes)> = Vec::with_capacity(run.row_sizes.len());
        let mut json_bytes = 0;
        visit_run_rows(run, |id, row| {
            let record = RecordView::from_run(run, row, revision);
            json_bytes += record.measure_json()? as u64;
            rows.push((self.build_key(collection, id), shared.build(|out| record.write(out))));
            Ok(())
        })?;

        let row_count = rows.len() as u64;
        let bytes = row_count * EVENT_BYTES_MIN + run.ids.len() as u64;
        let counts = self.load_counts(collection)?;
        counts.documents += row_count;
        counts.bytes += json_bytes;
        counts.history_bytes_written += bytes;
        let span = RowSpan { bytes, written: counts.history_bytes_written };
        self.batch.put(
            CHANGE,
            keys::change(collection, revision, 0),
            span.encode_inserts(&run.ids),
        );

        // Key order is the fastest to insert.
        rows.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
        for (key, record) in rows {
            self.batch.set(DOC, key, Some(record));
        }
        self.loaded = Some(collection);
        Ok(())
    }
}

/// The keys of the rows that a run with this block of `ids` has inserted.
pub(super) fn list_inserted_keys(collection: u32, ids: Bytes) -> Result<Vec<Vec<u8>>, Error> {
    let mut ids = RunIds::new(ids);
    let mut inserted = Vec::new();
    while let Some(id) = ids.read_next()? {
        inserted.push(keys::doc(collection, id));
    }
    Ok(inserted)
}
