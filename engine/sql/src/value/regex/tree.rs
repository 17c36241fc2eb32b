//! The syntax tree of a regular expression, and its options.

use std::rc::Rc;
use std::sync::Arc;

use super::classes::CharacterSet;
use crate::base::SqlResult;

/// What flags and embedded options such as `(?i)` select.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RegexOptions {
    pub(super) ignores_case: bool,
    /// Whether `.` and negated brackets exclude the line break.
    pub(super) stops_at_lines: bool,
    /// Whether `^` and `$` also match at line breaks.
    pub(super) anchors_at_lines: bool,
    /// Whether white space and comments are ignored.
    pub(super) is_expanded: bool,
    pub(super) is_literal: bool,
    /// Whether only ASCII characters have a case or a class. The collation selects this.
    pub(crate) has_ascii_rules: bool,
}

impl RegexOptions {
    /// Applies one flag. Returns false if there is no such flag.
    pub(crate) fn apply(&mut self, flag: char) -> SqlResult<bool> {
        match flag {
            'c' | 'i' => self.ignores_case = flag == 'i',
            'm' | 'n' | 'p' | 's' | 'w' => {
                self.stops_at_lines = matches!(flag, 'm' | 'n' | 'p');
                self.anchors_at_lines = matches!(flag, 'm' | 'n' | 'w');
            }
            't' | 'x' => self.is_expanded = flag == 'x',
            'q' => self.is_literal = true,
            'b' | 'e' => refuse!(format!("the regular expression flag \"{flag}\""), "Omit it."),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// A condition on a position, which consumes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegexAnchor {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordBoundary,
    NoWordBoundary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanDirection {
    Forward,
    Backward,
}

/// Which match a part of a pattern takes if it has a choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LengthPreference {
    #[default]
    Longest,
    Shortest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RepeatCount {
    pub(super) min: usize,
    pub(super) max: Option<usize>,
}

impl RepeatCount {
    pub(super) const ONCE: Self = Self { min: 1, max: Some(1) };
}

pub(super) enum NodeKind {
    Set(Arc<CharacterSet>),
    Anchor(RegexAnchor),
    Lookaround {
        body: Box<RegexNode>,
        direction: ScanDirection,
        is_negated: bool,
    },
    /// A capturing group, with its number.
    Group(usize, Rc<RegexNode>),
    /// The number and the body of the group that it repeats.
    BackReference(usize, Rc<RegexNode>),
    Sequence(Vec<RegexNode>),
    Alternatives(Vec<RegexNode>),
    /// A fixed count, `{m}`, has no preference of its own.
    Repeat(Box<RegexNode>, RepeatCount, Option<LengthPreference>),
}

/// What the matching rules need to know about a node and all that it contains.
#[derive(Clone, Copy, Default)]
pub(super) struct NodeTraits {
    /// The preference of its first part that has one.
    pub(super) preference: Option<LengthPreference>,
    pub(super) has_mixed_preferences: bool,
    pub(super) has_groups: bool,
    pub(super) has_back_references: bool,
}

impl NodeTraits {
    /// Returns the traits of this node concatenated with `next`.
    pub(super) fn followed_by(self, next: Self) -> Self {
        let differs = self.preference.zip(next.preference).is_some_and(|(a, b)| a != b);
        Self {
            preference: self.preference.or(next.preference),
            has_mixed_preferences: self.has_mixed_preferences
                || next.has_mixed_preferences
                || differs,
            has_groups: self.has_groups || next.has_groups,
            has_back_references: self.has_back_references || next.has_back_references,
        }
    }

    pub(super) fn followed_by_all(self, nodes: &[RegexNode]) -> Self {
        nodes.iter().fold(self, |all, node| all.followed_by(node.traits))
    }

    /// Whether only the node's whole match matters, because it has no groups or back references.
    pub(super) fn is_opaque(self) -> bool {
        !self.has_groups && !self.has_back_references
    }
}

pub(super) struct RegexNode {
    pub(super) kind: NodeKind,
    pub(super) traits: NodeTraits,
}

impl From<NodeKind> for RegexNode {
    fn from(kind: NodeKind) -> Self {
        let none = NodeTraits::default();
        let traits = match &kind {
            NodeKind::Set(_) | NodeKind::Anchor(_) | NodeKind::Lookaround { .. } => none,
            NodeKind::Group(_, body) => NodeTraits { has_groups: true, ..body.traits },
            NodeKind::BackReference(..) => NodeTraits { has_back_references: true, ..none },
            NodeKind::Sequence(items) => none.followed_by_all(items),
            NodeKind::Alternatives(branches) => {
                // In PostgreSQL, a pattern with `|` is always greedy.
                let preference = Some(LengthPreference::Longest);
                NodeTraits { preference, ..none }.followed_by_all(branches)
            }
            // The body of `{0}` never matches, so its groups and preference do not count.
            NodeKind::Repeat(_, count, _) if count.max == Some(0) => none,
            NodeKind::Repeat(body, _, preference) => {
                NodeTraits { preference: *preference, ..none }.followed_by(body.traits)
            }
        };
        Self { kind, traits }
    }
}

impl RegexNode {
    /// Whether it can match only at the start of the text.
    pub(super) fn is_anchored(&self) -> bool {
        match &self.kind {
            NodeKind::Anchor(anchor) => *anchor == RegexAnchor::TextStart,
            NodeKind::Group(_, body) => body.is_anchored(),
            NodeKind::Sequence(items) => items.first().is_some_and(Self::is_anchored),
            NodeKind::Alternatives(branches) => branches.iter().all(Self::is_anchored),
            _ => false,
        }
    }
}
