//! Rewrites valid PostgreSQL that `sqlparser` rejects into forms that it reads, and writes tokens
//! back as source.
//!
//! Some syntax is encoded as a *marker*: a name that no source can contain, which later stages
//! recognize. For example, `(row).*` becomes `(row)."all fields"`, with the prefix of `marker!`.

pub(super) mod calls;
pub(super) mod enclose;
pub(super) mod from;
pub(super) mod literal_lists;
pub(crate) mod normalize;

use crate::base::quoting::{quote_always, quote_string};
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use super::tokens::TokenCursor;

/// The name that marks the argument after `VARIADIC`.
pub(crate) const VARIADIC_ARGUMENT: &str = marker!("variadic argument");
/// The field that stands for the `*` of `(row).*`.
pub(crate) const ALL_FIELDS: &str = marker!("all fields");
/// Precedes the source of an expression in the target list of `ON CONFLICT`.
pub(crate) const KEY_EXPRESSION: &str = marker!("key expression ");

/// The source of `tokens`, without comments.
pub(crate) fn write_tokens(tokens: &[TokenWithSpan]) -> String {
    let (mut source, mut end) = (String::new(), None);
    for TokenWithSpan { token, span } in tokens {
        // Keep adjacent tokens together. Generated tokens, which are on line 0, are always
        // separated.
        if end.is_some_and(|end| end != span.start || span.start.line == 0) {
            source.push(' ');
        }
        end = Some(span.end);
        source += &match token {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => {
                quote_string(text)
            }
            Token::Word(word) if word.quote_style.is_some() => quote_always(&word.value),
            other => other.to_string(),
        };
    }
    source
}

fn quote_name(name: &str) -> Token {
    Token::make_word(name, Some('"'))
}

/// Rewrites one statement whose nesting has been checked. Each token is read at most twice.
pub(super) fn rewrite_query(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let (mut cursor, mut output) = (TokenCursor::new(tokens), Vec::with_capacity(tokens.len()));
    // Move locking clauses to the end of their query, because `sqlparser` expects them after
    // `LIMIT`. `locks` holds the pending clauses, each with its parenthesis depth.
    let (mut locks, mut depth) = (Vec::<(usize, Vec<Token>)>::new(), 0_usize);
    while let Some(next) = cursor.rest.first() {
        let ends_query = next.token == Token::RParen
            || !locks.is_empty() && (cursor.is_at("on conflict") || cursor.is_at("returning"));
        while let Some((_, lock)) = locks.pop_if(|lock| ends_query && lock.0 == depth) {
            append(&mut output, lock, next.span);
        }
        let is_word = matches!(next.token, Token::Word(_));
        let follows_period = output.last().is_some_and(|last| last.token == Token::Period);
        if is_word && !follows_period {
            if let Some(lock) = super::locking::read_locking_clause(&mut cursor) {
                locks.push((depth, lock));
                continue;
            }
            if let Some(replacement) = read_replacement(&mut cursor) {
                append(&mut output, replacement, next.span);
                continue;
            }
        }
        match next.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_spread = next.token == Token::Mul
            && matches!(&output[..], [.., row, _] if follows_period && row.token == Token::RParen);
        let token = if is_spread { quote_name(ALL_FIELDS) } else { next.token.clone() };
        output.push(TokenWithSpan::new(token, next.span));
        cursor.advance();
    }
    let end = tokens.last().map_or(Span::empty(), |last| last.span);
    append(&mut output, locks.into_iter().flat_map(|(_, lock)| lock).collect(), end);
    output
}

/// Rewrites `REFRESH MATERIALIZED VIEW` as a call. No refresh blocks readers, so `CONCURRENTLY`
/// only adds the check that the view has data.
pub(super) fn rewrite_refresh(
    mut cursor: TokenCursor<'_>,
) -> crate::base::SqlResult<Vec<TokenWithSpan>> {
    let origin = cursor.position();
    cursor.expect("refresh materialized view")?;
    let is_concurrent = cursor.eat("concurrently");
    let name = quote_string(&write_tokens(cursor.take_until(&["with"])));
    let has_data = cursor.eat_any(&["with no data", "with data"]) != Some("with no data");
    // An internal clause, generated only for `CREATE MATERIALIZED VIEW IF NOT EXISTS`.
    let is_initial = cursor.eat("aerodb if new");
    cursor.expect_end()?;
    let call = format!("aerodb_guards.refresh({name}, {has_data}, {is_initial}, {is_concurrent})");
    super::tokens::tokenize_at(&format!("select {call}"), origin)
}

/// Rewrites `SET CONSTRAINTS` as a call. An empty list of names stands for `ALL`.
pub(super) fn rewrite_set_constraints(
    mut cursor: TokenCursor<'_>,
) -> crate::base::SqlResult<Vec<TokenWithSpan>> {
    let origin = cursor.position();
    cursor.expect("set constraints")?;
    let mut names = Vec::new();
    if !cursor.eat("all") {
        let paths = cursor.read_list(",", |it| it.read_list(".", TokenCursor::read_name))?;
        names.extend(paths.iter().filter_map(|it| it.last()).map(|it| quote_string(it)));
    }
    let mode = cursor.eat_any(&["deferred", "immediate"]);
    let is_deferred = mode.ok_or_else(|| cursor.reject("DEFERRED or IMMEDIATE"))? == "deferred";
    cursor.expect_end()?;
    let names = names.join(", ");
    let call = format!("aerodb_guards.set_constraints(array[{names}]::text[], {is_deferred})");
    super::tokens::tokenize_at(&format!("select {call}"), origin)
}

fn append(output: &mut Vec<TokenWithSpan>, tokens: Vec<Token>, span: Span) {
    output.extend(tokens.into_iter().map(|token| TokenWithSpan::new(token, span)));
}

/// Consumes `VARIADIC` or an `ON CONFLICT` target, and returns the tokens that replace
/// it.
fn read_replacement(cursor: &mut TokenCursor<'_>) -> Option<Vec<Token>> {
    if cursor.eat("variadic") {
        // A named argument is always passed as it is.
        let is_named = cursor
            .rest
            .get(1)
            .is_some_and(|it| matches!(it.token, Token::RArrow | Token::Assignment));
        return Some(if is_named {
            Vec::new()
        } else {
            vec![quote_name(VARIADIC_ARGUMENT), Token::RArrow]
        });
    }
    if !cursor.is_at("on conflict (") {
        return None;
    }
    let mut ahead = cursor.clone();
    ahead.eat("on conflict");
    let keys = ahead.read_group(read_conflict_key).ok()?;
    *cursor = ahead;
    let mut tokens = vec![Token::make_keyword("ON"), Token::make_keyword("CONFLICT")];
    for (at, key) in keys.iter().enumerate() {
        tokens.extend([if at == 0 { Token::LParen } else { Token::Comma }, quote_name(key)]);
    }
    tokens.push(Token::RParen);
    Some(tokens)
}

/// Reads an item of a conflict target, as a column's name or a [`KEY_EXPRESSION`].
fn read_conflict_key(cursor: &mut TokenCursor<'_>) -> crate::base::SqlResult<String> {
    match cursor.take_until(&[",", ")"]) {
        tokens @ ([] | [_]) => TokenCursor::new(tokens).read_name(),
        tokens => Ok(format!("{KEY_EXPRESSION}{}", write_tokens(tokens))),
    }
}

/// Reads a column, or `lower`, `upper` or `trim` of one, as the path of an index field such as
/// `email.$lower`.
pub(crate) fn read_index_key(cursor: &mut TokenCursor<'_>) -> crate::base::SqlResult<String> {
    let mut openings = Vec::new();
    while let Some(opening) = cursor.eat_any(&["(", "lower (", "upper (", "trim (", "btrim ("]) {
        // Keep only the function name, which is empty for a plain parenthesis. `btrim` becomes
        // `trim`.
        openings.push(opening.trim_end_matches(['(', ' ']).trim_start_matches('b'));
    }
    let mut path = cursor.read_name()?;
    for function in openings.into_iter().rev() {
        cursor.eat(":: text");
        cursor.expect(")")?;
        if !function.is_empty() {
            path = format!("{path}.${function}");
        }
    }
    cursor.expect_end()?;
    Ok(path)
}
