//! The functions that depend on the dimensions and bounds of arrays: subscripts, slices,
//! concatenation and reordering.

use std::ops::RangeInclusive;

use super::{AggregateKind, CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::base::{SqlResult, SqlState, sqlstate};
use crate::value::SqlValue::{self, Int, Null};
use crate::value::dimensions::{check_dimension_count, count_elements};
use crate::value::{JsonOrder, SortDirection, SqlType};

/// The work that is charged for drawing one random item, and for slicing one innermost array.
const DRAW_UNITS: usize = 4;
const SLICE_UNITS: usize = 4;

/// Returns the bounds for the arguments `(array, dimension)`, if the array has that dimension.
fn find_bounds(arguments: &[SqlValue]) -> Option<RangeInclusive<i64>> {
    arguments[0].list_bounds().into_iter().nth(usize::try_from(arguments[1].int() - 1).ok()?)
}

/// Slices `array` by pairs of lower and upper `bounds`. All subscripts of the result start at 1.
fn take_slice(array: &SqlValue, bounds: &[SqlValue]) -> SqlResult<SqlValue> {
    let (wanted, inner) = match bounds {
        [lower, upper, inner @ ..] => (lower.int()..=upper.int(), inner),
        // A dimension without bounds is taken whole.
        _ => (i64::MIN..=i64::MAX, bounds),
    };
    let first = array.lower_bound();
    let last = first + array.items().len() as i64 - 1;
    let subscripts = first.max(*wanted.start())..=last.min(*wanted.end());
    let items = subscripts.filter_map(|subscript| array.find_item(subscript));
    if array.is_multidimensional() {
        let rows = items.map(|row| take_slice(row, inner));
        SqlValue::build_rectangular(rows.collect::<SqlResult<_>>()?)
    } else {
        // With more pairs of bounds than dimensions, the result is empty, as in PostgreSQL.
        Ok(SqlValue::array(if inner.is_empty() { items.cloned().collect() } else { Vec::new() }))
    }
}

/// `array_cat`. An array with one dimension fewer becomes an element of the other.
fn concatenate(_: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let left = &arguments[0];
    let right = &arguments[1];
    // The result has the dimensions and the lower bound of `outer`.
    let (outer, parts) = match (&left.list_bounds()[..], &right.list_bounds()[..]) {
        ([], _) if !right.is_null() => return Ok(right.clone()),
        (_, []) => return Ok(left.clone()),
        ([_, left_inner @ ..], [_, right_inner @ ..]) if left_inner == right_inner => {
            (left, [left.items(), right.items()])
        }
        ([_, left_inner @ ..], right_bounds) if left_inner == right_bounds => {
            (left, [left.items(), std::slice::from_ref(right)])
        }
        (left_bounds, [_, right_inner @ ..]) if left_bounds == right_inner => {
            (right, [std::slice::from_ref(left), right.items()])
        }
        _ => bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot concatenate incompatible arrays"),
    };
    let joined = outer.with_items(parts.concat());

    // Counting fails if the result is too large.
    count_elements(&joined.list_bounds())?;
    Ok(joined)
}

/// `array_append` and `array_prepend`, with the items of the result in `parts`.
fn add_element(array: &SqlValue, parts: [&[SqlValue]; 2]) -> SqlResult<SqlValue> {
    if array.is_multidimensional() {
        bail!(sqlstate::DATA_EXCEPTION, "argument must be empty or one-dimensional array");
    }
    Ok(array.with_items(parts.concat()))
}

/// `array_fill(value, lengths, lower bounds)`.
fn fill_array(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let lengths = arguments[1].items();
    let lower_bounds = arguments.get(2);
    for list in &arguments[1..] {
        if list.is_null() || list.items().iter().any(SqlValue::is_null) {
            bail!(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "the dimensions and lower bounds must not be null"
            );
        }
        if list.is_multidimensional() || list.items().len() != lengths.len() {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
        }
    }
    check_dimension_count(lengths.len())?;

    let ranges = lengths.iter().enumerate().map(|(at, length)| {
        let first = lower_bounds.map_or(1, |bounds| bounds.items()[at].int());
        RangeInclusive::new(first, first + length.int() - 1)
    });
    let ranges: Vec<_> = ranges.collect();
    let count = count_elements(&ranges)?;
    if ranges.is_empty() || count == 0 {
        return Ok(SqlValue::array(Vec::new()));
    }
    context
        .meter()
        .reserve(count.saturating_mul(ranges.len() * SqlValue::count_bytes(&arguments[..1])))?;
    // Build the array by assigning to a slice of a null array.
    Null.fill_ranges(&ranges, &mut std::iter::repeat(&arguments[0]), context.meter())
}

/// `array_sort(array, descending, nulls first)`.
fn sort_array(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    if context.result.holds(&SqlType::Json) && arguments[0].items().len() > 1 {
        bail!(
            sqlstate::UNDEFINED_FUNCTION,
            "could not identify a comparison function for type json"
        );
    }
    let is_descending = arguments[1].is_true();
    let nulls_first = arguments.get(2).map_or(is_descending, SqlValue::is_true);
    let direction = SortDirection {
        is_descending,
        nulls_first,
        json_order: JsonOrder::of(context.result),
        ..SortDirection::default()
    };
    Ok(arguments[0].with_items(context.session.sort(arguments[0].items(), direction)?))
}

/// Draws `count` items of the first dimension, in random order.
fn draw_items(
    context: &mut CallContext<'_, '_>,
    array: &SqlValue,
    count: usize,
) -> SqlResult<Vec<SqlValue>> {
    context.meter().spend(count * DRAW_UNITS)?;
    let mut items = array.items().to_vec();
    for at in 0..count {
        let mut random = [0; 8];
        context.session.fill_random(&mut random);
        let offset = u64::from_le_bytes(random) % (items.len() - at) as u64;
        items.swap(at, at + offset as usize);
    }
    items.truncate(count);
    Ok(items)
}

/// Returns the count in the arguments `(array, count)`. Fails with `code` if it is out of range.
fn read_item_count(arguments: &[SqlValue], code: SqlState) -> SqlResult<usize> {
    let length = arguments[0].items().len();
    let count = usize::try_from(arguments[1].int()).ok().filter(|count| *count <= length);
    count.ok_or_else(|| error!(code, "the number of elements must be between 0 and {length}"))
}

/// Registers functions of recent PostgreSQL versions. A user-defined function with the same name
/// takes precedence over them.
fn register_reordering(r: &mut FunctionRegistry) {
    r.add_recent(
        "array_sort",
        "unprinted array: T[], descending: bool = false -> T[]; \
         array: T[], descending: bool, nulls_first: bool -> T[]",
        sort_array,
    );
    r.add_without_body("array_sort", "T[] -> T[]; array: T[], descending: bool -> T[]");
    r.add_recent("array_reverse", "T[] -> T[]", |_, a| {
        Ok(a[0].with_items(a[0].items().iter().rev().cloned().collect()))
    });
    let mut add_random = |name: &str, signature: &'static str, body: ScalarBody| {
        r.register(name, signature, FunctionBody::Scalar(body), |it| {
            it.is_volatile = true;
            it.is_recent = true;
        });
    };
    add_random("array_shuffle", "T[] -> T[]", |c, a| {
        Ok(a[0].with_items(draw_items(c, &a[0], a[0].items().len())?))
    });
    add_random("array_sample", "T[], int4 -> T[]", |c, a| {
        draw_items(c, &a[0], read_item_count(a, sqlstate::INVALID_PARAMETER_VALUE)?)
            .map(SqlValue::array)
    });
}

fn register_bounds(r: &mut FunctionRegistry) {
    r.add_accessor("cardinality", "T[] -> int4", |_, a| {
        let mut count = 1;
        let mut level = a.first();
        while let Some(SqlValue::Array(items)) = level {
            count *= items.len() as i64;
            level = items.first();
        }
        Ok(Int(count))
    });
    r.add_accessor("array_length", "T[], int4 -> int4", |_, a| {
        Ok(find_bounds(a).map_or(Null, |bounds| Int(bounds.end() - bounds.start() + 1)))
    });
    r.add_accessor("array_lower", "T[], int4 -> int4", |_, a| {
        Ok(find_bounds(a).map_or(Null, |bounds| Int(*bounds.start())))
    });
    r.add_accessor("array_upper", "T[], int4 -> int4", |_, a| {
        Ok(find_bounds(a).map_or(Null, |bounds| Int(*bounds.end())))
    });
    r.add_accessor("array_ndims", "T[] -> int4", |_, a| {
        Ok(if a[0].items().is_empty() { Null } else { Int(a[0].list_dimensions().len() as i64) })
    });
    r.add_accessor("array_dims", "T[] -> text", |_, a| {
        Ok(if a[0].items().is_empty() { Null } else { SqlValue::text(a[0].format_bounds()) })
    });
    r.add(
        "generate_subscripts",
        "T[], int4, bool as reverse: bool = false -> setof int4",
        |c, a| {
            let subscripts = find_bounds(a).into_iter().flatten().map(Int).map(Ok);
            if a[2].is_true() { c.collect(subscripts.rev()) } else { c.collect(subscripts) }
        },
    );
}

pub(super) fn register(r: &mut FunctionRegistry) {
    register_bounds(r);
    register_reordering(r);
    r.add_accessor("[]", "T[], int8 -> T", |_, a| match a[0].find_item(a[1].int()) {
        None | Some(SqlValue::Array(_)) => Ok(Null),
        Some(element) => Ok(element.clone()),
    });
    // An internal operator that selects a subarray: `a[1][2]` uses it for `[1]`.
    r.add_accessor("[row]", "T[], int8 -> T[]", |_, a| match a[0].find_item(a[1].int()) {
        Some(row @ SqlValue::Array(_)) => Ok(row.clone()),
        _ => Ok(Null),
    });
    r.add_accessor("[:]", "T[], int8... -> T[]", |c, a| {
        if a[0].is_multidimensional() {
            let innermost_arrays: usize = a[0].list_dimensions().iter().rev().skip(1).product();
            c.meter().spend(innermost_arrays * SLICE_UNITS)?;
        }
        take_slice(&a[0], &a[1..])
    });
    r.add("trim_array", "T[], int4 -> T[]", |_, a| {
        let kept = a[0].items().len() - read_item_count(a, sqlstate::ARRAY_SUBSCRIPT_ERROR)?;
        take_slice(&a[0], &[Int(i64::MIN), Int(a[0].lower_bound() + kept as i64 - 1)])
    });
    r.add_non_strict(
        "array_append",
        "anycompatiblearray, anycompatible -> anycompatiblearray",
        |_, a| add_element(&a[0], [a[0].items(), &a[1..]]),
    );
    r.add_non_strict(
        "array_prepend",
        "anycompatible, anycompatiblearray -> anycompatiblearray",
        |_, a| add_element(&a[1], [&a[..1], a[1].items()]),
    );
    r.add_non_strict(
        "array_cat",
        "anycompatiblearray, anycompatiblearray -> anycompatiblearray",
        concatenate,
    );
    r.add_non_strict("array_fill", "T, int4[] -> T[]; T, int4[], int4[] -> T[]", fill_array);
    let stack = AggregateKind::Collect(|_, a| SqlValue::accumulate_arrays(a.to_vec()));
    r.register("array_agg", "T[] -> T[]", FunctionBody::Aggregate(stack), |it| {
        it.is_strict = false;
        it.needs_typed_argument = true;
    });
}
