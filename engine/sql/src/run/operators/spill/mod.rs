//! Lets operators *spill*: continue in temporary files when their rows outgrow memory.
//!
//! | Structure | Reads rows | Used by |
//! |---|---|---|
//! | [`RowSorter`] | In order, once | Sorts, groups and windows |
//! | [`RowStore`] | By number | CTEs, window partitions and statistical aggregates |
//! | [`KeyedRows`] | By key | Joins and subqueries |
//! | [`KeyCounts`] | By key, while it grows | `DISTINCT` and set operations |
//!
//! All are built from the [`crate::ExternalSorter`] and the `RecordFile`. A file disappears with
//! its structure. Their buffers have a fixed size, and do not count against `memory_bytes_max`.

mod key_counts;
mod keyed_rows;
mod record_file;
mod row_sorter;
mod row_store;

pub(in crate::run) use self::key_counts::KeyCounts;
pub(in crate::run) use self::keyed_rows::{KeyedRows, KeyedWriter};
pub(in crate::run) use self::record_file::search_numbers;
pub(in crate::run) use self::row_sorter::{RowSorter, SortedRows, write_row_key};
pub(in crate::run) use self::row_store::RowStore;
use crate::base::{OperatorWork, SortSpace, SqlResult};
use crate::run::SqlSession;

/// The work units that the meter charges for writing or reading one row.
const UNITS_PER_ROW: usize = 16;

/// The operator that owns a temporary file.
#[derive(Clone, Copy)]
pub(in crate::run) enum SpillOwner {
    Sort,
    Aggregate,
    Window,
    Join,
    Subquery,
    Cte,
    Distinct,
}

impl SpillOwner {
    /// Its name in `EXPLAIN ANALYZE`.
    fn describe(self) -> &'static str {
        match self {
            Self::Sort => "temporary files: sort",
            Self::Aggregate => "temporary files: aggregate",
            Self::Window => "temporary files: window",
            Self::Join => "temporary files: join",
            Self::Subquery => "temporary files: subquery",
            Self::Cte => "temporary files: CTE",
            Self::Distinct => "temporary files: distinct",
        }
    }
}

impl SqlSession<'_> {
    fn open_spill_space(&mut self, owner: SpillOwner) -> SqlResult<SortSpace> {
        let Some((threshold, disk)) = self.meter.limits.spill.zip(self.host.find_spill_disk())
        else {
            return Err(self.meter.build_memory_error());
        };
        self.record_spill(owner, OperatorWork { runs: 1, ..OperatorWork::default() });
        Ok(SortSpace { disk, memory_bytes: threshold.choose_buffer_bytes() })
    }

    fn record_spill(&mut self, owner: SpillOwner, work: OperatorWork) {
        if let Some(profile) = self.host.profile() {
            profile.record_operator(None, owner.describe(), work);
        }
    }

    fn count_spilled_row(&mut self, owner: SpillOwner) -> SqlResult<()> {
        self.record_spill(owner, OperatorWork { rows_read: 1, ..OperatorWork::default() });
        self.charge_stored_row()
    }

    /// Charges for one row of a temporary file, and lets a timeout or cancellation stop the call.
    pub(in crate::run) fn charge_stored_row(&mut self) -> SqlResult<()> {
        self.meter.spend(UNITS_PER_ROW)?;
        self.poll_interrupt()
    }
}
