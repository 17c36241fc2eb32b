//! Runs `COPY`. `COPY TO` is a query, and `COPY FROM` is one `INSERT` of all its rows.
//!
//! Those rows are decoded into a spool, which overflows to a temporary file, before the statement
//! starts. A slow client therefore occupies no thread on the leader, and the statement can run
//! again after a lock wait or a failover.

use std::sync::Arc;

use aerodb_proto::FEATURE_LEVEL_11;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::syntax::commands::protocol_commands::{CopiedTable, CopySource};
use aerodb_sql::value::wire::copy::{
    CopyBatch, CopyDirection, CopyFormat, CopyOption, CopyReader, CopyRow,
};
use aerodb_sql::value::wire::{ValueDecoder, WireFormat};
use aerodb_sql::{
    ParameterSpool, RowType, SqlError, SqlResult, SqlType, SqlValue, limit_conversion,
};
use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse};
use tokio::task::block_in_place;

use super::execution::StatementInput;
use super::sink::RowOutput;
use super::statements::ClientStatement;
use super::{ClientConnection, build_cancellation_error};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::session::CopyInput;
use crate::wire::errors::{ConnectionError, ConnectionResult, report_violation};
use crate::wire::messages::ClientMessage;
use crate::wire::rows::{FormatList, ResultColumns};

/// The size of the packed rows at which a batch of `COPY FROM` ends.
const BATCH_BYTES: usize = 1 << 20;

/// Decodes the rows of `COPY FROM`.
pub(super) struct CopiedRows {
    reader: CopyReader,
    /// The row that was read last.
    row: CopyRow,
    decoder: ValueDecoder,
    format: WireFormat,
    row_type: Arc<RowType>,
    row_count: u64,
}

impl CopiedRows {
    /// Reads the next row. Returns false unless all of it has arrived.
    fn read_row(&mut self) -> SqlResult<bool> {
        let number = self.row_count + 1;
        let locate = |error| add_location(error, format!("In row {number} of the data."));
        let has_row = self.reader.read_row(&mut self.row).map_err(locate)?;
        self.row_count += u64::from(has_row);
        Ok(has_row)
    }

    fn visit_fields(
        &self,
        mut visit: impl FnMut(Option<&[u8]>, &SqlType) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let number = self.row_count;
        for ((name, value_type), field) in self.row_type.fields().iter().zip(self.row.fields()) {
            let locate = |error| add_location(error, format!("In row {number}, column {name}."));
            visit(field, value_type).map_err(locate)?;
        }
        Ok(())
    }

    /// Decodes the row that was read last.
    pub(super) fn decode_row(&self) -> SqlResult<SqlValue> {
        let mut charge = limit_conversion();
        let mut values = Vec::with_capacity(self.row_type.fields().len());
        self.visit_fields(|field, value_type| {
            values.push(self.decoder.decode(field, value_type, self.format, &mut charge)?);
            Ok(())
        })?;
        Ok(SqlValue::row(&self.row_type, values))
    }

    /// Adds the row that was read last to `batch`.
    fn pack_row(&self, batch: &mut CopyBatch) -> SqlResult<()> {
        let mut charge = limit_conversion();
        self.visit_fields(|field, value_type| {
            batch.push_field(&self.decoder, field, value_type, self.format, &mut charge)
        })
    }
}

fn add_location(mut error: SqlError, location: String) -> SqlError {
    error.detail.get_or_insert(location);
    error
}

fn quote_table(table: &CopiedTable) -> String {
    let parts = table.name.schema.iter().chain([&table.name.name]);
    parts.map(|part| quote_always(part)).collect::<Vec<_>>().join(".")
}

fn require_columns(query: &ClientStatement) -> SqlResult<Arc<ResultColumns>> {
    query.columns.clone().ok_or_else(|| {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY query must have a RETURNING clause")
    })
}

impl ClientConnection<'_> {
    /// Returns the quoted, comma-separated names of the columns to copy. The default is all columns
    /// except generated ones.
    async fn list_copied_columns(&mut self, table: &CopiedTable) -> SqlResult<String> {
        let mut names = table.columns.clone();
        if names.is_empty() {
            let query =
                self.prepare_text(&format!("select * from {}", quote_table(table)), &[]).await?;
            let view = self.session.view()?;
            let path = self.session.search_path(&view);
            let generated =
                view.sql_schema().catalog().list_generated_columns(&table.name, path.as_deref());
            names.extend(require_columns(&query)?.row_type.fields().iter().map(|it| it.0.clone()));
            names.retain(|name| !generated.contains(name));
        }
        Ok(names.iter().map(|name| quote_always(name)).collect::<Vec<_>>().join(", "))
    }

    /// Runs `COPY .. TO STDOUT`, and returns the number of rows sent.
    pub(super) async fn copy_to_client(
        &mut self,
        source: &CopySource,
        options: &[CopyOption],
        is_last: bool,
    ) -> ConnectionResult<u64> {
        let text = match source {
            CopySource::Query(query) => query.clone(),
            CopySource::Table(table) => {
                let names = self.list_copied_columns(table).await?;
                format!("select {names} from {}", quote_table(table))
            }
        };
        let query = self.prepare_text(&text, &[]).await?;
        let columns = require_columns(&query)?;
        let format = CopyFormat::new(options, &columns.row_type, CopyDirection::ToClient)?;
        let encoder =
            self.build_encoder(Some(&columns), &FormatList::for_all(format.value_format()))?;
        let output = RowOutput::Copy(encoder, format.clone());
        let input =
            StatementInput { parameters: Vec::new(), output, is_last, rows_max: None, fetch: None };
        let rows = self.run_in_session(&query, input).await?.rows;

        let codes = vec![format.value_format() as i16; columns.wire_types.len()];
        self.transport.send(&CopyOutResponse::new(
            format.value_format() as i8,
            codes.len() as i16,
            codes,
        ));
        if let Some(header) = format.build_header_line() {
            self.transport.send(&CopyData::new(header.into()));
        }
        self.send_rows(rows.spool).await?;
        if let Some(trailer) = format.build_trailer(rows.row_count) {
            self.transport.send(&CopyData::new(trailer.into()));
        }
        self.transport.send(&CopyDone::new());
        Ok(rows.row_count)
    }

    /// Prepares a statement that inserts the rows in `$1`, and returns it with their type.
    async fn prepare_insert(
        &mut self,
        table: &CopiedTable,
        condition: Option<&str>,
    ) -> SqlResult<(ClientStatement, Arc<RowType>)> {
        let target = quote_table(table);
        let names = self.list_copied_columns(table).await?;
        // This query never runs. Preparing it resolves the types of the columns.
        let query = self.prepare_text(&format!("select {names} from {target}"), &[]).await?;
        let row_type = require_columns(&query)?.row_type.clone();
        let text = format!(
            "insert into {target} ({names}) overriding system value \
             select {names} from pg_catalog.unnest($1) as {} where ({})",
            quote_always(&table.name.name),
            condition.unwrap_or("true")
        );
        let declared = [Some(SqlType::Row(row_type.clone()).to_array())];
        Ok((self.prepare_text(&text, &declared).await?, row_type))
    }

    /// Runs `COPY .. FROM STDIN`, and returns the number of rows inserted.
    pub(super) async fn copy_from_client(
        &mut self,
        table: &CopiedTable,
        options: &[CopyOption],
        condition: Option<&str>,
        is_last: bool,
    ) -> ConnectionResult<u64> {
        let (mut insert, row_type) = self.prepare_insert(table, condition).await?;
        let format = CopyFormat::new(options, &row_type, CopyDirection::FromClient)?;
        // Reserve memory for the reader's buffer.
        let _reader_memory = self.storage.memory.lease(MESSAGE_BYTES_MAX)?;
        let codes = vec![format.value_format() as i16; row_type.fields().len()];
        self.transport.send(&CopyInResponse::new(
            format.value_format() as i8,
            codes.len() as i16,
            codes,
        ));
        let mut copied = CopiedRows {
            format: format.value_format(),
            reader: CopyReader::new(format, MESSAGE_BYTES_MAX),
            row: CopyRow::default(),
            decoder: self.build_decoder(),
            row_type,
            row_count: 0,
        };
        let mut spool = match self.storage.copy_directory.clone() {
            Some(directory) if self.state.feature_level() >= FEATURE_LEVEL_11 => {
                ParameterSpool::new(directory)
            }
            _ => return Box::pin(self.copy_through_memory(insert, copied, is_last)).await,
        };

        let mut memory = self.storage.memory.open_lease();
        let mut batch = CopyBatch::new(&copied.row_type);
        while self.receive_row(&mut copied).await? {
            let earlier_bytes = batch.as_bytes().len();
            copied.pack_row(&mut batch)?;
            memory.grow(batch.as_bytes().len() - earlier_bytes)?;
            if batch.as_bytes().len() >= BATCH_BYTES {
                block_in_place(|| spool.append_batch(&batch))?;
                batch = CopyBatch::new(&copied.row_type);
                memory.resize(spool.measure_memory())?;
            }
        }
        if spool.is_empty() {
            // A single small batch stays in memory, so this does not block.
            spool.append_batch(&batch)?;
        } else {
            block_in_place(|| spool.append_batch(&batch))?;
        }
        drop(batch);
        drop(copied);
        insert.copy = Some(CopyInput::Batches(spool));
        self.run_copy_insert(&insert, Vec::new(), is_last).await
    }

    /// Runs the statement of `COPY FROM`, and returns the number of rows inserted.
    pub(super) async fn run_copy_insert(
        &mut self,
        insert: &ClientStatement,
        parameters: Vec<SqlValue>,
        is_last: bool,
    ) -> ConnectionResult<u64> {
        let input = StatementInput {
            parameters,
            output: RowOutput::Packed,
            is_last,
            rows_max: None,
            fetch: None,
        };
        Ok(self.run_in_session(insert, input).await?.row_count)
    }

    /// Waits for the next row of `COPY FROM`. Returns false at the end of the data.
    pub(super) async fn receive_row(&mut self, copied: &mut CopiedRows) -> ConnectionResult<bool> {
        loop {
            if copied.read_row()? {
                return Ok(true);
            }
            self.entry.set_rows_received(copied.row_count);
            if copied.reader.is_complete() {
                return Ok(false);
            }
            self.receive_copy_data(&mut copied.reader).await?;
        }
    }

    /// Waits for one message of `COPY FROM`, and passes its data to `reader`.
    async fn receive_copy_data(&mut self, reader: &mut CopyReader) -> ConnectionResult<()> {
        let cancel = self.cancel.clone();
        let Some(frame) = cancel.run_until_cancelled(self.receive()).await else {
            return Err(build_cancellation_error());
        };
        let frame = frame?;
        self.session.note_activity().await;
        match frame.decode()? {
            ClientMessage::CopyData(data) => reader.push(&data)?,
            ClientMessage::CopyDone => reader.mark_complete(),
            ClientMessage::CopyFail(reason) => {
                let message = format!("COPY from stdin failed: {reason}");
                return Err(SqlError::new(sqlstate::QUERY_CANCELED, message).into());
            }
            // A driver sends these after `Execute` without knowing that it started a `COPY`.
            ClientMessage::Flush | ClientMessage::Sync => {}
            _ => {
                let error = report_violation("unexpected message during COPY from stdin");
                return Err(ConnectionError::Fatal(error));
            }
        }
        Ok(())
    }
}
