//! The parameter `IntervalStyle`.

use super::time::{HOUR, MINUTE, SECOND, format_time};
use crate::value::TimeInterval;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum IntervalStyle {
    #[default]
    Postgres,
    Verbose,
    SqlStandard,
    Iso8601,
}

impl IntervalStyle {
    pub(crate) fn from_name(name: &str) -> Self {
        match name {
            "postgres_verbose" => Self::Verbose,
            "sql_standard" => Self::SqlStandard,
            "iso_8601" => Self::Iso8601,
            _ => Self::Postgres,
        }
    }

    /// Formats a finite interval.
    pub(crate) fn format(self, interval: TimeInterval) -> String {
        match self {
            Self::Postgres => interval.to_string(),
            Self::Verbose => format_verbose(interval),
            Self::SqlStandard => format_standard(interval),
            Self::Iso8601 => format_iso(interval),
        }
    }
}

/// Parses `text` as the style `sql_standard` does, or returns `None` if the other styles give the
/// same value. In that style, a leading minus applies to all fields unless another field has its
/// own sign, so in `-1 2:03:04` both the day and the time are negative.
pub(crate) fn read_standard_negation(text: &str) -> Option<TimeInterval> {
    let rest = text.trim_ascii().strip_prefix('-')?;
    if rest.contains('+') || rest.split_ascii_whitespace().any(|field| field.starts_with('-')) {
        return None;
    }
    let negated = TimeInterval::parse(rest).ok()?.negate().ok()?;
    (negated != TimeInterval::parse(text).ok()?).then_some(negated)
}

/// The years, months, days, hours, minutes and seconds, each in millionths.
fn split_fields(TimeInterval { months, days, micros }: TimeInterval) -> [i64; 6] {
    [
        i64::from(months / 12) * SECOND,
        i64::from(months % 12) * SECOND,
        i64::from(days) * SECOND,
        micros / HOUR * SECOND,
        micros % HOUR / MINUTE * SECOND,
        micros % MINUTE,
    ]
}

/// Formats a field of `split_fields` as a decimal number without trailing zeros.
fn format_field(millionths: i64) -> String {
    let sign = if millionths < 0 { "-" } else { "" };
    let digits = format!("{sign}{}.{:06}", millionths.abs() / SECOND, millionths.abs() % SECOND);
    digits.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats in the style `iso_8601`, as in `P1Y2M3DT4H`.
fn format_iso(interval: TimeInterval) -> String {
    if interval == TimeInterval::default() {
        return "PT0S".to_owned();
    }
    let mut text = "P".to_owned();
    for (field, unit) in split_fields(interval).into_iter().zip("YMDHMS".chars()) {
        if unit == 'H' && interval.micros != 0 {
            text.push('T');
        }
        if field != 0 {
            text.push_str(&format_field(field));
            text.push(unit);
        }
    }
    text
}

/// Formats in the style `postgres_verbose`, as in `@ 1 year 2 mons ago`. The first nonzero field
/// decides whether `ago` is appended, which negates all fields.
fn format_verbose(interval: TimeInterval) -> String {
    let fields = split_fields(interval);
    let Some(sign) = fields.into_iter().map(i64::signum).find(|sign| *sign != 0) else {
        return "@ 0".to_owned();
    };
    let mut words = vec!["@".to_owned()];
    for (field, unit) in fields.into_iter().zip(["year", "mon", "day", "hour", "min", "sec"]) {
        let amount = field * sign;
        let is_singular = amount == SECOND || (unit == "sec" && amount == -SECOND);
        if amount != 0 {
            let ending = if is_singular { "" } else { "s" };
            words.push(format!("{} {unit}{ending}", format_field(amount)));
        }
    }
    words.join(" ") + if sign < 0 { " ago" } else { "" }
}

/// Formats in the style `sql_standard`, as in `1-2` for years and months, or `3 4:05:06` for days
/// and a time.
fn format_standard(TimeInterval { months, days, micros }: TimeInterval) -> String {
    let parts = [i64::from(months), i64::from(days), micros];
    let is_negative = parts.iter().any(|part| *part < 0);
    let has_mixed_signs = is_negative && parts.iter().any(|part| *part > 0);
    let years = format!("{}-{}", months.unsigned_abs() / 12, months.unsigned_abs() % 12);
    let padded = format_time(micros);
    let clock = padded.strip_prefix('0').unwrap_or(&padded);
    let sign = if is_negative { "-" } else { "" };
    match parts {
        [0, 0, 0] => "0".to_owned(),
        [_, 0, 0] => format!("{sign}{years}"),
        [0, 0, _] => format!("{sign}{clock}"),
        [0, _, _] if !has_mixed_signs => format!("{days} {clock}"),
        // The standard has no such interval, so each part gets its own sign.
        _ => {
            let [year_sign, _, clock_sign] = parts.map(|part| if part < 0 { '-' } else { '+' });
            format!("{year_sign}{years} {days:+} {clock_sign}{clock}")
        }
    }
}
