//! Converts the cells of packed rows to the values that parsing their JSON would give.

use super::{Value, stored};
use crate::storage::state::row_cell::{FormattedCell, RowCell};

/// Converts `cell` and stores the result in `target`, reusing its buffer for a string. Like
/// [`super::parse_row`], it keeps the exact spelling of values that are stored verbatim. Returns
/// `None` if the cell is invalid.
pub(crate) fn convert_cell(cell: RowCell<'_>, target: &mut Value) -> Option<()> {
    match cell {
        RowCell::Null => *target = Value::Null,
        RowCell::Bool(value) => *target = Value::Bool(value),
        RowCell::Int(number) => *target = Value::Int(number),
        RowCell::Uuid(uuid) => set_utf8(FormattedCell::from_uuid(uuid).as_bytes(), target)?,
        RowCell::Date(days) => set_utf8(FormattedCell::from_date(days).as_bytes(), target)?,
        RowCell::Timestamp(at) => set_utf8(FormattedCell::from_timestamp(at).as_bytes(), target)?,
        RowCell::TimestampTz(at) => set_utf8(FormattedCell::from_utc(at).as_bytes(), target)?,
        RowCell::Text(text) => set_utf8(text, target)?,
        RowCell::Json(json) => stored::parse_into(json, target)?,
        RowCell::Bytes(bytes) => *target = Value::String(format!("\\x{}", hex::encode(bytes))),
    }
    Some(())
}

fn set_utf8(text: &[u8], target: &mut Value) -> Option<()> {
    target.set_string(std::str::from_utf8(text).ok()?);
    Some(())
}
