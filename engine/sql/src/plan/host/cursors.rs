//! What a host keeps for cursors: their snapshots, and counts of reads and writes.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::SqlTable;
use crate::plan::host::RowVersion;
use crate::value::SqlMeter;

/// The data that a statement could see, in a form that only its host knows.
#[derive(Clone, Default)]
pub struct RetainedSnapshot(Option<Arc<dyn Any + Send + Sync>>);

impl RetainedSnapshot {
    /// Wraps the state of a host.
    pub fn new(state: impl Any + Send + Sync) -> Self {
        Self(Some(Arc::new(state)))
    }

    /// The state that was passed to [`Self::new`].
    pub fn downcast<T: Any>(&self) -> SqlResult<&T> {
        let state = self.0.as_deref().and_then(|state| state.downcast_ref::<T>());
        state.ok_or_else(|| error!(sqlstate::INTERNAL_ERROR, "a cursor has lost its snapshot"))
    }
}

/// Which version of a row is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowVisibility {
    /// That in the snapshot of the statement.
    Snapshot,
    /// The latest one. The subqueries of policies still read the snapshot.
    Latest,
}

/// Something that SQL can read and write.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessedObject {
    /// A table, by its ID.
    Table(u32),
    /// A sequence, by its name.
    Sequence(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct AccessCount {
    reads: u64,
    writes: u64,
}

/// How often a transaction has read and written each object.
#[derive(Clone, Debug, Default)]
pub struct AccessCounts(BTreeMap<AccessedObject, AccessCount>);

impl AccessCounts {
    /// Counts a read.
    pub fn add_read(&mut self, object: AccessedObject) {
        self.0.entry(object).or_default().reads += 1;
    }

    /// Counts a write, or its rollback.
    pub fn add_write(&mut self, object: AccessedObject) {
        self.0.entry(object).or_default().writes += 1;
    }
}

/// The counts around work that a cursor has done ahead of its fetch.
#[derive(Clone)]
pub(crate) struct EarlyAccesses {
    pub(crate) before: AccessCounts,
    pub(crate) after: AccessCounts,
}

impl EarlyAccesses {
    /// Fails unless the work commutes with what the transaction has done since.
    pub(crate) fn check_unobserved(&self, current: &AccessCounts) -> SqlResult<()> {
        for (object, after) in &self.after.0 {
            let before = self.before.0.get(object).copied().unwrap_or_default();
            let now = current.0.get(object).unwrap_or(after);
            let is_write_observed = after.writes > before.writes && now != after;
            let is_read_outdated = after.reads > before.reads && now.writes > after.writes;
            if is_write_observed || is_read_outdated {
                return Err(SqlError::early_cursor_effects());
            }
        }
        Ok(())
    }
}

impl SqlError {
    /// The refusal of a fetch whose locks or side effects could not run at the right time.
    pub fn early_cursor_effects() -> Self {
        Self::unsupported(
            "using data between fetches that a nested part of the cursor's query locks or changes",
            "Move the locking clause or function call to the outermost SELECT, or into the loop.",
        )
    }

    /// The failure of a fetch that cannot follow another transaction's change of its row.
    pub fn concurrent_cursor_update() -> Self {
        error!(
            sqlstate::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update of a cursor's rows: retry the \
             transaction"
        )
    }
}

/// Lets a cursor read the snapshot of its opening after later writes.
pub trait CursorHost {
    /// The version of the row `key`. `None` if it does not exist, or cannot change.
    fn read_row_version(
        &mut self,
        table: &SqlTable,
        key: &str,
        visibility: RowVisibility,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>>;

    /// Keeps the snapshot of the running statement for a cursor.
    fn retain_snapshot(&self) -> RetainedSnapshot;

    /// Makes the statement that has just begun read `snapshot`. It must not write.
    fn rewind_statement(
        &mut self,
        snapshot: &RetainedSnapshot,
        visibility: RowVisibility,
    ) -> SqlResult<()>;

    /// Whether another transaction has changed a primary key of `table` after a snapshot.
    fn has_key_changes(&self, table: &SqlTable, since: &RetainedSnapshot) -> SqlResult<bool>;

    /// The transaction's accesses since the first call, except the scans of rewound statements.
    fn count_accesses(&mut self) -> AccessCounts;
}

/// A host that keeps no earlier snapshots, so cursors read its current rows.
pub trait WithoutCursors {}

impl<Host: WithoutCursors> CursorHost for Host {
    fn read_row_version(
        &mut self,
        _: &SqlTable,
        _: &str,
        _: RowVisibility,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>> {
        Ok(None)
    }

    fn retain_snapshot(&self) -> RetainedSnapshot {
        RetainedSnapshot::default()
    }

    fn rewind_statement(&mut self, _: &RetainedSnapshot, _: RowVisibility) -> SqlResult<()> {
        Ok(())
    }

    fn has_key_changes(&self, _: &SqlTable, _: &RetainedSnapshot) -> SqlResult<bool> {
        Ok(false)
    }

    fn count_accesses(&mut self) -> AccessCounts {
        AccessCounts::default()
    }
}
