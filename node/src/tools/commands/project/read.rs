//! Reads the files of a project strictly: each that is wrong is named, with the line or the name
//! that it should have.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use aerodb_engine::json;
use serde_json::Value;

use super::file_names::thing_name;
use super::folder::{FUNCTIONS, SQL};
use crate::shared::exit::UserError;
use crate::tools::commands::function::source::INDEX;
use crate::tools::commands::text;

/// The extensions of function code.
const SOURCES: [&str; 7] = ["ts", "js", "wasm", "tsx", "jsx", "mts", "mjs"];
/// The [`FoundFile::ending`] of the index file in a function's directory.
pub(super) const DIRECTORY: &str = "/";
/// What package managers and the bundler use in the root of a project.
pub(super) const TOOL_FILES: [&str; 12] = [
    "bun.lock",
    "deno.json",
    "deno.jsonc",
    "deno.lock",
    "import_map.json",
    "node_modules",
    "package-lock.json",
    "package.json",
    "pnpm-lock.yaml",
    "pnpm-workspace.yaml",
    "tsconfig.json",
    "yarn.lock",
];

/// A file of a project.
pub(super) struct FoundFile {
    /// Its folder.
    pub(super) kind: &'static str,
    /// The name of the thing that it is about.
    pub(super) name: String,
    /// `json`, `sql`, the extension of function code, or [`DIRECTORY`].
    pub(super) ending: &'static str,
    pub(super) path: PathBuf,
}

/// Files that people and their tools put into any folder.
pub(super) fn is_foreign(name: &str) -> bool {
    name.starts_with('.') || name.to_ascii_lowercase().ends_with(".md")
}

pub(super) fn entries(folder: &Path) -> Result<Vec<(PathBuf, String)>, UserError> {
    let read = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok((entry.path(), entry.file_name().to_string_lossy().into_owned()))
    };
    let listed = fs::read_dir(folder).and_then(|entries| entries.map(read).collect());
    let mut entries: Vec<_> = listed.map_err(|error| unreadable(folder, &error))?;
    entries.sort();
    Ok(entries)
}

pub(super) fn files_of(kind: &'static str, folder: &Path) -> Result<Vec<FoundFile>, UserError> {
    let mut found = Vec::new();
    for (path, file) in entries(folder)? {
        if is_foreign(&file) {
            continue;
        }
        if kind == FUNCTIONS && path.is_dir() {
            found.extend(find_entry_point(&path, &file));
            continue;
        }
        let code = SOURCES.into_iter().filter(|_| kind == FUNCTIONS);
        let endings: Vec<&'static str> = std::iter::once(choose_ending(kind)).chain(code).collect();
        let split = file.rsplit_once('.').and_then(|(stem, ending)| {
            Some((stem, endings.iter().copied().find(|known| *known == ending)?))
        });
        let Some((stem, ending)) = split.filter(|_| path.is_file()) else {
            let stem = file.rsplit_once('.').map_or(&*file, |(stem, _)| stem);
            let names: Vec<String> =
                endings.iter().map(|ending| format!("{stem}.{ending}")).collect();
            return Err(misplaced(&path, &file, names.iter().map(String::as_str)));
        };
        let name = thing_name(stem).ok_or_else(|| {
            UserError::usage(format!("{} is not a valid project file", path.display())).why(
                "`%` in a file name must be followed by two hexadecimal digits, such as %2F \
                     for `/`",
            )
        })?;
        found.push(FoundFile { kind, name, ending, path });
    }
    Ok(found)
}

/// The extension of the files that define resources of this kind.
pub(super) fn choose_ending(kind: &str) -> &'static str {
    if kind == SQL { "sql" } else { "json" }
}

/// The index file of a function's directory. Other directories hold modules to import.
fn find_entry_point(directory: &Path, name: &str) -> Option<FoundFile> {
    if name.starts_with('_') {
        return None;
    }
    let path = INDEX.iter().map(|index| directory.join(index)).find(|path| path.is_file())?;
    Some(FoundFile { kind: FUNCTIONS, name: thing_name(name)?, ending: DIRECTORY, path })
}

/// Reads a JSON file strictly, and says in which line it is wrong.
pub(super) fn read_json(path: &Path) -> Result<Value, UserError> {
    let text = text::read(path)?;
    let wrong =
        |why: String| UserError::usage(format!("{} is not valid JSON", path.display())).why(why);
    json::parse(text.as_bytes(), &json::STORED).map_err(|error| wrong(error.to_string()))?;
    serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))
}

/// An error for a file that belongs to nothing. `names` are those that it could have.
pub(super) fn misplaced<'a>(
    path: &Path,
    name: &str,
    names: impl Iterator<Item = &'a str>,
) -> UserError {
    let names: Vec<&str> = names.collect();
    let error = UserError::usage(format!("{} is not a valid project file", path.display()));
    match names.iter().find(|known| known.eq_ignore_ascii_case(name)) {
        Some(known) => {
            error.why("file names are case-sensitive").remedy(format!("rename it to {known}"))
        }
        None => error.remedy(format!("move it elsewhere, or rename it to {}", names.join(" or "))),
    }
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> UserError {
    UserError::usage(format!("cannot read {}", path.display())).why(error.to_string())
}
