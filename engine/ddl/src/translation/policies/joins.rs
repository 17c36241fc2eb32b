//! Rewrites an inner join as nested queries, because a native lookup reads only one collection.
//!
//! `SELECT m.team FROM members m JOIN roles r ON r.id = m.role` becomes `SELECT m.team FROM members
//! m WHERE EXISTS (SELECT FROM roles r WHERE r.id = m.role)`. Only duplicate rows are lost, which
//! do not matter to `IN` and `EXISTS`.

use std::borrow::Cow;
use std::collections::BTreeSet;

use aerodb_sql::plan::logical::{LogicalExpr, LogicalQuery, SubqueryUse};

/// What an expression in a query reads.
#[derive(Default)]
struct ExprInputs {
    /// Positions among the query's tables.
    tables: BTreeSet<usize>,
    /// Whether it reads other tables, or a parameter, which can be a column of the policy's row.
    has_others: bool,
}

fn find_inputs(expr: &LogicalExpr, query: &LogicalQuery) -> ExprInputs {
    let mut inputs = ExprInputs::default();
    let mut pending = vec![expr];
    while let Some(expr) = pending.pop() {
        match expr {
            LogicalExpr::Column { table, .. } => {
                let position = query.tables.iter().position(|it| it.id == *table);
                inputs.tables.extend(position);
                inputs.has_others |= position.is_none();
            }
            LogicalExpr::Parameter(_) => inputs.has_others = true,
            other => pending.extend(other.list_operands()),
        }
    }
    inputs
}

/// Moves all tables but one into an `EXISTS`. The table that stays is the one that provides the
/// output, or else the one that is compared with the policy's row.
pub(super) fn nest_joins(query: &LogicalQuery) -> Cow<'_, LogicalQuery> {
    if query.tables.len() < 2 {
        return Cow::Borrowed(query);
    }
    let output = find_inputs(&query.output, query);
    let inputs: Vec<_> = query.conditions.iter().map(|it| find_inputs(it, query)).collect();
    let linked = inputs.iter().find(|it| it.has_others && it.tables.len() == 1);
    let kept = output.tables.first().or_else(|| linked?.tables.first()).copied().unwrap_or(0);
    let mut inner = LogicalQuery {
        tables: query.tables.clone(),
        conditions: Vec::new(),
        output: LogicalExpr::Opaque,
        is_limited: false,
    };
    let mut outer = LogicalQuery {
        tables: vec![inner.tables.remove(kept)],
        conditions: Vec::new(),
        output: query.output.clone(),
        is_limited: query.is_limited,
    };
    for (condition, inputs) in query.conditions.iter().zip(&inputs) {
        if inputs.tables.iter().all(|table| *table == kept) {
            outer.conditions.push(condition.clone());
        } else {
            inner.conditions.push(condition.clone());
        }
    }
    outer.conditions.push(LogicalExpr::Subquery(SubqueryUse::Exists, Box::new(Ok(inner))));
    Cow::Owned(outer)
}
