//! Binds `INSERT`, `UPDATE` and `DELETE` on views.
//!
//! If the view has an `INSTEAD OF` trigger, that trigger replaces the write. Otherwise the view
//! must be automatically updatable (a filter and projection of one table), and the write is
//! redirected to that table.

use std::sync::Arc;

use super::from::scan_table;
use super::modify::{assign_rows, find_fields};
use super::{BoundRelation, NameScope, QueryBinder, QueryOutput};
use crate::plan::*;
use crate::syntax::tree::{AliasSyntax, ModifyAction, ModifySyntax};
use crate::{RowOperation, SqlResult, SqlTable, SqlType, SqlValue, SqlView, TableField};

/// An automatically updatable view: `SELECT outputs FROM table WHERE conditions`.
struct SimpleView {
    table: Arc<SqlTable>,
    /// The slot of the table's first column: its position in the statement's array of row values.
    base: usize,
    conditions: Vec<BoundExpr>,
    outputs: Vec<BoundExpr>,
    /// The slot of the view's first column.
    output_base: usize,
}

impl SimpleView {
    /// Takes apart the plan of [`QueryBinder::bind_view`], if it has that shape.
    fn recognize(plan: PlanNode) -> Option<Self> {
        // Skip the outermost projection, which only marks rows as present (see `mark_rows`).
        let PlanNode::Project(marked, ..) = plan else { return None };
        let mut plan = *marked;
        let (input, outputs, output_base) = loop {
            plan = match plan {
                PlanNode::Barrier(barrier) => barrier.input,
                PlanNode::Sort(sort) => sort.input,
                PlanNode::Project(input, outputs, base) => break (input, outputs, base),
                _ => return None,
            };
        };
        let PlanNode::Filter(input, conditions) = *input else { return None };
        let PlanNode::Scan(scan) = *input else { return None };
        Some(Self { table: scan.table, base: scan.base, conditions, outputs, output_base })
    }

    /// The position of the table's column that the view's column `at` copies.
    fn find_base_column(&self, at: usize) -> Option<usize> {
        let column = self.outputs[at].as_slot()?.checked_sub(self.base)?;
        (column < self.table.definition.columns.len()).then_some(column)
    }

    /// Replaces fields of `view` by those of the table.
    fn translate(&self, view: &SqlView, fields: &mut [TableField]) -> SqlResult<()> {
        for field in fields {
            let TableField::Column(at) = field else { continue };
            let Some(column) = self.find_base_column(*at) else {
                let (name, view) = (&view.row_type.fields[*at].0, &view.definition.name);
                bail!("0A000", "cannot write to the computed column \"{name}\" of view \"{view}\"");
            };
            *at = column;
        }
        Ok(())
    }

    /// Builds the scope in which `ON CONFLICT` sees the underlying table as `name`. Column names in
    /// that clause are not translated, so the view must not rename or compute any column.
    fn describe_target(&self, view: &SqlView, name: &str) -> SqlResult<NameScope> {
        let columns = &self.table.definition.columns;
        for (at, (view_column, _)) in view.row_type.fields.iter().enumerate() {
            if self.find_base_column(at).is_none_or(|column| columns[column].name != *view_column) {
                refuse!("ON CONFLICT on a view with computed or renamed columns", "Use its table.");
            }
        }
        Ok(NameScope::from_relation(BoundRelation {
            name: name.to_owned(),
            row_type: self.table.row_type.clone(),
            base: self.base,
            marker: self.base + self.table.width(),
            table: Some(self.table.clone()),
            view_schema: None,
            is_scalar: false,
        }))
    }

    /// Computes the view's columns from the rows of its table.
    fn project(&self, rows: PlanNode) -> PlanNode {
        PlanNode::Project(Box::new(rows), self.outputs.clone(), self.output_base)
    }
}

/// Sets the slot `marker`, which shows that the relation has a row. While it is null, as for an
/// unmatched outer join, a whole-row reference is null.
fn mark_rows(rows: PlanNode, marker: usize) -> PlanNode {
    let present = BoundExpr::constant(SqlValue::Bool(true), SqlType::Bool);
    PlanNode::Project(Box::new(rows), vec![present], marker)
}

fn report_read_only(view: &SqlView) -> crate::SqlError {
    let mut error = error!("55000", "cannot write to view \"{}\"", view.definition.name);
    error.detail = Some("It is not a selection of the rows of one table.".to_owned());
    error.hint = Some("Write to its tables, or give it an INSTEAD OF trigger.".to_owned());
    error
}

impl<'a> QueryBinder<'a> {
    pub(super) fn bind_view_write(
        &mut self,
        view: &'a Arc<SqlView>,
        modify: &ModifySyntax,
    ) -> SqlResult<QueryOutput> {
        let (operation, first_use) = (modify.operation(), self.views.len());
        let has_instead_trigger =
            self.catalog.triggers(&view.table).iter().any(|it| it.fires_on(operation));
        let name = modify.alias.as_ref().unwrap_or(&modify.table.name);
        let (mut rows, scope) = if has_instead_trigger && operation == RowOperation::Insert {
            let base = self.allocate_slots(view.table.width())?;
            self.name_relation(PlanNode::Unit, view.row_type.clone(), base, name, None)?
        } else {
            let alias = AliasSyntax { name: name.clone(), columns: Vec::new() };
            let bound = self.bind_view(view, Some(&alias))?;
            // Drop the `SELECT` privilege that `bind_view` recorded. It is added again below if the
            // statement turns out to read the view.
            self.views.remove(first_use);
            bound
        };
        let (base, marker) = (scope.relations[0].base, scope.relations[0].marker);
        let mut plan =
            ModifyPlan { has_instead_trigger, ..ModifyPlan::new(&view.table, base, modify) };
        let mut simple = None;
        // Without a trigger, target the underlying table, restricted to the rows of the view.
        if !has_instead_trigger {
            let found = SimpleView::recognize(rows).ok_or_else(|| report_read_only(view))?;
            (plan.table, plan.base) = (found.table.clone(), found.base);
            if view.definition.has_check_option && operation != RowOperation::Delete {
                plan.view_checks.clone_from(&found.conditions);
            }
            let scan = scan_table(&found.table, found.base, Some(operation), false);
            let visible_rows = PlanNode::Filter(Box::new(scan), found.conditions.clone());
            rows = mark_rows(found.project(visible_rows), marker);
            simple = Some(found);
        }

        let first_read = self.read_slots.len();
        self.bind_view_action(&mut plan, (view.as_ref(), simple.as_ref()), (rows, scope), modify)?;
        let is_view_column = |slot: &usize| (base..base + view.table.width()).contains(slot);
        plan.is_returned |= self.read_slots[first_read..].iter().any(is_view_column);
        // The caller needs the write privilege, and also `SELECT` if the statement reads the view.
        for write in [Some(operation), None] {
            if write.is_some() || plan.is_returned {
                self.require_view_privilege(view, write, !has_instead_trigger);
            }
        }
        if plan.conflict.as_ref().is_some_and(|it| it.assignments.is_some()) {
            self.require_view_privilege(view, Some(RowOperation::Update), true);
        }
        plan.reads_earlier_rows = self.can_change_earlier(&plan.table);
        if simple.is_some() {
            self.check_rules(&plan, modify)?;
            self.record_writes(&plan);
            self.mark_blind_write(&mut plan);
        }
        let (table, mut written) = (plan.table.clone(), PlanNode::Modify(Box::new(plan)));
        if let Some(simple) = simple.filter(|_| modify.returning.is_some()) {
            written = simple.project(written);
        }
        self.bind_returning(mark_rows(written, marker), &table, modify)
    }

    /// Records a privilege that the statement needs on `view`. `is_direct` means that the write
    /// goes to the underlying table and not to a trigger.
    fn require_view_privilege(
        &mut self,
        view: &Arc<SqlView>,
        write: Option<RowOperation>,
        is_direct: bool,
    ) {
        self.views.push(ViewUse {
            view: view.clone(),
            is_nested: false,
            as_owner: false,
            write,
            writes_as_owner: is_direct && write.is_some() && !view.definition.is_invoker,
        });
    }

    /// Binds the rows and values of the write, and opens the scope of `RETURNING`.
    fn bind_view_action(
        &mut self,
        plan: &mut ModifyPlan,
        (view, simple): (&SqlView, Option<&SimpleView>),
        (rows, scope): (PlanNode, NameScope),
        modify: &ModifySyntax,
    ) -> SqlResult<()> {
        let translate = |mut fields: Vec<TableField>| -> SqlResult<Vec<TableField>> {
            simple.map_or(Ok(()), |it| it.translate(view, &mut fields))?;
            Ok(fields)
        };
        match &modify.action {
            ModifyAction::Insert { columns, source, overrides_identity, conflict } => {
                let values = self.bind_insert_rows(plan, source.as_ref())?;
                let fields = translate(if columns.is_empty() {
                    let width = values.first().map_or(0, Vec::len);
                    (0..width.min(view.table.width())).map(TableField::Column).collect()
                } else {
                    find_fields(&view.table, columns.iter(), "42701")?
                })?;
                assign_rows(plan, &fields, values, *overrides_identity)?;
                if conflict.is_some() {
                    let Some(simple) = simple else {
                        refuse!("ON CONFLICT on a view with an INSTEAD OF trigger", "Omit it.");
                    };
                    let target = simple.describe_target(view, &scope.relations[0].name)?;
                    self.add_conflict(plan, conflict.as_deref(), &target)?;
                }
                self.scopes.push(scope);
            }
            ModifyAction::Change { change, from } => {
                self.bind_change_input(plan, (rows, scope), change, from.as_ref())?;
                let names = change.assignments.iter().map(|(name, _)| name);
                let fields = translate(find_fields(&view.table, names, "42601")?)?;
                let assignments = self.bind_assigned_values(&plan.table, &fields, change)?;
                plan.rows.push(assignments);
            }
        }
        Ok(())
    }
}
