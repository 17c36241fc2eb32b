//! Reads one page of a table's rows, for both hosts. The applied keys in the planned ranges are
//! merged with those of documents that the leader has changed since.

use std::cmp::Ordering;
use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_sql::{
    ErrorKind, ScanOrder, ScanPage, ScanRequest, SqlError, SqlMeter, SqlResult, SqlValue, StoredRow,
};
use bytes::Bytes;

use super::errors::with_hint;
use super::explain::ScanMethod;
use super::narrowing::narrow_conditions;
use super::scan_plan::{KeyScan, ScanDirection, ScanPlanner};
use super::tables::{MappedTable, TableKind};
use crate::body;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::index::{CompiledIndex, EntryRange};
use crate::kv::{self, KvSnapshot};
use crate::matcher::FilterMatcher;
use crate::policy::DocumentAccess;
use crate::state::record::DocumentRecord;
use crate::state::{DOC, INDEX, keys};
use crate::work::{WorkExceeded, WorkMeter};

/// Documents that one page examines. The host can be interrupted between pages.
const PAGE_EXAMINED_MAX: usize = 1_024;
/// A page ends once its rows have this size.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// A scan that wants fewer rows than this stops early, and so is not a full scan.
const LIMITED_ROWS_MAX: usize = 255;
/// Keys of changed documents that are listed at a time.
const CHANGED_KEYS_MAX: usize = 64;
/// The SQL steps for seeking to a key or reading a document by its ID.
pub(super) const SEEK_STEPS: usize = 40;
/// The steps of filter evaluation that count as one SQL step.
const FILTER_STEPS_PER_STEP: u64 = 32;
/// The bytes of a document that are converted to a row in one SQL step.
const DECODED_BYTES_PER_STEP: usize = 8;

/// The documents that a scan reads: applied state, and what has changed since.
pub(crate) trait ScanSource {
    fn catalog(&self) -> &Catalog;

    /// The applied state and its revision.
    fn applied(&self) -> (u64, Arc<dyn KvSnapshot>);

    /// The current body of a document.
    fn read_document(&self, collection: u32, id: &str) -> Result<Option<Bytes>, Error>;

    /// Whether a document is pending or staged, so that its applied keys do not count.
    fn is_changed(&self, collection: u32, id: &str) -> bool;

    /// The first `limit` keys that changed documents have in `from..to`, in descending order if
    /// `reverse`. They are document keys, or entries of `index`, in the form of the store.
    fn list_changed_keys(
        &self,
        collection: u32,
        index: Option<u32>,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Error>;
}

/// Why a scan failed.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The call fails.
    Sql(SqlError),
    /// The node cannot vouch for its data.
    Storage(Error),
}

impl From<SqlError> for ScanError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<Error> for ScanError {
    fn from(error: Error) -> Self {
        Self::Storage(error)
    }
}

impl From<kv::Error> for ScanError {
    fn from(error: kv::Error) -> Self {
        Self::Storage(error.into())
    }
}

impl From<WorkExceeded> for ScanError {
    fn from(_: WorkExceeded) -> Self {
        let error = SqlError::new("54000", "the call exceeded steps_max while evaluating a policy");
        Self::Sql(error.with_kind(ErrorKind::Limit))
    }
}

fn find_collection<'s>(source: &'s dyn ScanSource, table: &MappedTable) -> Option<&'s Collection> {
    source.catalog().get(&table.collection).map(|collection| &**collection)
}

/// Whether [`scan_page`] should be asked for `order`.
pub(crate) fn can_order(source: &dyn ScanSource, table: &MappedTable, order: &ScanOrder) -> bool {
    find_collection(source, table).is_some_and(|collection| {
        !source.catalog().is_restoring(collection.id)
            && ScanPlanner { source, table, collection }.can_order(order)
    })
}

/// Converts a document to a row, and charges for it.
pub(crate) fn decode_row(
    table: &MappedTable,
    body: &[u8],
    meter: &mut SqlMeter,
) -> SqlResult<StoredRow> {
    let steps_min = table.layout.columns.len() + body.len() / DECODED_BYTES_PER_STEP;
    meter.convert(steps_min, |charge| table.read_row_within(body, charge))
}

/// The next rows of `request` among the documents that `access` admits.
pub(crate) fn scan_page(
    source: &dyn ScanSource,
    table: &MappedTable,
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<ScanPage, ScanError> {
    scan_page_observed(source, table, request, access, meter, None)
}

/// Like [`scan_page`], and stores in `method` how the rows are found, if any are read.
pub(crate) fn scan_page_observed(
    source: &dyn ScanSource,
    table: &MappedTable,
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
    method: Option<&mut ScanMethod>,
) -> Result<ScanPage, ScanError> {
    table.check_readable()?;
    let Some(collection) = find_collection(source, table).filter(|_| !access.is_closed()) else {
        return Ok(ScanPage { rows: Vec::new(), next: None });
    };
    if source.catalog().is_restoring(collection.id) {
        let message = format!("table \"{}\" is being restored", table.table.definition.name);
        let error = SqlError::new("55006", message).with_kind(ErrorKind::Limit);
        return Err(with_hint(error, "Retry when the restore has finished.").into());
    }
    let operands =
        request.conditions.iter().map(|it| SqlValue::count_bytes(std::slice::from_ref(&it.value)));
    meter.spend(operands.sum::<usize>() / DECODED_BYTES_PER_STEP)?;
    let mut filter = narrow_conditions(table, collection, request.conditions);
    if let DocumentAccess::Where(policy) = access {
        meter.spend(policy.tests())?;
        filter.conditions.extend(policy.conditions.iter().cloned());
    }
    let planner = ScanPlanner { source, table, collection };
    let mut plan = planner.choose(&filter, request.order)?;
    let mut rows_wanted = Some(request.rows_wanted);
    if request.order.is_none()
        && request.cursor.is_none()
        && let Some(shorter) = planner.find_shorter(&filter, &plan, meter)?
    {
        (plan, rows_wanted) = (shorter, None);
    }
    if let Some(method) = method {
        *method = ScanMethod::of_keys(&plan);
    }
    let sort_order = request.order.filter(|_| plan.direction.is_none());
    let stops_early = filter.conditions.is_empty()
        && sort_order.is_none()
        && request.cursor.is_none()
        && request.rows_wanted <= LIMITED_ROWS_MAX;
    if collection.full_scans_forbidden && !plan.is_bounded() && !stops_early {
        let message = format!(
            "the query requires a full scan, which collection {:?} forbids",
            collection.name
        );
        let error = SqlError::new("54000", message).with_kind(ErrorKind::Limit);
        return Err(
            with_hint(error, "Create an index on a filtered column, or allow full_scans.").into()
        );
    }
    let mut reader = PageReader {
        source,
        table,
        collection: collection.id,
        plan: &plan,
        matcher: (!filter.conditions.is_empty()).then(|| FilterMatcher::new(&filter)),
        meter,
        rows_wanted: rows_wanted.filter(|_| sort_order.is_none()),
        rows: Vec::new(),
        examined: 0,
        row_bytes: 0,
    };
    let next = reader.read_ranges(request.cursor.as_deref())?;
    let PageReader { mut rows, meter, .. } = reader;
    if let Some(order) = sort_order {
        meter.spend(rows.len() * rows.len().max(1).ilog2() as usize)?;
        rows.sort_by(|a, b| compare_rows(order, &a.values, &b.values));
    }
    Ok(ScanPage { rows, next })
}

fn compare_rows(order: &ScanOrder, a: &[SqlValue], b: &[SqlValue]) -> Ordering {
    let mut orderings = order.keys.iter().map(|(at, direction)| {
        let (a, b) = (&a[*at], &b[*at]);
        let is_reversed = if a.is_null() || b.is_null() {
            direction.nulls_first
        } else {
            direction.is_descending
        };
        if is_reversed { b.cmp(a) } else { a.cmp(b) }
    });
    orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}

/// Collects the rows of one page. A position is a key without its prefix; the last one examined is
/// the cursor.
struct PageReader<'a> {
    source: &'a dyn ScanSource,
    table: &'a MappedTable,
    /// The ID of the collection, which a view's own can differ from.
    collection: u32,
    plan: &'a KeyScan,
    matcher: Option<FilterMatcher<'a>>,
    meter: &'a mut SqlMeter,
    /// `None` if the page must have all rows, because they will be sorted or no cursor can follow.
    rows_wanted: Option<usize>,
    rows: Vec<StoredRow>,
    examined: usize,
    row_bytes: usize,
}

impl PageReader<'_> {
    fn is_reverse(&self) -> bool {
        self.plan.direction == Some(ScanDirection::Backward)
    }

    fn is_full(&self) -> bool {
        self.rows_wanted.is_some_and(|wanted| {
            self.rows.len() >= wanted
                || self.examined >= PAGE_EXAMINED_MAX
                || self.row_bytes >= PAGE_BYTES_MAX
        })
    }

    /// Reads from behind `cursor`, and returns the next cursor unless the scan is complete.
    fn read_ranges(&mut self, cursor: Option<&[u8]>) -> Result<Option<Vec<u8>>, ScanError> {
        let mut ranges = self.plan.ranges.clone();
        if let Some(cursor) = cursor {
            ranges.iter_mut().for_each(|range| skip_through(range, cursor, self.is_reverse()));
            ranges.retain(|(from, to)| from < to);
        }
        if self.plan.is_lookup() && cursor.is_some() {
            // Skipping leaves an empty remainder of the cursor's own range.
            ranges.retain(|(from, _)| from.last() != Some(&0));
        }
        if !self.is_reverse() {
            ranges.reverse();
        }
        while let Some(range) = ranges.pop() {
            self.meter.spend(SEEK_STEPS)?;
            if self.plan.is_lookup() {
                self.visit_key(&range.0, None)?;
                if self.is_full() && !ranges.is_empty() {
                    return Ok(Some(range.0));
                }
            } else if let Some(position) = self.read_range(range)? {
                return Ok(Some(position));
            }
        }
        Ok(None)
    }

    /// Returns the last position if the page became full.
    fn read_range(&mut self, (from, to): EntryRange) -> Result<Option<Vec<u8>>, ScanError> {
        let (source, collection, reverse) = (self.source, self.collection, self.is_reverse());
        let index = self.plan.index.as_ref().map(|index| index.definition.id);
        let (family, prefix) = match index {
            Some(index) => (INDEX, keys::index_prefix(collection, index)),
            None => (DOC, keys::doc(collection, &[])),
        };
        let range = ([&prefix[..], &from[..]].concat(), [&prefix[..], &to[..]].concat());
        let (_, snapshot) = source.applied();
        let mut applied = snapshot.scan(family, &range.0, &range.1, reverse);
        let mut changed = ChangedKeys {
            source,
            collection,
            index,
            reverse,
            rest: Some(range.clone()),
            listed: Vec::new(),
        };
        loop {
            let entry = applied.next()?;
            while let Some(key) = changed.take_before(entry.map(|(key, _)| key))? {
                let position = &key[prefix.len()..];
                self.visit_key(position, None)?;
                if self.is_full() {
                    return Ok(Some(position.to_vec()));
                }
            }
            let Some((key, value)) = entry else { return Ok(None) };
            let position = &key[prefix.len()..];
            if source.is_changed(collection, self.read_id(position)?) {
                self.meter.spend(2)?;
                continue;
            }
            let body = if index.is_none() { Some(DocumentRecord::split(value)?.1) } else { None };
            self.visit_key(position, body)?;
            if self.is_full() {
                return Ok(Some(position.to_vec()));
            }
        }
    }

    fn read_id<'p>(&self, position: &'p [u8]) -> Result<&'p str, Error> {
        let values =
            self.plan.index.as_ref().map_or(Some(0), |index| index.values_length(position));
        let id = values.and_then(|length| std::str::from_utf8(position.get(length..)?).ok());
        id.ok_or_else(|| Error::malformed("a key", "invalid document ID"))
    }

    /// Examines the document at `position`, which is read unless its `body` is known.
    fn visit_key(&mut self, position: &[u8], body: Option<&[u8]>) -> Result<(), ScanError> {
        let (id, plan) = (self.read_id(position)?, self.plan);
        self.examined += 1;
        let stored;
        let body = match body {
            Some(body) => body,
            None => {
                self.meter.spend(if plan.is_lookup() { 0 } else { SEEK_STEPS / 2 })?;
                let Some(found) = self.source.read_document(self.collection, id)? else {
                    return Ok(());
                };
                stored = found;
                &stored[..]
            }
        };
        self.meter.count_read(body.len())?;
        if let Some(matcher) = &mut self.matcher {
            let steps_max = self.meter.remaining_steps().saturating_mul(FILTER_STEPS_PER_STEP);
            let work = WorkMeter::with_limit(steps_max);
            let is_match = matcher.matches_within::<ScanError>(body, &work);
            self.meter.spend(
                usize::try_from(work.spent() / FILTER_STEPS_PER_STEP).unwrap_or(usize::MAX),
            )?;
            if !is_match? {
                return Ok(());
            }
        }
        if let Some(index) = plan.index.as_ref().filter(|_| !plan.is_single_value)
            && (plan.has_arrays || self.source.is_changed(self.collection, id))
            && !self.is_first_entry(index, position, id, body)?
        {
            return Ok(());
        }
        if matches!(self.table.kind, TableKind::AuthUsers | TableKind::AuthIdentities) {
            let steps_min = self.table.layout.columns.len() + body.len() / DECODED_BYTES_PER_STEP;
            let rows = super::user_rows::read_user_rows(self.table, body)?;
            let bytes = rows.iter().map(|it| SqlValue::count_bytes(&it.values)).sum::<usize>();
            // The auth service limits the size of a user, so it can be charged for afterwards.
            self.meter.convert(steps_min, |charge| charge(bytes))?;
            self.row_bytes += bytes;
            self.meter.check_memory(self.row_bytes)?;
            self.rows.extend(rows);
            return Ok(());
        }
        let row = decode_row(self.table, body, self.meter)?;
        let bytes = SqlValue::count_bytes(&row.values);
        self.row_bytes += bytes;
        if self.rows_wanted.is_none() {
            self.meter.check_memory(self.row_bytes)?;
        }
        self.rows.push(row);
        Ok(())
    }

    /// A document with an array has several entries. It is returned at the first one in the ranges,
    /// so that pages need not remember what they have returned.
    fn is_first_entry(
        &mut self,
        index: &CompiledIndex,
        position: &[u8],
        id: &str,
        body: &[u8],
    ) -> Result<bool, ScanError> {
        let document =
            body::read(body, &index.members).map_err(|e| Error::malformed("a document", e))?;
        let entries = index.entries(&document).unwrap_or_default();
        self.meter.spend(8 * entries.len())?;
        let ranges = &self.plan.ranges;
        let is_earlier = |values: &Vec<u8>| {
            let key = [&values[..], id.as_bytes()].concat();
            let range = ranges.get(ranges.partition_point(|(_, to)| *to <= key));
            key.as_slice() < position && range.is_some_and(|(from, _)| *from <= key)
        };
        Ok(!entries.keys().any(is_earlier))
    }
}

/// Shrinks `range` to the keys that a scan reaches after `key`.
fn skip_through((from, to): &mut EntryRange, key: &[u8], reverse: bool) {
    if reverse {
        if key < &to[..] {
            *to = key.to_vec();
        }
    } else if key >= &from[..] {
        *from = [key, &[0]].concat();
    }
}

/// The keys of changed documents in one range, in the order of the scan.
struct ChangedKeys<'a> {
    source: &'a dyn ScanSource,
    collection: u32,
    index: Option<u32>,
    reverse: bool,
    /// The part of the range that has not been listed.
    rest: Option<EntryRange>,
    /// The next key is last.
    listed: Vec<Vec<u8>>,
}

impl ChangedKeys<'_> {
    /// The next key, unless the scan reaches `limit` before it.
    fn take_before(&mut self, limit: Option<&[u8]>) -> Result<Option<Vec<u8>>, Error> {
        if self.listed.is_empty()
            && let Some(mut range) = self.rest.take().filter(|(from, to)| from < to)
        {
            let Self { source, collection, index, reverse, .. } = *self;
            self.listed = source.list_changed_keys(
                collection,
                index,
                &range.0,
                &range.1,
                reverse,
                CHANGED_KEYS_MAX,
            )?;
            if let Some(last) = self.listed.get(CHANGED_KEYS_MAX - 1) {
                skip_through(&mut range, last, reverse);
                self.rest = Some(range);
            }
            self.listed.reverse();
        }
        let reverse = self.reverse;
        Ok(self.listed.pop_if(|key| {
            limit.is_none_or(|limit| if reverse { &key[..] >= limit } else { &key[..] <= limit })
        }))
    }
}
