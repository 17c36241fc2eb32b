//! Runs `COPY`. `COPY TO` is a query, and `COPY FROM` is one write of all its rows.
//!
//! Those rows are decoded into a spool, which overflows to a temporary file, before the statement
//! starts. A slow client therefore occupies no thread on the leader, and the statement can run
//! again after a lock wait or a failover.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::syntax::commands::protocol_commands::{CopiedTable, CopySource};
use aerodb_sql::value::wire::copy::{
    CopyBatch, CopyDecoder, CopyDirection, CopyFormat, CopyOption, CopyReader,
};
use aerodb_sql::{ParameterSpool, RowType, SqlError, SqlResult};
use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse};
use tokio::task::block_in_place;

use super::execution::StatementInput;
use super::sink::{RowDelivery, RowOutput};
use super::statements::ClientStatement;
use super::{ClientConnection, build_cancellation_error};
use crate::limits::MESSAGE_BYTES_MAX;
use crate::wire::errors::{ConnectionError, ConnectionResult, report_violation};
use crate::wire::messages::ClientMessage;
use crate::wire::rows::{FormatList, ResultColumns};

/// The size of the packed rows at which a batch of `COPY FROM` ends.
const BATCH_BYTES: usize = 1 << 20;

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
            let query = self.prepare_text(&format!("select * from {}", quote_table(table))).await?;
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
        let query = self.prepare_text(&text).await?;
        let columns = require_columns(&query)?;
        let format = CopyFormat::new(options, &columns.row_type, CopyDirection::ToClient)?;
        let encoder =
            self.build_encoder(Some(&columns), &FormatList::for_all(format.value_format()))?;
        let output = RowOutput::Copy(encoder, format.clone());
        let input = StatementInput {
            parameters: Vec::new(),
            output,
            delivery: RowDelivery::Streamed,
            is_last,
            rows_max: None,
            fetch: None,
        };
        let mut result = self.run_in_session(&query, input).await?;

        let codes = vec![format.value_format() as i16; columns.wire_types.len()];
        self.transport.send(&CopyOutResponse::new(
            format.value_format() as i8,
            codes.len() as i16,
            codes,
        ));
        if let Some(header) = format.build_header_line() {
            self.transport.send(&CopyData::new(header.into()));
        }
        self.send_result(&mut result).await?;
        if let Some(trailer) = format.build_trailer(result.row_count) {
            self.transport.send(&CopyData::new(trailer.into()));
        }
        self.transport.send(&CopyDone::new());
        Ok(result.row_count)
    }

    /// Asks the client for rows of `row_type`, and returns their decoder.
    fn request_rows(
        &mut self,
        options: &[CopyOption],
        row_type: Arc<RowType>,
    ) -> SqlResult<CopyDecoder> {
        let format = CopyFormat::new(options, &row_type, CopyDirection::FromClient)?;
        let codes = vec![format.value_format() as i16; row_type.fields().len()];
        self.transport.send(&CopyInResponse::new(
            format.value_format() as i8,
            codes.len() as i16,
            codes,
        ));
        Ok(CopyDecoder::new(format, row_type, self.build_decoder(), MESSAGE_BYTES_MAX))
    }

    /// Runs `COPY .. FROM STDIN`, and returns the number of rows inserted.
    pub(super) async fn copy_from_client(
        &mut self,
        table: &CopiedTable,
        options: &[CopyOption],
        condition: Option<&str>,
        is_last: bool,
    ) -> ConnectionResult<u64> {
        let target = quote_table(table);
        let names = self.list_copied_columns(table).await?;
        // This query never runs. Preparing it resolves the types of the columns.
        let query = self.prepare_text(&format!("select {names} from {target}")).await?;
        let row_type = require_columns(&query)?.row_type.clone();
        let filter = condition.map(|it| format!(" where ({it})")).unwrap_or_default();
        // Only a read-only login has no directory.
        let Some(directory) = self.storage.copy_directory.clone() else {
            return Err(self.session.refuse_write("COPY FROM").into());
        };
        // Reserve memory for the reader's buffer.
        let _reader_memory = self.storage.memory.lease(MESSAGE_BYTES_MAX)?;

        // The columns are named, because the table can change while the rows arrive.
        let mut insert =
            self.prepare_copy(format!("copy {target} ({names}) from stdin{filter}")).await?;
        let mut copied = self.request_rows(options, row_type)?;
        let mut spool = ParameterSpool::new(directory);
        let mut memory = self.storage.memory.open_lease();
        let mut batch = CopyBatch::new(copied.row_type());
        while self.receive_row(&mut copied).await? {
            let earlier_bytes = batch.as_bytes().len();
            copied.pack_row(&mut batch)?;
            memory.grow(batch.as_bytes().len() - earlier_bytes)?;
            if batch.as_bytes().len() >= BATCH_BYTES {
                block_in_place(|| spool.append_batch(&batch))?;
                batch = CopyBatch::new(copied.row_type());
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
        insert.copy = Some(spool);
        let input = StatementInput {
            parameters: Vec::new(),
            output: RowOutput::Packed,
            delivery: RowDelivery::Whole,
            is_last,
            rows_max: None,
            fetch: None,
        };
        Ok(self.run_in_session(&insert, input).await?.row_count)
    }

    /// Waits for the next row of `COPY FROM`. Returns false at the end of the data.
    async fn receive_row(&mut self, copied: &mut CopyDecoder) -> ConnectionResult<bool> {
        loop {
            if copied.read_row()? {
                return Ok(true);
            }
            self.entry.set_rows_received(copied.row_count());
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
