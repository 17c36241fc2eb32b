//! The `regexp_` functions, `SIMILAR TO`, and `substring` with a pattern.

use std::ops::Range;

use super::regex_calls::RegexCall;
use crate::base::SqlResult;
use crate::base::sqlstate::{
    INVALID_ESCAPE_SEQUENCE, INVALID_PARAMETER_VALUE, INVALID_USE_OF_ESCAPE_CHARACTER,
};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Bool, Int, Null};

fn read_parameter(name: &str, value: &SqlValue, min: i64) -> SqlResult<usize> {
    if value.int() < min {
        bail!(INVALID_PARAMETER_VALUE, "invalid value for parameter \"{name}\": {value}");
    }
    Ok(value.int() as usize)
}

fn extract(text: &str, range: Option<Range<usize>>) -> SqlValue {
    range.map_or(Null, |range| SqlValue::text(&text[range]))
}

/// Returns one array for each match, with its groups, or with the whole match if there are none.
fn list_groups(context: &mut CallContext<'_, '_>, mut call: RegexCall<'_>) -> SqlResult<SqlValue> {
    call.needs_groups = true;
    let mut arrays = Vec::new();
    let mut bytes = 0;
    for groups in call.find_all(context)? {
        // Group 0 is the whole match.
        let groups = if groups.len() > 1 { &groups[1..] } else { &groups[..] };
        bytes += groups.iter().flatten().map(|range| range.len()).sum::<usize>();
        context.meter().check_memory(bytes)?;
        arrays.push(SqlValue::array(
            groups.iter().map(|it| extract(call.text, it.clone())).collect(),
        ));
    }
    Ok(SqlValue::array(arrays))
}

fn extract_first_group(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let matches = list_groups(context, RegexCall::new(arguments, ""))?;
    Ok(matches.items().first().map_or(Null, |groups| groups.items()[0].clone()))
}

/// Finds the byte range of the `N`th match, or of its group `subexpr`. The arguments start with
/// `(string, pattern, start, N)` and end with `(flags, subexpr)`.
fn find_occurrence(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<Option<Range<usize>>> {
    let group = read_parameter("subexpr", &arguments[arguments.len() - 1], 0)?;
    let call = RegexCall {
        skipped_chars: read_parameter("start", &arguments[2], 1)? - 1,
        matches_max: read_parameter("n", &arguments[3], 1)?,
        needs_groups: group > 0,
        ..RegexCall::new(arguments, arguments[arguments.len() - 2].str())
    };
    let matches = call.find_all(context)?;
    Ok(matches.get(call.matches_max - 1).and_then(|groups| match &groups[..] {
        // Without groups, the whole match counts as group 1.
        [whole] if group == 1 => whole.clone(),
        _ => groups.get(group)?.clone(),
    }))
}

/// Implements `regexp_instr`, which returns a one-based position, or 0 without a match.
fn locate_occurrence(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let end_option = arguments[4].int();
    if !matches!(end_option, 0 | 1) {
        bail!(INVALID_PARAMETER_VALUE, "invalid value for parameter \"endoption\": {end_option}");
    }
    let Some(range) = find_occurrence(context, arguments)? else { return Ok(Int(0)) };
    let offset = if end_option == 0 { range.start } else { range.end };
    Ok(Int(arguments[0].str()[..offset].chars().count() as i64 + 1))
}

/// `regexp_replace(string, pattern, replacement, flags)`, or with `start, N` before the flags.
fn replace_matches(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let flags = arguments[arguments.len() - 1].str();
    let other_flags = flags.replace('g', "");
    let mut call = RegexCall::new(arguments, &other_flags);
    // The number of the match to replace, or zero for all.
    let mut match_number = usize::from(!flags.contains('g'));
    if let [start, number, _] = &arguments[3..] {
        call.skipped_chars = read_parameter("start", start, 1)? - 1;
        match_number = read_parameter("n", number, 0)?;
    }
    call.matches_max = if match_number == 0 { usize::MAX } else { match_number };
    let replacement = arguments[2].str();
    call.needs_groups = replacement.contains('\\');

    let mut output = String::new();
    let mut copied_until = 0;
    for groups in call.find_all(context)?.into_iter().skip(match_number.saturating_sub(1)) {
        let whole = groups[0].clone().unwrap_or_default();
        output += &call.text[copied_until..whole.start];
        copied_until = whole.end;

        append_replacement(context, replacement, call.text, &groups, &mut output)?;
    }
    Ok(SqlValue::text(output + &call.text[copied_until..]))
}

/// Appends `replacement` for one match in `text`. It can contain `\1` to `\9` for the `groups`,
/// `\&` for the whole match (group 0), and `\\` for a backslash.
fn append_replacement(
    context: &mut CallContext<'_, '_>,
    replacement: &str,
    text: &str,
    groups: &[Option<Range<usize>>],
    output: &mut String,
) -> SqlResult<()> {
    let mut characters = replacement.chars().peekable();
    while let Some(character) = characters.next() {
        let length_before = output.len();
        let escaped = if character == '\\' {
            characters.next_if(|it| matches!(it, '1'..='9' | '&' | '\\'))
        } else {
            None
        };
        match escaped {
            None | Some('\\') => output.push(character),
            Some(reference) => {
                let number = reference.to_digit(10).unwrap_or(0) as usize;
                // A group that does not exist or has not matched adds nothing.
                if let Some(Some(range)) = groups.get(number) {
                    output.push_str(&text[range.clone()]);
                }
            }
        }
        context.meter().retain(output.len() - length_before + 4)?;
        context.spend(1)?;
    }
    Ok(())
}

fn split_at_matches(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let call =
        RegexCall { matches_max: usize::MAX, ..RegexCall::new(arguments, arguments[2].str()) };
    let mut parts = Vec::new();
    let mut start = 0;
    for groups in call.find_all(context)? {
        let separator = groups[0].clone().unwrap_or_default();
        // As in PostgreSQL, ignore an empty match at either end or directly after a separator.
        if separator.start < call.text.len() && separator.end > start {
            parts.push(SqlValue::text(&call.text[start..separator.start]));
            start = separator.end;
        }
    }
    parts.push(SqlValue::text(&call.text[start..]));
    Ok(SqlValue::array(parts))
}

/// The regular expression for the arguments `(pattern, escape)` of `SIMILAR TO`. Escaped double
/// quotes enclose its only group.
fn translate_similar(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    context.spend(arguments[0].str().len())?;
    let escape = arguments[1].str();
    if escape.chars().count() > 1 {
        bail!(INVALID_ESCAPE_SEQUENCE, "invalid escape string: it must be empty or one character");
    }

    // These replace the two escaped double quotes, which open and close the captured group.
    // `{1,1}?` makes the part before the group non-greedy, and `{1,1}` makes the group greedy.
    let mut separators = ["){1,1}?(", "){1,1}(?:"].into_iter();
    let mut regex = "^(?:".to_owned();
    let mut characters = arguments[0].str().chars();
    let mut bracket_depth = 0;
    // Where the members of the outermost bracket expression start in `regex`.
    let mut members_start = 0;
    while let Some(character) = characters.next() {
        match character {
            _ if escape.starts_with(character) => match characters.next() {
                Some('"') if bracket_depth == 0 => match separators.next() {
                    Some(separator) => regex += separator,
                    None => bail!(
                        INVALID_USE_OF_ESCAPE_CHARACTER,
                        "a SIMILAR pattern cannot have more than two escaped double quotes"
                    ),
                },
                escaped => regex.extend(escaped.into_iter().flat_map(|it| ['\\', it])),
            },
            '\\' => regex += "\\\\",
            '[' => {
                regex.push('[');
                if bracket_depth == 0 {
                    members_start = regex.len();
                }
                bracket_depth += 1;
            }
            _ if bracket_depth > 0 => {
                // A `]` that comes first, as in `[]a]` or `[^]a]`, is an ordinary member.
                if character == ']' && !matches!(&regex[members_start..], "" | "^") {
                    bracket_depth -= 1;
                }
                regex.push(character);
            }
            '%' => regex += ".*",
            '_' => regex.push('.'),
            '(' => regex += "(?:",
            '.' | '^' | '$' => regex.extend(['\\', character]),
            _ => regex.push(character),
        }
    }
    Ok(SqlValue::text(regex + ")$"))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("regexp_like", "string: text, pattern: text, flags: text = '' -> bool", |c, a| {
        RegexCall::new(a, a[2].str()).is_match(c).map(Bool)
    });
    r.add(
        "regexp_count",
        "overloaded string: text, pattern: text, start: int4 = 1, flags: text = '' -> int4",
        |c, a| {
            let mut call = RegexCall::new(a, a[3].str());
            call.skipped_chars = read_parameter("start", &a[2], 1)? - 1;
            call.matches_max = usize::MAX;
            Ok(Int(call.find_all(c)?.len() as i64))
        },
    );
    r.add(
        "regexp_instr",
        "overloaded string: text, pattern: text, start: int4 = 1, N: int4 = 1, \
         endoption: int4 = 0, flags: text = '', subexpr: int4 = 0 -> int4",
        locate_occurrence,
    );
    r.add(
        "regexp_substr",
        "overloaded string: text, pattern: text, start: int4 = 1, N: int4 = 1, flags: text = '', \
         subexpr: int4 = 0 -> text",
        |c, a| Ok(extract(a[0].str(), find_occurrence(c, a)?)),
    );
    r.add(
        "regexp_replace",
        "string: text, pattern: text, replacement: text, flags: text = '' -> text; \
         overloaded string: text, pattern: text, replacement: text, start: int4, N: int4 = 1, \
         flags: text = '' -> text",
        replace_matches,
    );
    r.add(
        "regexp_matches",
        "string: text, pattern: text, flags: text = '' -> setof text[]",
        |c, a| {
            let matches_max = if a[2].str().contains('g') { usize::MAX } else { 1 };
            let flags = a[2].str().replace('g', "");
            list_groups(c, RegexCall { matches_max, ..RegexCall::new(a, &flags) })
        },
    );
    r.add("regexp_match", "string: text, pattern: text, flags: text = '' -> text[]", |c, a| {
        let matches = list_groups(c, RegexCall::new(a, a[2].str()))?;
        Ok(matches.items().first().cloned().unwrap_or_default())
    });
    r.add(
        "regexp_split_to_array",
        "string: text, pattern: text, flags: text = '' -> text[]",
        split_at_matches,
    );
    r.add(
        "regexp_split_to_table",
        "string: text, pattern: text, flags: text = '' -> setof text",
        split_at_matches,
    );
    r.add("similar_to_escape", "text, text as escape: text = '\\' -> text", translate_similar);
    r.add("substring", "text, text -> text", extract_first_group);
    r.add("substring", "text, text, text -> text", |c, a| {
        let pattern = translate_similar(c, &a[1..])?;
        extract_first_group(c, &[a[0].clone(), pattern])
    });
}
