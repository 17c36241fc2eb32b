//! Binds the outer structure of a query: `WITH`, set operations, `VALUES` and `LIMIT`.
//!
//! [`QueryBinder::bind_statement`] is the entry point, also for subqueries. It leaves a `SELECT`
//! body to `select` and a write to `modify`. The plan of every query writes its output columns to
//! consecutive slots (see `plan`), of which the first is called `base`.

pub(super) mod column_names;
pub(super) mod from;
pub(super) mod grouping;
pub(super) mod json_table;
pub(super) mod row_locks;
pub(super) mod select;
pub(super) mod system_columns;
pub(super) mod view;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::expr::casts::{assign, convert, unify_types};
use super::expr::collations::{StringTest, refuse_nondeterministic};
use super::expr::name_order::truncate_branch;
use super::expr::type_names::unify_declared;
use super::{PendingCalls, QueryBinder, QueryOutput, VisibleCte, describe_columns};
use crate::base::limits::with_stack;
use crate::base::{SqlResult, sqlstate};
use crate::optimize::optimize;
use crate::plan::*;
use crate::syntax::tree::*;
use crate::value::{DeclaredType, SqlType, SqlValue};
use from::rename_fields;

pub(super) type NamedExprs = Vec<(String, BoundExpr)>;

/// The position of the output column that a sort or group key refers to, by name or by number.
pub(super) fn find_output(
    key: &SyntaxExpr,
    outputs: &[(String, BoundExpr)],
) -> SqlResult<Option<usize>> {
    match key {
        SyntaxExpr::Constant(SqlValue::Int(number), _, _)
            if (1..=outputs.len() as i64).contains(number) =>
        {
            Ok(Some(*number as usize - 1))
        }
        SyntaxExpr::Constant(SqlValue::Int(number), _, _) => {
            bail!(sqlstate::INVALID_COLUMN_REFERENCE, "position {number} is not in select list")
        }
        SyntaxExpr::Constant(SqlValue::Text(_) | SqlValue::Null, _, _) => {
            bail!(sqlstate::SYNTAX_ERROR, "non-integer constant in ORDER BY or GROUP BY")
        }
        SyntaxExpr::Name(path, _) if let [name] = &path[..] => {
            let first = outputs.iter().position(|output| output.0 == *name);
            if first.is_some_and(|first| {
                outputs.iter().any(|it| it.0 == *name && it.1 != outputs[first].1)
            }) {
                bail!(sqlstate::AMBIGUOUS_COLUMN, "\"{name}\" is ambiguous");
            }
            Ok(first)
        }
        _ => Ok(None),
    }
}

pub(super) fn sort_rows(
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

/// The slots and directions of the keys by which `plan`, a query with `ORDER BY`, is sorted.
fn list_sort_keys(plan: &PlanNode) -> Vec<(usize, SortDirection)> {
    match plan {
        PlanNode::Sort(sort) => {
            sort.keys.iter().map(|(at, direction)| (sort.slots.start + at, *direction)).collect()
        }
        other => other.list_inputs().into_iter().flat_map(list_sort_keys).collect(),
    }
}

/// Refuses a set operation that compares rows, if a column has a nondeterministic collation.
fn check_set_columns(
    operator: SetOperator,
    is_all: bool,
    columns: &[(String, BoundExpr)],
) -> SqlResult<()> {
    let compares_rows = !is_all || !matches!(operator, SetOperator::Union);
    if compares_rows && columns.iter().any(|(_, it)| StringTest::Equality.needs_key(it)) {
        return refuse_nondeterministic("a set operation other than UNION ALL");
    }
    Ok(())
}

/// If `plan`, the input of a limit, is the only reader of one of `ctes` and reads it once, lets
/// that CTE compute only the rows that are read.
fn stream_limited_cte(plan: &PlanNode, ctes: &[Arc<BoundCte>]) {
    match plan {
        PlanNode::Project(input, ..) | PlanNode::Filter(input, _) => {
            stream_limited_cte(input, ctes)
        }
        PlanNode::Buffered { cte: Some(cte), .. }
            if ctes.iter().any(|own| Arc::ptr_eq(own, cte)) =>
        {
            cte.is_streamed.store(!cte.is_write && cte.reader_count.load(Relaxed) == 1, Relaxed);
        }
        _ => {}
    }
}

fn is_write(query: &QuerySyntax) -> bool {
    matches!(query.body, QueryBody::Modify(_))
}

/// References to consecutive slots from `base` on, with the names and types of `columns`.
pub(super) fn name_slots(
    columns: impl IntoIterator<Item = (String, SqlType)>,
    base: usize,
) -> NamedExprs {
    columns
        .into_iter()
        .zip(base..)
        .map(|((name, result), slot)| (name, BoundExpr::slot(slot, result)))
        .collect()
}

pub(super) fn declare_columns(columns: &mut [(String, BoundExpr)], declared: Vec<DeclaredType>) {
    for ((_, column), declared) in columns.iter_mut().zip(declared) {
        column.declared = declared.with_implicit_collation().fit(&column.result);
    }
}

/// Converts the columns of `output` to those in `columns`, which start at `base`.
fn project_into(
    output: QueryOutput,
    columns: &[(String, BoundExpr)],
    base: usize,
) -> SqlResult<PlanNode> {
    if output.columns.len() != columns.len() {
        bail!(
            sqlstate::SYNTAX_ERROR,
            "each query of a set operation must have the same number of columns"
        );
    }
    let pairs = output.columns.into_iter().zip(columns);
    let exprs = pairs.map(|((_, column), (_, target))| {
        assign(column, &target.result, "a column of a set operation")
            .map(|value| truncate_branch(value, &target.declared))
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
        self.locks.extend(self.next_query_lock.take());
        let ctes = self.bind_ctes(query, can_write)?;
        let mut output = with_stack(|| match &query.body {
            QueryBody::Select(select) => self.bind_select(select, &query.order),
            QueryBody::Modify(modify) if can_write => {
                self.bind_modify(modify).map_err(|error| error.at(modify.position))
            }
            QueryBody::Modify(_) => {
                bail!(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "a data-modifying statement must be at the top level"
                )
            }
            QueryBody::Values(rows) => self.bind_values(rows),
            QueryBody::Invalid(error) => Err(error.clone()),
            QueryBody::Nested(inner) => self.bind_statement(inner, false),
            QueryBody::UnionList { is_all, operands } => self.bind_union_list(*is_all, operands),
            QueryBody::SetOperation { operator, is_all, sides } => {
                self.bind_set_operation(*operator, *is_all, sides)
            }
        })?;
        // `bind_select` sorts its own rows. Other queries can be sorted only by output columns.
        if !matches!(query.body, QueryBody::Select(_)) {
            let find = |(key, direction): &OrderSyntax| match find_output(key, &output.columns)? {
                Some(at) => Ok((at, direction.for_key(&output.columns[at].1))),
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
            if query.has_ties && query.order.is_empty() {
                bail!(sqlstate::SYNTAX_ERROR, "WITH TIES cannot be specified without ORDER BY");
            }
            stream_limited_cte(&output.plan, &ctes);
            let keys = if query.has_ties { list_sort_keys(&output.plan) } else { Vec::new() };
            if keys.iter().any(|(_, direction)| direction.text_order.is_nondeterministic()) {
                return refuse_nondeterministic("WITH TIES");
            }
            let ties = keys.into_iter().map(|(slot, _)| slot).collect();
            output.plan = PlanNode::Limit { input: Box::new(output.plan), limit, offset, ties };
        }
        if !ctes.is_empty() {
            output.plan = PlanNode::With(ctes, Box::new(output.plan));
        }
        self.ctes.truncate(visible);
        (self.pending, self.locks) = (pending, outer_locks);
        Ok(output)
    }

    fn bind_ctes(&mut self, query: &QuerySyntax, can_write: bool) -> SqlResult<Vec<Arc<BoundCte>>> {
        let items = query.ctes.iter();
        items
            .map(|(alias, body)| self.bind_cte(alias, body, query.is_recursive, can_write))
            .collect()
    }

    /// Binds one `WITH` item, and makes its name visible to the rest of the query.
    fn bind_cte(
        &mut self,
        alias: &AliasSyntax,
        query: &QuerySyntax,
        is_recursive: bool,
        can_write: bool,
    ) -> SqlResult<Arc<BoundCte>> {
        let has_nested_write = query.ctes.iter().any(|(_, nested)| is_write(nested));
        let is_write = is_write(query);
        self.has_writing_cte |= is_write;
        let is_bare = query.order.is_empty() && query.limit.is_none() && query.offset.is_none();
        let (output, outer_slots) = self.track_outer(|this| match &query.body {
            QueryBody::SetOperation { operator: SetOperator::Union, is_all, sides }
                if is_recursive && is_bare =>
            {
                let visible = this.ctes.len();
                let nested = this.bind_ctes(query, false)?;
                let mut output = this.bind_recursion(alias, *is_all, sides)?;
                this.ctes.truncate(visible);
                if !nested.is_empty() {
                    output.plan = PlanNode::With(nested, Box::new(output.plan));
                }
                Ok(output)
            }
            _ => this.bind_statement(query, can_write && is_write && !has_nested_write),
        })?;
        let (row_type, buffer) = (
            rename_fields(describe_columns(&output.columns)?, Some(alias))?,
            self.allocate_buffer(),
        );
        let slots = output.columns.iter().filter_map(|(_, column)| column.as_slot()).collect();
        let cte = Arc::new(BoundCte {
            plan: optimize(output.plan, Vec::new()),
            slots,
            buffer,
            is_write,
            reader_count: Default::default(),
            is_streamed: Default::default(),
        });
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
        let mut columns =
            name_slots(row_type.fields.iter().map(|(name, it)| (name.clone(), it.base())), base);
        declare_columns(&mut columns, row_type.declared.clone());
        // Treat each use of the CTE as a read of the outer slot `base`. Subqueries on the work
        // buffer then count as correlated, and are not cached across iterations.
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
                sqlstate::DATATYPE_MISMATCH,
                "the recursive term of \"{}\" has other column types than the first term",
                alias.name
            );
        }
        check_set_columns(SetOperator::Union, is_all, &columns)?;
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

    /// Binds a long `UNION` as a balanced tree. Types are still resolved from left to right, so
    /// each operand is first cast to the types that it has in common with the earlier ones.
    fn bind_union_list(
        &mut self,
        is_all: bool,
        operands: &[QuerySyntax],
    ) -> SqlResult<QueryOutput> {
        let mut outputs: Vec<QueryOutput> = Vec::new();
        for operand in operands {
            let mut output = self.bind_statement(operand, false)?;
            if let Some(previous) = outputs.last() {
                let (columns, base) = self.unify_columns(previous, &output)?;
                output = QueryOutput { plan: project_into(output, &columns, base)?, columns };
            }
            outputs.push(output);
        }
        self.combine_halves(is_all, outputs)
    }

    /// The union of `outputs`, which must not be empty.
    fn combine_halves(
        &mut self,
        is_all: bool,
        mut outputs: Vec<QueryOutput>,
    ) -> SqlResult<QueryOutput> {
        if outputs.len() == 1 {
            return Ok(outputs.remove(0));
        }
        let second_half = outputs.split_off(outputs.len().div_ceil(2));
        let left = self.combine_halves(is_all, outputs)?;
        let right = self.combine_halves(is_all, second_half)?;
        self.combine_sides(SetOperator::Union, is_all, left, right)
    }

    /// Allocates columns with the common types of both sides. Also returns their first slot.
    fn unify_columns(
        &mut self,
        left: &QueryOutput,
        right: &QueryOutput,
    ) -> SqlResult<(NamedExprs, usize)> {
        let pairs = left.columns.iter().zip(&right.columns);
        let declared: Vec<_> = pairs.clone().map(|(a, b)| unify_declared([&a.1, &b.1])).collect();
        for ((a, b), common) in pairs.clone().zip(&declared) {
            self.infer_names([&a.1, &b.1], common.string_type());
        }
        let types = pairs.map(|(a, b)| {
            Ok((a.0.clone(), unify_types([&a.1.result, &b.1.result], "set operation")?))
        });
        let base = self.allocate_slots(left.columns.len())?;
        let mut columns = name_slots(types.collect::<SqlResult<Vec<_>>>()?, base);
        declare_columns(&mut columns, declared);
        Ok((columns, base))
    }

    /// Builds a set operation, with the columns of both sides cast to their common types.
    fn combine_sides(
        &mut self,
        operator: SetOperator,
        is_all: bool,
        left: QueryOutput,
        right: QueryOutput,
    ) -> SqlResult<QueryOutput> {
        let (columns, base) = self.unify_columns(&left, &right)?;
        check_set_columns(operator, is_all, &columns)?;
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
            bail!(sqlstate::SYNTAX_ERROR, "VALUES lists must all be the same length");
        }
        let types = (0..width)
            .map(|at| unify_types(rows.iter().map(|row| &row[at].result), "VALUES"))
            .collect::<SqlResult<Vec<_>>>()?;
        let declared: Vec<_> =
            (0..width).map(|at| unify_declared(rows.iter().map(|row| &row[at]))).collect();
        for (at, common) in declared.iter().enumerate() {
            self.infer_names(rows.iter().map(|row| &row[at]), common.string_type());
        }
        let convert_row = |row: Vec<BoundExpr>| {
            let values = row.into_iter().zip(&types).map(|(value, target)| convert(value, target));
            values
                .zip(&declared)
                .map(|(value, common)| value.map(|it| truncate_branch(it, common)))
                .collect()
        };
        let (rows, base) = (
            rows.into_iter().map(convert_row).collect::<SqlResult<_>>()?,
            self.allocate_slots(width)?,
        );
        let mut columns =
            name_slots((1..).map(|number| format!("column{number}")).zip(types), base);
        declare_columns(&mut columns, declared);
        Ok(QueryOutput { plan: PlanNode::Values(rows, base), columns })
    }
}
