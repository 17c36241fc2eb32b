//! Finds the frame of each row of a sorted partition.
//!
//! A frame is the set of rows that a window function sees, such as `ROWS BETWEEN 2 PRECEDING AND
//! CURRENT ROW`. *Peers* are rows with equal `ORDER BY` keys. `ROWS` counts its offsets in rows and
//! `GROUPS` in groups of peers. `RANGE` adds the offset to the current key, and searches for the
//! sum.

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::Range;

use super::partition::PartitionRows;
use crate::base::SqlResult;
use crate::base::sqlstate::{INVALID_PRECEDING_OR_FOLLOWING_SIZE, NULL_VALUE_NOT_ALLOWED};
use crate::builtins::shift;
use crate::plan::AggregateCall;
use crate::run::operators::spill::search_numbers;
use crate::syntax::tree::SortDirection;
use crate::syntax::window_frame::{FrameBound, FrameExclusion, FrameUnit, WindowFrame};
use crate::value::{SessionZone, SqlMeter, SqlValue, TimeInterval};

const NO_TIME: TimeInterval = TimeInterval { months: 0, days: 0, micros: 0 };
/// The cost of adding an offset to a key, and of the binary search for the sum.
const RANGE_SEARCH_UNITS: usize = 12;

/// The rows of a frame: those before the excluded rows, the current row if only its peers are
/// excluded, and those after.
pub(super) type FrameRows = [Range<usize>; 3];

/// A row of a partition, and the number of its group of peers. Both count from 0.
#[derive(Clone, Copy)]
pub(super) struct RowPosition {
    pub(super) row: usize,
    pub(super) group: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum FrameEdge {
    Start,
    End,
}

/// The inputs of one window call for the rows of one partition, which is never empty.
pub(super) struct WindowPartition<'p> {
    pub(super) call: &'p AggregateCall,
    /// The sorted inputs. Each begins with the sort keys, followed by the offsets of the frame.
    pub(super) rows: PartitionRows<'p>,
    frame: WindowFrame,
    /// The offsets of `n PRECEDING` and `n FOLLOWING`: none, one, or those of the start and the
    /// end.
    offsets: Vec<SqlValue>,
    /// The last result of [`Self::search_range`] for each edge. The next one is usually near it.
    last_edges: [Cell<usize>; 2],
}

/// Converts a sort key to the type that [`add_offset`] returns.
pub(super) fn widen_key(zone: &SessionZone, key: &SqlValue) -> SqlResult<SqlValue> {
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

/// An offset for an integer key. For a time of day, the days and months of an interval are ignored.
fn read_integer_offset(offset: &SqlValue) -> i64 {
    if let SqlValue::Interval(interval) = offset { interval.micros } else { offset.int() }
}

/// Rejects a null, negative or NaN offset. `keys` are the first and last range keys.
fn check_offset(offset: &SqlValue, keys: &[SqlValue]) -> SqlResult<()> {
    let has_integer_keys = keys.iter().any(|key| matches!(key, SqlValue::Int(_)));
    let is_negative = match offset {
        SqlValue::Null => bail!(NULL_VALUE_NOT_ALLOWED, "the offset of a frame must not be null"),
        SqlValue::Float(number) => *number < 0.0,
        SqlValue::Numeric(number) => number.sign() < 0,
        SqlValue::Interval(interval) if !has_integer_keys => interval.total_micros() < 0,
        _ => read_integer_offset(offset) < 0,
    };
    if is_negative || offset.is_nan() {
        bail!(INVALID_PRECEDING_OR_FOLLOWING_SIZE, "the offset of a frame must not be negative");
    }
    Ok(())
}

impl<'p> WindowPartition<'p> {
    pub(super) fn new(call: &'p AggregateCall, rows: PartitionRows<'p>) -> SqlResult<Self> {
        let frame = call.window.map_or(WindowFrame::DEFAULT, |(_, frame)| frame);
        let offsets = rows.get(0)?[call.directions.len()..call.order.len()].to_vec();
        for offset in &offsets {
            let keys = [rows.read_range_key(0)?, rows.read_range_key(rows.count_groups() - 1)?];
            check_offset(offset, &keys)?;
        }
        Ok(Self { call, rows, frame, offsets, last_edges: Default::default() })
    }

    /// Calls `visit` for each row, and returns false as soon as it does.
    pub(super) fn visit_rows(
        &self,
        visit: &mut dyn FnMut(RowPosition) -> SqlResult<bool>,
    ) -> SqlResult<bool> {
        for group in 0..self.rows.count_groups() {
            for row in self.find_peers(group)? {
                if !visit(RowPosition { row, group })? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// The rows of a group of peers.
    pub(super) fn find_peers(&self, group: usize) -> SqlResult<Range<usize>> {
        Ok(self.rows.find_group_start(group)?..self.rows.find_group_start(group + 1)?)
    }

    /// The rows in the frame of the row `at`, after `EXCLUDE` is applied.
    pub(super) fn find_frame(&self, at: RowPosition, meter: &mut SqlMeter) -> SqlResult<FrameRows> {
        let start = self.find_edge(FrameEdge::Start, at, meter)?;
        let end = self.find_edge(FrameEdge::End, at, meter)?.max(start);
        // `kept` is 1 if the current row stays in the frame although its peers are excluded.
        let (excluded, kept) = match self.frame.exclusion {
            FrameExclusion::NoOthers => (end..end, 0),
            FrameExclusion::CurrentRow => (at.row..at.row + 1, 0),
            FrameExclusion::Group => (self.find_peers(at.group)?, 0),
            FrameExclusion::Ties => (self.find_peers(at.group)?, 1),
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
            FrameBound::UnboundedFollowing => return Ok(self.rows.count()),
            FrameBound::Preceding => -1,
            FrameBound::CurrentRow => 0,
            FrameBound::Following => 1,
        };
        // The signed number of rows or groups between the current one and the edge.
        let distance = match offset {
            Some(offset) if self.frame.unit != FrameUnit::Range => offset.int() * i64::from(sign),
            // `RANGE` with an offset finds the edge by value instead of by distance.
            Some(offset) if sign != 0 && !self.rows.read_range_key(at.group)?.is_null() => {
                let key = &self.rows.read_range_key(at.group)?;
                meter.spend(RANGE_SEARCH_UNITS + (key.measure().0 + offset.measure().0) / 4)?;
                let group = self.search_range(edge, key, offset, sign, &meter.zone)?;
                return self.rows.find_group_start(group);
            }
            // `CURRENT ROW`, or `RANGE` from a null key, whose edge is that of its peers.
            _ => 0,
        };
        // The end is exclusive, so it lies one row or group further.
        let step_from = |index: usize| {
            (index + usize::from(edge == FrameEdge::End)).saturating_add_signed(distance as isize)
        };
        Ok(if self.frame.unit == FrameUnit::Rows {
            step_from(at.row).min(self.rows.count())
        } else {
            self.rows.find_group_start(step_from(at.group))?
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
        let count_before = |compare_to_edge: &dyn Fn(&SqlValue) -> Ordering| -> SqlResult<usize> {
            let is_before = |group: usize| {
                self.rows.read_range_key(group).map(|other| match other {
                    SqlValue::Null => direction.nulls_first,
                    _ => match compare_to_edge(&other) {
                        Ordering::Equal => edge == FrameEdge::End,
                        ordering => ordering.is_lt() != direction.is_descending,
                    },
                })
            };
            let last = &self.last_edges[edge as usize];
            let start = if last.get() > 0 && is_before(last.get() - 1)? { last.get() } else { 0 };
            search_numbers(start..self.rows.count_groups(), &is_before).inspect(|it| last.set(*it))
        };
        if let SqlValue::Int(key) = key {
            let sum = i128::from(*key) + i128::from(sign) * i128::from(read_integer_offset(offset));
            return count_before(&|other| i128::from(other.int()).cmp(&sum));
        }
        match add_offset(zone, key, offset, sign)? {
            Some(sum) => count_before(&|other| other.cmp(&sum)),
            // The edge is unbounded, so it admits every key except NaN, which sorts above all.
            None => count_before(&|other| {
                if other.is_nan() { Ordering::Greater } else { Ordering::Equal }
            }),
        }
    }
}
