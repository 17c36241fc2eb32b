//! The statistical and ordered-set aggregates.

pub(super) mod ordered_sets;
pub(super) mod regression;
pub(super) mod statistics;
