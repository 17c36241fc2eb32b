//! Reads a cached table in ID order. Rows that have been written since it was cached are read from
//! the snapshot and merged in.
//!
//! A *lookup* is a scan with an equality or `IN` condition, which visits only the rows that a key
//! index finds.

use std::sync::Arc;

use aerodb_sql::{ConversionCharge, ScanRequest, SqlValue};

use super::chunk::RowGroup;
use super::key_index::find_keys;
use super::selection::{GroupSelector, is_number_range};
use super::{CachedTable, GROUP_ROWS};
use crate::catalog::sql::row_formats::CellDecoder;
use crate::catalog::sql::tables::MappedTable;
use crate::query::derived_cache::{ChargedSegment, EntryChange, SegmentRead, encode_rows_prefix};
use crate::query::sql::scan::ScanError;
use crate::query::sql::scan::column_tests::ColumnCondition;
use crate::query::sql::scan::key_walk::parse_id;
use crate::query::sql::scan::page::PageReader;
use crate::query::sql::scan::planning::ScannedTable;

/// If a lookup has a limit or further conditions, it uses the cache only if it finds at most this
/// many rows for each key. Otherwise, the planner may find a better index.
const ROWS_PER_KEY_MAX: usize = 128;
/// The maximum number of rows that any lookup finds.
const LOOKUP_ROWS_MAX: usize = 65_536;
/// A lookup uses the cache only if the table has had at most this many writes for each key since it
/// was cached, because it must read all those rows from the store.
const WRITES_PER_KEY_MAX: usize = 2;
/// The decoded dictionary entries of a group are kept for reuse only if at least this many of its
/// rows are selected.
const DICTIONARY_ROWS_MIN: usize = 32;

/// A scan of the column cache.
pub(in crate::query::sql::scan) struct CachedScan {
    cached: Arc<ChargedSegment<CachedTable>>,
    /// The unread IDs that have been written since the table was cached. The next one is last.
    changes: Vec<EntryChange>,
    conditions: Vec<ColumnCondition>,
    decoder: CellDecoder,
    /// For a lookup, the row numbers that the key index has found in the remaining groups. The next
    /// one is last. `None` for a full scan.
    candidates: Option<Vec<u32>>,
    /// The position of the group after the current one.
    next_group: usize,
    /// The unread rows of the current group that can match. The next one is last.
    selected: Vec<usize>,
    /// The dictionary entries of the current group that have been decoded, by column and code.
    /// Empty if they are not kept.
    dictionaries: Vec<Vec<Option<SqlValue>>>,
}

impl CachedScan {
    /// Starts a scan of the cached table. Returns `None` unless all `columns` are cached, and the
    /// table has had at most `writes_max` writes since then.
    pub(in crate::query::sql::scan) fn open(
        scanned: ScannedTable<'_>,
        columns: &[usize],
        mut conditions: Vec<ColumnCondition>,
        writes_max: usize,
    ) -> Option<Box<Self>> {
        let view = scanned.source.as_view()?;
        let cache = view.find_column_cache(scanned.collection.id)?;
        let prefix = encode_rows_prefix(scanned.collection.id);
        let SegmentRead { base: cached, mut changes } =
            cache.find_built::<CachedTable>(&prefix, view.revision(), writes_max)?;
        if !cached.layout.applies_to(scanned) || !columns.iter().all(|at| cached.has_column[*at]) {
            return None;
        }
        changes.reverse();
        // Test numeric ranges first, because they are the cheapest.
        conditions.sort_by_key(|condition| !is_number_range(condition));
        Some(Box::new(Self {
            cached,
            changes,
            conditions,
            decoder: CellDecoder::new(),
            candidates: None,
            next_group: 0,
            selected: Vec::new(),
            dictionaries: Vec::new(),
        }))
    }

    /// Like [`Self::open`], but visits only the rows that a key index finds for one of the
    /// conditions of `request`. Returns `None` if no key index applies, or if it finds too many
    /// rows.
    pub(in crate::query::sql::scan) fn look_up(
        scanned: ScannedTable<'_>,
        columns: &[usize],
        request: &ScanRequest<'_>,
    ) -> Option<Box<Self>> {
        let conditions = request.conditions;
        let key_count =
            conditions.iter().filter_map(find_keys).map(|(_, keys)| keys.len()).max()?;
        let mut scan = Self::open(scanned, columns, Vec::new(), key_count * WRITES_PER_KEY_MAX)?;
        let (index_id, rows) = conditions.iter().find_map(|condition| {
            let (column, keys) = find_keys(condition)?;
            let index = scan.cached.key_indexes.iter().find(|it| it.key.column == column)?;
            let rows_max = match conditions {
                [_] if request.limit.is_none() => LOOKUP_ROWS_MAX,
                _ => LOOKUP_ROWS_MAX.min(keys.len() * ROWS_PER_KEY_MAX),
            };
            Some((index.key.index_id, index.list_rows(keys, rows_max)?))
        })?;
        scan.conditions = ColumnCondition::from_tests(scanned.table, conditions)?;
        scan.candidates = Some(rows);
        scanned.source.index_usage().record_use(scanned.collection.id, index_id);
        Some(scan)
    }

    /// Whether some rows will be read from the store.
    pub(in crate::query::sql::scan) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Fills `page`. Returns whether the scan is complete.
    pub(in crate::query::sql::scan) fn read_page(
        &mut self,
        table: &MappedTable,
        page: &mut PageReader<'_>,
    ) -> Result<bool, ScanError> {
        while !page.is_full() {
            if let Some(&row) = self.selected.last() {
                let group = &self.cached.groups[self.next_group - 1];
                let id = group.get_id(row);
                // A written row that sorts first is read from the store. If it has the same ID, it
                // replaces the cached row.
                if let Some(change) = self.changes.pop_if(|change| change.key[..] <= *id) {
                    if change.key[..] == *id {
                        self.selected.pop();
                    }
                    page.fetch_alone(parse_id(&change.key)?)?;
                } else {
                    self.selected.pop();
                    let cells = CachedRow { group, row, dictionaries: &mut self.dictionaries };
                    page.add_cached_row(parse_id(id)?, cells)?;
                }
            } else if self.enter_next_group().is_some() {
                self.narrow_selection(table, page)?;
            } else if let Some(change) = self.changes.pop() {
                page.fetch_alone(parse_id(&change.key)?)?;
            } else {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Selects the rows to test in the next group. Returns `None` after the last one.
    fn enter_next_group(&mut self) -> Option<()> {
        if let Some(candidates) = &mut self.candidates {
            let position = *candidates.last()? as usize / GROUP_ROWS;
            while let Some(row) = candidates.pop_if(|row| *row as usize / GROUP_ROWS == position) {
                self.selected.push(row as usize % GROUP_ROWS);
            }
            self.next_group = position + 1;
        } else {
            let group = self.cached.groups.get(self.next_group)?;
            self.selected.extend(0..group.count_rows());
            self.next_group += 1;
        }
        Some(())
    }

    /// Removes the rows from `selected` that fail the conditions or a join's key filter, and counts
    /// the work.
    fn narrow_selection(
        &mut self,
        table: &MappedTable,
        page: &mut PageReader<'_>,
    ) -> Result<(), ScanError> {
        let group = &self.cached.groups[self.next_group - 1];
        let tested_count = self.selected.len();
        let mut selector = GroupSelector { table, group, decoder: &mut self.decoder };
        selector.apply_conditions(&self.conditions, &mut self.selected);
        let match_count = self.selected.len();
        for filter in page.key_filters {
            selector.apply_key_filter(filter, &mut self.selected);
        }
        self.selected.reverse();
        self.dictionaries.clear();
        if self.selected.len() >= DICTIONARY_ROWS_MIN {
            self.dictionaries.resize_with(group.columns.len(), Vec::new);
        }
        page.excluded += match_count - self.selected.len();
        // A lookup counts only its matches as read. Joins estimate its cost from that count, and
        // rejecting a row here is almost free.
        page.count_cached_rows(if self.candidates.is_some() { match_count } else { tested_count })
    }
}

/// The cells of one cached row.
pub(in crate::query::sql::scan) struct CachedRow<'a> {
    group: &'a RowGroup,
    row: usize,
    dictionaries: &'a mut [Vec<Option<SqlValue>>],
}

impl CachedRow<'_> {
    /// Decodes the column `at` into `target`. Returns `None` if the caller must read the stored row
    /// instead.
    #[inline]
    pub(in crate::query::sql::scan) fn decode_column(
        &mut self,
        table: &MappedTable,
        at: usize,
        decoder: &mut CellDecoder,
        target: &mut SqlValue,
        charge: ConversionCharge<'_>,
    ) -> Option<()> {
        let group = self.group;
        let chunk = group.columns[at].as_ref()?;
        let code = chunk.find_code(self.row);
        if let Some(code) = code
            && let Some(dictionary) = self.dictionaries.get(at)
            && let Some(Some(value)) = dictionary.get(code)
        {
            target.clone_from(value);
            return Some(());
        }
        match chunk.cells.get(code.unwrap_or(self.row)) {
            Some(cell) => decoder.decode(table, at, cell, target, charge)?,
            None => decoder.values.replace_value(target, SqlValue::Null),
        }
        if let Some(code) = code
            && let Some(dictionary) = self.dictionaries.get_mut(at)
        {
            dictionary.resize(chunk.cells.count(), None);
            dictionary[code] = Some(target.clone());
        }
        Some(())
    }
}
