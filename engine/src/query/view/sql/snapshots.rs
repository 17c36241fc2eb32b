//! Gives each statement of a read its snapshot. All share one, unless the read calls `pg_sleep`
//! under `READ COMMITTED`: the statements that begin after that get a newer one.

use std::ops::{Deref, Range};
use std::sync::Arc;
use std::time::Duration;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    AccessCounts, CascadeAction, CursorHost, ErrorKind, RetainedSnapshot, RowVersion,
    RowVisibility, SpoolTarget, SqlError, SqlMeter, SqlResult, SqlTable, StatementHost,
};

use super::{ReadingHost, StateView};
use crate::catalog::sql::MappedTable;

/// Lets the read of a connection wait. Both methods block its thread.
pub trait ReadSleeper {
    /// Waits for `duration`.
    ///
    /// # Errors
    /// If the read is cancelled, or too many others sleep.
    fn sleep(&self, duration: Duration) -> SqlResult<()>;

    /// Returns a linearizable snapshot, or `None` if the transaction must keep its own.
    ///
    /// # Errors
    /// As for [`Self::sleep`], or if the cluster has no leader.
    fn read_latest(&self) -> SqlResult<Option<Arc<StateView>>>;
}

/// The snapshot of one statement.
#[derive(Clone)]
pub(super) enum StatementView<'a> {
    First(&'a StateView),
    Later(Arc<StateView>),
}

impl Deref for StatementView<'_> {
    type Target = StateView;

    fn deref(&self) -> &StateView {
        match self {
            Self::First(view) => view,
            Self::Later(view) => view,
        }
    }
}

/// The snapshots of a read, besides that of its innermost statement.
pub(super) struct StatementViews<'a> {
    /// The one whose definitions the read was bound to.
    first: &'a StateView,
    /// The one that a new statement gets, unless that is `first`.
    latest: Option<Arc<StateView>>,
    /// The number of running statements.
    depth: usize,
    /// For each running statement that has replaced the snapshot: its depth, and the former one.
    replaced: Vec<(usize, StatementView<'a>)>,
}

impl<'a> StatementViews<'a> {
    pub(super) fn new(first: &'a StateView) -> Self {
        Self { first, latest: None, depth: 0, replaced: Vec::new() }
    }
}

/// The snapshot of a cursor, unless that is the first one.
struct CursorView(Option<Arc<StateView>>);

impl<'a> ReadingHost<'a> {
    /// Fetches the snapshot for the statements that begin from now on.
    pub(super) fn read_latest_view(&mut self) -> SqlResult<()> {
        if let Some(sleeper) = self.sleeper
            && let Some(view) = sleeper.read_latest()?
        {
            let request_view = view.with_request_settings(&self.run.settings);
            self.views.latest = Some(request_view.map_or(view, Arc::new));
        }
        Ok(())
    }

    /// Fails if the statement's snapshot stores `table` otherwise than the read's plans expect.
    pub(super) fn check_definition(&self, table: &MappedTable) -> SqlResult<()> {
        let first = self.views.first;
        if self.view.catalog_revision() == first.catalog_revision()
            || self.view.catalog.get(&table.collection) == first.catalog.get(&table.collection)
        {
            return Ok(());
        }
        let name = &table.table.definition.name;
        let message = format!(
            "could not serialize access due to a change of table {name:?} during pg_sleep: retry \
             the statement"
        );
        Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message)
            .with_kind(ErrorKind::Restricted))
    }

    /// Switches to `view`, and discards what was derived from the former one, which it returns.
    fn replace_view(&mut self, view: StatementView<'a>) -> StatementView<'a> {
        if !std::ptr::eq(&*self.view, &*view) {
            self.policies.clear();
            self.wrapped_catalog = None;
        }
        std::mem::replace(&mut self.view, view)
    }
}

impl StatementHost for ReadingHost<'_> {
    fn begin_statement(&mut self) {
        self.views.depth += 1;
        if let Some(latest) = self.views.latest.clone() {
            let former = self.replace_view(StatementView::Later(latest));
            self.views.replaced.push((self.views.depth, former));
        }
    }

    fn is_in_statement(&self) -> bool {
        self.views.depth > 0
    }

    fn end_statement(&mut self) {
        let depth = self.views.depth;
        if let Some((_, former)) = self.views.replaced.pop_if(|(at, _)| *at == depth) {
            self.replace_view(former);
        }
        self.views.depth -= 1;
    }

    fn mark_writes(&self) -> usize {
        0
    }

    fn next_cascade(
        &mut self,
        _: Range<usize>,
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

impl CursorHost for ReadingHost<'_> {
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
        RetainedSnapshot::new(CursorView(match &self.view {
            StatementView::First(_) => None,
            StatementView::Later(view) => Some(view.clone()),
        }))
    }

    fn rewind_statement(&mut self, snapshot: &RetainedSnapshot, _: RowVisibility) -> SqlResult<()> {
        let retained = snapshot.downcast::<CursorView>()?.0.clone();
        let first = StatementView::First(self.views.first);
        self.replace_view(retained.map_or(first, StatementView::Later));
        Ok(())
    }

    fn has_key_changes(&self, _: &SqlTable, _: &RetainedSnapshot) -> SqlResult<bool> {
        Ok(false)
    }

    fn count_accesses(&mut self) -> AccessCounts {
        AccessCounts::default()
    }
}
