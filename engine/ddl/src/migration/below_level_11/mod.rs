//! Plans `COPY` as `INSERT` and `TRUNCATE` as `DELETE`, for leaders below feature level 11.
//!
//! Delete this module, its calls and `MigrationStep::copy_positions` when a node can no longer run
//! below level 11, or resume a migration that was planned there.

mod copies;
mod truncation;

pub(super) use copies::expand_to_inserts;
