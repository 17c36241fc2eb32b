//! The linguistic order of text: the CLDR root collation, which is also that of English.
//!
//! Indexes with `$collate1` store sort keys, which ICU does not keep stable. The crate is therefore
//! pinned. An update that changes a key needs a new index function, and a rebuild of those indexes.

pub(crate) mod icu;
pub(crate) mod sort_key;

use std::borrow::Cow;
use std::cmp::Ordering;

use icu_collator::{Collator, CollatorBorrowed};
use unicode_normalization::char::is_combining_mark;

use aerodb_search::unicode17;

use crate::value::{DeclaredType, SqlType, SqlValue, TextOrder};

/// The leading bytes of a string that an index from before feature level 10 collates.
const PREFIX_KEY_BYTES: usize = 128;
/// The size of the blocks that [`split_mark_runs`] tests. Stored sort keys depend on it.
const MARK_BLOCK_BYTES: usize = 256;
/// A string of this size, which is that of an index entry, is never split.
const UNSPLIT_BYTES_MAX: usize = 1_024;
/// The combining grapheme joiner, which ends a run of marks and has no weight.
const MARK_SEPARATOR: char = '\u{34f}';
/// The bytes of each string in which [`estimate_collated_bytes`] first looks for different letters.
const FIRST_WINDOW_BYTES: usize = 128;
/// The factor by which that window grows.
const WINDOW_GROWTH: usize = 4;
/// The character with the highest primary weight.
const LAST_CHARACTER: char = '\u{ffff}';

/// How the strings and keys inside JSON values are ordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JsonOrder {
    /// Like `text`, as in `jsonb`.
    #[default]
    Linguistic,
    /// By code point. Schemaless fields sort as the native API does, and their IDs as they are
    /// stored.
    CodePoint,
}

impl JsonOrder {
    /// The order for values of this type.
    pub(crate) fn of(value_type: &SqlType) -> Self {
        if value_type.holds(&SqlType::Dynamic) { Self::CodePoint } else { Self::Linguistic }
    }
}

impl DeclaredType {
    /// Whether its strings have the collation `C` instead of the linguistic order.
    pub fn has_byte_order(&self) -> bool {
        self.effective_collation().to_implicit() == TextOrder::Bytes
    }

    /// The ICU collation of its strings, unless they have the linguistic order or that of `C`.
    pub fn icu_collation(&self) -> Option<icu::IcuCollation> {
        self.collation.as_icu()
    }
}

thread_local! {
    static ROOT_COLLATOR: CollatorBorrowed<'static> =
        Collator::try_new(Default::default(), Default::default())
            .expect("the root collation is compiled in");
}

fn is_mark(character: char) -> bool {
    // ICU also treats the half-width voicing marks of katakana as combining.
    is_combining_mark(character) || matches!(character, '\u{ff9e}' | '\u{ff9f}')
}

/// Inserts [`MARK_SEPARATOR`] after each block that has only combining marks, much like Unicode's
/// Stream-Safe Text Format. No language has such a run, and ICU reads one in quadratic time.
/// The first tested block ends at [`UNSPLIT_BYTES_MAX`].
fn split_mark_runs(text: &str) -> Cow<'_, str> {
    if text.len() <= UNSPLIT_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    let mut split = String::new();
    let mut copied = 0;
    let mut start = text.floor_char_boundary(UNSPLIT_BYTES_MAX - MARK_BLOCK_BYTES);
    while start + MARK_BLOCK_BYTES < text.len() {
        let end = text.floor_char_boundary(start + MARK_BLOCK_BYTES);
        if text[start..end].chars().all(is_mark) {
            split.push_str(&text[copied..end]);
            split.push(MARK_SEPARATOR);
            copied = end;
        }
        start = end;
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(split + &text[copied..]) }
}

/// The order of strings that first differ in ASCII letters or digits, and not only in their case.
/// No neighboring character changes the primary weight of those in the root collation.
fn compare_first_difference(a: &str, b: &str) -> Option<Ordering> {
    let (a, b) = a.bytes().zip(b.bytes()).take(FIRST_WINDOW_BYTES).find(|(a, b)| a != b)?;
    let ordering = a.to_ascii_lowercase().cmp(&b.to_ascii_lowercase());
    (a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric() && ordering.is_ne()).then_some(ordering)
}

/// Compares strings linguistically. As with PostgreSQL's deterministic collations, code points
/// break ties, so only identical strings are equal.
pub fn collate_text(a: &str, b: &str) -> Ordering {
    if a == b {
        return Ordering::Equal;
    }
    if let Some(ordering) = compare_first_difference(a, b) {
        return ordering;
    }
    let collated =
        ROOT_COLLATOR.with(|collator| collator.compare(&split_mark_runs(a), &split_mark_runs(b)));
    collated.then_with(|| a.cmp(b))
}

/// Whether `a` sorts before `b` whatever is appended to them.
fn has_lower_letter(a: &str, b: &str) -> bool {
    !b.contains(LAST_CHARACTER) && collate_text(&format!("{a}{LAST_CHARACTER}"), b).is_lt()
}

/// Estimates how many bytes [`collate_text`] collates beyond a short window. It skips a common
/// prefix and stops at the first different letter, but reads past accents and differences in case.
pub(crate) fn estimate_collated_bytes(a: &str, b: &str) -> usize {
    let blocks =
        a.as_bytes().chunks(FIRST_WINDOW_BYTES).zip(b.as_bytes().chunks(FIRST_WINDOW_BYTES));
    let skipped: usize = blocks.take_while(|(a, b)| a == b).map(|(block, _)| block.len()).sum();
    let bytes = a.as_bytes()[skipped..].iter().zip(&b.as_bytes()[skipped..]);
    let start = a.floor_char_boundary(skipped + bytes.take_while(|(a, b)| a == b).count());
    let a = &a[start..];
    let b = &b[start..];
    if let ([a, ..], [b, ..]) = (a.as_bytes(), b.as_bytes())
        && a.is_ascii_graphic()
        && b.is_ascii_graphic()
        && !a.eq_ignore_ascii_case(b)
    {
        return 0;
    }

    let shorter_bytes = a.len().min(b.len());
    let mut window_bytes = FIRST_WINDOW_BYTES;
    let mut collated_bytes = 0;
    while window_bytes < shorter_bytes {
        let a = &a[..a.floor_char_boundary(window_bytes)];
        let b = &b[..b.floor_char_boundary(window_bytes)];
        if has_lower_letter(a, b) || has_lower_letter(b, a) {
            break;
        }
        window_bytes *= WINDOW_GROWTH;
        collated_bytes += 2 * window_bytes.min(shorter_bytes);
    }
    collated_bytes
}

/// Builds a key whose byte order matches the order of [`collate_text`].
pub fn build_sort_key(text: &str) -> Vec<u8> {
    join_sort_key(&split_mark_runs(text), text)
}

/// Builds the key of an index from before feature level 10, which collates only a prefix.
pub fn build_prefix_sort_key(text: &str) -> Vec<u8> {
    join_sort_key(&text[..text.floor_char_boundary(PREFIX_KEY_BYTES)], text)
}

fn join_sort_key(collated: &str, text: &str) -> Vec<u8> {
    let mut key: Vec<u8> = Vec::new();
    let Ok(()) = ROOT_COLLATOR.with(|collator| collator.write_sort_key_to(collated, &mut key));
    // Append the string as a tiebreaker. Zero is a safe separator, because ICU's keys never contain
    // it.
    key.push(0);
    key.extend_from_slice(text.as_bytes());
    key
}

impl SqlValue {
    /// The order of `ORDER BY` and `<`. It differs from [`Ord`] only in how unequal text sorts.
    #[inline]
    pub fn collate(&self, other: &Self) -> Ordering {
        self.collate_with(other, JsonOrder::Linguistic)
    }

    /// Like [`Self::collate`], for values that can be schemaless fields.
    #[inline]
    pub(crate) fn collate_with(&self, other: &Self, json_order: JsonOrder) -> Ordering {
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => collate_text(a, b),
            (Self::Json(a), Self::Json(b)) if json_order == JsonOrder::Linguistic => {
                a.compare_documents(b, &collate_text)
            }
            (Self::Citext(a), Self::Citext(b)) => {
                let fold =
                    |text: &str| text.chars().flat_map(unicode17::lowercase).collect::<String>();
                collate_text(&fold(a), &fold(b)).then_with(|| self.cmp(other))
            }
            (Self::Array(_), Self::Array(_))
                if self.is_multidimensional()
                    || other.is_multidimensional()
                    || self.lower_bound() != other.lower_bound() =>
            {
                self.compare_arrays(other, &|a, b| a.collate_with(b, json_order))
            }
            // The binder cannot see the names in a `record`, but each value has its row type.
            (Self::Row(a, _), Self::Row(b, _)) if a.shares_byte_order(b) => {
                TextOrder::Fields.compare(self, other, json_order)
            }
            (Self::Array(a), Self::Array(b)) | (Self::Row(_, a), Self::Row(_, b)) => {
                Self::collate_lists(a, b, json_order)
            }
            (Self::Structured(a), Self::Structured(b)) => {
                Self::collate_lists(&a.parts, &b.parts, json_order)
            }
            _ => self.cmp(other),
        }
    }

    /// Compares lists element by element with [`Self::collate`].
    pub(crate) fn collate_lists(a: &[Self], b: &[Self], json_order: JsonOrder) -> Ordering {
        let unequal = a
            .iter()
            .zip(b)
            .map(|(a, b)| a.collate_with(b, json_order))
            .find(|ordering| ordering.is_ne());
        unequal.unwrap_or(a.len().cmp(&b.len()))
    }
}

/// The direction of one sort key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SortDirection {
    /// Whether larger values come first.
    pub is_descending: bool,
    /// Whether nulls come first.
    pub nulls_first: bool,
    /// How strings in JSON values sort. The binder chooses it from the key's type.
    pub json_order: JsonOrder,
    /// How a key that is a string, or an array of strings, sorts.
    pub text_order: TextOrder,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_count_before_accents_and_case() {
        let sorted = ["", "_x", "10", "9", "a", "A", "ab", "B", "e", "é", "ez", "f", "Z"];
        for (at, a) in sorted.iter().enumerate() {
            for (other, b) in sorted.iter().enumerate() {
                assert_eq!(collate_text(a, b), at.cmp(&other), "{a} and {b}");
            }
        }
    }

    #[test]
    fn sort_keys_have_the_order_of_their_strings() {
        let long = "x".repeat(PREFIX_KEY_BYTES - 1);
        let parts =
            "|a|A|é|e|\u{301}|ß|ss| |-|9|l·|И|\u{306}|Σ|中|한|ᄒ|か|カ|เ|ก|😀|\u{1}|\u{fdfa}";
        let parts: Vec<&str> = parts.split('|').chain([long.as_str()]).collect();
        let mut texts = vec![String::new()];
        for _ in 0..3 {
            let extend =
                |text: &String| parts.iter().map(|it| format!("{text}{it}")).collect::<Vec<_>>();
            texts = texts.iter().flat_map(extend).collect();
        }
        texts.sort_by_cached_key(|text| build_sort_key(text));
        for pair in texts.windows(2) {
            assert!(collate_text(&pair[0], &pair[1]).is_le(), "{pair:?}");
        }
    }

    #[test]
    fn first_ascii_difference_agrees_with_sort_keys() {
        for prefix in ["", "1", "l", "é", "เ"] {
            let surround =
                |it: char| ["", "9", "·", "\u{30a}"].map(|end| format!("{prefix}{it}{end}"));
            let mut texts: Vec<String> = (' '..='~').flat_map(surround).collect();
            texts.sort_by_cached_key(|text| build_sort_key(text));
            for (at, a) in texts.iter().enumerate() {
                for b in &texts[at..] {
                    assert_ne!(compare_first_difference(a, b), Some(Ordering::Greater), "{a}, {b}");
                }
            }
        }
    }

    #[test]
    fn stored_sort_keys_never_change() {
        let text = "aZ é9-ßЯ中😀";
        let key = build_sort_key(text);
        let key = key.strip_suffix(text.as_bytes()).unwrap();
        assert_eq!(
            hex::encode(key),
            "2b5d043324050e4f4f62f4fffa025c0d4c5c01428844700801c5dcc1e0d3e00600"
        );
    }

    #[test]
    fn only_prefix_keys_ignore_the_end_of_a_long_string() {
        let [first, second] = ["a", "B"].map(|end| "x".repeat(PREFIX_KEY_BYTES) + end);
        assert!(collate_text(&first, &second).is_lt());
        assert!(build_sort_key(&first) < build_sort_key(&second));
        assert!(build_prefix_sort_key(&first) > build_prefix_sort_key(&second));
        assert_eq!(build_prefix_sort_key(&first[1..]), build_sort_key(&first[1..]));
    }

    #[test]
    fn a_string_is_collated_beyond_a_run_of_marks() {
        for (mark, count) in
            [("\u{1}", 1_000), ("\u{1}", 5_000), ("\u{301}", 500), ("\u{301}", 5_000)]
        {
            let run = mark.repeat(count);
            let [first, second] = ["a", "B"].map(|end| format!("{run}{end}"));
            assert!(collate_text(&first, &second).is_lt());
            assert!(build_sort_key(&first) < build_sort_key(&second));
        }
    }

    #[test]
    fn splitting_a_run_of_marks_keeps_its_sort_key() {
        let accented = "e\u{301}".repeat(1_000);
        assert_eq!(split_mark_runs(&accented), accented);
        let run = format!("e{}z", "\u{301}".repeat(2_000));
        assert!(
            split_mark_runs(&run).split(MARK_SEPARATOR).all(|it| it.len() <= UNSPLIT_BYTES_MAX)
        );
        assert_eq!(build_sort_key(&run), join_sort_key(&run, &run));
    }

    #[test]
    fn long_strings_are_costly_only_while_their_letters_are_equal() {
        let long = "é x".repeat(2_000);
        let estimate = |a: &str, b: &str| {
            estimate_collated_bytes(&format!("{long}{a}{long}"), &format!("{long}{b}{long}"))
        };
        for (a, b) in [("a", "a"), ("a", "b"), ("Ab", "ac"), ("я", "ю")] {
            assert_eq!(estimate(a, b), 0, "{a} and {b}");
        }
        for (a, b) in [("a", "A"), ("e", "é"), ("ß", "ss")] {
            assert!(estimate(a, b) >= 2 * long.len(), "{a} and {b}");
        }
    }

    #[test]
    fn only_identical_strings_are_equal() {
        assert!(collate_text("e\u{301}", "\u{e9}").is_lt());
        let long = "€".repeat(PREFIX_KEY_BYTES);
        assert!(collate_text(&format!("{long}a"), &format!("{long}b")).is_lt());
    }
}
