//! Parses a date template of `to_char`, `to_date` or `to_timestamp`, such as `FMDDth Mon YYYY`,
//! into fields, separators and literal characters.

use self::DatePattern::*;
use super::words::{LetterCase, eat_keyword, eat_literal};

/// The meaning of a template keyword. A `u32` counts digits: `YY` is `Year(2)`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DatePattern {
    Year(u32),
    YearWithComma,
    IsoYear(u32),
    Century,
    Era { has_periods: bool },
    Quarter,
    Month,
    MonthName { is_short: bool },
    RomanMonth,
    WeekOfYear,
    WeekOfMonth,
    IsoWeek,
    DayOfYear,
    IsoDayOfYear,
    DayOfMonth,
    Weekday,
    IsoWeekday,
    WeekdayName { is_short: bool },
    JulianDay,
    Hour12,
    Hour24,
    Meridiem { has_periods: bool },
    Minute,
    Second,
    SecondOfDay,
    Millisecond,
    Microsecond,
    Fraction(u32),
    ZoneName,
    ZoneOffset,
    ZoneHour,
    ZoneMinute,
    FixedFormat,
}

/// The first match wins, so a keyword precedes its prefixes.
const KEYWORDS: &[(&str, DatePattern)] = &[
    ("YYYY", Year(4)),
    ("MM", Month),
    ("DDD", DayOfYear),
    ("DD", DayOfMonth),
    ("HH24", Hour24),
    ("HH12", Hour12),
    ("HH", Hour12),
    ("MI", Minute),
    ("SSSSS", SecondOfDay),
    ("SSSS", SecondOfDay),
    ("SS", Second),
    ("MS", Millisecond),
    ("US", Microsecond),
    ("Y,YYY", YearWithComma),
    ("YYY", Year(3)),
    ("YY", Year(2)),
    ("Y", Year(1)),
    ("Month", MonthName { is_short: false }),
    ("Mon", MonthName { is_short: true }),
    ("Day", WeekdayName { is_short: false }),
    ("Dy", WeekdayName { is_short: true }),
    ("D", Weekday),
    ("AM", Meridiem { has_periods: false }),
    ("PM", Meridiem { has_periods: false }),
    ("A.M.", Meridiem { has_periods: true }),
    ("P.M.", Meridiem { has_periods: true }),
    ("AD", Era { has_periods: false }),
    ("BC", Era { has_periods: false }),
    ("A.D.", Era { has_periods: true }),
    ("B.C.", Era { has_periods: true }),
    ("IDDD", IsoDayOfYear),
    ("ID", IsoWeekday),
    ("IW", IsoWeek),
    ("IYYY", IsoYear(4)),
    ("IYY", IsoYear(3)),
    ("IY", IsoYear(2)),
    ("I", IsoYear(1)),
    ("CC", Century),
    ("Q", Quarter),
    ("RM", RomanMonth),
    ("WW", WeekOfYear),
    ("W", WeekOfMonth),
    ("J", JulianDay),
    ("FF1", Fraction(1)),
    ("FF2", Fraction(2)),
    ("FF3", Fraction(3)),
    ("FF4", Fraction(4)),
    ("FF5", Fraction(5)),
    ("FF6", Fraction(6)),
    ("TZH", ZoneHour),
    ("TZM", ZoneMinute),
    ("TZ", ZoneName),
    ("OF", ZoneOffset),
    ("FX", FixedFormat),
];

impl DatePattern {
    /// Whether its value is written as an unsigned number.
    pub(super) fn is_number(self) -> bool {
        !matches!(
            self,
            Era { .. }
                | MonthName { .. }
                | RomanMonth
                | WeekdayName { .. }
                | Meridiem { .. }
                | ZoneName
                | ZoneOffset
                | ZoneHour
                | FixedFormat
        )
    }

    /// The digits of its padded number.
    pub(super) fn width(self) -> usize {
        match self {
            Year(digits) | IsoYear(digits) | Fraction(digits) => digits as usize,
            Quarter | WeekOfMonth | Weekday | IsoWeekday | JulianDay | SecondOfDay => 1,
            DayOfYear | IsoDayOfYear | Millisecond => 3,
            Microsecond => 6,
            _ => 2,
        }
    }
}

/// A pattern with its modifiers.
#[derive(Clone, Copy)]
pub(super) struct TemplateField {
    pub(super) keyword: &'static str,
    pub(super) pattern: DatePattern,
    pub(super) case: LetterCase,
    pub(super) is_padded: bool,
    /// The case of the suffix `TH`.
    pub(super) ordinal: Option<LetterCase>,
}

#[derive(Clone, Copy)]
pub(super) enum TemplateItem {
    Field(TemplateField),
    /// An unquoted space or punctuation mark.
    Separator(char),
    Literal(char),
}

pub(super) fn is_separator(character: char) -> bool {
    character.is_ascii_punctuation() || character.is_ascii_whitespace()
}

/// The words for AM and PM, or for AD and BC.
pub(super) fn list_indicators(pattern: DatePattern) -> [&'static str; 2] {
    match pattern {
        Era { has_periods: true } => ["A.D.", "B.C."],
        Era { has_periods: false } => ["AD", "BC"],
        Meridiem { has_periods: true } => ["A.M.", "P.M."],
        _ => ["AM", "PM"],
    }
}

/// Consumes a keyword with its modifiers: the prefixes `FM` (no padding) and `TM` (translated
/// names), and the suffixes `TH` (ordinal) and `SP` (ignored).
fn eat_field(rest: &mut &str) -> Option<TemplateField> {
    if rest.starts_with(is_separator) {
        return None;
    }
    let has_fill_mode = eat_keyword(rest, "FM").is_some();
    let is_translated = !has_fill_mode && eat_keyword(rest, "TM").is_some();
    let (&(keyword, pattern), case) =
        KEYWORDS.iter().find_map(|it| Some((it, eat_keyword(rest, it.0)?)))?;
    let ordinal = eat_keyword(rest, "TH");
    if ordinal.is_none() {
        *rest = rest.strip_prefix("SP").unwrap_or(rest);
    }
    let is_name = matches!(pattern, MonthName { .. } | WeekdayName { .. });
    let is_padded = !(has_fill_mode || is_translated && is_name);
    Some(TemplateField { keyword, pattern, case, is_padded, ordinal })
}

pub(super) fn parse_template(mut rest: &str) -> Vec<TemplateItem> {
    let mut items = Vec::new();
    while !rest.is_empty() {
        if let Some(field) = eat_field(&mut rest) {
            items.push(TemplateItem::Field(field));
        } else if rest.starts_with(is_separator) && !rest.starts_with('"') {
            eat_literal(&mut rest, |it| items.push(TemplateItem::Separator(it)));
        } else {
            eat_literal(&mut rest, |it| items.push(TemplateItem::Literal(it)));
        }
    }
    items
}
