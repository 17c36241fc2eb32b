//! The temporary tables of a session. They exist only in its memory, so they have no policies,
//! triggers or foreign keys, and are never replicated.
//!
//! Rows are versioned: an update deletes one version and appends another. The length of the undo
//! log is the clock for savepoints and for the snapshots of statements.

pub(crate) mod keys;
pub(crate) mod listing;
mod packing;
mod privileges;
pub(crate) mod saved;
pub(crate) mod segments;
pub(crate) mod serials;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use self::listing::ExtendedCatalog;
use self::privileges::TableGrantees;
use self::saved::SavedTable;
use self::segments::RowSegment;
use self::serials::{SerialColumn, SerialCounters};
use crate::base::profile::ScanPath;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::temporary_views::TemporaryView;
use crate::catalog::{IndexDefinition, SqlTable, TableField};
use crate::plan::host::{ScanCondition, ScanOperator, ScanPage, ScanRequest, StoredRow};
use crate::plan::{BoundQuery, ScanPlan};
use crate::run::SqlSession;
use crate::syntax::commands::table_grants::RowPrivilege;
use crate::syntax::keywords::{CommitAction, IndexKind, IndexOptions, RowOperation};
use crate::syntax::program::QueryId;
use crate::value::{SqlMeter, SqlValue};

/// The temporary tables and views that can exist at one time.
const TEMPORARY_TABLES_MAX: usize = 64;
/// The work units for writing a row, and for each of its index entries.
const WRITE_UNITS: usize = 8;
/// How many invisible versions are skipped in one work unit.
const VERSIONS_PER_UNIT: usize = 4;

/// Copying this many columns of a row costs one work unit.
const COLUMNS_PER_UNIT: usize = 4;
/// The end of the lifetime of a version that has not been deleted.
const STILL_CURRENT: usize = usize::MAX;

/// The `serial` and identity columns of a table, by position.
pub(crate) type SerialColumns = BTreeMap<usize, SerialColumn>;

/// What a table keeps when it is truncated or its definition changes.
#[derive(Clone)]
pub(crate) struct TableProperties {
    pub(crate) serials: SerialColumns,
    /// The indexes that belong to no constraint, by name.
    pub(crate) standalone_indexes: BTreeMap<String, IndexOptions>,
    pub(crate) on_commit: CommitAction,
    /// The role that has created it.
    pub(crate) owner: String,
    pub(crate) grantees: TableGrantees,
    /// Set if the table stands for a view.
    pub(crate) view: Option<TemporaryView>,
}

struct RowVersion {
    /// Its key and `ctid`. Unlike its position, this stays the same between statements.
    number: usize,
    values: Vec<SqlValue>,
    /// The logical times at which it is visible. The end is `STILL_CURRENT` while the version is
    /// current, and 0 once its insert has been rolled back.
    lifetime: std::ops::Range<usize>,
}

struct TableRows {
    table: Arc<SqlTable>,
    /// In the order of their numbers.
    versions: Vec<RowVersion>,
    /// The number of the next version.
    next_number: usize,
    /// For each index, the indexed values and the position of every version.
    indexes: Vec<BTreeSet<(Vec<SqlValue>, usize)>>,
    properties: TableProperties,
    /// The table as an earlier statement has left it, until this one needs its rows.
    unloaded: Option<SavedTable>,
    /// The segments that an earlier statement has left, without their rows.
    segments: Vec<RowSegment>,
    /// How many leading versions come from them. It is 0 if they were not sent.
    segment_versions: usize,
    /// How many leading versions stand for [`SavedTable::lost_rows`]. They have no values.
    lost_versions: usize,
    /// How many of those have not been deleted.
    lost_rows: usize,
}

/// An entry of the undo log. `table` is a position in the list of tables at that time.
enum TableChange {
    Created,
    Dropped { table: usize, rows: Box<TableRows> },
    Inserted { table: usize, version: usize },
    Deleted { table: usize, version: usize },
}

#[derive(Default)]
pub(crate) struct TemporaryTables {
    tables: Vec<TableRows>,
    log: Vec<TableChange>,
    pub(crate) counters: SerialCounters,
    /// The system catalog that was last built for these tables.
    extended_catalog: Option<ExtendedCatalog>,
    /// The log position at which the running statement began.
    pub(crate) snapshot: Option<usize>,
    /// The plans that were bound with these tables, by the memory address of their program's cache.
    pub(crate) plans: BTreeMap<(usize, QueryId), Arc<BoundQuery>>,
}

/// The value that `conditions` require of `field`.
fn find_equal_value(conditions: &[ScanCondition<'_>], field: &TableField) -> Option<SqlValue> {
    conditions.iter().find_map(|condition| {
        let ScanCondition::Test(test) = condition else { return None };
        let is_plain = test.functions.is_empty() && !matches!(test.value, SqlValue::Bytes(_));
        let is_equality = test.operator == ScanOperator::Equal && test.field == field;
        (is_plain && is_equality).then(|| test.value.clone())
    })
}

/// Extracts the key of `index` from a row's `values`.
fn read_key(index: &IndexDefinition, values: &[SqlValue]) -> Vec<SqlValue> {
    let read = |field: &TableField| match field {
        TableField::Column(at) => values[*at].clone(),
        TableField::Undeclared(_) => SqlValue::Null,
    };
    index.fields.iter().map(read).collect()
}

fn report_duplicate_key(index: &IndexDefinition) -> SqlError {
    let error = error!(
        sqlstate::UNIQUE_VIOLATION,
        "duplicate key value violates unique constraint \"{}\"", index.name
    );
    error.with_constraint(&index.name)
}

impl TableRows {
    fn new(table: Arc<SqlTable>, properties: TableProperties) -> Self {
        Self {
            indexes: vec![BTreeSet::new(); table.definition.indexes.len()],
            table,
            versions: Vec::new(),
            next_number: 0,
            properties,
            unloaded: None,
            segments: Vec::new(),
            segment_versions: 0,
            lost_versions: 0,
            lost_rows: 0,
        }
    }

    /// The versions whose values in `index` start with `prefix`.
    fn look_up(&self, index: usize, prefix: &[SqlValue]) -> Vec<usize> {
        let entries = self.indexes[index].range((prefix.to_vec(), 0)..);
        entries.take_while(|(values, _)| values.starts_with(prefix)).map(|it| it.1).collect()
    }

    fn list_current(&self) -> impl Iterator<Item = &RowVersion> {
        self.versions.iter().filter(|row| row.lifetime.end == STILL_CURRENT)
    }

    /// Returns a row version if it is visible at `time`.
    fn read(&self, version: usize, time: usize) -> Option<StoredRow> {
        let row = self.versions.get(version).filter(|row| row.lifetime.contains(&time))?;
        let mut values = row.values.clone();
        if version < self.lost_versions {
            values.resize(self.table.width(), SqlValue::Null);
        }
        Some(StoredRow { key: format!("{:010}", row.number).into(), values })
    }

    /// Finds a row that is visible at `time` and has the same key in `index` as `values`.
    fn find_duplicate(
        &self,
        index: usize,
        values: &[SqlValue],
        time: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        let key = read_key(&self.table.definition.indexes[index], values);
        if key.iter().any(SqlValue::is_null) {
            return Ok(None);
        }
        // The client's node checks the segments that it has not sent.
        if self.lost_rows > 0 {
            self.require_values()?;
        }
        let versions = self.look_up(index, &key);
        meter.spend(WRITE_UNITS + versions.len() / VERSIONS_PER_UNIT)?;
        Ok(versions.into_iter().find_map(|version| self.read(version, time)))
    }

    /// Adds a version that is visible from `time` on.
    fn append(
        &mut self,
        values: Vec<SqlValue>,
        time: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        for (at, index) in self.table.definition.indexes.iter().enumerate() {
            if index.kind != IndexKind::Plain
                && self.find_duplicate(at, &values, time, meter)?.is_some()
            {
                return Err(report_duplicate_key(index));
            }
        }
        let keys: Vec<_> =
            self.table.definition.indexes.iter().map(|index| read_key(index, &values)).collect();
        for stored in keys.iter().chain([&values]) {
            meter.spend(WRITE_UNITS)?;
            meter.hold_for_table(size_of::<RowVersion>() + SqlValue::count_bytes(stored))?;
        }
        for (index, key) in self.indexes.iter_mut().zip(keys) {
            index.insert((key, self.versions.len()));
        }
        self.versions.push(RowVersion {
            number: self.next_number,
            values,
            lifetime: time..STILL_CURRENT,
        });
        self.next_number += 1;
        Ok(())
    }

    /// The versions that can meet `conditions`, if an index serves them.
    fn find_by_index(&self, conditions: &[ScanCondition<'_>]) -> Option<Vec<usize>> {
        let prefixes = self.table.definition.indexes.iter().map(|index| {
            index
                .fields
                .iter()
                .map_while(|field| find_equal_value(conditions, field))
                .collect::<Vec<_>>()
        });
        let (index, prefix) = prefixes.enumerate().max_by_key(|(_, prefix)| prefix.len())?;
        (!prefix.is_empty()).then(|| self.look_up(index, &prefix))
    }
}

impl TemporaryTables {
    /// Returns the logical time, which is the length of the undo log.
    pub(crate) fn now(&self) -> usize {
        self.log.len()
    }

    pub(crate) fn list(&self) -> Vec<Arc<SqlTable>> {
        self.tables.iter().map(|rows| rows.table.clone()).collect()
    }

    pub(crate) fn properties(&self, table: &SqlTable) -> SqlResult<&TableProperties> {
        Ok(&self.tables[self.locate(table)?].properties)
    }

    fn locate(&self, table: &SqlTable) -> SqlResult<usize> {
        let position = self.tables.iter().position(|rows| std::ptr::eq(&*rows.table, table));
        position.ok_or_else(|| {
            error!(
                sqlstate::OBJECT_IN_USE,
                "table \"{}\" was replaced while a statement used it", table.definition.name
            )
        })
    }

    pub(crate) fn create(
        &mut self,
        table: Arc<SqlTable>,
        initial: Vec<Vec<SqlValue>>,
        properties: TableProperties,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        if self.tables.len() >= TEMPORARY_TABLES_MAX {
            return Err(SqlError::limit(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "temporary_tables_max",
                TEMPORARY_TABLES_MAX,
            ));
        }
        let mut rows = TableRows::new(table, properties);
        // The initial rows are visible from time 0 on, and so in every snapshot.
        initial.into_iter().try_for_each(|values| rows.append(values, 0, meter))?;
        self.tables.push(rows);
        self.log.push(TableChange::Created);
        self.plans.clear();
        Ok(())
    }

    /// Copies the current rows of `table`.
    pub(crate) fn copy_rows(
        &mut self,
        table: &SqlTable,
        meter: &mut SqlMeter,
    ) -> SqlResult<Vec<Vec<SqlValue>>> {
        self.load(table, meter)?;
        let rows = &self.tables[self.locate(table)?];
        rows.require_values()?;
        meter.spend(rows.versions.len() * (1 + table.width() / COLUMNS_PER_UNIT))?;
        Ok(rows.list_current().map(|row| row.values.clone()).collect())
    }

    /// Drops a table.
    pub(crate) fn remove(&mut self, table: &SqlTable) -> SqlResult<TableProperties> {
        let table = self.locate(table)?;
        let rows = Box::new(self.tables.remove(table));
        let properties = rows.properties.clone();
        self.log.push(TableChange::Dropped { table, rows });
        self.plans.clear();
        Ok(properties)
    }

    /// Undoes the changes since `time`. Counters keep their values.
    pub(crate) fn roll_back(&mut self, time: usize) {
        for change in self.log.drain(time..).rev() {
            match change {
                TableChange::Created => {
                    self.tables.pop();
                    self.plans.clear();
                }
                TableChange::Dropped { table, rows } => {
                    self.tables.insert(table, *rows);
                    self.plans.clear();
                }
                TableChange::Inserted { table, version } => {
                    self.tables[table].versions[version].lifetime.end = 0
                }
                TableChange::Deleted { table, version } => {
                    let rows = &mut self.tables[table];
                    rows.versions[version].lifetime.end = STILL_CURRENT;
                    rows.lost_rows += usize::from(version < rows.lost_versions);
                }
            }
        }
    }

    pub(crate) fn count_versions(&self, table: &SqlTable) -> SqlResult<usize> {
        Ok(self.tables[self.locate(table)?].versions.len())
    }

    fn scan(&self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        let rows = &self.tables[self.locate(request.table)?];
        rows.require_segments()?;
        meter.report_path(ScanPath { access: "temporary table", index: None });
        let mut page = ScanPage::default();
        // An index lookup returns one page. A full scan is paged, with the next version as cursor.
        let versions = rows.find_by_index(request.conditions).unwrap_or_else(|| {
            let start = request.cursor.as_deref().and_then(|it| it.downcast_ref::<usize>());
            let start = start.copied().unwrap_or(0);
            let end = rows.versions.len().min(start + request.rows_wanted);
            if end < rows.versions.len() {
                page.next = Some(Rc::new(end));
            }
            (start..end).collect()
        });
        meter.spend(versions.len() / VERSIONS_PER_UNIT)?;
        let time = self.snapshot.unwrap_or(self.now());
        for row in versions.into_iter().filter_map(|version| rows.read(version, time)) {
            meter.spend(2 + row.values.len() / COLUMNS_PER_UNIT)?;
            page.rows.push(row);
        }
        Ok(page)
    }

    pub(crate) fn find_conflict(
        &self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        let rows = &self.tables[self.locate(table)?];
        rows.require_segments()?;
        rows.find_duplicate(index, values, self.now(), meter)
    }

    /// Inserts (no `old`), updates or deletes (no `new`) a row.
    pub(crate) fn write_row(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        new: Option<&[SqlValue]>,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        let table = self.locate(table)?;
        let rows = &mut self.tables[table];
        meter.hold_for_table(2 * size_of::<TableChange>())?;
        if let Some(old) = old {
            let number: usize = old.key.parse().unwrap_or(usize::MAX);
            let version = rows.versions.partition_point(|row| row.number < number);
            let Some(row) =
                rows.versions.get_mut(version).filter(|it| it.lifetime.end == STILL_CURRENT)
            else {
                bail!(
                    sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION,
                    "the row was already modified by the current command"
                )
            };
            self.log.push(TableChange::Deleted { table, version });
            row.lifetime.end = self.log.len();
            rows.lost_rows -= usize::from(version < rows.lost_versions);
        }
        if let Some(new) = new {
            let version = rows.versions.len();
            // The version becomes visible with the log entry below, which advances the clock.
            rows.append(new.to_vec(), self.log.len() + 1, meter)?;
            self.log.push(TableChange::Inserted { table, version });
        }
        Ok(())
    }
}

impl SqlSession<'_> {
    pub(crate) fn scan_temporary(
        &mut self,
        scan: &ScanPlan,
        request: &ScanRequest<'_>,
    ) -> SqlResult<ScanPage> {
        if let Some(operation) = scan.purpose {
            self.authorize_temporary_rows(&scan.table, RowPrivilege::of_write(operation))?;
        }
        if scan.purpose.is_none() || !scan.is_blind_write {
            self.authorize_temporary_rows(&scan.table, RowPrivilege::Select)?;
        }
        // A `DELETE` that reads no column can also remove the rows whose values are lost.
        if !scan.is_blind_write || scan.purpose != Some(RowOperation::Delete) {
            self.temporary.tables[self.temporary.locate(&scan.table)?].require_values()?;
        }
        self.temporary.scan(request, &mut self.meter)
    }
}
