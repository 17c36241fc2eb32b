//! Records the fields that a statement reads and assigns, for column privileges.
//!
//! Every name resolves through [`QueryBinder::record_use`], so reads are recorded there, before the
//! optimizer can remove any. As in PostgreSQL, a column counts even if no row is ever read.

use std::sync::Arc;

use crate::bind::QueryBinder;
use crate::catalog::{SqlTable, TableField};
use crate::plan::host::FieldUse;
use crate::plan::{BoundExpr, ExprKind, FieldAssignments, ModifyPlan};
use crate::syntax::keywords::RowOperation;
use crate::value::UNDECLARED_FIELDS;

/// The fields that a statement uses.
#[derive(Default)]
pub(in crate::bind) struct FieldUses {
    /// The tables whose privileges are checked, each with its first slot, in ascending order.
    pub(in crate::bind) tables: Vec<(usize, Arc<SqlTable>)>,
    pub(in crate::bind) uses: Vec<FieldUse>,
}

impl FieldUses {
    /// Records that the operation `write` assigns `field`, or that it is read if `write` is `None`.
    fn add(&mut self, table: &Arc<SqlTable>, write: Option<RowOperation>, field: TableField) {
        let is_same = |known: &FieldUse| Arc::ptr_eq(&known.table, table) && known.write == write;
        match self.uses.iter().position(is_same) {
            Some(at) if self.uses[at].fields.contains(&field) => {}
            Some(at) => self.uses[at].fields.push(field),
            None => self.uses.push(FieldUse { table: table.clone(), write, fields: vec![field] }),
        }
    }

    /// Records a read of the field in `slot`, a position in the statement's array of row values.
    /// The slot after a schemaless table's columns holds all undeclared fields, of which only
    /// `member` is read.
    fn add_slot(&mut self, slot: usize, member: &str) {
        let after = self.tables.partition_point(|(base, _)| *base <= slot);
        let Some((base, table)) = self.tables[..after].last().cloned() else { return };
        let at = slot - base;
        if at < table.definition.columns.len() {
            self.add(&table, None, TableField::Column(at));
        } else if at < table.width() {
            self.add(&table, None, TableField::Undeclared(member.to_owned()));
        }
    }

    fn add_assignments(
        &mut self,
        table: &Arc<SqlTable>,
        operation: RowOperation,
        assignments: &FieldAssignments,
    ) {
        for (field, _) in assignments {
            self.add(table, Some(operation), field.clone());
        }
    }
}

impl QueryBinder<'_> {
    /// Records the fields that an expression reads.
    pub(in crate::bind) fn record_reads(&mut self, expr: &BoundExpr) {
        if let ExprKind::Member(member) = &expr.kind
            && let Some(slot) = expr.operands.first().and_then(BoundExpr::as_slot)
        {
            self.field_uses.add_slot(slot, member);
            return;
        }
        expr.any(&mut |kind| {
            if let ExprKind::Slot(slot) = kind {
                self.field_uses.add_slot(*slot, UNDECLARED_FIELDS);
            }
            false
        });
    }

    /// Records the fields that a write assigns, and those that identify its conflicts.
    pub(in crate::bind) fn record_writes(&mut self, plan: &ModifyPlan) {
        if plan.table.is_temporary {
            return;
        }
        // The privilege is needed even if the statement assigns no field and reaches no row.
        let (table, write) = (plan.table.clone(), Some(plan.operation));
        self.field_uses.uses.push(FieldUse { table, write, fields: Vec::new() });
        // All rows of a statement assign the same fields.
        if let Some(assignments) = plan.rows.first() {
            self.field_uses.add_assignments(&plan.table, plan.operation, assignments);
        }
        let Some(conflict) = &plan.conflict else { return };
        let Some(assignments) = &conflict.assignments else { return };
        self.field_uses.add_assignments(&plan.table, RowOperation::Update, assignments);
        for index in conflict.indexes.iter().map(|at| &plan.table.definition.indexes[*at]) {
            for field in &index.fields {
                self.field_uses.add(&plan.table, None, field.clone());
            }
        }
    }
}
