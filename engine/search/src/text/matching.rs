//! Evaluates a parsed search against the strings of a document, without an index.

use super::analysis::{TextAnalysis, Word, WordKind};
use super::phrase::contains_phrase;
use super::search::{SearchNode, TextSearch};
use super::term::{COMPOUND_LETTERS_MIN, INNER_LETTERS_MIN, PART_LETTERS_MIN};

impl TextSearch {
    /// Whether `texts`, taken together, match the search. A phrase must occur within one string,
    /// except under PostgreSQL's rules, which concatenate the strings.
    pub fn matches<'t>(&self, texts: impl IntoIterator<Item = &'t str>) -> bool {
        if let Some(query) = &self.postgres_query {
            let value = texts.into_iter().collect::<Vec<_>>().join(" ");
            return query.matches(self.analysis(), &value);
        }
        let Some(root) = &self.root else { return false };
        let read_words = |text: &str| match &self.prefilter {
            Some(prefilter) => prefilter.select_words(self.analysis(), text),
            None => self.analysis().words(text),
        };
        let texts: Vec<Vec<Word>> = texts.into_iter().map(read_words).collect();
        root.matches(&texts, self.analysis())
    }
}

impl SearchNode {
    /// Whether this node matches the tokenized strings. `Beginning` is a prefix query, and
    /// `BegunPhrase` is a phrase whose last word is a prefix.
    fn matches(&self, texts: &[Vec<Word>], analysis: &TextAnalysis) -> bool {
        let any = |test: &dyn Fn(&Word) -> bool| {
            texts.iter().flatten().flat_map(Word::spellings).any(|(word, _)| test(word))
        };
        match self {
            Self::Word(query_word) => any(&|word| matches_word(query_word, word, analysis)),
            Self::Beginning(query_word) => any(&|word| {
                word.kind != WordKind::Stop && matches_prefix(query_word, word, analysis)
            }),
            Self::Phrase(phrase) => {
                texts.iter().any(|words| contains_phrase(words, phrase, false, analysis))
            }
            Self::BegunPhrase(phrase) => {
                texts.iter().any(|words| contains_phrase(words, phrase, true, analysis))
            }
            Self::All(nodes) => nodes.iter().all(|node| node.matches(texts, analysis)),
            Self::Any(nodes) => nodes.iter().any(|node| node.matches(texts, analysis)),
            Self::Not(node) => !node.matches(texts, analysis),
        }
    }
}

/// Whether the document's `word` matches `query_word`: they share a stem, or `word` contains it and
/// is a compound or a run (unsegmented text in a script such as Chinese). A joined word is several
/// words without the hyphens or apostrophes between them, such as `wifi` for `wi-fi`.
pub(super) fn matches_word(query_word: &Word, word: &Word, analysis: &TextAnalysis) -> bool {
    match (query_word.kind, word.kind) {
        (WordKind::Run, WordKind::Run) => word.form.contains(&query_word.form),
        // Runs match only runs. Stop words are not indexed, so only a stop word can match one.
        (WordKind::Run, _)
        | (_, WordKind::Run)
        | (WordKind::Single | WordKind::Joined, WordKind::Stop) => false,
        _ if query_word.stems().any(|stem| word.stems().any(|other| other == stem)) => true,
        (WordKind::Single | WordKind::Joined, WordKind::Single) if analysis.splits_compounds() => {
            query_word.stems().any(|stem| has_component(&word.stem, stem))
        }
        _ => false,
    }
}

/// Whether the document's `word` starts with `query_word`, or matches it as a whole.
pub(super) fn matches_prefix(query_word: &Word, word: &Word, analysis: &TextAnalysis) -> bool {
    (word.kind != WordKind::Run && word.form.starts_with(&query_word.form))
        || (query_word.kind != WordKind::Stop && matches_word(query_word, word, analysis))
}

/// Whether `part` can be a component of the compound `word`: the text on each side of it must be
/// empty or long enough to be a word.
fn has_component(word: &str, part: &str) -> bool {
    let letters = |text: &str| text.chars().count();
    if letters(part) < INNER_LETTERS_MIN || letters(word) < COMPOUND_LETTERS_MIN {
        return false;
    }
    let is_word = |rest: &str| rest.is_empty() || letters(rest) >= PART_LETTERS_MIN;
    word.match_indices(part)
        .any(|(at, _)| is_word(&word[..at]) && is_word(&word[at + part.len()..]))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::text::{SearchError, SearchSyntax, TextLanguage, TokenizerVersion};

    fn search(language: TextLanguage, syntax: SearchSyntax, text: &str) -> TextSearch {
        TextSearch::new(text, syntax, Arc::new(TextAnalysis::of(language))).unwrap()
    }

    #[test]
    fn matches_across_syntaxes_and_languages() {
        use SearchSyntax::{Expression, Phrase, Plain, Web};
        use TextLanguage::{Arabic, English, French, German, Simple, Spanish};
        let text = "The leaders of a Raft cluster agree on one log. Elections are rare.";
        for (syntax, query, expected) in [
            (Web, "raft leader", true),
            (Web, "the leader", true),
            (Web, "raft paxos", false),
            (Web, "paxos or election", true),
            (Web, "\"raft cluster\"", true),
            (Web, "\"cluster raft\"", false),
            (Web, "raft -election", false),
            (Web, "raft -paxos", true),
            (Web, "elect*", true),
            (Web, "clus*", true),
            (Web, "leaders*", true),
            (Web, "logs*", true),
            (Web, "logos*", false),
            (Web, "raft of*", true),
            (Web, "\"raft clus", true),
            (Web, "\"raft clusters", true),
            (Web, "\"raft clus\"", false),
            (Web, "\"cluster clus", false),
            (Web, "\"cluster agree o", true),
            (Web, "raft-clus*", true),
            (Web, "-", false),
            (Web, "", false),
            (Web, "\"agree on", true),
            (Web, "of", true),
            (Plain, "log, or: cluster!", true),
            (Phrase, "a raft cluster", true),
            (Phrase, "raft agree", false),
            (Expression, "raft & (paxos | log) & !dog", true),
            (Expression, "'one log' & elect:*", true),
            (Expression, "raft <-> cluster", true),
            (Expression, "raft <-> log", false),
        ] {
            assert_eq!(search(English, syntax, query).matches([text]), expected, "{query}");
        }
        for (language, text, query, expected) in [
            (German, "Die Donaudampfschifffahrt", "dampfschiff", true),
            (German, "Die Donaudampfschifffahrt", "Fahrt", true),
            (German, "Der Kalender", "Ende", false),
            (German, "Schönes Müsli", "muesli schoen", true),
            (German, "Rezepte mit Müsliriegeln", "rezepte fuer muesli", true),
            (German, "Die Mensa", "muesli", false),
            (German, "Neue Quellen", "neue quelle", true),
            (English, "A sailor sings", "sailor's", true),
            (English, "The sailor’s song", "sailor’s", true),
            (English, "The sailor's song", "\"sailor's song\"", true),
            (English, "Brian", "O'Brian", false),
            (French, "Une école", "l'école", true),
            (Simple, "東京都庁へ行く", "都庁", true),
            (Simple, "東京都庁へ行く", "京庁", false),
            (Simple, "中文全文检索", "检索", true),
            (Simple, "ภาษาไทย", "ไทย", true),
            (Simple, "학교에서", "학교", true),
            (Arabic, "قرأت الكتاب", "كتاب", true),
            (Simple, "Crème brûlée", "creme BRULEE", true),
            (English, "A protégé of Beyoncé", "beyonce protege", true),
            (Spanish, "Más información", "informacion", true),
            (Spanish, "mas informacion", "información", true),
            (Simple, "\u{1112}\u{1161}\u{11ab}\u{1100}\u{116e}\u{11a8}", "한국", true),
        ] {
            assert_eq!(search(language, Web, query).matches([text]), expected, "{query}");
        }
        // Query words can match in different strings, but a phrase must match within one.
        assert!(search(English, Web, "raft log").matches(["a raft", "its log"]));
        assert!(!search(English, Web, "\"raft log\"").matches(["a raft", "log"]));
    }

    #[test]
    fn queries_match_other_spellings() {
        use SearchSyntax::{Expression, Phrase, Plain, Web};
        for (syntax, text, query, expected) in [
            (Web, "C++ developer", "c++", true),
            (Web, "C++ developer", "C#", false),
            (Web, "Vitamin C", "C++", false),
            (Web, "Pump KX-450", "KX450", true),
            (Web, "Pump KX-450-B", "kx450", true),
            (Web, "Pump KX-450", "kx4*", true),
            (Web, "Pump KX450", "KX–450", true),
            (Web, "Pump KX450", "kx-4*", true),
            (Web, "Pump KX450", "KX-451", false),
            (Web, "Pump KX450", "pump -kx-450", false),
            (Plain, "Pump KX450", "KX-450 pump", true),
            (Phrase, "A Wi-Fi router", "wifi router", true),
            (Phrase, "A wifi router", "wi-fi router", true),
            (Phrase, "A Wi-Fi mesh router", "wifi router", false),
            (Expression, "A wifi router", "wi-fi <-> router", true),
            (Web, "O’Brien’s pub", "obrien", true),
            (Web, "DAngelo", "D´Angelo", true),
            (Web, "We'll see", "well", false),
            (Web, "raft log", "“raft log”", true),
            (Web, "log raft", "“raft log”", false),
            (Web, "raft log", "raft －log", false),
            (Web, "raft log", "ｒａ＊", true),
        ] {
            let found = search(TextLanguage::English, syntax, query).matches([text]);
            assert_eq!(found, expected, "{query} in {text}");
        }
        let forms = ["informação", "informações", "informacao", "informacoes"];
        for query in forms {
            let search = search(TextLanguage::Portuguese, Web, query);
            assert!(forms.iter().all(|text| search.matches([*text])), "{query}");
        }
    }

    #[test]
    fn prefilter_never_changes_a_result() {
        let texts = [
            "The skies were dying, only once.",
            "ONLY - once\tbeings (die)",
            "only the\nonce",
            "A K-X450 pump; c++17 and C#",
            "wi-fi router of O'Brien",
            "x.wifi über router",
            "Résumé:sky 東京都 𝐨𝐧𝐜𝐞",
            "Die Dampfschifffahrt informacoes",
            "",
        ];
        let searches = "only once|\"only once\"|\"only th|sky|die|being|the|kx450|kx-4*|c++|17|c#|\
            wifi|\"wifi router\"|\"wi-fi rout|obrien|resume|京都|schiff|informação|router -wifi|\
            -once|sky or pump|be*";
        for language in TextLanguage::ALL {
            for version in [TokenizerVersion::V1, TokenizerVersion::V2] {
                let stop_words = language.stop_words().map(str::to_owned);
                let analysis = Arc::new(TextAnalysis::new(version, language, stop_words));
                let all_words = texts.map(|text| vec![analysis.words(text)]);
                for query in searches.split('|') {
                    let search =
                        TextSearch::new(query, SearchSyntax::Web, analysis.clone()).unwrap();
                    for (text, words) in texts.iter().zip(&all_words) {
                        let root = search.root.as_ref();
                        let expected = root.is_some_and(|root| root.matches(words, &analysis));
                        let found = search.matches([*text]);
                        assert_eq!(found, expected, "{language:?}: {query} in {text}");
                    }
                }
            }
        }
    }

    /// Backtracking over the joined spellings of this phrase would not terminate.
    #[test]
    fn phrases_with_many_spellings_take_polynomial_time() {
        let query = format!("{}y", "x-".repeat(60));
        let search = search(TextLanguage::Simple, SearchSyntax::Web, &query);
        assert!(!search.matches(["x-".repeat(200).as_str()]));
        assert!(search.matches([query.as_str()]));
    }

    #[test]
    fn syntax_errors_report_their_position() {
        let analysis = Arc::new(TextAnalysis::of(TextLanguage::English));
        let error = |text: &str, syntax| {
            TextSearch::new(text, syntax, analysis.clone()).unwrap_err().to_string()
        };
        for (text, part) in [
            ("a b", "character 3"),
            ("a & ", "expected a word"),
            ("(a", "`)`"),
            ("'a", "`'`"),
            ("a <2> b", "<->"),
        ] {
            let error = error(text, SearchSyntax::Expression);
            assert!(error.contains(part), "{text}: {error}");
        }
        for many in [65, 10_000].map(|count| "word ".repeat(count)) {
            assert_eq!(error(&many, SearchSyntax::Web), SearchError::TooManyWords.to_string());
        }
    }

    #[test]
    fn long_runs_of_letters_look_up_few_terms() {
        let text: String = ('一'..='龥').take(2_000).collect();
        let other = format!("{}一", &text[3..]);
        for (query, groups_max) in [(text.clone(), 32), (format!("{text} ").repeat(2), 64)] {
            let search = search(TextLanguage::Simple, SearchSyntax::Web, &query);
            assert!((1..=groups_max).contains(&search.groups().len()));
            assert!(search.matches([text.as_str()]) && !search.matches([other.as_str()]));
        }
    }

    proptest! {
        /// Every matching document has an index term in each of the query's term groups.
        #[test]
        fn index_lookup_has_no_false_negatives(
            words in proptest::collection::vec("[a-e]{1,9}|dampfschiff|müsliriegel|müsli|fahrt|東京都|京都|ดี|running|runs|dying|happy|beings|be|résumé|resume|créée|[a-e]{1,2}[-'][a-e]{1,2}(-[a-e])?|c[+][+]|informação", 1..8),
            query in "[a-e]{1,3}[*]?|schiff|muesli[*]?|京|東京|runn[*]|dyi[*]|happ[*]|happy[*]|beings|be[*]|run|résumé|resume[*]?|creee|ran or run|runs[*]|\"(a|be|dying) [a-e]{1,2}|\"a b\"|schiff -fahrt|[a-e]{1,2}[-'][a-e]{1,2}(-[a-e])?[*]?|dampf-schiff|c[+][+]|informacoes",
            language in 0_usize..19,
        ) {
            let language = TextLanguage::ALL[language];
            let search = search(language, SearchSyntax::Web, &query);
            let text = words.join(if words.len() % 2 == 0 { " " } else { "" });
            if search.matches([text.as_str()]) {
                let (analysis, mut terms) = (search.analysis(), Vec::new());
                analysis.each_word(&text, &mut |word| analysis.each_term(&word, &mut |term| terms.push(term.to_owned())));
                for group in search.groups() {
                    prop_assert!(
                        group.ranges.iter().any(|range| terms.iter().any(|term| range.contains(term))),
                        "{group:?} of {query} not among {terms:?}"
                    );
                }
            }
        }
    }
}
