//! Runs short reads, such as `SELECT name FROM users WHERE id = $1`, on the connection's own
//! task, because waking a query thread takes longer than reading a few rows from memory.
//!
//! The task must not block. An attempt therefore stops if it needs the disk, much memory or much
//! time, and the query then runs on a query thread with the same snapshot. Both use the same
//! executor and privilege checks, and a short read has no side effects to repeat.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_api_core::sql::note_collection_reads;
use aerodb_engine::StateView;
use aerodb_engine::sql::{ConnectionRead, PreparedRead, SqlInspection, SqlReadContext};
use aerodb_proto::{RunSql, SqlConnectionCall, SqlResults};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    PreparedStatement, RowType, SqlError, SqlMeter, SqlResult, SqlValue, with_memory_pool,
};

use crate::queries::BoundQuery;
use crate::statement::INLINE_SOURCE_BYTES_MAX;
use crate::{DatabaseSession, ResultSink};

/// The time after which an attempt stops, as when the index of its key is still being built.
const INLINE_TIME_MAX: Duration = Duration::from_millis(1);
/// The maximum size of an attempt's parameters, and of all its rows.
const INLINE_VALUE_BYTES_MAX: usize = 64 << 10;

/// Forwards rows to the connection, and fails if they are too large to encode on its task.
struct SmallRowSink<'a> {
    connection: &'a mut dyn ResultSink,
    bytes: usize,
}

impl aerodb_sql::ResultSink for SmallRowSink<'_> {
    fn begin_result(&mut self, row_type: &Arc<RowType>) -> SqlResult<()> {
        self.connection.begin(row_type)
    }

    fn push_row(&mut self, row: &[SqlValue], _: &mut SqlMeter) -> SqlResult<bool> {
        self.bytes += SqlValue::count_bytes(row);
        if self.bytes > INLINE_VALUE_BYTES_MAX {
            let message = "the rows need a query thread";
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.connection.push(row).map(|()| true)
    }
}

impl DatabaseSession {
    /// Whether the role and the size of `query` allow it to run on an async task.
    pub(crate) fn can_run_inline(&self, query: &BoundQuery<'_>) -> bool {
        // After `SET ROLE`, row-level security policies can run arbitrary SQL.
        self.variables.settings.assumed_role().is_none()
            && self.caller.login_role().is_none()
            && query.text.len() <= INLINE_SOURCE_BYTES_MAX
            && SqlValue::count_bytes(query.values) <= INLINE_VALUE_BYTES_MAX
    }

    /// Attempts a short read without blocking. Returns `None` if it fails for any reason. The
    /// caller must then use [`Self::run_read`], which reports the error if there is a real one.
    pub(crate) fn try_short_read(
        &self,
        view: &StateView,
        query: &BoundQuery<'_>,
        statement: &PreparedStatement,
        sink: &mut dyn ResultSink,
    ) -> Option<SqlResults> {
        if !self.can_run_inline(query) {
            return None;
        }

        let who = self.caller.who(view).ok()?;
        let call = SqlConnectionCall { rows_max: query.rows_max, ..SqlConnectionCall::default() };
        let request = RunSql {
            statements: vec![query.text.to_owned()],
            connection: Some(Box::new(call)),
            ..RunSql::default()
        };
        let deadline = Instant::now() + INLINE_TIME_MAX;
        let is_cancelled = || Instant::now() >= deadline;
        let context = SqlReadContext {
            who: &who,
            now_ms: self.read_transaction_time_ms(),
            seed: rand::random(),
            is_cancelled: &is_cancelled,
        };
        let inspection = SqlInspection::default();
        let mut sink = SmallRowSink { connection: sink, bytes: 0 };
        let mut read = ConnectionRead {
            sink: Some(&mut sink),
            prepared: Some(PreparedRead {
                statement,
                values: query.values,
                columns: query.columns,
                state: &self.variables,
            }),
            wrap_catalog: &|catalog| catalog,
            sleeper: None,
            audited: Vec::new(),
        };

        // A reservation from the node's memory budget can wait, so only the free allowance is used.
        let refuse_reservation = |_bytes: usize| false;
        let outcome = with_memory_pool(refuse_reservation, || {
            view.in_memory().stream_sql(&request, &context, &inspection, Some(&mut read)).ok()
        })?;
        let results = outcome.result.ok()?;
        note_collection_reads(&self.state, &self.caller, &read.audited);
        Some(results)
    }
}
