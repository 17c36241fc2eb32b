//! Runs a part of an automaton over a string, and charges at each character.
//!
//! All live paths advance together, one character per round. When several reach a state in the same
//! round, only the one that started first survives, so there is no backtracking.

use std::ops::Range;
use std::sync::Arc;

use super::classes::{CharacterSet, NamedClass};
use super::compiler::{CompiledRegex, EdgeLabel, StateSpan};
use super::tree::{LengthPreference, RegexAnchor, ScanDirection};
use crate::base::SqlResult;
use crate::value::SqlMeter;

/// How many visited edges count as one work unit.
const VISITS_PER_UNIT: usize = 8;
/// The cost of starting a scan.
const SCAN_UNITS: usize = 2;

/// Where a search counts its work and memory.
pub(crate) trait RegexBudget {
    /// Counts work units. Fails at a limit, a timeout or a cancellation.
    fn spend_units(&mut self, units: usize) -> SqlResult<()>;
    fn memory(&mut self) -> &mut SqlMeter;
}

/// A compiled pattern with the scratch space of one session.
pub(crate) struct ActiveRegex {
    regex: Arc<CompiledRegex>,
    /// The last round in which each state was visited.
    visited_in: Vec<u64>,
    round: u64,
}

impl ActiveRegex {
    pub(crate) fn new(regex: Arc<CompiledRegex>) -> Self {
        Self { visited_in: vec![0; regex.first_edges.len()], regex, round: 0 }
    }

    pub(crate) fn search<'s>(
        &'s mut self,
        text: &'s str,
        budget: &'s mut dyn RegexBudget,
    ) -> RegexSearch<'s> {
        let Self { regex, visited_in, round } = self;
        RegexSearch { regex, visited_in, round, text, budget }
    }
}

/// A pattern and the string that it is matched against. Positions are byte offsets.
pub(crate) struct RegexSearch<'s> {
    pub(super) regex: &'s CompiledRegex,
    visited_in: &'s mut [u64],
    round: &'s mut u64,
    pub(super) text: &'s str,
    pub(super) budget: &'s mut dyn RegexBudget,
}

#[derive(Clone, Copy)]
struct LivePath {
    state: usize,
    /// The position at which it started.
    origin: usize,
}

/// One pass over the string.
struct ScanState<'s> {
    direction: ScanDirection,
    goal: usize,
    at: usize,
    /// The paths to follow in this round, with the earliest origin last.
    pending: Vec<LivePath>,
    /// The paths that continue if the next character is in their set, earliest origin first.
    waiting: Vec<(&'s CharacterSet, LivePath)>,
}

impl ScanState<'_> {
    fn new(states: StateSpan, direction: ScanDirection, at: usize) -> Self {
        let (state, goal) = match direction {
            ScanDirection::Forward => (states.entry, states.exit),
            ScanDirection::Backward => (states.exit, states.entry),
        };
        let pending = vec![LivePath { state, origin: at }];
        Self { direction, goal, at, pending, waiting: Vec::new() }
    }

    /// Consumes one character. Returns false at the end of `text`.
    fn advance(&mut self, text: &str) -> bool {
        let next = match self.direction {
            ScanDirection::Forward => text[self.at..].chars().next(),
            ScanDirection::Backward => text[..self.at].chars().next_back(),
        };
        let Some(next) = next else { return false };
        match self.direction {
            ScanDirection::Forward => self.at += next.len_utf8(),
            ScanDirection::Backward => self.at -= next.len_utf8(),
        }
        while let Some((set, path)) = self.waiting.pop() {
            if set.contains(next) {
                self.pending.push(path);
            }
        }
        true
    }
}

impl<'s> RegexSearch<'s> {
    fn is_at_anchor(&self, anchor: RegexAnchor, at: usize) -> bool {
        let (before, after) = self.text.split_at(at);
        let word = NamedClass::WORD.with_rules(self.regex.has_ascii_rules);
        let follows_word = || before.ends_with(|it| word.contains(it));
        let precedes_word = || after.starts_with(|it| word.contains(it));
        match anchor {
            RegexAnchor::TextStart => before.is_empty(),
            RegexAnchor::TextEnd => after.is_empty(),
            RegexAnchor::LineStart => before.is_empty() || before.ends_with('\n'),
            RegexAnchor::LineEnd => after.is_empty() || after.starts_with('\n'),
            RegexAnchor::WordStart => !follows_word() && precedes_word(),
            RegexAnchor::WordEnd => follows_word() && !precedes_word(),
            RegexAnchor::WordBoundary => follows_word() != precedes_word(),
            RegexAnchor::NoWordBoundary => follows_word() == precedes_word(),
        }
    }

    /// Follows the pending paths until they need a character. Returns the origin of the path that
    /// reached the goal, if any.
    fn run_round(&mut self, scan: &mut ScanState<'s>) -> SqlResult<Option<usize>> {
        *self.round += 1;
        // A lookaround runs rounds of its own, but on other states.
        let round = *self.round;
        let regex = self.regex;
        let side = scan.direction as usize;
        let mut visits = 0;
        let mut matched = None;
        while let Some(LivePath { state, origin }) = scan.pending.pop() {
            if std::mem::replace(&mut self.visited_in[state], round) == round {
                continue;
            }
            if state == scan.goal {
                matched = Some(origin);
                continue;
            }
            let mut next_edge = regex.first_edges[state][side];
            while let Some(edge) = next_edge.map(|id| &regex.edges[id as usize]) {
                next_edge = edge.siblings[side];
                visits += 1;
                let path = LivePath { state: edge.targets[side], origin };
                let is_open = match &edge.label {
                    EdgeLabel::Set(set) => {
                        visits += set.classes.len();
                        scan.waiting.push((set.as_ref(), path));
                        continue;
                    }
                    EdgeLabel::Empty => true,
                    EdgeLabel::Anchor(anchor) => self.is_at_anchor(*anchor, scan.at),
                    EdgeLabel::Lookaround { body, direction, is_negated } => {
                        self.can_finish(ScanState::new(*body, *direction, scan.at))? != *is_negated
                    }
                };
                if is_open {
                    scan.pending.push(path);
                }
            }
        }
        self.budget.spend_units(1 + visits / VISITS_PER_UNIT)?;
        Ok(matched)
    }

    /// Whether any path of `scan` reaches its goal. This tests the body of a lookaround.
    fn can_finish(&mut self, mut scan: ScanState<'s>) -> SqlResult<bool> {
        self.budget.spend_units(SCAN_UNITS)?;
        while self.run_round(&mut scan)?.is_none() {
            if !scan.advance(self.text) || scan.pending.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Runs `states` from one end of `range` towards the other. Returns the positions at which a
    /// match can stop, in ascending order. The caller releases their memory.
    pub(super) fn list_stops(
        &mut self,
        states: StateSpan,
        direction: ScanDirection,
        range: Range<usize>,
    ) -> SqlResult<Vec<usize>> {
        self.list_first_stops(states, direction, range, usize::MAX)
    }

    /// Like [`Self::list_stops`], for only the `count_max` shortest matches.
    pub(super) fn list_first_stops(
        &mut self,
        states: StateSpan,
        direction: ScanDirection,
        range: Range<usize>,
        count_max: usize,
    ) -> SqlResult<Vec<usize>> {
        self.budget.spend_units(SCAN_UNITS)?;
        let (from, limit) = match direction {
            ScanDirection::Forward => (range.start, range.end),
            ScanDirection::Backward => (range.end, range.start),
        };
        let mut scan = ScanState::new(states, direction, from);
        let mut stops = Vec::new();
        while stops.len() < count_max {
            if self.run_round(&mut scan)?.is_some() {
                self.budget.memory().retain(size_of::<usize>())?;
                stops.push(scan.at);
            }
            if scan.at == limit || !scan.advance(self.text) || scan.pending.is_empty() {
                break;
            }
        }
        if direction == ScanDirection::Backward {
            stops.reverse();
        }
        Ok(stops)
    }

    /// The automaton's leftmost match at or after `from`, with the preferred length. Without a
    /// preference, it returns the first match that it sees.
    pub(super) fn find_span(
        &mut self,
        from: usize,
        preference: Option<LengthPreference>,
    ) -> SqlResult<Option<Range<usize>>> {
        let states = self.regex.plan.states;
        let mut scan = ScanState::new(states, ScanDirection::Forward, from);
        let mut best = None;
        loop {
            if let Some(start) = self.run_round(&mut scan)? {
                best = Some(start..scan.at);
                // Keep only the paths that can still give a better match.
                scan.waiting.retain(|(_, path)| match preference {
                    Some(LengthPreference::Longest) => path.origin <= start,
                    Some(LengthPreference::Shortest) => path.origin < start,
                    None => false,
                });
            }
            if !scan.advance(self.text) {
                return Ok(best);
            }
            if best.is_none() && !self.regex.is_anchored {
                // Nothing has matched yet, so also try a match from here, with the lowest priority.
                scan.pending.insert(0, LivePath { state: states.entry, origin: scan.at });
            } else if scan.pending.is_empty() {
                return Ok(best);
            }
        }
    }
}
