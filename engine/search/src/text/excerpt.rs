//! Excerpts: the part of a text that shows why it matches a search.

use super::analysis::{Word, WordKind};
use super::matching::{matches_prefix, matches_word};
use super::search::{SearchNode, TextSearch};

/// The approximate length of an excerpt in characters.
const EXCERPT_LETTERS: usize = 240;
/// The approximate number of characters before the first highlighted word.
const LETTERS_BEFORE: usize = 40;
/// Marks where the text was truncated.
const ELLIPSIS: char = '…';

/// A byte range of a text.
type TextSpan = (usize, usize);

impl TextSearch {
    /// The part of `text` with the most matches, as HTML. Matching words are wrapped in `<mark>`,
    /// and HTML special characters are escaped. Returns `None` if no word matches.
    pub fn excerpt(&self, text: &str) -> Option<String> {
        let marks = self.find_marks(text);
        let first = find_densest_mark(text, &marks)?;
        let begin = find_excerpt_start(text, marks[first].0);
        let end = find_excerpt_end(text, begin);
        let mut html = String::new();
        if begin > 0 {
            html.push(ELLIPSIS);
        }
        let mut at = begin;
        for (from, to) in marks[first..].iter().copied().take_while(|(from, _)| *from < end) {
            // Truncate a match that extends beyond the excerpt.
            let to = to.min(end);
            escape(&text[at..from], &mut html);
            html.push_str("<mark>");
            escape(&text[from..to], &mut html);
            html.push_str("</mark>");
            at = to;
        }
        escape(&text[at..end], &mut html);
        if end < text.len() {
            html.push(ELLIPSIS);
        }
        Some(html)
    }

    /// The *marks*: the spans of the words in `text` that match the search, in order.
    fn find_marks(&self, text: &str) -> Vec<TextSpan> {
        let mut query = Vec::new();
        if let Some(root) = &self.root {
            root.add_marked(&mut query);
        }
        let mut marks = Vec::new();
        self.analysis().each_word_at(text, &mut |at, slice, word| {
            let found = query.iter().filter(|marked| marked.matches(&word, self));
            if word.kind == WordKind::Run {
                // In a script without spaces, such as Chinese, one token (a run) can be the whole
                // text, so highlight only the matching parts.
                let mut parts: Vec<TextSpan> =
                    found.flat_map(|marked| find_spans_in_run(slice, &marked.word.form)).collect();
                parts.sort_unstable();
                for (from, to) in parts {
                    let (from, to) = (at + from, at + to);
                    match marks.last_mut() {
                        Some((_, end)) if *end >= from => *end = to.max(*end),
                        _ => marks.push((from, to)),
                    }
                }
                return;
            }
            // Match the word itself, or else a hyphenated sequence that starts with it and is
            // spelled as one word in the query (`wifi` for `Wi-Fi`).
            let word_bytes = (found.count() > 0).then_some(slice.len());
            let joined = word
                .joined
                .iter()
                .filter(|joined| query.iter().any(|marked| marked.matches(&joined.word, self)));
            // A prefix such as `wi*` marks only the word that it matches, not all of `Wi-Fi`.
            let Some(bytes) = word_bytes.or(joined.map(|joined| joined.text_bytes).min()) else {
                return;
            };
            match marks.last_mut() {
                Some((_, end)) if *end > at => *end = (at + bytes).max(*end),
                _ => marks.push((at, at + bytes)),
            }
        });
        marks
    }
}

/// A search word to highlight.
struct MarkedWord<'s> {
    word: &'s Word,
    /// Whether the word matches as a prefix.
    is_prefix: bool,
}

impl MarkedWord<'_> {
    fn matches(&self, word: &Word, search: &TextSearch) -> bool {
        if self.is_prefix && matches!(word.kind, WordKind::Single | WordKind::Joined) {
            matches_prefix(self.word, word, search.analysis())
        } else {
            matches_word(self.word, word, search.analysis())
        }
    }
}

impl SearchNode {
    /// Collects the words to highlight, which excludes negated ones.
    fn add_marked<'s>(&'s self, words: &mut Vec<MarkedWord<'s>>) {
        match self {
            Self::Word(word) => words.push(MarkedWord { word, is_prefix: false }),
            Self::Beginning(word) => words.push(MarkedWord { word, is_prefix: true }),
            Self::Phrase(all) | Self::BegunPhrase(all) => {
                let is_prefix = matches!(self, Self::BegunPhrase(_));
                for (at, first) in all.iter().enumerate() {
                    words.extend(first.spellings().map(|(word, parts)| MarkedWord {
                        word,
                        is_prefix: is_prefix && at + parts == all.len(),
                    }));
                }
            }
            Self::All(nodes) | Self::Any(nodes) => {
                nodes.iter().for_each(|node| node.add_marked(words));
            }
            Self::Not(_) => {}
        }
    }
}

/// Finds the occurrences of `query` in `run`, a token of a script without spaces. Returns the whole
/// run if there is none, as when only their width-normalized forms match.
fn find_spans_in_run(run: &str, query: &str) -> Vec<TextSpan> {
    let parts: Vec<TextSpan> =
        run.match_indices(query).map(|(at, part)| (at, at + part.len())).collect();
    if parts.is_empty() { vec![(0, run.len())] } else { parts }
}

/// Returns the index of the mark at which an excerpt would contain the most marks.
fn find_densest_mark(text: &str, marks: &[TextSpan]) -> Option<usize> {
    let mut best: Option<(usize, usize)> = None;
    let mut end = 0;
    for (at, (from, _)) in marks.iter().enumerate() {
        let reach = skip_letters(text, *from, EXCERPT_LETTERS - LETTERS_BEFORE);
        while end < marks.len() && marks[end].1 <= reach {
            end += 1;
        }
        let count = end.saturating_sub(at);
        if best.is_none_or(|(_, most)| count > most) {
            best = Some((at, count));
        }
    }
    best.map(|(at, _)| at)
}

/// The byte offset `letters` characters after `from`.
fn skip_letters(text: &str, from: usize, letters: usize) -> usize {
    text[from..].char_indices().nth(letters).map_or(text.len(), |(at, _)| from + at)
}

/// The start of an excerpt whose first mark is at `mark`, at a word boundary if there are spaces.
fn find_excerpt_start(text: &str, mark: usize) -> usize {
    let letters = text[..mark].char_indices().rev();
    let Some((begin, _)) = letters.take(LETTERS_BEFORE).last() else { return mark };
    if begin == 0 || text[..begin].ends_with(char::is_whitespace) {
        return begin;
    }
    let space = text[begin..mark].char_indices().find(|(_, letter)| letter.is_whitespace());
    space.map_or(begin, |(at, space)| begin + at + space.len_utf8())
}

/// The end of an excerpt that starts at `begin`.
fn find_excerpt_end(text: &str, begin: usize) -> usize {
    let end = skip_letters(text, begin, EXCERPT_LETTERS);
    if end == text.len() || text[end..].starts_with(char::is_whitespace) {
        return end;
    }
    let half = begin + (end - begin) / 2;
    match text[begin..end].rfind(char::is_whitespace) {
        Some(space) if begin + space > half => begin + space,
        _ => end,
    }
}

/// Appends `text` with HTML escapes.
fn escape(text: &str, html: &mut String) {
    for letter in text.chars() {
        match letter {
            '&' => html.push_str("&amp;"),
            '<' => html.push_str("&lt;"),
            '>' => html.push_str("&gt;"),
            '"' => html.push_str("&quot;"),
            '\'' => html.push_str("&#39;"),
            letter => html.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::text::{SearchSyntax, TextAnalysis, TextLanguage};

    fn excerpt(language: TextLanguage, query: &str, text: &str) -> Option<String> {
        let analysis = Arc::new(TextAnalysis::of(language));
        TextSearch::new(query, SearchSyntax::Web, analysis).unwrap().excerpt(text)
    }

    #[test]
    fn found_words_are_marked() {
        use TextLanguage::{English, German, Simple};
        for (language, query, text, expected) in [
            (English, "raft -paxos", "A <Raft> log", "A &lt;<mark>Raft</mark>&gt; log"),
            (English, "elections", "One election", "One <mark>election</mark>"),
            (English, "clus*", "The cluster", "The <mark>cluster</mark>"),
            (English, "the log", "the log", "the <mark>log</mark>"),
            (German, "schiff", "Die Dampfschifffahrt", "Die <mark>Dampfschifffahrt</mark>"),
            (Simple, "都庁", "東京都庁へ行く", "東京<mark>都庁</mark>へ行く"),
            (English, "kx450", "Pump KX-450", "Pump <mark>KX-450</mark>"),
            (English, "kx450 450", "Pump KX-450", "Pump <mark>KX-450</mark>"),
            (English, "kx-450", "Pump KX450", "Pump <mark>KX450</mark>"),
            (English, "c++", "C and C++", "C and <mark>C++</mark>"),
            (Simple, "creme", "Crème brûlée", "<mark>Crème</mark> brûlée"),
        ] {
            assert_eq!(excerpt(language, query, text).as_deref(), Some(expected), "{query}");
        }
        assert_eq!(excerpt(English, "paxos", "A raft"), None);
        assert_eq!(excerpt(English, "-raft", "A raft"), None);
    }

    #[test]
    fn long_texts_show_where_most_is_found() {
        let text = format!(
            "raft {} about raft, a log and more logs {}",
            "word ".repeat(100),
            "end ".repeat(200)
        );
        let found = excerpt(TextLanguage::English, "raft log", &text).unwrap();
        assert!(found.starts_with('…') && found.ends_with('…'), "{found}");
        assert_eq!(found.matches("<mark>").count(), 3, "{found}");
        assert!(found.len() < 2 * EXCERPT_LETTERS, "{found}");
        let word = "a".repeat(2 * EXCERPT_LETTERS);
        let found = excerpt(TextLanguage::Simple, &word, &word);
        assert_eq!(found, Some(format!("<mark>{}</mark>…", "a".repeat(EXCERPT_LETTERS))));
    }

    proptest! {
        /// An excerpt is always a part of its text.
        #[test]
        fn excerpts_are_parts_of_texts(
            text in "([a-c]{1,3}|東京|é|<b>|&| |\u{301}){0,300}",
            query in "[a-c]{1,3}[*]?|東|京|e|\"a b\"",
        ) {
            if let Some(found) = excerpt(TextLanguage::Simple, &query, &text) {
                prop_assert!(found.contains("<mark>"), "{found}");
                let plain = found.replace("<mark>", "").replace("</mark>", "");
                let plain = plain.trim_matches(ELLIPSIS).replace("&lt;", "<").replace("&gt;", ">");
                prop_assert!(text.contains(&plain.replace("&amp;", "&")), "{found}");
            }
        }
    }
}
