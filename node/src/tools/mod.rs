//! The client tools: commands that operate on a cluster, its backups or local files. They never
//! import `server`.

pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod commands;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod mcp;
pub(crate) mod migration;
mod progress_bar;
