//! Runs a `RunSql` request against a host (the interpreter's access to data) and renders the
//! results as JSON. A request is one of:
//! - A function call (RPC).
//! - *Generated* queries, which a service such as `/rest/v1` has built. If they come with a call,
//!   they receive its rows as a parameter, for example to filter them.
//! - The statements of a session, which `connection` runs.
//! - Statements that an administrator has written for a job or a migration's work unit.

use std::sync::Arc;

use aerodb_proto::{Refusal, RunSql, SqlCall, SqlNotice, SqlParameter, SqlResultSet, SqlResults};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ErrorCause, ErrorKind, QueryResult, SessionState, SessionZone, SqlError, SqlFunction, SqlHost,
    SqlLimits, SqlResult, SqlSession, SqlType, SqlValue,
};
use prost::Message;

use super::connection::{ConnectionStatement, StatementMode};
use super::render::ResultWriter;
use crate::catalog::credential::Principal;
use crate::catalog::sql::errors::{to_refusal, truncate_text};
use crate::catalog::sql::schema::SqlSchema;

/// The maximum result size of an ordinary write. Such results are stored in the Raft log, so that a
/// retry gets the same response.
pub const WRITE_RESULT_BYTES_MAX: usize = 256 << 10;
/// The maximum result size of a read-only request, and of a large write.
pub const READ_RESULT_BYTES_MAX: usize = 16 << 20;
/// The maximum number of notices that a request returns. Further ones are only counted.
const NOTICES_MAX: usize = 64;
/// Longer notices are truncated to this size.
const NOTICE_BYTES_MAX: usize = 1 << 10;
/// The work units that parsing costs for each byte of a statement.
pub(crate) const PARSE_UNITS_PER_BYTE: u64 = 2;

/// The messages of `RAISE NOTICE` and the other levels that do not fail.
#[derive(Debug, Default)]
pub struct NoticeLog {
    notices: Vec<SqlNotice>,
    omitted: u64,
}

impl NoticeLog {
    /// Adds a notice.
    pub fn push(&mut self, level: &str, message: &str) {
        if self.notices.len() < NOTICES_MAX {
            let message = truncate_text(message, NOTICE_BYTES_MAX);
            self.notices.push(SqlNotice { level: level.to_ascii_lowercase(), message });
        } else {
            self.omitted += 1;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.notices.is_empty()
    }

    /// Adds the notices of `later`.
    pub(crate) fn append(&mut self, later: Self) {
        for notice in later.notices {
            self.push(&notice.level, &notice.message);
        }
        self.omitted += later.omitted;
    }

    /// Moves the notices into `refusal`, if `run` comes from a connection.
    pub(crate) fn attach_to(&mut self, refusal: &mut Refusal, run: &RunSql) {
        if let Some(failure) = &mut refusal.sql
            && run.connection.is_some()
        {
            failure.notices = std::mem::take(self).into_notices();
        }
    }

    /// The notices, followed by a warning if some were omitted.
    pub fn into_notices(mut self) -> Vec<SqlNotice> {
        if self.omitted > 0 {
            let message = format!("{} more notices were omitted", self.omitted);
            self.notices.push(SqlNotice { level: "warning".to_owned(), message });
        }
        self.notices
    }
}

/// What a request returned, and what it cost.
#[derive(Debug)]
pub struct SqlOutput {
    /// One result for a call, or one for each statement.
    pub result: SqlResult<Vec<SqlResultSet>>,
    /// The work done, also if the request failed.
    pub units: u64,
    /// The position of the statement that failed.
    pub failed_statement: Option<u32>,
    /// What a failed statement has changed in its connection, such as the values of `currval`.
    pub lasting_changes: Option<Box<aerodb_proto::SqlConnectionState>>,
}

impl SqlOutput {
    /// The response to the request.
    ///
    /// # Errors
    /// The refusal if it failed, with the position of the statement as its index.
    pub fn into_result(self, run: &RunSql, mut notices: NoticeLog) -> Result<SqlResults, Refusal> {
        match self.result {
            Ok(results) => {
                Ok(SqlResults { results, notices: notices.into_notices(), ..Default::default() })
            }
            Err(error) => {
                let mut refusal = Refusal { index: self.failed_statement, ..to_refusal(&error) };
                notices.attach_to(&mut refusal, run);
                super::attach_lasting_changes(&mut refusal, self.lasting_changes);
                Err(refusal)
            }
        }
    }
}

/// Runs `run` as one transaction: if any part fails, the host undoes all its writes.
pub(crate) fn execute(
    schema: &SqlSchema,
    host: &mut dyn SqlHost,
    run: &RunSql,
    who: &Principal,
    limits: SqlLimits,
    result_bytes_max: usize,
) -> SqlOutput {
    execute_with_state(schema, host, run, who, limits, result_bytes_max, None)
}

/// Reads the state of a sequence for SQL that runs on a snapshot.
fn inspect_sequence(host: &mut dyn SqlHost, name: &str) -> SqlOutput {
    let result = host.read_sequence(name).map(|row| {
        let json = format!("[{},{}]", row.last_value, row.is_called).into_bytes().into();
        vec![SqlResultSet { json, row_count: 1, ..SqlResultSet::default() }]
    });
    SqlOutput { result, units: 1, failed_statement: None, lasting_changes: None }
}

/// Like [`execute`]. With a `state`, the session starts from it and updates it, and deferred
/// triggers stay pending until a request without statements.
pub(crate) fn execute_with_state(
    schema: &SqlSchema,
    host: &mut dyn SqlHost,
    run: &RunSql,
    who: &Principal,
    limits: SqlLimits,
    result_bytes_max: usize,
    state: Option<&mut SessionState>,
) -> SqlOutput {
    if !run.inspected_sequence.is_empty() {
        return inspect_sequence(host, &run.inspected_sequence);
    }
    if let Some(call) = &run.connection {
        let mode = state.map_or(StatementMode::Autocommit, StatementMode::Interactive);
        let statement = ConnectionStatement { schema, run, call, who, result_bytes_max };
        return statement.execute(host, limits, mode);
    }
    host.open_savepoint();
    let mut execution = RequestExecution {
        schema,
        parameters: &run.parameters,
        copy_positions: &run.copy_positions,
        is_generated: run.is_generated,
        session: SqlSession::new(schema.catalog(), &mut *host, limits),
        writer: ResultWriter::new(result_bytes_max),
        steps_max: limits.steps_max,
        parsed_bytes: 0,
        statement: None,
        is_interactive: state.is_some(),
    };
    let zone = match run.settings.get(SessionZone::CONNECTION_SETTING) {
        Some(name) => Ok(SessionZone::of_connection(name)),
        None => match run.settings.get("timezone") {
            Some(name) => SessionZone::find(name),
            None => Ok(schema.catalog().default_zone().clone()),
        },
    };
    let result = zone.map(|zone| execution.session.set_zone(zone));
    let result = result.and_then(|()| match &run.call {
        Some(call) => {
            let mut results = execution.run_call(call, run)?;
            if let Some(first) = results.first_mut() {
                first.response_settings = execution.session.list_response_settings();
                execution
                    .writer
                    .count_bytes(first.response_settings.values().map(String::len).sum())?;
            }
            Ok(results)
        }
        None if run.is_generated => {
            let results = execution.run_generated(&run.statements, &[])?;
            let row_count = results.first().map_or(0, |it| it.row_count);
            check_row_counts(run.expects_one_row, run.affected_rows_max, row_count, row_count)
                .map(|()| results)
        }
        None if who.can_run_transactions() || who.is_read_only_key() => {
            if let Some(role) = who.login_role() {
                execution.session.log_in(role)?;
            } else if who.is_developer() {
                execution.session.allow_identity_changes();
            }
            let results = match state {
                Some(state) => execution.run_interactive(&run.statements, state),
                None => execution.run_statements(&run.statements),
            };
            // Keep failed statements out of the query statistics, unless a limit or the host caused
            // the failure. In invalid SQL, a value can look like an identifier, as in `values
            // ("secret")`, and would not be redacted.
            results.inspect_err(|error| {
                if !matches!(error.kind, ErrorKind::Limit | ErrorKind::Host) {
                    super::trace::discard_trace();
                }
            })
        }
        None => Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            "only owners and developers can run SQL statements",
        )),
    });
    let units = execution.session.meter().units() + execution.parsed_bytes * PARSE_UNITS_PER_BYTE;
    super::trace_session(execution.session.meter());
    let failed_statement = execution.statement.filter(|_| result.is_err());
    host.close_savepoint(result.is_ok());
    SqlOutput { result, units, failed_statement, lasting_changes: None }
}

/// Wraps each scalar result in a one-column row, if [`SqlFunction::rpc_result_type`] is a row type.
fn wrap_in_rows(function: &SqlFunction, result: SqlValue) -> SqlValue {
    let SqlType::Row(row_type) = function.rpc_result_type() else { return result };
    let wrap = |value: &SqlValue| SqlValue::row(&row_type, vec![value.clone()]);
    match &result {
        _ if matches!(function.result_type(), SqlType::Row(_)) => result,
        SqlValue::Array(rows) if function.returns_set() => {
            SqlValue::array(rows.iter().map(wrap).collect())
        }
        value => wrap(value),
    }
}

/// Enforces PostgREST's single-object and `max-affected` options. `returned` is the number of rows
/// from the function, and `selected` is the number left after the generated query.
pub(crate) fn check_row_counts(
    expects_one_row: bool,
    affected_rows_max: Option<u64>,
    returned: u64,
    selected: u64,
) -> SqlResult<()> {
    let (code, message, detail) = if expects_one_row && selected != 1 {
        let detail = format!("The result contains {selected} rows");
        ("PGRST116", "Cannot coerce the result to a single JSON object", detail)
    } else if affected_rows_max.is_some_and(|max| returned > max) {
        let detail = format!("The query affects {returned} rows");
        ("PGRST124", "Query result exceeds max-affected preference constraint", detail)
    } else {
        return Ok(());
    };
    let mut error = SqlError::new(sqlstate::CARDINALITY_VIOLATION, message);
    error.cause = ErrorCause::UnexpectedRowCount(code);
    error.detail = Some(detail);
    Err(error)
}

/// Prepares a generated query. Its untyped parameters stand for string literals, so they stay
/// strings beside a schemaless field.
fn prepare_with_literals(
    catalog: &aerodb_sql::SqlCatalog,
    source: &str,
    mut types: Vec<SqlType>,
) -> SqlResult<std::sync::Arc<aerodb_sql::PreparedStatement>> {
    let prepared = catalog.prepare_generated(source, &types, None)?;
    if !prepared.parameter_types().iter().any(SqlType::is_dynamic) {
        return Ok(prepared);
    }
    for (declared, inferred) in types.iter_mut().zip(prepared.parameter_types()) {
        if *declared == SqlType::Unknown && inferred.is_dynamic() {
            let is_array = inferred.element().is_some();
            *declared = if is_array { SqlType::Text.to_array() } else { SqlType::Text };
        }
    }
    catalog.prepare_generated(source, &types, None)
}

struct RequestExecution<'a> {
    schema: &'a SqlSchema,
    parameters: &'a [SqlParameter],
    /// The positions of the statements that stand for `COPY ... FROM`.
    copy_positions: &'a [u32],
    /// Whether a service has built the statements.
    is_generated: bool,
    session: SqlSession<'a>,
    writer: ResultWriter,
    steps_max: u64,
    parsed_bytes: u64,
    /// The position of the running statement.
    statement: Option<u32>,
    /// Whether the transaction continues after the request.
    is_interactive: bool,
}

impl RequestExecution<'_> {
    fn run_call(&mut self, call: &SqlCall, run: &RunSql) -> SqlResult<Vec<SqlResultSet>> {
        // Eight bytes of JSON arguments count as one byte of SQL.
        self.parsed_bytes += call.arguments.len() as u64 / 8;
        let query_bytes: u64 = run.statements.iter().map(|query| query.len() as u64).sum();
        // Check the budget before parsing, so that a caller without enough work units cannot make
        // the leader do that work.
        if (self.parsed_bytes + query_bytes) * PARSE_UNITS_PER_BYTE > self.steps_max {
            let message = "parsing the arguments would exceed steps_max: send smaller arguments";
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                .with_kind(ErrorKind::Limit));
        }
        let (function, arguments) = self.schema.find_function(call)?;
        if run.is_generated {
            let rows = self.load_rows(function, arguments, &run.returned_rows)?;
            let row_count = if let SqlValue::Array(all) = &rows.0 { all.len() as u64 } else { 0 };
            let mut results = self.run_generated(&run.statements, &[rows])?;
            check_row_counts(
                run.expects_one_row,
                run.affected_rows_max,
                row_count,
                results.first().map_or(0, |it| it.row_count),
            )?;
            // The first result reports only the function's own row count.
            results.insert(0, SqlResultSet { row_count, ..SqlResultSet::default() });
            return Ok(results);
        }
        let value = self.session.call(function, arguments)?;
        let row_count = match &value {
            SqlValue::Array(rows) if function.returns_set() => rows.len() as u64,
            _ => 1,
        };
        check_row_counts(run.expects_one_row, run.affected_rows_max, row_count, row_count)?;
        if *function.result_type() != SqlType::Void {
            self.writer.write_value(&self.session.localize(&wrap_in_rows(function, value))?)?;
        }
        let json = self.writer.take_json()?.into();
        Ok(vec![SqlResultSet { json, row_count, ..SqlResultSet::default() }])
    }

    /// The rows of a function as an array, and the array's type. `returned` is the JSON result of
    /// an earlier call; if it is empty, the function is called.
    fn load_rows(
        &mut self,
        function: &Arc<SqlFunction>,
        arguments: &str,
        returned: &[u8],
    ) -> SqlResult<(SqlValue, SqlType)> {
        let array_type = function.rpc_result_type().to_array();
        let rows = if returned.is_empty() {
            let value = wrap_in_rows(function, self.session.call(function, arguments)?);
            if function.returns_set() { value } else { SqlValue::array(vec![value]) }
        } else {
            self.session.meter().convert(0, |charge| {
                let text = String::from_utf8_lossy(returned);
                SqlValue::parse_rendered(&text, &array_type, charge)
            })?
        };
        Ok((rows, array_type))
    }

    /// Runs one statement, whose parameters are `leading` and then those of the request. Parsing is
    /// charged even if the statement is cached, so that all nodes count the same work units.
    fn run_source(
        &mut self,
        source: &str,
        leading: &[(SqlValue, SqlType)],
    ) -> SqlResult<QueryResult> {
        self.parsed_bytes += source.len() as u64;
        let catalog = self.schema.catalog();
        let (mut values, mut types): (Vec<_>, Vec<_>) = leading.iter().cloned().unzip();
        let mut details: Vec<aerodb_sql::DeclaredType> = Vec::new();
        for parameter in self.parameters {
            if !parameter.sql_type.is_empty() {
                details.resize_with(types.len(), Default::default);
                details.push(catalog.parse_declared_type(&parameter.sql_type)?);
            }
            types.push(match parameter.sql_type.as_str() {
                "" => SqlType::Unknown,
                name => catalog.parse_type(name)?,
            });
        }
        let prepared = if self.is_generated {
            prepare_with_literals(catalog, source, types)?
        } else {
            catalog.prepare_as_written(source, &types, &details, None, &Default::default())?
        };
        for parameter in self.parameters {
            let mut value = match &parameter.text {
                Some(text) => self.session.parse_parameter(&prepared, values.len(), text)?,
                None => SqlValue::Null,
            };
            if let Some(declared) = details.get(values.len()) {
                declared.truncate(&mut value);
            }
            values.push(value);
        }
        self.session.execute_prepared(&prepared, &values)
    }

    /// Runs generated queries. Each result is a JSON array with one object per row.
    fn run_generated(
        &mut self,
        queries: &[String],
        parameters: &[(SqlValue, SqlType)],
    ) -> SqlResult<Vec<SqlResultSet>> {
        let mut results = Vec::with_capacity(queries.len());
        for query in queries {
            let result = self.run_source(query, parameters)?;
            let rows = result.rows.into_iter().map(|row| SqlValue::row(&result.row_type, row));
            self.writer.write_value(&self.session.localize(&SqlValue::array(rows.collect()))?)?;
            let json = self.writer.take_json()?.into();
            results.push(SqlResultSet {
                json,
                row_count: result.row_count,
                ..SqlResultSet::default()
            });
        }
        Ok(results)
    }

    /// Runs statements in the transaction of `state`, or its deferred triggers if there are none.
    fn run_interactive(
        &mut self,
        sources: &[String],
        state: &mut SessionState,
    ) -> SqlResult<Vec<SqlResultSet>> {
        self.session.restore_state(state)?;
        if sources.is_empty() {
            return self.session.fire_postponed_triggers(state).map(|()| Vec::new());
        }
        self.session.resume_triggers(state)?;
        let results = self.run_statements(sources)?;
        *state = self.session.save_state();
        self.session.postpone_triggers(state).map(|()| results)
    }

    /// Runs statements. Each result has a list of columns and one JSON array per row.
    fn run_statements(&mut self, sources: &[String]) -> SqlResult<Vec<SqlResultSet>> {
        let mut results = Vec::with_capacity(sources.len());
        for (position, source) in (0..).zip(sources) {
            self.statement = Some(position);
            self.session
                .set_has_next_statement(self.is_interactive || results.len() + 1 < sources.len());
            self.session.set_is_copy(self.copy_positions.contains(&position));
            let result = self.run_source(source, &[])?;
            let mut rows = self.writer.begin_rows(result.row_type, self.session.zone().clone());
            result.rows.iter().try_for_each(|row| rows.push(row))?;
            let set = rows.finish(result.row_count)?;
            self.writer.count_bytes(set.encoded_len())?;
            results.push(set);
        }
        Ok(results)
    }
}
