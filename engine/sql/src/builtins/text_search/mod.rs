//! Full-text search functions, built on the tokenizer and stemmers of AeroDB's text indexes.
//!
//! A `tsvector` holds lexemes. One that a release before 0.3.0 has stored can hold *source text*
//! instead, with one line for each string after an optional weight mark. Its language is unknown,
//! so it is analyzed in that of the query.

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
