//! Terms are the keys of a text index. A search looks up the terms that its matches can have.
//!
//! Most terms are word stems. Two other kinds start with a marker character: suffixes, which find a
//! word inside a compound (`schiff` in `Dampfschiff`), and unstemmed words for prefix searches.

use std::fmt;

/// The minimum length of a word that may be a compound.
pub(crate) const COMPOUND_LETTERS_MIN: usize = 7;
/// The minimum length of what precedes or follows a word inside a compound.
pub(crate) const PART_LETTERS_MIN: usize = 3;
/// The minimum length of a word that is searched for inside compounds.
pub(crate) const INNER_LETTERS_MIN: usize = 4;
/// Marks a term that is a suffix of a possible compound. No word contains this character.
const COMPOUND_MARKER: char = '~';
/// Marks a word that does not begin with its stem.
const WHOLE_FORM_MARKER: char = '^';

/// Builds the term for a suffix of a possible compound word.
pub(crate) fn compound_part(end: &str) -> String {
    format!("{COMPOUND_MARKER}{end}")
}

/// Builds the term for a word that does not begin with its stem, such as `happy` (stem `happi`).
pub(crate) fn whole_form(form: &str) -> String {
    format!("{WHOLE_FORM_MARKER}{form}")
}

/// A set of index terms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TermRange {
    /// Exactly this term.
    Exact(String),
    /// All terms with this prefix.
    Beginning(String),
}

impl TermRange {
    /// Whether `term` is in it.
    pub fn contains(&self, term: &str) -> bool {
        match self {
            TermRange::Exact(exact) => exact == term,
            TermRange::Beginning(start) => term.starts_with(start.as_str()),
        }
    }
}

impl fmt::Display for TermGroup {
    /// Lists the terms without their markers, separated by `or`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terms = self.ranges.iter().map(|range| match range {
            TermRange::Exact(term) | TermRange::Beginning(term) => {
                term.trim_start_matches([COMPOUND_MARKER, WHOLE_FORM_MARKER])
            }
        });
        let mut terms: Vec<&str> = terms.collect();
        terms.dedup();
        f.write_str(&terms.join(" or "))
    }
}

/// A group of terms, at least one of which every matching text has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TermGroup {
    /// The terms, sorted and deduplicated.
    pub ranges: Vec<TermRange>,
    /// Whether every text with one of these terms matches the whole search, without a recheck.
    pub is_exact: bool,
}

impl TermGroup {
    /// A group of `ranges`.
    pub(crate) fn new(mut ranges: Vec<TermRange>) -> Self {
        ranges.sort();
        ranges.dedup();
        Self { ranges, is_exact: false }
    }

    /// The union of two groups.
    pub(crate) fn or(mut self, other: Self) -> Self {
        self.ranges.extend(other.ranges);
        Self::new(self.ranges)
    }
}
