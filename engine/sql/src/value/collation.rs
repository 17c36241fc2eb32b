//! The linguistic order of text: the CLDR root collation, which is also that of English.
//!
//! Nothing stored depends on this order, so the collation data can change between releases.

use std::cmp::Ordering;

use icu_collator::{Collator, CollatorBorrowed};

use crate::SqlValue;

/// The prefix of a string that is collated. This bounds the cost of one comparison.
pub(crate) const COLLATED_BYTES_MAX: usize = 128;

thread_local! {
    static ROOT_COLLATOR: CollatorBorrowed<'static> =
        Collator::try_new(Default::default(), Default::default())
            .expect("the root collation is compiled in");
}

fn take_prefix(text: &str) -> &str {
    &text[..text.floor_char_boundary(COLLATED_BYTES_MAX)]
}

/// Compares strings linguistically. As with PostgreSQL's deterministic collations, code points
/// break ties, so only identical strings are equal.
pub fn collate_text(a: &str, b: &str) -> Ordering {
    if a == b {
        return Ordering::Equal;
    }
    let collated = ROOT_COLLATOR.with(|collator| collator.compare(take_prefix(a), take_prefix(b)));
    collated.then_with(|| a.cmp(b))
}

impl SqlValue {
    /// The order of `ORDER BY` and `<`. It differs from [`Ord`] only in how unequal text sorts.
    #[inline]
    pub fn collate(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => collate_text(a, b),
            (Self::Citext(a), Self::Citext(b)) => {
                let fold = |text: &str| {
                    text.chars()
                        .flat_map(char::to_lowercase)
                        .take(COLLATED_BYTES_MAX)
                        .collect::<String>()
                };
                collate_text(&fold(a), &fold(b)).then_with(|| self.cmp(other))
            }
            (Self::Array(_), Self::Array(_))
                if self.is_multidimensional() || other.is_multidimensional() =>
            {
                self.collate_arrays(other)
            }
            (Self::Array(a), Self::Array(b)) | (Self::Row(_, a), Self::Row(_, b)) => {
                Self::collate_lists(a, b)
            }
            (Self::Structured(a), Self::Structured(b)) => Self::collate_lists(&a.parts, &b.parts),
            _ => self.cmp(other),
        }
    }

    /// Compares lists element by element with [`Self::collate`].
    pub(crate) fn collate_lists(a: &[Self], b: &[Self]) -> Ordering {
        let unequal = a.iter().zip(b).map(|(a, b)| a.collate(b)).find(|ordering| ordering.is_ne());
        unequal.unwrap_or(a.len().cmp(&b.len()))
    }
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
    fn only_identical_strings_are_equal() {
        assert!(collate_text("e\u{301}", "\u{e9}").is_lt());
        let long = "€".repeat(COLLATED_BYTES_MAX);
        assert!(collate_text(&format!("{long}a"), &format!("{long}b")).is_lt());
    }
}
