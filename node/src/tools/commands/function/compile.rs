//! `aerodb compile-function`: what a node starts to compile a component. It is no command for
//! people.

use std::path::PathBuf;

use clap::Args;

use crate::shared::output::CommandOutput;

/// The component to compile.
#[derive(Debug, Args)]
pub(crate) struct CompileCommand {
    /// WebAssembly component to compile
    from: PathBuf,
    /// Output file
    to: PathBuf,
}

/// Compiles it. Why it cannot be a function is said on standard output.
pub(crate) fn run(command: &CompileCommand, output: CommandOutput) -> anyhow::Result<()> {
    aerodb_api::compile_function(&command.from, &command.to).or_else(|invalid| {
        output.line(&invalid)?;
        Err(invalid.into())
    })
}
