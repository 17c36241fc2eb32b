//! The sets of characters that literals, `.`, bracket expressions and escapes such as `\w` match.

use std::sync::OnceLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use aerodb_search::unicode17;

use super::tree::RegexOptions;

/// The name and the members of each class, in the bracket syntax of the `regex` crate. The first
/// three must stay in this order, because `\d`, `\s` and `\w` are found by position. The members
/// are those of PostgreSQL with an ICU collation, which is also how text is ordered.
const CLASSES: [(&str, &str); 14] = [
    ("digit", r"\d"),
    ("space", r"\s\x1c-\x1f"),
    ("word", r"\p{L}\d_"),
    ("alnum", r"\p{L}\d"),
    ("alpha", r"\p{L}"),
    ("ascii", r"\x00-\x7f"),
    ("blank", r" \t"),
    ("cntrl", r"\p{Cc}"),
    ("graph", r"[^\p{C}\p{Z}]\p{Co}"),
    ("lower", r"\p{Ll}"),
    ("print", r"\P{C}"),
    ("punct", r"\p{P}"),
    ("upper", r"\p{Lu}"),
    ("xdigit", "0-9A-Fa-f"),
];

/// A class such as `[:alpha:]`, or its complement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NamedClass {
    index: usize,
    is_negated: bool,
    /// Whether it has the members of the POSIX class instead of those in [`CLASSES`].
    is_posix: bool,
}

fn has_member(class: &ClassUnicode, character: char) -> bool {
    let at = class.ranges().partition_point(|range| range.end() < character);
    class.ranges().get(at).is_some_and(|range| range.start() <= character)
}

/// The ASCII members of `class`, as one bit each.
fn mask_ascii(class: &ClassUnicode) -> u128 {
    let ranges = class.iter().take_while(|range| range.start().is_ascii());
    ranges.fold(0, |mask, range| {
        let up_to_end = u128::MAX >> 127_u32.saturating_sub(range.end().into());
        mask | (up_to_end & (u128::MAX << u32::from(range.start())))
    })
}

impl NamedClass {
    pub(super) const WORD: Self = Self { index: 2, is_negated: false, is_posix: false };

    pub(super) fn from_name(name: &str) -> Option<Self> {
        Some(Self {
            index: CLASSES.iter().position(|it| it.0 == name)?,
            is_negated: false,
            is_posix: false,
        })
    }

    /// The class of `\d`, `\s` or `\w`. A capital letter negates it.
    pub(super) fn from_escape(letter: char) -> Option<Self> {
        let index = "dsw".find(letter.to_ascii_lowercase())?;
        Some(Self { index, is_negated: letter.is_ascii_uppercase(), is_posix: false })
    }

    /// Adapts the class to the collation. PostgreSQL's `cntrl` does not depend on it.
    pub(super) fn with_rules(self, has_ascii_rules: bool) -> Self {
        Self { is_posix: has_ascii_rules && CLASSES[self.index].0 != "cntrl", ..self }
    }

    /// The class in the syntax of the `regex` crate.
    pub(super) fn translate(self) -> String {
        let (name, members) = CLASSES[self.index];
        let negation = if self.is_negated { "^" } else { "" };
        if self.is_posix {
            format!("[{negation}[:{name}:]]")
        } else {
            format!("[{negation}{members}]")
        }
    }

    /// Returns the character ranges of the class, which are parsed on first use.
    fn load(self) -> &'static ClassUnicode {
        static LOADED: [[OnceLock<ClassUnicode>; 4]; CLASSES.len()] =
            [const { [const { OnceLock::new() }; 4] }; CLASSES.len()];
        let variant = 2 * usize::from(self.is_posix) + usize::from(self.is_negated);
        LOADED[self.index][variant].get_or_init(|| {
            let parsed = regex_syntax::parse(&self.translate()).expect("a valid class");
            match parsed.into_kind() {
                HirKind::Class(Class::Unicode(class)) => class,
                _ => unreachable!("each class has several characters"),
            }
        })
    }

    pub(super) fn count_ranges(self) -> usize {
        self.load().ranges().len()
    }

    pub(super) fn contains(self, character: char) -> bool {
        has_member(self.load(), character)
    }
}

/// `character` in lower and in upper case, where those are single characters.
pub(super) fn list_cases(character: char) -> [char; 2] {
    let mut upper = unicode17::uppercase(character);
    let upper = if upper.len() == 1 { upper.next() } else { None };
    [unicode17::lowercase(character).next(), upper].map(|it| it.unwrap_or(character))
}

/// The members of a set as they are written.
#[derive(Default)]
pub(super) struct SetMembers {
    pub(super) ranges: Vec<(char, char)>,
    pub(super) classes: Vec<NamedClass>,
    pub(super) is_negated: bool,
}

/// A set of characters that is prepared for matching, with a bitmap for ASCII.
#[derive(Debug)]
pub(super) struct CharacterSet {
    pub(super) ranges: ClassUnicode,
    pub(super) classes: Vec<NamedClass>,
    pub(super) is_negated: bool,
    /// Whether the case of non-ASCII characters is ignored.
    ignores_case: bool,
    /// The result of [`Self::contains`] for each ASCII character.
    ascii: u128,
}

impl CharacterSet {
    pub(super) fn new(members: SetMembers, options: RegexOptions) -> Self {
        const CAPITALS: u128 = ((1 << 26) - 1) << b'A';
        let SetMembers { ranges, mut classes, is_negated } = members;
        let ranges = ClassUnicode::new(ranges.iter().map(|it| ClassUnicodeRange::new(it.0, it.1)));
        for class in &mut classes {
            *class = class.with_rules(options.has_ascii_rules);
        }
        classes.sort_by_key(|it| (it.index, it.is_negated));
        classes.dedup();
        let mut ascii =
            classes.iter().fold(mask_ascii(&ranges), |all, it| all | mask_ascii(it.load()));
        if options.ignores_case {
            // Fold the lowercase bits onto the capitals, and then set both cases of each letter.
            let letters = (ascii | (ascii >> (b'a' - b'A'))) & CAPITALS;
            ascii |= letters | (letters << (b'a' - b'A'));
        }
        let ascii = if is_negated { !ascii } else { ascii };
        let ignores_case = options.ignores_case && !options.has_ascii_rules;
        Self { ranges, classes, is_negated, ignores_case, ascii }
    }

    pub(super) fn contains(&self, character: char) -> bool {
        if character.is_ascii() {
            return (self.ascii >> u32::from(character)) & 1 == 1;
        }
        // The Kelvin sign is a capital `k`, but must not pass a check for `[a-z]`.
        let has_case = |it: &char| !it.is_ascii() && has_member(&self.ranges, *it);
        let is_member = has_member(&self.ranges, character)
            || self.classes.iter().any(|class| class.contains(character))
            || (self.ignores_case && list_cases(character).iter().any(has_case));
        is_member != self.is_negated
    }
}
