//! Runs one statement of a session on any host, or several as one command. Parameters and rows are
//! typed, and the session's state travels with the request and the result.
//!
//! A *host* gives the interpreter its data: a read-only snapshot, or the leader's uncommitted
//! state.

use std::sync::Arc;

use aerodb_proto::sql_temporary_table::OnCommit;
use aerodb_proto::{
    Refusal, RunSql, SqlConnectionCall, SqlConnectionResult, SqlConnectionSettings,
    SqlConnectionState, SqlPostponedStatement, SqlResultSet, SqlTemporaryTable, SqlTemporaryTables,
};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::{
    pack_rows, pack_types, unpack_parameter_types, unpack_types, unpack_values,
};
use aerodb_sql::{
    CommitAction, ConnectionContext, ConnectionSettings, ConnectionState, CopyInput, ErrorKind,
    PortalFetch, PreparedStatement, ResultSink, RowSegment, RowType, SavedTable, SavedTables,
    SessionState, SqlError, SqlHost, SqlLimits, SqlResult, SqlSession, SqlType, SqlValue,
};

use super::execute::{PARSE_UNITS_PER_BYTE, SqlOutput};
use super::result_parts::{PartWriter, ROW_BYTES_MAX};
use super::table_segments::{decode_segment, encode_segment};
use crate::catalog::credential::Principal;
use crate::catalog::policy::SettingScope;
use crate::catalog::sql::SqlSchema;
use crate::catalog::sql::errors::with_hint;

/// A [short read](PreparedStatement::is_short_read) that the snapshot's own catalog has prepared.
/// It cannot change the connection's state, so nothing is encoded in either direction.
#[derive(Clone, Copy)]
pub struct PreparedRead<'a> {
    /// The statement.
    pub statement: &'a PreparedStatement,
    /// The values of its parameters.
    pub values: &'a [SqlValue],
    /// The columns that the client expects.
    pub columns: Option<&'a Arc<RowType>>,
    /// The state of the connection.
    pub state: &'a ConnectionState,
}

/// Where a statement runs.
pub(crate) enum StatementMode<'a> {
    /// On a snapshot, with a sink for its rows.
    Read(&'a mut dyn ResultSink),
    /// Like `Read`, but the request has only the statement's text.
    PreparedRead(PreparedRead<'a>, &'a mut dyn ResultSink),
    /// On the leader, as a command of its own.
    Autocommit,
    /// On the leader, in a transaction with this state.
    Interactive(&'a mut SessionState),
}

/// A statement of a connection, with what it needs besides a host.
pub(crate) struct ConnectionStatement<'a> {
    pub(crate) schema: &'a SqlSchema,
    pub(crate) run: &'a RunSql,
    pub(crate) call: &'a SqlConnectionCall,
    pub(crate) who: &'a Principal,
    pub(crate) result_bytes_max: usize,
}

fn encode_tables(tables: &SavedTables) -> Option<SqlTemporaryTables> {
    let encode = |table: &SavedTable| SqlTemporaryTable {
        name: table.name.clone(),
        on_commit: i32::from(match table.on_commit {
            CommitAction::PreserveRows => OnCommit::PreserveRows,
            CommitAction::DeleteRows => OnCommit::DeleteRows,
            CommitAction::Drop => OnCommit::Drop,
        }),
        definition: bytes::Bytes::from_owner(table.definition.clone()),
        rows: bytes::Bytes::from_owner(table.rows.clone()),
        lost_rows: table.lost_rows as u64,
        segment_bytes: table.segments.iter().map(|segment| segment.bytes as u64).collect(),
    };
    let tables: Vec<_> = tables.0.iter().map(encode).collect();
    (!tables.is_empty()).then_some(SqlTemporaryTables { tables })
}

fn decode_table(table: &SqlTemporaryTable) -> SavedTable {
    let decode_size = |bytes: &u64| RowSegment { bytes: *bytes as usize, rows: None };
    SavedTable {
        name: table.name.clone(),
        on_commit: match table.on_commit() {
            OnCommit::PreserveRows => CommitAction::PreserveRows,
            OnCommit::DeleteRows => CommitAction::DeleteRows,
            OnCommit::Drop => CommitAction::Drop,
        },
        definition: Arc::from(&table.definition[..]),
        rows: Arc::from(&table.rows[..]),
        lost_rows: table.lost_rows as usize,
        segments: table.segment_bytes.iter().map(decode_size).collect(),
    }
}

/// The form of `state` that a request carries. Omits the settings if they equal the `known` ones.
pub fn encode_connection_state(
    state: &ConnectionState,
    known: Option<&ConnectionSettings>,
) -> SqlConnectionState {
    let are_known = known == Some(&state.settings);
    SqlConnectionState {
        settings: (!are_known).then(|| SqlConnectionSettings { values: state.settings.to_map() }),
        sequence_values: state.sequence_values.clone(),
        latest_sequence: state.latest_sequence.clone(),
        random_state: state.random_state.map(Vec::from).unwrap_or_default(),
        temporary_tables: encode_tables(&state.temporary_tables),
        serial_values: state.serial_values.clone(),
        segments: Vec::new(),
    }
}

/// Applies the state of a request, or the changes in a result.
pub fn update_connection_state(state: &mut ConnectionState, changes: &SqlConnectionState) {
    if let Some(settings) = &changes.settings {
        state.settings = ConnectionSettings::from_map(&settings.values);
    }
    if let Some(changed) = &changes.temporary_tables {
        // A segment keeps its rows, unless the changes have new ones.
        let known = state.temporary_tables.list_transfers();
        state.temporary_tables = SavedTables(changed.tables.iter().map(decode_table).collect());
        known.into_iter().for_each(|segment| state.temporary_tables.fill_segment(segment));
    }
    for segment in &changes.segments {
        state.temporary_tables.fill_segment(decode_segment(segment));
    }
    state.sequence_values.extend(changes.sequence_values.clone());
    state.serial_values.extend(&changes.serial_values);
    state.latest_sequence.clone_from(&changes.latest_sequence);
    state.random_state = changes.random_state.as_slice().try_into().ok();
}

/// Adds those `changes` of a failed statement to `refusal` that do not roll back, unless the
/// connection will run the statement again as a transaction.
pub(crate) fn attach_lasting_changes(
    refusal: &mut Refusal,
    changes: Option<Box<SqlConnectionState>>,
) {
    if let Some(mut changes) = changes
        && let Some(failure) = &mut refusal.sql
        && failure.sqlstate != sqlstate::NO_ACTIVE_SQL_TRANSACTION
    {
        changes.settings = None;
        changes.temporary_tables = None;
        failure.connection_state = Some(changes);
    }
}

/// The form of a statement's columns in a request or a result.
pub fn pack_columns(columns: &Arc<RowType>) -> bytes::Bytes {
    let mut packed = Vec::new();
    pack_types(&[SqlType::Row(columns.clone())], &mut packed);
    packed.into()
}

/// The inverse of [`pack_columns`]. `None` for a statement without rows.
///
/// # Errors
/// If `packed` is malformed.
pub fn unpack_columns(packed: &[u8]) -> SqlResult<Option<Arc<RowType>>> {
    if packed.is_empty() {
        return Ok(None);
    }
    match unpack_types(packed)?.pop() {
        Some(SqlType::Row(columns)) => Ok(Some(columns)),
        _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a result has no row type")),
    }
}

/// Whether a client can decode `current` as `expected`. An enum can have gained labels.
fn is_same_wire_type(expected: &SqlType, current: &SqlType) -> bool {
    match (expected, current) {
        (SqlType::Enum(left), SqlType::Enum(right)) => {
            left.schema == right.schema && left.name == right.name
        }
        (SqlType::Array(left), SqlType::Array(right)) => is_same_wire_type(left, right),
        (SqlType::Row(left), SqlType::Row(right)) => {
            let mut pairs = left.fields().iter().zip(right.fields());
            left.fields().len() == right.fields().len()
                && pairs.all(|((left_name, left_type), (right_name, right_type))| {
                    left_name == right_name && is_same_wire_type(left_type, right_type)
                })
        }
        _ => expected == current,
    }
}

/// Fails if the client expects columns, and cannot decode the `current` ones as those.
pub fn check_columns(
    expected: Option<Arc<RowType>>,
    current: Option<Arc<RowType>>,
) -> SqlResult<()> {
    let Some(expected) = expected.map(SqlType::Row) else { return Ok(()) };
    if current.is_some_and(|it| is_same_wire_type(&expected, &SqlType::Row(it))) {
        return Ok(());
    }
    let message = "cached plan must not change result type";
    let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
    // Drivers recognize the error by this name, and prepare the statement again.
    error.object_names.push(("routine", "RevalidateCachedQuery".to_owned()));
    Err(error)
}

/// Makes the connection run an autocommit statement again, as a transaction.
fn require_transaction() -> SqlError {
    SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "the statement needs a transaction")
}

impl ConnectionStatement<'_> {
    /// Runs the statement. If it fails, the host undoes its writes.
    pub(crate) fn execute(
        &self,
        host: &mut dyn SqlHost,
        limits: SqlLimits,
        mode: StatementMode<'_>,
    ) -> SqlOutput {
        host.open_savepoint();
        let catalog =
            self.schema.catalog().with_temporary_functions(&self.call.temporary_functions);
        let mut session = SqlSession::new(&catalog, &mut *host, limits);
        let mut results = Vec::new();
        let result = self.run_in_session(&mut session, mode, &mut results);
        // Keep possibly invalid SQL out of the query statistics. They redact literals, but a value
        // in such SQL can look like an identifier.
        if result.as_ref().is_err_and(|it| !matches!(it.kind, ErrorKind::Limit | ErrorKind::Host)) {
            super::trace::discard_trace();
        }
        let source_bytes = self.run.statements.iter().map(String::len).sum::<usize>() as u64;
        let units = session.meter().units() + source_bytes * PARSE_UNITS_PER_BYTE;
        super::trace_session(session.meter());
        let has_failed = result.is_err() && self.who.can_run_transactions();
        let lasting_changes = has_failed.then(|| {
            let lasting = session.save_lasting_state();
            Box::new(self.list_changes(&lasting, &lasting.settings))
        });
        host.close_savepoint(result.is_ok());
        let failed_statement =
            (result.is_err() && !results.is_empty()).then_some(results.len() as u32);
        let result = result.map(|last| {
            results.push(last);
            results
        });
        SqlOutput { result, units, failed_statement, lasting_changes }
    }

    /// Restores the connection's state, runs the statements, and returns the last result with the
    /// changes to that state. The other results go to `earlier`. A request without a statement
    /// fires the transaction's deferred triggers.
    fn run_in_session(
        &self,
        session: &mut SqlSession<'_>,
        mut mode: StatementMode<'_>,
        earlier: &mut Vec<SqlResultSet>,
    ) -> SqlResult<SqlResultSet> {
        if let StatementMode::PreparedRead(read, sink) = mode {
            return self.run_prepared_read(session, read, sink);
        }
        let mut state = self.decode_state(&mode)?;
        if let StatementMode::Interactive(transaction) = &mut mode {
            while let Some(segment) = transaction.segments.pop() {
                state.temporary_tables.fill_segment(segment);
            }
        }
        let settings = state.settings.clone();
        let tables = state.temporary_tables.clone();
        self.resume(session, state)?;
        let _scope = SettingScope::inherit(settings.clone());
        let mut result = SqlConnectionResult::default();
        let mut row_count = 0;
        if self.call.accepts_postponed && !matches!(mode, StatementMode::Read(_)) {
            session.allow_definitions();
        }
        let mut result_bytes = 0;
        if let Some((source, leading)) = self.run.statements.split_last() {
            for source in leading {
                let mut result = SqlConnectionResult::default();
                session.set_has_next_statement(true);
                let row_count =
                    self.run_source(session, source, &settings, &tables, &mut mode, &mut result)?;
                result_bytes += result.row_type.len() + result.rows.len();
                // The later statements are prepared for the state in which the command began.
                let (state, _) = session.suspend_connection()?;
                if state.settings != settings
                    || state.temporary_tables != tables
                    || !session.take_postponed().is_empty()
                    || result_bytes > self.result_bytes_max
                {
                    return Err(require_transaction());
                }
                let connection = Some(Box::new(result));
                earlier.push(SqlResultSet { row_count, connection, ..Default::default() });
            }
            session.set_has_next_statement(matches!(mode, StatementMode::Interactive(_)));
            row_count =
                self.run_source(session, source, &settings, &tables, &mut mode, &mut result)?;
        } else if let StatementMode::Interactive(transaction) = &mut mode {
            session.fire_postponed_triggers(transaction)?;
        }
        if let StatementMode::Interactive(transaction) = &mut mode {
            session.postpone_triggers(transaction)?;
        }

        let (mut state, context) = session.suspend_connection()?;
        // A read-only login must not see what a `SECURITY DEFINER` function has left behind.
        if !self.who.can_run_transactions() {
            state.temporary_tables = SavedTables::default();
        }
        result_bytes += result.rows.len();
        for statement in session.take_postponed() {
            // The parts would have to wait in the spool while further statements use it.
            if !result.leading_parts.is_empty() {
                let what = "a definition in a statement that has a large result";
                return Err(SqlError::unsupported(what, "Return fewer rows."));
            }
            result_bytes += statement.source.len() + statement.settings.count_bytes();
            let settings = statement.settings.to_map();
            result.postponed.push(SqlPostponedStatement { source: statement.source, settings });
        }
        if matches!(mode, StatementMode::Autocommit) && state.temporary_tables != tables {
            state.temporary_tables.commit();
            result_bytes += state.temporary_tables.count_bytes();
        }
        let mut written = state.temporary_tables.list_transfers();
        let result_bytes_max = match mode {
            // The result, or its last part, can be one large row.
            StatementMode::Interactive(_)
                if self.can_split_result()
                    || (row_count == 1 && self.who.can_run_transactions()) =>
            {
                ROW_BYTES_MAX
            }
            _ => self.result_bytes_max,
        };
        let is_too_large = result_bytes > result_bytes_max;
        match mode {
            // Some cases must run again as a transaction. A large result does not fit the Raft log,
            // which stores autocommit results.
            StatementMode::Autocommit if is_too_large => {
                return Err(require_transaction());
            }
            StatementMode::Autocommit if !written.is_empty() || !result.postponed.is_empty() => {
                return Err(require_transaction());
            }
            StatementMode::Interactive(_) if is_too_large => {
                return Err(refuse_large_result(result_bytes_max));
            }
            StatementMode::Interactive(transaction) => {
                result.has_deferred_triggers = transaction.has_deferred_triggers();
                transaction.connection_settings = Some(state.settings.clone());
                result.keeps_settings = true;
                result.queued_segments = written.len() as u64;
                transaction.segments = std::mem::take(&mut written);
            }
            StatementMode::Autocommit
            | StatementMode::Read(_)
            | StatementMode::PreparedRead(..) => {}
        }
        result.is_suspended = context.is_suspended;
        result.last_writing_row = context.last_writing_row as u64;
        let mut changes = self.list_changes(&state, &settings);
        changes.segments.extend(written.into_iter().map(encode_segment));
        result.state = Some(changes);
        Ok(SqlResultSet { row_count, connection: Some(Box::new(result)), ..Default::default() })
    }

    fn run_prepared_read(
        &self,
        session: &mut SqlSession<'_>,
        read: PreparedRead<'_>,
        sink: &mut dyn ResultSink,
    ) -> SqlResult<SqlResultSet> {
        self.resume(session, read.state.clone())?;
        let _scope = SettingScope::inherit(read.state.settings.clone());
        check_columns(read.columns.cloned(), read.statement.describe()?)?;
        let mut values = read.values.to_vec();
        session.resolve_parameters(&mut values, read.statement.parameter_types())?;
        let streamed = session.execute_prepared_into(read.statement, &values, Some(sink))?;
        Ok(SqlResultSet { row_count: streamed.row_count, ..Default::default() })
    }

    /// Returns the connection's state. Settings that the request omits come from its transaction.
    fn decode_state(&self, mode: &StatementMode<'_>) -> SqlResult<ConnectionState> {
        let mut state = ConnectionState::default();
        let Some(sent) = &self.call.state else { return Ok(state) };
        update_connection_state(&mut state, sent);
        if sent.settings.is_some() {
            return Ok(state);
        }
        if let StatementMode::Interactive(transaction) = mode
            && let Some(kept) = &transaction.connection_settings
        {
            state.settings = kept.clone();
            return Ok(state);
        }
        // The defaults would restore the rights that `SET ROLE` has given up.
        Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the request lacks the connection's settings"))
    }

    /// Gives `session` the `state` of the connection.
    fn resume(&self, session: &mut SqlSession<'_>, state: ConnectionState) -> SqlResult<()> {
        if let Some(role) = self.who.login_role() {
            session.log_in(role)?;
        } else if self.who.is_developer() {
            session.allow_identity_changes();
        } else if !self.who.is_read_only_key() {
            let message = "only service keys and read-only keys can run SQL on a connection";
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        let context = ConnectionContext {
            process_id: self.call.process_id,
            elapsed_micros: self.call.statement_start_micros - self.call.transaction_start_micros,
            rows_max: self.call.rows_max.map(|count| count as usize),
            accepts_segments: self.call.accepts_segments && self.who.can_run_transactions(),
            ..ConnectionContext::default()
        };
        session.resume_connection(state, context)
    }

    /// Returns the values of the parameters. Batches of rows go to `session` instead.
    fn load_parameters(
        &self,
        session: &mut SqlSession<'_>,
        mode: &mut StatementMode<'_>,
    ) -> SqlResult<Vec<SqlValue>> {
        let StatementMode::Interactive(transaction) = mode else {
            return unpack_values(&self.call.parameters);
        };
        if let Some(stream) = transaction.copy_stream.take() {
            session.set_copy_rows(CopyInput::from_stream(stream));
            return Ok(Vec::new());
        }
        if self.call.has_row_batches {
            session.set_copy_rows(CopyInput::from_bytes(self.call.parameters.to_vec()));
            return Ok(Vec::new());
        }
        if transaction.parameter_parts.is_empty() {
            return unpack_values(&self.call.parameters);
        }
        // Large parameters arrive in several requests, of which this is the last.
        let mut parts = transaction.parameter_parts.take();
        parts.append(&self.call.parameters)?;
        unpack_values(&parts.read(0..parts.len())?)
    }

    /// Prepares and executes the SQL `source`, and returns its row count. A read streams its rows
    /// to its sink; other statements store them in `result`.
    fn run_source(
        &self,
        session: &mut SqlSession<'_>,
        source: &str,
        settings: &ConnectionSettings,
        tables: &SavedTables,
        mode: &mut StatementMode<'_>,
        result: &mut SqlConnectionResult,
    ) -> SqlResult<u64> {
        let (types, details) = unpack_parameter_types(&self.call.parameter_types)?;
        let mut values = self.load_parameters(session, mode)?;

        let mut path = settings.search_path(session.catalog(), self.who.login_role());
        if let (StatementMode::Interactive(transaction), Some(fetch)) = (&*mode, &self.call.fetch) {
            transaction.portals.restore_search_path(fetch.id, &mut path);
        }
        let prepared = session.catalog().prepare_with_tables(
            source,
            &types,
            &details,
            path.as_deref(),
            tables,
        )?;
        let columns = prepared.describe()?;
        // Packing is cheaper than unpacking, and the columns have rarely changed.
        let row_type = columns.as_ref().map(pack_columns).unwrap_or_default();
        if row_type != self.call.row_type {
            check_columns(unpack_columns(&self.call.row_type)?, columns.clone())?;
        }

        session.resolve_parameters(&mut values, &types)?;
        if let StatementMode::Read(sink) = mode {
            let streamed = session.execute_prepared_into(&prepared, &values, Some(&mut **sink))?;
            return Ok(streamed.row_count);
        }
        // A catalog with temporary functions ends with this request, so its query cannot suspend.
        if let (StatementMode::Interactive(transaction), Some(fetch)) = (&*mode, &self.call.fetch)
            && (self.call.temporary_functions.is_empty() || fetch.number > 0)
        {
            transaction.portals.retain(&fetch.open_ids);
            session.set_portal_fetch(PortalFetch {
                portals: transaction.portals.clone(),
                id: fetch.id,
                number: fetch.number,
                row_count: usize::try_from(fetch.row_count).unwrap_or(usize::MAX),
            });
        }
        let returned = if let StatementMode::Interactive(transaction) = mode
            && self.can_split_result()
        {
            let mut writer = PartWriter {
                spool: &mut transaction.parameter_parts,
                parts: &mut result.leading_parts,
                rows: Vec::new(),
                row_bytes: 0,
            };
            let mut returned =
                session.execute_prepared_into(&prepared, &values, Some(&mut writer))?;
            returned.rows.append(&mut writer.rows);
            returned
        } else {
            session.execute_prepared(&prepared, &values)?
        };
        if columns.is_some() {
            let mut rows = Vec::new();
            pack_rows(&returned.rows, &mut rows);
            result.rows = rows.into();
            result.row_type = row_type;
        }
        Ok(returned.row_count)
    }

    /// Returns the parts of `state` that the statement has changed. The rest is omitted, because
    /// the result of an autocommit write is stored in the log.
    fn list_changes(
        &self,
        state: &ConnectionState,
        former_settings: &ConnectionSettings,
    ) -> SqlConnectionState {
        let mut changes = encode_connection_state(state, Some(former_settings));
        if let Some(sent) = &self.call.state {
            if changes.temporary_tables == sent.temporary_tables {
                changes.temporary_tables = None;
            } else {
                // An empty list reports that the last table is gone.
                changes.temporary_tables.get_or_insert_default();
            }
            changes.serial_values.retain(|id, value| sent.serial_values.get(id) != Some(&*value));
            let known = &sent.sequence_values;
            changes.sequence_values.retain(|name, value| known.get(name) != Some(&*value));
        }
        changes
    }

    /// Whether the result of a statement in a transaction can have several parts.
    fn can_split_result(&self) -> bool {
        self.call.accepts_result_parts && self.who.can_run_transactions()
    }
}

fn refuse_large_result(limit: usize) -> SqlError {
    let message = format!("a result in a transaction exceeds result_bytes_max ({limit})");
    let hint = "Run the statement in a transaction block, or fetch fewer rows at a time.";
    with_hint(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message), hint)
}
