//! Reads dates, times and timestamps, as PostgreSQL does.

use super::calendar::{JULIAN_DAY_OF_1970, MONTHS, WEEKDAYS, count_days, split_date};
use super::date_style::DateOrder;
use super::relative_times::RELATIVE_WORDS;
use super::time::{DAY, HOUR, INFINITY, check_date, join_date, join_timestamp};
use super::time_tokens::TimeInputError::{FieldRange, Relative, Syntax, UnknownZone};
use super::time_tokens::TimeTokenKind::{Clock, Compound, Number, Word};
use super::time_tokens::{
    TimeInputResult, TimeToken, join_clock, parse_clock, parse_field, split_fraction, split_tokens,
};
use super::zone_names::{WrittenZone, parse_iso_offset};
use crate::base::SqlResult;
use crate::value::structured::build_zoned_time;
use crate::value::{SessionZone, SqlValue};

#[derive(Clone, Copy, PartialEq, Eq)]
enum DateWord {
    Month(i64),
    Weekday,
    /// The hours that AM or PM adds.
    Meridiem(i64),
    Era {
        is_bc: bool,
    },
    /// `J`, before a Julian day.
    JulianPrefix,
    /// `T`, before a time.
    TimePrefix,
    DaylightSaving,
    Noise,
}

fn find_word(word: &str) -> Option<DateWord> {
    let is_match = |name: &&str| [*name, &name[..3]].iter().any(|it| it.eq_ignore_ascii_case(word));
    Some(match word {
        "t" => DateWord::TimePrefix,
        "j" | "jd" | "julian" => DateWord::JulianPrefix,
        "am" => DateWord::Meridiem(0),
        "pm" => DateWord::Meridiem(12),
        "ad" | "bc" => DateWord::Era { is_bc: word == "bc" },
        "dst" => DateWord::DaylightSaving,
        "at" | "on" => DateWord::Noise,
        "sept" => DateWord::Month(9),
        "tues" | "weds" | "thur" | "thurs" => DateWord::Weekday,
        _ if WEEKDAYS.iter().any(is_match) => DateWord::Weekday,
        _ => DateWord::Month(MONTHS.iter().position(is_match)? as i64 + 1),
    })
}

fn set_once<T>(field: &mut Option<T>, value: T) -> TimeInputResult<()> {
    if field.replace(value).is_some() { Err(Syntax) } else { Ok(()) }
}

/// The fields that the tokens so far have given.
#[derive(Default)]
struct DateTimeFields {
    /// Whether the input cannot have a date, so that all numbers are times.
    is_time_only: bool,
    order: DateOrder,
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    has_short_year: bool,
    has_month_name: bool,
    /// Whether `day` counts from the start of the year.
    is_ordinal: bool,
    is_julian: bool,
    is_bc: Option<bool>,
    weekday: Option<()>,
    micros: Option<i128>,
    meridiem: Option<i64>,
    zone: Option<WrittenZone>,
    /// The word that names the zone, unless that is UTC.
    abbreviation: Option<String>,
    daylight_saving: Option<()>,
    /// The prefix that applies to the next token.
    prefix: Option<DateWord>,
}

impl DateTimeFields {
    fn count_date_fields(&self) -> usize {
        if self.is_time_only {
            3
        } else {
            [self.year, self.month, self.day].iter().flatten().count()
        }
    }

    fn set_year(&mut self, digits: &str) -> TimeInputResult<()> {
        self.has_short_year = digits.len() <= 2;
        set_once(&mut self.year, parse_field(digits)?)
    }

    /// Assigns a number to the next field of the date.
    fn read_date_field(&mut self, digits: &str) -> TimeInputResult<()> {
        let number = parse_field(digits)?;
        match (self.year, self.month, self.day) {
            (Some(_), None, None) if digits.len() == 3 && (1..=366).contains(&number) => {
                self.is_ordinal = true;
                self.month = Some(1);
                set_once(&mut self.day, number)
            }
            (None, month, None)
                if (digits.len() >= 3 || self.order == DateOrder::Ymd)
                    && (month.is_none() || self.has_month_name) =>
            {
                self.set_year(digits)
            }
            (None, None, None) if self.order == DateOrder::Dmy => set_once(&mut self.day, number),
            // In `8 January 1999`, the first number turns out to be the day.
            (Some(_), Some(_), None)
                if self.has_month_name && self.has_short_year && digits.len() >= 3 =>
            {
                self.day = self.year.take();
                self.set_year(digits)
            }
            (_, None, _) => set_once(&mut self.month, number),
            (_, _, None) => set_once(&mut self.day, number),
            _ => self.set_year(digits),
        }
    }

    /// Reads a date whose fields are joined by punctuation. A month's name is taken first, because
    /// it decides what the numbers mean.
    fn read_joined_date(&mut self, text: &str) -> TimeInputResult<()> {
        let parts = text.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
        let is_name = |part: &&str| part.starts_with(char::is_alphabetic);
        for name in parts.clone().filter(is_name) {
            let Some(DateWord::Month(month)) = find_word(name) else { return Err(Syntax) };
            set_once(&mut self.month, month)?;
            self.has_month_name = true;
        }
        parts.filter(|it| !is_name(it)).try_for_each(|digits| self.read_date_field(digits))?;
        if self.count_date_fields() == 3 { Ok(()) } else { Err(Syntax) }
    }

    /// Reads `HHMM` or `HHMMSS`.
    fn read_packed_time(&mut self, text: &str) -> TimeInputResult<()> {
        let (digits, fraction) = split_fraction(text)?;
        if !matches!(digits.len(), 4 | 6) {
            return Err(Syntax);
        }
        let micros = join_clock([&digits[..2], &digits[2..4], &digits[4..]], fraction)?;
        set_once(&mut self.micros, micros)
    }

    fn read_julian_day(&mut self, text: &str) -> TimeInputResult<()> {
        let (digits, fraction) = split_fraction(text)?;
        let (year, month, day) = split_date(parse_field(digits)? - JULIAN_DAY_OF_1970);
        if digits.len() < text.len() {
            set_once(&mut self.micros, (fraction * DAY as f64) as i128)?;
        }
        self.is_julian = true;
        set_once(&mut self.year, year)?;
        set_once(&mut self.month, month)?;
        set_once(&mut self.day, day)
    }

    fn read_number(&mut self, text: &str, prefix: Option<DateWord>) -> TimeInputResult<()> {
        let count = self.count_date_fields();
        if prefix == Some(DateWord::JulianPrefix) {
            self.read_julian_day(text)
        } else if count == 0 && text.contains('.') {
            self.read_joined_date(text)
        } else if count == 3 || text.contains('.') {
            self.read_packed_time(text)
        } else if text.len() >= 6 && (count == 0 || self.micros.is_none()) {
            let (year, rest) = text.split_at(text.len() - 4);
            self.set_year(year)?;
            set_once(&mut self.month, parse_field(&rest[..2])?)?;
            set_once(&mut self.day, parse_field(&rest[2..])?)
        } else {
            self.read_date_field(text)
        }
    }

    fn read_compound(&mut self, text: &str, prefix: Option<DateWord>) -> TimeInputResult<()> {
        if prefix.is_none() && self.day.is_none() && !self.is_time_only {
            return self.read_joined_date(text);
        }
        if text.starts_with(char::is_alphabetic) {
            return set_once(&mut self.zone, WrittenZone::find_name(text).ok_or(UnknownZone)?);
        }
        let (number, west) = text.split_once('-').ok_or(Syntax)?;
        self.read_number(number, prefix)?;
        set_once(&mut self.zone, WrittenZone::Fixed(-parse_iso_offset(west)?))
    }

    fn read_word(&mut self, word: &str) -> TimeInputResult<()> {
        match find_word(word) {
            Some(DateWord::Month(month)) => {
                // In `8 January`, the number turns out to be the day.
                if !self.has_month_name && self.day.is_none() {
                    self.day = self.month.take_if(|number| (1..=31).contains(&*number));
                }
                self.has_month_name = true;
                set_once(&mut self.month, month)
            }
            Some(DateWord::Weekday) => set_once(&mut self.weekday, ()),
            Some(DateWord::Meridiem(hours)) => set_once(&mut self.meridiem, hours),
            Some(DateWord::Era { is_bc }) => set_once(&mut self.is_bc, is_bc),
            Some(DateWord::DaylightSaving) => set_once(&mut self.daylight_saving, ()),
            Some(DateWord::TimePrefix) if self.count_date_fields() < 3 => Err(Syntax),
            Some(prefix @ (DateWord::TimePrefix | DateWord::JulianPrefix)) => {
                set_once(&mut self.prefix, prefix)
            }
            Some(DateWord::Noise) => Ok(()),
            None if RELATIVE_WORDS.contains(&word) => Err(Relative),
            None if word == "allballs" => {
                set_once(&mut self.micros, 0)?;
                set_once(&mut self.zone, WrittenZone::Fixed(0))
            }
            None => {
                if !matches!(word, "z" | "utc") {
                    self.abbreviation = Some(word.to_owned());
                }
                set_once(&mut self.zone, WrittenZone::find(word).map_err(|_| Syntax)?)
            }
        }
    }

    fn read_token(&mut self, token: TimeToken<'_>) -> TimeInputResult<()> {
        match (token.sign, token.kind, self.prefix.take()) {
            (Some(sign), _, None) => {
                set_once(&mut self.zone, WrittenZone::Fixed(sign * parse_iso_offset(token.text)?))
            }
            (None, Number, prefix) => self.read_number(token.text, prefix),
            (None, Compound, prefix) => self.read_compound(token.text, prefix),
            (None, Clock, None | Some(DateWord::TimePrefix)) => {
                set_once(&mut self.micros, parse_clock(token.text)?)
            }
            (None, Word, None) => self.read_word(token.text),
            _ => Err(Syntax),
        }
    }

    fn find_days(&self) -> TimeInputResult<Option<i64>> {
        let (year, month, day) = match (self.year, self.month, self.day) {
            (Some(year), Some(month), Some(day)) => (year, month, day),
            (None, None, None) => return Ok(None),
            (_, Some(0 | 13..), _) | (_, _, Some(0 | 32..)) => return Err(FieldRange),
            _ => return Err(Syntax),
        };
        let is_bc = self.is_bc == Some(true);
        let year = match year {
            _ if self.is_julian => year,
            _ if self.has_short_year && !is_bc => year + if year < 70 { 2_000 } else { 1_900 },
            0 => return Err(FieldRange),
            _ if is_bc => 1 - year,
            _ => year,
        };
        let days = if self.is_ordinal {
            check_date(count_days(year, month, day))
        } else {
            join_date(year, month, day)
        };
        days.map(Some).map_err(|_| FieldRange)
    }

    fn find_micros(&self) -> TimeInputResult<i64> {
        let micros = i64::try_from(self.micros.unwrap_or(0)).map_err(|_| FieldRange)?;
        match self.meridiem {
            None if micros <= DAY => Ok(micros),
            Some(hours) if micros < 13 * HOUR => Ok(micros % (12 * HOUR) + hours * HOUR),
            _ => Err(FieldRange),
        }
    }

    fn read(mut self, lowercase: &str) -> TimeInputResult<DateTimeInput> {
        for token in split_tokens(lowercase, |word| find_word(word).is_some())? {
            self.read_token(token)?;
        }
        if self.prefix.is_some() {
            return Err(Syntax);
        }
        let days = self.find_days()?;
        let micros = self.find_micros()?;
        let zone = match (self.zone, self.daylight_saving) {
            (zone, None) => zone,
            (Some(WrittenZone::Fixed(east)), Some(())) => Some(WrittenZone::Fixed(east + HOUR)),
            _ => return Err(Syntax),
        };
        let abbreviation = if self.daylight_saving.is_none() { self.abbreviation } else { None };
        Ok(DateTimeInput { days, micros, has_time: self.micros.is_some(), zone, abbreviation })
    }
}

/// The parts of a date, time or timestamp.
pub(crate) struct DateTimeInput {
    days: Option<i64>,
    pub(crate) micros: i64,
    has_time: bool,
    zone: Option<WrittenZone>,
    /// The word that names the zone, unless that is UTC.
    abbreviation: Option<String>,
}

impl DateTimeInput {
    /// Parses input that must have a date.
    pub(crate) fn parse_date(text: &str) -> SqlResult<Self> {
        Self::parse_ordered(text, DateOrder::Mdy)
    }

    /// Like [`Self::parse_date`], but reads ambiguous fields in `order`.
    pub(crate) fn parse_ordered(text: &str, order: DateOrder) -> SqlResult<Self> {
        let days = match text.trim_ascii().to_ascii_lowercase().as_str() {
            "epoch" => 0,
            "infinity" | "+infinity" => INFINITY,
            "-infinity" => -INFINITY,
            other => {
                let fields = DateTimeFields { order, ..DateTimeFields::default() };
                let input = fields.read(other).map_err(|it| it.describe(text))?;
                return if input.days.is_some() { Ok(input) } else { Err(Syntax.describe(text)) };
            }
        };
        Ok(Self {
            days: Some(days),
            micros: 0,
            has_time: false,
            abbreviation: None,
            zone: Some(WrittenZone::Fixed(0)),
        })
    }

    /// Parses input that must have a time.
    pub(crate) fn parse_time(text: &str) -> SqlResult<Self> {
        let lowercase = text.trim_ascii().to_ascii_lowercase();
        let time_only = DateTimeFields { is_time_only: true, ..DateTimeFields::default() };
        let read = time_only.read(&lowercase).or_else(|error| {
            DateTimeFields::default()
                .read(&lowercase)
                .map_err(|it| if it == Syntax { error } else { it })
        });
        let input = read.map_err(|it| it.describe(text))?;
        // The offset of a region such as `Europe/Paris` depends on the date.
        let is_varying =
            |zone: &WrittenZone| text.contains('/') && zone.find_fixed_offset().is_none();
        let lacks_date = input.days.is_none() && input.zone.as_ref().is_some_and(is_varying);
        if input.has_time && !lacks_date { Ok(input) } else { Err(Syntax.describe(text)) }
    }

    /// Parses a `timetz`. A zone such as `Europe/Paris` needs a date, on which its offset depends.
    pub(crate) fn parse_zoned_time(text: &str, session: &SessionZone) -> SqlResult<SqlValue> {
        let mut input = Self::parse_time(text)?;
        let name = input.abbreviation.take().unwrap_or_default();
        input.zone = input.zone.map(|zone| zone.adapt_to_session(&name, session));
        let offset = match &input.zone {
            Some(zone) if input.days.is_none() => {
                zone.find_fixed_offset().ok_or_else(|| Syntax.describe(text))?
            }
            _ => input.to_local()? - input.to_utc()?,
        };
        Ok(build_zoned_time(input.micros, offset))
    }

    /// Whether the input has neither a zone nor an offset.
    pub(crate) fn is_local(&self) -> bool {
        self.zone.is_none()
    }

    /// Whether [`Self::to_instant`] can depend on the session's zone.
    pub(crate) fn depends_on_session(&self) -> bool {
        self.is_local() || self.abbreviation.is_some()
    }

    pub(crate) fn to_instant(&self, session: &SessionZone) -> SqlResult<i64> {
        let local = self.to_local()?;
        let Some(zone) = self.zone.clone() else { return session.to_utc(local) };
        let name = self.abbreviation.as_deref().unwrap_or_default();
        zone.adapt_to_session(name, session).to_utc(local)
    }

    pub(crate) fn to_date(&self) -> i64 {
        self.days.unwrap_or(0)
    }

    pub(crate) fn to_local(&self) -> SqlResult<i64> {
        join_timestamp(self.to_date(), self.micros)
    }

    /// The instant, if input without a zone is in UTC.
    pub(crate) fn to_utc(&self) -> SqlResult<i64> {
        let local = self.to_local()?;
        self.zone.as_ref().map_or(Ok(local), |zone| zone.to_utc(local))
    }
}
