//! [`StatisticsHost`], the host capability for estimates and profiles, and its fallback for the
//! hosts that implement `WithoutStatistics`.

use crate::base::{QueryProfile, SqlResult};
use crate::catalog::SqlTable;
use crate::plan::host::{ScanRequest, ScanSearch, TableSample};
use crate::value::SqlMeter;

/// Describes tables and indexes to the planner, and collects profiles for `EXPLAIN`.
pub trait StatisticsHost {
    /// Whether the materialized view was last refreshed `WITH DATA`. Returns `None` if it was never
    /// refreshed.
    fn is_populated(&mut self, view: &SqlTable) -> SqlResult<Option<bool>>;

    /// About how many rows a scan for `request` would examine under the caller's policies, or
    /// `None` if that is unknown or the scan would be refused. Counting can stop at `rows_max`.
    fn estimate_rows(
        &mut self,
        request: &ScanRequest<'_>,
        rows_max: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<usize>>;

    /// Draws about `rows_wanted` rows for the planner, or returns `None` if the host has no
    /// statistics. It must not run the functions of policies.
    fn sample_rows(
        &mut self,
        request: &ScanRequest<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<TableSample>>;

    /// The number of committed rows of the table `id`, or `None` if that is unknown.
    fn count_committed_rows(&self, id: u32) -> SqlResult<Option<u64>>;

    /// The bytes of the stored rows of the table `id`.
    fn measure_table(&self, id: u32) -> SqlResult<u64>;

    /// Whether an index serves this search. Otherwise the interpreter examines every row.
    fn can_search(&self, table: &SqlTable, search: &ScanSearch<'_>) -> bool;

    /// Where to record scans, joins and sorts, if the call is being explained.
    fn profile(&mut self) -> Option<&mut QueryProfile>;
}

/// A host that knows nothing about its tables, so plans are chosen without estimates.
pub trait WithoutStatistics {}

impl<Host: WithoutStatistics> StatisticsHost for Host {
    fn is_populated(&mut self, _: &SqlTable) -> SqlResult<Option<bool>> {
        Ok(None)
    }

    fn estimate_rows(
        &mut self,
        _: &ScanRequest<'_>,
        _: usize,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<usize>> {
        Ok(None)
    }

    fn sample_rows(
        &mut self,
        _: &ScanRequest<'_>,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<TableSample>> {
        Ok(None)
    }

    fn count_committed_rows(&self, _: u32) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    fn measure_table(&self, _: u32) -> SqlResult<u64> {
        refuse!("the size of a table here", "Read it in a query that writes nothing.")
    }

    fn can_search(&self, _: &SqlTable, _: &ScanSearch<'_>) -> bool {
        false
    }

    fn profile(&mut self) -> Option<&mut QueryProfile> {
        None
    }
}
