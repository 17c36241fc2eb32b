//! Parses the `web` and `expression` search syntaxes into a [`SearchNode`] tree. A result of `None`
//! means that the input has no words. PostgreSQL's tokenizer versions use `postgres/query.rs`
//! instead.

use super::analysis::{TextAnalysis, Word, WordKind};
use super::search::{SearchError, SearchNode};
use crate::unicode17;

/// The maximum nesting of parentheses and negations.
const DEPTH_MAX: usize = 32;

/// Parses the web search syntax, in which no input is an error.
pub(crate) fn parse_web_syntax(text: &str, analysis: &TextAnalysis) -> Option<SearchNode> {
    let (mut alternatives, mut all, mut rest) = (Vec::new(), Vec::new(), text);
    loop {
        rest = rest.trim_start();
        let Some(first) = rest.chars().next() else { break };
        // A minus sign negates only at the start of a word.
        let negated = first == '-'
            && rest[1..].starts_with(|next: char| next == '"' || unicode17::is_alphanumeric(next));
        if negated {
            rest = &rest[1..];
        }
        let node;
        if let Some(quoted) = rest.strip_prefix('"') {
            (node, rest) = match quoted.split_once('"') {
                Some((phrase, after)) => {
                    (SearchNode::phrase(analysis.tokenize_query(phrase)), after)
                }
                // Without a closing quote, the user may still be typing, so match a prefix.
                None => (SearchNode::prefix_phrase(analysis.tokenize_query(quoted)), ""),
            };
        } else {
            let end = rest.find(|letter: char| letter.is_whitespace() || letter == '"');
            let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
            rest = after;
            if word.eq_ignore_ascii_case("or") && !all.is_empty() && !rest.trim_start().is_empty() {
                alternatives.extend(SearchNode::all(std::mem::take(&mut all)));
                continue;
            }
            node = parse_web_token(word, analysis);
        }
        all.extend(if negated { node.map(|node| SearchNode::Not(Box::new(node))) } else { node });
    }
    alternatives.extend(SearchNode::all(all));
    SearchNode::any(alternatives)
}

/// The node for an unquoted token, which may consist of several words, as in `e-mail`.
fn parse_web_token(token: &str, analysis: &TextAnalysis) -> Option<SearchNode> {
    let build = if token.ends_with('*') { SearchNode::prefix_phrase } else { SearchNode::phrase };
    let words = analysis.tokenize_query(token);
    let count = words.len();
    let whole = words.first().and_then(|first| first.joined.iter().find(|it| it.parts == count));
    let whole = whole.map(|joined| joined.word.clone());
    let words = without_clitics(token, words);
    // If a clitic was dropped, also accept the whole token spelled as one word: `D'Angelo` is
    // reduced to `Angelo`, but must still match `DAngelo`.
    let whole = whole.filter(|_| words.len() < count).and_then(|whole| build(vec![whole]));
    SearchNode::any(build(words).into_iter().chain(whole).collect())
}

/// Removes clitics from the `words` of `token`. These are stop words attached by an apostrophe,
/// such as the `s` of `sailor's` and the `l` of `l'école`. A matching text need not contain them.
fn without_clitics(token: &str, mut words: Vec<Word>) -> Vec<Word> {
    if token.contains(['\'', '’']) {
        let is_stop = |word: &Word| word.kind == WordKind::Stop;
        while words.len() > 1 && words.last().is_some_and(is_stop) {
            words.pop();
        }
        while words.len() > 1 && words.first().is_some_and(is_stop) {
            words.remove(0);
        }
        let count = words.len();
        for (position, word) in words.iter_mut().enumerate() {
            word.joined.retain(|joined| position + joined.parts <= count);
        }
    }
    words
}

/// Parses an expression with PostgreSQL's operators.
pub(crate) fn parse_operator_syntax(
    text: &str,
    analysis: &TextAnalysis,
) -> Result<Option<SearchNode>, SearchError> {
    let mut reader = OperatorReader { text, rest: text.trim_start(), analysis, depth: 0 };
    if reader.rest.is_empty() {
        return Ok(None);
    }
    let node = reader.read_alternatives()?;
    if !reader.rest.is_empty() {
        return Err(reader.build_error("expected `&`, `|` or `<->` between two words"));
    }
    Ok(node)
}

/// A recursive descent parser. From lowest to highest precedence: `|`, `&`, `<->`, `!`.
struct OperatorReader<'t> {
    text: &'t str,
    /// The remaining input, without leading whitespace.
    rest: &'t str,
    analysis: &'t TextAnalysis,
    depth: usize,
}

impl OperatorReader<'_> {
    /// Consumes an operator if the input starts with it, and returns whether it did.
    fn eat(&mut self, operator: &str) -> bool {
        let rest = self.rest.strip_prefix(operator);
        rest.map(|rest| self.rest = rest.trim_start()).is_some()
    }

    fn read_alternatives(&mut self) -> Result<Option<SearchNode>, SearchError> {
        let mut nodes = Vec::from_iter(self.read_conjunction()?);
        while self.eat("|") {
            nodes.extend(self.read_conjunction()?);
        }
        Ok(SearchNode::any(nodes))
    }

    fn read_conjunction(&mut self) -> Result<Option<SearchNode>, SearchError> {
        let mut nodes = Vec::from_iter(self.read_phrase()?);
        while self.eat("&") {
            nodes.extend(self.read_phrase()?);
        }
        Ok(SearchNode::all(nodes))
    }

    /// Parses a sequence of adjacent words.
    fn read_phrase(&mut self) -> Result<Option<SearchNode>, SearchError> {
        let first = self.read_factor()?;
        if !self.rest.starts_with('<') {
            return Ok(first);
        }
        let mut words = self.require_words(first)?;
        while self.eat("<->") || self.eat("<1>") {
            let next = self.read_factor()?;
            words.extend(self.require_words(next)?);
        }
        if self.rest.starts_with('<') {
            return Err(self.build_error("unsupported distance operator: only `<->` is supported"));
        }
        Ok(SearchNode::phrase(words))
    }

    fn require_words(&self, node: Option<SearchNode>) -> Result<Vec<Word>, SearchError> {
        match node {
            None => Ok(Vec::new()),
            Some(SearchNode::Word(word)) => Ok(vec![word]),
            Some(SearchNode::Phrase(words)) => Ok(words),
            Some(_) => Err(self.build_error("the operands of `<->` must be whole words")),
        }
    }

    /// Parses a negation, a parenthesized expression or a word.
    fn read_factor(&mut self) -> Result<Option<SearchNode>, SearchError> {
        if self.depth == DEPTH_MAX {
            return Err(self.build_error("parentheses are nested too deeply"));
        }
        self.depth += 1;
        let node = if self.eat("!") {
            self.read_factor()?.map(|node| SearchNode::Not(Box::new(node)))
        } else if self.eat("(") {
            let node = self.read_alternatives()?;
            if !self.eat(")") {
                return Err(self.build_error("missing closing `)`"));
            }
            node
        } else {
            self.read_word()?
        };
        self.depth -= 1;
        Ok(node)
    }

    fn read_word(&mut self) -> Result<Option<SearchNode>, SearchError> {
        let text = match self.rest.strip_prefix('\'') {
            Some(quoted) => {
                let (text, after) =
                    read_quoted(quoted).ok_or_else(|| self.build_error("missing closing `'`"))?;
                self.rest = after;
                text
            }
            None => {
                let ends = |letter: char| letter.is_whitespace() || "&|!()<>:'".contains(letter);
                let (word, after) =
                    self.rest.split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
                if word.is_empty() {
                    return Err(self.build_error("expected a word"));
                }
                self.rest = after;
                word.to_owned()
            }
        };
        let mut is_prefix = false;
        if let Some(modifiers) = self.rest.strip_prefix(':') {
            // `A` to `D` are weights, which are ignored here.
            let after = modifiers.trim_start_matches(|mark: char| "*ABCDabcd".contains(mark));
            is_prefix = modifiers[..modifiers.len() - after.len()].contains('*');
            self.rest = after;
        }
        self.rest = self.rest.trim_start();
        let text = self.analysis.normalize_operators(&text);
        let words = without_clitics(&text, self.analysis.tokenize_query(&text));
        Ok(if is_prefix { SearchNode::prefix_phrase(words) } else { SearchNode::phrase(words) })
    }

    fn build_error(&self, problem: &str) -> SearchError {
        SearchError::locate(problem, self.text, self.rest)
    }
}

/// Splits `text` at its closing quote, and unescapes doubled quotes in the first part.
fn read_quoted(text: &str) -> Option<(String, &str)> {
    let (mut found, mut rest) = (String::new(), text);
    loop {
        let (part, after) = rest.split_once('\'')?;
        found.push_str(part);
        match after.strip_prefix('\'') {
            Some(more) => {
                found.push('\'');
                rest = more;
            }
            None => return Some((found, after)),
        }
    }
}
