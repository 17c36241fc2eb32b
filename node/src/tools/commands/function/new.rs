//! `aerodb function new`: a function to begin with.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, ValueEnum};
use serde_json::json;

use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

/// The function to write.
#[derive(Debug, Args)]
pub(crate) struct NewCommand {
    /// Function name. Creates NAME.js, or a directory for Python and Rust
    name: String,
    /// Template to use
    #[arg(long, short, value_enum, default_value = "javascript")]
    template: Template,
}

/// A function to begin with.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Template {
    /// Responds to an HTTP request
    Javascript,
    /// Uses npm packages and reads documents with the caller's permissions
    Packages,
    /// Runs on every change to a collection
    Database,
    /// Runs on a schedule
    Schedule,
    /// Receives signed webhooks
    Webhook,
    /// Python function, built with componentize-py
    Python,
    /// Rust function, built with cargo
    Rust,
}

impl Template {
    /// The paths and texts of its files. `NAME` in both is the function's name.
    fn files(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Javascript => &[("NAME.js", include_str!("templates/javascript.js"))],
            Self::Packages => &[("NAME.js", include_str!("templates/packages.js"))],
            Self::Database => &[("NAME.js", include_str!("templates/database.js"))],
            Self::Schedule => &[("NAME.js", include_str!("templates/schedule.js"))],
            Self::Webhook => &[("NAME.js", include_str!("templates/webhook.js"))],
            Self::Python => &[
                ("NAME/app.py", include_str!("templates/python/app.py")),
                ("NAME/function.wit", include_str!("templates/python/function.wit")),
            ],
            Self::Rust => &[
                ("NAME/src/lib.rs", include_str!("templates/rust/lib.rs.in")),
                ("NAME/Cargo.toml", include_str!("templates/rust/Cargo.toml.in")),
            ],
        }
    }
}

/// Writes the files, if there are none.
pub(super) fn run(command: &NewCommand, output: CommandOutput) -> anyhow::Result<()> {
    let named = |text: &str| text.replace("NAME", &command.name);
    let files: Vec<_> = command
        .template
        .files()
        .iter()
        .map(|(path, text)| (PathBuf::from(named(path)), text))
        .collect();
    if let Some((path, _)) = files.iter().find(|(path, _)| path.exists()) {
        return Err(UserError::failed(format!("{} already exists", path.display()))
            .remedy("choose another name")
            .into());
    }
    for (path, text) in &files {
        let cannot_write = || format!("cannot write {}", path.display());
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new("")))
            .with_context(cannot_write)?;
        std::fs::write(path, named(text)).with_context(cannot_write)?;
    }
    let file = files.first().map(|(path, _)| path.display().to_string()).unwrap_or_default();
    Ok(output.result(&json!({ "file": file }), || {
        format!("created {file}. See the comment at the top of the file for how to deploy it.")
    })?)
}
