//! Checks a script before it runs: its statements must parse, and its definitions are planned.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_session::ScriptAccess;
use aerodb_ddl::{
    AccessSnapshot, CollectionChange, DefinitionAuthor, DefinitionPlan, JoinedStatements,
    RoutedStatement, SessionForecast, StatementKind, StatementRoute, StatementSource,
    StoredCatalog, UnappliedStatements, find_session_use, list_early_restrictions, plan_statements,
    replace_key_suspensions, uses_buckets,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{CodeFacts, SqlError};
use aerodb_proto as proto;

use super::failures::ScriptFailure;
use super::grouping::{
    ScriptTransaction, TransactionKind, group_statements, has_data, split_statements,
};
use super::inspection::{EXPLAIN, strip_explain};
use crate::base::errors::{STATEMENT, convert_error, sql_problem};
use crate::catalog::migration_records::check_idle;
use crate::catalog::{changes, stored};
use crate::online::undo::DefinitionUndo;
use crate::sessions::planning::{PlanReview, PlanningRules, check_buckets, read_inputs};

/// A script with other commands could be a dump or a seed, so it cannot confirm a password.
const ROLE_SETUP: [&str; 6] =
    ["ALTER ROLE", "ALTER USER", "CREATE ROLE", "CREATE SCHEMA", "CREATE USER", "GRANT"];

/// A script whose statements parse and whose definitions can be planned.
pub(super) struct CheckedScript {
    pub(super) rules: PlanningRules,
    pub(super) statements: Vec<RoutedStatement>,
    pub(super) transactions: Vec<ScriptTransaction>,
    /// Whether a statement changes how the session reads later ones, as `SET search_path` does.
    uses_session: bool,
    /// The transactions that can index or validate existing rows after their commit. Here and
    /// below, the position of its first statement identifies a transaction.
    building: BTreeSet<usize>,
    /// The statements that end a transaction by withdrawing access that only later ones would.
    closing: BTreeMap<usize, Vec<String>>,
    /// The statements that start a transaction by undoing the previous one's `closing`.
    reopening: BTreeMap<usize, Vec<String>>,
    /// The plan of a script that is one change of the catalog, and the catalog for which it is
    /// valid.
    checked_plan: Option<(StoredCatalog, DefinitionPlan)>,
}

/// Plans the transactions of a script in their order.
struct ScriptForecast<'a> {
    state: &'a ApiState,
    caller: &'a Caller,
    view: &'a Arc<StateView>,
    /// The result of the transactions so far.
    catalog: StoredCatalog,
    /// Present if the script uses its session.
    session: Option<SessionForecast>,
    /// Whether those transactions have changed the columns of a populated table.
    has_changed_rows: bool,
}

impl CheckedScript {
    /// Checks `sql` against `view`. Also returns the notices of its definitions.
    pub(super) fn check(
        sql: &str,
        access: ScriptAccess,
        state: &ApiState,
        caller: &Caller,
        view: &Arc<StateView>,
    ) -> Result<(Self, Vec<proto::SqlNotice>), Problem> {
        let statements = split_statements(sql)
            .map_err(|problem| problem.with_sql_member("committed_statements", 0))?;
        let transactions =
            group_statements(&statements).map_err(|failure| failure.into_problem(&statements))?;
        let is_role_setup = statements.iter().all(|it| ROLE_SETUP.contains(&it.command.as_str()));
        let rules = PlanningRules {
            source: StatementSource::Script,
            author: if is_role_setup {
                stored::identify_author(caller)
            } else {
                DefinitionAuthor::Script
            },
            unapplied: UnappliedStatements::of_script(sql),
        };
        let mut script = Self {
            rules,
            statements,
            transactions,
            uses_session: false,
            building: BTreeSet::new(),
            closing: BTreeMap::new(),
            reopening: BTreeMap::new(),
            checked_plan: None,
        };
        let notices = script
            .parse_data_statements(access, view)
            .and_then(|()| script.plan_all_definitions(state, caller, view))
            .map_err(|failure| failure.with_nothing_committed().into_problem(&script.statements))?;
        Ok((script, notices))
    }

    /// Warns if a lock ends before the script does, although no `COMMIT` asks for that.
    pub(super) fn list_lock_warnings(&self) -> Vec<proto::SqlNotice> {
        let ends_early = self.transactions.iter().rev().skip(1).any(|transaction| {
            let statements = &self.statements[transaction.statements.clone()];
            !transaction.is_block() && statements.iter().any(|it| it.as_borrowed().locks_tables())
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
        matches!(
            &self.transactions[..],
            [] | [ScriptTransaction { kind: TransactionKind::Data | TransactionKind::Mixed, .. }]
        )
    }

    /// Whether `transaction` should commit before it indexes or validates existing rows.
    pub(super) fn prefers_online(&self, transaction: &ScriptTransaction) -> bool {
        self.building.contains(&transaction.statements.start)
    }

    /// Whether `transaction` has only definitions that need nothing of the session.
    pub(super) fn can_run_online(&self, transaction: &ScriptTransaction) -> bool {
        !self.uses_session && !self.statements[transaction.statements.clone()].iter().any(has_data)
    }

    /// The statements in `range`, with those that restrict access between transactions. Also
    /// returns the number of statements that it has added at the start.
    pub(super) fn list_statements(&self, range: Range<usize>) -> (Vec<RoutedStatement>, usize) {
        let position = self.statements[range.start].position;
        let generate = |added: &BTreeMap<usize, Vec<String>>| -> Vec<_> {
            let texts = added.get(&range.start).into_iter().flatten().cloned();
            texts
                .map(|it| RoutedStatement::generate(it, position, StatementRoute::Planner))
                .collect()
        };
        let mut statements = generate(&self.reopening);
        let added = statements.len();
        statements.extend_from_slice(&self.statements[range.clone()]);
        statements.extend(generate(&self.closing));
        (statements, added)
    }

    /// Like [`Self::list_statements`], for the session.
    pub(super) fn list_for_session(
        &self,
        transaction: &ScriptTransaction,
    ) -> (Vec<RoutedStatement>, usize) {
        let (mut statements, mut added) = self.list_statements(transaction.statements.clone());
        if transaction.is_planned() && !self.uses_session {
            replace_key_suspensions(&mut statements);
        }
        if transaction.is_read_only(&self.statements) {
            let text = "set transaction read only".to_owned();
            let position = statements[0].position;
            statements
                .insert(0, RoutedStatement::generate(text, position, StatementRoute::Session));
            added += 1;
        }
        (statements, added)
    }

    /// Plans the definitions in `range` as one change. An error has [`STATEMENT`].
    pub(super) fn plan_change(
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
        let (statements, added) = self.list_statements(range.clone());
        let statements: Vec<_> = statements.iter().map(RoutedStatement::as_borrowed).collect();
        let PlanningRules { author, unapplied, .. } = self.rules.clone();
        let catalog = StoredCatalog { author, unapplied, ..stored.clone() };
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

    fn parse_data_statements(
        &self,
        access: ScriptAccess,
        view: &StateView,
    ) -> Result<(), ScriptFailure> {
        for (index, statement) in self.statements.iter().enumerate() {
            let fail = |error: SqlError| {
                let located = statement.as_borrowed().locate_error(error);
                ScriptFailure::before_start(convert_error(&located), index)
            };
            let can_write = match statement.route {
                StatementRoute::Query if statement.kind == StatementKind::Definition => false,
                StatementRoute::Query | StatementRoute::Load => {
                    refuse_bucket_change(&statement.text).map_err(fail)?;
                    view.sql_schema().catalog().can_source_write(&statement.text).map_err(fail)?
                }
                StatementRoute::Planner | StatementRoute::Temporary(_) => true,
                StatementRoute::Indirect if statement.command == EXPLAIN => {
                    let mut query = statement.text.clone();
                    strip_explain(&mut query);
                    view.sql_schema().catalog().can_source_write(&query).map_err(fail)?
                }
                StatementRoute::Indirect | StatementRoute::Session | StatementRoute::Boundary => {
                    false
                }
            };
            if can_write && access == ScriptAccess::ReadOnly {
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

    /// Whether the transactions could be replaced by a single one.
    fn can_merge(&self) -> bool {
        self.transactions.len() > 1
            && self.transactions.iter().all(|it| {
                !matches!(it.kind, TransactionKind::Vacuum(_))
                    && !it.is_undone(&self.statements)
                    && !it.is_read_only(&self.statements)
            })
    }

    /// Plans each transaction on the result of those before it.
    fn plan_all_definitions(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        view: &Arc<StateView>,
    ) -> Result<Vec<proto::SqlNotice>, ScriptFailure> {
        let Some(first) = self.transactions.iter().find(|it| it.is_planned()) else {
            return Ok(Vec::new());
        };
        check_idle(view).map_err(|it| ScriptFailure::before_start(it, first.statements.start))?;
        let fail = |error: SqlError| ScriptFailure::before_start(convert_error(&error), 0);
        let borrowed: Vec<_> = self.statements.iter().map(RoutedStatement::as_borrowed).collect();
        self.uses_session = find_session_use(&borrowed, StatementSource::Script).is_some();
        let PlanningRules { author, unapplied, .. } = self.rules.clone();
        let catalog = StoredCatalog { author, unapplied, ..stored::read_catalog(view) };
        let session = self.uses_session.then(|| SessionForecast::new(&catalog));
        let session = session.transpose().map_err(fail)?;
        let mut forecast =
            ScriptForecast { state, caller, view, catalog, session, has_changed_rows: false };

        let has_gaps = self.transactions.iter().filter(|it| it.is_planned()).count() > 1;
        let mut starts = Vec::new();
        let mut snapshots = Vec::new();
        if has_gaps {
            snapshots.push(AccessSnapshot::take(&forecast.catalog, None).map_err(fail)?);
        }
        let mut notices = Vec::new();
        for index in 0..self.transactions.len() {
            let Some(plan) = self.plan_transaction(index, &mut forecast)? else {
                let statements = 0..self.statements.len();
                let kind = TransactionKind::Mixed;
                self.transactions =
                    vec![ScriptTransaction { statements, kind, committed_before: 0 }];
                self.building.clear();
                return self.plan_all_definitions(state, caller, view);
            };
            let transaction = &self.transactions[index];
            if has_gaps && transaction.is_planned() && !transaction.is_undone(&self.statements) {
                starts.push(transaction.statements.start);
                snapshots.push(AccessSnapshot::take(&forecast.catalog, Some(&plan)).map_err(fail)?);
            }
            notices.extend(plan.notices);
        }
        for (pair, restrictions) in starts.windows(2).zip(list_early_restrictions(&snapshots)) {
            self.closing.insert(pair[0], restrictions.closing);
            self.reopening.insert(pair[1], restrictions.reopening);
        }
        Ok(notices)
    }

    /// Returns `None` if the script must not stop between its transactions.
    fn plan_transaction(
        &mut self,
        index: usize,
        forecast: &mut ScriptForecast<'_>,
    ) -> Result<Option<DefinitionPlan>, ScriptFailure> {
        let transaction = &self.transactions[index];
        match transaction.kind {
            TransactionKind::Definitions if !self.uses_session => {
                self.plan_definitions(index, forecast)
            }
            TransactionKind::Data if !self.uses_session => Ok(Some(DefinitionPlan::default())),
            TransactionKind::Vacuum(_) => Ok(Some(DefinitionPlan::default())),
            TransactionKind::Data | TransactionKind::Definitions | TransactionKind::Mixed => {
                let is_undone = transaction.is_undone(&self.statements);
                let undone =
                    is_undone.then(|| (forecast.catalog.clone(), forecast.session.clone()));
                let plan = forecast.plan_rows_and_definitions(transaction, &self.statements)?;
                if let Some(before) = undone {
                    (forecast.catalog, forecast.session) = before;
                }
                // Access between the transactions could not be restricted without their plans.
                let is_blind = forecast.session.as_ref().is_some_and(|it| !it.is_complete());
                let has_gaps = self.transactions.iter().filter(|it| it.is_planned()).count() > 1;
                if is_blind && has_gaps && self.can_merge() {
                    return Ok(None);
                }
                Ok(Some(plan))
            }
        }
    }

    /// Like [`Self::plan_transaction`], for the kind [`TransactionKind::Definitions`].
    fn plan_definitions(
        &mut self,
        index: usize,
        forecast: &mut ScriptForecast<'_>,
    ) -> Result<Option<DefinitionPlan>, ScriptFailure> {
        let transaction = &self.transactions[index];
        let range = transaction.statements.clone();
        let fail = |problem| {
            ScriptFailure::within(problem, transaction, &self.statements).with_script_position()
        };
        let view = forecast.view;
        let plan = self.plan_change(&forecast.catalog, range.clone()).map_err(fail)?;
        changes::check_definitions(forecast.state, view, &forecast.catalog, &plan).map_err(fail)?;
        let is_reversible =
            DefinitionUndo::check_reversible(view, &forecast.catalog, &plan).is_ok();
        // A script that reshapes a table must not stop halfway for lack of a rewrite. Otherwise,
        // earlier transactions can still empty the table.
        let checks_rows = forecast.has_changed_rows || (self.can_merge() && range.start == 0);
        if !is_reversible || (checks_rows && changes::check_all_empty(view, &plan).is_err()) {
            if self.can_merge() {
                return Ok(None);
            }
            let plan = forecast.plan_rows_and_definitions(transaction, &self.statements)?;
            return Ok(Some(plan));
        }
        for change in plan.collections.iter().filter(|it| it.changes_rows()) {
            forecast.has_changed_rows |=
                changes::has_rows(view, change.stored_name()).map_err(fail)?;
        }
        if plan.collections.iter().any(may_start_build) {
            self.building.insert(range.start);
        }
        if self.transactions.len() == 1 {
            self.checked_plan = Some((std::mem::take(&mut forecast.catalog), plan.clone()));
        } else {
            forecast.catalog = stored::apply_plan(&forecast.catalog, &plan);
        }
        Ok(Some(plan))
    }
}

impl ScriptForecast<'_> {
    /// Plans a transaction of `script` as its session will. Returns the changed collections, and
    /// the notices.
    fn plan_rows_and_definitions(
        &mut self,
        transaction: &ScriptTransaction,
        script: &[RoutedStatement],
    ) -> Result<DefinitionPlan, ScriptFailure> {
        let fail = |problem| ScriptFailure::within(problem, transaction, script);
        let statements = &script[transaction.statements.clone()];
        let mut inputs = read_inputs(self.state, self.caller, self.view).map_err(fail)?;
        inputs.source = StatementSource::Script;
        if transaction.committed_before > 0 {
            // Earlier transactions can empty a table.
            inputs.uncertain.clone_from(&inputs.populated);
        }
        let mut review = PlanReview::new(self.state, self.view);
        if let Some(session) = &mut self.session {
            let mut accept =
                |before: &StoredCatalog, plan: &DefinitionPlan| review.accept(before, plan);
            let planned = session
                .plan_transaction(&mut self.catalog, &mut inputs, statements, &mut accept)
                .map_err(|it| {
                    fail(convert_error(&it.error).with(STATEMENT, it.statement))
                        .with_script_position()
                })?;
            check_buckets(&planned, inputs.source).map_err(fail)?;
        } else {
            let mut joined = JoinedStatements::default();
            statements.iter().enumerate().for_each(|(index, it)| joined.push(&it.text, index));
            review.plan(&mut self.catalog, &mut inputs, &joined).map_err(fail)?;
        }
        Ok(review.summary)
    }
}

/// Whether `change` adds an index or a constraint to a table that exists.
fn may_start_build(change: &CollectionChange) -> bool {
    let Some((before, after)) = change.before.as_ref().zip(change.after.as_ref()) else {
        return false;
    };
    change.adds_constraint() || after.indexes.iter().any(|it| !before.indexes.contains(it))
}

/// Many Supabase migrations create their buckets with `INSERT`. It would fail only after the
/// statements before it have committed.
fn refuse_bucket_change(statement: &str) -> Result<(), SqlError> {
    if !uses_buckets(&CodeFacts::of_head(statement)) {
        return Ok(());
    }
    let mut error =
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "SQL cannot change storage.buckets");
    let hint = "Use POST /storage/v1/bucket, or a file in the project's buckets/.";
    error.hint = Some(hint.to_owned());
    Err(error)
}
