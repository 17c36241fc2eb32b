//! Binds queries: `SELECT`, `VALUES`, set operations and `WITH`.
//!
//! [`QueryBinder::bind_statement`] handles the clauses that all queries share, and dispatches on
//! the body. A `SELECT` becomes a chain of plan nodes in SQL's evaluation order: `FROM`, `WHERE`,
//! aggregation, `HAVING`, windows, set-returning calls, projection, sort, `DISTINCT` and `LIMIT`.
//!
//! Every query writes its output columns to consecutive slots (see `plan`), starting at `base`.
//! Sort keys that are not in the select list follow as hidden columns.

use std::sync::Arc;

use super::expr::{assign, convert, unify_types};
use super::from::rename_fields;
use super::optimize::optimize;
use super::{NameScope, PendingCalls, QueryBinder, QueryOutput, VisibleCte, describe_columns};
use crate::limits::with_stack;
use crate::plan::*;
use crate::syntax::tree::*;
use crate::{IndexKind, SqlResult, SqlType, SqlValue, TableField};

type NamedExprs = Vec<(String, BoundExpr)>;

/// The name that PostgreSQL gives to an output column.
fn guess_name(expr: &SyntaxExpr) -> Option<String> {
    match expr {
        SyntaxExpr::Name(path, _) => path.last().cloned(),
        SyntaxExpr::Field(_, name) => Some(name.clone()),
        SyntaxExpr::Call(call) => Some(call.name.name.clone()),
        SyntaxExpr::Cast(operand, _) => guess_name(operand),
        SyntaxExpr::Operator(symbol, operands, _) if symbol.starts_with('[') => {
            guess_name(&operands[0])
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
                alias.clone().or_else(|| guess_name(only))
            }
            _ => None,
        },
        _ => None,
    }
}

/// The position of the output column that a sort or group key refers to, by name or by number.
fn find_output(key: &SyntaxExpr, outputs: &[(String, BoundExpr)]) -> SqlResult<Option<usize>> {
    match key {
        SyntaxExpr::Constant(SqlValue::Int(number), _)
            if (1..=outputs.len() as i64).contains(number) =>
        {
            Ok(Some(*number as usize - 1))
        }
        SyntaxExpr::Constant(SqlValue::Int(number), _) => {
            bail!("42P10", "position {number} is not in select list")
        }
        SyntaxExpr::Constant(SqlValue::Text(_) | SqlValue::Null, _) => {
            bail!("42601", "non-integer constant in ORDER BY or GROUP BY")
        }
        SyntaxExpr::Name(path, _) if let [name] = &path[..] => {
            let first = outputs.iter().position(|output| output.0 == *name);
            if first.is_some_and(|first| {
                outputs.iter().any(|it| it.0 == *name && it.1 != outputs[first].1)
            }) {
                bail!("42702", "\"{name}\" is ambiguous");
            }
            Ok(first)
        }
        _ => Ok(None),
    }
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

fn sort_rows(
    input: PlanNode,
    slots: std::ops::Range<usize>,
    keys: Vec<(usize, SortDirection)>,
) -> PlanNode {
    if keys.is_empty() {
        input
    } else {
        PlanNode::Sort(Box::new(SortPlan::new(input, slots, keys)))
    }
}

/// References to consecutive slots from `base` on, with the names and types of `columns`.
fn name_slots(columns: impl IntoIterator<Item = (String, SqlType)>, base: usize) -> NamedExprs {
    columns
        .into_iter()
        .zip(base..)
        .map(|((name, result), slot)| (name, BoundExpr::slot(slot, result)))
        .collect()
}

/// Converts the columns of `output` to those in `columns`, which start at `base`.
fn project_into(
    output: QueryOutput,
    columns: &[(String, BoundExpr)],
    base: usize,
) -> SqlResult<PlanNode> {
    if output.columns.len() != columns.len() {
        bail!("42601", "each query of a set operation must have the same number of columns");
    }
    let pairs = output.columns.into_iter().zip(columns);
    let exprs = pairs.map(|((_, column), (_, target))| {
        assign(column, &target.result, "a column of a set operation")
    });
    Ok(PlanNode::Project(Box::new(output.plan), exprs.collect::<SqlResult<_>>()?, base))
}

impl QueryBinder<'_> {
    /// Binds a query or, at the top level and in its CTEs, a write.
    pub(super) fn bind_statement(
        &mut self,
        query: &QuerySyntax,
        can_write: bool,
    ) -> SqlResult<QueryOutput> {
        let pending = std::mem::replace(
            &mut self.pending,
            PendingCalls { first_slot: self.slot_count, ..Default::default() },
        );
        let (visible, outer_locks) =
            (self.ctes.len(), std::mem::replace(&mut self.locks, query.locks.clone()));
        let mut ctes = Vec::new();
        for (alias, body) in &query.ctes {
            ctes.push(self.bind_cte(alias, body, query.is_recursive, can_write)?);
        }
        let mut output = with_stack(|| match &query.body {
            QueryBody::Select(select) => self.bind_select(select, &query.order),
            QueryBody::Modify(modify) if can_write => {
                self.bind_modify(modify).map_err(|error| error.at(modify.position))
            }
            QueryBody::Modify(_) => {
                bail!("0A000", "a data-modifying statement must be at the top level")
            }
            QueryBody::Values(rows) => self.bind_values(rows),
            QueryBody::Nested(inner) => self.bind_statement(inner, false),
            QueryBody::SetOperation { operator, is_all, sides } => {
                self.bind_set_operation(*operator, *is_all, sides)
            }
        })?;
        // `bind_select` sorts its own rows. Other queries can be sorted only by output columns.
        if !matches!(query.body, QueryBody::Select(_)) {
            let find = |(key, direction): &OrderSyntax| match find_output(key, &output.columns)? {
                Some(at) => Ok((at, *direction)),
                None => refuse!(
                    "ordering this query by anything but its columns",
                    "Order in an outer SELECT."
                ),
            };
            let keys = query.order.iter().map(find).collect::<SqlResult<_>>()?;
            let base = output.columns.first().and_then(|(_, column)| column.as_slot()).unwrap_or(0);
            output.plan = sort_rows(output.plan, base..base + output.columns.len(), keys);
        }
        if query.limit.is_some() || query.offset.is_some() {
            let mut bind = |count: &SyntaxExpr| {
                assign(self.bind_expr(count)?, &SqlType::Int8, "argument of LIMIT or OFFSET")
                    .map(Box::new)
            };
            let (limit, offset) = (
                query.limit.as_ref().map(&mut bind).transpose()?,
                query.offset.as_ref().map(bind).transpose()?,
            );
            output.plan = PlanNode::Limit { input: Box::new(output.plan), limit, offset };
        }
        // Tables that a CTE writes are read first, so that the statement does not see the writes.
        if ctes.iter().any(|cte| cte.is_write) {
            ctes.splice(0..0, self.early_scans.drain(..));
        }
        if !ctes.is_empty() {
            output.plan = PlanNode::With(ctes, Box::new(output.plan));
        }
        self.ctes.truncate(visible);
        (self.pending, self.locks) = (pending, outer_locks);
        Ok(output)
    }

    /// Binds one `WITH` item, and makes its name visible to the rest of the query.
    fn bind_cte(
        &mut self,
        alias: &AliasSyntax,
        query: &QuerySyntax,
        is_recursive: bool,
        can_write: bool,
    ) -> SqlResult<Arc<BoundCte>> {
        let is_write = matches!(query.body, QueryBody::Modify(_));
        let is_bare = query.ctes.is_empty()
            && query.order.is_empty()
            && query.limit.is_none()
            && query.offset.is_none();
        let (output, outer_slots) = self.track_outer(|this| match &query.body {
            QueryBody::SetOperation { operator: SetOperator::Union, is_all, sides }
                if is_recursive && is_bare =>
            {
                this.bind_recursion(alias, *is_all, sides)
            }
            _ => this.bind_statement(query, can_write && is_write && query.ctes.is_empty()),
        })?;
        let (row_type, buffer) = (
            rename_fields(describe_columns(&output.columns)?, Some(alias))?,
            self.allocate_buffer(),
        );
        let slots = output.columns.iter().filter_map(|(_, column)| column.as_slot()).collect();
        let cte =
            Arc::new(BoundCte { plan: optimize(output.plan, Vec::new()), slots, buffer, is_write });
        self.ctes.push(VisibleCte {
            name: alias.name.clone(),
            row_type,
            buffer,
            cte: Some(cte.clone()),
            outer_slots,
        });
        Ok(cte)
    }

    /// Binds `first UNION next` in `WITH RECURSIVE`. In `next`, the CTE's name refers to the work
    /// buffer, which holds the rows of the previous iteration.
    fn bind_recursion(
        &mut self,
        alias: &AliasSyntax,
        is_all: bool,
        sides: &[QuerySyntax; 2],
    ) -> SqlResult<QueryOutput> {
        let first = self.bind_statement(&sides[0], false)?;
        let row_type = rename_fields(describe_columns(&first.columns)?, Some(alias))?;
        let (base, buffer) =
            (self.allocate_slots(row_type.fields.len() + 1)?, self.allocate_buffer());
        let columns =
            name_slots(row_type.fields.iter().map(|(name, it)| (name.clone(), it.base())), base);
        // The slot makes subqueries on the work buffer correlated, so that they are not cached.
        self.ctes.push(VisibleCte {
            name: alias.name.clone(),
            row_type,
            buffer,
            cte: None,
            outer_slots: vec![base],
        });
        let (next, outer) = self.track_outer(|this| this.bind_statement(&sides[1], false))?;
        self.ctes.pop();
        // Without a reference to itself, the CTE is an ordinary union.
        if !outer.contains(&base) {
            return self.combine_sides(SetOperator::Union, is_all, first, next);
        }
        if next
            .columns
            .iter()
            .zip(&columns)
            .any(|(a, b)| SqlType::unify([&a.1.result, &b.1.result]).as_ref() != Some(&b.1.result))
        {
            bail!(
                "42804",
                "the recursive term of \"{}\" has other column types than the first term",
                alias.name
            );
        }
        let sides =
            Box::new([project_into(first, &columns, base)?, project_into(next, &columns, base)?]);
        let plan = PlanNode::SetOperation {
            operator: SetOperator::Union,
            is_all,
            sides,
            slots: base..base + columns.len(),
            work_buffer: Some(buffer),
        };
        Ok(QueryOutput { plan, columns })
    }

    fn bind_set_operation(
        &mut self,
        operator: SetOperator,
        is_all: bool,
        sides: &[QuerySyntax; 2],
    ) -> SqlResult<QueryOutput> {
        let (left, right) =
            (self.bind_statement(&sides[0], false)?, self.bind_statement(&sides[1], false)?);
        self.combine_sides(operator, is_all, left, right)
    }

    /// Builds a set operation, with the columns of both sides cast to their common types.
    fn combine_sides(
        &mut self,
        operator: SetOperator,
        is_all: bool,
        left: QueryOutput,
        right: QueryOutput,
    ) -> SqlResult<QueryOutput> {
        let pairs = left.columns.iter().zip(&right.columns);
        let types = pairs.map(|(a, b)| {
            Ok((a.0.clone(), unify_types([&a.1.result, &b.1.result], "set operation")?))
        });
        let base = self.allocate_slots(left.columns.len())?;
        let columns = name_slots(types.collect::<SqlResult<Vec<_>>>()?, base);
        let sides =
            Box::new([project_into(left, &columns, base)?, project_into(right, &columns, base)?]);
        Ok(QueryOutput {
            plan: PlanNode::SetOperation {
                operator,
                is_all,
                sides,
                slots: base..base + columns.len(),
                work_buffer: None,
            },
            columns,
        })
    }

    fn bind_values(&mut self, rows: &[Vec<SyntaxExpr>]) -> SqlResult<QueryOutput> {
        let rows = rows.iter().map(|row| self.bind_all(row)).collect::<SqlResult<Vec<_>>>()?;
        let width = rows.first().map_or(0, Vec::len);
        if rows.iter().any(|row| row.len() != width) {
            bail!("42601", "VALUES lists must all be the same length");
        }
        let types = (0..width)
            .map(|at| unify_types(rows.iter().map(|row| &row[at].result), "VALUES"))
            .collect::<SqlResult<Vec<_>>>()?;
        let convert_row = |row: Vec<BoundExpr>| {
            row.into_iter().zip(&types).map(|(value, target)| convert(value, target)).collect()
        };
        let (rows, base) = (
            rows.into_iter().map(convert_row).collect::<SqlResult<_>>()?,
            self.allocate_slots(width)?,
        );
        let columns = name_slots((1..).map(|number| format!("column{number}")).zip(types), base);
        Ok(QueryOutput { plan: PlanNode::Values(rows, base), columns })
    }

    /// Binds a select list or `RETURNING` list, and expands each `*`.
    pub(super) fn bind_items(&mut self, items: &[SelectItem]) -> SqlResult<NamedExprs> {
        let mut outputs = Vec::new();
        for item in items {
            let columns = match item {
                SelectItem::Expr(expr, alias) => {
                    let name =
                        alias.clone().or_else(|| guess_name(expr)).unwrap_or("?column?".to_owned());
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
                outputs.push((name, self.note_use(column)?));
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
                    vec![self.note_use(row.clone())?],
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
        let columns = name_slots(
            outputs[..visible].iter().map(|(name, it)| (name.clone(), it.result.clone())),
            base,
        );
        let plan = PlanNode::Project(
            Box::new(input),
            outputs.into_iter().map(|(_, expr)| expr).collect(),
            base,
        );
        Ok((QueryOutput { plan, columns }, base))
    }

    /// The position of a sort key in `outputs`, to which it is added if necessary.
    fn place_key(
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
            Some(at) => self.note_use(outputs[at].1.clone()),
            None => self.bind_expr(key),
        }
    }

    fn bind_select(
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
        let sort_keys = order
            .iter()
            .map(|(key, direction)| Ok((self.place_key(key, &mut outputs, visible)?, *direction)));
        let sort_keys = sort_keys.collect::<SqlResult<Vec<_>>>()?;
        let distinct = match &select.distinct {
            None => None,
            Some(on) if on.is_empty() => Some((0..visible).collect()),
            Some(on) => Some(
                on.iter()
                    .map(|key| self.place_key(key, &mut outputs, visible))
                    .collect::<SqlResult<Vec<_>>>()?,
            ),
        };
        if let Some(distinct) = &distinct {
            let leading = sort_keys.iter().take_while(|key| distinct.contains(&key.0)).count();
            let is_covered = select.distinct.iter().any(|on| !on.is_empty())
                && distinct.iter().all(|at| sort_keys[..leading].iter().any(|key| key.0 == *at));
            if leading < sort_keys.len() && !is_covered {
                bail!("42P10", "ORDER BY expressions must match those of SELECT DISTINCT");
            }
        }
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
        let later: Vec<_> = outputs
            .iter()
            .map(|it| &it.1)
            .chain(&having)
            .chain(sets.iter().map(|it| &it.call))
            .chain(window_inputs)
            .collect();
        let mut needed = std::collections::BTreeSet::new();
        for expr in &later {
            expr.reads(|slot| {
                needed.insert(slot);
                false
            });
        }
        let mut carried: Vec<_> =
            scope.list_slots().into_iter().filter(|slot| needed.contains(slot)).collect();
        if !aggregates.is_empty() || !keys.is_empty() || select.having.is_some() {
            let is_computed =
                |slot: usize| aggregates.iter().chain(&windows).any(|it| it.slot == slot);
            if keys.iter().any(|key| key.reads(is_computed)) {
                bail!("42803", "aggregate and window functions are not allowed in GROUP BY");
            }
            if keys.iter().any(|key| {
                key.any(&mut |kind| matches!(kind, ExprKind::BuiltIn(it) if it.is_volatile))
                    || key.reads(|slot| sets.iter().any(|it| it.slots.contains(&slot)))
            }) {
                refuse!(
                    "a volatile or set-returning function in GROUP BY",
                    "Compute it in a subquery."
                );
            }
            let ungrouped = list_ungrouped(&scope, &keys);
            later.iter().try_for_each(|expr| check_grouping(expr, &keys, &ungrouped))?;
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
}
