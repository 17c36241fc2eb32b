//! [`StatementHost`], the host capability for statement snapshots and key checks, and its fallback
//! for the hosts that implement `WithoutStatements`.

use std::sync::Arc;

use crate::base::SqlResult;
use crate::catalog::{SqlTable, TableField};
use crate::plan::host::StoredRow;
use crate::value::{SpoolTarget, SqlMeter, SqlValue};

/// Tracks nested statements, and enforces keys for the writes of each.
pub trait StatementHost {
    /// Begins a query or a write, inside any that is running. Its scans and policies see the data
    /// as it is now.
    fn begin_statement(&mut self);

    /// Whether a statement has begun and not ended.
    fn is_in_statement(&self) -> bool;

    /// Ends the innermost statement, after its AFTER triggers or its failure.
    fn end_statement(&mut self);

    /// Returns a *mark*: the current position in the sequence of writes. Statements nest through
    /// triggers and functions. Each takes a mark when it starts, and runs cascades and constraint
    /// checks only for the writes since then.
    fn mark_writes(&self) -> usize;

    /// Enforces the keys for the range `writes` until a foreign key requires an action, such as a
    /// cascading delete, and returns that action. Each action is returned once, and `None` means
    /// that none is left.
    fn next_cascade(
        &mut self,
        writes: std::ops::Range<usize>,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<CascadeAction>>;

    /// Runs the remaining checks of unique (`23505`) and foreign keys (`23503`) for the writes
    /// since `mark`, after the last AFTER trigger.
    fn check_constraints(&mut self, mark: usize, meter: &mut SqlMeter) -> SqlResult<()>;

    /// The temporary storage to which a streaming call spills its queued triggers. If there is
    /// none, they count against the memory limit.
    fn find_spool(&self) -> Option<SpoolTarget<'_>>;
}

/// A host that has no statement snapshots, and no keys to check after a write.
pub trait WithoutStatements {}

impl<Host: WithoutStatements> StatementHost for Host {
    fn begin_statement(&mut self) {}

    fn is_in_statement(&self) -> bool {
        false
    }

    fn end_statement(&mut self) {}

    fn mark_writes(&self) -> usize {
        0
    }

    fn next_cascade(
        &mut self,
        _: std::ops::Range<usize>,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<CascadeAction>> {
        Ok(None)
    }

    fn check_constraints(&mut self, _: usize, _: &mut SqlMeter) -> SqlResult<()> {
        Ok(())
    }

    fn find_spool(&self) -> Option<SpoolTarget<'_>> {
        None
    }
}

/// A write that a foreign key requires. The interpreter performs it, so that triggers fire.
#[derive(Debug)]
pub struct CascadeAction {
    /// The referencing table.
    pub table: Arc<SqlTable>,
    /// The referencing row, as it is now. If there is none, only statement triggers fire.
    pub row: Option<StoredRow>,
    /// The new value of each field, where `None` stands for its default. If the whole list is
    /// `None`, the row is deleted.
    pub assignments: Option<Vec<(TableField, Option<SqlValue>)>>,
}
