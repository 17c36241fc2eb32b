//! Applies migrations and seed data to a development node. There, saving a file starts them, so
//! whatever can destroy data needs confirmation.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::check::print_all_refusals;
use super::files::{FileState, MigrationFile, read_seeds};
use super::project::{ConfigScope, MigrationProject};
use super::session::MigrationSession;
use super::{RunOptions, apply_pending, list_pending};
use crate::shared::client::ClusterClient;
use crate::shared::dev_project::ProjectLayout;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

/// Migrates one development node.
pub(crate) struct DevMigrator<'a> {
    pub(crate) client: &'a ClusterClient,
    /// The project directory.
    pub(crate) root: &'a Path,
    /// Whether every question counts as confirmed.
    pub(crate) is_confirmed: bool,
    /// Whether `aerodb db reset` can start over. Such a node never asks.
    pub(crate) can_reset: bool,
    pub(crate) output: CommandOutput,
}

impl DevMigrator<'_> {
    fn open_session(&self) -> MigrationSession<'_> {
        MigrationSession { client: self.client, output: self.output }
    }

    /// Applies the pending files.
    pub(crate) async fn apply_migrations(&self, layout: ProjectLayout) -> anyhow::Result<()> {
        let session = self.open_session();
        let mut project = match layout {
            ProjectLayout::Native => {
                MigrationProject::read(&session, &self.root.join("migrations")).await?
            }
            ProjectLayout::Supabase => {
                MigrationProject::read_root(&session, self.root, ConfigScope::Local).await?
            }
        };
        project.is_development = true;
        // A file that was just created would be recorded as applied before it has been written.
        project.files.retain(MigrationFile::has_statements);
        project.select_roles(&session, false).await?;
        let files = &project.files;
        let status = session.read().await?;
        for file in files {
            let (what, remedy) = match status.find_state(file) {
                FileState::Changed => {
                    ("has changed since it ran", "undo the edit and add another migration")
                }
                FileState::OutOfOrder if !file.is_duplicate => {
                    ("is older than an applied migration", "give it a later version")
                }
                _ => continue,
            };
            return Err(UserError::failed(format!("{} {what}", file.label()))
                .remedy(format!("{remedy}, or {}", self.describe_reset()))
                .into());
        }
        // The unfinished file was confirmed when it started, and nothing can be checked before it
        // has finished.
        let is_unfinished =
            |file: &&MigrationFile| status.find_state(file) == FileState::Unfinished;
        if let Some(file) = files.iter().find(is_unfinished) {
            session.complete(&file.version).await?;
        }
        let pending = list_pending(&session, files, false).await?;
        if !pending.is_empty() {
            let check = json!({ "action": "check", "files": pending });
            let checked = session.send(&check, &pending).await;
            if let Err(error) = &checked {
                project.explain_missing_role(error, self.output);
                print_all_refusals(&session, files, &pending).await;
            }
            let dangers = checked?.dangers;
            for danger in &dangers {
                self.output.note(format!("! migration {danger}"));
            }
            if !dangers.is_empty() && !self.confirm("Apply these destructive migrations?")? {
                let remedy = if self.can_reset {
                    "apply them with `aerodb migration up --local`, or start over with `aerodb db \
                     reset`"
                } else {
                    "enter y or pass --yes"
                };
                return Err(UserError::usage("the pending migrations were not applied")
                    .why("the operation was not confirmed")
                    .remedy(remedy)
                    .into());
            }
        }
        project.apply(&session, RunOptions::default()).await.map(drop)
    }

    /// Runs each seed file once. Running a changed one can duplicate or overwrite rows, so that
    /// needs confirmation. `declined` has the versions that the user chose not to run.
    pub(crate) async fn apply_seeds(
        &self,
        paths: &[PathBuf],
        declined: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let session = self.open_session();
        let (status, mut pending) = (session.read().await?, Vec::new());
        let mut seeds = read_seeds(self.root, paths)?;
        status.renew_reverted_seeds(&mut seeds);
        for seed in seeds {
            let (state, label) = (status.find_state(&seed), seed.label());
            if !seed.has_statements()
                || state == FileState::Applied
                || (declined.contains(&seed.version) && status.has_run_seed(&seed))
            {
                continue;
            }
            if status.has_run_seed(&seed)
                && state != FileState::Unfinished
                && !self
                    .confirm(&format!("{label} has changed. Run all of it on the existing data?"))?
            {
                let confirmation = if self.can_reset { "" } else { "enter y or pass --yes, or " };
                self.output.note(format!(
                    "{label} has changed and was not run again: {confirmation}{}",
                    self.describe_reset()
                ));
                declined.push(seed.version);
                continue;
            }
            pending.push(seed);
        }
        if pending.is_empty() {
            return Ok(());
        }
        apply_pending(&session, &pending, &RunOptions::default()).await.map(drop)
    }

    fn describe_reset(&self) -> &'static str {
        if self.can_reset {
            "run `aerodb db reset` to start over"
        } else {
            "stop the node and delete its data directory to start over"
        }
    }

    fn confirm(&self, question: &str) -> anyhow::Result<bool> {
        Ok(self.is_confirmed || self.output.confirm(question)?)
    }
}
