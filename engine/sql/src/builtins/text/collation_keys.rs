//! The internal functions that convert strings to the sort keys of an ICU collation, and back. The
//! binder inserts their calls; see `bind/expr/collations.rs`.

use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::{IcuCollation, SqlValue};

/// Takes a string or an array of strings, and the bytes of an [`IcuCollation`].
pub(crate) const ENCODE_KEY: &str = "aerodb_guards.collation_key";
/// The inverse, for the keys of a deterministic collation.
pub(crate) const DECODE_KEY: &str = "aerodb_guards.collated_text";
/// The bytes of a string whose key costs one work unit.
const ENCODED_BYTES_PER_UNIT: usize = 4;

fn encode_key(
    context: &mut CallContext<'_, '_>,
    value: &SqlValue,
    collation: IcuCollation,
) -> SqlResult<SqlValue> {
    Ok(match value {
        SqlValue::Array(items) => {
            let keys = items.iter().map(|item| encode_key(context, item, collation));
            value.with_items(keys.collect::<SqlResult<_>>()?)
        }
        SqlValue::Text(text) => {
            context.spend(1 + text.len() / ENCODED_BYTES_PER_UNIT)?;
            SqlValue::Bytes(collation.build_key(text).into())
        }
        _ => value.clone(),
    })
}

fn decode_key(key: &SqlValue) -> SqlValue {
    match key {
        SqlValue::Array(items) => key.with_items(items.iter().map(decode_key).collect()),
        SqlValue::Bytes(bytes) => {
            let start = memchr::memchr(0, bytes).map_or(bytes.len(), |zero| zero + 1);
            SqlValue::text(String::from_utf8_lossy(&bytes[start..]).into_owned())
        }
        _ => key.clone(),
    }
}

/// The first overload of each function is for a string, and the second for an array.
pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add(ENCODE_KEY, "text, bytea -> bytea; text[], bytea -> bytea[]", |c, a| {
        let Ok(bytes) = <[u8; 6]>::try_from(a[1].bytes()) else {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "invalid collation");
        };
        encode_key(c, &a[0], IcuCollation::from_bytes(bytes))
    });
    r.add(DECODE_KEY, "bytea -> text; bytea[] -> text[]", |_, a| Ok(decode_key(&a[0])));
}
