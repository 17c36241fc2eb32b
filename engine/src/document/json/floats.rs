//! Reads a stored array of numbers as floats without building a [`Value`](super::Value) for each.
//! A vector search reads thousands of numbers to re-rank its candidates.

/// The digit limit of the fast path. Up to it, both the digits (as an integer) and the power of ten
/// are exact as `f64`, so one division gives the correctly rounded result.
const EXACT_DIGITS_MAX: usize = 15;
const POWERS_OF_TEN: [f64; EXACT_DIGITS_MAX] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];

/// The numbers of `json`, a value in stored form, rounded first to 64 and then to 32 bits. Returns
/// `None` unless it is a non-empty array of only numbers.
pub(crate) fn read_floats(json: &[u8], capacity: usize) -> Option<Vec<f32>> {
    let mut rest = json.strip_prefix(b"[")?;
    let mut floats = Vec::with_capacity(capacity);
    loop {
        let (float, length) = read_float(rest)?;
        floats.push(float as f32);
        match &rest[length..] {
            [b',', following @ ..] => rest = following,
            [b']'] => return Some(floats),
            _ => return None,
        }
    }
}

/// The number at the start of `bytes`, and its length in bytes.
fn read_float(bytes: &[u8]) -> Option<(f64, usize)> {
    let is_negative = bytes.first() == Some(&b'-');
    let start = usize::from(is_negative);
    let (whole, point) = append_digits(0, bytes, start);
    if point == start {
        return None;
    }
    let (mantissa, end) = if bytes.get(point) == Some(&b'.') {
        append_digits(whole, bytes, point + 1)
    } else {
        (whole, point)
    };
    let decimals = end.saturating_sub(point + 1);
    let is_end = |byte: &u8| matches!(byte, b',' | b']');
    if point - start + decimals <= EXACT_DIGITS_MAX && bytes.get(end).is_some_and(is_end) {
        let magnitude = mantissa as f64 / POWERS_OF_TEN[decimals];
        return Some((if is_negative { -magnitude } else { magnitude }, end));
    }
    let end = end + bytes[end..].iter().position(is_end)?;
    let float: f64 = std::str::from_utf8(&bytes[..end]).ok()?.parse().ok()?;
    Some((float, end))
}

/// Accumulates the decimal digits that start at `at` into `number`. Returns it and the offset after
/// the digits. Overflow wraps, which is harmless because the caller then ignores the number.
fn append_digits(mut number: i64, bytes: &[u8], mut at: usize) -> (i64, usize) {
    while let Some(&digit) = bytes.get(at)
        && digit.is_ascii_digit()
    {
        number = number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
        at += 1;
    }
    (number, at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::index::read_number;
    use crate::document::json::tests::value;
    use crate::testing::SeededRandom;

    #[test]
    fn floats_have_the_bits_that_the_parser_gives() {
        let edges = "0 -0.0 7 -12 1e-7 -2.5e30 1e300 999999999999999 9007199254740993 \
            18446744073709551615 0.00000000000001 0.30000001192092896";
        let mut numbers: Vec<String> = edges.split(' ').map(str::to_owned).collect();
        let mut random = SeededRandom::new(1);
        for round in 0..2_000_u32 {
            let (sign, decimals) = (if round < 1_000 { "-" } else { "" }, 1 + round % 19);
            let (whole, fraction) = (random.below(12), random.below(10_u64.pow(decimals)));
            let width = decimals as usize;
            numbers.push(format!("{sign}{whole}.{fraction:0width$}"));
        }
        let mut expected = Vec::new();
        for number in &numbers {
            let parsed = read_number(&value(number)).unwrap();
            let (float, length) = read_float(format!("{number},").as_bytes()).unwrap();
            assert_eq!((float.to_bits(), length), (parsed.to_bits(), number.len()), "{number}");
            expected.push(parsed as f32);
        }
        let array = format!("[{}]", numbers.join(","));
        assert_eq!(read_floats(array.as_bytes(), 0), Some(expected));
    }

    #[test]
    fn other_values_are_not_floats() {
        for json in
            ["", "1", "[]", "[", "[1", "[1,]", "[-]", "[1,null]", "[[1]]", "\"[1]\"", "[1]2"]
        {
            assert_eq!(read_floats(json.as_bytes(), 0), None, "{json}");
        }
    }
}
