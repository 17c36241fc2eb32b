//! The first rows of a grouped query in its order, in bounded memory. A row is much larger than the
//! state of its group, because it has field names and sort keys, so only those of the page are
//! kept.

use super::QueryError;
use super::aggregate::GroupRow;
use crate::document::order::SortOrder;

pub(super) struct FirstGroupRows<'q> {
    order: &'q SortOrder,
    /// How many of the first rows to keep.
    wanted: usize,
    bytes_max: usize,
    rows: Vec<GroupRow>,
    bytes: usize,
}

impl<'q> FirstGroupRows<'q> {
    pub(super) fn new(order: &'q SortOrder, wanted: usize, bytes_max: usize) -> Self {
        Self { order, wanted, bytes_max, rows: Vec::new(), bytes: 0 }
    }

    pub(super) fn add(&mut self, row: GroupRow) -> Result<(), QueryError> {
        self.bytes += row.bytes();
        self.rows.push(row);
        // With some slack, so that pruning takes linear time in total.
        let is_over_budget = self.bytes > self.bytes_max.saturating_add(self.bytes_max / 8);
        if is_over_budget || self.rows.len() / 2 >= self.wanted {
            self.prune()?;
        }
        Ok(())
    }

    pub(super) fn into_sorted(mut self) -> Result<Vec<GroupRow>, QueryError> {
        self.prune()?;
        let order = self.order;
        self.rows.sort_unstable_by(|a, b| order.compare(&a.position, &b.position));
        Ok(self.rows)
    }

    fn prune(&mut self) -> Result<(), QueryError> {
        let order = self.order;
        if self.rows.len() > self.wanted {
            self.rows.select_nth_unstable_by(self.wanted, |a, b| {
                order.compare(&a.position, &b.position)
            });
            self.bytes -= self.rows.drain(self.wanted..).map(|row| row.bytes()).sum::<usize>();
        }
        if self.bytes > self.bytes_max {
            let problem = "the requested groups need more memory than `query_bytes_max`: lower the limit or the offset, or group by smaller fields";
            return Err(QueryError::TooExpensive(problem.into()));
        }
        Ok(())
    }
}
