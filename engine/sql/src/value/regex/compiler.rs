//! Compiles a pattern to a nondeterministic finite automaton (NFA), and to a plan for finding its
//! capture groups.
//!
//! An NFA cannot compare text, so a back reference is compiled as a copy of its group's pattern:
//! `(a|b)\1` becomes `(a|b)(a|b)`. The [`CapturePlan`] later rejects false matches such as `ab`.

use std::sync::Arc;

use super::classes::CharacterSet;
use super::parser::parse_regex;
use super::tree::{
    LengthPreference, NodeKind, NodeTraits, RegexAnchor, RegexNode, RegexOptions, RepeatCount,
    ScanDirection,
};
use crate::base::limits::{REGEX_BYTES_MAX, with_stack};
use crate::base::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use crate::base::{SqlError, SqlResult};
use crate::value::SqlMeter;

/// The memory that is counted for each compiled node.
const NODE_BYTES: usize = 96;

/// A part of the automaton. None of its edges leads into `entry` or out of `exit`, so it can run by
/// itself in both directions.
#[derive(Clone, Copy, Debug)]
pub(super) struct StateSpan {
    pub(super) entry: usize,
    pub(super) exit: usize,
}

#[derive(Debug)]
pub(super) enum EdgeLabel {
    Empty,
    Set(Arc<CharacterSet>),
    Anchor(RegexAnchor),
    Lookaround { body: StateSpan, direction: ScanDirection, is_negated: bool },
}

#[derive(Debug)]
pub(super) struct RegexEdge {
    pub(super) label: EdgeLabel,
    /// For each [`ScanDirection`], the state that it leads to.
    pub(super) targets: [usize; 2],
    /// For each [`ScanDirection`], the next edge that leaves the same state.
    pub(super) siblings: [Option<u32>; 2],
}

/// How the text that `states` matches is divided among the parts of the pattern.
#[derive(Debug)]
pub(super) struct CapturePlan {
    pub(super) states: StateSpan,
    pub(super) preference: LengthPreference,
    pub(super) step: CaptureStep,
}

#[derive(Debug)]
pub(super) enum CaptureStep {
    /// There is nothing to record or check.
    Opaque,
    Group(usize, Box<CapturePlan>),
    BackReference(usize, RepeatCount),
    /// Each part takes its preferred length, provided that the following parts can match the rest.
    Sequence(Vec<CapturePlan>),
    /// The first branch that matches the whole text wins.
    Alternatives(Vec<CapturePlan>),
    /// The groups are those of the last repetition.
    Repeat(Box<CapturePlan>, RepeatCount),
}

#[derive(Debug)]
pub(crate) struct CompiledRegex {
    /// For each state and [`ScanDirection`], the first edge that leaves it.
    pub(super) first_edges: Vec<[Option<u32>; 2]>,
    pub(super) edges: Vec<RegexEdge>,
    pub(super) plan: CapturePlan,
    pub(super) group_count: usize,
    pub(super) is_anchored: bool,
    pub(super) ignores_case: bool,
    pub(super) has_ascii_rules: bool,
    pub(super) has_back_references: bool,
    /// Its approximate memory.
    pub(crate) bytes: usize,
}

impl CompiledRegex {
    /// Compiles `pattern`. `meter` is charged only for a failure, because the caller charges for
    /// the result whether or not it was cached.
    pub(crate) fn compile(
        pattern: &str,
        options: RegexOptions,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        let parsed = parse_regex(pattern, options)?;
        let mut compiler = RegexCompiler::default();
        let states = compiler.add_span();
        let Some(plan) = compiler.plan_node(&parsed.root, states) else {
            // The result is ignored, because the call fails either way.
            let _ = meter.reserve(REGEX_BYTES_MAX);
            return Err(SqlError::limit(
                PROGRAM_LIMIT_EXCEEDED,
                "regex_bytes_max",
                REGEX_BYTES_MAX,
            ));
        };
        Ok(Self {
            first_edges: compiler.first_edges,
            edges: compiler.edges,
            plan,
            group_count: parsed.group_count,
            is_anchored: parsed.root.is_anchored(),
            ignores_case: parsed.ignores_case,
            has_ascii_rules: options.has_ascii_rules,
            has_back_references: parsed.root.traits.has_back_references,
            // Each byte of the pattern can have produced at most one character set.
            bytes: compiler.bytes + pattern.len() * size_of::<CharacterSet>(),
        })
    }
}

/// Builds the automaton. Its methods return `None` if the automaton becomes too large.
#[derive(Default)]
struct RegexCompiler {
    first_edges: Vec<[Option<u32>; 2]>,
    edges: Vec<RegexEdge>,
    bytes: usize,
    /// Whether anchors and lookarounds are ignored. They are inside a back reference, which repeats
    /// only the text of its group.
    skips_constraints: bool,
}

impl RegexCompiler {
    fn add_state(&mut self) -> usize {
        self.first_edges.push([None; 2]);
        self.first_edges.len() - 1
    }

    fn add_span(&mut self) -> StateSpan {
        StateSpan { entry: self.add_state(), exit: self.add_state() }
    }

    /// Adds two states that `outer` leads through.
    fn add_inner_span(&mut self, outer: StateSpan) -> StateSpan {
        let inner = self.add_span();
        self.add_edge(outer.entry, EdgeLabel::Empty, inner.entry);
        self.add_edge(inner.exit, EdgeLabel::Empty, outer.exit);
        inner
    }

    /// Takes the span of one part from the start of `rest`.
    fn split_span(&mut self, rest: &mut StateSpan, parts_left: usize) -> StateSpan {
        let exit = if parts_left == 1 { rest.exit } else { self.add_state() };
        StateSpan { entry: std::mem::replace(&mut rest.entry, exit), exit }
    }

    /// Adds an edge to the forward list of `from`, and to the backward list of `to`.
    fn add_edge(&mut self, from: usize, label: EdgeLabel, to: usize) {
        // Both are linked lists, and the new edge becomes their head. Index 0 is the forward
        // direction, and 1 the backward one.
        let id = self.edges.len() as u32;
        let siblings = [self.first_edges[from][0].replace(id), self.first_edges[to][1].replace(id)];
        self.edges.push(RegexEdge { label, targets: [to, from], siblings });
    }

    /// Adds the paths through `states` that `node` matches.
    fn connect(&mut self, node: &RegexNode, states: StateSpan) -> Option<()> {
        self.bytes += NODE_BYTES;
        if self.bytes > REGEX_BYTES_MAX {
            return None;
        }
        let label = match &node.kind {
            NodeKind::Set(set) => EdgeLabel::Set(set.clone()),
            NodeKind::Anchor(_) | NodeKind::Lookaround { .. } if self.skips_constraints => {
                EdgeLabel::Empty
            }
            NodeKind::Anchor(anchor) => EdgeLabel::Anchor(*anchor),
            NodeKind::Lookaround { body: pattern, direction, is_negated } => {
                let body = self.add_span();
                self.connect(pattern, body)?;
                EdgeLabel::Lookaround { body, direction: *direction, is_negated: *is_negated }
            }
            NodeKind::Group(_, body) => return self.connect(body, states),
            NodeKind::BackReference(_, body) => {
                let skipped_before = std::mem::replace(&mut self.skips_constraints, true);
                with_stack(|| self.connect(body, states))?;
                self.skips_constraints = skipped_before;
                return Some(());
            }
            NodeKind::Sequence(items) => return self.connect_sequence(items, states),
            NodeKind::Alternatives(branches) => {
                return branches.iter().try_for_each(|branch| self.connect(branch, states));
            }
            NodeKind::Repeat(body, count, _) => return self.connect_repeat(body, *count, states),
        };
        self.add_edge(states.entry, label, states.exit);
        Some(())
    }

    fn connect_sequence(&mut self, items: &[RegexNode], mut rest: StateSpan) -> Option<()> {
        if items.is_empty() {
            self.add_edge(rest.entry, EdgeLabel::Empty, rest.exit);
        }
        for (at, item) in items.iter().enumerate() {
            let states = self.split_span(&mut rest, items.len() - at);
            self.connect(item, states)?;
        }
        Some(())
    }

    /// Unrolls a repetition into copies of `body`. Copies beyond the minimum can be skipped, and
    /// the last copy loops if there is no maximum.
    fn connect_repeat(
        &mut self,
        body: &RegexNode,
        count: RepeatCount,
        mut rest: StateSpan,
    ) -> Option<()> {
        let copies = count.max.unwrap_or(count.min.max(1));
        if copies == 0 {
            self.add_edge(rest.entry, EdgeLabel::Empty, rest.exit);
        }
        for copy in 0..copies {
            if copy >= count.min {
                self.add_edge(rest.entry, EdgeLabel::Empty, rest.exit);
            }
            let mut states = self.split_span(&mut rest, copies - copy);
            if count.max.is_none() && copy + 1 == copies {
                states = self.add_inner_span(states);
                self.add_edge(states.exit, EdgeLabel::Empty, states.entry);
            }
            self.connect(body, states)?;
        }
        Some(())
    }

    /// Like [`Self::connect`], and plans how to find the groups of `node`.
    fn plan_node(&mut self, node: &RegexNode, states: StateSpan) -> Option<CapturePlan> {
        let preference = node.traits.preference.unwrap_or_default();
        let is_divided = !node.traits.is_opaque();
        let step = match &node.kind {
            NodeKind::Group(number, body) => {
                CaptureStep::Group(*number, Box::new(self.plan_node(body, states)?))
            }
            NodeKind::BackReference(number, _) => {
                self.connect(node, states)?;
                CaptureStep::BackReference(*number, RepeatCount::ONCE)
            }
            NodeKind::Sequence(items) if is_divided => self.plan_sequence(items, states)?,
            NodeKind::Alternatives(branches) if is_divided => {
                let plans = branches.iter().map(|branch| {
                    let inner = self.add_inner_span(states);
                    self.plan_node(branch, inner)
                });
                CaptureStep::Alternatives(plans.collect::<Option<_>>()?)
            }
            NodeKind::Repeat(body, count, _) if is_divided => {
                self.plan_repeat(body, *count, preference, states)?
            }
            _ => {
                self.connect(node, states)?;
                CaptureStep::Opaque
            }
        };
        Some(CapturePlan { states, preference, step })
    }

    /// Plans a sequence. Adjacent items that have no groups and agree in greediness form one *run*,
    /// which chooses its length as a unit.
    fn plan_sequence(&mut self, items: &[RegexNode], mut rest: StateSpan) -> Option<CaptureStep> {
        let mut runs = Vec::new();
        let mut run_start = 0;
        let mut traits = NodeTraits::default();
        for (at, item) in items.iter().enumerate() {
            traits = traits.followed_by(item.traits);
            if !traits.is_opaque() || traits.has_mixed_preferences {
                // This item cannot join the current run. End that run, and give the item its own.
                runs.extend([&items[run_start..at], &items[at..=at]]);
                run_start = at + 1;
                traits = NodeTraits::default();
            }
        }
        runs.push(&items[run_start..]);
        runs.retain(|run| !run.is_empty());

        let mut plans = Vec::new();
        for (at, &run) in runs.iter().enumerate() {
            let states = self.split_span(&mut rest, runs.len() - at);
            if let [only] = run {
                plans.push(self.plan_node(only, states)?);
            } else {
                self.connect_sequence(run, states)?;
                let traits = NodeTraits::default().followed_by_all(run);
                let preference = traits.preference.unwrap_or_default();
                plans.push(CapturePlan { states, preference, step: CaptureStep::Opaque });
            }
        }
        Some(CaptureStep::Sequence(plans))
    }

    /// Compiles a repetition whose `body` has capture groups or back references.
    fn plan_repeat(
        &mut self,
        body: &RegexNode,
        count: RepeatCount,
        preference: LengthPreference,
        mut states: StateSpan,
    ) -> Option<CaptureStep> {
        if count == RepeatCount::ONCE {
            return Some(self.plan_node(body, states)?.step);
        }
        // Only the last repetition sets groups, so the earlier ones need not be told apart.
        // For example, `(a){2,5}` is planned as `(?:a){1,4}(a)`.
        if count.min > 0 && !body.traits.has_back_references {
            let earlier = self.split_span(&mut states, 2);
            let fewer = RepeatCount { min: count.min - 1, max: count.max.map(|max| max - 1) };
            self.connect_repeat(body, fewer, earlier)?;
            let earlier = CapturePlan { states: earlier, preference, step: CaptureStep::Opaque };
            return Some(CaptureStep::Sequence(vec![earlier, self.plan_node(body, states)?]));
        }
        self.connect_repeat(body, count, states)?;
        if let NodeKind::BackReference(number, _) = body.kind {
            return Some(CaptureStep::BackReference(number, count));
        }
        // Compile one more, unconnected copy of `body`, to match the repetitions one at a time.
        let single = self.add_span();
        Some(CaptureStep::Repeat(Box::new(self.plan_node(body, single)?), count))
    }
}
