//! [`TransactionHost`], the host capability for transactions that write, and its fallback for the
//! hosts that implement `WithoutTransactions`.

use std::sync::Arc;

use crate::base::{SqlError, SqlResult};
use crate::catalog::{SqlTable, TriggerMode};
use crate::value::{SqlMeter, SqlValue};

/// Holds the state of a transaction that can commit, such as its revision, its deferred constraints
/// and its trigger mode.
pub trait TransactionHost {
    /// Returns the value for `clock_timestamp()`, given an estimate of the current time. On a host
    /// that writes, the results increase strictly, even across sessions.
    fn advance_clock(&mut self, estimate_micros: i64) -> i64;

    /// Whether the unique or exclusion constraint `name` of `table` is `DEFERRABLE`.
    fn is_constraint_deferrable(&self, table: &SqlTable, name: &str) -> bool;

    /// Whether the unique or exclusion constraint `name` of `table` is currently deferred.
    fn is_constraint_deferred(&self, table: &SqlTable, name: &str) -> bool;

    /// Whether `SET CONSTRAINTS` has made the constraint `name` deferred or immediate: true means
    /// deferred. Returns `None` if no such statement has named it.
    fn find_constraint_mode(&self, name: &str) -> Option<bool>;

    /// Called with the table when an outermost trigger function starts, and with `None` when it
    /// ends. In between, [`super::SqlHost::caller`] may return a different caller.
    fn set_outer_trigger(&mut self, table: Option<&SqlTable>);

    /// Returns the `xmin` of the rows that the transaction writes. It is a revision, and stays the
    /// same after the commit.
    fn assign_xmin(&mut self) -> SqlResult<Option<u64>>;

    /// The revision at which the transaction is expected to commit, or `None` if it cannot write.
    /// Repeated calls in one transaction return the same result.
    fn predict_revision(&mut self) -> Option<WriteRevision>;

    /// Selects which triggers fire on writes.
    fn trigger_mode(&self) -> TriggerMode;

    /// Deletes all rows of `table`, without triggers or foreign key checks. The caller must also
    /// truncate the tables of [`Self::list_truncated_with`].
    fn truncate(&mut self, table: &SqlTable, meter: &mut SqlMeter) -> SqlResult<()>;

    /// The tables whose foreign keys reference `table`, or `None` if it cannot be truncated.
    fn list_truncated_with(&self, table: &SqlTable) -> Option<Vec<Arc<SqlTable>>>;

    /// Prepares a new row after its defaults are computed and before its BEFORE triggers run. It
    /// fails with `42501` if the caller cannot insert into the table at all, and fills in the ID if
    /// the host assigns it. `values` is `None` if the statement gives the serial key an explicit
    /// value, even `NULL`, so that no ID is assigned.
    fn prepare_insert(
        &mut self,
        table: &SqlTable,
        values: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> SqlResult<()>;

    /// Announces that the running statement has several parts that write, such as CTEs.
    fn expect_several_writers(&mut self);

    /// Announces the partitions of the old and the new row, for the next calls of
    /// [`super::WriteHost`] on their parent.
    fn select_partitions(&mut self, source: Option<&SqlTable>, target: Option<&SqlTable>);

    /// Announces that the rows with these keys are about to be updated or deleted.
    fn prefetch_rows(&mut self, table: &SqlTable, keys: Vec<&str>) -> SqlResult<()>;

    /// Defers the constraints `names`, or all deferrable ones if there are none. Making them
    /// immediate runs their pending checks.
    fn set_constraints(
        &mut self,
        names: &[String],
        is_deferred: bool,
        meter: &mut SqlMeter,
    ) -> SqlResult<()>;

    /// Records whether a materialized view can be read.
    fn set_populated(&mut self, view: &SqlTable, is_populated: bool) -> SqlResult<()>;

    /// Whether the transaction stays open after this call, concurrently with other writes.
    fn is_interactive(&self) -> bool;

    /// Announces that the trigger of a constraint is about to search its table for a conflicting
    /// row, so that the host can lock the searched key. Two rows can conflict only if their
    /// searches have the same `hash`. It is called again with `None` after the search.
    fn set_searched_key(&mut self, hash: Option<u64>);

    /// Lets the statement wait and run again if another transaction is changing the row `key`.
    fn await_conflicting_row(&self, table: &SqlTable, key: &str);

    /// Whether an error may show the caller the values of any row of `table`.
    fn can_reveal_keys(&self, table: &SqlTable) -> bool;
}

/// A host that commits nothing, so it assigns no IDs or revisions and defers no constraints.
pub trait WithoutTransactions {}

impl<Host: WithoutTransactions> TransactionHost for Host {
    fn advance_clock(&mut self, estimate_micros: i64) -> i64 {
        estimate_micros
    }

    fn is_constraint_deferrable(&self, _: &SqlTable, _: &str) -> bool {
        false
    }

    fn is_constraint_deferred(&self, _: &SqlTable, _: &str) -> bool {
        false
    }

    fn find_constraint_mode(&self, _: &str) -> Option<bool> {
        None
    }

    fn set_outer_trigger(&mut self, _: Option<&SqlTable>) {}

    fn assign_xmin(&mut self) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    fn predict_revision(&mut self) -> Option<WriteRevision> {
        None
    }

    fn trigger_mode(&self) -> TriggerMode {
        TriggerMode::Origin
    }

    fn truncate(&mut self, _: &SqlTable, _: &mut SqlMeter) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn list_truncated_with(&self, _: &SqlTable) -> Option<Vec<Arc<SqlTable>>> {
        None
    }

    fn prepare_insert(
        &mut self,
        _: &SqlTable,
        _: Option<&mut [SqlValue]>,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        Ok(())
    }

    fn expect_several_writers(&mut self) {}

    fn select_partitions(&mut self, _: Option<&SqlTable>, _: Option<&SqlTable>) {}

    fn prefetch_rows(&mut self, _: &SqlTable, _: Vec<&str>) -> SqlResult<()> {
        Ok(())
    }

    fn set_constraints(&mut self, _: &[String], _: bool, _: &mut SqlMeter) -> SqlResult<()> {
        Ok(())
    }

    fn set_populated(&mut self, _: &SqlTable, _: bool) -> SqlResult<()> {
        Ok(())
    }

    fn is_interactive(&self) -> bool {
        false
    }

    fn set_searched_key(&mut self, _: Option<u64>) {}

    fn await_conflicting_row(&self, _: &SqlTable, _: &str) {}

    fn can_reveal_keys(&self, _: &SqlTable) -> bool {
        false
    }
}

/// The revision at which a transaction commits.
#[derive(Clone, Copy, Debug)]
pub enum WriteRevision {
    /// The revision is certain, because no other write can commit first.
    Final(u64),
    /// The revision is correct only if no other write commits first.
    Expected(u64),
}
