//! Turns a token into its lexeme, as PostgreSQL's `simple` and Snowball dictionaries do.
//!
//! PostgreSQL 15 has the stemmers of Snowball 2.2, and `rust_stemmers` has earlier ones. This
//! module bridges their differences.

use std::collections::HashSet;
use std::sync::OnceLock;

use rust_stemmers::Stemmer;

use super::finnish::stem_finnish;
use super::stop_words::list_stop_words;
use super::tokens::TokenKind;
use crate::text::TextLanguage;
use crate::unicode17;

/// PostgreSQL does not stem a longer token.
const STEMMED_BYTES_MAX: usize = 1_000;
/// The French verb endings that Snowball removes if they start with `i`, but not with `ï`.
const FRENCH_VERB_ENDINGS: &str = "i ie ies ir ira irai iraient irais irait iras irent irez iriez \
    irions irons iront is issaient issais issait issant issante issantes issants isse issent isses \
    issez issiez issions issons it iment iments";

/// The lexeme of `token`, or `None` for a stop word.
pub(super) fn find_lexeme(language: TextLanguage, token: &str, kind: TokenKind) -> Option<String> {
    let language = match (kind, language) {
        (TokenKind::Verbatim | TokenKind::Number, _) => TextLanguage::Simple,
        (TokenKind::AsciiWord, TextLanguage::Russian) => TextLanguage::English,
        _ => language,
    };
    // Lowercase as the C library does: one character for each character, regardless of context.
    let word: String = token.chars().filter_map(|it| unicode17::lowercase(it).next()).collect();
    let Some(algorithm) = language.algorithm().filter(|_| token.len() <= STEMMED_BYTES_MAX) else {
        return Some(word);
    };
    if is_stop_word(language, &word) {
        return None;
    }
    let stemmer = Stemmer::create(algorithm);
    let stem = match language {
        TextLanguage::Finnish => stem_finnish(&word),
        TextLanguage::French if word.contains(['ë', 'ï']) => stem_diaeresis(&stemmer, &word),
        TextLanguage::Russian => stemmer.stem(&word.replace('ё', "е")).into_owned(),
        // Protect hyphens with the placeholder `H`, because `rust_stemmers` would remove them.
        TextLanguage::Arabic => stemmer.stem(&word.replace('-', "H")).replace('H', "-"),
        TextLanguage::Danish => restore_double_letter(stemmer.stem(&word).into_owned(), &word),
        _ => stemmer.stem(&word).into_owned(),
    };
    Some(if stem.is_empty() { word } else { stem })
}

fn is_stop_word(language: TextLanguage, word: &str) -> bool {
    static SETS: [OnceLock<HashSet<&str>>; TextLanguage::ALL.len()] =
        [const { OnceLock::new() }; TextLanguage::ALL.len()];
    let collect = || list_stop_words(language).split_ascii_whitespace().collect();
    SETS[language as usize].get_or_init(collect).contains(word)
}

/// Stems a French word with `ë` or `ï`, which Snowball 2 treats as a consonant followed by `e` or
/// `i`. They are temporarily written `He` and `Hi`, since the stemmer takes uppercase letters for
/// consonants.
fn stem_diaeresis(stemmer: &Stemmer, word: &str) -> String {
    let (letters, mut marked) = (word.chars().collect::<Vec<_>>(), String::new());
    for (at, letter) in letters.iter().enumerate() {
        let follows_vowel = at > 0 && "aeiouyâàëéêèïîôûù".contains(letters[at - 1]);
        match (letter, letters.get(at + 1)) {
            ('ë', _) => marked.push_str("He"),
            ('ï', _) => marked.push_str("Hi"),
            ('y', Some('ë' | 'ï')) => marked.push('Y'),
            ('u' | 'i', Some('ë' | 'ï')) if follows_vowel => {
                marked.push(letter.to_ascii_uppercase())
            }
            _ => marked.push(*letter),
        }
    }
    let mut stem = stemmer.stem(&marked).into_owned();
    // If the stemmer removed a verb ending whose `i` was really `ï`, stem again with `ï` in place.
    if stem.ends_with('H')
        && let Some((kept, ending)) = marked.split_at_checked(stem.len())
        && FRENCH_VERB_ENDINGS.split(' ').any(|it| it == ending)
    {
        stem = stemmer.stem(&format!("{kept}ï{}", &ending[1..])).into_owned();
    }
    stem.replace("He", "ë").replace("Hi", "ï").replace('H', "")
}

/// Restores a doubled non-ASCII consonant that `rust_stemmers` shortened at the end of a Danish
/// stem. Snowball 2 shortens only ASCII consonants.
fn restore_double_letter(mut stem: String, word: &str) -> String {
    let last = stem.chars().next_back().filter(|it| !it.is_ascii() && !"æåø".contains(*it));
    let rest = word.strip_prefix(stem.as_str()).unwrap_or_default();
    stem.extend(last.filter(|last| rest.starts_with(*last)));
    stem
}
