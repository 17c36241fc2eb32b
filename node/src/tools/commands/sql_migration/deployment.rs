//! The migrations and the configuration of `aerodb deploy`. Seed files are never among them.

use std::path::Path;

use super::project::{ConfigScope, MigrationProject};
use super::session::MigrationSession;
use super::{AtomicityReport, RunOptions, list_pending};
use crate::shared::client::ClusterClient;
use crate::shared::output::CommandOutput;
use crate::tools::row_security::RowSecurityGuard;
use crate::tools::supabase_config::{RemoteArgs, SupabaseConfig};

/// Reads the migrations once, so that it applies those that it has previewed.
pub(crate) struct SqlDeployment<'a> {
    session: MigrationSession<'a>,
    project: MigrationProject,
    /// Whether files are applied out of order, as with `--include-all`.
    pub(crate) include_all: bool,
}

impl<'a> SqlDeployment<'a> {
    pub(crate) async fn read(
        client: &'a ClusterClient,
        root: &Path,
        remote: &RemoteArgs,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        let session = MigrationSession { client, output };
        let mut project =
            MigrationProject::read_root(&session, root, ConfigScope::Deployment).await?;
        project.select_remote(&session, remote, &root.join("migrations")).await?;
        Ok(Self { session, project, include_all: false })
    }

    /// Adds `roles.sql` if the cluster is new, or if it `is_requested`.
    pub(crate) async fn select_roles(&mut self, is_requested: bool) -> anyhow::Result<()> {
        self.project.select_roles(&self.session, is_requested).await
    }

    pub(crate) fn read_config(&self) -> anyhow::Result<Option<SupabaseConfig>> {
        self.project.read_config(self.session.output)
    }

    /// Checks the pending files, and prints what they destroy and what the configuration changes.
    /// Returns the names of the files.
    pub(crate) async fn preview(
        &self,
        row_security_guard: RowSecurityGuard,
    ) -> anyhow::Result<Vec<String>> {
        let pending = list_pending(&self.session, &self.project.files, self.include_all).await?;
        let options = RunOptions {
            include_all: self.include_all,
            is_dry_run: true,
            atomicity_report: AtomicityReport::NeedingAttention,
            row_security_guard,
            ..RunOptions::default()
        };
        self.project.apply(&self.session, options).await?;
        Ok(pending.iter().map(|file| file.label()).collect())
    }

    /// Applies what [`Self::preview`] has shown. It can be repeated.
    pub(crate) async fn apply(&self) -> anyhow::Result<()> {
        let options = RunOptions { include_all: self.include_all, ..RunOptions::default() };
        self.project.apply(&self.session, options).await.map(drop)
    }
}
