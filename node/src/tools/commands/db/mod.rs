//! `aerodb db`: commands about the database as a whole.

use clap::Subcommand;

use crate::shared::output::CommandOutput;
use crate::tools::local;

/// Commands about the database as a whole.
#[derive(Debug, Subcommand)]
pub(crate) enum DbCommand {
    /// Recreate the database of `aerodb start` from the migrations and seed files
    Reset(local::ResetCommand),
}

/// Runs the command.
pub(crate) async fn run(command: DbCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        DbCommand::Reset(command) => local::reset(command, output).await,
    }
}
