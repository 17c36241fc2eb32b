//! Counting the values of a JSON text without building them. Parsed values take up to sixteen times
//! the memory of their text, so limits are checked on the text.

use jiter::{Jiter, JiterError, Peek};

/// Whether the JSON array `text` has more than `max` items. With `member`, `text` is an object, and
/// the array in that member is checked. Scanning stops as soon as the limit is exceeded. Returns
/// false for malformed JSON, which the parser reports later.
pub fn has_more_items(text: &[u8], member: Option<&str>, max: usize) -> bool {
    // Each item takes at least two bytes.
    text.len() / 2 > max && find_excess(&mut Jiter::new(text), member, max).unwrap_or(false)
}

fn find_excess(json: &mut Jiter<'_>, member: Option<&str>, max: usize) -> Result<bool, JiterError> {
    if let Some(member) = member {
        let mut is_wanted = json.next_object()?.map(|name| name == member);
        while is_wanted == Some(false) {
            json.next_skip()?;
            is_wanted = json.next_key()?.map(|name| name == member);
        }
        if is_wanted.is_none() {
            return Ok(false);
        }
    }
    if json.peek()? != Peek::Array {
        return Ok(false);
    }
    let (mut next, mut items) = (json.known_array()?, 0);
    while let Some(item) = next {
        items += 1;
        if items > max {
            return Ok(true);
        }
        json.known_skip(item)?;
        next = json.array_step()?;
    }
    Ok(false)
}

/// The number of values and member names in `text`, with empty arrays and objects counted twice.
/// Does not validate.
pub fn count_values(text: &[u8]) -> usize {
    let (mut values, mut at) = (1, 0);
    while let Some(byte) = text.get(at) {
        at += 1;
        match byte {
            b',' | b':' | b'[' | b'{' => values += 1,
            b'"' => at = skip_string(text, at),
            _ => {}
        }
    }
    values
}

/// The position after the string whose content starts at `at`.
fn skip_string(text: &[u8], mut at: usize) -> usize {
    while let Some(found) = text.get(at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        at += found + 1;
        if text[at - 1] == b'"' {
            return at;
        }
        at += 1;
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_counted_up_to_the_first_one_too_many() {
        for (text, member, expected) in [
            (r#"[{"a":[1,2,3]},"x,y"]"#, None, false),
            ("[1, 2, 3]", None, true),
            ("[{},{},{} and the rest is never read", None, true),
            ("[{},oops,{},{}]", None, false),
            (r#"{"a":[1,2,3]}"#, None, false),
            (r#"{"b":[1,2,3],"a":[1,2]}"#, Some("a"), false),
            (r#"{"b":{"a":[]},"\u0061":[1,2,3]}"#, Some("a"), true),
            (r#"{"b":[1,2,3]}"#, Some("a"), false),
            ("[1, 2, 3]", Some("a"), false),
        ] {
            assert_eq!(has_more_items(text.as_bytes(), member, 2), expected, "{text}");
        }
    }

    #[test]
    fn values_within_strings_are_not_counted() {
        for (text, expected) in
            [("1", 1), ("[1,2]", 3), (r#"{"a,":"\",[\\","b":[0]}"#, 6), (r#"["\"#, 2)]
        {
            assert_eq!(count_values(text.as_bytes()), expected, "{text}");
        }
    }
}
