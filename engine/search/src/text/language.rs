//! The languages of text search.

use rust_stemmers::Algorithm;

use super::stop_words;

/// The language of a text, which determines stemming, stop words and compound splitting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the language names are self-explanatory")]
pub enum TextLanguage {
    /// No stemming, for any language.
    Simple,
    Arabic,
    Danish,
    Dutch,
    #[default]
    English,
    Finnish,
    French,
    German,
    Greek,
    Hungarian,
    Italian,
    Norwegian,
    Portuguese,
    Romanian,
    Russian,
    Spanish,
    Swedish,
    Tamil,
    Turkish,
}

impl TextLanguage {
    /// All languages, in the order of their declaration. Stored `tsvector` values depend on it.
    pub const ALL: [Self; 19] = [
        Self::Simple,
        Self::Arabic,
        Self::Danish,
        Self::Dutch,
        Self::English,
        Self::Finnish,
        Self::French,
        Self::German,
        Self::Greek,
        Self::Hungarian,
        Self::Italian,
        Self::Norwegian,
        Self::Portuguese,
        Self::Romanian,
        Self::Russian,
        Self::Spanish,
        Self::Swedish,
        Self::Tamil,
        Self::Turkish,
    ];

    /// Its name in English, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Arabic => "arabic",
            Self::Danish => "danish",
            Self::Dutch => "dutch",
            Self::English => "english",
            Self::Finnish => "finnish",
            Self::French => "french",
            Self::German => "german",
            Self::Greek => "greek",
            Self::Hungarian => "hungarian",
            Self::Italian => "italian",
            Self::Norwegian => "norwegian",
            Self::Portuguese => "portuguese",
            Self::Romanian => "romanian",
            Self::Russian => "russian",
            Self::Spanish => "spanish",
            Self::Swedish => "swedish",
            Self::Tamil => "tamil",
            Self::Turkish => "turkish",
        }
    }

    /// The language with this case-insensitive name or two-letter code.
    pub fn from_name(name: &str) -> Option<Self> {
        // pg_dump quotes the name and may qualify it: `"pg_catalog"."english"`.
        let name = name.trim().replace('"', "").to_ascii_lowercase();
        let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
        let code = match name {
            "ar" => "arabic",
            "da" => "danish",
            "nl" => "dutch",
            "en" => "english",
            "fi" => "finnish",
            "fr" => "french",
            "de" => "german",
            "el" => "greek",
            "hu" => "hungarian",
            "it" => "italian",
            "no" | "nb" | "nn" => "norwegian",
            "pt" => "portuguese",
            "ro" => "romanian",
            "ru" => "russian",
            "es" => "spanish",
            "sv" => "swedish",
            "ta" => "tamil",
            "tr" => "turkish",
            name => name,
        };
        Self::ALL.into_iter().find(|language| language.name() == code)
    }

    /// The default stop words, without accents.
    pub fn stop_words(self) -> impl Iterator<Item = &'static str> {
        stop_words::list_stop_words(self).split_ascii_whitespace()
    }

    /// Whether the language forms compound words, such as `Dampfschifffahrt`.
    pub(crate) const fn has_compounds(self) -> bool {
        matches!(
            self,
            Self::Danish
                | Self::Dutch
                | Self::Finnish
                | Self::German
                | Self::Hungarian
                | Self::Norwegian
                | Self::Swedish
        )
    }

    pub(crate) const fn algorithm(self) -> Option<Algorithm> {
        Some(match self {
            Self::Simple => return None,
            Self::Arabic => Algorithm::Arabic,
            Self::Danish => Algorithm::Danish,
            Self::Dutch => Algorithm::Dutch,
            Self::English => Algorithm::English,
            Self::Finnish => Algorithm::Finnish,
            Self::French => Algorithm::French,
            Self::German => Algorithm::German,
            Self::Greek => Algorithm::Greek,
            Self::Hungarian => Algorithm::Hungarian,
            Self::Italian => Algorithm::Italian,
            Self::Norwegian => Algorithm::Norwegian,
            Self::Portuguese => Algorithm::Portuguese,
            Self::Romanian => Algorithm::Romanian,
            Self::Russian => Algorithm::Russian,
            Self::Spanish => Algorithm::Spanish,
            Self::Swedish => Algorithm::Swedish,
            Self::Tamil => Algorithm::Tamil,
            Self::Turkish => Algorithm::Turkish,
        })
    }
}
