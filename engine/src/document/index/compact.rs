//! The compact encoding of index keys, which shortens the plain encoding of `encode.rs`.
//!
//! Each indexed field has a [`KeyForm`], which names the kind of value that it expects, such as a
//! UUID. A value of that kind is *native*, and is stored as its *ordinal*, a number that sorts as
//! the value does (`storage/state/ordinals.rs`). There are three layouts:
//!
//! ```text
//! tag ordinal 01         a value that the form stores natively
//! tag ordinal 02 plain   another of that JSON type, after the greatest native value below it
//! plain                  a value below all native ones, or of another JSON type
//! ```
//!
//! The tag is that of the JSON type plus the number of the form. The mapping preserves the order of
//! all values and bounds, so an unsuitable form costs space but never changes a result.

use aerodb_proto::KeyForm;

use super::encode::{self, NUMBER, STRING, STRING_END};
use crate::document::json::Value;
use crate::storage::state::ordinals;

/// Follows an ordinal that is the whole value.
const EXACT: u8 = 0x01;
/// Follows the ordinal of the greatest native value below the actual one. The plain encoding of the
/// actual value comes next.
const ABOVE: u8 = 0x02;
/// The bits of a tag that hold the form.
pub(super) const FORM_MASK: u8 = 0x0f;

/// The tag of the compact values of `form`.
pub(super) fn find_tag(form: KeyForm) -> u8 {
    let json_type = if form == KeyForm::Integer { NUMBER } else { STRING };
    json_type + form as u8
}

/// Whether `form` applies to the JSON type of a plain encoding.
pub(super) fn applies_to(form: KeyForm, plain: &[u8]) -> bool {
    form != KeyForm::Plain && plain.first() == Some(&(find_tag(form) & !FORM_MASK))
}

/// Appends the native value that has this ordinal.
pub(super) fn append_native(form: KeyForm, ordinal: i128, out: &mut Vec<u8>) {
    out.push(find_tag(form));
    ordinals::append(form, ordinal, out);
    out.push(EXACT);
}

/// Replaces the plain encoding in `out[start..]` with the compact one. It must be one value in
/// ascending order, or a prefix of one.
pub(super) fn rewrite(form: KeyForm, out: &mut Vec<u8>, start: usize) {
    let plain = &out[start..];
    if !applies_to(form, plain) {
        return;
    }
    if let Some(ordinal) = parse_plain(form, plain) {
        out.truncate(start);
        append_native(form, ordinal, out);
        return;
    }
    // The value is not native, so find the greatest native value below it. If there is none, it
    // keeps its plain encoding.
    let mut candidate = Vec::new();
    let floor = ordinals::find_floor(form, |ordinal| {
        candidate.clear();
        if form == KeyForm::Integer {
            encode::encode(&Value::Int(ordinal as i64), &mut candidate);
        } else {
            encode::encode_bytes(&ordinals::render(form, ordinal), &mut candidate);
        }
        candidate.as_slice() < plain
    });
    if let Some(ordinal) = floor {
        let plain = out.split_off(start);
        out.push(find_tag(form));
        ordinals::append(form, ordinal, out);
        out.push(ABOVE);
        out.extend(plain);
    }
}

/// Returns the ordinal of a plainly encoded value, or `None` if the value is not native.
fn parse_plain(form: KeyForm, plain: &[u8]) -> Option<i128> {
    if form != KeyForm::Integer {
        return ordinals::parse(form, plain[1..].strip_suffix(STRING_END)?);
    }
    let mut value = Value::Null;
    encode::decode(plain, false, false, &mut value)?;
    if let Value::Int(int) = value { Some(i128::from(int)) } else { None }
}

/// The tag, ordinal and marker byte at the start of a compact value.
pub(super) struct CompactHeader {
    form: KeyForm,
    ordinal: i128,
    /// Whether the ordinal is the whole value.
    pub(super) is_exact: bool,
    pub(super) length: usize,
}

impl CompactHeader {
    /// Reads the header at the start of `bytes`. Each byte is XORed with `flip`, which is 0xff for
    /// a descending field and otherwise 0.
    pub(super) fn read(bytes: &[u8], flip: u8) -> Option<Self> {
        let tag = bytes.first()? ^ flip;
        let form = KeyForm::try_from(i32::from(tag & FORM_MASK)).ok()?;
        let (ordinal, length) = ordinals::read(form, &bytes[1..], flip)?;
        let marker = bytes.get(1 + length)? ^ flip;
        let header = Self { form, ordinal, is_exact: marker == EXACT, length: length + 2 };
        (tag == find_tag(form) && matches!(marker, EXACT | ABOVE)).then_some(header)
    }
}

/// Like [`encode::decode`], for a compact value. Returns the number of bytes that it has read.
pub(super) fn decode(
    bytes: &[u8],
    flip: u8,
    whole_float: bool,
    value: &mut Value,
) -> Option<usize> {
    let CompactHeader { form, ordinal, is_exact, length } = CompactHeader::read(bytes, flip)?;
    if !is_exact {
        return Some(length + encode::decode(&bytes[length..], flip != 0, whole_float, value)?);
    }
    if form == KeyForm::Integer {
        *value =
            if whole_float { Value::Float(ordinal as f64) } else { Value::Int(ordinal as i64) };
        return Some(length);
    }
    let rendered = ordinals::render(form, ordinal);
    let text = std::str::from_utf8(&rendered).ok()?;
    match value {
        Value::String(previous) => text.clone_into(previous),
        _ => *value = Value::from(text),
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::filter::FieldTest;
    use crate::document::ids::format_integer_id;
    use crate::document::index::bounds::{KeyInterval, translate_test};
    use crate::document::json::tests::value;
    use crate::storage::state::entry_id::{append_id, decode_id};
    use crate::storage::state::keys;

    const FORMS: [KeyForm; 5] = [
        KeyForm::Uuid,
        KeyForm::IntegerId,
        KeyForm::Timestamp,
        KeyForm::TimestampTz,
        KeyForm::Integer,
    ];

    /// Native strings of every form and their neighbors, sorted.
    fn list_strings() -> Vec<String> {
        let samples = "00000000-0000-0000-0000-000000000000 0190c3a2-00ff-7000-8000-0000000000ff
            0190C3A2-00FF-7000-8000-0000000000FF ffffffff-ffff-ffff-ffff-ffffffffffff
            1969-12-31T23:59:59.999Z999 2026-01-02T03:04:05.670Z 2026-02-30T00:00:00.000Z
            2026-01-02T03:04:00 2026-01-02T03:04:00.5 infinity -";
        let ids = [-1, 0, 255, 256, i64::MAX].map(format_integer_id);
        let mut strings = Vec::new();
        for text in samples.split_whitespace().map(str::to_owned).chain(ids) {
            strings.extend([text[..text.len() - 1].to_owned(), format!("{text}0"), text]);
        }
        strings.sort();
        strings.dedup();
        strings
    }

    fn list_values() -> Vec<Value> {
        let others = r#"null true -1e300 -9223372036854775808 -257 -256 -1 -0.5 0 1.0 1.5 255 256
            9007199254740993 9223372036854775807 18446744073709551615 "1\u0000" [] {}"#;
        let strings = list_strings().into_iter().map(Value::String);
        others.split_whitespace().map(value).chain(strings).collect()
    }

    fn build_key(form: KeyForm, value: &Value, flip: u8) -> Vec<u8> {
        let mut key = Vec::new();
        encode::encode(value, &mut key);
        rewrite(form, &mut key, 0);
        key.iter().map(|byte| byte ^ flip).collect()
    }

    #[test]
    fn every_form_sorts_and_decodes_every_value() {
        let mut values = list_values();
        values.sort_by(Value::compare);
        for form in FORMS {
            let ascending: Vec<_> = values.iter().map(|it| build_key(form, it, 0)).collect();
            assert!(ascending.windows(2).all(|pair| pair[0] < pair[1]), "{form:?}");
            for (expected, flip) in values.iter().flat_map(|it| [(it, 0), (it, u8::MAX)]) {
                let mut key = build_key(form, expected, flip);
                let length = Some(key.len());
                key.extend(b"id");
                let is_float = matches!(expected, Value::Float(_));
                let mut found = Value::Null;
                assert_eq!(encode::length(&key, flip != 0), length);
                assert_eq!(encode::decode(&key, flip != 0, is_float, &mut found), length);
                assert_eq!(found, *expected, "{form:?}");
            }
        }
    }

    #[test]
    fn compact_bounds_select_the_same_values_as_plain_ones() {
        let values = list_values();
        let mut tests: Vec<_> = list_strings().into_iter().map(FieldTest::StartsWith).collect();
        for compare in [FieldTest::Eq, FieldTest::Gt, FieldTest::Gte, FieldTest::Lt, FieldTest::Lte]
        {
            tests.extend(values.iter().cloned().map(compare));
        }
        let intervals: Vec<_> = tests.iter().filter_map(translate_test).flatten().collect();
        let select = |form: KeyForm, flip: u8| -> Vec<Vec<bool>> {
            let build_entry = |it: &Value| [build_key(form, it, flip), b"id".to_vec()].concat();
            let entries: Vec<_> = values.iter().map(build_entry).collect();
            let test_entries = |mut interval: KeyInterval| -> Vec<bool> {
                interval.compact(form);
                let interval = if flip == 0 { interval } else { interval.inverted() };
                let (from, to) = interval.keys(&[]);
                entries.iter().map(|entry| from <= *entry && *entry < to).collect()
            };
            intervals.iter().cloned().map(test_entries).collect()
        };
        let expected = select(KeyForm::Plain, 0);
        for form in FORMS {
            assert!(select(form, 0) == expected, "{form:?}");
            assert!(select(form, u8::MAX) == expected, "{form:?}, descending");
        }
    }

    #[test]
    fn ids_and_their_history_keep_their_order() {
        for form in [KeyForm::Plain, KeyForm::Uuid, KeyForm::IntegerId] {
            let mut stored = Vec::new();
            for id in list_strings() {
                let mut key = Vec::new();
                append_id(form, id.as_bytes(), &mut key);
                assert_eq!(decode_id(&key).unwrap(), id);
                let history = keys::index_history_key(&key, u64::MAX);
                stored.extend([key, history]);
            }
            stored.push(vec![u8::MAX]);
            assert!(stored.windows(2).all(|pair| pair[0] < pair[1]), "{form:?}");
        }
    }
}
