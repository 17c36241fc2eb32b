//! Reads dates, timestamps and numbers by a template: `to_date`, `to_timestamp` and `to_number`.

use super::datetime::MONTHS;
use super::{CallContext, FunctionRegistry};
use crate::SqlValue::{self, *};
use crate::value::time::{DAY, HOUR, MINUTE, SECOND, check_timestamp, join_date, out_of_range};
use crate::{ExactDecimal, SqlResult};

/// Each pattern with its number of digits, or 0 if it matches a word. The first match wins, so
/// `YYYY` must precede `YY`.
const PATTERNS: [(&str, usize); 15] = [
    ("YYYY", 4),
    ("MONTH", 0),
    ("HH24", 2),
    ("HH12", 2),
    ("MON", 0),
    ("YY", 2),
    ("MM", 2),
    ("DD", 2),
    ("HH", 2),
    ("MI", 2),
    ("SS", 2),
    ("MS", 3),
    ("US", 6),
    ("AM", 0),
    ("PM", 0),
];

fn strip_word<'t>(text: &'t str, word: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(word.len())?;
    start.eq_ignore_ascii_case(word).then_some(rest)
}

fn find_pattern(template: &str) -> Option<(&'static str, usize, &str)> {
    PATTERNS.iter().find_map(|(name, width)| Some((*name, *width, strip_word(template, name)?)))
}

/// Parses a month name into its number, or `AM` or `PM` into 0 or 12. Also returns the rest.
fn read_word<'t>(pattern: &str, input: &'t str) -> Option<(i64, &'t str)> {
    if !pattern.starts_with("MON") {
        let mut halves = [(0, "am"), (12, "pm")].into_iter();
        return halves.find_map(|(hours, word)| Some((hours, strip_word(input, word)?)));
    }
    (1..).zip(MONTHS).find_map(|(number, name)| {
        Some((number, strip_word(input, if pattern == "MON" { &name[..3] } else { name })?))
    })
}

/// Parses the first argument by the template in the second, as local microseconds since 1970. The
/// year is required, and other missing fields have their lowest value.
fn read_timestamp(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<i64> {
    let (mut input, mut template) = (a[0].str(), a[1].str());
    context.meter().spend(template.len() * 8)?;
    let (mut year, mut month, mut day, mut hour, mut minute, mut second) = (None, 1, 1, 0, 0, 0);
    // `half_day` is set for a 12-hour clock, to the hours to add: 0 for AM and 12 for PM.
    let (mut fraction, mut half_day) = (0, None);
    while let Some(first) = template.chars().next().filter(|_| !input.is_empty()) {
        template = strip_word(template, "FM").unwrap_or(template);
        // The template has literal text here. A quoted string skips its length in input characters.
        // A separator skips one input character, unless that is alphanumeric.
        let Some((pattern, width, after)) = find_pattern(template) else {
            if let Some((literal, rest)) =
                template.strip_prefix('"').and_then(|it| it.split_once('"'))
            {
                let mut characters = input.chars();
                literal.chars().for_each(|_| _ = characters.next());
                (input, template) = (characters.as_str(), rest);
            } else if first.is_alphanumeric() {
                refuse!(format!("the pattern at \"{template}\""), "Cast an ISO 8601 string.");
            } else {
                input = input.strip_prefix(|it: char| !it.is_alphanumeric()).unwrap_or(input);
                template = &template[first.len_utf8()..];
            }
            continue;
        };
        (input, template) = (input.trim_ascii_start(), after);
        // A number ends at its width only if another number follows without a separator.
        let is_packed = find_pattern(template).is_some_and(|next| next.1 > 0);
        let digits = input.bytes().take(if is_packed { width } else { 9 });
        let digits = digits.take_while(u8::is_ascii_digit).count();
        let read = if width == 0 {
            read_word(pattern, input)
        } else {
            input[..digits].parse().ok().map(|number| (number, &input[digits..]))
        };
        let Some((number, rest)) = read else {
            bail!("22007", "invalid value \"{input}\" for \"{pattern}\"")
        };
        input = rest;
        match pattern {
            "YY" if number < 100 => year = Some(number + if number < 70 { 2000 } else { 1900 }),
            "YYYY" | "YY" => year = Some(number),
            "MM" | "MON" | "MONTH" => month = number,
            "DD" => day = number,
            "HH24" => hour = number,
            "HH12" | "HH" => (hour, half_day) = (number, half_day.or(Some(0))),
            "AM" | "PM" => half_day = Some(number),
            "MI" => minute = number,
            "SS" => second = number,
            // `MS` and `US` are decimal fractions of a second, so `5` means 0.5 seconds.
            _ if digits > width => return Err(out_of_range()),
            _ => fraction += number * 10_i64.pow(6 - digits as u32),
        }
    }
    if let Some(added) = half_day {
        if !(1..=12).contains(&hour) {
            bail!("22007", "hour \"{hour}\" is invalid for the 12-hour clock");
        }
        hour = hour % 12 + added;
    }
    if hour > 23 || minute > 59 || second > 59 {
        return Err(out_of_range());
    }
    let days = join_date(year.ok_or_else(out_of_range)?, month, day)?;
    check_timestamp(days * DAY + hour * HOUR + minute * MINUTE + second * SECOND + fraction)
}

/// `to_number(input, template)`. Each digit or point of the template consumes one character of the
/// input, and a group separator consumes a comma if one is next.
fn read_number(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let template = strip_word(a[1].str(), "FM").unwrap_or(a[1].str());
    context.meter().spend(16 + template.len())?;
    let (mut input, mut number) = (a[0].str().chars().peekable(), String::new());
    let is_point = |symbol: char| matches!(symbol, '.' | 'D' | 'd');
    let decimals_max = template.split_once(is_point).map(|it| it.1.matches(['9', '0']).count());
    let mut fraction_start = None;
    for symbol in template.chars() {
        if matches!(symbol, ',' | 'G' | 'g') {
            input.next_if_eq(&',');
            continue;
        }
        if !matches!(symbol, '9' | '0') && !is_point(symbol) {
            refuse!(format!("the pattern \"{template}\""), "Use 9, 0, G, D, comma and point.");
        }
        input.next_if_eq(&' ');
        if number.is_empty() {
            number.extend(input.next_if(|it| matches!(it, '-' | '+')));
        }
        let decimals = fraction_start.map(|start: usize| number.len() - start);
        match input.next() {
            Some(digit @ '0'..='9') if decimals.is_none() || decimals < decimals_max => {
                number.push(digit);
            }
            Some('.') if decimals.is_none() && decimals_max.is_some() => {
                number.push('.');
                fraction_start = Some(number.len());
            }
            _ => {}
        }
    }
    ExactDecimal::parse(&number).map(Numeric)
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.add("to_date", "text, text -> date", |c, a| Ok(Date(read_timestamp(c, a)?.div_euclid(DAY))));
    r.add("to_timestamp", "text, text -> timestamptz", |c, a| {
        let local = read_timestamp(c, a)?;
        c.zone().to_utc(local).map(TimestampTz)
    });
    r.add("to_number", "text, text -> numeric", read_number);
}
