//! Finds the frame of each row of a sorted partition.
//!
//! A frame is the set of rows that a window function sees, such as `ROWS BETWEEN 2 PRECEDING AND
//! CURRENT ROW`. *Peers* are rows with equal `ORDER BY` keys. `ROWS` counts its offsets in rows and
//! `GROUPS` in groups of peers. `RANGE` adds the offset to the current key, and searches for the
//! sum.

use std::cmp::Ordering;
use std::ops::Range;

use crate::base::sqlstate::{INVALID_PRECEDING_OR_FOLLOWING_SIZE, NULL_VALUE_NOT_ALLOWED};
use crate::base::{SqlMeter, SqlResult};
use crate::plan::AggregateCall;
use crate::run::builtins::shift;
use crate::syntax::tree::SortDirection;
use crate::syntax::window_frame::{FrameBound, FrameExclusion, FrameUnit, WindowFrame};
use crate::value::{SessionZone, SqlValue, TimeInterval};

const NO_TIME: TimeInterval = TimeInterval { months: 0, days: 0, micros: 0 };
/// The cost of adding an offset to a key, and of the binary search for the sum.
const RANGE_SEARCH_STEPS: usize = 12;

/// The rows of a frame: those before the excluded rows, the current row if only its peers are
/// excluded, and those after.
pub(in crate::run) type FrameRows = [Range<usize>; 3];

/// A row of a partition, and the number of its group of peers. Both count from 0.
#[derive(Clone, Copy)]
pub(in crate::run) struct RowPosition {
    pub(in crate::run) row: usize,
    pub(in crate::run) group: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum FrameEdge {
    Start,
    End,
}

/// The inputs of one window call for the rows of one partition, which is never empty.
pub(in crate::run) struct WindowPartition<'p> {
    pub(in crate::run) call: &'p AggregateCall,
    /// The sorted inputs. Each begins with the sort keys, followed by the offsets of the frame.
    pub(in crate::run) rows: &'p [&'p [SqlValue]],
    frame: WindowFrame,
    /// The first row of each group of peers, and then the number of rows.
    group_starts: Vec<usize>,
    /// The offsets of `n PRECEDING` and `n FOLLOWING`: none, one, or those of the start and the
    /// end.
    offsets: &'p [SqlValue],
    /// For `RANGE` with an offset, the key of each group in the type of its sum with the offset.
    range_keys: Vec<SqlValue>,
}

/// Converts a sort key to the type that [`add_offset`] returns.
fn widen_key(zone: &SessionZone, key: &SqlValue) -> SqlResult<SqlValue> {
    Ok(match key {
        SqlValue::Real(_) => SqlValue::Float(key.float()),
        SqlValue::Date(_) => shift(zone, key, NO_TIME)?,
        // A frame does not wrap around midnight.
        SqlValue::Time(micros) => SqlValue::Int(*micros),
        // The first part of a `timetz` is its time in UTC.
        SqlValue::Structured(zoned_time) => zoned_time.parts[0].clone(),
        _ => key.clone(),
    })
}

/// Computes `key + sign * offset`. `None` is the sum of opposite infinities, which bounds nothing.
fn add_offset(
    zone: &SessionZone,
    key: &SqlValue,
    offset: &SqlValue,
    sign: i32,
) -> SqlResult<Option<SqlValue>> {
    Ok(match key {
        SqlValue::Float(key) => {
            let sum = key + f64::from(sign) * offset.float();
            (sum.is_nan() == key.is_nan()).then_some(SqlValue::Float(sum))
        }
        SqlValue::Numeric(key) => {
            let offset = offset.decimal();
            let sum = if sign < 0 { key.add(&offset.negate())? } else { key.add(offset)? };
            (sum.is_nan() == key.is_nan()).then_some(SqlValue::Numeric(sum))
        }
        _ => match shift(zone, key, NO_TIME.add(offset.interval(), sign.into())?) {
            Err(_) if key.is_infinite() => None,
            sum => Some(sum?),
        },
    })
}

fn is_nan(value: &SqlValue) -> bool {
    match value {
        SqlValue::Float(number) => number.is_nan(),
        SqlValue::Numeric(number) => number.is_nan(),
        _ => false,
    }
}

/// An offset for an integer key. For a time of day, the days and months of an interval are ignored.
fn read_integer_offset(offset: &SqlValue) -> i64 {
    if let SqlValue::Interval(interval) = offset { interval.micros } else { offset.int() }
}

/// Rejects a null, negative or NaN offset. `keys` are the sort keys of a `RANGE` frame.
fn check_offset(offset: &SqlValue, keys: &[SqlValue]) -> SqlResult<()> {
    let has_integer_keys = keys.iter().any(|key| matches!(key, SqlValue::Int(_)));
    let is_negative = match offset {
        SqlValue::Null => bail!(NULL_VALUE_NOT_ALLOWED, "the offset of a frame must not be null"),
        SqlValue::Float(number) => *number < 0.0,
        SqlValue::Numeric(number) => number.sign() < 0,
        SqlValue::Interval(interval) if !has_integer_keys => interval.total_micros() < 0,
        _ => read_integer_offset(offset) < 0,
    };
    if is_negative || is_nan(offset) {
        bail!(INVALID_PRECEDING_OR_FOLLOWING_SIZE, "the offset of a frame must not be negative");
    }
    Ok(())
}

impl<'p> WindowPartition<'p> {
    pub(in crate::run) fn new(
        call: &'p AggregateCall,
        rows: &'p [&'p [SqlValue]],
        zone: &SessionZone,
    ) -> SqlResult<Self> {
        let frame = call.window.map_or(WindowFrame::DEFAULT, |(_, frame)| frame);
        let key_count = call.directions.len();
        let offsets = &rows[0][key_count..call.order.len()];
        let mut group_starts = vec![0];
        let mut range_keys = Vec::new();
        for (group, peers) in rows.chunk_by(|a, b| a[..key_count] == b[..key_count]).enumerate() {
            group_starts.push(group_starts[group] + peers.len());
            if frame.unit == FrameUnit::Range && !offsets.is_empty() {
                range_keys.push(widen_key(zone, &peers[0][key_count - 1])?);
            }
        }
        offsets.iter().try_for_each(|offset| check_offset(offset, &range_keys))?;
        Ok(Self { call, rows, frame, group_starts, offsets, range_keys })
    }

    pub(in crate::run) fn list_positions(&self) -> impl Iterator<Item = RowPosition> {
        let groups = self.group_starts.windows(2).enumerate();
        groups
            .flat_map(|(group, ends)| (ends[0]..ends[1]).map(move |row| RowPosition { row, group }))
    }

    /// The rows that have the sort keys of the row `at`.
    pub(in crate::run) fn find_peers(&self, at: RowPosition) -> Range<usize> {
        self.group_starts[at.group]..self.group_starts[at.group + 1]
    }

    /// The rows in the frame of the row `at`, after `EXCLUDE` is applied.
    pub(in crate::run) fn find_frame(
        &self,
        at: RowPosition,
        meter: &mut SqlMeter,
    ) -> SqlResult<FrameRows> {
        let start = self.find_edge(FrameEdge::Start, at, meter)?;
        let end = self.find_edge(FrameEdge::End, at, meter)?.max(start);
        // `kept` is 1 if the current row stays in the frame although its peers are excluded.
        let (excluded, kept) = match self.frame.exclusion {
            FrameExclusion::NoOthers => (end..end, 0),
            FrameExclusion::CurrentRow => (at.row..at.row + 1, 0),
            FrameExclusion::Group => (self.find_peers(at), 0),
            FrameExclusion::Ties => (self.find_peers(at), 1),
        };
        let parts = [start..excluded.start, at.row..at.row + kept, excluded.end..end];
        Ok(parts.map(|part| part.start.clamp(start, end)..part.end.clamp(start, end)))
    }

    /// The first row of the frame, or the first row after it.
    fn find_edge(
        &self,
        edge: FrameEdge,
        at: RowPosition,
        meter: &mut SqlMeter,
    ) -> SqlResult<usize> {
        let (bound, offset) = match edge {
            FrameEdge::Start => (self.frame.start, self.offsets.first()),
            FrameEdge::End => (self.frame.end, self.offsets.last()),
        };
        let sign: i32 = match bound {
            FrameBound::UnboundedPreceding => return Ok(0),
            FrameBound::UnboundedFollowing => return Ok(self.rows.len()),
            FrameBound::Preceding => -1,
            FrameBound::CurrentRow => 0,
            FrameBound::Following => 1,
        };
        // The signed number of rows or groups between the current one and the edge.
        let distance = match offset {
            Some(offset) if self.frame.unit != FrameUnit::Range => offset.int() * i64::from(sign),
            // `RANGE` with an offset finds the edge by value instead of by distance.
            Some(offset) if sign != 0 && !self.range_keys[at.group].is_null() => {
                let key = &self.range_keys[at.group];
                meter.spend(RANGE_SEARCH_STEPS + (key.measure().0 + offset.measure().0) / 4)?;
                return Ok(
                    self.group_starts[self.search_range(edge, key, offset, sign, &meter.zone)?]
                );
            }
            // `CURRENT ROW`, or `RANGE` from a null key, whose edge is that of its peers.
            _ => 0,
        };
        // The end is exclusive, so it lies one row or group further.
        let step_from = |index: usize| {
            (index + usize::from(edge == FrameEdge::End)).saturating_add_signed(distance as isize)
        };
        Ok(if self.frame.unit == FrameUnit::Rows {
            step_from(at.row).min(self.rows.len())
        } else {
            self.group_starts.get(step_from(at.group)).copied().unwrap_or(self.rows.len())
        })
    }

    /// Counts the groups before an edge that is `sign * offset` away from `key` in sort order.
    fn search_range(
        &self,
        edge: FrameEdge,
        key: &SqlValue,
        offset: &SqlValue,
        sign: i32,
        zone: &SessionZone,
    ) -> SqlResult<usize> {
        let direction = self.call.directions.last().map_or(SortDirection::default(), |it| it.1);
        let sign = if direction.is_descending { -sign } else { sign };
        // Counts the groups before the edge. A key equal to the edge is inside the frame.
        let count_before = |compare_to_edge: &dyn Fn(&SqlValue) -> Ordering| {
            self.range_keys.partition_point(|other| match other {
                SqlValue::Null => direction.nulls_first,
                _ => match compare_to_edge(other) {
                    Ordering::Equal => edge == FrameEdge::End,
                    ordering => ordering.is_lt() != direction.is_descending,
                },
            })
        };
        if let SqlValue::Int(key) = key {
            let sum = i128::from(*key) + i128::from(sign) * i128::from(read_integer_offset(offset));
            return Ok(count_before(&|other| i128::from(other.int()).cmp(&sum)));
        }
        Ok(match add_offset(zone, key, offset, sign)? {
            Some(sum) => count_before(&|other| other.cmp(&sum)),
            // The edge is unbounded, so it admits every key except NaN, which sorts above all.
            None => count_before(&|other| {
                if is_nan(other) { Ordering::Greater } else { Ordering::Equal }
            }),
        })
    }
}
