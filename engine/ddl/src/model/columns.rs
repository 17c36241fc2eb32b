//! The document fields that store columns.

use std::sync::Arc;

/// A column as documents have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionColumn {
    /// The field: `id` for a primary key of one column.
    pub name: String,
    /// What its values are in JSON.
    pub kind: ColumnKind,
}

/// The values of a column in JSON, and how PostgreSQL's text becomes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnKind {
    /// A text, as it is.
    Text,
    /// An integer of up to 64 bits.
    Integer,
    /// The id of a document whose collection has integer ids: a string, such as
    /// `"0000000000000042"`.
    IntegerId,
    /// Any other number. What JSON lacks (`NaN`, `Infinity`) becomes null.
    Number,
    /// `t` or `f`.
    Boolean,
    /// JSON, as it is.
    Json,
    /// A moment: RFC 3339 with an offset.
    DateTime,
    /// A date and time of no time zone, such as `2026-01-02T03:04:05`.
    LocalDateTime,
    /// A date, such as `2026-01-02`.
    Date,
    /// Bytes, as PostgreSQL and PostgREST write them: a text of `\x` and hexadecimal digits.
    Bytes,
    /// A string in an array whose elements are separated by this character instead of a comma.
    DelimitedText(u8),
    /// An array. Its elements may be null, or arrays.
    Array(Box<ColumnKind>),
    /// A composite value with these fields, which becomes an object.
    Row(Arc<[CollectionColumn]>),
}
