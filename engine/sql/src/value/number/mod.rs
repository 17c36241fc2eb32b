//! Exact decimals, and the input formats of numbers.

pub(crate) mod decimal;
pub(crate) mod decimal_powers;
pub(crate) mod input;
