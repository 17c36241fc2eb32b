//! Plans the changes that apply the auth hooks of a Supabase configuration file to a cluster.
//!
//! A top-level hook is only added if the cluster lacks it. A *remote* key, which is in the
//! cluster's own `[remotes.NAME]` section, can also replace or remove a hook.

use serde_json::json;

use super::changes::{AUTH_SETTINGS, ConfigChanges};
use super::{DeploymentStage, HookConfig};
use crate::shared::exit::UserError;

const NOT_APPLIED: &str =
    "the hook is not applied; `aerodb deploy` reads its uri and secrets from [remotes.NAME]";

impl HookConfig {
    /// Whether the hook can refuse a sign-up or sign-in.
    fn can_restrict(&self) -> bool {
        !self.name.starts_with("send_")
    }

    fn is_sql(&self) -> bool {
        self.uri.starts_with("pg-functions://")
    }
}

impl ConfigChanges<'_> {
    /// Sets the hooks that are SQL functions, and removes those that the section disables.
    pub(crate) async fn set_sql_hooks(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for hook in config.hooks.iter().filter(|hook| hook.is_sql()) {
            let key = format!("auth.hook.{}", hook.name);
            let current = &settings["hooks"][&hook.name];
            let is_remote = config.values.is_remote(&format!("{key}.uri"));
            if current.is_null() || (is_remote && current["uri"] != hook.uri) {
                self.add_auth(&key, &json!({ "hooks": { (&hook.name): { "uri": hook.uri } } }));
            }
        }
        for name in config.values.list_tables("auth.hook") {
            let table = format!("auth.hook.{name}");
            if config.is_disabled_remotely(&table) && settings["hooks"][name].is_object() {
                self.add_auth(&table, &json!({ "hooks": { name: null } }));
            }
        }
        Ok(())
    }

    /// Fails if the cluster lacks a hook that calls a URL and can restrict who signs in, for a
    /// command that deploys no functions.
    pub(crate) async fn require_http_hooks(&self) -> anyhow::Result<()> {
        let settings = self.read(AUTH_SETTINGS).await?;
        let mut required = self.config.hooks.iter().filter(|it| !it.is_sql() && it.can_restrict());
        match required.find(|hook| settings["hooks"][&hook.name].is_null()) {
            Some(hook) => Err(self.describe_missing_hook(hook).into()),
            None => Ok(()),
        }
    }

    fn describe_missing_hook(&self, hook: &HookConfig) -> UserError {
        UserError::usage(format!("{}: cannot apply auth.hook.{}", self.config.file_name, hook.name))
            .why("the hook can restrict who signs in, and the cluster lacks it")
            .remedy(
                "run `aerodb deploy`. Unless the hook calls a function of the project, first add \
                 its uri and secrets to [remotes.NAME]",
            )
    }

    /// Reports the missing hooks that have a URL, for a command that deploys no functions.
    pub(crate) async fn report_http_hooks(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for hook in config.hooks.iter().filter(|hook| !hook.is_sql()) {
            if settings["hooks"][&hook.name].is_null() {
                self.warn(&format!("auth.hook.{}", hook.name), NOT_APPLIED);
            }
        }
        Ok(())
    }

    /// Sets the hooks that call a URL. These normally need a remote key. A top-level hook that
    /// calls one of the project's functions is added too, because it may restrict who signs in.
    /// Top-level `send_*` hooks are added only by the first deployment, because later they would
    /// replace working email or SMS delivery.
    pub(crate) async fn set_http_hooks(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for hook in config.hooks.iter().filter(|hook| !hook.is_sql()) {
            let key = format!("auth.hook.{}", hook.name);
            let current = &settings["hooks"][&hook.name];
            let is_remote = config.values.is_remote(&key);
            if current.is_object() && !is_remote {
                continue;
            }

            let is_first_deployment = self.stage == DeploymentStage::First;
            let may_set_function = is_remote || is_first_deployment || hook.can_restrict();
            // The section may override only the secret of an existing hook.
            let keeps_uri = current.is_object() && !config.values.is_remote(&format!("{key}.uri"));
            let uri = match hook.find_function_name() {
                _ if keeps_uri => current["uri"].as_str().map(str::to_owned),
                Some(name) if may_set_function => Some(format!("function:{name}")),
                _ => config.read_remote(&format!("{key}.uri"))?,
            };
            let Some(uri) = uri else {
                if hook.can_restrict() {
                    return Err(self.describe_missing_hook(hook).into());
                }
                self.warn(&key, NOT_APPLIED);
                continue;
            };

            let has_same_uri = current["uri"] == uri;
            let secret_key = format!("{key}.secrets");
            let mut value = json!({ "uri": uri });
            match config.read_secret(&secret_key, has_same_uri)? {
                Some(secret) => value["secret"] = secret.into(),
                // The hook is unchanged, and keeps its stored secret.
                None if has_same_uri => continue,
                // An external URL requires a secret. A function of the project works without one.
                None if hook.find_function_name().is_none() => {
                    return Err(config.describe_missing(&secret_key).into());
                }
                None => {
                    self.warn(&secret_key, "calls are unsigned until [remotes.NAME] has the key")
                }
            }
            let patch = json!({ "hooks": { (&hook.name): value } });
            self.add_hidden_auth(&key, format!("calling {uri}"), &patch);
        }
        Ok(())
    }
}
