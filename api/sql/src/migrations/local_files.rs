//! Saves an applied migration in the project that a development node runs.

use std::io::{self, Write};
use std::path::Path;

use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::SqlMigrationFile;
use crate::base::errors::sql_problem;
use crate::catalog::migration_records::{MigrationLedger, compute_checksum};

/// Writes `VERSION_NAME.sql`. The file must be applied, or the project's watcher would run it.
pub(super) fn save_file(
    directory: Option<&Path>,
    view: &StateView,
    file: &SqlMigrationFile,
) -> Result<(), Problem> {
    let SqlMigrationFile { version, name, sql } = file;
    let Some(directory) = directory else {
        let detail = "only a node that runs a project with migrations can save one: use \
                      `aerodb start`, or `aerodb db diff --file NAME`";
        return Err(Problem::new(Code::Forbidden, detail));
    };
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    let is_number = !version.is_empty() && version.bytes().all(|it| it.is_ascii_digit());
    if !is_number || name.is_empty() || !name.chars().all(is_allowed) {
        let message = "expected a version of digits, and a name of letters, digits, `_` and `-`";
        return Err(Problem::parameter("file", message));
    }
    let applied = MigrationLedger::read(view)?.applied;
    let checksum = compute_checksum(sql);
    if !applied.iter().any(|it| (&it.version, &it.name, &it.checksum) == (version, name, &checksum))
    {
        let message = format!("migration {version} has not been applied with this content");
        return Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let path = directory.join(format!("{version}_{name}.sql"));
    create_file(directory, &path, sql).map_err(|error| {
        sql_problem(sqlstate::IO_ERROR, format!("cannot write {}: {error}", path.display()))
    })
}

/// Never replaces a file, and never shows a partial one.
fn create_file(directory: &Path, path: &Path, sql: &str) -> io::Result<()> {
    if std::fs::read(path).is_ok_and(|content| content == sql.as_bytes()) {
        return Ok(());
    }
    std::fs::create_dir_all(directory)?;
    let create = |path: &Path| std::fs::File::create_new(path);
    let mut hidden = tempfile::Builder::new().make_in(directory, create)?;
    hidden.write_all(sql.as_bytes())?;
    hidden.persist_noclobber(path).map(drop).map_err(|failure| failure.error)
}
