//! The versions of one document, in pages. As with lists, the first page fixes a revision and all
//! its following pages are read at it.

use aerodb_proto::Collection;

use crate::catalog::policy::DocumentAccess;
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::cursor::{CursorPosition, PagePosition};
use crate::storage::error::Error;
use crate::storage::state::record::HistoryRecord;
use crate::storage::state::{HISTORY, keys};

/// A version of a document and the revisions in which it was current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentVersion {
    /// The revision that committed it.
    pub from: u64,
    /// The revision that replaced or deleted it; `None` while it is the latest.
    pub to: Option<u64>,
    /// The JSON returned to clients.
    pub body: bytes::Bytes,
}

/// A query for versions.
#[derive(Clone, Debug)]
pub struct VersionsQuery {
    /// The document's id.
    pub id: String,
    /// The maximum number of versions in the page.
    pub limit: usize,
    /// Whether the latest version comes first, instead of the oldest.
    pub newest_first: bool,
    /// The cursor of the previous page.
    pub cursor: Option<String>,
    /// The caller: cursors are valid for the same caller only.
    pub caller: String,
}

/// A page of versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionsPage {
    /// In the order of the query.
    pub items: Vec<DocumentVersion>,
    /// Where the next page begins; `None` when there is none.
    pub next_cursor: Option<String>,
    /// The revision that the page was read at.
    pub revision: u64,
}

/// Records read between two checks of the deadline.
const UNITS_PER_CHECK: u64 = 256;

impl StateView {
    /// A page of a document's retained versions. The query checks `expired` periodically and stops
    /// once it returns true.
    ///
    /// # Errors
    /// If the cursor is invalid, its remaining versions have been compacted, the query times out,
    /// or the storage fails.
    pub fn history(
        &self,
        collection: &Collection,
        query: &VersionsQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<VersionsPage, QueryError> {
        self.history_within(&DocumentAccess::Open, collection, query, expired)
    }

    /// A page of the versions that `access` admits. Others appear neither in the page nor in its
    /// cursor. The page is empty unless `access` admits the document's latest version.
    ///
    /// # Errors
    /// As [`StateView::history`].
    pub fn history_within(
        &self,
        access: &DocumentAccess,
        collection: &Collection,
        query: &VersionsQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<VersionsPage, QueryError> {
        if let Some(partition) = self.find_last_partition(collection.id, query.id.as_bytes())? {
            return self.history_within(access, partition, query, expired);
        }
        let kind = if query.newest_first { "newest history" } else { "history" };
        let fingerprint =
            format!("{kind}\0{}\0{}\0{}", collection.id, query.id, query.caller).into_bytes();
        let start = match &query.cursor {
            Some(cursor) => {
                Some(VersionsPosition::from_cursor(self.open_cursor(cursor, &fingerprint)?)?)
            }
            None => None,
        };
        let revision = start.map_or(self.revision(), |start| start.revision);
        let revision = self.readable_revision(collection, revision)?;
        if !self.admits_latest(access, collection, &query.id)? {
            return Ok(VersionsPage { items: Vec::new(), next_cursor: None, revision });
        }
        let mut page = VersionsBuffer {
            limit: query.limit,
            bytes_max: self.limits.page_bytes_max,
            ..VersionsBuffer::default()
        };
        self.fill_page((access, collection), query, start, revision, &mut page, expired)?;
        let next_cursor = match page.items.last().filter(|_| page.more) {
            Some(last) => {
                let key = vec![
                    revision_to_json(last.from),
                    revision_to_json(last.to.unwrap_or(revision)),
                ];
                let position = PagePosition { revision, key, id: query.id.clone() };
                Some(self.seal_cursor(position, 0, &fingerprint)?)
            }
            None => None,
        };
        // Only the cursor needs the revision with which a version is stored.
        for version in &mut page.items {
            version.from = self.catalog.commit_revision(collection.id, version.from);
        }
        Ok(VersionsPage { items: page.items, next_cursor, revision })
    }

    /// Adds versions in the order of the query until the page is full.
    fn fill_page(
        &self,
        (access, collection): (&DocumentAccess, &Collection),
        query: &VersionsQuery,
        start: Option<VersionsPosition>,
        revision: u64,
        page: &mut VersionsBuffer,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), QueryError> {
        let (collection, id) = (collection.id, query.id.as_bytes());
        let oldest = self.watermark(collection)?;
        // The watermark, `oldest`, is the revision up to which history can be deleted. When reading
        // oldest first, fail if the cursor's version ended before it, because the next versions may
        // be gone. When reading newest first, the history just ends earlier.
        if !query.newest_first && start.is_some_and(|start| start.to < oldest) {
            return Err(QueryError::Compacted { oldest });
        }
        let add_latest = |page: &mut VersionsBuffer| -> Result<(), QueryError> {
            let latest =
                self.document(collection, id)?.filter(|latest| latest.revision <= revision);
            if let Some(latest) =
                latest.filter(|latest| start.is_none_or(|start| latest.revision > start.from))
                && access.admits(&latest.body)?
                && !page.is_full()
            {
                page.push(DocumentVersion {
                    from: latest.revision,
                    to: None,
                    body: latest.body.into_json(),
                });
            }
            Ok(())
        };
        if query.newest_first && start.is_none() {
            add_latest(page)?;
        }
        // History keys sort from the newest version to the oldest.
        let (mut begin, mut end) =
            (keys::history_of(collection, id), keys::history_end(collection, id));
        match start {
            Some(start) if query.newest_first => {
                begin = keys::history(collection, id, start.from.saturating_sub(1));
            }
            Some(start) => end = keys::history(collection, id, start.from),
            None => {}
        }
        let mut scan = self.snapshot.scan(HISTORY, &begin, &end, !query.newest_first);
        let mut units = 0;
        while let Some((key, value)) = scan.next()? {
            units += 1;
            if units % UNITS_PER_CHECK == 0 && expired() {
                return Err(QueryError::TooExpensive(
                    "reading the document history timed out".into(),
                ));
            }
            let Some((_, from)) = keys::history_parts(key) else {
                return Err(Error::malformed("an earlier version", "corrupt key").into());
            };
            let to = HistoryRecord::decode_to(value)?;
            if to <= oldest || from > revision {
                // Skip a version that is compacted or too recent. Stop if it is at the end that the
                // scan is moving toward, because all remaining versions are then out of range too.
                if (to <= oldest) == query.newest_first {
                    return Ok(());
                }
                continue;
            }
            if self.catalog.is_intermediate_version(collection, from, to) {
                continue;
            }
            let to = self.catalog.commit_revision(collection, to);
            // Without policies, this version proves that there is a next page, so skip decoding it.
            if *access == DocumentAccess::Open && page.is_full() {
                return Ok(());
            }
            let body = self.decode_former(collection, id, value.to_vec())?.body.into_json();
            if !access.admits(&body)? {
                continue;
            }
            if page.is_full() {
                return Ok(());
            }
            page.push(DocumentVersion { from, to: Some(to).filter(|to| *to <= revision), body });
        }
        if query.newest_first { Ok(()) } else { add_latest(page) }
    }
}

/// A page being filled.
#[derive(Default)]
struct VersionsBuffer {
    items: Vec<DocumentVersion>,
    bytes: usize,
    limit: usize,
    bytes_max: usize,
    more: bool,
}

impl VersionsBuffer {
    /// Whether the page is full. Called when another version exists, so it also sets `more`.
    fn is_full(&mut self) -> bool {
        self.more = self.items.len() >= self.limit || self.bytes > self.bytes_max;
        self.more
    }

    fn push(&mut self, version: DocumentVersion) {
        self.bytes += version.body.len();
        self.items.push(version);
    }
}

/// The position of a cursor: after the version that was current between these revisions.
#[derive(Clone, Copy)]
struct VersionsPosition {
    revision: u64,
    from: u64,
    to: u64,
}

impl VersionsPosition {
    fn from_cursor((revision, position): (u64, CursorPosition)) -> Result<Self, QueryError> {
        if let CursorPosition::Key(key, _) = position
            && let [Value::Int(from), Value::Int(to)] = key[..]
        {
            // Revisions are below 2^53 (A4), and the MAC proves that this cluster wrote these.
            return Ok(Self { revision, from: from.unsigned_abs(), to: to.unsigned_abs() });
        }
        Err(Error::malformed("a cursor", "its position is not a valid version").into())
    }
}

fn revision_to_json(revision: u64) -> Value {
    i64::try_from(revision).map_or(Value::UInt(revision), Value::Int)
}
