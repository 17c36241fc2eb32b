//! Shortens the plain encoding of `encode.rs` for the values that a field's [`KeyForm`] expects.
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

const EXACT: u8 = 0x01;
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

/// Compacts `out[start..]`, which is one ascending plain value or the beginning of one.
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

fn parse_plain(form: KeyForm, plain: &[u8]) -> Option<i128> {
    if form != KeyForm::Integer {
        return ordinals::parse(form, plain[1..].strip_suffix(STRING_END)?);
    }
    let mut value = Value::Null;
    encode::decode(plain, false, false, &mut value)?;
    if let Value::Int(int) = value { Some(i128::from(int)) } else { None }
}

/// A compact value, without the plain value that may follow.
pub(super) struct CompactHeader {
    form: KeyForm,
    ordinal: i128,
    /// Whether the ordinal is the whole value.
    pub(super) is_exact: bool,
    pub(super) length: usize,
}

impl CompactHeader {
    /// Reads the start of `bytes`, each XORed with `flip`.
    pub(super) fn read(bytes: &[u8], flip: u8) -> Option<Self> {
        let tag = bytes.first()? ^ flip;
        let form = KeyForm::try_from(i32::from(tag & FORM_MASK)).ok()?;
        let (ordinal, length) = ordinals::read(form, &bytes[1..], flip)?;
        let marker = bytes.get(1 + length)? ^ flip;
        let header = Self { form, ordinal, is_exact: marker == EXACT, length: length + 2 };
        (tag == find_tag(form) && matches!(marker, EXACT | ABOVE)).then_some(header)
    }
}

/// [`encode::decode`] for a compact value.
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
