//! Handles the auth and bucket settings in which a cluster is stricter than the project's Supabase
//! configuration. A key in the cluster's `[remotes.NAME]` section relaxes the setting. A top-level
//! key is meant for development, and only causes a warning.
//!
//! A *rule* pairs a key of the file with the cluster's setting, which it names by a JSON pointer.

use serde_json::json;

use super::DeploymentStage;
use super::auth::{CONFIRMATIONS_KEY, list_default_rules};
use super::changes::{AUTH_SETTINGS, BUCKETS, ConfigChanges, tighten_bucket};

impl ConfigChanges<'_> {
    /// Relaxes the auth settings for which the cluster's section has a more permissive value.
    pub(crate) async fn relax_auth(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        for rule in config.auth.iter().filter(|rule| config.values.is_remote(rule.key)) {
            if let Some(patch) = rule.build_relaxing_patch(&settings) {
                self.add_auth(rule.key, &patch);
            }
            // Turning confirmations off also needs `autoconfirm`. Without it, a cluster asks for
            // confirmation whenever it can send email.
            if rule.key == CONFIRMATIONS_KEY
                && rule.is_permissive()
                && settings["autoconfirm"] != true
            {
                self.add_auth(rule.key, &json!({ "autoconfirm": true }));
            }
        }
        Ok(())
    }

    /// Warns where the cluster's auth settings differ from the file's limits, or from the local
    /// defaults of omitted keys. A first deployment applies the stricter defaults instead.
    /// [`Self::restrict_auth`] reports the boolean keys in the file.
    pub(crate) async fn compare_with_local_auth(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let settings = self.read(AUTH_SETTINGS).await?;
        let defaults = list_default_rules(&config.auth).map_err(anyhow::Error::msg)?;
        let is_first_deployment = self.stage == DeploymentStage::First;
        for rule in &defaults {
            // There is a patch only if the cluster is less strict than the default.
            match rule.build_patch(&settings) {
                Some(patch) if is_first_deployment => self.add_auth(rule.key, &patch),
                Some(_) => self.warn(rule.key, "the cluster is less strict than the local default"),
                None => {}
            }
        }

        // Now warn where the cluster is stricter. It requires confirmation whenever it can send
        // email, unless `autoconfirm` is set.
        let requires_confirmation = settings["autoconfirm"] != true
            && (settings["mail_server"].is_string()
                || settings["hooks"]["send_email"].is_object()
                || config.has_remote_smtp());
        // Skip the boolean keys that allow what the cluster forbids (are *overruled*), because
        // `restrict_auth` reports them.
        let rules = config.auth.iter().filter(|rule| !rule.is_overruled(&settings));
        for rule in rules.chain(&defaults).filter(|rule| !config.values.is_remote(rule.key)) {
            if rule.build_relaxing_patch(&settings).is_some() {
                // Show the JSON pointer `/a/b` as `a.b`.
                let setting_name = rule.setting[1..].replace('/', ".");
                self.warn_of_stricter(rule.key, &setting_name);
            } else if rule.key == CONFIRMATIONS_KEY && rule.is_permissive() && requires_confirmation
            {
                self.warn_of_stricter(rule.key, "email confirmation");
            }
        }
        Ok(())
    }

    /// Relaxes the visibility and upload limits of existing buckets, or warns of the difference.
    pub(crate) async fn relax_buckets(&mut self) -> anyhow::Result<()> {
        let config = self.config;
        let buckets = self.read(BUCKETS).await?;
        for current in buckets.as_array().into_iter().flatten() {
            let id = current["id"].as_str().unwrap_or_default();
            let Some(wanted) = config.buckets.iter().find(|it| it.name == id.to_lowercase()) else {
                continue;
            };
            let definition = wanted.build_definition();
            // In these fields the file is the stricter one, so there is nothing to relax.
            let tightened = tighten_bucket(wanted, current);
            for field in ["public", "file_size_limit", "allowed_mime_types"] {
                let key = format!("storage.buckets.{}.{field}", wanted.name);
                if config.values.get(&key).is_none()
                    || definition[field] == current[field]
                    || tightened.contains_key(field)
                {
                    continue;
                }
                if config.values.is_remote(&key) {
                    self.add_bucket_update(&key, id, &json!({ field: definition[field] }));
                } else if field != "allowed_mime_types" {
                    self.warn_of_stricter(&key, "the bucket");
                }
            }
        }
        Ok(())
    }
}
