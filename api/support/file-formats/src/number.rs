//! Numbers as people write them: with a decimal point or a decimal comma, and with groups of three
//! digits.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::cell::is_number;

/// The longest text that may be a number with groups of digits.
const GROUPED_BYTES_MAX: usize = 64;

/// Decimal separator of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DecimalSeparator {
    /// 1,234.5
    Point,
    /// 1.234,5
    Comma,
}

impl DecimalSeparator {
    fn mark(self) -> char {
        match self {
            Self::Point => '.',
            Self::Comma => ',',
        }
    }

    fn groups(self) -> char {
        match self {
            Self::Point => ',',
            Self::Comma => '.',
        }
    }
}

/// The number that a text stands for, as JSON.
pub(super) fn read(text: &str, decimal: DecimalSeparator) -> Option<Cow<'_, str>> {
    if !text.starts_with(|c: char| c == '-' || c == decimal.mark() || c.is_ascii_digit()) {
        return None;
    }
    if text.bytes().all(|byte| byte.is_ascii_digit())
        || (decimal == DecimalSeparator::Point && is_number(text))
    {
        return is_number(text).then_some(Cow::Borrowed(text));
    }
    if text.len() > GROUPED_BYTES_MAX {
        return None;
    }
    let (sign, digits) = text.strip_prefix('-').map_or(("", text), |digits| ("-", digits));
    let whole_bytes = digits.find([decimal.mark(), 'e', 'E']).unwrap_or(digits.len());
    let (whole, rest) = digits.split_at(whole_bytes);
    let rest = rest.replacen(decimal.mark(), ".", 1);
    let has_fraction = rest.starts_with('.');
    let whole = match whole {
        "" if has_fraction => Cow::Borrowed("0"),
        _ => without_groups(whole, decimal, has_fraction)?,
    };
    let json = format!("{sign}{whole}{rest}");
    is_number(&json).then_some(Cow::Owned(json))
}

/// Digits without what separates groups of three. Plain spaces do so only before a fraction: 800
/// 123 456 is a telephone number as well.
fn without_groups(
    whole: &str,
    decimal: DecimalSeparator,
    has_fraction: bool,
) -> Option<Cow<'_, str>> {
    let Some(separator) = whole.chars().find(|c| !c.is_ascii_digit()) else {
        return Some(Cow::Borrowed(whole));
    };
    let may_separate = match separator {
        '\u{a0}' | '\u{202f}' | '\'' | '’' => true,
        ' ' => has_fraction,
        other => other == decimal.groups(),
    };
    let mut groups = whole.split(separator);
    let first = groups.next().unwrap_or_default();
    let is_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let fits = may_separate
        && (1..=3).contains(&first.len())
        && is_digits(first)
        && !first.starts_with('0')
        && groups.all(|group| group.len() == 3 && is_digits(group));
    fits.then(|| Cow::Owned(whole.replace(separator, "")))
}

/// The stored form of a number, if digits of the written form are lost: 3.10 is 3.1, and 12E5 is
/// 1200000.
pub(super) fn shortened(json: &str) -> Option<String> {
    let (mantissa, exponent) =
        json.split_once(['e', 'E']).map_or((json, None), |(m, e)| (m, Some(e)));
    let loses = match (mantissa.split_once('.'), exponent) {
        (Some((whole, fraction)), _) => {
            fraction.ends_with('0') || whole.len() + fraction.len() > 18
        }
        // 1E+05 is how programs write large numbers, 12E5 may be a code.
        (None, Some(exponent)) => exponent.starts_with(|c: char| c.is_ascii_digit()),
        (None, None) => false,
    };
    let value: f64 = json.parse().ok().filter(|_| loses)?;
    Some(value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, point: Option<&str>, comma: Option<&str>) {
        assert_eq!(
            read(text, DecimalSeparator::Point).as_deref(),
            point,
            "{text} with a decimal point"
        );
        assert_eq!(
            read(text, DecimalSeparator::Comma).as_deref(),
            comma,
            "{text} with a decimal comma"
        );
    }

    #[test]
    fn number_is_read_with_decimal_point_or_comma() {
        check("42", Some("42"), Some("42"));
        check("3.5", Some("3.5"), None);
        check("3,50", None, Some("3.50"));
        check("-0,5", None, Some("-0.5"));
        check("1.234", Some("1.234"), Some("1234"));
        check("1,234", Some("1234"), Some("1.234"));
        check("1,234,567.8", Some("1234567.8"), None);
        check("-1.234.567,8", None, Some("-1234567.8"));
        check("1\u{a0}250,75", None, Some("1250.75"));
        check("1\u{202f}250", Some("1250"), Some("1250"));
        check("1'250.5", Some("1250.5"), None);
        check("1,5E+03", None, Some("1.5E+03"));
        check(".10", Some("0.10"), None);
        check("-,5", None, Some("-0.5"));
        for text in [
            "",
            "-",
            "007",
            "1,23,456",
            "0,123,456",
            "1.2.3",
            "31.12.2024",
            "800 123 456",
            "12a",
            "+5",
            "1,",
            ".",
            ".e5",
            "-e5",
            ".5.1",
        ] {
            check(text, None, None);
        }
    }

    #[test]
    fn number_that_loses_characters_is_found() {
        for (json, stored) in [("3.10", "3.1"), ("4.0", "4"), ("12E5", "1200000")] {
            assert_eq!(shortened(json).as_deref(), Some(stored));
        }
        for json in ["3.1", "10", "1.5E+03", "1E+05", "0.25"] {
            assert_eq!(shortened(json), None, "{json}");
        }
    }
}
