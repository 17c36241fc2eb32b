//! Checks the results that transactions of the `locks` workload read in several requests. No row is
//! lost or repeated, and none comes from an attempt that had to wait for a lock and restart.

use std::collections::BTreeMap;

use super::SimCoverage;

/// The values of the counters, by ID.
pub(super) type CounterValues = BTreeMap<String, u64>;

/// How the rows of a query reach its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultDelivery {
    /// The leader computes all rows, and keeps them in parts.
    Parts,
    /// The leader suspends the query, and locks each row when the client fetches it.
    Portal,
}

/// How far a client has read a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObservedResultEnd {
    /// The query has failed, or its node has not responded.
    Unfinished,
    /// The transaction was lost with its leader or its lease.
    Lost,
    /// The client has all rows.
    Complete,
}

/// The result of a query that locks all counters in the order of their IDs.
#[derive(Debug)]
pub struct ObservedResult {
    /// How it is read.
    pub delivery: ResultDelivery,
    /// The ID and the value of each row, in the order of their arrival.
    pub rows: Vec<(String, u64)>,
    /// The number of responses that had these rows.
    pub response_count: u64,
    /// How it ended.
    pub end: ObservedResultEnd,
}

impl ObservedResult {
    /// Has no rows yet.
    pub fn new(delivery: ResultDelivery) -> Self {
        Self { delivery, rows: Vec::new(), response_count: 0, end: ObservedResultEnd::Unfinished }
    }

    /// Counts a result that took several responses, or that was lost between two of them.
    pub(super) fn count_coverage(&self, coverage: &mut SimCoverage) {
        let counter = match (self.end, self.delivery, self.response_count) {
            (ObservedResultEnd::Complete, ResultDelivery::Parts, 2..) => {
                &mut coverage.results_in_parts
            }
            (ObservedResultEnd::Complete, ResultDelivery::Portal, 2..) => {
                &mut coverage.portals_resumed
            }
            (ObservedResultEnd::Lost, _, 1..) => &mut coverage.results_lost,
            _ => return,
        };
        *counter += 1;
    }

    /// Compares the rows with the counters `before_begin` of their transaction, none of which is
    /// ever deleted. If it has committed, its locks have kept their values until `before_commit`.
    pub(super) fn check(
        &self,
        before_begin: &CounterValues,
        before_commit: Option<&CounterValues>,
    ) -> Result<(), String> {
        if !self.rows.is_sorted_by(|(left, _), (right, _)| left < right) {
            return Err("a row is repeated or out of order".to_owned());
        }
        for id in before_begin.keys() {
            let is_due = self.end == ObservedResultEnd::Complete
                || self.rows.last().is_some_and(|(last, _)| id < last);
            if is_due && !self.rows.iter().any(|(received, _)| received == id) {
                return Err(format!("the row {id} is missing"));
            }
        }
        let Some(locked) = before_commit else { return Ok(()) };
        match self.rows.iter().find(|(id, value)| locked.get(id) != Some(value)) {
            Some((id, _)) => Err(format!("the row {id} differs from the locked ones, {locked:?}")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(rows: &[(&str, u64)], end: ObservedResultEnd) -> Result<(), String> {
        let rows = rows.iter().map(|(id, value)| ((*id).to_owned(), *value)).collect();
        let result = ObservedResult { rows, end, ..ObservedResult::new(ResultDelivery::Portal) };
        let counters = CounterValues::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
        result.check(&counters, (end == ObservedResultEnd::Complete).then_some(&counters))
    }

    #[test]
    fn a_lost_repeated_or_stale_row_is_a_violation() {
        use ObservedResultEnd::{Complete, Lost};
        assert_eq!(check(&[("a", 1), ("b", 2)], Complete), Ok(()));
        assert_eq!(check(&[("a", 1)], Lost), Ok(()));
        assert!(check(&[("a", 1)], Complete).unwrap_err().contains("missing"));
        assert!(check(&[("b", 2)], Lost).unwrap_err().contains("missing"));
        assert!(check(&[("a", 1), ("a", 1)], Lost).unwrap_err().contains("repeated"));
        assert!(check(&[("a", 1), ("b", 1)], Complete).unwrap_err().contains("differs"));
    }
}
