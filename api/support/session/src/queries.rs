//! Decides where a query or a data-changing statement runs, and runs it there.
//!
//! | Statement | Runs |
//! |---|---|
//! | A read that does not depend on uncommitted writes | On this node |
//! | A small autocommit write | On the leader, as one replicated command |
//! | Any other | On the leader, as a request of an open transaction |
//!
//! A *view* is a snapshot of the database, not a SQL view. A statement *commits alone* if it ends
//! an implicit transaction that has not started on the leader.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aerodb_api_core::sql::read_sql_outcome;
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::StateView;
use aerodb_engine::sql::{encode_connection_state, pack_columns, update_connection_state};
use aerodb_proto::command::Op;
use aerodb_proto::interactive_request::Action;
use aerodb_proto::{
    Command, InteractiveRequest, IsolationLevel, RunSql, SqlConnectionCall, SqlPortalFetch,
    SqlResultSet, SqlResults,
};
use aerodb_raft::CopyRows;
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::{pack_parameter_types, pack_values};
use aerodb_sql::{
    ConnectionSettings, DeclaredType, PreparedStatement, RowType, SqlError, SqlResult, SqlType,
    SqlValue, TriggerMode,
};

use crate::errors::{convert_problem, is_transient};
use crate::interrupt::FailoverRetries;
use crate::reads::{ReadMode, ReadProgress};
use crate::statement::INLINE_SOURCE_BYTES_MAX;
use crate::{
    DatabaseSession, ResultSink, SessionStatement, StatementNeed, StatementOutcome, StatementRun,
};

/// An autocommit write with more text and parameters runs as a transaction. As one command, it
/// would delay all other writes, and could not be cancelled.
const AUTOCOMMIT_BYTES_MAX: usize = 64 << 10;
/// The packed types or values of most statements fit in a buffer of this size.
const PACKED_BYTES_TYPICAL: usize = 128;
/// The statements that always write rows.
const WRITE_VERBS: [&str; 4] = ["INSERT", "UPDATE", "DELETE", "MERGE"];
/// The statements that need the leader like writes, but are allowed in a read-only transaction.
const LEADER_VERBS: [&str; 2] = ["NOTIFY", "SET CONSTRAINTS"];

/// A statement with the values of its parameters.
#[derive(Clone, Copy, Default)]
pub(crate) struct BoundQuery<'a> {
    /// The command tag without its row count.
    pub(crate) verb: &'static str,
    pub(crate) text: &'a str,
    /// Absent if the session has generated `text`.
    pub(crate) statement: Option<&'a SessionStatement>,
    /// The rows, if it is `COPY ... FROM`.
    pub(crate) copy: Option<&'a CopyRows>,
    pub(crate) types: &'a [SqlType],
    /// What `types` omit, such as `varchar` for `text`.
    pub(crate) details: &'a [DeclaredType],
    pub(crate) values: &'a [SqlValue],
    /// The columns that the client expects.
    pub(crate) columns: Option<&'a Arc<RowType>>,
    /// The most rows that the client can fetch.
    pub(crate) rows_max: Option<u32>,
    /// Set if the client reads the rows in parts.
    pub(crate) fetch: Option<&'a SqlPortalFetch>,
}

/// What a statement may do, judging by its call graph.
#[derive(Clone, Copy, PartialEq)]
enum QueryEffect {
    /// It reads relations such as `pg_locks`, and no tables.
    Inspect,
    /// It reads a few rows by a unique key, and calls no functions.
    ShortRead,
    Read,
    /// It is a read in parts that can notify or change settings. Only the leader can suspend it.
    Fetch,
    Lock,
    Write,
}

/// What has become of statements that were tried as one command.
pub(crate) enum CommandOutcome {
    Committed {
        revision: u64,
        results: SqlResults,
    },
    /// Nothing has changed, because they have to wait or are too large for a command.
    NeedsTransaction,
}

/// Whether a statement with this command tag can return rows to the client. Others, such as
/// `NOTIFY`, run as a `SELECT` internally, and their rows are discarded.
pub(crate) fn returns_rows(verb: &str) -> bool {
    verb == "SELECT" || WRITE_VERBS.contains(&verb)
}

/// Whether the client gets a result with `columns` from a statement with this command tag. `CALL`
/// runs as a query too, which has one `void` column unless the procedure has outputs.
pub fn shows_columns(verb: &str, columns: &RowType) -> bool {
    returns_rows(verb) || (verb == "CALL" && !matches!(columns.fields(), [(_, SqlType::Void)]))
}

impl<'a> BoundQuery<'a> {
    pub(crate) fn new(verb: &'static str, run: &'a StatementRun<'_>) -> Self {
        Self {
            verb,
            text: run.statement.text(),
            statement: Some(run.statement.as_ref()),
            copy: run.copy,
            types: run.description.map(|it| it.parameters.as_slice()).unwrap_or_default(),
            details: run
                .description
                .map(|it| it.declared_parameters.as_slice())
                .unwrap_or_default(),
            values: &run.parameters,
            rows_max: if verb == "SELECT" { run.rows_max } else { None },
            fetch: if verb == "SELECT" { run.fetch.as_ref() } else { None },
            columns: run.description.and_then(|description| description.columns.as_ref()),
        }
    }

    /// Builds the outcome of a successful run, with a command tag such as `UPDATE 3`.
    pub(crate) fn complete<S>(&self, sink: S, row_count: u64) -> StatementOutcome<S> {
        StatementOutcome::new(sink, self.verb, row_count)
    }
}

impl DatabaseSession {
    /// Parses and binds `text` against the schema of `view`, or finds its plan in the cache.
    pub(crate) async fn prepare(
        &self,
        view: &StateView,
        text: &str,
        types: &[SqlType],
        details: &[DeclaredType],
    ) -> SqlResult<Arc<PreparedStatement>> {
        let path = self.search_path(view);
        let tables = self.variables.temporary_tables.clone();
        let functions = self.variables.temporary_functions.list_needed(text);
        if text.len() <= INLINE_SOURCE_BYTES_MAX && functions.is_empty() {
            let catalog = view.sql_schema().catalog();
            return catalog.prepare_with_tables(text, types, details, path.as_deref(), &tables);
        }
        let schema = view.sql_schema().clone();
        let text = text.to_owned();
        let types = types.to_vec();
        let details = details.to_vec();
        let prepare = move || {
            let catalog = schema.catalog().with_temporary_functions(&functions);
            catalog.prepare_with_tables(&text, &types, &details, path.as_deref(), &tables)
        };
        self.run_on_thread(prepare).await
    }

    /// Determines the effect of a statement. Fails if the transaction or login does not allow it.
    /// `prepared` is absent if the verb alone makes it a write.
    fn classify(
        &self,
        view: &StateView,
        query: &BoundQuery<'_>,
        prepared: Option<&PreparedStatement>,
    ) -> SqlResult<QueryEffect> {
        let is_read_only = self.is_read_only();
        let is_login_read_only = !self.can_write();
        if LEADER_VERBS.contains(&query.verb) {
            if is_login_read_only {
                return Err(self.refuse_write(query.verb));
            }
            return Ok(QueryEffect::Write);
        }
        let mut effect = QueryEffect::Write;
        if let Some(prepared) = prepared
            && !prepared.can_write()
            && (is_read_only || !prepared.can_define())
        {
            let functions = self.variables.temporary_functions.list_needed(query.text);
            let catalog = view.sql_schema().catalog().with_temporary_functions(&functions);
            effect = if catalog.can_statement_lock(prepared.statement()) {
                QueryEffect::Lock
            } else if catalog.only_inspects_connections(prepared.statement()) {
                QueryEffect::Inspect
            } else if query.fetch.is_some_and(|it| prepared.has_effects_after(it.row_count)) {
                QueryEffect::Fetch
            } else if prepared.is_short_read(query.values)
                && !self.variables.temporary_tables.has_segments()
            {
                QueryEffect::ShortRead
            } else {
                QueryEffect::Read
            };
        }
        match effect {
            QueryEffect::Write if is_read_only => Err(self.refuse_write(query.verb)),
            QueryEffect::Lock if is_login_read_only => {
                Err(self.refuse_write("a locking statement"))
            }
            _ => Ok(effect),
        }
    }

    /// Whether reads must run on the leader. They must if they need the transaction's uncommitted
    /// changes, or if a transaction above `READ COMMITTED` can still write, because its reads and
    /// writes have to share one snapshot.
    fn reads_on_leader(&self) -> bool {
        if let Some(script) = &self.script {
            return script.mode.is_on_leader();
        }
        let transaction = &self.transaction;
        if transaction.effects.has_written || transaction.effects.definitions.is_some() {
            // Only a read-only transaction has a local snapshot. It keeps reading from that even
            // after `NOTIFY`, which counts as a write.
            return transaction.snapshot.is_none();
        }
        self.isolation() != IsolationLevel::ReadCommitted
            && transaction.snapshot.is_none()
            && !self.commits_alone()
            && (transaction.leader.is_some() || self.may_write_later())
    }

    /// Whether the login can open a transaction on the leader, and reads the same snapshot there.
    fn can_read_on_leader(&self) -> bool {
        self.can_write()
            && (self.isolation() == IsolationLevel::ReadCommitted || self.reads_on_leader())
    }

    /// Whether the transaction can still write. `ROLLBACK TO` can undo `SET TRANSACTION READ ONLY`.
    pub(crate) fn may_write_later(&self) -> bool {
        let mut savepoints = self.transaction.savepoints.iter();
        let was_writable =
            savepoints.any(|it| it.settings.get("transaction_read_only") != Some("on"));
        self.can_write()
            && (was_writable || !self.is_read_only())
            && self.script.as_ref().is_none_or(|script| script.mode.is_on_leader())
    }

    /// Finds what a query of a script needs, before its transaction begins.
    pub(crate) async fn find_query_need(
        &self,
        view: &StateView,
        query: &BoundQuery<'_>,
    ) -> StatementNeed {
        if WRITE_VERBS.contains(&query.verb) || query.verb == "NOTIFY" {
            return StatementNeed::Command;
        }
        let Ok(prepared) = self.prepare(view, query.text, query.types, query.details).await else {
            return StatementNeed::Snapshot;
        };
        match self.classify(view, query, Some(&prepared)) {
            Ok(QueryEffect::Write) if prepared.can_define() => StatementNeed::Transaction,
            Ok(QueryEffect::Write) => StatementNeed::Command,
            // An earlier statement can still make a read-only transaction writable.
            Ok(QueryEffect::Lock | QueryEffect::Fetch) | Err(_) => StatementNeed::Transaction,
            Ok(QueryEffect::Inspect | QueryEffect::ShortRead | QueryEffect::Read) => {
                StatementNeed::Snapshot
            }
        }
    }

    /// The triggers that the next statement fires.
    fn choose_trigger_mode(&self) -> TriggerMode {
        if self.variables.settings.is_replica() {
            TriggerMode::Replica
        } else if self.script.as_ref().is_some_and(|script| script.is_loading) {
            TriggerMode::Disabled
        } else if self.caller.skips_triggers() {
            TriggerMode::Off
        } else {
            TriggerMode::Origin
        }
    }

    /// Runs a read on this node where possible, and every other statement on the leader.
    pub(crate) async fn run_query<S: ResultSink>(
        &mut self,
        query: &BoundQuery<'_>,
        mut sink: S,
    ) -> SqlResult<StatementOutcome<S>> {
        self.check_row_security()?;
        // As in PostgreSQL, the isolation level can still be set after these two statements.
        self.transaction.has_queried |= !matches!(query.verb, "LOCK TABLE" | "SET CONSTRAINTS");
        let has_pending_writes = self.transaction.effects.has_written && !self.is_read_only();
        // Whether a `SELECT` can write depends on the functions that it calls, so routing it needs
        // the current schema. A statement that goes to the leader anyway can skip that wait.
        let view = if self.is_caught_up || has_pending_writes || WRITE_VERBS.contains(&query.verb) {
            self.view()?
        } else {
            self.read_session_view().await?
        };
        let prepared = if WRITE_VERBS.contains(&query.verb) || LEADER_VERBS.contains(&query.verb) {
            None
        } else {
            Some(self.prepare(&view, query.text, query.types, query.details).await?)
        };
        let mut effect = self.classify(&view, query, prepared.as_deref())?;
        // The end of a streamed read changes nothing in the session, not even the seed of `random`.
        let can_stream = effect == QueryEffect::Read
            && query.verb == "SELECT"
            && self.variables.random_state.is_none()
            && prepared.as_ref().is_some_and(|it| !it.has_effects_after(0));
        // Any other plan can be large, so it is not kept while the statement runs.
        let short_read = (effect == QueryEffect::ShortRead).then_some(prepared).flatten();
        let mut runs_ahead = false;
        if query.fetch.is_some_and(|fetch| fetch.number > 0) {
            // The leader has the suspended query, whatever has changed since it was opened.
            if effect != QueryEffect::Write {
                effect = QueryEffect::Fetch;
            }
        } else if effect == QueryEffect::Fetch && !self.can_read_on_leader() {
            runs_ahead = true;
            effect = QueryEffect::Read;
        }

        let is_read = matches!(effect, QueryEffect::Read | QueryEffect::ShortRead);
        let is_local_read = is_read && !self.reads_on_leader();
        // Above `READ COMMITTED`, the first read fixes the snapshot for all later ones.
        if is_local_read && self.isolation() != IsolationLevel::ReadCommitted {
            self.transaction.snapshot = Some(view.clone());
        }
        if is_local_read || effect == QueryEffect::Inspect {
            // The client relies on its locks to protect this read, so check that it still has them.
            if self.transaction.leader.is_some() {
                Box::pin(self.confirm_transaction()).await?;
            }
            if let Some(prepared) = short_read
                && let Some(results) = self.try_short_read(&view, query, &prepared, &mut sink)
            {
                self.undescribed_read = query.columns.is_none().then_some(prepared);
                // A long pipeline of lookups might otherwise never yield to other tasks.
                tokio::task::coop::consume_budget().await;
                let result = self.accept_results(results)?;
                return Ok(query.complete(sink, result.row_count));
            }
            let mode = if can_stream { ReadMode::Streamed } else { ReadMode::Whole };
            let (mut sink, result) = match Box::pin(self.run_read(view, query, mode, sink)).await? {
                ReadProgress::Ended(sink, result) => (sink, result),
                ReadProgress::Streaming(sink, read) => {
                    return Ok(StatementOutcome { running: Some(read), ..query.complete(sink, 0) });
                }
            };
            if runs_ahead && let Some(wire_result) = &result.connection {
                sink.set_last_writing_row(wire_result.last_writing_row);
                sink.mark_local_effects();
            }
            return Ok(query.complete(sink, result.row_count));
        }

        drop(view);

        let result = Box::pin(self.run_on_leader(query, effect)).await?;
        if let Some(wire_result) = &result.connection {
            self.send_result(&mut sink, query.verb, wire_result).await?;
        }
        Ok(query.complete(sink, result.row_count))
    }

    /// Runs the statement that sends the notifications of a local read.
    pub(crate) async fn send_notifications(&mut self, text: &str) -> SqlResult<()> {
        let query = BoundQuery { verb: "NOTIFY", text, ..BoundQuery::default() };
        self.run_on_leader(&query, QueryEffect::Write).await.map(drop)
    }

    /// Runs a statement as a request of the open transaction. If it commits by itself, it is first
    /// tried as one command, and then as a transaction that is retried after a failover.
    async fn run_on_leader(
        &mut self,
        query: &BoundQuery<'_>,
        effect: QueryEffect,
    ) -> SqlResult<SqlResultSet> {
        if !self.commits_alone() {
            self.transaction.effects.has_written |= effect == QueryEffect::Write;
            let is_point = self.is_point_statement(query, effect).await;
            return self.run_with_postponed(query, is_point).await;
        }
        if query.verb == "LOCK TABLE" && self.transaction.is_autocommit {
            let message = "LOCK TABLE can only be used in transaction blocks";
            return Err(SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        let notice_count = self.notices.len();
        // The rows of `COPY` may exceed the size of a command.
        if effect == QueryEffect::Write && query.copy.is_none() && self.can_submit_command() {
            let build = |session: &Self| (session.build_request(query), Command::default());
            let outcome = Box::pin(self.submit_command(build)).await?;
            if let CommandOutcome::Committed { results, .. } = outcome {
                return self.accept_results(results);
            }
        }

        // Each attempt starts from the same settings and notices.
        let variables = self.variables.clone();
        let mut retries = FailoverRetries::default();
        loop {
            self.notices.truncate(notice_count);
            match Box::pin(self.run_as_transaction(query)).await {
                Ok(result) => return Ok(result),
                Err(error) => self.prepare_retry(error, &mut retries).await?,
            }
            self.variables = variables.clone();
        }
    }

    /// Whether the leader should try `query` without a worker thread.
    async fn is_point_statement(&self, query: &BoundQuery<'_>, effect: QueryEffect) -> bool {
        if query.copy.is_some()
            || query.fetch.is_some()
            || self.variables.temporary_tables.has_segments()
            || !self.can_run_inline(query)
        {
            return false;
        }
        if matches!(query.verb, "INSERT" | "UPDATE" | "DELETE")
            && let Some(statement) = query.statement
            && let Ok(view) = self.view()
        {
            let revision = view.catalog_revision();
            if statement.point_write_revision.load(Ordering::Relaxed) == revision {
                return true;
            }
            // The leader reports any error, because this node's catalog can lag.
            let prepared = self.prepare(&view, query.text, query.types, query.details).await;
            let is_point = prepared.is_ok_and(|it| view.is_point_write(&it));
            if is_point {
                statement.point_write_revision.store(revision, Ordering::Relaxed);
            }
            return is_point;
        }
        effect == QueryEffect::ShortRead
    }

    /// Whether a command can carry the state of the session.
    pub(crate) fn can_submit_command(&self) -> bool {
        !self.variables.temporary_tables.has_segments() && !self.leader.holds_session_locks()
    }

    /// Submits the request and header from `build` as one command. The cluster resends it across a
    /// failover, exactly once.
    pub(crate) async fn submit_command(
        &mut self,
        build: impl Fn(&Self) -> (RunSql, Command),
    ) -> SqlResult<CommandOutcome> {
        let mut retries = FailoverRetries::default();
        loop {
            let (request, mut command) = build(self);
            let source_bytes: usize = request.statements.iter().map(String::len).sum();
            let parameter_bytes = request.connection.as_ref().map_or(0, |it| it.parameters.len());
            let function_bytes = self.variables.temporary_functions.count_bytes();
            if source_bytes + parameter_bytes + function_bytes > AUTOCOMMIT_BYTES_MAX {
                return Ok(CommandOutcome::NeedsTransaction);
            }
            command.skips_triggers = !request.settings.is_empty();
            command.op = Some(Op::RunSql(request));
            let problem = match self.state.submit(&self.caller, command).await {
                Ok(outcome) => {
                    let revision = outcome.revision;
                    self.has_committed = true;
                    self.wait_for_own_notifications(revision).await;
                    let results = read_sql_outcome(&self.state, &self.caller, outcome);
                    let results = results.map_err(|problem| self.report_write_problem(&problem))?;
                    return Ok(CommandOutcome::Committed { revision, results });
                }
                Err(problem) => problem,
            };
            if problem.sql().is_some_and(|it| it.sqlstate == sqlstate::NO_ACTIVE_SQL_TRANSACTION) {
                return Ok(CommandOutcome::NeedsTransaction);
            }
            if !is_transient(&problem) || !retries.pause(&self.interrupt).await? {
                return Err(self.report_write_problem(&problem));
            }
        }
    }

    /// Runs an autocommit statement in a transaction of its own, and commits it.
    async fn run_as_transaction(&mut self, query: &BoundQuery<'_>) -> SqlResult<SqlResultSet> {
        let is_point = false;
        let result = self.run_with_postponed(query, is_point).await?;
        self.commit_on_leader().await.map(|()| result)
    }

    /// Runs a statement in the leader's transaction. A large one is sent ahead in parts.
    pub(crate) async fn run_in_transaction(
        &mut self,
        query: &BoundQuery<'_>,
        is_point: bool,
    ) -> SqlResult<SqlResultSet> {
        // Parts can be fetched only while the transaction is open.
        let accepts_parts = !is_point && returns_rows(query.verb) && !self.commits_alone();
        self.send_segments(query.text).await?;
        let known = self.transaction.leader.as_ref().and_then(|leader| leader.settings.as_ref());
        let mut request = self.build_request_after(query, known);
        if let [source] = &mut request.statements[..] {
            self.send_leading_source(source).await?;
        }
        if let Some(call) = &mut request.connection {
            call.accepts_result_parts = accepts_parts;
            self.send_leading_parts(call).await?;
        }
        let skips_triggers = self.choose_trigger_mode() != TriggerMode::Origin;
        if skips_triggers {
            self.require_feature_level("A transaction that skips triggers")?;
        }
        let interactive = InteractiveRequest {
            action: Some(Action::Run(request)),
            skips_triggers,
            is_write: WRITE_VERBS.contains(&query.verb),
            is_point,
            ..InteractiveRequest::default()
        };
        let sent = match query.copy {
            Some(rows) => Box::pin(self.run_copy_request(interactive, rows)).await,
            None => self.run_hinted_request(interactive).await,
        };
        let mut results = sent.map_err(|error| self.blame_description(error))?;
        self.fetch_segments(&mut results).await?;
        let result = self.accept_results(results)?;
        if self.variables.temporary_tables.has_segments() {
            Box::pin(self.check_segment_keys()).await?;
        }
        self.confirm_description().await?;
        if result.connection.as_ref().is_some_and(|it| it.keeps_settings)
            && let Some(leader) = &mut self.transaction.leader
        {
            leader.settings = Some(self.variables.settings.clone());
        }
        Ok(result)
    }

    /// Encodes a statement with its parameters and the connection's settings, for any node to run.
    pub(crate) fn build_request(&self, query: &BoundQuery<'_>) -> RunSql {
        self.build_request_after(query, None)
    }

    /// Like [`Self::build_request`], for a leader that has the `known` settings.
    fn build_request_after(
        &self,
        query: &BoundQuery<'_>,
        known: Option<&ConnectionSettings>,
    ) -> RunSql {
        let mut types = Vec::with_capacity(PACKED_BYTES_TYPICAL);
        pack_parameter_types(query.types, query.details, &mut types);
        let mut values = Vec::with_capacity(PACKED_BYTES_TYPICAL);
        pack_values(query.values, &mut values);
        let mut call = SqlConnectionCall {
            parameter_types: types.into(),
            parameters: values.into(),
            state: Some(encode_connection_state(&self.variables, known)),
            process_id: self.process_id,
            rows_max: query.rows_max,
            fetch: query.fetch.cloned(),
            row_type: query.columns.map(pack_columns).unwrap_or_default(),
            accepts_postponed: query.statement.is_some(),
            accepts_segments: true,
            temporary_functions: self.variables.temporary_functions.list_needed(query.text),
            ..SqlConnectionCall::default()
        };
        // `now()` must be the same for all statements of a transaction, on whichever node they run.
        if let Some(start) = &self.transaction.start
            && !self.transaction.is_autocommit
        {
            let elapsed_micros = start.instant.elapsed().as_micros() as i64;
            call.transaction_start_micros = start.time_ms.cast_signed() * 1_000;
            call.statement_start_micros = call.transaction_start_micros + elapsed_micros;
        }
        let statements = vec![query.text.to_owned()];
        let settings = self.choose_trigger_mode().list_settings();
        RunSql { statements, settings, connection: Some(Box::new(call)), ..RunSql::default() }
    }

    /// Applies a statement's effects on the session, such as changed settings and notices, and
    /// returns its result.
    pub(crate) fn accept_results(&mut self, mut results: SqlResults) -> SqlResult<SqlResultSet> {
        self.notices.append(&mut results.notices);
        let result = results.results.pop().unwrap_or_default();
        if let Some(wire_result) = &result.connection {
            if let Some(changes) = &wire_result.state {
                update_connection_state(&mut self.variables, changes);
            }
            self.transaction.effects.has_deferred_triggers |= wire_result.has_deferred_triggers;
            if wire_result.skipped_sleep_micros > 0 {
                let detail = "pg_sleep cannot run on the leader, because that runs an older \
                              version. Upgrade it or promote an upgraded node, then retry";
                return Err(convert_problem(&Problem::new(Code::UpgradeUnfinished, detail)));
            }
        }
        Ok(result)
    }
}
