//! `pg_column_size`, which check constraints use to limit the size of a value.
//!
//! AeroDB stores values differently, so this module computes the size that the value has in
//! PostgreSQL's uncompressed binary format. A computed value starts with a 4-byte length. For
//! `text` and `bytea`, the plain bytes follow. A table's column has the header that it would have
//! under `STORAGE EXTERNAL`.

use super::{CallContext, FunctionRegistry};
use crate::base::SqlResult;
use crate::value::{JsonValue, SqlValue};

/// The function that replaces `pg_column_size` if its argument is a table's column.
pub(crate) const STORED_SIZE_FUNCTION: &str = "pg_catalog.stored_column_size";
/// The largest content that is stored with a header of one byte.
const SHORT_BYTES_MAX: usize = 126;
/// The largest content that stays in its row. A TOAST table stores larger ones without a header.
const INLINE_BYTES_MAX: usize = 2_004;

/// The size of a length word, of a container's header, and of each entry of a container.
const WORD_BYTES: usize = 4;

/// The size of the `numeric` whose decimal form is `text`: a length word, a header of 2 or 4 bytes,
/// and 2 bytes for each group of four digits. Groups are aligned at the decimal point, and leading
/// and trailing zero groups are not stored.
fn measure_numeric(text: &str) -> usize {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    // Number the digits from the decimal point: -1 for the ones, 0 for the tenths.
    let digits = whole.bytes().chain(fraction.bytes()).zip(-(whole.len() as i64)..);
    let groups =
        digits.filter(|(digit, _)| *digit > b'0').map(|(_, position)| position.div_euclid(4));
    let (first, last) = (groups.clone().min(), groups.max());
    let count = first.zip(last).map_or(0, |(first, last)| (last - first + 1) as usize);
    // The short header has only 6 bits each for the scale and the magnitude of the exponent.
    let is_short = fraction.len() < 64 && first.is_none_or(|it| it >= -64);
    WORD_BYTES + if is_short { 2 } else { 4 } + 2 * count
}

/// The offset at which `value` ends in a `jsonb`, if it starts at `offset`.
///
/// An array or object has a header word, one entry word for each element, key and value, and then
/// their data. Nulls and booleans fit into their entries. Numbers and containers are word-aligned.
/// `visit` receives each object with its offset.
pub(super) fn lay_out_jsonb(
    offset: usize,
    value: &JsonValue,
    visit: &mut dyn FnMut(&JsonValue, usize),
) -> usize {
    let aligned = offset.next_multiple_of(WORD_BYTES);
    match value {
        JsonValue::Null | JsonValue::Bool(_) => offset,
        JsonValue::String(text) => offset + text.len(),
        JsonValue::Number(number) => aligned + measure_numeric(&number.to_string()),
        JsonValue::Array(items) => {
            items.iter().fold(aligned + WORD_BYTES * (1 + items.len()), |end, it| {
                lay_out_jsonb(end, it, visit)
            })
        }
        JsonValue::Object(members) => {
            visit(value, aligned);
            let keys: usize = members.iter().map(|it| 2 * WORD_BYTES + it.0.len()).sum();
            members
                .iter()
                .map(|it| &it.1)
                .fold(aligned + WORD_BYTES + keys, |end, it| lay_out_jsonb(end, it, visit))
        }
    }
}

/// The size of `value` without its header.
fn measure_content(context: &mut CallContext<'_, '_>, value: &SqlValue) -> SqlResult<usize> {
    crate::value::cast::charge_formatting(value, context.meter())?;
    Ok(match value {
        SqlValue::Json(all @ (JsonValue::Array(_) | JsonValue::Object(_))) => {
            lay_out_jsonb(0, all, &mut |_, _| {})
        }
        // A scalar is an array of one element.
        SqlValue::Json(scalar) => lay_out_jsonb(2 * WORD_BYTES, scalar, &mut |_, _| {}),
        SqlValue::Bytes(bytes) => bytes.len(),
        text => text.str().len(),
    })
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const SIGNATURES: &str =
        "any as jsonb -> int4; unprinted text -> int4; unprinted bytea -> int4";
    r.add("pg_column_size", SIGNATURES, |c, a| {
        Ok(SqlValue::Int((WORD_BYTES + measure_content(c, &a[0])?) as i64))
    });
    r.add(STORED_SIZE_FUNCTION, SIGNATURES, |c, a| {
        let bytes = measure_content(c, &a[0])?;
        let header_bytes = if bytes <= SHORT_BYTES_MAX {
            1
        } else if bytes <= INLINE_BYTES_MAX {
            WORD_BYTES
        } else {
            0
        };
        Ok(SqlValue::Int((header_bytes + bytes) as i64))
    });
}
