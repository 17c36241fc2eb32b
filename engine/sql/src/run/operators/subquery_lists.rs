//! Collects the values of an `IN`, `ANY`, `ALL` or `ARRAY` subquery.
//!
//! The result is normally an array, which is sorted and deduplicated except for `ARRAY`. If the
//! values of `IN`, `ANY` or `ALL` outgrow memory, they move to a [`StoredList`] in the query's
//! frame. The result is then an integer that identifies this list.

use std::slice::from_ref;

use super::spill::{KeyedRows, KeyedWriter, SpillOwner};
use crate::base::{SqlResult, sqlstate};
use crate::plan::{BoundSubquery, PlanNode};
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::tree::SubqueryKind;
use crate::value::SqlValue;

/// The values of a subquery in a temporary file. There is at least one.
pub(in crate::run) struct StoredList {
    rows: KeyedRows,
    has_null: bool,
}

/// The right operand of `IN`, `ANY` or `ALL`.
pub(in crate::run) enum ValueList<'v> {
    Array(&'v [SqlValue]),
    Stored(&'v StoredList),
}

impl ValueList<'_> {
    #[inline]
    pub(in crate::run) fn count(&self) -> usize {
        match self {
            Self::Array(items) => items.len(),
            Self::Stored(list) => list.rows.count(),
        }
    }

    /// Passes the value at `index` to `test`.
    #[inline]
    pub(in crate::run) fn test_value<'a, T>(
        &self,
        session: &mut SqlSession<'a>,
        index: usize,
        test: impl FnOnce(&mut SqlSession<'a>, &SqlValue) -> SqlResult<T>,
    ) -> SqlResult<T> {
        match self {
            Self::Array(items) => test(session, &items[index]),
            Self::Stored(list) => {
                session.charge_stored_row()?;
                test(session, &list.rows.get(index)?[0])
            }
        }
    }

    /// Whether the list contains `value`. It must come from a subquery, because only those arrays
    /// are sorted.
    #[inline]
    pub(in crate::run) fn contains(&self, value: &SqlValue) -> SqlResult<bool> {
        Ok(match self {
            Self::Array(items) => items.binary_search(value).is_ok(),
            Self::Stored(list) => !list.rows.find(from_ref(value))?.is_empty(),
        })
    }

    /// Whether the list contains a null. It must come from a subquery, so that nulls are last.
    pub(in crate::run) fn has_null(&self) -> bool {
        match self {
            Self::Array(items) => items.last().is_some_and(SqlValue::is_null),
            Self::Stored(list) => list.has_null,
        }
    }
}

impl QueryFrame<'_> {
    /// Returns the list that `value` represents: the items of an array, or the stored list that an
    /// integer identifies.
    #[inline]
    pub(in crate::run) fn open_list<'v>(&'v self, value: &'v SqlValue) -> SqlResult<ValueList<'v>> {
        let SqlValue::Int(number) = value else { return Ok(ValueList::Array(value.items())) };
        match self.stored_lists.get(&(*number as usize)) {
            Some(list) => Ok(ValueList::Stored(list)),
            None => bail!(sqlstate::INTERNAL_ERROR, "the rows of a subquery were lost"),
        }
    }
}

impl SqlSession<'_> {
    /// Computes the value of `subquery` from all rows of `plan`.
    pub(in crate::run) fn collect_list(
        &mut self,
        frame: &mut QueryFrame<'_>,
        subquery: &BoundSubquery,
        plan: &PlanNode,
    ) -> SqlResult<SqlValue> {
        let is_array = subquery.kind == SubqueryKind::Array;
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut writer = None;
        self.drain_plan(frame, plan, &mut |session, frame| {
            let item = session.eval(frame, &subquery.output)?;
            let item_bytes = SqlValue::count_bytes(from_ref(&item));
            session.meter.retain(item_bytes)?;
            bytes += item_bytes;
            items.push(item);
            if !is_array && writer.is_none() && session.meter.must_spill(items.len(), bytes) {
                writer = Some(KeyedWriter::open(session, SpillOwner::Subquery)?);
            }
            // After spilling has begun, move all collected items to the file. Each is its own key.
            if let Some(writer) = &mut writer {
                for item in std::mem::take(&mut items) {
                    writer.push(session, from_ref(&item), from_ref(&item))?;
                }
                session.meter.release(std::mem::take(&mut bytes));
            }
            Ok(true)
        })?;
        if let Some(writer) = writer {
            let rows = writer.finish(self)?;
            let has_null = !rows.find(&[SqlValue::Null])?.is_empty();
            frame.stored_lists.insert(subquery.buffer, StoredList { rows, has_null });
            return Ok(SqlValue::Int(subquery.buffer as i64));
        }
        // Release the items, because `charge_value` below counts them again as an array.
        self.meter.release(bytes);
        if !is_array {
            self.charge_sort(items.len(), bytes)?;
            self.sort_interruptibly(&mut items, &SqlValue::cmp)?;
            items.dedup();
            items.shrink_to_fit();
        }
        // `ARRAY` over a subquery that returns arrays adds a dimension.
        let array = if is_array && subquery.output.result.element().is_some() {
            SqlValue::accumulate_arrays(items)?
        } else {
            SqlValue::array(items)
        };
        self.meter.charge_value(array)
    }
}
