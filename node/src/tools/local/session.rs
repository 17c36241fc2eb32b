//! One run of a project: fills a data directory, serves it, and follows saves and resets.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use serde_json::json;

use super::LocalOptions;
use super::cache::{DATA_DIR, ScratchDirectory, StateCache, compute_checksum};
use super::control::SessionControl;
use super::node::{RunningNode, check_port};
use super::status::print_status;
use crate::shared::dev_project::{ProjectLayout, load_service_key};
use crate::shared::exit::UserError;
use crate::shared::local_node::{LOCAL_MARKER, LocalNodeSpec, RunningProject, StateDirectory};
use crate::shared::os::StopSignals;
use crate::shared::output::CommandOutput;
use crate::tools::commands::project::{
    ApplierOptions, DirectorySnapshot, ProjectApplier, ensure_publishable_key,
};
use crate::tools::supabase_config::SupabaseConfig;

const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct LocalSession {
    directory: PathBuf,
    state: StateDirectory,
    options: LocalOptions,
    applier: ProjectApplier,
    output: CommandOutput,
    // Fields are dropped in order: the node exits before its directory and lock are released.
    node: Option<RunningNode>,
    scratch: Option<ScratchDirectory>,
}

/// A new data directory.
struct NewState {
    scratch: ScratchDirectory,
    /// The result of applying the project, unless the state was cached.
    applied: Option<anyhow::Result<()>>,
}

/// Creates the directory, which holds keys and so is private to the user.
pub(super) fn create_state_directory(project: &Path) -> anyhow::Result<StateDirectory> {
    let state = StateDirectory::of(project);
    let create = || {
        fs::create_dir_all(state.path().parent().unwrap_or(project))?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(state.path())?;
        fs::write(state.path().join(".gitignore"), "*\n")
    };
    create().with_context(|| format!("cannot create {}", state.path().display()))?;
    Ok(state)
}

impl LocalSession {
    pub(super) fn open(
        directory: PathBuf,
        options: LocalOptions,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        if options.origins.iter().any(|origin| origin == "*") {
            return Err(UserError::usage("--cors-origins cannot be * for a local project")
                .why("any website could then read and change its data")
                .remedy("list the origins; those on this machine are always allowed")
                .into());
        }
        // A question would block resets until someone responds.
        let (layout, output) = (ProjectLayout::detect(&directory)?, output.without_prompts());
        let applier = ProjectApplier::new(&directory, layout, output);
        let state = create_state_directory(&directory)?;
        Ok(Self { directory, state, options, applier, output, node: None, scratch: None })
    }

    /// Runs until a stop signal arrives.
    pub(super) async fn run(mut self, is_ephemeral: bool) -> anyhow::Result<()> {
        let mut signals = StopSignals::listen()?;
        if is_ephemeral {
            return tokio::select! {
                result = self.serve_ephemeral() => result,
                () = signals.stop() => Ok(()),
                () = wait_for_orphaning() => Ok(()),
            };
        }
        let control = SessionControl::lock(&self.state)?;
        let result = tokio::select! {
            result = self.serve_persistent(&control) => result,
            () = signals.stop() => Ok(()),
        };
        if let Some(node) = self.node.take() {
            node.stop().await;
        }
        result
    }

    async fn serve_ephemeral(&mut self) -> anyhow::Result<()> {
        let (config, spec) = self.read_settings().await?;
        let NewState { scratch, applied } = self.create_state(&config, &spec, false).await?;
        applied.transpose()?;
        let postgres_port = spec.keys.is_some().then_some(0);
        let spec = LocalNodeSpec {
            data_dir: self.scratch.insert(scratch).data_dir(),
            postgres_port,
            ..spec
        };
        let node = self.node.insert(RunningNode::start(&spec, None).await?);
        let publishable_key = match spec.keys {
            Some(keys) => keys.publishable_key,
            None => ensure_publishable_key(&node.client).await?,
        };
        let mut settings = json!({
            "url": node.url,
            "publishable_key": publishable_key,
            "service_key": spec.service_key,
            "pid": std::process::id(),
        });
        if let Some(url) = node.database_url() {
            settings["db_url"] = url.into();
        }
        self.output.line(settings)?;
        node.wait_for_exit().await;
        Err(UserError::failed("the node has exited").into())
    }

    async fn serve_persistent(&mut self, control: &SessionControl) -> anyhow::Result<()> {
        let mut snapshot = DirectorySnapshot::take(&self.directory)?;
        let (config, spec) = self.read_settings().await?;
        let (running, applied) = self.start_node(&config, spec, false).await?;
        control.publish(&running)?;
        print_status(&running, self.output).await?;
        let result = match applied {
            Some(result) => result,
            None => self.apply().await,
        };
        self.applier.report(&result);
        control.finish_start(&result)?;
        loop {
            let node = self.node.as_ref().context("the node is not running")?;
            tokio::select! {
                changed = snapshot.wait_for_change(&self.directory) => {
                    snapshot = changed?;
                    let result = self.apply().await;
                    self.applier.report(&result);
                }
                (file, request) = control.wait_for_reset() => {
                    snapshot = DirectorySnapshot::take(&self.directory)?;
                    let result = self.reset(control, request.skips_seed).await;
                    self.applier.report(&result);
                    control.finish_reset(&file, &result)?;
                }
                () = node.wait_for_exit() => {
                    return Err(UserError::failed("the node has exited").into());
                }
            }
        }
    }

    async fn reset(&mut self, control: &SessionControl, skips_seed: bool) -> anyhow::Result<()> {
        let (config, spec) = self.read_settings().await?;
        self.output.note("Resetting the database.");
        // It lasts until the next reset, so that a save does not run the seeds after all.
        self.options.skips_seed = skips_seed;
        let (running, applied) = self.start_node(&config, spec, true).await?;
        control.publish(&running)?;
        applied.unwrap_or(Ok(()))
    }

    async fn read_settings(&self) -> anyhow::Result<(SupabaseConfig, LocalNodeSpec)> {
        let config = SupabaseConfig::read_or_default(&self.directory, self.output)?;
        // Sessions that start together must agree on the key.
        let _cache = StateCache::lock(&self.state).await?;
        let spec = LocalNodeSpec {
            project_name: name_project(&self.directory),
            data_dir: self.state.path().join(DATA_DIR),
            migrations_dir: None,
            http_port: 0,
            peer_port: 0,
            postgres_port: None,
            configured_port: config.read_port()?,
            service_key: load_service_key(self.state.path(), None)?.0.expose().to_owned(),
            keys: self.options.has_local_keys.then(|| config.read_keys()).transpose()?,
            origins: self.options.origins.clone(),
            private_networks: self.options.private_networks.clone(),
            is_isolated: false,
            log: self.options.log.clone(),
            log_format: self.options.log_format,
        };
        Ok((config, spec))
    }

    /// Serves the project's data directory, which it first creates or replaces if necessary.
    /// Returns the result of applying the project if it has done that.
    async fn start_node(
        &mut self,
        config: &SupabaseConfig,
        spec: LocalNodeSpec,
        is_reset: bool,
    ) -> anyhow::Result<(RunningProject, Option<anyhow::Result<()>>)> {
        let (port, mut applied) = (self.options.http_port.unwrap_or(spec.configured_port), None);
        if !is_reset {
            check_port(port)?;
        }
        // A reset keeps the port.
        let former_port = self.node.as_ref().and_then(|node| node.postgres_port);
        let postgres_port = former_port.unwrap_or(config.read_database_port()?);
        if is_reset || !spec.data_dir.exists() {
            let new = self.create_state(config, &spec, true).await?;
            applied = match new.applied {
                // The old data is worth more than a project that was applied in part.
                Some(Err(error)) if is_reset => {
                    return Err(error.context("the database was not reset"));
                }
                other => other,
            };
            self.node = None;
            StateCache::lock(&self.state).await?.discard(&spec.data_dir)?;
            fs::rename(new.scratch.data_dir(), &spec.data_dir)?;
        }
        let migrations_dir =
            ProjectLayout::detect(&self.directory)?.find_migrations_dir(&self.directory);
        let spec = LocalNodeSpec { migrations_dir, postgres_port: Some(postgres_port), ..spec };
        let node = self.node.insert(RunningNode::start(&spec, Some(port)).await?);
        let url = node.url.clone();
        let database_url = node.database_url().unwrap_or_default();
        if node.postgres_port != spec.postgres_port {
            self.output.note(format!(
                "port {postgres_port} is in use, so the database is at {database_url}"
            ));
        }
        let keys = spec.keys.context("a started project has local keys")?;
        Ok((RunningProject { url, database_url, service_key: spec.service_key, keys }, applied))
    }

    /// Copies the cached state, or builds it on a port that no app knows and caches it.
    async fn create_state(
        &mut self,
        config: &SupabaseConfig,
        spec: &LocalNodeSpec,
        is_persistent: bool,
    ) -> anyhow::Result<NewState> {
        let cache = StateCache::lock(&self.state).await?;
        let scratch = cache.create_scratch()?;
        let data_dir = scratch.data_dir();
        let settings = format!("{} {}", spec.service_key, self.options.skips_seed);
        let checksum = compute_checksum(&self.directory, config, &settings)?;
        if cache.restore(&checksum, &data_dir)? {
            return Ok(NewState { scratch, applied: None });
        }
        fs::create_dir(&data_dir)?;
        fs::write(data_dir.join(LOCAL_MARKER), "")?;
        let spec = LocalNodeSpec { data_dir, ..spec.clone() };
        let node = RunningNode::start(&spec, None).await?;
        node.set_dev_auth_settings().await?;
        let options = ApplierOptions {
            is_confirmed: true,
            writes_files: is_persistent,
            ..self.choose_applier_options()
        };
        let applied = self.applier.apply(&node.client, options).await;
        ensure_publishable_key(&node.client).await?;
        node.stop().await;
        // A file that was saved meanwhile may or may not be in the state.
        if applied.is_ok() && compute_checksum(&self.directory, config, &settings)? == checksum {
            cache.store(&checksum, &spec.data_dir, self.applier.list_function_sources())?;
        }
        Ok(NewState { scratch, applied: Some(applied) })
    }

    async fn apply(&mut self) -> anyhow::Result<()> {
        let options = self.choose_applier_options();
        let node = self.node.as_ref().context("the node is not running")?;
        self.applier.apply(&node.client, options).await
    }

    fn choose_applier_options(&self) -> ApplierOptions {
        let LocalOptions { is_confirmed, skips_seed, .. } = self.options;
        ApplierOptions {
            deletes: false,
            is_confirmed,
            can_reset: true,
            skips_seed,
            writes_files: true,
        }
    }
}

/// Returns when the parent process has exited, as after a test runner was killed.
async fn wait_for_orphaning() {
    let parent = parent_id();
    while parent_id() == parent {
        tokio::time::sleep(PARENT_POLL_INTERVAL).await;
    }
}

/// The name of the app's directory. The project files are usually in a subdirectory of it.
fn name_project(directory: &Path) -> String {
    let absolute = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
    let name = absolute.iter().rfind(|name| *name != "supabase" && *name != "aerodb");
    name.unwrap_or_default().to_string_lossy().into_owned()
}
