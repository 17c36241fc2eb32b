//! Definitions that PostgreSQL prints differently, and the tests whose results are certain anyway.
//!
//! PostgreSQL keeps names and strings, in their order. It adds casts, parentheses and qualifiers,
//! and respells some syntax.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The words that PostgreSQL can add to any expression.
const ADDED_WORDS: &str = "all and any array as or bigint boolean character double integer \
                           numeric precision text varying";
/// The words that PostgreSQL can drop or respell.
const RESPELLED_WORDS: &str = "as asc between bool cast char decimal extensions float float4 \
    float8 ilike in inner int int2 int4 int8 isnull like not notnull outer pg_catalog procedure \
    public similar some timestamptz to varchar";

/// The approximate strings that the catalog has produced.
pub(crate) type ApproximateTexts = BTreeMap<String, Arc<ApproximateText>>;
/// The approximate strings that a query has read, by the name of their column.
pub(crate) type ScannedTexts = BTreeMap<String, ApproximateTexts>;
/// The column under which the results of functions such as `pg_get_indexdef` are recorded.
pub(crate) const DEFINITION_COLUMN: &str = "definition";

pub(crate) struct ApproximateText {
    pub(crate) text: String,
    /// The names of the types and tables that PostgreSQL may add, in lowercase.
    pub(crate) added_names: String,
}

/// A search for fragments, in their order.
pub(crate) struct TextPattern {
    fragments: Vec<String>,
    is_at_start: bool,
    is_at_end: bool,
}

impl TextPattern {
    pub(crate) fn from_substring(text: &str) -> Self {
        Self { fragments: vec![text.to_owned()], is_at_start: false, is_at_end: false }
    }

    pub(crate) fn from_like(pattern: &str) -> Self {
        Self {
            fragments: pattern.split('%').map(|it| it.replace('\\', "")).collect(),
            is_at_start: !pattern.starts_with('%'),
            is_at_end: !pattern.ends_with('%'),
        }
    }

    /// Reads a regular expression that has only literal characters, `.*` and word boundaries.
    pub(crate) fn from_regex(pattern: &str) -> Option<Self> {
        let mut fragments = Vec::new();
        for part in pattern.trim_start_matches('^').split(".*") {
            let mut fragment = String::new();
            let mut characters = part.chars();
            while let Some(character) = characters.next() {
                match character {
                    '\\' => match characters.next()? {
                        'm' | 'M' | 'y' => {}
                        escaped if escaped.is_ascii_punctuation() => fragment.push(escaped),
                        _ => return None,
                    },
                    special if "^$.*+?|()[]{}".contains(special) => return None,
                    plain => fragment.push(plain),
                }
            }
            fragments.push(fragment);
        }
        Some(Self { fragments, is_at_start: pattern.starts_with('^'), is_at_end: false })
    }
}

fn list_words(text: &str) -> BTreeSet<String> {
    let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
    words.filter(|it| !it.is_empty()).map(str::to_lowercase).collect()
}

fn is_respelled(word: &str) -> bool {
    RESPELLED_WORDS.split(' ').any(|it| it == word)
}

/// Whether PostgreSQL prints a fragment as it was written: a name, a call or a string.
fn is_preserved(fragment: &str) -> bool {
    let lowercase = fragment.to_lowercase();
    let mut core = lowercase.as_str();
    for prefix in ["select ", "check (", "create unique index", "create index", "unique index"] {
        core = core.strip_prefix(prefix).unwrap_or(core);
    }
    for suffix in ["is not null", "is null"] {
        core = core.strip_suffix(suffix).map_or(core, str::trim_end);
    }
    if let Some(content) = core.strip_prefix('\'').and_then(|it| it.strip_suffix('\'')) {
        return !content.contains('\'');
    }
    let name = core.trim_end_matches("()").trim_end_matches('(');
    name.chars().all(|it| it.is_alphanumeric() || "_.-".contains(it))
        && !list_words(name).iter().any(|word| is_respelled(word))
}

impl ApproximateText {
    /// Adds it to `texts`, where another object can have the same text.
    pub(crate) fn merge_into(self: &Arc<Self>, texts: &mut ApproximateTexts) {
        let known = texts.entry(self.text.clone()).or_insert_with(|| self.clone());
        if !known.added_names.contains(self.added_names.as_str()) {
            let added_names = format!("{} {}", known.added_names, self.added_names);
            *known = Arc::new(Self { text: self.text.clone(), added_names });
        }
    }

    /// Whether `other` has a word that neither this text nor PostgreSQL's contains.
    fn lacks_word_of(&self, other: &str) -> bool {
        let possible = format!("{} {} {ADDED_WORDS}", self.text.to_lowercase(), self.added_names);
        list_words(other).iter().any(|word| !possible.contains(word.as_str()))
    }

    /// Whether both this text and PostgreSQL's differ from `other`.
    pub(crate) fn differs_from(&self, other: &str) -> bool {
        let own = list_words(&self.text);
        let others = list_words(other);
        // PostgreSQL drops needless qualifiers and casts, and normalizes numbers and dates.
        let is_kept = |word: &String| {
            !is_respelled(word)
                && word.starts_with(char::is_alphabetic)
                && !self.added_names.contains(word.as_str())
                && !ADDED_WORDS.contains(word.as_str())
        };
        other.is_empty() || self.lacks_word_of(other) || own.difference(&others).any(is_kept)
    }

    /// Whether `pattern` matches both this text and PostgreSQL's, or neither.
    pub(crate) fn decides(&self, pattern: &TextPattern, ignores_case: bool) -> bool {
        if pattern.fragments.iter().any(|it| self.lacks_word_of(it)) {
            return true;
        }
        let fold = |it: &str| if ignores_case { it.to_lowercase() } else { it.to_owned() };
        let text = fold(&self.text);
        let fragments: Vec<_> = pattern.fragments.iter().map(|it| fold(it)).collect();
        !pattern.is_at_end
            && (!pattern.is_at_start || text.starts_with(fragments[0].as_str()))
            && fragments.iter().all(|it| is_preserved(it) && text.contains(it.as_str()))
    }
}
