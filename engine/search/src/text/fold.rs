//! Folds case, accents and ligatures for comparison.

use crate::unicode17;
use unicode_normalization::UnicodeNormalization;

/// Converts `text` to lowercase and NFKC form, and keeps its accents.
pub(crate) fn lower_case(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    text.chars().flat_map(unicode17::lowercase).nfkc().collect()
}

/// Replaces compatibility characters, such as `𝐀` and `♯`, with their plain equivalents. Some of
/// them have no lowercase form, so this must precede [`lower_case`].
pub(crate) fn to_plain_characters(text: &str) -> String {
    text.nfkc().map(|letter| if letter == '♯' { '#' } else { letter }).collect()
}

/// Removes accents from `text`, which must already be lowercase.
pub(crate) fn without_accents(text: &str) -> String {
    if text.is_ascii() {
        return text.to_owned();
    }
    let mut folded = String::with_capacity(text.len());
    for letter in text.nfkd().filter(|letter| !is_accent(*letter)).nfc() {
        match letter {
            'ß' => folded.push_str("ss"),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' | 'ð' => folded.push('d'),
            'þ' => folded.push_str("th"),
            'ı' => folded.push('i'),
            'ς' => folded.push('σ'),
            letter => folded.push(letter),
        }
    }
    folded
}

/// Whether `letter` is a diacritic of Latin, Greek, Cyrillic, Hebrew or Arabic, or a variation
/// selector. The marks of other scripts are vowels, and are kept.
fn is_accent(letter: char) -> bool {
    matches!(letter, '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5c7}' | '\u{610}'..='\u{61a}' | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{640}'
        | '\u{20d0}'..='\u{20ff}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}')
}

/// Whether this letter's script writes words without spaces, or attaches particles to words, as
/// Korean does.
pub(crate) fn is_unseparated(letter: char) -> bool {
    matches!(letter,
        // Thai, Lao, Myanmar, Khmer.
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}'
        // Hiragana, Katakana, ideographs.
        | '\u{3005}'..='\u{3007}' | '\u{3041}'..='\u{30ff}' | '\u{31f0}'..='\u{31ff}' | '\u{3400}'..='\u{4dbf}'
        | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{ff66}'..='\u{ff9f}' | '\u{20000}'..='\u{3ffff}'
        // Hangul, including the decomposed letters that macOS uses in file names.
        | '\u{ac00}'..='\u{d7ff}' | '\u{1100}'..='\u{11ff}' | '\u{3131}'..='\u{318e}'
        | '\u{a960}'..='\u{a97c}' | '\u{ffa0}'..='\u{ffdc}')
}

/// Whether the character is a letter, digit or combining mark.
pub(crate) fn is_word_character(letter: char) -> bool {
    unicode17::is_alphanumeric(letter) || unicode_normalization::char::is_combining_mark(letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_folded() {
        for (text, folded) in [
            ("Résumé", "resume"),
            ("RE\u{301}SUME\u{301}", "resume"),
            ("Straße", "strasse"),
            ("ÅNGSTRÖM", "angstrom"),
            ("ﬁne", "fine"),
            ("İstanbul", "istanbul"),
            ("Ёлка", "елка"),
            ("ΟΔΟΣ", "οδοσ"),
            ("كِتَاب", "كتاب"),
            ("ｶﾞ", "ガ"),
            ("हिन्दी", "हिन्दी"),
            ("한국어", "한국어"),
        ] {
            assert_eq!(without_accents(&lower_case(text)), folded, "{text}");
        }
    }
}
