//! A parsed full-text query, and the index terms to look up for it.
//!
//! [`TextSearch::new`] parses a query into a tree of [`SearchNode`]s. [`TextSearch::groups`]
//! derives an index condition from the tree: an AND of [`TermGroup`]s, each an OR of terms. The
//! condition can select too many documents, so candidates are rechecked (`matching.rs`) unless
//! [`TextSearch::is_decided_by_terms`].

use std::fmt;
use std::sync::Arc;

use super::analysis::{TextAnalysis, Word, WordKind};
use super::expression;
use super::phrase::find_joined_spellings;
use super::postgres::{DEPTH_MAX, DISTANCE_MAX, QUERY_NODES_MAX, QueryNode, TextQuery};
use super::prefilter::WordPrefilter;
use super::term::{INNER_LETTERS_MIN, TermGroup, TermRange, compound_part, whole_form};

/// The maximum number of words in a search.
pub const SEARCH_WORDS_MAX: usize = 64;
/// The maximum length of a search. It bounds the memory for parsing, which takes a few hundred
/// bytes per word and happens before the word limit is checked.
pub const SEARCH_BYTES_MAX: usize = 16 << 10;

/// The maximum number of bigrams that are looked up for one *run*: unsegmented text in a script
/// such as Chinese. This many leave few candidates, which are then checked against the whole run.
const RUN_GROUPS_MAX: usize = 32;

/// The syntax of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SearchSyntax {
    /// As in a web search engine: all words, `"exact phrases"`, `-without`, `or`, and `begin*`.
    #[default]
    Web,
    /// All words, ignoring punctuation.
    Plain,
    /// The words as a phrase.
    Phrase,
    /// With the operators of PostgreSQL: `fat & (cat | rat) & !dog`, `super:*`, `a <-> b`.
    Expression,
}

impl SearchSyntax {
    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Plain => "plain",
            Self::Phrase => "phrase",
            Self::Expression => "expression",
        }
    }

    /// The SQL function that parses it.
    pub const fn sql_function(self) -> &'static str {
        match self {
            Self::Web => "websearch_to_tsquery",
            Self::Plain => "plainto_tsquery",
            Self::Phrase => "phraseto_tsquery",
            Self::Expression => "to_tsquery",
        }
    }

    /// The syntax with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Web, Self::Plain, Self::Phrase, Self::Expression]
            .into_iter()
            .find(|syntax| syntax.name() == name)
    }
}

/// Why a search is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SearchError {
    /// More than [`SEARCH_WORDS_MAX`], or than [`SEARCH_BYTES_MAX`].
    #[error(
        "search query is too long: the limit is {SEARCH_WORDS_MAX} words and {SEARCH_BYTES_MAX} \
         bytes"
    )]
    TooManyWords,
    /// A `tsquery` that is too large or too deeply nested.
    #[error(
        "search query is too complex: the limit is {QUERY_NODES_MAX} words and operators, and \
         {DEPTH_MAX} levels of nesting"
    )]
    TooComplex,
    /// A phrase operator whose distance is out of range.
    #[error("the distance in a phrase operator must be between 0 and {DISTANCE_MAX}")]
    InvalidDistance,
    /// An expression that is incomplete or has a misplaced operator.
    #[error("{0}")]
    Syntax(String),
}

impl SearchError {
    /// A syntax error at the start of `rest`, which is a suffix of `query`.
    pub(super) fn locate(problem: &str, query: &str, rest: &str) -> Self {
        let position = query[..query.len() - rest.len()].chars().count() + 1;
        Self::Syntax(format!("{problem} (at character {position} of the search query)"))
    }

    /// The SQLSTATE that reports it.
    pub const fn sqlstate(&self) -> &'static str {
        match self {
            Self::TooManyWords | Self::TooComplex => "54000",
            Self::InvalidDistance => "22023",
            Self::Syntax(_) => "42601",
        }
    }
}

/// A parsed search, which can be matched against texts.
#[derive(Clone, Debug)]
pub struct TextSearch {
    text: String,
    syntax: SearchSyntax,
    analysis: Arc<TextAnalysis>,
    /// `None` if the search has no words, and so matches nothing.
    pub(crate) root: Option<SearchNode>,
    /// `None` if any word of a text may match.
    pub(super) prefilter: Option<Arc<WordPrefilter>>,
    /// Under PostgreSQL's rules, this decides what matches, and `root` only approximates it.
    pub(super) postgres_query: Option<Arc<QueryNode>>,
}

/// A node of a query's syntax tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SearchNode {
    /// Matches any word with the same stem.
    Word(Word),
    /// Matches any word that starts with this word or has the same stem.
    Beginning(Word),
    /// Consecutive words.
    Phrase(Vec<Word>),
    /// A phrase whose last word is a prefix.
    BegunPhrase(Vec<Word>),
    All(Vec<SearchNode>),
    Any(Vec<SearchNode>),
    Not(Box<SearchNode>),
}

impl TextSearch {
    /// Parses a search for texts that use `analysis`.
    ///
    /// # Errors
    /// See [`SearchError`].
    pub fn new(
        text: &str,
        syntax: SearchSyntax,
        analysis: Arc<TextAnalysis>,
    ) -> Result<Self, SearchError> {
        if text.len() > SEARCH_BYTES_MAX {
            return Err(SearchError::TooManyWords);
        }
        if analysis.is_postgres() {
            let query = TextQuery::analyze(analysis.language(), text, syntax)?;
            return Ok(Self {
                text: text.to_owned(),
                syntax,
                ..Self::from_query(&query, analysis)?
            });
        }
        let root = match syntax {
            SearchSyntax::Web => {
                expression::parse_web_syntax(&analysis.normalize_operators(text), &analysis)
            }
            SearchSyntax::Plain => SearchNode::all_words(&analysis.tokenize_query(text)),
            SearchSyntax::Phrase => SearchNode::phrase(analysis.tokenize_query(text)),
            SearchSyntax::Expression => expression::parse_operator_syntax(text, &analysis)?,
        };
        if root.as_ref().is_some_and(|root| root.words() > SEARCH_WORDS_MAX) {
            return Err(SearchError::TooManyWords);
        }
        let root = root.map(SearchNode::without_stop_words);
        let prefilter =
            root.as_ref().and_then(|root| WordPrefilter::new(root, analysis.language()));
        let prefilter = prefilter.map(Arc::new);
        Ok(Self { text: text.to_owned(), syntax, analysis, root, prefilter, postgres_query: None })
    }

    /// A search for the lexemes of `query`, in texts whose `analysis` follows PostgreSQL. Its text
    /// only describes it: parsing that would stem the lexemes again.
    ///
    /// # Errors
    /// If it has more than [`SEARCH_WORDS_MAX`] lexemes.
    pub fn from_query(query: &TextQuery, analysis: Arc<TextAnalysis>) -> Result<Self, SearchError> {
        if query.list_lexemes().len() > SEARCH_WORDS_MAX {
            return Err(SearchError::TooManyWords);
        }
        Ok(Self {
            text: query.to_string(),
            syntax: SearchSyntax::Expression,
            analysis,
            root: query.0.as_ref().map(|root| root.widen()),
            prefilter: None,
            postgres_query: query.0.clone(),
        })
    }

    /// The search as it was written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Its syntax.
    pub fn syntax(&self) -> SearchSyntax {
        self.syntax
    }

    /// Its text analysis.
    pub fn analysis(&self) -> &Arc<TextAnalysis> {
        &self.analysis
    }

    /// The cost of matching a string, as a multiple of the cost of tokenizing it.
    pub fn work_factor(&self) -> usize {
        TextQuery(self.postgres_query.clone()).work_factor()
    }

    /// Parses the search again with another analyzer. If that fails, the result matches nothing.
    #[must_use]
    pub fn with_analysis(self, analysis: &Arc<TextAnalysis>) -> Self {
        if *self.analysis == **analysis {
            return self;
        }
        // The language of a `tsvector` field applies only to its source text, and not to a query.
        if self.analysis.is_for_vectors() && analysis.is_for_vectors() {
            return Self { analysis: analysis.clone(), ..self };
        }
        let other = Self::new(&self.text, self.syntax, analysis.clone());
        other.unwrap_or(Self { root: None, postgres_query: None, ..self })
    }

    /// Builds the index condition: every matching text has at least one term of each group. The
    /// list is empty if no term can narrow the search.
    pub fn groups(&self) -> Vec<TermGroup> {
        let mut groups = Vec::new();
        if let Some(root) = &self.root {
            root.add_required_groups(&self.analysis, &mut groups);
            // Limit the number of lookups. Dropping a group adds candidates but loses no match.
            groups.truncate(SEARCH_WORDS_MAX);
            if let (SearchNode::Word(word), [only]) = (root, &mut groups[..]) {
                only.is_exact = word.kind == WordKind::Single
                    && only.ranges.len() == 1
                    && self.postgres_query.as_ref().is_none_or(|it| it.is_decided_by_terms());
            }
        }
        groups
    }

    /// Whether every text that satisfies [`TextSearch::groups`] is a match, so that candidates from
    /// the index need no recheck.
    pub fn is_decided_by_terms(&self) -> bool {
        match &self.postgres_query {
            Some(query) => query.is_decided_by_terms(),
            None => self.root.as_ref().is_some_and(|root| root.is_decided_by_terms(&self.analysis)),
        }
    }

    /// The terms of each word that contributes to relevance.
    pub fn words(&self) -> Vec<TermGroup> {
        let mut words = Vec::new();
        if let Some(root) = &self.root {
            root.add_scored_groups(&self.analysis, &mut words);
        }
        words
    }
}

impl PartialEq for TextSearch {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.syntax == other.syntax && self.analysis == other.analysis
    }
}

impl fmt::Display for TextSearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl SearchNode {
    pub(crate) fn all(mut nodes: Vec<Self>) -> Option<Self> {
        if nodes.len() > 1 { Some(Self::All(nodes)) } else { nodes.pop() }
    }

    /// Requires each of `words`, by itself or as part of a joined spelling (`wifi` for `Wi-Fi`).
    fn all_words(words: &[Word]) -> Option<Self> {
        let spellings = |(position, word): (usize, &Word)| {
            let mut nodes = vec![Self::Word(word.clone())];
            // Give a stop word no alternatives, so that `without_stop_words` can drop it.
            if word.kind != WordKind::Stop {
                let joined = find_joined_spellings(words, position).into_iter();
                nodes.extend(joined.map(|(joined, _)| Self::Word(joined.clone())));
            }
            Self::any(nodes)
        };
        Self::all(words.iter().enumerate().filter_map(spellings).collect())
    }

    pub(crate) fn any(mut nodes: Vec<Self>) -> Option<Self> {
        if nodes.len() > 1 { Some(Self::Any(nodes)) } else { nodes.pop() }
    }

    pub(crate) fn phrase(mut words: Vec<Word>) -> Option<Self> {
        if words.len() > 1 { Some(Self::Phrase(words)) } else { words.pop().map(Self::Word) }
    }

    pub(crate) fn prefix_phrase(mut words: Vec<Word>) -> Option<Self> {
        if words.len() > 1 {
            Some(Self::BegunPhrase(words))
        } else {
            words.pop().map(Self::Beginning)
        }
    }

    /// The number of words, for [`SEARCH_WORDS_MAX`].
    fn words(&self) -> usize {
        match self {
            // A joined spelling is an alternative to words that are already counted.
            Self::Word(word) | Self::Beginning(word) => usize::from(word.kind != WordKind::Joined),
            Self::Phrase(words) | Self::BegunPhrase(words) => words.len(),
            Self::All(nodes) | Self::Any(nodes) => nodes.iter().map(Self::words).sum(),
            Self::Not(node) => node.words(),
        }
    }

    fn is_decided_by_terms(&self, analysis: &TextAnalysis) -> bool {
        match self {
            Self::Word(word) if word.kind == WordKind::Single => {
                build_word_groups(word, analysis).iter().all(|group| group.ranges.len() == 1)
            }
            Self::All(nodes) => nodes.iter().all(|node| node.is_decided_by_terms(analysis)),
            _ => false,
        }
    }

    fn is_stop_word(&self) -> bool {
        matches!(self, Self::Word(word) | Self::Beginning(word) if word.kind == WordKind::Stop)
    }

    /// Removes the stop words from each conjunction, unless it consists only of stop words.
    fn without_stop_words(self) -> Self {
        let each = |nodes: Vec<Self>| -> Vec<Self> {
            nodes.into_iter().map(Self::without_stop_words).collect()
        };
        match self {
            Self::All(nodes) => {
                let mut nodes = each(nodes);
                if !nodes.iter().all(Self::is_stop_word) {
                    nodes.retain(|node| !node.is_stop_word());
                }
                match nodes.len() {
                    1 => nodes.remove(0),
                    _ => Self::All(nodes),
                }
            }
            Self::Any(nodes) => Self::Any(each(nodes)),
            Self::Not(node) => Self::Not(Box::new(node.without_stop_words())),
            node => node,
        }
    }

    /// Adds the term groups that every match of this node must satisfy.
    fn add_required_groups(&self, analysis: &TextAnalysis, groups: &mut Vec<TermGroup>) {
        match self {
            Self::Word(word) => groups.extend(build_word_groups(word, analysis)),
            Self::Beginning(word) => groups.extend(build_prefix_groups(word, analysis)),
            Self::Phrase(words) => {
                groups.extend(build_phrase_groups(words, words.len(), false, analysis));
            }
            Self::BegunPhrase(words) => {
                let Some((last, before)) = words.split_last() else { return };
                let required =
                    if may_end_in_stop_word(last, before) { before.len() } else { words.len() };
                groups.extend(build_phrase_groups(words, required, true, analysis));
            }
            Self::All(nodes) => {
                nodes.iter().for_each(|node| node.add_required_groups(analysis, groups))
            }
            Self::Any(nodes) => {
                // Unite one required group of each alternative. If an alternative has none, the
                // index cannot narrow this node.
                let first = |node: &Self| {
                    let mut groups = Vec::new();
                    node.add_required_groups(analysis, &mut groups);
                    (!groups.is_empty()).then(|| groups.swap_remove(0))
                };
                let all = nodes.iter().map(first).collect::<Option<Vec<_>>>();
                groups.extend(all.and_then(|all| all.into_iter().reduce(TermGroup::or)));
            }
            Self::Not(_) => {}
        }
    }

    /// Adds the term groups of all words that are not negated, for scoring.
    fn add_scored_groups(&self, analysis: &TextAnalysis, words: &mut Vec<TermGroup>) {
        match self {
            Self::Word(word) => words.extend(build_word_groups(word, analysis)),
            Self::Beginning(word) => words.extend(build_prefix_groups(word, analysis)),
            Self::Phrase(all) => {
                words.extend(build_phrase_groups(all, all.len(), false, analysis));
            }
            Self::BegunPhrase(all) => {
                words.extend(build_phrase_groups(all, all.len(), true, analysis));
            }
            Self::All(nodes) | Self::Any(nodes) => {
                nodes.iter().for_each(|node| node.add_scored_groups(analysis, words));
            }
            Self::Not(_) => {}
        }
    }
}

/// Whether the `last` word of a prefix phrase may match a stop word, which has no index term. This
/// is allowed if `last` is itself a stop word, or if a word `before` it can be looked up instead.
pub(super) fn may_end_in_stop_word(last: &Word, before: &[Word]) -> bool {
    last.kind == WordKind::Stop || before.iter().any(|word| word.kind != WordKind::Stop)
}

/// Builds the term groups for the first `count` words of a phrase. Each group also includes the
/// joined spellings that cover its word (`wifi` for `Wi-Fi`), because a text may use those instead.
/// With `is_prefix`, the phrase's last word may be incomplete.
fn build_phrase_groups(
    words: &[Word],
    count: usize,
    is_prefix: bool,
    analysis: &TextAnalysis,
) -> Vec<TermGroup> {
    let groups_up_to = |word: &Word, end: usize| {
        if is_prefix && end == words.len() {
            build_prefix_groups(word, analysis)
        } else {
            build_word_groups(word, analysis)
        }
    };
    let mut groups = Vec::new();
    for (position, word) in words.iter().enumerate().take(count) {
        for word_group in groups_up_to(word, position + 1) {
            let joined = find_joined_spellings(words, position).into_iter();
            let joined = joined.flat_map(|(joined, end)| groups_up_to(joined, end));
            groups.push(joined.fold(word_group, TermGroup::or));
        }
    }
    groups
}

/// Builds the term groups that find `word`: its stems, or one group for each bigram of a run.
fn build_word_groups(word: &Word, analysis: &TextAnalysis) -> Vec<TermGroup> {
    match word.kind {
        WordKind::Stop => Vec::new(),
        WordKind::Single | WordKind::Joined => {
            let exact = |stem: &str| TermRange::Exact(stem.to_owned());
            let mut ranges: Vec<TermRange> = word.stems().map(exact).collect();
            if analysis.splits_compounds() {
                let inner = word.stems().filter(|stem| stem.chars().count() >= INNER_LETTERS_MIN);
                ranges.extend(inner.map(|stem| TermRange::Beginning(compound_part(stem))));
            }
            vec![TermGroup::new(ranges)]
        }
        WordKind::Run => {
            let letters: Vec<char> = word.form.chars().collect();
            match &letters[..] {
                [only] => vec![TermGroup::new(vec![TermRange::Beginning(only.to_string())])],
                letters => {
                    let pair = |pair: &[char]| TermRange::Exact(pair.iter().collect());
                    let pairs = letters.windows(2).take(RUN_GROUPS_MAX);
                    pairs.map(|two| TermGroup::new(vec![pair(two)])).collect()
                }
            }
        }
    }
}

/// Builds the term groups that find all words that start with `word`.
fn build_prefix_groups(word: &Word, analysis: &TextAnalysis) -> Vec<TermGroup> {
    if word.kind == WordKind::Run {
        return build_word_groups(word, analysis);
    }
    if analysis.is_postgres() {
        return vec![TermGroup::new(vec![TermRange::Beginning(word.stem.clone())])];
    }
    let form = &word.form;
    // The index stores stems, and a matching word's stem can be shorter than the prefix, so also
    // look up each shorter prefix. `whole_form` finds words that do not start with their stem.
    let ends = form.char_indices().map(|(at, _)| at).skip(1);
    let mut ranges: Vec<TermRange> =
        ends.map(|end| TermRange::Exact(form[..end].to_owned())).collect();
    ranges.extend([TermRange::Beginning(form.clone()), TermRange::Beginning(whole_form(form))]);
    ranges.extend(build_word_groups(word, analysis).into_iter().flat_map(|group| group.ranges));
    vec![TermGroup::new(ranges)]
}
