//! The Unicode and time zone data that the JavaScript engine lacks: `aerodb:functions/text`.

use std::fmt::Write;

use jiff::Timestamp;
use jiff::tz::{self, TimeZone};
use regex_syntax::hir::{Class, HirKind};
use unicode_normalization::UnicodeNormalization;
use wasmtime::component::Linker;
use wasmtime::{Result, format_err};

/// Bytes of a normalized text, which is made outside of the guest's memory.
const NORMALIZED_BYTES_MAX: usize = 32 << 20;
/// Longer than any `\p{name=value}`.
const ESCAPE_BYTES_MAX: usize = 100;

pub(super) fn add_to_linker<T: 'static>(linker: &mut Linker<T>) -> Result<()> {
    let mut interface = linker.instance("aerodb:functions/text")?;
    interface.func_wrap("normalize", |_, (text, form): (String, String)| {
        let normal = normalized(&text, &form, NORMALIZED_BYTES_MAX);
        Ok((normal.ok_or_else(|| format_err!("the string is too long to normalize"))?,))
    })?;
    interface.func_wrap("unicode-ranges", |_, (escape,): (String,)| Ok((list_ranges(&escape),)))?;
    interface.func_wrap("zone-name", |_, (name,): (String,)| Ok((zone_name(&name),)))?;
    interface.func_wrap("zone-offset", |_, (name, unix_ms): (String, f64)| {
        Ok((zone_offset(&name, unix_ms),))
    })?;
    interface.func_wrap("zones", |_, (): ()| {
        let names = tz::db().available().map(|name| name.as_str().to_owned());
        Ok((names.collect::<Vec<String>>(),))
    })
}

/// The characters of an escape such as `\p{L}`, as the content of a JavaScript character class.
fn list_ranges(escape: &str) -> Option<String> {
    // Rust's characters exclude surrogates.
    if ["\\p{Cs}", "\\p{Surrogate}"].contains(&escape) {
        return Some("\\u{d800}-\\u{dfff}".to_owned());
    }
    if escape.len() > ESCAPE_BYTES_MAX {
        return None;
    }
    let ranges: Vec<(char, char)> = match regex_syntax::parse(escape).ok()?.kind() {
        HirKind::Class(Class::Unicode(class)) => {
            class.iter().map(|range| (range.start(), range.end())).collect()
        }
        HirKind::Literal(only) => {
            str::from_utf8(&only.0).ok()?.chars().map(|it| (it, it)).collect()
        }
        _ => return None,
    };
    let mut text = String::new();
    for (first, last) in ranges {
        write!(text, "{}-{}", first.escape_unicode(), last.escape_unicode()).ok()?;
    }
    Some(text)
}

/// A form of `text`; `None` if it has more than `bytes_max`. It may be many times as long.
fn normalized(text: &str, form: &str, bytes_max: usize) -> Option<String> {
    match form {
        "NFD" => collected(text.nfd(), bytes_max),
        "NFKC" => collected(text.nfkc(), bytes_max),
        "NFKD" => collected(text.nfkd(), bytes_max),
        _ => collected(text.nfc(), bytes_max),
    }
}

fn collected(characters: impl Iterator<Item = char>, bytes_max: usize) -> Option<String> {
    let mut text = String::new();
    for character in characters {
        text.push(character);
        if text.len() > bytes_max {
            return None;
        }
    }
    Some(text)
}

fn zone_name(name: &str) -> Option<String> {
    TimeZone::get(name).ok()?.iana_name().map(str::to_owned)
}

/// Seconds east of UTC, and the abbreviation. UTC for a zone that is not known.
fn zone_offset(name: &str, unix_ms: f64) -> (i32, String) {
    let zone = TimeZone::get(name).unwrap_or(TimeZone::UTC);
    // The guest has dates only within the range of both.
    let time = Timestamp::from_millisecond(unix_ms as i64).unwrap_or_default();
    let info = zone.to_offset_info(time);
    (info.offset().seconds(), info.abbreviation().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unicode_properties_become_ranges() {
        let digits = "\\u{30}-\\u{39}\\u{41}-\\u{46}\\u{61}-\\u{66}";
        assert_eq!(list_ranges("\\p{ASCII_Hex_Digit}").as_deref(), Some(digits));
        assert_eq!(list_ranges("\\p{Zl}").as_deref(), Some("\\u{2028}-\\u{2028}"));
        assert!(list_ranges("\\P{Script=Greek}").is_some());
        assert_eq!(list_ranges("\\p{Unknown_Name}"), None);
    }

    #[test]
    fn guests_get_time_zones_and_unicode_forms() {
        assert_eq!(zone_name("europe/oslo").as_deref(), Some("Europe/Oslo"));
        assert_eq!(zone_name("Europe/Nowhere"), None);
        // In July 2026, and in January.
        assert_eq!(zone_offset("Europe/Oslo", 1_782_950_400_000.0), (7_200, "CEST".into()));
        assert_eq!(zone_offset("America/New_York", 1_767_225_600_000.0), (-18_000, "EST".into()));
        for (text, form, expected) in
            [("é", "NFD", "e\u{301}"), ("e\u{301}", "NFC", "é"), ("ﬁ", "NFKC", "fi")]
        {
            assert_eq!(normalized(text, form, 3).as_deref(), Some(expected), "{form}");
        }
        // One character of three bytes becomes 18 of 33.
        assert_eq!(normalized("\u{fdfa}", "NFKD", 32), None);
    }
}
