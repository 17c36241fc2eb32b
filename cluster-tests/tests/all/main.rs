//! Tests against real clusters of the real binary. One program holds them all, so that they are
//! linked once.

// Tests measure real time and stop at the first surprise.
#![allow(clippy::disallowed_methods, clippy::unwrap_used, unreachable_pub)]

mod accounts;
mod alerts;
mod all_killed;
mod answers;
mod audit;
mod backup_into;
mod backup_loss;
mod backup_strict_store;
mod backup_target;
mod backups;
mod changes;
mod channels;
mod commands;
mod connections;
mod corruption;
mod data;
mod disk_full;
mod expiry;
mod failover;
mod file_clients;
mod file_content;
mod files;
mod folders;
mod functions;
mod https_domain;
mod indexes;
mod input;
mod local_node;
mod machines;
mod members;
mod memory;
mod metrics;
mod mock_http;
mod model;
mod moves;
mod object_stores;
mod offline;
mod partition;
mod policies;
mod projects;
mod prometheus;
mod promotion;
mod quiet;
mod references;
mod relearn;
mod revocation;
mod round_trip;
mod schema;
mod script_dialog;
mod scrub;
mod searches;
mod sessions;
mod snapshot;
mod snapshots;
mod status;
mod supabase;
mod telemetry;
mod tls;
mod traces;
mod transactions;
mod trigger_backlog;
mod upgrade;
