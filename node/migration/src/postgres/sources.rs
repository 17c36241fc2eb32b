//! The files of a dump, whatever mixture of them is named.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::SourceError;
use crate::postgres::archive::{read_archive, read_folder, read_tar};
use crate::postgres::dump::{DumpContent, FileKind, InputFile, ScriptReader, choose_database};

/// The table of contents of an archive that is a folder.
const CONTENTS_FILE: &str = "toc.dat";
/// Endings of files that are read of a folder: others in it may be anything.
const DUMP_ENDINGS: [&str; 9] =
    ["sql", "gz", "zst", "dump", "backup", "pgdump", "custom", "tar", "bak"];

/// Reads files and folders that belong together.
pub(crate) fn read_paths(paths: &[PathBuf]) -> Result<DumpContent, SourceError> {
    let mut content = DumpContent::default();
    for path in paths {
        if !path.is_dir() {
            content.add(read_file(path)?);
            continue;
        }
        let contents = path.join(CONTENTS_FILE);
        if contents.is_file() {
            content.add(read_folder(path, &InputFile::open(&contents)?)?);
            continue;
        }
        for file in files_of(path)? {
            content.add(read_file(&file)?);
        }
    }
    if !content.has_tables() {
        let place = paths.first().map(|path| path.display().to_string()).unwrap_or_default();
        return Err(SourceError::new("the source defines no tables").at(place).advise(
            "specify the output of `supabase db dump` or `pg_dump`: SQL files, their directory, \
             or a `pg_dump -Fc` archive",
        ));
    }
    Ok(content)
}

fn read_file(path: &Path) -> Result<DumpContent, SourceError> {
    let file = Arc::new(InputFile::open(path)?);
    let name = file.name.clone();
    let read = match file.kind {
        FileKind::Script => ScriptReader::new(file).read().and_then(choose_database),
        FileKind::Archive => read_archive(file),
        FileKind::Tar => read_tar(file),
    };
    read.map_err(|error| if error.place.is_empty() { error.at(name) } else { error })
}

/// The dumps in a folder, in the order of their names, as migrations are numbered.
fn files_of(folder: &Path) -> Result<Vec<PathBuf>, SourceError> {
    let unreadable = |error| SourceError::new(error).at(folder.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        let ending = path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        if path.is_file() && DUMP_ENDINGS.contains(&&ending[..]) {
            files.push(path);
        }
    }
    files.sort_unstable();
    Ok(files)
}
