//! Benchmarks and differential tests that compare AeroDB with other products. The same code
//! generates the same load for each product, in alternating rounds on one machine.
//!
//! Each product runs on three local nodes (one for `documents`) and acknowledges a write once a
//! majority has it on disk. Labels give the protocol, the target nodes and the read consistency.
//! The other products are accessed through their native protocols. A bare axum handler shows the
//! highest HTTP throughput that the machine and client can reach.
//!
//! The other products' binaries come from Debian or conda-forge packages. They are unpacked into
//! the target directory, and no service is installed.

// This crate is not simulated: it measures wall-clock time.
#![allow(clippy::disallowed_methods)]

mod abuse;
mod app;
mod backups;
mod bystander;
mod conda;
mod documents;
mod failover;
mod files;
mod growth;
mod idle;
mod measured;
mod messages;
mod moves;
mod neighbours;
mod offline;
mod packages;
mod peers;
mod pgbench;
mod probe;
mod processes;
mod product;
mod relations;
mod reports;
mod restore;
mod rows;
mod search;
mod services;
mod sql;
mod table;
mod throughput;
mod views;
mod words;

// Cargo.toml has these only to unify their features.
use {jepsen as _, simulation as _, sqllogictest as _};

use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use table::ComparisonReport;

#[derive(Debug, Parser)]
#[command(version, about = "Compare AeroDB with other products on this machine")]
struct CompareCli {
    #[command(subcommand)]
    what: CompareCommand,
    /// Also write all results to this file as JSON
    #[arg(long, global = true, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum CompareCommand {
    /// Compare with MongoDB, PostgreSQL, etcd, Meilisearch and Node.js in one table
    Peers(peers::PeerComparisonArgs),
    /// Measure write and read throughput at several connection counts
    Throughput(throughput::ThroughputArgs),
    /// Compare reads, aggregations and writes on a million documents with PostgreSQL
    Documents(documents::DocumentComparisonArgs),
    /// Measure the time from killing the leader to the first acknowledged write
    Failover(failover::FailoverArgs),
    /// Compare uploads with fsynced local writes, and downloads with a bare HTTP handler
    Files(files::FileComparisonArgs),
    /// Measure the overhead of each service over the layer below it
    Services(services::ServiceComparisonArgs),
    /// Measure the cost of a SQL trigger, and compare a function on one hot row with PostgreSQL
    Sql(sql::SqlBenchmarkArgs),
    /// Compare a view that joins three tables, filtered to one user, with PostgreSQL
    Views(views::ViewBenchmarkArgs),
    /// Compare the requests of a multi-tenant app under row-level security with PostgreSQL
    App(app::AppBenchmarkArgs),
    /// Compare analytical queries with PostgreSQL
    Reports(reports::ReportBenchmarkArgs),
    /// Compare pgbench on three nodes with PostgreSQL and a synchronous standby
    Pgbench(pgbench::PgbenchArgs),
    /// Compare the cost of message fan-out with plain socket writes
    Messages(messages::MessageCostArgs),
    /// Measure small-request latency while another user runs expensive requests
    Neighbours(neighbours::NeighbourArgs),
    /// Check that 1 GiB nodes keep serving writes while two callers abuse each service
    Abuse(abuse::AbuseArgs),
    /// Measure how operations scale with ten times as many documents
    Growth(growth::GrowthArgs),
    /// Measure the memory, throughput, storage and time cost of backup and restore
    Backups(backups::BackupCostArgs),
    /// Measure the memory and CPU use of three idle nodes
    Idle(idle::IdleUsageArgs),
    /// Compare `/rest/v1` results with PostgreSQL for random filters and sort orders
    Rows(rows::RowComparisonArgs),
    /// Compare supabase-js results with SQL for random relations, aggregates and filters
    Relations(relations::RelationComparisonArgs),
    /// Measure the cost of offline sync
    Offline(offline::OfflineCostArgs),
    /// Measure the throughput and quality of full-text, geospatial and vector search
    Search(search::SearchComparisonArgs),
    /// Verify and time the migration of a Supabase project with `aerodb move`
    Moves(moves::ProjectMoveArgs),
    /// Compare the time of `aerodb move` into one node with that of `pg_restore`
    Restore(restore::RestoreComparisonArgs),
    /// Serve a constant response, as the baseline for `throughput`
    #[command(hide = true)]
    Bare(product::bare::BareServerArgs),
}

/// Lets this process have as many connections as the system allows: `offline` has a thousand.
fn raise_open_files() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
        .context("raising the limit of open files")
}

fn main() -> Result<()> {
    let CompareCli { what, json } = CompareCli::parse();
    raise_open_files()?;
    let mut report = ComparisonReport::begin();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let done = match what {
        CompareCommand::Peers(args) => runtime.block_on(peers::run(&args, &mut report)),
        CompareCommand::Throughput(args) => runtime.block_on(throughput::run(&args, &mut report)),
        CompareCommand::Documents(args) => runtime.block_on(documents::run(&args, &mut report)),
        CompareCommand::Failover(args) => runtime.block_on(failover::run(&args, &mut report)),
        CompareCommand::Files(args) => runtime.block_on(files::run(&args, &mut report)),
        CompareCommand::Services(args) => runtime.block_on(services::run(&args, &mut report)),
        CompareCommand::Sql(args) => runtime.block_on(sql::run(&args, &mut report)),
        CompareCommand::Views(args) => runtime.block_on(views::run(&args, &mut report)),
        CompareCommand::App(args) => runtime.block_on(app::run(&args, &mut report)),
        CompareCommand::Reports(args) => runtime.block_on(reports::run(&args, &mut report)),
        CompareCommand::Pgbench(args) => runtime.block_on(pgbench::run(&args, &mut report)),
        CompareCommand::Messages(args) => runtime.block_on(messages::run(&args, &mut report)),
        CompareCommand::Neighbours(args) => runtime.block_on(neighbours::run(&args, &mut report)),
        CompareCommand::Abuse(args) => runtime.block_on(abuse::run(&args, &mut report)),
        CompareCommand::Growth(args) => runtime.block_on(growth::run(&args, &mut report)),
        CompareCommand::Backups(args) => runtime.block_on(backups::run(&args, &mut report)),
        CompareCommand::Idle(args) => runtime.block_on(idle::run(&args, &mut report)),
        CompareCommand::Rows(args) => runtime.block_on(rows::run(&args, &mut report)),
        CompareCommand::Relations(args) => runtime.block_on(relations::run(&args, &mut report)),
        CompareCommand::Offline(args) => runtime.block_on(offline::run(&args, &mut report)),
        CompareCommand::Search(args) => runtime.block_on(search::run(&args, &mut report)),
        CompareCommand::Moves(args) => runtime.block_on(moves::run(&args, &mut report)),
        CompareCommand::Restore(args) => runtime.block_on(restore::run(&args, &mut report)),
        CompareCommand::Bare(args) => return runtime.block_on(product::bare::serve(&args)),
    };
    // Also after an error: the tables before it are whole.
    writeln!(std::io::stdout().lock(), "{}", report.markdown())?;
    if let Some(path) = json {
        let text = serde_json::to_string_pretty(&report)?;
        std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    }
    done?;
    ensure!(report.differences() == 0, "{} differences", report.differences());
    Ok(())
}
