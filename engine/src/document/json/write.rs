//! Writing a value as canonical, compact JSON: what is stored, and what [`parse`](super::parse)
//! reads back as the same value.

use std::fmt;
use std::io::Write;

use super::Value;
use crate::base::json_string::write_string;

/// The capacity that is reserved for each member of an object, and at most for all of them.
const RESERVED_MEMBER_BYTES: usize = 32;
const RESERVED_BYTES_MAX: usize = 1_024;

impl Value {
    /// Appends this value to `out` as compact JSON. Keys keep their order, and escaping is minimal.
    /// A float gets the shortest form that round-trips, always with a fraction or an exponent.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Value::Null => out.extend_from_slice(b"null"),
            Value::Bool(true) => out.extend_from_slice(b"true"),
            Value::Bool(false) => out.extend_from_slice(b"false"),
            Value::Int(int) => append(out, format_args!("{int}")),
            Value::UInt(int) => {
                debug_assert!(i64::try_from(*int).is_err(), "what fits an i64 is an Int");
                append(out, format_args!("{int}"));
            }
            Value::Float(float) => {
                assert!(
                    float.is_finite(),
                    "JSON cannot represent {float}: a computed float must be checked for finiteness"
                );
                append(out, format_args!("{float:?}"));
            }
            Value::Decimal(decimal) => decimal.write(out),
            Value::Verbatim(json) => out.extend_from_slice(json.as_str().as_bytes()),
            Value::String(text) => write_string(text, out),
            Value::Array(items) => write_array(items, out),
            Value::Object(entries) => write_object(entries, out),
        }
    }

    /// This value as compact JSON; see [`Value::write`].
    pub fn to_bytes(&self) -> Vec<u8> {
        let member_count = self.as_object().unwrap_or_default().len();
        let capacity = (member_count * RESERVED_MEMBER_BYTES).min(RESERVED_BYTES_MAX);
        let mut out = Vec::with_capacity(capacity);
        self.write(&mut out);
        out
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.to_bytes()))
    }
}

fn append(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to memory does not fail");
}

fn write_array(items: &[Value], out: &mut Vec<u8>) {
    out.push(b'[');
    for (position, item) in items.iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        item.write(out);
    }
    out.push(b']');
}

fn write_object(entries: &[(String, Value)], out: &mut Vec<u8>) {
    out.push(b'{');
    for (position, (key, value)) in entries.iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        write_string(key, out);
        out.push(b':');
        value.write(out);
    }
    out.push(b'}');
}
