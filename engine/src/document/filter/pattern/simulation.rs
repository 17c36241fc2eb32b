//! Thompson's NFA simulation, for the searches that the lazy DFA gives up on. The PikeVM of
//! `regex-automata` runs the same algorithm, but cannot be metered.

use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::primitives::StateID;

use crate::base::work::Metering;

/// Work units that one active state costs at one position. It is set well above the real cost, so
/// that a pathological pattern uses up a write's budget within a tenth of a second.
const STATE_UNITS: usize = 32;

/// Whether `nfa` matches anywhere in `text`; false if `meter` stops the search.
pub(crate) fn is_match(nfa: &NFA, text: &str, meter: impl Metering) -> bool {
    if !meter.allows(nfa.states().len()) {
        return false;
    }
    let bytes = text.as_bytes();
    // The last position at which each state was visited.
    let mut visited_at = vec![usize::MAX; nfa.states().len()];
    let mut active: Vec<StateID> = Vec::new();
    let mut following = Vec::new();
    for at in 0..=bytes.len() {
        if at == 0 || !nfa.is_always_start_anchored() {
            active.extend(text.is_char_boundary(at).then_some(nfa.start_anchored()));
        } else if active.is_empty() {
            break;
        }
        let mut visits = 0;
        while let Some(state) = active.pop() {
            if std::mem::replace(&mut visited_at[state.as_usize()], at) == at {
                continue;
            }
            visits += 1;
            match nfa.state(state) {
                State::ByteRange { trans } => {
                    following.extend(trans.matches(bytes, at).then_some(trans.next))
                }
                State::Sparse(ranges) => following.extend(ranges.matches(bytes, at)),
                State::Dense(table) => following.extend(table.matches(bytes, at)),
                State::Look { look, next } => {
                    active.extend(nfa.look_matcher().matches(*look, bytes, at).then_some(*next))
                }
                State::BinaryUnion { alt1, alt2 } => active.extend([*alt1, *alt2]),
                State::Union { alternates } => {
                    visits += alternates.len();
                    active.extend_from_slice(alternates);
                }
                State::Capture { next, .. } => active.push(*next),
                State::Fail => {}
                State::Match { .. } => return meter.allows(visits * STATE_UNITS),
            }
        }
        if !meter.allows(visits * STATE_UNITS) {
            break;
        }
        std::mem::swap(&mut active, &mut following);
    }
    false
}
