//! Gives a development node the auth settings and buckets of `config.toml` exactly. A cluster only
//! gets their restrictions, through `changes`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anyhow::Context;
use serde_json::{Map, Value, json};

use super::auth::WEBAUTHN;
use super::changes::{AUTH_SETTINGS, BUCKETS, find_bucket};
use super::templates::{TEMPLATES, find_unsupported_action};
use super::{SupabaseConfig, TOML_FILE, find_variable_name, keys};
use crate::shared::client::{ApiRequest, ClusterClient, Error, segment};
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::read_json;

/// The lifetimes of an access token that the auth settings accept.
const ACCESS_TOKEN_SECONDS: RangeInclusive<u64> = 60..=86_400;

/// Applies the file after each save, and reports each problem once.
pub(crate) struct LocalConfigurator {
    reported: BTreeSet<String>,
    /// The file that was last read.
    file_name: &'static str,
    output: CommandOutput,
}

impl LocalConfigurator {
    pub(crate) fn new(output: CommandOutput) -> Self {
        Self { reported: BTreeSet::new(), file_name: TOML_FILE, output }
    }

    /// Prints a line unless it was printed before.
    fn report(&mut self, line: String) {
        if self.reported.insert(line.clone()) {
            self.output.note(line);
        }
    }

    pub(crate) fn warn(&mut self, key: &str, reason: &str) {
        self.report(format!("warning: {}: {key}: {reason}", self.file_name));
    }

    /// Reports the keys that have no effect on a development node.
    pub(crate) fn report_unapplied(&mut self, config: &SupabaseConfig) {
        self.file_name = config.file_name;
        if let Some(warning) = config.describe_ignored_file() {
            self.report(warning);
        }
        for (key, reason) in &config.unapplied.significant {
            if !keys::is_settled_locally(key) {
                self.warn(key, reason);
            }
        }
        if config.values.read_bool("api.tls.enabled") == Ok(Some(true)) {
            self.warn("api.tls.enabled", "the key is not applied; the node serves plain HTTP");
        }
        let minor = config.unapplied.minor.iter().filter(|key| !keys::is_settled_locally(key));
        let minor: Vec<&str> = minor.map(String::as_str).collect();
        if !minor.is_empty() {
            self.report(format!(
                "{}: AeroDB's own settings replace {}",
                config.file_name,
                minor.join(", ")
            ));
        }
    }

    /// The value of a key that the node can run without.
    fn read_optional<T>(&mut self, key: &str, value: Result<Option<T>, String>) -> Option<T> {
        value.inspect_err(|why| self.warn(key, &format!("the key is not applied: {why}"))).ok()?
    }

    /// Applies the settings that do not depend on migrations or functions.
    pub(crate) async fn set_auth(
        &mut self,
        config: &SupabaseConfig,
        client: &ClusterClient,
    ) -> anyhow::Result<()> {
        let mut settings = config.build_local_auth_settings();
        let wanted = settings["access_token_seconds"].as_u64().unwrap_or_default();
        let seconds = wanted.clamp(*ACCESS_TOKEN_SECONDS.start(), *ACCESS_TOKEN_SECONDS.end());
        if seconds != wanted {
            self.warn("auth.jwt_expiry", &format!("the nearest supported value is {seconds}"));
            settings["access_token_seconds"] = seconds.into();
        }
        let key = "auth.additional_redirect_urls";
        let mut urls = self.read_optional(key, config.values.read_list(key)).unwrap_or_default();
        let key = "auth.site_url";
        match self.read_optional(key, config.values.read_string(key)) {
            Some(url) if url.starts_with("http://") || url.starts_with("https://") => {
                settings["site_url"] = url.into();
            }
            // Mobile apps use their own URL scheme.
            Some(url) => {
                self.warn(key, "it is not an HTTP URL, so it applies only as a `redirectTo`");
                urls.extend([format!("{}/**", url.trim_end_matches('/')), url]);
            }
            None => {}
        }
        if let Some(local) = settings["redirect_urls"].as_array_mut() {
            local.extend(urls.into_iter().map(Value::from));
        }
        settings["templates"] = self.read_templates(config).into();
        let patched = patch_auth(client, &settings).await;
        patched.with_context(|| format!("cannot apply [auth] of {}", config.file_name))?;
        let party = self.read_optional(WEBAUTHN, config.read_relying_party());
        let mut patches = vec![(WEBAUTHN.to_owned(), json!({ "webauthn": party }))];
        for name in config.values.list_tables("auth.external") {
            let key = format!("auth.external.{name}");
            let provider = self.read_optional(&key, read_provider(config, &key));
            patches.push((key, json!({ "providers": { name: provider } })));
        }
        for (key, patch) in patches {
            match patch_auth(client, &patch).await {
                Err(error @ Error::Problem(_)) => self.warn(&key, &error.to_string()),
                result => result?,
            }
        }
        Ok(())
    }

    /// A template that the file does not define is null, which restores the default.
    fn read_templates(&mut self, config: &SupabaseConfig) -> Map<String, Value> {
        let mut templates: Map<_, _> =
            TEMPLATES.iter().map(|(_, name, _)| ((*name).to_owned(), Value::Null)).collect();
        for template in config.list_templates() {
            let converted = template.convert().map(Some);
            let Some((name, value)) = self.read_optional(&template.key, converted) else {
                continue;
            };
            if let Some(action) = value["html"].as_str().and_then(find_unsupported_action) {
                self.warn(&template.key, &format!("{{{{{action}}}}} is replaced by nothing"));
            }
            templates.insert(name.to_owned(), value);
        }
        templates
    }

    /// Replaces the hooks. A hook can restrict who signs in, so one that cannot be set is an error.
    pub(crate) async fn set_hooks(
        &self,
        config: &SupabaseConfig,
        client: &ClusterClient,
    ) -> anyhow::Result<()> {
        let settings = read_json(client, AUTH_SETTINGS).await?;
        let known = settings["hooks"].as_object().into_iter().flatten();
        let mut hooks: Map<_, _> = known.map(|(name, _)| (name.clone(), Value::Null)).collect();
        for hook in &config.hooks {
            let function = hook.find_function_name().map(|name| format!("function:{name}"));
            let secret = hook.secrets.as_deref().filter(|text| !text.is_empty());
            let mut value = json!({ "uri": function.as_ref().unwrap_or(&hook.uri) });
            if let Some(secret) = secret.filter(|text| find_variable_name(text).is_none()) {
                value["secret"] = secret.into();
            }
            hooks.insert(hook.name.clone(), value);
        }
        if hooks.is_empty() {
            return Ok(());
        }
        let patched = patch_auth(client, &json!({ "hooks": hooks })).await;
        patched.with_context(|| format!("cannot apply [auth.hook] of {}", config.file_name))
    }

    /// Creates or updates the buckets.
    pub(crate) async fn set_buckets(
        &self,
        config: &SupabaseConfig,
        client: &ClusterClient,
    ) -> anyhow::Result<()> {
        let buckets = read_json(client, BUCKETS).await?;
        for bucket in &config.buckets {
            let (name, mut definition) = (&bucket.name, bucket.build_definition());
            let existing = find_bucket(&buckets, name);
            let request = match (existing, definition.as_object_mut()) {
                (Some(id), Some(fields)) => {
                    // A migration may have set what the file omits.
                    fields.retain(|field, value| match field.as_str() {
                        "id" | "name" => false,
                        "public" => bucket.is_public.is_some(),
                        _ => !value.is_null(),
                    });
                    ApiRequest::put(format!("{BUCKETS}/{}", segment(id)))
                }
                _ => ApiRequest::post(BUCKETS),
            };
            let applied = async {
                client.send(&request.json(&definition)?).await?;
                upload_objects(config, client, name, existing.unwrap_or(name)).await
            };
            let context =
                || format!("cannot apply [storage.buckets.{name}] of {}", config.file_name);
            applied.await.with_context(context)?;
        }
        Ok(())
    }
}

async fn patch_auth(client: &ClusterClient, patch: &Value) -> Result<(), Error> {
    client.send(&ApiRequest::patch(AUTH_SETTINGS).raw_json(patch.to_string())).await.map(drop)
}

/// The settings of the OAuth provider in `table`, if it is enabled.
fn read_provider(config: &SupabaseConfig, table: &str) -> Result<Option<Value>, String> {
    if config.values.read_bool(&format!("{table}.enabled"))? != Some(true) {
        return Ok(None);
    }
    let read = |name: &str| config.values.read_string(&format!("{table}.{name}"));
    let ids = config.values.read_list(&format!("{table}.client_id"))?.unwrap_or_default();
    let (id, others) = ids.split_first().ok_or("it has no client_id")?;
    Ok(Some(json!({
        "client_id": id,
        "other_client_ids": others,
        "client_secret": read("secret")?,
        "issuer": read("url")?,
    })))
}

/// Uploads the files of `objects_path` if the bucket `id` is empty.
async fn upload_objects(
    config: &SupabaseConfig,
    client: &ClusterClient,
    name: &str,
    id: &str,
) -> anyhow::Result<()> {
    let Some((directory, files)) = config.find_objects(name) else { return Ok(()) };
    let list = ApiRequest::read_with_body(format!("/storage/v1/object/list/{}", segment(id)));
    let listed = client.send(&list.json(&json!({ "prefix": "", "limit": 1 }))?).await?;
    if !listed.json::<Vec<Value>>()?.is_empty() {
        return Ok(());
    }
    for file in files {
        let parts = file.strip_prefix(&directory)?.iter().map(|it| segment(&it.to_string_lossy()));
        let path = format!("{}/{}", segment(id), parts.collect::<Vec<_>>().join("/"));
        let context = || format!("cannot upload {}", file.display());
        let request = ApiRequest::post(format!("/storage/v1/object/{path}"))
            .header("content-type", mime_guess::from_path(&file).first_or_octet_stream().as_ref())
            .body(std::fs::read(&file).with_context(context)?);
        client.send(&request).await.with_context(context)?;
    }
    Ok(())
}
