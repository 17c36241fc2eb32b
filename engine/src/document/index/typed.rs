//! Computes a row's index entry directly from typed values, without building its JSON. This is a
//! fast path: the result equals the entry that the row's JSON would give.
//!
//! An entry's *role* says whether the original values can be decoded from its key
//! (`storage/state/entry_role.rs`). Integers, UUIDs and timestamps can be stored *natively*, as an
//! order-preserving integer called the *ordinal* (`compact.rs`).

use aerodb_proto::KeyForm;

use super::{
    CompiledIndex, EntryRole, INDEX_FIELDS_MAX, IndexedField, SHORT_ENTRY_BYTES_MAX, compact,
    encode,
};
use crate::document::ids::format_integer_id;
use crate::document::json::{Value, convert_cell};
use crate::document::sql_values::STORED_NEGATIVE_INFINITY;
use crate::storage::state::body::PackedView;
use crate::storage::state::ordinals;
use crate::storage::state::row_cell::RowCell;

/// An upper bound on how much shorter the compact encoding of one value is than the plain one.
const SAVED_BYTES_MAX: usize = 32;
/// The maximum size of an entry on this path. The size limits of entries apply to their plain
/// encoding, which fits at every feature level if the compact one has at most this size.
const TYPED_ENTRY_BYTES_MAX: usize = SHORT_ENTRY_BYTES_MAX - INDEX_FIELDS_MAX * SAVED_BYTES_MAX;

/// The value of an indexed column. Timestamps are in microseconds since 1970.
pub(crate) enum TypedKey<'v> {
    Text(&'v str),
    Uuid([u8; 16]),
    /// An integer that is stored as a document ID.
    IntegerId(i64),
    Timestamp(i64),
    TimestampTz(i64),
    /// Any value, as a document stores it.
    Stored(Value),
}

/// Reads `field` from a packed row. Returns `None` if it is absent, an array or an object.
fn read_key<'r>(body: &PackedView<'r>, field: &str) -> Option<TypedKey<'r>> {
    let cell = match body.row.find(field) {
        Some(cell) => cell,
        None if field == "id" => RowCell::Text(body.id),
        None => return None,
    };
    Some(match cell {
        RowCell::Text(text) => TypedKey::Text(str::from_utf8(text).ok()?),
        RowCell::Uuid(uuid) => TypedKey::Uuid(uuid),
        RowCell::Timestamp(micros) => TypedKey::Timestamp(micros),
        RowCell::TimestampTz(micros) => TypedKey::TimestampTz(micros),
        RowCell::Json([b'[' | b'{', ..]) => return None,
        other => {
            let mut value = Value::Null;
            convert_cell(other, &mut value)?;
            TypedKey::Stored(value)
        }
    })
}

impl CompiledIndex {
    /// Like [`Self::encode_typed_entry`], for a packed row.
    pub(crate) fn encode_packed_entry(
        &self,
        body: &PackedView<'_>,
        out: &mut Vec<u8>,
    ) -> Option<EntryRole> {
        self.encode_typed_entry(|field| read_key(body, field), out)
    }

    /// Appends the key values of a row's single index entry to `out`, and returns the entry's role.
    /// `read` returns the value of a top-level field. If the row or the index is too complex for
    /// this fast path, it returns `None` and leaves `out` unchanged. The caller must then use
    /// [`Self::entries`].
    pub(crate) fn encode_typed_entry<'v>(
        &self,
        mut read: impl FnMut(&str) -> Option<TypedKey<'v>>,
        out: &mut Vec<u8>,
    ) -> Option<EntryRole> {
        if self.filter.is_some() || self.search.is_some() || self.definition.ttl_seconds.is_some() {
            return None;
        }
        let start = out.len();
        let role =
            self.fields.iter().enumerate().try_fold(EntryRole::WHOLE, |role, (at, field)| {
                match field.path.segments() {
                    [only] if !field.is_sql_path() => {
                        field.encode_typed(read(only.name())?, role, at, out)
                    }
                    _ => None,
                }
            });
        if role.is_none() || out.len() - start > TYPED_ENTRY_BYTES_MAX {
            out.truncate(start);
            return None;
        }
        // An index that does not provide its values to queries gives every entry the same role.
        if self.holds_values { role } else { Some(EntryRole::WHOLE) }
    }
}

impl IndexedField {
    /// Appends `key` as field number `at` of an entry with `role`, and returns the new role.
    fn encode_typed(
        &self,
        key: TypedKey<'_>,
        role: EntryRole,
        at: usize,
        out: &mut Vec<u8>,
    ) -> Option<EntryRole> {
        let start = out.len();
        if let Some(ordinal) = self.find_ordinal(&key) {
            compact::append_native(self.form, ordinal, out);
            self.invert(&mut out[start..]);
            // The key decodes to the normalized string. That differs from the stored one if the
            // value has digits beyond milliseconds, or if its third fractional digit is a zero.
            let decodes_differently = matches!(key, TypedKey::TimestampTz(micros)
                if micros % 1_000 != 0 || micros % 10_000 == 0);
            return Some(if decodes_differently { role.inexact() } else { role });
        }
        let value = match key {
            // Only the general path marks an entry as unsortable in every kind of index.
            TypedKey::Text(text) if self.path.is_number() && text == STORED_NEGATIVE_INFINITY => {
                return None;
            }
            TypedKey::Stored(value) if self.path.is_negative_infinity(&value) => return None,
            TypedKey::Text(text) if self.functions.is_empty() && !self.path.is_date_time() => {
                encode::encode_bytes(text.as_bytes(), out);
                compact::rewrite(self.form, out, start);
                self.invert(&mut out[start..]);
                return Some(role);
            }
            TypedKey::Text(text) => Value::from(text),
            TypedKey::Uuid(uuid) => Value::String(aerodb_sql::SqlValue::Uuid(uuid).to_string()),
            TypedKey::IntegerId(number) => Value::String(format_integer_id(number)),
            TypedKey::Timestamp(_)
            | TypedKey::TimestampTz(_)
            | TypedKey::Stored(
                Value::Array(_) | Value::Object(_) | Value::Verbatim(_) | Value::Decimal(_),
            ) => return None,
            TypedKey::Stored(value) => value,
        };
        self.encode(&value, out);
        Some(self.extend_role(role, at, &value))
    }

    /// The ordinal of `key`, if this field stores it natively.
    fn find_ordinal(&self, key: &TypedKey<'_>) -> Option<i128> {
        let ordinal = match (self.form, key) {
            (KeyForm::Uuid, TypedKey::Uuid(uuid)) => ordinals::from_uuid(*uuid),
            (KeyForm::Integer, TypedKey::Stored(Value::Int(number)))
            | (KeyForm::IntegerId, TypedKey::IntegerId(number))
            | (KeyForm::Timestamp, TypedKey::Timestamp(number))
            | (KeyForm::TimestampTz, TypedKey::TimestampTz(number)) => i128::from(*number),
            _ => return None,
        };
        // A function would change the value. Only date-time fields normalize their strings, so
        // they need the `TimestampTz` form, and other fields cannot use it.
        let is_native = self.functions.is_empty()
            && self.path.is_date_time() == (self.form == KeyForm::TimestampTz)
            && ordinals::is_valid(self.form, ordinal);
        is_native.then_some(ordinal)
    }
}
