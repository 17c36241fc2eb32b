//! Applies a large file as a series of migrations, if it cannot be one transaction.
//!
//! The version of a part is a checksum of the file up to its end. A later run therefore skips what
//! was applied, even if the rest of the file was corrected in between.

use serde_json::json;

use super::content::StreamedScript;
use super::files::{MigrationFile, compute_checksum};
use super::session::{MigrationSession, is_temporary};
use crate::shared::client::Error;
use crate::shared::exit::UserError;

/// Starts the version of a part. The cluster deletes these records once the whole file is recorded.
pub(super) const PART_PREFIX: &str = "part-";
/// The hexadecimal digits of a checksum that identify a part.
const PART_DIGITS: usize = 16;
/// The parts of one file. The cluster's list of migrations must hold them all.
const PARTS_MAX: usize = 3_000;

/// A part that the cluster has refused.
pub(super) struct PartFailure {
    pub(super) error: Error,
    /// The line in the whole file.
    pub(super) line: u64,
    /// The part's version, if it has started to run in steps.
    unfinished: Option<String>,
}

impl PartFailure {
    pub(super) fn new(error: Error, line_offset: i64, unfinished: Option<String>) -> Self {
        let body = error.problem().map(|problem| &problem.body);
        let line = body.and_then(|it| it["step_line"].as_u64().or(it["sql"]["line"].as_u64()));
        let line = line.unwrap_or(1).saturating_add_signed(line_offset).max(1);
        Self { error, line, unfinished }
    }
}

impl MigrationSession<'_> {
    /// Applies `file` in parts. If one fails, the error names its line and explains how to resume.
    pub(super) async fn commit_separately(
        &self,
        file: &MigrationFile,
        script: &StreamedScript,
    ) -> anyhow::Result<()> {
        if let Some(reason) = &script.summary.unrepeatable_setting {
            let error = UserError::usage(format!("{} cannot be committed in parts", file.label()));
            return Err(error.why(reason.clone()).remedy("apply it as one transaction").into());
        }
        let count = script.summary.part_count;
        self.output.note(format!("{} is committed in {count} parts", file.label()));
        if script.summary.locks_tables {
            self.output
                .note("WARNING:  LOCK does not block writers between parts; stop them first");
        }
        if script.summary.has_transaction {
            self.output.note("WARNING:  the file has BEGIN, but is not atomic");
        }
        let Some(PartFailure { error, line, unfinished }) = self.apply_parts(file, script).await?
        else {
            return Ok(());
        };
        let why = match (unfinished, error.problem()) {
            (Some(version), _) => self.explain_failure(&version, error).await.to_string(),
            (None, Some(problem)) if !is_temporary(&error) => problem.reason(),
            (None, _) => error.to_string(),
        };
        let remedy = "the earlier parts stay applied; fix the cause without editing those, and run \
                      the command again to resume";
        let what = format!("{} failed at or after line {line}", file.label());
        Err(UserError::failed(what).why(why).remedy(remedy).into())
    }

    /// Applies the parts that have not run, and then records the file. Returns the first part that
    /// the cluster refuses, or `None` on success.
    pub(super) async fn apply_parts(
        &self,
        file: &MigrationFile,
        script: &StreamedScript,
    ) -> anyhow::Result<Option<PartFailure>> {
        anyhow::ensure!(
            script.summary.part_count <= PARTS_MAX,
            "{} needs more than {PARTS_MAX} parts; split it",
            file.label()
        );
        let mut status = self.read().await?;
        let mut parts = script.read_parts();
        let mut checksum = file.name.clone();
        // The last part that an earlier run applied, until this run has reached it.
        let mut resume_after = status.list_records().iter().rev().find_map(|[version, name, _]| {
            let is_own_part = version.starts_with(PART_PREFIX) && *name == file.name;
            (is_own_part && status.is_applied(version)).then(|| (*version).to_owned())
        });
        while let Some(part) = parts.read_next()? {
            if status.is_applied(&file.version) {
                // A concurrent run has finished the file.
                return Ok(None);
            }
            checksum = compute_checksum(&(checksum + &part.sql));
            let version = format!("{PART_PREFIX}{}", &checksum[..PART_DIGITS]);
            if status.is_applied(&version) {
                resume_after.take_if(|last| *last == version);
                continue;
            }
            // A new part before the end of the earlier run means that applied SQL was edited.
            if resume_after.take().is_some() {
                self.output.note(format!(
                    "WARNING:  {} differs from what an unfinished run applied, so it runs from \
                     about line {} and can repeat rows",
                    file.label(),
                    part.line_offset.max(0) + 1
                ));
            }

            let name = file.name.clone();
            let migration = MigrationFile { version, name, sql: part.sql, ..Default::default() };
            status = match self.start(&migration).await? {
                Ok(status) => status,
                Err(error) => return Ok(Some(PartFailure::new(error, part.line_offset, None))),
            };
            // An atomic part is applied by now. Any other part must be advanced step by step.
            if !status.is_applied(&migration.version)
                && let Some(error) = self.run_steps(&migration.version).await?
            {
                return Ok(Some(PartFailure::new(
                    error,
                    part.line_offset,
                    Some(migration.version),
                )));
            }
        }

        let is_unchanged = parts.compute_checksum() == script.checksum;
        anyhow::ensure!(is_unchanged, "{} changed while it was applied", file.label());
        self.post(&json!({ "action": "mark", "files": [file.to_record()] })).await?;
        Ok(None)
    }
}
