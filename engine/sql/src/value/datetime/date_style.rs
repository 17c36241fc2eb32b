//! The parameter `DateStyle`: the output format of dates, and the order of their fields.

use std::fmt;

use super::calendar::{MONTHS, WEEKDAYS, find_weekday, split_date};
use super::date_input::DateTimeInput;
use super::time::{DAY, format_date, format_time, format_timestamp};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DateNotation {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

/// The order of the year, the month and the day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DateStyle {
    pub(crate) notation: DateNotation,
    pub(crate) order: DateOrder,
}

/// Whether the order of fields decides what `text` means, as in `01/02/03`.
pub(crate) fn is_ambiguous_date(text: &str) -> bool {
    let starts_with_year = text.bytes().take_while(u8::is_ascii_digit).count() >= 3;
    if starts_with_year {
        return false;
    }
    let read = |order| DateTimeInput::parse_ordered(text, order).ok().map(|it| it.to_date());
    let usual = read(DateOrder::Mdy);
    read(DateOrder::Dmy) != usual || read(DateOrder::Ymd) != usual
}

/// Stores `value` in `slot`. Returns `None` if the slot already has a different value.
fn choose<T: Copy + PartialEq>(slot: &mut Option<T>, value: T) -> Option<()> {
    (*slot.get_or_insert(value) == value).then_some(())
}

impl DateStyle {
    /// Applies a value of the parameter, such as `ISO, DMY`. If it names only the notation or only
    /// the order, the other is kept. Returns `None` if it is invalid or contradicts itself.
    pub(crate) fn apply(mut self, value: &str) -> Option<Self> {
        let mut notation = None;
        let mut order = None;
        for word in value.to_ascii_lowercase().split_terminator(',') {
            match word.trim().trim_matches('"') {
                "iso" => choose(&mut notation, DateNotation::Iso)?,
                "sql" => choose(&mut notation, DateNotation::Sql)?,
                "postgres" | "postgresql" => choose(&mut notation, DateNotation::Postgres)?,
                "german" => {
                    // `German` implies `DMY`, unless the value also names an order.
                    self.order = DateOrder::Dmy;
                    choose(&mut notation, DateNotation::German)?;
                }
                "mdy" | "us" | "noneuro" | "noneuropean" => choose(&mut order, DateOrder::Mdy)?,
                "dmy" | "euro" | "european" => choose(&mut order, DateOrder::Dmy)?,
                "ymd" => choose(&mut order, DateOrder::Ymd)?,
                "default" => self = Self::default(),
                _ => return None,
            }
        }
        Some(Self {
            notation: notation.unwrap_or(self.notation),
            order: order.unwrap_or(self.order),
        })
    }

    /// Formats a finite date.
    pub(crate) fn format_date(self, days: i64) -> String {
        if self.notation == DateNotation::Iso {
            format_date(days)
        } else {
            self.format_numbers(days, "")
        }
    }

    /// Formats a finite local time, followed by `zone`.
    pub(crate) fn format_timestamp(self, micros: i64, zone: &str) -> String {
        if self.notation == DateNotation::Iso {
            return format_timestamp(micros, ' ', zone);
        }
        let days = micros.div_euclid(DAY);
        let time = format_time(micros.rem_euclid(DAY));
        if self.notation != DateNotation::Postgres {
            return self.format_numbers(days, &format!(" {time}{zone}"));
        }
        let (year, month, day) = split_date(days);
        let weekday = &WEEKDAYS[find_weekday(days) as usize][..3];
        let month = &MONTHS[month as usize - 1][..3];
        let year = format_year(year, zone);
        if self.order == DateOrder::Dmy {
            format!("{weekday} {day:02} {month} {time} {year}")
        } else {
            format!("{weekday} {month} {day:02} {time} {year}")
        }
    }

    /// Formats a date with a numeric month, such as `12/31/2026`, followed by `time`.
    fn format_numbers(self, days: i64, time: &str) -> String {
        let (year, month, day) = split_date(days);
        let year = format_year(year, time);
        let separator = if self.notation == DateNotation::Sql { '/' } else { '-' };
        match (self.notation, self.order) {
            (DateNotation::German, _) => format!("{day:02}.{month:02}.{year}"),
            (_, DateOrder::Dmy) => format!("{day:02}{separator}{month:02}{separator}{year}"),
            _ => format!("{month:02}{separator}{day:02}{separator}{year}"),
        }
    }
}

/// Formats the year followed by `rest`, and appends `BC` for years before 1.
fn format_year(year: i64, rest: &str) -> String {
    if year > 0 { format!("{year:04}{rest}") } else { format!("{:04}{rest} BC", 1 - year) }
}

impl fmt::Display for DateStyle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let notation = ["ISO", "SQL", "Postgres", "German"][self.notation as usize];
        write!(f, "{notation}, {}", ["MDY", "DMY", "YMD"][self.order as usize])
    }
}
