//! The requests that give a cluster the restrictions of `config.toml`.

use std::collections::BTreeSet;

use aerodb_engine::sql::interpreter::EXPOSE_CONNECTION_OBJECTS;
use aerodb_engine::sql::quote_string;
use anyhow::Context;
use serde_json::{Map, Value, json};

use super::{BucketConfig, DeploymentStage, SupabaseConfig};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::{DEFINITIONS, read_json};

pub(crate) const AUTH_SETTINGS: &str = "/admin/settings/auth";
pub(super) const BUCKETS: &str = "/storage/v1/bucket";
pub(crate) const REVOKE_DEFAULT_GRANTS: &str = "
    alter default privileges in schema public revoke all on tables from anon, authenticated;
    alter default privileges in schema public revoke all on sequences from anon, authenticated;
    alter default privileges in schema public revoke all on functions from anon, authenticated";
/// The Supabase CLI's default for `storage.file_size_limit`.
const DEFAULT_FILE_BYTES_MAX: u64 = 50 << 20;
/// The rows of a response, whatever `pgrst.db_max_rows` allows.
const RESPONSE_ROWS_MAX: u64 = 1_000;

struct ConfigChange {
    key: String,
    /// The new value, for the output.
    effect: String,
    request: ApiRequest,
    /// The statements in `request`, if it runs SQL.
    sql: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LimitChange {
    Lower,
    Raise,
    /// Raises a limit only for a key in the cluster's section.
    RaiseRemote,
}

/// What top-level keys can open of the API.
pub(crate) enum ApiOpening {
    /// Everything, on a development node.
    Exact,
    /// Only schemas other than these, which existed before the command.
    NewSchemas(BTreeSet<String>),
}

impl ApiOpening {
    pub(crate) async fn read(client: &ClusterClient) -> anyhow::Result<Self> {
        let definitions = read_json(client, DEFINITIONS).await?;
        let lists = ["tables", "views", "functions"].map(|kind| definitions[kind].as_array());
        let schemas = lists.into_iter().flatten().flatten().filter_map(|it| it["schema"].as_str());
        Ok(Self::NewSchemas(schemas.map(str::to_owned).collect()))
    }
}

/// Collects the differences between a file and a cluster.
pub(crate) struct ConfigChanges<'a> {
    pub(super) config: &'a SupabaseConfig,
    pub(super) client: &'a ClusterClient,
    /// As it was before the command.
    pub(super) stage: DeploymentStage,
    changes: Vec<ConfigChange>,
    /// The keys that need the user's attention, each with the reason.
    warnings: Vec<(String, String)>,
}

impl<'a> ConfigChanges<'a> {
    pub(crate) fn new(
        config: &'a SupabaseConfig,
        client: &'a ClusterClient,
        stage: DeploymentStage,
    ) -> Self {
        Self { config, client, stage, changes: Vec::new(), warnings: Vec::new() }
    }

    fn add(&mut self, key: &str, effect: String, request: ApiRequest) {
        // A first deployment can plan the default of an omitted key twice.
        if !self.changes.iter().any(|it| it.key == key && it.effect == effect) {
            self.changes.push(ConfigChange { key: key.to_owned(), effect, request, sql: None });
        }
    }

    fn add_sql(&mut self, key: &str, effect: String, sql: &str) {
        self.changes.push(build_sql_change(key, effect, sql));
    }

    pub(super) fn add_auth(&mut self, key: &str, patch: &Value) {
        self.add_hidden_auth(key, format!("setting {patch}"), patch);
    }

    /// Prints only `effect`, because `patch` is secret or long.
    pub(super) fn add_hidden_auth(&mut self, key: &str, effect: String, patch: &Value) {
        self.add(key, effect, ApiRequest::patch(AUTH_SETTINGS).raw_json(patch.to_string()));
    }

    pub(super) fn add_bucket_update(&mut self, key: &str, id: &str, update: &Value) {
        let request = ApiRequest::put(format!("{BUCKETS}/{}", segment(id)));
        self.add(key, format!("setting {update}"), request.raw_json(update.to_string()));
    }

    /// The SQL that [`Self::apply`] runs.
    pub(crate) fn list_statements(&self) -> impl Iterator<Item = String> {
        self.changes.iter().filter_map(|change| change.sql.clone())
    }

    /// Reports a `setting` that a top-level key would relax.
    pub(super) fn warn_of_stricter(&mut self, key: &str, setting: &str) {
        let remedy = "to relax it, set the key in [remotes.NAME]";
        self.warn(key, format!("{setting} stays stricter than locally; {remedy}"));
    }

    pub(crate) fn warn(&mut self, key: &str, reason: impl Into<String>) {
        self.warnings.push((key.to_owned(), reason.into()));
    }

    pub(super) async fn read(&self, path: &str) -> anyhow::Result<Value> {
        let result = read_json(self.client, path).await;
        result.with_context(|| format!("cannot compare {} with {path}", self.config.file_name))
    }

    pub(crate) async fn restrict_auth(&mut self) -> anyhow::Result<()> {
        let (config, settings) = (self.config, self.read(AUTH_SETTINGS).await?);
        let linking_key = "auth.enable_manual_linking";
        if self.stage == DeploymentStage::First
            && config.auth.iter().all(|rule| rule.key != linking_key)
        {
            self.add_auth(linking_key, &json!({ "disable_manual_linking": true }));
        }
        let sends_email = settings["sends_mail"] == true
            || settings["hooks"]["send_email"].is_object()
            || config.has_remote_smtp()
            || config.hooks.iter().any(|hook| hook.name == "send_email");
        for rule in &config.auth {
            if let Some(patch) = rule.build_patch(&settings) {
                self.add_auth(rule.key, &patch);
                if patch["require_email_confirmation"] == true && !sends_email {
                    self.warn(
                        rule.key,
                        "email sign-ups fail until the auth settings have smtp_url",
                    );
                }
            } else if rule.is_overruled(&settings) && !config.values.is_remote(rule.key) {
                self.warn_of_stricter(rule.key, &rule.setting[1..]);
            }
        }
        Ok(())
    }

    /// Creates the buckets that the cluster lacks, and returns their definitions.
    pub(crate) async fn create_buckets(&mut self) -> anyhow::Result<Vec<Value>> {
        let (config, buckets) = (self.config, self.read(BUCKETS).await?);
        let mut created = Vec::new();
        for wanted in config.buckets.iter().filter(|it| find_bucket(&buckets, &it.name).is_none()) {
            let definition = wanted.build_definition();
            let access = if wanted.is_public == Some(true) { "public" } else { "private" };
            self.add(
                &format!("storage.buckets.{}", wanted.name),
                format!("creating a {access} bucket"),
                ApiRequest::post(BUCKETS).json(&definition)?,
            );
            created.push(definition);
        }
        Ok(created)
    }

    /// `planned` are the buckets that the command will create.
    pub(crate) async fn restrict_buckets(&mut self, planned: Vec<Value>) -> anyhow::Result<()> {
        let (config, buckets) = (self.config, self.read(BUCKETS).await?);
        for wanted in &config.buckets {
            let key = format!("storage.buckets.{}", wanted.name);
            let mut all = buckets
                .as_array()
                .into_iter()
                .flatten()
                .chain(&planned)
                .filter_map(|it| Some((it["id"].as_str()?, it)));
            let Some((id, current)) = all.find(|(id, _)| id.to_lowercase() == wanted.name) else {
                self.warn(&key, "the bucket does not exist; create it, and run the command again");
                continue;
            };
            let mut update = tighten_bucket(wanted, current);
            let known: Option<Vec<String>> =
                serde_json::from_value(current["allowed_mime_types"].clone()).unwrap_or_default();
            if let Some(known) = known.filter(|it| !it.is_empty())
                && !wanted.mime_types.is_empty()
                && !config.values.is_remote(&format!("{key}.allowed_mime_types"))
            {
                let common = intersect_mime_types(&known, &wanted.mime_types);
                if common.is_empty() {
                    let file = config.file_name;
                    let what = format!("{file}: cannot apply {key}.allowed_mime_types");
                    let error = UserError::usage(what).why("the bucket allows only other types");
                    return Err(error
                        .remedy("to replace them, set the key in [remotes.NAME]")
                        .into());
                }
                if common != BTreeSet::from_iter(&wanted.mime_types) {
                    self.warn_of_stricter(&format!("{key}.allowed_mime_types"), "the bucket");
                }
                if common != BTreeSet::from_iter(&known) {
                    update.insert("allowed_mime_types".to_owned(), json!(common));
                }
            }
            if !update.is_empty() {
                self.add_bucket_update(&key, id, &update.into());
            }
        }
        Ok(())
    }

    /// Hides the schemas that the file does not list, lowers limits and revokes default grants.
    pub(crate) async fn restrict_api(&mut self) -> anyhow::Result<()> {
        let (config, current) = (self.config, self.read(DEFINITIONS).await?);
        let exposed = list_exposed(&current);
        let mut kept = exposed.clone();
        kept.retain(|name| config.schemas.as_ref().is_none_or(|listed| listed.contains(name)));
        if kept != exposed {
            self.changes.push(build_exposure(&kept));
        }
        if config.max_rows > Some(RESPONSE_ROWS_MAX) {
            self.warn("api.max_rows", format!("a response has at most {RESPONSE_ROWS_MAX} rows"));
        }
        self.change_limits(&current, LimitChange::Lower);
        if config.exposes_new_tables == Some(false) {
            let effect = "revoking the default grants".to_owned();
            self.add_sql("api.auto_expose_new_tables", effect, REVOKE_DEFAULT_GRANTS);
        }
        Ok(())
    }

    /// Gives the objects that connections create, as in Drizzle's migrations, the grants that they
    /// have in Supabase, if the project asks for that explicitly. Only a remote section overrides
    /// an explicit `off`.
    pub(crate) async fn set_connection_exposure(&mut self) -> anyhow::Result<()> {
        let key = "api.auto_expose_new_tables";
        let definitions = self.read(DEFINITIONS).await?;
        let current = definitions["expose_connection_objects"].as_str().unwrap_or("default");
        let wanted = match (self.config.exposes_new_tables, current) {
            (Some(true), "on") | (Some(false), "off") | (None, "off" | "default") => return Ok(()),
            (Some(true), "off") if !self.config.is_remote(key) => {
                self.warn_of_stricter(key, EXPOSE_CONNECTION_OBJECTS);
                return Ok(());
            }
            (Some(true), _) => "on",
            (Some(false), _) => "off",
            (None, _) => "default",
        };
        let sql = format!("alter database postgres set {EXPOSE_CONNECTION_OBJECTS} = {wanted}");
        self.add_sql(key, format!("setting {EXPOSE_CONNECTION_OBJECTS} to {wanted}"), &sql);
        Ok(())
    }

    /// Exposes the listed schemas and raises limits.
    pub(crate) async fn open_api(&mut self, opening: &ApiOpening) -> anyhow::Result<()> {
        let current = self.read(DEFINITIONS).await?;
        let (exposed, public) = (list_exposed(&current), "public".to_owned());
        let mut wanted = self.config.schemas.clone().unwrap_or_else(|| exposed.clone());
        if matches!(opening, ApiOpening::Exact) {
            self.change_limits(&current, LimitChange::Raise);
        } else {
            self.change_limits(&current, LimitChange::RaiseRemote);
        }
        let values = &self.config.values;
        let is_enabled_again = exposed.is_empty() && values.is_remote("api.enabled");
        let is_remote = values.is_remote("api.schemas") || is_enabled_again;
        if !is_remote && let ApiOpening::NewSchemas(existing) = opening {
            for name in existing.iter().filter(|it| **it != public && !exposed.contains(it)) {
                if wanted.contains(name) {
                    wanted.retain(|other| other != name);
                    self.warn_of_stricter("api.schemas", &format!("the hidden schema {name}"));
                }
            }
        }
        // Nearly every file lists `public`, also if the project hides it by other means.
        if !is_remote && wanted.contains(&public) && !exposed.contains(&public) {
            wanted.retain(|name| *name != public);
            self.warn("api.schemas", "public stays hidden until you add it to pgrst.db_schemas");
        }
        // The cluster sorts all but the first.
        if let Some(others) = wanted.get_mut(1..) {
            others.sort_by_key(|name| (*name != public, name.clone()));
        }
        if wanted != exposed {
            self.changes.push(build_exposure(&wanted));
        }
        Ok(())
    }

    /// The new value of a limit, if it changes. One that stays lower is reported.
    fn settle_limit(
        &mut self,
        key: &str,
        known: Option<u64>,
        wanted: Option<u64>,
        change: LimitChange,
    ) -> Option<u64> {
        let wanted = wanted?;
        if change == LimitChange::Lower {
            return known.is_none_or(|it| it > wanted).then_some(wanted);
        }
        let lower = known.filter(|it| *it < wanted)?;
        if change == LimitChange::RaiseRemote && !self.config.values.is_remote(key) {
            self.warn_of_stricter(key, &format!("the limit of {lower}"));
            return None;
        }
        Some(wanted)
    }

    fn change_limits(&mut self, current: &Value, change: LimitChange) {
        let config = self.config;
        let known = current["max_rows"].as_u64();
        if let Some(rows) = self.settle_limit("api.max_rows", known, config.max_rows, change) {
            let sql = format!("alter role authenticator set pgrst.db_max_rows = '{rows}'");
            self.add_sql("api.max_rows", format!("limiting lists to {rows} rows"), &sql);
        }
        let known = current["file_size_limit"].as_u64();
        let is_new = self.stage == DeploymentStage::First && known.is_none();
        let wanted = config.file_bytes_max.or(is_new.then_some(DEFAULT_FILE_BYTES_MAX));
        if let Some(bytes) = self.settle_limit("storage.file_size_limit", known, wanted, change) {
            let sql = format!("alter database postgres set aerodb.file_size_limit = '{bytes}'");
            self.add_sql(
                "storage.file_size_limit",
                format!("limiting uploads to {bytes} bytes"),
                &sql,
            );
        }
    }

    pub(crate) fn take_warnings(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.warnings)
    }

    /// Prints the warnings and changes, and makes the changes unless this is a dry run.
    pub(crate) async fn apply(self, is_dry_run: bool, output: CommandOutput) -> anyhow::Result<()> {
        let file = self.config.file_name;
        for (key, reason) in self.warnings {
            output.note(format!("warning: {file}: {key}: {reason}"));
        }
        for ConfigChange { key, effect, request, .. } in self.changes {
            if is_dry_run {
                output.note(format!("{file}: {key}: {effect} (dry run)"));
                continue;
            }
            output.note(format!("{file}: {key}: {effect}"));
            let sent = self.client.send(&request).await;
            let response: Value =
                sent.with_context(|| format!("cannot apply {key} of {file}"))?.json()?;
            let notices = response["notices"].as_array().into_iter().flatten();
            for message in notices.filter_map(|notice| notice["message"].as_str()) {
                output.note(format!("WARNING:  {message}"));
            }
        }
        Ok(())
    }
}

/// The statements can be repeated.
fn build_sql_change(key: &str, effect: String, sql: &str) -> ConfigChange {
    let request =
        ApiRequest::read_with_body("/admin/sql").raw_json(json!({ "sql": sql }).to_string());
    ConfigChange { key: key.to_owned(), effect, request, sql: Some(sql.to_owned()) }
}

fn build_exposure(schemas: &[String]) -> ConfigChange {
    let list = schemas.join(", ");
    let sql = format!("alter role authenticator set pgrst.db_schemas = {}", quote_string(&list));
    let effect = if schemas.is_empty() {
        "hiding all schemas".to_owned()
    } else {
        format!("exposing the schemas {list}")
    };
    build_sql_change("api.schemas", effect, &sql)
}

fn list_exposed(definitions: &Value) -> Vec<String> {
    serde_json::from_value(definitions["exposed_schemas"].clone())
        .unwrap_or_else(|_| vec!["public".to_owned()])
}

/// The ID of the bucket whose lowercase ID is `name`.
pub(super) fn find_bucket<'a>(buckets: &'a Value, name: &str) -> Option<&'a str> {
    let mut ids = buckets.as_array()?.iter().filter_map(|bucket| bucket["id"].as_str());
    ids.find(|id| id.to_lowercase() == name)
}

/// The MIME types, or patterns such as `image/*`, that both lists allow.
fn intersect_mime_types<'a>(one: &'a [String], other: &'a [String]) -> BTreeSet<&'a String> {
    let allows = |list: &[String], wanted: &str| {
        list.iter().any(|it| {
            it == wanted
                || it == "*/*"
                || it.strip_suffix('*').is_some_and(|prefix| wanted.starts_with(prefix))
        })
    };
    one.iter().chain(other).filter(|it| allows(one, it) && allows(other, it)).collect()
}

pub(super) fn tighten_bucket(wanted: &BucketConfig, current: &Value) -> Map<String, Value> {
    let mut update = Map::new();
    if wanted.is_public == Some(false) && current["public"] == true {
        update.insert("public".to_owned(), false.into());
    }
    let is_lower = |bytes: &u64| current["file_size_limit"].as_u64().is_none_or(|it| it > *bytes);
    if let Some(bytes) = wanted.file_bytes_max.filter(is_lower) {
        update.insert("file_size_limit".to_owned(), bytes.into());
    }
    if !wanted.mime_types.is_empty() && current["allowed_mime_types"].is_null() {
        update.insert("allowed_mime_types".to_owned(), json!(wanted.mime_types));
    }
    update
}
