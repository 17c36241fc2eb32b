//! Removes literals and comments from SQL, for readers who must not see secrets or data.

mod bare_values;

use bare_values::BareValueScanner;

/// The literals to remove.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RedactedValues {
    /// Strings, which can be URLs and tokens.
    Strings,
    /// Strings and numbers, which can be the contents of documents.
    All,
}

/// Replaces each literal with `'?'` or `?`, also within function bodies, and removes comments.
/// Unterminated literals and comments are removed up to the end. The values of settings, options
/// and trigger arguments count as strings, however they are quoted.
pub fn redact_literals(sql: &str, values: RedactedValues) -> String {
    let (mut redacted, mut rest, mut previous) = (String::new(), sql, "");
    // The delimiter of the function body that is being copied, and the text that follows the body.
    let mut enclosing: Option<(&str, &str)> = None;
    let mut scanner = BareValueScanner::default();
    loop {
        let Some(first) = rest.chars().next() else {
            let Some((delimiter, after)) = enclosing.take() else { return redacted };
            redacted.push_str(delimiter);
            (rest, previous) = (after, "");
            scanner = BareValueScanner::default();
            continue;
        };
        if let Some(delimiter) = find_dollar_delimiter(rest) {
            let body = &rest[delimiter.len()..];
            let (body, after) = body.split_once(delimiter).unwrap_or((body, ""));
            let is_code =
                ["as", "do", "plpgsql"].iter().any(|it| it.eq_ignore_ascii_case(previous));
            if is_code && enclosing.is_none() {
                redacted.push_str(delimiter);
                (rest, enclosing) = (body, Some((delimiter, after)));
                scanner = BareValueScanner::default();
            } else {
                redacted.push_str("'?'");
                scanner.scan_token("'?'");
                rest = after;
            }
            previous = "";
            continue;
        }
        let (length, replacement) = match first {
            '\'' => (measure_string(rest, previous.eq_ignore_ascii_case("e")), Some("'?'")),
            '"' => (rest[1..].find('"').map_or(rest.len(), |end| end + 2), None),
            '-' if rest.starts_with("--") => (rest.find('\n').unwrap_or(rest.len()), Some("")),
            // A psql command, such as `\set`, has arguments without quotes. `\copy` stays, so
            // that callers can find the rows after it.
            '\\' if !rest.get(1..5).is_some_and(|name| name.eq_ignore_ascii_case("copy")) => {
                (rest.find('\n').unwrap_or(rest.len()), Some(""))
            }
            '/' if rest.starts_with("/*") => (measure_comment(rest), Some(" ")),
            _ if is_word_character(first) => {
                let end = rest.find(|c| !is_word_character(c) && c != '$').unwrap_or(rest.len());
                (end, (first.is_ascii_digit() && values == RedactedValues::All).then_some("?"))
            }
            _ => (first.len_utf8(), None),
        };
        let token;
        (token, rest) = rest.split_at(length);
        let shown = replacement.unwrap_or(token);
        let is_value = !shown.trim().is_empty() && scanner.scan_token(token);
        redacted.push_str(if is_value { "?" } else { shown });
        // The `E` of an escape string touches its quote, unlike the keyword before a body.
        if !first.is_whitespace() || previous.eq_ignore_ascii_case("e") {
            previous = token;
        }
    }
}

/// Whether `sql` contains `name` as a whole word, in any letter case.
pub fn contains_word(sql: &str, name: &str) -> bool {
    let (sql, name) = (sql.to_lowercase(), name.to_lowercase());
    sql.match_indices(&name).any(|(start, _)| {
        !sql[..start].ends_with(is_word_character)
            && !sql[start + name.len()..].starts_with(is_word_character)
    })
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The `$tag$` at the start of `text`.
fn find_dollar_delimiter(text: &str) -> Option<&str> {
    let tag =
        text.strip_prefix('$').filter(|tag| !tag.starts_with(|c: char| c.is_ascii_digit()))?;
    let end = tag.find(|character| !is_word_character(character))?;
    tag[end..].starts_with('$').then(|| &text[..end + 2])
}

/// The length of the quoted string at the start of `text`.
fn measure_string(text: &str, has_escapes: bool) -> usize {
    let (bytes, mut position) = (text.as_bytes(), 1);
    while position < bytes.len() {
        match bytes[position] {
            b'\\' if has_escapes => position += 2,
            b'\'' if bytes.get(position + 1) == Some(&b'\'') => position += 2,
            b'\'' => return position + 1,
            _ => position += 1,
        }
    }
    text.len()
}

/// The length of the block comment at the start of `text`. Such comments nest.
fn measure_comment(text: &str) -> usize {
    let (bytes, mut position, mut depth) = (text.as_bytes(), 2, 1_usize);
    while depth > 0 && position < bytes.len() {
        match &bytes[position..] {
            [b'/', b'*', ..] => (position, depth) = (position + 2, depth + 1),
            [b'*', b'/', ..] => (position, depth) = (position + 2, depth - 1),
            _ => position += 1,
        }
    }
    position
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_and_comments_are_removed() {
        for (sql, expected) in [
            ("select 'it''s', E'a\\'b', \"o'k\", 5", "select '?', E'?', \"o'k\", 5"),
            ("select $$hush$$, $a$ $$ $a$, $1", "select '?', '?', $1"),
            ("a -- hush\nb /* x /* y */ hush */c", "a \nb  c"),
            ("as $f$ post('hush', $$hush$$) -- x $f$ stable", "as $f$ post('?', '?') $f$ stable"),
            ("\\copy t from stdin", "\\copy t from stdin"),
            ("do $$ x := 'hush", "do $$ x := '?'$$"),
            ("select e 'a\\', 'hush'", "select e '?', '?'"),
        ] {
            assert_eq!(redact_literals(sql, RedactedValues::Strings), expected);
        }
        assert_eq!(redact_literals("values (a1, 4.5)", RedactedValues::All), "values (a1, ?.?)");
    }

    #[test]
    fn values_in_the_form_of_names_are_removed() {
        for template in [
            "set app.key = @; select a",
            "SET LOCAL \"app\".to TO @, '?', @",
            "alter role a in database b set app.key to @",
            "alter database a set app.search_path = @",
            "alter function f() set a.b from current set a.c = @ set a.d = @ stable",
            "create function f() set a.b = @ as $$ update t set a = b $$ set a.c = @",
            "do $$ begin for r in select a for update loop set local a.b = @; end loop; end $$",
            "create trigger a after update on t execute procedure s.f(@, '?', @); select f(a)",
            "create view v with (security_invoker = on, a = @) as select b",
            "alter table t set (a = @), alter b set default c",
            "create server s foreign data wrapper w options (token @)",
            "create collation c (locale = @)",
            "set search_path = public, app; update s.t u set a = b, c = d",
        ] {
            for value in ["hush", "\"hush; --\"", "1234"] {
                let sql = template.replace('@', value);
                let redacted = redact_literals(&sql, RedactedValues::Strings);
                assert_eq!(redacted, template.replace('@', "?"));
            }
        }
        let sql = "\\set a hush\nset/**/a.b =/**/\"hu\"\"sh\"";
        assert_eq!(redact_literals(sql, RedactedValues::All), "\nset a.b = ??");
    }
}
