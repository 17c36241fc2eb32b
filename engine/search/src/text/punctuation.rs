//! Punctuation as keyboards and word processors produce it, for tokenizer version 2. Index entries
//! depend on these character sets, so changing them requires a new version.

use super::fold;
use crate::unicode17;

/// Whether `character` is used as an apostrophe. Unicode classifies two of these as letters.
pub(super) fn is_apostrophe(character: char) -> bool {
    matches!(
        character,
        '\'' | '`'
            | '\u{b4}'
            | '\u{2bb}'
            | '\u{2bc}'
            | '\u{2018}'
            | '\u{2019}'
            | '\u{2032}'
            | '\u{ff07}'
    )
}

/// Whether `character` is a hyphen, a minus sign or an en dash.
fn is_hyphen(character: char) -> bool {
    matches!(character, '-' | '\u{2010}'..='\u{2013}' | '\u{2212}' | '\u{fe63}' | '\u{ff0d}')
}

/// Whether the two words around `separator` may also be written as one.
pub(super) fn is_joiner(separator: &str) -> bool {
    let mut characters = separator.chars();
    let (Some(only), None) = (characters.next(), characters.next()) else { return false };
    // The soft hyphen, the zero-width non-joiner and joiner, and the word joiner.
    let is_invisible = matches!(only, '\u{ad}' | '\u{200c}' | '\u{200d}' | '\u{2060}');
    is_hyphen(only) || only == '\u{2014}' || is_apostrophe(only) || is_invisible
}

/// The length in bytes of the `++` or `#` at the start of `rest` if it forms a name with `word`,
/// as in `C++` and `F#`; otherwise 0. Longer words are excluded so that `notepad` still matches
/// `Notepad++`.
pub(super) fn name_suffix_bytes(word: &str, rest: &str) -> usize {
    const PLUS: [char; 2] = ['+', '\u{ff0b}'];
    const SHARP: [char; 3] = ['#', '\u{266f}', '\u{ff03}'];
    let mut letters = word.chars();
    if !letters.next().is_some_and(unicode17::is_alphabetic) || letters.next().is_some() {
        return 0;
    }
    let after = rest.strip_prefix(SHARP).or_else(|| rest.strip_prefix(PLUS)?.strip_prefix(PLUS));
    // In `/a#top`, the sign separates two words.
    let continues_word = |next: char| unicode17::is_alphabetic(next) && !fold::is_unseparated(next);
    let after = after.filter(|after| !after.starts_with(continues_word));
    after.map_or(0, |after| rest.len() - after.len())
}

/// The ASCII query operator that `character` stands for, or the character itself.
pub(super) fn to_ascii_operator(character: char) -> char {
    match character {
        '\u{ab}' | '\u{bb}' | '\u{201c}'..='\u{201f}' | '\u{ff02}' => '"',
        '\u{ff0a}' => '*',
        _ if is_hyphen(character) => '-',
        _ if is_apostrophe(character) => '\'',
        _ => character,
    }
}
