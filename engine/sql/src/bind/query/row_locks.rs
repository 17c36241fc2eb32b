//! Binds locking clauses, such as `FOR UPDATE`, as calls of volatile built-in functions.
//!
//! Only the rows that a query returns may be locked. In an unsorted query, the lock calls are the
//! last filter. In a sorted query, they are hidden output columns, which are computed only for the
//! rows within the `LIMIT`.
//!
//! `SKIP LOCKED` adds a *probe*: a filter that drops locked rows before the sort, and locks none.
//!
//! A clause also covers the views and subqueries in `FROM`. If one only filters, joins and
//! projects, its calls are *lifted* into the outer query, so that discarded rows stay unlocked.

use crate::base::SqlResult;
use crate::bind::{NameScope, QueryBinder};
use crate::builtins::session::locks::{LOCK_ROW, PROBE_ROW};
use crate::plan::{BoundExpr, PlanNode};
use crate::syntax::keywords::LockPolicy;
use crate::syntax::locking::LockingClause;
use crate::syntax::tree::{QueryBody, QuerySyntax};
use crate::value::{SqlType, SqlValue};

/// The calls for the tables of one `SELECT`.
pub(in crate::bind) struct RowLockCalls {
    /// The calls that test whether a row can be locked.
    pub(in crate::bind) probes: Vec<BoundExpr>,
    /// The calls that lock a row.
    pub(in crate::bind) locks: Vec<BoundExpr>,
}

/// Removes the locks and probes that the outer query can take over from `plan`, the unoptimized
/// plan of `query`. As in PostgreSQL, a query with its own locking clause keeps them.
pub(in crate::bind) fn lift_row_locks(query: &QuerySyntax, plan: &mut PlanNode) -> Vec<BoundExpr> {
    match (&query.body, plan) {
        _ if !query.locks.is_empty() => Vec::new(),
        (QueryBody::Select(_), PlanNode::Project(input, outputs, _))
            if !outputs.iter().any(BoundExpr::is_volatile) =>
        {
            let PlanNode::Filter(_, conditions) = &mut **input else { return Vec::new() };
            conditions.extract_if(.., |it| it.locks_row() || it.probes_row()).collect()
        }
        _ => Vec::new(),
    }
}

impl NameScope {
    /// The slots with the keys of the rows that the lifted calls lock.
    pub(in crate::bind) fn list_lifted_keys(&self) -> impl Iterator<Item = usize> {
        let locks = self.lifted_locks.iter().filter(|call| call.locks_row());
        locks.flat_map(|call| &call.operands).filter_map(BoundExpr::as_slot)
    }
}

impl QueryBinder<'_> {
    /// Combines the clauses that cover `relation` into one for all of its tables. The strongest
    /// mode applies, and `NOWAIT` precedes `SKIP LOCKED`.
    pub(in crate::bind) fn find_locking_clause(&self, relation: &str) -> Option<LockingClause> {
        let clauses =
            self.locks.iter().filter(|it| it.table.as_deref().is_none_or(|name| name == relation));
        let mode = clauses.clone().map(|clause| clause.mode).max()?;
        let policy = [LockPolicy::NoWait, LockPolicy::SkipLocked]
            .into_iter()
            .find(|policy| clauses.clone().any(|clause| clause.policy == *policy));
        Some(LockingClause { table: None, mode, policy: policy.unwrap_or(LockPolicy::Wait) })
    }

    /// Builds the calls for each table in `scope` that a locking clause covers.
    pub(in crate::bind) fn bind_row_locks(&mut self, scope: &NameScope) -> SqlResult<RowLockCalls> {
        let text = |value: &str| BoundExpr::constant(SqlValue::text(value), SqlType::Text);
        let number = |value: i64| BoundExpr::constant(SqlValue::Int(value), SqlType::Int4);
        let (locks, probes) = scope.lifted_locks.iter().cloned().partition(BoundExpr::locks_row);
        let mut calls = RowLockCalls { probes, locks };
        for relation in scope.relations.iter().chain(&scope.hidden_locked) {
            let Some(clause) = self.find_locking_clause(&relation.name) else { continue };
            let Some(table) = relation.table.as_ref().filter(|it| !it.is_system) else { continue };
            let mut arguments = vec![
                text(&table.definition.schema),
                text(&table.definition.name),
                // The marker slot holds the row's key, or null if an outer join found no row.
                BoundExpr::slot(relation.marker, SqlType::Text),
                number(clause.mode as i64),
            ];
            if clause.policy == LockPolicy::SkipLocked {
                calls.probes.push(self.call_built_in(PROBE_ROW, arguments.clone())?);
            }
            arguments.push(number(clause.policy as i64));
            calls.locks.push(self.call_built_in(LOCK_ROW, arguments)?);
        }
        self.locks_rows |= !calls.locks.is_empty();
        Ok(calls)
    }
}
