//! Binds `FROM` clauses: tables, CTEs, subqueries, functions and joins.
//!
//! A running statement keeps its current row values in one array, whose positions are *slots*. Each
//! item gets consecutive slots for its columns, starting at `base`. It also gets a *marker* slot,
//! which is null only when an outer join found no row for the item.
//!
//! Binding an item yields a plan for its rows, together with the relation names and column names
//! that it brings into scope. Joins stay in their written order until `joins` optimizes them.

use std::sync::Arc;

use super::row_locks::lift_row_locks;
use super::system_columns::SystemColumn;
use crate::base::limits::with_stack;
use crate::base::{FullName, SqlResult, sqlstate};
use crate::bind::definitions::recorder::RecordedSource;
use crate::bind::expr::casts::{assign, unify};
use crate::bind::expr::comparisons::compare;
use crate::bind::expr::read_field;
use crate::bind::{BoundRelation, NameScope, QueryBinder, describe_columns, find_column};
use crate::builtins::{READ_SEQUENCE, build_sequence_row_type};
use crate::catalog::SqlTable;
use crate::plan::*;
use crate::syntax::keywords::RowOperation;
use crate::syntax::program::TRANSITION_TABLES;
use crate::syntax::sql_json::JSON_TABLE;
use crate::syntax::tree::{
    AliasSyntax, CallSyntax, FromSyntax, JoinKind, QualifiedName, SyntaxExpr,
};
use crate::value::{RowType, SqlType, SqlValue};

/// A bound `FROM` item: the plan for its rows, and the names that it brings into scope.
pub(in crate::bind) type BoundFrom = (PlanNode, NameScope);

/// Gives the first fields the names that `alias` lists.
pub(in crate::bind) fn rename_fields(
    row_type: Arc<RowType>,
    alias: Option<&AliasSyntax>,
) -> SqlResult<Arc<RowType>> {
    let Some(alias) = alias.filter(|alias| !alias.columns.is_empty()) else { return Ok(row_type) };
    if alias.columns.len() > row_type.fields.len() {
        bail!(
            sqlstate::INVALID_COLUMN_REFERENCE,
            "\"{}\" has {} columns available but {} columns specified",
            alias.name,
            row_type.fields.len(),
            alias.columns.len()
        );
    }
    let mut fields = row_type.fields.clone();
    for (field, (name, declared)) in fields.iter_mut().zip(&alias.columns) {
        if declared.is_some() {
            bail!(
                sqlstate::SYNTAX_ERROR,
                "a column definition list is only allowed for functions returning \"record\""
            );
        }
        field.0.clone_from(name);
    }
    RowType::with_declared(fields, &row_type.declared)
}

/// An unfiltered scan of `table` into the slots from `base` on. `purpose` is the write for which
/// rows are read, if any. With `as_owner`, they are read with the rights of a view's owner.
pub(in crate::bind) fn scan_table(
    table: &Arc<SqlTable>,
    base: usize,
    purpose: Option<RowOperation>,
    as_owner: bool,
) -> PlanNode {
    PlanNode::Scan(Box::new(ScanPlan {
        table: table.clone(),
        base,
        purpose,
        is_blind_write: false,
        conditions: Vec::new(),
        order: None,
        search: None,
        as_owner,
    }))
}

/// Joins two bound sides without a condition. `is_lateral` means that the right side reads columns
/// of the left side.
pub(in crate::bind) fn join(
    kind: JoinKind,
    left: BoundFrom,
    right: BoundFrom,
    is_lateral: bool,
) -> SqlResult<(JoinPlan, NameScope)> {
    let ((left, mut scope), (right, other)) = (left, right);
    if let Some(repeated) = other
        .relations
        .iter()
        .find(|new| !new.name.is_empty() && scope.relations.iter().any(|it| it.name == new.name))
    {
        bail!(
            sqlstate::DUPLICATE_ALIAS,
            "table name \"{}\" specified more than once",
            repeated.name
        );
    }
    let (mut sides, mut slots) = ([left, right], [scope.list_slots(), other.list_slots()]);
    // A RIGHT JOIN becomes a LEFT JOIN with its sides swapped. Columns keep their written order.
    if kind == JoinKind::Right {
        sides.reverse();
        slots.reverse();
    }
    scope.relations.extend(other.relations);
    scope.hidden_locked.extend(other.hidden_locked);
    scope.lifted_locks.extend(other.lifted_locks);
    scope.columns.extend(other.columns);
    let kind = if kind == JoinKind::Right { JoinKind::Left } else { kind };
    Ok((JoinPlan::new(kind, sides, slots, is_lateral), scope))
}

/// Returns the join condition and the merged column for one name in `USING`.
fn merge_columns(kind: JoinKind, sides: [BoundExpr; 2]) -> SqlResult<(BoundExpr, BoundExpr)> {
    let (mut unified, result) = unify(sides.to_vec(), "JOIN/USING")?;
    let declared = crate::bind::expr::type_names::unify_declared(&unified);
    let [left, right] = sides;
    // An inner join returns the side that needs no conversion. That matters only if equal values
    // can differ, as 5 and 5.0 do.
    let has_one_form = result.is_integer() || result == SqlType::Text;
    let prefers_right = !has_one_form && left.result != result && right.result == result;
    // `=` can choose another type than the merged one: `real = numeric` compares `float8` values.
    let needs_merged_type =
        left.result.is_untyped() || right.result.is_untyped() || result.element().is_some();
    let equality = if needs_merged_type {
        compare("=", unified[0].clone(), unified[1].clone())?
    } else {
        compare("=", left, right)?
    };
    let column = match kind {
        JoinKind::Full => BoundExpr::new(ExprKind::Coalesce, unified, result),
        JoinKind::Right => unified.swap_remove(1),
        JoinKind::Inner if prefers_right => unified.swap_remove(1),
        _ => unified.swap_remove(0),
    };
    Ok((equality, column.declared_as(declared)))
}

impl QueryBinder<'_> {
    /// Allocates one slot for each field of `table`, and the marker slot, which holds the row's
    /// key.
    pub(in crate::bind) fn allocate_table(
        &mut self,
        table: &Arc<SqlTable>,
        name: &str,
    ) -> SqlResult<BoundRelation> {
        let base = self.allocate_slots(table.width() + 1)?;
        self.uses_tables = true;
        // Track the table for column privileges, unless a view reads it with its owner's rights.
        if !self.reads_as_owner(table) && !table.is_system && !table.is_temporary {
            self.field_uses.tables.push((base, table.clone()));
        }
        let relation = BoundRelation {
            name: name.to_owned(),
            row_type: table.row_type.clone(),
            base,
            marker: base + table.width(),
            table: Some(table.clone()),
            view_schema: None,
            is_scalar: false,
        };
        self.note_item(&relation, &table.row_type);
        Ok(relation)
    }

    /// Binds one item. `self.scopes[clause_start..]` holds the earlier items of the same clause,
    /// which only lateral items can see.
    pub(in crate::bind) fn bind_from(
        &mut self,
        from: &FromSyntax,
        clause_start: usize,
    ) -> SqlResult<BoundFrom> {
        with_stack(|| match from {
            FromSyntax::Table(name, alias, position) => {
                let (rows, scope) =
                    self.bind_table(name, alias.as_ref()).map_err(|error| error.at(*position))?;
                self.note_relation(alias.as_ref().map(|alias| alias.columns.len()), *position);
                Ok((self.apply_only(rows, name, *position), scope))
            }
            FromSyntax::Subquery { query, alias, is_lateral } => {
                // Hide the earlier items of the clause, unless the subquery is `LATERAL`.
                let hidden_scopes = self.scopes.split_off(if *is_lateral {
                    self.scopes.len()
                } else {
                    clause_start
                });
                self.next_query_lock =
                    self.find_locking_clause(alias.as_ref().map_or("", |it| &it.name));
                let mut output = self.bind_statement(query, false)?;
                let lifted_locks = lift_row_locks(query, &mut output.plan);
                self.scopes.extend(hidden_scopes);
                let base =
                    output.columns.first().and_then(|(_, column)| column.as_slot()).unwrap_or(0);
                let (plan, scope) = self.name_relation(
                    output.plan,
                    describe_columns(&output.columns)?,
                    base,
                    "",
                    alias.as_ref(),
                )?;
                Ok((plan, NameScope { lifted_locks, ..scope }))
            }
            FromSyntax::Functions { calls, alias, has_ordinality: false }
                if let [call] = &calls[..]
                    && call.name.name == JSON_TABLE
                    && let [SyntaxExpr::Call(table)] = &call.arguments[..] =>
            {
                self.bind_json_table(table, alias.as_ref())
            }
            FromSyntax::Functions { calls, alias, has_ordinality } => {
                self.bind_functions(calls, alias.as_ref(), *has_ordinality)
            }
            FromSyntax::Join { sides, kind, on, using } => {
                self.bind_join(sides, *kind, on.as_ref(), using.as_deref(), clause_start)
            }
            FromSyntax::AliasedJoin(join, alias) => {
                let (plan, scope) = self.bind_from(join, clause_start)?;
                let (plan, mut named) = self.copy_columns(plan, &scope.columns, alias)?;
                let hidden = scope.relations.into_iter().chain(scope.hidden_locked);
                named.hidden_locked =
                    hidden.filter(|it| self.find_locking_clause(&it.name).is_some()).collect();
                named.lifted_locks = scope.lifted_locks;
                Ok((plan, named))
            }
            FromSyntax::AliasedUsing { join, alias, column_count } => {
                let (plan, mut scope) = self.bind_from(join, clause_start)?;
                if scope.relations.iter().any(|relation| relation.name == *alias) {
                    bail!(
                        sqlstate::DUPLICATE_ALIAS,
                        "table name \"{alias}\" specified more than once"
                    );
                }
                let alias = AliasSyntax { name: alias.clone(), columns: Vec::new() };
                let (plan, named) =
                    self.copy_columns(plan, &scope.columns[..*column_count], &alias)?;
                scope.relations.extend(named.relations);
                Ok((plan, scope))
            }
        })
    }

    /// Makes `columns` of a join visible as the relation `alias`.
    fn copy_columns(
        &mut self,
        plan: PlanNode,
        columns: &[(String, BoundExpr)],
        alias: &AliasSyntax,
    ) -> SqlResult<BoundFrom> {
        let mut outputs = Vec::new();
        for (name, column) in columns {
            self.note_implied(column);
            outputs.push((name.clone(), self.record_use(column.clone())?));
        }
        let (output, base) = self.project(plan, outputs, columns.len())?;
        self.name_relation(output.plan, describe_columns(columns)?, base, "", Some(alias))
    }

    /// Makes the rows of `plan`, whose slots start at `base`, visible under `alias` or `name`.
    pub(in crate::bind) fn name_relation(
        &mut self,
        plan: PlanNode,
        row_type: Arc<RowType>,
        base: usize,
        name: &str,
        alias: Option<&AliasSyntax>,
    ) -> SqlResult<BoundFrom> {
        let (marker, name) =
            (self.allocate_slots(1)?, alias.map_or(name, |alias| &alias.name).to_owned());
        // These rows have no key, so fill the marker slot with `true`.
        let plan = PlanNode::Project(
            Box::new(plan),
            vec![BoundExpr::constant(SqlValue::Bool(true), SqlType::Bool)],
            marker,
        );
        let relation = BoundRelation {
            name,
            row_type: rename_fields(row_type.clone(), alias)?,
            base,
            marker,
            table: None,
            view_schema: None,
            is_scalar: false,
        };
        self.note_item(&relation, &row_type);
        Ok((plan, NameScope::from_relation(relation)))
    }

    /// Discards the `rows` of the relation `name` if it is a partitioned table that follows `ONLY`,
    /// because they all belong to its partitions. The scan stays, so that privileges are checked.
    pub(in crate::bind) fn apply_only(
        &self,
        rows: PlanNode,
        name: &QualifiedName,
        position: crate::base::SourcePosition,
    ) -> PlanNode {
        if matches!(&rows, PlanNode::Scan(scan) if scan.table.definition.is_partitioned)
            && self.program.summary.only_relations.contains(&(name.clone(), position))
        {
            let never = BoundExpr::constant(SqlValue::Bool(false), SqlType::Bool);
            return PlanNode::Filter(Box::new(rows), vec![never]);
        }
        rows
    }

    /// Resolves `name` as a CTE, a temporary or transition table, a view or a table, in that order.
    fn bind_table(
        &mut self,
        name: &QualifiedName,
        alias: Option<&AliasSyntax>,
    ) -> SqlResult<BoundFrom> {
        if let Some(visible) =
            self.ctes.iter().rev().find(|cte| name.schema.is_none() && cte.name == name.name)
        {
            let (row_type, buffer, cte) =
                (visible.row_type.clone(), visible.buffer, visible.cte.clone());
            // A query that reads the CTE also depends on the outer columns that the CTE reads.
            self.read_slots.extend(&visible.outer_slots);
            if let Some(cte) = &cte {
                cte.reader_count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            }
            let base = self.allocate_slots(row_type.fields.len())?;
            return self.name_relation(
                PlanNode::Buffered { buffer, cte, base },
                row_type,
                base,
                &name.name,
                alias,
            );
        }
        if let Some(transition) = self.bind_transition_table(name, alias)? {
            return Ok(transition);
        }
        let catalog = self.catalog;
        let temporary = self.find_temporary(name);
        if let Some(view) = self.find_view(name) {
            self.next_query_lock =
                self.find_locking_clause(alias.map_or(&name.name, |it| &it.name));
            return self.bind_view(view, alias);
        }
        let table = match temporary.map_or_else(|| catalog.find_readable_table(name, self.path), Ok)
        {
            Ok(table) => table,
            Err(error) => {
                if let Some(sequence) = self.bind_sequence(name, alias)? {
                    return Ok(sequence);
                }
                self.skip_unresolved(&name.name, error)?;
                return self.bind_unknown_relation(alias.map_or(&name.name, |alias| &alias.name));
            }
        };
        let mut relation =
            self.allocate_table(table, alias.map_or(&name.name, |alias| &alias.name))?;
        relation.row_type = rename_fields(relation.row_type, alias)?;
        if table.is_system {
            self.note_system_catalog();
        } else {
            self.system_columns.push((relation.marker, SystemColumn::RowKey));
        }
        // A locked table is scanned as for an update.
        let is_locked = self.find_locking_clause(&relation.name).is_some();
        let purpose = is_locked.then_some(RowOperation::Update);
        let rows = scan_table(table, relation.base, purpose, self.reads_as_owner(table));
        Ok((rows, NameScope::from_relation(relation)))
    }

    /// Binds `name` if it is a sequence, which has one row.
    fn bind_sequence(
        &mut self,
        name: &QualifiedName,
        alias: Option<&AliasSyntax>,
    ) -> SqlResult<Option<BoundFrom>> {
        // A definition's dependency on a sequence is not tracked, so a rename would break it.
        if self.view.depth > 0 || self.recorder.is_some() {
            return Ok(None);
        }
        let Some(FullName { schema, .. }) = self.catalog.find_readable_sequence(name, self.path)
        else {
            return Ok(None);
        };
        let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
        let call = self.call_built_in(READ_SEQUENCE, vec![text(&schema), text(&name.name)])?;
        self.volatile_calls += 1;
        let row_type = build_sequence_row_type()?;
        let base = self.allocate_slots(row_type.fields.len() + 1)?;
        let ordinal_slot = base + row_type.fields.len();
        let calls =
            vec![SetCall { call, returns_set: false, slots: base..ordinal_slot, is_spread: true }];
        let plan = PlanNode::Expand { input: Box::new(PlanNode::Unit), calls, ordinal_slot };
        self.name_relation(plan, row_type, base, &name.name, alias).map(Some)
    }

    /// Binds `name` if it is a trigger's transition table (`REFERENCING ... TABLE AS name`),
    /// which the plan unnests like an array of rows.
    fn bind_transition_table(
        &mut self,
        name: &QualifiedName,
        alias: Option<&AliasSyntax>,
    ) -> SqlResult<Option<BoundFrom>> {
        let Some(mut call) = self.find_row_array(name) else { return Ok(None) };
        let Some(SqlType::Row(row_type)) = call.result.element().cloned() else { return Ok(None) };
        call.result = SqlType::Row(row_type.clone());
        let base = self.allocate_slots(row_type.fields.len() + 1)?;
        let ordinal_slot = base + row_type.fields.len();
        let calls =
            vec![SetCall { call, returns_set: true, slots: base..ordinal_slot, is_spread: true }];
        let plan = PlanNode::Expand { input: Box::new(PlanNode::Unit), calls, ordinal_slot };
        self.name_relation(plan, row_type, base, &name.name, alias).map(Some)
    }

    /// The expression for the rows of `name`, if that is a transition table.
    pub(in crate::bind) fn find_row_array(&mut self, name: &QualifiedName) -> Option<BoundExpr> {
        if name.schema.is_some() {
            return None;
        }
        let variable = self.program.find_variable(self.variable_scope, None, TRANSITION_TABLES)?;
        read_field(self.bind_variable(variable), &name.name).ok()
    }

    /// Binds function calls in `FROM` as one relation that has the result columns of all calls.
    fn bind_functions(
        &mut self,
        syntax: &[CallSyntax],
        alias: Option<&AliasSyntax>,
        has_ordinality: bool,
    ) -> SqlResult<BoundFrom> {
        let (mut fields, mut calls, mut names) = (Vec::new(), Vec::new(), alias);
        let name = alias
            .map(|alias| &alias.name)
            .or(syntax.first().map(|call| &call.name.name))
            .map_or("", String::as_str);
        let mut declared_types = Vec::new();
        for call in syntax {
            let (mut bound, returns_set) =
                self.resolve_call(call).map_err(|error| error.at(call.position))?;
            // Choose the column name for a scalar result, as PostgreSQL does.
            let column = match &bound.kind {
                ExprKind::BuiltIn(function) if function.combines_rows() => {
                    bail!(sqlstate::GROUPING_ERROR, "aggregate functions are not allowed in FROM")
                }
                ExprKind::BuiltIn(function) if !function.result_name.is_empty() => {
                    function.result_name.to_owned()
                }
                ExprKind::Call(function, _)
                    if let [only] = function.0.outputs[..]
                        && !function.0.syntax.parameters[only].name.is_empty() =>
                {
                    function.0.syntax.parameters[only].name.clone()
                }
                ExprKind::Call(function, _) if function.0.is_procedure_with_outputs() => {
                    "column1".to_owned()
                }
                _ => name.to_owned(),
            };
            // A `record` result takes its columns from the alias, as in `f() AS t(a int)`. That
            // consumes the alias's column list, so it does not rename columns afterwards.
            let unnests_records = call.name.name == "unnest"
                && matches!((&bound.kind, &bound.result), (ExprKind::BuiltIn(_), SqlType::Row(_)))
                && self.catalog.find_type_key(&bound.result).is_none()
                && names.is_some_and(|alias| alias.columns.iter().any(|it| it.1.is_some()));
            if bound.result == SqlType::Record || unnests_records {
                for (_, declared) in names.iter().flat_map(|alias| &alias.columns) {
                    declared.iter().for_each(|declared| self.note_type(declared));
                }
                let written = names.iter().flat_map(|alias| &alias.columns).flat_map(|it| &it.1);
                let written: Vec<_> =
                    written.map(|it| self.catalog.resolve_declared(it, self.path)).collect();
                let declared = names.take().into_iter().flat_map(|alias| &alias.columns);
                let declared = declared.filter_map(|(name, it)| {
                    Some(
                        self.catalog
                            .resolve_type(it.as_ref()?, self.path)
                            .map(|it| (name.clone(), it)),
                    )
                });
                let declared = declared.collect::<SqlResult<Vec<_>>>()?;
                if declared.is_empty() {
                    bail!(
                        sqlstate::SYNTAX_ERROR,
                        "a column definition list is required for functions returning \"record\""
                    );
                }
                bound.result = SqlType::Row(RowType::with_declared(declared, &written)?);
                if unnests_records {
                    let rows = bound.operands.remove(0);
                    bound.operands.push(assign(
                        rows,
                        &bound.result.to_array(),
                        "the argument of unnest",
                    )?);
                }
            }
            let start = fields.len();
            // A row result is spread into one column per field, unless it is a procedure's output.
            let is_one_output = matches!(&bound.kind, ExprKind::Call(function, _)
                if function.0.syntax.options.is_procedure && function.0.outputs.len() == 1);
            let is_spread = bound.result.is_row() && !is_one_output;
            match &bound.result {
                SqlType::Row(row_type) if is_spread => {
                    fields.extend(row_type.fields.iter().cloned());
                    declared_types.extend_from_slice(&row_type.declared);
                }
                scalar => {
                    fields.push((column, scalar.clone()));
                    declared_types.push(bound.declared.clone());
                }
            }
            calls.push(SetCall { is_spread, call: bound, returns_set, slots: start..fields.len() });
        }
        // The extra slot holds the row number for `WITH ORDINALITY`. The calls' slot ranges were
        // relative so far, and are now shifted to `base`.
        let base = self.allocate_slots(fields.len() + 1)?;
        let ordinal_slot = base + fields.len();
        calls
            .iter_mut()
            .for_each(|call| call.slots = base + call.slots.start..base + call.slots.end);
        let is_scalar = matches!(&calls[..], [only] if !only.is_spread) && !has_ordinality;
        let row_type = match &calls[..] {
            [only] if only.is_spread => only.call.result.clone(),
            _ => SqlType::Record,
        };
        fields.extend(has_ordinality.then(|| ("ordinality".to_owned(), SqlType::Int8)));
        let plan = PlanNode::Expand { input: Box::new(PlanNode::Unit), calls, ordinal_slot };
        let columns = RowType::with_declared(fields, &declared_types)?;
        let (plan, mut scope) = self.name_relation(plan, columns, base, name, names)?;
        self.note_item_type(&row_type);
        scope.relations[0].is_scalar = is_scalar;
        Ok((plan, scope))
    }

    /// Binds a join. `using` lists the `USING` columns, and is `None` for a `NATURAL JOIN`.
    fn bind_join(
        &mut self,
        sides: &[FromSyntax; 2],
        kind: JoinKind,
        on: Option<&SyntaxExpr>,
        using: Option<&[String]>,
        clause_start: usize,
    ) -> SqlResult<BoundFrom> {
        let (left_plan, left_scope) = self.bind_from(&sides[0], clause_start)?;
        self.scopes.push(left_scope);
        let (mut right, outer) =
            self.track_outer(|this| this.bind_from(&sides[1], clause_start))?;
        let mut left = (left_plan, self.scopes.pop().unwrap_or_default());
        // The join is lateral if the right side read any slot of the left side.
        let is_lateral = left.1.list_slots().iter().any(|slot| outer.binary_search(slot).is_ok());
        if is_lateral && matches!(kind, JoinKind::Right | JoinKind::Full) {
            bail!(
                sqlstate::INVALID_COLUMN_REFERENCE,
                "the combining JOIN type must be INNER or LEFT for a LATERAL reference"
            );
        }
        let (mut conditions, mut merged) = (Vec::new(), Vec::new());
        let list_common_columns = || {
            let names = left.1.columns.iter().map(|(name, _)| name);
            names.filter(|name| right.1.columns.iter().any(|it| it.0 == **name)).cloned().collect()
        };
        if using.is_none() && self.is_recording(RecordedSource::NewView) {
            // Views are stored as SQL, so a later column would change the join condition.
            refuse!("NATURAL JOIN in a view", "Use USING (columns).");
        }
        let using: Vec<String> = using.map_or_else(list_common_columns, <[String]>::to_vec);
        // Each `USING` column adds an equality, and replaces the two columns by a merged one.
        for name in &using {
            let mut take = |scope: &mut NameScope| {
                let column = find_column(&scope.columns, name)?.cloned();
                scope.columns.retain(|(other, _)| other != name);
                self.record_use(column.ok_or_else(|| {
                    error!(
                        sqlstate::UNDEFINED_COLUMN,
                        "column \"{name}\" specified in USING clause does not exist"
                    )
                })?)
            };
            let pair = [take(&mut left.1)?, take(&mut right.1)?];
            pair.iter().for_each(|side| self.note_implied(side));
            let (equality, column) = merge_columns(kind, pair)?;
            conditions.push(equality);
            merged.push((name.clone(), column));
        }
        let (mut plan, mut scope) = join(kind, left, right, is_lateral)?;
        scope.columns.splice(0..0, merged);
        // `ON` sees the two sides and outer queries, but no other item of this `FROM` clause.
        let hidden_scopes = self.scopes.split_off(clause_start);
        self.scopes.push(scope);
        conditions.extend(self.bind_condition(on, "argument of JOIN/ON")?);
        let scope = self.scopes.pop().unwrap_or_default();
        self.scopes.extend(hidden_scopes);
        plan.conditions = conditions;
        Ok((PlanNode::Join(Box::new(plan)), scope))
    }
}
