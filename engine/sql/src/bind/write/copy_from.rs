//! Binds `COPY ... FROM`, which is an insert whose input is a [`CopyPlan`].

use super::modify::{assign_rows, find_fields};
use super::targets::BoundTarget;
use crate::base::{SqlResult, sqlstate};
use crate::bind::{BoundRelation, NameScope, QueryBinder};
use crate::catalog::{SqlTable, TableField};
use crate::plan::{CopyPlan, ModifyPlan, PlanNode};
use crate::syntax::commands::copy_from::{CopyFromSyntax, CopyOrigin};
use crate::syntax::keywords::ColumnSource;
use crate::value::wire::copy::{CopyDirection, CopyFormat};
use crate::value::{DeclaredType, RowType, SqlType};

/// The fields that `copy` fills: those that it lists, or else all columns except generated ones.
fn list_copied_fields(table: &SqlTable, copy: &CopyFromSyntax) -> SqlResult<Vec<TableField>> {
    if !copy.columns.is_empty() {
        return find_fields(table, copy.columns.iter(), sqlstate::DUPLICATE_COLUMN);
    }
    let columns = table.definition.columns.iter().enumerate();
    let written = columns.filter(|(_, it)| !matches!(it.source, ColumnSource::Generated(_)));
    let mut fields: Vec<_> = written.map(|(at, _)| TableField::Column(at)).collect();
    // As in version 0.3.0, the rows of a `COPY` in a script can omit trailing columns. The first
    // row decides how many there are.
    if let CopyOrigin::Script(rows) = &copy.origin {
        let format = CopyFormat::new(&rows.options, &table.row_type, CopyDirection::FromClient)?;
        let first_row = rows.data.lines().next().unwrap_or_default();
        fields.truncate(format.read_fields(first_row.as_bytes()).count());
    }
    Ok(fields)
}

impl QueryBinder<'_> {
    /// Adds the input and the assignments of `copy` to `plan`.
    pub(super) fn bind_copy(
        &mut self,
        plan: &mut ModifyPlan,
        target: &BoundTarget,
        copy: &CopyFromSyntax,
    ) -> SqlResult<()> {
        let table = target.named_table();
        let fields = list_copied_fields(table, copy)?;
        let mut columns = Vec::new();
        let mut declared = Vec::new();
        for field in &fields {
            let (name, field_type) = match field {
                TableField::Column(at) => {
                    declared.push(table.row_type.declared[*at].clone());
                    table.row_type.fields[*at].clone()
                }
                TableField::Undeclared(name) => {
                    declared.push(DeclaredType::default());
                    (name.clone(), SqlType::Dynamic)
                }
            };
            columns.push(match (field_type, &copy.origin) {
                // A script writes strings to a schemaless field, and a connection writes JSON.
                (SqlType::Dynamic, CopyOrigin::Script(_)) => (name, SqlType::Text),
                (other, _) => (name, other),
            });
        }
        let row_type = RowType::with_declared(columns, &declared)?;
        let base = self.allocate_slots(fields.len() + 1)?;
        let relation = BoundRelation {
            name: target.relation.name.clone(),
            row_type: row_type.clone(),
            base,
            marker: base + fields.len(),
            table: None,
            view_schema: None,
            is_scalar: false,
        };
        let scope = NameScope::from_relation(relation);
        let values = scope.columns.iter().map(|(_, column)| Some(column.clone())).collect();
        self.scopes.push(scope);
        let conditions = self.bind_condition(copy.filter.as_ref(), "argument of WHERE")?;
        self.scopes.pop();

        let rows = PlanNode::Copy(CopyPlan { origin: copy.origin.clone(), row_type, base });
        plan.input =
            if conditions.is_empty() { rows } else { PlanNode::Filter(Box::new(rows), conditions) };
        assign_rows(plan, &target.translate(fields)?, vec![values], true)
    }
}
