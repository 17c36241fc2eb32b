//! Fills the column cache with the rows that a full scan reads. It caches all columns that fit,
//! including those that the query does not use, because scanning again for another column would
//! cost more than copying it now.

use std::sync::Arc;

use self_cell::self_cell;

use super::chunk::{ColumnChunk, RowGroup};
use super::key_index::{KeyColumn, KeyIndex};
use super::{CachedTable, CellLayout, GROUP_ROWS};
use crate::catalog::sql::row_formats::ColumnLocator;
use crate::catalog::sql::tables::{ID_FIELD, MappedTable};
use crate::query::derived_cache::{DerivedCache, SegmentBuild};
use crate::query::sql::scan::planning::ScannedTable;
use crate::storage::state::body::BodyView;
use crate::storage::state::row_cell::RowCell;

/// A column with a larger cell is not cached.
const CELL_BYTES_MAX: usize = 512;
/// The memory of an unfinished group is measured after this many rows.
const MEASURED_ROWS: usize = 64;

self_cell!(
    /// The cache's reservation for the new segment, together with the cache that it borrows from.
    struct OwnedBuild {
        owner: Arc<DerivedCache>,
        #[not_covariant]
        dependent: SegmentBuild,
    }
);

/// A table that is being cached. Dropping it discards the rows.
pub(in crate::query::sql::scan) struct CacheFill {
    build: OwnedBuild,
    cached: CachedTable,
    /// The group that receives rows.
    open: RowGroup,
    locator: ColumnLocator,
    key_columns: Vec<KeyColumn>,
    /// The size that groups can have on average if the whole table is to fit in the cache.
    group_bytes_max: usize,
    /// The size of the completed groups in `cached`.
    closed_bytes: usize,
    /// The size of `open` when it was last measured.
    open_bytes: usize,
}

impl CacheFill {
    /// Starts to cache the scanned table. Returns `None` if it is cached already, if another scan
    /// is caching it, or if it cannot be cached now.
    pub(in crate::query::sql::scan) fn begin(
        scanned: ScannedTable<'_>,
        row_count: usize,
    ) -> Option<Box<Self>> {
        let view = scanned.source.as_view()?;
        let cache = view.find_column_cache(scanned.collection.id)?;
        let revision = view.revision();
        let build = OwnedBuild::try_new(cache.clone(), |cache| {
            cache.begin_rows_build::<CachedTable>(scanned.collection.id, revision).ok_or(())
        })
        .ok()?;
        let layout = CellLayout::new(scanned);
        let has_column: Vec<bool> = layout.fields.iter().map(|field| field != ID_FIELD).collect();
        // Reserve the space of four more groups for the open one, which is not compressed yet and
        // therefore several times larger.
        let group_count = row_count.div_ceil(GROUP_ROWS) + 4;
        Some(Box::new(Self {
            build,
            open: open_group(&has_column),
            cached: CachedTable { layout, has_column, groups: Vec::new(), key_indexes: Vec::new() },
            key_columns: list_key_columns(scanned),
            locator: ColumnLocator::default(),
            group_bytes_max: cache.segment_bytes_max() / group_count,
            closed_bytes: 0,
            open_bytes: 0,
        }))
    }

    /// Adds the next row, and drops the largest columns if the table would not fit otherwise.
    /// Returns `None` if the table cannot be cached. The caller must then drop the fill.
    pub(in crate::query::sql::scan) fn push_row(
        &mut self,
        table: &MappedTable,
        id: &str,
        body: BodyView<'_>,
    ) -> Option<()> {
        self.locator.begin_document(table, &body);
        self.open.ids.cells.push(Some(RowCell::Text(id.as_bytes())));
        for at in 0..table.columns.len() {
            let Some(chunk) = &mut self.open.columns[at] else { continue };
            match self.locator.find_cell(table, &body, at)? {
                Some(RowCell::Text(it) | RowCell::Json(it) | RowCell::Bytes(it))
                    if it.len() > CELL_BYTES_MAX =>
                {
                    self.remove_column(at)?;
                }
                cell => chunk.cells.push(cell),
            }
        }
        if self.open.count_rows() == GROUP_ROWS {
            if !self.build.with_dependent(|_, build| build.will_be_cached()) {
                return None;
            }
            self.close_group();
            while self.closed_bytes > self.group_bytes_max * self.cached.groups.len() {
                let widest = self.find_widest_column()?;
                self.remove_column(widest)?;
            }
        }
        if self.open.count_rows().is_multiple_of(MEASURED_ROWS) {
            self.open_bytes = self.open.count_bytes();
        }
        let bytes = self.closed_bytes + self.open_bytes;
        self.build.with_dependent_mut(|_, build| build.grow(bytes)).then_some(())
    }

    /// Builds the key indexes that fit, and stores the table in the cache. All its rows must have
    /// been added.
    pub(in crate::query::sql::scan) fn finish(mut self) {
        self.close_group();
        let Self { mut build, mut cached, mut closed_bytes, key_columns, .. } = self;
        let bytes_max = build.borrow_owner().segment_bytes_max();
        for key in key_columns {
            let bytes = closed_bytes + KeyIndex::measure(cached.groups.len());
            if bytes <= bytes_max
                && build.with_dependent_mut(|_, build| build.grow(bytes))
                && let Some(index) = KeyIndex::build(&cached.groups, key)
            {
                cached.key_indexes.push(index);
                closed_bytes = bytes;
            }
        }
        build.with_dependent_mut(move |_, build| {
            build.store(cached, closed_bytes);
        });
    }

    /// Compresses the open group, adds it to the cached table, and opens an empty one.
    fn close_group(&mut self) {
        let mut group = std::mem::replace(&mut self.open, open_group(&self.cached.has_column));
        group.ids.cells.shrink_to_fit();
        group.columns.iter_mut().flatten().for_each(ColumnChunk::compress);
        self.closed_bytes += group.count_bytes();
        self.cached.groups.push(group);
    }

    /// The cached column that uses the most memory in the last completed group.
    fn find_widest_column(&self) -> Option<usize> {
        let columns = self.cached.groups.last()?.columns.iter().enumerate();
        let sizes = columns.filter_map(|(at, chunk)| Some((chunk.as_ref()?.count_bytes(), at)));
        sizes.max().map(|(_, at)| at)
    }

    /// Stops caching the column `at`, and frees its chunks. Returns `None` if no column is left.
    fn remove_column(&mut self, at: usize) -> Option<()> {
        self.cached.has_column[at] = false;
        self.open.columns[at] = None;
        for group in &mut self.cached.groups {
            self.closed_bytes -= group.columns[at].take().map_or(0, |chunk| chunk.count_bytes());
        }
        self.cached.has_column.contains(&true).then_some(())
    }
}

/// Returns the columns that get a key index: those that are the first field of a stored index.
fn list_key_columns(scanned: ScannedTable<'_>) -> Vec<KeyColumn> {
    let mut keys: Vec<KeyColumn> = Vec::new();
    for index in scanned.source.catalog().indexes(scanned.collection.id) {
        if let Some(first) = index.fields.first()
            && let [segment] = first.path.segments()
            && let Some(column) = scanned.table.find_stored_column(segment.name().as_bytes(), 0)
            && keys.iter().all(|key| key.column != column)
        {
            keys.push(KeyColumn { column, index_id: index.definition.id });
        }
    }
    keys
}

/// Creates an empty group, with a chunk for each cached column.
fn open_group(has_column: &[bool]) -> RowGroup {
    let columns = has_column.iter().map(|is_cached| is_cached.then(ColumnChunk::default));
    RowGroup { ids: ColumnChunk::default(), columns: columns.collect() }
}
