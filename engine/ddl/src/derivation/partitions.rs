//! Validates partitioned tables. All partitions share one collection, so a partition cannot be
//! dropped alone or have its own unique key or `NOT NULL`. As in PostgreSQL, bounds must not
//! overlap.

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    DeclaredType, FullName, RowType, ScalarExpression, SqlError, SqlResult, SqlType, SqlValue,
    build_sort_key,
};

use super::foreign_keys::is_unique;
use super::validate::{evaluate_constant, run_probe};
use crate::model::ModelTable;
use crate::model::partitions::PartitionBound;
use crate::rendering::quote_key;
use crate::syntax::cursor::refuse;

pub(crate) const USE_PARENT: &str = "Use the partitioned table instead.";
const EPOCH_MICROS: i64 = 0;
/// A time that differs from the epoch in every field, to detect bounds that read the clock.
const LATER_MICROS: i64 = 1_000_000_000_123_456;

impl ModelTable {
    /// Whether the table cannot have rows yet, because the current statements created it.
    pub(crate) fn is_unstored(&self) -> bool {
        // `stored_key` would be the name under which a renamed table is stored.
        self.is_new && self.stored_key.is_none()
    }

    /// Whether the table has this column, with a `NOT NULL` constraint.
    pub(crate) fn is_not_null(&self, column: &str) -> bool {
        self.find_column(column).is_some_and(|it| it.is_not_null)
    }

    /// Refuses a script that drops a partition but keeps its stored table, or that gives a
    /// partition a unique key or a `NOT NULL` which the whole table lacks.
    pub(super) fn check_partitions(&self) -> SqlResult<()> {
        let Some(partitioning) = &self.partitioning else { return Ok(()) };
        if partitioning.has_dropped && !self.is_unstored() {
            let what = "dropping a partition without its partitioned table";
            return Err(refuse(what, "Delete its rows from the partitioned table."));
        }
        if partitioning.unique_keys.iter().any(|columns| !is_unique(self, columns)) {
            return Err(refuse("a unique key of only one partition", USE_PARENT));
        }
        if let Some(column) = partitioning.not_null_columns.iter().find(|it| !self.is_not_null(it))
        {
            let what = format!("NOT NULL on column \"{column}\" of only one partition");
            let hint = "Set it on the partitioned table too, or remove it from the partition.";
            return Err(refuse(&what, hint));
        }
        Ok(())
    }
}

/// One column of a bound, in the order of the partition key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum BoundValue {
    Minimum,
    /// A value, preceded by its collation sort key if it is a string, so that `Ord` sorts
    /// correctly.
    Value(Vec<u8>, SqlValue),
    Maximum,
}

type KeyRange = std::ops::Range<Vec<BoundValue>>;

pub(crate) fn report_overlap(partition: &FullName) -> SqlError {
    let message = format!("partition \"{}\" would overlap another partition", partition.name);
    SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
}

/// PostgreSQL evaluates a bound once. Here it is evaluated for each row, so it must be constant.
fn evaluate_bound(
    compiled: &SqlSchema,
    source: &str,
    key: &SqlType,
    declared: &DeclaredType,
) -> SqlResult<BoundValue> {
    if source.eq_ignore_ascii_case("minvalue") {
        return Ok(BoundValue::Minimum);
    }
    if source.eq_ignore_ascii_case("maxvalue") {
        return Ok(BoundValue::Maximum);
    }
    // A fraction is rounded by a cast, but is not valid input for an integer.
    let query = match key {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => format!("select ({source})::{key}::text"),
        _ => format!("select ({source})::text"),
    };

    // Evaluate at two different times. `None` means an error, a table read or a random value.
    let text = evaluate_constant(compiled, &query, EPOCH_MICROS);
    if text.is_none() || text != evaluate_constant(compiled, &query, LATER_MICROS) {
        return Err(refuse("a partition bound that is not constant", "Use a literal."));
    }
    let value = match text {
        Some(SqlValue::Text(text)) => SqlValue::parse(&text, key)?,
        _ => SqlValue::Null,
    };
    let sort_key = match &value {
        SqlValue::Text(text) if !declared.has_byte_order() => build_sort_key(text),
        _ => Vec::new(),
    };
    Ok(BoundValue::Value(sort_key, value))
}

/// The keys that a list or range partition accepts.
fn list_ranges(
    compiled: &SqlSchema,
    bound: &PartitionBound,
    key: &RowType,
) -> SqlResult<Vec<KeyRange>> {
    let evaluate = |sources: &[String]| -> SqlResult<Vec<BoundValue>> {
        let columns = sources.iter().zip(key.fields()).zip(key.declared_types());
        columns
            .map(|((source, (_, column)), declared)| {
                evaluate_bound(compiled, source, column, declared)
            })
            .collect()
    };
    let mut ranges = Vec::new();
    if let PartitionBound::Range { from, to } = bound {
        ranges.push(evaluate(from)?..evaluate(to)?);
    } else if let PartitionBound::List(values) = bound {
        for value in values.chunks(1) {
            let start = evaluate(value)?;
            // The range from `(v)` to `(v, MAXVALUE)` contains exactly `v`.
            let end = [&start[..], &[BoundValue::Maximum]].concat();
            ranges.push(start..end);
        }
    }
    Ok(ranges)
}

/// Fails if the bound of a new partition is invalid or empty, or overlaps another one.
/// Foreign keys must also be able to evaluate the bounds of their partitions.
pub(super) fn check_new_bounds(
    compiled: &SqlSchema,
    key: &FullName,
    table: &ModelTable,
) -> SqlResult<()> {
    for partition in table.foreign_keys.iter().filter_map(|it| it.partition.as_ref()) {
        if let Some(stored) = compiled.catalog().table(&key.schema, &key.name)
            && ScalarExpression::bind_partition(stored, partition).is_err()
        {
            let what = "a foreign key of a partition whose bounds use a user-defined object";
            return Err(refuse(what, USE_PARENT));
        }
    }
    let Some(partitioning) = table.partitioning.as_ref().filter(|it| !it.added.is_empty()) else {
        return Ok(());
    };
    let query = format!("select {} from {}", partitioning.key, quote_key(key));
    let key_type = run_probe(compiled, &query)?.row_type;
    let mut ranges = Vec::new();
    for (name, bound) in &partitioning.bounds {
        let is_new = partitioning.added.contains(name);
        // Earlier versions have stored bounds without these checks.
        let partition_ranges = match list_ranges(compiled, bound, &key_type) {
            Err(_) if !is_new => continue,
            result => result?,
        };
        if is_new && partition_ranges.iter().any(|range| range.start >= range.end) {
            let message = format!("empty range bound specified for partition \"{}\"", name.name);
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
        ranges.extend(partition_ranges.into_iter().map(|range| (range, name)));
    }

    // Compare neighboring ranges. An overlap is an error only if it involves a new partition.
    ranges.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
    for ((earlier, first), (later, second)) in ranges.iter().zip(ranges.iter().skip(1)) {
        if first != second
            && later.start < earlier.end
            && let Some(added) = partitioning.added.iter().rfind(|it| it == first || it == second)
        {
            return Err(report_overlap(added));
        }
    }
    Ok(())
}
