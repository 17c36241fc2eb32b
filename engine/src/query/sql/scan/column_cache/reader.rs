//! Scans a cached table in the order of its IDs, and merges in the rows that have changed.

use std::sync::Arc;

use aerodb_sql::{ConversionCharge, SqlValue};

use super::chunk::RowGroup;
use super::selection::{GroupSelector, is_number_range};
use super::{CachedTable, CellLayout};
use crate::catalog::sql::packed_rows::CellDecoder;
use crate::catalog::sql::tables::MappedTable;
use crate::query::derived_cache::{ChargedSegment, EntryChange, SegmentRead, encode_rows_prefix};
use crate::query::sql::scan::ScanError;
use crate::query::sql::scan::column_tests::ColumnCondition;
use crate::query::sql::scan::key_walk::parse_id;
use crate::query::sql::scan::page::PageReader;
use crate::query::sql::scan::planning::ScannedTable;

/// A scan of the column cache.
pub(in crate::query::sql::scan) struct CachedScan {
    cached: Arc<ChargedSegment<CachedTable>>,
    /// The unread IDs that have been written since the table was cached. The next one is last.
    changes: Vec<EntryChange>,
    conditions: Vec<ColumnCondition>,
    decoder: CellDecoder,
    /// The position of the group after the current one.
    next_group: usize,
    /// The unread rows of the current group that can match. The next one is last.
    selected: Vec<usize>,
    /// The dictionary entries of the current group that have been decoded, by column and code.
    dictionaries: Vec<Vec<Option<SqlValue>>>,
}

impl CachedScan {
    /// Returns `None` unless `columns` are cached, and have had at most `writes_max` writes since.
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
        if cached.layout != CellLayout::new(scanned)
            || !columns.iter().all(|at| cached.has_column[*at])
        {
            return None;
        }
        changes.reverse();
        conditions.sort_by_key(|condition| !is_number_range(condition));
        Some(Box::new(Self {
            cached,
            changes,
            conditions,
            decoder: CellDecoder::new(),
            next_group: 0,
            selected: Vec::new(),
            dictionaries: vec![Vec::new(); scanned.table.columns.len()],
        }))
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
            } else if self.next_group < self.cached.groups.len() {
                self.select_next_group(table, page)?;
            } else if let Some(change) = self.changes.pop() {
                page.fetch_alone(parse_id(&change.key)?)?;
            } else {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn select_next_group(
        &mut self,
        table: &MappedTable,
        page: &mut PageReader<'_>,
    ) -> Result<(), ScanError> {
        let group = &self.cached.groups[self.next_group];
        self.next_group += 1;
        self.dictionaries.iter_mut().for_each(Vec::clear);
        self.selected.extend(0..group.count_rows());

        let mut selector = GroupSelector { table, group, decoder: &mut self.decoder };
        selector.apply_conditions(&self.conditions, &mut self.selected);
        let match_count = self.selected.len();
        for filter in page.key_filters {
            selector.apply_key_filter(filter, &mut self.selected);
        }
        self.selected.reverse();
        page.excluded += match_count - self.selected.len();
        page.count_cached_rows(group.count_rows())
    }
}

/// The cells of one cached row.
pub(in crate::query::sql::scan) struct CachedRow<'a> {
    group: &'a RowGroup,
    row: usize,
    dictionaries: &'a mut [Vec<Option<SqlValue>>],
}

impl CachedRow<'_> {
    /// Decodes the column `at` into `target`. Returns `None` if that needs the stored row.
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
        let code = chunk.codes.as_ref().map(|codes| usize::from(codes[self.row]));
        let dictionary = &mut self.dictionaries[at];
        if let Some(code) = code
            && let Some(Some(value)) = dictionary.get(code)
        {
            target.clone_from(value);
            return Some(());
        }
        match chunk.cells.get(code.unwrap_or(self.row)) {
            Some(cell) => decoder.decode(table, at, cell, target, charge)?,
            None => decoder.values.replace_value(target, SqlValue::Null),
        }
        if let Some(code) = code {
            dictionary.resize(chunk.cells.count(), None);
            dictionary[code] = Some(target.clone());
        }
        Some(())
    }
}
