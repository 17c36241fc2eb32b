//! The format in which a load logs its new rows. A [`RowRun`] holds the rows of a whole batch, so
//! it is encoded and decoded without an allocation for each row.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, HiddenBatch, PutDoc, RowRun, hidden_batch};
use aerodb_sql::{PrefixDecoder, PrefixEncoder};
use bytes::Bytes;

use super::packed_row::{RowView, restore_names};
use crate::storage::error::Error;

/// Set in an element of [`RowRun::row_sizes`] if the row omits its field names.
const OMITS_NAMES: u32 = 1;

/// A run under construction.
#[derive(Default)]
pub(crate) struct RowRunBuilder {
    ids: PrefixEncoder,
    rows: Vec<u8>,
    row_sizes: Vec<u32>,
    /// The field names of the last row.
    name_block: Vec<u8>,
    omitted_bytes: usize,
}

impl RowRunBuilder {
    /// Appends a row that has no large values.
    pub(crate) fn push(&mut self, id: &str, row: RowView<'_>) {
        self.ids.push(id.as_bytes());
        let name_block = row.name_block();
        if name_block == self.name_block {
            let [values, directory] = row.split_around_names();
            self.rows.extend_from_slice(values);
            self.rows.extend_from_slice(directory);
            self.row_sizes.push(2 * (values.len() + directory.len()) as u32 + OMITS_NAMES);
            self.omitted_bytes += name_block.len();
        } else {
            name_block.clone_into(&mut self.name_block);
            self.rows.extend_from_slice(row.bytes);
            self.row_sizes.push(2 * row.bytes.len() as u32);
        }
    }

    pub(crate) fn row_count(&self) -> usize {
        self.row_sizes.len()
    }

    /// The approximate size of the rows once they are stored.
    pub(crate) fn measure_bytes(&self) -> usize {
        self.ids.block().len() + self.rows.len() + self.omitted_bytes
    }

    /// The run, whose creation time is left to the decide task.
    pub(crate) fn finish(self, reserved_xmin: u64) -> RowRun {
        RowRun {
            ids: self.ids.finish().into(),
            rows: self.rows.into(),
            row_sizes: self.row_sizes,
            created_ms: 0,
            reserved_xmin,
        }
    }
}

/// Reads the IDs of a run.
pub(crate) struct RunIds(PrefixDecoder<Bytes>);

impl RunIds {
    pub(crate) fn new(block: Bytes) -> Self {
        Self(PrefixDecoder::new(block))
    }

    pub(crate) fn read_next(&mut self) -> Result<Option<&[u8]>, Error> {
        self.0.read_next().map_err(|error| Error::malformed("the IDs of new rows", error))
    }
}

/// Visits the ID and the packed row of each row in `run`.
pub(crate) fn visit_run_rows(
    run: &RowRun,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let corrupt = || Error::malformed("a run of rows", "its IDs and rows do not match");
    let mut ids = RunIds::new(run.ids.clone());
    let mut unread = &run.rows[..];
    let mut name_block: &[u8] = &[];
    let mut restored = Vec::new();
    for size in &run.row_sizes {
        let logged = unread.split_off(..*size as usize / 2).ok_or_else(corrupt)?;
        let row = if size & OMITS_NAMES == 0 {
            name_block = RowView::parse(logged)?.name_block();
            logged
        } else {
            restored.clear();
            restore_names(logged, name_block, &mut restored).ok_or_else(corrupt)?;
            &restored
        };
        visit(ids.read_next()?.ok_or_else(corrupt)?, row)?;
    }
    if unread.is_empty() && ids.read_next()?.is_none() { Ok(()) } else { Err(corrupt()) }
}

/// The writes of `batch`, with a [`PutDoc`] without index changes for each row of a run. It serves
/// tools that read the log.
///
/// # Errors
/// When a run is damaged.
pub fn expand_row_runs(batch: &HiddenBatch) -> Result<Vec<Effect>, Error> {
    let Some(hidden_batch::Action::Write(writes)) = &batch.action else { return Ok(Vec::new()) };
    let [Effect { kind: Some(Kind::RowRun(run)) }] = &writes.effects[..] else {
        return Ok(writes.effects.clone());
    };
    let mut effects = Vec::new();
    visit_run_rows(run, |id, row| {
        let put = PutDoc {
            collection_id: batch.collection_id,
            id: Bytes::copy_from_slice(id),
            packed_row: Bytes::copy_from_slice(row),
            created_ms: run.created_ms,
            updated_ms: run.created_ms,
            reserved_xmin: run.reserved_xmin,
            ..PutDoc::default()
        };
        effects.push(Effect { kind: Some(Kind::PutDoc(put)) });
        Ok(())
    })?;
    Ok(effects)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::state::packed_row::RowPacker;
    use crate::storage::state::row_cell::RowCell;

    #[test]
    fn a_run_returns_its_rows_unless_it_is_damaged() {
        let mut builder = RowRunBuilder::default();
        let mut expected = Vec::new();
        for (id, name, number) in
            [("b1", "first", 1), ("b", "first", 70_000), ("a", "other", 0), ("c", "other", 1)]
        {
            let mut packer = RowPacker::new(id.as_bytes(), 1, 0);
            packer.push(name.as_bytes(), RowCell::Int(number));
            let row = packer.finish().unwrap();
            builder.push(id, row.view());
            expected.push((id.as_bytes().to_vec(), row.bytes.to_vec()));
        }
        let run = builder.finish(0);
        let mut found = Vec::new();
        let mut collect = |id: &[u8], row: &[u8]| {
            found.push((id.to_vec(), row.to_vec()));
            Ok(())
        };
        visit_run_rows(&run, &mut collect).unwrap();
        assert_eq!(found, expected);
        assert_eq!(run.rows.windows(5).filter(|bytes| bytes == b"first").count(), 1);

        for damaged in [
            RowRun { ids: Bytes::new(), ..run.clone() },
            RowRun { rows: run.rows.slice(1..), ..run.clone() },
            RowRun { row_sizes: run.row_sizes[..2].to_vec(), ..run.clone() },
        ] {
            assert!(visit_run_rows(&damaged, |_, _| Ok(())).is_err());
        }
    }
}
