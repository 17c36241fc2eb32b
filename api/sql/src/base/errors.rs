//! Converts between the errors of SQL and those of HTTP.

use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlError, SqlState};
use aerodb_engine::sql::to_failure;

/// The member of a problem that has the position of the failing statement in its transaction.
pub(crate) const STATEMENT: &str = "index";
/// The member of a problem that names the table or function that caused it.
pub(crate) const OBJECT: &str = "object";
/// The member of a problem that has the line of the failing step.
pub(crate) const STEP_LINE: &str = "step_line";

/// A `sql_error` with this SQLSTATE.
pub(crate) fn sql_problem(sqlstate: SqlState, message: impl Into<String>) -> Problem {
    convert_error(&SqlError::new(sqlstate, message))
}

/// The problem for an error of the interpreter or the planner.
pub(crate) fn convert_error(error: &SqlError) -> Problem {
    Problem::from(to_failure(error))
}

/// The number in the member `name` of `problem`.
pub(crate) fn read_number(problem: &Problem, name: &str) -> Option<u64> {
    problem.member(name).and_then(serde_json::Value::as_u64)
}

/// Whether a statement or a transaction exceeds a limit that smaller ones can stay within. That
/// excludes quotas, and the limits of one value, row or schema.
pub(crate) fn exceeds_limit(problem: &Problem) -> bool {
    let states = [sqlstate::PROGRAM_LIMIT_EXCEEDED, sqlstate::OUT_OF_MEMORY];
    matches!(problem.code(), Code::TooLarge | Code::QueryTooExpensive)
        || problem.sql().is_some_and(|failure| {
            states.contains(&SqlState::decode(&failure.sqlstate)) && !failure.is_oversized_value
        })
}

/// Gives the refusal of a definition its SQLSTATE. Errors about the request stay as they are.
pub(crate) fn ensure_sqlstate(problem: Problem) -> Problem {
    if problem.sql().is_some() || problem.status().is_server_error() || problem.status() == 401 {
        return problem;
    }
    if problem.code() == Code::QueryTooExpensive {
        return sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, problem.detail());
    }
    sql_problem(choose_sqlstate(&problem), problem.detail())
}

/// The SQLSTATE for an error that did not come from SQL.
pub(crate) fn choose_sqlstate(problem: &Problem) -> SqlState {
    match (problem.code(), problem.status().as_u16()) {
        (Code::IndexFailed | Code::UniqueViolation | Code::AlreadyExists, _) => {
            sqlstate::UNIQUE_VIOLATION
        }
        (Code::ReferenceFailed | Code::ReferenceViolation, _) => sqlstate::FOREIGN_KEY_VIOLATION,
        (Code::SchemaCheckFailed | Code::SchemaViolation, _) => sqlstate::CHECK_VIOLATION,
        (Code::CollectionExists | Code::IndexExists, _) => sqlstate::DUPLICATE_TABLE,
        (Code::PolicyExists, _) => sqlstate::DUPLICATE_OBJECT,
        (Code::CollectionNotFound, _) => sqlstate::UNDEFINED_TABLE,
        (Code::CollectionReferenced, _) => sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
        (Code::Conflict, _) => sqlstate::SERIALIZATION_FAILURE,
        (Code::QueryTooExpensive, _) => sqlstate::QUERY_CANCELED,
        (Code::IndexEntryTooLarge, _) => sqlstate::PROGRAM_LIMIT_EXCEEDED,
        (_, 400) => sqlstate::INVALID_OBJECT_DEFINITION,
        (_, 401 | 403) => sqlstate::INSUFFICIENT_PRIVILEGE,
        (_, 413) => sqlstate::PROGRAM_LIMIT_EXCEEDED,
        (_, 429 | 503 | 507) => sqlstate::INSUFFICIENT_RESOURCES,
        // The outcome of the transaction is unknown.
        (_, 500..) => sqlstate::STATEMENT_COMPLETION_UNKNOWN,
        _ => sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
    }
}
