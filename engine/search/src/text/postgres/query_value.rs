//! PostgreSQL's `tsquery` type: construction, operators, ordering and output.

use std::collections::BTreeSet;
use std::fmt::{self, Write};
use std::sync::Arc;

use super::query::{
    Connective, DEPTH_MAX, DISTANCE_MAX, QUERY_NODES_MAX, QueryLexeme, QueryNode, read_query,
};
use super::vector::write_lexeme;
use crate::text::{SEARCH_BYTES_MAX, SearchError, SearchSyntax, TextAnalysis, TextLanguage};

/// Lexemes that are joined by operators. It is displayed as in PostgreSQL, such as `'fat' & 'cat'`.
/// An empty query matches nothing.
#[derive(Clone, Debug, Default)]
pub struct TextQuery(pub(in crate::text) Option<Arc<QueryNode>>);

/// An operand or operator of a [`TextQuery`].
#[derive(Clone, Copy, Debug)]
pub enum QueryItem<'a> {
    /// An operand.
    Lexeme {
        /// The lexeme.
        text: &'a str,
        /// Whether it matches as a prefix.
        is_prefix: bool,
        /// A bit mask of the accepted weights, in which bit 0 is A.
        weights: u8,
    },
    /// A negation.
    Not,
    /// A binary operator.
    Pair(Connective),
}

impl TextQuery {
    /// Enforces the limits of the parser, so that the text of every query can be read back.
    pub(super) fn from_root(root: Option<QueryNode>) -> Result<Self, SearchError> {
        let query = Self(root.map(Arc::new));
        let nesting = query.0.as_ref().map_or(0, |root| root.measure_nesting(0));
        if query.count_nodes() > QUERY_NODES_MAX || nesting > DEPTH_MAX {
            return Err(SearchError::TooComplex);
        }
        Ok(query)
    }

    /// Reads a literal, whose words are lexemes as they are written.
    pub fn parse(literal: &str) -> Result<Self, SearchError> {
        Self::from_root(read_query(None, literal, SearchSyntax::Expression)?)
    }

    /// `to_tsquery` and its variants.
    pub fn analyze(
        language: TextLanguage,
        text: &str,
        syntax: SearchSyntax,
    ) -> Result<Self, SearchError> {
        if text.len() > SEARCH_BYTES_MAX {
            return Err(SearchError::TooManyWords);
        }
        Self::from_root(read_query(Some(language), text, syntax)?)
    }

    /// The operators `&&`, `||` and `<->`. An empty operand is left out.
    pub fn join(&self, connective: Connective, right: &Self) -> Result<Self, SearchError> {
        if matches!(connective, Connective::FollowedBy(it) if !(0..=DISTANCE_MAX).contains(&it)) {
            return Err(SearchError::InvalidDistance);
        }
        let left = self.0.as_deref().cloned();
        Self::from_root(QueryNode::join(left, connective, right.0.as_deref().cloned()))
    }

    /// The operator `!!`.
    pub fn negate(&self) -> Result<Self, SearchError> {
        Self::from_root(self.0.as_deref().map(|root| QueryNode::Not(Box::new(root.clone()))))
    }

    /// The operator `@>`: whether it has every lexeme of `other`.
    pub fn contains(&self, other: &Self) -> bool {
        let own: BTreeSet<_> = self.list_lexemes().into_iter().map(|it| &it.text).collect();
        other.list_lexemes().iter().all(|it| own.contains(&it.text))
    }

    /// The function `querytree`: the part that an index can look up, or `T` if there is none.
    pub fn describe_indexable_part(&self) -> String {
        let Some(root) = self.0.as_deref() else { return String::new() };
        match root.without_negations() {
            None => "T".to_owned(),
            Some(part) => Self(Some(Arc::new(part))).to_string(),
        }
    }

    /// Whether `value` matches. It is plain text or a stored `tsvector`, as `analysis` says.
    pub fn matches(&self, analysis: &TextAnalysis, value: &str) -> bool {
        self.0.as_ref().is_some_and(|root| root.matches(analysis, value))
    }

    /// The cost of matching a string, as a multiple of the cost of tokenizing it.
    pub fn work_factor(&self) -> usize {
        // In the units of `estimate_work`, analyzing one token costs 16.
        1 + self.0.as_ref().map_or(0, |root| root.estimate_work(false) / 16)
    }

    /// The number of lexemes and operators.
    pub fn count_nodes(&self) -> usize {
        self.list_nodes().len()
    }

    /// Lists the nodes in prefix order: operator, right operand, left operand.
    pub(super) fn list_nodes(&self) -> Vec<&QueryNode> {
        let mut nodes = Vec::new();
        let mut pending = Vec::from_iter(self.0.as_deref());
        while let Some(node) = pending.pop() {
            nodes.push(node);
            match node {
                QueryNode::Lexeme(_) => {}
                QueryNode::Not(operand) => pending.push(operand),
                QueryNode::Pair(_, sides) => pending.extend(sides.iter()),
            }
        }
        nodes
    }

    /// Lists the operands and operators in the order of PostgreSQL's binary format.
    pub fn list_items(&self) -> Vec<QueryItem<'_>> {
        let items = self.list_nodes().into_iter().map(|node| match node {
            QueryNode::Lexeme(QueryLexeme { text, is_prefix, weights }) => {
                QueryItem::Lexeme { text, is_prefix: *is_prefix, weights: *weights }
            }
            QueryNode::Not(_) => QueryItem::Not,
            QueryNode::Pair(connective, _) => QueryItem::Pair(*connective),
        });
        items.collect()
    }

    pub(in crate::text) fn list_lexemes(&self) -> Vec<&QueryLexeme> {
        let lexemes = self.list_nodes().into_iter().filter_map(|node| match node {
            QueryNode::Lexeme(lexeme) => Some(lexeme),
            _ => None,
        });
        lexemes.collect()
    }

    /// Builds a key whose byte order is PostgreSQL's `tsquery` order: by the number of nodes, by
    /// the size of the lexemes, and then node by node. Weights and prefix marks do not count.
    pub fn build_sort_key(&self) -> Vec<u8> {
        let nodes = self.list_nodes();
        let bytes: usize = self.list_lexemes().iter().map(|it| it.text.len() + 1).sum();
        let mut key = [nodes.len(), bytes].map(|it| (it as u64).to_be_bytes()).concat();
        if let Some(root) = &self.0 {
            root.write_sort_key(&mut key);
        }
        key
    }
}

impl Connective {
    fn precedence(self) -> u8 {
        match self {
            Self::Or => 1,
            Self::And => 2,
            Self::FollowedBy(_) => 3,
        }
    }

    /// The precedence that a right operand needs to do without parentheses. Phrases are not
    /// associative.
    fn right_precedence(self) -> u8 {
        self.precedence() + u8::from(matches!(self, Self::FollowedBy(_)))
    }
}

// The first byte of each kind of node in a sort key.
const PHRASE_RANK: u8 = 0;
const OR_RANK: u8 = 1;
const AND_RANK: u8 = 2;
const NOT_RANK: u8 = 3;
const LEXEME_RANK: u8 = 4;

const CRC32_POLYNOMIAL: u32 = 0xedb8_8320;

const NOT_PRECEDENCE: u8 = 4;

/// The checksum by which PostgreSQL orders lexemes. It takes the table of the reflected CRC-32, but
/// shifts to the left.
pub(super) fn compute_checksum(lexeme: &str) -> u32 {
    let look_up =
        |index: u32| (0..8).fold(index, |it, _| (it >> 1) ^ ((it & 1) * CRC32_POLYNOMIAL));
    !lexeme.bytes().fold(u32::MAX, |sum, byte| look_up((sum >> 24) ^ u32::from(byte)) ^ (sum << 8))
}

impl QueryNode {
    fn join(left: Option<Self>, connective: Connective, right: Option<Self>) -> Option<Self> {
        match (left, right) {
            (Some(left), Some(right)) => Some(Self::Pair(connective, Box::new([left, right]))),
            (left, right) => left.or(right),
        }
    }

    /// Removes the negated parts, and each `|` that has a fully removed operand.
    fn without_negations(&self) -> Option<Self> {
        match self {
            Self::Lexeme(_) => Some(self.clone()),
            Self::Not(_) => None,
            Self::Pair(connective, sides) => {
                let left = sides[0].without_negations();
                let right = sides[1].without_negations();
                if *connective == Connective::Or && (left.is_none() || right.is_none()) {
                    return None;
                }
                Self::join(left, *connective, right)
            }
        }
    }

    /// Appends this node's key. PostgreSQL compares the operator, the right operand, the left
    /// operand and then the distance, which is inverted because longer distances sort first.
    fn write_sort_key(&self, key: &mut Vec<u8>) {
        match self {
            Self::Pair(connective, sides) => {
                let (rank, distance) = match connective {
                    Connective::FollowedBy(distance) => (PHRASE_RANK, *distance),
                    Connective::Or => (OR_RANK, 0),
                    Connective::And => (AND_RANK, 0),
                };
                key.push(rank);
                sides[1].write_sort_key(key);
                sides[0].write_sort_key(key);
                key.extend((!distance).to_be_bytes());
            }
            Self::Not(operand) => {
                key.push(NOT_RANK);
                operand.write_sort_key(key);
            }
            Self::Lexeme(lexeme) => {
                key.push(LEXEME_RANK);
                // Checksums sort as signed numbers, in descending order.
                key.extend((compute_checksum(&lexeme.text) ^ (u32::MAX >> 1)).to_be_bytes());
                key.extend(lexeme.text.bytes().chain([0]));
            }
        }
    }

    /// The nesting of parentheses and negations in what [`Self::write`] prints.
    fn measure_nesting(&self, precedence_min: u8) -> usize {
        match self {
            Self::Lexeme(_) => 0,
            Self::Not(operand) => 1 + operand.measure_nesting(NOT_PRECEDENCE),
            Self::Pair(connective, sides) => {
                let left = sides[0].measure_nesting(connective.precedence());
                let right = sides[1].measure_nesting(connective.right_precedence());
                usize::from(connective.precedence() < precedence_min) + left.max(right)
            }
        }
    }

    /// Prints the node, in parentheses if its operator binds more weakly than `precedence_min`.
    fn write(&self, f: &mut fmt::Formatter<'_>, precedence_min: u8) -> fmt::Result {
        match self {
            Self::Lexeme(lexeme) => write!(f, "{lexeme}"),
            Self::Not(operand) => {
                f.write_char('!')?;
                operand.write(f, NOT_PRECEDENCE)
            }
            Self::Pair(connective, _) if connective.precedence() < precedence_min => {
                f.write_str("( ")?;
                self.write(f, 0)?;
                f.write_str(" )")
            }
            Self::Pair(connective, sides) => {
                sides[0].write(f, connective.precedence())?;
                match connective {
                    Connective::And => f.write_str(" & ")?,
                    Connective::Or => f.write_str(" | ")?,
                    Connective::FollowedBy(1) => f.write_str(" <-> ")?,
                    Connective::FollowedBy(distance) => write!(f, " <{distance}> ")?,
                }
                sides[1].write(f, connective.right_precedence())
            }
        }
    }
}

impl fmt::Display for QueryLexeme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_lexeme(f, &self.text)?;
        if self.is_prefix {
            f.write_str(":*")?;
        } else if self.weights != 0 {
            f.write_char(':')?;
        }
        let mut labels = "ABCD".char_indices().filter(|(bit, _)| self.weights & (1 << bit) != 0);
        labels.try_for_each(|(_, label)| f.write_char(label))
    }
}

impl fmt::Display for TextQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|root| root.write(f, 0))
    }
}
