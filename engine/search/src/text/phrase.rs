//! Phrase matching. Both the query and the text may spell several words as one, as in `wifi router`
//! and `Wi-Fi router`, so a phrase matches if any spelling of it equals any spelling of the text.

use super::analysis::{JOINED_WORDS_MAX, TextAnalysis, Word, WordKind};
use super::matching::{matches_prefix, matches_word};
use super::search::may_end_in_stop_word;

/// Whether `words` contain `phrase`. With `is_prefix`, its last word may be incomplete.
pub(super) fn contains_phrase(
    words: &[Word],
    phrase: &[Word],
    is_prefix: bool,
    analysis: &TextAnalysis,
) -> bool {
    let Some((last, before)) = phrase.split_last() else { return false };
    // Decide whether the final prefix may match a stop word, as `th` in `"over th` could match
    // `the`. Stop words are not indexed, so this is allowed only if the index lookup does not
    // depend on that prefix.
    let accepts_stop_word = may_end_in_stop_word(last, before);
    let is_match = |query_word: &Word, word: &Word, is_last: bool| {
        if !(is_prefix && is_last) {
            return matches_word(query_word, word, analysis);
        }
        let may_be_stop_word = accepts_stop_word && query_word.kind != WordKind::Joined;
        (may_be_stop_word || word.kind != WordKind::Stop)
            && matches_prefix(query_word, word, analysis)
    };
    // `ends[n]` holds the text positions that follow a match of the phrase's first `n` words.
    // Visiting each pair of positions once avoids the exponential cost of backtracking.
    let mut ends: Vec<Vec<usize>> = vec![Vec::new(); phrase.len()];
    ends[0].extend(0..words.len());
    for (at, next) in phrase.iter().enumerate() {
        let mut starts = std::mem::take(&mut ends[at]);
        starts.sort_unstable();
        starts.dedup();
        for start in starts {
            let Some(first) = words.get(start) else { continue };
            // Each spelling comes with the number of words that it covers: 2 for `wifi`.
            for (query_word, query_parts) in next.spellings() {
                let is_last = at + query_parts >= phrase.len();
                for (word, parts) in first.spellings() {
                    if !is_match(query_word, word, is_last) {
                        continue;
                    }
                    if is_last {
                        return true;
                    }
                    ends[at + query_parts].push(start + parts);
                }
            }
        }
    }
    false
}

/// The joined spellings (`wifi` for `Wi-Fi`) that include the word at `position`. Each comes with
/// the position of the first word after it.
pub(super) fn find_joined_spellings(words: &[Word], position: usize) -> Vec<(&Word, usize)> {
    let mut found = Vec::new();
    let first = position.saturating_sub(JOINED_WORDS_MAX);
    for (start, word) in (first..).zip(&words[first..=position]) {
        let all = word.joined.iter().map(|joined| (&joined.word, start + joined.parts));
        found.extend(all.filter(|(_, end)| position < *end));
    }
    found
}
