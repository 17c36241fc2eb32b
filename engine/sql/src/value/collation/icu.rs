//! ICU collations: a language's tailoring of the root order, with the options of a BCP 47 locale
//! such as `und-u-kn-true`. Their sort keys are never stored, so they can change with the library.

use std::cell::RefCell;
use std::cmp::Ordering;

use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{Collator, CollatorBorrowed, CollatorPreferences};

use super::split_mark_runs;
use crate::base::{SqlResult, sqlstate};
use crate::value::TextOrder;

/// The languages that have a built-in collation, such as `sv-x-icu`.
const BUILT_IN_LANGUAGES: &str = "af am ar as az be bg bn br bs ca cs cy da de el en eo es et eu \
    fa ff fi fil fo fr fy ga gl gu ha he hi hr hu hy id ig is it ja ka kk km kn ko ku ky lb lo lt \
    lv mk ml mn mr ms mt my nb ne nl nn no om or pa pl ps pt ro ru se si sk sl sq sr sv sw ta te \
    th tk to tr ug uk und ur uz vi wo xh yi yo zh zu";
/// The scripts and regions that can select another tailoring. The others have no effect.
const QUALIFIERS: [&str; 15] = [
    "", "adlm", "arab", "cyrl", "hans", "hant", "latn", "af", "at", "ca", "cn", "hk", "me", "mo",
    "tw",
];
const COLLATION_TYPES: [&str; 13] = [
    "", "compat", "dict", "emoji", "eor", "phonebk", "phonetic", "pinyin", "standard", "stroke",
    "trad", "unihan", "zhuyin",
];
const BOOLEANS: [&str; 3] = ["", "false", "true"];
const QUALIFIER: &str = "qualifier";
const DETERMINISM: &str = "deterministic";
/// Each setting with its possible values, of which the first is the default. The names with two
/// letters are the keywords of the locale.
const SETTINGS: [(&str, &[&str]); 9] = [
    (DETERMINISM, &["true", "false"]),
    (QUALIFIER, &QUALIFIERS),
    ("co", &COLLATION_TYPES),
    ("kf", &["", "false", "lower", "upper"]),
    ("kn", &BOOLEANS),
    ("ka", &["", "noignore", "shifted"]),
    ("kc", &BOOLEANS),
    ("ks", &["", "level1", "level2", "level3", "level4", "identic"]),
    ("kv", &["", "space", "punct", "symbol", "currency"]),
];
/// The words of ICU's older syntax, as in `und@colStrength=primary`, with their BCP 47 forms.
const LEGACY_WORDS: [(&str, &str); 16] = [
    ("collation", "co"),
    ("colalternate", "ka"),
    ("colcaselevel", "kc"),
    ("colcasefirst", "kf"),
    ("colnormalization", "kk"),
    ("colnumeric", "kn"),
    ("colstrength", "ks"),
    ("phonebook", "phonebk"),
    ("traditional", "trad"),
    ("primary", "level1"),
    ("secondary", "level2"),
    ("tertiary", "level3"),
    ("quaternary", "level4"),
    ("identical", "identic"),
    ("yes", "true"),
    ("no", "false"),
];
/// The maximum number of collators that a thread keeps.
const CACHED_COLLATORS_MAX: usize = 16;

thread_local! {
    static COLLATORS: RefCell<Vec<(IcuCollation, CollatorBorrowed<'static>)>> =
        const { RefCell::new(Vec::new()) };
}

/// The rules of an ICU collation, without its name. It is packed into six bytes, because every
/// expression and sort key can contain one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IcuCollation {
    /// Lowercase letters, padded with zeros.
    language: [u8; 3],
    /// A little-endian number with one mixed-radix digit for each of [`SETTINGS`].
    settings: [u8; 3],
}

/// The values of the setting `name`, and the weight of its digit.
fn locate_setting(name: &str) -> Option<(&'static [&'static str], usize)> {
    let mut weight = 1;
    for (known, values) in SETTINGS {
        if known == name {
            return Some((values, weight));
        }
        weight *= values.len();
    }
    None
}

impl IcuCollation {
    /// Parses a locale such as `de-u-co-phonebk`, `de_AT` or `und@colNumeric=yes`.
    ///
    /// # Errors
    /// If the locale is malformed, or has an unsupported option.
    pub fn parse(locale: &str, is_deterministic: bool) -> SqlResult<Self> {
        let tag = locale.to_ascii_lowercase().replace('_', "-").replace('@', "-u-");
        let (identifier, keywords) = tag.split_once("-u-").unwrap_or((tag.as_str(), ""));
        let mut subtags = identifier.split('-');
        let language = match subtags.next() {
            None | Some("" | "root") => "und",
            Some(language) => language,
        };
        if !matches!(language.len(), 2 | 3) || !language.bytes().all(|it| it.is_ascii_lowercase()) {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "invalid ICU locale \"{locale}\"");
        }
        let mut collation = Self { language: [0; 3], settings: [0; 3] };
        collation.language[..language.len()].copy_from_slice(language.as_bytes());

        let mut choices = vec![(DETERMINISM, if is_deterministic { "true" } else { "false" })];
        for subtag in subtags {
            if !matches!(subtag.len(), 2..=4) {
                refuse!(format!("the subtag \"{subtag}\" of an ICU locale"), "Omit it.");
            }
            if QUALIFIERS.contains(&subtag) && choices.len() == 1 {
                choices.push((QUALIFIER, subtag));
            }
        }
        let words = keywords.split(['-', '=', ';']).filter(|word| !word.is_empty());
        let mut words = words
            .map(|word| LEGACY_WORDS.iter().find(|it| it.0 == word).map_or(word, |it| it.1))
            .peekable();
        while let Some(keyword) = words.next() {
            let value = words.next_if(|word| word.len() > 2).unwrap_or("true");
            // The library always normalizes strings, which `kk` asks for.
            if keyword != "kk" {
                choices.push((keyword, value));
            }
        }
        for (name, value) in choices {
            let Some(changed) = collation.with_setting(name, value) else {
                refuse!(
                    format!("the option {name}-{value} of an ICU locale"),
                    "Use the keywords co, ka, kc, kf, kk, kn, ks and kv."
                );
            };
            collation = changed;
        }
        Ok(collation)
    }

    /// The names of the built-in collations, without their regional variants.
    pub fn list_built_in_names() -> impl Iterator<Item = String> {
        BUILT_IN_LANGUAGES.split(' ').map(|language| format!("{language}-x-icu"))
    }

    /// Whether only identical strings are equal.
    pub fn is_deterministic(self) -> bool {
        self.read_setting(DETERMINISM) == "true"
    }

    /// The same order, in which code points break ties.
    pub(crate) fn to_deterministic(self) -> Self {
        self.with_setting(DETERMINISM, "true").unwrap_or(self)
    }

    /// Its language, followed by the script or region if that affects the order.
    pub fn name_locale(self) -> String {
        let letters = self.language.iter().filter(|it| **it != 0);
        let language: String = letters.map(|it| char::from(*it)).collect();
        match self.read_setting(QUALIFIER) {
            "" => language,
            region if region.len() == 2 => format!("{language}-{}", region.to_ascii_uppercase()),
            script => format!("{language}-{}{}", script[..1].to_ascii_uppercase(), &script[1..]),
        }
    }

    /// Whether its language maps letters to upper or lower case by rules of its own.
    pub(crate) fn has_own_case_rules(self) -> bool {
        matches!(&self.language, b"az\0" | b"el\0" | b"lt\0" | b"tr\0")
    }

    /// Its form in a plan or message. Nodes exchange it, so [`SETTINGS`] can only grow at its end.
    pub(crate) fn to_bytes(self) -> [u8; 6] {
        let [a, b, c] = self.language;
        let [d, e, f] = self.settings;
        [a, b, c, d, e, f]
    }

    pub(crate) fn from_bytes([a, b, c, d, e, f]: [u8; 6]) -> Self {
        Self { language: [a, b, c], settings: [d, e, f] }
    }

    fn read_digits(self) -> usize {
        let [low, middle, high] = self.settings;
        u32::from_le_bytes([low, middle, high, 0]) as usize
    }

    fn read_setting(self, name: &str) -> &'static str {
        let Some((values, weight)) = locate_setting(name) else { return "" };
        values[self.read_digits() / weight % values.len()]
    }

    /// Returns `None` if the setting or the value is unknown.
    fn with_setting(self, name: &str, value: &str) -> Option<Self> {
        let (values, weight) = locate_setting(name)?;
        let digit = values.iter().position(|it| *it == value)?;
        let digits = self.read_digits();
        let others = digits - digits / weight % values.len() * weight;
        let [low, middle, high, _] = ((others + digit * weight) as u32).to_le_bytes();
        Some(Self { settings: [low, middle, high], ..self })
    }

    fn build_preferences(self) -> Option<CollatorPreferences> {
        let mut tag = self.name_locale();
        let mut separator = "-u-";
        for keyword in ["co", "kf", "kn"] {
            let value = self.read_setting(keyword);
            if !value.is_empty() {
                tag += &format!("{separator}{keyword}-{value}");
                separator = "-";
            }
        }
        let Ok(locale) = tag.parse() else { return None };
        CollatorPreferences::from_locale_strict(&locale).ok()
    }

    fn build_collator(self) -> CollatorBorrowed<'static> {
        let mut options = CollatorOptions::default();
        options.strength = match self.read_setting("ks") {
            "level1" => Some(Strength::Primary),
            "level2" => Some(Strength::Secondary),
            "level3" => Some(Strength::Tertiary),
            "level4" => Some(Strength::Quaternary),
            "identic" => Some(Strength::Identical),
            _ => None,
        };
        options.alternate_handling = match self.read_setting("ka") {
            "noignore" => Some(AlternateHandling::NonIgnorable),
            "shifted" => Some(AlternateHandling::Shifted),
            _ => None,
        };
        options.case_level = match self.read_setting("kc") {
            "false" => Some(CaseLevel::Off),
            "true" => Some(CaseLevel::On),
            _ => None,
        };
        options.max_variable = match self.read_setting("kv") {
            "space" => Some(MaxVariable::Space),
            "punct" => Some(MaxVariable::Punctuation),
            "symbol" => Some(MaxVariable::Symbol),
            "currency" => Some(MaxVariable::Currency),
            _ => None,
        };
        // As in PostgreSQL, a locale without data has the root order.
        Collator::try_new(self.build_preferences().unwrap_or_default(), options)
            .or_else(|_| Collator::try_new(CollatorPreferences::default(), options))
            .expect("the root collation is compiled in")
    }

    fn with_collator<T>(self, apply: impl FnOnce(&CollatorBorrowed<'static>) -> T) -> T {
        COLLATORS.with_borrow_mut(|cached| {
            if let Some((_, collator)) = cached.iter().find(|(known, _)| *known == self) {
                return apply(collator);
            }
            if cached.len() == CACHED_COLLATORS_MAX {
                cached.remove(0);
            }
            let collator = self.build_collator();
            let result = apply(&collator);
            cached.push((self, collator));
            result
        })
    }

    pub(crate) fn compare(self, a: &str, b: &str) -> Ordering {
        if a == b {
            return Ordering::Equal;
        }
        let collated =
            self.with_collator(|it| it.compare(&split_mark_runs(a), &split_mark_runs(b)));
        if collated.is_eq() && self.is_deterministic() { a.cmp(b) } else { collated }
    }

    /// Builds a key whose byte order matches [`Self::compare`]. That of a deterministic collation
    /// ends with a zero, which ICU's keys never contain, and the string.
    pub(crate) fn build_key(self, text: &str) -> Vec<u8> {
        let mut key: Vec<u8> = Vec::new();
        let Ok(()) =
            self.with_collator(|it| it.write_sort_key_to(&split_mark_runs(text), &mut key));
        if self.is_deterministic() {
            key.push(0);
            key.extend_from_slice(text.as_bytes());
        }
        key
    }
}

impl TextOrder {
    /// The order of a collation in `pg_catalog`, such as `C` or `de-AT-x-icu`.
    pub fn find_built_in(name: &str) -> Option<Self> {
        match name {
            "C" | "POSIX" | "ucs_basic" => return Some(Self::Bytes),
            "default" | "unicode" => return Some(Self::Database),
            _ => {}
        }
        let locale = name.strip_suffix("-x-icu")?;
        let language = locale.split('-').next()?;
        if locale.contains("-u-") || BUILT_IN_LANGUAGES.split(' ').all(|it| it != language) {
            return None;
        }
        if matches!(language, "en" | "und") {
            return Some(Self::Database);
        }
        Self::from_locale(locale, true).ok()
    }

    /// The order of a collation with this locale, which is `C`, `POSIX` or an ICU locale.
    ///
    /// # Errors
    /// As for [`IcuCollation::parse`].
    pub fn from_locale(locale: &str, is_deterministic: bool) -> SqlResult<Self> {
        if matches!(locale, "C" | "POSIX") {
            return Ok(Self::Bytes);
        }
        IcuCollation::parse(locale, is_deterministic).map(Self::Icu)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_order(locale: &str, sorted: &[&str]) {
        let collation = IcuCollation::parse(locale, true).unwrap();
        for pair in sorted.windows(2) {
            assert!(collation.compare(pair[0], pair[1]).is_lt(), "{locale}: {pair:?}");
            assert!(collation.build_key(pair[0]) < collation.build_key(pair[1]), "{pair:?}");
        }
    }

    #[test]
    fn the_locale_decides_the_order() {
        check_order("und", &["ä", "a10", "a9", "z"]);
        check_order("und-u-kn-true", &["a09", "a9", "a10"]);
        check_order("und-u-kn", &["a9", "a10"]);
        check_order("@colNumeric=yes", &["a9", "a10"]);
        check_order("sv_SE", &["a", "z", "å", "ä", "ö"]);
        check_order("de-u-co-phonebk", &["ad", "ä", "af"]);
        check_order("en-u-kf-upper", &["A", "a", "B"]);
        check_order("und-u-ks-level2", &["A", "a", "á"]);
    }

    #[test]
    fn a_nondeterministic_collation_has_equal_keys_for_equal_strings() {
        let collation = IcuCollation::parse("und-u-ks-level2-kn-true", false).unwrap();
        assert!(collation.compare("Row 01", "row 1").is_eq());
        assert_eq!(collation.build_key("Row 01"), collation.build_key("row 1"));
        assert_ne!(collation.build_key("a"), collation.build_key("á"));
        assert!(collation.to_deterministic().compare("A", "a").is_lt());
    }

    #[test]
    fn all_settings_fit_their_bytes() {
        let combinations: usize = SETTINGS.iter().map(|(_, values)| values.len()).product();
        assert!(combinations <= 1 << 24);
    }

    #[test]
    fn unsupported_locales_are_refused() {
        for locale in ["english", "und-u-kr-latn", "und-u-ks-level9", "en-US-posix", "de-x-a"] {
            assert!(IcuCollation::parse(locale, true).is_err(), "{locale}");
        }
    }
}
