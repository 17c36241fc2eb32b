//! The dates and times of JSON paths. Unlike SQL values, they keep the offset that they were
//! written with, and their templates must match exactly.

use std::cmp::Ordering;
use std::fmt;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::datetime::time::{
    DAY, HOUR, MINUTE, SECOND, format_date, format_time, join_date,
};
use crate::value::datetime::zone::format_offset;
use crate::value::{SessionZone, SqlType, SqlValue, StructuredType};

/// The fields of a template, longer names first, with the number of digits that each takes.
const TEMPLATE_FIELDS: [(&str, usize); 18] = [
    ("YYYY", 4),
    ("HH24", 2),
    ("TZH", 2),
    ("TZM", 2),
    ("FF1", 1),
    ("FF2", 2),
    ("FF3", 3),
    ("FF4", 4),
    ("FF5", 5),
    ("FF6", 6),
    ("MM", 2),
    ("DD", 2),
    ("MI", 2),
    ("SS", 2),
    ("MS", 3),
    ("US", 6),
    ("TZ", 2),
    ("OF", 2),
];
const SEPARATORS: [char; 8] = ['-', '.', '/', ',', '\'', ';', ':', ' '];
const YEAR_MAX: i64 = 9_999;

/// A date, a time of day or both, in local time.
#[derive(Clone, Copy, Default)]
pub(super) struct PathTime {
    days: Option<i64>,
    micros: Option<i64>,
    /// The offset from UTC, in microseconds.
    offset: Option<i64>,
}

/// The session's zone, which only the `_tz` functions and SQL/JSON may depend on.
pub(super) struct PathZone {
    pub(super) zone: SessionZone,
    pub(super) now_micros: i64,
    pub(super) is_allowed: bool,
}

impl PathZone {
    fn require(&self) -> SqlResult<&SessionZone> {
        if !self.is_allowed {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "this conversion depends on the time zone: use a *_tz() function"
            );
        }
        Ok(&self.zone)
    }
}

impl PathTime {
    fn from_timestamp(local: i64, offset: Option<i64>) -> Self {
        Self { days: Some(local.div_euclid(DAY)), micros: Some(local.rem_euclid(DAY)), offset }
    }

    /// The item for a SQL value, if that is a date or time.
    pub(super) fn from_sql(value: &SqlValue) -> SqlResult<Option<Self>> {
        Ok(Some(match value {
            _ if value.is_infinite() => {
                refuse!("an infinite date in a JSON path", "Pass a finite one.")
            }
            SqlValue::Date(days) if *days > join_date(YEAR_MAX, 12, 31)? => {
                refuse!("a year after 9999 in a JSON path", "Pass an earlier date.")
            }
            SqlValue::Date(days) => Self { days: Some(*days), ..Self::default() },
            SqlValue::Time(micros) => Self { micros: Some(*micros), ..Self::default() },
            SqlValue::Timestamp(local) => Self::from_timestamp(*local, None),
            SqlValue::TimestampTz(utc) => Self::from_timestamp(*utc, Some(0)),
            SqlValue::Structured(it) if it.kind == StructuredType::TimeTz => {
                Self::parse_iso(&it.text)?
            }
            _ => return Ok(None),
        }))
    }

    pub(super) fn sql_type(self) -> SqlType {
        match (self.days, self.micros, self.offset) {
            (_, None, _) => SqlType::Date,
            (None, _, None) => SqlType::Time,
            (None, _, Some(_)) => SqlType::Structured(StructuredType::TimeTz),
            (Some(_), _, None) => SqlType::Timestamp,
            (Some(_), _, Some(_)) => SqlType::TimestampTz,
        }
    }

    /// Microseconds since 1970 or since midnight, in UTC if there is an offset.
    fn instant(self) -> i64 {
        self.days.unwrap_or(0) * DAY + self.micros.unwrap_or(0) - self.offset.unwrap_or(0)
    }

    /// Parses an ISO 8601 date, time or timestamp, with a template that its punctuation suggests.
    pub(super) fn parse_iso(text: &str) -> SqlResult<Self> {
        let time = if text.contains('.') { "HH24:MI:SS.US" } else { "HH24:MI:SS" };
        let date = match text.split_once(':') {
            None => "YYYY-MM-DD",
            Some((start, _)) if start.contains('T') => "YYYY-MM-DD\"T\"",
            Some((start, _)) if start.contains('-') => "YYYY-MM-DD ",
            Some(_) => "",
        };
        let template = [date, if text.contains(':') { time } else { "" }].concat();
        let parsed = Self::parse(text, &template).or_else(|error| {
            if text.contains(':') { Self::parse(text, &(template + "TZ")) } else { Err(error) }
        });
        super::suppress(parsed)?.ok_or_else(|| {
            error!(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                "datetime format is not recognized: \"{text}\""
            )
        })
    }

    /// Parses `text` with a template such as `YYYY-MM-DD`.
    pub(super) fn parse(text: &str, mut template: &str) -> SqlResult<Self> {
        let mut reader =
            TimeReader { rest: text, date: None, time: Self::default(), is_west: false };
        while !template.is_empty() {
            template = reader.read_element(template)?;
        }
        let TimeReader { rest, date, time, is_west } = reader;
        // An offset needs a time of day.
        let is_complete = time.micros.is_some() || (date.is_some() && time.offset.is_none());
        if !is_complete || !rest.trim_ascii().is_empty() {
            return Err(report_mismatch());
        }
        if date.is_some_and(|[year, ..]| year > YEAR_MAX) {
            refuse!("a year after 9999 in a JSON path", "Convert the string in SQL.");
        }
        let days = date.map(|[year, month, day]| join_date(year, month, day)).transpose()?;
        Ok(Self { days, offset: time.offset.map(|it| if is_west { -it } else { it }), ..time })
    }

    /// Gives a value without an offset the offset of the session's zone.
    fn with_offset(self, zone: &PathZone) -> SqlResult<Self> {
        let offset = match (self.offset, self.days) {
            (Some(offset), _) => offset,
            (None, None) => zone.require()?.find_offset(zone.now_micros),
            (None, Some(_)) => self.instant() - zone.require()?.to_utc(self.instant())?,
        };
        Ok(Self { micros: self.micros.or(Some(0)), offset: Some(offset), ..self })
    }

    /// A `timestamptz` in `zone`. Other values are unchanged.
    fn in_zone(self, zone: &SessionZone) -> Self {
        if self.sql_type() != SqlType::TimestampTz {
            return self;
        }
        let offset = zone.find_offset(self.instant());
        Self::from_timestamp(self.instant() + offset, Some(offset))
    }

    /// Drops the offset, after converting a `timestamptz` to the session's zone.
    fn without_offset(self, zone: &PathZone) -> SqlResult<Self> {
        let local = if self.offset.is_some() { self.in_zone(zone.require()?) } else { self };
        Ok(Self { micros: local.micros.or(Some(0)), offset: None, ..local })
    }

    /// Converts it to the type that `method` names.
    pub(super) fn convert(self, method: &str, zone: &PathZone) -> SqlResult<Self> {
        Ok(match (method, self.days) {
            ("datetime", _) => self,
            ("date", Some(_)) => Self { micros: None, ..self.without_offset(zone)? },
            ("timestamp", Some(_)) => self.without_offset(zone)?,
            ("time", _) if self.micros.is_some() => {
                Self { days: None, ..self.without_offset(zone)? }
            }
            ("timestamp_tz", Some(_)) | ("time_tz", None) => self.with_offset(zone)?,
            ("time_tz", _) if self.offset.is_some() => {
                Self { days: None, ..self.in_zone(&zone.zone) }
            }
            _ => bail!(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                "{method} format is not recognized: \"{self}\""
            ),
        })
    }

    /// Rounds the fraction of a second to `digits`.
    pub(super) fn round(self, digits: u32) -> Self {
        let unit = 10_i64.pow(6_u32.saturating_sub(digits));
        let micros = (self.micros.unwrap_or(0) + unit / 2) / unit * unit;
        match self.days {
            Some(days) => Self::from_timestamp(days * DAY + micros, self.offset),
            None => Self { micros: Some(micros), ..self },
        }
    }

    /// Returns `None` for a date and a time of day, which are not comparable.
    pub(super) fn compare(self, other: Self, zone: &PathZone) -> SqlResult<Option<Ordering>> {
        if self.days.is_some() != other.days.is_some() {
            return Ok(None);
        }
        if self.offset.is_some() != other.offset.is_some() {
            return self.with_offset(zone)?.compare(other.with_offset(zone)?, zone);
        }
        // Two `timetz` values of the same instant are ordered by offset, from east to west.
        let tie =
            if self.days.is_some() { Ordering::Equal } else { other.offset.cmp(&self.offset) };
        Ok(Some(self.instant().cmp(&other.instant()).then(tie)))
    }
}

impl fmt::Display for PathTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<_> =
            self.days.map(format_date).into_iter().chain(self.micros.map(format_time)).collect();
        f.write_str(&parts.join("T"))?;
        self.offset.map_or(Ok(()), |offset| f.write_str(&format_offset(offset, true)))
    }
}

fn report_mismatch() -> SqlError {
    error!(sqlstate::INVALID_DATETIME_FORMAT, "the string does not match the datetime format")
}

/// Collects the fields of a string while following a template.
struct TimeReader<'a> {
    rest: &'a str,
    /// The year, month and day.
    date: Option<[i64; 3]>,
    time: PathTime,
    /// Whether the offset from UTC is negative.
    is_west: bool,
}

impl TimeReader<'_> {
    /// Reads the first element of `template`, and returns the remaining ones.
    fn read_element<'t>(&mut self, template: &'t str) -> SqlResult<&'t str> {
        let is_next =
            |name: &str| template.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name));
        // `SSSS`, the second of the day, is unsupported and must not be read as `SS` twice.
        if let Some((field, width)) = TEMPLATE_FIELDS.into_iter().find(|it| is_next(it.0))
            && !is_next("SSSS")
        {
            let after = &template[field.len()..];
            // A number that another field follows directly has a fixed width.
            self.read_field(field, if after.starts_with(char::is_alphabetic) { width } else { 9 })?;
            return Ok(after);
        }
        let (literal, after) = match template.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None if template.starts_with(SEPARATORS) => template.split_at(1),
            None => {
                refuse!("this template of datetime()", "Use YYYY, MM, DD, HH24, MI, SS, US and TZ.")
            }
        };
        self.rest = self.rest.strip_prefix(literal).ok_or_else(report_mismatch)?;
        Ok(after)
    }

    /// Reads a number of at most `digits_max` digits, which must be less than `end`.
    fn read_number(&mut self, digits_max: usize, end: i64) -> SqlResult<i64> {
        let length = self.rest.bytes().take(digits_max).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        match digits.parse() {
            Ok(number) if number < end => Ok(number),
            Ok(_) => bail!(
                sqlstate::DATETIME_FIELD_OVERFLOW,
                "date/time field value out of range: \"{digits}\""
            ),
            Err(_) => Err(report_mismatch()),
        }
    }

    fn read_field(&mut self, field: &str, digits_max: usize) -> SqlResult<()> {
        self.rest = self.rest.trim_ascii_start();
        if let Some(at) = ["YYYY", "MM", "DD"].iter().position(|name| *name == field) {
            let number = self.read_number(digits_max, i64::MAX)?;
            self.date.get_or_insert([0, 1, 1])[at] = number;
            return Ok(());
        }
        let micros = match field {
            "TZ" | "OF" | "TZH" | "TZM" => return self.read_offset(field),
            "HH24" => self.read_number(digits_max, 24)? * HOUR,
            "MI" => self.read_number(digits_max, 60)? * MINUTE,
            "SS" => self.read_number(digits_max, 60)? * SECOND,
            _ => {
                // The remaining fields are fractions of a second.
                let before = self.rest.len();
                let fraction = self.read_number(digits_max.min(6), SECOND)?;
                let digit_count = before - self.rest.len();
                let micros = fraction * 10_i64.pow((6 - digit_count) as u32);
                let digits = field.strip_prefix("FF").and_then(|it| it.parse().ok()).unwrap_or(6);
                PathTime { micros: Some(micros), ..PathTime::default() }.round(digits).instant()
            }
        };
        *self.time.micros.get_or_insert(0) += micros;
        Ok(())
    }

    fn read_offset(&mut self, field: &str) -> SqlResult<()> {
        let letters = self.rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        let offset = if field == "TZM" {
            self.read_number(2, 60)? * MINUTE
        } else if field == "TZ" && letters > 0 {
            let (name, rest) = self.rest.split_at(letters);
            self.rest = rest;

            // Find the abbreviation's offset by reading one arbitrary time in it and in UTC.
            let read = |zone: &str| {
                SqlValue::parse(&format!("2020-01-01 12:00 {zone}"), &SqlType::TimestampTz)
            };
            read("UTC")?.int() - read(name)?.int()
        } else {
            self.is_west = self.rest.starts_with('-');
            self.rest = self.rest.strip_prefix(['+', '-']).unwrap_or(self.rest);
            self.read_number(2, 16)? * HOUR
        };
        *self.time.offset.get_or_insert(0) += offset;
        match self.rest.strip_prefix(':') {
            Some(minutes) if matches!(field, "TZ" | "OF") => {
                self.rest = minutes;
                self.read_offset("TZM")
            }
            _ => Ok(()),
        }
    }
}
