//! Gives window functions access to the rows of a sorted partition, whether they are in memory or
//! in row stores that can spill to disk.
//!
//! A *group* is a run of peers: rows with equal sort keys. The *input* of a window call is the list
//! of values that it needs from one row: the sort keys and frame offsets, the result of `FILTER`,
//! and the arguments.

use std::borrow::Cow;

use super::frame::widen_key;
use crate::base::SqlResult;
use crate::plan::AggregateCall;
use crate::run::operators::spill::RowStore;
use crate::syntax::window_frame::FrameUnit;
use crate::value::{SessionZone, SqlValue};

/// The number of values in an input of `call`, including the arguments.
pub(super) fn count_input_values(call: &AggregateCall) -> usize {
    // The 1 is the result of `FILTER`.
    call.order.len() + 1 + call.arguments.len()
}

/// Returns the *range key* of `input`: its `ORDER BY` value, converted to the type that adding the
/// frame's offset yields. Returns `None` unless the frame is `RANGE` with an offset.
pub(super) fn find_range_key(
    call: &AggregateCall,
    input: &[SqlValue],
    zone: &SessionZone,
) -> SqlResult<Option<SqlValue>> {
    let key_count = call.directions.len();
    let is_range = call.window.is_some_and(|(_, frame)| frame.unit == FrameUnit::Range);
    // The entries of `order` after the sort keys are the frame's offsets.
    if is_range && call.order.len() > key_count {
        widen_key(zone, &input[key_count - 1]).map(Some)
    } else {
        Ok(None)
    }
}

/// The rows of a partition. Each begins with the input of the call.
pub(super) enum PartitionRows<'p> {
    Memory {
        rows: &'p [&'p [SqlValue]],
        /// The first row of each group.
        group_starts: Vec<usize>,
        /// The result of [`find_range_key`] for each group, if there is one.
        range_keys: Vec<SqlValue>,
    },
    Stored {
        rows: &'p RowStore,
        /// The first row and the range key of each group.
        groups: &'p RowStore,
    },
}

impl<'p> PartitionRows<'p> {
    /// Wraps the sorted `rows` of an in-memory partition, and finds their groups.
    pub(super) fn from_inputs(
        call: &AggregateCall,
        rows: &'p [&'p [SqlValue]],
        zone: &SessionZone,
    ) -> SqlResult<Self> {
        let key_count = call.directions.len();
        let mut group_starts = Vec::new();
        let mut range_keys = Vec::new();
        let mut start = 0;
        for peers in rows.chunk_by(|a, b| a[..key_count] == b[..key_count]) {
            group_starts.push(start);
            start += peers.len();
            range_keys.extend(find_range_key(call, peers[0], zone)?);
        }
        Ok(Self::Memory { rows, group_starts, range_keys })
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Memory { rows, .. } => rows.len(),
            Self::Stored { rows, .. } => rows.count(),
        }
    }

    #[inline]
    pub(super) fn count_groups(&self) -> usize {
        match self {
            Self::Memory { group_starts, .. } => group_starts.len(),
            Self::Stored { groups, .. } => groups.count(),
        }
    }

    #[inline]
    pub(super) fn get(&self, row: usize) -> SqlResult<Cow<'_, [SqlValue]>> {
        match self {
            Self::Memory { rows, .. } => Ok(Cow::Borrowed(rows[row])),
            Self::Stored { rows, .. } => rows.get(row),
        }
    }

    /// The first row of `group`, or the number of rows if there is no such group.
    #[inline]
    pub(super) fn find_group_start(&self, group: usize) -> SqlResult<usize> {
        Ok(match self {
            _ if group >= self.count_groups() => self.count(),
            Self::Memory { group_starts, .. } => group_starts[group],
            Self::Stored { groups, .. } => groups.get(group)?[0].int() as usize,
        })
    }

    /// The range key of `group`, or null if the frame needs none.
    pub(super) fn read_range_key(&self, group: usize) -> SqlResult<SqlValue> {
        Ok(match self {
            Self::Memory { range_keys, .. } => range_keys.get(group).cloned().unwrap_or_default(),
            Self::Stored { groups, .. } => groups.get(group)?[1].clone(),
        })
    }
}
