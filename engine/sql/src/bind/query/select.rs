//! Binds one `SELECT`.
//!
//! It becomes a chain of plan nodes in SQL's evaluation order: `FROM`, `WHERE`, aggregation,
//! `HAVING`, windows, set-returning calls, projection, sort and `DISTINCT`.
//!
//! The projection computes a list of `outputs` into slots (see `plan`). The first `visible` ones
//! are the select list. Sort and `DISTINCT ON` keys that are not in it follow as hidden columns.

use std::collections::BTreeSet;

use super::grouping::{BoundGrouping, check_grouping};
use super::row_locks::RowLockCalls;
use super::{NamedExprs, declare_columns, find_output, name_slots, sort_rows};
use crate::base::{SqlResult, sqlstate};
use crate::bind::expr::collations::{StringTest, encode_for_equality, refuse_nondeterministic};
use crate::bind::{NameScope, QueryBinder, QueryOutput};
use crate::optimize::rules::index_conditions::strip_utf8_encoding;
use crate::plan::*;
use crate::syntax::tree::*;
use crate::value::{SqlType, TextOrder};

/// The parts of a `SELECT` that are evaluated after aggregation.
struct SelectTail {
    having: Vec<BoundExpr>,
    windows: Vec<AggregateCall>,
    sets: Vec<SetCall>,
    outputs: NamedExprs,
    visible: usize,
    /// Positions in `outputs`.
    sort_keys: Vec<(usize, SortDirection)>,
    distinct: Option<Vec<usize>>,
}

fn reads_sets(expr: &BoundExpr, sets: &[SetCall]) -> bool {
    expr.reads(|slot| sets.iter().any(|set| set.slots.contains(&slot)))
}

impl SelectTail {
    fn list_exprs(&mut self) -> impl Iterator<Item = &mut BoundExpr> {
        let window_inputs = self
            .windows
            .iter_mut()
            .flat_map(|it| it.arguments.iter_mut().chain(&mut it.filter).chain(&mut it.order));
        let outputs = self.outputs.iter_mut().map(|(_, output)| output);
        outputs
            .chain(&mut self.having)
            .chain(self.sets.iter_mut().map(|it| &mut it.call))
            .chain(window_inputs)
    }

    /// Those of `slots` that its expressions read. A node that buffers rows must carry them along.
    fn list_read_slots(&mut self, slots: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let mut needed = BTreeSet::new();
        for expr in self.list_exprs() {
            expr.reads(|slot| {
                needed.insert(slot);
                false
            });
        }
        slots.into_iter().filter(|slot| needed.contains(slot)).collect()
    }

    /// Removes the set-returning calls that `keys` need, including those in their arguments.
    fn take_key_sets(&mut self, keys: &[BoundExpr]) -> Vec<SetCall> {
        let mut taken: Vec<SetCall> = Vec::new();
        for at in (0..self.sets.len()).rev() {
            let mut readers = keys.iter().chain(taken.iter().map(|set| &set.call));
            if readers.any(|reader| reads_sets(reader, &self.sets[at..=at])) {
                taken.insert(0, self.sets.remove(at));
            }
        }
        taken
    }

    fn is_key(&self, output: usize) -> bool {
        self.sort_keys.iter().any(|key| key.0 == output)
            || self.distinct.iter().flatten().any(|key| *key == output)
    }

    /// Whether volatile outputs or sets must wait for a sort that cannot defer them itself, because
    /// they return sets or `DISTINCT ON` follows.
    fn must_sort_first(&self) -> bool {
        let mut must_wait =
            self.sets.iter().any(|set| set.call.is_volatile() || self.distinct.is_some());
        if self.sort_keys.is_empty() || (!must_wait && self.distinct.is_none()) {
            return false;
        }
        for (at, (_, output)) in self.outputs.iter().enumerate() {
            if !self.is_key(at) {
                must_wait |= output.is_volatile();
            } else if reads_sets(output, &self.sets) {
                return false;
            }
        }
        must_wait
    }

    fn remove_duplicates(&self, rows: PlanNode, base: usize) -> PlanNode {
        match &self.distinct {
            Some(keys) => {
                PlanNode::Distinct(Box::new(rows), keys.iter().map(|at| base + at).collect())
            }
            None => rows,
        }
    }
}

impl QueryBinder<'_> {
    pub(in crate::bind) fn bind_select(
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
        let declared: Vec<_> = outputs.iter().map(|(_, output)| output.declared.clone()).collect();
        let sort_keys = order.iter().map(|(key, direction)| {
            Ok((self.bind_sort_key(key, &mut outputs, visible)?, *direction))
        });
        let mut sort_keys = sort_keys.collect::<SqlResult<Vec<_>>>()?;
        let distinct = self.bind_distinct(select, &mut outputs, visible, &sort_keys)?;
        for (at, direction) in &mut sort_keys {
            *direction = direction.for_key(&outputs[*at].1);
        }
        let aggregates = self.pending.aggregates.take().unwrap_or_default();
        let windows = self.pending.windows.take().unwrap_or_default();
        let grouping = self.bind_grouping(&select.group, &outputs[..visible])?;
        let sets = self.pending.sets.take().unwrap_or_default();
        let scope = self.scopes.pop().unwrap_or_default();
        self.pin_column_names(select);

        let mut tail = SelectTail { having, windows, sets, outputs, visible, sort_keys, distinct };
        let mut available = scope.list_slots();
        let has_calls = !aggregates.is_empty() || !self.pending.groupings.is_empty();
        let is_grouped = has_calls || !select.group.sets.is_empty() || select.having.is_some();
        let RowLockCalls { probes: mut lock_filters, locks } = self.bind_row_locks(&scope)?;
        if is_grouped || tail.sort_keys.is_empty() || tail.distinct.is_some() {
            lock_filters.extend(locks);
        } else {
            tail.outputs.extend(locks.into_iter().map(|call| (String::new(), call)));
        }
        plan = crate::optimize::filter(plan, lock_filters);
        if is_grouped {
            self.check_aggregation(&grouping, &aggregates, &scope, &mut tail)?;
            plan = self.plan_aggregation(plan, grouping, aggregates, &mut tail, &mut available)?;
        }
        if !tail.windows.is_empty() {
            let carried = tail.list_read_slots(available.iter().copied());
            let calls = std::mem::take(&mut tail.windows);
            available.extend(calls.iter().map(|call| call.slot));
            plan = PlanNode::Window { input: Box::new(plan), calls, carried };
        }
        if tail.must_sort_first() {
            plan = self.sort_before_outputs(plan, &mut tail, available)?;
        }
        plan = self.expand_sets(plan, std::mem::take(&mut tail.sets))?;
        let width = tail.outputs.len();
        let (mut output, base) =
            self.project(plan, std::mem::take(&mut tail.outputs), tail.visible)?;
        let sorted =
            sort_rows(output.plan, base..base + width, std::mem::take(&mut tail.sort_keys));
        output.plan = tail.remove_duplicates(sorted, base);
        // Grouping and sorting can have replaced the outputs by slots.
        declare_columns(&mut output.columns, declared);
        Ok(output)
    }

    /// Fails if the aggregation reads what is computed after it, or `tail` an ungrouped column.
    fn check_aggregation(
        &mut self,
        grouping: &BoundGrouping,
        aggregates: &[AggregateCall],
        scope: &NameScope,
        tail: &mut SelectTail,
    ) -> SqlResult<()> {
        let is_computed = |slot: usize| {
            aggregates.iter().chain(&tail.windows).any(|call| call.slot == slot)
                || self.pending.groupings.iter().any(|call| call.slot == slot)
        };
        let mut inputs = grouping.keys.iter().chain(crate::plan::walk::list_operands(aggregates));
        if inputs.any(|input| input.reads(is_computed)) {
            bail!(
                sqlstate::GROUPING_ERROR,
                "aggregate and window functions are not allowed in GROUP BY or in an aggregate"
            );
        }
        let key_sets = tail.take_key_sets(&grouping.keys);
        let mut ungrouped = grouping.list_ungrouped(scope);
        ungrouped.extend(key_sets.iter().map(|set| set.slots.start));
        for call in aggregates {
            for direct in call.arguments.iter().rev().take(call.direct_arguments) {
                check_grouping(direct, &grouping.keys, &ungrouped)?;
                if grouping.sets.len() > 1 && direct.reads(|slot| slot >= self.pending.first_slot) {
                    refuse!("a key of grouping sets before WITHIN GROUP", "Use UNION ALL.");
                }
            }
        }
        tail.list_exprs().try_for_each(|expr| check_grouping(expr, &grouping.keys, &ungrouped))?;
        if self.recorder.is_some() {
            self.note_needed_keys(&grouping.keys, scope, tail);
        }
        tail.sets.splice(0..0, key_sets);
        Ok(())
    }

    /// Records each table without whose primary key `tail` would read an ungrouped column.
    fn note_needed_keys(&mut self, keys: &[BoundExpr], scope: &NameScope, tail: &mut SelectTail) {
        for relation in &scope.relations {
            let Some(table) = &relation.table else { continue };
            let mut slots: Vec<_> = (relation.base..relation.base + table.width()).collect();
            slots.retain(|slot| keys.iter().all(|key| key.as_slot() != Some(*slot)));
            if tail.list_exprs().any(|expr| check_grouping(expr, keys, &slots).is_err()) {
                self.note_grouping_by_key(table);
            }
        }
    }

    /// Adds the aggregation and `HAVING`, and appends the slots that it writes to `available`.
    fn plan_aggregation(
        &mut self,
        input: PlanNode,
        grouping: BoundGrouping,
        calls: Vec<AggregateCall>,
        tail: &mut SelectTail,
        available: &mut Vec<usize>,
    ) -> SqlResult<PlanNode> {
        let key_sets = tail.take_key_sets(&grouping.keys);
        let is_plain = grouping.sets.len() == 1
            && key_sets.is_empty()
            && self.pending.groupings.is_empty()
            && !grouping.keys.iter().any(BoundExpr::is_volatile);
        if !is_plain && grouping.keys.iter().any(|key| StringTest::Equality.needs_key(key)) {
            return refuse_nondeterministic("this form of GROUP BY");
        }
        let input = Box::new(self.expand_sets(input, key_sets)?);
        let sets = if is_plain { Vec::new() } else { self.plan_grouping_sets(&grouping)? };
        let carried = tail.list_read_slots(available.iter().copied());
        available.extend(calls.iter().map(|call| call.slot));
        if let Some(set) = sets.first() {
            tail.list_exprs().for_each(|expr| grouping.replace_keys(expr, &set.key_slots));
            for (position, slot) in grouping.outputs.iter().zip(set.key_slots.iter()) {
                if let Some(position) = position {
                    let (_, output) = &mut tail.outputs[*position];
                    *output = BoundExpr::slot(*slot, output.result.clone());
                }
            }
            available.extend(set.key_slots.iter());
            available.extend(set.masks.iter().map(|(slot, _)| slot));
        }
        let keys = grouping.keys.into_iter().map(encode_for_equality).collect::<SqlResult<_>>()?;
        let groups = PlanNode::Aggregate { input, keys, sets, calls, carried };
        Ok(PlanNode::Filter(Box::new(groups), std::mem::take(&mut tail.having)))
    }

    /// Expands set-returning calls side by side, with one node for each level of nesting.
    fn expand_sets(
        &mut self,
        mut plan: PlanNode,
        mut pending: Vec<SetCall>,
    ) -> SqlResult<PlanNode> {
        while !pending.is_empty() {
            let slots: BTreeSet<_> = pending.iter().map(|set| set.slots.start).collect();
            let calls = pending
                .extract_if(.., |set| !set.call.reads(|slot| slots.contains(&slot)))
                .collect();
            plan = PlanNode::Expand {
                input: Box::new(plan),
                calls,
                ordinal_slot: self.allocate_slots(1)?,
            };
        }
        Ok(plan)
    }

    /// Computes only the keys of `tail`, and applies its sort and `DISTINCT ON`.
    fn sort_before_outputs(
        &mut self,
        input: PlanNode,
        tail: &mut SelectTail,
        available: Vec<usize>,
    ) -> SqlResult<PlanNode> {
        let width = tail.outputs.len();
        let base = self.allocate_slots(width)?;
        let mut keys =
            vec![BoundExpr::constant(crate::value::SqlValue::Null, SqlType::Unknown); width];
        for (at, key) in keys.iter_mut().enumerate() {
            if tail.is_key(at) {
                let (_, output) = &mut tail.outputs[at];
                let sorted = BoundExpr::slot(base + at, output.result.clone());
                *key = std::mem::replace(output, sorted);
            }
        }
        let keyed = PlanNode::Project(Box::new(input), keys, base);
        let mut sort =
            SortPlan::new(keyed, base..base + width, std::mem::take(&mut tail.sort_keys));
        sort.carried = tail.list_read_slots(available);
        let plan = tail.remove_duplicates(PlanNode::Sort(Box::new(sort)), base);
        tail.distinct = None;
        Ok(plan)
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
        let mut distinct: Vec<usize> = if on.is_empty() {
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
            bail!(
                sqlstate::INVALID_COLUMN_REFERENCE,
                "ORDER BY expressions must match those of SELECT DISTINCT"
            );
        }
        // Under a nondeterministic collation, a hidden column with the key replaces the string.
        for at in &mut distinct {
            let (_, output) = &outputs[*at];
            if StringTest::Equality.needs_key(output) {
                if output.is_volatile() {
                    return refuse_nondeterministic("DISTINCT of a volatile expression");
                }
                let key = encode_for_equality(self.record_use(output.clone())?)?;
                *at = outputs.len();
                outputs.push((String::new(), key));
            }
        }
        Ok(Some(distinct))
    }

    /// Binds a select list or `RETURNING` list, and expands each `*`.
    pub(in crate::bind) fn bind_items(&mut self, items: &[SelectItem]) -> SqlResult<NamedExprs> {
        let mut outputs = Vec::new();
        for item in items {
            let columns = match item {
                SelectItem::Expr(expr, alias) => {
                    let name = alias.clone().unwrap_or_else(|| self.name_column(expr));
                    if alias.is_none() {
                        self.note_implicit_alias(expr);
                    }
                    outputs.push((name, self.bind_expr(expr)?));
                    continue;
                }
                SelectItem::Star(None, _) => {
                    match self.scopes.last().filter(|scope| !scope.relations.is_empty()) {
                        Some(scope) => scope.columns.clone(),
                        None => bail!(
                            sqlstate::SYNTAX_ERROR,
                            "SELECT * with no tables specified is not valid"
                        ),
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
    pub(in crate::bind) fn spread_row(&mut self, row: &SyntaxExpr) -> SqlResult<NamedExprs> {
        let mut relations = self.scopes.iter().rev().flat_map(|scope| &scope.relations);
        if let SyntaxExpr::Name(path, _) = row
            && let Some(relation) = relations.find(|it| Some(&it.name) == path.last())
        {
            return Ok(relation.list_columns());
        }
        let row = self.bind_expr(row)?;
        let SqlType::Row(row_type) = &row.result else {
            bail!(sqlstate::WRONG_OBJECT_TYPE, "type {} is not composite", row.result)
        };
        let read = |(at, (name, result)): (usize, &(String, SqlType))| {
            Ok((
                name.clone(),
                BoundExpr::new(
                    ExprKind::Field(at),
                    vec![self.record_use(row.clone())?],
                    result.clone(),
                )
                .declared_as(row_type.declared[at].clone()),
            ))
        };
        row_type.fields.iter().enumerate().map(read).collect()
    }

    /// Adds a projection of `outputs`, of which the first `visible` are the query's columns. Also
    /// returns its first slot.
    pub(in crate::bind) fn project(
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
            column.declared.clone_from(&output.declared);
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
        // Equal expressions can differ in their collations. `ORDER BY x COLLATE "C"` arrives as a
        // conversion to bytes.
        let (value, order) = match strip_utf8_encoding(&key) {
            Some(text) => (text, TextOrder::Bytes),
            None => (&key, key.text_order().to_implicit()),
        };
        let has_order = |output: &BoundExpr| output.text_order().to_implicit() == order;
        let position = outputs.iter().position(|(_, output)| {
            (output == value && has_order(output))
                || (*output == key && key.result == SqlType::Bytea)
        });
        Ok(position.unwrap_or_else(|| {
            outputs.push((String::new(), key));
            outputs.len() - 1
        }))
    }
}
