//! A metered search on the lazy DFA. The search of `regex-automata` cannot be interrupted, and can
//! build states for tens of milliseconds before its cache is full.

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::{Input, MatchErrorKind, Span};

use crate::base::work::Metering;

/// Work units that the DFA costs for each byte of states that it builds.
const CACHED_BYTE_UNITS: usize = 32;
/// New states are charged at least once for this many bytes of the string.
const CHARGE_INTERVAL_BYTES: usize = 128;

/// Why the DFA cannot decide a search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DfaFailure {
    /// Its cache is full, and must be replaced.
    CacheFull,
    /// It met a Unicode word boundary next to a non-ASCII character, or an empty match inside a
    /// character.
    NonAscii,
}

/// Whether `dfa` matches anywhere in `text`; false if `meter` stops the search.
pub(super) fn is_match(
    dfa: &DFA,
    cache: &mut Cache,
    text: &str,
    meter: impl Metering,
) -> Result<bool, DfaFailure> {
    let charged_bytes = cache.memory_usage();
    let mut search = DfaSearch { dfa, cache, text, meter, charged_bytes };
    let found = search.run();
    if search.charge_new_states() { found } else { Ok(false) }
}

struct DfaSearch<'a, M> {
    dfa: &'a DFA,
    cache: &'a mut Cache,
    text: &'a str,
    meter: M,
    /// The size of the cache when its growth was last charged.
    charged_bytes: usize,
}

impl<M: Metering> DfaSearch<'_, M> {
    fn run(&mut self) -> Result<bool, DfaFailure> {
        let dfa = self.dfa;
        let bytes = self.text.as_bytes();
        let prefilter = dfa.get_config().get_prefilter();
        let starts_with_assertion = !dfa.get_nfa().look_set_prefix_any().is_empty();
        let mut state = self.find_start_state(0)?;
        let mut at = 0;
        let mut charge_at = CHARGE_INTERVAL_BYTES;
        while at < bytes.len() {
            // No match is in progress in a start state, so skip to where the next one can begin.
            if state.is_start()
                && let Some(prefilter) = prefilter
            {
                let rest = Span { start: at, end: bytes.len() };
                let Some(candidate) = prefilter.find(bytes, rest) else { return Ok(false) };
                if starts_with_assertion && candidate.start > at {
                    state = self.find_start_state(candidate.start)?;
                }
                at = candidate.start;
            }
            if at >= charge_at {
                if !self.charge_new_states() {
                    return Ok(false);
                }
                charge_at = at + CHARGE_INTERVAL_BYTES;
            }
            for byte in &bytes[at..charge_at.min(bytes.len())] {
                let next = dfa.next_state(self.cache, state, *byte);
                state = next.map_err(|_| DfaFailure::CacheFull)?;
                at += 1;
                if state.is_tagged() {
                    break;
                }
            }
            // The DFA enters a match state one byte after the end of the match.
            if state.is_quit() || (state.is_match() && !self.text.is_char_boundary(at - 1)) {
                return Err(DfaFailure::NonAscii);
            }
            if state.is_match() || state.is_dead() {
                return Ok(state.is_match());
            }
        }
        let last = dfa.next_eoi_state(self.cache, state).map_err(|_| DfaFailure::CacheFull)?;
        Ok(last.is_match())
    }

    fn find_start_state(&mut self, at: usize) -> Result<LazyStateID, DfaFailure> {
        let input = Input::new(self.text).range(at..);
        self.dfa.start_state_forward(self.cache, &input).map_err(|error| match error.kind() {
            MatchErrorKind::GaveUp { .. } => DfaFailure::CacheFull,
            _ => DfaFailure::NonAscii,
        })
    }

    /// Returns false if the search must stop.
    fn charge_new_states(&mut self) -> bool {
        let built_bytes = self.cache.memory_usage().saturating_sub(self.charged_bytes);
        self.charged_bytes += built_bytes;
        self.meter.allows(built_bytes * CACHED_BYTE_UNITS)
    }
}
