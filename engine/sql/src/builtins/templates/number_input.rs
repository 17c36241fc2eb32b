//! `to_number`. Each digit of the template consumes one character, even if that is not a digit.

use super::number_patterns::NumberPattern::*;
use super::number_patterns::NumberTemplate;
use super::words::{ROMAN_NUMBER_MAX, ROMAN_NUMERALS, eat_character, eat_word, format_roman};
use crate::base::{SqlResult, sqlstate};
use crate::value::{ExactDecimal, SqlMeter};

/// The length of the longest Roman numeral.
const ROMAN_LETTERS_MAX: usize = 15;

fn read_roman(input: &str) -> SqlResult<i64> {
    let letters = input.trim_ascii_start().chars().map(|it| it.to_ascii_uppercase());
    let numeral: String =
        letters.take_while(|it| "IVXLCDM".contains(*it)).take(ROMAN_LETTERS_MAX).collect();
    let mut rest = numeral.as_str();
    let mut number = 0;
    for (symbol, value) in ROMAN_NUMERALS {
        while eat_word(&mut rest, symbol) {
            number += value;
        }
    }
    // Formatting the number again detects noncanonical numerals, such as `IIII`.
    if !(1..=ROMAN_NUMBER_MAX).contains(&number) || format_roman(number) != numeral {
        bail!(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid Roman numeral");
    }
    Ok(number)
}

/// Collects the sign and the digits of the input, of which `rest` is still unread.
struct NumberReader<'t> {
    template: &'t NumberTemplate,
    rest: &'t str,
    /// `+`, `-`, or the `<` with which `PR` marks a negative number.
    sign: Option<char>,
    whole: String,
    /// The digits after the point, once that has been read.
    fraction: Option<String>,
}

impl NumberReader<'_> {
    fn has_digits(&self) -> bool {
        !self.whole.is_empty() || self.fraction.as_ref().is_some_and(|it| !it.is_empty())
    }

    fn eat_sign(&mut self, signs: &str) -> bool {
        let sign = eat_character(&mut self.rest, |it| signs.contains(it));
        self.sign = sign.or(self.sign);
        sign.is_some()
    }

    /// Skips up to `count` characters that cannot be part of a number.
    fn skip_text(&mut self, count: usize) {
        for _ in 0..count {
            eat_character(&mut self.rest, |it| !matches!(it, '0'..='9' | '.' | ',' | '+' | '-'));
        }
    }

    /// Consumes one character for a digit or point of the template, and any trailing sign for `S`.
    fn read_digit(&mut self) {
        let template = self.template;
        let Some(next) = eat_character(&mut self.rest, |_| true) else { return };
        match (next, &mut self.fraction) {
            ('0'..='9', None) => self.whole.push(next),
            ('0'..='9', Some(digits)) if digits.len() < template.fraction_digits => {
                digits.push(next);
            }
            ('.', None) if template.has(Point) => self.fraction = Some(String::new()),
            _ => {
                // `MI`, `PL` and `SG` accept a sign directly after the digits, even if the template
                // has more digits: `to_number('1-', '999MI')` is -1.
                let has_free_sign = [Minus, Plus, Sign].into_iter().any(|it| template.has(it));
                if has_free_sign && matches!(next, '+' | '-') && self.has_digits() {
                    self.sign.get_or_insert(next);
                }
                return;
            }
        }
        if template.has(AnchoredSign) && self.sign.is_none() && self.has_digits() {
            self.eat_sign("+-");
        }
    }
}

/// Implements a call such as `to_number('1,234.5-', '9G999D9S')`. It collects the sign and the
/// digits while it walks the template, and then checks that the number fits the template.
pub(super) fn read_number(
    input: &str,
    template: &str,
    meter: &mut SqlMeter,
) -> SqlResult<ExactDecimal> {
    let template = &NumberTemplate::parse(template)?;
    if template.has(Exponent) {
        bail!(sqlstate::FEATURE_NOT_SUPPORTED, "\"EEEE\" not supported for input");
    }
    let mut reader =
        NumberReader { template, rest: input, sign: None, whole: String::new(), fraction: None };
    for &(pattern, _) in &template.items {
        match pattern {
            Digit | Zero | Point => {
                // One space of padding, and a sign before the first digit, do not use up a digit of
                // the template.
                eat_word(&mut reader.rest, " ");
                if pattern != Point && reader.sign.is_none() && !reader.has_digits() {
                    reader.eat_sign(if template.has(Brackets) { "+-<" } else { "+-" });
                }
                reader.read_digit();
            }
            Literal(_) => _ = eat_character(&mut reader.rest, |_| true),
            Group if !template.has(FillMode) => _ = eat_word(&mut reader.rest, ","),
            Currency => reader.skip_text(1),
            Ordinal if !template.has(Point) => reader.skip_text(2),
            Minus | Plus | Sign => {
                let has_sign = pattern != Plus && reader.eat_sign("-")
                    || pattern != Minus && reader.eat_sign("+");
                if !has_sign {
                    reader.skip_text(1);
                }
            }
            Roman => return read_roman(reader.rest).map(ExactDecimal::from),
            _ => {}
        }
    }
    let sign = if matches!(reader.sign, Some('-' | '<')) { "-" } else { "" };
    let fraction = reader.fraction.unwrap_or_default();
    let number = ExactDecimal::parse(&format!("{sign}{}.{fraction}", reader.whole))?;
    let scale = fraction.len() as u32;
    let number = number.constrain(template.whole_digits as u32 + scale, scale)?;

    // Undo `V`, which multiplies by ten for each digit after it.
    if !template.has(Shift) {
        return Ok(number);
    }
    let exponent = ExactDecimal::from(-(template.shifted_digits as i64));
    number.multiply(&ExactDecimal::from(10).raise(&exponent, meter)?)
}
