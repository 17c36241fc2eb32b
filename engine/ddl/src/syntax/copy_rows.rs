//! The text format of `COPY`: one line for each row, tabs between values, and `\N` for null.

use std::ops::Range;

use memchr::memchr2;

/// Appends the values of a row to `bytes`, and their ranges to `cells`. A null has no range.
pub fn split_copy_row(mut line: &[u8], bytes: &mut Vec<u8>, cells: &mut Vec<Option<Range<usize>>>) {
    loop {
        let start = bytes.len();
        let is_null = line.starts_with(b"\\N") && matches!(line.get(2), None | Some(b'\t'));
        if is_null {
            line = &line[2..];
        }
        let is_last = loop {
            let Some(found) = memchr2(b'\t', b'\\', line) else {
                bytes.extend_from_slice(line);
                break true;
            };
            bytes.extend_from_slice(&line[..found]);
            let is_tab = line[found] == b'\t';
            line = &line[found + 1..];
            if is_tab {
                break false;
            }
            line = unescape(line, bytes);
        };
        cells.push((!is_null).then_some(start..bytes.len()));
        if is_last {
            return;
        }
    }
}

/// Appends the byte that an escape stands for, and returns the rest. `text` starts after the
/// backslash. `E''` has the same escapes.
pub fn unescape<'t>(text: &'t [u8], bytes: &mut Vec<u8>) -> &'t [u8] {
    let Some((&first, rest)) = text.split_first() else {
        bytes.push(b'\\');
        return text;
    };
    let digits = |text: &[u8], radix: u32, most: usize| {
        let is_digit = |byte: &&u8| char::from(**byte).is_digit(radix);
        let count = text.iter().take(most).take_while(is_digit).count();
        let add =
            |sum: u32, byte: &u8| sum * radix + char::from(*byte).to_digit(radix).unwrap_or(0);
        (count, text[..count].iter().fold(0, add))
    };
    let meant = match first {
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 11,
        b'0'..=b'7' => {
            let (count, value) = digits(text, 8, 3);
            bytes.push((value & 0xff) as u8);
            return &text[count..];
        }
        b'x' => {
            let (count, value) = digits(rest, 16, 2);
            bytes.push(if count == 0 { b'x' } else { value as u8 });
            return &rest[count..];
        }
        other => other,
    };
    bytes.push(meant);
    rest
}
