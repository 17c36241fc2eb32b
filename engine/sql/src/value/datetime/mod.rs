//! Dates, times, intervals and time zones.

pub(crate) mod calendar;
pub(super) mod date_input;
pub(crate) mod date_style;
pub(crate) mod interval;
pub(crate) mod interval_input;
pub(crate) mod interval_style;
pub(crate) mod relative_times;
pub(crate) mod styles;
pub(crate) mod time;
pub(super) mod time_tokens;
pub(crate) mod time_units;
pub(crate) mod zone;
pub(crate) mod zone_names;
