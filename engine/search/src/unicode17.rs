//! The letters and case mappings of Unicode 17, on which stored keys depend.
//!
//! Those of the standard library change with the compiler. An update would then compute other
//! entries for a stored document, and nodes with different builds would diverge.

/// Whether a later version of Unicode has made `character` a letter or a number.
#[inline]
fn is_newer(character: char) -> bool {
    !character.is_ascii()
        && matches!(u32::from(character), 0x558 | 0x58b..=0x58c | 0x5c8..=0x5c9 | 0x208f | 0x209d..=0x209f | 0xa7dd | 0xa7e2 | 0xab6c..=0xab6d | 0x107bb..=0x107bf | 0x10ecb..=0x10ecd | 0x10ed9..=0x10eee | 0x10ef3 | 0x10ef5 | 0x10ef7..=0x10ef8 | 0x11b0a | 0x11df0..=0x11df1 | 0x1246f | 0x12475..=0x1247f | 0x12550..=0x12686 | 0x18cd6..=0x18cda | 0x18d1f..=0x18d20 | 0x18e00..=0x19191 | 0x191a0..=0x191d2 | 0x1b123..=0x1b128 | 0x1b168 | 0x1d6a6 | 0x1df1f..=0x1df24 | 0x1df2b..=0x1df81 | 0x1df90..=0x1df96 | 0x1dfcd..=0x1dfff | 0x2b81e | 0x3d000..=0x3fc3f)
}

/// Like [`char::is_alphabetic`].
#[inline]
pub fn is_alphabetic(character: char) -> bool {
    character.is_alphabetic() && !is_newer(character)
}

/// Like [`char::is_alphanumeric`].
#[inline]
pub fn is_alphanumeric(character: char) -> bool {
    character.is_alphanumeric() && !is_newer(character)
}

/// Like [`char::to_lowercase`].
#[inline]
pub fn lowercase(character: char) -> impl ExactSizeIterator<Item = char> {
    keep_known(character, character.to_lowercase())
}

/// Like [`char::to_uppercase`].
#[inline]
pub fn uppercase(character: char) -> impl ExactSizeIterator<Item = char> {
    keep_known(character, character.to_uppercase())
}

#[inline]
fn keep_known(
    original: char,
    mapped: impl ExactSizeIterator<Item = char>,
) -> impl ExactSizeIterator<Item = char> {
    let is_unknown = is_newer(original);
    let length = if is_unknown { 1 } else { mapped.len() };
    mapped.take(length).map(move |it| if is_unknown || is_newer(it) { original } else { it })
}

/// Like [`str::to_lowercase`], in which the mapping of a sigma depends on its neighbors.
pub fn lowercase_text(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut lower = String::with_capacity(text.len());
    for part in text.split_inclusive(is_newer) {
        let known = part.trim_end_matches(is_newer);
        lower.push_str(&known.to_lowercase());
        lower.push_str(&part[known.len()..]);
    }
    lower
}

/// Like [`str::to_uppercase`].
pub fn uppercase_text(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_uppercase()
    } else {
        text.chars().flat_map(uppercase).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected digest is that of the standard library of Rust 1.95.
    #[test]
    fn every_character_keeps_its_class_and_case() {
        let mut digest = 0xcbf2_9ce4_8422_2325_u64;
        for character in char::MIN..=char::MAX {
            let classes = [is_alphabetic(character), is_alphanumeric(character)].map(u64::from);
            let cases = lowercase(character).chain(uppercase(character)).map(u64::from);
            for value in classes.into_iter().chain(cases) {
                digest = (digest ^ value).wrapping_mul(0x100_0000_01b3);
            }
        }
        assert_eq!(
            digest, 13_871_960_470_764_359_126,
            "a new compiler: add its new letters to is_newer"
        );
    }

    #[test]
    fn newer_letters_in_a_text_have_no_case() {
        assert_eq!(lowercase_text("ΟΔΟΣ\u{a7dd}É"), "οδος\u{a7dd}é");
        assert_eq!(uppercase_text("ß\u{277}"), "SS\u{277}");
    }
}
