//! Parses PostgreSQL's advanced regular expressions.

use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use super::classes::{CharacterSet, NamedClass, SetMembers};
use super::tree::{
    LengthPreference, NodeKind, RegexAnchor, RegexNode, RegexOptions, RepeatCount, ScanDirection,
};
use crate::base::limits::REGEX_DEPTH_MAX;
use crate::base::sqlstate::INVALID_REGULAR_EXPRESSION;
use crate::base::{SqlError, SqlResult};

const ANCHORS: [(&str, RegexAnchor); 8] = [
    (r"\A", RegexAnchor::TextStart),
    (r"\Z", RegexAnchor::TextEnd),
    (r"\m", RegexAnchor::WordStart),
    (r"\M", RegexAnchor::WordEnd),
    (r"\y", RegexAnchor::WordBoundary),
    (r"\Y", RegexAnchor::NoWordBoundary),
    ("[[:<:]]", RegexAnchor::WordStart),
    ("[[:>:]]", RegexAnchor::WordEnd),
];
const BAD_ESCAPE: &str = r"invalid escape \ sequence";
const BAD_BRACKETS: &str = "brackets [] not balanced";
const BAD_PARENTHESES: &str = "parentheses () not balanced";
const BAD_COUNT: &str = "invalid repetition count(s)";

pub(super) struct ParsedRegex {
    pub(super) root: RegexNode,
    pub(super) group_count: usize,
    pub(super) ignores_case: bool,
}

/// What an escape or a member of a bracket expression stands for.
enum PatternItem {
    Character(char),
    Class(NamedClass),
    BackReference(usize),
}

fn reject(problem: &str) -> SqlError {
    error!(INVALID_REGULAR_EXPRESSION, "invalid regular expression: {problem}")
}

pub(super) fn parse_regex(pattern: &str, options: RegexOptions) -> SqlResult<ParsedRegex> {
    let mut parser = RegexParser {
        rest: pattern,
        options,
        groups: Vec::new(),
        depth: 0,
        is_in_lookaround: false,
    };
    parser.read_prefixes()?;
    let root = if parser.options.is_literal {
        let characters = parser.rest.chars().map(|it| parser.build_literal(it));
        NodeKind::Sequence(characters.collect()).into()
    } else {
        let root = parser.read_alternatives()?;
        if !parser.rest.is_empty() {
            return Err(reject(BAD_PARENTHESES));
        }
        root
    };
    let ignores_case = parser.options.ignores_case;
    Ok(ParsedRegex { root, group_count: parser.groups.len(), ignores_case })
}

struct RegexParser<'p> {
    rest: &'p str,
    options: RegexOptions,
    /// The body of each capturing group, or `None` until its closing parenthesis.
    groups: Vec<Option<Rc<RegexNode>>>,
    depth: usize,
    is_in_lookaround: bool,
}

impl RegexParser<'_> {
    fn eat(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }

    /// Takes the next character, or reports `problem` at the end of the pattern.
    fn take(&mut self, problem: &str) -> SqlResult<char> {
        let next = self.rest.chars().next().ok_or_else(|| reject(problem))?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    /// Takes a number whose length is within `digits`. Consumes nothing if there is none.
    fn take_number(&mut self, radix: u32, digits: RangeInclusive<usize>) -> Option<u32> {
        let (digits_min, digits_max) = digits.into_inner();
        let length = self.rest.chars().take(digits_max).take_while(|it| it.is_digit(radix)).count();
        if length < digits_min {
            return None;
        }
        let number = u32::from_str_radix(&self.rest[..length], radix).ok()?;
        self.rest = &self.rest[length..];
        Some(number)
    }

    fn skip_comments(&mut self) {
        loop {
            if self.options.is_expanded {
                let has_ascii_rules = self.options.has_ascii_rules;
                let is_space = |it: char| it.is_whitespace() && (it.is_ascii() || !has_ascii_rules);
                self.rest = self.rest.trim_start_matches(is_space);
            }
            let end = match self.rest.as_bytes() {
                [b'(', b'?', b'#', ..] => ')',
                [b'#', ..] if self.options.is_expanded => '\n',
                _ => return,
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    /// Reads the optional prefixes: `***=` makes the rest a literal string, `***:` selects the
    /// default syntax, and embedded options such as `(?i)` set flags.
    fn read_prefixes(&mut self) -> SqlResult<()> {
        const PROBLEM: &str = "invalid embedded option";
        if self.options.is_literal || self.eat("***=") {
            self.options.is_literal = true;
            return Ok(());
        }
        self.eat("***:");
        if self.rest.strip_prefix("(?").is_some_and(|it| it.starts_with(char::is_alphabetic)) {
            self.eat("(?");
            while !self.eat(")") {
                let flag = self.take(PROBLEM)?;
                if !self.options.apply(flag)? {
                    return Err(reject(PROBLEM));
                }
            }
        }
        Ok(())
    }

    fn build_set(&self, mut members: SetMembers) -> RegexNode {
        if members.is_negated && self.options.stops_at_lines {
            members.ranges.push(('\n', '\n'));
        }
        NodeKind::Set(Arc::new(CharacterSet::new(members, self.options))).into()
    }

    fn build_literal(&self, character: char) -> RegexNode {
        self.build_set(SetMembers { ranges: vec![(character, character)], ..SetMembers::default() })
    }

    fn read_alternatives(&mut self) -> SqlResult<RegexNode> {
        let mut branches = vec![self.read_sequence()?];
        while self.eat("|") {
            branches.push(self.read_sequence()?);
        }
        Ok(if branches.len() == 1 {
            branches.remove(0)
        } else {
            NodeKind::Alternatives(branches).into()
        })
    }

    fn read_sequence(&mut self) -> SqlResult<RegexNode> {
        let mut items = Vec::new();
        loop {
            if self.read_quantifier()?.is_some() {
                return Err(reject("quantifier operand invalid"));
            }
            if self.rest.is_empty() || self.rest.starts_with(['|', ')']) {
                return Ok(NodeKind::Sequence(items).into());
            }
            if let Some(constraint) = self.read_constraint()? {
                items.push(constraint.into());
                continue;
            }
            let atom = self.read_atom()?;
            items.push(match self.read_quantifier()? {
                Some((count, preference)) => {
                    NodeKind::Repeat(Box::new(atom), count, preference).into()
                }
                None => atom,
            });
        }
    }

    /// Reads `*`, `+`, `?` or `{m,n}`, if one is next. A following `?` makes it non-greedy. A fixed
    /// count, `{m}`, has no length preference.
    fn read_quantifier(&mut self) -> SqlResult<Option<(RepeatCount, Option<LengthPreference>)>> {
        self.skip_comments();
        let before = self.rest;
        let mut is_fixed = false;
        let count = if self.eat("*") {
            RepeatCount { min: 0, max: None }
        } else if self.eat("+") {
            RepeatCount { min: 1, max: None }
        } else if self.eat("?") {
            RepeatCount { min: 0, max: Some(1) }
        } else if self.eat("{")
            && let Some(min) = self.read_bound()
        {
            is_fixed = !self.eat(",");
            let max = if is_fixed { Some(min) } else { self.read_bound() };
            if !self.eat("}") || max.is_some_and(|max| max < min) {
                return Err(reject(BAD_COUNT));
            }
            RepeatCount { min, max }
        } else {
            // A brace without a number is an ordinary character.
            self.rest = before;
            return Ok(None);
        };
        let preference =
            if self.eat("?") { LengthPreference::Shortest } else { LengthPreference::Longest };
        Ok(Some((count, (!is_fixed).then_some(preference))))
    }

    /// PostgreSQL rejects a bound above 255. Stored constraints can have one, so only the size of
    /// the automaton limits it here.
    fn read_bound(&mut self) -> Option<usize> {
        self.skip_comments();
        let bound = self.take_number(10, 1..=6)?;
        self.skip_comments();
        Some(bound as usize)
    }

    /// Reads an anchor or a lookaround. Neither can have a quantifier.
    fn read_constraint(&mut self) -> SqlResult<Option<NodeKind>> {
        let edges = if self.options.anchors_at_lines {
            [("^", RegexAnchor::LineStart), ("$", RegexAnchor::LineEnd)]
        } else {
            [("^", RegexAnchor::TextStart), ("$", RegexAnchor::TextEnd)]
        };
        if let Some((_, anchor)) = edges.into_iter().chain(ANCHORS).find(|it| self.eat(it.0)) {
            return Ok(Some(NodeKind::Anchor(anchor)));
        }
        let Some(opening) = ["(?=", "(?!", "(?<=", "(?<!"].into_iter().find(|it| self.eat(it))
        else {
            return Ok(None);
        };
        let was_in_lookaround = std::mem::replace(&mut self.is_in_lookaround, true);
        let body = Box::new(self.read_group_body()?);
        self.is_in_lookaround = was_in_lookaround;
        let direction =
            if opening.contains('<') { ScanDirection::Backward } else { ScanDirection::Forward };
        Ok(Some(NodeKind::Lookaround { body, direction, is_negated: opening.ends_with('!') }))
    }

    fn read_group_body(&mut self) -> SqlResult<RegexNode> {
        if self.depth == REGEX_DEPTH_MAX {
            return Err(
                reject(&format!("more than {REGEX_DEPTH_MAX} levels of parentheses")).restricted()
            );
        }
        self.depth += 1;
        let body = self.read_alternatives()?;
        self.depth -= 1;
        if self.eat(")") { Ok(body) } else { Err(reject(BAD_PARENTHESES)) }
    }

    fn read_group(&mut self) -> SqlResult<RegexNode> {
        // As in PostgreSQL, parentheses inside a lookaround do not capture.
        if self.eat("?:") || self.is_in_lookaround {
            return self.read_group_body();
        }
        self.groups.push(None);
        let number = self.groups.len();
        let body = Rc::new(self.read_group_body()?);
        self.groups[number - 1] = Some(body.clone());
        Ok(NodeKind::Group(number, body).into())
    }

    fn read_atom(&mut self) -> SqlResult<RegexNode> {
        let item = match self.take(BAD_PARENTHESES)? {
            '(' => return self.read_group(),
            '[' => return self.read_brackets(),
            '.' => {
                return Ok(self.build_set(SetMembers { is_negated: true, ..SetMembers::default() }));
            }
            '\\' => self.read_escape()?,
            other => PatternItem::Character(other),
        };
        match item {
            PatternItem::Character(character) => Ok(self.build_literal(character)),
            PatternItem::Class(class) => {
                Ok(self.build_set(SetMembers { classes: vec![class], ..SetMembers::default() }))
            }
            PatternItem::BackReference(number) => match self.groups.get(number - 1) {
                Some(Some(body)) if !self.is_in_lookaround => {
                    Ok(NodeKind::BackReference(number, body.clone()).into())
                }
                _ => Err(reject("invalid backreference number")),
            },
        }
    }

    /// Reads what follows a backslash.
    fn read_escape(&mut self) -> SqlResult<PatternItem> {
        if self.rest.starts_with(|it: char| it.is_ascii_digit()) {
            return self.read_numeric_escape();
        }
        let letter = self.take(BAD_ESCAPE)?;
        if let Some(class) = NamedClass::from_escape(letter) {
            return Ok(PatternItem::Class(class));
        }
        let character = match letter {
            'a' => Some('\x07'),
            'b' => Some('\x08'),
            'B' => Some('\\'),
            'c' => char::from_u32(u32::from(self.take(BAD_ESCAPE)?) & 0x1f),
            'e' => Some('\x1b'),
            'f' => Some('\x0c'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\x0b'),
            'u' => self.take_number(16, 4..=4).and_then(char::from_u32),
            'U' => self.take_number(16, 8..=8).and_then(char::from_u32),
            'x' => self.take_number(16, 1..=usize::MAX).and_then(char::from_u32),
            _ if letter.is_ascii_alphabetic() => None,
            _ => Some(letter),
        };
        character.map(PatternItem::Character).ok_or_else(|| reject(BAD_ESCAPE))
    }

    /// Several digits are a back reference only if that group exists. Otherwise they are octal.
    fn read_numeric_escape(&mut self) -> SqlResult<PatternItem> {
        let digits = self.rest;
        if !digits.starts_with('0')
            && let Some(number) = self.take_number(10, 1..=9)
            && number as usize <= self.groups.len().max(9)
        {
            return Ok(PatternItem::BackReference(number as usize));
        }
        self.rest = digits;
        // An octal escape is at most `\377`, so it has a third digit only if that fits a byte.
        let digits_max = if digits.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        let character = self.take_number(8, 1..=digits_max).and_then(char::from_u32);
        character.map(PatternItem::Character).ok_or_else(|| reject(BAD_ESCAPE))
    }

    fn is_at_range_hyphen(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    fn read_brackets(&mut self) -> SqlResult<RegexNode> {
        const BAD_RANGE: &str = "invalid character range";
        let mut members = SetMembers { is_negated: self.eat("^"), ..SetMembers::default() };
        loop {
            match self.read_member()? {
                PatternItem::Character(first) if self.is_at_range_hyphen() => {
                    self.eat("-");
                    match self.read_member()? {
                        PatternItem::Character(last) if first <= last => {
                            members.ranges.push((first, last))
                        }
                        _ => return Err(reject(BAD_RANGE)),
                    }
                }
                PatternItem::Character(only) => members.ranges.push((only, only)),
                PatternItem::Class(class) => members.classes.push(class),
                PatternItem::BackReference(_) => return Err(reject(BAD_ESCAPE)),
            }
            // PostgreSQL rejects a hyphen after a range or class, as in `[a-z-_]`. Stored
            // constraints can have one, so it is an ordinary member here.
            if self.eat("]") {
                return Ok(self.build_set(members));
            }
        }
    }

    /// Reads one member of a bracket expression: a character, an escape, a class (`[:alpha:]`), a
    /// collating element (`[.a.]`) or an equivalence class (`[=a=]`).
    fn read_member(&mut self) -> SqlResult<PatternItem> {
        let delimiters = [("[:", ":]"), ("[.", ".]"), ("[=", "=]")];
        let Some((_, closing)) = delimiters.into_iter().find(|it| self.eat(it.0)) else {
            let next = self.take(BAD_BRACKETS)?;
            return if next == '\\' {
                self.read_escape()
            } else {
                Ok(PatternItem::Character(next))
            };
        };
        let (name, rest) = self.rest.split_once(closing).ok_or_else(|| reject(BAD_BRACKETS))?;
        self.rest = rest;
        if closing == ":]" {
            let is_any_case = self.options.ignores_case && matches!(name, "lower" | "upper");
            let class = NamedClass::from_name(if is_any_case { "alpha" } else { name });
            return class.map(PatternItem::Class).ok_or_else(|| reject("invalid character class"));
        }
        match name.parse() {
            Ok(character) => Ok(PatternItem::Character(character)),
            Err(_) => refuse!("a named collating element", "Write the character itself."),
        }
    }
}
