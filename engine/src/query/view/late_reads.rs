//! Tests whether commits have changed what a statement read after a `pg_sleep` ([`LateRead`]).

use std::collections::BTreeMap;

use aerodb_proto::{Collection, SqlLateRead};
use aerodb_sql::value::wire::pack_values;
use aerodb_sql::{LateRead, TableField};

use super::{EventImages, FeedCursor, FeedEvent, QueryError, StateView};
use crate::catalog::sql::MappedTable;
use crate::document::body;
use crate::document::filter::Filter;
use crate::document::json::MemberNames;
use crate::query::sql::narrow_conditions;
use crate::storage::error::Error;

/// The size of one page of change events.
const PAGE_EVENTS_MAX: usize = 64;
const PAGE_BYTES_MAX: usize = 1 << 20;

/// The late reads of one table.
struct TableReads<'a> {
    table: &'a MappedTable,
    /// Each read with a filter that matches at least its rows.
    reads: Vec<(&'a SqlLateRead, Filter)>,
    /// The fields that the filters test.
    members: MemberNames,
}

impl<'a> TableReads<'a> {
    fn new(table: &'a MappedTable, collection: &Collection, reads: &[&'a SqlLateRead]) -> Self {
        let column_count = table.table.definition.columns.len();
        let fields: Vec<_> = (0..column_count).map(TableField::Column).collect();
        let mut members = MemberNames::default();
        let mut filtered = Vec::new();
        for &read in reads {
            // Without its tests, a read covers every row.
            let conditions = LateRead::unpack_tests(&read.tests, &fields).unwrap_or_default();
            let filter = narrow_conditions(table, collection, &conditions);
            filter.each_path(&mut |path| members.add(path));
            filtered.push((read, filter));
        }
        Self { table, reads: filtered, members }
    }

    fn is_affected_by(&self, event: &FeedEvent) -> Result<bool, Error> {
        let mut versions = Vec::new();
        for image in event.before.iter().chain(&event.after) {
            let version = body::read(image, &self.members);
            versions.push(version.map_err(|error| Error::malformed("a document", error))?);
        }
        Ok(self.reads.iter().any(|(read, filter)| {
            if let Some(key) = &read.key {
                return *key == event.id;
            }
            match versions.iter().filter(|version| filter.matches(version)).count() {
                0 => false,
                // The row has entered or left the result.
                1 => true,
                _ => read.columns.is_empty() || self.changes_columns(event, &read.columns),
            }
        }))
    }

    /// Whether an update changes one of `columns`. Their encodings are compared, because equal
    /// values such as `1.0` and `1.00` can print differently.
    fn changes_columns(&self, event: &FeedEvent, columns: &[bool]) -> bool {
        let before = event.before.as_ref().and_then(|image| self.pack_columns(image, columns));
        let after = event.after.as_ref().and_then(|image| self.pack_columns(image, columns));
        before.is_none() || before != after
    }

    fn pack_columns(&self, image: &[u8], columns: &[bool]) -> Option<Vec<u8>> {
        let row = self.table.read_row(image).ok()?;
        let mut packed = Vec::new();
        for (value, is_read) in row.values.iter().zip(columns) {
            if *is_read {
                pack_values(std::slice::from_ref(value), &mut packed);
            }
        }
        Some(packed)
    }
}

impl StateView {
    /// Whether a commit after the revision `since` can have changed the result of one of `reads`.
    ///
    /// # Errors
    /// If that history is compacted, the request is cancelled, or the storage fails.
    pub fn has_changed_reads(
        &self,
        reads: &[SqlLateRead],
        since: u64,
        is_cancelled: &(dyn Fn() -> bool + Sync),
    ) -> Result<bool, QueryError> {
        let mut by_table = BTreeMap::<u32, Vec<&SqlLateRead>>::new();
        for read in reads {
            if let Some(id) = read.table {
                by_table.entry(id).or_default().push(read);
            } else if self.catalog_revision() > since {
                return Ok(true);
            }
        }
        for (id, reads) in by_table {
            // No other transaction sees a table that the statement's own has created.
            let Some(table) = self.sql_schema().table(id) else { continue };
            let Some(collection) = self.catalog.get(&table.collection) else { continue };
            if reads.iter().any(|read| read.has_policies)
                && self.has_changed_policy_inputs(collection, since)?
            {
                return Ok(true);
            }
            if self.has_events_since(collection, since)? {
                let reads = TableReads::new(table, collection, &reads);
                if self.has_changed_rows(collection, &reads, since, is_cancelled)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn has_events_since(&self, collection: &Collection, since: u64) -> Result<bool, QueryError> {
        if !self.may_have_changed(collection, since) {
            return Ok(false);
        }
        let from = FeedCursor::after(since);
        let (page, _) =
            self.read_feed_part(EventImages::None, collection, from, 1, PAGE_BYTES_MAX)?;
        Ok(page.more || !page.items.is_empty())
    }

    fn has_changed_policy_inputs(
        &self,
        collection: &Collection,
        since: u64,
    ) -> Result<bool, QueryError> {
        for &id in &self.catalog.policy_inputs(collection.id).collections {
            if let Some(input) = self.catalog.by_id(id)
                && self.has_events_since(input, since)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_changed_rows(
        &self,
        collection: &Collection,
        reads: &TableReads<'_>,
        since: u64,
        is_cancelled: &(dyn Fn() -> bool + Sync),
    ) -> Result<bool, QueryError> {
        let images = EventImages::Both;
        let mut from = FeedCursor::after(since);
        while !is_cancelled() {
            let (page, next) =
                self.read_feed_part(images, collection, from, PAGE_EVENTS_MAX, PAGE_BYTES_MAX)?;
            for event in &page.items {
                if reads.is_affected_by(event)? {
                    return Ok(true);
                }
            }
            if !page.more {
                return Ok(false);
            }
            from = next;
        }
        Err(QueryError::OutOfTime { page_items: 0 })
    }
}
