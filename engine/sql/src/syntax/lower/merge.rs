//! Lowers `MERGE`. Each of its actions becomes that of an ordinary write.

use sqlparser::ast;

use super::expr::{OTHER_DIALECT_HINT, TreeLowering};
use crate::base::{SqlResult, sqlstate};
use crate::syntax::rewrite::normalize::{DEFAULT_VALUES, OVERRIDING_SYSTEM};
use crate::syntax::tree::*;

impl TreeLowering<'_> {
    pub(in crate::syntax) fn lower_merge(&mut self, merge: &ast::Merge) -> SqlResult<ModifySyntax> {
        let ast::Merge {
            merge_token: _,
            optimizer_hints,
            into,
            table,
            source,
            on,
            clauses,
            output,
        } = merge;
        let returning = match output {
            Some(ast::OutputClause::Returning { returning_token: _, select_items }) => {
                Some(select_items)
            }
            Some(ast::OutputClause::Output { .. }) => refuse!("OUTPUT", OTHER_DIALECT_HINT),
            None => None,
        };
        if !into || !optimizer_hints.is_empty() || clauses.is_empty() {
            bail!(sqlstate::SYNTAX_ERROR, "syntax error: MERGE needs INTO and a WHEN clause");
        }
        let merge = MergeSyntax {
            source: self.lower_relation(source)?,
            on: self.lower_expr(on)?,
            clauses: self.lower_all(clauses, Self::lower_merge_clause)?,
        };
        // A clause without `AND` takes all rows of its kind, so none of that kind may follow.
        let mut exhausted = Vec::new();
        for clause in &merge.clauses {
            if exhausted.contains(&clause.rows) {
                bail!(
                    sqlstate::SYNTAX_ERROR,
                    "unreachable WHEN clause specified after unconditional WHEN clause"
                );
            }
            if clause.condition.is_none() {
                exhausted.push(clause.rows);
            }
        }
        let target = ast::TableWithJoins { relation: table.clone(), joins: Vec::new() };
        self.lower_target(&target, ModifyAction::Merge(Box::new(merge)), returning)
    }

    fn lower_merge_clause(&mut self, clause: &ast::MergeClause) -> SqlResult<MergeClauseSyntax> {
        use ast::{MergeAction, MergeClauseKind};
        let ast::MergeClause { when_token: _, clause_kind, predicate, action } = clause;
        let rows = match clause_kind {
            MergeClauseKind::Matched => MergedRows::Matched,
            MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => {
                MergedRows::SourceOnly
            }
            MergeClauseKind::NotMatchedBySource => MergedRows::TargetOnly,
        };
        let condition = self.lower_optional(predicate.as_ref())?;
        let action = match action {
            MergeAction::DoNothing { do_token: _, nothing_token: _ } => None,
            MergeAction::Insert(insert) => Some(self.lower_merge_insert(insert)?),
            MergeAction::Delete { delete_token: _ } => {
                // A change without assignments is a delete.
                Some(ModifyAction::Change { change: self.lower_change(&[], None)?, from: None })
            }
            MergeAction::Update(ast::MergeUpdateExpr {
                update_token: _,
                kind: ast::MergeUpdateKind::Set(assignments),
                update_predicate: None,
                delete_predicate: None,
            }) => Some(ModifyAction::Change {
                change: self.lower_change(assignments, None)?,
                from: None,
            }),
            MergeAction::Update(_) => bail!(
                sqlstate::SYNTAX_ERROR,
                "syntax error: UPDATE in MERGE takes only assignments"
            ),
        };
        Ok(MergeClauseSyntax { rows, condition, action })
    }

    /// Lowers `THEN INSERT`. `sqlparser` lacks `DEFAULT VALUES` and `OVERRIDING SYSTEM VALUE` here,
    /// so `normalize` has turned each into a reserved name at the end of the column list.
    fn lower_merge_insert(&mut self, insert: &ast::MergeInsertExpr) -> SqlResult<ModifyAction> {
        let ast::MergeInsertExpr {
            insert_token: _,
            columns,
            kind_token: _,
            kind,
            insert_predicate,
        } = insert;
        let values = match (kind, insert_predicate) {
            (ast::MergeInsertKind::Values(values), None) if values.rows.len() == 1 => values,
            _ => bail!(sqlstate::SYNTAX_ERROR, "syntax error: INSERT in MERGE takes one row"),
        };
        let strip_marker = |marker: &str| {
            let (last, others) = columns.split_last()?;
            (last.0.first()?.as_ident()?.value == marker).then_some(others)
        };
        let overridden = strip_marker(OVERRIDING_SYSTEM);
        let overrides_identity = overridden.is_some();
        let (targets, mut source) = match strip_marker(DEFAULT_VALUES) {
            Some(other_columns) => (other_columns, None),
            None => (overridden.unwrap_or(columns), Some(self.lower_values(values)?.into())),
        };
        let columns = self.lower_insert_targets(targets, source.as_mut())?;
        Ok(ModifyAction::Insert { columns, source, overrides_identity, conflict: None })
    }
}
