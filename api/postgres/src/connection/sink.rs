//! Receives the rows of a statement, and writes them to a spool.

use std::sync::Arc;

use aerodb_api_core::state::QueryParking;
use aerodb_api_session::{ReadPace, ResultSink};
use aerodb_sql::value::wire::copy::CopyFormat;
use aerodb_sql::value::wire::{WireFormat, pack_values, unpack_values};
use aerodb_sql::{RowType, SqlResult, SqlValue};
use pgwire::messages::data::MESSAGE_TYPE_BYTE_DATA_ROW;
use tokio::sync::oneshot;

use super::stream::{PIECE_BYTES, StreamReader, StreamWriter, open_stream, report_abandoned};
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

/// When the rows of a statement can be read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowDelivery {
    /// After it has ended.
    Whole,
    /// While it runs, if it is a read without side effects.
    Streamed,
}

/// How far the rows of a sink have been streamed.
enum StreamState {
    /// The first piece will open a stream, whose reader goes to this channel.
    Allowed(QueryParking, ReadPace, oneshot::Sender<SpoolingSink>),
    Open(StreamWriter),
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
    pub(super) delivery: RowDelivery,
    /// `None` if the rows stay in the spool.
    stream: Option<Box<StreamState>>,
    /// Set if the rows are in a stream instead of the spool.
    pub(super) reader: Option<StreamReader>,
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
            delivery: RowDelivery::Whole,
            stream: None,
            reader: None,
        }
    }

    /// Hands the spool over to the connection, unless the query may not wait for that.
    fn send_piece(&mut self, stream: StreamState) -> SqlResult<()> {
        let mut writer = match stream {
            StreamState::Open(writer) => writer,
            StreamState::Allowed(parking, pace, session) => {
                let (writer, reader) = open_stream(parking, pace);
                let sink = Self {
                    row_type: self.row_type.clone(),
                    reader: Some(reader),
                    ..Self::new(&self.storage, RowOutput::Packed)
                };
                session.send(sink).map_err(|_| report_abandoned())?;
                writer
            }
        };
        if writer.wait_for_reader(self.spool.count_bytes())? {
            writer
                .send(std::mem::replace(&mut self.spool, self.output.open_spool(&self.storage)))?;
            self.stream = Some(Box::new(StreamState::Open(writer)));
        }
        Ok(())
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

    fn allow_streaming(
        &mut self,
        parking: QueryParking,
        pace: ReadPace,
    ) -> Option<oneshot::Receiver<Self>> {
        if self.delivery == RowDelivery::Whole {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.stream = Some(Box::new(StreamState::Allowed(parking, pace, sender)));
        Some(receiver)
    }

    fn end_stream(&mut self) {
        // Dropping an unused channel would wake the session for nothing.
        self.stream.take_if(|stream| matches!(**stream, StreamState::Open(_)));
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
        }?;
        match self.stream.take_if(|_| self.spool.count_bytes() >= PIECE_BYTES) {
            Some(stream) => self.send_piece(*stream),
            None => Ok(()),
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
