//! Keeps the functions of a `supabase` directory deployed on its development node.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use futures::{StreamExt, stream};
use serde_json::{Map, Value};

use super::deploy::{read_variables, upload};
use super::dev::times;
use super::path;
use super::source::{FunctionArtifact, SourceFile, find_index};
use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::read_json;
use crate::tools::supabase_config::{FunctionConfig, SupabaseConfig, read_function_paths};

/// How many functions are bundled at a time.
const CONCURRENT_BUILDS_MAX: usize = 4;

/// The functions in `supabase/functions`.
pub(crate) struct LocalFunctions {
    directory: PathBuf,
    /// The latest successful build of each function.
    builds: BTreeMap<String, FunctionBuild>,
}

struct FunctionBuild {
    source: SourceFile,
    artifact: FunctionArtifact,
    /// The modification times of the artifact's files. `None` if one changed during the build.
    times: Option<HashMap<PathBuf, Option<SystemTime>>>,
}

impl FunctionBuild {
    async fn run(directory: &Path) -> anyhow::Result<Self> {
        let (source, started) = (SourceFile::find(directory)?, SystemTime::now());
        let artifact = source.build().await?;
        let times = times(&artifact.files);
        let is_settled = times.values().flatten().all(|time| *time < started);
        Ok(Self { source, artifact, times: is_settled.then_some(times) })
    }

    fn is_current(&self, directory: &Path) -> bool {
        SourceFile::find(directory).is_ok_and(|source| source == self.source)
            && self.times == Some(times(&self.artifact.files))
    }
}

/// The name and the directory of each function in `directory`, which need not exist. Directories
/// without an entry point, or whose name starts with `_`, hold shared modules or tests.
pub(crate) fn list_function_directories(
    directory: &Path,
) -> Result<Vec<(String, PathBuf)>, UserError> {
    let unreadable = |error: std::io::Error| {
        UserError::usage(format!("cannot read {}", directory.display())).why(error.to_string())
    };
    let mut configured = read_function_paths(directory);
    configured.retain(|_, paths| paths.entrypoint.is_some());
    let entries = directory.exists().then(|| std::fs::read_dir(directory)).transpose();
    let mut names = BTreeSet::new();
    for entry in entries.map_err(unreadable)?.into_iter().flatten() {
        let name = entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned();
        let has_index = find_index(&directory.join(&name)).is_some();
        if configured.remove(&name.to_lowercase()).is_some()
            || (has_index && !name.starts_with(['_', '.']))
        {
            names.insert(name);
        }
    }
    names.extend(configured.into_keys());
    Ok(names.into_iter().map(|name| (name.clone(), directory.join(name))).collect())
}

impl LocalFunctions {
    pub(crate) fn new(supabase_dir: &Path) -> Self {
        Self { directory: supabase_dir.join("functions"), builds: BTreeMap::new() }
    }

    /// The files that the functions depend on, including configuration files that do not exist.
    pub(crate) fn list_source_files(&self) -> Vec<PathBuf> {
        let files = self.builds.values().flat_map(|build| &build.artifact.files);
        files.collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    /// Deploys the functions that differ from the node's, with the variables of `functions/.env`.
    /// A function that cannot be deployed gets a warning, and does not affect the others.
    pub(crate) async fn sync(
        &mut self,
        config: Option<&SupabaseConfig>,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<()> {
        let get_config = |name: &str| config.map(|it| it.get_function(name)).unwrap_or_default();
        let mut functions = list_function_directories(&self.directory)?;
        let mut removed: BTreeSet<String> = self.builds.keys().cloned().collect();
        removed.extend(functions.iter().map(|(name, _)| name.clone()));
        if removed.is_empty() {
            return Ok(());
        }
        functions.retain(|(name, _)| !get_config(name).is_disabled);
        removed.retain(|name| functions.iter().all(|(kept, _)| kept != name));

        let project = read_json(client, "/admin/project").await?;
        let get_deployed = |name: &str| &project["files"][format!("functions/{name}")];
        for name in removed {
            self.builds.remove(&name);
            if !get_deployed(&name).is_null() {
                client.send(&ApiRequest::delete(path(&name))).await?;
                output.note(format!("removed the function {name}"));
            }
        }
        let mut failures = self.rebuild(&functions, output).await;
        let variables = self.read_env(output);
        for (name, _) in &functions {
            let (deployed, failure) = (get_deployed(name), failures.remove(name));
            let change = describe_settings(get_config(name), variables.as_ref(), deployed);
            let built = self.builds.get(name).filter(|_| failure.is_none());
            let error = match deploy(name, built, change, deployed, client, output).await {
                Err(error) if is_unreachable(&error) => return Err(error),
                result => failure.or(result.err()),
            };
            if let Some(error) = error {
                let state =
                    if deployed.is_null() { "cannot run" } else { "keeps its previous version" };
                output.note(format!("warning: the function {name} {state}: {error:#}"));
            }
        }
        Ok(())
    }

    /// Builds the functions whose files have changed, and returns the errors by function.
    async fn rebuild(
        &mut self,
        functions: &[(String, PathBuf)],
        output: CommandOutput,
    ) -> BTreeMap<String, anyhow::Error> {
        let mut outdated = functions.to_vec();
        outdated.retain(|(name, path)| self.builds.get(name).is_none_or(|it| !it.is_current(path)));
        if self.builds.is_empty() && !outdated.is_empty() {
            output.hint("bundling the functions; the first run downloads their packages");
        }
        let builds = outdated
            .into_iter()
            .map(|(name, directory)| async move { (name, FunctionBuild::run(&directory).await) });
        let mut builds = stream::iter(builds).buffer_unordered(CONCURRENT_BUILDS_MAX);
        let mut failures = BTreeMap::new();
        while let Some((name, result)) = builds.next().await {
            match result {
                Ok(build) => drop(self.builds.insert(name, build)),
                Err(error) => drop(failures.insert(name, error)),
            }
        }
        failures
    }

    /// `None` if the file is invalid.
    fn read_env(&self, output: CommandOutput) -> Option<Map<String, Value>> {
        let file = self.directory.join(".env");
        if !file.exists() {
            return Some(Map::new());
        }
        let warn = |error: &UserError| {
            output.note(format!("warning: the variables of functions are unchanged: {error}"));
        };
        read_variables(&file, output).inspect_err(warn).ok()
    }
}

/// The body of the `PATCH` request for a function. `deployed` is its project file on the node.
fn describe_settings(
    config: FunctionConfig,
    variables: Option<&Map<String, Value>>,
    deployed: &Value,
) -> Map<String, Value> {
    let mut change = Map::new();
    if let Some(access) = config.choose_access(&deployed["access"]) {
        change.insert("access".to_owned(), access.into());
    }
    if let Some(variables) = variables {
        let previous = deployed["env"].as_object().into_iter().flat_map(Map::keys);
        let mut env: Map<_, _> = previous.map(|name| (name.clone(), Value::Null)).collect();
        env.extend(variables.clone());
        change.extend((!env.is_empty()).then(|| ("env".to_owned(), env.into())));
    }
    change
}

/// Without new code, the settings still change: `verify_jwt` must not depend on a build.
async fn deploy(
    name: &str,
    built: Option<&FunctionBuild>,
    change: Map<String, Value>,
    deployed: &Value,
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let is_new = |it: &&FunctionBuild| {
        deployed["code"]["digest"] != blake3::hash(&it.artifact.body).to_hex().as_str()
    };
    if let Some(built) = built.filter(is_new) {
        upload(name.to_owned(), built.artifact.clone(), change, client, output).await?;
        output.note(format!("deployed the function {name}"));
    } else if !deployed.is_null() && !change.is_empty() {
        client.send(&ApiRequest::patch(path(name)).json(&change)?).await?;
    }
    Ok(())
}

fn is_unreachable(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.problem().is_none())
}
