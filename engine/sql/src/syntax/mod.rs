//! Parsing. `sqlparser` reads queries, and its tree is lowered to the smaller one in [`tree`],
//! which can express only what the interpreter supports. Definitions and PL/pgSQL are parsed here.

pub(crate) mod conditions;
pub(crate) mod definitions;
pub(crate) mod dialect;
mod enclose;
pub(crate) mod facts;
mod firing;
pub(crate) mod jobs;
mod literal_lists;
pub(crate) mod locking;
mod lower_call;
mod lower_expr;
pub(crate) mod lower_grouping;
mod lower_merge;
pub(crate) mod lower_parts;
mod lower_query;
pub(crate) mod lower_window;
pub(crate) mod memory;
pub(crate) mod normalize;
pub(crate) mod plpgsql;
pub(crate) mod program;
pub mod protocol_commands;
pub(crate) mod rewrite;
mod rewrite_calls;
mod rewrite_from;
mod script_pieces;
pub(crate) mod session_commands;
mod settings;
pub(crate) mod sql_json;
mod string_literals;
pub(crate) mod table_commands;
mod time_syntax;
pub(crate) mod tokens;
pub(crate) mod tree;
mod unicode_strings;
pub(crate) mod window_frame;
