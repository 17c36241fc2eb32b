//! Substring indexes, which serve queries such as `LIKE '%text%'`, as trigram indexes do in
//! PostgreSQL.
//!
//! A string is *folded*: each character is mapped to one case-insensitive byte. The index has an
//! entry for the eight bytes that start at each even offset, padded with zeros. For example,
//! `Hello!` has the entries `hello!`, `llo!` and `o!`. A substring starts at an even or an odd
//! offset, so a search for `ello` scans the prefixes `ello` and `llo`. The results are candidates,
//! which the filter rechecks.
//!
//! Compared with trigrams, this halves the entries, and a long pattern is selective without
//! intersecting the lists of common trigrams. The folding and sizes are stored and must not change.

use std::cmp::Reverse;

use aerodb_search::text::WordWeight;
use aerodb_search::unicode17;
use regex_syntax::hir::{Class, Hir, HirKind};

use super::{EntryRange, EntryRole, IndexEntries, collect_strings_at};
use crate::base::work::Metering;
use crate::document::json::{FieldPath, Value};
use crate::storage::kv::prefix_end;

pub(super) const ENTRY_BYTES: usize = 8;
/// The longest string that is indexed, which bounds the cost of a write.
const INDEXED_CHARS_MAX: usize = 300;
/// The only entry of a document with a longer string, or with several strings. Every lookup scans
/// it too.
const UNINDEXED: [u8; ENTRY_BYTES] = [0; ENTRY_BYTES];
/// The shortest substring that an index looks up.
const LOOKUP_CHARS_MIN: usize = 3;
/// The maximum number of substrings kept from one pattern, and of lookups that the planner
/// compares.
pub(super) const LOOKUPS_MAX: usize = 4;
/// The work units of filter evaluation for folding and searching one byte.
const SEARCHED_BYTE_UNITS: usize = 4;
/// The longest string that is searched without an allocation.
const STACK_FOLDED_BYTES_MAX: usize = 512;

/// Maps a character to a byte from 1 to 254, ignoring case. Non-ASCII characters can collide.
fn fold(character: char) -> u8 {
    if character.is_ascii() {
        return (character as u8).to_ascii_lowercase().max(1);
    }
    let lower = |it: char| unicode17::lowercase(it).next().unwrap_or(it);
    let folded = lower(unicode17::uppercase(lower(character)).next().unwrap_or(character));
    if folded.is_ascii() { folded as u8 } else { 0x80 + (u32::from(folded) % 127) as u8 }
}

fn fold_text(text: &str) -> Vec<u8> {
    let mut folded = Vec::with_capacity(text.len());
    folded.extend(text.chars().map(fold));
    folded
}

pub(super) fn list_entries(path: &FieldPath, document: &Value) -> IndexEntries {
    // Entries have the format of a text index, with a constant weight because nothing is ranked.
    let role = EntryRole::Word(WordWeight::new(1, 1));
    let folded = match collect_strings_at(path, document)[..] {
        [] => Vec::new(),
        [text] if text.chars().nth(INDEXED_CHARS_MAX).is_none() => fold_text(text),
        _ => return IndexEntries::from([(UNINDEXED.to_vec(), role)]),
    };
    let build_entry = |start: usize| {
        let mut values = folded[start..folded.len().min(start + ENTRY_BYTES)].to_vec();
        values.resize(ENTRY_BYTES, 0);
        (values, role)
    };
    (0..folded.len().saturating_sub(1)).step_by(2).map(build_entry).collect()
}

/// Folded substrings that every match of a pattern contains, the longest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SubstringSet(Vec<Vec<u8>>);

impl SubstringSet {
    fn new(mut parts: Vec<Vec<u8>>) -> Option<Self> {
        parts.retain(|part| !part.is_empty());
        parts.sort_by_key(|part| Reverse(part.len()));
        parts.truncate(LOOKUPS_MAX);
        (!parts.is_empty()).then_some(Self(parts))
    }

    pub(crate) fn from_literals(literals: &[String]) -> Option<Self> {
        Self::new(literals.iter().map(|literal| fold_text(literal)).collect())
    }

    pub(crate) fn from_regex(regex: &Hir) -> Option<Self> {
        let sequence = match regex.kind() {
            HirKind::Concat(sequence) => sequence.as_slice(),
            _ => std::slice::from_ref(regex),
        };
        let folded: Vec<_> = sequence.iter().map(fold_literal).collect();
        // Each run of consecutive literals is a substring that every match contains.
        let runs = folded.split(Option::is_none);
        Self::new(runs.map(|run| run.iter().flatten().flatten().copied().collect()).collect())
    }

    pub(crate) fn describe(&self) -> Vec<Value> {
        self.0.iter().map(|part| Value::String(part.escape_ascii().to_string())).collect()
    }

    /// False if `text` lacks one of the substrings, whatever their case.
    pub(crate) fn occurs_in(&self, text: &str, meter: impl Metering) -> bool {
        if !meter.allows(text.len() * SEARCHED_BYTE_UNITS) {
            return false;
        }
        let mut short = [0; STACK_FOLDED_BYTES_MAX];
        let long;
        let folded = if text.len() <= short.len() {
            let mut count = 0;
            for character in text.chars() {
                short[count] = fold(character);
                count += 1;
            }
            &short[..count]
        } else {
            long = fold_text(text);
            &long[..]
        };
        let occurs = |part: &Vec<u8>| {
            part.len() <= folded.len() && memchr::memmem::find(folded, part).is_some()
        };
        self.0.iter().all(occurs)
    }

    /// Lists alternative lookups for the planner. Each is a short window of a substring, with the
    /// key ranges of all documents that may contain it.
    pub(super) fn list_lookups(&self) -> Vec<(Self, Vec<EntryRange>)> {
        let mut windows: Vec<&[u8]> = Vec::new();
        // Take a window from the middle, the end and the start of each substring. The middle comes
        // first, because it often spans two words.
        for halves in [1, 2, 0] {
            for part in self.0.iter().filter(|part| part.len() >= LOOKUP_CHARS_MIN) {
                let length = part.len().min(ENTRY_BYTES + 1);
                let window = &part[(part.len() - length) * halves / 2..][..length];
                if !windows.contains(&window) {
                    windows.push(window);
                }
            }
        }
        windows.into_iter().map(|it| (Self(vec![it.to_vec()]), list_ranges(it))).collect()
    }
}

/// The folded form of a literal, or of a class whose characters differ only in case.
fn fold_literal(part: &Hir) -> Option<Vec<u8>> {
    match part.kind() {
        HirKind::Literal(literal) => str::from_utf8(&literal.0).ok().map(fold_text),
        HirKind::Class(Class::Unicode(class)) => {
            let mut bytes = class.iter().flat_map(|range| range.start()..=range.end()).map(fold);
            let first = bytes.next()?;
            bytes.all(|byte| byte == first).then(|| vec![first])
        }
        _ => None,
    }
}

/// The key ranges of the documents that may contain `window`: unindexed strings, occurrences at an
/// even position, and occurrences at an odd position, whose entry starts one byte later.
fn list_ranges(window: &[u8]) -> Vec<EntryRange> {
    let mut prefixes = vec![&UNINDEXED[..], &window[..window.len().min(ENTRY_BYTES)], &window[1..]];
    prefixes.sort_unstable();
    prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
    let range = |it: &[u8]| (it.to_vec(), prefix_end(it).unwrap_or_else(|| vec![u8::MAX]));
    prefixes.into_iter().map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    #[test]
    fn all_cases_of_a_character_fold_alike() {
        for character in '\0'..'\u{20000}' {
            let cases = unicode17::lowercase(character)
                .take(1)
                .chain(unicode17::uppercase(character).take(1));
            for other in cases {
                assert_eq!(fold(other), fold(character), "{character:?}");
            }
        }
    }

    #[test]
    fn entries_never_change() {
        let path = FieldPath::parse("a").unwrap();
        let entries = list_entries(&path, &value(r#"{"a":"Ab Écdefg"}"#));
        let expected = [b" \xeacdefg\0", b"ab \xeacdef", b"cdefg\0\0\0", b"efg\0\0\0\0\0"];
        assert_eq!(entries.into_keys().collect::<Vec<_>>(), expected.map(|it| it.to_vec()));
    }
}
