//! The pattern operators. `LIKE` is matched here, and charged as it advances.

use super::regex_calls::RegexCall;
use super::strings::change_case;
use crate::base::SqlResult;
use crate::base::sqlstate::INVALID_ESCAPE_SEQUENCE;
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Bool, Bytes};

/// How many skipped characters count as one work unit.
const SKIPPED_CHARS_PER_UNIT: usize = 8;

fn match_like(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    ignores_case: bool,
) -> SqlResult<bool> {
    let has_ascii_rules = context.has_ascii_rules;
    let fold = |it: char| {
        if ignores_case && (it.is_ascii() || !has_ascii_rules) {
            change_case(it, false)
        } else {
            it
        }
    };
    let (mut text, mut pattern) = (arguments[0].str().chars(), arguments[1].str().chars());
    // The backtracking point: the text and pattern just after the last `%`. After a mismatch, that
    // `%` consumes one more character and matching resumes there.
    let mut resume = None;
    loop {
        context.spend(1)?;
        let is_match = match pattern.next() {
            Some('%') if pattern.as_str().is_empty() => return Ok(true),
            Some('%') => {
                resume = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            Some('\\') if !text.as_str().is_empty() => {
                let escaped = pattern.next().ok_or_else(|| {
                    error!(
                        INVALID_ESCAPE_SEQUENCE,
                        "LIKE pattern must not end with escape character"
                    )
                })?;
                text.next().map(fold) == Some(fold(escaped))
            }
            Some(literal) => text.next().map(fold) == Some(fold(literal)),
            None if text.as_str().is_empty() => return Ok(true),
            None => false,
        };
        if !is_match {
            let Some((later, after_wildcard)) = &mut resume else { return Ok(false) };
            if later.next().is_none() {
                return Ok(false);
            }
            // Skip the ASCII characters at which the rest of the pattern cannot start.
            let first = after_wildcard.as_str().bytes().next();
            if let Some(first) = first.filter(u8::is_ascii_alphanumeric) {
                let rest = later.as_str();
                let is_other = |it: &u8| it.is_ascii() && !it.eq_ignore_ascii_case(&first);
                let skipped = rest.bytes().take_while(is_other).count();
                context.meter().spend(skipped / SKIPPED_CHARS_PER_UNIT)?;
                *later = rest[skipped..].chars();
            }
            (text, pattern) = (later.clone(), after_wildcard.clone());
        }
    }
}

/// Rewrites the pattern of `LIKE ... ESCAPE` to use the backslash as its escape character.
fn replace_escape(arguments: &[SqlValue]) -> SqlResult<String> {
    let mut escapes = arguments[1].str().chars();
    let escape = escapes.next();
    if escapes.next().is_some() {
        bail!(INVALID_ESCAPE_SEQUENCE, "invalid escape string");
    }
    let mut output = String::new();
    let mut is_escaped = false;
    for character in arguments[0].str().chars() {
        let is_escape = Some(character) == escape && !is_escaped;
        output.extend((character == '\\' && !is_escape && !is_escaped).then_some('\\'));
        output.push(if is_escape { '\\' } else { character });
        is_escaped = is_escape;
    }
    Ok(output)
}

/// Converts `bytea` arguments to strings with one character for each byte.
fn widen_bytes(arguments: &[SqlValue]) -> Vec<SqlValue> {
    let widen =
        |value: &SqlValue| value.bytes().iter().map(|it| char::from(*it)).collect::<String>();
    arguments.iter().map(|value| SqlValue::text(widen(value))).collect()
}

/// Whether the arguments `(string, pattern)` match as a regular expression.
pub(in crate::builtins) fn is_match(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    flags: &str,
) -> SqlResult<bool> {
    RegexCall::new(arguments, flags).is_match(context)
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    const TEST: &str = "text, text -> bool";
    // `~~` is `LIKE`, `~~*` is `ILIKE`, and `!` negates.
    r.add("~~", TEST, |c, a| match_like(c, a, false).map(Bool));
    r.add("~~*", TEST, |c, a| match_like(c, a, true).map(Bool));
    r.add("!~~", TEST, |c, a| Ok(Bool(!match_like(c, a, false)?)));
    r.add("!~~*", TEST, |c, a| Ok(Bool(!match_like(c, a, true)?)));
    r.add("~~", "bytea, bytea -> bool", |c, a| match_like(c, &widen_bytes(a), false).map(Bool));
    r.add("!~~", "bytea, bytea -> bool", |c, a| Ok(Bool(!match_like(c, &widen_bytes(a), false)?)));
    r.add("like_escape", "text, text -> text", |_, a| replace_escape(a).map(SqlValue::text));
    r.add("like_escape", "bytea, bytea -> bytea", |_, a| {
        Ok(Bytes(replace_escape(&widen_bytes(a))?.chars().map(|it| it as u8).collect()))
    });
    r.add("~", TEST, |c, a| is_match(c, a, "").map(Bool));
    r.add("~*", TEST, |c, a| is_match(c, a, "i").map(Bool));
    r.add("!~", TEST, |c, a| Ok(Bool(!is_match(c, a, "")?)));
    r.add("!~*", TEST, |c, a| Ok(Bool(!is_match(c, a, "i")?)));
}
