//! The only reader of the Supabase CLI's `config.jsonc`, `config.json` or `config.toml`.
//!
//! `values` parses the file, `keys` classifies its keys, and `changes` compares the applied ones
//! with a cluster. All values are validated before a command writes anything. A development node
//! also gets the keys that `local` reads, through `local_changes`. `remotes` selects the section
//! for a cluster, whose keys `relaxations` and `remote_changes` apply.

mod auth;
mod changes;
mod function_paths;
mod hook_changes;
mod keys;
mod local;
mod local_changes;
mod other_project;
mod relaxations;
mod remote_changes;
mod remotes;
mod stage;
mod templates;
#[cfg(test)]
mod tests;
mod unenforced;
mod values;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use aerodb_migration::is_app_schema;

use crate::shared::dev_project::find_config_file;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::commands::sql::read_text_file;
use crate::tools::env_file::EnvFile;
pub(crate) use changes::{AUTH_SETTINGS, ApiOpening, ConfigChanges, REVOKE_DEFAULT_GRANTS};
pub(crate) use function_paths::{FunctionPaths, read_function_paths};
pub(crate) use local_changes::LocalConfigurator;
pub(crate) use remote_changes::has_local_url;
pub(crate) use remotes::RemoteArgs;
pub(crate) use stage::DeploymentStage;
use values::ConfigValues;
pub(crate) use values::find_variable_name;

const TOML_FILE: &str = "config.toml";
/// The hosts at which a local Supabase project reaches its own Edge Functions.
const LOCAL_HOSTS: [&str; 4] = ["host.docker.internal", "localhost", "127.0.0.1", "kong"];

/// The keys that commands apply. `None` means that the file omits one.
pub(crate) struct SupabaseConfig {
    /// The exposed schemas without Supabase's own. It is empty if the API is disabled.
    pub(crate) schemas: Option<Vec<String>>,
    pub(crate) max_rows: Option<u64>,
    pub(crate) exposes_new_tables: Option<bool>,
    file_bytes_max: Option<u64>,
    auth: Vec<auth::AuthRule>,
    /// The enabled auth hooks.
    pub(crate) hooks: Vec<HookConfig>,
    /// By lowercase name.
    functions: BTreeMap<String, FunctionConfig>,
    buckets: Vec<BucketConfig>,
    pub(crate) unapplied: keys::UnappliedKeys,
    pub(crate) file_name: &'static str,
    /// The directory of the file.
    directory: PathBuf,
    /// Keys that only some commands apply are validated when they are read.
    values: ConfigValues,
}

#[derive(Clone)]
pub(crate) struct HookConfig {
    pub(crate) name: String,
    pub(crate) uri: String,
    /// A secret, or `env(NAME)` if that variable is not set.
    pub(crate) secrets: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FunctionConfig {
    pub(crate) is_disabled: bool,
    pub(crate) verifies_jwt: Option<bool>,
}

struct BucketConfig {
    /// In lowercase.
    name: String,
    is_public: Option<bool>,
    file_bytes_max: Option<u64>,
    mime_types: Vec<String>,
}

impl HookConfig {
    /// The name in the hook's URL, if that is the URL of an Edge Function of the project.
    pub(crate) fn find_function_name(&self) -> Option<String> {
        let url = reqwest::Url::parse(&self.uri).ok()?;
        url.host_str().filter(|it| LOCAL_HOSTS.contains(it) || it.ends_with(".supabase.co"))?;
        url.path().strip_prefix("/functions/v1/").map(str::to_owned)
    }
}

impl BucketConfig {
    /// The body of a request that creates the bucket.
    fn build_definition(&self) -> serde_json::Value {
        serde_json::json!({
            "id": self.name,
            "name": self.name,
            "public": self.is_public.unwrap_or_default(),
            "file_size_limit": self.file_bytes_max,
            "allowed_mime_types": (!self.mime_types.is_empty()).then_some(&self.mime_types),
        })
    }
}

impl FunctionConfig {
    /// The access for a function that has `current`, which is null for a new one. Access that is
    /// limited to users or roles stays.
    pub(crate) fn choose_access(self, current: &serde_json::Value) -> Option<&'static str> {
        if self.verifies_jwt == Some(false) {
            (current.is_null() || current == "key").then_some("public")
        } else {
            (current == "public").then_some("key")
        }
    }
}

impl SupabaseConfig {
    /// The settings that the file gives a bucket, or `None` if it does not declare the bucket.
    /// An omitted setting is null.
    pub(crate) fn find_bucket_settings(&self, id: &str) -> Option<serde_json::Value> {
        let bucket = self.buckets.iter().find(|it| it.name == id.to_lowercase())?;
        let mut settings = bucket.build_definition();
        settings["public"] = serde_json::json!(bucket.is_public);
        Some(settings)
    }

    /// Reads the file in `directory`, if there is one.
    pub(crate) fn read(directory: &Path, output: CommandOutput) -> Result<Option<Self>, UserError> {
        let Some(file_name) = find_config_file(directory) else { return Ok(None) };
        let path = directory.join(file_name);
        if file_name == "config.json" && directory.join("config.jsonc").exists() {
            let why = "config.jsonc also exists, which the Supabase CLI does not allow";
            return Err(describe_invalid(&path, why.to_owned()).remedy("delete one of them"));
        }
        Self::parse_file(file_name, &read_text_file(&path)?, directory, output).map(Some)
    }

    /// As [`Self::read`], but a missing file counts as an empty one.
    pub(crate) fn read_or_default(
        directory: &Path,
        output: CommandOutput,
    ) -> Result<Self, UserError> {
        Self::read(directory, output)?
            .map_or_else(|| Self::parse_file(TOML_FILE, "", directory, output), Ok)
    }

    fn parse_file(
        file_name: &'static str,
        text: &str,
        directory: &Path,
        output: CommandOutput,
    ) -> Result<Self, UserError> {
        let config = ConfigValues::parse(file_name, text, read_variables(directory, output))
            .and_then(Self::from_values)
            .map_err(|why| describe_invalid(&directory.join(file_name), why))?;
        Ok(Self { file_name, directory: directory.to_owned(), ..config })
    }

    fn describe_invalid(&self, why: String) -> UserError {
        describe_invalid(&self.directory.join(self.file_name), why)
    }

    /// The warning about a file with lower precedence.
    fn describe_ignored_file(&self) -> Option<String> {
        (self.file_name != TOML_FILE && self.directory.join(TOML_FILE).exists()).then(|| {
            format!("warning: {TOML_FILE} is ignored, because {} takes precedence", self.file_name)
        })
    }

    /// Parses TOML.
    pub(crate) fn parse(text: &str, variables: BTreeMap<String, String>) -> Result<Self, String> {
        Self::from_values(ConfigValues::parse(TOML_FILE, text, variables)?)
    }

    fn from_values(values: ConfigValues) -> Result<Self, String> {
        let mut schemas = values.read_list("api.schemas")?;
        if values.read_bool("api.enabled")? == Some(false) {
            schemas = Some(Vec::new());
        }
        Ok(Self {
            schemas: schemas.map(|all| all.into_iter().filter(|it| is_app_schema(it)).collect()),
            max_rows: values.read_integer("api.max_rows")?.filter(|rows| *rows > 0),
            exposes_new_tables: values.read_bool("api.auto_expose_new_tables")?,
            file_bytes_max: values.read_bytes("storage.file_size_limit")?.filter(|it| *it > 0),
            auth: auth::read_rules(&values)?,
            hooks: read_hooks(&values),
            functions: read_functions(&values)?,
            buckets: read_buckets(&values)?,
            unapplied: keys::list_unapplied(&values),
            file_name: TOML_FILE,
            directory: PathBuf::new(),
            values,
        })
    }

    pub(crate) fn get_function(&self, name: &str) -> FunctionConfig {
        self.functions.get(&name.to_lowercase()).copied().unwrap_or_default()
    }

    /// Fails if the file restricts a function of a native project, whose own files decide that.
    pub(crate) fn check_native_functions(&self) -> Result<(), UserError> {
        let mut functions = self.functions.iter();
        match functions.find(|(_, it)| it.is_disabled || it.verifies_jwt == Some(true)) {
            Some((name, _)) => {
                let what = format!(
                    "{}: [functions.{name}] does not apply to this project",
                    self.file_name
                );
                Err(UserError::usage(what)
                    .remedy(format!("remove it, and use functions/{name}.json")))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn has_functions(&self) -> bool {
        !self.functions.is_empty()
    }

    /// Stops reporting the email templates, for a command that applies them.
    pub(crate) fn mark_templates_applied(&mut self) {
        self.unapplied.minor.retain(|key| !keys::is_template(key));
    }

    /// Prints the keys that no command applies.
    pub(crate) fn print_unapplied(&self, output: CommandOutput) {
        let file = self.file_name;
        if let Some(warning) = self.describe_ignored_file() {
            output.note(warning);
        }
        for (key, reason) in &self.unapplied.significant {
            output.note(format!("warning: {file}: {key}: {reason}"));
        }
        if !self.unapplied.minor.is_empty() {
            let keys = self.unapplied.minor.join(", ");
            output.hint(format!("{file}: the cluster's own settings replace {keys}"));
        }
    }
}

fn describe_invalid(path: &Path, why: String) -> UserError {
    UserError::usage(format!("cannot read {}", path.display())).why(why)
}

fn read_hooks(values: &ConfigValues) -> Vec<HookConfig> {
    let hooks = values.list_tables("auth.hook").into_iter().filter_map(|name| {
        let key = |last: &str| format!("auth.hook.{name}.{last}");
        let get = |last: &str| values.get(&key(last)).map(str::to_owned);
        // A hook can restrict who signs in, so an unreadable switch counts as enabled.
        let is_enabled = values.read_bool(&key("enabled")).unwrap_or(Some(true))?;
        is_enabled.then(|| HookConfig {
            name: name.to_owned(),
            uri: get("uri").unwrap_or_default(),
            secrets: get("secrets"),
        })
    });
    hooks.filter(|hook| hook.name != "send_sms" || !keys::withholds_sms_hook(values)).collect()
}

fn read_functions(values: &ConfigValues) -> Result<BTreeMap<String, FunctionConfig>, String> {
    let functions = values.list_tables("functions").into_iter().map(|name| {
        let read = |last: &str| values.read_bool(&format!("functions.{name}.{last}"));
        let is_disabled = read("enabled")? == Some(false);
        Ok((name.to_owned(), FunctionConfig { is_disabled, verifies_jwt: read("verify_jwt")? }))
    });
    functions.collect()
}

fn read_buckets(values: &ConfigValues) -> Result<Vec<BucketConfig>, String> {
    let buckets = values.list_tables("storage.buckets").into_iter().map(|name| {
        let key = |last: &str| format!("storage.buckets.{name}.{last}");
        Ok(BucketConfig {
            name: name.to_owned(),
            is_public: values.read_bool(&key("public"))?,
            file_bytes_max: values.read_bytes(&key("file_size_limit"))?.filter(|it| *it > 0),
            mime_types: values.read_list(&key("allowed_mime_types"))?.unwrap_or_default(),
        })
    });
    buckets.collect()
}

/// The variables for the top level of the file: the environment, followed by the `.env` files for
/// development.
fn read_variables(directory: &Path, output: CommandOutput) -> BTreeMap<String, String> {
    let stage = std::env::var("SUPABASE_ENV").ok().filter(|stage| !stage.is_empty());
    let stage = stage.unwrap_or_else(|| "development".to_owned());
    let mut names = vec![format!(".env.{stage}.local")];
    names.extend((stage != "test").then(|| ".env.local".to_owned()));
    names.extend([format!(".env.{stage}"), ".env".to_owned()]);
    read_environment(directory, &names, output)
}

/// The environment, followed by the files `names` in `directory` and in its parent. The first
/// definition of a variable counts.
fn read_environment(
    directory: &Path,
    names: &[String],
    output: CommandOutput,
) -> BTreeMap<String, String> {
    let mut variables: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    for parent in [directory.to_owned(), directory.join("..")] {
        for path in names.iter().map(|name| parent.join(name)).filter(|path| path.is_file()) {
            // The file may belong to another tool. A key that needs one of its variables fails.
            match EnvFile::read(&path) {
                Ok(file) => variables = file.variables.into_iter().chain(variables).collect(),
                Err(error) => output.note(format!("warning: {error}")),
            }
        }
    }
    variables
}
