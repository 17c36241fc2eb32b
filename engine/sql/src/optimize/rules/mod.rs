//! The rules of the optimizer.

pub(crate) mod decorrelation;
pub(crate) mod disjunctions;
pub(crate) mod index_conditions;
pub(crate) mod index_search;
pub(crate) mod semi_join;
pub(crate) mod sort_order;
pub(crate) mod stable_parts;
