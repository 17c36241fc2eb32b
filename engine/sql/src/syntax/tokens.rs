//! Tokenizes SQL, splits scripts into statements, and calls `sqlparser` within limits on size,
//! depth and backtracking. Also has [`TokenCursor`], on which this crate's own parsers are built.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer};

use super::MARKER_PREFIX;
use super::chains::check_chain_length;
use super::commands::copy_from::{parse_copy, starts_copy};
use super::dialect::MeteredDialect;
use super::lower::expr::TreeLowering;
use super::memory::{SMALL_QUERY_TOKENS_MAX, SMALL_SOURCE_BYTES_MAX, check_tree_size};
use super::rewrite::literal_lists::parse_with_long_lists;
use super::script_pieces::{ScriptPieces, advance_location};
use super::string_literals;
use super::tree::{QualifiedName, QuerySyntax, SyntaxSummary, TypeSyntax};
use crate::base::lexer::take_lexeme;
use crate::base::limits::{
    NUMERIC_DIGITS_MAX, PARSE_ATTEMPTS_PER_TOKEN_MAX, SCRIPT_BYTES_MAX, SOURCE_BYTES_MAX,
    STATEMENT_TOKENS_MAX, SYNTAX_DEPTH_MAX, too_complex,
};
use crate::base::{SourcePosition, SqlError, SqlResult, sqlstate};
use crate::value::structured::{FIXED_BITS_MAX, PADDED_CHARS_MAX, StructuredType};
use crate::value::{SqlType, StringType};

/// Ordinary names in PostgreSQL, which `sqlparser` would read as the syntax of other dialects.
const FOREIGN_KEYWORDS: [Keyword; 42] = {
    use Keyword::*;
    [
        TOP,
        QUALIFY,
        PREWHERE,
        SETTINGS,
        FORMAT,
        MINUS,
        OUTPUT,
        GLOBAL,
        PIVOT,
        UNPIVOT,
        SAMPLE,
        PRIOR,
        CONNECT,
        OPEN,
        SEMI,
        ANTI,
        VIEW,
        CLUSTER,
        CUBE,
        ROLLUP,
        ASOF,
        MATCH_CONDITION,
        MATCH_RECOGNIZE,
        DISTRIBUTE,
        SORT,
        TRY_CAST,
        SAFE_CAST,
        DIRECTORY,
        REPLACE,
        OPENJSON,
        DIV,
        GLOB,
        MEMBER,
        MATCH,
        REGEXP,
        RLIKE,
        XOR,
        DATETIME64,
        ENUM,
        ENUM8,
        ENUM16,
        FIXEDSTRING,
    ]
};
/// The first words of PostgreSQL's statements, apart from those of [`starts_query`].
const COMMAND_VERBS: &str = "abort alter analyse analyze begin checkpoint close cluster comment \
    commit copy create deallocate declare discard do drop end execute explain fetch grant import \
    listen load move prepare reassign reindex release reset revoke rollback savepoint security \
    set show start truncate unlisten vacuum";
/// The tokens of one statement that are kept while a script is split.
const KEPT_TOKENS_MAX: usize = SOURCE_BYTES_MAX / 2;
/// Stack for `sqlparser`, whose frames are large.
const PARSER_STACK_BYTES: usize = 16 << 20;
/// The stack size for threads that parse SQL often. On a smaller stack, each parse has to map and
/// unmap a temporary one. Only the pages that a thread touches use memory.
pub const SQL_THREAD_STACK_BYTES: usize = PARSER_STACK_BYTES + (2 << 20);

pub(crate) fn with_parser_stack<T>(run: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(PARSER_STACK_BYTES, 2 * PARSER_STACK_BYTES, run)
}

pub(crate) fn locate(span: Span) -> SourcePosition {
    SourcePosition { line: span.start.line, column: span.start.column }
}

/// Calls `run` with a callback that counts tokens, and stops it at [`STATEMENT_TOKENS_MAX`].
///
/// Only unwinding can stop `sqlparser`'s tokenizer. Counting lexemes beforehand is no substitute,
/// because it can find millions of tokens in what the lexer takes for one string.
fn limit_tokens<T>(run: impl FnOnce(&mut dyn FnMut()) -> T) -> SqlResult<T> {
    let mut count = 0;
    let mut count_token = || {
        count += 1;
        if count > STATEMENT_TOKENS_MAX {
            // Unlike a panic, this does not call the panic hook.
            resume_unwind(Box::new(()));
        }
    };
    match catch_unwind(AssertUnwindSafe(|| run(&mut count_token))) {
        Ok(result) => Ok(result),
        Err(_) if count > STATEMENT_TOKENS_MAX => {
            Err(too_complex("statement_tokens_max", STATEMENT_TOKENS_MAX))
        }
        Err(panic) => resume_unwind(panic),
    }
}

/// The tokens of `source`, which starts at `origin`, without white space and comments.
pub(crate) fn tokenize_at(source: &str, origin: SourcePosition) -> SqlResult<Vec<TokenWithSpan>> {
    let shift = |at: Location| {
        let indent = if at.line == 1 { origin.column - 1 } else { 0 };
        Location::new(at.line + origin.line - 1, at.column + indent)
    };
    let dialect = MeteredDialect::for_tokenizer();
    let mut tokens = Vec::new();
    if source.len() > SMALL_SOURCE_BYTES_MAX {
        // Growing the list would double its peak memory.
        let mut rest = source;
        let lexemes = std::iter::from_fn(|| take_lexeme(&mut rest));
        tokens.reserve_exact(lexemes.take(STATEMENT_TOKENS_MAX).count());
    }
    let mut tokenizer = Tokenizer::new(&dialect, source);
    let outcome = limit_tokens(|count_token| {
        tokenizer.tokenize_with_location_into_buf_with_mapper(&mut tokens, |token| {
            count_token();
            token
        })
    })?;
    outcome.map_err(|error| {
        let at = shift(error.location);
        string_literals::report_invalid_token(source, &error).at(locate(Span::new(at, at)))
    })?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    tokens.dedup_by(|next, first| string_literals::append_continuation(first, next));
    for token in &mut tokens {
        token.span = Span::new(shift(token.span.start), shift(token.span.end));
        if matches!(&token.token, Token::Word(word) if word.value.starts_with(MARKER_PREFIX)) {
            let error = error!(sqlstate::SYNTAX_ERROR, "a name cannot start with a noncharacter");
            return Err(error.at(locate(token.span)));
        }
    }
    super::unicode_strings::decode_unicode_strings(tokens)
}

pub(crate) fn check_source_size(source: &str) -> SqlResult<()> {
    if source.len() > SOURCE_BYTES_MAX {
        return Err(too_complex("source_bytes_max", SOURCE_BYTES_MAX));
    }
    Ok(())
}

pub(crate) fn tokenize(source: &str) -> SqlResult<Vec<TokenWithSpan>> {
    check_source_size(source)?;
    tokenize_statement(source)
}

/// Like [`tokenize`], for a client's statement. The memory of its connection limits its size.
pub(crate) fn tokenize_statement(source: &str) -> SqlResult<Vec<TokenWithSpan>> {
    tokenize_at(source, SourcePosition { line: 1, column: 1 })
}

/// The value of `source`, which must be one string literal.
pub fn parse_string_literal(source: &str) -> SqlResult<String> {
    let tokens = tokenize(source)?;
    let mut cursor = TokenCursor::new(&tokens);
    let value = cursor.read_string()?;
    cursor.expect_end().map(|()| value)
}

/// Splits a script into its statements, without the semicolons.
pub fn split_script(source: &str) -> SqlResult<Vec<&str>> {
    if source.len() > SCRIPT_BYTES_MAX {
        return Err(too_complex("script_bytes_max", SCRIPT_BYTES_MAX));
    }
    map_statements(source, |text, _| Ok(text))
}

/// Calls `convert` with the text and the tokens of each statement of a script. Beyond
/// [`KEPT_TOKENS_MAX`], tokens before the last one can be missing.
pub(super) fn map_statements<'s, T>(
    source: &'s str,
    mut convert: impl FnMut(&'s str, &[TokenWithSpan]) -> SqlResult<T>,
) -> SqlResult<Vec<T>> {
    let (mut characters, mut at) = (source.chars(), Location::new(1, 1));
    let mut find_offset = |target: Location| {
        while at < target
            && let Some(character) = characters.next()
        {
            at = advance_location(at, character);
        }
        source.len() - characters.as_str().len()
    };
    let mut previous = Token::SemiColon;
    let mut is_definition = false;
    let mut depth = 0_usize;
    // The open parentheses within `CREATE RULE`, which can list several statements in a pair.
    let mut rule_depth: Option<usize> = None;
    // Do not split inside a `BEGIN ATOMIC` body. `depth` counts the `END`s that are still expected:
    // one for the body, and one for each open `CASE`.
    let mut ends_statement = |token: &Token| {
        // After `.` or `AS`, a keyword is an ordinary name.
        let is_name_position = previous == Token::Period || is_token(&previous, "as");
        if depth == 0 && previous == Token::SemiColon {
            is_definition = is_token(token, "create");
        } else if depth == 0 {
            depth = usize::from(
                is_definition && is_token(&previous, "begin") && is_token(token, "atomic"),
            );
        } else if !is_name_position {
            depth =
                depth + usize::from(is_token(token, "case")) - usize::from(is_token(token, "end"));
        }
        let starts_rule = is_token(token, "rule")
            && ["create", "replace"].iter().any(|it| is_token(&previous, it));
        rule_depth = match (rule_depth, token) {
            (None, _) if is_definition && starts_rule => Some(0),
            (Some(0), Token::SemiColon) => None,
            (Some(open), Token::LParen) => Some(open + 1),
            (Some(open), Token::RParen) => open.checked_sub(1),
            (unchanged, _) => unchanged,
        };
        previous.clone_from(token);
        depth == 0 && rule_depth.is_none() && *token == Token::SemiColon
    };
    let mut converted = Vec::new();
    let mut add_statement = |tokens: &[TokenWithSpan]| -> SqlResult<()> {
        if let (Some(first), Some(last)) = (tokens.first(), tokens.last()) {
            let range = find_offset(first.span.start)..find_offset(last.span.end);
            converted.push(convert(&source[range], tokens)?);
        }
        Ok(())
    };
    let mut pieces = ScriptPieces::new(source);
    let mut tokens = pieces.tokenize_next()?;
    let mut scanned = 0;
    loop {
        let mut start = 0;
        for (at, next) in tokens.iter().enumerate().skip(scanned) {
            if ends_statement(&next.token) {
                add_statement(&tokens[start..at])?;
                start = at + 1;
            }
        }
        if pieces.is_done() {
            add_statement(&tokens[start..])?;
            return Ok(converted);
        }
        tokens.drain(..start);
        if tokens.len() > KEPT_TOKENS_MAX {
            let last = tokens.len() - 1;
            tokens.drain(KEPT_TOKENS_MAX..last);
        }
        scanned = tokens.len();
        tokens.extend(pieces.tokenize_next()?);
    }
}

/// Whether `token` is the unquoted word or the symbol `text`.
pub(crate) fn is_token(token: &Token, text: &str) -> bool {
    match token {
        Token::Word(word) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text),
        // The most common tokens are compared without formatting them.
        Token::LParen => text == "(",
        Token::RParen => text == ")",
        Token::Comma => text == ",",
        Token::Period => text == ".",
        Token::Eq => text == "=",
        _ => !text.starts_with(char::is_alphabetic) && token.to_string() == text,
    }
}

/// Whether a statement is one for [`parse_query`].
pub(crate) fn starts_query(cursor: &TokenCursor<'_>) -> bool {
    [
        "select",
        "with",
        "values",
        "insert",
        "update",
        "delete",
        "merge",
        "table",
        "call",
        "refresh",
        "notify",
        "set constraints",
        "lock",
        "(",
    ]
    .iter()
    .any(|it| cursor.is_at(it))
        || starts_copy(cursor, "from rows")
}

/// Parses `SELECT`, `VALUES`, `INSERT`, `UPDATE`, `DELETE` or `COPY ... FROM`.
pub(crate) fn parse_query(
    mut tokens: Vec<TokenWithSpan>,
    summary: &mut SyntaxSummary,
) -> SqlResult<QuerySyntax> {
    let cursor = TokenCursor::new(&tokens);
    let start = cursor.position();
    if starts_copy(&cursor, "from stdin") || starts_copy(&cursor, "from rows") {
        return parse_copy(cursor, summary);
    }
    if !starts_query(&cursor) {
        if !COMMAND_VERBS.split(' ').any(|verb| cursor.is_at(verb)) {
            return Err(cursor.reject("a statement"));
        }
        let alternative = "Use SELECT, INSERT, UPDATE or DELETE.";
        return Err(cursor.refuse(&format!("the statement {}", cursor.peek()), alternative));
    }
    if cursor.is_at("refresh") {
        tokens = super::rewrite::rewrite_refresh(cursor)?;
    } else if cursor.is_at("notify") {
        tokens = super::commands::session_commands::rewrite_notify(cursor)?;
    } else if cursor.is_at("set constraints") {
        tokens = super::rewrite::rewrite_set_constraints(cursor)?;
    } else if cursor.is_at("lock") {
        summary.has_locks = true;
        tokens = super::locking::rewrite_lock(cursor)?;
    }
    // Facts are collected from the whole tree.
    if tokens.len() > SMALL_QUERY_TOKENS_MAX
        && summary.facts.is_none()
        && let Some(query) = parse_with_long_lists(&tokens, summary)?
    {
        return Ok(query);
    }
    parse_tree(tokens, |statement| {
        if let Some(facts) = &mut summary.facts {
            facts.add_tree(statement);
        }
        TreeLowering::new(summary, start).lower_outermost(statement)
    })
}

/// Turns `CALL p(..)` into `SELECT * FROM p(..)`, which has a column for each output.
fn rewrite_call(tokens: &[TokenWithSpan]) -> SqlResult<Vec<TokenWithSpan>> {
    let mut cursor = TokenCursor::new(&tokens[1..]);
    cursor.read_qualified()?;
    cursor.expect("(")?;
    cursor.take_until(&[")"]);
    cursor.expect(")")?;
    cursor.expect_end()?;
    let start = [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")];
    let start = start.map(|token| TokenWithSpan { token, span: tokens[0].span });
    Ok([&start, &tokens[1..]].concat())
}

/// Parses one statement, and passes `sqlparser`'s tree to `consume`. `tokens` must not be empty.
pub(crate) fn parse_tree<T>(
    mut tokens: Vec<TokenWithSpan>,
    consume: impl FnOnce(&sqlparser::ast::Statement) -> SqlResult<T>,
) -> SqlResult<T> {
    let start = TokenCursor::new(&tokens).position();
    check_chain_length(&tokens)?;
    check_tree_size(&tokens)?;
    if is_token(&tokens[0].token, "call") {
        tokens = rewrite_call(&tokens)?;
    }
    tokens = super::rewrite::normalize::normalize_clauses(&tokens)?;
    tokens = super::rewrite::from::rewrite_from_items(&tokens);
    tokens = super::rewrite::calls::rewrite_calls(&tokens);
    tokens = super::rewrite::rewrite_query(&tokens);
    tokens = super::rewrite::enclose::enclose_expressions(tokens);
    for token in &mut tokens {
        if let Token::Word(word) = &mut token.token
            && FOREIGN_KEYWORDS.contains(&word.keyword)
        {
            word.keyword = Keyword::NoKeyword;
        }
    }
    let dialect = MeteredDialect::default();
    dialect.attempts_left.set(tokens.len() * PARSE_ATTEMPTS_PER_TOKEN_MAX);
    with_parser_stack(|| {
        let mut parser = Parser::new(&dialect)
            .with_recursion_limit(SYNTAX_DEPTH_MAX)
            .with_tokens_with_locations(tokens);
        let parsed = parser.parse_statement();
        let next = parser.peek_token();
        let error = match parsed {
            _ if dialect.attempts_left.get() == 0 => {
                too_complex("parse_attempts_per_token_max", PARSE_ATTEMPTS_PER_TOKEN_MAX)
            }
            Ok(statement) if next.token == Token::EOF => return consume(&statement),
            Ok(_) => error!(sqlstate::SYNTAX_ERROR, "syntax error at or near \"{next}\""),
            Err(ParserError::RecursionLimitExceeded) => {
                too_complex("syntax_depth_max", SYNTAX_DEPTH_MAX)
            }
            Err(ParserError::ParserError(message) | ParserError::TokenizerError(message)) => {
                error!(sqlstate::SYNTAX_ERROR, "syntax error: {message}")
            }
        };
        Err(error.at(locate(next.span)).at(start))
    })
}

/// Parses an expression as the query `SELECT expression`.
pub(crate) fn parse_expression(
    tokens: &[TokenWithSpan],
    summary: &mut SyntaxSummary,
) -> SqlResult<QuerySyntax> {
    let Some(first) = tokens.first() else {
        bail!(sqlstate::SYNTAX_ERROR, "syntax error: missing expression")
    };
    let select = TokenWithSpan::new(Token::make_keyword("SELECT"), first.span);
    parse_query([&[select], tokens].concat(), summary)
}

/// Reads tokens from left to right. The `is_` methods only look ahead, the `eat` methods consume
/// tokens if they match, and the `expect` and `read_` methods fail if they do not.
#[derive(Clone)]
pub(crate) struct TokenCursor<'a> {
    pub(super) rest: &'a [TokenWithSpan],
    end: SourcePosition,
}

impl<'a> TokenCursor<'a> {
    pub(crate) fn new(tokens: &'a [TokenWithSpan]) -> Self {
        Self { rest: tokens, end: tokens.last().map(|last| locate(last.span)).unwrap_or_default() }
    }

    pub(crate) fn peek(&self) -> &'a Token {
        self.rest.first().map_or(&Token::EOF, |token| &token.token)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn position(&self) -> SourcePosition {
        self.rest.first().map_or(self.end, |token| locate(token.span))
    }

    pub(crate) fn advance(&mut self) {
        self.rest = self.rest.get(1..).unwrap_or_default();
    }

    /// Whether the next tokens are `phrase`: words and symbols, separated by spaces.
    pub(crate) fn is_at(&self, phrase: &str) -> bool {
        let mut tokens = self.rest.iter();
        phrase.split(' ').all(|text| tokens.next().is_some_and(|next| is_token(&next.token, text)))
    }

    pub(crate) fn eat(&mut self, phrase: &str) -> bool {
        let is_present = self.is_at(phrase);
        if is_present {
            self.rest = &self.rest[phrase.split(' ').count()..];
        }
        is_present
    }

    pub(crate) fn eat_any(&mut self, phrases: &[&'static str]) -> Option<&'static str> {
        phrases.iter().copied().find(|phrase| self.eat(phrase))
    }

    pub(crate) fn expect(&mut self, phrase: &str) -> SqlResult<()> {
        if self.eat(phrase) { Ok(()) } else { Err(self.reject(&phrase.to_uppercase())) }
    }

    pub(crate) fn expect_end(&mut self) -> SqlResult<()> {
        self.eat(";");
        if self.is_done() { Ok(()) } else { Err(self.reject("the end of the statement")) }
    }

    /// A syntax error at the next token.
    pub(crate) fn reject(&self, expected: &str) -> SqlError {
        error!(
            sqlstate::SYNTAX_ERROR,
            "syntax error at or near \"{}\": expected {expected}",
            self.peek()
        )
        .at(self.position())
    }

    /// An error for valid but unsupported syntax at the next token.
    pub(crate) fn refuse(&self, what: &str, alternative: &str) -> SqlError {
        SqlError::unsupported(what, alternative).at(self.position())
    }

    pub(crate) fn read_name(&mut self) -> SqlResult<String> {
        let Token::Word(word) = self.peek() else { return Err(self.reject("a name")) };
        self.advance();
        Ok(if word.quote_style.is_some() {
            word.value.clone()
        } else {
            word.value.to_ascii_lowercase()
        })
    }

    pub(crate) fn read_list<T>(
        &mut self,
        separator: &str,
        mut read: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        let mut items = vec![read(self)?];
        while self.eat(separator) {
            items.push(read(self)?);
        }
        Ok(items)
    }

    /// Reads a list in parentheses, which may be empty.
    pub(crate) fn read_group<T>(
        &mut self,
        read: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        self.expect("(")?;
        let items = if self.is_at(")") { Vec::new() } else { self.read_list(",", read)? };
        self.expect(")").map(|()| items)
    }

    pub(crate) fn read_qualified(&mut self) -> SqlResult<QualifiedName> {
        QualifiedName::from_parts(self.read_list(".", Self::read_name)?)
    }

    pub(crate) fn eat_string(&mut self) -> Option<&'a str> {
        let text = match self.peek() {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
            Token::DollarQuotedString(quoted) => &quoted.value,
            _ => return None,
        };
        self.advance();
        Some(text)
    }

    pub(crate) fn read_string(&mut self) -> SqlResult<String> {
        self.eat_string().map(str::to_owned).ok_or_else(|| self.reject("a string"))
    }

    pub(crate) fn read_number(&mut self) -> SqlResult<u32> {
        let number = self.peek().to_string().parse().map_err(|_| self.reject("an integer"))?;
        self.advance();
        Ok(number)
    }

    /// Takes the tokens before the first of `stops` that is outside brackets and `CASE`.
    pub(crate) fn take_until(&mut self, stops: &[&str]) -> &'a [TokenWithSpan] {
        let (start, mut brackets, mut cases, mut is_name_position) =
            (self.rest, 0_usize, 0_usize, false);
        while !self.is_done() && *self.peek() != Token::SemiColon {
            if brackets + cases == 0
                && !is_name_position
                && stops.iter().any(|stop| self.is_at(stop))
            {
                break;
            }
            match self.peek() {
                Token::LParen | Token::LBracket => brackets += 1,
                Token::RParen | Token::RBracket => brackets = brackets.saturating_sub(1),
                Token::Word(_) if !is_name_position && self.is_at("case") => cases += 1,
                Token::Word(_) if !is_name_position && self.is_at("end") => {
                    cases = cases.saturating_sub(1)
                }
                _ => {}
            }
            // After `.` or `AS`, a keyword is an ordinary name.
            is_name_position = *self.peek() == Token::Period || self.is_at("as");
            self.advance();
        }
        &start[..start.len() - self.rest.len()]
    }

    pub(crate) fn read_type(&mut self) -> SqlResult<TypeSyntax> {
        let position = self.position();
        let mut result = self.read_element_type().map_err(|error| error.at(position))?;
        if self.eat("array") | self.eat("[") {
            self.read_number().ok();
            self.eat("]");
            // As in PostgreSQL, the number of dimensions is not part of the type.
            while self.eat("[") {
                self.read_number().ok();
                self.eat("]");
            }
            result = TypeSyntax::Array(Box::new(result));
        }
        Ok(result)
    }

    fn read_element_type(&mut self) -> SqlResult<TypeSyntax> {
        let position = self.position();
        let is_quoted = matches!(self.peek(), Token::Word(word) if word.quote_style.is_some());
        let mut parts = match self.eat_any(&["double precision", "character varying"]) {
            Some(name) => vec![name.to_owned()],
            None if self.eat("char varying") => vec!["varchar".to_owned()],
            None if self.eat("bit varying") => vec!["varbit".to_owned()],
            None => self.read_list(".", Self::read_name)?,
        };
        if self.eat("% type") {
            return Ok(TypeSyntax::TypeOf(parts, position));
        }
        if self.eat("% rowtype") {
            return Ok(TypeSyntax::Named(QualifiedName::from_parts(parts)?, position));
        }
        if parts.last().is_some_and(|name| matches!(name.as_str(), "geometry" | "geography"))
            && self.is_at("(")
        {
            refuse!("a type of PostGIS", "Store GeoJSON in a jsonb column.");
        }
        let continuations: &[_] = match parts.last().map(String::as_str) {
            Some("interval") => &["year", "month", "day", "hour", "minute", "second"],
            Some("char" | "nchar") => &["varying"],
            Some("national") => &["character", "char"],
            _ => &[],
        };
        if let Some(word) = self.eat_any(continuations) {
            refuse!(format!("the type {} {word}", parts.join(".")), "Use interval or varchar.");
        }
        let read_modifier = |cursor: &mut Self| {
            if cursor.is_at("-") {
                refuse!("a negative scale", "Omit it, and round explicitly.");
            }
            cursor.read_number()
        };
        let modifiers = if self.is_at("(") { self.read_group(read_modifier)? } else { Vec::new() };
        if let (Some(zone), Some(last)) =
            (self.eat_any(&["with time zone", "without time zone"]), parts.last_mut())
        {
            *last = format!("{last} {zone}");
        }
        let name = QualifiedName::from_parts(parts)?;
        // An app's own type of this name takes precedence, so only the catalog can resolve it.
        let element_name = name.name.strip_prefix('_').unwrap_or(&name.name);
        if SqlType::from_replaceable_name(element_name).is_some() && modifiers.is_empty() {
            return Ok(TypeSyntax::Named(name, position));
        }
        // The extension types `vector` and `citext` can be in any schema.
        let is_system = matches!(name.name.as_str(), "vector" | "citext")
            || matches!(name.schema.as_deref(), None | Some("pg_catalog"));
        let string_type = match name.name.strip_prefix('_').unwrap_or(&name.name) {
            "varchar" | "character varying" => Some(StringType::Varchar),
            "name" => Some(StringType::Name),
            "char" if is_quoted || name.schema.is_some() => Some(StringType::Char),
            _ => None,
        };
        if is_system
            && modifiers.is_empty()
            && let Some(string_type) = string_type
        {
            let element = TypeSyntax::String(string_type);
            let is_array = name.name.starts_with('_');
            return Ok(if is_array { TypeSyntax::Array(Box::new(element)) } else { element });
        }
        // The name of an array type is that of its elements after an underscore.
        if is_system && let Some(element) = name.name.strip_prefix('_').and_then(SqlType::from_name)
        {
            return Ok(TypeSyntax::Array(Box::new(TypeSyntax::BuiltIn(element))));
        }
        let built_in = match name.name.as_str() {
            "regconfig" | "regdictionary" => Some(SqlType::Text),
            // Unlike the keyword, this name implies no length. Dumps have `'101'::"bit"`.
            "bit" if is_quoted && modifiers.is_empty() => Some(SqlType::VARYING_BITS),
            other => SqlType::from_name(other),
        };
        let built_in = built_in.filter(|_| is_system);
        Ok(TypeSyntax::BuiltIn(match (built_in, &modifiers[..]) {
            (Some(plain), []) => plain,
            (Some(SqlType::Numeric(_)), &[precision, ref scale @ ..])
                if (1..=NUMERIC_DIGITS_MAX).contains(&precision) && scale.len() < 2 =>
            {
                SqlType::Numeric(Some((precision, scale.first().copied().unwrap_or(0))))
            }
            (Some(SqlType::Text), &[length @ (1..)]) => SqlType::Varchar(length),
            (
                Some(SqlType::Structured(StructuredType::Char(_))),
                &[length @ 1..=PADDED_CHARS_MAX],
            ) => SqlType::Structured(StructuredType::Char(Some(length))),
            (
                Some(SqlType::Structured(StructuredType::Bits(_))),
                &[length @ 1..=FIXED_BITS_MAX],
            ) => SqlType::Structured(StructuredType::Bits(length)),
            (Some(SqlType::Float8), [1..=24]) => SqlType::Float4,
            (Some(SqlType::Float8), [25..=53]) => SqlType::Float8,
            (Some(SqlType::Vector(_)), &[dimensions]) => SqlType::Vector(Some(dimensions)),
            // PostgreSQL reduces a higher precision to 6.
            (Some(time @ (SqlType::Timestamp | SqlType::TimestampTz)), [6..=u32::MAX]) => time,
            (Some(time @ (SqlType::Timestamp | SqlType::TimestampTz)), &[digits @ 0..=5]) => {
                SqlType::RoundedTimestamp { has_zone: time == SqlType::TimestampTz, digits }
            }
            (Some(ref time), &[digits]) if let Some(rounded) = time.with_time_precision(digits) => {
                rounded
            }
            (Some(_), _) => {
                refuse!(format!("this modifier of {name}"), "Omit it, and round explicitly.")
            }
            (None, _) => {
                let alternative = match name.name.as_str() {
                    "xml" => "Use text.",
                    "money" => "Use numeric.",
                    "refcursor" => "Use FOR ... IN query LOOP.",
                    "anycompatible" | "anycompatiblearray" | "anyenum" | "anynonarray"
                    | "anyrange" => "Use anyelement or anyarray.",
                    _ if modifiers.is_empty() => return Ok(TypeSyntax::Named(name, position)),
                    _ => "Use a built-in type.",
                };
                refuse!(format!("the type {name}"), alternative)
            }
        }))
    }
}

impl QualifiedName {
    pub(crate) fn from_parts(mut parts: Vec<String>) -> SqlResult<Self> {
        match (parts.pop(), parts.pop()) {
            (Some(name), schema) if parts.is_empty() || parts == [super::DATABASE_NAME] => {
                Ok(Self { schema, name })
            }
            _ => bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "cross-database references are not implemented: write schema.name"
            ),
        }
    }

    pub(crate) fn parse(text: &str) -> SqlResult<Self> {
        let tokens = tokenize(text)?;
        let mut cursor = TokenCursor::new(&tokens);
        let name = cursor.read_qualified()?;
        cursor.expect_end().map(|()| name)
    }
}

#[cfg(test)]
mod tests {
    use super::{SQL_THREAD_STACK_BYTES, split_script, with_parser_stack};

    #[test]
    fn sql_threads_parse_on_their_own_stack() {
        let thread = std::thread::Builder::new().stack_size(SQL_THREAD_STACK_BYTES).spawn(|| {
            // A temporary stack would be larger than that of the thread.
            let remaining = with_parser_stack(stacker::remaining_stack).unwrap();
            assert!(remaining < SQL_THREAD_STACK_BYTES + (1 << 20), "{remaining}");
        });
        thread.unwrap().join().unwrap();
    }

    #[test]
    fn scripts_split_only_at_top_level_semicolons() {
        let script = "-- é;\nselect 'é;';; /* ; */ do $a$ x;\n$a$\r\n;select \"a;\"";
        assert_eq!(
            split_script(script).unwrap(),
            ["select 'é;'", "do $a$ x;\n$a$", "select \"a;\""]
        );
    }
}
