//! Reads a directory of migrations, and decides which record each of its files belongs to.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;

use super::content::ScriptContent;
use super::files::{MigrationFile, SEPARATORS, TIMESTAMP_DIGITS, parse_version};
use crate::shared::exit::UserError;

/// The Supabase CLI skips a first file `VERSION_init.sql` from before this day.
const FIRST_APPLIED_INIT: &str = "20211209";
/// The last words of the names of scripts that undo the migration with their version.
const UNDO_WORDS: [&str; 4] = ["down", "rollback", "revert", "undo"];

/// An entry of the directory that is not a migration.
#[derive(Serialize)]
pub(super) struct SkippedFile {
    pub(super) file: String,
    pub(super) reason: &'static str,
}

#[derive(Default)]
pub(super) struct MigrationDirectory {
    /// In the order of their versions.
    pub(super) files: Vec<MigrationFile>,
    pub(super) skipped: Vec<SkippedFile>,
}

impl MigrationDirectory {
    /// `records` are those of [`super::files::MigrationStatus::list_records`]. With `is_supabase`,
    /// new files follow the rules of the Supabase CLI.
    pub(super) fn read(
        path: &Path,
        records: &[[&str; 3]],
        is_supabase: bool,
    ) -> Result<Self, UserError> {
        let unreadable = |error: std::io::Error| {
            let what = format!("cannot read the directory {}", path.display());
            UserError::usage(what).why(error.to_string()).remedy("specify it with --dir")
        };
        let (mut directory, mut found) = (Self::default(), Vec::new());
        for entry in std::fs::read_dir(path).map_err(unreadable)? {
            let path = entry.map_err(unreadable)?.path();
            let file_name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let (version, name) = stem.split_once(SEPARATORS).unwrap_or((&*stem, ""));
            let is_sql = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("sql"));
            if is_sql && !path.is_dir() && parse_version(version).is_some() {
                let version = version.to_owned();
                let name = name.to_owned();
                let file = MigrationFile { version, name, file_name, ..Default::default() };
                found.push(file.with_content(ScriptContent::read(&path)?));
            } else if !file_name.starts_with('.') {
                let reason = "expected a file named VERSION_NAME.sql";
                directory.skipped.push(SkippedFile { file: file_name, reason });
            }
        }
        directory.identify(found, records, is_supabase);
        Ok(directory)
    }

    fn identify(
        &mut self,
        mut found: Vec<MigrationFile>,
        records: &[[&str; 3]],
        is_supabase: bool,
    ) {
        found.sort_by_cached_key(|it| (parse_version(&it.version), it.file_name.clone()));
        let versions = match_records(&found, records);
        let mut taken: BTreeSet<String> = versions.iter().flatten().cloned().collect();
        for (position, (file, recorded)) in found.iter().zip(versions).enumerate() {
            let mut file = file.clone();
            let is_shared = found.iter().filter(|it| it.version == file.version).count() > 1
                || records.iter().any(|[version, ..]| *version == file.version);
            let reason = if is_supabase && !is_run_by_supabase(&file, position == 0) {
                Some("the Supabase CLI skips it too; rename it to apply it")
            } else if is_shared && is_undo_script(&file) {
                Some("it undoes the migration with its version; give it a new one to apply it")
            } else {
                None
            };
            match (recorded, reason) {
                (Some(version), _) => file.version = version,
                (None, Some(reason)) => {
                    self.skipped.push(SkippedFile { file: file.file_name, reason });
                    continue;
                }
                // It may also be an applied file with a new name and content, and is then changed.
                (None, None) if taken.insert(file.version.clone()) => {}
                // Files can share a version, such as a date. Their names tell the later ones apart.
                (None, None) => {
                    file.version = format!("{}_{}", file.version, file.name);
                    file.is_duplicate = !taken.insert(file.version.clone()) || is_supabase;
                }
            }
            self.files.push(file);
        }
        self.skipped.sort_by(|a, b| a.file.cmp(&b.file));
    }
}

/// The version under which each file is recorded. A file keeps its record when it is edited or
/// renamed, and when another file gets the same version.
fn match_records(files: &[MigrationFile], records: &[[&str; 3]]) -> Vec<Option<String>> {
    let checksums: Vec<_> = files.iter().map(MigrationFile::list_checksums).collect();
    let (mut versions, mut unclaimed) = (vec![None; files.len()], records.to_vec());
    for (compares_names, compares_content) in [(true, true), (true, false), (false, true)] {
        for ((file, own_checksums), found) in files.iter().zip(&checksums).zip(&mut versions) {
            let is_own = |&[version, name, checksum]: &[&str; 3]| {
                version.split(SEPARATORS).next() == Some(file.version.as_str())
                    && (!compares_names || name == file.name)
                    && (!compares_content || own_checksums.iter().any(|own| own == checksum))
            };
            if found.is_none()
                && let Some(at) = unclaimed.iter().position(is_own)
            {
                *found = Some(unclaimed.swap_remove(at)[0].to_owned());
            }
        }
    }
    versions
}

fn is_run_by_supabase(file: &MigrationFile, is_first: bool) -> bool {
    let is_old_init = is_first
        && file.name == "init"
        && file.version.len() == TIMESTAMP_DIGITS
        && !file.is_dated_from(FIRST_APPLIED_INIT);
    file.file_name == format!("{}_{}.sql", file.version, file.name) && !is_old_init
}

fn is_undo_script(file: &MigrationFile) -> bool {
    let last = file.name.rsplit(['_', '-', '.']).next().unwrap_or_default();
    UNDO_WORDS.iter().any(|word| last.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::super::files::compute_checksum;
    use super::*;

    /// Each file's content is its name. A record is a version, a name and a content. The result
    /// lists the files that are not skipped with their versions; `!` marks a duplicate.
    #[track_caller]
    fn check(names: &[&str], records: &[[&str; 3]], is_supabase: bool, expected: &[&str]) {
        let temporary = tempfile::tempdir().unwrap();
        for name in names {
            std::fs::write(temporary.path().join(name), name).unwrap();
        }
        let checksums: Vec<_> = records.iter().map(|it| compute_checksum(it[2])).collect();
        let records = records.iter().zip(&checksums).map(|(it, sum)| [it[0], it[1], sum.as_str()]);
        let records: Vec<_> = records.collect();
        let read = MigrationDirectory::read(temporary.path(), &records, is_supabase).unwrap();
        let describe = |it: &MigrationFile| {
            format!("{}={}{}", it.file_name, it.version, if it.is_duplicate { "!" } else { "" })
        };
        assert_eq!(read.files.iter().map(describe).collect::<Vec<_>>(), expected);
        assert_eq!(read.files.len() + read.skipped.len(), names.len());
    }

    #[test]
    fn only_the_names_of_the_supabase_cli_are_new_migrations_next_to_its_config() {
        let names = ["1_a.sql", "2-b.sql", "3.sql", "4_d.SQL", "5_e.sql.bak", "notes.sql"];
        check(&names, &[], true, &["1_a.sql=1"]);
        check(&names, &[], false, &["1_a.sql=1", "2-b.sql=2", "3.sql=3", "4_d.SQL=4"]);
        check(&names, &[["2", "b", "edited"]], true, &["1_a.sql=1", "2-b.sql=2"]);
        check(&["20200101000000_init.sql"], &[], true, &[]);
    }

    #[test]
    fn a_file_keeps_its_record_when_another_gets_its_version() {
        let names = ["1_a.sql", "1_b.sql"];
        check(&names, &[], false, &["1_a.sql=1", "1_b.sql=1_b"]);
        check(&names, &[], true, &["1_a.sql=1", "1_b.sql=1_b!"]);
        for record in [["1", "b", "edited"], ["1", "renamed", "1_b.sql"]] {
            check(&names, &[record], false, &["1_a.sql=1_a", "1_b.sql=1"]);
            check(&names, &[record], true, &["1_a.sql=1_a!", "1_b.sql=1"]);
        }
        let both = [["1", "a", "1_a.sql"], ["1_b", "b", "1_b.sql"]];
        check(&names, &both, true, &["1_a.sql=1", "1_b.sql=1_b"]);
        check(&["1_b.sql"], &both, false, &["1_b.sql=1_b"]);
    }

    #[test]
    fn a_script_that_undoes_its_version_is_skipped() {
        for is_supabase in [false, true] {
            check(&["1_a.sql", "1_a_down.sql"], &[], is_supabase, &["1_a.sql=1"]);
            check(&["1_a.down.sql", "1_a.up.sql"], &[], is_supabase, &["1_a.up.sql=1"]);
            check(&["1_a_down.sql"], &[["1", "a", "1_a.sql"]], is_supabase, &[]);
            check(&["2_scale_down.sql"], &[], is_supabase, &["2_scale_down.sql=2"]);
        }
    }
}
