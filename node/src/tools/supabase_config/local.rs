//! The keys that describe a development node: its port, API keys, auth settings and seed data.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::SupabaseConfig;
use crate::shared::dev_project::build_dev_auth_settings;
use crate::shared::exit::UserError;
use crate::shared::local_keys::{LocalKeys, PublicJwk};
use crate::tools::commands::sql::read_text_file;

const DEFAULT_PORT: u16 = 54_321;
const DEFAULT_DATABASE_PORT: u16 = 54_322;
const DEFAULT_SEED: &str = "seed.sql";
/// The highest value of an hourly auth limit. Test suites sign up many users from one address.
const HOURLY_LIMIT_MAX: u64 = 1_000_000;

/// The result of expanding `db.seed.sql_paths`.
#[derive(Default)]
pub(crate) struct SeedFiles {
    /// In the order in which they run.
    pub(crate) paths: Vec<PathBuf>,
    /// The patterns that match no file, except the default.
    pub(crate) unmatched: Vec<String>,
}

impl SupabaseConfig {
    pub(crate) fn read_port(&self) -> Result<u16, UserError> {
        self.read_port_or("api.port", DEFAULT_PORT)
    }

    pub(crate) fn read_database_port(&self) -> Result<u16, UserError> {
        self.read_port_or("db.port", DEFAULT_DATABASE_PORT)
    }

    fn read_port_or(&self, key: &str, default: u16) -> Result<u16, UserError> {
        let parse = |text: &str| text.parse().ok().filter(|port| *port > 0);
        let port = self.values.read(key, "a port from 1 to 65535", parse);
        Ok(port.map_err(|why| self.describe_invalid(why))?.unwrap_or(default))
    }

    pub(crate) fn read_keys(&self) -> Result<LocalKeys, UserError> {
        let read = |name: &str| {
            let value = self.values.read_string(&format!("auth.{name}"));
            value.map_err(|why| self.describe_invalid(why))
        };
        let mut keys = LocalKeys::new(read("jwt_secret")?.as_deref());
        keys.publishable_key = read("publishable_key")?.unwrap_or(keys.publishable_key);
        keys.secret_key = read("secret_key")?.unwrap_or(keys.secret_key);
        keys.anon_key = read("anon_key")?.unwrap_or(keys.anon_key);
        keys.service_role_key = read("service_role_key")?.unwrap_or(keys.service_role_key);
        // Git usually ignores the file, and the node has signing keys of its own.
        let path = read("signing_keys_path")?.map(|path| self.directory.join(path));
        if let Some(path) = path.filter(|path| path.exists()) {
            let listed: Vec<PublicJwk> =
                serde_json::from_str(&read_text_file(&path)?).map_err(|_| {
                    UserError::usage(format!("cannot read {}", path.display()))
                        .why("expected a JSON array of keys in the JWK format")
                })?;
            keys.signing_keys.extend(listed);
        }
        Ok(keys)
    }

    pub(crate) fn find_seed_files(&self) -> Result<SeedFiles, UserError> {
        let (mut found, invalid) = (SeedFiles::default(), |why| self.describe_invalid(why));
        if self.values.read_bool("db.seed.enabled").map_err(invalid)? == Some(false) {
            return Ok(found);
        }
        let patterns = self.values.read_list("db.seed.sql_paths").map_err(invalid)?;
        for pattern in patterns.unwrap_or_else(|| vec![DEFAULT_SEED.to_owned()]) {
            let relative = pattern.trim_start_matches("./");
            let mut paths = find_files(&self.directory, relative)
                .map_err(|why| invalid(format!("invalid db.seed.sql_paths {pattern:?}: {why}")))?;
            if paths.is_empty() && relative != DEFAULT_SEED {
                found.unmatched.push(pattern);
            }
            paths.retain(|path| !found.paths.contains(path));
            found.paths.extend(paths);
        }
        Ok(found)
    }

    /// The declarative schema files, in the order in which they run. A pattern without a match is
    /// an error, because a diff would drop the objects of the files that it was meant to find.
    pub(crate) fn find_schema_files(&self) -> Result<Vec<PathBuf>, UserError> {
        const KEY: &str = "db.migrations.schema_paths";
        let invalid = |why| self.describe_invalid(why);
        let patterns = self.values.read_list(KEY).map_err(invalid)?.unwrap_or_default();
        if patterns.is_empty() {
            return find_files(&self.directory, "schemas/**/*.sql").map_err(invalid);
        }
        let mut found: Vec<PathBuf> = Vec::new();
        for pattern in patterns {
            let mut paths = find_files(&self.directory, pattern.trim_start_matches("./"))
                .map_err(|why| invalid(format!("invalid {KEY} {pattern:?}: {why}")))?;
            if paths.is_empty() {
                return Err(invalid(format!(
                    "no file matches {pattern:?} in {KEY}; correct it, or use --live"
                )));
            }
            paths.retain(|path| !found.contains(path));
            found.extend(paths);
        }
        Ok(found)
    }

    /// The directory with the initial files of a bucket, and those files.
    pub(super) fn find_objects(&self, bucket: &str) -> Option<(PathBuf, Vec<PathBuf>)> {
        let path = self.values.get(&format!("storage.buckets.{bucket}.objects_path"))?;
        let path = Some(path.trim_start_matches("./")).filter(|path| !path.is_empty())?;
        let directory = std::path::absolute(self.directory.join(path)).ok()?;
        let files = find_files(&directory, "**/*").unwrap_or_default();
        Some((directory, files))
    }

    /// What a development node's state depends on: the values, and the files that they name.
    pub(crate) fn list_inputs(&self) -> Result<(Vec<String>, Vec<PathBuf>), UserError> {
        let values = self.values.list_entries().map(|(key, value)| format!("{key}={value}"));
        let mut files = self.find_seed_files()?.paths;
        files.extend(self.list_templates().into_iter().filter_map(|template| template.path));
        let objects = self.buckets.iter().filter_map(|bucket| self.find_objects(&bucket.name));
        files.extend(objects.flat_map(|(_, files)| files));
        Ok((values.collect(), files))
    }

    /// A merge patch with every setting that a key controls, so that removing a key restores the
    /// Supabase CLI's default.
    pub(super) fn build_local_auth_settings(&self) -> Value {
        let mut settings = json!({
            "site_url": "http://127.0.0.1:3000",
            "signup": true,
            "anonymous_users": false,
            "disable_manual_linking": true,
            "disable_email_sign_in": false,
            "disable_mfa_enrollment": false,
            "require_email_confirmation": false,
            "secure_email_change": true,
            "reauthentication": false,
            "access_token_seconds": 3_600,
            "session_max_seconds": null,
            "session_idle_seconds": null,
            "password": { "min_length": 6, "required_characters": [], "refused": [] },
        });
        if let (Some(all), Value::Object(base)) =
            (settings.as_object_mut(), build_dev_auth_settings())
        {
            all.extend(base);
        }
        for limit in
            ["failures_per_account_max", "failures_per_address_max", "requests_per_address_max"]
        {
            settings["limits"][limit] = HOURLY_LIMIT_MAX.into();
        }
        for rule in &self.auth {
            let setting =
                rule.setting[1..].split('/').fold(&mut settings, |it, name| &mut it[name]);
            *setting = rule.exact_value();
        }
        settings
    }
}

/// The files that match `pattern` relative to `directory`, in alphabetical order.
fn find_files(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, String> {
    let full = Path::new(&glob::Pattern::escape(&directory.to_string_lossy())).join(pattern);
    let paths = glob::glob(&full.to_string_lossy()).map_err(|error| error.msg.to_owned())?;
    let paths = paths.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
    Ok(paths.into_iter().filter(|path| path.is_file()).collect())
}
