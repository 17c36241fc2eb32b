//! Binds the name of a partition as its table, filtered by the partition's bounds.

use std::sync::Arc;

use crate::base::SqlResult;
use crate::bind::{BoundRelation, NameScope, QueryBinder};
use crate::catalog::SqlTable;
use crate::plan::BoundExpr;
use crate::syntax::tree::QualifiedName;

impl<'a> QueryBinder<'a> {
    /// Finds the partition `name`, and returns its table and its position among that table's
    /// partitions. Returns `None` inside a stored definition, such as a view or a policy, because
    /// its dependency on the partition would not be tracked.
    pub(in crate::bind) fn find_partition(
        &self,
        name: &QualifiedName,
    ) -> Option<(&'a Arc<SqlTable>, usize)> {
        if self.view.depth > 0
            || self.recorder.is_some()
            || self.logical_rules.is_some()
            || self.program.is_resolved_early
        {
            return None;
        }
        self.catalog.find_partition(name, self.path)
    }

    /// The condition that a row of `relation` belongs to the partition `at` of `table`.
    pub(in crate::bind) fn bind_partition_bounds(
        &mut self,
        table: &'a Arc<SqlTable>,
        at: usize,
        relation: &BoundRelation,
    ) -> SqlResult<BoundExpr> {
        let condition = table.load_partition_condition(at)?;
        let expression = condition.find_expression()?;
        self.partition_parents.push(table.clone());
        // The condition must not see the statement's aliases, variables or search path.
        let own = BoundRelation { name: table.definition.name.clone(), ..relation.clone() };
        let scopes = std::mem::replace(&mut self.scopes, vec![NameScope::from_relation(own)]);
        let program = std::mem::replace(&mut self.program, condition);
        let variable_scope = self.variable_scope.take();
        let path = self.path.take();
        let bound = self.bind_expr(expression);
        self.scopes = scopes;
        self.program = program;
        self.variable_scope = variable_scope;
        self.path = path;
        bound
    }
}
