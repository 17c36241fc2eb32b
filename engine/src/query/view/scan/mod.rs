//! Executes a plan: reads documents and index entries, filters them, and paginates or aggregates
//! the matches.

pub(super) mod adaptive;
mod block_max;
mod combined;
pub(super) mod deadline;
mod distance;
pub(super) mod entries;
pub(super) mod gather;
mod index_only;
pub(super) mod lookahead;
mod other_conditions;
mod partitions;
pub(super) mod parts;
mod preselection;
mod ranked;
mod relevance;
pub(super) mod run;
mod segments;
mod source;
#[cfg(test)]
mod tests;
mod top_k;
mod word_postings;
