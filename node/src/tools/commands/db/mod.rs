//! `aerodb db`: commands about the database as a whole.

mod activity;
mod disk_use;
mod dump;
mod inspect;

use clap::Subcommand;

use super::sql_migration::{DiffCommand, diff_database};
use crate::shared::output::CommandOutput;
use crate::tools::local;

/// Commands about the database as a whole.
#[derive(Debug, Subcommand)]
pub(crate) enum DbCommand {
    /// Recreate the database of `aerodb start` from the migrations and seed files
    Reset(local::ResetCommand),
    /// Write the definitions, rows and users as SQL that PostgreSQL loads
    Dump(dump::DumpCommand),
    /// Write the changes that no migration file contains as a migration
    Diff(DiffCommand),
    /// List security and performance problems with their fixes, and what production still lacks
    Advisors(inspect::AdvisorsCommand),
    /// List the queries that took the most time, with plans and suggested indexes
    SlowQueries(inspect::SlowQueriesCommand),
    /// Show what takes the space on a node's disk
    DiskUse(disk_use::DiskUseCommand),
    /// List the PostgreSQL connections and running scripts of all nodes, with their progress
    Activity(activity::ActivityCommand),
    /// Close a connection or stop a script, and roll its transaction back
    Terminate(activity::TerminateCommand),
}

/// Runs the command.
pub(crate) async fn run(command: DbCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        DbCommand::Reset(command) => local::reset(command, output).await,
        DbCommand::Dump(command) => dump::dump_database(command, output).await,
        DbCommand::Diff(command) => diff_database(command, output).await,
        DbCommand::Advisors(command) => inspect::list_findings(command, output).await,
        DbCommand::SlowQueries(command) => inspect::list_slow_queries(command, output).await,
        DbCommand::DiskUse(command) => disk_use::show_disk_use(command, output).await,
        DbCommand::Activity(command) => activity::list_activity(command, output).await,
        DbCommand::Terminate(command) => activity::terminate_connection(command, output).await,
    }
}
