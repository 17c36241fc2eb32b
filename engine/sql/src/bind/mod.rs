//! Binding: resolves the names and types of a syntax tree and turns it into a plan.
//!
//! [`bind_query`] is the entry point. This file has the binder's state and name resolution, and the
//! submodules bind each kind of clause. The plan first mirrors the statement as written, and
//! `optimize` then rewrites it.
//!
//! A running statement keeps its current row values in one array, whose positions are *slots*. The
//! rows of CTEs and subqueries are kept in numbered *buffers*. The binder allocates both.

mod analysis;
mod definitions;
pub(crate) mod expr;
mod literals;
mod parameters;
mod query;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use analysis::inspection::{CallerFilter, PlanFacts, ScanFacts};
pub use definitions::ExpressionContext;
pub(crate) use literals::infer_literal_types;
pub(crate) use parameters::infer_parameter_types;
pub(crate) use query::view::{describe_view, trace_origins};

use crate::base::limits::{PLAN_NODES_MAX, too_complex};
use crate::base::{SqlResult, sqlstate};
use crate::catalog::{SearchPath, SqlCatalog, SqlTable, SqlView};
use crate::optimize::{SlotAllocator, optimize, optimize_subquery};
use crate::plan::ProgramCache;
use crate::plan::*;
use crate::syntax::program::{NameConflict, ProgramSyntax, QueryId};
use crate::syntax::tree::{QualifiedName, QueryBody, QuerySyntax};
use crate::value::{RowType, SqlType, SqlValue, UNDECLARED_FIELDS};

/// An item of `FROM`.
#[derive(Clone)]
struct BoundRelation {
    name: String,
    row_type: Arc<RowType>,
    /// The slot of its first column.
    base: usize,
    /// A slot that is null only when an outer join found no row.
    marker: usize,
    table: Option<Arc<SqlTable>>,
    /// The schema, if it is a view.
    view_schema: Option<String>,
    /// Whether the relation's name refers to its only column instead of a row, as for a function
    /// that returns a scalar.
    is_scalar: bool,
}

/// The names that one `FROM` clause provides.
#[derive(Clone, Default)]
struct NameScope {
    relations: Vec<BoundRelation>,
    /// The relations to lock whose names the alias of a join hides.
    hidden_locked: Vec<BoundRelation>,
    /// The locks and probes for the tables of its views and subqueries.
    lifted_locks: Vec<BoundExpr>,
    /// What unqualified names and `*` refer to.
    columns: Vec<(String, BoundExpr)>,
}

struct VisibleCte {
    name: String,
    row_type: Arc<RowType>,
    buffer: usize,
    /// The CTE's plan. It is `None` while the CTE's own recursive term is being bound.
    cte: Option<Arc<BoundCte>>,
    /// The slots of enclosing queries that the CTE reads.
    outer_slots: Vec<usize>,
}

/// The calls that one `SELECT` computes before its projection. `None` forbids that kind of call.
#[derive(Default)]
struct PendingCalls {
    aggregates: Option<Vec<AggregateCall>>,
    windows: Option<Vec<AggregateCall>>,
    sets: Option<Vec<SetCall>>,
    /// Allowed wherever aggregates are.
    groupings: Vec<query::grouping::GroupingCall>,
    /// The first slot of this query. Lower slots belong to enclosing queries.
    first_slot: usize,
}

/// A bound query: its plan, and the name and slot of each column.
struct QueryOutput {
    plan: PlanNode,
    columns: Vec<(String, BoundExpr)>,
}

/// The state of binding one statement.
struct QueryBinder<'a> {
    catalog: &'a SqlCatalog,
    path: SearchPath<'a>,
    program: &'a ProgramSyntax,
    /// The innermost variable of `program` that the statement can see.
    variable_scope: Option<usize>,
    variable_types: &'a [SqlType],
    temporary_tables: &'a [Arc<SqlTable>],
    /// The variables that were read, with their types. The plan is valid only for those types.
    assumptions: BTreeMap<usize, SqlType>,
    /// While types are inferred, the first conversion of each untyped parameter that is used.
    inferred_parameters: Vec<Option<Arc<std::sync::OnceLock<SqlType>>>>,
    /// The untyped parameters that are compared with a `name` or a `"char"`, by variable.
    inferred_strings: BTreeMap<usize, crate::value::StringType>,
    /// The enclosing `FROM` clauses, innermost last.
    scopes: Vec<NameScope>,
    ctes: Vec<VisibleCte>,
    pending: PendingCalls,
    /// Every slot that a name resolved to, which shows what a subquery is correlated with.
    read_slots: Vec<usize>,
    /// The IDs of the tables that the statement writes, as far as it is bound.
    written_tables: Vec<u32>,
    /// Whether one of the statement's CTEs writes.
    has_writing_cte: bool,
    /// Whether the statement has an `ON CONFLICT` clause.
    has_upsert: bool,
    field_uses: analysis::field_uses::FieldUses,
    /// The [`BoundRelation::marker`] slots that system columns can read, and what each one holds.
    system_columns: Vec<(usize, query::system_columns::SystemColumn)>,
    /// The number of function calls and writes that can change a table while a scan is open.
    writing_calls: usize,
    /// How many calls of volatile functions have been bound so far.
    volatile_calls: usize,
    /// Those of the called functions that are volatile and user-defined.
    volatile_functions: Vec<Arc<crate::catalog::SqlFunction>>,
    /// The slot of `merge_action()`, while the `RETURNING` list of `MERGE` is bound.
    merge_action_slot: Option<usize>,
    /// The locking clauses of the innermost query.
    locks: Vec<crate::syntax::locking::LockingClause>,
    /// The locking clause that covers the view or subquery that is bound next.
    next_query_lock: Option<crate::syntax::locking::LockingClause>,
    locks_rows: bool,
    uses_tables: bool,
    has_effects: bool,
    needs_declared_types: bool,
    /// What `anyelement` stands for in the function whose body is bound.
    declared_element: crate::value::DeclaredType,
    /// The collation of the arguments of the function whose body is bound.
    call_collation: Option<crate::value::TextOrder>,
    /// The slot that holds the row of the latest `SET (a, b) = row`.
    assigned_row: Option<BoundExpr>,
    slot_count: usize,
    buffer_count: usize,
    node_count: usize,
    /// The limit of `node_count`, which the rows of `INSERT ... VALUES` raise.
    nodes_max: usize,
    view: query::view::ViewContext<'a>,
    views: Vec<ViewUse>,
    /// The schemas that qualify calls and need `USAGE`. Calls in views need none.
    called_schemas: Vec<String>,
    /// Set while a definition is bound only for its names.
    recorder: Option<Box<definitions::recorder::NameRecorder>>,
    /// Set while a source is bound for [`crate::plan::logical`], which keeps it as it is written.
    logical_rules: Option<crate::plan::logical::TypeRules>,
}

/// Binds a query of `program`, whose variables currently have `variable_types`. Also returns the
/// number of nodes, as a measure of the work.
pub(crate) fn bind_query(
    catalog: &SqlCatalog,
    path: SearchPath<'_>,
    program: &ProgramSyntax,
    id: QueryId,
    variable_types: &[SqlType],
    temporary_tables: &[Arc<SqlTable>],
) -> (SqlResult<BoundQuery>, usize) {
    bind_with(QueryBinder::new(catalog, path, program, variable_types), id, temporary_tables)
}

/// Like [`bind_query`], for a running program.
pub(crate) fn bind_in_context(
    catalog: &SqlCatalog,
    path: SearchPath<'_>,
    program: &ProgramSyntax,
    cache: &ProgramCache,
    variable_types: &[SqlType],
    id: QueryId,
    temporary_tables: &[Arc<SqlTable>],
) -> (SqlResult<BoundQuery>, usize) {
    let mut binder = QueryBinder::new(catalog, path, program, variable_types);
    binder.declared_element.clone_from(&cache.declared_element);
    binder.call_collation = cache.collation;
    bind_with(binder, id, temporary_tables)
}

fn bind_with<'a>(
    mut binder: QueryBinder<'a>,
    id: QueryId,
    temporary_tables: &'a [Arc<SqlTable>],
) -> (SqlResult<BoundQuery>, usize) {
    let program = binder.program;
    let (syntax, variable_scope) = &program.queries[id];
    binder.variable_scope = *variable_scope;
    binder.temporary_tables = temporary_tables;
    (bind_and_optimize(&mut binder, syntax), binder.node_count + 1)
}

/// Binds and optimizes a top-level statement.
fn bind_and_optimize(binder: &mut QueryBinder<'_>, syntax: &QuerySyntax) -> SqlResult<BoundQuery> {
    let QueryOutput { plan, columns } = binder.bind_statement(syntax, true)?;
    let row_type = describe_columns(&columns)?;
    let (plan, outputs) = match optimize(plan, Vec::new()) {
        // Without `FROM`, evaluate the outputs directly instead of storing them in slots.
        PlanNode::Project(input, outputs, _) if matches!(*input, PlanNode::Unit) => {
            (*input, outputs)
        }
        plan => (plan, columns.into_iter().map(|(_, column)| column).collect()),
    };
    let checks_calls = !binder.program.is_resolved_early;
    Ok(BoundQuery {
        required_calls: if checks_calls {
            analysis::required_calls::list_required_calls(&plan, &outputs)
        } else {
            Vec::new()
        },
        called_schemas: if checks_calls {
            std::mem::take(&mut binder.called_schemas)
        } else {
            Vec::new()
        },
        used_slots: crate::plan::walk::find_used_slots(&plan, &outputs, binder.slot_count),
        plan,
        outputs,
        row_type,
        returns_rows: match &syntax.body {
            QueryBody::Modify(modify) => modify.returning.is_some(),
            _ => true,
        },
        is_write: !binder.written_tables.is_empty(),
        written_tables: binder.written_tables.clone(),
        tracks_written_rows: binder.has_upsert && binder.has_writing_cte,
        writes_while_reading: binder.writing_calls > 0,
        locks_rows: binder.locks_rows,
        uses_tables: binder.uses_tables || !binder.written_tables.is_empty(),
        has_effects: binder.has_effects,
        needs_declared_types: binder.needs_declared_types,
        is_volatile: binder.volatile_calls > 0,
        slot_count: binder.slot_count,
        buffer_count: binder.buffer_count,
        assumptions: std::mem::take(&mut binder.assumptions).into_iter().collect(),
        views: std::mem::take(&mut binder.views),
        field_uses: std::mem::take(&mut binder.field_uses.uses),
    })
}

fn describe_columns(columns: &[(String, BoundExpr)]) -> SqlResult<Arc<RowType>> {
    let declared: Vec<_> = columns.iter().map(|(_, column)| column.declared.clone()).collect();
    let fields = columns.iter().map(|(name, column)| (name.clone(), column.result.or_text()));
    RowType::with_declared(fields.collect(), &declared)
}

fn read_member(object: BoundExpr, name: &str) -> BoundExpr {
    BoundExpr::new(ExprKind::Member(name.to_owned()), vec![object], SqlType::Dynamic)
}

/// Reads `name` from `rest`, the object that holds a schemaless row's undeclared fields. System
/// fields are rejected: rows lack them, so they would silently read as `NULL`.
fn read_undeclared(rest: BoundExpr, name: &str) -> SqlResult<BoundExpr> {
    if name.starts_with('_') {
        let mut error = error!(sqlstate::UNDEFINED_COLUMN, "column \"{name}\" does not exist");
        error.hint = Some("System fields are not columns. Store the value in a field.".to_owned());
        return Err(error);
    }
    Ok(read_member(rest, name))
}

/// Finds the column `name`, and fails if several columns have that name.
fn find_column<'c>(
    columns: &'c [(String, BoundExpr)],
    name: &str,
) -> SqlResult<Option<&'c BoundExpr>> {
    let mut matching = columns.iter().filter(|(column, _)| column == name);
    match (matching.next(), matching.next()) {
        (Some(_), Some(_)) => {
            bail!(sqlstate::AMBIGUOUS_COLUMN, "column reference \"{name}\" is ambiguous")
        }
        (first, _) => Ok(first.map(|(_, column)| column)),
    }
}

impl BoundRelation {
    /// The text of a definition in the system catalog is printed only where the query uses it.
    fn read_column(&self, slot: usize, result: &SqlType) -> BoundExpr {
        let scanned = BoundExpr::slot(slot, result.clone());
        if let Some(table) = &self.table
            && table.printed_columns.contains(&(slot - self.base))
            && let Some(print) = crate::builtins::system::find_print_function()
        {
            return BoundExpr::new(ExprKind::BuiltIn(print), vec![scanned], result.clone());
        }
        scanned
    }

    fn list_columns(&self) -> Vec<(String, BoundExpr)> {
        let fields = self.row_type.fields.iter().zip(&self.row_type.declared).zip(self.base..);
        fields
            .map(|(((name, result), declared), slot)| {
                (name.clone(), self.read_column(slot, result).declared_as(declared.clone()))
            })
            .collect()
    }

    /// The expression for the relation's whole row, which is null if an outer join found no row.
    fn build_row(&self) -> BoundExpr {
        if self.is_scalar {
            return self.list_columns().remove(0).1;
        }
        // The column list of an alias does not change the row type of a table.
        let row_type = self.table.as_ref().map_or(&self.row_type, |table| &table.row_type);
        let result = SqlType::Row(row_type.clone());
        let fields = self.list_columns().into_iter().map(|(_, column)| column).collect();
        self.null_if_missing(BoundExpr::new(ExprKind::Row(row_type.clone()), fields, result))
    }

    /// Returns `value`, or null where an outer join has found no row of this relation.
    fn null_if_missing(&self, value: BoundExpr) -> BoundExpr {
        let result = value.result.clone();
        let null = BoundExpr::constant(SqlValue::Null, result.clone());
        let is_same = ExprKind::Compare(ValueComparison {
            nulls: NullHandling::Comparable,
            ..ValueComparison::EQUAL
        });
        let is_missing = BoundExpr::new(
            is_same,
            vec![BoundExpr::slot(self.marker, SqlType::Text), null.clone()],
            SqlType::Bool,
        );
        BoundExpr::new(ExprKind::Case, vec![is_missing, null, value], result)
    }
}

impl NameScope {
    fn from_relation(relation: BoundRelation) -> Self {
        Self { columns: relation.list_columns(), relations: vec![relation], ..Self::default() }
    }

    fn list_slots(&self) -> Vec<usize> {
        let list =
            |it: &BoundRelation| (it.base..it.base + it.row_type.fields.len()).chain([it.marker]);
        let relations = self.relations.iter().chain(&self.hidden_locked);
        relations.flat_map(list).chain(self.list_lifted_keys()).collect()
    }
}

impl<'a> QueryBinder<'a> {
    fn new(
        catalog: &'a SqlCatalog,
        path: SearchPath<'a>,
        program: &'a ProgramSyntax,
        variable_types: &'a [SqlType],
    ) -> Self {
        Self {
            catalog,
            path,
            program,
            variable_scope: None,
            variable_types,
            temporary_tables: &[],
            assumptions: BTreeMap::new(),
            inferred_parameters: Vec::new(),
            inferred_strings: BTreeMap::new(),
            scopes: Vec::new(),
            ctes: Vec::new(),
            pending: PendingCalls::default(),
            read_slots: Vec::new(),
            written_tables: Vec::new(),
            has_writing_cte: false,
            has_upsert: false,
            field_uses: analysis::field_uses::FieldUses::default(),
            system_columns: Vec::new(),
            writing_calls: 0,
            volatile_calls: 0,
            volatile_functions: Vec::new(),
            merge_action_slot: None,
            locks: Vec::new(),
            next_query_lock: None,
            locks_rows: false,
            uses_tables: false,
            has_effects: false,
            needs_declared_types: false,
            declared_element: crate::value::DeclaredType::default(),
            call_collation: None,
            assigned_row: None,
            slot_count: 0,
            buffer_count: 0,
            node_count: 0,
            nodes_max: PLAN_NODES_MAX,
            view: query::view::ViewContext::default(),
            views: Vec::new(),
            called_schemas: Vec::new(),
            recorder: None,
            logical_rules: None,
        }
    }

    /// The temporary table or view `name`. A stored view never reads one, and a temporary view
    /// names their schema.
    fn find_temporary(&self, name: &QualifiedName) -> Option<&'a Arc<SqlTable>> {
        if self.view.depth > 0 || (self.view.temporary_depth > 0 && name.schema.is_none()) {
            return None;
        }
        self.catalog.find_temporary(self.temporary_tables, name, self.path)
    }

    /// The temporary or stored view `name`, unless a table hides it.
    fn find_view(&self, name: &QualifiedName) -> Option<&'a Arc<SqlView>> {
        match self.find_temporary(name) {
            Some(temporary) => temporary.view.as_ref(),
            None => self.catalog.find_view(name, self.path),
        }
    }

    fn is_written(&self, table: &SqlTable) -> bool {
        self.written_tables.contains(&table.definition.id)
    }

    /// Whether `table` can change between the start of the statement and a write to it.
    fn can_change_earlier(&self, table: &SqlTable) -> bool {
        let mut triggers = self.catalog.triggers(table).iter().map(|it| &it.syntax);
        self.has_writing_cte || triggers.any(|it| it.is_before && !it.firing.is_per_row)
    }

    fn count_nodes(&mut self, count: usize) -> SqlResult<()> {
        self.node_count += count;
        if self.node_count > self.nodes_max {
            Err(too_complex("plan_nodes_max", PLAN_NODES_MAX))
        } else {
            Ok(())
        }
    }

    fn allocate_slots(&mut self, count: usize) -> SqlResult<usize> {
        self.count_nodes(count)?;
        self.slot_count += count;
        Ok(self.slot_count - count)
    }

    fn allocate_buffer(&mut self) -> usize {
        self.buffer_count += 1;
        self.buffer_count - 1
    }

    /// Returns the expression for the value of a subquery.
    fn finish_subquery(
        &mut self,
        subquery: BoundSubquery,
        result: SqlType,
    ) -> SqlResult<BoundExpr> {
        if self.logical_rules.is_some() {
            let kind = ExprKind::Subquery(ByIdentity(Arc::new(subquery)));
            return Ok(BoundExpr::new(kind, Vec::new(), result));
        }
        optimize_subquery(subquery, result, self)
    }

    /// Runs `bind`, and also returns the outer slots that it read: those allocated before the call.
    fn track_outer<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<(T, Vec<usize>)> {
        let (first_read, first_slot) = (self.read_slots.len(), self.slot_count);
        let result = bind(self)?;
        let mut outer: Vec<_> =
            self.read_slots.drain(first_read..).filter(|slot| *slot < first_slot).collect();
        outer.sort_unstable();
        outer.dedup();
        self.read_slots.extend(&outer);
        Ok((result, outer))
    }

    /// Records that a name resolved to `expr`, for correlation, column privileges and the plan size
    /// limit. Returns `expr`.
    fn record_use(&mut self, expr: BoundExpr) -> SqlResult<BoundExpr> {
        let mut count = 0;
        expr.any(&mut |kind| {
            count += 1;
            self.read_slots.extend(if let ExprKind::Slot(slot) = kind {
                Some(*slot)
            } else {
                None
            });
            false
        });
        self.record_reads(&expr);
        self.count_nodes(count).map(|()| expr)
    }

    fn bind_variable(&mut self, variable_index: usize) -> BoundExpr {
        let result = self.variable_types[variable_index].clone();
        self.assumptions.insert(variable_index, result.clone());
        BoundExpr::new(ExprKind::Variable(variable_index), Vec::new(), result)
            .declared_as(self.find_variable_type(variable_index))
    }

    /// Resolves `path` to a column or a whole row of the enclosing `FROM` clauses, innermost first.
    fn find_in_scopes(&self, path: &[String]) -> SqlResult<Option<BoundExpr>> {
        let find_relation = |name: &str| {
            self.scopes.iter().rev().flat_map(|it| &it.relations).find(|it| it.name == name)
        };
        match path {
            [name] => {
                for scope in self.scopes.iter().rev() {
                    if let Some(column) = find_column(&scope.columns, name)? {
                        return Ok(Some(column.clone()));
                    }
                }
                Ok(find_relation(name).map(BoundRelation::build_row))
            }
            [schema @ .., table, name] => {
                let is_in_schema = |it: &&BoundRelation| match schema {
                    [] => true,
                    [schema] => {
                        it.table.as_ref().is_some_and(|table| table.definition.schema == *schema)
                            || it.view_schema.as_ref() == Some(schema)
                    }
                    _ => false,
                };
                let Some(relation) = find_relation(table).filter(is_in_schema) else {
                    return Ok(None);
                };
                let columns = relation.list_columns();
                Ok(match find_column(&columns, name)? {
                    Some(column) => Some(column.clone()),
                    None => find_column(&columns, UNDECLARED_FIELDS)?
                        .map(|rest| read_undeclared(rest.clone(), name))
                        .transpose()?,
                })
            }
            [] => Ok(None),
        }
    }

    /// Resolves a dotted name to a column, a variable, a system column or an undeclared field.
    fn bind_name(&mut self, path: &[String]) -> SqlResult<BoundExpr> {
        let (variable, name) =
            (self.program.resolve_path(self.variable_scope, path), path.join("."));
        let conflict = self.program.name_conflict;
        if (variable.is_none() || conflict != NameConflict::UseVariable)
            && let Some(column) = self.find_in_scopes(path)?
        {
            // As in PostgreSQL, the field of a variable must exist even if a column is meant.
            if let (NameConflict::Error, Some((variable_index, [field]))) = (conflict, variable)
                && self.variable_types[variable_index].is_row()
            {
                expr::read_field(self.bind_variable(variable_index), field)?;
            }
            // `a.b` cannot mean a variable `a` that has no fields.
            let is_possible = |(variable_index, fields): (usize, &[String])| {
                fields.is_empty() || self.variable_types[variable_index].is_row()
            };
            if conflict == NameConflict::Error && variable.is_some_and(is_possible) {
                bail!(
                    sqlstate::AMBIGUOUS_COLUMN,
                    "column reference \"{name}\" is ambiguous: it is also a variable"
                );
            }
            return self.record_use(column);
        }
        if let Some((variable_index, fields)) = variable {
            let variable = self.bind_variable(variable_index);
            return fields.iter().try_fold(variable, |row, field| expr::read_field(row, field));
        }
        if let Some(column) = self.bind_system_column(path)? {
            return Ok(column);
        }
        match path {
            [_] => self.bind_undeclared(&name),
            [.., table, _]
                if !self.scopes.iter().flat_map(|it| &it.relations).any(|it| it.name == *table) =>
            {
                bail!(sqlstate::UNDEFINED_TABLE, "missing FROM-clause entry for table \"{table}\"")
            }
            _ => bail!(sqlstate::UNDEFINED_COLUMN, "column {name} does not exist"),
        }
    }

    /// Resolves an otherwise unknown name as a field of the innermost schemaless collection.
    fn bind_undeclared(&mut self, name: &str) -> SqlResult<BoundExpr> {
        for scope in self.scopes.iter().rev() {
            let ambiguous = |_| {
                error!(
                    sqlstate::AMBIGUOUS_COLUMN,
                    "field \"{name}\" could be in several schemaless collections; qualify it"
                )
            };
            if let Some(rest) = find_column(&scope.columns, UNDECLARED_FIELDS).map_err(ambiguous)? {
                return self.record_use(read_undeclared(rest.clone(), name)?);
            }
        }
        match self.program.find_variable(self.variable_scope, None, UNDECLARED_FIELDS) {
            Some(slot) => read_undeclared(self.bind_variable(slot), name),
            None if name == "current_schema" => self.call_built_in(name, Vec::new()),
            None => bail!(sqlstate::UNDEFINED_COLUMN, "column \"{name}\" does not exist"),
        }
    }
}

impl SlotAllocator for QueryBinder<'_> {
    fn add_slots(&mut self, count: usize) -> SqlResult<usize> {
        self.allocate_slots(count)
    }

    fn add_buffer(&mut self) -> usize {
        self.allocate_buffer()
    }
}
