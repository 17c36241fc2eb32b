//! The migrations and `config.toml` of `aerodb deploy`. Seed files are never among them.

use std::path::Path;

use serde_json::json;

use super::list_pending;
use super::project::{ConfigScope, MigrationProject};
use super::session::MigrationSession;
use crate::shared::client::ClusterClient;
use crate::shared::output::CommandOutput;

/// Checks the pending files of the `supabase` directory `root`, and prints what they destroy and
/// what its `config.toml` changes. Returns the names of the files.
pub(crate) async fn preview_migrations(
    client: &ClusterClient,
    root: &Path,
    output: CommandOutput,
) -> anyhow::Result<Vec<String>> {
    let session = MigrationSession { client, output };
    let project = MigrationProject::read_supabase(&session, root, ConfigScope::Deployment).await?;
    let pending = list_pending(&session, &project.files, false).await?;
    project.apply(&session, false, true).await?;
    let check = json!({ "action": "check", "files": pending });
    for danger in session.send(&check, &pending).await?.dangers {
        output.note(format!("! migration {danger}"));
    }
    Ok(pending.iter().map(|file| file.label()).collect())
}

/// Applies what [`preview_migrations`] has shown.
pub(crate) async fn deploy_migrations(
    client: &ClusterClient,
    root: &Path,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let session = MigrationSession { client, output };
    let project = MigrationProject::read_supabase(&session, root, ConfigScope::Deployment).await?;
    project.apply(&session, false, false).await.map(drop)
}
