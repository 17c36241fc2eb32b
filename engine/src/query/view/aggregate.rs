//! Hash aggregation for queries such as:
//! `{"group_by": ["city"], "aggregates": {"n": {"count": "*"}, "total": {"sum": "amount"}}}`.
//!
//! One pass over all matches keeps a row for each group, in bounded memory. Rows are sorted by the
//! query's order, with the group's values breaking ties, so groups paginate as exactly as documents
//! do.

use std::cmp::Ordering;

use aerodb_proto::{Collection, SqlColumn};
use indexmap::map::Entry;
use parking_lot::Mutex;

use super::cursor::{self, CursorPosition, PagePosition};
use super::first_group_rows::FirstGroupRows;
use super::list::{CountMode, DocumentPage, ListQuery, QueryCost, fingerprint};
use super::plan::{self, PlannedAccess};
use super::scan::parts::MemoryBudget;
use super::scan::run::QueryRun;
use super::{QueryError, StateView};
use crate::base::exact_sum::{EXACT_SUM_BYTES, ExactSum};
use crate::base::hash_maps::IndexMap;
use crate::catalog::field_access::name_field;
use crate::document::date_time::{comparable, is_among};
use crate::document::ids::parse_integer_id;
use crate::document::index::encode;
use crate::document::json::{FieldPath, PathMatch, Value};
use crate::document::order::{SortKey, SortOrder, StringOrder, is_number_column};

/// The maximum number of paths in a grouping.
pub const GROUP_PATHS_MAX: usize = 8;
/// The maximum number of aggregates in a grouping.
pub const AGGREGATES_MAX: usize = 32;

/// A `group_by` with its aggregates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouping {
    /// Documents with equal values in these fields form a group. Without fields all documents are
    /// one group.
    pub group_by: Vec<FieldPath>,
    /// The aggregates, with their names in the response.
    pub aggregates: Vec<(String, Aggregate)>,
}

/// An aggregate of a group. Documents without the field, or with null, do not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Aggregate {
    /// The number of documents that have the field, or of all documents if there is no path.
    Count(Option<FieldPath>),
    /// The number of documents in which the field is a number.
    Numbers(FieldPath),
    /// The sum of all numbers. It is an integer if all of them are and it fits 64 bits.
    Sum(FieldPath),
    /// The mean of all numbers, or null if there are none.
    Avg(FieldPath),
    /// The smallest value in the total order of values, or null if there is none.
    Min(FieldPath),
    /// The greatest value, or null if there is none.
    Max(FieldPath),
}

/// The running state of one aggregate of a group.
enum AggregateState {
    Count(u64),
    /// Integers and floats, each summed exactly: the order of documents does not matter.
    Sum {
        integer_sum: i128,
        float: Option<ExactSum>,
        numbers: u64,
    },
    Extreme(Option<Value>),
}

impl AggregateState {
    /// Heap memory, as [`Aggregate::add`] counts it.
    fn bytes(&self) -> isize {
        match self {
            AggregateState::Sum { float: Some(_), .. } => EXACT_SUM_BYTES as isize,
            AggregateState::Extreme(Some(value)) => value.heap_bytes() as isize,
            _ => 0,
        }
    }
}

/// A group's `group_by` values, and the running state of each aggregate.
struct GroupState {
    values: Vec<Value>,
    states: Vec<AggregateState>,
}

impl Aggregate {
    fn create_state(&self) -> AggregateState {
        match self {
            Aggregate::Count(_) => AggregateState::Count(0),
            Aggregate::Numbers(_) | Aggregate::Sum(_) | Aggregate::Avg(_) => {
                AggregateState::Sum { integer_sum: 0, float: None, numbers: 0 }
            }
            Aggregate::Min(_) | Aggregate::Max(_) => AggregateState::Extreme(None),
        }
    }

    fn path(&self) -> Option<&FieldPath> {
        match self {
            Aggregate::Count(path) => path.as_ref(),
            Aggregate::Numbers(path)
            | Aggregate::Sum(path)
            | Aggregate::Avg(path)
            | Aggregate::Min(path)
            | Aggregate::Max(path) => Some(path),
        }
    }

    fn reads_integer_ids(&self) -> bool {
        matches!(self.path().and_then(FieldPath::string_order), Some(StringOrder::IntegerId))
    }

    /// Adds a document; returns by how many bytes the state has grown.
    fn add(&self, state: &mut AggregateState, document: &Value) -> Result<isize, QueryError> {
        let value = match self.path() {
            None => None,
            Some(path) => match read_single_value(path, document)? {
                Value::Null | Value::Verbatim(_) => return Ok(0),
                value => Some(value),
            },
        };
        match (state, value) {
            (AggregateState::Count(count), _) => *count += 1,
            (AggregateState::Sum { integer_sum, float, numbers }, Some(value)) => {
                let had_no_floats = float.is_none();
                match value {
                    Value::Int(int) => *integer_sum += i128::from(*int),
                    Value::UInt(int) => *integer_sum += i128::from(*int),
                    Value::Float(number) => float.get_or_insert_with(ExactSum::new).add(*number),
                    Value::Decimal(number) => {
                        float.get_or_insert_with(ExactSum::new).add(number.to_float());
                    }
                    Value::String(id) if self.reads_integer_ids() => {
                        let Some(number) = parse_integer_id(id) else { return Ok(0) };
                        *integer_sum += i128::from(number);
                    }
                    _ => return Ok(0),
                }
                *numbers += 1;
                let grown = if had_no_floats && float.is_some() { EXACT_SUM_BYTES } else { 0 };
                return Ok(grown as isize);
            }
            (AggregateState::Extreme(extreme), Some(value)) => {
                return Ok(self.update_extreme(extreme, value));
            }
            (AggregateState::Sum { .. } | AggregateState::Extreme(_), None) => {}
        }
        Ok(0)
    }

    /// Replaces an extreme by `value` if that is more extreme; returns by how many bytes the state
    /// has grown.
    fn update_extreme(&self, extreme: &mut Option<Value>, value: &Value) -> isize {
        let more_extreme =
            if matches!(self, Aggregate::Min(_)) { Ordering::Less } else { Ordering::Greater };
        let is_date_time = self.path().is_some_and(FieldPath::is_date_time);
        // Among equal values, the smallest serialization wins, so the scan order does not matter.
        let replaces = |extreme: &Value| match is_date_time {
            true => {
                let (a, b) = (comparable(value), comparable(extreme));
                a.compare(&b) == more_extreme || (a == b && value.to_bytes() < extreme.to_bytes())
            }
            false => {
                let ordering = self.path().map(|path| path.compare_values(value, extreme));
                ordering == Some(more_extreme) || is_preferred_form(value, extreme)
            }
        };
        if !extreme.as_ref().is_none_or(replaces) {
            return 0;
        }
        let former = extreme.replace(value.clone()).map_or(0, |former| former.heap_bytes());
        value.heap_bytes() as isize - former as isize
    }

    /// Merges the state of other documents.
    fn merge_state(&self, state: &mut AggregateState, other: AggregateState) {
        match (state, other) {
            (AggregateState::Count(count), AggregateState::Count(more)) => *count += more,
            (
                AggregateState::Sum { integer_sum, float, numbers },
                AggregateState::Sum { integer_sum: w, float: f, numbers: n },
            ) => {
                *integer_sum += w;
                *numbers += n;
                match (float, f) {
                    (Some(float), Some(more)) => float.add_sum(more),
                    (float @ None, more) => *float = more,
                    (Some(_), None) => {}
                }
            }
            (AggregateState::Extreme(extreme), AggregateState::Extreme(Some(value))) => {
                self.update_extreme(extreme, &value);
            }
            // Each aggregate has one kind of state.
            _ => {}
        }
    }

    fn finalize(&self, state: AggregateState) -> Value {
        match (self, state) {
            (_, AggregateState::Count(count)) => Value::from(count),
            (_, AggregateState::Extreme(extreme)) => extreme.unwrap_or(Value::Null),
            (Aggregate::Numbers(_), AggregateState::Sum { numbers, .. }) => Value::from(numbers),
            (Aggregate::Avg(_), AggregateState::Sum { numbers: 0, .. }) => Value::Null,
            (Aggregate::Avg(_), AggregateState::Sum { integer_sum, float, numbers }) => {
                let mut sum = float.unwrap_or_else(ExactSum::new);
                sum.add_whole(integer_sum);
                float_to_json(sum.rounded() / numbers as f64)
            }
            (_, AggregateState::Sum { integer_sum, float: Some(mut sum), .. }) => {
                sum.add_whole(integer_sum);
                float_to_json(sum.rounded())
            }
            (_, AggregateState::Sum { integer_sum, float: None, .. }) => {
                match (i64::try_from(integer_sum), u64::try_from(integer_sum)) {
                    (Ok(int), _) => Value::Int(int),
                    (_, Ok(int)) => Value::UInt(int),
                    _ => float_to_json(integer_sum as f64),
                }
            }
        }
    }
}

/// Whether `value` should represent both of two equal values, such as 1 and 1.0. The choice does
/// not depend on which comes first.
fn is_preferred_form(value: &Value, other: &Value) -> bool {
    !are_identical(value, other) && value.equals(other) && value.to_bytes() < other.to_bytes()
}

/// Whether both serialize identically. False negatives are possible.
fn are_identical(value: &Value, other: &Value) -> bool {
    match (value, other) {
        // `==` ignores the sign of zero, also inside arrays and objects.
        (Value::Float(a), Value::Float(b)) => a.to_bits() == b.to_bits(),
        (Value::Array(_) | Value::Object(_), _) => false,
        _ => value == other,
    }
}

/// A float as JSON: null if it is not finite.
fn float_to_json(float: f64) -> Value {
    if float.is_finite() { Value::Float(float) } else { Value::Null }
}

/// The single value at a path; null if there is none.
fn read_single_value<'v>(path: &FieldPath, document: &'v Value) -> Result<&'v Value, QueryError> {
    match path.single(document) {
        PathMatch::One(value) => Ok(value),
        PathMatch::Missing => Ok(&Value::Null),
        PathMatch::Many => {
            let problem = format!("`{path}` traverses an array of objects and has no single value");
            Err(QueryError::InvalidGroup(problem))
        }
    }
}

impl Grouping {
    /// Marks `fields` to be compared as timestamps, also in `order`, which refers to the fields of
    /// the response.
    pub(super) fn compare_date_times(&mut self, fields: &[String], order: &mut SortOrder) {
        let extremes = self.aggregates.iter_mut().filter_map(|(name, aggregate)| match aggregate {
            Aggregate::Min(path) | Aggregate::Max(path) => Some((name.clone(), path)),
            _ => None,
        });
        let groups = self.group_by.iter_mut().map(|path| (path.to_string(), path));
        let mut date_time_names = Vec::new();
        for (name, path) in groups.chain(extremes).filter(|(_, path)| is_among(fields, "", path)) {
            *path = path.clone().into_date_time();
            date_time_names.push(name);
        }
        order.mark_date_times(|path| date_time_names.contains(&path.to_string()));
    }

    /// Makes `min`, `max` and `order` compare strings as the types of these columns require, and
    /// sums read integer keys as numbers.
    pub(super) fn apply_column_types(&mut self, columns: &[SqlColumn], order: &mut SortOrder) {
        let find = |path: &FieldPath| StringOrder::find(columns, path);
        let groups = self.group_by.iter().filter_map(|path| Some((path.to_string(), find(path)?)));
        let mut typed: Vec<_> = groups.collect();
        for (name, aggregate) in &mut self.aggregates {
            if let Aggregate::Min(path) | Aggregate::Max(path) = aggregate
                && let Some(string_order) = find(path)
            {
                path.set_string_order(string_order.clone());
                typed.push((name.clone(), string_order));
            }
            if let Aggregate::Numbers(path) | Aggregate::Sum(path) | Aggregate::Avg(path) =
                aggregate
                && let [field] = path.segments()
                && columns.iter().any(|it| it.stores_integer_id && name_field(it) == field.name())
            {
                path.set_string_order(StringOrder::IntegerId);
            }
        }
        order.mark_string_orders(|path| {
            let name = path.to_string();
            typed.iter().find(|(known, _)| *known == name).map(|(_, found)| found.clone())
        });
        self.mark_numbers(columns, order);
    }

    /// Marks the number columns that `min`, `max` and `order` compare.
    fn mark_numbers(&mut self, columns: &[SqlColumn], order: &mut SortOrder) {
        let groups = self.group_by.iter().filter(|path| is_number_column(columns, path));
        let mut names: Vec<String> = groups.map(ToString::to_string).collect();
        for (name, aggregate) in &mut self.aggregates {
            if let Aggregate::Min(path) | Aggregate::Max(path) = aggregate
                && is_number_column(columns, path)
            {
                path.mark_number();
                names.push(name.clone());
            }
        }
        order.mark_numbers(|path| names.contains(&path.to_string()));
    }

    /// Calls `visit` with every path that the grouping reads.
    pub(crate) fn each_path<'g>(&'g self, visit: &mut dyn FnMut(&'g FieldPath)) {
        self.group_by.iter().for_each(&mut *visit);
        self.aggregates.iter().filter_map(|(_, aggregate)| aggregate.path()).for_each(visit);
    }

    /// Whether it asks for nothing but the number of all documents.
    fn only_counts(&self) -> bool {
        let is_count = |(_, aggregate): &(String, Aggregate)| *aggregate == Aggregate::Count(None);
        self.group_by.is_empty() && self.aggregates.iter().all(is_count)
    }

    /// Builds the query that reads the input documents of the grouped `query`.
    pub(super) fn documents(&self, query: &ListQuery) -> ListQuery {
        ListQuery {
            order: SortOrder::default(),
            // All matches are needed, so the planner must not count on an early end.
            limit: plan::ALL,
            offset: 0,
            cursor: None,
            count: CountMode::None,
            ..query.clone()
        }
    }
}

impl StateView {
    /// Returns a page of groups. `query.order` refers to the fields of the response.
    pub(super) fn list_groups(
        &self,
        collection: &Collection,
        query: &ListQuery,
        grouping: &Grouping,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        let (position, revision) = self.resolve_cursor(collection, query)?;
        let documents = grouping.documents(query);
        let plan = self.plan_to_run(collection, &documents, revision)?;
        let actual = Mutex::default();
        let run = QueryRun::new(self, collection, &documents, revision, expired, &actual);
        let groups = self.collect_groups(&run, &plan.access, grouping)?;
        let count = (query.count != CountMode::None).then_some(groups.rows.len() as u64);
        // Each page recomputes all groups, which are the same at a fixed revision. It then skips
        // either a number of groups, or all groups up to the sort position `last`.
        let (skipped, last) = match position {
            None => (query.offset, None),
            Some(CursorPosition::Key(key, id)) => (0, Some((key, id))),
            Some(CursorPosition::Groups(passed)) => {
                let passed = usize::try_from(passed).unwrap_or(usize::MAX);
                let issued = self.find_issuing_revision(collection, query)?;
                if issued == revision {
                    (passed, None)
                } else {
                    // Groups have come and gone since, so look up the last one that was returned.
                    let plan = self.plan_to_run(collection, &documents, issued)?;
                    let run = QueryRun::new(self, collection, &documents, issued, expired, &actual);
                    let bytes_max = self.limits.query_bytes_max;
                    let mut returned = FirstGroupRows::new(&query.order, passed, bytes_max);
                    for (key, group) in self.collect_groups(&run, &plan.access, grouping)?.rows {
                        returned.add(GroupRow::from_group(key, group, grouping, &query.order)?)?;
                    }
                    let last = returned.into_sorted()?.into_iter().take(passed).next_back();
                    (0, last.map(|row| row.position))
                }
            }
            Some(CursorPosition::Document(_)) => return Err(cursor::invalid()),
        };
        // One extra row shows whether there is a next page.
        let wanted = skipped.saturating_add(query.limit).saturating_add(1);
        let mut first = FirstGroupRows::new(&query.order, wanted, self.limits.query_bytes_max);
        // The number of groups before this page. A cursor stores it if the sort key is too long.
        let mut passed = skipped;
        for (key, group) in groups.rows {
            let row = GroupRow::from_group(key, group, grouping, &query.order)?;
            if last.as_ref().is_some_and(|last| query.order.compare(&row.position, last).is_le()) {
                passed += 1;
            } else {
                first.add(row)?;
            }
        }
        let mut rest = first.into_sorted()?.into_iter().skip(skipped);
        let page: Vec<GroupRow> = rest.by_ref().take(query.limit).collect();
        let next_cursor = match (rest.next(), page.last()) {
            (Some(_), Some(last)) => {
                let (key, id) = last.position.clone();
                let passed = (passed + page.len()) as u64;
                Some(self.seal_cursor(
                    PagePosition { revision, key, id },
                    passed,
                    &fingerprint(collection, query),
                )?)
            }
            _ => None,
        };
        let items: Vec<_> = page.into_iter().map(|row| row.value.to_bytes().into()).collect();
        let actual = QueryCost { returned: items.len() as u64, ..actual.into_inner() };
        Ok((DocumentPage { items, next_cursor, count, revision }, actual))
    }

    fn collect_groups<'g>(
        &self,
        run: &QueryRun<'_>,
        access: &PlannedAccess,
        grouping: &'g Grouping,
    ) -> Result<GroupTable<'g>, QueryError> {
        let memory = MemoryBudget {
            bytes: |groups: &GroupTable<'_>| usize::try_from(groups.bytes).unwrap_or(0),
            bytes_max: self.limits.query_bytes_max,
            problem: "the groups exceed the query memory limit: narrow the filter, or group by fewer \
                 fields",
        };
        let new = || GroupTable::new(grouping);
        let parts = match grouping.only_counts() && run.uses_stored_count() {
            true => vec![GroupTable::from_count(grouping, self.counts(run.collection)?.documents)],
            false => run.visit_in_parallel(access, memory, new, |groups, _, found| {
                groups.add(found).map(|()| true)
            })?,
        };
        let mut parts = parts.into_iter();
        let mut groups = parts.next().unwrap_or_else(new);
        parts.for_each(|part| groups.merge_groups(part));
        Ok(groups)
    }
}

/// The groups so far.
struct GroupTable<'a> {
    grouping: &'a Grouping,
    /// The groups, keyed by their encoded `group_by` values.
    rows: IndexMap<Vec<u8>, GroupState>,
    /// The position of the last document's group.
    last: usize,
    /// Approximate memory use in bytes.
    bytes: isize,
    /// Scratch memory.
    key: Vec<u8>,
}

impl<'a> GroupTable<'a> {
    fn new(grouping: &'a Grouping) -> Self {
        let mut groups =
            Self { grouping, rows: IndexMap::default(), last: 0, bytes: 0, key: Vec::new() };
        if grouping.group_by.is_empty() {
            groups.insert_group(Vec::new(), Vec::new());
        }
        groups
    }

    /// The single group of a grouping that only counts.
    fn from_count(grouping: &'a Grouping, documents: u64) -> Self {
        let mut groups = Self::new(grouping);
        groups.rows[0].states.fill_with(|| AggregateState::Count(documents));
        groups
    }

    /// Adds a group and returns its position.
    fn insert_group(&mut self, key: Vec<u8>, values: Vec<Value>) -> usize {
        self.bytes += self.measure_group(&key, &values);
        let states = self
            .grouping
            .aggregates
            .iter()
            .map(|(_, aggregate)| aggregate.create_state())
            .collect();
        self.rows.insert_full(key, GroupState { values, states }).0
    }

    /// The memory of a group. An array of many small values is far larger in memory than as a key.
    fn measure_group(&self, key: &[u8], values: &[Value]) -> isize {
        let values: usize = values.iter().map(Value::heap_bytes).sum();
        (key.len()
            + values.max(key.len())
            + GROUP_BYTES
            + AGGREGATE_BYTES * self.grouping.aggregates.len()) as isize
    }

    /// Adds a document.
    fn add(&mut self, document: &Value) -> Result<(), QueryError> {
        if !self.is_in_last_group(document)? {
            self.last = self.find_or_add_group(document)?;
        }
        let states = &mut self.rows[self.last].states;
        for ((_, aggregate), state) in self.grouping.aggregates.iter().zip(states) {
            self.bytes += aggregate.add(state, document)?;
        }
        Ok(())
    }

    /// Whether a document belongs to the same group as the previous one. This is common, especially
    /// in an index scan, and comparing is cheaper than a lookup.
    fn is_in_last_group(&self, document: &Value) -> Result<bool, QueryError> {
        let Some((_, group)) = self.rows.get_index(self.last) else { return Ok(false) };
        for (path, representative) in self.grouping.group_by.iter().zip(&group.values) {
            if !are_identical(read_single_value(path, document)?, representative) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The position of a document's group, which is created if necessary.
    fn find_or_add_group(&mut self, document: &Value) -> Result<usize, QueryError> {
        let group_by = &self.grouping.group_by;
        let mut key = std::mem::take(&mut self.key);
        key.clear();
        // Equal values can be written differently, such as 1 and 1.0. The group shows one form.
        let mut may_differ_in_form = false;
        for path in group_by {
            let value = read_single_value(path, document)?;
            may_differ_in_form |= has_several_forms(value) || path.is_date_time();
            match path.is_date_time() {
                true => encode::encode(&comparable(value), &mut key),
                false => encode::encode(value, &mut key),
            }
        }
        let position = match self.rows.get_index_of(&key) {
            Some(position) => position,
            None => {
                let values = group_by.iter().map(|path| read_single_value(path, document).cloned());
                self.insert_group(key.clone(), values.collect::<Result<_, _>>()?)
            }
        };
        if may_differ_in_form {
            for (path, representative) in group_by.iter().zip(&mut self.rows[position].values) {
                update_representation(path, representative, read_single_value(path, document)?);
            }
        }
        self.key = key;
        Ok(position)
    }

    /// Merges the groups of other documents.
    fn merge_groups(&mut self, other: Self) {
        self.bytes += other.bytes;
        for (key, group) in other.rows {
            let duplicate_bytes = self.measure_group(&key, &group.values);
            match self.rows.entry(key) {
                Entry::Vacant(vacant) => drop(vacant.insert(group)),
                Entry::Occupied(mut known) => {
                    let known = known.get_mut();
                    let bytes = |states: &[AggregateState]| {
                        states.iter().map(AggregateState::bytes).sum::<isize>()
                    };
                    self.bytes -= duplicate_bytes + bytes(&known.states) + bytes(&group.states);
                    let values = known.values.iter_mut().zip(&group.values);
                    self.grouping.group_by.iter().zip(values).for_each(
                        |(path, (representative, value))| {
                            update_representation(path, representative, value)
                        },
                    );
                    let states =
                        self.grouping.aggregates.iter().zip(&mut known.states).zip(group.states);
                    states.for_each(|(((_, aggregate), state), other)| {
                        aggregate.merge_state(state, other)
                    });
                    self.bytes += bytes(&known.states);
                }
            }
        }
    }
}

/// Whether other values can be equal to this one without being identical.
fn has_several_forms(value: &Value) -> bool {
    !matches!(value, Value::Null | Value::Bool(_) | Value::String(_))
}

/// Replaces a group's value with the equal `value`, if that is the preferred representation.
fn update_representation(path: &FieldPath, representative: &mut Value, value: &Value) {
    let is_before = match path.is_date_time() {
        true => value.to_bytes() < representative.to_bytes(),
        false => is_preferred_form(value, representative),
    };
    if is_before {
        representative.clone_from(value);
    }
}

/// The approximate memory of a group without its values.
const GROUP_BYTES: usize = 160;
/// The approximate memory of an aggregate.
const AGGREGATE_BYTES: usize = 48;

/// A group in the response.
pub(super) struct GroupRow {
    /// The sort key, and the group's values as a string to break ties.
    pub(super) position: (Vec<Value>, String),
    value: Value,
}

impl GroupRow {
    /// Approximate memory use in bytes.
    pub(super) fn bytes(&self) -> usize {
        let (key, tie) = &self.position;
        let key_bytes: usize = key.iter().map(Value::memory_bytes).sum();
        size_of::<Self>() + key_bytes + tie.len() + self.value.heap_bytes()
    }

    fn from_group(
        key: Vec<u8>,
        group: GroupState,
        grouping: &Grouping,
        order: &SortOrder,
    ) -> Result<Self, QueryError> {
        let values = grouping.group_by.iter().map(FieldPath::to_string).zip(group.values);
        let states = grouping.aggregates.iter().zip(group.states);
        let states =
            states.map(|((name, aggregate), state)| (name.clone(), aggregate.finalize(state)));
        let members: Vec<(String, Value)> = values.chain(states).collect();
        // In the response, a path such as `a.b` is a single member name, which the order refers to.
        let find_member = |path: &FieldPath| {
            let name = path.to_string();
            members
                .iter()
                .find(|(member, _)| *member == name)
                .map(|(_, value)| value.clone())
                .ok_or_else(|| {
                    QueryError::InvalidOrder(format!(
                        "cannot order groups by `{name}`: the result has no such field"
                    ))
                })
        };
        let compared = |key: &SortKey| match key.path.is_date_time() {
            true => Ok(comparable(&find_member(&key.path)?).into_owned()),
            false => find_member(&key.path),
        };
        let position = order.keys().iter().map(compared).collect::<Result<_, _>>()?;
        let tie = hex::encode(key);
        Ok(Self { position: (position, tie), value: Value::Object(members) })
    }
}
