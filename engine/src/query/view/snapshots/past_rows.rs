//! Reads the rows that a comparison or a restore attributes to a collection. A table can have
//! gained partitions since a snapshot, so they need not be those that the collection stored.

use aerodb_proto::Collection;

use super::differences::PastCollection;
use crate::catalog::sql::rows::parse_document;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::history::as_of::{BorrowedDocument, DocumentsAt};
use crate::query::view::scan::deadline::DeadlineCheck;
use crate::storage::state::keys;

/// Some rows of a collection at a revision.
#[derive(Clone, Copy)]
pub(super) struct PastRows {
    pub(super) id: u32,
    pub(super) revision: u64,
    pub(super) scope: RowScope,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowScope {
    /// Those that the collection stores itself.
    Own,
    /// Those of its partitions.
    Partitions,
    /// Its own rows that the table `parent` routes to the collection `target`. The rows that fit no
    /// partition belong to `parent`.
    Routed { parent: u32, target: u32 },
}

impl From<PastCollection> for PastRows {
    fn from(PastCollection { id, revision }: PastCollection) -> Self {
        Self { id, revision, scope: RowScope::Own }
    }
}

impl StateView {
    /// The rows that the collection `id` stores now, including those of an unfinished restore.
    pub(super) fn select_latest_rows(&self, id: u32) -> PastRows {
        PastRows { id, revision: self.revision(), scope: RowScope::Own }
    }

    /// The rows that `target` will have, if it is being restored.
    pub(super) fn select_restored_rows(&self, target: &Collection) -> Option<PastRows> {
        let restore = target.restore()?;
        let parent = self.catalog.find_parent(target).map_or(target, |it| it);
        let shares_source = parent.is_partitioned()
            && parent.restore().is_some_and(|it| it.source_id == restore.source_id);
        let scope = if shares_source {
            RowScope::Routed { parent: parent.id, target: target.id }
        } else {
            RowScope::Own
        };
        Some(PastRows { id: restore.source_id, revision: restore.source_revision, scope })
    }

    fn route_document(&self, parent: u32, document: BorrowedDocument<'_>) -> u32 {
        let schema = self.catalog.sql();
        let route = || {
            let (id, fields) = (str::from_utf8(document.id).ok(), parse_document(document.body));
            schema.route_document(schema.table(parent)?, id?, &fields.ok()?).ok()
        };
        route().map_or(parent, |partition| partition.id())
    }
}

/// A scan of [`PastRows`], by ID.
pub(super) struct RowWalk<'v> {
    view: &'v StateView,
    scope: RowScope,
    /// The scans that have not started.
    unread: Vec<DocumentsAt<'v>>,
    /// The scans that are at a row, by descending ID. The last one has the current row.
    inputs: Vec<DocumentsAt<'v>>,
}

impl<'v> RowWalk<'v> {
    pub(super) fn new(
        view: &'v StateView,
        rows: PastRows,
        after: Option<&str>,
        expired: DeadlineCheck<'v>,
    ) -> Self {
        let ids = keys::ids_after(after);
        let open =
            |id, revision| view.documents_at(id, revision, &ids, false).with_deadline(expired);
        let unread = if rows.scope == RowScope::Partitions {
            let partitions = view.catalog.list_partitions(rows.id).into_iter();
            partitions.map(|it| open(it.id, view.stable_revision(it.id, rows.revision))).collect()
        } else {
            vec![open(rows.id, rows.revision)]
        };
        Self { view, scope: rows.scope, unread, inputs: Vec::new() }
    }

    /// Moves to the next row, if there is one.
    pub(super) fn advance(&mut self) -> Result<(), QueryError> {
        self.unread.extend(self.inputs.pop());
        while let Some(mut input) = self.unread.pop() {
            if !input.advance()? {
                continue;
            }
            if let RowScope::Routed { parent, target } = self.scope
                && self.view.route_document(parent, input.borrow_current()?) != target
            {
                self.unread.push(input);
                continue;
            }
            let at = self.inputs.partition_point(|it| it.current_id() > input.current_id());
            self.inputs.insert(at, input);
        }
        Ok(())
    }

    pub(super) fn current(&self) -> Result<Option<BorrowedDocument<'_>>, QueryError> {
        self.inputs.last().map(DocumentsAt::borrow_current).transpose()
    }

    pub(super) fn next(&mut self) -> Result<Option<BorrowedDocument<'_>>, QueryError> {
        self.advance()?;
        self.current()
    }
}
