//! Regular expression search by simulating an NFA, charging the work budget at each input byte.
//!
//! The search keeps all live paths through the automaton, ordered by match priority, and advances
//! them together by one byte per round. When several paths reach a state in the same round, only
//! the first survives, so there is no backtracking.
//!
//! The PikeVM of `regex-automata` runs the same algorithm, but cannot be metered or interrupted.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use regex_automata::nfa::thompson::{NFA, State, Transition};
use regex_automata::util::primitives::{PatternID, StateID};

use crate::SqlResult;

/// The whole match, then each group.
pub(crate) type MatchGroups = Vec<Option<Range<usize>>>;

/// The cost of copying a path's group offsets, in state visits.
const COPY_VISITS: usize = 4;

/// The name prefix of a capture group that encodes a lookahead, which `regex-syntax` cannot
/// express. Such a group contains no other capture group.
pub(crate) const LOOKAHEAD: &str = "aerodb_lookahead";
/// The name suffix of a group that encodes a negative lookahead.
pub(crate) const NEGATED: &str = "not";

/// How much a caller needs to know about a match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchDetail {
    /// Only whether there is one. The search stops at the first that it sees.
    Existence,
    /// The leftmost match and its groups. Earlier alternatives take precedence.
    Groups,
}

/// One path through the automaton.
#[derive(Clone)]
struct NfaPath {
    state: StateID,
    start: usize,
    /// The start and end offsets of group `n`, in the slots `2n` and `2n + 1`. `None` until the
    /// path enters a group.
    offsets: Option<Arc<[Option<usize>]>>,
}

/// An NFA and its scratch space.
pub struct NfaSearch {
    nfa: NFA,
    /// The last round in which each state was visited. A round handles one position.
    visited_in: Vec<u64>,
    round: u64,
}

impl NfaSearch {
    /// Takes time in proportion to the number of states.
    pub fn new(nfa: NFA) -> Self {
        Self { visited_in: vec![0; nfa.states().len()], nfa, round: 0 }
    }

    /// The range of the first match at or after the offset `from`, followed by those of its groups.
    /// `charge` receives the number of states visited at each position, and returns an error to
    /// abort the search.
    pub fn find(
        &mut self,
        text: &str,
        from: usize,
        detail: MatchDetail,
        charge: &mut dyn FnMut(usize) -> SqlResult<()>,
    ) -> SqlResult<Option<MatchGroups>> {
        let (nfa, bytes, slot_count) =
            (&self.nfa, text.as_bytes(), self.nfa.group_info().slot_len());
        let find_lookahead_name = |group: usize| {
            nfa.group_info().to_name(PatternID::ZERO, group).filter(|it| it.starts_with(LOOKAHEAD))
        };
        // The NFA reports `(?!^)` as anchored, because it sees the lookahead as a plain group.
        let is_anchored = nfa.is_always_start_anchored()
            && (1..slot_count / 2).filter_map(find_lookahead_name).all(|it| !it.ends_with(NEGATED));
        // `stack` has the paths to advance in this round, with the highest priority on top. `next`
        // collects the paths for the next round, with the highest priority first.
        let (mut stack, mut next, mut found) = (Vec::new(), Vec::new(), None);
        for at in from..=bytes.len() {
            let can_start = found.is_none() && (at == 0 || !is_anchored);
            if !can_start && next.is_empty() {
                break;
            }
            if can_start && text.is_char_boundary(at) {
                stack.push(NfaPath { state: nfa.start_anchored(), start: at, offsets: None });
            }
            while let Some(path) = next.pop() {
                stack.push(path);
            }
            self.round += 1;
            let (byte, mut visits) = (bytes.get(at).copied(), 0);
            while let Some(mut path) = stack.pop() {
                // Follows the path until it consumes the byte or ends.
                let target = loop {
                    let visited_in = &mut self.visited_in[path.state.as_usize()];
                    if std::mem::replace(visited_in, self.round) == self.round {
                        break None;
                    }
                    visits += 1;
                    path.state = match nfa.state(path.state) {
                        State::ByteRange { trans } => {
                            break byte.filter(|it| trans.matches_byte(*it)).map(|_| trans.next);
                        }
                        State::Sparse(ranges) => break byte.and_then(|it| ranges.matches_byte(it)),
                        State::Dense(table) => break byte.and_then(|it| table.matches_byte(it)),
                        State::Look { look, next }
                            if nfa.look_matcher().matches(*look, bytes, at) =>
                        {
                            *next
                        }
                        State::Look { .. } | State::Fail => break None,
                        State::BinaryUnion { alt1, alt2 } => {
                            stack.push(NfaPath { state: *alt2, ..path.clone() });
                            *alt1
                        }
                        State::Union { alternates } => {
                            visits += alternates.len();
                            let fork = |state: &StateID| NfaPath { state: *state, ..path.clone() };
                            stack.extend(alternates.iter().rev().map(fork));
                            break None;
                        }
                        State::Capture { next, group_index, .. }
                            if let Some(name) = find_lookahead_name(group_index.as_usize()) =>
                        {
                            // A lookahead consumes no input. If it is satisfied, the path skips to
                            // the state after its group.
                            let mut end = find_group_end(nfa, *next, Some((bytes, at)), charge)?;
                            if name.ends_with(NEGATED) {
                                end = if end.is_some() {
                                    None
                                } else {
                                    find_group_end(nfa, *next, None, charge)?
                                };
                            }
                            let Some(end) = end else { break None };
                            end
                        }
                        State::Capture { next, group_index, slot, .. } => {
                            if detail == MatchDetail::Groups && group_index.as_usize() > 0 {
                                // Charge for a copy: a fixed cost, and one visit per four offsets.
                                visits += COPY_VISITS + slot_count / 4;
                                let offsets = path
                                    .offsets
                                    .get_or_insert_with(|| vec![None; slot_count].into());
                                Arc::make_mut(offsets)[slot.as_usize()] = Some(at);
                            }
                            *next
                        }
                        State::Match { .. } => {
                            found = Some((path.start..at, path.offsets.take()));
                            // Drop the paths with a lower priority. Those in `next` have a higher
                            // one, and can still replace this match.
                            stack.clear();
                            if detail == MatchDetail::Existence {
                                next.clear();
                            }
                            break None;
                        }
                    };
                };
                if let Some(state) = target {
                    next.push(NfaPath { state, ..path });
                }
            }
            charge(visits)?;
        }
        Ok(found.map(|(whole, offsets)| {
            let read = |slot: usize| offsets.as_ref()?[slot];
            let groups = (2..slot_count)
                .step_by(2)
                .filter(|slot| find_lookahead_name(slot / 2).is_none())
                .map(|slot| Some(read(slot)?..read(slot + 1)?));
            std::iter::once(Some(whole)).chain(groups).collect()
        }))
    }
}

/// Evaluates a lookahead whose content starts at the state `first`. If it matches `input` (the
/// bytes and an offset), returns the state after the group. Without `input`, every transition is
/// taken, which finds that state unconditionally.
fn find_group_end(
    nfa: &NFA,
    first: StateID,
    input: Option<(&[u8], usize)>,
    charge: &mut dyn FnMut(usize) -> SqlResult<()>,
) -> SqlResult<Option<StateID>> {
    let (bytes, mut at) = input.unwrap_or_default();
    let (mut stack, mut following, mut seen) = (vec![first], Vec::new(), BTreeSet::new());
    while !stack.is_empty() {
        let accepts = |range: &Transition| input.is_none() || range.matches(bytes, at);
        while let Some(state) = stack.pop() {
            // Each visit inserts into a set, so it costs more than a visit in the main search.
            charge(2 * COPY_VISITS)?;
            if !seen.insert(state) {
                continue;
            }
            match nfa.state(state) {
                State::Capture { next, .. } => return Ok(Some(*next)),
                State::ByteRange { trans } => {
                    following.extend(accepts(trans).then_some(trans.next))
                }
                State::Sparse(all) => following
                    .extend(all.transitions.iter().filter(|it| accepts(it)).map(|it| it.next)),
                State::Dense(table) if input.is_some() => {
                    following.extend(table.matches(bytes, at))
                }
                State::Dense(table) => {
                    following.extend((0..=u8::MAX).filter_map(|it| table.matches_byte(it)))
                }
                State::Look { look, next }
                    if input.is_none() || nfa.look_matcher().matches(*look, bytes, at) =>
                {
                    stack.push(*next)
                }
                State::BinaryUnion { alt1, alt2 } => stack.extend([alt1, alt2]),
                State::Union { alternates } => stack.extend(alternates),
                State::Look { .. } | State::Fail | State::Match { .. } => {}
            }
        }
        if input.is_some() {
            seen.clear();
        }
        stack.append(&mut following);
        at += 1;
    }
    Ok(None)
}
