//! The migrations and the configuration of `aerodb deploy`. Seed files are never among them.

use std::path::Path;

use super::files::FileState;
use super::project::{ConfigScope, MigrationProject};
use super::replay::ReplayedProject;
use super::session::MigrationSession;
use super::{AtomicityReport, RunOptions, list_pending};
use crate::shared::client::ClusterClient;
use crate::shared::output::CommandOutput;
use crate::tools::postgres_rules::{DEFINITIONS, PostgresRules, read_json, run_sql};
use crate::tools::row_security::RowSecurityGuard;
use crate::tools::supabase_config::{RemoteArgs, SupabaseConfig};
use aerodb_engine::sql::quote_always;

/// Reads the migrations once, so that it applies those that it has previewed.
pub(crate) struct SqlDeployment<'a> {
    session: MigrationSession<'a>,
    project: MigrationProject,
    /// The statements that keep tables published when `aerodb.postgres_rules` is switched on.
    publications: Vec<String>,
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
        Ok(Self { session, project, publications: Vec::new(), include_all: false })
    }

    pub(crate) fn read_config(&self) -> anyhow::Result<Option<SupabaseConfig>> {
        self.project.read_config(self.session.output)
    }

    pub(crate) fn rules(&self) -> PostgresRules {
        self.project.rules
    }

    /// Whether the project has `aerodb.postgres_rules` locally, and would not in the cluster.
    pub(crate) fn lacks_rules(&self) -> bool {
        self.project.wants_rules() && self.project.rules == PostgresRules::Off
    }

    /// Plans to switch `aerodb.postgres_rules` on in a cluster that is in use. Without the setting,
    /// version 0.2.0 reported every table as published, so applied files may have skipped a
    /// conditional `ALTER PUBLICATION`. Replaying them finds those tables. The tables of other apps
    /// are all published, because realtime has served them so far.
    pub(crate) async fn include_rules(&mut self) -> anyhow::Result<()> {
        let definitions = read_json(self.session.client, DEFINITIONS).await?;
        if definitions["postgres_rules"] == true {
            return Ok(());
        }
        self.project.rules = PostgresRules::Pending;
        let status = self.session.read().await?;
        let mut applied = self.project.files.clone();
        applied.retain(|file| status.find_state(file) == FileState::Applied);
        let replayed =
            ReplayedProject::replay(&applied, PostgresRules::On, self.session.output).await?;
        let own = replayed.list_publications().await?;
        for table in definitions["tables"].as_array().into_iter().flatten() {
            let schema = table["schema"].as_str().unwrap_or_default();
            let name = table["name"].as_str().unwrap_or_default();
            let is_published = own.get(&(schema.to_owned(), name.to_owned()));
            if is_published.copied().unwrap_or(schema == "public") {
                let table = [schema, name].map(quote_always);
                let table = table.join(".");
                self.publications
                    .push(format!("alter publication supabase_realtime add table {table}"));
            }
        }
        Ok(())
    }

    /// Checks the pending files, and prints what they destroy and what the configuration changes.
    /// Returns the names of the files.
    pub(crate) async fn preview(
        &self,
        row_security_guard: RowSecurityGuard,
    ) -> anyhow::Result<Vec<String>> {
        let pending = list_pending(&self.session, &self.project.files, self.include_all).await?;
        for statement in &self.publications {
            self.session.output.note(format!("{statement} (dry run)"));
        }
        let assumed = self.publications.clone();
        let options = RunOptions {
            include_all: self.include_all,
            is_dry_run: true,
            assumed,
            atomicity_report: AtomicityReport::NeedingAttention,
            row_security_guard,
            ..RunOptions::default()
        };
        self.project.apply(&self.session, options).await?;
        Ok(pending.iter().map(|file| file.label()).collect())
    }

    /// Applies what [`Self::preview`] has shown. It can be repeated.
    pub(crate) async fn apply(&mut self) -> anyhow::Result<()> {
        let publications = std::mem::take(&mut self.publications);
        if !publications.is_empty() {
            run_sql(self.session.client, &publications.join(";\n")).await?;
        }
        let options = RunOptions { include_all: self.include_all, ..RunOptions::default() };
        self.project.apply(&self.session, options).await.map(drop)
    }
}
