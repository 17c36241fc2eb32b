//! One value of a [packed row](super::packed_row), and the JSON that it represents.

use std::ops::Range;

use crate::base::json_string::{measure_string, write_utf8};

const SECOND_MICROS: i64 = 1_000_000;
const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;
/// The dates that a cell can hold, which are those of the years 1 to 9999.
pub(crate) const CELL_DAYS: Range<i64> = -719_162..2_932_897;
/// The timestamps of the same years.
pub(crate) const CELL_MICROS: Range<i64> = CELL_DAYS.start * DAY_MICROS..CELL_DAYS.end * DAY_MICROS;

/// The length of a hyphenated UUID, which is the longest formatted cell.
const UUID_BYTES: usize = 36;
const DATE_BYTES: usize = "2026-01-02".len();
const WHOLE_SECOND_BYTES: usize = "2026-01-02T03:04:05".len();
const FRACTION_DIGITS: usize = 6;
const QUOTES_BYTES: usize = 2;
/// The start of the JSON of a `bytea` value, whose backslash is escaped.
pub(crate) const BYTEA_JSON_PREFIX: &[u8] = br#""\\x"#;

/// The value of a field. Equal cells have equal JSON. The reverse is not true, because any value
/// can also be stored as a `Json` cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowCell<'a> {
    /// JSON's `null`.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A UUID, whose string is lowercase and hyphenated.
    Uuid([u8; 16]),
    /// Days since 1970, within the years 1 to 9999.
    Date(i64),
    /// Microseconds since 1970, within the same years.
    Timestamp(i64),
    /// Like `Timestamp`, but its string ends with `Z`.
    TimestampTz(i64),
    /// A string as UTF-8, without quotes and escapes.
    Text(&'a [u8]),
    /// Any value as JSON.
    Json(&'a [u8]),
    /// A `bytea` value, whose string is `\x` and lowercase hexadecimal digits. It is stored only
    /// from feature level 12.
    Bytes(&'a [u8]),
}

/// A UUID, date or timestamp as ASCII.
pub(crate) struct FormattedCell {
    bytes: [u8; UUID_BYTES],
    length: usize,
}

impl RowCell<'_> {
    /// Appends the value as JSON.
    pub fn write_json(self, out: &mut Vec<u8>) {
        match self {
            Self::Null => out.extend_from_slice(b"null"),
            Self::Bool(true) => out.extend_from_slice(b"true"),
            Self::Bool(false) => out.extend_from_slice(b"false"),
            Self::Int(number) => {
                if number < 0 {
                    out.push(b'-');
                }
                write_unsigned(number.unsigned_abs(), out);
            }
            Self::Uuid(uuid) => FormattedCell::from_uuid(uuid).write_json(out),
            Self::Date(days) => FormattedCell::from_date(days).write_json(out),
            Self::Timestamp(micros) => FormattedCell::from_timestamp(micros).write_json(out),
            Self::TimestampTz(micros) => FormattedCell::from_utc(micros).write_json(out),
            Self::Text(text) => write_utf8(text, out),
            Self::Json(json) => out.extend_from_slice(json),
            Self::Bytes(bytes) => {
                out.extend_from_slice(BYTEA_JSON_PREFIX);
                let start = out.len();
                out.resize(start + 2 * bytes.len(), 0);
                hex::encode_to_slice(bytes, &mut out[start..]).expect("a byte has two digits");
                out.push(b'"');
            }
        }
    }

    /// The number of bytes that [`Self::write_json`] appends.
    pub(super) fn measure_json(self) -> usize {
        match self {
            Self::Null => "null".len(),
            Self::Bool(true) => "true".len(),
            Self::Bool(false) => "false".len(),
            Self::Int(number) => usize::from(number < 0) + count_digits(number.unsigned_abs()),
            Self::Uuid(_) => QUOTES_BYTES + UUID_BYTES,
            Self::Date(_) => QUOTES_BYTES + DATE_BYTES,
            Self::Timestamp(micros) => QUOTES_BYTES + measure_timestamp(micros),
            Self::TimestampTz(micros) => QUOTES_BYTES + measure_timestamp(micros) + "Z".len(),
            Self::Text(text) => measure_string(text),
            Self::Json(json) => json.len(),
            Self::Bytes(bytes) => BYTEA_JSON_PREFIX.len() + 2 * bytes.len() + "\"".len(),
        }
    }
}

impl FormattedCell {
    pub(crate) fn from_uuid(id: [u8; 16]) -> Self {
        let mut bytes = [0; UUID_BYTES];
        let length = uuid::Uuid::from_bytes(id).hyphenated().encode_lower(&mut bytes).len();
        Self { bytes, length }
    }

    pub(crate) fn from_date(days: i64) -> Self {
        // Howard Hinnant's `civil_from_days`. An era has 400 years, which begin in March.
        let days = (days + 719_468).unsigned_abs();
        let day_of_era = days % 146_097;
        let year_of_era =
            (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let months_since_march = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * months_since_march + 2) / 5 + 1;
        let month = (months_since_march + 2) % 12 + 1;
        let year = days / 146_097 * 400 + year_of_era + u64::from(month <= 2);

        let mut bytes = [b'-'; UUID_BYTES];
        fill_digits(&mut bytes[..4], year);
        fill_digits(&mut bytes[5..7], month);
        fill_digits(&mut bytes[8..10], day);
        Self { bytes, length: DATE_BYTES }
    }

    pub(crate) fn from_timestamp(micros: i64) -> Self {
        let mut bytes = Self::from_date(micros.div_euclid(DAY_MICROS)).bytes;
        let seconds = (micros.rem_euclid(DAY_MICROS) / SECOND_MICROS).unsigned_abs();
        bytes[10..20].copy_from_slice(b"T00:00:00.");
        fill_digits(&mut bytes[11..13], seconds / 3_600);
        fill_digits(&mut bytes[14..16], seconds / 60 % 60);
        fill_digits(&mut bytes[17..19], seconds % 60);
        fill_digits(&mut bytes[20..26], micros.rem_euclid(SECOND_MICROS).unsigned_abs());
        Self { bytes, length: measure_timestamp(micros) }
    }

    /// Like `from_timestamp`, with the suffix `Z`.
    pub(crate) fn from_utc(micros: i64) -> Self {
        let Self { mut bytes, length } = Self::from_timestamp(micros);
        bytes[length] = b'Z';
        Self { bytes, length: length + 1 }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }

    fn write_json(&self, out: &mut Vec<u8>) {
        out.push(b'"');
        out.extend_from_slice(self.as_bytes());
        out.push(b'"');
    }
}

/// The length of a timestamp without a time zone. Its fraction has no trailing zeros.
fn measure_timestamp(micros: i64) -> usize {
    let mut fraction = micros.rem_euclid(SECOND_MICROS);
    if fraction == 0 {
        return WHOLE_SECOND_BYTES;
    }
    let mut length = WHOLE_SECOND_BYTES + ".".len() + FRACTION_DIGITS;
    while fraction % 10 == 0 {
        fraction /= 10;
        length -= 1;
    }
    length
}

pub(super) fn count_digits(number: u64) -> usize {
    number.checked_ilog10().map_or(1, |log| log as usize + 1)
}

/// Appends `units` divided by 10 to the power of `scale`, which must be positive. The fraction has
/// no trailing zeros after its first digit.
pub(crate) fn write_decimal(units: i64, scale: u32, out: &mut Vec<u8>) {
    out.extend((units < 0).then_some(b'-'));
    write_unsigned(units.unsigned_abs() / 10_u64.pow(scale), out);
    out.push(b'.');
    let fraction_start = out.len();
    out.resize(fraction_start + scale as usize, 0);
    fill_digits(&mut out[fraction_start..], units.unsigned_abs());
    while out.len() > fraction_start + 1 && out.ends_with(b"0") {
        out.pop();
    }
}

pub(super) fn write_unsigned(number: u64, out: &mut Vec<u8>) {
    // A `u64` has at most 20 digits.
    let mut buffer = [0; 20];
    let digits = &mut buffer[..count_digits(number)];
    fill_digits(digits, number);
    out.extend_from_slice(digits);
}

/// Fills `digits` with the last decimal digits of `number`, padded with zeros.
#[inline]
pub(crate) fn fill_digits(digits: &mut [u8], mut number: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}
