//! Migration files, and how they compare with the cluster's records.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::content::{ScriptContent, StreamedScript};
use crate::shared::exit::UserError;
use crate::tools::commands::sql::{has_statements, normalize_line_endings, read_script};

/// The start of a seed's version.
const SEED_PREFIX: &str = "seed-";
/// The script that the Supabase CLI runs before the migrations.
const ROLES_FILE: &str = "roles.sql";
/// The start of its version.
const ROLES_PREFIX: &str = "roles-";
/// The version which records that the source of `aerodb move` had no migration history.
pub(super) const UNKNOWN_HISTORY: &str = "source-history-unknown";
/// The version of [`MigrationFile::of_configuration`].
pub(super) const CONFIGURATION_VERSION: &str = "configuration";
/// Stands for any content of a file that the source of `aerodb move` has applied.
const SOURCE_CONTENT: &str = "-- applied in the source of aerodb move";
/// The hexadecimal digits of a checksum that identify a seed.
const SEED_DIGITS: usize = 12;
/// What can follow the version in a file name.
pub(super) const SEPARATORS: [char; 2] = ['_', '-'];
/// The length of `YYYYMMDD`.
const DATE_DIGITS: usize = 8;
/// The length of `YYYYMMDDHHMMSS`.
pub(super) const TIMESTAMP_DIGITS: usize = 14;

/// A file, as the server takes it.
#[derive(Clone, Default, Serialize)]
pub(super) struct MigrationFile {
    pub(super) version: String,
    pub(super) name: String,
    /// If the file is `streamed`, only its definitions, which stand for it in checks and diffs.
    pub(super) sql: String,
    #[serde(skip)]
    pub(super) streamed: Option<Arc<StreamedScript>>,
    /// The name of the file in the directory.
    #[serde(skip)]
    pub(super) file_name: String,
    /// Another file has its version, which the Supabase CLI would refuse.
    #[serde(skip)]
    pub(super) is_duplicate: bool,
}

/// The response of `/admin/sql/migrations`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct MigrationStatus {
    pub(super) applied: Vec<AppliedMigration>,
    pub(super) current: Option<CurrentMigration>,
    pub(super) notices: Vec<String>,
    pub(super) needs_migration: bool,
    pub(super) dangers: Vec<String>,
    pub(super) unsecured_tables: Vec<String>,
    pub(super) atomicity: Vec<FileAtomicity>,
    pub(super) code: aerodb_ddl::CodeFindings,
    pub(super) buckets: Vec<Value>,
    pub(super) restores: Vec<String>,
    pub(super) script: String,
    pub(super) has_default_grants: bool,
    pub(super) unprotected: Vec<String>,
    /// Only a development node has one.
    pub(super) directory: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct FileAtomicity {
    pub(super) version: String,
    is_atomic: bool,
    remark: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct AppliedMigration {
    pub(super) version: String,
    name: String,
    checksum: String,
    applied_at: String,
}

#[derive(Deserialize, Serialize)]
pub(super) struct CurrentMigration {
    pub(super) version: String,
    name: String,
    checksum: String,
    pub(super) snapshot: String,
    pub(super) phase: String,
    step: u64,
    step_count: u64,
    batches: u64,
    pub(super) has_writes: bool,
    pub(super) affected: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FileState {
    Applied,
    Pending,
    Unfinished,
    /// It differs from what ran.
    Changed,
    /// It is pending, and a later version is applied.
    OutOfOrder,
    /// It was applied, and is not in the directory.
    Missing,
}

/// One row of `aerodb migration status`.
#[derive(Serialize)]
pub(super) struct StatusRow {
    pub(super) version: String,
    pub(super) name: String,
    pub(super) state: FileState,
    pub(super) applied_at: String,
}

impl FileState {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::Pending => "pending",
            Self::Unfinished => "unfinished",
            Self::Changed => "changed",
            Self::OutOfOrder => "out of order",
            Self::Missing => "file missing",
        }
    }
}

impl FileAtomicity {
    /// Whether the file can run in steps, or makes writers wait.
    pub(super) fn needs_attention(&self) -> bool {
        !self.is_atomic || self.remark.is_some()
    }

    pub(super) fn describe(&self) -> String {
        let Self { version, is_atomic, remark } = self;
        match (is_atomic, remark) {
            (true, None) => format!("{version} is atomic"),
            (true, Some(condition)) => format!("{version} is atomic {condition}"),
            (false, reason) => {
                format!("{version} is not atomic: {}", reason.as_deref().unwrap_or_default())
            }
        }
    }
}

impl CurrentMigration {
    pub(super) fn describe(&self) -> String {
        let Self { version, phase, step, step_count, batches, .. } = self;
        format!("migration {version} is {phase}: {step} of {step_count} steps, {batches} batches")
    }
}

impl MigrationFile {
    /// The migration that a file `VERSION_NAME.sql` with this content would be.
    pub(super) fn new(version: String, name: String, sql: &str) -> anyhow::Result<Self> {
        anyhow::ensure!(
            !version.is_empty() && version.bytes().all(|byte| byte.is_ascii_digit()),
            "invalid version {version:?}: expected digits, such as 20270131120000"
        );
        anyhow::ensure!(
            !name.is_empty()
                && name.chars().all(|c| c.is_alphanumeric() || SEPARATORS.contains(&c)),
            "invalid name {name:?}: expected letters, digits, underscores and hyphens"
        );
        let file_name = format!("{version}_{name}.sql");
        Ok(Self {
            version,
            name,
            sql: normalize_line_endings(sql).into_owned(),
            file_name,
            ..Self::default()
        })
    }

    /// This file with `content`.
    pub(super) fn with_content(self, content: ScriptContent) -> Self {
        match content {
            ScriptContent::Whole(sql) => Self { sql, ..self },
            ScriptContent::Streamed(script) => {
                Self { sql: script.summary.definitions.clone(), streamed: Some(script), ..self }
            }
        }
    }

    /// What the cluster records. A comment with its checksum stands for a streamed file.
    pub(super) fn to_record(&self) -> Self {
        let mut record = self.clone();
        if let Some(script) = record.streamed.take() {
            record.sql = format!("-- applied in parts; SHA-256 {}", script.checksum);
        }
        record
    }

    /// The checksums under which this content can be recorded. The first identifies it. That one
    /// ignores carriage returns, because version 0.2.0 removed them.
    pub(super) fn list_checksums(&self) -> Vec<String> {
        match &self.streamed {
            Some(script) => vec![script.checksum.clone(), compute_checksum(&self.to_record().sql)],
            None if self.sql.contains('\r') => {
                vec![compute_checksum(&self.sql.replace("\r\n", "\n")), compute_checksum(&self.sql)]
            }
            None => vec![compute_checksum(&self.sql)],
        }
    }

    pub(super) fn has_statements(&self) -> bool {
        self.streamed.is_some() || has_statements(&self.sql)
    }

    pub(super) fn is_seed(&self) -> bool {
        self.version.starts_with(SEED_PREFIX)
    }

    fn defines_roles(&self) -> bool {
        self.version.starts_with(ROLES_PREFIX)
    }

    /// One run of `roles.sql`. It leaves to the `pending` files the roles that they create.
    pub(super) fn of_roles(script: &str, pending: &[Self]) -> Self {
        let omitted: Vec<_> =
            pending.iter().flat_map(|file| aerodb_ddl::list_created_roles(&file.sql)).collect();
        Self {
            version: format!("{ROLES_PREFIX}{:08x}", rand::random::<u32>()),
            name: "roles".to_owned(),
            sql: aerodb_ddl::adapt_role_script(script, &omitted),
            file_name: ROLES_FILE.to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn of_script(script: &str) -> Self {
        let version = format!("script-{:08x}", rand::random::<u32>());
        Self {
            version,
            sql: script.to_owned(),
            file_name: "the script".to_owned(),
            ..Self::default()
        }
    }

    /// Stands for statements of the configuration in a check. It is never applied.
    pub(super) fn of_configuration(sql: String) -> Self {
        let version = CONFIGURATION_VERSION.to_owned();
        Self { version, sql, file_name: "the configuration".to_owned(), ..Self::default() }
    }

    pub(super) fn of_source((version, name): (String, String)) -> Self {
        Self { version, name, sql: SOURCE_CONTENT.to_owned(), ..Self::default() }
    }

    /// Whether its version starts with `day`, written as `YYYYMMDD`, or with a later one.
    pub(super) fn is_dated_from(&self, day: &str) -> bool {
        parse_version(&self.version) >= parse_version(&format!("{day}000000"))
    }

    pub(super) fn label(&self) -> String {
        self.file_name.clone()
    }
}

impl MigrationStatus {
    pub(super) fn is_applied(&self, version: &str) -> bool {
        self.applied.iter().any(|applied| applied.version == version)
    }

    /// Whether a migration or `roles.sql` has run, here or in the source of `aerodb move`.
    pub(super) fn has_history(&self) -> bool {
        self.list_records().into_iter().any(|[version, ..]| {
            parse_version(version).is_some()
                || version == UNKNOWN_HISTORY
                || version.starts_with(ROLES_PREFIX)
        })
    }

    /// The version, name and checksum of each migration that is applied or unfinished.
    pub(super) fn list_records(&self) -> Vec<[&str; 3]> {
        let applied = self.applied.iter().map(|it| [&it.version, &it.name, &it.checksum]);
        let current = self.current.iter().map(|it| [&it.version, &it.name, &it.checksum]);
        applied.chain(current).map(|record| record.map(String::as_str)).collect()
    }

    /// Whether `aerodb move` filled the cluster, and it is still unknown whether that covers
    /// `file`. The source cannot have applied a file whose version is a time after the move.
    pub(super) fn may_have_run_in_source(&self, file: &MigrationFile) -> bool {
        let written = jiff::Timestamp::strptime("%Y%m%d%H%M%S%z", format!("{}+0000", file.version));
        let written = written.ok().filter(|_| file.version.len() == "YYYYMMDDhhmmss".len());
        let precedes = |time: &str| {
            time.parse::<jiff::Timestamp>().ok().is_none_or(|moved| written <= Some(moved))
        };
        !file.defines_roles()
            && self
                .applied
                .iter()
                .any(|it| it.version == UNKNOWN_HISTORY && precedes(&it.applied_at))
            && self.applied.iter().all(|it| parse_version(&it.version).is_none())
    }

    /// Whether a seed with the name of `seed` has run, with any content.
    pub(super) fn has_run_seed(&self, seed: &MigrationFile) -> bool {
        // Version 0.2.0 recorded the name without its directory.
        let stem = seed.name.rsplit('/').next().unwrap_or_default();
        self.list_seeds().any(|it| it.name == seed.name || it.name == stem)
    }

    /// In the order in which they ran.
    fn list_seeds(&self) -> impl DoubleEndedIterator<Item = &AppliedMigration> {
        self.applied.iter().filter(|it| it.version.starts_with(SEED_PREFIX))
    }

    /// Gives a new version to each seed that has changed back to a content that ran earlier.
    pub(super) fn renew_reverted_seeds(&self, seeds: &mut [MigrationFile]) {
        let checksums: Vec<_> = seeds.iter().map(MigrationFile::list_checksums).collect();
        let all = checksums.concat();
        for (seed, own) in seeds.iter_mut().zip(&checksums) {
            // A content that another file has now may have been recorded under this name.
            let latest = self.list_seeds().rfind(|it| {
                own.contains(&it.checksum) || (it.name == seed.name && !all.contains(&it.checksum))
            });
            let runs = self.list_seeds().filter(|it| own.contains(&it.checksum)).count();
            if runs > 0 && latest.is_some_and(|it| !own.contains(&it.checksum)) {
                seed.version = format!("{}-{runs}", seed.version);
            }
        }
    }

    pub(super) fn find_state(&self, file: &MigrationFile) -> FileState {
        let applied = self.applied.iter().find(|it| it.version == file.version);
        let current = self.current.as_ref().filter(|it| it.version == file.version);
        let known = applied.map(|it| (&it.checksum, FileState::Applied));
        let latest = self.applied.iter().filter_map(|it| parse_version(&it.version)).max();
        match known.or(current.map(|it| (&it.checksum, FileState::Unfinished))) {
            Some((checksum, state)) if file.list_checksums().contains(checksum) => state,
            Some((checksum, state)) if *checksum == compute_checksum(SOURCE_CONTENT) => state,
            Some(_) => FileState::Changed,
            None if parse_version(&file.version).is_some_and(|own| Some(own) < latest) => {
                FileState::OutOfOrder
            }
            None => FileState::Pending,
        }
    }
}

/// The place of a version in the order. Seeds and scripts have none. Counters are ordered as
/// numbers. A date without a full time follows the longer versions that start with it, as its file
/// name does.
pub(super) fn parse_version(version: &str) -> Option<u128> {
    let digits = version.split(SEPARATORS).next().unwrap_or_default();
    let width = if digits.len() >= DATE_DIGITS { TIMESTAMP_DIGITS } else { 0 };
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    format!("{digits:9<width$}").parse().ok().filter(|_| is_number)
}

pub(super) fn compute_checksum(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Reads the seed files of the project in `root`. The version of a seed depends on its content, so
/// an unchanged file runs once.
pub(super) fn read_seeds(root: &Path, paths: &[PathBuf]) -> Result<Vec<MigrationFile>, UserError> {
    let mut seeds: Vec<MigrationFile> = Vec::new();
    for path in paths {
        let seed = MigrationFile::default().with_content(ScriptContent::read(path)?);
        let version = format!("{SEED_PREFIX}{}", &seed.list_checksums()[0][..SEED_DIGITS]);
        let relative = path.strip_prefix(root).ok().or(path.file_name().map(Path::new));
        let name = relative.unwrap_or(path).with_extension("").display().to_string();
        let file_name = path.strip_prefix(root).unwrap_or(path).display().to_string();
        if seeds.iter().all(|seed| seed.version != version) {
            seeds.push(MigrationFile { version, name, file_name, ..seed });
        }
    }
    Ok(seeds)
}

/// Reads the `roles.sql` of the Supabase project in `root`, if it has one.
pub(super) fn read_roles(root: &Path) -> Result<Option<String>, UserError> {
    let path = root.join(ROLES_FILE);
    if !path.is_file() {
        return Ok(None);
    }
    Ok(Some(read_script(&path)?).filter(|script| has_statements(script)))
}

/// The state of each file, and of each applied version that has no file.
pub(super) fn compare_files(files: &[MigrationFile], status: &MigrationStatus) -> Vec<StatusRow> {
    let describe = |version: &str, name: &str, state| {
        let applied = status.applied.iter().find(|it| it.version == version);
        let applied_at = applied.map(|it| it.applied_at.clone()).unwrap_or_default();
        StatusRow { version: version.to_owned(), name: name.to_owned(), state, applied_at }
    };
    let mut rows: Vec<_> =
        files.iter().map(|it| describe(&it.version, &it.name, status.find_state(it))).collect();
    for it in status.applied.iter().filter(|it| parse_version(&it.version).is_some()) {
        if files.iter().all(|file| file.version != it.version) {
            rows.push(describe(&it.version, &it.name, FileState::Missing));
        }
    }
    rows.sort_by_key(|row| parse_version(&row.version));
    rows
}
