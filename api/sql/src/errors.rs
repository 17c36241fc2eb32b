//! Errors of a script: which statement failed, where it is, and what was committed before it.

use aerodb_ddl::FullName;
use aerodb_ddl::find_defined_object;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlError, SqlState};
use aerodb_engine::sql::to_failure;
use aerodb_proto as proto;
use serde_json::Value;

use super::script::{OwnedStatement, ScriptTransaction};
use aerodb_api_http::error::{Code, Problem};

/// The member of a problem that has the position of the failing statement in its transaction.
pub(super) const STATEMENT: &str = "index";
/// The member of a problem that names the table or function that caused it.
pub(super) const OBJECT: &str = "object";
/// The member of a problem that has the line of the failing step.
pub(super) const STEP_LINE: &str = "step_line";
/// The member of the planner's refusal of a block that has to run online. No client sees it.
pub(super) const NEEDS_ONLINE: &str = "needs_online";

/// A failure of a script.
pub(super) struct ScriptFailure {
    /// If it has a line and a column, they refer to the script.
    problem: Problem,
    /// The position of the failing statement in the script.
    statement: usize,
    /// The number of statements that stay committed.
    committed: usize,
    /// Whether the line and column of `problem` refer to the statement instead.
    is_relative: bool,
}

/// A `sql_error` with this SQLSTATE.
pub(super) fn sql_problem(sqlstate: SqlState, message: impl Into<String>) -> Problem {
    convert_error(&SqlError::new(sqlstate, message))
}

pub(super) fn has_sqlstate(problem: &Problem, sqlstate: SqlState) -> bool {
    problem.sql().is_some_and(|failure| SqlState::decode(&failure.sqlstate) == sqlstate)
}

/// Whether definitions were refused because one catalog change cannot handle the existing rows.
pub(super) fn needs_rewrite(problem: &Problem) -> bool {
    has_sqlstate(problem, sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE)
}

/// Converts the failure of a rewrite to `55000` if a migration may succeed. With that code,
/// `aerodb sql` runs the script as a migration.
pub(super) fn refer_to_migration(problem: Problem) -> Problem {
    let causes = [
        sqlstate::FEATURE_NOT_SUPPORTED,
        sqlstate::LOCK_NOT_AVAILABLE,
        sqlstate::DEADLOCK_DETECTED,
    ];
    if !causes.into_iter().any(|it| has_sqlstate(&problem, it)) {
        return problem;
    }
    let message = format!(
        "one transaction cannot rewrite the existing rows ({}); try a migration",
        problem.detail()
    );
    sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with(STATEMENT, problem.member(STATEMENT).cloned())
}

/// The problem for an error of the interpreter or the planner.
pub(super) fn convert_error(error: &SqlError) -> Problem {
    Problem::from(to_failure(error))
}

impl ScriptFailure {
    /// A failure of `statement` before anything has run.
    pub(super) fn before_start(problem: Problem, statement: usize) -> Self {
        Self { problem, statement, committed: 0, is_relative: false }
    }

    /// A failure of a transaction that has data statements, or runs in steps.
    pub(super) fn of_data(problem: Problem, transaction: &ScriptTransaction) -> Self {
        let statement = find_statement(&problem, transaction);
        let statement = statement.unwrap_or(transaction.statements.start);
        Self { problem, statement, committed: transaction.committed_before, is_relative: true }
    }

    /// A failure of a transaction of definitions. If no single statement caused it, it is
    /// attributed to the last one about the affected object.
    pub(super) fn of_definitions(
        problem: Problem,
        transaction: &ScriptTransaction,
        statements: &[OwnedStatement],
    ) -> Self {
        let mut range = transaction.statements.clone();
        let object = problem.member(OBJECT).and_then(Value::as_str);
        let named =
            object.and_then(|name| range.rfind(|index| is_about(&statements[*index], name)));
        let statement =
            named.or(find_statement(&problem, transaction)).unwrap_or(transaction.statements.start);
        Self { problem, statement, committed: transaction.committed_before, is_relative: false }
    }

    /// A failure that was found after `transaction` had committed.
    pub(super) fn after(problem: Problem, transaction: &ScriptTransaction) -> Self {
        let committed = transaction.statements.end;
        Self { problem, statement: committed - 1, committed, is_relative: false }
    }

    /// Marks a failure that was found before the script started.
    pub(super) fn with_nothing_committed(self) -> Self {
        Self { committed: 0, ..self }
    }

    /// Whether `transaction` has changed nothing, because it must also rewrite or verify rows.
    pub(super) fn needs_rewrite(&self, transaction: &ScriptTransaction) -> bool {
        self.committed == transaction.committed_before && needs_rewrite(&self.problem)
    }

    /// The response.
    pub(super) fn into_problem(self, statements: &[OwnedStatement]) -> Problem {
        let Self { problem, statement, committed, is_relative } = self;
        // Clients retry these errors, which is safe only if nothing was committed.
        let is_transient = problem.is_cluster_failure() || problem.status() == 429;
        let is_about_request = is_transient || problem.status() == 401;
        if is_about_request && committed == 0 {
            return problem;
        }
        let mut failure = problem.sql().cloned().unwrap_or_else(|| proto::SqlFailure {
            sqlstate: choose_sqlstate(&problem).to_string(),
            message: problem.detail().to_owned(),
            ..Default::default()
        });
        let start = statements[statement].position;
        (failure.line, failure.column) = match (failure.line, failure.column) {
            (0, _) => (start.line, start.column),
            (1, column) if is_relative => (start.line, start.column + column.saturating_sub(1)),
            (line, column) if is_relative => (start.line + line - 1, column),
            absolute => absolute,
        };
        let problem = if problem.code() == Code::IdempotencyKeyReused {
            problem.with_sql(failure)
        } else {
            let mistakes = problem.mistakes().iter();
            mistakes.fold(Problem::from(failure), |converted, mistake| {
                converted.with_mistake(mistake.path.clone(), mistake.message.clone())
            })
        };
        let problem = match committed {
            0 => problem,
            1 => problem.advising("the first statement was committed"),
            count => problem.advising(&format!("the first {count} statements were committed")),
        };
        problem
            .with_sql_member("statement", statement + 1)
            .with_sql_member("committed_statements", committed)
    }
}

/// Whether a definition is about the function or the collection `object`.
fn is_about(statement: &OwnedStatement, object: &str) -> bool {
    let FullName { schema, name } = find_defined_object(&statement.text);
    object == name || object == format!("{schema}_{name}")
}

fn find_statement(problem: &Problem, transaction: &ScriptTransaction) -> Option<usize> {
    let index = problem.member(STATEMENT).and_then(Value::as_u64)?;
    transaction.statements.clone().nth(usize::try_from(index).ok()?)
}

/// Gives the refusal of a definition its SQLSTATE. Errors about the request stay as they are.
pub(super) fn ensure_sqlstate(problem: Problem) -> Problem {
    if problem.sql().is_some() || problem.status().is_server_error() || problem.status() == 401 {
        return problem;
    }
    if problem.code() == Code::QueryTooExpensive {
        return sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, problem.detail());
    }
    sql_problem(choose_sqlstate(&problem), problem.detail())
}

/// The SQLSTATE for an error that did not come from SQL.
fn choose_sqlstate(problem: &Problem) -> SqlState {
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
        (_, 400) => sqlstate::INVALID_OBJECT_DEFINITION,
        (_, 401 | 403) => sqlstate::INSUFFICIENT_PRIVILEGE,
        (_, 413) => sqlstate::PROGRAM_LIMIT_EXCEEDED,
        (_, 429 | 503 | 507) => sqlstate::INSUFFICIENT_RESOURCES,
        // The outcome of the transaction is unknown.
        (_, 500..) => sqlstate::STATEMENT_COMPLETION_UNKNOWN,
        _ => sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
    }
}
