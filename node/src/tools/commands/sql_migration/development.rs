//! Applies migrations and seed data for `aerodb dev --project`. There, saving a file starts them,
//! so whatever can destroy data needs confirmation.

use std::path::Path;

use serde_json::json;

use super::files::{FileState, MigrationFile, SEED_PREFIX, read_seed};
use super::project::MigrationProject;
use super::session::MigrationSession;
use super::{apply_pending, list_pending};
use crate::shared::client::ClusterClient;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::commands::sql::has_statements;

/// Migrates one development node.
pub(crate) struct DevMigrator<'a> {
    session: MigrationSession<'a>,
    /// Whether every question counts as confirmed.
    is_confirmed: bool,
    /// The version of the seed that the user chose not to run.
    declined_seed: Option<String>,
}

impl<'a> DevMigrator<'a> {
    pub(crate) fn new(
        client: &'a ClusterClient,
        is_confirmed: bool,
        output: CommandOutput,
    ) -> Self {
        Self { session: MigrationSession { client, output }, is_confirmed, declined_seed: None }
    }

    /// Applies the pending files of `directory`.
    pub(crate) async fn apply_migrations(&self, directory: &Path) -> anyhow::Result<()> {
        let output = self.session.output;
        let mut project = MigrationProject::read(&self.session, directory).await?;
        // A file that was just created would be recorded as applied before it has been written.
        project.files.retain(|file| has_statements(&file.sql));
        let files = &project.files;
        let status = self.session.read().await?;
        let is_changed = |file: &&MigrationFile| status.find_state(file) == FileState::Changed;
        if let Some(file) = files.iter().find(is_changed) {
            return Err(UserError::failed(format!("{} has changed since it ran", file.label()))
                .remedy(
                    "undo the edit and add another migration, or stop the node and delete its \
                     data directory to start over",
                )
                .into());
        }
        // The unfinished file was confirmed when it started, and nothing can be checked before it
        // has finished.
        let is_unfinished =
            |file: &&MigrationFile| status.find_state(file) == FileState::Unfinished;
        if let Some(file) = files.iter().find(is_unfinished) {
            self.session.complete(&file.version).await?;
        }
        let pending = list_pending(&self.session, files, false).await?;
        if !pending.is_empty() {
            let check = json!({ "action": "check", "files": pending });
            let dangers = self.session.send(&check, &pending).await?.dangers;
            for danger in &dangers {
                output.note(format!("! migration {danger}"));
            }
            if !dangers.is_empty() && !self.confirm("Apply these destructive migrations?")? {
                return Err(UserError::usage("the pending migrations were not applied")
                    .why("the operation was not confirmed")
                    .remedy("enter y or pass --yes")
                    .into());
            }
        }
        project.apply(&self.session, false, false).await.map(drop)
    }

    /// Runs the first seed of a cluster. Later ones can duplicate or overwrite rows, so they need
    /// confirmation.
    pub(crate) async fn apply_seed(&mut self, path: &Path) -> anyhow::Result<()> {
        let (seed, status) = (read_seed(path)?, self.session.read().await?);
        let state = status.find_state(&seed);
        if !has_statements(&seed.sql)
            || state == FileState::Applied
            || self.declined_seed.as_ref() == Some(&seed.version)
        {
            return Ok(());
        }
        let is_seeded = status.applied.iter().any(|it| it.version.starts_with(SEED_PREFIX));
        if is_seeded
            && state != FileState::Unfinished
            && !self.confirm("seed.sql has changed. Run all of it on the existing data?")?
        {
            self.session.output.note(
                "seed.sql has changed and was not run again: enter y or pass --yes, or delete the \
                 data directory to start over",
            );
            self.declined_seed = Some(seed.version);
            return Ok(());
        }
        apply_pending(&self.session, &[seed], false, false).await.map(drop)
    }

    fn confirm(&self, question: &str) -> anyhow::Result<bool> {
        Ok(self.is_confirmed || self.session.output.confirm(question)?)
    }
}
