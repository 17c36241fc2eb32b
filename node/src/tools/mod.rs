//! The client tools: commands that operate on a cluster, its backups or local files. They never
//! import `server`.

mod admin_requests;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod commands;
mod env_file;
pub(crate) mod export;
pub(crate) mod fork;
pub(crate) mod help;
pub(crate) mod import;
pub(crate) mod local;
pub(crate) mod mcp;
pub(crate) mod migration;
mod progress_bar;
mod readiness;
mod row_security;
mod supabase_config;
pub(crate) mod supabase_names;
