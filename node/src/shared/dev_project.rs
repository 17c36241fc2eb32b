//! What the node of `aerodb dev --project` and the thread that applies the project both need.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::shared::exit::UserError;
use crate::shared::keys::random_service_key;
use crate::shared::local_node::SUPABASE_DIRECTORY;
use crate::shared::secret::Secret;

/// The file that identifies a project directory.
pub(crate) const PROJECT_MARKER: &str = "project.json";
/// The names of the Supabase CLI's configuration file, in the order of their precedence.
pub(crate) const CONFIG_FILES: [&str; 3] = ["config.json", "config.jsonc", "config.toml"];
/// The default data directory, within the project directory.
pub(crate) const PROJECT_DATA_DIR: &str = ".data";
/// The file in the data directory that holds a generated service key.
const KEY_FILE: &str = "service-key";
/// The directory of the Raft log, which exists once a node has started.
const LOG_DIR: &str = "log";

/// A project directory, and the development node that runs it.
#[derive(Clone, Debug)]
pub(crate) struct DevProject {
    pub(crate) directory: PathBuf,
    pub(crate) layout: ProjectLayout,
    pub(crate) url: String,
    pub(crate) key: Secret,
    /// Where the key is stored. `None` if it comes from the environment.
    pub(crate) key_file: Option<PathBuf>,
    /// Whether resources without a file are deleted.
    pub(crate) deletes: bool,
    /// Whether destructive changes are applied without asking.
    pub(crate) is_confirmed: bool,
    /// Cancelled when the node serves requests and has its initial settings.
    pub(crate) ready: CancellationToken,
}

/// How the files of a project directory are arranged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ProjectLayout {
    /// As `aerodb init` and `aerodb project pull` write them.
    Native,
    /// As the Supabase CLI expects them. Unrelated files are ignored.
    Supabase,
}

impl ProjectLayout {
    /// Fails unless `directory` is a project directory.
    pub(crate) fn detect(directory: &Path) -> Result<Self, UserError> {
        if directory.join(PROJECT_MARKER).is_file() {
            return Ok(Self::Native);
        }
        let is_named = directory.canonicalize().is_ok_and(|it| it.ends_with(SUPABASE_DIRECTORY));
        let has_config = find_config_file(directory).is_some();
        if (is_named && directory.is_dir()) || has_config {
            return Ok(Self::Supabase);
        }
        Err(UserError::usage(format!("{} is not a project directory", directory.display()))
            .why(format!("it has no {PROJECT_MARKER}, config.jsonc or config.toml"))
            .remedy("specify another directory, or create a project with `aerodb init`"))
    }

    /// The directory for new migrations, unless the project defines its SQL in `sql/` instead.
    pub(crate) fn find_migrations_dir(self, project: &Path) -> Option<PathBuf> {
        let has_scripts = |name: &str| {
            let mut entries = fs::read_dir(project.join(name)).into_iter().flatten().flatten();
            entries.any(|entry| entry.path().extension().is_some_and(|it| it == "sql"))
        };
        (self == Self::Supabase || has_scripts("migrations") || !has_scripts("sql"))
            .then(|| project.join("migrations"))
    }
}

/// The name of the Supabase CLI's configuration file in `directory`. A broken link counts, so that
/// reading it fails.
pub(crate) fn find_config_file(directory: &Path) -> Option<&'static str> {
    let is_named = directory.canonicalize().is_ok_and(|it| it.ends_with(SUPABASE_DIRECTORY));
    CONFIG_FILES.into_iter().find(|name| {
        let path = directory.join(name);
        // Many other tools have a `config.json`.
        let is_foreign = *name == "config.json"
            && !is_named
            && !directory.join(PROJECT_MARKER).exists()
            && !fs::read_to_string(&path).is_ok_and(|text| text.contains("\"project_id\""));
        path.symlink_metadata().is_ok() && !is_foreign
    })
}

/// Returns the service key of `data_dir`, and the file that holds it. A `given` key is never
/// stored, because it may also be the key of another cluster.
pub(crate) fn load_service_key(
    data_dir: &Path,
    given: Option<&str>,
) -> Result<(Secret, Option<PathBuf>), UserError> {
    let file = data_dir.join(KEY_FILE);
    if file.exists() {
        return Ok((Secret::from_file(&file)?, Some(file)));
    }
    if let Some(key) = given.map(Secret::new).filter(|key| !key.expose().is_empty()) {
        return Ok((key, None));
    }
    if data_dir.join(LOG_DIR).exists() {
        return Err(UserError::usage(format!(
            "the service key of {} is unknown",
            data_dir.display()
        ))
        .why("the key is needed to apply the project, and is not stored in that directory")
        .remedy("set AERODB_SERVICE_KEY, or specify a new directory with --data-dir"));
    }
    let key = random_service_key();
    store_key(data_dir, &key).map_err(|error| {
        UserError::failed(format!("cannot write {}", file.display())).why(error.to_string())
    })?;
    Ok((Secret::new(&key), Some(file)))
}

fn store_key(data_dir: &Path, key: &str) -> io::Result<()> {
    fs::create_dir_all(data_dir)?;
    // The directory is usually inside a repository.
    let ignored = data_dir.join(".gitignore");
    if !ignored.exists() {
        fs::write(ignored, "*\n")?;
    }
    let path = data_dir.join(KEY_FILE);
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(key.as_bytes())?;
    file.sync_all()
}

/// The auth settings of a development cluster. It captures emails for `/admin/mails` instead of
/// sending them, confirms email addresses at once, and redirects to any app on this machine.
pub(crate) fn build_dev_auth_settings() -> Value {
    json!({
        "mail_sender": "AeroDB <no-reply@aerodb.example>",
        "smtp_url": "keep:",
        "autoconfirm": true,
        "redirect_urls": ["http://localhost:*/**", "http://127.0.0.1:*/**"],
        "limits": { "mail_pause_seconds": 0, "mails_per_recipient_max": 1_000_000 },
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn only_generated_keys_are_stored() {
        let root = tempfile::tempdir().unwrap();
        let (new, used) = (root.path().join("new"), root.path().join("used"));
        let (key, file) = load_service_key(&new, None).unwrap();
        assert_eq!(fs::metadata(file.unwrap()).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(load_service_key(&new, Some("other")).unwrap().0, key);

        fs::create_dir_all(used.join(LOG_DIR)).unwrap();
        assert_eq!(load_service_key(&used, Some("given")).unwrap(), (Secret::new("given"), None));
        let error = load_service_key(&used, Some("")).unwrap_err().to_string();
        assert!(error.contains("set AERODB_SERVICE_KEY"), "{error}");
    }
}
