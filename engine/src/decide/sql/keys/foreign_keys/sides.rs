//! The two sides of a foreign key: how to read a row's value, and how to find the rows with a
//! value.
//!
//! The referencing and the referenced table each have a [`KeySide`]. A native reference of the
//! document store pairs `Reference` with `DocumentId`. Other SQL keys compare `Columns`.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_sql::{
    FullName, ScalarExpression, ScanCondition, ScanRequest, SqlMeter, SqlResult, SqlType, SqlValue,
    StoredRow, TableField, TextOrder,
};

use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::row_formats::has_same_cells;
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::base::stored::{parse_members, parse_stored};
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::decide::sql::keys::changes::DocumentVersion;
use crate::decide::sql::keys::index_lookups::{LOOKUP_UNITS, READ_BYTES_PER_UNIT};
use crate::decide::write::references::{check_not_restoring, exists};
use crate::document::index::CompiledIndex;
use crate::document::json::MemberNames;
use crate::query::sql;

/// The rows that one page of a lookup asks for.
const PAGE_ROWS_MAX: usize = 256;
/// The most SQL work units for testing a row against the bounds of a partition.
const BOUNDS_UNITS_MAX: u64 = 1 << 20;

/// A row's value of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeyValue {
    Id(String),
    Columns(Vec<SqlValue>),
    /// A reference holds JSON of this type, which cannot be an ID.
    Invalid(&'static str),
}

impl KeyValue {
    /// Whether a column of the key is `NULL`, in which case the row references nothing.
    pub(super) fn has_null(&self) -> bool {
        matches!(self, Self::Columns(values) if values.iter().any(SqlValue::is_null))
    }

    /// Whether `equal` is also written alike, unlike 1.5 and 1.50, or `citext` in another case.
    pub(super) fn has_same_form(&self, equal: &Self) -> bool {
        let (Self::Columns(own), Self::Columns(other)) = (self, equal) else { return true };
        own.iter().map(SqlValue::to_string).eq(other.iter().map(SqlValue::to_string))
    }
}

/// Where the rows of one table hold a key.
pub(super) enum KeySide {
    DocumentId {
        collection: u32,
    },
    /// A field with any number of IDs.
    Reference {
        collection: u32,
        index: Arc<CompiledIndex>,
    },
    Columns {
        table: Arc<MappedTable>,
        columns: Vec<usize>,
        /// The fields that store them.
        members: MemberNames,
        /// The test for the rows that have the key, if only one partition does.
        bounds: Option<Box<ScalarExpression>>,
    },
}

fn is_within(bounds: Option<&ScalarExpression>, row: &[SqlValue]) -> SqlResult<bool> {
    let Some(bounds) = bounds else { return Ok(true) };
    Ok(matches!(bounds.evaluate_row(row, BOUNDS_UNITS_MAX)?, SqlValue::Bool(true)))
}

/// The collation of a column. Both sides of a key have the same one if it is nondeterministic.
fn find_collation(table: &MappedTable, column: usize) -> TextOrder {
    table.table.definition.declared_types.get(column).map(|it| it.collation).unwrap_or_default()
}

/// Whether two values of `columns` are equal under their collations.
fn are_equal<'v>(
    table: &MappedTable,
    columns: &[usize],
    own: impl Iterator<Item = &'v SqlValue>,
    other: &[SqlValue],
) -> bool {
    let mut pairs = columns.iter().zip(own.zip(other));
    pairs.all(|(at, (own, other))| find_collation(table, *at).are_equal(own, other))
}

impl KeySide {
    pub(super) fn of_columns(table: &Arc<MappedTable>, columns: Vec<usize>) -> Self {
        let mut members = MemberNames::default();
        for at in &columns {
            members.add_name(&table.columns[*at].field);
        }
        Self::Columns { table: table.clone(), columns, members, bounds: None }
    }

    /// Limits the key to the rows of `partition`.
    pub(super) fn limit_to_partition(&mut self, partition: &FullName) -> SqlResult<()> {
        if let Self::Columns { table, bounds, .. } = self {
            *bounds = Some(Box::new(ScalarExpression::bind_partition(&table.table, partition)?));
        }
        Ok(())
    }

    pub(super) fn collection(&self) -> u32 {
        match self {
            Self::DocumentId { collection } | Self::Reference { collection, .. } => *collection,
            Self::Columns { table, .. } => table.id(),
        }
    }

    /// The fields that store the key, unless its value depends on others too.
    pub(super) fn members(&self) -> Option<&MemberNames> {
        match self {
            Self::Reference { index, .. } => Some(&index.members),
            Self::Columns { table, members, bounds: None, .. }
                if table.kind == TableKind::Collection =>
            {
                Some(members)
            }
            Self::Columns { .. } | Self::DocumentId { .. } => None,
        }
    }

    /// Whether two versions of a row are certain to have the same key.
    pub(super) fn is_unchanged(&self, a: &DocumentVersion, b: &DocumentVersion) -> bool {
        a.id == b.id
            && (matches!(self, Self::DocumentId { .. })
                || self.members().is_some_and(|it| has_same_cells(&a.record, &b.record, it)))
    }

    fn is_same_value(&self, a: &KeyValue, b: &KeyValue) -> bool {
        match (self, a, b) {
            (Self::Columns { table, columns, .. }, KeyValue::Columns(a), KeyValue::Columns(b)) => {
                are_equal(table, columns, a.iter(), b)
            }
            _ => a == b,
        }
    }

    /// Reads the key values of the row `version`. An array of references can have several.
    pub(super) fn read_values(
        &self,
        version: Option<&DocumentVersion>,
        meter: &mut SqlMeter,
    ) -> Result<BTreeSet<KeyValue>, HostError> {
        let Some(DocumentVersion { id, record }) = version else { return Ok(BTreeSet::new()) };
        let units = 1 + record.body.measure_memory() / READ_BYTES_PER_UNIT;
        match self {
            Self::DocumentId { .. } => Ok(BTreeSet::from([KeyValue::Id(id.clone())])),
            Self::Reference { index, .. } => {
                meter.spend(units)?;
                let found = index.ids(&parse_members(record, &index.members)?);
                let invalid = found.invalid_type.map(|kind| KeyValue::Invalid(kind.name()));
                Ok(found.ids.into_iter().map(KeyValue::Id).chain(invalid).collect())
            }
            Self::Columns { table, columns, members, bounds } => {
                // Parse only the key's fields, except in a built-in table such as `auth.users`,
                // which computes columns from other fields. Only a whole row has array shapes.
                let is_array = |at: &usize| {
                    matches!(table.table.definition.columns[*at].column_type, SqlType::Array(_))
                };
                let fields = if bounds.is_some() || columns.iter().any(is_array) {
                    parse_document(&record.body)?
                } else if table.kind == TableKind::Collection {
                    parse_members(record, members)?
                } else {
                    parse_stored(record)?
                };
                let row = meter
                    .convert(units, |charge| table.read_values_within(Some(id), &fields, charge))?;
                if !is_within(bounds.as_deref(), &row)? {
                    return Ok(BTreeSet::new());
                }
                let values = columns.iter().map(|at| row[*at].clone()).collect();
                Ok(BTreeSet::from([KeyValue::Columns(values)]))
            }
        }
    }
}

impl OverlayHost<'_, '_> {
    /// Passes the IDs of the rows that have `value` to `visit`. The search ends once it has found
    /// `rows_max`.
    pub(super) fn visit_rows(
        &self,
        side: &KeySide,
        value: &KeyValue,
        rows_max: usize,
        meter: &mut SqlMeter,
        mut visit: impl FnMut(String) -> SqlResult<()>,
    ) -> Result<(), HostError> {
        match (side, value) {
            (KeySide::DocumentId { collection }, KeyValue::Id(id)) => {
                meter.spend(LOOKUP_UNITS)?;
                check_not_restoring(self.writer.overlay, *collection)?;
                if exists(self.writer.overlay, *collection, id)? {
                    visit(id.clone())?;
                }
                Ok(())
            }
            (KeySide::Reference { collection, index }, KeyValue::Id(id)) => {
                check_not_restoring(self.writer.overlay, *collection)?;
                let key = index.referrers_key(*collection, id);
                self.visit_indexed_ids((*collection, index), &key, rows_max, meter, visit)
            }
            (KeySide::Columns { table, columns, bounds, .. }, KeyValue::Columns(values)) => self
                .scan_columns(table, columns, values, rows_max, meter, |row| {
                    let has_key = is_within(bounds.as_deref(), &row.values)?;
                    if has_key {
                        visit(row.key.to_string())?;
                    }
                    Ok(has_key)
                }),
            // A value of another form, such as `Invalid`, matches no row.
            _ => Ok(()),
        }
    }

    /// The ID of a row that has `value`.
    pub(super) fn find_key_holder(
        &self,
        side: &KeySide,
        value: &KeyValue,
        meter: &mut SqlMeter,
    ) -> Result<Option<String>, HostError> {
        let mut found = None;
        self.visit_rows(side, value, 1, meter, |id| {
            found = Some(id);
            Ok(())
        })?;
        Ok(found)
    }

    pub(super) fn has_row(
        &self,
        side: &KeySide,
        value: &KeyValue,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        Ok(self.find_key_holder(side, value, meter)?.is_some())
    }

    /// The document `id`, if it still has `value`.
    pub(super) fn read_matching(
        &self,
        side: &KeySide,
        value: &KeyValue,
        id: &str,
        meter: &mut SqlMeter,
    ) -> Result<Option<DocumentVersion>, HostError> {
        let record = self.writer.overlay.document(side.collection(), id)?;
        let version = record.map(|record| DocumentVersion::new(id, record));
        let values = side.read_values(version.as_ref(), meter)?;
        Ok(if values.iter().any(|it| side.is_same_value(it, value)) { version } else { None })
    }

    /// Visits the rows whose `columns` equal `values`, bypassing row-level security. `visit`
    /// returns whether a row counts toward `rows_max`.
    fn scan_columns(
        &self,
        table: &MappedTable,
        columns: &[usize],
        values: &[SqlValue],
        rows_max: usize,
        meter: &mut SqlMeter,
        mut visit: impl FnMut(&StoredRow) -> SqlResult<bool>,
    ) -> Result<(), HostError> {
        let fields: Vec<_> = columns.iter().copied().map(TableField::Column).collect();
        let mut conditions = Vec::new();
        for ((at, field), value) in columns.iter().zip(&fields).zip(values) {
            // A scan compares the stored strings.
            if !find_collation(table, *at).is_nondeterministic() {
                conditions.push(ScanCondition::equal(field, value.clone()));
            }
        }
        let is_exact = conditions.len() == columns.len();
        let page_rows = if is_exact { rows_max } else { usize::MAX };
        let has_values = |row: &&StoredRow| {
            are_equal(table, columns, columns.iter().map(|at| &row.values[*at]), values)
        };
        let mut count = 0;
        let mut cursor = None;
        loop {
            let request = ScanRequest {
                limit: Some(page_rows).filter(|it| *it <= PAGE_ROWS_MAX),
                rows_wanted: page_rows.min(PAGE_ROWS_MAX),
                cursor,
                ..ScanRequest::new(&table.table, &conditions)
            };
            let page =
                sql::scan_page(&self.source(), table, &request, &DocumentAccess::Open, meter)?;
            for row in page.rows.iter().filter(has_values) {
                count += usize::from(visit(row)?);
            }
            if page.next.is_none() || count >= rows_max {
                return Ok(());
            }
            cursor = page.next;
        }
    }
}
