//! Parses `tsquery` literals, and queries as `to_tsquery`, `plainto_tsquery`, `phraseto_tsquery`
//! and `websearch_to_tsquery` do.

use super::lexemes::analyze_text;
use super::tokens::{is_alphanumeric, is_space};
use super::{TERM_CHARS_MAX, convert_to_word};
use crate::text::search::SearchNode;
use crate::text::{SearchError, SearchSyntax, TextLanguage};

/// The maximum nesting of parentheses and negations.
pub(in crate::text) const DEPTH_MAX: usize = 32;
/// The largest `N` in the phrase operator `<N>`, as in PostgreSQL.
pub(in crate::text) const DISTANCE_MAX: i32 = 16_384;
/// The maximum number of lexemes and operators. It bounds the recursion over a query.
pub(in crate::text) const QUERY_NODES_MAX: usize = 512;

/// A `tsquery` without its stop words.
#[derive(Clone, Debug)]
pub(in crate::text) enum QueryNode {
    Lexeme(QueryLexeme),
    Not(Box<QueryNode>),
    Pair(Connective, Box<[QueryNode; 2]>),
}

#[derive(Clone, Debug, Default)]
pub(in crate::text) struct QueryLexeme {
    pub(super) text: String,
    pub(super) is_prefix: bool,
    /// A bit mask of the accepted weights, in which bit 0 is A. Zero accepts all weights.
    pub(super) weights: u8,
}

/// A binary operator of a `tsquery`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connective {
    /// Both sides match.
    And,
    /// Either side matches.
    Or,
    /// The right side starts this many positions after the left side ends.
    FollowedBy(i32),
}

impl QueryNode {
    /// Converts the query to a native search that matches a superset of its documents. That search
    /// selects the index terms and the words to rank and highlight.
    pub(in crate::text) fn widen(&self) -> SearchNode {
        match self {
            Self::Lexeme(QueryLexeme { text, is_prefix: true, .. }) => {
                SearchNode::Beginning(convert_to_word(text, text))
            }
            Self::Lexeme(QueryLexeme { text, .. }) => SearchNode::Word(convert_to_word(text, text)),
            Self::Not(node) if let Self::Not(restored) = &**node => restored.widen(),
            // A negation requires no term, and an empty conjunction matches everything.
            Self::Not(_) => SearchNode::All(Vec::new()),
            Self::Pair(Connective::Or, sides) => {
                SearchNode::Any(sides.iter().map(Self::widen).collect())
            }
            Self::Pair(_, sides) => SearchNode::All(sides.iter().map(Self::widen).collect()),
        }
    }

    /// Estimates the cost of matching the query against one token. Analyzing a token costs 16.
    pub(in crate::text) fn estimate_work(&self, is_in_phrase: bool) -> usize {
        match self {
            // Phrase operands and prefixes cost more, because their positions must be merged.
            Self::Lexeme(it) if is_in_phrase || it.is_prefix => 4,
            Self::Lexeme(_) => 1,
            Self::Not(node) => 1 + node.estimate_work(is_in_phrase),
            Self::Pair(connective, sides) => {
                let is_in_phrase = is_in_phrase || matches!(connective, Connective::FollowedBy(_));
                sides.iter().map(|side| side.estimate_work(is_in_phrase)).sum()
            }
        }
    }

    /// Whether index terms alone decide a match, so that documents need no recheck.
    pub(in crate::text) fn is_decided_by_terms(&self) -> bool {
        match self {
            Self::Lexeme(it) => !it.is_prefix && it.weights == 0 && it.text.len() < TERM_CHARS_MAX,
            Self::Pair(Connective::And, sides) => sides.iter().all(Self::is_decided_by_terms),
            _ => false,
        }
    }
}

/// A part of a query. A stop word is dropped, but still takes its position in a phrase.
#[derive(Default)]
struct QueryPart {
    /// `None` if it has only stop words.
    node: Option<QueryNode>,
    /// The number of positions that dropped words occupy before and after `node`.
    gaps: (i32, i32),
}

impl QueryPart {
    fn negate(self) -> Self {
        let node = self.node.map(|node| QueryNode::Not(Box::new(node)));
        Self { node, ..self }
    }

    /// Combines two parts. In a phrase, dropped stop words add to the distance: `cat <-> the <->
    /// dog` becomes `cat <2> dog`. If a side has only stop words, its width is kept as a gap.
    fn join(self, connective: Connective, right: Self) -> Self {
        let ((before, left_gap), (right_gap, after)) = (self.gaps, right.gaps);
        let pair = |connective, sides| Some(QueryNode::Pair(connective, Box::new(sides)));
        let (node, gaps) = match (connective, self.node, right.node) {
            (Connective::FollowedBy(distance), left, right) => {
                let distance = DISTANCE_MAX.min(left_gap + distance + right_gap);
                match (left, right) {
                    (None, None) => (None, (distance, distance)),
                    (None, right) => (right, (distance, after)),
                    (left, None) => (left, (before, distance)),
                    (Some(left), Some(right)) => {
                        (pair(Connective::FollowedBy(distance), [left, right]), (before, after))
                    }
                }
            }
            (_, None, None) => (None, (before.max(after), before.max(after))),
            (_, None, node) => (node, right.gaps),
            (_, node, None) => (node, self.gaps),
            (_, Some(left), Some(right)) => (pair(connective, [left, right]), (0, 0)),
        };
        Self { node, gaps }
    }
}

/// Parses `text`, and analyzes its words if there is a `language`. A query without lexemes is
/// `None`, and matches nothing.
pub(super) fn read_query(
    language: Option<TextLanguage>,
    text: &str,
    syntax: SearchSyntax,
) -> Result<Option<QueryNode>, SearchError> {
    let mut reader = QueryReader { language, text, rest: text, lexeme_count: 0 };
    reader.skip_spaces();
    let plain = QueryLexeme::default();
    let query = match syntax {
        _ if reader.rest.is_empty() => return Ok(None),
        SearchSyntax::Plain => reader.analyze(text, &plain, false)?,
        SearchSyntax::Phrase => reader.analyze(text, &plain, true)?,
        SearchSyntax::Web => reader.read_web_query()?,
        SearchSyntax::Expression => {
            let query = reader.read_alternatives(0)?;
            if !reader.rest.is_empty() {
                return Err(reader.reject("expected `&`, `|` or `<->` between two words"));
            }
            query
        }
    };
    Ok(query.node)
}

fn is_operator(character: char) -> bool {
    matches!(character, '!' | '&' | '|' | '(' | ')' | '<')
}

/// Consumes a word from the start of `rest`. An unquoted word ends at a space, a colon or a
/// character that `is_delimiter` accepts. Returns `None` if the word is empty or unterminated.
pub(super) fn read_operand(rest: &mut &str, is_delimiter: fn(char) -> bool) -> Option<String> {
    let is_quoted = rest.starts_with('\'');
    let (mut characters, mut word) = (rest[usize::from(is_quoted)..].chars(), String::new());
    loop {
        *rest = characters.as_str();
        match characters.next() {
            None if is_quoted => return None,
            None => break,
            Some('\\') => word.push(characters.next()?),
            Some('\'') if is_quoted && rest.starts_with("''") => word.extend(characters.next()),
            Some('\'') if is_quoted => {
                *rest = characters.as_str();
                break;
            }
            Some(it) if !is_quoted && (it == ':' || is_space(it) || is_delimiter(it)) => break,
            Some(it) => word.push(it),
        }
    }
    Some(word).filter(|word| !word.is_empty())
}

/// A recursive descent parser. From lowest to highest precedence: `|`, `&`, `<N>`, `!`.
struct QueryReader<'t> {
    /// `None` for a literal, whose words are not analyzed.
    language: Option<TextLanguage>,
    text: &'t str,
    /// What has not been read yet.
    rest: &'t str,
    lexeme_count: usize,
}

impl QueryReader<'_> {
    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches(is_space);
    }

    /// Takes `symbol` and the spaces after it.
    fn eat(&mut self, symbol: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(symbol) else { return false };
        self.rest = rest.trim_start_matches(is_space);
        true
    }

    fn reject(&self, problem: &str) -> SearchError {
        SearchError::locate(problem, self.text, self.rest)
    }

    /// Tokenizes `text` into a phrase or a conjunction of lexemes, each with the prefix flag and
    /// weights of `template`.
    fn analyze(
        &mut self,
        text: &str,
        template: &QueryLexeme,
        is_phrase: bool,
    ) -> Result<QueryPart, SearchError> {
        let mut lexemes = Vec::new();
        if let Some(language) = self.language {
            analyze_text(language, text, &mut |_, text, position| lexemes.push((text, position)));
        } else {
            lexemes.push((text.to_owned(), 1));
        }
        self.lexeme_count += lexemes.len();
        if self.lexeme_count > QUERY_NODES_MAX / 2 {
            return Err(SearchError::TooComplex);
        }
        let (mut part, mut previous) = (QueryPart::default(), None);
        for (text, position) in lexemes {
            let connective = match previous.replace(position) {
                Some(previous) if is_phrase => Connective::FollowedBy(position - previous),
                _ => Connective::And,
            };
            let node = Some(QueryNode::Lexeme(QueryLexeme { text, ..template.clone() }));
            part = part.join(connective, QueryPart { node, gaps: (0, 0) });
        }
        Ok(part)
    }

    fn read_web_query(&mut self) -> Result<QueryPart, SearchError> {
        let (mut alternatives, mut all) = (QueryPart::default(), QueryPart::default());
        while !self.rest.is_empty() {
            all = all.join(Connective::And, self.read_web_operand()?);
            self.rest = self.rest.trim_start_matches(|it| is_space(it) || is_operator(it));
            if self.eat_or() {
                alternatives = alternatives.join(Connective::Or, std::mem::take(&mut all));
            }
        }
        Ok(alternatives.join(Connective::Or, all))
    }

    /// Consumes the operator `or`. It must be followed by a word boundary and then by more input.
    fn eat_or(&mut self) -> bool {
        let Some((word, rest)) = self.rest.split_at_checked(2) else { return false };
        let mut after = rest.chars();
        let is_or = word.eq_ignore_ascii_case("or")
            && after.next().is_some_and(|it| !matches!(it, '-' | '_') && !is_alphanumeric(it))
            && !after.all(is_space);
        if is_or {
            self.rest = rest;
        }
        is_or
    }

    fn read_web_operand(&mut self) -> Result<QueryPart, SearchError> {
        let rest = self.rest.trim_start_matches(|it| it == '-' || is_space(it) || is_operator(it));
        let mut negations = self.rest[..self.rest.len() - rest.len()].matches('-').count();
        // This syntax accepts any input, so a long row of dashes must not exceed the nesting limit.
        if negations >= DEPTH_MAX {
            negations %= 2;
        }
        let word;
        (word, self.rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => {
                let is_end = |it: char| matches!(it, '"' | ':') || is_space(it) || is_operator(it);
                let end = rest.char_indices().skip(1).find(|(_, it)| is_end(*it));
                rest.split_at(end.map_or(rest.len(), |(at, _)| at))
            }
        };
        let part = self.analyze(word, &QueryLexeme::default(), true)?;
        Ok((0..negations).fold(part, |part, _| part.negate()))
    }

    fn read_alternatives(&mut self, depth: usize) -> Result<QueryPart, SearchError> {
        let mut part = self.read_conjunction(depth)?;
        while self.eat("|") {
            part = part.join(Connective::Or, self.read_conjunction(depth)?);
        }
        Ok(part)
    }

    fn read_conjunction(&mut self, depth: usize) -> Result<QueryPart, SearchError> {
        let mut part = self.read_phrase(depth)?;
        while self.eat("&") {
            part = part.join(Connective::And, self.read_phrase(depth)?);
        }
        Ok(part)
    }

    fn read_phrase(&mut self, depth: usize) -> Result<QueryPart, SearchError> {
        let mut part = self.read_factor(depth)?;
        while let Some((written, rest)) =
            self.rest.strip_prefix('<').and_then(|it| it.split_once('>'))
        {
            let is_number = written.starts_with(|it: char| it.is_ascii_digit());
            let distance = if is_number { written.parse::<i32>().ok() } else { None };
            if distance > Some(DISTANCE_MAX) {
                return Err(SearchError::InvalidDistance);
            }
            let Some(distance) = distance.or((written == "-").then_some(1)) else {
                return Err(self.reject(&format!("expected `<->`, or `<0>` to `<{DISTANCE_MAX}>`")));
            };
            self.rest = rest.trim_start_matches(is_space);
            part = part.join(Connective::FollowedBy(distance), self.read_factor(depth)?);
        }
        Ok(part)
    }

    fn read_factor(&mut self, depth: usize) -> Result<QueryPart, SearchError> {
        if depth > DEPTH_MAX {
            return Err(self.reject("parentheses are nested too deeply"));
        }
        if self.eat("!") {
            return Ok(self.read_factor(depth + 1)?.negate());
        }
        if self.eat("(") {
            let part = self.read_alternatives(depth + 1)?;
            return if self.eat(")") { Ok(part) } else { Err(self.reject("missing closing `)`")) };
        }
        let word = read_operand(&mut self.rest, is_operator);
        let word = word.ok_or_else(|| self.reject("expected a word"))?;
        let mut template = QueryLexeme::default();
        if let Some(modifiers) = self.rest.strip_prefix(':') {
            self.rest = modifiers.trim_start_matches(|it| "*ABCDabcd".contains(it));
            for modifier in modifiers[..modifiers.len() - self.rest.len()].bytes() {
                match modifier.to_ascii_uppercase() {
                    b'*' => template.is_prefix = true,
                    label => template.weights |= 1 << (label - b'A'),
                }
            }
        }
        self.skip_spaces();
        self.analyze(&word, &template, true)
    }
}
