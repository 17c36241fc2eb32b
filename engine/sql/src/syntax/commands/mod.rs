//! Parsers for `COPY`, and for the statements that are not queries or writes.

pub(crate) mod aggregates;
pub(crate) mod copy_from;
pub(crate) mod definitions;
pub(super) mod firing;
pub(crate) mod jobs;
pub mod protocol_commands;
pub(crate) mod session_commands;
pub(crate) mod settings;
pub(crate) mod table_commands;
pub(crate) mod table_copies;
pub(crate) mod table_grants;
