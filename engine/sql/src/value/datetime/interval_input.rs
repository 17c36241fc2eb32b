//! Reads intervals in PostgreSQL's format (`1 day 02:00 ago`), that of the SQL standard
//! (`1-2 3 4:05:06`) and those of ISO 8601 (`P1DT2H`, `P0001-02-03T04:05:06`).

use std::ops::RangeInclusive;

use super::time::DAY;
use super::time_tokens::TimeInputError::{FieldRange, Syntax};
use super::time_tokens::{
    TIME_INPUT_BYTES_MAX, TimeInputResult, TimeToken, TimeTokenKind, parse_clock, parse_digits,
    parse_field, split_fraction, split_tokens,
};
use super::time_units::TimeUnit::{self, *};
use crate::base::{SqlResult, sqlstate};
use crate::value::TimeInterval;

/// The largest and the smallest unit of a qualifier such as `DAY TO MINUTE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct IntervalQualifier {
    pub(crate) largest: TimeUnit,
    pub(crate) smallest: TimeUnit,
}

impl IntervalQualifier {
    pub(crate) const ALL: Self = Self { largest: Year, smallest: Second };
}

/// The total of the fields that have been read so far.
#[derive(Default)]
struct IntervalSum {
    years: i32,
    months: i32,
    days: i32,
    micros: i64,
    /// One bit for each unit that has been given.
    units: u32,
}

/// Adds `amount` to `field`. Both the amount and the sum must fit the field's type.
fn add_checked<T>(field: &mut T, amount: i128) -> TimeInputResult<()>
where
    T: Copy + Into<i128> + TryFrom<i128>,
{
    T::try_from(amount).map_err(|_| FieldRange)?;
    *field = T::try_from((*field).into() + amount).map_err(|_| FieldRange)?;
    Ok(())
}

impl IntervalSum {
    /// Records that the input has stated `units`. Fails for a repeated one, as in `1 day 2 days`.
    fn claim(&mut self, units: RangeInclusive<TimeUnit>) -> TimeInputResult<()> {
        // Set the bits of all units from the start of the range to its end.
        let bits = (2_u32 << *units.end() as u32) - (1_u32 << *units.start() as u32);
        if self.units & bits != 0 {
            return Err(Syntax);
        }
        self.units |= bits;
        Ok(())
    }

    fn add_micros(&mut self, micros: f64) -> TimeInputResult<()> {
        add_checked(&mut self.micros, (micros.trunc() + micros.fract().round_ties_even()) as i128)
    }

    /// Adds an amount of `unit`. Its fraction spills into smaller units.
    fn add(&mut self, whole: i128, fraction: f64, unit: TimeUnit) -> TimeInputResult<()> {
        if let Some(length) = unit.micros() {
            add_checked(&mut self.micros, whole * i128::from(length))?;
            return self.add_micros(fraction * length as f64);
        }
        let spilled_days = match (unit, unit.months()) {
            (Day, _) => {
                add_checked(&mut self.days, whole)?;
                fraction
            }
            (Week, _) => {
                add_checked(&mut self.days, whole * 7)?;
                fraction * 7.0
            }
            (Month, _) => {
                add_checked(&mut self.months, whole)?;
                fraction * 30.0
            }
            // The fraction of a year or a larger unit is rounded to whole months.
            (_, Some(months @ 12..)) => {
                add_checked(&mut self.years, whole * i128::from(months / 12))?;
                let spilled = (fraction * months as f64).round_ties_even();
                return add_checked(&mut self.months, spilled as i128);
            }
            _ => return Err(Syntax),
        };
        add_checked(&mut self.days, spilled_days as i128)?;
        self.add_micros(spilled_days.fract() * DAY as f64)
    }

    fn add_number(&mut self, token: TimeToken<'_>, unit: TimeUnit) -> TimeInputResult<()> {
        let sign = token.sign.unwrap_or(1);
        let (whole, fraction) = split_fraction(token.text)?;
        let whole = if whole.is_empty() { 0 } else { parse_digits::<u64>(whole)? };
        self.add(i128::from(whole) * i128::from(sign), fraction * sign as f64, unit)?;
        // Fractional seconds also state the smaller units, so `1.5 seconds 2 ms` is invalid.
        let smallest = if unit == Second && fraction != 0.0 { Microsecond } else { unit };
        self.claim(smallest..=unit)
    }

    /// Adds a clock time. `4:05` means hours and minutes, except under `MINUTE TO SECOND`.
    fn add_clock(
        &mut self,
        token: TimeToken<'_>,
        fields: IntervalQualifier,
    ) -> TimeInputResult<()> {
        let is_short = token.text.matches(':').count() == 1;
        let micros = if is_short && fields.largest == Minute && fields.smallest == Second {
            parse_clock(&format!("0:{}", token.text))?
        } else {
            parse_clock(token.text)?
        };
        add_checked(&mut self.micros, micros * i128::from(token.sign.unwrap_or(1)))?;
        self.claim(Microsecond..=Hour)
    }

    /// Adds `years-months`.
    fn add_months(&mut self, token: TimeToken<'_>) -> TimeInputResult<()> {
        let (years, months) = token.text.split_once('-').ok_or(Syntax)?;
        let months @ 0..12 = parse_field(months)? else { return Err(FieldRange) };
        let total = (parse_field(years)? * 12 + months) * token.sign.unwrap_or(1);
        add_checked(&mut self.months, total.into())?;
        self.claim(Month..=Month)
    }

    fn negate(&mut self) -> Option<()> {
        for field in [&mut self.years, &mut self.months, &mut self.days] {
            *field = field.checked_neg()?;
        }
        self.micros = self.micros.checked_neg()?;
        Some(())
    }

    /// Reads PostgreSQL's format or that of the SQL standard. A number takes the unit that is named
    /// after it. Without one, it means days before hours or a clock time (`3 4:05`), and the
    /// smallest unit of `qualifier` at the end of the input.
    fn read_verbose(text: &str, qualifier: IntervalQualifier) -> TimeInputResult<Self> {
        // Any word can be directly followed by a number, as in `1h30m`.
        let mut tokens = split_tokens(text, |_| true)?;
        let is_past = tokens.pop_if(|last| last.text == "ago").is_some();
        let mut sum = Self::default();
        // Read backwards, because what follows a number decides its unit.
        let mut implied = if is_past { None } else { Some(qualifier.smallest) };
        let mut named = None;
        for token in tokens.into_iter().rev() {
            match (token.kind, named.take()) {
                (TimeTokenKind::Word, None) if token.sign.is_none() => {
                    named = Some(TimeUnit::find(token.text).ok_or(Syntax)?);
                }
                (TimeTokenKind::Word, _) => return Err(Syntax),
                (TimeTokenKind::Number, unit) => {
                    let unit = unit.or(implied).ok_or(Syntax)?;
                    sum.add_number(token, unit)?;
                    implied = (unit == Hour).then_some(Day);
                }
                (TimeTokenKind::Clock, _) => {
                    sum.add_clock(token, qualifier)?;
                    implied = Some(Day);
                }
                (TimeTokenKind::Compound, _) => {
                    sum.add_months(token)?;
                    implied = None;
                }
            }
        }
        if named.is_some() || sum.units == 0 {
            return Err(Syntax);
        }
        if is_past {
            sum.negate().ok_or(FieldRange)?;
        }
        Ok(sum)
    }

    fn add_iso_number(&mut self, number: &str, unit: TimeUnit) -> TimeInputResult<()> {
        let amount: f64 = number.parse().map_err(|_| Syntax)?;
        if !(-1e15..=1e15).contains(&amount) {
            return Err(FieldRange);
        }
        self.add(amount as i128, amount.fract(), unit)
    }

    /// Adds the date or the time of an ISO 8601 interval. It can have designators (`1Y2M3D`),
    /// packed digits (`00010203`) or separators (`0001-02-03`).
    fn add_iso_part(&mut self, text: &str, part: &IsoPart) -> TimeInputResult<()> {
        let find_unit = |letter: char| part.units.iter().find(|it| it.0 == letter).map(|it| it.1);
        // Designators: each number is followed by the letter of its unit.
        if text.is_empty() || text.ends_with(char::is_alphabetic) {
            return text.split_inclusive(|it| find_unit(it).is_some()).try_for_each(|field| {
                let unit = field.chars().next_back().and_then(find_unit).ok_or(Syntax)?;
                self.add_iso_number(&field[..field.len() - 1], unit)
            });
        }
        let mut units = part.units[..3].iter().map(|it| it.1);
        // Packed digits: the last two fields have two digits each.
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        if unsigned.bytes().take_while(u8::is_ascii_digit).count() == part.packed_digits
            && let Ok(packed) = text.parse::<f64>()
        {
            let whole = i128::from(packed as i64);
            self.add(0, packed.fract(), part.packed_fraction)?;
            let mut fields = units.zip([whole / 10_000, whole / 100 % 100, whole % 100]);
            return fields.try_for_each(|(unit, amount)| self.add(amount, 0.0, unit));
        }
        // A separator that does not follow a digit is a sign.
        let mut start = 0;
        for (at, _) in text.match_indices(part.separator) {
            if text[..at].ends_with(|it: char| it.is_ascii_digit()) {
                self.add_iso_number(&text[start..at], units.next().ok_or(Syntax)?)?;
                start = at + 1;
            }
        }
        self.add_iso_number(&text[start..], units.next().ok_or(Syntax)?)
    }

    /// Reads what follows the `P`.
    fn read_iso(text: &str) -> TimeInputResult<Self> {
        if text.is_empty() || text.len() > TIME_INPUT_BYTES_MAX {
            return Err(Syntax);
        }
        let (date, time) = text.split_once('T').unwrap_or((text, ""));
        let mut sum = Self::default();
        sum.add_iso_part(date, &ISO_DATE)?;
        sum.add_iso_part(time, &ISO_TIME)?;
        Ok(sum)
    }
}

/// The syntax on one side of the `T`.
struct IsoPart {
    /// The designators. Numbers without one have the first three units.
    units: &'static [(char, TimeUnit)],
    separator: char,
    /// The length of the form without separators, and the unit of its fraction.
    packed_digits: usize,
    packed_fraction: TimeUnit,
}

const ISO_DATE: IsoPart = IsoPart {
    units: &[('Y', Year), ('M', Month), ('D', Day), ('W', Week)],
    separator: '-',
    packed_digits: 8,
    packed_fraction: Day,
};
const ISO_TIME: IsoPart = IsoPart {
    units: &[('H', Hour), ('M', Minute), ('S', Second)],
    separator: ':',
    packed_digits: 6,
    packed_fraction: Microsecond,
};

impl TimeInterval {
    pub(crate) fn parse(text: &str) -> SqlResult<Self> {
        Self::parse_qualified(text, IntervalQualifier::ALL)
    }

    /// Parses an interval in which `qualifier` gives the units that are not written.
    pub(crate) fn parse_qualified(text: &str, qualifier: IntervalQualifier) -> SqlResult<Self> {
        let trimmed = text.trim_ascii();
        let read = match (trimmed.strip_prefix('P'), trimmed.to_ascii_lowercase().as_str()) {
            (Some(rest), _) => IntervalSum::read_iso(rest),
            (_, "infinity" | "+infinity") => return Ok(Self::from_infinity(1)),
            (_, "-infinity") => return Ok(Self::from_infinity(-1)),
            (_, lowercase) => IntervalSum::read_verbose(lowercase, qualifier),
        };
        let sum = read.map_err(|cause| match cause {
            FieldRange => error!(
                sqlstate::INTERVAL_FIELD_OVERFLOW,
                "interval field value out of range: \"{text}\""
            ),
            other => other.describe(text),
        })?;
        let months = Self::new(i64::from(sum.years) * 12 + i64::from(sum.months), 0, 0)?;
        Ok(Self { days: sum.days, micros: sum.micros, ..months })
    }
}

#[cfg(test)]
mod tests {
    use crate::value::TimeInterval;

    #[test]
    fn intervals_read_back_what_they_write() {
        for text in
            ["00:00:00", "1 year 2 mons -3 days +04:05:06.7", "-1 mons", "-100:00:00.000001"]
        {
            assert_eq!(TimeInterval::parse(text).unwrap().to_string(), text);
        }
        for text in ["", "P", "1 fortnight", "1 2", "99999999999 days"] {
            assert!(TimeInterval::parse(text).is_err(), "{text}");
        }
    }
}
