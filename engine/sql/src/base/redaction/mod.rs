//! Removes literals and comments from SQL, for readers who must not see secrets or data.

mod bare_values;

use bare_values::BareValueScanner;

use crate::base::lexer::{LexemeKind, SqlLexeme, take_lexeme};

/// The words that the body of a function or a `DO` block can follow.
const WORDS_BEFORE_BODIES: [&str; 3] = ["as", "do", "plpgsql"];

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
    redact_code(sql, values, &WORDS_BEFORE_BODIES)
}

/// A dollar-quoted string after one of `words_before_bodies` is treated as code.
fn redact_code(mut sql: &str, values: RedactedValues, words_before_bodies: &[&str]) -> String {
    let mut redacted = String::with_capacity(sql.len());
    let mut previous = "";
    let mut scanner = BareValueScanner::default();
    while let Some(lexeme) = take_lexeme(&mut sql) {
        let is_body = lexeme.kind == LexemeKind::DollarString
            && words_before_bodies.iter().any(|word| word.eq_ignore_ascii_case(previous));
        if is_body {
            redacted.push_str(lexeme.opening_quote());
            // Bodies do not nest: within one, every dollar-quoted string is redacted.
            redacted.push_str(&redact_code(lexeme.content(), values, &[]));
            redacted.push_str(lexeme.opening_quote());
            scanner = BareValueScanner::default();
        } else if lexeme.text == "\\"
            && !sql.get(..4).is_some_and(|name| name.eq_ignore_ascii_case("copy"))
        {
            // A psql command, such as `\set`, has arguments without quotes. `\copy` stays, so
            // that callers can find the rows after it.
            sql = &sql[sql.find('\n').unwrap_or(sql.len())..];
        } else {
            let is_value = !lexeme.kind.is_blank() && scanner.scan_token(lexeme.text);
            redacted.push_str(if is_value { "?" } else { redact_lexeme(lexeme, values) });
        }
        if lexeme.kind != LexemeKind::Space {
            previous = lexeme.text;
        }
    }
    redacted
}

fn redact_lexeme(lexeme: SqlLexeme<'_>, values: RedactedValues) -> &str {
    let is_number = lexeme.text.starts_with(|first: char| first.is_ascii_digit());
    match lexeme.kind {
        LexemeKind::String | LexemeKind::DollarString => "'?'",
        LexemeKind::EscapeString => "E'?'",
        LexemeKind::LineComment => "",
        LexemeKind::BlockComment => " ",
        LexemeKind::Word if is_number && values == RedactedValues::All => "?",
        _ => lexeme.text,
    }
}

/// Whether `sql` contains `name` as a whole word, in any letter case.
pub fn contains_word(sql: &str, name: &str) -> bool {
    let sql = sql.to_lowercase();
    let name = name.to_lowercase();
    sql.match_indices(&name).any(|(start, _)| {
        !sql[..start].ends_with(is_word_character)
            && !sql[start + name.len()..].starts_with(is_word_character)
    })
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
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
        assert_eq!(redact_literals(sql, RedactedValues::All), "\nset a.b = ?");
    }
}
