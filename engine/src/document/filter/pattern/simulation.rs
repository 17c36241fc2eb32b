//! Thompson's NFA simulation, for the searches that the lazy DFA gives up on.

use aerodb_sql::{MatchDetail, NfaSearch, SqlError};
use regex_automata::nfa::thompson::NFA;

use crate::base::work::Metering;

/// Steps that one active state costs at one position. It is set well above the real cost, so that
/// a pathological pattern uses up a write's budget within a tenth of a second.
const STATE_STEPS: usize = 32;

/// Whether `nfa` matches anywhere in `text`; false if `meter` stops the search.
pub(crate) fn is_match(nfa: &NFA, text: &str, meter: impl Metering) -> bool {
    let mut charge = |visits: usize| {
        if meter.allows(visits * STATE_STEPS) {
            Ok(())
        } else {
            Err(SqlError::new("54000", "the search exceeds its work limit"))
        }
    };
    meter.allows(nfa.states().len())
        && NfaSearch::new(nfa.clone())
            .find(text, 0, MatchDetail::Existence, &mut charge)
            .is_ok_and(|found| found.is_some())
}
