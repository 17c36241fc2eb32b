//! Full-text search functions, built on the tokenizer and stemmers of AeroDB's text indexes.
//!
//! The representation of `tsvector` depends on the setting `aerodb.postgres_rules`:
//!
//! - Off: it is plain text, with one line for each source string after an optional weight mark. A
//!   text index on such a column therefore finds exactly what `@@` matches.
//! - On: it is a type of its own, which holds lexemes from PostgreSQL's analysis.

mod arguments;
mod headlines;
mod json_tokens;
mod queries;
mod ranks;
mod vectors;

pub(crate) use vectors::convert_columns;

use super::FunctionRegistry;

/// Whether PostgreSQL has a text search function of this name with an unsupported overload.
pub(crate) fn is_unsupported_function(name: &str) -> bool {
    ["ts_debug", "ts_lexize", "ts_parse", "ts_rewrite", "ts_stat", "ts_token_type"].contains(&name)
}

pub(super) fn register(registry: &mut FunctionRegistry) {
    headlines::register(registry);
    queries::register(registry);
    ranks::register(registry);
    vectors::register(registry);
}
