//! Checks a script before it runs, and divides it into transactions.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use aerodb_ddl::{
    AccessSnapshot, DefinitionAuthor, DefinitionPlan, FullVacuum, ScriptStatement, StatementKind,
    StoredCatalog, UnappliedStatements, classify_script, list_early_restrictions, plan_statements,
    read_full_vacuum, split_mixed_statement, uses_buckets,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{CodeFacts, SourcePosition, SqlError, SqlState};
use aerodb_proto as proto;
use serde_json::{Value, json};

use super::block::BlockScript;
use super::errors::{
    STATEMENT, ScriptFailure, convert_error, needs_rewrite, refer_to_migration, sql_problem,
};
use super::redaction::{RedactedValues, redact_literals};
use super::{changes, stored};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Statements in a script.
pub(super) const STATEMENTS_MAX: usize = 5_000;
/// A script with other commands could be a dump or a seed, so it cannot confirm a password.
const ROLE_SETUP: [&str; 6] =
    ["ALTER ROLE", "ALTER USER", "CREATE ROLE", "CREATE SCHEMA", "CREATE USER", "GRANT"];
/// Transactions in a script. Each one that has definitions is planned against the whole catalog.
const TRANSACTIONS_MAX: usize = 200;
/// Statements that one audit entry lists.
const AUDITED_STATEMENTS_MAX: usize = 200;
/// Characters of a statement in an audit entry.
const AUDITED_CHARACTERS_MAX: usize = 500;

/// A statement that owns its text, so that it can move between threads.
pub(super) struct OwnedStatement {
    pub(super) text: String,
    /// Where the statement starts in the script.
    pub(super) position: SourcePosition,
    kind: StatementKind,
    /// Such as `CREATE TABLE`.
    pub(super) command: String,
}

/// What the statements of a transaction are.
#[derive(PartialEq)]
pub(super) enum TransactionKind {
    Data,
    /// One change of the catalog, whose constraints are validated in the background.
    Definitions,
    /// A `BEGIN` block with definitions, or statements with `TRUNCATE`, `LOCK` or a definition that
    /// writes rows.
    Steps,
    /// A whole script that reshapes populated tables, and must not stop halfway.
    Rewrite,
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
    /// The statements for the audit log, without their literals.
    pub(super) audit_detail: Value,
}

/// A script whose statements parse and whose definitions can be planned.
pub(super) struct CheckedScript {
    /// Set if the script has only [`ROLE_SETUP`] statements.
    author: Option<DefinitionAuthor>,
    unapplied: UnappliedStatements,
    pub(super) statements: Vec<OwnedStatement>,
    pub(super) transactions: Vec<ScriptTransaction>,
    /// The statements that end a transaction by withdrawing access that only later transactions
    /// would, by the position of its first statement.
    closing: BTreeMap<usize, Vec<String>>,
    /// The statements that start a transaction by undoing the previous one's `closing`.
    reopening: BTreeMap<usize, Vec<String>>,
    /// The plan of a script that is one transaction, and the catalog for which it is valid.
    checked_plan: Option<(StoredCatalog, DefinitionPlan)>,
}

impl ScriptTransaction {
    /// Whether it starts with `BEGIN`.
    fn is_block(&self) -> bool {
        self.committed_before < self.statements.start
    }

    fn is_planned(&self) -> bool {
        matches!(
            self.kind,
            TransactionKind::Definitions | TransactionKind::Steps | TransactionKind::Rewrite
        )
    }
}

impl OwnedStatement {
    pub(super) fn is_definition(&self) -> bool {
        self.kind == StatementKind::Definition
    }

    /// Whether the planner replaces it by steps, whose results are not its own.
    pub(super) fn is_planned(&self) -> bool {
        self.is_definition() || self.as_borrowed().is_planned_write()
    }

    /// Whether it is a data statement, or a definition that includes one.
    pub(super) fn has_data(&self) -> bool {
        !self.is_definition() || self.as_borrowed().copies_rows()
    }

    pub(super) fn builds_concurrently(&self) -> bool {
        self.as_borrowed().builds_concurrently()
    }

    fn locks_tables(&self) -> bool {
        self.as_borrowed().locks_tables()
    }

    fn choose_transaction_kind(&self) -> Result<TransactionKind, SqlError> {
        if self.kind == StatementKind::Data {
            return Ok(TransactionKind::Data);
        }
        let vacuum =
            read_full_vacuum(&self.text).map_err(|it| self.as_borrowed().locate_error(it))?;
        Ok(vacuum.map_or(TransactionKind::Definitions, TransactionKind::Vacuum))
    }

    fn as_borrowed(&self) -> ScriptStatement<'_> {
        let Self { text, position, kind, command } = self;
        ScriptStatement { text, position: *position, kind: *kind, command: command.clone() }
    }
}

impl CheckedScript {
    /// Checks `sql` against `view`. Also returns the notices of its definitions.
    pub(super) fn check(
        sql: &str,
        is_read_only: bool,
        state: &ApiState,
        caller: &Caller,
        view: &Arc<StateView>,
    ) -> Result<(Self, Vec<proto::SqlNotice>), Problem> {
        let statements = split_statements(sql)
            .map_err(|problem| problem.with_sql_member("committed_statements", 0))?;
        let transactions =
            group_statements(&statements).map_err(|failure| failure.into_problem(&statements))?;
        let closing = BTreeMap::new();
        let reopening = BTreeMap::new();
        let is_role_setup = statements.iter().all(|it| ROLE_SETUP.contains(&it.command.as_str()));
        let author = is_role_setup.then(|| stored::identify_author(caller));
        let mut script = Self {
            statements,
            author,
            unapplied: UnappliedStatements::of_script(sql),
            transactions,
            closing,
            reopening,
            checked_plan: None,
        };
        let notices = script
            .parse_data_statements(is_read_only, view)
            .and_then(|()| script.plan_all_definitions(state, caller, view))
            .map_err(|failure| failure.into_problem(&script.statements))?;
        Ok((script, notices))
    }

    /// Warns if a lock ends before the script does, although no `COMMIT` asks for that.
    pub(super) fn list_lock_warnings(&self) -> Vec<proto::SqlNotice> {
        let ends_early = self.transactions.iter().rev().skip(1).any(|transaction| {
            let statements = &self.statements[transaction.statements.clone()];
            !transaction.is_block() && statements.iter().any(OwnedStatement::locks_tables)
        });
        if !ends_early {
            return Vec::new();
        }
        let message = "LOCK does not block writers between the transactions of this script; \
                       enclose it in BEGIN and COMMIT";
        vec![proto::SqlNotice { level: "warning".to_owned(), message: message.to_owned() }]
    }

    /// Whether one idempotency key can cover the script.
    pub(super) fn accepts_key(&self) -> bool {
        let is_one_block =
            matches!(&self.transactions[..], [only] if only.kind == TransactionKind::Steps);
        self.is_one_data_transaction() || is_one_block
    }

    pub(super) fn is_one_data_transaction(&self) -> bool {
        matches!(
            &self.transactions[..],
            [] | [ScriptTransaction { kind: TransactionKind::Data, .. }]
        )
    }

    /// Plans the definitions in `range`. An error has the failing statement in [`STATEMENT`].
    pub(super) fn plan_definitions(
        &self,
        stored: &StoredCatalog,
        range: Range<usize>,
    ) -> Result<DefinitionPlan, Problem> {
        if let Some((checked, plan)) = &self.checked_plan
            && checked.has_same_definitions(stored)
            && checked.initial_grants == stored.initial_grants
        {
            return Ok(plan.clone());
        }
        let first = self.statements[range.start].as_borrowed();
        let mut statements = Vec::new();
        for text in self.reopening.get(&range.start).into_iter().flatten() {
            statements.push(ScriptStatement { text, ..first.clone() });
        }
        let added = statements.len();
        statements.extend(self.statements[range.clone()].iter().map(OwnedStatement::as_borrowed));
        for text in self.closing.get(&range.start).into_iter().flatten() {
            statements.push(ScriptStatement { text, ..first.clone() });
        }
        let author = self.author.clone().unwrap_or_else(|| stored.author.clone());
        let catalog = StoredCatalog { author, unapplied: self.unapplied, ..stored.clone() };
        plan_statements(&catalog, &statements).map_err(|failure| {
            let problem = convert_error(&failure.error);
            match failure.statement {
                Some(index) => {
                    problem.with(STATEMENT, index.saturating_sub(added).min(range.len() - 1))
                }
                None => problem,
            }
        })
    }

    /// The statements in `range`, for the planner of steps.
    pub(super) fn render_block(&self, range: Range<usize>) -> BlockScript {
        let mut block = BlockScript::default();
        block.unapplied = Some(self.unapplied);
        for text in self.reopening.get(&range.start).into_iter().flatten() {
            block.push(text, 0);
        }
        for (position, statement) in self.statements[range.clone()].iter().enumerate() {
            block.push(&statement.text, position);
        }
        for text in self.closing.get(&range.start).into_iter().flatten() {
            block.push(text, range.len() - 1);
        }
        block
    }

    fn parse_data_statements(
        &self,
        is_read_only: bool,
        view: &StateView,
    ) -> Result<(), ScriptFailure> {
        for (index, statement) in self.statements.iter().enumerate() {
            let can_write = match statement.kind {
                StatementKind::Data if writes_buckets(&statement.text) => {
                    let mut error = SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        "SQL cannot change storage.buckets",
                    );
                    let hint = "Use POST /storage/v1/bucket, or a file in the project's buckets/.";
                    error.hint = Some(hint.to_owned());
                    return Err(ScriptFailure::before_start(convert_error(&error), index));
                }
                StatementKind::Data if statement.is_planned() => true,
                StatementKind::Data => {
                    view.sql_schema().catalog().can_source_write(&statement.text).map_err(
                        |error| {
                            let located = statement.as_borrowed().locate_error(error);
                            ScriptFailure::before_start(convert_error(&located), index)
                        },
                    )?
                }
                kind => kind == StatementKind::Definition,
            };
            if is_read_only && can_write {
                let command = &statement.command;
                let message = format!("cannot execute this {command} in a read-only request");
                return Err(ScriptFailure::before_start(
                    sql_problem(sqlstate::READ_ONLY_SQL_TRANSACTION, message),
                    index,
                ));
            }
        }
        Ok(())
    }

    fn sets_utc_outside_blocks(&self) -> bool {
        let outside = self.transactions.iter().filter(|transaction| !transaction.is_block());
        let mut statements = outside.flat_map(|it| &self.statements[it.statements.clone()]);
        statements.any(|statement| statement.as_borrowed().sets_utc())
    }

    fn merge_transactions(&mut self) {
        self.transactions = vec![ScriptTransaction {
            statements: 0..self.statements.len(),
            kind: TransactionKind::Rewrite,
            committed_before: 0,
            audit_detail: describe_for_audit(&self.statements),
        }];
    }

    /// Plans each transaction of definitions on the result of those before it.
    fn plan_all_definitions(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        view: &Arc<StateView>,
    ) -> Result<Vec<proto::SqlNotice>, ScriptFailure> {
        let mut catalog = None;
        let mut notices = Vec::new();
        let mut starts = Vec::new();
        let mut snapshots = Vec::new();
        let mut has_changed_rows = false;
        let can_merge = self.transactions.len() > 1
            && !self.transactions.iter().any(|it| matches!(it.kind, TransactionKind::Vacuum(_)));
        // A setting lasts only as long as its transaction.
        if can_merge && !stored::read_zone(view).is_utc() && self.sets_utc_outside_blocks() {
            self.merge_transactions();
            return self.plan_all_definitions(state, caller, view);
        }
        let has_gaps = self.transactions.iter().filter(|found| found.is_planned()).count() > 1;
        let take_snapshot = |catalog: &StoredCatalog, plan: Option<&DefinitionPlan>| {
            AccessSnapshot::take(catalog, plan)
                .map_err(|error| ScriptFailure::before_start(convert_error(&error), 0))
        };
        for transaction in self.transactions.iter().filter(|found| found.is_planned()) {
            super::migrations::check_idle(view).map_err(|problem| {
                ScriptFailure::before_start(problem, transaction.statements.start)
            })?;
            let catalog = catalog.get_or_insert_with(|| stored::read_catalog(view));
            if has_gaps && starts.is_empty() {
                snapshots.push(take_snapshot(catalog, None)?);
            }
            starts.push(transaction.statements.start);
            let plan = if transaction.kind != TransactionKind::Definitions {
                let block = self.render_block(transaction.statements.clone());
                let planned =
                    super::migrations::read_inputs(state, caller, view).and_then(|mut inputs| {
                        if transaction.committed_before > 0 {
                            // Earlier transactions can empty a table.
                            inputs.uncertain.clone_from(&inputs.populated);
                        }
                        block.plan(state, view, catalog, inputs)
                    });
                let fail =
                    |problem| ScriptFailure::of_data(problem, transaction).with_nothing_committed();
                let planned = match transaction.kind {
                    TransactionKind::Rewrite => planned.map_err(refer_to_migration),
                    _ => planned,
                };
                planned.map_err(fail)?.summary
            } else {
                let fail = |problem| {
                    ScriptFailure::of_definitions(problem, transaction, &self.statements)
                        .with_nothing_committed()
                };
                let range = transaction.statements.clone();
                let plan = self.plan_definitions(catalog, range.clone()).map_err(fail)?;
                let mut checked = changes::check_plan(state, view, catalog, &plan);
                // A script that reshapes a table must not stop halfway for lack of a rewrite.
                if (has_changed_rows || (can_merge && range.start == 0)) && checked.is_ok() {
                    checked = changes::check_all_empty(view, &plan);
                }
                if checked.as_ref().is_err_and(needs_rewrite) {
                    if can_merge {
                        self.merge_transactions();
                        return self.plan_all_definitions(state, caller, view);
                    }
                    let inputs =
                        super::migrations::read_inputs(state, caller, view).map_err(fail)?;
                    let block = self.render_block(range);
                    block.plan(state, view, &mut catalog.clone(), inputs).map_err(|problem| {
                        ScriptFailure::of_data(refer_to_migration(problem), transaction)
                            .with_nothing_committed()
                    })?;
                } else {
                    checked.map_err(fail)?;
                }
                for change in plan.collections.iter().filter(|it| it.changes_rows()) {
                    has_changed_rows |=
                        changes::has_rows(view, change.stored_name()).map_err(fail)?;
                }
                if self.transactions.len() == 1 {
                    self.checked_plan = Some((std::mem::take(catalog), plan.clone()));
                } else {
                    *catalog = stored::apply_plan(catalog, &plan);
                }
                plan
            };
            if has_gaps {
                snapshots.push(take_snapshot(catalog, Some(&plan))?);
            }
            notices.extend(plan.notices);
        }
        for (pair, restrictions) in starts.windows(2).zip(list_early_restrictions(&snapshots)) {
            self.closing.insert(pair[0], restrictions.closing);
            self.reopening.insert(pair[1], restrictions.reopening);
        }
        Ok(notices)
    }
}

pub(super) fn split_statements(sql: &str) -> Result<Vec<OwnedStatement>, Problem> {
    let statements = classify_script(sql).map_err(|error| convert_error(&error))?;
    if statements.len() > STATEMENTS_MAX {
        let message = format!("a script can have at most {STATEMENTS_MAX} statements; split it");
        return Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let mut owned = Vec::new();
    for ScriptStatement { text, position, kind, command } in statements {
        let Some(both) = split_mixed_statement(text) else {
            owned.push(OwnedStatement { text: text.to_owned(), position, kind, command });
            continue;
        };
        for (text, kind) in both.into_iter().zip([StatementKind::Definition, StatementKind::Data]) {
            owned.push(OwnedStatement { text, position, kind, command: command.clone() });
        }
    }
    Ok(owned)
}

/// The data statement after the leading `LOCK` statements of `rest`, whose transaction they join.
fn find_locked_statement(rest: &[OwnedStatement]) -> Option<&OwnedStatement> {
    let next = rest.iter().find(|statement| statement.command != "LOCK")?;
    (next.kind == StatementKind::Data).then_some(next)
}

/// Groups consecutive statements of one kind, and all statements of a `BEGIN` block.
pub(super) fn group_statements(
    statements: &[OwnedStatement],
) -> Result<Vec<ScriptTransaction>, ScriptFailure> {
    let mut transactions: Vec<ScriptTransaction> = Vec::new();
    let mut open_block = None;
    for (index, statement) in statements.iter().enumerate() {
        let refuse = |code: SqlState, message: &str, hint: &str| {
            let mut error = SqlError::new(code, message);
            error.hint = Some(hint.to_owned());
            Err(ScriptFailure::before_start(convert_error(&error), index))
        };
        if let Err(error) = statement.as_borrowed().check_transaction_options() {
            return Err(ScriptFailure::before_start(convert_error(&error), index));
        }
        match (statement.kind, open_block) {
            (StatementKind::Rollback, _) => {
                let hint = "Raise an exception to undo a transaction, or use dry_run.";
                return refuse(sqlstate::FEATURE_NOT_SUPPORTED, "ROLLBACK is not supported", hint);
            }
            (StatementKind::Begin, None) => open_block = Some(index),
            (StatementKind::Begin, Some(_)) => {
                let message = "there is already a transaction in progress";
                return refuse(
                    sqlstate::ACTIVE_SQL_TRANSACTION,
                    message,
                    "Add COMMIT before this statement.",
                );
            }
            (StatementKind::Commit, Some(_)) => open_block = None,
            (StatementKind::Commit, None) => {
                let hint = "Send BEGIN and COMMIT in the same script.";
                return refuse(
                    sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                    "there is no transaction in progress",
                    hint,
                );
            }
            (StatementKind::Definition | StatementKind::Data, _) => {
                let kind = find_locked_statement(&statements[index..])
                    .unwrap_or(statement)
                    .choose_transaction_kind()
                    .map_err(|error| ScriptFailure::before_start(convert_error(&error), index))?;
                if matches!(kind, TransactionKind::Vacuum(_)) && open_block.is_some() {
                    let message = "VACUUM cannot run inside a transaction block";
                    return refuse(
                        sqlstate::ACTIVE_SQL_TRANSACTION,
                        message,
                        "Run it after COMMIT.",
                    );
                }
                match transactions.last_mut().filter(|last| last.statements.end == index) {
                    Some(last) if last.kind == kind || open_block.is_some() => {
                        last.statements.end += 1
                    }
                    _ => transactions.push(ScriptTransaction {
                        statements: index..index + 1,
                        kind,
                        committed_before: open_block.unwrap_or(index),
                        audit_detail: Value::Null,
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
        transaction.audit_detail = describe_for_audit(statements);
        let has_locks = statements.iter().any(OwnedStatement::locks_tables);
        let is_planned = statements.iter().any(OwnedStatement::is_planned);
        let has_data = statements.iter().any(OwnedStatement::has_data);
        let rewrites_rows = statements.iter().any(|it| it.as_borrowed().renames_label());
        if is_planned && (transaction.is_block() || has_data || has_locks || rewrites_rows) {
            transaction.kind = TransactionKind::Steps;
        }
    }
    Ok(transactions)
}

/// Many Supabase migrations create their buckets with `INSERT`. It would fail only after the
/// statements before it have committed.
fn writes_buckets(statement: &str) -> bool {
    uses_buckets(&CodeFacts::of_head(statement))
}

/// Admins who cannot read documents or secrets can read the audit log, so it gets no literals.
pub(super) fn describe_for_audit(statements: &[impl Borrow<OwnedStatement>]) -> Value {
    let describe = |statement: &OwnedStatement| {
        let values =
            if statement.is_definition() { RedactedValues::Strings } else { RedactedValues::All };
        let redacted = redact_literals(&statement.text, values);
        let words: Vec<&str> = redacted.split_whitespace().collect();
        words.join(" ").chars().take(AUDITED_CHARACTERS_MAX).collect::<String>()
    };
    let listed: Vec<_> =
        statements.iter().take(AUDITED_STATEMENTS_MAX).map(|it| describe(it.borrow())).collect();
    json!({ "statements": listed, "count": statements.len() })
}
