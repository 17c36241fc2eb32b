//! Writes the JSON Schemas of project files, and the VS Code settings that assign them to files.

use std::fs;
use std::path::{Component, Path};

use aerodb_api::list_project_schemas;
use serde_json::{Value, json};

use super::folder::{pretty, write_if_changed};
use crate::shared::dev_project::ProjectLayout;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

/// The directory of the schemas. It is hidden, so that every version of the CLI ignores it.
const SCHEMAS_DIR: &str = ".schemas";

/// `aerodb project schemas`.
pub(super) fn run(directory: &Path, output: CommandOutput) -> anyhow::Result<()> {
    if ProjectLayout::detect(directory)? == ProjectLayout::Supabase {
        let error =
            format!("{} is a Supabase project, which has no JSON files", directory.display());
        return Err(UserError::usage(error).into());
    }
    write_schemas(directory)?;
    configure_editor(directory, output)?;
    let written = directory.join(SCHEMAS_DIR).display().to_string();
    let describe = || format!("wrote the JSON Schemas to {written}");
    Ok(output.result(&json!({ "directory": written }), describe)?)
}

/// The file of the schema for `path`, relative to the project directory.
fn name_schema_file(path: &str) -> String {
    format!("{SCHEMAS_DIR}/{}.json", path.replace('/', "."))
}

/// Writes the schemas of this version of the CLI.
pub(super) fn write_schemas(directory: &Path) -> anyhow::Result<()> {
    for (path, schema) in list_project_schemas() {
        write_if_changed(&directory.join(name_schema_file(path)), &pretty(&schema))?;
    }
    Ok(())
}

/// Creates `.vscode/settings.json` in the current directory, or in the project directory if that is
/// elsewhere. An existing file can have comments, so it is not rewritten.
pub(super) fn configure_editor(directory: &Path, output: CommandOutput) -> anyhow::Result<()> {
    let (current, absolute) = (std::env::current_dir()?, directory.canonicalize()?);
    let (workspace, relative) = match absolute.strip_prefix(&current) {
        Ok(relative) => (current.as_path(), relative),
        Err(_) => (absolute.as_path(), Path::new("")),
    };
    let to_segment = |part: Component<'_>| format!("{}/", part.as_os_str().to_string_lossy());
    let prefix: String = relative.components().map(to_segment).collect();
    let (file, settings) = (workspace.join(".vscode/settings.json"), build_settings(&prefix));
    if !file.exists() {
        write_if_changed(&file, &pretty(&settings))?;
        output.hint(format!("wrote {}", file.display()));
        return Ok(());
    }
    let existing = fs::read_to_string(&file).unwrap_or_default();
    let is_assigned = |entry: &Value| entry["url"].as_str().is_some_and(|it| existing.contains(it));
    if !settings["json.schemas"].as_array().into_iter().flatten().all(is_assigned) {
        let snippet = directory.join(SCHEMAS_DIR).join("vscode-settings.json");
        write_if_changed(&snippet, &pretty(&settings))?;
        let (snippet, file) = (snippet.display(), file.display());
        output.hint(format!("for completion in VS Code, copy the settings in {snippet} to {file}"));
    }
    Ok(())
}

/// `prefix` leads from the workspace to the project directory.
fn build_settings(prefix: &str) -> Value {
    let assign = |(path, _): (&str, Value)| {
        let files = if path.contains('/') { path.to_owned() } else { format!("{path}/*") };
        json!({
            "fileMatch": [format!("/{prefix}{files}.json")],
            "url": format!("./{prefix}{}", name_schema_file(path)),
        })
    };
    let entries: Vec<Value> = list_project_schemas().into_iter().map(assign).collect();
    json!({ "json.schemas": entries })
}

#[cfg(test)]
mod tests {
    use super::super::folder::{KINDS, SQL};
    use super::*;

    #[test]
    fn every_kind_of_json_file_has_a_schema() {
        let settings = build_settings("backend/").to_string();
        for kind in KINDS.into_iter().filter(|kind| *kind != SQL) {
            assert!(settings.contains(&format!("\"/backend/{kind}/")), "{kind}: {settings}");
        }
        assert!(settings.contains("\"./backend/.schemas/settings.auth.json\""), "{settings}");
    }
}
