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

/// Reads a file strictly, and says in which line it is wrong.
pub(super) fn parsed(path: &Path, text: &[u8]) -> Result<Value, UserError> {
    // Editors on Windows begin a file with a mark.
    let text = text.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(text);
    let wrong =
        |why: String| UserError::usage(format!("{} is not valid JSON", path.display())).why(why);
    json::parse(text, &json::STORED).map_err(|error| wrong(error.to_string()))?;
    serde_json::from_slice(text).map_err(|error| wrong(error.to_string()))
}

/// Decodes a SQL file: UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell writes it.
pub(super) fn decode_script(path: &Path, bytes: &[u8]) -> Result<String, UserError> {
    let decode_utf16 = |bytes: &[u8], convert: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().copied().map(convert).collect();
        String::from_utf16(&units).ok().filter(|_| rest.is_empty())
    };
    let script = match bytes {
        [0xFF, 0xFE, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    // UTF-16 without a byte order mark can be valid UTF-8 with null characters.
    script.filter(|script| !script.contains('\0')).ok_or_else(|| {
        UserError::usage(format!("{} has an unsupported encoding", path.display()))
            .remedy("save it as UTF-8")
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sql_files_are_decoded_or_refused() {
        let script = "select 'é';\r\n";
        let marked = format!("\u{feff}{script}");
        let encode = |text: &str, convert: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(convert).collect()
        };
        let decode = |bytes: &[u8]| decode_script(Path::new("a.sql"), bytes).ok();
        for bytes in [
            script.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            encode(&marked, u16::to_le_bytes),
            encode(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Some(script));
        }
        assert_eq!(decode(b"select '\xE9'"), None);
        assert_eq!(decode(&encode("select 1", u16::to_le_bytes)), None);
    }
}
