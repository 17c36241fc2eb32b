//! Decides backups, snapshots, restores and the leader's background commands.

pub(super) mod backup_documents;
pub(super) mod backups;
pub(super) mod expire;
pub(super) mod levels;
pub(super) mod restore;
mod restore_partitions;
pub(super) mod restore_sql;
pub(super) mod snapshots;
pub(super) mod upkeep;
pub(super) mod vacuum;
