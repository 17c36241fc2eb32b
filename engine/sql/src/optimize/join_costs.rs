//! The cost model of joins, and the search for the cheapest left-deep order by dynamic programming.
//! The unit of cost is one row of a full scan.
//!
//! An order grows by one input at a time. The inputs that it already has are *placed*. The next
//! input is joined to them by a *link*: index lookups or a hash table, whichever is cheaper.
//!
//! The *domain* of a join key is its number of distinct values. If 10,000 orders reference 100
//! customers, the domain is 100, and each customer is expected to match 10,000 / 100 orders.

use std::collections::BTreeMap;

use super::join_graph::{InputSet, JoinGraph, contains_input};
use super::joins::estimate_input_access;
use super::reads_any;
use crate::base::{SqlLimits, SqlResult};
use crate::catalog::TableField;
use crate::plan::host::ScanOperator;
use crate::plan::*;
use crate::syntax::keywords::IndexKind;
use crate::value::SqlMeter;

/// The maximum number of partial orders of each length that the search extends. With up to nine
/// inputs, none is dropped.
const PARTIAL_ORDERS_MAX: usize = 128;
/// The work that is charged for extending a partial order, and for estimating a new way to join.
const EXTENSION_WORK: usize = 8;
const LINK_WORK: usize = 256;
/// The cost of adding a row to a hash table, and of probing it or passing on a row.
const BUILD_COST: f64 = 0.5;
const ROW_COST: f64 = 0.15;
/// The memory that is assumed for a row of a hash table.
const HASHED_ROW_BYTES: usize = 192;
/// Multiplies the cost of a hash table that is unlikely to fit into memory.
const OVERFLOW_PENALTY: f64 = 16.0;
/// A planned hash join starts with lookups, until they reach this share of its cost. That bounds
/// the loss if the left side has far fewer rows than estimated.
const TRIAL_SHARE: f64 = 1.0 / 16.0;
/// The selectivity of a condition about which nothing is known.
pub(crate) const DEFAULT_SELECTIVITY: f64 = 0.4;
/// A sampled number of distinct values can be wrong by this factor.
const SAMPLING_ERROR: f64 = 4.0;
/// The number of left rows that are joined singly first, to measure how many rows a lookup reads.
pub(crate) const UNBATCHED_ROWS: u64 = 64;
/// Lookups that read more rows than this on average gain little from batches.
pub(crate) const ROWS_PER_KEY_MAX: usize = 32;

/// Whether an index can serve a list of the values of `key`.
pub(crate) fn can_batch_lookups(key: &BoundExpr) -> bool {
    use crate::value::SqlType::{Date, Int2, Int4, Int8, Text, Uuid};
    matches!(key.result.base(), Int2 | Int4 | Int8 | Uuid | Text | Date)
}

/// The costs of reading through an index, in the resource that limits the call: time or work units.
#[derive(Clone, Copy)]
pub(crate) struct AccessCosts {
    /// Starting a lookup.
    pub(crate) lookup: usize,
    /// Each row that it finds.
    pub(crate) fetch: usize,
    /// Replaces `lookup` for each key of a batch. Only timed calls use batches.
    pub(crate) batched_key: usize,
}

impl AccessCosts {
    pub(crate) const WORK_UNITS: Self = Self { lookup: 3, fetch: 1, batched_key: 3 };
    const TIME: Self = Self { lookup: 20, fetch: 4, batched_key: 1 };

    pub(crate) fn under(limits: &SqlLimits) -> Self {
        if limits.is_timed { Self::TIME } else { Self::WORK_UNITS }
    }

    /// The cost that is assumed for one run of a subquery or a user-defined function.
    pub(crate) fn subquery(self) -> usize {
        self.lookup + 4 * self.fetch
    }
}

/// The estimated size and cost of a plan.
#[derive(Clone, Copy, Default)]
pub(crate) struct RowEstimate {
    /// The rows without any condition.
    pub(crate) total: f64,
    /// The rows that its access path reads.
    pub(crate) examined: f64,
    /// The rows that it returns.
    pub(crate) rows: f64,
    pub(crate) cost: f64,
}

impl RowEstimate {
    pub(crate) fn new(rows: f64, cost: f64) -> Self {
        Self { total: rows, examined: rows, rows, cost }
    }
}

/// The number of distinct values in a column, before any condition.
#[derive(Clone, Copy)]
pub(crate) struct DistinctValues {
    pub(crate) count: f64,
    /// Whether `count` is known, and not extrapolated from a sample.
    pub(crate) is_exact: bool,
}

/// How an input can be joined to the rows of some others. Costs are for each of those rows.
#[derive(Clone, Copy)]
struct LinkEstimate {
    /// Whether all pairs of rows are compared. Inequalities do not change that, and their
    /// selectivity is only a guess, so trusting them could multiply the dimensions of a star join.
    is_cross_join: bool,
    /// The expected number of matching rows.
    matches: f64,
    /// The cost of an index lookup, which is infinite without an index.
    lookup_cost: f64,
    /// The part of `lookup_cost` that is saved once lookups are batched.
    batch_saving: f64,
    /// The cost of probing a hash table of the input.
    probe_cost: f64,
}

/// One side of a join equality.
#[derive(Clone, Copy, PartialEq)]
struct KeyOperand {
    input: usize,
    /// The column's slot, or `None` if the operand is not a plain column.
    slot: Option<usize>,
}

/// An equality between a value of the next input and one of the placed inputs.
struct KeyEstimate {
    /// The next input's column.
    slot: Option<usize>,
    /// The values of placed inputs that it equals.
    partners: Vec<KeyOperand>,
    /// The number of values from which both sides are drawn.
    domain: f64,
}

impl KeyEstimate {
    fn has_partner_in(&self, input: usize) -> bool {
        self.partners.iter().any(|partner| partner.input == input)
    }
}

/// One input in a join order, with the estimated rows and cost of the join up to and including it.
#[derive(Clone, Copy)]
pub(crate) struct OrderPrefix {
    input: usize,
    /// For a hash join, the cost to spend on lookups before hashing. See [`TRIAL_SHARE`].
    trial_cost: Option<usize>,
    pub(crate) rows: f64,
    pub(crate) cost: f64,
}

/// The estimates for one join.
pub(crate) struct JoinCosts<'g> {
    graph: &'g JoinGraph,
    inputs: Vec<RowEstimate>,
    /// The distinct values of the key columns, by slot.
    columns: &'g BTreeMap<usize, DistinctValues>,
    access: AccessCosts,
    hashed_rows_max: f64,
    /// Caches [`Self::estimate_link`], by the input and those of its neighbors that are placed.
    links: BTreeMap<(usize, InputSet), LinkEstimate>,
}

impl ScanPlan {
    fn find_slot(&self, field: &TableField) -> Option<usize> {
        if let TableField::Column(position) = field { Some(self.base + position) } else { None }
    }

    /// Whether a unique index has only columns whose slots pass `test`.
    pub(crate) fn is_unique_by(&self, test: impl Fn(usize) -> bool) -> bool {
        self.table.definition.indexes.iter().any(|index| {
            index.kind != IndexKind::Plain
                && !index.is_partial
                && index.fields.iter().all(|field| self.find_slot(field).is_some_and(&test))
        })
    }
}

/// The cost of a complete or partial order.
pub(crate) fn get_cost(order: &[OrderPrefix]) -> f64 {
    order.last().map_or(0.0, |prefix| prefix.cost)
}

impl<'g> JoinCosts<'g> {
    pub(crate) fn new(
        graph: &'g JoinGraph,
        inputs: Vec<RowEstimate>,
        columns: &'g BTreeMap<usize, DistinctValues>,
        limits: &SqlLimits,
    ) -> Self {
        let hashed_rows_max = (limits.cache_bytes_max() / HASHED_ROW_BYTES) as f64;
        Self {
            graph,
            inputs,
            columns,
            access: AccessCosts::under(limits),
            hashed_rows_max,
            links: BTreeMap::new(),
        }
    }

    /// The largest number of distinct values among equated `columns`. Without evidence, the column
    /// of the smallest input is assumed to be a key that the others reference.
    fn estimate_domain(&self, columns: &[KeyOperand]) -> f64 {
        let mut exact = 0.0_f64;
        let mut sampled = 0.0_f64;
        let mut smallest_input = f64::MAX;
        let mut has_unknown = false;
        for KeyOperand { input, slot } in columns {
            smallest_input = smallest_input.min(self.inputs[*input].total);
            match slot.and_then(|slot| self.columns.get(&slot)) {
                Some(values) if values.is_exact => exact = exact.max(values.count),
                Some(values) => sampled = sampled.max(values.count),
                None => has_unknown = true,
            }
        }
        // Trust an exact count, unless a sample exceeds it by more than sampling can explain.
        let known = if sampled > exact * SAMPLING_ERROR { sampled } else { exact };
        known.max(if has_unknown { smallest_input } else { 0.0 }).max(1.0)
    }

    /// Describes `condition`, if it is an equality by which `input` can be hashed.
    fn estimate_key(
        &self,
        condition: &BoundExpr,
        input: usize,
        placed: InputSet,
    ) -> Option<KeyEstimate> {
        let inputs = &self.graph.group.inputs;
        let find_placed = |value: &BoundExpr| {
            (0..inputs.len())
                .find(|it| contains_input(placed, *it) && reads_any(value, &inputs[*it].slots))
        };
        let (ExprKind::Compare(ValueComparison::EQUAL), [a, b]) =
            (&condition.kind, &condition.operands[..])
        else {
            return None;
        };
        let (own, other) = if reads_any(a, &inputs[input].slots) { (a, b) } else { (b, a) };
        if reads_any(other, &inputs[input].slots) || find_placed(own).is_some() {
            return None;
        }
        let mut columns = vec![
            KeyOperand { input, slot: own.as_slot() },
            KeyOperand { input: find_placed(other)?, slot: other.as_slot() },
        ];
        // All columns that are transitively equal to the key share its domain.
        if let Some(class) =
            self.graph.classes.iter().find(|class| class.iter().any(|it| it.column == *other))
        {
            columns.extend(
                class.iter().map(|it| KeyOperand { input: it.input, slot: it.column.as_slot() }),
            );
        }
        let domain = self.estimate_domain(&columns);
        columns.retain(|column| contains_input(placed, column.input));
        Some(KeyEstimate { slot: own.as_slot(), partners: columns, domain })
    }

    fn is_unique_by(&self, input: usize, test: impl Fn(usize) -> bool) -> bool {
        self.graph.group.inputs[input].plan.as_scan().is_some_and(|scan| scan.is_unique_by(test))
    }

    /// The number of combinations of `keys`. Keys that all come from one input are not independent:
    /// they are probably a composite foreign key.
    fn combine_domains(&self, input: usize, keys: &[&KeyEstimate]) -> f64 {
        let mut combinations: f64 = keys.iter().map(|key| key.domain).product();
        let Some(first_key) = keys.first() else { return combinations };
        for partner in &first_key.partners {
            if keys.iter().all(|key| key.has_partner_in(partner.input)) {
                // A foreign key has at most as many values as the referenced side has rows.
                let referenced_rows = self.estimate_referenced_rows(input, partner.input, keys);
                combinations = combinations.min(referenced_rows);
            }
        }
        // There are at least as many combinations as any single key has values.
        keys.iter().map(|key| key.domain).fold(combinations, f64::max)
    }

    /// The rows of the referenced side, if `keys` are a foreign key between `input` and `partner`.
    /// That is the side on which the keys are unique, or else presumably the larger one.
    fn estimate_referenced_rows(&self, input: usize, partner: usize, keys: &[&KeyEstimate]) -> f64 {
        let is_own_key = |slot: usize| keys.iter().any(|key| key.slot == Some(slot));
        let is_partner_key = |slot: usize| {
            let column = KeyOperand { input: partner, slot: Some(slot) };
            keys.iter().any(|key| key.partners.contains(&column))
        };
        let own_rows = self.inputs[input].total;
        let partner_rows = self.inputs[partner].total;
        if self.is_unique_by(input, is_own_key) {
            own_rows
        } else if self.is_unique_by(partner, is_partner_key) {
            partner_rows
        } else {
            own_rows.max(partner_rows)
        }
    }

    /// The rows that one lookup reads through the best index on some of `keys`.
    fn estimate_indexed_rows(
        &self,
        input: usize,
        scan: &ScanPlan,
        keys: &[KeyEstimate],
    ) -> Option<f64> {
        let local = scan.narrow_by(self.graph.list_local(input));
        let is_fixed = |field: &TableField| {
            local.iter().any(|condition| {
                let ConditionPlan::Test(test) = condition else { return false };
                test.field == *field
                    && matches!(test.operator, ScanOperator::Equal | ScanOperator::In)
            })
        };
        let indexes = scan.table.definition.indexes.iter().filter(|index| !index.is_partial);
        let estimates = indexes.filter_map(|index| {
            let mut rows = self.inputs[input].total;
            // The index is usable up to its first column that neither a join key nor a local `=` or
            // `IN` condition fixes.
            let mut used_keys = Vec::new();
            for field in &index.fields {
                let slot = scan.find_slot(field);
                if let Some(key) = keys.iter().find(|key| slot.is_some() && key.slot == slot) {
                    used_keys.push(key);
                } else if is_fixed(field) {
                    rows = self.inputs[input].examined;
                } else {
                    break;
                }
            }
            (!used_keys.is_empty()).then(|| rows / self.combine_domains(input, &used_keys))
        });
        estimates.reduce(f64::min)
    }

    /// The cost of one lookup of `input` by `keys`, or by other conditions if there are none.
    fn estimate_lookup(&self, input: usize, keys: &[KeyEstimate], domain: f64) -> f64 {
        if keys.is_empty() {
            return self.access.subquery() as f64;
        }
        let estimate = self.inputs[input];
        let start_cost = self.access.lookup as f64;
        let fetch_cost = self.access.fetch as f64;
        if let Some(scan) = self.graph.group.inputs[input].plan.as_scan() {
            let indexed_rows = self.estimate_indexed_rows(input, scan, keys);
            return start_cost + indexed_rows.unwrap_or(estimate.total / domain) * fetch_cost;
        }
        // Any other plan, such as a subquery, does one key's share of its work plus a lookup of its
        // own. Costs are measured in scanned rows, so that work is priced as so many fetched rows.
        let equivalent_rows = estimate.cost / domain + start_cost;
        start_cost + equivalent_rows * fetch_cost
    }

    /// Estimates joining `input` to one row of the `placed` inputs. Equalities divide its rows by
    /// their domain, and each other condition keeps [`DEFAULT_SELECTIVITY`] of the rest.
    fn estimate_link(&self, input: usize, placed: InputSet) -> LinkEstimate {
        let joined = &self.graph.group.inputs[input];
        let subquery_cost = self.access.subquery() as f64;
        // A lateral input runs again for each row, like a subquery, and cannot be hashed.
        if joined.is_lateral {
            return LinkEstimate {
                is_cross_join: false,
                matches: 1.0,
                lookup_cost: subquery_cost,
                batch_saving: 0.0,
                probe_cost: f64::INFINITY,
            };
        }
        let equalities = self.graph.list_equalities(input, placed);
        let mut linked = self.graph.list_linked(input, placed);
        linked.extend(&equalities);
        let keys: Vec<_> =
            linked.iter().filter_map(|it| self.estimate_key(it, input, placed)).collect();
        let domain = self.combine_domains(input, &keys.iter().collect::<Vec<_>>());
        let (_, has_lookup) =
            estimate_input_access(&joined.plan, &self.graph.list_local(input), &linked);
        let candidates = self.inputs[input].rows / domain;
        let other_condition_count = linked.len() - keys.len();
        let mut matches = candidates;
        for _ in 0..other_condition_count {
            matches *= DEFAULT_SELECTIVITY;
        }
        if has_lookup && keys.is_empty() {
            // An index serves a list or an `OR` of equalities, which behaves like a foreign key.
            let others = (0..self.inputs.len()).filter(|other| contains_input(placed, *other));
            let columns: Vec<_> = others
                .chain([input])
                .map(|other| KeyOperand { input: other, slot: None })
                .collect();
            matches = candidates / self.estimate_domain(&columns);
        }
        // Assume the worst case: every value varies by row, and no subquery result is cached.
        let is_row_slot = |_: usize| true;
        let is_loaded = |_: usize| false;
        let is_costly = linked.iter().any(|it| it.is_costly(&is_row_slot, &is_loaded));
        let test_cost = if is_costly { subquery_cost } else { ROW_COST };
        let lookup_cost =
            if has_lookup { self.estimate_lookup(input, &keys, domain) } else { f64::INFINITY };
        let AccessCosts { lookup, fetch, batched_key } = self.access;
        let is_batched = keys.len() == 1
            && other_condition_count == 0
            && matches!(joined.plan, PlanNode::Scan(_))
            && can_batch_lookups(&linked[0].operands[0])
            && lookup_cost <= (lookup + ROWS_PER_KEY_MAX * fetch) as f64;
        // A key without a match costs as much as one row.
        let batched_cost = (lookup_cost - lookup as f64).max(fetch as f64) + batched_key as f64;
        LinkEstimate {
            is_cross_join: linked.is_empty()
                || (keys.is_empty() && !has_lookup && candidates > 1.0),
            // A left join returns a row even without a match.
            matches: if joined.outer_on.is_some() { matches.max(1.0) } else { matches },
            lookup_cost: lookup_cost + matches * test_cost,
            batch_saving: if is_batched { (lookup_cost - batched_cost).max(0.0) } else { 0.0 },
            probe_cost: ROW_COST + candidates * test_cost,
        }
    }

    fn load_link(&mut self, input: usize, placed: InputSet) -> LinkEstimate {
        let neighbors = placed & self.graph.neighbors[input];
        if let Some(link) = self.links.get(&(input, neighbors)) {
            return *link;
        }
        let link = self.estimate_link(input, neighbors);
        self.links.insert((input, neighbors), link);
        link
    }

    /// Joins `input` to `order`, which has the inputs in `placed`, with the cheaper method.
    fn extend_order(
        &mut self,
        order: &[OrderPrefix],
        placed: InputSet,
        input: usize,
    ) -> OrderPrefix {
        let right = self.inputs[input];
        let Some(left) = order.last() else {
            return OrderPrefix {
                input,
                trial_cost: None,
                rows: right.rows.max(1.0),
                cost: right.cost,
            };
        };
        let link = self.load_link(input, placed);
        let penalty = if right.rows > self.hashed_rows_max { OVERFLOW_PENALTY } else { 1.0 };
        let build_cost = (right.cost + right.rows * BUILD_COST) * penalty;
        let hash_cost = build_cost + left.rows * link.probe_cost;
        let batched_rows = (left.rows - UNBATCHED_ROWS as f64).max(0.0);
        let lookup_cost = left.rows * link.lookup_cost - batched_rows * link.batch_saving;
        OrderPrefix {
            input,
            trial_cost: (hash_cost < lookup_cost).then_some((build_cost * TRIAL_SHARE) as usize),
            rows: (left.rows * link.matches).max(1.0),
            cost: left.cost + hash_cost.min(lookup_cost),
        }
    }

    /// Estimates the join in the order of `positions`.
    pub(crate) fn estimate_order(&mut self, positions: &[usize]) -> Vec<OrderPrefix> {
        let mut order = Vec::new();
        let mut placed = 0;
        for input in positions {
            order.push(self.extend_order(&order, placed, *input));
            placed |= 1 << input;
        }
        order
    }

    /// The inputs that can follow `placed`. A cross join is considered only as a last resort.
    fn list_next_inputs(&mut self, placed: InputSet) -> Vec<usize> {
        let inputs = &self.graph.group.inputs;
        // A left-joined or lateral input must follow all the inputs that are written before it.
        let first_remaining = placed.trailing_ones() as usize;
        let allowed: Vec<_> = (0..inputs.len())
            .filter(|it| {
                !contains_input(placed, *it) && (inputs[*it].is_movable() || *it == first_remaining)
            })
            .collect();
        let mut linked = allowed.clone();
        linked.retain(|input| placed != 0 && !self.load_link(*input, placed).is_cross_join);
        if linked.is_empty() { allowed } else { linked }
    }

    /// Finds the cheapest order. Each round extends every partial order by one input, and keeps the
    /// cheapest order for each resulting set of inputs.
    pub(crate) fn search(&mut self, meter: &mut SqlMeter) -> SqlResult<Vec<OrderPrefix>> {
        let mut orders: Vec<(InputSet, Vec<OrderPrefix>)> = vec![(0, Vec::new())];
        for _ in 0..self.inputs.len() {
            let mut extended = BTreeMap::<InputSet, Vec<OrderPrefix>>::new();
            for (placed, order) in &orders {
                let links_before = self.links.len();
                for input in self.list_next_inputs(*placed) {
                    meter.spend(EXTENSION_WORK)?;
                    let next = self.extend_order(order, *placed, input);
                    let best = extended.entry(placed | (1 << input)).or_default();
                    if best.last().is_none_or(|known| next.cost < known.cost) {
                        *best = [&order[..], &[next]].concat();
                    }
                }
                meter.spend((self.links.len() - links_before) * LINK_WORK)?;
            }
            orders = extended.into_iter().collect();
            orders.sort_by(|(_, a), (_, b)| get_cost(a).total_cmp(&get_cost(b)));
            orders.truncate(PARTIAL_ORDERS_MAX);
        }
        Ok(orders.swap_remove(0).1)
    }

    /// The cost of testing a costly filter right after `prefix`, for comparing its positions.
    fn estimate_filter_after(&self, prefix: OrderPrefix) -> f64 {
        let test_cost = prefix.rows * self.access.subquery() as f64;
        let wasted_on_rejected_rows = prefix.cost * (1.0 - DEFAULT_SELECTIVITY);
        test_cost + wasted_on_rejected_rows
    }

    /// Converts `order` to join steps, and places each of the graph's costly filters. Testing one
    /// early shrinks the later joins, but testing it after a selective join runs it on fewer rows,
    /// so it goes to the step with the lowest total cost.
    pub(crate) fn list_steps(&self, order: &[OrderPrefix]) -> Vec<JoinStep> {
        let to_step = |it: &OrderPrefix| JoinStep {
            input: it.input,
            buffer_after: it.trial_cost,
            filters: Vec::new(),
        };
        let mut steps: Vec<_> = order.iter().map(to_step).collect();
        let cost_at = |position: &usize| self.estimate_filter_after(order[*position]);
        for (filter, input) in &self.graph.costly_filters {
            let possible = (0..order.len()).skip_while(|position| order[*position].input != *input);
            let best = possible.min_by(|a, b| cost_at(a).total_cmp(&cost_at(b)));
            steps[best.unwrap_or(order.len() - 1)].filters.push(filter.clone());
        }
        steps
    }
}
