//! Words that are one edit apart, for fuzzy search.

use super::analysis::WordKind;
use super::phrase::find_joined_spellings;
use super::search::{SearchSyntax, TextSearch};

/// The minimum length of a word that is corrected. Shorter ones are close to too many others.
const LETTERS_MIN: usize = 4;
/// The maximum length of a word that is corrected.
const LETTERS_MAX: usize = 24;
/// The alphabets within which letters are inserted and substituted.
const ALPHABETS: [(char, char); 6] =
    [('a', 'z'), ('α', 'ω'), ('а', 'я'), ('א', 'ת'), ('ء', 'ي'), ('அ', 'ஹ')];

/// A word of a query that may contain a typo.
#[derive(Clone, Copy, Debug)]
pub struct TypedWord<'w> {
    /// The word in lower case and without accents.
    pub form: &'w str,
    /// Whether the query treats it as a prefix.
    pub is_prefix: bool,
    /// The joined spellings that include it, such as `ab1234` for the `1234` of `AB-1234`.
    pub joined_forms: &'w [&'w str],
}

impl TextSearch {
    /// Calls `replace` for each correctable word, and builds a new search with its corrections.
    /// Returns `None` if nothing was replaced. Only the `web` and `plain` syntaxes are corrected.
    pub fn with_words(
        &self,
        replace: &mut dyn FnMut(TypedWord<'_>) -> Option<String>,
    ) -> Option<Self> {
        if !matches!(self.syntax(), SearchSyntax::Web | SearchSyntax::Plain) {
            return None;
        }
        let text = &self.analysis().normalize_operators(self.text());
        let (mut ranges, mut words) = (Vec::new(), Vec::new());
        self.analysis().each_word_at(text, &mut |at, slice, word| {
            ranges.push(at..at + slice.len());
            words.push(word);
        });
        let has_open_quote = !text.matches('"').count().is_multiple_of(2);
        let (mut replaced, mut end) = (String::new(), 0);
        for (position, (range, word)) in ranges.iter().zip(&words).enumerate() {
            let letters = word.form.chars().count();
            let is_correctable =
                word.kind == WordKind::Single && (LETTERS_MIN..=LETTERS_MAX).contains(&letters);
            // Skip words inside a replaced range: PostgreSQL's tokenizer emits a hyphenated word
            // and then its parts.
            if !is_correctable || range.start < end {
                continue;
            }
            let is_last = position + 1 == words.len();
            let is_prefix = self.syntax() == SearchSyntax::Web
                && (text[range.end..].starts_with('*') || (has_open_quote && is_last));
            let joined = find_joined_spellings(&words, position);
            let joined: Vec<&str> = joined.iter().map(|(word, _)| word.form.as_str()).collect();
            let typed = TypedWord { form: &word.form, is_prefix, joined_forms: &joined };
            if let Some(other) = replace(typed) {
                replaced.push_str(&text[end..range.start]);
                replaced.push_str(&other);
                end = range.end;
            }
        }
        if end == 0 {
            return None;
        }
        replaced.push_str(&text[end..]);
        Self::new(&replaced, self.syntax(), self.analysis().clone()).ok()
    }
}

/// The words that differ from `word` by one insertion, deletion, substitution or swap of adjacent
/// letters.
pub fn list_single_edits(word: &str) -> Vec<String> {
    let letters: Vec<char> = word.chars().collect();
    let alphabet = ALPHABETS
        .iter()
        .find(|(first, last)| letters.iter().any(|letter| (first..=last).contains(&letter)));
    let alphabet = alphabet.map_or('a'..='z', |(first, last)| *first..=*last);
    let mut words = Vec::new();
    let mut add = |before: &[char], between: &[char], after: &[char]| {
        words.push(before.iter().chain(between).chain(after).collect::<String>());
    };
    for at in 0..=letters.len() {
        let (before, after) = letters.split_at(at);
        if let [first, rest @ ..] = after {
            add(before, &[], rest);
            if let [second, rest @ ..] = rest {
                add(before, &[*second, *first], rest);
            }
            alphabet.clone().for_each(|letter| add(before, &[letter], rest));
        }
        alphabet.clone().for_each(|letter| add(before, &[letter], after));
    }
    words.sort_unstable();
    words.dedup();
    words.retain(|other| other != word);
    words
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::text::{TextAnalysis, TextLanguage};

    #[test]
    fn near_words_differ_by_one_letter() {
        let near = list_single_edits("raft");
        for word in ["rft", "arft", "craft", "rafts", "rift"] {
            assert!(near.contains(&word.to_owned()), "{word}");
        }
        assert!(!near.iter().any(|word| word == "raft" || word == "rifts"));
        assert!(list_single_edits("книга").contains(&"книги".to_owned()));
    }

    #[test]
    fn words_are_replaced_where_they_stand() {
        let analysis = Arc::new(TextAnalysis::of(TextLanguage::English));
        let replaced = |text: &str, syntax| {
            let search = TextSearch::new(text, syntax, analysis.clone()).unwrap();
            let other = |word: &str| word.strip_prefix("x").map(str::to_owned);
            search.with_words(&mut |word| other(word.form)).map(|search| search.text().to_owned())
        };
        let web = SearchSyntax::Web;
        assert_eq!(replaced("a xraft -xpaxos", web).as_deref(), Some("a raft -paxos"));
        assert_eq!(replaced("raft xlog*", web).as_deref(), Some("raft log*"));
        assert_eq!(replaced("xraft", SearchSyntax::Phrase), None);
    }
}
