//! Parsing. `sqlparser` reads queries, and its tree is lowered to the smaller one in [`tree`],
//! which can express only what the interpreter supports. Definitions and PL/pgSQL are parsed here.

/// Builds a *marker*: an artificial identifier that stands for syntax that `sqlparser` cannot
/// parse. It starts with a Unicode noncharacter, which the tokenizer refuses at the start of a
/// name, so it never equals a name in the source.
macro_rules! marker {
    ($name:literal) => {
        concat!("\u{fdd0}", $name)
    };
}

mod chains;
pub mod commands;
pub(crate) mod conditions;
pub(crate) mod dialect;
pub(crate) mod facts;
pub(crate) mod keywords;
pub(crate) mod locking;
pub(crate) mod lower;
pub(crate) mod memory;
pub(crate) mod mentions;
pub(crate) mod plpgsql;
pub mod print;
pub(crate) mod program;
pub(crate) mod rewrite;
mod script_pieces;
pub(crate) mod source_tokens;
pub(crate) mod sql_json;
mod string_literals;
mod time_syntax;
pub(crate) mod tokens;
pub(crate) mod tree;
mod unicode_strings;
pub(crate) mod window_frame;

/// The name of the only database, which can precede the schema in a name.
pub const DATABASE_NAME: &str = "postgres";
/// The start of every marker.
const MARKER_PREFIX: &str = marker!("");
