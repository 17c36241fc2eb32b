//! Aggregates in memory: what the engine or an index has summed up already is put together here, by
//! what the rows have in common once their embedded rows are known.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::collections::hash_map::Entry;

use aerodb_engine::json::{FieldPath, PathMatch, Value};
use bytes::Bytes;

use super::rows::{as_selected, column_of, write_name};
use aerodb_api_core::postgrest_query::{
    AggregateCast, AggregateFunction, SelectItem, SelectedAggregate,
};

/// How the numbers that JSON lacks are stored and returned.
const NAN: &str = "NaN";
const INFINITY: &str = "Infinity";
const NEGATIVE_INFINITY: &str = "-Infinity";

/// What an aggregate has met.
#[derive(Clone, Debug)]
pub(super) struct AggregateTally {
    function: AggregateFunction,
    cast: Option<AggregateCast>,
    /// Values other than null, for sums and means only numbers; rows, where no column is named.
    count: u64,
    /// The sum of the integers.
    whole: i128,
    /// The sum of the other finite numbers, if there were any.
    fraction: Option<f64>,
    /// The sum of the infinities and `NaN`, or 0 if there were none.
    non_finite: f64,
    /// The least or greatest value.
    extreme: Option<Value>,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub(super) enum GroupCell {
    /// A column, which all rows of the group have in common, as JSON.
    Column(Bytes),
    /// A figure of these rows.
    Figure(AggregateTally),
}

/// The members of a group with their names, in the order of the selection.
pub(super) type GroupCells = Vec<(String, GroupCell)>;

/// Groups of rows, in the order in which their first rows came.
#[derive(Clone, Debug, Default)]
pub(super) struct RowGroups {
    groups: Vec<GroupCells>,
    /// The position of each group, by its columns.
    places: HashMap<Vec<u8>, usize>,
}

impl AggregateTally {
    pub(super) fn new(aggregate: &SelectedAggregate) -> Self {
        let function = aggregate.function;
        let cast = aggregate.cast.as_deref().and_then(AggregateCast::from_name);
        Self { function, cast, count: 0, whole: 0, fraction: None, non_finite: 0.0, extreme: None }
    }

    /// Adds a value that so many rows have. Null does not count, nor does text for a mean.
    pub(super) fn add_value(&mut self, value: &Value, rows: u64) {
        let counts = match self.function {
            AggregateFunction::Sum | AggregateFunction::Avg => {
                value.to_float().is_some() || read_non_finite(value).is_some()
            }
            _ => !value.is_null(),
        };
        if counts {
            self.count += rows;
            self.take(value, rows);
        }
    }

    /// Adds what `count` values come to: their sum, or the least or greatest of them.
    pub(super) fn add_part(&mut self, count: u64, value: &Value) {
        self.count += count;
        self.take(value, 1);
    }

    fn take(&mut self, value: &Value, times: u64) {
        match self.function {
            AggregateFunction::Count => {}
            AggregateFunction::Sum | AggregateFunction::Avg => match value {
                Value::Int(number) => self.add_whole(i128::from(*number), times),
                Value::UInt(number) => self.add_whole(i128::from(*number), times),
                Value::Decimal(number) => self.take(&Value::Float(number.to_float()), times),
                Value::Float(number) => {
                    *self.fraction.get_or_insert(0.0) += number * times as f64;
                }
                _ => self.non_finite += read_non_finite(value).unwrap_or(0.0),
            },
            AggregateFunction::Min => self.take_extreme(value, Ordering::Less),
            AggregateFunction::Max => self.take_extreme(value, Ordering::Greater),
        }
    }

    fn add_whole(&mut self, number: i128, times: u64) {
        self.whole = self.whole.saturating_add(number.saturating_mul(i128::from(times)));
    }

    fn take_extreme(&mut self, value: &Value, wanted: Ordering) {
        let is_it =
            self.extreme.as_ref().is_none_or(|known| compare_values(value, known) == wanted);
        if is_it && !value.is_null() {
            self.extreme = Some(value.clone());
        }
    }

    /// Adds what another one has met.
    fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.whole = self.whole.saturating_add(other.whole);
        self.non_finite += other.non_finite;
        if let Some(fraction) = other.fraction {
            *self.fraction.get_or_insert(0.0) += fraction;
        }
        if let Some(extreme) = &other.extreme {
            self.take(extreme, 1);
        }
    }

    /// The figure. As in SQL it is null where there is no value, but for a count.
    fn value(&self) -> Value {
        let figure = match self.function {
            AggregateFunction::Count => Value::from(self.count),
            AggregateFunction::Min | AggregateFunction::Max => {
                self.extreme.clone().unwrap_or(Value::Null)
            }
            _ if self.count == 0 => Value::Null,
            _ if self.non_finite.is_nan() => Value::from(NAN),
            _ if self.non_finite > 0.0 => Value::from(INFINITY),
            _ if self.non_finite < 0.0 => Value::from(NEGATIVE_INFINITY),
            AggregateFunction::Avg => number(self.sum() / self.count as f64),
            AggregateFunction::Sum => match (self.fraction, i64::try_from(self.whole)) {
                (None, Ok(whole)) => Value::Int(whole),
                _ => number(self.sum()),
            },
        };
        let figure = match (self.cast, figure) {
            (Some(AggregateCast::Integer), Value::Decimal(it)) => Value::Float(it.to_float()),
            (_, figure) => figure,
        };
        match (self.cast, figure) {
            (Some(AggregateCast::Integer), Value::Float(number)) => {
                let rounded = number.round();
                // A float of this size is a whole number, and not every one has a name as such.
                if rounded.abs() < 9e15 {
                    Value::Int(rounded as i64)
                } else {
                    Value::Float(rounded)
                }
            }
            (Some(AggregateCast::Text), figure) => as_selected(figure, true),
            (_, figure) => figure,
        }
    }

    /// The approximate size of the result as JSON.
    pub(super) fn measure(&self) -> usize {
        self.extreme.as_ref().map_or(size_of::<f64>(), |value| value.to_bytes().len())
    }

    fn sum(&self) -> f64 {
        self.whole as f64 + self.fraction.unwrap_or(0.0)
    }
}

/// The infinity or `NaN` that `value` stores, if any.
pub(super) fn read_non_finite(value: &Value) -> Option<f64> {
    match value.as_str()? {
        NAN => Some(f64::NAN),
        INFINITY => Some(f64::INFINITY),
        NEGATIVE_INFINITY => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Like [`Value::compare`], but `-Infinity` is less than every number.
fn compare_values(a: &Value, b: &Value) -> Ordering {
    let is_misplaced = |text: &Value, other: &Value| {
        text.as_str() == Some(NEGATIVE_INFINITY) && other.to_float().is_some()
    };
    if is_misplaced(a, b) || is_misplaced(b, a) { a.compare(b).reverse() } else { a.compare(b) }
}

/// A float as JSON: null if it is not finite.
fn number(float: f64) -> Value {
    if float.is_finite() { Value::Float(float) } else { Value::Null }
}

impl RowGroups {
    /// Groups for a selection. Without a column all rows are one group, which is there without any
    /// row, too.
    pub(super) fn new(items: &[SelectItem]) -> Self {
        let mut groups = Self::default();
        if let Some(cells) = group_without_rows(items) {
            groups.add(cells);
        }
        groups
    }

    /// The groups of `rows`, which embed nothing.
    pub(super) fn of_rows<'r>(rows: impl Iterator<Item = &'r Value>, items: &[SelectItem]) -> Self {
        let mut groups = Self::new(items);
        rows.for_each(|row| groups.add(cells_of(row, items)));
        groups
    }

    /// Adds rows with these members to the group of their columns.
    pub(super) fn add(&mut self, cells: GroupCells) {
        match self.places.entry(key(&cells)) {
            Entry::Vacant(free) => {
                free.insert(self.groups.len());
                self.groups.push(cells);
            }
            Entry::Occupied(place) => {
                let known = &mut self.groups[*place.get()];
                for ((_, known), (_, more)) in known.iter_mut().zip(&cells) {
                    if let (GroupCell::Figure(known), GroupCell::Figure(more)) = (known, more) {
                        known.merge(more);
                    }
                }
            }
        }
    }

    /// The number of groups.
    pub(super) fn count(&self) -> usize {
        self.groups.len()
    }

    /// The groups as JSON objects.
    pub(super) fn into_rows(self) -> Vec<Vec<u8>> {
        let written = self.groups.into_iter().map(|cells| {
            let mut row = vec![b'{'];
            for (place, (name, cell)) in cells.iter().enumerate() {
                // Of two with one name the last one counts, as in other rows.
                if cells[place + 1..].iter().any(|(other, _)| other == name) {
                    continue;
                }
                if row.len() > 1 {
                    row.push(b',');
                }
                write_name(name, &mut row);
                match cell {
                    GroupCell::Column(value) => row.extend_from_slice(value),
                    GroupCell::Figure(tally) => tally.value().write(&mut row),
                }
            }
            row.push(b'}');
            row
        });
        written.collect()
    }
}

/// What tells a group from others.
fn key(cells: &[(String, GroupCell)]) -> Vec<u8> {
    let mut key = Vec::new();
    for (name, cell) in cells {
        if let GroupCell::Column(value) = cell {
            key.extend_from_slice(name.as_bytes());
            key.push(0);
            key.extend_from_slice(value);
            key.push(0);
        }
    }
    key
}

/// The group of a selection that has figures only; `None` where there is a column.
fn group_without_rows(items: &[SelectItem]) -> Option<GroupCells> {
    let mut cells = Vec::new();
    for item in items {
        match item {
            SelectItem::Aggregate(aggregate) => cells.push(figure(aggregate)),
            SelectItem::Embedded(inner) if !inner.is_shown() => {}
            SelectItem::Embedded(inner) if inner.spread => {
                cells.extend(group_without_rows(&inner.items)?);
            }
            SelectItem::Everything | SelectItem::Column(_) | SelectItem::Embedded(_) => {
                return None;
            }
        }
    }
    Some(cells)
}

/// A figure that has met nothing.
pub(super) fn figure(aggregate: &SelectedAggregate) -> (String, GroupCell) {
    (aggregate.name.clone(), GroupCell::Figure(AggregateTally::new(aggregate)))
}

/// One row as a group of its own.
fn cells_of(row: &Value, items: &[SelectItem]) -> GroupCells {
    let mut cells = Vec::with_capacity(items.len());
    for item in items {
        match item {
            SelectItem::Everything => {
                let members = row.as_object().unwrap_or_default().iter();
                let members = members.filter(|(name, _)| !name.starts_with('_'));
                cells.extend(members.map(|(name, value)| column(name, value)));
            }
            SelectItem::Column(wanted) => cells.push(column(&wanted.name, &column_of(row, wanted))),
            SelectItem::Aggregate(aggregate) => {
                let mut tally = AggregateTally::new(aggregate);
                match aggregate.path.as_deref().map(FieldPath::parse) {
                    None => tally.add_part(1, &Value::Null),
                    Some(Ok(path)) => {
                        if let PathMatch::One(value) = path.single(row) {
                            tally.add_value(value, 1);
                        }
                    }
                    Some(Err(_)) => {}
                }
                cells.push((aggregate.name.clone(), GroupCell::Figure(tally)));
            }
            SelectItem::Embedded(_) => {}
        }
    }
    cells
}

/// A column of a group.
pub(super) fn column(name: &str, value: &Value) -> (String, GroupCell) {
    (name.to_owned(), GroupCell::Column(value.to_bytes().into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aerodb_api_core::postgrest_query::items;

    fn rows(json: &str) -> Vec<Value> {
        let json = aerodb_engine::json::parse(json.as_bytes(), &Default::default()).unwrap();
        json.as_array().unwrap().to_vec()
    }

    fn grouped(select: &str, json: &str) -> Vec<String> {
        let groups = RowGroups::of_rows(rows(json).iter(), &items(select).unwrap());
        let rows = groups.into_rows().into_iter();
        rows.map(|row| String::from_utf8(row).unwrap()).collect()
    }

    #[test]
    fn aggregates_equal_those_of_sql() {
        const ROWS: &str = r#"[{"a":"x","n":1},{"a":"y","n":2.5},{"a":"x","n":null},{"n":4}]"#;
        for (select, expected) in [
            ("count()", &[r#"{"count":4}"#][..]),
            ("n.count(),n.sum(),n.avg()", &[r#"{"count":3,"sum":7.5,"avg":2.5}"#]),
            ("n.min(),top:n.max()", &[r#"{"min":1,"top":4}"#]),
            ("n.sum(),n.count(),sum:n.max()", &[r#"{"count":3,"sum":4}"#]),
            ("n.avg()::int,s:n.sum()::text", &[r#"{"avg":3,"s":"7.5"}"#]),
            (
                "a,count(),n.sum()",
                &[
                    r#"{"a":"x","count":2,"sum":1}"#,
                    r#"{"a":"y","count":1,"sum":2.5}"#,
                    r#"{"a":null,"count":1,"sum":4}"#,
                ],
            ),
        ] {
            assert_eq!(grouped(select, ROWS), expected, "{select}");
        }
        // Without rows there is no group but that of all rows.
        assert_eq!(grouped("count(),n.sum()", "[]"), [r#"{"count":0,"sum":null}"#]);
        assert_eq!(grouped("a,count()", "[]"), [""; 0]);
    }

    #[test]
    fn aggregates_include_infinities() {
        for (json, expected) in [
            (r#"[{"n":1},{"n":"Infinity"}]"#, r#"{"sum":"Infinity","min":1,"max":"Infinity"}"#),
            (r#"[{"n":1},{"n":"-Infinity"}]"#, r#"{"sum":"-Infinity","min":"-Infinity","max":1}"#),
            (
                r#"[{"n":"Infinity"},{"n":"-Infinity"}]"#,
                r#"{"sum":"NaN","min":"-Infinity","max":"Infinity"}"#,
            ),
        ] {
            assert_eq!(grouped("n.sum(),n.min(),n.max()", json), [expected], "{json}");
        }
    }

    #[test]
    fn parts_of_groups_add_up() {
        let selected = items("n.sum(),n.avg(),n.max(),n.count()").unwrap();
        let part = |count: u64, value: i64| {
            let cells = selected.iter().map(|item| {
                let SelectItem::Aggregate(aggregate) = item else { panic!("{item:?}") };
                let mut tally = AggregateTally::new(aggregate);
                tally.add_part(count, &Value::Int(value));
                (aggregate.name.clone(), GroupCell::Figure(tally))
            });
            cells.collect::<GroupCells>()
        };
        let mut groups = RowGroups::new(&selected);
        groups.add(part(3, 10));
        groups.add(part(1, 2));
        let row = String::from_utf8(groups.into_rows().remove(0)).unwrap();
        assert_eq!(row, r#"{"sum":12,"avg":3.0,"max":10,"count":4}"#);
    }
}
