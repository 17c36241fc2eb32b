//! Receives the rows of a statement, and writes them to a spool.

use std::sync::Arc;

use aerodb_sql::value::wire::copy::CopyFormat;
use aerodb_sql::value::wire::{WireFormat, pack_values, unpack_values};
use aerodb_sql::{RowType, SqlResult, SqlValue};
use pgwire::messages::data::MESSAGE_TYPE_BYTE_DATA_ROW;

use crate::session::ResultSink;
use crate::wire::messages::{HEADER_BYTES, tag};
use crate::wire::rows::{RowEncoder, check_row_size};
use crate::wire::spool::{ConnectionStorage, ResultSpool};

/// The form in which rows are spooled.
pub(super) enum RowOutput {
    /// `DataRow` messages.
    Messages(RowEncoder),
    /// `CopyData` messages.
    Copy(RowEncoder, CopyFormat),
    /// An internal encoding, for a cursor. Each fetch converts it to the formats that it requests.
    Packed,
}

impl RowOutput {
    fn open_spool(&self, storage: &ConnectionStorage) -> ResultSpool {
        match self {
            Self::Copy(..) => ResultSpool::for_copy(storage),
            Self::Messages(_) | Self::Packed => ResultSpool::new(storage),
        }
    }
}

/// Encodes each row and appends it to a spool, which buffers the result until it is sent.
pub(super) struct SpoolingSink {
    output: RowOutput,
    storage: Arc<ConnectionStorage>,
    pub(super) spool: ResultSpool,
    /// `None` if the statement returns no rows.
    pub(super) row_type: Option<Arc<RowType>>,
    pub(super) row_count: u64,
    pub(super) last_writing_row: u64,
    pub(super) has_local_effects: bool,
    /// Whether a later fetch can compute further rows.
    pub(super) is_suspended: bool,
}

impl SpoolingSink {
    pub(super) fn new(storage: &Arc<ConnectionStorage>, output: RowOutput) -> Self {
        let spool = output.open_spool(storage);
        Self {
            output,
            storage: storage.clone(),
            spool,
            row_type: None,
            row_count: 0,
            last_writing_row: 0,
            has_local_effects: false,
            is_suspended: false,
        }
    }
}

impl ResultSink for SpoolingSink {
    fn begin(&mut self, columns: &Arc<RowType>) -> SqlResult<()> {
        // A statement that runs again starts a new result.
        if self.row_type.replace(columns.clone()).is_some() {
            self.spool = self.output.open_spool(&self.storage);
            self.row_count = 0;
        }
        Ok(())
    }

    fn set_last_writing_row(&mut self, row: u64) {
        self.last_writing_row = row;
    }

    fn mark_local_effects(&mut self) {
        self.has_local_effects = true;
    }

    fn set_suspended(&mut self, is_suspended: bool) {
        self.is_suspended = is_suspended;
    }

    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        let row_type = self.row_type.as_deref().expect("the columns precede the rows");
        let earlier_rows = self.row_count;
        self.row_count += 1;
        match &self.output {
            RowOutput::Messages(encoder) => self
                .spool
                .append(MESSAGE_TYPE_BYTE_DATA_ROW, |body| encoder.encode(row_type, row, body)),
            RowOutput::Copy(encoder, format) => self.spool.append(tag::COPY_DATA, |body| {
                write_copy_row(format, encoder, row_type, row, earlier_rows, body)
            }),
            RowOutput::Packed => self.spool.append(MESSAGE_TYPE_BYTE_DATA_ROW, |body| {
                check_row_size(SqlValue::count_bytes(row)).map(|()| pack_values(row, body))
            }),
        }
    }
}

/// Reads a row that was spooled as [`RowOutput::Packed`].
pub(super) async fn read_packed_row(spool: &mut ResultSpool) -> SqlResult<Option<Vec<SqlValue>>> {
    spool.read_message().await?.map(|message| unpack_values(&message[HEADER_BYTES..])).transpose()
}

fn write_copy_row(
    format: &CopyFormat,
    encoder: &RowEncoder,
    row_type: &RowType,
    row: &[SqlValue],
    earlier_rows: u64,
    output: &mut Vec<u8>,
) -> SqlResult<()> {
    if matches!(format.value_format(), WireFormat::Binary) {
        CopyFormat::write_binary_header(earlier_rows, output);
        return encoder.encode(row_type, row, output);
    }
    let mut text = Vec::new();
    encoder.encode_each(row_type, row, output, |position, codec, value, output| {
        text.clear();
        codec.encode(value, &mut text)?;
        format.write_value(position, (!value.is_null()).then_some(text.as_slice()), output);
        Ok(())
    })?;
    output.push(b'\n');
    Ok(())
}
