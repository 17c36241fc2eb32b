//! Applies a project directory of either layout to a development node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use super::editor::write_schemas;
use super::folder::{ProjectFolder, SEED_FILE, TYPES_FILE, write_if_changed};
use super::push::{PushChoiceArgs, push_directory};
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::dev_project::ProjectLayout;
use crate::shared::output::CommandOutput;
use crate::tools::commands::function::LocalFunctions;
use crate::tools::commands::sql_migration::DevMigrator;
use crate::tools::commands::types::generate_typescript;
use crate::tools::supabase_config::{
    ConfigChanges, DeploymentStage, LocalConfigurator, SupabaseConfig,
};

const FEATURE_LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Default)]
pub(crate) struct ApplierOptions {
    /// Whether resources without a file are deleted.
    pub(crate) deletes: bool,
    /// Whether destructive changes are applied without asking.
    pub(crate) is_confirmed: bool,
    /// Whether `aerodb db reset` works on the node.
    pub(crate) can_reset: bool,
    pub(crate) skips_seed: bool,
    /// Whether a native project gets its TypeScript types and JSON Schemas.
    pub(crate) writes_files: bool,
}

/// What is remembered from one save to the next.
pub(crate) struct ProjectApplier {
    directory: PathBuf,
    layout: ProjectLayout,
    configurator: LocalConfigurator,
    functions: LocalFunctions,
    declined_seeds: Vec<String>,
    output: CommandOutput,
}

impl ProjectApplier {
    pub(crate) fn new(directory: &Path, layout: ProjectLayout, output: CommandOutput) -> Self {
        Self {
            directory: directory.to_owned(),
            layout,
            configurator: LocalConfigurator::new(output),
            functions: LocalFunctions::new(directory),
            declined_seeds: Vec::new(),
            output,
        }
    }

    /// The data of an earlier version reaches the current feature level shortly after its node
    /// starts, and project files can need that level.
    pub(crate) async fn wait_for_feature_level(client: &ClusterClient) -> anyhow::Result<()> {
        loop {
            let cluster: Value = client.send(&ApiRequest::get("/cluster")).await?.json()?;
            if cluster["feature_level"].as_u64() >= Some(u64::from(aerodb_proto::FEATURE_LEVEL)) {
                return Ok(());
            }
            tokio::time::sleep(FEATURE_LEVEL_POLL_INTERVAL).await;
        }
    }

    /// The files of which the functions were bundled. They can be outside the directory.
    pub(crate) fn list_function_sources(&self) -> Vec<PathBuf> {
        self.functions.list_source_files()
    }

    /// The order matters: files can refer to migrated tables, and seed data can fire triggers that
    /// need the functions.
    pub(crate) async fn apply(
        &mut self,
        client: &ClusterClient,
        options: ApplierOptions,
    ) -> anyhow::Result<()> {
        let (root, ApplierOptions { is_confirmed, can_reset, .. }) =
            (self.directory.clone(), options);
        let migrator =
            DevMigrator { client, root: &root, is_confirmed, can_reset, output: self.output };
        match self.layout {
            ProjectLayout::Native => self.apply_native(&migrator, options).await,
            ProjectLayout::Supabase => self.apply_supabase(&migrator, options).await,
        }
    }

    /// Prints the result of [`Self::apply`].
    pub(crate) fn report(&self, result: &anyhow::Result<()>) {
        match result {
            Ok(()) => self.output.note("The project is applied. Watching for changes."),
            Err(error) => self.output.note(format!(
                "error: {error:#}\nThe project is not fully applied. Watching for changes."
            )),
        }
    }

    async fn apply_native(
        &mut self,
        migrator: &DevMigrator<'_>,
        options: ApplierOptions,
    ) -> anyhow::Result<()> {
        let (directory, client, output) = (&self.directory, migrator.client, self.output);
        if options.writes_files {
            write_schemas(directory)?;
        }
        let has_migrations = ProjectFolder::open(directory)?.has_migrations;
        let stage = DeploymentStage::read(client).await?;
        let config = SupabaseConfig::read(directory, output)?;
        if has_migrations {
            migrator.apply_migrations(self.layout).await?;
        }
        let choice = PushChoiceArgs::for_development(options.deletes);
        push_directory(client, directory, &choice, options.is_confirmed, output).await?;
        if let Some(config) = &config {
            restrict_pushed(config, client, stage, has_migrations, output).await?;
        }
        let types = directory.join(TYPES_FILE);
        if options.writes_files
            && write_if_changed(&types, generate_typescript(client, output).await?.as_bytes())?
        {
            output.hint(format!("wrote {}", types.display()));
        }
        let seeds = match &config {
            Some(config) => config.find_seed_files()?.paths,
            None => Vec::from_iter(Some(directory.join(SEED_FILE)).filter(|seed| seed.exists())),
        };
        if !options.skips_seed {
            migrator.apply_seeds(&seeds, &mut self.declined_seeds).await?;
        }
        Ok(())
    }

    async fn apply_supabase(
        &mut self,
        migrator: &DevMigrator<'_>,
        options: ApplierOptions,
    ) -> anyhow::Result<()> {
        let (client, configurator) = (migrator.client, &mut self.configurator);
        let config = SupabaseConfig::read_or_default(&self.directory, self.output)?;
        configurator.report_unapplied(&config);
        configurator.set_auth(&config, client).await?;
        migrator.apply_migrations(self.layout).await?;
        self.functions.sync(Some(&config), client, self.output).await?;
        configurator.set_hooks(&config, client).await?;
        if !options.skips_seed {
            let seeds = config.find_seed_files()?;
            for pattern in &seeds.unmatched {
                configurator.warn("db.seed.sql_paths", &format!("no file matches {pattern}"));
            }
            migrator.apply_seeds(&seeds.paths, &mut self.declined_seeds).await?;
        }
        // Last, as in the Supabase CLI, because a seed can create the same bucket.
        configurator.set_buckets(&config, client).await
    }
}

/// A push replaces the auth settings, the buckets and, without migrations, the SQL settings.
async fn restrict_pushed(
    config: &SupabaseConfig,
    client: &ClusterClient,
    stage: DeploymentStage,
    has_migrations: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let mut changes = ConfigChanges::new(config, client, stage);
    changes.restrict_auth().await?;
    changes.set_sql_hooks().await?;
    changes.report_http_hooks().await?;
    changes.restrict_buckets(Vec::new()).await?;
    if has_migrations {
        // They were printed with the migrations.
        changes.take_warnings();
    } else {
        config.print_unapplied(output);
        changes.restrict_api().await?;
        if config.exposes_new_tables == Some(false) {
            let reason = "the key does not affect sql/; use ALTER DEFAULT PRIVILEGES there";
            changes.warn("api.auto_expose_new_tables", reason);
        }
    }
    if config.has_functions() {
        changes.warn("functions", "the keys are not applied; use functions/NAME.json");
    }
    changes.apply(false, output).await
}
