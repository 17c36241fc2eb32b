//! Writes JSON strings in their stored form, in which only quotes, backslashes and control
//! characters are escaped.

#[inline]
fn is_escaped(byte: u8) -> bool {
    byte < 0x20 || byte == b'"' || byte == b'\\'
}

#[inline]
pub(crate) fn needs_escapes(text: &[u8]) -> bool {
    // Nearly all strings need no escapes. Without an early exit, this check is vectorized.
    text.iter().fold(false, |any, byte| any | is_escaped(*byte))
}

/// Returns the character after the backslash in a short escape such as `\n`, or `None` if `byte`
/// needs the long form `\u00XX`.
fn find_short_escape(byte: u8) -> Option<u8> {
    match byte {
        b'"' | b'\\' => Some(byte),
        b'\n' => Some(b'n'),
        b'\r' => Some(b'r'),
        b'\t' => Some(b't'),
        0x08 => Some(b'b'),
        0x0c => Some(b'f'),
        _ => None,
    }
}

/// Appends `text` as a JSON string.
#[inline]
pub(crate) fn write_string(text: &str, out: &mut Vec<u8>) {
    write_utf8(text.as_bytes(), out);
}

/// Like [`write_string`], for stored bytes. The runs between escapes are copied in bulk.
pub(crate) fn write_utf8(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    if !needs_escapes(text) {
        out.extend_from_slice(text);
        out.push(b'"');
        return;
    }
    let mut copied = 0;
    for (position, &byte) in text.iter().enumerate() {
        if !is_escaped(byte) {
            continue;
        }
        out.extend_from_slice(&text[copied..position]);
        copied = position + 1;
        if let Some(escape) = find_short_escape(byte) {
            out.extend_from_slice(&[b'\\', escape]);
        } else {
            out.extend_from_slice(b"\\u00");
            out.extend([byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
        }
    }
    out.extend_from_slice(&text[copied..]);
    out.push(b'"');
}

/// The number of bytes that [`write_utf8`] appends.
pub(crate) fn measure_string(text: &[u8]) -> usize {
    let mut bytes = text.len() + 2;
    if needs_escapes(text) {
        for byte in text.iter().filter(|byte| is_escaped(**byte)) {
            bytes += if find_short_escape(*byte).is_some() { 1 } else { 5 };
        }
    }
    bytes
}
