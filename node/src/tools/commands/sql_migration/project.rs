//! A directory of migrations together with the project around it.

use std::path::{Path, PathBuf};

use anyhow::Context;

use super::directory::{MigrationDirectory, SkippedFile};
use super::files::{MigrationFile, read_seeds};
use super::session::MigrationSession;
use super::{apply_pending, list_pending};
use crate::shared::output::CommandOutput;
use crate::tools::commands::project::wants_postgres_rules;
use crate::tools::commands::sql::read_script;
use crate::tools::postgres_rules::{PostgresRules, read_json};
use crate::tools::supabase_config::{
    AUTH_SETTINGS, CONFIG_FILE, ConfigChanges, REVOKE_DEFAULT_GRANTS, SupabaseConfig,
};

/// From this day on, no Supabase project grants new tables to the app's callers by default.
const LAST_DEFAULT_GRANTS: &str = "20261030";

/// Which parts of `config.toml` are applied with the files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConfigScope {
    /// Its restrictions.
    Restrictions,
    /// Its restrictions and its buckets.
    Deployment,
    /// The API's keys. A development node gets the others exactly, by other means.
    Local,
}

pub(super) struct MigrationProject {
    /// The parent of the migrations directory.
    root: PathBuf,
    pub(super) files: Vec<MigrationFile>,
    pub(super) skipped: Vec<SkippedFile>,
    rules: PostgresRules,
    scope: ConfigScope,
    /// Whether the Supabase CLI's defaults apply even without `config.toml`.
    has_defaults: bool,
}

impl MigrationProject {
    pub(super) async fn read(
        session: &MigrationSession<'_>,
        directory: &Path,
    ) -> anyhow::Result<Self> {
        let root = directory.join("..");
        let rules = if wants_postgres_rules(&root) {
            PostgresRules::read(session.client).await?
        } else {
            PostgresRules::Off
        };
        let MigrationDirectory { files, skipped } =
            read_directory(session, directory, root.join(CONFIG_FILE).exists()).await?;
        let scope = ConfigScope::Restrictions;
        Ok(Self { root, files, skipped, rules, scope, has_defaults: false })
    }

    /// Reads a `supabase` directory, in which both the migrations and `config.toml` are optional.
    pub(super) async fn read_supabase(
        session: &MigrationSession<'_>,
        root: &Path,
        scope: ConfigScope,
    ) -> anyhow::Result<Self> {
        let directory = root.join("migrations");
        let MigrationDirectory { files, skipped } = if directory.exists() {
            read_directory(session, &directory, true).await?
        } else {
            MigrationDirectory::default()
        };
        let rules = PostgresRules::read(session.client).await?;
        Ok(Self { root: root.to_owned(), files, skipped, rules, scope, has_defaults: true })
    }

    /// Adds the seed files and the buckets of `config.toml`.
    pub(super) fn include_seeds(&mut self, output: CommandOutput) -> anyhow::Result<()> {
        let paths = match SupabaseConfig::read(&self.root, output)? {
            Some(config) => {
                let found = config.find_seed_files()?;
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
        self.files.extend(read_seeds(&self.root, &paths)?);
        self.scope = ConfigScope::Deployment;
        Ok(())
    }

    /// Applies the pending files and `config.toml`, and returns the versions. Restrictions come
    /// first, and a schema opens only when the files have given it its policies.
    pub(super) async fn apply(
        mut self,
        session: &MigrationSession<'_>,
        include_all: bool,
        is_dry_run: bool,
    ) -> anyhow::Result<Vec<String>> {
        let MigrationSession { client, output } = *session;
        let config = self.read_config(output)?;
        let is_cluster = self.scope != ConfigScope::Local;
        list_pending(session, &self.files, include_all).await?;
        if config.is_some() && self.rules != PostgresRules::Off {
            // A caller who lacks this permission must fail before anything changes.
            read_json(client, AUTH_SETTINGS).await.context("cannot apply config.toml")?;
        }
        if !is_dry_run {
            self.rules.enable(client, output).await?;
        } else if self.has_defaults && self.rules == PostgresRules::Pending {
            output.note("the cluster is empty: switching aerodb.postgres_rules on (dry run)");
        }
        let Some(mut config) = config else {
            return apply_pending(session, &self.files, include_all, is_dry_run).await;
        };
        if is_cluster {
            config.print_unapplied(output);
        }
        if self.rules != PostgresRules::Off {
            self.reconcile(&mut config);
        }
        // Definitions cannot change while a file is unfinished.
        let mut versions = Vec::new();
        if let Some(current) = session.read().await?.current.filter(|_| !is_dry_run)
            && self.files.iter().any(|file| file.version == current.version)
        {
            session.complete(&current.version).await?;
            versions.push(current.version);
        }
        let mut before = ConfigChanges::new(&config, client, self.rules);
        if is_cluster {
            before.restrict_auth().await?;
        }
        before.restrict_api().await?;
        before.apply(is_dry_run, output).await?;
        versions.extend(apply_pending(session, &self.files, include_all, is_dry_run).await?);
        let mut after = ConfigChanges::new(&config, client, self.rules);
        if is_cluster {
            let creates_buckets = self.scope == ConfigScope::Deployment;
            let created = if creates_buckets { after.create_buckets().await? } else { Vec::new() };
            after.restrict_buckets(created).await?;
            after.add_sql_hooks().await?;
        }
        after.open_api().await?;
        after.apply(is_dry_run, output).await?;
        Ok(versions)
    }

    fn read_config(&self, output: CommandOutput) -> anyhow::Result<Option<SupabaseConfig>> {
        if self.has_defaults {
            return Ok(Some(SupabaseConfig::read_or_default(&self.root, output)?));
        }
        Ok(SupabaseConfig::read_for(self.rules, &self.root, output)?)
    }

    pub(super) fn has_postgres_rules(&self) -> bool {
        self.rules != PostgresRules::Off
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
        if !files.is_empty()
            && self.has_postgres_rules()
            && config.exposes_new_tables == Some(false)
        {
            files.insert(0, MigrationFile::of_script(REVOKE_DEFAULT_GRANTS));
        }
        Ok(files)
    }

    /// The files as they run in a new project, each with the statements that `config.toml` adds.
    pub(super) fn list_replayed_files(
        mut self,
        output: CommandOutput,
    ) -> anyhow::Result<Vec<MigrationFile>> {
        let config = self.read_config(output)?;
        if let Some(mut config) = config.filter(|_| self.rules != PostgresRules::Off) {
            self.reconcile(&mut config);
            if let Some(first) = self.files.first_mut() {
                first.ends_default_grants |= config.exposes_new_tables == Some(false);
            }
        }
        for file in self.files.iter_mut().filter(|file| file.ends_default_grants) {
            // One line, so that the positions of errors stay.
            let revoke = REVOKE_DEFAULT_GRANTS.replace('\n', "");
            file.sql = format!("{revoke};{}", file.sql.trim_start_matches('\u{feff}'));
        }
        Ok(self.files)
    }

    /// Resolves the keys whose effect depends on the files. As in PostgREST, a setting that SQL
    /// stores takes precedence over the configuration.
    fn reconcile(&mut self, config: &mut SupabaseConfig) {
        let listed = config.schemas.take().unwrap_or_else(|| vec!["public".to_owned()]);
        config.schemas = (listed.is_empty() || !self.sets("pgrst.db_schemas")).then_some(listed);
        if self.sets("pgrst.db_max_rows") {
            config.max_rows = None;
        }
        let first = self.files.iter_mut().find(|file| file.is_dated_from(LAST_DEFAULT_GRANTS));
        if let Some(file) = first.filter(|_| config.exposes_new_tables.is_none()) {
            file.ends_default_grants = true;
        }
    }

    /// Whether the last `SET` or `RESET` of `setting` in the files is a `SET`.
    fn sets(&self, setting: &str) -> bool {
        let lines = self.files.iter().flat_map(|file| file.sql.lines());
        let code = lines.map(|line| line.split("--").next().unwrap_or_default());
        let words = code.flat_map(|line| line.split([' ', '\t', '"', '=', ';']));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let last = words.windows(2).rfind(|pair| pair[1].eq_ignore_ascii_case(setting));
        last.is_some_and(|pair| pair[0].eq_ignore_ascii_case("set"))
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
