//! Finds the names that the tokens of a condition mention, without resolving them.

use sqlparser::tokenizer::Token;
use sqlparser::tokenizer::TokenWithSpan;

use super::tokens::TokenCursor;
use super::tree::QualifiedName;

/// Returns the identifier in `token`, in lowercase unless it is quoted.
pub(crate) fn read_name(token: &TokenWithSpan) -> Option<String> {
    match &token.token {
        Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
        Token::Word(word) => Some(word.value.to_ascii_lowercase()),
        _ => None,
    }
}

/// Whether `tokens` refer to a whole row of `table`, as in `f(t)` or `t.*`. Uses such as `t.id` and
/// `FROM t` do not count.
pub(crate) fn names_whole_row(tokens: &[TokenWithSpan], table: &str) -> bool {
    let name_at = |at: usize| tokens.get(at).and_then(read_name);
    let is_period = |at: usize| tokens.get(at).is_some_and(|it| it.token == Token::Period);
    (0..tokens.len()).filter(|at| name_at(*at).as_deref() == Some(table)).any(|at| {
        if is_period(at + 1) {
            return name_at(at + 2).is_none();
        }
        at.checked_sub(1).is_none_or(|before| {
            !is_period(before) && !matches!(name_at(before).as_deref(), Some("from" | "join"))
        })
    })
}

/// The names that follow `FROM` or `JOIN`.
pub(crate) fn list_relations(tokens: &[TokenWithSpan]) -> impl Iterator<Item = QualifiedName> {
    (0..tokens.len()).filter_map(move |at| {
        let mut cursor = TokenCursor::new(&tokens[at..]);
        cursor.eat_any(&["from", "join"])?;
        while cursor.eat("(") {}
        cursor.read_qualified().ok()
    })
}
