//! `to_char` for numbers.
//!
//! The number is first rounded and written as plain digits. [`NumberLayout`] then aligns those with
//! the template, with one *cell* for each `9`, `0` and point. Finally, it writes the cells together
//! with the signs, separators and text of the template. For `to_char(-12.5, '9,999.00')`, the cells
//! are two spaces and `12.50`, and the minus sign goes directly before the first digit.

use super::number_patterns::NumberPattern::{self, *};
use super::number_patterns::NumberTemplate;
use super::words::{LetterCase, ROMAN_NUMBER_MAX, find_ordinal_suffix, format_roman};
use crate::base::SqlResult;
use crate::value::number::decimal::RoundingMode::HalfAwayFromZero;
use crate::value::{ExactDecimal, SqlValue};

/// The length of the longest Roman numeral.
const ROMAN_WIDTH: usize = 15;

/// Returns an integer or `numeric` as a decimal, and `None` for a float.
fn read_exact(value: &SqlValue) -> Option<ExactDecimal> {
    match value {
        SqlValue::Int(number) => Some((*number).into()),
        SqlValue::Numeric(number) => Some(number.clone()),
        _ => None,
    }
}

/// Writes the number with the template's fraction. A float gets only its significant digits.
fn write_rounded(value: &SqlValue, template: &NumberTemplate) -> SqlResult<String> {
    let factor = ExactDecimal::new(1, -(template.shifted_digits as i64))?;
    if let Some(number) = read_exact(value) {
        let scale = template.fraction_digits as i64;
        return Ok(number.multiply(&factor)?.round(scale, HalfAwayFromZero)?.to_string());
    }
    let mut number = value.float() * factor.to_float();
    let mut significant = f64::DIGITS as usize;
    if matches!(value, SqlValue::Real(_)) {
        number = f64::from(number as f32);
        significant = f32::DIGITS as usize;
    }
    let whole = format!("{:.0}", number.abs()).replace("inf", "Infinity");
    let available = significant.saturating_sub(whole.len());
    let scale = template.fraction_digits.min(available);
    if number.is_infinite() && template.whole_digits < whole.len() {
        // `Infinity` does not fit. Substitute a longer finite number, which is printed as `#`.
        return Ok(format!("{:.scale$}", 1e9_f64.copysign(number)));
    }
    Ok(format!("{number:.scale$}").replace("inf", "Infinity"))
}

fn format_scientific(value: &SqlValue, template: &NumberTemplate) -> SqlResult<String> {
    let scale = template.fraction_digits;
    let (mantissa, exponent) = match read_exact(value) {
        Some(number) if number.is_finite() => {
            let exponent = number.find_exponent();
            let unit = ExactDecimal::new(1, -exponent)?;
            (number.divide_to(&unit, scale as i64, HalfAwayFromZero)?.to_string(), exponent)
        }
        None if value.float().is_finite() => {
            let written = format!("{:.scale$e}", value.float());
            let (mantissa, exponent) = written.split_once('e').unwrap_or_default();
            (mantissa.to_owned(), exponent.parse().unwrap_or(0))
        }
        _ => {
            // NaN and infinity are printed as `#`, with four more for the exponent, `e+00`.
            return Ok(format!(" {}.{}", "#".repeat(template.whole_digits), "#".repeat(scale + 4)));
        }
    };
    let padding = if mantissa.starts_with('-') { "" } else { " " };
    Ok(format!("{padding}{mantissa}e{exponent:+03}"))
}

/// A number, aligned with the digits and the point of a template.
struct NumberLayout<'t> {
    template: &'t NumberTemplate,
    is_negative: bool,
    /// The digits before the point, without padding.
    whole: String,
    /// The character for each digit and the point. An insignificant position has a space.
    cells: Vec<u8>,
}

impl<'t> NumberLayout<'t> {
    /// Aligns the digits in `written`. If the template has too few positions, each becomes `#`.
    fn new(written: &str, template: &'t NumberTemplate) -> Self {
        let unsigned = written.trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let cells = match template.whole_digits.checked_sub(whole.len()) {
            Some(padding) => Self::align(whole, fraction, padding, template),
            None => {
                // `NaN` has no fraction of its own, so it fills that of the template.
                let is_word = whole.starts_with(char::is_alphabetic);
                let decimals = if is_word { template.fraction_digits } else { fraction.len() };
                let point = if template.has(Point) { "." } else { "" };
                "#".repeat(template.whole_digits) + point + &"#".repeat(decimals)
            }
        };
        let is_negative = written.starts_with('-');
        Self { template, is_negative, whole: whole.to_owned(), cells: cells.into_bytes() }
    }

    /// Returns the cells of a number that leaves `padding` positions before its first digit unused.
    fn align(whole: &str, fraction: &str, padding: usize, template: &NumberTemplate) -> String {
        let blanks = template.first_zero.unwrap_or(padding).min(padding);
        let mut shown = fraction.len();
        if template.has(FillMode) {
            let needed = fraction.trim_end_matches('0').len().max(template.fraction_digits_min);
            shown = shown.min(needed);
        }
        // A lone zero before the point is shown only on request, or if no other digit is.
        let hides_zero = whole == "0" && template.first_zero.is_none() && shown > 0;
        let mut cells = " ".repeat(blanks) + &"0".repeat(padding - blanks);
        cells += if hides_zero { " " } else { whole };
        if !fraction.is_empty() {
            cells += &format!(".{:1$}", &fraction[..shown], fraction.len());
        }
        cells
    }

    /// The output for an unused position: a space, or nothing with `FM`.
    fn blank(&self) -> &'static str {
        if self.template.has(FillMode) { "" } else { " " }
    }

    fn sign(&self) -> &'static str {
        if self.is_negative { "-" } else { "+" }
    }

    /// The signs or brackets that go directly before the first digit and after the last one.
    fn find_anchored_signs(&self) -> [&'static str; 2] {
        let has = |pattern| self.template.has(pattern);
        if self.template.has_leading_sign {
            [self.sign(), ""]
        } else if has(AnchoredSign) {
            ["", self.sign()]
        } else if has(Brackets) {
            if self.is_negative { ["<", ">"] } else { [self.blank(); 2] }
        } else if has(Minus) || has(Sign) {
            ["", ""]
        } else {
            [if self.is_negative { "-" } else { self.blank() }, ""]
        }
    }

    /// Formats a pattern whose output does not depend on its position.
    fn format_symbol(&self, pattern: NumberPattern, case: LetterCase) -> String {
        match pattern {
            Literal(character) => character.to_string(),
            Currency => " ".to_owned(),
            Minus if !self.is_negative => self.blank().to_owned(),
            Plus if self.is_negative => self.blank().to_owned(),
            Minus | Plus | Sign => self.sign().to_owned(),
            Ordinal
                if !self.is_negative
                    && !self.template.has(Point)
                    && self.cells.last().is_some_and(u8::is_ascii_digit) =>
            {
                case.apply(find_ordinal_suffix(&self.whole))
            }
            Roman => match self.whole.parse::<i64>() {
                Ok(number @ 1..=ROMAN_NUMBER_MAX) if !self.is_negative => {
                    let numeral = case.apply(&format_roman(number));
                    self.blank().repeat(ROMAN_WIDTH - numeral.len()) + &numeral
                }
                _ => "#".repeat(ROMAN_WIDTH),
            },
            _ => String::new(),
        }
    }

    /// Walks the template, and writes the next cell for each digit or point.
    fn write(&self) -> String {
        let [opening, closing] = self.find_anchored_signs();
        let first = self.cells.iter().position(|cell| *cell != b' ');
        let last = self.cells.iter().rposition(|cell| *cell != b' ');
        let mut cells = self.cells.iter().copied().enumerate();
        // A float can have fewer fraction digits than the template. With `FM`, the extra `9`s are
        // skipped, so that the rest of the template is still written.
        let skips_missing_digits = self.template.has(FillMode) && self.cells.contains(&b'.');
        let mut follows_digit = false;
        let mut output = String::new();
        for &(pattern, case) in &self.template.items {
            match pattern {
                Digit if self.template.has(Roman) => {}
                Digit if cells.len() == 0 && skips_missing_digits => {}
                Digit | Zero | Point => {
                    // As in PostgreSQL, the output ends where the number has no more digits.
                    let Some((at, cell)) = cells.next() else { break };
                    follows_digit = !matches!(cell, b' ' | b'.');
                    output += if Some(at) == first { opening } else { "" };
                    match cell {
                        b' ' => output += self.blank(),
                        _ => output.push(char::from(cell)),
                    }
                    output += if Some(at) == last { closing } else { "" };
                }
                Group => output += if follows_digit { "," } else { self.blank() },
                _ => output += &self.format_symbol(pattern, case),
            }
        }
        output
    }
}

pub(super) fn format_number(value: &SqlValue, template: &NumberTemplate) -> SqlResult<String> {
    if template.has(Exponent) {
        return format_scientific(value, template);
    }
    Ok(NumberLayout::new(&write_rounded(value, template)?, template).write())
}

/// Formats an `integer`, whose scientific notation rounds ties as that of a float does.
pub(super) fn format_integer(number: i64, template: &NumberTemplate) -> SqlResult<String> {
    let value =
        if template.has(Exponent) { SqlValue::Float(number as f64) } else { SqlValue::Int(number) };
    format_number(&value, template)
}
