//! Portals: statements with their parameters, whose rows a client can read in parts. Unless it is
//! streamed or suspended, a portal runs completely when it is first read. If its query has then had
//! side effects for a row that the client never fetches, the transaction cannot commit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_api_session::quota::QuotaLease;
use aerodb_api_session::{DatabaseSession, ResultSink};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::ValueDecoder;
use aerodb_sql::{SqlError, SqlResult, SqlValue, limit_conversion};
use pgwire::messages::data::NoData;
use pgwire::messages::extendedquery::{Bind, BindComplete, Execute, PortalSuspended};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse};

use super::execution::{StatementInput, StatementResult};
use super::sink::{RowDelivery, RowOutput, SpoolingSink, read_packed_row};
use super::statements::ClientStatement;
use super::stream::{NextPiece, RowStream};
use super::suspension::PortalSuspension;
use super::{ClientConnection, convert_input};
use crate::activity::ListedRow;
use crate::wire::errors::{ConnectionResult, report_violation};
use crate::wire::rows::{FormatList, ResultColumns};
use crate::wire::spool::ResultSpool;

/// When a portal is closed automatically.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PortalLifetime {
    /// At the end of its transaction.
    Transaction,
    /// A `WITH HOLD` cursor whose transaction is still open. A rollback closes it.
    HeldAfterCommit,
    /// A `WITH HOLD` cursor whose transaction has committed. It ends with the connection.
    Session,
}

/// What the functions in a portal's query have written before their rows were fetched.
struct EarlyWrites {
    /// The last of those rows, counted from 1.
    last_row: u64,
    /// Whether a read on this node has caused them. Nothing then tracks what observes them.
    is_local: bool,
    /// Shared with the transaction.
    blocks_commit: Arc<AtomicBool>,
}

pub(super) struct ClientPortal {
    pub(super) statement: Arc<ClientStatement>,
    pub(super) columns: Option<Arc<ResultColumns>>,
    pub(super) formats: FormatList,
    /// The bound values, or `None` once the statement has run.
    pub(super) parameters: Option<Vec<SqlValue>>,
    /// The unread rows, in an internal format that each fetch converts to text or binary.
    rows: Option<ResultSpool>,
    /// The rows after those, while the query runs on this node.
    pub(super) stream: Option<Box<RowStream>>,
    /// The number of rows that have been read.
    pub(super) position: u64,
    /// Set while the leader can compute further rows.
    pub(super) suspension: Option<PortalSuspension>,
    early_writes: Option<EarlyWrites>,
    /// The command tag, such as `SELECT 3`, once the statement has run.
    tag: String,
    pub(super) lifetime: PortalLifetime,
    /// The number of the latest savepoint when the portal was created. A rollback to that savepoint
    /// or an earlier one closes the portal.
    savepoint: u64,
    /// A cursor's row in `pg_cursors`.
    pub(super) listed: Option<ListedRow>,
    pub(super) memory: QuotaLease,
}

impl ClientPortal {
    pub(super) fn keep_result(&mut self, result: StatementResult, session: &mut DatabaseSession) {
        let last_row = result.rows.last_writing_row;
        if !result.rows.is_suspended {
            self.suspension = None;
        }
        self.tag = result.tag;
        self.rows = Some(result.rows.spool);
        self.stream = result.stream;
        if last_row > 0 {
            self.early_writes = Some(EarlyWrites {
                last_row,
                is_local: result.rows.has_local_effects,
                blocks_commit: session.track_portal_writes(),
            });
            self.update_early_writes();
        }
    }

    /// Fails if another statement could observe or overtake the side effects of unfetched rows.
    pub(super) fn check_local_effects(&self) -> SqlResult<()> {
        if let Some(writes) = &self.early_writes
            && writes.is_local
            && self.lifetime != PortalLifetime::Session
            && self.rows.is_some()
            && self.position < writes.last_row
        {
            let message = "cannot run a statement while a read-only cursor has unfetched rows with \
                           side effects: fetch them first, or use a transaction that can write";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(())
    }

    fn update_early_writes(&self) {
        let Some(writes) = &self.early_writes else { return };
        // PostgreSQL computes the remaining rows of a `WITH HOLD` cursor at the commit.
        let is_unfetched = self.lifetime == PortalLifetime::Transaction
            && self.rows.is_some()
            && self.position < writes.last_row;
        writes.blocks_commit.store(is_unfetched, Ordering::Relaxed);
    }

    /// Closes the portal, so that it is no longer held after the commit.
    pub(super) fn close(mut self) {
        self.lifetime = PortalLifetime::Transaction;
        self.update_early_writes();
    }

    /// The command tag. That of a `SELECT` counts only the rows of the last `Execute` message.
    fn build_tag(&self, row_count: u64) -> String {
        if self.tag.starts_with("SELECT ") {
            format!("SELECT {row_count}")
        } else {
            self.tag.clone()
        }
    }
}

pub(super) fn report_missing(kind: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("{kind} \"{name}\" does not exist"))
}

impl ClientConnection<'_> {
    pub(super) fn create_portal(
        &self,
        name: &str,
        statement: Arc<ClientStatement>,
        parameters: Vec<SqlValue>,
    ) -> SqlResult<ClientPortal> {
        if self.portals.contains_key(name) {
            let message = format!("cursor \"{name}\" already exists");
            return Err(SqlError::new(sqlstate::DUPLICATE_CURSOR, message));
        }
        // The estimate allows for copies of the name, as in the map of portals and `pg_cursors`.
        let bytes =
            statement.estimate_bytes() + 4 * name.len() + SqlValue::count_bytes(&parameters);
        Ok(ClientPortal {
            columns: self.find_columns(&statement),
            statement,
            formats: FormatList::default(),
            parameters: Some(parameters),
            rows: None,
            stream: None,
            position: 0,
            suspension: None,
            early_writes: None,
            tag: String::new(),
            lifetime: PortalLifetime::Transaction,
            savepoint: self.session.count_created_savepoints(),
            listed: None,
            memory: self.storage.memory.lease(bytes)?,
        })
    }

    /// Handles `Bind`, which creates a portal from a prepared statement and parameter values.
    pub(super) async fn bind_portal(&mut self, message: Bind) -> SqlResult<()> {
        let statement =
            self.find_statement(message.statement_name.as_deref().unwrap_or_default())?;
        if statement.source.as_ref().is_some_and(|source| !source.can_run_after_failure()) {
            self.session.check_usable()?;
        }
        let bytes = message.parameters.iter().flatten().map(|value| value.len()).sum();
        let parameters = convert_input(bytes, || self.decode_parameters(&statement, &message))?;
        if let (Some(source), Some(description)) = (&statement.source, &statement.description)
            && self.session.has_newer_definitions(source)
        {
            Box::pin(self.session.revalidate_description(source, description)).await?;
        }
        let name = message.portal_name.unwrap_or_default();
        if name.is_empty() {
            self.portals.remove("");
        }
        let mut portal = self.create_portal(&name, statement, parameters)?;
        if let Some(columns) = &portal.columns {
            portal.formats =
                FormatList::parse(&message.result_column_format_codes, columns.wire_types.len())?;
        }
        self.portals.insert(name, portal);
        self.transport.send(&BindComplete::new());
        Ok(())
    }

    fn decode_parameters(
        &self,
        statement: &ClientStatement,
        message: &Bind,
    ) -> SqlResult<Vec<SqlValue>> {
        let supplied = message.parameters.len();
        let required = statement.parameters.len();
        if supplied != required {
            let name = message.statement_name.as_deref().unwrap_or_default();
            return Err(report_violation(format!(
                "bind message supplies {supplied} parameters, but prepared statement \"{name}\" \
                 requires {required}"
            )));
        }
        let formats = FormatList::parse(&message.parameter_format_codes, supplied)?;
        let decoder = self.build_decoder();
        let mut charge = limit_conversion();
        let pairs = statement.parameters.iter().zip(&message.parameters).enumerate();
        let values = pairs.map(|(position, (parameter, bytes))| {
            decoder
                .decode_parameter(
                    bytes.as_deref(),
                    &parameter.value_type,
                    formats.get(position),
                    &mut charge,
                )
                .map(|value| parameter.truncate(value))
        });
        values.collect()
    }

    pub(super) fn build_decoder(&self) -> ValueDecoder {
        ValueDecoder { zone: self.session.zone(), now_micros: self.now_micros() }
    }

    pub(super) fn describe_portal(&mut self, name: &str) -> SqlResult<()> {
        let portal = self.portals.get(name).ok_or_else(|| report_missing("portal", name))?;
        match &portal.columns {
            Some(columns) => self.transport.send(&columns.describe(&portal.formats)),
            None => self.transport.send(&NoData::new()),
        }
        Ok(())
    }

    /// Handles `Execute`. The first call runs the statement. With a row limit, the remaining rows
    /// stay in the portal for later calls. A portal that fails is closed.
    pub(super) async fn execute_portal(&mut self, message: Execute) -> ConnectionResult<()> {
        let name = message.name.unwrap_or_default();
        let mut portal =
            self.portals.remove(&name).ok_or_else(|| report_missing("portal", &name))?;
        self.entry.begin_statement(portal.statement.text(), self.state.now_ms());
        let has_limit = message.max_rows > 0 && portal.columns.is_some();
        let rows_max = if has_limit { message.max_rows as u64 } else { u64::MAX };
        let output =
            RowOutput::Messages(self.build_encoder(portal.columns.as_ref(), &portal.formats)?);
        match portal.parameters.take() {
            // The query string was empty.
            _ if portal.statement.source.is_none() => {
                self.transport.send(&EmptyQueryResponse::new())
            }
            // The first call, with a row limit: keep the result and send its first part.
            Some(parameters) if has_limit => {
                let result =
                    self.run_portal(&mut portal, parameters, RowOutput::Packed, rows_max).await?;
                portal.keep_result(result, &mut self.session);
                self.send_part(&mut portal, rows_max, output).await?;
            }
            // The first call, without a limit: send the whole result.
            Some(parameters) => {
                let mut result = self.run_portal(&mut portal, parameters, output, rows_max).await?;
                self.send_result(&mut result).await?;
                self.transport.send(&CommandComplete::new(result.tag.clone()));
                portal.tag = result.tag;
            }
            // A later call continues with the unread rows.
            None if portal.columns.is_some() => {
                self.session.check_usable()?;
                self.resume_portal(&mut portal, rows_max).await?;
                self.send_part(&mut portal, rows_max, output).await?;
            }
            // The statement returns no rows, and must not run twice.
            None => {
                let message = format!("portal \"{name}\" cannot be run");
                return Err(
                    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).into()
                );
            }
        }
        // Put the portal back, unless its statement has declared a cursor with the same name.
        self.portals.entry(name).or_insert(portal);
        self.close_ended_portals();
        Ok(())
    }

    async fn run_portal(
        &mut self,
        portal: &mut ClientPortal,
        parameters: Vec<SqlValue>,
        output: RowOutput,
        rows_max: u64,
    ) -> ConnectionResult<StatementResult> {
        // For `FETCH` and `EXECUTE`, the cursor or prepared statement may have been replaced since
        // `Bind`.
        if let Some(current) = self.find_columns(&portal.statement)
            && portal.columns.as_ref().is_none_or(|bound| bound.row_type != current.row_type)
        {
            let message = "the result type has changed since the portal was bound";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).into());
        }
        let is_last = self.transport.is_sync_next();
        // If the transaction ends now, the client cannot fetch further rows.
        let is_only_fetch = is_last && !self.is_in_block();
        let can_suspend =
            rows_max < u64::MAX && !is_only_fetch && portal.statement.command.is_none();
        let fetch = can_suspend.then(|| self.allow_suspension(portal, &parameters, rows_max));
        let rows_max = if is_only_fetch { u32::try_from(rows_max).ok() } else { None };
        // A streamed read commits only after its last row.
        let delivery = if rows_max.is_some() { RowDelivery::Whole } else { RowDelivery::Streamed };
        let input = StatementInput { parameters, output, delivery, is_last, rows_max, fetch };
        self.run_statement(&portal.statement, input).await
    }

    /// Sends up to `rows_max` unread rows, followed by `PortalSuspended` or `CommandComplete`.
    async fn send_part(
        &mut self,
        portal: &mut ClientPortal,
        rows_max: u64,
        output: RowOutput,
    ) -> ConnectionResult<()> {
        let mut part = self.read_part(portal, rows_max, output).await?;
        self.send_rows(&mut part.spool).await?;
        if part.row_count == rows_max {
            self.transport.send(&PortalSuspended::new());
        } else {
            self.transport.send(&CommandComplete::new(portal.build_tag(part.row_count)));
        }
        Ok(())
    }

    /// Reads up to `rows_max` rows from a portal that has run, and encodes them for `output`.
    pub(super) async fn read_part(
        &mut self,
        portal: &mut ClientPortal,
        rows_max: u64,
        output: RowOutput,
    ) -> ConnectionResult<SpoolingSink> {
        let mut part = SpoolingSink::new(&self.storage, output);
        if let Some(columns) = &portal.columns {
            part.begin(&columns.row_type)?;
        }
        while part.row_count < rows_max
            && let Some(row) = self.read_row(portal).await?
        {
            part.push(&row)?;
        }
        part.spool.finish()?;
        Ok(part)
    }

    async fn read_row(
        &mut self,
        portal: &mut ClientPortal,
    ) -> ConnectionResult<Option<Vec<SqlValue>>> {
        while let Some(spool) = &mut portal.rows {
            if let Some(row) = read_packed_row(spool).await? {
                portal.position += 1;
                portal.update_early_writes();
                return Ok(Some(row));
            }
            portal.rows = None;
            let Some(stream) = &mut portal.stream else { break };
            match Box::pin(self.receive_piece(stream)).await? {
                NextPiece::More(piece) => portal.rows = Some(piece),
                NextPiece::Last(piece, _) => {
                    portal.rows = Some(piece);
                    portal.stream = None;
                    self.send_notices();
                }
            }
        }
        portal.update_early_writes();
        Ok(None)
    }

    /// Skips up to `rows_max` rows of `portal`, and returns their number.
    pub(super) async fn skip_rows(
        &mut self,
        portal: &mut ClientPortal,
        rows_max: u64,
    ) -> ConnectionResult<u64> {
        let start = portal.position;
        while portal.position - start < rows_max && self.read_row(portal).await?.is_some() {}
        Ok(portal.position - start)
    }

    /// Closes the portals of a transaction that has just ended, or of its undone part.
    pub(super) fn close_ended_portals(&mut self) {
        if let Some(restored) = self.session.take_restored_savepoint() {
            self.portals.retain(|_, portal| portal.savepoint < restored);
        }
        let ended = self.session.count_ended_transactions();
        if ended == self.ended_transactions {
            return;
        }
        self.ended_transactions = ended;
        if self.session.was_rolled_back() {
            self.portals.retain(|_, portal| portal.lifetime == PortalLifetime::Session);
        }
        self.close_transaction_portals();
    }

    /// Closes portals at the end of an exchange. Outside a transaction block, that includes portals
    /// that were bound but never run, and so never started a transaction.
    pub(super) fn close_portals_at_sync(&mut self) {
        self.close_ended_portals();
        if !self.is_in_block() {
            self.close_transaction_portals();
        }
    }

    /// Closes all portals except `WITH HOLD` cursors, which now outlive their transaction.
    fn close_transaction_portals(&mut self) {
        self.portals.retain(|_, portal| portal.lifetime != PortalLifetime::Transaction);
        self.portals.values_mut().for_each(|portal| portal.lifetime = PortalLifetime::Session);
    }
}
