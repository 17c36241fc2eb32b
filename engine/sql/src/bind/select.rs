//! Binds one `SELECT`.
//!
//! It becomes a chain of plan nodes in SQL's evaluation order: `FROM`, `WHERE`, aggregation,
//! `HAVING`, windows, set-returning calls, projection, sort and `DISTINCT`.
//!
//! The projection computes a list of `outputs` into slots (see `plan`). The first `visible` ones
//! are the select list. Sort and `DISTINCT ON` keys that are not in it follow as hidden columns.

use super::query::{NamedExprs, find_output, name_slots, sort_rows};
use super::{NameScope, QueryBinder, QueryOutput};
use crate::limits::with_stack;
use crate::names::{NamePin, NameTarget};
use crate::plan::*;
use crate::syntax::tree::*;
use crate::{IndexKind, SqlResult, SqlType, TableField};

/// The name that PostgreSQL gives to an output column.
fn derive_column_name(expr: &SyntaxExpr) -> Option<String> {
    match expr {
        SyntaxExpr::Name(path, _) => path.last().cloned(),
        SyntaxExpr::Field(_, name, _) => Some(name.clone()),
        SyntaxExpr::Call(call) => Some(call.name.name.clone()),
        SyntaxExpr::Cast(operand, _) => derive_column_name(operand),
        SyntaxExpr::Operator(symbol, operands, _) if symbol.starts_with('[') => {
            derive_column_name(&operands[0])
        }
        SyntaxExpr::Case { .. } => Some("case".to_owned()),
        SyntaxExpr::Array(_) | SyntaxExpr::Subquery(SubqueryKind::Array, _) => {
            Some("array".to_owned())
        }
        SyntaxExpr::Subquery(SubqueryKind::Exists, _) => Some("exists".to_owned()),
        SyntaxExpr::Subquery(_, query) => match &query.body {
            QueryBody::Select(select)
                if let [SelectItem::Expr(only, alias)] = &select.items[..] =>
            {
                alias.clone().or_else(|| derive_column_name(only))
            }
            _ => None,
        },
        _ => None,
    }
}

/// Fails if a key of `GROUP BY` is volatile, or uses a call that is computed after grouping.
fn check_group_keys(
    keys: &[BoundExpr],
    aggregates: &[AggregateCall],
    windows: &[AggregateCall],
    sets: &[SetCall],
) -> SqlResult<()> {
    let is_computed = |slot: usize| aggregates.iter().chain(windows).any(|it| it.slot == slot);
    if keys.iter().any(|key| key.reads(is_computed)) {
        bail!("42803", "aggregate and window functions are not allowed in GROUP BY");
    }
    if keys.iter().any(|key| {
        key.any(&mut |kind| matches!(kind, ExprKind::BuiltIn(it) if it.is_volatile))
            || key.reads(|slot| sets.iter().any(|it| it.slots.contains(&slot)))
    }) {
        refuse!("a volatile or set-returning function in GROUP BY", "Compute it in a subquery.");
    }
    Ok(())
}

/// Fails if `expr` reads one of the `ungrouped` slots outside the expressions in `keys`.
fn check_grouping(expr: &BoundExpr, keys: &[BoundExpr], ungrouped: &[usize]) -> SqlResult<()> {
    if keys.contains(expr) {
        return Ok(());
    }
    if expr.operands.is_empty() && expr.reads(|slot| ungrouped.contains(&slot)) {
        bail!("42803", "a column must appear in GROUP BY or be used in an aggregate function");
    }
    with_stack(|| {
        expr.operands.iter().try_for_each(|operand| check_grouping(operand, keys, ungrouped))
    })
}

/// The slots of `scope` that `exprs` read.
fn list_read_slots(scope: &NameScope, exprs: &[&BoundExpr]) -> Vec<usize> {
    let mut needed = std::collections::BTreeSet::new();
    for expr in exprs {
        expr.reads(|slot| {
            needed.insert(slot);
            false
        });
    }
    scope.list_slots().into_iter().filter(|slot| needed.contains(slot)).collect()
}

/// The slots of `scope` that can differ within a group. Grouping by a table's primary key fixes all
/// of its columns.
fn list_ungrouped(scope: &NameScope, keys: &[BoundExpr]) -> Vec<usize> {
    let is_key = |slot: usize| keys.iter().any(|key| key.as_slot() == Some(slot));
    let mut varying = scope.clone();
    varying.relations.retain(|relation| {
        let indexes = relation.table.iter().flat_map(|table| &table.definition.indexes);
        let is_grouped = |field: &TableField| match field {
            TableField::Column(at) => is_key(relation.base + at),
            TableField::Undeclared(_) => false,
        };
        !indexes
            .filter(|index| index.kind == IndexKind::Primary)
            .any(|index| index.fields.iter().all(is_grouped))
    });
    varying.list_slots().into_iter().filter(|slot| !is_key(*slot)).collect()
}

impl QueryBinder<'_> {
    pub(super) fn bind_select(
        &mut self,
        select: &SelectSyntax,
        order: &[OrderSyntax],
    ) -> SqlResult<QueryOutput> {
        let (mut plan, scope) = match &select.from {
            Some(from) => self.bind_from(from, self.scopes.len())?,
            None => (PlanNode::Unit, NameScope::default()),
        };
        self.scopes.push(scope);
        plan = PlanNode::Filter(
            Box::new(plan),
            self.bind_condition(select.filter.as_ref(), "argument of WHERE")?,
        );
        // `Some` allows a kind of call in the clauses that are bound next, and collects the calls.
        self.pending.aggregates = Some(Vec::new());
        let having = self.bind_condition(select.having.as_ref(), "argument of HAVING")?;
        (self.pending.windows, self.pending.sets) = (Some(Vec::new()), Some(Vec::new()));
        let mut outputs = self.bind_items(&select.items)?;
        let visible = outputs.len();
        let sort_keys = order.iter().map(|(key, direction)| {
            Ok((self.bind_sort_key(key, &mut outputs, visible)?, *direction))
        });
        let sort_keys = sort_keys.collect::<SqlResult<Vec<_>>>()?;
        let distinct = self.bind_distinct(select, &mut outputs, visible, &sort_keys)?;
        let aggregates = self.pending.aggregates.take().unwrap_or_default();
        let (windows, sets) = (
            self.pending.windows.take().unwrap_or_default(),
            self.pending.sets.take().unwrap_or_default(),
        );
        let keys = select
            .group
            .iter()
            .map(|key| self.bind_group_key(key, &outputs[..visible]))
            .collect::<SqlResult<Vec<_>>>()?;
        let scope = self.scopes.pop().unwrap_or_default();

        // Aggregation and windows buffer rows, and must carry along the input columns that later
        // expressions read.
        let window_inputs =
            windows.iter().flat_map(|it| it.arguments.iter().chain(&it.filter).chain(&it.order));
        let later_exprs: Vec<_> = outputs
            .iter()
            .map(|it| &it.1)
            .chain(&having)
            .chain(sets.iter().map(|it| &it.call))
            .chain(window_inputs)
            .collect();
        let mut carried = list_read_slots(&scope, &later_exprs);
        if !aggregates.is_empty() || !keys.is_empty() || select.having.is_some() {
            check_group_keys(&keys, &aggregates, &windows, &sets)?;
            let ungrouped = list_ungrouped(&scope, &keys);
            later_exprs.iter().try_for_each(|expr| check_grouping(expr, &keys, &ungrouped))?;
            let inputs = carried.clone();
            carried.extend(aggregates.iter().map(|call| call.slot));
            plan = PlanNode::Aggregate {
                input: Box::new(plan),
                keys,
                calls: aggregates,
                carried: inputs,
            };
            plan = PlanNode::Filter(Box::new(plan), having);
        }
        if !windows.is_empty() {
            plan = PlanNode::Window { input: Box::new(plan), calls: windows, carried };
        }
        if !sets.is_empty() {
            plan = PlanNode::Expand {
                input: Box::new(plan),
                calls: sets,
                ordinal_slot: self.allocate_slots(1)?,
            };
        }
        let width = outputs.len();
        let (mut output, base) = self.project(plan, outputs, visible)?;
        output.plan = sort_rows(output.plan, base..base + width, sort_keys);
        if let Some(distinct) = distinct {
            output.plan = PlanNode::Distinct(
                Box::new(output.plan),
                distinct.iter().map(|at| base + at).collect(),
            );
        }
        Ok(output)
    }

    /// The positions in `outputs` of the keys of `DISTINCT`, if the query has that clause.
    fn bind_distinct(
        &mut self,
        select: &SelectSyntax,
        outputs: &mut NamedExprs,
        visible: usize,
        sort_keys: &[(usize, SortDirection)],
    ) -> SqlResult<Option<Vec<usize>>> {
        let Some(on) = &select.distinct else { return Ok(None) };
        let distinct: Vec<usize> = if on.is_empty() {
            (0..visible).collect()
        } else {
            on.iter()
                .map(|key| self.bind_sort_key(key, outputs, visible))
                .collect::<SqlResult<_>>()?
        };
        // Other sort keys are allowed only after all keys of `DISTINCT ON`.
        let leading = sort_keys.iter().take_while(|key| distinct.contains(&key.0)).count();
        let is_covered = !on.is_empty()
            && distinct.iter().all(|at| sort_keys[..leading].iter().any(|key| key.0 == *at));
        if leading < sort_keys.len() && !is_covered {
            bail!("42P10", "ORDER BY expressions must match those of SELECT DISTINCT");
        }
        Ok(Some(distinct))
    }

    /// Binds a select list or `RETURNING` list, and expands each `*`.
    pub(super) fn bind_items(&mut self, items: &[SelectItem]) -> SqlResult<NamedExprs> {
        let mut outputs = Vec::new();
        for item in items {
            let columns = match item {
                SelectItem::Expr(expr, alias) => {
                    let name = alias
                        .clone()
                        .or_else(|| derive_column_name(expr))
                        .unwrap_or("?column?".to_owned());
                    if alias.is_none() {
                        self.note_implicit_alias(expr);
                    }
                    outputs.push((name, self.bind_expr(expr)?));
                    continue;
                }
                SelectItem::Star(None, _) => {
                    match self.scopes.last().filter(|scope| !scope.relations.is_empty()) {
                        Some(scope) => scope.columns.clone(),
                        None => bail!("42601", "SELECT * with no tables specified is not valid"),
                    }
                }
                SelectItem::Star(Some(row), _) => self.spread_row(row)?,
            };
            if let SelectItem::Star(row, position) = item {
                self.pin_star(row.as_ref(), &columns, *position)?;
            }
            for (name, column) in columns {
                self.note_implied(&column);
                outputs.push((name, self.record_use(column)?));
            }
        }
        Ok(outputs)
    }

    /// Expands `row.*` into the columns of a relation or the fields of a composite value.
    pub(super) fn spread_row(&mut self, row: &SyntaxExpr) -> SqlResult<NamedExprs> {
        let mut relations = self.scopes.iter().rev().flat_map(|scope| &scope.relations);
        if let SyntaxExpr::Name(path, _) = row
            && let Some(relation) = relations.find(|it| Some(&it.name) == path.last())
        {
            return Ok(relation.list_columns());
        }
        let row = self.bind_expr(row)?;
        let SqlType::Row(row_type) = &row.result else {
            bail!("42809", "type {} is not composite", row.result)
        };
        let read = |(at, (name, result)): (usize, &(String, SqlType))| {
            Ok((
                name.clone(),
                BoundExpr::new(
                    ExprKind::Field(at),
                    vec![self.record_use(row.clone())?],
                    result.clone(),
                ),
            ))
        };
        row_type.fields.iter().enumerate().map(read).collect()
    }

    /// Adds a projection of `outputs`, of which the first `visible` are the query's columns. Also
    /// returns its first slot.
    pub(super) fn project(
        &mut self,
        input: PlanNode,
        outputs: NamedExprs,
        visible: usize,
    ) -> SqlResult<(QueryOutput, usize)> {
        let base = self.allocate_slots(outputs.len())?;
        let mut columns = name_slots(
            outputs[..visible].iter().map(|(name, it)| (name.clone(), it.result.clone())),
            base,
        );
        for ((_, column), (_, output)) in columns.iter_mut().zip(&outputs) {
            column.inferred_type.clone_from(&output.inferred_type);
        }
        let plan = PlanNode::Project(
            Box::new(input),
            outputs.into_iter().map(|(_, expr)| expr).collect(),
            base,
        );
        Ok((QueryOutput { plan, columns }, base))
    }

    /// The position of a sort key in `outputs`, to which it is added if necessary.
    fn bind_sort_key(
        &mut self,
        key: &SyntaxExpr,
        outputs: &mut NamedExprs,
        visible: usize,
    ) -> SqlResult<usize> {
        if let Some(at) = find_output(key, &outputs[..visible])? {
            return Ok(at);
        }
        let key = self.bind_expr(key)?;
        Ok(outputs.iter().position(|output| output.1 == key).unwrap_or_else(|| {
            outputs.push((String::new(), key));
            outputs.len() - 1
        }))
    }

    fn bind_group_key(
        &mut self,
        key: &SyntaxExpr,
        outputs: &[(String, BoundExpr)],
    ) -> SqlResult<BoundExpr> {
        // Unlike in `ORDER BY`, a column of the input wins over one of the output.
        let mut inputs = self.scopes.last().into_iter().flat_map(|scope| &scope.columns);
        let is_input = matches!(key, SyntaxExpr::Name(path, _) if inputs.any(|it| it.0 == path[0]));
        match if is_input { None } else { find_output(key, outputs)? } {
            Some(at) => {
                self.note_target(NameTarget::Output(at));
                if let SyntaxExpr::Name(_, position) = key {
                    self.add_pin(*position, NamePin::Replace((at + 1).to_string()));
                }
                self.record_use(outputs[at].1.clone())
            }
            None => self.bind_expr(key),
        }
    }
}
