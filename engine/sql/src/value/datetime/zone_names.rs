//! The ways to name a time zone in input and in arguments: an abbreviation, an IANA name, a POSIX
//! specification or an ISO 8601 offset.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::time::{HOUR, MINUTE, SECOND, add_interval, check_timestamp, map_finite};
use super::time_tokens::{TIME_INPUT_BYTES_MAX, TimeInputError, TimeInputResult, parse_field};
use super::zone::AbbreviationMeaning;
use crate::base::{SqlResult, sqlstate};
use crate::value::{SessionZone, TimeInterval};

pub(crate) const ABBREVIATION_BYTES_MAX: usize = 6;
const MOSCOW_OFFSET: i64 = 3 * HOUR;

/// Maps an abbreviation to its minutes east of UTC, or to the zone whose history it follows.
static ABBREVIATIONS: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    let lines = include_str!("zone_abbreviations.txt").lines().filter(|it| !it.starts_with('#'));
    let entries = lines.filter_map(|line| line.split_once(' '));
    entries.flat_map(|(meaning, names)| names.split(' ').map(move |it| (it, meaning))).collect()
});

/// A time zone that a literal or a function argument names.
#[derive(Clone)]
pub(crate) enum WrittenZone {
    /// Microseconds east of UTC.
    Fixed(i64),
    Rules(SessionZone),
    /// `MSK`, the only abbreviation that has changed its offset and excludes summer time.
    MoscowStandard(SessionZone),
    /// An abbreviation of the session's zone, with its meanings from oldest to latest.
    Abbreviation(&'static [AbbreviationMeaning]),
}

/// Validates the hours, minutes and seconds of an offset, and converts them to microseconds.
pub(crate) fn build_offset([hours, minutes, seconds]: [i64; 3]) -> SqlResult<i64> {
    if !(0..16).contains(&hours) || !(0..60).contains(&minutes) || !(0..60).contains(&seconds) {
        return Err(TimeInputError::OffsetRange.describe(&format!("{hours}:{minutes:02}")));
    }
    Ok(hours * HOUR + minutes * MINUTE + seconds * SECOND)
}

fn split_offset(text: &str) -> TimeInputResult<[i64; 3]> {
    let mut fields = [0; 3];
    for (field, digits) in fields.iter_mut().zip(text.trim_end_matches(':').splitn(3, ':')) {
        *field = parse_field(digits)?;
    }
    Ok(fields)
}

/// Parses an offset without its sign: `5`, `0530` or `05:30[:00]`.
pub(in crate::value) fn parse_iso_offset(text: &str) -> TimeInputResult<i64> {
    let mut fields = split_offset(text)?;
    if text.len() > 2 && !text.contains(':') {
        fields = [fields[0] / 100, fields[0] % 100, 0];
    }
    build_offset(fields).map_err(|_| TimeInputError::OffsetRange)
}

/// Parses a zone such as `UTC+3`, `-05:30` or `AAA5BBB`. Positive offsets are west of UTC.
fn parse_posix_zone(text: &str) -> Option<WrittenZone> {
    let signed = match text.strip_prefix('<') {
        Some(quoted) => quoted.split_once('>')?.1,
        None => text.trim_start_matches(|it| !matches!(it, '0'..='9' | ',' | '+' | '-')),
    };
    let digits = signed.strip_prefix(['+', '-']).unwrap_or(signed);
    if digits.contains(|it: char| it.is_ascii_alphabetic() || it == '<') {
        // Daylight saving time has the rules of the United States by default.
        let rules = if text.contains(',') { "" } else { ",M3.2.0,M11.1.0" };
        return SessionZone::from_posix(&(text.to_ascii_uppercase() + rules))
            .map(WrittenZone::Rules);
    }

    // A POSIX offset must be less than a week.
    let [hours @ 0..168, minutes, seconds] = split_offset(digits).ok()? else { return None };
    let west = hours * HOUR + build_offset([0, minutes, seconds]).ok()?;
    Some(WrittenZone::Fixed(if signed.starts_with('-') { west } else { -west }))
}

impl WrittenZone {
    pub(crate) fn find_abbreviation(name: &str) -> Option<Self> {
        let name = name.to_ascii_uppercase();
        let meaning = ABBREVIATIONS.get(name.as_str())?;
        if let Ok(minutes) = meaning.parse::<i64>() {
            return Some(Self::Fixed(minutes * MINUTE));
        }
        let zone = SessionZone::find(meaning).ok()?;
        Some(if name == "MSK" { Self::MoscowStandard(zone) } else { Self::Rules(zone) })
    }

    /// Finds a zone by its IANA name or POSIX specification.
    pub(in crate::value) fn find_name(name: &str) -> Option<Self> {
        if name.len() > TIME_INPUT_BYTES_MAX {
            return None;
        }
        SessionZone::find(name).ok().map(Self::Rules).or_else(|| parse_posix_zone(name))
    }

    /// Finds the zone of `AT TIME ZONE`. An abbreviation such as `CET` hides the IANA zone.
    pub(crate) fn find(name: &str) -> SqlResult<Self> {
        Self::find_abbreviation(name).or_else(|| Self::find_name(name)).ok_or_else(|| {
            error!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "time zone \"{name}\" not recognized; use a name such as Europe/Paris"
            )
        })
    }

    /// Like [`Self::find`], but a positive offset is east of UTC, as in ISO 8601.
    pub(crate) fn find_iso(name: &str) -> SqlResult<Self> {
        if !name.starts_with(|it| matches!(it, '+' | '-' | '0'..='9')) {
            return Self::find(name);
        }
        match name.strip_prefix(['+', '-']).map(parse_iso_offset) {
            Some(Ok(east)) => Ok(Self::Fixed(if name.starts_with('-') { -east } else { east })),
            _ => Err(error!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "invalid numeric time zone \"{name}\": expected -15:59 to +15:59, with a sign"
            )),
        }
    }

    /// Gives the abbreviation `name` its meaning in the session's zone, if that has ever used it.
    /// `IST` is Israel's by default, but India's in `Asia/Kolkata`.
    pub(crate) fn adapt_to_session(self, name: &str, session: &SessionZone) -> Self {
        if !name.starts_with(char::is_alphabetic) {
            return self;
        }
        session.find_meanings(name).map_or(self, Self::Abbreviation)
    }

    /// The offset of a time without a date, unless it depends on the date.
    pub(in crate::value) fn find_fixed_offset(&self) -> Option<i64> {
        match self {
            Self::Fixed(east) => Some(*east),
            Self::Rules(zone) => zone.is_fixed().then(|| zone.find_offset(0)),
            Self::MoscowStandard(_) => Some(MOSCOW_OFFSET),
            Self::Abbreviation(meanings) => meanings.last().map(|it| it.east),
        }
    }

    /// The microseconds east of UTC at an instant.
    pub(crate) fn find_offset(&self, instant: i64) -> i64 {
        match self {
            Self::Fixed(east) => *east,
            Self::MoscowStandard(zone) if zone.find_abbreviation(instant) != "MSK" => MOSCOW_OFFSET,
            Self::Rules(zone) | Self::MoscowStandard(zone) => zone.find_offset(instant),
            Self::Abbreviation(meanings) => {
                let current = meanings.iter().rfind(|it| it.since <= instant);
                current.or(meanings.first()).map_or(0, |it| it.east)
            }
        }
    }

    pub(crate) fn to_local(&self, instant: i64) -> SqlResult<i64> {
        map_finite(instant, |it| check_timestamp(it.saturating_add(self.find_offset(it))))
    }

    pub(crate) fn to_utc(&self, local: i64) -> SqlResult<i64> {
        let east = match self {
            Self::Fixed(east) => *east,
            Self::Rules(zone) => return zone.to_utc(local),
            Self::MoscowStandard(zone) => self.find_offset(zone.to_utc(local)?),
            Self::Abbreviation(_) => {
                self.find_offset(local.saturating_sub(self.find_offset(local)))
            }
        };
        map_finite(local, |it| check_timestamp(it.saturating_sub(east)))
    }

    pub(crate) fn add_interval(&self, instant: i64, interval: TimeInterval) -> SqlResult<i64> {
        match self {
            Self::Fixed(_) | Self::Abbreviation(_) => {
                self.to_utc(add_interval(self.to_local(instant)?, interval)?)
            }
            Self::Rules(zone) | Self::MoscowStandard(zone) => zone.add_interval(instant, interval),
        }
    }
}
