//! Describes how SQL columns are stored: each row is a JSON document, and each column a field.

use std::sync::Arc;

/// A column as it is stored in documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionColumn {
    /// The field: `id` for a primary key of one column.
    pub name: String,
    /// What its values are in JSON.
    pub kind: ColumnKind,
}

/// The JSON representation of a column's values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnKind {
    /// A string.
    Text,
    /// An integer of up to 64 bits.
    Integer,
    /// The id of a document whose collection has integer ids: a string, such as
    /// `"0000000000000042"`.
    IntegerId,
    /// Any other number. What JSON lacks (`NaN`, `Infinity`) becomes null.
    Number,
    /// A boolean, which PostgreSQL prints as `t` or `f`.
    Boolean,
    /// Any JSON value.
    Json,
    /// A timestamp in RFC 3339 format, with an offset.
    DateTime,
    /// A timestamp without a time zone, such as `2026-01-02T03:04:05`.
    LocalDateTime,
    /// A date, such as `2026-01-02`.
    Date,
    /// Binary data, as a string of `\x` and hexadecimal digits.
    Bytes,
    /// A string in an array whose elements are separated by this character instead of a comma.
    DelimitedText(u8),
    /// An array. Its elements may be null, or arrays.
    Array(Box<ColumnKind>),
    /// A composite value with these fields, which becomes an object.
    Row(Arc<[CollectionColumn]>),
}
