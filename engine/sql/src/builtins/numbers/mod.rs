//! Built-in functions on numbers.

pub(super) mod discrete_math;
pub(super) mod math;
pub(super) mod random;
pub(super) mod series;
pub(super) mod size_units;
pub(super) mod transcendental;
