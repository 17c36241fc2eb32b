//! Simulates a PostgreSQL connection at `READ COMMITTED`, by making the same calls to the engine.
//! Keep it consistent with `api/postgres/src/session/queries.rs`.

use std::sync::Arc;

use aerodb_engine::decide::{OpenTransaction, WorkGrant};
use aerodb_engine::sql::{
    ConnectionRead, PreparedRead, SqlInspection, SqlReadContext, encode_connection_state,
    pack_columns, unpack_columns, update_connection_state,
};
use aerodb_proto::command::Op;
use aerodb_proto::{Outcome, RunSql, SqlConnectionCall, SqlResults, outcome};
use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::{pack_parameter_types, pack_values, unpack_rows};
use aerodb_sql::{ConnectionSettings, ConnectionState, RowType, SqlType, SqlValue};

use crate::Result;
use crate::leader::{Leader, NOW_MS, SEED, describe_refusal, require_success};
use crate::rows::{RowSink, StreamedRows};

pub(crate) struct Connection<'a> {
    leader: &'a mut Leader,
    state: ConnectionState,
    block: Option<TransactionBlock>,
}

/// The state between `BEGIN` and `COMMIT`.
#[derive(Default)]
struct TransactionBlock {
    /// The transaction on the leader, which the first write or lock starts.
    open: Option<OpenTransaction>,
    /// The settings that the leader's transaction already has, which need not be sent again.
    leader_settings: Option<ConnectionSettings>,
}

/// A statement with its parameters.
pub(crate) struct Query<'a> {
    pub(crate) source: &'a str,
    pub(crate) types: &'a [SqlType],
    pub(crate) values: &'a [SqlValue],
    /// The packed rows of `COPY FROM`, which replace `values`.
    pub(crate) batches: Option<&'a [u8]>,
}

impl<'a> Connection<'a> {
    pub(crate) fn open(leader: &'a mut Leader) -> Self {
        Self { leader, state: ConnectionState::default(), block: None }
    }

    /// Runs statements without parameters.
    pub(crate) fn run_script(&mut self, script: &str, sink: &mut dyn RowSink) -> Result<()> {
        for source in aerodb_sql::split_script(script)? {
            self.execute(&Query { source, types: &[], values: &[], batches: None }, sink)?;
        }
        Ok(())
    }

    /// Runs a statement, and returns the number of rows that it returned or changed.
    pub(crate) fn execute(&mut self, query: &Query<'_>, sink: &mut dyn RowSink) -> Result<u64> {
        if query.source.eq_ignore_ascii_case("begin") {
            self.block.get_or_insert_default();
            return Ok(0);
        }
        if query.source.eq_ignore_ascii_case("commit") {
            if let Some(transaction) = self.block.take().and_then(|block| block.open) {
                self.leader.commit(transaction)?;
            }
            self.state.settings.end_transaction();
            return Ok(0);
        }
        match self.run_query(query, sink) {
            // A statement without rows would measure nothing, so it is a mistake in the case.
            Ok(0) => Err(format!("no row was returned or changed by: {}", query.source).into()),
            Ok(row_count) => Ok(row_count),
            Err(error) => Err(format!("{error}\nin: {}", query.source).into()),
        }
    }

    /// Prepares and runs one statement. It goes to the leader if it can write or lock, or if its
    /// transaction is already open there. Otherwise it reads from a local snapshot.
    fn run_query(&mut self, query: &Query<'_>, sink: &mut dyn RowSink) -> Result<u64> {
        let view = self.leader.engine.view()?;
        let catalog = view.sql_schema().catalog();
        let path = self.state.settings.search_path(catalog, None);
        let tables = &self.state.temporary_tables;
        let prepared =
            catalog.prepare_with_tables(query.source, query.types, &[], path.as_deref(), tables)?;
        let columns = prepared.describe()?;
        let is_short_read = prepared.is_short_read(query.values);
        let results = if prepared.can_write()
            || catalog.can_statement_lock(prepared.statement())
            || self.block.as_ref().is_some_and(|block| block.open.is_some())
        {
            let is_point =
                self.block.is_some() && (is_short_read || view.is_point_write(&prepared));
            drop(view);
            match require_success(self.run_on_leader(query, columns.as_ref(), is_point)?)? {
                outcome::Result::Sql(results) => results,
                other => return Err(format!("expected SQL results, but got {other:?}").into()),
            }
        } else {
            let who = view
                .identify_caller(&self.leader.caller, NOW_MS)?
                .or(Err("the service key was refused"))?;
            let context =
                SqlReadContext { who: &who, now_ms: NOW_MS, seed: SEED, is_cancelled: &|| false };
            let mut read = ConnectionRead {
                sink: Some(&mut StreamedRows(sink)),
                sleeper: None,
                prepared: is_short_read.then_some(PreparedRead {
                    statement: &prepared,
                    values: query.values,
                    columns: columns.as_ref(),
                    state: &self.state,
                }),
                wrap_catalog: &|catalog| catalog,
                audited: Vec::new(),
            };
            let request = if is_short_read {
                let statements = vec![query.source.to_owned()];
                RunSql { statements, connection: Some(Box::default()), ..RunSql::default() }
            } else {
                self.build_request(query, columns.as_ref())
            };
            let outcome =
                view.stream_sql(&request, &context, &SqlInspection::default(), Some(&mut read))?;
            outcome.result.map_err(describe_refusal)?
        };
        self.accept_results(results, sink)
    }

    /// Runs a statement in the open transaction or, outside `BEGIN`, as a single command. If it is
    /// too large for a command, it runs again in a transaction of its own.
    fn run_on_leader(
        &mut self,
        query: &Query<'_>,
        columns: Option<&Arc<RowType>>,
        is_point: bool,
    ) -> Result<Outcome> {
        let request = self.build_request(query, columns);
        if let Some(block) = &mut self.block {
            let transaction = match &mut block.open {
                Some(transaction) => transaction,
                None => block.open.insert(self.leader.begin_transaction()?),
            };
            return self.leader.run_request(transaction, request, is_point);
        }
        let outcome = self.leader.propose(Op::RunSql(request), WorkGrant::Large)?;
        if !needs_transaction(&outcome) {
            return Ok(outcome);
        }
        let mut transaction = self.leader.begin_transaction()?;
        let outcome = self.leader.run_request(
            &mut transaction,
            self.build_request(query, columns),
            is_point,
        )?;
        if matches!(outcome.result, Some(outcome::Result::Sql(_))) {
            self.leader.commit(transaction)?;
        }
        Ok(outcome)
    }

    fn build_request(&self, query: &Query<'_>, columns: Option<&Arc<RowType>>) -> RunSql {
        let mut types = Vec::new();
        pack_parameter_types(query.types, &[], &mut types);
        let mut values = Vec::new();
        match query.batches {
            Some(batches) => values.extend_from_slice(batches),
            None => pack_values(query.values, &mut values),
        }
        let known = self.block.as_ref().and_then(|block| block.leader_settings.as_ref());
        let mut call = SqlConnectionCall {
            parameter_types: types.into(),
            parameters: values.into(),
            has_row_batches: query.batches.is_some(),
            state: Some(encode_connection_state(&self.state, known)),
            row_type: columns.map(pack_columns).unwrap_or_default(),
            ..SqlConnectionCall::default()
        };
        if self.block.is_some() {
            call.transaction_start_micros = NOW_MS.cast_signed() * 1_000;
            call.statement_start_micros = call.transaction_start_micros;
        }
        let statements = vec![query.source.to_owned()];
        RunSql { statements, connection: Some(Box::new(call)), ..RunSql::default() }
    }

    /// Updates the connection's state, and passes on the rows that the leader has returned.
    fn accept_results(&mut self, mut results: SqlResults, sink: &mut dyn RowSink) -> Result<u64> {
        let result = results.results.pop().unwrap_or_default();
        let Some(output) = result.connection else { return Ok(result.row_count) };
        if let Some(changes) = &output.state {
            update_connection_state(&mut self.state, changes);
        }
        if let Some(block) = &mut self.block {
            block.leader_settings = output.keeps_settings.then(|| self.state.settings.clone());
        } else {
            self.state.settings.end_transaction();
        }
        if let Some(columns) = unpack_columns(&output.row_type)? {
            sink.begin(&columns);
            unpack_rows(&output.rows)?.iter().try_for_each(|row| sink.push(row))?;
        }
        Ok(result.row_count)
    }
}

/// Whether the leader has refused a single command because it must run in a transaction.
fn needs_transaction(outcome: &Outcome) -> bool {
    let Some(outcome::Result::Refusal(refusal)) = &outcome.result else { return false };
    let code = sqlstate::NO_ACTIVE_SQL_TRANSACTION;
    refusal.sql.as_ref().is_some_and(|failure| failure.sqlstate == code)
}
