//! `pattern` and `patternProperties`, with a cost that depends only on the pattern and the string.
//!
//! A search by the `jsonschema` crate can take time proportional to the size of the pattern times
//! the length of the string, and cannot be interrupted. `pattern` is therefore matched here. The
//! crate still matches `patternProperties`, because other keywords depend on it. The cost of those
//! searches is *charged*, that is, deducted from the work budget, before the crate sees each member
//! name.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use jsonschema::json::Node;
use jsonschema::{Keyword, ValidationError, Validator};
use jsonschema_regex::Search;
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use serde_json::{Value, json};

use super::PATTERN_BYTES_MAX;
use super::metered::{MeteredJson, MeteredValue};
use super::pattern_table::PatternTable;
use crate::base::work::{Metering, WorkExceeded, WorkMeter};
use crate::document::filter::simulate_nfa;

/// The keyword that [`SchemaPattern`] implements.
pub(super) const PATTERN_KEYWORD: &str = "pattern";

/// The work units that `simulate_nfa` reports are divided by this factor. Its cost model, which is
/// shared with query filters, would otherwise reject writes that validate within a second.
const SIMULATION_DISCOUNT: usize = 8;

/// For a member name up to this length, the search is assumed to cost one work unit per byte if the
/// pattern has a DFA. The crate may use a slower engine, but the error is small for a short name.
/// The cost for a longer name is measured by simulating the NFA.
const SHORT_NAME_BYTES_MAX: usize = 64;

/// A compiled pattern.
pub(super) struct SchemaPattern {
    source: String,
    matcher: PatternMatcher,
}

enum PatternMatcher {
    /// A literal or a repeated character class, which the crate matches in one pass.
    Scan(Box<Validator>),
    /// Any other pattern. `table` is its DFA, which is built on first use. If that fails, it holds
    /// `None` and the NFA is simulated instead.
    Automaton { nfa: NFA, table: OnceLock<Option<Box<PatternTable>>> },
}

#[derive(Clone, Copy)]
struct DiscountedMeter<'a>(&'a WorkMeter<'a>);

impl Metering for DiscountedMeter<'_> {
    fn allows(self, units: usize) -> bool {
        self.0.allows(units.div_ceil(SIMULATION_DISCOUNT))
    }
}

impl SchemaPattern {
    /// Compiles an ECMA-262 pattern, with the crate's translation; `None` if it is invalid.
    pub(super) fn compile(source: &str) -> Option<Self> {
        Some(Self { source: source.to_owned(), matcher: compile_matcher(source)? })
    }

    /// The memory of `source` once compiled, which also measures the work of compiling it.
    pub(super) fn estimate_bytes(source: &str) -> usize {
        match compile_matcher(source) {
            Some(PatternMatcher::Scan(_)) => source.len(),
            Some(PatternMatcher::Automaton { nfa, .. }) => {
                nfa.memory_usage()
                    + PatternTable::build(&nfa)
                        .map_or(PATTERN_BYTES_MAX, |table| table.count_bytes())
            }
            None => PATTERN_BYTES_MAX,
        }
    }

    /// The patterns of every `patternProperties` in `schema`.
    pub(super) fn of_member_names(schema: &Value) -> Vec<Self> {
        let mut sources = BTreeSet::new();
        let mut pending = vec![schema];
        while let Some(value) = pending.pop() {
            let patterns = value["patternProperties"].as_object();
            sources.extend(patterns.into_iter().flat_map(|patterns| patterns.keys()));
            pending.extend(value.as_object().into_iter().flat_map(|members| members.values()));
            pending.extend(value.as_array().into_iter().flatten());
        }
        // Skip invalid patterns. The crate has accepted the schema, so they can only occur in
        // literal data, such as a `const`.
        sources.into_iter().filter_map(|source| Self::compile(source)).collect()
    }

    /// Deducts from `meter` the estimated cost of the crate's search for this pattern in `name`.
    pub(super) fn charge_name(
        &self,
        name: &str,
        meter: &WorkMeter<'_>,
    ) -> Result<(), WorkExceeded> {
        match &self.matcher {
            PatternMatcher::Scan(_) => meter.spend(name.len()),
            PatternMatcher::Automaton { nfa, table } => {
                if name.len() <= SHORT_NAME_BYTES_MAX
                    && let Some(table) = build_table_once(nfa, table)
                {
                    return meter.spend(table.search(name).scanned_bytes);
                }
                simulate_nfa(nfa, name, DiscountedMeter(meter));
                meter.unless_exceeded(())
            }
        }
    }
}

fn build_table_once<'a>(
    nfa: &NFA,
    table: &'a OnceLock<Option<Box<PatternTable>>>,
) -> Option<&'a PatternTable> {
    table.get_or_init(|| PatternTable::build(nfa).map(Box::new)).as_deref()
}

fn compile_matcher(source: &str) -> Option<PatternMatcher> {
    let scan = || {
        let options = jsonschema::options().with_pattern_options(super::pattern_options());
        let validator = options.build(&json!({ PATTERN_KEYWORD: source })).ok()?;
        Some(PatternMatcher::Scan(Box::new(validator)))
    };
    if jsonschema_regex::analyze_pattern(source).is_some() {
        return scan();
    }
    let translated = jsonschema_regex::to_standard_regex(source).ok()?;
    let regex = match jsonschema_regex::search_form(source, &translated) {
        Some(Search::RepeatedClass(_)) => return scan(),
        Some(Search::Collapsed(collapsed)) => collapsed,
        None => translated.into_owned(),
    };
    // The crate's NFA has the same size limit. Omitting captures makes this NFA smaller, so every
    // pattern that the crate accepts fits.
    let config = thompson::Config::new()
        .nfa_size_limit(Some(PATTERN_BYTES_MAX))
        .which_captures(WhichCaptures::None);
    let nfa = thompson::Compiler::new().configure(config).build(&regex).ok()?;
    Some(PatternMatcher::Automaton { nfa, table: OnceLock::new() })
}

impl<'i> Keyword<'i, MeteredJson> for SchemaPattern {
    fn validate(&self, instance: MeteredValue<'i>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(instance) {
            return Ok(());
        }
        Err(ValidationError::custom(format!(
            r#"{} does not match "{}""#,
            instance.value, self.source
        )))
    }

    fn is_valid(&self, instance: MeteredValue<'i>) -> bool {
        // This charges one pass over the string.
        let Some(text) = instance.as_string() else { return true };
        let (nfa, table) = match &self.matcher {
            PatternMatcher::Scan(validator) => return validator.is_valid(instance.value),
            PatternMatcher::Automaton { nfa, table } => (nfa, table),
        };
        if let Some(table) = build_table_once(nfa, table) {
            return table.search(&text).is_match;
        }
        let is_match = simulate_nfa(nfa, &text, DiscountedMeter(instance.run.meter));
        // Aborts if the simulation was cut short.
        instance.run.spend(0);
        is_match
    }
}
