//! Unicode normalization, case folding and escapes.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_public_assigned;

use aerodb_search::unicode17;

use crate::base::SqlResult;
use crate::base::sqlstate::{INVALID_PARAMETER_VALUE, SYNTAX_ERROR};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Bool};

/// The largest factor by which normalization grows UTF-8.
const NORMALIZED_EXPANSION_MAX: usize = 11;

fn normalize(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<String> {
    let text = arguments[0].str();
    context.spend(text.len())?;
    context.meter().check_memory(text.len() * NORMALIZED_EXPANSION_MAX)?;
    Ok(match arguments[1].str().to_ascii_uppercase().as_str() {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        other => bail!(INVALID_PARAMETER_VALUE, "invalid normalization form: {other}"),
    })
}

/// Full case folding, which turns `ß` into `ss`.
fn fold_case(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    for character in text.chars() {
        // The round trip through upper case expands characters: `ẞ`, `ß`, `SS`, `ss`.
        let upper = unicode17::lowercase(character).flat_map(unicode17::uppercase);
        match character {
            // The Turkish dotless i would come back as a plain `i`.
            'ı' => folded.push(character),
            // Cherokee folds to its capitals.
            '\u{13a0}'..='\u{13fd}' | '\u{ab70}'..='\u{abbf}' => folded.extend(upper),
            _ => folded.extend(upper.flat_map(unicode17::lowercase)),
        }
    }
    folded
}

fn is_assigned(character: char) -> bool {
    let private_use =
        ['\u{e000}'..='\u{f8ff}', '\u{f0000}'..='\u{ffffd}', '\u{100000}'..='\u{10fffd}'];
    is_public_assigned(character) || private_use.iter().any(|range| range.contains(&character))
}

/// Reads the escape after a backslash. Returns its code point and its length.
fn read_escape(text: &str) -> Option<(u32, usize)> {
    let digits = match text.bytes().next()? {
        b'\\' => return Some(('\\'.into(), 1)),
        b'u' => 1..5,
        b'+' => 1..7,
        b'U' => 1..9,
        _ => 0..4,
    };
    let mut hex = text.get(digits.clone())?.chars();
    Some((hex.try_fold(0, |code, digit| Some(code * 16 + digit.to_digit(16)?))?, digits.end))
}

/// `unistr`. It builds UTF-16, which joins escaped surrogate pairs.
fn decode_escapes(mut rest: &str) -> SqlResult<String> {
    let mut units: Vec<u16> = Vec::new();
    while let Some((before, escape)) = rest.split_once('\\') {
        units.extend(before.encode_utf16());
        let Some((code, length)) = read_escape(escape) else {
            bail!(SYNTAX_ERROR, "invalid Unicode escape");
        };
        match (u16::try_from(code), char::from_u32(code)) {
            (Ok(unit @ 1..), _) => units.push(unit),
            (Err(_), Some(wide)) => units.extend_from_slice(wide.encode_utf16(&mut [0; 2])),
            _ => bail!(INVALID_PARAMETER_VALUE, "invalid Unicode code point: {code:04X}"),
        }
        rest = &escape[length..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).map_err(|_| error!(SYNTAX_ERROR, "invalid Unicode surrogate pair"))
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("normalize", "unprinted text, text = 'NFC' -> text", |c, a| {
        normalize(c, a).map(SqlValue::text)
    });
    r.add("is_normalized", "text, text -> bool", |c, a| Ok(Bool(normalize(c, a)? == a[0].str())));
    r.add("casefold", "text -> text", |c, a| {
        c.spend(a[0].str().len())?;
        if c.has_ascii_rules {
            return Ok(SqlValue::text(a[0].str().to_ascii_lowercase()));
        }
        Ok(SqlValue::text(fold_case(a[0].str())))
    });
    r.add("unicode_assigned", "text -> bool", |c, a| {
        c.spend(a[0].str().len())?;
        Ok(Bool(a[0].str().chars().all(is_assigned)))
    });
    r.add("unistr", "text -> text", |_, a| decode_escapes(a[0].str()).map(SqlValue::text));
}
