//! Reads documents as of a revision (MVCC), by ID or in a scan.
//!
//! The column family `DOC` has the latest version of each document. `HISTORY` has the *former*
//! (replaced or deleted) versions, each with the interval of revisions in which it was current. A
//! scan at an earlier revision merges both by ID.

use std::cell::OnceCell;
use std::cmp::Ordering;

use aerodb_proto::{Collection, ColumnChange};

use crate::base::packed_keys::PackedKeys;
use crate::catalog::column_changes::{upgrade_body, upgrade_record};
use crate::document::index::EntryRange;
use crate::document::query_error::QueryError;
use crate::query::view::scan::deadline::DeadlineCheck;
use crate::query::view::scan::entries::RangeSample;
use crate::query::view::scan::lookahead::LookaheadScan;
use crate::query::view::{StateView, StoredDocument};
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::body::{BodyView, RecordBody};
use crate::storage::state::record::{DocumentRecord, HistoryRecord, RecordView};
use crate::storage::state::returned_body::ReturnedBody;
use crate::storage::state::{DOC, HISTORY, keys};

/// The maximum number of a document's versions that are skipped one by one. Beyond that, a seek is
/// cheaper.
const SKIPPED_VERSIONS_MAX: usize = if cfg!(test) { 2 } else { 32 };

impl StateView {
    /// The document as it was at `revision`.
    ///
    /// # Errors
    /// If the revision is in the future or has been compacted, or the storage fails.
    pub fn get_at(
        &self,
        collection: &Collection,
        id: &str,
        revision: u64,
    ) -> Result<Option<StoredDocument>, QueryError> {
        self.get_as(collection, id, Some(revision))
    }

    /// The version of a document whose `_revision` is `revision`. A large transaction may have
    /// committed it later.
    ///
    /// # Errors
    /// As [`StateView::get_at`].
    pub fn get_version(
        &self,
        collection: &Collection,
        id: &str,
        revision: u64,
    ) -> Result<Option<StoredDocument>, QueryError> {
        for partition in self.list_partitions(collection) {
            if partition.created_revision <= revision
                && let Some(found) = self.get_version(partition, id, revision)?
            {
                return Ok(Some(found));
            }
        }
        self.get_at(collection, id, self.catalog.commit_revision(collection.id, revision))
    }

    /// The documents with these ids as they were at `revision`, in this order, without those that
    /// did not exist.
    ///
    /// # Errors
    /// As [`StateView::get_at`].
    pub fn get_many_at<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        ids: &[impl AsRef<str>],
        revision: u64,
    ) -> Result<Vec<StoredDocument<Body>>, QueryError> {
        Ok(self.get_many_within(collection, ids, revision, usize::MAX)?.unwrap_or_default())
    }

    /// Like [`Self::get_many_at`], but returns `None` if the documents exceed `bytes_max`. Their
    /// large values are not loaded then.
    ///
    /// # Errors
    /// As [`StateView::get_at`].
    pub fn get_many_within<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        ids: &[impl AsRef<str>],
        revision: u64,
        bytes_max: usize,
    ) -> Result<Option<Vec<StoredDocument<Body>>>, QueryError> {
        let revision = self.readable_revision(collection, revision)?;
        let (number, mut keys) =
            (collection.id.to_be_bytes(), PackedKeys::with_capacity(ids.len()));
        ids.iter().for_each(|id| keys.push(keys::doc_parts(&number, id.as_ref().as_bytes())));
        let found = self.read_documents_at(collection.id, &keys, revision)?;
        if found.iter().flatten().map(|it| it.body.len()).sum::<usize>() > bytes_max {
            return Ok(None);
        }
        Ok(Some(found.into_iter().flatten().map(StoredDocument::from).collect()))
    }

    /// The document as it was at `revision`, which is known to be readable.
    pub(in crate::query::view) fn document_at(
        &self,
        collection: u32,
        id: &[u8],
        revision: u64,
    ) -> Result<Option<DocumentRecord>, QueryError> {
        if self.has_rows_in_partitions(collection, revision)? {
            return self.search_partitions(collection, |partition| {
                self.document_at(partition, id, self.catalog.settled_revision(partition, revision))
            });
        }
        let latest = self.document(collection, id)?;
        self.find_version_at(collection, id, latest, revision)
    }

    /// Documents of a collection as they were at `revision`, in the order of their `keys`.
    pub(in crate::query::view) fn read_documents_at(
        &self,
        collection: u32,
        keys: &PackedKeys,
        revision: u64,
    ) -> Result<Vec<Option<DocumentRecord>>, QueryError> {
        if self.has_rows_in_partitions(collection, revision)? {
            return keys
                .iter()
                .map(|key| self.document_at(collection, keys::doc_id(key), revision))
                .collect();
        }
        let latest = keys.iter().zip(self.documents(keys)?);
        latest
            .map(|(key, latest)| {
                self.find_version_at(collection, keys::doc_id(key), latest, revision)
            })
            .collect()
    }

    /// Like [`Self::document_at`], without the rows of partitions.
    pub(in crate::query::view) fn read_own_version(
        &self,
        collection: u32,
        id: &[u8],
        revision: u64,
    ) -> Result<Option<DocumentRecord>, QueryError> {
        let stored = self.read_stored_document(&keys::doc(collection, id))?;
        let latest = self.catalog.upgrade_record(collection, stored)?;
        self.find_version_at(collection, id, latest, revision)
    }

    /// The record of the version that [`Self::get`] returns.
    pub(crate) fn read_settled_record(
        &self,
        collection: &Collection,
        id: &str,
    ) -> Result<Option<DocumentRecord>, QueryError> {
        let latest = self.document(collection.id, id.as_bytes())?;
        let revision = self.settled_revision(collection);
        self.find_version_at(collection.id, id.as_bytes(), latest, revision)
    }

    /// The version of a document at `revision`; `latest` is the latest one.
    fn find_version_at(
        &self,
        collection: u32,
        id: &[u8],
        latest: Option<DocumentRecord>,
        revision: u64,
    ) -> Result<Option<DocumentRecord>, QueryError> {
        if let Some(latest) = latest.filter(|latest| latest.revision <= revision) {
            return Ok(Some(latest));
        }
        if revision >= self.revision() {
            return Ok(None);
        }
        let former = self.read_former_at(collection, id, revision)?;
        let former =
            former.map(|bytes| DocumentRecord::decode(&*self.snapshot, collection, id, bytes));
        Ok(self.catalog.upgrade_record(collection, former.transpose()?)?)
    }

    /// The latest version of a document, or its last committed version if it is deleted.
    pub(in crate::query::view) fn last_version(
        &self,
        collection: u32,
        id: &[u8],
    ) -> Result<Option<DocumentRecord>, QueryError> {
        if let Some(latest) = self.document(collection, id)? {
            return Ok(Some(latest));
        }
        if let Some(partition) = self.find_last_partition(collection, id)? {
            return self.last_version(partition.id, id);
        }
        let (from, to) = (keys::history_of(collection, id), keys::history_end(collection, id));
        let mut scan = self.snapshot.scan(HISTORY, &from, &to, false);
        while let Some((key, value)) = scan.next()? {
            let (_, written) = keys::history_parts(key).ok_or_else(corrupt_key_error)?;
            let replaced = HistoryRecord::decode_to(value)?;
            if !self.catalog.is_intermediate_version(collection, written, replaced) {
                return self.decode_former(collection, id, value.to_vec()).map(Some);
            }
        }
        Ok(None)
    }

    /// Decodes a `HISTORY` value, and applies the column changes made since it was written.
    pub(in crate::query::view) fn decode_former(
        &self,
        collection: u32,
        id: &[u8],
        value: Vec<u8>,
    ) -> Result<DocumentRecord, QueryError> {
        let mut record = HistoryRecord::decode(&*self.snapshot, collection, id, value)?.document;
        upgrade_record(self.catalog.column_changes(collection), &mut record)?;
        Ok(record)
    }

    /// The revision of the oldest version of `collection` that this node stores, or the current one
    /// if it has none. It reads all versions.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_oldest_revision(&self, collection: &Collection) -> Result<u64, QueryError> {
        let (from, to) =
            (keys::collection_prefix(collection.id), keys::collection_end(collection.id));
        let mut oldest = self.revision();
        for family in [DOC, HISTORY] {
            let mut scan = self.snapshot.scan(family, &from, &to, false);
            while let Some((_, value)) = scan.next()? {
                let record = if family == DOC { value } else { HistoryRecord::split(value)?.1 };
                oldest = oldest.min(RecordView::parse(record)?.revision);
            }
        }
        Ok(oldest)
    }

    /// Returns a copy of this view in which `collection` has the columns that it had at `revision`.
    pub(in crate::query::view) fn with_columns_at(&self, collection: u32, revision: u64) -> Self {
        let catalog = self.catalog.with_columns_at(collection, revision).into();
        Self { catalog, ..self.with_snapshot(self.snapshot.clone()) }
    }

    /// The former version of a document at `revision`, as [`DocumentRecord`] encodes it.
    fn read_former_at(
        &self,
        collection: u32,
        id: &[u8],
        revision: u64,
    ) -> Result<Option<Vec<u8>>, QueryError> {
        let (from, to) =
            (keys::history(collection, id, revision), keys::history_end(collection, id));
        let mut scan = self.snapshot.scan(HISTORY, &from, &to, false);
        let Some((_, value)) = scan.next()? else { return Ok(None) };
        let (until, document) = HistoryRecord::split(value)?;
        Ok((revision < until).then(|| document.to_vec()))
    }

    /// The documents of `collection` at `revision` with ids in the range, by id, descending if
    /// `reverse`.
    pub(in crate::query::view) fn documents_at<'a>(
        &'a self,
        collection: u32,
        revision: u64,
        (from, to): &EntryRange,
        reverse: bool,
    ) -> DocumentsAt<'a> {
        // The history keys of a document sort between its ID and the next, so the same bounds
        // apply.
        let (from, to) = (keys::doc(collection, from), keys::doc(collection, to));
        let latest = LookaheadScan::new(self.snapshot.scan(DOC, &from, &to, reverse));
        // At the view's own revision every document is its latest version: history is not needed.
        let past = revision < self.meta.revision;
        let former = past.then(|| FormerVersions::new(self, collection, (from, to), reverse));
        let changes = self.catalog.column_changes(collection);
        DocumentsAt {
            snapshot: &*self.snapshot,
            collection,
            revision,
            reverse,
            latest,
            former,
            from_former: false,
            changes,
            owned: None,
            rendered: OnceCell::new(),
        }
    }

    /// An estimate of the documents with ids in these ranges.
    pub(in crate::query::view) fn estimate_documents_in(
        &self,
        collection: &Collection,
        ranges: RangeSample<'_>,
    ) -> Result<f64, QueryError> {
        let all = self.counts(collection)?.documents;
        let (prefix, end) =
            (keys::collection_prefix(collection.id), keys::collection_end(collection.id));
        self.estimate_pairs_in(DOC, all as f64, (&prefix, &end), ranges)
    }
}

/// A document borrowed from a scan, until the next step.
#[derive(Clone, Copy)]
pub(in crate::query::view) struct BorrowedDocument<'a, Body = &'a [u8]> {
    pub(in crate::query::view) id: &'a [u8],
    pub(in crate::query::view) revision: u64,
    pub(in crate::query::view) body: Body,
}

/// A [`BorrowedDocument`] whose body is in its stored format, instead of JSON.
pub(in crate::query::view) type ViewedDocument<'a> = BorrowedDocument<'a, BodyView<'a>>;

/// A scan merged from the latest versions and the history.
pub(in crate::query::view) struct DocumentsAt<'a> {
    snapshot: &'a dyn KvSnapshot,
    collection: u32,
    revision: u64,
    reverse: bool,
    latest: LookaheadScan<'a>,
    former: Option<FormerVersions<'a>>,
    /// Whether the current document comes from history.
    from_former: bool,
    /// Changes to the table's columns, which are applied to older documents as they are read.
    changes: &'a [ColumnChange],
    /// The body of the current document, if it has large values or `changes` alter it.
    owned: Option<RecordBody>,
    /// The JSON of the current document, if it is a packed row.
    rendered: OnceCell<Vec<u8>>,
}

/// The `HISTORY` side of a [`DocumentsAt`] scan.
struct FormerVersions<'a> {
    view: &'a StateView,
    collection: u32,
    /// Their key range.
    from: Vec<u8>,
    to: Vec<u8>,
    reverse: bool,
    scan: LookaheadScan<'a>,
    /// The last ID that was read, and its version at the revision, if it had one.
    id: Vec<u8>,
    version: Vec<u8>,
}

impl<'a> DocumentsAt<'a> {
    /// Makes the scan fail once the deadline has passed.
    pub(in crate::query::view) fn with_deadline(mut self, expired: DeadlineCheck<'a>) -> Self {
        self.latest.set_deadline(expired);
        if let Some(former) = &mut self.former {
            former.scan.set_deadline(expired);
        }
        self
    }

    /// Advances to the next document; false at the end.
    pub(in crate::query::view) fn advance(&mut self) -> Result<bool, QueryError> {
        self.rendered.take();
        self.owned = None;
        if !self.advance_stored()? {
            return Ok(false);
        }
        let (id, stored) = self.find_stored();
        let record = RecordView::parse(stored)?;
        if record.has_large_values() {
            let mut row =
                DocumentRecord::decode(self.snapshot, self.collection, id, stored.to_vec())?;
            upgrade_record(self.changes, &mut row)?;
            self.owned = Some(row.body);
        } else if !self.changes.is_empty() {
            self.owned = upgrade_body(self.changes, record.revision, record.body(id)?)?;
        }
        Ok(true)
    }

    /// Merges both scans up to the next ID that had a version at the revision.
    #[inline]
    fn advance_stored(&mut self) -> Result<bool, QueryError> {
        loop {
            let latest = self.latest.peek()?.map(|(key, _)| keys::doc_id(key));
            let former = self.former.as_mut().map(FormerVersions::next_id).transpose()?.flatten();
            // `Less`: the next ID is only in `DOC`. `Greater`: only in `HISTORY`. `Equal`: in both.
            let order = match (latest, former) {
                (None, None) => return Ok(false),
                (Some(latest), Some(former)) if self.reverse => former.cmp(latest),
                (Some(latest), Some(former)) => latest.cmp(former),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            self.from_former = false;
            if let Some(former) = self.former.as_mut().filter(|_| order.is_ge()) {
                self.from_former = former.read_next_versions(self.revision)?;
            }
            if order.is_le() {
                self.latest.consume();
                if RecordView::parse(self.latest.value())?.revision <= self.revision {
                    self.from_former = false;
                    return Ok(true);
                }
            }
            if self.from_former {
                return Ok(true);
            }
        }
    }

    /// The current document.
    pub(in crate::query::view) fn borrow_current(
        &self,
    ) -> Result<BorrowedDocument<'_>, QueryError> {
        let BorrowedDocument { id, revision, body } = self.view_current()?;
        let body = match body {
            BodyView::Json(json) => json,
            BodyView::Packed(packed) => self.rendered.get_or_init(|| packed.render()).as_slice(),
        };
        Ok(BorrowedDocument { id, revision, body })
    }

    /// Like [`Self::borrow_current`], without rendering a packed row.
    #[inline]
    pub(in crate::query::view) fn view_current(&self) -> Result<ViewedDocument<'_>, QueryError> {
        let (id, stored) = self.find_stored();
        let record = RecordView::parse(stored)?;
        let body = match &self.owned {
            Some(body) => body.view(),
            None => record.body(id)?,
        };
        Ok(BorrowedDocument { id, revision: record.revision, body })
    }

    /// The ID of the current document.
    pub(in crate::query::view) fn current_id(&self) -> &[u8] {
        self.find_stored().0
    }

    /// The ID and the stored record of the current document.
    #[inline]
    fn find_stored(&self) -> (&[u8], &[u8]) {
        match &self.former {
            Some(former) if self.from_former => (former.id.as_slice(), former.version.as_slice()),
            _ => (keys::doc_id(self.latest.key()), self.latest.value()),
        }
    }

    /// Like [`Self::next`], without rendering a packed row.
    pub(in crate::query::view) fn next_view(
        &mut self,
    ) -> Result<Option<ViewedDocument<'_>>, QueryError> {
        if self.advance()? { self.view_current().map(Some) } else { Ok(None) }
    }

    /// The next document.
    pub(in crate::query::view) fn next(
        &mut self,
    ) -> Result<Option<BorrowedDocument<'_>>, QueryError> {
        if self.advance()? { self.borrow_current().map(Some) } else { Ok(None) }
    }
}

impl<'a> FormerVersions<'a> {
    fn new(
        view: &'a StateView,
        collection: u32,
        (from, to): (Vec<u8>, Vec<u8>),
        reverse: bool,
    ) -> Self {
        let scan = LookaheadScan::new(view.snapshot.scan(HISTORY, &from, &to, reverse));
        Self { view, collection, from, to, reverse, scan, id: Vec::new(), version: Vec::new() }
    }

    fn next_id(&mut self) -> Result<Option<&[u8]>, QueryError> {
        Ok(self.scan.peek()?.map(|(key, _)| history_id(key)).transpose()?)
    }

    /// Reads all versions of the next id; true if one of them existed at `revision`.
    fn read_next_versions(&mut self, revision: u64) -> Result<bool, QueryError> {
        self.id.clear();
        let (mut is_found, mut skipped) = (false, 0);
        while let Some((key, value)) = self.scan.peek()? {
            let Some((id, from)) = keys::history_parts(key) else {
                return Err(corrupt_key_error().into());
            };
            if skipped == 0 {
                self.id.extend_from_slice(id);
            }
            if *id != *self.id {
                break;
            }
            let (to, document) = HistoryRecord::split(value)?;
            if from <= revision && revision < to {
                document.clone_into(&mut self.version);
                is_found = true;
            }
            self.scan.consume();
            skipped += 1;
            if skipped == SKIPPED_VERSIONS_MAX {
                return self.seek_past_versions(revision);
            }
        }
        Ok(is_found)
    }

    /// Handles an ID with many versions by seeking to the wanted version and then to the next ID.
    fn seek_past_versions(&mut self, revision: u64) -> Result<bool, QueryError> {
        let version = self.view.read_former_at(self.collection, &self.id, revision)?;
        let (begin, end) = (
            keys::history_of(self.collection, &self.id),
            keys::history_end(self.collection, &self.id),
        );
        let (from, to) = if self.reverse { (&self.from, &begin) } else { (&end, &self.to) };
        self.scan.restart(self.view.snapshot.scan(HISTORY, from, to, self.reverse));
        let is_found = version.is_some();
        self.version = version.unwrap_or_default();
        Ok(is_found)
    }
}

fn history_id(key: &[u8]) -> Result<&[u8], Error> {
    keys::history_parts(key).map(|(id, _)| id).ok_or_else(corrupt_key_error)
}

fn corrupt_key_error() -> Error {
    Error::malformed("an earlier version of a document", "corrupt key")
}
