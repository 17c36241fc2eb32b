//! Suspends the query of a connection's portal or cursor between the statements of a transaction.
//!
//! Each fetch sends the query again. Only its progress is kept, because a plan is valid for one
//! catalog.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::QueryFrame;
use super::cursor::{CursorProgress, SuspendedQuery};
use crate::base::{SqlResult, sqlstate};
use crate::optimize::cursor_plan::CursorPlan;
use crate::plan::host::QueryResult;
use crate::plan::{BoundQuery, PlanNode};
use crate::run::SqlSession;

/// What a plan must have in common with an earlier one to continue its progress.
#[derive(PartialEq)]
struct PlanLayout {
    slot_count: usize,
    stage_count: usize,
    /// The saved slots, with the names of their types.
    saved: Vec<(usize, String)>,
}

impl PlanLayout {
    fn new(plan: &CursorPlan) -> Self {
        let saved = plan.saved.iter().map(|(slot, it)| (*slot, it.result.to_string())).collect();
        Self { slot_count: plan.slot_count, stage_count: plan.stages.len(), saved }
    }
}

struct SuspendedPortal {
    layout: PlanLayout,
    /// The search path when it was opened, unless that was the default.
    search_path: Option<Vec<String>>,
    /// Identifies the rows that its temporary tables had when it was opened.
    temporary_hash: u64,
    /// The number of the latest fetch.
    fetch_number: u64,
    /// The progress before that fetch, which runs again if it has to wait for a lock.
    before: CursorProgress,
    after: CursorProgress,
}

/// The suspended portals of a transaction, by their IDs. Clones share them, because a rollback to a
/// savepoint does not move a cursor.
#[derive(Clone, Default)]
pub struct SuspendedPortals(Arc<Mutex<BTreeMap<u64, SuspendedPortal>>>);

impl SuspendedPortals {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, SuspendedPortal>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The memory of their rows.
    pub fn count_bytes(&self) -> usize {
        self.lock().values().map(|it| it.before.count_bytes().max(it.after.count_bytes())).sum()
    }

    /// If the portal `id` is open, sets `path` to the search path that has resolved its names.
    pub fn restore_search_path(&self, id: u64, path: &mut Option<Vec<String>>) {
        if let Some(portal) = self.lock().get(&id) {
            path.clone_from(&portal.search_path);
        }
    }

    /// Forgets the portals that are not among the sorted `open_ids`.
    pub fn retain(&self, open_ids: &[u64]) {
        self.lock().retain(|id, _| open_ids.binary_search(id).is_ok());
    }
}

/// A request for the next rows of a portal.
pub struct PortalFetch {
    /// Those of the transaction.
    pub portals: SuspendedPortals,
    /// Identifies the portal in its connection.
    pub id: u64,
    /// Counts the portal's fetches. Number 0 opens it.
    pub number: u64,
    /// The rows to compute. A query that cannot be suspended returns all of its rows.
    pub row_count: usize,
}

impl PortalFetch {
    fn resume(&self, query: &BoundQuery) -> SqlResult<SuspendedQuery> {
        let portals = self.portals.lock();
        let Some(portal) = portals.get(&self.id) else {
            bail!(sqlstate::INVALID_CURSOR_NAME, "the cursor has ended with its transaction");
        };
        let Some(plan) = query.plan_cursor().filter(|it| PlanLayout::new(it) == portal.layout)
        else {
            refuse!("changing the definitions that an open cursor uses", "Open the cursor again.");
        };
        let is_repeated = portal.fetch_number == self.number;
        let progress = if is_repeated { &portal.before } else { &portal.after };
        Ok(SuspendedQuery { plan, progress: progress.clone() })
    }
}

impl SqlSession<'_> {
    /// Makes the next query compute only the rows of `fetch`.
    pub fn set_portal_fetch(&mut self, fetch: PortalFetch) {
        self.portal_fetch = Some(fetch);
    }

    /// Hashes the temporary tables that `plan` reads. They keep no versions between statements.
    fn hash_temporary_rows(&mut self, plan: &CursorPlan) -> SqlResult<u64> {
        let mut hasher = DefaultHasher::new();
        for scan in plan.list_nodes().into_iter().filter_map(PlanNode::as_scan) {
            if scan.table.is_temporary {
                self.temporary.hash_rows(&scan.table, &mut hasher, &mut self.meter)?;
            }
        }
        Ok(hasher.finish())
    }

    pub(super) fn fetch_from_portal(
        &mut self,
        frame: &mut QueryFrame<'_>,
        query: &BoundQuery,
        fetch: &PortalFetch,
    ) -> SqlResult<QueryResult> {
        let mut suspended = if fetch.number == 0 {
            let (read, suspended) = self.start_cursor_query(frame, query, fetch.row_count)?;
            if let Some(connection) = &mut self.connection {
                connection.last_writing_row = read.last_writing_row;
            }
            let Some(suspended) = suspended else { return Ok(read.result) };
            suspended
        } else {
            fetch.resume(query)?
        };
        let current_hash = self.hash_temporary_rows(&suspended.plan)?;
        let temporary_hash =
            fetch.portals.lock().get(&fetch.id).map_or(current_hash, |it| it.temporary_hash);
        suspended.progress.temporary_snapshot =
            (current_hash == temporary_hash).then_some(self.temporary.now());
        let before = suspended.progress.clone();
        let rows =
            self.fetch_suspended(&mut suspended, frame.variables, frame.path, fetch.row_count)?;
        let mut after = suspended.progress;
        self.warn_of_early_work(&after);
        after.has_early_work = false;
        if let Some(connection) = &mut self.connection {
            connection.last_writing_row = std::mem::take(&mut after.last_writing_row);
            connection.is_suspended = !after.is_finished();
        }
        let layout = PlanLayout::new(&suspended.plan);
        let search_path = frame.path.map(<[String]>::to_vec);
        let portal = SuspendedPortal {
            layout,
            search_path,
            temporary_hash,
            fetch_number: fetch.number,
            before,
            after,
        };
        fetch.portals.lock().insert(fetch.id, portal);
        Ok(QueryResult { row_type: query.row_type.clone(), row_count: rows.len() as u64, rows })
    }
}
