//! Resolves the target of a write.
//!
//! A view without an `INSTEAD OF` trigger must be automatically updatable: a filter and projection
//! of one relation, to which the write is redirected. This repeats until it reaches a table, or a
//! view whose triggers replace the write.

use std::sync::Arc;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::bind::query::find_output;
use crate::bind::query::from::{rename_fields, scan_table};
use crate::bind::query::system_columns::SystemColumn;
use crate::bind::{BoundRelation, NameScope, QueryBinder};
use crate::catalog::view::find_program;
use crate::catalog::{SqlTable, SqlView, TableField};
use crate::plan::*;
use crate::syntax::keywords::RowOperation;
use crate::syntax::tree::*;
use crate::value::{SqlType, SqlValue};

/// An automatically updatable view: `SELECT outputs FROM relation WHERE conditions`.
struct ViewLayer {
    view: Arc<SqlView>,
    conditions: Vec<BoundExpr>,
    /// The columns, followed by the marker of a present row.
    outputs: Vec<BoundExpr>,
    /// The slot of the first output.
    base: usize,
}

/// The relation that a statement names, and the one that it writes.
pub(in crate::bind) struct BoundTarget {
    /// The written table, or the synthetic table of the view whose triggers replace the write.
    pub(in crate::bind) table: Arc<SqlTable>,
    /// The slot of its first column.
    pub(in crate::bind) base: usize,
    pub(in crate::bind) has_instead_trigger: bool,
    /// Reads the rows of `table`.
    source: PlanNode,
    /// The views around `table`, innermost first.
    layers: Vec<ViewLayer>,
    /// All the views that the write passes or reaches.
    views: Vec<ViewUse>,
    /// The named relation, as the statement sees it.
    pub(in crate::bind) relation: BoundRelation,
}

/// The value of a marker slot. An outer join replaces it by null if the row is absent.
pub(in crate::bind) fn build_marker() -> BoundExpr {
    BoundExpr::constant(SqlValue::Bool(true), SqlType::Bool)
}

fn report_read_only(view: &SqlView) -> SqlError {
    let name = &view.definition.name;
    let mut error =
        error!(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "cannot write to view \"{name}\"");
    error.detail = Some("It is not a selection of the rows of one table or view.".to_owned());
    error.hint = Some("Write to its tables, or give it an INSTEAD OF trigger.".to_owned());
    error
}

/// The `SELECT` of a view and its sort keys, unless a clause makes the view read-only.
fn find_plain_select(query: &QuerySyntax) -> Option<(&SelectSyntax, &[OrderSyntax])> {
    match &query.body {
        _ if !query.ctes.is_empty() || query.limit.is_some() || query.offset.is_some() => None,
        QueryBody::Nested(inner) => find_plain_select(inner),
        QueryBody::Select(select) => {
            let is_grouped = !select.group.sets.is_empty() || select.having.is_some();
            (!is_grouped && select.distinct.is_none()).then_some((&**select, &query.order[..]))
        }
        _ => None,
    }
}

impl ViewLayer {
    /// Computes the view's columns from `rows`, without its `WHERE`.
    fn project(&self, rows: PlanNode) -> PlanNode {
        PlanNode::Project(Box::new(rows), self.outputs.clone(), self.base)
    }

    /// Applies the view's `WHERE` to `rows`, and computes its columns.
    fn select(&self, rows: PlanNode) -> PlanNode {
        self.project(PlanNode::Filter(Box::new(rows), self.conditions.clone()))
    }
}

impl BoundTarget {
    pub(in crate::bind) fn is_view(&self) -> bool {
        !self.views.is_empty()
    }

    pub(in crate::bind) fn scope(&self) -> NameScope {
        NameScope::from_relation(self.relation.clone())
    }

    /// The table that has the columns of the named relation.
    pub(in crate::bind) fn named_table(&self) -> &SqlTable {
        self.layers.last().map_or(&self.table, |layer| &layer.view.table)
    }

    /// Reads the rows of the named relation. If they are read for a write, `purpose` is that
    /// operation, whose policies also filter them.
    pub(in crate::bind) fn read_rows(&self, purpose: Option<RowOperation>) -> PlanNode {
        let mut rows = self.source.clone();
        // `ONLY` or a partition can put a filter above the scan.
        let unfiltered = match &mut rows {
            PlanNode::Filter(input, _) => &mut **input,
            other => other,
        };
        if let PlanNode::Scan(scan) = unfiltered {
            scan.purpose = purpose;
        }
        self.layers.iter().fold(rows, |rows, layer| layer.select(rows))
    }

    /// Computes the columns of the named relation from the `written` rows.
    pub(in crate::bind) fn project_written(&self, mut written: PlanNode) -> PlanNode {
        // For a view with triggers, `source` ends by setting the marker. Written rows need it too.
        if let PlanNode::Project(_, present, marker) = &self.source {
            written = PlanNode::Project(Box::new(written), present.clone(), *marker);
        }
        self.layers.iter().fold(written, |rows, layer| layer.project(rows))
    }

    /// The position of the written column that the named relation's column `at` copies.
    fn find_base_column(&self, at: usize) -> Option<usize> {
        let mut slot = self.relation.base + at;
        for layer in self.layers.iter().rev() {
            slot = layer.outputs.get(slot.checked_sub(layer.base)?)?.as_slot()?;
        }
        slot.checked_sub(self.base).filter(|column| *column < self.table.definition.columns.len())
    }

    /// Replaces fields of the named relation by those of the written one.
    pub(in crate::bind) fn translate(&self, fields: Vec<TableField>) -> SqlResult<Vec<TableField>> {
        let Some(ViewLayer { view, .. }) = self.layers.last() else { return Ok(fields) };
        // Two columns of a view can copy the same column, but only one of them can be assigned.
        let mut assigned_through = std::collections::BTreeMap::new();
        let translate = |field: TableField| {
            let TableField::Column(at) = field else { return Ok(field) };
            let (name, _) = &view.row_type.fields[at];
            let Some(column) = self.find_base_column(at) else {
                let view = &view.definition.name;
                bail!(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "cannot write to the computed column \"{name}\" of view \"{view}\""
                );
            };
            if *assigned_through.entry(column).or_insert(at) != at {
                bail!(sqlstate::SYNTAX_ERROR, "multiple assignments to the column of \"{name}\"");
            }
            Ok(TableField::Column(column))
        };
        fields.into_iter().map(translate).collect()
    }

    /// The scope in which `ON CONFLICT` sees the written table. Names in that clause are not
    /// translated, so a view must not give a column of the table another name or meaning.
    pub(in crate::bind) fn build_conflict_scope(&self) -> SqlResult<NameScope> {
        if !self.is_view() {
            return Ok(self.scope());
        }
        if self.has_instead_trigger {
            refuse!("ON CONFLICT on a view with an INSTEAD OF trigger", "Omit it.");
        }
        for (at, (name, _)) in self.relation.row_type.fields.iter().enumerate() {
            if self.find_base_column(at).map(TableField::Column) != self.table.find_field(name).ok()
            {
                refuse!("ON CONFLICT on a view that renames or replaces columns", "Use its table.");
            }
        }
        Ok(NameScope::from_relation(BoundRelation {
            row_type: self.table.row_type.clone(),
            base: self.base,
            marker: self.base + self.table.width(),
            table: Some(self.table.clone()),
            view_schema: None,
            ..self.relation.clone()
        }))
    }
}

impl<'a> QueryBinder<'a> {
    /// Resolves the relation `name`, which `action` writes under the name `alias`.
    pub(in crate::bind) fn bind_target(
        &mut self,
        name: &QualifiedName,
        position: crate::base::SourcePosition,
        alias: &str,
        action: &ModifyAction,
    ) -> SqlResult<BoundTarget> {
        let catalog = self.catalog;
        let table = match (self.find_temporary(name), self.find_view(name)) {
            (_, Some(view)) => return self.bind_view_target(view, alias, action),
            (Some(temporary), None) => temporary,
            (None, None) => catalog.find_table(name, self.path)?,
        };
        let relation = self.allocate_table(table, alias)?;
        self.system_columns.push((relation.marker, SystemColumn::RowKey));
        let rows = scan_table(table, relation.base, None, false);
        Ok(BoundTarget {
            table: table.clone(),
            base: relation.base,
            has_instead_trigger: false,
            source: self.apply_only(rows, name, position),
            layers: Vec::new(),
            views: Vec::new(),
            relation,
        })
    }

    /// Resolves a write to `view`: its `INSTEAD OF` triggers replace the write if it has any, and
    /// otherwise the write goes to the relation that it selects from.
    fn bind_view_target(
        &mut self,
        view: &'a Arc<SqlView>,
        alias: &str,
        action: &ModifyAction,
    ) -> SqlResult<BoundTarget> {
        let triggers = self.catalog.triggers(&view.table);
        let is_replaced = |operation: &RowOperation| {
            triggers.iter().any(|it| it.syntax.is_instead && it.fires_on(*operation))
        };
        let operations = action.list_operations();
        let has_trigger = operations.iter().any(is_replaced);
        if has_trigger && !operations.iter().all(is_replaced) {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "cannot merge into a view that has INSTEAD OF triggers for only some actions"
            );
        }
        let mut target = if has_trigger {
            self.bind_triggered_view(view, alias, action)?
        } else {
            let mut target = self.enter_view(view, |this| this.bind_layer(view, action))?;
            alias.clone_into(&mut target.relation.name);
            self.note_item(&target.relation, &view.row_type);
            target
        };
        target.views.push(ViewUse {
            view: view.clone(),
            is_nested: self.view.depth > 0,
            as_owner: self.reads_as_owner(&view.table),
            write: None,
            writes_as_owner: !has_trigger && !view.definition.is_invoker,
        });
        Ok(target)
    }

    /// Resolves a view with `INSTEAD OF` triggers. Only an `INSERT` does not read its rows.
    fn bind_triggered_view(
        &mut self,
        view: &'a Arc<SqlView>,
        alias: &str,
        action: &ModifyAction,
    ) -> SqlResult<BoundTarget> {
        let (source, mut scope) =
            if matches!(action, ModifyAction::Insert { .. } | ModifyAction::Copy(_)) {
                let base = self.allocate_slots(view.table.width())?;
                self.name_relation(PlanNode::Unit, view.row_type.clone(), base, alias, None)?
            } else {
                let first_use = self.views.len();
                let alias = AliasSyntax { name: alias.to_owned(), columns: Vec::new() };
                let bound = self.bind_view(view, Some(&alias))?;
                // `bind_view` has recorded a read of the view. Undo that, because `SELECT` is
                // required only if the statement turns out to read its columns.
                self.views.remove(first_use);
                bound
            };
        let relation = scope.relations.remove(0);
        Ok(BoundTarget {
            table: view.table.clone(),
            base: relation.base,
            has_instead_trigger: true,
            source,
            layers: Vec::new(),
            views: Vec::new(),
            relation,
        })
    }

    /// Resolves the relation that `view` reads, and puts the view around it.
    fn bind_layer(
        &mut self,
        view: &'a Arc<SqlView>,
        action: &ModifyAction,
    ) -> SqlResult<BoundTarget> {
        let plain = find_plain_select(&find_program(&view.query)?.queries[0].0);
        let (select, order) = plain.ok_or_else(|| report_read_only(view))?;
        let Some(FromSyntax::Table(name, alias, position)) = &select.from else {
            return Err(report_read_only(view));
        };
        let visible_name = alias.as_ref().map_or(&name.name, |it| &it.name);
        let mut target = self.bind_target(name, *position, visible_name, action)?;
        target.relation.row_type = rename_fields(target.relation.row_type.clone(), alias.as_ref())?;
        self.scopes.push(target.scope());
        let conditions = self.bind_condition(select.filter.as_ref(), "argument of WHERE")?;
        // The view is valid, so this fails only for an aggregate, window or set-returning call.
        let columns = self.bind_items(&select.items).map_err(|_| report_read_only(view))?;
        // Nothing keeps a permanent table from changing under a temporary view.
        let mut types = columns.iter().zip(&view.table.field_types);
        if view.table.is_temporary && types.any(|((_, now), then)| now.result.or_text() != *then) {
            refuse!("writing to a view whose column types have changed", "Create the view again.");
        }
        // A write ignores the order, but such a call in `ORDER BY` also makes the view read-only.
        for (key, _) in order {
            if find_output(key, &columns)?.is_none() {
                self.bind_expr(key).map_err(|_| report_read_only(view))?;
            }
        }
        let base = self.allocate_slots(columns.len() + 1)?;
        target.relation = BoundRelation {
            row_type: view.row_type.clone(),
            base,
            marker: base + columns.len(),
            table: None,
            view_schema: Some(view.definition.schema.clone()),
            ..target.relation
        };
        let outputs =
            columns.into_iter().map(|(_, column)| column).chain([build_marker()]).collect();
        target.layers.push(ViewLayer { view: view.clone(), conditions, outputs, base });
        Ok(target)
    }

    /// Builds the test of a written row for `WITH CHECK OPTION`, as an `EXISTS` that passes the row
    /// through the views. A view's `WHERE` applies if that view has the option, or if a view around
    /// it has a cascaded one.
    pub(in crate::bind) fn build_view_check(&mut self, target: &BoundTarget) -> Option<BoundExpr> {
        let outermost_checked =
            target.layers.iter().rposition(|it| it.view.definition.has_check_option)?;
        let cascading = target.layers.iter().rposition(|it| {
            it.view.definition.has_check_option && !it.view.definition.is_check_local
        });
        let mut inner = PlanNode::Unit;
        for (at, layer) in target.layers[..outermost_checked].iter().enumerate() {
            let is_cascaded_to = cascading.is_some_and(|outer| at < outer);
            let is_checked = layer.view.definition.has_check_option || is_cascaded_to;
            inner = if is_checked { layer.select(inner) } else { layer.project(inner) };
        }
        let subquery = BoundSubquery {
            kind: SubqueryKind::Exists,
            plan: PlanNode::Filter(
                Box::new(inner),
                target.layers[outermost_checked].conditions.clone(),
            ),
            output: build_marker(),
            outer_slots: vec![target.base],
            is_volatile: false,
            buffer: self.allocate_buffer(),
            probe: None,
            reuse: SubqueryReuse::Never,
        };
        let kind = ExprKind::Subquery(ByIdentity(Arc::new(subquery)));
        Some(BoundExpr::new(kind, Vec::new(), SqlType::Bool))
    }

    /// Records that the statement needs the privilege for `write`, or `SELECT`, on each view.
    pub(in crate::bind) fn require_view_privileges(
        &mut self,
        target: &BoundTarget,
        write: Option<RowOperation>,
    ) {
        for used in target.views.iter().rev() {
            // Reads need the owner's rights too, because the view's security barrier is omitted.
            self.views.push(ViewUse { view: used.view.clone(), write, ..*used });
        }
    }
}
