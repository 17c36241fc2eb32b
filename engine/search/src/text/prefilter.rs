//! Skips the parts of a text that cannot match a search, because tokenizing and stemming every word
//! would dominate any query that checks documents.
//!
//! Stemming keeps a prefix of each word, so an ASCII word can match a search word only if it starts
//! with the same prefix. The prefilter scans the raw bytes for these prefixes, and analyzes only
//! the whitespace-separated tokens that contain one. That is safe because no word spans whitespace,
//! even if it is hyphenated. Tokens with non-ASCII characters are always analyzed.

use super::analysis::{TextAnalysis, Word, WordKind};
use super::language::TextLanguage;
use super::search::SearchNode;

/// The prefixes of all ASCII words that can affect whether a text matches a search.
#[derive(Debug)]
pub(super) struct WordPrefilter {
    /// Non-empty strings of lowercase ASCII letters and digits.
    prefixes: Vec<Vec<u8>>,
    /// A lookup table that is true for non-ASCII bytes, and for the first byte of each prefix in
    /// lowercase and uppercase.
    can_start_match: [bool; 256],
}

impl WordPrefilter {
    /// Returns `None` if a word of the search has no known prefix.
    pub(super) fn new(root: &SearchNode, language: TextLanguage) -> Option<Self> {
        let mut prefixes = Vec::new();
        add_prefixes(root, language, &mut prefixes);
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier.as_slice()));
        let mut can_start_match: [bool; 256] = std::array::from_fn(|byte| byte > 0x7f);
        for prefix in &prefixes {
            let first = *prefix.first()?;
            can_start_match[usize::from(first)] = true;
            can_start_match[usize::from(first.to_ascii_uppercase())] = true;
        }
        Some(Self { prefixes, can_start_match })
    }

    /// The words of `text` that may match. A placeholder stands for skipped words, so that a phrase
    /// does not match across them.
    pub(super) fn select_words(&self, analysis: &TextAnalysis, text: &str) -> Vec<Word> {
        let (bytes, mut words, mut done) = (text.as_bytes(), Vec::new(), 0);
        while let Some(at) = self.find_candidate(bytes, done) {
            let before = bytes[done..at].iter().rposition(u8::is_ascii_whitespace);
            let after = bytes[at..].iter().position(u8::is_ascii_whitespace);
            let start = before.map_or(done, |space| done + space + 1);
            let end = after.map_or(bytes.len(), |length| at + length);
            if bytes[done..start].iter().any(u8::is_ascii_alphanumeric) {
                words.push(build_placeholder());
            }
            analysis.each_word(&text[start..end], &mut |word| words.push(word));
            done = end;
        }
        words
    }

    /// Finds the next byte, at or after `from`, that is non-ASCII or starts a word with a known
    /// prefix.
    fn find_candidate(&self, bytes: &[u8], mut from: usize) -> Option<usize> {
        loop {
            let rest = &bytes[from..];
            let at =
                from + rest.iter().position(|byte| self.can_start_match[usize::from(*byte)])?;
            let starts_word = at == 0 || !bytes[at - 1].is_ascii_alphanumeric();
            if !bytes[at].is_ascii()
                || (starts_word && self.prefixes.iter().any(|it| has_prefix(&bytes[at..], it)))
            {
                return Some(at);
            }
            from = at + 1;
        }
    }
}

/// Whether `bytes` start with `prefix`, ignoring case and separators, so that `Wi-Fi` starts with
/// `wifi`. At most one separator follows each letter, which bounds the bytes to examine.
fn has_prefix(bytes: &[u8], prefix: &[u8]) -> bool {
    let mut letters = bytes.iter().take(2 * prefix.len()).filter(|it| it.is_ascii_alphanumeric());
    prefix.iter().all(|wanted| letters.next().is_some_and(|it| it.eq_ignore_ascii_case(wanted)))
}

/// A word that matches nothing.
fn build_placeholder() -> Word {
    let (form, stem) = (String::new(), String::new());
    Word { kind: WordKind::Run, form, stem, plain_stem: None, joined: Vec::new() }
}

/// Adds the prefixes of all words in `node`, including the excluded ones.
fn add_prefixes(node: &SearchNode, language: TextLanguage, prefixes: &mut Vec<Vec<u8>>) {
    match node {
        SearchNode::Word(word) | SearchNode::Beginning(word) => {
            add_word_prefixes(word, language, prefixes);
        }
        SearchNode::Phrase(words) | SearchNode::BegunPhrase(words) => {
            words.iter().for_each(|word| add_word_prefixes(word, language, prefixes));
        }
        SearchNode::All(nodes) | SearchNode::Any(nodes) => {
            nodes.iter().for_each(|node| add_prefixes(node, language, prefixes));
        }
        SearchNode::Not(node) => add_prefixes(node, language, prefixes),
    }
}

fn add_word_prefixes(word: &Word, language: TextLanguage, prefixes: &mut Vec<Vec<u8>>) {
    let mut add = |prefix: &str| {
        let letters = prefix.bytes().take_while(u8::is_ascii_alphanumeric);
        prefixes.push(letters.map(|letter| letter.to_ascii_lowercase()).collect());
    };
    for (word, _) in word.spellings() {
        // A word that can match inside compounds gets the empty prefix, which disables the filter.
        let matches_inside = language.has_compounds() && word.kind != WordKind::Stop;
        add(if matches_inside { "" } else { word.form.as_str() });
        for stem in word.stems() {
            add(find_stem_prefix(language, stem));
        }
    }
}

/// Returns the part of `stem` with which every ASCII word that has this stem must start.
pub(super) fn find_stem_prefix(language: TextLanguage, stem: &str) -> &str {
    let length = match language {
        TextLanguage::Simple => stem.len(),
        // After removing a suffix, the stemmer appends at most two of these letters: `dying`
        // becomes `die`, and `skies` becomes `sky`.
        TextLanguage::English => {
            let kept = stem.trim_end_matches(['e', 'i', 'l', 'y']).len();
            kept.max(stem.len().saturating_sub(2)).max(1)
        }
        // These stemmers never change the first letter.
        TextLanguage::Danish
        | TextLanguage::Dutch
        | TextLanguage::French
        | TextLanguage::German
        | TextLanguage::Italian
        | TextLanguage::Norwegian
        | TextLanguage::Portuguese
        | TextLanguage::Spanish
        | TextLanguage::Swedish => 1,
        _ => 0,
    };
    stem.get(..length).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::text::{SearchSyntax, TextSearch};

    #[test]
    fn words_start_with_the_prefix_of_their_stem() {
        let suffixes = "y ys ying yed ies ied ly bly bility ibility ency ancy ably ated ating \
            izing izer ization ational ator ivity ivities ality ically ogy eed ing ed s ness ful \
            en heden ungen erne ede aux eaux ement ite ee iere ao cao coes encia cion logia ita \
            amente";
        for language in TextLanguage::ALL {
            let analysis = TextAnalysis::of(language);
            for start in ["", "a", "b", "d", "l", "y", "ge", "sk", "hop", "gener", "possi"] {
                let words: Vec<String> =
                    suffixes.split(' ').map(|suffix| format!("{start}{suffix}")).collect();
                for word in analysis.words(&words.join(" ")) {
                    for stem in word.stems() {
                        let prefix = find_stem_prefix(language, stem);
                        assert!(word.form.starts_with(prefix), "{language:?}: {word:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn only_tokens_that_may_match_are_analyzed() {
        let analysis = Arc::new(TextAnalysis::of(TextLanguage::English));
        let text = "Rafts are built once, and (ONLY) - from über-light K-X450 logs";
        for (wanted, expected) in [
            ("only once", "|once||only"),
            ("raft", "rafts"),
            ("kx450 -logs", "|k|x450|logs"),
            ("paxos", ""),
        ] {
            let search = TextSearch::new(wanted, SearchSyntax::Web, analysis.clone()).unwrap();
            let prefilter = search.prefilter.as_ref().unwrap();
            let words = prefilter.select_words(&analysis, &text.replace('ü', "u"));
            let forms: Vec<&str> = words.iter().map(|word| word.form.as_str()).collect();
            assert_eq!(forms.join("|"), expected, "{wanted}");
            assert!(prefilter.select_words(&analysis, text).iter().any(|it| it.form == "uber"));
        }
    }
}
