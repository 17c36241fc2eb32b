//! Gives a cluster the URLs, email settings and OAuth providers of its `[remotes.*]` section. The
//! URLs and secrets at the top level are for development, and are never sent.
//!
//! A key is *remote* if that section sets it. `add_auth` plans a merge patch of the cluster's auth
//! settings, and `add_hidden_auth` does so without printing the patch.

use serde_json::json;

use super::auth::WEBAUTHN;
use super::changes::{AUTH_SETTINGS, ConfigChanges};
use super::remotes::URL_KEYS;
use super::templates::{TEMPLATES, find_unsupported_action};
use super::{LOCAL_HOSTS, SupabaseConfig, find_variable_name};
use crate::shared::client::segment;
use crate::shared::exit::UserError;
use crate::tools::admin_requests::read_optional;

const SMTP: &str = "auth.email.smtp";
/// The ports on which SMTP servers expect TLS from the start.
const IMPLICIT_TLS_PORTS: [&str; 2] = ["465", "2465"];

impl SupabaseConfig {
    /// The value of `key`, if the section has it.
    pub(super) fn read_remote(&self, key: &str) -> Result<Option<String>, UserError> {
        if !self.values.is_remote(key) {
            return Ok(None);
        }
        let value = self.values.read_string(key).map_err(|why| {
            self.describe_invalid(why)
                .remedy("export it, or add it to .env.NAME for [remotes.NAME]")
        })?;
        if value.as_ref().is_some_and(|it| it.starts_with("encrypted:")) {
            let error = self.describe_invalid(format!("{key} is encrypted"));
            return Err(error.remedy("use env(NAME), and export the decrypted value"));
        }
        Ok(value)
    }

    fn require_remote(&self, key: &str) -> Result<String, UserError> {
        self.read_remote(key)?.ok_or_else(|| self.describe_missing(key))
    }

    /// As [`Self::read_remote`], but the variable is optional if the cluster has the secret.
    pub(super) fn read_secret(
        &self,
        key: &str,
        is_known: bool,
    ) -> Result<Option<String>, UserError> {
        // A value that still reads `env(NAME)` refers to a variable that is not set.
        if is_known && self.values.get(key).and_then(find_variable_name).is_some() {
            return Ok(None);
        }
        self.read_remote(key)
    }

    pub(super) fn describe_missing(&self, key: &str) -> UserError {
        UserError::usage(format!("{}: the [remotes.*] section lacks {key}", self.file_name))
            .remedy("add it there; a top-level value is for development, and is not sent")
    }

    /// Fails if only the top level has a value for `key`.
    fn refuse_inherited(&self, key: &str) -> Result<(), UserError> {
        if !self.values.is_remote(key) && self.values.get(key).is_some_and(|it| !it.is_empty()) {
            return Err(self.describe_missing(key));
        }
        Ok(())
    }

    pub(super) fn is_disabled_remotely(&self, table: &str) -> bool {
        let key = format!("{table}.enabled");
        self.values.is_remote(&key) && self.values.read_bool(&key) == Ok(Some(false))
    }

    pub(super) fn has_remote_smtp(&self) -> bool {
        self.values.is_remote(SMTP) && !self.is_disabled_remotely(SMTP)
    }

    fn read_remote_url(&self, key: &str) -> Result<Option<String>, UserError> {
        let url = self.read_remote(key)?;
        if url.as_deref().is_some_and(|url| !is_http(url)) {
            return Err(self.describe_invalid(format!("invalid {key}: expected an HTTP(S) URL")));
        }
        Ok(url)
    }
}

fn is_http(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("http://")
}

/// Whether `text` contains a URL of the developer's machine.
pub(crate) fn has_local_url(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| {
        let is_end = |it: char| !it.is_ascii_alphanumeric() && !matches!(it, '.' | '-');
        let host = rest.split(is_end).next().unwrap_or_default().to_ascii_lowercase();
        LOCAL_HOSTS.contains(&host.as_str())
            || host.ends_with(".localhost")
            || host.starts_with("127.")
            || rest.starts_with("[::1]")
    })
}

impl ConfigChanges<'_> {
    /// Sets the public URL, the site URL, the allowed redirect URLs and the domain of passkeys.
    pub(crate) async fn set_urls(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        let mut wanted = Vec::new();
        for key in URL_KEYS {
            if let Some(url) = config.read_remote_url(key)? {
                let base = url.trim_end_matches('/').trim_end_matches("/auth/v1");
                wanted.push((key, "public_url", json!(base)));
                break;
            }
        }

        let redirects_key = "auth.additional_redirect_urls";
        let mut redirects: Vec<String> = if config.values.is_remote(redirects_key) {
            let urls = config.values.read_list(redirects_key);
            urls.map_err(|why| config.describe_invalid(why))?.unwrap_or_default()
        } else {
            serde_json::from_value(settings["redirect_urls"].clone()).unwrap_or_default()
        };
        let key = "auth.site_url";
        match config.read_remote(key)? {
            Some(url) if is_http(&url) => wanted.push((key, "site_url", json!(url))),
            // Mobile apps use their own URL scheme.
            Some(url) => {
                self.warn(key, "it is not an HTTP URL, so it applies only as a `redirectTo`");
                let patterns = [format!("{}/**", url.trim_end_matches('/')), url];
                redirects.retain(|it| !patterns.contains(it));
                redirects.extend(patterns);
            }
            None => {}
        }
        if config.values.is_remote(redirects_key) || config.values.is_remote(key) {
            wanted.push((redirects_key, "redirect_urls", json!(redirects)));
        }

        if config.values.is_remote(WEBAUTHN) {
            config.require_remote("auth.webauthn.rp_id")?;
            config.refuse_inherited("auth.webauthn.rp_origins")?;
            let party = config.read_relying_party().map_err(|why| config.describe_invalid(why))?;
            let mut party = party.unwrap_or_default();
            // The cluster omits an absent name, so a null would always count as a change.
            if let Some(fields) = party.as_object_mut() {
                fields.retain(|name, value| {
                    !value.is_null() || settings["webauthn"].get(name).is_some()
                });
            }
            wanted.push((WEBAUTHN, "webauthn", party));
        }

        for (key, setting, value) in wanted {
            if settings[setting] != value {
                self.add_auth(key, &json!({ setting: value }));
            }
        }
        Ok(())
    }

    /// Gives a cluster without a public URL the one that the command connects to.
    pub(crate) async fn set_default_url(&mut self) -> anyhow::Result<()> {
        let is_configured = URL_KEYS.iter().any(|key| self.config.values.is_remote(key));
        if is_configured {
            return Ok(());
        }
        let settings = read_optional(self.client, AUTH_SETTINGS).await?;
        if let Some(url) = self.client.urls().first()
            && settings["public_url"] == ""
            && url.starts_with("https://")
            && !has_local_url(url)
        {
            self.add_auth("api.external_url", &json!({ "public_url": url }));
        }
        Ok(())
    }

    /// Removes the OAuth providers that the section disables.
    pub(crate) async fn remove_providers(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for name in config.values.list_tables("auth.external") {
            let table = format!("auth.external.{name}");
            if config.is_disabled_remotely(&table) && settings["providers"][name].is_object() {
                self.add_auth(&table, &json!({ "providers": { name: null } }));
            }
        }
        Ok(())
    }

    /// Reports the tables of the section that only `aerodb deploy` applies.
    pub(crate) fn report_deployed_tables(&mut self) {
        for table in [SMTP, "auth.external"] {
            if self.config.values.is_remote(table) {
                self.warn(table, "only `aerodb deploy` applies these keys");
            }
        }
    }

    /// Sets or removes the SMTP server and the sender, from `auth.email.smtp`.
    pub(crate) async fn set_smtp(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        if config.is_disabled_remotely(SMTP) && settings["mail_server"].is_string() {
            self.add_auth(SMTP, &json!({ "smtp_url": null }));
        }
        if !config.has_remote_smtp() {
            return Ok(());
        }
        let key = |name: &str| format!("{SMTP}.{name}");
        let host = config.require_remote(&key("host"))?;
        let port = config.require_remote(&key("port"))?;
        let scheme = if IMPLICIT_TLS_PORTS.contains(&port.as_str()) { "smtps" } else { "smtp" };
        let format_url = |credentials: &str| format!("{scheme}://{credentials}{host}:{port}");
        let mut url = format_url("");
        if !reqwest::Url::parse(&url).is_ok_and(|it| it.port().is_some()) {
            let why = format!("invalid {SMTP}: expected a host name and a port number");
            return Err(config.describe_invalid(why).into());
        }

        let mut sender = config.require_remote(&key("admin_email"))?;
        if let Some(name) = config.read_remote(&key("sender_name"))? {
            let is_plain = name.chars().all(|it| it.is_alphanumeric() || it == ' ');
            let name = if is_plain { name } else { json!(name).to_string() };
            sender = format!("{name} <{sender}>");
        }
        let effect = format!("sending email through {url} as {sender}");

        if let Some(user) = config.read_remote(&key("user"))? {
            let user = segment(&user);
            url = format_url(&format!("{user}@"));
            // The cluster reports its SMTP URL as `mail_server`, without the password.
            let is_known = settings["mail_server"] == url;
            match config.read_secret(&key("pass"), is_known)? {
                Some(password) => url = format_url(&format!("{user}:{}@", segment(&password))),
                None if is_known => {}
                None => return Err(config.describe_missing(&key("pass")).into()),
            }
        } else if config.read_remote(&key("pass"))?.is_some() {
            return Err(config.describe_missing(&key("user")).into());
        }
        if settings["mail_server"] != url || settings["mail_sender"] != sender {
            self.add_hidden_auth(SMTP, effect, &json!({ "smtp_url": url, "mail_sender": sender }));
        }
        Ok(())
    }

    /// Sets or removes email templates. A top-level one is set only if the cluster lacks that kind.
    pub(crate) async fn set_templates(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for template in config.list_templates() {
            let key = &template.key;
            let is_remote = config.values.is_remote(&format!("{key}.content_path"));
            let (name, value) = match template.convert() {
                Ok(converted) => converted,
                Err(why) => {
                    self.warn(key, format!("the template is not applied: {why}"));
                    continue;
                }
            };

            // If the section overrides only the subject, the cluster keeps its template's body.
            let current = &settings["templates"][name];
            if current.is_object()
                && !is_remote
                && current["subject"] != value["subject"]
                && config.values.is_remote(&format!("{key}.subject"))
            {
                self.add_auth(
                    key,
                    &json!({ "templates": { name: { "subject": value["subject"] } } }),
                );
                continue;
            }
            if *current == value {
                continue;
            }
            let html = value["html"].as_str().unwrap_or_default();
            if has_local_url(html) && !is_remote {
                self.warn(
                    key,
                    "the template is not applied: replace its local URL by {{ .SiteURL }}",
                );
            } else if current.is_object() && !is_remote {
                self.warn(key, "the cluster keeps its template; to replace it, use [remotes.NAME]");
            } else {
                if let Some(action) = find_unsupported_action(html) {
                    self.warn(key, format!("{{{{{action}}}}} is replaced by nothing"));
                }
                let effect = format!("setting the template {name}");
                self.add_hidden_auth(key, effect, &json!({ "templates": { name: value } }));
            }
        }

        for (table, name, _) in TEMPLATES {
            let key = format!("auth.email.{table}");
            if config.is_disabled_remotely(&key) && settings["templates"][name].is_object() {
                self.add_auth(&key, &json!({ "templates": { name: null } }));
            }
        }
        Ok(())
    }

    /// Sets the OAuth providers in `auth.external`.
    pub(crate) async fn set_providers(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for name in config.values.list_tables("auth.external") {
            let table = format!("auth.external.{name}");
            if !config.values.is_remote(&table) {
                continue;
            }
            let key = |last: &str| format!("{table}.{last}");
            let invalid = |why| config.describe_invalid(why);
            let current = &settings["providers"][name];
            if config.values.read_bool(&key("enabled")).map_err(invalid)? != Some(true) {
                if !config.is_disabled_remotely(&table) {
                    self.warn(&table, "the provider is not applied without enabled = true");
                }
                continue;
            }

            let ids = config.require_remote(&key("client_id"))?;
            let mut ids = ids.split(',').map(str::trim);
            let id = ids.next().unwrap_or_default();
            let others: Vec<&str> = ids.collect();
            let mut provider = json!({ "client_id": id, "other_client_ids": others });
            if let Some(issuer) = config.read_remote_url(&key("url"))? {
                provider["issuer"] = issuer.into();
            }
            let is_known = current["client_id"] == id;
            // A new client ID must not silently lose an issuer or secret that only the top level
            // has.
            if !is_known {
                config.refuse_inherited(&key("url"))?;
                config.refuse_inherited(&key("secret"))?;
            }
            if let Some(secret) = config.read_secret(&key("secret"), is_known)? {
                provider["client_secret"] = secret.into();
            }
            let mut fields = provider.as_object().into_iter().flatten();
            if fields.any(|(field, value)| current[field] != *value) {
                let effect = format!("setting the provider with the client ID {id}");
                self.add_hidden_auth(&table, effect, &json!({ "providers": { name: provider } }));
            }
        }
        Ok(())
    }
}
