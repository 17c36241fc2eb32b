//! `aerodb dev --project`: applies a project directory to the development node after each change.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::applier::{ApplierOptions, ProjectApplier};
use super::watch::DirectorySnapshot;
use super::{TIME, text};
use crate::shared::client::{ApiRequest, ClusterClient, Options};
use crate::shared::dev_project::{DevProject, build_dev_auth_settings};
use crate::shared::output::CommandOutput;
use crate::tools::commands::items;

pub(super) const API_KEYS: &str = "/admin/api-keys";
/// The name of the publishable key that is created for the app.
const KEY_NAME: &str = "development";

/// Runs until the process exits. An invalid project is reported, and the next save is tried again.
pub(crate) async fn watch(project: DevProject, output: CommandOutput) -> anyhow::Result<()> {
    project.ready.cancelled().await;
    let options = Options::plain(vec![project.url.clone()], Some(project.key.clone()), TIME);
    let client = ClusterClient::new(options)?;
    ProjectApplier::wait_for_feature_level(&client).await?;
    output.note(describe_access(&project, &ensure_publishable_key(&client).await?));
    let options = ApplierOptions {
        deletes: project.deletes,
        is_confirmed: project.is_confirmed,
        writes_files: true,
        ..ApplierOptions::default()
    };
    let mut applier = ProjectApplier::new(&project.directory, project.layout, output);
    let mut snapshot = DirectorySnapshot::take(&project.directory)?;
    loop {
        let result = applier.apply(&client, options).await;
        applier.report(&result);
        snapshot = snapshot.wait_for_change(&project.directory).await?;
    }
}

/// Returns the app's publishable key, which it creates if necessary.
pub(crate) async fn ensure_publishable_key(client: &ClusterClient) -> anyhow::Result<String> {
    let keys: Value = client.send(&ApiRequest::get(API_KEYS)).await?.json()?;
    let is_own = |key: &&Value| key["kind"] == "publishable" && key["name"] == KEY_NAME;
    if let Some(found) = items(&keys, "keys").iter().find(is_own) {
        return Ok(text(found, "key").to_owned());
    }
    create_publishable_key(client, KEY_NAME).await
}

pub(super) async fn create_publishable_key(
    client: &ClusterClient,
    name: &str,
) -> anyhow::Result<String> {
    let body = json!({ "name": name, "kind": "publishable" });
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
