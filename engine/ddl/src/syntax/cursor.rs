//! Reads a statement token by token. A token that no rule consumes is an error, so no option is
//! ever ignored by accident.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, FullName, SourcePosition, SqlError, SqlResult, SqlStatement};

use super::names::{starts_with_database, truncate_name};
use super::tokens::{SqlToken, TokenCursor, TokenKind};

/// An error with an alternative.
pub(crate) fn advise(mut error: SqlError, hint: &str) -> SqlError {
    error.hint = Some(hint.to_owned());
    error
}

/// The refusal of valid PostgreSQL.
pub(crate) fn refuse(what: &str, alternative: &str) -> SqlError {
    let error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"));
    advise(error, alternative).with_kind(ErrorKind::Unsupported)
}

/// The error for an exceeded limit.
pub(crate) fn exceed(limit: &str, value: usize) -> SqlError {
    let error = SqlError::new(
        sqlstate::PROGRAM_LIMIT_EXCEEDED,
        format!("the definitions exceed {limit} ({value})"),
    );
    advise(error, "Simplify them, or split the script.").with_kind(ErrorKind::Limit)
}

/// The unread part of a statement.
#[derive(Clone, Copy)]
pub(crate) struct StatementCursor<'t> {
    pub(crate) text: &'t str,
    pub(crate) tokens: TokenCursor<'t>,
}

impl<'t> StatementCursor<'t> {
    pub(crate) fn new(text: &'t str, tokens: &'t [SqlToken]) -> Self {
        Self { text, tokens: TokenCursor(tokens) }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.tokens.0.is_empty()
    }

    pub(crate) fn is_at(&self, phrase: &str) -> bool {
        self.tokens.starts_with(phrase)
    }

    pub(crate) fn eat(&mut self, phrase: &str) -> bool {
        self.tokens.eat(phrase)
    }

    pub(crate) fn eat_any(&mut self, phrases: &[&'static str]) -> Option<&'static str> {
        phrases.iter().copied().find(|phrase| self.eat(phrase))
    }

    pub(crate) fn expect(&mut self, phrase: &str) -> SqlResult<()> {
        if self.eat(phrase) { Ok(()) } else { Err(self.reject(&phrase.to_uppercase())) }
    }

    pub(crate) fn expect_end(&self) -> SqlResult<()> {
        if self.is_done() { Ok(()) } else { Err(self.refuse_next("Remove this clause.")) }
    }

    /// The byte offset of the next token.
    pub(crate) fn offset(&self) -> usize {
        self.tokens.0.first().map_or(self.text.len(), |token| token.offset)
    }

    /// Whether `comment` directly precedes the next token.
    pub(crate) fn is_after_comment(&self, comment: &str) -> bool {
        self.text.get(..self.offset()).is_some_and(|before| before.trim_end().ends_with(comment))
    }

    /// Places an error at the next token.
    pub(crate) fn locate(&self, mut error: SqlError) -> SqlError {
        error.position = Some(advance_position(START, &self.text[..self.offset()]));
        error
    }

    pub(crate) fn reject(&self, expected: &str) -> SqlError {
        let place = match self.tokens.0.first() {
            Some(token) => format!("at or near \"{}\"", truncate_name(&token.text, 0)),
            None => "at end of input".to_owned(),
        };
        self.locate(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("syntax error {place}: expected {expected}"),
        ))
    }

    /// Refuses the clause that comes next.
    pub(crate) fn refuse_next(&self, alternative: &str) -> SqlError {
        let words = self.tokens.0.iter().take(3).take_while(|it| it.kind == TokenKind::Word);
        let words: Vec<_> = words.map(|token| truncate_name(&token.text, 0)).collect();
        if self.is_at(".") {
            return self.locate(refuse("a name in another database", "Write schema.name."));
        }
        if words.is_empty() {
            return self.reject("a keyword or the end of the statement");
        }
        self.locate(refuse(&format!("\"{}\" in this statement", words.join(" ")), alternative))
    }

    pub(crate) fn read_name(&mut self) -> SqlResult<String> {
        let start = *self;
        let name = self.read_label()?;
        if name.contains(char::is_control) {
            return Err(start.locate(refuse("a line break or tab in this name", "Rename it.")));
        }
        Ok(name)
    }

    /// Consumes `keywords` if the name of the only tablespace follows them.
    pub(crate) fn eat_default_tablespace(&mut self, keywords: &str) -> bool {
        let mut ahead = *self;
        let is_next = ahead.eat(keywords) && ahead.read_name().is_ok_and(|it| it == "pg_default");
        if is_next {
            *self = ahead;
        }
        is_next
    }

    /// Reads a name that can contain line breaks and tabs, such as that of a policy.
    pub(crate) fn read_label(&mut self) -> SqlResult<String> {
        let is_unprintable = |it: char| it.is_control() && !it.is_ascii_whitespace();
        if self.is_at("u &") {
            return Err(
                self.locate(refuse("a name with escapes", "Write the characters themselves."))
            );
        }
        if let Some(name) = self.tokens.0.first().and_then(SqlToken::name)
            && name.contains(is_unprintable)
        {
            let what = format!("a control character in the name \"{}\"", truncate_name(name, 0));
            return Err(self.locate(refuse(what.as_str(), "Use printable characters.")));
        }
        let is_valid = |token: &&SqlToken| match token.kind {
            TokenKind::Word => token.text.starts_with(|it: char| it.is_alphabetic() || it == '_'),
            TokenKind::Quoted => !token.text.is_empty(),
            TokenKind::Literal | TokenKind::Symbol => false,
        };
        let token = self.tokens.0.first().filter(is_valid).ok_or_else(|| self.reject("a name"))?;
        self.tokens.0 = &self.tokens.0[1..];
        // PostgreSQL folds only ASCII letters.
        let name = match token.kind {
            TokenKind::Word => self.text[token.offset..token.end].to_ascii_lowercase(),
            _ => token.text.clone(),
        };
        Ok(truncate_name(&name, 0).to_owned())
    }

    /// Skips the first part of `database.schema.name` if it names this database.
    pub(crate) fn skip_database(&mut self) {
        if starts_with_database(self.tokens.0) {
            self.tokens.0 = &self.tokens.0[2..];
        }
    }

    /// Reads a name, which is in `public` unless it has a schema.
    pub(crate) fn read_key(&mut self) -> SqlResult<FullName> {
        self.skip_database();
        self.read_leading_names()
    }

    /// Like [`Self::read_key`], where a third part would be a column.
    pub(crate) fn read_leading_names(&mut self) -> SqlResult<FullName> {
        let first = self.read_name()?;
        Ok(if self.eat(".") {
            FullName::new(first, self.read_name()?)
        } else {
            FullName::new("public", first)
        })
    }

    /// Reads the name of a table, and skips `ONLY` or `*`.
    pub(crate) fn read_table(&mut self) -> SqlResult<FullName> {
        let is_enclosed = self.eat_any(&["only (", "only"]) == Some("only (");
        let key = self.read_key()?;
        if is_enclosed {
            self.expect(")")?;
        }
        self.eat("*");
        Ok(key)
    }

    pub(crate) fn read_string(&mut self) -> SqlResult<String> {
        match self.tokens.0.split_first() {
            Some((token, rest)) if token.kind == TokenKind::Literal || self.is_at("u &") => {
                let written = &self.text[token.offset..token.end];
                if token.kind != TokenKind::Literal
                    || (written.starts_with(['e', 'E']) && written.contains('\\'))
                {
                    return Err(self.locate(refuse(
                        "an escape sequence in this string",
                        "Write the character itself.",
                    )));
                }
                self.tokens.0 = rest;
                Ok(token.text.clone())
            }
            _ => Err(self.reject("a string in single quotes")),
        }
    }

    pub(crate) fn read_integer(&mut self) -> SqlResult<i64> {
        let sign = self.eat_any(&["-", "+"]).unwrap_or_default();
        let number = self.tokens.0.first().and_then(|it| {
            let digits = it.text.replace('_', "");
            let (radix, digits) = match digits.split_at_checked(2) {
                Some(("0x", rest)) => (16, rest),
                Some(("0o", rest)) => (8, rest),
                Some(("0b", rest)) => (2, rest),
                _ => (10, digits.as_str()),
            };
            i64::from_str_radix(&format!("{sign}{digits}"), radix).ok()
        });
        let number = number.ok_or_else(|| self.reject("an integer"))?;
        self.tokens.0 = &self.tokens.0[1..];
        Ok(number)
    }

    pub(crate) fn read_list<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        let mut items = vec![read(self)?];
        while self.eat(",") {
            items.push(read(self)?);
        }
        Ok(items)
    }

    /// Reads a list in parentheses.
    pub(crate) fn read_group<T>(
        &mut self,
        read: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        self.expect("(")?;
        let items = self.read_list(read)?;
        self.expect(")").map(|()| items)
    }

    /// Takes the source up to a closing parenthesis, or up to one of `stops` that is neither the
    /// first token nor inside brackets or `CASE`.
    pub(crate) fn take_until(&mut self, stops: &[&str]) -> &'t str {
        let (start, mut brackets, mut cases) = (self.offset(), 0_usize, 0_usize);
        let mut end = start;
        while let Some((token, rest)) = self.tokens.0.split_first() {
            let is_outside = brackets + cases == 0 && end > start;
            if (brackets == 0 && token.is(")"))
                || (is_outside && stops.iter().any(|stop| self.is_at(stop)))
            {
                break;
            }
            if token.is("(") || token.is("[") {
                brackets += 1;
            } else if token.is(")") || token.is("]") {
                brackets = brackets.saturating_sub(1);
            } else if brackets == 0 && token.is("case") {
                cases += 1;
            } else if brackets == 0 && token.is("end") {
                cases = cases.saturating_sub(1);
            }
            (end, self.tokens.0) = (token.end, rest);
        }
        &self.text[start..end]
    }

    /// Takes the source inside parentheses.
    pub(crate) fn take_group(&mut self) -> SqlResult<&'t str> {
        self.expect("(")?;
        let inner = self.take_until(&[]);
        self.expect(")").map(|()| inner)
    }

    /// Reads an expression up to `stops`, and checks its syntax, size and nesting.
    pub(crate) fn read_expression(&mut self, stops: &[&str]) -> SqlResult<String> {
        let start = *self;
        let expression = self.take_until(stops);
        if expression.is_empty() {
            return Err(start.reject("an expression"));
        }
        let parsed = SqlStatement::parse(&format!("select ({expression})"));
        parsed.map(|_| expression.to_owned()).map_err(|error| start.locate(error))
    }

    /// Reads an expression in parentheses.
    pub(crate) fn read_enclosed(&mut self) -> SqlResult<String> {
        self.expect("(")?;
        let expression = self.read_expression(&[])?;
        self.expect(")").map(|()| expression)
    }

    /// Whether the statement ends with `phrase`.
    pub(crate) fn ends_with(&self, phrase: &str) -> bool {
        let start = self.tokens.0.len().saturating_sub(phrase.split(' ').count());
        TokenCursor(&self.tokens.0[start..]).starts_with(phrase)
    }

    /// Reads `CASCADE` or `RESTRICT`, and returns whether dependent objects are dropped.
    pub(crate) fn read_cascade(&mut self) -> bool {
        self.eat_any(&["cascade", "restrict"]) == Some("cascade")
    }
}

/// The position of a script's first character.
pub(crate) const START: SourcePosition = SourcePosition { line: 1, column: 1 };

/// The position after `text`, which starts at `start`.
pub(crate) fn advance_position(start: SourcePosition, text: &str) -> SourcePosition {
    text.chars().fold(start, |at, character| match character {
        '\n' => SourcePosition { line: at.line + 1, column: 1 },
        _ => SourcePosition { column: at.column + 1, ..at },
    })
}
