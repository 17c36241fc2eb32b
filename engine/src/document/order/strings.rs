//! The order of the strings in a SQL table's columns: enums sort in declaration order, text
//! sorts linguistically, and intervals and IP addresses by their values.
//!
//! Indexes sort by code point unless a field has `$collate1`. A path with a [`StringOrder`] is not
//! equal to the same path without one, so the planner never mistakes one order for the other.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use aerodb_proto::{Collection, SqlCollation, SqlColumn};
use aerodb_sql::{SqlType, SqlValue, StructuredType, collate_text};

use crate::document::json::FieldPath;

/// How the strings of one field compare. Only identical strings are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum StringOrder {
    Linguistic,
    /// The position of each label. Other strings come first.
    Labels(BTreeMap<String, usize>),
    Interval,
    /// `inet` and `cidr`.
    Network,
    /// Integers that are stored as IDs. They sort by code point, so only sums need this mark.
    IntegerId,
}

/// The columns of a collection that SQL created. Other collections have none.
pub fn list_sql_columns(collection: &Collection) -> &[SqlColumn] {
    collection.sql_table.as_deref().map(|table| table.columns.as_slice()).unwrap_or_default()
}

impl StringOrder {
    /// The order of the column at `path`, unless it is that of code points. Document IDs always
    /// sort by code point.
    pub(crate) fn find(columns: &[SqlColumn], path: &FieldPath) -> Option<Self> {
        let [only] = path.segments() else { return None };
        let is_stored_there = |column: &&SqlColumn| {
            let field = if column.field.is_empty() { &column.name } else { &column.field };
            field == only.name()
        };
        let column = columns.iter().find(is_stored_there)?;
        if only.name() == "id" || column.sql_type.ends_with("[]") {
            return None;
        }
        if !column.enum_labels.is_empty() {
            return Some(Self::Labels(column.enum_labels.iter().cloned().zip(0..).collect()));
        }
        let name = column.sql_type.split('(').next().unwrap_or_default();
        match name {
            "interval" => return Some(Self::Interval),
            "inet" | "cidr" => return Some(Self::Network),
            _ => {}
        }
        let is_linguistic = match column.collation() {
            SqlCollation::OfType => {
                matches!(name, "text" | "character varying" | "varchar" | "citext")
            }
            SqlCollation::Linguistic => true,
            SqlCollation::Bytes => false,
        };
        is_linguistic.then_some(Self::Linguistic)
    }

    pub(crate) fn compare(&self, a: &str, b: &str) -> Ordering {
        match self {
            Self::Linguistic => collate_text(a, b),
            Self::Labels(positions) => (positions.get(a), a).cmp(&(positions.get(b), b)),
            Self::IntegerId => a.cmp(b),
            Self::Interval => compare_as(&SqlType::Interval, a, b),
            Self::Network => compare_as(&SqlType::Structured(StructuredType::Inet), a, b),
        }
    }
}

fn compare_as(sql_type: &SqlType, a: &str, b: &str) -> Ordering {
    let parse = |text: &str| SqlValue::parse(text, sql_type).ok();
    parse(a).cmp(&parse(b)).then_with(|| a.cmp(b))
}
