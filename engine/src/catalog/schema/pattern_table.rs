//! A JSON Schema regex compiled to a full DFA, which searches with one table lookup per byte.
//!
//! Unlike a lazy DFA, it has no cache, so the cost of a search does not depend on earlier ones.

use std::collections::HashMap;

use regex_automata::Input;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::NFA;
use regex_automata::util::alphabet::ByteClasses;

use super::PATTERN_BYTES_MAX;

/// The state after which nothing can match.
const DEAD: u32 = u32::MAX;
/// The state after a match.
const MATCHED: u32 = u32::MAX - 1;

/// The transitions of a DFA. State 0 is the start.
pub(super) struct PatternTable {
    classes: ByteClasses,
    /// One row per state, with the next state for each byte class and a final column for the end of
    /// the string.
    transitions: Vec<u32>,
}

/// The result of a search.
pub(super) struct TableSearch {
    pub(super) is_match: bool,
    /// The number of bytes read to reach the result.
    pub(super) scanned_bytes: usize,
}

impl PatternTable {
    /// `None` if the DFA takes more than [`PATTERN_BYTES_MAX`], or the pattern has a word boundary
    /// that a DFA cannot evaluate.
    pub(super) fn build(nfa: &NFA) -> Option<Self> {
        // Such a pattern could match the empty string inside a UTF-8 sequence.
        if nfa.has_empty() && nfa.look_set_any().contains_word() {
            return None;
        }
        // Make the lazy DFA fail instead of clearing a full cache, which would invalidate state
        // IDs.
        let config =
            DFA::config().cache_capacity(PATTERN_BYTES_MAX).minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok()?;
        let (mut cache, classes) = (dfa.create_cache(), *dfa.byte_classes());
        let start = dfa.start_state_forward(&mut cache, &Input::new("")).ok()?;
        let (mut states, mut numbers) = (vec![start], HashMap::from([(start, 0)]));
        let mut transitions = Vec::new();
        // Explore the states breadth-first. The number of finished rows is the index of the next
        // state.
        while let Some(&state) = states.get(transitions.len() / classes.alphabet_len()) {
            for unit in classes.representatives(..) {
                let next = match unit.as_u8() {
                    Some(byte) => dfa.next_state(&mut cache, state, byte).ok()?,
                    None => dfa.next_eoi_state(&mut cache, state).ok()?,
                };
                transitions.push(if next.is_match() {
                    MATCHED
                } else if next.is_dead() || unit.is_eoi() {
                    DEAD
                } else {
                    *numbers.entry(next).or_insert_with(|| {
                        states.push(next);
                        states.len() as u32 - 1
                    })
                });
            }
        }
        Some(Self { classes, transitions })
    }

    pub(super) fn count_bytes(&self) -> usize {
        size_of_val(&self.transitions[..])
    }

    /// Searches for the pattern anywhere in `text`.
    pub(super) fn search(&self, text: &str) -> TableSearch {
        let width = self.classes.alphabet_len();
        let mut state = 0;
        for (at, byte) in text.bytes().enumerate() {
            state = self.transitions[state as usize * width + usize::from(self.classes.get(byte))];
            if state >= MATCHED {
                return TableSearch { is_match: state == MATCHED, scanned_bytes: at + 1 };
            }
        }
        let is_match = self.transitions[state as usize * width + width - 1] == MATCHED;
        TableSearch { is_match, scanned_bytes: text.len() }
    }
}
