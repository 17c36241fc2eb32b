//! Splits a statement into a *template* and its literals, so that statements that differ only in
//! their literals can share a plan: `id = 7` becomes `id = $1`. Literals that affect the plan, such
//! as those of `LIMIT` and `LIKE`, stay in the template.
//!
//! This takes one pass of the lexer, and only proposes parameters. `bind::literals` then checks on
//! the syntax tree whether the template means the same as the statement.

use std::fmt::Write;

use crate::base::lexer::{LexemeKind, take_lexeme};
use crate::syntax::memory::SMALL_SOURCE_BYTES_MAX;
use crate::value::datetime::styles::is_styled_literal;
use crate::value::datetime::zone::is_local_literal;
use crate::value::number::input::parse_numeric;
use crate::value::{SqlType, SqlValue};

/// A statement with more literals gets its own plan.
const LITERALS_MAX: usize = 256;
const OPERATOR_CHARACTERS: &str = "+-*/<>=~!@#%^&|?";

const VERBS: &[&str] = &["select", "insert", "update", "delete"];
/// A statement with one of these words after its verb is unlikely to have a usable template.
const COMPLEX_WORDS: &[&str] = &["select", "or", "case"];
/// The keywords that begin a clause whose literals are extracted.
const CLAUSE_STARTS: &[&str] = &["where", "set", "values"];
/// The keywords that end such a clause.
const CLAUSE_ENDS: &[&str] = &["from", "group", "having", "order", "limit", "on", "returning"];
/// The tokens that an extracted literal can follow.
const TOKENS_BEFORE_LITERALS: &[&str] =
    &["=", ",", "(", "<", "<=", ">", ">=", "<>", "!=", "+", "-", "between", "and"];
/// The tokens after which a parenthesis opens a list or a condition, and not a call's arguments.
const TOKENS_BEFORE_GROUPS: &[&str] = &["values", ",", "in", "where", "and", "not", "("];

fn is_any(token: &str, candidates: &[&str]) -> bool {
    candidates.iter().any(|candidate| candidate.eq_ignore_ascii_case(token))
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit())
}

/// Removes the next lexeme from `rest`, but keeps a number or an operator in one piece. A minus
/// sign belongs to the number if a value is expected. Returns `None` if no template can be built.
fn take_token<'s>(rest: &mut &'s str, expects_value: bool) -> Option<(LexemeKind, &'s str)> {
    let start = *rest;
    if expects_value && start.strip_prefix('-').is_some_and(starts_with_digit) {
        *rest = &start[1..];
    }
    let lexeme = take_lexeme(rest).filter(|it| !it.is_unterminated)?;
    match lexeme.kind {
        // Give up if the statement has its own parameters, or a name that looks like one.
        LexemeKind::Symbol | LexemeKind::QuotedName if lexeme.text.contains('$') => return None,
        LexemeKind::Symbol if OPERATOR_CHARACTERS.contains(lexeme.text) => {
            *rest = start.trim_start_matches(|it: char| OPERATOR_CHARACTERS.contains(it));
        }
        LexemeKind::Word if starts_with_digit(lexeme.text) => {
            // Accept only numbers such as `12` and `1.5`. Give up on others, such as `1e5`.
            let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
            let mut is_plain = is_digits(lexeme.text);
            if let Some(fraction) = rest.strip_prefix('.') {
                *rest = fraction;
                is_plain &= is_digits(take_lexeme(rest)?.text);
            }
            if !is_plain {
                return None;
            }
        }
        _ => {}
    }
    Some((lexeme.kind, &start[..start.len() - rest.len()]))
}

/// The type that the parser gives to `token`, if it is a literal that can be extracted.
fn find_literal_type(kind: LexemeKind, token: &str) -> Option<SqlType> {
    if kind == LexemeKind::String {
        return Some(SqlType::Unknown);
    }
    if !starts_with_digit(token.strip_prefix('-').unwrap_or(token)) {
        return None;
    }
    if token.contains('.') {
        return Some(SqlType::NUMERIC);
    }
    let number: i64 = token.parse().ok()?;
    Some(if i32::try_from(number).is_ok() { SqlType::Int4 } else { SqlType::Int8 })
}

/// Returns the constant to which the binder would convert `literal`. Returns `None` if the literal
/// is invalid, or if its value depends on the clock, the time zone, `DateStyle` or `IntervalStyle`.
fn convert_literal(literal: &str, target: &SqlType) -> Option<SqlValue> {
    let Some(quoted) = literal.strip_prefix('\'') else {
        if target.is_integer() {
            return literal.parse().ok().map(SqlValue::Int);
        }
        return parse_numeric(literal).ok().map(SqlValue::Numeric);
    };
    let unescaped;
    let mut text = quoted.strip_suffix('\'')?;
    if text.contains('\'') {
        unescaped = text.replace("''", "'");
        text = &unescaped;
    }
    if target.is_relative_literal(text)
        || is_local_literal(text, target)
        || is_styled_literal(text, target)
    {
        return None;
    }
    SqlValue::parse(text, target).ok()
}

/// A statement in which parameters replace literals.
#[derive(Default)]
pub(super) struct StatementTemplate<'s> {
    pub(super) source: String,
    /// The type of each literal. That of a string is [`SqlType::Unknown`].
    pub(super) types: Vec<SqlType>,
    /// The literals, as they are written.
    literals: Vec<&'s str>,
}

impl<'s> StatementTemplate<'s> {
    /// Returns `None` if `statement` has no literal to extract, or is too long or too complex.
    pub(super) fn extract(statement: &'s str) -> Option<Self> {
        if statement.len() > SMALL_SOURCE_BYTES_MAX {
            return None;
        }
        let mut rest = statement;
        let mut previous = take_lexeme(&mut rest).filter(|it| is_any(it.text, VERBS))?.text;
        let mut template = Self::default();
        let mut copied_bytes = 0;
        let mut is_in_clause = false;
        let mut expects_value = false;
        // The bracket depth within function calls and subscripts, whose literals are not extracted.
        let mut call_depth = 0_usize;
        while !rest.is_empty() {
            let offset = statement.len() - rest.len();
            let (kind, token) = take_token(&mut rest, expects_value)?;
            if kind.is_blank() {
                continue;
            }
            if expects_value && let Some(literal_type) = find_literal_type(kind, token) {
                if template.literals.is_empty() {
                    // Allocate once, with spare capacity, because a parameter can be longer than
                    // its literal.
                    template.source.reserve(2 * statement.len());
                }
                template.source.push_str(&statement[copied_bytes..offset]);
                template.literals.push(token);
                template.types.push(literal_type);
                write!(template.source, " ${} ", template.literals.len()).ok()?;
                copied_bytes = offset + token.len();
            }
            // Track the brackets and the clause, which decide whether the next token can be
            // extracted.
            match token {
                "(" if call_depth == 0 && is_any(previous, TOKENS_BEFORE_GROUPS) => {}
                "(" | "[" => call_depth += 1,
                ")" | "]" => call_depth = call_depth.saturating_sub(1),
                _ if is_any(token, COMPLEX_WORDS) => return None,
                _ if call_depth > 0 => {}
                _ if is_in_clause => is_in_clause = !is_any(token, CLAUSE_ENDS),
                _ => is_in_clause = is_any(token, CLAUSE_STARTS),
            }
            expects_value =
                is_in_clause && call_depth == 0 && is_any(token, TOKENS_BEFORE_LITERALS);
            previous = token;
        }
        if !(1..=LITERALS_MAX).contains(&template.literals.len()) {
            return None;
        }
        template.source.push_str(&statement[copied_bytes..]);
        Some(template)
    }

    /// Converts the literals to the parameter types `targets`. Returns `None` if one is invalid or
    /// has no constant value.
    pub(super) fn convert_literals(&self, targets: &[SqlType]) -> Option<Vec<SqlValue>> {
        let pairs = self.literals.iter().zip(targets);
        pairs.map(|(literal, target)| convert_literal(literal, target)).collect()
    }
}
