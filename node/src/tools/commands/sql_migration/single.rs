//! One migration that is given as a string instead of a file, as `aerodb mcp` receives it.

use serde_json::json;

use super::files::{FileState, MigrationFile, MigrationStatus};
use super::session::MigrationSession;
use crate::shared::client::ClusterClient;
use crate::shared::output::{CommandOutput, OutputFormat};

/// A migration that the cluster has checked, or has applied before.
pub(crate) struct CheckedMigration {
    file: MigrationFile,
    /// Whether this version was applied before, with the same SQL.
    pub(crate) is_applied: bool,
    /// What it can destroy, and warnings about its definitions.
    pub(crate) notices: Vec<String>,
}

/// With JSON output, a session returns a node's errors unchanged and prints no progress.
fn open_session(client: &ClusterClient) -> MigrationSession<'_> {
    MigrationSession { client, output: CommandOutput::new(OutputFormat::Json) }
}

/// The current time, unless an applied version is not older.
fn choose_version(status: &MigrationStatus, now: jiff::Timestamp) -> String {
    let applied = status.applied.iter().filter_map(|it| it.version.parse::<u64>().ok());
    let now: u64 = now.strftime("%Y%m%d%H%M%S").to_string().parse().unwrap_or_default();
    applied.map(|version| version.saturating_add(1)).fold(now, u64::max).to_string()
}

impl CheckedMigration {
    /// Checks a migration without changing anything.
    pub(crate) async fn check(
        client: &ClusterClient,
        version: Option<String>,
        name: String,
        sql: &str,
    ) -> anyhow::Result<Self> {
        let session = open_session(client);
        let status = session.read().await?;
        let version = version.unwrap_or_else(|| choose_version(&status, jiff::Timestamp::now()));
        let file = MigrationFile::new(version, name, sql)?;
        match status.find_state(&file) {
            FileState::Applied => return Ok(Self { file, is_applied: true, notices: Vec::new() }),
            FileState::Changed => {
                anyhow::bail!("version {} ran with different SQL; use a new version", file.version)
            }
            FileState::OutOfOrder => {
                anyhow::bail!("version {} is older than an applied migration", file.version)
            }
            // The check refuses to continue while a migration is unfinished.
            FileState::Pending | FileState::Unfinished | FileState::Missing => {}
        }
        let request = json!({ "action": "check", "files": [&file] });
        let checked = session.send(&request, &[]).await?;
        let notices = [checked.dangers, checked.notices].concat();
        Ok(Self { file, is_applied: false, notices })
    }

    /// Applies the migration and records it.
    pub(crate) async fn apply(&self, client: &ClusterClient) -> anyhow::Result<()> {
        open_session(client).apply(&self.file).await
    }

    /// The name under which `aerodb migration` recognizes it.
    pub(crate) fn file_name(&self) -> String {
        self.file.label()
    }
}
