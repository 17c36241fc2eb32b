//! Produces the documents of an access path, which `run.rs` then checks against the filter.
//!
//! [`DocumentSource`] reads them in one of three ways:
//! - [`DocumentScan`] reads ranges of IDs sequentially.
//! - [`DocumentFetch`] takes IDs from an [`IdSource`], and fetches their documents in batches.
//! - [`IndexOnlyScan`] decodes fields from index entries, and reads no documents.

use super::deadline::DeadlineCheck;
use super::entries::IndexWalk;
use super::gather::GatheredIds;
use super::index_only::IndexOnlyScan;
use super::run::QueryRun;
use crate::base::packed_keys::PackedKeys;
use crate::document::index::EntryRange;
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::history::as_of::{BorrowedDocument, DocumentsAt, ViewedDocument};
use crate::query::view::plan::{IdRangeScan, PlannedAccess};
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, RecordBody};
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::returned_body::ReturnedBody;

/// The documents of an access path.
pub(super) enum DocumentSource<'a> {
    Scan(Box<DocumentScan<'a>>),
    Fetch(Box<DocumentFetch<'a>>),
    IndexOnly(Box<IndexOnlyScan<'a>>),
}

/// The current document of a [`DocumentSource`], valid until the next one is read.
pub(in crate::query::view) struct SourceDocument<'a> {
    /// The ID. It is empty in an index-only scan, which only aggregations use.
    pub(in crate::query::view) id: &'a str,
    /// The revision that wrote the document, or 0 in an index-only scan.
    pub(in crate::query::view) revision: u64,
    pub(super) body: DocumentBody<'a>,
    /// The memory that the source uses for collected IDs, which counts toward the query's limit.
    pub(in crate::query::view) ids_bytes: usize,
}

/// The content of a document.
#[derive(Clone, Copy)]
pub(super) enum DocumentBody<'a> {
    /// A body borrowed from a scan.
    Borrowed(BodyView<'a>),
    /// A body in a reference-counted buffer.
    Shared(&'a RecordBody),
    /// The indexed fields, in an index-only scan.
    Fields(&'a Value),
}

impl<'a> DocumentBody<'a> {
    /// The stored body, which is empty for `Fields`.
    #[inline]
    pub(super) fn view(&self) -> BodyView<'a> {
        match *self {
            DocumentBody::Borrowed(body) => body,
            DocumentBody::Shared(body) => body.view(),
            DocumentBody::Fields(_) => BodyView::Json(&[]),
        }
    }

    /// The body, in a buffer that outlives the source.
    pub(super) fn to_returned<Body: ReturnedBody>(self) -> Body {
        match self {
            DocumentBody::Shared(body) => Body::from_stored(body.clone()),
            _ => Body::copy_from(self.view()),
        }
    }
}

impl<'a> DocumentSource<'a> {
    pub(super) fn new(run: &'a QueryRun<'a>, access: &'a PlannedAccess) -> Self {
        let ids = match access {
            PlannedAccess::Ids(by_id) => match by_id.points() {
                None => return Self::Scan(Box::new(DocumentScan::new(run, by_id))),
                Some(points) => {
                    let mut ids: Vec<_> = points.collect();
                    if by_id.reverse {
                        ids.reverse();
                    }
                    IdSource::Listed(ids.into_iter())
                }
            },
            PlannedAccess::Index(scan) if scan.index_only => {
                return Self::IndexOnly(Box::new(IndexOnlyScan::new(run, scan)));
            }
            PlannedAccess::Index(scan) => {
                let walk = IndexWalk::new(
                    run.view,
                    run.collection.id,
                    &scan.index,
                    run.revision,
                    scan.list_ranges(),
                    scan.reverse,
                );
                let walk = walk.single_scan().reversing_ties(scan.sequence.reverses_ties);
                IdSource::Index(Box::new(
                    walk.with_sort_keys_only(scan.sort_keys_only).with_deadline(run.expired),
                ))
            }
            PlannedAccess::Merged(merged) => {
                IdSource::Gathered(Box::new(GatheredIds::new(run, merged)))
            }
        };
        Self::Fetch(Box::new(DocumentFetch::new(run, ids)))
    }

    /// The next document.
    pub(super) fn next(&mut self) -> Result<Option<SourceDocument<'_>>, QueryError> {
        let ids_bytes = match self {
            DocumentSource::Fetch(fetched) => fetched.ids.bytes(),
            DocumentSource::Scan(_) | DocumentSource::IndexOnly(_) => 0,
        };
        let next = match self {
            DocumentSource::Scan(scanned) => {
                scanned.next()?.map(|BorrowedDocument { id, revision, body }| {
                    (id, revision, DocumentBody::Borrowed(body))
                })
            }
            DocumentSource::Fetch(fetched) => fetched.next()?.map(|(id, document)| {
                (id, document.revision, DocumentBody::Shared(&document.body))
            }),
            DocumentSource::IndexOnly(entries) => {
                entries.next()?.map(|value| (&b""[..], 0, DocumentBody::Fields(value)))
            }
        };
        let Some((id, revision, body)) = next else { return Ok(None) };
        let id = std::str::from_utf8(id).map_err(|e| Error::malformed("an id", e))?;
        Ok(Some(SourceDocument { id, revision, body, ids_bytes }))
    }
}

/// A sequential scan of the documents in ranges of IDs.
pub(super) struct DocumentScan<'a> {
    view: &'a StateView,
    collection: u32,
    revision: u64,
    expired: DeadlineCheck<'a>,
    reverse: bool,
    /// Remaining ranges, the next one last.
    ranges: Vec<&'a EntryRange>,
    active_range: Option<DocumentsAt<'a>>,
}

impl<'a> DocumentScan<'a> {
    pub(super) fn new<'r: 'a>(run: &QueryRun<'r>, by_id: &'a IdRangeScan) -> Self {
        let mut ranges: Vec<_> = by_id.ranges.iter().collect();
        if !by_id.reverse {
            ranges.reverse();
        }
        let (view, revision, collection, expired) =
            (run.view, run.revision, run.collection.id, run.expired);
        Self {
            view,
            collection,
            revision,
            expired,
            reverse: by_id.reverse,
            ranges,
            active_range: None,
        }
    }

    /// The next document.
    pub(super) fn next(&mut self) -> Result<Option<ViewedDocument<'_>>, QueryError> {
        loop {
            match &mut self.active_range {
                Some(active_range) => {
                    if active_range.advance()? {
                        break;
                    }
                    self.active_range = None;
                }
                None => {
                    let Some(range) = self.ranges.pop() else { return Ok(None) };
                    let documents =
                        self.view.documents_at(self.collection, self.revision, range, self.reverse);
                    self.active_range = Some(documents.with_deadline(self.expired));
                }
            }
        }
        self.active_range.as_ref().map(DocumentsAt::view_current).transpose()
    }
}

/// Documents by id, fetched in batches.
pub(super) struct DocumentFetch<'a> {
    view: &'a StateView,
    collection: u32,
    revision: u64,
    ids: IdSource<'a>,
    batch_max: usize,
    /// The keys of the current batch, and the documents found.
    keys: PackedKeys,
    documents: Vec<Option<DocumentRecord>>,
    /// The number of documents of the batch that were returned.
    consumed: usize,
}

/// The maximum number of documents in a batch. Larger batches are no faster.
const FETCHED_MAX: usize = 64;
/// The maximum number of documents in the first batch, when their sizes are not known yet.
const FIRST_FETCHED_MAX: usize = 8;
/// The size limit of later batches, assuming documents as large as the largest in the previous one.
const FETCHED_BYTES_MAX: usize = 2 << 20;

impl<'a> DocumentFetch<'a> {
    fn new<'r: 'a>(run: &QueryRun<'r>, ids: IdSource<'a>) -> Self {
        let (view, revision, collection) = (run.view, run.revision, run.collection.id);
        let batch_max = (run.query.offset + run.query.limit + 1).clamp(1, FETCHED_MAX);
        let (keys, documents) = (PackedKeys::with_capacity(batch_max), Vec::new());
        Self { view, collection, revision, ids, batch_max, keys, documents, consumed: 0 }
    }

    fn next(&mut self) -> Result<Option<(&[u8], &DocumentRecord)>, QueryError> {
        while !self.advance()? {
            if !self.fetch_batch()? {
                return Ok(None);
            }
        }
        let position = self.consumed - 1;
        Ok(self.documents[position]
            .as_ref()
            .map(|document| (keys::doc_id(self.keys.get(position)), document)))
    }

    /// Advances to the next existing document of the batch. Returns false at its end.
    fn advance(&mut self) -> Result<bool, QueryError> {
        // Free the large values that were loaded for the previous document.
        if let Some(Some(previous)) = self.documents[..self.consumed].last_mut()
            && previous.body.has_large_values()
        {
            previous.body = previous.body.clone();
        }
        while let Some(document) = self.documents.get(self.consumed) {
            self.consumed += 1;
            if document.is_some() {
                return Ok(true);
            }
            if self.ids.must_exist() {
                return Err(
                    Error::malformed("an index", "an entry points to a missing document").into()
                );
            }
        }
        Ok(false)
    }

    /// Fetches the next batch; false at the end.
    fn fetch_batch(&mut self) -> Result<bool, QueryError> {
        self.keys.clear();
        let largest = self.documents.drain(..).flatten().map(|document| document.body.len()).max();
        let fitting = largest.map_or(FIRST_FETCHED_MAX, |bytes| FETCHED_BYTES_MAX / bytes.max(1));
        self.ids.next(self.collection, fitting.clamp(1, self.batch_max), &mut self.keys)?;
        self.documents = self.view.read_documents_at(self.collection, &self.keys, self.revision)?;
        self.consumed = 0;
        Ok(!self.documents.is_empty())
    }
}

/// Where a [`DocumentFetch`] gets its IDs.
enum IdSource<'a> {
    /// An index scan with one entry per document.
    Index(Box<IndexWalk<'a>>),
    /// Sorted, deduplicated IDs, such as those of a union or an intersection.
    Gathered(Box<GatheredIds<'a>>),
    /// IDs listed in the filter, whose documents may not exist.
    Listed(std::vec::IntoIter<&'a [u8]>),
}

impl IdSource<'_> {
    /// The approximate memory of the gathered IDs.
    fn bytes(&self) -> usize {
        match self {
            IdSource::Gathered(gathered) => gathered.bytes,
            IdSource::Index(_) | IdSource::Listed(_) => 0,
        }
    }

    /// Adds the keys of up to `max` next documents of `collection`; none at the end.
    fn next(
        &mut self,
        collection: u32,
        max: usize,
        keys: &mut PackedKeys,
    ) -> Result<(), QueryError> {
        let collection = &collection.to_be_bytes();
        match self {
            IdSource::Index(walk) => {
                while keys.len() < max && walk.advance()? {
                    keys.push(keys::doc_parts(collection, &walk.id()?));
                }
            }
            IdSource::Gathered(gathered) => {
                gathered.next(max)?.for_each(|id| keys.push(keys::doc_parts(collection, &id)));
            }
            IdSource::Listed(ids) => {
                ids.take(max).for_each(|id| keys.push(keys::doc_parts(collection, id)))
            }
        }
        Ok(())
    }

    /// Whether every id belongs to an existing document.
    fn must_exist(&self) -> bool {
        match self {
            IdSource::Index(_) => true,
            IdSource::Gathered(gathered) => gathered.must_exist(),
            IdSource::Listed(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::query::view::tests::query;
    use crate::testing::{TestLeader, put};

    /// The sizes of the batches in which `count` documents of about `bytes` each are fetched.
    fn list_batch_sizes(count: usize, bytes: usize, limit: usize) -> Vec<usize> {
        let mut leader = TestLeader::new();
        let ids: Vec<String> = (0..count).map(|number| format!("d{number:03}")).collect();
        let document = format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes));
        for id in &ids {
            leader.submit(&put("c", id, &document));
        }
        let (view, query, cost) = (leader.node.view(), query(limit), Mutex::default());
        let collection = view.collection("c").unwrap();
        let run = QueryRun::new(&view, &collection, &query, view.revision(), &|| false, &cost);
        let ids: Vec<&[u8]> = ids.iter().map(String::as_bytes).collect();
        let mut fetch = DocumentFetch::new(&run, IdSource::Listed(ids.into_iter()));
        let mut sizes = Vec::new();
        while fetch.fetch_batch().unwrap() {
            sizes.push(fetch.documents.iter().flatten().count());
        }
        sizes
    }

    #[test]
    fn read_ahead_is_bounded_by_count_and_by_the_page() {
        assert_eq!(list_batch_sizes(80, 10, 1_000), [FIRST_FETCHED_MAX, FETCHED_MAX, 8]);
        assert_eq!(list_batch_sizes(7, 10, 2), [3, 3, 1]);
    }

    #[test]
    fn read_ahead_is_bounded_by_bytes() {
        let bytes = FETCHED_BYTES_MAX / 4;
        assert_eq!(list_batch_sizes(12, bytes, 1_000), [FIRST_FETCHED_MAX, 3, 1]);
    }
}
