//! Lowering: converts the syntax tree of `sqlparser` to the smaller one in `tree`.

pub(super) mod call;
pub(super) mod expr;
pub(crate) mod grouping;
pub(super) mod merge;
pub(crate) mod parts;
pub(super) mod query;
pub(crate) mod window;
