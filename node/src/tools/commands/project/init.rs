//! `aerodb init`: creates a project directory.

use std::fs;
use std::io;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::editor::{configure_editor, write_schemas};
use super::folder::{FORMAT, POSTGRES_RULES, SEED_FILE, pretty, unwritable, write_if_changed};
use super::read::unreadable;
use crate::shared::dev_project::PROJECT_MARKER;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

/// The directories that most projects use.
const DIRECTORIES: [&str; 4] = ["collections", "functions", "policies", "rate_limits"];
const README: &str = include_str!("templates/readme.txt");
const IGNORED: &str = ".data/\n.schemas/\nnode_modules/\n";
const DEFINITIONS: &str = "\
-- Schemas, types, functions and views. Any file in this directory can define them, but without
-- this file, removing a function requires --delete.
";
const SEED: &str = "\
-- Rows for development. `aerodb dev --project` runs this file once, and asks before it runs a
-- changed version. `aerodb project push` ignores it.
";

/// Arguments of `aerodb init`.
#[derive(Debug, Args)]
pub(crate) struct InitCommand {
    /// Directory to create. It must be empty if it exists
    #[arg(value_name = "DIR", default_value = "aerodb")]
    directory: PathBuf,
}

/// Creates the directory. No existing file is changed.
pub(crate) fn init(command: &InitCommand, output: CommandOutput) -> anyhow::Result<()> {
    let (directory, name) = (&command.directory, command.directory.display().to_string());
    match fs::read_dir(directory).map(|mut entries| entries.next().is_none()) {
        Ok(true) => {}
        Ok(false) => {
            let error = UserError::usage(format!("{name} is not empty"));
            return Err(error.remedy("specify a new directory: aerodb init DIR").into());
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(unreadable(directory, &error).into()),
    }
    for kind in DIRECTORIES {
        let path = directory.join(kind);
        fs::create_dir_all(&path).map_err(|error| unwritable(&path, &error))?;
    }
    let readme = README.replace("{directory}", &name);
    for (file, content) in [
        (".gitignore", IGNORED),
        ("README.md", readme.as_str()),
        ("sql/_definitions.sql", DEFINITIONS),
        (SEED_FILE, SEED),
    ] {
        write_if_changed(&directory.join(file), content.as_bytes())?;
    }
    let marker = json!({ "format": FORMAT, POSTGRES_RULES: true });
    write_if_changed(&directory.join(PROJECT_MARKER), &pretty(&marker))?;
    write_schemas(directory)?;
    configure_editor(directory, output)?;
    Ok(output.result(&json!({ "directory": name }), || {
        format!("created {name}. To run it: aerodb dev --project {name}")
    })?)
}
