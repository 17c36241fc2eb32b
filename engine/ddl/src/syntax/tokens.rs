//! Tokens of any input, including SQL that `sqlparser` rejects: PL/pgSQL, fragments of dynamic
//! SQL and newer syntax. A statement that restricts access must be recognized in all of them.

use aerodb_sql::FullName;
use aerodb_sql::base::lexer::{LexemeKind, SqlLexeme, skip_blanks, take_lexeme};

/// What a token is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// A keyword, a number or an unquoted name, in lowercase.
    Word,
    /// A quoted name, without its quotes.
    Quoted,
    /// The content of a string literal.
    Literal,
    /// One character of punctuation.
    Symbol,
}

/// A token and its byte range in the source.
#[derive(Clone, Debug)]
pub(crate) struct SqlToken {
    pub(crate) kind: TokenKind,
    pub(crate) text: String,
    pub(crate) offset: usize,
    pub(crate) end: usize,
}

impl SqlToken {
    /// Whether it is this keyword or symbol.
    pub(crate) fn is(&self, text: &str) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Symbol) && self.text == text
    }

    /// The name that it spells, if it can be one.
    pub(crate) fn name(&self) -> Option<&str> {
        matches!(self.kind, TokenKind::Word | TokenKind::Quoted).then_some(&self.text)
    }
}

/// Splits SQL into tokens, without comments. A placeholder of `format()`, such as `%I`, is part of
/// a word.
pub(crate) fn tokenize(sql: &str) -> Vec<SqlToken> {
    let mut tokens: Vec<SqlToken> = Vec::new();
    let mut rest = sql;
    while let Some(lexeme) = take_lexeme(&mut rest) {
        let Some((kind, text)) = decode_lexeme(lexeme) else { continue };
        let end = sql.len() - rest.len();
        let offset = end - lexeme.text.len();
        match tokens.last_mut() {
            Some(last) if kind == TokenKind::Word && last.kind == kind && last.end == offset => {
                last.text.push_str(&text);
                last.end = end;
            }
            _ => tokens.push(SqlToken { kind, text, offset, end }),
        }
    }
    tokens
}

fn decode_lexeme(lexeme: SqlLexeme<'_>) -> Option<(TokenKind, String)> {
    let content = lexeme.content();
    Some(match lexeme.kind {
        LexemeKind::Space | LexemeKind::LineComment | LexemeKind::BlockComment => return None,
        LexemeKind::Word => (TokenKind::Word, content.to_lowercase()),
        LexemeKind::Symbol if matches!(content, "%" | "$") => (TokenKind::Word, content.to_owned()),
        LexemeKind::Symbol => (TokenKind::Symbol, content.to_owned()),
        LexemeKind::QuotedName => (TokenKind::Quoted, content.replace("\"\"", "\"")),
        LexemeKind::String => (TokenKind::Literal, content.replace("''", "'")),
        LexemeKind::EscapeString => (TokenKind::Literal, remove_escapes(content)),
        LexemeKind::DollarString => (TokenKind::Literal, content.to_owned()),
    })
}

/// Decodes the escapes of quotes, backslashes and white space.
fn remove_escapes(content: &str) -> String {
    let mut decoded = String::new();
    let mut characters = content.chars();
    while let Some(character) = characters.next() {
        if !matches!(character, '\\' | '\'') {
            decoded.push(character);
            continue;
        }
        decoded.extend(characters.next().map(|escaped| match escaped {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            other => other,
        }));
    }
    decoded
}

/// A statement without the comments and blanks before it.
pub(crate) fn without_comments(text: &str) -> &str {
    skip_blanks(text.trim_end())
}

/// As much of a statement as a note shows.
pub(crate) fn beginning(text: &str) -> String {
    let words: Vec<_> = text.split_whitespace().take(8).collect();
    words.join(" ").chars().take(80).collect()
}

/// A name with the schema that is written before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WrittenName {
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
}

impl WrittenName {
    /// The schema and the name; `public` where no schema is written.
    pub(crate) fn resolve(self) -> FullName {
        FullName::new(self.schema.unwrap_or_else(|| "public".to_owned()), self.name)
    }
}

/// The tokens that are still to be read. A `phrase` is keywords and symbols between spaces.
#[derive(Clone, Copy)]
pub(crate) struct TokenCursor<'t>(pub(crate) &'t [SqlToken]);

impl<'t> TokenCursor<'t> {
    pub(crate) fn starts_with(self, phrase: &str) -> bool {
        // Most phrases already differ in their first byte.
        if self.0.first().is_none_or(|token| token.text.bytes().next() != phrase.bytes().next()) {
            return false;
        }
        let mut tokens = self.0.iter();
        phrase.split(' ').all(|word| tokens.next().is_some_and(|token| token.is(word)))
    }

    /// Consumes the phrase if it comes next.
    pub(crate) fn eat(&mut self, phrase: &str) -> bool {
        let is_next = self.starts_with(phrase);
        if is_next {
            self.0 = &self.0[phrase.split(' ').count()..];
        }
        is_next
    }

    /// Consumes the first of the phrases that comes next.
    pub(crate) fn eat_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.eat(phrase))
    }

    /// A cursor at each token.
    pub(crate) fn positions(self) -> impl Iterator<Item = Self> {
        (0..self.0.len()).map(move |at| Self(&self.0[at..]))
    }

    /// A cursor after each occurrence of the phrase.
    pub(crate) fn after_each(self, phrase: &str) -> impl Iterator<Item = Self> {
        self.positions().filter_map(move |mut cursor| cursor.eat(phrase).then_some(cursor))
    }

    pub(crate) fn contains(self, phrase: &str) -> bool {
        self.positions().any(|cursor| cursor.starts_with(phrase))
    }

    /// Consumes and returns everything before the first of `words` outside of parentheses.
    pub(crate) fn take_until(&mut self, words: &[&str]) -> Self {
        let mut depth = 0_usize;
        let end = self.0.iter().position(|token| {
            let is_end = depth == 0 && words.iter().any(|word| token.is(word));
            depth = (depth + usize::from(token.is("("))).saturating_sub(usize::from(token.is(")")));
            is_end
        });
        let (taken, rest) = self.0.split_at(end.unwrap_or(self.0.len()));
        self.0 = rest;
        Self(taken)
    }

    /// The items of a list that `separator` divides.
    pub(crate) fn split(mut self, separator: &str) -> Vec<Self> {
        let mut items = Vec::new();
        while !self.0.is_empty() {
            items.push(self.take_until(&[separator]));
            self.eat(separator);
        }
        items
    }

    /// Consumes a list in parentheses, if one comes next.
    pub(crate) fn parenthesized(&mut self) -> Option<Vec<Self>> {
        let items = self.eat("(").then(|| self.take_until(&[")"]))?;
        self.eat(")");
        Some(items.split(","))
    }

    /// Consumes a name of one part.
    pub(crate) fn name(&mut self) -> Option<&'t str> {
        let name = self.0.first()?.name()?;
        self.0 = &self.0[1..];
        Some(name)
    }

    /// Consumes a name that may have a schema.
    pub(crate) fn qualified_name(&mut self) -> Option<WrittenName> {
        let (mut schema, mut name) = (None, self.name()?);
        // At most `database.schema.name`.
        for _ in 0..2 {
            if self.eat(".") {
                (schema, name) = (Some(name), self.name()?);
            }
        }
        Some(WrittenName { schema: schema.map(str::to_owned), name: name.to_owned() })
    }

    /// The first name of each item of a list.
    pub(crate) fn names(self) -> Vec<String> {
        let first_name = |mut item: Self| item.name().map(str::to_owned);
        self.split(",").into_iter().filter_map(first_name).collect()
    }

    /// The contents of all string literals.
    pub(crate) fn literals(self) -> impl Iterator<Item = &'t str> {
        let literals = self.0.iter().filter(|token| token.kind == TokenKind::Literal);
        literals.map(|token| token.text.as_str())
    }

    /// The names that are followed by a parenthesis.
    pub(crate) fn calls(self) -> impl Iterator<Item = WrittenName> {
        let mut is_after_dot = false;
        self.positions().filter_map(move |mut cursor| {
            if std::mem::replace(&mut is_after_dot, cursor.starts_with(".")) {
                return None;
            }
            cursor.qualified_name().filter(|_| cursor.starts_with("("))
        })
    }
}

/// The tokens of `text`, with each string replaced by its own tokens, since it can be SQL.
pub(crate) fn flatten_tokens(text: &str) -> Vec<SqlToken> {
    /// How deeply strings inside strings are read.
    const NESTING_MAX: usize = 4;
    let mut tokens = tokenize(text);
    for _ in 0..NESTING_MAX {
        let inner = tokens.into_iter().flat_map(|token| match token.kind {
            TokenKind::Literal => tokenize(&token.text),
            _ => vec![token],
        });
        tokens = inner.collect();
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_input_is_tokenized() {
        for (sql, expected) in [
            (r#"DROP "A""b" -- c"#, r#"drop|A"b"#),
            ("a /* b /* c */ d */ 'it''s' E'\\'x'", "a|it's|'x"),
            ("$f$ $$ $f$ $1 public.%1$I", " $$ |$1|public|.|%1$i"),
            ("'unterminated", "unterminated"),
            ("é /* ü", "é"),
        ] {
            let texts: Vec<_> = tokenize(sql).into_iter().map(|token| token.text).collect();
            assert_eq!(texts.join("|"), expected, "{sql}");
        }
    }
}
