//! Sinks for result rows, which either collect the rows or hash them.

use std::sync::Arc;

use aerodb_sql::value::wire::{ValueEncoder, WireFormat, WireType};
use aerodb_sql::{ResultSink, RowType, SessionZone, SqlMeter, SqlResult, SqlType, SqlValue};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) trait RowSink {
    fn begin(&mut self, columns: &Arc<RowType>);
    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()>;
}

/// Lets a read stream its rows to a [`RowSink`].
pub(crate) struct StreamedRows<'a>(pub(crate) &'a mut dyn RowSink);

impl ResultSink for StreamedRows<'_> {
    fn begin_result(&mut self, columns: &Arc<RowType>) -> SqlResult<()> {
        self.0.begin(columns);
        Ok(())
    }

    fn push_row(&mut self, row: &[SqlValue], _: &mut SqlMeter) -> SqlResult<bool> {
        self.0.push(row).map(|()| true)
    }
}

/// Keeps the last result.
#[derive(Default)]
pub(crate) struct CollectedRows {
    pub(crate) types: Vec<SqlType>,
    pub(crate) rows: Vec<Vec<SqlValue>>,
}

impl RowSink for CollectedRows {
    fn begin(&mut self, columns: &Arc<RowType>) {
        self.types = columns.fields().iter().map(|(_, sql_type)| sql_type.clone()).collect();
        self.rows.clear();
    }

    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        self.rows.push(row.to_vec());
        Ok(())
    }
}

/// Hashes rows in PostgreSQL's text format, so that no internal format affects the checksum.
#[derive(Default)]
pub(crate) struct Checksum {
    pub(crate) hash: u64,
    columns: Option<Arc<RowType>>,
    zone: SessionZone,
    buffer: Vec<u8>,
}

impl RowSink for Checksum {
    fn begin(&mut self, columns: &Arc<RowType>) {
        self.columns = Some(columns.clone());
    }

    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        let columns = self.columns.as_ref().expect("the columns precede the rows");
        self.buffer.clear();
        for (position, ((_, value_type), value)) in columns.fields().iter().zip(row).enumerate() {
            let encoder = ValueEncoder {
                value_type,
                declared: &columns.declared_types()[position],
                wire_type: WireType::UNKNOWN,
                format: WireFormat::Text,
                zone: &self.zone,
                identify: &|_, _| WireType::UNKNOWN,
            };
            encoder.encode_field(value, &mut self.buffer)?;
        }
        self.hash = xxh3_64_with_seed(&self.buffer, self.hash);
        Ok(())
    }
}
