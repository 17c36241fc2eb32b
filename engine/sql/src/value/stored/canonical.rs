//! Fast parsers for the forms in which tables store UUIDs, dates and times. Scans call them
//! for every row. Other input, including all invalid input, is left to the general parser.

use crate::value::datetime::calendar::{count_days, count_month_days};
use crate::value::datetime::time::DAY;
use crate::value::{SqlType, SqlValue};

pub(crate) fn parse_canonical(text: &[u8], target: &SqlType) -> Option<SqlValue> {
    match target {
        SqlType::Uuid => parse_uuid(text.try_into().ok()?).map(SqlValue::Uuid),
        SqlType::Date => parse_date(text).map(SqlValue::Date),
        SqlType::Time => parse_time(text).map(SqlValue::Time),
        SqlType::Timestamp => parse_timestamp(text).map(SqlValue::Timestamp),
        SqlType::TimestampTz => {
            let ([local @ .., b'Z']
            | [local @ .., b'+', b'0', b'0']
            | [local @ .., b'+', b'0', b'0', b':', b'0', b'0']) = text
            else {
                return None;
            };
            parse_timestamp(local).map(SqlValue::TimestampTz)
        }
        _ => None,
    }
}

fn parse_uuid(text: &[u8; 36]) -> Option<[u8; 16]> {
    uuid::Uuid::try_parse_ascii(text).ok().map(uuid::Uuid::into_bytes)
}

fn parse_number(mut digits: &[u8]) -> Option<i64> {
    let mut number = 0;
    while let [digit @ b'0'..=b'9', rest @ ..] = digits {
        number = number * 10 + (*digit - b'0') as i64;
        digits = rest;
    }
    if digits.is_empty() { Some(number) } else { None }
}

fn parse_date(text: &[u8]) -> Option<i64> {
    let [y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1] = *text else { return None };
    let digits = parse_number(&[y0, y1, y2, y3, m0, m1, d0, d1])?;
    match (digits / 10_000, digits / 100 % 100, digits % 100) {
        (year @ 1.., month @ 1..=12, day @ 1..) if day <= count_month_days(year, month) => {
            Some(count_days(year, month, day))
        }
        _ => None,
    }
}

fn parse_time(text: &[u8]) -> Option<i64> {
    let micros = match text.get(8..)? {
        _ if [text[2], text[5]] != *b"::" => return None,
        [] => 0,
        [b'.', digits @ ..] if digits.len() <= 6 => {
            parse_number(digits)? * 10_i64.pow(6 - digits.len() as u32)
        }
        _ => return None,
    };
    let read = |at: usize, end: i64| parse_number(&text[at..at + 2]).filter(|it| *it < end);
    let seconds = read(0, 24)? * 3_600 + read(3, 60)? * 60 + read(6, 60)?;
    Some(seconds * 1_000_000 + micros)
}

fn parse_timestamp(text: &[u8]) -> Option<i64> {
    let (date, [b'T' | b' ', time @ ..]) = text.split_at_checked(10)? else { return None };
    Some(parse_date(date)? * DAY + parse_time(time)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_equal_those_of_the_general_parser() {
        for (text, target) in [
            ("01234567-89ab-cdef-0123-456789abcdef", SqlType::Uuid),
            ("23:59:59.5", SqlType::Time),
            ("2024-02-29", SqlType::Date),
            ("1969-12-31T23:59:59", SqlType::Timestamp),
            ("2026-03-01T10:20:30.0456Z", SqlType::TimestampTz),
            ("2026-03-01 10:20:30+00", SqlType::TimestampTz),
        ] {
            assert!(parse_canonical(text.as_bytes(), &target).is_some(), "{text}");
            for (at, other) in (0..text.len()).flat_map(|at| ["", "0", "9", "g"].map(|it| (at, it)))
            {
                let text = [&text[..at], other, &text[at + 1..]].concat();
                // Braces and spaces bypass the fast path.
                let wrapped = if target == SqlType::Uuid {
                    format!("{{{text}}}")
                } else {
                    format!(" {text}")
                };
                if let Some(value) = parse_canonical(text.as_bytes(), &target) {
                    assert_eq!(SqlValue::parse(&wrapped, &target).unwrap(), value, "{text}");
                }
            }
        }
    }
}
