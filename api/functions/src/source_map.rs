//! Maps the positions in a bundle's stack traces to its original files, using the inline source map
//! that `aerodb function deploy` adds.

use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

/// The start of the line that contains the map.
const COMMENT: &str = "\n//# sourceMappingURL=data:application/json;base64,";
/// Larger maps are ignored, because each invocation that prints a stack trace parses its map.
const ENCODED_BYTES_MAX: usize = 4 << 20;
/// Maps with more segments or files are ignored. A parsed map does not count toward the
/// invocation's memory limit, and a segment of two bytes takes 48 in memory.
const SEGMENTS_MAX: usize = 1 << 18;
const SOURCES_MAX: usize = 10_000;
/// The numbers in a segment, as the source map format defines them.
const SEGMENT_FIELDS_MAX: usize = 5;
/// Frames in files with longer names are not mapped, which bounds the growth of a line.
const FILE_NAME_BYTES_MAX: usize = 255;

/// Rewrites the stack frames that one invocation prints.
#[derive(Default)]
pub(super) struct FrameMapper {
    /// The deployed code of a JavaScript function.
    code: Option<Arc<str>>,
    /// How a position in the code starts, such as `hello.js:`.
    prefix: String,
    /// Parsed when the first frame is printed.
    map: OnceLock<Option<SourceMap>>,
}

impl FrameMapper {
    pub(super) fn new(function: &str, code: Option<Arc<str>>) -> Self {
        Self { code, prefix: format!("{function}.js:"), map: OnceLock::new() }
    }

    /// Replaces each `NAME.js:LINE:COLUMN` in `text` that has an original position.
    pub(super) fn map_frames(&self, text: String) -> String {
        let Some(code) = self.code.as_ref().filter(|_| text.contains(&self.prefix)) else {
            return text;
        };
        let Some(map) = self.map.get_or_init(|| SourceMap::parse(code)) else { return text };
        let mut parts = text.split(&self.prefix);
        let mut mapped = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            // Otherwise the prefix is only the end of another file's name.
            let is_whole_name = !mapped.ends_with(|it: char| it.is_alphanumeric() || it == '/');
            let original = split_position(part)
                .filter(|_| is_whole_name)
                .and_then(|(line, column, rest)| Some((map.find_original(line, column)?, rest)));
            match original {
                Some((position, rest)) => mapped.extend([position.as_str(), rest]),
                None => mapped.extend([self.prefix.as_str(), part]),
            }
        }
        mapped
    }
}

/// Splits `LINE:COLUMN` off the start of `text`.
fn split_position(text: &str) -> Option<(i64, i64, &str)> {
    let (line, rest) = text.split_once(':')?;
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    let (column, rest) = rest.split_at(digits);
    Some((line.parse().ok()?, column.parse().ok()?, rest))
}

#[derive(Deserialize)]
struct EncodedMap {
    sources: Vec<String>,
    mappings: String,
}

/// The start of a range of generated code. Lines and columns count from 0.
struct MapSegment {
    /// The line and column in the bundle.
    generated: (i64, i64),
    /// The source index, line and column; `None` for code without an original, such as packages.
    original: Option<[i64; 3]>,
}

pub(super) struct SourceMap {
    sources: Vec<String>,
    /// Sorted by generated position.
    segments: Vec<MapSegment>,
}

impl SourceMap {
    /// `None` if `code` has no valid inline map.
    pub(super) fn parse(code: &str) -> Option<Self> {
        let encoded = code.rsplit_once(COMMENT)?.1.lines().next()?;
        if encoded.len() > ENCODED_BYTES_MAX {
            return None;
        }
        let EncodedMap { sources, mappings } =
            serde_json::from_slice(&STANDARD.decode(encoded).ok()?).ok()?;
        if sources.len() > SOURCES_MAX {
            return None;
        }
        let (mut segments, mut original) = (Vec::new(), [0_i64; 3]);
        for (line, of_line) in (0_i64..).zip(mappings.split(';')) {
            let mut column = 0_i64;
            for segment in of_line.split(',').filter(|segment| !segment.is_empty()) {
                if segments.len() == SEGMENTS_MAX {
                    return None;
                }
                let deltas = decode_vlq(segment)?;
                column += deltas.first()?;
                for (field, delta) in original.iter_mut().zip(&deltas[1..]) {
                    *field += delta;
                }
                let known = (deltas.len() >= 4).then_some(original);
                segments.push(MapSegment { generated: (line, column), original: known });
            }
        }
        segments.sort_by_key(|segment| segment.generated);
        Some(Self { sources, segments })
    }

    /// The original `FILE:LINE:COLUMN` of a position that counts from 1.
    pub(super) fn find_original(&self, line: i64, column: i64) -> Option<String> {
        // The engine wraps the code, which shifts the columns of the first line.
        if line < 2 {
            return None;
        }
        let wanted = (line - 1, column - 1);
        let after = self.segments.partition_point(|segment| segment.generated <= wanted);
        let segment = self.segments[..after].last().filter(|it| it.generated.0 == wanted.0)?;
        let [source, line, column] = segment.original?;
        let file = self.sources.get(usize::try_from(source).ok()?)?;
        if file.len() > FILE_NAME_BYTES_MAX {
            return None;
        }
        Some(format!("{file}:{}:{}", line + 1, column + 1))
    }
}

/// Decodes the Base64 VLQ numbers of a segment, each of at most 35 bits.
fn decode_vlq(segment: &str) -> Option<Vec<i64>> {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut numbers, mut value, mut shift) = (Vec::new(), 0_i64, 0_u32);
    for byte in segment.bytes() {
        let digit = i64::try_from(DIGITS.iter().position(|known| *known == byte)?).ok()?;
        value |= (digit & 31) << shift;
        shift += 5;
        if digit < 32 {
            if numbers.len() == SEGMENT_FIELDS_MAX {
                return None;
            }
            numbers.push(if value & 1 == 1 { -(value >> 1) } else { value >> 1 });
            (value, shift) = (0, 0);
        } else if shift > 30 {
            return None;
        }
    }
    (shift == 0).then_some(numbers)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn map_frames(mappings: &str, text: &str) -> String {
        let map = json!({ "sources": ["index.ts", "../_shared/db.ts"], "mappings": mappings });
        let code = format!("first\nsecond{COMMENT}{}\nlast", STANDARD.encode(map.to_string()));
        FrameMapper::new("hello", Some(code.into())).map_frames(text.to_owned())
    }

    #[test]
    fn frames_are_mapped_to_their_original_files() {
        // On line 2: columns from 0 are index.ts 4:2, from 16 a package, from 20 db.ts 2:3.
        let mappings = "AAAA;AAIE,gB,ICFC";
        for (text, expected) in [
            ("at a (hello.js:2:1)", "at a (index.ts:5:3)"),
            ("hello.js:2:16 hello.js:2:21", "index.ts:5:3 ../_shared/db.ts:3:4"),
        ] {
            assert_eq!(map_frames(mappings, text), expected);
        }
        for text in
            ["hello.js:2:17", "hello.js:1:20", "hello.js:3:1", "hello.js:x", "ahello.js:2:1"]
        {
            assert_eq!(map_frames(mappings, text), text);
        }
    }

    #[test]
    fn maps_with_too_many_segments_are_ignored() {
        for (segments, expected) in
            [(SEGMENTS_MAX, "index.ts:1:1"), (SEGMENTS_MAX + 1, "hello.js:2:1")]
        {
            let mappings = format!("{};AAAA", "A,".repeat(segments - 1));
            assert_eq!(map_frames(&mappings, "hello.js:2:1"), expected);
        }
    }

    #[test]
    fn invalid_maps_leave_frames_unchanged() {
        for mappings in [";AAA!", ";g", ";////////////////A", ";AKAA", ";ADAA", ";AAAAAA"] {
            assert_eq!(map_frames(mappings, "hello.js:2:1"), "hello.js:2:1", "{mappings}");
        }
    }
}
