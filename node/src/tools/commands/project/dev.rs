//! `aerodb dev --project`: applies a project directory to the development node after each change.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use super::editor::write_schemas;
use super::folder::{MIGRATIONS, ProjectFolder, SEED_FILE, TYPES_FILE, write_if_changed};
use super::push::{PushChoiceArgs, push_directory};
use super::watch::DirectorySnapshot;
use super::{TIME, text};
use crate::shared::client::{ApiRequest, ClusterClient, Options};
use crate::shared::dev_project::{DevProject, build_dev_auth_settings};
use crate::shared::output::CommandOutput;
use crate::tools::commands::items;
use crate::tools::commands::sql_migration::DevMigrator;
use crate::tools::commands::types::generate_typescript;
use crate::tools::postgres_rules::PostgresRules;
use crate::tools::supabase_config::{ConfigChanges, SupabaseConfig};

const API_KEYS: &str = "/admin/api-keys";
/// The name of the publishable key that is created for the app.
const KEY_NAME: &str = "development";
const FEATURE_LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs until the process exits. An invalid project is reported, and the next save is tried again.
pub(crate) async fn watch(project: DevProject, output: CommandOutput) -> anyhow::Result<()> {
    project.ready.cancelled().await;
    let options = Options::plain(vec![project.url.clone()], Some(project.key.clone()), TIME);
    let client = ClusterClient::new(options)?;
    wait_for_feature_level(&client).await?;
    write_schemas(&project.directory)?;
    output.note(describe_access(&project, &ensure_publishable_key(&client).await?));
    let mut migrator = DevMigrator::new(&client, project.is_confirmed, output);
    let mut snapshot = DirectorySnapshot::take(&project.directory)?;
    loop {
        match apply(&project, &client, &mut migrator, output).await {
            Ok(()) => output.note("The project is applied. Watching for changes."),
            Err(error) => output.note(format!(
                "error: {error:#}\nThe project is not fully applied. Watching for changes."
            )),
        }
        snapshot = snapshot.wait_for_change(&project.directory).await?;
    }
}

/// The order matters: files can refer to migrated tables, and seed data can fire triggers that need
/// the functions.
async fn apply(
    project: &DevProject,
    client: &ClusterClient,
    migrator: &mut DevMigrator<'_>,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let directory = &project.directory;
    let has_migrations = ProjectFolder::open(directory)?.has_migrations;
    let rules = PostgresRules::read(client).await?;
    let config = SupabaseConfig::read_for(rules, directory, output)?;
    if has_migrations {
        migrator.apply_migrations(&directory.join(MIGRATIONS)).await?;
    }
    let choice = PushChoiceArgs::for_development(project.deletes);
    push_directory(client, directory, &choice, project.is_confirmed, output).await?;
    if let Some(config) = &config {
        restrict_pushed(config, (client, rules), has_migrations, output).await?;
    }
    let types = directory.join(TYPES_FILE);
    if write_if_changed(&types, generate_typescript(client, output).await?.as_bytes())? {
        output.hint(format!("wrote {}", types.display()));
    }
    let seed = directory.join(SEED_FILE);
    if seed.exists() {
        migrator.apply_seed(&seed).await?;
    }
    Ok(())
}

/// A push replaces the auth settings, the buckets and, without migrations, the SQL settings.
async fn restrict_pushed(
    config: &SupabaseConfig,
    (client, rules): (&ClusterClient, PostgresRules),
    has_migrations: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let mut changes = ConfigChanges::new(config, client, rules);
    changes.restrict_auth().await?;
    changes.add_sql_hooks().await?;
    changes.restrict_buckets(Vec::new()).await?;
    if has_migrations {
        // They were printed with the migrations.
        changes.take_warnings();
    } else {
        config.print_unapplied(output);
        changes.restrict_api().await?;
        if config.exposes_new_tables == Some(false) {
            let reason = "the key does not affect sql/; use ALTER DEFAULT PRIVILEGES there";
            changes.warn("api.auto_expose_new_tables", reason);
        }
    }
    if config.has_functions() {
        changes.warn("functions", "the keys are not applied; use functions/NAME.json");
    }
    changes.apply(false, output).await
}

/// A new cluster raises its feature level shortly after it starts, and refuses SQL until then.
async fn wait_for_feature_level(client: &ClusterClient) -> anyhow::Result<()> {
    loop {
        let cluster: Value = client.send(&ApiRequest::get("/cluster")).await?.json()?;
        if cluster["feature_level"].as_u64() >= Some(u64::from(aerodb_proto::FEATURE_LEVEL)) {
            return Ok(());
        }
        tokio::time::sleep(FEATURE_LEVEL_POLL_INTERVAL).await;
    }
}

async fn ensure_publishable_key(client: &ClusterClient) -> anyhow::Result<String> {
    let keys: Value = client.send(&ApiRequest::get(API_KEYS)).await?.json()?;
    let is_own = |key: &&Value| key["kind"] == "publishable" && key["name"] == KEY_NAME;
    if let Some(found) = items(&keys, "keys").iter().find(is_own) {
        return Ok(text(found, "key").to_owned());
    }
    let body = json!({ "name": KEY_NAME, "kind": "publishable" });
    let created: Value = client.send(&ApiRequest::post(API_KEYS).json(&body)?).await?.json()?;
    Ok(text(&created, "key").to_owned())
}

fn describe_access(project: &DevProject, publishable_key: &str) -> String {
    let read_file = |file: &PathBuf| format!("$(cat \"{}\")", file.display());
    let token = project.key_file.as_ref().map_or_else(|| "$AERODB_SERVICE_KEY".into(), read_file);
    let url = &project.url;
    format!(
        "In your app:\n  createClient(\"{url}\", \"{publishable_key}\")\n\nFor other commands:\n  \
         export AERODB_URL={url} AERODB_TOKEN={token}\n"
    )
}

/// Adapts the auth settings of a project to the development node. The file is also pushed to
/// production, so its SMTP server must not be used, and it may not allow redirects to localhost.
pub(super) fn adapt_auth_settings(file: &mut Value) {
    let (Some(settings), Value::Object(defaults)) =
        (file.as_object_mut(), build_dev_auth_settings())
    else {
        return;
    };
    settings.remove("smtp_url");
    for (name, default) in defaults {
        let value = settings.entry(name).or_insert_with(|| default.clone());
        if let (Value::Array(urls), Value::Array(mut local)) = (value, default) {
            local.retain(|url| !urls.contains(url));
            urls.extend(local);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn development_never_uses_the_smtp_server_of_the_project() {
        let mut file = json!({
            "smtp_url": "smtps://mail.example", "autoconfirm": false,
            "redirect_urls": ["https://app.example/**", "http://localhost:*/**"],
        });
        adapt_auth_settings(&mut file);
        assert_eq!((&file["smtp_url"], &file["autoconfirm"]), (&json!("keep:"), &json!(false)));
        let urls = ["https://app.example/**", "http://localhost:*/**", "http://127.0.0.1:*/**"];
        assert_eq!(file["redirect_urls"], json!(urls));
    }
}
