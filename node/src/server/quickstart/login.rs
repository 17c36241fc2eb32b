//! The PostgreSQL login of the quickstart. Its password is kept beside the service key.

use std::path::Path;

use anyhow::Context;
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::tls::authority;

/// The user name of the login.
pub(super) const USER: &str = "quickstart";
/// The file with the password, in the directory of the cluster.
pub(super) const PASSWORD_FILE: &str = "postgres-password";
const API_KEYS: &str = "/admin/api-keys";

/// Creates the login and writes its password to `file`, unless both exist. A login whose password
/// file is missing is deleted and created again.
pub(super) async fn ensure_login(client: &ClusterClient, file: &Path) -> anyhow::Result<()> {
    let keys: Value = client.send(&ApiRequest::get(API_KEYS)).await?.json()?;
    let mut keys = keys["items"].as_array().into_iter().flatten();
    if let Some(existing) = keys.find(|key| key["database_user"] == USER) {
        if file.exists() {
            return Ok(());
        }
        let id = existing["id"].as_str().context("the API key has no ID")?;
        client.send(&ApiRequest::delete(format!("{API_KEYS}/{}", segment(id)))).await?;
    }
    let body = json!({ "name": USER, "kind": "service", "database_user": USER });
    let created: Value = client.send(&ApiRequest::post(API_KEYS).json(&body)?).await?.json()?;
    let password = created["key"].as_str().context("the response contains no key")?;
    Ok(authority::write(file, password, 0o600)?)
}
