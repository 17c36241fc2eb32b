//! PostgreSQL's regular expressions. No crate has both their matching rules and work limits.
//!
//! `parser` builds a `tree`, which `compiler` turns into an automaton. `simulation` runs that
//! without backtracking to find the whole match, and `captures` then divides the match among the
//! groups. `translation` prints a tree for the filters of the document API.

mod back_references;
mod captures;
mod classes;
mod compiler;
mod parser;
mod simulation;
mod translation;
mod tree;

pub(crate) use captures::MatchGroups;
pub(crate) use compiler::CompiledRegex;
pub(crate) use simulation::{ActiveRegex, RegexBudget};
pub use translation::{TranslatedRegex, translate_regex};
pub(crate) use tree::RegexOptions;
