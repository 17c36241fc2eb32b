//! Restores the accents of suffixes, because stemmers recognize a suffix only with its accents.
//! Index entries of tokenizer version 2 depend on these tables, so changing them requires a new
//! version.

use super::language::TextLanguage;

/// Restores the accents of the suffix of `form`, an unaccented word: `nacao` becomes `nação`.
/// Returns `None` if the word has no known suffix.
pub(super) fn restore_suffix(language: TextLanguage, form: &str) -> Option<String> {
    accented_suffixes(language).iter().find_map(|(plain, accented)| {
        form.strip_suffix(plain).map(|start| format!("{start}{accented}"))
    })
}

/// Suffixes without and with accents; the first match applies. Suffixes that are also common
/// without an accent, such as the Spanish `-ia`, are omitted: they would conflate unrelated words.
fn accented_suffixes(language: TextLanguage) -> &'static [(&'static str, &'static str)] {
    match language {
        TextLanguage::Portuguese => &[
            ("cao", "ção"),
            ("coes", "ções"),
            ("ao", "ão"),
            ("ancia", "ância"),
            ("encia", "ência"),
            ("encias", "ências"),
            ("avel", "ável"),
            ("ivel", "ível"),
            ("iamos", "íamos"),
            ("avamos", "ávamos"),
            ("assemos", "ássemos"),
            ("essemos", "êssemos"),
            ("issemos", "íssemos"),
        ],
        TextLanguage::Spanish => &[
            ("cion", "ción"),
            ("logia", "logía"),
            ("logias", "logías"),
            ("rian", "rían"),
            ("iamos", "íamos"),
            ("abamos", "ábamos"),
            ("ieramos", "iéramos"),
            ("iesemos", "iésemos"),
        ],
        TextLanguage::French => &[
            ("ite", "ité"),
            ("ites", "ités"),
            ("ee", "ée"),
            ("ees", "ées"),
            ("iere", "ière"),
            ("ieres", "ières"),
        ],
        TextLanguage::Italian => &[("ita", "ità")],
        // The stemmer expects a cedilla, not the comma below that current keyboards produce.
        TextLanguage::Romanian => &[
            ("atie", "a\u{163}ie"),
            ("atia", "a\u{163}ia"),
            ("itati", "ită\u{163}i"),
            ("eaza", "ează"),
            ("easca", "ească"),
        ],
        _ => &[],
    }
}
