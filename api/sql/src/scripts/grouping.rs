//! Divides a script into transactions.

use std::ops::Range;

use aerodb_api_http::error::Problem;
use aerodb_ddl::{
    FullVacuum, RoutedStatement, StatementKind, StatementRoute, read_full_vacuum, route_script,
};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlError, SqlState};

use super::failures::ScriptFailure;
use crate::base::errors::{convert_error, sql_problem};
use crate::catalog::audit_details::AuditedStatements;

/// Statements in a script.
const STATEMENTS_MAX: usize = 5_000;
/// Transactions in a script. Each one that has definitions is planned against the whole catalog.
const TRANSACTIONS_MAX: usize = 200;

/// What the statements of a transaction are.
#[derive(PartialEq)]
pub(super) enum TransactionKind {
    /// None needs the planner.
    Data,
    /// One change of the catalog, which can commit before its constraints are validated.
    Definitions,
    /// A `BEGIN` block with definitions, or statements with `TRUNCATE`, `LOCK` or a definition that
    /// writes rows.
    Mixed,
    /// `VACUUM FULL`, which runs by itself.
    Vacuum(FullVacuum),
}

/// Consecutive statements that commit together.
pub(super) struct ScriptTransaction {
    /// The positions of the statements in the script, without `BEGIN` and `COMMIT`.
    pub(super) statements: Range<usize>,
    pub(super) kind: TransactionKind,
    /// The number of statements that are committed when the transaction starts.
    pub(super) committed_before: usize,
}

impl ScriptTransaction {
    /// Whether it starts with `BEGIN`.
    pub(super) fn is_block(&self) -> bool {
        self.committed_before < self.statements.start
    }

    pub(super) fn is_planned(&self) -> bool {
        matches!(self.kind, TransactionKind::Definitions | TransactionKind::Mixed)
    }

    /// Whether it is a block of `script` that has the option `READ ONLY`.
    pub(super) fn is_read_only(&self, script: &[RoutedStatement]) -> bool {
        self.is_block() && script[self.committed_before].begins_read_only()
    }

    /// Whether it is a block of `script` that ends with `ROLLBACK`.
    pub(super) fn is_undone(&self, script: &[RoutedStatement]) -> bool {
        script.get(self.statements.end).is_some_and(|it| it.kind == StatementKind::Rollback)
    }

    /// Its statements in `script`, for the audit log.
    pub(super) fn describe_for_audit(&self, script: &[RoutedStatement]) -> AuditedStatements {
        let mut audited = AuditedStatements::default();
        script[self.statements.clone()].iter().for_each(|it| audited.push(&it.as_borrowed()));
        audited
    }
}

/// Whether `statement` neither defines nor touches rows, so that it can join any transaction.
pub(super) fn is_neutral(statement: &RoutedStatement) -> bool {
    statement.route == StatementRoute::Session
        || (statement.route == StatementRoute::Query && statement.kind == StatementKind::Definition)
}

/// Whether `statement` is more than a change of the catalog.
pub(super) fn has_data(statement: &RoutedStatement) -> bool {
    !is_neutral(statement)
        && (statement.kind != StatementKind::Definition
            || statement.command == "DO"
            || statement.as_borrowed().copies_rows())
}

pub(super) fn split_statements(sql: &str) -> Result<Vec<RoutedStatement>, Problem> {
    let statements = route_script(sql).map_err(|failure| {
        let problem = convert_error(&failure.error);
        match failure.statement {
            Some(index) => problem.with_sql_member("statement", index + 1),
            None => problem,
        }
    })?;
    if statements.len() > STATEMENTS_MAX {
        let message = format!("a script can have at most {STATEMENTS_MAX} statements; split it");
        return Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(statements)
}

/// The kind of transaction that the first of `rest` belongs to. `LOCK` and neutral statements join
/// the statement after them. `None` if a neutral one has none that it can join.
fn choose_kind(rest: &[RoutedStatement]) -> Result<Option<TransactionKind>, SqlError> {
    let first = &rest[0];
    if first.command == "VACUUM" {
        let vacuum =
            read_full_vacuum(&first.text).map_err(|it| first.as_borrowed().locate_error(it))?;
        return Ok(Some(vacuum.map_or(TransactionKind::Definitions, TransactionKind::Vacuum)));
    }
    let next = rest.iter().find(|it| !is_neutral(it) && it.command != "LOCK");
    Ok(match next {
        Some(next) if next.kind == StatementKind::Data => Some(TransactionKind::Data),
        Some(next) if next.kind == StatementKind::Definition && next.command != "VACUUM" => {
            Some(TransactionKind::Definitions)
        }
        _ => (first.command == "LOCK").then_some(TransactionKind::Definitions),
    })
}

/// Groups consecutive statements of one kind, and all statements of a `BEGIN` block.
pub(super) fn group_statements(
    statements: &[RoutedStatement],
) -> Result<Vec<ScriptTransaction>, ScriptFailure> {
    let mut transactions: Vec<ScriptTransaction> = Vec::new();
    let mut open_block = None;
    for (index, statement) in statements.iter().enumerate() {
        let refuse = |code: SqlState, message: &str, hint: &str| {
            let mut error = SqlError::new(code, message);
            error.hint = Some(hint.to_owned());
            Err(ScriptFailure::before_start(convert_error(&error), index))
        };
        match (statement.kind, open_block) {
            (StatementKind::Begin, None) => open_block = Some(index),
            (StatementKind::Begin, Some(_)) => {
                let message = "there is already a transaction in progress";
                let hint = "Add COMMIT before this statement.";
                return refuse(sqlstate::ACTIVE_SQL_TRANSACTION, message, hint);
            }
            (StatementKind::Commit | StatementKind::Rollback, Some(_)) => open_block = None,
            (StatementKind::Commit | StatementKind::Rollback, None) => {
                let message = "there is no transaction in progress";
                let hint = "Send BEGIN and COMMIT in the same script.";
                return refuse(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message, hint);
            }
            (_, None) if matches!(&*statement.command, "SAVEPOINT" | "RELEASE" | "ROLLBACK") => {
                let message = "savepoints can only be used in transaction blocks";
                let hint = "Send BEGIN and COMMIT in the same script.";
                return refuse(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message, hint);
            }
            (StatementKind::Definition | StatementKind::Data, _) => {
                let kind = choose_kind(&statements[index..])
                    .map_err(|error| ScriptFailure::before_start(convert_error(&error), index))?;
                if matches!(kind, Some(TransactionKind::Vacuum(_))) && open_block.is_some() {
                    let message = "VACUUM cannot run inside a transaction block";
                    return refuse(
                        sqlstate::ACTIVE_SQL_TRANSACTION,
                        message,
                        "Run it after COMMIT.",
                    );
                }
                let can_join = |last: &ScriptTransaction| match &kind {
                    _ if open_block.is_some() => true,
                    Some(kind) => last.kind == *kind,
                    None => !matches!(last.kind, TransactionKind::Vacuum(_)),
                };
                match transactions.last_mut() {
                    Some(last) if last.statements.end == index && can_join(last) => {
                        last.statements.end += 1;
                    }
                    _ => transactions.push(ScriptTransaction {
                        statements: index..index + 1,
                        kind: kind.unwrap_or(TransactionKind::Data),
                        committed_before: open_block.unwrap_or(index),
                    }),
                }
                if transactions.len() > TRANSACTIONS_MAX {
                    let message =
                        format!("a script can have at most {TRANSACTIONS_MAX} transactions");
                    return refuse(sqlstate::PROGRAM_LIMIT_EXCEEDED, &message, "Split the script.");
                }
            }
        }
    }
    if let Some(index) = open_block {
        let message = "BEGIN has no COMMIT; a transaction cannot span several requests";
        return Err(ScriptFailure::before_start(
            sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message),
            index,
        ));
    }
    for transaction in &mut transactions {
        let statements = &statements[transaction.statements.clone()];
        let is_planned = statements.iter().any(|it| it.route == StatementRoute::Planner);
        let needs_rows = statements.iter().any(|it| {
            has_data(it) || it.as_borrowed().locks_tables() || it.as_borrowed().renames_label()
        });
        if is_planned && (transaction.is_block() || needs_rows) {
            transaction.kind = TransactionKind::Mixed;
        }
    }
    Ok(transactions)
}
