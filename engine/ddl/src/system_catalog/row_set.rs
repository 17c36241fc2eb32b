//! The rows of a system relation, and how they are built from Rust values.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aerodb_sql::{SqlType, SqlValue};

use super::declarations::{Oid, SystemRelation};
use super::printing::TextReference;

/// Copying this many bytes of SQL source costs one work unit.
const COPIED_BYTES_PER_UNIT: usize = 32;

/// The value of a column, or the result of a function.
#[derive(Default)]
pub(super) struct CatalogCell {
    pub(super) value: SqlValue,
}

macro_rules! convert_to_cell {
    ($($source:ty => $convert:expr,)*) => {$(
        impl From<$source> for CatalogCell {
            fn from(source: $source) -> Self {
                let convert: fn($source) -> SqlValue = $convert;
                Self { value: convert(source) }
            }
        }
    )*};
}

convert_to_cell! {
    SqlValue => |value| value,
    bool => SqlValue::Bool,
    Oid => SqlValue::oid,
    i64 => SqlValue::Int,
    i32 => |number| SqlValue::Int(number.into()),
    usize => |count| SqlValue::Int(count as i64),
    TextReference => |reference| SqlValue::text(reference.to_string()),
    String => SqlValue::text,
    &String => |text| SqlValue::text(text.as_str()),
    &str => |text| SqlValue::Text(text.into()),
}

impl<T: Into<CatalogCell>> From<Option<T>> for CatalogCell {
    fn from(value: Option<T>) -> Self {
        value.map(Into::into).unwrap_or_default()
    }
}

/// An empty list is null, as in most of PostgreSQL's catalog.
impl<T: Into<CatalogCell>> From<Vec<T>> for CatalogCell {
    fn from(items: Vec<T>) -> Self {
        if items.is_empty() {
            return Self::default();
        }
        SqlValue::array(items.into_iter().map(to_value).collect()).into()
    }
}

fn to_value(item: impl Into<CatalogCell>) -> SqlValue {
    let cell: CatalogCell = item.into();
    cell.value
}

/// An `int2vector` or an `oidvector`.
pub(super) fn build_vector<T: Into<CatalogCell>>(items: impl IntoIterator<Item = T>) -> SqlValue {
    SqlValue::catalog_vector(items.into_iter().map(to_value).collect())
}

/// The object on which a client needs a privilege to see a row of `information_schema`.
#[derive(Clone, Copy)]
pub(crate) enum RowSubject {
    Unrestricted,
    OwnerOnly,
    /// An object that the role must own.
    Owned(Oid),
    /// The role to which the row grants a privilege.
    Grantee(Oid),
    Relation(Oid),
    Column {
        relation: Oid,
        number: i32,
    },
    Routine(Oid),
    Schema(Oid),
}

pub(super) struct CatalogRow {
    pub(super) values: Vec<SqlValue>,
    pub(super) subject: RowSubject,
}

/// The cached rows of one system relation: either all rows, or those about one table.
pub(super) struct RowSet {
    relation: &'static SystemRelation,
    pub(super) rows: Vec<CatalogRow>,
    /// The OID of the one relation that the rows describe, or 0 if the set has all rows.
    pub(super) described: Oid,
    /// The work of building the rows.
    pub(super) build_units: usize,
    /// The subject that `add_defaults` gives to each new row, which decides who can see that row.
    pub(super) subject: RowSubject,
    /// For each column, the positions of the rows with each value.
    indexes: Vec<OnceLock<BTreeMap<SqlValue, Vec<usize>>>>,
}

impl RowSet {
    pub(super) fn new(relation: &'static SystemRelation) -> Self {
        let indexes = relation.columns.iter().map(|_| OnceLock::new()).collect();
        Self {
            relation,
            described: 0,
            build_units: 0,
            rows: Vec::new(),
            subject: RowSubject::Unrestricted,
            indexes,
        }
    }

    /// Adds a row that has the default of each column.
    pub(super) fn add_defaults(&mut self) {
        let values = self.relation.columns.iter().map(|column| column.default.clone()).collect();
        self.rows.push(CatalogRow { values, subject: self.subject });
    }

    /// Sets a column of the last row. A boolean in a `text` column becomes `YES` or `NO`.
    pub(crate) fn set(&mut self, name: &str, cell: CatalogCell) {
        let columns = &self.relation.columns;
        let position = columns.iter().position(|it| it.name == name).expect("a declared column");
        self.build_units += match &cell.value {
            SqlValue::Text(text) if columns[position].is_source => {
                1 + text.len() / COPIED_BYTES_PER_UNIT
            }
            _ => 1,
        };
        let row = self.rows.last_mut().expect("a row");
        row.values[position] = match (cell.value, &columns[position].column_type) {
            (SqlValue::Bool(is_yes), SqlType::Text) => {
                SqlValue::text(if is_yes { "YES" } else { "NO" })
            }
            (SqlValue::Int(number), SqlType::Text) => SqlValue::text(number.to_string()),
            (value, _) => value,
        };
    }

    /// The positions of the rows that have `value` in a column.
    pub(super) fn look_up(&self, column: usize, value: &SqlValue) -> &[usize] {
        let index = self.indexes[column].get_or_init(|| {
            let mut index: BTreeMap<SqlValue, Vec<usize>> = BTreeMap::new();
            for (position, row) in self.rows.iter().enumerate() {
                index.entry(row.values[column].clone()).or_default().push(position);
            }
            index
        });
        index.get(value).map(Vec::as_slice).unwrap_or_default()
    }
}
