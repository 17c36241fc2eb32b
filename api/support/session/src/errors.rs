//! Converts the errors of the API and the cluster to SQL errors, and decides which are fatal.

use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::sql::{from_refusal, update_connection_state};
use aerodb_proto::{Refusal, SqlFailure};
use aerodb_raft::TransactionError;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlState};

use crate::DatabaseSession;

/// Converts an error of the HTTP API to a SQL error. Unless it already has a SQLSTATE, one is
/// chosen from its code or HTTP status.
pub fn convert_problem(problem: &Problem) -> SqlError {
    if let Some(cause) = problem.cause() {
        tracing::error!(cause, "a statement of a PostgreSQL connection failed");
    }
    let mut error = from_refusal(&Refusal {
        code: problem.code().name().to_owned(),
        detail: problem.detail().to_owned(),
        sql: problem.sql().cloned().map(Box::new),
        ..Refusal::default()
    });
    let code = match (problem.code(), problem.status().as_u16()) {
        _ if problem.sql().is_some() => return error,
        (Code::OutcomeUnknown, _) => return report_unknown_outcome(),
        (Code::Conflict, _) => sqlstate::SERIALIZATION_FAILURE,
        (Code::Overloaded | Code::RateLimited, _) => sqlstate::INSUFFICIENT_RESOURCES,
        (Code::Restoring, _) => sqlstate::OBJECT_IN_USE,
        (_, 401) => sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
        (_, 500) => sqlstate::INTERNAL_ERROR,
        (_, 503) => sqlstate::CANNOT_CONNECT_NOW,
        _ => return error,
    };
    error.code = code;
    error
}

/// Builds an error with a hint that tells the user what to do.
pub(crate) fn build_hinted_error(
    code: SqlState,
    message: impl Into<String>,
    hint: &str,
) -> SqlError {
    let mut error = SqlError::new(code, message);
    error.hint = Some(hint.to_owned());
    error
}

pub(crate) fn report_unknown_outcome() -> SqlError {
    let hint = "Reconnect, and check whether it took effect before you repeat it.";
    build_hinted_error(
        sqlstate::STATEMENT_COMPLETION_UNKNOWN,
        "the outcome of the write is unknown",
        hint,
    )
}

/// Whether the request had no effect, and can succeed once the cluster has a leader or less load.
pub fn is_transient(problem: &Problem) -> bool {
    use Code::{DeadlineExceeded, NoLeader, Overloaded, QuorumLost, RateLimited};
    matches!(problem.code(), NoLeader | QuorumLost | DeadlineExceeded | Overloaded | RateLimited)
}

impl DatabaseSession {
    /// Converts `problem`, and ends the session if the login is no longer valid.
    pub(crate) fn report_problem(&mut self, problem: &Problem) -> SqlError {
        self.is_closed |= problem.sql().is_none() && problem.status() == 401;
        self.accept_failure(problem.sql());
        if let Some(script) = &mut self.script {
            script.failure = Some(problem.clone().into());
        }
        convert_problem(problem)
    }

    /// Keeps the notices and the sequence values of a statement that has failed.
    pub(crate) fn accept_failure(&mut self, failure: Option<&SqlFailure>) {
        let Some(failure) = failure else { return };
        self.notices.extend_from_slice(&failure.notices);
        if let Some(changes) = &failure.connection_state {
            update_connection_state(&mut self.variables, changes);
        }
    }

    /// Like [`Self::report_problem`], for a write that may have been committed nevertheless.
    pub(crate) fn report_write_problem(&mut self, problem: &Problem) -> SqlError {
        use Code::{Fenced, Internal, OutcomeUnknown, ShuttingDown, StorageError};
        let error = self.report_problem(problem);
        let code = problem.code();
        if matches!(code, OutcomeUnknown | Fenced | ShuttingDown | StorageError | Internal) {
            self.is_closed = true;
            return report_unknown_outcome();
        }
        error
    }

    /// Converts the failure of a transaction on the leader, and ends the session if it is fatal.
    pub(crate) fn report_leader_error(&mut self, error: &TransactionError) -> SqlError {
        self.is_closed |= error.is_fatal();
        if let Some(script) = &mut self.script {
            script.failure = Some(error.into());
        }
        self.variables.serial_values.extend(self.leader.take_drawn_serials());
        SqlError::new(error.sqlstate(), error.to_string())
    }
}
