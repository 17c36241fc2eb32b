//! Finds the boundaries of names, values and list elements.
//!
//! A quote, parenthesis, brace or bracket is special only at the start of a name, value or element,
//! and only if it is closed at the end. Clients quote only values that contain commas or
//! parentheses, and escape nothing: `24" (wide)` arrives as `"24" (wide)"`.

use std::borrow::Cow;

use super::QuerySyntaxError;

/// Splits a selection or sort order at commas outside quotes and parentheses.
pub(super) fn names(text: &str) -> Result<Vec<&str>, QuerySyntaxError> {
    let (mut names, mut begin, mut depth, mut at, mut begins) = (Vec::new(), 0, 0_usize, 0, true);
    while let Some(character) = text[at..].chars().next() {
        if character == '"' && begins {
            at += quoted_len(&text[at..])
                .ok_or_else(|| QuerySyntaxError::new(text, "a closing quote"))?;
            begins = false;
            continue;
        }
        match character {
            '(' => depth += 1,
            ')' => {
                depth = depth.checked_sub(1).ok_or_else(|| {
                    QuerySyntaxError::new(text, "an opening parenthesis before the closing one")
                })?;
            }
            ',' if depth == 0 => {
                names.push(&text[begin..at]);
                begin = at + 1;
            }
            _ => {}
        }
        begins = matches!(character, ',' | '(' | ':' | '>' | '.')
            || (begins && character.is_whitespace());
        at += character.len_utf8();
    }
    if depth != 0 {
        return Err(QuerySyntaxError::new(text, "a closing parenthesis"));
    }
    if !text.trim().is_empty() {
        names.push(&text[begin..]);
    }
    Ok(names)
}

/// Splits `text` into the leading name and the rest after `separator`. Returns `None` if one of
/// `ends` comes first.
pub(super) fn split_name<'t>(
    text: &'t str,
    separator: char,
    ends: &[char],
) -> Option<(&'t str, &'t str)> {
    let quoted = quoted_len(text).unwrap_or(0);
    let is_end = |character: char| character == separator || ends.contains(&character);
    let end = quoted + text[quoted..].find(is_end)?;
    text[end..].strip_prefix(separator).map(|rest| (&text[..end], rest))
}

/// Returns the length of the value at the start of `text`: up to its closing quote or bracket if it
/// starts with one, and otherwise up to one of `ends`. With `nested`, the value can contain
/// balanced parentheses.
pub(super) fn value_len(text: &str, ends: &[char], nested: bool) -> usize {
    let closed = match text.chars().next() {
        Some('"') => quoted_value_len(text, ends, &mut true),
        Some('(' | '{' | '[') => list_len(text, nested).filter(|len| ends_at(&text[*len..], ends)),
        _ => None,
    };
    closed.unwrap_or_else(|| {
        let mut depth = 0_usize;
        let end = text.find(|character| match character {
            '(' if nested => {
                depth += 1;
                false
            }
            ')' if depth > 0 => {
                depth -= 1;
                false
            }
            _ => depth == 0 && ends.contains(&character),
        });
        end.unwrap_or(text.len())
    })
}

/// Splits a list, given without its enclosing parentheses or braces, into elements.
pub(super) fn elements(list: &str) -> Vec<&str> {
    let (mut elements, mut rest, mut has_quote) = (Vec::new(), list, true);
    if list.is_empty() {
        return elements;
    }
    loop {
        let blanks = rest.len() - rest.trim_start().len();
        let quoted = quoted_value_len(&rest[blanks..], &[','], &mut has_quote);
        let quoted = quoted.map_or(0, |len| blanks + len);
        let end = rest[quoted..].find(',').map_or(rest.len(), |comma| quoted + comma);
        elements.push(&rest[..end]);
        match rest.get(end + 1..) {
            Some(next) => rest = next,
            None => return elements,
        }
    }
}

/// Removes the quotes and backslash escapes from a quoted value. Unquoted values are unchanged.
pub(super) fn unquoted(text: &str) -> Cow<'_, str> {
    let quoted = text.trim();
    if quoted_value_len(quoted, &[], &mut true).is_none() {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(quoted.len());
    let mut characters = quoted[1..quoted.len() - 1].chars().peekable();
    while let Some(character) = characters.next() {
        let escaped = characters.next_if(|next| character == '\\' && next.is_ascii_punctuation());
        plain.push(escaped.unwrap_or(character));
    }
    Cow::Owned(plain)
}

/// Text between `open` and `close`.
pub(super) fn within(text: &str, open: char, close: char) -> Result<&str, QuerySyntaxError> {
    let inner = text.strip_prefix(open).and_then(|text| text.strip_suffix(close));
    inner.ok_or_else(|| QuerySyntaxError::new(text, format!("a list, such as `{open}a,b{close}`")))
}

/// Returns the length of the quoted string at the start of `text`, if it is terminated.
fn quoted_len(text: &str) -> Option<usize> {
    let (inner, mut escaped) = (text.strip_prefix('"')?, false);
    let closing = inner.find(|character| match character {
        _ if escaped => {
            escaped = false;
            false
        }
        '\\' => {
            escaped = true;
            false
        }
        _ => character == '"',
    });
    closing.map(|at| at + 2)
}

/// Returns the length of the quoted value at the start of `text`, if its closing quote is followed
/// by one of `ends` or the end of the input. A value that needs quoting can contain unescaped
/// quotes. If there is no closing quote, `has_quote` is cleared so that later values skip the scan.
fn quoted_value_len(text: &str, ends: &[char], has_quote: &mut bool) -> Option<usize> {
    let inner = text.strip_prefix('"').filter(|_| *has_quote)?;
    let (mut escaped, mut is_first) = (false, true);
    for (at, character) in inner.char_indices() {
        match character {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' if ends_at(&inner[at + 1..], ends) => {
                let is_quoted = is_first || inner[..at].contains([',', '(', ')']);
                return is_quoted.then_some(at + 2);
            }
            '"' => is_first = false,
            _ => {}
        }
    }
    *has_quote = false;
    None
}

/// Returns the length of the list, array or JSON object at the start of `text`, if it is
/// terminated.
fn list_len(text: &str, nested: bool) -> Option<usize> {
    let (mut closing, mut at, mut begins, mut has_quote) = (Vec::new(), 0, true, true);
    while let Some(character) = text[at..].chars().next() {
        let ends = &[',', ':', ')', '}', ']'];
        let quoted =
            if begins { quoted_value_len(&text[at..], ends, &mut has_quote) } else { None };
        if let Some(len) = quoted {
            at += len;
            begins = false;
            continue;
        }
        at += character.len_utf8();
        match character {
            '(' if begins || nested => closing.push(')'),
            '{' if begins => closing.push('}'),
            '[' if begins => closing.push(']'),
            _ if closing.last() == Some(&character) => {
                closing.pop();
                if closing.is_empty() {
                    return Some(at);
                }
            }
            _ => {}
        }
        begins = matches!(character, '(' | '{' | '[' | ',')
            || (character == ':' && closing.last() == Some(&'}'))
            || (begins && character.is_whitespace());
    }
    None
}

fn ends_at(rest: &str, ends: &[char]) -> bool {
    let rest = rest.trim_start();
    rest.is_empty() || rest.starts_with(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_end_at_commas_outside_of_quotes_and_parentheses() {
        assert_eq!(
            names(r#"a,"b,c",d(e,"f)"),g"#).unwrap(),
            ["a", r#""b,c""#, r#"d(e,"f)")"#, "g"]
        );
        assert_eq!(names(r#"x:"a\",b",c{,d""#).unwrap(), [r#"x:"a\",b""#, "c{", r#"d""#]);
        assert_eq!(names("").unwrap(), [""; 0]);
        assert_eq!(names("a,").unwrap(), ["a", ""]);
        for open in ["(a", "a)", "\"a"] {
            assert!(names(open).is_err(), "{open}");
        }
    }

    #[test]
    fn quotes_and_brackets_count_only_around_a_whole_value() {
        for (text, len) in [
            (r#"5",b"#, 2),
            (r#""a,b",c"#, 5),
            (r#""a"b,c"#, 4),
            ("[a,b", 2),
            ("[1,2),b", 2),
            ("{a,b},c", 5),
            (r#"{"a":{"b":"}"}},c"#, 15),
            (r#"(5",6"),c"#, 7),
            (r#"("a)",b),c"#, 8),
            ("(a],b),c", 6),
            ("a(b),c", 3),
        ] {
            assert_eq!(value_len(text, &[',', ')'], false), len, "{text}");
        }
        assert_eq!(value_len("a(b,c),d", &[',', ')'], true), 6);
    }

    #[test]
    fn elements_are_text_up_to_the_comma_unless_quoted() {
        assert_eq!(elements(r#"5",6""#), [r#"5""#, r#"6""#]);
        assert_eq!(elements(r#""a,b", "c" ,[,{"#), [r#""a,b""#, r#" "c" "#, "[", "{"]);
        assert_eq!(elements(r#""a"b,c"#), [r#""a"b"#, "c"]);
        assert_eq!(elements(r#""24" (wide)",x"#), [r#""24" (wide)""#, "x"]);
        assert_eq!(elements("a,,"), ["a", "", ""]);
        assert_eq!(elements(""), [""; 0]);
    }

    #[test]
    fn unquoted_removes_quotes_and_escapes() {
        assert_eq!(unquoted(r#""a \"b\" \\ c""#), r#"a "b" \ c"#);
        assert_eq!(unquoted(r#""24" (wide)""#), r#"24" (wide)"#);
        assert_eq!(unquoted(r#""C:\dir (x\)""#), r"C:\dir (x)");
        for plain in ["plain", "\"", r#""a"b""#, r#"a""#, " a"] {
            assert_eq!(unquoted(plain), plain);
        }
    }
}
