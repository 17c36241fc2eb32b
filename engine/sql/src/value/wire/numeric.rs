//! The binary format of `numeric`: digits in base 10,000, with the exponent of the first one.
//!
//! The header has four 16-bit fields: the number of digits, the exponent ("weight"), the sign and
//! the scale. For example, 12345.60 has the digits 1, 2345 and 6000, the weight 1 and the scale 2.

use super::reader::{ByteReader, report_invalid_format};
use crate::base::SqlResult;
use crate::value::ExactDecimal;

/// The decimal digits in one digit of the format.
const GROUP_DIGITS: usize = 4;
const GROUP_BASE: u16 = 10_000;
const SCALE_MAX: u16 = 0x3fff;
const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;
const NOT_FINITE: [(u16, &str); 3] = [(0xc000, "NaN"), (0xd000, "Infinity"), (0xf000, "-Infinity")];

pub(super) fn write_numeric(number: &ExactDecimal, output: &mut Vec<u8>) {
    let text = number.to_string();
    if let Some((sign, _)) = NOT_FINITE.into_iter().find(|(_, name)| *name == text) {
        output.extend([0, 0, sign, 0].into_iter().flat_map(u16::to_be_bytes));
        return;
    }
    let sign = if text.starts_with('-') { NEGATIVE } else { POSITIVE };
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));

    // Pad both sides of the point to whole groups: 12345.60 becomes 0001 2345 6000.
    let whole_width = whole.len().next_multiple_of(GROUP_DIGITS);
    let fraction_width = fraction.len().next_multiple_of(GROUP_DIGITS);
    let padded = format!("{whole:0>whole_width$}{fraction:0<fraction_width$}");
    let add_digit = |sum: u16, digit: &u8| sum * 10 + u16::from(digit - b'0');
    let chunks = padded.as_bytes().chunks(GROUP_DIGITS);
    let groups: Vec<u16> = chunks.map(|digits| digits.iter().fold(0, add_digit)).collect();

    // Leading and trailing groups of zeros are not sent.
    let start = groups.iter().position(|group| *group != 0).unwrap_or(0);
    let end = groups.iter().rposition(|group| *group != 0).map_or(0, |last| last + 1);
    let weight = (whole_width / GROUP_DIGITS) as i16 - 1 - start as i16;
    let header = [(end - start) as u16, weight as u16, sign, fraction.len() as u16];
    output.extend(header.iter().chain(&groups[start..end]).flat_map(|word| word.to_be_bytes()));
}

/// Returns the text form. Digits beyond the scale are dropped, as in PostgreSQL.
pub(super) fn read_numeric(reader: &mut ByteReader<'_>) -> SqlResult<String> {
    let count = reader.read_u16()?;
    let weight = i32::from(reader.read_u16()? as i16);
    let sign = reader.read_u16()?;
    let scale = reader.read_u16()?;
    let groups: Vec<u16> = (0..count).map(|_| reader.read_u16()).collect::<SqlResult<_>>()?;
    if let Some((_, name)) = NOT_FINITE.into_iter().find(|(code, _)| *code == sign) {
        return Ok(name.to_owned());
    }
    let has_valid_digits = groups.iter().all(|group| *group < GROUP_BASE);
    if !has_valid_digits || !matches!(sign, POSITIVE | NEGATIVE) || scale > SCALE_MAX {
        return Err(report_invalid_format());
    }

    // The groups up to position `weight` precede the point. Those that were not sent are zero.
    let format_group = |position: i32| {
        let group = usize::try_from(position).ok().and_then(|position| groups.get(position));
        format!("{:04}", group.copied().unwrap_or(0))
    };
    let scale = usize::from(scale);
    let whole: String = (0..=weight).map(format_group).collect();
    let fraction: String =
        (weight + 1..).take(scale.div_ceil(GROUP_DIGITS)).map(format_group).collect();
    let sign = if sign == NEGATIVE { "-" } else { "" };
    let point = if scale == 0 { "" } else { "." };
    Ok(format!("{sign}0{whole}{point}{}", &fraction[..scale]))
}
