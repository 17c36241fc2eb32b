//! Turns the keys of a scan into one page of rows: fetches documents, checks them against the
//! conditions and policies, and decodes them. On the leader, a document is *changed* if it has
//! writes that are not applied to the store yet.
//!
//! Work counts against the interpreter's work budget, which `meter` tracks.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::ColumnChange;
use aerodb_sql::{KeyFilter, SqlMeter, SqlValue, StoredRow};

use super::column_cache::{CacheFill, CachedRow};
use super::columns::{ColumnDecoder, DECODED_BYTES_PER_UNIT, decode_row, has_exact_types};
use super::key_walk::{KeyWalk, WalkedKey, parse_id};
use super::planning::ScannedTable;
use super::prefetch::{PrefetchedRows, RowVerdict};
use super::{SEEK_UNITS, ScanError};
use crate::base::packed_keys::PackedKeys;
use crate::base::work::WorkMeter;
use crate::catalog::column_changes::upgrade_body;
use crate::catalog::credential::USERS;
use crate::catalog::sql::migration_history::read_history_rows;
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::tables::TableKind;
use crate::catalog::sql::user_rows::{has_current_epoch, is_visible_user, read_user_rows};
use crate::document::filter::Filter;
use crate::document::index::{EntryDecoder, EntryRole};
use crate::document::json::Value;
use crate::document::matcher::FilterMatcher;
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, RecordBody};
use crate::storage::state::keys;
use crate::storage::state::record::{DocumentRecord, IndexEntry, RecordView};

/// The maximum number of documents that one page examines. A query can be interrupted between
/// pages.
const PAGE_EXAMINED_MAX: usize = 1_024;
/// A page ends once its rows reach this size. It is also the target size of a batch of documents.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of documents that are fetched together.
const BATCH_DOCUMENTS_MAX: usize = 64;
/// The limit for the first batch, when document sizes are not known yet.
const FIRST_BATCH_DOCUMENTS_MAX: usize = 8;
/// The work units of filter evaluation that count as one SQL work unit.
const FILTER_UNITS_PER_SQL_UNIT: u64 = 32;
/// The bytes of a document that are searched for tested columns in one SQL work unit.
const TESTED_BYTES_PER_UNIT: usize = 64;

/// The filters and decoding state that all pages of a scan share.
pub(super) struct RowSelection {
    /// The conditions and policies.
    pub(super) filter: Filter,
    /// The conditions of `filter` that the access path does not guarantee. Changed documents are
    /// checked against the whole filter instead.
    pub(super) residual: Filter,
    /// Decodes only the needed columns. `None` if rows need the whole document.
    pub(super) decoder: Option<ColumnDecoder>,
    /// The changed documents that an index scan has already visited. This prevents duplicate rows,
    /// because a document with an array has several entries.
    pub(super) changed_ids: BTreeSet<String>,
}

/// Collects the rows of one page.
pub(super) struct PageReader<'a> {
    scanned: ScannedTable<'a>,
    filter: &'a Filter,
    residual: &'a Filter,
    /// The matchers of `residual` and of `filter`, in this order. Each is built on first use.
    matchers: [Option<FilterMatcher<'a>>; 2],
    decoder: Option<&'a mut ColumnDecoder>,
    changed_ids: &'a mut BTreeSet<String>,
    meter: &'a mut SqlMeter,
    /// The keys of the documents to fetch next.
    batch: PackedKeys,
    batch_max: usize,
    rows_wanted: usize,
    pub(super) rows: Vec<StoredRow>,
    pub(super) examined: usize,
    pub(super) key_filters: &'a [Arc<KeyFilter>],
    /// The number of rows that met the conditions, but that `key_filters` excluded.
    pub(super) excluded: usize,
    pub(super) row_bytes: usize,
    /// The size of the large values that were read, also for rows that do not match.
    loaded_bytes: usize,
    /// Receives every row of a scan by ID.
    pub(super) fill: Option<Box<CacheFill>>,
}

impl<'a> PageReader<'a> {
    pub(super) fn new(
        scanned: ScannedTable<'a>,
        selection: &'a mut RowSelection,
        rows_wanted: usize,
        meter: &'a mut SqlMeter,
    ) -> Self {
        Self {
            scanned,
            filter: &selection.filter,
            residual: &selection.residual,
            matchers: [None, None],
            decoder: selection.decoder.as_mut(),
            changed_ids: &mut selection.changed_ids,
            meter,
            batch: PackedKeys::default(),
            batch_max: FIRST_BATCH_DOCUMENTS_MAX,
            rows_wanted: rows_wanted.max(1),
            rows: Vec::new(),
            examined: 0,
            key_filters: &[],
            excluded: 0,
            row_bytes: 0,
            loaded_bytes: 0,
            fill: None,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= self.rows_wanted
            || self.examined >= PAGE_EXAMINED_MAX
            || self.row_bytes.max(self.loaded_bytes) >= PAGE_BYTES_MAX
    }

    /// Reads the documents at the end of `ids`. Returns whether none are left.
    pub(super) fn read_ids(&mut self, ids: &mut Vec<Vec<u8>>) -> Result<bool, ScanError> {
        while !self.is_full()
            && let Some(id) = ids.pop()
        {
            // A lookup by ID costs `SEEK_UNITS`: half here, and half in `fetch_batch`.
            self.meter.spend(SEEK_UNITS / 2)?;
            self.queue_document(&id)?;
        }
        self.fetch_batch(false)?;
        Ok(ids.is_empty())
    }

    /// Reads the next keys of `walk`. Returns whether it is complete.
    pub(super) fn read_walk(
        &mut self,
        walk: &mut KeyWalk,
        is_index_only: bool,
    ) -> Result<bool, ScanError> {
        let (index, ScannedTable { source, table, .. }) = (walk.index.clone(), self.scanned);
        // `entries` is set if rows can be decoded from index keys. A key is *exact* if the original
        // values can be recovered from it. Either the column types guarantee that (`is_exact`), or
        // the index records it in each entry's role (`holds_values`).
        let covering = index.as_deref().filter(|_| is_index_only);
        let is_exact = covering.is_some_and(|index| has_exact_types(table, index));
        let mut entries = covering.filter(|it| is_exact || it.holds_values).map(EntryDecoder::new);
        let changes = source.catalog().column_changes(self.scanned.collection.id);
        let is_complete = walk.visit_keys::<ScanError>(source, |key| {
            match (key.applied, &mut entries) {
                // `key.applied` is `None` for a changed document. Skip the document if another of
                // its index entries was already visited, and otherwise fetch it.
                (None, _) if index.is_some() && !self.changed_ids.insert(key.id.to_owned()) => {
                    self.meter.spend(super::KEY_UNITS)?;
                }
                (None, _) => self.fetch_alone(key.id)?,
                // In a scan by ID, the stored value is the document.
                (Some(stored), _) if index.is_none() => {
                    self.visit_record(key.id, stored, changes)?;
                }
                // An ordinary index scan fetches documents in batches.
                (Some(_), None) => self.queue_document(key.id.as_bytes())?,
                // An index-only scan fetches the document only if the entry is inexact.
                (Some(stored), Some(entries)) => {
                    let role = if is_exact {
                        EntryRole::WHOLE
                    } else {
                        IndexEntry::decode(stored).map_err(Error::from)?.role
                    };
                    if !self.visit_entry(entries, key, role)? {
                        self.fetch_alone(key.id)?;
                    }
                }
            }
            Ok(!self.is_full())
        })?;
        self.meter.spend(std::mem::take(&mut walk.units))?;
        self.fetch_batch(false)?;
        Ok(is_complete)
    }

    /// Reads the next rows that a helper has prefetched. Returns whether none are left.
    pub(super) fn read_prefetched(&mut self, rows: &mut PrefetchedRows) -> Result<bool, ScanError> {
        let ScannedTable { source, collection, .. } = self.scanned;
        let changes = source.catalog().column_changes(collection.id);
        while !self.is_full()
            && let Some(verdict) = rows.verdicts.pop_front()
        {
            match verdict {
                RowVerdict::Kept(at) => {
                    self.visit_record(parse_id(rows.ids.get(at))?, rows.records.get(at), changes)?;
                }
                RowVerdict::Rejected { body_bytes } | RowVerdict::Excluded { body_bytes } => {
                    self.examined += 1;
                    self.excluded += usize::from(matches!(verdict, RowVerdict::Excluded { .. }));
                    self.meter.count_read(body_bytes)?;
                    if !self.residual.conditions.is_empty() {
                        self.meter.spend(body_bytes / TESTED_BYTES_PER_UNIT)?;
                    }
                }
            }
        }
        Ok(rows.verdicts.is_empty())
    }

    /// Counts rows that were tested in the column cache.
    pub(super) fn count_cached_rows(&mut self, count: usize) -> Result<(), ScanError> {
        self.examined += count;
        self.meter.count_read_rows(count as u64)?;
        Ok(self.meter.spend(count)?)
    }

    pub(super) fn add_cached_row(
        &mut self,
        id: &str,
        cells: CachedRow<'_>,
    ) -> Result<(), ScanError> {
        let table = self.scanned.table;
        match self.decoder.as_mut().and_then(|decoder| decoder.decode_cached(table, id, cells)) {
            Some(row) => self.add_row(row),
            None => self.fetch_alone(id),
        }
    }

    #[inline]
    fn visit_record(
        &mut self,
        id: &str,
        stored: &[u8],
        changes: &[ColumnChange],
    ) -> Result<(), ScanError> {
        self.examined += 1;
        let record = RecordView::parse(stored).map_err(Error::from)?;
        let opened;
        let body = if record.has_large_values() {
            opened = self.open_large_row(id, stored)?;
            opened.view()
        } else {
            record.body(id.as_bytes()).map_err(Error::from)?
        };
        // Apply the column changes made since the document was written.
        let upgraded = upgrade_body(changes, record.revision, body)?;
        let body = upgraded.as_ref().map_or(body, RecordBody::view);
        if let Some(fill) = &mut self.fill
            && fill.push_row(self.scanned.table, id, body).is_none()
        {
            self.fill = None;
        }
        self.visit_document(id, body, false)
    }

    #[cold]
    fn open_large_row(&self, id: &str, stored: &[u8]) -> Result<RecordBody, Error> {
        let ScannedTable { source, collection, .. } = self.scanned;
        let (_, snapshot) = source.applied();
        Ok(DocumentRecord::decode(&*snapshot, collection.id, id.as_bytes(), stored.to_vec())?.body)
    }

    fn push_key(&mut self, id: &[u8]) {
        self.batch.push(keys::doc_parts(&self.scanned.collection.id.to_be_bytes(), id));
    }

    /// Adds a document to the batch, and fetches the batch once it is full or could fill the page.
    fn queue_document(&mut self, id: &[u8]) -> Result<(), ScanError> {
        self.push_key(id);
        if self.batch.len() >= self.batch_max.min(self.rows_wanted.saturating_sub(self.rows.len()))
        {
            self.fetch_batch(false)?;
        }
        Ok(())
    }

    /// Fetches the queued documents and then `id`, which is checked against the whole filter.
    pub(super) fn fetch_alone(&mut self, id: &str) -> Result<(), ScanError> {
        self.fetch_batch(false)?;
        self.push_key(id.as_bytes());
        self.fetch_batch(true)
    }

    /// Fetches the queued documents and adds the matching ones to the page. They are checked
    /// against `filter` if `uses_full_filter`, and otherwise against `residual`.
    fn fetch_batch(&mut self, uses_full_filter: bool) -> Result<(), ScanError> {
        let count = self.batch.len();
        if count == 0 {
            return Ok(());
        }
        self.examined += count;
        self.meter.spend(count * SEEK_UNITS / 2)?;
        let (mut batch, mut largest) = (std::mem::take(&mut self.batch), 1);
        let bodies = self.scanned.source.read_documents(self.scanned.collection.id, &batch)?;
        for (key, body) in batch.iter().zip(bodies) {
            let Some(body) = body else { continue };
            largest = body.len().max(largest);
            self.visit_document(parse_id(keys::doc_id(key))?, body.view(), uses_full_filter)?;
        }
        batch.clear();
        self.batch = batch;
        self.batch_max = (PAGE_BYTES_MAX / largest).clamp(1, BATCH_DOCUMENTS_MAX);
        Ok(())
    }

    /// Visits a document. A large value is charged only if it was needed.
    #[inline]
    fn visit_document(
        &mut self,
        id: &str,
        body: BodyView<'_>,
        uses_full_filter: bool,
    ) -> Result<(), ScanError> {
        self.select_rows(id, body, uses_full_filter)?;
        if let BodyView::Packed(packed) = body
            && packed.row.has_large_values()
        {
            let loaded_bytes = packed.row.count_loaded_bytes();
            self.meter.charge_read(loaded_bytes)?;
            self.loaded_bytes += loaded_bytes;
        }
        Ok(())
    }

    /// Adds the rows of a document to the page, if it meets the conditions.
    fn select_rows(
        &mut self,
        id: &str,
        body: BodyView<'_>,
        uses_full_filter: bool,
    ) -> Result<(), ScanError> {
        let inline_bytes = body.measure_inline();
        self.meter.count_read(inline_bytes)?;
        let filter = if uses_full_filter { self.filter } else { self.residual };
        let table = self.scanned.table;
        let mut is_match = None;
        if let Some(decoder) = &mut self.decoder {
            decoder.begin_document(table, &body);
            if !uses_full_filter {
                is_match = decoder.test_document(table, id, body);
            }
        }
        if let Some(is_match) = is_match {
            self.meter.spend(inline_bytes / TESTED_BYTES_PER_UNIT)?;
            if !is_match {
                return Ok(());
            }
        } else if !filter.conditions.is_empty() {
            let matcher = &mut self.matchers[usize::from(uses_full_filter)];
            let matcher = matcher.get_or_insert_with(|| FilterMatcher::new(filter));
            if !run_filter(self.meter, |work| matcher.matches_view(body, work))? {
                return Ok(());
            }
        }
        if matches!(
            table.kind,
            TableKind::AuthUsers | TableKind::AuthIdentities | TableKind::AuthFactors
        ) {
            let units_min = table.columns.len() + body.len() / DECODED_BYTES_PER_UNIT;
            let rows = read_user_rows(table, &body.to_json())?;
            let bytes = rows.iter().map(|it| SqlValue::count_bytes(&it.values)).sum::<usize>();
            // Counting the work after decoding is safe here, because the auth service limits the
            // size of a user document.
            self.meter.convert(units_min, |charge| charge(bytes))?;
            return rows.into_iter().try_for_each(|row| self.add_row(row));
        }
        if table.kind == TableKind::MigrationHistory {
            self.meter.spend(body.len() / DECODED_BYTES_PER_UNIT)?;
            let rows = read_history_rows(&body.to_json())?;
            return rows.into_iter().try_for_each(|row| self.add_row(row));
        }
        if let Some(decoder) = &mut self.decoder
            && self.key_filters.iter().any(|it| decoder.test_exclusion(table, id, body, it))
        {
            self.excluded += 1;
            return Ok(());
        }
        let row = match &mut self.decoder {
            Some(decoder) => decoder.decode_document(table, id, body, self.meter)?,
            None => {
                if table.kind == TableKind::AuthSessions && !self.is_visible_session(body)? {
                    return Ok(());
                }
                decode_row(table, body, self.meter)?
            }
        };
        self.add_row(row)
    }

    /// Whether a session belongs to a user whom SQL sees, and has not been revoked.
    #[cold]
    fn is_visible_session(&mut self, body: BodyView<'_>) -> Result<bool, ScanError> {
        let source = self.scanned.source;
        let Some(users) = source.catalog().get(USERS.name) else { return Ok(false) };
        let session = parse_document(&body.to_json())?;
        let user_id = session.get("user").and_then(Value::as_str).unwrap_or_default();
        let Some(user) = source.read_document(users.id, user_id)? else {
            return Ok(false);
        };
        self.meter.spend(SEEK_UNITS + user.len() / DECODED_BYTES_PER_UNIT)?;
        let user = parse_document(&user.view().to_json())?;
        Ok(is_visible_user(&user) && has_current_epoch(&session, &user))
    }

    /// Examines an index entry instead of its document. Returns false if it lacks an exact value.
    fn visit_entry(
        &mut self,
        entries: &mut EntryDecoder<'_>,
        key: WalkedKey<'_>,
        role: EntryRole,
    ) -> Result<bool, ScanError> {
        let (Some((_, fields)), Some(decoder)) =
            (entries.read(key.position, role), &mut self.decoder)
        else {
            return Ok(false);
        };
        let residual = self.residual;
        if residual.conditions.is_empty()
            || run_filter(self.meter, |work| Ok(residual.matches_within(fields, work)?))?
        {
            let Some(row) = decoder.decode_entry(self.scanned.table, key.id, fields) else {
                return Ok(false);
            };
            // Building the row costs one work unit per four columns, plus decoding the key.
            self.meter.spend(row.values.len() / 4 + key.position.len() / DECODED_BYTES_PER_UNIT)?;
            self.add_row(row)?;
        }
        self.examined += 1;
        self.meter.count_read(key.position.len())?;
        Ok(true)
    }

    fn add_row(&mut self, row: StoredRow) -> Result<(), ScanError> {
        self.row_bytes += SqlValue::count_bytes(&row.values);
        if self.row_bytes > PAGE_BYTES_MAX {
            self.meter.check_memory(self.row_bytes)?;
        }
        self.rows.push(row);
        Ok(())
    }
}

/// Evaluates a filter within the remaining work units of `meter`, and charges for it.
fn run_filter(
    meter: &mut SqlMeter,
    evaluate: impl FnOnce(&WorkMeter<'_>) -> Result<bool, ScanError>,
) -> Result<bool, ScanError> {
    let work =
        WorkMeter::with_limit(meter.remaining_units().saturating_mul(FILTER_UNITS_PER_SQL_UNIT));
    let is_match = evaluate(&work);
    meter.spend(usize::try_from(work.spent() / FILTER_UNITS_PER_SQL_UNIT).unwrap_or(usize::MAX))?;
    is_match
}
