//! Implements `ts_rewrite(query, target, substitute)`: with the target `a` and the substitute `c`,
//! the query `a & b` becomes `b & c`.
//!
//! A target matches regardless of the order of the operands of `&` and `|`, so the query and the
//! target are first flattened and sorted. As in PostgreSQL, the result keeps that order.

use std::cmp::Reverse;

use super::query::{Connective, QUERY_NODES_MAX, QueryLexeme, QueryNode};
use super::query_value::{TextQuery, compute_checksum};
use crate::text::SearchError;

/// The kinds of terms, in the order in which they sort.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TermKind {
    Phrase,
    Or,
    And,
    Not,
    Lexeme,
}

/// A node with any number of operands, which are listed from right to left.
#[derive(Clone)]
struct QueryTerm<'q> {
    source: &'q QueryNode,
    operands: Vec<QueryTerm<'q>>,
    /// Whether the rewrite inserted this term, which must not be rewritten again.
    is_substitute: bool,
}

/// The key by which terms are sorted and compared.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TermKey<'q> {
    kind: TermKind,
    operand_count: Reverse<usize>,
    operands: Vec<TermKey<'q>>,
    /// The distance of a phrase, or the checksum of a lexeme.
    number: Reverse<i32>,
    text: &'q str,
}

impl<'q> QueryTerm<'q> {
    fn new(source: &'q QueryNode) -> Self {
        let operands = match source {
            QueryNode::Lexeme(_) => Vec::new(),
            QueryNode::Not(operand) => vec![Self::new(operand)],
            QueryNode::Pair(_, sides) => vec![Self::new(&sides[1]), Self::new(&sides[0])],
        };
        Self { source, operands, is_substitute: false }
    }

    fn kind(&self) -> TermKind {
        match self.source {
            QueryNode::Pair(Connective::FollowedBy(_), _) => TermKind::Phrase,
            QueryNode::Pair(Connective::Or, _) => TermKind::Or,
            QueryNode::Pair(Connective::And, _) => TermKind::And,
            QueryNode::Not(_) => TermKind::Not,
            QueryNode::Lexeme(_) => TermKind::Lexeme,
        }
    }

    fn is_commutative(&self) -> bool {
        matches!(self.kind(), TermKind::And | TermKind::Or)
    }

    fn build_key(&self) -> TermKey<'q> {
        let (number, text) = match self.source {
            QueryNode::Pair(Connective::FollowedBy(distance), _) => (*distance, ""),
            QueryNode::Lexeme(QueryLexeme { text, .. }) => {
                (compute_checksum(text).cast_signed(), text.as_str())
            }
            _ => (0, ""),
        };
        TermKey {
            kind: self.kind(),
            operand_count: Reverse(self.operands.len()),
            operands: self.operands.iter().map(Self::build_key).collect(),
            number: Reverse(number),
            text,
        }
    }

    /// Merges nested `&` or `|` operators: `a & (b & c)` becomes one term with three operands.
    fn flatten(mut self) -> Self {
        for operand in std::mem::take(&mut self.operands) {
            let operand = operand.flatten();
            if self.is_commutative() && operand.kind() == self.kind() {
                self.operands.extend(operand.operands);
            } else {
                self.operands.push(operand);
            }
        }
        self
    }

    fn sort(&mut self) {
        self.operands.iter_mut().for_each(Self::sort);
        if self.is_commutative() {
            self.operands.sort_by_cached_key(Self::build_key);
        }
    }

    /// Builds a binary tree. `None` if all lexemes were removed.
    fn build_node(&self) -> Option<QueryNode> {
        let mut operands = self.operands.iter().filter_map(Self::build_node);
        match self.source {
            QueryNode::Lexeme(_) => Some(self.source.clone()),
            QueryNode::Not(_) => Some(QueryNode::Not(Box::new(operands.next()?))),
            QueryNode::Pair(connective, _) => {
                // PostgreSQL pairs the first two operands, and then adds the others from the end.
                let first = [operands.next(), operands.next()].into_iter().flatten();
                first
                    .chain(operands.rev())
                    .reduce(|right, left| QueryNode::Pair(*connective, Box::new([left, right])))
            }
        }
    }
}

struct QueryRewriter<'q> {
    target: TermKey<'q>,
    substitute: Option<QueryTerm<'q>>,
    /// How many more substitutes fit within `QUERY_NODES_MAX`.
    substitutes_left: usize,
}

impl<'q> QueryRewriter<'q> {
    fn copy_substitute(&mut self) -> Result<Option<QueryTerm<'q>>, SearchError> {
        self.substitutes_left =
            self.substitutes_left.checked_sub(1).ok_or(SearchError::TooComplex)?;
        Ok(self.substitute.clone())
    }

    /// Replaces the target within `term`. Returns `None` if an empty substitute replaces all of it.
    fn rewrite(&mut self, mut term: QueryTerm<'q>) -> Result<Option<QueryTerm<'q>>, SearchError> {
        if term.is_substitute {
            return Ok(Some(term));
        }
        if term.build_key() == self.target {
            return self.copy_substitute();
        }

        // The target can also match a subset of the operands, as `a & b` does in `a & b & c`.
        if term.is_commutative() && term.kind() == self.target.kind {
            // Both lists are sorted, so one pass removes the target's operands from `others`. The
            // target matches if none of its operands is left in `wanted`.
            let mut wanted = self.target.operands.iter().peekable();
            let mut others = term.operands.clone();
            others.retain(|operand| wanted.next_if(|key| **key == operand.build_key()).is_none());
            if wanted.peek().is_none() {
                others.extend(self.copy_substitute()?);
                term.operands = others;
                term.sort();
            }
        }
        for operand in std::mem::take(&mut term.operands) {
            term.operands.extend(self.rewrite(operand)?);
        }
        Ok(Some(term))
    }
}

impl TextQuery {
    /// Replaces each occurrence of `target`. The work is at most the product of this query's size
    /// and its number of nodes.
    pub fn rewrite(&self, target: &Self, substitute: &Self) -> Result<Self, SearchError> {
        let (Some(root), Some(target)) = (self.0.as_deref(), target.0.as_deref()) else {
            return Ok(self.clone());
        };
        let [root, target] = [root, target].map(|node| {
            let mut term = QueryTerm::new(node).flatten();
            term.sort();
            term
        });
        let mut rewriter = QueryRewriter {
            target: target.build_key(),
            substitute: substitute
                .0
                .as_deref()
                .map(|it| QueryTerm { is_substitute: true, ..QueryTerm::new(it) }),
            substitutes_left: QUERY_NODES_MAX / substitute.count_nodes().max(1),
        };
        Self::from_root(rewriter.rewrite(root)?.and_then(|term| term.build_node()))
    }
}
