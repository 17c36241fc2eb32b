//! The regular expression behind `$regex`.
//!
//! Patterns compile to finite automata, so there are no backreferences and no lookaround. A search
//! runs on a lazy DFA, in time proportional to the length of the string. If the DFA outgrows its
//! cache, an NFA simulation takes over: it costs the size of the pattern times the length of the
//! string, and stops when the caller's budget or deadline is reached.

mod compile_cost;
mod dfa_search;
mod simulation;

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use regex_automata::MatchKind;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::pool::Pool;
use regex_automata::util::prefilter::Prefilter;
use regex_syntax::ast::{self, Ast};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Hir, HirKind, Look};

use crate::base::work::{Metering, Unmetered};
use crate::document::index::SubstringSet;
use dfa_search::DfaFailure;
pub(crate) use simulation::is_match as simulate_nfa;

/// Maximum length of a pattern, in bytes.
pub const REGEX_PATTERN_BYTES_MAX: usize = 1000;

/// Maximum patterns in a filter.
pub const REGEXES_PER_FILTER_MAX: usize = 16;

/// Maximum estimated work units for compiling the patterns of a request's filter: about 50 ms.
pub(super) const REGEX_COMPILE_UNITS_MAX: usize = 25_000_000;

/// Work units that building the NFA costs for each of its bytes.
const COMPILED_BYTE_UNITS: usize = 2;

/// The maximum size of a compiled pattern, which is enough for a few Unicode classes such as `\w`.
/// It also bounds the time for building the NFA to a millisecond or two.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// Limit of a search's state cache, in bytes.
const SEARCH_BYTES_MAX: usize = 1 << 20;

/// Maximum nesting depth of groups and repetitions.
const NESTING_MAX: u32 = 32;

/// Work units that the DFA costs for each byte of the string.
const SCANNED_BYTE_UNITS: usize = 2;

type CacheFactory = Box<dyn Fn() -> Cache + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// A compiled regular expression. Two are equal if their patterns are the same string.
#[derive(Clone)]
pub struct FilterRegex(Arc<CompiledPattern>);

struct CompiledPattern {
    pattern: String,
    prefix: Option<String>,
    substrings: Option<SubstringSet>,
    dfa: DFA,
    /// One for each thread that searches.
    caches: Pool<Cache, CacheFactory>,
}

/// Pagination cursors are authenticated with a filter's `Debug` output, so it must never change.
impl fmt::Debug for FilterRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FilterRegex(Regex({:?}))", self.as_str())
    }
}

impl PartialEq for FilterRegex {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

/// A pattern whose syntax is valid, before the expensive part of its compilation.
pub(super) struct ParsedPattern<'a> {
    pattern: &'a str,
    ast: Ast,
}

impl<'a> ParsedPattern<'a> {
    /// Parses `pattern`, in time proportional to its length.
    pub(super) fn parse(pattern: &'a str) -> Result<Self, String> {
        let mut parser = ast::parse::ParserBuilder::new().nest_limit(NESTING_MAX).build();
        let ast = parser.parse(pattern).map_err(|error| error.kind().to_string())?;
        Ok(Self { pattern, ast })
    }

    /// The estimated work units of compiling it, without [`FilterRegex::automaton_units`].
    pub(super) fn estimate_units(&self) -> usize {
        compile_cost::estimate_units(self.pattern, &self.ast)
    }
}

impl FilterRegex {
    /// Compiles `pattern`, whatever that costs.
    ///
    /// # Errors
    /// When it is invalid or exceeds a limit: a one-line message.
    pub fn compile(pattern: &str) -> Result<Self, String> {
        Self::compile_parsed(&ParsedPattern::parse(pattern)?)
    }

    pub(super) fn compile_parsed(parsed: &ParsedPattern<'_>) -> Result<Self, String> {
        let hir = Translator::new().translate(parsed.pattern, &parsed.ast);
        let hir = hir.map_err(|error| error.kind().to_string())?;
        let too_large = || {
            "the compiled pattern is too large: use fewer repetitions or character classes"
                .to_owned()
        };
        let config = thompson::Config::new()
            .nfa_size_limit(Some(COMPILED_BYTES_MAX))
            .which_captures(WhichCaptures::None);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&hir);
        let nfa = nfa.map_err(|_| too_large())?;
        // An anchored pattern is decided by the start of the string; a prefilter would scan all.
        let prefilter = Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, &hir)
            .filter(|prefilter| prefilter.is_fast() && !nfa.is_always_start_anchored());
        let config = DFA::config()
            .prefilter(prefilter)
            .unicode_word_boundary(true)
            .cache_capacity(SEARCH_BYTES_MAX)
            .skip_cache_capacity_check(true)
            // Give up when the cache is full, instead of clearing it and building states forever.
            .minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).map_err(|_| too_large())?;
        let for_caches = dfa.clone();
        let caches = Pool::new(Box::new(move || for_caches.create_cache()) as CacheFactory);
        let (pattern, prefix) = (parsed.pattern.to_owned(), find_literal_prefix(&hir));
        let substrings = SubstringSet::from_regex(&hir);
        Ok(Self(Arc::new(CompiledPattern { pattern, prefix, substrings, dfa, caches })))
    }

    /// The work units that building its NFA took.
    pub(super) fn automaton_units(&self) -> usize {
        self.0.dfa.get_nfa().memory_usage() * COMPILED_BYTE_UNITS
    }

    /// The pattern as it was written.
    pub fn as_str(&self) -> &str {
        &self.0.pattern
    }

    /// Whether the pattern is found anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.search(text, Unmetered)
    }

    /// As [`FilterRegex::is_match`]; false if `meter` stops the search.
    pub(super) fn search(&self, text: &str, meter: impl Metering) -> bool {
        if !meter.allows(text.len() * SCANNED_BYTE_UNITS) {
            return false;
        }
        let CompiledPattern { dfa, caches, .. } = &*self.0;
        let mut cache = caches.get();
        match dfa_search::is_match(dfa, &mut cache, text, meter) {
            Ok(is_match) => is_match,
            Err(failure) => {
                if failure == DfaFailure::CacheFull {
                    *cache = dfa.create_cache();
                }
                simulation::is_match(dfa.get_nfa(), text, meter)
            }
        }
    }

    pub(super) fn substrings(&self) -> Option<&SubstringSet> {
        self.0.substrings.as_ref()
    }

    /// The literal prefix of all matching strings, if there is one: `Os` for `^Os[lt]`.
    pub fn start(&self) -> Option<String> {
        self.0.prefix.clone()
    }
}

fn find_literal_prefix(hir: &Hir) -> Option<String> {
    let HirKind::Concat(parts) = hir.kind() else { return None };
    let [begin, literals @ ..] = parts.as_slice() else { return None };
    if *begin.kind() != HirKind::Look(Look::Start) {
        return None;
    }
    let literal = |part: &Hir| match part.kind() {
        HirKind::Literal(literal) => Some(literal.0.to_vec()),
        _ => None,
    };
    let bytes = literals.iter().map_while(literal).collect::<Vec<_>>().concat();
    String::from_utf8(bytes).ok().filter(|start| !start.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::work::WorkMeter;
    use crate::testing::{SeededRandom, seeds};

    #[test]
    fn both_searches_agree_with_the_regex_crate() {
        let atoms = [
            "a",
            "b",
            "ä",
            "ab",
            ".",
            "(?s:.)",
            r"\b",
            r"\B",
            r"(?-u:\b)",
            "^",
            "$",
            "(?m:^)",
            r"\w",
            r"\s",
            "[^a]",
            "(a|ä )",
            "(?i:Ä)",
            "(|b)",
        ];
        let mut matched = 0;
        for seed in seeds(1_000) {
            let mut dice = SeededRandom::new(seed);
            let part = |_| {
                let atom = *dice.one_of(&atoms);
                format!("(?:{atom}){}", dice.one_of(&["", "", "", "*", "+", "?", "{2}"]))
            };
            let pattern: String = (0..3).map(part).collect();
            let ours = FilterRegex::compile(&pattern).unwrap();
            let oracle = regex::Regex::new(&pattern).unwrap();
            for length in 0..8 {
                let text: String =
                    (0..length).map(|_| *dice.one_of(&["a", "b", "ä", " ", "\n"])).collect();
                let simulated = simulation::is_match(ours.0.dfa.get_nfa(), &text, Unmetered);
                let expected = oracle.is_match(&text);
                assert_eq!([ours.is_match(&text), simulated], [expected; 2], "{pattern} {text:?}");
                matched += usize::from(expected);
            }
        }
        assert!(matched > 100, "{matched}");
    }

    #[test]
    fn a_search_stops_at_its_budget() {
        let mut dice = SeededRandom::new(1);
        let text: String = (0..900_000).map(|_| *dice.one_of(&['a', 'b'])).collect();
        let meter = WorkMeter::with_limit(50_000_000);
        assert!(!FilterRegex::compile("a[ab]{900}c").unwrap().search(&text, &meter));
        assert!((50_000_000..51_000_000).contains(&meter.spent()), "{}", meter.spent());
        // It also stops while the DFA builds states.
        let meter = WorkMeter::with_limit(3_000_000);
        assert!(!FilterRegex::compile("a[ab]{900}c").unwrap().search(&text, &meter));
        assert!((3_000_000..6_000_000).contains(&meter.spent()), "{}", meter.spent());
        // An ordinary pattern costs little more than the length of the string.
        let meter = WorkMeter::with_limit(3_000_000);
        assert!(!FilterRegex::compile(r"(?i)\w+@\w+").unwrap().search(&text, &meter));
        assert_eq!(meter.unless_exceeded(()), Ok(()));
    }

    #[test]
    fn a_match_is_found_at_any_offset() {
        for pattern in ["abc", r"\babc\b", "[a-z]bc$", "a*bc", "(?m)^abc"] {
            let ours = FilterRegex::compile(pattern).unwrap();
            let oracle = regex::Regex::new(pattern).unwrap();
            for filler in ["a", " ", "ab\n", "ä", "xabcx"] {
                for count in 0..300 {
                    let text = format!("{}abc", filler.repeat(count));
                    assert_eq!(ours.is_match(&text), oracle.is_match(&text), "{pattern} {text:?}");
                }
            }
        }
    }

    #[test]
    fn a_match_is_found_after_the_dfa_gives_up() {
        let mut dice = SeededRandom::new(1);
        let text: String = (0..40_000).map(|_| *dice.one_of(&['a', 'b'])).collect();
        let pattern = FilterRegex::compile("a[ab]{20}c").unwrap();
        assert!(pattern.is_match(&format!("{text}a{}c", "b".repeat(20))));
        assert!(!pattern.is_match(&format!("{text}{}c", "b".repeat(21))));
    }

    #[test]
    fn debug_form_is_that_of_released_cursors() {
        let pattern = r#"^"\w"#;
        let released = format!("FilterRegex({:?})", regex::Regex::new(pattern).unwrap());
        assert_eq!(format!("{:?}", FilterRegex::compile(pattern).unwrap()), released);
    }
}
