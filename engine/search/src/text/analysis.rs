//! The tokenizer: splits text into [`Word`]s and derives their index terms.
//!
//! 1. The text is split at characters that are not letters, digits or combining marks.
//! 2. Each word is folded (case and accents), checked against the stop words, and stemmed.
//! 3. Words linked by hyphens or apostrophes also get a *joined spelling*: `wifi` for `Wi-Fi`.
//! 4. [`TextAnalysis::each_term`] emits the index terms of a word.
//!
//! Documents and queries use the same rules. PostgreSQL's tokenizer versions replace steps 1 to 3
//! with the `postgres` module.

use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use rust_stemmers::Stemmer;

use super::language::TextLanguage;
use super::term::{COMPOUND_LETTERS_MIN, PART_LETTERS_MIN, compound_part, whole_form};
use super::version::TokenizerVersion;
use super::{accents, fold, postgres, punctuation};
use crate::unicode17;

/// Longer words are truncated to this many characters.
const WORD_LETTERS_MAX: usize = 64;
/// The maximum number of words in a joined spelling. A longer sequence is split.
pub(super) const JOINED_WORDS_MAX: usize = 8;

/// A word of a text, or a *run*: consecutive letters of a script without spaces, such as Chinese.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Word {
    /// Determines how the word is indexed and matched.
    pub kind: WordKind,
    /// The word as it is compared: without case and accents.
    pub form: String,
    /// The stem. Runs are not stemmed.
    pub stem: String,
    /// An alternative stem, if it differs from `stem`. Normally this is the stem of the word typed
    /// without accents. In a German query, it is the stem with `ae`, `oe` and `ue` read as umlauts.
    pub plain_stem: Option<String>,
    /// The joined spellings that start with this word. There are at most two: one with the next
    /// word, and one for the whole hyphenated sequence.
    pub(crate) joined: Vec<JoinedWord>,
}

/// Words that are separated by hyphens or apostrophes, spelled as one: `kx450` for `KX-450`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinedWord {
    /// The spelling without separators.
    pub(crate) word: Word,
    /// The number of words that it replaces.
    pub(crate) parts: usize,
    /// The length of those words and their separators in the text.
    pub(crate) text_bytes: usize,
}

/// A word and its byte range in the text.
type LocatedWord = (Range<usize>, Word);

impl Word {
    /// The word itself and the joined spellings that start with it, each with the number of words
    /// that it covers.
    pub(crate) fn spellings(&self) -> impl Iterator<Item = (&Word, usize)> {
        let joined = self.joined.iter().map(|joined| (&joined.word, joined.parts));
        std::iter::once((self, 1)).chain(joined)
    }

    /// One or two stems. Two words match if they share a stem.
    pub(crate) fn stems(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.stem.as_str()).chain(self.plain_stem.as_deref())
    }
}

/// The kind of a [`Word`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WordKind {
    /// An ordinary word, delimited by spaces or punctuation.
    Single,
    /// A stop word, such as `the`, which is not indexed.
    Stop,
    /// Unsegmented text in a script without spaces, such as `東京都庁`. It is indexed as bigrams.
    Run,
    /// Several words without the hyphens or apostrophes between them.
    Joined,
}

/// An analyzer: the tokenizer rules, stemmer and stop words for one language.
pub struct TextAnalysis {
    version: TokenizerVersion,
    language: TextLanguage,
    stemmer: Option<Stemmer>,
    stop_words: HashSet<String>,
}

impl TextAnalysis {
    /// The latest rules for `language`, with its default stop words.
    pub fn of(language: TextLanguage) -> Self {
        Self::new(TokenizerVersion::LATEST, language, language.stop_words().map(str::to_owned))
    }

    /// Returns the shared analyzer for `language`. It follows PostgreSQL's text search
    /// configuration if `is_postgres` is set, and otherwise equals [`Self::of`].
    pub fn load(language: TextLanguage, is_postgres: bool) -> Arc<Self> {
        let version =
            if is_postgres { TokenizerVersion::Postgres } else { TokenizerVersion::LATEST };
        Self::load_version(version, language)
    }

    /// Returns the shared analyzer for a `tsvector` field that is queried in `language`.
    pub fn load_for_vectors(language: TextLanguage) -> Arc<Self> {
        Self::load_version(TokenizerVersion::PostgresVector, language)
    }

    fn load_version(version: TokenizerVersion, language: TextLanguage) -> Arc<Self> {
        // Cache one analyzer for each of the four versions and each language.
        static LOADED: [[OnceLock<Arc<TextAnalysis>>; TextLanguage::ALL.len()]; 4] =
            [const { [const { OnceLock::new() }; TextLanguage::ALL.len()] }; 4];
        let build = || {
            let stop_words = language.stop_words().filter(|_| !version.is_postgres());
            Arc::new(Self::new(version, language, stop_words.map(str::to_owned)))
        };
        LOADED[version as usize - 1][language as usize].get_or_init(build).clone()
    }

    /// Finds an analyzer by name: `english` for the native rules, `postgresql:english` for
    /// PostgreSQL's rules on text, or `tsvector:english` for those on a stored `tsvector`.
    pub fn from_name(name: &str) -> Option<Arc<Self>> {
        use TokenizerVersion::{Postgres, PostgresVector};
        [Postgres, PostgresVector, TokenizerVersion::LATEST].into_iter().find_map(|version| {
            let language = TextLanguage::from_name(name.strip_prefix(version.name_prefix())?)?;
            Some(Self::load_version(version, language))
        })
    }

    /// The name that [`Self::from_name`] reads.
    pub fn name(&self) -> String {
        [self.version.name_prefix(), self.language.name()].concat()
    }

    /// Whether these are the rules of PostgreSQL, whose stop words are fixed.
    pub fn is_postgres(&self) -> bool {
        self.version.is_postgres()
    }

    /// Whether it reads `tsvector` values instead of plain text.
    pub fn is_for_vectors(&self) -> bool {
        self.version == TokenizerVersion::PostgresVector
    }

    /// Whether a word is also found inside compound words.
    pub(super) fn splits_compounds(&self) -> bool {
        self.language.has_compounds() && !self.is_postgres()
    }

    /// Creates an analyzer from the settings of an index definition.
    pub fn new(
        version: TokenizerVersion,
        language: TextLanguage,
        stop_words: impl IntoIterator<Item = String>,
    ) -> Self {
        let stop_words = stop_words.into_iter();
        let stop_words =
            stop_words.map(|word| fold::without_accents(&fold::lower_case(&word))).collect();
        Self { version, language, stemmer: language.algorithm().map(Stemmer::create), stop_words }
    }

    /// The version of its tokenizer.
    pub fn version(&self) -> TokenizerVersion {
        self.version
    }

    /// Its language.
    pub fn language(&self) -> TextLanguage {
        self.language
    }

    /// Replaces typographic and full-width operators in `query` with ASCII. Only version 2 does
    /// this.
    pub(super) fn normalize_operators(&self, query: &str) -> String {
        match self.version {
            TokenizerVersion::V1
            | TokenizerVersion::Postgres
            | TokenizerVersion::PostgresVector => query.to_owned(),
            TokenizerVersion::V2 => query.chars().map(punctuation::to_ascii_operator).collect(),
        }
    }

    /// The words of `text`, in their order.
    pub fn words(&self, text: &str) -> Vec<Word> {
        let mut words = Vec::new();
        self.each_word(text, &mut |word| words.push(word));
        words
    }

    /// Tokenizes a query. German words also get their spelling with umlauts, so that `schoen` finds
    /// `schön`. Documents are not expanded this way.
    pub(super) fn tokenize_query(&self, text: &str) -> Vec<Word> {
        let mut words = self.words(text);
        if self.language == TextLanguage::German {
            words.iter_mut().for_each(|word| self.add_umlauts(word));
        }
        words
    }

    fn add_umlauts(&self, word: &mut Word) {
        let other = with_umlauts(&word.form);
        if word.kind != WordKind::Single || word.plain_stem.is_some() || other == word.form {
            return;
        }
        let other = self.analyze_word(&other);
        match other.kind {
            WordKind::Stop => *word = other,
            _ => word.plain_stem = Some(other.stem).filter(|stem| *stem != word.stem),
        }
    }

    /// Calls `visit` with each word of `text`.
    pub fn each_word(&self, text: &str, visit: &mut dyn FnMut(Word)) {
        self.each_word_at(text, &mut |_, _, word| visit(word));
    }

    /// Calls `visit` with the byte offset, the original spelling and the analysis of each word.
    pub(super) fn each_word_at(&self, text: &str, visit: &mut dyn FnMut(usize, &str, Word)) {
        if self.is_postgres() {
            return postgres::each_lexeme(self, text, &mut |lexeme, range, _| {
                let written = &text[range.clone()];
                visit(range.start, written, postgres::convert_to_word(written, lexeme));
            });
        }
        // Consecutive words with a hyphen or an apostrophe between them.
        let mut chain: Vec<LocatedWord> = Vec::new();
        let mut at = 0;
        while let Some((range, word)) = self.read_word(text, at) {
            at = range.end;
            let extends_chain = self.version >= TokenizerVersion::V2
                && chain.len() < JOINED_WORDS_MAX
                && word.kind != WordKind::Run
                && chain.last().is_some_and(|(before, last)| {
                    last.kind != WordKind::Run
                        && punctuation::is_joiner(&text[before.end..range.start])
                });
            if !extends_chain {
                self.flush_chain(text, &mut chain, visit);
            }
            chain.push((range, word));
        }
        self.flush_chain(text, &mut chain, visit);
    }

    /// The first word of `text` at or after the byte offset `from`.
    fn read_word(&self, text: &str, from: usize) -> Option<LocatedWord> {
        let knows_punctuation = self.version >= TokenizerVersion::V2;
        let is_apostrophe = |letter: char| knows_punctuation && punctuation::is_apostrophe(letter);
        // A combining mark that follows no letter belongs to a symbol, such as an emoji.
        let starts = |letter: char| unicode17::is_alphanumeric(letter) && !is_apostrophe(letter);
        let start = from + text[from..].find(starts)?;
        let rest = &text[start..];
        let is_run = rest.starts_with(fold::is_unseparated);
        let ends = |letter: char| {
            !fold::is_word_character(letter)
                || is_apostrophe(letter)
                || (unicode17::is_alphanumeric(letter) && fold::is_unseparated(letter) != is_run)
        };
        let mut length = rest.find(ends).unwrap_or(rest.len());
        if knows_punctuation && !is_run {
            length += punctuation::name_suffix_bytes(&rest[..length], &rest[length..]);
        }
        let word =
            if is_run { analyze_run(&rest[..length]) } else { self.analyze_word(&rest[..length]) };
        Some((start..start + length, word))
    }

    /// Visits and removes the words of `chain`. Each adjacent pair and the whole chain get a joined
    /// spelling, so there are no more joined spellings than words.
    fn flush_chain(
        &self,
        text: &str,
        chain: &mut Vec<LocatedWord>,
        visit: &mut dyn FnMut(usize, &str, Word),
    ) {
        for second in 1..chain.len() {
            let pair = self.join_words(text, &chain[second - 1..=second]);
            chain[second - 1].1.joined.extend(pair);
        }
        if chain.len() > 2 {
            let whole = self.join_words(text, chain);
            chain[0].1.joined.extend(whole);
        }
        for (range, word) in chain.drain(..) {
            visit(range.start, &text[range], word);
        }
    }

    /// Joins `parts` into one word. Returns `None` if that spelling is redundant or misleading.
    fn join_words(&self, text: &str, parts: &[LocatedWord]) -> Option<JoinedWord> {
        let (first, last) = (parts.first()?, parts.last()?);
        let written = &text[first.0.start..last.0.end];
        // Do not join contractions: `we'll` must not match `well`.
        let is_contraction = written.contains(punctuation::is_apostrophe)
            && parts.iter().all(|(_, part)| part.kind == WordKind::Stop);
        if is_contraction || written.chars().nth(WORD_LETTERS_MAX).is_some() {
            return None;
        }
        let letters: String = parts.iter().map(|(range, _)| &text[range.clone()]).collect();
        let word = self.analyze_word(&letters);
        // Skip a spelling with the first word's stem, as for `sailor's`, which would count twice.
        if word.kind == WordKind::Stop || word.stem == first.1.stem {
            return None;
        }
        let word = Word { kind: WordKind::Joined, ..word };
        Some(JoinedWord { word, parts: parts.len(), text_bytes: written.len() })
    }

    /// Truncates, folds and stems one word.
    fn analyze_word(&self, word: &str) -> Word {
        let cut = word.char_indices().nth(WORD_LETTERS_MAX).map_or(word.len(), |(end, _)| end);
        let word = &word[..cut];
        let lower = if self.version >= TokenizerVersion::V2 && !word.is_ascii() {
            fold::lower_case(&fold::to_plain_characters(word))
        } else {
            fold::lower_case(word)
        };
        let form = fold::without_accents(&lower);
        let kind = if self.stop_words.contains(&form) { WordKind::Stop } else { WordKind::Single };
        let stem = self.stem(&lower, &form);
        let restored = match self.version {
            TokenizerVersion::V1
            | TokenizerVersion::Postgres
            | TokenizerVersion::PostgresVector => None,
            TokenizerVersion::V2 => accents::restore_suffix(self.language, &form),
        };
        // Also stem the word as if it was typed without accents. That stem depends only on `form`,
        // so accented and unaccented spellings match each other.
        let plain = restored.as_deref().unwrap_or(&form);
        let plain_stem = (lower != plain).then(|| self.stem(plain, &form));
        let plain_stem = plain_stem.filter(|plain| *plain != stem);
        Word { kind, form, stem, plain_stem, joined: Vec::new() }
    }

    /// The stem of a word in lower case; `form` is the word without accents.
    fn stem(&self, lower: &str, form: &str) -> String {
        match &self.stemmer {
            Some(stemmer) => {
                let stem = fold::without_accents(&stemmer.stem(lower));
                if stem.is_empty() { form.to_owned() } else { stem }
            }
            None => form.to_owned(),
        }
    }

    /// Calls `add` with the terms by which an index finds `word`.
    pub fn each_term(&self, word: &Word, add: &mut dyn FnMut(&str)) {
        match word.kind {
            WordKind::Stop => {}
            _ if self.is_postgres() => add(&word.stem),
            WordKind::Single | WordKind::Joined => {
                for stem in word.stems() {
                    add(stem);
                }
                // If the stem is not a prefix (`happi` for `happy`), also index the word itself, so
                // that prefix searches find it.
                if !word.form.starts_with(&word.stem) {
                    add(&whole_form(&word.form));
                }
                if word.kind == WordKind::Single && self.language.has_compounds() {
                    emit_compound_suffixes(&word.stem, add);
                }
            }
            WordKind::Run => emit_bigrams(&word.form, add),
        }
        for joined in &word.joined {
            self.each_term(&joined.word, add);
        }
    }
}

fn analyze_run(word: &str) -> Word {
    let form = fold::without_accents(&fold::lower_case(word));
    Word { kind: WordKind::Run, stem: form.clone(), plain_stem: None, form, joined: Vec::new() }
}

/// Replaces `ae`, `oe` and `ue` with umlauts, except in words such as `neue`, `Bauer` and `Quelle`.
fn with_umlauts(form: &str) -> String {
    let mut letters: Vec<char> = Vec::with_capacity(form.len());
    for letter in form.chars() {
        let umlaut = match (&letters[..], letter) {
            ([.., 'a' | 'e' | 'q', 'u'], 'e') => None,
            ([.., 'a'], 'e') => Some('ä'),
            ([.., 'o'], 'e') => Some('ö'),
            ([.., 'u'], 'e') => Some('ü'),
            _ => None,
        };
        if umlaut.is_some() {
            letters.pop();
        }
        letters.push(umlaut.unwrap_or(letter));
    }
    letters.into_iter().collect()
}

/// Emits the suffixes of a possible compound word as specially tagged terms. A prefix lookup among
/// those terms then finds a word inside the compound.
fn emit_compound_suffixes(stem: &str, add: &mut dyn FnMut(&str)) {
    let letters: Vec<usize> = stem.char_indices().map(|(at, _)| at).collect();
    if letters.len() < COMPOUND_LETTERS_MIN {
        return;
    }
    for (position, at) in letters.iter().enumerate() {
        if (position == 0 || position >= PART_LETTERS_MIN)
            && letters.len() - position > PART_LETTERS_MIN
        {
            add(&compound_part(&stem[*at..]));
        }
    }
}

/// Emits the bigrams of a run and its last letter, so that any substring can be found.
fn emit_bigrams(run: &str, add: &mut dyn FnMut(&str)) {
    let mut letters =
        run.char_indices().map(|(at, letter)| (at, at + letter.len_utf8())).peekable();
    while let Some((from, to)) = letters.next() {
        add(&run[from..letters.peek().map_or(to, |(_, end)| *end)]);
    }
}

impl fmt::Debug for TextAnalysis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TextAnalysis")
            .field("version", &self.version)
            .field("language", &self.language)
            .finish_non_exhaustive()
    }
}

impl PartialEq for TextAnalysis {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version
            && self.language == other.language
            && self.stop_words == other.stop_words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(language: TextLanguage, text: &str) -> String {
        terms_in(TokenizerVersion::V1, language, text)
    }

    fn terms_in(version: TokenizerVersion, language: TextLanguage, text: &str) -> String {
        let stop_words = language.stop_words().map(str::to_owned);
        let (analysis, mut terms) = (TextAnalysis::new(version, language, stop_words), Vec::new());
        analysis.each_word(text, &mut |word| {
            analysis.each_term(&word, &mut |term| terms.push(term.to_owned()));
        });
        terms.join(" ")
    }

    #[test]
    fn texts_become_terms() {
        for (language, text, expected) in [
            (TextLanguage::English, "The Rafts' consensus, AGREED!", "raft consensus agre"),
            (
                TextLanguage::English,
                "don't (e-mail) ada@example.com 3.14",
                "e mail ada exampl com 3 14",
            ),
            (TextLanguage::Simple, "Running the Café", "running the cafe"),
            (TextLanguage::French, "L'été à l'école", "ecol"),
            (TextLanguage::German, "Häuser", "haus"),
            (TextLanguage::Simple, "東京都 iPhone手機", "東京 京都 都 iphone 手機 機"),
            (TextLanguage::Simple, "ภาษา", "ภา าษ ษา า"),
            (TextLanguage::English, "Cliché", "cliche clich"),
            (TextLanguage::Spanish, "Información", "inform informacion"),
            (TextLanguage::Simple, "I \u{2764}\u{fe0f} raft", "i raft"),
            (TextLanguage::Simple, "\u{1112}\u{1161}\u{11ab}\u{1100}\u{116e}\u{11a8}", "한국 국"),
        ] {
            assert_eq!(terms(language, text), expected, "{text}");
        }
        let parts = terms(TextLanguage::German, "Dampfschifffahrt");
        assert!(
            parts.starts_with("dampfschifffahrt ") && parts.contains("~schifffahrt"),
            "{parts}"
        );
    }

    /// Stored index entries depend on both columns, so neither may change.
    #[test]
    fn each_tokenizer_version_keeps_its_terms() {
        use TextLanguage::{English, Simple, Spanish};
        for (language, text, first, second) in [
            (Simple, "C++ C# F♯ c++17 C", "c c f c 17 c", "c++ c# f# c++ 17 c"),
            (Simple, "Ｃ＋＋ C#开发", "c c 开发 发", "c++ c# 开发 发"),
            (Simple, "/a#top Notepad++ 1++", "a top notepad 1", "a top notepad 1"),
            (Simple, "KX-450 ＫＸ－４５０", "kx 450 kx 450", "kx kx450 450 kx kx450 450"),
            (Simple, "a–b‑c", "a b c", "a ab abc b bc c"),
            (Simple, "a - b--c 3.14", "a b c 3 14", "a b c 3 14"),
            (Simple, "O’Neil O\u{2bc}Neil", "o neil o\u{2bc}neil", "o oneil neil o oneil neil"),
            (Simple, "ra\u{ad}ft 𝐀", "ra ft A", "ra raft ft a"),
            (Simple, "x-東京-y", "x 東京 京 y", "x 東京 京 y"),
            (English, "we'll sailor's T-shirt", "sailor shirt", "sailor tshirt shirt"),
            (Spanish, "informacion", "informacion", "informacion inform"),
        ] {
            assert_eq!(terms_in(TokenizerVersion::V1, language, text), first, "{text}");
            assert_eq!(terms_in(TokenizerVersion::V2, language, text), second, "{text}");
        }
    }

    #[test]
    fn joined_spellings_at_most_double_the_terms() {
        let terms = terms_in(TokenizerVersion::V2, TextLanguage::Simple, &"ab-".repeat(1_000));
        assert_eq!(terms.split(' ').count(), 2_000);
        assert!(terms.split(' ').all(|term| term.len() <= 2 * JOINED_WORDS_MAX));
    }

    /// Entries of stored documents follow from this: if it fails after an update of a dependency,
    /// the new rules need another version beside these.
    #[test]
    fn words_of_a_language_never_change() {
        let texts = "Générations of boats were sailing happily; organisations' agreements: Straßen, Häuser, \
            ходили книгами, niños corriendo, 東京都庁へ行く, الكتاب, évidemment ﬁnally İzmir";
        // Other tables know more letters: texts with those would get other words.
        let folding = unicode_normalization::UNICODE_VERSION;
        assert_eq!(folding, (18, 0, 0), "a new unicode-normalization: keep the old one beside");
        let mut digest = 0xcbf2_9ce4_8422_2325_u64;
        for language in TextLanguage::ALL {
            for byte in terms(language, texts).bytes() {
                digest = (digest ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
            }
        }
        assert_eq!(digest, 5_719_455_083_528_238_244, "version 1");
    }
}
