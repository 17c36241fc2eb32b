//! Binds locking clauses, such as `FOR UPDATE`, as calls of volatile built-in functions.
//!
//! Only the rows that a query returns may be locked. In an unsorted query, the lock calls are the
//! last filter. In a sorted query, they are hidden output columns, which are computed only for the
//! rows within the `LIMIT`.
//!
//! `SKIP LOCKED` adds a *probe*: a filter that drops locked rows before the sort, and locks none.

use super::{NameScope, QueryBinder};
use crate::builtins::find_overloads;
use crate::builtins::locks::{LOCK_ROW, PROBE_ROW};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::locking::LockingClause;
use crate::{LockPolicy, SqlResult, SqlType, SqlValue};

/// The calls for the tables of one `SELECT`.
#[derive(Default)]
pub(super) struct RowLockCalls {
    /// The calls that test whether a row can be locked.
    pub(super) probes: Vec<BoundExpr>,
    /// The calls that lock a row.
    pub(super) locks: Vec<BoundExpr>,
}

impl BoundExpr {
    pub(super) fn locks_row(&self) -> bool {
        matches!(self.kind, ExprKind::BuiltIn(called) if find_overloads(LOCK_ROW).contains(called))
    }
}

impl QueryBinder<'_> {
    /// Combines the clauses that cover `relation` into one for all of its tables. The strongest
    /// mode applies, and `NOWAIT` precedes `SKIP LOCKED`.
    pub(super) fn find_locking_clause(&self, relation: &str) -> Option<LockingClause> {
        let clauses =
            self.locks.iter().filter(|it| it.table.as_deref().is_none_or(|name| name == relation));
        let mode = clauses.clone().map(|clause| clause.mode).max()?;
        let policy = [LockPolicy::NoWait, LockPolicy::SkipLocked]
            .into_iter()
            .find(|policy| clauses.clone().any(|clause| clause.policy == *policy));
        Some(LockingClause { table: None, mode, policy: policy.unwrap_or(LockPolicy::Wait) })
    }

    /// Builds the calls for each table in `scope` that a locking clause covers.
    pub(super) fn bind_row_locks(&mut self, scope: &NameScope) -> SqlResult<RowLockCalls> {
        let text = |value: &str| BoundExpr::constant(SqlValue::text(value), SqlType::Text);
        let number = |value: i64| BoundExpr::constant(SqlValue::Int(value), SqlType::Int4);
        let mut calls = RowLockCalls::default();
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
