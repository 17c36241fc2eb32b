//! Binds `INSERT`, `UPDATE` and `DELETE`.
//!
//! The result is a [`ModifyPlan`], which has an input plan for the source or target rows and the
//! values to assign for each. `RETURNING` is a projection above it. `merge` reuses these steps for
//! its actions.

use super::conflict_target::ConflictTarget;
use super::targets::BoundTarget;
use crate::base::limits::NODES_PER_INSERTED_VALUE;
use crate::base::{SqlResult, SqlState, sqlstate};
use crate::bind::expr::parts::assign_whole;
use crate::bind::query::from::{BoundFrom, join};
use crate::bind::query::system_columns::SystemColumn;
use crate::bind::{NameScope, QueryBinder, QueryOutput};
use crate::catalog::{SqlTable, TableField};
use crate::plan::*;
use crate::syntax::keywords::RowOperation;
use crate::syntax::tree::*;
use crate::value::SqlType;

/// The values of `INSERT`, where `None` is `DEFAULT`.
pub(in crate::bind) type InsertedRows = Vec<Vec<Option<BoundExpr>>>;

/// Checks that `field` can be assigned, and casts `value` to its type. `None` means `DEFAULT`.
fn assign_field(
    table: &SqlTable,
    field: &TableField,
    value: Option<BoundExpr>,
    overrides_identity: bool,
) -> SqlResult<(TableField, Option<BoundExpr>)> {
    let value = value.map(|value| {
        let TableField::Column(at) = field else {
            return assign_whole(value, &SqlType::Dynamic, "a field");
        };
        let column = &table.definition.columns[*at];
        table.check_assignable(field, overrides_identity)?;
        let declared = &table.row_type.declared[*at];
        crate::bind::parameters::note_document_id(&value, declared, SqlType::Text);
        crate::bind::parameters::note_assignment(&value, &column.column_type, declared);
        assign_whole(value, &column.column_type, &format!("column \"{}\"", column.name))
    });
    Ok((field.clone(), value.transpose()?))
}

/// Casts the values of an `INSERT` to the types of `fields`, and adds them to `plan`.
pub(in crate::bind) fn assign_rows(
    plan: &mut ModifyPlan,
    fields: &[TableField],
    rows: InsertedRows,
    overrides_identity: bool,
) -> SqlResult<()> {
    for row in rows {
        if row.len() != fields.len() {
            bail!(
                sqlstate::SYNTAX_ERROR,
                "INSERT has {} expressions for {} target columns",
                row.len(),
                fields.len()
            );
        }
        let pairs = fields.iter().zip(row);
        let assigned =
            pairs.map(|(field, value)| assign_field(&plan.table, field, value, overrides_identity));
        let assigned: FieldAssignments = assigned.collect::<SqlResult<_>>()?;
        plan.rows.push(assigned);
    }
    Ok(())
}

/// Resolves column names. A duplicate fails with the SQLSTATE `repeated_code`.
pub(in crate::bind) fn find_fields<'n>(
    table: &SqlTable,
    names: impl Iterator<Item = &'n String>,
    repeated_code: SqlState,
) -> SqlResult<Vec<TableField>> {
    let mut seen = std::collections::BTreeSet::new();
    let find = |name: &'n String| {
        if seen.insert(name) {
            table.find_field(name)
        } else {
            Err(error!(repeated_code, "column \"{name}\" specified more than once"))
        }
    };
    names.map(find).collect()
}

impl QueryBinder<'_> {
    pub(in crate::bind) fn bind_modify(&mut self, modify: &ModifySyntax) -> SqlResult<QueryOutput> {
        if self.find_row_array(&modify.table).is_some() {
            refuse!("a write to a transition table", "Use a CTE.");
        }
        self.note_write(modify);
        let name = modify.alias.as_ref().unwrap_or(&modify.table.name);
        let target = self.bind_target(&modify.table, modify.position, name, &modify.action)?;
        let versions = self.allocate_row_versions(&target, modify)?;
        let template = ModifyPlan {
            is_returned: modify.returning.is_some(),
            has_returning: modify.returning.is_some(),
            rule_use: match modify.action {
                _ if target.is_view() => RuleUse::Applied,
                ModifyAction::Copy(_) => RuleUse::Ignored,
                ModifyAction::Insert { conflict: None, .. } => RuleUse::IgnoredIfCopy,
                _ => RuleUse::Applied,
            },
            has_instead_trigger: target.has_instead_trigger,
            reads_earlier_rows: self.can_change_earlier(&target.table),
            version_bases: versions.iter().map(|version| version.base).collect(),
            ..ModifyPlan::new(&target.table, target.base)
        };
        let mut written = match &modify.action {
            ModifyAction::Merge(merge) => self.bind_merge(merge, &target, template)?,
            _ => self.bind_single_write(modify, &target, template)?,
        };
        if !target.is_view() {
            // The marker is the extra slot after the table's columns. In `RETURNING`, it holds
            // whether an upsert updated the row (for `xmax`) instead of the row's key.
            let marker = target.relation.marker;
            self.system_columns.retain(|(slot, _)| *slot != marker);
            self.system_columns.push((marker, SystemColumn::WasUpdated));
            if matches!(&written, PlanNode::Modify(plan) if plan.operation != RowOperation::Delete)
            {
                self.system_columns.push((marker, SystemColumn::NewVersion));
            }
        } else if modify.returning.is_some() {
            written = target.project_written(written);
        }
        if let Some(scope) = self.scopes.last_mut() {
            scope.relations.extend(versions);
        }
        self.bind_returning(written, &target.table, modify)
    }

    /// The relations `old` and `new` of `RETURNING`, if the code has those names and they do not
    /// mean variables, as in a trigger function.
    fn allocate_row_versions(
        &mut self,
        target: &BoundTarget,
        modify: &ModifySyntax,
    ) -> SqlResult<Vec<crate::bind::BoundRelation>> {
        let names = ["old", "new"];
        let is_variable =
            |name: &&str| self.program.find_variable(self.variable_scope, None, name).is_some();
        let is_needed = modify.returning.is_some() && self.program.summary.names_row_versions;
        if !is_needed || target.is_view() || names.iter().any(is_variable) {
            return Ok(Vec::new());
        }
        names.into_iter().map(|name| self.allocate_table(&target.table, name)).collect()
    }

    /// Binds a statement other than `MERGE`, and opens the scope of `RETURNING`.
    fn bind_single_write(
        &mut self,
        modify: &ModifySyntax,
        target: &BoundTarget,
        mut plan: ModifyPlan,
    ) -> SqlResult<PlanNode> {
        if let ModifyAction::Change { change, from } = &modify.action {
            let first_read = self.read_slots.len();
            let input = (target.read_rows(Some(change.operation())), target.scope());
            self.bind_change_input(&mut plan, input, change, from.as_ref())?;
            self.bind_written_values(&mut plan, target, &modify.action)?;
            // If the statement reads the target row, read policies apply as for `RETURNING`.
            let slots = target.scope().list_slots();
            plan.is_returned |= self.read_slots[first_read..].iter().any(|it| slots.contains(it));
            self.mark_blind_write(&mut plan);
        } else {
            self.bind_written_values(&mut plan, target, &modify.action)?;
            self.scopes.push(target.scope());
        }
        self.check_rules(&plan)?;
        let is_one_row = matches!(plan.input, PlanNode::Unit) && plan.rows.len() == 1;
        plan.is_interleaved = !is_one_row && self.needs_interleaving(&target.table);
        if plan.operation == RowOperation::Insert && !plan.has_instead_trigger {
            let in_values = self.reads_sequences_in_values();
            let in_defaults = self.reads_sequences_in_defaults(&plan.table);
            // PostgreSQL computes each row of a query or a longer list before that row's defaults.
            plan.keeps_column_order = in_defaults || (in_values && is_one_row);
            if !is_one_row && (in_values || in_defaults) {
                plan.is_interleaved = true;
                self.writing_calls += 1;
            }
        }
        Ok(self.finish_write(plan, target))
    }

    /// Whether the statement's expressions can tell when a default draws a number from a sequence.
    pub(in crate::bind) fn reads_sequences_in_values(&self) -> bool {
        self.catalog.can_read_sequence_state(&self.program.summary)
            || self.volatile_functions.iter().any(|it| self.catalog.can_run_dynamic_sql(it))
    }

    /// Whether a default of `table` can tell when another one draws a number from a sequence.
    pub(in crate::bind) fn reads_sequences_in_defaults(&self, table: &SqlTable) -> bool {
        table.sources.iter().flatten().any(|it| self.catalog.can_read_sequence_state(&it.summary))
    }

    /// Adds the operation of `action` to `plan`, with the values that it assigns.
    pub(in crate::bind) fn bind_written_values(
        &mut self,
        plan: &mut ModifyPlan,
        target: &BoundTarget,
        action: &ModifyAction,
    ) -> SqlResult<()> {
        let table = target.named_table();
        if let ModifyAction::Change { change, .. } = action {
            plan.operation = change.operation();
            let names = change.assignments.iter().map(|(name, _)| name);
            let fields = target.translate(find_fields(table, names, sqlstate::SYNTAX_ERROR)?)?;
            plan.rows.push(self.bind_assigned_values(&target.table, &fields, change)?);
        } else if let ModifyAction::Copy(copy) = action {
            self.bind_copy(plan, target, copy)?;
        } else if let ModifyAction::Insert { columns, source, overrides_identity, conflict } =
            action
        {
            let mut fields = find_fields(table, columns.iter(), sqlstate::DUPLICATE_COLUMN)?;
            let rows = self.bind_insert_rows(plan, source.as_ref())?;
            if columns.is_empty() {
                let width = rows.first().map_or(0, Vec::len);
                self.note_leading_columns(width, table);
                fields
                    .extend((0..width.min(table.definition.columns.len())).map(TableField::Column));
            }
            assign_rows(plan, &target.translate(fields)?, rows, *overrides_identity)?;
            if conflict.is_some() {
                self.system_columns.retain(|(slot, _)| *slot != target.base + target.table.width());
                self.add_conflict(plan, conflict.as_deref(), &target.build_conflict_scope()?)?;
            }
        }
        Ok(())
    }

    /// Adds the check option to a bound write, and records the privileges that it needs.
    pub(in crate::bind) fn finish_write(
        &mut self,
        mut plan: ModifyPlan,
        target: &BoundTarget,
    ) -> PlanNode {
        if plan.operation != RowOperation::Delete {
            plan.view_checks.extend(self.build_view_check(target));
        }
        self.require_view_privileges(target, Some(plan.operation));
        if plan.is_returned {
            self.require_view_privileges(target, None);
        }
        if plan.conflict.as_ref().is_some_and(|conflict| conflict.assignments.is_some()) {
            self.require_view_privileges(target, Some(RowOperation::Update));
        }
        if !plan.has_instead_trigger {
            self.record_writes(&plan);
        }
        PlanNode::Modify(Box::new(plan))
    }

    /// Whether a function that the statement calls must see the rows that it writes to `table`.
    pub(in crate::bind) fn needs_interleaving(&mut self, table: &SqlTable) -> bool {
        let is_needed = self.catalog.can_see_own_writes(&self.volatile_functions, table);
        self.writing_calls += usize::from(is_needed);
        is_needed
    }

    /// Binds the rows of an `UPDATE` or `DELETE`, and opens the scope of its other clauses.
    pub(in crate::bind) fn bind_change_input(
        &mut self,
        plan: &mut ModifyPlan,
        mut input: BoundFrom,
        change: &ChangeSyntax,
        from: Option<&FromSyntax>,
    ) -> SqlResult<()> {
        if let Some(from) = from {
            let joined = self.bind_from(from, self.scopes.len())?;
            plan.carried = joined.1.list_slots();
            let (mut joined, scope) = join(JoinKind::Inner, input, joined, false)?;
            // A view's scope lists only the view's columns, so add the slots of its base table.
            if !joined.slots[0].contains(&plan.base) {
                joined.slots[0].extend(plan.base..=plan.base + plan.table.width());
            }
            input = (PlanNode::Join(Box::new(joined)), scope);
        }
        self.scopes.push(input.1);
        plan.input = PlanNode::Filter(
            Box::new(input.0),
            self.bind_condition(change.filter.as_ref(), "argument of WHERE")?,
        );
        Ok(())
    }

    pub(in crate::bind) fn add_conflict(
        &mut self,
        plan: &mut ModifyPlan,
        conflict: Option<&ConflictSyntax>,
        target: &NameScope,
    ) -> SqlResult<()> {
        let Some(conflict) = conflict else { return Ok(()) };
        plan.conflict = Some(self.bind_conflict(plan, conflict, target)?);
        // A conflict target reads its columns, so the new row must be readable.
        plan.is_returned |= conflict.constraint.is_some() || !conflict.columns.is_empty();
        Ok(())
    }

    /// Binds `RETURNING` over the `written` rows of `table`, and closes the statement's scope.
    pub(in crate::bind) fn bind_returning(
        &mut self,
        written: PlanNode,
        table: &SqlTable,
        modify: &ModifySyntax,
    ) -> SqlResult<QueryOutput> {
        let outputs = self.bind_items(modify.returning.as_deref().unwrap_or_default())?;
        self.scopes.pop();
        self.merge_action_slot = None;
        self.written_tables.push(table.definition.id);
        let visible = outputs.len();
        Ok(self.project(written, outputs, visible)?.0)
    }

    /// Rejects `ON CONFLICT` on a table with an `UPDATE` rule, even in replica mode.
    fn check_rules(&self, plan: &ModifyPlan) -> SqlResult<()> {
        if plan.conflict.is_some() && self.catalog.has_rule(&plan.table, RowOperation::Update) {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "ON CONFLICT cannot be used with a table that has an UPDATE rule"
            );
        }
        Ok(())
    }

    fn bind_value(
        &mut self,
        value: &SyntaxExpr,
        updated_column: Option<&str>,
    ) -> SqlResult<Option<BoundExpr>> {
        (!matches!(value, SyntaxExpr::Default))
            .then(|| self.bind_parts(value, updated_column))
            .transpose()
    }

    fn bind_assignments(
        &mut self,
        table: &SqlTable,
        change: &ChangeSyntax,
    ) -> SqlResult<FieldAssignments> {
        let fields = find_fields(
            table,
            change.assignments.iter().map(|(name, _)| name),
            sqlstate::SYNTAX_ERROR,
        )?;
        self.bind_assigned_values(table, &fields, change)
    }

    pub(in crate::bind) fn bind_assigned_values(
        &mut self,
        table: &SqlTable,
        fields: &[TableField],
        change: &ChangeSyntax,
    ) -> SqlResult<FieldAssignments> {
        let pairs = fields.iter().zip(&change.assignments);
        pairs
            .map(|(field, (name, value))| {
                assign_field(table, field, self.bind_value(value, Some(name))?, false)
            })
            .collect()
    }

    pub(in crate::bind) fn bind_insert_rows(
        &mut self,
        plan: &mut ModifyPlan,
        source: Option<&QuerySyntax>,
    ) -> SqlResult<InsertedRows> {
        Ok(match source {
            None => vec![Vec::new()],
            Some(QuerySyntax {
                body: QueryBody::Values(rows),
                ctes,
                order,
                limit: None,
                offset: None,
                ..
            }) if ctes.is_empty() && order.is_empty() => {
                self.nodes_max +=
                    NODES_PER_INSERTED_VALUE * rows.iter().map(Vec::len).sum::<usize>();
                rows.iter()
                    .map(|row| row.iter().map(|value| self.bind_value(value, None)).collect())
                    .collect::<SqlResult<_>>()?
            }
            Some(query) => {
                let output = self.bind_statement(query, false)?;
                plan.input = output.plan;
                vec![output.columns.into_iter().map(|(_, column)| Some(column)).collect()]
            }
        })
    }

    /// Binds `ON CONFLICT`: finds the unique indexes that it targets, and binds `DO UPDATE` with
    /// the proposed row in scope as `excluded`.
    fn bind_conflict(
        &mut self,
        plan: &ModifyPlan,
        conflict: &ConflictSyntax,
        target: &NameScope,
    ) -> SqlResult<ConflictPlan> {
        let table = &plan.table;
        let ConflictTarget { indexes, searches, predicate } =
            self.bind_conflict_target(table, conflict, target)?;
        let (excluded, mut scope) = (self.allocate_table(table, "excluded")?, target.clone());
        self.has_upsert = true;
        let mut bound = ConflictPlan {
            has_target: !conflict.columns.is_empty() || conflict.constraint.is_some(),
            indexes,
            searches,
            predicate,
            excluded_base: excluded.base,
            assignments: None,
            conditions: Vec::new(),
        };
        if let Some(update) = &conflict.update {
            scope.columns.extend(excluded.list_columns());
            scope.relations.push(excluded);
            self.scopes.push(scope);
            bound.assignments = Some(self.bind_assignments(table, update)?);
            bound.conditions = self.bind_condition(update.filter.as_ref(), "argument of WHERE")?;
            self.scopes.pop();
        }
        Ok(bound)
    }
}
