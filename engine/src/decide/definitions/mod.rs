//! Decides the commands that change the catalog.

pub(super) mod catalog;
pub(super) mod catalog_change;
pub(super) mod index_rebuilds;
pub(super) mod indexes;
pub(super) mod migration;
pub(super) mod partitions;
pub(super) mod policies;
pub(super) mod schema;
pub(super) mod sequence_moves;
pub(super) mod sql_definitions;
