//! Reads that never wait for the disk: documents and short pages that are in memory.
//!
//! Waking another thread takes longer than such a read. Any other read restarts on a thread that
//! can block.

use std::sync::Arc;

use aerodb_proto::Collection;

use super::list::{CountMode, DocumentPage, ListQuery};
use super::{QueryError, StateView, StoredDocument};
use crate::catalog::policy::DocumentAccess;
use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::json::{FieldPath, JsonType, Value};
use crate::storage::error::Error;
use crate::storage::kv::StoreErrorKind;
use crate::storage::state::returned_body::ReturnedBody;

/// The maximum page size and the maximum offset. The number of documents read is bounded by the
/// deadline checks, as in [`StateView::list`].
const DOCUMENTS_MAX: usize = 128;
/// The maximum number of indexes on the collection, because the planner counts up to a thousand
/// entries in each.
const INDEXES_MAX: usize = 4;
/// The maximum number of tests and listed values in the filter.
const TESTS_MAX: usize = 16;

impl StateView {
    /// This view, restricted to data in memory. A read that needs the disk fails.
    pub fn in_memory(&self) -> &Arc<Self> {
        self.in_memory.get_or_init(|| Arc::new(self.with_snapshot(self.snapshot.in_memory())))
    }

    /// A view of the same state that reads through `snapshot`.
    pub(super) fn with_snapshot(&self, snapshot: Arc<dyn crate::storage::kv::KvSnapshot>) -> Self {
        Self {
            snapshot,
            generations: self.generations.clone(),
            marked: self.marked.clone(),
            meta: self.meta,
            catalog: self.catalog.clone(),
            limits: self.limits.clone(),
            document_cache: self.document_cache.clone(),
            derived_cache: self.derived_cache.clone(),
            uses: self.uses.clone(),
            event_revisions: self.event_revisions.clone(),
            helpers: self.helpers.clone(),
            statistics: self.statistics.clone(),
            retained: self.retained.clone(),
            snapshot_index: self.snapshot_index.clone(),
            pins: self.pins.clone(),
            in_memory: Default::default(),
            request_settings: self.request_settings.clone(),
            policy_session: self.policy_session.clone(),
            policy_messages: self.policy_messages.clone(),
            _generation: self._generation.clone(),
        }
    }

    /// The document at `revision`, by default the latest version; `None` if it has to be read from
    /// disk, by [`StateView::get_as`].
    ///
    /// # Errors
    /// As [`StateView::get_as`].
    pub fn get_from_memory<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        id: &str,
        revision: Option<u64>,
    ) -> Result<Option<Option<StoredDocument<Body>>>, QueryError> {
        defer_slow_read(self.in_memory().get_as(collection, id, revision))
    }

    /// Several documents at `revision`; `None` if one of them has to be read from disk, by
    /// [`StateView::get_many_at`].
    ///
    /// # Errors
    /// As [`StateView::get_many_at`].
    pub fn get_many_from_memory<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        ids: &[impl AsRef<str>],
        revision: u64,
    ) -> Result<Option<Vec<StoredDocument<Body>>>, QueryError> {
        defer_slow_read(self.in_memory().get_many_at(collection, ids, revision))
    }

    /// The result of [`StateView::admits_latest`], or `None` if that needs the disk or runs SQL.
    ///
    /// # Errors
    /// As [`StateView::admits_latest`].
    pub fn admits_latest_from_memory(
        &self,
        access: &DocumentAccess,
        collection: &Collection,
        id: &str,
    ) -> Result<Option<bool>, QueryError> {
        if access.runs_sql() {
            return Ok(None);
        }
        defer_slow_read(self.in_memory().admits_latest(access, collection, id))
    }

    /// The page of `query`, or `None` if it takes long or needs the disk. Use [`StateView::list`]
    /// then.
    ///
    /// # Errors
    /// As [`StateView::list`].
    pub fn list_from_memory<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        query: &ListQuery,
    ) -> Result<Option<DocumentPage<Body>>, QueryError> {
        let is_page_short =
            query.limit <= DOCUMENTS_MAX || query.filter.as_ref().is_some_and(lists_ids);
        let is_short = is_page_short && query.offset <= DOCUMENTS_MAX;
        let is_plain = query.filter.as_ref().is_none_or(is_plain)
            && query.count == CountMode::None
            && query.excerpts.is_empty()
            && query.grouping.is_none()
            && !query.order.is_ranked();
        if !is_short
            || !is_plain
            || collection.is_partitioned()
            || self.catalog.indexes(collection.id).len() > INDEXES_MAX
        {
            return Ok(None);
        }
        // Pass an expired deadline: the scan gives up at its first check, after a few hundred
        // documents.
        Ok(defer_slow_read(self.in_memory().list_in_order::<Body>(collection, query, &|| true))?
            .flatten())
    }
}

/// Whether the filter lists the IDs of all its matches. There are then only a few, regardless of
/// the page size.
fn lists_ids(filter: &Filter) -> bool {
    let id = FieldPath::id();
    let is_equality = |test: &FieldTest| matches!(test, FieldTest::Eq(_) | FieldTest::In(_));
    filter.conditions.iter().any(|condition| match condition {
        FilterCondition::Field { path, tests } => *path == id && tests.iter().any(is_equality),
        _ => false,
    })
}

/// Whether the filter has only a few cheap tests, so that planning and evaluating it are fast.
fn is_plain(filter: &Filter) -> bool {
    let is_scalar = |value: &Value| !matches!(value.kind(), JsonType::Array | JsonType::Object);
    let is_quick = |test: &FieldTest| match test {
        FieldTest::Eq(value)
        | FieldTest::Ne(value)
        | FieldTest::Gt(value)
        | FieldTest::Gte(value)
        | FieldTest::Lt(value)
        | FieldTest::Lte(value) => is_scalar(value),
        FieldTest::In(values) | FieldTest::Nin(values) => values.as_slice().iter().all(is_scalar),
        FieldTest::Exists(_)
        | FieldTest::Type(_)
        | FieldTest::Size(_)
        | FieldTest::OrNonFinite(_)
        | FieldTest::StartsWith(_) => true,
        _ => false,
    };
    let is_plain = |condition: &FilterCondition| match condition {
        FilterCondition::Field { tests, .. } => tests.iter().all(is_quick),
        _ => false,
    };
    filter.tests() <= TESTS_MAX && filter.conditions.iter().all(is_plain)
}

/// Maps to `None` the errors after which the read is repeated on a thread that can block.
fn defer_slow_read<T>(result: Result<T, QueryError>) -> Result<Option<T>, QueryError> {
    match result {
        Err(QueryError::Storage(Error::Storage(error)))
            if error.kind == StoreErrorKind::NotInMemory =>
        {
            Ok(None)
        }
        Err(
            QueryError::TooExpensive(_)
            | QueryError::OutOfTime { .. }
            | QueryError::FullScan { .. }
            | QueryError::TextIndexMissing { .. },
        ) => Ok(None),
        result => result.map(Some),
    }
}
