//! Errors of a script: which statement failed, where it is, and what was committed before it.

use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{FullName, RoutedStatement, find_defined_object};
use aerodb_proto as proto;
use serde_json::Value;

use super::grouping::ScriptTransaction;
use crate::base::errors::{OBJECT, STATEMENT, choose_sqlstate, read_number};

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

impl ScriptFailure {
    /// A failure of `statement` before anything has run.
    pub(super) fn before_start(problem: Problem, statement: usize) -> Self {
        Self { problem, statement, committed: 0, is_relative: false }
    }

    /// A failure of `transaction`, whose line and column refer to the failing statement. If no
    /// single statement caused it, it is attributed to the last one about the affected object.
    pub(super) fn within(
        problem: Problem,
        transaction: &ScriptTransaction,
        statements: &[RoutedStatement],
    ) -> Self {
        let mut range = transaction.statements.clone();
        let object = problem.member(OBJECT).and_then(Value::as_str);
        let named =
            object.and_then(|name| range.rfind(|index| is_about(&statements[*index], name)));
        let statement =
            named.or(find_statement(&problem, transaction)).unwrap_or(transaction.statements.start);
        Self { problem, statement, committed: transaction.committed_before, is_relative: true }
    }

    /// Marks a failure whose line and column refer to the script.
    pub(super) fn with_script_position(self) -> Self {
        Self { is_relative: false, ..self }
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

    /// The response.
    pub(super) fn into_problem(self, statements: &[RoutedStatement]) -> Problem {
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
fn is_about(statement: &RoutedStatement, object: &str) -> bool {
    let FullName { schema, name } = find_defined_object(&statement.text);
    object == name || object == format!("{schema}_{name}")
}

fn find_statement(problem: &Problem, transaction: &ScriptTransaction) -> Option<usize> {
    let index = read_number(problem, STATEMENT)?;
    transaction.statements.clone().nth(usize::try_from(index).ok()?)
}
