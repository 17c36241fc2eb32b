//! Runs an interactive transaction on a node, as a database connection does.

use std::time::Duration;

use aerodb_proto as proto;
use aerodb_raft::{Handle, StatementControl, TransactionError};
use proto::savepoint_change::Change;
use proto::transaction_step::Action;
use tokio::time::sleep;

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
    /// Creates, releases or rolls back to a savepoint.
    Savepoint(Change),
}

/// A transaction of a connection.
#[derive(Clone, Debug)]
pub struct SimTransaction {
    /// Who runs it.
    pub caller: Option<proto::Caller>,
    /// Its isolation level.
    pub isolation: proto::IsolationLevel,
    /// One statement for each step.
    pub statements: Vec<SimStatement>,
    /// The client's delay after each statement.
    pub pause: Duration,
    /// The timeouts of each statement.
    pub control: StatementControl,
    /// How it ends.
    pub end: SimTransactionEnd,
}

/// A step with the hints that a connection derives from its statement. Every write claims to be a
/// point statement, so that the leader must fall back for the others.
pub(crate) fn build_sql_step(caller: Option<proto::Caller>, sql: String) -> proto::TransactionStep {
    let is_write = ["insert ", "update ", "delete "].into_iter().any(|verb| sql.starts_with(verb));
    let action = Some(Action::Run(proto::RunSql { statements: vec![sql], ..Default::default() }));
    proto::TransactionStep { caller, action, is_write, is_point: is_write, ..Default::default() }
}

impl SimTransaction {
    /// Returns the outcome of the commit or the first refusal. A rollback counts as cancelled.
    pub(crate) async fn run(self, handle: &Handle) -> Result<proto::Outcome, TransactionError> {
        let mut connection = handle.open_connection(1);
        for statement in self.statements {
            let caller = self.caller.clone();
            let step = match statement {
                SimStatement::Sql(sql) => build_sql_step(caller, sql),
                SimStatement::Savepoint(change) => {
                    let savepoints = vec![proto::SavepointChange { change: Some(change) }];
                    proto::TransactionStep { caller, savepoints, ..Default::default() }
                }
            };
            let outcome = connection.step(step, self.isolation, &self.control).await?;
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
