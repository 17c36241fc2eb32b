//! Binds views. A view is expanded like a subquery, so conditions and orders reach its scans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::from::BoundFrom;
use super::row_locks::lift_row_locks;
use crate::base::limits::{BARRIER_OPERANDS_MAX, VIEW_DEPTH_MAX, too_complex, with_stack};
use crate::base::{SqlResult, sqlstate};
use crate::bind::{QueryBinder, QueryOutput, describe_columns};
use crate::catalog::view::find_program;
use crate::catalog::{SqlCatalog, SqlTable, SqlView, ViewDefinition};
use crate::plan::*;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tree::AliasSyntax;
use crate::value::{RowType, SqlType};

/// The view whose query is being bound.
#[derive(Clone, Copy, Default)]
pub(in crate::bind) struct ViewContext<'a> {
    /// Zero outside of stored views.
    pub(in crate::bind) depth: usize,
    /// The number of enclosing temporary views. They are not part of `depth`, because nothing has
    /// checked the privileges for their queries, which are therefore bound like subqueries.
    pub(in crate::bind) temporary_depth: usize,
    /// Whether relations are read with the owner's rights. As in PostgreSQL, only the innermost
    /// view decides, so a `security_invoker` view applies policies even inside a definer view.
    as_owner: bool,
    /// The custom role that owns the view.
    owner: Option<&'a str>,
}

/// A table's id and the name of one of its columns.
type ColumnOrigin = (u32, String);

/// The table and column that each slot copies.
type SlotOrigins<'p> = BTreeMap<usize, (&'p SqlTable, &'p str)>;

/// Binds the query of a new view. Returns its columns, and which columns of tables they copy.
pub(crate) fn describe_view(
    catalog: &SqlCatalog,
    program: &ProgramSyntax,
    definition: &ViewDefinition,
) -> SqlResult<(Arc<RowType>, Vec<Option<ColumnOrigin>>)> {
    let mut binder = QueryBinder::new(catalog, None, program, &[]);
    binder.view.depth = 1;
    let output = binder.bind_statement(&program.queries[0].0, false)?;
    let row_type = name_columns(&output, definition)?;
    let mut seen = BTreeSet::new();
    if let Some((name, _)) = row_type.fields.iter().find(|field| !seen.insert(field.0.clone())) {
        bail!(sqlstate::DUPLICATE_COLUMN, "column \"{name}\" specified more than once");
    }
    let mut origins = BTreeMap::new();
    trace_origins(&output.plan, &mut origins);
    let columns = output.columns.iter().map(|(_, column)| {
        let (table, name) = *origins.get(&column.as_slot()?)?;
        Some((table.definition.id, name.to_owned()))
    });
    Ok((row_type, columns.collect()))
}

fn name_columns(output: &QueryOutput, definition: &ViewDefinition) -> SqlResult<Arc<RowType>> {
    let selected = describe_columns(&output.columns)?;
    let mut fields = selected.fields.clone();
    if definition.columns.len() > fields.len() {
        bail!(
            sqlstate::SYNTAX_ERROR,
            "view \"{}\" has more column names than columns",
            definition.name
        );
    }
    for (field, name) in fields.iter_mut().zip(&definition.columns) {
        field.0.clone_from(name);
    }
    RowType::with_declared(fields, &selected.declared)
}

/// Records which slots (positions of row values) hold unchanged columns of tables. The columns of a
/// set operation have no origin, as in PostgREST.
pub(crate) fn trace_origins<'p>(plan: &'p PlanNode, origins: &mut SlotOrigins<'p>) {
    with_stack(|| match plan {
        PlanNode::Scan(scan) => record_table(&scan.table, scan.base, origins),
        PlanNode::Modify(modify) => {
            trace_origins(&modify.input, origins);
            record_table(&modify.table, modify.base, origins);
        }
        PlanNode::Project(input, outputs, base) => {
            trace_origins(input, origins);
            for (output, slot) in outputs.iter().zip(*base..) {
                let find = |expr: &BoundExpr| origins.get(&expr.as_slot()?).copied();
                let origin = match &output.kind {
                    ExprKind::Member(name) => {
                        find(&output.operands[0]).map(|(table, _)| (table, name.as_str()))
                    }
                    _ => find(output),
                };
                origins.extend(origin.map(|origin| (slot, origin)));
            }
        }
        PlanNode::With(ctes, input) => {
            ctes.iter().for_each(|cte| trace_origins(&cte.plan, origins));
            trace_origins(input, origins);
        }
        PlanNode::Buffered { cte, base, .. } => {
            for (source, slot) in cte.iter().flat_map(|cte| &cte.slots).zip(*base..) {
                let origin = origins.get(source).copied();
                origins.extend(origin.map(|origin| (slot, origin)));
            }
        }
        PlanNode::Join(join) => join.sides.iter().for_each(|side| trace_origins(side, origins)),
        PlanNode::Choice(candidates, _) => trace_origins(&candidates[0].plan, origins),
        PlanNode::Sort(sort) => trace_origins(&sort.input, origins),
        PlanNode::Barrier(barrier) => trace_origins(&barrier.input, origins),
        PlanNode::Filter(input, _)
        | PlanNode::Distinct(input, _)
        | PlanNode::Expand { input, .. }
        | PlanNode::Aggregate { input, .. }
        | PlanNode::Window { input, .. }
        | PlanNode::Limit { input, .. } => trace_origins(input, origins),
        PlanNode::Unit
        | PlanNode::Values(..)
        | PlanNode::Copy(_)
        | PlanNode::SetOperation { .. }
        | PlanNode::Merge(_) => {}
    });
}

fn record_table<'p>(table: &'p SqlTable, base: usize, origins: &mut SlotOrigins<'p>) {
    for ((name, _), slot) in table.row_type.fields.iter().zip(base..) {
        origins.insert(slot, (table, name.as_str()));
    }
}

impl<'a> QueryBinder<'a> {
    /// Whether the view that is being bound reads `table` without any check. The view of a custom
    /// role does that only for the role's own relations, and reads others with the caller's rights.
    pub(in crate::bind) fn reads_as_owner(&self, table: &SqlTable) -> bool {
        self.view.as_owner
            && self.view.owner.is_none_or(|role| {
                let owner = self.catalog.logins.find_owner(table);
                owner.is_some_and(|owner| owner.role == role && !owner.is_subject_to_policies)
            })
    }

    /// Calls `bind` with the names and rights of the query of `view`, which must not see the
    /// statement's variables, relations or CTEs.
    pub(in crate::bind) fn enter_view<T>(
        &mut self,
        view: &'a SqlView,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let outer = self.view;
        if outer.depth + outer.temporary_depth >= VIEW_DEPTH_MAX {
            return Err(too_complex("view_depth_max", VIEW_DEPTH_MAX));
        }
        let program = std::mem::replace(&mut self.program, find_program(&view.query)?);
        let variable_scope = self.variable_scope.take();
        let path = self.path.take();
        let scopes = std::mem::take(&mut self.scopes);
        let ctes = std::mem::take(&mut self.ctes);
        let recorder = self.recorder.take();
        let catalog = self.catalog;
        let owner = catalog.logins.find_owner(&view.table).map(|owner| owner.role.as_str());
        self.view = ViewContext { owner, as_owner: !view.definition.is_invoker, ..outer };
        if view.table.is_temporary {
            self.view.temporary_depth += 1;
        } else {
            self.view.depth += 1;
        }
        let result = with_stack(|| bind(self));
        self.view = outer;
        self.program = program;
        self.variable_scope = variable_scope;
        self.path = path;
        self.scopes = scopes;
        self.ctes = ctes;
        self.recorder = recorder;
        // Drop the position, which refers to the view's source and not to the statement.
        result.map_err(|mut error| {
            error.position = None;
            error
        })
    }

    /// Expands a view in `FROM`. Unless it is `security_invoker`, it reads with its owner's rights,
    /// and its plan is wrapped in a security barrier.
    pub(in crate::bind) fn bind_view(
        &mut self,
        view: &'a Arc<SqlView>,
        alias: Option<&AliasSyntax>,
    ) -> SqlResult<BoundFrom> {
        let (outer, definition) = (self.view, &view.definition);
        let as_owner = self.reads_as_owner(&view.table);
        self.views.push(ViewUse {
            view: view.clone(),
            is_nested: outer.depth > 0,
            as_owner,
            write: None,
            writes_as_owner: false,
        });
        let first_slot = self.slot_count;
        let (query, _) = &find_program(&view.query)?.queries[0];
        let output = self.enter_view(view, |this| this.bind_statement(query, false))?;

        let row_type = name_columns(&output, definition)?;
        let base = output.columns.first().and_then(|(_, column)| column.as_slot()).unwrap_or(0);
        let mut plan = output.plan;
        let lifted_locks = lift_row_locks(query, &mut plan);
        if !definition.is_invoker {
            // Reserve slots for the precomputed operands of conditions that are pushed down later.
            let operand_base = self.allocate_slots(BARRIER_OPERANDS_MAX)?;
            plan = PlanNode::Barrier(Box::new(BarrierPlan {
                input: plan,
                name: definition.name.clone(),
                slots: first_slot..operand_base,
                operands: Vec::new(),
            }));
        }
        let (plan, mut scope) =
            self.name_relation(plan, row_type, base, &definition.name, alias)?;
        self.note_item_type(&SqlType::Row(view.row_type.clone()));
        scope.relations[0].view_schema = Some(definition.schema.clone());
        scope.lifted_locks = lifted_locks;
        Ok((plan, scope))
    }
}
