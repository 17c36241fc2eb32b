//! Built-in functions on dates, times and intervals.

pub(super) mod clock;
pub(super) mod datetime;
pub(super) mod periods;
pub(super) mod time_fields;
