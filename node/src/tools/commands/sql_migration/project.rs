//! A directory of migrations together with the project around it.

use std::path::{Path, PathBuf};

use aerodb_ddl::SUPABASE_DEFAULT_GRANTS_ON;
use aerodb_engine::sql::interpreter::CodeFacts;
use anyhow::Context;

use super::default_grants::{
    EXPOSURE_KEY, ExposureGuard, are_revoked_elsewhere, enable_default_grants,
};
use super::directory::{MigrationDirectory, SkippedFile};
use super::files::{MigrationFile, read_roles, read_seeds};
use super::session::MigrationSession;
use super::{RunOptions, apply_pending, list_pending};
use crate::shared::dev_project::{PROJECT_MARKER, find_config_file};
use crate::shared::local_node::SUPABASE_DIRECTORY;
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::read_json;
use crate::tools::commands::sql::read_script;
use crate::tools::supabase_config::{
    AUTH_SETTINGS, ApiOpening, ConfigChanges, DeploymentStage, REVOKE_DEFAULT_GRANTS, RemoteArgs,
    SupabaseConfig,
};

/// Which parts of the configuration are applied with the files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConfigScope {
    /// Its restrictions, and the settings and URLs of the cluster's section.
    Restrictions,
    /// Also its buckets.
    Seeding,
    /// Also its templates, and the SMTP server, providers and hooks of the section.
    Deployment,
    /// The API's keys. A development node gets the others exactly, by other means.
    Local,
}

pub(super) struct MigrationProject {
    /// The parent of the migrations directory.
    root: PathBuf,
    pub(super) files: Vec<MigrationFile>,
    pub(super) skipped: Vec<SkippedFile>,
    /// The content of `roles.sql`, unless it is among the files.
    role_script: Option<String>,
    pub(super) is_development: bool,
    /// The name of the `[remotes.*]` section that applies.
    remote: Option<String>,
    scope: ConfigScope,
    /// Whether the Supabase CLI's defaults apply even without the configuration.
    has_defaults: bool,
}

impl MigrationProject {
    pub(super) async fn read(
        session: &MigrationSession<'_>,
        directory: &Path,
    ) -> anyhow::Result<Self> {
        let root = directory.join("..");
        let found = read_directory(session, directory, find_config_file(&root).is_some()).await?;
        Self::new(root, found, ConfigScope::Restrictions).with_roles()
    }

    /// Reads a project directory, in which both the migrations and the configuration are optional.
    pub(super) async fn read_root(
        session: &MigrationSession<'_>,
        root: &Path,
        scope: ConfigScope,
    ) -> anyhow::Result<Self> {
        let is_supabase = !root.join(PROJECT_MARKER).is_file();
        let directory = root.join("migrations");
        let found = if directory.exists() {
            let follows_supabase = is_supabase || find_config_file(root).is_some();
            read_directory(session, &directory, follows_supabase).await?
        } else {
            MigrationDirectory::default()
        };
        let mut project = Self::new(root.to_owned(), found, scope);
        project.has_defaults = is_supabase;
        project.with_roles()
    }

    fn with_roles(mut self) -> anyhow::Result<Self> {
        if self.follows_supabase() && !self.is_native() {
            self.role_script = read_roles(&self.root)?;
        }
        Ok(self)
    }

    /// Puts `roles.sql` before the migrations of a new cluster. Later, it could undo what they have
    /// restricted, so it runs only if it `is_requested`.
    pub(super) async fn select_roles(
        &mut self,
        session: &MigrationSession<'_>,
        is_requested: bool,
    ) -> anyhow::Result<()> {
        let status = session.read().await?;
        if (is_requested || !status.has_history())
            && let Some(script) = self.role_script.take()
        {
            let pending: Vec<_> =
                self.files.iter().filter(|it| !status.is_applied(&it.version)).cloned().collect();
            self.files.insert(0, MigrationFile::of_roles(&script, &pending));
        }
        Ok(())
    }

    /// Names `--include-roles` if `error` is about a missing role that `roles.sql` would create.
    pub(super) fn explain_missing_role(&self, error: &anyhow::Error, output: CommandOutput) {
        let message = format!("{error:#}");
        for role in self.role_script.iter().flat_map(|it| aerodb_ddl::list_created_roles(it)) {
            if message.contains(&format!("role \"{role}\" does not exist")) {
                output.note(format!(
                    "roles.sql creates the role {role}: pass --include-roles to `aerodb migration \
                     up` or `aerodb deploy`"
                ));
            }
        }
    }

    fn new(root: PathBuf, directory: MigrationDirectory, scope: ConfigScope) -> Self {
        Self {
            root,
            files: directory.files,
            skipped: directory.skipped,
            role_script: None,
            is_development: false,
            remote: None,
            scope,
            has_defaults: false,
        }
    }

    /// Whether the project has native files, as `aerodb project pull` writes them.
    pub(super) fn is_native(&self) -> bool {
        self.root.join(PROJECT_MARKER).is_file()
    }

    /// Whether these are the migrations of a Supabase project, which expect its default grants.
    fn follows_supabase(&self) -> bool {
        if self.files.is_empty() && self.is_native() {
            return false;
        }
        self.has_defaults
            || find_config_file(&self.root).is_some()
            || self.root.canonicalize().is_ok_and(|root| root.ends_with(SUPABASE_DIRECTORY))
    }

    /// Chooses the `[remotes.*]` section for the cluster.
    pub(super) async fn select_remote(
        &mut self,
        session: &MigrationSession<'_>,
        args: &RemoteArgs,
        migrations: &Path,
    ) -> anyhow::Result<()> {
        self.is_development = session.read().await?.directory.is_some();
        if let Some(config) = self.read_config(session.output)? {
            self.remote =
                config.choose_remote(args, migrations, session.client, session.output).await?;
        }
        Ok(())
    }

    /// Adds the seed files and the configured buckets.
    pub(super) async fn include_seeds(
        &mut self,
        session: &MigrationSession<'_>,
    ) -> anyhow::Result<()> {
        let output = session.output;
        let paths = match SupabaseConfig::read(&self.root, output)? {
            Some(config) => {
                let found =
                    config.with_remote(self.remote.as_deref(), output)?.find_seed_files()?;
                for pattern in found.unmatched {
                    output.note(format!("warning: no seed file matches {pattern}"));
                }
                found.paths
            }
            None => vec![self.root.join("seed.sql")],
        };
        if paths.is_empty() {
            output.note("warning: the project has no enabled seed files");
        }
        let mut seeds = read_seeds(&self.root, &paths)?;
        session.read().await?.renew_reverted_seeds(&mut seeds);
        self.files.extend(seeds);
        self.scope = ConfigScope::Seeding;
        Ok(())
    }

    /// Applies the pending files and the configuration, and returns the versions. Restrictions come
    /// first, and nothing opens until the files have created their policies and triggers.
    pub(super) async fn apply(
        &self,
        session: &MigrationSession<'_>,
        mut options: RunOptions,
    ) -> anyhow::Result<Vec<String>> {
        let MigrationSession { client, output } = *session;
        let is_dry_run = options.is_dry_run;
        let config = self.read_config(output)?;
        list_pending(session, &self.files, options.include_all).await?;
        if let Some(config) = &config {
            // A caller who lacks this permission must fail before anything changes.
            let settings = read_json(client, AUTH_SETTINGS).await;
            settings.with_context(|| format!("cannot apply {}", config.file_name))?;
            if !self.is_development {
                config.check_enforceable()?;
            }
        }
        let stage = DeploymentStage::read(client).await?;
        let Some(mut config) = config else {
            if self.scope == ConfigScope::Deployment {
                let mut defaults =
                    SupabaseConfig::parse("", Default::default()).map_err(anyhow::Error::msg)?;
                defaults.file_name = "defaults";
                let mut changes = ConfigChanges::new(&defaults, client, stage);
                changes.set_default_url().await?;
                changes.apply(is_dry_run, output).await?;
            }
            if self.follows_supabase() && session.read().await?.current.is_none() {
                enable_default_grants(session, &mut options).await?;
            }
            return self.apply_files(session, &options).await;
        };
        if self.scope == ConfigScope::Deployment {
            config.mark_templates_applied();
        }
        // A deployment has printed the warnings in its preview.
        let is_previewed = self.scope == ConfigScope::Deployment && !is_dry_run;
        if self.scope != ConfigScope::Local && !is_previewed {
            config.print_unapplied(output);
        }
        self.reconcile(&mut config);
        let is_guarded = !self.is_development
            && config.exposes_new_tables.is_none()
            && config.schemas.as_ref().is_none_or(|all| all.iter().any(|it| it == "public"));
        options.exposure_guard = match self.scope {
            _ if !is_guarded => ExposureGuard::Allow,
            ConfigScope::Deployment => ExposureGuard::Refuse,
            _ => ExposureGuard::Revoke,
        };
        let opening =
            if self.is_development { ApiOpening::Exact } else { ApiOpening::read(client).await? };
        // Definitions cannot change while a file is unfinished.
        let mut versions = Vec::new();
        if !is_dry_run
            && let Some(current) = session.read().await?.current
            && self.files.iter().any(|file| file.version == current.version)
        {
            session.complete(&current.version).await?;
            versions.push(current.version);
        }
        let mut before = ConfigChanges::new(&config, client, stage);
        self.plan_before_files(&mut before).await?;
        if is_dry_run {
            options.assumed.extend(before.list_statements());
            if config.exposes_new_tables != Some(false)
                && are_revoked_elsewhere(session, &self.files).await?
            {
                let reason = "the cluster has revoked its default grants and stays stricter than \
                              locally: new objects need a GRANT";
                before.warn(EXPOSURE_KEY, reason);
            }
        } else if is_previewed {
            before.take_warnings();
        }
        before.apply(is_dry_run, output).await?;
        if self.follows_supabase() {
            enable_default_grants(session, &mut options).await?;
        }
        versions.extend(self.apply_files(session, &options).await?);
        let mut after = ConfigChanges::new(&config, client, stage);
        self.plan_after_files(&mut after).await?;
        after.open_api(&opening).await?;
        after.apply(is_dry_run, output).await?;
        Ok(versions)
    }

    async fn apply_files(
        &self,
        session: &MigrationSession<'_>,
        options: &RunOptions,
    ) -> anyhow::Result<Vec<String>> {
        let applied = apply_pending(session, &self.files, options).await;
        applied.inspect_err(|error| self.explain_missing_role(error, session.output))
    }

    async fn plan_before_files(&self, changes: &mut ConfigChanges<'_>) -> anyhow::Result<()> {
        if self.scope != ConfigScope::Local {
            changes.restrict_auth().await?;
            changes.remove_providers().await?;
            changes.set_urls().await?;
        }
        if self.scope != ConfigScope::Deployment && !self.is_development {
            changes.require_http_hooks().await?;
        }
        changes.restrict_api().await?;
        if self.has_defaults {
            changes.set_connection_exposure().await?;
        }
        if self.scope == ConfigScope::Deployment {
            changes.compare_with_local_auth().await?;
            changes.set_default_url().await?;
            changes.set_smtp().await?;
            changes.set_templates().await?;
        }
        Ok(())
    }

    async fn plan_after_files(&self, changes: &mut ConfigChanges<'_>) -> anyhow::Result<()> {
        let created = match self.scope {
            ConfigScope::Local => return Ok(()),
            ConfigScope::Restrictions => Vec::new(),
            ConfigScope::Seeding | ConfigScope::Deployment => changes.create_buckets().await?,
        };
        changes.restrict_buckets(created).await?;
        changes.set_sql_hooks().await?;
        if self.scope == ConfigScope::Deployment {
            changes.set_http_hooks().await?;
            changes.set_providers().await?;
        } else {
            changes.report_http_hooks().await?;
            changes.report_deployed_tables();
        }
        changes.relax_buckets().await?;
        changes.relax_auth().await
    }

    /// The configuration, with the values of the selected section.
    pub(super) fn read_config(
        &self,
        output: CommandOutput,
    ) -> anyhow::Result<Option<SupabaseConfig>> {
        let config = if self.has_defaults {
            Some(SupabaseConfig::read_or_default(&self.root, output)?)
        } else {
            SupabaseConfig::read(&self.root, output)?
        };
        Ok(config.map(|it| it.with_remote(self.remote.as_deref(), output)).transpose()?)
    }

    /// The declarative schema files, if any, after the statements that `config.toml` adds.
    pub(super) fn read_schema_files(
        &self,
        output: CommandOutput,
    ) -> anyhow::Result<Vec<MigrationFile>> {
        let mut files = Vec::new();
        let Some(config) = self.read_config(output)? else { return Ok(files) };
        for path in config.find_schema_files()? {
            let file_name = path.strip_prefix(&self.root).unwrap_or(&path).display().to_string();
            let version = file_name.clone();
            let sql = read_script(&path)?;
            files.push(MigrationFile { version, sql, file_name, ..Default::default() });
        }
        if !files.is_empty() {
            if let Some(script) = &self.role_script {
                files.insert(0, MigrationFile::of_roles(script, &files));
            }
            files.insert(0, MigrationFile::of_script(&render_default_grants(Some(&config))));
        }
        Ok(files)
    }

    /// The files as they run in a new project, each with the statements that `config.toml` adds.
    pub(super) fn list_replayed_files(
        mut self,
        output: CommandOutput,
    ) -> anyhow::Result<Vec<MigrationFile>> {
        let config = self.read_config(output)?;
        if let Some(script) = &self.role_script {
            let roles = MigrationFile::of_roles(script, &self.files);
            self.files.insert(0, roles);
        }
        if self.follows_supabase()
            && let Some(file) = self.files.first_mut()
        {
            let grants = render_default_grants(config.as_ref());
            file.sql = format!("{grants};{}", file.sql);
        }
        Ok(self.files)
    }

    /// Resolves the keys whose effect depends on the files. As in PostgREST, a setting that SQL
    /// stores takes precedence over the configuration.
    fn reconcile(&self, config: &mut SupabaseConfig) {
        // Such a project has its settings in `sql/`.
        if self.files.is_empty() && self.is_native() {
            return;
        }
        let listed = config.schemas.take().unwrap_or_else(|| vec!["public".to_owned()]);
        config.schemas = (listed.is_empty() || !self.sets("pgrst.db_schemas")).then_some(listed);
        if self.sets("pgrst.db_max_rows") {
            config.max_rows = None;
        }
    }

    /// Whether the last `SET` or `RESET` of `setting` in the files is a `SET`.
    fn sets(&self, setting: &str) -> bool {
        let scripts = self.files.iter().rev().map(|file| &file.sql);
        // Parsing a whole history would be slow.
        let mut candidates = scripts.filter(|sql| sql.to_ascii_lowercase().contains(setting));
        candidates.find_map(|sql| CodeFacts::of_script(sql).role_settings.remove(setting))
            == Some(true)
    }
}

/// The statements that give a new cluster the default grants of a Supabase project. They take one
/// line, so that the positions of errors in a script that follows stay.
fn render_default_grants(config: Option<&SupabaseConfig>) -> String {
    if config.is_some_and(|config| config.exposes_new_tables == Some(false)) {
        format!("{SUPABASE_DEFAULT_GRANTS_ON};{}", REVOKE_DEFAULT_GRANTS.replace('\n', ""))
    } else {
        SUPABASE_DEFAULT_GRANTS_ON.to_owned()
    }
}

async fn read_directory(
    session: &MigrationSession<'_>,
    path: &Path,
    is_supabase: bool,
) -> anyhow::Result<MigrationDirectory> {
    let status = session.read().await?;
    let directory = MigrationDirectory::read(path, &status.list_records(), is_supabase)?;
    for SkippedFile { file, reason } in &directory.skipped {
        session.output.note(format!("skipping {file}: {reason}"));
    }
    Ok(directory)
}
