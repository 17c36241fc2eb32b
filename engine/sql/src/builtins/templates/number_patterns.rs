//! Parses and validates a number template of `to_char` or `to_number`, such as `FM9,990.00`.

use self::NumberPattern::*;
use super::words::{LetterCase, eat_keyword, eat_literal};
use crate::base::limits::NUMERIC_DIGITS_MAX;
use crate::base::{SqlResult, sqlstate};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NumberPattern {
    Literal(char),
    Digit,
    /// A digit that is shown even if it is insignificant.
    Zero,
    Point,
    /// A thousands separator.
    Group,
    Currency,
    /// A sign next to the digits.
    AnchoredSign,
    /// Angle brackets around a negative number.
    Brackets,
    Minus,
    Plus,
    Sign,
    Roman,
    Ordinal,
    /// Multiplies the number by ten for each digit that follows.
    Shift,
    Exponent,
    /// Suppresses padding and trailing zeros.
    FillMode,
    /// Reserved, and without an effect.
    Ignored,
}

/// The first match wins, so `SG` precedes `S`.
const KEYWORDS: [(&str, NumberPattern); 20] = [
    ("9", Digit),
    ("0", Zero),
    (".", Point),
    ("D", Point),
    (",", Group),
    ("G", Group),
    ("FM", FillMode),
    ("L", Currency),
    ("SG", Sign),
    ("SP", Ignored),
    ("S", AnchoredSign),
    ("PR", Brackets),
    ("MI", Minus),
    ("PL", Plus),
    ("RN", Roman),
    ("TH", Ordinal),
    ("V", Shift),
    ("EEEE", Exponent),
    ("B", Ignored),
    ("C", Ignored),
];

#[derive(Default)]
pub(super) struct NumberTemplate {
    pub(super) items: Vec<(NumberPattern, LetterCase)>,
    /// The distinct patterns of `items`, except literals.
    used: Vec<NumberPattern>,
    /// The digits before the point, including those after `V`.
    pub(super) whole_digits: usize,
    pub(super) fraction_digits: usize,
    /// The digits after `V`.
    pub(super) shifted_digits: usize,
    /// The position of the first `0` before the point.
    pub(super) first_zero: Option<usize>,
    /// The digits from the point to the last `0`.
    pub(super) fraction_digits_min: usize,
    /// Whether `S` precedes a digit of the whole part, or follows a shifted one.
    pub(super) has_leading_sign: bool,
}

impl NumberTemplate {
    pub(super) fn parse(source: &str) -> SqlResult<Self> {
        let mut template = Self::default();
        let mut rest = source;
        while !rest.is_empty() {
            let found = KEYWORDS.iter().find_map(|it| Some((it, eat_keyword(&mut rest, it.0)?)));
            let Some((&(keyword, pattern), case)) = found else {
                eat_literal(&mut rest, |it| template.items.push((Literal(it), LetterCase::Upper)));
                continue;
            };
            if template.used.iter().any(|earlier| is_conflict(*earlier, pattern)) {
                bail!(
                    sqlstate::SYNTAX_ERROR,
                    "\"{keyword}\" conflicts with an earlier pattern of the template \"{source}\""
                );
            }
            template.add(pattern, case);
        }
        if template.fraction_digits.max(template.shifted_digits) > NUMERIC_DIGITS_MAX as usize {
            return Err(crate::value::number::decimal::overflow().restricted());
        }
        Ok(template)
    }

    pub(super) fn has(&self, pattern: NumberPattern) -> bool {
        self.used.contains(&pattern)
    }

    /// Appends a pattern, and updates the digit counts and the position of the sign.
    fn add(&mut self, pattern: NumberPattern, case: LetterCase) {
        if matches!(pattern, Digit | Zero) && self.has(Point) {
            self.fraction_digits += 1;
            if pattern == Zero {
                self.fraction_digits_min = self.fraction_digits;
            }
        } else if matches!(pattern, Digit | Zero) {
            if pattern == Zero {
                self.first_zero.get_or_insert(self.whole_digits - self.shifted_digits);
            }
            self.whole_digits += 1;
            self.shifted_digits += usize::from(pattern == Digit && self.has(Shift));
            // An `S` before this digit leads the number, as in `S99`. In `99S`, it trails.
            self.has_leading_sign = self.has(AnchoredSign);
        } else if pattern == AnchoredSign {
            // PostgreSQL does not count the digits after `V` here, so the sign of `9V9S` leads.
            self.has_leading_sign = self.shifted_digits > 0;
        }
        if !self.has(pattern) {
            self.used.push(pattern);
        }
        self.items.push((pattern, case));
    }
}

/// Whether a template is invalid if `later` comes anywhere after `earlier`.
fn is_conflict(earlier: NumberPattern, later: NumberPattern) -> bool {
    let is_sign = |pattern| matches!(pattern, AnchoredSign | Brackets | Minus | Plus | Sign);
    match (earlier, later) {
        (Exponent, _) | (Brackets, Digit | Zero) | (Point, Point | Shift) | (Shift, Point) => true,
        (_, Exponent) => is_sign(earlier) || matches!(earlier, FillMode | Roman | Shift),
        (Roman, other) | (other, Roman) => {
            is_sign(other) || matches!(other, Roman | Zero | Point | Shift)
        }
        (AnchoredSign, other) | (other, AnchoredSign) => is_sign(other),
        (Minus | Plus | Sign, Brackets) => true,
        _ => false,
    }
}
