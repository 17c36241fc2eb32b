//! Built-in functions on strings, including pattern matching.

pub(super) mod accents;
pub(super) mod ascii_forms;
pub(super) mod binary_strings;
pub(crate) mod collation_keys;
pub(super) mod fuzzy;
pub(super) mod patterns;
pub(super) mod regex_calls;
pub(super) mod regex_functions;
pub(super) mod strings;
pub(super) mod unicode;
