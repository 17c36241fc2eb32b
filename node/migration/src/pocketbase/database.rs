//! The SQLite file of a project, read as it was when it was opened.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use rusqlite::{Connection, OpenFlags};
use tempfile::TempDir;

use crate::SourceError;

/// The name of the file.
const FILE_NAME: &str = "data.db";
/// The beginning of each file of SQLite.
const MAGIC: &[u8] = b"SQLite format 3\0";

/// The database of a project, which is only read.
pub(super) struct ProjectDatabase {
    pub(super) connection: Connection,
    path: PathBuf,
    /// Where the database was copied to, if it cannot be read in place. Dropped last.
    _copy: Option<TempDir>,
}

impl ProjectDatabase {
    /// Opens the database in `given`: the folder `pb_data`, the one around it, or the file.
    pub(super) fn open(given: &Path) -> Result<Self, SourceError> {
        let path = find(given)?;
        check_magic(&path)?;
        let (connection, copy) = match in_place(&path) {
            Ok(connection) => (connection, None),
            // A log without its shared memory cannot be read where nothing can be written.
            Err(rusqlite::Error::SqliteFailure(failure, _))
                if matches!(
                    failure.code,
                    rusqlite::ErrorCode::CannotOpen
                        | rusqlite::ErrorCode::ReadOnly
                        | rusqlite::ErrorCode::PermissionDenied
                ) =>
            {
                let (connection, folder) = copied(&path)?;
                (connection, Some(folder))
            }
            Err(error) => return Err(unreadable(&path, &error)),
        };
        let database = Self { connection, path, _copy: copy };
        database.check_integrity()?;
        if !database.has_table("_collections")? {
            let problem = "this SQLite database is not a PocketBase database";
            let advice = "specify the project's `pb_data` directory";
            return Err(SourceError::new(problem).at(database.path.display()).advise(advice));
        }
        Ok(database)
    }

    /// Fails if the file is truncated or its structure is corrupt. SQLite itself reads a partial
    /// last page as if the rest were zeros.
    fn check_integrity(&self) -> Result<(), SourceError> {
        let corrupt = |problem: &str| {
            SourceError::new(format!("the database is corrupt: {problem}"))
                .at(self.path.display())
                .advise("copy the directory again, or use a backup of the project")
        };
        let file = fs::metadata(&self.path);
        let file = file.map_err(|error| SourceError::new(error).at(self.path.display()))?;
        if file.len().checked_rem(self.number("PRAGMA page_size", [])?) != Some(0) {
            return Err(corrupt("the file ends in the middle of a page"));
        }
        let result = self.connection.query_row("PRAGMA quick_check(1)", [], |row| row.get(0));
        let result: String = result.map_err(|error| self.failed(&error))?;
        if result == "ok" { Ok(()) } else { Err(corrupt(&result)) }
    }

    /// The folder of the database.
    pub(super) fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("."))
    }

    /// Whether there is such a table.
    pub(super) fn has_table(&self, name: &str) -> Result<bool, SourceError> {
        let sql = "SELECT count(*) FROM sqlite_master WHERE type = 'table' AND name = ?1";
        self.number(sql, [name]).map(|count| count > 0)
    }

    /// The only number of a query.
    pub(super) fn number<P: rusqlite::Params>(
        &self,
        sql: &str,
        params: P,
    ) -> Result<u64, SourceError> {
        let count = self.connection.query_row(sql, params, |row| row.get::<_, i64>(0));
        count.map(i64::unsigned_abs).map_err(|error| self.failed(&error))
    }

    /// Why a query failed.
    pub(super) fn failed(&self, error: &rusqlite::Error) -> SourceError {
        unreadable(&self.path, error)
    }
}

/// A name within SQL.
pub(super) fn quoted_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn find(given: &Path) -> Result<PathBuf, SourceError> {
    let candidates = [given.join(FILE_NAME), given.join("pb_data").join(FILE_NAME)];
    if given.is_file() {
        return Ok(given.to_owned());
    }
    candidates.into_iter().find(|path| path.is_file()).ok_or_else(|| {
        SourceError::new("this directory contains no data.db")
            .at(given.display())
            .advise("specify the project's `pb_data` directory")
    })
}

fn check_magic(path: &Path) -> Result<(), SourceError> {
    let failed = |error: std::io::Error| SourceError::new(error).at(path.display());
    let mut beginning = [0; MAGIC.len()];
    match File::open(path).map_err(failed)?.read_exact(&mut beginning) {
        Ok(()) if beginning == *MAGIC => Ok(()),
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(failed(error)),
        _ => {
            let advice = match beginning.starts_with(b"PK") {
                true => "extract the backup, then specify the extracted directory",
                false => "specify the project's `pb_data` directory",
            };
            Err(SourceError::new("this file is not a SQLite database")
                .at(path.display())
                .advise(advice))
        }
    }
}

fn in_place(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    at_this_moment(Connection::open_with_flags(path, flags)?)
}

/// All that is read from now on is as it is now.
fn at_this_moment(connection: Connection) -> rusqlite::Result<Connection> {
    connection.execute_batch("BEGIN")?;
    connection.query_row("SELECT count(*) FROM sqlite_master", [], |_| Ok(()))?;
    Ok(connection)
}

/// Opens a copy of the database and its log.
fn copied(path: &Path) -> Result<(Connection, TempDir), SourceError> {
    let failed = |error: std::io::Error| {
        SourceError::new(format!(
            "the database directory is not writable, and copying the database failed: {error}"
        ))
        .at(path.display())
        .advise("set TMPDIR to a directory with enough disk space for a copy")
    };
    let folder = tempfile::tempdir().map_err(failed)?;
    let copy = folder.path().join(FILE_NAME);
    fs::copy(path, &copy).map_err(failed)?;
    let with_ending = |path: &Path, ending: &str| {
        let mut name = path.as_os_str().to_owned();
        name.push(ending);
        PathBuf::from(name)
    };
    match fs::copy(with_ending(path, "-wal"), with_ending(&copy, "-wal")) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    let connection = Connection::open(&copy).and_then(at_this_moment);
    connection.map(|connection| (connection, folder)).map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &rusqlite::Error) -> SourceError {
    let is_damaged = matches!(
        error.sqlite_error_code(),
        Some(rusqlite::ErrorCode::DatabaseCorrupt | rusqlite::ErrorCode::NotADatabase)
    );
    let advice = match is_damaged {
        true => {
            "the file is corrupt: use a backup of the project, or repair it with `sqlite3 data.db \
             .recover`"
        }
        false => "",
    };
    SourceError::new(error).at(path.display()).advise(advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_has_what_is_only_in_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE_NAME);
        let writer = Connection::open(&path).unwrap();
        writer.execute_batch("PRAGMA journal_mode=WAL; CREATE TABLE _collections(id)").unwrap();
        let (copy, _folder) = copied(&path).unwrap();
        copy.query_row("SELECT count(*) FROM _collections", [], |_| Ok(())).unwrap();
        assert!(ProjectDatabase::open(folder.path()).unwrap().has_table("_collections").unwrap());
    }
}
