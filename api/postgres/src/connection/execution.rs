//! Runs statements, and sends their results.
//!
//! A statement writes its rows to a *spool*, a buffer that overflows to a temporary file. They are
//! sent from there when it has ended, unless it is a read that [streams](super::stream) them.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use aerodb_api_session::{StatementOutcome, StatementRun, TransactionStatus};
use aerodb_proto::SqlPortalFetch;
use aerodb_sql::base::sqlstate;
use aerodb_sql::syntax::commands::protocol_commands::ProtocolCommand;
use aerodb_sql::{SqlError, SqlResult, SqlValue};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse};
use tokio::time::{Instant, Sleep};

use super::portals::ClientPortal;
use super::sink::{RowDelivery, RowOutput, SpoolingSink};
use super::statements::ClientStatement;
use super::stream::{NextPiece, RowStream};
use super::{ClientConnection, ExchangePhase, build_cancellation_error};
use crate::wire::errors::{ConnectionError, ConnectionResult};
use crate::wire::rows::{FormatList, ResultColumns, RowEncoder};
use crate::wire::spool::{COPIED_BYTES_MAX, ResultSpool};
use crate::wire::transport::ClientTransport;

/// The statements of a query string up to this size are not charged to the memory quota, so that a
/// client can always roll back or deallocate.
const FREE_QUERY_STRING_BYTES: usize = 1 << 10;

/// A statement that runs longer than this stops when its client leaves. A shorter one finishes,
/// because some clients close the connection without waiting for the result.
const DISCONNECT_GRACE: Duration = Duration::from_secs(1);

/// What one run of a statement needs.
pub(super) struct StatementInput {
    pub(super) parameters: Vec<SqlValue>,
    pub(super) output: RowOutput,
    pub(super) delivery: RowDelivery,
    /// Whether an implicit transaction commits after this statement.
    pub(super) is_last: bool,
    /// The most rows that the client can fetch before the transaction ends.
    pub(super) rows_max: Option<u32>,
    /// Set if the client reads the rows in parts.
    pub(super) fetch: Option<SqlPortalFetch>,
}

pub(super) struct StatementResult {
    /// The command tag, such as `INSERT 0 1`.
    pub(super) tag: String,
    /// The rows that it returned or wrote.
    pub(super) row_count: u64,
    pub(super) rows: SpoolingSink,
    /// The rows after those of `rows`, if the query is still running. `tag` and `row_count` then
    /// count none.
    pub(super) stream: Option<Box<RowStream>>,
}

/// Completes when the client has left, but not before [`DISCONNECT_GRACE`].
pub(super) async fn watch_disconnect(transport: &mut ClientTransport, timer: &mut Pin<Box<Sleep>>) {
    timer.as_mut().reset(Instant::now() + DISCONNECT_GRACE);
    timer.as_mut().await;
    transport.wait_for_disconnect().await;
}

impl ClientConnection<'_> {
    /// Handles `Query`, whose string can contain several statements. The first error ends it.
    pub(super) async fn run_simple_query(&mut self, text: &str) -> ConnectionResult<()> {
        // As in PostgreSQL, a simple query discards the unnamed statement and portal.
        self.statements.remove("");
        self.portals.remove("");
        self.entry.begin_statement(text, self.state.now_ms());
        let sources = self.split_query(text).await?;
        let mut statements = Vec::with_capacity(sources.len());
        let mut memory =
            (text.len() > FREE_QUERY_STRING_BYTES).then(|| self.storage.memory.open_lease());
        for source in sources {
            let statement = ClientStatement::new(source)?;
            if let Some(memory) = &mut memory {
                memory.grow(statement.estimate_bytes())?;
            }
            statements.push(statement);
        }
        if statements.is_empty() {
            self.transport.send(&EmptyQueryResponse::new());
        }
        for (position, statement) in statements.iter().enumerate() {
            // Simple queries return text, except for a `FETCH` from a binary cursor.
            let formats = match &statement.command {
                Some(ProtocolCommand::Fetch(fetch))
                    if let Some(portal) = self.portals.get(&fetch.name) =>
                {
                    portal.formats.clone()
                }
                _ => FormatList::default(),
            };
            let encoder = self.build_encoder(self.find_columns(statement).as_ref(), &formats)?;
            let input = StatementInput {
                parameters: Vec::new(),
                output: RowOutput::Messages(encoder),
                delivery: RowDelivery::Streamed,
                is_last: position + 1 == statements.len(),
                rows_max: None,
                fetch: None,
            };
            let mut result = self.run_statement(statement, input).await?;

            // `RowDescription` precedes the rows. An unprepared statement's columns are known only
            // now.
            if let Some(row_type) = &result.rows.row_type
                && let Some(source) = &statement.source
            {
                let columns = match self.find_columns(statement) {
                    Some(prepared) => prepared,
                    None => {
                        let description = aerodb_api_session::StatementDescription::default();
                        self.identify_columns(source, &description, row_type).await?
                    }
                };
                self.transport.send(&columns.describe(&formats));
            }
            self.send_result(&mut result).await?;
            self.transport.send(&CommandComplete::new(result.tag));
            self.close_ended_portals();
            self.flush_if_full().await?;
        }
        Ok(())
    }

    /// Creates the encoder for a result. Only binary formats need `columns`, for their type OIDs.
    pub(super) fn build_encoder(
        &self,
        columns: Option<&Arc<ResultColumns>>,
        formats: &FormatList,
    ) -> SqlResult<RowEncoder> {
        let binary_types = match columns {
            Some(columns) if formats.has_binary() => {
                Some((columns.clone(), self.session.system_catalog()?))
            }
            _ => None,
        };
        Ok(RowEncoder { formats: formats.clone(), zone: self.session.zone(), binary_types })
    }

    /// Runs any statement, and sends its notices. Its rows stay in the result's spool.
    pub(super) async fn run_statement(
        &mut self,
        statement: &ClientStatement,
        input: StatementInput,
    ) -> ConnectionResult<StatementResult> {
        let _timer = self.service.metrics.statement_seconds.start_timer();
        let result = match &statement.command {
            Some(command) => Box::pin(self.run_command(statement, command, input)).await,
            None if self.must_complete_cursors(statement) => {
                Box::pin(self.commit_with_cursors(statement, input)).await
            }
            None => self.run_in_session(statement, input).await.inspect_err(|failure| {
                if let (ConnectionError::Statement(error), Some(source)) =
                    (failure, &statement.source)
                {
                    self.error_position = source.locate_error(error);
                }
            }),
        };
        self.send_notices();
        result
    }

    /// Runs a statement that the connection implements, such as `COPY`, `FETCH` or `PREPARE`.
    async fn run_command(
        &mut self,
        statement: &ClientStatement,
        command: &ProtocolCommand,
        input: StatementInput,
    ) -> ConnectionResult<StatementResult> {
        self.session.check_usable()?;
        let is_last = input.is_last;
        let tag = match command {
            ProtocolCommand::Execute { name, arguments } => {
                return self.execute_prepared(name, arguments, input).await;
            }
            ProtocolCommand::Fetch(fetch) => {
                return self.fetch_from_cursor(fetch, input.output).await;
            }
            ProtocolCommand::Prepare { name, types, query } => {
                self.prepare_named(name, types, query, statement.text()).await?;
                "PREPARE".to_owned()
            }
            ProtocolCommand::Deallocate(name) => self.deallocate(name.as_deref())?.to_owned(),
            ProtocolCommand::Declare(declaration) => {
                self.declare_cursor(statement, declaration, input).await?;
                "DECLARE CURSOR".to_owned()
            }
            ProtocolCommand::Close(name) => self.close_cursor(name.as_deref())?.to_owned(),
            ProtocolCommand::CopyFrom { table, options, condition } => {
                format!(
                    "COPY {}",
                    self.copy_from_client(table, options, condition.as_deref(), is_last).await?
                )
            }
            ProtocolCommand::CopyTo { source, options } => {
                format!("COPY {}", self.copy_to_client(source, options, is_last).await?)
            }
        };
        // The client must see a failed commit instead of the tag.
        if is_last {
            self.session.sync().await?;
        }
        Ok(StatementResult {
            tag,
            row_count: 0,
            rows: SpoolingSink::new(&self.storage, RowOutput::Packed),
            stream: None,
        })
    }

    /// Runs a statement that is not a [`ProtocolCommand`].
    pub(super) async fn run_in_session(
        &mut self,
        statement: &ClientStatement,
        input: StatementInput,
    ) -> ConnectionResult<StatementResult> {
        let (Some(source), None) = (&statement.source, &statement.command) else {
            let message = "this statement can be run only with an Execute message";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).into());
        };
        if !source.can_run_after_failure() && self.session.status() != TransactionStatus::Failed {
            self.portals.values().try_for_each(ClientPortal::check_local_effects)?;
        }
        let has_large_plan = statement.plan_bytes > 0;
        let _memory =
            has_large_plan.then(|| self.storage.memory.lease(statement.plan_bytes)).transpose()?;
        let run = StatementRun {
            statement: source,
            copy: None,
            description: statement.description.as_ref(),
            parameters: input.parameters,
            is_last: input.is_last,
            rows_max: input.rows_max,
            fetch: input.fetch,
            cancel: &self.cancel,
        };
        let mut sink = SpoolingSink::new(&self.storage, input.output);
        sink.delivery = input.delivery;
        let disconnected = watch_disconnect(self.transport, &mut self.disconnect_timer);
        let outcome = tokio::select! {
            biased;
            outcome = self.session.execute(run, sink) => outcome,
            () = disconnected => return Err(ConnectionError::Disconnected),
        };
        // Record the commit before any error is returned, so that the client does not take a
        // failure to deliver the rows for a rollback.
        if input.is_last && self.session.has_committed() {
            self.phase = ExchangePhase::Committed;
        }
        let mut outcome = outcome?;
        if source.discards_all() {
            self.deallocate(None)?;
            self.close_cursor(None)?;
        }
        outcome.sink.spool.finish()?;
        let StatementOutcome { sink: mut rows, tag, row_count, running } = outcome;
        let stream = rows.reader.take().zip(running);
        let stream = stream.map(|(reader, read)| Box::new(RowStream { reader, read }));
        Ok(StatementResult { tag, row_count, rows, stream })
    }

    /// Sends all rows of `result`, which then has its final tag and row count.
    pub(super) async fn send_result(
        &mut self,
        result: &mut StatementResult,
    ) -> ConnectionResult<()> {
        self.send_rows(&mut result.rows.spool).await?;
        let Some(mut stream) = result.stream.take() else { return Ok(()) };
        loop {
            match Box::pin(self.receive_piece(&mut stream)).await? {
                NextPiece::More(mut piece) => self.send_rows(&mut piece).await?,
                NextPiece::Last(mut piece, row_count) => {
                    self.send_rows(&mut piece).await?;
                    self.send_notices();
                    result.tag = format!("SELECT {row_count}");
                    result.row_count = row_count;
                    return Ok(());
                }
            }
        }
    }

    /// Sends a spooled result. A cancel request stops it, unless the statement has committed.
    pub(super) async fn send_rows(&mut self, spool: &mut ResultSpool) -> ConnectionResult<()> {
        while let Some(message) = spool.read_message().await? {
            let length = message.len();
            if length <= COPIED_BYTES_MAX {
                self.transport.send_encoded(message);
            } else {
                self.flush().await?;
                self.transport.send_owned(spool.take_message(length));
            }
            if self.transport.is_full() {
                self.flush().await?;
                if self.cancel.is_cancelled() && self.phase != ExchangePhase::Committed {
                    return Err(build_cancellation_error());
                }
            }
        }
        Ok(())
    }
}
