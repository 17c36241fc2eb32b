//! Maps values to *ordinals*, which are integers that sort as the values do and make index keys
//! shorter. Each [`KeyForm`] does this for one kind of value, which is called *native* to it.
//! Stored index keys depend on everything here, so it must never change.
//!
//! | Form | Values | Ordinal |
//! |---|---|---|
//! | `Uuid` | `0190c3a2-…`, in lower case | its 128 bits |
//! | `IntegerId` | `0000000000000007`, unless negative | the integer |
//! | `Timestamp` | `2026-01-02T03:04:05.6789` | microseconds since 1970 |
//! | `TimestampTz` | `2026-01-02T03:04:05.678Z9`, as normalized | microseconds since 1970 |
//! | `Integer` | 64-bit integers | the integer |
//!
//! A UUID takes 16 bytes. Other ordinals take a byte for the sign and length, and up to 8 more.

use std::ops::{Deref, RangeInclusive};

use aerodb_proto::KeyForm;
use jiff::SignedDuration;
use jiff::civil::DateTime;
use uuid::Uuid;

const UUID_BYTES: usize = 16;
const UUID_PATTERN: &[u8; 36] = b"00000000-0000-0000-0000-000000000000";
/// The smallest integer whose ID has a prefix and 19 digits instead of 16.
const LARGE_ID_MIN: i128 = 10_i128.pow(16);
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
/// The years 1 to 9999.
const TIMESTAMPS: RangeInclusive<i128> = -62_135_596_800_000_000..=253_402_300_799_999_999;
/// The first byte of a non-negative ordinal, before its length is added. A negative ordinal is the
/// inverted encoding of its complement.
const NON_NEGATIVE: u8 = 0x80;

/// The ASCII string that an ordinal stands for.
pub(crate) struct OrdinalText {
    bytes: [u8; UUID_PATTERN.len()],
    length: usize,
}

impl Deref for OrdinalText {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl OrdinalText {
    fn push(&mut self, byte: u8) {
        self.bytes[self.length] = byte;
        self.length += 1;
    }

    /// Appends the last `count` decimal digits of `number`, padded with zeros.
    fn push_digits(&mut self, mut number: u64, count: usize) {
        for digit in self.bytes[self.length..][..count].iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
        self.length += count;
    }

    fn trim_end(&mut self, byte: u8) {
        while self.ends_with(&[byte]) {
            self.length -= 1;
        }
    }

    /// Appends a timestamp up to its decimal point, and returns the remaining microseconds.
    fn push_seconds(&mut self, micros: i128) -> u64 {
        let time = EPOCH.saturating_add(SignedDuration::from_micros(micros as i64));
        self.push_digits(time.year() as u64, 4);
        let parts = [time.month(), time.day(), time.hour(), time.minute(), time.second()];
        for (separator, part) in b"--T::".iter().zip(parts) {
            self.push(*separator);
            self.push_digits(part as u64, 2);
        }
        self.push(b'.');
        time.subsec_nanosecond() as u64 / 1_000
    }
}

/// All ordinals of `form`, or `None` if it has none.
fn find_range(form: KeyForm) -> Option<RangeInclusive<i128>> {
    match form {
        KeyForm::Plain => None,
        KeyForm::Uuid => Some(i128::MIN..=i128::MAX),
        KeyForm::IntegerId => Some(0..=i128::from(i64::MAX)),
        KeyForm::Timestamp | KeyForm::TimestampTz => Some(TIMESTAMPS),
        KeyForm::Integer => Some(i128::from(i64::MIN)..=i128::from(i64::MAX)),
    }
}

pub(crate) fn is_valid(form: KeyForm, ordinal: i128) -> bool {
    find_range(form).is_some_and(|range| range.contains(&ordinal))
}

/// The ordinal of a UUID. Flipping the top bit makes the signed number sort as the bytes do.
pub(crate) fn from_uuid(uuid: [u8; UUID_BYTES]) -> i128 {
    i128::from_be_bytes(uuid) ^ i128::MIN
}

fn to_uuid(ordinal: i128) -> [u8; UUID_BYTES] {
    (ordinal ^ i128::MIN).to_be_bytes()
}

/// Returns the string that `ordinal` stands for. It is empty for `Plain` and `Integer`, which have
/// no native strings.
pub(crate) fn render(form: KeyForm, ordinal: i128) -> OrdinalText {
    let mut text = OrdinalText { bytes: *UUID_PATTERN, length: 0 };
    match form {
        KeyForm::Plain | KeyForm::Integer => {}
        KeyForm::Uuid => {
            Uuid::from_bytes(to_uuid(ordinal)).hyphenated().encode_lower(&mut text.bytes);
            text.length = UUID_PATTERN.len();
        }
        KeyForm::IntegerId if ordinal < LARGE_ID_MIN => text.push_digits(ordinal as u64, 16),
        KeyForm::IntegerId => {
            // `:` follows `9` in ASCII, so these IDs sort after all shorter ones.
            text.push(b':');
            text.push_digits(ordinal as u64, 19);
        }
        KeyForm::Timestamp => {
            let micros = text.push_seconds(ordinal);
            text.push_digits(micros, 6);
            text.trim_end(b'0');
            text.trim_end(b'.');
        }
        KeyForm::TimestampTz => {
            let micros = text.push_seconds(ordinal);
            text.push_digits(micros / 1_000, 3);
            text.push(b'Z');
            text.push_digits(micros % 1_000, 3);
            text.trim_end(b'0');
        }
    }
    text
}

/// The inverse of [`render`]. Returns `None` unless `text` is exactly what it would produce.
pub(crate) fn parse(form: KeyForm, text: &[u8]) -> Option<i128> {
    // Numbers and timestamps can be parsed leniently, because the result is rendered again and
    // compared with `text`.
    let ordinal = match form {
        KeyForm::Plain | KeyForm::Integer => return None,
        KeyForm::Uuid => return parse_uuid(text).map(from_uuid),
        KeyForm::IntegerId => {
            let digits = std::str::from_utf8(text).ok()?.trim_start_matches(':');
            i128::from(digits.parse::<i64>().ok()?)
        }
        KeyForm::Timestamp | KeyForm::TimestampTz => parse_micros(text)?,
    };
    (is_valid(form, ordinal) && *render(form, ordinal) == *text).then_some(ordinal)
}

/// Parses a lowercase, hyphenated UUID. It runs for every index entry of a row with a UUID key, so
/// the loop avoids branches and has no early exit.
fn parse_uuid(text: &[u8]) -> Option<[u8; UUID_BYTES]> {
    // Only the lowercase form with hyphens is rendered back to the same string.
    if text.len() != UUID_PATTERN.len() || text.iter().any(u8::is_ascii_uppercase) {
        return None;
    }
    Uuid::try_parse_ascii(text).ok().map(Uuid::into_bytes)
}

/// Parses a timestamp into microseconds since 1970. It ignores all characters but digits, and
/// treats missing digits as zeros.
fn parse_micros(text: &[u8]) -> Option<i128> {
    let mut digits = text.iter().filter(|it| it.is_ascii_digit()).map(|it| i32::from(it - b'0'));
    let mut take =
        |count: usize| (0..count).fold(0_i32, |sum, _| sum * 10 + digits.next().unwrap_or(0));
    let year = take(4) as i16;
    let [month, day, hour, minute, second] = [2; 5].map(|count| take(count) as i8);
    let time = DateTime::new(year, month, day, hour, minute, second, take(6) * 1_000).ok()?;
    Some(time.duration_since(EPOCH).as_micros())
}

/// Finds the greatest ordinal for which `is_below` is true, by binary search. `is_below` must also
/// be true for all smaller ordinals.
pub(crate) fn find_floor(form: KeyForm, mut is_below: impl FnMut(i128) -> bool) -> Option<i128> {
    let (mut low, mut high) = find_range(form)?.into_inner();
    if !is_below(low) {
        return None;
    }
    while low < high {
        let middle = high - (high.abs_diff(low) / 2) as i128;
        if is_below(middle) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    Some(low)
}

/// Appends `ordinal` as bytes that sort as it does.
pub(crate) fn append(form: KeyForm, ordinal: i128, out: &mut Vec<u8>) {
    if form == KeyForm::Uuid {
        out.extend_from_slice(&to_uuid(ordinal));
        return;
    }
    let magnitude = if ordinal < 0 { !ordinal } else { ordinal };
    let bytes = ordinal.to_be_bytes();
    let significant = &bytes[magnitude.leading_zeros() as usize / 8..];
    let header = NON_NEGATIVE + significant.len() as u8;
    out.push(if ordinal < 0 { !header } else { header });
    out.extend_from_slice(significant);
}

/// Reads the ordinal at the start of `bytes`, and returns it with its encoded length. Each byte is
/// XORed with `flip`, which is 0xff for a descending field and otherwise 0.
pub(crate) fn read(form: KeyForm, bytes: &[u8], flip: u8) -> Option<(i128, usize)> {
    if form == KeyForm::Uuid {
        let uuid = bytes.first_chunk::<UUID_BYTES>()?.map(|byte| byte ^ flip);
        return Some((from_uuid(uuid), UUID_BYTES));
    }
    let header = bytes.first()? ^ flip;
    let is_negative = header < NON_NEGATIVE;
    let header = if is_negative { !header } else { header };
    let end = 1 + usize::from(header - NON_NEGATIVE);
    let add_byte = |sum: i128, byte: &u8| (sum << 8) | i128::from(byte ^ flip);
    let ordinal = bytes.get(1..end)?.iter().fold(-i128::from(is_negative), add_byte);
    is_valid(form, ordinal).then_some((ordinal, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_spelling_of_a_uuid_has_an_ordinal() {
        for at in 0..UUID_PATTERN.len() {
            let mut text = *UUID_PATTERN;
            let mut count = 0;
            for byte in 0..=u8::MAX {
                text[at] = byte;
                if let Some(ordinal) = parse(KeyForm::Uuid, &text) {
                    assert_eq!(render(KeyForm::Uuid, ordinal).bytes, text);
                    count += 1;
                }
            }
            assert_eq!(count, if UUID_PATTERN[at] == b'-' { 1 } else { 16 });
        }
    }
}
