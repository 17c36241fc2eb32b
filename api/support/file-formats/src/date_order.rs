//! Determines whether the dates in a CSV column start with the day or the month. For example,
//! `25/3/2026` proves that the day is first, whereas `4/3/2026` is ambiguous.

use super::FileFormatError;
use super::dates::{self, DateOrder};
use super::types::{SampleValue, shown};

/// The first values of a column that can be read in one order only, or in both.
#[derive(Clone, Debug, Default)]
pub(super) struct DateEvidence {
    day_first: Option<SampleValue>,
    month_first: Option<SampleValue>,
    ambiguous: Option<SampleValue>,
}

/// Splits a value such as `4/3/2026 10:00` after its date, unless that starts with the year.
fn split_date(text: &str) -> Option<(String, &str)> {
    const SEPARATORS: [char; 4] = ['.', '/', '-', ' '];
    let mut numbers = Vec::new();
    let mut rest = text;
    for digits_max in [2, 2, 4] {
        let start = rest.trim_start_matches(SEPARATORS);
        rest = start.trim_start_matches(|it: char| it.is_ascii_digit());
        let number = &start[..start.len() - rest.len()];
        if !(1..=digits_max).contains(&number.len()) {
            return None;
        }
        numbers.push(number);
    }
    Some((numbers.join("/"), rest))
}

/// Converts a date that starts with the day or the month to ISO 8601. Other strings are unchanged.
pub(super) fn normalize_date(text: &str, order: DateOrder) -> Result<String, String> {
    let Some((date, rest)) = split_date(text) else { return Ok(text.to_owned()) };
    let rest = rest.trim_start_matches([',', '.']);
    // If the time has an unknown format, convert only the date and keep the rest as it is.
    dates::read(&format!("{date}{rest}"), order)
        .or_else(|| Some(dates::read(&date, order)? + rest))
        .ok_or_else(|| format!("'{}' is not a date in the order of this column", shown(text)))
}

impl DateEvidence {
    /// Classifies the value `text`, and keeps it if it is the first of its class.
    pub(super) fn add(&mut self, line: u64, text: &str) {
        let Some((date, _)) = split_date(text) else { return };
        let example = match DateOrder::ALL.map(|order| dates::read(&date, order)) {
            [Some(_), None] => &mut self.day_first,
            [None, Some(_)] => &mut self.month_first,
            [one, other] if one != other => &mut self.ambiguous,
            // The date is invalid, or the same in both orders, like `3/3/2026`.
            _ => return,
        };
        example.get_or_insert_with(|| SampleValue { line, text: shown(text) });
    }

    /// The order that the values prove, if there is exactly one.
    pub(super) fn find_order(&self) -> Option<DateOrder> {
        let day_first = self.day_first.as_ref().map(|_| DateOrder::DayFirst);
        day_first.xor(self.month_first.as_ref().map(|_| DateOrder::MonthFirst))
    }

    /// A value that shows how the column is read.
    pub(super) fn find_example(&self) -> Option<&SampleValue> {
        self.ambiguous.as_ref().or(self.day_first.as_ref()).or(self.month_first.as_ref())
    }

    /// Chooses the order of the column `name`: the one `requested` with `--dates`, the one that its
    /// values prove, or the one `common` to the other columns. Fails on contradiction or ambiguity.
    pub(super) fn settle(
        &self,
        name: &str,
        requested: Option<DateOrder>,
        common: Option<DateOrder>,
    ) -> Result<DateOrder, FileFormatError> {
        let describe = |value: &SampleValue| format!("{} on line {}", value.text, value.line);
        let why = match (requested, &self.day_first, &self.month_first) {
            (Some(DateOrder::DayFirst), None, Some(value))
            | (Some(DateOrder::MonthFirst), Some(value), None) => {
                format!("{} contradicts --dates; correct one of them", describe(value))
            }
            (None, Some(day), Some(month)) => format!(
                "{} starts with the day, but {} with the month; correct one of them",
                describe(day),
                describe(month)
            ),
            _ => match (requested.or(self.find_order()).or(common), &self.ambiguous) {
                (None, Some(value)) => format!(
                    "{} can be either; write dates as 2026-12-31, or use --dates day-first or \
                     --dates month-first",
                    describe(value)
                ),
                // Without an order, no value depends on it, so either one works.
                (order, _) => return Ok(order.unwrap_or(DateOrder::DayFirst)),
            },
        };
        let what = format!("cannot determine the order of day and month in column '{name}'");
        Err(FileFormatError::new(what, why))
    }
}
