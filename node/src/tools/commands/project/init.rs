//! `aerodb init`: creates a project directory.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::editor::{configure_editor, write_schemas};
use super::folder::{FORMAT, SEED_FILE, pretty, unwritable, write_if_changed};
use super::read::unreadable;
use crate::shared::dev_project::{PROJECT_MARKER, ProjectLayout};
use crate::shared::exit::UserError;
use crate::shared::local_node::{NATIVE_DIRECTORY, SUPABASE_DIRECTORY, find_project_directory};
use crate::shared::output::CommandOutput;

/// The directories that most projects use.
const DIRECTORIES: [&str; 4] = ["collections", "functions", "policies", "rate_limits"];
const README: &str = include_str!("templates/readme.txt");
const CONFIG: &str = include_str!("templates/config.jsonc");
const SUPABASE_IGNORED: &str = ".temp/\n.env\n.env.*\nnode_modules/\n";
const IGNORED: &str = ".data/\n.schemas/\nnode_modules/\n";
const DEFINITIONS: &str = "\
-- Schemas, types, functions and views. Any file in this directory can define them, but without
-- this file, removing a function requires --delete.
";
const SEED: &str = "\
-- Rows for development. `aerodb start` runs this file once, and `aerodb db reset` starts over.
-- `aerodb deploy` ignores it.
";

/// Arguments of `aerodb init`.
#[derive(Debug, Args)]
pub(crate) struct InitCommand {
    /// Directory to create. It must be empty if it exists [default: aerodb, or supabase]
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Format of the project
    #[arg(long, value_enum, default_value = "native")]
    format: ProjectLayout,
}

/// Creates the directory. No existing file is changed.
pub(crate) fn init(command: &InitCommand, output: CommandOutput) -> anyhow::Result<()> {
    let default = match command.format {
        ProjectLayout::Native => NATIVE_DIRECTORY,
        ProjectLayout::Supabase => SUPABASE_DIRECTORY,
    };
    let directory = command.directory.as_deref().unwrap_or(Path::new(default));
    let name = directory.display().to_string();
    match fs::read_dir(directory).map(|mut entries| entries.next().is_none()) {
        Ok(true) => {}
        Ok(false) => {
            let error = UserError::usage(format!("{name} is not empty"));
            return Err(error.remedy("specify a new directory: aerodb init DIR").into());
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(unreadable(directory, &error).into()),
    }
    match command.format {
        ProjectLayout::Native => write_native(directory, output)?,
        ProjectLayout::Supabase => write_supabase(directory)?,
    }
    Ok(output.result(&json!({ "directory": name }), || {
        format!("created {name}. To run it: aerodb start{}", format_project_flag(directory))
    })?)
}

/// The flag that commands need to find `directory`, if any.
fn format_project_flag(directory: &Path) -> String {
    if find_project_directory().as_deref() == Some(directory) {
        String::new()
    } else {
        format!(" --project {}", directory.display())
    }
}

fn write_supabase(directory: &Path) -> anyhow::Result<()> {
    for (file, content) in [
        (".gitignore", SUPABASE_IGNORED),
        ("config.jsonc", CONFIG),
        ("migrations/.gitkeep", ""),
        (SEED_FILE, SEED),
    ] {
        write_if_changed(&directory.join(file), content.as_bytes())?;
    }
    Ok(())
}

fn write_native(directory: &Path, output: CommandOutput) -> anyhow::Result<()> {
    for kind in DIRECTORIES {
        let path = directory.join(kind);
        fs::create_dir_all(&path).map_err(|error| unwritable(&path, &error))?;
    }
    let marker = json!({ "format": FORMAT });
    write_if_changed(&directory.join(PROJECT_MARKER), &pretty(&marker))?;
    let readme = README.replace("{flag}", &format_project_flag(directory));
    for (file, content) in [
        (".gitignore", IGNORED),
        ("README.md", readme.as_str()),
        ("sql/_definitions.sql", DEFINITIONS),
        (SEED_FILE, SEED),
    ] {
        write_if_changed(&directory.join(file), content.as_bytes())?;
    }
    write_schemas(directory)?;
    configure_editor(directory, output)?;
    Ok(())
}
