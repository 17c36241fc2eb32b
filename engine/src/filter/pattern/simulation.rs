//! Thompson's NFA simulation, for the searches that the lazy DFA gives up on.
//!
//! The PikeVM of `regex-automata` runs the same algorithm, but cannot be interrupted.

use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::primitives::StateID;

use crate::work::Metering;

/// Steps that one active state costs at one position. It is set well above the real cost, so that
/// a pathological pattern uses up a write's budget within a tenth of a second.
const STATE_STEPS: usize = 32;

/// Whether `nfa` matches anywhere in `text`; false if `meter` stops the search.
pub(crate) fn is_match(nfa: &NFA, text: &str, meter: impl Metering) -> bool {
    let bytes = text.as_bytes();
    if !meter.allows(nfa.states().len()) {
        return false;
    }
    // The last position at which each state was active.
    let mut active_at = vec![usize::MAX; nfa.states().len()];
    let (mut current, mut next): (Vec<StateID>, Vec<StateID>) = (Vec::new(), Vec::new());
    for at in 0..=bytes.len() {
        if text.is_char_boundary(at) {
            current.push(nfa.start_anchored());
        }
        let (byte, mut visited) = (bytes.get(at).copied(), 0);
        while let Some(id) = current.pop() {
            if std::mem::replace(&mut active_at[id.as_usize()], at) == at {
                continue;
            }
            visited += 1;
            match nfa.state(id) {
                State::Match { .. } => return true,
                State::ByteRange { trans } => {
                    next.extend(byte.filter(|byte| trans.matches_byte(*byte)).map(|_| trans.next));
                }
                State::Sparse(ranges) => next.extend(byte.and_then(|b| ranges.matches_byte(b))),
                State::Dense(table) => next.extend(byte.and_then(|b| table.matches_byte(b))),
                State::Look { look, next: target } => {
                    if nfa.look_matcher().matches(*look, bytes, at) {
                        current.push(*target);
                    }
                }
                State::Union { alternates } => current.extend(alternates.iter()),
                State::BinaryUnion { alt1, alt2 } => current.extend([*alt1, *alt2]),
                State::Capture { next: target, .. } => current.push(*target),
                State::Fail => {}
            }
        }
        if !meter.allows(visited * STATE_STEPS) {
            return false;
        }
        if next.is_empty() && nfa.is_always_start_anchored() {
            return false;
        }
        std::mem::swap(&mut current, &mut next);
    }
    false
}
