//! Splits the rows of a large temporary table into immutable *segments*, so that they need not all
//! be sent with every statement.
//!
//! Between statements, the node to which the client is connected keeps all segments. A statement
//! receives only those of the tables that it can read, and returns only those that it has written.
//! Loading a table in batches therefore takes linear time.

use std::sync::Arc;

use super::packing::unpack_definition;
use super::saved::{SavedTable, SavedTables, pack_versions};
use super::{RowVersion, STILL_CURRENT, TableRows};
use crate::base::SqlResult;
use crate::catalog::SqlCatalog;
use crate::run::SqlSession;
use crate::syntax::facts::{CodeFacts, CodeFeature};
use crate::syntax::tokens::{TokenCursor, is_token, tokenize_statement};
use crate::value::SqlValue;

/// A segment ends once its unpacked rows take this much memory.
const SEGMENT_BYTES: usize = 1 << 20;
/// The maximum packed size of the *tail*: the rows after the last segment, which are sent with
/// every statement.
const TAIL_BYTES_MAX: usize = 16 << 10;

/// Consecutive rows of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowSegment {
    /// The size of `rows`.
    pub bytes: usize,
    /// Packed like [`SavedTable::rows`]. `None` if they have stayed on the client's node.
    pub rows: Option<Arc<[u8]>>,
}

/// The rows of a segment on their way to or from a statement.
#[derive(Clone, Debug)]
pub struct SegmentTransfer {
    /// The name of the table.
    pub table: String,
    /// The position in [`SavedTable::segments`].
    pub position: usize,
    /// The packed rows.
    pub rows: Arc<[u8]>,
}

impl RowSegment {
    fn new(rows: Arc<[u8]>) -> Self {
        Self { bytes: rows.len(), rows: Some(rows) }
    }
}

impl SavedTable {
    /// Returns the segments without their rows, which is how a statement's result reports that they
    /// are unchanged.
    pub(super) fn list_unchanged_segments(&self) -> Vec<RowSegment> {
        self.segments.iter().map(|it| RowSegment { bytes: it.bytes, rows: None }).collect()
    }

    fn list_transfers(&self) -> impl Iterator<Item = SegmentTransfer> {
        self.segments.iter().enumerate().filter_map(move |(position, segment)| {
            let rows = segment.rows.clone()?;
            Some(SegmentTransfer { table: self.name.clone(), position, rows })
        })
    }

    /// Whether an insert can do without the existing rows. It cannot if the enum type of a column
    /// has changed, because those rows must then be converted.
    fn can_append(&self, catalog: &SqlCatalog) -> SqlResult<bool> {
        let (definition, _) = unpack_definition(self)?;
        let mut types = definition.columns.iter().map(|column| &column.column_type);
        Ok(types.all(|former| catalog.refresh_enum(former) == *former))
    }
}

impl SavedTables {
    /// Whether any table has segments.
    pub fn has_segments(&self) -> bool {
        self.0.iter().any(|table| !table.segments.is_empty())
    }

    /// The segments that have their rows. After a statement, these are the ones that it wrote.
    pub fn list_transfers(&self) -> Vec<SegmentTransfer> {
        self.0.iter().flat_map(|table| table.list_transfers()).collect()
    }

    /// Gives a segment its rows, if it exists.
    pub fn fill_segment(&mut self, transfer: SegmentTransfer) {
        let table = self.0.iter_mut().find(|table| table.name == transfer.table);
        if let Some(segment) = table.and_then(|it| it.segments.get_mut(transfer.position)) {
            segment.rows = Some(transfer.rows);
        }
    }

    /// Returns the segments that the statement `source` may need. An empty `source` stands for
    /// running the deferred triggers, which can need all of them.
    ///
    /// # Errors
    /// If `source` or the definition of a table is malformed.
    pub fn list_needed_segments(
        &self,
        catalog: &SqlCatalog,
        source: &str,
    ) -> SqlResult<Vec<SegmentTransfer>> {
        let source = catalog.truncate_identifiers(source);
        let tokens = tokenize_statement(&source)?;
        let start = TokenCursor::new(&tokens);
        let mut facts = CodeFacts::of_script(&source);
        catalog.add_reachable_code(&mut facts);
        // Code with these features can use tables that it does not name, so it gets all segments.
        let opaque = [CodeFeature::DynamicSql, CodeFeature::Definition, CodeFeature::InvalidSyntax];
        if source.is_empty() || start.is_at("do") || opaque.iter().any(|it| facts.has(*it)) {
            return Ok(self.list_transfers());
        }
        // `ON CONFLICT` has to see the existing rows. Other inserts only append.
        let is_plain_insert = start.is_at("copy")
            || (start.is_at("insert") && !tokens.iter().any(|it| is_token(&it.token, "conflict")));
        let mut needed = Vec::new();
        for table in &self.0 {
            // Policies, defaults and cascades can run functions that the facts do not include.
            let is_used_by_function = catalog.functions().any(|function| {
                let summary = &function.syntax.program.summary;
                summary.temporary_tables.contains(&table.name)
                    || summary.relations.iter().any(|it| it.name == table.name)
            });
            let is_read = facts.reads.iter().any(|it| it.name == table.name);
            let is_written = facts.writes.iter().any(|it| it.name == table.name);
            let is_named = is_used_by_function || is_read || is_written;
            // A view can read any of the tables.
            if is_named && unpack_definition(table)?.1.view.is_some() {
                return Ok(self.list_transfers());
            }
            let only_appends = is_plain_insert && table.can_append(catalog)?;
            if is_used_by_function || is_read || (is_written && !only_appends) {
                needed.extend(table.list_transfers());
            }
        }
        Ok(needed)
    }
}

impl TableRows {
    /// Packs the current rows, and returns the segments and the tail. The existing segments are
    /// kept unless one of their rows has been updated or deleted.
    pub(super) fn pack_segments(&self) -> (Vec<RowSegment>, Arc<[u8]>) {
        let is_current = |row: &RowVersion| row.lifetime.end == STILL_CURRENT;
        // `sealed` has the row versions that came from segments, and `added` has the rest.
        let (sealed, added) = self.versions.split_at(self.segment_versions);
        let (mut segments, versions) = if sealed.iter().all(is_current) {
            (self.segments.clone(), added)
        } else {
            (Vec::new(), &self.versions[..])
        };
        let mut start = 0;
        let mut bytes = 0;
        for (at, row) in versions.iter().enumerate().filter(|(_, row)| is_current(row)) {
            bytes += size_of::<RowVersion>() + SqlValue::count_bytes(&row.values);
            if bytes >= SEGMENT_BYTES {
                segments
                    .push(RowSegment::new(pack_versions(&versions[start..=at], row.number + 1)));
                start = at + 1;
                bytes = 0;
            }
        }
        let mut tail = pack_versions(&versions[start..], self.next_number);
        if tail.len() > TAIL_BYTES_MAX {
            segments.push(RowSegment::new(tail));
            tail = pack_versions(&[], self.next_number);
        }
        (segments, tail)
    }
}

impl SqlSession<'_> {
    /// Lets temporary tables use memory beyond the statement's own limit. This applies only if the
    /// connection supports segments and the statement has no fixed work limit.
    pub(crate) fn allow_large_tables(&mut self) {
        let limits = &self.meter.limits;
        if self.connection.is_some_and(|it| it.accepts_segments)
            && (limits.is_timed || limits.is_streaming())
        {
            self.meter.table_allowance.get_or_insert_default();
        }
    }
}
