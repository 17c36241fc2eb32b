//! Reads SQL text, without knowing any definition.

pub(crate) mod current_path;
pub(crate) mod cursor;
pub(crate) mod names;
pub(crate) mod object_kinds;
pub(crate) mod options;
pub(crate) mod restarts;
pub(crate) mod signatures;
pub(crate) mod statement_scanner;
pub(crate) mod targets;
pub(crate) mod tokens;
pub(crate) mod trigger_events;
pub(crate) mod triggers;
pub(crate) mod vacuum;
