//! `LIKE` and regular expressions. A search is charged as it advances, and can be interrupted.
//!
//! `LIKE` is matched directly. A regular expression is translated from PostgreSQL's syntax,
//! compiled to an NFA that the catalog and the session cache, and run by [`NfaSearch`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use regex_automata::nfa::thompson::{self, NFA};
use regex_automata::util::syntax;

use super::strings::change_case;
use super::{CallContext, FunctionRegistry};
use crate::SqlValue::{self, *};
use crate::limits::{
    CACHED_REGEX_BYTES_MAX, CACHED_REGEXES_MAX, PATTERN_BYTES_MAX, REGEX_BYTES_MAX,
};
use crate::nfa_search::{LOOKAHEAD, MatchGroups, NEGATED};
use crate::{MatchDetail, NfaSearch, SqlError, SqlResult};

/// About how many letters Unicode has.
const LETTER_CODE_POINTS: usize = 150_000;
/// How many visited NFA states count as one step, the unit of a call's work limit.
const VISITS_PER_STEP: usize = 8;

/// The compiled regular expressions of a catalog.
#[derive(Debug, Default)]
pub(crate) struct RegexCache(Mutex<BTreeMap<String, NFA>>);

fn match_like(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    ignores_case: bool,
) -> SqlResult<bool> {
    let fold = |it: char| if ignores_case { change_case(it, false) } else { it };
    let (mut text, mut pattern) = (arguments[0].str().chars(), arguments[1].str().chars());
    // The backtracking point: the text and pattern just after the last `%`. After a mismatch, that
    // `%` consumes one more character and matching resumes there.
    let mut resume = None;
    loop {
        context.meter().spend(1)?;
        context.session.poll_interrupt()?;
        let is_match = match pattern.next() {
            Some('%') if pattern.as_str().is_empty() => return Ok(true),
            Some('%') => {
                resume = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            Some('\\') if !text.as_str().is_empty() => {
                let escaped = pattern.next().ok_or_else(|| {
                    error!("22025", "LIKE pattern must not end with escape character")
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
                context.meter().spend(skipped / VISITS_PER_STEP)?;
                *later = rest[skipped..].chars();
            }
            (text, pattern) = (later.clone(), after_wildcard.clone());
        }
    }
}

/// Translates the pattern of `~` or `~*` to the syntax of the `regex` crate.
pub fn translate_regex(pattern: &str, ignores_case: bool) -> SqlResult<String> {
    let flags = if ignores_case { "(?is)" } else { "(?s)" };
    let translated = translate_pattern(pattern, false)?.0;
    if translated.contains(&format!("(?<{LOOKAHEAD}")) {
        refuse!("lookahead in a filter", "Test several patterns.");
    }
    Ok(format!("{flags}{translated}"))
}

/// Translates a pattern from PostgreSQL's syntax to that of `regex-syntax`. If the searched string
/// `is_ascii`, it avoids the Unicode classes, which are hundreds of times larger.
///
/// Also returns an estimate of the code points in bracket expressions. Case-insensitive compilation
/// visits each of them, so the caller charges for it.
fn translate_pattern(pattern: &str, is_ascii: bool) -> SqlResult<(String, usize)> {
    let options = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
    let (options, pattern) = options
        .filter(|(options, _)| options.chars().all(|option| "imn".contains(option)))
        .unwrap_or(("", pattern));
    let is_multiline = options.contains(['m', 'n']);
    let mut output = String::from(if is_multiline { "(?m-s)" } else { "" });
    output.extend(options.contains('i').then_some("(?i)"));
    let (mut code_points, mut characters, mut class_start) = (0, pattern.chars(), None);
    // The depth of parentheses inside a lookahead, or 0 outside one.
    let mut lookahead_depth = 0;
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        // Inside brackets, add an upper bound for the size of each class escape or range.
        code_points += match (class_start.map(|_| character), rest.chars().next()) {
            (Some('\\'), Some('W' | 'S' | 'D' | 'U' | 'x')) => char::MAX as usize,
            (Some('\\'), Some('u')) => usize::from(u16::MAX),
            (Some('\\'), Some('w')) | (Some('['), Some(':')) if !is_ascii => LETTER_CODE_POINTS,
            (Some('\\' | '-'), Some(end)) => end as usize,
            _ => 0,
        };
        // `class_start` is set inside `[...]`, to the offset in `output` of its first member.
        match (character, class_start) {
            ('\\', _) => match characters.next() {
                Some('y') => output += r"\b",
                Some('Y') => output += r"\B",
                Some('m') => output += r"\b{start}",
                Some('M') => output += r"\b{end}",
                Some('Z') => output += r"\z",
                Some('b') => output += r"\x08",
                Some('w') if is_ascii => output += "[0-9A-Za-z_]",
                Some('W') if is_ascii => output += "[^0-9A-Za-z_]",
                Some('d') => output += "[0-9]",
                Some('D') => output += "[^0-9]",
                // PostgreSQL's `\x` takes any number of hex digits, so wrap them in braces.
                Some('x') if rest[1..].starts_with(|it: char| it.is_ascii_hexdigit()) => {
                    let after = rest[1..].trim_start_matches(|it: char| it.is_ascii_hexdigit());
                    output.extend([r"\x{", &rest[1..rest.len() - after.len()], "}"]);
                    characters = after.chars();
                }
                Some('1'..='9') => {
                    refuse!("a back reference in a pattern", "Compare the groups of regexp_match.")
                }
                Some(letter) if "AsSwWnrtfvxuU".contains(letter) => output.extend(['\\', letter]),
                Some(symbol) if !symbol.is_ascii_alphanumeric() => {
                    output += &format!(r"\x{{{:x}}}", u32::from(symbol))
                }
                _ => bail!("2201B", "invalid regular expression: invalid escape sequence"),
            },
            ('(', None)
                if lookahead_depth == 0 && (rest.starts_with("?=") || rest.starts_with("?!")) =>
            {
                // `regex-syntax` has no lookahead, so encode it as a specially named group, which
                // `NfaSearch` recognizes. The remaining length makes the name unique.
                let sign = if rest.starts_with("?!") { NEGATED } else { "" };
                output += &format!("(?<{LOOKAHEAD}{}{sign}>", rest.len());
                (characters, lookahead_depth) = (rest[2..].chars(), 1);
            }
            ('(', None) if ["?=", "?!", "?<", "?P"].iter().any(|it| rest.starts_with(it)) => {
                refuse!("lookbehind, nested lookahead or a named group", "Test several patterns.")
            }
            // Groups inside a lookahead do not capture.
            ('(', None) if lookahead_depth > 0 => {
                lookahead_depth += 1;
                output += if rest.starts_with('?') { "(" } else { "(?:" };
            }
            (')', None) if lookahead_depth > 0 => {
                lookahead_depth -= 1;
                output.push(')');
            }
            ('{', None) if !rest.starts_with(|it: char| it.is_ascii_digit()) => output += r"\{",
            ('[', None) if rest.starts_with("[:<:]]") || rest.starts_with("[:>:]]") => {
                output += if rest.starts_with("[:<") { r"\b{start}" } else { r"\b{end}" };
                characters = rest["[:<:]]".len()..].chars();
            }
            ('[', None) => {
                output.push('[');
                if let Some(members) = rest.strip_prefix('^') {
                    output += if is_multiline { r"^\n" } else { "^" };
                    characters = members.chars();
                }
                class_start = Some(output.len());
            }
            ('[', Some(_)) if rest.starts_with(['.', '=']) => {
                refuse!("a collating element or equivalence class", "List the characters.")
            }
            // Escape this hyphen, because `--` is class subtraction in `regex-syntax`.
            ('-', Some(start)) if output.len() == start || output.ends_with('-') => {
                output += r"\x2d"
            }
            ('[', Some(_))
                if rest.starts_with(':')
                    && let Some((name, after)) = rest[1..].split_once(":]") =>
            {
                output += &match name {
                    "alpha" if !is_ascii => r"\p{Alphabetic}".to_owned(),
                    "alnum" if !is_ascii => r"\p{Alphabetic}0-9".to_owned(),
                    "upper" | "lower" if !is_ascii => format!(r"\p{{{name}case}}"),
                    _ => format!("[:{name}:]"),
                };
                characters = after.chars();
            }
            (']', Some(start)) if output.len() > start => {
                output.push(']');
                class_start = None;
            }
            ('[' | ']' | '&' | '~', Some(_)) => output.extend(['\\', character]),
            _ => output.push(character),
        }
    }
    Ok((output, code_points))
}

fn compile(context: &mut CallContext<'_, '_>, source: &str) -> SqlResult<NFA> {
    let shared = &context.session.catalog.regexes.0;
    if let Some(regex) = shared.lock().unwrap_or_else(PoisonError::into_inner).get(source) {
        return Ok(regex.clone());
    }
    let mut builder = NFA::compiler();
    builder
        .syntax(syntax::Config::new().nest_limit(32))
        .configure(thompson::Config::new().nfa_size_limit(Some(REGEX_BYTES_MAX)));
    let regex = builder.build(source).map_err(|error| match error.size_limit() {
        Some(_) => {
            // Count the wasted work. The result is ignored, because the call fails either way.
            let _ = context.session.meter.reserve(REGEX_BYTES_MAX);
            SqlError::limit("54000", "regex_bytes_max", REGEX_BYTES_MAX)
        }
        None => error!("2201B", "invalid regular expression"),
    })?;
    if regex.memory_usage() > CACHED_REGEX_BYTES_MAX {
        return Ok(regex);
    }
    let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
    if shared.len() >= CACHED_REGEXES_MAX {
        shared.clear();
    }
    Ok(shared.entry(source.to_owned()).or_insert(regex).clone())
}

/// Finds the first match, or all if `flags` has `g`.
fn find_matches(
    context: &mut CallContext<'_, '_>,
    text: &str,
    pattern: &str,
    flags: &str,
) -> SqlResult<Vec<MatchGroups>> {
    search_text(context, text, pattern, flags, MatchDetail::Groups)
}

fn search_text(
    context: &mut CallContext<'_, '_>,
    text: &str,
    pattern: &str,
    flags: &str,
    detail: MatchDetail,
) -> SqlResult<Vec<MatchGroups>> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(SqlError::limit("54000", "pattern_bytes_max", PATTERN_BYTES_MAX));
    }
    if let Some(flag) = flags.chars().find(|flag| !"gimn".contains(*flag)) {
        refuse!(format!("the regular expression flag \"{flag}\""), "Use g, i or n.");
    }
    let case = if flags.contains('i') { "i" } else { "" };
    let lines = if flags.contains(['m', 'n']) { "(?n)" } else { "" };
    let (translated, code_points) = translate_pattern(&[lines, pattern].concat(), text.is_ascii())?;
    let source = format!("(?{case}s){translated}");
    context.meter().spend(16 + pattern.len())?;
    // Charge for compiling at a session's first use of the pattern, even if the catalog has cached
    // it. The cost of a call then does not depend on the state of that cache.
    let mut search = match context.session.regexes.remove(&source) {
        Some(active) => active,
        None => {
            // Inline flags can turn on case folding, whose cost grows with `code_points`.
            let sets_flags =
                pattern.split("(?").skip(1).any(|group| !group.starts_with([':', '=', '!']));
            let folded = if flags.contains('i') || sets_flags { code_points } else { 0 };
            context.meter().spend(256 + 32 * source.len() + folded / 4)?;
            let nfa = compile(context, &source)?;
            let bytes = nfa.memory_usage() + 16 * nfa.states().len() * nfa.group_info().slot_len();
            context.meter().hold_for_session(bytes)?;
            NfaSearch::new(nfa)
        }
    };
    let (mut matches, mut start, is_global) = (Vec::new(), 0, flags.contains('g'));
    while start <= text.len() {
        context.meter().spend(8)?;
        let mut charge = |visits: usize| {
            context.meter().spend(1 + visits / VISITS_PER_STEP)?;
            context.session.poll_interrupt()
        };
        let Some(groups) = search.find(text, start, detail, &mut charge)? else { break };
        let (found, bytes) = (groups[0].clone().unwrap_or_default(), 32 * (1 + groups.len()));
        matches.push(groups);
        context.meter().reserve(bytes)?;
        context.meter().check_memory(bytes * matches.len())?;
        // After an empty match, skip one character so that the search advances.
        start = found.end
            + if found.is_empty() {
                text[found.end..].chars().next().map_or(1, char::len_utf8)
            } else {
                0
            };
        if !is_global {
            break;
        }
    }
    context.session.regexes.insert(source, search);
    Ok(matches)
}

pub(super) fn is_match(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    flags: &str,
) -> SqlResult<bool> {
    let (text, pattern) = (arguments[0].str(), arguments[1].str());
    Ok(!search_text(context, text, pattern, flags, MatchDetail::Existence)?.is_empty())
}

/// Returns one array for each match, with its capture groups, or with the whole match if the
/// pattern has no groups.
fn list_groups(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let text = arguments[0].str();
    let matches = find_matches(
        context,
        text,
        arguments[1].str(),
        arguments.get(2).map_or("", SqlValue::str),
    )?;
    context.meter().reserve(matches.iter().flatten().flatten().map(Range::len).sum())?;
    let read = |group: &Option<Range<usize>>| {
        group.clone().map_or(Null, |range| SqlValue::text(&text[range]))
    };
    context.collect(matches.iter().map(|groups| {
        Ok(SqlValue::array(groups[usize::from(groups.len() > 1)..].iter().map(read).collect()))
    }))
}

fn replace_matches(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let (text, mut output, mut copied) = (arguments[0].str(), String::new(), 0);
    for groups in find_matches(context, text, arguments[1].str(), arguments[3].str())? {
        let (whole, mut replacement) =
            (groups[0].clone().unwrap_or_default(), arguments[2].str().chars().peekable());
        output += &text[copied..whole.start];
        copied = whole.end;
        while let Some(character) = replacement.next() {
            let before = output.len();
            match replacement
                .next_if(|next| character == '\\' && matches!(next, '1'..='9' | '&' | '\\'))
            {
                None | Some('\\') => output.push(character),
                Some(group) => {
                    output += &text[groups
                        .get(group.to_digit(10).unwrap_or(0) as usize)
                        .cloned()
                        .flatten()
                        .unwrap_or_default()]
                }
            }
            context.meter().retain(output.len() - before + 4)?;
            context.meter().spend(1)?;
        }
    }
    Ok(SqlValue::text(output + &text[copied..]))
}

fn split_at_matches(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let (text, mut parts, mut start) = (arguments[0].str(), Vec::new(), 0);
    for groups in find_matches(context, text, arguments[1].str(), &format!("g{}", arguments[2]))? {
        let separator = groups[0].clone().unwrap_or_default();
        if separator.start < text.len() && separator.end > start {
            parts.push(SqlValue::text(&text[start..separator.start]));
            start = separator.end;
        }
    }
    parts.push(SqlValue::text(&text[start..]));
    Ok(SqlValue::array(parts))
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    const TEST: &str = "text, text -> bool";
    // `~~` is `LIKE`, `~~*` is `ILIKE`, and `!` negates.
    r.add("~~", TEST, |c, a| match_like(c, a, false).map(Bool));
    r.add("~~*", TEST, |c, a| match_like(c, a, true).map(Bool));
    r.add("!~~", TEST, |c, a| Ok(Bool(!match_like(c, a, false)?)));
    r.add("!~~*", TEST, |c, a| Ok(Bool(!match_like(c, a, true)?)));
    // Rewrites the pattern of `LIKE ... ESCAPE` to use the backslash as its escape character.
    r.add("like_escape", "text, text -> text", |_, a| {
        let (mut escapes, mut output, mut is_escaped) = (a[1].str().chars(), String::new(), false);
        let (escape, None) = (escapes.next(), escapes.next()) else {
            bail!("22025", "invalid escape string")
        };
        for character in a[0].str().chars() {
            let is_escape = Some(character) == escape && !is_escaped;
            output.extend((character == '\\' && !is_escape && !is_escaped).then_some('\\'));
            output.push(if is_escape { '\\' } else { character });
            is_escaped = is_escape;
        }
        Ok(SqlValue::text(output))
    });
    r.add("~", TEST, |c, a| is_match(c, a, "").map(Bool));
    r.add("~*", TEST, |c, a| is_match(c, a, "i").map(Bool));
    r.add("!~", TEST, |c, a| Ok(Bool(!is_match(c, a, "")?)));
    r.add("!~*", TEST, |c, a| Ok(Bool(!is_match(c, a, "i")?)));
    r.add("regexp_like", "text, text, flags: text = '' -> bool", |c, a| {
        is_match(c, a, a[2].str()).map(Bool)
    });
    r.add("regexp_count", "text, text -> int4", |c, a| {
        Ok(SqlValue::Int(find_matches(c, a[0].str(), a[1].str(), "g")?.len() as i64))
    });
    r.add("regexp_substr", "text, text -> text", |c, a| {
        let matches = find_matches(c, a[0].str(), a[1].str(), "")?;
        let whole = matches.first().and_then(|groups| groups[0].clone());
        Ok(whole.map_or(Null, |range| SqlValue::text(&a[0].str()[range])))
    });
    r.add("regexp_replace", "text, text, text, flags: text = '' -> text", replace_matches);
    r.add("regexp_matches", "text, text, flags: text = '' -> setof text[]", list_groups);
    r.add("regexp_match", "text, text, flags: text = '' -> text[]", |c, a| {
        Ok(list_groups(c, a)?.items().first().cloned().unwrap_or_default())
    });
    r.add("substring", "text, text -> text", |c, a| {
        Ok(list_groups(c, a)?.items().first().map_or(Null, |groups| groups.items()[0].clone()))
    });
    r.add("regexp_split_to_array", "text, text, flags: text = '' -> text[]", split_at_matches);
    r.add("regexp_split_to_table", "text, text, flags: text = '' -> setof text", split_at_matches);
}
