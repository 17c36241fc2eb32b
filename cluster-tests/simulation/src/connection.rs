//! Runs an interactive transaction on a node, as a database connection does.

use std::time::Duration;

use aerodb_engine::sql::interpreter::value::wire::copy::CopyBatch;
use aerodb_engine::sql::interpreter::value::wire::{ValueDecoder, WireFormat};
use aerodb_engine::sql::interpreter::{ParameterSpool, RowType, SessionZone, SqlResult, SqlType};
use aerodb_proto as proto;
use aerodb_raft::{CopyRows, Handle, StatementControl, TransactionError};
use futures::future::join;
use proto::interactive_request::Action;
use proto::savepoint_change::Change;
use tokio::time::sleep;

use crate::results::SimQuery;

/// What a client does after its last statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimTransactionEnd {
    /// It commits.
    Commit,
    /// It rolls back.
    RollBack,
    /// It closes its connection.
    Disconnect,
}

/// A statement of a transaction.
#[derive(Clone, Debug)]
pub enum SimStatement {
    /// Reads or writes rows.
    Sql(String),
    /// Changes definitions, with the statements that implement them.
    Define(proto::SqlTransaction),
    /// Creates, releases or rolls back to a savepoint.
    Savepoint(Change),
    /// Loads rows while it sends them.
    Copy(SimCopy),
    /// Reads its result in several requests.
    Query(SimQuery),
}

/// A `COPY FROM` into a table with the columns `id` and `n`. Each row is a batch.
#[derive(Clone, Debug)]
pub struct SimCopy {
    /// The table.
    pub table: &'static str,
    /// The IDs of the rows.
    pub ids: Vec<String>,
    /// Their value of `n`.
    pub value: i64,
    /// The client's delay after each row.
    pub pause: Duration,
}

impl SimCopy {
    fn build_request(
        &self,
        caller: Option<proto::Caller>,
        rows: &CopyRows,
    ) -> proto::InteractiveRequest {
        let statements = vec![format!("copy {} (id, n) from stdin", self.table)];
        let run =
            proto::RunSql { statements, connection: Some(Box::default()), ..Default::default() };
        proto::InteractiveRequest {
            caller,
            action: Some(Action::Run(run)),
            is_write: true,
            copy_source: Some(rows.id()),
            ..Default::default()
        }
    }

    async fn send_rows(&self, rows: &CopyRows) -> SqlResult<()> {
        let fields = vec![("id".to_owned(), SqlType::Text), ("n".to_owned(), SqlType::Int4)];
        let row_type = RowType::new(fields)?;
        let decoder = ValueDecoder { zone: SessionZone::default(), now_micros: 0 };
        for id in &self.ids {
            let mut batch = CopyBatch::new(&row_type);
            for ((_, value_type), field) in
                row_type.fields().iter().zip([id, &self.value.to_string()])
            {
                let field = Some(field.as_bytes());
                batch.push_field(&decoder, field, value_type, WireFormat::Text, &mut |_| Ok(()))?;
            }
            rows.append(&batch)?;
            sleep(self.pause).await;
        }
        rows.finish();
        Ok(())
    }
}

/// A transaction of a connection.
#[derive(Clone, Debug)]
pub struct SimTransaction {
    /// Who runs it.
    pub caller: Option<proto::Caller>,
    /// Its isolation level.
    pub isolation: proto::IsolationLevel,
    /// One statement for each request.
    pub statements: Vec<SimStatement>,
    /// The client's delay after each statement.
    pub pause: Duration,
    /// The timeouts of each statement.
    pub control: StatementControl,
    /// How it ends.
    pub end: SimTransactionEnd,
}

/// A request with the hints that a connection derives from its statement. Every write claims to be
/// a point statement, so that the leader must fall back for the others.
pub(crate) fn build_sql_request(
    caller: Option<proto::Caller>,
    sql: String,
) -> proto::InteractiveRequest {
    let is_write = ["insert ", "update ", "delete "].into_iter().any(|verb| sql.starts_with(verb));
    let action = Some(Action::Run(proto::RunSql { statements: vec![sql], ..Default::default() }));
    proto::InteractiveRequest { caller, action, is_write, is_point: is_write, ..Default::default() }
}

impl SimTransaction {
    /// Returns the outcome of the commit or the first refusal. A rollback counts as cancelled.
    pub(crate) async fn run(self, handle: &Handle) -> Result<proto::Outcome, TransactionError> {
        let mut connection = handle.open_connection(1);
        for statement in self.statements.iter().cloned() {
            let caller = self.caller.clone();
            let outcome = match statement {
                SimStatement::Sql(sql) => {
                    connection
                        .run_request(build_sql_request(caller, sql), self.isolation, &self.control)
                        .await?
                }
                SimStatement::Define(steps) => {
                    let action = Some(Action::Define(steps));
                    let request =
                        proto::InteractiveRequest { caller, action, ..Default::default() };
                    connection.run_request(request, self.isolation, &self.control).await?
                }
                SimStatement::Savepoint(change) => {
                    let savepoints = vec![proto::SavepointChange { change: Some(change) }];
                    let request =
                        proto::InteractiveRequest { caller, savepoints, ..Default::default() };
                    connection.run_request(request, self.isolation, &self.control).await?
                }
                SimStatement::Copy(copy) => {
                    let rows = handle.open_copy_rows(ParameterSpool::default());
                    let request = copy.build_request(caller, &rows);
                    let running = connection.run_request(request, self.isolation, &self.control);
                    let (outcome, sent) = join(running, copy.send_rows(&rows)).await;
                    sent.expect("the rows are valid, and stay in memory");
                    outcome?
                }
                SimStatement::Query(query) => query.run(&mut connection, &self).await?,
            };
            if matches!(outcome.result, Some(proto::outcome::Result::Refusal(_))) {
                return Ok(outcome);
            }
            sleep(self.pause).await;
        }
        match self.end {
            SimTransactionEnd::Commit => {
                let command = proto::Command { caller: self.caller, ..Default::default() };
                return connection.commit(command, &self.control).await;
            }
            SimTransactionEnd::RollBack => connection.roll_back().await,
            SimTransactionEnd::Disconnect => {}
        }
        Err(TransactionError::Cancelled)
    }
}
