//! Converts the errors of a script's session to those of HTTP, and tells which can be retried.

use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::sql::to_failure;
use aerodb_proto::SqlFailure;
use aerodb_raft::TransactionError;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlState};

/// Why a transaction has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// A deadlock, or a change of what it had read.
    Contention,
    /// The leader has changed.
    Failover,
    /// It has waited too long for a lock. A failed `NOWAIT` does not count.
    LockTimeout,
    /// Anything else.
    Other,
}

/// The failure of a script's transaction.
#[derive(Debug)]
pub struct ScriptError {
    /// The response.
    pub problem: Problem,
    /// Its cause.
    pub cause: FailureCause,
}

impl ScriptError {
    /// Changes the response, and keeps the cause.
    pub fn map_problem(self, change: impl FnOnce(Problem) -> Problem) -> Self {
        Self { problem: change(self.problem), cause: self.cause }
    }
}

impl From<Problem> for ScriptError {
    fn from(problem: Problem) -> Self {
        let cause = match problem.sql().map(|failure| SqlState::decode(&failure.sqlstate)) {
            Some(sqlstate::SERIALIZATION_FAILURE | sqlstate::DEADLOCK_DETECTED) => {
                FailureCause::Contention
            }
            _ => FailureCause::Other,
        };
        Self { problem, cause }
    }
}

impl From<SqlError> for ScriptError {
    fn from(error: SqlError) -> Self {
        Problem::from(to_failure(&error)).into()
    }
}

impl From<&TransactionError> for ScriptError {
    /// The HTTP status tells clients whether they can retry.
    fn from(error: &TransactionError) -> Self {
        let message = error.to_string();
        let sqlstate = error.sqlstate().to_string();
        let failure = SqlFailure { sqlstate, message: message.clone(), ..Default::default() };
        let (problem, cause) = match error {
            TransactionError::Lost | TransactionError::LocksLost => {
                (aerodb_raft::Error::NoLeader.into(), FailureCause::Failover)
            }
            TransactionError::LockTimeout => {
                let problem = Problem::new(Code::RateLimited, message).with_sql(failure);
                (problem, FailureCause::LockTimeout)
            }
            TransactionError::Unavailable(cause) => (cause.clone().into(), FailureCause::Other),
            TransactionError::OutcomeUnknown => {
                (aerodb_raft::Error::OutcomeUnknown.into(), FailureCause::Other)
            }
            TransactionError::TooManyTransactions => {
                (Problem::new(Code::Overloaded, message), FailureCause::Other)
            }
            TransactionError::Cancelled | TransactionError::StatementTimeout => {
                (failure.into(), FailureCause::Other)
            }
        };
        Self { problem, cause }
    }
}
