//! Runs `COPY`. `COPY TO` is a query, and `COPY FROM` is one write of all its rows.
//!
//! The statement starts after the first batch of those rows, and the leader pulls the others while
//! they arrive. This node keeps them all until it ends, in a spool that overflows to a temporary
//! file, because it runs again after a lock wait or a failover.

use std::convert::Infallible;
use std::sync::Arc;

use aerodb_api_session::quota::QuotaLease;
use aerodb_api_session::{PauseLimits, StatementRun};
use aerodb_raft::CopyRows;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::syntax::commands::protocol_commands::{CopiedTable, CopySource};
use aerodb_sql::value::wire::copy::{
    CopyBatch, CopyDecoder, CopyDirection, CopyFormat, CopyOption,
};
use aerodb_sql::{ParameterSpool, RowType, SqlError, SqlResult};
use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse};
use tokio::task::{block_in_place, yield_now};
use tokio_util::sync::CancellationToken;

use super::execution::{StatementInput, watch_disconnect};
use super::portals::ClientPortal;
use super::sink::{RowDelivery, RowOutput, SpoolingSink};
use super::statements::ClientStatement;
use super::{ClientConnection, ExchangePhase, build_cancellation_error, convert_input};
use crate::activity::ActivityEntry;
use crate::wire::errors::{ConnectionError, ConnectionResult, report_violation};
use crate::wire::messages::ClientMessage;
use crate::wire::rows::{FormatList, ResultColumns};
use crate::wire::transport::ClientTransport;

/// The size of the packed rows at which a batch of `COPY FROM` ends.
const BATCH_BYTES: usize = 1 << 20;
/// Undecoded data is charged in units of this size, so that most messages change no shared counter.
const READER_UNIT_BYTES: usize = 256 << 10;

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
        Ok(CopyDecoder::new(format, row_type, self.build_decoder()))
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

        // The columns are named, because the table can change while the rows arrive.
        let insert =
            self.prepare_copy(format!("copy {target} ({names}) from stdin{filter}")).await?;
        let Some(statement) = &insert.source else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "COPY has no statement").into());
        };
        self.portals.values().try_for_each(ClientPortal::check_local_effects)?;
        let decoder = self.request_rows(options, row_type)?;
        let rows = self.state.handle().open_copy_rows(ParameterSpool::new(directory));
        let mut receiver = RowReceiver {
            transport: self.transport,
            entry: &self.entry,
            cancel: &self.cancel,
            limits: self.session.find_pause_limits(),
            decoder,
            rows: &rows,
            memory: self.storage.memory.open_lease(),
            reader_memory: self.storage.memory.open_lease(),
        };
        let mut has_more = receiver.receive_batch().await?;

        let cancel = self.cancel.child_token();
        let run = StatementRun {
            statement,
            copy: Some(&rows),
            description: insert.description.as_ref(),
            parameters: Vec::new(),
            is_last,
            rows_max: None,
            fetch: None,
            cancel: &cancel,
        };
        let receiving = async {
            while has_more {
                // Let the statement report an error, even if the client never pauses.
                yield_now().await;
                has_more = receiver.receive_batch().await?;
            }
            watch_disconnect(receiver.transport, &mut self.disconnect_timer).await;
            Err::<Infallible, _>(ConnectionError::Disconnected)
        };
        let sink = SpoolingSink::new(&self.storage, RowOutput::Packed);
        let mut running = Box::pin(self.session.execute(run, sink));
        let outcome = tokio::select! {
            biased;
            outcome = &mut running => outcome,
            Err(failure) = receiving => {
                // The rows have no end, so the statement fails. The session can continue only after
                // that, whereas closing the connection drops it.
                if matches!(failure, ConnectionError::Statement(_)) {
                    cancel.cancel();
                    drop(running.await);
                }
                return Err(failure);
            }
        };
        drop(running);
        if is_last && self.session.has_committed() {
            self.phase = ExchangePhase::Committed;
        }
        Ok(outcome?.row_count)
    }
}

/// Reads the data of `COPY FROM` from the client, and adds it to `rows`.
struct RowReceiver<'a> {
    transport: &'a mut ClientTransport,
    entry: &'a ActivityEntry,
    cancel: &'a CancellationToken,
    limits: PauseLimits,
    decoder: CopyDecoder,
    rows: &'a CopyRows,
    /// Covers `rows` and the current batch.
    memory: QuotaLease,
    /// Covers the data in `decoder`, and so limits the size of a row.
    reader_memory: QuotaLease,
}

impl RowReceiver<'_> {
    /// Receives one batch. Returns false if it was the last.
    async fn receive_batch(&mut self) -> ConnectionResult<bool> {
        let is_first = self.decoder.row_count() == 0;
        let mut batch = CopyBatch::new(self.decoder.row_type());
        let mut has_more = true;
        while has_more && batch.as_bytes().len() < BATCH_BYTES {
            if self.decoder.read_row()? {
                let earlier_bytes = batch.as_bytes().len();
                convert_input(self.decoder.count_row_bytes(), || {
                    self.decoder.pack_row(&mut batch)
                })?;
                self.memory.grow(batch.as_bytes().len() - earlier_bytes)?;
            } else {
                self.entry.set_rows_received(self.decoder.row_count());
                has_more = !self.decoder.reader.is_complete();
                if has_more {
                    self.receive_message().await?;
                }
            }
        }
        let memory_bytes = if is_first && !has_more {
            // A single small batch stays in memory, so this does not block.
            self.rows.append(&batch)?
        } else {
            block_in_place(|| self.rows.append(&batch))?
        };
        self.memory.resize(memory_bytes)?;
        self.limits.note_progress();
        if !has_more {
            self.rows.finish();
        }
        Ok(has_more)
    }

    /// Waits for one message, and passes its data to the decoder.
    async fn receive_message(&mut self) -> ConnectionResult<()> {
        if self.cancel.is_cancelled() {
            return Err(build_cancellation_error());
        }
        let frame = tokio::select! {
            biased;
            frame = self.transport.read_frame() => frame?,
            () = self.cancel.cancelled() => return Err(build_cancellation_error()),
            error = self.limits.wait_for_timeout() => return Err(ConnectionError::Fatal(error)),
        };
        match frame.decode()? {
            ClientMessage::CopyData(data) => {
                self.decoder.reader.push(&data);
                // The reader's copy replaces the message.
                self.transport.release_message();
                let bytes = self.decoder.reader.count_buffered_bytes();
                self.reader_memory.resize(bytes.next_multiple_of(READER_UNIT_BYTES))?;
            }
            ClientMessage::CopyDone => self.decoder.reader.mark_complete(),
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
