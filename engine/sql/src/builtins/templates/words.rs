//! What templates of dates and numbers share: keywords, literal text, ordinals and Roman numerals.

pub(super) const ROMAN_NUMERALS: [(&str, i64); 13] = [
    ("M", 1_000),
    ("CM", 900),
    ("D", 500),
    ("CD", 400),
    ("C", 100),
    ("XC", 90),
    ("L", 50),
    ("XL", 40),
    ("X", 10),
    ("IX", 9),
    ("V", 5),
    ("IV", 4),
    ("I", 1),
];
pub(super) const ROMAN_NUMBER_MAX: i64 = 3_999;

/// How a keyword is written, which decides the case of the words that it produces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LetterCase {
    Upper,
    Lower,
    Capitalized,
}

impl LetterCase {
    pub(super) fn apply(self, word: &str) -> String {
        match self {
            Self::Upper => word.to_ascii_uppercase(),
            Self::Lower => word.to_ascii_lowercase(),
            Self::Capitalized => word.to_owned(),
        }
    }
}

/// Consumes `word`, in any case.
pub(super) fn eat_word(text: &mut &str, word: &str) -> bool {
    let is_next = text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    if is_next {
        *text = &text[word.len()..];
    }
    is_next
}

/// Consumes the next character if it passes `test`.
pub(super) fn eat_character(text: &mut &str, test: impl Fn(char) -> bool) -> Option<char> {
    let next = text.chars().next().filter(|it| test(*it))?;
    *text = &text[next.len_utf8()..];
    Some(next)
}

/// Consumes `keyword` if it is written in upper case, in lower case, or exactly as given.
pub(super) fn eat_keyword(template: &mut &str, keyword: &str) -> Option<LetterCase> {
    let written = template.get(..keyword.len()).filter(|it| it.eq_ignore_ascii_case(keyword))?;
    let case = if !written.bytes().any(|it| it.is_ascii_lowercase()) {
        LetterCase::Upper
    } else if !written.bytes().any(|it| it.is_ascii_uppercase()) {
        LetterCase::Lower
    } else if written == keyword {
        LetterCase::Capitalized
    } else {
        return None;
    };
    *template = &template[keyword.len()..];
    Some(case)
}

/// Consumes one character or a quoted string, and passes its characters to `emit`.
pub(super) fn eat_literal(template: &mut &str, mut emit: impl FnMut(char)) {
    if eat_word(template, "\\\"") {
        return emit('"');
    }
    let mut characters = template.chars();
    match characters.next() {
        Some('"') => {
            while let Some(next) = characters.next().filter(|it| *it != '"') {
                emit(if next == '\\' { characters.next().unwrap_or(next) } else { next });
            }
        }
        Some(other) => emit(other),
        None => {}
    }
    *template = characters.as_str();
}

/// The suffix of an English ordinal number.
pub(super) fn find_ordinal_suffix(digits: &str) -> &'static str {
    match digits.as_bytes() {
        [.., b'1', _] => "th",
        [.., b'1'] => "st",
        [.., b'2'] => "nd",
        [.., b'3'] => "rd",
        _ => "th",
    }
}

pub(super) fn format_roman(mut number: i64) -> String {
    let mut written = String::new();
    for (numeral, value) in ROMAN_NUMERALS {
        while number >= value {
            written += numeral;
            number -= value;
        }
    }
    written
}
