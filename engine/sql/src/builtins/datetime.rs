//! Functions and operators on dates, times and intervals.
//!
//! Dates are days since 1970, and timestamps are microseconds since 1970. An instant is a
//! `timestamptz`, which is converted to the session's time zone for calendar operations.

use super::{CallContext, FunctionRegistry};
use crate::SqlValue::{self, *};
use crate::value::time::*;
use crate::value::zone::format_offset;
use crate::{ExactDecimal, SessionZone, SqlError, SqlResult, TimeInterval};

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// The supported patterns of `to_char`. The first match wins, so `YYYY` must precede `YY`.
const DATE_PATTERNS: [&str; 32] = [
    "YYYY", "IYYY", "MONTH", "HH24", "HH12", "SSSSS", "SSSS", "DDD", "DAY", "MON", "TZH", "TZM",
    "YY", "MM", "DD", "DY", "HH", "MI", "SS", "MS", "US", "AM", "PM", "IW", "ID", "WW", "TZ", "OF",
    "Q", "D", "W", "J",
];
/// Patterns that are refused even though a supported one is their prefix.
const LONGER_PATTERNS: [&str; 2] = ["IDDD", "YYY"];
/// Prefixes of unsupported PostgreSQL patterns. Other letters are output literally.
const UNSUPPORTED_PATTERNS: [&str; 14] =
    ["A.D.", "A.M.", "AD", "B.C.", "BC", "CC", "FF", "FX", "I", "P.M.", "RM", "Y", "\\", "SP"];
/// The patterns that apply to a `time` or an `interval`.
const CLOCK_PATTERNS: [&str; 9] = ["HH24", "HH12", "HH", "MI", "SS", "MS", "US", "AM", "PM"];

/// The local time of a `timestamp` or `timestamptz`.
fn read_local(zone: &SessionZone, value: &SqlValue) -> SqlResult<i64> {
    if let TimestampTz(micros) = value { zone.to_local(*micros) } else { Ok(value.int()) }
}

/// Adds `interval` to a date, time, timestamp or interval.
pub(super) fn shift(
    zone: &SessionZone,
    value: &SqlValue,
    interval: TimeInterval,
) -> SqlResult<SqlValue> {
    Ok(match value {
        Date(days) => Timestamp(add_interval(days * DAY, interval)?),
        Timestamp(micros) => Timestamp(add_interval(*micros, interval)?),
        TimestampTz(micros) => TimestampTz(zone.add_interval(*micros, interval)?),
        Time(micros) => Time((micros + interval.micros % DAY).rem_euclid(DAY)),
        other => Interval(other.interval().add(interval, 1)?),
    })
}

fn negate(interval: TimeInterval) -> SqlResult<TimeInterval> {
    // The second argument is the sign, so this computes `0 - interval`.
    TimeInterval::default().add(interval, -1)
}

/// Days since Monday.
fn find_weekday(days: i64) -> i64 {
    // Day 0, 1970-01-01, was a Thursday.
    (days + 3).rem_euclid(7)
}

/// The ISO year and week, which are those of the week's Thursday.
fn find_iso_week(days: i64) -> SqlResult<(i64, i64)> {
    let thursday = days - find_weekday(days) + 3;
    let year = split_date(thursday).0;
    Ok((year, (thursday - join_date(year, 1, 1)?) / 7 + 1))
}

/// The error for a unit that does not apply to the type (`0A000`) or does not exist (`22023`).
fn reject_unit(unit: &str) -> SqlError {
    let known = [
        "year",
        "quarter",
        "month",
        "week",
        "day",
        "dow",
        "isodow",
        "doy",
        "isoyear",
        "decade",
        "century",
        "epoch",
        "julian",
        "millennium",
        "timezone",
    ];
    let is_known = known.contains(&unit) || find_unit_micros(unit).is_some();
    error!(
        if is_known { "0A000" } else { "22023" },
        "unit \"{unit}\" is not supported for this type"
    )
}

/// Implements `extract(unit FROM value)`. The value is split into a date (`days`) and a time
/// (`time_micros`), either of which its type can lack.
fn extract(zone: &SessionZone, arguments: &[SqlValue]) -> SqlResult<ExactDecimal> {
    let (unit, value) = (normalize_unit(arguments[0].str()), &arguments[1]);
    let (days, time_micros) = match value {
        Date(days) => (Some(*days), None),
        Time(micros) => (None, Some(*micros)),
        Interval(interval) => (None, Some(interval.micros)),
        other => {
            let local = read_local(zone, other)?;
            (Some(local.div_euclid(DAY)), Some(local.rem_euclid(DAY)))
        }
    };
    let whole = match (unit.as_str(), value, days, time_micros) {
        ("epoch", Date(days), ..) => days * 86_400,
        // `total_micros` counts 360 days per year, and PostgreSQL 365.25, so add 5.25 (21 / 4).
        ("epoch", Interval(it), ..) => {
            return ExactDecimal::new(
                it.total_micros() + i128::from(it.months / 12) * i128::from(DAY * 21 / 4),
                6,
            );
        }
        ("epoch", ..) => return ExactDecimal::new(value.int(), 6),
        ("timezone", TimestampTz(at), ..) => zone.find_offset(*at) / SECOND,
        ("timezone_hour", TimestampTz(at), ..) => zone.find_offset(*at) / HOUR,
        ("timezone_minute", TimestampTz(at), ..) => zone.find_offset(*at) % HOUR / MINUTE,
        ("second", .., Some(time_micros)) => return ExactDecimal::new(time_micros % MINUTE, 6),
        ("millisecond", .., Some(time_micros)) => {
            return ExactDecimal::new(time_micros % MINUTE, 3);
        }
        ("microsecond", .., Some(time_micros)) => time_micros % MINUTE,
        ("minute", .., Some(time_micros)) => time_micros % HOUR / MINUTE,
        ("hour", .., Some(time_micros)) => time_micros / HOUR,
        ("day", Interval(it), ..) => it.days.into(),
        ("month", Interval(it), ..) => (it.months % 12).into(),
        ("year", Interval(it), ..) => (it.months / 12).into(),
        (unit, _, Some(days), _) => {
            let (year, month, day) = split_date(days);
            match unit {
                "day" => day,
                "month" => month,
                "quarter" => (month + 2) / 3,
                "year" => year,
                "decade" => year / 10,
                "century" => (year + 99) / 100,
                "dow" => (find_weekday(days) + 1) % 7,
                "isodow" => find_weekday(days) + 1,
                "doy" => days - join_date(year, 1, 1)? + 1,
                "week" => find_iso_week(days)?.1,
                "isoyear" => find_iso_week(days)?.0,
                _ => return Err(reject_unit(unit)),
            }
        }
        _ => return Err(reject_unit(&unit)),
    };
    Ok(whole.into())
}

fn truncate(unit: &SqlValue, micros: i64) -> SqlResult<i64> {
    let (unit, days) = (normalize_unit(unit.str()), micros.div_euclid(DAY));
    if let Some(length) = find_unit_micros(&unit) {
        return Ok(micros - micros.rem_euclid(length));
    }
    let (year, month, _) = split_date(days);
    Ok(DAY
        * match unit.as_str() {
            "day" => days,
            "week" => days - find_weekday(days),
            "month" => join_date(year, month, 1)?,
            "quarter" => join_date(year, month - (month - 1) % 3, 1)?,
            "year" => join_date(year, 1, 1)?,
            "decade" => join_date(year - year % 10, 1, 1)?,
            "century" => join_date(year - (year - 1) % 100, 1, 1)?,
            _ => return Err(reject_unit(&unit)),
        })
}

/// Truncates the instant `arguments[1]`, whose local time is `local`. Units below a day keep its
/// offset, which matters in the hour that repeats when daylight saving time ends.
fn truncate_instant(
    arguments: &[SqlValue],
    local: i64,
    to_utc: impl FnOnce(i64) -> SqlResult<i64>,
) -> SqlResult<SqlValue> {
    let truncated = truncate(&arguments[0], local)?;
    if find_unit_micros(&normalize_unit(arguments[0].str())).is_some() {
        check_timestamp(arguments[1].int() + truncated - local).map(TimestampTz)
    } else {
        to_utc(truncated).map(TimestampTz)
    }
}

/// `age`: subtracts the (year, month, day) and time fields separately. Negative days borrow the
/// length of the earlier date's month, as in PostgreSQL.
fn compute_age(later: i64, earlier: i64) -> SqlResult<TimeInterval> {
    if later < earlier {
        return negate(compute_age(earlier, later)?);
    }
    let (end, start) = (split_date(later.div_euclid(DAY)), split_date(earlier.div_euclid(DAY)));
    let micros = later.rem_euclid(DAY) - earlier.rem_euclid(DAY);
    let (mut months, mut days) =
        ((end.0 - start.0) * 12 + end.1 - start.1, end.2 - start.2 - i64::from(micros < 0));
    while days < 0 {
        (months, days) = (months - 1, days + count_month_days(start.0, start.1));
    }
    TimeInterval::new(months, days, micros.rem_euclid(DAY).into())
}

fn make_time(arguments: &[SqlValue]) -> SqlResult<i64> {
    let (hour, minute, second) = (arguments[0].int(), arguments[1].int(), arguments[2].float());
    let is_valid =
        (0..=24).contains(&hour) && (0..60).contains(&minute) && (0.0..=60.0).contains(&second);
    let micros =
        is_valid.then(|| hour * HOUR + minute * MINUTE + (second * 1e6).round_ties_even() as i64);
    micros.filter(|micros| *micros <= DAY).ok_or_else(out_of_range)
}

fn make_timestamp(a: &[SqlValue]) -> SqlResult<i64> {
    check_timestamp(join_date(a[0].int(), a[1].int(), a[2].int())? * DAY + make_time(&a[3..])?)
}

/// Formats one `to_char` pattern. `written` starts with the pattern as the user spelled it, which
/// decides the letter case of names.
fn format_field(
    zone: &SessionZone,
    pattern: &str,
    written: &str,
    value: &SqlValue,
    is_padded: bool,
) -> SqlResult<String> {
    let (days, time_micros) = match value {
        Interval(it) if it.micros >= 0 && CLOCK_PATTERNS.contains(&pattern) => (0, it.micros),
        Interval(it) if it.days >= 0 && pattern == "DD" => {
            return Ok(format!("{:01$}", it.days, if is_padded { 2 } else { 0 }));
        }
        Interval(_) => refuse!(format!("{pattern} for this interval"), "Use extract."),
        other => {
            let local = read_local(zone, other)?;
            (local.div_euclid(DAY), local.rem_euclid(DAY))
        }
    };
    let instant = if let TimestampTz(at) = value { Some(*at) } else { None };
    let offset = instant.map_or(0, |at| zone.find_offset(at)) / MINUTE * MINUTE;
    let ((year, month, day), hour) = (split_date(days), time_micros / HOUR);
    let (month_name, day_name) =
        (MONTHS[month as usize - 1], WEEKDAYS[find_weekday(days) as usize]);
    let number =
        |number: i64, width: usize| format!("{number:0>0$}", if is_padded { width } else { 0 });
    let word = |word: &str, width: usize| {
        let word = format!("{word:0$}", if is_padded { width } else { 0 });
        match written.chars().take(2).filter(char::is_ascii_uppercase).count() {
            0 => word.to_lowercase(),
            1 => word,
            _ => word.to_uppercase(),
        }
    };
    Ok(match pattern {
        "YYYY" => number(year, 4),
        "YY" => number(year % 100, 2),
        "IYYY" => number(find_iso_week(days)?.0, 4),
        "IW" => number(find_iso_week(days)?.1, 2),
        "WW" => number((days - join_date(year, 1, 1)?) / 7 + 1, 2),
        "Q" => number((month + 2) / 3, 1),
        "MM" => number(month, 2),
        "MONTH" => word(month_name, 9),
        "MON" => word(&month_name[..3], 3),
        "DDD" => number(days - join_date(year, 1, 1)? + 1, 3),
        "DD" => number(day, 2),
        "D" => number((find_weekday(days) + 1) % 7 + 1, 1),
        "DAY" => word(day_name, 9),
        "DY" => word(&day_name[..3], 3),
        "HH24" => number(hour, 2),
        "HH12" | "HH" => number((hour + 11) % 12 + 1, 2),
        "MI" => number(time_micros % HOUR / MINUTE, 2),
        "SS" => number(time_micros % MINUTE / SECOND, 2),
        "MS" => format!("{:03}", time_micros % SECOND / 1_000),
        "US" => format!("{:06}", time_micros % SECOND),
        "TZ" => word(&instant.map(|at| zone.find_abbreviation(at)).unwrap_or_default(), 0),
        "OF" if is_padded => format_offset(offset, false),
        "OF" => format_offset(offset, false).replace("+0", "+").replace("-0", "-"),
        "TZH" => format_offset(offset, false)[..3].to_owned(),
        "TZM" => format!("{:02}", offset.abs() % HOUR / MINUTE),
        "SSSS" | "SSSSS" => number(time_micros / SECOND, 1),
        "ID" => number(find_weekday(days) + 1, 1),
        "W" => number((day + 6) / 7, 1),
        // 2,440,588 is the Julian day of 1970-01-01.
        "J" => number(days + 2_440_588, 1),
        _ => word(if hour % 24 < 12 { "AM" } else { "PM" }, 2),
    })
}

/// `to_char(value, template)`.
fn format_with_pattern(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let (mut rest, mut output) = (arguments[1].str(), String::new());
    context.meter().spend(rest.len() * 8)?;
    let starts_with = |text: &str, prefix: &str| {
        text.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix))
    };
    while let Some(first) = rest.chars().next() {
        // The prefix `FM` (fill mode) removes padding. `TM` (translation mode) only removes the
        // padding of names, because the locale is English.
        let (has_fill_mode, is_translated) = (starts_with(rest, "FM"), starts_with(rest, "TM"));
        rest = &rest[if has_fill_mode || is_translated { 2 } else { 0 }..];
        let pattern = DATE_PATTERNS.iter().find(|it| starts_with(rest, it)).filter(|pattern| {
            !LONGER_PATTERNS.iter().any(|it| it.len() > pattern.len() && starts_with(rest, it))
        });
        if let Some(pattern) = pattern {
            let is_name = matches!(*pattern, "MONTH" | "MON" | "DAY" | "DY");
            let omits_padding = has_fill_mode || is_translated && is_name;
            let field = format_field(context.zone(), pattern, rest, &arguments[0], !omits_padding)?;
            output += &field;
            rest = &rest[pattern.len()..];
            if starts_with(rest, "TH") && field.ends_with(|it: char| it.is_ascii_digit()) {
                let (suffix, is_upper) = (find_ordinal_suffix(&field), rest.starts_with('T'));
                output += &if is_upper { suffix.to_uppercase() } else { suffix.to_owned() };
                rest = &rest[2..];
            }
        } else if has_fill_mode
            || is_translated
            || starts_with(rest, "TH")
            || UNSUPPORTED_PATTERNS.iter().any(|it| starts_with(rest, it))
        {
            refuse!(
                format!("the to_char pattern at \"{rest}\""),
                "Put literal text in double quotes."
            );
        } else if let Some(quoted) = rest.strip_prefix('"') {
            let (literal, after) = quoted.split_once('"').unwrap_or((quoted, ""));
            output += literal;
            rest = after;
        } else {
            output.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    Ok(if arguments[1].str().is_empty() { Null } else { SqlValue::text(output) })
}

/// The suffix of an English ordinal number.
fn find_ordinal_suffix(digits: &str) -> &'static str {
    match digits.as_bytes() {
        [.., b'1', _] => "th",
        [.., b'1'] => "st",
        [.., b'2'] => "nd",
        [.., b'3'] => "rd",
        _ => "th",
    }
}

/// `date_bin(stride, timestamp, origin)`.
fn bin_timestamp(c: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let stride = a[0].interval();
    if stride.months != 0 {
        bail!("0A000", "timestamps cannot be binned into intervals containing months");
    }
    let stride = i64::try_from(stride.total_micros()).ok().filter(|it| *it > 0);
    let excess = (a[1].int() - a[2].int()).rem_euclid(stride.ok_or_else(out_of_range)?);
    shift(c.zone(), &a[1], TimeInterval::from_micros(-excess))
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    const SHIFTS: &str = "date, interval -> timestamp; timestamp, interval -> timestamp; \
         timestamptz, interval -> timestamptz; time, interval -> time; \
         interval, interval -> interval";
    r.add("+", SHIFTS, |c, a| shift(c.zone(), &a[0], a[1].interval()));
    r.add("-", SHIFTS, |c, a| shift(c.zone(), &a[0], negate(a[1].interval())?));
    r.add(
        "+",
        "interval, date -> timestamp; interval, timestamp -> timestamp; \
         interval, timestamptz -> timestamptz",
        |c, a| shift(c.zone(), &a[1], a[0].interval()),
    );
    r.add("+", "date, int4 -> date; int4, date -> date", |_, a| {
        check_date(a[0].int() + a[1].int()).map(Date)
    });
    r.add("+", "date, time -> timestamp; time, date -> timestamp", |_, a| {
        let micros = |part: &SqlValue| if let Date(days) = part { days * DAY } else { part.int() };
        check_timestamp(micros(&a[0]) + micros(&a[1])).map(Timestamp)
    });
    r.add("-", "date, int4 -> date", |_, a| check_date(a[0].int() - a[1].int()).map(Date));
    r.add("-", "date, date -> int4", |_, a| Ok(Int(a[0].int() - a[1].int())));
    r.add(
        "-",
        "timestamp, timestamp -> interval; timestamptz, timestamptz -> interval; \
         time, time -> interval",
        |_, a| {
            let micros = a[0].int() - a[1].int();
            TimeInterval::new(0, micros / DAY, (micros % DAY).into()).map(Interval)
        },
    );
    r.add("-", "interval -> interval", |_, a| negate(a[0].interval()).map(Interval));
    r.add("*", "interval, float8 -> interval", |_, a| {
        a[0].interval().scale(|part| part * a[1].float()).map(Interval)
    });
    r.add("*", "float8, interval -> interval", |_, a| {
        a[1].interval().scale(|part| part * a[0].float()).map(Interval)
    });
    r.add("/", "interval, float8 -> interval", |_, a| {
        if a[1].float() == 0.0 {
            bail!("22012", "division by zero");
        }
        a[0].interval().scale(|part| part / a[1].float()).map(Interval)
    });

    r.add(
        "extract",
        "text, date -> numeric; text, time -> numeric; text, timestamp -> numeric; \
         text, timestamptz -> numeric; text, interval -> numeric",
        |c, a| extract(c.zone(), a).map(Numeric),
    );
    r.add(
        "date_part",
        "text, time -> float8; text, timestamp -> float8; \
         text, timestamptz -> float8; text, interval -> float8",
        |c, a| Ok(Float(extract(c.zone(), a)?.to_float())),
    );
    r.add_typed("date_part", "text, date -> float8", |c, a| {
        Ok(Float(extract(c.zone(), &[a[0].clone(), Timestamp(a[1].int() * DAY)])?.to_float()))
    });
    r.add("date_trunc", "text, timestamp -> timestamp", |_, a| {
        truncate(&a[0], a[1].int()).map(Timestamp)
    });
    r.add("date_trunc", "text, timestamptz -> timestamptz", |c, a| {
        truncate_instant(a, c.zone().to_local(a[1].int())?, |local| c.zone().to_utc(local))
    });
    // `shift_zone` converts UTC to local time if its last argument is true, and back if it is
    // false.
    r.add("date_trunc", "text, timestamptz, zone: text -> timestamptz", |_, a| {
        let zone = a[2].str();
        truncate_instant(a, shift_zone(a[1].int(), zone, true)?, |it| shift_zone(it, zone, false))
    });
    r.add("timezone", "text, timestamptz -> timestamp", |_, a| {
        shift_zone(a[1].int(), a[0].str(), true).map(Timestamp)
    });
    r.add("timezone", "text, timestamp -> timestamptz", |_, a| {
        shift_zone(a[1].int(), a[0].str(), false).map(TimestampTz)
    });
    r.add("date", "date -> date", |_, a| Ok(a[0].clone()));
    r.add("date", "timestamp -> date; timestamptz -> date", |c, a| {
        Ok(Date(read_local(c.zone(), &a[0])?.div_euclid(DAY)))
    });
    r.add(
        "age",
        "timestamp, timestamp -> interval; timestamptz, timestamptz -> interval",
        |c, a| {
            compute_age(read_local(c.zone(), &a[0])?, read_local(c.zone(), &a[1])?).map(Interval)
        },
    );
    r.add("age", "timestamp -> interval; timestamptz -> interval", |c, a| {
        compute_age(c.read_local_clock()?.div_euclid(DAY) * DAY, read_local(c.zone(), &a[0])?)
            .map(Interval)
    });
    r.add(
        "to_char",
        "timestamp, text -> text; timestamptz, text -> text; interval, text -> text",
        format_with_pattern,
    );
    r.add(
        "date_bin",
        "interval, timestamp, timestamp -> timestamp; \
         interval, timestamptz, timestamptz -> timestamptz",
        bin_timestamp,
    );
    // The buckets of TimescaleDB start on a Monday.
    r.add_extension(
        "time_bucket",
        "bucket_width: interval, ts: timestamp, origin: timestamp = 2000-01-03 -> timestamp; \
         bucket_width: interval, ts: timestamptz, origin: timestamptz = 2000-01-03 -> timestamptz",
        bin_timestamp,
    );
    r.add("justify_hours", "interval -> interval", |_, a| {
        let whole = a[0].interval();
        let (micros, day) = (TimeInterval { months: 0, ..whole }.total_micros(), i128::from(DAY));
        TimeInterval::new(whole.months.into(), (micros / day) as i64, micros % day).map(Interval)
    });
    r.add("justify_interval", "interval -> interval", |_, a| {
        let (micros, day) = (a[0].interval().total_micros(), i128::from(DAY));
        let days = (micros / day) as i64;
        TimeInterval::new(days / 30, days % 30, micros % day).map(Interval)
    });
    r.add("isfinite", "date -> bool; timestamp -> bool; timestamptz -> bool", |_, a| {
        Ok(Bool(!a[0].is_infinite()))
    });
    r.add("to_timestamp", "float8 -> timestamptz", |_, a| {
        let micros =
            Some((a[0].float() * 1e6).round_ties_even()).filter(|micros| micros.is_finite());
        check_timestamp(micros.ok_or_else(out_of_range)? as i64).map(TimestampTz)
    });
    r.add("make_date", "year: int4, month: int4, day: int4 -> date", |_, a| {
        join_date(a[0].int(), a[1].int(), a[2].int()).map(Date)
    });
    r.add("make_time", "hour: int4, min: int4, sec: float8 -> time", |_, a| make_time(a).map(Time));
    r.add("make_timestamp", "int4, int4, int4, int4, int4, float8 -> timestamp", |_, a| {
        make_timestamp(a).map(Timestamp)
    });
    r.add("make_timestamptz", "int4, int4, int4, int4, int4, float8 -> timestamptz", |c, a| {
        c.zone().to_utc(make_timestamp(a)?).map(TimestampTz)
    });
    r.add(
        "make_timestamptz",
        "int4, int4, int4, int4, int4, float8, timezone: text -> timestamptz",
        |_, a| shift_zone(make_timestamp(a)?, a[6].str(), false).map(TimestampTz),
    );
    r.add(
        "make_interval",
        "years: int4 = 0, months: int4 = 0, weeks: int4 = 0, days: int4 = 0, \
         hours: int4 = 0, mins: int4 = 0, secs: float8 = 0 -> interval",
        |_, a| {
            let seconds = TimeInterval::from_micros(SECOND).scale(|part| part * a[6].float())?;
            let micros =
                i128::from(a[4].int()) * i128::from(HOUR) + i128::from(a[5].int() * MINUTE);
            TimeInterval::new(a[0].int() * 12 + a[1].int(), a[2].int() * 7 + a[3].int(), micros)?
                .add(seconds, 1)
                .map(Interval)
        },
    );
}
