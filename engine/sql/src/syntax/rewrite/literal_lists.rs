//! Keeps long lists of literals away from `sqlparser`, whose tree takes up to 2 kB for each item.
//!
//! This applies to the literals at the start of `IN (...)` and `ARRAY[...]`, and to the rows of
//! literals at the start of `VALUES`. The first of them and the last item of the list stay in
//! place. The others are *omitted*: they are removed before parsing, and later lowered directly
//! from their tokens.

use std::cell::Cell;

use sqlparser::ast::{self, Expr};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::base::SqlResult;
use crate::base::limits::NODES_PER_INSERTED_VALUE;
use crate::syntax::lower::expr::TreeLowering;
use crate::syntax::tokens::{TokenCursor, is_token, parse_tree};
use crate::syntax::tree::{QuerySyntax, SyntaxExpr, SyntaxSummary};

/// Shorter lists are left to `sqlparser`.
const OMITTED_TOKENS_MIN: usize = 256;

/// The items that follow the first one of a list, and that `sqlparser` does not see.
pub(in crate::syntax) struct OmittedItems<'t> {
    /// The location of the list's first literal, which identifies the list.
    anchor: Location,
    /// The items, each with the comma after it.
    tokens: &'t [TokenWithSpan],
    /// Whether lowering has found the list. If not, the tokens were some other syntax.
    is_lowered: Cell<bool>,
}

/// Converts a number, string, parameter, `NULL` or boolean to `sqlparser`'s form of it.
fn read_literal(token: &TokenWithSpan) -> Option<ast::ValueWithSpan> {
    let value = match &token.token {
        Token::Number(digits, false) => ast::Value::Number(digits.clone(), false),
        Token::SingleQuotedString(text) => ast::Value::SingleQuotedString(text.clone()),
        Token::Placeholder(name) => ast::Value::Placeholder(name.clone()),
        word if is_token(word, "null") => ast::Value::Null,
        word if is_token(word, "true") => ast::Value::Boolean(true),
        word if is_token(word, "false") => ast::Value::Boolean(false),
        _ => return None,
    };
    Some(ast::ValueWithSpan { value, span: token.span })
}

/// If `tokens` start with a literal and a comma, returns the tokens after them.
fn skip_literal(tokens: &[TokenWithSpan]) -> Option<&[TokenWithSpan]> {
    let [literal, comma, rest @ ..] = tokens else { return None };
    (comma.token == Token::Comma && read_literal(literal).is_some()).then_some(rest)
}

/// If `tokens` start with a parenthesized row of literals and a comma, returns the tokens after
/// them.
fn skip_row(tokens: &[TokenWithSpan]) -> Option<&[TokenWithSpan]> {
    let (opening, mut fields) = tokens.split_first()?;
    while let Some(rest) = skip_literal(fields) {
        fields = rest;
    }
    let [last, closing, comma, rest @ ..] = fields else { return None };
    let is_row = opening.token == Token::LParen && closing.token == Token::RParen;
    (is_row && comma.token == Token::Comma && read_literal(last).is_some()).then_some(rest)
}

/// If `tokens` start with a long list, returns the number of tokens before its omitted items, and
/// those items.
fn find_list(tokens: &[TokenWithSpan]) -> Option<(usize, OmittedItems<'_>)> {
    type SkipItem = fn(&[TokenWithSpan]) -> Option<&[TokenWithSpan]>;
    let [keyword, opening, first, ..] = tokens else { return None };
    let Token::Word(word) = &keyword.token else { return None };
    let (items, skip_item) = match (word.keyword, &opening.token) {
        (Keyword::VALUES, Token::LParen) => (&tokens[1..], skip_row as SkipItem),
        (Keyword::IN, Token::LParen) | (Keyword::ARRAY, Token::LBracket) => {
            (&tokens[2..], skip_literal as SkipItem)
        }
        _ => return None,
    };
    let mut rest = skip_item(items)?;
    let start = tokens.len() - rest.len();
    while let Some(next) = skip_item(rest) {
        rest = next;
    }
    let tokens = &tokens[start..tokens.len() - rest.len()];
    let omitted = OmittedItems { anchor: first.span.start, tokens, is_lowered: Cell::new(false) };
    (tokens.len() >= OMITTED_TOKENS_MIN).then_some((start, omitted))
}

/// Parses a query that has long lists of literals. Returns `None` if it has none, or if one turns
/// out to be other syntax.
pub(in crate::syntax) fn parse_with_long_lists(
    tokens: &[TokenWithSpan],
    summary: &mut SyntaxSummary,
) -> SqlResult<Option<QuerySyntax>> {
    let mut kept = Vec::new();
    let mut lists = Vec::new();
    let mut next_kept = 0;
    for at in 0..tokens.len() {
        if let Some((offset, list)) = find_list(&tokens[at..]) {
            kept.extend_from_slice(&tokens[next_kept..at + offset]);
            next_kept = at + offset + list.tokens.len();
            lists.push(list);
        }
    }
    if lists.is_empty() {
        return Ok(None);
    }
    kept.extend_from_slice(&tokens[next_kept..]);
    let mut lowering = TreeLowering::new(summary, TokenCursor::new(tokens).position());
    lowering.omitted = lists.as_slice();
    let query = parse_tree(kept, |statement| lowering.lower_outermost(statement))?;
    Ok(lists.iter().all(|list| list.is_lowered.get()).then_some(query))
}

impl<'a> TreeLowering<'a> {
    /// Returns the omitted tokens of the list that starts with `first`, and marks them as lowered.
    fn claim_omitted(&self, first: Option<&Expr>) -> Option<&'a [TokenWithSpan]> {
        let Expr::Value(literal) = first? else { return None };
        let at = self.omitted.binary_search_by_key(&literal.span.start, |list| list.anchor).ok()?;
        self.omitted[at].is_lowered.set(true);
        Some(self.omitted[at].tokens)
    }

    /// Lowers the literals among `tokens`, and skips the punctuation.
    fn lower_literals(&mut self, tokens: &[TokenWithSpan]) -> SqlResult<Vec<SyntaxExpr>> {
        // Lowering moves the position for error messages, so restore it afterwards.
        let position = self.position;
        let mut lowered = Vec::with_capacity(tokens.len() / 2);
        for literal in tokens.iter().filter_map(read_literal) {
            lowered.push(self.lower_expr(&Expr::Value(literal))?);
        }
        self.position = position;
        Ok(lowered)
    }

    /// Lowers the items of `IN` or `ARRAY`.
    pub(in crate::syntax) fn lower_items(&mut self, items: &[Expr]) -> SqlResult<Vec<SyntaxExpr>> {
        let mut lowered = self.lower_all(items, Self::lower_expr)?;
        if let Some(tokens) = self.claim_omitted(items.first()) {
            // The omitted items belong directly after the first one.
            lowered.splice(1..1, self.lower_literals(tokens)?);
        }
        Ok(lowered)
    }

    /// Lowers the rows of `VALUES`. Each raises the limit on nodes as if it were inserted. If it is
    /// not, the binder enforces the ordinary limit.
    pub(in crate::syntax) fn lower_value_rows(
        &mut self,
        values: &ast::Values,
    ) -> SqlResult<Vec<Vec<SyntaxExpr>>> {
        let mut lowered = Vec::with_capacity(values.rows.len());
        for row in &values.rows {
            self.nodes_max += NODES_PER_INSERTED_VALUE * row.content.len();
            lowered.push(self.lower_all(&row.content, Self::lower_expr)?);
            if let Some(tokens) = self.claim_omitted(row.content.first()) {
                // Each omitted row starts with a parenthesis, so the piece before the first is
                // empty.
                for omitted in tokens.split(|it| it.token == Token::LParen).skip(1) {
                    // A comma or a parenthesis follows each literal.
                    self.nodes_max += NODES_PER_INSERTED_VALUE * (omitted.len() / 2);
                    lowered.push(self.lower_literals(omitted)?);
                }
            }
        }
        Ok(lowered)
    }
}
