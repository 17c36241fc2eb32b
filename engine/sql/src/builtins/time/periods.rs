//! `OVERLAPS`, with the start and end of each period as its arguments.

use std::cmp::Ordering;

use crate::builtins::FunctionRegistry;
use crate::value::SqlValue;

/// Whether two half-open periods overlap, or `None` if that depends on a null bound.
fn test_overlap(bounds: &[SqlValue]) -> Option<bool> {
    // Normalize each period to (start, optional end). Nulls sort last, so a period with one known
    // bound starts there.
    let [first, second] = [0, 2].map(|at| {
        let (a, b) = (&bounds[at], &bounds[at + 1]);
        (a.min(b), Some(a.max(b)).filter(|end| !end.is_null()))
    });
    let (earlier, later) = match first.0.cmp(second.0) {
        _ if first.0.is_null() || second.0.is_null() => return None,
        Ordering::Equal => return first.1.and(second.1).map(|_| true),
        Ordering::Less => (first, second),
        Ordering::Greater => (second, first),
    };
    // The periods overlap if the later one starts before the earlier one ends. Otherwise the result
    // is false only if both ends are known.
    if later.0 < earlier.1? { Some(true) } else { later.1.map(|_| false) }
}

pub(in crate::builtins) fn register(registry: &mut FunctionRegistry) {
    registry.add_non_strict("overlaps", "unprinted T, T, T, T -> bool", |_, bounds| {
        Ok(test_overlap(bounds).map_or(SqlValue::Null, SqlValue::Bool))
    });
    registry.add_without_body(
        "overlaps",
        "time, time, time, time -> bool; time, interval, time, interval -> bool; \
         time, interval, time, time -> bool; time, time, time, interval -> bool; \
         timetz, timetz, timetz, timetz -> bool; \
         timestamp, timestamp, timestamp, timestamp -> bool; \
         timestamp, timestamp, timestamp, interval -> bool; \
         timestamp, interval, timestamp, timestamp -> bool; \
         timestamp, interval, timestamp, interval -> bool; \
         timestamptz, timestamptz, timestamptz, timestamptz -> bool; \
         timestamptz, timestamptz, timestamptz, interval -> bool; \
         timestamptz, interval, timestamptz, timestamptz -> bool; \
         timestamptz, interval, timestamptz, interval -> bool",
    );
}
