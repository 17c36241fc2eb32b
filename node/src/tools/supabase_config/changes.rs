//! The requests that give a cluster the restrictions of `config.toml`.

use anyhow::Context;
use serde_json::{Map, Value, json};

use super::{BucketConfig, CONFIG_FILE, SupabaseConfig};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::output::CommandOutput;
use crate::tools::postgres_rules::{DEFINITIONS, PostgresRules, read_json};

pub(crate) const AUTH_SETTINGS: &str = "/admin/settings/auth";
pub(super) const BUCKETS: &str = "/storage/v1/bucket";
pub(crate) const NEEDS_RULES: &str = "the key is not applied, because aerodb.postgres_rules is off";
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
}

/// Collects the differences between a file and a cluster.
pub(crate) struct ConfigChanges<'a> {
    config: &'a SupabaseConfig,
    client: &'a ClusterClient,
    /// As it was before the command. Only an empty cluster gets the defaults of omitted keys.
    rules: PostgresRules,
    changes: Vec<ConfigChange>,
    /// The keys that need the user's attention, each with the reason.
    warnings: Vec<(String, String)>,
}

impl<'a> ConfigChanges<'a> {
    pub(crate) fn new(
        config: &'a SupabaseConfig,
        client: &'a ClusterClient,
        rules: PostgresRules,
    ) -> Self {
        Self { config, client, rules, changes: Vec::new(), warnings: Vec::new() }
    }

    fn add(&mut self, key: &str, effect: String, request: ApiRequest) {
        if self.rules == PostgresRules::Off {
            self.warn(key, NEEDS_RULES);
        } else {
            self.changes.push(ConfigChange { key: key.to_owned(), effect, request });
        }
    }

    fn add_sql(&mut self, key: &str, effect: String, sql: &str) {
        self.add(key, effect, build_sql_request(sql));
    }

    fn add_auth(&mut self, key: &str, patch: &Value) {
        let request = ApiRequest::patch(AUTH_SETTINGS).raw_json(patch.to_string());
        self.add(key, format!("setting {patch}"), request);
    }

    pub(crate) fn warn(&mut self, key: &str, reason: impl Into<String>) {
        self.warnings.push((key.to_owned(), reason.into()));
    }

    /// Without the setting, the result only leads to warnings, so an older cluster or a caller with
    /// fewer permissions must not fail.
    async fn read(&self, path: &str) -> anyhow::Result<Value> {
        match read_json(self.client, path).await {
            Err(error) if self.rules == PostgresRules::Off && error.problem().is_some() => {
                Ok(Value::Null)
            }
            result => result.with_context(|| format!("cannot compare {CONFIG_FILE} with {path}")),
        }
    }

    pub(crate) async fn restrict_auth(&mut self) -> anyhow::Result<()> {
        let (config, settings) = (self.config, self.read(AUTH_SETTINGS).await?);
        if self.rules == PostgresRules::Pending {
            let mut defaults = json!({ "verify_email_change": true });
            if config.auth.iter().all(|rule| rule.key != "auth.enable_manual_linking") {
                defaults["disable_manual_linking"] = true.into();
            }
            self.add_auth("auth", &defaults);
        }
        let sends_email = settings["sends_mail"] == true
            || settings["hooks"]["send_email"].is_object()
            || config.hooks.iter().any(|hook| hook.name == "send_email");
        for rule in &config.auth {
            if let Some(patch) = rule.build_patch(&settings) {
                self.add_auth(rule.key, &patch);
                if patch["require_email_confirmation"] == true
                    && !sends_email
                    && self.rules != PostgresRules::Off
                {
                    self.warn(
                        rule.key,
                        "email sign-ups fail until the auth settings have smtp_url",
                    );
                }
            } else if rule.is_overruled(&settings) {
                let name = &rule.setting[1..];
                self.warn(
                    rule.key,
                    format!("the stricter auth setting {name} stays; change it yourself"),
                );
            }
        }
        Ok(())
    }

    /// Sets the missing hooks that are SQL functions. Other hooks have URLs for local development.
    pub(crate) async fn add_sql_hooks(&mut self) -> anyhow::Result<()> {
        let (config, settings) = (self.config, self.read(AUTH_SETTINGS).await?);
        for hook in config.hooks.iter().filter(|hook| settings["hooks"][&hook.name].is_null()) {
            let key = format!("auth.hook.{}", hook.name);
            if hook.uri.starts_with("pg-functions://") {
                self.add_auth(&key, &json!({ "hooks": { (&hook.name): { "uri": hook.uri } } }));
            } else {
                self.warn(&key, "the hook is not applied; add it to the auth settings");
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
            let types = &current["allowed_mime_types"];
            if !wanted.mime_types.is_empty()
                && !types.is_null()
                && *types != json!(wanted.mime_types)
            {
                self.warn(&key, "the bucket keeps its own allowed_mime_types");
            }
            let update = tighten_bucket(wanted, current);
            if !update.is_empty() {
                let request =
                    ApiRequest::put(format!("{BUCKETS}/{}", segment(id))).json(&update)?;
                self.add(&key, format!("setting {}", Value::Object(update)), request);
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
            let ConfigChange { key, effect, request } = build_exposure(&kept);
            self.add(&key, effect, request);
        }
        if config.max_rows > Some(RESPONSE_ROWS_MAX) {
            self.warn("api.max_rows", format!("a response has at most {RESPONSE_ROWS_MAX} rows"));
        }
        self.change_limits(&current, |known, wanted| known.is_none_or(|it| it > wanted));
        if config.exposes_new_tables == Some(false) {
            let effect = "revoking the default grants".to_owned();
            self.add_sql("api.auto_expose_new_tables", effect, REVOKE_DEFAULT_GRANTS);
        }
        Ok(())
    }

    /// Exposes the listed schemas and raises limits.
    pub(crate) async fn open_api(&mut self) -> anyhow::Result<()> {
        let current = self.read(DEFINITIONS).await?;
        let (exposed, public) = (list_exposed(&current), "public".to_owned());
        let mut wanted = self.config.schemas.clone().unwrap_or_else(|| exposed.clone());
        if self.rules == PostgresRules::Off {
            wanted.retain(|name| *name != public);
            if wanted.is_empty() {
                return Ok(());
            }
            wanted.insert(0, public.clone());
        } else {
            self.change_limits(&current, |known, wanted| known.is_some_and(|it| it < wanted));
        }
        // Nearly every file lists `public`, also if the project hides it by other means.
        if wanted.contains(&public) && !exposed.contains(&public) {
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

    fn change_limits(&mut self, current: &Value, is_due: impl Fn(Option<u64>, u64) -> bool) {
        let config = self.config;
        if let Some(rows) = config.max_rows.filter(|it| is_due(current["max_rows"].as_u64(), *it)) {
            let sql = format!("alter role authenticator set pgrst.db_max_rows = '{rows}'");
            self.add_sql("api.max_rows", format!("limiting lists to {rows} rows"), &sql);
        }
        let known = current["file_size_limit"].as_u64();
        let is_new = self.rules == PostgresRules::Pending && known.is_none();
        let wanted = config.file_bytes_max.or(is_new.then_some(DEFAULT_FILE_BYTES_MAX));
        if let Some(bytes) = wanted.filter(|it| is_due(known, *it)) {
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
        for (key, reason) in self.warnings {
            output.note(format!("warning: {CONFIG_FILE}: {key}: {reason}"));
        }
        for ConfigChange { key, effect, request } in self.changes {
            if is_dry_run {
                output.note(format!("{CONFIG_FILE}: {key}: {effect} (dry run)"));
                continue;
            }
            output.note(format!("{CONFIG_FILE}: {key}: {effect}"));
            let sent = self.client.send(&request).await;
            let response: Value =
                sent.with_context(|| format!("cannot apply {key} of {CONFIG_FILE}"))?.json()?;
            let notices = response["notices"].as_array().into_iter().flatten();
            for message in notices.filter_map(|notice| notice["message"].as_str()) {
                output.note(format!("WARNING:  {message}"));
            }
        }
        Ok(())
    }
}

/// The statements can be repeated.
fn build_sql_request(sql: &str) -> ApiRequest {
    ApiRequest::read_with_body("/admin/sql").raw_json(json!({ "sql": sql }).to_string())
}

fn build_exposure(schemas: &[String]) -> ConfigChange {
    let list = schemas.join(", ");
    let sql =
        format!("alter role authenticator set pgrst.db_schemas = '{}'", list.replace('\'', "''"));
    let effect = if schemas.is_empty() {
        "hiding all schemas".to_owned()
    } else {
        format!("exposing the schemas {list}")
    };
    ConfigChange { key: "api.schemas".to_owned(), effect, request: build_sql_request(&sql) }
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

fn tighten_bucket(wanted: &BucketConfig, current: &Value) -> Map<String, Value> {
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
