//! Formats and parses timestamps.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};

/// The length of a timestamp as [`rfc3339`] writes it.
pub(crate) const RFC3339_BYTES: usize = 24;

/// RFC 3339 in UTC with milliseconds, such as `2026-01-02T03:04:05.678Z`.
pub fn rfc3339(unix_ms: u64) -> String {
    String::from_utf8_lossy(&rfc3339_bytes(unix_ms)).into_owned()
}

/// RFC 3339 in UTC with milliseconds, as ASCII.
pub(crate) fn rfc3339_bytes(unix_ms: u64) -> [u8; RFC3339_BYTES] {
    let ms = i64::try_from(unix_ms).unwrap_or(i64::MAX);
    let time = Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX);
    civil_bytes(Offset::UTC.to_datetime(time))
}

/// Formats a UTC time as RFC 3339, truncated to milliseconds.
fn civil_bytes(utc: DateTime) -> [u8; RFC3339_BYTES] {
    // Fill in the digits directly: every write formats two timestamps, and a general formatter
    // would parse its pattern each time.
    let mut text = *b"0000-00-00T00:00:00.000Z";
    let parts = [
        (0..4, i32::from(utc.year())),
        (5..7, utc.month().into()),
        (8..10, utc.day().into()),
        (11..13, utc.hour().into()),
        (14..16, utc.minute().into()),
        (17..19, utc.second().into()),
        (20..23, utc.millisecond().into()),
    ];
    for (range, number) in parts {
        let mut rest = number.unsigned_abs();
        for digit in text[range].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
    }
    text
}

/// Parses RFC 3339 in UTC, ending in `Z`, into milliseconds since the epoch. Returns 0 for earlier
/// times, and `None` for any other format.
pub(crate) fn unix_ms(text: &str) -> Option<u64> {
    // Check the format first, because `jiff` also accepts formats that do not sort chronologically.
    let form = b"0000-00-00T00:00:00";
    let (seconds, fraction) = text.strip_suffix('Z')?.split_at_checked(form.len())?;
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let fits = |(found, expected): (u8, &u8)| {
        if *expected == b'0' { found.is_ascii_digit() } else { found == *expected }
    };
    let well_formed = seconds.bytes().zip(form).all(fits)
        && (fraction.is_empty()
            || fraction.strip_prefix('.').is_some_and(|rest| !rest.is_empty() && digits(rest)));
    let time: Timestamp = well_formed.then(|| text.parse().ok())??;
    Some(u64::try_from(time.as_millisecond()).unwrap_or(0))
}

/// A parsed timestamp, in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ParsedTime(DateTime);

impl ParsedTime {
    /// Parses common forms of ISO 8601: a date, optionally followed by `T`, `t` or a space and a
    /// time of day. Minutes, seconds and the fraction are optional. The time is in UTC unless an
    /// offset follows instead of `Z`. Returns `None` for anything else.
    ///
    /// Index entries depend on this (`proto::Index::reads_times`), so the accepted formats and
    /// their meanings must never change.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut rest = TimeParser(text.as_bytes());
        let year = rest.parse_digits(4)?;
        rest.take_one_of(b"-")?;
        let month = rest.parse_digits(2)?;
        rest.take_one_of(b"-")?;
        let date = Date::new(year, month as i8, rest.parse_digits(2)? as i8).ok()?;
        if rest.0.is_empty() {
            return Some(Self(date.to_datetime(Time::midnight())));
        }
        rest.take_one_of(b"Tt ")?;
        let (hour, mut minute, mut second, mut nanosecond) = (rest.parse_digits(2)?, 0, 0, 0);
        if rest.take_one_of(b":").is_some() {
            minute = rest.parse_digits(2)?;
            if rest.take_one_of(b":").is_some() {
                second = rest.parse_digits(2)?;
                nanosecond = rest.parse_fraction()?;
            }
        }
        let offset_minutes = rest.offset_minutes()?;
        if !rest.0.is_empty() {
            return None;
        }
        // A leap second is the first one of the next minute.
        let leap = i64::from(second == 60);
        let time =
            Time::new(hour as i8, minute as i8, second.min(60) as i8 - leap as i8, nanosecond)
                .ok()?;
        let to_utc = SignedDuration::from_secs(leap - 60 * i64::from(offset_minutes));
        let utc = date.to_datetime(time).saturating_add(to_utc);
        // Keep the year at four digits, so that strings sort chronologically.
        Some(Self(utc.max(Date::constant(0, 1, 1).to_datetime(Time::midnight()))))
    }

    /// In the form of [`rfc3339`], truncated to milliseconds.
    pub(crate) fn rfc3339(self) -> String {
        String::from_utf8_lossy(&civil_bytes(self.0)).into_owned()
    }

    /// In the form of [`rfc3339`], followed by any sub-millisecond digits. Such strings sort
    /// chronologically.
    pub(crate) fn sortable(self) -> String {
        let mut text = self.rfc3339();
        if !self.is_whole_ms() {
            let finer = format!("{:06}", self.0.subsec_nanosecond() % 1_000_000);
            text.push_str(finer.trim_end_matches('0'));
        }
        text
    }

    /// Whether it has no sub-millisecond part.
    pub(crate) fn is_whole_ms(self) -> bool {
        self.0.subsec_nanosecond() % 1_000_000 == 0
    }

    /// A millisecond later.
    pub(crate) fn next_ms(self) -> Self {
        Self(self.0.saturating_add(SignedDuration::from_millis(1)))
    }

    /// In milliseconds since the epoch, or 0 for earlier times. Returns `None` at the very end of
    /// the year 9999.
    pub(crate) fn unix_ms(self) -> Option<u64> {
        let time = Offset::UTC.to_timestamp(self.0).ok()?;
        Some(u64::try_from(time.as_millisecond()).unwrap_or(0))
    }
}

/// The remaining text.
struct TimeParser<'t>(&'t [u8]);

impl TimeParser<'_> {
    /// Parses a number of exactly `digits` digits, at most four.
    fn parse_digits(&mut self, digits: usize) -> Option<i16> {
        let (number, rest) = self.0.split_at_checked(digits)?;
        let add =
            |sum: i16, byte: &u8| byte.is_ascii_digit().then(|| sum * 10 + i16::from(byte - b'0'));
        let number = number.iter().try_fold(0, add)?;
        self.0 = rest;
        Some(number)
    }

    /// Consumes and returns the next byte if it is in `bytes`.
    fn take_one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        let (first, rest) = self.0.split_first().filter(|(first, _)| bytes.contains(first))?;
        self.0 = rest;
        Some(*first)
    }

    /// Parses an optional fraction of a second into nanoseconds. Returns `None` for a decimal point
    /// without digits.
    fn parse_fraction(&mut self) -> Option<i32> {
        if self.take_one_of(b".,").is_none() {
            return Some(0);
        }
        let length = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.0.split_at(length);
        self.0 = rest;
        let nine = digits.iter().chain(std::iter::repeat(&b'0')).take(9);
        (length > 0).then(|| nine.fold(0, |sum, byte| sum * 10 + i32::from(byte - b'0')))
    }

    /// Parses `Z`, `+02:00`, `+0200`, `+02` or an absent offset into minutes east of UTC.
    fn offset_minutes(&mut self) -> Option<i32> {
        // A `+` that was not encoded in a URL arrives as a space.
        let follows_space = self.take_one_of(b" ").is_some();
        let sign = match self.take_one_of(b"Zz+-") {
            Some(b'Z' | b'z') => return Some(0),
            Some(b'-') => -1,
            None if !follows_space => return Some(0),
            _ => 1,
        };
        let hours = self.parse_digits(2)?;
        let minutes = match self.take_one_of(b":") {
            None if self.0.is_empty() => 0,
            _ => self.parse_digits(2)?,
        };
        (hours < 24 && minutes < 60).then(|| sign * i32::from(hours * 60 + minutes))
    }
}

/// If the clock is behind the last assigned time by less than this, that time is reused until the
/// clock catches up. Clocks of successive leaders differ slightly, and `_updated_at` should not go
/// backwards because of that. A larger difference means that a clock was wrong.
pub(crate) const CLOCK_REGRESSION_MS_MIN: u64 = 10_000;

#[cfg(test)]
mod tests {
    use super::{ParsedTime, rfc3339, unix_ms};

    #[test]
    fn timestamps_read_back_as_written() {
        for ms in [0, 1, 1_700_000_000_120, 4_102_444_800_000] {
            assert_eq!(unix_ms(&rfc3339(ms)), Some(ms));
        }
        assert_eq!(unix_ms("2023-11-14T22:13:20Z"), Some(1_700_000_000_000));
        assert_eq!(unix_ms("1969-12-31T23:59:59Z"), Some(0));
        let odd = [
            "2023-11-14 22:13:20Z",
            "2023-11-14T22:13Z",
            "20231114T221320Z",
            "2023-11-14t22:13:20Z",
            "2023-11-14T22:13:20,5Z",
        ];
        for none in odd.into_iter().chain([
            "+002023-11-14T22:13:20Z",
            "2023-11-14T22:13:20.Z",
            "2023-02-30T00:00:00Z",
        ]) {
            assert_eq!(unix_ms(none), None, "{none}");
        }
        for none in [
            "",
            "Z",
            "soon",
            "2023-11-14",
            "2023-11-14T22:13:20",
            "2023-11-14T23:13:20+01:00",
            "1700000000",
        ] {
            assert_eq!(unix_ms(none), None, "{none}");
        }
    }

    #[test]
    fn timestamps_always_have_milliseconds() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(1_700_000_000_120), "2023-11-14T22:13:20.120Z");
        assert_eq!(rfc3339(1_709_164_799_009), "2024-02-28T23:59:59.009Z");
        assert_eq!(rfc3339(u64::MAX), "9999-12-30T22:00:00.999Z");
    }

    #[test]
    fn timestamps_are_parsed_in_common_notations() {
        for (text, utc) in [
            ("2026-12-20T10:00:04.861Z", "2026-12-20T10:00:04.861Z"),
            ("2026-12-20T10:00:04.8619999Z", "2026-12-20T10:00:04.861Z"),
            ("2026-12-20t10:00:04z", "2026-12-20T10:00:04.000Z"),
            ("2026-12-20 10:00:04,5", "2026-12-20T10:00:04.500Z"),
            ("2026-12-20T10:00Z", "2026-12-20T10:00:00.000Z"),
            ("2026-12-20T10:00", "2026-12-20T10:00:00.000Z"),
            ("2026-12-20T10", "2026-12-20T10:00:00.000Z"),
            ("2026-12-20", "2026-12-20T00:00:00.000Z"),
            ("2026-12-20T01:00:04+02:00", "2026-12-19T23:00:04.000Z"),
            ("2026-12-20T01:00:04 02:00", "2026-12-19T23:00:04.000Z"),
            ("2026-12-20 01:00:04 +0200", "2026-12-19T23:00:04.000Z"),
            ("2026-12-31T23:30-03:30", "2027-01-01T03:00:00.000Z"),
            ("2026-12-20T01:00:04.5+02", "2026-12-19T23:00:04.500Z"),
            ("2016-12-31T23:59:60Z", "2017-01-01T00:00:00.000Z"),
            ("0000-01-01T00:00+01:00", "0000-01-01T00:00:00.000Z"),
            ("9999-12-31T23:59:59.999Z", "9999-12-31T23:59:59.999Z"),
            ("9999-12-31T23:59:59.999-01:00", "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(
                ParsedTime::parse(text).map(ParsedTime::rfc3339).as_deref(),
                Some(utc),
                "{text}"
            );
        }
        for none in [
            "",
            "soon",
            "2026",
            "2026-12",
            "20.12.2026",
            "20261220T100004Z",
            "2026-02-30",
            "2026-12-20T",
            "2026-12-20T24:00Z",
            "2026-12-20T10:60Z",
            "2026-12-20T10:00:61Z",
            "2026-12-20T10:00:04.Z",
            "2026-12-20T10:00:04 ",
            "2026-12-20T10:00:04+24:00",
            "2026-12-20T10:00:04+2",
            "2026-12-20T10:00:04+02:00[Europe/Oslo]",
            "2026-12-20T10:00:04Z!",
            "+2026-12-20",
        ] {
            assert_eq!(ParsedTime::parse(none), None, "{none}");
        }
        let fine = ParsedTime::parse("2026-12-20T10:00:04.8611Z").unwrap();
        assert!(!fine.is_whole_ms() && fine.next_ms().rfc3339() == "2026-12-20T10:00:04.862Z");
        assert_eq!(
            ParsedTime::parse("2023-11-14T23:13:20.12+01:00").unwrap().unix_ms(),
            Some(1_700_000_000_120)
        );
        assert_eq!(ParsedTime::parse("1969-12-31").unwrap().unix_ms(), Some(0));
    }
}
